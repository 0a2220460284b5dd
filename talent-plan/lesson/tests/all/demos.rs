//! Builds the three portfolios from our solutions, and runs their demos.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use lesson::portfolio::{Outline, Portfolio};
use lesson::project::Project;
use lesson::{Process, Series, Status, course, lessons};

use crate::solutions::BuildPlace;

/// The longest time for a demo, including its build.
const TIME_LIMIT: Duration = Duration::from_secs(1800);

/// Checks that the demo of the portfolio that begins with the lesson `first` succeeds, and prints
/// the texts in `expected`. `tools` are the outside programs that it needs.
fn assert_demo_prints(first: &str, tools: &[&str], expected: &[&str]) {
    let root = course::root().unwrap();
    let mut search_path = vec![
        Path::new(env!("CARGO_BIN_EXE_lesson")).with_file_name(""),
        root.join("zk-projects/node_modules/.bin"),
        root.join("smart-contracts/node_modules/.bin"),
    ];
    search_path.extend(env::split_paths(&env::var_os("PATH").unwrap()));
    for tool in tools {
        let is_installed = search_path.iter().any(|path| path.join(tool).is_file());
        assert!(
            is_installed,
            "{tool} is missing: run `.ci/install` and `cargo build`"
        );
    }

    let place = BuildPlace::lock();
    let first = lessons::find(first).unwrap();
    // No demo shows the metrics, and their dependencies take long to compile.
    let lessons = Outline::of(first).unwrap().lessons();
    let mut lessons = lessons.filter(|lesson| lesson.name != "metrics");
    let last = lessons.rfind(|other| other.series == first.series).unwrap();
    Project::create(&place.repository, last, &last.with_earlier(), "rust").unwrap();
    Portfolio::open(&place.repository)
        .unwrap()
        .supply_all()
        .unwrap();
    place.share_builds();
    if place.repository.join("import.sh").exists() {
        import_password_circuit(&place.repository);
    }

    let mut demo = Command::new("bash");
    demo.arg("demo.sh").current_dir(&place.repository);
    demo.env("PATH", env::join_paths(search_path).unwrap());
    let output = Process::run(&mut demo, TIME_LIMIT).unwrap();

    println!("{}", output.stdout);
    assert!(
        matches!(output.status, Status::Code(0)),
        "{}",
        output.stderr
    );
    for text in expected {
        assert!(
            output.stdout.contains(text),
            "the demo did not print `{text}`"
        );
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn database_answers_after_the_death_of_its_leader() {
    let expected = ["survived the death of the leader", "still has 9 coins"];
    assert_demo_prints("1", &["redis-cli"], &expected);
}

#[test]
#[ignore = "needs anvil and solc"]
fn mixer_pays_on_anvil() {
    assert_demo_prints(
        "password",
        &["node", "solcjs", "anvil", "cast", "zk-prove"],
        &[
            "accepts the proof of password",
            "The recipient has 0.99 ether.",
            "The mixer has paid exactly once.",
        ],
    );
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_accepts_the_proof_of_the_prover() {
    let verdicts = ["snarkjs: OK!", "snarkjs: Invalid proof"];
    assert_demo_prints("proofs", &["snarkjs"], &verdicts);
}

/// Imports the circuit from a portfolio of applications. That portfolio is then deleted, because
/// the prover's demo must run without it.
fn import_password_circuit(prover: &Path) {
    // In this place, it uses the same build directory as the prover.
    let applications = prover.join("my-applications");
    let password = lessons::find("password").unwrap();
    Project::create(&applications, password, &[password], "rust").unwrap();
    fs::copy(prover.join("Cargo.lock"), applications.join("Cargo.lock")).unwrap();

    let mut import = Command::new("bash");
    import.args(["import.sh", "my-applications"]);
    let output = Process::run(import.current_dir(prover), TIME_LIMIT).unwrap();
    assert!(
        matches!(output.status, Status::Code(0)),
        "{}",
        output.stderr
    );

    fs::remove_dir_all(applications).unwrap();
}
