//! The statements: their public values, and the bytes that their programs read and write.

use anyhow::{Result, anyhow, ensure};
use clap::ValueEnum;
use guest::{MAX_INPUT_BYTES, segment};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

/// A statement that has a program in the directory `guest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Statement {
    /// The prover knows bytes with a certain SHA-256 digest
    Preimage,
    /// A value is the last one of a key in a log segment of the storage engine
    LastValue,
}

impl Statement {
    /// Returns the compiled program.
    #[must_use]
    pub fn elf(self) -> &'static [u8] {
        match self {
            Self::Preimage => include_bytes!("../guest/elf/preimage"),
            Self::LastValue => include_bytes!("../guest/elf/last-value"),
        }
    }
}

/// The public values of a statement: the content of `public.json`, in which bytes are hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "statement", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Claim {
    /// The prover knows a preimage of `digest`.
    Preimage {
        /// SHA-256 digest of the secret bytes.
        #[serde(with = "hex")]
        digest: [u8; 32],
    },
    /// After all batches of a log segment, `key` has `value`.
    LastValue {
        /// SHA-256 digest of the segment's file.
        #[serde(with = "hex")]
        segment: [u8; 32],
        /// The key, as the engine stores it.
        #[serde(with = "hex")]
        key: Vec<u8>,
        /// The value, as the engine stores it.
        #[serde(with = "hex")]
        value: Vec<u8>,
    },
}

/// The private input of a program.
pub type Input = Zeroizing<Vec<u8>>;

impl Claim {
    /// Returns the claim about `preimage`, and the input that proves it.
    ///
    /// # Errors
    /// The preimage is too long.
    pub fn preimage(preimage: &[u8]) -> Result<(Self, Input)> {
        let digest = Sha256::digest(preimage).into();
        Ok((Self::Preimage { digest }, input(&[preimage])?))
    }

    /// Returns the claim about the last value of `key` in `segment`, and the input that proves it.
    ///
    /// # Errors
    /// The segment is too long or invalid, or the key has no value at its end.
    pub fn last_value(segment: &[u8], key: &[u8]) -> Result<(Self, Input)> {
        let input = input(&[&length(key), key, segment])?;
        let value = segment::last_value(segment, key).map_err(|invalid| match invalid.offset {
            0 => anyhow!("this is not a log segment of the engine `kvs`; segments that compaction wrote are not supported"),
            offset => anyhow!("the frame at offset {offset} is damaged or incomplete: stop the server before you copy the segment"),
        })?;
        let value = value.ok_or_else(|| {
            let key = key.escape_ascii();
            anyhow!("the key \"{key}\" is missing or deleted; for a key of kvs-server, put the letter r before it")
        })?;

        let claim = Self::LastValue {
            segment: Sha256::digest(segment).into(),
            key: key.to_vec(),
            value: value.to_vec(),
        };
        Ok((claim, input))
    }

    /// Returns the statement to which these values belong.
    #[must_use]
    pub fn statement(&self) -> Statement {
        match self {
            Self::Preimage { .. } => Statement::Preimage,
            Self::LastValue { .. } => Statement::LastValue,
        }
    }

    /// Returns the public output with which the program must have ended.
    #[must_use]
    pub fn journal(&self) -> Vec<u8> {
        match self {
            Self::Preimage { digest } => digest.to_vec(),
            Self::LastValue {
                segment,
                key,
                value,
            } => [&segment[..], &length(key), key, value].concat(),
        }
    }
}

impl std::fmt::Display for Claim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Preimage { digest } => {
                write!(
                    f,
                    "the prover knows bytes with SHA-256 {}",
                    hex::encode(digest)
                )
            }
            Self::LastValue {
                segment,
                key,
                value,
            } => write!(
                f,
                "the last value of \"{}\" is \"{}\" in the segment with SHA-256 {}",
                key.escape_ascii(),
                value.escape_ascii(),
                hex::encode(segment)
            ),
        }
    }
}

/// Encodes the length of a key. Without it, the journal would not show where the key ends and the
/// value begins.
fn length(key: &[u8]) -> [u8; 4] {
    u32::try_from(key.len()).unwrap_or(u32::MAX).to_le_bytes()
}

fn input(parts: &[&[u8]]) -> Result<Input> {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    ensure!(
        bytes <= MAX_INPUT_BYTES,
        "the input has {bytes} bytes, but at most {MAX_INPUT_BYTES} are allowed, because proving takes minutes for each kilobyte"
    );
    Ok(Zeroizing::new(parts.concat()))
}
