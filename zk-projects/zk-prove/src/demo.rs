//! `demo`: runs every application from key to contract, on a temporary local EVM.

use std::fmt;
use std::path::Path;

use application::{CheckedKeyCache, DemoReport, Devnet};
use serde::Serialize;

use crate::applications::{self, Entry};
use crate::commands::Outcome;
use crate::error::CliError;
use crate::output::Output;

#[derive(Serialize)]
struct Table(Vec<DemoReport>);

impl fmt::Display for Table {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "{:<18} {:>11} {:>9} {:>10} {:>9} {:>10}  {:<9} gas",
            "application",
            "constraints",
            "setup ms",
            "witness ms",
            "prove ms",
            "verify ms",
            "contract"
        )?;
        for row in &self.0 {
            let gas: Vec<String> = row.gas.iter().map(ToString::to_string).collect();
            writeln!(
                out,
                "{:<18} {:>11} {:>9.1} {:>10.1} {:>9.1} {:>10.1}  {:<9} {}",
                row.application,
                row.constraints,
                row.setup_ms,
                row.witness_ms,
                row.proving_ms,
                row.verifying_ms,
                if row.accepted { "accepted" } else { "REFUSED" },
                gas.join(", ")
            )?;
        }
        writeln!(out, "\nAttacks on the contracts:")?;
        for row in &self.0 {
            for attack in &row.attacks {
                let outcome = if attack.refused {
                    "refused"
                } else {
                    "SUCCEEDED"
                };
                writeln!(
                    out,
                    "  {outcome:<10} {:<18} {}",
                    row.application, attack.attempt
                )?;
            }
        }
        writeln!(
            out,
            "\nThe keys of this demo are insecure: the person who creates a key alone can forge proofs."
        )
    }
}

/// Runs the demo of the application `app`, or all demos if `app` is `None`.
pub(crate) fn run(app: Option<&str>, output: Output) -> Result<Outcome, CliError> {
    let chosen: Vec<_> = applications::all()
        .iter()
        .map(|Entry(application, statements)| match statements.first() {
            Some(statement) => (statement.name().to_owned(), application),
            None => (application.command().get_name().to_owned(), application),
        })
        .filter(|(name, _)| app.is_none_or(|app| app == *name))
        .collect();
    if chosen.is_empty() {
        return Err(CliError::UnknownStatement(
            app.unwrap_or_default().to_owned(),
        ));
    }
    let directory =
        tempfile::tempdir().map_err(CliError::io("create", Path::new("a directory")))?;
    let mut devnet = Devnet::open(directory.path(), CheckedKeyCache::disabled(), None)?;
    let mut rows = Vec::new();
    for (name, application) in chosen {
        if let (Err(missing), None) = (application.check_demo(), app) {
            output.note(&format!("{name}: skipped, because {missing}"));
            continue;
        }
        output.note(&format!("{name}: running ..."));
        rows.push(application.demo(&mut devnet, directory.path())?);
    }
    let is_as_expected = rows.iter().all(DemoReport::is_as_expected);
    output.print(&Table(rows))?;
    Ok(Outcome::of(is_as_expected))
}
