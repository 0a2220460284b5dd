//! Checks whether a prover can choose what a program returns or accepts.
//!
//! The results of unconstrained functions are called *hints*. A dishonest prover can replace a hint
//! by any value that satisfies the assertions. The crate `circuit-audit` tries to prove that only
//! one value does, and `search` tries to find a second one.

use std::collections::BTreeSet;

use circuit_audit::AuditOptions;
use serde::Serialize;

use crate::Opcode;
use crate::abi::Role;
use crate::artifact::Artifact;
use crate::noir_program::{Execution, NoirProgram, witnesses};
use crate::search::{SearchEnd, SecondAnswer, search};
use crate::source::OpcodeId;
use crate::translate::translate;

/// A call of an unconstrained function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Hint {
    /// The name of the function.
    pub function: String,
    /// The source line of the call, such as `src/main.nr:7`.
    pub location: String,
    /// True if Noir's compiler or standard library added the call and its assertions, for example
    /// for a division.
    pub built_in: bool,
}

/// The conclusion of an audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// For all inputs, each hint and each returned value has only one possible value. The
    /// assertions can still be too weak.
    Determined,
    /// The audit has neither proved that the program is determined, nor found a fault.
    Undecided,
    /// A prover can prove a result that an honest run does not produce.
    Underconstrained,
}

/// The result of an audit.
pub struct Audit {
    /// The conclusion.
    pub verdict: Verdict,
    /// Hints that were not proved to have only one possible value. Each source line occurs once
    /// for each function.
    pub open_hints: Vec<Hint>,
    /// Names of the returned values that were not proved to have only one possible value.
    pub open_results: Vec<String>,
    /// Names of the inputs that no constraint uses. A proof is still bound to the public ones.
    pub unused_inputs: Vec<String>,
    /// The way in which the search for a second answer ended.
    pub search: SearchEnd,
    /// Forged values that satisfy all constraints.
    pub second_answer: Option<SecondAnswer>,
}

impl NoirProgram {
    /// Audits the program. With an execution, also searches for a second answer near it.
    ///
    /// # Panics
    ///
    /// If the execution belongs to another program.
    #[must_use]
    pub fn audit(&self, execution: Option<&Execution>) -> Audit {
        // `circuit-audit` needs the returned values before the inputs, so this R1CS has another
        // order of wires than the one of the key.
        let Artifact {
            program, sources, ..
        } = &self.artifact;
        let public = witnesses(&self.elements, &[Role::Returned, Role::Public]);
        let run = execution.map(|execution| &execution.run);
        let translation = translate(program, sources, &public, run);
        let mut translation = translation.expect("the program was translated before");
        let r1cs = &mut translation.r1cs;
        r1cs.public_outputs = witnesses(&self.elements, &[Role::Returned]).len() as u32;
        r1cs.public_inputs -= r1cs.public_outputs;

        let wires = execution.map(|_| &translation.wires[..]);
        let report = circuit_audit::audit(r1cs, &AuditOptions::default(), wires);
        let report = report.expect("the execution satisfies the constraints");

        let (open, are_free) = match report.verdict {
            circuit_audit::Verdict::Deterministic => (BTreeSet::new(), false),
            circuit_audit::Verdict::Undecided { wires } => (BTreeSet::from_iter(wires), false),
            circuit_audit::Verdict::Underconstrained { wires } => {
                (BTreeSet::from_iter(wires), true)
            }
        };

        let mut open_hints = Vec::new();
        for (place, wires) in &translation.hints {
            if wires.iter().any(|wire| open.contains(wire)) {
                let hint = self.hint(*place);
                if !open_hints.contains(&hint) {
                    open_hints.push(hint);
                }
            }
        }

        let rows = [&r1cs.a, &r1cs.b, &r1cs.c].map(|matrix| matrix.rows().flatten());
        let used: BTreeSet<u32> = rows.into_iter().flatten().map(|term| term.wire).collect();
        let mut open_results = Vec::new();
        let mut unused_inputs = Vec::new();
        let order = witnesses(
            &self.elements,
            &[Role::Returned, Role::Public, Role::Private],
        );
        for (wire, witness) in (1..).zip(order) {
            let element = &self.elements[witness.as_usize()];
            if element.role == Role::Returned && open.contains(&wire) {
                open_results.push(element.name.clone());
            } else if !used.contains(&wire) {
                unused_inputs.push(element.name.clone());
            }
        }

        let found = execution.map_or(Err(SearchEnd::NotTried), |honest| search(self, honest));
        let verdict = if found.is_ok() || (are_free && !open_results.is_empty()) {
            Verdict::Underconstrained
        } else if are_free || !open_hints.is_empty() || !open_results.is_empty() {
            // If some wires are free, the report does not list the undecided ones.
            Verdict::Undecided
        } else {
            Verdict::Determined
        };
        Audit {
            verdict,
            open_hints,
            open_results,
            unused_inputs,
            search: found.as_ref().map_or_else(|end| *end, |_| SearchEnd::Found),
            second_answer: found.ok(),
        }
    }

    pub(crate) fn hint(&self, place: OpcodeId) -> Hint {
        let Opcode::BrilligCall { id, .. } = self.opcode(place) else {
            unreachable!("the translation lists only calls as hints");
        };
        let function = &self.artifact.program.unconstrained_functions[id.as_usize()];
        Hint {
            function: function.function_name.clone(),
            location: self.artifact.sources.location(place),
            built_in: function.function_name.starts_with("directive_")
                || self.artifact.sources.is_in_library(place),
        }
    }
}
