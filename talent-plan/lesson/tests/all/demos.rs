//! Builds the three portfolios from our solutions, and runs their demos.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use lesson::portfolio::Portfolio;
use lesson::project::Project;
use lesson::{Process, Series, Status, course, lessons};

use crate::solutions::BuildPlace;

/// The longest time for a demo, including its build.
const TIME_LIMIT: Duration = Duration::from_secs(1800);

/// The milestones of the store, each with a text that the demo prints only from then on.
const MILESTONES: [(&str, &str); 5] = [
    ("1", "kvs get mascot  ->  Key not found"),
    ("2", "microseconds per durable write"),
    ("3", "SET: "),
    ("4", "With 8 clients"),
    ("5", "GET visits  ->  2048"),
];

/// A portfolio in the shared build place, in which our solutions count as finished.
struct Demo {
    place: BuildPlace,
    search_path: OsString,
}

impl Demo {
    /// Creates a portfolio that has finished the lesson `last`. `tools` are the outside programs
    /// that its demo needs.
    fn after(last: &str, language: &str, tools: &[&str]) -> Self {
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
        let last = lessons::find(last).unwrap();
        Project::create(&place.repository, last, &last.with_earlier(), language).unwrap();
        place.share_builds();

        let search_path = env::join_paths(search_path).unwrap();
        Self { place, search_path }
    }

    /// Finishes the lessons of all programs that the portfolio has not begun.
    fn supply_all(&self) {
        let portfolio = Portfolio::open(&self.place.repository).unwrap();
        portfolio.supply_all().unwrap();
    }

    /// Checks that the demo of these `lessons`, or of all, succeeds and prints the texts in
    /// `expected`. Returns its output.
    fn assert_prints(&self, lessons: &[&str], expected: &[&str]) -> String {
        let mut demo = Command::new("bash");
        demo.arg("demo.sh").args(lessons);
        demo.current_dir(&self.place.repository);
        demo.env("PATH", &self.search_path);
        // This profile reuses the compiled dependencies.
        demo.env("BENCHMARK_PROFILE", "dev");
        let output = Process::run(&mut demo, TIME_LIMIT).unwrap();

        println!("{}", output.stdout);
        assert_eq!(output.status, Status::Code(0), "{}", output.stderr);
        for text in expected {
            assert!(
                output.stdout.contains(text),
                "the demo did not print `{text}`"
            );
        }
        output.stdout
    }
}

#[test]
#[ignore = "needs Python and redis-cli"]
fn demo_shows_each_milestone_only_once_it_is_finished() {
    for (finished, (milestone, _)) in MILESTONES.iter().enumerate() {
        let demo = Demo::after(milestone, "python", &["python3", "redis-benchmark"]);

        let printed = demo.assert_prints(&[], &[]);

        for (index, (_, text)) in MILESTONES.iter().enumerate() {
            assert_eq!(printed.contains(text), index <= finished, "{text}");
        }
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn demo_of_month_2_runs_the_benchmark_and_the_pool() {
    let demo = Demo::after("4", "rust", &["redis-benchmark"]);
    demo.assert_prints(&[], &["write/kvs", "read/sled", "a thread pool survives"]);
}

#[test]
#[ignore = "needs redis-cli"]
fn database_answers_after_the_death_of_its_leader() {
    // The dependencies of the metrics take long to compile.
    let demo = Demo::after("bitcask", "rust", &["redis-cli"]);
    demo.supply_all();

    let later = "5 library bitcask 2a 3b percolator cluster transactions";
    demo.assert_prints(
        &Vec::from_iter(later.split(' ')),
        &[
            "a batch is cut off",
            "a value is corrupted",
            "survived the death of the leader",
            "still has 9 coins",
        ],
    );
}

#[test]
#[ignore = "needs anvil and solc"]
fn applications_run_on_anvil_from_the_first_one_on() {
    let tools = ["node", "solcjs", "anvil", "cast", "zk-prove"];
    let demo = Demo::after("password", "rust", &tools);
    demo.assert_prints(&[], &["accepts the proof of password"]);

    demo.supply_all();
    demo.assert_prints(
        &["mixer-contract"],
        &[
            "The recipient has 0.99 ether.",
            "The mixer has paid exactly once.",
        ],
    );
}

#[test]
#[ignore = "slow"]
fn prover_has_a_demo_after_its_first_lesson() {
    let demo = Demo::after("proofs", "rust", &[]);

    let printed = demo.assert_prints(&[], &["a comparison, with the help of the prover"]);

    assert!(!printed.contains("kzg"), "{printed}");
}

#[test]
#[ignore = "needs snarkjs"]
fn snarkjs_accepts_the_proof_of_the_prover() {
    let demo = Demo::after("groth16", "rust", &["snarkjs"]);
    import_password_circuit(&demo.place.repository);

    demo.assert_prints(&[], &["snarkjs: OK!", "snarkjs: Invalid proof"]);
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
