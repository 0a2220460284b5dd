//! Proves knowledge of two factors of 391, without showing them.

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use gadgets::prelude::*;
use gadgets::range;
use proof::circuit::{constraints_of, unpack, witness_of};
use proof::prove::Prover;
use proof::setup::insecure_setup;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let public = [Fr::from(391)];

    // The person who creates a key alone can forge proofs. A real key needs a ceremony.
    let r1cs = constraints_of(&public, factors)?;
    let prover = Prover::new(insecure_setup(&r1cs, &mut OsRng)?)?;
    let verifier = prover.verifier();

    // The witness has the value of every wire, including the secret factors.
    let wires = witness_of(&public, factors)?;
    let proof = prover.prove(&wires, &mut OsRng)?;

    verifier.verify(&public, &proof)?;
    println!("Accepted: the prover knows two factors of 391.");

    assert!(verifier.verify(&[Fr::from(397)], &proof).is_err());
    println!("Refused: the same proof for the prime number 397.");
    Ok(())
}

/// Constrains the public input to be the product of two secret numbers of 8 bits.
fn factors(cs: &ConstraintSystemRef<Fr>, public: &[FpVar<Fr>]) -> Result<(), SynthesisError> {
    let [product] = unpack(public);
    let p = private_input(cs, "p", || Ok(Fr::from(17)))?;
    let q = private_input(cs, "q", || Ok(Fr::from(23)))?;

    // In a field, every number except 0 divides the product, so the factors need a range.
    range::bits(&p, 8)?;
    range::bits(&q, 8)?;
    p.mul_equals(&q, product)
}
