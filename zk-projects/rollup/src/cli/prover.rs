//! The operator's prover: Groth16 for one batch, or Halo2 for several.

use alloy_primitives::Address;
use application::{LoadedProver, Profile, Result, Sender, milliseconds, notice};
use smart_contracts::words::proof_argument;

use super::NAME;
use super::aggregation::{AGGREGATOR, AggregateProver};
use super::deployment::Parameters;
use crate::Batch;
use crate::ledger::Ledger;
use crate::statement::Steps;

/// The keys of a deployed rollup.
pub(super) enum BatchProver {
    Two(LoadedProver<Batch<2>>),
    Sixteen(LoadedProver<Batch<16>>),
    /// The prover, and the address of `Aggregator.sol`.
    Aggregate(AggregateProver, Address),
}

impl BatchProver {
    pub(super) fn load(profile: &Profile) -> Result<Self> {
        let deployment = profile.deployment::<Parameters>(NAME)?;
        let parameters = deployment.parameters;
        match (parameters.aggregation, parameters.batch_size) {
            (Some(aggregation), _) => Ok(Self::Aggregate(
                AggregateProver::new(profile, aggregation)?,
                deployment.contract(AGGREGATOR).address,
            )),
            (None, 2) => profile.load_prover().map(Self::Two),
            (None, _) => profile.load_prover().map(Self::Sixteen),
        }
    }

    /// Checks the key without loading it.
    pub(super) fn check(profile: &Profile) -> Result<()> {
        let parameters: Parameters = profile.deployment(NAME)?.parameters;
        match (parameters.aggregation, parameters.batch_size) {
            // Only the operator has these keys.
            (Some(_), _) => Ok(()),
            (None, 2) => profile.check_key::<Batch<2>>(),
            (None, _) => profile.check_key::<Batch<16>>(),
        }
    }

    /// Returns the maximum number of batches for one proof.
    pub(super) fn capacity(&self) -> usize {
        match self {
            Self::Aggregate(prover, _) => prover.capacity,
            Self::Two(_) | Self::Sixteen(_) => 1,
        }
    }

    /// Proves and submits 1 to [`Self::capacity`] batches that follow `ledger`.
    ///
    /// The proof names the old root and the requests, so the contract refuses a batch that is
    /// repeated, or that a reorganisation has made obsolete.
    pub(super) fn submit(&self, sender: &Sender, ledger: &Ledger, batches: &[Steps]) -> Result<()> {
        let number = ledger.batches.len() + 1;
        let batch = &batches[0];

        let timed = match self {
            Self::Two(prover) => prover.prove(&batch.public(), batch)?,
            Self::Sixteen(prover) => prover.prove(&batch.public(), batch)?,
            Self::Aggregate(prover, aggregator) => {
                let call = prover.prove(ledger, batches)?;
                let gas = sender.call(*aggregator, &call)?.gas;

                let subject = match batches.len() - 1 {
                    0 => format!("Batch {number} is"),
                    more => format!("Batches {number} to {} are", number + more),
                };
                notice(format_args!(
                    "{subject} on the chain: one proof, {gas} gas."
                ));
                return Ok(());
            }
        };

        let call = ledger.submit_call(batch, proof_argument(&timed.proof));
        let gas = sender.call(ledger.contract, &call)?.gas;
        let time = milliseconds(timed.witness + timed.proving);
        notice(format_args!(
            "Batch {number} is on the chain: proved in {time} ms, {gas} gas."
        ));
        Ok(())
    }
}
