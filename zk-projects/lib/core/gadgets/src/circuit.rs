//! Linear combinations of wires, from which the circuits are built.
//!
//! # What it is
//!
//! A [`Variable`] is a linear combination of variables together with its value. Sums and multiples
//! cost nothing; only [`CircuitBuilder::product`] and the `enforce` functions add constraints. This
//! module is a thin layer over arkworks' constraint system.
//!
//! # What it guarantees
//!
//! The variables and constraints of a circuit depend on which variables are constants, never on the
//! values of the other variables. A product with a constant is a multiple and adds no constraint.
//!
//! # Limits
//!
//! This module does not check that an assignment satisfies the constraints. The prover detects an
//! invalid witness, because it verifies its own proof.
//!
//! # How it works
//!
//! ```text
//! x = private_input(3)  x = 1*w1          value 3
//! y = 2x + 1            y = 2*w1 + 1*one  value 7
//! z = product(x, y)     z = 1*w2          value 21,   constraint  (w1) * (2 w1 + one) = (w2)
//! ```
//!
//! If only a witness is needed ([`ConstraintSystemRef::should_construct_matrices`] is false), the
//! linear combinations are not recorded, which saves most of the work.

use std::cell::Cell;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
pub use ark_relations::gr1cs::SynthesisError;
use ark_relations::gr1cs::{self, ConstraintSystemRef, LinearCombination};

/// A linear combination of the wires of a constraint system, together with its value.
#[derive(Debug, Clone)]
pub struct Variable {
    value: Fr,
    form: Form,
}

#[derive(Debug, Clone)]
enum Form {
    /// A constant. Its value is part of the circuit.
    Constant,
    /// A linear combination that was not recorded, because only the witness is needed.
    Unrecorded,
    /// The terms: factors and wires. Each wire occurs at most once, and the wires are in ascending
    /// order.
    Sum(Vec<(Fr, gr1cs::Variable)>),
}

impl Variable {
    /// Returns a constant of the circuit.
    #[must_use]
    pub fn constant(value: Fr) -> Self {
        Self {
            value,
            form: Form::Constant,
        }
    }

    /// Combines bits into a number, least significant bit first.
    pub fn from_bits<'a>(bits: impl IntoIterator<Item = &'a Self>) -> Self {
        let (mut number, mut weight) = (Self::constant(Fr::ZERO), Fr::ONE);
        for bit in bits {
            number.add_multiple(bit, weight);
            weight.double_in_place();
        }
        number
    }

    /// Returns the value that the prover assigned.
    #[must_use]
    pub fn value(&self) -> Fr {
        self.value
    }

    /// Returns whether this is a constant of the circuit.
    pub(crate) fn is_constant(&self) -> bool {
        matches!(self.form, Form::Constant)
    }

    /// Adds `constant` to this linear combination.
    pub fn add_constant(&mut self, constant: Fr) {
        self.add_multiple(&Self::constant(constant), Fr::ONE);
    }

    /// Adds `factor * other` to this linear combination.
    pub fn add_multiple(&mut self, other: &Self, factor: Fr) {
        let was = self.value;
        self.value += other.value * factor;
        self.form = match (
            std::mem::replace(&mut self.form, Form::Constant),
            &other.form,
        ) {
            (Form::Constant, Form::Constant) => Form::Constant,
            (Form::Unrecorded, _) | (_, Form::Unrecorded) => Form::Unrecorded,
            (Form::Constant, Form::Sum(terms)) => {
                Form::Sum(merged(&[(was, gr1cs::Variable::One)], terms, factor))
            }
            (Form::Sum(terms), Form::Constant) => Form::Sum(merged(
                &terms,
                &[(other.value, gr1cs::Variable::One)],
                factor,
            )),
            (Form::Sum(terms), Form::Sum(others)) => Form::Sum(merged(&terms, others, factor)),
        };
    }

    /// Returns `self + other`.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        let mut sum = self.clone();
        sum.add_multiple(other, Fr::ONE);
        sum
    }

    /// Returns `self - other`.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        let mut difference = self.clone();
        difference.add_multiple(other, -Fr::ONE);
        difference
    }

    /// Returns `factor * self`.
    #[must_use]
    pub fn times(&self, factor: Fr) -> Self {
        let mut multiple = Self::constant(Fr::ZERO);
        multiple.add_multiple(self, factor);
        multiple
    }

    fn combination(&self) -> LinearCombination<Fr> {
        match &self.form {
            Form::Constant => {
                LinearCombination(merged(&[(self.value, gr1cs::Variable::One)], &[], Fr::ONE))
            }
            Form::Sum(terms) => LinearCombination(terms.clone()),
            Form::Unrecorded => {
                unreachable!("combinations are recorded if matrices are constructed")
            }
        }
    }
}

/// Returns `left + factor * right`, without terms that cancel.
fn merged(
    left: &[(Fr, gr1cs::Variable)],
    right: &[(Fr, gr1cs::Variable)],
    factor: Fr,
) -> Vec<(Fr, gr1cs::Variable)> {
    let mut terms = Vec::with_capacity(left.len() + right.len());
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    loop {
        let variable = match (left.peek(), right.peek()) {
            (None, None) => return terms,
            (Some((_, a)), Some((_, b))) => *a.min(b),
            (Some((_, only)), None) | (None, Some((_, only))) => *only,
        };
        let mut coefficient = Fr::ZERO;
        if let Some((a, _)) = left.next_if(|(_, a)| *a == variable) {
            coefficient += a;
        }
        if let Some((b, _)) = right.next_if(|(_, b)| *b == variable) {
            coefficient += factor * b;
        }
        if coefficient != Fr::ZERO {
            terms.push((coefficient, variable));
        }
    }
}

/// A circuit under construction: wires are allocated and constrained through it.
#[derive(Debug)]
pub struct CircuitBuilder {
    system: ConstraintSystemRef<Fr>,
    records: bool,
    public_inputs: Vec<Variable>,
    private_inputs: Cell<u32>,
}

impl CircuitBuilder {
    /// Creates a builder that adds variables and constraints to `system`.
    #[must_use]
    pub fn new(system: &ConstraintSystemRef<Fr>) -> Self {
        Self {
            system: system.clone(),
            records: system.should_construct_matrices(),
            public_inputs: Vec::new(),
            private_inputs: Cell::new(0),
        }
    }

    /// Creates a builder, and allocates the public inputs with the given values.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn with_public_inputs(
        system: &ConstraintSystemRef<Fr>,
        values: &[Fr],
    ) -> Result<Self, SynthesisError> {
        let mut builder = Self::new(system);
        for value in values {
            let variable = system.new_input_variable(|| Ok(*value))?;
            builder
                .public_inputs
                .push(builder.variable(*value, variable));
        }
        Ok(builder)
    }

    /// Returns the public inputs, in the order of the statement.
    ///
    /// # Panics
    ///
    /// If the circuit does not have exactly `N` public inputs.
    #[must_use]
    pub fn public_inputs<const N: usize>(&self) -> [Variable; N] {
        assert_eq!(self.public_inputs.len(), N, "number of public inputs");
        std::array::from_fn(|index| self.public_inputs[index].clone())
    }

    /// Returns the public inputs of a circuit whose number of inputs is known only at run time.
    #[must_use]
    pub fn all_public_inputs(&self) -> &[Variable] {
        &self.public_inputs
    }

    /// Allocates a private input: a value that the prover may choose. The audit shows that the
    /// inputs determine all other variables.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    ///
    /// # Panics
    ///
    /// If the circuit already has a computed variable. The `.r1cs` format requires that all inputs
    /// come first.
    pub fn private_input(&self, value: Fr) -> Result<Variable, SynthesisError> {
        let count = self.private_inputs.get();
        assert!(
            self.system.num_witness_variables() == count as usize,
            "allocate all private inputs before the first computed variable"
        );
        self.private_inputs.set(count + 1);
        self.new_witness(value)
    }

    /// Returns the number of private inputs.
    #[must_use]
    pub fn private_input_count(&self) -> u32 {
        self.private_inputs.get()
    }

    /// Allocates a computed variable, without a constraint on it. The caller must add constraints
    /// that determine its value.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn new_witness(&self, value: Fr) -> Result<Variable, SynthesisError> {
        let variable = self.system.new_witness_variable(|| Ok(value))?;
        Ok(self.variable(value, variable))
    }

    fn variable(&self, value: Fr, variable: gr1cs::Variable) -> Variable {
        Variable {
            value,
            form: if self.records {
                Form::Sum(vec![(Fr::ONE, variable)])
            } else {
                Form::Unrecorded
            },
        }
    }

    /// Returns `a * b`. Adds one variable and one constraint, or none if a factor is a constant.
    ///
    /// Only the variables in the second factor `b` cost the prover work in G2.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn product(&self, a: &Variable, b: &Variable) -> Result<Variable, SynthesisError> {
        match (&a.form, &b.form) {
            (_, Form::Constant) => Ok(a.times(b.value)),
            (Form::Constant, _) => Ok(b.times(a.value)),
            _ => {
                let product = self.new_witness(a.value * b.value)?;
                self.enforce_product(a, b, &product)?;
                Ok(product)
            }
        }
    }

    /// Returns `dividend / divisor`. Adds one variable and one constraint. If both are 0, the
    /// prover can choose the result, so the caller must exclude this case.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn quotient(
        &self,
        dividend: &Variable,
        divisor: &Variable,
    ) -> Result<Variable, SynthesisError> {
        let inverse = divisor.value.inverse().unwrap_or_default();
        let quotient = self.new_witness(dividend.value * inverse)?;
        self.enforce_product(&quotient, divisor, dividend)?;
        Ok(quotient)
    }

    /// Returns `if_one` if `bit` is 1, and `if_zero` if it is 0. Adds one constraint. The caller
    /// must constrain `bit` to these values.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn select(
        &self,
        bit: &Variable,
        if_one: &Variable,
        if_zero: &Variable,
    ) -> Result<Variable, SynthesisError> {
        Ok(self.product(&if_one.minus(if_zero), bit)?.plus(if_zero))
    }

    /// Returns 1 if `a` is 0, and 0 otherwise. Adds three constraints.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn is_zero(&self, a: &Variable) -> Result<Variable, SynthesisError> {
        let zero = Variable::constant(Fr::ZERO);
        let inverse = self.new_witness(a.value.inverse().unwrap_or_default())?;
        let is_zero = Variable::constant(Fr::ONE).minus(&self.product(a, &inverse)?);
        self.enforce_product(a, &is_zero, &zero)?;
        // Without this constraint, the prover could choose the inverse of 0.
        self.enforce_product(&inverse, &is_zero, &zero)?;
        Ok(is_zero)
    }

    /// Adds the constraint `a * b = c`.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_product(
        &self,
        a: &Variable,
        b: &Variable,
        c: &Variable,
    ) -> Result<(), SynthesisError> {
        self.system.enforce_r1cs_constraint(
            || a.combination(),
            || b.combination(),
            || c.combination(),
        )
    }

    /// Adds the constraint `a = b`.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_equal(&self, a: &Variable, b: &Variable) -> Result<(), SynthesisError> {
        let zero = Variable::constant(Fr::ZERO);
        self.enforce_product(&a.minus(b), &Variable::constant(Fr::ONE), &zero)
    }

    /// Adds a constraint that is satisfied only if `a` is 0 or 1.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_boolean(&self, a: &Variable) -> Result<(), SynthesisError> {
        let mut less_one = a.clone();
        less_one.add_constant(-Fr::ONE);
        self.enforce_product(a, &less_one, &Variable::constant(Fr::ZERO))
    }

    /// Adds the variable `1 / a` and one constraint, which cannot be satisfied if `a` is 0.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_nonzero(&self, a: &Variable) -> Result<(), SynthesisError> {
        let inverse = self.new_witness(a.value.inverse().unwrap_or_default())?;
        self.enforce_product(a, &inverse, &Variable::constant(Fr::ONE))
    }
}
