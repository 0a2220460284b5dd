//! The command `demo`: runs the other commands of the same program, each in a process of its own.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use command_line::secrets;
use rand::Rng;
use rand::rngs::OsRng;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::files;
use crate::output::{Report, progress};

/// A running demo, with a temporary directory for its files.
#[derive(Debug)]
pub struct Demo {
    command: &'static str,
    directory: TempDir,
    json: bool,
    has_keys: bool,
    steps: Vec<Value>,
}

/// The result that a step of a demo must have.
#[derive(Clone, Copy, PartialEq)]
enum Expected {
    Success,
    Refusal,
}

impl Demo {
    /// Starts a demo of `zk-prove COMMAND`. Unless `json` is true, each step is printed when it
    /// ends.
    pub fn new(command: &'static str, json: bool) -> Result<Self> {
        Ok(Self {
            command,
            directory: tempfile::tempdir().context("cannot create a temporary directory")?,
            json,
            has_keys: false,
            steps: Vec::new(),
        })
    }

    /// Returns the path of a file in the demo's directory.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a file that only its owner can read.
    pub fn write(&self, name: &str, content: &str) -> Result<()> {
        Ok(secrets::write_new(&self.path(name), content.as_bytes())?)
    }

    /// Runs a command that must succeed. `arguments` are separated by spaces.
    pub fn run(&mut self, arguments: &str) -> Result<()> {
        self.step(arguments, Expected::Success)
    }

    /// Runs a verification that must refuse the proof.
    pub fn run_refused(&mut self, arguments: &str) -> Result<()> {
        self.step(arguments, Expected::Refusal)
    }

    /// Runs `setup`, `prove` with the options `inputs`, and [`Demo::verify_with_changes`]. Creates
    /// `keys`, `proof.json` and `public.json`.
    pub fn prove_and_verify(&mut self, inputs: &str) -> Result<()> {
        self.run("setup --out keys")?;
        self.has_keys = true;
        self.run(&format!("prove --keys keys {inputs} --out ."))?;
        // Only the last digit of a number is changed, so that the number remains a field element.
        self.verify_with_changes("verify --keys keys", |text, at| {
            text[at + 1..].starts_with('"')
        })
    }

    /// Runs the command `verify` for `proof.json` and `public.json`. Then runs it with one changed
    /// byte of the proof, and with one changed digit of the public inputs at which `may_change`
    /// returns true. Creates `changed-proof.json` and `changed-public.json`.
    pub fn verify_with_changes(
        &mut self,
        verify: &str,
        may_change: impl Fn(&str, usize) -> bool,
    ) -> Result<()> {
        let command = |proof, public| format!("{verify} --proof {proof} --public {public}");
        self.run(&command("proof.json", "public.json"))?;

        self.change_digit("proof.json", |text, at| {
            text.find("0x").is_some_and(|start| at > start)
        })?;
        self.run_refused(&command("changed-proof.json", "public.json"))?;

        self.change_digit("public.json", may_change)?;
        self.run_refused(&command("proof.json", "changed-public.json"))
    }

    /// Copies a file to `changed-NAME`, and changes a random digit among those at which `allowed`
    /// returns true.
    fn change_digit(&self, name: &str, allowed: impl Fn(&str, usize) -> bool) -> Result<()> {
        let text = String::from_utf8(files::read(&self.path(name))?)?;
        let digits = text.match_indices(|c: char| c.is_ascii_digit());
        let digits = digits.map(|(at, _)| at).filter(|at| allowed(&text, *at));
        let digits: Vec<usize> = digits.collect();

        let mut bytes = text.into_bytes();
        // Flipping the lowest bit turns an ASCII digit into another digit.
        bytes[digits[OsRng.gen_range(0..digits.len())]] ^= 1;
        files::write(&self.path(&format!("changed-{name}")), bytes)
    }

    fn step(&mut self, arguments: &str, expected: Expected) -> Result<()> {
        let line = format!("zk-prove {} {arguments}", self.command);
        progress(&format!("{line} ..."));
        let output = Command::new(std::env::current_exe()?)
            .args(arguments.split(' '))
            .args(self.json.then_some("--json"))
            .current_dir(self.directory.path())
            .output()
            .with_context(|| format!("cannot start `{line}`"))?;
        progress("");

        let must_succeed = expected == Expected::Success;
        let result = String::from_utf8_lossy(&output.stdout);
        // A refusal is a result on standard output. An error or a crash does not count as one.
        ensure!(
            output.status.success() == must_succeed && !result.is_empty(),
            "`{line}` had an unexpected result: {result}{}",
            String::from_utf8_lossy(&output.stderr)
        );

        if self.json {
            let result: Value = serde_json::from_str(&result)?;
            self.steps
                .push(json!({ "command": line, "result": result }));
        } else {
            let lines = result.lines().filter(|line| !line.starts_with("WARNING"));
            println!("$ {line}\n{}\n", lines.collect::<Vec<_>>().join("\n"));
        }
        Ok(())
    }

    /// Ends the demo and deletes its files.
    #[must_use]
    pub fn finish(self) -> Report {
        let text = "The valid proof was accepted, and every changed proof or input was refused.";
        let report = Report::new(text, json!({ "steps": self.steps }));
        if self.has_keys {
            report.with_key(proof::key::Origin::Insecure)
        } else {
            report
        }
    }
}
