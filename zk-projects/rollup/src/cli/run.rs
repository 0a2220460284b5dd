//! The operator. It locks the directory only to load the key, to plan and to submit, so users can
//! work while it proves.
//!
//! It keeps nothing in memory that it needs after a restart: a transfer stays in the store until
//! the chain shows that its nonce is used.

use std::time::{Duration, Instant};

use alloy_primitives::Address;
use application::{
    Profile, ErrorKind, LoadedProver, OPERATOR, Report, Result, StoreArgs, TimedProof, json,
    milliseconds,
};
use ark_bn254::Fr;
use command_line::print_to_stderr;
use smart_contracts::words::proof_argument;

use super::{ledger, refuse_frozen, store};
use crate::Batch;
use crate::ledger::Ledger;
use crate::operator::Plan;
use crate::statement::Steps;

/// Minimum time between two looks for work. The operator also pauses for as long as it has kept the
/// directory locked, so that a slow store does not lock users out.
const PAUSE: Duration = Duration::from_millis(500);
/// Time until the operator tries again after an error.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(10);

/// The key for one of the batch sizes.
pub(super) enum BatchProver {
    Two(LoadedProver<Batch<2>>),
    Sixteen(LoadedProver<Batch<16>>),
}

impl BatchProver {
    pub(super) fn load(profile: &Profile, batch_size: usize) -> Result<Self> {
        match batch_size {
            2 => profile.load_prover().map(Self::Two),
            _ => profile.load_prover().map(Self::Sixteen),
        }
    }

    /// Checks the key without loading it.
    pub(super) fn check(profile: &Profile, batch_size: usize) -> Result<()> {
        match batch_size {
            2 => profile.check_key::<Batch<2>>(),
            _ => profile.check_key::<Batch<16>>(),
        }
    }

    pub(super) fn verifier(&self, profile: &mut Profile) -> Result<Address> {
        match self {
            Self::Two(prover) => profile.verifier(prover),
            Self::Sixteen(prover) => profile.verifier(prover),
        }
    }

    fn prove(&self, batch: &Steps) -> Result<TimedProof> {
        match self {
            Self::Two(prover) => prover.prove(&batch.public(), batch),
            Self::Sixteen(prover) => prover.prove(&batch.public(), batch),
        }
    }
}

struct Operator<'a> {
    place: &'a StoreArgs,
    prover: BatchProver,
    /// The root for which the store's accounts are known to be up to date.
    stored_root: Option<Fr>,
    /// The time for which the last look for work has locked the directory.
    locked_for: Duration,
}

/// Proves and submits batches until the process ends or the rollup is frozen. With `once`, returns
/// when there is no work, or at an error.
pub(super) fn operate(place: &StoreArgs, once: bool) -> Result<Report> {
    let mut profile = wait_for(place)?;
    let first = ledger(&profile)?;
    refuse_frozen(&first)?;
    print_to_stderr("Loading the key ...");
    let prover = BatchProver::load(&profile, first.batch_size)?;
    prover.verifier(&mut profile)?;
    let reader = profile.reader();
    drop(profile);
    print_to_stderr("The operator is running.");

    let mut operator = Operator {
        place,
        prover,
        stored_root: None,
        locked_for: Duration::ZERO,
    };
    let mut batches = 0;
    loop {
        // A new directory has another rollup, for which the loaded key does not fit.
        reader.check_directory()?;
        let outcome = operator.work();
        let pause = pause_after(&outcome, operator.locked_for);
        match outcome {
            Ok(true) => batches += 1,
            Ok(false) if once => {
                let text = format!("No work is left. Batches submitted: {batches}");
                return Ok(Report::from_parts(text, &json!({ "batches": batches })));
            }
            Ok(false) => {}
            Err(error) if once => return Err(error),
            Err(error) => {
                if let Ok(chain) = reader.chain() {
                    refuse_frozen(&Ledger::read(&chain, first.contract)?)?;
                }
                print_to_stderr(format_args!("The operator will try again: {error}"));
            }
        }
        std::thread::sleep(pause);
    }
}

/// Returns the time for which the operator leaves the directory to the users, after an outcome of
/// [`Operator::work`].
fn pause_after(outcome: &Result<bool>, locked_for: Duration) -> Duration {
    match outcome {
        // The directory was also free during the proof.
        Ok(true) => locked_for.saturating_sub(PAUSE),
        Ok(false) => PAUSE.max(locked_for),
        Err(_) => PAUSE_AFTER_ERROR.max(locked_for),
    }
}

/// Opens the profile as soon as no other command uses it.
fn wait_for(place: &StoreArgs) -> Result<Profile> {
    loop {
        match place.open() {
            Err(error) if error.kind() == ErrorKind::InUse => {
                print_to_stderr("Waiting for another command ...");
            }
            outcome => return outcome,
        }
    }
}

impl Operator<'_> {
    /// Returns the next batch with the state that it is for, or `None` if there is no work.
    fn find_work(&mut self, profile: &Profile) -> Result<Option<(Ledger, Steps)>> {
        let ledger = ledger(profile)?;
        refuse_frozen(&ledger)?;
        let is_quiet = self.stored_root == Some(ledger.root) && ledger.waiting().is_empty();
        if is_quiet && !store(profile, &ledger)?.has_transfers()? {
            return Ok(None);
        }
        let batch = next_batch(profile, &ledger)?;
        self.stored_root = batch.is_none().then_some(ledger.root);
        Ok(batch.map(|batch| (ledger, batch)))
    }

    /// Proves and submits one batch. Returns false if there is no work.
    fn work(&mut self) -> Result<bool> {
        let (profile, began) = (wait_for(self.place)?, Instant::now());
        let found = self.find_work(&profile);
        drop(profile);
        self.locked_for = began.elapsed();
        let Some((ledger, batch)) = found? else {
            return Ok(false);
        };
        let timed = self.prover.prove(&batch)?;
        let gas = submit(&mut wait_for(self.place)?, &ledger, &batch, &timed)?;
        let (number, time) = (
            ledger.batches.len() + 1,
            milliseconds(timed.witness + timed.proving),
        );
        print_to_stderr(format_args!(
            "Batch {number} is on the chain: proved in {time} ms, {gas} gas."
        ));
        Ok(true)
    }
}

/// Returns the next batch, or `None` if there is no work.
pub(super) fn next_batch(profile: &Profile, ledger: &Ledger) -> Result<Option<Steps>> {
    let mut plan = match store(profile, ledger).and_then(|store| Ok(store.plan(ledger)?)) {
        // Requests need only the chain. If they waited for the store, users could freeze the
        // rollup.
        Err(error) if !ledger.waiting().is_empty() => {
            print_to_stderr(format_args!(
                "The next batch has no transfers, because the store failed: {error}"
            ));
            Plan::from_queue(ledger.state()?, ledger)?
        }
        plan => plan?,
    };
    if plan.orders.is_empty() {
        return Ok(None);
    }
    Ok(Some(Steps::new(
        &mut plan.state,
        &plan.orders,
        ledger.batch_size,
        ledger.domain,
    )?))
}

/// Sends a batch to the contract, and returns the gas.
pub(super) fn submit(
    profile: &mut Profile,
    ledger: &Ledger,
    batch: &Steps,
    timed: &TimedProof,
) -> Result<u64> {
    let call = ledger.submit_call(batch, proof_argument(&timed.proof));
    Ok(profile.call(OPERATOR, ledger.contract, &call)?.gas)
}

#[cfg(test)]
mod tests {
    use application::Error;

    use super::*;

    #[test]
    fn operator_pauses_for_as_long_as_a_slow_store_took() {
        let pauses = |locked_ms| {
            let outcomes = [Ok(true), Ok(false), Err(Error::new("the store failed"))];
            outcomes
                .map(|outcome| pause_after(&outcome, Duration::from_millis(locked_ms)).as_millis())
        };
        assert_eq!(pauses(20), [0, 500, 10_000]);
        assert_eq!(pauses(30_000), [29_500, 30_000, 30_000]);
    }
}
