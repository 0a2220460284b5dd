//! The contract's events of one transfer.

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};

use crate::note::{CIPHERTEXT_BYTES, Note};

/// The public data of a transfer, from the contract's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Position among all transfers of the contract, counted from 0. Count the events
    /// `TokensMoved`: a transfer without new notes has no event `NotesCreated`, so the `index`
    /// in that event is a different number.
    pub index: u64,
    /// The commitments to the two new notes. Without an event `NotesCreated`, both are the
    /// commitment of [`Note::EMPTY`].
    pub commitments: [Fr; 2],
    /// The new notes, encrypted. The contract does not check them.
    pub ciphertexts: [Vec<u8>; 2],
    /// The nullifiers of the spent notes.
    pub nullifiers: [Fr; 2],
    /// Deposited amount, in the token's smallest unit.
    pub amount_in: u128,
    /// Withdrawn amount including the fee, in the token's smallest unit.
    pub amount_out: u128,
}

impl Event {
    /// Returns whether the transfer adds a leaf to the tree. It does, unless both new notes are
    /// [`Note::EMPTY`].
    #[must_use]
    pub fn adds_leaf(&self) -> bool {
        let [first, second] = self.commitments;
        first != second || first != Note::EMPTY.commitment()
    }

    /// Returns the event in its stored form: commitments and nullifiers (32 bytes each), amounts
    /// (16 bytes each), and the ciphertexts, each after its length (4 bytes). A ciphertext that
    /// is too long to be a note is stored as empty, so that a sender cannot fill the disks
    /// of all users.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in self.commitments.iter().chain(&self.nullifiers) {
            bytes.extend(number_bytes(*number));
        }
        bytes.extend(self.amount_in.to_be_bytes());
        bytes.extend(self.amount_out.to_be_bytes());

        for ciphertext in &self.ciphertexts {
            let ciphertext = if ciphertext.len() > CIPHERTEXT_BYTES {
                &[]
            } else {
                &ciphertext[..]
            };
            let length = u32::try_from(ciphertext.len()).expect("the ciphertext is short");
            bytes.extend(length.to_be_bytes());
            bytes.extend(ciphertext);
        }
        bytes
    }

    pub(super) fn from_bytes(index: u64, bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let mut number = || {
            let (number, after) = rest.split_first_chunk::<32>()?;
            rest = after;
            read_number(number)
        };
        let commitments = [number()?, number()?];
        let nullifiers = [number()?, number()?];

        let mut amount = || {
            let (amount, after) = rest.split_first_chunk::<16>()?;
            rest = after;
            Some(u128::from_be_bytes(*amount))
        };
        let amount_in = amount()?;
        let amount_out = amount()?;

        let mut ciphertext = || {
            let (length, after) = rest.split_first_chunk::<4>()?;
            let length = u32::from_be_bytes(*length) as usize;
            let (ciphertext, after) = after.split_at_checked(length)?;
            rest = after;
            Some(ciphertext.to_vec())
        };
        let ciphertexts = [ciphertext()?, ciphertext()?];

        rest.is_empty().then_some(Self {
            index,
            commitments,
            ciphertexts,
            nullifiers,
            amount_in,
            amount_out,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_is_decoded_only_from_its_exact_encoding() {
        let event = Event {
            index: 5,
            commitments: [1, 2].map(Fr::from),
            ciphertexts: [vec![3; 96], Vec::new()],
            nullifiers: [-Fr::from(1), Fr::from(4)],
            amount_in: u128::MAX,
            amount_out: 6,
        };
        let bytes = event.to_bytes();
        let mut long = event.clone();
        long.ciphertexts[1] = vec![0; 1 << 20];
        assert_eq!(long.to_bytes(), bytes, "a long ciphertext is not stored");
        assert_eq!(Event::from_bytes(5, &bytes), Some(event));
        for length in 0..bytes.len() {
            assert_eq!(
                Event::from_bytes(5, &bytes[..length]),
                None,
                "{length} bytes"
            );
        }
        assert_eq!(Event::from_bytes(5, &[&bytes[..], &[0]].concat()), None);
    }
}
