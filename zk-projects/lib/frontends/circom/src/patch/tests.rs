//! Differential tests: a patched generator must compute the same values as circom's own code.

use std::sync::Arc;

use ark_bn254::Fr;
use ark_ff::BigInteger;
use curves::{Bls12_381, ScalarField};
use wasm_encoder::{Function, SectionId};
use wasmi::{Engine, Module};

use super::*;
use crate::element::{ELEMENT_BYTES, Element};
use crate::instance::Run;
use crate::tests::{CIRCOM_2_0_3, CIRCOM_2_0_8};
use crate::{Calculator, Limits};

const LANGUAGE: &[u8] = include_bytes!("../../golden/language-2.2.3.wasm");
const LANGUAGE_2_3_0: &[u8] = include_bytes!("../../golden/language-2.3.0.wasm");
const LANGUAGE_BLS: &[u8] = include_bytes!("../../golden/language-bls12-381-2.2.3.wasm");
const OVERLAP: &[u8] = include_bytes!("../../golden/overlap-2.1.9.wasm");

/// Addresses in the unused part of the generator's stack.
const RESULT: u32 = 60_000;
const A: u32 = 60_040;
const B: u32 = 60_080;

/// The bytes of an element in a generator's memory.
type Stored = [u8; ELEMENT_BYTES];

fn patched(wasm: &[u8]) -> Calculator {
    let patched = patch(wasm).expect("the library is known");
    Calculator {
        initializers: patched.initializers.into(),
        patched_for: patched.curve,
        constants: patched.constants,
        wires: Some(patched.wires.expect("getWitness is known")),
        ..unpatched(&patched.wasm)
    }
}

fn unpatched(wasm: &[u8]) -> Calculator {
    Calculator {
        module: Module::new(&Engine::default(), wasm).expect("the module is valid"),
        initializers: Arc::default(),
        constants: Constants::default(),
        wires: None,
        patched_for: None,
        limits: Limits::default(),
        signals: Vec::new(),
        log: None,
    }
}

/// Returns the values at which a representation, a limb, a shift or the sign changes.
fn boundaries<F: ScalarField>() -> Vec<F> {
    let powers = [31, 32, 64, 127, 253, 254].map(|bits| F::from(2).pow([bits]));
    let below_powers = powers.map(|power| power - F::ONE);
    let small = [1, 2, 30, 31, 32, 64, 253, 254, 255, 46_341].map(F::from);
    let largest_positive = F::from_integer(F::MODULUS_MINUS_ONE_DIV_TWO);

    let positive = powers.into_iter().chain(below_powers).chain(small);
    let positive = positive.chain([largest_positive, F::from(7).pow([500])]);
    let nonzero = positive.flat_map(|value| [value, -value]);
    nonzero.chain([F::from(0)]).collect()
}

/// Returns each representation of `value`. Unused bytes contain the remains of another value.
fn representations<F: ScalarField>(value: F) -> Vec<Stored> {
    let store = |short: i32, flags: u32, long: Vec<u8>| {
        let bytes = [&short.to_le_bytes(), &flags.to_le_bytes(), &long[..]].concat();
        Stored::try_from(bytes).unwrap()
    };
    let plain = || value.into_bigint().to_bytes_le();
    let montgomery = || value.words().to_bytes_le();
    let mut all = vec![
        store(-5, 0x8000_0000, plain()),
        store(9, 0xc000_0000, montgomery()),
    ];

    let shifted = (value - F::from(i32::MIN)).into_bigint();
    if shifted.num_bits() <= 32 {
        let short = i32::MIN.wrapping_add_unsigned(shifted.0[0] as u32);
        all.push(store(short, 0, vec![0xab; 32]));
        all.push(store(short, 0x4000_0000, montgomery()));
    }
    all
}

/// Returns `wasm` with an exported caller for `Fr_copy` and for each function of [`NATIVE`]. The
/// patch rewrites these callers as it does a template.
///
/// A caller takes [`RESULT`], [`A`] and [`B`], and returns the `i32` of a query, or else 0.
fn with_callers(wasm: &[u8]) -> Vec<u8> {
    let names = function_names(wasm).unwrap();
    let first_caller = names.len() as u32;
    let copy = (COPY, Native::Unary(|_, _, _| None));

    let mut exports = Vec::new();
    let mut bodies = Vec::new();
    for (caller, (name, native)) in (first_caller..).zip(NATIVE.into_iter().chain([copy])) {
        let mut export = Vec::new();
        name.encode(&mut export);
        ExportKind::Func.encode(&mut export);
        caller.encode(&mut export);
        exports.push(export);

        let (callee, _) = names.iter().find(|(_, other)| *other == name).unwrap();
        let mut function = Function::new([]);
        let code = &mut function.instructions();
        let first = u32::from(matches!(native, Native::Query(_)));
        for parameter in (first..).take(native.parameters()) {
            code.local_get(parameter);
        }
        code.call(*callee);
        if !matches!(native, Native::Query(_)) {
            code.i32_const(0);
        }
        code.end();

        let mut body = Vec::new();
        function.encode(&mut body);
        bodies.push(body);
    }

    let mut module = wasm_encoder::Module::new();
    let mut caller_type = Vec::new();
    for payload in Parser::new(0).parse_all(wasm).map(Result::unwrap) {
        let Some((id, range)) = payload.as_section() else {
            continue;
        };
        let entries = match payload {
            Payload::TypeSection(types) => {
                types.count().encode(&mut caller_type);
                vec![vec![FUNCTION_TYPE, 3, I32, I32, I32, 1, I32]]
            }
            Payload::FunctionSection(_) => vec![caller_type.clone(); bodies.len()],
            Payload::ExportSection(_) => exports.clone(),
            Payload::CodeSectionStart { .. } => bodies.clone(),
            _ => Vec::new(),
        };
        let data = &append(&wasm[range], &entries).unwrap();
        module.section(&RawSection { id, data });
    }
    module.finish()
}

/// Returns the query's result and the stored result of a caller, or `None` if it fails.
fn call(run: &mut Run, name: &str, a: &Stored, b: &Stored) -> Option<(i32, Stored)> {
    // `Fr_toLongNormal` converts its first argument in place.
    for (address, element) in [(RESULT, b), (A, a), (B, b)] {
        run.memory()[address as usize..][..ELEMENT_BYTES].copy_from_slice(element);
    }
    let returned = run.call(name, (RESULT, A, B)).ok()?;
    Some((returned, *run.memory()[RESULT as usize..].first_chunk()?))
}

#[test]
fn each_replaced_function_agrees_with_circom() {
    assert_functions_agree::<Fr>(LANGUAGE);
}

#[test]
fn each_replaced_function_agrees_with_circom_on_bls12_381() {
    assert_functions_agree::<curves::Fr<Bls12_381>>(LANGUAGE_BLS);
}

fn assert_functions_agree<F: ScalarField>(wasm: &[u8]) {
    let wasm = with_callers(wasm);
    let mut ours = Run::start(&patched(&wasm)).unwrap();
    let mut circom = Run::start(&unpatched(&wasm)).unwrap();
    let operands = Vec::from_iter(boundaries::<F>().into_iter().flat_map(representations));

    for name in NATIVE.map(|(name, _)| name).into_iter().chain([COPY]) {
        // circom takes a million steps for each of these. The stride is coprime to the length.
        let stride = if matches!(name, "Fr_pow" | "Fr_div") {
            11
        } else {
            1
        };
        let pairs = operands
            .iter()
            .flat_map(|a| operands.iter().map(move |b| (a, b)));

        for (a, b) in pairs.step_by(stride) {
            let results = [call(&mut ours, name, a, b), call(&mut circom, name, a, b)];

            // The representations may differ, so circom's own code converts both.
            let [found, expected] = results.map(|result| {
                let (returned, stored) = result?;
                let (_, long) = call(&mut circom, "Fr_toLongNormal", &stored, &stored)?;
                Some((returned, *long.last_chunk::<32>()?))
            });
            let read = |stored: &Stored| Element::<F>::read(stored, 0);
            assert_eq!(found, expected, "{name}({:?}, {:?})", read(a), read(b));
        }
    }
}

#[test]
fn patched_generator_computes_the_witness_of_circom() {
    assert_patch_keeps_witnesses::<Fr>(LANGUAGE);
    assert_patch_keeps_witnesses::<Fr>(LANGUAGE_2_3_0);
    assert_patch_keeps_witnesses::<curves::Fr<Bls12_381>>(LANGUAGE_BLS);
}

#[test]
fn generator_tells_its_curve_and_refuses_the_other() {
    let inputs = &crate::read_inputs(br#"{"a": 1, "b": 2}"#).unwrap();
    for generator in [patched(LANGUAGE_BLS), unpatched(LANGUAGE_BLS)] {
        assert_eq!(generator.curve().unwrap(), CurveName::Bls12_381);
        let error = generator.witness(inputs).unwrap_err().to_string();
        assert!(
            error.contains("for BLS12-381, but must be for BN254"),
            "{error}"
        );
    }
}

/// Compares the witnesses of a generator for `language.circom` with and without the patch.
fn assert_patch_keeps_witnesses<F: ScalarField>(wasm: &[u8]) {
    let ours = patched(wasm);
    let circom = unpatched(wasm);

    let values = boundaries::<F>();
    let pairs = values
        .iter()
        .flat_map(|a| values.iter().map(move |b| (a, b)));
    for (a, b) in pairs.step_by(5) {
        let inputs = [("a", a), ("b", b)].map(|(name, value)| (name.to_owned(), vec![*value]));
        let inputs = &inputs.into_iter().collect();
        let expected = circom.witness(inputs).unwrap();
        assert_eq!(
            *ours.witness(inputs).unwrap(),
            *expected,
            "a = {a}, b = {b}"
        );
    }
}

#[test]
fn overlapping_array_copy_repeats_elements_as_in_circom() {
    let inputs = &[("x".to_owned(), vec![Fr::from(5)])].into_iter().collect();
    let expected = unpatched(OVERLAP).witness(inputs).unwrap();
    assert_eq!(expected[1..7], [5, 6, 5, 6, 5, 6].map(Fr::from));
    assert_eq!(*patched(OVERLAP).witness(inputs).unwrap(), *expected);
}

#[test]
fn generators_of_old_releases_are_patched_too() {
    for wasm in [CIRCOM_2_0_3, CIRCOM_2_0_8] {
        Run::start(&patched(wasm)).unwrap();
    }
}

#[test]
fn initialisations_and_array_copies_are_recognised() {
    let Patched {
        wasm, initializers, ..
    } = patch(LANGUAGE).unwrap();
    assert!(initializers.iter().any(|list| list.len() >= 10));

    // Only the copy of an array has a length that is not a constant.
    let mut code = Vec::new();
    wasm_encoder::InstructionSink::new(&mut code).memory_copy(0, 0);
    let local_get = 0x20;
    let is_array_copy = |bytes: &[u8]| bytes[0] == local_get && bytes[2..] == code;
    assert!(wasm.windows(2 + code.len()).any(is_array_copy));
}

#[test]
fn generator_with_another_library_is_not_patched() {
    let code = Parser::new(0).parse_all(LANGUAGE).find_map(|payload| {
        let (id, range) = payload.unwrap().as_section()?;
        (id == SectionId::Code as u8).then_some(range)
    });

    // Change the first load at the offset 8, which is in `Fr_int_copy`.
    let load = [0x29, 3, 8];
    let start = code.unwrap().start;
    let distance = LANGUAGE[start..].windows(3).position(|bytes| bytes == load);
    let mut changed = LANGUAGE.to_vec();
    changed[start + distance.unwrap() + 2] = 16;
    assert!(patch(&changed).is_none());
}

#[test]
fn damaged_generators_are_patched_without_a_panic() {
    for at in (0..700).chain((700..LANGUAGE.len()).step_by(97)) {
        let mut changed = LANGUAGE.to_vec();
        changed[at] ^= 0xff;
        let _ = (patch(&changed), patch(&LANGUAGE[..at]));
    }
}
