//! Runs gnark through the program in `bench/peers/gnark`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use test_support::root;

use super::files::Files;
use super::process;
use crate::error::{Result, cannot};
use crate::job::Figures;
use crate::report::Section;

/// The path of the compiled program.
pub(super) struct Gnark(PathBuf);

impl Gnark {
    /// Compiles the program into `dir`. Without Go, adds a note to the section and returns `None`.
    pub(super) fn build(dir: &Path, section: &mut Section) -> Result<Option<Self>> {
        if Command::new("go").arg("version").output().is_err() {
            section.note("SKIPPED: gnark needs Go");
            return Ok(None);
        }

        let program = dir.join("gnark");
        let mut build = Command::new("go");
        build.current_dir(root().join("bench/peers/gnark"));
        build.args(["build", "-o"]).arg(&program);
        process::run(&mut build, &dir.join("output")).map_err(cannot("build gnark"))?;
        Ok(Some(Self(program)))
    }

    /// Creates gnark's key for the file `circuit.r1cs` in `dir`.
    pub(super) fn setup(&self, dir: &Path) -> Result<()> {
        process::run(&mut self.command("setup", dir), &dir.join("output")).map(drop)
    }

    /// Proves the witness of `files`, and returns the times that the program reports.
    pub(super) fn prove(&self, dir: &Path, files: &Files) -> Result<Figures> {
        let output = dir.join("output");
        process::run(self.command("prove", dir).arg(&files.wtns), &output)?;
        Ok(serde_json::from_slice(&fs::read(output)?)?)
    }

    fn command(&self, verb: &str, dir: &Path) -> Command {
        let mut command = Command::new(&self.0);
        command
            .args([verb, "circuit.r1cs", "gnark.key"])
            .current_dir(dir);
        command
    }
}
