//! The errors of the program, each with advice for the user.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};

use circuit_audit::AuditError;
use gadgets::circuit::SynthesisError;
use merkle_proof::GroupError;
use mixer::MixerError;
use password_verifier::{ClientError, LoginError};
use program::{KeyDirectoryError, ProgramError};
use proof::field_text::NumberError;
use proof::key::KeyError;
use proof::prove::ProveError;
use proof::setup::SetupError;
use proof::solidity::ExportError;
use proof::statement::InputError;
use proof::verify::{VerifierError, VerifyError};
use ptau::ceremony::CeremonyError;
use ptau::powers::PrepareError;
use smart_contracts::chain::{CallError, ChainFileError};
use token_transfer::WalletError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    #[error(
        "unknown statement `{0}`; see `zk-prove list`. For your own circuit use `zk-prove setup --r1cs FILE`"
    )]
    UnknownStatement(String),
    #[error("cannot {op} {}: {source}", path.display())]
    Io {
        op: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{} is in use by another zk-prove: try again when it has finished", .0.display())]
    InUse(PathBuf),
    #[error("{} exists and is not overwritten: choose another name", .0.display())]
    Exists(PathBuf),
    #[error("{} has an unknown format; the supported formats are .r1cs, .wtns, .zkey, .ptau, and JSON (proofs, public inputs and verification keys)", .0.display())]
    UnknownFile(PathBuf),
    #[error("{}: {error}", path.display())]
    File {
        path: PathBuf,
        error: Box<dyn Error + Send + Sync>,
    },
    #[error("input: {0}")]
    Input(#[from] InputError),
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
    #[error("the circuit cannot be built: {0}")]
    Synthesis(SynthesisError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Ceremony(#[from] CeremonyError),
    #[error(transparent)]
    Prepare(#[from] PrepareError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error("{} is not a text file (UTF-8)", .0.display())]
    NotText(PathBuf),
    #[error("the password or the key file is wrong; nothing was sent")]
    WrongPassword,
    #[error("no password: type it at the prompt, or pass a file with --password-file")]
    NoPassword,
    #[error("cannot ask for the password: {0}; pass a file with --password-file")]
    Prompt(io::Error),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    Wallet(#[from] WalletError),
    #[error(
        "{0} is neither a wallet's address nor an account of the chain (0x and 40 hexadecimal digits)"
    )]
    Receiver(String),
    #[error("{0} is not a valid number: {1}")]
    Number(String, NumberError),
    #[error(transparent)]
    Solidity(#[from] ExportError),
    #[error(transparent)]
    Mixer(#[from] MixerError),
    #[error("{} is damaged (expected the addresses of the contracts). Start again in another directory with --dir", .0.display())]
    Contracts(PathBuf),
    #[error("{} is damaged (expected the locations of the application stores). Restore it from a backup", .0.display())]
    Stores(PathBuf),
    #[error("--store: {0}")]
    Store(#[from] storage_tikv::AddressError),
    #[error("--store: {store} contains other data, or an old copy. The current data of {} is in {current}: pass that store, or an empty one", directory.display())]
    StoreTaken {
        store: storage_tikv::Location,
        current: storage_tikv::Location,
        directory: PathBuf,
    },
    #[error(transparent)]
    Chain(#[from] ChainFileError),
    #[error("the contract rejected the transaction: {0}")]
    Call(#[from] CallError),
    #[error(transparent)]
    Contract(#[from] smart_contracts::verifier::VerifierError),
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error("the new proof does not verify: {0}")]
    Verify(#[from] VerifyError),
    #[error("the beacon's value is not an even number of hexadecimal digits")]
    BeaconValue,
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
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

    /// Returns whether another program closed the pipe to which this program writes. This is not an error.
    pub(crate) fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Returns whether the user entered an invalid command line.
    pub(crate) fn is_misuse(&self) -> bool {
        matches!(
            self,
            Self::UnknownStatement(_) | Self::BeaconValue | Self::Receiver(_) | Self::Number(..)
        )
    }
}
