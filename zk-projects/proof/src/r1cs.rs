//! Rank-1 constraint systems: read from circom's `.r1cs`, or synthesised by arkworks, and used by
//! setup and audit.
//!
//! With the wires `w`, `w[0] = 1`, each constraint says `(A_i . w) * (B_i . w) = C_i . w`. snarkjs
//! and arkworks have the same order of wires: the constant 1, the public inputs in the order of the
//! statement, all others.

mod digest;

use ark_relations::gr1cs::predicate::{Predicate, PredicateConstraintSystem};
use ark_relations::gr1cs::{ConstraintSystemRef, R1CS_PREDICATE_LABEL, SynthesisError};
use curves::{Bn254, Curve, Fr, ScalarField};

/// One entry of a matrix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Term<F = Fr<Bn254>> {
    /// The column, which is the number of a wire.
    pub wire: u32,
    /// The coefficient of the wire.
    pub coefficient: F,
}

/// A sparse matrix, row after row. The order of the terms within a row is kept, because a key file
/// lists its coefficients in this order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Matrix<F = Fr<Bn254>> {
    terms: Vec<Term<F>>,
    /// For each row: the index in `terms` after its last term.
    ends: Vec<usize>,
}

impl<F> Matrix<F> {
    /// Appends a row.
    pub fn push_row(&mut self, row: impl IntoIterator<Item = Term<F>>) {
        self.terms.extend(row);
        self.ends.push(self.terms.len());
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the number of terms in all rows.
    #[must_use]
    pub fn terms(&self) -> usize {
        self.terms.len()
    }

    /// Returns the rows in order.
    pub fn rows(&self) -> impl Iterator<Item = &[Term<F>]> + Clone + '_ {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts
            .zip(&self.ends)
            .map(|(start, end)| &self.terms[start..*end])
    }

    /// Returns one row.
    ///
    /// # Panics
    ///
    /// If there are fewer rows.
    #[must_use]
    pub fn row(&self, index: usize) -> &[Term<F>] {
        let start = if index == 0 { 0 } else { self.ends[index - 1] };
        &self.terms[start..self.ends[index]]
    }
}

/// Returns the sum of a row's terms for given values of the wires.
pub(crate) fn evaluate<F: ScalarField>(row: &[Term<F>], wires: &[F]) -> F {
    row.iter().fold(F::zero(), |sum, term| {
        sum.plus(&term.coefficient.times(&wires[term.wire as usize]))
    })
}

/// A constraint system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct R1cs<E: Curve = Bn254> {
    /// Number of wires, including the wire of the constant 1.
    pub wires: u32,
    /// Number of public outputs of a circom circuit; they come before its inputs. Zero for
    /// circuits in Rust.
    pub public_outputs: u32,
    /// Number of public inputs.
    pub public_inputs: u32,
    /// Number of private inputs, which are the wires after the public ones.
    pub private_inputs: u32,
    /// The matrix of the left factors.
    pub a: Matrix<Fr<E>>,
    /// The matrix of the right factors.
    pub b: Matrix<Fr<E>>,
    /// The matrix of the products.
    pub c: Matrix<Fr<E>>,
}

impl<E: Curve> Default for R1cs<E> {
    fn default() -> Self {
        Self {
            wires: 0,
            public_outputs: 0,
            public_inputs: 0,
            private_inputs: 0,
            a: Matrix::default(),
            b: Matrix::default(),
            c: Matrix::default(),
        }
    }
}

impl R1cs {
    /// Copies the matrices of a constraint system that arkworks synthesised with its matrices, and
    /// finalised.
    ///
    /// The terms of each matrix row are ordered by wire. A row contains each wire at most once, and
    /// no coefficient is zero. arkworks does not distinguish private inputs from other private
    /// wires, so `private_inputs` is 0 in the result.
    ///
    /// # Errors
    ///
    /// [`SynthesisError::PredicateNotFound`] if the system has constraints that are not R1CS.
    /// Without them, false statements could be proved.
    ///
    /// # Panics
    ///
    /// If there are more than 2^32 wires.
    pub fn from_constraint_system(
        system: &ConstraintSystemRef<Fr<Bn254>>,
    ) -> Result<Self, SynthesisError> {
        if unsupported_predicate(system).is_some() {
            return Err(SynthesisError::PredicateNotFound);
        }

        let matrices = system.to_matrices()?;
        let [a, b, c] = matrices[R1CS_PREDICATE_LABEL].as_slice() else {
            unreachable!("the R1CS predicate has three matrices");
        };

        let count = |n: usize| u32::try_from(n).expect("fewer than 2^32 wires");
        Ok(Self {
            wires: count(system.num_instance_variables() + system.num_witness_variables()),
            public_outputs: 0,
            public_inputs: count(system.num_instance_variables() - 1),
            private_inputs: 0,
            a: canonical_matrix(a),
            b: canonical_matrix(b),
            c: canonical_matrix(c),
        })
    }
}

impl<E: Curve> R1cs<E> {
    /// Returns the number of public values: outputs and inputs.
    #[must_use]
    pub fn num_public(&self) -> u32 {
        self.public_outputs + self.public_inputs
    }

    /// Returns the number of constraints.
    #[must_use]
    pub fn constraints(&self) -> usize {
        self.a.len()
    }

    /// Returns the index of the first constraint that the given values of all wires do not satisfy.
    ///
    /// # Panics
    ///
    /// If the number of values is not [`Self::wires`].
    #[must_use]
    #[inline(never)]
    pub fn first_unsatisfied(&self, wires: &[Fr<E>]) -> Option<usize> {
        assert_eq!(wires.len(), self.wires as usize, "one value for each wire");
        let mut rows = self.a.rows().zip(self.b.rows()).zip(self.c.rows());
        rows.position(|((a, b), c)| evaluate(a, wires) * evaluate(b, wires) != evaluate(c, wires))
    }
}

/// Returns the label of a predicate that [`R1cs`] cannot represent, if the system uses one.
pub(crate) fn unsupported_predicate(system: &ConstraintSystemRef<Fr<Bn254>>) -> Option<String> {
    // A circuit can register any polynomial under the label of R1CS.
    let standard =
        PredicateConstraintSystem::<Fr<Bn254>>::new_r1cs().expect("arkworks defines R1CS");
    let is_standard = matches!(
        (system.get_predicate_type(R1CS_PREDICATE_LABEL), standard.get_predicate()),
        (Some(Predicate::Polynomial(found)), Predicate::Polynomial(expected))
            if found.arity() == expected.arity() && found.polynomial == expected.polynomial
    );
    if !is_standard {
        return Some(R1CS_PREDICATE_LABEL.to_owned());
    }

    let mut counts = system.get_all_predicates_num_constraints().into_iter();
    counts.find_map(|(label, count)| (label != R1CS_PREDICATE_LABEL && count > 0).then_some(label))
}

fn canonical_matrix(rows: &[Vec<(Fr<Bn254>, usize)>]) -> Matrix {
    let mut matrix = Matrix::default();
    for row in rows {
        matrix.push_row(canonical(row.iter().map(|(coefficient, wire)| Term {
            wire: u32::try_from(*wire).expect("fewer than 2^32 wires"),
            coefficient: *coefficient,
        })));
    }
    matrix
}

/// Returns a row's terms ordered by wire, each wire once, without coefficients of zero.
pub(crate) fn canonical<F: ScalarField>(row: impl IntoIterator<Item = Term<F>>) -> Vec<Term<F>> {
    let mut terms: Vec<Term<F>> = row.into_iter().collect();
    terms.sort_by_key(|term| term.wire);
    terms.dedup_by(|next, kept| {
        let same = next.wire == kept.wire;
        if same {
            kept.coefficient += next.coefficient;
        }
        same
    });
    terms.retain(|term| !term.coefficient.is_zero());
    terms
}
