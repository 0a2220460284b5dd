//! The files of the course: pages, starters and solutions.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::{Error, Lesson};

/// A function that returns a directory with a copy of `talent-plan`.
pub type Fallback = fn() -> Result<PathBuf, Error>;

static FALLBACK: OnceLock<Fallback> = OnceLock::new();

/// Tells [`path`] where the course is if there is no clone. Only the first call counts.
pub fn set_fallback(fallback: Fallback) {
    FALLBACK.get_or_init(|| fallback);
}

/// Returns the root of the clone of keyproof: the directory in `KEYPROOF_DIR`, or else the one in
/// which this tool was built.
pub fn root() -> Result<PathBuf, Error> {
    let built_in = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = std::env::var_os("KEYPROOF_DIR").map_or_else(built_in, PathBuf::from);
    match root.canonicalize() {
        Ok(root) if root.join("talent-plan/starters").is_dir() => Ok(root),
        _ => Err(format!(
            "this command needs a clone of keyproof, and there is none in {}; set KEYPROOF_DIR to the path of a clone",
            root.display()
        )
        .into()),
    }
}

/// Returns the path of a file of the course, such as `project-1.md`.
pub fn path(name: &str) -> Result<PathBuf, Error> {
    let root = root().or_else(|error| FALLBACK.get().ok_or(error)?())?;
    Ok(root.join("talent-plan").join(name))
}

/// Returns the directory for the learner's files that belong to no repository. It may not exist.
pub fn state_directory() -> Result<PathBuf, Error> {
    let chosen = std::env::var_os("XDG_STATE_HOME").filter(|path| !path.is_empty());
    let default = || Some(std::env::home_dir()?.join(".local/state"));
    let directory = chosen.map(PathBuf::from).or_else(default);
    let directory = directory.ok_or("you have no home directory; set HOME or XDG_STATE_HOME")?;
    Ok(directory.join("keyproof"))
}

/// Returns the number in the words `**Time:** about N hours` of a page.
pub fn hours(page: &str) -> Option<u32> {
    let (_, rest) = page.split_once("**Time:**")?;
    let mut words = rest.split_whitespace();
    match (words.next()?, words.next()?, words.next()?) {
        ("about", number, unit) if unit.starts_with("hour") => number.parse().ok(),
        _ => None,
    }
}

/// Copies the starter of the series of `lesson` to `target`, and then the solutions of the lessons
/// in `solved`.
///
/// A file of a later solution replaces the file of the same name. `language` is the name of a
/// directory, such as `python`.
///
/// # Errors
///
/// Fails before it copies anything if the course does not have these files in this language.
pub fn copy(
    lesson: &Lesson,
    solved: &[&Lesson],
    language: &str,
    target: &Path,
) -> Result<(), Error> {
    let mut parts = vec![(
        format!("starters/{}", lesson.series),
        format!("lesson {} has no starter", lesson.name),
    )];
    parts.extend(solved.iter().map(|solved| {
        let missing = format!("lesson {} has no solution", solved.name);
        (format!("solutions/{}", solved.name), missing)
    }));

    let mut sources = Vec::new();
    for (part, missing) in parts {
        let part = path(&part)?;
        if !part.join(language).is_dir() {
            let others = languages(&part)?.join(" or --");
            return Err(format!("{missing} for --{language}; use --{others}").into());
        }
        sources.push(part.join(language));
    }

    for source in sources {
        copy_directory(&source, target)?;
    }
    Ok(())
}

/// Returns the languages of a starter or a solution, sorted.
pub fn languages(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

fn copy_directory(source: &Path, target: &Path) -> io::Result<()> {
    fs::create_dir_all(target)?;
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let target = target.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
