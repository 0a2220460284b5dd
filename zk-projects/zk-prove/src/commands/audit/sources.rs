//! Reads Circom code, and finds the statement that assigns or uses a signal.
//!
//! The compiler writes no lines for signals or constraints. This module reads only the words of
//! each statement, so its answers are guesses.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use circuit_audit::Location;

use super::compiler::Project;
use crate::error::CliError;

/// A `.circom` file and all files that it includes.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) templates: HashMap<String, Template>,
    /// The declaration of the main component.
    pub(super) main: Option<Location>,
}

pub(super) struct Template {
    pub(super) file: PathBuf,
    /// False if the template belongs to a library.
    pub(super) is_own: bool,
    pub(super) statements: Vec<Statement>,
}

/// The code up to a semicolon or a brace, without comments.
pub(super) struct Statement {
    lines: RangeInclusive<usize>,
    pub(super) code: String,
}

impl Sources {
    /// Reads the files. Leaves out those that it cannot read, which the compiler reports.
    pub(super) fn read(main: &Path, libraries: &[PathBuf]) -> Self {
        let main = fs::canonicalize(main).unwrap_or_default();
        let libraries = Vec::from_iter(libraries.iter().flat_map(fs::canonicalize));
        let is_library = |directory: &Path| {
            let is_named = libraries.iter().any(|library| library == directory);
            (is_named || directory.ends_with("node_modules")) && !main.starts_with(directory)
        };

        let mut sources = Self::default();
        let mut seen = BTreeSet::from([main.clone()]);
        let mut files = vec![main.clone()];
        while let Some(file) = files.pop() {
            let mut current = None;
            for statement in statements(&fs::read(&file).unwrap_or_default()) {
                let is_relevant = |word: &&str| !["custom", "parallel"].contains(word);
                let start = Vec::from_iter(words(&statement.code).filter(is_relevant).take(2));
                match start[..] {
                    ["include", ..] => {
                        let included = find_included(&statement.code, &file, &libraries);
                        files.extend(included.filter(|path| seen.insert(path.clone())));
                    }
                    ["template", name] => {
                        current = Some(sources.templates.entry(name.to_owned()).or_insert(
                            Template {
                                file: file.clone(),
                                is_own: !file.ancestors().any(is_library),
                                statements: Vec::new(),
                            },
                        ));
                    }
                    ["component", "main"] => {
                        sources.main = Some(statement.location(&file));
                        current = None;
                    }
                    ["function" | "bus", ..] => current = None,
                    _ => {
                        if let Some(template) = &mut current {
                            template.statements.push(statement);
                        }
                    }
                }
            }
        }
        sources
    }

    /// Returns the words that `<--` or `-->` assigns to, or `None` if there is no source.
    pub(super) fn hints(&self) -> Option<BTreeSet<String>> {
        let statements = self.templates.values().flat_map(|it| &it.statements);
        let targets = statements
            .filter(|it| it.is_hint())
            .flat_map(|it| words(it.target()));
        (!self.templates.is_empty()).then(|| targets.map(str::to_owned).collect())
    }
}

impl Template {
    /// Returns the statement that assigns or else uses a signal or a component. Prefers a hint, and
    /// then the statement that mentions most of the `related` names.
    pub(super) fn find(&self, name: &str, related: &[&str]) -> Option<&Statement> {
        let mentions = self.statements.iter().filter(|it| it.mentions(name));
        // Of equal statements, `max_by_key` returns the last.
        mentions.rev().max_by_key(|statement| {
            let is_use = statement.code.contains(['=', '(']) || statement.is_hint();
            let related = related.iter().filter(|it| statement.mentions(it)).count();
            let is_assigned = words(statement.target()).any(|word| word == name)
                && !statement.target().contains('.');
            (
                is_use,
                is_assigned,
                is_assigned && statement.is_hint(),
                related,
            )
        })
    }

    /// Returns whether `statement` assigns an output of `component` to `_`, while the template uses
    /// another one.
    pub(super) fn discards_by_product(&self, statement: &Statement, component: &str) -> bool {
        let keeps_another = words(statement.target()).any(|word| word != "_");
        let reads_another = self.statements.iter().any(|it| it.reads(component));
        statement.mentions("_") && (keeps_another || reads_another)
    }

    /// Returns whether the template declares a signal as `input` or `output`, as `keyword` says.
    pub(super) fn declares(&self, keyword: &str, name: &str) -> bool {
        self.statements.iter().any(|statement| {
            let declaration = statement.code.split('<').next().unwrap_or_default();
            [keyword, name]
                .iter()
                .all(|wanted| words(declaration).any(|word| word == *wanted))
        })
    }
}

impl Statement {
    /// Returns whether the statement contains an identifier, or creates this anonymous component.
    pub(super) fn mentions(&self, name: &str) -> bool {
        let has_word = |wanted| words(&self.code).any(|word| word == wanted);
        let is_created = |(template, line)| self.lines.contains(&line) && has_word(template);
        has_word(name) || anonymous(name).is_some_and(is_created)
    }

    pub(super) fn location(&self, file: &Path) -> Location {
        Location {
            file: relative(file),
            line: *self.lines.start(),
        }
    }

    pub(super) fn is_hint(&self) -> bool {
        self.code.contains("<--") || self.code.contains("-->")
    }

    /// Returns whether the statement uses a signal of `component`, and does not discard it.
    fn reads(&self, component: &str) -> bool {
        let count = |code| words(code).filter(|word| *word == component).count();
        self.code.contains('.') && !self.mentions("_") && count(&self.code) > count(self.target())
    }

    /// Returns the side of an assignment of signals that gets the value, or an empty text.
    fn target(&self) -> &str {
        let split = |arrows: [&str; 2]| arrows.iter().find_map(|it| self.code.split_once(it));
        match (split(["<==", "<--"]), split(["==>", "-->"])) {
            (Some((target, _)), _) | (_, Some((_, target))) => target,
            _ => "",
        }
    }
}

/// Returns the `.circom` files that have or include a main component, in a directory and below it,
/// sorted. Skips `node_modules`, hidden directories, and links to directories.
pub(super) fn circuits_in(
    directory: &Path,
    libraries: &[PathBuf],
) -> Result<Vec<PathBuf>, CliError> {
    let mut circuits = Vec::new();
    for entry in fs::read_dir(directory).map_err(CliError::io("list", directory))? {
        let entry = entry.map_err(CliError::io("list", directory))?;
        let path = entry.path();
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if path.is_dir() {
            if !is_hidden && !path.is_symlink() && !path.ends_with("node_modules") {
                circuits.extend(circuits_in(&path, libraries)?);
            }
        } else if is_circom(&path) {
            // `Sources` would skip an unreadable file without a word.
            crate::paths::read(&path)?;
            let libraries = Project::new(&path, libraries).libraries;
            if Sources::read(&path, &libraries).main.is_some() {
                circuits.push(path);
            }
        }
    }

    circuits.sort();
    Ok(circuits)
}

/// Returns the path relative to the working directory if the file is inside it, or else absolute.
pub(super) fn relative(file: &Path) -> String {
    let absolute = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let directory = std::env::current_dir().unwrap_or_default();
    let path = absolute.strip_prefix(directory).unwrap_or(&absolute);
    path.display().to_string()
}

pub(super) fn is_circom(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "circom")
}

/// Returns the template and the line of an anonymous component, which the compiler calls
/// `TEMPLATE_LINE_OFFSET`.
pub(super) fn anonymous(name: &str) -> Option<(&str, usize)> {
    let (rest, offset) = name.rsplit_once('_')?;
    let (template, line) = rest.rsplit_once('_')?;
    let line = line.parse().ok()?;
    (offset.parse::<usize>().ok()? > line).then_some((template, line))
}

/// Finds the file of an `include` statement beside the file that includes it, or else in a library.
fn find_included(code: &str, includer: &Path, libraries: &[PathBuf]) -> Option<PathBuf> {
    let name = code.split('"').nth(1)?;
    let directories = includer
        .parent()
        .into_iter()
        .chain(libraries.iter().map(PathBuf::as_path));
    let mut paths = directories.map(|directory| directory.join(name));
    paths.find(|path| path.is_file())?.canonicalize().ok()
}

fn statements(file: &[u8]) -> Vec<Statement> {
    let line_breaks = |text: &str| text.matches('\n').count();
    let mut last_line = 1;
    let statement = |text: &str| {
        last_line += line_breaks(text);
        let code = text.trim_start().to_owned();
        Statement {
            lines: last_line - line_breaks(&code)..=last_line,
            code,
        }
    };

    let code = without_comments(&String::from_utf8_lossy(file));
    code.split([';', '{', '}']).map(statement).collect()
}

/// Removes the comments from Circom code, but keeps the number of each line.
fn without_comments(mut text: &str) -> String {
    let mut code = String::new();
    while let Some((before, rest)) = text.split_once('/') {
        code += before;
        text = if let Some(rest) = rest.strip_prefix('*') {
            let (comment, after) = rest.split_once("*/").unwrap_or((rest, ""));
            code.extend(comment.matches('\n'));
            after
        } else if rest.starts_with('/') {
            &rest[rest.find('\n').unwrap_or(rest.len())..]
        } else {
            code.push('/');
            rest
        };
    }
    code + text
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    let parts = code.split(|letter: char| !letter.is_alphanumeric() && !"_$".contains(letter));
    parts.filter(|word| !word.is_empty())
}
