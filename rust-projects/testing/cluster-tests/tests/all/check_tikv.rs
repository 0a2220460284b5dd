//! Tests of the program `check-tikv` on the imitation, which changes its regions only by itself.

use std::process::{Command, Output};

use cluster_tests::Regions;
use storage::Engine;
use test_support::{DEADLINE, stderr, stdout};

use crate::support::TikvCluster;

fn check(cluster: &TikvCluster, regions: usize) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_check-tikv"));
    command
        .arg(cluster.address("shop").to_string())
        .args(["--server", env!("CARGO_BIN_EXE_test-server")])
        .args([
            "--namespace=own",
            "--seconds=0",
            &format!("--regions={regions}"),
        ]);
    command.output().unwrap()
}

#[test]
fn check_passes_on_several_regions_with_lost_replies() {
    let keys = ["raccount5", "rcounter1", "rmiddle", "%d0"];
    let splits = keys.map(|key| format!("--split-at=keyproof/shop/own%00{key}"));
    let output = check(&TikvCluster::losing_replies(splits.into()), 0);
    assert!(output.status.success(), "{}", stderr(&output));
    assert!(stdout(&output).contains("servers killed: 1"));
}

#[test]
fn check_fails_if_regions_cannot_split() {
    let output = check(&TikvCluster::imitation(1, Vec::new()), 100);
    assert!(!output.status.success());
    assert!(stderr(&output).contains("SplitRegion"), "{output:?}");
}

#[test]
fn check_rejects_a_namespace_with_data() {
    let cluster = TikvCluster::imitation(1, Vec::new());
    cluster.engine("shop/own").put(b"k", b"v").unwrap();
    assert!(stderr(&check(&cluster, 0)).contains("is not empty"));
}

#[test]
fn any_tikv_has_the_requested_regions() {
    let splits = ["a", "b", "c"].map(|key| format!("--split-at=keyproof/shop%00{key}"));
    let cluster = TikvCluster::any_tikv(splits.into());
    let regions = Regions::connect(&cluster.address("shop"), DEADLINE).unwrap();
    // The regions before `a` and after `c` are shared with other namespaces.
    assert_eq!(regions.list().unwrap().len(), 2);
}
