//! `lesson new`.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use lesson::repository::Repository;
use lesson::{Error, Lesson, course, lessons, quote};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson new my-store                     begin with milestone 1
  lesson new my-store --rust --from 3     begin with milestone 3, and our solution of milestone 2
  lesson new my-raft --python --from 2a   begin with the first Raft lab, in Python")]
pub(crate) struct Arguments {
    /// The new directory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    language: Language,
    /// The first lesson. The repository contains our solutions of the lessons before it
    #[arg(long, value_name = "LESSON", default_value = "1", value_parser = lessons::find)]
    from: &'static Lesson,
}

#[derive(clap::Args)]
#[group(multiple = false)]
struct Language {
    /// Write in Rust (the default, if the lesson has a starter in Rust)
    #[arg(long)]
    rust: bool,
    /// Write in Python
    #[arg(long)]
    python: bool,
    /// Write in Go
    #[arg(long)]
    go: bool,
    /// Write a circuit in Circom
    #[arg(long)]
    circom: bool,
    /// Write in another language: create only lesson.toml
    #[arg(long)]
    empty: bool,
}

impl Language {
    /// Returns the name of the chosen language. The default is the last language of the starter, in
    /// alphabetical order.
    fn name(&self, lesson: &Lesson) -> Result<String, Error> {
        let flags = [
            (self.rust, "rust"),
            (self.python, "python"),
            (self.go, "go"),
            (self.circom, "circom"),
            (self.empty, "empty"),
        ];
        match flags.iter().find(|(is_chosen, _)| *is_chosen) {
            Some((_, name)) => Ok((*name).to_owned()),
            None => {
                let starter = course::path("starters")?.join(lesson.series);
                Ok(course::languages(&starter)?.pop().unwrap_or_default())
            }
        }
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let lesson = arguments.from;
    let directory = &arguments.directory;
    let language = arguments.language.name(lesson)?;
    Repository::create(directory, lesson, &lesson.earlier(), &language)?;

    // The lessons also work without git.
    let _ = Command::new("git")
        .args(["init", "--quiet"])
        .current_dir(directory)
        .output();

    println!(
        "Created {} for \"{}\".\n",
        directory.display(),
        lesson.title
    );
    println!("  1. Read {}", course::path(lesson.page)?.display());
    let directory = quote(&directory.to_string_lossy());
    let prefix = if directory.starts_with('-') { "./" } else { "" };
    println!("  2. cd {prefix}{directory}");
    println!("  3. Run `lesson`. It shows the first thing that your program does not do yet.");
    Ok(ExitCode::SUCCESS)
}
