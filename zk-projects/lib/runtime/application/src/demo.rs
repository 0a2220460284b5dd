//! The result of an application's demo.

use std::fmt;
use std::time::{Duration, Instant};

use proof::circuit::R1csCircuit;
use serde::Serialize;

use crate::{ErrorKind, LoadedProver, Result, TimedProof};

/// The result of one application's demo.
#[derive(Debug, Default, Serialize)]
pub struct DemoReport {
    /// Name of the statement that was proved.
    pub application: &'static str,
    /// Number of constraints of the circuit; 0 if the application needs no proof.
    pub constraints: usize,
    /// Time to create the key, in milliseconds.
    pub setup_ms: f64,
    /// Time to compute the witness, in milliseconds.
    pub witness_ms: f64,
    /// Time to create the proof, in milliseconds.
    pub proving_ms: f64,
    /// Time to verify the proof, in milliseconds.
    pub verifying_ms: f64,
    /// Gas of the honest transactions.
    pub gas: Vec<Gas>,
    /// True if the contract accepted the honest proof.
    pub accepted: bool,
    /// Attacks that the demo tried.
    pub attacks: Vec<Attack>,
    /// The steps of the demo as sentences.
    pub story: Vec<String>,
}

impl fmt::Display for DemoReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.story {
            writeln!(out, "{line}")?;
        }
        writeln!(out, "\nAttacks:")?;
        for attack in &self.attacks {
            let outcome = if attack.refused {
                "refused"
            } else {
                "SUCCEEDED"
            };
            writeln!(
                out,
                "  {outcome}: {}\n      {}",
                attack.attempt, attack.reason
            )?;
        }
        let gas: Vec<String> = self.gas.iter().map(ToString::to_string).collect();
        writeln!(out)?;
        if self.constraints > 0 {
            write!(
                out,
                "{} constraints, proved in {} ms. ",
                self.constraints, self.proving_ms
            )?;
        }
        writeln!(out, "Gas: {}", gas.join(", "))
    }
}

/// An attack on a contract, and whether the contract refused it.
#[derive(Debug, Serialize)]
pub struct Attack {
    /// The attacker's goal.
    pub attempt: &'static str,
    /// True if the contract refused the attack.
    pub refused: bool,
    /// The error that the attacker got.
    pub reason: String,
}

/// Gas of one transaction.
#[derive(Debug, Serialize)]
pub struct Gas {
    /// Name of the call.
    pub call: &'static str,
    /// Gas that the sender pays for.
    pub gas: u64,
}

impl fmt::Display for Gas {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.call, self.gas)
    }
}

impl DemoReport {
    /// Creates the report of one proof. Verifies the proof again to measure how long this takes.
    ///
    /// # Errors
    ///
    /// If the proof is invalid.
    pub fn new<S: R1csCircuit>(loaded: &LoadedProver<S>, timed: &TimedProof) -> Result<Self> {
        let began = Instant::now();
        let verifier = loaded.prover.verifier();
        verifier.verify(&timed.public, &timed.proof)?;
        Ok(Self {
            constraints: loaded.r1cs.constraints(),
            setup_ms: milliseconds(loaded.setup),
            witness_ms: milliseconds(timed.witness),
            proving_ms: milliseconds(timed.proving),
            verifying_ms: milliseconds(began.elapsed()),
            ..Self::without_proof(S::NAME)
        })
    }

    /// Creates the report of an application that needs no proof.
    #[must_use]
    pub fn without_proof(application: &'static str) -> Self {
        Self {
            application,
            ..Self::default()
        }
    }

    /// Adds a step to the story.
    pub fn tell(&mut self, sentence: impl Into<String>) {
        self.story.push(sentence.into());
    }

    /// Adds the gas of a contract call.
    pub fn gas(&mut self, call: &'static str, gas: u64) {
        self.gas.push(Gas { call, gas });
    }

    /// Adds the outcome of an attack. Only a revert counts as a refusal, because after any other
    /// error the attack may not have reached the contract.
    pub fn attack<T>(&mut self, attempt: &'static str, outcome: &Result<T>) {
        self.attacks.push(Attack {
            attempt,
            refused: outcome
                .as_ref()
                .is_err_and(|error| error.kind() == ErrorKind::Rejected),
            reason: outcome
                .as_ref()
                .err()
                .map(ToString::to_string)
                .unwrap_or_default(),
        });
    }

    /// Returns whether the contract accepted the honest proof and refused all attacks.
    #[must_use]
    pub fn is_as_expected(&self) -> bool {
        self.accepted && self.attacks.iter().all(|attack| attack.refused)
    }
}

/// Returns a duration in milliseconds, rounded to tenths.
#[must_use]
pub fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e4).round() / 10.0
}
