//! Proving keys as snarkjs writes them, `.zkey`.
//!
//! The layout is in `docs/zk/file-formats.md`. A file that is read and written again has the same
//! bytes. snarkjs uses one order of sections for keys without a contribution and another for all
//! others. Lengths are checked against the header before any point is read, and every
//! point is checked to be on its curve, on all cores. [`crate::key`] checks that the key is sound,
//! and that its points are in the subgroup.

mod coefficients;
mod points;

use std::io::{self, Write};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use ark_ff::One;
use curves::{Bn254, Curve, Fq, Fr, G1Affine, G2Affine};
use rand_chacha::rand_core::CryptoRngCore;
use rayon::prelude::*;

use crate::digest::Digest;
use crate::key::check;
use crate::key::stream::KeyStream;
use crate::key::{
    Ceremony, Contribution, KeyError, MAX_DOMAIN_LOG2, ProvingKey, ReadError, VerifyingKey,
};
use crate::r1cs::{Matrix, R1cs, evaluate};
use crate::verify::Verifier;
use coefficients::Matrices;
use curves::encoding::Point;
use curves::fft::Rows;
use curves::field::Arithmetic;
use curves::msm::PIECE;
use points::PointList;
use ptau::binary::{Cursor, FormatError, List, Sections, Writer};
use ptau::ceremony::secret;
use ptau::elements::{
    read_modulus, read_point, read_point_list, write_modulus, write_point_section,
};
use ptau::source::{HASH_BYTES, read_hash, read_source, write_source};

const MAGIC: &str = "zkey";
const VERSION: u32 = 1;

const PROTOCOL: u32 = 1;
pub(super) const HEADER: u32 = 2;
const IC: u32 = 3;
const COEFFICIENTS: u32 = 4;
const A: u32 = 5;
const B_G1: u32 = 6;
const B_G2: u32 = 7;
const L: u32 = 8;
const H: u32 = 9;
const CEREMONY: u32 = 10;

// The proof systems that the section `PROTOCOL` can name.
const GROTH16: u32 = 1;
const PLONK: u32 = 2;
const FFLONK: u32 = 10;

/// The order in which snarkjs writes the sections of a key without contributions.
const FRESH_SECTIONS: [u32; 10] = [1, 2, 4, 3, 9, 8, 5, 6, 7, 10];
/// The order in which snarkjs writes the sections of a key with contributions.
const CONTRIBUTED_SECTIONS: [u32; 10] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];

/// Size in bytes of a contribution without its optional parameters (a name, a beacon's value).
const fn empty_contribution_bytes<E: Curve>() -> usize {
    3 * G1Affine::<E>::BYTES + G2Affine::<E>::BYTES + HASH_BYTES + 2 * 4
}

/// Reads a whole proving key. To create a single proof, [`KeyFile`] needs far less memory.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read_for<E: Curve>(bytes: &[u8]) -> Result<ProvingKey<E>, FormatError> {
    KeyFile::parse_for(bytes)?.load()
}

/// Like [`read_for`], for BN254.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read(bytes: &[u8]) -> Result<ProvingKey, FormatError> {
    read_for(bytes)
}

/// Reads the verification key in a proving key for BN254. Of the long lists, only the lengths are
/// checked.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read_verifying_key(bytes: &[u8]) -> Result<VerifyingKey, FormatError> {
    Ok(KeyFile::parse(bytes)?.header.verifying)
}

/// A proving key whose long lists stay in the file. [`crate::prove::prove_from_file`] reads, checks
/// and uses them piece by piece.
pub struct KeyFile<'a, E: Curve = Bn254> {
    header: Header<E>,
    ceremony: Ceremony<E>,
    lists: Lists<'a, E>,
    release: &'a Release<'a>,
    are_secrets_checked: AtomicBool,
    /// The result of [`Self::prepare`].
    verifier: OnceLock<Verifier<E>>,
}

/// A property in which a key differs from the circuit that the prover expects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// Name of the property.
    pub what: &'static str,
    /// The value in the key.
    pub found: String,
    /// The value in the circuit.
    pub expected: String,
}

/// A function that is called with each range of a file's bytes after the range was read.
pub type Release<'a> = dyn Fn(Range<usize>) + Sync + 'a;

impl<'a> KeyFile<'a> {
    /// Like [`Self::parse_for`], for BN254.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, FormatError> {
        Self::parse_for(bytes)
    }
}

impl<'a, E: Curve> KeyFile<'a, E> {
    /// Reads the short sections of a proving key, and checks the lengths of the others.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    #[inline(never)]
    pub fn parse_for(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let sections = Sections::parse(MAGIC, VERSION, bytes)?;
        read_protocol(sections.section(PROTOCOL)?)?;
        sections.expect_only(&CONTRIBUTED_SECTIONS)?;

        let mut header = read_header::<E>(sections.section(HEADER)?)?;
        let wires = header.wires as usize;
        let inputs = header.public as usize + 1;

        let section = |number| sections.section(number);
        let ic = List::new(section(IC)?, inputs, G1Affine::<E>::BYTES, "points")?;
        let lists = Lists {
            a_g1: PointList::new("A", section(A)?, wires)?,
            b_g1: PointList::new("B in G1", section(B_G1)?, wires)?,
            b_g2: PointList::new("B in G2", section(B_G2)?, wires)?,
            l_g1: PointList::new("L", section(L)?, wires - inputs)?,
            h_g1: PointList::new("H", section(H)?, header.domain_size as usize)?,
            coefficients: coefficients::list(sections.section(COEFFICIENTS)?)?,
        };

        let ceremony = read_ceremony(sections.section(CEREMONY)?)?;
        header.verifying.ic = read_point_list(&ic)?;

        Ok(Self {
            header,
            ceremony,
            lists,
            release: &|_| {},
            are_secrets_checked: AtomicBool::new(false),
            verifier: OnceLock::new(),
        })
    }

    /// Reports the bytes that were read to `release`. If the file is mapped into memory, `release`
    /// can give their pages back to the operating system. The bytes must stay readable.
    #[must_use]
    pub fn with_release(self, release: &'a Release<'a>) -> Self {
        Self { release, ..self }
    }

    /// Returns the number of wires, including the wire of the constant 1.
    #[must_use]
    pub fn wires(&self) -> u32 {
        self.header.wires
    }

    /// Returns the number of public inputs.
    #[must_use]
    pub fn num_public(&self) -> usize {
        self.header.verifying.num_public()
    }

    /// Returns the number of contributions in the key's ceremony.
    #[must_use]
    pub fn contributions(&self) -> usize {
        self.ceremony.contributions.len()
    }

    /// Returns the number of the circuit's constraints.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the matrix A does not end with the rows of the public inputs.
    pub fn constraints(&self) -> Result<usize, ReadError> {
        Ok(self.matrices()?.constraints())
    }

    /// Compares the key's sizes and its matrices A and B with a circuit. A prover that knows its
    /// circuit must do this: a key with more public inputs would publish private ones.
    ///
    /// # Errors
    ///
    /// [`ReadError`] for the first invalid coefficient.
    #[inline(never)]
    pub fn difference_from(
        &self,
        r1cs: &R1cs<E>,
        random: &mut dyn CryptoRngCore,
    ) -> Result<Option<Difference>, ReadError> {
        let sizes = [
            ("wires", self.wires() as usize, r1cs.wires as usize),
            (
                "public inputs",
                self.num_public(),
                r1cs.num_public() as usize,
            ),
            ("constraints", self.constraints()?, r1cs.constraints()),
        ];
        for (what, found, expected) in sizes {
            if found != expected {
                return Ok(Some(Difference {
                    what,
                    found: found.to_string(),
                    expected: expected.to_string(),
                }));
            }
        }

        let row = self.first_other_constraint(r1cs, random)?;
        Ok(row.map(|row| Difference {
            what: "constraints",
            found: format!("other coefficients in constraint {row}"),
            expected: "those of the circuit".to_owned(),
        }))
    }

    /// Returns the first constraint of `r1cs` whose row of A or B differs from that of the key.
    ///
    /// Evaluates each row for the powers of a random number, so that the key's matrices need not be
    /// in memory. Different rows give different polynomials, whose degree is below 2^32. They have
    /// the same value with a probability below 2^-220.
    fn first_other_constraint(
        &self,
        r1cs: &R1cs<E>,
        random: &mut dyn CryptoRngCore,
    ) -> Result<Option<usize>, ReadError> {
        let x = secret::<Fr<E>>(random);
        let powers = std::iter::successors(Some(Fr::<E>::one()), |power| Some(power.times(&x)));
        let powers: Vec<Fr<E>> = powers.take(r1cs.wires as usize).collect();

        let Rows { a, b, scale } = self.matrices()?.multiply(&powers, self.release)?;
        Ok((0..r1cs.constraints()).into_par_iter().find_first(|row| {
            let value =
                |matrix: &Matrix<_>| Some(evaluate(matrix.row(*row), &powers).times(&scale));
            value(&r1cs.a) != a.get(*row).copied() || value(&r1cs.b) != b.get(*row).copied()
        }))
    }

    /// Reads the long lists into memory.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    #[inline(never)]
    pub fn load(self) -> Result<ProvingKey<E>, FormatError> {
        let header = self.header;
        let lists = self.lists;
        Ok(ProvingKey {
            coefficients: coefficients::read(&lists.coefficients, &header)?,
            a_g1: lists.a_g1.load()?,
            b_g1: lists.b_g1.load()?,
            b_g2: lists.b_g2.load()?,
            l_g1: lists.l_g1.load()?,
            h_g1: lists.h_g1.load()?,
            verifying: header.verifying,
            beta_g1: header.beta_g1,
            delta_g1: header.delta_g1,
            wires: header.wires,
            domain_size: header.domain_size,
            ceremony: self.ceremony,
        })
    }

    /// Returns the BLAKE3 digest of all that [`Self::check_secrets`] and [`Self::check_subgroup`]
    /// read, for a cache of their result.
    #[must_use]
    #[inline(never)]
    pub fn checks_digest(&self) -> Digest {
        let mut bytes = Vec::new();
        for list in self.lists.in_g1() {
            list.write_digest(self.release, &mut bytes);
        }
        self.lists.b_g2.write_digest(self.release, &mut bytes);

        let Header { verifying, .. } = &self.header;
        let last = self.ceremony.contributions.last();
        let last_delta = last.map_or_else(G1Affine::<E>::default, |last| last.delta_after);
        for point in [verifying.beta_g2, verifying.gamma_g2, verifying.delta_g2] {
            point.write_montgomery(&mut bytes);
        }
        let g1 = [
            verifying.alpha_g1,
            self.header.beta_g1,
            self.header.delta_g1,
            last_delta,
        ];
        for point in g1.iter().chain(&verifying.ic) {
            point.write_montgomery(&mut bytes);
        }
        Digest(blake3::derive_key("keyproof: secrets and subgroup", &bytes))
    }

    /// Makes those checks of [`ProvingKey::check`] that need no long list. They take four pairings.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the key must not be used.
    #[inline(never)]
    pub fn check_secrets(&self) -> Result<(), KeyError> {
        if !self.are_secrets_checked.load(Ordering::Relaxed) {
            self.header.check(&self.ceremony)?;
            self.assume_secrets_checked();
        }
        Ok(())
    }

    /// Skips [`Self::check_secrets`] from now on. Use this function only if a key with the same
    /// [`Self::checks_digest`] has passed that check.
    pub fn assume_secrets_checked(&self) {
        self.are_secrets_checked.store(true, Ordering::Relaxed);
    }

    /// Makes the check of [`ProvingKey::check_subgroup`].
    ///
    /// # Errors
    ///
    /// [`ReadError`] for the first invalid point.
    #[inline(never)]
    pub fn check_subgroup(&self) -> Result<(), ReadError> {
        let len = self.piece_len();
        for list in self.lists.in_g1() {
            list.check_subgroup(len, self.release)?;
        }
        self.lists.b_g2.check_subgroup(len, self.release)
    }

    /// Does the work of a proof that needs no witness, and returns the key's verifier: checks the
    /// short sections, and the points of B in G1. A proof hardly ever uses these, but the witness
    /// must not decide whether a key is refused.
    ///
    /// Only the first call takes time. Call it while the witness is computed.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the key must not be used.
    #[inline(never)]
    pub fn prepare(&self) -> Result<&Verifier<E>, ReadError> {
        if let Some(verifier) = self.verifier.get() {
            return Ok(verifier);
        }
        self.check_secrets()?;
        let mut b_g1 = self.lists.b_g1.pieces(self.piece_len(), self.release);
        let (verifier, b_g1) = rayon::join(
            || Verifier::from_checked(self.header.verifying.clone()),
            || match PointList::<E::Group1>::HAS_COFACTOR {
                // The subgroup check has read them.
                true => Ok(()),
                false => b_g1.try_for_each(|points| points.map(drop)),
            },
        );
        b_g1?;
        Ok(self.verifier.get_or_init(|| verifier))
    }

    /// Returns the long lists, which are checked while they are read. Together with
    /// [`Self::prepare`], these are the checks of [`ProvingKey::check`].
    pub(crate) fn stream(&self) -> Result<KeyStream<'_, E>, ReadError> {
        let Self { header, lists, .. } = self;
        let matrices = self.matrices()?;
        Ok(KeyStream {
            verifying: self.prepare()?.key(),
            beta_g1: header.beta_g1,
            delta_g1: header.delta_g1,
            multiply: Box::new(move |wires| matrices.multiply(wires, self.release)),
            a_g1: lists.a_g1.pieces(self.piece_len(), self.release),
            b_g1: lists.b_g1.pieces(self.piece_len(), self.release),
            b_g2: lists.b_g2.pieces(self.piece_len(), self.release),
            l_g1: lists.l_g1.pieces(self.piece_len(), self.release),
            // The memory of the FFT is free by then.
            h_g1: lists.h_g1.pieces(PIECE, self.release),
        })
    }

    fn matrices(&self) -> Result<Matrices<'_, E>, ReadError> {
        Matrices::new(self.lists.coefficients.clone(), &self.header)
    }

    /// Returns the number of points in each piece of a list with a point for each wire. Shorter
    /// pieces save memory, and cost little time while they have several points for each bucket.
    fn piece_len(&self) -> usize {
        (self.header.wires as usize / 4).clamp(PIECE / 8, PIECE)
    }
}

/// The short sections of a proving key over BN254, for [`crate::prove::split`].
pub struct KeySummary {
    pub(crate) header: Header<Bn254>,
    ceremony: Ceremony,
}

impl KeySummary {
    /// Reads the sections 1, 2, 3 and 10 of a `.zkey`. The others may be missing.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    pub fn read(bytes: &[u8]) -> Result<Self, FormatError> {
        let sections = Sections::parse(MAGIC, VERSION, bytes)?;
        read_protocol(sections.section(PROTOCOL)?)?;
        let mut header = read_header(sections.section(HEADER)?)?;
        let ceremony = read_ceremony(sections.section(CEREMONY)?)?;

        let inputs = header.public as usize + 1;
        let ic = List::new(
            sections.section(IC)?,
            inputs,
            G1Affine::<Bn254>::BYTES,
            "points",
        )?;
        header.verifying.ic = read_point_list(&ic)?;

        Ok(Self { header, ceremony })
    }

    /// Returns the number of wires, including the wire of the constant 1.
    #[must_use]
    pub fn wires(&self) -> u32 {
        self.header.wires
    }

    /// Returns the number of the points H.
    #[must_use]
    pub fn domain_size(&self) -> u32 {
        self.header.domain_size
    }

    /// Makes those checks of [`ProvingKey::check`] that need no long list, and returns the key's
    /// verifier.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the key must not be used.
    pub fn check(&self) -> Result<Verifier, KeyError> {
        self.header.check(&self.ceremony)?;
        Ok(Verifier::from_checked(self.header.verifying.clone()))
    }

    /// Multiplies the matrices in `section`, the content of a key's section, by the wires.
    pub(crate) fn multiply(
        &self,
        section: &[u8],
        wires: &[Fr<Bn254>],
    ) -> Result<Rows<Fr<Bn254>>, ReadError> {
        let list = coefficients::list(Cursor::new(MAGIC, section, 0))?;
        Matrices::new(list, &self.header)?.multiply(wires, &|_| {})
    }
}

/// The long sections of a key.
struct Lists<'a, E: Curve> {
    coefficients: List<'a>,
    a_g1: PointList<'a, E::Group1>,
    b_g1: PointList<'a, E::Group1>,
    b_g2: PointList<'a, E::Group2>,
    l_g1: PointList<'a, E::Group1>,
    h_g1: PointList<'a, E::Group1>,
}

impl<'a, E: Curve> Lists<'a, E> {
    fn in_g1(&self) -> [&PointList<'a, E::Group1>; 4] {
        [&self.a_g1, &self.b_g1, &self.l_g1, &self.h_g1]
    }
}

fn read_protocol(mut cursor: Cursor<'_>) -> Result<(), FormatError> {
    let at = cursor.offset();
    let name = match cursor.u32()? {
        GROTH16 => return cursor.end(),
        PLONK => "PlonK".to_owned(),
        FFLONK => "FFlonK".to_owned(),
        other => format!("protocol {other}"),
    };
    Err(cursor.error_at(at, format!("the key is for {name}, not for Groth16")))
}

pub(crate) struct Header<E: Curve> {
    /// The verification key. [`read_header`] leaves its list `ic` empty.
    pub(crate) verifying: VerifyingKey<E>,
    pub(crate) beta_g1: G1Affine<E>,
    pub(crate) delta_g1: G1Affine<E>,
    wires: u32,
    public: u32,
    domain_size: u32,
}

impl<E: Curve> Header<E> {
    fn check(&self, ceremony: &Ceremony<E>) -> Result<(), KeyError> {
        check::secrets(&self.verifying, self.beta_g1, self.delta_g1, ceremony)
    }
}

fn read_header<E: Curve>(mut cursor: Cursor<'_>) -> Result<Header<E>, FormatError> {
    read_modulus::<Fq<E>>(&mut cursor, E::NAME)?;
    read_modulus::<Fr<E>>(&mut cursor, E::NAME)?;

    let at = cursor.offset();
    let wires = cursor.u32()?;
    let public = cursor.u32()?;
    if public >= wires {
        return Err(cursor.error_at(
            at,
            format!("{wires} wires are too few: the key needs wires for {public} public inputs and one constant wire"),
        ));
    }

    let at = cursor.offset();
    let domain_size = cursor.u32()?;
    if !domain_size.is_power_of_two() || domain_size > 1 << MAX_DOMAIN_LOG2 {
        return Err(cursor.error_at(
            at,
            format!(
                "the domain's size {domain_size} is not a power of two up to 2^{MAX_DOMAIN_LOG2}"
            ),
        ));
    }

    let alpha_g1 = read_point(&mut cursor)?;
    let beta_g1 = read_point(&mut cursor)?;
    let beta_g2 = read_point(&mut cursor)?;
    let gamma_g2 = read_point(&mut cursor)?;
    let delta_g1 = read_point(&mut cursor)?;
    let delta_g2 = read_point(&mut cursor)?;
    cursor.end()?;

    let verifying = VerifyingKey {
        alpha_g1,
        beta_g2,
        gamma_g2,
        delta_g2,
        ic: Vec::new(),
    };
    Ok(Header {
        verifying,
        beta_g1,
        delta_g1,
        wires,
        public,
        domain_size,
    })
}

fn read_ceremony<E: Curve>(mut cursor: Cursor<'_>) -> Result<Ceremony<E>, FormatError> {
    let circuit_hash = read_hash(&mut cursor)?;
    let count = cursor.u32()? as usize;
    cursor.expect_at_least(count, empty_contribution_bytes::<E>(), "contributions")?;

    let mut contributions = Vec::with_capacity(count);
    for _ in 0..count {
        contributions.push(Contribution {
            delta_after: read_point(&mut cursor)?,
            g1_s: read_point(&mut cursor)?,
            g1_sx: read_point(&mut cursor)?,
            g2_spx: read_point(&mut cursor)?,
            transcript: read_hash(&mut cursor)?,
            source: read_source(&mut cursor)?,
        });
    }
    cursor.end()?;

    Ok(Ceremony {
        circuit_hash,
        contributions,
    })
}

/// Writes a proving key.
///
/// # Errors
///
/// Write errors, and [`io::ErrorKind::InvalidInput`] for values that do not fit into the format: a
/// name or a beacon value of more than 255 bytes, or more than 2^255 iterations.
///
/// # Panics
///
/// If there are 2^32 coefficients or contributions.
#[inline(never)]
pub fn write<E: Curve>(key: &ProvingKey<E>, out: &mut dyn Write) -> io::Result<()> {
    let ceremony = ceremony(&key.ceremony)?;
    let order = if key.ceremony.contributions.is_empty() {
        FRESH_SECTIONS
    } else {
        CONTRIBUTED_SECTIONS
    };

    let mut writer = Writer::new(out, MAGIC, VERSION, order.len() as u32)?;
    for number in order {
        match number {
            PROTOCOL => writer.section(number, &GROTH16.to_le_bytes())?,
            HEADER => writer.section(number, &header(key))?,
            IC => write_point_section(&mut writer, number, &key.verifying.ic)?,
            COEFFICIENTS => coefficients::write(&mut writer, &key.coefficients)?,
            A => write_point_section(&mut writer, number, &key.a_g1)?,
            B_G1 => write_point_section(&mut writer, number, &key.b_g1)?,
            B_G2 => write_point_section(&mut writer, number, &key.b_g2)?,
            L => write_point_section(&mut writer, number, &key.l_g1)?,
            H => write_point_section(&mut writer, number, &key.h_g1)?,
            CEREMONY => writer.section(number, &ceremony)?,
            _ => unreachable!("the order contains only the ten sections"),
        }
    }
    Ok(())
}

fn header<E: Curve>(key: &ProvingKey<E>) -> Vec<u8> {
    let mut out = Vec::new();
    write_modulus::<Fq<E>>(&mut out);
    write_modulus::<Fr<E>>(&mut out);

    let public = u32::try_from(key.num_public()).expect("fewer public inputs than wires");
    for number in [key.wires, public, key.domain_size] {
        out.extend(number.to_le_bytes());
    }

    key.verifying.alpha_g1.write_montgomery(&mut out);
    key.beta_g1.write_montgomery(&mut out);
    key.verifying.beta_g2.write_montgomery(&mut out);
    key.verifying.gamma_g2.write_montgomery(&mut out);
    key.delta_g1.write_montgomery(&mut out);
    key.verifying.delta_g2.write_montgomery(&mut out);
    out
}

fn ceremony<E: Curve>(ceremony: &Ceremony<E>) -> io::Result<Vec<u8>> {
    let mut out = ceremony.circuit_hash.to_vec();
    let count = u32::try_from(ceremony.contributions.len()).expect("fewer than 2^32 contributions");
    out.extend(count.to_le_bytes());

    for contribution in &ceremony.contributions {
        contribution.delta_after.write_montgomery(&mut out);
        contribution.g1_s.write_montgomery(&mut out);
        contribution.g1_sx.write_montgomery(&mut out);
        contribution.g2_spx.write_montgomery(&mut out);
        out.extend(contribution.transcript);
        write_source(&contribution.source, &mut out)?;
    }
    Ok(out)
}
