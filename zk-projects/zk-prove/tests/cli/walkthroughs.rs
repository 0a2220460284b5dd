//! Runs the commands in the documentation.

use test_support::{Anvil, free_ports, root};

use crate::shell::{OWN_CONTRACT, Shell, run_page, split_page};

#[test]
#[ignore = "needs anvil"]
fn local_node_of_the_documentation_works() {
    test_support::require_path("smart-contracts/node_modules/.bin/anvil");
    let page = std::fs::read_to_string(root().join("docs/zk/ethereum.md")).unwrap();
    let page = page.replace("8545", &free_ports(1).start.to_string());
    Shell::new().follow(&page, "");
}

#[test]
#[ignore = "needs anvil"]
fn own_contract_calls_an_exported_verifier() {
    let anvil = Anvil::start(&[]);
    let (page, _) = split_page("docs/zk/deploy.md", OWN_CONTRACT);
    let more = "[[ $(cast balance $vault) = $(cast to-wei 1) ]]
        refused c3b0d8cd cast call --account ben $vault 'pay(bytes,address,uint256)' $proof $ben 1ether";
    Shell::on_node(anvil.url()).follow(&page, more);
}

#[test]
#[ignore = "slow"]
fn walkthroughs_of_the_toolkit_work() {
    run_page("docs/zk-architecture.md", "");
    run_page("docs/zk/setup.md", "");
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_agrees_with_each_step_of_its_replacement() {
    test_support::require_path("zk-projects/node_modules/snarkjs");
    let more = r#"
        PATH=$SOURCES/zk-projects/node_modules/.bin:$PATH
        snarkjs zkey verify circuit.r1cs final.ptau 1.zkey | grep 'second'
        snarkjs zkey export verificationkey 1.zkey expected.json
        cmp expected.json verification_key.json
        snarkjs groth16 verify verification_key.json public.json proof.json
        # snarkjs 0.7 has calldata only for BN254.
        files=("$SOURCES"/zk-projects/proof/tests/golden/ranges/{public,proof}.json)
        [[ $(snarkjs generatecall "${files[@]}") = "$(zk-prove generatecall "${files[@]}")" ]]
        snarkjs r1cs export json
        tr -d ' \n' < circuit.json > expected.json
        zk-prove r1cs export json
        tr -d ' \n' < circuit.json | cmp - expected.json
        zk-prove zkey export bellman 1.zkey parameters
        zk-prove zkey import bellman 1.zkey parameters imported.zkey
        zk-prove zkey verify circuit.r1cs final.ptau imported.zkey
        grep 'contract Groth16Verifier' verifier.sol"#;
    run_page("docs/zk/snarkjs.md", more);
}

#[test]
#[ignore = "slow"]
fn readmes_show_the_output_of_their_commands() {
    for name in [
        "password-verifier",
        "merkle-proof",
        "mixer",
        "token-transfer",
        "vote",
    ] {
        run_page(&format!("zk-projects/{name}/README.md"), "");
    }
}

#[test]
#[ignore = "needs curl"]
fn walkthrough_of_the_login_works() {
    test_support::require("curl");
    let more = "curl -sf --retry 20 --retry-connrefused -o /dev/null http://wallet.localhost:8002
        refused 'not on' zk-prove login answer --service $service --wallet ben.wallet -- $request";
    run_page("zk-projects/login/README.md", more);
}

/// Puts the store's programs beside `zk-prove`, for the light client.
pub(crate) fn build_store() {
    for name in ["kvs-node", "kvs-admin", "kvs-client"] {
        test_support::sibling_program(env!("CARGO_BIN_EXE_zk-prove"), name);
    }
}

#[test]
#[ignore = "slow"]
fn walkthrough_of_the_light_client_works() {
    build_store();
    let more = "zk-prove light-client import orders/18 | grep 'node 4 .* signed'
        refused 'attests only' zk-prove light-client import salaries/ann
        refused sign kvs-admin cluster remove 4 $admin
        kvs-admin cluster attest --off $admin
        refused attest zk-prove light-client import orders/17";
    run_page("zk-projects/light-client/README.md", more);
}

#[cfg(feature = "noir")]
#[test]
fn walkthrough_of_noir_works() {
    run_page("docs/zk/noir.md", "");
}
