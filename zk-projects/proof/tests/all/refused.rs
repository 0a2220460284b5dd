//! Readers refuse malformed files with the problem and its position.

use ark_bn254::{Fq, Fr, G1Affine, G2Affine};
use ark_ec::AffineRepr;
use ark_ff::{BigInteger, PrimeField};
use proof::files::json::{self, JsonError};
use proof::files::{r1cs, wtns, zkey};
use proof::verify::Proof;
use ptau::binary::{FormatError, Sections};

use crate::ceremony::outside_of_subgroup;
use crate::common::golden;

const R1CS: &str = "circuit.r1cs";
const WTNS: &str = "witness.wtns";
const ZKEY: &str = "final.zkey";

/// Returns the offset of a section's content.
fn section_offset(bytes: &[u8], number: u32) -> usize {
    let magic = match &bytes[..4] {
        b"r1cs" => "r1cs",
        b"wtns" => "wtns",
        _ => "zkey",
    };
    let sections = Sections::parse(magic, bytes[4].into(), bytes).unwrap();
    usize::try_from(sections.section(number).unwrap().offset()).unwrap()
}

fn patched(bytes: &[u8], at: usize, change: &[u8]) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    changed[at..at + change.len()].copy_from_slice(change);
    changed
}

fn assert_says<T: std::fmt::Debug>(result: Result<T, FormatError>, offset: usize, problem: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.offset, offset as u64, "{error}");
    assert!(error.problem.contains(problem), "{error}");
}

/// Checks that a file is refused, and that the error has this offset and contains this text.
fn assert_refused(bytes: &[u8], offset: usize, problem: &str) {
    match &bytes[..4] {
        b"r1cs" => assert_says(r1cs::read(bytes), offset, problem),
        b"wtns" => assert_says(wtns::read(bytes), offset, problem),
        _ => assert_says(zkey::read(bytes), offset, problem),
    }
}

#[test]
fn files_for_another_curve_are_refused() {
    let bls12_381 = "73eda753299d7d483339d80809a1d80553bda402fffe5bfeffffffff00000001";
    let modulus = num_bigint::BigUint::parse_bytes(bls12_381.as_bytes(), 16)
        .unwrap()
        .to_bytes_le();
    for (file, number, skipped, problem) in [
        (R1CS, 1, 0, "must be for BN254. Pass `--prime bn128`"),
        (WTNS, 1, 0, "for BLS12-381"),
        (ZKEY, 2, 4 + 32, "for BLS12-381"),
    ] {
        let bytes = golden("multiplier", file);
        let at = section_offset(&bytes, number) + skipped;
        assert_refused(&patched(&bytes, at + 4, &modulus), at, problem);
    }
}

#[test]
fn numbers_not_below_the_modulus_are_refused() {
    let r = Fr::MODULUS.to_bytes_le();
    let q = Fq::MODULUS.to_bytes_le();
    // For a coefficient in a key, the error contains the offset of the whole entry, which begins
    // twelve bytes before the number.
    for (file, number, start, skipped, modulus) in [
        (WTNS, 2, 32, 0, &r),
        (R1CS, 2, 4 + 4, 0, &r),
        (ZKEY, 4, 4, 12, &r),
        (ZKEY, 5, 0, 0, &q),
    ] {
        let bytes = golden("multiplier", file);
        let at = section_offset(&bytes, number) + start;
        let changed = patched(&bytes, at + skipped, modulus);
        assert_refused(&changed, at, "not below the field's modulus");
    }
}

/// Pairings must not be computed with points off the curve (bug class Z12 in
/// `docs/internals/bug-classes.md`).
#[test]
fn points_off_the_curve_are_refused_in_every_section() {
    let bytes = golden("multiplier", ZKEY);
    let header = section_offset(&bytes, 2) + 2 * 36 + 12;
    let mut places = [0, 64, 128, 256, 384, 448].map(|at| header + at).to_vec();
    places.extend([3, 5, 8, 9].map(|number| section_offset(&bytes, number)));
    // Skip the first three wires: the matrix B does not contain them, so their points are the
    // identity.
    places.push(section_offset(&bytes, 6) + 3 * 64);
    places.push(section_offset(&bytes, 7) + 3 * 128);
    places.push(section_offset(&bytes, 10) + 64 + 4);
    for at in places {
        let identity = bytes[at..at + 64].iter().all(|byte| *byte == 0);
        assert!(!identity, "{at}");
        // Exchange the point's coordinates (in G2: the halves of x), so that the point is no longer
        // on the curve.
        let exchanged = [&bytes[at + 32..at + 64], &bytes[at..at + 32]].concat();
        assert_refused(&patched(&bytes, at, &exchanged), at, "not on the curve");
    }
}

#[test]
fn error_has_the_offset_of_the_first_invalid_point() {
    let mut wrong = golden("ranges", ZKEY);
    let at = section_offset(&wrong, 9);
    for index in [30, 11, 7] {
        wrong[at + index * 64..at + index * 64 + 64].fill(1);
    }
    assert_refused(&wrong, at + 7 * 64, "not on the curve");
}

#[test]
fn witness_that_does_not_begin_with_one_is_refused() {
    let bytes = golden("multiplier", WTNS);
    let at = section_offset(&bytes, 2);
    assert_refused(&patched(&bytes, at, &[2]), at, "the first wire");
}

#[test]
fn header_counts_that_contradict_the_file_are_refused() {
    let bytes = golden("multiplier", R1CS);
    let at = section_offset(&bytes, 1) + 4 + 32;
    // 2^32 - 1 wires: the file does not have so many labels.
    let labels = section_offset(&bytes, 3);
    assert_refused(&patched(&bytes, at, &[0xff; 4]), labels, "labels");
    // More public inputs than wires.
    let too_few = "wires are too few";
    assert_refused(&patched(&bytes, at + 8, &[0xff; 4]), at, too_few);
    let bytes = golden("multiplier", ZKEY);
    let at = section_offset(&bytes, 2) + 2 * 36;
    let a = section_offset(&bytes, 5);
    assert_refused(&patched(&bytes, at, &[5]), a, "points");
    assert_refused(&patched(&bytes, at + 4, &[4]), at, too_few);
    assert_refused(&patched(&bytes, at + 8, &[3]), at + 8, "not a power of two");
}

#[test]
fn references_to_missing_wires_and_rows_are_refused() {
    let bytes = golden("multiplier", R1CS);
    let at = section_offset(&bytes, 2) + 4;
    assert_refused(
        &patched(&bytes, at, &[4]),
        at,
        "there is no wire 4: the circuit has only 4",
    );
    let bytes = golden("multiplier", ZKEY);
    let at = section_offset(&bytes, 4) + 4;
    assert_refused(&patched(&bytes, at, &[2]), at, "matrix 2");
    assert_refused(&patched(&bytes, at + 4, &[4]), at, "constraint 4");
    assert_refused(&patched(&bytes, at + 8, &[4]), at, "wire 4");
}

#[test]
fn matrix_row_that_contains_a_wire_twice_is_refused() {
    let bytes = golden("ranges", R1CS);
    // Find the first row of the matrix A that has two terms, and give both terms the same wire.
    let (system, _) = r1cs::read(&bytes).unwrap();
    let row = system.a.rows().position(|row| row.len() == 2).unwrap();
    let before = [&system.a, &system.b, &system.c].map(|matrix| {
        let rows = matrix.rows().take(row);
        rows.map(|terms| 4 + 36 * terms.len()).sum::<usize>()
    });
    let at = section_offset(&bytes, 2) + before.into_iter().sum::<usize>();
    let wire = system.a.row(row)[1].wire.to_le_bytes();
    assert_refused(&patched(&bytes, at + 4, &wire), at, "occurs twice");
}

#[test]
fn file_with_a_wrong_type_protocol_or_version_is_refused() {
    let bytes = golden("multiplier", ZKEY);
    let at = section_offset(&bytes, 1);
    assert_refused(&patched(&bytes, at, &[2]), at, "PlonK");
    assert_refused(&patched(&bytes, 4, &[3]), 4, "version 3");
    assert_says(wtns::read(&bytes), 0, "instead of \"wtns\"");
    let mut custom = golden("multiplier", R1CS);
    custom[8] = 4;
    custom.extend([4, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0]);
    assert_refused(&custom, custom.len() - 4, "custom gates");
}

#[test]
fn constraints_that_announce_custom_gates_but_have_none_are_read() {
    let mut bytes = golden("multiplier", R1CS);
    let expected = r1cs::read(&bytes).unwrap();
    bytes[8] = 4;
    assert!(r1cs::read(&bytes).is_err());
    // As circom 2.0.8 writes them.
    bytes[8] = 5;
    assert_eq!(r1cs::read(&bytes).unwrap(), expected);
    // As circom 2.0.6 writes them.
    for section in [4, 5] {
        bytes.extend([section, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    }
    assert_eq!(r1cs::read(&bytes).unwrap(), expected);
}

fn json_problem<T: std::fmt::Debug>(result: Result<T, JsonError>) -> (String, String) {
    let error = result.unwrap_err();
    (error.field, error.problem)
}

fn text(file: &str) -> String {
    String::from_utf8(golden("multiplier", file)).unwrap()
}

/// Returns a document in which one text is replaced by another.
fn with_replaced(file: &str, from: &str, to: &str) -> Vec<u8> {
    let text = text(file);
    let other = text.replacen(from, to, 1);
    assert_ne!(other, text, "{from}");
    other.into_bytes()
}

const R: &str = "21888242871839275222246405745257275088548364400416034343698204186575808495617";
const Q: &str = "21888242871839275222246405745257275088696311157297823662689037894645226208583";

/// If numbers were reduced modulo r, one nullifier would have several encodings (bug class Z2 in
/// `docs/internals/bug-classes.md`).
#[test]
fn public_input_outside_the_field_is_refused_in_json() {
    let read = |number: &str| json::read_public(format!("[\"{number}\"]").as_bytes());
    let plus = |number: &str, add: u64| {
        (num_bigint::BigUint::parse_bytes(number.as_bytes(), 10).unwrap() + add).to_string()
    };
    let largest = (num_bigint::BigUint::parse_bytes(R.as_bytes(), 10).unwrap() - 1_u8).to_string();
    assert_eq!(read(&largest), Ok(vec![-Fr::from(1)]));
    let power = num_bigint::BigUint::from(2_u8).pow(256).to_string();
    for number in [R.to_owned(), plus(R, 33), plus(&power, 33)] {
        let (field, problem) = json_problem(read(&number));
        assert_eq!(field, "[0]");
        let expected = "the number is not below the field's modulus";
        assert!(problem.starts_with(expected), "{problem}");
    }
    for number in ["033", "+33", "-1", "33.0", "3e1", "0x21", "", " 33"] {
        assert_eq!(json_problem(read(number)).0, "[0]", "{number}");
    }
    assert_eq!(json_problem(json::read_public(b"[33]")).0, "[0]");
}

/// A number between r and q is a valid coordinate, but not a valid public input (bug class Z3 in
/// `docs/internals/bug-classes.md`).
#[test]
fn public_input_must_be_below_the_scalar_field_modulus() {
    let between = "21888242871839275222246405745257275088600000000000000000000000000000000000000";
    assert!(R < between && between < Q);
    assert_eq!(Fr::MODULUS.to_string(), R);
    assert_eq!(Fq::MODULUS.to_string(), Q);
    assert!(json::read_public(format!("[\"{between}\"]").as_bytes()).is_err());
    let proof = text("proof.json");
    let x = proof.split('"').nth(3).unwrap();
    let (field, problem) = json_problem(json::read_proof(&with_replaced("proof.json", x, between)));
    assert_eq!(field, "pi_a");
    assert!(
        problem.contains("not on the curve"),
        "below q it is a coordinate: {problem}"
    );
    let (field, problem) = json_problem(json::read_proof(&with_replaced("proof.json", x, Q)));
    assert_eq!(field, "pi_a[0]");
    assert!(problem.contains("not below"), "{problem}");
}

#[test]
fn json_with_unknown_missing_or_wrong_fields_is_refused() {
    let proof = |from, to| json_problem(json::read_proof(&with_replaced("proof.json", from, to)));
    assert_eq!(proof("\"groth16\"", "\"plonk\"").0, "protocol");
    assert_eq!(proof("\"bn128\"", "\"bls12381\"").0, "curve");
    assert_eq!(proof("\"pi_c\"", "\"pi_d\"").0, "pi_d");
    let (_, twice) = proof("\"curve\":", "\"curve\": \"bn128\", \"curve\":");
    assert!(twice.contains("duplicate field `curve`"), "{twice}");
    assert_eq!(proof("  \"1\"", "  \"2\"").0, "pi_a");
    assert_eq!(proof("  \"1\"", "  \"1\", \"1\"").0, "pi_a");
}

#[test]
fn verification_keys_that_contradict_themselves_are_refused() {
    let key = |from, to| {
        let changed = with_replaced("verification_key.json", from, to);
        json_problem(json::read_verifying_key(&changed))
    };
    assert_eq!(key("\"nPublic\": 1", "\"nPublic\": 2").0, "IC");
    assert_eq!(key("\"nPublic\": 1", "\"nPublic\": -1").0, "nPublic");
    let document = text("verification_key.json");
    let target = document.split("vk_alphabeta_12").nth(1).unwrap();
    let number = target.split('"').nth(2).unwrap();
    assert_eq!(key(number, "1").0, "vk_alphabeta_12");
}

/// A point of G2 can satisfy the curve's equation and still be outside the subgroup (bug class Z12
/// in `docs/internals/bug-classes.md`).
#[test]
fn points_outside_of_the_subgroup_are_refused_in_json() {
    let mut proof = json::read_proof(&golden("multiplier", "proof.json")).unwrap();
    proof.b = outside_of_subgroup();
    let read = |proof: &Proof| json::read_proof(json::write_proof(proof).as_bytes());
    let (field, problem) = json_problem(read(&proof));
    assert_eq!(field, "pi_b");
    assert!(problem.contains("subgroup"), "{problem}");
    proof.b = G2Affine::zero();
    proof.a = G1Affine::zero();
    assert_eq!(read(&proof), Ok(proof));
}

#[test]
fn only_redundant_json_fields_may_be_missing() {
    let optional = ["protocol", "curve", "nPublic", "vk_alphabeta_12"];
    for file in ["proof.json", "verification_key.json"] {
        let whole: serde_json::Map<_, _> = serde_json::from_str(&text(file)).unwrap();
        for field in whole.keys() {
            let mut part = whole.clone();
            part.remove(field);
            let bytes = serde_json::to_vec(&part).unwrap();
            let read = json::read_proof(&bytes).is_ok() || json::read_verifying_key(&bytes).is_ok();
            assert_eq!(read, optional.contains(&field.as_str()), "{file}: {field}");
        }
    }
}
