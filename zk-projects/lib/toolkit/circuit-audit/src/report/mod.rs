//! The report of an audit, as JSON and as text. Some names in JSON differ from those in the code.

pub(crate) mod names;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use ark_bn254::Fr;
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use crate::system::ranges::signed;

/// Maximum number of wires or constraints that a line of text lists.
pub(crate) const MAX_LISTED: usize = 8;

/// The kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// A public input that no constraint depends on (bug class Z11 in
    /// `docs/internals/bug-classes.md`): a prover who can prove one value can prove all.
    UnusedPublicInput,
    /// A wire that no constraint depends on, other than a public input (bug class Z8 in
    /// `docs/internals/bug-classes.md`).
    UnusedWire,
    /// Wires that can have other values than in the witness while the inputs stay the same (bug
    /// class Z8 in `docs/internals/bug-classes.md`).
    #[serde(rename = "freedom")]
    Underconstrained,
    /// A wire that the remaining inputs do not determine, after the compiler removed inputs.
    RemovedInput,
    /// Inputs that the constraints accept and the witness generator refuses.
    ProgramRefuses,
    /// Inputs for which the witness generator computes a witness that the constraints refuse.
    Overconstrained,
    /// Private inputs that are packed into one number although their ranges are not limited, so
    /// that other inputs give the same number (bug class Z9 in `docs/internals/bug-classes.md`).
    UnboundedPacking,
    /// A wire that selects between two values, but can have other values than 0 and 1 (bug class Z7
    /// in `docs/internals/bug-classes.md`).
    SelectorNotBoolean,
    /// Weighted bits that can represent both a number and the same number plus the modulus (bug
    /// class Z9 in `docs/internals/bug-classes.md`).
    WideDecomposition,
    /// A public input should be computed from the private inputs, but a step of the computation is
    /// not constrained (bug class Z8 in `docs/internals/bug-classes.md`).
    NotComputed,
    /// A value that is compared although its range is not limited, so that a huge value
    /// counts as small (bug class Z9 in `docs/internals/bug-classes.md`).
    UnboundedComparison,
    /// A comparison whose result no constraint uses.
    IgnoredComparison,
    /// An amount that can be negative, or a sum of amounts that can exceed the modulus.
    WrappingAmount,
    /// A hash on which no assertion and no public signal depends.
    UncheckedHash,
    /// A private input with two values that fit one key or commitment, but give different outputs.
    SecondSecret,
    /// A private input that serves as the point at which two polynomials are compared.
    ChosenChallenge,
    /// A declared range that the constraints do not enforce.
    RangeNotEnforced,
    /// A constraint that never holds.
    ConstantConstraint,
}

impl FindingKind {
    /// Returns how certain findings of this kind are.
    #[must_use]
    pub fn certainty(self) -> Certainty {
        match self {
            Self::UnusedPublicInput
            | Self::UnusedWire
            | Self::Underconstrained
            | Self::WideDecomposition
            | Self::ProgramRefuses
            | Self::Overconstrained
            | Self::ConstantConstraint => Certainty::Confirmed,
            _ => Certainty::Suspicion,
        }
    }
}

/// The certainty of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Certainty {
    /// The audit has checked what the finding says.
    Confirmed,
    /// The circuit has a pattern that is often a fault. It may be intended.
    Suspicion,
}

/// A fault that the audit found, or a suspicion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The kind of fault.
    #[serde(rename = "class")]
    pub kind: FindingKind,
    /// The certainty of the kind, or less if the audit has found no witness.
    pub certainty: Certainty,
    /// The name of the first of `wires`, if it is known.
    pub signal: Option<String>,
    /// The template that declares this signal, if it is known.
    pub template: Option<String>,
    /// Numbers of the wires that the finding is about. The likely cause comes first.
    pub wires: Vec<u32>,
    /// Indexes of the constraints that the finding is about, from 0.
    pub constraints: Vec<u32>,
    /// An explanation in one or two sentences.
    pub explanation: String,
    /// The witness at which the fault shows. It satisfies every constraint, except for
    /// [`FindingKind::Overconstrained`].
    #[serde(skip)]
    pub witness: Option<Arc<[Fr]>>,
    /// The inputs of `witness` that the audit has chosen, by wire. All other inputs are those of
    /// the given witness. In JSON the values are decimal strings.
    #[serde(serialize_with = "decimal", skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<u32, Fr>,
    /// The differences between `witness` and a second one, ascending by wire. The audit has
    /// checked the second witness with every constraint. Empty if there is none. JSON contains
    /// the first eight.
    #[serde(
        serialize_with = "first_changes",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub changes: Vec<Change>,
    /// The line in the source, and the reviewer's decision.
    #[serde(flatten)]
    pub review: Review,
}

/// The data that a caller with the circuit's source adds to a finding or an undecided place.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Review {
    /// The line that assigns or uses the signal.
    pub location: Option<Location>,
    /// A name that stays the same after unrelated edits.
    pub id: Option<String>,
    /// The reason for which a reviewer has accepted it.
    pub accepted: Option<String>,
}

/// A line of a source file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Location {
    /// The path, relative to the working directory if the file is inside it.
    pub file: String,
    /// The number of the line, from 1.
    pub line: usize,
}

impl fmt::Display for Review {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Location { file, line }) = &self.location {
            writeln!(out, "  --> {file}:{line}")?;
        }
        if let Some(id) = &self.id {
            writeln!(out, "  id: {id}")?;
        }
        Ok(())
    }
}

/// A wire that has another value in a second witness. In JSON the values are decimal strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// The number of the wire.
    pub wire: u32,
    /// The value in the first witness.
    pub from: Fr,
    /// The value in the second witness.
    pub to: Fr,
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut fields = out.serialize_struct("Change", 3)?;
        fields.serialize_field("wire", &self.wire)?;
        fields.serialize_field("from", &self.from.to_string())?;
        fields.serialize_field("to", &self.to.to_string())?;
        fields.end()
    }
}

fn first_changes<S: Serializer>(changes: &[Change], out: S) -> Result<S::Ok, S::Error> {
    out.collect_seq(changes.iter().take(MAX_LISTED))
}

fn decimal<S: Serializer>(values: &BTreeMap<u32, Fr>, out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(values.iter().map(|(wire, value)| (wire, value.to_string())))
}

impl Finding {
    pub(crate) fn new(
        kind: FindingKind,
        wires: Vec<u32>,
        constraints: Vec<u32>,
        explanation: impl Into<String>,
    ) -> Self {
        Self {
            kind,
            certainty: kind.certainty(),
            signal: None,
            template: None,
            wires,
            constraints,
            explanation: explanation.into(),
            witness: None,
            inputs: BTreeMap::new(),
            changes: Vec::new(),
            review: Review::default(),
        }
    }

    pub(crate) fn at(self, witness: Arc<[Fr]>) -> Self {
        let witness = Some(witness);
        Self { witness, ..self }
    }

    /// Returns `wires` without those that only follow from the first.
    #[must_use]
    pub fn causes(&self) -> &[u32] {
        match self.kind {
            FindingKind::UnusedPublicInput
            | FindingKind::UnusedWire
            | FindingKind::UnboundedPacking => &self.wires,
            _ => self.wires.get(..1).unwrap_or_default(),
        }
    }

    /// Returns whether the finding has two witnesses with the same inputs.
    pub(crate) fn shows_free_wires(&self) -> bool {
        self.certainty == Certainty::Confirmed && !self.changes.is_empty()
    }

    /// Returns the second witness that shows the fault, if there is one.
    #[must_use]
    pub fn second_witness(&self) -> Option<Vec<Fr>> {
        self.changes.first()?;
        let mut second = self.witness.as_ref()?.to_vec();
        for change in &self.changes {
            *second.get_mut(change.wire as usize)? = change.to;
        }
        Some(second)
    }
}

/// The fact that the audit could not prove at a place where it stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MissingRule {
    /// The divisor and the dividend of a division in the field are never both zero.
    Division,
    /// The slope in an addition or a doubling of points is never 0 / 0.
    CurveSlope,
    /// Only one root of a quadratic constraint is accepted.
    SquareRoot,
    /// A number of 254 or more bits is less than r.
    WideBits,
    /// A remainder is less than its divisor, and the product does not overflow.
    Remainder,
    /// A constraint with several undecided wires has only one solution.
    SeveralUnknowns,
    /// The wire depends on the inputs.
    Unconnected,
}

impl fmt::Display for MissingRule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Division => "the division is never 0 / 0",
            Self::CurveSlope => {
                "the slope is never 0 / 0: added points differ, and a doubled point has y != 0"
            }
            Self::SquareRoot => "only one of the two roots is accepted",
            Self::WideBits => "the bits represent a number below r",
            Self::Remainder => "the remainder is less than the divisor, and nothing overflows",
            Self::SeveralUnknowns => {
                "a constraint with several unknown signals has only one solution"
            }
            Self::Unconnected => "the signal depends on the inputs",
        })
    }
}

/// The places in one template, or in one component, at which the audit stopped for the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GapGroup {
    /// The name of the template, if it is known.
    pub template: Option<String>,
    /// The path of the first place's component without indexes, such as `main.adders[]`, if the
    /// names of the wires are known.
    pub component: Option<String>,
    /// The fact that a reviewer must check at each place.
    pub rule: MissingRule,
    /// Number of places.
    pub places: usize,
    /// Number of undecided wires at these places, and computed from them. Each wire counts for
    /// only one group.
    pub signals: usize,
    /// An undecided wire at the first place.
    pub wire: Option<u32>,
    /// The index of the constraint at the first place.
    pub constraint: Option<u32>,
    /// An undecided wire at each place.
    #[serde(skip)]
    pub wires: Vec<u32>,
    /// The line in the source, and the reviewer's decision.
    #[serde(flatten)]
    pub review: Review,
}

/// The line that follows the verdict [`Verdict::Deterministic`], which is easily read as "correct".
pub const NOT_CHECKED: &str = "not checked: that the circuit computes what you intend, and rejects invalid inputs. A circuit that lacks a condition on its inputs is deterministic too";

/// The audit's conclusion: whether the inputs determine all other wires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "verdict")]
pub enum Verdict {
    /// For all inputs, every wire has only one possible value. The rules of the audit prove this.
    /// It says nothing about which inputs the circuit accepts.
    #[serde(rename = "unique")]
    Deterministic,
    /// The rules cannot decide whether the listed wires have only one possible value, and no other
    /// witness was found. Review the constraints of these wires yourself.
    Undecided {
        /// The undecided wires.
        #[serde(rename = "undecided_wires")]
        wires: Vec<u32>,
    },
    /// The listed wires can take other values for the same inputs: a finding has two witnesses
    /// that show this.
    #[serde(rename = "freedom")]
    Underconstrained {
        /// The underconstrained wires.
        #[serde(rename = "free_wires")]
        wires: Vec<u32>,
    },
}

/// The result of the search for a second witness.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LocalSearch {
    /// No witness was given, and the audit found none.
    NotTried,
    /// No other witness was found.
    #[serde(rename = "trivial")]
    NoneFound,
    /// There are other witnesses; the findings describe them, or a note if the compiler removed
    /// inputs.
    #[serde(rename = "not_trivial")]
    Found,
    /// The search was stopped because it takes too long.
    TooLarge,
}

/// The result of an audit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Number of constraints.
    pub constraints: usize,
    /// Number of wires, including the wire of the constant 1.
    pub wires: u32,
    /// Number of inputs, public and private.
    pub inputs: u32,
    /// Number of outputs.
    pub outputs: u32,
    /// True if the time limit stopped the audit. The report then contains what was known.
    pub timed_out: bool,
    /// Number of wires, apart from the inputs and the constant, that are proved to be unique or
    /// are in `ignored_hints`.
    pub decided: usize,
    /// The audit's conclusion: whether the inputs determine all other wires.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// The result of the search for a second witness.
    #[serde(rename = "kernel")]
    pub local_search: LocalSearch,
    /// True if the witness generator has accepted or refused at least one input.
    pub compared_with_program: bool,
    /// Public inputs that the private inputs alone determine, in other words outputs. If a public
    /// input should be computed but is missing here, the prover can choose its value.
    pub computed: BTreeSet<u32>,
    /// Wires that the prover can sometimes choose, but without any effect: in those cases, every
    /// constraint multiplies them by zero. An example is the inverse in an is-zero gadget when
    /// the input is 0.
    #[serde(rename = "harmless")]
    pub ignored_hints: BTreeSet<u32>,
    /// The findings, sorted by kind.
    pub findings: Vec<Finding>,
    /// The places at which the proof of uniqueness stopped without a finding, those with the most
    /// undecided wires first.
    pub gaps: Vec<GapGroup>,
    /// Remarks that are not faults of the circuit.
    pub notes: Vec<String>,
    /// Names of the public wires and of the wires in `findings` and `gaps`, where known.
    pub names: BTreeMap<u32, String>,
}

impl Report {
    /// Returns whether the audit proved that every wire has only one possible value, and
    /// finished its search without findings.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.verdict == Verdict::Deterministic && self.findings.is_empty() && self.is_complete()
    }

    /// Returns whether the audit had valid inputs to search from, and has finished in time.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.local_search != LocalSearch::NotTried && !self.timed_out
    }

    fn named(&self, wire: u32) -> String {
        match self.names.get(&wire) {
            Some(name) => format!("{wire} ({name})"),
            None => wire.to_string(),
        }
    }

    fn listed(&self, wires: &[u32]) -> String {
        list(wires, |wire| self.named(*wire))
    }

    fn write_gap(&self, out: &mut fmt::Formatter<'_>, gap: &GapGroup) -> fmt::Result {
        if let Some(reason) = &gap.review.accepted {
            return write!(out, "\naccepted, not proved: {reason}\n{}", gap.review);
        }

        let part = match &gap.template {
            Some(template) => &format!("template {template}"),
            None => gap.component.as_deref().unwrap_or("the circuit"),
        };
        writeln!(out, "\nnot proved in {part}: {}", gap.rule)?;
        write!(out, "{}", gap.review)?;
        let places = gap.places;
        let signals = gap.signals;
        writeln!(out, "  places: {places}, undecided signals: {signals}")?;
        if let (Some(wire), Some(constraint)) = (gap.wire, gap.constraint) {
            let wire = self.named(wire);
            writeln!(out, "  first place: signal {wire}, constraint {constraint}")?;
        }
        Ok(())
    }

    fn write_verdict(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.verdict {
            Verdict::Deterministic => {
                writeln!(
                    out,
                    "deterministic: proved that the inputs determine every other signal"
                )?;
                writeln!(out, "{NOT_CHECKED}")
            }
            Verdict::Undecided { wires } => {
                let open = wires.len();
                let all = wires.len() + self.decided;
                writeln!(
                    out,
                    "undecided: {open} of the {all} other signals were not proved to be unique"
                )?;
                if self.outputs > 0 && wires.iter().all(|wire| *wire > self.outputs) {
                    writeln!(out, "proved: the inputs determine all outputs")?;
                }
                Ok(())
            }
            Verdict::Underconstrained { wires } => writeln!(
                out,
                "UNDERCONSTRAINED: for the same inputs these signals can take other values: {}",
                self.listed(wires)
            ),
        }
    }

    /// Writes findings with the same explanation and template as one, with the witnesses of the
    /// first.
    fn write_findings(&self, out: &mut fmt::Formatter<'_>, alike: &[Finding]) -> fmt::Result {
        let finding = &alike[0];
        if let Some(reason) = &finding.review.accepted {
            return write!(
                out,
                "\naccepted, {}: {reason}\n{}",
                finding.kind, finding.review
            );
        }

        let all = |numbers: fn(&Finding) -> &Vec<u32>| {
            let mut seen = BTreeSet::new();
            let numbers = alike.iter().flat_map(numbers).copied();
            Vec::from_iter(numbers.filter(|number| seen.insert(*number)))
        };
        let wires = all(|finding| &finding.wires);
        let constraints = all(|finding| &finding.constraints);

        let label = match finding.certainty {
            Certainty::Confirmed => "",
            Certainty::Suspicion => "suspicion, ",
        };
        writeln!(out, "\n{label}{}: {}", finding.kind, finding.explanation)?;
        write!(out, "{}", finding.review)?;
        match (&finding.signal, &finding.template) {
            (Some(signal), Some(template)) => {
                writeln!(out, "  at {signal} in template {template}")?;
            }
            (Some(signal), None) => writeln!(out, "  at {signal}")?,
            (None, _) => {}
        }
        if !wires.is_empty() && (alike.len() > 1 || finding.changes.is_empty()) {
            writeln!(out, "  signal numbers: {}", self.listed(&wires))?;
        }

        for (wire, value) in finding.inputs.iter().take(MAX_LISTED) {
            writeln!(
                out,
                "  with input {} = {}",
                self.named(*wire),
                number(*value)
            )?;
        }
        if finding.inputs.len() > MAX_LISTED {
            writeln!(
                out,
                "  and {} more inputs",
                finding.inputs.len() - MAX_LISTED
            )?;
        }

        for Change { wire, from, to } in finding.changes.iter().take(MAX_LISTED) {
            let wire = self.named(*wire);
            let from = number(*from);
            let to = number(*to);
            writeln!(
                out,
                "  signal {wire}: {from} in one witness, {to} in the other"
            )?;
        }
        if finding.changes.len() > MAX_LISTED {
            writeln!(out, "  and {} more", finding.changes.len() - MAX_LISTED)?;
        }

        if !constraints.is_empty() {
            let constraints = list(&constraints, u32::to_string);
            writeln!(out, "  constraint numbers: {constraints}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.constraints == 1 { "" } else { "s" };
        writeln!(
            out,
            "{} constraint{plural}, {} signals, {} of them inputs",
            self.constraints, self.wires, self.inputs
        )?;
        self.write_verdict(out)?;
        if self.timed_out {
            writeln!(out, "INCOMPLETE: the time limit stopped the audit")?;
        } else if !self.is_complete() {
            writeln!(out, "INCOMPLETE: the audit found no valid inputs")?;
        }

        let computed: Vec<u32> = self.computed.iter().copied().collect();
        if !computed.is_empty() {
            let computed = self.listed(&computed);
            writeln!(out, "computed from private inputs: {computed}")?;
        }

        if let Verdict::Undecided { .. } = self.verdict {
            let search = match self.local_search {
                LocalSearch::NotTried => "not searched, because the audit has no valid inputs",
                LocalSearch::NoneFound => "none was found",
                LocalSearch::Found => "possible, see the note",
                LocalSearch::TooLarge => "none was found before the search reached its limit",
            };
            writeln!(out, "second witness with the same inputs: {search}")?;
        }

        let are_alike = |a: &Finding, b: &Finding| {
            a.explanation == b.explanation && a.template == b.template && a.review == b.review
        };
        for alike in self.findings.chunk_by(are_alike) {
            self.write_findings(out, alike)?;
        }
        for gap in &self.gaps {
            self.write_gap(out, gap)?;
        }

        for note in &self.notes {
            writeln!(out, "\nnote: {note}")?;
        }
        Ok(())
    }
}

/// Returns a value in decimal notation, with a minus sign if it is just below r.
fn number(value: Fr) -> String {
    match signed(value) {
        small if small.bits() <= 128 => small.to_string(),
        _ => value.to_string(),
    }
}

impl fmt::Display for FindingKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::UnusedPublicInput => "unused public input",
            Self::UnusedWire => "unused wire",
            Self::Underconstrained => "underconstrained",
            Self::SelectorNotBoolean => "selector not boolean",
            Self::WideDecomposition => "decomposition wider than the field",
            Self::NotComputed => "public input not computed",
            Self::RangeNotEnforced => "range not enforced",
            Self::ConstantConstraint => "constant constraint",
            Self::UnboundedComparison => "comparison without range check",
            Self::IgnoredComparison => "ignored comparison",
            Self::WrappingAmount => "amount wraps around",
            Self::UncheckedHash => "unchecked hash",
            Self::SecondSecret => "second secret",
            Self::ChosenChallenge => "chosen challenge",
            Self::RemovedInput => "free signal",
            Self::ProgramRefuses => "program refuses valid inputs",
            Self::Overconstrained => "overconstrained",
            Self::UnboundedPacking => "packing without range check",
        })
    }
}

/// Returns the first items, and the number of the others.
pub(crate) fn list<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    let shown: Vec<String> = items.iter().take(MAX_LISTED).map(show).collect();
    match items.len().checked_sub(MAX_LISTED) {
        None | Some(0) => shown.join(", "),
        Some(more) => format!("{} and {more} more", shown.join(", ")),
    }
}
