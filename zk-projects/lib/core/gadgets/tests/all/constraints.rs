//! The number of constraints of each circuit, compared with a golden file.
//!
//! For comparison, circomlib 2.0.5 with `--O2` needs as many for Poseidon of 1, 2, 4 and 16 inputs,
//! 515 for `Num2Bits_strict`, and 4,217 for EdDSA.
//!
//! After an intended change run `BLESS=1 cargo test -p gadgets --test all constraints`, and review
//! the difference.

use std::fmt::Write;

use crate::common::solve;
use ark_bn254::Fr;
use gadgets::babyjubjub::eddsa::SigningKey;
use gadgets::babyjubjub::{G, Multiples, PointVariable, SCALAR_BITS, coordinates, multiply_base};
use gadgets::circuit::unchecked_bit;
use gadgets::context;
use gadgets::inputs::marked;
use gadgets::merkle::{
    Binary, MerkleParams, PathVariables, Quaternary, Tree, path_root, update_roots,
};
use gadgets::nullifier::{for_note_variables, scoped_variables};
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use gadgets::range::{bits, strict_bits};

const GOLDEN: &str = "tests/golden/constraints.txt";

fn inputs(cs: &ConstraintSystemRef<Fr>, count: u64) -> Vec<FpVar<Fr>> {
    (1..=count)
        .map(|n| private_input(cs, "n", || Ok(Fr::from(n))).unwrap())
        .collect()
}

fn poseidon_cost(count: u64) -> usize {
    let solved = solve(|cs| hash_variables(&inputs(cs, count)));
    solved.constraints.len()
}

fn strict_bits_cost() -> usize {
    let solved = solve(|cs| strict_bits(&inputs(cs, 1)[0]));
    solved.constraints.len()
}

fn path_cost<const SIBLINGS: usize>(shape: MerkleParams<SIBLINGS>) -> usize {
    let mut tree = Tree::new(shape);
    tree.append(&[Fr::from(1)]).unwrap();
    let path = tree.path(0).unwrap();
    let solved = solve(|cs| {
        let leaf = &inputs(cs, 1)[0];
        let path = PathVariables::private_input(cs, "path", path.siblings.len(), || {
            Ok((path.clone(), leaf.value()?))
        })?;
        path_root(leaf, &path)
    });
    solved.constraints.len()
}

fn update_cost() -> usize {
    let mut tree = Tree::new(Quaternary::new(8));
    tree.append(&[Fr::from(1)]).unwrap();
    let solved = solve(|cs| {
        let leaves = inputs(cs, 2);
        let path = PathVariables::private_input(cs, "path", 8, || {
            Ok((tree.path(0).unwrap(), leaves[0].value()?))
        })?;
        update_roots(&leaves[0], &leaves[1], &path)
    });
    solved.constraints.len()
}

fn payload_cost(count: u64) -> usize {
    let words: Vec<Fr> = (0..count).map(Fr::from).collect();
    crate::payload::solved(&words, [Fr::from(0); 3])
        .constraints
        .len()
}

fn curve_costs() -> [(&'static str, usize); 3] {
    let scalar =
        |cs: &_| Vec::from_iter((0..SCALAR_BITS).map(|_| unchecked_bit(cs, || Ok(true)).unwrap()));
    let base = solve(|cs| multiply_base(&scalar(cs)));
    let any = solve(|cs| {
        let point = PointVariable::private_input(cs, "coordinates", || Ok(coordinates(G)))?;
        let bits = scalar(cs);
        Multiples::new(&point, SCALAR_BITS)?.multiply(&bits)
    });
    let key = SigningKey::from_seed(&[1; 32]);
    let signature =
        crate::babyjubjub::solved_signature(key.public_key(), 1.into(), &key.sign(1.into()));
    [
        ("curve, 251 bits times G", base.constraints.len()),
        ("curve, 251 bits times P", any.constraints.len()),
        ("curve, EdDSA", signature.constraints.len()),
    ]
}

#[test]
fn circuits_have_the_recorded_number_of_constraints() {
    let mut text = String::new();
    let mut line = |name: &str, count: usize| writeln!(text, "{name:<28}{count:>6}").unwrap();
    for count in 1..=16 {
        line(&format!("poseidon, {count} inputs"), poseidon_cost(count));
    }
    line("merkle, arity 2, depth 20", path_cost(Binary::new(20)));
    line("merkle, arity 4, depth 10", path_cost(Quaternary::new(10)));
    line("merkle, arity 4, depth 16", path_cost(Quaternary::new(16)));
    let count = |build: &dyn Fn(&[FpVar<Fr>])| {
        let solved = solve(|cs| {
            build(&inputs(cs, 3));
            Ok(())
        });
        solved.constraints.len()
    };
    line(
        "nullifier, scoped",
        count(&|w| drop(scoped_variables(&w[0], &w[1]).unwrap())),
    );
    line(
        "nullifier, of a note",
        count(&|w| drop(for_note_variables(&w[0], &w[1], &w[2]).unwrap())),
    );
    line(
        "range, 128 bits",
        count(&|w| drop(bits(&w[0], 128).unwrap())),
    );
    line("range, strict", strict_bits_cost());
    line(
        "context",
        count(&|w| context::constrain_unused_input(&w[0]).unwrap()),
    );
    line("merkle update, depth 8", update_cost());
    line("payload, 15 words", payload_cost(15));
    line("payload, 51 words", payload_cost(51));
    for (name, count) in curve_costs() {
        line(name, count);
    }
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(GOLDEN, &text).unwrap();
    }
    assert_eq!(text, std::fs::read_to_string(GOLDEN).unwrap());
}

/// Otherwise the audit would treat a computed variable as an input, which the prover may choose.
#[test]
fn only_private_inputs_are_marked_and_each_once() {
    let solved = solve(|cs| {
        let _square = private_input(cs, "first", || Ok(Fr::from(2)))?.square()?;
        mark_private(cs, "outer", || Ok(inputs(cs, 2)))?;
        Ok(marked(cs))
    });
    let marks = solved
        .result
        .iter()
        .map(|mark| (&*mark.name, mark.witnesses.clone()));
    assert_eq!(Vec::from_iter(marks), [("first", 0..1), ("outer", 2..4)]);
}
