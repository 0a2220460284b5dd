//! Tests of the translation. The reference for the meaning of ACIR is `validate_witness` of Noir's
//! crate `acvm`.

mod audit;
mod differential;
mod files;
mod opcodes;
mod samples;

use std::path::PathBuf;

use acir::FieldElement;
use acir::native_types::Witness;
use acvm::compiler::validator::validate_witness;
use ark_bn254::Fr;
use bn254_blackbox_solver::Bn254BlackBoxSolver;

use crate::error::without_panic;
use crate::machine::Run;
use crate::source::Sources;
use crate::translate::{Translation, translate};
use crate::{Execution, Function, NoirError, NoirProgram, Program, Values};

fn file(name: &str) -> Vec<u8> {
    let samples = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("samples");
    std::fs::read(samples.join(name)).unwrap()
}

fn load(name: &str) -> NoirProgram {
    NoirProgram::from_artifact("sample", &file(&format!("{name}.json"))).unwrap()
}

/// Returns a sample, and its execution with its own inputs.
fn sample(name: &str) -> (NoirProgram, Execution) {
    let noir = load(name);
    let execution = noir.execute(&file(&format!("{name}.toml"))).unwrap();
    (noir, execution)
}

/// Parses opcodes in the text format of ACIR.
fn program(opcodes: &str) -> Program {
    let text =
        format!("private parameters: []\npublic parameters: []\nreturn values: []\n{opcodes}\n");
    Program {
        functions: vec![Function::from_str(&text).unwrap()],
        unconstrained_functions: Vec::new(),
    }
}

/// Returns a list such as `[w2, w3, w4]`.
fn witness_list(witnesses: std::ops::Range<usize>) -> String {
    let names: Vec<_> = witnesses.map(|i| format!("w{i}")).collect();
    format!("[{}]", names.join(", "))
}

fn values(numbers: &[Fr]) -> Values {
    let numbers = numbers.iter().copied().map(FieldElement::from_repr);
    let numbered = (0..).map(Witness).zip(numbers);
    Values::from(std::collections::BTreeMap::from_iter(numbered))
}

/// Translates a program whose witnesses have the given values. The witnesses are public, so that no
/// definition replaces them.
fn translated(program: &Program, numbers: &[Fr]) -> Result<Translation, NoirError> {
    let public: Vec<_> = (0..numbers.len() as u32).map(Witness).collect();
    let run = Run {
        values: values(numbers),
        calls: Vec::new(),
    };
    translate(program, &Sources::default(), &public, Some(&run))
}

fn is_satisfied(translation: &Translation) -> bool {
    let Translation { r1cs, wires, .. } = translation;
    r1cs.first_unsatisfied(wires).is_none()
}

fn acvm_accepts(program: &Program, values: &Values) -> bool {
    let main = &program.functions[0];
    without_panic(|| validate_witness(&Bn254BlackBoxSolver, values, main).is_ok()) == Some(true)
}

/// Returns whether the R1CS accepts the values of the witnesses. Checks that `acvm` agrees.
#[track_caller]
fn accepts<T: Into<Fr> + Copy>(opcodes: &str, numbers: &[T]) -> bool {
    let numbers: Vec<Fr> = numbers.iter().map(|number| (*number).into()).collect();
    let program = program(opcodes);
    let ours = is_satisfied(&translated(&program, &numbers).unwrap());
    let theirs = acvm_accepts(&program, &values(&numbers));
    assert_eq!(ours, theirs, "R1CS and acvm differ: {opcodes} {numbers:?}");
    ours
}
