//! Tests that every statement must pass. They panic like assertions.
//!
//! # What it is
//!
//! | test | meaning of a failure |
//! |---|---|
//! | [`example_inputs_are_accepted`] | an honest prover is refused, or an input changes when it is written as JSON and read again |
//! | [`constraints_do_not_depend_on_values`] | the circuit depends on values, so that keys would not fit |
//! | [`circuit_still_fits_existing_keys`] | the constraints changed: keys of earlier ceremonies no longer fit |
//! | [`json_has_the_public_inputs_in_declared_order`] | JSON, contract and proof could disagree about the order |
//! | [`changed_public_inputs_are_refused`] | a proof is valid for another public input (bugs Z5, Z11 and Z14 in `docs/internals/bug-classes.md`) |
//! | [`changed_private_inputs_are_refused`] | the prover can change a private input |
//! | [`inputs_determine_every_wire`] | the prover can choose a wire (bugs Z7, Z8 and Z9), or a public input is not the one that the private inputs determine |
//! | [`proof_verifies_only_with_its_own_public_inputs`] | a real proof is valid for another public input |
//! | [`both_provers_create_valid_proofs`] | our prover or ark-groth16 cannot prove the statement |
//!
//! # How it works
//!
//! Attackers are simulated in two ways. An attacker with a copied proof changes a public input in
//! the witness, and nothing else. A malicious prover changes a private input in the JSON document,
//! and computes the whole witness again.
//!
//! [`contract`] tests the proofs of a statement with its contract. [`describe_store`] shows in a
//! test whether the format of an application's directory changed. [`LimitedEngine`] simulates
//! failed writes, and [`benchmark()`] measures the proofs.

mod benchmark;
pub mod contract;
mod engine;
mod stored;

/// Defines the tests that every statement must pass, each as a function. Call it once in a module.
///
/// ```text
/// testkit::statement_tests! {
///     Withdraw,
///     constraints: 3_476,                       // number and digest: existing keys depend on them
///     digest: "4bcbeb...",
///     computed: ["root", "nullifier_hash"]      // public inputs that the private ones determine
/// }
/// ```
///
/// A statement with points of Baby Jubjub has `uses_curve` in place of `computed`: see
/// [`circuit_is_deterministic`]. Its tests with a contract create the real proofs,
/// because its key takes seconds.
#[macro_export]
macro_rules! statement_tests {
    ($statement:ty, constraints: $count:expr, digest: $digest:expr, computed: $computed:expr $(,)?) => {
        $crate::statement_tests!(@common $statement, $count, $digest);

        #[test]
        #[ignore = "slow"]
        fn inputs_determine_every_wire() {
            $crate::inputs_determine_every_wire::<$statement>(&$computed);
        }

        #[test]
        fn proof_verifies_only_with_its_own_public_inputs() {
            $crate::proof_verifies_only_with_its_own_public_inputs::<$statement>();
        }
    };
    ($statement:ty, constraints: $count:expr, digest: $digest:expr, uses_curve $(,)?) => {
        $crate::statement_tests!(@common $statement, $count, $digest);

        #[test]
        #[ignore = "slow"]
        fn circuit_is_deterministic() {
            $crate::circuit_is_deterministic::<$statement>();
        }
    };
    (@common $statement:ty, $count:expr, $digest:expr) => {
        #[test]
        #[ignore = "slow"]
        fn both_provers_create_valid_proofs() {
            $crate::both_provers_create_valid_proofs::<$statement>();
        }

        #[test]
        fn example_inputs_are_accepted() {
            $crate::example_inputs_are_accepted::<$statement>();
        }

        #[test]
        fn constraints_do_not_depend_on_values() {
            $crate::constraints_do_not_depend_on_values::<$statement>();
        }

        #[test]
        fn circuit_still_fits_existing_keys() {
            $crate::circuit_still_fits_existing_keys::<$statement>($count, $digest);
        }

        #[test]
        fn json_has_the_public_inputs_in_declared_order() {
            $crate::json_has_the_public_inputs_in_declared_order::<$statement>();
        }

        #[test]
        fn every_changed_public_input_is_refused() {
            $crate::changed_public_inputs_are_refused::<$statement>();
        }
    };
}

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use circuit_audit::{AuditOptions, LocalSearch, audit};
use proof::circuit::{R1csCircuit, constraints, witness};
use proof::prove::{Backend, Prover};
use proof::r1cs::R1cs;
use proof::statement::{PublicInput, Range, Statement};
use proof::verify::{Proof, Verifier};
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;
use serde_json::Value;

pub use benchmark::benchmark;
pub use engine::LimitedEngine;
pub use stored::describe_store;

/// The public and the private inputs of a statement.
pub type Input<S> = (<S as Statement>::Public, <S as Statement>::Private);

/// Returns the example that the statement creates from the random seed `seed`.
#[must_use]
pub fn sample<S: Statement>(seed: u64) -> Input<S> {
    S::example(&mut ChaCha20Rng::seed_from_u64(seed))
}

/// Returns whether an input satisfies the constraints.
///
/// # Panics
///
/// If synthesis fails, or if the statement's check disagrees with the constraints.
#[must_use]
pub fn is_accepted<S: R1csCircuit>(input: &Input<S>) -> bool {
    let (constraints, wires) = synthesised::<S>(input);
    let accepted = constraints.first_unsatisfied(&wires).is_none();

    let (public, private) = input;
    assert_eq!(S::check(public, private).is_ok(), accepted);
    accepted
}

/// Returns the constraints of the statement, and the witness of an input.
fn synthesised<S: R1csCircuit>((public, private): &Input<S>) -> (&'static R1cs, Vec<Fr>) {
    let constraints = shared_constraints::<S>();
    let wires = witness::<S>(public, private).expect("the witness is synthesised");
    assert_eq!(
        wires.len(),
        constraints.wires as usize,
        "wrong number of wires in the witness of {}",
        S::NAME
    );
    (constraints, wires)
}

/// Returns the constraints of the first example. Like a key, they serve for all inputs, so a test
/// program builds them only once.
fn shared_constraints<S: R1csCircuit>() -> &'static R1cs {
    cached::<S>()
        .constraints
        .get_or_init(|| constraints_of_sample::<S>(0))
}

/// The values that all tests of a statement share.
#[derive(Default)]
struct Cached {
    constraints: OnceLock<R1cs>,
    prover: OnceLock<Prover>,
}

fn cached<S>() -> &'static Cached {
    // A static in a generic function is shared by all `S`, so it is a map by the name of the type.
    static ALL: Mutex<BTreeMap<&str, &Cached>> = Mutex::new(BTreeMap::new());
    let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = all.entry(std::any::type_name::<S>());
    entry.or_insert_with(|| Box::leak(Box::default()))
}

fn constraints_of_sample<S: R1csCircuit>(seed: u64) -> R1cs {
    let (public, private) = sample::<S>(seed);
    constraints::<S>(&public, &private).expect("constraints are synthesised")
}

/// Checks that examples pass the statement's check and satisfy the constraints, also after a round
/// trip through JSON.
///
/// # Panics
///
/// If an example is refused.
pub fn example_inputs_are_accepted<S: R1csCircuit>() {
    for seed in 0..test_support::size(1, 4) {
        let input = sample::<S>(seed);
        assert!(is_accepted::<S>(&input), "seed {seed}");

        let (public, private) = &input;
        let read_public = serde_json::from_value(json(public)).expect("public inputs are read");
        let read_private = serde_json::from_value(json(private)).expect("private inputs are read");
        assert_eq!(S::public_inputs(&read_public), S::public_inputs(public));

        let (_, read_wires) = synthesised::<S>(&(read_public, read_private));
        let (_, wires) = synthesised::<S>(&input);
        assert_eq!(read_wires, wires);
    }
}

fn json(value: &impl serde::Serialize) -> Value {
    serde_json::to_value(value).expect("inputs are JSON")
}

/// Checks that the constraints do not depend on the input.
///
/// # Panics
///
/// If the constraints of two inputs differ.
pub fn constraints_do_not_depend_on_values<S: R1csCircuit>() {
    let first = shared_constraints::<S>();
    for seed in 1..test_support::size(2, 4) {
        assert!(
            constraints_of_sample::<S>(seed) == *first,
            "the constraints differ for seed {seed}"
        );
    }
}

/// Checks that the circuit has not changed, so that existing keys still fit.
///
/// # Panics
///
/// If the number of constraints is not `count`, or their digest is not `digest`.
pub fn circuit_still_fits_existing_keys<S: R1csCircuit>(count: usize, digest: &str) {
    let constraints = shared_constraints::<S>();
    let found = (constraints.constraints(), constraints.digest().to_string());
    assert_eq!(
        found,
        (count, digest.to_owned()),
        "the circuit of {} changed: existing keys no longer fit",
        S::NAME
    );
}

/// Checks that the JSON document contains the statement's public inputs in the declared order, that
/// a verifier contract exists for their number, and that each can be any field element.
///
/// # Panics
///
/// If one of these conditions does not hold.
pub fn json_has_the_public_inputs_in_declared_order<S: Statement>() {
    let (public, _) = sample::<S>(0);
    let names: Vec<&str> = S::PUBLIC_INPUTS.iter().map(|input| input.name).collect();
    assert!(
        names.len() <= smart_contracts::verifier::MAX_INPUTS,
        "too many public inputs"
    );

    let numbers = S::public_inputs(&public);
    assert_eq!(numbers.len(), names.len());

    let text = serde_json::to_string(&public).expect("public inputs are JSON");
    let value = json(&public);
    let mut previous_offset = 0;
    for (PublicInput { name, range, .. }, number) in S::PUBLIC_INPUTS.iter().zip(&numbers) {
        assert_eq!(value[name], Value::String(number.to_string()), "{name}");

        let offset = text
            .find(&format!("\"{name}\":"))
            .expect("the field is there");
        assert!(
            offset >= previous_offset,
            "{name} is not in the declared order"
        );
        previous_offset = offset;

        assert!(
            matches!(range, Range::Field),
            "{name} must be able to have any value below r"
        );
    }

    assert_eq!(
        value.as_object().map(serde_json::Map::len),
        Some(names.len())
    );
}

/// Checks that a witness is no longer valid after a change of any public input.
///
/// # Panics
///
/// If the changed witness is valid.
pub fn changed_public_inputs_are_refused<S: R1csCircuit>() {
    let (constraints, wires) = synthesised::<S>(&sample::<S>(0));
    for (index, input) in S::PUBLIC_INPUTS.iter().enumerate() {
        // Wire 0 is the constant 1.
        let wire = 1 + index;
        // The last change sets the input to 0.
        for change in [Fr::from(1), -Fr::from(1), -wires[wire]] {
            let mut changed = wires.clone();
            changed[wire] += change;
            if change != Fr::ZERO {
                let unsatisfied = constraints.first_unsatisfied(&changed);
                assert!(
                    unsatisfied.is_some(),
                    "a change of {} is accepted",
                    input.name
                );
            }
        }
    }
}

/// Checks that a change of any private input violates a constraint, and that the error of the
/// statement's check names a field. `free` contains the JSON pointers of fields that may change
/// without an error. A pointer also covers all fields below it.
///
/// # Panics
///
/// If the constraints accept a change of a field that is not in `free`.
pub fn changed_private_inputs_are_refused<S: R1csCircuit>(seed: u64, free: &[&str]) {
    let (public, private) = sample::<S>(seed);
    let document = json(&private);
    let constraints = shared_constraints::<S>();

    let mut fields = Vec::new();
    collect_pointers(&document, String::new(), &mut fields);
    assert!(!fields.is_empty());

    for pointer in fields {
        if free.iter().any(|free| pointer.starts_with(free)) {
            continue;
        }

        let mut changed = document.clone();
        let value = changed.pointer_mut(&pointer).expect("the field is there");
        *value = different_value(value);
        let private: S::Private =
            serde_json::from_value(changed).expect("the changed input is read");

        let wires = witness::<S>(&public, &private).expect("the witness is synthesised");
        let unsatisfied = constraints.first_unsatisfied(&wires);
        assert!(unsatisfied.is_some(), "a change of {pointer} is accepted");

        let error =
            S::check(&public, &private).expect_err("the statement's check refuses the change");
        assert!(
            !error.field.is_empty(),
            "{pointer}: the error names no field"
        );
    }
}

/// Appends to `found` the JSON pointers of all numbers in a document.
fn collect_pointers(value: &Value, pointer: String, found: &mut Vec<String>) {
    match value {
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_pointers(item, format!("{pointer}/{index}"), found);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                collect_pointers(field, format!("{pointer}/{name}"), found);
            }
        }
        _ => found.push(pointer),
    }
}

/// Returns a different value: adds one to a field element, or flips the lowest bit of an integer.
fn different_value(value: &Value) -> Value {
    match value {
        Value::String(text) => {
            let number: Fr = text.parse().expect("strings in the inputs are numbers");
            Value::String((number + Fr::from(1)).to_string())
        }
        Value::Number(number) => (number.as_u64().expect("not negative") ^ 1).into(),
        Value::Bool(bit) => (!bit).into(),
        other => panic!("{other} is not a number"),
    }
}

/// Audits the circuit: all inputs together must determine every other wire. The private inputs
/// alone must determine exactly the public inputs named in `computed`.
///
/// # Panics
///
/// If the prover can choose a wire. The message contains the audit's report.
pub fn inputs_determine_every_wire<S: R1csCircuit>(computed: &[&str]) {
    let (constraints, wires) = synthesised::<S>(&sample::<S>(0));
    let options = AuditOptions::from_statement::<S>();
    let report =
        audit(constraints, &options, Some(&wires)).expect("the sample satisfies the constraints");
    assert!(report.is_clean() && report.notes.is_empty(), "{report}");
    assert_eq!(report.local_search, LocalSearch::NoneFound);

    let names: Vec<&str> = report
        .computed
        .iter()
        .map(|wire| report.names[wire].as_str())
        .collect();
    assert_eq!(names, computed, "{report}");
}

/// Audits the circuit: all inputs together must determine every other wire.
///
/// # Panics
///
/// If the prover may be able to choose a wire. The message contains the audit's report.
pub fn circuit_is_deterministic<S: R1csCircuit>() {
    let (constraints, wires) = synthesised::<S>(&sample::<S>(0));
    let options = AuditOptions::from_statement::<S>();
    let report = audit(constraints, &options, Some(&wires));
    let report = report.expect("the sample satisfies the constraints");
    assert!(report.is_clean(), "{report}");
}

/// Returns a prover for a statement. A key can take seconds, so a test program creates it only
/// once.
///
/// # Panics
///
/// If the setup fails.
#[must_use]
pub fn prover<S: R1csCircuit>() -> &'static Prover {
    cached::<S>().prover.get_or_init(|| {
        let mut random = ChaCha20Rng::seed_from_u64(9);
        let key = proof::setup::insecure_setup(shared_constraints::<S>(), &mut random);
        Prover::with_subgroup_checked(key.expect("the setup works")).expect("the key is sound")
    })
}

/// Creates a proof for an input.
///
/// # Panics
///
/// If the statement's check or the constraints refuse the input.
#[must_use]
pub fn prove<S: R1csCircuit>(prover: &Prover, public: &S::Public, private: &S::Private) -> Proof {
    assert_eq!(S::check(public, private), Ok(()));

    let mut random = ChaCha20Rng::seed_from_u64(10);
    let wires = witness::<S>(public, private).expect("the witness is synthesised");
    prover
        .prove(&wires, &mut random)
        .expect("an input that satisfies the statement can be proved")
}

/// Creates a proof for an example, and checks that the proof verifies only with
/// its own public inputs.
///
/// # Panics
///
/// If the proof is refused, or accepted with a changed input.
pub fn proof_verifies_only_with_its_own_public_inputs<S: R1csCircuit>() {
    let prover = prover::<S>();
    let verifier = Verifier::from_statement::<S>(prover.key().verifying.clone());
    let verifier = verifier.expect("the key fits the statement");

    let (public, private) = sample::<S>(0);
    let proof = prove::<S>(prover, &public, &private);
    let inputs = S::public_inputs(&public);
    verifier
        .verify(&inputs, &proof)
        .expect("the proof is valid");

    for (index, input) in S::PUBLIC_INPUTS.iter().enumerate() {
        let mut changed = inputs.clone();
        changed[index] += Fr::from(1);
        assert!(verifier.verify(&changed, &proof).is_err(), "{}", input.name);
    }
}

/// Proves an example with our prover and with ark-groth16. Proving includes the verification.
///
/// # Panics
///
/// If a proof is invalid.
pub fn both_provers_create_valid_proofs<S: R1csCircuit>() {
    let (public, private) = sample::<S>(0);
    let [keyproof, arkworks] = [Backend::Keyproof, Backend::Arkworks].map(|backend| {
        let prover = prover::<S>().clone().with_backend(backend);
        prove::<S>(&prover, &public, &private)
    });

    // The provers get the same random numbers, but use them differently.
    assert_ne!(keyproof, arkworks, "the same prover created both proofs");
}
