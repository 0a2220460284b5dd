//! The rules of a bill: the public prices, secret quantities and a secret tip give the paid amount.
//!
//! | Region | Column 0 | Column 1 | Column 2 |
//! |---|---|---|---|
//! | items | price | quantity | sum of the earlier rows |
//! | payment | total | tip | paid |
//!
//! The sum starts at 0. The extra row `ITEMS` holds the total, which is copied to the payment.

use halo2_proofs::circuit::{Layouter, Region, Value};
use halo2_proofs::pasta::Fp;
use halo2_proofs::plonk::{ConstraintSystem, Error, Expression};
use halo2_proofs::poly::Rotation;

use crate::table::{Cells, Config, ITEMS, LARGEST};

type Done = Result<(), Error>;

/// Declares the gates and the lookup.
pub fn configure(system: &mut ConstraintSystem<Fp>, config: &Config) {
    system.create_gate("item", |cells| {
        let [price, quantity, sum] = config
            .advice
            .map(|column| cells.query_advice(column, Rotation::cur()));
        let next_sum = cells.query_advice(config.advice[2], Rotation::next());
        [cells.query_selector(config.item) * (sum + price * quantity - next_sum)]
    });

    system.create_gate("payment", |cells| {
        let [total, tip, paid] = config
            .advice
            .map(|column| cells.query_advice(column, Rotation::cur()));
        [cells.query_selector(config.payment) * (total + tip - paid)]
    });

    system.lookup(|cells| {
        let on = cells.query_selector(config.in_range);
        let off = Expression::Constant(Fp::one()) - on.clone();
        let amount = cells.query_advice(config.advice[1], Rotation::cur());
        // A lookup applies to every row. The unused rows look up 1, because 0 is not allowed.
        vec![(on * amount + off, config.allowed)]
    });
}

/// Enables the selectors of the region "items", and adds its copy constraints.
pub fn items(region: &mut Region<Fp>, config: &Config, items: &Cells) -> Done {
    for row in 0..ITEMS {
        config.item.enable(region, row)?;
        config.in_range.enable(region, row)?;
    }
    region.constrain_constant(items[0][2], Fp::zero())
}

/// Enables the selectors of the region "payment", and adds its copy constraints.
pub fn payment(region: &mut Region<Fp>, config: &Config, items: &Cells, payment: &Cells) -> Done {
    config.payment.enable(region, 0)?;
    config.in_range.enable(region, 0)?;
    region.constrain_equal(items[ITEMS][2], payment[0][0])
}

/// Connects cells with the instance column.
pub fn public(
    layouter: &mut impl Layouter<Fp>,
    config: &Config,
    items: &Cells,
    payment: &Cells,
) -> Done {
    for (row, item) in items[..ITEMS].iter().enumerate() {
        layouter.constrain_instance(item[0], config.instance, row)?;
    }
    layouter.constrain_instance(payment[0][2], config.instance, ITEMS)
}

/// Writes the values that the lookup allows.
pub fn fill_table(layouter: &mut impl Layouter<Fp>, config: &Config) -> Done {
    layouter.assign_table(
        || "allowed",
        |mut table| {
            for (row, amount) in (1..=LARGEST).enumerate() {
                let amount = Value::known(Fp::from(amount));
                table.assign_cell(|| "amount", config.allowed, row, || amount)?;
            }
            Ok(())
        },
    )
}
