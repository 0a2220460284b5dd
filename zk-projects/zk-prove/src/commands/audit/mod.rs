//! `audit`: searches a circuit for underconstrained signals.

mod compiler;
mod sarif;
mod witness;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ark_bn254::Fr;
use circuit_audit::{
    AuditOptions, Environment, Finding, LocalSearch, Report, WitnessProgram, audit_in,
    read_templates,
};
use command_line::secrets;
use program::ProgramError;
use proof::files::wtns;
use proof::r1cs::R1cs;
use ptau::ceremony::Progress;
use zeroize::Zeroizing;

use self::compiler::Sources;
use super::CommandStatus;
use crate::error::CliError;
use crate::formats::{read_labelled_r1cs, read_names, read_witness};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;
use crate::source::{self, Source};

const EXAMPLES: &str = "\
Examples:
  zk-prove audit my.circom --sarif audit.sarif
  zk-prove audit my.r1cs --input input.json --second-wtns second.wtns
  zk-prove audit mixer
  zk-prove audit target/my.json --input Prover.toml

The exit code is 0 only if every signal is proved to be unique, there are no findings or suspicions, and the audit has finished in time. For Noir, it is 0 unless the audit finds a fault.";

const PROGRAM_NOT_RUN: &str = "the witness program was not compared with the constraints: that needs the .sym file and the .wasm file of the same compilation, and all inputs as signals";

const NO_PRIVATE_INPUTS: &str = "the circuit declares no private inputs, so the audit reports its secrets as faults. In an arkworks circuit, mark them with `private_input` or `mark_private` from `gadgets::inputs`, and repeat the audit";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Audit {
    #[arg(help = format!("FILE.circom. {}", source::HELP), required_unless_present = "r1cs")]
    circuit: Option<PathBuf>,
    /// CIRCUIT as an option
    #[arg(long, hide = true, conflicts_with = "circuit")]
    r1cs: Option<PathBuf>,
    /// Valid inputs as for `prove`, from which the search for faults starts. Use test values:
    /// findings show them. Default: inputs that the audit finds itself
    #[arg(long, value_name = "FILE", group = "witness")]
    input: Option<PathBuf>,
    /// Valid witness of a .r1cs file, instead of --input
    #[arg(long, value_name = "FILE", group = "witness")]
    wtns: Option<PathBuf>,
    /// Names of the signals, from `circom --sym`. Default: the .sym file beside the .r1cs file
    #[arg(long, value_name = "FILE")]
    sym: Option<PathBuf>,
    /// Write the first witness of the first finding that has one to this new file
    #[arg(long, value_name = "FILE")]
    first_wtns: Option<PathBuf>,
    /// Write the second witness of that finding to this new file
    #[arg(long, value_name = "FILE")]
    second_wtns: Option<PathBuf>,
    /// Also write the report to this file, in the format SARIF for code scanning
    #[arg(long, value_name = "FILE")]
    sarif: Option<PathBuf>,
    /// Time after which the audit stops and reports what it knows. It includes the compilation
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    time_limit: u32,
    /// Directory with files that the .circom file includes; repeat for each one. Each
    /// `node_modules` above the file is used too
    #[arg(short, long, value_name = "DIRECTORY")]
    library: Vec<PathBuf>,
    /// Directory that keeps the files compiled from the .circom file. They replace earlier ones,
    /// and do not fit keys for another compilation
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

pub(super) fn run(arguments: &Audit, output: Output) -> Result<CommandStatus, CliError> {
    let deadline = Instant::now() + Duration::from_secs(arguments.time_limit.into());
    let name = arguments.circuit.as_ref().or(arguments.r1cs.as_ref());
    let name = name.expect("the parser requires a circuit");

    prepare_output_files(arguments)?;

    let sources = Sources::new(&name.with_extension("circom"), &arguments.library);
    let report = if name
        .extension()
        .is_some_and(|extension| extension == "circom")
    {
        let temporary = paths::temporary_directory()?;
        let directory = arguments.out.as_deref().unwrap_or(temporary.path());
        paths::create_dir(directory)?;
        audit_r1cs(&sources.compile(directory, deadline)?, arguments, deadline)?
    } else {
        let r1cs_options = [
            &arguments.wtns,
            &arguments.sym,
            &arguments.first_wtns,
            &arguments.second_wtns,
        ];
        let input = arguments.input.as_deref();

        match Source::open(name)? {
            _ if arguments.out.is_some() => {
                return Err(CliError::Misuse("--out needs a .circom file"));
            }
            Source::R1cs(path) => audit_r1cs(&path, arguments, deadline)?,
            _ if r1cs_options.into_iter().any(Option::is_some) => {
                return Err(CliError::Misuse(
                    "--wtns, --sym, --first-wtns and --second-wtns need a .r1cs or .circom file",
                ));
            }
            Source::BuiltIn(statement) => {
                let program = statement.program()?;
                let example = || Ok(statement.sample().as_bytes().to_vec().into());
                let input = input.map_or_else(example, paths::read_private)?;
                let wires = program.witness(&input).map_err(ProgramError::Witness)?;

                let circuit = program.circuit().expect("a statement has its circuit");
                let options = statement.audit_options();
                audit(&circuit.r1cs, &options, Some(&wires), None, deadline)?
            }
            #[cfg(feature = "noir")]
            Source::Noir(_) if arguments.sarif.is_some() => {
                return Err(CliError::Misuse(
                    "--sarif does not support Noir: use --json",
                ));
            }
            #[cfg(feature = "noir")]
            Source::Noir(program) => return super::noir::audit::run(&program, input, output),
        }
    };

    if let Some(path) = &arguments.sarif {
        let document = sarif::document(&report, name, &sources);
        paths::write(path, format!("{document:#}\n").as_bytes())?;
    }
    output.print(&report)?;
    Ok(CommandStatus::from_accepted(report.is_clean()))
}

/// Checks the output paths and creates their directories, so that a long audit is not wasted.
fn prepare_output_files(arguments: &Audit) -> Result<(), CliError> {
    let witness_files = arguments.first_wtns.iter().chain(&arguments.second_wtns);
    for path in witness_files.clone() {
        paths::refuse_existing(path)?;
    }
    if let Some(path) = &arguments.sarif {
        sarif::refuse_other_file(path)?;
    }

    for path in witness_files.chain(&arguments.sarif) {
        paths::create_dir(path.parent().unwrap_or(path))?;
    }
    Ok(())
}

/// Runs the audit with a progress bar.
fn audit(
    circuit: &R1cs,
    options: &AuditOptions,
    witness: Option<&[Fr]>,
    program: Option<&WitnessProgram<'_>>,
    deadline: Instant,
) -> Result<Report, CliError> {
    let bar = Bar::new();
    let environment = Environment {
        program,
        deadline: Some(deadline),
        progress: Some(&|step, done, total| bar.report(step, done, total)),
    };
    let mut report = audit_in(&environment, circuit, options, witness)?;

    if report.timed_out {
        report
            .notes
            .push("to finish the audit, raise --time-limit".to_owned());
    } else if report.local_search == LocalSearch::NotTried {
        let note = "the audit found no valid inputs, and has not searched for faults that need them: pass --input or --wtns";
        report.notes.push(note.to_owned());
    }
    Ok(report)
}

fn audit_r1cs(path: &Path, arguments: &Audit, deadline: Instant) -> Result<Report, CliError> {
    let (circuit, labels) = read_labelled_r1cs(path)?;
    let witness = match &arguments.input {
        Some(input) => Some(witness::for_input(path, input, deadline)?),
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

    let program = witness::program(path, &circuit, &options.names, deadline)?;
    let witness = witness.as_deref().map(Vec::as_slice);
    let program = program.as_ref().map(|run| run as &WitnessProgram<'_>);
    let mut report = audit(&circuit, &options, witness, program, deadline)?;

    let is_from_circom = !options.names.is_empty() || source::wasm_path(path).exists();
    let has_searched = report.local_search != LocalSearch::NotTried && !report.timed_out;
    if is_from_circom && has_searched && !report.compared_with_program {
        notes.push(PROGRAM_NOT_RUN.to_owned());
    }
    notes.extend(write_witnesses(&report, arguments)?);
    if arguments.sym.is_none() && !beside.exists() && !report.is_clean() {
        notes.push("to see the names of the signals, compile with `circom --sym`".to_owned());
    }
    if labels.private_inputs == 0 && circuit.public_outputs == 0 && !report.is_clean() {
        notes.push(NO_PRIVATE_INPUTS.to_owned());
    }

    report.notes.extend(notes);
    Ok(report)
}

/// Writes the witnesses of a finding, preferably of one that has two. Returns a note for each file.
fn write_witnesses(report: &Report, arguments: &Audit) -> Result<Vec<String>, CliError> {
    let with_witness = report
        .findings
        .iter()
        .filter(|finding| finding.witness.is_some());
    // `false` is less than `true`, so this is the first finding with changes, if there is one.
    let finding = with_witness.min_by_key(|finding| finding.changes.is_empty());
    let first = finding.and_then(|finding| finding.witness.as_deref().map(Vec::from));
    let second = finding.and_then(Finding::second_witness);

    let mut notes = Vec::new();
    for (name, path, witness) in [
        ("first", &arguments.first_wtns, first),
        ("second", &arguments.second_wtns, second),
    ] {
        let Some(path) = path else { continue };
        let file = path.display();
        let Some(witness) = witness.map(Zeroizing::new) else {
            notes.push(format!(
                "no finding has a {name} witness, so {file} was not written"
            ));
            continue;
        };

        let mut bytes = Zeroizing::new(Vec::new());
        wtns::write(&witness, &mut *bytes).map_err(CliError::io("write", path))?;
        secrets::write_new(path, &bytes)?;
        notes.push(format!(
            "the {name} witness is in {file}, as input for `zk-prove groth16 prove`"
        ));
    }
    Ok(notes)
}

/// Returns the template of each wire, or `None` if `sym` or the witness program that circom writes
/// beside `r1cs` cannot be read.
fn templates(r1cs: &Path, sym: &Path) -> Option<BTreeMap<u32, String>> {
    let wasm = paths::map(&source::wasm_path(r1cs)).ok()?;
    let sym = paths::map(sym).ok()?;
    let templates = circom::template_names(&wasm);
    Some(read_templates(&String::from_utf8_lossy(&sym), &templates))
}
