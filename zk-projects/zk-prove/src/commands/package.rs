//! `js-package`: computes a witness or a proof for the JavaScript package, whose `native.js` starts
//! one process for each request.
//!
//! Secrets travel only through standard input and output. The input is a public file, whose length
//! is an argument, and then the secret part. The exit code says how the request ended:
//!
//! | status | the package |
//! |---|---|
//! | 0 | reads the result from standard output |
//! | [`REJECTED`] | throws the message on standard error |
//! | any other | repeats the work in WebAssembly |

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::{env, process, thread};

use application::checked_keys;
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use circom::{Calculator, Limits, read_inputs};
use clap::Subcommand;
use proof::files::json::{write_proof, write_public};
use proof::files::wtns;
use proof::files::zkey::KeyFile;
use proof::key::ReadError;
use proof::prove::split::read_scalars;
use proof::prove::{ProveError, prove_from_file};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use zeroize::Zeroizing;

use super::CommandStatus;
use crate::error::CliError;
use crate::{output, paths};

/// The name and version of this protocol. The package sends no secret to a program that prints
/// anything else.
const PROTOCOL: &str = "keyproof-prover 1";
/// Exit code for an unusable key, or a witness that does not satisfy its circuit.
pub(crate) const REJECTED: u8 = 5;

const SCALAR_BYTES: usize = 32;

#[derive(Debug, Subcommand)]
pub(crate) enum Request {
    /// Print the name and version of the protocol
    Protocol,
    /// Read a witness generator and its input in JSON, and write a .wtns file. The circuit's log
    /// goes to standard error
    Witness {
        /// Length of the witness generator
        #[arg(long)]
        wasm_bytes: usize,
    },
    /// Read a proving key and the little-endian value of each wire, and write the proof with its
    /// public signals
    Prove {
        /// Length of the proving key
        #[arg(long, default_value_t = 0)]
        zkey_bytes: usize,
        /// Proving key to use instead of one on standard input
        #[arg(long, conflicts_with = "zkey_bytes")]
        zkey: Option<PathBuf>,
        /// Number of wires
        #[arg(long)]
        wires: usize,
    },
}

/// Ends this process as soon as its standard output has lost its reader, if the package has started
/// it. Unlike a signal for the parent's death, this also notices the end of a worker thread.
pub(crate) fn end_with_caller() {
    let is_request = env::args_os()
        .nth(1)
        .is_some_and(|command| command == "js-package");
    if !is_request && env::var_os("KEYPROOF_PACKAGE").is_none() {
        return;
    }

    thread::spawn(|| {
        let stdout = io::stdout();
        let mut polled = [PollFd::new(&stdout, PollFlags::HUP)];
        if retry_on_intr(|| poll(&mut polled, None)).is_ok() {
            process::exit(1);
        }
    });
}

pub(super) fn run(request: Request) -> Result<CommandStatus, CliError> {
    match request {
        Request::Protocol => output::text(PROTOCOL),
        Request::Witness { wasm_bytes } => witness(&read_input(wasm_bytes)?),
        Request::Prove {
            zkey_bytes,
            zkey,
            wires,
        } => {
            let key = read_input(zkey_bytes)?;
            let values = Zeroizing::new(read_input(wires.saturating_mul(SCALAR_BYTES))?);
            let wires =
                read_scalars(&values, wires).map_err(|error| unusable("wtns", &error.problem))?;
            drop(values);

            match zkey {
                Some(path) => {
                    let file = paths::map(&path)?;
                    prove(&file, &|range| file.release(range), &wires)
                }
                None => prove(&key, &drop, &wires),
            }
        }
    }
}

/// Reads exactly `length` bytes of standard input.
fn read_input(length: usize) -> Result<Vec<u8>, CliError> {
    let mut bytes = vec![0; length];
    let read = io::stdin().read_exact(&mut bytes);
    read.map_err(CliError::io("read", Path::new("-")))?;
    Ok(bytes)
}

/// Never rejects a request: the package's own run of the generator words each error.
fn witness(wasm: &[u8]) -> Result<CommandStatus, CliError> {
    let stdin = Path::new("-");
    let calculator = Calculator::new(wasm, Limits::default()).map_err(CliError::file(stdin))?;
    if !calculator.is_patched() {
        return Err(CliError::Misuse(
            "the generator's field library was not recognised, so Node.js runs it faster",
        ));
    }

    let inputs = read_inputs(&Zeroizing::new(paths::read(stdin)?));
    let inputs = inputs.map_err(CliError::file(stdin))?;
    let calculator = calculator.with_log(|line| command_line::print_to_stderr(line));
    let wires = calculator.witness(&inputs).map_err(CliError::file(stdin))?;

    // `Stdout` would search the bytes for line breaks, and keep the last ones in its buffer.
    let stdout = io::stdout().as_fd().try_clone_to_owned();
    let written = stdout.and_then(|stdout| wtns::write(&wires, File::from(stdout)));
    written.map_err(CliError::Output)?;
    Ok(CommandStatus::Done)
}

/// `release` gives the memory of a range of `key` back to the operating system.
fn prove(
    key: &[u8],
    release: &(dyn Fn(Range<usize>) + Sync),
    wires: &[Fr],
) -> Result<CommandStatus, CliError> {
    let key = KeyFile::parse(key).map_err(|error| unusable_key(error.into()))?;
    let key = key.with_release(release);
    checked_keys().check(&key).map_err(unusable_key)?;

    let proof = prove_from_file(&key, wires, &mut OsRng).map_err(|error| match error {
        ProveError::Key(error) => unusable_key(error),
        other => CliError::PackageRequest(other.to_string()),
    })?;

    let proof = write_proof(&proof);
    // The public values follow wire 0, which is the constant 1.
    let public = write_public(&wires[1..=key.num_public()]);
    output::text(&format!(r#"{{"proof":{proof},"publicSignals":{public}}}"#))
}

fn unusable_key(error: ReadError) -> CliError {
    match error {
        ReadError::Format(error) => unusable("zkey", &error.problem),
        ReadError::Key(error) => unusable("zkey", &error.to_string()),
    }
}

/// Words an error as the package does, for a file with the extension `kind`.
fn unusable(kind: &str, problem: &str) -> CliError {
    CliError::PackageRequest(format!("the .{kind} file cannot be used: {problem}"))
}
