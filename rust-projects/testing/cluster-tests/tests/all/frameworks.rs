//! Runs two of the job queues in the directory `frameworks`.

use std::path::Path;
use std::process::Command;

use test_support::{stderr, stdout};

#[test]
#[ignore = "needs BullMQ and RQ"]
fn bullmq_and_rq_work_on_all_backends() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("frameworks");
    test_support::require_path(dir.join("python_modules"));
    let output = Command::new(dir.join("check"))
        .args(["--framework=bullmq", "--framework=rq"])
        .args(["--kvs-server", env!("CARGO_BIN_EXE_test-server")])
        .args(["--kvs-node", env!("CARGO_BIN_EXE_test-node")])
        .output()
        .unwrap();
    let report = stdout(&output) + &stderr(&output);
    assert!(output.status.success(), "{report}");
}
