//! Encrypted notes: each is encrypted to the view key of its owner.
//!
//! ```text
//! ephemeral point   32 bytes      X25519, drawn for this note
//! content           48 bytes      value (16, big-endian), blinding (32, big-endian); encrypted
//! tag               16 bytes      ChaCha20-Poly1305; the commitment is authenticated with it
//! ```
//!
//! The key is `keccak256("keyproof note" | shared point | ephemeral point | view point)`, used
//! once, with nonce 0.
//!
//! Guarantees: a note that [`decrypt_note`] returns has the commitment that the contract put into
//! the tree, because the commitment is computed again with the reader's key. A sender cannot make a
//! wallet accept a note that is not in the tree.
//!
//! Limits: there is no forward secrecy. The holder of a view key can read all notes that were ever
//! sent to it.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, UniformRand};
use ark_std::rand::{CryptoRng, RngCore};
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{ChaCha20Poly1305, KeyInit, Nonce};
use gadgets::context::keccak;
use gadgets::encoding::{number_bytes, read_number};
use x25519_dalek::{PublicKey, SharedSecret, StaticSecret};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::keys::{Address, Keys};
use crate::statement::{Output, commitment};

const VALUE_BYTES: usize = 16;
const CONTENT_BYTES: usize = VALUE_BYTES + 32;
const POINT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
/// Length of an encrypted note in bytes.
pub const CIPHERTEXT_BYTES: usize = POINT_BYTES + CONTENT_BYTES + TAG_BYTES;

/// An amount of tokens that belongs to an owner.
#[derive(Clone, PartialEq, Eq, ZeroizeOnDrop)]
pub struct Note {
    /// Amount in the token's smallest unit.
    pub value: u128,
    /// The owner's public key.
    pub owner: Fr,
    /// Random number that hides the value in the commitment.
    pub blinding: Fr,
}

proof::secret_debug!(Note);

/// Returns an amount as a field element.
#[must_use]
pub fn amount(value: u128) -> Fr {
    Fr::from(value)
}

impl Note {
    /// The note without value, owner and blinding. A transfer whose new notes are both this note
    /// adds no leaf to the tree.
    pub const EMPTY: Self = Self {
        value: 0,
        owner: Fr::ZERO,
        blinding: Fr::ZERO,
    };

    /// Creates a note for an owner, with a random blinding.
    pub fn random<R: RngCore + CryptoRng>(value: u128, owner: Fr, random: &mut R) -> Self {
        Self {
            value,
            owner,
            blinding: Fr::rand(random),
        }
    }

    /// Returns the commitment `Poseidon(value, owner, blinding)`. A leaf of the tree is the hash of
    /// two commitments.
    #[must_use]
    pub fn commitment(&self) -> Fr {
        commitment(amount(self.value), self.owner, self.blinding)
    }

    /// Converts the note to the form in which the private inputs of a transfer contain new notes.
    #[must_use]
    pub fn output(&self) -> Output {
        Output {
            value: amount(self.value),
            owner: self.owner,
            blinding: self.blinding,
        }
    }
}

/// Encrypts a note for an address. The note's owner must be the owner of the address.
///
/// # Errors
///
/// [`UnsafeAddress`].
pub fn encrypt_note<R: RngCore + CryptoRng>(
    note: &Note,
    to: &Address,
    random: &mut R,
) -> Result<Vec<u8>, UnsafeAddress> {
    let mut bytes = Zeroizing::new([0; 32]);
    random.fill_bytes(&mut *bytes);
    let ephemeral = StaticSecret::from(*bytes);
    let point = PublicKey::from(&ephemeral).to_bytes();
    let shared = ephemeral.diffie_hellman(&PublicKey::from(to.view));
    let cipher = cipher(&shared, &point, &to.view).ok_or(UnsafeAddress)?;

    let mut content = Zeroizing::new([0; CONTENT_BYTES]);
    content[..VALUE_BYTES].copy_from_slice(&note.value.to_be_bytes());
    content[VALUE_BYTES..].copy_from_slice(&number_bytes(note.blinding));
    let payload = Payload {
        msg: &*content,
        aad: &number_bytes(note.commitment()),
    };
    let encrypted = cipher
        .encrypt(&Nonce::default(), payload)
        .map_err(|_| UnsafeAddress)?;
    Ok([&point[..], &encrypted].concat())
}

/// The error for an address whose view key is a point of small order: anyone could read notes for
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the address is not safe: anyone could read notes that are sent to it")]
pub struct UnsafeAddress;

/// Decrypts a note. Returns `None` if the note was encrypted for other keys, or does not match the
/// commitment.
#[must_use]
pub fn decrypt_note(keys: &Keys, commitment: Fr, ciphertext: &[u8]) -> Option<Note> {
    if ciphertext.len() != CIPHERTEXT_BYTES {
        return None;
    }

    let (point, encrypted) = ciphertext.split_first_chunk::<POINT_BYTES>()?;
    let shared = keys.view_key().diffie_hellman(&PublicKey::from(*point));
    let payload = Payload {
        msg: encrypted,
        aad: &number_bytes(commitment),
    };
    let cipher = cipher(&shared, point, &keys.address().view)?;
    let content = Zeroizing::new(cipher.decrypt(&Nonce::default(), payload).ok()?);

    let (value, blinding) = content.split_first_chunk::<VALUE_BYTES>()?;
    let note = Note {
        value: u128::from_be_bytes(*value),
        owner: keys.address().owner,
        blinding: read_number(blinding)?,
    };
    // A malicious sender could have encrypted another value than the committed one.
    (note.commitment() == commitment).then_some(note)
}

/// Derives the cipher of one note. Returns `None` if the other side's point has small order: the
/// shared secret is then 0, whatever the secret key is.
fn cipher(shared: &SharedSecret, point: &[u8; 32], view: &[u8; 32]) -> Option<ChaCha20Poly1305> {
    if !shared.was_contributory() {
        return None;
    }
    let input = Zeroizing::new([b"keyproof note", &shared.as_bytes()[..], point, view].concat());
    let key = Zeroizing::new(keccak(&input));
    ChaCha20Poly1305::new_from_slice(&*key).ok()
}

#[cfg(test)]
mod tests {
    use ark_std::rand::SeedableRng;
    use ark_std::rand::rngs::StdRng;

    use super::*;

    fn keys(seed: u8) -> Keys {
        Keys::from_seed(&[seed; 32], crate::keys::tests::POOL)
    }

    #[test]
    fn only_the_owner_can_decrypt_a_note() {
        let mut random = StdRng::seed_from_u64(1);
        let to = keys(1).address();
        for value in [0, 1, u128::MAX] {
            let note = Note::random(value, to.owner, &mut random);
            let sealed = encrypt_note(&note, &to, &mut random).unwrap();
            assert_eq!(sealed.len(), CIPHERTEXT_BYTES);
            assert!(decrypt_note(&keys(1), note.commitment(), &sealed) == Some(note.clone()));
            assert!(decrypt_note(&keys(2), note.commitment(), &sealed).is_none());
            for at in 0..sealed.len() {
                let mut changed = sealed.clone();
                changed[at] ^= 1;
                assert!(
                    decrypt_note(&keys(1), note.commitment(), &changed).is_none(),
                    "byte {at}"
                );
                assert!(decrypt_note(&keys(1), note.commitment(), &sealed[..at]).is_none());
            }
        }
    }

    /// The sender encrypts a larger value than the committed one.
    #[test]
    fn note_that_does_not_match_its_commitment_is_refused() {
        let mut random = StdRng::seed_from_u64(2);
        let to = keys(1).address();
        let committed = Note::random(1, to.owner, &mut random);
        let mut claimed = committed.clone();
        claimed.value = 1_000_000;
        // The ciphertext authenticates the commitment that is in the tree.
        let sealed = seal_as(&claimed, committed.commitment(), &to, &mut random);
        assert!(decrypt_note(&keys(1), committed.commitment(), &sealed).is_none());
        let honest = seal_as(&committed, committed.commitment(), &to, &mut random);
        assert!(decrypt_note(&keys(1), committed.commitment(), &honest) == Some(committed));
    }

    fn seal_as(note: &Note, commitment: Fr, to: &Address, random: &mut StdRng) -> Vec<u8> {
        let mut bytes = [0; 32];
        random.fill_bytes(&mut bytes);
        let ephemeral = StaticSecret::from(bytes);
        let point = PublicKey::from(&ephemeral).to_bytes();
        let shared = ephemeral.diffie_hellman(&PublicKey::from(to.view));
        let content = [&note.value.to_be_bytes()[..], &number_bytes(note.blinding)].concat();
        let payload = Payload {
            msg: &content,
            aad: &number_bytes(commitment),
        };
        let cipher = cipher(&shared, &point, &to.view).unwrap();
        [
            &point[..],
            &cipher.encrypt(&Nonce::default(), payload).unwrap(),
        ]
        .concat()
    }

    #[test]
    fn a_view_key_of_small_order_is_refused() {
        let mut to = keys(1).address();
        to.view = [0; 32];
        let mut random = StdRng::seed_from_u64(3);
        let note = Note::random(1, to.owner, &mut random);
        assert_eq!(encrypt_note(&note, &to, &mut random), Err(UnsafeAddress));
    }
}
