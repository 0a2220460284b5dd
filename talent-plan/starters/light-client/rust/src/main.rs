//! Reads messages and prints whether the light client accepts them. Write your code in client.rs.

#![allow(dead_code, reason = "the first stages do not use everything")]

mod client;

use k256::ecdsa::signature::hazmat::PrehashVerifier;
use k256::ecdsa::{Signature, VerifyingKey};
use k256::sha2::{Digest, Sha256};
use serde::Deserialize;
use serde_json::json;

use client::LightClient;

type Hash = [u8; 32];

/// `Ok` accepts a message. An error refuses it, and `lesson` shows the reason if that was wrong.
type Verdict = Result<(), &'static str>;

#[derive(Debug, Deserialize)]
struct Header {
    /// The id of the chain.
    chain: u64,
    height: u64,
    /// The Merkle root of all keys and values.
    #[serde(with = "hex")]
    state: Hash,
    /// The hash of the validators that sign the following headers.
    #[serde(with = "hex")]
    next_validators: Hash,
}

#[derive(Debug, Deserialize)]
struct Validator {
    /// The public key.
    #[serde(with = "hex")]
    key: [u8; 33],
    stake: u64,
}

#[derive(Debug, Deserialize)]
struct Vote {
    /// A position in the list of validators, from 0.
    signer: usize,
    #[serde(with = "hex")]
    signature: [u8; 64],
}

/// One step of a Merkle path: the hash of the other child, and the side on which that child is.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Sibling {
    Left(#[serde(with = "hex")] Hash),
    Right(#[serde(with = "hex")] Hash),
}

#[derive(Deserialize)]
#[serde(tag = "message", rename_all = "snake_case")]
enum Message {
    Trust {
        header: Header,
    },
    Update {
        header: Header,
        validators: Vec<Validator>,
        votes: Vec<Vote>,
    },
    Claim {
        key: String,
        value: String,
        path: Vec<Sibling>,
    },
}

/// Returns the SHA-256 hash of these bytes.
fn sha256(bytes: &[u8]) -> Hash {
    Sha256::digest(bytes).into()
}

/// Returns whether `signature` is an ECDSA signature of `hash` by the owner of `key`.
fn is_valid_signature(key: &[u8; 33], hash: &Hash, signature: &[u8; 64]) -> bool {
    let verify = |key: VerifyingKey| key.verify_prehash(hash, &Signature::from_slice(signature)?);
    VerifyingKey::from_sec1_bytes(key).and_then(verify).is_ok()
}

fn main() {
    let mut client = None;
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let message = serde_json::from_str(&line).expect("a line of the protocol");
        let verdict = match (message, &mut client) {
            (Message::Trust { header }, client) => {
                *client = Some(LightClient { trusted: header });
                Ok(())
            }
            (
                Message::Update {
                    header,
                    validators,
                    votes,
                },
                Some(client),
            ) => client.update(header, &validators, &votes),
            (Message::Claim { key, value, path }, Some(client)) => {
                client.verify(&key, &value, &path)
            }
            (_, None) => Err("no header is trusted yet"),
        };

        let answer = json!({"accepted": verdict.is_ok(), "reason": verdict.err()});
        println!("{answer}");
    }
}
