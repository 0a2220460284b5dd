//! `audit`: searches a circuit for underconstrained signals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use circuit_audit::{AuditOptions, Report, audit, read_templates};
use proof::files::wtns;
use zeroize::Zeroizing;

use super::Outcome;
use crate::error::CliError;
use crate::formats::{read_labelled_r1cs, read_names, read_witness};
use crate::output::Output;
use crate::{paths, statements};

const EXAMPLES: &str = "\
Examples:
  zk-prove audit mixer
  zk-prove audit --r1cs my.r1cs --wtns my.wtns --second-wtns second.wtns

The exit code is 0 only if every signal is proved to be unique and there are no findings.";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Audit {
    /// Name of the statement, as in `zk-prove list`; or use --r1cs
    #[arg(required_unless_present = "r1cs")]
    app: Option<String>,
    /// Constraints of any circuit, a .r1cs file
    #[arg(long, value_name = "FILE", conflicts_with = "app")]
    r1cs: Option<PathBuf>,
    /// Valid witness, from which the audit searches for a second one. Use test values: findings
    /// show them
    #[arg(long, value_name = "FILE", requires = "r1cs")]
    wtns: Option<PathBuf>,
    /// Names of the signals, from `circom --sym`. Default: the .sym file beside the .r1cs file
    #[arg(long, value_name = "FILE", requires = "r1cs")]
    sym: Option<PathBuf>,
    /// Write the second witness, if one is found, to this new file
    #[arg(long, value_name = "FILE", requires = "wtns")]
    second_wtns: Option<PathBuf>,
}

pub(super) fn run(arguments: &Audit, output: Output) -> Result<Outcome, CliError> {
    let report = if let Some(path) = &arguments.r1cs {
        of_files(path, arguments)?
    } else {
        let app = statements::find(arguments.app.as_deref().unwrap_or_default())?;
        let (circuit, wires) = app.sampled()?;
        audit(&circuit, &app.audit_options(), Some(&wires))?
    };
    output.print(&report)?;
    Ok(Outcome::of(report.is_clean()))
}

fn of_files(path: &Path, arguments: &Audit) -> Result<Report, CliError> {
    if let Some(second) = &arguments.second_wtns {
        paths::refuse_existing(second)?;
    }
    let (circuit, labels) = read_labelled_r1cs(path)?;
    let witness = arguments.wtns.as_deref().map(read_witness).transpose()?;
    let mut notes = Vec::new();
    let beside = path.with_extension("sym");
    let names = match &arguments.sym {
        Some(sym) => read_names(sym, &labels)?,
        None if beside.exists() => read_names(&beside, &labels).unwrap_or_else(|error| {
            notes.push(format!("the signals have no names: {error}"));
            BTreeMap::new()
        }),
        None => BTreeMap::new(),
    };
    let sym = arguments.sym.as_ref().unwrap_or(&beside);
    let templates = templates(path, sym).filter(|_| !names.is_empty());
    let options = AuditOptions {
        names,
        templates: templates.unwrap_or_default(),
        removed_inputs: labels.private_inputs - circuit.private_inputs,
        ..AuditOptions::default()
    };
    let mut report = audit(&circuit, &options, witness.as_deref().map(Vec::as_slice))?;
    if let (Some(witness), Some(path)) = (&witness, &arguments.second_wtns)
        && let Some(second) = report
            .findings
            .iter()
            .find_map(|f| f.second_witness(witness))
    {
        let mut bytes = Zeroizing::new(Vec::new());
        wtns::write(&Zeroizing::new(second), &mut *bytes).map_err(CliError::io("write", path))?;
        secrets::write_new(path, &bytes)?;
        notes.push(format!(
            "the second witness is in {}. `zk-prove groth16 prove` creates a valid proof from it",
            path.display()
        ));
    }
    if arguments.sym.is_none() && !beside.exists() && !report.is_clean() {
        notes.push("to see the names of the signals, compile with `circom --sym`".to_owned());
    }
    report.notes.extend(notes);
    Ok(report)
}

/// Returns the template of each wire, or `None` if `sym` or the witness program that circom writes
/// beside `r1cs` cannot be read.
fn templates(r1cs: &Path, sym: &Path) -> Option<BTreeMap<u32, String>> {
    let name = r1cs.file_stem()?.to_str()?;
    let wasm = paths::map(&r1cs.with_file_name(format!("{name}_js/{name}.wasm"))).ok()?;
    let sym = paths::map(sym).ok()?;
    let templates = circom::template_names(&wasm);
    Some(read_templates(&String::from_utf8_lossy(&sym), &templates))
}
