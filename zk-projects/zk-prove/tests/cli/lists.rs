//! Tests of the Merkle proof and the login on a node. Both keep only the root of a list there.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::{fs, thread};

use test_support::{Anvil, Fault, RpcProxy};

use crate::shell::{Shell, run_on_node, run_script_on_node};

const SEND: &str = "eth_sendRawTransaction";
/// Drops the last block, and lets another transaction take its nonce, so that it cannot return.
const DROP_LAST_CHANGE: &str = "
    cast rpc anvil_reorg 1 '[]'
    cast send --account olga $(cast wallet address --account olga)";

/// A node that mines at once, and an administrator's shell that reaches it through a proxy.
struct Faulty {
    shell: Shell,
    proxy: RpcProxy,
    anvil: Anvil,
}

impl Faulty {
    fn start() -> Self {
        let anvil = Anvil::start(&[]);
        let proxy = RpcProxy::start(&anvil.url());
        let shell = Shell::on_node(proxy.url());
        Self {
            shell,
            proxy,
            anvil,
        }
    }

    fn run(&self, script: &str) {
        self.shell
            .run(&format!("export ETH_KEYSTORE_ACCOUNT=olga\n{script}"));
    }

    /// Kills a command while the proxy holds its transaction, or the reply to it.
    fn kill(&self, arguments: &str, fault: Fault) {
        let command = format!("zk-prove {arguments} --account olga");
        self.shell.kill_while_sending(&self.proxy, fault, &command);
    }

    /// Runs a command whose transaction never reaches the node.
    fn run_losing_transaction(&self, arguments: &str) {
        self.proxy
            .inject(|request| (request["method"] == SEND).then_some(Fault::LoseRequest));
        self.run(&format!(
            "(zk-prove {arguments} --timeout 1 2>&1 || true) | grep unknown"
        ));
        self.proxy.inject(|_| None);
    }

    /// Returns a URL that serves a file once.
    fn serve(&self, file: &str) -> String {
        let body = fs::read(self.shell.path().join(file)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/{file}", listener.local_addr().unwrap());
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream)
                .lines()
                .find(|line| line.as_ref().unwrap().is_empty());
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n",
                body.len()
            )
            .unwrap();
            stream.write_all(&body).unwrap();
        });
        url
    }
}

#[test]
#[ignore = "needs anvil"]
fn merkle_walkthrough_on_a_node_works() {
    let more = "
        signal='zk-prove merkle signal --dir ben --secret ben.secret --message no --scope'
        refused already $signal budget --relayer http://127.0.0.1:8004
        refused --relayer $signal party
        refused 'can change' zk-prove merkle add --leaves leaves.txt --dir ben --account ben
        refused 'not an exported' zk-prove merkle export --dir olga --out ben.secret
        tail -1 leaves.txt > cy.leaf
        zk-prove merkle remove --leaves cy.leaf --dir olga --account olga
        signal+=' party --pay-gas-myself --account ben'
        refused --list $signal
        refused 'not match' $signal --list members.txt
        zk-prove merkle export --dir olga
        $signal --list members.txt | grep 'One of 2 members'";
    run_on_node("zk-projects/merkle-proof/README.md", more);
}

#[test]
#[ignore = "needs anvil and curl"]
fn login_walkthrough_on_a_node_works() {
    test_support::require("curl");
    let more = r#"
        service=http://service.localhost:8001 list='curl -sf http://wallet.localhost:8002/list'
        request=$(curl -sf -c cookies $service/login/request)
        answer="zk-prove login answer $request --dir ann --service $service --wallet ann.wallet"
        refused --list $answer
        answer+=' --list credentials.list'
        $answer | curl -sf -b cookies -c cookies --data-binary @- $service/login/answer
        curl -sf -b cookies $service/check
        $list -o before

        holder=$(grep -o '[0-9a-f]\{64\}' issued.txt)
        digits() { find "$@" -type f -size -1000 | xargs od -An -v -tx1 | tr -d ' \n'; }
        ids=$(digits olga/login-list/*.holders)
        test "$(digits credentials.list login-deployment | grep -c $ids)" = 0

        zk-prove login revoke --holder $holder --dir olga --account olga
        refused 'not match' $answer
        test "$($list -w '%{http_code}')" = 503
        zk-prove login export --dir olga
        refused 'not on' $answer
        $list -o after
        refused differ cmp before after"#;
    run_on_node("zk-projects/login/README.md", more);
}

#[test]
#[ignore = "needs anvil"]
fn no_member_is_lost_after_faults() {
    let node = Faulty::start();
    node.run(
        "zk-prove merkle deploy --broadcast
        for i in 1 2 3 4 5 6; do zk-prove merkle new-identity --secret $i.secret > $i; done
        zk-prove merkle add --leaves 1",
    );
    node.run(DROP_LAST_CHANGE);
    node.run(
        "refused 'not on the chain' zk-prove merkle export
        zk-prove merkle add --leaves 2 | grep 'in all: 2'",
    );
    node.anvil.reorg(1);
    node.run("zk-prove merkle add --leaves 3 | grep 'in all: 3'");
    node.kill("merkle add --leaves 4", Fault::HoldReply);
    node.run_losing_transaction("merkle add --leaves 5");
    node.run(
        "zk-prove merkle add --leaves 6
        zk-prove merkle export
        grep -v '#' members.txt | cmp - <(cat 1 2 3 4 5 6)",
    );
    // The exported list replaces the administrator's whole directory.
    node.run(&format!(
        "zk-prove merkle attach merkle-deployment --dir new
        echo 7 > 7
        zk-prove merkle add --leaves 7 --dir new --list {} | grep 'in all: 7'
        refused 'another place' zk-prove merkle add --leaves 1",
        node.serve("members.txt")
    ));
}

#[test]
#[ignore = "needs anvil"]
fn no_removal_is_lost_after_faults() {
    let node = Faulty::start();
    node.run(
        "zk-prove merkle deploy --broadcast
        for i in 1 2 3 4; do echo $i | tee $i; done > all
        zk-prove merkle add --leaves all
        zk-prove merkle remove --leaves 1",
    );
    node.run(DROP_LAST_CHANGE);
    node.run(
        "refused 'not on the chain' zk-prove merkle export
        zk-prove merkle add --leaves all | grep 'in all: 3'",
    );

    node.kill("merkle remove --leaves 2", Fault::HoldReply);
    node.run("zk-prove merkle remove --leaves 2 | grep 'left: 2'");

    node.run_losing_transaction("merkle remove --leaves 3");
    node.run(
        "zk-prove merkle add --leaves all
        zk-prove merkle export
        grep -xFf all members.txt | cmp - 4",
    );
}

#[test]
#[ignore = "needs anvil"]
fn no_revocation_is_lost_after_faults() {
    let node = Faulty::start();
    let issue = |name| format!("login issue --wallet {name} --born 2001-05-14 --region DE");
    let revoke = |name| format!("login revoke --holder $(grep -o '[0-9a-f]\\{{64\\}}' {name}.id)");
    let add = |name, count| {
        node.run(&format!(
            "zk-prove {} | tee {name}.id | grep 'list: {count}'",
            issue(name)
        ));
    };
    node.run("zk-prove login deploy --broadcast");
    add("ann", 1);
    node.kill(&issue("ben"), Fault::HoldRequest);
    add("ben", 2);
    node.kill(&revoke("ben"), Fault::HoldReply);
    node.run(&format!(
        "zk-prove {} --json | grep '\"gas\": 0'",
        revoke("ben")
    ));
    add("cy", 2);
    node.run(&format!("zk-prove {}", revoke("ann")));
    node.run(DROP_LAST_CHANGE);
    node.run("refused 'not on the chain' zk-prove login export");
    add("di", 2);
    node.run_losing_transaction(&revoke("cy"));
    add("ed", 2);

    node.anvil.mine(70);
    node.run(&format!(
        "cp -a zk-profile backup
        zk-prove {} | grep 'list: 1'
        test $(ls zk-profile/login-list/*.holders | wc -l) = 2
        refused 'Back up' zk-prove {} --dir backup",
        revoke("di"),
        issue("flo")
    ));
}

#[test]
#[ignore = "needs anvil"]
fn change_survives_a_reorganisation_of_final_blocks() {
    let script = "
        add() { echo $1 > leaf; zk-prove merkle add --leaves leaf --account olga; }
        zk-prove merkle deploy --account olga --broadcast
        for leaf in 1 2 3 4; do add $leaf; done
        cast rpc anvil_reorg 4 '[]'
        add 5
        zk-prove merkle export
        grep -v '#' members.txt | cmp - <(seq 5)";
    run_script_on_node(&["--slots-in-an-epoch", "1"], script);
}

#[test]
fn addresses_are_rejected_as_leaves() {
    Shell::new().run(
        "echo 0x70997970C51812dc3A010C7d01b50e0d17dc79C8 > list
        refused address zk-prove merkle root --list list
        refused address zk-prove merkle add --leaves list
        refused address zk-prove vote deploy --question q --option a --option b --trustees 1 --voter-list list
        zk-prove merkle root --list list --values",
    );
}

#[test]
fn derived_identity_depends_only_on_seed_and_label() {
    Shell::new().run(
        "leaf() { zk-prove merkle new-identity --secret $1 --label $2 --seed <(printf %064d $3); }
        first=$(leaf first shop 1)
        test $first = $(zk-prove merkle leaf --secret first)
        test $first = $(leaf again shop 1)
        test $first != $(leaf other-label mint 1)
        test $first != $(leaf other-seed shop 2)
        refused '32 to 65 bytes' zk-prove merkle new-identity --secret weak --label shop --seed <(echo cafe)",
    );
}

#[test]
#[ignore = "slow"]
fn membership_proof_warns_of_a_weak_key_and_list() {
    Shell::new().run(
        "zk-prove setup merkle
        zk-prove merkle new-identity --secret ann > list
        prove() {
            zk-prove merkle prove --secret ann --list list --root $(zk-prove merkle root --list list) --scope 1 --signal 2 2> warnings
        }

        prove | grep $(zk-prove merkle nullifier --secret ann --scope 1)
        grep 'development key' warnings
        grep 'can guess' warnings

        seq 9 >> list
        prove
        test $(grep -c 'can guess' warnings) = 0",
    );
}
