//! `js-package`: computes a witness, a proof or a verdict for the JavaScript package, whose
//! `native.js` starts one process for each request.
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
use ark_std::rand::rngs::OsRng;
use circom::{Calculator, Limits, read_inputs_for};
use clap::Subcommand;
use curves::encoding::SCALAR_BYTES;
use curves::{Curve, Fr, with_curve};
use proof::files::json::{self, write_proof, write_public};
use proof::files::wtns;
use proof::files::zkey::KeyFile;
use proof::key::ReadError;
use proof::prove::split::read_scalars;
use proof::prove::{ProveError, prove_from_file};
use proof::verify::Verifier;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use zeroize::Zeroizing;

use super::CommandStatus;
use crate::error::CliError;
use crate::formats::curve_in;
use crate::{output, paths};

/// The name and version of this protocol. The package sends no secret to a program that prints
/// anything else.
const PROTOCOL: &str = "keyproof-prover 1";
/// Exit code for an unusable key, or a witness that does not satisfy its circuit.
pub(crate) const REJECTED: u8 = 5;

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
    /// Read a verification key, public signals and a proof in JSON, and write `true` or `false`
    Verify {
        /// Length of the verification key
        #[arg(long)]
        key_bytes: usize,
        /// Length of the public signals
        #[arg(long)]
        public_bytes: usize,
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
            let file = zkey.map(|path| paths::map(&path)).transpose()?;

            let release =
                |range: Range<usize>| file.iter().for_each(|file| file.release(range.clone()));
            let key = file.as_deref().unwrap_or(&key);
            with_curve!(curve_in(key), E => prove::<E>(key, &release, values))
        }
        Request::Verify {
            key_bytes,
            public_bytes,
        } => {
            let key = read_input(key_bytes)?;
            let public = read_input(public_bytes)?;
            let proof = paths::read(Path::new("-"))?;
            with_curve!(curve_in(&key), E => verify::<E>(&key, &public, &proof))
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

    let curve = calculator.curve().map_err(CliError::file(stdin))?;
    with_curve!(curve, E => write_witness::<E>(calculator))
}

fn write_witness<E: Curve>(calculator: Calculator) -> Result<CommandStatus, CliError> {
    let stdin = Path::new("-");
    let inputs = read_inputs_for::<Fr<E>>(&Zeroizing::new(paths::read(stdin)?));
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
fn prove<E: Curve>(
    key: &[u8],
    release: &(dyn Fn(Range<usize>) + Sync),
    values: Zeroizing<Vec<u8>>,
) -> Result<CommandStatus, CliError> {
    let wires = read_scalars(&values, values.len() / SCALAR_BYTES);
    let wires = wires.map_err(|error| unusable("wtns", &error.problem))?;
    drop(values);

    let key = KeyFile::<E>::parse_for(key).map_err(|error| unusable_key(error.into()))?;
    let key = key.with_release(release);
    checked_keys().check(&key).map_err(unusable_key)?;

    let proof = prove_from_file(&key, &wires, &mut OsRng).map_err(|error| match error {
        ProveError::Key(error) => unusable_key(error),
        other => CliError::PackageRequest(other.to_string()),
    })?;

    let proof = write_proof(&proof);
    // The public values follow wire 0, which is the constant 1.
    let public = write_public(&wires[1..=key.num_public()]);
    output::text(&format!(r#"{{"proof":{proof},"publicSignals":{public}}}"#))
}

/// Only an invalid key is an error.
fn verify<E: Curve>(key: &[u8], public: &[u8], proof: &[u8]) -> Result<CommandStatus, CliError> {
    let key = json::read_verifying_key_for::<E>(key);
    let key = key.map_err(|error| CliError::PackageRequest(error.to_string()))?;
    let verifier =
        Verifier::new(key).map_err(|error| CliError::PackageRequest(error.to_string()))?;

    let is_valid = match (json::read_public_for(public), json::read_proof_for(proof)) {
        (Ok(public), Ok(proof)) => verifier.verify(&public, &proof).is_ok(),
        _ => false,
    };
    output::text(&is_valid.to_string())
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
