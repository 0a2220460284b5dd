//! Runs the published tikv-client's own tests against a cluster of `kvs-node dev`.
//!
//! ```text
//! the package as cargo unpacked it --copy, without its pinned toolchain--> target/tikv-client/source --cargo test --no-run--> programs
//! kvs-node dev, three nodes, an empty directory <-- each test by its name, one after the other: transactions, raw keys, failpoints
//! ```
//!
//! The client's code is not changed. Its tests delete all data, so they need a cluster of their
//! own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use clap::Parser;
use serde::{Deserialize, Serialize};

use test_support::{Error, Process, Result, doing, free_ports, http_get, poll};

const PACKAGE: &str = "tikv-client";
const NODES: u16 = 3;
/// Maximum time until the cluster serves requests.
const STARTING: Duration = Duration::from_secs(30);
/// Maximum duration of a test.
const PATIENCE: Duration = Duration::from_secs(300);

/// Runs the tests of the published tikv-client against a cluster of kvs-node.
#[derive(Parser)]
#[command(
    name = "tikv-client-tests",
    after_help = "Examples:
  cargo run -p cluster-tests --bin tikv-client-tests
  cargo run -p cluster-tests --bin tikv-client-tests -- txn_bank"
)]
struct Arguments {
    /// Part of a test's name; only matching tests run
    filter: Option<String>,
    /// File for the outcomes, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// Names of the client's test programs, in the order in which they run. The second value is the
/// prefix of those tests that run first.
const PROGRAMS: [(&str, &str); 2] = [("integration_tests", "txn_"), ("failpoint_tests", "")];

#[derive(Debug, Serialize)]
struct Outcome {
    program: &'static str,
    test: String,
    passed: bool,
    seconds: f64,
}

fn main() -> ExitCode {
    test_support::exit_code(run(&Arguments::parse()))
}

/// Runs the client's tests against a new cluster. Returns an error if one of the tests fails.
fn run(arguments: &Arguments) -> Result<()> {
    let (version, outcomes) = outcomes(arguments.filter.as_deref().unwrap_or_default())?;
    if let Some(path) = &arguments.json {
        let json = serde_json::to_vec_pretty(&outcomes).expect("outcomes are numbers and texts");
        fs::write(path, json).map_err(doing(format!("write {}", path.display())))?;
    }
    let passed = outcomes.iter().filter(|outcome| outcome.passed).count();
    println!(
        "{passed} of {} tests of {PACKAGE} {version} pass",
        outcomes.len()
    );
    let failed = outcomes.into_iter().filter(|outcome| !outcome.passed);
    test_support::check(
        failed
            .map(|failed| format!("{} fails", failed.test))
            .collect(),
    )
}

/// Runs the tests whose names contain `filter`. Returns the client's version, and the outcome of
/// each test.
fn outcomes(filter: &str) -> Result<(String, Vec<Outcome>)> {
    let node = test_support::build("kvs-node")?;
    let folder = test_support::root().join("target").join(PACKAGE);
    let (version, source) = unpack(&folder)?;
    let programs = build(&source, &folder.join("build"))?;
    let mut chosen = Vec::new();
    for (name, first) in PROGRAMS {
        let program = programs.iter().find(|(built, _)| built == name);
        let (_, program) = program.ok_or_else(|| failed("cargo", format!("no program {name}")))?;
        let tests = choose(tests(program)?, filter, first);
        chosen.extend(tests.into_iter().map(|test| (name, program, test)));
    }
    if chosen.is_empty() {
        return Err(failed(
            PACKAGE,
            format!("no test's name contains `{filter}`"),
        ));
    }
    let dev = Dev::start(&node, &folder)?;
    let outcomes = chosen
        .into_iter()
        .map(|(name, program, test)| run_test(name, program, &source, test, &dev))
        .collect::<Result<_>>()?;
    Ok((version, outcomes))
}

/// Returns the tests whose names contain `filter`. Those that begin with `first` are at the
/// beginning.
fn choose(tests: Vec<String>, filter: &str, first: &str) -> Vec<String> {
    let (mut chosen, after): (Vec<_>, Vec<_>) = tests
        .into_iter()
        .filter(|test| test.contains(filter))
        .partition(|test| test.starts_with(first));
    chosen.extend(after);
    chosen
}

fn failed(program: &str, reason: impl Into<String>) -> Error {
    Error::Program {
        program: program.into(),
        reason: reason.into(),
    }
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    manifest_path: PathBuf,
}

/// Copies the client's source code to a directory where it can be built. Returns the client's
/// version and this directory.
fn unpack(folder: &Path) -> Result<(String, PathBuf)> {
    let output = Command::new("cargo")
        .args(["metadata", "--format-version=1", "--locked"])
        .current_dir(test_support::root())
        .stderr(Stdio::inherit())
        .output()
        .map_err(doing("run cargo metadata"))?;
    let metadata: Metadata = serde_json::from_slice(&output.stdout)
        .map_err(|error| failed("cargo metadata", error.to_string()))?;
    let package = metadata.packages.iter().find(|found| found.name == PACKAGE);
    let package =
        package.ok_or_else(|| failed("cargo metadata", "the package tikv-client is missing"))?;
    let from = package
        .manifest_path
        .parent()
        .expect("a manifest is in a folder");
    let to = folder.join("source");
    if to.exists() {
        fs::remove_dir_all(&to).map_err(doing("remove an older copy"))?;
    }
    copy(from, &to)?;
    let toolchain = to.join("rust-toolchain.toml");
    if toolchain.exists() {
        fs::remove_file(toolchain)
            .map_err(doing("delete the file rust-toolchain.toml of the client"))?;
    }
    // Add a workspace to the client's manifest. Otherwise cargo would search for one in the parent
    // directories.
    let manifest = to.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).map_err(doing("read the client's manifest"))?;
    fs::write(manifest, text + "\n[workspace]\n").map_err(doing("write the client's manifest"))?;
    Ok((package.version.clone(), to))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).map_err(doing("make a folder"))?;
    for entry in fs::read_dir(from).map_err(doing("read the package"))? {
        let entry = entry.map_err(doing("read the package"))?;
        let target = to.join(entry.file_name());
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target).map_err(doing("copy the package"))?;
        }
    }
    Ok(())
}

#[derive(Deserialize)]
struct Built {
    executable: Option<PathBuf>,
    target: Option<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

/// Builds the client's test programs, and returns their names and paths.
fn build(source: &Path, target: &Path) -> Result<Vec<(String, PathBuf)>> {
    eprintln!("building the tests of {PACKAGE}; the first build takes several minutes");
    let output = Command::new("cargo")
        .args(["test", "--no-run", "--tests", "--message-format=json"])
        .args(["--no-default-features", "--features=integration-tests"])
        .current_dir(source)
        .env("CARGO_TARGET_DIR", target)
        .env("CARGO_PROFILE_TEST_DEBUG", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .env("RUSTFLAGS", "--cap-lints=allow")
        .stderr(Stdio::inherit())
        .output()
        .map_err(doing("run cargo"))?;
    if !output.status.success() {
        return Err(failed(
            "cargo test",
            "the client's tests could not be built",
        ));
    }
    let lines = output.stdout.split(|byte| *byte == b'\n');
    let built = lines.filter_map(|line| serde_json::from_slice::<Built>(line).ok());
    let programs = built.filter_map(|built| Some((built.target?.name, built.executable?)));
    Ok(programs.collect())
}

/// Returns the names of all tests in a test program. Returns an error if there are none.
fn tests(program: &Path) -> Result<Vec<String>> {
    let output = Command::new(program)
        .args(["--list", "--format=terse"])
        .output()
        .map_err(doing("list the client's tests"))?;
    let cannot = |reason| failed(&program.display().to_string(), reason);
    if !output.status.success() {
        let reason = format!("the program failed to list its tests: {}", output.status);
        return Err(cannot(reason));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
    let names: Vec<_> = names.map(str::to_owned).collect();
    match names.is_empty() {
        true => Err(cannot("the program contains no tests".into())),
        false => Ok(names),
    }
}

fn run_test(
    name: &'static str,
    program: &Path,
    source: &Path,
    test: String,
    dev: &Dev,
) -> Result<Outcome> {
    let log = dev.folder.join(format!("{test}.log"));
    let file = fs::File::create(&log).map_err(doing("write a test's log"))?;
    let also = file.try_clone().map_err(doing("write a test's log"))?;
    let began = Instant::now();
    let mut command = Command::new(program);
    command
        .args(["--exact", &test, "--test-threads=1", "--nocapture"])
        .current_dir(source)
        .env("PD_ADDRS", format!("127.0.0.1:{}", dev.port))
        .env_remove("MULTI_REGION")
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(also);
    let mut process = Process::start(command)?;
    let status = poll(PATIENCE, || process.ended());
    let outcome = Outcome {
        program: name,
        passed: status.is_some_and(|status| status.success()),
        seconds: began.elapsed().as_secs_f64(),
        test,
    };
    let word = match (outcome.passed, status) {
        (true, _) => "passes".to_owned(),
        (false, None) => format!("HANGS, see {}", log.display()),
        (false, Some(_)) => format!("FAILS, see {}", log.display()),
    };
    println!("{:<44} {:>6.1} s  {word}", outcome.test, outcome.seconds);
    Ok(outcome)
}

/// A cluster for the client's tests. Dropping it stops the nodes.
struct Dev {
    process: Process,
    folder: PathBuf,
    /// Port on which the first node serves TiKV clients.
    port: u16,
}

impl Drop for Dev {
    fn drop(&mut self) {
        // Send SIGTERM, so that `kvs-node dev` also stops its nodes. Ignore errors.
        let _ = self.process.terminate();
    }
}

impl Dev {
    fn start(node: &Path, folder: &Path) -> Result<Self> {
        let folder = folder.join("run");
        if folder.exists() {
            fs::remove_dir_all(&folder).map_err(doing("remove an older cluster"))?;
        }
        fs::create_dir_all(&folder).map_err(doing("make a folder"))?;
        let log = fs::File::create(folder.join("cluster.log")).map_err(doing("write a log"))?;
        let [port, peer_port] = [(); 2].map(|()| free_ports(NODES).start);
        let mut command = Command::new(node);
        command
            .args(["dev", "--nodes", &NODES.to_string()])
            .args(["--port", &port.to_string()])
            .args(["--peer-port", &peer_port.to_string()])
            .arg("--data-dir")
            .arg(folder.join("data"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let dev = Self {
            process: Process::start(command)?,
            folder,
            port: peer_port,
        };
        let regions = || http_get(("127.0.0.1", peer_port), "/pd/api/v1/regions").ok();
        poll(STARTING, || {
            regions().filter(|(_, page)| page.contains("\"leader\":{"))
        })
        .ok_or_else(|| failed("kvs-node dev", "no leader was elected in time"))?;
        Ok(dev)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_list_of_client_tests_is_an_error() {
        for (program, reason) in [
            ("false", "failed to list its tests"),
            ("true", "contains no tests"),
        ] {
            let error = tests(Path::new(program)).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn tests_are_selected_by_name_and_ordered_by_prefix() {
        let all = || ["raw_a", "txn_b", "txn_a"].map(str::to_owned).to_vec();
        assert_eq!(choose(all(), "", "txn_"), ["txn_b", "txn_a", "raw_a"]);
        assert_eq!(choose(all(), "_a", "txn_"), ["txn_a", "raw_a"]);
        assert!(choose(all(), "TYPO", "txn_").is_empty());
    }
}
