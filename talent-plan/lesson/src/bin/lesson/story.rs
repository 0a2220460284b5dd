//! `lesson story`: prints one simulated run of Raft or Percolator.

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use lesson::project::{self, Project};
use lesson::{Error, Lesson, Series, Stop, Trial, lessons};

#[derive(clap::Args)]
#[command(after_help = "Examples:
  lesson story 2a
  lesson story 2b --mine --html story.html")]
pub(crate) struct Arguments {
    /// A Raft lab from 2a to 3b, or percolator
    #[arg(value_parser = lessons::find)]
    lesson: &'static Lesson,
    /// Random seed, which determines the run's delays and faults
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run the program in the current repository instead of the course's Python solution
    #[arg(long)]
    mine: bool,
    /// Write a web page that steps through the run, instead of printing its events
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let lesson = arguments.lesson;
    let no_story = || {
        format!(
            "lesson {} has no story; use a Raft lab from 2a to 3b, or percolator",
            lesson.name
        )
    };
    if !matches!(lesson.series, "raft" | "percolator") {
        return Err(no_story().into());
    }

    let directory = tempfile::tempdir()?;
    let project = if arguments.mine {
        Project::of_lesson(lesson)?.lock()?
    } else {
        Project::create(directory.path(), lesson, &lesson.with_earlier(), "python")?
    };
    let trial = Trial {
        program: project.build()?,
        directory: directory.path().to_owned(),
        seeds: None,
    };

    let story = lessons::story(lesson, &trial, arguments.seed).ok_or_else(no_story)?;
    let mut stdout = command_line::stdout();
    if let Some(path) = &arguments.html {
        let path = std::path::absolute(path)?;
        project::replace_file(&path, story.page.as_bytes())?;
        writeln!(stdout, "Open {} in your browser.", path.display())?;
    } else {
        writeln!(stdout, "    ms  where     event  => what it changed")?;
        writeln!(stdout, "{}", story.lines.join("\n"))?;
        if std::io::stdout().is_terminal() {
            writeln!(
                stdout,
                "\nAdd `--html story.html` to step through this run in a browser."
            )?;
        }
    }

    match story.outcome {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(Stop::CannotTest(reason) | Stop::NotInstalled(reason)) => Err(reason.into()),
        Err(Stop::Failed(failure)) => {
            writeln!(
                stdout,
                "\nexpected  {}\ngot       {}\nwhy       {}",
                failure.expected, failure.got, failure.why
            )?;
            Ok(ExitCode::FAILURE)
        }
    }
}
