//! Audit of a constraint system: if all public and private inputs are fixed, is every other wire
//! *unique*, that is, does it have only one possible value?
//!
//! If not, the prover can choose a value that the circuit's author wanted to determine: a signal
//! that is assigned but not constrained, a division whose hint is not checked, a bit decomposition
//! with two solutions (bug classes Z8 and Z9 in `docs/security.md`). In addition, `lints` search
//! for faults that uniqueness cannot show: selectors that are not bits (Z7), public inputs that no
//! constraint uses (Z11), ranges that are not enforced, comparisons that are misused.
//!
//! After [Picus] (Pailoor et al., *Automated Detection of Under-Constrained Circuits*, PLDI 2023,
//! section 4) and [Ecne] (Wang, 2022), without their SMT solver: propagation by rules (`unique`),
//! then a search for a second witness (`search`) at the places where the rules stop (`gaps`).
//!
//! The audit guarantees that [`Verdict::FullyConstrained`] holds for every value of the inputs,
//! except for hints that are multiplied by zero (`cases`). [`Verdict::Underconstrained`] needs a
//! second witness that satisfies every constraint, or a wire without constraints. An undecided wire
//! can still be correct.
//!
//! A fully constrained circuit can still be wrong: if no constraint compares the computed root with
//! the public root, every wire is still unique. `docs/zk-audit.md` lists what the audit cannot
//! find.
//!
//! ```text
//! inputs a, b        b * q = a            q is single, its coefficient b may be zero:  undecided
//!                    b * i = 1            now b is never zero:                         q and i unique
//! ```
//!
//! [Picus]: https://eprint.iacr.org/2023/512
//! [Ecne]: https://github.com/franklynwang/EcneProject

mod cases;
mod comparisons;
mod curve;
mod digits;
mod facts;
mod gaps;
mod kernel;
mod lints;
mod names;
mod quotient;
mod remainder;
mod report;
mod residues;
mod search;
mod simplify;
mod solver;
mod system;
mod tables;
mod unique;
mod wide;

use std::collections::{BTreeMap, BTreeSet};

use ark_bn254::Fr;
use num_bigint::BigUint;

pub use self::names::{NamesError, read_names, read_templates};
pub use self::report::{
    Change, Finding, FindingKind, GapGroup, LocalSearch, MissingRule, Report, Verdict,
};

use self::facts::Facts;
use self::gaps::Gaps;
use self::search::Search;
use self::system::System;
use self::tables::Tables;
use self::unique::{Spread, Unique};
use proof::r1cs::R1cs;
use proof::statement::{Range, Statement};

/// Options of an audit: information about a constraint system that its matrices do not contain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuditOptions {
    /// Names of wires, for the report.
    pub names: BTreeMap<u32, String>,
    /// Names of the templates that declare the wires, for the report.
    pub templates: BTreeMap<u32, String>,
    /// Declared ranges: maps the number of a wire to `bits` if the wire's value must be below
    /// 2^bits. The verifier checks the ranges of public inputs, so the audit relies on them.
    /// The audit still reports ranges that the circuit does not enforce itself.
    pub ranges: BTreeMap<u32, u32>,
    /// Public inputs that the private inputs must determine, such as a nullifier. If the
    /// constraints do not determine one of these inputs, the audit reports it.
    pub computed: BTreeSet<u32>,
    /// Number of private inputs of the source that have no wire, because the compiler removed
    /// them. A second witness may then belong to other values of these inputs, so the audit
    /// does not report it as a fault.
    pub removed_inputs: u32,
}

impl AuditOptions {
    /// Returns the options for a statement: the names and ranges of its public inputs.
    #[must_use]
    pub fn from_statement<S: Statement>() -> Self {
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
            ..Self::default()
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
    #[error(
        "the witness has {found} values, but the constraint system has {expected} wires: compute the witness again"
    )]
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

/// Audits a constraint system. With a witness, it also searches for a second witness. A witness
/// contains the values of all wires. The first wire is the constant 1.
///
/// # Errors
///
/// [`AuditError`].
pub fn audit(
    r1cs: &R1cs,
    scope: &AuditOptions,
    witness: Option<&[Fr]>,
) -> Result<Report, AuditError> {
    let original = System::new(r1cs, scope)?;
    if let Some(witness) = witness {
        check_witness(r1cs, witness)?;
    }
    let analysis = Analysis::new(&original, scope);
    let Analysis { system, facts, .. } = &analysis;
    let witness = witness.map(|witness| original.extended(witness));
    let mut search = witness.as_ref().map(|w| Search::new(r1cs, &analysis, w));

    let (local_search, mut findings) = match &mut search {
        None => (LocalSearch::NotTried, Vec::new()),
        Some(search) => search.second_witnesses(),
    };
    let mut notes = Vec::from_iter(lints::idle(&original));
    if scope.removed_inputs > 0 {
        notes.push(removed_inputs(scope.removed_inputs, !findings.is_empty()));
        findings.clear();
    }
    findings.extend(lints::unused(&original, scope.removed_inputs));
    findings.extend(lints::unsatisfiable(&original));
    findings.extend(lints::selectors(system, facts));
    findings.extend(lints::not_computed(&scope.computed, &analysis.computed));
    if !scope.ranges.is_empty() {
        let own_facts = Facts::new(system, std::iter::empty());
        findings.extend(lints::ranges(scope.ranges.iter(), &own_facts));
    }
    findings.extend(comparisons::ignored(system, facts));
    findings.extend(comparisons::unbounded(system, facts, search.as_mut()));
    findings.extend(search.iter_mut().flat_map(Search::second_secrets));
    findings
        .iter_mut()
        .for_each(|finding| in_own_terms(system, finding));
    findings.sort_by_key(|finding| finding.kind);

    let is_undecided = |wire: &u32| !analysis.unique.is_decided(*wire);
    let undecided: BTreeSet<u32> = (1..r1cs.wires).filter(is_undecided).collect();
    let inputs = r1cs.public_inputs + r1cs.private_inputs;
    let gaps = analysis.gaps.groups(system, scope);
    Ok(Report {
        constraints: r1cs.constraints(),
        wires: r1cs.wires,
        inputs,
        decided: (r1cs.wires - 1 - inputs) as usize - undecided.len(),
        verdict: verdict(undecided, &findings),
        local_search,
        computed: analysis.computed.clone(),
        ignored_hints: analysis.unique.harmless.clone(),
        names: mentioned_names(system, &scope.names, &findings, &gaps),
        findings,
        gaps,
        notes,
    })
}

/// Everything that the audit proves without a witness.
struct Analysis {
    /// The constraints after [`simplify::simplified`].
    system: System,
    facts: Facts,
    unique: Unique,
    gaps: Gaps,
    /// The public inputs that the private inputs determine.
    computed: BTreeSet<u32>,
}

impl Analysis {
    fn new(original: &System, scope: &AuditOptions) -> Self {
        let system = simplify::simplified(original);
        let mut facts = Facts::new(&system, std::iter::empty());
        let given: Vec<(u32, BigUint)> = given(&system, scope, &facts).collect();
        if !given.is_empty() {
            facts = Facts::new(&system, given.into_iter());
        }
        let tables = Tables::new(&system, &facts);
        facts.add_nonzero(&curve::nonzero(&system, &tables));
        let chains = wide::chains(&system, &facts, &tables);

        let mut spread = Spread::new(&system, &facts, &tables, &chains);
        spread.assume(&Vec::from_iter(system.private_inputs()));
        let public = system.public_inputs.clone();
        let computed = public.filter(|w| spread.unique.is_known(*w)).collect();
        spread.assume(&Vec::from_iter(system.public_inputs.clone()));
        // A wire that the simplification removed from all its relations is multiplied by zero in
        // each of them.
        let has_vanished = |wire: &u32| {
            system.uses[*wire as usize].is_empty() && !original.uses[*wire as usize].is_empty()
        };
        let vanished = (system.inputs.end..system.own_wires).filter(has_vanished);
        spread.unique.harmless.extend(vanished);
        Self {
            unique: spread.unique.clone(),
            gaps: Gaps::new(spread),
            computed,
            facts,
            system,
        }
    }
}

fn removed_inputs(count: u32, has_second_witness: bool) -> String {
    let effect = if has_second_witness {
        "A second witness exists, but it may belong to other values of these inputs. To decide this, compile with --O0"
    } else {
        "They are unused, or expressed by other signals. To keep them, compile with --O0"
    };
    format!("the compiler removed {count} of the private inputs. {effect}")
}

fn mentioned_names(
    system: &System,
    names: &BTreeMap<u32, String>,
    findings: &[Finding],
    gaps: &[GapGroup],
) -> BTreeMap<u32, String> {
    let mut wires: BTreeSet<u32> = (1..system.public_inputs.end).collect();
    wires.extend(gaps.iter().filter_map(|gap| gap.wire));
    for finding in findings {
        wires.extend(&finding.wires);
        wires.extend(finding.changes.iter().take(report::LISTED).map(|c| c.wire));
    }
    let named = |wire| Some((wire, names.get(&wire)?.clone()));
    wires.into_iter().filter_map(named).collect()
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

/// Returns the ranges that the verifier checks, as bounds. Leaves out ranges that are looser than
/// the bounds from the constraints, because [`Facts::new`] does not always lower a bound that it
/// was given.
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

/// Rewrites a finding in terms of the original constraint system, without the wires and constraints
/// that the audit added.
fn in_own_terms(system: &System, finding: &mut Finding) {
    finding.wires.retain(|wire| *wire < system.own_wires);
    for constraint in &mut finding.constraints {
        *constraint = system.constraint(*constraint);
    }
    finding.constraints.dedup();
}

fn verdict(undecided: BTreeSet<u32>, findings: &[Finding]) -> Verdict {
    let is_free = |finding: &&Finding| {
        matches!(
            finding.kind,
            FindingKind::Underconstrained
                | FindingKind::WideDecomposition
                | FindingKind::UnusedWire
        )
    };
    let moving = findings
        .iter()
        .filter(is_free)
        .flat_map(|finding| &finding.wires);
    let free: BTreeSet<u32> = moving
        .copied()
        .filter(|wire| undecided.contains(wire))
        .collect();
    if !free.is_empty() {
        Verdict::Underconstrained {
            wires: free.into_iter().collect(),
        }
    } else if undecided.is_empty() {
        Verdict::FullyConstrained
    } else {
        Verdict::Undecided {
            wires: undecided.into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests;
