//! The constraints of the statement `merkle`: the same tree, hashes and public inputs as
//! under Groth16.
//!
//! | constraint | meaning |
//! |---|---|
//! | gate `round` | the next row is this row after one round of Poseidon |
//! | gate `link` | the next row begins a hash, and this row's result is one of its four inputs |
//! | copies | leaf and nullifier have the same secret and begin with 0; root, nullifier and scope are the public inputs |
//!
//! The fourth public input, the signal, is in no constraint. The verifier hashes all public inputs
//! into its challenges (Fiat-Shamir), so a proof is valid for one signal only.

use ark_ff::Field as _;
use gadgets::poseidon::parameters;
use halo2_axiom::circuit::{Cell, Layouter, Region, SimpleFloorPlanner, Value};
use halo2_axiom::halo2curves::bn256::Fr;
use halo2_axiom::plonk::{
    Advice, Circuit, Column, ConstraintSystem, Error, Expression, Fixed, Instance, VirtualCells,
};
use halo2_axiom::poly::Rotation;

use crate::layout::{
    COLUMNS, Hash, LEAF_WIDTH, Layout, NODE_WIDTH, NULLIFIER_WIDTH, Table, rounds,
};
use crate::scalar;

/// The sizes of Poseidon's state: for the leaf, the nullifier and a node.
pub const WIDTHS: [usize; 3] = [LEAF_WIDTH, NULLIFIER_WIDTH, NODE_WIDTH];

/// Degree of the gate `round`: a selector times a fifth power.
const DEGREE: usize = 6;

/// The circuit, with or without the values of its cells.
#[derive(Clone)]
pub struct MembershipCircuit {
    /// The rows of the table that each hash occupies.
    pub layout: Layout,
    /// The values of the advice cells; `None` while keys are created.
    pub table: Option<Table>,
}

/// The columns of the table.
#[derive(Debug, Clone)]
pub struct Columns {
    state: [Column<Advice>; COLUMNS],
    constants: [Column<Fixed>; COLUMNS],
    /// 1 in full rounds.
    full: Column<Fixed>,
    /// For each of [`WIDTHS`]: 1 in the rounds of a hash of this width.
    widths: [Column<Fixed>; 3],
    /// 1 in a row whose result is a child in the next row.
    link: Column<Fixed>,
    public: Column<Instance>,
}

impl Columns {
    /// Returns one constraint for each number of the state: `sbox(this row) = inverse matrix * next
    /// row`.
    ///
    /// With the inverse matrix on this side, each S-box occurs once, which keeps the contract
    /// small.
    fn round(&self, cells: &mut VirtualCells<'_, Fr>) -> Vec<Expression<Fr>> {
        let state = self.state.map(|c| cells.query_advice(c, Rotation::cur()));
        let next = self.state.map(|c| cells.query_advice(c, Rotation::next()));
        let mut fixed = |column| cells.query_fixed(column, Rotation::cur());
        let constants = self.constants.map(&mut fixed);
        let widths = self.widths.map(&mut fixed);
        let full = fixed(self.full);
        // At most one width is selected in a row, so the sum is 1 in a round and 0 elsewhere.
        let is_round = widths[0].clone() + widths[1].clone() + widths[2].clone();
        let inverses = WIDTHS.map(|width| inverse(&parameters(width - 1).matrix));

        let constraint = |i: usize| {
            let sum = state[i].clone() + constants[i].clone();
            let power = sum.clone().square().square() * sum;
            // A partial round applies the S-box only to the first number.
            let after_sbox = match i {
                0 => is_round.clone() * power,
                _ => full.clone() * power + (is_round.clone() - full.clone()) * state[i].clone(),
            };

            // A column beyond the width of a hash has no row in its matrix, and is constrained to
            // be 0.
            let matrices = widths.iter().zip(&inverses).filter(|(_, m)| i < m.len());
            matrices.fold(after_sbox, |rest, (selector, inverse)| {
                let terms = inverse[i].iter().zip(&next);
                let terms = terms.map(|(factor, cell)| cell.clone() * scalar(*factor));
                rest - selector.clone() * terms.reduce(|a, b| a + b).expect("a row is not empty")
            })
        };
        (0..COLUMNS).map(constraint).collect()
    }

    /// Returns `s0' = 0` and `(s1' - s0)(s2' - s0)(s3' - s0)(s4' - s0) = 0`, where `'` is the next
    /// row. The position needs no cell.
    fn link(&self, cells: &mut VirtualCells<'_, Fr>) -> Vec<Expression<Fr>> {
        let node = cells.query_advice(self.state[0], Rotation::cur());
        let [capacity, children @ ..] = self.state.map(|c| cells.query_advice(c, Rotation::next()));
        let selector = cells.query_fixed(self.link, Rotation::cur());
        let differences = children.into_iter().map(|child| child - node.clone());
        let is_child = differences.fold(selector.clone(), |product, factor| product * factor);
        vec![selector * capacity, is_child]
    }

    /// Assigns the selectors and round constants of one hash.
    fn assign_rounds(&self, region: &mut Region<'_, Fr>, hash: &Hash) {
        let width = WIDTHS.iter().position(|width| *width == hash.width);
        let selector = self.widths[width.expect("the layout uses only these widths")];
        for (row, round) in (hash.first..).zip(rounds(hash.width)) {
            region.assign_fixed(selector, row, Fr::one());
            region.assign_fixed(self.full, row, Fr::from(round.full));
            for (column, constant) in self.constants.iter().zip(round.constants) {
                region.assign_fixed(*column, row, scalar(*constant));
            }
        }
    }
}

impl MembershipCircuit {
    /// Assigns all advice cells, and returns them row by row.
    fn assign_state(&self, columns: &Columns, region: &mut Region<'_, Fr>) -> Vec<[Cell; COLUMNS]> {
        let mut assign = |row: usize, column: usize| {
            let value = self.table.as_ref().map_or(Value::unknown(), |table| {
                let number = table.0[row].get(column);
                Value::known(scalar(number.copied().unwrap_or_default()))
            });
            let assigned = region.assign_advice(columns.state[column], row, value);
            assigned.cell()
        };
        (0..self.layout.rows())
            .map(|row| std::array::from_fn(|column| assign(row, column)))
            .collect()
    }

    /// Fills the table, and returns the cells of root, nullifier and scope.
    fn assign(&self, columns: &Columns, region: &mut Region<'_, Fr>) -> [Cell; 3] {
        let Layout {
            leaf,
            levels,
            nullifier,
        } = &self.layout;
        for hash in self.layout.hashes() {
            columns.assign_rounds(region, hash);
        }
        for level in levels {
            region.assign_fixed(columns.link, level.first - 1, Fr::one());
        }

        let cells = self.assign_state(columns, region);
        let [leaf_capacity, leaf_secret, ..] = cells[leaf.first];
        let [nullifier_capacity, nullifier_secret, scope, ..] = cells[nullifier.first];

        // The gate `link` constrains this cell to be 0.
        let zero = cells[levels[0].first][0];
        region.constrain_equal(leaf_capacity, zero);
        region.constrain_equal(nullifier_capacity, zero);

        // Both hashes have the same secret.
        region.constrain_equal(leaf_secret, nullifier_secret);

        let root = cells[levels[levels.len() - 1].result][0];
        [root, cells[nullifier.result][0], scope]
    }
}

impl Circuit<Fr> for MembershipCircuit {
    type Config = Columns;
    type FloorPlanner = SimpleFloorPlanner;
    type Params = ();

    fn without_witnesses(&self) -> Self {
        Self {
            layout: self.layout.clone(),
            table: None,
        }
    }

    fn configure(system: &mut ConstraintSystem<Fr>) -> Columns {
        // Without this, halo2-axiom silently assumes a degree of at most 5. The mock prover then
        // succeeds, but every proof is invalid.
        system.set_minimum_degree(DEGREE);

        let columns = Columns {
            state: [(); COLUMNS].map(|()| system.advice_column()),
            constants: [(); COLUMNS].map(|()| system.fixed_column()),
            full: system.fixed_column(),
            widths: WIDTHS.map(|_| system.fixed_column()),
            link: system.fixed_column(),
            public: system.instance_column(),
        };

        // Only the first three columns have cells in copy constraints.
        for column in &columns.state[..3] {
            system.enable_equality(*column);
        }
        system.enable_equality(columns.public);

        system.create_gate("round", |cells| columns.round(cells));
        system.create_gate("link", |cells| columns.link(cells));
        columns
    }

    fn synthesize(&self, columns: Columns, mut layouter: impl Layouter<Fr>) -> Result<(), Error> {
        let public = layouter.assign_region(
            || "membership",
            |mut region| Ok(self.assign(&columns, &mut region)),
        )?;
        for (row, cell) in public.into_iter().enumerate() {
            layouter.constrain_instance(cell, columns.public, row);
        }
        Ok(())
    }
}

/// Inverts a matrix by Gauss-Jordan elimination. Every minor of an MDS matrix is invertible, so no
/// pivot is 0.
fn inverse(matrix: &[Vec<ark_bn254::Fr>]) -> Vec<Vec<ark_bn254::Fr>> {
    let size = matrix.len();

    // Row operations turn `[matrix | identity]` into `[identity | inverse]`.
    let mut rows = matrix.to_vec();
    for (i, row) in rows.iter_mut().enumerate() {
        row.extend((0..size).map(|j| ark_bn254::Fr::from(i == j)));
    }

    for i in 0..size {
        let scale = rows[i][i].inverse().expect("Poseidon's matrix is MDS");
        let pivot: Vec<_> = rows[i].iter().map(|x| *x * scale).collect();
        for row in &mut rows {
            let factor = row[i];
            for (x, y) in row.iter_mut().zip(&pivot) {
                *x -= factor * y;
            }
        }
        rows[i] = pivot;
    }

    rows.into_iter().map(|row| row[size..].to_vec()).collect()
}
