//! Deploying a rollup, and reading a deployed one.

use std::fmt;
use std::path::PathBuf;

use alloy_primitives::{Address, U256};
use alloy_sol_types::SolValue;
use application::{
    AttachCommand, Blueprint, DeployArgs, Error, Plan, Profile, ProfileArgs, ProfileReader, Report,
    Result, notice, parse_duration,
};
use chain::{Contract, Snapshot};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::{Deserialize, Serialize};
use smart_contracts::contracts::{self, ROLLUP};

use super::NAME;
use super::aggregation::{AGGREGATOR, Aggregation, Verifier};
use crate::ledger::Ledger;
use crate::{Batch, settlement};

/// The limit of `Rollup.sol`, in seconds.
const MAX_EXIT_DELAY: u32 = 30 * 86_400;

#[derive(Debug, Args)]
pub(super) struct Deploy {
    /// Number of operations per batch. The proving key takes 320 MB for 16, and 40 MB for 2
    #[arg(long, value_name = "N", default_value = "16", value_parser = PossibleValuesParser::new(["2", "16"]).try_map(|text| text.parse::<usize>()))]
    batch_size: usize,
    /// Submit up to N batches of 2 operations with one recursive Halo2 proof, which takes minutes;
    /// N is 2 to 4. Needs the separate program zk-prove-halo2
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(2..=4), conflicts_with_all = ["batch_size", "keys"])]
    aggregate: Option<u8>,
    /// Prepared powers of tau for --aggregate, of size 2^19 for N = 2 and larger for more.
    /// Default: insecure ones
    #[arg(long, value_name = "FILE", requires = "aggregate", conflicts_with_all = ["batch_size", "keys"])]
    ptau: Option<PathBuf>,
    /// Operator's deadline for a queued request, at most 30d. After it, users can freeze the
    /// rollup and exit (the escape hatch)
    #[arg(long, value_name = "DURATION", default_value = "3d", value_parser = parse_duration)]
    exit_delay: u32,
    #[command(flatten)]
    options: DeployArgs,
    #[command(flatten)]
    place: ProfileArgs,
}

impl Deploy {
    pub(super) fn run(&self) -> Result<Report> {
        // The contract checks this too, but only after the keys and the verifier are paid for.
        if !(1..=MAX_EXIT_DELAY).contains(&self.exit_delay) {
            return Err(Error::new("--exit-delay must be 1s to 30d"));
        }

        self.place.run(|profile| {
            let mut parameters = Parameters {
                operator: profile.sender()?,
                batch_size: self.batch_size,
                exit_delay: self.exit_delay,
                aggregation: None,
            };

            // `show` recognises the operator's directory by its store.
            profile.store_handle(NAME).with(|_| Ok(()))?;

            if let Some(batches) = self.aggregate {
                profile.check_folder::<Parameters>(NAME, &self.options)?;
                let verifier = Verifier::new(profile, batches.into(), self.ptau.clone());
                let (report, aggregation) = verifier.deploy(profile, &self.options)?;
                if aggregation.is_none() {
                    return Ok(report);
                }
                notice(&*report.text);
                parameters.batch_size = settlement::BATCH_SIZE;
                parameters.aggregation = aggregation;
            } else if profile.is_built_in() && !profile.has_deployment(NAME) {
                notice("Preparing the key. This can take a minute ...");
            }

            profile.deploy(NAME, &parameters, &self.options)
        })
    }
}

#[derive(Debug, Args)]
pub(super) struct Attach {
    /// Your own copy of the powers of tau of `deploy --aggregate`. Checks the code of the
    /// verifier, which takes minutes and needs zk-prove-halo2 and solc
    #[arg(long, value_name = "FILE")]
    ptau: Option<PathBuf>,
    #[command(flatten)]
    command: AttachCommand,
}

impl Attach {
    pub(super) fn run(&self) -> Result<Report> {
        let check_verifier = |profile: &Profile, parameters: &Parameters| {
            let Some(ptau) = &self.ptau else {
                return Ok(None);
            };
            let Some(aggregation) = parameters.aggregation else {
                return Err(Error::new(
                    "this rollup has no aggregates: leave out --ptau, and check its key with `zk-prove zkey verify`",
                ));
            };

            aggregation.check_verifier(profile, ptau)?;
            Ok(Some(aggregation.verifier))
        };

        let AttachCommand { options, place } = &self.command;
        place.run(|profile| profile.attach_with(options, check_verifier))
    }
}

/// The public parameters of a rollup.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    pub(super) operator: Address,
    pub(super) batch_size: usize,
    /// Seconds that the operator has for a request.
    pub(super) exit_delay: u32,
    /// `None` if each batch has its own Groth16 proof.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) aggregation: Option<Aggregation>,
}

impl fmt::Display for Parameters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "a rollup with batches of {}, an exit delay of {} s, and the operator {}",
            self.batch_size, self.exit_delay, self.operator
        )?;
        if let Some(Aggregation { batches, .. }) = self.aggregation {
            write!(out, "; up to {batches} batches share a proof")?;
        }
        Ok(())
    }
}

impl Blueprint for Parameters {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = true;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let (verifier, operator) = match (self.aggregation, self.batch_size) {
            (None, 2) => (plan.verifier::<Batch<2>>()?, self.operator),
            (None, 16) => (plan.verifier::<Batch<16>>()?, self.operator),
            (Some(Aggregation { batches, verifier }), settlement::BATCH_SIZE) => {
                plan.external_verifier(verifier)?;
                let arguments = (verifier, self.operator, U256::from(batches)).abi_encode();
                let aggregator = plan.contract(AGGREGATOR, contracts::AGGREGATOR, &arguments)?;
                // For the rollup, the aggregator is both the verifier and the operator.
                (aggregator, aggregator)
            }
            _ => {
                return Err(Error::new(
                    "a batch must have 2 operations, or 16 without aggregation",
                ));
            }
        };

        let arguments = (
            verifier,
            operator,
            U256::from(self.batch_size),
            self.exit_delay,
        );
        plan.contract(NAME, ROLLUP, &arguments.abi_encode())
            .map(drop)
    }
}

/// A rollup on a profile's chain. Reading it needs neither the profile's lock nor the operator.
#[derive(Clone)]
pub(super) struct Deployed {
    pub(super) reader: ProfileReader,
    pub(super) contract: Contract,
}

impl Deployed {
    pub(super) fn new(reader: ProfileReader) -> Result<Self> {
        let contract = reader.deployment::<Parameters>(NAME)?.contract(NAME);
        Ok(Self { reader, contract })
    }

    pub(super) fn from_profile(profile: &Profile) -> Result<Self> {
        Self::new(profile.reader())
    }

    /// Returns the chain at its latest block, and the number of its last final block.
    pub(super) fn head(&self) -> Result<(Snapshot, u64)> {
        // In the other order, a reorganisation in between would make lost blocks look final.
        let final_block = self.reader.finalized()?.block().number;
        Ok((self.reader.latest()?, final_block))
    }

    /// Returns the chain and the rollup at the latest block.
    pub(super) fn read(&self) -> Result<(Snapshot, Ledger)> {
        let (chain, final_block) = self.head()?;
        let ledger = Ledger::read(&chain, self.contract, final_block)?;
        Ok((chain, ledger))
    }

    pub(super) fn ledger(&self) -> Result<Ledger> {
        let (_, ledger) = self.read()?;
        Ok(ledger)
    }
}
