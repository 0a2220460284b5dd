//! Tests of the statement and the contracts, with keys in place of nodes.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod contract;
mod statement;

use std::ops::Range;

use attestation::{Committee, Hash, SigningKey};
use light_client::statement::{Private, Public, QuorumOf, inputs};

/// A smaller circuit, for tests that need a key.
type Small = QuorumOf<3>;

const CLUSTER: u128 = 0x9c0f_77b1_03d2_5e6a_1234_5678_9abc_def0;

fn key(node: u8) -> SigningKey {
    SigningKey::derive(&[node])
}

fn committee(epoch: u64, nodes: Range<u8>) -> Committee {
    let members = nodes.map(|node| key(node).address()).collect();
    Committee { epoch, members }
}

fn signed(
    committee: &Committee,
    message: &Hash,
    signers: impl IntoIterator<Item = u8>,
) -> (Public, Private) {
    let signatures = signers
        .into_iter()
        .map(|node| key(node).sign(CLUSTER, message));
    inputs(CLUSTER, committee, message, signatures)
}
