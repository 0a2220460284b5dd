//! Tests of the commands for a user's own Circom circuit.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::{done, ends_with, json};

const PROVE: &str = "groth16 prove --wasm circuit.wasm --input input.json --keys keys";

/// Returns a directory with a compiled circuit, an input, and snarkjs' keys and proof for them.
fn circuit_files() -> TempDir {
    let place = TempDir::new().unwrap();
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proof/tests/golden/ranges");
    for file in fs::read_dir(golden).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), place.path().join(file.file_name())).unwrap();
    }
    place
}

#[test]
fn own_circuit_is_proved_with_two_commands() {
    let place = circuit_files();
    let at = place.path();
    assert!(done(at, "setup --r1cs circuit.r1cs --out keys").contains("insecure"));
    assert!(done(at, &format!("{PROVE} --out proof")).contains("insecure"));
    let read = |name| fs::read_to_string(at.join(name)).unwrap();
    assert_eq!(read("proof/public.json"), read("public.json"));
    let verify = "verify --keys keys --public public.json --json --proof";
    let verdict = json(&done(at, &format!("{verify} proof/proof.json")));
    assert_eq!(verdict["key"], "demo");
    // This proof was created with another key.
    ends_with(1, at, &format!("{verify} proof.json"));
}

#[test]
fn key_of_snarkjs_proves_from_an_input_file() {
    let place = circuit_files();
    let at = place.path();
    done(
        at,
        "groth16 prove --wasm circuit.wasm --input input.json final.zkey --out proof",
    );
    done(
        at,
        "groth16 verify verification_key.json public.json proof/proof.json",
    );
}

#[test]
fn prove_needs_exactly_one_key_and_one_witness() {
    let place = circuit_files();
    for arguments in [
        "final.zkey",
        "--keys keys",
        "--keys keys witness.wtns",
        "--wasm circuit.wasm --input input.json",
        "--wasm circuit.wasm final.zkey",
        "--wasm circuit.wasm --input input.json --keys keys final.zkey",
        "--wasm circuit.wasm --input input.json final.zkey witness.wtns",
    ] {
        ends_with(2, place.path(), &format!("groth16 prove {arguments}"));
    }
}
