//! The mixer on a node: an honest relayer with hostile clients, and a user with a hostile relayer.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use alloy_primitives::{Address, Bytes, U256, hex};
use alloy_sol_types::SolCall;
use clap::{Args, FromArgMatches};
use serde_json::{Value, json};
use smart_contracts::abi::Mixer::{depositCall, withdrawCall};
use test_support::{Anvil, Fault, Process, RpcProxy, free_ports, stderr, stdout, until};
use web::{ListenArgs, Request, Url};

use crate::shell::{Shell, run_on_node};

const RECIPIENT: &str = "0x00000000000000000000000000000000000000b0";
const ETHER: u128 = 10_u128.pow(18);
const MAX_BYTES: usize = 4096;

/// A mixer with Ann's deposits. Ann reaches the node through the proxy.
struct World {
    anvil: Anvil,
    proxy: RpcProxy,
    mixer: String,
    rex: String,
}

impl World {
    fn with_notes(notes: &[&str]) -> Self {
        let anvil = Anvil::start(&[]);
        let proxy = RpcProxy::start(&anvil.url());
        let rex = anvil.account("rex");
        anvil.account("ann");
        let mut world = Self {
            anvil,
            proxy,
            mixer: String::new(),
            rex,
        };

        let report = world.ann("deploy --broadcast --json").output().unwrap();
        let report: Value = serde_json::from_slice(&report.stdout).unwrap();
        world.mixer = report["contracts"]["mixer"].as_str().unwrap().to_owned();

        for note in notes {
            world.expect(0, &format!("deposit --note {note}"), &[]);
        }
        // A new rule also clears the proxy's list of requests.
        world.proxy.inject(|_| None);
        world
    }

    fn command(&self, person: &str, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zk-prove"));
        self.anvil.configure(command.env_clear());
        command
            .current_dir(self.anvil.home())
            .args(line.split_whitespace());
        command.args(["--dir", person, "--account", person]);
        command
    }

    fn ann(&self, line: &str) -> Command {
        self.command(
            "ann",
            &format!("mixer {line} --rpc-url {}", self.proxy.url()),
        )
    }

    #[track_caller]
    fn expect(&self, code: i32, line: &str, texts: &[&str]) {
        let output = self.ann(line).output().unwrap();
        let printed = stdout(&output) + &stderr(&output);
        assert_eq!(output.status.code(), Some(code), "{printed}");
        assert!(texts.iter().all(|text| printed.contains(text)), "{printed}");
    }

    fn relayer(&self, options: &str) -> (Process, Url) {
        let address = format!("127.0.0.1:{}", free_ports(1).start);
        let line = format!("relay mixer-deployment --listen {address} {options}");
        let process = start(self.command("rex", &line));
        let url: Url = format!("http://{address}").parse().unwrap();
        until("the relayer answers", || {
            url.join("quote").get(MAX_BYTES).ok()
        });
        (process, url)
    }

    /// Starts a relayer that claims to send each call, but only passes it to the test.
    fn withholding_relayer(&self, fee: u128) -> (Url, Receiver<withdrawCall>) {
        let matches =
            ListenArgs::augment_args(clap::Command::new("liar")).get_matches_from(["liar"]);
        let site = ListenArgs::from_arg_matches(&matches)
            .unwrap()
            .bind("liar", 0)
            .unwrap();

        let quote = json!({ "chain_id": 31337, "relayer": self.rex, "fees": { &self.mixer: U256::from(fee) } });
        let url = site.api_url().parse().unwrap();
        let (sender, calls) = channel();
        let answer = move |request: &Request| {
            if let Ok(body) = serde_json::from_slice::<Value>(request.body()) {
                let data = hex::decode(body["data"].as_str().unwrap()).unwrap();
                sender
                    .send(withdrawCall::abi_decode(&data).unwrap())
                    .unwrap();
            }
            web::respond(web::JSON, quote.to_string())
        };
        thread::spawn(|| site.serve(answer));
        (url, calls)
    }

    /// Kills a withdrawal as soon as a relayer has its call, and returns the call.
    fn intercept(&self, note: &str, fee: u128) -> withdrawCall {
        let (url, calls) = self.withholding_relayer(fee);
        let _killed = start(self.ann(&withdraw(note, &url)));
        until("the call arrives", || calls.try_recv().ok())
    }

    /// Returns the relayer's reply or its error.
    fn post(&self, relayer: &Url, call: &impl SolCall) -> String {
        post(relayer, &self.mixer, call.abi_encode())
    }

    fn wait_for_balance(&self, wei: u128) {
        until("the recipient is paid", || {
            (self.anvil.balance(RECIPIENT) == wei).then_some(())
        });
    }
}

fn start(mut command: Command) -> Process {
    command.stdout(Stdio::null()).stderr(Stdio::null());
    Process::start(command).unwrap()
}

fn post(relayer: &Url, to: &str, data: Vec<u8>) -> String {
    let body = json!({ "to": to, "data": Bytes::from(data) }).to_string();
    match relayer.join("relay").post(body, MAX_BYTES) {
        Ok(reply) => String::from_utf8(reply).unwrap(),
        Err(error) => error.to_string(),
    }
}

fn withdraw(note: &str, relayer: &Url) -> String {
    format!("withdraw --note {note} --to {RECIPIENT} --relayer {relayer}")
}

#[track_caller]
fn assert_says(reply: &str, text: &str) {
    assert!(reply.contains(text), "{reply}");
}

#[test]
#[ignore = "needs anvil"]
fn walkthrough_on_a_node_works() {
    let more = "
        refused pay-gas-myself zk-prove mixer withdraw --note ann.note --to $new --dir ann
        refused withdrawn zk-prove mixer deposit --note ann.note --dir ann --account ann
        [[ $(cast balance --ether $new) = 0.09* ]]";
    run_on_node("zk-projects/mixer/README.md", more);
}

#[test]
#[ignore = "needs anvil"]
fn user_survives_a_lying_relayer_and_stays_anonymous() {
    let world = World::with_notes(&["a", "b"]);

    // Ann refuses the high fee at first. When she accepts it, the relayer withholds her call.
    let (liar, calls) = world.withholding_relayer(ETHER / 2);
    world.expect(
        1,
        &withdraw("a", &liar),
        &["a fee of 0.5 ether", "--max-fee"],
    );
    assert!(calls.try_recv().is_err());
    let line = withdraw("a", &liar) + " --max-fee 0.5 --timeout 1";
    world.expect(3, &line, &["fee is 0.5 ether", "is unknown"]);

    // She withdraws through another relayer, which makes the withheld call worthless.
    let (_running, honest) = world.relayer("--fee 0");
    world.expect(
        0,
        &(withdraw("a", &honest) + " --fee 0"),
        &["still unknown", "Paid 1 ether"],
    );
    let withheld = calls.recv().unwrap();
    until("the call is too late", || {
        world
            .post(&honest, &withheld)
            .contains("already used the nullifier")
            .then_some(())
    });

    // Neither the block nor her requests to the node link Ann to the withdrawal.
    let block = world
        .anvil
        .rpc("eth_getBlockByNumber", json!(["latest", true]));
    let ann = world.anvil.account("ann").to_lowercase();
    let asked = json!(world.proxy.requests()).to_string();
    assert!(!block.to_string().contains(&ann[2..]));
    let hash = block["transactions"][0]["hash"].as_str().unwrap();
    let nullifier = format!("{:x}", withheld.nullifierHash);
    for link in [&ann[2..], &RECIPIENT[2..], hash, &nullifier] {
        assert!(!asked.contains(link), "the node has seen {link}");
    }

    // A call takes effect after its command was killed. The next command finds that out.
    world.post(&honest, &world.intercept("b", 0));
    world.wait_for_balance(2 * ETHER);
    world.expect(
        1,
        &withdraw("b", &honest),
        &["took effect", "already withdrawn"],
    );
}

#[test]
#[ignore = "needs anvil"]
fn relayed_call_is_recovered_after_a_reorganisation() {
    let world = World::with_notes(&["a"]);
    let (running, url) = world.relayer("--fee 0.01");
    world.expect(0, &withdraw("a", &url), &["Paid 0.99 ether"]);
    world.anvil.reorg(1);
    // anvil shows a new balance before it has finished the block, which is too early for `reorg`.
    until("the call is in a block again", || {
        let params = json!(["latest"]);
        (world
            .anvil
            .rpc("eth_getBlockTransactionCountByNumber", params)
            == "0x1")
            .then_some(())
    });
    assert_eq!(world.anvil.balance(RECIPIENT), ETHER / 100 * 99);

    drop(running);
    world.anvil.reorg(1);
    world.expect(
        1,
        &withdraw("a", &url),
        &["has undone the withdrawal", "Nothing was sent"],
    );
    let line = format!("withdraw --note a --to {RECIPIENT} --pay-gas-myself");
    world.expect(0, &line, &["Paid 1 ether", "everyone can link"]);
    assert_eq!(world.anvil.balance(RECIPIENT), ETHER);
}

#[test]
#[ignore = "needs anvil"]
fn relayer_pays_once_for_valid_calls_within_its_budget() {
    let world = World::with_notes(&["a", "b", "c"]);
    let [a, rival, cheap, b, c] = [("a", 2), ("a", 3), ("a", 1), ("b", 2), ("c", 2)]
        .map(|(note, fee)| world.intercept(note, fee));

    // A pending withdrawal reserves about 0.0045 ether.
    let options = "--fee 2wei --gas-price 10gwei --budget 0.011";
    let (running, url) = world.relayer(options);

    let stolen = withdrawCall {
        recipient: Address::repeat_byte(7),
        ..a.clone()
    };
    assert_says(&world.post(&url, &stolen), "proof is not valid");
    assert_says(&world.post(&url, &cheap), "fee is too low");
    assert_says(&world.post(&url, &depositCall::default()), "sends only");
    assert_says(
        &post(&url, &world.mixer, [a.abi_encode(), vec![1]].concat()),
        "sends only",
    );
    assert_says(&post(&url, RECIPIENT, a.abi_encode()), "does not serve");

    // Two simultaneous copies of a call get the same transaction.
    world.anvil.rpc("evm_setAutomine", json!([false]));
    let [first, second, other] = thread::scope(|scope| {
        let posts = [&a, &a, &b].map(|call| scope.spawn(|| world.post(&url, call)));
        posts.map(|post| post.join().unwrap())
    });
    assert_eq!(first, second);
    assert_says(&other, "\"transaction\"");

    // After a restart, the relayer still knows its pending calls and their share of the budget.
    drop(running);
    let (_running, url) = world.relayer(options);
    assert_eq!(world.post(&url, &a), first);
    assert_says(&world.post(&url, &rival), "same nullifier");
    assert_says(&world.post(&url, &c), "budget is used up");
    world.anvil.mine(1);
    assert_eq!(world.anvil.nonce(&world.rex), 2);
    assert_eq!(world.anvil.balance(RECIPIENT), 2 * (ETHER - 2));

    fs::remove_file(world.anvil.home().join("rex/relayer/ledger.json")).unwrap();
    assert_eq!(world.post(&url, &a), first, "the events show the call");
}

#[test]
#[ignore = "needs anvil"]
fn relayer_pays_for_only_one_failed_withdrawal_of_a_note() {
    let world = World::with_notes(&["a"]);
    // This code fails unless the price of gas is 0, as in a simulation.
    world
        .anvil
        .rpc("anvil_setCode", json!([RECIPIENT, "0x3a600557005bfe"]));
    let call = world.intercept("a", ETHER / 100);
    let (_running, url) = world.relayer("");
    until("the relayer refuses the note", || {
        world
            .post(&url, &call)
            .contains("already failed")
            .then_some(())
    });
    assert_eq!(world.anvil.nonce(&world.rex), 1);
}

#[test]
#[ignore = "needs anvil"]
fn relayer_refuses_junk_without_asking_its_provider() {
    let world = World::with_notes(&["a"]);
    let unpaid = world.intercept("a", 0);
    // The alias is another number, but modulo r it is the same nullifier.
    let group_order = smart_contracts::words::word(-ark_bn254::Fr::from(1)) + U256::ONE;
    let alias = withdrawCall {
        nullifierHash: unpaid.nullifierHash + group_order,
        ..unpaid.clone()
    };
    let (_running, url) = world.relayer(&format!("--rpc-url {}", world.proxy.url()));

    world.proxy.inject(|_| None);
    assert_says(&world.post(&url, &withdrawCall::default()), "not valid");
    assert_says(&world.post(&url, &alias), "not valid");
    assert_says(&world.post(&url, &unpaid), "fee is too low");
    assert_eq!(json!(world.proxy.requests()), json!([]));
}

#[test]
#[ignore = "needs anvil"]
fn relayer_does_not_pay_for_a_copy_after_a_reorganisation() {
    let world = World::with_notes(&["a"]);
    let call = world.intercept("a", 0);
    let (running, url) = world.relayer("--fee 0");
    let first = world.post(&url, &call);

    let ledger = world.anvil.home().join("rex/relayer/ledger.json");
    until("the call is booked", || {
        (crate::json(&fs::read_to_string(&ledger).ok()?)["pending"] == json!([])).then_some(())
    });
    drop(running);

    world.anvil.rpc("evm_setAutomine", json!([false]));
    world.anvil.reorg(1);
    let (_running, url) = world.relayer("--fee 0 --timeout 1");
    assert_eq!(world.post(&url, &call), first);
}

#[test]
#[ignore = "needs anvil"]
fn restarted_relayer_finishes_a_stuck_call_that_pays_for_itself() {
    let world = World::with_notes(&["a"]);
    let call = world.intercept("a", ETHER / 10);
    let options = "--budget 1wei --timeout 1";

    world.anvil.rpc("evm_setAutomine", json!([false]));
    let (running, url) = world.relayer(options);
    assert_says(&world.post(&url, &call), "\"transaction\"");
    drop(running);

    let _running = world.relayer(options);
    until("the call is in a block with a high base fee", || {
        let base_fee = json!([U256::from(50_000_000_000_u64)]);
        world.anvil.rpc("anvil_setNextBlockBaseFeePerGas", base_fee);
        world.anvil.mine(1);
        (world.anvil.nonce(&world.rex) == 1).then_some(())
    });
    assert_eq!(world.anvil.balance(RECIPIENT), ETHER / 10 * 9);
}

#[test]
#[ignore = "needs anvil"]
fn quote_follows_the_gas_rules_of_the_chain() {
    let anvil = Anvil::start(&[]);
    let repriced = RpcProxy::start(&anvil.url());
    repriced.inject(|request| {
        (request["method"] == "eth_estimateGas").then(|| Fault::Result(json!("0x100000")))
    });

    Shell::on_node(anvil.url()).run(&format!(
        "zk-prove mixer deploy --account olga --broadcast
        zk-prove mixer deposit --note note --account olga
        zk-prove relay mixer-deployment --dir rex --account rex --rpc-url {} --listen 127.0.0.1:8004 &
        zk-prove mixer withdraw --note note --to {RECIPIENT} --relayer http://127.0.0.1:8004",
        repriced.url()
    ));
}
