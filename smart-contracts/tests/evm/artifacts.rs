//! Tests that the files in `artifacts/` were compiled from the current sources.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use proof::digest::Digest;
use serde_json::Value;
use smart_contracts::contracts;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn sha256(path: &Path) -> String {
    Digest::of(&fs::read(path).unwrap()).to_string()
}

fn files(directory: &Path, extension: &str) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            found.insert(path);
        }
    }
    found
}

fn hashes(of: impl IntoIterator<Item = PathBuf>, relative_to: &Path) -> BTreeMap<String, String> {
    of.into_iter()
        .map(|path| {
            let name = path.strip_prefix(relative_to).unwrap().to_str().unwrap();
            (name.to_owned(), sha256(&path))
        })
        .collect()
}

#[test]
fn contract_sources_and_compiler_outputs_match_manifest_hashes() {
    let manifest: Value =
        serde_json::from_slice(&fs::read(root().join("artifacts/manifest.json")).unwrap()).unwrap();
    let recorded = |field: &str| -> BTreeMap<String, String> {
        serde_json::from_value(manifest[field].clone()).unwrap()
    };
    let mut sources = hashes(files(&root().join("contracts"), "sol"), &root());
    let settings = ["compile.mjs", "foundry.toml", "package.json"];
    sources.extend(hashes(settings.map(|name| root().join(name)), &root()));
    assert_eq!(
        recorded("sources"),
        sources,
        "sources changed: cargo xtask sol"
    );
    let out = root().join("artifacts");
    let mut outputs = files(&out, "json");
    outputs.remove(&out.join("manifest.json"));
    assert_eq!(
        recorded("outputs"),
        hashes(outputs, &out),
        "outputs changed: cargo xtask sol"
    );
    let here: BTreeSet<String> = contracts::ALL
        .iter()
        .map(|(name, _)| format!("{name}.json"))
        .collect();
    assert_eq!(here, recorded("outputs").into_keys().collect());
}

/// ethers chooses an overload by the number of arguments, of which the last may be its options.
#[test]
fn no_contract_overloads_a_function() {
    for (name, _) in contracts::ALL {
        let artifact = fs::read(root().join(format!("artifacts/{name}.json"))).unwrap();
        let artifact: Value = serde_json::from_slice(&artifact).unwrap();

        let mut seen = BTreeSet::new();
        for item in artifact["abi"].as_array().unwrap() {
            let is_new = item["type"] != "function" || seen.insert(item["name"].to_string());
            assert!(is_new, "{name} overloads {}", item["name"]);
        }
    }
}
