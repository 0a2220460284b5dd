//! `groth16`: proves and verifies with the files of any circuit.

use std::path::Path;
use std::time::Instant;

use application::{checked_keys, milliseconds};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use command_line::secrets;
use proof::files::wtns;
use proof::key::Origin;
use proof::prove::{ProveError, prove_from_file};
use proof::verify::Verifier;
use serde_json::json;
use zeroize::Zeroizing;

use super::CommandStatus;
use super::statement::{print_verdict, save_proof};
use crate::args::Groth16;
use crate::args::keys::{Groth16Prove, ProofFiles};
use crate::error::CliError;
use crate::formats::{self, read_calculator};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;

pub(super) fn run(command: Groth16, output: Output) -> Result<CommandStatus, CliError> {
    match command {
        Groth16::Witness { wasm, input, wtns } => witness(&wasm, &input, &wtns, output),
        Groth16::Prove(arguments) => prove(&arguments, output),
        Groth16::Verify {
            vkey,
            public,
            proof,
        } => {
            let (key, _) = formats::read_verifying_key(&vkey)?;
            let verifier = Verifier::new(key)?;
            let files = ProofFiles { proof, public };
            print_verdict(&verifier, &files, Origin::Unknown, output)
        }
    }
}

fn compute_witness(wasm: &Path, input: &Path) -> Result<Zeroizing<Vec<Fr>>, CliError> {
    let calculator = read_calculator(wasm)?;
    let inputs = formats::read_input_signals(input)?;
    let _spinner = Bar::spinner("computing the witness");
    calculator.witness(&inputs).map_err(CliError::file(wasm))
}

fn witness(
    wasm: &Path,
    input: &Path,
    wtns: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let began = Instant::now();
    let wires = compute_witness(wasm, input)?;
    let time = milliseconds(began.elapsed());

    let mut bytes = Zeroizing::new(Vec::new());
    wtns::write(&wires, &mut *bytes).map_err(CliError::io("write", wtns))?;
    paths::refuse_existing(wtns)?;
    secrets::write_new(wtns, &bytes)?;

    let file = wtns.to_string_lossy();
    let wires = wires.len();
    let json = json!({ "witness": file, "wires": wires, "milliseconds": time });
    output.report(&format!("{file}: {wires} wires, {time} ms"), &json)
}

fn prove(arguments: &Groth16Prove, output: Output) -> Result<CommandStatus, CliError> {
    let wires = &match (&arguments.wtns, &arguments.wasm, &arguments.input) {
        (Some(wtns), ..) => formats::read_witness(wtns)?,
        (_, Some(wasm), Some(input)) => compute_witness(wasm, input)?,
        _ => unreachable!("the parser requires a witness or its program"),
    };

    let spinner = Bar::spinner("computing the proof");
    let began = Instant::now();
    let path = &arguments.zkey;
    let bytes = paths::map(path)?;
    let release = |range| bytes.release(range);
    let key = formats::parse_key_file(path, &bytes)?.with_release(&release);
    let checked = checked_keys().check_subgroup(&key);
    checked.map_err(CliError::file(path))?;
    let loaded = Instant::now();

    let proof = prove_from_file(&key, wires, &mut OsRng).map_err(|error| match error {
        ProveError::Key(error) => CliError::file(path)(error),
        other => other.into(),
    })?;
    let proved = Instant::now();
    drop(spinner);

    let count = key.public();
    // The public values follow wire 0, which is the constant 1.
    let [proof, public] = save_proof(&arguments.out, &proof, &wires[1..=count])?;

    let loading = milliseconds(loaded - began);
    let proving = milliseconds(proved - loaded);
    let text = format!(
        "proved and verified: {proof}, {public}\n\
         values that the key makes public: {count}\n\
         key {loading} ms, proof {proving} ms"
    );
    let json = json!({
        "proof": proof, "public": public, "public_input_count": count,
        "loading_ms": loading, "proving_ms": proving,
    });
    output.report(&text, &json)
}
