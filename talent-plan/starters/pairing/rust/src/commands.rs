//! The commands that run your Groth16 on a real circuit. They write their results to the current
//! directory. You do not need to change this file.

use std::fs::{self, File};
use std::io::Read;

use ark_ff::PrimeField;
use serde_json::Value;

use crate::json::{Decode, Encode};
use crate::snarkjs::{self, Circuit};
use crate::types::*;
use crate::{Error, groth16, setup};

/// The file with both keys, in the form of json.rs.
const KEYS: &str = "keys.json";

/// Creates the keys of a circuit. The secrets never leave this process.
pub fn setup(circuit_path: &str) -> Result<(), Error> {
    let circuit = read_circuit(circuit_path)?;
    let secrets = Secrets {
        tau: random_number()?,
        alpha: random_number()?,
        beta: random_number()?,
        gamma: random_number()?,
        delta: random_number()?,
    };
    let mut keys = setup::setup(&circuit.constraints, circuit.input_count, &secrets);

    // The constraints are large as JSON, so `prove` reads them from the circuit's file again.
    keys.proving.constraints.clear();
    write(KEYS, &keys.encode())?;
    write("verification_key.json", &snarkjs::key(&keys.verifying))?;

    let count = circuit.constraints.len();
    println!("Wrote {KEYS} and verification_key.json for {count} constraints.");
    Ok(())
}

/// Creates a proof with new blinding numbers, and checks it with your verifier.
pub fn prove(circuit_path: &str, witness_path: &str) -> Result<(), Error> {
    let circuit = read_circuit(circuit_path)?;
    let witness = read(witness_path, snarkjs::parse_witness)?;
    if witness.len() != circuit.wire_count {
        return Err(format!("{witness_path} is not a witness of {circuit_path}").into());
    }

    let mut keys =
        read(KEYS, parse_keys).map_err(|error| format!("{error}; run `prover setup`"))?;
    if keys.verifying.public.len() + keys.proving.private.len() != circuit.wire_count {
        return Err(format!("{KEYS} belongs to another circuit; run `prover setup`").into());
    }
    keys.proving.constraints = circuit.constraints;

    let proof = groth16::prove(&keys.proving, &witness, random_number()?, random_number()?);
    let proof = proof.ok_or_else(|| format!("{witness_path} breaks a constraint"))?;
    let inputs = &witness[1..1 + circuit.input_count];
    if !groth16::verify_proof(&keys.verifying, inputs, &proof) {
        return Err("the proof is invalid; if the circuit has changed, run `prover setup`".into());
    }

    write("proof.json", &snarkjs::proof(&proof))?;
    write("public.json", &snarkjs::inputs(inputs))?;
    println!("Wrote proof.json and public.json.");
    Ok(())
}

/// Reads a circuit, and adds the constraint wire * 0 = 0 for each public wire, as snarkjs does.
/// A proof then depends on each public input, even if no other constraint uses it.
fn read_circuit(path: &str) -> Result<Circuit, Error> {
    let mut circuit = read(path, snarkjs::parse_circuit)?;
    for wire in 0..=circuit.input_count {
        let [mut a, b, c] = [(); 3].map(|()| vec![Fr::ZERO; circuit.wire_count]);
        a[wire] = Fr::ONE;
        circuit.constraints.push(Constraint { a, b, c });
    }
    Ok(circuit)
}

fn parse_keys(bytes: &[u8]) -> Result<Keys, Error> {
    Ok(Keys::decode(&serde_json::from_slice(bytes)?).ok_or("the keys are invalid")?)
}

/// Returns a secret number from the operating system's generator.
fn random_number() -> Result<Fr, Error> {
    // With twice as many bits as the prime, all remainders are almost equally likely.
    let mut bytes = [0; 64];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(Fr::from_le_bytes_mod_order(&bytes))
}

fn read<T>(path: &str, parse: fn(&[u8]) -> Result<T, Error>) -> Result<T, Error> {
    let bytes = fs::read(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    parse(&bytes).map_err(|error| format!("cannot use {path}: {error}").into())
}

fn write(path: &str, value: &Value) -> Result<(), Error> {
    fs::write(path, format!("{value:#}\n"))
        .map_err(|error| format!("cannot write {path}: {error}").into())
}
