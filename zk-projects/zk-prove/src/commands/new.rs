//! `new`: creates a project for the user's own circuit, from a template.

use std::path::{Path, PathBuf};

use clap::Subcommand;

use super::Outcome;
use crate::args::Command;
use crate::error::CliError;
use crate::output::Output;
use crate::paths;

pub(crate) const EXAMPLES: &str = "\
Examples:
  zk-prove new my-circuit --sources ~/keyproof
  zk-prove new my-app --application --sources ~/keyproof";

/// A kind of project.
struct Template {
    /// The template's directory in the sources.
    directory: &'static str,
    /// The files that it has besides [`COMMON_FILES`].
    files: &'static [&'static str],
    /// The files that are copied from `smart-contracts`.
    contracts: &'static [&'static str],
    first_command: &'static str,
}

/// The ending `.template` keeps Cargo from reading a template as a package.
const COMMON_FILES: &[&str] = &["Cargo.toml.template", "README.md", "src/main.rs"];

const GITIGNORE: &str = "/target\n/zk-profile\n*.secret\n*.wtns\n";

const CIRCUIT: Template = Template {
    directory: "zk-projects/zk-prove/template-circuit",
    files: &[],
    contracts: &[],
    first_command: "echo 42 | cargo run",
};

const APPLICATION: Template = Template {
    directory: "zk-projects/zk-prove/template-application",
    files: &[
        "src/circuit.rs",
        "src/cli.rs",
        "src/lib.rs",
        "src/statement.rs",
        "src/tests.rs",
    ],
    contracts: &[
        "contracts/Bounty.sol",
        "contracts/IVerifier.sol",
        "artifacts/Bounty.json",
    ],
    first_command: "cargo test && cargo run -- demo",
};

/// The arguments of `new`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the project, of its directory and of its statement: small letters, digits and
    /// hyphens
    #[arg(value_parser = parse_name)]
    name: String,
    /// Create a whole application, with a contract, commands and tests. It takes longer to build
    #[arg(long)]
    application: bool,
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
    let template = if arguments.application {
        APPLICATION
    } else {
        CIRCUIT
    };
    let mut files = vec![(".gitignore", GITIGNORE.to_owned())];
    for file in COMMON_FILES.iter().chain(template.files) {
        let text = read(Path::new(template.directory).join(file))?
            .replace("../../smart-contracts/artifacts", "artifacts")
            .replace("../../artifacts", "../artifacts")
            .replace("my-statement", name)
            .replace("my_statement", &name.replace('-', "_"))
            .replace("KEYPROOF", &sources.to_string_lossy());
        files.push((file.trim_end_matches(".template"), text));
    }
    for file in ["Cargo.lock", "rust-toolchain.toml"] {
        files.push((file, read(file.into())?));
    }
    for file in template.contracts {
        files.push((file, read(Path::new("smart-contracts").join(file))?));
    }
    for (file, text) in files {
        let path = project.join(file);
        paths::create_dir(path.parent().unwrap_or(project))?;
        paths::write(&path, text.as_bytes())?;
    }
    let text = format!(
        "Created {name}. {name}/README.md has the next steps. Try it first:\n  cd {name} && {}",
        template.first_command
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
    let found = candidates.find(|directory| directory.join(CIRCUIT.directory).is_dir());
    found.map(Path::to_owned).ok_or_else(|| {
        application::Error::new("cannot find the sources of keyproof, which the project needs: pass their directory with --sources")
    })
}
