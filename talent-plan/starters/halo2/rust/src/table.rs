//! The columns and regions of the circuit. Do not change this file: the stages use it to write any
//! values into the advice cells, as a dishonest prover can. Only your rules can refuse them.

use halo2_proofs::circuit::{AssignedCell, Cell, Layouter, Region, SimpleFloorPlanner, Value};
use halo2_proofs::pasta::Fp;
use halo2_proofs::plonk::{
    Advice, Circuit, Column, ConstraintSystem, Error, Instance, Selector, TableColumn,
};

use crate::{prover, rules};

/// The number of items on a bill.
pub const ITEMS: usize = 4;
/// The largest quantity and the largest tip. The smallest is 1.
pub const LARGEST: u64 = 100;

#[derive(Clone, Copy)]
pub struct Config {
    /// The columns a, b and c.
    pub advice: [Column<Advice>; 3],
    /// The prices, and then the amount that was paid.
    pub instance: Column<Instance>,
    /// A fixed column for the values that a lookup allows.
    pub allowed: TableColumn,
    /// The selector of the gate for an item.
    pub item: Selector,
    /// The selector of the gate for the payment.
    pub payment: Selector,
    /// The selector of the lookup.
    pub in_range: Selector,
}

/// The cells of a region: `cells[row][column]`.
pub type Cells = Vec<Vec<Cell>>;

/// The cells a, b and c of one row, with their values.
pub type Row = [AssignedCell<Fp, Fp>; 3];

/// The input of an honest prover. In `Order::default()`, all values are unknown.
#[derive(Clone, Copy, Default)]
pub struct Order {
    pub prices: [Value<Fp>; ITEMS],
    pub quantities: [Value<Fp>; ITEMS],
    pub tip: Value<Fp>,
}

/// The circuit. Its rules are the same for both ways to fill the advice cells.
pub enum Bill {
    /// Your code in prover.rs computes the cells.
    Honest(Order),
    /// The caller chooses each cell, row by row.
    Chosen {
        items: Vec<[Value<Fp>; 3]>,
        payment: Vec<[Value<Fp>; 3]>,
    },
}

impl Bill {
    /// Returns the table as the verifier sees it: all advice values are unknown.
    pub fn blank() -> Self {
        let row = [Value::unknown(); 3];
        Bill::Chosen {
            items: vec![row; ITEMS + 1],
            payment: vec![row],
        }
    }
}

impl Circuit<Fp> for Bill {
    type Config = Config;
    type FloorPlanner = SimpleFloorPlanner;

    fn without_witnesses(&self) -> Self {
        Bill::blank()
    }

    fn configure(system: &mut ConstraintSystem<Fp>) -> Config {
        let config = Config {
            advice: [(); 3].map(|()| system.advice_column()),
            instance: system.instance_column(),
            allowed: system.lookup_table_column(),
            item: system.selector(),
            payment: system.selector(),
            // Halo2 merges simple selectors to save columns, which a lookup does not allow.
            in_range: system.complex_selector(),
        };

        // Copy constraints work only in the columns that are named here.
        for column in config.advice {
            system.enable_equality(column);
        }
        system.enable_equality(config.instance);
        let constants = system.fixed_column();
        system.enable_constant(constants);

        rules::configure(system, &config);
        config
    }

    fn synthesize(&self, config: Config, mut layouter: impl Layouter<Fp>) -> Result<(), Error> {
        let items = layouter.assign_region(
            || "items",
            |mut region| {
                let items = match self {
                    Bill::Honest(order) => prover::assign_items(&mut region, &config, order)?,
                    Bill::Chosen { items, .. } => assign(&mut region, &config, items)?,
                };
                rules::items(&mut region, &config, &cells(&items))?;
                Ok(items)
            },
        )?;

        let payment = layouter.assign_region(
            || "payment",
            |mut region| {
                let payment = match self {
                    Bill::Honest(order) => {
                        vec![prover::assign_payment(&mut region, &config, order, &items)?]
                    }
                    Bill::Chosen { payment, .. } => assign(&mut region, &config, payment)?,
                };
                rules::payment(&mut region, &config, &cells(&items), &cells(&payment))?;
                Ok(payment)
            },
        )?;

        rules::public(&mut layouter, &config, &cells(&items), &cells(&payment))?;
        rules::fill_table(&mut layouter, &config)
    }
}

/// Writes the chosen values into a region.
fn assign(
    region: &mut Region<Fp>,
    config: &Config,
    values: &[[Value<Fp>; 3]],
) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    for (row, values) in values.iter().enumerate() {
        let [a, b, c] = [0, 1, 2].map(|column| {
            region.assign_advice(|| "advice", config.advice[column], row, || values[column])
        });
        rows.push([a?, b?, c?]);
    }
    Ok(rows)
}

/// Returns only the positions of the cells, because a rule must not depend on their values.
fn cells(rows: &[Row]) -> Cells {
    let positions = |row: &Row| row.iter().map(AssignedCell::cell).collect();
    rows.iter().map(positions).collect()
}
