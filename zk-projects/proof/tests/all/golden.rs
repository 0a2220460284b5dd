//! Files of circom and snarkjs that are read and written again. `tests/golden/README.md` describes
//! how they were created.

use proof::files::{json, r1cs, wtns, zkey};
use ptau::source::Source;

use super::E;
use super::ceremony::Fr;
use super::common::{CIRCUITS, constraints, golden, key};

fn written(write: impl FnOnce(&mut Vec<u8>) -> std::io::Result<()>) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out).unwrap();
    out
}

#[test]
fn circom_r1cs_files_round_trip_byte_for_byte() {
    for circuit in CIRCUITS {
        let bytes = golden(circuit, "circuit.r1cs");
        let (system, labels) = r1cs::read_for::<E>(&bytes).unwrap();
        let again = written(|out| r1cs::write(&system, &labels, out));
        assert_eq!(again, bytes, "{circuit}");
    }
}

#[test]
fn label_count_includes_signals_that_circom_removed() {
    let (system, labels) = r1cs::read_for::<E>(&golden("ranges", "circuit.r1cs")).unwrap();
    assert_eq!((system.wires, system.constraints()), (22, 20));
    assert_eq!((system.public_outputs, system.public_inputs), (1, 1));
    assert_eq!(system.private_inputs, 2);
    assert_eq!(labels.total, 24);
    assert_ne!(labels, r1cs::Labels::identity(&system));
}

#[test]
fn circom_witnesses_are_valid_and_round_trip_byte_for_byte() {
    for circuit in CIRCUITS {
        let bytes = golden(circuit, "witness.wtns");
        let wires = wtns::read_for::<Fr>(&bytes).unwrap();
        let unsatisfied = constraints(circuit).first_unsatisfied(&wires);
        assert_eq!(unsatisfied, None, "{circuit}");
        assert_eq!(written(|out| wtns::write(&wires, out)), bytes, "{circuit}");
    }
    let wires = wtns::read_for::<Fr>(&golden("multiplier", "witness.wtns")).unwrap();
    assert_eq!(wires, [1, 33, 3, 11].map(Fr::from));
}

#[test]
fn snarkjs_keys_round_trip_byte_for_byte() {
    for circuit in CIRCUITS {
        for file in ["fresh.zkey", "contributed.zkey", "final.zkey"] {
            let bytes = golden(circuit, file);
            let key = zkey::read_for::<E>(&bytes).unwrap();
            let again = written(|out| zkey::write(&key, out));
            assert_eq!(again, bytes, "{circuit}/{file}");
        }
    }
}

#[test]
fn contributions_to_a_key_are_read_with_names_and_kinds() {
    let contributions = key("ranges").ceremony.contributions.into_iter();
    let sources: Vec<Source> = contributions.map(|it| it.source).collect();
    let value: Vec<u8> = (1..=32).collect();
    assert_eq!(
        sources,
        [
            Source::Person {
                name: Some("Ärmel 🔑".to_owned())
            },
            Source::Beacon {
                name: Some("beacon".to_owned()),
                iterations_log2: 10,
                value
            },
        ]
    );
    let fresh = zkey::read_for::<E>(&golden("ranges", "fresh.zkey")).unwrap();
    assert_eq!(fresh.ceremony.contributions, []);
}

#[test]
fn snarkjs_json_round_trips_byte_for_byte() {
    for circuit in CIRCUITS {
        let text = |file| String::from_utf8(golden(circuit, file)).unwrap();
        let proof = text("proof.json");
        let again = json::write_proof(&json::read_proof_for::<E>(proof.as_bytes()).unwrap());
        assert_eq!(again, proof, "{circuit}");
        let public = text("public.json");
        let again = json::write_public(&json::read_public_for::<Fr>(public.as_bytes()).unwrap());
        assert_eq!(again, public, "{circuit}");
        let document = text("verification_key.json");
        let verifying = json::read_verifying_key_for::<E>(document.as_bytes()).unwrap();
        let again = json::write_verifying_key(&verifying).unwrap();
        assert_eq!(again, document, "{circuit}");
        assert_eq!(verifying, key(circuit).verifying, "{circuit}");
    }
}
