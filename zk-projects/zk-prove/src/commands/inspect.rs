//! `inspect`: describes a circuit or a file.

use std::fmt;
use std::path::Path;

use curves::{Bls12_381, Curve, Fr, with_curve};
use proof::files::{json, r1cs, wtns, zkey};
use proof::key::{ProvingKey, VerifyingKey};
use proof::r1cs::R1cs;
use proof::setup::circuit::domain_log2;
use proof::setup::contribute::contribution_hash;
use proof::setup::is_insecure;
use ptau::Ptau;
use ptau::ceremony::format_hash;
use ptau::powers::{check_secrets, response_hash};
use ptau::source::Source;
use serde::Serialize;

use super::CommandStatus;
use crate::error::CliError;
use crate::formats::{Kind, curve_in};
use crate::output::Output;
use crate::statements::{self, BuiltIn};
use crate::{paths, source};

/// Limits the search for known secrets to the first powers, so that it is fast for a large file.
const CHECKED_DOMAIN_LOG2: u32 = 10;

/// The content of a file, in the order in which it is shown.
#[derive(Serialize)]
struct Contents {
    kind: &'static str,
    bytes: usize,
    #[serde(flatten)]
    figures: serde_json::Map<String, serde_json::Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    contributions: Vec<Contributor>,
    /// A reason not to use the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// A contribution to a ceremony, with the values that its contributor published.
#[derive(Serialize)]
pub(super) struct Contributor {
    number: usize,
    name: Option<String>,
    beacon: bool,
    /// The beacon's value in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    beacon_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    iterations_log2: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
}

impl Contributor {
    fn new(number: usize, source: &Source, hash: Option<[u8; 64]>) -> Self {
        let (name, beacon) = match source {
            Source::Person { name } => (name, None),
            Source::Beacon {
                name,
                iterations_log2,
                value,
            } => (name, Some((value, *iterations_log2))),
        };

        Self {
            number,
            name: name.clone(),
            beacon: beacon.is_some(),
            beacon_value: beacon.map(|(value, _)| alloy_primitives::hex::encode(value)),
            iterations_log2: beacon.map(|(_, log2)| log2),
            hash: hash.as_ref().map(format_hash),
        }
    }

    /// Returns the contributions to powers of tau, oldest first.
    pub(super) fn of_powers<E: Curve>(powers: &Ptau<'_, E>) -> Vec<Self> {
        let all = (1..).zip(powers.contributions());
        all.map(|(number, entry)| Self::new(number, &entry.source, response_hash(entry)))
            .collect()
    }

    /// Returns the contributions to a key, oldest first.
    pub(super) fn of_key<E: Curve>(key: &ProvingKey<E>) -> Vec<Self> {
        let all = (1..).zip(&key.ceremony.contributions);
        all.map(|(number, entry)| Self::new(number, &entry.source, Some(contribution_hash(entry))))
            .collect()
    }
}

impl fmt::Display for Contributor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name.as_deref().unwrap_or("(no name)");
        let kind = if self.beacon {
            "beacon"
        } else {
            "contribution"
        };
        writeln!(out, "  {kind} {}: {}", self.number, name.escape_debug())?;

        if let Some((value, log2)) = self.beacon_value.as_ref().zip(self.iterations_log2) {
            writeln!(out, "    value {value}, hashed 2^{log2} times")?;
        }
        write_lines(self.hash.as_deref().unwrap_or_default(), out)
    }
}

impl Contents {
    fn new(kind: &'static str, bytes: &[u8]) -> Self {
        Self {
            kind,
            bytes: bytes.len(),
            figures: serde_json::Map::new(),
            contributions: Vec::new(),
            warning: None,
        }
    }

    fn on<E: Curve>(self) -> Self {
        self.with("curve", E::NAME.to_string())
    }

    fn with(mut self, name: &str, value: impl Into<serde_json::Value>) -> Self {
        self.figures.insert(name.to_owned(), value.into());
        self
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}, {} bytes", self.kind, self.bytes)?;

        for (name, value) in &self.figures {
            let name = name.replace('_', " ");
            match value {
                serde_json::Value::String(text) if text.contains('\n') => {
                    writeln!(out, "  {name}:")?;
                    write_lines(text, out)?;
                }
                serde_json::Value::String(text) => writeln!(out, "  {name}: {text}")?,
                value => writeln!(out, "  {name}: {value}")?,
            }
        }

        for contributor in &self.contributions {
            write!(out, "{contributor}")?;
        }
        match &self.warning {
            Some(warning) => writeln!(out, "WARNING: {warning}"),
            None => Ok(()),
        }
    }
}

/// Writes each line of `text` with an indentation of four spaces.
fn write_lines(text: &str, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    text.lines()
        .try_for_each(|line| writeln!(out, "    {line}"))
}

pub(super) fn run(argument: Option<&Path>, output: Output) -> Result<CommandStatus, CliError> {
    let Some(argument) = argument else {
        return list_statements(output);
    };

    match source::Source::detect(argument)? {
        Some(source::Source::BuiltIn(statement)) => describe_statement(statement, output),
        #[cfg(feature = "noir")]
        Some(source::Source::Noir(program)) => super::noir::inspect::run(&program, output),
        _ => {
            let bytes = paths::map(argument)?;
            output.print(&with_curve!(curve_in(&bytes), E => contents::<E>(argument, &bytes))?)
        }
    }
}

fn list_statements(output: Output) -> Result<CommandStatus, CliError> {
    let mut text = String::new();
    let mut rows = Vec::new();
    for statement in statements::all() {
        text += &format!("{:<14} {}\n", statement.name(), statement.about());
        rows.push(serde_json::json!({ "name": statement.name(), "about": statement.about() }));
    }
    output.report(&text, &rows.into())
}

fn describe_statement(statement: &dyn BuiltIn, output: Output) -> Result<CommandStatus, CliError> {
    let name = statement.name();
    let about = statement.about();
    let inputs = statement.public_inputs();
    let constraints = statement.circuit()?.r1cs.constraints();

    let mut text = format!("{name}: {about}\n  constraints: {constraints}\n  public inputs:\n");
    for input in inputs {
        text += &format!(
            "    {} ({}), chosen by {}\n",
            input.name, input.range, input.chosen_by
        );
    }

    let json = serde_json::json!({
        "name": name, "about": about, "constraints": constraints, "public_inputs": inputs,
    });
    output.report(&text, &json)
}

fn contents<E: Curve>(file: &Path, bytes: &[u8]) -> Result<Contents, CliError> {
    match bytes.get(..4) {
        Some(b"r1cs") => {
            let (circuit, _) = r1cs::read_for::<E>(bytes).map_err(CliError::file(file))?;
            Ok(describe_constraints(&circuit, bytes))
        }
        Some(b"wtns") => {
            let wires = zeroize::Zeroizing::new(
                wtns::read_for::<Fr<E>>(bytes).map_err(CliError::file(file))?,
            );
            Ok(Contents::new("witness", bytes)
                .on::<E>()
                .with("wires", wires.len()))
        }
        Some(b"zkey") => {
            let key = zkey::read_for::<E>(bytes).map_err(CliError::file(file))?;
            Ok(describe_key(&key, bytes))
        }
        Some(b"ptau") => {
            let powers = Ptau::<E>::parse(bytes).map_err(CliError::file(file))?;
            Ok(describe_powers(&powers, bytes))
        }
        _ => describe_json::<E>(file, bytes),
    }
}

fn describe_constraints<E: Curve>(circuit: &R1cs<E>, bytes: &[u8]) -> Contents {
    Contents::new("constraints", bytes)
        .on::<E>()
        .with("constraints", circuit.constraints())
        .with("wires", circuit.wires)
        .with("public_outputs", circuit.public_outputs)
        .with("public_inputs", circuit.public_inputs)
        .with("private_inputs", circuit.private_inputs)
        .with("needed_power_of_tau", domain_log2(circuit).ok())
        .with("digest", circuit.digest().to_string())
}

fn describe_key<E: Curve>(key: &ProvingKey<E>, bytes: &[u8]) -> Contents {
    let insecure = is_insecure(key)
        .then(|| "this is an insecure development key: its creator can forge proofs".to_owned());
    Contents {
        contributions: Contributor::of_key(key),
        warning: key
            .check()
            .err()
            .map(|error| error.to_string())
            .or(insecure),
        ..Contents::new("proving key", bytes)
            .on::<E>()
            .with("constraints", key.constraints())
            .with("wires", key.wires)
            .with("public_inputs", key.num_public())
            .with("domain", key.domain_size)
            .with("circuit_hash", format_hash(&key.ceremony.circuit_hash))
    }
}

fn describe_powers<E: Curve>(powers: &Ptau<'_, E>, bytes: &[u8]) -> Contents {
    Contents {
        contributions: Contributor::of_powers(powers),
        warning: check_secrets(powers, CHECKED_DOMAIN_LOG2)
            .err()
            .map(|error| error.to_string()),
        ..Contents::new("powers of tau", bytes)
            .on::<E>()
            .with("power", powers.power())
            .with("largest_circuit", 1_u64 << powers.power())
            .with("prepared", powers.is_prepared())
    }
}

/// Describes a JSON file: a verification key, a proof or public inputs.
fn describe_json<E: Curve>(file: &Path, bytes: &[u8]) -> Result<Contents, CliError> {
    if let Ok(key) = json::read_verifying_key_for::<E>(bytes) {
        return Ok(describe_verifying_key(&key, bytes));
    }
    if json::read_proof_for::<E>(bytes).is_ok() {
        return Ok(Contents::new("proof", bytes)
            .on::<E>()
            .with("protocol", "groth16"));
    }
    // Public inputs name no curve, and BLS12-381 has the larger field.
    if let Ok(inputs) = json::read_public_for::<Fr<Bls12_381>>(bytes) {
        let inputs: Vec<String> = inputs.iter().map(ToString::to_string).collect();
        return Ok(Contents::new("public inputs", bytes).with("inputs", inputs));
    }
    if Kind::detect(bytes) == Some(Kind::Secret) {
        let advice = "this is a secret of an application. For a mixer's note, run `zk-prove mixer status --note FILE`";
        return Err(application::Error::file(file)(advice).into());
    }
    Err(CliError::UnknownFile(file.to_owned()))
}

fn describe_verifying_key<E: Curve>(key: &VerifyingKey<E>, bytes: &[u8]) -> Contents {
    Contents {
        warning: key.check().err().map(|error| error.to_string()),
        ..Contents::new("verification key", bytes)
            .on::<E>()
            .with("public_inputs", key.num_public())
    }
}
