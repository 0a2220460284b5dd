//! `lesson repair`: plants a bug from `repair.toml` in a copy of keyproof, and checks whether the
//! learner has fixed it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::SystemTime;

use lesson::project::{REPAIR_MARKER, fill_new_directory, nearest_file};
use lesson::{Error, course, quote};
use planted_bugs::{Bug, FOLDER, SEEDS_VARIABLE, TestName, ran_nothing};
use serde::Deserialize;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson repair                     list the bugs
  lesson repair raft-1              create the directory repair-raft-1, with a bug in it
  lesson repair raft-1 --solution   show the bug")]
pub(crate) struct Arguments {
    /// The name of the bug [default: list all names]
    name: Option<String>,
    /// The new directory [default: repair-NAME]
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Show the bug instead of planting it
    #[arg(long, requires = "name", conflicts_with = "directory")]
    solution: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exercises {
    exercise: Vec<Exercise>,
}

/// A bug for learners. `repair.toml` describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exercise {
    name: String,
    after: String,
    symptom: String,
    patch: String,
}

fn exercises() -> Result<Vec<Exercise>, Error> {
    let text = fs::read_to_string(course::path("repair.toml")?)?;
    Ok(toml::from_str::<Exercises>(&text)?.exercise)
}

impl Exercise {
    fn find(name: &str) -> Result<Self, Error> {
        let found = exercises()?.into_iter().find(|other| other.name == name);
        Ok(found.ok_or_else(|| format!("there is no bug `{name}`; `lesson repair` lists them"))?)
    }

    fn patch_path(&self) -> Result<PathBuf, Error> {
        let folder = course::root()?.join(FOLDER);
        Ok(folder.join(format!("{}.patch", self.patch)))
    }

    fn patch_text(&self) -> Result<String, Error> {
        Ok(fs::read_to_string(self.patch_path()?)?)
    }

    /// Returns the shell commands that fail as long as the bug exists.
    fn commands(&self) -> Result<Vec<String>, Error> {
        let bug = Bug::parse(&self.patch, &self.patch_text()?)?;
        let command = |package: &str, test: &TestName| {
            let target = test.target().join(" ");
            format!(
                "cargo test -p {package} {target} {} -- --include-ignored",
                test.function
            )
        };

        Ok(match bug.seeds {
            // The simulation takes long to build, so it runs only if no other test finds the bug.
            Some(seeds) if bug.tests.is_empty() => {
                let simulation = command("raft-sim", &TestName::simulation());
                vec![format!("{SEEDS_VARIABLE}={seeds} {simulation}")]
            }
            _ => (bug.tests.iter())
                .map(|test| command(&bug.package, test))
                .collect(),
        })
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let mut stdout = command_line::stdout();
    let Some(name) = &arguments.name else {
        writeln!(stdout, "{:15}{:14}symptom", "name", "after lesson")?;
        for exercise in exercises()? {
            let name = exercise.name;
            let after = exercise.after;
            writeln!(stdout, "{name:15}{after:14}{}", exercise.symptom)?;
        }
        let page = course::path("repair.md")?;
        writeln!(
            stdout,
            "\nRun `lesson repair NAME`, or read {}",
            page.display()
        )?;
        return Ok(ExitCode::SUCCESS);
    };

    let exercise = Exercise::find(name)?;
    if arguments.solution {
        let text = exercise.patch_text()?;
        let (_header, bug) = text.split_once("\n\n").unwrap_or_default();
        writeln!(stdout, "{bug}")?;
        writeln!(
            stdout,
            "The lines with + are wrong. The lines with - are the correct code."
        )?;
        return Ok(ExitCode::SUCCESS);
    }

    let default = PathBuf::from(format!("repair-{name}"));
    let directory = arguments.directory.as_ref().unwrap_or(&default);
    fill_new_directory(directory, || create(&exercise, directory))?;

    let path = directory.to_string_lossy();
    println!(
        "Created {path}, a copy of keyproof with one bug. {}\n",
        exercise.symptom
    );
    println!("  1. cd {}", quote(&path));
    println!(
        "  2. Run `lesson`. It shows the test that fails. The first build takes some minutes."
    );
    println!("  3. Fix the code, not the test, and run `lesson` again.");
    Ok(ExitCode::SUCCESS)
}

/// Copies the repository without its history to `directory`, and plants the bug.
fn create(exercise: &Exercise, directory: &Path) -> Result<(), Error> {
    let root = course::root()?;
    let listing = git(&root, &["ls-files", "-z"])?;
    let mut files: Vec<_> = listing.split_terminator('\0').collect();
    files.retain(|file| root.join(file).is_file() && !reveals_bugs(&root, file));

    for file in &files {
        let target = directory.join(file);
        fs::create_dir_all(target.parent().unwrap_or(directory))
            .and_then(|()| fs::copy(root.join(file), &target))
            .map_err(|error| format!("cannot create {}: {error}", target.display()))?;
    }

    git(directory, &["init", "--quiet"])?;
    git(
        directory,
        &["apply", &exercise.patch_path()?.to_string_lossy()],
    )?;

    // A warning about an unused variable would point to the bug, and so would the time of the last
    // change.
    let mut config = File::options()
        .append(true)
        .open(directory.join(".cargo/config.toml"))?;
    config.write_all(b"\n[build]\nrustflags = [\"-Awarnings\"]\n")?;
    let now = SystemTime::now();
    for file in files {
        File::open(directory.join(file))?.set_modified(now)?;
    }
    fs::write(directory.join(REPAIR_MARKER), &exercise.name)?;

    // After this, `git diff` shows only the learner's changes.
    git(directory, &["add", "--all"])?;
    Ok(())
}

/// Returns whether `file` is a patch, or says which test finds which bug.
fn reveals_bugs(root: &Path, file: &str) -> bool {
    let lists_bugs =
        || fs::read_to_string(root.join(file)).is_ok_and(|text| text.contains("xtask planted"));
    file.ends_with(".patch")
        || file == "talent-plan/repair.toml"
        || (file.starts_with("docs/") && lists_bugs())
}

/// Runs git in `directory`, and returns its output.
fn git(directory: &Path, arguments: &[&str]) -> Result<String, Error> {
    let mut command = Command::new("git");
    let output = command.args(arguments).current_dir(directory).output();
    let output = output.map_err(|_| lesson::tools::missing("git"))?;

    if !output.status.success() {
        return Err(format!(
            "`git {}` failed in {}: {}\n`lesson repair` needs an unchanged git clone of keyproof",
            arguments[0],
            directory.display(),
            String::from_utf8_lossy(&output.stderr).trim_end()
        )
        .into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the root of the copy that contains the current directory.
fn current_copy() -> Option<PathBuf> {
    let marker = nearest_file().ok()??;
    let copy = marker.parent().filter(|_| marker.ends_with(REPAIR_MARKER));
    copy.map(Path::to_owned)
}

/// Returns whether `lesson repair` has created the current directory.
pub(crate) fn is_in_copy() -> bool {
    current_copy().is_some()
}

fn current() -> Result<(PathBuf, Exercise), Error> {
    let copy = current_copy().ok_or("go to a directory that `lesson repair` has created")?;
    let exercise = Exercise::find(fs::read_to_string(copy.join(REPAIR_MARKER))?.trim())?;
    Ok((copy, exercise))
}

/// Runs the tests that find the bug of the current copy.
pub(crate) fn check() -> Result<ExitCode, Error> {
    let (copy, exercise) = current()?;
    let mut stdout = command_line::stdout();
    for command in exercise.commands()? {
        writeln!(stdout, "$ {command}")?;
        stdout.flush()?;
        let mut shell = Command::new("sh");
        shell.args(["-c", &command]).current_dir(&copy);
        // In a shared target directory, cargo could confuse the crates of the copy with those of
        // the original.
        shell.env("CARGO_TARGET_DIR", copy.join("target"));

        // Each line is shown at once, because a wrong fix can make the test hang.
        let mut child = shell.stdout(Stdio::piped()).spawn()?;
        let pipe = child.stdout.take().expect("the output is piped");
        let mut printed = String::new();
        for line in BufReader::new(pipe).split(b'\n') {
            let line = format!("{}\n", String::from_utf8_lossy(&line?));
            write!(stdout, "{line}")?;
            stdout.flush()?;
            printed += &line;
        }
        let status = child.wait()?;

        if printed.is_empty() {
            return Err("the test was not built; correct the errors above".into());
        }
        if ran_nothing(&printed) {
            return Err("the test no longer exists; restore it with `git restore`".into());
        }
        if !status.success() {
            writeln!(stdout, "NOT FIXED. {}", exercise.symptom)?;
            writeln!(stdout, "The command above was: {command}")?;
            writeln!(
                stdout,
                "Run `lesson hint` to see which file contains the bug."
            )?;
            return Ok(ExitCode::FAILURE);
        }
    }

    let name = exercise.name;
    writeln!(
        stdout,
        "FIXED. Compare `git diff` with `lesson repair {name} --solution`."
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the files that contain the bug of the current copy.
pub(crate) fn hint() -> Result<ExitCode, Error> {
    let (_, exercise) = current()?;
    let text = exercise.patch_text()?;
    let files = text.lines().filter_map(|line| line.strip_prefix("+++ b/"));
    println!("The bug is in {}", files.collect::<Vec<_>>().join(" and "));
    println!("`lesson repair {} --solution` shows it.", exercise.name);
    Ok(ExitCode::SUCCESS)
}
