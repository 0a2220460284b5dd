//! Checks that must pass for any bytes. The fuzz targets and `tests/hostile_bytes.rs` use them.
//!
//! A reader accepts or refuses the bytes without a panic. If it accepts them, the content is
//! written and read again without a difference.

#![allow(dead_code, reason = "each fuzz target uses its own part")]

use proof::files::{curve_of, json, r1cs, wtns, zkey};
use proof::prove::Prover;
use proof::verify::Verifier;
use proof::{Curve, CurveName, with_curve};

/// Calls a check with the curve that the data names.
macro_rules! checks {
    ($($name:ident => $check:ident),*) => {$(
        pub(crate) fn $name(data: &[u8]) {
            with_curve!(curve_of(data).unwrap_or(CurveName::Bn254), E => $check::<E>(data));
        }
    )*};
}

checks!(r1cs => check_r1cs, wtns => check_wtns, zkey => check_zkey, ptau => check_ptau, json => check_json);

/// Reads `data` as a constraint system.
fn check_r1cs<E: Curve>(data: &[u8]) {
    let Ok((system, labels)) = r1cs::read_for::<E>(data) else {
        return;
    };
    let mut out = Vec::new();
    r1cs::write(&system, &labels, &mut out).expect("writing to memory does not fail");
    assert_eq!(r1cs::read_for::<E>(&out), Ok((system.clone(), labels)));
    assert!(
        out.len() <= data.len(),
        "the written file is longer than the original"
    );
    let _digest = system.digest();
}

/// Reads `data` as a witness.
fn check_wtns<E: Curve>(data: &[u8]) {
    let Ok(wires) = wtns::read_for::<E::Fr>(data) else {
        return;
    };
    let mut out = Vec::new();
    wtns::write(&wires, &mut out).expect("writing to memory does not fail");
    assert_eq!(wtns::read_for::<E::Fr>(&out), Ok(wires));
}

/// Reads `data` as a proving key and creates a verifier and a prover from the key. No step may
/// panic.
fn check_zkey<E: Curve>(data: &[u8]) {
    let Ok(key) = zkey::read_for::<E>(data) else {
        return;
    };
    if let Ok(key) = zkey::read(data) {
        assert_eq!(zkey::read_verifying_key(data), Ok(key.verifying));
    }

    let mut out = Vec::new();
    zkey::write(&key, &mut out).expect("names from a file fit into a file");
    assert_eq!(zkey::read_for::<E>(&out).as_ref(), Ok(&key));
    let _refused = Verifier::new(key.verifying.clone());
    let _refused = Prover::new(key);
}

/// Reads `data` as powers of tau.
fn check_ptau<E: Curve>(data: &[u8]) {
    let Ok(file) = ptau::Ptau::<E>::parse(data) else {
        return;
    };
    let Ok(powers) = file.powers() else { return };
    let mut out = Vec::new();
    ptau::write(&powers, &mut out).expect("names from a file fit into a file");
    let again = ptau::Ptau::<E>::parse(&out).and_then(|file| file.powers());
    assert_eq!(again, Ok(powers));
}

/// Reads `data` as each of snarkjs' JSON documents.
fn check_json<E: Curve>(data: &[u8]) {
    if let Ok(proof) = json::read_proof_for::<E>(data) {
        assert_eq!(
            json::read_proof_for::<E>(json::write_proof(&proof).as_bytes()),
            Ok(proof)
        );
    }
    if let Ok(inputs) = json::read_public_for::<E::Fr>(data) {
        assert_eq!(
            json::read_public_for::<E::Fr>(json::write_public(&inputs).as_bytes()),
            Ok(inputs)
        );
    }
    if let Ok(key) = json::read_verifying_key_for::<E>(data)
        && let Ok(text) = json::write_verifying_key(&key)
    {
        assert_eq!(json::read_verifying_key_for::<E>(text.as_bytes()), Ok(key));
    }
}
