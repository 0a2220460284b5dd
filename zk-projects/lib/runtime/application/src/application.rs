//! The interface between `zk-prove` and an application.

use std::fmt::Display;
use std::path::Path;

use program::CheckedKeyCache;
use serde::Serialize;
use zeroize::Zeroizing;

use crate::{DemoReport, Devnet, Error, Result, files};

/// The commands of an application.
pub trait Application: Sync {
    /// Returns the application's command with its subcommands, usually from `clap::CommandFactory`.
    fn command(&self) -> clap::Command;

    /// Runs the command that the user entered. `checked_keys` is for [`crate::DevnetArgs::run`].
    ///
    /// # Errors
    ///
    /// If the command fails.
    fn run(&self, arguments: &clap::ArgMatches, checked_keys: CheckedKeyCache) -> Result<Report>;

    /// Checks that the other programs that [`Self::demo`] needs are installed.
    ///
    /// # Errors
    ///
    /// If one is missing.
    fn check_demo(&self) -> Result<()> {
        Ok(())
    }

    /// Runs the application from key to contract on a new devnet, and tries attacks. `directory` is
    /// for temporary files.
    ///
    /// # Errors
    ///
    /// If a step of an honest user fails.
    fn demo(&self, devnet: &mut Devnet, directory: &Path) -> Result<DemoReport>;

    /// Runs [`Self::demo`] in a temporary directory, for the application's own command `demo`.
    ///
    /// # Errors
    ///
    /// If a step of an honest user fails, or an attack succeeds.
    fn demo_alone(&self) -> Result<Report> {
        let directory = tempfile::tempdir()?;
        let mut devnet = Devnet::open(directory.path(), CheckedKeyCache::disabled(), None)?;
        let shown = self.demo(&mut devnet, directory.path())?;
        match shown.is_as_expected() {
            true => Report::new(&shown),
            false => Err(Error::new(shown)),
        }
    }
}

/// The result of a command, ready to print. Wiped when dropped, because it may be the input of a
/// proof.
pub struct Report {
    /// The result as text.
    pub text: Zeroizing<String>,
    /// The result as a JSON document.
    pub json: Zeroizing<String>,
    /// True if the command sent a transaction that must not be repeated.
    pub took_effect: bool,
}

impl Report {
    /// Creates the report of a command that sent no transaction.
    ///
    /// # Errors
    ///
    /// If `result` cannot be written as JSON.
    pub fn new(result: &(impl Serialize + Display)) -> Result<Self> {
        Ok(Self {
            text: result.to_string().into(),
            json: serde_json::to_string_pretty(result)?.into(),
            took_effect: false,
        })
    }

    /// Creates the report of a command that sent no transaction, with data that only the user may
    /// see.
    ///
    /// # Errors
    ///
    /// If standard output is a file that other users may read.
    pub fn secret(result: &(impl Serialize + Display)) -> Result<Self> {
        files::refuse_exposed_output()?;
        Self::new(result)
    }

    /// Creates a report that is a JSON document with secrets, with or without the option `--json`.
    ///
    /// # Errors
    ///
    /// If standard output is a file that other users may read.
    pub fn secret_document(json: Zeroizing<String>) -> Result<Self> {
        files::refuse_exposed_output()?;
        Ok(Self {
            text: json.clone(),
            json,
            took_effect: false,
        })
    }
}
