//! A relayer's offer for a mixer, with the check of each call's proof.

use alloy_sol_types::SolCall;
use application::{Amount, Event, Profile, Result};
use relayer::{Doubt, Kind, Offer, require_proof, require_root};
use smart_contracts::abi::Mixer::{Deposited, withdrawCall};
use smart_contracts::words::number;

use super::pool::Pool;
use crate::{ExtData, Public, Withdraw};

/// Returns a relayer's offer for the profile's mixer.
///
/// # Errors
///
/// If the profile has no mixer, or its key is damaged.
pub fn offer(profile: &mut Profile, fee: Option<Amount>) -> Result<Offer> {
    let Pool {
        contract,
        chain_id,
        circuit,
        ..
    } = Pool::open(profile)?;
    let verifier = profile.reader().verifier_with(&circuit.frontend())?;

    let screen = move |data: &[u8], events: &[Event]| {
        let call = withdrawCall::abi_decode(data)?;
        let payment = ExtData {
            chain_id,
            contract: contract.address.into_array(),
            recipient: call.recipient.into_array(),
            relayer: call.relayer.into_array(),
            fee: call.fee.try_into().map_err(|_| Doubt::Invalid)?,
        };

        let public = Public {
            root: number(call.root),
            nullifier_hash: number(call.nullifierHash),
            context: payment.context(),
        };
        require_proof::<Withdraw>(&verifier, &call.proof, &public)?;

        let deposits = events
            .iter()
            .filter_map(|event| event.decode::<Deposited>(contract.address));
        require_root(call.root, deposits.map(|deposit| deposit.root))
    };

    Ok(Offer {
        contract,
        kind: Kind::Mixer,
        fee: fee.map(|fee| fee.0),
        screen: Box::new(screen),
    })
}
