//! `powersoftau`, `groth16 setup` and `zkey`: both phases of a ceremony.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use ark_std::rand::rngs::OsRng;
use curves::{Curve, with_curve};
use proof::files::zkey;
use proof::setup::{self, circuit, contribute};
use ptau::ceremony::format_hash;
use ptau::{Powers, powers};
use serde::Serialize;

use super::CommandStatus;
use super::inspect::Contributor;
use crate::args::ceremony::{BeaconValue, ContributorArgs, Prepare, Ptau, Zkey};
use crate::error::CliError;
use crate::formats::{Kind, Target, curve_of, parse_powers, read_key, read_r1cs};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;

/// The result of a command that creates or verifies a file of a ceremony.
#[derive(Default, Serialize)]
struct Report {
    file: PathBuf,
    contributions: usize,
    /// The hash of the new contribution, which the contributor publishes.
    #[serde(skip_serializing_if = "Option::is_none")]
    contribution_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    circuit_hash: Option<String>,
    /// All contributions of a valid file, to be compared with the published hashes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    history: Vec<Contributor>,
    /// The published name of valid powers of tau, if they are a known public file.
    #[serde(skip_serializing_if = "Option::is_none")]
    public_file: Option<&'static str>,
    #[serde(skip)]
    provenance: Option<String>,
    #[serde(skip)]
    summary: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl Report {
    fn new(file: &Path, summary: &'static str, contributions: usize) -> Self {
        Self {
            file: file.to_owned(),
            contributions,
            summary,
            ..Self::default()
        }
    }

    fn contributed(file: &Path, contributions: usize, hash: &[u8; 64]) -> Self {
        Self {
            contribution_hash: Some(format_hash(hash)),
            ..Self::new(file, "contribution added; publish its hash", contributions)
        }
    }

    fn verdict(file: &Path, history: Vec<Contributor>, verdict: Result<(), String>) -> Self {
        let contributions = history.len();
        Self {
            history: if verdict.is_ok() { history } else { Vec::new() },
            accepted: Some(verdict.is_ok()),
            summary: match verdict {
                Ok(()) => "valid",
                Err(_) => "REFUSED",
            },
            reason: verdict.err(),
            ..Self::new(file, "", contributions)
        }
    }

    /// Adds to a positive verdict whether the `.ptau` file with the content `powers` is public.
    fn with_provenance<E: Curve>(mut self, powers: &[u8]) -> Self {
        if self.accepted == Some(true) {
            self.public_file = powers::public_name::<E>(powers);
            self.provenance = Some(provenance(self.public_file));
        }
        self
    }

    fn print(&self, output: Output) -> Result<CommandStatus, CliError> {
        output.print(self)?;
        Ok(CommandStatus::from_accepted(self.accepted != Some(false)))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.file.display(), self.summary)?;
        if let Some(reason) = &self.reason {
            write!(out, ": {reason}")?;
        }
        let plural = if self.contributions == 1 { "" } else { "s" };
        writeln!(out, " ({} contribution{plural})", self.contributions)?;

        for (name, hash) in [
            ("circuit", &self.circuit_hash),
            ("contribution", &self.contribution_hash),
        ] {
            if let Some(hash) = hash {
                writeln!(out, "{name} hash:\n{hash}")?;
            }
        }

        for contributor in &self.history {
            write!(out, "{contributor}")?;
        }
        match &self.provenance {
            Some(provenance) => writeln!(out, "{provenance}"),
            None => Ok(()),
        }
    }
}

/// Says how far valid powers of tau can be trusted. `public_name` is the result of
/// [`powers::public_name`].
pub(super) fn provenance(public_name: Option<&str>) -> String {
    match public_name {
        Some(name) => format!("The powers of tau are {name}, from a public ceremony."),
        None => "The powers of tau are not one of the public files that zk-prove knows. Use them only if `zk-prove powersoftau verify` accepts them, and you trust one of their contributors.".to_owned(),
    }
}

fn read_powers<E: Curve>(path: &Path) -> Result<Powers<E>, CliError> {
    let bytes = paths::map(path)?;
    let file = parse_powers::<E>(path, &bytes)?;
    file.powers().map_err(CliError::file(path))
}

fn beacon_value(beacon: &BeaconValue) -> Result<Vec<u8>, CliError> {
    match alloy_primitives::hex::decode(&beacon.value) {
        Ok(value) if !value.is_empty() => Ok(value),
        _ => Err(CliError::Misuse(
            "the beacon's value is not an even number of hexadecimal digits",
        )),
    }
}

/// Returns the contributor's name, and warns if the contributor relies on `--entropy`.
fn name_of(contributor: &ContributorArgs) -> Option<&str> {
    if contributor.entropy.is_some() {
        application::notice("--entropy is ignored: the operating system supplies the randomness");
    }
    contributor.name.as_deref()
}

pub(super) fn ptau(command: Ptau, output: Output) -> Result<CommandStatus, CliError> {
    with_curve!(command.curve(), E => run_ptau::<E>(command, output))
}

fn run_ptau<E: Curve>(command: Ptau, output: Output) -> Result<CommandStatus, CliError> {
    let bar = Bar::new();
    let report = match command {
        Ptau::New { power, out, .. } => {
            let out = out.unwrap_or_else(|| format!("powersOfTau{power}_0000.ptau").into());
            let target = Target::new(&out, Kind::Powers)?;
            let powers = powers::new::<E>(power)?;
            target.write_with(|writer| ptau::write(&powers, writer))?;
            Report::new(&out, "created; now let several people contribute", 0)
        }
        Ptau::Contribute {
            from,
            out,
            contributor,
        } => {
            let target = Target::new(&out, Kind::Powers)?;
            let mut powers = read_powers::<E>(&from)?;
            let name = name_of(&contributor);
            let hash = powers::contribute(&mut powers, name, &mut OsRng, &bar)?;
            target.write_with(|writer| ptau::write(&powers, writer))?;
            Report::contributed(&out, powers.contributions.len(), &hash)
        }
        Ptau::Beacon { from, out, beacon } => {
            let target = Target::new(&out, Kind::Powers)?;
            let value = beacon_value(&beacon)?;
            let mut powers = read_powers::<E>(&from)?;

            let name = beacon.name.as_deref();
            let hash = powers::beacon(&mut powers, name, &value, beacon.iterations_log2, &bar)?;
            target.write_with(|writer| ptau::write(&powers, writer))?;
            Report::contributed(&out, powers.contributions.len(), &hash)
        }
        Ptau::Prepare(Prepare::Phase2 { from, out }) => {
            let target = Target::new(&out, Kind::Powers)?;
            let bytes = paths::map(&from)?;
            let file = parse_powers::<E>(&from, &bytes)?;
            target.write_with(|writer| {
                powers::prepare(&file, writer, &bar).map_err(io::Error::other)
            })?;
            Report::new(&out, "prepared for phase 2", file.contributions().len())
        }
        Ptau::Verify { file } => verify_powers::<E>(&file, &bar)?,
    };

    drop(bar);
    report.print(output)
}

fn verify_powers<E: Curve>(file: &Path, bar: &Bar) -> Result<Report, CliError> {
    let bytes = paths::map(file)?;
    let powers = parse_powers::<E>(file, &bytes)?;
    let verdict = powers::verify(&powers, &mut OsRng, bar);
    let verdict = verdict.map_err(|error| error.to_string());

    let report = Report::verdict(file, Contributor::of_powers(&powers), verdict);
    Ok(report.with_provenance::<E>(&bytes))
}

/// Creates the key with which phase 2 begins.
pub(super) fn initial_key<E: Curve>(
    r1cs: &Path,
    ptau: &Path,
    out: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let target = Target::new(out, Kind::ProvingKey)?;
    let circuit = read_r1cs(r1cs)?;
    let bytes = paths::map(ptau)?;
    let powers = parse_powers::<E>(ptau, &bytes)?;
    let needed = circuit::check_powers(&circuit, &powers).map_err(CliError::file(ptau))?;
    powers::check_secrets(&powers, needed).map_err(CliError::file(ptau))?;

    let spinner = Bar::spinner("computing the key");
    let key = circuit::initial_zkey(&circuit, &powers)?;
    target.write_with(|writer| zkey::write(&key, writer))?;
    drop(spinner);

    let report = Report {
        circuit_hash: Some(format_hash(&key.ceremony.circuit_hash)),
        ..Report::new(
            out,
            "created; now let several people run `zkey contribute`",
            0,
        )
    };
    report.print(output)
}

pub(super) fn zkey(command: Zkey, output: Output) -> Result<CommandStatus, CliError> {
    let curve = match &command {
        Zkey::Contribute { from, .. } | Zkey::Beacon { from, .. } => curve_of(&[from]),
        Zkey::Verify { r1cs, ptau, zkey } => curve_of(&[zkey, ptau, r1cs]),
        Zkey::Export(command) => return super::export::as_in_snarkjs(command, output),
    };
    with_curve!(curve, E => run_zkey::<E>(command, output))
}

fn run_zkey<E: Curve>(command: Zkey, output: Output) -> Result<CommandStatus, CliError> {
    let bar = Bar::new();
    let report = match command {
        Zkey::Export(_) => unreachable!("an export finds its own curve"),
        Zkey::Contribute {
            from,
            out,
            contributor,
        } => {
            let target = Target::new(&out, Kind::ProvingKey)?;
            let mut key = read_key::<E>(&from)?;
            let hash = contribute::contribute(&mut key, name_of(&contributor), &mut OsRng)?;
            target.write_with(|writer| zkey::write(&key, writer))?;
            Report::contributed(&out, key.ceremony.contributions.len(), &hash)
        }
        Zkey::Beacon { from, out, beacon } => {
            let target = Target::new(&out, Kind::ProvingKey)?;
            let value = beacon_value(&beacon)?;
            let mut key = read_key::<E>(&from)?;

            let name = beacon.name.as_deref();
            let hash = contribute::beacon(&mut key, name, &value, beacon.iterations_log2, &bar)?;
            target.write_with(|writer| zkey::write(&key, writer))?;
            Report::contributed(&out, key.ceremony.contributions.len(), &hash)
        }
        Zkey::Verify { r1cs, ptau, zkey } => {
            let circuit = read_r1cs(&r1cs)?;
            let bytes = paths::map(&ptau)?;
            let powers = parse_powers::<E>(&ptau, &bytes)?;
            let key = read_key::<E>(&zkey)?;

            let verdict = setup::verify::verify(&key, &circuit, &powers, &mut OsRng, &bar);
            let verdict = verdict.map_err(|error| error.to_string());
            Report {
                circuit_hash: Some(format_hash(&key.ceremony.circuit_hash)),
                ..Report::verdict(&zkey, Contributor::of_key(&key), verdict)
                    .with_provenance::<E>(&bytes)
            }
        }
    };

    drop(bar);
    report.print(output)
}
