//! The digest of a circuit: two systems have the same digest only if their constraints are the
//! same.
//!
//! A `.zkey` contains A and B, but neither C nor a name of the circuit. The digest beside a key
//! therefore identifies the constraints for which the key was created. It is SHA-256 over a tag,
//! the numbers of wires, public inputs and constraints, and A, B and C row after row,
//! as little-endian numbers: the number of terms, then wire and coefficient of each. Terms are
//! sorted by wire, and terms that are zero are left out, so that circom's order and arkworks' give
//! the same digest. The digest does not depend on which private wires are inputs, because no key
//! depends on it.

use super::{R1cs, Term, canonical};
use crate::digest::Digest;
use curves::encoding::write_plain;
use curves::{Curve, ScalarField};
use sha2::{Digest as _, Sha256};

const TAG: &[u8] = b"keyproof circuit 1\n";

impl<E: Curve> R1cs<E> {
    /// Returns the digest of the constraints.
    #[must_use]
    #[inline(never)]
    pub fn digest(&self) -> Digest {
        let mut hasher = Sha256::new();
        hasher.update(TAG);
        hasher.update(self.wires.to_le_bytes());
        hasher.update(self.num_public().to_le_bytes());
        hasher.update((self.constraints() as u64).to_le_bytes());

        let mut bytes = Vec::new();
        for matrix in [&self.a, &self.b, &self.c] {
            for row in matrix.rows() {
                bytes.clear();
                write_canonical(row, &mut bytes);
                hasher.update(&bytes);
            }
        }
        Digest(hasher.finalize().into())
    }
}

fn write_canonical<F: ScalarField>(row: &[Term<F>], out: &mut Vec<u8>) {
    let row = canonical(row.iter().copied());
    out.extend((row.len() as u64).to_le_bytes());
    for term in row {
        out.extend(term.wire.to_le_bytes());
        write_plain(term.coefficient, out);
    }
}

#[cfg(test)]
mod tests {
    use ark_bn254::Fr;

    use super::*;
    use crate::r1cs::Matrix;

    fn term(wire: u32, coefficient: u64) -> Term {
        Term {
            wire,
            coefficient: Fr::from(coefficient),
        }
    }

    fn system(rows: [&[Term]; 3]) -> R1cs {
        let matrix = |row: &[Term]| {
            let mut matrix = Matrix::default();
            matrix.push_row(row.iter().copied());
            matrix
        };
        let [a, b, c] = rows.map(matrix);
        R1cs {
            wires: 4,
            public_inputs: 1,
            a,
            b,
            c,
            ..R1cs::default()
        }
    }

    #[test]
    fn circuit_digest_ignores_term_order_and_zero_terms() {
        let one = system([&[term(1, 5), term(3, 7)], &[term(2, 1)], &[]]);
        let other = system([&[term(3, 7), term(2, 0), term(1, 5)], &[term(2, 1)], &[]]);
        assert_eq!(one.digest(), other.digest());
    }

    #[test]
    fn circuit_digest_depends_on_every_term_and_wire_count() {
        let base = system([&[term(1, 5)], &[term(2, 1)], &[]]);
        let others = [
            system([&[term(1, 6)], &[term(2, 1)], &[]]),
            system([&[term(2, 5)], &[term(2, 1)], &[]]),
            system([&[term(2, 1)], &[term(1, 5)], &[]]),
            system([&[term(1, 5)], &[term(2, 1)], &[term(0, 1)]]),
            system([&[term(1, 5), term(2, 1)], &[], &[]]),
            R1cs {
                wires: 5,
                ..base.clone()
            },
            R1cs {
                public_inputs: 2,
                ..base.clone()
            },
        ];
        for other in others {
            assert_ne!(base.digest(), other.digest(), "{other:?}");
        }
    }
}
