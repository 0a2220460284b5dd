//! `cargo xtask builds`: checks that all commands of a profile share one build of each crate.
//!
//! The check compares Cargo's unit graphs, so it compiles nothing. `xtask/features/unbuilt.rs`
//! explains how the features are unified.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde::Deserialize;

use crate::metadata::Metadata;
use crate::run::{Error, cannot, command, report};

/// The packages with optional parts that are too costly for the default build. Only tests and
/// programs depend on them, so compiling them again is cheap.
const WITH_OPTIONAL_PARTS: [&str; 3] = ["kvs-server", "raft-sim", "zk-prove"];

/// The packages whose benchmarks must not compile a ZK crate.
const STORE_BENCHMARKS: [&str; 6] = [
    "project-2",
    "project-3",
    "project-4",
    "project-5",
    "raft",
    "percolator",
];

/// The output of Cargo's `--unit-graph`.
#[derive(Deserialize)]
struct UnitGraph {
    units: Vec<Unit>,
}

/// A package with the features that it is compiled with.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Unit {
    pkg_id: String,
    /// `None` in a macro or a build script, for which Cargo resolves features separately.
    platform: Option<String>,
    features: BTreeSet<String>,
    target: Target,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    kind: Vec<String>,
}

/// Checks that each command uses the features of the largest build, that no feature for tests
/// reaches a release build, and that the store's benchmarks compile no ZK crate.
pub(crate) fn run() -> Result<(), Error> {
    let metadata = Metadata::read()?;
    let default = units("test")?;
    let mut largest = units("test --workspace --all-features")?;
    let mut findings = Vec::new();

    for package in &metadata.packages {
        if WITH_OPTIONAL_PARTS.contains(&package.name.as_str()) {
            largest.retain(|unit| unit.pkg_id != package.id);
        }

        if metadata.workspace_default_members.contains(&package.id) {
            findings.extend(recompiled(&format!("test -p {}", package.name), &default)?);
        }
    }

    findings.extend(recompiled("build", &default)?);
    for arguments in [
        "test",
        "test -p noir",
        "test -p zk-prove-halo2",
        "test -p circuit-audit",
    ] {
        findings.extend(recompiled(arguments, &largest)?);
    }

    let release = units("build --release")?;
    findings.extend(recompiled("build --release", &units("bench")?)?);
    findings.extend(recompiled("build --release --bin kvs-server", &release)?);

    for package in STORE_BENCHMARKS {
        let is_zk =
            |unit: &&Unit| unit.pkg_id.contains("zk-projects/") || unit.pkg_id.contains("#ark-");
        if let Some(unit) = units(&format!("bench -p {package}"))?.iter().find(is_zk) {
            findings.push(format!(
                "`cargo bench -p {package}` compiles {}",
                unit.pkg_id
            ));
        }
    }

    for Unit {
        pkg_id, features, ..
    } in &release
    {
        for feature in features.iter().filter(|name| is_for_tests(name)) {
            findings.push(format!(
                "the feature `{feature}` of {pkg_id} reaches release builds"
            ));
        }
    }
    report(findings)
}

/// Returns a message for each package that `cargo ARGUMENTS` compiles with other features than the
/// `shared` build.
fn recompiled(arguments: &str, shared: &BTreeSet<Unit>) -> Result<Vec<String>, Error> {
    let mut findings = Vec::new();
    for unit in units(arguments)?.difference(shared) {
        let is_same =
            |other: &&Unit| other.pkg_id == unit.pkg_id && other.platform == unit.platform;
        let Some(other) = shared.iter().find(is_same) else {
            continue;
        };

        let features = Vec::from_iter(unit.features.symmetric_difference(&other.features));
        findings.push(format!(
            "`cargo {arguments}` compiles {} again: add {features:?} in xtask/features/Cargo.toml, \
             and make unify-features a dev-dependency of each new crate",
            unit.pkg_id
        ));
    }
    Ok(findings)
}

/// Recognises the customary names of test hooks, such as Tokio's `test-util`.
fn is_for_tests(feature: &str) -> bool {
    let mut words = feature.split(['-', '_']);
    words.any(|word| matches!(word, "test" | "testing" | "mock" | "fault" | "failpoints"))
}

/// Returns the libraries that `cargo ARGUMENTS` would compile in a fresh clone.
fn units(arguments: &str) -> Result<BTreeSet<Unit>, Error> {
    // The option is unstable, but the toolchain is pinned.
    let output = command("cargo", &Vec::from_iter(arguments.split(' ')))
        .args(["--locked", "--unit-graph", "-Zunstable-options"])
        .arg("--target=host-tuple")
        .env("RUSTC_BOOTSTRAP", "1")
        .stderr(Stdio::inherit())
        .output()
        .map_err(cannot("run Cargo"))?;

    let graph: UnitGraph = serde_json::from_slice(&output.stdout).map_err(cannot(format!(
        "read the unit graph of `cargo {arguments}`"
    )))?;

    // Programs, tests and build scripts have the features of their library.
    let is_library =
        |unit: &Unit| unit.target.kind == ["lib"] || unit.target.kind == ["proc-macro"];
    Ok(graph.units.into_iter().filter(is_library).collect())
}
