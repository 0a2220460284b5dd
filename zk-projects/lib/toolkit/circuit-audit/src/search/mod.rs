//! Searches for two witnesses with the same inputs. They are reported only after both were checked
//! with the original constraints.
//!
//! The first witness is the given one, or one for inputs that [`goals`] chooses. The second
//! comes from one of these changes:
//!
//! | change | finds |
//! |---|---|
//! | the digits of `x + r` instead of `x` | a decomposition into 254 bits without a comparison |
//! | `x - 1`, `x + 1`, `-x`, 0, 1, or the other root of a quadratic constraint | a quotient whose remainder is not limited, a square root without a sign, a free hint |
//! | a carry from one limb to the next | a limb of a big integer without a range check |
//! | a vector of the Jacobian's kernel ([`kernel`]) | several wires that must change together |
//!
//! The changes are tried at each [`Gap`], and [`Solver`] adapts the other wires.

mod goals;
mod kernel;
pub(crate) mod solver;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use self::solver::{Goal, Solver};
use crate::clock::Clock;
use crate::report::{Change, Finding, FindingKind, LocalSearch, MissingRule};
use crate::system::facts::polynomial;
use crate::system::{Places, Relation, RelationParts};
use crate::uniqueness::digits::Digits;
use crate::uniqueness::gaps::{Gap, Gaps};
use crate::{Analysis, Answer, WitnessProgram};
use proof::r1cs::R1cs;

/// Largest number of second witnesses in a report.
const MAX_FOUND: usize = 8;
/// Largest number of wires of one gap that are changed, one after the other.
const MAX_TRIED: usize = 16;
/// Number of terms that the solver may evaluate near the first witness. They take a few seconds.
pub(crate) const WORK_NEAR: usize = 20_000_000;
/// Number of terms that the solver may evaluate in each search for other inputs.
pub(crate) const WORK_FOR_INPUTS: usize = 2_000_000;
/// Least and greatest number of unusual inputs that are tried.
const MIN_TRIALS: usize = 4;
const MAX_TRIALS: usize = 100;
/// Within these limits, the witnesses for unusual inputs have about so many wires together.
const TRIED_WIRES: usize = 200_000;
/// Number of the integers `x`, `x + r`, `x + 2 r`, ... whose digits are tried.
const TRIED_ALIASES: u8 = 3;

/// The wires that a second witness must change to be reported.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MustChange {
    AnyWire,
    /// An output, if the circuit has one.
    Output,
}

/// The state of a search around a first witness.
pub(crate) struct Search<'a> {
    r1cs: &'a R1cs,
    analysis: &'a Analysis,
    clock: &'a Clock<'a>,
    program: Option<&'a WitnessProgram<'a>>,
    /// The first witness, without the wires that the audit added.
    first: Arc<[Fr]>,
    /// `solver.old` is the first witness with these wires.
    pub(crate) solver: Solver<'a>,
    found: SecondWitnesses,
    has_program_answered: Cell<bool>,
}

impl<'a> Search<'a> {
    /// Starts a search from the given witness, or else from one that it finds itself.
    pub(crate) fn start(
        r1cs: &'a R1cs,
        analysis: &'a Analysis,
        clock: &'a Clock<'a>,
        program: Option<&'a WitnessProgram<'a>>,
        given: Option<&[Fr]>,
    ) -> Option<Self> {
        let mut search = Self {
            r1cs,
            analysis,
            clock,
            program,
            first: Arc::new([]),
            solver: Solver::new(analysis, clock),
            found: SecondWitnesses::default(),
            has_program_answered: Cell::new(false),
        };

        let mut orders = [&analysis.gaps].into_iter().chain(&analysis.other_gaps);
        let found = || orders.find_map(|gaps| search.any_witness(gaps));
        let first = given.map(Arc::from).or_else(found)?;
        search.solver.gaps = &analysis.gaps;
        search.move_to(first);
        Some(search)
    }

    fn any_witness(&mut self, gaps: &'a Gaps) -> Option<Arc<[Fr]>> {
        self.solver.gaps = gaps;
        self.clock.report("searching for valid inputs", 0, 1);
        self.solver.allow_work(WORK_FOR_INPUTS);
        let ordinary = goals::ordinary(self.analysis, 0);

        // Start from ordinary inputs, then from zeros, then from ones.
        for fill in [None, Some(Fr::zero()), Some(Fr::ONE)] {
            self.solver.old = vec![Fr::zero(); self.analysis.system.wires as usize];
            self.solver.old[0] = Fr::ONE;
            for &(wire, value) in &ordinary {
                self.solver.old[wire as usize] = fill.unwrap_or(value);
            }

            if let Some(witness) = self.reach(&Goal::default()) {
                return Some(witness);
            }
            if let Answer::Witness(witness) = self.run_program(&self.solver.old)
                && self.is_valid(&witness)
            {
                return Some(witness.into());
            }
        }
        None
    }

    /// Makes a valid witness the first one. Returns the one that it replaces.
    fn move_to(&mut self, first: Arc<[Fr]>) -> Arc<[Fr]> {
        self.solver.old = self.analysis.system.extended(&first);
        std::mem::replace(&mut self.first, first)
    }

    /// Returns a checked witness that satisfies the goal.
    pub(crate) fn reach(&mut self, goal: &Goal) -> Option<Arc<[Fr]>> {
        let witness = self.solver.reach(goal)?;
        let own = &witness[..self.r1cs.wires as usize];
        self.is_valid(own).then(|| own.into())
    }

    fn is_valid(&self, witness: &[Fr]) -> bool {
        witness.len() == self.r1cs.wires as usize
            && witness[0] == Fr::ONE
            && self.r1cs.first_unsatisfied(witness).is_none()
    }

    fn inputs<'w>(&self, wires: &'w [Fr]) -> &'w [Fr] {
        let inputs = &self.analysis.system.inputs;
        &wires[inputs.start as usize..inputs.end as usize]
    }

    /// Runs the witness generator with the inputs among the wires.
    fn run_program(&self, wires: &[Fr]) -> Answer {
        let program = self.program.filter(|_| !self.clock.is_over());
        match program.map(|program| program(self.inputs(wires))) {
            Some(Answer::Witness(witness)) if witness.len() != self.r1cs.wires as usize => {
                Answer::Unknown
            }
            Some(Answer::Witness(witness)) if self.inputs(&witness) != self.inputs(wires) => {
                Answer::Unknown
            }
            None | Some(Answer::Unknown) => Answer::Unknown,
            Some(answer) => {
                self.has_program_answered.set(true);
                answer
            }
        }
    }

    /// Returns whether the witness generator has accepted or refused any inputs.
    pub(crate) fn has_program_answered(&self) -> bool {
        self.has_program_answered.get()
    }

    /// Searches for two witnesses with the same inputs, and for inputs on which the witness
    /// generator and the constraints disagree.
    pub(crate) fn findings(
        &mut self,
        templates: &BTreeMap<u32, String>,
    ) -> (LocalSearch, Vec<Finding>) {
        self.solver.allow_work(WORK_NEAR);
        self.at_all_gaps(MustChange::AnyWire);
        let is_complete = self.along_kernel() && !self.solver.is_exhausted();
        self.at_special_inputs(templates);
        self.at_unusual_inputs();

        if let Some(gaps) = &self.analysis.other_gaps
            && !self.has_free_output()
        {
            self.solver.gaps = gaps;
            self.solver.allow_work(WORK_FOR_INPUTS);
            self.at_all_gaps(MustChange::Output);
            self.at_special_inputs(templates);
            self.at_limbs();
            self.solver.gaps = &self.analysis.gaps;
        }

        let result = if !self.found.changed.is_empty() {
            LocalSearch::Found
        } else if is_complete {
            LocalSearch::NoneFound
        } else {
            LocalSearch::TooLarge
        };
        (result, std::mem::take(&mut self.found.findings))
    }

    fn at_all_gaps(&mut self, must_change: MustChange) {
        let unique = &self.analysis.unique;
        let gaps = self.solver.gaps;
        self.solver.keep(|wire| unique.is_known(wire));

        let mut kept = 0;
        for (done, gap) in gaps.gaps.iter().enumerate() {
            if must_change == MustChange::AnyWire {
                self.clock
                    .report("searching for a second witness", done, gaps.gaps.len());
            }
            // The earlier wires keep their values, so that a wrong attempt fails at once.
            self.solver.keep_also(&gaps.order[kept..gap.position]);
            kept = gap.position;
            self.at_gap(gap, must_change);
        }
    }

    /// Takes the wire of each gap and the next wire as limbs of a big integer, and moves a carry
    /// between them.
    fn at_limbs(&mut self) {
        let Analysis {
            system,
            facts,
            unique,
            ..
        } = self.analysis;
        let is_limb =
            |wire| wire < system.own_wires && !unique.is_decided(wire) && !facts.is_bit(wire);
        let bases = facts.ranges.usual_bases();

        self.solver.allow_work(WORK_FOR_INPUTS);
        self.solver.keep(|wire| unique.is_known(wire));
        for gap in &self.solver.gaps.gaps {
            let low = gap.wires[0];
            let high = low + 1;
            if !is_limb(low) || !is_limb(high) || !self.found.wants(&[low, high]) {
                continue;
            }

            let carries = bases
                .iter()
                .flat_map(|base| [(*base, Fr::ONE), (-*base, -Fr::ONE)]);
            for (base, carry) in carries {
                let changes = [
                    (low, self.value(low) + base),
                    (high, self.value(high) - carry),
                ];
                let other = self.solver.solve(&changes);
                if other.is_some_and(|other| self.report(&other, Some(gap), MustChange::Output)) {
                    break;
                }
            }
        }
    }

    /// Tries the vectors of the Jacobian's kernel. Returns `false` if that takes too much work.
    fn along_kernel(&mut self) -> bool {
        let Analysis {
            system,
            unique,
            facts,
            gaps,
            ..
        } = self.analysis;
        if gaps.gaps.is_empty() {
            return true;
        }

        let inverses: BTreeSet<u32> = facts
            .zero_tests
            .iter()
            .filter_map(|test| test.inverse)
            .collect();
        let is_open = |wire: u32| {
            let is_used = !system.uses[wire as usize].is_empty();
            is_used && !unique.is_decided(wire) && !inverses.contains(&wire)
        };
        let directions = kernel::directions(system, &self.solver.old, is_open, self.clock);

        for direction in directions.iter().flatten() {
            if self.found.wants(&Vec::from_iter(direction.keys().copied())) {
                let mut other = self.solver.old.clone();
                for (wire, step) in direction {
                    other[*wire as usize] += step;
                }
                self.report(&other, None, MustChange::AnyWire);
            }
        }
        directions.is_some()
    }

    /// Solves for inputs at which a gap may be free, and searches there.
    fn at_special_inputs(&mut self, templates: &BTreeMap<u32, String>) {
        let gaps = self.solver.gaps;
        self.solver.allow_work(WORK_FOR_INPUTS);
        for (done, gap) in goals::promising(&gaps.gaps, templates)
            .into_iter()
            .enumerate()
        {
            self.clock
                .report("searching for special inputs", done, gaps.gaps.len());
            for goal in goals::at_gap(self.analysis, gap) {
                if self.has_free_output() || self.solver.is_exhausted() {
                    return;
                }
                // The free wire may reach an output only if a selector or a flag lets it.
                if self.at_goal(gap, &goal) && !goal.zeros.is_empty() {
                    for goal in goals::with_flags(self.analysis, &goal) {
                        self.at_goal(gap, &goal);
                    }
                }
            }
        }
    }

    /// Searches at a witness that satisfies the goal. Returns whether it has reached one.
    fn at_goal(&mut self, gap: &Gap, goal: &Goal) -> bool {
        if !self.found.wants(&gap.wires) || self.has_free_output() {
            return false;
        }
        let Some(special) = self.reach(goal) else {
            return false;
        };

        let usual = self.move_to(special);
        let gaps = self.solver.gaps;
        self.solver.keep(|_| false);
        self.solver.keep_also(&gaps.order[..gap.position]);
        self.at_gap(gap, MustChange::Output);
        // One 0 / 0 often causes others, which may reach an output if it does not.
        if !goal.zeros.is_empty() && !self.has_free_output() {
            self.at_all_gaps(MustChange::Output);
        }

        self.move_to(usual);
        true
    }

    /// Tries the edges of ranges and other unusual inputs, with the solver and with the program.
    fn at_unusual_inputs(&mut self) {
        // A division is free only for the inputs that `at_special_inputs` solves for.
        let has_gaps = !self.analysis.gaps.are_divisions();
        let trials = (TRIED_WIRES / self.first.len()).clamp(MIN_TRIALS, MAX_TRIALS);
        let goals = std::iter::once(Goal::default()).chain(goals::unusual(self.analysis));
        let mut seen = HashSet::new();

        self.solver.allow_work(WORK_FOR_INPUTS);
        for (done, goal) in goals.take(trials).enumerate() {
            let is_searching = has_gaps && !self.has_free_output() && !self.solver.is_exhausted();
            if self.clock.is_over() || self.program.is_none() && !is_searching {
                return;
            }

            self.clock.report("trying unusual inputs", done, trials);
            let valid = if done == 0 {
                Some(self.first.clone())
            } else {
                self.reach(&goal)
            };
            let mut wires = valid.as_ref().unwrap_or(&self.first).to_vec();
            for &(wire, value) in &goal.values {
                wires[wire as usize] = value;
            }
            if !seen.insert(self.inputs(&wires).to_vec()) {
                continue;
            }

            if let Some(unusual) = self.compare_with_program(&wires, valid)
                && is_searching
                && done > 0
            {
                let usual = self.move_to(unusual);
                self.at_all_gaps(MustChange::Output);
                self.move_to(usual);
            }
        }
    }

    /// Runs the program with the inputs among `wires`. `valid` is a witness for them, if one is
    /// known. Returns such a witness.
    fn compare_with_program(
        &mut self,
        wires: &[Fr],
        valid: Option<Arc<[Fr]>>,
    ) -> Option<Arc<[Fr]>> {
        let known = || self.found.findings.iter();
        let finding = match (self.run_program(wires), valid.clone()) {
            (Answer::Refused(reason), Some(valid))
                if !known().any(|old| old.explanation.ends_with(&reason)) =>
            {
                let explanation = format!(
                    "the constraints accept these inputs, but the witness generator refuses them. Either a check is only an `assert`, or an honest prover cannot prove a true statement. The program says: {reason}"
                );
                Finding::new(
                    FindingKind::ProgramRefuses,
                    self.refused_inputs(wires),
                    Vec::new(),
                    explanation,
                )
                .at(valid)
            }
            (Answer::Witness(computed), _) => match self.r1cs.first_unsatisfied(&computed) {
                Some(constraint) => {
                    let explanation = "the witness generator accepts these inputs, but its witness violates a constraint";
                    let relation = &self.analysis.system.relations[constraint];
                    Finding::new(
                        FindingKind::Overconstrained,
                        relation
                            .wires()
                            .iter()
                            .rev()
                            .map(|(wire, _)| *wire)
                            .collect(),
                        vec![constraint as u32],
                        explanation,
                    )
                    .at(computed.into())
                }
                None => {
                    let computed: Arc<[Fr]> = computed.into();
                    if let Some(valid) = valid.filter(|valid| *valid != computed) {
                        let usual = self.move_to(computed.clone());
                        self.report(
                            &self.analysis.system.extended(&valid),
                            None,
                            MustChange::Output,
                        );
                        self.move_to(usual);
                    }
                    return Some(computed);
                }
            },
            _ => return valid,
        };

        self.found.findings.push(finding);
        valid
    }

    /// Returns the likely cause of a refusal: an input with whose first value the program accepts
    /// the others. Without one, returns all inputs.
    fn refused_inputs(&self, wires: &[Fr]) -> Vec<u32> {
        let inputs = self.analysis.system.inputs.clone();
        let is_cause = |input: &u32| {
            let mut wires = wires.to_vec();
            wires[*input as usize] = self.first[*input as usize];
            matches!(self.run_program(&wires), Answer::Witness(_))
        };
        let changed = inputs
            .clone()
            .filter(|input| wires[*input as usize] != self.first[*input as usize]);
        let cause = changed.take(MIN_TRIALS).find(is_cause);
        cause.map_or_else(|| inputs.collect(), |input| vec![input])
    }

    fn has_free_output(&self) -> bool {
        // Outputs have the lowest numbers, and a second witness changes no input.
        let first = self.found.changed.first();
        first.is_some_and(|wire| self.analysis.system.is_public(*wire))
    }

    fn at_gap(&mut self, gap: &Gap, must_change: MustChange) {
        let Some(index) = gap.relation.filter(|_| self.found.wants(&gap.wires)) else {
            return;
        };

        let relation = &self.analysis.system.relations[index as usize];
        let attempts = if gap.rule == MissingRule::WideBits {
            self.aliases(gap)
        } else {
            let wires = gap.wires.iter().take(MAX_TRIED);
            wires.flat_map(|w| self.neighbours(relation, *w)).collect()
        };

        for changes in attempts {
            let other = self.solver.solve(&changes);
            if other.is_some_and(|other| self.report(&other, Some(gap), must_change)) {
                return;
            }
        }
    }

    /// Returns other digits with the same sum in the field.
    fn aliases(&self, gap: &Gap) -> Vec<Vec<(u32, Fr)>> {
        let digits = Digits::new(&gap.digits, &self.analysis.facts.ranges);
        let total = gap.digits.evaluate(&self.solver.old);
        let all = (0..TRIED_ALIASES).filter_map(|wraps| digits.as_ref()?.decompose(total, wraps));
        all.filter(|alias| alias.iter().any(|&(w, x)| self.value(w) != x))
            .collect()
    }

    /// Returns other values of one wire, the most instructive first.
    fn neighbours(&self, relation: &Relation, wire: u32) -> Vec<Vec<(u32, Fr)>> {
        let old = self.value(wire);
        let polynomial = polynomial(relation, wire, |w| self.value(w));
        let roots = (polynomial.degree() == 2).then(|| polynomial.roots());
        let values = [old - Fr::ONE, old + Fr::ONE, -old, Fr::zero(), Fr::ONE];
        let mut seen = BTreeSet::from([old]);
        let values = roots.into_iter().flatten().chain(values);
        let values = values.filter(|value| seen.insert(*value));
        values.map(|value| vec![(wire, value)]).collect()
    }

    /// Records a second witness, unless it is invalid or its changes have no effect. Returns
    /// whether it was recorded.
    ///
    /// Correct circuits may discard the result of 0 / 0. So for inputs that the audit has chosen,
    /// an output must change if the circuit has one.
    fn report(&mut self, other: &[Fr], gap: Option<&Gap>, must_change: MustChange) -> bool {
        let system = &self.analysis.system;
        let Some(changes) = self.checked(other) else {
            return false;
        };

        let mut wires: Vec<u32> = changes.iter().map(|change| change.wire).collect();
        let needs_output = must_change == MustChange::Output && system.has_outputs();
        let has_effect = wires.iter().any(|wire| system.is_public(*wire))
            || (!needs_output && !self.is_switched_off(&changes, other));
        let is_new = gap.is_some() || self.found.wants(&wires);
        if !has_effect || !is_new || wires.iter().any(|wire| system.is_fixed(*wire)) {
            return false;
        }

        // A finding lists the likely cause first.
        let Some(cause) = self.cause(&changes, gap) else {
            return false;
        };
        wires[..=cause].rotate_right(1);

        let (kind, explanation) = if gap.is_some_and(|gap| gap.rule == MissingRule::WideBits) {
            let text = "the digits of x + r are accepted as well as the digits of x: use fewer bits, or compare them with r as Num2Bits_strict does";
            (FindingKind::WideDecomposition, text)
        } else {
            let text = "two witnesses with the same inputs satisfy every constraint";
            (FindingKind::Underconstrained, text)
        };
        self.found.changed.extend(&wires);
        let constraints = gap.and_then(|gap| gap.relation).into_iter().collect();
        let finding = Finding::new(kind, wires, constraints, explanation);
        self.found
            .findings
            .push(self.with_witnesses(finding, changes));
        true
    }

    /// Returns the index of the change from which the others follow. Of several copies of a wire,
    /// it chooses the one in the gap's constraint, which belongs to the faulty template.
    fn cause(&self, changes: &[Change], gap: Option<&Gap>) -> Option<usize> {
        let Analysis { system, unique, .. } = self.analysis;
        let all = changes.iter().enumerate();
        let open = all
            .clone()
            .filter(|(_, change)| !unique.is_decided(change.wire));
        let (at, first) =
            open.min_by_key(|(_, change)| self.solver.gaps.positions[change.wire as usize])?;
        let Some(relation) = gap.and_then(|gap| gap.relation) else {
            return Some(at);
        };

        let rows = [&self.r1cs.a, &self.r1cs.b, &self.r1cs.c];
        let rows = rows.map(|matrix| matrix.row(system.constraint(relation) as usize));
        let is_used = |wire| rows.iter().copied().flatten().any(|term| term.wire == wire);
        let mut copies = all.filter(|(_, copy)| (copy.from, copy.to) == (first.from, first.to));
        let copy = copies.find(|(_, copy)| is_used(copy.wire));
        Some(copy.map_or(at, |(at, _)| at))
    }

    /// Returns whether the changes end in a multiplication by zero: all changed wires are only
    /// multiplied by zero, as the inverse in a zero test is, or a value computed from them is
    /// multiplied by a unique zero, as in a check that is disabled.
    fn is_switched_off(&self, changes: &[Change], other: &[Fr]) -> bool {
        let Analysis { system, unique, .. } = self.analysis;
        let uses = |change: &Change| system.uses[change.wire as usize].iter();
        let zero_factor = |&(index, places): &(u32, Places)| {
            let RelationParts { a, b, .. } = system.relations[index as usize].parts();
            let factor = if places.a { b } else { a };
            let is_zero =
                factor.evaluate(&self.solver.old).is_zero() && factor.evaluate(other).is_zero();
            (is_zero && !places.c).then_some(factor)
        };
        let is_disabled = |change: &Change| {
            let mut factors = uses(change).filter_map(zero_factor);
            uses(change).any(|(_, places)| places.c) && factors.any(|lc| unique.open(lc).is_empty())
        };

        let mut all_uses = changes.iter().flat_map(uses);
        all_uses.all(|place| zero_factor(place).is_some()) || changes.iter().any(is_disabled)
    }

    /// Returns the differences from the first witness if `other` satisfies the original
    /// constraints.
    fn checked(&self, other: &[Fr]) -> Option<Vec<Change>> {
        let other = &other[..self.r1cs.wires as usize];
        self.is_valid(other).then(|| self.changes(other))
    }

    /// Returns the differences from the first witness.
    pub(crate) fn changes(&self, other: &[Fr]) -> Vec<Change> {
        let pairs = (0..).zip(self.first.iter().zip(other));
        let changed = pairs.filter(|(_, (from, to))| from != to);
        let changes = changed.map(|(wire, (&from, &to))| Change { wire, from, to });
        changes.collect()
    }

    /// Adds the first witness, and the changes that give the second, to a finding.
    pub(crate) fn with_witnesses(&self, finding: Finding, changes: Vec<Change>) -> Finding {
        Finding {
            changes,
            ..finding.at(self.first.clone())
        }
    }

    /// Adds a second witness to a finding about wires that no constraint uses.
    pub(crate) fn with_free_wires(&self, finding: Finding) -> Finding {
        let mut other = self.first.to_vec();
        let computed = finding
            .wires
            .iter()
            .filter(|w| !self.analysis.system.is_fixed(**w));
        computed.for_each(|wire| other[*wire as usize] += Fr::ONE);
        match self.checked(&other).filter(|changes| !changes.is_empty()) {
            Some(changes) => self.with_witnesses(finding, changes),
            None => finding,
        }
    }

    /// Searches for a witness in which some inputs have other values, and all other inputs stay.
    pub(crate) fn with_inputs(&mut self, inputs: &[(u32, Fr)]) -> Option<Vec<Change>> {
        if self.solver.is_exhausted() {
            return None;
        }
        let system = &self.analysis.system;
        self.solver
            .keep(|w| system.is_fixed(w) && inputs.iter().all(|(input, _)| *input != w));
        let other = self.solver.solve(inputs)?;
        self.checked(&other)
    }

    /// Searches for a witness in which a wire has this value. All inputs may change.
    pub(crate) fn with_value(&mut self, wire: u32, value: Fr) -> Option<Vec<Change>> {
        let other = self.reach(&Goal {
            values: vec![(wire, value)],
            ..Goal::default()
        })?;
        Some(self.changes(&other))
    }

    /// Returns the value of a wire in the first witness.
    pub(crate) fn value(&self, wire: u32) -> Fr {
        self.solver.old[wire as usize]
    }

    /// Finds private inputs that the public inputs determine only up to their sign, although an
    /// output depends on the sign.
    pub(crate) fn second_secrets(&mut self) -> Vec<Finding> {
        let system = &self.analysis.system;
        if !system.has_outputs() || system.public_inputs.is_empty() {
            return Vec::new();
        }

        let is_squared = |wire: &u32| {
            let mut uses = system.uses[*wire as usize].iter();
            !self.analysis.facts.is_bit(*wire) && uses.any(|(_, places)| places.a && places.b)
        };
        self.solver.allow_work(WORK_NEAR);
        let secrets: Vec<u32> = system.private_inputs().filter(is_squared).collect();
        let found = secrets.into_iter().filter_map(|s| self.second_secret(s));
        found.collect()
    }

    fn second_secret(&mut self, secret: u32) -> Option<Finding> {
        let system = &self.analysis.system;
        let old = self.value(secret);
        let changes = self.with_inputs(&[(secret, -old)])?;
        // If an unrelated value fits too, more than the sign of the secret is free.
        let next = old + Fr::ONE;
        if old.is_zero()
            || !changes.iter().any(|change| system.is_public(change.wire))
            || self.with_inputs(&[(secret, next)]).is_some()
        {
            return None;
        }

        // Report it only if a public input is what excludes other secrets. A sign that the prover
        // may choose is not a fault.
        let private = system.private_inputs();
        self.solver.keep(|w| w != secret && private.contains(&w));
        self.solver.solve(&[(secret, next)])?;

        let explanation = "this private input and its negative fit the same public inputs, but give different outputs: one commitment can have two nullifiers";
        let kind = FindingKind::SecondSecret;
        Some(self.with_witnesses(
            Finding::new(kind, vec![secret], Vec::new(), explanation),
            changes,
        ))
    }
}

/// The second witnesses found so far, and the wires that they change.
#[derive(Default)]
struct SecondWitnesses {
    findings: Vec<Finding>,
    changed: BTreeSet<u32>,
}

impl SecondWitnesses {
    /// Returns whether the report has room for another second witness, and no earlier one changes
    /// these wires.
    fn wants(&self, wires: &[u32]) -> bool {
        let pairs = self.findings.iter().filter(|it| !it.changes.is_empty());
        pairs.count() < MAX_FOUND && !wires.iter().any(|wire| self.changed.contains(wire))
    }
}
