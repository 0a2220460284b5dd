//! The honest prover: it fills the advice cells from an order, and creates a proof.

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
    let [a, b, c] = config.advice;
    let zero = Value::known(Fp::zero());

    let mut rows = Vec::new();
    let mut sum = zero;
    for row in 0..=ITEMS {
        let price = order.prices.get(row).copied().unwrap_or(zero);
        let quantity = order.quantities.get(row).copied().unwrap_or(zero);
        rows.push([
            region.assign_advice(|| "price", a, row, || price)?,
            region.assign_advice(|| "quantity", b, row, || quantity)?,
            region.assign_advice(|| "sum", c, row, || sum)?,
        ]);
        sum = sum + price * quantity;
    }
    Ok(rows)
}

/// Assigns the row of the region "payment", and returns it. `items` is from `assign_items`.
pub fn assign_payment(
    region: &mut Region<Fp>,
    config: &Config,
    order: &Order,
    items: &[Row],
) -> Result<Row, Error> {
    let [a, b, c] = config.advice;

    // This copies only the value. The copy constraint is in rules.rs.
    let total = items[ITEMS][2].value().copied();
    Ok([
        region.assign_advice(|| "total", a, 0, || total)?,
        region.assign_advice(|| "tip", b, 0, || order.tip)?,
        region.assign_advice(|| "paid", c, 0, || total + order.tip)?,
    ])
}

/// Returns the proving key. It serves for all orders.
pub fn create_key(params: &Params<EqAffine>) -> Result<ProvingKey<EqAffine>, Error> {
    let circuit = Bill::Honest(Order::default());
    let verifying_key = keygen_vk(params, &circuit)?;
    keygen_pk(params, verifying_key, &circuit)
}

/// Returns a proof that the order fits `instance`: the four prices, and the paid amount.
pub fn prove(
    params: &Params<EqAffine>,
    key: &ProvingKey<EqAffine>,
    order: Order,
    instance: &[Fp],
) -> Result<Vec<u8>, Error> {
    // One proof can cover several circuits, each with several instance columns.
    let circuits = [Bill::Honest(order)];
    let columns = [instance];

    let mut transcript = Blake2bWrite::init(Vec::new());
    create_proof(params, key, &circuits, &[&columns], rng(), &mut transcript)?;
    Ok(transcript.finalize())
}
