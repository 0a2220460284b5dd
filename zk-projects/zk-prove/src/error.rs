//! The errors of the program, each with advice for the user.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};

use circuit_audit::AuditError;
use command_line::secrets;
use proof::key::KeyError;
use proof::prove::ProveError;
use proof::setup::SetupError;
use proof::solidity::ExportError;
use proof::verify::{VerifierError, VerifyError};
use ptau::ceremony::CeremonyError;
use zk_program::{KeyDirectoryError, ProgramError};

#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    #[error("`{0}` is neither a file nor a built-in name; `zk-prove inspect` lists the names")]
    UnknownStatement(String),
    #[error("{0}")]
    Misuse(&'static str),
    #[error("cannot {op} {}: {source}", path.display())]
    Io {
        op: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(
        "`zk-prove {0}` is not built: run `{build}` in the repository, and use the zk-prove that it installs",
        build = crate::external::build_command(.0)
    )]
    NotBuilt(&'static str),
    #[error(
        "`{0}` needs snarkjs: run `npm install -g snarkjs`, and check that `snarkjs` in PATH is that program"
    )]
    NeedsSnarkjs(&'static str),
    #[error("cannot measure {system}: {problem}")]
    Compare { system: String, problem: String },
    #[error("{} exists and is not overwritten: remove it, or choose another name", .0.display())]
    Exists(PathBuf),
    #[error("{} has an unknown format; the supported formats are .r1cs, .wtns, .zkey, .ptau, and JSON (Noir programs, proofs, public inputs and verification keys)", .0.display())]
    UnknownFile(PathBuf),
    #[error("{}: {error}", path.display())]
    File {
        path: PathBuf,
        error: Box<dyn Error + Send + Sync>,
    },
    #[error("{} contains {found}, but the command needs {expected}: {advice}", path.display())]
    WrongKind {
        path: PathBuf,
        found: &'static str,
        expected: &'static str,
        advice: String,
    },
    #[error("{} contains {found}, and is not overwritten with {new}: see --help for the order of the arguments", path.display())]
    WrongTarget {
        path: PathBuf,
        found: &'static str,
        new: &'static str,
    },
    #[error("{} is a key for `{found}`, with other constraints than `{expected}`: pass its keys with --keys", path.display())]
    OtherStatement {
        path: PathBuf,
        found: String,
        expected: String,
    },
    #[error(transparent)]
    Private(#[from] secrets::SecretError),
    #[error(transparent)]
    Folder(#[from] KeyDirectoryError),
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error("the key must not be used: {0}")]
    Key(#[from] KeyError),
    #[error(transparent)]
    Verifier(#[from] VerifierError),
    #[error("cannot create the proof: {0}")]
    Prove(#[from] ProveError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Ceremony(#[from] CeremonyError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error(transparent)]
    Solidity(#[from] ExportError),
    #[error("{0}")]
    Application(application::Error),
    #[error("the new proof does not verify: {0}")]
    Verify(#[from] VerifyError),
    #[cfg(not(feature = "noir"))]
    #[error(
        "this zk-prove was built without Noir: run `cargo xtask install` in the repository, and use the zk-prove that it installs"
    )]
    WithoutNoir,
    #[error("{0}")]
    PackageRequest(String),
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
}

impl From<application::Error> for CliError {
    fn from(error: application::Error) -> Self {
        Self::Application(error)
    }
}

impl CliError {
    pub(crate) fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            op,
            path: path.to_owned(),
            source,
        }
    }

    /// Returns a function that adds the path of the invalid file to an error, for `map_err`.
    pub(crate) fn file<E: Error + Send + Sync + 'static>(path: &Path) -> impl FnOnce(E) -> Self {
        move |error| Self::File {
            path: path.to_owned(),
            error: Box::new(error),
        }
    }

    /// Returns whether the command's transaction is on the chain, although the command failed.
    pub(crate) fn took_effect(&self) -> bool {
        matches!(self, Self::Application(error) if error.kind() == application::ErrorKind::TookEffect)
    }

    /// Returns whether the user entered an invalid command line.
    pub(crate) fn is_misuse(&self) -> bool {
        matches!(self, Self::UnknownStatement(_) | Self::Misuse(_))
    }
}
