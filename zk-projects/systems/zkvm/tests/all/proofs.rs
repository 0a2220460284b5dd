//! Real proofs. Each takes about a minute.

use std::process::Command;

use serde_json::Value;
use zk_prove_zkvm::claim::{Claim, Statement};
use zk_prove_zkvm::receipt::{execute, prove, verify};

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_zk-prove-zkvm"))
}

#[test]
fn demo_accepts_the_proof_and_refuses_changes() {
    let output = program().args(["demo", "last-value", "--json"]).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let accepted = [1, 2, 3].map(|step| report["steps"][step]["result"]["accepted"].as_bool());
    assert_eq!(accepted, [true, false, false].map(Some));
}

#[test]
fn proof_holds_only_unchanged_and_for_its_own_claim() {
    let (claim, input) = Claim::preimage(b"secret").unwrap();
    let proof = prove(execute(Statement::Preimage, &input).unwrap()).unwrap();
    verify(&claim, &proof).unwrap();
    verify(&Claim::preimage(b"other").unwrap().0, &proof).unwrap_err();

    // RISC Zero's own fields are at both ends; the STARK is between them.
    let ends = (0..64).chain(proof.len() - 400..proof.len());
    for at in ends.chain((0..proof.len()).step_by(4999)) {
        let mut changed = proof.clone();
        changed[at] ^= 1;
        assert!(verify(&claim, &changed).is_err(), "byte {at}");
    }

    for wrong in [
        &[][..],
        &[0; 8],
        &proof[..1000],
        &[&proof[..], &[0]].concat(),
    ] {
        verify(&claim, wrong).unwrap_err();
    }
}

#[test]
fn development_mode_of_risc_zero_is_refused() {
    let mut demo = program();
    let output = demo.arg("demo").env("RISC0_DEV_MODE", "1").output();
    let errors = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(errors.contains("unset the variable"), "{errors}");
}
