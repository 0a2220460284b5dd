//! `groth16` and `wtns`: prove and verify with the files of any circuit.

use std::path::Path;
use std::thread;
use std::time::Instant;

use application::{checked_keys, milliseconds};
use ark_std::rand::rngs::OsRng;
use circom::{Calculator, Limits};
use curves::{Curve, Fr, ScalarField, with_curve};
use proof::files::json::{write_proof, write_public};
use proof::files::wtns;
use proof::key::ReadError;
use proof::prove::{ProveError, prove_from_file};
use proof::verify::Verifier;
use serde_json::json;
use zeroize::Zeroizing;

use super::CommandStatus;
use super::ceremony::initial_key;
use super::statement::Verdict;
use crate::args::snarkjs::{Groth16, ProofTargets, Wtns};
use crate::error::CliError;
use crate::formats::{self, Document, Kind, Target, curve_of, read_calculator};
use crate::output::Output;
use crate::paths;
use crate::progress::Bar;

pub(super) fn run(command: Groth16, output: Output) -> Result<CommandStatus, CliError> {
    match command {
        // An error then says how to compile the circuit for the ceremony's curve.
        Groth16::Setup { r1cs, ptau, out } => {
            with_curve!(curve_of(&[&ptau, &r1cs]), E => initial_key::<E>(&r1cs, &ptau, &out, output))
        }
        Groth16::Prove { zkey, wtns, out } => with_curve!(curve_of(&[&zkey, &wtns]), E => {
            prove::<E>(&zkey, &|| formats::read_witness(&wtns), &out, output)
        }),
        Groth16::Fullprove {
            input,
            wasm,
            zkey,
            out,
        } => with_curve!(curve_of(&[&zkey]), E => {
            let calculator = || read_calculator(&wasm, Limits::default());
            prove::<E>(&zkey, &|| compute_witness(&calculator()?, &wasm, &input), &out, output)
        }),
        Groth16::Verify {
            vkey,
            public,
            proof,
        } => {
            let key = Document::read_key(&vkey)?;
            with_curve!(key.curve(), E => verify::<E>(&key, &public, &proof, output))
        }
    }
}

fn verify<E: Curve>(
    key: &Document,
    public: &Path,
    proof: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let (key, _) = key.verifying_key::<E>()?;
    let verifier = Verifier::new(key)?;
    // Only the proof names its curve, so it gives the better error.
    let points = Document::read(proof)?.proof()?;
    let public = formats::read_public(public)?;
    let result = verifier.verify(&public, &points);

    let verdict = Verdict {
        proof,
        public: &public,
        manifest: None,
        contract: None,
        refusal: result.err().map(|reason| reason.to_string()),
    };
    verdict.print(output)
}

pub(super) fn wtns(command: Wtns, output: Output) -> Result<CommandStatus, CliError> {
    match command {
        Wtns::Calculate { wasm, input, wtns } => write_witness(&wasm, &input, &wtns, output),
        Wtns::Check { r1cs, wtns } => {
            with_curve!(curve_of(&[&r1cs]), E => check_witness::<E>(&r1cs, &wtns, output))
        }
    }
}

fn compute_witness<F: ScalarField>(
    calculator: &Calculator,
    wasm: &Path,
    input: &Path,
) -> Result<Zeroizing<Vec<F>>, CliError> {
    let inputs = formats::read_input_signals(input)?;
    calculator.witness(&inputs).map_err(CliError::file(wasm))
}

fn write_witness(
    wasm: &Path,
    input: &Path,
    wtns: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let target = Target::new(wtns, Kind::Witness)?;

    let spinner = Bar::spinner("computing the witness");
    let began = Instant::now();
    let calculator = read_calculator(wasm, Limits::default())?;
    let mut bytes = Zeroizing::new(Vec::new());
    let wires = with_curve!(calculator.curve().map_err(CliError::file(wasm))?, E => {
        let wires = compute_witness::<Fr<E>>(&calculator, wasm, input)?;
        wtns::write(&wires, &mut *bytes).map_err(CliError::io("write", wtns))?;
        wires.len()
    });
    let time = milliseconds(began.elapsed());
    drop(spinner);
    target.write(&bytes)?;

    let file = wtns.to_string_lossy();
    let json = json!({ "witness": file, "wires": wires, "milliseconds": time });
    output.report(&format!("{file}: {wires} wires, {time} ms"), &json)
}

fn check_witness<E: Curve>(
    r1cs: &Path,
    wtns: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let circuit = formats::read_r1cs::<E>(r1cs)?;
    let wires = formats::read_witness(wtns)?;

    let reason = if wires.len() == circuit.wires as usize {
        let violated = circuit.first_unsatisfied(&wires);
        violated.map(|index| format!("it violates constraint {index}"))
    } else {
        Some(format!(
            "it has {} values, but the circuit has {} wires",
            wires.len(),
            circuit.wires
        ))
    };

    let text = match &reason {
        None => format!("{}: satisfies all constraints", wtns.display()),
        Some(reason) => format!("{}: REFUSED: {reason}", wtns.display()),
    };
    output.report(
        &text,
        &json!({ "accepted": reason.is_none(), "reason": reason }),
    )?;
    Ok(CommandStatus::from_accepted(reason.is_none()))
}

/// Creates a proof with the key at `path`. Checks the key while `witness` returns the wires.
fn prove<E: Curve>(
    path: &Path,
    witness: &dyn Fn() -> Result<Zeroizing<Vec<Fr<E>>>, CliError>,
    out: &ProofTargets,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let proof_file = Target::new(&out.proof, Kind::Proof)?;
    let public_file = Target::new(&out.public, Kind::Public)?;
    if proof_file.replaces(&public_file) {
        return Err(CliError::Misuse(
            "the proof would overwrite the public inputs: choose two different files",
        ));
    }

    let spinner = Bar::spinner("computing the proof");
    let began = Instant::now();
    let bytes = paths::map(path)?;
    let release = |range| bytes.release(range);
    let key = formats::parse_key_file::<E>(path, &bytes)?.with_release(&release);
    let check_key = || -> Result<_, ReadError> {
        checked_keys().check(&key)?;
        key.prepare()?;
        Ok(began.elapsed())
    };

    let (wires, witness_time, checked) = thread::scope(|scope| {
        let checking = scope.spawn(check_key);
        let began = Instant::now();
        (witness(), began.elapsed(), checking.join())
    });
    let wires = wires?;
    let checked = checked.expect("the checks of a key do not panic");
    let loading = checked.map_err(CliError::file(path))?;

    let began = Instant::now();
    let proof = prove_from_file(&key, &wires, &mut OsRng).map_err(|error| match error {
        ProveError::Key(error) => CliError::file(path)(error),
        other => other.into(),
    })?;
    let proving = began.elapsed();
    drop(spinner);

    let count = key.num_public();
    // The public values follow wire 0, which is the constant 1.
    public_file.write(write_public(&wires[1..=count]).as_bytes())?;
    proof_file.write(write_proof(&proof).as_bytes())?;

    let proof = out.proof.to_string_lossy();
    let public = out.public.to_string_lossy();
    let loading = milliseconds(loading);
    let witness = milliseconds(witness_time);
    let proving = milliseconds(proving);
    let text = format!(
        "proved and verified: {proof}, {public}\n\
         values that the key makes public: {count}\n\
         key {loading} ms, witness {witness} ms, proof {proving} ms"
    );
    let json = json!({
        "proof": proof, "public": public, "public_input_count": count,
        "loading_ms": loading, "witness_ms": witness, "proving_ms": proving,
    });
    output.report(&text, &json)
}
