//! `export`: keys, proofs and constraints in the formats of other tools.

use std::path::Path;

use alloy_primitives::B256;
use curves::{Curve, CurveName, Fr, with_curve};
use proof::digest::Digest;
use proof::files::{json, r1cs};
use proof::key::Origin;
use proof::r1cs::R1cs;
use proof::verify::Proof;
use proof::{setup, solidity};
use zk_program::KeyDirectory;

use super::CommandStatus;
use crate::args::keys::Solidity;
use crate::args::snarkjs::ZkeyExport;
use crate::args::{Abi, Export};
use crate::error::CliError;
use crate::formats::{self, Document, Kind, Target, read_public};
use crate::output::{self, Output};
use crate::paths;
use crate::source::Source;

pub(super) fn run(command: Export, output: Output) -> Result<CommandStatus, CliError> {
    match command {
        Export::Solidity(arguments) => output::text(&verifier_source(&arguments)?),
        Export::Calldata { files, abi } => {
            let proof = Document::read(&files.proof)?;
            let data = with_curve!(proof.curve(), E => {
                let proof = proof.proof::<E>()?;
                solidity::calldata_as(abi.into(), &proof, &read_public(&files.public)?)
            });
            output::text(&alloy_primitives::hex::encode_prefixed(data))
        }
        Export::R1cs { circuit, out } => {
            let source = Source::open(&circuit)?;
            with_curve!(source.curve(), E => write_r1cs(&source.circuit::<E>()?.r1cs, &out, output))
        }
    }
}

/// Runs `zkey export`.
pub(super) fn as_in_snarkjs(
    command: &ZkeyExport,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let (out, kind, text) = match command {
        ZkeyExport::VerificationKey { zkey, out } => {
            let key = Document::read_key(zkey)?;
            let text = with_curve!(key.curve(), E => {
                let (key, _) = key.verifying_key::<E>()?;
                json::write_verifying_key(&key)?
            });
            (out, Kind::VerifyingKey, text)
        }
        ZkeyExport::SolidityVerifier { zkey, out } => {
            let arguments = Solidity {
                circuit: zkey.clone(),
                keys: zkey.clone(),
                contract: None,
                abi: Abi::Snarkjs,
                insecure: false,
            };
            (out, Kind::Contract, verifier_source(&arguments)?)
        }
        ZkeyExport::SolidityCalldata { public, proof } => {
            let proof = Document::read(proof)?;
            let arguments = with_curve!(proof.curve(), E => {
                call_arguments(&proof.proof::<E>()?, &read_public(public)?)
            });
            return output.either(&arguments, &format!("[{arguments}]"));
        }
    };

    Target::new(out, kind)?.write(text.as_bytes())?;
    let file = out.to_string_lossy();
    output.report(
        &format!("{file}: written"),
        &serde_json::json!({ "file": file }),
    )
}

/// Returns the four arguments of `verifyProof`, with the punctuation of snarkjs.
fn call_arguments<E: Curve>(proof: &Proof<E>, public: &[Fr<E>]) -> String {
    let quote = |words: Vec<solidity::Word>| {
        Vec::from_iter(words.iter().map(|word| format!("\"{}\"", B256::from(word))))
    };
    let words = quote(solidity::proof_words_for(proof));
    let public = quote(solidity::input_words(solidity::Abi::Snarkjs, public)).join(",");

    if E::NAME == CurveName::Bls12_381 {
        let [a, b, c] = [&words[..4], &words[4..12], &words[12..]].map(|point| point.join(","));
        return format!("[{a}],[{b}],[{c}],[{public}]");
    }
    let [a, b_x, b_y, c] = std::array::from_fn(|pair| words[2 * pair..][..2].join(", "));
    format!("[{a}],[[{b_x}],[{b_y}]],[{c}],[{public}]")
}

/// Returns the verifier contract for a key file or a key directory. The contract names a ceremony
/// as the key's origin only if the key's records or its manifest say so. The records are not
/// verified.
fn verifier_source(arguments: &Solidity) -> Result<String, CliError> {
    let source = Source::detect(&arguments.circuit)?;
    let key = Document::read_key(match source {
        Some(_) => &arguments.keys,
        None => &arguments.circuit,
    })?;
    with_curve!(key.curve(), E => render_verifier::<E>(arguments, source, &key))
}

fn render_verifier<E: Curve>(
    arguments: &Solidity,
    source: Option<Source>,
    key: &Document,
) -> Result<String, CliError> {
    let circuit = source.map(Source::circuit::<E>).transpose()?;
    let path = &key.path;
    let (key, proving) = key.verifying_key::<E>()?;

    // A manifest beside the file counts only if it describes this key.
    let digest = Digest::of(json::write_verifying_key(&key)?.as_bytes());
    let manifest = KeyDirectory::new(path.with_file_name(""))
        .load_manifest_for::<E>(None)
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
fn write_r1cs<E: Curve>(
    circuit: &R1cs<E>,
    out: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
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
