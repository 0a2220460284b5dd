//! `audit`: searches a circuit for underconstrained signals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use circuit_audit::{AuditOptions, Report, audit, read_templates};
use program::ProgramError;
use proof::files::wtns;
use zeroize::Zeroizing;

use super::Outcome;
use super::groth16::compute_witness;
use crate::error::CliError;
use crate::formats::{read_labelled_r1cs, read_names, read_witness};
use crate::output::Output;
use crate::paths;
use crate::source::{self, Source};

const EXAMPLES: &str = "\
Examples:
  zk-prove audit mixer
  zk-prove audit my.r1cs --input input.json --second-wtns second.wtns
  zk-prove audit target/my.json --input Prover.toml

The exit code is 0 only if every signal is proved to be unique and there are no findings. For Noir, it is 0 unless the audit finds a fault.";

const NO_PRIVATE_INPUTS: &str = "the circuit declares no private inputs, so the audit reports its secrets as faults. In an arkworks circuit, mark them with `private_input` or `mark_private` from `gadgets::inputs`, and repeat the audit";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Audit {
    #[arg(help = source::HELP, required_unless_present = "r1cs")]
    circuit: Option<PathBuf>,
    /// CIRCUIT as an option
    #[arg(long, hide = true, conflicts_with = "circuit")]
    r1cs: Option<PathBuf>,
    /// Valid inputs as for `prove`, from which the audit searches for a second witness. Use test
    /// values: findings show them
    #[arg(long, value_name = "FILE", group = "witness")]
    input: Option<PathBuf>,
    /// Valid witness of a .r1cs file, instead of --input
    #[arg(long, value_name = "FILE", group = "witness")]
    wtns: Option<PathBuf>,
    /// Names of the signals, from `circom --sym`. Default: the .sym file beside the .r1cs file
    #[arg(long, value_name = "FILE")]
    sym: Option<PathBuf>,
    /// Write the second witness, if one is found, to this new file
    #[arg(long, value_name = "FILE", requires = "witness")]
    second_wtns: Option<PathBuf>,
}

pub(super) fn run(arguments: &Audit, output: Output) -> Result<Outcome, CliError> {
    let name = arguments.circuit.as_ref().or(arguments.r1cs.as_ref());
    let needs_r1cs = [&arguments.wtns, &arguments.sym, &arguments.second_wtns];
    let input = arguments.input.as_deref();
    let report = match Source::open(name.expect("the parser requires a circuit"))? {
        Source::R1cs(path) => audit_r1cs(&path, arguments)?,
        _ if needs_r1cs.iter().any(|option| option.is_some()) => {
            return Err(CliError::Misuse(
                "--wtns, --sym and --second-wtns need a .r1cs file",
            ));
        }
        Source::BuiltIn(statement) => {
            let program = statement.program()?;
            let example = || Ok(statement.sample().as_bytes().to_vec().into());
            let input = input.map_or_else(example, paths::read_private)?;
            let wires = program.witness(&input).map_err(ProgramError::Witness)?;
            let circuit = program.circuit().expect("a statement has its circuit");
            audit(&circuit.r1cs, &statement.audit_options(), Some(&wires))?
        }
        #[cfg(feature = "noir")]
        Source::Noir(program) => return super::noir::audit::run(&program, input, output),
    };
    output.print(&report)?;
    Ok(Outcome::of(report.is_clean()))
}

fn audit_r1cs(path: &Path, arguments: &Audit) -> Result<Report, CliError> {
    if let Some(second) = &arguments.second_wtns {
        paths::refuse_existing(second)?;
    }
    let (circuit, labels) = read_labelled_r1cs(path)?;
    let witness = match &arguments.input {
        Some(input) => Some(compute_witness(&source::require_wasm(path)?, input)?),
        None => arguments.wtns.as_deref().map(read_witness).transpose()?,
    };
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
    if labels.private_inputs == 0 && circuit.public_outputs == 0 && !report.is_clean() {
        notes.push(NO_PRIVATE_INPUTS.to_owned());
    }
    report.notes.extend(notes);
    Ok(report)
}

/// Returns the template of each wire, or `None` if `sym` or the witness program that circom writes
/// beside `r1cs` cannot be read.
fn templates(r1cs: &Path, sym: &Path) -> Option<BTreeMap<u32, String>> {
    let wasm = paths::map(&source::wasm_path(r1cs)).ok()?;
    let sym = paths::map(sym).ok()?;
    let templates = circom::template_names(&wasm);
    Some(read_templates(&String::from_utf8_lossy(&sym), &templates))
}
