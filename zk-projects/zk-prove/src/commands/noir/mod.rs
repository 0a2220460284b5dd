//! The parts of `audit` and `inspect` that are specific to Noir.

pub(super) mod audit;
pub(super) mod inspect;

use std::path::Path;

use noir::NoirProgram;

use crate::error::CliError;
use crate::paths;
use crate::progress::Bar;

/// Reads and translates an artifact. The name of the file becomes the name of the program.
pub(crate) fn load(path: &Path) -> Result<Box<NoirProgram>, CliError> {
    let _spinner = Bar::spinner("translating the program");
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let program = NoirProgram::from_artifact(&name, &paths::read(path)?);
    program.map(Box::new).map_err(CliError::file(path))
}
