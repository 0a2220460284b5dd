//! The rules of your circuit. See zk-halo2.md.

// Remove this line when all stages pass.
#![allow(unused)]

use halo2_proofs::circuit::{Layouter, Region, Value};
use halo2_proofs::pasta::Fp;
use halo2_proofs::plonk::{ConstraintSystem, Error, Expression};
use halo2_proofs::poly::Rotation;

use crate::table::{Cells, Config, ITEMS, LARGEST};

type Done = Result<(), Error>;

/// Declares the gates and the lookup.
pub fn configure(system: &mut ConstraintSystem<Fp>, config: &Config) {}

/// Enables the selectors of the region "items", and adds its copy constraints.
pub fn items(region: &mut Region<Fp>, config: &Config, items: &Cells) -> Done {
    Ok(())
}

/// Enables the selectors of the region "payment", and adds its copy constraints.
pub fn payment(region: &mut Region<Fp>, config: &Config, items: &Cells, payment: &Cells) -> Done {
    Ok(())
}

/// Connects cells with the instance column.
pub fn public(
    layouter: &mut impl Layouter<Fp>,
    config: &Config,
    items: &Cells,
    payment: &Cells,
) -> Done {
    Ok(())
}

/// Writes the values that the lookup allows.
pub fn fill_table(layouter: &mut impl Layouter<Fp>, config: &Config) -> Done {
    Ok(())
}
