//! The mixer on a node that fails, with commands that are killed: no money or note is lost, and
//! nothing is paid twice.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use test_support::{Anvil, Fault, RpcProxy, free_ports, stderr, stdout, until};

use crate::{ACCOUNT, command_in, write_private};

const ETHER: u128 = 10_u128.pow(18);
const DEPLOY: &str = "deploy --broadcast --account olga --json";
/// With these options, anvil mines each transaction at once, and a block is final after two more.
const FAST: &[&str] = &["--slots-in-an-epoch", "1"];
const BROADCAST: &str = "eth_sendRawTransaction";
/// The moments at which a transaction is only in the journal, is at the node, and is in a block.
const STAGES: [(&str, Fault); 3] = [
    (BROADCAST, Fault::HoldRequest),
    (BROADCAST, Fault::HoldReply),
    ("eth_getTransactionReceipt", Fault::HoldReply),
];

fn deposit(note: usize) -> String {
    format!("deposit --note {note}.note --account ann")
}

fn withdraw(note: usize) -> String {
    format!("withdraw --note {note}.note --to {ACCOUNT} --pay-gas-myself --account ann")
}

/// A mixer on a node behind a proxy. The default directory has deployed it.
struct Scene {
    anvil: Anvil,
    proxy: RpcProxy,
    mixer: String,
}

impl Scene {
    fn start(options: &[&str]) -> Self {
        let anvil = Anvil::start(options);
        anvil.account("olga");
        anvil.account("ann");
        let mut scene = Self {
            proxy: RpcProxy::start(&anvil.url()),
            anvil,
            mixer: String::new(),
        };
        let output = scene.command(DEPLOY).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        scene.mixer = crate::json(&stdout(&output))["contracts"]["mixer"]
            .as_str()
            .unwrap()
            .to_owned();
        scene
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = command_in(self.anvil.home(), &format!("mixer {arguments}"));
        self.anvil.configure(&mut command);
        command.env(
            "ETH_RPC_URL",
            self.proxy.url() + "/v3/api-key?token=api-key",
        );
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn spawn(&self, arguments: &str) -> Child {
        self.command(arguments).spawn().unwrap()
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> String {
        wait_for_output(self.spawn(arguments), Exit::Success)
    }

    #[track_caller]
    fn fails(&self, arguments: &str, expected: &str) {
        let printed = wait_for_output(self.spawn(arguments), Exit::Failure);
        assert!(printed.contains(expected), "{printed}");
    }

    /// Runs a command, and kills it when `rule` holds a request. Returns false if it ended before.
    fn kill(
        &self,
        arguments: &str,
        rule: impl FnMut(&Value) -> Option<Fault> + Send + 'static,
    ) -> bool {
        self.proxy.inject(rule);
        let mut child = self.spawn(arguments);
        let is_held = until("the command is held or ends", || {
            let has_ended = child.try_wait().unwrap().is_some();
            (has_ended || self.proxy.is_holding()).then_some(!has_ended)
        });

        child.kill().unwrap();
        let expected = if is_held {
            Exit::Failure
        } else {
            Exit::Success
        };
        wait_for_output(child, expected);
        self.proxy.inject(|_| None);
        is_held
    }

    /// Checks the ether of the mixer and the recipient, and that Ann has sent no other transaction.
    #[track_caller]
    fn assert_balances(&self, deposits: usize, withdrawals: usize) {
        let anvil = &self.anvil;
        let deposits = deposits as u128;
        let withdrawals = withdrawals as u128;
        assert_eq!(anvil.balance(&self.mixer), (deposits - withdrawals) * ETHER);
        assert_eq!(anvil.balance(ACCOUNT), withdrawals * ETHER);
        assert_eq!(
            u128::from(anvil.nonce(&anvil.account("ann"))),
            deposits + withdrawals
        );
    }

    /// Creates the directories `0`, `1` and so on. Copying is faster than checking the key again.
    fn attach(&self, count: usize) {
        self.run("attach mixer-deployment --dir 0");
        for name in 1..count {
            let mut copy = Command::new("cp");
            copy.args(["-a", "0", &name.to_string()])
                .current_dir(self.anvil.home());
            assert!(copy.status().unwrap().success());
        }
    }

    /// Starts 20 deposits, calls `meanwhile`, and checks that each has got its own leaf.
    fn deposit_at_once(&self, arguments: impl Fn(usize) -> String, meanwhile: impl FnOnce()) {
        let before = self.anvil.balance(&self.mixer);
        let children = Vec::from_iter((0..20).map(|index| self.spawn(&arguments(index))));
        meanwhile();

        let leaf = |printed: String| {
            printed
                .split("leaf ")
                .nth(1)?
                .split(' ')
                .next()?
                .parse::<u32>()
                .ok()
        };
        let leaves = children
            .into_iter()
            .filter_map(|child| leaf(wait_for_output(child, Exit::Success)));
        assert_eq!(BTreeSet::from_iter(leaves).len(), 20);
        assert_eq!(self.anvil.balance(&self.mixer), before + 20 * ETHER);
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Exit {
    Success,
    Failure,
}

/// Waits for a command, checks its exit status, and returns all that it has printed.
#[track_caller]
fn wait_for_output(child: Child, expected: Exit) -> String {
    let succeeds = expected == Exit::Success;
    let output = child.wait_with_output().unwrap();
    let printed = stderr(&output) + &stdout(&output);
    assert_eq!(output.status.success(), succeeds, "{printed}");
    assert!(!printed.contains("api-key"), "{printed}");
    printed
}

fn fault_at(method: &'static str, fault: Fault) -> impl FnMut(&Value) -> Option<Fault> {
    move |request| (request["method"] == method).then(|| fault.clone())
}

#[test]
#[ignore = "needs anvil"]
fn deposit_survives_a_kill_at_each_request() {
    let scene = Scene::start(FAST);
    for step in 0.. {
        // Old transactions leave the journal, so that each deposit makes the same requests.
        scene.anvil.mine(64);
        let mut requests = 0..;
        let rule = move |_: &Value| (requests.next() == Some(step)).then_some(Fault::HoldRequest);
        let was_killed = scene.kill(&deposit(step), rule);
        // This command finds the leaf by the content of the note.
        let printed = scene.run(&deposit(step));
        assert!(printed.contains(&format!("leaf {step} ")), "{printed}");
        scene.assert_balances(step + 1, 0);
        if !was_killed {
            break;
        }
    }
}

#[test]
#[ignore = "needs anvil"]
fn withdrawal_and_deployment_survive_a_kill_at_each_stage() {
    let scene = Scene::start(FAST);
    for (index, (method, fault)) in STAGES.into_iter().enumerate() {
        assert!(scene.kill(&deposit(index), fault_at(method, fault.clone())));
        scene.run(&deposit(index));
        assert!(scene.kill(&withdraw(index), fault_at(method, fault.clone())));
        let printed = stderr(&scene.command(&withdraw(index)).output().unwrap());
        assert!(printed.contains("took effect in block"), "{printed}");
        scene.assert_balances(index + 1, index + 1);

        let deploy =
            format!("{DEPLOY} --dir {index} --out {index}-public --keys zk-profile/keys/mixer");
        assert!(scene.kill(&deploy, fault_at(method, fault)));
        scene.run(&deploy);
        assert_eq!(
            scene.anvil.nonce(&scene.anvil.account("olga")),
            index as u64 + 2
        );
    }
    scene.run("attach 0-public --dir ben");
}

#[test]
#[ignore = "needs anvil"]
fn lost_replies_and_limits_of_a_provider_change_nothing() {
    let scene = Scene::start(FAST);
    for (index, fault) in [Fault::LoseReply, Fault::Status(429)]
        .into_iter()
        .enumerate()
    {
        // Each request fails at its first attempt.
        let mut seen = BTreeSet::new();
        scene
            .proxy
            .inject(move |request| seen.insert(request.to_string()).then(|| fault.clone()));
        scene.run(&deposit(index));
        scene.run(&withdraw(index));
        scene.assert_balances(index + 1, index + 1);
        scene.anvil.mine(25);
    }

    scene.proxy.limit_logs(10);
    scene.run(&deposit(2));
    scene.attach(1);
    scene.run(&(withdraw(2) + " --dir 0"));
    scene.assert_balances(3, 3);
}

#[test]
#[ignore = "needs anvil"]
fn next_command_settles_unknown_and_reorganised_payments() {
    let scene = Scene::start(&[]);

    // The deposit reaches the node, but from then on no reply comes back.
    let mut is_cut_off = false;
    scene.proxy.inject(move |request| {
        is_cut_off |= request["method"] == BROADCAST;
        is_cut_off.then_some(Fault::LoseReply)
    });
    scene.fails(&(deposit(0) + " --timeout 1"), "is unknown");
    scene.proxy.inject(|_| None);
    assert!(scene.run(&withdraw(0)).contains("0.note took effect"));
    scene.assert_balances(1, 1);

    // The chain drops both transactions. The next command sends them again.
    scene.anvil.reorg(2);
    scene.assert_balances(0, 0);
    assert!(scene.run(&deposit(1)).contains("After a reorganisation"));
    scene.assert_balances(2, 1);

    // Another deposit takes the leaf that Ann's had.
    scene.anvil.reorg(1);
    scene.attach(1);
    scene.run("deposit --note olga.note --account olga --dir 0");
    scene.run(&withdraw(1));
    assert_eq!(scene.anvil.balance(&scene.mixer), ETHER);
    assert_eq!(scene.anvil.balance(ACCOUNT), 2 * ETHER);
}

#[test]
#[ignore = "needs anvil"]
fn twenty_simultaneous_deposits_succeed_once_each() {
    let scene = Scene::start(FAST);
    let anvil = &scene.anvil;
    scene.attach(20);
    scene.deposit_at_once(deposit, || ());
    scene.deposit_at_once(
        |index| format!("{} --dir {index}", deposit(20 + index)),
        || (),
    );
    scene.assert_balances(40, 0);

    // Twenty accounts estimate their gas for the same leaf, and all but one get another leaf.
    scene.proxy.inject(fault_at(BROADCAST, Fault::LoseRequest));
    let with_own_key = |index: usize| {
        anvil.account(&index.to_string());
        format!("deposit --note {index}.own --dir {index} --account {index}")
    };
    scene.deposit_at_once(with_own_key, || {
        until("all have estimated their gas", || {
            let requests = scene.proxy.requests();
            requests
                .into_iter()
                .filter(|request| request["method"] == "eth_estimateGas")
                .nth(19)
        });
        scene.proxy.inject(|_| None);
    });
}

#[test]
#[ignore = "needs anvil"]
fn mistakes_get_a_clear_error_before_anything_is_sent() {
    let scene = Scene::start(&[]);
    let anvil = &scene.anvil;
    let home = scene.anvil.home();
    let refused = |more: &str, expected| scene.fails(&format!("{} {more}", deposit(0)), expected);
    scene
        .proxy
        .inject(|_| Some(Fault::Error("api-key has expired".into())));
    refused("", "has expired");
    scene.proxy.inject(|_| Some(Fault::Status(429)));
    refused("--timeout 1", "HTTP 429");
    scene.proxy.inject(|_| None);

    let sepolia = Anvil::start(&["--chain-id", "11155111"]);
    refused(&format!("--rpc-url {}", sepolia.url()), "wrong chain");
    refused("--chain sepolia", "wrong chain");
    write_private(&home.join("wrong"), "wrong");
    refused("--password-file wrong", "wrong password");
    let closed = format!(
        "--rpc-url http://me:api-key@127.0.0.1:{}/api-key",
        free_ports(1).start
    );
    refused(&closed, "connection refused");
    refused("--gas-limit 100000", "raise --gas-limit");
    refused("--gas-price 1wei", "raise --gas-price");
    for balance in [0, ETHER] {
        anvil.set_balance(&anvil.account("ann"), balance);
        refused("", "too little ether");
    }

    let path = home.join("zk-profile/deployments/mixer.json");
    let good = fs::read_to_string(&path).unwrap();
    let other_address = good
        .replace(&scene.mixer, ACCOUNT)
        .replace(&scene.mixer.to_lowercase(), ACCOUNT);
    for damaged in [&good[..good.len() / 2], &other_address] {
        fs::write(&path, damaged).unwrap();
        refused("", "mixer.json: the file is damaged");
    }

    assert!(
        !json!(scene.proxy.requests())
            .to_string()
            .contains(BROADCAST)
    );
    assert!(!home.join("0.note").exists());
}

#[test]
#[ignore = "needs anvil"]
fn https_works_only_with_a_trusted_certificate() {
    let scene = Scene::start(&[]);

    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(scene.anvil.home().join("root.pem"), own.cert.pem()).unwrap();
    let key = PrivateKeyDer::from(own.signing_key);
    #[expect(deprecated, reason = "we do without post-quantum key exchange")]
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.into()], key);
    let config = Arc::new(config.unwrap());
    let proxy = RpcProxy::start_with(&scene.anvil.url(), move |stream| {
        StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream)
    });

    let arguments = format!(
        "{} --rpc-url {}",
        deposit(0),
        proxy.url().replace("http", "https")
    );
    scene.fails(&arguments, "invalid peer certificate");

    let mut trusting = scene.command(&arguments);
    wait_for_output(
        trusting.env("SSL_CERT_FILE", "root.pem").spawn().unwrap(),
        Exit::Success,
    );
    scene.assert_balances(1, 0);
}
