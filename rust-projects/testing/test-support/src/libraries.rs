//! Runs the tests in the directory `clients`, which use Redis libraries of other languages.

use std::path::Path;
use std::process::Command;

use crate::{require, require_path, stderr, stdout};

/// The tests with the Redis libraries of one language.
#[derive(Debug)]
pub struct LibraryTests(Command);

impl LibraryTests {
    /// Returns the tests for Python.
    pub fn python() -> Self {
        let mut tests = Self::find("python3", "libraries.py", "python_modules");
        tests.0.env("PYTHONPATH", "python_modules");
        tests
    }

    /// Returns the tests for JavaScript.
    pub fn javascript() -> Self {
        Self::find("node", "libraries.js", "node_modules")
    }

    fn find(interpreter: &str, script: &str, modules: &str) -> Self {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients");
        require(interpreter);
        require_path(dir.join(modules));

        let mut command = Command::new(interpreter);
        command.arg(script).current_dir(dir);
        Self(command)
    }

    /// Adds a test that kills the leader of a cluster with `--emulate-cluster`.
    #[must_use]
    pub fn with_failover(mut self) -> Self {
        self.0.env("FAILOVER", "1");
        self
    }

    /// Runs the tests against the server on this port.
    ///
    /// # Panics
    /// Panics if a test fails.
    pub fn run(mut self, port: u16, password: &str) {
        self.0.env("REDIS_PORT", port.to_string());
        self.0.env("REDIS_PASSWORD", password);
        let output = self.0.output().expect("the interpreter is installed");
        let report = stdout(&output) + &stderr(&output);
        assert!(output.status.success(), "{report}");
    }
}
