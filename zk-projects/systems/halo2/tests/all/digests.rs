//! Ties the stored keys and proofs to the source of their circuits.
//!
//! A stored proof stays valid if its circuit loses a constraint, and the attacks that would notice
//! the loss take minutes. So `long-run.sh` records a digest of each circuit that has withstood
//! them, and these tests fail after any change of the constraints.

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use halo2_axiom::halo2curves::ff::PrimeField;
use halo2_axiom::plonk::{Circuit, ConstraintSystem};
use proof::circuit::constraints;
use proof::statement::Statement;
use rand::SeedableRng;
use rand::rngs::{OsRng, StdRng};
use rollup::Batch;
use sha2::{Digest, Sha256};
use snark_verifier::halo2_base::ContextCell;
use zk_prove_halo2::outer::{Builder, Shape};
use zk_prove_halo2::reference::Params;
use zk_prove_halo2::{aggregation, keys, r1cs, recursion};

use crate::stored::stored;

/// If this variable names a directory, the tests write their digests there and compare nothing.
const RECORD: &str = "KEYPROOF_RECORD_CIRCUITS";
const FILE: &str = "circuit.sha256";
const LONG_RUN: &str = "run tests/long-run.sh with a new directory";

/// The digest of the aggregation of four membership proofs. It also covers the membership circuit,
/// because the inner key is among the constants.
static AGGREGATION: LazyLock<String> = LazyLock::new(|| {
    // The inner key depends on tau, so tau must be the same in every run.
    let params = Params::setup(keys::K, StdRng::seed_from_u64(0));
    let inner = keys::inner_key(&params).unwrap();

    let mut builder = Shape { k: 20, columns: 6 }.builder();
    aggregation::blank(&mut builder, &inner, 4).unwrap();
    digest(&builder)
});

#[test]
fn recursion_circuit_is_the_recorded_one() {
    let mut builder = recursion::SHAPE.builder();
    recursion::blank(&mut builder).unwrap();
    assert_recorded("recursion", &digest(&builder), LONG_RUN);
}

#[test]
fn aggregation_circuit_is_the_recorded_one() {
    assert_recorded("aggregation", &AGGREGATION, LONG_RUN);
}

/// The key of a batch takes too long to compute. So [`AGGREGATION`] stands for the outer circuit,
/// which the same code builds.
#[test]
fn rollup_circuits_are_the_recorded_ones() {
    let (public, private) = Batch::<2>::example(&mut OsRng);
    let batch = constraints::<Batch<2>>(&public, &private).unwrap();
    let digests = format!("{}\n{}", digest(&r1cs::blank(&batch)), *AGGREGATION);
    assert_recorded("rollup", &digests, "see the top of tests/all/rollup.rs");
}

fn assert_recorded(kind: &str, digest: &str, remedy: &str) {
    if let Some(directory) = env::var_os(RECORD) {
        let directory = Path::new(&directory).join(kind);
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(FILE), format!("{digest}\n")).unwrap();
        return;
    }

    let recorded = fs::read_to_string(stored(kind).join(FILE)).unwrap();
    assert!(
        recorded.trim_end() == digest,
        "the constraints have changed since tests/stored/{kind} was created: if you intend this, {remedy}"
    );
}

/// Hashes all that `halo2-base` lays out in the table, except the values of the advice cells.
fn digest(builder: &Builder) -> String {
    let mut hash = Sha256::new();

    // The columns, the gates and the lookup table follow from the parameters.
    let mut system = ConstraintSystem::default();
    Builder::configure_with_params(&mut system, builder.params());
    hash.update(format!("{:?} {:?}", builder.params(), system.pinned()));

    // All our cells are in one list, so a cell's offset identifies it.
    let [context] = &builder.core().phase_manager[0].threads[..] else {
        panic!("the circuit must have one context");
    };
    let offset = |cell: ContextCell| u32::try_from(cell.offset).unwrap().to_le_bytes();

    hash.update("selectors");
    let selectors: Vec<_> = context.selector.iter().copied().map(u8::from).collect();
    hash.update(selectors);

    hash.update("copies");
    let copies = context.copy_manager.lock().unwrap();
    for &(left, right) in &copies.advice_equalities {
        hash.update(offset(left));
        hash.update(offset(right));
    }

    hash.update("constants");
    for &(constant, cell) in &copies.constant_equalities {
        hash.update(constant.to_repr());
        hash.update(offset(cell));
    }

    hash.update("lookups");
    let lookups = builder.lookup_manager()[0].cells_to_lookup.lock().unwrap();
    for [value] in lookups.values().flatten() {
        hash.update(offset(value.cell.unwrap()));
    }

    hash.update("instance");
    for value in &builder.assigned_instances[0] {
        hash.update(offset(value.cell.unwrap()));
    }

    hex::encode(hash.finalize())
}
