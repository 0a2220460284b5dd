//! Tests of the password registry on an Ethereum node.

use test_support::{Anvil, Fault, RpcProxy};

use crate::shell::{Shell, run_on_node};

#[test]
#[ignore = "needs anvil"]
fn walkthrough_on_a_node_works() {
    let more = "
        export ZK_PROVE_USER_PASSWORD_FILE=ann.password
        refused 'could try to guess' zk-prove password register --dir ann --account ann --user cy --no-key
        refused 'already registered' zk-prove password register --dir olga --account olga --user ann --key olga.key
        zk-prove password login --dir olga --account ben --user ann --key ann.key";
    run_on_node("zk-projects/password-verifier/README.md", more);
}

#[test]
#[ignore = "needs anvil"]
fn interrupted_registration_keeps_its_key() {
    let anvil = Anvil::start(&[]);
    let proxy = RpcProxy::start(&anvil.url());
    let shell = Shell::on_node(proxy.url());
    shell.run(
        "zk-prove password deploy --account ann --broadcast; umask 077; echo horse > password",
    );
    let command = |verb, user| {
        format!(
            "zk-prove password {verb} --account ann --user {user} --key {user}.key --user-password-file password"
        )
    };
    shell.kill_while_sending(&proxy, Fault::HoldRequest, &command("register", "killed"));
    assert!(
        shell
            .run(&command("register", "killed"))
            .contains("by an earlier transaction")
    );

    let register = command("register", "late");
    let printed = shell.run(&format!(
        "cast rpc evm_setAutomine false
        {register} --timeout 1 || [ $? = 3 ]
        cast rpc evm_mine; cast rpc evm_setAutomine true"
    ));
    assert!(printed.contains("unknown"), "{printed}");
    for user in ["killed", "late"] {
        shell.run(&command("login", user));
    }
}

#[test]
#[ignore = "needs anvil"]
fn retry_completes_an_interrupted_or_dropped_change() {
    let anvil = Anvil::start(&[]);
    let proxy = RpcProxy::start(&anvil.url());
    let shell = Shell::on_node(proxy.url());
    let command = |verb, secrets| {
        format!(
            "zk-prove password {verb} --account ann --user ann --key {secrets}.key --user-password-file {secrets}"
        )
    };
    shell.run("umask 077; echo horse > old; echo staple > new");
    shell.run("zk-prove password deploy --account ann --broadcast");
    shell.run(&command("register", "old"));

    let change = command("change", "old") + " --new-key new.key --new-password-file new";
    shell.kill_while_sending(&proxy, Fault::HoldRequest, &change);
    assert!(shell.run(&change).contains("by an earlier transaction"));

    anvil.reorg(1);
    shell.run(&change);

    shell.run(&format!("refused wrong {}", command("login", "old")));
    shell.run(&command("login", "new"));
}
