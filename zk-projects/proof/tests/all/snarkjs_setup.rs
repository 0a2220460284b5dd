//! A key with contributions of both snarkjs and this crate.

use proof::files::zkey;
use proof::key::ProvingKey;
use proof::setup::{circuit, contribute, verify};
use ptau::Ptau;
use ptau::ceremony::Quiet;

use crate::ceremony::seeded;
use crate::common::{constraints, golden, powers_of_tau};
use crate::snarkjs_program::Snarkjs;

const CIRCUIT: &str = "ranges";
const BEACON_VALUE: [u8; 4] = [0xca, 0xfe, 0xba, 0xbe];

fn read_key(snarkjs: &Snarkjs, file: &str) -> ProvingKey {
    zkey::read(&snarkjs.read(file)).unwrap()
}

/// Reads a key from the file `from`, changes it, and writes it to the file `to`.
fn change_key(snarkjs: &Snarkjs, from: &str, to: &str, change: impl FnOnce(&mut ProvingKey)) {
    let mut key = read_key(snarkjs, from);
    change(&mut key);
    zkey::write(&key, &mut snarkjs.create(to)).unwrap();
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_and_keyproof_can_contribute_to_the_same_key() {
    let snarkjs = Snarkjs::installed();
    let r1cs = constraints(CIRCUIT);
    let ptau = powers_of_tau();
    snarkjs.write("c.r1cs", golden(CIRCUIT, "circuit.r1cs"));
    snarkjs.write("p.ptau", &ptau);
    let ptau = Ptau::parse(&ptau).unwrap();
    snarkjs.succeeds("groth16 setup c.r1cs p.ptau 0.zkey");
    let fresh = read_key(&snarkjs, "0.zkey");
    assert_eq!(circuit::initial_zkey(&r1cs, &ptau), Ok(fresh));

    let mut hash = [0; 64];
    change_key(&snarkjs, "0.zkey", "1.zkey", |key| {
        hash = contribute::contribute(key, Some("ours"), &mut seeded(1)).unwrap();
    });
    snarkjs.succeeds("zkey contribute 1.zkey 2.zkey -n=theirs -e=of-a-test");
    change_key(&snarkjs, "2.zkey", "3.zkey", |key| {
        contribute::beacon(key, Some("ours"), &BEACON_VALUE, 10, &Quiet).unwrap();
    });
    snarkjs.succeeds("zkey beacon 3.zkey 4.zkey cafebabe 10 -n=theirs");

    let key = read_key(&snarkjs, "4.zkey");
    let verdict = verify::verify(&key, &r1cs, &ptau, &mut seeded(2), &Quiet);
    assert_eq!(verdict, Ok(()));
    let command = "zkey verify c.r1cs p.ptau 4.zkey";
    snarkjs.accepts(command, "ZKey Ok!", &hash);
    // Check that snarkjs and this crate refuse the same changed key.
    change_key(&snarkjs, "4.zkey", "changed.zkey", |key| {
        key.l_g1[0] = key.h_g1[0];
    });
    let changed = read_key(&snarkjs, "changed.zkey");
    assert!(verify::verify(&changed, &r1cs, &ptau, &mut seeded(3), &Quiet).is_err());
    let refused = snarkjs.run("zkey verify c.r1cs p.ptau changed.zkey");
    assert!(!refused.status.success());
}
