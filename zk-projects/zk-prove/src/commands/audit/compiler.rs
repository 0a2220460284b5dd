//! Compiles a `.circom` file for the audit, and finds the lines of its signals.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use application::{Error, find_program};

use crate::error::CliError;
use crate::paths;
use crate::progress::Bar;

const NOT_INSTALLED: &str = "neither circom nor circom2 is in the PATH: run `npm install -g circom2`, or see https://docs.circom.io/getting-started/installation/";

/// A `.circom` file, and the directories in which the compiler searches for included files.
pub(super) struct Sources {
    main: PathBuf,
    libraries: Vec<PathBuf>,
    /// Number of libraries that the user has named. They come first.
    named: usize,
}

impl Sources {
    /// Adds each `node_modules` above the file to the libraries.
    pub(super) fn new(main: &Path, libraries: &[PathBuf]) -> Self {
        let absolute = fs::canonicalize(main).unwrap_or_default();
        let packages = absolute
            .ancestors()
            .map(|parent| parent.join("node_modules"));
        let packages = packages.filter(|path| path.is_dir());
        Self {
            main: main.to_owned(),
            libraries: libraries.iter().cloned().chain(packages).collect(),
            named: libraries.len(),
        }
    }

    /// Writes the constraints, the names and the witness program into `directory`. Returns the path
    /// of the constraints.
    pub(super) fn compile(&self, directory: &Path, deadline: Instant) -> Result<PathBuf, CliError> {
        let absolute = |path: &Path| fs::canonicalize(path).map_err(CliError::io("read", path));
        let main = absolute(&self.main)?;
        let output = absolute(directory)?;
        let libraries = self.libraries.iter().map(|library| absolute(library));
        let libraries = libraries.collect::<Result<Vec<_>, _>>()?;

        let mut errors = run_compiler(&main, &libraries, &output, deadline)?;
        // Before 2.0.8, circom does not know the option for libraries.
        if errors.as_ref().is_some_and(|text| text.contains("'-l'")) {
            errors = run_compiler(&main, &libraries[..self.named], &output, deadline)?;
        }

        if let Some(errors) = errors {
            let main = self.main.display();
            let errors = errors.trim();
            return Err(Error::new(format!("circom cannot compile {main}:\n{errors}")).into());
        }

        let name = main.file_name().unwrap_or_default();
        Ok(directory.join(name).with_extension("r1cs"))
    }

    /// Returns the file that contains a template, and the number of the template's first line that
    /// mentions the signal. The search reads only the words of each line, so the result is a guess.
    pub(super) fn locate(&self, template: &str, signal: &str) -> Option<(PathBuf, usize)> {
        let signal = words(signal.rsplit('.').next()?).next()?;
        let mut files = vec![self.main.clone()];
        let mut seen = BTreeSet::new();

        while let Some(file) = files.pop() {
            let is_new = fs::canonicalize(&file).is_ok_and(|path| seen.insert(path));
            let Some(text) = fs::read_to_string(&file).ok().filter(|_| is_new) else {
                continue;
            };

            let code = without_comments(&text);
            let mut lines = (1..).zip(code.lines());
            if let Some((start, _)) = lines.find(|(_, line)| declares(line, template)) {
                let mention = lines.find(|(_, line)| has_word(line, signal));
                return Some((file, mention.map_or(start, |(number, _)| number)));
            }

            let includes = code.lines().filter(|line| has_word(line, "include"));
            for name in includes.filter_map(|line| line.split('"').nth(1)) {
                files.extend(self.find_included(name, &file));
            }
        }
        None
    }

    /// Finds the file `name` beside the file that includes it, or else in a library.
    fn find_included(&self, name: &str, includer: &Path) -> Option<PathBuf> {
        let beside = includer.parent().map(|directory| directory.join(name));
        let in_libraries = self.libraries.iter().map(|library| library.join(name));
        beside
            .into_iter()
            .chain(in_libraries)
            .find(|path| path.is_file())
    }
}

/// Compiles `main`, and returns the compiler's errors if it fails. All paths are absolute.
fn run_compiler(
    main: &Path,
    libraries: &[PathBuf],
    directory: &Path,
    deadline: Instant,
) -> Result<Option<String>, CliError> {
    // A compiler in the project's `node_modules` is not used: the audited files may be hostile.
    let compiler = ["circom", "circom2"].into_iter().find_map(find_program);
    let compiler = compiler.ok_or_else(|| Error::new(NOT_INSTALLED))?;

    let mut command = Command::new(&compiler);
    // circom2 does not find all included files if their paths begin with `..`.
    command.current_dir("/").arg(main);
    // With --O0, the compiler keeps all signals, also the inputs that no constraint uses.
    command.args(["--r1cs", "--wasm", "--sym", "--O0"]);
    command.arg("-o").arg(directory);
    for library in libraries {
        command.arg("-l").arg(library);
    }

    let temporary = paths::temporary_directory()?;
    let log = temporary.path().join("circom.log");
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(File::create(&log).map_err(CliError::io("write", &log))?);

    let _spinner = Bar::spinner("compiling");
    let mut child = command.spawn().map_err(CliError::io("run", &compiler))?;
    // Poll, because std cannot wait for a process with a time limit.
    while Instant::now() < deadline {
        match child.try_wait().map_err(CliError::io("run", &compiler))? {
            Some(status) if status.success() => return Ok(None),
            Some(_) => {
                let errors = paths::read(&log)?;
                return Ok(Some(without_colours(&String::from_utf8_lossy(&errors))));
            }
            None => std::thread::sleep(Duration::from_millis(20)),
        }
    }

    let ended = child.kill().and_then(|()| child.wait());
    ended.map_err(CliError::io("stop", &compiler))?;
    Err(Error::new("the time limit stopped the compiler: raise --time-limit").into())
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

/// Removes the sequences `ESC [ ... m`, which circom also writes to a file.
fn without_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next();
    let others = parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest));
    first.into_iter().chain(others).collect()
}

/// Returns whether the line contains `template NAME`, possibly with a keyword between.
fn declares(line: &str, template: &str) -> bool {
    let words = words(line).filter(|word| !["", "custom", "parallel"].contains(word));
    Vec::from_iter(words)
        .windows(2)
        .any(|pair| pair == ["template", template])
}

fn has_word(line: &str, word: &str) -> bool {
    words(line).any(|other| other == word)
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| !letter.is_alphanumeric() && !"_$".contains(letter))
}
