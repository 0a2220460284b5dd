//! The initial key of a circuit: computed from the powers of tau, before any contribution to delta.
//!
//! # What it is
//!
//! A wire of the circuit is a column in each of the matrices A, B and C. Its polynomials take the
//! column's values on the domain's roots of unity, so that their commitments are sums of Lagrange
//! points:
//!
//! ```text
//! wire i:   A_i = sum of A[row][i] * L_row           L_row = the row-th Lagrange polynomial at tau, in G1 or G2
//!           B_i = sum of B[row][i] * L_row           in both groups
//!           K_i = beta A_i + alpha B_i + C_i         from beta L_row, alpha L_row and L_row
//! ```
//!
//! gamma and delta are 1. K of the public wires is the verifying key's `ic`, K of the others the
//! proving key's `l_g1`.
//!
//! # Sources
//!
//! Groth16 ([eprint 2016/260], section 3.2), as a ceremony [BGM17, section 6]. Order, lengths and
//! the circuit hash are those of snarkjs, byte for byte:
//!
//! - After the circuit's rows, A has one row for the constant 1 and one for each public input, so
//!   that their polynomials are independent of all others. The domain is the smallest power of two
//!   above rows and public inputs together, but at least 2.
//! - H are the Lagrange polynomials of twice the domain at its odd roots, instead of powers of tau
//!   times the vanishing polynomial: a prover evaluates on the coset and needs no inverse
//!   transform.
//! - The circuit hash is over uncompressed points, each list after its length: the header's, `ic`,
//!   then powers of tau times the vanishing polynomial, L, A, B in G1, B in G2. The announced
//!   number of powers is the domain's size minus one. For domains of 2^15 and more, the hash covers
//!   one power more than announced ([`hashed_powers`]).
//!
//! # Limits
//!
//! This module does not check the powers of tau: call [`ptau::powers::verify`] first.
//!
//! # How
//!
//! `initial_key` is generic over the representation of Lagrange points. In a `.ptau` file they are
//! points. The [local setup](super::insecure_setup) knows tau, so that it represents them as
//! multiples of the generators.
//!
//! [eprint 2016/260]: https://eprint.iacr.org/2016/260
//! [BGM17, section 6]: https://eprint.iacr.org/2017/1050

use std::iter::once;

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::One;
use blake2::{Blake2b512, Digest};
use curves::{Curve, Fr, G1Affine, G1Projective, G2Affine, ScalarField};
use rayon::prelude::*;

use super::SetupError;
use super::basis::{Basis, Element};
use crate::key::{Ceremony, Coefficient, MAX_DOMAIN_LOG2, MatrixName, ProvingKey, VerifyingKey};
use crate::r1cs::{Matrix, R1cs, Term};
use curves::encoding::Point;
use curves::field::Arithmetic;
use ptau::ceremony::absorb;
use ptau::{List, Ptau};

/// Returns log2 of the size of a circuit's evaluation domain.
///
/// # Errors
///
/// [`SetupError::TooLarge`], [`SetupError::Wires`].
pub fn domain_log2<E: Curve>(r1cs: &R1cs<E>) -> Result<u32, SetupError> {
    let public = r1cs.num_public() as usize;
    let terms = [&r1cs.a, &r1cs.b, &r1cs.c]
        .into_iter()
        .flat_map(Matrix::rows)
        .flatten();
    if public >= r1cs.wires as usize || terms.into_iter().any(|term| term.wire >= r1cs.wires) {
        return Err(SetupError::Wires);
    }

    // The setup adds a row for the constant 1 and one for each public input. The size is the
    // smallest power of two above the index of the last row, but at least 2.
    let last_row = r1cs.constraints() + public;
    let log2 = last_row.max(1).ilog2() + 1;
    if log2 > MAX_DOMAIN_LOG2 {
        return Err(SetupError::TooLarge { domain_log2: log2 });
    }
    Ok(log2)
}

/// Returns the number of points `tau^i (tau^n - 1)` in the circuit hash, for a domain of size n.
///
/// A quotient polynomial needs n - 1 points. snarkjs hashes points in blocks of 2^14 and does not
/// shorten the last block. With two or more blocks, the hash therefore covers n points.
#[must_use]
pub fn hashed_powers(domain: usize) -> usize {
    if domain > 1 << 14 { domain } else { domain - 1 }
}

/// Checks that powers of tau are large enough for a circuit and prepared. Returns log2 of the size
/// of the circuit's domain.
///
/// # Errors
///
/// The errors of [`domain_log2`], [`SetupError::PowersTooSmall`], [`SetupError::NotPrepared`].
pub fn check_powers<E: Curve>(r1cs: &R1cs<E>, ptau: &Ptau<'_, E>) -> Result<u32, SetupError> {
    let needed = domain_log2(r1cs)?;
    let found = ptau.power();
    // The size comes first, so that the user does not prepare a file that is too small.
    if found < needed {
        return Err(SetupError::PowersTooSmall {
            needed,
            found,
            curve: E::NAME,
        });
    }
    if !ptau.is_prepared() {
        return Err(SetupError::NotPrepared);
    }
    Ok(needed)
}

/// Returns the key of a circuit before any contribution, from prepared powers of tau. Never use
/// this key for proofs: anyone can forge them (bug class Z1 in `docs/internals/bug-classes.md`).
///
/// # Errors
///
/// The errors of [`domain_log2`], [`SetupError::NotPrepared`], [`SetupError::PowersTooSmall`], and
/// [`SetupError::File`] for a point that is not on its curve.
#[inline(never)]
pub fn initial_zkey<E: Curve>(
    r1cs: &R1cs<E>,
    ptau: &Ptau<'_, E>,
) -> Result<ProvingKey<E>, SetupError> {
    let log2 = check_powers(r1cs, ptau)?;
    let domain = 1 << log2;
    let double: Vec<G1Affine<E>> = ptau.lagrange(List::TauG1, log2 + 1)?;

    let basis = Basis {
        tau_g1: ptau.lagrange(List::TauG1, log2)?,
        tau_g2: ptau.lagrange(List::TauG2, log2)?,
        alpha_tau_g1: ptau.lagrange(List::AlphaTauG1, log2)?,
        beta_tau_g1: ptau.lagrange(List::BetaTauG1, log2)?,
        odd_g1: double.into_iter().skip(1).step_by(2).collect(),
        vanishing_g1: vanishing_points(ptau, domain)?,
        inverse_delta: Fr::<E>::one(),
        alpha_g1: ptau.points(List::AlphaTauG1, 0, 1)?[0],
        beta_g1: ptau.points(List::BetaTauG1, 0, 1)?[0],
        beta_g2: ptau.beta_g2()?,
    };
    initial_key(r1cs, &basis)
}

/// Returns the points `tau^i (tau^domain - 1)` that the circuit hash covers.
fn vanishing_points<E: Curve>(
    ptau: &Ptau<'_, E>,
    domain: usize,
) -> Result<Vec<G1Affine<E>>, SetupError> {
    let hashed = hashed_powers(domain);
    let available = hashed.min(List::TauG1.powers(ptau.power()) - domain);
    let low: Vec<G1Affine<E>> = ptau.points(List::TauG1, 0, hashed)?;
    let high: Vec<G1Affine<E>> = ptau.points(List::TauG1, domain, available)?;

    let differences: Vec<_> = high
        .par_iter()
        .zip(&low)
        .map(|(high, low)| *high - low)
        .collect();
    let mut points = G1Projective::<E>::normalize_batch(&differences);

    // The file can lack the last power. snarkjs then reads beyond the end of the list.
    if let Some(low) = low.get(available) {
        points.push(super::overread::difference::<E>(ptau.power(), *low));
    }
    Ok(points)
}

/// Returns the key before any contribution: gamma and delta are the generators. Never use this key
/// for proofs: anyone can forge them (bug class Z1 in `docs/internals/bug-classes.md`).
///
/// # Errors
///
/// The errors of [`domain_log2`].
///
/// # Panics
///
/// If the basis is not for the circuit's domain.
pub(crate) fn initial_key<E: Curve, E1, E2>(
    r1cs: &R1cs<E>,
    basis: &Basis<Fr<E>, E1, E2>,
) -> Result<ProvingKey<E>, SetupError>
where
    E1: Element<G1Affine<E>>,
    E2: Element<G2Affine<E>>,
{
    let domain = 1_usize << domain_log2(r1cs)?;
    assert_eq!(basis.tau_g1.len(), domain, "the basis is for the domain");
    assert_eq!(basis.odd_g1.len(), domain, "the basis is for the domain");

    // R1CS to QAP: column i of the three matrices holds the paper's u_i, v_i and w_i in the
    // Lagrange basis. The extra rows of A keep the public wires' polynomials linearly independent.
    // Without them, a proof would verify for any value of an input that no constraint uses.
    let [a, b, c] = columns(r1cs);
    let wires = r1cs.wires as usize;
    let inputs = r1cs.num_public() as usize + 1;

    // K_i = beta u_i(tau) + alpha v_i(tau) + w_i(tau), from Setup in Groth16, section 3.2. Only
    // private wires are divided by delta: given K_i / delta for a public wire, a prover could
    // adjust C to make a proof verify for another value of that input.
    let k_g1: Vec<G1Affine<E>> = E1::sums(wires, |wire| {
        let factor = if wire < inputs {
            Fr::<E>::one()
        } else {
            basis.inverse_delta
        };
        a.column(wire, &basis.beta_tau_g1)
            .chain(b.column(wire, &basis.alpha_tau_g1))
            .chain(c.column(wire, &basis.tau_g1))
            .map(move |(coefficient, element)| (coefficient.times(&factor), element))
    });
    let (ic, l_g1) = k_g1.split_at(inputs);

    let single_g1 = |element: E1| points_of::<G1Affine<E>, E1>(&[element])[0];
    let mut key = ProvingKey {
        verifying: VerifyingKey {
            alpha_g1: single_g1(basis.alpha_g1),
            beta_g2: points_of::<G2Affine<E>, E2>(&[basis.beta_g2])[0],
            // While gamma = delta, the forgery A = alpha, B = beta, C = -(sum of x_i IC_i) verifies
            // for any public inputs x. Phase 2 contributions make delta secret.
            gamma_g2: G2Affine::<E>::generator(),
            delta_g2: G2Affine::<E>::generator(),
            ic: ic.to_vec(),
        },
        beta_g1: single_g1(basis.beta_g1),
        delta_g1: G1Affine::<E>::generator(),
        wires: r1cs.wires,
        domain_size: u32::try_from(domain).expect("at most 2^27"),
        coefficients: coefficients(r1cs),
        a_g1: E1::sums(wires, |wire| a.column(wire, &basis.tau_g1)),
        b_g1: E1::sums(wires, |wire| b.column(wire, &basis.tau_g1)),
        b_g2: E2::sums(wires, |wire| b.column(wire, &basis.tau_g2)),
        l_g1: l_g1.to_vec(),
        h_g1: E1::sums(domain, |row| once((basis.inverse_delta, basis.odd_g1[row]))),
        ceremony: Ceremony {
            circuit_hash: [0; 64],
            contributions: Vec::new(),
        },
    };

    let vanishing = points_of(&basis.vanishing_g1);
    key.ceremony.circuit_hash = circuit_hash(&key, &vanishing);
    Ok(key)
}

fn points_of<P: AffineRepr, T: Element<P>>(elements: &[T]) -> Vec<P> {
    T::sums(elements.len(), |index| once((One::one(), elements[index])))
}

/// The columns of a matrix: the row and coefficient of each entry.
struct Columns<F> {
    entries: Vec<(u32, F)>,
    /// The column of wire i is `entries[starts[i]..starts[i + 1]]`.
    starts: Vec<usize>,
}

impl<F: ScalarField> Columns<F> {
    /// Sorts the entries of all rows into columns. Within a column, entries stay in the order of
    /// the rows.
    fn new<'a>(wires: usize, rows: impl Iterator<Item = &'a [Term<F>]> + Clone) -> Self {
        // A counting sort: each column starts after the entries of all earlier columns.
        let mut starts = vec![0; wires + 1];
        for term in rows.clone().flatten() {
            starts[term.wire as usize + 1] += 1;
        }
        for wire in 0..wires {
            starts[wire + 1] += starts[wire];
        }

        let mut next = starts.clone();
        let mut entries = vec![(0, F::zero()); starts[wires]];
        for (index, row) in (0..).zip(rows) {
            for term in row {
                let slot = &mut next[term.wire as usize];
                entries[*slot] = (index, term.coefficient);
                *slot += 1;
            }
        }
        Self { entries, starts }
    }

    /// Returns `(coefficient, of_row[row])` for each entry in the column of `wire`.
    fn column<'a, E: Copy>(
        &'a self,
        wire: usize,
        of_row: &'a [E],
    ) -> impl Iterator<Item = (F, E)> + 'a {
        self.entries[self.starts[wire]..self.starts[wire + 1]]
            .iter()
            .map(|(row, coefficient)| (*coefficient, of_row[*row as usize]))
    }
}

/// Returns the columns of the matrices A, B and C. A includes the rows that the setup adds for the
/// constant 1 and the public inputs.
fn columns<E: Curve>(r1cs: &R1cs<E>) -> [Columns<Fr<E>>; 3] {
    let wires = r1cs.wires as usize;
    let added: Vec<Term<Fr<E>>> = (0..=r1cs.num_public())
        .map(|wire| Term {
            wire,
            coefficient: Fr::<E>::one(),
        })
        .collect();
    [
        Columns::new(wires, r1cs.a.rows().chain(added.chunks(1))),
        Columns::new(wires, r1cs.b.rows()),
        Columns::new(wires, r1cs.c.rows()),
    ]
}

/// Returns the coefficients of the matrices A and B in the order of a key: row after row, A's terms
/// before B's, then the rows that the setup adds to A.
pub(crate) fn coefficients<E: Curve>(r1cs: &R1cs<E>) -> Vec<Coefficient<Fr<E>>> {
    let mut all =
        Vec::with_capacity(r1cs.a.terms() + r1cs.b.terms() + r1cs.num_public() as usize + 1);
    for (constraint, (a, b)) in (0..).zip(r1cs.a.rows().zip(r1cs.b.rows())) {
        for (matrix, row) in [(MatrixName::A, a), (MatrixName::B, b)] {
            all.extend(row.iter().map(|term| Coefficient {
                matrix,
                constraint,
                wire: term.wire,
                value: term.coefficient,
            }));
        }
    }

    let rows = u32::try_from(r1cs.constraints()).expect("at most 2^27 rows");
    all.extend((0..=r1cs.num_public()).map(|wire| Coefficient {
        matrix: MatrixName::A,
        constraint: rows + wire,
        wire,
        value: Fr::<E>::one(),
    }));
    all
}

fn circuit_hash<E: Curve>(key: &ProvingKey<E>, vanishing: &[G1Affine<E>]) -> [u8; 64] {
    let mut hash = Blake2b512::new();
    absorb(&mut hash, &[key.verifying.alpha_g1, key.beta_g1]);
    absorb(&mut hash, &[key.verifying.beta_g2, key.verifying.gamma_g2]);
    absorb(&mut hash, &[key.delta_g1]);
    absorb(&mut hash, &[key.verifying.delta_g2]);

    absorb_list(&mut hash, &key.verifying.ic);
    // snarkjs hashes this length even if one more point follows: see `hashed_powers`.
    hash.update((key.domain_size - 1).to_be_bytes());
    absorb(&mut hash, vanishing);
    absorb_list(&mut hash, &key.l_g1);
    absorb_list(&mut hash, &key.a_g1);
    absorb_list(&mut hash, &key.b_g1);
    absorb_list(&mut hash, &key.b_g2);
    hash.finalize().into()
}

fn absorb_list<P: Point>(hash: &mut Blake2b512, points: &[P]) {
    let length = u32::try_from(points.len()).expect("fewer than 2^32 wires");
    hash.update(length.to_be_bytes());
    absorb(hash, points);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected numbers were observed with snarkjs 0.7.6 and a circuit of 2^14 + 100
    /// constraints.
    #[test]
    fn number_of_hashed_powers_of_tau_matches_snarkjs() {
        assert_eq!(hashed_powers(1 << 13), (1 << 13) - 1);
        assert_eq!(hashed_powers(1 << 14), (1 << 14) - 1);
        assert_eq!(hashed_powers(1 << 15), 1 << 15);
        assert_eq!(hashed_powers(1 << 18), 1 << 18);
    }

    #[test]
    fn evaluation_domain_has_room_for_the_public_input_rows() {
        let system = |constraints: usize, public_inputs: u32| {
            let mut r1cs: R1cs = R1cs {
                wires: public_inputs + 1,
                public_inputs,
                ..R1cs::default()
            };
            for _ in 0..constraints {
                r1cs.a.push_row([]);
                r1cs.b.push_row([]);
                r1cs.c.push_row([]);
            }
            domain_log2(&r1cs)
        };
        assert_eq!(system(0, 0), Ok(1));
        assert_eq!(system(1, 0), Ok(1));
        assert_eq!(system(1, 1), Ok(2));
        assert_eq!(system(2, 1), Ok(2));
        assert_eq!(system(3, 1), Ok(3));
        assert_eq!(system(6, 1), Ok(3));
        assert_eq!(system(7, 1), Ok(4));
    }

    #[test]
    fn reference_to_a_missing_wire_is_refused() {
        let mut r1cs: R1cs = R1cs {
            wires: 2,
            public_inputs: 2,
            ..R1cs::default()
        };
        assert_eq!(domain_log2(&r1cs), Err(SetupError::Wires));
        r1cs.public_inputs = 1;
        assert_eq!(domain_log2(&r1cs), Ok(1));
        let coefficient = One::one();
        r1cs.c.push_row([Term {
            wire: 2,
            coefficient,
        }]);
        assert_eq!(domain_log2(&r1cs), Err(SetupError::Wires));
    }
}
