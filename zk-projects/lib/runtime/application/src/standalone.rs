//! Proofs for the user's own contract or server, which need no profile and no chain.

use std::fs;
use std::path::PathBuf;

use alloy_primitives::Bytes;
use clap::Args;
use proof::circuit::R1csCircuit;
use proof::files::json::{write_proof, write_public};
use serde_json::{Value, json};
use smart_contracts::words::proof_argument;
use zk_program::KeyDirectory;

use crate::{Error, Frontend, LoadedProver, Result, checked_keys, files, notice};

/// The options of a command that writes a proof to files.
#[derive(Debug, Args)]
pub struct ProofArgs {
    /// Directory with the verifier's proving key, as `zk-prove setup` wrote it
    #[arg(long, value_name = "DIR", default_value = "keys")]
    keys: PathBuf,
    /// Directory for proof.json and public.json
    #[arg(long, value_name = "DIR", default_value = "proof")]
    out: PathBuf,
}

/// The result of [`ProofArgs::prove`].
#[derive(Debug)]
pub struct WrittenProof {
    /// The proof as the `bytes` argument of a verifier contract.
    pub calldata: Bytes,
    /// An object with the calldata, the paths of both files, and each public input by its name.
    pub json: Value,
}

impl ProofArgs {
    /// Creates a proof, and writes it in the format of snarkjs. The files are private, because they
    /// link the user to the proof.
    ///
    /// # Errors
    ///
    /// If the key is damaged or is for another statement, or a file cannot be written.
    pub fn prove<S: R1csCircuit>(
        &self,
        public: &S::Public,
        private: &S::Private,
    ) -> Result<WrittenProof> {
        let frontend = Frontend::<S>::arkworks();
        let circuit = (frontend.circuit)()?;
        let keys = KeyDirectory::new(&self.keys);
        let (prover, manifest) = keys.load_prover(Some(&circuit), &checked_keys())?;
        let loaded = LoadedProver {
            r1cs: circuit.r1cs,
            prover,
            origin: manifest.origin,
            frontend,
        };
        let timed = loaded.prove(public, private)?;
        if loaded.is_insecure() {
            notice("WARNING: this is an insecure development key. Its creator can forge proofs.");
        }

        let calldata = proof_argument(&timed.proof);
        let mut json = json!({ "calldata": calldata.to_string(), "key": manifest.origin });
        for (input, value) in S::PUBLIC_INPUTS.iter().zip(&timed.public) {
            json[input.name] = value.to_string().into();
        }

        fs::create_dir_all(&self.out).map_err(Error::file(&self.out))?;
        for (name, text) in [
            ("proof", write_proof(&timed.proof)),
            ("public", write_public(&timed.public)),
        ] {
            let path = self.out.join(name).with_extension("json");
            files::write(&path, text.as_bytes())?;
            json[name] = path.to_string_lossy().into();
        }
        Ok(WrittenProof { calldata, json })
    }
}
