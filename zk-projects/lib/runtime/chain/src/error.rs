//! The errors of reading and sending.

use std::fmt::Display;
use std::path::Path;

use alloy_primitives::utils::format_ether;
use alloy_primitives::{Address, B256, Bytes, U256};
use smart_contracts::contracts::describe_revert;
use smart_contracts::evm::{CallError, ChainFileError};

use crate::{Network, Receipt};

/// The result of reading or sending.
pub type Result<T> = std::result::Result<T, Error>;

/// Reasons why reading or sending fails. No message contains the path, the query or the
/// credentials of a URL.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A contract reverted a call or a transaction.
    #[error("the contract rejected the call: {}", describe_revert(.data))]
    Reverted {
        /// The contract's ABI-encoded error.
        data: Bytes,
        /// Hash of the transaction, if it is in a block and has cost gas.
        mined: Option<B256>,
    },
    /// The address has no code.
    #[error(
        "there is no contract at {0}: check that the node is on the right chain. If a local node was restarted, start again in a new directory"
    )]
    NoContract(Address),
    /// The node is on another chain.
    #[error(
        "wrong chain: the node is on {found}, but {expected} is expected: pass the --rpc-url of a node on that chain"
    )]
    WrongChain {
        /// The chain that the caller asked for.
        expected: Network,
        /// The node's chain.
        found: Network,
    },
    /// The sender cannot pay the value and the gas.
    #[error("too little ether: {sender} has {} ether, but needs {}, so nothing was sent: add ether to the account", ether(*.balance), ether(*.needed))]
    TooLittleEther {
        /// The account that would pay.
        sender: Address,
        /// Its balance in wei.
        balance: U256,
        /// The required balance in wei.
        needed: U256,
    },
    /// Another transaction has used the only nonce that the transaction may have.
    #[error(
        "another transaction of the account has used nonce {0}, so this one did not take effect: run the command again"
    )]
    NonceTaken(u64),
    /// The node did not answer, or not with JSON-RPC.
    #[error("{0}: check --rpc-url, and that the node is running")]
    Unreachable(String),
    /// The node answered with an error.
    #[error("the node refused {method}: {message}")]
    Refused {
        /// The JSON-RPC method.
        method: &'static str,
        /// The node's message.
        message: String,
    },
    /// None of the provider's nodes had the answer. This says nothing about the chain.
    #[error("the node is behind or lacks data ({0}): try again later, or pass another --rpc-url")]
    NotKnown(String),
    /// The block of a snapshot is no longer part of the chain. A new snapshot will work.
    #[error("the chain was reorganised while it was being read: try again")]
    Reorganised,
    /// A transaction may have taken effect, or may still do so.
    #[error(
        "the outcome of {what} is unknown: {cause}. The transaction may have taken effect: keep the files that the command created"
    )]
    Unknown {
        /// The transaction's description.
        what: String,
        /// The reason why the outcome is unknown, and the way to find it out.
        cause: String,
    },
    /// An earlier command has done the same, and the user did not know its outcome.
    #[error("{what} of an earlier command took effect in block {}, so it was not sent again: keep the files of that command. To do it a second time, run this command once more", .receipt.block)]
    AlreadyDone {
        /// The transaction's description.
        what: String,
        /// The receipt of the earlier transaction.
        receipt: Box<Receipt>,
    },
    /// The file of the built-in chain cannot be read or written.
    #[error(transparent)]
    ChainFile(#[from] ChainFileError),
    /// Any other failure, with a message for the user.
    #[error("{0}")]
    Other(String),
}

impl Error {
    /// Returns a function that adds a path to an error, for `map_err`.
    pub(crate) fn file<E: Display>(path: &Path) -> impl FnOnce(E) -> Self {
        move |error| Self::Other(format!("{}: {error}", path.display()))
    }

    /// Returns whether a node has refused a request with one of these lowercase `phrases`. Nodes
    /// have no common error codes.
    pub(crate) fn refusal_contains(&self, phrases: &[&str]) -> bool {
        let Self::Refused { message, .. } = self else {
            return false;
        };

        let message = message.to_lowercase();
        phrases.iter().any(|phrase| message.contains(phrase))
    }

    /// Creates the error for an open transaction that is in the journal.
    pub(crate) fn unknown(what: &str, cause: impl Display) -> Self {
        Self::Unknown {
            what: what.to_owned(),
            cause: format!("{cause}. The next command in this directory settles it"),
        }
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Reverted { data, .. } => Self::Reverted { data, mined: None },
            other => Self::Other(other.to_string()),
        }
    }
}

fn ether(wei: U256) -> String {
    let text = format_ether(wei);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
