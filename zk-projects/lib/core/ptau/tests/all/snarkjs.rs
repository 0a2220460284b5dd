//! A ceremony with contributions of both snarkjs and this crate. Without Node or `npm ci` in
//! `zk-projects`, the test prints that it was skipped.

use ptau::ceremony::Quiet;
use ptau::{Powers, Ptau, powers};

use crate::common::snarkjs::Snarkjs;
use crate::common::{prepared, seeded, verified};

const VALUE: [u8; 4] = [0xca, 0xfe, 0xba, 0xbe];

/// Reads powers of tau from the file `from`, changes them, and writes them to the file `to`.
fn change_powers(snarkjs: &Snarkjs, from: &str, to: &str, change: impl FnOnce(&mut Powers)) {
    let mut powers = Ptau::parse(&snarkjs.read(from)).unwrap().powers().unwrap();
    change(&mut powers);
    ptau::write(&powers, &mut snarkjs.create(to)).unwrap();
}

#[test]
fn snarkjs_and_keyproof_can_contribute_to_the_same_powers() {
    let Some(snarkjs) = Snarkjs::installed() else {
        return;
    };
    ptau::write(&powers::new(4).unwrap(), &mut snarkjs.create("0.ptau")).unwrap();
    change_powers(&snarkjs, "0.ptau", "1.ptau", |powers| {
        powers::contribute(powers, Some("ours"), &mut seeded(1), &Quiet).unwrap();
    });
    snarkjs.succeeds("powersoftau contribute 1.ptau 2.ptau -n=theirs -e=of-a-test");
    let mut response = [0; 64];
    change_powers(&snarkjs, "2.ptau", "3.ptau", |powers| {
        response = powers::beacon(powers, Some("ours"), &VALUE, 10, &Quiet).unwrap();
    });
    snarkjs.succeeds("powersoftau beacon 3.ptau 4.ptau cafebabe 10 -n=theirs");

    snarkjs.succeeds("powersoftau prepare phase2 4.ptau 5.ptau");
    let ours = prepared(&snarkjs.read("4.ptau"));
    assert!(ours == snarkjs.read("5.ptau"));
    assert_eq!(verified(&ours), Ok(()));
    let command = "powersoftau verify 5.ptau";
    snarkjs.accepts(command, "Powers of Tau Ok!", &response);
}

#[test]
fn challenges_and_responses_are_exchanged_with_snarkjs() {
    let Some(snarkjs) = Snarkjs::installed() else {
        return;
    };
    let first = powers::new(2).unwrap();
    powers::export_challenge(&first, &mut snarkjs.create("challenge-1")).unwrap();
    snarkjs.succeeds("powersoftau challenge contribute bn128 challenge-1 response-1 -e=of-a-test");
    let response = snarkjs.read("response-1");
    let (second, _) =
        powers::import_response(first, &response, None, &mut seeded(1), &Quiet).unwrap();
    ptau::write(&second, &mut snarkjs.create("1.ptau")).unwrap();

    snarkjs.succeeds("powersoftau export challenge 1.ptau challenge-2");
    let mut challenge = Vec::new();
    powers::export_challenge(&second, &mut challenge).unwrap();
    assert!(challenge == snarkjs.read("challenge-2"));
    let out = &mut snarkjs.create("response-2");
    let hash = powers::contribute_challenge(&challenge, out, &mut seeded(2), &Quiet).unwrap();
    snarkjs.succeeds("powersoftau import response 1.ptau response-2 2.ptau");
    snarkjs.accepts("powersoftau verify 2.ptau", "Powers of Tau Ok!", &hash);
    assert_eq!(verified(&snarkjs.read("2.ptau")), Ok(()));
}
