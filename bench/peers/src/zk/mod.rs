//! `zk`: compares our prover with snarkjs and ark-groth16, on the same keys and witnesses.
//!
//! `prove_s` covers only the proof, with key and witness in memory. `process_s` covers a whole
//! command, including reading, writing and checks. If a proof does not verify, the measurement
//! fails. Keys are created by one party in memory: the duration of a ceremony is not measured.

mod arkworks;
mod child;
mod circuits;
mod files;
mod plot;
pub(crate) mod process;
pub(crate) mod scaling;

use std::path::{Path, PathBuf};
use std::process::Command;

use self::files::Files;
use super::job::{self, Figures, Job, quiet_disk};
use super::report::Section;
use super::{Bench, Result, doing, in_turn, root};

pub(crate) use child::{Task, run as run_task};
pub(crate) use circuits::Circuit;

/// The compared provers.
#[derive(Clone)]
enum Side {
    /// Ours, with the path of `zk-prove`.
    Keyproof(PathBuf),
    Arkworks,
    /// snarkjs, with the directory of its package.
    Snarkjs(PathBuf),
}

/// Measures all provers with all circuits.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let mut sides = vec![Side::Keyproof(bench.zk_prove()?), Side::Arkworks];
    sides.extend(snarkjs(section).map(Side::Snarkjs));
    let domain_log2 = if bench.quick { 8 } else { 18 };
    // Within a process, a short proof is repeated more often.
    for (circuit, repeats) in [
        (Circuit::Poseidon, 9),
        (Circuit::Mixer, 9),
        (Circuit::Sha256, 3),
        (Circuit::Synthetic { domain_log2 }, 2),
    ] {
        let repeats = if bench.quick { 1 } else { repeats };
        let dir = bench.temporary()?;
        let files = Files::of(circuit, dir.path());
        let child = |task| job::measure(&bench.order(0, Job::Zk { circuit, task }, dir.path()));
        let named = |(what, value)| (format!("{}_{what}", circuit.name()), value);
        let sizes = child(Task::Prepare)?;
        section.sizes.extend(sizes.into_iter().map(named));
        for run in 0..bench.runs {
            eprintln!("bench: run {}: {circuit:?}", run + 1);
            for side in in_turn(run, &sides) {
                let output = bench.temporary()?;
                let (subject, figures) = match side {
                    Side::Keyproof(program) => {
                        let mut figures = measure_zk_prove(&program, &files, output.path())?;
                        figures.extend(child(Task::Keyproof { repeats })?);
                        ("keyproof", figures)
                    }
                    Side::Arkworks => ("ark-groth16", child(Task::Arkworks { repeats })?),
                    Side::Snarkjs(package) => {
                        let figures = measure_snarkjs(&package, &files, repeats, output.path())?;
                        ("snarkjs", figures)
                    }
                };
                section.add(run, subject, figures.into_iter().map(named).collect());
            }
        }
    }
    Ok(())
}

/// Returns the directory of the npm package snarkjs. If the package or Node.js is not installed,
/// adds a note to the section and returns `None`.
fn snarkjs(section: &mut Section) -> Option<PathBuf> {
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
fn measure_zk_prove(program: &Path, files: &Files, dir: &Path) -> Result<Figures> {
    let mut command = Command::new(program);
    command
        .args(["groth16", "prove"])
        .args([&files.zkey, &files.wtns])
        .args(["--out", "."])
        .env("XDG_CACHE_HOME", dir);
    let mut figures = measure_command("first_process", &mut command, files, dir)?;
    figures.extend(measure_command("process", &mut command, files, dir)?);
    Ok(figures)
}

/// Measures snarkjs as a library, and as a command.
fn measure_snarkjs(package: &Path, files: &Files, repeats: usize, dir: &Path) -> Result<Figures> {
    let mut script = Command::new("node");
    script
        .arg(root().join("bench/peers/src/zk/snarkjs.cjs"))
        .args([package, &files.zkey, &files.wtns, &files.vkey])
        .arg(repeats.to_string());
    let output = dir.join("figures");
    process::run(&mut script, &output)?;
    let mut figures: Figures = serde_json::from_slice(&std::fs::read(output)?)
        .map_err(doing("parse the results of snarkjs"))?;

    let mut command = snarkjs_command(package, files);
    figures.extend(measure_command("process", &mut command, files, dir)?);
    Ok(figures)
}

fn snarkjs_command(package: &Path, files: &Files) -> Command {
    let mut command = Command::new("node");
    command
        .arg(package.join("build/cli.cjs"))
        .args(["groth16", "prove"])
        .args([&files.zkey, &files.wtns])
        .args(["proof.json", "public.json"]);
    command
}

/// Measures a command that writes proof.json and public.json to `dir`, and verifies the proof.
fn measure_command(
    name: &str,
    command: &mut Command,
    files: &Files,
    dir: &Path,
) -> Result<Figures> {
    quiet_disk();
    let taken = process::run(command.current_dir(dir), &dir.join("output"))?;
    files.verify(&dir.join("proof.json"), &dir.join("public.json"))?;
    Ok(Figures::from([
        (format!("{name}_s"), taken.seconds),
        (format!("{name}_cpu_s"), taken.cpu_seconds),
        (format!("{name}_peak_bytes"), taken.peak_bytes),
    ]))
}
