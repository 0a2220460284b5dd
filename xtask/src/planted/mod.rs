//! `cargo xtask planted`: checks that tests fail when the code has a known bug.
//!
//! # What it is
//!
//! Each patch in `xtask/planted/` adds a bug of a known class and names the tests that must fail
//! (see [`planted_bugs`] for the format). The command copies the workspace and checks that these
//! tests pass. Then it adds one bug after another and checks that the tests fail.
//!
//! # What it guarantees
//!
//! The working tree is not changed. If a patch does not apply, does not compile or names a missing
//! test, the command fails. A test that runs longer than [`scratch::TIMEOUT`] counts as failed.
//!
//! # Limits
//!
//! It is not part of `.ci/run`, because each bug needs a new build of its crates. `.ci/run` uses
//! `tidy` to check that every patch applies and that its tests exist.

mod scratch;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use planted_bugs::{Bug, FOLDER, TestName};

use self::scratch::{Scratch, TestOutcome};
use crate::metadata::Metadata;
use crate::run::{Error, cannot, read, report, root};

/// The file with the macro `statement_tests!`, which defines the tests of every statement.
const STATEMENT_TESTS: &str = "zk-projects/lib/runtime/testkit/src/lib.rs";

/// Options of `cargo xtask planted`.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask planted            every bug
  cargo xtask planted S3         only the bugs of row S3 in docs/internals/bug-classes.md")]
pub(crate) struct Arguments {
    /// Plant only bugs whose patch file name, or row in docs/internals/bug-classes.md such as S3,
    /// contains this text
    filter: Option<String>,
}

/// Plants the selected bugs one after another. Fails if a bug was not noticed by its tests.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Error> {
    let metadata = Metadata::read()?;
    report(findings(&metadata)?)?;

    let filter = arguments.filter.as_deref().unwrap_or_default();
    let mut bugs = Vec::new();
    for path in patches()? {
        // An invalid patch was already reported above.
        bugs.extend(parse(&path)?.ok().filter(|bug| bug.matches(filter)));
    }
    if bugs.is_empty() {
        return report(vec![format!("no bug in {FOLDER} matches `{filter}`")]);
    }

    let scratch = Scratch::new(&root().join("target/planted"))?;
    check_tests_pass(&scratch, &bugs)?;
    let mut findings = Vec::new();
    for bug in &bugs {
        findings.extend(plant(&scratch, bug)?);
    }
    scratch.refresh()?;

    let caught = bugs.len() - findings.len();
    println!("{caught} of {} planted bugs were caught", bugs.len());
    report(findings)
}

/// Checks that each test passes on the unchanged code. A test that always fails would prove
/// nothing.
fn check_tests_pass(scratch: &Scratch, bugs: &[Bug]) -> Result<(), Error> {
    println!("without a bug:");
    scratch.refresh()?;

    let simulation = TestName::simulation();
    let mut tests = BTreeSet::new();
    for bug in bugs {
        tests.extend(bug.tests.iter().map(|test| (bug.package.as_str(), test)));
        if bug.seeds.is_some() {
            tests.insert(("raft-sim", &simulation));
        }
    }

    let mut findings = Vec::new();
    for (package, test) in tests {
        let outcome = run_test(scratch, package, test, None)?;
        if outcome != TestOutcome::Passed {
            findings.push(format!("{test} {outcome} without a planted bug"));
        }
    }
    report(findings)
}

/// Plants one bug and runs its tests. Returns an error message if one of them does not detect the
/// bug.
fn plant(scratch: &Scratch, bug: &Bug) -> Result<Option<String>, Error> {
    println!("{} {}:", bug.row, bug.name);
    scratch.refresh()?;
    scratch.apply(&patch_path(&bug.name))?;

    let mut unnoticed = Vec::new();
    for test in &bug.tests {
        match run_test(scratch, &bug.package, test, None)? {
            TestOutcome::Failed | TestOutcome::Hung => {}
            outcome @ (TestOutcome::Passed | TestOutcome::Absent | TestOutcome::Unbuilt) => {
                unnoticed.push(format!("{test} {outcome}"));
            }
        }
    }
    if bug.seeds.is_some() {
        let test = TestName::simulation();
        let outcome = run_test(scratch, "raft-sim", &test, bug.seeds)?;
        // A simulation that exceeds the time limit does not count as failed.
        if outcome != TestOutcome::Failed {
            unnoticed.push(format!("the simulation {outcome}"));
        }
    }

    if unnoticed.is_empty() {
        println!("  caught");
        return Ok(None);
    }
    println!("  NOT caught");
    let unnoticed = unnoticed.join(", ");
    Ok(Some(format!("{}: NOT caught: {unnoticed}", bug.name)))
}

/// Runs a test, and prints and returns the result.
fn run_test(
    scratch: &Scratch,
    package: &str,
    test: &TestName,
    seeds: Option<u64>,
) -> Result<TestOutcome, Error> {
    let began = Instant::now();
    let outcome = scratch.test(package, test, seeds)?;
    let seconds = began.elapsed().as_secs();
    println!("  {test} {outcome} ({seconds} s with building)");

    // The simulation prints how many seeds it ran until the failure.
    if outcome == TestOutcome::Failed
        && let Some(summary) = scratch
            .printed()?
            .lines()
            .find(|line| line.starts_with("after "))
    {
        println!("    {summary}");
    }
    Ok(outcome)
}

/// Returns a message for each patch that does not apply, has an invalid header, or names a missing
/// package or test.
pub(crate) fn findings(metadata: &Metadata) -> Result<Vec<String>, Error> {
    let mut findings = Vec::new();
    for path in patches()? {
        let found = match parse(&path)? {
            Ok(bug) => missing(metadata, &bug)?,
            Err(problem) => vec![problem],
        };
        for problem in found {
            findings.push(format!("{}: {problem}", path.display()));
        }

        if !applies(&path)? {
            let path = path.display();
            findings.push(format!(
                "{path}: does not apply: update the patch, or delete it"
            ));
        }
    }
    Ok(findings)
}

/// Returns a message for each package or test that `bug` names but that does not exist.
fn missing(metadata: &Metadata, bug: &Bug) -> Result<Vec<String>, Error> {
    let package = metadata.packages.iter().find(|p| p.name == bug.package);
    let Some(folder) = package.and_then(|package| package.manifest_path.parent()) else {
        return Ok(vec![format!("there is no package `{}`", bug.package)]);
    };

    let mut missing = Vec::new();
    for test in &bug.tests {
        let path = folder.join(&test.file);
        let source = if path.exists() {
            read(&path)?
        } else {
            String::new()
        };
        let exists = has_function(&source, &test.function)
            || (source.contains("statement_tests!")
                && has_function(&read(&root().join(STATEMENT_TESTS))?, &test.function));
        if !exists {
            missing.push(format!("there is no test {test}"));
        }
    }
    Ok(missing)
}

/// Returns true if `source` has a function with exactly this name.
fn has_function(source: &str, name: &str) -> bool {
    source.split("fn ").skip(1).any(|rest| {
        rest.strip_prefix(name)
            .is_some_and(|rest| rest.starts_with(['(', '<']))
    })
}

/// Returns the paths of the patches relative to the workspace's root, sorted by name.
fn patches() -> Result<Vec<PathBuf>, Error> {
    let folder = root().join(FOLDER);
    let mut patches = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(cannot(format!("read {FOLDER}")))? {
        let entry = entry.map_err(cannot(format!("read {FOLDER}")))?;
        let name = PathBuf::from(entry.file_name());
        if name.extension() == Some(OsStr::new("patch")) {
            patches.push(Path::new(FOLDER).join(name));
        }
    }
    patches.sort();
    Ok(patches)
}

fn patch_path(name: &str) -> PathBuf {
    root().join(FOLDER).join(format!("{name}.patch"))
}

/// Reads a patch. The outer error means an unreadable file, the inner one an invalid header.
fn parse(path: &Path) -> Result<Result<Bug, String>, Error> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    Ok(Bug::parse(&name, &read(path)?))
}

/// Returns true if the patch applies to the working tree.
fn applies(path: &Path) -> Result<bool, Error> {
    let output = Command::new("git")
        .args(["apply", "--check"])
        .arg(path)
        .current_dir(root())
        .output()
        .map_err(cannot("run `git apply`"))?;
    Ok(output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_is_found_only_by_its_full_name() {
        let source = "#[test]\nfn it_fails() {}\nfn generic<S: Subject>() {}\n";
        assert!(has_function(source, "it_fails"));
        assert!(has_function(source, "generic"));
        assert!(!has_function(source, "it_fail"));
        assert!(!has_function(source, "fails"));
    }
}
