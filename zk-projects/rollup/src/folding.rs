//! The whole history of a rollup as the steps of one folded proof.
//!
//! ```text
//! state    root, digest, domain
//! step     root' is the result of one operation, by the rules of a batch;   digest' = P4(digest, word, key.x, key.y)
//! ```
//!
//! The verifier computes the last digest from the chain's data. The proof then shows that a valid
//! signature exists for each published transfer, and that the operations lead to the contract's
//! root. It does not depend on the key of the batches.

use std::collections::BTreeMap;

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::poseidon::{hash, hash_variables};
use gadgets::prelude::*;
use proof::circuit::{constraints_of, unpack, witness_of};
use proof::folded::Run;
use proof::r1cs::R1cs;
use smart_contracts::words::number;

use crate::ledger::Ledger;
use crate::operation::{Operation, Order, Transfer};
use crate::state::{Accounts, State};
use crate::step::{Step, StepVariables};

/// The reason why the history cannot be proved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// The operation with this number, from 1, has no valid signature.
    #[error(
        "the store has no valid signature for operation {0}: only the operator's complete store can prove the history"
    )]
    Unsigned(usize),
    /// Building the circuit failed.
    #[error(transparent)]
    Synthesis(#[from] SynthesisError),
}

/// Returns the statement for all batches, computed from the chain alone.
#[must_use]
pub fn statement(ledger: &Ledger) -> Run {
    let add = |digest, (operation, [x, y]): (Operation, [Fr; 2])| {
        hash(&[digest, number(operation.word()), x, y])
    };
    Run {
        steps: ledger.operations().count(),
        first: vec![
            State::new(Accounts::default()).tree().root(),
            Fr::ZERO,
            ledger.domain,
        ],
        last: vec![
            ledger.root,
            ledger.operations().fold(Fr::ZERO, add),
            ledger.domain,
        ],
    }
}

/// Returns the constraints of a step.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn constraints() -> Result<R1cs, SynthesisError> {
    let empty = Order::Queued(Operation::EMPTY, [Fr::ZERO; 2]);
    let step = State::new(Accounts::default()).apply(&empty, Fr::ZERO);
    let step = step.expect("the empty operation is always valid");
    constraints_of(&[Fr::ZERO; 6], |cs, public| synthesize(cs, public, &step))
}

/// Returns the witness of each step, in order. `transfers` must contain the signed transfer of each
/// operation that is not queued.
pub fn witnesses(
    ledger: &Ledger,
    transfers: Vec<Transfer>,
) -> impl Iterator<Item = Result<Vec<Fr>, HistoryError>> {
    let keyed = transfers
        .into_iter()
        .map(|transfer| ((transfer.operation.word(), transfer.nonce), transfer));
    let signed: BTreeMap<_, Transfer> = keyed.collect();
    let (mut state, mut digest) = (State::new(Accounts::default()), Fr::ZERO);
    (1..)
        .zip(ledger.operations())
        .map(move |(count, (operation, key))| {
            let before = [state.tree().root(), digest, ledger.domain];
            let nonce = state
                .accounts()
                .get(operation.from)
                .map_or(0, |sender| sender.nonce);
            let order = if operation.queued {
                Some(Order::Queued(operation, key))
            } else {
                signed
                    .get(&(operation.word(), nonce))
                    .copied()
                    .map(Order::Signed)
            };
            let step = order.and_then(|order| state.apply(&order, ledger.domain).ok());
            let step = step.ok_or(HistoryError::Unsigned(count))?;
            digest = hash(&[&[digest][..], &step.words()].concat());
            let inputs = [before, [state.tree().root(), digest, ledger.domain]].concat();
            Ok(witness_of(&inputs, |cs, public| {
                synthesize(cs, public, &step)
            })?)
        })
}

fn synthesize(
    cs: &ConstraintSystemRef<Fr>,
    public: &[FpVar<Fr>],
    step: &Step,
) -> Result<(), SynthesisError> {
    let [root, digest, domain, new_root, new_digest, new_domain] = unpack(public);
    let applied = StepVariables::allocate(cs, step)?.apply(root, domain)?;
    let digest = hash_variables(&[std::slice::from_ref(digest), &applied.words].concat())?;
    applied.root.enforce_equal(new_root)?;
    digest.enforce_equal(new_digest)?;
    domain.enforce_equal(new_domain)
}
