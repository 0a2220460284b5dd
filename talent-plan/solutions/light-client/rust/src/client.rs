//! A light client: it follows a chain by its headers, and stores only one of them.

use crate::{Hash, Header, Sibling, Validator, Verdict, Vote, is_valid_signature, sha256};

// The first byte of each hashed text. It keeps a hash of one kind from passing as another kind.
const LEAF: u8 = 0;
const INNER_NODE: u8 = 1;
const HEADER: u8 = 2;
const VALIDATORS: u8 = 3;

pub struct LightClient {
    /// The newest accepted header.
    pub trusted: Header,
}

impl LightClient {
    /// Trusts `header` from now on, if the votes prove that it is a later header of this chain.
    pub fn update(&mut self, header: Header, validators: &[Validator], votes: &[Vote]) -> Verdict {
        if header.chain != self.trusted.chain {
            return Err("the header belongs to another chain");
        }
        if header.height <= self.trusted.height {
            return Err("the header is not newer than the trusted one");
        }
        if validators_hash(validators) != self.trusted.next_validators {
            return Err("the trusted header names other validators");
        }
        if !has_quorum(&header_hash(&header), validators, votes) {
            return Err("the signers do not have more than two thirds of the stake");
        }

        self.trusted = header;
        Ok(())
    }

    /// Checks that `key` has `value` in the state of the trusted header.
    pub fn verify(&self, key: &str, value: &str, path: &[Sibling]) -> Verdict {
        let length = (key.len() as u64).to_be_bytes();
        let leaf = sha256(&[&[LEAF][..], &length, key.as_bytes(), value.as_bytes()].concat());
        let parent = |left: &Hash, right: &Hash| sha256(&[&[INNER_NODE][..], left, right].concat());
        let root = path.iter().fold(leaf, |node, sibling| match sibling {
            Sibling::Left(left) => parent(left, &node),
            Sibling::Right(right) => parent(&node, right),
        });

        if root != self.trusted.state {
            return Err("the path does not lead to the trusted state");
        }
        Ok(())
    }
}

/// Returns whether validators with more than two thirds of the stake have signed `hash`. The loop
/// is over the validators, not over the votes, so none can count twice.
fn has_quorum(hash: &Hash, validators: &[Validator], votes: &[Vote]) -> bool {
    let mut signed = 0;
    let mut total = 0;
    for (position, validator) in validators.iter().enumerate() {
        let stake = u128::from(validator.stake);
        let mut own_votes = votes.iter().filter(|vote| vote.signer == position);
        if own_votes.any(|vote| is_valid_signature(&validator.key, hash, &vote.signature)) {
            signed += stake;
        }
        total += stake;
    }
    3 * signed > 2 * total
}

fn header_hash(header: &Header) -> Hash {
    let mut bytes = vec![HEADER];
    bytes.extend(header.chain.to_be_bytes());
    bytes.extend(header.height.to_be_bytes());
    bytes.extend(header.state);
    bytes.extend(header.next_validators);
    sha256(&bytes)
}

fn validators_hash(validators: &[Validator]) -> Hash {
    let mut bytes = vec![VALIDATORS];
    for validator in validators {
        bytes.extend(validator.key);
        bytes.extend(validator.stake.to_be_bytes());
    }
    sha256(&bytes)
}
