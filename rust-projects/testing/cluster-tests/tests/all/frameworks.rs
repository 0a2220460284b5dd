//! Runs two of the job queues in the directory `frameworks`.

use std::path::Path;
use std::process::Command;

use test_support::{stderr, stdout};

/// Runs a script of that directory with the test builds of the servers.
fn run_script(name: &str, options: &[&str]) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("frameworks");
    test_support::require_path(dir.join("python_modules"));
    let output = Command::new(dir.join(name))
        .args(options)
        .args(["--kvs-server", env!("CARGO_BIN_EXE_test-server")])
        .args(["--kvs-node", env!("CARGO_BIN_EXE_test-node")])
        .output()
        .unwrap();
    let report = stdout(&output) + &stderr(&output);
    assert!(output.status.success(), "{report}");
}

#[test]
#[ignore = "needs BullMQ and RQ"]
fn bullmq_and_rq_work_on_all_backends() {
    run_script("check", &["--framework=bullmq", "--framework=rq"]);
}

#[test]
#[ignore = "needs BullMQ and redis-server"]
fn busy_queue_moves_from_redis_to_a_cluster() {
    test_support::require("redis-server");
    run_script("move-queue", &["--backlog=50"]);
}

#[test]
#[ignore = "needs BullMQ and redis-cli"]
fn one_of_two_busy_queues_moves_to_a_second_cluster() {
    test_support::require("redis-cli");
    let admin = test_support::sibling_program(env!("CARGO_BIN_EXE_test-node"), "kvs-admin");
    let admin = format!("--kvs-admin={}", admin.display());
    run_script("shard-queues", &["--backlog=50", &admin]);
}
