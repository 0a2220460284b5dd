//! Tests of `zk-prove` with its data in a cluster, through the storage engine `tikv`.

use std::path::Path;
use std::process::{Command, Output};

use storage::{Direction, KeyRange, Reader};

use crate::support::{Cluster, example};

fn run(at: &Path, arguments: &[&str]) -> Output {
    Command::new(example("test-prove"))
        .args(arguments)
        .current_dir(at)
        .env("XDG_CACHE_HOME", at.join("cache"))
        .env_remove("ZK_PROVE_DIR")
        .env_remove("ZK_PROVE_STORE")
        .output()
        .unwrap()
}

fn done(at: &Path, arguments: &[&str]) -> String {
    let output = run(at, arguments);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

fn fails(at: &Path, arguments: &[&str]) -> String {
    let output = run(at, arguments);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {errors}");
    errors
}

#[test]
fn mixer_stores_deposits_in_the_cluster_but_no_secrets() {
    let mut cluster = Cluster::start(1);
    let tree = cluster.engine("shared/mixer");
    let store = cluster.address("shared").to_string();
    let place = tempfile::tempdir().unwrap();
    let at = place.path();
    done(at, &["mixer", "deposit", "--note", "first"]);
    done(at, &["mixer", "deposit", "--note", "second"]);
    let to = "0x00000000000000000000000000000000000000b0";
    let input = |note| {
        [
            "mixer", "input", "--note", note, "--to", to, "--store", &store,
        ]
    };
    done(at, &input("first"));
    let leaves = tree.get(b"mixer/deposits/leaves").unwrap().unwrap();
    assert_eq!(leaves[..], 2_u64.to_be_bytes());
    let withdraw = ["mixer", "withdraw", "--note", "first", "--to", to, "--json"];
    let withdrawn: serde_json::Value = serde_json::from_str(&done(at, &withdraw)).unwrap();
    assert_eq!(withdrawn["deposits"], 2);
    assert!(fails(at, &withdraw).contains("already withdrawn"));

    let secret = std::fs::read_to_string(at.join("second")).unwrap();
    let digits = secret.trim().rsplit('-').next().unwrap();
    for pair in tree.scan(&KeyRange::all(), Direction::Forward) {
        let (key, value) = pair.unwrap();
        assert!(!key.starts_with(b"mixer/note") && value.len() <= 40);
        let bytes: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(
            bytes.len() < 64 || !digits.contains(&bytes),
            "the cluster must not contain a part of a note"
        );
    }

    let other = tempfile::tempdir().unwrap();
    done(other.path(), &["mixer", "deposit", "--note", "third"]);
    let refused = fails(other.path(), &input("third"));
    assert!(refused.contains("contains other data"), "{refused}");

    cluster.kill(1);
    // A deposit does not use the store, which could otherwise link it to the withdrawal.
    done(at, &["mixer", "deposit", "--note", "fourth"]);
    // The program has stored the address of the cluster, so the option `--store` is not needed any
    // more.
    let refused = fails(at, &["mixer", "withdraw", "--note", "fourth", "--to", to]);
    let expected = refused.contains(&format!("{store}/mixer")) && refused.contains("kvs-node dev");
    assert!(expected, "{refused}");
}
