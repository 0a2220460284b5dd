//! Tests of a witness generator that circom wrote, whose results are compared with snarkjs, and
//! tests of hostile programs.

use std::cell::RefCell;
use std::fs;

use ark_bn254::Fr;
use ark_ff::{Field, PrimeField};
use wasm_encoder::{Encode, RawSection, SectionId};

use super::*;
use proof::files::{r1cs, wtns};

fn golden(file: &str) -> Vec<u8> {
    let path = format!("../../../proof/tests/golden/ranges/{file}");
    fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn witness(json: &str) -> Result<Vec<Fr>, CircomError> {
    let calculator = Calculator::new(&golden("circuit.wasm"), Limits::default())?;
    let inputs = read_inputs(json.as_bytes()).expect("the input is well formed");
    calculator.witness(&inputs).map(|wires| wires.to_vec())
}

fn satisfies(wires: &[Fr]) -> bool {
    let (system, _) = r1cs::read(&golden("circuit.r1cs")).expect("a golden file");
    system.first_unsatisfied(wires).is_none()
}

#[test]
fn witness_matches_snarkjs() {
    let input = String::from_utf8(golden("input.json")).expect("text");
    let expected = wtns::read(&golden("witness.wtns")).expect("a golden file");
    assert_eq!(witness(&input).expect("the input is good"), expected);
}

#[test]
fn one_witness_program_computes_many_witnesses() {
    let calculator = Calculator::new(&golden("circuit.wasm"), Limits::default()).expect("sound");
    for price in [0_u8, 1, 255] {
        let inputs = [("tag", 1), ("price", price), ("amount", 2)];
        let inputs = inputs.map(|(name, value)| (name.to_owned(), vec![Fr::from(value)]));
        let wires = calculator
            .witness(&inputs.into_iter().collect())
            .expect("in range");
        assert!(satisfies(&wires));
        assert_eq!(wires[1], Fr::from(2) * Fr::from(price), "total");
    }
}

#[test]
fn inputs_can_be_json_numbers_and_can_be_negative() {
    let wires = witness(r#"{"tag":"-7","price":200,"amount":"1"}"#).expect("in range");
    assert!(satisfies(&wires));
    assert_eq!(wires[2], -Fr::from(7));
    assert_eq!(
        witness(r#"{"tag":-7,"price":200,"amount":[[1]]}"#).expect("in range"),
        wires
    );
    let largest = format!(r#"{{"tag":"{}","price":0,"amount":0}}"#, -Fr::ONE);
    assert_eq!(witness(&largest).expect("in range")[2], -Fr::ONE);
}

#[test]
fn failed_circuit_assertion_is_reported_with_its_source_line() {
    let error = witness(r#"{"tag":7,"price":256,"amount":1}"#).expect_err("256 has nine bits");
    let CircomError::Refused { exception, message } = &error else {
        panic!("{error}");
    };
    assert_eq!(*exception, Exception::AssertionFailed);
    assert!(
        message.contains("Bits") && message.contains("line: 13"),
        "{message}"
    );
    assert!(!error.to_string().contains("256"));
}

#[test]
fn missing_unknown_and_excess_circuit_inputs_are_reported() {
    for (inputs, expected) in [
        (r#""price":200"#, "takes 3 values in all, the input has 2"),
        (
            r#""price":200,"amount":1,"fee":1"#,
            "fee: the circuit has no input signal of this name",
        ),
        (
            r#""price":[200,1],"amount":1"#,
            "price: the circuit takes 1 values, the input has 2",
        ),
        (
            r#""price":[],"amount":1"#,
            "price: the circuit takes 1 values, the input has 0",
        ),
        (
            r#""total":1,"price":1,"amount":1"#,
            "total: the circuit has no input signal of this name",
        ),
    ] {
        let json = format!(r#"{{"tag":7,{inputs}}}"#);
        let error = witness(&json).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn non_numeric_inputs_are_refused_without_showing_their_value() {
    let says = |json: &str, field: &str, expected: &str| {
        let error = read_inputs(json.as_bytes()).expect_err(json);
        assert_eq!(error.field, field, "{error}");
        assert!(error.problem.contains(expected), "{error}");
        assert!(!error.to_string().contains("8765"), "{error}");
    };
    says(r#"{"a":"8765x"}"#, "a", "not a number");
    says(r#"{"a":[1,["8765x"]]}"#, "a[1][0]", "not a number");
    says(r#"{"a":"00x8765"}"#, "a", "not a number");
    says(r#"{"a":"--8765"}"#, "a", "not a number");
    says(r#"{"a":8765.5}"#, "a", "expected an integer");
    says(
        r#"{"a":8765.00000000000000000001}"#,
        ".",
        "a fraction at line 1",
    );
    says(r#"{"a":8765e-400}"#, ".", "a fraction at line 1");
    says(r#"{"a":{"b":"8765x"}}"#, "a.b", "not a number");
    says(r#"{"a":null}"#, "a", "expected an integer");
    says(r#"{"a":87650000000000000000000}"#, "a", "as a string");
    says(r#"{"a":9007199254740992.0}"#, "a", "as a string");
    says(r#"{"a":"0b8765"}"#, "a", "not a number");
    says(r#"{"a":"87_65"}"#, "a", "not a number");
    says(r#"{"a":1,"a":8765}"#, ".", "the signal a occurs twice");
    says(r#"{"p":{"x":1},"p.x":8765}"#, ".", "p.x occurs twice");
    says(
        r#"{"statement":"x","public":{"a":1},"private":{"a":8765}}"#,
        "private",
        "a occurs twice",
    );
    says(
        &format!(r#"{{"{}":8765}}"#, "a".repeat(1025)),
        ".",
        "longer than",
    );
    says("[8765]", ".", "expected an object of signals");
    let r = BigInt::<4>::to_string(&Fr::MODULUS);
    says(&format!(r#"{{"a":"{r}"}}"#), "a", "not below");
}

#[test]
fn numbers_are_read_in_the_notations_of_snarkjs() {
    for (notation, number) in [
        (r#""0x1F""#, 31),
        (r#""-0X2""#, -2),
        (r#""0o17""#, 15),
        (r#""0b111""#, 7),
        (r#""007""#, 7),
        (r#"" +7 ""#, 7),
        ("true", 1),
        ("false", 0),
        ("200.0", 200),
        ("-0.0", 0),
        ("-2e3", -2000),
        ("9007199254740991.0", (1_i64 << 53) - 1),
        ("9007199254740989.0", (1_i64 << 53) - 3),
    ] {
        let inputs = read_inputs(format!(r#"{{"a":{notation}}}"#).as_bytes()).expect(notation);
        let expected = [("a".to_owned(), vec![Fr::from(number)])];
        assert_eq!(inputs, expected.into_iter().collect(), "{notation}");
    }
}

#[test]
fn fields_of_buses_get_the_names_that_circom_expects() {
    let document = br#"{"p":{"x":1,"q":{"v":[2,3]}},"l":[[{"x":4},{"x":5}]]}"#;
    let inputs = read_inputs(document).expect("well formed");
    assert_eq!(
        format!("{inputs:?}"),
        r#"{"l[0][0].x": 1, "l[0][1].x": 1, "p.q.v": 2, "p.x": 1}"#
    );
}

#[test]
fn nested_input_lists_are_flattened_in_order() {
    let inputs = read_inputs(br#"{"b":[[1,"2"],[3,[4]]],"a":[]}"#).expect("well formed");
    let expected = [
        ("a".to_owned(), vec![]),
        ("b".to_owned(), [1, 2, 3, 4].map(Fr::from).to_vec()),
    ];
    assert_eq!(inputs, expected.into_iter().collect());
    assert_eq!(format!("{inputs:?}"), r#"{"a": 0, "b": 4}"#);
}

#[test]
fn file_that_is_not_wasm_is_refused() {
    for bytes in [&b"{}"[..], &[], &golden("circuit.r1cs")] {
        let error = Calculator::new(bytes, Limits::default()).expect_err("no program");
        assert!(matches!(error, CircomError::Program(_)), "{error}");
    }
}

#[test]
fn truncated_program_is_reported_as_damaged() {
    let wasm = golden("circuit.wasm");
    for length in [4, 100, 8000, wasm.len() - 1] {
        let error = Calculator::new(&wasm[..length], Limits::default()).expect_err("incomplete");
        assert!(matches!(error, CircomError::Damaged(_)), "{error}");
    }
}

thread_local! {
    static LOG: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Runs a program of `golden/weighted.circom` with the weight 3. Its log goes to [`LOG`].
fn weighted(wasm: &[u8], inputs: &str) -> Result<Vec<Fr>, CircomError> {
    let calculator = Calculator::new(wasm, Limits::default())?
        .with_log(|line| LOG.with_borrow_mut(|log| log.push(line.to_owned())));
    let inputs = read_inputs(format!(r#"{{"weight":3,{inputs}}}"#).as_bytes());
    let wires = calculator.witness(&inputs.expect("well formed"))?;
    Ok(wires.to_vec())
}

const GOOD_INPUTS: &str = r#""values":[4,5],"limit":10"#;
pub(crate) const CIRCOM_2_0_3: &[u8] = include_bytes!("../golden/weighted-2.0.3.wasm");
pub(crate) const CIRCOM_2_0_8: &[u8] = include_bytes!("../golden/labelled-2.0.8.wasm");

/// Returns programs of old releases. The first is like one of circom 2.0.0, which has no function
/// `getInputSize`.
fn old_programs() -> [Vec<u8>; 3] {
    let mut oldest = CIRCOM_2_0_3.to_vec();
    let export = oldest.windows(12).position(|name| name == b"getInputSize");
    oldest[export.expect("circom 2.0.3 exports it")] = b'_';
    [oldest, CIRCOM_2_0_3.to_vec(), CIRCOM_2_0_8.to_vec()]
}

#[test]
fn programs_of_old_releases_compute_witnesses() {
    for wasm in old_programs() {
        let wires = weighted(&wasm, GOOD_INPUTS).expect("the input is good");
        assert_eq!(wires, [1, 27, 10, 3, 4, 5].map(Fr::from));
    }
}

#[test]
fn programs_of_old_releases_refuse_wrong_inputs() {
    for wasm in old_programs() {
        for (inputs, expected) in [
            (r#""values":[4,5]"#, "takes 4 values in all"),
            (r#""values":[4,5,6]"#, "values: the circuit takes 2 values"),
            (r#""values":4,"limit":[9,9]"#, "limit: the circuit takes 1"),
            (r#""values":[4,5],"total":9"#, "total: the circuit has no"),
            (r#""values":[4,5],"limit":9"#, "line: 11"),
        ] {
            let error = weighted(&wasm, inputs).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}

#[test]
fn log_has_one_line_for_each_call() {
    let minus_one = &(-Fr::ONE).to_string();
    weighted(CIRCOM_2_0_3, GOOD_INPUTS).expect("the input is good");
    assert_eq!(LOG.take(), ["27", minus_one]);
    weighted(CIRCOM_2_0_8, GOOD_INPUTS).expect("the input is good");
    assert_eq!(LOG.take(), ["total: 27 é", "", minus_one]);
}

/// Returns a WebAssembly module with these sections.
fn wasm(sections: &[(SectionId, Vec<u8>)]) -> Vec<u8> {
    let mut module = wasm_encoder::Module::new();
    for (id, data) in sections {
        module.section(&RawSection {
            id: *id as u8,
            data,
        });
    }
    module.finish()
}

/// The functions that a test program imports.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Imports {
    Nothing,
    /// One function that circom's programs do not need.
    Unknown,
}

/// Returns a program with a memory of `pages` pages and one function, `getVersion`, with the code
/// `body`.
fn program(body: &[u8], imports: Imports, pages: u32) -> Vec<u8> {
    // An imported function takes the index 0.
    let function_index = u8::from(imports == Imports::Unknown);
    let mut memory = vec![0x01, 0x00];
    pages.encode(&mut memory);
    let length = u8::try_from(body.len() + 1).expect("short");
    let mut sections = vec![
        (SectionId::Type, vec![1, 0x60, 0, 1, 0x7f]),
        (SectionId::Function, vec![1, 0]),
        (SectionId::Memory, memory),
        (
            SectionId::Export,
            [b"\x01\x0agetVersion\0", &[function_index][..]].concat(),
        ),
        (SectionId::Code, [&[1, length, 0], body].concat()),
    ];
    if imports == Imports::Unknown {
        sections.insert(1, (SectionId::Import, b"\x01\x03env\x04exec\0\0".to_vec()));
    }
    wasm(&sections)
}

const TRAP: &[u8] = &[0x00, 0x0b];
const CALL_ITSELF: &[u8] = &[0x10, 0, 0x0b];
const RETURN_ONE: &[u8] = &[0x41, 1, 0x0b];
const RETURN_TWO: &[u8] = &[0x41, 2, 0x0b];
const LOOP_FOREVER: &[u8] = &[0x03, 0x40, 0x0c, 0, 0x0b, 0x00, 0x0b];

fn witness_error(wasm: &[u8]) -> CircomError {
    let limits = Limits {
        memory_bytes: Some(1 << 20),
        steps: Some(1_000_000),
    };
    let calculator = Calculator::new(wasm, limits).expect("it is a program");
    calculator
        .witness(&read_inputs(b"{}").expect("empty"))
        .expect_err("it is not circom's")
}

#[test]
fn endless_witness_program_is_stopped() {
    let error = witness_error(&program(LOOP_FOREVER, Imports::Nothing, 1));
    assert!(matches!(error, CircomError::TooLong(1_000_000)), "{error}");
}

#[test]
fn endless_recursion_is_stopped() {
    let calls_itself = program(CALL_ITSELF, Imports::Nothing, 1);
    let calculator = Calculator::new(&calls_itself, Limits::default()).expect("it is a program");
    let result = calculator.witness(&read_inputs(b"{}").expect("empty"));
    assert!(matches!(result, Err(CircomError::TooDeep)), "{result:?}");
}

#[test]
fn witness_program_that_needs_too_much_memory_is_refused() {
    let error = witness_error(&program(RETURN_TWO, Imports::Nothing, 17));
    assert!(matches!(error, CircomError::TooLarge(_)), "{error}");
    // With less memory the program starts, but is refused because it lacks circom's functions.
    let error = witness_error(&program(RETURN_TWO, Imports::Nothing, 16));
    assert!(matches!(error, CircomError::Program(_)), "{error}");
}

#[test]
fn generator_without_limits_gets_the_memory_that_it_declares() {
    let large = program(RETURN_ONE, Imports::Nothing, 17 << 10);
    let calculator = Calculator::new(&large, Limits::default()).expect("it is a program");
    let result = calculator.witness(&read_inputs(b"{}").expect("empty"));
    assert!(matches!(result, Err(CircomError::Version(1))), "{result:?}");
}

#[test]
fn witness_program_of_another_circom_version_is_refused() {
    let error = witness_error(&program(RETURN_ONE, Imports::Nothing, 1));
    assert!(matches!(error, CircomError::Version(1)), "{error}");
}

#[test]
fn witness_program_with_unknown_imports_is_refused() {
    let error = witness_error(&program(RETURN_TWO, Imports::Unknown, 1));
    assert!(matches!(error, CircomError::Program(_)), "{error}");
    assert!(error.to_string().contains("exec"), "{error}");
}

#[test]
fn import_of_circom_2_2_0_is_accepted() {
    let types = b"\x01\x60\x01\x7f\0".to_vec();
    let imports = b"\x01\x07runtime\x0aprintDebug\0\0".to_vec();
    let error = witness_error(&wasm(&[
        (SectionId::Type, types),
        (SectionId::Import, imports),
    ]))
    .to_string();
    assert!(error.contains("function getVersion"), "{error}");
}

#[test]
fn message_within_a_message_is_an_error() {
    // One function is both exports. It prints a message, for which the host calls it again.
    let error = witness_error(&wasm(&[
        (SectionId::Type, b"\x02\x60\0\x01\x7f\x60\0\0".to_vec()),
        (
            SectionId::Import,
            b"\x01\x07runtime\x11printErrorMessage\0\x01".to_vec(),
        ),
        (SectionId::Function, vec![1, 0]),
        (
            SectionId::Export,
            b"\x02\x0agetVersion\0\x01\x0egetMessageChar\0\x01".to_vec(),
        ),
        (SectionId::Code, vec![1, 6, 0, 0x10, 0, 0x41, 2, 0x0b]),
    ]));
    assert!(error.to_string().contains("within a message"), "{error}");
}

#[test]
fn crash_of_the_witness_program_is_an_error() {
    let error = witness_error(&program(TRAP, Imports::Nothing, 1));
    assert!(matches!(error, CircomError::Failed(_)), "{error}");
}

/// Returns a program whose `getVersion` prints ten messages and then fails with an assertion. Each
/// message repeats `character` without end.
fn printing_program(character: u8) -> Vec<u8> {
    // A loop prints ten messages. Then the function throws the exception. Without the exception it
    // would return the version 2.
    let body = [
        &[1, 1, 0x7f, 0x03, 0x40, 0x10, 1, 0x20, 0, 0x41, 1, 0x6a][..],
        &[0x22, 0, 0x41, 10, 0x49, 0x0d, 0, 0x0b],
        &[0x41, 4, 0x10, 0, 0x41, 2, 0x0b],
    ]
    .concat();
    let body_length = u8::try_from(body.len()).expect("short");
    // The constant is encoded in two bytes, because bit 6 of a single byte is the sign.
    let next_character = [5, 0, 0x41, character | 0x80, 0, 0x0b];
    let types = b"\x03\x60\0\x01\x7f\x60\0\0\x60\x01\x7f\0";
    let imports =
        b"\x02\x07runtime\x10exceptionHandler\0\x02\x07runtime\x11printErrorMessage\0\x01";
    let exports = b"\x02\x0agetVersion\0\x02\x0egetMessageChar\0\x03";
    wasm(&[
        (SectionId::Type, types.to_vec()),
        (SectionId::Import, imports.to_vec()),
        (SectionId::Function, vec![2, 0, 0]),
        (SectionId::Export, exports.to_vec()),
        (
            SectionId::Code,
            [&[2, body_length], &body[..], &next_character].concat(),
        ),
    ])
}

fn message_of(wasm: &[u8]) -> String {
    match witness_error(wasm) {
        CircomError::Refused { message, .. } => message,
        error => panic!("{error}"),
    }
}

#[test]
fn messages_of_a_witness_program_are_cut_to_1000_characters() {
    let message = message_of(&printing_program(b'a'));
    assert_eq!(message.len(), 1000, "{message}");
}

#[test]
fn control_characters_are_removed_from_witness_program_messages() {
    for character in [0x1b, b'\r', 0x7f] {
        assert_eq!(message_of(&printing_program(character)), "");
    }
    assert!(message_of(&printing_program(b'~')).starts_with("~~"));
}

#[test]
fn templates_are_named_by_their_numbers() {
    let names = template_names(&golden("circuit.wasm"));
    let expected = [(0, "Bits".to_owned()), (1, "Ranges".to_owned())];
    assert_eq!(names, expected.into());
}

#[test]
fn main_signals_are_named_without_their_last_indexes() {
    let sym = b"1,1,2,main.out\n2,2,2,main.a[0][0]\n3,-1,2,main.a[0][1]\n4,3,2,main.p[1].x\n5,4,0,main.h.in\n";
    assert_eq!(names::main_signals(sym), ["out", "a", "p[1].x"]);
}
