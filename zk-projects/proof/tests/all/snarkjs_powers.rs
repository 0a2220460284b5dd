//! A ceremony with contributions of both snarkjs and `ptau`.

use ptau::ceremony::Quiet;
use ptau::{Powers, Ptau, powers};

use crate::ceremony::{prepared, seeded, verify_file};
use crate::snarkjs_program::Snarkjs;

const BEACON_VALUE: [u8; 4] = [0xca, 0xfe, 0xba, 0xbe];

/// Reads powers of tau from the file `from`, changes them, and writes them to the file `to`.
fn change_powers(snarkjs: &Snarkjs, from: &str, to: &str, change: impl FnOnce(&mut Powers)) {
    let mut powers = Ptau::parse(&snarkjs.read(from)).unwrap().powers().unwrap();
    change(&mut powers);
    ptau::write(&powers, &mut snarkjs.create(to)).unwrap();
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_and_keyproof_can_contribute_to_the_same_powers() {
    let snarkjs = Snarkjs::installed();
    ptau::write(
        &powers::new::<proof::Bn254>(4).unwrap(),
        &mut snarkjs.create("0.ptau"),
    )
    .unwrap();
    change_powers(&snarkjs, "0.ptau", "1.ptau", |powers| {
        powers::contribute(powers, Some("ours"), &mut seeded(1), &Quiet).unwrap();
    });
    snarkjs.succeeds("powersoftau contribute 1.ptau 2.ptau -n=theirs -e=of-a-test");
    let mut response = [0; 64];
    change_powers(&snarkjs, "2.ptau", "3.ptau", |powers| {
        response = powers::beacon(powers, Some("ours"), &BEACON_VALUE, 10, &Quiet).unwrap();
    });
    snarkjs.succeeds("powersoftau beacon 3.ptau 4.ptau cafebabe 10 -n=theirs");

    snarkjs.succeeds("powersoftau prepare phase2 4.ptau 5.ptau");
    let ours = prepared(&snarkjs.read("4.ptau"));
    assert!(ours == snarkjs.read("5.ptau"));
    assert_eq!(verify_file(&ours), Ok(()));
    let command = "powersoftau verify 5.ptau";
    snarkjs.accepts(command, "Powers of Tau Ok!", &response);
}
