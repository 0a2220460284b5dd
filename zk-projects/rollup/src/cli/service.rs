//! The operator's web service, and its client.
//!
//! | request | reply |
//! |---|---|
//! | `GET /transfers/ACCOUNT` | [`PendingTransfers`] |
//! | `POST /transfers` with a [`Transfer`] | 200 once it is on disk; the request can be repeated |
//!
//! The status is 400 for a malformed request, 409 for a transfer that breaks a rule, and 503 if the
//! operator's node or store fails.

use std::time::Duration;

use alloy_primitives::Address;
use application::{Error, Result, notice};
use serde::{Deserialize, Serialize};
use web::{ClientError, JSON, Method, Request, Response, StatusCode, Url};

use super::inbox::{CACHED, FRESH, Inbox};
use crate::ledger::Ledger;
use crate::operation::Transfer;
use crate::operator::OperatorError;
use crate::pending::Refusal;

/// Time for which the service reuses a ledger for new transfers with a valid signature.
const MAX_AGE: Duration = Duration::from_millis(500);
/// The pauses between the attempts of a request, in multiples of [`MAX_AGE`].
const RETRY_PAUSES: [u32; 8] = [1, 1, 1, 1, 1, 2, 2, 2];
const MAX_REPLY_BYTES: usize = 16 << 10;

/// The transfers of one sender that wait for a batch.
#[derive(Serialize, Deserialize)]
struct PendingTransfers {
    contract: Address,
    transfers: Vec<Transfer>,
}

pub(super) fn answer(inbox: &Inbox, request: &Request) -> Response {
    let path = request.uri().path();
    let sender = path.strip_prefix("/transfers/").map(str::parse);
    let outcome = match (request.method(), sender) {
        (&Method::GET, Some(Ok(sender))) => list(inbox, sender),
        (&Method::POST, _) if path == "/transfers" => accept(inbox, request.body()),
        _ => Ok(web::not_found()),
    };

    outcome.unwrap_or_else(|error| {
        notice(format_args!("A user's request failed: {error}"));
        let text = "the operator cannot reach its node or its store: try again later";
        web::error(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}

fn list(inbox: &Inbox, sender: u16) -> Result<Response> {
    let pending = PendingTransfers {
        contract: inbox.rollup.contract.address,
        transfers: inbox.with_store(idle_age(inbox), |store, ledger| {
            store.pending(ledger, sender)
        })??,
    };
    Ok(web::respond(JSON, serde_json::to_vec(&pending)?))
}

fn accept(inbox: &Inbox, body: &[u8]) -> Result<Response> {
    let transfer: Transfer = match serde_json::from_slice(body) {
        Ok(transfer) => transfer,
        Err(error) => return Ok(web::error(StatusCode::BAD_REQUEST, error)),
    };

    // Neither the node nor the store is asked about a forgery.
    let known = inbox.ledger(idle_age(inbox))?;
    if !known.is_signed(&transfer) {
        return Ok(web::error(StatusCode::CONFLICT, Refusal::Signature));
    }

    // Anyone can copy a transfer that waits or is executed, so a copy must not cause a request to
    // the node.
    let sender = transfer.operation.from;
    let waiting = inbox.with_store(CACHED, |store, ledger| store.pending(ledger, sender))??;
    let is_copy = waiting.contains(&transfer) || known.outcome(&transfer).is_some();
    let max_age = if is_copy { idle_age(inbox) } else { MAX_AGE };

    match inbox.with_store(max_age, |store, ledger| store.accept(ledger, &transfer))? {
        Ok(()) => Ok(web::respond(JSON, "{}")),
        Err(OperatorError::Refused(refusal)) => Ok(web::error(StatusCode::CONFLICT, refusal)),
        Err(error) => Err(error.into()),
    }
}

/// Returns the age of the ledger that is enough for requests which anyone can send. The operator
/// reads the chain more often anyway, so they cause no requests to its node.
fn idle_age(inbox: &Inbox) -> Duration {
    2 * inbox.rollup.reader.network().poll_interval()
}

/// A user's way to the operator.
pub(super) enum Client {
    /// The store in the same directory, on the built-in chain.
    Local(Box<Inbox>),
    Remote(Url),
}

impl Client {
    /// Returns the transfers of an account that wait at the operator. The operator can hide
    /// transfers, but cannot invent one.
    pub(super) fn pending(&self, ledger: &Ledger, sender: u16) -> Result<Vec<Transfer>> {
        let mut transfers = match self {
            Self::Local(inbox) => {
                inbox.with_store(FRESH, |store, ledger| store.pending(ledger, sender))??
            }
            Self::Remote(url) => download(url, ledger.contract, sender)?,
        };
        transfers.retain(|transfer| {
            transfer.operation.from == sender
                && ledger.is_pending(transfer)
                && ledger.is_signed(transfer)
        });
        Ok(transfers)
    }

    /// Gives a transfer to the operator. Even after a refusal, the operator has the signature.
    pub(super) fn deliver(&self, transfer: &Transfer) -> Result<()> {
        match self {
            Self::Local(inbox) => {
                Ok(inbox.with_store(FRESH, |store, ledger| store.accept(ledger, transfer))??)
            }
            Self::Remote(url) => {
                let body = serde_json::to_vec(transfer)?;
                retry(&url.join("transfers"), |url| {
                    url.post(&body[..], MAX_REPLY_BYTES)
                })
                .map(drop)
            }
        }
    }
}

fn download(url: &Url, contract: Address, sender: u16) -> Result<Vec<Transfer>> {
    let reply = retry(&url.join(&format!("transfers/{sender}")), |url| {
        url.get(MAX_REPLY_BYTES)
    })?;
    match serde_json::from_slice::<PendingTransfers>(&reply) {
        Ok(pending) if pending.contract == contract => Ok(pending.transfers),
        _ => Err(Error::new(format_args!(
            "{url} is not the operator of this rollup: check --operator"
        ))),
    }
}

/// Repeats a request for some seconds. A refusal is repeated too, because the operator's view of
/// the chain can be older than the user's.
fn retry(
    url: &Url,
    request: impl Fn(&Url) -> std::result::Result<Vec<u8>, ClientError>,
) -> Result<Vec<u8>> {
    for factor in RETRY_PAUSES {
        if let Ok(reply) = request(url) {
            return Ok(reply);
        }
        std::thread::sleep(factor * MAX_AGE);
    }
    request(url).map_err(|error| Error::new(format_args!("request to the operator: {error}")))
}
