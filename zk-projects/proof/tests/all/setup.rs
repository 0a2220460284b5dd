//! Keys compared with files of snarkjs. `tests/golden/README.md` describes how they were created.

use proof::files::zkey;
use proof::setup::circuit::initial_zkey;
use proof::setup::contribute;
use ptau::ceremony::Quiet;

use super::E;
use super::ceremony::Ptau;
use super::common::{CIRCUITS, constraints, golden, powers_of_tau};

#[test]
fn new_key_matches_snarkjs_byte_for_byte() {
    let ptau = powers_of_tau();
    let ptau = Ptau::parse(&ptau).unwrap();
    for circuit in CIRCUITS {
        let mut written = Vec::new();
        zkey::write(
            &initial_zkey(&constraints(circuit), &ptau).unwrap(),
            &mut written,
        )
        .unwrap();
        assert!(written == golden(circuit, "fresh.zkey"), "{circuit}");
    }
}

#[test]
fn beacon_contribution_to_a_key_matches_snarkjs() {
    let value: Vec<u8> = (1..=32).collect();
    for circuit in CIRCUITS {
        let mut key = zkey::read_for::<E>(&golden(circuit, "contributed.zkey")).unwrap();
        contribute::beacon(&mut key, Some("beacon"), &value, 10, &Quiet).unwrap();
        let mut written = Vec::new();
        zkey::write(&key, &mut written).unwrap();
        assert!(written == golden(circuit, "final.zkey"), "{circuit}");
    }
}
