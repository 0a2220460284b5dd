//! The results of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::Serialize;
use simulation::history::Verdict;

use super::bank::Figures;
use super::collections::Totals;
use super::director::Director;
use super::load::Shared;
use super::plan::Kind;
use super::record::name;
use super::{Arguments, locked};
use test_support::{Error, doing};

/// The results of a run, for the output as text or JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    seed: u64,
    nodes: usize,
    seconds: f64,
    interrupted: bool,
    operations: u64,
    acknowledged_writes: u64,
    unknown: u64,
    not_done: u64,
    refused_by_full_disk: u64,
    /// Number of keys whose history became invalid with the last read, because an acknowledged
    /// write was lost or a refused one took effect.
    lost_acknowledged_writes: usize,
    faults: BTreeMap<Kind, u64>,
    ttls_measured: u64,
    rollbacks_noticed: u64,
    skipped: Vec<String>,
    longest_unavailability_s: f64,
    longest_unavailability_with_majority_s: f64,
    keys_linearizable: usize,
    keys_inconclusive: usize,
    keys_violated: Vec<String>,
    collections: Totals,
    /// Results of the program `bank`; `None` if the load was single keys.
    transactions: Option<Figures>,
    violations: Vec<String>,
}

impl Summary {
    pub(crate) fn of(
        shared: &Shared,
        director: &Director,
        seed: u64,
        arguments: &Arguments,
        lasted: Duration,
        (skipped, interrupted, transactions): (Vec<String>, bool, Option<Figures>),
    ) -> Self {
        let counts = shared.recorder.counts();
        let unavailable = shared.recorder.unavailable();
        let verdicts = locked(&shared.verdicts);
        let violated = verdicts.impossible().into_iter();
        Self {
            seed,
            nodes: arguments.nodes,
            seconds: lasted.as_secs_f64(),
            interrupted,
            operations: counts.answered + counts.unknown + counts.not_done,
            acknowledged_writes: counts.acknowledged_writes,
            unknown: counts.unknown,
            not_done: counts.not_done,
            refused_by_full_disk: shared.refused_by_full_disk.load(Ordering::Relaxed),
            lost_acknowledged_writes: verdicts.lost,
            faults: director.injected.clone(),
            ttls_measured: director.ttls_measured,
            rollbacks_noticed: director.rollbacks_noticed,
            skipped,
            longest_unavailability_s: unavailable.longest.as_secs_f64(),
            longest_unavailability_with_majority_s: unavailable.longest_with_majority.as_secs_f64(),
            keys_linearizable: verdicts.count(Verdict::Linearizable),
            keys_inconclusive: verdicts.count(Verdict::Inconclusive),
            keys_violated: violated.map(name).collect(),
            collections: *locked(&shared.collections),
            transactions,
            violations: shared.violations(),
        }
    }

    /// Returns descriptions of all violations, and of reasons why the run has tested too little.
    pub(crate) fn findings(&self) -> Vec<String> {
        let mut findings = self.violations.clone();
        if self.faults.values().sum::<u64>() == 0 {
            findings.push("no fault was injected, so the run has tested nothing".into());
        }
        match self.transactions {
            None if self.keys_linearizable == 0 || self.collections.changes == 0 => {
                findings.push(
                    "no history or no collection was checked, so the run has tested too little"
                        .into(),
                );
            }
            Some(figures) if figures.transfers == 0 || figures.looks == 0 => {
                findings
                    .push("no transfer or read succeeded, so the run has tested nothing".into());
            }
            _ => {}
        }
        findings
    }

    /// Writes the results as JSON.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(self).map_err(std::io::Error::from);
        text.and_then(|text| std::fs::write(path, text + "\n"))
            .map_err(doing(format!("write {}", path.display())))
    }
}

impl Summary {
    fn write_keys(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "operations: {}; writes acknowledged: {}; outcome unknown: {}; refused: {} ({} because of a full disk)",
            self.operations,
            self.acknowledged_writes,
            self.unknown,
            self.not_done,
            self.refused_by_full_disk
        )?;
        writeln!(
            f,
            "acknowledged writes lost: {}",
            self.lost_acknowledged_writes
        )?;
        writeln!(
            f,
            "histories: {} linearizable, {} inconclusive, {} violated {}",
            self.keys_linearizable,
            self.keys_inconclusive,
            self.keys_violated.len(),
            self.keys_violated.join(" ")
        )?;
        writeln!(
            f,
            "large collections: {} changes; {} complete reads with {} elements",
            self.collections.changes,
            self.collections.comparisons,
            self.collections.compared_elements
        )?;
        writeln!(
            f,
            "longest time without an acknowledged write: {:.2} s; while a majority of the nodes worked normally: {:.2} s",
            self.longest_unavailability_s, self.longest_unavailability_with_majority_s
        )
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cut_short = if self.interrupted {
            ", interrupted"
        } else {
            ""
        };
        writeln!(
            f,
            "seed {}, {} nodes, {:.0} s{cut_short}",
            self.seed, self.nodes, self.seconds
        )?;
        match &self.transactions {
            None => self.write_keys(f)?,
            Some(figures) => writeln!(
                f,
                "transfers: {}, of unknown outcome: {}, wrongly reported as done: {}, not done: {}; looks: {}\n\
                 the checker saw {} committed, {} of them told by others only, and {} dependencies",
                figures.transfers,
                figures.unknown,
                figures.false_commits,
                figures.aborted,
                figures.looks,
                figures.committed,
                figures.told_by_others,
                figures.dependencies
            )?,
        }
        writeln!(
            f,
            "TTLs measured across a clock jump: {}",
            self.ttls_measured
        )?;
        writeln!(
            f,
            "nodes that stopped after a rollback: {}",
            self.rollbacks_noticed
        )?;
        writeln!(f, "faults: {}", self.faults.values().sum::<u64>())?;
        for kind in Kind::ALL {
            let count = self.faults.get(&kind).copied().unwrap_or_default();
            writeln!(f, "{count:>7}  {}", kind.text())?;
        }
        write!(
            f,
            "{} kinds skipped: {}",
            self.skipped.len(),
            self.skipped.join("; ")
        )
    }
}
