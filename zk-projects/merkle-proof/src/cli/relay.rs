//! A relayer's offer for a group, with the check of each call's proof.

use alloy_sol_types::SolCall;
use application::{Event, Profile, Result};
use relayer::{Kind, Offer, require_proof, require_root};
use smart_contracts::abi::Membership::{RootChanged, signalCall};
use smart_contracts::words::number;

use super::group::{NAME, Parameters};
use crate::signal::{hash_to_field, scope_of};
use crate::{Membership, Public};

/// Returns a relayer's offer for the profile's group.
///
/// # Errors
///
/// If the profile has no group, or its key is damaged.
pub fn offer(profile: &Profile) -> Result<Offer> {
    let deployment = profile.deployment::<Parameters>(NAME)?;
    let contract = deployment.contract(Parameters::CONTRACT);
    let chain_id = profile.reader().network().0;
    let verifier = profile.reader().verifier::<Membership>()?;

    let screen = move |data: &[u8], events: &[Event]| {
        let call = signalCall::abi_decode(data)?;
        let public = Public {
            root: number(call.provedRoot),
            nullifier: number(call.nullifier),
            scope: scope_of(chain_id, contract.address.into_array(), call.topic.0),
            signal: hash_to_field(&call.message),
        };
        require_proof::<Membership>(&verifier, &call.proof, &public)?;

        let changes = events
            .iter()
            .filter_map(|event| event.decode::<RootChanged>(contract.address));
        require_root(call.provedRoot, changes.map(|change| change.root))
    };

    Ok(Offer {
        contract,
        kind: Kind::Membership,
        fee: None,
        screen: Box::new(screen),
    })
}
