//! Runs the stages "Cluster" of the course's Raft labs on `raft::Core`. For a single lab, run
//! `cargo test -p raft-sim lab_2a`.

fn assert_passes_cluster_stages(name: &str) {
    let words = [env!("CARGO_BIN_EXE_raft-lesson")];
    let program = stages::Program::new(&words, ".".as_ref()).unwrap();
    let lab = stages::lessons::find(name).unwrap();

    // The other stages expect the messages of the course, but the core has its own.
    let is_cluster = |stage: &&stages::Stage| stage.title.starts_with("Cluster:");
    let stages: Vec<_> = lab.stages.iter().filter(is_cluster).collect();
    assert!(!stages.is_empty(), "{}", lab.title);

    for stage in stages {
        stages::run::assert_passes_stage(lab, stage, &program);
    }
}

#[test]
fn lab_2a_leader_election() {
    assert_passes_cluster_stages("2a");
}

#[test]
fn lab_2b_log_replication() {
    assert_passes_cluster_stages("2b");
}

#[test]
fn lab_2c_persistence() {
    assert_passes_cluster_stages("2c");
}

#[test]
fn lab_2d_snapshots() {
    assert_passes_cluster_stages("2d");
}

#[test]
fn lab_3a_key_value_service() {
    assert_passes_cluster_stages("3a");
}

#[test]
fn lab_3b_key_value_service_with_snapshots() {
    assert_passes_cluster_stages("3b");
}
