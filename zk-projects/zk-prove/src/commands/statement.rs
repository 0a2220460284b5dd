//! `setup`, `prove` and `verify`.

use std::path::Path;
use std::time::Instant;

use alloy_primitives::Address;
use application::{checked_keys, milliseconds};
use ark_std::rand::rngs::OsRng;
use curves::{Curve, Fr, ScalarField, with_curve};
use proof::files::json::{write_proof, write_public};
use proof::key::{Origin, ProvingKey};
use proof::r1cs::R1cs;
use proof::setup;
use proof::verify::Proof;
use serde_json::json;
use zk_program::{KeyDirectory, Manifest, ManifestInput};

use super::ceremony::provenance;
use super::{CommandStatus, contract};
use crate::args::keys::{Prove, Setup, Verify};
use crate::error::CliError;
use crate::formats::{self, Document, curve_of, read_public};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;
use crate::source::Source;

/// Maximum number of public inputs that `prove` and `verify` list in their text.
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
    with_curve!(source.curve(), E => create_keys::<E>(source, arguments, output))
}

fn create_keys<E: Curve>(
    source: Source,
    arguments: &Setup,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let keys = KeyDirectory::new(&arguments.out);
    keys.refuse_existing()?;

    #[cfg(feature = "noir")]
    if let Source::Noir(program) = &source {
        super::noir::audit::warn(program);
    }

    let circuit = source.circuit::<E>()?;
    let began = Instant::now();
    let (manifest, advice) = if let (Some(zkey), Some(ptau)) = (&arguments.zkey, &arguments.ptau) {
        let key = read_ceremony_key(&circuit.r1cs, zkey, ptau)?;
        let provenance = provenance(ptau::powers::public_name::<E>(&paths::map(ptau)?));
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
fn read_ceremony_key<E: Curve>(
    r1cs: &R1cs<E>,
    zkey: &Path,
    ptau: &Path,
) -> Result<ProvingKey<E>, CliError> {
    let key = formats::read_key(zkey)?;
    let bytes = paths::map(ptau)?;
    let powers = formats::parse_powers(ptau, &bytes)?;
    let verified = setup::verify::verify(&key, r1cs, &powers, &mut OsRng, &Bar::new());
    verified.map_err(CliError::file(zkey))?;
    Ok(key)
}

pub(super) fn prove(arguments: &Prove, output: Output) -> Result<CommandStatus, CliError> {
    let source = Source::open(&arguments.circuit)?;
    with_curve!(source.curve(), E => create_proof::<E>(source, arguments, output))
}

fn create_proof<E: Curve>(
    source: Source,
    arguments: &Prove,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let (program, input) = match (&arguments.input, &arguments.wtns) {
        (Some(input), _) => (source.program::<E>()?, paths::read_private(input)?),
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
    let (lines, inputs) = list_inputs(&proved.manifest.public_inputs, &proved.public);
    let mut text = format!("{name}: proved and verified: {proof}, {public}\n{lines}");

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

/// Returns the public inputs as lines of text, and as JSON. An input without a name gets its index.
fn list_inputs<F: ScalarField>(
    names: &[ManifestInput],
    values: &[F],
) -> (String, Vec<serde_json::Value>) {
    let mut lines = String::new();
    let mut inputs = Vec::new();
    for (index, value) in values.iter().enumerate() {
        let name = names.get(index).map(|input| input.name.clone());
        let name = name.unwrap_or_else(|| format!("public[{index}]"));
        if index < SHOWN_INPUTS {
            lines += &format!("  {name} = {value}\n");
        }
        inputs.push(json!({ "name": name, "value": value.to_string() }));
    }

    if values.len() > SHOWN_INPUTS {
        lines += &format!(
            "  and {} more, which --json lists\n",
            values.len() - SHOWN_INPUTS
        );
    }
    (lines, inputs)
}

/// Writes `proof.json` and `public.json` into the directory `out`, and returns their paths.
/// Replaces existing files, because a proof can be created again.
fn save_proof<E: Curve>(
    out: &Path,
    proof: &Proof<E>,
    public: &[Fr<E>],
) -> Result<[String; 2], CliError> {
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

    let circuit = arguments.circuit.as_ref().unwrap_or(&arguments.keys);
    let curve = curve_of(&[&arguments.keys, circuit]);
    with_curve!(curve, E => verify_proof::<E>(arguments, output))
}

fn verify_proof<E: Curve>(arguments: &Verify, output: Output) -> Result<CommandStatus, CliError> {
    let source = arguments.circuit.as_deref().map(Source::open).transpose()?;
    let circuit = source.map(Source::circuit::<E>).transpose()?;
    let (verifier, manifest) =
        KeyDirectory::new(&arguments.keys).load_verifier_for(circuit.as_ref())?;

    let files = &arguments.files;
    let proof = Document::read(&files.proof)?.proof()?;
    let public = read_public(&files.public)?;
    let refusal = match arguments.contract {
        Some(address) => {
            let chain = arguments.node.snapshot(arguments.dir.as_deref())?;
            contract::refusal(&chain, address, &verifier, &public, &proof)?
        }
        None => verifier
            .verify(&public, &proof)
            .err()
            .map(|reason| reason.to_string()),
    };

    let verdict = Verdict {
        proof: &files.proof,
        public: &public,
        manifest: Some(&manifest),
        contract: arguments.contract,
        refusal,
    };
    verdict.print(output)
}

/// The result of a verification.
pub(super) struct Verdict<'a, F> {
    /// The file of the proof.
    pub(super) proof: &'a Path,
    pub(super) public: &'a [F],
    /// The names of the public inputs and the origin of the key, if they are known.
    pub(super) manifest: Option<&'a Manifest>,
    /// The contract that has verified the proof.
    pub(super) contract: Option<Address>,
    /// The reason why the proof is invalid.
    pub(super) refusal: Option<String>,
}

impl<F: ScalarField> Verdict<'_, F> {
    /// Lists the public inputs only if the proof is valid for them.
    pub(super) fn print(&self, output: Output) -> Result<CommandStatus, CliError> {
        let proof = self.proof.to_string_lossy();
        let origin = self
            .manifest
            .map_or(Origin::Unknown, |manifest| manifest.origin);
        let warning = warning(origin);
        let mut json = json!({ "accepted": self.refusal.is_none(), "key": origin, "proof": proof });
        let mut by = String::new();
        if let Some(contract) = self.contract {
            by = format!(" by the contract {contract}");
            json["contract"] = json!(contract);
        }

        if let Some(reason) = &self.refusal {
            json["reason"] = json!(reason);
            output.report(&format!("{proof}: REFUSED{by}: {reason}\n{warning}"), &json)?;
            return Ok(CommandStatus::Rejected);
        }

        let names = self
            .manifest
            .map(|manifest| manifest.public_inputs.as_slice());
        let (lines, inputs) = list_inputs(names.unwrap_or_default(), self.public);
        json["public_inputs"] = json!(inputs);
        output.report(&format!("{proof}: accepted{by}\n{lines}{warning}"), &json)
    }
}
