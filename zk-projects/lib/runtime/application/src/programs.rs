//! The other programs of this project.

use std::env;
use std::path::{Path, PathBuf};

/// Returns the path of the program with this name. Looks beside this program, then in `PATH`.
#[must_use]
pub fn find_program(name: &str) -> Option<PathBuf> {
    let own = env::current_exe().unwrap_or_default();
    let beside = own.parent().map(Path::to_owned);
    let path = env::var_os("PATH").unwrap_or_default();
    let installed = env::split_paths(&path).filter(|dir| dir.is_absolute());

    let directories = beside.into_iter().chain(installed);
    directories
        .map(|dir| dir.join(name))
        .find(|program| program.is_file())
}
