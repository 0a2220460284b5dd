//! Files of one curve are recognised, and refused by the readers of the other.

use proof::CurveName;
use proof::files::{curve_of, json, r1cs, wtns, zkey};

use crate::{bls12_381, bn254};

#[test]
fn each_file_tells_its_curve() {
    for file in [
        "circuit.r1cs",
        "witness.wtns",
        "final.zkey",
        "proof.json",
        "verification_key.json",
    ] {
        let curve = |golden: fn(&str, &str) -> Vec<u8>| curve_of(&golden("ranges", file));
        assert_eq!(
            curve(bn254::common::golden),
            Some(CurveName::Bn254),
            "{file}"
        );
        assert_eq!(
            curve(bls12_381::common::golden),
            Some(CurveName::Bls12_381),
            "{file}"
        );
    }
    let powers = bls12_381::common::powers_of_tau();
    assert_eq!(curve_of(&powers), Some(CurveName::Bls12_381));
    assert_eq!(curve_of(&powers[..100]), None);
}

/// rapidsnark writes such proofs.
#[test]
fn proof_without_the_name_of_its_curve_is_recognised_by_its_numbers() {
    for (bytes, curve) in [
        (
            bn254::common::golden("ranges", "proof.json"),
            CurveName::Bn254,
        ),
        (
            bls12_381::common::golden("ranges", "proof.json"),
            CurveName::Bls12_381,
        ),
    ] {
        let mut proof: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        proof.as_object_mut().unwrap().remove("curve").unwrap();
        assert_eq!(curve_of(proof.to_string().as_bytes()), Some(curve));
        assert_eq!(curve_of(&bytes[..300]), Some(curve), "cut off");
    }
}

#[test]
fn file_of_the_other_curve_is_refused_by_name() {
    let file = |name| bls12_381::common::golden("ranges", name);
    for error in [
        r1cs::read(&file("circuit.r1cs")).unwrap_err().problem,
        wtns::read(&file("witness.wtns")).unwrap_err().problem,
        zkey::read(&file("final.zkey")).unwrap_err().problem,
        json::read_proof(&file("proof.json")).unwrap_err().problem,
        json::read_verifying_key(&file("verification_key.json"))
            .unwrap_err()
            .problem,
    ] {
        assert!(
            error.starts_with("the file is for BLS12-381, but must be for BN254"),
            "{error}"
        );
    }
}
