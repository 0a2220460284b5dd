//! A light client: it follows a chain by its headers, and stores only one of them.

#![allow(unused, reason = "remove this line when all stages pass")]

use crate::{Hash, Header, Sibling, Validator, Verdict, Vote, is_valid_signature, sha256};

pub struct LightClient {
    /// The newest accepted header.
    pub trusted: Header,
}

impl LightClient {
    /// Trusts `header` from now on, if the votes prove that it is a later header of this chain.
    pub fn update(&mut self, header: Header, validators: &[Validator], votes: &[Vote]) -> Verdict {
        Err("`update` in src/client.rs is not written yet")
    }

    /// Checks that `key` has `value` in the state of the trusted header.
    pub fn verify(&self, key: &str, value: &str, path: &[Sibling]) -> Verdict {
        Err("`verify` in src/client.rs is not written yet")
    }
}
