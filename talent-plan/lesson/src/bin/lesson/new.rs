//! `lesson new` and `lesson start`.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use lesson::portfolio::{Outline, Portfolio};
use lesson::project::{NO_LANGUAGE, Project};
use lesson::{Error, Lesson, Series, course, lessons, quote};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson new my-database                        begin with milestone 1
  lesson new my-database --from 3               with our solutions of 1 and 2
  lesson new my-applications --from password    begin with the first circuit
  lesson new my-prover --from proofs            begin with the first equations")]
pub(crate) struct Arguments {
    /// The new directory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    language: Language,
    /// The first lesson. The repository contains our solutions of the lessons that it builds on
    #[arg(long, value_name = "LESSON", default_value = "1", value_parser = lessons::find)]
    from: &'static Lesson,
}

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson start 2a        add the directory `raft` to your database
  lesson start metrics   return to the directory `store`")]
pub(crate) struct StartArguments {
    /// The lesson. If it needs a program that you have not begun, you get our solution
    #[arg(value_parser = lessons::find)]
    lesson: &'static Lesson,
}

#[derive(clap::Args)]
#[group(multiple = false)]
struct Language {
    /// Write in Rust (the default)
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
    /// Returns the name of the chosen language.
    fn name(&self) -> Option<&'static str> {
        let flags = [
            (self.rust, "rust"),
            (self.python, "python"),
            (self.go, "go"),
            (self.circom, "circom"),
            (self.empty, NO_LANGUAGE),
        ];
        let mut flags = flags.into_iter();
        flags.find_map(|(is_chosen, name)| is_chosen.then_some(name))
    }
}

/// Returns Rust, unless `lesson` stands alone and is about another language.
fn default_language(lesson: &Lesson) -> Result<String, Error> {
    let starter = course::path("starters")?.join(lesson.series);
    Ok(match &course::languages(&starter)?[..] {
        [only] if Outline::of(lesson).is_none() => only.clone(),
        _ => "rust".into(),
    })
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let lesson = arguments.from;
    let directory = &arguments.directory;
    let default = default_language(lesson)?;
    let language = arguments.language.name().unwrap_or(&default);
    let project = Project::create(directory, lesson, &lesson.earlier(), language)?;

    // The lessons also work without git.
    let _ = Command::new("git")
        .args(["init", "--quiet"])
        .current_dir(directory)
        .output();

    println!("Created {} for \"{}\".", directory.display(), lesson.title);
    if Outline::of(lesson).is_some() {
        print_supplied(&Portfolio::open(directory)?.projects()?);
        print_steps(lesson, &directory.join(lesson.series))
    } else {
        print_supplied(&[project]);
        print_steps(lesson, directory)
    }
}

pub(crate) fn start(arguments: &StartArguments) -> Result<ExitCode, Error> {
    let name = arguments.lesson.name;
    let mut portfolio = Portfolio::current()?.ok_or_else(|| {
        format!(
            "this directory is in no portfolio; go to yours, or run `lesson new DIR --from {name}`"
        )
    })?;
    let project = portfolio.start(arguments.lesson)?;

    let current = project.current_lesson()?;
    println!(
        "The directory {} is at \"{}\".",
        current.series, current.title
    );
    if current.name != name {
        println!("It keeps your files. `lesson --lesson {name}` runs the stages of lesson {name}.");
    }
    print_supplied(&portfolio.projects()?);
    print_steps(current, &project.directory)
}

fn print_supplied(projects: &[Project]) {
    let names = Vec::from_iter(projects.iter().flat_map(|project| project.supplied.clone()));
    if !names.is_empty() {
        println!(
            "These lessons are supplied, and do not count as passed: {}.",
            names.join(", ")
        );
    }
}

/// Prints how to begin `lesson`, whose project is in `directory`.
fn print_steps(lesson: &Lesson, directory: &Path) -> Result<ExitCode, Error> {
    let directory = quote(&directory.to_string_lossy());
    let prefix = if directory.starts_with('-') { "./" } else { "" };

    println!("\n  1. Read {}", course::path(lesson.page)?.display());
    println!("  2. cd {prefix}{directory}");
    println!("  3. Run `lesson`. It shows the first thing that your program does not do yet.");
    Ok(ExitCode::SUCCESS)
}
