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

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::One;
use curves::{Curve, G1Affine, G2Affine, Group, ScalarField};

use super::{Ceremony, Coefficient, MatrixName, ProvingKey, VerifyingKey};
use curves::encoding::{EncodingError, Point};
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
    /// The point with this index in the proving key's list with this name.
    Listed(&'static str, usize),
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
            Self::Listed(list, index) => write!(formatter, "point {index} of the list {list}"),
        }
    }
}

impl<E: Curve> VerifyingKey<E> {
    /// Checks everything that can be checked with a verification key alone. Takes no pairing.
    ///
    /// # Errors
    ///
    /// [`KeyError`].
    #[inline(never)]
    pub fn check(&self) -> Result<(), KeyError> {
        if self.ic.is_empty() {
            return Err(KeyError::Shape(ShapeError::NoConstant));
        }

        check_point(self.alpha_g1, Element::Alpha)?;
        check_point(self.beta_g2, Element::Beta)?;
        check_point(self.gamma_g2, Element::Gamma)?;
        check_point(self.delta_g2, Element::Delta)?;
        for (index, point) in self.ic.iter().enumerate() {
            check_point(*point, Element::Input(index))?;
        }

        if self.gamma_g2 == self.delta_g2 {
            return Err(KeyError::GammaEqualsDelta);
        }
        self.check_ratios()
    }

    /// Refuses secrets and ratios of secrets that anyone can guess.
    fn check_ratios(&self) -> Result<(), KeyError> {
        if have_small_ratio(self.alpha_g1, G1Affine::<E>::generator()) {
            return Err(KeyError::KnownSecret(Element::Alpha));
        }

        let beta = (self.beta_g2, Element::Beta);
        let gamma = (self.gamma_g2, Element::Gamma);
        let delta = (self.delta_g2, Element::Delta);

        // In every key of snarkjs, gamma is the generator. That is safe as long as beta and delta
        // are unknown.
        for (point, element) in [beta, delta] {
            if have_small_ratio(point, G2Affine::<E>::generator()) {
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

fn check_point<P: Group>(point: Affine<P>, element: Element) -> Result<(), KeyError> {
    if point.is_zero() {
        return Err(KeyError::Identity(element));
    }

    let error = if !point.is_on_curve() {
        EncodingError::NotOnCurve
    } else if !point.in_subgroup() {
        EncodingError::NotInSubgroup
    } else {
        return Ok(());
    };
    Err(KeyError::Point { element, error })
}

impl<E: Curve> ProvingKey<E> {
    /// Checks everything except the subgroup of the points in the long lists, which
    /// [`Self::check_subgroup`] checks.
    ///
    /// Takes four pairings and one pass over the coefficients.
    ///
    /// # Errors
    ///
    /// [`KeyError`].
    #[inline(never)]
    pub fn check(&self) -> Result<(), KeyError> {
        secrets(&self.verifying, self.beta_g1, self.delta_g1, &self.ceremony)?;
        self.check_shape().map_err(KeyError::Shape)
    }

    /// Checks that the points of the long lists are in the subgroup of prime order. This takes
    /// longer than a proof's sums in the same group, so the crate `zk-program` caches the result.
    /// In G1 of BN254, every point of the curve is in the subgroup.
    ///
    /// # Errors
    ///
    /// [`KeyError::Point`] with the first invalid point.
    pub fn check_subgroup(&self) -> Result<(), KeyError> {
        for (name, list) in [
            ("A", &self.a_g1),
            ("B in G1", &self.b_g1),
            ("L", &self.l_g1),
            ("H", &self.h_g1),
        ] {
            subgroup(list, |index| Element::Listed(name, index))?;
        }
        subgroup(&self.b_g2, |index| Element::Listed("B in G2", index))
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
            |term: &Coefficient<_>| term.wire < self.wires && term.constraint < self.domain_size;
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
pub(crate) fn secrets<E: Curve>(
    verifying: &VerifyingKey<E>,
    beta_g1: G1Affine<E>,
    delta_g1: G1Affine<E>,
    ceremony: &Ceremony<E>,
) -> Result<(), KeyError> {
    verifying.check()?;
    for (point, element) in [(beta_g1, Element::Beta), (delta_g1, Element::Delta)] {
        subgroup(&[point], |_| element)?;
    }

    let (is_same_beta, is_same_delta) = rayon::join(
        || have_same_secret::<E>(beta_g1, verifying.beta_g2),
        || have_same_secret::<E>(delta_g1, verifying.delta_g2),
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

/// Checks that points are in the subgroup. `name` names the point with an index.
pub(crate) fn subgroup<P: Point>(
    points: &[P],
    name: impl FnOnce(usize) -> Element,
) -> Result<(), KeyError> {
    P::find_non_subgroup_point(points).map_or(Ok(()), |index| {
        Err(KeyError::Point {
            element: name(index),
            error: EncodingError::NotInSubgroup,
        })
    })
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
    pub(crate) fn new<F: ScalarField>(
        added: &[Coefficient<F>],
        public: usize,
    ) -> Result<Self, ShapeError> {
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
    pub(crate) fn check_before<F>(&self, other: &Coefficient<F>) -> Result<(), ShapeError> {
        if other.constraint < self.first {
            Ok(())
        } else {
            Err(ShapeError::PublicRows)
        }
    }
}

/// Returns true if both points are the same multiple of their generators.
fn have_same_secret<E: Curve>(in_g1: G1Affine<E>, in_g2: G2Affine<E>) -> bool {
    same_ratio::<E>(
        (G1Affine::<E>::generator(), in_g1),
        (G2Affine::<E>::generator(), in_g2),
    )
}
