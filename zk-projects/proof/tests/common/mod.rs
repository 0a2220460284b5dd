//! Helpers for tests with golden files.

#![allow(dead_code, reason = "each test uses its own part")]

use std::fs;
use std::path::PathBuf;

use proof::files::{json, r1cs, wtns, zkey};

use super::E;
use super::ceremony::{Fr, GOLDEN};

pub(crate) type Proof = proof::verify::Proof<E>;
pub(crate) type ProvingKey = proof::key::ProvingKey<E>;
pub(crate) type R1cs = proof::r1cs::R1cs<E>;

/// The circuits that have golden files.
pub(crate) const CIRCUITS: [&str; 2] = ["multiplier", "ranges"];

/// Reads a golden file of a circuit.
pub(crate) fn golden(circuit: &str, file: &str) -> Vec<u8> {
    let path = PathBuf::from(GOLDEN).join(circuit).join(file);
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Reads the key of a circuit, with all its contributions.
pub(crate) fn key(circuit: &str) -> ProvingKey {
    zkey::read_for(&golden(circuit, "final.zkey")).unwrap()
}

/// Reads the witness that snarkjs computed for a circuit.
pub(crate) fn witness(circuit: &str) -> Vec<Fr> {
    wtns::read_for(&golden(circuit, "witness.wtns")).unwrap()
}

/// Reads the constraints of a circuit.
pub(crate) fn constraints(circuit: &str) -> R1cs {
    r1cs::read_for(&golden(circuit, "circuit.r1cs")).unwrap().0
}

/// Reads a proof that snarkjs created, and its public inputs.
pub(crate) fn proof_of_snarkjs(circuit: &str) -> (Proof, Vec<Fr>) {
    let proof = json::read_proof_for(&golden(circuit, "proof.json")).unwrap();
    let public = json::read_public_for(&golden(circuit, "public.json")).unwrap();
    (proof, public)
}

/// Reads powers of tau that snarkjs prepared for domains up to 2^6.
pub(crate) fn powers_of_tau() -> Vec<u8> {
    fs::read(format!("../lib/core/ptau/{GOLDEN}/final.ptau")).unwrap()
}
