//! The program, as a user runs it.

use std::process::Command;

use serde_json::Value;

pub(crate) const PROOF_BYTES: usize = 11_960;

#[test]
fn demo_accepts_the_proof_and_refuses_changes() {
    let output = Command::new(env!("CARGO_BIN_EXE_zk-prove-fold"))
        .args(["demo", "--leaves", "1", "--json"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["steps"][1]["result"]["proof_bytes"], PROOF_BYTES);
    let accepted = [2, 3, 4].map(|step| report["steps"][step]["result"]["accepted"].as_bool());
    assert_eq!(accepted, [true, false, false].map(Some));
}
