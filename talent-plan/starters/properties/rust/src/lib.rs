//! The promises of three components. Do not change this file: write your tests in properties.rs.

pub mod properties;

/// A record of a log. The key is any text, and the value any bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub key: String,
    /// `None` means that the key is removed.
    pub value: Option<Vec<u8>>,
}

/// Turns records into bytes, and back. The format is secret.
pub trait Codec {
    fn encode(&self, record: &Record) -> Vec<u8>;

    /// Returns the record at the beginning of `bytes`, and the length of its encoding. Any bytes
    /// may follow it. Returns `None` if the record is cut off, or if one of its bits has changed.
    fn decode(&self, bytes: &[u8]) -> Option<(Record, usize)>;
}

/// A store with a log, which is empty at first. Keys and values are any text.
pub trait Store {
    fn set(&mut self, key: &str, value: &str);

    /// Returns true if the key had a value.
    fn remove(&mut self, key: &str) -> bool;

    fn get(&self, key: &str) -> Option<String>;

    /// Rewrites the log. This changes no value.
    fn compact(&mut self);

    /// Closes the store, and opens it again. This changes no value.
    fn restart(&mut self);
}

/// A call that changes a [`Store`] or its files.
#[derive(Clone, Debug)]
pub enum Operation {
    Set(String, String),
    Remove(String),
    Compact,
    Restart,
}

/// A Merkle tree over a list of numbers, its leaves. The list must not be empty.
pub trait Merkle {
    /// Returns a hash of the list. Different lists have different roots.
    fn root(&self, leaves: &[u8]) -> u64;

    /// Returns a proof for the leaf at `index`, which must exist.
    fn prove(&self, leaves: &[u8], index: usize) -> Vec<u64>;

    /// Returns true if the list of `root` has `leaf` at `index`, and `proof` is the proof for it.
    /// If the list has another leaf at `index`, or is too short, the result is false for any proof.
    fn verify(&self, root: u64, index: usize, leaf: u8, proof: &[u64]) -> bool;
}
