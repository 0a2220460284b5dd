//! The operations that JavaScript can call.

use std::error::Error;
use std::str::{FromStr, from_utf8};

use ark_std::rand::SeedableRng;
use gadgets::encoding::read_number;
use login::Credential;
use login::protocol::{Address, Request, short_name};
use login::wallet::{Prepared, Wallet};
use proof::circuit::witness;
use proof::files::{json, wtns, zkey};
use proof::prove::Prover;
use ptau::source::Source;
use rand_chacha::ChaCha20Rng;
use serde_json::json;
use zeroize::Zeroizing;

use crate::voting;

pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Runs the operation that the first argument names, and returns its result as JSON. `loaded` is
/// the key of the last `load`.
pub(crate) fn run(loaded: &mut Option<Prover>, arguments: &[&[u8]]) -> Result<String> {
    let [name, seed, arguments @ ..] = arguments else {
        return Err("the call has no name or no seed".into());
    };
    let random = &mut ChaCha20Rng::from_seed((*seed).try_into()?);

    match (from_utf8(name)?, arguments, &*loaded) {
        ("load", [key], _) => {
            let prover = Prover::new(zkey::read(key)?)?;
            Ok(describe(loaded.insert(prover)))
        }
        ("prove", [wires], Some(prover)) => {
            let wires = Zeroizing::new(wtns::read(wires)?);
            let proof = json::write_proof(&prover.prove(&wires, random)?);
            let public = json::write_public(prover.public(&wires));
            Ok(format!(r#"{{"proof":{proof},"publicSignals":{public}}}"#))
        }
        ("verify", [proof, public], Some(prover)) => {
            let proof = json::read_proof(proof)?;
            let public = json::read_public(public)?;
            let is_valid = prover.verifier().verify(&public, &proof).is_ok();
            Ok(is_valid.to_string())
        }
        ("login-history", [wallet, service], _) => {
            let (wallet, service) = parse_login(wallet, service)?;
            Ok(json!(wallet.history(&service).key()).to_string())
        }
        ("login-review", [wallet, service, stored, inputs @ ..], _) => {
            let (wallet, service) = parse_login(wallet, service)?;
            let (prepared, request) = prepare_login(&wallet, &service, inputs)?;
            let disclosure = wallet
                .history(&service)
                .disclose(from_utf8(stored)?, request.policy);

            let review = json!({
                "service": service.as_str(),
                "policy": request.policy.to_string(),
                "name": short_name(prepared.public.pseudonym),
                "holders": prepared.holders,
                "isKnown": disclosure.is_known,
                "warning": disclosure.warning,
                "entry": disclosure.entry,
            });
            Ok(review.to_string())
        }
        ("login-answer", [wallet, service, inputs @ ..], Some(prover)) => {
            let (wallet, service) = parse_login(wallet, service)?;
            let (prepared, _) = prepare_login(&wallet, &service, inputs)?;
            let wires = Zeroizing::new(witness::<Credential>(&prepared.public, &prepared.private)?);
            let answer = prepared.answer(prover.prove(&wires, random)?);
            Ok(format!(r#""{answer}""#))
        }
        ("vote-new-voter", [], _) => Ok(voting::new_voter(random)),
        ("vote-ballot", [secret, paper, choice], Some(prover)) => {
            let voter = parse("the secret", secret)?;
            let choice = parse("the choice", choice)?;
            voting::ballot(prover, &voter, paper, choice, random)
        }
        ("vote-audit", [record, ballot_key, trustee_key], _) => {
            voting::audit(record, ballot_key, trustee_key)
        }
        (name, ..) => {
            Err(format!("`{name}` is unknown, has other arguments, or needs a key").into())
        }
    }
}

/// Returns the size of a key's circuit, and the contributors that the key names.
fn describe(prover: &Prover) -> String {
    let key = prover.key();
    let contributions = key.ceremony.contributions.iter();
    let contributors = contributions.map(|contribution| match &contribution.source {
        Source::Person { name } => name.as_deref().unwrap_or("(no name)"),
        Source::Beacon { .. } => "a random beacon",
    });

    let description = json!({
        "constraints": key.constraints(),
        "publicInputs": key.public(),
        "insecure": proof::setup::is_insecure(key),
        "contributors": contributors.collect::<Vec<_>>(),
    });
    description.to_string()
}

fn parse_login(wallet: &[u8], service: &[u8]) -> Result<(Wallet, Address)> {
    Ok((
        parse("the wallet's file", wallet)?,
        parse("the service", service)?,
    ))
}

fn prepare_login(
    wallet: &Wallet,
    service: &Address,
    inputs: &[&[u8]],
) -> Result<(Prepared, Request)> {
    let [request, list, now] = inputs else {
        return Err("expected request, list and time".into());
    };

    let request = parse("the request", request)?;
    // The wallet's site sends the root from the chain in front of the list.
    let (root, list) = list.split_at_checked(32).ok_or("the list is empty")?;
    let root = read_number(root).ok_or("the list has no root")?;
    let prepared = wallet.prepare(service, &request, (list, root), parse("the time", now)?)?;
    Ok((prepared, request))
}

fn parse<T: FromStr<Err: Error>>(label: &str, bytes: &[u8]) -> Result<T> {
    let parsed = from_utf8(bytes).unwrap_or_default().parse();
    parsed.map_err(|error| format!("{label} is invalid: {error}").into())
}
