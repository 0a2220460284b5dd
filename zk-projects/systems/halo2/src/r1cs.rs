//! Any R1CS as a narrow Halo2 circuit, so that its proofs can be aggregated.
//!
//! halo2-base has one gate, `w + x y = z` on four consecutive cells of a column. A linear
//! combination takes one gate for each term, and a constraint `a b = c` takes one more. Copy
//! constraints tie each use of a wire to the wire's first cell, and each coefficient to a fixed
//! column. The table can therefore be filled exactly if the R1CS has a witness.

use std::collections::HashMap;

use ark_ff::One;
use halo2_axiom::halo2curves::bn256::Fr;
use proof::r1cs::{R1cs, Term};
use snark_verifier::halo2_base::QuantumCell::{Constant, Existing};
use snark_verifier::halo2_base::gates::circuit::CircuitBuilderStage;
use snark_verifier::halo2_base::gates::{GateChip, GateInstructions};
use snark_verifier::halo2_base::{AssignedValue, Context};

use crate::outer::Builder;
use crate::scalar;

/// Maximum number of advice columns. Each one adds four points that the aggregation must multiply,
/// whereas rows cost it almost nothing.
const COLUMNS: usize = 3;
/// Rows at the end of a column that stay free: for blinding, and for a gate that does not fit.
const SPARE_ROWS: usize = 20;

/// Returns the circuit of `r1cs`, filled with `values`: one for each wire. Its instance column has
/// the public inputs. Its layout does not depend on the values, which may violate the constraints.
///
/// # Panics
///
/// If there are fewer values than wires.
#[must_use]
pub fn circuit(r1cs: &R1cs, values: &[ark_bn254::Fr]) -> Builder {
    let mut builder = Builder::from_stage(CircuitBuilderStage::Mock).use_instance_columns(1);
    let mut table = Table::new(builder.main(0), values);
    let public = Vec::from_iter((1..=r1cs.num_public()).map(|wire| table.wire(wire)));
    for ((a, b), c) in r1cs.a.rows().zip(r1cs.b.rows()).zip(r1cs.c.rows()) {
        table.constrain(a, b, c);
    }

    let cells = table.context.advice.len();
    let rows = cells.div_ceil(COLUMNS).max(public.len()) + SPARE_ROWS;
    builder.assigned_instances[0] = public;
    builder.set_k(rows.next_power_of_two().ilog2() as usize);
    builder.calculate_params(Some(SPARE_ROWS));

    // Also the constants must avoid the spare rows, which halo2-base does not take into account.
    let constants = builder.statistics().gate.total_fixed;
    builder.config_params.num_fixed = constants.div_ceil(rows.next_power_of_two() - SPARE_ROWS);
    builder
}

/// Returns the circuit of `r1cs` without a witness, for its keys.
#[must_use]
pub fn blank(r1cs: &R1cs) -> Builder {
    circuit(r1cs, &vec![0.into(); r1cs.wires as usize])
}

/// The cells that are assigned so far.
struct Table<'a> {
    context: &'a mut Context<Fr>,
    gate: GateChip<Fr>,
    values: &'a [ark_bn254::Fr],
    /// The first cell of each wire; `None` until the wire is used.
    wires: Vec<Option<AssignedValue<Fr>>>,
    /// The results of linear combinations. An S-box of Poseidon uses the same one three times.
    sums: HashMap<Vec<(u32, ark_bn254::Fr)>, AssignedValue<Fr>>,
}

impl<'a> Table<'a> {
    fn new(context: &'a mut Context<Fr>, values: &'a [ark_bn254::Fr]) -> Self {
        let mut wires = vec![None; values.len()];
        wires[0] = Some(context.load_constant(Fr::one()));
        Self {
            context,
            gate: GateChip::default(),
            values,
            wires,
            sums: HashMap::new(),
        }
    }

    /// Adds the constraint `a b = c`.
    fn constrain(&mut self, a: &[Term], b: &[Term], c: &[Term]) {
        let a = self.sum(a);
        let b = self.sum(b);
        let product = self.gate.mul(self.context, a, b);

        if let Some(wire) = single_wire(c)
            && self.wires[wire as usize].is_none()
        {
            // Most constraints define a new wire, which then needs no cell of its own.
            self.wires[wire as usize] = Some(product);
        } else {
            let c = self.sum(c);
            self.context.constrain_equal(&product, &c);
        }
    }

    /// Returns the first cell of a wire.
    fn wire(&mut self, wire: u32) -> AssignedValue<Fr> {
        let value = self.values[wire as usize];
        *self.wires[wire as usize].get_or_insert_with(|| self.context.load_witness(scalar(value)))
    }

    /// Returns a cell that is constrained to be the sum of `terms`.
    fn sum(&mut self, terms: &[Term]) -> AssignedValue<Fr> {
        if let Some(wire) = single_wire(terms) {
            return self.wire(wire);
        }
        let terms = Vec::from_iter(terms.iter().map(|term| (term.wire, term.coefficient)));
        if let Some(sum) = self.sums.get(&terms) {
            return *sum;
        }

        let factors = terms.iter().map(|&(wire, coefficient)| match wire {
            // halo2-base saves a gate if the first term's right factor is 1.
            0 => (Constant(scalar(coefficient)), Constant(Fr::one())),
            _ => (Existing(self.wire(wire)), Constant(scalar(coefficient))),
        });
        let (left, right): (Vec<_>, Vec<_>) = factors.unzip();
        let sum = self.gate.inner_product(self.context, left, right);
        self.sums.insert(terms, sum);
        sum
    }
}

/// Returns the wire of a linear combination that is just one wire.
fn single_wire(terms: &[Term]) -> Option<u32> {
    match terms {
        [term] if term.coefficient.is_one() => Some(term.wire),
        _ => None,
    }
}
