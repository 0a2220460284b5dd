//! A proving key as the prover reads it: each long list once, piece by piece.

use std::borrow::Cow;

use ark_bn254::{Fr, G1Affine, G2Affine};
use ark_ff::Zero;
use bn254::field::Arithmetic;
use ptau::binary::FormatError;
use zeroize::Zeroizing;

use super::{Coefficient, KeyError, MatrixName, ProvingKey, VerifyingKey};

/// Reasons why a key is refused while it is read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The file is malformed.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The key is unsafe.
    #[error("the key must not be used: {0}")]
    Key(#[from] KeyError),
}

/// The pieces of a list, in order. Each piece was checked.
pub(crate) type Pieces<'a, T> =
    Box<dyn Iterator<Item = Result<Cow<'a, [T]>, ReadError>> + Send + 'a>;

/// The parts of a [`ProvingKey`] that a proof needs. The key is valid only if every list can be
/// read to its end.
pub(crate) struct KeyStream<'a> {
    pub(crate) verifying: &'a VerifyingKey,
    pub(crate) beta_g1: G1Affine,
    pub(crate) delta_g1: G1Affine,
    pub(crate) domain_size: u32,
    pub(crate) coefficients: Pieces<'a, Coefficient>,
    pub(crate) a_g1: Pieces<'a, G1Affine>,
    pub(crate) b_g1: Pieces<'a, G1Affine>,
    pub(crate) b_g2: Pieces<'a, G2Affine>,
    pub(crate) l_g1: Pieces<'a, G1Affine>,
    pub(crate) h_g1: Pieces<'a, G1Affine>,
}

impl ProvingKey {
    /// Returns the lists of a checked key, each as one piece.
    pub(crate) fn stream(&self) -> KeyStream<'_> {
        KeyStream {
            verifying: &self.verifying,
            beta_g1: self.beta_g1,
            delta_g1: self.delta_g1,
            domain_size: self.domain_size,
            coefficients: whole(&self.coefficients),
            a_g1: whole(&self.a_g1),
            b_g1: whole(&self.b_g1),
            b_g2: whole(&self.b_g2),
            l_g1: whole(&self.l_g1),
            h_g1: whole(&self.h_g1),
        }
    }
}

fn whole<T: Clone + Send + Sync>(list: &[T]) -> Pieces<'_, T> {
    Box::new(std::iter::once(Ok(Cow::Borrowed(list))))
}

/// Multiplies the matrices A and B by the vector `wires`. Each result has `domain_size` rows.
pub(crate) fn multiply(
    coefficients: Pieces<'_, Coefficient>,
    domain_size: u32,
    wires: &[Fr],
) -> Result<[Zeroizing<Vec<Fr>>; 2], ReadError> {
    let zeros = || Zeroizing::new(vec![Fr::zero(); domain_size as usize]);
    let (mut a, mut b) = rayon::join(zeros, zeros);

    for terms in coefficients {
        let terms = terms?;
        rayon::join(
            || add_to_rows(&mut a, MatrixName::A, &terms, wires),
            || add_to_rows(&mut b, MatrixName::B, &terms, wires),
        );
    }
    Ok([a, b])
}

/// Multiplies the terms of `matrix` by their wires, and adds each product to its row.
fn add_to_rows(rows: &mut [Fr], matrix: MatrixName, terms: &[Coefficient], wires: &[Fr]) {
    for term in terms.iter().filter(|term| term.matrix == matrix) {
        let row = &mut rows[term.constraint as usize];
        *row = row.plus(&term.value.times(&wires[term.wire as usize]));
    }
}
