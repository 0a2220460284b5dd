//! `new`: creates a project for the user's own circuit, from a template.

use std::path::{Path, PathBuf};

use super::CommandStatus;
use crate::error::CliError;
use crate::output::Output;
use crate::paths;

pub(crate) const EXAMPLES: &str = "Example:\n  zk-prove new my-circuit --sources ~/keyproof";

/// The template's directory in the sources.
const TEMPLATE: &str = "zk-projects/zk-prove/template-circuit";

/// The ending `.template` keeps Cargo from reading a template as a package.
const TEMPLATE_FILES: &[&str] = &["Cargo.toml.template", "README.md", "src/main.rs"];

const GITIGNORE: &str = "/target\n/zk-profile\n*.secret\n*.wtns\n";

/// The arguments of `new`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the project and its directory: lowercase letters, digits and hyphens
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
    let begins_with_letter = text.starts_with(|first: char| first.is_ascii_lowercase());
    if !begins_with_letter || !text.chars().all(is_allowed) {
        return Err("expected a small letter, followed by small letters, digits and hyphens");
    }
    Ok(text.to_owned())
}

/// Creates the project in a new directory.
pub(super) fn run(arguments: &Arguments, output: Output) -> Result<CommandStatus, CliError> {
    let name = &arguments.name;
    let project = Path::new(name);
    paths::refuse_existing(project)?;

    let sources = find_sources(arguments.sources.as_deref())?;
    let lock_file = application::read(&sources.join("Cargo.lock"))?;
    if lock_file.contains(&format!("name = \"{name}\"\n")) {
        let problem =
            format!("the project uses a crate with the name `{name}`: choose another name");
        return Err(application::Error::new(problem).into());
    }

    // Read all files first, so that a missing one leaves no incomplete project.
    let toolchain = application::read(&sources.join("rust-toolchain.toml"))?;
    let mut files = vec![
        (".gitignore", GITIGNORE.to_owned()),
        ("Cargo.lock", lock_file),
        ("rust-toolchain.toml", toolchain),
    ];
    for file in TEMPLATE_FILES {
        let text = application::read(&sources.join(TEMPLATE).join(file))?
            .replace("my-statement", name)
            .replace("KEYPROOF", &sources.to_string_lossy());
        files.push((file.trim_end_matches(".template"), text));
    }

    paths::create_dir(&project.join("src"))?;
    for (file, text) in files {
        paths::write(&project.join(file), text.as_bytes())?;
    }

    let text = format!(
        "Created {name}. {name}/README.md has the next steps. Try it first:\n  cd {name} && echo 42 | cargo run"
    );
    output.report(&text, &serde_json::json!({ "directory": name }))
}

/// Returns the absolute path of the sources of keyproof.
fn find_sources(given: Option<&Path>) -> Result<PathBuf, application::Error> {
    // Do not search above the current directory: another user could place code there, for example
    // in /tmp.
    let start = given.map_or_else(std::env::current_exe, Path::canonicalize);
    let levels = if given.is_some() { 1 } else { usize::MAX };
    let mut candidates = start
        .iter()
        .flat_map(|start| start.ancestors().take(levels));

    let found = candidates.find(|directory| directory.join(TEMPLATE).is_dir());
    found.map(Path::to_owned).ok_or_else(|| {
        application::Error::new("cannot find the sources of keyproof, which the project needs: pass their directory with --sources")
    })
}
