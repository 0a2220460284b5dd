//! The interface between `zk-prove` and an application.

use std::fmt::Display;
use std::path::Path;

use serde::Serialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::acknowledgement::Acknowledgement;
use crate::{DemoReport, Profile, Result, TimedProof, files, milliseconds};

/// The commands of an application.
pub trait Application: Sync {
    /// Returns the application's command with its subcommands, usually from `clap::CommandFactory`.
    /// `zk-prove` adds the subcommand `demo`, and shows the examples in each subcommand's help.
    fn command(&self) -> clap::Command;

    /// Runs the command that the user entered.
    ///
    /// # Errors
    ///
    /// If the command fails.
    fn run(&self, arguments: &clap::ArgMatches) -> Result<Report>;

    /// Checks that the other programs that [`Self::demo`] needs are installed.
    ///
    /// # Errors
    ///
    /// If one is missing.
    fn check_demo(&self) -> Result<()> {
        Ok(())
    }

    /// Runs the application from key to contract on a new profile. `directory` is
    /// for temporary files.
    ///
    /// # Errors
    ///
    /// If a step fails.
    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport>;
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
    pub(crate) acknowledgement: Acknowledgement,
}

impl Report {
    /// Creates a report from its two forms.
    pub fn from_parts(text: impl Into<String>, json: &Value) -> Self {
        Self {
            text: Zeroizing::new(text.into()),
            json: format!("{json:#}").into(),
            took_effect: false,
            acknowledgement: Acknowledgement::default(),
        }
    }

    /// Like [`Self::from_parts`], and adds the times of a proof to the text and the JSON object.
    #[must_use]
    pub fn proved(text: &str, mut json: Value, timed: &TimedProof) -> Self {
        let proving_ms = milliseconds(timed.proving);
        json["witness_ms"] = milliseconds(timed.witness).into();
        json["proving_ms"] = proving_ms.into();
        Self::from_parts(format!("Proved in {proving_ms} ms.\n{text}"), &json)
    }

    /// Creates a report that is only `value`, for use in scripts. In JSON, it is the field `name`.
    pub fn value(name: &str, value: impl Display) -> Self {
        Self::from_parts(value.to_string(), &json!({ name: value.to_string() }))
    }

    /// Creates a report from a value that has both forms.
    ///
    /// # Errors
    ///
    /// If `result` cannot be written as JSON.
    pub fn new(result: &(impl Serialize + Display)) -> Result<Self> {
        Ok(Self {
            text: result.to_string().into(),
            json: serde_json::to_string_pretty(result)?.into(),
            took_effect: false,
            acknowledgement: Acknowledgement::default(),
        })
    }

    /// Records that the user has seen this report, so that an equal command is a new payment. Call
    /// it after printing.
    pub fn acknowledge(self) {
        self.acknowledgement.record();
    }

    /// Checks that this report, which only the user may see, can be printed.
    ///
    /// # Errors
    ///
    /// If standard output is a file that other users may read.
    pub fn secret(self) -> Result<Self> {
        files::refuse_exposed_output()?;
        Ok(self)
    }
}
