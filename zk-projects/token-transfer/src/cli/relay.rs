//! A relayer's offer for a pool, with the check of each call's proof.

use alloy_sol_types::SolCall;
use application::{Event, Profile, Result};
use gadgets::merkle::Tree;
use gadgets::poseidon::hash;
use relayer::{Doubt, Kind, Offer, require_proof, require_root};
use smart_contracts::abi::ShieldedToken::{NotesCreated, transactCall};
use smart_contracts::words::{number, word};

use super::{IfMissing, Tokens, pool};
use crate::statement::{ExtData, JoinSplit, Public, TREE};

/// Returns a relayer's offer for the profile's pool.
///
/// # Errors
///
/// If the profile has no pool, its key is damaged, or the fee has too many digits.
pub fn offer(profile: &mut Profile, fee: &Tokens) -> Result<Offer> {
    let (contract, token) = pool::open(profile, IfMissing::Create)?;
    let chain_id = profile.reader().network().0;
    let verifier = profile.reader().verifier::<JoinSplit>()?;
    let empty_root = word(Tree::new(TREE).root());

    let screen = move |data: &[u8], events: &[Event]| {
        let transactCall { proof, t: transfer } = transactCall::abi_decode(data)?;

        // A stranger can prove such calls without having a note.
        let is_reduced = |value| word(number(value)) == value;
        let is_well_formed =
            transfer.commitments.into_iter().all(is_reduced) && is_reduced(transfer.amountOut);
        if !is_well_formed || !transfer.amountIn.is_zero() || transfer.fee > transfer.amountOut {
            return Err(Doubt::Invalid);
        }

        let payment = ExtData {
            chain_id,
            contract: contract.address.into_array(),
            token: token.address.into_array(),
            recipient: transfer.recipient.into_array(),
            relayer: transfer.relayer.into_array(),
            fee: transfer.fee.try_into().map_err(|_| Doubt::Invalid)?,
            ciphertexts: transfer.ciphertexts.map(Vec::from),
        };

        let [first, second] = transfer.nullifiers;
        let public = Public {
            root: number(transfer.root),
            pair: hash(&transfer.commitments.map(number)),
            spend: hash(&[first, second, transfer.amountIn, transfer.amountOut].map(number)),
            context: payment.context(),
        };
        require_proof::<JoinSplit>(&verifier, &proof, &public)?;

        let leaves = events
            .iter()
            .filter_map(|event| event.decode::<NotesCreated>(contract.address));
        require_root(
            transfer.root,
            leaves.map(|leaf| leaf.root).chain([empty_root]),
        )
    };

    Ok(Offer {
        contract,
        kind: Kind::Token,
        fee: Some(token.decimals.units(fee)?),
        screen: Box::new(screen),
    })
}
