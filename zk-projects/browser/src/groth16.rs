//! The operations for any circuit. A `summary` is a `.zkey` without its long sections.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;

use ark_bn254::Fr;
use proof::files::json;
use proof::files::zkey::{self, KeySummary};
use proof::key::{KeyError, ReadError};
use proof::prove::Prover;
use proof::prove::split::{self, Sums};
use proof::verify::{Proof, Verifier};
use ptau::binary::FormatError;
use ptau::source::Source;
use rand_chacha::ChaCha20Rng;
use serde_json::json;

use crate::operations::Result;

thread_local! {
    static LAST_PROVING_KEY: RefCell<LastKey> = RefCell::default();
    static LAST_VERIFICATION_KEY: RefCell<LastKey> = RefCell::default();
}

/// The bytes and the verifier of the last checked key. A check takes several pairings, and most
/// programs use only one key.
#[derive(Default)]
struct LastKey(Option<(Vec<u8>, Rc<Verifier>)>);

impl LastKey {
    fn get(&mut self, key: &[u8], check: impl Fn() -> Result<Verifier>) -> Result<Rc<Verifier>> {
        if let Some((last, verifier)) = &self.0
            && last == key
        {
            return Ok(Rc::clone(verifier));
        }

        let verifier = Rc::new(check()?);
        self.0 = Some((key.to_vec(), Rc::clone(&verifier)));
        Ok(verifier)
    }
}

/// Checks a key, and returns its sizes.
pub(crate) fn check_key(summary: &[u8]) -> Result<String> {
    let (key, verifier) = checked(summary)?;
    let sizes = json!({
        "wires": key.wires(),
        "publicSignals": verifier.key().num_public(),
        "domainSize": key.domain_size(),
    });
    Ok(sizes.to_string())
}

/// Returns the content of `verification_key.json`.
pub(crate) fn verification_key(summary: &[u8]) -> Result<String> {
    let (_, verifier) = checked(summary)?;
    Ok(json::write_verifying_key(verifier.key())?)
}

/// Returns the size of a whole key's circuit, and the contributors that the key names.
pub(crate) fn describe_key(key: &[u8]) -> Result<String> {
    let key = zkey::read(key)?;
    key.check()?;

    let contributions = key.ceremony.contributions.iter();
    let contributors = contributions.map(|contribution| match &contribution.source {
        Source::Person { name } => name.as_deref().unwrap_or("(no name)"),
        Source::Beacon { .. } => "a random beacon",
    });

    let description = json!({
        "constraints": key.constraints(),
        "insecure": proof::setup::is_insecure(&key),
        "contributors": contributors.collect::<Vec<_>>(),
    });
    Ok(description.to_string())
}

/// Returns the result of [`split::finish`] in the form of snarkjs, or `null`.
pub(crate) fn finish(
    summary: &[u8],
    public: &[u8],
    sums: Sums<'_>,
    random: &mut ChaCha20Rng,
) -> Result<String> {
    let (key, verifier) = checked(summary)?;
    let public = split::read_scalars(public, verifier.key().num_public())?;
    let Some(proof) = split::finish(&key, &verifier, sums, &public, random)? else {
        return Ok("null".to_owned());
    };

    let proof = json::write_proof(&proof);
    let public = json::write_public(&public);
    Ok(format!(r#"{{"proof":{proof},"publicSignals":{public}}}"#))
}

/// Returns `true` or `false` for three JSON documents. Only an invalid key is an error.
pub(crate) fn verify(key: &[u8], public: &[u8], proof: &[u8]) -> Result<String> {
    let check = || Ok(Verifier::new(json::read_verifying_key(key)?)?);
    let verifier = LAST_VERIFICATION_KEY.with_borrow_mut(|last| last.get(key, check))?;

    let is_valid = match (json::read_public(public), json::read_proof(proof)) {
        (Ok(public), Ok(proof)) => verifier.verify(&public, &proof).is_ok(),
        _ => false,
    };
    Ok(is_valid.to_string())
}

/// Creates a proof in this thread, with the whole key of one of our applications. Their server has
/// checked the subgroup, and the page has compared the key's digest.
pub(crate) fn prove(key: &[u8], wires: &[Fr], random: &mut ChaCha20Rng) -> Result<Proof> {
    let prover = Prover::with_subgroup_checked(zkey::read(key)?)?;
    Ok(prover.prove(wires, random)?)
}

fn checked(summary: &[u8]) -> Result<(KeySummary, Rc<Verifier>)> {
    let key = KeySummary::read(summary).map_err(damaged)?;
    let check = || key.check().map_err(|error| unusable(error.into()));
    let verifier = LAST_PROVING_KEY.with_borrow_mut(|last| last.get(summary, check))?;
    Ok((key, verifier))
}

/// Leaves out the error's offset, which counts from the start of a piece and not of the file.
pub(crate) fn damaged(FormatError { file, problem, .. }: FormatError) -> Box<dyn Error> {
    format!("the .{file} file cannot be used: {problem}").into()
}

/// Like [`damaged`], but also for a key that is unsafe.
pub(crate) fn unusable(error: ReadError) -> Box<dyn Error> {
    match error {
        ReadError::Format(error) => damaged(error),
        ReadError::Key(KeyError::Shape(_)) => {
            format!("{error}. Get the key from a source that you trust").into()
        }
        ReadError::Key(_) => format!("{error}. Use the key that `zkey contribute` wrote").into(),
    }
}
