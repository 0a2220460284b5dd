//! The real aggregates and recursive proofs that `long-run.sh` has created.

use std::fs;
use std::path::{Path, PathBuf};

use alloy_primitives::{Bytes, U256};
use ark_bn254::Fr;
use ark_ff::{Field, PrimeField};
use serde_json::{Value, json};
use smart_contracts::words::word;
use test_support::Anvil;
use zk_prove_halo2::contract::{self, Deployed};
use zk_prove_halo2::outer::{self, Key};
use zk_prove_halo2::recursion::{self, Previous};
use zk_prove_halo2::snark::ACCUMULATOR_LIMBS;
use zk_prove_halo2::{Proof, aggregation, scalar};

use crate::cli::run;

const R: U256 = U256::from_limbs(Fr::MODULUS.0);
const VALID: [(&str, &str); 2] = [("aggregation", "all"), ("recursion", "step-3")];

pub(crate) fn stored(kind: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/stored")
        .join(kind)
}

fn read(kind: &str, name: &str) -> (Key, Proof) {
    let directory = stored(kind);
    let protocol = format!("halo2-{kind}");
    let key = Key::load(&directory.join("keys"), &protocol).unwrap();
    (key, Proof::read(&directory.join(name), &protocol).unwrap())
}

/// Adds `amount` to the big-endian word that begins at the byte `at`.
fn add_to_word(bytes: &[u8], at: usize, amount: U256) -> Vec<u8> {
    let sum = U256::from_be_slice(&bytes[at..at + 32]) + amount;
    [&bytes[..at], &sum.to_be_bytes::<32>(), &bytes[at + 32..]].concat()
}

#[test]
fn three_steps_verify_and_have_one_size() {
    let mut state = vec![Fr::from(0); recursion::STATE];
    for (name, amount) in [("step-1", 5), ("step-2", 7), ("step-3", 30)] {
        let (key, proof) = read("recursion", name);
        key.verify(&proof).unwrap();
        state = recursion::next(&state, amount);
        assert_eq!((&proof.public, proof.bytes.len()), (&state, 2912));
    }
}

/// The forged aggregate contains a proof of another circuit. The forged chain has a false first
/// step.
#[test]
fn valid_proof_of_a_false_proof_is_refused() {
    for (kind, _) in VALID {
        let (key, proof) = read(kind, "forged");
        let error = key.verify(&proof).unwrap_err().to_string();
        assert!(error.contains("the accumulator is false"), "{error}");
    }
}

#[test]
fn next_step_inherits_a_false_accumulator() {
    for (name, valid) in [("step-3", true), ("forged", false)] {
        let (key, proof) = read("recursion", name);
        let previous = Previous::new(&key, &proof).unwrap();
        let mut builder = key.shape.builder();
        recursion::circuit(&mut builder, &previous, 1.into()).unwrap();

        let instance = outer::instance(&builder);
        assert_eq!(key.check_accumulator(&instance).is_ok(), valid);
        let state = recursion::next(&proof.public, 1).into_iter().map(scalar);
        assert!(instance.starts_with(&state.collect::<Vec<_>>()));
    }
}

#[test]
fn changed_inputs_proofs_and_keys_are_refused() {
    for (kind, name) in VALID {
        let (key, proof) = read(kind, name);
        key.verify(&proof).unwrap();
        let refuse = |change: &dyn Fn(&mut Key, &mut Proof)| {
            let mut key = key.clone();
            let mut proof = proof.clone();
            change(&mut key, &mut proof);
            assert!(key.verify(&proof).is_err(), "{kind}: {proof:?}");
        };

        for input in 0..proof.public.len() {
            refuse(&|_, proof| proof.public[input] += Fr::ONE);
        }
        for byte in (31..proof.bytes.len()).step_by(250) {
            refuse(&|_, proof| proof.bytes[byte] ^= 1);
        }
        refuse(&|_, proof| proof.bytes = add_to_word(&proof.bytes, 0, R));
        refuse(&|_, proof| *proof.bytes.last_mut().unwrap() ^= 0x80);
        refuse(&|_, proof| proof.bytes.fill(0));
        refuse(&|_, proof| proof.bytes.push(0));
        refuse(&|_, proof| proof.public.clear());

        refuse(&|key, _| key.digest = 1.into());
        refuse(&|key, _| key.commitments.swap(0, 1));
        refuse(&|key, _| key.commitments.clear());
    }
}

#[test]
fn command_refuses_an_input_plus_r() {
    let directory = tempfile::tempdir().unwrap();
    for (kind, name) in VALID {
        let verify = format!("{kind} verify --keys keys --proof {name}/proof.json --public");
        let verdict = run(&stored(kind), &format!("{verify} {name}/public.json")).unwrap();
        assert!(verdict.contains("accepted") && verdict.contains("insecure"));

        let mut public: Vec<_> = read(kind, name).1.public.into_iter().map(word).collect();
        public[1] += R;
        let file = directory.path().join("large.json");
        fs::write(
            &file,
            Value::from_iter(public.iter().map(U256::to_string)).to_string(),
        )
        .unwrap();
        let error = run(&stored(kind), &format!("{verify} {}", file.display())).unwrap_err();
        assert!(error.contains("large.json"), "{error}");
    }
}

/// The directory has no proving key, so the command cannot prove a step again.
#[test]
fn finished_steps_are_kept_and_never_overwritten() {
    let prove = |rest| {
        run(
            &stored("recursion"),
            &format!("recursion prove --keys keys --out . {rest}"),
        )
    };
    for rest in ["5 7 30", "--previous step-2 30"] {
        assert!(prove(rest).unwrap().contains("after step 3 is 42"));
    }
    assert!(prove("5 8").unwrap_err().contains("not overwritten"));
    assert!(
        prove("--previous forged 1")
            .unwrap_err()
            .contains("is refused")
    );
}

#[test]
#[ignore = "needs anvil and solc"]
fn contract_accepts_only_the_valid_aggregate() {
    let compiler = contract::compiler().unwrap();
    let (key, proof) = read("aggregation", "all");
    let (_, forged) = read("aggregation", "forged");
    let code = contract::compile(compiler, &aggregation::contract(&key).unwrap()).unwrap();

    let [valid, forged] = [&proof, &forged].map(|it| contract::calldata(&it.public, &it.bytes));
    // The first limb follows the selector, two offsets and the length of the proof.
    let limb = 4 + 3 * 32;
    let input = valid.len() - 32;
    let wrong = [
        (forged, "ProofRejected"),
        (add_to_word(&valid, input, U256::ONE), "ProofRejected"),
        (add_to_word(&valid, limb, U256::ONE), "ProofRejected"),
        (add_to_word(&valid, input, R), "NotInField"),
        (add_to_word(&valid, limb, R), "NotInField"),
    ];

    let mut local = Deployed::new(&code).unwrap();
    assert!(
        local.code_bytes()
            <= key
                .shape
                .contract_bytes(proof.public.len() + ACCUMULATOR_LIMBS)
    );
    // Four proofs cost less than two single ones.
    assert!(proof.public.len() == 16 && local.call(&valid).unwrap() < 2 * 380_000);
    for (calldata, name) in &wrong {
        let error = local.call(calldata).unwrap_err().to_string();
        assert!(error.contains(name), "{error}");
    }

    let anvil = Anvil::start(&[]);
    let from = &anvil.rpc("eth_accounts", json!([]))[0];
    let send = |to: &Value, data: Vec<u8>| {
        let call = json!({ "from": from, "to": to, "data": Bytes::from(data), "gas": "0x800000" });
        let hash = anvil.rpc("eth_sendTransaction", json!([call]));
        test_support::until("the transaction is mined", || {
            Some(anvil.rpc("eth_getTransactionReceipt", json!([hash]))).filter(Value::is_object)
        })
    };

    let deployed = send(&Value::Null, code);
    assert_eq!(deployed["status"], "0x1");
    let address = &deployed["contractAddress"];
    assert_eq!(send(address, valid)["status"], "0x1");
    for (calldata, _) in wrong {
        assert_eq!(send(address, calldata)["status"], "0x0");
    }
}
