//! The directory of one of the learner's programs, and its file `lesson.toml`.

use std::fs::{self, File};
use std::io::{ErrorKind, IsTerminal, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::portfolio::{self, Outline, Portfolio};
use crate::{
    Error, Lesson, Process, Program, Series, Stage, course, edition, lessons, quote, tools,
};

/// The value of `stage` after the last lesson of a series.
pub const DONE: &str = "done";

/// The language of a project that begins without any code.
pub const NO_LANGUAGE: &str = "empty";

/// The file that marks a project.
pub const FILE: &str = "lesson.toml";
/// The directory for the files of failures.
pub const FAILURES: &str = ".lesson";
/// The file that marks a directory of `lesson repair`. It contains the name of the bug.
pub const REPAIR_MARKER: &str = ".lesson-repair";
/// After this time, a terminal shows that the build is still running.
const SLOW_BUILD: Duration = Duration::from_secs(5);

/// The content of `.gitignore` in a new repository.
const IGNORED: &str = ".lesson\ntarget\n__pycache__\nnode_modules\n";

/// A directory with a file `lesson.toml`, and the program of one series of lessons. It is a
/// repository of its own, or a part of a [`Portfolio`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Project {
    /// The absolute path of the directory.
    #[serde(skip)]
    pub directory: PathBuf,
    /// A shell command that builds the program.
    #[serde(default)]
    build: String,
    /// The program and its first arguments.
    program: Vec<String>,
    /// The language of the starter, such as `rust`. It is empty if the learner wrote the file.
    #[serde(default)]
    pub language: String,
    /// The names of the lessons whose solutions came from the course.
    #[serde(default)]
    pub supplied: Vec<String>,
    /// The version of the order of the stages. The first edition did not write it.
    edition: Option<u32>,
    /// The name of the current lesson.
    pub lesson: String,
    /// The name of the first stage that has not passed yet, or [`DONE`].
    pub stage: String,
    /// The lock file, while this process holds the lock.
    #[serde(skip)]
    _lock: Option<File>,
}

/// Returns the nearest file that marks a project, a portfolio or a repair, in the current directory
/// or above it.
///
/// # Errors
///
/// Fails if another user may have put the file there, because it decides which commands this tool
/// runs.
pub fn nearest_file() -> Result<Option<PathBuf>, Error> {
    nearest_of(&[REPAIR_MARKER, FILE, portfolio::FILE])
}

/// Like [`nearest_file`], for files with one of these `names`.
pub(crate) fn nearest_of(names: &[&str]) -> Result<Option<PathBuf>, Error> {
    let current = std::env::current_dir()?;
    let mut paths = current
        .ancestors()
        .flat_map(|directory| names.iter().map(|name| directory.join(name)));
    let Some(path) = paths.find(|path| path.is_file()) else {
        return Ok(None);
    };
    check_owner(&path, &current, rustix::process::geteuid().as_raw())?;
    Ok(Some(path))
}

/// Checks that `user`, who works in the directory `current`, can trust the file at `path`.
fn check_owner(path: &Path, current: &Path, user: u32) -> Result<(), Error> {
    let owner = path.symlink_metadata()?.uid();
    // In a container, the learner's own repository often belongs to another user.
    let is_around = path.ends_with(portfolio::FILE)
        && path.parent() == current.parent()
        && current.join(FILE).exists();
    let is_near = path.parent() == Some(current) || is_around;
    let is_chosen = is_near && owner == current.metadata()?.uid();
    if owner == user || is_chosen {
        return Ok(());
    }

    let path = path.display();
    Err(
        format!("{path} belongs to another user; go to the top directory of your repository")
            .into(),
    )
}

/// Checks that the current directory is not among the files of a failure, where the learner's own
/// work would be deleted.
pub fn check_current_directory() -> Result<(), Error> {
    let current = std::env::current_dir()
        .map_err(|_| "the current directory no longer exists; go back to your repository")?;
    let failures = current.ancestors().find(|path| path.ends_with(FAILURES));
    let Some(project) = failures.and_then(Path::parent) else {
        return Ok(());
    };
    Err(format!(
        "the next run deletes the current directory; move your own files out of it, and go back with `cd {}`",
        quote(&project.to_string_lossy())
    )
    .into())
}

/// Creates `directory`, and calls `fill`. If `fill` fails without creating a file, a new directory
/// is removed again.
///
/// # Errors
///
/// Fails if the directory exists and is not empty.
pub fn fill_new_directory<T>(
    directory: &Path,
    fill: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let path = directory.display();
    let existed = directory.exists();

    // Create it first: a path such as `missing/../old` cannot be read before.
    let entries = fs::create_dir_all(directory).and_then(|()| fs::read_dir(directory));
    let mut entries = entries.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => format!("{path} is a file; choose a new directory"),
        _ => format!("cannot create {path}: {error}"),
    })?;
    if entries.next().is_some() {
        return Err(format!("{path} is not empty; choose a new directory").into());
    }

    fill().inspect_err(|_| {
        if !existed {
            let _ = fs::remove_dir(directory);
        }
    })
}

/// Replaces the file or the symbolic link at `path`. After a failure, such as a full disk, the old
/// content remains.
pub fn replace_file(path: &Path, content: &[u8]) -> Result<(), Error> {
    let replace = || -> Result<(), Error> {
        let mut file = tempfile::Builder::new()
            .permissions(fs::Permissions::from_mode(0o644))
            .tempfile_in(path.parent().unwrap_or(path))?;
        file.write_all(content)?;
        if let Ok(old) = path.metadata() {
            file.as_file().set_permissions(old.permissions())?;
        }
        file.persist(path)?;
        Ok(())
    };
    replace().map_err(|error| format!("cannot write {}: {error}", path.display()).into())
}

/// Reads a file of settings. An error names the file.
pub(crate) fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T, Error> {
    let read = || -> Result<T, Error> {
        Ok(toml::from_str(&command_line::text::decode_lossy(
            &fs::read(path)?,
        )?)?)
    };
    read().map_err(|error| format!("cannot read {}: {error}", path.display()).into())
}

impl Project {
    /// Creates a repository in `directory`, and returns the project of `lesson`. The project
    /// contains the solutions of the lessons in `solved`. If the lesson belongs to a portfolio, the
    /// project is a subdirectory.
    ///
    /// # Errors
    ///
    /// Fails if the directory is not empty, or if the course does not have the files in this
    /// language.
    pub fn create(
        directory: &Path,
        lesson: &'static Lesson,
        solved: &[&Lesson],
        language: &str,
    ) -> Result<Self, Error> {
        let project = fill_new_directory(directory, || match Outline::of(lesson) {
            Some(outline) => Portfolio::create(directory, outline, lesson, solved, language),
            None => Self::fill(directory, lesson, solved, language),
        })?;

        fs::write(directory.join(".gitignore"), IGNORED)?;
        Ok(project)
    }

    /// Writes the project of `lesson` into the empty `directory`.
    pub(crate) fn fill(
        directory: &Path,
        lesson: &Lesson,
        solved: &[&Lesson],
        language: &str,
    ) -> Result<Self, Error> {
        let mut files = if language == NO_LANGUAGE {
            let settings = fs::read_to_string(course::path("starters/empty.toml")?)?;
            course::Files::from([(FILE.into(), settings)])
        } else {
            course::files(lesson, solved, language)?
        };

        let supplied = Vec::from_iter(
            solved
                .iter()
                .filter(|it| it.allows(language))
                .map(|it| it.name),
        );
        let (current, stage) = match (supplied.contains(&lesson.name), lesson.next(language)) {
            (false, _) => (lesson.name, lesson.stages[0].name),
            (true, Some(next)) => (next.name, next.stages[0].name),
            (true, None) => (lesson.name, DONE),
        };
        files.entry(FILE.into()).or_default().push_str(&format!(
            "
# The starter, and the lessons that you have skipped. These never count as passed.
language = {language:?}
supplied = {supplied:?}
{}
# Your progress. `lesson` updates these two lines.
lesson = {current:?}
stage = {stage:?}
",
            edition::SETTING
        ));

        course::write_files(&files, directory)?;
        Self::open(directory)
    }

    /// Opens the project that contains the current directory. At the top of a portfolio, it opens
    /// the project that the learner has started last.
    pub fn current() -> Result<Self, Error> {
        let file = nearest_file()?.unwrap_or_default();
        match file.parent() {
            Some(directory) if file.ends_with(FILE) => Self::open(directory),
            Some(top) if file.ends_with(portfolio::FILE) => Portfolio::open(top)?.current_project(),
            _ => Err(
                "this directory has no lesson.toml; go to your repository, or create one with `lesson new my-database`"
                    .into(),
            ),
        }
    }

    /// Opens the project of `lesson` in the current portfolio. Outside of a portfolio, it does the
    /// same as [`Self::current`].
    pub fn of_lesson(lesson: &Lesson) -> Result<Self, Error> {
        let current = Self::current()?;
        let Some(portfolio) = current.portfolio()? else {
            return Ok(current);
        };

        portfolio.check_member(lesson)?;
        let name = lesson.name;
        let missing = format!("you have not begun lesson {name}; run `lesson start {name}`");
        Ok(portfolio.project(lesson)?.ok_or(missing)?)
    }

    /// Opens the portfolio to which the current project belongs.
    pub fn portfolio(&self) -> Result<Option<Portfolio>, Error> {
        Ok(Portfolio::current()?.filter(|portfolio| portfolio.directory == self.repository()))
    }

    /// Opens the project in `directory`.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let mut project: Self = read_toml(&directory.join(FILE))?;

        project.directory = directory.canonicalize()?;
        if project.directory.to_str().is_none() {
            let path = project.directory.display();
            return Err(format!("the path {path} is not UTF-8; rename the directory").into());
        }
        Ok(project)
    }

    /// Returns the top directory of the repository: that of the portfolio, or else the project's.
    pub fn repository(&self) -> &Path {
        let parent = self.directory.parent();
        let portfolio = parent.filter(|parent| parent.join(portfolio::FILE).exists());
        portfolio.unwrap_or(&self.directory)
    }

    /// Returns true if the solution of `lesson` came from the course.
    pub fn is_supplied(&self, lesson: &Lesson) -> bool {
        self.supplied.iter().any(|name| name == lesson.name)
    }

    /// Returns the lessons whose stages have all passed, and the supplied ones.
    pub fn finished_lessons(&self) -> Result<Vec<&'static Lesson>, Error> {
        let current = self.current_lesson()?;
        let mut finished = match self.stage.as_str() {
            DONE => current.with_earlier(),
            _ => current.earlier(),
        };
        finished.retain(|lesson| lesson.allows(&self.language));
        Ok(finished)
    }

    /// Returns the stages that `lesson` has in this project, in their order.
    pub fn stages(&self, lesson: &Lesson) -> Vec<&'static Stage> {
        if self.keeps_first_edition() {
            return edition::first_stages(lesson);
        }
        lesson.stages_in(&self.language)
    }

    /// Returns the number of stages of `lesson` that come before the current stage.
    pub fn passed_stages(&self, lesson: &Lesson) -> Result<usize, Error> {
        let stages = self.stages(lesson);
        if self.has_finished(lesson.name)? {
            return Ok(stages.len());
        }

        // If the current stage has left its lesson, the learner continues with the first one.
        let is_current = |stage: &&Stage| lesson.name == self.lesson && stage.name == self.stage;
        Ok(stages.iter().position(is_current).unwrap_or(0))
    }

    /// Returns true if the lesson `name` has passed or is supplied.
    pub fn has_finished(&self, name: &str) -> Result<bool, Error> {
        Ok(self.finished_lessons()?.iter().any(|it| it.name == name))
    }

    fn keeps_first_edition(&self) -> bool {
        self.edition.is_none() && self.has_finished("3").unwrap_or(false)
    }

    /// Waits until no other `lesson` works in the project, and keeps others out until the result
    /// is dropped.
    pub fn lock(self) -> Result<Self, Error> {
        // Do not lock the directory itself: the learner's store may do that.
        fs::create_dir_all(self.failures())?;
        let path = self.failures().join("lock");
        let lock = File::create_new(&path).or_else(|_| File::open(&path))?;
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            eprintln!("Waiting for another `lesson` in this directory.");
            lock.lock()?;
        }

        // The other process may have saved its progress.
        Ok(Self {
            _lock: Some(lock),
            ..Self::open(&self.directory)?
        })
    }

    /// Returns the current lesson.
    pub fn current_lesson(&self) -> Result<&'static Lesson, Error> {
        Ok(lessons::find(&self.lesson).map_err(|error| format!("{FILE}: {error}"))?)
    }

    /// Returns the directory for the files of failures.
    pub fn failures(&self) -> PathBuf {
        self.directory.join(FAILURES)
    }

    /// Runs the build command, and returns the program. The output of the build goes to standard
    /// error.
    pub fn build(&self) -> Result<Program, Error> {
        let mut shell = Command::new("sh");
        shell.args(["-c", &self.build]).current_dir(&self.directory);
        shell.stdin(Stdio::null()).stdout(std::io::stderr());

        // Dropping `finished` wakes the thread, so a quick build prints nothing.
        let (finished, waiting) = mpsc::channel::<()>();
        thread::spawn(move || {
            let is_slow = waiting.recv_timeout(SLOW_BUILD) == Err(RecvTimeoutError::Timeout);
            if is_slow && std::io::stderr().is_terminal() {
                eprintln!("Building your program. The first time, this can take some minutes.");
            }
        });
        let status = Process::start(&mut shell)?.child.wait()?;
        drop(finished);

        // The shell exits with 127 if it cannot find a program.
        match (status.code(), tools::first_missing(&self.build)) {
            (Some(0), _) => self.program(),
            (Some(127), Some(tool)) => Err(tools::missing(tool).into()),
            _ => Err(format!("`{}` failed; correct the errors above", self.build).into()),
        }
    }

    /// Returns the program, without building it.
    pub fn program(&self) -> Result<Program, Error> {
        let program = Program::new(&self.program, &self.directory);
        Ok(program.ok_or(
            "`program` in lesson.toml is empty; set it to the command that starts your program",
        )?)
    }

    /// Writes the names of the next lesson and stage to `lesson.toml`. It does not change the other
    /// lines, but adds the edition if it is missing.
    pub fn save_progress(&mut self, lesson: &str, stage: &str) -> Result<(), Error> {
        if (self.lesson.as_str(), self.stage.as_str()) == (lesson, stage) {
            return Ok(());
        }

        let path = self.directory.join(FILE);
        let text = fs::read_to_string(&path)?;
        let mut lines: Vec<String> = text.lines().map(|line| format!("{line}\n")).collect();
        for (key, value) in [("lesson", lesson), ("stage", stage)] {
            // Take the last line with this key: an earlier one may be a part of the build command.
            let has_key = |line: &&mut String| {
                line.split('=')
                    .next()
                    .map(|name| name.trim().trim_matches(['"', '\'']))
                    == Some(key)
            };
            if let Some(line) = lines.iter_mut().rfind(has_key) {
                *line = format!("{key} = \"{value}\"\n");
            }
        }

        if self.edition.is_none() && !self.keeps_first_edition() {
            lines.push(edition::SETTING.into());
        }

        replace_file(&path, lines.concat().as_bytes())?;
        *self = Self {
            _lock: self._lock.take(),
            ..Self::open(&self.directory)?
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_another_user_are_not_run() {
        let shared = tempfile::tempdir().unwrap();
        let file = shared.path().join(FILE);
        let below = shared.path().join("below");
        let owner = File::create(&file).unwrap().metadata().unwrap().uid();
        assert!(check_owner(&file, &below, owner).is_ok());
        assert!(check_owner(&file, &below, owner + 1).is_err());
        assert!(check_owner(&file, shared.path(), owner + 1).is_ok());
    }
}
