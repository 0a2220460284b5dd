//! Measurements of zero-knowledge proofs that run in their own process.

use std::fs;
use std::path::Path;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::rngs::OsRng;
use proof::files::json;
use proof::prove::{ArkworksKey, Prover};
use proof::setup::insecure_setup;
use proof::verify::Verifier;
use serde::{Deserialize, Serialize};

use super::arkworks;
use super::circuits::Circuit;
use super::files::{self, Files};
use crate::error::Result;
use crate::job::{Figures, Job, Order, figures, memory, timed};
use crate::report;

/// Number of measured verifications. A verification takes little time.
const VERIFICATIONS: usize = 10;

/// The work of a process.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Write the circuit's key and witness.
    Prepare,
    /// Measure crate `proof`.
    Keyproof { repeats: usize },
    /// Measure ark-groth16.
    Arkworks { repeats: usize },
    /// Prove once with ark-groth16, which has no command of its own. Write `proof.json` and
    /// `public.json` to the current directory.
    ArkworksCommand,
}

/// A task for one circuit.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ProofJob {
    pub(super) circuit: Circuit,
    pub(super) task: Task,
}

impl Job for ProofJob {
    const VERB: &str = "proof-job";

    fn run(order: &Order<Self>) -> Result<Figures> {
        run(order.job.circuit, order.job.task, &order.dir)
    }
}

/// Runs `task` for a circuit, whose files are in `dir`.
fn run(circuit: Circuit, task: Task, dir: &Path) -> Result<Figures> {
    let files = Files::new(circuit, dir);
    match task {
        Task::Prepare => files::prepare(circuit, dir),
        Task::Keyproof { repeats } => measure_keyproof(circuit, &files, repeats),
        Task::Arkworks { repeats } => measure_arkworks(circuit, &files, repeats),
        Task::ArkworksCommand => arkworks_command(&files),
    }
}

fn measure_keyproof(circuit: Circuit, files: &Files, repeats: usize) -> Result<Figures> {
    let load = || Ok(Prover::new(files.key()?)?);
    let prover = load()?;
    let wires = files.wires()?;

    let prove = || Ok(prover.prove(&wires, &mut OsRng)?);
    let verify = |proof: &_| {
        Ok(prover
            .verifier()
            .verify(prover.public_inputs(&wires), proof)?)
    };
    let mut figures = measure(repeats, prove, verify)?;
    figures.insert("load_s".into(), median(repeats, load)?);

    if circuit == Circuit::Mixer {
        let (r1cs, _) = circuit.example()?;
        let setup = || Ok(insecure_setup(&r1cs, &mut OsRng)?);
        figures.insert("setup_s".into(), median(repeats, setup)?);
    }
    Ok(figures)
}

fn measure_arkworks(circuit: Circuit, files: &Files, repeats: usize) -> Result<Figures> {
    let key = files.key()?;
    let wires = files.wires()?;
    let public = &wires[1..=key.num_public()];
    let verifier = Verifier::new(key.verifying.clone())?;
    let key = ArkworksKey::new(key);

    let prove = || Ok(key.prove(&wires, &Fr::rand(&mut OsRng), &Fr::rand(&mut OsRng)));
    let mut figures = measure(repeats, prove, |proof| Ok(verifier.verify(public, proof)?))?;

    if circuit == Circuit::Mixer {
        let (r1cs, _) = circuit.example()?;
        let setup = || Ok(arkworks::setup(&r1cs)?);
        figures.insert("setup_s".into(), median(repeats, setup)?);
    }
    Ok(figures)
}

fn arkworks_command(files: &Files) -> Result<Figures> {
    let key = files.key()?;
    let wires = files.wires()?;
    fs::write(
        "public.json",
        json::write_public(&wires[1..=key.num_public()]),
    )?;

    let r = Fr::rand(&mut OsRng);
    let s = Fr::rand(&mut OsRng);
    let proof = ArkworksKey::new(key).prove(&wires, &r, &s);
    fs::write("proof.json", json::write_proof(&proof))?;
    Ok(Figures::new())
}

/// Measures the time and the memory for a proof, and the time to verify it.
fn measure<P>(
    repeats: usize,
    prove: impl Fn() -> Result<P>,
    verify: impl Fn(&P) -> Result<()>,
) -> Result<Figures> {
    // Reset the recorded peak to the current memory use. If this fails, the result may be too high,
    // because loading the key needed more memory.
    let _ = fs::write("/proc/self/clear_refs", "5");
    let proof = prove()?;
    Ok(figures([
        ("peak_bytes", memory("VmHWM")),
        ("prove_s", median(repeats, prove)?),
        ("verify_s", median(VERIFICATIONS, || verify(&proof))?),
    ]))
}

/// Runs `work` `repeats` times, and returns the median time in seconds.
fn median<T>(repeats: usize, work: impl Fn() -> Result<T>) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..repeats {
        let (_, seconds) = timed(&work)?;
        times.push(seconds);
    }
    Ok(report::median(times).expect("at least one repetition is measured"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_provers_are_measured_only_with_a_valid_witness() {
        let dir = tempfile::tempdir().unwrap();
        // Poseidon's circuit does not fill its domain; the synthetic circuit does.
        for circuit in [Circuit::Poseidon, Circuit::Synthetic { domain_log2: 5 }] {
            let run = |task| run(circuit, task, dir.path());
            for task in [Task::Keyproof { repeats: 1 }, Task::Arkworks { repeats: 1 }] {
                run(Task::Prepare).unwrap();
                assert!(run(task).unwrap().contains_key("prove_s"));
                let files = Files::new(circuit, dir.path());
                let mut wires = files.wires().unwrap();
                wires.swap(1, 2);
                proof::files::wtns::write(&wires, fs::File::create(files.wtns).unwrap()).unwrap();
                assert!(run(task).is_err());
            }
        }
    }
}
