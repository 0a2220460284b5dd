//! `new`: creates a project for the user's own statement, from the files in `template/`.

use std::path::{Path, PathBuf};

use clap::Subcommand;

use super::Outcome;
use crate::args::Command;
use crate::error::CliError;
use crate::output::Output;
use crate::paths;

pub(crate) const EXAMPLES: &str = "\
Example:
  zk-prove new my-app --sources ~/keyproof
  cd my-app && cargo test && cargo run -- demo";

/// The template's directory in the sources.
const TEMPLATE: &str = "zk-projects/zk-prove/template";

/// The files of the template. The ending `.template` keeps Cargo from reading the template as a
/// package.
const TEMPLATE_FILES: &[&str] = &[
    "Cargo.toml.template",
    "README.md",
    "src/circuit.rs",
    "src/cli.rs",
    "src/lib.rs",
    "src/main.rs",
    "src/statement.rs",
    "src/tests.rs",
];

/// Files that are copied without changes: the path in the sources, and the path in the project.
const COPIED_FILES: &[(&str, &str)] = &[
    ("Cargo.lock", "Cargo.lock"),
    ("rust-toolchain.toml", "rust-toolchain.toml"),
    (
        "smart-contracts/contracts/Bounty.sol",
        "contracts/Bounty.sol",
    ),
    (
        "smart-contracts/contracts/IVerifier.sol",
        "contracts/IVerifier.sol",
    ),
    (
        "smart-contracts/artifacts/Bounty.json",
        "artifacts/Bounty.json",
    ),
];

/// The arguments of `new`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the project, of its directory and of its statement: small letters, digits and
    /// hyphens
    #[arg(value_parser = parse_name)]
    name: String,
    /// Directory with the sources of keyproof, whose crates the project uses. Default: the sources
    /// that contain this program
    #[arg(long, value_name = "DIR")]
    sources: Option<PathBuf>,
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_allowed =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    match text.starts_with(|first: char| first.is_ascii_lowercase()) && text.chars().all(is_allowed)
    {
        true => Ok(text.to_owned()),
        false => Err("expected a small letter, followed by small letters, digits and hyphens"),
    }
}

/// Creates the project in a new directory.
pub(super) fn run(arguments: &Arguments, output: Output) -> Result<Outcome, CliError> {
    let (name, project) = (&arguments.name, Path::new(&arguments.name));
    paths::refuse_existing(project)?;
    let sources = find_sources(arguments.sources.as_deref())?;
    let read = |path: PathBuf| application::read(&sources.join(path));
    if Command::has_subcommand(name)
        || ["help", "completions"].contains(&&**name)
        || read("Cargo.lock".into())?.contains(&format!("name = \"{name}\"\n"))
    {
        return Err(application::Error::new(format!(
            "the project uses a crate or command with the name `{name}`: choose another name"
        ))
        .into());
    }
    let mut files = vec![(".gitignore", "/target\n/zk-profile\n*.secret\n".to_owned())];
    for file in TEMPLATE_FILES {
        let text = read(Path::new(TEMPLATE).join(file))?
            .replace("../../smart-contracts/artifacts", "artifacts")
            .replace("../../artifacts", "../artifacts")
            .replace("my-statement", name)
            .replace("my_statement", &name.replace('-', "_"))
            .replace("KEYPROOF", &sources.to_string_lossy());
        files.push((file.trim_end_matches(".template"), text));
    }
    for (from, to) in COPIED_FILES {
        files.push((to, read(from.into())?));
    }
    for (file, text) in files {
        let path = project.join(file);
        paths::create_dir(path.parent().unwrap_or(project))?;
        paths::write(&path, text.as_bytes())?;
    }
    let text = format!(
        "Created {name}. {name}/README.md says what to change. Try it first:\n  cd {name} && cargo test && cargo run -- demo"
    );
    output.report(&text, &serde_json::json!({ "directory": name }))
}

/// Returns the absolute path of the sources of keyproof.
fn find_sources(given: Option<&Path>) -> Result<PathBuf, application::Error> {
    // Do not search above the current directory: another user could place code there, for example
    // in /tmp.
    let start = given.map_or_else(std::env::current_exe, Path::canonicalize);
    let levels = given.map_or(usize::MAX, |_| 1);
    let mut candidates = start
        .iter()
        .flat_map(|start| start.ancestors().take(levels));
    let found = candidates.find(|directory| directory.join(TEMPLATE).is_dir());
    found.map(Path::to_owned).ok_or_else(|| {
        application::Error::new("cannot find the sources of keyproof, which the project needs: pass their directory with --sources")
    })
}
