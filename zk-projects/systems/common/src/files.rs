//! The files of proofs and inputs.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use command_line::files::{Access, replace};
use command_line::{secrets, text};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The content of `proof.json`.
#[derive(Serialize, Deserialize)]
struct ProofFile {
    protocol: String,
    /// Hexadecimal, with the prefix `0x`. The proofs of snarkjs do not have this field.
    #[serde(default)]
    proof: String,
}

/// Reads a whole file.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Reads a whole text file. See [`text::decode`].
pub fn read_text(path: &Path) -> Result<Vec<u8>> {
    text::decode(&read(path)?).with_context(|| format!("cannot read {}", path.display()))
}

/// Reads the exact bytes of a file with secrets, which only its owner may be able to open. The path
/// `-` means standard input.
pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    if path != Path::new("-") {
        let bytes = secrets::read_private(path).map_err(|error| anyhow!("{error}"))?;
        return Ok(Zeroizing::new(bytes));
    }

    let mut bytes = Zeroizing::new(Vec::new());
    let read = io::stdin().read_to_end(&mut bytes);
    read.context("cannot read standard input")?;
    Ok(bytes)
}

/// Like [`read_secret`], for a text file. See [`text::decode`].
pub fn read_secret_text(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    let text = text::decode(&read_secret(path)?).map(Zeroizing::new);
    text.with_context(|| format!("cannot read {}", path.display()))
}

/// Writes a file, and creates its directory if necessary. The file gets its name only when it is
/// complete.
pub fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| replace(path, Access::Umask, |out| out.write_all(bytes.as_ref())))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Writes `proof.json` and `public.json` into `directory`, and returns their paths.
pub fn write_proof(
    directory: &Path,
    protocol: &str,
    proof: &[u8],
    public: &str,
) -> Result<[PathBuf; 2]> {
    let proof_path = directory.join("proof.json");
    let public_path = directory.join("public.json");
    let file = ProofFile {
        protocol: protocol.to_owned(),
        proof: format!("0x{}", hex::encode(proof)),
    };

    // If a write fails, an old proof must not remain beside new public inputs.
    let _ = fs::remove_file(&proof_path);
    write(&public_path, public)?;
    write(&proof_path, serde_json::to_string_pretty(&file)?)?;
    Ok([proof_path, public_path])
}

/// Reads the bytes of a proof from a file that [`write_proof`] wrote for the same protocol.
pub fn read_proof(path: &Path, protocol: &str) -> Result<Vec<u8>> {
    let name = path.display();
    let ProofFile {
        protocol: found,
        proof,
    } = serde_json::from_slice(&read_text(path)?)
        .map_err(|_| anyhow!("{name} is not a proof; are --proof and --public swapped?"))?;
    ensure!(
        found == protocol,
        "{name} is a proof for {found:?}, not for {protocol:?}: verify it with the command that created it"
    );

    proof
        .strip_prefix("0x")
        .and_then(|digits| hex::decode(digits).ok())
        .with_context(|| format!("{name}: `proof` is not 0x followed by hexadecimal bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn private_file(content: &[u8]) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        io::Write::write_all(&mut file, content).unwrap();
        file
    }

    /// The zkVM proves the digest of a file, which may be a segment of the store.
    #[test]
    fn secret_keeps_its_null_bytes_and_its_byte_order_mark() {
        for content in [&b"\0\x01"[..], b"\xef\xbb\xbfa", b"\xff\xfea\0"] {
            assert_eq!(*read_secret(private_file(content).path()).unwrap(), content);
        }
    }

    #[test]
    fn secret_text_may_be_utf16() {
        let file = private_file(b"\xff\xfe{\0}\0");
        assert_eq!(*read_secret_text(file.path()).unwrap(), b"{}");
    }
}
