//! The columns and regions of the circuit. Do not change this file: it writes any values into the
//! advice cells, as a dishonest prover can. Only your rules can refuse them.

use halo2_proofs::circuit::{Cell, Layouter, Region, SimpleFloorPlanner, Value};
use halo2_proofs::pasta::Fp;
use halo2_proofs::plonk::{
    Advice, Circuit, Column, ConstraintSystem, Error, Instance, Selector, TableColumn,
};

use crate::rules;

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

/// The advice values of both regions, row by row.
pub struct Bill {
    pub items: Vec<Vec<Value<Fp>>>,
    pub payment: Vec<Vec<Value<Fp>>>,
}

impl Circuit<Fp> for Bill {
    type Config = Config;
    type FloorPlanner = SimpleFloorPlanner;

    fn without_witnesses(&self) -> Self {
        let unknown = |rows| vec![vec![Value::unknown(); 3]; rows];
        Bill {
            items: unknown(ITEMS + 1),
            payment: unknown(1),
        }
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
                let items = assign(&mut region, &config, &self.items)?;
                rules::items(&mut region, &config, &items)?;
                Ok(items)
            },
        )?;

        let payment = layouter.assign_region(
            || "payment",
            |mut region| {
                let payment = assign(&mut region, &config, &self.payment)?;
                rules::payment(&mut region, &config, &items, &payment)?;
                Ok(payment)
            },
        )?;

        rules::public(&mut layouter, &config, &items, &payment)?;
        rules::fill_table(&mut layouter, &config)
    }
}

fn assign(
    region: &mut Region<Fp>,
    config: &Config,
    rows: &[Vec<Value<Fp>>],
) -> Result<Cells, Error> {
    let mut cells = vec![Vec::new(); rows.len()];
    for (row, values) in rows.iter().enumerate() {
        for (column, &value) in config.advice.into_iter().zip(values) {
            let assigned = region.assign_advice(|| "advice", column, row, || value)?;
            cells[row].push(assigned.cell());
        }
    }
    Ok(cells)
}
