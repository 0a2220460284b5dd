//! Tables of a dishonest prover. Each of them violates only one kind of constraint.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use halo2_axiom::dev::MockProver;
use halo2_axiom::plonk::{Circuit, ConstraintSystem};
use merkle_proof::{Membership, Private};
use proof::statement::Statement;
use rand::rngs::OsRng;
use zk_prove_halo2::circuit::MembershipCircuit;
use zk_prove_halo2::layout::{COLUMNS, Layout, Table};
use zk_prove_halo2::{keys, scalar};

const DEPTH: usize = 2;

fn satisfies(layout: Layout, table: &Table, public: &[Fr]) -> bool {
    let k = (layout.rows() + 8).next_power_of_two().ilog2();
    let table = Some(table.clone());
    let public = public.iter().copied().map(scalar).collect();
    let prover = MockProver::run(k, &MembershipCircuit { layout, table }, vec![public]);
    prover.unwrap().verify().is_ok()
}

/// Returns a table in which all rounds are correct, and its public inputs. `change` can modify the
/// first state of each hash: hash 0 is the leaf, 1 and 2 are the levels, 3 is the nullifier.
fn table_with(change: impl Fn(usize, &mut Vec<Fr>)) -> (Table, Vec<Fr>) {
    let [secret, scope, signal, sibling] = [4242, 7, 99, 5].map(Fr::from);
    let mut table = Table::default();
    let mut hash = |index, mut state| {
        change(index, &mut state);
        table.push_hash(state)
    };

    let leaf = hash(0, vec![Fr::ZERO, secret]);
    let node = hash(1, vec![Fr::ZERO, sibling, leaf, sibling, sibling]);
    let root = hash(2, vec![Fr::ZERO, sibling, sibling, sibling, node]);
    let nullifier = hash(3, vec![Fr::ZERO, secret, scope]);
    (table, vec![root, nullifier, scope, signal])
}

/// Returns whether the circuit accepts a table in which 1 is added to one number of the first state
/// of one hash.
fn accepts_other_input(hash: usize, column: usize) -> bool {
    let (table, public) = table_with(|index, state| {
        if index == hash {
            state[column] += Fr::ONE;
        }
    });
    satisfies(Layout::new(DEPTH), &table, &public)
}

#[test]
fn root_and_nullifier_equal_those_of_groth16() {
    let (public, private) = Membership::example(&mut OsRng);
    let table = Table::new(&private, public.scope);
    let public = Membership::public_inputs(&public);
    assert!(satisfies(keys::layout(), &table, &public));
}

#[test]
fn every_position_is_accepted() {
    let secret = Fr::from(1);
    let scope = Fr::from(2);
    let path = vec![[3, 4, 5].map(Fr::from), [6, 7, 8].map(Fr::from)];
    for position in 0..16 {
        let siblings = path.clone();
        let root = gadgets::merkle::Path { position, siblings }
            .root(merkle_proof::statement::leaf_of(secret));
        let public = [root, gadgets::nullifier::scoped(secret, scope), scope];
        let private = Private {
            secret,
            position,
            path: path.clone(),
        };
        let table = Table::new(&private, scope);
        assert!(satisfies(Layout::new(DEPTH), &table, &public), "{position}");
    }
}

#[test]
fn no_cell_is_free() {
    let layout = Layout::new(DEPTH);
    let (table, public) = table_with(|_, _| ());
    assert!(satisfies(layout.clone(), &table, &public));

    for hash in layout.hashes() {
        for row in hash.first..=hash.result {
            // No gate reads the cells of a result beyond the width of its hash.
            let columns = if row == hash.result {
                hash.width
            } else {
                COLUMNS
            };
            for column in 0..columns {
                let mut changed = table.clone();
                changed.0[row].resize(COLUMNS, Fr::ZERO);
                changed.0[row][column] += Fr::ONE;
                let accepted = satisfies(layout.clone(), &changed, &public);
                assert!(!accepted, "row {row}, column {column}");
            }
        }
    }
}

#[test]
fn another_sibling_gives_another_valid_table() {
    assert!(accepts_other_input(1, 1));
}

#[test]
fn node_must_be_a_child_of_the_next_level() {
    assert!(!accepts_other_input(1, 2));
    assert!(!accepts_other_input(2, 4));
}

#[test]
fn nullifier_must_use_the_secret_of_the_leaf() {
    assert!(!accepts_other_input(3, 1));
}

#[test]
fn nullifier_must_use_the_public_scope() {
    assert!(!accepts_other_input(3, 2));
}

#[test]
fn every_hash_must_begin_with_zero() {
    for hash in 0..DEPTH + 2 {
        assert!(!accepts_other_input(hash, 0), "hash {hash}");
    }
    let (table, public) = table_with(|_, state| state[0] = Fr::ONE);
    assert!(!satisfies(Layout::new(DEPTH), &table, &public));
}

#[test]
fn root_and_nullifier_must_be_the_public_ones() {
    for input in 0..2 {
        let (table, mut public) = table_with(|_, _| ());
        public[input] += Fr::ONE;
        assert!(!satisfies(Layout::new(DEPTH), &table, &public), "{input}");
    }
}

#[test]
fn no_gate_exceeds_the_degree_of_the_prover() {
    let mut system = ConstraintSystem::default();
    MembershipCircuit::configure(&mut system);
    for constraint in system
        .gates()
        .iter()
        .flat_map(halo2_axiom::plonk::Gate::polynomials)
    {
        assert!(constraint.degree() <= system.degree());
    }
}
