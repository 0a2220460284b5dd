//! Runs the commands.

pub(crate) mod audit;
mod browser;
mod ceremony;
mod circuit;
mod export;
mod files;
mod inspect;
pub(crate) mod new;
#[cfg(feature = "noir")]
mod noir;
mod statement;

use std::path::{Path, PathBuf};

use application::milliseconds;
use program::CheckedKeyCache;
use proof::files::json;
use proof::verify::Proof;

use crate::args::{Arguments, Command};
use crate::error::CliError;
use crate::formats::{read_proof, read_public};
use crate::output::Output;
use crate::paths;

/// The outcome of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The command succeeded. A command that checks a file or a proof found it valid.
    Done,
    /// The command found that the checked file or proof is invalid.
    Rejected,
}

impl Outcome {
    /// Returns the outcome of a command that checks a file or a proof.
    pub(crate) fn of(accepted: bool) -> Self {
        match accepted {
            true => Self::Done,
            false => Self::Rejected,
        }
    }
}

/// Runs the command that the user entered.
pub(crate) fn run(arguments: Arguments) -> Result<Outcome, CliError> {
    let output = Output::new(arguments.json);
    match arguments.command {
        Command::Browser(listen) => browser::serve(&listen),
        Command::List => statement::list(output),
        Command::ExampleInput { app } => statement::sample(&app),
        Command::Setup(arguments) => circuit::setup(&arguments, output),
        Command::Prove(arguments) => circuit::prove(&arguments, output),
        Command::Verify(arguments) => circuit::verify(&arguments, output),
        Command::Export(what) => export::run(what, output),
        Command::Audit(arguments) => audit::run(&arguments, output),
        Command::Inspect { file } => inspect::run(&file, output),
        Command::Ptau(command) => ceremony::ptau(command, output),
        Command::Zkey(command) => ceremony::zkey(command, output),
        Command::Groth16(command) => files::run(command, output),
        #[cfg(feature = "noir")]
        Command::Noir(command) => noir::run(command, output),
        #[cfg(not(feature = "noir"))]
        Command::Noir(_) => Err(CliError::WithoutNoir),
        Command::Halo2(rest) => Err(crate::outside::run("halo2", &rest, arguments.json)),
        Command::Fold(rest) => Err(crate::outside::run("fold", &rest, arguments.json)),
        Command::Zkvm(rest) => Err(crate::outside::run("zkvm", &rest, arguments.json)),
        Command::Compare(options) => crate::compare::run(&options, output),
        Command::Demo { app } => crate::demo::run(app.as_deref(), output),
        Command::New(arguments) => new::run(&arguments, output),
        Command::Application(command) => command.run(remembered(), output),
    }
}

/// The paths of the files with a proof and its public inputs.
#[derive(Debug, serde::Serialize)]
struct Written {
    proof: PathBuf,
    public: PathBuf,
}

/// Writes `proof.json` and `public.json` into the directory `out`, which is created if it does not
/// exist. Replaces existing files, because a proof can be created again.
fn write_proof(out: &Path, proof: &Proof, public: &[ark_bn254::Fr]) -> Result<Written, CliError> {
    paths::create_dir(out)?;
    let written = Written {
        proof: out.join("proof.json"),
        public: out.join("public.json"),
    };
    let text = json::write_proof(proof);
    paths::write(&written.proof, text.as_bytes())?;
    let text = json::write_public(public);
    paths::write(&written.public, text.as_bytes())?;
    Ok(written)
}

/// Returns the cache of checked keys in the user's cache directory. Returns a disabled cache if
/// there is no such directory, or if another user could change it.
fn remembered() -> CheckedKeyCache {
    let of_home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.filter(|path| path.is_absolute()).or_else(of_home);
    let folder = cache.map(|cache| cache.join("zk-prove").join("checked-keys"));
    match folder.filter(|folder| application::create_private_directory(folder).is_ok()) {
        Some(folder) => CheckedKeyCache::in_directory(folder),
        None => CheckedKeyCache::disabled(),
    }
}
