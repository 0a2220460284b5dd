//! `audit`: searches circuits for faults that let a prover cheat.

mod compiler;
mod review;
mod sarif;
mod sources;
mod witness;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use application::Error;
use ark_bn254::Fr;
use circuit_audit::{
    AuditOptions, Environment, Finding, LocalSearch, Report, WitnessProgram, audit_in,
    read_templates,
};
use command_line::secrets;
use proof::files::wtns;
use proof::r1cs::R1cs;
use ptau::ceremony::Progress;
use serde::Serialize;
use zeroize::Zeroizing;
use zk_program::ProgramError;

use self::compiler::Project;
use self::review::{Accepted, SourceMap};
use self::sources::{Sources, is_circom};
use super::CommandStatus;
use crate::error::CliError;
use crate::formats::{curve_of, read_labelled_r1cs, read_names, read_witness};
use crate::output::{self, Output};
use crate::paths;
use crate::progress::Bar;
use crate::source::{self, Source};
use curves::CurveName;

const EXAMPLES: &str = "\
Examples:
  zk-prove audit my.circom
  zk-prove audit circuits --accepted accepted.txt --sarif audit.sarif
  zk-prove audit tree.circom --template 'Member(20)' --public root
  zk-prove audit my.r1cs --input input.json --second-wtns second.wtns
  zk-prove audit mixer
  zk-prove audit target/my.json --input Prover.toml

Exit codes:
  0  no finding and no undecided place, apart from accepted ones
  1  a fault or a suspicion
  2  an error, such as a circuit that does not compile
  4  an undecided place, or a search that could not run or finish
With several circuits, 2 takes precedence over 1, and 1 over 4.";

const HOW_TO_ACCEPT: &str = "to accept a result after a review, add the line `ID: REASON` to a file, and pass the file with --accepted";

const PROGRAM_NOT_RUN: &str = "the witness generator was not compared with the constraints: that needs the .sym file and the .wasm file of the same compilation, and all inputs as signals";

const NO_PRIVATE_INPUTS: &str = "the circuit declares no private inputs, so the audit reports its secrets as faults. In an arkworks circuit, mark them with `private_input` or `mark_private` from `gadgets::inputs`, and repeat the audit";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Audit {
    #[arg(help = format!("FILE.circom, or a directory with such files. {}", source::HELP), required = true)]
    circuits: Vec<PathBuf>,
    /// Template to audit in a file without a main component, such as 'Member(20)'
    #[arg(long, value_name = "NAME(PARAMETERS)")]
    template: Option<String>,
    /// Public inputs of the template, separated by commas
    #[arg(long, value_name = "NAMES", requires = "template")]
    public: Option<String>,
    /// Reviewed findings and undecided places, one `ID: REASON` on each line
    #[arg(long, value_name = "FILE")]
    accepted: Option<PathBuf>,
    /// Valid inputs as for `prove`, in addition to those that the audit finds itself. Use test
    /// values: findings show them. Default: NAME.input.json beside the circuit, if it exists
    #[arg(long, value_name = "FILE", group = "witness")]
    input: Option<PathBuf>,
    /// Valid witness of a .r1cs file, instead of --input
    #[arg(long, value_name = "FILE", group = "witness")]
    wtns: Option<PathBuf>,
    /// Symbol file from `circom --sym`. Default: the .sym file beside the .r1cs file
    #[arg(long, value_name = "FILE")]
    sym: Option<PathBuf>,
    /// Write the first witness of the first finding that has one to this new file
    #[arg(long, value_name = "FILE")]
    first_wtns: Option<PathBuf>,
    /// Write the second witness of that finding to this new file
    #[arg(long, value_name = "FILE")]
    second_wtns: Option<PathBuf>,
    /// Also write the report to this file as SARIF, for code scanning
    #[arg(long, value_name = "FILE")]
    sarif: Option<PathBuf>,
    /// Time limit per circuit, including compilation. After it, the audit reports partial results
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    time_limit: u32,
    /// Memory limit of a circuit's witness generator
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    memory_limit: u16,
    /// Include path for the .circom file; may be repeated. Each `node_modules` above the file is
    /// searched too
    #[arg(short, long, value_name = "DIRECTORY")]
    library: Vec<PathBuf>,
    /// Directory for circom's output files. They replace earlier ones, and do not match keys from
    /// another compilation
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

/// The result for one circuit.
#[derive(Serialize)]
struct Audited {
    file: String,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Outcome {
    Report(Box<Report>),
    Failed { error: String },
}

/// Runs the command. Prints its errors, because their exit code must differ from that of a fault.
pub(super) fn run(arguments: &Audit, output: Output) -> CommandStatus {
    audit_all(arguments, output).unwrap_or_else(|error| {
        command_line::print_to_stderr(format_args!("zk-prove: {error}"));
        CommandStatus::Failed
    })
}

fn audit_all(arguments: &Audit, output: Output) -> Result<CommandStatus, CliError> {
    let circuits = circuits(arguments)?;
    // The form of the output does not depend on the number of circuits in a directory.
    let is_list = circuits.len() > 1 || arguments.circuits.iter().any(|it| is_directory(it));
    let accepted = arguments.accepted.as_deref().map(Accepted::read);
    let accepted = accepted.transpose()?.unwrap_or_default();
    prepare_output_files(arguments)?;

    #[cfg(feature = "noir")]
    if !is_list
        && arguments.sarif.is_none()
        && arguments.accepted.is_none()
        && let Source::Noir(program) = Source::open(&circuits[0])?
    {
        refuse_r1cs_options(arguments)?;
        return super::noir::audit::run(&program, arguments.input.as_deref(), output);
    }

    let mut worst = CommandStatus::Done;
    let mut results = Vec::new();
    for path in &circuits {
        let file = sources::relative(path);
        if is_list && !output.json {
            let gap = if results.is_empty() { "" } else { "\n" };
            output::text(&format!("{gap}==> {file}"))?;
        }

        let outcome = match audit_circuit(path, arguments, &accepted) {
            Ok(report) => {
                worst = worst.max(status(&report));
                if !output.json {
                    output.print(&report)?;
                }
                Outcome::Report(Box::new(report))
            }
            Err(error) => {
                worst = CommandStatus::Failed;
                command_line::print_to_stderr(format_args!("zk-prove: {error}"));
                Outcome::Failed {
                    error: error.to_string(),
                }
            }
        };
        results.push(Audited { file, outcome });
    }

    if let Some(path) = &arguments.sarif {
        paths::write(
            path,
            format!("{:#}\n", sarif::document(&results)).as_bytes(),
        )?;
    }
    if output.json {
        let all = serde_json::json!(results);
        output::text(&format!("{:#}", if is_list { &all } else { &all[0] }))?;
    }
    Ok(worst)
}

/// Returns the circuits that the arguments name, at least one. Checks that the options fit them.
fn circuits(arguments: &Audit) -> Result<Vec<PathBuf>, CliError> {
    let mut circuits = Vec::new();
    for path in &arguments.circuits {
        let found = if is_directory(path) {
            sources::circuits_in(path, &arguments.library)?
        } else {
            vec![path.clone()]
        };
        if found.is_empty() {
            let path = path.display();
            return Err(Error::new(format!(
                "{path} has no .circom file with a main component: pass a file and --template"
            ))
            .into());
        }
        circuits.extend(found);
    }

    let needs_source = arguments.out.is_some() || arguments.template.is_some();
    if needs_source && (circuits.len() > 1 || !is_circom(&circuits[0])) {
        return Err(CliError::Misuse(
            "--out and --template need a single .circom file",
        ));
    }
    if circuits.len() > 1 {
        refuse_r1cs_options(arguments)?;
        if arguments.input.is_some() {
            return Err(CliError::Misuse(
                "--input needs a single circuit: put NAME.input.json beside each NAME.circom",
            ));
        }
    }
    Ok(circuits)
}

/// Returns whether an argument names a directory. A built-in name takes precedence.
fn is_directory(argument: &Path) -> bool {
    argument.is_dir() && crate::statements::find(&argument.to_string_lossy()).is_err()
}

fn refuse_r1cs_options(arguments: &Audit) -> Result<(), CliError> {
    let options = [
        &arguments.wtns,
        &arguments.sym,
        &arguments.first_wtns,
        &arguments.second_wtns,
    ];
    if options.into_iter().any(Option::is_some) {
        return Err(CliError::Misuse(
            "--wtns, --sym, --first-wtns and --second-wtns need a single .r1cs or .circom file",
        ));
    }
    Ok(())
}

/// The audit of one circuit.
struct Job<'a> {
    arguments: &'a Audit,
    /// The file that the user has named.
    path: &'a Path,
    /// The first part of each id.
    name: String,
    sources: Sources,
    deadline: Instant,
}

fn audit_circuit(path: &Path, arguments: &Audit, accepted: &Accepted) -> Result<Report, CliError> {
    let source_file = path.with_extension("circom");
    let project = Project::new(&source_file, &arguments.library);
    let file = sources::relative(path);
    let job = Job {
        arguments,
        path,
        name: match &arguments.template {
            Some(template) => format!("{file}:{}", template.replace(' ', "")),
            None => file,
        },
        sources: Sources::read(&source_file, &project.libraries),
        deadline: Instant::now() + Duration::from_secs(arguments.time_limit.into()),
    };

    let mut report = if is_circom(path) {
        let temporary = paths::temporary_directory()?;
        let directory = arguments.out.as_deref().unwrap_or(temporary.path());
        paths::create_dir(directory)?;
        let component = main_component(&job)?;
        audit_r1cs(
            &project.compile(component.as_deref(), directory, job.deadline)?,
            &job,
        )?
    } else {
        match Source::open(path)? {
            Source::R1cs(path) => audit_r1cs(&path, &job)?,
            Source::BuiltIn(statement) => {
                refuse_r1cs_options(arguments)?;
                let program = statement.program()?;
                let example = || Ok(statement.sample().as_bytes().to_vec().into());
                let input = arguments.input.as_deref();
                let input = input.map_or_else(example, paths::read_private)?;
                let wires = program.witness(&input).map_err(ProgramError::Witness)?;

                let circuit = program.circuit().expect("a statement has its circuit");
                let options = statement.audit_options();
                audit(&circuit.r1cs, &options, Some(&wires), None, &job)?
            }
            #[cfg(feature = "noir")]
            Source::Noir(_) => {
                return Err(CliError::Misuse(
                    "a Noir program has its own report: audit it alone, without --sarif and --accepted",
                ));
            }
        }
    };

    accepted.apply(&job.name, &mut report);
    if report.is_complete() && status(&report) != CommandStatus::Done {
        report.notes.push(HOW_TO_ACCEPT.to_owned());
    }
    Ok(report)
}

/// Returns the declaration of the main component for `--template`.
fn main_component(job: &Job<'_>) -> Result<Option<String>, Error> {
    let file = job.path.display();
    match (&job.arguments.template, job.sources.main.is_some()) {
        (Some(_), true) => Err(Error::new(format!(
            "{file} already has a main component: leave out --template"
        ))),
        (Some(template), false) => {
            let public = job.arguments.public.as_ref();
            let public = public.map_or_else(String::new, |names| format!("{{public [{names}]}}"));
            Ok(Some(format!("component main {public} = {template};")))
        }
        (None, false) if !job.sources.templates.is_empty() => Err(Error::new(format!(
            "{file} has no main component: pass --template 'NAME(PARAMETERS)'"
        ))),
        (None, _) => Ok(None),
    }
}

fn status(report: &Report) -> CommandStatus {
    let has_findings = report
        .findings
        .iter()
        .any(|it| it.review.accepted.is_none());
    let has_gaps = report.gaps.iter().any(|it| it.review.accepted.is_none());
    if has_findings {
        CommandStatus::Rejected
    } else if has_gaps || !report.is_complete() {
        CommandStatus::Undecided
    } else {
        CommandStatus::Done
    }
}

/// Returns the cause and the remedy if findings may be missing.
fn why_incomplete(report: &Report) -> Option<&'static str> {
    if report.timed_out {
        Some("the audit has not finished, so findings may be missing: raise --time-limit")
    } else if report.local_search == LocalSearch::NotTried {
        Some(
            "the audit found no valid inputs, and has not searched for faults that need them: pass --input or --wtns, or put NAME.input.json beside the circuit",
        )
    } else {
        None
    }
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
    job: &Job<'_>,
) -> Result<Report, CliError> {
    let bar = Bar::new();
    let environment = Environment {
        program,
        deadline: Some(job.deadline),
        progress: Some(&|step, done, total| bar.report(step, done, total)),
    };
    let mut report = audit_in(&environment, circuit, options, witness)?;

    SourceMap::new(circuit, options, &job.sources).annotate(&job.name, &mut report);
    report
        .notes
        .extend(why_incomplete(&report).map(str::to_owned));
    Ok(report)
}

fn audit_r1cs(path: &Path, job: &Job<'_>) -> Result<Report, CliError> {
    let arguments = job.arguments;
    if curve_of(&[path]) != CurveName::Bn254 {
        let problem = "the audit's rules are for BN254 only: compile the circuit with `--prime bn128`. Their findings then hold for that field";
        return Err(application::Error::file(path)(problem).into());
    }
    let (circuit, labels) = read_labelled_r1cs(path)?;
    let usual_input = job.path.with_extension("input.json");
    let witness = match (&arguments.input, &arguments.wtns) {
        (Some(input), _) => Some(witness::for_input(path, input, job)?),
        (_, Some(wtns)) => Some(read_witness(wtns)?),
        _ if usual_input.exists() => Some(witness::for_input(path, &usual_input, job)?),
        _ => None,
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
        hints: job.sources.hints().filter(|_| is_circom(job.path)),
        is_template: arguments.template.is_some(),
        ..AuditOptions::default()
    };

    let program = witness::program(path, &circuit, &options.names, job)?;
    let witness = witness.as_deref().map(Vec::as_slice);
    let program = program.as_ref().map(|run| run as &WitnessProgram<'_>);
    let mut report = audit(&circuit, &options, witness, program, job)?;

    let is_from_circom = !options.names.is_empty() || source::wasm_path(path).exists();
    if is_from_circom && report.is_complete() && !report.compared_with_program {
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

/// Returns the template of each wire, or `None` if `sym` or the witness generator that circom
/// writes beside `r1cs` cannot be read.
fn templates(r1cs: &Path, sym: &Path) -> Option<BTreeMap<u32, String>> {
    let wasm = paths::map(&source::wasm_path(r1cs)).ok()?;
    let sym = paths::map(sym).ok()?;
    let templates = circom::template_names(&wasm);
    Some(read_templates(&String::from_utf8_lossy(&sym), &templates))
}
