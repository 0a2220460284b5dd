//! Developer commands, one module each: `cargo xtask <command>`.

mod book;
mod builds;
mod cycles;
mod edges;
mod excerpts;
mod formulas;
mod generated;
mod install;
mod links;
mod mentions;
mod metadata;
mod planted;
mod run;
mod sol;
mod tidy;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
// Only its effect on features is needed.
use unify_features as _;

use crate::run::Error;

const EXAMPLES: &str = "\
Examples:
  cargo xtask install         build all programs into target/bin
  cargo xtask fix             format the code and its comments
  cargo xtask planted s6      add the known bugs of row S6 and check that tests fail";

/// Developer commands of the workspace.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Build all programs, and copy them into one directory
    Install(install::Arguments),
    /// Format the code and apply clippy's safe suggestions
    Fix,
    /// Check for forbidden dependencies between crates, and for import cycles between modules
    Edges,
    /// Check that all commands of a profile share one build of each crate
    Builds,
    /// Check the format, links and excerpts in Markdown, generated files, and that planted bugs
    /// still apply (needs lychee)
    Tidy,
    /// Plant each bug of `xtask/planted/` in a copy of the workspace and check that its tests fail
    Planted(planted::Arguments),
    /// Build the course and the documentation as a book in target/book/html, and check its links
    /// (needs mdbook and lychee)
    Book,
    /// Compile the contracts with solc into smart-contracts/artifacts (needs Node, and `npm ci`
    /// there)
    Sol(sol::Arguments),
    /// Compile programs that are checked in, and record their sources for `tidy`
    Generate {
        /// The programs to compile
        artifact: generated::Artifact,
    },
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().verb {
        Verb::Install(arguments) => install::run(&arguments),
        Verb::Fix => run::fix(),
        Verb::Edges => edges::run(),
        Verb::Builds => builds::run(),
        Verb::Tidy => tidy::run(),
        Verb::Planted(arguments) => planted::run(&arguments),
        Verb::Book => book::build(),
        Verb::Generate { artifact } => generated::generate(artifact),
        Verb::Sol(arguments) => sol::run_verb(&arguments),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Error::Findings(findings)) => {
            for finding in &findings {
                eprintln!("{finding}");
            }
            eprintln!("{} finding(s)", findings.len());
            ExitCode::FAILURE
        }
        Err(Error::Failed(reason)) => {
            eprintln!("error: {reason}");
            ExitCode::FAILURE
        }
    }
}
