//! The honest prover: it fills the advice cells from an order, and creates a proof.

// Remove this line when all stages pass.
#![allow(unused)]

use halo2_proofs::circuit::{Region, Value};
use halo2_proofs::pasta::{EqAffine, Fp};
use halo2_proofs::plonk::{Error, ProvingKey, create_proof, keygen_pk, keygen_vk};
use halo2_proofs::poly::commitment::Params;
use halo2_proofs::transcript::Blake2bWrite;
use rand::rng;

use crate::table::{Bill, Config, ITEMS, Order, Row};

/// Assigns the five rows of the region "items", and returns them. The last row is 0, 0, total.
pub fn assign_items(
    region: &mut Region<Fp>,
    config: &Config,
    order: &Order,
) -> Result<Vec<Row>, Error> {
    todo!("assign_items")
}

/// Assigns the row of the region "payment", and returns it. `items` is from `assign_items`.
pub fn assign_payment(
    region: &mut Region<Fp>,
    config: &Config,
    order: &Order,
    items: &[Row],
) -> Result<Row, Error> {
    todo!("assign_payment")
}

/// Returns the proving key. It serves for all orders.
pub fn create_key(params: &Params<EqAffine>) -> Result<ProvingKey<EqAffine>, Error> {
    todo!("create_key")
}

/// Returns a proof that the order fits `instance`: the four prices, and the paid amount.
pub fn prove(
    params: &Params<EqAffine>,
    key: &ProvingKey<EqAffine>,
    order: Order,
    instance: &[Fp],
) -> Result<Vec<u8>, Error> {
    todo!("prove")
}
