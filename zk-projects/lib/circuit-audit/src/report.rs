//! The report of an audit, as JSON and as text. Names in JSON stay the same as in earlier versions, so some differ from the names in the
//! code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

/// Maximum number of wires or constraints that a line of text lists.
const LISTED: usize = 8;

/// The kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// A public input that no constraint depends on (bug class Z11 in `docs/security.md`): a proof for one value is a proof for all.
    UnusedPublicInput,
    /// A wire that no constraint depends on, other than a public input (bug class Z8 in `docs/security.md`).
    UnusedWire,
    /// Wires that can have other values than in the witness while the inputs stay the same (bug class Z8 in `docs/security.md`).
    #[serde(rename = "freedom")]
    Underconstrained,
    /// A wire that selects between two values, but can have other values than 0 and 1 (bug class Z7 in `docs/security.md`).
    SelectorNotBoolean,
    /// Weighted bits that can represent both a number and the same number plus the modulus (bug class Z9 in `docs/security.md`).
    WideDecomposition,
    /// A public input should be computed from the private inputs, but a step of the computation is not constrained (bug class Z8 in
    /// `docs/security.md`).
    NotComputed,
    /// A declared range that the constraints do not enforce.
    RangeNotEnforced,
    /// A constraint that always or never holds.
    ConstantConstraint,
    /// A constraint that repeats another constraint.
    DuplicateConstraint,
    /// A constraint whose removal changes nothing near the witness.
    Redundant,
}

/// A fault that the audit found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The kind of fault.
    #[serde(rename = "class")]
    pub kind: FindingKind,
    /// Numbers of the wires that the finding is about.
    pub wires: Vec<u32>,
    /// Indexes of the constraints that the finding is about, from 0.
    pub constraints: Vec<u32>,
    /// An explanation in one or two sentences.
    pub explanation: String,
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
            wires,
            constraints,
            explanation: explanation.into(),
        }
    }
}

/// The audit's conclusion: whether the inputs determine all other wires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "verdict")]
pub enum Verdict {
    /// For all inputs, every wire has only one possible value. The rules of the audit prove this.
    #[serde(rename = "unique")]
    FullyConstrained,
    /// The rules cannot decide whether the listed wires have only one possible value, and no other witness was found. Review the
    /// constraints of these wires yourself.
    Undecided {
        /// The undecided wires.
        wires: Vec<u32>,
    },
    /// The listed wires can take other values for the same inputs, at least to first order. The findings contain details.
    #[serde(rename = "freedom")]
    Underconstrained {
        /// The underconstrained wires.
        wires: Vec<u32>,
    },
}

/// The result of the search for other witnesses near the given one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LocalSearch {
    /// No witness was given.
    NotTried,
    /// No other witness was found near the given one.
    #[serde(rename = "trivial")]
    NoneFound,
    /// There are other witnesses near the given one; the findings describe them.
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
    /// The audit's conclusion: whether the inputs determine all other wires.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// The result of the search for other witnesses near the given one.
    #[serde(rename = "kernel")]
    pub local_search: LocalSearch,
    /// Public inputs that the private inputs alone determine, in other words outputs. If a public input should be computed but is missing
    /// here, the prover can choose its value.
    pub computed: BTreeSet<u32>,
    /// Wires that the prover can sometimes choose, but without any effect: in those cases, every constraint multiplies them by zero.
    /// An example is the inverse in an is-zero gadget when the input is 0.
    #[serde(rename = "harmless")]
    pub ignored_hints: BTreeSet<u32>,
    /// The findings, sorted by kind.
    pub findings: Vec<Finding>,
    /// Names of wires, where known.
    pub names: BTreeMap<u32, String>,
}

impl Report {
    /// Returns whether the audit proved that every wire has only one possible value, and found no faults.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.verdict == Verdict::FullyConstrained && self.findings.is_empty()
    }

    fn listed(&self, wires: &[u32]) -> String {
        list(wires, |wire| match self.names.get(wire) {
            Some(name) => format!("{wire} ({name})"),
            None => wire.to_string(),
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "{} constraints, {} signals, {} of them inputs",
            self.constraints, self.wires, self.inputs
        )?;
        match &self.verdict {
            Verdict::FullyConstrained => writeln!(
                out,
                "fully constrained: the inputs determine every other signal"
            )?,
            Verdict::Undecided { wires } => writeln!(
                out,
                "undecided: {} signals were not proved to be unique: {}",
                wires.len(),
                self.listed(wires)
            )?,
            Verdict::Underconstrained { wires } => {
                writeln!(
                    out,
                    "UNDERCONSTRAINED: for the same inputs these signals can take other values, at least to first order: {}",
                    self.listed(wires)
                )?;
            }
        }
        let computed: Vec<u32> = self.computed.iter().copied().collect();
        if !computed.is_empty() {
            writeln!(
                out,
                "computed from private inputs: {}",
                self.listed(&computed)
            )?;
        }
        match self.local_search {
            LocalSearch::NotTried => {}
            LocalSearch::NoneFound => {
                writeln!(out, "near the witness: no other witness was found")?;
            }
            LocalSearch::Found => writeln!(
                out,
                "near the witness: there are other witnesses, see below"
            )?,
            LocalSearch::TooLarge => writeln!(
                out,
                "near the witness: not searched, the system is too large"
            )?,
        }
        for Finding {
            kind,
            wires,
            constraints,
            explanation,
        } in &self.findings
        {
            writeln!(out, "\n{kind}: {explanation}")?;
            if !wires.is_empty() {
                writeln!(out, "  signal numbers: {}", self.listed(wires))?;
            }
            if !constraints.is_empty() {
                writeln!(
                    out,
                    "  constraint numbers: {}",
                    list(constraints, u32::to_string)
                )?;
            }
        }
        Ok(())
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
            Self::DuplicateConstraint => "duplicate constraint",
            Self::Redundant => "redundant constraint",
        })
    }
}

fn list<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    let shown: Vec<String> = items.iter().take(LISTED).map(show).collect();
    match items.len().checked_sub(LISTED) {
        None | Some(0) => shown.join(", "),
        Some(more) => format!("{} and {more} more", shown.join(", ")),
    }
}
