//! Tests that run the program `zk-prove` with command lines.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

#[path = "cli/circom.rs"]
mod circom;
#[path = "cli/noir.rs"]
mod noir;
#[path = "cli/pages.rs"]
mod pages;
#[path = "cli/systems.rs"]
mod systems;
#[path = "cli/walkthroughs.rs"]
mod walkthroughs;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

#[path = "cli/devnet.rs"]
mod devnet;
#[path = "cli/new.rs"]
mod new;
#[allow(
    unreachable_pub,
    reason = "the template is the library of a new project"
)]
#[path = "../template/src/lib.rs"]
mod template;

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
    let output = zk_prove(directory, command);
    let said = [output.stderr, output.stdout].concat();
    let said = String::from_utf8(said).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command}: {said}");
    said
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

const PROVE: &str = "prove mixer --keys keys --input input.json --out proof";
const VERIFY: &str = "verify mixer --keys keys --proof proof/proof.json --public proof/public.json";

#[test]
fn verify_accepts_a_proof_only_with_its_public_inputs() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    assert!(done(at, "setup mixer --out keys").contains("insecure"));
    write_private(&at.join("input.json"), &done(at, "example-input mixer"));
    done(at, PROVE);
    let verdict = json(&done(at, &format!("{VERIFY} --json")));
    assert_eq!(verdict["accepted"], true);
    assert_eq!(verdict["key"], "demo");

    let public = at.join("proof/public.json");
    let mut inputs: Vec<String> = serde_json::from_slice(&fs::read(&public).unwrap()).unwrap();
    inputs[2] = "1".to_owned();
    fs::write(public, serde_json::to_string(&inputs).unwrap()).unwrap();
    assert!(ends_with(1, at, VERIFY).contains("REFUSED"));
}

#[test]
fn input_file_must_be_private_and_valid() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "setup mixer --out keys");
    let sample = done(at, "example-input mixer");
    fs::write(at.join("input.json"), &sample).unwrap();
    fs::set_permissions(at.join("input.json"), fs::Permissions::from_mode(0o644)).unwrap();
    assert!(ends_with(1, at, PROVE).contains("chmod 600"));

    let mut input = json(&sample);
    input["private"]["secret"] = Value::from("hunter2");
    write_private(&at.join("input.json"), &input.to_string());
    let said = ends_with(1, at, PROVE);
    assert!(said.contains("private.secret"), "{said}");
    assert!(!said.contains("hunter2"), "{said}");
    assert!(!at.join("proof").exists());
}

#[test]
fn usage_errors_exit_with_code_2_and_suggest_a_fix() {
    let place = TempDir::new().unwrap();
    let said = ends_with(2, place.path(), "sample no-such-thing");
    assert!(said.contains("zk-prove list"), "{said}");
    ends_with(2, place.path(), "prove mixer");
    let said = ends_with(1, place.path(), VERIFY);
    assert!(said.contains("there are no keys in keys"), "{said}");
    ends_with(2, place.path(), "ptau new 40 powers.ptau");
}

#[test]
fn existing_keys_and_powers_of_tau_files_are_not_overwritten() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "setup mixer --out keys");
    let before = fs::read(at.join("keys/mixer.zkey")).unwrap();
    ends_with(1, at, "setup mixer --out keys");
    assert_eq!(fs::read(at.join("keys/mixer.zkey")).unwrap(), before);
    done(at, "ptau new 4 powers.ptau");
    ends_with(1, at, "ptau new 4 powers.ptau");
}

#[test]
fn ceremony_with_both_phases_creates_a_usable_key() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proof/tests/golden/multiplier");
    for name in ["circuit.r1cs", "witness.wtns"] {
        fs::copy(golden.join(name), at.join(name)).unwrap();
    }
    for step in [
        "ptau new 4 0.ptau",
        "ptau contribute 0.ptau 1.ptau --name first",
        "ptau beacon 1.ptau 2.ptau 0xc0ffee",
        "ptau prepare 2.ptau 3.ptau",
        "ptau verify 3.ptau",
        "zkey new circuit.r1cs 3.ptau 0.zkey",
        "zkey contribute 0.zkey 1.zkey --name first",
        "zkey beacon 1.zkey 2.zkey c0ffee",
        "zkey verify circuit.r1cs 3.ptau 2.zkey",
    ] {
        done(at, step);
    }
    let shown = json(&done(at, "inspect 2.zkey --json"));
    assert_eq!(shown["contributions"].as_array().unwrap().len(), 2);
    let fresh = done(at, "inspect 0.zkey");
    assert!(fresh.contains("WARNING"), "{fresh}");
    done(at, "groth16 prove 2.zkey witness.wtns --out proof");
    let key = done(at, "export verification-key 2.zkey");
    fs::write(at.join("vkey.json"), key).unwrap();
    let verdict = done(
        at,
        "groth16 verify vkey.json proof/public.json proof/proof.json",
    );
    assert!(verdict.contains("accepted"), "{verdict}");
    assert!(done(at, "export solidity 2.zkey").contains("contract Verifier"));
    let call = done(at, "export calldata proof/proof.json proof/public.json");
    assert!(call.starts_with("0x"), "{call}");
    // The first key has no contribution, so anyone could forge proofs with it. `prove` must refuse
    // it.
    ends_with(1, at, "groth16 prove 0.zkey witness.wtns --out proof");
    // `zkey verify` must refuse a key that was made for other powers of tau.
    done(at, "ptau new 4 other.ptau");
    done(at, "ptau contribute other.ptau other1.ptau");
    done(at, "ptau prepare other1.ptau other2.ptau");
    ends_with(1, at, "zkey verify circuit.r1cs other2.ptau 2.zkey");
}

#[test]
fn deposit_is_withdrawn_only_once() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note note");
    done(at, "mixer deposit --note other");
    assert_eq!(mode(&at.join("note")), 0o600);
    let withdraw = format!("mixer withdraw --note note --to {ACCOUNT} --json");
    let withdrawn = json(&done(at, &withdraw));
    assert_eq!(withdrawn["deposits"], 2);
    let said = ends_with(1, at, &withdraw);
    assert!(said.contains("already withdrawn"), "{said}");
    ends_with(1, at, "mixer deposit --note note");
}

/// Runs a command that must fail, because the program cannot save the chain.
fn fails_to_save(directory: &Path, command: &str) {
    // The program writes the chain to a new file with this name, and then renames the file. A
    // directory with the same name makes this fail.
    let obstacle = directory.join("zk-devnet/chain.json.new");
    fs::create_dir(&obstacle).unwrap();
    ends_with(1, directory, command);
    fs::remove_dir(&obstacle).unwrap();
}

#[test]
fn deposit_is_undone_if_the_chain_cannot_be_saved() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note first");
    fails_to_save(at, "mixer deposit --note lost");
    done(at, "mixer deposit --note third");
    let withdraw = |note| format!("mixer withdraw --note {note} --to {ACCOUNT}");
    done(at, &withdraw("third"));
    done(at, &withdraw("first"));
    ends_with(1, at, &withdraw("lost"));
}

#[test]
fn default_directory_of_earlier_versions_is_still_used() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note first --dir zk-world");
    done(at, "mixer deposit --note second");
    assert!(!at.join("zk-devnet").exists());
}

#[test]
fn directory_used_by_another_process_is_refused() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note first");
    let lock = fs::File::open(at.join("zk-devnet/LOCK")).unwrap();
    lock.lock().unwrap();
    let said = ends_with(1, at, "token mint --wallet alice 1");
    assert!(said.contains("in use"), "{said}");
}

#[test]
fn failed_registration_can_be_repeated() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    write_private(&at.join("password"), "correct horse\n");
    let command =
        |verb, key| format!("password {verb} --key {key} --user ann --password-file password");
    done(
        at,
        "password register --no-key --user ben --password-file password",
    );
    fails_to_save(at, &command("register", "key"));
    done(at, &command("register", "key"));
    assert!(ends_with(1, at, &command("register", "late")).contains("already registered"));
    assert!(!at.join("late").exists());
    done(at, &command("login", "key"));
}

#[test]
fn login_needs_the_password_and_the_key_file() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    write_private(&at.join("password"), "correct horse\n");
    write_private(&at.join("wrong"), "wrong horse\n");
    let user = "--user alice --password-file password";
    done(at, &format!("password register {user} --key key"));
    assert_eq!(mode(&at.join("key")), 0o600);
    for _ in 0..2 {
        done(
            at,
            &format!("password login --action read {user} --key key"),
        );
    }
    let wrong = "password login --user alice --password-file wrong --key key";
    assert!(ends_with(1, at, wrong).contains("wrong"));
    ends_with(1, at, &format!("password login {user}"));
}

#[test]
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
    assert!(ends_with(1, at, &format!("{signal} a")).contains("AlreadySignalled"));
    done(at, &format!("{signal} b"));
    fs::write(at.join("values"), "41\n42\n").unwrap();
    done(at, "merkle add --leaves values --values");
    done(at, "merkle signal --value 42");
    ends_with(1, at, "merkle prove --value 43");
    ends_with(2, at, "merkle prove --value forty-two");
}

#[test]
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
    let said = String::from_utf8(sent.unwrap().stdout).unwrap();
    assert!(
        said.starts_with("sent to") && !said.contains("balance"),
        "{said}"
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
}

#[test]
fn audit_reports_no_problem_in_the_mixer() {
    let place = TempDir::new().unwrap();
    let report = json(&done(place.path(), "audit mixer --json"));
    assert_eq!(report["findings"].as_array().unwrap().len(), 0);
}

#[test]
fn second_witness_of_the_audit_gives_an_accepted_proof() {
    use proof::files::{r1cs, wtns};
    use proof::r1cs::{R1cs, Term};

    let place = TempDir::new().unwrap();
    let at = place.path();
    // root * root = square
    let mut circuit = R1cs {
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
    wtns::write(&[1, 5, 25].map(Into::into), create("root.wtns")).unwrap();
    fs::write(at.join("root.sym"), "1,1,0,main.root\n2,2,0,main.square\n").unwrap();

    let audit = "audit --r1cs root.r1cs --wtns root.wtns --second-wtns second.wtns";
    let report = ends_with(1, at, audit);
    assert!(
        report.contains("(main.root): -5 is accepted instead of 5"),
        "{report}"
    );
    assert_eq!(mode(&at.join("second.wtns")), 0o600);

    fs::copy(
        "../lib/core/ptau/tests/golden/final.ptau",
        at.join("final.ptau"),
    )
    .unwrap();
    done(at, "zkey new root.r1cs final.ptau first.zkey");
    done(at, "zkey contribute first.zkey root.zkey --name one");
    fs::write(
        at.join("vkey.json"),
        done(at, "export verification-key root.zkey"),
    )
    .unwrap();
    done(at, "groth16 prove root.zkey second.wtns --out proof");
    done(
        at,
        "groth16 verify vkey.json proof/public.json proof/proof.json",
    );
    let public = json(&fs::read_to_string(at.join("proof/public.json")).unwrap());
    assert!(public[0] != "5" && public[1] == "25", "{public}");
}

#[test]
fn demo_reports_accepted_proofs_and_refused_attacks() {
    let place = TempDir::new().unwrap();
    let rows = json(&done(place.path(), "demo --json"));
    let rows = rows.as_array().unwrap();
    assert_eq!(rows.len(), 7 + usize::from(walkthroughs::has_store()));
    for row in rows {
        assert_eq!(row["accepted"], true, "{row}");
        let attacks = row["attacks"].as_array().unwrap();
        assert!(attacks.len() >= 2 && attacks.iter().all(|attack| attack["refused"] == true));
        assert!(row["gas"].as_array().unwrap().len() >= 2, "{row}");
    }
}
