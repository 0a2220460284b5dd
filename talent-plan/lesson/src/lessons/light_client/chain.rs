//! The headers, validators and Merkle trees of the chain that the light client follows.

use ecdsa::hazmat::sign_prehashed_rfc6979;
use k256::ecdsa::SigningKey;
use k256::sha2::{Digest, Sha256};
use serde_json::{Value, json};
use simulation::Random;

pub(super) type Hash = [u8; 32];

// The first byte of the hashed data says what it is, so that no kind can pass for another.
const LEAF_TAG: u8 = 0;
const PARENT_TAG: u8 = 1;
const HEADER_TAG: u8 = 2;
const VALIDATORS_TAG: u8 = 3;

#[derive(Clone, Copy, Default)]
pub(super) struct Header {
    pub chain: u64,
    pub height: u64,
    pub state: Hash,
    pub next_validators: Hash,
}

impl Header {
    pub(super) fn hash(&self) -> Hash {
        let chain = self.chain.to_be_bytes();
        let height = self.height.to_be_bytes();
        sha256(&[
            &[HEADER_TAG],
            &chain,
            &height,
            &self.state,
            &self.next_validators,
        ])
    }

    pub(super) fn to_json(self) -> Value {
        json!({
            "chain": self.chain,
            "height": self.height,
            "state": hex::encode(self.state),
            "next_validators": hex::encode(self.next_validators),
        })
    }
}

#[derive(Clone)]
pub(super) struct Validator {
    secret: SigningKey,
    pub stake: u64,
}

impl Validator {
    pub(super) fn new(random: &mut Random, stake: u64) -> Self {
        let secret = SigningKey::from_slice(&random_hash(random));
        let secret = secret.expect("only one of 2^128 hashes is not a key");
        Self { secret, stake }
    }

    /// Returns a valid signature. Each call returns another one.
    pub(super) fn sign(&self, random: &mut Random, header: &Header) -> String {
        let secret = self.secret.as_nonzero_scalar();
        let noise = random_hash(random);
        let (signature, _) = sign_prehashed_rfc6979::<_, Sha256>(secret, &header.hash(), &noise);
        hex::encode(signature.to_bytes())
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"key": hex::encode(self.key()), "stake": self.stake})
    }

    fn key(&self) -> Vec<u8> {
        let compress = true;
        let point = self.secret.verifying_key().to_sec1_point(compress);
        point.as_bytes().to_vec()
    }
}

pub(super) fn validators_hash(validators: &[Validator]) -> Hash {
    let bytes = |validator: &Validator| [validator.key(), validator.stake.to_be_bytes().into()];
    sha256(&[
        &[VALIDATORS_TAG],
        &Vec::from_iter(validators.iter().flat_map(bytes)).concat(),
    ])
}

/// Returns the Merkle root of one or more pairs, and the path of the pair at `position`.
pub(super) fn merkle(pairs: &[(String, String)], position: usize) -> (Hash, Vec<Value>) {
    if let [(key, value)] = pairs {
        let length = (key.len() as u64).to_be_bytes();
        let leaf = sha256(&[&[LEAF_TAG], &length, key.as_bytes(), value.as_bytes()]);
        return (leaf, Vec::new());
    }

    // Both halves return a path, but only that of the half with `position` is kept.
    let middle = pairs.len().div_ceil(2);
    let (left, mut left_path) = merkle(&pairs[..middle], position);
    let (right, mut right_path) = merkle(&pairs[middle..], position.saturating_sub(middle));
    left_path.push(json!({"right": hex::encode(right)}));
    right_path.push(json!({"left": hex::encode(left)}));
    let path = if position < middle {
        left_path
    } else {
        right_path
    };
    (sha256(&[&[PARENT_TAG], &left, &right]), path)
}

pub(super) fn random_hash(random: &mut Random) -> Hash {
    sha256(&[&random.number().to_be_bytes()])
}

fn sha256(parts: &[&[u8]]) -> Hash {
    Sha256::digest(parts.concat()).into()
}
