//! Tests of the commands with files for BLS12-381. No command has an option for the curve.

use crate::shell::{Shell, run_script_on_node};

/// Copies the files of a circuit for BLS12-381, and names the folder of those for BN254.
const FILES: &str = r#"
    bn=$SOURCES/zk-projects/proof/tests/golden/ranges
    bls=$SOURCES/zk-projects/proof/tests/golden/bls12-381/ranges
    install -m 600 "$bls"/circuit.* "$bn"/input.json ."#;

#[test]
fn ceremony_leads_to_a_verified_proof() {
    let script = r#"
        zk-prove powersoftau new bls12381 5 0.ptau
        zk-prove powersoftau contribute 0.ptau 1.ptau
        zk-prove powersoftau prepare phase2 1.ptau final.ptau
        zk-prove powersoftau verify final.ptau
        zk-prove groth16 setup circuit.r1cs final.ptau 0.zkey
        zk-prove zkey contribute 0.zkey 1.zkey
        zk-prove zkey verify circuit.r1cs final.ptau 1.zkey
        zk-prove zkey export verificationkey 1.zkey key.json

        zk-prove wtns calculate circuit.wasm input.json witness.wtns
        cmp witness.wtns "$bls/witness.wtns"
        zk-prove wtns check circuit.r1cs witness.wtns
        zk-prove groth16 fullprove input.json circuit.wasm 1.zkey
        zk-prove groth16 verify <(cat key.json) public.json <(cat proof.json)
        for file in circuit.r1cs witness.wtns final.ptau 1.zkey key.json proof.json; do
            zk-prove inspect $file | grep 'curve: BLS12-381'
        done

        zk-prove setup circuit.r1cs --zkey 1.zkey --ptau final.ptau
        refused 'only for BN254' zk-prove prove circuit.r1cs --input input.json --prover arkworks
        zk-prove prove circuit.r1cs --input input.json
        verifier=$(zk-prove deploy | sed -n 's/^  verifier: //p')
        zk-prove verify --contract $verifier | grep 'accepted by'
        zk-prove export solidity circuit.r1cs | grep 'over BLS12-381'"#;
    Shell::new().run(&[FILES, script].concat());
}

#[test]
fn demo_verifies_a_proof_in_a_contract() {
    let script = "
        zk-prove demo circuit.r1cs --input input.json | grep 'accepted the proof'";
    Shell::new().run(&[FILES, script].concat());
}

#[test]
fn files_of_different_curves_are_refused_by_name() {
    let script = r#"
        mixed() { refused 'for BN254, but must be for BLS12-381' zk-prove "$@"; }
        powers=$SOURCES/zk-projects/lib/core/ptau/tests/golden/bls12-381/final.ptau
        mixed groth16 setup "$bn/circuit.r1cs" "$powers" 0.zkey
        mixed groth16 prove "$bls/final.zkey" "$bn/witness.wtns"
        mixed groth16 fullprove input.json "$bn/circuit.wasm" "$bls/final.zkey"
        mixed groth16 verify "$bls/verification_key.json" "$bn/public.json" "$bn/proof.json"
        mixed wtns check circuit.r1cs "$bn/witness.wtns"

        zk-prove setup circuit.r1cs
        refused 'found BLS12-381, expected BN254' zk-prove prove "$bn/circuit.r1cs" --wtns "$bn/witness.wtns"
        (zk-prove verify mixer 2>&1 || true) | grep 'are for BN254'
        (zk-prove audit circuit.r1cs 2>&1 || true) | grep 'BN254 only'"#;
    Shell::new().run(&[FILES, script].concat());
}

#[test]
#[ignore = "needs anvil"]
fn chain_without_the_precompiles_gets_no_verifier() {
    let script = "
        zk-prove setup circuit.r1cs
        refused EIP-2537 zk-prove deploy --account ann --broadcast";
    run_script_on_node(&["--hardfork", "cancun"], &[FILES, script].concat());
}
