//! The SHA-256 circuit compared with crate `sha2`, and invalid values that it must refuse.

use crate::common::{Solved, solve};
use ark_bn254::Fr;
use gadgets::prelude::*;
use gadgets::sha256::{digest, hash_variables};
use proptest::prelude::*;

fn words(bytes: &[u8]) -> Vec<u32> {
    let words = bytes.chunks_exact(4).map(|word| word.try_into().unwrap());
    words.map(u32::from_be_bytes).collect()
}

pub(crate) fn solved(bytes: &[u8]) -> Solved<Vec<UInt32<Fr>>> {
    solve(|cs| hash_variables(&Vec::new_witness(cs.clone(), || Ok(words(bytes)))?))
}

/// Test vectors of NIST (CAVP, file `SHA256ShortMsg.rsp`) for messages of 0, 4 and 64 bytes.
#[test]
fn sha256_matches_published_vectors() {
    for (message, expected) in [
        (
            "",
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        ),
        (
            "74ba2521",
            "b16aa56be3880d18cd41e68384cf1ec8c17680c45a02b1575dc1518923ae8b0e",
        ),
        (
            "5a86b737eaea8ee976a0a24da63e7ed7eefad18a101c1211e2b3650c5187c2a8a650547208251f6d4237e661c7bf4c77f335390394c37fa1a9f9be836ac28509",
            "42e61e174fbb3897d6dd6cef3dd2802fe67b331953b06114a65c772859dfc1aa",
        ),
    ] {
        let message: Vec<u8> = (0..message.len() / 2)
            .map(|at| u8::from_str_radix(&message[2 * at..][..2], 16).unwrap())
            .collect();
        let native: String = digest(&message)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert_eq!(native, expected);
        let solved = solved(&message);
        assert_eq!(solved.result.value().unwrap(), words(&digest(&message)));
        assert_eq!(solved.unsatisfied(), None);
    }
}

/// If the message is a constant, the circuit computes the same hash without constraints.
#[test]
fn sha256_of_a_constant_needs_no_constraints() {
    let message = [0x1234_5678; 20];
    let solved = solve(|_| hash_variables(&message.map(UInt32::constant)));
    assert_eq!(solved.constraints.len(), 0);
    let bytes: Vec<u8> = message.iter().flat_map(|word| word.to_be_bytes()).collect();
    assert_eq!(solved.result.value().unwrap(), words(&digest(&bytes)));
}

/// Tests wires from all parts of the circuit. The constraints allow only one value for each wire.
#[test]
fn changing_any_single_sha256_wire_is_refused() {
    let solved = solved(&[0xa5; 64]);
    let step = solved.wires.len() / 31;
    for wire in (1..solved.wires.len()).step_by(step) {
        assert!(solved.unsatisfied_with(wire).is_some(), "wire {wire}");
    }
}

/// The invalid bits (2, 0) have the same weighted sum as the valid bits (0, 1). Only the bit
/// constraint can refuse them.
#[test]
fn message_bit_with_the_value_two_is_refused() {
    let solved = solve(|cs| UInt32::new_witness(cs.clone(), || Ok(4)));
    assert_eq!(solved.unsatisfied(), None);
    let mut wires = solved.wires.clone();
    (wires[2], wires[3]) = (Fr::from(2), Fr::from(0));
    assert!(solved.with(wires).unsatisfied().is_some());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3))]

    #[test]
    fn sha256_circuit_matches_native_code(message in prop::collection::vec(any::<u32>(), 0..24)) {
        let bytes: Vec<u8> = message.iter().flat_map(|word| word.to_be_bytes()).collect();
        let solved = solved(&bytes);
        prop_assert_eq!(&solved.result.value().unwrap(), &words(&digest(&bytes)));
        prop_assert_eq!(solved.unsatisfied(), None);
    }
}
