//! The learner's repository, and its file `lesson.toml`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::{Error, Lesson, Process, Program, course, lessons};

/// The value of `stage` after the last lesson of a series.
pub const DONE: &str = "done";

const FILE: &str = "lesson.toml";

/// The end of `lesson.toml`, after the part that comes from the starter.
const PROGRESS: &str =
    "\n# Your progress. `lesson` updates these two lines.\nlesson = \"\"\nstage = \"\"\n";

/// A directory with a file `lesson.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Repository {
    /// The absolute path of the directory.
    #[serde(skip)]
    pub directory: PathBuf,
    /// A shell command that builds the program.
    #[serde(default)]
    build: String,
    /// The program and its first arguments.
    program: Vec<String>,
    /// The name of the current lesson.
    pub lesson: String,
    /// The name of the first stage that has not passed yet, or [`DONE`].
    pub stage: String,
}

impl Repository {
    /// Creates a repository for `lesson` in `directory`, with the solutions of the lessons in `solved`.
    ///
    /// # Errors
    ///
    /// Fails if the directory is not empty, or if the course does not have the files in this language.
    pub fn create(
        directory: &Path,
        lesson: &Lesson,
        solved: &[&Lesson],
        language: &str,
    ) -> Result<Self, Error> {
        if fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(format!(
                "{} is not empty; choose a new directory",
                directory.display()
            )
            .into());
        }
        let settings = if language == "empty" {
            fs::create_dir_all(directory)?;
            fs::read_to_string(course::path("starters/empty.toml")?)?
        } else {
            course::copy(lesson, solved, language, directory)?;
            fs::read_to_string(directory.join(FILE))?
        };
        fs::write(directory.join(FILE), settings + PROGRESS)?;
        fs::write(
            directory.join(".gitignore"),
            "/.lesson\n/target\n__pycache__\nnode_modules\n",
        )?;
        let mut repository = Self::open(directory)?;
        repository.save_progress(lesson.name, lesson.stages[0].name)?;
        Ok(repository)
    }

    /// Opens the repository that contains the current directory.
    pub fn current() -> Result<Self, Error> {
        let current = std::env::current_dir()?;
        let directory = current
            .ancestors()
            .find(|directory| directory.join(FILE).is_file());
        Self::open(directory.ok_or(
            "this directory has no lesson.toml; go to your repository, or create one with `lesson new my-store --python`",
        )?)
    }

    /// Opens the repository in `directory`.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let failed =
            |error: &dyn std::fmt::Display| format!("cannot read {}: {error}", path.display());
        let text = fs::read_to_string(&path).map_err(|error| failed(&error))?;
        let mut repository: Self = toml::from_str(&text).map_err(|error| failed(&error))?;
        repository.directory = directory.canonicalize()?;
        Ok(repository)
    }

    /// Returns the current lesson.
    pub fn current_lesson(&self) -> Result<&'static Lesson, Error> {
        Ok(lessons::find(&self.lesson).map_err(|error| format!("{FILE}: {error}"))?)
    }

    /// Returns the directory for the files of failures.
    pub fn failures(&self) -> PathBuf {
        self.directory.join(".lesson")
    }

    /// Runs the build command, and returns the program. The output of the build goes to standard error.
    pub fn build(&self) -> Result<Program, Error> {
        let mut shell = Command::new("sh");
        shell.args(["-c", &self.build]).current_dir(&self.directory);
        shell.stdin(Stdio::null()).stdout(std::io::stderr());
        if !Process::start(&mut shell)?.child.wait()?.success() {
            return Err(format!("`{}` failed; correct the errors above", self.build).into());
        }
        let program = Program::new(&self.program, &self.directory);
        Ok(program.ok_or(
            "`program` in lesson.toml is empty; set it to the command that starts your program",
        )?)
    }

    /// Writes the names of the next lesson and stage to `lesson.toml`. It does not change the other lines.
    pub fn save_progress(&mut self, lesson: &str, stage: &str) -> Result<(), Error> {
        if (self.lesson.as_str(), self.stage.as_str()) == (lesson, stage) {
            return Ok(());
        }
        let path = self.directory.join(FILE);
        let updated = |line: &str| match line.split('=').next().map(str::trim) {
            Some("lesson") => format!("lesson = \"{lesson}\"\n"),
            Some("stage") => format!("stage = \"{stage}\"\n"),
            _ => format!("{line}\n"),
        };
        fs::write(
            &path,
            fs::read_to_string(&path)?
                .lines()
                .map(updated)
                .collect::<String>(),
        )?;
        (self.lesson, self.stage) = (lesson.to_owned(), stage.to_owned());
        Ok(())
    }
}
