//! Compiles a `.circom` file for the audit.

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
pub(super) struct Project {
    main: PathBuf,
    pub(super) libraries: Vec<PathBuf>,
    /// Number of libraries that the user has named. They come first.
    named: usize,
}

impl Project {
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

    /// Writes the constraints, the names and the witness generator into `directory`. Returns the
    /// path of the constraints. `component` declares the main component of a file that has
    /// none.
    pub(super) fn compile(
        &self,
        component: Option<&str>,
        directory: &Path,
        deadline: Instant,
    ) -> Result<PathBuf, CliError> {
        let absolute = |path: &Path| fs::canonicalize(path).map_err(CliError::io("read", path));
        let mut main = absolute(&self.main)?;
        let output = absolute(directory)?;
        let libraries = self.libraries.iter().map(|library| absolute(library));
        let libraries = libraries.collect::<Result<Vec<_>, _>>()?;

        let temporary = paths::temporary_directory()?;
        if let Some(component) = component {
            let code = format!(
                "pragma circom 2.0.0;\ninclude \"{}\";\n{component}\n",
                main.display()
            );
            main = absolute(temporary.path())?.join(main.file_name().unwrap_or_default());
            paths::write(&main, code.as_bytes())?;
        }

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
    // Since version 2.3, circom's default is BLS12-381.
    command.args(["--prime", "bn128"]);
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

/// Removes the sequences `ESC [ ... m`, which circom also writes to a file.
fn without_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next();
    let others = parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest));
    first.into_iter().chain(others).collect()
}
