//! `list`, `example-input`, `setup`, `prove` and `verify`: the commands for statements and key
//! directories.

use std::fmt;
use std::path::Path;
use std::time::Instant;

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use program::{Circuit, KeyDirectory, ManifestInput, Program};
use proof::key::{Origin, ProvingKey};
use proof::r1cs::R1cs;
use proof::setup;
use proof::statement::PublicInput;
use proof::verify::Verifier;
use serde::Serialize;
use zeroize::Zeroizing;

use super::{Outcome, Written, milliseconds, read_proof, read_public, remembered, write_proof};
use crate::error::CliError;
use crate::output::{self, Output};
use crate::progress::Bar;
use crate::statements::{self, BuiltIn};
use crate::{formats, paths};

#[derive(Serialize)]
struct List(Vec<Entry>);

#[derive(Serialize)]
struct Entry {
    name: &'static str,
    about: &'static str,
    constraints: usize,
    public_inputs: &'static [PublicInput],
}

impl fmt::Display for List {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for entry in &self.0 {
            writeln!(out, "{:<20} {}", entry.name, entry.about)?;
            writeln!(out, "{:<20} {} constraints", "", entry.constraints)?;
            for input in entry.public_inputs {
                let (name, range, by) = (input.name, input.range, input.chosen_by);
                writeln!(out, "{:<20}   {name} ({range}), chosen by {by}", "")?;
            }
        }
        Ok(())
    }
}

pub(super) fn list(output: Output) -> Result<Outcome, CliError> {
    let entry = |app: &dyn BuiltIn| {
        Ok(Entry {
            name: app.name(),
            about: app.about(),
            constraints: app.circuit()?.r1cs.constraints(),
            public_inputs: app.public_inputs(),
        })
    };
    let entries: Result<_, CliError> = statements::all().map(entry).collect();
    output.print(&List(entries?))
}

pub(super) fn sample(app: &str) -> Result<Outcome, CliError> {
    output::text(&statements::find(app)?.sample())
}

#[derive(Serialize)]
struct Setup<'a> {
    statement: &'a str,
    directory: &'a Path,
    origin: Origin,
    constraints: usize,
    milliseconds: f64,
}

impl fmt::Display for Setup<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, constraints) = (self.statement, self.constraints);
        let (time, directory) = (self.milliseconds, self.directory.display());
        writeln!(
            out,
            "{name}: created a key for {constraints} constraints in {directory} ({time} ms)"
        )?;
        match self.origin {
            Origin::Insecure => writeln!(
                out,
                "WARNING: this is an insecure development key. The person who created it can forge proofs, so do not use it for anything of value. `zk-prove ptau --help` and `zk-prove zkey --help` describe how to create a secure key."
            ),
            Origin::Unknown => Ok(()),
            Origin::Ceremony => writeln!(
                out,
                "The key comes from a ceremony, and its phase 2 was verified. It is secure if `zk-prove ptau verify` accepts the powers of tau, and one contributor in each phase deleted their secret."
            ),
        }
    }
}

/// Writes a key for a circuit into `directory`. `ceremony` contains the paths of a ceremony's .zkey
/// and .ptau files. If it is `None`, creates a new, insecure key.
pub(super) fn setup(
    circuit: &Circuit,
    ceremony: Option<(&Path, &Path)>,
    directory: &Path,
    output: Output,
) -> Result<Outcome, CliError> {
    let began = Instant::now();
    let keys = KeyDirectory::new(directory);
    keys.refuse_existing()?;
    let manifest = match ceremony {
        Some((zkey, ptau)) => {
            let key = read_ceremony_key(&circuit.r1cs, zkey, ptau)?;
            keys.write(circuit, &key, Origin::Ceremony)?
        }
        None => {
            let _spinner = Bar::spinner("creating the key");
            keys.create_insecure(circuit)?
        }
    };
    output.print(&Setup {
        statement: &circuit.name,
        directory,
        origin: manifest.origin,
        constraints: circuit.r1cs.constraints(),
        milliseconds: milliseconds(began.elapsed()),
    })
}

/// Reads a ceremony's proving key, and verifies it against the circuit and the powers of tau.
fn read_ceremony_key(r1cs: &R1cs, zkey: &Path, ptau: &Path) -> Result<ProvingKey, CliError> {
    let key = formats::read_key(zkey)?;
    let bytes = paths::map(ptau)?;
    let powers = formats::parse_powers(ptau, &bytes)?;
    let verified = setup::verify::verify(&key, r1cs, &powers, &mut OsRng, &Bar::new());
    verified.map_err(CliError::file(zkey))?;
    Ok(key)
}

#[derive(Serialize)]
struct ProveReport {
    statement: String,
    #[serde(flatten)]
    written: Written,
    public_inputs: Vec<NamedValue>,
    key: Origin,
    loading_ms: f64,
    witness_ms: f64,
    proving_ms: f64,
}

#[derive(Serialize)]
struct NamedValue {
    name: String,
    value: String,
}

/// Maximum number of public inputs in the text of a [`ProveReport`].
const SHOWN_INPUTS: usize = 10;

impl fmt::Display for ProveReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (proof, public) = (self.written.proof.display(), self.written.public.display());
        writeln!(
            out,
            "{}: proved and verified: {proof}, {public}",
            self.statement
        )?;
        if self.public_inputs.len() <= SHOWN_INPUTS {
            for NamedValue { name, value } in &self.public_inputs {
                writeln!(out, "  {name} = {value}")?;
            }
        }
        let (loading, witness, proving) = (self.loading_ms, self.witness_ms, self.proving_ms);
        writeln!(
            out,
            "key {loading} ms, witness {witness} ms, proof {proving} ms"
        )?;
        warn_if_insecure(self.key, out)
    }
}

/// Writes a warning if the key is insecure.
fn warn_if_insecure(origin: Origin, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    match origin {
        Origin::Insecure => writeln!(
            out,
            "WARNING: this is an insecure development key. The person who created it can forge proofs."
        ),
        Origin::Ceremony | Origin::Unknown => Ok(()),
    }
}

/// Reads an input document from standard input, or from a file that only its owner may read.
pub(super) fn read_private_input(path: &Path) -> Result<Zeroizing<Vec<u8>>, CliError> {
    Ok(Zeroizing::new(match path == Path::new("-") {
        true => paths::read(path)?,
        false => secrets::read_private(path)?,
    }))
}

/// Proves a program for an input document with the key in the directory `keys`, and writes the
/// proof into the directory `out`.
pub(super) fn prove(
    program: &dyn Program,
    keys: &Path,
    input: &[u8],
    out: &Path,
    output: Output,
) -> Result<Outcome, CliError> {
    let spinner = Bar::spinner("computing the witness and the proof");
    let proved = KeyDirectory::new(keys).prove(program, input, &remembered())?;
    drop(spinner);
    let named = |(input, value): (ManifestInput, &Fr)| NamedValue {
        name: input.name,
        value: value.to_string(),
    };
    let inputs = proved.manifest.public_inputs.into_iter();
    output.print(&ProveReport {
        public_inputs: inputs.zip(&proved.public).map(named).collect(),
        written: write_proof(out, &proved.proof, &proved.public)?,
        statement: proved.manifest.statement,
        key: proved.manifest.origin,
        loading_ms: milliseconds(proved.loading),
        witness_ms: milliseconds(proved.witness),
        proving_ms: milliseconds(proved.proving),
    })
}

/// The result of a verification.
#[derive(Serialize)]
struct Verdict<'a> {
    accepted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Origin>,
    proof: &'a Path,
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let proof = self.proof.display();
        match &self.reason {
            None => writeln!(out, "{proof}: accepted")?,
            Some(reason) => writeln!(out, "{proof}: REFUSED: {reason}")?,
        }
        self.key.map_or(Ok(()), |key| warn_if_insecure(key, out))
    }
}

/// Verifies a proof and prints the result. `key` is the origin of the verification key, or `None`
/// if it is unknown.
pub(super) fn print_verdict(
    verifier: &Verifier,
    public: &Path,
    proof: &Path,
    key: Option<Origin>,
    output: Output,
) -> Result<Outcome, CliError> {
    let result = verifier.verify(&read_public(public)?, &read_proof(proof)?);
    let accepted = result.is_ok();
    output.print(&Verdict {
        accepted,
        reason: result.err().map(|error| error.to_string()),
        key,
        proof,
    })?;
    Ok(Outcome::of(accepted))
}

/// Verifies a proof with the key in the directory `keys`, which must belong to `circuit` if that is
/// given.
pub(super) fn verify(
    circuit: Option<&Circuit>,
    keys: &Path,
    proof: &Path,
    public: &Path,
    output: Output,
) -> Result<Outcome, CliError> {
    let (verifier, manifest) = KeyDirectory::new(keys).load_verifier(circuit)?;
    print_verdict(&verifier, public, proof, Some(manifest.origin), output)
}
