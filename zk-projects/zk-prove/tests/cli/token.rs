//! Tests of the shielded token on an Ethereum node.

use smart_contracts::contracts::HOSTILE_TOKEN;
use test_support::{Anvil, Fault, RpcProxy, until};

use crate::shell::{Shell, run_on_node};
use crate::{ACCOUNT, json};

const DEPLOY: &str = "zk-prove token deploy --account olga --broadcast";
const MINT: &str = "zk-prove token mint --account ann --wallet ann";
const NOT_AGAIN: &str = "it was not paid again";

/// Starts a node that mines at once, behind a proxy. A block is final after 64 more.
fn start() -> (Anvil, RpcProxy, Shell) {
    let anvil = Anvil::start(&[]);
    let proxy = RpcProxy::start(&anvil.url());
    let shell = Shell::on_node(proxy.url());
    (anvil, proxy, shell)
}

fn balance(shell: &Shell, wallet: &str) -> serde_json::Value {
    let command = format!("zk-prove token balance --wallet {wallet} --json 2> /dev/null");
    json(&shell.run(&command))["balance"].take()
}

/// Returns the beginning of a command with which Ann pays Ben.
fn send_to_ben(shell: &Shell) -> String {
    let ben = shell.run("zk-prove token address --wallet ben 2> /dev/null");
    format!(
        "zk-prove token send --account ann --wallet ann --to {}",
        ben.trim()
    )
}

#[test]
#[ignore = "needs anvil"]
fn walkthrough_on_a_node_works() {
    let more = format!(
        "send='zk-prove token send --dir ben --wallet ben.seed --to {ACCOUNT} 2.4'
        refused --pay-gas-myself $send
        refused 'fee of 0.1 tokens' $send --relayer http://127.0.0.1:8004
        $send --relayer http://127.0.0.1:8004 --max-fee 1
        zk-prove token balance --dir ben --wallet ben.seed | grep 'Balance: 0 '
        zk-prove token balance --dir ann --wallet ann.seed | grep 'Balance: 997.4 '"
    );
    run_on_node("zk-projects/token-transfer/README.md", &more);
}

#[test]
#[ignore = "needs anvil"]
fn pool_uses_the_decimals_of_its_token() {
    let (_anvil, proxy, shell) = start();
    let code = alloy_primitives::hex::encode(HOSTILE_TOKEN.creation_code());
    shell.run(&format!(
        "token=$(cast receipt $(cast send --account tom --async --create {code}) contractAddress)
        cast send --account tom $token 'mint(address,uint256)' $(cast wallet address --account ann) 5000000
        refused 'not an ERC-20' {DEPLOY} --token {ACCOUNT}
        pool=$({DEPLOY} --token $token | awk '/shielded-token:/ {{ print $2 }}')
        cast send --account ann $token 'approve(address,uint256)' $pool 1
        refused 'token deposit' {MINT} 1
        deposit='zk-prove token deposit --account ann --wallet ann'
        refused 'this token has 6' $deposit 0.0000001
        refused 'only 5 tokens' $deposit 6
        $deposit 5
        zk-prove relay token-deployment --dir rex --account rex --token-fee 0.25 --budget 1 --listen 127.0.0.1:8004 &
        zk-prove token send --wallet ann --to {ACCOUNT} 1.5 --relayer http://127.0.0.1:8004 --max-fee 0.25
        units() {{ cast to-dec $(cast call --account tom $token 'balanceOf(address)' $1); }}
        [ $(units {ACCOUNT}) = 1500000 ]
        [ $(units $(cast wallet address --account rex)) = 250000 ]"
    ));
    assert_eq!(balance(&shell, "ann"), "3.25");

    let decimals = "0x313ce567";
    proxy.inject(move |request| {
        request
            .to_string()
            .contains(decimals)
            .then(|| Fault::Error("broken".into()))
    });
    shell.run("refused broken zk-prove token balance --wallet ann");
}

#[test]
#[ignore = "needs anvil"]
fn killed_and_repeated_payment_is_paid_once() {
    let (_anvil, proxy, shell) = start();
    let deployed = json(&shell.run(&format!("{DEPLOY} --json 2> /dev/null")));
    let token = &deployed["contracts"]["demo-token"];
    shell.kill_while_sending(&proxy, Fault::HoldReply, &format!("{MINT} 10"));
    shell.run(&format!(
        "{MINT} 10
        cast send --account tom {token} 'mint(address,uint256)' $(cast wallet address --account ann) 20ether"
    ));
    let deposit = "zk-prove token deposit --account ann --wallet ann 10";
    let send = format!("{} --pay-gas-myself 3", send_to_ben(&shell));
    // The second round shows that an equal command is a new payment after a success.
    for fault in [Fault::HoldRequest, Fault::HoldReply] {
        for command in [deposit, &send] {
            shell.kill_while_sending(&proxy, fault.clone(), command);
            let printed = shell.run(command);
            assert!(printed.contains(NOT_AGAIN), "{printed}");
        }
    }
    assert_eq!(
        [balance(&shell, "ann"), balance(&shell, "ben")],
        ["24", "6"]
    );
    shell.run(&format!("refused 'only 0 tokens' {deposit}"));
}

#[test]
#[ignore = "needs anvil"]
fn relayer_that_withholds_a_transfer_cannot_make_it_pay_twice() {
    let (_anvil, _proxy, shell) = start();
    shell.run(&format!("{DEPLOY}; {MINT} 100"));
    let send = send_to_ben(&shell);
    shell.run(&format!(
        "zk-prove relay token-deployment --dir rex --account rex --budget 1 --listen 127.0.0.1:8004 &
        cast rpc evm_setAutomine false
        unknown() {{ code=0; {send} $1 --relayer http://127.0.0.1:8004 --timeout 1 || code=$?; [ $code = 3 ]; }}
        unknown 1
        cast rpc evm_mine
        {send} 1 --pay-gas-myself | grep '{NOT_AGAIN}'

        unknown 30
        kill -9 $!; wait $! || true
        withheld=$(cast tx --raw $(cast rpc txpool_content | grep -o '\"hash\":\"[^\"]*' | cut -c9-))
        cast rpc anvil_dropAllTransactions; cast rpc evm_setAutomine true
        {MINT} 30 # a new transfer would spend this note
        {send} 30 --pay-gas-myself
        cast publish $withheld | grep '\"status\":\"0x0\"'"
    ));
    assert_eq!(
        [balance(&shell, "ann"), balance(&shell, "ben")],
        ["99", "31"]
    );
}

#[test]
#[ignore = "needs anvil"]
fn relayed_payment_that_is_repeated_after_a_reorganisation_is_paid_once() {
    let anvil = Anvil::start(&["--slots-in-an-epoch", "1"]);
    let shell = Shell::on_node(anvil.url());
    shell.run(&format!("{DEPLOY}; {MINT} 100"));
    let send = send_to_ben(&shell);
    // `pay` stops the relayer, and `resend` acts for it, so that the order of events is fixed.
    shell.run(&format!(
        "zk-prove relay token-deployment --dir rex --account rex --budget 1 --listen 127.0.0.1:8004 &
        trap 'kill -9 $!' EXIT
        send() {{ kill -CONT $!; {send} 1 --relayer http://127.0.0.1:8004; }}
        pay() {{
            send | grep 'relayed in block'; kill -STOP $!
            raw=$(cast rpc eth_getRawTransactionByBlockNumberAndIndex latest 0x0 | tr -d '\"')
        }}
        resend() {{ cast publish $raw; }}
        look() {{ zk-prove token balance --wallet ann; }}

        pay; cast rpc anvil_reorg 1 []; look; resend; send | grep '{NOT_AGAIN}'
        # The payment returns in another block with the same number.
        pay; cast rpc anvil_rollback 1; cast rpc anvil_setCoinbase {ACCOUNT}; resend; send | grep '{NOT_AGAIN}'
        # The repetition comes first.
        pay; cast rpc anvil_reorg 1 []; send
        # The payment was final.
        pay; cast rpc anvil_mine 4; look; cast rpc anvil_reorg 5 []; resend; look; send | grep '{NOT_AGAIN}'"
    ));
    assert_eq!(balance(&shell, "ben"), "4");
}

#[test]
#[ignore = "needs anvil"]
fn payment_that_is_killed_at_each_merge_is_paid_once() {
    let (anvil, proxy, shell) = start();
    shell.run(&format!(
        "{DEPLOY}; for note in 1 2 3 4; do {MINT} 10; done"
    ));
    let send = format!("{} --pay-gas-myself 35", send_to_ben(&shell));

    // Each run gets one transaction further: two merges, and the payment.
    for _ in 0..3 {
        shell.kill_while_sending(&proxy, Fault::HoldReply, &send);
    }
    until("the payment is mined", || {
        (balance(&shell, "ben") == "35").then_some(())
    });
    anvil.reorg(3);

    let printed = shell.run(&send);
    assert!(printed.contains(NOT_AGAIN), "{printed}");
    assert_eq!(
        [balance(&shell, "ann"), balance(&shell, "ben")],
        ["5", "35"]
    );
}

#[test]
#[ignore = "needs anvil"]
fn relayed_merge_counts_towards_the_fee_and_can_be_redone() {
    let anvil = Anvil::start(&["--slots-in-an-epoch", "1"]);
    let shell = Shell::on_node(anvil.url());
    shell.run(&format!(
        "{DEPLOY}; for note in 1 2 3; do {MINT} 10; done
        zk-prove relay token-deployment --dir rex --account rex --token-fee 1 --budget 1 --listen 127.0.0.1:8004 &
        send='zk-prove token send --wallet ann --to {ACCOUNT}'
        relayed=\"$send --relayer http://127.0.0.1:8004\"
        refused 'total fee of 2 tokens' $relayed --max-fee 1.9 25
        refused 'fees for merging' $relayed --max-fee 2 29
        $relayed --max-fee 2 25 --json | grep '\"merges\": *1'
        zk-prove token balance --wallet ann | grep 'Balance: 3 '

        # The merge and the payment vanish, and the relayer does not send them again.
        kill -9 $!; wait $! || true
        cast rpc anvil_reorg 2 []; cast rpc evm_setIntervalMining 1
        $send --account ann --pay-gas-myself 25"
    ));
    assert_eq!(balance(&shell, "ann"), "5");
}

#[test]
#[ignore = "needs anvil"]
fn wallet_survives_a_reorganisation_that_moves_its_note() {
    let (anvil, _proxy, shell) = start();
    let other = "zk-prove token mint --dir cy --account cy --wallet cy.seed";
    shell.run(&format!(
        "{DEPLOY}; zk-prove token attach token-deployment --dir cy"
    ));
    let send = format!("{} --pay-gas-myself 30", send_to_ben(&shell));
    shell.run(&format!("{other} 1; {MINT} 100; {send}"));
    assert_eq!(balance(&shell, "ben"), "30");
    // Both deposits took three blocks. Ann's now comes first, so her transfer has an unknown root.
    anvil.reorg(7);
    shell.run(
        "zk-prove token balance --wallet ann; zk-prove token balance --dir cy --wallet cy.seed",
    );
    anvil.mine(70);
    assert_eq!(
        [balance(&shell, "ann"), balance(&shell, "ben")],
        ["100", "0"]
    );
    shell.run(&send);
    // The journal sends the dropped transfer again, so the repeated command must not pay.
    anvil.reorg(1);
    let printed = shell.run(&format!("{send} || [ $? = 3 ]"));
    assert!(printed.contains("took effect"), "{printed}");
    assert_eq!(
        [balance(&shell, "ann"), balance(&shell, "ben")],
        ["70", "30"]
    );
}

#[test]
#[ignore = "needs anvil"]
fn simultaneous_deposits_arrive_and_are_read_once() {
    let (anvil, proxy, shell) = start();
    shell.run(&format!(
        "{DEPLOY}; zk-prove token address --wallet ann
        cast rpc evm_setIntervalMining 1
        for name in ben cy tia; do zk-prove token attach token-deployment --dir $name; done
        for name in ben ben cy tia; do
            zk-prove token mint --dir $name --account $name --wallet ann 1 & deposits+=($!)
        done
        for deposit in ${{deposits[@]}}; do wait $deposit; done
        cast rpc evm_setIntervalMining 0"
    ));
    let last_deposit: u64 = shell.run("cast block-number").trim().parse().unwrap();
    anvil.mine(70);
    proxy.limit_logs(10);
    assert_eq!(balance(&shell, "ann"), "4");
    proxy.inject(move |request| {
        let first = request["params"][0]["fromBlock"].as_str()?;
        let is_old = u64::from_str_radix(&first[2..], 16).unwrap() <= last_deposit;
        is_old.then(|| Fault::Error("these blocks were read before".into()))
    });
    assert_eq!(balance(&shell, "ann"), "4");
}
