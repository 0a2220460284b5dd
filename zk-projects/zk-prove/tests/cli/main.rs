//! Tests that run the program `zk-prove` with command lines.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod arkworks;
mod audit;
mod bls12_381;
mod circom;
mod deployment;
mod examples;
mod faults;
mod geth;
mod histories;
mod light_client;
mod lists;
mod new;
mod noir;
mod op_stack;
mod pages;
mod password;
mod privacy;
mod profile;
mod provider;
mod relay;
mod released;
mod rollup;
mod shell;
mod systems;
mod text;
mod token;
mod verifier;
mod vote;
mod walkthroughs;

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

/// An account of the local chain.
const ACCOUNT: &str = "0x00000000000000000000000000000000000000b0";

/// Prepares `zk-prove` with the arguments in `command`, which are separated by blanks.
fn command_in(directory: &Path, command: &str) -> Command {
    let mut program = Command::new(env!("CARGO_BIN_EXE_zk-prove"));
    program
        .args(command.split_whitespace())
        .current_dir(directory)
        .env("XDG_CACHE_HOME", directory.join("cache"))
        .env("XDG_STATE_HOME", directory.join("state"))
        .env_remove("CHAIN")
        .env_remove("ETH_RPC_URL")
        .env_remove("ZK_PROVE_DIR");
    program
}

/// Runs the command of [`command_in`].
fn zk_prove(directory: &Path, command: &str) -> Output {
    let output = command_in(directory, command).output();
    output.expect("the program was built for this test")
}

/// Runs a command that must succeed, and returns its standard output.
fn done(directory: &Path, command: &str) -> String {
    let output = zk_prove(directory, command);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command that must end with `code`, and returns its standard error, followed by its
/// standard output.
fn ends_with(code: i32, directory: &Path, command: &str) -> String {
    exits_with(code, &mut command_in(directory, command))
}

/// Like [`ends_with`], for a prepared command.
fn exits_with(code: i32, command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = [output.stderr, output.stdout].concat();
    let printed = String::from_utf8(printed).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {printed}");
    printed
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("--json prints JSON")
}

fn write_private(path: &Path, content: &str) {
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn proof_needs_a_private_valid_input_and_its_public_inputs() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let path = place.path().join("input.json");
    let prove = "prove mixer --input input.json";
    assert!(done(at, "setup mixer").contains("insecure"));
    let sample = done(at, "example-input mixer");
    let mut input = json(&sample);
    input["private"]["secret"] = Value::from("hunter2");
    write_private(&path, &input.to_string());
    let printed = ends_with(1, at, prove);
    assert!(printed.contains("private.secret") && !printed.contains("hunter2"));
    assert!(!at.join("proof").exists());

    write_private(&path, &sample);
    done(at, prove);
    // A second setup must not replace the key.
    ends_with(1, at, "setup mixer");
    assert_eq!(json(&done(at, "verify mixer --json"))["accepted"], true);
    fs::write(at.join("proof/public.json"), r#"["1", "2", "3"]"#).unwrap();
    assert!(ends_with(1, at, "verify mixer").contains("REFUSED"));
    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(ends_with(1, at, prove).contains("chmod 600"));
}

#[test]
fn usage_errors_suggest_a_fix() {
    let place = TempDir::new().unwrap();
    for (code, command, fix) in [
        (2, "setup no-such-thing", "zk-prove inspect"),
        (2, "demo no-such-thing", "zk-prove --help"),
        (2, "audit mixer --wtns my.wtns", ".r1cs"),
        (1, "verify", "there are no keys in keys"),
    ] {
        assert!(ends_with(code, place.path(), command).contains(fix));
    }
}

/// Runs a command that must fail, because the program cannot save the chain.
fn fails_to_save(directory: &Path, command: &str) {
    // The program writes the chain to a new file with this name, and then renames the file. A
    // directory with the same name makes this fail.
    let obstacle = directory.join("zk-profile/chain.json.new");
    fs::create_dir(&obstacle).unwrap();
    ends_with(1, directory, command);
    fs::remove_dir(&obstacle).unwrap();
}

#[test]
#[ignore = "slow"]
fn deposit_is_undone_if_the_chain_cannot_be_saved() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note first");
    assert_eq!(mode(&at.join("first")), 0o600);
    assert!(done(at, "mixer deposit --note first").contains("Nothing was paid"));
    fails_to_save(at, "mixer deposit --note lost");
    done(at, "mixer deposit --note third");
    let withdraw = |note| format!("mixer withdraw --note {note} --to {ACCOUNT}");
    done(at, &withdraw("third"));
    done(at, &withdraw("first"));
    ends_with(1, at, &withdraw("lost"));
}

#[test]
#[ignore = "slow"]
fn command_waits_while_another_uses_its_directory() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "password deploy");
    let lock = fs::File::open(at.join("zk-profile")).unwrap();
    lock.lock().unwrap();
    let mut deposit = command_in(at, "mixer deposit --note note");
    deposit.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut deposit = deposit.spawn().unwrap();
    let mut printed = BufReader::new(deposit.stderr.take().unwrap()).lines();
    assert!(printed.any(|line| line.unwrap().contains("Waiting for another command")));
    assert!(!at.join("note").exists());
    lock.unlock().unwrap();
    assert!(deposit.wait().unwrap().success());
}

#[test]
fn user_name_is_printed_with_its_marks_but_without_control_characters() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    write_private(&at.join("password"), "correct horse\n");

    for (name, printed) in [
        ("लक्ष्मी", "लक्ष्मी"),
        ("O'Neil", "O'Neil"),
        ("a\u{1b}[2J\u{202e}\\", r"a\u{1b}[2J\u{202e}\\"),
    ] {
        let options = format!("--no-key --user {name} --user-password-file password");
        let output = done(at, &format!("password register {options}"));
        assert!(
            output.starts_with(&format!("{printed} is registered")),
            "{output}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn only_the_completed_registration_can_log_in() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    write_private(&at.join("password"), "correct horse\n");
    let command =
        |verb, key| format!("password {verb} --key {key} --user ann --user-password-file password");
    done(
        at,
        "password register --no-key --user ben --user-password-file password",
    );
    fails_to_save(at, &command("register", "key"));
    done(at, &command("register", "key"));
    assert!(ends_with(1, at, &command("register", "late")).contains("already registered"));
    assert!(!at.join("late").exists());
    assert_eq!(mode(&at.join("key")), 0o600);
    done(at, &command("login", "key"));

    ends_with(
        1,
        at,
        "password login --user ann --user-password-file password",
    );
    write_private(&at.join("password"), "wrong horse\n");
    assert!(ends_with(1, at, &command("login", "key")).contains("wrong"));
}

#[test]
#[ignore = "slow"]
fn merkle_commands_allow_one_message_per_member_and_topic() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let leaf = done(at, "merkle new-identity --secret secret");
    fs::write(at.join("leaves"), format!("# members\n17\n{leaf}\n")).unwrap();
    let signal = "merkle signal --secret secret --message yes --scope";
    done(at, "merkle add --leaves leaves");
    ends_with(2, at, "merkle signal --secret secret --scope a");
    ends_with(2, at, "merkle signal --secret secret --message yes");
    done(at, &format!("{signal} a"));
    assert!(ends_with(1, at, &format!("{signal} a")).contains("already sent"));
    done(at, &format!("{signal} b"));
}

#[test]
#[ignore = "slow"]
fn tokens_are_minted_sent_and_withdrawn() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let balance = |wallet| {
        json(&done(
            at,
            &format!("token balance --wallet {wallet} --json"),
        ))
    };
    done(at, "token mint --wallet alice 1000");
    assert_eq!(mode(&at.join("alice")), 0o600);
    let address = done(at, "token address --wallet bob");
    let send = format!("token send --wallet alice --to {}", address.trim());
    let sent = command_in(at, &send).env("ZK_PROVE_AMOUNT", "300").output();
    let printed = String::from_utf8(sent.unwrap().stdout).unwrap();
    assert!(
        printed.contains("Sent to") && !printed.contains("tokens"),
        "{printed}"
    );
    assert!(!ends_with(1, at, &format!("{send} 701")).contains("70"));
    let log = fs::File::create(at.join("log")).unwrap();
    log.set_permissions(fs::Permissions::from_mode(0o644))
        .unwrap();
    let exposed = command_in(at, "token balance --wallet alice")
        .stdout(log)
        .output();
    assert_eq!(exposed.unwrap().status.code(), Some(1));
    assert_eq!(fs::read(at.join("log")).unwrap(), b"");
    assert!(!ends_with(2, at, "token send --wallet alice --to bob 1").contains("bob"));
    assert!(!ends_with(2, at, &format!("{send} 1,234")).contains("234"));
    done(at, &format!("token send --wallet bob --to {ACCOUNT} 100"));
    assert_eq!(balance("alice")["balance"], "700");
    assert_eq!(balance("bob")["balance"], "200");
    let rescanned = json(&done(at, "token scan --wallet bob --json"));
    assert_eq!(rescanned["balance"], "200");

    // A mistyped name must not look like an empty wallet.
    assert!(ends_with(1, at, "token balance --wallet bbo").contains("check --wallet"));
    assert!(!at.join("bbo").exists());
    assert!(ends_with(1, at, "token balance --wallet bob --dir other").contains("--dir"));
}

#[test]
fn second_witness_of_the_audit_gives_an_accepted_proof() {
    use proof::files::{r1cs, wtns};
    use proof::r1cs::{R1cs, Term};

    let place = TempDir::new().unwrap();
    let at = place.path();
    // root * root = square
    let mut circuit: R1cs = R1cs {
        wires: 3,
        public_outputs: 1,
        public_inputs: 1,
        ..R1cs::default()
    };
    for (matrix, wire) in [
        (&mut circuit.a, 1),
        (&mut circuit.b, 1),
        (&mut circuit.c, 2),
    ] {
        let coefficient = 1.into();
        matrix.push_row([Term { wire, coefficient }]);
    }
    let create = |name: &str| fs::File::create(at.join(name)).unwrap();
    r1cs::write(
        &circuit,
        &r1cs::Labels::identity(&circuit),
        create("root.r1cs"),
    )
    .unwrap();
    wtns::write(&[1, 5, 25].map(ark_bn254::Fr::from), create("root.wtns")).unwrap();
    fs::write(at.join("root.sym"), "1,1,0,main.root\n2,2,0,main.square\n").unwrap();

    let audit = "audit root.r1cs --wtns root.wtns --second-wtns second.wtns";
    let report = ends_with(1, at, audit);
    assert!(
        report.contains("(main.root): 5 in one witness, -5 in the other"),
        "{report}"
    );
    assert_eq!(mode(&at.join("second.wtns")), 0o600);

    done(at, "setup root.r1cs");
    done(at, "groth16 prove keys/root.zkey second.wtns");
    done(at, "groth16 verify keys");
    let public = json(&fs::read_to_string(at.join("public.json")).unwrap());
    assert!(public[0] != "5" && public[1] == "25", "{public}");
}

#[test]
fn help_leads_to_the_demo() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    assert!(done(at, "--help").contains("Start here:\n  demo "));
    for command in ["demo password", "password demo"] {
        assert!(done(at, command).contains("On chain  her commitment 0x"));
    }
}

#[test]
#[ignore = "slow"]
fn each_application_has_deploy_and_a_demo_with_a_next_step() {
    walkthroughs::build_store();
    let place = TempDir::new().unwrap();
    let at = place.path();
    let rows = json(&done(at, "demo --json"));
    let facts = [
        "Ann hides",
        "nullifier",
        "deposits 0x",
        "finds 300.",
        "pseudonym",
        "2 yes, 1 no",
        "with 7 ether",
        "shipped",
    ];
    for (index, fact) in facts.iter().enumerate() {
        let field = |name| rows[index][name].as_str().unwrap();
        assert!(rows[index].to_string().contains(fact), "{}", rows[index]);
        done(at, &format!("{} deploy --help", field("application")));
        let next = field("next").split(" >").next().unwrap();
        done(at, &format!("{next} --help"));
    }
}
