//! Tests of circuits that are written with arkworks.

use ark_bn254::Fr;
use ark_r1cs_std::{fields::fp::FpVar, prelude::*};
use ark_relations::gr1cs::predicate::PredicateConstraintSystem;
use ark_relations::gr1cs::{ConstraintSynthesizer, ConstraintSystemRef, Result};
use gadgets::inputs::{mark_private, private_input};
use proof::arkworks::{CircuitError, constraints};
use zk_program::arkworks::{write_r1cs, write_wtns};

use super::*;
use crate::shell::Shell;

#[allow(dead_code, reason = "the tests do not call its `main`")]
#[path = "../../template-circuit/src/main.rs"]
mod template;

const AUDIT: &str = "audit my.r1cs --wtns my.wtns";
const PROVE: &str = "prove my.r1cs --wtns my.wtns";

struct Circuit<'a>(&'a dyn Fn(ConstraintSystemRef<Fr>) -> Result<()>);

impl ConstraintSynthesizer<Fr> for Circuit<'_> {
    fn generate_constraints(self, cs: ConstraintSystemRef<Fr>) -> Result<()> {
        self.0(cs)
    }
}

fn export(at: &Path, circuit: impl Fn(ConstraintSystemRef<Fr>) -> Result<()>) {
    write_r1cs(at.join("my.r1cs"), Circuit(&circuit)).unwrap();
    write_wtns(at.join("my.wtns"), Circuit(&circuit)).unwrap();
}

/// Claims that 35 is 5 times `factor`. Marks no inputs.
fn product(cs: ConstraintSystemRef<Fr>, factor: u8) -> Result<()> {
    let a = FpVar::new_witness(cs.clone(), || Ok(Fr::from(5)))?;
    let b = FpVar::new_witness(cs.clone(), || Ok(Fr::from(factor)))?;
    a.mul_equals(&b, &FpVar::new_input(cs, || Ok(Fr::from(35)))?)
}

#[test]
fn commands_of_the_template_work() {
    let shell = Shell::new();
    template::write_files(shell.path(), Fr::from(42)).unwrap();
    assert_eq!(mode(&shell.path().join("circuit.wtns")), 0o600);
    let page = include_str!("../../template-circuit/README.md").replace("| cargo run", "");
    let more = "zk-prove verify --contract $(zk-prove deploy | sed -n 's/^  verifier: //p')";
    shell.follow(&page, more);
}

#[test]
fn constraints_that_are_not_r1cs_are_refused() {
    for label in ["cube", "R1CS"] {
        let error = constraints(Circuit(&|cs| {
            let terms = vec![(Fr::from(1), vec![(0, 3)]), (Fr::from(-1), vec![(2, 1)])];
            let cube = PredicateConstraintSystem::new_polynomial_predicate_cs(3, terms);
            cs.register_predicate(label, cube)?;
            let x = cs.new_input_variable(|| Ok(Fr::from(2)))?;
            cs.enforce_constraint_arity_3(label, || x.into(), || x.into(), || x.into())?;
            assert!(proof::r1cs::R1cs::from_constraint_system(&cs).is_err());
            Ok(())
        }));
        assert_eq!(error.unwrap_err(), CircuitError::NotR1cs(label.into()));
    }
}

#[test]
fn reading_a_value_during_the_setup_is_explained() {
    let error = constraints(Circuit(&|cs| {
        FpVar::new_input(cs, || Ok(Fr::from(1)))?.value().map(drop)
    }));
    assert_eq!(error.unwrap_err(), CircuitError::ValueInSetup);
}

#[test]
fn unmarked_circuit_is_proved_and_the_audit_asks_for_marks() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    export(at, |cs| product(cs, 7));
    assert!(ends_with(1, at, AUDIT).contains("mark_private"));
    assert!(ends_with(1, at, "prove my.r1cs --input my.wtns").contains("--wtns"));
    done(at, "setup my.r1cs");
    for prover in ["keyproof", "arkworks"] {
        let prove = format!("{PROVE} --prover {prover}");
        export(at, |cs| product(cs, 7));
        assert!(done(at, &prove).contains("input0 = 35"));
        export(at, |cs| product(cs, 8));
        assert!(ends_with(1, at, &prove).contains("does not satisfy constraint 0"));
    }
}

#[test]
fn private_inputs_can_be_marked_after_computed_values() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let circuit = |cs: ConstraintSystemRef<Fr>| {
        let square = private_input(&cs, "root", || Ok(Fr::from(3)))?.square()?;
        let word = mark_private(&cs, "word", || UInt32::new_witness(cs.clone(), || Ok(3)))?;
        let mixed = (&word ^ word.rotate_left(1)).wrapping_add(&word);
        let is_equal = Boolean::le_bits_to_fp(&mixed.to_bits_le()?)?.is_eq(&square)?;
        is_equal.enforce_equal(&Boolean::new_input(cs, || Ok(false))?)
    };
    export(at, circuit);
    for command in [AUDIT, "setup my.r1cs", PROVE] {
        ends_with(0, at, command);
    }
    export(at, |cs| {
        circuit(cs.clone())?;
        private_input(&cs, "forgotten", || Ok(Fr::from(1))).map(drop)
    });
    assert!(ends_with(1, at, AUDIT).contains("main.forgotten"));
}
