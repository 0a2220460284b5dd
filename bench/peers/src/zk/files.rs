//! The files that all provers use: a key, a witness and a verification key for each circuit.

use std::fs;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use proof::files::{json, wtns, zkey};
use proof::key::ProvingKey;
use proof::setup;
use proof::verify::Verifier;

use super::circuits::Circuit;
use crate::error::{Result, cannot, wrong};
use crate::job::{Figures, figures};

/// Paths of a circuit's files.
#[derive(Debug, Clone)]
pub(super) struct Files {
    pub(super) zkey: PathBuf,
    pub(super) wtns: PathBuf,
    pub(super) vkey: PathBuf,
    /// The public inputs of the witness.
    public: PathBuf,
}

impl Files {
    pub(super) fn new(circuit: Circuit, dir: &Path) -> Self {
        let path = |extension: &str| dir.join(format!("{}.{extension}", circuit.name()));
        Self {
            zkey: path("zkey"),
            wtns: path("wtns"),
            vkey: path("vkey.json"),
            public: path("public.json"),
        }
    }

    pub(super) fn key(&self) -> Result<ProvingKey> {
        Ok(zkey::read(&read(&self.zkey)?)?)
    }

    pub(super) fn wires(&self) -> Result<Vec<Fr>> {
        Ok(wtns::read(&read(&self.wtns)?)?)
    }

    /// Verifies a proof, and checks that `public` contains the public inputs of the witness in
    /// these files. Does not read the witness, because this process must use little memory.
    pub(super) fn verify(&self, proof: &Path, public: &Path) -> Result<()> {
        let proof = json::read_proof(&read(proof)?)?;
        let public = json::read_public(&read(public)?)?;
        if public != json::read_public(&read(&self.public)?)? {
            return Err(wrong("a proof for other public inputs"));
        }

        let verifier = Verifier::new(json::read_verifying_key(&read(&self.vkey)?)?)?;
        verifier.verify(&public, &proof).map_err(wrong)
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(cannot(format!("read {}", path.display())))
}

/// Writes the files of a circuit, and returns the size of the circuit and of its key.
pub(super) fn prepare(circuit: Circuit, dir: &Path) -> Result<Figures> {
    let files = Files::new(circuit, dir);
    let (r1cs, wires) = circuit.example()?;
    let key = setup::insecure_setup(&r1cs, &mut OsRng)?;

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
