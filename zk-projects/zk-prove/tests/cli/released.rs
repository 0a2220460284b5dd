//! Withdraws, logs in and votes with the files that earlier releases wrote, in
//! `zk-projects/formats`.

use std::fs;
use std::path::Path;

use proof::circuit::R1csCircuit;
use proof::files::zkey;
use proof::key::Origin;
use proof::setup::insecure_setup;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;
use test_support::{Anvil, require, root};
use vote::{Ballot, UntaggedBallot};
use zk_program::{Circuit, KeyDirectory};

use crate::ACCOUNT;
use crate::shell::Shell;
use crate::walkthroughs::build_store;

const RELEASES: &[&str] = &["0.4.0", "0.5.0", "0.6.0"];
/// Their votes have untagged ballots, and their groups accept a removed member for a while.
const BEFORE_0_6: &[&str] = RELEASES.split_at(2).0;
const SINCE_0_6: &[&str] = RELEASES.split_at(2).1;

/// Defines `attach APPLICATION`, with which a new user joins in the profile `new`.
const ATTACH: &str = r#"
    attach() {
        cp -R zk-profile/keys $1-deployment
        mkdir -p new && cp zk-profile/chain.json new
        zk-prove $1 attach $1-deployment --dir new
    }
"#;

fn circuit<S: R1csCircuit>() -> Circuit {
    Circuit::from_statement::<S>().unwrap()
}

fn seeded_key(circuit: &Circuit) -> proof::key::ProvingKey {
    insecure_setup(&circuit.r1cs, &mut ChaCha20Rng::from_seed([0; 32])).unwrap()
}

/// Runs a script in a copy of each release's files, which has the proving keys of `circuits`.
fn with_each(releases: &[&str], circuits: &[Circuit], script: &str) {
    let keys = Vec::from_iter(circuits.iter().map(seeded_key));
    for release in releases {
        let shell = Shell::with_ports();
        shell.run(&format!(
            r#"cp -R "$SOURCES/zk-projects/formats/{release}/." . && chmod -R go= ."#
        ));

        for (Circuit { name, .. }, key) in circuits.iter().zip(&keys) {
            let path =
                KeyDirectory::new(shell.path().join("zk-profile/keys").join(name)).zkey_path(name);
            let mut bytes = Vec::new();
            zkey::write(key, &mut bytes).unwrap();
            fs::write(path, bytes).unwrap();
        }
        shell.run(&["umask 077; chmod -R go= .", ATTACH, script].concat());
    }
}

#[test]
fn notes_are_withdrawn() {
    let script = format!(
        "attach mixer
        zk-prove mixer deploy | grep 'already deployed'
        zk-prove mixer withdraw --note ann.note --to {ACCOUNT} --dir new | grep 'Paid 1 ether'
        zk-prove mixer withdraw --note ben.note --to {ACCOUNT} | grep 'Paid 1 ether'
        refused 'already withdrawn' zk-prove mixer withdraw --note cy.note --to {ACCOUNT}"
    );
    with_each(RELEASES, &[circuit::<mixer::Withdraw>()], &script);
}

#[test]
fn tokens_are_found_and_spent() {
    let script = format!(
        "attach token
        zk-prove token deploy | grep 'already deployed'
        zk-prove token address --wallet ben.seed --dir new | cmp - ben.address
        zk-prove token send --wallet ben.seed --to {ACCOUNT} 2.5 --dir new
        zk-prove token send --wallet ann.seed --to $(cat ben.address) 2.5
        zk-prove token balance --wallet ann.seed | grep 'Balance: 995 tokens'"
    );
    with_each(RELEASES, &[circuit::<token_transfer::JoinSplit>()], &script);
}

#[test]
fn users_log_in_with_their_passwords() {
    let script = "attach password
        zk-prove password login --user ann --key ann.key --user-password-file ann.password --dir new

        # Zoë has registered with a byte order mark and decomposed accents.
        echo 'café noir' > typed
        for file in zoe.password typed; do
            zk-prove password login --user Zoë --key zoe.key --user-password-file $file
        done
        zk-prove password prove --service vault --user zoe --key zoe.key --user-password-file typed \
            --context 7 --commitment $(cat zoe.commitment) --keys zk-profile/keys/password
        grep $(cat zoe.commitment) proof/public.json";
    with_each(RELEASES, &[circuit::<password_verifier::Login>()], script);
}

#[test]
fn members_signal_and_the_group_changes() {
    let script = "attach merkle
        signal='zk-prove merkle signal --scope budget --message no --list members.txt --dir new'
        refused 'already sent' $signal --secret ann.secret
        $signal --secret ben.secret

        zk-prove merkle new-identity --secret di.secret > di.leaf
        zk-prove merkle add --leaves di.leaf | grep 'in all: 4'
        zk-prove merkle remove --leaves di.leaf > removal";
    let circuits = [circuit::<merkle_proof::Membership>()];

    let delayed = format!("{script}; grep 'for 600 more seconds' removal");
    with_each(BEFORE_0_6, &circuits, &delayed);
    let immediate = format!("{script}; [[ $(< removal) != *'more seconds'* ]]");
    with_each(SINCE_0_6, &circuits, &immediate);
}

fn circuits_of_a_vote<B: R1csCircuit>() -> [Circuit; 2] {
    [circuit::<B>(), circuit::<vote::Decryption>()]
}

#[test]
fn open_vote_is_finished_beside_a_new_one() {
    let script = r#"attach vote
        export ZK_PROVE_CHOICE=soup
        refused 'already voted' zk-prove vote cast --member ann.secret --dir new
        for name in ben cy; do zk-prove vote cast --member $name.secret --dir new; done
        zk-prove vote tally --trustee tia.key --dir new | grep 'soup  *3'

        deploy='zk-prove vote deploy --question Lunch? --option pizza --option soup --until 30000d
            --voter-list leaves.txt --trustee-list trustees.txt'
        $deploy | grep 'already deployed'
        $deploy --vote second | grep vote-ballot-verifier"#;
    with_each(SINCE_0_6, &circuits_of_a_vote::<Ballot>(), script);

    let with_old_keys = format!(
        r#"{script}
        $deploy --vote third --keys zk-profile/keys/vote 2>&1 | grep "WARNING: .* find the voter's ballot""#
    );
    let untagged = circuits_of_a_vote::<UntaggedBallot>();
    with_each(BEFORE_0_6, &untagged, &with_old_keys);
}

#[test]
#[ignore = "needs curl"]
fn served_vote_reaches_its_result() {
    require("curl");
    let script = r#"url=http://127.0.0.1:8006
        zk-prove vote serve --vote tea --question Tea? --option yes --option no --until 30000d --url $url --listen 127.0.0.1:8006 &
        until [[ $(curl -s $url/paper) = *\"$circuit\"* ]]; do kill -0 $!; sleep 0.1; done
        ZK_PROVE_CHOICE=no zk-prove vote cast --vote tea --member ben.secret
        until [[ $(curl -s $url/state) = *'"result"'* ]]; do kill -0 $!; sleep 0.1; done
        zk-prove vote audit --vote tea --json | tr -d ' \n' | grep -F '"counts":[1,1]'"#;
    with_each(
        BEFORE_0_6,
        &circuits_of_a_vote::<UntaggedBallot>(),
        &format!("circuit=untagged\n{script}"),
    );
    with_each(
        SINCE_0_6,
        &circuits_of_a_vote::<Ballot>(),
        &format!("circuit=tagged\n{script}"),
    );
}

#[test]
#[ignore = "needs curl"]
fn holder_logs_in_and_the_issuer_continues() {
    require("curl");
    let script = r#"attach login
        url=http://127.0.0.1:8001
        zk-prove login serve --min-age 18 --regions EU --url $url --listen 127.0.0.1:8001 --dir new &
        request=$(curl -sf -c cookies $url/login/request)
        zk-prove login answer --service $url --wallet ann.credential --list credentials.list --dir new -- "$request" > answer
        curl -sf -b cookies -c cookies --data-binary @answer $url/login/answer
        curl -sf -b cookies -D - $url/check | grep -i x-pseudonym

        zk-prove login issue --enrolment ben.enrolment --born 1990-01-31 --region GB | grep 'list: 2'
        zk-prove login revoke --holder $(grep -o '[0-9a-f]\{64\}' issued.txt) | grep 'list: 1'"#;
    with_each(RELEASES, &[circuit::<login::Credential>()], script);
}

#[test]
#[ignore = "slow"]
fn pending_transfer_leaves_the_rollup() {
    let script = "attach rollup
        zk-prove rollup run --once
        zk-prove rollup withdraw --wallet ann.wallet | grep '2 ether'";
    with_each(RELEASES, &[circuit::<rollup::Batch<2>>()], script);
}

#[test]
#[ignore = "slow"]
fn light_client_is_attached() {
    let quorum = circuit::<light_client::statement::Quorum>();
    with_each(
        RELEASES,
        &[quorum],
        "attach light-client | grep 'match the chain'",
    );
}

#[test]
#[ignore = "needs anvil"]
fn journal_finishes_an_interrupted_deployment() {
    let script = r#"cp -R zk-profile/keys node-profile
        zk-prove password deploy --dir node-profile --allow-insecure-keys --broadcast --rebroadcast \
            --unlocked --from 0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266 \
            --out node-deployment | grep 'already deployed'
        cmp node-profile/deployments/password.json node-deployment/deployment.json"#;
    let anvil = Anvil::start(&["--chain-id", "84532"]);
    let script = format!(
        "export ETH_RPC_URL={}; empty=$(cast rpc evm_snapshot)\n{script}\ncast rpc evm_revert $empty",
        anvil.url()
    );
    with_each(RELEASES, &[circuit::<password_verifier::Login>()], &script);
}

#[test]
fn files_of_a_later_release_are_refused() {
    Shell::new().run(
        "zk-prove password deploy --out folder
        sed -i.old 's/\"format\": 3,/\"format\": 4, \"new\": 1,/' folder/deployment.json
        refused 'upgrade zk-prove' zk-prove password attach folder

        echo profile-2 > zk-profile/FORMAT
        refused 'upgrade zk-prove' zk-prove mixer deposit --note note",
    );
}

/// With `BLESS=1`, saves the files under the version of this build.
#[test]
#[ignore = "needs anvil and curl"]
fn files_of_this_build_can_be_recorded() {
    build_store();
    let shell = Shell::with_ports();
    let [ballot, trustee] = circuits_of_a_vote::<Ballot>();
    for circuit in [
        circuit::<password_verifier::Login>(),
        circuit::<merkle_proof::Membership>(),
        circuit::<mixer::Withdraw>(),
        circuit::<token_transfer::JoinSplit>(),
        circuit::<login::Credential>(),
        ballot,
        trustee,
        circuit::<rollup::Batch<2>>(),
        circuit::<light_client::statement::Quorum>(),
    ] {
        let keys = KeyDirectory::new(
            shell
                .path()
                .join("files/zk-profile/keys")
                .join(&circuit.name),
        );
        keys.write(&circuit, &seeded_key(&circuit), Origin::Insecure)
            .unwrap();
    }

    let formats = root().join("zk-projects/formats");
    let record = fs::read_to_string(formats.join("record")).unwrap();
    fs::write(shell.path().join("record"), shell.with_free_ports(&record)).unwrap();
    shell.run("cd files; bash ../record; test -s zk-profile/FORMAT");

    let target = formats.join(env!("CARGO_PKG_VERSION"));
    if std::env::var_os("BLESS").is_some() {
        assert!(!Path::exists(&target), "this release is already recorded");
        shell.run(&format!("cp -R files {}", command_line::quote(target)));
    }
}
