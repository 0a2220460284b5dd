//! Results, progress and exit codes.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result};
use proof::key::Origin;
use serde_json::{Value, json};

const INSECURE: &str =
    "WARNING: this is an insecure development key. The person who created it can forge proofs.";

/// Moves the cursor of a terminal to the start of the line, and erases the line.
const CLEAR_LINE: &str = "\r\x1b[K";

/// The result of a command, as text and as JSON.
#[derive(Debug)]
pub struct Report {
    text: String,
    json: Value,
    success: bool,
}

impl Report {
    /// Creates the result of a successful command. `json` must be an object.
    pub fn new(text: impl Into<String>, json: Value) -> Self {
        Self {
            text: text.into(),
            json,
            success: true,
        }
    }

    /// Creates the result of the verification of the file `proof`. `outcome` says what was proved,
    /// or why the proof was refused.
    pub fn verdict(proof: &Path, outcome: Result<String>) -> Self {
        let name = proof.display();
        match outcome {
            Ok(claim) => Self::new(
                format!("{name}: accepted: {claim}"),
                json!({ "accepted": true, "proof": proof.to_string_lossy() }),
            ),
            Err(reason) => Self::new(
                format!("{name}: REFUSED: {reason}"),
                json!({ "accepted": false, "proof": proof.to_string_lossy(), "reason": reason.to_string() }),
            )
            .succeeds_if(false),
        }
    }

    /// Creates the result of a command that wrote a proof of `bytes` bytes and its public inputs to
    /// `files`. `loading_ms` is the time to load the key, if the system has one.
    pub fn proved(
        files: &[PathBuf; 2],
        bytes: usize,
        loading_ms: impl Into<Option<f64>>,
        proving_ms: f64,
    ) -> Self {
        let loading_ms = loading_ms.into();
        let key = loading_ms.map_or_else(String::new, |ms| format!("key {ms} ms, "));
        let [proof, public] = files.each_ref().map(|file| file.to_string_lossy());
        Self::new(
            format!(
                "proved and verified: {proof}, {public}\n{bytes} bytes; {key}proof {proving_ms:.1} ms"
            ),
            json!({
                "proof": proof,
                "public": public,
                "proof_bytes": bytes,
                "loading_ms": loading_ms,
                "proving_ms": proving_ms,
            }),
        )
    }

    /// Adds a field to the JSON result.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.json[field] = value.into();
        self
    }

    /// Adds a line to the text.
    #[must_use]
    pub fn with_line(self, line: &str) -> Self {
        let text = format!("{}\n{line}", self.text);
        Self { text, ..self }
    }

    /// Adds the origin of the key, and a warning if the key is insecure.
    #[must_use]
    pub fn with_key(mut self, origin: Origin) -> Self {
        if origin == Origin::Insecure {
            self = self.with_line(INSECURE);
        }
        self.with("key", json!(origin))
    }

    /// Sets the exit code to 1 if `success` is false.
    #[must_use]
    pub fn succeeds_if(self, success: bool) -> Self {
        Self { success, ..self }
    }

    fn print(&self, json: bool) -> io::Result<()> {
        let written = if json {
            writeln!(io::stdout(), "{:#}", self.json)
        } else {
            writeln!(io::stdout(), "{}", self.text)
        };
        match written {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            other => other,
        }
    }
}

/// Prints the result or the error of a command, and returns the exit code: 0 for done or accepted,
/// 1 for failed or refused.
pub fn finish(result: Result<Report>, json: bool) -> ExitCode {
    progress("");
    let printed = result.and_then(|report| {
        let written = report.print(json);
        written.context("cannot write to standard output")?;
        Ok(report.success)
    });
    match printed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("zk-prove: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Shows the current step on standard error, if that is a terminal. Each step replaces the previous
/// one.
pub fn progress(step: &str) {
    if io::stderr().is_terminal() {
        eprint!("{CLEAR_LINE}{step}");
    }
}

/// Runs `work`, and returns its result and its duration in milliseconds, rounded to one decimal
/// place.
pub fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let began = Instant::now();
    let result = work();
    (result, (began.elapsed().as_secs_f64() * 1e4).round() / 10.0)
}
