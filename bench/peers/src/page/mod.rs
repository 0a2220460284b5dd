//! Writes the results into `docs/store/benchmarks.md`, and draws its plots.
//!
//! The page has its own text. This module replaces only the parts between two such lines:
//!
//! ```text
//!   <!-- bench: engine -->
//!   <!-- end -->
//! ```

mod format;
mod plot;
mod tables;

use std::fmt::Write;
use std::fs;
use std::path::Path;

use self::format::Unit;
use self::plot::Bar;
use self::tables::{HEADLINES, Row, TABLES, Table};
use crate::error::{Result, cannot};
use crate::machine::Machine;
use crate::report::{Results, Section, from_archive};

const PAGE: &str = "benchmarks.md";
const END_MARK: &str = "<!-- end -->";
/// The factor up to which a difference can be accidental.
const NOISE: f64 = 1.1;

/// Returns the names of the comparisons that the page needs.
pub(crate) fn sections() -> Vec<&'static str> {
    let mut sections = Vec::from_iter(TABLES.iter().map(|table| table.section));
    // The tables of one comparison follow each other.
    sections.dedup();
    sections
}

/// Reads the page from the directory `docs`, and writes it to the directory `target`, with new
/// tables and plots.
///
/// # Errors
/// Returns an error, and changes nothing, if a figure is missing.
pub(crate) fn write(
    results: &Results,
    machine: &Machine,
    docs: &Path,
    target: &Path,
) -> Result<()> {
    let path = docs.join(PAGE);
    let mut page = fs::read_to_string(&path).map_err(cannot(format!("read {}", path.display())))?;

    let headlines = headlines(results)?;
    replace(&mut page, "summary", &summary(&headlines))?;
    replace(&mut page, "machine", &machine.description())?;
    let mut plots = vec![("store".to_owned(), plot::svg(&headlines))];

    for table in &TABLES {
        let section = results.section(table.section)?;
        replace(&mut page, table.name, &table.markdown(section)?)?;
        if table.has_plot {
            let name = format!("store-{}", table.name);
            plots.push((name, plot::svg(&table.bars(section)?)));
        }
    }

    let plots_dir = target.join("plots");
    fs::create_dir_all(&plots_dir).map_err(cannot("create the directory of the plots"))?;
    for (name, svg) in plots {
        let path = plots_dir.join(name).with_extension("svg");
        fs::write(&path, svg).map_err(cannot(format!("write {}", path.display())))?;
    }

    let path = target.join(PAGE);
    fs::write(&path, page).map_err(cannot(format!("write {}", path.display())))?;
    eprintln!("bench: wrote {}", path.display());
    Ok(())
}

/// Replaces the part `name` of `page` by `content`.
fn replace(page: &mut String, name: &str, content: &str) -> Result<()> {
    let mark = format!("<!-- bench: {name} -->");
    let missing = || format!("the page lacks the line `{mark}`, or a later `{END_MARK}`");

    let start = page.find(&mark).ok_or_else(missing)? + mark.len();
    let len = page[start..].find(END_MARK).ok_or_else(missing)?;
    page.replace_range(start..start + len, &format!("\n\n{content}\n"));
    Ok(())
}

/// Returns the most important comparisons, our largest lead first.
fn headlines(results: &Results) -> Result<Vec<Bar>> {
    let mut bars = Vec::new();
    for headline in &HEADLINES {
        let section = results.section(headline.section)?;
        let [ours, peer] = headline.subjects;
        bars.push(Bar {
            label: format!("{}, vs {peer}", headline.label),
            lead: lead(section, ours, peer, headline.figure)?,
        });
    }

    bars.sort_by(|a, b| b.lead.total_cmp(&a.lead));
    Ok(bars)
}

/// Lists where we lead, where we lose, and where the difference can be accidental.
fn summary(headlines: &[Bar]) -> String {
    let groups = [
        ("We lead", NOISE..f64::INFINITY),
        ("We lose", 0.0..1.0 / NOISE),
        ("About equal", 1.0 / NOISE..NOISE),
    ];

    let mut lists = Vec::new();
    for (title, leads) in groups {
        let bars = headlines.iter().filter(|bar| leads.contains(&bar.lead));
        let item = |bar: &Bar| format!("- {}: {}\n", bar.label, format::factor(bar.lead));
        let items = String::from_iter(bars.map(item));
        if !items.is_empty() {
            lists.push(format!("**{title}:**\n\n{items}"));
        }
    }
    lists.join("\n")
}

/// Returns the factor by which `ours` is better than `peer`. Below 1, it is worse.
fn lead(section: &Section, ours: &str, peer: &str, figure: &str) -> Result<f64> {
    let ratio = section.ratio(ours, peer, figure);
    let ratio = ratio.ok_or_else(|| format!("{figure} was not measured for {ours} and {peer}"))?;
    Ok(match Unit::of(figure) {
        Unit::PerSecond => ratio,
        _ => 1.0 / ratio,
    })
}

/// Returns the `text` of `subject`, followed by that of its build in the release archive if that
/// was measured too.
fn for_each_build(
    section: &Section,
    subject: &str,
    figure: &str,
    text: impl Fn(&str) -> Result<String>,
) -> Result<String> {
    let archive = from_archive(subject);
    match section.median(&archive, figure) {
        Some(_) => Ok(format!("{} → {}", text(subject)?, text(&archive)?)),
        None => text(subject),
    }
}

impl Table {
    fn markdown(&self, section: &Section) -> Result<String> {
        let subjects = [self.ours, self.peers].concat();
        let mut text = format!("| {} | {} |\n", self.heading, subjects.join(" | "));
        let _ = writeln!(text, "|---|{}", "--:|".repeat(subjects.len()));

        for row in self.rows {
            let mut cells = Vec::new();
            for subject in &subjects {
                cells.push(self.cell(section, row, subject)?);
            }
            let _ = writeln!(text, "| {} | {} |", row.label, cells.join(" | "));
        }
        Ok(text)
    }

    /// Returns the median of each build of a subject. That of a peer is followed by the lead of
    /// each of our builds.
    fn cell(&self, section: &Section, row: &Row, subject: &str) -> Result<String> {
        let figure = row.figure;
        let values = for_each_build(section, subject, figure, |build| {
            let median = section.median(build, figure);
            let median = median.ok_or_else(|| format!("{figure} was not measured for {build}"))?;
            Ok(Unit::of(figure).format(median))
        })?;
        if self.ours.contains(&subject) {
            return Ok(values);
        }

        let leads = for_each_build(section, self.ours[0], figure, |build| {
            lead(section, build, subject, figure).map(format::factor)
        })?;
        Ok(format!("{values} ({leads})"))
    }

    /// Returns our lead over the first peer in each row.
    fn bars(&self, section: &Section) -> Result<Vec<Bar>> {
        let peer = self.peers[0];
        let bar = |row: &Row| {
            Ok(Bar {
                label: format!("{}, vs {peer}", row.label),
                lead: lead(section, self.ours[0], peer, row.figure)?,
            })
        };
        self.rows.iter().map(bar).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::tables::row;
    use super::*;
    use crate::job::figures;

    const TABLE: Table = Table {
        name: "test",
        section: "test",
        heading: "load",
        ours: &["ours"],
        peers: &["theirs"],
        rows: &[row("rate", "get_per_s"), row("wait", "wait_s")],
        has_plot: false,
    };

    #[test]
    fn a_factor_above_one_is_a_lead_for_rates_and_for_times() {
        let mut section = Section::default();
        section.add(0, "ours", figures([("get_per_s", 3e3), ("wait_s", 0.002)]));
        section.add(
            0,
            "theirs",
            figures([("get_per_s", 1e3), ("wait_s", 0.001)]),
        );

        let table = TABLE.markdown(&section).unwrap();
        assert!(
            table.contains("| rate | 3.0 k/s | 1.0 k/s (3.0×) |"),
            "{table}"
        );
        assert!(
            table.contains("| wait | 2.0 ms | 1.0 ms (0.50×) |"),
            "{table}"
        );
    }

    #[test]
    fn the_archive_shares_the_cells_of_the_plain_build() {
        let mut section = Section::default();
        for (subject, rate) in [("ours", 3e3), (&from_archive("ours"), 4e3), ("theirs", 1e3)] {
            section.add(0, subject, figures([("get_per_s", rate), ("wait_s", 1.0)]));
        }

        let table = TABLE.markdown(&section).unwrap();
        let expected = "| rate | 3.0 k/s → 4.0 k/s | 1.0 k/s (3.0× → 4.0×) |";
        assert!(table.contains(expected), "{table}");
    }

    #[test]
    fn a_missing_peer_is_an_error() {
        let mut section = Section::default();
        section.add(0, "ours", figures([("get_per_s", 3e3), ("wait_s", 0.002)]));
        assert!(TABLE.markdown(&section).is_err());
    }

    #[test]
    fn only_the_marked_part_is_replaced() {
        let mut page = "a <!-- bench: x -->old<!-- end --> b <!-- end -->".to_owned();
        replace(&mut page, "x", "new\n").unwrap();
        assert_eq!(
            page,
            "a <!-- bench: x -->\n\nnew\n\n<!-- end --> b <!-- end -->"
        );
    }

    #[test]
    fn the_page_has_a_place_for_each_table() {
        let mut page =
            fs::read_to_string(test_support::root().join("docs/store/benchmarks.md")).unwrap();
        let names = TABLES.iter().map(|table| table.name);
        for name in names.chain(["summary", "machine"]) {
            replace(&mut page, name, "").unwrap();
        }
    }
}
