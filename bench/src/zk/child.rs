//! Measurements of zero-knowledge proofs that run in their own process.

use std::fs;
use std::hint::black_box;
use std::path::Path;
use std::time::Instant;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::rngs::OsRng;
use circom::{Calculator, Limits, read_inputs};
use gadgets::{poseidon, sha256};
use proof::files::zkey;
use proof::prove::Prover;
use serde::{Deserialize, Serialize};

use super::circuits::Circuit;
use super::files::{self, Files};
use crate::job::{Figures, figures, memory};
use crate::report;
use crate::{Result, doing};

/// The operation to measure. It runs once to warm up and then `repeats` times; the median is
/// reported.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Write the circuit's key, witness and input files.
    Prepare,
    /// Load the proving key, then prove and verify with crate `proof`.
    Prove { repeats: usize },
    /// Compute the circuit's witness in Rust.
    Witness { repeats: usize },
    /// Compute the mixer's witness with the WebAssembly program that circom generated.
    CircomWitness { repeats: usize },
    /// Compute the circuit's hash function in Rust, outside of a circuit.
    Hash { repeats: usize },
}

/// Runs `task` for a circuit, whose files are in `dir`.
pub(crate) fn run(circuit: Circuit, task: Task, dir: &Path) -> Result<Figures> {
    let files = Files::of(circuit, dir);
    match task {
        Task::Prepare => files::prepare(circuit, dir),
        Task::Prove { repeats } => prove(&files, repeats),
        Task::Witness { repeats } => {
            let witness = circuit.random_witness();
            let seconds = median(repeats, || witness().map(black_box))?;
            Ok(figures([("witness_s", seconds)]))
        }
        Task::CircomWitness { repeats } => circom_witness(&files, repeats),
        Task::Hash { repeats } => hash(circuit, repeats),
    }
}

/// Measures `work` `repeats` times, and returns the median time in seconds. Before that, runs
/// `work` once without measuring it.
fn median<T>(repeats: usize, mut work: impl FnMut() -> Result<T>) -> Result<f64> {
    work()?;
    let mut seconds = Vec::with_capacity(repeats);
    for _ in 0..repeats.max(1) {
        let began = Instant::now();
        work()?;
        seconds.push(began.elapsed().as_secs_f64());
    }
    Ok(report::median(seconds).expect("at least one repetition is measured"))
}

/// Number of measured verifications. A verification takes little time.
const VERIFICATIONS: usize = 10;

/// Returns the highest memory use during `work`, in bytes.
fn peak<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    // Reset the recorded peak to the current memory use. If this fails, the result may be too high,
    // because loading the key needed more memory.
    let _ = fs::write("/proc/self/clear_refs", "5");
    work()?;
    Ok(memory("VmHWM"))
}

fn prove(files: &Files, repeats: usize) -> Result<Figures> {
    let load = || {
        let key = zkey::read(&files.key_bytes()?).map_err(doing("read the key"))?;
        Prover::new(key).map_err(doing("use the key"))
    };
    let load_s = median(repeats, load)?;
    let prover = load()?;
    let wires = files.wires()?;
    let prove = || prover.prove(&wires, &mut OsRng).map_err(doing("prove"));
    let peak_bytes = peak(prove)?;
    let prove_s = median(repeats, prove)?;
    let (proof, public) = (prove()?, prover.public(&wires));
    files.verify_values(&proof, public)?;
    let verify = || {
        prover
            .verifier()
            .verify(public, &proof)
            .map_err(doing("verify"))
    };
    Ok(figures([
        ("load_s", load_s),
        ("prove_s", prove_s),
        ("verify_s", median(VERIFICATIONS, verify)?),
        ("peak_bytes", peak_bytes),
    ]))
}

/// Measures the computation of the mixer's witness with circom's program. Like snarkjs, each
/// repetition compiles the program again, from bytes in memory.
fn circom_witness(files: &Files, repeats: usize) -> Result<Figures> {
    let program = fs::read(files::mixer_program()).map_err(doing("read the mixer's program"))?;
    let input = fs::read(&files.input).map_err(doing("read the mixer's input"))?;
    let witness = || {
        let inputs = read_inputs(&input).map_err(doing("read the mixer's input"))?;
        let failed = || doing("compute the mixer's witness");
        let calculator = Calculator::new(&program, Limits::default()).map_err(failed())?;
        calculator.witness(&inputs).map_err(failed())
    };
    files::check_circom_witness(&witness()?)?;
    Ok(figures([("witness_s", median(repeats, witness)?)]))
}

/// Measures a hash function outside of a circuit. Each hash depends on the previous one, so the
/// compiler cannot remove any.
fn hash(circuit: Circuit, repeats: usize) -> Result<Figures> {
    const HASHES: u32 = 1000;
    let seconds = match circuit {
        Circuit::Poseidon => median(repeats, || {
            let start = Fr::rand(&mut OsRng);
            let last = (0..HASHES).fold(start, |last, _| poseidon::hash(&[last, start]));
            Ok(black_box(last))
        }),
        Circuit::Sha256 => median(repeats, || {
            let mut message = [7; 64];
            for _ in 0..HASHES {
                let hash = sha256::digest(&message);
                message[..32].copy_from_slice(&hash);
            }
            Ok(black_box(message))
        }),
        Circuit::Mixer | Circuit::Synthetic { .. } => {
            return Err("this circuit contains no hash".into());
        }
    }?;
    Ok(figures([("native_s", seconds / f64::from(HASHES))]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prover_is_measured_with_the_prepared_circuit_files() {
        let dir = tempfile::tempdir().unwrap();
        // Poseidon's circuit does not fill its domain; the synthetic circuit does.
        for circuit in [Circuit::Poseidon, Circuit::Synthetic { domain_log2: 5 }] {
            let run = |task| run(circuit, task, dir.path()).unwrap();
            run(Task::Prepare);
            let figures = run(Task::Prove { repeats: 1 });
            assert!(figures["prove_s"] > 0.0 && figures["verify_s"] > 0.0);
            assert!(figures["peak_bytes"] > 1e6);
        }
    }

    #[test]
    fn measurement_fails_with_a_witness_of_another_circuit() {
        let dir = tempfile::tempdir().unwrap();
        let [one, other] = [5, 6].map(|domain_log2| {
            let circuit = Circuit::Synthetic { domain_log2 };
            let place = dir.path().join(domain_log2.to_string());
            run(circuit, Task::Prepare, &place).unwrap();
            Files::of(circuit, &place)
        });
        fs::copy(&other.wtns, &one.wtns).unwrap();
        assert!(prove(&one, 1).is_err());
    }

    #[test]
    fn time_of_native_hashing_is_measured_only_for_hash_circuits() {
        let dir = tempfile::tempdir().unwrap();
        let hash = |circuit| run(circuit, Task::Hash { repeats: 1 }, dir.path());
        for circuit in [Circuit::Poseidon, Circuit::Sha256] {
            assert!(hash(circuit).unwrap().contains_key("native_s"));
        }
        assert!(hash(Circuit::Mixer).is_err());
    }

    #[test]
    fn circom_program_computes_a_valid_mixer_witness() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::of(Circuit::Mixer, dir.path());
        let input = super::super::circuits::circom_input().unwrap();
        fs::write(&files.input, input.to_string()).unwrap();
        assert!(circom_witness(&files, 1).unwrap()["witness_s"] > 0.0);
        let zeros = vec![Fr::from(0); 3];
        assert!(files::check_circom_witness(&zeros).is_err());
    }
}
