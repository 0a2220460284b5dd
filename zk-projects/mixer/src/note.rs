//! Notes: the secrets of a deposit, which the depositor must keep.
//!
//! As text a note is one word with a checksum ([`gadgets::encoding::encode_checksummed`]):
//!
//! ```text
//! keyproof-mixer-1-<chain id, 8 bytes><contract, 20><nullifier, 32><secret, 32><checksum, 4>      in hexadecimal digits
//! ```
//!
//! The checksum detects typing errors. Without it, a changed note would look like one that was
//! never deposited.

use std::ops::Range;
use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::encoding::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};
use gadgets::merkle::Path;
use gadgets::poseidon::hash;
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::statement::{ExtData, Private, Public};

const PREFIX: &str = "keyproof-mixer-1-";

// The position of each field in a note's bytes.
const CHAIN_ID: Range<usize> = 0..8;
const CONTRACT: Range<usize> = 8..28;
const NULLIFIER: Range<usize> = 28..60;
const SECRET: Range<usize> = 60..92;
const CONTENT_BYTES: usize = SECRET.end;

/// The secrets of a deposit, and the mixer that contains the deposit. Wiped when dropped, never
/// printed.
#[derive(Clone, PartialEq, Eq, ZeroizeOnDrop)]
pub struct Note {
    /// Id of the mixer's chain.
    pub chain_id: u64,
    /// The mixer's address.
    pub contract: [u8; 20],
    nullifier: Fr,
    secret: Fr,
}

proof::secret_debug!(Note);

impl Note {
    /// Creates a note with random secrets.
    pub fn random<R: RngCore + CryptoRng>(
        chain_id: u64,
        contract: [u8; 20],
        random: &mut R,
    ) -> Self {
        Self {
            chain_id,
            contract,
            nullifier: Fr::rand(random),
            secret: Fr::rand(random),
        }
    }

    /// Returns the commitment `Poseidon(nullifier, secret)`, which a deposit publishes.
    #[must_use]
    pub fn commitment(&self) -> Fr {
        hash(&[self.nullifier, self.secret])
    }

    /// Returns the hash of the nullifier, which a withdrawal publishes to mark the note as spent.
    #[must_use]
    pub fn nullifier_hash(&self) -> Fr {
        hash(&[self.nullifier])
    }

    /// Returns the public inputs of the note's withdrawal.
    #[must_use]
    pub fn public(&self, root: Fr, call: &ExtData) -> Public {
        Public {
            root,
            nullifier_hash: self.nullifier_hash(),
            context: call.context(),
        }
    }

    /// Returns the private inputs of the note's withdrawal.
    #[must_use]
    pub fn private(&self, path: Path<3>) -> Private {
        Private {
            nullifier: self.nullifier,
            secret: self.secret,
            position: path.position,
            path: path.siblings,
        }
    }

    /// Returns the note as text. Anyone who reads the text can withdraw the deposit.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        let mut content = Zeroizing::new([0; CONTENT_BYTES]);
        content[CHAIN_ID].copy_from_slice(&self.chain_id.to_be_bytes());
        content[CONTRACT].copy_from_slice(&self.contract);
        content[NULLIFIER].copy_from_slice(&number_bytes(self.nullifier));
        content[SECRET].copy_from_slice(&number_bytes(self.secret));
        encode_checksummed(PREFIX, &*content)
    }

    fn from_content(content: &[u8; CONTENT_BYTES]) -> Option<Self> {
        Some(Self {
            chain_id: u64::from_be_bytes(*content[CHAIN_ID].first_chunk()?),
            contract: *content[CONTRACT].first_chunk()?,
            nullifier: read_number(&content[NULLIFIER])?,
            secret: read_number(&content[SECRET])?,
        })
    }
}

impl FromStr for Note {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        let content = decode_checksummed(PREFIX, text)?;
        Self::from_content(&content).ok_or(ChecksumTextError::Malformed)
    }
}

#[cfg(test)]
mod tests {
    use ark_std::rand::SeedableRng;
    use ark_std::rand::rngs::StdRng;

    use super::*;

    fn note() -> Note {
        Note::random(31_337, [0xab; 20], &mut StdRng::seed_from_u64(1))
    }

    #[test]
    fn a_note_is_restored_from_its_text() {
        let text = note().to_text();
        assert!(text.parse::<Note>() == Ok(note()));
        let mut changed = text.to_string();
        changed.replace_range(40..41, if &text[40..41] == "0" { "1" } else { "0" });
        assert_eq!(
            changed.parse::<Note>().unwrap_err(),
            ChecksumTextError::Checksum
        );
    }

    /// If r + 1 were accepted in place of 1, the same note would have two encodings.
    #[test]
    fn note_text_with_a_number_outside_the_field_is_refused() {
        let mut note = note();
        note.nullifier = Fr::from(1);
        let mut content = decode_checksummed::<CONTENT_BYTES>(PREFIX, &note.to_text()).unwrap();
        assert!(Note::from_content(&content) == Some(note));
        let mut r_plus_1 = number_bytes(-Fr::from(1));
        r_plus_1[31] += 2;
        content[NULLIFIER].copy_from_slice(&r_plus_1);
        let forged = encode_checksummed(PREFIX, &*content);
        assert_eq!(
            forged.parse::<Note>().unwrap_err(),
            ChecksumTextError::Malformed
        );
    }

    #[test]
    fn debug_output_hides_the_note() {
        assert_eq!(format!("{:?}", note()), "Note(..)");
    }
}
