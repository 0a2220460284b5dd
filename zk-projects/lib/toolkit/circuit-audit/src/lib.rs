//! Detects underconstrained circuits: if all public and private inputs of an R1CS are fixed, is
//! every other wire *unique*, that is, does it have only one possible value?
//!
//! If not, the prover can choose a value that the circuit's author wanted to determine: a signal
//! that is assigned but not constrained, a division whose hint is not checked, a bit decomposition
//! with two solutions (bug classes Z8 and Z9 in `docs/internals/bug-classes.md`). In addition,
//! `lints` search for soundness bugs that uniqueness cannot show: non-boolean selectors (Z7),
//! public inputs that no constraint uses (Z11), missing range checks, misused comparisons, amounts
//! that wrap around, hashes that nothing checks, and two secrets for one key.
//!
//! After [Picus] (Pailoor et al., *Automated Detection of Under-Constrained Circuits*, PLDI 2023,
//! section 4) and [Ecne] (Wang, 2022), without an SMT solver: propagation by rules (`uniqueness`),
//! then a search for two witnesses (`search`) at the places where the rules stop (`gaps`). The
//! search solves for inputs that make a divisor zero, and tries the edges of ranges (`goals`). With
//! a witness generator, it also finds inputs on which generator and constraints disagree.
//!
//! The audit guarantees that [`Verdict::Deterministic`] holds for every value of the inputs,
//! except for hints that are multiplied by zero (`cases`). [`Verdict::Underconstrained`] needs two
//! witnesses that have the same inputs and satisfy every constraint. An undecided wire
//! can still be correct.
//!
//! A deterministic circuit can still be wrong: if no constraint compares the computed root with
//! the public root, every wire is still unique. `docs/zk/audit.md` lists what the audit cannot
//! find.
//!
//! ```text
//! inputs a, b        b * q = a            for a = b = 0, q can be 0 and 1:  underconstrained
//!                    b * i = 1            now b is never zero:              q and i unique
//! ```
//!
//! In names, a wire is *open* while it is not known to be unique, or while a solver has no value
//! for it. `lc` is a linear combination, `k` a coefficient, and r the order of the field. Wire 0 is
//! the constant 1. The outputs follow, then the public inputs, the private inputs, and all others.
//!
//! Read the modules in this order: `system` (the constraints, and facts about all their witnesses),
//! `uniqueness`, `search`, `lints` and `report`.
//!
//! [Picus]: https://eprint.iacr.org/2023/512
//! [Ecne]: https://github.com/franklynwang/EcneProject

mod clock;
mod lints;
mod report;
mod search;
mod system;
mod uniqueness;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use ark_bn254::Fr;
use num_bigint::BigUint;

pub use self::report::names::{NamesError, read_names, read_templates, without_indexes};
pub use self::report::{
    Certainty, Change, Finding, FindingKind, GapGroup, LocalSearch, Location, MissingRule,
    NOT_CHECKED, Report, Review, Verdict,
};
pub use self::system::combination::LinearCombination;

use self::clock::Clock;
use self::lints::amounts::Amounts;
use self::lints::comparisons::Comparisons;
use self::lints::flow::Flow;
use self::lints::{challenges, hashes, keys, packing};
use self::search::Search;
use self::system::facts::Facts;
use self::system::tables::Tables;
use self::system::{Relation, System, simplify};
use self::uniqueness::gaps::Gaps;
use self::uniqueness::{Propagation, Unique, curve, wide};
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
    /// them. A second witness may then belong to other values of these inputs, so it is at most
    /// a suspicion.
    pub removed_inputs: u32,
    /// The identifiers of all signals that the source may assign without a constraint, if the
    /// source is known. Another intermediate signal without constraints is only declared.
    pub hints: Option<BTreeSet<String>>,
    /// True for a template that other circuits use. If it has no public inputs, the audit leaves
    /// it to them to bind an expected hash or a challenge.
    pub is_template: bool,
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

/// The tools and the time that an audit may use.
#[derive(Clone, Copy, Default)]
pub struct Environment<'a> {
    /// The circuit's witness generator.
    pub program: Option<&'a WitnessProgram<'a>>,
    /// The time at which the audit stops, and reports what it knows.
    pub deadline: Option<Instant>,
    /// Receives the name of the current step, its finished work, and its total work.
    pub progress: Option<&'a Progress<'a>>,
}

/// A function that computes a witness from the values of the public and private input wires.
pub type WitnessProgram<'a> = dyn Fn(&[Fr]) -> Answer + 'a;

/// The type of [`Environment::progress`].
pub type Progress<'a> = dyn Fn(&'static str, u64, u64) + 'a;

/// The result of a witness generator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The values of all wires.
    Witness(Vec<Fr>),
    /// The program has refused the inputs, with this message.
    Refused(String),
    /// The program could not run, or did not finish.
    Unknown,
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

/// Audits a constraint system, without a witness generator or a time limit.
///
/// The search for faults starts from `witness`, and also from inputs that the audit finds itself. A
/// witness contains the values of all wires. The first wire is the constant 1.
///
/// # Errors
///
/// [`AuditError`].
pub fn audit(
    r1cs: &R1cs,
    options: &AuditOptions,
    witness: Option<&[Fr]>,
) -> Result<Report, AuditError> {
    audit_in(&Environment::default(), r1cs, options, witness)
}

/// Like [`audit`], with the tools and the time limit of `environment`.
///
/// # Errors
///
/// [`AuditError`].
pub fn audit_in(
    environment: &Environment<'_>,
    r1cs: &R1cs,
    options: &AuditOptions,
    witness: Option<&[Fr]>,
) -> Result<Report, AuditError> {
    let clock = Clock::new(environment);
    let original = System::new(r1cs, options)?;
    if let Some(witness) = witness {
        check_witness(r1cs, witness)?;
    }

    let analysis = Analysis::new(&original, options, &clock);
    let system = &analysis.system;
    // With incomplete facts, correct circuits would get suspicions.
    let flow = (!clock.has_stopped_work()).then(|| Flow::new(&analysis));
    let patterns = flow.as_ref().map(|flow| Patterns::new(&original, flow));

    // The search from the audit's own inputs always runs, so that a witness can only add findings.
    let program = environment.program.filter(|_| options.removed_inputs == 0);
    let mut local_search = LocalSearch::NotTried;
    let mut compared_with_program = false;
    let mut findings = lints::unsatisfiable(system);
    for start in witness.map(Some).into_iter().chain([None]) {
        let mut search = Search::start(r1cs, &analysis, &clock, program, start);
        let mut unused = lints::unused(&original, system, options);
        if let Some(search) = &mut search {
            let (result, found) = search.findings(&options.templates);
            if local_search == LocalSearch::NotTried || result == LocalSearch::Found {
                local_search = result;
            }
            compared_with_program |= search.has_program_answered();
            findings.extend(match options.removed_inputs {
                0 => found,
                _ => as_suspicions(&original, found),
            });
            unused = Vec::from_iter(unused.into_iter().map(|it| search.with_free_wires(it)));
        }

        findings.extend(unused);
        if let Some(patterns) = &patterns {
            clock.report("searching for suspicious patterns", 0, 1);
            findings.extend(patterns.with_search(search.as_mut()));
        }
    }
    if let Some(patterns) = &patterns {
        findings.extend(patterns.in_constraints(options, &findings, &clock));
    }

    let mut findings = distinct(findings);
    for finding in &mut findings {
        describe(finding, system, options, witness);
    }

    let is_undecided = |wire: &u32| !analysis.unique.is_decided(*wire) && !system.is_fixed(*wire);
    let undecided: BTreeSet<u32> = (1..r1cs.wires).filter(is_undecided).collect();
    let inputs = r1cs.public_inputs + r1cs.private_inputs;
    let gaps = analysis.gaps.groups(system, options, &findings);
    Ok(Report {
        constraints: r1cs.constraints(),
        wires: r1cs.wires,
        inputs,
        outputs: r1cs.public_outputs,
        timed_out: clock.has_stopped_work(),
        decided: (r1cs.wires - 1 - inputs) as usize - undecided.len(),
        verdict: verdict(undecided, &findings),
        local_search,
        compared_with_program,
        computed: analysis.computed.clone(),
        ignored_hints: analysis.unique.harmless.clone(),
        names: mentioned_names(system, &options.names, &findings, &gaps),
        findings,
        gaps,
        notes: notes(&original, options, patterns.as_ref(), local_search),
    })
}

/// Everything that the audit proves without a witness.
struct Analysis {
    /// The constraints after [`simplify::simplified`].
    system: System,
    facts: Facts,
    unique: Unique,
    gaps: Gaps,
    /// Another guess at the causes of the undecided wires, for the search.
    other_gaps: Option<Gaps>,
    /// The public inputs that the private inputs determine.
    computed: BTreeSet<u32>,
}

impl Analysis {
    fn new(original: &System, options: &AuditOptions, clock: &Clock<'_>) -> Self {
        clock.report("deriving ranges", 0, 1);
        let system = simplify::simplified(original, clock);
        let mut facts = Facts::new(&system, &[], clock);
        let given: Vec<(u32, BigUint)> = verifier_bounds(&system, options, &facts).collect();
        if !given.is_empty() {
            facts = Facts::new(&system, &given, clock);
        }
        let tables = Tables::new(&system, &facts);
        if !clock.is_over() {
            facts.add_nonzero(&curve::nonzero(&system, &facts, &tables));
        }
        let chains = wide::chains(&system, &facts, &tables, clock);

        // Assume the private inputs first, to learn which public inputs they determine.
        let mut propagation = Propagation::new(&system, &facts, &tables, &chains, clock);
        propagation.assume(&Vec::from_iter(system.private_inputs()));
        let public = system.public_inputs.clone();
        let computed = public.filter(|w| propagation.unique.is_known(*w)).collect();
        propagation.allow_work();
        propagation.assume(&Vec::from_iter(system.public_inputs.clone()));

        // A wire that the simplification removed from all its relations is multiplied by zero in
        // each of them.
        let has_vanished = |wire: &u32| {
            system.uses[*wire as usize].is_empty() && !original.uses[*wire as usize].is_empty()
        };
        let vanished = (system.inputs.end..system.own_wires).filter(has_vanished);
        propagation.unique.harmless.extend(vanished);
        let spare = lints::spare(original, options);
        propagation.unique.harmless.extend(spare);

        let unique = propagation.unique.clone();
        let is_open = (1..system.wires).any(|wire| !unique.is_decided(wire));
        let copy = is_open.then(|| propagation.clone());
        let gaps = Gaps::nearest(propagation);
        Self {
            unique,
            other_gaps: copy.filter(|_| !gaps.are_divisions()).map(Gaps::by_number),
            gaps,
            computed,
            facts,
            system,
        }
    }
}

/// The search for patterns that are often faults.
struct Patterns<'a> {
    flow: &'a Flow<'a>,
    comparisons: Comparisons<'a>,
    amounts: Amounts<'a>,
}

impl<'a> Patterns<'a> {
    fn new(original: &'a System, flow: &'a Flow<'a>) -> Self {
        let Analysis { system, facts, .. } = flow.analysis;
        Self {
            flow,
            comparisons: Comparisons::new(original, system, facts),
            amounts: Amounts::new(flow),
        }
    }

    /// Returns the suspicions that need no witness. `found` are the other findings.
    fn in_constraints(
        &self,
        options: &AuditOptions,
        found: &[Finding],
        clock: &Clock<'_>,
    ) -> Vec<Finding> {
        let analysis = self.flow.analysis;
        let Analysis { system, facts, .. } = analysis;
        let mut findings = lints::selectors(system, facts, clock);
        findings.extend(lints::not_computed(&options.computed, &analysis.computed));
        if !options.ranges.is_empty() {
            // `facts` may rely on the declared ranges, so it cannot show that they are enforced.
            let own_facts = Facts::new(system, &[], clock);
            if !clock.has_stopped_work() {
                findings.extend(lints::ranges(options.ranges.iter(), &own_facts));
            }
        }

        // In a part of a circuit, the caller sets the inputs. A circuit without any public signal
        // can only be such a part.
        let is_part =
            system.public_inputs.is_empty() && (options.is_template || !system.has_outputs());
        findings.extend(hashes::unchecked(self.flow, is_part));
        if !is_part {
            findings.extend(challenges::chosen(self.flow, clock));
        }

        let mut ignored = self.comparisons.ignored();
        let results = ignored.iter().map(|finding| finding.wires[0]).collect();
        let spare = lints::windows::spare(self.flow, &options.names, &results);
        ignored.retain(|finding| !spare.contains(&finding.wires[0]));
        findings.extend(ignored);

        let reported: BTreeSet<u32> = found
            .iter()
            .filter(|finding| {
                finding.kind == FindingKind::RemovedInput
                    || finding.certainty == Certainty::Confirmed
            })
            .flat_map(|finding| finding.wires.clone())
            .collect();
        let is_open = |wire| !analysis.unique.is_known(wire) && !reported.contains(&wire);
        findings.extend(self.comparisons.too_wide(is_open));
        findings
    }

    /// Returns the suspicions that a second witness can show. Without a search, returns the clear
    /// ones.
    fn with_search(&self, mut search: Option<&mut Search<'_>>) -> Vec<Finding> {
        let Self {
            flow,
            comparisons,
            amounts,
        } = self;
        let mut findings = comparisons.unbounded(flow, search.as_deref_mut());
        findings.extend(amounts.wrapping(comparisons, search.as_deref_mut()));

        if let Some(search) = search {
            findings.extend(search.second_secrets());
            findings.extend(keys::second_secrets(flow, comparisons, search));
            findings.extend(packing::unbounded(flow.analysis, comparisons, search));
        } else {
            findings.extend(packing::without_witness(flow.analysis));
        }
        findings
    }
}

/// Sorts the findings by kind. Keeps one of each that was found twice, if possible with a witness.
fn distinct(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort_by_key(|finding| (finding.kind, finding.witness.is_none()));
    let mut seen = BTreeSet::new();
    findings.retain(|finding| {
        let Some(&wire) = finding.wires.first() else {
            return true;
        };
        // Each sum in which an amount wraps around needs its own review.
        let sum =
            (finding.kind == FindingKind::WrappingAmount).then(|| finding.constraints.clone());
        seen.insert((wire, finding.explanation.clone(), sum))
    });
    findings
}

/// Returns the remarks that are not faults of the circuit.
fn notes(
    original: &System,
    options: &AuditOptions,
    patterns: Option<&Patterns<'_>>,
    search: LocalSearch,
) -> Vec<String> {
    let mut notes = Vec::from_iter(lints::idle(original));
    if options.removed_inputs > 0 {
        notes.push(removed_inputs_note(
            options.removed_inputs,
            search == LocalSearch::Found,
        ));
    }

    let name = |wire: &u32| {
        options
            .names
            .get(wire)
            .cloned()
            .unwrap_or_else(|| wire.to_string())
    };
    let mut add = |text: &str, wires: Vec<u32>| {
        if !wires.is_empty() {
            notes.push(format!("{text}: {}", report::list(&wires, name)));
        }
    };
    add(
        "these signals are declared, but not used",
        Vec::from_iter(lints::spare(original, options)),
    );
    if let Some(patterns) = patterns {
        let compared = patterns.comparisons.compared_without_range().into_keys();
        let public = compared.filter(|wire| original.public_inputs.contains(wire));
        add(
            "the verifier must check the ranges of these compared inputs",
            public.collect(),
        );
    }
    notes
}

/// Returns the findings that remain of second witnesses if the compiler has removed inputs.
///
/// `circom --O2` replaces inputs by any private wires, so that these wires are free in correct
/// circuits too. It leaves no linear constraint with a private wire.
fn as_suspicions(original: &System, findings: Vec<Finding>) -> Vec<Finding> {
    let is_linear = |(index, relation): (u32, &Relation)| {
        let is_private =
            |lc: &LinearCombination| lc.iter().any(|(wire, _)| !original.is_public(*wire));
        original.constraint(index) == index
            && matches!(relation, Relation::Linear(lc) if is_private(lc))
    };
    let has_linear = (0..).zip(&original.relations).any(is_linear);
    if !has_linear {
        return Vec::new();
    }

    let suspicion = |finding: Finding| Finding {
        kind: FindingKind::RemovedInput,
        certainty: Certainty::Suspicion,
        explanation: lints::FREE_OR_REMOVED.to_owned(),
        ..finding
    };
    findings.into_iter().map(suspicion).collect()
}

fn removed_inputs_note(count: u32, has_second_witness: bool) -> String {
    let effect = if has_second_witness {
        "A second witness exists, but it may belong to other values of these inputs. To decide this"
    } else {
        "They are unused, or expressed by other signals. To keep them"
    };
    format!(
        "the compiler removed {count} of the private inputs. {effect}, audit the .circom file, or compile with --O0"
    )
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
        wires.extend(finding.wires.iter().chain(finding.inputs.keys()));
        wires.extend(
            finding
                .changes
                .iter()
                .take(report::MAX_LISTED)
                .map(|c| c.wire),
        );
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
fn verifier_bounds(
    system: &System,
    options: &AuditOptions,
    own_facts: &Facts,
) -> impl Iterator<Item = (u32, BigUint)> {
    let checked = options
        .ranges
        .iter()
        .filter(|(wire, _)| system.public_inputs.contains(wire));
    checked
        .map(|(wire, bits)| (*wire, (BigUint::from(1_u8) << *bits) - 1_u8))
        .filter(|(wire, bound)| own_facts.bound(*wire).is_none_or(|own| bound < own))
}

/// Rewrites a finding without the wires and constraints that the audit added, and adds the names
/// and the inputs that differ from the given witness.
fn describe(finding: &mut Finding, system: &System, options: &AuditOptions, given: Option<&[Fr]>) {
    finding.wires.retain(|wire| *wire < system.own_wires);
    for constraint in &mut finding.constraints {
        *constraint = system.constraint(*constraint);
    }
    finding.constraints.dedup();

    let of_first = |names: &BTreeMap<u32, String>| names.get(finding.wires.first()?).cloned();
    finding.signal = of_first(&options.names);
    finding.template = of_first(&options.templates);

    if let Some(witness) = &finding.witness {
        let inputs = system
            .inputs
            .clone()
            .map(|wire| (wire, witness[wire as usize]));
        let is_chosen =
            |(wire, value): &(u32, Fr)| given.is_none_or(|given| given[*wire as usize] != *value);
        finding.inputs = inputs.filter(is_chosen).collect();
    }
}

fn verdict(undecided: BTreeSet<u32>, findings: &[Finding]) -> Verdict {
    let changes = findings
        .iter()
        .filter(|finding| finding.shows_free_wires())
        .flat_map(|finding| &finding.changes);
    let free: BTreeSet<u32> = changes
        .map(|change| change.wire)
        .filter(|wire| undecided.contains(wire))
        .collect();

    if !free.is_empty() {
        Verdict::Underconstrained {
            wires: free.into_iter().collect(),
        }
    } else if undecided.is_empty() {
        Verdict::Deterministic
    } else {
        Verdict::Undecided {
            wires: undecided.into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests;
