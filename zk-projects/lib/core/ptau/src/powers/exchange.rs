//! Challenge and response files, with which the Perpetual Powers of Tau and other ceremony tools
//! exchange contributions.
//!
//! ```text
//! challenge   hash of the last response; tau in G1, tau in G2, alpha tau, beta tau, beta in G2, all uncompressed
//! response    hash of the challenge; the same lists, compressed; the three proofs of knowledge, uncompressed
//! ```
//!
//! The hashes are Blake2b-512 of the whole files. The files have no header: their length determines
//! the size of the ceremony. All points are held in memory, about 400 bytes for each power.

use std::io::{self, Write};

use ark_bn254::{Fq, G1Affine, G2Affine};
use ark_ec::short_weierstrass::{Affine, SWCurveConfig};
use ark_ff::{BigInt, Field, PrimeField};
use blake2::{Blake2b512, Digest};
use bn254::curve::{G1_BYTES, G2_BYTES, NUMBER_BYTES, Point};
use rand_chacha::rand_core::CryptoRngCore;
use rayon::prelude::*;

use super::contribute::{
    apply, current_challenge, next_challenge, proofs_uncompressed, response_before_proofs,
    response_hash,
};
use super::verify::{InvalidPowers, verify_new};
use crate::binary::{Cursor, FormatError};
use crate::ceremony::{CeremonyError, Progress, checked_name, secret};
use crate::source::{HASH_BYTES, Source, read_hash};
use crate::{List, MAX_POWER, MIN_POWER, Powers, PowersContribution, SecretProof, random};

/// Size in bytes of the three proofs at the end of a response.
const PROOFS_BYTES: usize = 6 * G1_BYTES + 3 * G2_BYTES;

/// An error from the exchange of a challenge or a response.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The powers cannot take a contribution, or its name is too long.
    #[error(transparent)]
    Ceremony(#[from] CeremonyError),
    /// A point cannot be read.
    #[error(transparent)]
    File(#[from] FormatError),
    /// The powers or the response are invalid.
    #[error(transparent)]
    Invalid(#[from] InvalidPowers),
    /// No challenge has this length in bytes.
    #[error(
        "the file has {0} bytes, which is not the length of a challenge for 2^{MIN_POWER} to 2^{MAX_POWER} powers"
    )]
    ChallengeLength(usize),
    /// The response is for a ceremony of another size, or is not a response.
    #[error("the file has {found} bytes, but a response for these powers of tau has {expected}")]
    ResponseLength {
        /// Length of the file in bytes.
        found: usize,
        /// Length of a response in bytes.
        expected: usize,
    },
    /// The response begins with the hash of another challenge.
    #[error(
        "the response is for another challenge: import it into the file from which its challenge was exported"
    )]
    OtherChallenge,
    /// The result cannot be written.
    #[error("cannot write the result: {0}")]
    Write(#[from] io::Error),
}

/// The two encodings of points.
#[derive(Clone, Copy)]
enum Form {
    Compressed,
    Uncompressed,
}

impl Form {
    /// Returns the length in bytes of points that have `uncompressed` bytes in the uncompressed
    /// form.
    fn bytes(self, uncompressed: usize) -> usize {
        match self {
            Self::Compressed => uncompressed / 2,
            Self::Uncompressed => uncompressed,
        }
    }

    /// Returns the length in bytes of the hash and all lists of a ceremony of size 2^`power`.
    fn file_bytes(self, power: u32) -> usize {
        let g1 = List::TauG1.powers(power) + 2 * List::AlphaTauG1.powers(power);
        let g2 = List::TauG2.powers(power) + 1;
        HASH_BYTES + self.bytes(g1 * G1_BYTES + g2 * G2_BYTES)
    }
}

/// Writes the challenge for the next contributor, and returns its hash.
///
/// # Errors
///
/// The powers are truncated or do not match their last contribution, or writing fails.
pub fn export_challenge(powers: &Powers, out: &mut dyn Write) -> Result<[u8; 64], ExchangeError> {
    let challenge = current_challenge(powers)?;
    let response = match powers.contributions.last() {
        Some(last) => response_hash(last).ok_or(InvalidPowers::Response)?,
        None => Blake2b512::digest([]).into(),
    };
    if next_challenge(&response, powers) != challenge {
        return Err(InvalidPowers::Challenge.into());
    }
    out.write_all(&response)?;
    write_lists(powers, Form::Uncompressed, out)?;
    Ok(challenge)
}

/// Adds a random contribution to a challenge, and writes the response. Returns the response's hash,
/// to be published.
///
/// # Errors
///
/// The challenge is malformed, or writing fails.
pub fn contribute_challenge(
    challenge: &[u8],
    out: &mut dyn Write,
    random: &mut dyn CryptoRngCore,
    progress: &dyn Progress,
) -> Result<[u8; 64], ExchangeError> {
    let fits = |power: &u32| Form::Uncompressed.file_bytes(*power) == challenge.len();
    let power = (MIN_POWER..=MAX_POWER).find(fits);
    let power = power.ok_or(ExchangeError::ChallengeLength(challenge.len()))?;
    let mut cursor = Cursor::new("challenge", challenge, 0);
    cursor.take(HASH_BYTES)?;
    let mut powers = read_lists(&mut cursor, power, Form::Uncompressed)?;
    // The product with a point of small order would reveal a part of the secret.
    if Point::find_non_subgroup_point(&powers.tau_g2).is_some() || !powers.beta_g2.in_subgroup() {
        return Err(InvalidPowers::Subgroup { list: List::TauG2 }.into());
    }
    let hash = Blake2b512::digest(challenge).into();
    let secrets = [(); 3].map(|()| secret(random));
    let points = [(); 3].map(|()| random::point_g1(random));
    let source = Source::Person { name: None };
    let response = apply(&mut powers, &hash, &secrets, points, source, progress);
    out.write_all(&hash)?;
    write_lists(&powers, Form::Compressed, out)?;
    out.write_all(&proofs_uncompressed(&powers.contributions[0]))?;
    Ok(response)
}

/// Verifies a response to the challenge of `before`. Returns the powers with the new contribution,
/// and the response's hash.
///
/// # Errors
///
/// The response is malformed, invalid, or for another challenge.
pub fn import_response(
    before: Powers,
    response: &[u8],
    name: Option<&str>,
    random: &mut dyn CryptoRngCore,
    progress: &dyn Progress,
) -> Result<(Powers, [u8; 64]), ExchangeError> {
    let (name, challenge) = (checked_name(name)?, current_challenge(&before)?);
    let found = response.len();
    let expected = Form::Compressed.file_bytes(before.power) + PROOFS_BYTES;
    if found != expected {
        return Err(ExchangeError::ResponseLength { found, expected });
    }
    let mut cursor = Cursor::new("response", response, 0);
    if read_hash(&mut cursor)? != challenge {
        return Err(ExchangeError::OtherChallenge);
    }
    let mut powers = Powers {
        contributions: before.contributions,
        ..read_lists(&mut cursor, before.power, Form::Compressed)?
    };
    let g1: Vec<G1Affine> = read_points(&mut cursor, 6, Form::Uncompressed)?;
    let g2: Vec<G2Affine> = read_points(&mut cursor, 3, Form::Uncompressed)?;
    let [tau, alpha, beta] = [0, 1, 2].map(|index| SecretProof {
        g1_s: g1[2 * index],
        g1_sx: g1[2 * index + 1],
        g2_spx: g2[index],
    });
    let hash = Blake2b512::digest(response).into();
    let contribution = PowersContribution {
        tau_g1: powers.tau_g1[1],
        tau_g2: powers.tau_g2[1],
        alpha_g1: powers.alpha_tau_g1[0],
        beta_g1: powers.beta_tau_g1[0],
        beta_g2: powers.beta_g2,
        tau,
        alpha,
        beta,
        response_state: response_before_proofs(&challenge, &powers).suspend(),
        next_challenge: next_challenge(&hash, &powers),
        source: Source::Person { name },
    };
    verify_new(&powers, &contribution, random, progress)?;
    powers.contributions.push(contribution);
    Ok((powers, hash))
}

fn write_lists(powers: &Powers, form: Form, out: &mut dyn Write) -> io::Result<()> {
    write_points(&powers.tau_g1, form, out)?;
    write_points(&powers.tau_g2, form, out)?;
    write_points(&powers.alpha_tau_g1, form, out)?;
    write_points(&powers.beta_tau_g1, form, out)?;
    write_points(&[powers.beta_g2], form, out)
}

fn write_points<P: Point>(points: &[P], form: Form, out: &mut dyn Write) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(P::BYTES);
    points.iter().try_for_each(|point| {
        bytes.clear();
        match form {
            Form::Compressed => point.write_compressed(&mut bytes),
            Form::Uncompressed => point.write_uncompressed(&mut bytes),
        }
        out.write_all(&bytes)
    })
}

/// Reads all lists of a ceremony of size 2^`power`. The result has no contributions.
fn read_lists(cursor: &mut Cursor<'_>, power: u32, form: Form) -> Result<Powers, FormatError> {
    Ok(Powers {
        power,
        ceremony_power: power,
        tau_g1: read_points(cursor, List::TauG1.powers(power), form)?,
        tau_g2: read_points(cursor, List::TauG2.powers(power), form)?,
        alpha_tau_g1: read_points(cursor, List::AlphaTauG1.powers(power), form)?,
        beta_tau_g1: read_points(cursor, List::BetaTauG1.powers(power), form)?,
        beta_g2: read_points(cursor, 1, form)?[0],
        contributions: Vec::new(),
    })
}

/// Reads points on all cores. Refuses the identity, which no valid ceremony contains.
fn read_points<C: SWCurveConfig<BaseField: Field<BasePrimeField = Fq>>>(
    cursor: &mut Cursor<'_>,
    count: usize,
    form: Form,
) -> Result<Vec<Affine<C>>, FormatError>
where
    Affine<C>: Point,
{
    let (at, size) = (cursor.offset(), form.bytes(<Affine<C> as Point>::BYTES));
    let read = |bytes: &[u8]| match form {
        Form::Compressed => {
            let mut x = bytes.to_vec();
            x[0] &= 0x7f;
            Affine::get_point_from_x_unchecked(coordinate(&x)?, bytes[0] & 0x80 != 0)
        }
        Form::Uncompressed => {
            let (x, y) = bytes.split_at(size / 2);
            let point = Affine::new_unchecked(coordinate(x)?, coordinate(y)?);
            (bytes.iter().any(|byte| *byte != 0) && point.is_on_curve()).then_some(point)
        }
    };
    let points: Option<_> = cursor
        .take(count * size)?
        .par_chunks_exact(size)
        .map(read)
        .collect();
    points.ok_or_else(|| cursor.error_at(at, "a list contains a point that is not on the curve"))
}

/// Reads a big-endian coordinate. In G2, the imaginary part comes first.
fn coordinate<F: Field<BasePrimeField = Fq>>(bytes: &[u8]) -> Option<F> {
    let number = |bytes: &[u8]| {
        let (limbs, _) = bytes.as_chunks::<8>();
        Fq::from_bigint(BigInt(std::array::from_fn(|index| {
            u64::from_be_bytes(limbs[3 - index])
        })))
    };
    let parts: Option<Vec<Fq>> = bytes.rchunks(NUMBER_BYTES).map(number).collect();
    F::from_base_prime_field_elems(parts?)
}
