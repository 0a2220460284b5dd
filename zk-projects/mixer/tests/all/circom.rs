//! Tests of the mixer's statement in Circom: it uses the constants of crate `gadgets`, the compiled
//! files match their sources, and it accepts the same inputs as the statement in Rust.
//!
//! After an intended change: `BLESS=1 cargo test -p mixer --test all circom` writes the constants,
//! and `node build.mjs` in `zk-projects/mixer-circom` compiles the circuit.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use ark_bn254::Fr;
use circom::{Calculator, CircomError, Exception, Limits, read_inputs};
use gadgets::poseidon::{Parameters, parameters};
use mixer::{Private, Public, Withdraw};
use proof::digest::Digest;
use proof::files::r1cs;
use proof::r1cs::R1cs;
use proof::statement::Statement;
use testkit as suite;

/// Numbers of inputs of the Poseidon hashes in the circuit.
const INPUTS: [usize; 3] = [1, 2, 4];

/// Appends the Circom function `name` to `text`. Its argument is the number of inputs of a Poseidon
/// hash, and it returns the constants that `list` selects for this hash.
fn function(text: &mut String, name: &str, list: impl Fn(&Parameters) -> Vec<Fr>) {
    writeln!(text, "\nfunction {name}(n) {{").unwrap();
    for inputs in INPUTS {
        let numbers: Vec<String> = list(parameters(inputs)).iter().map(Fr::to_string).collect();
        let numbers = numbers.join(",\n            ");
        writeln!(
            text,
            "    if (n == {inputs}) {{\n        return [\n            {numbers}\n        ];\n    }}"
        )
        .unwrap();
    }
    writeln!(text, "    assert(0);\n    return [0];\n}}").unwrap();
}

fn constants() -> String {
    let mut text = "pragma circom 2.1.0;\n\n// Written by ../mixer/tests/all/circom.rs from crate gadgets. Poseidon of 1, 2 and 4 numbers.\n".to_owned();
    text += "\nfunction poseidon_partial_rounds(n) {\n";
    for inputs in INPUTS {
        let rounds = parameters(inputs).partial.len();
        writeln!(
            text,
            "    if (n == {inputs}) {{\n        return {rounds};\n    }}"
        )
        .unwrap();
    }
    text += "    assert(0);\n    return 0;\n}\n";
    function(&mut text, "poseidon_full", |p| p.full.concat());
    function(&mut text, "poseidon_partial", |p| p.partial.clone());
    function(&mut text, "poseidon_matrix", |p| p.matrix.concat());
    function(&mut text, "poseidon_before_partial", |p| {
        p.before_partial.concat()
    });
    function(&mut text, "poseidon_sparse", |p| {
        let rows = p
            .sparse
            .iter()
            .map(|s| [&[s.corner][..], &s.row, &s.column].concat());
        rows.collect::<Vec<_>>().concat()
    });
    text
}

#[test]
fn circom_circuit_has_the_constants_of_the_rust_circuit() {
    let path = Path::new("../mixer-circom/constants.circom");
    if std::env::var_os("BLESS").is_some() {
        fs::write(path, constants()).unwrap();
    }
    assert!(
        fs::read_to_string(path).unwrap() == constants(),
        "constants.circom is out of date: run the test with BLESS=1"
    );
}

/// `build.mjs` records the digest of the sources that it compiled.
#[test]
fn compiled_circuit_matches_its_sources() {
    let sources = [
        "constants.circom",
        "poseidon.circom",
        "merkle.circom",
        "mixer.circom",
    ];
    let texts = sources.map(|source| fs::read(Path::new("../mixer-circom").join(source)).unwrap());
    let digest = Digest::of(&texts.concat()).to_string();
    let noted = fs::read_to_string("../mixer-circom/sources.sha256").unwrap();
    assert_eq!(
        noted.trim(),
        digest,
        "run `node build.mjs` in zk-projects/mixer-circom"
    );
}

fn compiled() -> R1cs {
    let bytes = fs::read("../mixer-circom/mixer.r1cs").unwrap();
    r1cs::read(&bytes).unwrap().0
}

#[test]
fn circom_circuit_has_expected_size_and_public_inputs() {
    let compiled = compiled();
    assert_eq!(compiled.constraints(), 3_494);
    assert_eq!(compiled.public_outputs, 0);
    assert_eq!(
        compiled.public_inputs as usize,
        Withdraw::PUBLIC_INPUTS.len()
    );
}

#[test]
fn circom_circuit_accepts_the_same_inputs_as_rust() {
    let program = fs::read("../mixer-circom/mixer.wasm").unwrap();
    let program = Calculator::new(&program, Limits::default()).unwrap();
    let witness = |input: &(Public, Private)| {
        let document = proof::input::write::<Withdraw>(&input.0, &input.1, true);
        program.witness(&read_inputs(document.as_bytes()).unwrap())
    };
    let compiled = compiled();
    let input = suite::sample::<Withdraw>(1);
    let wires = witness(&input).unwrap();
    assert_eq!(compiled.first_unsatisfied(&wires), None);
    assert_eq!(wires[1..=3], Withdraw::public_inputs(&input.0));
    for index in 1..=3 {
        let mut changed = wires.to_vec();
        changed[index] += Fr::from(1);
        let unsatisfied = compiled.first_unsatisfied(&changed);
        assert!(unsatisfied.is_some(), "public input {index}");
    }
    let changes: [fn(&mut Private); 5] = [
        |private| private.nullifier += Fr::from(1),
        |private| private.secret += Fr::from(1),
        |private| private.position ^= 1,
        |private| private.position += 1 << 20,
        |private| private.path[9][2] += Fr::from(1),
    ];
    for (number, change) in changes.iter().enumerate() {
        let mut other = input.clone();
        change(&mut other.1);
        let Err(CircomError::Refused { exception, .. }) = witness(&other) else {
            panic!("change {number} is accepted");
        };
        assert_eq!(exception, Exception::AssertionFailed, "change {number}");
    }
}
