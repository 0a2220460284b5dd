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
mod programs;
pub(crate) mod scaling;

use std::path::PathBuf;

use self::child::Task;
use self::circuits::Circuit;
use self::files::Files;
use self::programs::{measure_snarkjs, measure_zk_prove, snarkjs};
use super::error::Result;
use super::job;
use super::report::Section;
use super::settings::{Bench, rotated};

pub(crate) use child::ProofJob;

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
        let files = Files::new(circuit, dir.path());
        let child = |task| job::measure(&bench.order(0, ProofJob { circuit, task }, dir.path()));
        let named = |(quantity, value)| (format!("{}_{quantity}", circuit.name()), value);

        let sizes = child(Task::Prepare)?;
        section.sizes.extend(sizes.into_iter().map(named));

        for run in 0..bench.runs {
            eprintln!("bench: run {}: {circuit:?}", run + 1);
            for side in rotated(run, &sides) {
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
