//! Attestations: the messages that a cluster's nodes sign for light clients. A contract computes
//! the messages, and a circuit checks the signatures.
//!
//! A *committee* is the set of nodes whose signatures count. Its members sign two kinds of
//! messages: a [`Claim`] about the value of a key, and a [`Handover`] to the next committee. In
//! these formulas, each argument of Keccak-256 has 32 bytes, and the strings are domain separators:
//!
//! ```text
//!   address   = poseidon(public key)
//!   committee = poseidon(... poseidon(0, lowest address) ..., highest address)
//!   claim     = keccak("keyproof claim 1", epoch, index, time_ms, keccak(key), keccak(value) or 0)
//!   handover  = keccak("keyproof handover 1", epoch, committee, next committee)
//!   digest    = keccak(id of the cluster, claim or handover)
//! ```
//!
//! `zk-projects/light-client/README.md` describes the whole protocol.

mod replies;
mod signature;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha3::{Digest, Keccak256};

pub use replies::CommitteeStatus;
pub use signature::{Signature, SigningKey};

/// A hash of Keccak-256 or Poseidon, as a big-endian number.
pub type Hash = [u8; 32];
/// The name of a signer: the hash of its public key.
pub type Address = [u8; 32];

/// Returns the number of signatures that a committee of this size needs: more than two thirds. With
/// a simple majority, one dishonest leader could get two different logs signed.
#[must_use]
pub const fn quorum(members: usize) -> usize {
    2 * members / 3 + 1
}

/// The nodes whose signatures count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committee {
    /// The number of this committee. The next committee has the next number.
    pub epoch: u64,
    /// The addresses of the members' keys.
    pub members: BTreeSet<Address>,
}

impl Committee {
    /// Returns the committee that follows this one and has these members.
    #[must_use]
    pub fn next(&self, members: BTreeSet<Address>) -> Self {
        let epoch = self.epoch + 1;
        Self { epoch, members }
    }

    /// Returns the hash of the members. A contract stores only this hash and the epoch.
    #[must_use]
    pub fn hash(&self) -> Hash {
        signature::hash_members(self.members.iter())
    }
}

/// The statement that a key had a value after a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The epoch of the committee at this log entry.
    pub epoch: u64,
    /// The index of the log entry.
    pub index: u64,
    /// The cluster's time at this log entry, in milliseconds since 1970.
    pub time_ms: u64,
    /// A key of database 0.
    pub key: Bytes,
    /// `None` if the key did not exist, or had expired.
    pub value: Option<Bytes>,
}

impl Claim {
    /// Returns the message that the members of `committee` sign.
    #[must_use]
    pub fn message(&self, committee: &Committee) -> Hash {
        hash_words([
            tag("keyproof claim 1"),
            integer(committee.epoch),
            integer(self.index),
            integer(self.time_ms),
            keccak(&self.key),
            self.value.as_deref().map_or_default(keccak),
        ])
    }
}

/// The members of the next committee, and the signatures with which the previous committee has
/// approved them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The members of the next committee.
    pub members: BTreeSet<Address>,
    /// Signatures of [`Self::message`], each with the address of its signer.
    pub signatures: Vec<(Address, Signature)>,
}

impl Handover {
    /// Returns the message that the members of the `previous` committee sign.
    #[must_use]
    pub fn message(&self, previous: &Committee) -> Hash {
        let next = previous.next(self.members.clone());
        hash_words([
            tag("keyproof handover 1"),
            integer(previous.epoch),
            previous.hash(),
            next.hash(),
        ])
    }
}

/// Returns the hash that a node of the cluster with this id signs for `message`.
#[must_use]
pub fn digest(cluster: u128, message: &Hash) -> Hash {
    hash_words([number(&cluster.to_be_bytes()), *message])
}

fn keccak(bytes: &[u8]) -> Hash {
    Keccak256::digest(bytes).into()
}

fn hash_words(words: impl IntoIterator<Item = Hash>) -> Hash {
    keccak(words.into_iter().collect::<Vec<_>>().as_flattened())
}

/// Pads a big-endian number to 32 bytes, as Solidity does.
fn number(bytes: &[u8]) -> Hash {
    let mut word = Hash::default();
    word[32 - bytes.len()..].copy_from_slice(bytes);
    word
}

fn integer(value: u64) -> Hash {
    number(&value.to_be_bytes())
}

/// Pads a text to 32 bytes, as Solidity does.
fn tag(text: &str) -> Hash {
    let mut word = Hash::default();
    word[..text.len()].copy_from_slice(text.as_bytes());
    word
}
