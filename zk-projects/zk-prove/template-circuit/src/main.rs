//! Proves knowledge of the secret behind a public Poseidon hash.

use ark_bn254::Fr;
use ark_r1cs_std::{fields::fp::FpVar, prelude::*};
use ark_relations::gr1cs::{ConstraintSynthesizer, ConstraintSystemRef, SynthesisError};
use gadgets::{inputs::private_input, poseidon};
use zk_program::arkworks::{ExportError, write_r1cs, write_wtns};

/// The circuit. The setup runs it without values.
struct Preimage {
    secret: Option<Fr>,
}

impl ConstraintSynthesizer<Fr> for Preimage {
    fn generate_constraints(self, cs: ConstraintSystemRef<Fr>) -> Result<(), SynthesisError> {
        let value = self.secret.ok_or(SynthesisError::AssignmentMissing);
        // Like `FpVar::new_witness`, but tells the audit that the prover chooses this value.
        let secret = private_input(&cs, "secret", || value)?;
        let hash = poseidon::hash_variables(&[secret])?;
        let public_hash = FpVar::new_input(cs, || hash.value())?;
        hash.enforce_equal(&public_hash)
    }
}

pub(crate) fn write_files(directory: &std::path::Path, secret: Fr) -> Result<(), ExportError> {
    let secret = Some(secret);
    write_r1cs(directory.join("circuit.r1cs"), Preimage { secret: None })?;
    write_wtns(directory.join("circuit.wtns"), Preimage { secret })
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    eprintln!("Reading the secret number from standard input");
    let line = std::io::stdin().lines().next().ok_or("no input")??;
    let secret = line.trim().parse().or(Err("expected a decimal number"))?;
    write_files(".".as_ref(), secret)?;
    eprintln!("Wrote circuit.r1cs, circuit.sym and circuit.wtns");
    Ok(())
}
