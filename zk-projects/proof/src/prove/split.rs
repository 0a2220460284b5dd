//! A proof over BN254 as separate jobs, for threads that share no memory, such as web workers.
//!
//! The caller cuts the sections of a `.zkey` into pieces, and moves bytes between the jobs. No job
//! needs the whole key, so the key can be larger than the memory of WebAssembly.
//!
//! ```text
//! wires ─┬─────────────────────────────────> sum for each piece of A, B and L ─┬─> finish
//!        └─> rows ─> interpolate ─> quotient ─> sum for each piece of H ───────┘
//! ```
//!
//! There is one job [`rows`]. It divides the work of the next two steps into [`parts`].
//!
//! Scalars are encoded as in a `.wtns`, and points as in a `.zkey`.
//!
//! The jobs check that each point is on its curve, but not that the points of B in G2 are in the
//! subgroup. [`finish`] checks that for their sum, when it verifies the proof.

use ark_bn254::Fr;
use ark_ec::CurveGroup;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ff::Zero;
use curves::encoding::{EncodingError, Point, SCALAR_BYTES, read_plain, read_scalar};
use curves::fft::parts::{self, Part};
use curves::field::Montgomery;
use curves::msm::msm_of_integers;
use curves::{Bn254, Group, ScalarField, Wiped};
use ptau::binary::{Cursor, FormatError, List};
use ptau::ceremony::secret;
use ptau::elements::read_point_list;
use rand_chacha::rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use super::{ProveError, Unblinded};
use crate::files::zkey::KeySummary;
use crate::key::ReadError;
use crate::verify::{Proof, Verifier};

/// The factor with which a key stores its matrices.
const SCALE: Fr = Fr::RADIX;

/// The results of [`sum`] for all pieces of each list, one after the other.
#[derive(Clone, Copy)]
pub struct Sums<'a> {
    /// The sums of A.
    pub a_g1: &'a [u8],
    /// The sums of B in G1. Leave them empty until [`finish`] asks for them.
    pub b_g1: &'a [u8],
    /// The sums of B in G2.
    pub b_g2: &'a [u8],
    /// The sums of L and of H.
    pub c_g1: &'a [u8],
}

/// Returns the arguments of [`parts::interpolate`] for `count` parts, one after the other.
/// `coefficients` is the key's section with the matrices.
///
/// # Errors
///
/// A coefficient or a wire is invalid, the key has another number of wires, or it lacks the rows
/// of its public inputs.
pub fn rows(
    key: &KeySummary,
    coefficients: &[u8],
    wires: &[u8],
    count: usize,
) -> Result<Vec<u8>, ReadError> {
    let wires = read_scalars(wires, key.wires() as usize)?;
    let rows = key.multiply(coefficients, &wires)?;
    assert_eq!(rows.scale, SCALE);
    Ok(parts::divide(&rows, count))
}

/// Returns the scalars for a part's points H. `remainders` has the results of
/// [`parts::interpolate`] for all parts, one after the other.
#[must_use]
pub fn quotient(remainders: &[u8], part: Part) -> Vec<u8> {
    let values = parts::evaluate(remainders, SCALE, part);

    let mut bytes = Vec::with_capacity(values.len() * SCALAR_BYTES);
    for value in values.iter() {
        bytes.extend(
            value
                .to_integer::<Fr>()
                .0
                .map(u64::to_le_bytes)
                .as_flattened(),
        );
    }
    bytes
}

/// Returns the sum of `scalar * point` over a piece of a list.
///
/// # Errors
///
/// A point or a scalar is invalid, or their numbers differ.
pub fn sum<P: Group>(points: &[u8], scalars: &[u8]) -> Result<Vec<u8>, FormatError> {
    let points = read_points::<Affine<P>>(points)?;
    let scalars = read_values(scalars, points.len(), read_scalar::<P::ScalarField>)?;

    let mut bytes = Vec::new();
    let sum = msm_of_integers(&points, &Wiped(scalars)).into_affine();
    sum.write_montgomery(&mut bytes);
    Ok(bytes)
}

/// Joins the sums to a proof of the inputs `public`, and verifies it. `verifier` is the result of
/// [`KeySummary::check`].
///
/// Returns `None` if it needs [`Sums::b_g1`], which happens only with a malicious setup.
///
/// # Errors
///
/// [`ProveError::Rejected`] if the witness does not satisfy the key's circuit.
pub fn finish(
    key: &KeySummary,
    verifier: &Verifier,
    sums: Sums<'_>,
    public: &[Fr],
    random: &mut dyn CryptoRngCore,
) -> Result<Option<Proof>, ProveError> {
    let verifying = &key.header.verifying;
    let unblinded = Unblinded::<Bn254> {
        a: total(sums.a_g1)? + verifying.alpha_g1,
        b_g1: total(sums.b_g1)? + key.header.beta_g1,
        b_g2: total(sums.b_g2)? + verifying.beta_g2,
        c: total(sums.c_g1)?,
    };
    if unblinded.a.is_zero() && sums.b_g1.is_empty() {
        return Ok(None);
    }

    let r = secret(random);
    let s = secret(random);
    let proof = unblinded.blind(key.header.delta_g1, verifying.delta_g2, &r, &s);
    verifier
        .verify(public, &proof)
        .map_err(ProveError::Rejected)?;
    Ok(Some(proof))
}

/// Decodes `count` scalars.
///
/// # Errors
///
/// There are more or fewer, or one is not below the modulus.
pub fn read_scalars<F: ScalarField>(
    bytes: &[u8],
    count: usize,
) -> Result<Zeroizing<Vec<F>>, FormatError> {
    read_values(bytes, count, read_plain).map(Zeroizing::new)
}

fn read_values<T: Clone + Default + Send>(
    bytes: &[u8],
    count: usize,
    read: impl Fn(&[u8]) -> Result<T, EncodingError> + Sync,
) -> Result<Vec<T>, FormatError> {
    let list = List::new(Cursor::new("wtns", bytes, 0), count, SCALAR_BYTES, "values")?;
    list.read(|cursor| {
        read(cursor.take(SCALAR_BYTES)?).map_err(|error| cursor.error(error.to_string()))
    })
}

fn read_points<P: Point>(bytes: &[u8]) -> Result<Vec<P>, FormatError> {
    let count = bytes.len() / P::BYTES;
    read_point_list(&List::new(
        Cursor::new("zkey", bytes, 0),
        count,
        P::BYTES,
        "points",
    )?)
}

fn total<P: Group>(sums: &[u8]) -> Result<Projective<P>, ReadError> {
    Ok(read_points::<Affine<P>>(sums)?.iter().sum())
}
