//! Tests of single opcodes, with the cases in which translations of ACIR have been wrong.

use ark_ec::{AffineRepr, CurveGroup, PrimeGroup};
use ark_ff::{Field, One, PrimeField, Zero};
use ark_grumpkin::{Fr as Scalar, Projective};
use ark_std::rand::{Rng, SeedableRng};
use num_bigint::BigUint;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::machine::Machine;

#[test]
fn repeated_witnesses_add_their_coefficients() {
    assert!(accepts("ASSERT 0 = w0*w0 + w0*w0 - w1", &[3, 18]));
    assert!(!accepts("ASSERT 0 = w0*w0 + w0*w0 - w1", &[3, 9]));
    assert!(accepts("ASSERT 0 = w0 + w0 - w1", &[3, 6]));
    assert!(!accepts("ASSERT 0 = w0 + w0 - w1", &[3, 3]));
}

#[test]
fn range_accepts_exactly_the_numbers_that_fit() {
    for bits in [0, 1, 8, 128, 253] {
        let limit = Fr::from(2).pow([bits]);
        for (number, fits) in [
            (limit - Fr::one(), true),
            (limit, false),
            (-Fr::one(), false),
        ] {
            let witness = format!("BLACKBOX::RANGE input: w0, bits: {bits}");
            assert_eq!(accepts(&witness, &[number]), fits);
            let constant = format!("BLACKBOX::RANGE input: {number}, bits: {bits}");
            assert_eq!(accepts::<Fr>(&constant, &[]), fits);
        }
    }
    assert!(accepts("BLACKBOX::RANGE input: w0, bits: 254", &[-1]));
}

#[test]
fn bitwise_operands_need_no_separate_range() {
    let xor = "BLACKBOX::XOR lhs: w0, rhs: w1, output: w2, bits: 8";
    assert!(accepts(xor, &[200, 100, 172]));
    assert!(!accepts(xor, &[456, 100, 172]));
    assert!(!accepts(xor, &[200, 356, 428]));
}

#[test]
fn memory_refuses_indexes_past_the_end() {
    for (length, index) in (0..=17).flat_map(|length| (0..40).map(move |index| (length, index))) {
        let init = format!("INIT b0 = {}", witness_list(3..3 + length));
        let with = |read: usize, written: usize| -> Vec<u64> {
            let numbers = [index, read, written].into_iter().chain(100..100 + length);
            numbers.map(|number| number as u64).collect()
        };
        let is_inside = index < length;
        let read = format!("{init}\nREAD w1 = b0[w0]");
        let constant = format!("{init}\nASSERT w99 = {index}\nREAD w1 = b0[w99]");
        for cell in 0..length {
            assert_eq!(accepts(&read, &with(100 + cell, 0)), cell == index);
            let numbers: Vec<_> = with(100 + cell, 0).into_iter().map(Fr::from).collect();
            let translation = translated(&program(&constant), &numbers).unwrap();
            assert_eq!(is_satisfied(&translation), cell == index);
            // A write changes only its own cell.
            let write =
                format!("{init}\nWRITE b0[w0] = w2\nASSERT w99 = {cell}\nREAD w1 = b0[w99]");
            let expected = if cell == index { 7 } else { 100 + cell };
            let numbers: Vec<_> = with(expected, 7).into_iter().map(Fr::from).collect();
            let translation = translated(&program(&write), &numbers).unwrap();
            assert_eq!(is_satisfied(&translation), is_inside);
        }
        assert!(!accepts(&read, &with(0, 0)));
        assert_eq!(
            accepts(&format!("{init}\nWRITE b0[w0] = w2"), &with(0, 7)),
            is_inside
        );
    }
}

/// Returns the inputs, followed by the outputs that Noir's VM computes.
fn solved(program: &Program, inputs: &[Fr]) -> Vec<Fr> {
    let steps = u64::MAX;
    let run = Machine { program, steps }.run(0, values(inputs), None);
    let values = run.ok().unwrap().values.into_iter();
    values.map(|(_, value)| value.into_repr()).collect()
}

/// Checks that no single wire after the public ones can change. `free` is the number of exceptions:
/// the inverses of zero in `is_zero`.
#[track_caller]
fn assert_no_loose_wire(translation: &Translation, free: usize) {
    let Translation { r1cs, wires, .. } = translation;
    let mut is_bound = vec![false; wires.len()];
    for row in 0..r1cs.constraints() {
        let rows = [&r1cs.a, &r1cs.b, &r1cs.c].map(|matrix| matrix.row(row));
        let sums = rows.map(|row| {
            row.iter()
                .map(|t| t.coefficient * wires[t.wire as usize])
                .sum::<Fr>()
        });
        for wire in rows.iter().copied().flatten().map(|term| term.wire) {
            if is_bound[wire as usize] {
                continue;
            }
            // A bit is flipped, and any other value is increased by 1.
            let step = if wires[wire as usize].is_one() {
                -Fr::one()
            } else {
                Fr::one()
            };
            let [a, b, c] = [0, 1, 2].map(|i| {
                let term = rows[i].iter().find(|term| term.wire == wire);
                sums[i] + step * term.map_or(Fr::zero(), |term| term.coefficient)
            });
            is_bound[wire as usize] = a * b != c;
        }
    }
    let inner = &is_bound[1 + r1cs.num_public() as usize..];
    assert_eq!(inner.iter().filter(|bound| !**bound).count(), free);
}

/// Checks a hash function with random inputs of `width` bits: its result, a wrong result, and an
/// input that is too large.
fn check_hash(opcode: &str, inputs: usize, width: u32) {
    let mut random = ChaCha8Rng::seed_from_u64(inputs as u64);
    let numbers = (0..inputs).map(|_| Fr::from(random.r#gen::<u64>() >> (64 - width)));
    let program = program(opcode);
    let right = solved(&program, &Vec::from_iter(numbers));
    let translation = translated(&program, &right).unwrap();
    assert!(is_satisfied(&translation), "{inputs} inputs");
    assert_no_loose_wire(&translation, 0);
    for output in [inputs, right.len() - 1] {
        let mut wires = translation.wires.clone();
        wires[1 + output] += Fr::one();
        assert!(translation.r1cs.first_unsatisfied(&wires).is_some());
    }
    if (1..=25).contains(&inputs) {
        let mut large = right;
        large[0] += Fr::from(1_u128 << width);
        assert!(!is_satisfied(&translated(&program, &large).unwrap()));
    }
}

#[test]
fn poseidon2_matches_noir() {
    let opcode = format!(
        "BLACKBOX::POSEIDON2_PERMUTATION inputs: {}, outputs: {}",
        witness_list(0..4),
        witness_list(4..8)
    );
    check_hash(&opcode, 4, 64);
}

#[test]
fn sha256_matches_noir() {
    let [block, state, outputs] = [0..16, 16..24, 24..32].map(witness_list);
    let opcode = format!(
        "BLACKBOX::SHA256_COMPRESSION inputs: {block}, hash_values: {state}, outputs: {outputs}"
    );
    check_hash(&opcode, 24, 32);
    let [block, outputs] = [0..16, 16..24].map(witness_list);
    let state = gadgets::sha256::initial_state();
    let opcode = format!(
        "BLACKBOX::SHA256_COMPRESSION inputs: {block}, hash_values: {state:?}, outputs: {outputs}"
    );
    check_hash(&opcode, 16, 32);
}

#[test]
fn keccak_matches_noir() {
    let opcode = format!(
        "BLACKBOX::KECCAKF1600 inputs: {}, outputs: {}",
        witness_list(0..25),
        witness_list(25..50)
    );
    check_hash(&opcode, 25, 64);
}

#[test]
fn blake_matches_noir_at_the_ends_of_blocks() {
    for name in ["BLAKE2S", "BLAKE3"] {
        for length in [0, 3, 64, 65] {
            let [inputs, outputs] = [0..length, length..length + 32].map(witness_list);
            check_hash(
                &format!("BLACKBOX::{name} inputs: {inputs}, outputs: {outputs}"),
                length,
                8,
            );
        }
    }
}

#[test]
fn blake3_matches_noir_for_several_chunks() {
    // Constants need no constraints, which keeps this test short.
    for length in [1024, 1025, 3073] {
        let bytes = Vec::from_iter((0..length).map(|i| i % 251));
        let program = program(&format!(
            "BLACKBOX::BLAKE3 inputs: {bytes:?}, outputs: {}",
            witness_list(0..32)
        ));
        assert!(is_satisfied(
            &translated(&program, &solved(&program, &[])).unwrap()
        ));
    }
}

/// Returns the coordinates of a multiple of the generator.
fn point(scalar: impl Into<Scalar>) -> [Fr; 2] {
    let point = (Projective::generator() * scalar.into()).into_affine();
    point.xy().unwrap_or_default().into()
}

const ADD: &str = "BLACKBOX::EMBEDDED_CURVE_ADD input1: [w0, w1], input2: [w2, w3], predicate: w4, outputs: [w5, w6]";
const MULTIPLY: &str = "BLACKBOX::MULTI_SCALAR_MUL points: [w0, w1], scalars: [w2, w3], predicate: w4, outputs: [w5, w6]";

fn operands(first: [Fr; 2], second: [Fr; 2], predicate: u8, result: [Fr; 2]) -> Vec<Fr> {
    [&first[..], &second, &[predicate.into()], &result].concat()
}

#[test]
fn addition_handles_equal_opposite_and_zero_points() {
    for (a, b) in (-2..=2).flat_map(|a| (-2..=2).map(move |b| (a, b))) {
        for sum in -4..=4 {
            let numbers = operands(point(a), point(b), 1, point(sum));
            assert_eq!(accepts(ADD, &numbers), sum == a + b, "{a} + {b}");
        }
        let numbers = operands(point(a), point(b), 1, point(a + b));
        // Each operand is tested for infinity twice. Two more tests compare the coordinates.
        let zeros = [a == 0, a == 0, b == 0, b == 0, a == b || a == -b, a == -b];
        let free = zeros.iter().filter(|is_zero| **is_zero).count();
        assert_no_loose_wire(&translated(&program(ADD), &numbers).unwrap(), free);
    }
    // These two points have opposite y, but different x: the second x is the first times a cube
    // root of 1.
    let [x, y] = point(1);
    let cube_root = ((-Fr::from(3)).sqrt().unwrap() - Fr::one()) / Fr::from(2);
    let inputs = [x, y, x * cube_root, -y, Fr::one()];
    assert!(accepts(ADD, &solved(&program(ADD), &inputs)));
}

#[test]
fn invalid_points_need_a_false_predicate() {
    for opcode in [ADD, MULTIPLY] {
        for invalid in [[3, 4], [3, 0], [0, 4]].map(|point| point.map(Fr::from)) {
            for result in [invalid, point(0)] {
                assert!(!accepts(opcode, &operands(invalid, point(0), 1, result)));
            }
            let large = [-Fr::one(); 2];
            assert!(accepts(opcode, &operands(invalid, large, 0, point(0))));
            // The validator of `acvm` allows any result here, but the VM and the documentation of
            // ACIR say (0, 0).
            let forged = operands(invalid, large, 0, point(1));
            assert!(!is_satisfied(
                &translated(&program(opcode), &forged).unwrap()
            ));
        }
        let not_a_bit = operands(point(0), point(0), 2, point(0));
        assert!(!is_satisfied(
            &translated(&program(opcode), &not_a_bit).unwrap()
        ));
    }
}

fn halves(scalar: &BigUint) -> [Fr; 2] {
    let half = BigUint::from(1_u8) << 128;
    [scalar % &half, scalar / &half].map(Fr::from)
}

#[test]
fn multiplication_is_right_for_extreme_scalars() {
    let order = BigUint::from(Scalar::MODULUS);
    let power = |exponent: u32| BigUint::from(1_u8) << exponent;
    let mut scalars = Vec::from_iter([0_u8, 1, 2, 3].map(BigUint::from));
    scalars.extend([1_u8, 2].map(|less| &order - less));
    scalars.extend([power(128), power(253), power(253) - 1_u8, &order / 3_u8]);
    // For these scalars, the last but one addition is a doubling.
    scalars.extend([power(254) - &order, power(254) - &order - 1_u8]);
    let [x, y] = point(5);
    let constant = MULTIPLY.replace("[w0, w1]", &format!("[{x}, {y}]"));
    for scalar in scalars {
        for (opcode, base) in [(MULTIPLY, 5), (MULTIPLY, 0), (&constant, 5)] {
            let product = Scalar::from(scalar.clone()) * Scalar::from(base);
            let with = |result| operands(point(base), halves(&scalar), 1, point(result));
            assert!(accepts(opcode, &with(product)), "{scalar}");
            assert!(!accepts(opcode, &with(product + Scalar::one())), "{scalar}");
        }
    }
    let numbers = operands(point(5), halves(&(&order / 3_u8)), 1, point(0));
    let numbers = solved(&program(MULTIPLY), &numbers[..5]);
    let is_odd = (&order / 3_u8).bit(0);
    assert_no_loose_wire(
        &translated(&program(MULTIPLY), &numbers).unwrap(),
        usize::from(is_odd),
    );
}

#[test]
fn scalars_need_no_separate_range() {
    let order = halves(&Scalar::MODULUS.into());
    assert!(!accepts(MULTIPLY, &operands(point(1), order, 1, point(0))));
    assert!(!accepts(MULTIPLY, &operands(point(0), order, 1, point(0))));
    let long_half = [Fr::from(2).pow([128]), Fr::zero()];
    let result = point(Scalar::from(2).pow([128]));
    assert!(!accepts(
        MULTIPLY,
        &operands(point(1), long_half, 1, result)
    ));
}

#[test]
fn products_that_cancel_give_infinity() {
    let opcode = "BLACKBOX::MULTI_SCALAR_MUL points: [w0, w1, w2, w3], scalars: [6, 0, 4, 0], predicate: 1, outputs: [w4, w5]";
    assert!(accepts(opcode, &[point(2), point(-3), point(0)].concat()));
    assert!(accepts(opcode, &[point(2), point(3), point(24)].concat()));
}

#[test]
fn other_opcodes_are_refused_by_name() {
    let [key, signature] = [0..32, 0..64].map(witness_list);
    let ecdsa = format!(
        "public_key_x: {key}, public_key_y: {key}, signature: {signature}, hashed_message: {key}, predicate: 1, output: w99"
    );
    let block = witness_list(0..16);
    let recursion = "verification_key: [w0], proof: [w1], public_inputs: [w2], key_hash: w3, proof_type: 4, predicate: 1";
    let cases = [
        (
            format!("BLACKBOX::ECDSA_SECP256R1 {ecdsa}"),
            "`ecdsa_secp256r1` is not",
        ),
        (
            format!(
                "BLACKBOX::AES128_ENCRYPT inputs: {block}, iv: {block}, key: {block}, outputs: {block}"
            ),
            "`aes128_encrypt` is not",
        ),
        (
            format!("BLACKBOX::RECURSIVE_AGGREGATION {recursion}"),
            "`recursive_aggregation` is not",
        ),
        (
            "BLACKBOX::POSEIDON2_PERMUTATION inputs: [w0], outputs: [w1]".into(),
            "four elements",
        ),
        (
            "BLACKBOX::AND lhs: w0, rhs: w1, output: w2, bits: 254".into(),
            "254 bits",
        ),
        ("INIT CALLDATA 0 b0 = [w0]".into(), "data bus"),
        (
            "CALL func: 1, predicate: w0, inputs: [], outputs: []".into(),
            "remove `#[fold]`",
        ),
        (
            "CALL func: 1, predicate: 1, inputs: [], outputs: []".into(),
            "is missing",
        ),
        (
            "CALL func: 0, predicate: 1, inputs: [], outputs: []".into(),
            "calls itself",
        ),
        (
            "BRILLIG CALL func: 0, predicate: 1, inputs: [], outputs: []".into(),
            "does not exist",
        ),
        ("READ w1 = b0[w0]".into(), "does not exist"),
        ("INIT b0 = [w0]\nINIT b0 = [w0]".into(), "twice"),
    ];
    for (opcode, expected) in cases {
        let error = translated(&program(&opcode), &[]).err().unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
