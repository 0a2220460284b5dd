//! Proving keys as snarkjs writes them, `.zkey`.
//!
//! The layout is in `docs/zk/file-formats.md`. A file that is read and written again has the same
//! bytes. snarkjs uses one order of sections for keys without a contribution and another for all
//! others. Lengths are checked against the header before any point is read, and every
//! point is checked to be on its curve, on all cores. [`crate::key`] checks that the key is sound,
//! and that its points of G2 are in the subgroup.

use std::io::{self, Write};
use std::ops::Range;
use std::sync::OnceLock;

use ark_bn254::{Fq, Fr, G1Affine, G2Affine};
use ark_ff::One;
use blake2::{Blake2b256, Digest as _};
use rand_chacha::rand_core::CryptoRngCore;
use rayon::prelude::*;

use crate::digest::Digest;
use crate::key::check::{self, PublicRows};
use crate::key::stream::{KeyStream, Pieces, multiply};
use crate::key::{
    Ceremony, Coefficient, Contribution, KeyError, MAX_DOMAIN_LOG2, MatrixName, ProvingKey,
    ReadError, VerifyingKey,
};
use crate::r1cs::{Matrix, R1cs, evaluate};
use crate::verify::Verifier;
use bn254::curve::{NUMBER_BYTES, Point, read_doubled_montgomery, write_doubled_montgomery};
use bn254::field::Arithmetic;
use bn254::msm::PIECE;
use ptau::binary::{Cursor, FormatError, List, Sections, Writer};
use ptau::ceremony::secret;
use ptau::elements::{read_modulus, read_point, write_modulus, write_point_section};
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

/// Size of a coefficient in bytes: matrix, constraint, wire, value.
const COEFFICIENT_BYTES: usize = 3 * 4 + NUMBER_BYTES;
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
            coefficients: coefficient_list(sections.section(COEFFICIENTS)?)?,
        };

        let ceremony = read_ceremony(sections.section(CEREMONY)?)?;
        header.verifying.ic = ic.read(read_point)?;

        Ok(Self {
            header,
            ceremony,
            lists,
            release: &|_| {},
            b_g2_digest: OnceLock::new(),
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
        Ok(self.split_coefficients()?.public_rows.first as usize)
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

        let [a, b] = multiply(self.coefficients()?, self.header.domain_size, &powers)?;
        Ok((0..r1cs.constraints()).into_par_iter().find_first(|row| {
            let value = |matrix: &Matrix| Some(evaluate(matrix.row(*row), &powers));
            value(&r1cs.a) != a.get(*row).copied() || value(&r1cs.b) != b.get(*row).copied()
        }))
    }

    /// Reads the long lists into memory.
    ///
    /// # Errors
    ///
    /// [`FormatError`] with the offset of the error.
    pub fn load(self) -> Result<ProvingKey, FormatError> {
        let b_g2 = self.lists.b_g2.read(read_point)?;
        if self.b_g2_digest.get().is_some() {
            let mut hasher = b_g2_hasher();
            hash_points(&mut hasher, &b_g2);
            self.check_unchanged(hasher)?;
        }

        let header = self.header;
        let lists = self.lists;
        let coefficient = |cursor: &mut Cursor<'_>| header.read_coefficient(cursor);
        Ok(ProvingKey {
            coefficients: lists.coefficients.read(coefficient)?,
            a_g1: lists.a_g1.read(read_point)?,
            b_g1: lists.b_g1.read(read_point)?,
            b_g2,
            l_g1: lists.l_g1.read(read_point)?,
            h_g1: lists.h_g1.read(read_point)?,
            verifying: header.verifying,
            beta_g1: header.beta_g1,
            delta_g1: header.delta_g1,
            wires: header.wires,
            domain_size: header.domain_size,
            ceremony: self.ceremony,
        })
    }

    /// Returns the `BLAKE2b` digest of the points that [`Self::check_subgroup`] checks, for a cache
    /// of its result.
    #[must_use]
    pub fn subgroup_digest(&self) -> Digest {
        *self.b_g2_digest.get_or_init(|| {
            let mut hasher = b_g2_hasher();
            for piece in self.lists.b_g2.chunks(self.piece_len()) {
                hasher.update(piece.bytes());
                (self.release)(piece.range());
            }
            Digest(hasher.finalize().into())
        })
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

    /// Makes the checks of [`ProvingKey::check`]: those of the short sections at once, and those of
    /// each long list while it is read.
    pub(crate) fn stream(&self) -> Result<KeyStream<'_>, ReadError> {
        let Self { header, lists, .. } = self;
        let verifying = &header.verifying;
        check::secrets(verifying, header.beta_g1, header.delta_g1, &self.ceremony)?;

        Ok(KeyStream {
            verifying,
            beta_g1: header.beta_g1,
            delta_g1: header.delta_g1,
            domain_size: header.domain_size,
            coefficients: self.coefficients()?,
            a_g1: self.pieces(&lists.a_g1, read_point),
            b_g1: self.pieces(&lists.b_g1, read_point),
            b_g2: self.b_g2(),
            l_g1: self.pieces(&lists.l_g1, read_point),
            h_g1: self.pieces(&lists.h_g1, read_point),
        })
    }

    /// Returns the pieces of B in G2. They end with an error if they differ from the first reading.
    fn b_g2(&self) -> Pieces<'_, G2Affine> {
        let mut pieces = self.pieces(&self.lists.b_g2, read_point);
        // The hasher is taken after the last piece, so the digests are compared only once.
        let mut hasher = Some(b_g2_hasher());
        Box::new(std::iter::from_fn(move || match pieces.next() {
            Some(Ok(points)) => {
                hash_points(hasher.as_mut()?, &points);
                Some(Ok(points))
            }
            None => {
                let checked = self.check_unchanged(hasher.take()?);
                checked.err().map(|error| Err(error.into()))
            }
            error => error,
        }))
    }

    /// Stores the digest of the first reading of B in G2, and compares later readings with it.
    fn check_unchanged(&self, hasher: Blake2b256) -> Result<(), FormatError> {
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

    fn split_coefficients(&self) -> Result<SplitCoefficients<'a>, ReadError> {
        SplitCoefficients::new(self.lists.coefficients.clone(), &self.header)
    }

    fn coefficients(&self) -> Result<Pieces<'_, Coefficient>, ReadError> {
        let split = self.split_coefficients()?;
        let read = |cursor: &mut Cursor<'_>| self.header.read_coefficient(cursor);
        let of_circuit = self.pieces(&split.of_circuit, read);
        Ok(split.join(of_circuit))
    }

    /// Returns the number of elements in each piece of a list. Shorter pieces save memory, and cost
    /// no time as long as they have several points for each bucket of the MSM.
    fn piece_len(&self) -> usize {
        (self.header.domain_size as usize / 4).clamp(PIECE / 4, PIECE)
    }

    /// Reads a list piece by piece, and releases the bytes of each piece once it is decoded.
    fn pieces<'s, T: Clone + Default + Send>(
        &'s self,
        list: &List<'a>,
        read: impl Fn(&mut Cursor<'_>) -> Result<T, FormatError> + Send + Sync + 's,
    ) -> Pieces<'s, T> {
        Box::new(list.chunks(self.piece_len()).map(move |piece| {
            let items = piece.read(&read)?;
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
        header.verifying.ic = ic.read(read_point)?;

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
        let Self { header, ceremony } = self;
        check::secrets(&header.verifying, header.beta_g1, header.delta_g1, ceremony)?;
        Ok(Verifier::from_checked(header.verifying.clone()))
    }

    /// Decodes and checks the content of the key's section with the matrices, piece by piece.
    pub(crate) fn coefficients<'a>(
        &'a self,
        section: &'a [u8],
    ) -> Result<Pieces<'a, Coefficient>, ReadError> {
        let list = coefficient_list(Cursor::new(MAGIC, section, 0))?;
        let split = SplitCoefficients::new(list, &self.header)?;

        let of_circuit = split.of_circuit.chunks(PIECE).map(|piece| {
            let terms = piece.read(|cursor| self.header.read_coefficient(cursor))?;
            Ok(terms.into())
        });
        Ok(split.join(Box::new(of_circuit)))
    }
}

fn coefficient_list(mut section: Cursor<'_>) -> Result<List<'_>, FormatError> {
    let count = section.u32()? as usize;
    List::new(section, count, COEFFICIENT_BYTES, "coefficients")
}

/// Each proof hashes this list twice. SHA-256 would be much slower on a CPU without SHA extensions.
fn b_g2_hasher() -> Blake2b256 {
    Blake2b256::new_with_prefix("keyproof: B in G2\0")
}

/// Hashes the bytes that the points have in a file.
fn hash_points(hasher: &mut Blake2b256, points: &[G2Affine]) {
    let mut bytes = Vec::with_capacity(G2Affine::BYTES);
    for point in points {
        bytes.clear();
        point.write_montgomery(&mut bytes);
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

/// The coefficients of a key, split by their origin.
struct SplitCoefficients<'a> {
    of_circuit: List<'a>,
    /// The coefficients that the setup added for the constant 1 and the public inputs.
    added: Vec<Coefficient>,
    /// The rows of `added`.
    public_rows: PublicRows,
}

impl<'a> SplitCoefficients<'a> {
    fn new(mut list: List<'a>, header: &Header) -> Result<Self, ReadError> {
        let public = header.public as usize;
        let of_circuit = list.take(list.count().saturating_sub(public + 1));
        let added = list.read(|cursor| header.read_coefficient(cursor))?;
        let public_rows = PublicRows::new(&added, public).map_err(KeyError::Shape)?;
        Ok(Self {
            of_circuit,
            added,
            public_rows,
        })
    }

    /// Checks that the decoded coefficients of the circuit are in earlier rows than the added ones,
    /// and appends those.
    fn join(self, of_circuit: Pieces<'_, Coefficient>) -> Pieces<'_, Coefficient> {
        let public_rows = self.public_rows;
        let checked = of_circuit.map(move |terms| {
            let terms = terms?;
            public_rows.check_before(&terms).map_err(KeyError::Shape)?;
            Ok(terms)
        });
        Box::new(checked.chain([Ok(self.added.into())]))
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

pub(crate) struct Header {
    /// The verification key. [`read_header`] leaves its list `ic` empty.
    pub(crate) verifying: VerifyingKey,
    pub(crate) beta_g1: G1Affine,
    pub(crate) delta_g1: G1Affine,
    wires: u32,
    public: u32,
    domain_size: u32,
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

impl Header {
    fn read_coefficient(&self, cursor: &mut Cursor<'_>) -> Result<Coefficient, FormatError> {
        let at = cursor.offset();
        let matrix = cursor.u32()?;
        let constraint = cursor.u32()?;
        let wire = cursor.u32()?;
        let value = read_doubled_montgomery(cursor.take(NUMBER_BYTES)?);

        let matrix = match matrix {
            0 => MatrixName::A,
            1 => MatrixName::B,
            _ => {
                let problem = format!("there is no matrix {matrix}, only 0 (A) and 1 (B)");
                return Err(cursor.error_at(at, problem));
            }
        };
        if constraint >= self.domain_size {
            let size = self.domain_size;
            let problem = format!("constraint {constraint} is beyond the domain's size {size}");
            return Err(cursor.error_at(at, problem));
        }
        if wire >= self.wires {
            let wires = self.wires;
            let problem = format!("there is no wire {wire}: the circuit has only {wires} wires");
            return Err(cursor.error_at(at, problem));
        }

        let value = value.map_err(|error| cursor.error_at(at, error.to_string()))?;
        Ok(Coefficient {
            matrix,
            constraint,
            wire,
            value,
        })
    }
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
            COEFFICIENTS => write_coefficients(&mut writer, &key.coefficients)?,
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

/// Number of coefficients encoded at a time.
const CHUNK: usize = 1 << 12;

fn write_coefficients(
    writer: &mut Writer<impl Write>,
    coefficients: &[Coefficient],
) -> io::Result<()> {
    let count = u32::try_from(coefficients.len()).expect("fewer than 2^32 coefficients");
    let section = writer.begin(
        COEFFICIENTS,
        4 + (coefficients.len() * COEFFICIENT_BYTES) as u64,
    )?;
    section.write_all(&count.to_le_bytes())?;

    let mut bytes = Vec::new();
    for chunk in coefficients.chunks(CHUNK) {
        bytes.clear();
        for coefficient in chunk {
            let matrix: u32 = match coefficient.matrix {
                MatrixName::A => 0,
                MatrixName::B => 1,
            };
            for number in [matrix, coefficient.constraint, coefficient.wire] {
                bytes.extend(number.to_le_bytes());
            }
            write_doubled_montgomery(coefficient.value, &mut bytes);
        }
        section.write_all(&bytes)?;
    }
    Ok(())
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
