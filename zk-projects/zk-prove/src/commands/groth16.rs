//! `groth16`: proves and verifies with the files of any circuit.

use std::path::Path;
use std::time::Instant;

use application::{checked_keys, milliseconds};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use circom::read_inputs;
use proof::files::wtns;
use proof::key::{Origin, ProvingKey};
use proof::prove::Prover;
use proof::verify::Verifier;
use serde_json::json;
use zeroize::Zeroizing;

use super::Outcome;
use super::statement::{print_verdict, save_proof};
use crate::args::Groth16;
use crate::args::keys::{Groth16Prove, ProofFiles};
use crate::error::CliError;
use crate::formats::{self, read_calculator};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;

pub(super) fn run(command: Groth16, output: Output) -> Result<Outcome, CliError> {
    match command {
        Groth16::Witness { wasm, input, wtns } => witness(&wasm, &input, &wtns, output),
        Groth16::Prove(arguments) => prove(&arguments, output),
        Groth16::Verify {
            vkey,
            public,
            proof,
        } => {
            let verifier = Verifier::new(formats::read_verifying_key(&vkey)?.0)?;
            let files = ProofFiles { proof, public };
            print_verdict(&verifier, &files, Origin::Unknown, output)
        }
    }
}

pub(super) fn compute_witness(wasm: &Path, input: &Path) -> Result<Zeroizing<Vec<Fr>>, CliError> {
    let calculator = read_calculator(wasm)?;
    let document = Zeroizing::new(paths::read(input)?);
    let inputs = read_inputs(&document).map_err(CliError::file(input))?;
    let _spinner = Bar::spinner("computing the witness");
    calculator.witness(&inputs).map_err(CliError::file(wasm))
}

fn witness(wasm: &Path, input: &Path, wtns: &Path, output: Output) -> Result<Outcome, CliError> {
    let began = Instant::now();
    let wires = compute_witness(wasm, input)?;
    let time = milliseconds(began.elapsed());
    let mut bytes = Zeroizing::new(Vec::new());
    wtns::write(&wires, &mut *bytes).map_err(CliError::io("write", wtns))?;
    paths::refuse_existing(wtns)?;
    secrets::write_new(wtns, &bytes)?;
    let (file, wires) = (wtns.to_string_lossy(), wires.len());
    let json = json!({ "witness": file, "wires": wires, "milliseconds": time });
    output.report(&format!("{file}: {wires} wires, {time} ms"), &json)
}

fn prove(arguments: &Groth16Prove, output: Output) -> Result<Outcome, CliError> {
    let wires = &match (&arguments.wtns, &arguments.wasm, &arguments.input) {
        (Some(wtns), ..) => formats::read_witness(wtns)?,
        (_, Some(wasm), Some(input)) => compute_witness(wasm, input)?,
        _ => unreachable!("the parser requires a witness or its program"),
    };
    let spinner = Bar::spinner("computing the proof");
    let began = Instant::now();
    let prover = Prover::with_subgroup_checked(read_checked(&arguments.zkey)?)?;
    let loaded = Instant::now();
    let proof = prover.prove(wires, &mut OsRng)?;
    let proved = Instant::now();
    drop(spinner);
    let [proof, public] = save_proof(&arguments.out, &proof, prover.public(wires))?;
    let [loading, proving] = [loaded - began, proved - loaded].map(milliseconds);
    let count = prover.public(wires).len();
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

/// Reads a key and checks that its points are in the subgroup, unless this file was checked before.
fn read_checked(path: &Path) -> Result<ProvingKey, CliError> {
    let bytes = paths::map(path)?;
    let key = formats::parse_key(path, &bytes)?;
    let remembered = checked_keys();
    let digest = proof::digest::Digest::of(&bytes);
    if !remembered.contains(&digest) {
        key.check_subgroup()?;
        remembered.add(&digest);
    }
    Ok(key)
}
