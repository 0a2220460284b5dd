//! Deploying a rollup, and reading a deployed one.

use std::fmt;

use alloy_primitives::{Address, U256};
use alloy_sol_types::SolValue;
use application::{Blueprint, Error, Plan, Profile, ProfileReader, Result};
use chain::{Contract, Snapshot};
use serde::{Deserialize, Serialize};
use smart_contracts::contracts::ROLLUP;

use super::NAME;
use crate::Batch;
use crate::ledger::Ledger;

/// The public parameters of a rollup.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    pub(super) operator: Address,
    pub(super) batch_size: usize,
    /// Seconds that the operator has for a request.
    pub(super) exit_delay: u32,
}

impl fmt::Display for Parameters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "a rollup with batches of {}, an exit delay of {} s, and the operator {}",
            self.batch_size, self.exit_delay, self.operator
        )
    }
}

impl Blueprint for Parameters {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = true;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let verifier = match self.batch_size {
            2 => plan.verifier::<Batch<2>>()?,
            16 => plan.verifier::<Batch<16>>()?,
            _ => return Err(Error::new("a batch must have 2 or 16 operations")),
        };
        let arguments = (
            verifier,
            self.operator,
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

    pub(super) fn of(profile: &Profile) -> Result<Self> {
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
        Ok(self.read()?.1)
    }
}
