//! Proving keys as snarkjs writes them, `.zkey`.
//!
//! The layout is in `docs/zk/file-formats.md`. A file that is read and written again has the same
//! bytes. snarkjs uses one order of sections for keys without a contribution and another for all
//! others. Lengths are checked against the header before any point is read, and every
//! point is checked to be on its curve, on all cores. [`crate::key`] checks that the key is sound,
//! and that its points of G2 are in the subgroup.

mod coefficients;

use std::io::{self, Write};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use ark_bn254::{Fq, Fr, G1Affine, G2Affine};
use ark_ff::One;
use rand_chacha::rand_core::CryptoRngCore;
use rayon::prelude::*;

use crate::digest::Digest;
use crate::key::check;
use crate::key::stream::{KeyStream, Pieces};
use crate::key::{
    Ceremony, Contribution, KeyError, MAX_DOMAIN_LOG2, ProvingKey, ReadError, VerifyingKey,
};
use crate::r1cs::{Matrix, R1cs, evaluate};
use crate::verify::Verifier;
use bn254::curve::Point;
use bn254::fft::Rows;
use bn254::field::Arithmetic;
use bn254::msm::PIECE;
use coefficients::Matrices;
use ptau::binary::{Cursor, FormatError, List, Sections, Writer};
use ptau::ceremony::secret;
use ptau::elements::{
    read_modulus, read_point, read_point_list, write_modulus, write_point_section,
};
use ptau::source::{HASH_BYTES, read_hash, read_source, write_source};

const MAGIC: &str = "zkey";
const VERSION: u32 = 1;

const PROTOCOL: u32 = 1;
const HEADER: u32 = 2;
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
const EMPTY_CONTRIBUTION_BYTES: usize = 3 * G1Affine::BYTES + G2Affine::BYTES + HASH_BYTES + 2 * 4;

/// Reads a whole proving key. To create a single proof, [`KeyFile`] needs far less memory.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read(bytes: &[u8]) -> Result<ProvingKey, FormatError> {
    KeyFile::parse(bytes)?.load()
}

/// Reads the verification key in a proving key. Of the long lists, only the lengths are checked.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read_verifying_key(bytes: &[u8]) -> Result<VerifyingKey, FormatError> {
    Ok(KeyFile::parse(bytes)?.header.verifying)
}

/// A proving key whose long lists stay in the file. [`crate::prove::prove_from_file`] reads, checks
/// and uses them piece by piece.
pub struct KeyFile<'a> {
    header: Header,
    ceremony: Ceremony,
    lists: Lists<'a>,
    release: &'a Release<'a>,
    /// The digest of B in G2 at its first reading. A mapped file can change, so each later reading
    /// is compared with it. Otherwise points could be used that the subgroup check has not seen.
    b_g2_digest: OnceLock<Digest>,
    are_secrets_checked: AtomicBool,
    /// The result of [`Self::prepare`].
    verifier: OnceLock<Verifier>,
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
    /// Reads the short sections of a proving key, and checks the lengths of the others.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let sections = Sections::parse(MAGIC, VERSION, bytes)?;
        read_protocol(sections.section(PROTOCOL)?)?;
        sections.expect_only(&CONTRIBUTED_SECTIONS)?;

        let mut header = read_header(sections.section(HEADER)?)?;
        let wires = header.wires as usize;
        let inputs = header.public as usize + 1;

        let points =
            |section, count, bytes| List::new(sections.section(section)?, count, bytes, "points");
        let ic = points(IC, inputs, G1Affine::BYTES)?;
        let lists = Lists {
            a_g1: points(A, wires, G1Affine::BYTES)?,
            b_g1: points(B_G1, wires, G1Affine::BYTES)?,
            b_g2: points(B_G2, wires, G2Affine::BYTES)?,
            l_g1: points(L, wires - inputs, G1Affine::BYTES)?,
            h_g1: points(H, header.domain_size as usize, G1Affine::BYTES)?,
            coefficients: coefficients::list(sections.section(COEFFICIENTS)?)?,
        };

        let ceremony = read_ceremony(sections.section(CEREMONY)?)?;
        header.verifying.ic = read_point_list(&ic)?;

        Ok(Self {
            header,
            ceremony,
            lists,
            release: &|_| {},
            b_g2_digest: OnceLock::new(),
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
    pub fn difference_from(
        &self,
        r1cs: &R1cs,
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
        r1cs: &R1cs,
        random: &mut dyn CryptoRngCore,
    ) -> Result<Option<usize>, ReadError> {
        let x = secret(random);
        let powers = std::iter::successors(Some(Fr::one()), |power| Some(power.times(&x)));
        let powers: Vec<Fr> = powers.take(r1cs.wires as usize).collect();

        let Rows { a, b, scale } = self.matrices()?.multiply(&powers, self.release)?;
        Ok((0..r1cs.constraints()).into_par_iter().find_first(|row| {
            let value = |matrix: &Matrix| Some(evaluate(matrix.row(*row), &powers).times(&scale));
            value(&r1cs.a) != a.get(*row).copied() || value(&r1cs.b) != b.get(*row).copied()
        }))
    }

    /// Reads the long lists into memory.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    pub fn load(self) -> Result<ProvingKey, FormatError> {
        let b_g2 = read_point_list(&self.lists.b_g2)?;
        if self.b_g2_digest.get().is_some() {
            let mut hasher = b_g2_hasher();
            hash_points(&mut hasher, &b_g2);
            self.check_unchanged(&hasher)?;
        }

        let header = self.header;
        let lists = self.lists;
        Ok(ProvingKey {
            coefficients: coefficients::read(&lists.coefficients, &header)?,
            a_g1: read_point_list(&lists.a_g1)?,
            b_g1: read_point_list(&lists.b_g1)?,
            b_g2,
            l_g1: read_point_list(&lists.l_g1)?,
            h_g1: read_point_list(&lists.h_g1)?,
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
    pub fn checks_digest(&self) -> Digest {
        let b_g2 = self.b_g2_digest.get_or_init(|| {
            let mut hasher = b_g2_hasher();
            for piece in self.lists.b_g2.chunks(self.piece_len()) {
                hasher.update(piece.bytes());
                (self.release)(piece.range());
            }
            Digest(hasher.finalize().into())
        });

        let Header { verifying, .. } = &self.header;
        let last = self.ceremony.contributions.last();
        let last_delta = last.map_or_else(G1Affine::default, |last| last.delta_after);
        let mut bytes = b_g2.0.to_vec();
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
    pub fn check_subgroup(&self) -> Result<(), ReadError> {
        for (first_wire, points) in (0..).step_by(self.piece_len()).zip(self.b_g2()) {
            check::subgroup(&points?, first_wire)?;
        }
        Ok(())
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
    pub fn prepare(&self) -> Result<&Verifier, ReadError> {
        if let Some(verifier) = self.verifier.get() {
            return Ok(verifier);
        }
        self.check_secrets()?;
        let mut b_g1 = self.pieces::<G1Affine>(&self.lists.b_g1, self.piece_len());
        let (verifier, b_g1) = rayon::join(
            || Verifier::from_checked(self.header.verifying.clone()),
            || b_g1.try_for_each(|points| points.map(drop)),
        );
        b_g1?;
        Ok(self.verifier.get_or_init(|| verifier))
    }

    /// Returns the long lists, which are checked while they are read. Together with
    /// [`Self::prepare`], these are the checks of [`ProvingKey::check`].
    pub(crate) fn stream(&self) -> Result<KeyStream<'_>, ReadError> {
        let Self { header, lists, .. } = self;
        let matrices = self.matrices()?;
        Ok(KeyStream {
            verifying: self.prepare()?.key(),
            beta_g1: header.beta_g1,
            delta_g1: header.delta_g1,
            multiply: Box::new(move |wires| matrices.multiply(wires, self.release)),
            a_g1: self.pieces(&lists.a_g1, self.piece_len()),
            b_g1: self.pieces(&lists.b_g1, self.piece_len()),
            b_g2: self.b_g2(),
            l_g1: self.pieces(&lists.l_g1, self.piece_len()),
            // The memory of the FFT is free by then.
            h_g1: self.pieces(&lists.h_g1, PIECE),
        })
    }

    /// Returns the pieces of B in G2. They end with an error if they differ from the first reading.
    fn b_g2(&self) -> Pieces<'_, G2Affine> {
        let mut pieces = self.pieces(&self.lists.b_g2, self.piece_len());
        // The hasher is taken after the last piece, so the digests are compared only once.
        let mut hasher = Some(b_g2_hasher());
        Box::new(std::iter::from_fn(move || match pieces.next() {
            Some(Ok(points)) => {
                hash_points(hasher.as_mut()?, &points);
                Some(Ok(points))
            }
            None => {
                let checked = self.check_unchanged(&hasher.take()?);
                checked.err().map(|error| Err(error.into()))
            }
            error => error,
        }))
    }

    /// Stores the digest of the first reading of B in G2, and compares later readings with it.
    fn check_unchanged(&self, hasher: &blake3::Hasher) -> Result<(), FormatError> {
        let digest = Digest(hasher.finalize().into());
        if *self.b_g2_digest.get_or_init(|| digest) == digest {
            return Ok(());
        }
        Err(FormatError {
            file: MAGIC,
            offset: self.lists.b_g2.range().start as u64,
            problem: "the file has changed while it was read".to_owned(),
        })
    }

    fn matrices(&self) -> Result<Matrices<'_>, ReadError> {
        Matrices::new(self.lists.coefficients.clone(), &self.header)
    }

    /// Returns the number of points in each piece of a list with a point for each wire. Shorter
    /// pieces save memory, and cost little time while they have several points for each bucket.
    fn piece_len(&self) -> usize {
        (self.header.wires as usize / 4).clamp(PIECE / 8, PIECE)
    }

    /// Reads a list piece by piece, and releases the bytes of each piece once it is decoded.
    fn pieces<P: Point>(&self, list: &List<'a>, len: usize) -> Pieces<'_, P> {
        Box::new(list.chunks(len).map(move |piece| {
            let items = read_point_list(&piece)?;
            (self.release)(piece.range());
            Ok(items.into())
        }))
    }
}

/// The short sections of a proving key, for [`crate::prove::split`].
pub struct KeySummary {
    pub(crate) header: Header,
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
        let ic = List::new(sections.section(IC)?, inputs, G1Affine::BYTES, "points")?;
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
    pub(crate) fn multiply(&self, section: &[u8], wires: &[Fr]) -> Result<Rows, ReadError> {
        let list = coefficients::list(Cursor::new(MAGIC, section, 0))?;
        Matrices::new(list, &self.header)?.multiply(wires, &|_| {})
    }
}

fn b_g2_hasher() -> blake3::Hasher {
    blake3::Hasher::new_derive_key("keyproof: B in G2")
}

/// Hashes the bytes that the points have in a file.
fn hash_points(hasher: &mut blake3::Hasher, points: &[G2Affine]) {
    // BLAKE3 fills its vectors from 16 KiB on.
    let mut bytes = Vec::new();
    for points in points.chunks(1 << 9) {
        bytes.clear();
        for point in points {
            point.write_montgomery(&mut bytes);
        }
        hasher.update(&bytes);
    }
}

/// The long sections of a key.
struct Lists<'a> {
    coefficients: List<'a>,
    a_g1: List<'a>,
    b_g1: List<'a>,
    b_g2: List<'a>,
    l_g1: List<'a>,
    h_g1: List<'a>,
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

pub(crate) struct Header {
    /// The verification key. [`read_header`] leaves its list `ic` empty.
    pub(crate) verifying: VerifyingKey,
    pub(crate) beta_g1: G1Affine,
    pub(crate) delta_g1: G1Affine,
    wires: u32,
    public: u32,
    domain_size: u32,
}

impl Header {
    fn check(&self, ceremony: &Ceremony) -> Result<(), KeyError> {
        check::secrets(&self.verifying, self.beta_g1, self.delta_g1, ceremony)
    }
}

fn read_header(mut cursor: Cursor<'_>) -> Result<Header, FormatError> {
    read_modulus::<Fq>(&mut cursor)?;
    read_modulus::<Fr>(&mut cursor)?;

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

fn read_ceremony(mut cursor: Cursor<'_>) -> Result<Ceremony, FormatError> {
    let circuit_hash = read_hash(&mut cursor)?;
    let count = cursor.u32()? as usize;
    cursor.expect_at_least(count, EMPTY_CONTRIBUTION_BYTES, "contributions")?;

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
pub fn write(key: &ProvingKey, out: &mut dyn Write) -> io::Result<()> {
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

fn header(key: &ProvingKey) -> Vec<u8> {
    let mut out = Vec::new();
    write_modulus::<Fq>(&mut out);
    write_modulus::<Fr>(&mut out);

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

fn ceremony(ceremony: &Ceremony) -> io::Result<Vec<u8>> {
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
