//! `zk`: compares our prover with snarkjs and ark-groth16, on the same keys and witnesses.
//!
//! # What it is
//!
//! Three circuits ([`circuits`]) and three provers. A measurement within a process covers only the
//! proof, with key and witness in memory. A measurement of a whole process covers everything from
//! start to end, including reading, writing and checks. Other measurements cover the time to load a
//! key, the time to compute a witness, and two hash functions inside and outside of a circuit.
//!
//! # What it guarantees
//!
//! All provers use the same files, and their order changes from run to run. If our verifier refuses
//! a proof, the measurement fails.
//!
//! # Limits
//!
//! Times within a process and times of whole processes are not compared with each other. Keys are
//! created by one party in memory: the duration of a ceremony is not measured.
//!
//! # How it works
//!
//! ```text
//! Prepare           mixer.zkey, mixer.wtns, ...      in a folder that is kept; a child process, so that this one stays small
//! for each run, circuit and side, in turn
//!     keyproof      bench-child (Prove)              zk-prove groth16 prove
//!     ark-groth16   cargo bench -p proof --bench arkworks
//!     snarkjs       node snarkjs.cjs prove           node snarkjs/build/cli.cjs groth16 prove
//! ```

mod child;
mod circuits;
mod files;
mod process;

use std::path::{Path, PathBuf};
use std::process::Command;

use self::files::Files;
use super::job::{self, Figures, Job, quiet_disk};
use super::report::Section;
use super::{Bench, Result, doing, in_turn, root};

pub(crate) use child::{Task, run as run_task};
pub(crate) use circuits::Circuit;

/// Circuits whose hash functions are compared.
const HASHED: [Circuit; 2] = [Circuit::Poseidon, Circuit::Sha256];
/// Name of the mixer's circuit in Circom, used in the names of the results.
const CIRCOM: &str = "circom";

/// The compared provers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Ours,
    Arkworks,
    Snarkjs,
}

impl Side {
    const ALL: [Self; 3] = [Self::Snarkjs, Self::Arkworks, Self::Ours];

    /// Returns the prover's name in the tables.
    fn text(self) -> &'static str {
        match self {
            Self::Ours => "keyproof",
            Self::Arkworks => "ark-groth16",
            Self::Snarkjs => "snarkjs",
        }
    }
}

/// The directories and programs that the measurements use.
struct Place<'a> {
    bench: &'a Bench,
    /// Directory with the keys and witnesses of all circuits.
    dir: PathBuf,
    zk_prove: PathBuf,
    /// Directory of the npm package snarkjs. `None` if the package is not installed.
    snarkjs: Option<PathBuf>,
}

/// Measures the creation of proofs.
pub(crate) fn prove(bench: &Bench, section: &mut Section) -> Result<()> {
    Place::new(bench)?.prove(section)
}

/// Measures the computation of witnesses.
pub(crate) fn witness(bench: &Bench, section: &mut Section) -> Result<()> {
    Place::new(bench)?.witness(section)
}

/// Measures hash functions inside and outside of a circuit.
pub(crate) fn hashes(bench: &Bench, section: &mut Section) -> Result<()> {
    Place::new(bench)?.hashes(section)
}

/// Returns the directory of the npm package snarkjs. Returns `None` if the package or Node.js is
/// not installed.
pub(crate) fn snarkjs() -> Option<PathBuf> {
    let modules = std::env::var_os("KEYPROOF_NODE_MODULES").map_or_else(
        || root().join("zk-projects").join("node_modules"),
        PathBuf::from,
    );
    let folder = modules.join("snarkjs").canonicalize().ok()?;
    test_support::is_installed("node").then_some(folder)
}

impl<'a> Place<'a> {
    fn new(bench: &'a Bench) -> Result<Self> {
        Ok(Self {
            bench,
            dir: bench.dir.join("zk"),
            zk_prove: test_support::build("zk-prove")?,
            snarkjs: snarkjs(),
        })
    }

    /// Returns the circuits that are measured with all provers.
    fn proved(&self) -> [Circuit; 3] {
        let domain_log2 = if self.bench.quick { 8 } else { 18 };
        [
            Circuit::Mixer,
            Circuit::Sha256,
            Circuit::Synthetic { domain_log2 },
        ]
    }

    fn sides(&self, section: &mut Section) -> Vec<Side> {
        if self.snarkjs.is_none() {
            section.note(
                "SKIPPED: snarkjs is not installed (install Node, and run `npm ci` in zk-projects)",
            );
        }
        let sides = Side::ALL.into_iter();
        let is_there = |side: &Side| *side != Side::Snarkjs || self.snarkjs.is_some();
        sides.filter(is_there).collect()
    }

    /// Returns the number of repetitions within a process. Short operations are repeated more
    /// often.
    fn repeats(&self, circuit: Circuit) -> usize {
        match circuit {
            _ if self.bench.quick => 1,
            Circuit::Poseidon | Circuit::Mixer => 9,
            Circuit::Sha256 => 3,
            Circuit::Synthetic { .. } => 2,
        }
    }

    /// Runs `task` in its own process.
    fn child(&self, run: usize, circuit: Circuit, task: Task) -> Result<Figures> {
        eprintln!("bench: run {}: {circuit:?}, {task:?}", run + 1);
        let job = Job::Zk { circuit, task };
        job::measure(&self.bench.order(run, job, &self.dir))
    }

    /// Writes the files of a circuit, and records their sizes in the section.
    fn prepare(&self, circuit: Circuit, section: &mut Section) -> Result<()> {
        for (size, value) in self.child(0, circuit, Task::Prepare)? {
            let name = format!("{}_{size}", circuit.name());
            section.sizes.insert(name, value);
        }
        Ok(())
    }

    fn prove(&self, section: &mut Section) -> Result<()> {
        let sides = self.sides(section);
        for circuit in self.proved() {
            self.prepare(circuit, section)?;
        }
        for run in 0..self.bench.runs {
            for circuit in self.proved() {
                for side in in_turn(run, &sides) {
                    let figures = self.prove_by(run, circuit, side)?;
                    record(section, run, side.text(), circuit.name(), figures);
                }
            }
        }
        Ok(())
    }

    fn prove_by(&self, run: usize, circuit: Circuit, side: Side) -> Result<Figures> {
        let repeats = self.repeats(circuit);
        match side {
            Side::Arkworks => self.arkworks_prove(run, circuit),
            Side::Ours => {
                let mut figures = self.child(run, circuit, Task::Prove { repeats })?;
                figures.extend(self.zk_prove(run, circuit)?);
                Ok(figures)
            }
            Side::Snarkjs => {
                let snarkjs = self.snarkjs.as_deref();
                let snarkjs = snarkjs.expect("programs that are not installed were skipped");
                let mut figures = self.snarkjs_process(run, circuit, snarkjs)?;
                figures.extend(self.snarkjs_prove(run, circuit, snarkjs)?);
                Ok(figures)
            }
        }
    }

    /// Measures ark-groth16 with a benchmark of crate `proof`. It is a separate program, because
    /// ark-groth16 takes long to compile.
    fn arkworks_prove(&self, run: usize, circuit: Circuit) -> Result<Figures> {
        eprintln!(
            "bench: run {}: {circuit:?}, proofs with ark-groth16",
            run + 1
        );
        let dir = self.bench.temporary()?;
        let files = Files::of(circuit, &self.dir);
        let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
        let mut command = Command::new(cargo);
        command
            .args(["bench", "--quiet", "--package", "proof"])
            .args(["--bench", "arkworks", "--"])
            .args([&files.zkey, &files.wtns])
            .arg(self.repeats(circuit).to_string())
            .current_dir(root());
        printed(&mut command, dir.path())
    }

    /// Measures `zk-prove` in two runs: the first one checks the key's points, and the second one
    /// uses the cached result of the check.
    fn zk_prove(&self, run: usize, circuit: Circuit) -> Result<Figures> {
        let dir = self.bench.temporary()?;
        let files = Files::of(circuit, &self.dir);
        let mut figures = Figures::new();
        for what in ["first_process", "process"] {
            let mut command = Command::new(&self.zk_prove);
            command
                .args(["groth16", "prove"])
                .args([&files.zkey, &files.wtns])
                .arg("--out")
                .arg(dir.path())
                .env("XDG_CACHE_HOME", dir.path());
            figures.extend(self.process(run, circuit, what, &mut command, dir.path())?);
        }
        Ok(figures)
    }

    fn snarkjs_process(&self, run: usize, circuit: Circuit, snarkjs: &Path) -> Result<Figures> {
        let dir = self.bench.temporary()?;
        let files = Files::of(circuit, &self.dir);
        let mut command = Command::new("node");
        command
            .arg(snarkjs.join("build/cli.cjs"))
            .args(["groth16", "prove"])
            .args([&files.zkey, &files.wtns])
            .args(["proof.json", "public.json"])
            .current_dir(dir.path());
        self.process(run, circuit, "process", &mut command, dir.path())
    }

    /// Runs and measures a prover program that writes proof.json and public.json to `dir`. Verifies
    /// the proof.
    fn process(
        &self,
        run: usize,
        circuit: Circuit,
        what: &str,
        command: &mut Command,
        dir: &Path,
    ) -> Result<Figures> {
        let program = command.get_program().to_string_lossy().into_owned();
        let program = program.rsplit('/').next().unwrap_or_default();
        eprintln!(
            "bench: run {}: {circuit:?}, one proof with {program} ({what})",
            run + 1
        );
        quiet_disk();
        let taken = process::run(command, &dir.join("output"))?;
        let files = Files::of(circuit, &self.dir);
        files.verify(&dir.join("proof.json"), &dir.join("public.json"))?;
        Ok(Figures::from([
            (format!("{what}_s"), taken.seconds),
            (format!("{what}_peak_bytes"), taken.peak_bytes),
        ]))
    }

    fn snarkjs_prove(&self, run: usize, circuit: Circuit, snarkjs: &Path) -> Result<Figures> {
        let dir = self.bench.temporary()?;
        let files = Files::of(circuit, &self.dir);
        let [proof, public] = ["proof.json", "public.json"].map(|file| dir.path().join(file));
        let mut command = script(snarkjs, "prove");
        command
            .args([&files.zkey, &files.wtns, &files.vkey, &proof, &public])
            .arg(self.repeats(circuit).to_string());
        eprintln!(
            "bench: run {}: {circuit:?}, several proofs in one process of snarkjs",
            run + 1
        );
        let figures = printed(&mut command, dir.path())?;
        files.verify(&proof, &public)?;
        Ok(figures)
    }

    fn witness(&self, section: &mut Section) -> Result<()> {
        let mut sides = self.sides(section);
        // ark-groth16 cannot run the programs that circom generates.
        sides.retain(|side| *side != Side::Arkworks);
        self.prepare(Circuit::Mixer, section)?;
        for run in 0..self.bench.runs {
            for circuit in self.proved() {
                let repeats = self.repeats(circuit);
                let figures = self.child(run, circuit, Task::Witness { repeats })?;
                record(section, run, Side::Ours.text(), circuit.name(), figures);
            }
            for side in in_turn(run, &sides) {
                let figures = self.circom_witness(run, side)?;
                record(section, run, side.text(), CIRCOM, figures);
            }
        }
        Ok(())
    }

    /// Measures how long the mixer's witness program takes. `side` selects whether snarkjs or our
    /// own code runs this program.
    fn circom_witness(&self, run: usize, side: Side) -> Result<Figures> {
        let repeats = self.repeats(Circuit::Mixer);
        let snarkjs = self.snarkjs.as_deref();
        let Some(snarkjs) = snarkjs.filter(|_| side == Side::Snarkjs) else {
            return self.child(run, Circuit::Mixer, Task::CircomWitness { repeats });
        };
        eprintln!(
            "bench: run {}: witnesses of the mixer with snarkjs",
            run + 1
        );
        let dir = self.bench.temporary()?;
        let wtns = dir.path().join("witness.wtns");
        let input = Files::of(Circuit::Mixer, &self.dir).input;
        let mut command = script(snarkjs, "witness");
        command.args([&files::mixer_program(), &input, &wtns]);
        let figures = printed(command.arg(repeats.to_string()), dir.path())?;
        files::check_circom_witness(&files::read_wires(&wtns)?)?;
        Ok(figures)
    }

    fn hashes(&self, section: &mut Section) -> Result<()> {
        for circuit in HASHED {
            self.prepare(circuit, section)?;
        }
        for run in 0..self.bench.runs {
            for circuit in in_turn(run, &HASHED) {
                let repeats = self.repeats(circuit);
                for task in [
                    Task::Hash { repeats },
                    Task::Witness { repeats },
                    Task::Prove { repeats },
                ] {
                    let figures = self.child(run, circuit, task)?;
                    record(section, run, Side::Ours.text(), circuit.name(), figures);
                }
            }
        }
        Ok(())
    }
}

/// Adds the results for one circuit to the section. Puts the circuit's name in front of the name of
/// each result.
fn record(section: &mut Section, run: usize, subject: &str, circuit: &str, figures: Figures) {
    let figures = figures
        .into_iter()
        .map(|(what, value)| (format!("{circuit}_{what}"), value));
    section.add(run, subject, figures.collect());
}

/// Returns the command that runs our script, which calls snarkjs as a library. `verb` is `prove` or
/// `witness`.
fn script(snarkjs: &Path, verb: &str) -> Command {
    let mut command = Command::new("node");
    let script = root().join("bench/src/zk/snarkjs.cjs");
    command.arg(script).arg(snarkjs).arg(verb);
    command
}

/// Runs a program and parses the results that the program prints.
fn printed(command: &mut Command, dir: &Path) -> Result<Figures> {
    quiet_disk();
    let output = dir.join("output");
    process::run(command, &output)?;
    let said = std::fs::read(&output).map_err(doing("read the output of a prover"))?;
    serde_json::from_slice(&said).map_err(doing("parse the results of a prover"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_of_a_measured_program_must_be_json() {
        let dir = tempfile::tempdir().unwrap();
        let said = |text: &str| printed(Command::new("echo").arg(text), dir.path());
        assert_eq!(said(r#"{"prove_s": 0.25}"#).unwrap()["prove_s"], 0.25);
        assert!(said("0.25 seconds").is_err());
    }
}
