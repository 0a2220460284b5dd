//! The program, as a user runs it.

use std::fs;
use std::path::Path;
use std::process::Command;

use command_line::secrets;
use merkle_proof::Membership;
use proof::statement::Statement;
use ptau::ceremony::Quiet;
use rand::rngs::OsRng;
use serde_json::Value;
use zk_prove_halo2::keys::K;

/// Returns standard output if the command succeeds, and standard error if it exits with 1.
pub(crate) fn run(directory: &Path, arguments: &str) -> Result<String, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_zk-prove-halo2"))
        .args(arguments.split(' '))
        .current_dir(directory)
        .output()
        .unwrap();
    match output.status.code() {
        Some(0) => Ok(String::from_utf8(output.stdout).unwrap()),
        Some(1) => Err(String::from_utf8(output.stderr).unwrap()),
        _ => panic!("{output:?}"),
    }
}

#[test]
fn demo_accepts_the_proof_and_refuses_changes() {
    let report: Value = serde_json::from_str(&run(Path::new("."), "demo --json").unwrap()).unwrap();
    let accepted = [2, 3, 4].map(|step| report["steps"][step]["result"]["accepted"].as_bool());
    assert_eq!(accepted, [true, false, false].map(Some));
}

#[test]
fn powers_of_a_ceremony_give_working_keys() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let mut powers: ptau::Powers = ptau::powers::new(K).unwrap();
    ptau::powers::contribute(&mut powers, None, &mut OsRng, &Quiet).unwrap();
    ptau::write(
        &powers,
        &mut fs::File::create(directory.join("a.ptau")).unwrap(),
    )
    .unwrap();
    let (public, private) = Membership::example(&mut OsRng);
    let input = proof::input::write::<Membership>(&public, &private, true);
    secrets::write_new(&directory.join("input.json"), input.as_bytes()).unwrap();

    let setup = run(directory, "setup --ptau a.ptau --out keys").unwrap();
    assert!(setup.contains("verified, 1 contribution"), "{setup}");
    run(directory, "prove --keys keys --input input.json --out .").unwrap();
    let verify = "verify --keys keys --proof proof.json --public public.json";
    let verdict = run(directory, verify).unwrap();
    assert!(verdict.contains("accepted") && !verdict.contains("WARNING"));
    run(directory, "export --keys keys --out Verifier.sol").unwrap();
    let contract = fs::read_to_string(directory.join("Verifier.sol")).unwrap();
    assert!(!contract.contains("INSECURE"));

    let wrong = input.replace(&public.nullifier.to_string(), "1");
    secrets::write_new(&directory.join("wrong.json"), wrong.as_bytes()).unwrap();
    for (arguments, message) in [
        ("setup --out keys", "choose another directory"),
        (
            "prove --keys keys --input wrong.json --out .",
            "public.nullifier",
        ),
        (
            "prove --keys . --input input.json --out .",
            "create them with `setup`",
        ),
        (
            "verify --keys keys --proof public.json --public proof.json",
            "swapped",
        ),
    ] {
        let error = run(directory, arguments).unwrap_err();
        assert!(error.contains(message), "{arguments}: {error}");
    }
}

#[test]
fn picture_in_the_readme_is_current() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), "draw --levels 2 --out columns.svg").unwrap();
    let drawn = fs::read_to_string(directory.path().join("columns.svg")).unwrap();
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("columns.svg");
    assert!(
        drawn == fs::read_to_string(stored).unwrap(),
        "run `zk-prove halo2 draw --levels 2 --out columns.svg`"
    );
}
