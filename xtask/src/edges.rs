//! Checks the allowed dependencies between the workspace's crates, and the layers inside
//! `commands`, `kvstore-raft` and `replica`.
//!
//! [`TABLE`] lists the architecture from the bottom up. A crate may depend only on crates above it
//! in the table, so there are no cycles. Dev-dependencies count too, except those on
//! [`FREE_FOR_TESTS`].

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;

use crate::metadata::{Dependency, Metadata, Package};
use crate::run::{Error, read, report};
use crate::tidy::files;

/// All crates, each with the workspace crates that it may use, separated by spaces.
const TABLE: &[(&str, &str)] = &[
    ("storage", ""),
    ("resp", ""),
    ("secrets", ""),
    ("command-line", ""),
    ("rdb", ""),
    ("commands", "storage resp rdb"),
    ("transfer", "resp rdb commands"),
    ("scripting", "storage resp rdb commands"),
    ("resp-server", "storage resp secrets command-line commands"),
    ("executor", "storage resp commands scripting resp-server"),
    ("history", ""),
    ("simulation", ""),
    ("planted-bugs", ""),
    ("constraints", ""),
    (
        "lesson",
        "history simulation planted-bugs command-line constraints",
    ),
    ("raft", ""),
    ("raft-log", "raft storage"),
    ("project-1", ""),
    ("project-2", "storage commands"),
    ("project-3", "storage resp commands"),
    ("project-4", "storage resp commands"),
    ("project-5", "storage resp commands"),
    ("test-support", "resp"),
    ("percolator", "storage history"),
    ("attestation", "resp"),
    ("replica", "attestation storage raft"),
    (
        "redis-replica",
        "attestation storage resp commands executor raft replica",
    ),
    ("proto", ""),
    ("storage-tikv", "storage percolator proto"),
    (
        "kvs-server",
        "storage storage-tikv resp secrets command-line resp-server commands executor scripting transfer",
    ),
    (
        "kvstore-raft",
        "storage resp secrets command-line resp-server commands executor redis-replica raft raft-log attestation replica percolator proto",
    ),
    (
        "raft-sim",
        "storage resp commands executor redis-replica raft raft-log replica history simulation",
    ),
    ("raft-model", "raft"),
    (
        "kvs-admin",
        "storage storage-tikv resp secrets command-line rdb commands scripting transfer executor kvstore-raft",
    ),
    ("gadgets", ""),
    ("bn254", ""),
    ("ptau", "bn254"),
    ("proof", "gadgets bn254 ptau"),
    ("program", "secrets gadgets ptau proof"),
    ("circom", "proof program"),
    ("circuit-audit", "proof"),
    ("noir", "gadgets proof program circuit-audit"),
    ("merkle-store", "storage gadgets"),
    ("smart-contracts", "gadgets proof"),
    ("http-client", ""),
    ("chain", "command-line http-client smart-contracts"),
    ("testkit", "storage circuit-audit proof smart-contracts"),
    (
        "application",
        "storage secrets command-line program proof smart-contracts http-client chain",
    ),
    ("web", "command-line http-client"),
    ("relayer", "proof smart-contracts chain application web"),
    ("mixer", APPLICATION),
    ("token-transfer", APPLICATION),
    ("merkle-proof", APPLICATION),
    ("password-verifier", APPLICATION),
    ("login", APPLICATION),
    ("vote", APPLICATION),
    ("rollup", APPLICATION),
    (
        "light-client",
        "resp secrets attestation command-line gadgets proof smart-contracts testkit application",
    ),
    ("browser", "gadgets ptau proof login vote"),
    (
        "zk-prove",
        "storage secrets command-line merkle-store gadgets circuit-audit circom noir program ptau proof smart-contracts testkit application web relayer mixer token-transfer merkle-proof password-verifier login vote rollup light-client",
    ),
    (
        "bench",
        "storage resp test-support gadgets proof smart-contracts mixer",
    ),
    (
        "benchmarks",
        "project-3 project-4 project-5 raft raft-log percolator proof password-verifier merkle-proof mixer token-transfer",
    ),
    (
        "cluster-tests",
        "storage storage-tikv resp commands executor resp-server command-line kvs-server kvstore-raft proto history test-support",
    ),
    ("systems-common", "secrets ptau proof"),
    (
        "zk-prove-halo2",
        "secrets gadgets ptau proof smart-contracts merkle-proof rollup systems-common",
    ),
    ("xtask", "planted-bugs"),
];

/// Crates that an application of `zk-prove` may use. An application must not use another
/// application.
const APPLICATION: &str = "storage command-line merkle-store gadgets circom proof testkit smart-contracts chain application web relayer secrets";

/// Crates that the tests of any crate may use.
const FREE_FOR_TESTS: &[&str] = &["storage", "resp", "test-support", "lesson"];

/// The modules of `kvstore-raft` from the bottom up. Each module may import only itself and the
/// modules before it.
const LAYERS: &[&str] = &[
    "system",
    "auth",
    "metrics",
    "config",
    "transport",
    "data_dir",
    "bootstrap",
    "node",
    "services",
];
/// The same for `replica`.
const REPLICA_LAYERS: &[&str] = &[
    "format",
    "state",
    "execution",
    "settings",
    "message",
    "event",
    "server",
    "protocol",
    "replica",
];
/// The same for `commands`.
const COMMANDS_LAYERS: &[&str] = &[
    "keyspace", "context", "types", "parse", "families", "table", "session",
];
const LAYERED: [(&str, &[&str]); 3] = [
    ("rust-projects/lib/redis/commands/src", COMMANDS_LAYERS),
    ("rust-projects/kvstore-raft/src", LAYERS),
    ("rust-projects/lib/cluster/replica/src", REPLICA_LAYERS),
];

/// Checks the dependencies between the crates, and the imports between the modules of
/// the crates in [`LAYERED`].
pub(crate) fn run() -> Result<(), Error> {
    let mut findings = findings(&Metadata::read()?, TABLE);
    for path in files()? {
        for layered in LAYERED {
            if let Ok(module) = path.strip_prefix(layered.0) {
                findings.extend(upward_imports(layered, module, &read(&path)?));
            }
        }
    }
    report(findings)
}

/// Returns a message for each import in `source` that `layers` does not allow. `module` is the
/// path of the source file.
fn upward_imports((root, layers): (&str, &[&str]), module: &Path, source: &str) -> Vec<String> {
    let own: Vec<_> = module.iter().filter_map(OsStr::to_str).collect();
    let layer = |name: &str| layers.iter().position(|layer| *layer == name);
    let Some(own_layer) = layer(own[0].trim_end_matches(".rs")) else {
        // A file outside of the modules in `layers` combines these modules, so it may import all
        // of them.
        return Vec::new();
    };
    let imports = source.split("crate::").skip(1).map(|import| {
        let mut names = import.split(|c: char| c != '_' && !c.is_alphanumeric());
        (
            names.next().unwrap_or_default(),
            names.nth(1).unwrap_or_default(),
        )
    });
    let is_upward = |(name, part): &(&str, &str)| match layer(name) {
        Some(other) if other == own_layer => {
            matches!(*name, "services" | "protocol") && Some(*part) != own[1].split('.').next()
        }
        Some(other) => other > own_layer,
        None => false,
    };
    let upward = imports.filter(is_upward);
    upward
        .map(|(name, part)| format!("{root}/{} must not use `{name}::{part}`", module.display()))
        .collect()
}

/// Returns a message for each dependency that the table does not allow, and for each crate that is
/// missing in the table or in the workspace.
fn findings(metadata: &Metadata, table: &[(&str, &str)]) -> Vec<String> {
    let members: BTreeSet<_> = metadata.packages.iter().map(|p| p.name.as_str()).collect();
    let mut findings: Vec<_> = table
        .iter()
        .filter(|(name, _)| !members.contains(name))
        .map(|(name, _)| format!("xtask/src/edges.rs lists `{name}`, which does not exist"))
        .collect();
    for package in &metadata.packages {
        match table.iter().find(|(name, _)| *name == package.name) {
            Some((_, may_use)) => findings.extend(forbidden(package, may_use)),
            None => findings.push(format!(
                "crate `{}` is missing in xtask/src/edges.rs: add it with the crates that it may use",
                package.name
            )),
        }
    }
    findings
}

fn forbidden(package: &Package, may_use: &str) -> Vec<String> {
    let is_allowed = |dependency: &Dependency| {
        let name = dependency.name.as_str();
        let is_for_tests = dependency.kind.as_deref() == Some("dev");
        may_use.split(' ').any(|used| used == name)
            || (is_for_tests && FREE_FOR_TESTS.contains(&name))
    };
    let own = package.dependencies.iter().filter(|d| d.path.is_some());
    own.filter(|dependency| !is_allowed(dependency))
        .map(|dependency| {
            format!(
                "`{}` must not depend on `{}`",
                package.name, dependency.name
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(name: &str, dependencies: &[(&str, Option<&str>)]) -> Package {
        let dependency = |&(name, kind): &(&str, Option<&str>)| Dependency {
            name: name.to_owned(),
            kind: kind.map(str::to_owned),
            path: Some(format!("/somewhere/{name}")),
        };
        Package {
            name: name.to_owned(),
            manifest_path: "Cargo.toml".into(),
            dependencies: dependencies.iter().map(dependency).collect(),
        }
    }

    #[test]
    fn dependency_table_lists_crates_after_their_dependencies() {
        for (index, (name, may_use)) in TABLE.iter().enumerate() {
            for used in may_use.split_terminator(' ') {
                let is_above = TABLE[..index].iter().any(|(above, _)| *above == used);
                assert!(is_above, "`{used}` is not listed before `{name}`");
                let is_allowed = *name == "benchmarks" || !used.starts_with("project-");
                assert!(is_allowed, "`{name}` uses a milestone");
            }
        }
    }

    #[test]
    fn crate_dependencies_that_are_not_allowed_are_reported() {
        let table = [
            ("storage", ""),
            ("project-3", "storage"),
            ("project-4", "storage"),
        ];
        let check = |packages| findings(&Metadata { packages }, &table);
        let project_4 = |dependency| {
            let others = [package("storage", &[]), package("project-3", &[])];
            check([&others[..], &[package("project-4", &[dependency])]].concat())
        };
        assert!(project_4(("storage", None)).is_empty());
        assert!(project_4(("resp", Some("dev"))).is_empty());
        for forbidden in [
            ("resp", None),
            ("project-3", None),
            ("project-3", Some("dev")),
        ] {
            assert_eq!(project_4(forbidden).len(), 1, "{forbidden:?}");
        }
        assert_eq!(
            check(vec![package("replica", &[])]).len(),
            4,
            "three crates missing in the workspace, one missing in the table"
        );
    }

    #[test]
    fn module_imports_from_a_higher_layer_are_reported() {
        let check = |module: &str, import: &str| {
            let source = format!("use crate::{import};\n");
            upward_imports(LAYERED[1], Path::new(module), &source).len()
        };
        assert_eq!(check("node/thread.rs", "metrics::Metrics"), 0);
        assert_eq!(check("node/thread.rs", "node::peers::Peers"), 0);
        assert_eq!(check("node/thread.rs", "services::tikv::Store"), 1);
        assert_eq!(
            check("services/tikv/kv.rs", "services::tikv::fake::Node"),
            0
        );
        assert_eq!(check("services/redis.rs", "services::tikv::Store"), 1);
        assert_eq!(check("run.rs", "services::tikv::Store"), 0);
    }
}
