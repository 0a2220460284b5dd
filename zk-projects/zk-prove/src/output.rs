//! Printing results: as text, or as one JSON document.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use serde::Serialize;

use crate::commands::CommandStatus;
use crate::error::CliError;

/// Prints results as text or as JSON, as the user chose.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    pub(crate) json: bool,
}

impl Output {
    /// Prints a result as text or as JSON, and returns [`CommandStatus::Done`].
    pub(crate) fn print(
        self,
        result: &(impl Serialize + Display),
    ) -> Result<CommandStatus, CliError> {
        if self.json {
            text(&serde_json::to_string_pretty(result).expect("the result can be written as JSON"))
        } else {
            text(&result.to_string())
        }
    }

    /// Prints the form of a result that the user chose.
    pub(crate) fn either(self, plain: &str, json: &str) -> Result<CommandStatus, CliError> {
        text(if self.json { json } else { plain })
    }

    /// Like [`Self::either`], for a JSON value.
    pub(crate) fn report(
        self,
        plain: &str,
        json: &serde_json::Value,
    ) -> Result<CommandStatus, CliError> {
        self.either(plain, &format!("{json:#}"))
    }

    /// Prints the report of a command that may have sent a transaction, and acknowledges it.
    pub(crate) fn finish(self, report: application::Report) -> Result<CommandStatus, CliError> {
        match self.either(&report.text, &report.json) {
            Ok(status) => {
                report.acknowledge();
                Ok(status)
            }
            Err(error) if report.took_effect => Err(application::Error::took_effect(error).into()),
            Err(error) => Err(error),
        }
    }

    /// Prints a message about the current step, if standard error is a terminal.
    pub(crate) fn note(self, message: &str) {
        if !self.json && io::stderr().is_terminal() {
            eprintln!("{message}");
        }
    }
}

/// Prints `text` with a line break at the end, and returns [`CommandStatus::Done`]. Ignores a
/// closed pipe, so that the exit code still shows the result of the command.
pub(crate) fn text(text: &str) -> Result<CommandStatus, CliError> {
    let end = if text.ends_with('\n') { "" } else { "\n" };
    let mut out = io::stdout().lock();
    match write!(out, "{text}{end}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(CliError::Output(error)),
        _ => Ok(CommandStatus::Done),
    }
}
