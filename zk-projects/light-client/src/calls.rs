//! The arguments of the contract's functions.

use alloy_primitives::{Address, B256};
use alloy_sol_types::SolValue;
use application::{Error, Result, Snapshot};
use attestation::{Claim, Committee, Handover, Signature};
use smart_contracts::abi::LightClient as Contract;

/// Signatures, each with the address of its signer.
pub type Signatures = [(attestation::Address, Signature)];

/// Returns the encoded arguments of the constructor.
#[must_use]
pub fn creation(cluster: u128, first: &Committee) -> Vec<u8> {
    (cluster, committee(first)).abi_encode_params()
}

/// Returns the call that stores a claim, which the members of `current` have signed.
#[must_use]
pub fn store(claim: &Claim, current: &Committee, signed: &Signatures) -> Contract::storeCall {
    Contract::storeCall {
        claim: Contract::Claim {
            index: claim.index,
            timeMs: claim.time_ms,
            key: claim.key.clone().into(),
            exists: claim.value.is_some(),
            value: claim.value.clone().unwrap_or_default().into(),
        },
        committee: committee(current),
        signatures: signatures(current, signed),
    }
}

/// Returns the call that replaces the committee `current`.
#[must_use]
pub fn follow(handover: &Handover, current: &Committee) -> Contract::followCall {
    Contract::followCall {
        members: handover.members.iter().map(Address::from).collect(),
        committee: committee(current),
        signatures: signatures(current, &handover.signatures),
    }
}

/// Returns the current committee of a contract.
///
/// # Errors
///
/// If the contract's events cannot be read.
pub fn current_committee(chain: &Snapshot, contract: application::Contract) -> Result<Committee> {
    let mut changes = chain.events_of::<Contract::CommitteeChanged>(contract)?;
    let missing = "the Ethereum node has no events of the light client: try another --rpc-url";
    let last = changes.pop().ok_or_else(|| Error::new(missing))?.committee;
    Ok(Committee {
        epoch: last.epoch,
        members: last.members.into_iter().map(Address::into_array).collect(),
    })
}

fn committee(committee: &Committee) -> Contract::Committee {
    Contract::Committee {
        epoch: committee.epoch,
        members: committee.members.iter().map(Address::from).collect(),
    }
}

/// Returns one element for each member. Leaves out the signatures beyond a quorum, because each one
/// costs gas.
fn signatures(committee: &Committee, signed: &Signatures) -> Vec<[B256; 2]> {
    let mut list = vec![[B256::ZERO; 2]; committee.members.len()];
    let found = committee
        .members
        .iter()
        .zip(&mut list)
        .filter_map(|(member, place)| {
            let (_, Signature(bytes)) = signed.iter().find(|(signer, _)| signer == member)?;
            Some((place, bytes))
        });
    for (place, bytes) in found.take(attestation::quorum(committee.members.len())) {
        *place = [&bytes[..32], &bytes[32..]].map(B256::from_slice);
    }
    list
}
