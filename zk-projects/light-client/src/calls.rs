//! The arguments of the contract's functions.

use alloy_primitives::{Address, B256, Bytes};
use alloy_sol_types::SolValue;
use attestation::{Claim, Committee};
use smart_contracts::abi::LightClient as Contract;

/// Returns the encoded arguments of the constructor.
#[must_use]
pub fn creation(verifier: Address, cluster: u128, first: &Committee) -> Vec<u8> {
    (verifier, cluster, first.epoch, B256::from(first.hash())).abi_encode_params()
}

/// Returns the call that stores a claim.
#[must_use]
pub fn store(claim: &Claim, proof: Bytes) -> Contract::storeCall {
    let claim = Contract::Claim {
        index: claim.index,
        timeMs: claim.time_ms,
        key: claim.key.clone().into(),
        exists: claim.value.is_some(),
        value: claim.value.clone().unwrap_or_default().into(),
    };
    Contract::storeCall { claim, proof }
}

/// Returns the call that replaces the contract's committee with `next`.
#[must_use]
pub fn follow(next: &Committee, proof: Bytes) -> Contract::followCall {
    let next = next.hash().into();
    Contract::followCall { next, proof }
}
