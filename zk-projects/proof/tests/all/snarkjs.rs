//! Files exchanged with snarkjs.

use ark_bn254::Fr;
use proof::files::{json, wtns, zkey};
use proof::prove::Prover;
use proof::setup;
use proof::verify::{Proof, Verifier};

use crate::ceremony::seeded;
use crate::common::{constraints, golden, key, witness};
use crate::snarkjs_program::Snarkjs;

const CIRCUIT: &str = "ranges";

/// Returns whether snarkjs accepts a proof. The verification key must be in snarkjs' folder.
fn accepts(snarkjs: &Snarkjs, proof: &Proof, public: &[Fr]) -> bool {
    snarkjs.write("proof.json", json::write_proof(proof));
    snarkjs.write("public.json", json::write_public(public));
    let output = snarkjs.run("groth16 verify verification_key.json public.json proof.json");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let accepted = said.contains("OK!");
    assert!(
        accepted || said.contains("Invalid proof"),
        "{said}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(accepted, output.status.success());
    accepted
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_accepts_our_proof_with_a_snarkjs_key_and_witness() {
    let snarkjs = Snarkjs::installed();
    let wires = witness(CIRCUIT);
    let prover = Prover::new(key(CIRCUIT)).unwrap();
    let proof = prover.prove(&wires, &mut seeded(1)).unwrap();
    let verification_key = golden(CIRCUIT, "verification_key.json");
    snarkjs.write("verification_key.json", verification_key);
    assert!(accepts(&snarkjs, &proof, prover.public_inputs(&wires)));
    let mut other = prover.public_inputs(&wires).to_vec();
    other[1] += Fr::from(1);
    assert!(!accepts(&snarkjs, &proof, &other));
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_proves_and_verifies_with_our_key_and_witness() {
    let snarkjs = Snarkjs::installed();
    let ours = setup::insecure_setup(&constraints(CIRCUIT), &mut seeded(2)).unwrap();
    let wires = witness(CIRCUIT);
    zkey::write(&ours, &mut snarkjs.create("ours.zkey")).unwrap();
    wtns::write(&wires, snarkjs.create("ours.wtns")).unwrap();

    snarkjs.succeeds("zkey export verificationkey ours.zkey verification_key.json");
    let vkey = json::write_verifying_key(&ours.verifying).unwrap();
    assert_eq!(snarkjs.read("verification_key.json"), vkey.as_bytes());

    snarkjs.succeeds("groth16 prove ours.zkey ours.wtns proof.json public.json");
    let proof = json::read_proof(&snarkjs.read("proof.json")).unwrap();
    let public = json::read_public(&snarkjs.read("public.json")).unwrap();
    assert_eq!(public, wires[1..3]);
    let verifier = Verifier::new(ours.verifying.clone()).unwrap();
    assert_eq!(verifier.verify(&public, &proof), Ok(()));

    let prover = Prover::new(ours).unwrap();
    let proof = prover.prove(&wires, &mut seeded(3)).unwrap();
    assert!(accepts(&snarkjs, &proof, &public));
}
