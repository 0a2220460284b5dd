//! The table of an R1CS must be satisfied exactly if the R1CS is.

use ark_bn254::Fr;
use ark_ff::Field;
use halo2_axiom::dev::MockProver;
use halo2_axiom::plonk::keygen_pk2;
use proof::circuit::{constraints, witness};
use proof::r1cs::{R1cs, Term};
use proof::statement::Statement;
use rand::rngs::OsRng;
use rollup::Batch;
use rollup::statement::Steps;
use zk_prove_halo2::outer::Builder;
use zk_prove_halo2::r1cs::{blank, circuit};
use zk_prove_halo2::{inner, reference, scalar};

/// A witness of [`small`]: 1, the public input p, and x, y, b, z.
const WIRES: [u64; 6] = [1, 49, 2, 3, 1, 6];

/// Returns a circuit with each form of constraint that the layout distinguishes.
fn small_circuit() -> R1cs {
    let [one, p, x, y, b, z] = [0, 1, 2, 3, 4, 5];
    let constraints: [[&[(i64, u32)]; 3]; 5] = [
        [&[(3, one), (2, x)], &[(3, one), (2, x)], &[(1, p)]],
        [&[(1, x)], &[(1, y)], &[(1, z)]],
        [&[(1, b)], &[(-1, one), (1, b)], &[]],
        [&[(1, y), (1, z)], &[(2, one)], &[(9, x)]],
        [&[(1, b)], &[(1, b)], &[(1, one)]],
    ];

    let mut r1cs = R1cs {
        wires: 6,
        public_inputs: 1,
        ..R1cs::default()
    };
    for rows in constraints {
        for (matrix, row) in [&mut r1cs.a, &mut r1cs.b, &mut r1cs.c]
            .into_iter()
            .zip(rows)
        {
            matrix.push_row(row.iter().map(|&(factor, wire)| Term {
                wire,
                coefficient: factor.into(),
            }));
        }
    }
    r1cs
}

fn is_satisfied(table: &Builder, public: &[Fr]) -> bool {
    let instance = vec![public.iter().copied().map(scalar).collect()];
    let prover = MockProver::run(table.config_params.k as u32, table, instance);
    prover.unwrap().verify().is_ok()
}

#[test]
fn each_constraint_and_public_input_is_enforced() {
    let wires = WIRES.map(Fr::from);
    assert!(is_satisfied(
        &circuit(&small_circuit(), &wires),
        &wires[1..2]
    ));
    assert!(!is_satisfied(
        &circuit(&small_circuit(), &wires),
        &[50.into()]
    ));
    for (wire, value) in [(1, 50), (2, -5), (3, 4), (4, 0), (4, -1)] {
        let mut changed = wires;
        changed[wire] = value.into();
        assert!(
            !is_satisfied(&circuit(&small_circuit(), &changed), &changed[1..2]),
            "wire {wire} is {value}"
        );
    }
}

#[test]
fn prover_cannot_change_any_cell() {
    let wires = WIRES.map(Fr::from);
    for cell in 0..blank(&small_circuit()).main(0).advice.len() {
        let mut table = circuit(&small_circuit(), &wires);
        table.main(0).advice[cell] = scalar(1_000.into()).into();
        assert!(!is_satisfied(&table, &wires[1..2]), "cell {cell}");
    }
}

#[test]
fn keys_of_the_blank_table_prove_a_witness() {
    let table = blank(&small_circuit());
    let wires = WIRES.map(Fr::from);
    let params = &reference::insecure(&[table.config_params.k as u32])[0];
    let key = keygen_pk2(params, &table, false).unwrap();
    inner::prove(
        params,
        &key,
        circuit(&small_circuit(), &wires),
        &wires[1..2],
    )
    .unwrap();
}

/// The crate `rollup` tests many more attacks on the same R1CS.
#[test]
fn batch_needs_valid_signatures() {
    let (public, honest) = Batch::<2>::example(&mut OsRng);
    let r1cs = constraints::<Batch<2>>(&public, &honest).unwrap();
    let accepts = |batch: &Steps| {
        let table = circuit(&r1cs, &witness::<Batch<2>>(&public, batch).unwrap());
        let shape = &table.config_params;
        assert_eq!((shape.k, shape.num_advice_per_phase[0]), (18, 3));
        is_satisfied(&table, &public.to_vec())
    };

    let mut forged = honest.clone();
    forged.steps[1].signature[2] += Fr::ONE;
    assert!(accepts(&honest));
    assert!(!accepts(&forged));
}
