//! `demo capstone`: one recursive proof settles two batches, and forged settlements fail.

use std::fmt;

use alloy_primitives::{Address, U256};
use alloy_sol_types::{SolCall, SolError};
use application::{Amount, CheckedKeyCache, DeployArgs, Error, Profile, Report, Result};
use ark_std::rand::rngs::OsRng;
use serde::Serialize;
use smart_contracts::abi::Aggregator::{BatchNotProved, settleCall};
use smart_contracts::abi::Rollup::withdrawCall;
use smart_contracts::abi::Verifier::ProofRejected;
use smart_contracts::evm::CallError;

use super::aggregation::{AggregateProver, Verifier};
use super::demo::{EXIT_DELAY, open_account};
use super::deployment::{Deployed, Parameters};
use super::receiver::Receiver;
use super::send::Payment;
use super::{NAME, run, show};
use crate::operation::{Operation, Wallet};
use crate::settlement::{BATCH_SIZE, Replay, Settlement};

const BATCHES: usize = 2;
/// The amount that Ben sends out of the rollup, also in the stored settlement.
const WITHDRAWAL: Amount = Amount::whole(2);

/// Runs the demo with the stored settlement. If `fresh` is true, creates new keys and proofs
/// instead, which takes minutes.
///
/// # Errors
///
/// If a program for `fresh` is missing, or a contract does not behave as the demo tells.
pub fn run(fresh: bool) -> Result<Report> {
    let settlement = if fresh {
        create()?
    } else {
        Settlement::stored()
    };
    let mut replay = settlement.replay()?;
    let [deposits, transfers] = &settlement.batches()[..] else {
        unreachable!("both settlements have two batches");
    };

    // The operator raises the amount of a transfer.
    let mut batch = transfers.clone();
    batch.operations[0] += U256::from(Amount::whole(1).0);
    let mut forged = settlement.call.clone();
    forged.calls[1] = batch.abi_encode().into();
    let changed_amount = expect_refusal::<BatchNotProved>(&mut replay, &forged)?;

    // The operator claims that the proof covers another batch.
    let mut forged = settlement.call.clone();
    forged.publicInputs[0] += U256::ONE;
    let changed_public_input = expect_refusal::<ProofRejected>(&mut replay, &forged)?;

    let gas = replay.settle(&settlement.call)?;

    // Ben has made the second deposit. Outside of the rollup, he has no other ether.
    let opening = deposits.waiting[1].clone();
    let ben = opening.sender;
    let withdraw = withdrawCall {
        opening,
        amount: U256::from(WITHDRAWAL.0),
    };
    replay
        .chain
        .call(ben, settlement.call.rollup, U256::ZERO, &withdraw)?;

    Report::new(&Outcome {
        stored: !fresh,
        batches: [deposits, transfers].map(|batch| describe(&batch.operations)),
        proof_bytes: settlement.call.proof.len(),
        changed_amount,
        changed_public_input,
        gas,
        withdrawn: Amount(replay.chain.balance(ben).to()),
    })
}

/// Sends a forged settlement, which must fail with the error `E`. Returns the error's name.
fn expect_refusal<E: SolError>(replay: &mut Replay, forged: &settleCall) -> Result<&'static str> {
    match replay.settle(forged) {
        Err(CallError::Reverted { data, .. }) if data[..] == E::SELECTOR => Ok(E::SIGNATURE),
        Err(other) => Err(other.into()),
        Ok(_) => Err(Error::new(
            "the contracts have accepted a forged settlement",
        )),
    }
}

fn describe(words: &[U256]) -> String {
    let operations = words
        .iter()
        .filter_map(|word| show::describe(&Operation::from_word(*word)));
    Vec::from_iter(operations).join("; ")
}

/// Deploys a rollup in a temporary directory, lets Ann and Ben use it, and proves their operations.
fn create() -> Result<Settlement> {
    let directory = tempfile::tempdir()?;
    let profile = &mut Profile::open(directory.path(), CheckedKeyCache::disabled())?;

    let verifier = Verifier::new(profile, BATCHES, None);
    let (_, aggregation) = verifier.deploy(profile, &DeployArgs::default())?;
    let aggregation = aggregation.expect("the built-in chain needs no --broadcast");
    let parameters = Parameters {
        operator: profile.sender()?,
        batch_size: BATCH_SIZE,
        exit_delay: EXIT_DELAY,
        aggregation: Some(aggregation),
    };
    profile.deployment_or(NAME, |_| Ok(parameters))?;
    let rollup = Deployed::from_profile(profile)?;

    let ann = Wallet::random(Address::repeat_byte(0xaa), &mut OsRng);
    let ben = Wallet::random(Address::repeat_byte(0xbb), &mut OsRng);
    open_account(profile, &rollup, &ann)?;
    open_account(profile, &rollup, &ben)?;

    for (sender, to, amount) in [
        (&ann, Receiver::Owner(ben.owner(), None), Amount::whole(1)),
        (&ben, Receiver::Outside, WITHDRAWAL),
    ] {
        let payment = Payment {
            to,
            amount,
            operator: None,
            again: false,
        };
        payment.send(profile, &rollup, sender)?;
    }

    let (chain, ledger) = rollup.read()?;
    let batches = run::plan(&profile.store_handle(NAME), &ledger)?.batches(&ledger, BATCHES)?;
    Ok(Settlement {
        verifier: chain.code(aggregation.verifier)?,
        call: AggregateProver::new(profile, aggregation)?.prove(&ledger, &batches)?,
    })
}

#[derive(Serialize)]
struct Outcome {
    stored: bool,
    batches: [String; BATCHES],
    proof_bytes: usize,
    /// The contract's error for this forgery.
    changed_amount: &'static str,
    changed_public_input: &'static str,
    gas: u64,
    withdrawn: Amount,
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            batches: [first, second],
            proof_bytes,
            changed_amount,
            changed_public_input,
            gas,
            withdrawn,
            stored,
        } = self;
        writeln!(
            out,
            "capstone: A rollup that settles several batches with one recursive proof
  Story     Ann has account 1, and Ben account 2. The amounts are in ether.
  Batch 1   {first}
  Batch 2   {second}
  Proof     {proof_bytes} bytes show that the proofs of both batches are valid.
  Forged    With a higher amount, the contracts refuse it: {changed_amount}
            With another public input, they refuse it: {changed_public_input}
  Settled   One transaction, {gas} gas. Then Ben withdraws {withdrawn} ether.\n"
        )?;

        out.write_str(if *stored {
            "The proof is STORED in this program. The contracts have verified it just now,\n\
             on the built-in chain. With --fresh, the demo creates new keys and proofs."
        } else {
            "The keys and the proofs were new. They and the chain were temporary."
        })
    }
}
