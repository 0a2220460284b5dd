//! The groups of commands of the program.

pub(crate) mod aggregation;
pub(crate) mod r1cs;
pub(crate) mod recursion;

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::json;
use systems_common::output::{Report, timed};
use zk_prove_halo2::Proof;
use zk_prove_halo2::outer::Key;

use crate::Claim;

/// Returns the result of a setup.
fn keys_created(key: &Key, directory: &Path) -> Report {
    let name = directory.to_string_lossy();
    let text = format!("the keys are in {name}; a verifier needs only key.json");
    Report::new(text, json!({ "keys": name, "shape": key.shape })).with_key(key.origin)
}

/// Returns the valid proof of `public` that an earlier run left in `out`, or else runs `prove` and
/// writes its result. Never overwrites another proof.
fn keep_or_prove(
    key: &Key,
    protocol: &str,
    out: &Path,
    public: &[ark_bn254::Fr],
    prove: impl FnOnce() -> Result<Proof>,
) -> Result<Proof> {
    let name = out.display();
    if out.join("proof.json").exists() {
        let proof = Proof::read(out, protocol).ok();
        let proof = proof.filter(|proof| proof.public == public && key.verify(proof).is_ok());
        let proof = proof.with_context(|| {
            format!(
                "{name} contains another proof, which is not overwritten: choose another directory"
            )
        })?;
        eprintln!("{name}: kept from an earlier run");
        return Ok(proof);
    }

    // Report a wrong directory before the long work.
    let writable = std::fs::create_dir_all(out).and_then(|()| tempfile::tempfile_in(out));
    writable.with_context(|| format!("cannot write to {name}"))?;

    let proof = prove()?;
    proof.write(out, protocol)?;
    Ok(proof)
}

/// Returns the result of a command that left `proof` of `claim` in the directory `out`.
fn proved(key: &Key, proof: &Proof, out: &Path, claim: &str) -> Report {
    let [file, public] =
        ["proof.json", "public.json"].map(|name| out.join(name).display().to_string());
    let bytes = proof.bytes.len();
    let text = format!("proved and verified: {file}, {public}\n{bytes} bytes; {claim}");
    let json = json!({ "proof": file, "public": public, "proof_bytes": bytes });
    Report::new(text, json).with_key(key.origin)
}

/// Verifies the files of `claim`. `describe` says what a valid proof shows.
fn verify(claim: &Claim, protocol: &str, describe: fn(&Proof) -> String) -> Result<Report> {
    let key = Key::load(&claim.keys, protocol)?;
    let proof = claim.read(protocol)?;

    let (outcome, ms) = timed(|| key.verify(&proof));
    let outcome = outcome.map(|()| format!("{}; verified in {ms} ms", describe(&proof)));
    let report = Report::verdict(&claim.proof, outcome).with("verifying_ms", ms);
    Ok(report.with_key(key.origin))
}
