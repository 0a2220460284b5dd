//! Work on the synthetic circuit that runs in its own process, because it needs much memory.

use std::fs;
use std::io::BufWriter;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::rngs::OsRng;
use proof::files::{json, wtns, zkey};
use proof::prove::ArkworksKey;
use proof::setup::insecure_setup;
use serde::{Deserialize, Serialize};

use super::files::Files;
use super::synthetic;
use crate::error::Result;
use crate::job::{Figures, Job, Order, figures};

/// The work of a process.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum ProofJob {
    /// Write the key and the witness for a domain of size 2^`domain_log2`.
    Prepare { domain_log2: u32 },
    /// Prove once with ark-groth16, which has no command of its own. Write `proof.json` and
    /// `public.json` to the current directory.
    Arkworks,
}

impl Job for ProofJob {
    const VERB: &str = "proof-job";

    fn run(order: &Order<Self>) -> Result<Figures> {
        let files = Files::new(&order.dir);
        match order.job {
            Self::Prepare { domain_log2 } => prepare(domain_log2, &files),
            Self::Arkworks => prove_with_arkworks(&files),
        }
    }
}

/// Writes the files, and returns the size of the circuit and of its key.
fn prepare(domain_log2: u32, files: &Files) -> Result<Figures> {
    let (r1cs, wires) = synthetic::example(domain_log2);
    let key = insecure_setup(&r1cs, &mut OsRng)?;

    zkey::write(&key, &mut BufWriter::new(fs::File::create(&files.zkey)?))?;
    wtns::write(&wires, BufWriter::new(fs::File::create(&files.wtns)?))?;
    fs::write(&files.vkey, json::write_verifying_key(&key.verifying)?)?;
    fs::write(
        &files.public,
        json::write_public(&wires[1..=key.num_public()]),
    )?;

    Ok(figures([
        ("constraints", r1cs.constraints() as f64),
        ("zkey_bytes", fs::metadata(&files.zkey)?.len() as f64),
    ]))
}

fn prove_with_arkworks(files: &Files) -> Result<Figures> {
    let key = zkey::read(&fs::read(&files.zkey)?)?;
    let wires = wtns::read(&fs::read(&files.wtns)?)?;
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
