//! Checks that every key must pass before it is used.
//!
//! A key without a contribution seems to work: it proves, and its proofs verify. But anyone can
//! forge proofs with it. snarkjs' fresh key has delta = gamma, and then A = alpha, B = beta, C =
//! minus the sum of the public inputs' points is a valid proof of any statement. Contracts with
//! such keys were drained. So every key is checked before it proves, verifies or is exported.
//!
//! | refused | reason |
//! |---|---|
//! | gamma = delta | anyone can forge, as above |
//! | alpha, beta, gamma, delta or an input's point is the identity | a term of the equation is missing; such an input can be changed at will |
//! | alpha, beta or delta is the group's generator or a small multiple of it | the secret is known, as in powers of tau without a contribution |
//! | two of beta, gamma and delta have a small ratio, such as delta = -gamma | anyone can merge two terms of the equation, and forge |
//! | beta or delta not the same in G1 and G2 | proofs would not verify, or would reveal the witness |
//! | a proving key has no recorded contribution | delta is public |
//! | lengths, rows or wires that do not fit together | the prover's result would be meaningless |
//! | points off the curve or outside the subgroup | the security proof does not cover them |
//!
//! A verification key does not contain the contributions: only its points can be checked. These
//! checks cannot find out whether a contributor deleted the secret, or whether the key belongs to
//! the circuit. For that, verify the whole ceremony against constraints and powers of tau.

use ark_bn254::{G1Affine, G2Affine};
use ark_ec::AffineRepr;
use ark_ff::One;

use super::{Ceremony, Coefficient, MatrixName, ProvingKey, VerifyingKey};
use bn254::curve::{EncodingError, Point};
use ptau::ratio::{have_small_ratio, same_ratio};

/// Reasons why a key is unsafe or malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// gamma and delta are the same: no contribution was made, and anyone can forge proofs.
    #[error(
        "gamma equals delta: this key has no contribution, and anyone can forge proofs with it"
    )]
    GammaEqualsDelta,
    /// The key has no recorded contribution.
    #[error(
        "this key contains no record of a contribution: delta is public, and anyone can forge proofs with the key"
    )]
    NoContribution,
    /// The key's delta differs from the delta in the record of its last contribution.
    #[error("the last recorded contribution did not create this key's delta")]
    ForeignContribution,
    /// An element is the identity, which is not allowed.
    #[error("{0} is the identity element of its group")]
    Identity(Element),
    /// An element is the generator or a small multiple of it.
    #[error(
        "{0} is the generator of its group or a small multiple of it, so its secret value is publicly known"
    )]
    KnownSecret(Element),
    /// One element is a small multiple of another.
    #[error("{0} is a small multiple of {1}, so anyone can forge proofs with this key")]
    RelatedSecrets(Element, Element),
    /// An element is not on its curve or not in the subgroup.
    #[error("{element}: {error}")]
    Point {
        /// The invalid element.
        element: Element,
        /// Why the element is invalid.
        error: EncodingError,
    },
    /// The points of an element in G1 and in G2 are different multiples of the generators.
    #[error("{0} differs between G1 and G2")]
    Differs(Element),
    /// The lengths of the key's lists, or the key's rows, do not fit together.
    #[error("{0}")]
    Shape(ShapeError),
}

/// Reasons why the sizes of a key's parts are inconsistent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// The list `ic` is empty. It must contain at least the point of the constant 1.
    #[error("the key has no point for the constant 1")]
    NoConstant,
    /// The domain's size is not a power of two, or the field has no roots of unity for it.
    #[error("the domain's size is {0}, not a power of two up to 2^27")]
    Domain(u32),
    /// A list has a wrong length.
    #[error("list {list} has {found} points instead of {expected}")]
    Length {
        /// Name of the list.
        list: &'static str,
        /// Number of points in the list.
        found: usize,
        /// Required number of points.
        expected: usize,
    },
    /// A coefficient refers to a row or a wire that does not exist. Contains the coefficient's
    /// index.
    #[error("coefficient {0} refers to a row or wire that does not exist")]
    Coefficient(usize),
    /// The matrix A does not end with one row for the constant 1 and one row for each public input.
    #[error(
        "the key lacks the rows for its public inputs, so a proof would not be tied to the values of these inputs"
    )]
    PublicRows,
}

/// A part of a key to which an error refers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Element {
    /// The secret alpha as a point.
    Alpha,
    /// The secret beta as a point.
    Beta,
    /// The secret gamma as a point.
    Gamma,
    /// The secret delta as a point.
    Delta,
    /// The point of the public input with this index. Index 0 is the constant 1.
    Input(usize),
    /// The point of matrix B in G2 for the wire with this index.
    WireInG2(usize),
}

impl std::fmt::Display for Element {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Alpha => formatter.write_str("alpha"),
            Self::Beta => formatter.write_str("beta"),
            Self::Gamma => formatter.write_str("gamma"),
            Self::Delta => formatter.write_str("delta"),
            Self::Input(0) => formatter.write_str("the point of the constant 1"),
            Self::Input(index) => write!(formatter, "the point of public input {index}"),
            Self::WireInG2(wire) => write!(formatter, "B of wire {wire} in G2"),
        }
    }
}

impl VerifyingKey {
    /// Checks everything that can be checked with a verification key alone. Takes three subgroup
    /// checks and no pairing.
    ///
    /// # Errors
    ///
    /// [`KeyError`].
    pub fn check(&self) -> Result<(), KeyError> {
        if self.ic.is_empty() {
            return Err(KeyError::Shape(ShapeError::NoConstant));
        }

        check_g1(self.alpha_g1, Element::Alpha)?;
        check_g2(self.beta_g2, Element::Beta)?;
        check_g2(self.gamma_g2, Element::Gamma)?;
        check_g2(self.delta_g2, Element::Delta)?;
        for (index, point) in self.ic.iter().enumerate() {
            check_g1(*point, Element::Input(index))?;
        }

        if self.gamma_g2 == self.delta_g2 {
            return Err(KeyError::GammaEqualsDelta);
        }
        self.check_ratios()
    }

    /// Refuses secrets and ratios of secrets that anyone can guess.
    fn check_ratios(&self) -> Result<(), KeyError> {
        if have_small_ratio(self.alpha_g1, G1Affine::generator()) {
            return Err(KeyError::KnownSecret(Element::Alpha));
        }

        let beta = (self.beta_g2, Element::Beta);
        let gamma = (self.gamma_g2, Element::Gamma);
        let delta = (self.delta_g2, Element::Delta);

        // In every key of snarkjs, gamma is the generator. That is safe as long as beta and delta
        // are unknown.
        for (point, element) in [beta, delta] {
            if have_small_ratio(point, G2Affine::generator()) {
                return Err(KeyError::KnownSecret(element));
            }
        }

        let pairs = [(delta, gamma), (beta, gamma), (beta, delta)];
        for ((point, element), (other_point, other_element)) in pairs {
            if have_small_ratio(point, other_point) {
                return Err(KeyError::RelatedSecrets(element, other_element));
            }
        }
        Ok(())
    }
}

fn check_g1(point: G1Affine, element: Element) -> Result<(), KeyError> {
    check_point(point, element, G1Affine::is_on_curve)
}

fn check_g2(point: G2Affine, element: Element) -> Result<(), KeyError> {
    check_point(point, element, G2Affine::is_on_curve)
}

fn check_point<P: Point>(
    point: P,
    element: Element,
    on_curve: impl Fn(&P) -> bool,
) -> Result<(), KeyError> {
    if point.is_zero() {
        return Err(KeyError::Identity(element));
    }

    let error = if !on_curve(&point) {
        EncodingError::NotOnCurve
    } else if !point.in_subgroup() {
        EncodingError::NotInSubgroup
    } else {
        return Ok(());
    };
    Err(KeyError::Point { element, error })
}

impl ProvingKey {
    /// Checks everything except the subgroup of the wires' points in G2, which
    /// [`Self::check_subgroup`] checks.
    ///
    /// Takes four pairings and one pass over the coefficients.
    ///
    /// # Errors
    ///
    /// [`KeyError`].
    pub fn check(&self) -> Result<(), KeyError> {
        secrets(&self.verifying, self.beta_g1, self.delta_g1, &self.ceremony)?;
        self.check_shape().map_err(KeyError::Shape)
    }

    /// Checks that the points of all wires in G2 are in the subgroup of prime order. This takes
    /// about as long as computing a proof's point in G2, so the crate `zk-program` caches the
    /// result. In G1 every point of the curve is in the subgroup.
    ///
    /// # Errors
    ///
    /// [`KeyError::Point`] with the first invalid wire.
    pub fn check_subgroup(&self) -> Result<(), KeyError> {
        subgroup(&self.b_g2, 0)
    }

    fn check_shape(&self) -> Result<(), ShapeError> {
        let wires = self.wires as usize;
        let public = self.num_public();
        if !self.domain_size.is_power_of_two() || self.domain_size > 1 << super::MAX_DOMAIN_LOG2 {
            return Err(ShapeError::Domain(self.domain_size));
        }

        for (list, found, expected) in [
            ("A", self.a_g1.len(), wires),
            ("B in G1", self.b_g1.len(), wires),
            ("B in G2", self.b_g2.len(), wires),
            ("L", self.l_g1.len(), wires.saturating_sub(public + 1)),
            ("H", self.h_g1.len(), self.domain_size as usize),
        ] {
            if found != expected {
                return Err(ShapeError::Length {
                    list,
                    found,
                    expected,
                });
            }
        }

        let fits =
            |term: &Coefficient| term.wire < self.wires && term.constraint < self.domain_size;
        if let Some(index) = self.coefficients.iter().position(|term| !fits(term)) {
            return Err(ShapeError::Coefficient(index));
        }

        let start = self.coefficients.len().saturating_sub(public + 1);
        let (of_circuit, added) = self.coefficients.split_at(start);
        let public_rows = PublicRows::new(added, public)?;
        of_circuit
            .iter()
            .try_for_each(|term| public_rows.check_before(term))
    }
}

/// Checks the parts of a proving key that are not long lists.
pub(crate) fn secrets(
    verifying: &VerifyingKey,
    beta_g1: G1Affine,
    delta_g1: G1Affine,
    ceremony: &Ceremony,
) -> Result<(), KeyError> {
    verifying.check()?;

    let (is_same_beta, is_same_delta) = rayon::join(
        || have_same_secret(beta_g1, verifying.beta_g2),
        || have_same_secret(delta_g1, verifying.delta_g2),
    );
    if !is_same_beta {
        return Err(KeyError::Differs(Element::Beta));
    }
    if !is_same_delta {
        return Err(KeyError::Differs(Element::Delta));
    }

    match ceremony.contributions.last() {
        None => Err(KeyError::NoContribution),
        Some(last) if last.delta_after != delta_g1 => Err(KeyError::ForeignContribution),
        Some(_) => Ok(()),
    }
}

/// Checks that the points of the wires from `first_wire` on are in the subgroup.
pub(crate) fn subgroup(b_g2: &[G2Affine], first_wire: usize) -> Result<(), KeyError> {
    match Point::find_non_subgroup_point(b_g2) {
        None => Ok(()),
        Some(index) => Err(KeyError::Point {
            element: Element::WireInG2(first_wire + index),
            error: EncodingError::NotInSubgroup,
        }),
    }
}

/// The rows at the end of the matrix A: one for the constant 1 and one for each public input.
/// Without such a row, the point of an input that no constraint uses would be the identity, and the
/// input could have any value.
pub(crate) struct PublicRows {
    /// The first of these rows, and so the number of the circuit's constraints.
    pub(crate) first: u32,
}

impl PublicRows {
    /// Checks that `added`, the last coefficients of a key, are these rows.
    pub(crate) fn new(added: &[Coefficient], public: usize) -> Result<Self, ShapeError> {
        let first = added.first().map_or(0, |term| term.constraint);
        let expected = (0..=public as u32).map(|wire| Coefficient {
            matrix: MatrixName::A,
            constraint: first.saturating_add(wire),
            wire,
            value: One::one(),
        });
        if added.iter().copied().eq(expected) {
            Ok(Self { first })
        } else {
            Err(ShapeError::PublicRows)
        }
    }

    /// Checks that another coefficient is in an earlier row.
    #[inline]
    pub(crate) fn check_before(&self, other: &Coefficient) -> Result<(), ShapeError> {
        if other.constraint < self.first {
            Ok(())
        } else {
            Err(ShapeError::PublicRows)
        }
    }
}

/// Returns true if both points are the same multiple of their generators.
fn have_same_secret(in_g1: G1Affine, in_g2: G2Affine) -> bool {
    same_ratio(
        (G1Affine::generator(), in_g1),
        (G2Affine::generator(), in_g2),
    )
}
