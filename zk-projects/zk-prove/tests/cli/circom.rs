//! Tests of the commands for a user's own Circom circuit.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::{command_in, done, ends_with, json, write_private};

const PROVE: &str = "prove circuit.r1cs --input input.json";

/// Returns a directory with a compiled circuit, an input, and snarkjs' keys and proof for them.
fn circuit_files() -> TempDir {
    let place = TempDir::new().unwrap();
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proof/tests/golden/ranges");
    for file in fs::read_dir(golden).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), place.path().join(file.file_name())).unwrap();
    }
    let input = place.path().join("input.json");
    write_private(&input, &fs::read_to_string(&input).unwrap());
    place
}

#[test]
fn own_circuit_is_proved_with_two_commands() {
    let place = circuit_files();
    let at = place.path();
    assert!(done(at, "setup circuit.r1cs").contains("insecure"));
    assert!(done(at, PROVE).contains("insecure"));
    let read = |name| fs::read_to_string(at.join(name)).unwrap();
    assert_eq!(read("proof/public.json"), read("public.json"));
    let verify = "verify --keys keys --public public.json --json --proof";
    let verdict = json(&done(at, &format!("{verify} proof/proof.json")));
    assert_eq!(verdict["key"], "demo");
    done(at, "groth16 verify keys public.json proof/proof.json");
    done(at, "demo circuit.r1cs --input input.json");
    // This proof was created with another key.
    ends_with(1, at, &format!("{verify} proof.json"));
}

#[test]
fn names_come_from_the_sym_file() {
    let place = circuit_files();
    let at = place.path();
    fs::create_dir(at.join("circuit_js")).unwrap();
    fs::rename(at.join("circuit.wasm"), at.join("circuit_js/circuit.wasm")).unwrap();
    let sym = "1,1,1,main.total\n2,2,1,main.tag\n3,3,1,main.price\n4,4,1,main.amount\n";
    fs::write(at.join("circuit.sym"), sym).unwrap();
    done(at, "setup circuit.r1cs");
    assert!(done(at, PROVE).contains("  tag = "));
    assert!(done(at, "export solidity keys").contains("uint256 total, uint256 tag"));
    fs::write(at.join("input.json"), r#"{"price": 1}"#).unwrap();
    let printed = ends_with(1, at, PROVE);
    assert!(
        printed.contains("inputs are missing: tag, amount"),
        "{printed}"
    );

    fs::write(at.join("circuit.sym"), sym.replace("tag", "address")).unwrap();
    done(at, "setup circuit.r1cs --out reserved");
    assert!(done(at, "export solidity reserved").contains("uint256 input0, uint256 input1"));
}

#[test]
fn closed_output_does_not_change_the_verdict() {
    let place = circuit_files();
    let at = place.path();
    done(at, "setup circuit.r1cs");
    for (key, code) in [("verification_key.json", 0), ("keys", 1)] {
        let (_, closed) = std::io::pipe().unwrap();
        let mut verify = command_in(at, &format!("groth16 verify {key} public.json proof.json"));
        assert_eq!(verify.stdout(closed).status().unwrap().code(), Some(code));
    }
}

#[test]
fn replaced_key_in_a_key_directory_is_refused() {
    let place = circuit_files();
    let at = place.path();
    done(at, "setup circuit.r1cs");
    let name = "verification_key.json";
    fs::copy(at.join(name), at.join("keys").join(name)).unwrap();
    ends_with(1, at, "groth16 verify keys public.json proof.json");
    ends_with(1, at, "export solidity keys");
}

#[test]
fn key_of_snarkjs_needs_a_contribution_and_its_own_powers() {
    let place = circuit_files();
    for (code, command) in [
        (0, "groth16 fullprove input.json circuit.wasm final.zkey"),
        (0, "groth16 verify final.zkey public.json proof.json"),
        (2, "powersoftau new bls12377 5 0.ptau"),
        (1, "groth16 prove fresh.zkey witness.wtns"),
        (0, "powersoftau new bn128 5 0.ptau"),
        (0, "powersoftau contribute 0.ptau 1.ptau"),
        (0, "powersoftau prepare phase2 1.ptau other.ptau"),
        (1, "zkey verify circuit.r1cs other.ptau final.zkey"),
    ] {
        ends_with(code, place.path(), command);
    }
    assert!(done(place.path(), "inspect fresh.zkey").contains("WARNING"));
}

#[test]
fn generator_on_the_slow_path_gets_a_notice() {
    let place = circuit_files();
    let calculate = || {
        ends_with(
            0,
            place.path(),
            "wtns calculate circuit.wasm input.json new.wtns",
        )
    };
    assert!(!calculate().contains("slower"));

    // As after `wasm-strip`, the library's first function cannot be found by its name.
    let path = place.path().join("circuit.wasm");
    let mut wasm = fs::read(&path).unwrap();
    let name = b"Fr_int_copy";
    let start = wasm.windows(name.len()).rposition(|bytes| bytes == name);
    wasm[start.unwrap()] = b'X';
    fs::write(path, wasm).unwrap();
    assert!(calculate().contains("slower"));
}

#[test]
fn file_of_the_wrong_kind_is_named_with_a_remedy() {
    let place = circuit_files();
    for (command, remedy) in [
        (
            "setup circuit.circom",
            "circom circuit.circom --prime bn128",
        ),
        (
            "groth16 verify final.zkey proof.json public.json",
            "swapped",
        ),
        (
            "groth16 prove circuit.r1cs witness.wtns",
            "setup circuit.r1cs",
        ),
        ("groth16 prove final.zkey input.json", "fullprove"),
        ("verify --keys final.zkey", "pass the directory"),
        ("powersoftau verify final.zkey", "contains a proving key"),
    ] {
        let printed = ends_with(1, place.path(), command);
        assert!(printed.contains(remedy), "{command}: {printed}");
    }
}

#[test]
fn results_replace_only_files_of_their_own_kind() {
    let place = circuit_files();
    let at = place.path();
    done(at, "merkle new-identity --secret ann");
    done(at, "wc circuit.wasm input.json witness.wtns");
    assert_eq!(crate::mode(&at.join("witness.wtns")), 0o600);

    for command in [
        "wtns calculate circuit.wasm input.json input.json",
        "groth16 prove final.zkey witness.wtns public.json proof.json",
        "zkey export solidityverifier final.zkey final.zkey",
        "zkey contribute final.zkey circuit.r1cs",
        "powersoftau new bn128 2 final.zkey",
        "r1cs export json circuit.r1cs input.json",
        "r1cs export json circuit.r1cs ann",
    ] {
        assert!(ends_with(1, at, command).contains("not overwritten"));
    }

    fs::write(at.join("empty"), "").unwrap();
    for files in ["same same", "same ./same", "empty empty"] {
        ends_with(2, at, &format!("g16p final.zkey witness.wtns {files}"));
    }
    ends_with(1, at, "g16p final.zkey witness.wtns missing/proof new");
    assert!(!at.join("new").exists());
    assert_eq!(done(at, "-v r1cs info"), done(at, "inspect circuit.r1cs"));

    let piped = done(
        at,
        "groth16 fullProve input.json circuit.wasm final.zkey /dev/fd/1 -v",
    );
    assert!(piped.contains("pi_a"), "{piped}");
}

#[test]
fn repeated_setup_replaces_the_key_and_keeps_contributions() {
    let place = circuit_files();
    let at = place.path();
    let build = || {
        for command in [
            "info -r circuit.r1cs",
            "r1cs export json",
            "powersoftau new bn128 5 0.ptau",
            "powersoftau contribute 0.ptau 1.ptau",
            "powersoftau prepare phase2 1.ptau 2.ptau",
            "groth16 setup circuit.r1cs 2.ptau 0.zkey",
            "zkey contribute 0.zkey 1.zkey",
            "zkey export verificationkey 1.zkey verification_key.json",
        ] {
            done(at, command);
        }
        ["1.ptau", "2.ptau", "1.zkey"].map(|name| fs::read(at.join(name)).unwrap())
    };

    let replaced = BTreeSet::from_iter([build(), build()].concat());
    done(at, "groth16 prove 1.zkey");
    done(at, "groth16 verify");

    build();
    ends_with(1, at, "groth16 verify");
    assert_eq!(backups(at), replaced);
}

#[test]
fn key_is_kept_if_replaced_in_place_or_damaged() {
    let place = circuit_files();
    let at = place.path();
    let key = fs::read(at.join("final.zkey")).unwrap();
    let damaged = key[1..].to_vec();
    fs::write(at.join("damaged.zkey"), &damaged).unwrap();

    ends_with(1, at, "zkey contribute damaged.zkey final.zkey");
    done(at, "zkey contribute final.zkey final.zkey");
    done(at, "zkey beacon final.zkey damaged.zkey 0102 10");
    assert_eq!(backups(at), BTreeSet::from([key, damaged]));
}

/// Returns the content of each backup in a directory.
fn backups(at: &Path) -> BTreeSet<Vec<u8>> {
    let paths = fs::read_dir(at).unwrap().map(|file| file.unwrap().path());
    paths
        .filter(|path| path.extension() == Some("bak".as_ref()))
        .map(|path| fs::read(path).unwrap())
        .collect()
}

#[test]
fn delegated_command_asks_for_the_real_snarkjs() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let assert_asks = || {
        let output = command_in(at, "rp").env("PATH", at).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(test_support::stderr(&output).contains("`r1cs print` needs snarkjs"));
    };

    assert_asks();
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_zk-prove"), at.join("snarkjs")).unwrap();
    assert_asks();
}

#[test]
fn changed_witness_fails_its_check() {
    let place = circuit_files();
    let at = place.path();
    done(at, "wtns check");

    let mut witness = fs::read(at.join("witness.wtns")).unwrap();
    let last_value = witness.len() - 32;
    witness[last_value] ^= 1;
    fs::write(at.join("witness.wtns"), witness).unwrap();
    assert!(ends_with(1, at, "wtns check").contains("violates constraint"));
}

#[test]
fn valid_powers_of_an_unknown_ceremony_come_with_a_warning() {
    let place = circuit_files();
    let at = place.path();
    let name = "powersOfTau28_hez_final_08.ptau";
    done(at, "powersoftau new bn128 2 0.ptau");
    done(at, &format!("powersoftau contribute 0.ptau {name}"));

    let printed = done(at, &format!("powersoftau verify {name}"));
    assert!(printed.contains("not one of the public files"), "{printed}");
}

#[test]
fn small_powers_are_refused_before_they_are_prepared() {
    let place = circuit_files();
    let at = place.path();
    done(at, "powersoftau new bn128 2 small.ptau");
    let printed = ends_with(1, at, "groth16 setup circuit.r1cs small.ptau 0.zkey");
    assert!(printed.contains("powersoftau new bn128 5"), "{printed}");
    assert_eq!(
        json(&done(at, "inspect circuit.r1cs --json"))["needed_power_of_tau"],
        5
    );
}

/// Returns the text that the contract of a key returns from `setup()`.
fn origin(at: &Path, key: &str) -> String {
    let source = done(at, &format!("export solidity {key}"));
    let (_, word) = source.split_once("SETUP = 0x").unwrap();
    String::from_utf8(alloy_primitives::hex::decode(&word[..64]).unwrap()).unwrap()
}

#[test]
fn contract_claims_a_ceremony_only_if_the_key_shows_one() {
    let place = circuit_files();
    let at = place.path();
    done(at, "setup circuit.r1cs");
    done(at, "zkey contribute keys/circuit.zkey more.zkey");
    done(at, "zkey beacon fresh.zkey beacon.zkey 0102 11");
    for export in ["zkev beacon.zkey", "zkesv beacon.zkey"] {
        assert!(ends_with(1, at, export).contains("only beacons"));
    }
    done(at, "zkey export verificationkey more.zkey vkey.json");
    fs::copy(at.join("verification_key.json"), at.join("keys/other.json")).unwrap();
    for (key, expected) in [
        ("keys", "local setup"),
        ("more.zkey", "local setup"),
        ("vkey.json", "unknown"),
        ("keys/other.json", "unknown"),
        ("final.zkey", "ceremony"),
    ] {
        assert!(origin(at, key).starts_with(expected), "{key}");
    }
    let source = done(at, "export solidity keys --abi snarkjs");
    assert!(source.starts_with("// WARNING") && source.contains("function verifyProof("));
}

#[test]
fn key_is_not_exported_with_the_names_of_another_statement() {
    let place = circuit_files();
    let at = place.path();
    fs::rename(at.join("circuit.r1cs"), at.join("password.r1cs")).unwrap();
    done(at, "setup password.r1cs");
    // Both circuits have the same name, and two public inputs.
    for key in ["keys", "final.zkey"] {
        ends_with(1, at, &format!("export solidity password --keys {key}"));
    }
}

#[test]
fn published_hashes_and_beacon_values_are_shown() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "powersoftau new bn128 2 0.ptau");
    let published = json(&done(at, "powersoftau contribute 0.ptau 1.ptau --json"));
    done(at, "powersoftau beacon 1.ptau 2.ptau c0ffee 11");
    for (command, field) in [
        ("inspect", "contributions"),
        ("powersoftau verify", "history"),
    ] {
        let shown = &json(&done(at, &format!("{command} 2.ptau --json")))[field];
        assert_eq!(shown[0]["hash"], published["contribution_hash"]);
        assert_eq!(shown[1]["iterations_log2"], 11);
        assert!(done(at, &format!("{command} 2.ptau")).contains("c0ffee"));
    }
}

#[test]
#[ignore = "needs circom"]
fn mixer_circuit_passes_the_stages_of_its_lesson() {
    let programs = npm_programs();
    let place = TempDir::new().unwrap();
    let output = Command::new(programs.join("circom2"))
        .args(["mixer.circom", "--r1cs", "--wasm", "--sym", "--O0", "-o"])
        .arg(place.path())
        .current_dir(test_support::root().join("zk-projects/mixer-circom"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", test_support::stderr(&output));
    let circuit = place.path().join("mixer.r1cs");
    let lesson = lesson::lessons::find("mixer").unwrap();
    let program = lesson::Program::new(&[circuit.to_str().unwrap()], place.path()).unwrap();
    for stage in lesson.stages {
        lesson::run::assert_passes_stage(lesson, stage, &program);
    }
}

#[test]
#[ignore = "needs circom"]
fn circuit_of_the_readme_is_proved() {
    let (section, _) = crate::shell::split_page("README.md", "## Prove a circuit");
    let (_, rest) = section.split_once("```circom\n").unwrap();
    let (circuit, _) = rest.split_once("```").unwrap();

    let shell = crate::shell::Shell::new();
    fs::write(shell.path().join("cube.circom"), circuit).unwrap();

    let compiler = npm_programs().join("circom2");
    shell.follow(
        &section.replace("npx circom2", compiler.to_str().unwrap()),
        "",
    );
}

#[test]
#[ignore = "needs anvil and circom"]
fn walkthrough_of_the_circom_mixer_works() {
    let more = r#"
        zk-prove mixer deposit --note 2.note --dir ann --account ann
        zk-prove mixer input --note 2.note --to $new --dir ann --pay-gas-myself | zk-prove prove mixer.r1cs --input -
        zk-prove mixer withdraw --proof proof --to $new --dir ann --pay-gas-myself --account ann
        refused 'another circuit' zk-prove mixer deploy --keys keys --dir ben --out other
        zk-prove setup mixer --out rust-keys
        cp rust-keys/* mixer-deployment/keys/mixer
        refused 'another circuit' zk-prove mixer attach mixer-deployment --dir ben"#;
    crate::shell::run_on_node("zk-projects/mixer-circom/README.md", more);
}

/// Returns the directory of `circom2` and `snarkjs`.
pub(crate) fn npm_programs() -> PathBuf {
    test_support::require_path("zk-projects/node_modules/.bin")
}
