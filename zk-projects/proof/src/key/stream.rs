//! A proving key as the prover reads it: each long list once, piece by piece.

use std::borrow::Cow;

use ark_ff::Field;
use curves::fft::Rows;
use curves::{Curve, Fr, G1Affine, G2Affine};
use ptau::binary::FormatError;
use rayon::prelude::*;

use super::product::{MatrixProduct, TERMS_PER_TASK};
use super::{KeyError, ProvingKey, VerifyingKey};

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

/// A function that multiplies the matrices A and B by the wires.
pub(crate) type Multiply<'a, E> =
    Box<dyn FnOnce(&[Fr<E>]) -> Result<Rows<Fr<E>>, ReadError> + Send + 'a>;

/// The parts of a [`ProvingKey`] that a proof needs. The key is valid only if every list can be
/// read to its end.
pub(crate) struct KeyStream<'a, E: Curve> {
    pub(crate) verifying: &'a VerifyingKey<E>,
    pub(crate) beta_g1: G1Affine<E>,
    pub(crate) delta_g1: G1Affine<E>,
    pub(crate) multiply: Multiply<'a, E>,
    pub(crate) a_g1: Pieces<'a, G1Affine<E>>,
    pub(crate) b_g1: Pieces<'a, G1Affine<E>>,
    pub(crate) b_g2: Pieces<'a, G2Affine<E>>,
    pub(crate) l_g1: Pieces<'a, G1Affine<E>>,
    pub(crate) h_g1: Pieces<'a, G1Affine<E>>,
}

impl<E: Curve> ProvingKey<E> {
    /// Returns the lists of a checked key, each as one piece.
    pub(crate) fn stream(&self) -> KeyStream<'_, E> {
        KeyStream {
            verifying: &self.verifying,
            beta_g1: self.beta_g1,
            delta_g1: self.delta_g1,
            multiply: Box::new(|wires| {
                let product = MatrixProduct::new(self.domain_size, wires);
                let tasks = self.coefficients.par_chunks(TERMS_PER_TASK);
                tasks.try_for_each(|terms| product.add(terms.iter().copied().map(Ok)))?;
                Ok(product.finish(Fr::<E>::ONE))
            }),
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
