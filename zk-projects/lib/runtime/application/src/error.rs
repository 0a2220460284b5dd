//! The error of an application's command.

use std::any::Any;
use std::fmt;
use std::path::Path;

use crate::acknowledgement::Acknowledgement;

/// The result of an application's command.
pub type Result<T> = std::result::Result<T, Error>;

/// An error with a message for the user. The operator `?` converts any other error to this type.
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    pub(crate) acknowledgement: Acknowledgement,
}

/// The kind of an [`Error`], which decides the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The command failed, and can be repeated.
    Failed,
    /// A contract reverted the transaction.
    Rejected,
    /// Another transaction has used the nonce, or a nullifier of a relayed call. The command can be
    /// repeated.
    Replaced,
    /// The command's transaction is on the chain, or may be, and a later step failed. Repeating the
    /// command could pay twice.
    TookEffect,
}

impl Error {
    /// Creates an error. The message says what failed, on which value, and what to do next.
    pub fn new(message: impl fmt::Display) -> Self {
        Self::of_kind(ErrorKind::Failed, message.to_string())
    }

    /// Creates an error that has a message of its own, and another exit code.
    #[must_use]
    pub fn of_kind(kind: ErrorKind, message: String) -> Self {
        Self {
            kind,
            message,
            acknowledgement: Acknowledgement::default(),
        }
    }

    /// Creates the error for a transaction that a contract reverted.
    #[must_use]
    pub fn rejected(reason: &str) -> Self {
        Self::of_kind(
            ErrorKind::Rejected,
            format!("the contract rejected the transaction: {reason}"),
        )
    }

    /// Creates the error for a step that failed after the command's transaction.
    pub fn took_effect(cause: impl fmt::Display) -> Self {
        let message = format!(
            "the transaction took effect: do not repeat the command, and keep the files that it created. A later step failed: {cause}"
        );
        Self::of_kind(ErrorKind::TookEffect, message)
    }

    /// Creates the error for a transaction whose outcome is unknown.
    pub fn may_have_effect(cause: impl fmt::Display) -> Self {
        let message = format!(
            "{cause}. The outcome is unknown, and the transaction may have taken effect: keep the files that the command created, and check the result before you repeat it"
        );
        Self::of_kind(ErrorKind::TookEffect, message)
    }

    /// Like [`Report::acknowledge`](crate::Report::acknowledge).
    pub fn acknowledge(self) {
        self.acknowledgement.record();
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

impl<E: std::error::Error + 'static> From<E> for Error {
    fn from(error: E) -> Self {
        // A separate `From<chain::Error>` would overlap with this impl, so test the type here.
        let kind = match (&error as &dyn Any).downcast_ref() {
            Some(chain::Error::Reverted { .. }) => ErrorKind::Rejected,
            Some(chain::Error::NonceTaken(_)) => ErrorKind::Replaced,
            Some(chain::Error::Unknown { .. } | chain::Error::AlreadyDone { .. }) => {
                ErrorKind::TookEffect
            }
            _ => ErrorKind::Failed,
        };
        Self::of_kind(kind, error.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.message)
    }
}
