//! `groth16`: proves and verifies with the files of any circuit.

use std::fmt;
use std::path::Path;
use std::time::Instant;

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use circom::read_inputs;
use proof::files::wtns;
use proof::key::ProvingKey;
use proof::prove::Prover;
use proof::verify::Verifier;
use serde::Serialize;
use zeroize::Zeroizing;

use super::statement::{self, print_verdict};
use super::{Outcome, Written, milliseconds, remembered, write_proof};
use crate::args::Groth16;
use crate::args::keys::CircomProve;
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
        } => verify(&vkey, &public, &proof, output),
    }
}

#[derive(Serialize)]
struct ProveReport {
    #[serde(flatten)]
    written: Written,
    public_input_count: usize,
    loading_ms: f64,
    proving_ms: f64,
}

impl fmt::Display for ProveReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (proof, public) = (self.written.proof.display(), self.written.public.display());
        writeln!(out, "proved and verified: {proof}, {public}")?;
        let count = self.public_input_count;
        writeln!(out, "values that the key makes public: {count}")?;
        writeln!(
            out,
            "key {} ms, proof {} ms",
            self.loading_ms, self.proving_ms
        )
    }
}

#[derive(Serialize)]
struct WitnessReport<'a> {
    witness: &'a Path,
    wires: usize,
    milliseconds: f64,
}

impl fmt::Display for WitnessReport<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (witness, wires) = (self.witness.display(), self.wires);
        writeln!(out, "{witness}: {wires} wires, {} ms", self.milliseconds)
    }
}

fn compute_witness(wasm: &Path, input: &Path) -> Result<Zeroizing<Vec<Fr>>, CliError> {
    let calculator = read_calculator(wasm)?;
    let document = Zeroizing::new(paths::read(input)?);
    let inputs = read_inputs(&document).map_err(CliError::file(input))?;
    let _spinner = Bar::spinner("computing the witness");
    calculator.witness(&inputs).map_err(CliError::file(wasm))
}

fn witness(wasm: &Path, input: &Path, wtns: &Path, output: Output) -> Result<Outcome, CliError> {
    let began = Instant::now();
    let wires = compute_witness(wasm, input)?;
    let took = began.elapsed();
    let mut bytes = Zeroizing::new(Vec::new());
    wtns::write(&wires, &mut *bytes).map_err(CliError::io("write", wtns))?;
    paths::refuse_existing(wtns)?;
    secrets::write_new(wtns, &bytes)?;
    output.print(&WitnessReport {
        witness: wtns,
        wires: wires.len(),
        milliseconds: milliseconds(took),
    })
}

fn prove(arguments: &CircomProve, output: Output) -> Result<Outcome, CliError> {
    let out = &arguments.out;
    let program = arguments.wasm.as_ref().zip(arguments.input.as_ref());
    match (&arguments.keys, &arguments.zkey, program, &arguments.wtns) {
        (Some(keys), _, Some((wasm, input)), _) => {
            let input = Zeroizing::new(paths::read(input)?);
            statement::prove(&read_calculator(wasm)?, keys, &input, out, output)
        }
        (_, Some(zkey), Some((wasm, input)), _) => {
            prove_witness(zkey, &compute_witness(wasm, input)?, out, output)
        }
        (_, Some(zkey), _, Some(wtns)) => {
            prove_witness(zkey, &formats::read_witness(wtns)?, out, output)
        }
        _ => unreachable!("the parser requires a key and a witness"),
    }
}

fn prove_witness(
    zkey: &Path,
    wires: &[Fr],
    out: &Path,
    output: Output,
) -> Result<Outcome, CliError> {
    let spinner = Bar::spinner("computing the proof");
    let began = Instant::now();
    let prover = Prover::with_subgroup_checked(read_checked(zkey)?)?;
    let loaded = Instant::now();
    let proof = prover.prove(wires, &mut OsRng)?;
    let proved = Instant::now();
    drop(spinner);
    let written = write_proof(out, &proof, prover.public(wires))?;
    output.print(&ProveReport {
        written,
        public_input_count: prover.public(wires).len(),
        loading_ms: milliseconds(loaded - began),
        proving_ms: milliseconds(proved - loaded),
    })
}

/// Reads a key and checks that its points are in the subgroup, unless this file was checked before.
fn read_checked(path: &Path) -> Result<ProvingKey, CliError> {
    let bytes = paths::map(path)?;
    let key = formats::parse_key(path, &bytes)?;
    let remembered = remembered();
    let digest = proof::digest::Digest::of(&bytes);
    if !remembered.contains(&digest) {
        key.check_subgroup()?;
        remembered.add(&digest);
    }
    Ok(key)
}

fn verify(vkey: &Path, public: &Path, proof: &Path, output: Output) -> Result<Outcome, CliError> {
    let (key, _) = formats::read_verifying_key(vkey)?;
    print_verdict(&Verifier::new(key)?, public, proof, None, output)
}
