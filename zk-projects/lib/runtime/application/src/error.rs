//! The error of an application's command.

use std::fmt;
use std::path::Path;

/// The result of an application's command.
pub type Result<T> = std::result::Result<T, Error>;

/// An error with a message for the user. The operator `?` converts any other error to this type.
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

/// The kind of an [`Error`], which decides the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The command failed, and can be repeated.
    Failed,
    /// Another command uses the directory. The command can be repeated.
    InUse,
    /// A contract reverted the transaction.
    Rejected,
    /// The command's transaction is on the chain, or may be, and a later step failed. Repeating the
    /// command could pay twice.
    TookEffect,
}

impl Error {
    /// Creates an error. The message says what failed, on which value, and what to do next.
    pub fn new(message: impl fmt::Display) -> Self {
        Self {
            kind: ErrorKind::Failed,
            message: message.to_string(),
        }
    }

    pub(crate) fn in_use(directory: &Path) -> Self {
        let problem = "the directory is in use by another zk-prove: try again in a moment. Only if none is running at all, another user holds its lock: then copy it with `cp -a`, and use only the copy";
        Self {
            kind: ErrorKind::InUse,
            ..Self::file(directory)(problem)
        }
    }

    /// Creates the error for a transaction that a contract reverted.
    pub(crate) fn rejected(reason: &str) -> Self {
        Self {
            kind: ErrorKind::Rejected,
            message: format!("the contract rejected the transaction: {reason}"),
        }
    }

    /// Creates the error for a step that failed after the command's transaction.
    pub fn took_effect(cause: impl fmt::Display) -> Self {
        Self {
            kind: ErrorKind::TookEffect,
            message: format!(
                "the transaction took effect: do not repeat the command, and keep the files that it created. A later step failed: {cause}"
            ),
        }
    }

    /// Creates the error for a transaction whose outcome is unknown.
    pub(crate) fn may_have_effect(cause: impl fmt::Display) -> Self {
        Self {
            kind: ErrorKind::TookEffect,
            message: format!(
                "{cause}. The transaction may have taken effect: keep the files that the command created, and check the result before you repeat it"
            ),
        }
    }

    /// Returns a function that adds a path to an error, for `map_err`.
    pub fn file<E: fmt::Display>(path: &Path) -> impl FnOnce(E) -> Self {
        move |error| Self::new(format_args!("{}: {error}", path.display()))
    }

    /// Returns the kind of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Self::new(error)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.message)
    }
}
