//! `compare`: proves a statement in every proof system that is built, and writes one page with the
//! costs.

mod circom;
mod measure;
mod page;
mod plot;
mod systems;

use std::fmt;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use crate::commands::CommandStatus;
use crate::error::CliError;
use crate::output::Output;
use crate::{paths, statements};
use measure::{Costs, Runner};
use systems::System;

pub(crate) const EXAMPLES: &str = "\
Examples:
  zk-prove compare                 # writes comparison.html
  zk-prove compare --out costs.md  # also plots/systems-*.svg

To include Circom, Noir, Halo2 and the zkVM, run these commands in the repository first:
  npm ci --prefix zk-projects && PATH=$PWD/zk-projects/node_modules/.bin:$PATH
  cargo xtask install --zkvm";

#[derive(Debug, Args)]
pub(crate) struct Compare {
    /// Page to write: Markdown if the name ends with .md, otherwise HTML that contains its plots
    #[arg(long, value_name = "FILE", default_value = "comparison.html")]
    out: PathBuf,
    /// Maximum number of runs of each command; the page shows the median. A command is not
    /// repeated after 10 seconds
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
}

/// A system and its costs.
#[derive(Debug, Serialize)]
struct Row {
    #[serde(flatten)]
    system: System,
    #[serde(flatten)]
    costs: Costs,
}

#[derive(Debug, Serialize)]
struct Comparison<'a> {
    page: &'a Path,
    machine: String,
    rows: Vec<Row>,
    /// For each system that is not built: how to build it.
    missing: Vec<String>,
}

impl fmt::Display for Comparison<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for row in page::summary(&self.rows) {
            let cells: Vec<_> = row[1..].iter().map(|cell| format!("{cell:>11}")).collect();
            writeln!(out, "{:<18} {}", row[0], cells.join(" "))?;
        }
        for missing in &self.missing {
            writeln!(out, "{missing}")?;
        }
        writeln!(out, "\nwrote {}", self.page.display())
    }
}

/// Measures all systems that are built, and writes the page.
pub(crate) fn run(arguments: &Compare, output: Output) -> Result<CommandStatus, CliError> {
    let directory = arguments.out.parent().unwrap_or(Path::new(""));
    paths::create_dir(directory)?;

    let input = statements::find(systems::STATEMENT)?.sample();
    let (systems, missing) = systems::built(&input)?;
    let mut rows = Vec::new();
    for system in systems {
        output.note(&format!("{}: creating keys, proving ...", system.name));
        let costs = Runner::new(&system, arguments.runs)?.measure()?;
        rows.push(Row { system, costs });
    }
    let comparison = Comparison {
        page: &arguments.out,
        machine: measure::machine(),
        rows,
        missing,
    };

    let blocks = page::blocks(&comparison);
    let text = if arguments.out.extension().is_some_and(|end| end == "md") {
        paths::create_dir(&directory.join(page::PLOTS))?;
        for (name, svg) in page::plot_files(&blocks) {
            paths::write(&directory.join(name), svg.as_bytes())?;
        }
        page::markdown(&blocks)
    } else {
        page::html(&blocks)
    };
    paths::write(&arguments.out, text.as_bytes())?;

    output.print(&comparison)
}
