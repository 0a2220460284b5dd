//! Runs snarkjs, if it is installed.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output};

use ptau::ceremony::format_hash;
use tempfile::TempDir;

/// snarkjs and a temporary folder in which it runs.
pub(crate) struct Snarkjs {
    program: PathBuf,
    folder: TempDir,
}

impl Snarkjs {
    pub(crate) fn installed() -> Self {
        let program = test_support::require_path("zk-projects/node_modules/snarkjs/build/cli.cjs");
        let folder = tempfile::tempdir().unwrap();
        Self { program, folder }
    }

    /// Reads a file from snarkjs' folder.
    pub(crate) fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.folder.path().join(file)).unwrap()
    }

    /// Creates a file in snarkjs' folder, or empties an existing one.
    pub(crate) fn create(&self, file: &str) -> File {
        File::create(self.folder.path().join(file)).unwrap()
    }

    /// Writes a file to snarkjs' folder.
    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        self.create(file).write_all(content.as_ref()).unwrap();
    }

    /// Runs a command of snarkjs in its folder. Blanks separate the command's arguments.
    pub(crate) fn run(&self, command: &str) -> Output {
        Command::new("node")
            .arg(&self.program)
            .args(command.split(' '))
            .current_dir(&self.folder)
            .output()
            .unwrap()
    }

    /// Runs a command of snarkjs, checks that it succeeds, and returns its output.
    pub(crate) fn succeeds(&self, command: &str) -> String {
        let output = self.run(command);
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said).into_owned();
        assert!(output.status.success(), "{command}: {said}");
        said
    }

    /// Runs a command of snarkjs that verifies a file. Checks that its output contains `verdict`
    /// and a contribution's hash.
    pub(crate) fn accepts(&self, command: &str, verdict: &str, hash: &[u8; 64]) {
        let said = self.succeeds(command);
        assert!(said.contains(verdict), "{said}");
        for line in format_hash(hash).lines() {
            assert!(said.contains(line), "{said}");
        }
    }
}
