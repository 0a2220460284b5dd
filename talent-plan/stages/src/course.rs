//! The files of the course: pages, starters and solutions.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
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

/// Text files by their relative paths.
pub type Files = BTreeMap<PathBuf, String>;

/// Returns the starter of the series of `lesson`, with the solutions of the lessons in `solved`.
///
/// A file of a later solution replaces the file of the same name. `language` is the name of a
/// directory, such as `python`. Several series can share a starter, in which `{{series}}` stands
/// for their names.
///
/// # Errors
///
/// Fails if the course does not have these files in this language.
pub fn files(lesson: &Lesson, solved: &[&Lesson], language: &str) -> Result<Files, Error> {
    let mut parts = vec![(
        format!("starters/{}", lesson.series),
        format!("lesson {} has no starter", lesson.name),
    )];
    parts.extend(
        solved
            .iter()
            .filter(|it| it.allows(language))
            .map(|solved| {
                let missing = format!("lesson {} has no solution", solved.name);
                (format!("solutions/{}", solved.name), missing)
            }),
    );

    let mut sources = Vec::new();
    for (part, missing) in parts {
        let part = path(&part)?;
        if !part.join(language).is_dir() {
            let others = languages(&part)?.join(" or --");
            let name = lesson.name;
            let advice = format!("create a repository with `lesson new DIR --from {name}`");
            return Err(format!("{missing} for --{language}; {advice}, and use --{others}").into());
        }
        sources.push(part.join(language));
    }

    let mut files = read_files(sources)?;
    for text in files.values_mut() {
        *text = text.replace("{{series}}", lesson.series);
    }
    if files.contains_key(Path::new("Cargo.toml")) {
        let test = fs::read_to_string(path("starters/stages.rs")?)?;
        files.insert("tests/stages.rs".into(), test);
    }
    Ok(files)
}

/// Returns the languages of a starter or a solution, sorted.
pub fn languages(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.path().is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Reads all files below `directories`. Of two files with the same relative path, the later one
/// counts.
///
/// `Cargo.toml.in` becomes `Cargo.toml`. Under its real name, Cargo would take it for a package of
/// this repository, and `cargo add --git` could not tell the starter `mixer` from the application.
pub fn read_files(directories: impl IntoIterator<Item = PathBuf>) -> Result<Files, Error> {
    let mut files = Files::new();
    for top in directories {
        let mut unread = vec![top.clone()];
        while let Some(directory) = unread.pop() {
            for entry in fs::read_dir(directory)? {
                let path = entry?.path();
                if path.is_dir() {
                    unread.push(path);
                } else if let Ok(text) = String::from_utf8(fs::read(&path)?) {
                    // Other files are outputs, which a build in the clone has left.
                    let mut name = path.strip_prefix(&top)?.to_owned();
                    if name.ends_with("Cargo.toml.in") {
                        name.set_extension("");
                    }
                    files.insert(name, text);
                }
            }
        }
    }
    Ok(files)
}

/// Creates `files` below `target`. Fails if one of them exists.
pub fn write_files(files: &Files, target: &Path) -> Result<(), Error> {
    for (name, text) in files {
        let path = target.join(name);
        fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| File::create_new(&path)?.write_all(text.as_bytes()))
            .map_err(|error| format!("cannot create {}: {error}", path.display()))?;
    }
    Ok(())
}
