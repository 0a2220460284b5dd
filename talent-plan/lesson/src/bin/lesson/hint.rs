//! `lesson hint`.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use lesson::project::{FAILURES, Project, replace_file};
use lesson::{Error, Hint};
use serde::{Deserialize, Serialize};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson hint      show one more hint than last time
  lesson hint 3    show all hints, including the solution")]
pub(crate) struct Arguments {
    /// How many hints to show
    #[arg(value_parser = clap::value_parser!(u8).range(1..=3))]
    level: Option<u8>,
}

/// The hint for the last failure, and how many of its levels the learner has seen.
#[derive(Serialize, Deserialize)]
struct Saved<Text> {
    hint: Hint<Text>,
    level: u8,
    /// The lesson and the stage that failed.
    stage: String,
}

fn path(project: &Project) -> PathBuf {
    // A portfolio has one hint, so `lesson hint` works in all its directories.
    project.repository().join(FAILURES).join("hint.json")
}

fn load(project: &Project) -> Option<Saved<String>> {
    serde_json::from_slice(&fs::read(path(project)).ok()?).ok()
}

/// Saves the hint for `lesson hint`, or removes it if nothing failed. If the hint is the same as
/// before, the level stays.
pub(crate) fn save(project: &Project, hint: Option<(Hint, String)>) -> Result<(), Error> {
    fs::create_dir_all(path(project).with_file_name(""))?;
    match (hint, load(project)) {
        (Some((hint, stage)), Some(saved))
            if saved.hint.question == hint.question && saved.stage == stage => {}
        (Some((hint, stage)), _) => replace_file(
            &path(project),
            &serde_json::to_vec(&Saved {
                hint,
                level: 0,
                stage,
            })?,
        )?,
        (None, Some(_)) => fs::remove_file(path(project))?,
        (None, None) => {}
    }
    Ok(())
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let project = Project::current()?;
    let mut saved = load(&project).ok_or("no stage has failed; run `lesson` first")?;
    saved.level = arguments.level.unwrap_or(saved.level.min(2) + 1);
    replace_file(&path(&project), &serde_json::to_vec(&saved)?)?;

    let mut stdout = command_line::stdout();
    writeln!(
        stdout,
        "Hints for {}\n\n1. Question: {}",
        saved.stage, saved.hint.question
    )?;
    if saved.level >= 2 {
        writeln!(stdout, "\n2. Idea: {}", saved.hint.idea)?;
    }
    match saved.level {
        1 => writeln!(stdout, "\nRun `lesson hint` again to see the idea.")?,
        2 => writeln!(stdout, "\nRun `lesson hint` again to see our solution.")?,
        _ => {
            writeln!(stdout, "\n3. Our solution: {}\n", saved.hint.code()?)?;
            for directory in saved.hint.other_languages()? {
                writeln!(stdout, "In another language: {}", directory.display())?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}
