//! The result of an application's demo.

use std::fmt;

use ark_bn254::Fr;
use serde::Serialize;
use smart_contracts::words::word;

use crate::{TimedProof, milliseconds};

/// The story of one demo. Its texts have line breaks after at most 68 characters.
#[derive(Debug, Serialize)]
pub struct DemoReport {
    /// The steps of the demo.
    pub story: String,
    /// The person who hides data, and the data.
    pub hidden: &'static str,
    /// The values that the chain has received.
    pub chain_sees: String,
    /// The cost of the main step.
    #[serde(flatten)]
    pub cost: DemoCost,
    /// A command with which the user can start, without the program's name.
    pub next: &'static str,
}

/// The cost of a contract call and its proof.
#[derive(Debug, Serialize)]
pub struct DemoCost {
    /// Gas of the whole transaction.
    pub gas: u64,
    /// Milliseconds for witness and proof.
    pub proving_ms: f64,
}

impl TimedProof {
    /// Returns the cost of this proof and of a call that has used `gas`.
    #[must_use]
    pub fn cost(&self, gas: u64) -> DemoCost {
        let proving_ms = milliseconds(self.witness + self.proving);
        DemoCost { gas, proving_ms }
    }
}

impl fmt::Display for DemoReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DemoCost { gas, proving_ms } = self.cost;
        let cost = format!("{proving_ms:.0} ms for the proof, {gas} gas");

        for (mut label, text) in [
            ("Story", &*self.story),
            ("Hidden", self.hidden),
            ("On chain", &self.chain_sees),
            ("Cost", &cost),
        ] {
            for line in text.lines() {
                writeln!(out, "  {label:<10}{}", line.trim_start())?;
                label = "";
            }
        }

        writeln!(out, "  Try it    zk-prove {}", self.next)
    }
}

/// Returns the first and last digits of a field element, such as `0x1f3a…9c04`.
#[must_use]
pub fn abbreviate(number: Fr) -> String {
    format!("{:#}", alloy_primitives::B256::from(word(number)))
}
