//! Powers of tau as snarkjs writes them, `.ptau`.
//!
//! ```text
//!  1  header         modulus; log2 of the file's size (p); log2 of the ceremony's size (larger than p in a truncated file)
//!  2  tau in G1      2^(p+1) - 1 powers          12  Lagrange points of section 2    sizes 2^0, 2^1, ... 2^p, 2^(p+1)
//!  3  tau in G2      2^p                         13  Lagrange points of section 3    sizes 2^0, 2^1, ... 2^p
//!  4  alpha tau      2^p in G1                   14  Lagrange points of section 4    sizes 2^0, 2^1, ... 2^p
//!  5  beta tau       2^p in G1                   15  Lagrange points of section 5    sizes 2^0, 2^1, ... 2^p
//!  6  beta in G2     one point
//!  7  contributions
//! ```
//!
//! Points are in the Montgomery form. A file that is prepared for the second phase also has the
//! sections 12 to 15. [`Ptau::parse`] checks every length against the header and reads the
//! contributions. Points are read on request, from memory or a mapped file, and checked to be
//! on their curve. [`verify`](crate::powers::verify) checks that they are powers of one tau.

use std::io::{self, Write};

use curves::{Bn254, Curve, Fq, G1Affine, G2Affine};

use crate::binary::{Cursor, FormatError, Sections, Writer};
use crate::elements::{read_modulus, read_point, read_points, write_modulus, write_point_section};
use crate::source::{HASH_BYTES, Source, read_hash, read_source, write_source};
use curves::encoding::Point;

const MAGIC: &str = "ptau";
const VERSION: u32 = 1;

const HEADER: u32 = 1;
const BETA_G2: u32 = 6;
const CONTRIBUTIONS: u32 = 7;
/// Numbers of the sections of a file that is not prepared for phase 2.
const PLAIN_SECTIONS: [u32; 7] = [1, 2, 3, 4, 5, BETA_G2, CONTRIBUTIONS];
/// Numbers of the sections of a file that is prepared for phase 2, in the order in which the
/// sections are written.
const PREPARED_SECTIONS: [u32; 11] = [1, 2, 3, 4, 5, BETA_G2, CONTRIBUTIONS, 12, 13, 14, 15];

/// log2 of the smallest supported ceremony size.
pub const MIN_POWER: u32 = 1;
/// log2 of the largest supported ceremony size. The field must have roots of unity for twice the
/// size.
pub const MAX_POWER: u32 = 27;

/// Size in bytes of the Blake2b state that each contribution contains.
pub const STATE_BYTES: usize = 216;
/// Size in bytes of a contribution without its optional parameters (a name, a beacon's value).
const fn empty_contribution_bytes<E: Curve>() -> usize {
    9 * G1Affine::<E>::BYTES + 5 * G2Affine::<E>::BYTES + STATE_BYTES + HASH_BYTES + 2 * 4
}

/// The four lists of powers in a file. Each value is the number of the list's section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum List {
    /// Powers of tau in G1. This list is about twice as long as the others.
    TauG1 = 2,
    /// Powers of tau in G2.
    TauG2 = 3,
    /// Powers of tau times alpha in G1.
    AlphaTauG1 = 4,
    /// Powers of tau times beta in G1.
    BetaTauG1 = 5,
}

impl List {
    /// All lists, in the order of the file.
    pub const ALL: [Self; 4] = [Self::TauG1, Self::TauG2, Self::AlphaTauG1, Self::BetaTauG1];
    pub(crate) const COUNT: u64 = Self::ALL.len() as u64;

    /// Returns the number of this list's points in a ceremony of size 2^`power`.
    #[must_use]
    #[inline(never)]
    pub fn powers(self, power: u32) -> usize {
        match self {
            Self::TauG1 => (2 << power) - 1,
            _ => 1 << power,
        }
    }

    /// Returns log2 of the largest domain with Lagrange points of this list, in a file of size
    /// 2^`power`.
    #[must_use]
    pub fn largest_domain(self, power: u32) -> u32 {
        match self {
            Self::TauG1 => power + 1,
            _ => power,
        }
    }

    /// Returns the number of this list's Lagrange points in a file of size 2^`power`, for all
    /// domains together.
    #[must_use]
    pub fn lagrange(self, power: u32) -> usize {
        (2 << self.largest_domain(power)) - 1
    }

    /// Returns the size in bytes of one point of this list.
    fn point_bytes<E: Curve>(self) -> usize {
        match self {
            Self::TauG2 => G2Affine::<E>::BYTES,
            _ => G1Affine::<E>::BYTES,
        }
    }

    fn lagrange_section(self) -> u32 {
        self as u32 + 10
    }
}

/// The powers and contributions of a ceremony: the content of a `.ptau` file without Lagrange
/// points.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Powers<E: Curve = Bn254> {
    /// log2 of the largest domain that the powers support.
    pub power: u32,
    /// log2 of the ceremony's size. Larger than `power` if the file was truncated.
    pub ceremony_power: u32,
    /// `tau^i` for i below `2^(power + 1) - 1`, in G1.
    pub tau_g1: Vec<G1Affine<E>>,
    /// `tau^i` for i below `2^power`, in G2.
    pub tau_g2: Vec<G2Affine<E>>,
    /// `alpha tau^i` for i below `2^power`, in G1.
    pub alpha_tau_g1: Vec<G1Affine<E>>,
    /// `beta tau^i` for i below `2^power`, in G1.
    pub beta_tau_g1: Vec<G1Affine<E>>,
    /// The secret beta times the generator of G2.
    pub beta_g2: G2Affine<E>,
    /// The contributions, oldest first.
    pub contributions: Vec<PowersContribution<E>>,
}

/// The proof that a contributor knew one of the secrets of a contribution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SecretProof<E: Curve = Bn254> {
    /// A random point of G1.
    pub g1_s: G1Affine<E>,
    /// `g1_s` times the secret.
    pub g1_sx: G1Affine<E>,
    /// The secret times a point of G2 that is derived from the challenge, `g1_s` and `g1_sx`.
    pub g2_spx: G2Affine<E>,
}

/// One contribution to tau, alpha and beta.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PowersContribution<E: Curve = Bn254> {
    /// tau after the contribution, as a point of G1.
    pub tau_g1: G1Affine<E>,
    /// tau after the contribution, as a point of G2.
    pub tau_g2: G2Affine<E>,
    /// alpha after the contribution, as a point of G1.
    pub alpha_g1: G1Affine<E>,
    /// beta after the contribution, as a point of G1.
    pub beta_g1: G1Affine<E>,
    /// beta after the contribution, as a point of G2.
    pub beta_g2: G2Affine<E>,
    /// Proof that the contributor knew its factor of tau.
    pub tau: SecretProof<E>,
    /// Proof that the contributor knew its factor of alpha.
    pub alpha: SecretProof<E>,
    /// Proof that the contributor knew its factor of beta.
    pub beta: SecretProof<E>,
    /// State of the response's Blake2b hash before the proofs for tau, alpha and beta are added.
    pub response_state: [u8; STATE_BYTES],
    /// Blake2b-512 hash over the response's hash and all points. The proofs of the next
    /// contribution depend on it.
    pub next_challenge: [u8; HASH_BYTES],
    /// The origin of the contribution's secrets: random numbers of a person, or a public beacon.
    pub source: Source,
}

/// A `.ptau` file in memory or memory-mapped. Its lengths and contributions are already checked,
/// its points are not.
#[derive(Debug, Clone)]
pub struct Ptau<'a, E: Curve = Bn254> {
    sections: Sections<'a>,
    power: u32,
    ceremony_power: u32,
    contributions: Vec<PowersContribution<E>>,
}

impl<'a, E: Curve> Ptau<'a, E> {
    /// Reads everything except the points.
    ///
    /// # Errors
    ///
    /// The file is of another kind or for another curve, its size is not supported, a section is
    /// missing, unknown or of a length that does not fit the header's size, or a contribution
    /// is invalid.
    #[inline(never)]
    pub fn parse(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let sections = Sections::parse(MAGIC, VERSION, bytes)?;
        sections.expect_only(&PREPARED_SECTIONS)?;
        let (power, ceremony_power) = read_header::<E>(sections.section(HEADER)?)?;
        let mut ptau = Self {
            sections,
            power,
            ceremony_power,
            contributions: Vec::new(),
        };

        for list in List::ALL {
            let section = ptau.sections.section(list as u32)?;
            section.expect_left(list.powers(power), list.point_bytes::<E>(), "points")?;
            if ptau.is_prepared() {
                let section = ptau.sections.section(list.lagrange_section())?;
                section.expect_left(list.lagrange(power), list.point_bytes::<E>(), "points")?;
            }
        }
        ptau.sections
            .section(BETA_G2)?
            .expect_left(1, G2Affine::<E>::BYTES, "points")?;

        ptau.contributions = read_contributions(ptau.sections.section(CONTRIBUTIONS)?)?;
        Ok(ptau)
    }

    /// Returns log2 of the largest domain that the file supports.
    #[must_use]
    pub fn power(&self) -> u32 {
        self.power
    }

    /// Returns log2 of the ceremony's size, which is larger than [`Self::power`] if the file was
    /// truncated.
    #[must_use]
    pub fn ceremony_power(&self) -> u32 {
        self.ceremony_power
    }

    /// Returns the contributions, oldest first.
    #[must_use]
    pub fn contributions(&self) -> &[PowersContribution<E>] {
        &self.contributions
    }

    /// Returns whether the file has Lagrange points. [`Self::parse`] refuses a file that has only
    /// some of them.
    #[must_use]
    pub fn is_prepared(&self) -> bool {
        self.sections
            .lengths()
            .any(|(number, _)| number > CONTRIBUTIONS)
    }

    /// Reads the powers and contributions.
    ///
    /// # Errors
    ///
    /// A point is not on its curve.
    pub fn powers(&self) -> Result<Powers<E>, FormatError> {
        let g1 = |list: List| self.points(list, 0, list.powers(self.power));
        Ok(Powers {
            power: self.power,
            ceremony_power: self.ceremony_power,
            tau_g1: g1(List::TauG1)?,
            tau_g2: self.points(List::TauG2, 0, List::TauG2.powers(self.power))?,
            alpha_tau_g1: g1(List::AlphaTauG1)?,
            beta_tau_g1: g1(List::BetaTauG1)?,
            beta_g2: self.beta_g2()?,
            contributions: self.contributions.clone(),
        })
    }

    /// Reads beta in G2.
    ///
    /// # Errors
    ///
    /// The point is not on its curve.
    pub fn beta_g2(&self) -> Result<G2Affine<E>, FormatError> {
        read_point(&mut self.sections.section(BETA_G2)?)
    }

    /// Reads `count` points of a list, from index `first` on.
    ///
    /// # Errors
    ///
    /// The list has too few points, or a point is not on its curve.
    ///
    /// # Panics
    ///
    /// If the list's points are not of type `P`.
    pub fn points<P: Point>(
        &self,
        list: List,
        first: usize,
        count: usize,
    ) -> Result<Vec<P>, FormatError> {
        read_range::<E, P>(self.sections.section(list as u32)?, list, first, count)
    }

    /// Reads the Lagrange points of a list for the domain of size 2^`domain_log2`.
    ///
    /// # Errors
    ///
    /// The file is not prepared, the domain is too large, or a point is not on its curve.
    ///
    /// # Panics
    ///
    /// If the list's points are not of type `P`.
    pub fn lagrange<P: Point>(&self, list: List, domain_log2: u32) -> Result<Vec<P>, FormatError> {
        let section = self.sections.section(list.lagrange_section())?;
        let count = 1 << domain_log2;
        // The smaller domains come first. They have 1 + 2 + ... + count / 2 = count - 1 points.
        read_range::<E, P>(section, list, count - 1, count)
    }

    /// Writes this file with new Lagrange points. `lagrange` writes the points of one list, from
    /// the smallest domain to the largest.
    pub(crate) fn write_prepared<W: Write, Error: From<io::Error> + From<FormatError>>(
        &self,
        out: W,
        mut lagrange: impl FnMut(List, &mut W) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut writer = Writer::new(out, MAGIC, VERSION, PREPARED_SECTIONS.len() as u32)?;
        for number in PLAIN_SECTIONS {
            let mut section = self.sections.section(number)?;
            writer.section(number, section.take(section.left())?)?;
        }

        for list in List::ALL {
            let bytes = list.lagrange(self.power) * list.point_bytes::<E>();
            let section = writer.begin(list.lagrange_section(), bytes as u64)?;
            lagrange(list, section)?;
        }
        Ok(())
    }
}

fn read_range<E: Curve, P: Point>(
    mut section: Cursor<'_>,
    list: List,
    first: usize,
    count: usize,
) -> Result<Vec<P>, FormatError> {
    assert_eq!(
        list.point_bytes::<E>(),
        P::BYTES,
        "the list contains points of the requested type"
    );
    section.take(first * P::BYTES)?;
    read_points(&mut section, count)
}

/// Returns log2 of the file's size and log2 of the ceremony's size.
fn read_header<E: Curve>(mut cursor: Cursor<'_>) -> Result<(u32, u32), FormatError> {
    read_modulus::<Fq<E>>(&mut cursor, E::NAME)?;
    let at = cursor.offset();
    let power = cursor.u32()?;
    let ceremony_power = cursor.u32()?;
    cursor.end()?;

    if !(MIN_POWER..=MAX_POWER).contains(&power) {
        let problem = format!("the size 2^{power} is not between 2^{MIN_POWER} and 2^{MAX_POWER}");
        return Err(cursor.error_at(at, problem));
    }
    if !(power..=MAX_POWER + 1).contains(&ceremony_power) {
        let problem = format!(
            "the ceremony's size 2^{ceremony_power} is below the file's size 2^{power} or above the supported maximum"
        );
        return Err(cursor.error_at(at, problem));
    }
    Ok((power, ceremony_power))
}

fn read_contributions<E: Curve>(
    mut cursor: Cursor<'_>,
) -> Result<Vec<PowersContribution<E>>, FormatError> {
    let count = cursor.u32()? as usize;
    cursor.expect_at_least(count, empty_contribution_bytes::<E>(), "contributions")?;
    let mut contributions = Vec::with_capacity(count);
    for _ in 0..count {
        contributions.push(read_contribution(&mut cursor)?);
    }
    cursor.end()?;
    Ok(contributions)
}

fn read_contribution<E: Curve>(
    cursor: &mut Cursor<'_>,
) -> Result<PowersContribution<E>, FormatError> {
    let tau_g1 = read_point(cursor)?;
    let tau_g2 = read_point(cursor)?;
    let alpha_g1 = read_point(cursor)?;
    let beta_g1 = read_point(cursor)?;
    let beta_g2 = read_point(cursor)?;

    // A contribution contains the G1 points of all three proofs before their G2 points.
    let mut proofs = [(); 3].map(|()| SecretProof {
        g1_s: G1Affine::<E>::identity(),
        g1_sx: G1Affine::<E>::identity(),
        g2_spx: G2Affine::<E>::identity(),
    });
    for proof in &mut proofs {
        proof.g1_s = read_point(cursor)?;
        proof.g1_sx = read_point(cursor)?;
    }
    for proof in &mut proofs {
        proof.g2_spx = read_point(cursor)?;
    }
    let [tau, alpha, beta] = proofs;

    let state = cursor.take(STATE_BYTES)?;
    Ok(PowersContribution {
        tau_g1,
        tau_g2,
        alpha_g1,
        beta_g1,
        beta_g2,
        tau,
        alpha,
        beta,
        response_state: state
            .try_into()
            .expect("the slice has the requested length"),
        next_challenge: read_hash(cursor)?,
        source: read_source(cursor)?,
    })
}

/// Writes a `.ptau` file without Lagrange points.
///
/// # Errors
///
/// Write errors, and [`io::ErrorKind::InvalidInput`] for values that do not fit into the format: a
/// name or a beacon value of more than 255 bytes, or more than 2^255 iterations.
///
/// # Panics
///
/// If there are 2^32 contributions.
#[inline(never)]
pub fn write<E: Curve>(powers: &Powers<E>, out: &mut dyn Write) -> io::Result<()> {
    let contributions = contributions(&powers.contributions)?;
    let mut writer = Writer::new(out, MAGIC, VERSION, PLAIN_SECTIONS.len() as u32)?;

    let mut header = Vec::new();
    write_modulus::<Fq<E>>(&mut header);
    header.extend(powers.power.to_le_bytes());
    header.extend(powers.ceremony_power.to_le_bytes());
    writer.section(HEADER, &header)?;

    write_point_section(&mut writer, List::TauG1 as u32, &powers.tau_g1)?;
    write_point_section(&mut writer, List::TauG2 as u32, &powers.tau_g2)?;
    write_point_section(&mut writer, List::AlphaTauG1 as u32, &powers.alpha_tau_g1)?;
    write_point_section(&mut writer, List::BetaTauG1 as u32, &powers.beta_tau_g1)?;
    write_point_section(&mut writer, BETA_G2, &[powers.beta_g2])?;
    writer.section(CONTRIBUTIONS, &contributions)
}

fn contributions<E: Curve>(contributions: &[PowersContribution<E>]) -> io::Result<Vec<u8>> {
    let count = u32::try_from(contributions.len()).expect("fewer than 2^32 contributions");
    let mut out = count.to_le_bytes().to_vec();
    for contribution in contributions {
        contribution.tau_g1.write_montgomery(&mut out);
        contribution.tau_g2.write_montgomery(&mut out);
        contribution.alpha_g1.write_montgomery(&mut out);
        contribution.beta_g1.write_montgomery(&mut out);
        contribution.beta_g2.write_montgomery(&mut out);

        let proofs = [&contribution.tau, &contribution.alpha, &contribution.beta];
        for proof in proofs {
            proof.g1_s.write_montgomery(&mut out);
            proof.g1_sx.write_montgomery(&mut out);
        }
        for proof in proofs {
            proof.g2_spx.write_montgomery(&mut out);
        }

        out.extend(contribution.response_state);
        out.extend(contribution.next_challenge);
        write_source(&contribution.source, &mut out)?;
    }
    Ok(out)
}
