//! Ben sends a message as one of three members, without showing which one he is.

use ark_std::rand::rngs::OsRng;
use merkle_proof::signal::hash_to_field;
use merkle_proof::{Group, Identity, Membership};
use proof::circuit::{constraints, witness};
use proof::prove::Prover;
use proof::setup::insecure_setup;
use proof::statement::Statement;
use storage::MemoryEngine;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Each member keeps a secret. The group contains only their hashes.
    let ann = Identity::random(&mut OsRng);
    let ben = Identity::random(&mut OsRng);
    let cy = Identity::random(&mut OsRng);
    let mut group = Group::new(MemoryEngine::new());
    group.add(&[ann.leaf(), ben.leaf(), cy.leaf()])?;

    let scope = hash_to_field(b"budget");
    let (public, private) = group.prepare_signal(&ben, scope, hash_to_field(b"yes"))?;

    // The person who creates a key alone can forge proofs. A real key needs a ceremony.
    let r1cs = constraints::<Membership>(&public, &private)?;
    let prover = Prover::new(insecure_setup(&r1cs, &mut OsRng)?)?;
    let verifier = prover.verifier();

    let wires = witness::<Membership>(&public, &private)?;
    let proof = prover.prove(&wires, &mut OsRng)?;

    // The contract would also look up the root, and accept the nullifier only once.
    verifier.verify(&Membership::public_inputs(&public), &proof)?;
    println!("Accepted: a member says yes to the budget.");

    // An attacker copies the proof, and changes the message.
    let mut forged = public;
    forged.signal = hash_to_field(b"no");
    let verdict = verifier.verify(&Membership::public_inputs(&forged), &proof);
    assert!(verdict.is_err());
    println!("Refused: the same proof with the message no.");
    Ok(())
}
