//! The rollup's walkthroughs, and its faults on a node.

use std::io::{self, Read};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use std::{fs, thread};

use test_support::{Anvil, Fault, Process, RpcProxy, free_ports, until};

use crate::shell::{Shell, commands, run_on_node, run_page, run_script_on_node, split_page};

const README: &str = "zk-projects/rollup/README.md";
/// Number of blocks after which anvil calls a block final.
const FINALITY: u64 = 64;

/// Continues the README, which leaves Ann with 3.5 ether and Ben with 2.5.
const REFUSALS: &str = "
    ann='zk-prove rollup send --wallet ann.wallet --to'
    zk-prove rollup deposit --wallet cy.wallet 1
    refused 'no account' $ann 0x1111111111111111111111111111111111111111 1
    refused 'several wallets' $ann ${ben%-*} 1
    refused 'already in a batch' $ann $ben 1.5
    $ann outside 0.5
    zk-prove rollup run --once
    zk-prove rollup withdraw --wallet ann.wallet | grep 0.5
    $ann $ben 1
    rm -r zk-profile/rollup # the next command delivers the lost transfer again
    refused 'already waiting' $ann $ben 1
    zk-prove rollup show | grep 'batch: 1 from 1 to 2'
    refused 'at most 2 ' $ann $ben 3
    refused 'at most 2.5' zk-prove rollup send --wallet ben.wallet --to outside 3
    mv zk-profile/keys lost-keys
    refused 'restore the key' zk-prove rollup deposit --wallet ann.wallet 5
    zk-prove rollup exit --wallet ann.wallet
    refused 'exit is waiting' $ann $ben 2
    sleep 1 # the exit delay
    zk-prove rollup exit --wallet ann.wallet | grep 'paid you 3 ether'
    zk-prove rollup exit --wallet ben.wallet | grep 'paid you 2.5 ether'
    zk-prove rollup exit | grep 'paid you 1 ether'
    refused frozen zk-prove rollup run";

#[test]
#[ignore = "slow"]
fn walkthrough_of_the_rollup_works() {
    run_page(README, REFUSALS);
}

#[test]
#[ignore = "needs anvil"]
fn walkthrough_on_a_node_works() {
    let more = "
        refused 'with --operator' zk-prove rollup send --wallet ann.wallet --to $ben 1 --dir ann
        refused 'belongs to' zk-prove rollup exit --wallet ann.wallet --dir ben --account ben
        refused 'the operator is' zk-prove rollup run --once --dir ann --account ann
        zk-prove rollup show --dir ann | grep 'unknown without'
        zk-prove rollup show --dir olga | grep 'batch: none'";
    run_on_node(README, more);
}

/// Installs a `zk-prove-halo2` whose verifier accepts everything, because a real proof takes
/// minutes. `rollup/tests/capstone.sh` runs both real programs.
const FAKE_HALO2: &str = r#"
mkdir bin; cp "$(command -v zk-prove)" bin; PATH=$PWD/bin:$PATH
cat > bin/zk-prove-halo2 << 'END'
#!/bin/sh -eC
mkdir -p "$5"
echo '{"proof": "0x00"}' > "$5/proof.json"
echo '{"creation_code": "0x69600660005260206000f3600052600a6016f3"}'
END
chmod +x bin/zk-prove-halo2
"#;

#[test]
fn capstone_settles_its_stored_proof_and_refuses_forgeries() {
    let (demo, _) = split_page("zk-projects/rollup/aggregation.md", "## The demo");
    Shell::new().follow(&demo, "");
}

#[test]
#[ignore = "slow"]
fn fresh_capstone_fails_with_a_verifier_that_accepts_anything() {
    let script = "refused BatchNotProved zk-prove demo capstone --fresh";
    Shell::new().run(&[FAKE_HALO2, script].concat());
}

#[test]
#[ignore = "needs anvil"]
fn operator_fills_an_aggregate_unless_a_request_is_old() {
    let (page, _) = split_page(
        "zk-projects/rollup/aggregation.md",
        "## On an Ethereum node",
    );
    let page = commands(&page).replace("--timeout 3600", "");
    let more = "
        zk-prove rollup show --dir ann | grep '5 to 1; deposit of 5 to 2'
        zk-prove rollup exit --dir ann --account ann
        cast rpc evm_increaseTime 600
        zk-prove rollup balance --wallet ann.wallet --wait --dir ann | grep 'withdraw`: 3.5'
        refused 'at most 129600s' zk-prove rollup run --collect 2d --dir olga --account olga";
    let options = ["--block-time", "1", "--slots-in-an-epoch", "1"];
    run_script_on_node(&options, &[FAKE_HALO2, &page, more].concat());
}

#[test]
#[ignore = "needs anvil"]
fn verifier_counts_as_insecure_until_its_code_is_checked() {
    let script = "
        deploy='zk-prove rollup deploy --aggregate 2 --dir olga --account olga --broadcast'
        refused '1s to 30d' $deploy --ptau any.ptau --exit-delay 31d
        refused 'pass --ptau' $deploy
        refused 'other files' $deploy --ptau any.ptau --out bin
        [ $(cast nonce $(cast wallet address --account olga)) = 0 ]
        $deploy --ptau any.ptau
        $deploy --ptau any.ptau | grep 'rollup is already deployed'
        attach='zk-prove rollup attach rollup-deployment --dir ann'
        refused 'was not checked' $attach
        $attach --allow-insecure-keys | grep 'NOT checked'
        $attach --allow-insecure-keys --json | grep unchecked_verifier
        $attach --ptau any.ptau | grep 'Code and keys match'
        sed -i s/0x696006/0x696007/ bin/zk-prove-halo2
        refused 'has other code' $attach --ptau any.ptau --allow-insecure-keys";
    run_script_on_node(&["--chain-id", "11155111"], &[FAKE_HALO2, script].concat());
}

/// A rollup to which Ann, Ben and Cy have attached, on a node that mines only on demand.
struct Scene {
    anvil: Anvil,
    shell: Shell,
    /// The address of the operator's service.
    service: String,
}

impl Scene {
    fn start() -> Self {
        let anvil = Anvil::start(&[]);
        let scene = Self {
            shell: Shell::on_node(anvil.url()),
            service: format!("127.0.0.1:{}", free_ports(1).start),
            anvil,
        };
        scene.run(
            "by olga deploy --batch-size 2 --broadcast
            for name in ann ben cy; do by $name attach rollup-deployment; done",
        );
        scene
    }

    /// Runs a script with these functions: `by PERSON COMMAND`, `deposit PERSON ETHER`,
    /// `send PERSON RECEIVER ETHER`, and `has PERSON ETHER`, which waits for the person's batches.
    fn run(&self, script: &str) -> String {
        let functions = r#"
            by() { zk-prove rollup "${@:2}" --dir $1 --account $1; }
            deposit() { by $1 deposit --wallet $1.wallet "${@:2}"; }
            send() { by $1 send --wallet $1.wallet --to $(cast wallet address --account $2) "${@:3}" --operator $url; }
            has() { by $1 balance --wallet $1.wallet --wait | grep "You have $2 ether"; }"#;
        self.shell
            .run(&format!("url=http://{}{functions}\n{script}", self.service))
    }

    fn spawn(&self, person: &str, arguments: &str) -> Process {
        let mut command = self.shell.command("zk-prove");
        command.arg("rollup").args(arguments.split_whitespace());
        command.args(["--dir", person, "--account", person]);
        Process::start(command).unwrap()
    }

    fn start_operator(&self, node_url: &str) -> Process {
        let arguments = format!("run --listen {} --rpc-url {node_url}", self.service);
        let operator = self.spawn("olga", &arguments);
        until("the operator listens", || {
            TcpStream::connect(&self.service).ok()
        });
        operator
    }
}

#[test]
#[ignore = "needs anvil"]
fn reorganisation_pays_no_stranger() {
    let scene = Scene::start();
    scene.run("deposit ann 5");
    scene.anvil.mine(FINALITY);
    scene.run("deposit ben 1 | grep 'account 2'; deposit ben 7");
    let operator = scene.start_operator(&scene.anvil.url());
    scene.run("has ben 8; refused 'is not final' send ann ben 2 --timeout 1");
    drop(operator);

    // Cy gets Ben's number. Ben's two deposits and the two batches are then sent again.
    scene.anvil.reorg(4);
    scene.run(
        "deposit cy 3 | grep 'account 2'
        by ben show 2>&1 | grep 'deposit of 7 ether .* failed'",
    );
    scene.anvil.mine(FINALITY);
    let operator = scene.start_operator(&scene.anvil.url());
    scene.run("has ben 1; send ann ben 2; has ann 3; has ben 3; has cy 3");
    drop(operator);

    // Another transaction takes the place of the last batch, so the operator must prove it again.
    scene.anvil.reorg(1);
    scene.run("cast send --account olga $(cast address-zero); has ben 1");
    let operator = scene.start_operator(&scene.anvil.url());
    scene.run("has ann 3; has ben 3");
    scene.anvil.reorg(1);
    scene.run("has ann 3; has ben 3; has cy 3");

    // Final blocks are replaced too, and Tom gets Tia's number. The operator still has Ann's
    // transfers, and its journal has their batches.
    scene.run(
        "for name in tia tom; do by $name attach rollup-deployment; done
        cast block-number > fork
        deposit tia 1; has tia 1",
    );
    scene.anvil.mine(FINALITY);
    scene.run("send ann tia 1; send ann cy 0.5; has ann 1.5");
    drop(operator);
    scene.run(
        "cast rpc anvil_reorg $(($(cast block-number) - $(cat fork))) '[]'
        has ann 3 2>&1 | grep 'on hold'
        deposit tom 1 | grep 'account 4'
        by tia balance --wallet tia.wallet 2>&1 | grep -c 'After a reorganisation' | grep -x 1",
    );
    scene.anvil.mine(FINALITY);
    let _operator = scene.start_operator(&scene.anvil.url());
    scene.run(
        "has tia 1; has ann 3 2>&1 | grep 'you keep the ether'
        send ann tia 1
        has ann 1.5; has tia 2; has cy 3.5; has tom 1",
    );
}

/// Starts a proxy that passes requests to `service`, but loses each reply to a `POST`. Returns its
/// URL, and a channel that reports the losses.
fn lose_replies(service: String) -> (String, Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (report, losses) = mpsc::channel();
    let pass = move |mut client: TcpStream| {
        let mut server = TcpStream::connect(&service)?;
        let mut first = [0];
        client.peek(&mut first)?;
        let mut from = client.try_clone()?;
        let mut to = server.try_clone()?;
        thread::spawn(move || io::copy(&mut from, &mut to));
        // The first letter tells POST from GET.
        if &first == b"P" {
            server.read_to_end(&mut Vec::new())?;
            let _ = report.send(());
        } else {
            io::copy(&mut server, &mut client)?;
        }
        client.shutdown(Shutdown::Both)
    };
    thread::spawn(move || listener.incoming().flatten().map(pass).for_each(drop));
    (url, losses)
}

fn on_broadcast(proxy: &RpcProxy, fault: Fault) {
    proxy.inject(move |request| {
        (request["method"] == "eth_sendRawTransaction").then(|| fault.clone())
    });
}

#[test]
#[ignore = "needs anvil"]
fn kills_and_lost_replies_pay_once() {
    let scene = Scene::start();
    let proxy = RpcProxy::start(&scene.anvil.url());
    let kill_at_broadcast = |mut process: Process| {
        until("the broadcast is held", || proxy.is_holding().then_some(()));
        process.kill();
    };
    on_broadcast(&proxy, Fault::HoldReply);
    kill_at_broadcast(scene.spawn(
        "ann",
        &format!("deposit --wallet ann.wallet 5 --rpc-url {}", proxy.url()),
    ));
    assert!(
        scene
            .run("deposit ann 5 || true")
            .contains("not sent again")
    );

    let deposit = |name| scene.spawn(name, &format!("deposit --wallet {name}.wallet 1"));
    for mut simultaneous in ["ben", "cy", "ben"].map(deposit) {
        assert!(simultaneous.wait().unwrap().success());
    }
    scene.anvil.mine(FINALITY);
    proxy.inject(|_| None);
    let operator = scene.start_operator(&proxy.url());
    scene.run("has ann 5; has ben 2; has cy 1");

    // Ann is killed before she gets the operator's reply, and the operator before its batch is
    // sent.
    on_broadcast(&proxy, Fault::HoldRequest);
    let (url, losses) = lose_replies(scene.service.clone());
    scene.run("zk-prove rollup address --wallet ben.wallet > address");
    let ben = fs::read_to_string(scene.shell.path().join("address")).unwrap();
    let mut ann = scene.spawn(
        "ann",
        &format!("send --wallet ann.wallet --to {ben} 1 --operator {url}"),
    );
    until("the reply is lost", || losses.try_recv().ok());
    ann.kill();
    scene.run("send cy ben 0.5");
    kill_at_broadcast(operator);

    proxy.inject(|_| None);
    let _operator = scene.start_operator(&proxy.url());
    let mut faults = [
        Fault::Status(429),
        Fault::LoseRequest,
        Fault::Error("down".into()),
    ]
    .into_iter();
    proxy.inject(move |request| {
        let is_broadcast = request["method"] == "eth_sendRawTransaction";
        is_broadcast
            .then_some(Fault::LoseReply)
            .or_else(|| faults.next())
    });
    scene.run(
        "has ann 4; has cy 0.5
        send ann ben 1 2>&1 | grep 'paid only once'
        refused 'already in a batch' send ann ben 1
        send ann ben 1 --again
        has ann 3; has ben 4.5",
    );
}

#[test]
#[ignore = "needs anvil"]
fn users_leave_without_the_operator() {
    let scene = Scene::start();
    scene.run(
        "deposit ann 5
        by olga run --once
        deposit ann 2; deposit ben 1
        rm -r olga ann.wallet
        by ann exit | grep 'waits for the operator'
        cast rpc evm_increaseTime 259200; cast rpc evm_mine
        by ann exit | grep 'paid you 7 ether'
        by ben exit | grep 'paid you 1 ether'
        by ann exit --json | grep '\"paid\": \"0\"'",
    );
}
