//! Files that end with their SHA-256. Halo2 panics if it reads a damaged key.

use std::path::Path;

use anyhow::{Result, ensure};
use sha2::{Digest, Sha256};
use systems_common::files;

pub(crate) fn write(path: &Path, mut bytes: Vec<u8>) -> Result<()> {
    bytes.extend(Sha256::digest(&bytes));
    files::write(path, bytes)
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = files::read(path)?;
    let digest = bytes.split_off(bytes.len().saturating_sub(Sha256::output_size()));
    ensure!(
        Sha256::digest(&bytes)[..] == digest,
        "{} is damaged: copy the keys again",
        path.display()
    );
    Ok(bytes)
}
