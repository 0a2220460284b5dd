//! Powers of tau compared with files of snarkjs. `tests/golden/README.md` describes how they were
//! created.

use std::fs;
use std::path::Path;

use ptau::ceremony::Quiet;
use ptau::powers::{self, InvalidPowers};

use super::E;
use super::common::{GOLDEN, Ptau, file_of, prepared, seeded, verify_file};

/// Reads a golden file.
pub(crate) fn golden(file: &str) -> Vec<u8> {
    fs::read(Path::new(GOLDEN).join(file)).unwrap()
}

#[test]
fn new_powers_match_snarkjs_byte_for_byte() {
    assert_eq!(file_of(&powers::new::<E>(2).unwrap()), golden("new.ptau"));
}

#[test]
fn beacon_contribution_to_powers_of_tau_matches_snarkjs() {
    let contributed = golden("contributed.ptau");
    let mut ours = Ptau::parse(&contributed).unwrap().powers().unwrap();
    let value: Vec<u8> = (1..=32).collect();
    let response = powers::beacon(&mut ours, Some("beacon"), &value, 10, &Quiet).unwrap();
    let beacon = golden("beacon.ptau");
    let theirs = Ptau::parse(&beacon).unwrap();
    let last = theirs.contributions().last().unwrap();
    assert_eq!(powers::response_hash(last), Some(response));
    // snarkjs leaves old bytes in the unused part of the hash state's block. They do not affect any
    // hash.
    ours.contributions.last_mut().unwrap().response_state = last.response_state;
    assert!(file_of(&ours) == beacon);
}

#[test]
fn prepared_powers_match_snarkjs_byte_for_byte() {
    assert!(prepared(&golden("beacon.ptau")) == golden("prepared.ptau"));
    // Preparing a prepared file again changes nothing.
    assert!(prepared(&golden("final.ptau")) == golden("final.ptau"));
}

#[test]
fn powers_of_tau_created_by_snarkjs_are_accepted() {
    for file in ["contributed.ptau", "beacon.ptau", "prepared.ptau"] {
        assert_eq!(verify_file(&golden(file)), Ok(()), "{file}");
    }
    assert_eq!(verify_file(&golden("final.ptau")), Ok(()));
    assert_eq!(
        verify_file(&golden("new.ptau")),
        Err(InvalidPowers::NoContribution)
    );
}

#[test]
fn our_contribution_to_powers_created_by_snarkjs_is_accepted() {
    let contributed = golden("contributed.ptau");
    let theirs = Ptau::parse(&contributed).unwrap().powers().unwrap();
    for mut powers in [powers::new::<E>(3).unwrap(), theirs] {
        powers::contribute(&mut powers, Some("Ärmel 🔑"), &mut seeded(2), &Quiet).unwrap();
        powers::contribute(&mut powers, None, &mut seeded(3), &Quiet).unwrap();
        powers::beacon(&mut powers, None, &[7], 11, &Quiet).unwrap();
        assert_eq!(verify_file(&prepared(&file_of(&powers))), Ok(()));
    }
}
