//! Tests with malformed artifacts, inputs and witness files.

use std::io::{Read, Write};

use acir::native_types::WitnessStack;
use ark_ff::PrimeField;
use ark_std::rand::{Rng, SeedableRng};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use num_bigint::BigUint;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::*;
use crate::abi::Type;

fn load_edited(name: &str, edit: impl FnOnce(&mut Value)) -> Result<NoirProgram, NoirError> {
    let mut artifact = serde_json::from_slice(&file(&format!("{name}.json"))).unwrap();
    edit(&mut artifact);
    NoirProgram::from_artifact("sample", artifact.to_string().as_bytes())
}

#[test]
fn other_compilers_are_refused_by_version() {
    for version in ["0.34.0+abc", "1.0.0-beta.3", "1.0.0-beta.25", "1.0.1", ""] {
        let result = load_edited("age", |artifact| {
            artifact["noir_version"] = json!(version);
            artifact["bytecode"] = json!("another format");
        });
        assert!(matches!(result, Err(NoirError::Version(_))), "{version}");
    }
    for version in ["1.0.0-beta.100+abc", "1.0.0-rc.1", "1.0.0"] {
        assert!(load_edited("age", |artifact| artifact["noir_version"] = json!(version)).is_ok());
    }
    for text in [
        "",
        "fn main() {}",
        "[]",
        "{}",
        r#"{"noir_version": "1.0.0", "functions": []}"#,
    ] {
        let result = NoirProgram::from_artifact("sample", text.as_bytes());
        assert!(matches!(result, Err(NoirError::NotAnArtifact(_))), "{text}");
    }
}

#[test]
fn abi_must_match_the_bytecode() {
    let array = |element| json!({"kind": "array", "length": u64::MAX, "type": element});
    let edits = [
        ("/parameters/0/visibility", json!("public")),
        ("/parameters/1/visibility", json!("private")),
        ("/parameters/0/type", array(array(json!({"kind": "field"})))),
        (
            "/parameters/0/type",
            array(json!({"kind": "tuple", "fields": []})),
        ),
        ("/parameters", json!([])),
        (
            "/return_type",
            json!({"abi_type": {"kind": "field"}, "visibility": "public"}),
        ),
    ];
    for (pointer, value) in edits {
        let result = load_edited("age", |artifact| {
            *artifact["abi"].pointer_mut(pointer).unwrap() = value;
        });
        assert!(matches!(result, Err(NoirError::Malformed(_))), "{pointer}");
    }
    let result = load_edited("age", |artifact| {
        artifact["abi"]["parameters"][0]["visibility"] = json!("databus");
    });
    assert!(matches!(result, Err(NoirError::Unsupported { .. })));
}

#[test]
fn opcode_numbers_replace_missing_debug_symbols() {
    let error = load_edited("ecdsa", |artifact| {
        artifact["debug_symbols"] = json!("AAAA");
    });
    assert!(
        error
            .err()
            .unwrap()
            .to_string()
            .starts_with("opcode 160 of main: `ecdsa")
    );
}

/// Replaces one byte in the content of a gzip file.
fn damaged(gzip: &[u8], random: &mut ChaCha8Rng) -> Vec<u8> {
    let mut content = Vec::new();
    flate2::read::GzDecoder::new(gzip)
        .read_to_end(&mut content)
        .unwrap();
    let index = random.gen_range(0..content.len());
    content[index] = if random.r#gen() {
        random.gen_range(0..20)
    } else {
        random.r#gen()
    };
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    encoder.write_all(&content).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn damaged_bytecode_does_not_panic() {
    let mut random = ChaCha8Rng::seed_from_u64(4);
    let mut loaded = 0;
    // The unconstrained functions of these samples have no loops that damage could make endless.
    for name in ["echo", "folded", "lookup"].repeat(200) {
        let result = load_edited(name, |artifact| {
            let gzip = STANDARD
                .decode(artifact["bytecode"].as_str().unwrap())
                .unwrap();
            artifact["bytecode"] = json!(STANDARD.encode(damaged(&gzip, &mut random)));
        });
        if let Ok(noir) = result {
            loaded += 1;
            let execution = noir.execute(&file(&format!("{name}.toml")));
            if name != "lookup" {
                let _ = noir.audit(execution.ok().as_ref());
            }
        }
    }
    assert!(loaded > 100, "{loaded}");
}

#[test]
fn panic_in_the_vm_becomes_an_error() {
    // The VM expects words of 32 bits.
    let [block, state, outputs] = [0..16, 0..8, 16..24].map(witness_list);
    let program = program(&format!(
        "BLACKBOX::SHA256_COMPRESSION inputs: {block}, hash_values: {state}, outputs: {outputs}"
    ));
    let mut machine = crate::machine::Machine {
        program: &program,
        steps: u64::MAX,
    };
    assert!(machine.run(0, values(&[Fr::from(-1); 16]), None).is_err());
}

#[test]
fn numbers_must_fit_their_type() {
    let encode = |kind: &Value, value: Value| {
        let kind = serde_json::from_value::<Type>(kind.clone()).unwrap();
        let mut out = Vec::new();
        kind.encode(Some(&value), "x", &mut out)
            .ok()
            .map(|()| out[0])
    };
    let field = json!({"kind": "field"});
    let r = BigUint::from(Fr::MODULUS);
    let forms = |n: BigUint| [json!(n.to_string()), json!(format!("0x{n:x}"))];
    for last in forms(&r - 1_u8).into_iter().chain([json!(-1)]) {
        assert_eq!(encode(&field, last), Some(Fr::from(-1)));
    }
    let others = json!([
        "",
        "0x",
        "-",
        "1x",
        "--1",
        "+1",
        "1_0",
        1.5,
        true,
        [1],
        null
    ]);
    let others = others.as_array().unwrap().clone();
    for value in [forms(r.clone()), forms(r + 5_u8)]
        .concat()
        .into_iter()
        .chain(others)
    {
        assert_eq!(encode(&field, value.clone()), None, "{value}");
    }
    let u64 = json!({"kind": "integer", "sign": "unsigned", "width": 64});
    assert_eq!(encode(&u64, json!(u64::MAX)), Some(Fr::from(u64::MAX)));
    assert_eq!(encode(&u64, json!("18446744073709551616")), None);
    assert_eq!(encode(&u64, json!(-1)), None);
    let i8 = json!({"kind": "integer", "sign": "signed", "width": 8});
    for (number, expected) in [
        (-1, Some(255)),
        (-128, Some(128)),
        (127, Some(127)),
        (128, None),
        (-129, None),
    ] {
        assert_eq!(
            encode(&i8, json!(number)),
            expected.map(Fr::from),
            "{number}"
        );
    }
    assert_eq!(encode(&json!({"kind": "boolean"}), json!(2)), None);
}

#[test]
fn input_errors_name_the_key_but_not_the_value() {
    let noir = load("transfer");
    let inputs = String::from_utf8(file("transfer.toml")).unwrap();
    let cases = [
        (
            "5000",
            "-31337",
            "`account.balance` must be a whole number from 0 to 18446744073709551615",
        ),
        ("5000", "31337x", "line 6 is not valid TOML"),
        (
            "5000",
            "313373133731337313373133731337",
            "line 6 is not valid TOML",
        ),
        ("balance", "blance", "`account.balance` is missing"),
        (
            "frozen",
            "more = 31337\nfrozen",
            "`account` must be a table with exactly the keys owner, balance, frozen",
        ),
        ("amount", "amont", "the program has no parameter `amont`"),
        (
            "amount",
            "return = { left = 31337, fee = 3 }\namount",
            "the program computes another `return.left`",
        ),
    ];
    for (old, new, expected) in cases {
        let error = noir
            .execute(inputs.replace(old, new).as_bytes())
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.starts_with(expected) && !error.contains("31337"),
            "{error}"
        );
    }
    let with_result = format!("return = {{ left = 3997, fee = 3 }}\n{inputs}");
    assert!(noir.execute(with_result.as_bytes()).is_ok());
}

#[test]
fn witness_files_of_noir_js_are_read() {
    let execution = load("oracle").execute(&file("oracle.gz")).unwrap();
    assert_eq!(execution.public_inputs(), [Fr::from(91)]);
    // This file has three entries, and `main` is the last.
    let (noir, own) = sample("folded");
    assert_eq!(
        noir.execute(&file("folded.gz")).unwrap().wires(),
        own.wires()
    );
}

#[test]
fn wrong_witness_files_are_refused() {
    let noir = load("folded");
    let mut stack = WitnessStack::<FieldElement>::deserialize(&file("folded.gz")).unwrap();
    let [main, second, first] = [0; 3].map(|_| stack.pop().unwrap());
    let mut empty = main.clone();
    empty.witness = Values::new();
    let stacks = [
        vec![],
        vec![&main],
        vec![&first, &main],
        vec![&second, &first, &main],
        vec![&main, &first, &second],
        vec![&first, &second, &empty],
        vec![&first, &first, &second, &main],
    ];
    let files = stacks.map(|items| {
        let mut stack = WitnessStack::default();
        items
            .iter()
            .for_each(|item| stack.push(item.index, item.witness.clone()));
        stack.serialize().unwrap()
    });
    for bytes in files
        .into_iter()
        .chain([file("oracle.gz"), file("folded.gz")[..40].to_vec()])
    {
        assert!(matches!(
            noir.execute(&bytes),
            Err(NoirError::WitnessFile(_))
        ));
    }
    let mut random = ChaCha8Rng::seed_from_u64(5);
    for _ in 0..300 {
        if let Ok(execution) = noir.execute(&damaged(&file("folded.gz"), &mut random)) {
            assert_eq!(execution.public_inputs(), [Fr::from(21_954)]);
        }
    }
}
