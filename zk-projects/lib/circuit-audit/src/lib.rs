//! Audit of a constraint system: if all public and private inputs are fixed, is every other wire *unique*, that is, does it have only one
//! possible value?
//!
//! If not, the prover can choose a value that the circuit's author wanted to determine: a signal that is assigned but not constrained, a
//! division whose hint is not checked, a bit decomposition with two solutions (bug classes Z8 and Z9 in `docs/security.md`). In addition,
//! `lints` search for faults that uniqueness cannot show: selectors that are not bits (Z7), public inputs that no constraint uses (Z11),
//! ranges that are not enforced.
//!
//! After [Picus] (Pailoor et al., *Automated Detection of Under-Constrained Circuits*, PLDI 2023, section 4) and [Ecne] (Wang, 2022),
//! without their SMT solver: propagation by rules (`unique`), then the kernel of the Jacobian at a witness (`kernel`).
//!
//! The audit guarantees that [`Verdict::FullyConstrained`] holds for every value of the inputs, except for hints that are multiplied by
//! zero (`cases`). An undecided wire can still be correct. A fully constrained circuit can still be wrong: if no constraint compares the
//! computed root with the public root, every wire is still unique. `docs/zk-audit.md` lists what the audit cannot find.
//!
//! ```text
//! inputs a, b        b * q = a            q is single, its coefficient b may be zero:  undecided
//!                    b * i = 1            now b is never zero:                         q and i unique
//! ```
//!
//! [Picus]: https://eprint.iacr.org/2023/512
//! [Ecne]: https://github.com/franklynwang/EcneProject

mod cases;
mod digits;
mod facts;
mod kernel;
mod lints;
mod report;
mod system;
mod unique;
mod wide;

use std::collections::{BTreeMap, BTreeSet};

use ark_bn254::Fr;
use num_bigint::BigUint;

pub use self::report::{Finding, FindingKind, LocalSearch, Report, Verdict};

use self::facts::Facts;
use self::system::System;
use self::unique::Unique;
use proof::r1cs::R1cs;
use proof::statement::{Range, Statement};

/// Options of an audit: information about a constraint system that its matrices do not contain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuditOptions {
    /// Names of wires, for the report.
    pub names: BTreeMap<u32, String>,
    /// Declared ranges: maps the number of a wire to `bits` if the wire's value must be below 2^bits. The verifier checks the ranges of
    /// public inputs, so the audit relies on them. The audit still reports ranges that the circuit does not enforce itself.
    pub ranges: BTreeMap<u32, u32>,
    /// Public inputs that the private inputs must determine, such as a nullifier. If the constraints do not determine one of these inputs,
    /// the audit reports it.
    pub computed: BTreeSet<u32>,
}

impl AuditOptions {
    /// Returns the options for a statement: the names and ranges of its public inputs.
    #[must_use]
    pub fn of_statement<S: Statement>() -> Self {
        let inputs = || (1..).zip(S::PUBLIC_INPUTS);
        Self {
            names: inputs()
                .map(|(wire, input)| (wire, input.name.to_owned()))
                .collect(),
            ranges: inputs()
                .filter_map(|(wire, input)| match input.range {
                    Range::Field => None,
                    Range::Bits(bits) => Some((wire, bits)),
                })
                .collect(),
            computed: BTreeSet::new(),
        }
    }
}

/// An error from an audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AuditError {
    /// A constraint refers to a wire or a row that does not exist.
    #[error("the constraint system is malformed: it refers to a wire or row that does not exist")]
    Malformed,
    /// The number of values in the witness is not the number of wires.
    #[error("the witness has {found} values, but the constraint system has {expected} wires")]
    WitnessLength {
        /// Number of wires of the constraint system.
        expected: usize,
        /// Number of values in the witness.
        found: usize,
    },
    /// The witness does not satisfy the constraints, so that a search near it would be meaningless.
    #[error("the witness does not satisfy constraint {constraint}")]
    WitnessUnsatisfied {
        /// Index of the first constraint that is not satisfied, from 0.
        constraint: usize,
    },
}

/// Audits a constraint system. With a witness, it also searches for other witnesses nearby. A witness contains the values of all wires. The
/// first wire is the constant 1.
///
/// # Errors
///
/// [`AuditError`].
pub fn audit(
    r1cs: &R1cs,
    scope: &AuditOptions,
    witness: Option<&[Fr]>,
) -> Result<Report, AuditError> {
    let system = System::new(r1cs, scope)?;
    if let Some(witness) = witness {
        check_witness(r1cs, witness)?;
    }
    let own_facts = Facts::new(&system, std::iter::empty());
    let facts = Facts::new(&system, given(&system, scope, &own_facts));
    let chains = wide::chains(&system, &facts);
    let unique = Unique::new(&system, &facts, &chains, system.inputs.clone());
    let private = system.public_inputs.end..system.inputs.end;
    let by_private = Unique::new(&system, &facts, &chains, private);
    let computed = system
        .public_inputs
        .clone()
        .filter(|wire| by_private.is_known(*wire))
        .collect();

    let mut findings = lints::unused(&system);
    findings.extend(lints::ranges(scope.ranges.iter(), &own_facts));
    findings.extend(lints::not_computed(&scope.computed, &computed));
    findings.extend(lints::idle(&system));
    findings.extend(lints::selectors(&system, &facts, &unique));
    findings.extend(lints::wide(&chains));
    let (local_search, moving) = match witness {
        None => (LocalSearch::NotTried, Vec::new()),
        Some(witness) => local_freedom(&system, &unique, witness),
    };
    findings.extend(moving);
    findings
        .iter_mut()
        .for_each(|finding| in_own_terms(&system, finding));
    findings.sort_by_key(|finding| finding.kind);

    Ok(Report {
        constraints: r1cs.constraints(),
        wires: r1cs.wires,
        inputs: r1cs.public_inputs + r1cs.private_inputs,
        verdict: verdict(&system, &unique, &findings),
        local_search,
        computed,
        ignored_hints: unique.harmless,
        findings,
        names: scope.names.clone(),
    })
}

/// Returns constraints whose removal changes nothing near a witness, because the other constraints imply them to first order. `None` if the
/// search takes too long.
///
/// A redundant constraint costs time. It may also be a sign that its author meant another constraint.
///
/// # Errors
///
/// [`AuditError`].
pub fn redundant(r1cs: &R1cs, witness: &[Fr]) -> Result<Option<Vec<Finding>>, AuditError> {
    let system = System::new(r1cs, &AuditOptions::default())?;
    check_witness(r1cs, witness)?;
    let finding = |relation| {
        let explanation = "near this witness the other constraints imply it, so it can be removed";
        let constraints = vec![system.constraint(relation)];
        Finding::new(FindingKind::Redundant, Vec::new(), constraints, explanation)
    };
    let dependent = kernel::dependent(&system, &system.extended(witness));
    Ok(dependent.map(|relations| relations.into_iter().map(finding).collect()))
}

fn check_witness(r1cs: &R1cs, witness: &[Fr]) -> Result<(), AuditError> {
    if witness.len() != r1cs.wires as usize {
        return Err(AuditError::WitnessLength {
            expected: r1cs.wires as usize,
            found: witness.len(),
        });
    }
    match r1cs.first_unsatisfied(witness) {
        Some(constraint) => Err(AuditError::WitnessUnsatisfied { constraint }),
        None => Ok(()),
    }
}

/// Returns the ranges that the verifier checks, as bounds. Leaves out ranges that are looser than the bounds from the constraints, because
/// [`Facts::new`] never tightens a bound that it was given.
fn given(
    system: &System,
    scope: &AuditOptions,
    own_facts: &Facts,
) -> impl Iterator<Item = (u32, BigUint)> {
    let checked = scope
        .ranges
        .iter()
        .filter(|(wire, _)| system.public_inputs.contains(wire));
    checked
        .map(|(wire, bits)| (*wire, (BigUint::from(1_u8) << *bits) - 1_u8))
        .filter(|(wire, bound)| own_facts.bound(*wire).is_none_or(|own| bound < own))
}

fn local_freedom(system: &System, unique: &Unique, witness: &[Fr]) -> (LocalSearch, Vec<Finding>) {
    // Only search for changes of undecided wires that have a constraint. Unused wires are reported separately.
    let is_open = |wire: u32| {
        let is_unused = system.uses[wire as usize].is_empty();
        !unique.is_known(wire) && !unique.harmless.contains(&wire) && !is_unused
    };
    let Some(directions) = kernel::directions(system, &system.extended(witness), is_open) else {
        return (LocalSearch::TooLarge, Vec::new());
    };
    if directions.is_empty() {
        return (LocalSearch::NoneFound, Vec::new());
    }
    let finding = |direction: kernel::Direction| {
        let constraints = direction
            .wires
            .iter()
            .flat_map(|wire| &system.uses[*wire as usize]);
        let constraints: BTreeSet<u32> = constraints.map(|(index, _)| *index).collect();
        Finding {
            kind: FindingKind::Underconstrained,
            constraints: constraints.into_iter().collect(),
            wires: direction.wires,
            explanation: if direction.is_exact {
                "for the same inputs these signals can take other values that satisfy every constraint".to_owned()
            } else {
                "for the same inputs these signals can take other values near the witness, which satisfy every constraint to first order".to_owned()
            },
        }
    };
    (
        LocalSearch::Found,
        directions.into_iter().map(finding).collect(),
    )
}

/// Rewrites a finding in terms of the original constraint system, without the wires and constraints that the audit added.
fn in_own_terms(system: &System, finding: &mut Finding) {
    finding.wires.retain(|wire| *wire < system.own_wires);
    for constraint in &mut finding.constraints {
        *constraint = system.constraint(*constraint);
    }
    finding.constraints.dedup();
}

fn verdict(system: &System, unique: &Unique, findings: &[Finding]) -> Verdict {
    let undecided = unique.undecided(system);
    let is_free = |finding: &&Finding| {
        matches!(
            finding.kind,
            FindingKind::Underconstrained | FindingKind::UnusedWire
        )
    };
    let moving = findings
        .iter()
        .filter(is_free)
        .flat_map(|finding| &finding.wires);
    let open: BTreeSet<u32> = undecided.iter().copied().collect();
    let free: BTreeSet<u32> = moving.copied().filter(|wire| open.contains(wire)).collect();
    if !free.is_empty() {
        Verdict::Underconstrained {
            wires: free.into_iter().collect(),
        }
    } else if undecided.is_empty() {
        Verdict::FullyConstrained
    } else {
        Verdict::Undecided { wires: undecided }
    }
}

#[cfg(test)]
mod tests;
