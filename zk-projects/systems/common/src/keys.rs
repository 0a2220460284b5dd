//! A key directory: the powers of tau in the format of one proof system, and `manifest.json`.
//!
//! Proving and verifying keys are not stored. They follow from the powers and the circuit without
//! any secret, so each command computes them again, and compares the verifying key with the digest
//! in the manifest.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use proof::key::Origin;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::files;

const MANIFEST: &str = "manifest.json";
const POWERS: &str = "powers.bin";

#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    protocol: String,
    origin: Origin,
    powers_sha256: String,
    verifying_key_sha256: String,
}

/// A key directory whose powers match its manifest.
#[derive(Debug)]
pub struct KeyDirectory {
    path: PathBuf,
    manifest: Manifest,
    powers: Vec<u8>,
}

fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

impl KeyDirectory {
    /// Returns an error if `path` contains keys already. Call it before the long work of a setup.
    pub fn refuse_existing(path: &Path) -> Result<()> {
        ensure!(
            !path.join(MANIFEST).exists(),
            "{} contains keys, which are not overwritten: choose another directory",
            path.display()
        );
        Ok(())
    }

    /// Writes a new key directory. `verifying_key` is any encoding that identifies the verifying
    /// key.
    pub fn create(
        path: &Path,
        protocol: &str,
        origin: Origin,
        powers: &[u8],
        verifying_key: &[u8],
    ) -> Result<()> {
        Self::refuse_existing(path)?;
        let manifest = Manifest {
            protocol: protocol.to_owned(),
            origin,
            powers_sha256: digest(powers),
            verifying_key_sha256: digest(verifying_key),
        };
        let manifest = serde_json::to_string_pretty(&manifest)?;
        files::write(&path.join(POWERS), powers)?;
        files::write(&path.join(MANIFEST), manifest)
    }

    /// Reads a directory that [`Self::create`] wrote for the same protocol.
    pub fn open(path: &Path, protocol: &str) -> Result<Self> {
        let name = path.display();
        let manifest = files::read(&path.join(MANIFEST))
            .with_context(|| format!("{name} does not contain keys; create them with `setup`"))?;
        let manifest = serde_json::from_slice::<Manifest>(&manifest)
            .ok()
            .filter(|manifest| manifest.protocol == protocol && manifest.origin != Origin::Unknown)
            .with_context(|| {
                format!("{name} does not contain keys for {protocol:?}: create them with `setup`")
            })?;

        let powers = files::read(&path.join(POWERS))?;
        ensure!(
            digest(&powers) == manifest.powers_sha256,
            "{name}/{POWERS} is damaged: copy the keys again"
        );

        Ok(Self {
            path: path.to_owned(),
            manifest,
            powers,
        })
    }

    /// Returns the powers of tau, as they were passed to [`Self::create`].
    #[must_use]
    pub fn powers(&self) -> &[u8] {
        &self.powers
    }

    /// Returns the origin of the powers, as the manifest states it.
    #[must_use]
    pub fn origin(&self) -> Origin {
        self.manifest.origin
    }

    /// Returns an error if `verifying_key` differs from the one that was passed to
    /// [`Self::create`].
    pub fn check_verifying_key(&self, verifying_key: &[u8]) -> Result<()> {
        ensure!(
            digest(verifying_key) == self.manifest.verifying_key_sha256,
            "the keys in {} are for another version of the circuit or of the proof system: run `setup` again",
            self.path.display()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn created() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        KeyDirectory::create(directory.path(), "a", Origin::Ceremony, b"powers", b"key").unwrap();
        directory
    }

    #[test]
    fn keys_are_not_overwritten() {
        let directory = created();
        assert!(KeyDirectory::create(directory.path(), "a", Origin::Insecure, b"", b"").is_err());
        let keys = KeyDirectory::open(directory.path(), "a").unwrap();
        assert_eq!(keys.powers(), b"powers");
    }

    #[test]
    fn other_protocol_circuit_or_powers_are_refused() {
        let directory = created();
        let path = directory.path();
        assert!(KeyDirectory::open(path, "b").is_err());
        let keys = KeyDirectory::open(path, "a").unwrap();
        keys.check_verifying_key(b"key").unwrap();
        assert!(keys.check_verifying_key(b"other").is_err());
        files::write(&path.join(POWERS), b"Powers").unwrap();
        let error = KeyDirectory::open(path, "a").unwrap_err();
        assert!(error.to_string().contains("is damaged"), "{error}");
    }
}
