//! The results of the measurements: samples of several runs, printed as tables of medians.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::PathBuf;

use serde::Serialize;

use super::data::Scale;
use super::error::{Result, cannot};
use super::job::Figures;
use super::machine::Machine;

/// The results of all comparisons that one command runs.
#[derive(Debug, Default)]
pub(crate) struct Results {
    json: Option<PathBuf>,
    sections: BTreeMap<String, Section>,
}

/// The results of one comparison, such as the comparison of the storage engines.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Section {
    pub(crate) machine: Machine,
    /// True if the measurements used the tiny sizes of the option `--quick`. The results then mean
    /// nothing.
    pub(crate) quick: bool,
    pub(crate) runs: usize,
    pub(crate) scale: Scale,
    /// Sizes that were measured, such as the number of a circuit's constraints.
    pub(crate) sizes: BTreeMap<String, f64>,
    /// Notes for the reader, for example about skipped measurements.
    pub(crate) notes: Vec<String>,
    pub(crate) samples: Vec<Sample>,
}

/// The results of one subject, such as an engine or a server, in one run.
#[derive(Debug, Serialize)]
pub(crate) struct Sample {
    run: usize,
    subject: String,
    figures: Figures,
}

/// Returns the name under which a section has the release archive's build of `subject`.
pub(crate) fn from_archive(subject: &str) -> String {
    format!("{subject} (archive)")
}

/// Returns the median, or `None` if there are no values.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    if values.is_empty() {
        return None;
    }

    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len().is_multiple_of(2) {
        Some(f64::midpoint(values[middle - 1], values[middle]))
    } else {
        Some(values[middle])
    }
}

/// Returns a percentile of the values in `sorted`, by the nearest-rank method: `share` is 0.99 for
/// the 99th percentile. Returns `None` if there are no values.
pub(crate) fn percentile(sorted: &[f64], share: f64) -> Option<f64> {
    let rank = (sorted.len() as f64 * share).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied()
}

impl Results {
    /// Creates an empty list of results. If `json` is set, the results are also written to this
    /// file.
    pub(crate) fn new(json: Option<PathBuf>) -> Self {
        Self {
            json,
            sections: BTreeMap::new(),
        }
    }

    /// Prints the results of a comparison, and writes the results of all comparisons so far to the
    /// JSON file.
    pub(crate) fn add(&mut self, name: &str, section: Section) -> Result<()> {
        println!("{}", section.table(name));
        self.sections.insert(name.to_owned(), section);

        let Some(path) = &self.json else {
            return Ok(());
        };
        let text = serde_json::to_string_pretty(&self.sections)?;
        std::fs::write(path, text + "\n").map_err(cannot(format!("write {}", path.display())))
    }

    /// Returns the results of the comparison `name`.
    pub(crate) fn section(&self, name: &str) -> Result<&Section> {
        let section = self.sections.get(name);
        section.ok_or_else(|| format!("{name} was not measured").into())
    }
}

impl Section {
    /// Adds the results of one subject, such as an engine or a server, in one run.
    pub(crate) fn add(&mut self, run: usize, subject: &str, figures: Figures) {
        self.samples.push(Sample {
            run,
            subject: subject.to_owned(),
            figures,
        });
    }

    /// Adds a note for the reader.
    pub(crate) fn note(&mut self, text: &str) {
        self.notes.push(text.to_owned());
    }

    /// Returns the values of `figure`, such as `get_per_s`, for one subject, such as an engine. The
    /// key is the number of the run.
    pub(crate) fn values(&self, subject: &str, figure: &str) -> BTreeMap<usize, f64> {
        self.samples
            .iter()
            .filter(|sample| sample.subject == subject)
            .filter_map(|sample| Some((sample.run, *sample.figures.get(figure)?)))
            .collect()
    }

    /// Returns the median of [`Self::values`], or `None` if there are none.
    pub(crate) fn median(&self, subject: &str, figure: &str) -> Option<f64> {
        median(self.values(subject, figure).into_values().collect())
    }

    /// Returns the median over all runs of the ratio `first / other` for `figure`, or `None` if
    /// there are no values. Taking the ratio within each run cancels load that slows down both
    /// subjects.
    pub(crate) fn ratio(&self, first: &str, other: &str, figure: &str) -> Option<f64> {
        let others = self.values(other, figure);
        let firsts = self.values(first, figure).into_iter();
        let ratios = firsts.filter_map(|(run, first)| Some(first / others.get(&run)?));
        median(ratios.collect())
    }

    /// Returns a Markdown table of medians: one row for each measured quantity, one column for each
    /// subject, such as an engine. The number in brackets is the ratio between the first
    /// column's value and this column's value.
    fn table(&self, name: &str) -> String {
        let Machine { commit, load, .. } = &self.machine;
        let mut text = format!(
            "## {name}: medians of {} runs, commit {commit}, load {load}\n",
            self.runs
        );
        for note in &self.notes {
            let _ = writeln!(text, "{note}");
        }

        // The columns keep the order in which the subjects were first measured.
        let mut subjects = Vec::<&str>::new();
        let mut figures = BTreeSet::new();
        for sample in &self.samples {
            if !subjects.contains(&&*sample.subject) {
                subjects.push(&sample.subject);
            }
            figures.extend(sample.figures.keys());
        }

        let _ = writeln!(text, "\n| | {} |", subjects.join(" | "));
        let _ = writeln!(text, "|---|{}", "---:|".repeat(subjects.len()));
        for figure in figures {
            let cells = subjects.iter().map(|subject| {
                let Some(median) = self.median(subject, figure) else {
                    return String::new();
                };
                let ratio = self.ratio(subjects[0], subject, figure);
                match ratio.filter(|ratio| ratio.is_finite() && *subject != subjects[0]) {
                    Some(ratio) => format!("{} ({ratio:.2}x)", short(median)),
                    None => short(median),
                }
            });
            let cells: Vec<_> = cells.collect();
            let _ = writeln!(text, "| {figure} | {} |", cells.join(" | "));
        }
        text
    }
}

/// Returns `value` as text with about four digits.
fn short(value: f64) -> String {
    match value.abs() {
        large if large >= 1000.0 => format!("{value:.0}"),
        medium if medium >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.8}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_correct_for_odd_and_even_counts() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(vec![]), None);
    }

    #[test]
    fn percentile_is_one_of_the_measured_values() {
        let values: Vec<_> = (1..=100).map(f64::from).collect();
        assert_eq!(percentile(&values, 0.99), Some(99.0));
        assert_eq!(percentile(&values, 0.5), Some(50.0));
        assert_eq!(percentile(&[7.0], 0.001), Some(7.0));
        assert_eq!(percentile(&[], 0.5), None);
    }

    #[test]
    fn table_shows_the_median_speed_ratio() {
        let mut section = Section::default();
        // In the second run, a disturbance halved the speed of both subjects.
        for (run, scale) in [(0, 1.0), (1, 0.5), (2, 1.0)] {
            for (subject, value) in [("ours", 300.0), ("theirs", 150.0)] {
                let figures = Figures::from([("puts_per_s".to_owned(), value * scale)]);
                section.add(run, subject, figures);
            }
        }
        let table = section.table("engine");
        assert!(
            table.contains("| puts_per_s | 300.00 | 150.00 (2.00x) |"),
            "{table}"
        );
    }
}
