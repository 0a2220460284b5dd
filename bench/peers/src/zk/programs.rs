//! Measures provers that are programs of their own.

use std::path::{Path, PathBuf};
use std::process::Command;

use test_support::root;

use super::files::Files;
use super::process;
use crate::error::{Result, cannot};
use crate::job::{Figures, quiet_disk};
use crate::report::Section;

/// Returns the directory of the npm package snarkjs. If the package or Node.js is not installed,
/// adds a note to the section and returns `None`.
pub(super) fn snarkjs(section: &mut Section) -> Option<PathBuf> {
    let modules = std::env::var_os("KEYPROOF_NODE_MODULES").map_or_else(
        || root().join("zk-projects").join("node_modules"),
        PathBuf::from,
    );
    let folder = modules.join("snarkjs").canonicalize().ok();
    let folder = folder.filter(|_| test_support::is_installed("node"));
    if folder.is_none() {
        section.note("SKIPPED: snarkjs needs Node.js, and `npm ci` in zk-projects");
    }
    folder
}

/// Measures `zk-prove` in two runs: the first one checks the key's points, and the second one uses
/// the cached result of the check.
pub(super) fn measure_zk_prove(program: &Path, files: &Files, dir: &Path) -> Result<Figures> {
    let mut command = Command::new(program);
    command
        .args(["groth16", "prove"])
        .args([&files.zkey, &files.wtns])
        .env("XDG_CACHE_HOME", dir);
    let mut figures = measure_command("first_process", &mut command, files, dir)?;
    figures.extend(measure_command("process", &mut command, files, dir)?);
    Ok(figures)
}

/// Measures snarkjs as a library, and as a command.
pub(super) fn measure_snarkjs(
    package: &Path,
    files: &Files,
    repeats: usize,
    dir: &Path,
) -> Result<Figures> {
    let mut script = Command::new("node");
    script
        .arg(root().join("bench/peers/src/zk/snarkjs.cjs"))
        .args([package, &files.zkey, &files.wtns, &files.vkey])
        .arg(repeats.to_string());
    let output = dir.join("figures");
    process::run(&mut script, &output)?;
    let mut figures: Figures = serde_json::from_slice(&std::fs::read(output)?)
        .map_err(cannot("parse the results of snarkjs"))?;

    let mut command = snarkjs_command(package, files);
    figures.extend(measure_command("process", &mut command, files, dir)?);
    Ok(figures)
}

pub(super) fn snarkjs_command(package: &Path, files: &Files) -> Command {
    let mut command = Command::new("node");
    command
        .arg(package.join("build/cli.cjs"))
        .args(["groth16", "prove"])
        .args([&files.zkey, &files.wtns])
        .args(["proof.json", "public.json"]);
    command
}

/// Measures a command that writes proof.json and public.json to `dir`, and verifies the proof.
pub(super) fn measure_command(
    name: &str,
    command: &mut Command,
    files: &Files,
    dir: &Path,
) -> Result<Figures> {
    quiet_disk();
    let usage = process::run(command.current_dir(dir), &dir.join("output"))?;
    files.verify(&dir.join("proof.json"), &dir.join("public.json"))?;
    Ok(Figures::from([
        (format!("{name}_s"), usage.seconds),
        (format!("{name}_cpu_s"), usage.cpu_seconds),
        (format!("{name}_peak_bytes"), usage.peak_bytes),
    ]))
}
