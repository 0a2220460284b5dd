//! `export`: keys, proofs and constraints in the formats of other tools.

use std::path::Path;

use program::{KeyDirectory, ManifestInput};
use proof::digest::Digest;
use proof::files::{json, r1cs};
use proof::key::Origin;
use proof::r1cs::R1cs;
use proof::{setup, solidity};

use super::{Outcome, read_proof, read_public};
use crate::args::{Abi, Export};
use crate::error::CliError;
use crate::output::{self, Output};
use crate::{formats, paths, statements};

pub(super) fn run(what: Export, output: Output) -> Result<Outcome, CliError> {
    match what {
        Export::Solidity {
            key,
            contract,
            statement,
            insecure,
            abi,
        } => {
            let contract = contract.as_deref().unwrap_or(match abi {
                Abi::Reverting => "Verifier",
                Abi::Snarkjs => "Groth16Verifier",
            });
            output::text(&verifier_source(
                &key,
                abi,
                contract,
                statement.as_deref(),
                insecure,
            )?)
        }
        Export::Calldata { proof, public, abi } => {
            let data =
                solidity::calldata_as(abi.into(), &read_proof(&proof)?, &read_public(&public)?);
            output::text(&alloy_primitives::hex::encode_prefixed(data))
        }
        Export::R1cs { app, out } => {
            write_r1cs(&statements::find(&app)?.sampled()?.0, &out, output)
        }
        Export::VerificationKey { zkey } => output::text(&json::write_verifying_key(
            &formats::read_verifying_key(&zkey)?.0,
        )?),
    }
}

/// Returns the verifier contract for a key file or a key directory. The contract names a ceremony
/// as the key's origin only if the key's records or its manifest say so. The records are not
/// verified.
fn verifier_source(
    path: &Path,
    abi: Abi,
    contract: &str,
    statement: Option<&str>,
    insecure: bool,
) -> Result<String, CliError> {
    let path = &formats::key_file(path)?;
    let (key, proving) = formats::read_verifying_key(path)?;
    let digest = Digest::of(json::write_verifying_key(&key)?.as_bytes());
    let manifest = KeyDirectory::new(path.with_file_name(""))
        .load_manifest(None)
        .ok();
    let manifest = manifest.filter(|manifest| manifest.verification_key == digest);
    let origin = match (&manifest, &proving) {
        _ if insecure || proving.as_ref().is_some_and(setup::is_insecure) => Origin::Insecure,
        (Some(manifest), _) => manifest.origin,
        (None, Some(_)) => Origin::Ceremony,
        (None, None) => Origin::Unknown,
    };
    let mut inputs = manifest.as_ref().map(|it| it.public_inputs.clone());
    if let Some(statement) = statement {
        let circuit = statements::find(statement)?.circuit()?;
        if let Some(proving) = proving.as_ref().filter(|_| manifest.is_none()) {
            circuit.check_key(proving, path)?;
        }
        if let Some(manifest) = manifest.filter(|it| it.circuit != circuit.r1cs.digest()) {
            return Err(CliError::OtherStatement {
                path: path.clone(),
                found: manifest.statement,
                expected: circuit.name,
            });
        }
        inputs = Some(circuit.public_inputs);
    }
    let export = |names: Vec<String>| {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        solidity::export_as(abi.into(), &key, origin, contract, &names)
    };
    let identifier = |input: &ManifestInput| input.name.replace(['[', '.'], "_").replace(']', "");
    let named = export(inputs.iter().flatten().map(identifier).collect());
    // Number the inputs if their names are unknown, or are not allowed in Solidity.
    let numbered = |_| export((0..key.public()).map(|at| format!("input{at}")).collect());
    let source = match statement {
        Some(_) => named?,
        None => named.or_else(numbered)?,
    };
    Ok(with_warning(origin, source))
}

/// Puts a warning before the source of a verifier contract if its key is insecure.
pub(super) fn with_warning(origin: Origin, source: String) -> String {
    match origin {
        Origin::Insecure => format!(
            "// WARNING: the key of this contract is insecure. Its creator can forge proofs.\n{source}"
        ),
        Origin::Ceremony | Origin::Unknown => source,
    }
}

/// Writes constraints into a new .r1cs file.
pub(super) fn write_r1cs(circuit: &R1cs, out: &Path, output: Output) -> Result<Outcome, CliError> {
    paths::refuse_existing(out)?;
    paths::write_with(out, |file| {
        r1cs::write(circuit, &r1cs::Labels::identity(circuit), file)
            .map_err(CliError::io("write", out))
    })?;
    output.print(&Constraints {
        file: out.display().to_string(),
        constraints: circuit.constraints(),
        wires: circuit.wires,
    })
}

#[derive(serde::Serialize)]
struct Constraints {
    file: String,
    constraints: usize,
    wires: u32,
}

impl std::fmt::Display for Constraints {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (file, constraints, wires) = (&self.file, self.constraints, self.wires);
        write!(out, "{file}: {constraints} constraints, {wires} wires")
    }
}
