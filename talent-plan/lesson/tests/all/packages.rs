//! Tests that the course's files do not look like packages of this repository.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use lesson::course;

/// Returns the manifests that Cargo finds below `directory` when it is a git dependency.
fn manifests(directory: &Path) -> Vec<PathBuf> {
    // A fresh clone has none of these directories.
    const GENERATED: [&str; 2] = ["target", "node_modules"];

    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_skipped = name.starts_with('.') || GENERATED.contains(&name.as_str());

        if name == "Cargo.toml" {
            found.push(entry.path());
        } else if entry.file_type().unwrap().is_dir() && !is_skipped {
            found.extend(manifests(&entry.path()));
        }
    }
    found
}

/// Otherwise `cargo add --git URL NAME` fails.
#[test]
fn each_package_name_has_one_manifest() {
    let mut paths = BTreeMap::new();

    for path in manifests(&course::root().unwrap()) {
        let manifest: toml::Table = toml::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        let Some(package) = manifest.get("package") else {
            continue;
        };

        let name = package["name"].as_str().unwrap().to_owned();
        let other = paths.insert(name, path.clone());
        assert_eq!(other, None, "{path:?}: name a template Cargo.toml.in");
    }
    assert!(paths.contains_key("mixer"), "{paths:?}");
}
