//! Tests that solc compiles an exported verifier to the contract that [`creation_code`] creates
//! without a compiler. The tests need Node.js and the packages that `npm ci` installs in this
//! crate's directory.

use std::path::{Path, PathBuf};
use std::process::Command;

use alloy_primitives::{U256, hex};
use alloy_sol_types::SolCall;
use proof::key::{Origin, VerifyingKey};
use proof::solidity::{self, Abi, ExportError};
use smart_contracts::abi::Verifier;
use smart_contracts::evm::CallError;
use smart_contracts::verifier::{MAX_TEMPLATE_INPUTS, creation_code};

use crate::support::{ALICE, Prover, arbitrary_inputs, new_chain};

/// Names of public inputs. A key with n public inputs uses the first n names.
const NAMES: &str = "root nullifier_hash context signal e f g h i j k l";

/// Returns the path of `compile.mjs`, which needs solc.
pub(crate) fn compiler() -> PathBuf {
    test_support::require_path("smart-contracts/node_modules/solc");
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compile.mjs")
}

pub(crate) fn compile(compiler: &Path, sources: &[String]) -> Vec<Vec<u8>> {
    let directory = tempfile::tempdir().unwrap();
    let contracts = directory.path().join("contracts");
    std::fs::create_dir(&contracts).unwrap();
    for (index, source) in sources.iter().enumerate() {
        std::fs::write(contracts.join(format!("V{index}.sol")), source).unwrap();
    }
    let out = directory.path().join("out");
    let ran = Command::new("node")
        .args([compiler, &out, directory.path()])
        .output()
        .unwrap();
    assert!(
        ran.status.success(),
        "{}",
        String::from_utf8_lossy(&ran.stderr)
    );
    (0..sources.len())
        .map(|index| {
            let json = std::fs::read(out.join(format!("V{index}.json"))).unwrap();
            let json: serde_json::Value = serde_json::from_slice(&json).unwrap();
            hex::decode(json["creation"].as_str().unwrap()).unwrap()
        })
        .collect()
}

fn exported(keys: &[VerifyingKey], origin: Origin) -> Vec<String> {
    keys.iter()
        .enumerate()
        .map(|(index, key)| {
            let names: Vec<&str> = NAMES.split(' ').take(key.ic.len() - 1).collect();
            solidity::export(key, origin, &format!("V{index}"), &names).unwrap()
        })
        .collect()
}

/// Returns a key in which a coordinate begins with a zero byte. As a number, solc would compile it
/// to shorter code than its placeholder.
fn with_short_word(inputs: usize) -> VerifyingKey {
    let mut keys = (1..).map(|seed| Prover::with_seed(inputs, seed).verifying_key());
    let has_short_word = |key: &VerifyingKey| {
        let words = solidity::words(key, Origin::Insecure).unwrap();
        words.iter().any(|word| word[0] == 0)
    };
    keys.find(has_short_word).unwrap()
}

#[test]
#[ignore = "needs solc"]
fn verifier_bytecode_with_inserted_key_equals_solc_output() {
    let compiler = compiler();
    let keys: Vec<_> = (1..=MAX_TEMPLATE_INPUTS).map(with_short_word).collect();
    let sources = exported(&keys, Origin::Insecure);
    for (code, key) in compile(&compiler, &sources).iter().zip(&keys) {
        assert!(*code == creation_code(key, Origin::Insecure).unwrap());
    }
}

#[test]
#[ignore = "needs solc"]
fn exported_verifiers_work_with_many_and_with_no_inputs() {
    let compiler = compiler();
    let counts = [0, 8, 9, 12];
    let keys = counts.map(|count| Prover::of(count).verifying_key());
    let sources = exported(&keys, Origin::Ceremony);
    for (code, count) in compile(&compiler, &sources).iter().zip(counts) {
        let mut chain = new_chain();
        let verifier = chain.deploy(ALICE, code, &[]).unwrap().created;
        let mut data = Prover::of(count).calldata(&arbitrary_inputs(count));
        let receipt = chain.send(ALICE, verifier, U256::ZERO, data.clone().into());
        let receipt = receipt.unwrap();
        let n = count as u64;
        assert!(
            receipt.execution_gas <= 181_100 + 6_350 * n + 1_000 + 300 * n,
            "{n}: {}",
            receipt.execution_gas
        );
        // The last byte belongs to the last input, or to the proof if there are no inputs.
        *data.last_mut().unwrap() ^= 1;
        let outcome = chain.send(ALICE, verifier, U256::ZERO, data.into());
        outcome.unwrap_err();
    }
}

/// Compiles and deploys a key's verifier, and checks that it returns the key's hash. Returns a
/// function that calls the verifier.
fn deployed(
    compiler: &Path,
    abi: Abi,
    key: &VerifyingKey,
) -> impl FnMut(&[u8]) -> Result<Vec<u8>, CallError> + use<> {
    let names: Vec<_> = (0..key.num_public())
        .map(|index| format!("x{index}"))
        .collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let source = solidity::export_as(abi, key, Origin::Unknown, "V0", &names).unwrap();
    let code = &compile(compiler, &[source])[0];
    assert!(code.len() <= 24_576, "{} bytes", code.len());
    let mut chain = new_chain();
    let verifier = chain.deploy(ALICE, code, &[]).unwrap().created;
    let mut call = move |data: &[u8]| {
        let receipt = chain.send(ALICE, verifier, U256::ZERO, data.to_vec().into())?;
        Ok(receipt.returned.to_vec())
    };
    let hash = call(&Verifier::keyHashCall {}.abi_encode()).unwrap();
    assert_eq!(hash, solidity::key_hash(key).unwrap());
    call
}

#[test]
#[ignore = "needs solc"]
fn verifier_for_330_public_inputs_can_be_deployed() {
    let compiler = compiler();
    let prover = Prover::with_seed(330, 1);
    let mut call = deployed(&compiler, Abi::Reverting, &prover.verifying_key());
    let mut data = prover.calldata(&arbitrary_inputs(330));
    call(&data).unwrap();
    let last = data.len() - 32;
    data[last] = 0xff;
    let Err(CallError::Reverted { data, .. }) = call(&data) else {
        panic!("an input above r was accepted");
    };
    assert_eq!(U256::from_be_slice(&data[4..]), U256::from(329));
}

#[test]
#[ignore = "needs solc"]
fn snarkjs_interface_returns_true_only_for_a_valid_proof() {
    alloy_sol_types::sol! {
        function verifyProof(uint[2] a, uint[2][2] b, uint[2] c, uint[2] inputs) returns (bool);
    }
    let compiler = compiler();
    let prover = Prover::of(2);
    let mut call = deployed(&compiler, Abi::Snarkjs, &prover.verifying_key());
    let mut accepts =
        |data: &[u8]| verifyProofCall::abi_decode_returns(&call(data).unwrap()).unwrap();
    let inputs = [U256::from(3), U256::from(4)];
    let proof = prover.prove(&inputs);
    let good = solidity::calldata_as(Abi::Snarkjs, &proof, &[3.into(), 4.into()]);
    assert_eq!(good[..4], verifyProofCall::SELECTOR);
    assert!(accepts(&good));
    for at in (35..good.len()).step_by(32) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(!accepts(&bad), "byte {at}");
    }
    let mut plus_r = verifyProofCall::abi_decode(&good).unwrap();
    plus_r.inputs[1] += crate::support::scalar_modulus();
    assert!(!accepts(&plus_r.abi_encode()));
}

#[test]
#[ignore = "downloads old versions of solc"]
fn oldest_permitted_solc_compiles_a_working_verifier() {
    test_support::require("npx");
    for (abi, version) in [(Abi::Snarkjs, "0.5.14"), (Abi::Reverting, "0.8.8")] {
        // Above eight inputs, the verifier has loops.
        for count in [2, 12] {
            let prover = Prover::of(count);
            let names = Vec::from_iter(NAMES.split(' ').take(count));
            let source =
                solidity::export_as(abi, &prover.verifying_key(), Origin::Unknown, "V", &names);
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("V.sol"), source.unwrap()).unwrap();

            let mut solc = Command::new("npx");
            solc.args(["--yes", &format!("solc@{version}"), "--bin", "V.sol"]);
            assert!(solc.current_dir(&directory).status().unwrap().success());
            let code = std::fs::read(directory.path().join("V_sol_V.bin")).unwrap();

            let mut chain = new_chain();
            let verifier = chain
                .deploy(ALICE, &hex::decode(code).unwrap(), &[])
                .unwrap()
                .created;
            let mut accepts = |data: &[u8]| {
                let receipt = chain.send(ALICE, verifier, U256::ZERO, data.to_vec().into());
                receipt.is_ok_and(|receipt| receipt.returned.last() != Some(&0))
            };

            let proof = prover.prove(&vec![U256::from(3); count]);
            let calldata =
                |input: u8| solidity::calldata_as(abi, &proof, &vec![input.into(); count]);
            assert!(
                accepts(&calldata(3)) && !accepts(&calldata(4)),
                "{version}, {count}"
            );
        }
    }
}

#[test]
fn invalid_solidity_contract_names_are_refused() {
    let key = Prover::of(2).verifying_key();
    let export =
        |contract, names: &[&str]| solidity::export(&key, Origin::Ceremony, contract, names);
    for name in [
        "", "1st", "a-b", "a b", "uint", "uint256", "proof", "ok", "address", "mload", "Q",
        "ALPHA_X", "a;b", "\u{e9}", "setup",
    ] {
        let refused = export("V", &["root", name]).unwrap_err();
        assert_eq!(refused, ExportError::Name(name.to_owned()));
    }
    assert_eq!(
        export("V", &["a_b", "aB"]).unwrap_err(),
        ExportError::Name("aB".to_owned())
    );
    assert_eq!(
        export("v{}", &["a", "b"]).unwrap_err(),
        ExportError::Name("v{}".to_owned())
    );
    assert_eq!(
        export("V", &["a"]).unwrap_err(),
        ExportError::Names {
            names: 1,
            inputs: 2
        }
    );
    assert!(
        export("V", &["root", "nullifier_hash"])
            .unwrap()
            .contains("uint256 root, uint256 nullifierHash)")
    );
}
