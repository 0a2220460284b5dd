//! `cargo xtask generate`: compiles the programs that are checked in, and ties them to their
//! source.
//!
//! Compiling them takes too long for CI. So the command writes a record to `xtask/generated`, with
//! a hash of each source and of each result. `cargo xtask tidy` computes the record again, and so
//! notices an outdated program and a change by hand. It does not notice a forged record: to check
//! the program of another person, generate it yourself.

mod wasm;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::ValueEnum;

use crate::run::{self, Error, cannot, output, read, root};
use crate::tidy;

const TOOLCHAIN: &str = "rust-toolchain.toml";
const GUESTS: &str = "zk-projects/systems/zkvm/guest";
const NOIR_SAMPLES: &str = "zk-projects/lib/frontends/noir/samples";
const NOIR_COMPILER: &str = "zk-projects/lib/frontends/noir/compile.cjs";

/// A group of compiled files that are checked in.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Artifact {
    /// The prover for browsers (needs `rustup target add wasm32-unknown-unknown`)
    Wasm,
    /// The programs of the zkVM (needs `rustup component add rust-src`)
    Guests,
    /// The samples of Noir programs (needs `npm ci --prefix zk-projects`)
    Noir,
}

/// Compiles an artifact, and writes its record.
pub(crate) fn generate(artifact: Artifact) -> Result<(), Error> {
    let files = match artifact {
        Artifact::Wasm => wasm::compile()?,
        Artifact::Guests => {
            run::run("sh", &[&format!("{GUESTS}/build")])?;
            guest_files()?
        }
        Artifact::Noir => {
            compile_noir()?;
            noir_files()?
        }
    };

    let path = artifact.record_path();
    std::fs::write(root().join(&path), artifact.record(files)?)
        .map_err(cannot(format!("write {}", path.display())))
}

/// Returns a message for each artifact whose files or settings differ from its record.
pub(crate) fn findings() -> Result<Vec<String>, Error> {
    let mut findings = Vec::new();
    for &artifact in Artifact::value_variants() {
        let path = artifact.record_path();
        let recorded = read(&path)?;
        let files = match artifact {
            // Only the compiler knows these files. But it reads a new one only after a change of a
            // recorded file or setting.
            Artifact::Wasm => recorded_files(&recorded),
            Artifact::Guests => guest_files()?,
            Artifact::Noir => noir_files()?,
        };

        let current = artifact.record(files)?;
        let changes = changes(&recorded, &current);
        if !changes.is_empty() {
            findings.push(format!(
                "{} is outdated: run `cargo xtask generate {}`. Changed:\n  {}",
                path.display(),
                artifact.name(),
                Vec::from_iter(changes).join("\n  ")
            ));
        }
    }
    Ok(findings)
}

impl Artifact {
    fn name(self) -> &'static str {
        match self {
            Self::Wasm => "wasm",
            Self::Guests => "guests",
            Self::Noir => "noir",
        }
    }

    fn record_path(self) -> PathBuf {
        format!("xtask/generated/{}.txt", self.name()).into()
    }

    /// Returns a line `SUBJECT = VALUE` for each of the `files` that exists, and for each setting.
    fn record(self, mut files: Vec<String>) -> Result<String, Error> {
        files.retain(|file| root().join(file).exists());
        let mut arguments = vec!["hash-object", "--"];
        arguments.extend(files.iter().map(String::as_str));
        let hashes = output("git", &arguments)?;

        let mut lines = BTreeSet::new();
        for (file, hash) in files.iter().zip(String::from_utf8_lossy(&hashes).lines()) {
            lines.insert(format!("file {file} = {hash}"));
        }
        if self == Self::Wasm {
            lines.extend(wasm::settings()?);
        }
        Ok(Vec::from_iter(lines).join("\n") + "\n")
    }
}

/// Returns the subjects of the lines that only one of two records has.
fn changes<'a>(old: &'a str, new: &'a str) -> BTreeSet<&'a str> {
    let old: BTreeSet<_> = old.lines().collect();
    let new: BTreeSet<_> = new.lines().collect();
    old.symmetric_difference(&new)
        .copied()
        .map(subject)
        .collect()
}

fn subject(line: &str) -> &str {
    line.split_once(" = ").map_or(line, |(subject, _)| subject)
}

fn recorded_files(record: &str) -> Vec<String> {
    record
        .lines()
        .filter_map(|line| subject(line).strip_prefix("file "))
        .map(str::to_owned)
        .collect()
}

fn guest_files() -> Result<Vec<String>, Error> {
    let mut files = files_in(GUESTS)?;
    files.push(TOOLCHAIN.to_owned());
    Ok(files)
}

fn noir_files() -> Result<Vec<String>, Error> {
    let mut files = files_in(NOIR_SAMPLES)?;
    files.retain(|file| has_extension(file, "nr") || has_extension(file, "json"));
    files.push(NOIR_COMPILER.to_owned());
    Ok(files)
}

fn compile_noir() -> Result<(), Error> {
    let files = files_in(NOIR_SAMPLES)?;
    let mut arguments = vec![NOIR_COMPILER];
    for file in &files {
        // A source without `main` is a module of another sample.
        if has_extension(file, "nr") && read(Path::new(file))?.contains("fn main(") {
            arguments.push(file);
        }
    }
    run::run("node", &arguments)
}

fn files_in(directory: &str) -> Result<Vec<String>, Error> {
    Ok(tidy::files()?
        .iter()
        .filter(|file| file.starts_with(directory))
        .map(|file| file.display().to_string())
        .collect())
}

fn has_extension(file: &str, extension: &str) -> bool {
    Path::new(file).extension() == Some(extension.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_removed_and_new_files_are_reported() {
        let old = "file same = 1\nfile changed = 2\nfile removed = 3\n";
        let new = "file same = 1\nfile changed = 4\nfile new = 3\n";
        let expected = ["file changed", "file removed", "file new"];
        assert_eq!(changes(old, new), expected.into());
    }
}
