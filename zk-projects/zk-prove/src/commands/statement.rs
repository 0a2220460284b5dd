//! `setup`, `prove` and `verify`.

use std::path::Path;
use std::time::Instant;

use alloy_primitives::Address;
use application::{checked_keys, milliseconds};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use proof::files::json::{write_proof, write_public};
use proof::key::{Origin, ProvingKey};
use proof::r1cs::R1cs;
use proof::setup;
use proof::verify::{Proof, Verifier};
use serde_json::json;
use zk_program::KeyDirectory;

use super::ceremony::provenance;
use super::{CommandStatus, contract};
use crate::args::keys::{ProofFiles, Prove, Setup, Verify};
use crate::error::CliError;
use crate::formats::{self, read_proof, read_public};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;
use crate::source::Source;

/// Maximum number of public inputs that `prove` lists in its text.
const SHOWN_INPUTS: usize = 10;

/// Returns a line with a warning if the key is insecure.
fn warning(origin: Origin) -> &'static str {
    match origin {
        Origin::Insecure => {
            "WARNING: this is an insecure development key. Its creator can forge proofs.\n"
        }
        Origin::Ceremony | Origin::Unknown => "",
    }
}

/// Imports the key of a ceremony, or creates an insecure one.
pub(super) fn setup(arguments: &Setup, output: Output) -> Result<CommandStatus, CliError> {
    let source = Source::open(&arguments.circuit)?;
    let keys = KeyDirectory::new(&arguments.out);
    keys.refuse_existing()?;

    #[cfg(feature = "noir")]
    if let Source::Noir(program) = &source {
        super::noir::audit::warn(program);
    }

    let circuit = source.circuit()?;
    let began = Instant::now();
    let (manifest, advice) = if let (Some(zkey), Some(ptau)) = (&arguments.zkey, &arguments.ptau) {
        let key = read_ceremony_key(&circuit.r1cs, zkey, ptau)?;
        let provenance = provenance(ptau::powers::public_name(&paths::map(ptau)?));
        let advice = format!(
            "The key comes from a ceremony, and its phase 2 was verified. It is secure if one contributor in each phase deleted their secret.\n{provenance}"
        );
        (keys.write(&circuit, &key, Origin::Ceremony)?, advice)
    } else {
        let _spinner = Bar::spinner("creating the key");
        let advice = "For anything of value, hold a ceremony: see `zk-prove powersoftau --help`.";
        (keys.create_insecure(&circuit)?, advice.to_owned())
    };

    let name = &circuit.name;
    let constraints = circuit.r1cs.constraints();
    let time = milliseconds(began.elapsed());
    let warning = warning(manifest.origin);
    let directory = arguments.out.to_string_lossy();
    let text = format!(
        "{name}: created a key for {constraints} constraints in {directory} ({time} ms)\n{warning}{advice}"
    );
    let json = json!({
        "statement": name, "directory": directory, "origin": manifest.origin,
        "constraints": constraints, "milliseconds": time,
    });
    output.report(&text, &json)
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

pub(super) fn prove(arguments: &Prove, output: Output) -> Result<CommandStatus, CliError> {
    let source = Source::open(&arguments.circuit)?;
    let (program, input) = match (&arguments.input, &arguments.wtns) {
        (Some(input), _) => (source.program()?, paths::read_private(input)?),
        (_, Some(wtns)) => (source.witness_reader()?, paths::read(wtns)?.into()),
        _ => unreachable!("the parser requires inputs or a witness"),
    };

    let keys = KeyDirectory::new(&arguments.keys);
    let spinner = Bar::spinner("computing the witness and the proof");
    let proved = keys.prove(&*program, &input, arguments.prover.into(), &checked_keys())?;
    drop(spinner);
    let [proof, public] = save_proof(&arguments.out, &proved.proof, &proved.public)?;

    let name = &proved.manifest.statement;
    let origin = proved.manifest.origin;
    let mut text = format!("{name}: proved and verified: {proof}, {public}\n");
    let mut inputs = Vec::new();
    for (input, value) in proved.manifest.public_inputs.iter().zip(&proved.public) {
        if proved.public.len() <= SHOWN_INPUTS {
            text += &format!("  {} = {value}\n", input.name);
        }
        inputs.push(json!({ "name": input.name, "value": value.to_string() }));
    }

    let loading = milliseconds(proved.loading);
    let witness = milliseconds(proved.witness);
    let proving = milliseconds(proved.proving);
    text += &format!("key {loading} ms, witness {witness} ms, proof {proving} ms\n");

    let json = json!({
        "statement": name, "proof": proof, "public": public, "public_inputs": inputs,
        "key": origin, "loading_ms": loading, "witness_ms": witness, "proving_ms": proving,
    });
    output.report(&(text + warning(origin)), &json)
}

/// Writes `proof.json` and `public.json` into the directory `out`, and returns their paths.
/// Replaces existing files, because a proof can be created again.
fn save_proof(out: &Path, proof: &Proof, public: &[Fr]) -> Result<[String; 2], CliError> {
    paths::create_dir(out)?;

    let proof_path = out.join("proof.json");
    let public_path = out.join("public.json");
    paths::write(&proof_path, write_proof(proof).as_bytes())?;
    paths::write(&public_path, write_public(public).as_bytes())?;
    Ok([proof_path, public_path].map(|path| path.display().to_string()))
}

pub(super) fn verify(arguments: &Verify, output: Output) -> Result<CommandStatus, CliError> {
    if arguments.contract.is_none() && arguments.node.is_explicit() {
        return Err(CliError::Misuse(
            "to verify on a node, pass --contract ADDRESS",
        ));
    }

    let source = arguments.circuit.as_deref().map(Source::open).transpose()?;
    let circuit = source.map(Source::circuit).transpose()?;
    let (verifier, manifest) =
        KeyDirectory::new(&arguments.keys).load_verifier(circuit.as_ref())?;

    let files = &arguments.files;
    let Some(address) = arguments.contract else {
        return print_verdict(&verifier, files, manifest.origin, output);
    };

    let public = read_public(&files.public)?;
    let proof = read_proof(&files.proof)?;
    let chain = arguments.node.snapshot(arguments.dir.as_deref())?;
    let refusal = contract::refusal(&chain, address, &verifier, &public, &proof)?;
    print_result(refusal, Some(address), files, manifest.origin, output)
}

/// Verifies a proof, and prints the result.
pub(super) fn print_verdict(
    verifier: &Verifier,
    files: &ProofFiles,
    origin: Origin,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let result = verifier.verify(&read_public(&files.public)?, &read_proof(&files.proof)?);
    let refusal = result.err().map(|reason| reason.to_string());
    print_result(refusal, None, files, origin, output)
}

fn print_result(
    refusal: Option<String>,
    contract: Option<Address>,
    files: &ProofFiles,
    origin: Origin,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let proof = files.proof.to_string_lossy();
    let warning = warning(origin);
    let mut json = json!({ "accepted": refusal.is_none(), "key": origin, "proof": proof });
    let mut by = String::new();
    if let Some(contract) = contract {
        by = format!(" by the contract {contract}");
        json["contract"] = json!(contract);
    }

    let Some(reason) = refusal else {
        return output.report(&format!("{proof}: accepted{by}\n{warning}"), &json);
    };

    json["reason"] = json!(reason);
    output.report(&format!("{proof}: REFUSED{by}: {reason}\n{warning}"), &json)?;
    Ok(CommandStatus::Rejected)
}
