//! The files that all provers use for one circuit.

use std::fs;
use std::path::{Path, PathBuf};

use proof::files::json;
use proof::verify::Verifier;

use crate::error::{Result, cannot, wrong};

/// Paths of a circuit's files. The keys have the names that `zk-prove setup` gives them.
#[derive(Debug, Clone)]
pub(super) struct Files {
    pub(super) zkey: PathBuf,
    pub(super) vkey: PathBuf,
    pub(super) wtns: PathBuf,
    /// The public inputs of the witness.
    pub(super) public: PathBuf,
}

impl Files {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            zkey: dir.join("circuit.zkey"),
            vkey: dir.join("verification_key.json"),
            wtns: dir.join("circuit.wtns"),
            public: dir.join("public.json"),
        }
    }

    /// Verifies `proof.json` in `dir`, and checks that `public.json` there contains the public
    /// inputs of the witness. Does not read the witness, because this process must use little
    /// memory.
    pub(super) fn verify(&self, dir: &Path) -> Result<()> {
        let proof = json::read_proof(&read(&dir.join("proof.json"))?)?;
        let public = json::read_public(&read(&dir.join("public.json"))?)?;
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
