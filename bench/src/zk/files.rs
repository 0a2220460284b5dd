//! The files that all provers use: a key, a witness and a verification key for each circuit.

use std::fs;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use proof::files::{json, r1cs, wtns, zkey};
use proof::r1cs::R1cs;
use proof::setup;
use proof::verify::{Proof, Verifier};

use super::circuits::{Circuit, circom_input};
use crate::job::{Figures, figures};
use crate::{Result, doing, root, wrong};

/// Paths of a circuit's files.
#[derive(Debug, Clone)]
pub(super) struct Files {
    pub(super) zkey: PathBuf,
    pub(super) wtns: PathBuf,
    pub(super) vkey: PathBuf,
    /// Input for circom's program. Exists only for the mixer.
    pub(super) input: PathBuf,
    /// File with the digest of the constraints for which the key was created.
    digest: PathBuf,
}

impl Files {
    pub(super) fn of(circuit: Circuit, dir: &Path) -> Self {
        let path = |extension: &str| dir.join(format!("{}.{extension}", circuit.name()));
        Self {
            zkey: path("zkey"),
            wtns: path("wtns"),
            vkey: path("vkey.json"),
            input: path("input.json"),
            digest: path("digest"),
        }
    }

    pub(super) fn key_bytes(&self) -> Result<Vec<u8>> {
        fs::read(&self.zkey).map_err(doing("read the key"))
    }

    pub(super) fn wires(&self) -> Result<Vec<Fr>> {
        read_wires(&self.wtns)
    }

    /// Verifies a proof, and checks that `public` contains the public inputs of the witness in
    /// these files.
    pub(super) fn verify(&self, proof: &Path, public: &Path) -> Result<()> {
        let proof = fs::read(proof).map_err(doing("read a proof"))?;
        let proof = json::read_proof(&proof).map_err(doing("read a proof"))?;
        let public = fs::read(public).map_err(doing("read public inputs"))?;
        let public = json::read_public(&public).map_err(doing("read public inputs"))?;
        self.verify_values(&proof, &public)
    }

    pub(super) fn verify_values(&self, proof: &Proof, public: &[Fr]) -> Result<()> {
        if self.wires()?.get(1..=public.len()) != Some(public) {
            return Err(wrong("a proof for other public inputs"));
        }
        let vkey = fs::read(&self.vkey).map_err(doing("read the verification key"))?;
        let vkey = json::read_verifying_key(&vkey).map_err(doing("read the verification key"))?;
        let verifier = Verifier::new(vkey).map_err(doing("use the verification key"))?;
        let verdict = verifier.verify(public, proof);
        verdict.map_err(|error| wrong(format!("a proof that does not verify ({error})")))
    }
}

pub(super) fn read_wires(path: &Path) -> Result<Vec<Fr>> {
    let bytes = fs::read(path).map_err(doing("read the witness"))?;
    wtns::read(&bytes).map_err(doing("read the witness"))
}

/// Returns the directory with the mixer's circuit in Circom.
fn circom() -> PathBuf {
    root().join("zk-projects/mixer/circom")
}

/// Returns the path of the WebAssembly program that circom generated for the mixer.
pub(super) fn mixer_program() -> PathBuf {
    circom().join("withdraw.wasm")
}

/// Checks that a witness satisfies the constraints that circom generated for the mixer.
pub(super) fn check_circom_witness(wires: &[Fr]) -> Result<()> {
    let bytes = fs::read(circom().join("withdraw.r1cs")).map_err(doing("read constraints"))?;
    let (constraints, _) = r1cs::read(&bytes).map_err(doing("read constraints"))?;
    if wires.len() != constraints.wires as usize || constraints.first_unsatisfied(wires).is_some() {
        return Err(wrong("a witness that does not satisfy the mixer's circuit"));
    }
    Ok(())
}

/// Writes the files of a circuit, and returns the size of the circuit and of its key. Always
/// creates a new witness, but keeps a key that fits the circuit.
pub(super) fn prepare(circuit: Circuit, dir: &Path) -> Result<Figures> {
    fs::create_dir_all(dir).map_err(doing("create the folder of the keys"))?;
    let files = Files::of(circuit, dir);
    let r1cs = circuit.constraints()?;
    prepare_key(&r1cs, &files)?;
    let wires = circuit.random_witness()()?;
    if let Some(row) = r1cs.first_unsatisfied(&wires) {
        return Err(wrong(format!("constraint {row} is not satisfied")));
    }
    let file = fs::File::create(&files.wtns).map_err(doing("write the witness"))?;
    wtns::write(&wires, BufWriter::new(file)).map_err(doing("write the witness"))?;
    if circuit == Circuit::Mixer {
        let input = circom_input()?.to_string();
        fs::write(&files.input, input).map_err(doing("write the mixer's input"))?;
    }
    let metadata = fs::metadata(&files.zkey).map_err(doing("read the key"))?;
    Ok(figures([
        ("constraints", r1cs.constraints() as f64),
        ("wires", f64::from(r1cs.wires)),
        ("zkey_bytes", metadata.len() as f64),
    ]))
}

fn prepare_key(r1cs: &R1cs, files: &Files) -> Result<()> {
    let digest = r1cs.digest().to_string();
    let kept = fs::read_to_string(&files.digest).is_ok_and(|kept| kept == digest);
    if kept && files.zkey.exists() && files.vkey.exists() {
        return Ok(());
    }
    let key = setup::insecure_setup(r1cs, &mut OsRng).map_err(doing("make a key"))?;
    let file = fs::File::create(&files.zkey).map_err(doing("write the key"))?;
    zkey::write(&key, BufWriter::new(file)).map_err(doing("write the key"))?;
    let vkey = json::write_verifying_key(&key.verifying).map_err(doing("use the key"))?;
    fs::write(&files.vkey, vkey).map_err(doing("write the verification key"))?;
    // Write the digest last, so that an incomplete key is not used after an interruption.
    fs::write(&files.digest, digest).map_err(doing("write the key's digest"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proving_key_is_reused_only_for_the_same_constraints() {
        let dir = tempfile::tempdir().unwrap();
        let prepare = |domain_log2| {
            let circuit = Circuit::Synthetic { domain_log2 };
            let figures = prepare(circuit, dir.path()).unwrap();
            let files = Files::of(circuit, dir.path());
            (
                figures["constraints"],
                files.key_bytes().unwrap(),
                files.wires().unwrap(),
            )
        };
        let (constraints, key, wires) = prepare(4);
        assert_eq!(constraints, 14.0);
        let again = prepare(4);
        assert_eq!(again.1, key);
        assert_ne!(again.2, wires, "the witness did not change");
        assert_ne!(prepare(5).1, key);
    }

    #[test]
    fn measurement_fails_if_a_proof_is_invalid() {
        let dir = tempfile::tempdir().unwrap();
        let circuit = Circuit::Synthetic { domain_log2: 4 };
        prepare(circuit, dir.path()).unwrap();
        let files = Files::of(circuit, dir.path());
        let key = zkey::read(&files.key_bytes().unwrap()).unwrap();
        let prover = proof::prove::Prover::new(key).unwrap();
        let wires = files.wires().unwrap();
        let proof = prover.prove(&wires, &mut OsRng).unwrap();
        files.verify_values(&proof, &wires[1..2]).unwrap();
        let wrong = Proof {
            c: proof.a,
            ..proof
        };
        let refused = |proof: &Proof| {
            let error = files.verify_values(proof, &wires[1..2]).unwrap_err();
            error.to_string()
        };
        assert!(refused(&wrong).contains("does not verify"));
        prepare(circuit, dir.path()).unwrap();
        assert!(refused(&proof).contains("other public inputs"));
    }
}
