//! The example of the lesson: a lookup shows that amounts are between 1 and 200, with one row for
//! each amount and without any bits.

use halo2_axiom::circuit::{Layouter, SimpleFloorPlanner, Value};
use halo2_axiom::dev::MockProver;
use halo2_axiom::halo2curves::bn256::Fr;
use halo2_axiom::plonk::{
    Advice, Circuit, Column, ConstraintSystem, Error, Expression, Fixed, TableColumn,
};
use halo2_axiom::poly::Rotation;

const MIN: u64 = 1;
const MAX: u64 = 200;

#[derive(Clone)]
struct Amounts(Vec<Value<Fr>>);

#[derive(Clone)]
struct Columns {
    amounts: Column<Advice>,
    /// 1 in the rows that have an amount.
    selector: Column<Fixed>,
    table: TableColumn,
}

impl Circuit<Fr> for Amounts {
    type Config = Columns;
    type FloorPlanner = SimpleFloorPlanner;
    type Params = ();

    fn without_witnesses(&self) -> Self {
        Self(vec![Value::unknown(); self.0.len()])
    }

    fn configure(system: &mut ConstraintSystem<Fr>) -> Self::Config {
        let amounts = system.advice_column();
        let selector = system.fixed_column();
        let table = system.lookup_table_column();

        system.lookup("amount is in range", |cells| {
            let amount = cells.query_advice(amounts, Rotation::cur());
            let used = cells.query_fixed(selector, Rotation::cur());
            let unused = Expression::Constant(Fr::one()) - used.clone();
            // A lookup applies to every row. Unused rows look up MIN; with `used * amount` alone,
            // the table would have to contain 0.
            vec![(used * amount + unused * Fr::from(MIN), table)]
        });
        Columns {
            amounts,
            selector,
            table,
        }
    }

    fn synthesize(
        &self,
        config: Self::Config,
        mut layouter: impl Layouter<Fr>,
    ) -> Result<(), Error> {
        let Columns {
            amounts,
            selector,
            table,
        } = config;

        layouter.assign_table(
            || "allowed amounts",
            |mut cells| {
                (MIN..=MAX).enumerate().try_for_each(|(row, amount)| {
                    cells.assign_cell(|| "amount", table, row, || Value::known(Fr::from(amount)))
                })
            },
        )?;

        layouter.assign_region(
            || "amounts",
            |mut region| {
                for (row, amount) in self.0.iter().enumerate() {
                    region.assign_fixed(selector, row, Fr::one());
                    region.assign_advice(amounts, row, *amount);
                }
                Ok(())
            },
        )
    }
}

fn accepts(amounts: &[Fr]) -> bool {
    let circuit = Amounts(amounts.iter().copied().map(Value::known).collect());
    let prover = MockProver::run(8, &circuit, Vec::new()).unwrap();
    prover.verify().is_ok()
}

#[test]
fn amounts_in_the_table_are_accepted() {
    assert!(accepts(&[MIN, 42, 42, MAX].map(Fr::from)));
}

#[test]
fn amounts_outside_the_table_are_refused() {
    for amount in [Fr::zero(), Fr::from(MAX + 1), -Fr::one()] {
        assert!(!accepts(&[Fr::from(42), amount]), "{amount:?}");
    }
}
