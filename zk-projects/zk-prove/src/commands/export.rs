//! `export`: keys, proofs and constraints in the formats of other tools.

use std::path::Path;

use alloy_primitives::B256;
use ark_bn254::Fr;
use proof::digest::Digest;
use proof::files::{json, r1cs};
use proof::key::Origin;
use proof::r1cs::R1cs;
use proof::verify::Proof;
use proof::{setup, solidity};
use smart_contracts::words::word;
use zk_program::KeyDirectory;

use super::CommandStatus;
use crate::args::keys::Solidity;
use crate::args::snarkjs::ZkeyExport;
use crate::args::{Abi, Export};
use crate::error::CliError;
use crate::formats::{self, Kind, Target, read_proof, read_public};
use crate::output::{self, Output};
use crate::paths;
use crate::source::Source;

pub(super) fn run(command: Export, output: Output) -> Result<CommandStatus, CliError> {
    match command {
        Export::Solidity(arguments) => output::text(&verifier_source(&arguments)?),
        Export::Calldata { files, abi } => {
            let proof = read_proof(&files.proof)?;
            let public = read_public(&files.public)?;
            let data = solidity::calldata_as(abi.into(), &proof, &public);
            output::text(&alloy_primitives::hex::encode_prefixed(data))
        }
        Export::R1cs { circuit, out } => {
            write_r1cs(&Source::open(&circuit)?.circuit()?.r1cs, &out, output)
        }
    }
}

/// Runs `zkey export`.
pub(super) fn as_in_snarkjs(
    command: ZkeyExport,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let (out, kind, text) = match command {
        ZkeyExport::VerificationKey { zkey, out } => {
            let (key, _) = formats::read_verifying_key(&zkey)?;
            (out, Kind::VerifyingKey, json::write_verifying_key(&key)?)
        }
        ZkeyExport::SolidityVerifier { zkey, out } => {
            let arguments = Solidity {
                circuit: zkey.clone(),
                keys: zkey,
                contract: None,
                abi: Abi::Snarkjs,
                insecure: false,
            };
            (out, Kind::Contract, verifier_source(&arguments)?)
        }
        ZkeyExport::SolidityCalldata { public, proof } => {
            let arguments = call_arguments(&read_proof(&proof)?, &read_public(&public)?);
            return output.either(&arguments, &format!("[{arguments}]"));
        }
    };

    Target::new(&out, kind)?.write(text.as_bytes())?;
    let file = out.to_string_lossy();
    output.report(
        &format!("{file}: written"),
        &serde_json::json!({ "file": file }),
    )
}

/// Returns the four arguments of `verifyProof`, with the punctuation of snarkjs.
fn call_arguments(proof: &Proof, public: &[Fr]) -> String {
    let quote = |word: B256| format!("\"{word}\"");
    let words = solidity::proof_words(proof).map(B256::from).map(quote);
    let [a, b_x, b_y, c] = std::array::from_fn(|pair| words[2 * pair..][..2].join(", "));

    let public = public.iter().map(|input| quote(word(*input).into()));
    let public = Vec::from_iter(public).join(",");
    format!("[{a}],[[{b_x}],[{b_y}]],[{c}],[{public}]")
}

/// Returns the verifier contract for a key file or a key directory. The contract names a ceremony
/// as the key's origin only if the key's records or its manifest say so. The records are not
/// verified.
fn verifier_source(arguments: &Solidity) -> Result<String, CliError> {
    let (circuit, path) = match Source::detect(&arguments.circuit)? {
        Some(source) => (Some(source.circuit()?), &arguments.keys),
        None => (None, &arguments.circuit),
    };
    let path = &formats::key_file(path)?;
    let (key, proving) = formats::read_verifying_key(path)?;

    // A manifest beside the file counts only if it describes this key.
    let digest = Digest::of(json::write_verifying_key(&key)?.as_bytes());
    let manifest = KeyDirectory::new(path.with_file_name(""))
        .load_manifest(None)
        .ok();
    let manifest = manifest.filter(|manifest| manifest.verification_key == digest);
    let origin = match (&manifest, &proving) {
        _ if arguments.insecure || proving.as_ref().is_some_and(setup::is_insecure) => {
            Origin::Insecure
        }
        (Some(manifest), _) => manifest.origin,
        (None, Some(_)) => Origin::Ceremony,
        (None, None) => Origin::Unknown,
    };

    let mut inputs = manifest
        .as_ref()
        .map(|manifest| manifest.public_inputs.clone());
    if let Some(circuit) = circuit {
        if proving.is_some() && manifest.is_none() {
            circuit.check_key(&formats::parse_key_file(path, &paths::map(path)?)?, path)?;
        }
        if circuit.public_inputs.len() != key.num_public() {
            let problem = "the key has other public inputs than the circuit: check --keys";
            return Err(application::Error::file(path)(problem).into());
        }
        if let Some(manifest) =
            manifest.filter(|manifest| manifest.circuit != circuit.r1cs.digest())
        {
            return Err(CliError::OtherStatement {
                path: path.clone(),
                found: manifest.statement,
                expected: circuit.name,
            });
        }
        inputs = Some(circuit.public_inputs);
    }

    let default_name = match arguments.abi {
        Abi::Reverting => "Verifier",
        Abi::Snarkjs => "Groth16Verifier",
    };
    let contract = arguments.contract.as_deref().unwrap_or(default_name);
    let signals = Vec::from_iter(inputs.iter().flatten().map(|input| input.name.as_str()));
    let source =
        solidity::export_for_signals(arguments.abi.into(), &key, origin, contract, &signals)?;

    Ok(match origin {
        Origin::Insecure => format!(
            "// WARNING: the key of this contract is insecure. Its creator can forge proofs.\n{source}"
        ),
        Origin::Ceremony | Origin::Unknown => source,
    })
}

/// Writes constraints into a new .r1cs file.
fn write_r1cs(circuit: &R1cs, out: &Path, output: Output) -> Result<CommandStatus, CliError> {
    paths::write_new(out, |file| {
        r1cs::write(circuit, &r1cs::Labels::identity(circuit), file)
    })?;

    let file = out.to_string_lossy();
    let constraints = circuit.constraints();
    let wires = circuit.wires;
    output.report(
        &format!("{file}: {constraints} constraints, {wires} wires"),
        &serde_json::json!({ "file": file, "constraints": constraints, "wires": wires }),
    )
}
