//! Compiles the prover for browsers, and finds the files and settings on which it depends.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::TOOLCHAIN;
use crate::run::{Error, cannot, output, read, root};

const TARGET: &str = "wasm32-unknown-unknown";
const PROGRAM: &str = "zk-projects/browser/package/prover.wasm";
/// The options of Cargo that select the crate and its dependencies.
const SELECTION: [&str; 4] = ["--locked", "--package=browser", "--target", TARGET];
/// The profile of the program, and those from which it inherits.
const PROFILES: [&str; 3] = ["[profile.wasm", "[profile.dist", "[profile.release"];

/// Replaces the checked-in program. Returns its path, and those of the files that the compiler has
/// read in this repository.
pub(super) fn compile() -> Result<Vec<String>, Error> {
    let directory = root().join("target/browser");
    let status = Command::new("cargo")
        .args(["build", "--profile=wasm"])
        .args(SELECTION)
        .env("CARGO_ENCODED_RUSTFLAGS", path_flags().join("\x1f"))
        .env("CARGO_TARGET_DIR", &directory)
        .env("CARGO_BUILD_DEP_INFO_BASEDIR", root())
        .current_dir(root())
        .status()
        .map_err(cannot("start cargo"))?;
    if !status.success() {
        return Err(Error::Failed(format!(
            "the build failed; it needs `rustup target add {TARGET}`"
        )));
    }

    let compiled = directory.join(TARGET).join("wasm/browser.wasm");
    let program = fs::read(&compiled).map_err(cannot("read the program"))?;
    fs::write(root().join(PROGRAM), program).map_err(cannot(format!("write {PROGRAM}")))?;

    // Cargo lists the sources as a rule for make: `PROGRAM: SOURCE SOURCE ...`.
    let rule = read(&compiled.with_extension("d"))?;
    Ok(rule
        .split_whitespace()
        .skip(1)
        .filter(|source| Path::new(source).is_relative())
        .chain([TOOLCHAIN, PROGRAM])
        .map(str::to_owned)
        .collect())
}

/// Returns a line for each crate of the program, with its version and features, and for each
/// setting of the profile. Other changes of `Cargo.toml` and `Cargo.lock` need no new program.
pub(super) fn settings() -> Result<Vec<String>, Error> {
    let mut arguments = vec![
        "tree",
        "--edges=no-dev",
        "--prefix=none",
        "--format=[{f}] {p}",
    ];
    arguments.extend(SELECTION);
    let tree = output("cargo", &arguments)?;
    let tree = String::from_utf8_lossy(&tree);

    let mut settings = Vec::new();
    let mut crates = Vec::new();
    for line in tree.lines() {
        // The rest of the line can be a path of this machine.
        if let [features, name, version, ..] = Vec::from_iter(line.split(' '))[..] {
            settings.push(format!("crate {name} = {version} {features}"));
            crates.push(name);
        }
    }

    settings.extend(profile(&read(Path::new("Cargo.toml"))?, &crates));
    Ok(settings)
}

/// Returns the settings of [`PROFILES`] in a manifest, without those for other than these `crates`.
fn profile(manifest: &str, crates: &[&str]) -> Vec<String> {
    let mut settings = Vec::new();
    let mut table = "";
    for line in manifest.lines() {
        if line.starts_with('[') {
            table = line;
            continue;
        }

        let is_setting = !line.is_empty() && !line.starts_with('#');
        let is_in_profile = PROFILES.iter().any(|profile| table.starts_with(profile));
        let key = line.split(['.', ' ']).next().unwrap_or_default();
        let is_for_other_crate = table.ends_with(".package]") && !crates.contains(&key);
        if is_setting && is_in_profile && !is_for_other_crate {
            settings.push(format!("{table} {line}"));
        }
    }
    settings
}

/// Returns the compiler flags that keep the paths of this machine out of the program's panics.
fn path_flags() -> Vec<String> {
    let default = std::env::home_dir().unwrap_or_default().join(".cargo");
    let cargo_home = std::env::var_os("CARGO_HOME").map_or(default, PathBuf::from);
    let Ok(registries) = fs::read_dir(cargo_home.join("registry/src")) else {
        return Vec::new();
    };
    registries
        .flatten()
        .map(|registry| format!("--remap-path-prefix={}=crates", registry.path().display()))
        .collect()
}
