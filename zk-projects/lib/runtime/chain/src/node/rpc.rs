//! JSON-RPC requests.

use std::thread::sleep;
use std::time::{Duration, Instant};

use alloy_json_rpc::{ErrorPayload, Id, Request, Response, ResponsePayload};
use alloy_primitives::{Address, B256, Bytes, U64};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::progress::notice;
use super::types::{BlockId, Header, MinedReceipt};
use crate::http::{self, Client, Url, printable};
use crate::{Error, Finality, Result};

/// Limits for the time of one request. Between them, the user's timeout applies.
const MIN_REQUEST_TIME: Duration = Duration::from_secs(5);
const MAX_REQUEST_TIME: Duration = Duration::from_secs(30);
const MAX_REPLY_BYTES: u64 = 32 << 20;
/// Number of times that a read is repeated after its reply was lost.
pub(super) const REPETITIONS: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The ways in which one HTTP request fails.
enum Failure {
    /// The node asks for a pause, of at least this length.
    Throttled(Duration),
    /// The reply was lost, for this reason.
    Lost(String),
    /// A repetition would not help.
    Permanent(Error),
}

#[derive(Debug)]
pub(super) struct Rpc {
    url: Url,
    client: Client,
    /// Time after which a request is no longer repeated.
    timeout: Duration,
}

impl Rpc {
    pub(super) fn new(url: &Url, timeout: Duration) -> Self {
        let limit = timeout.clamp(MIN_REQUEST_TIME, MAX_REQUEST_TIME);
        Self {
            url: url.clone(),
            client: Client::new(limit, MAX_REPLY_BYTES),
            timeout,
        }
    }

    /// Sends a request that changes nothing, and repeats it if the reply is lost.
    pub(super) fn read<T: DeserializeOwned>(
        &self,
        method: &'static str,
        params: Value,
    ) -> Result<T> {
        self.call(method, params, REPETITIONS)
    }

    /// Sends a request, and repeats it after up to `repetitions` lost replies.
    pub(super) fn call<T: DeserializeOwned>(
        &self,
        method: &'static str,
        params: Value,
        repetitions: u32,
    ) -> Result<T> {
        let result = self.request(method, params, repetitions)?;
        let invalid =
            |_| Error::Unreachable(format!("{} gave an invalid reply to {method}", self.url));
        serde_json::from_str(result.get()).map_err(invalid)
    }

    fn request(
        &self,
        method: &'static str,
        params: Value,
        mut repetitions: u32,
    ) -> Result<Box<RawValue>> {
        let body = serde_json::to_vec(&Request::new(method, Id::Number(1), params));
        let body = body.expect("a JSON value can be serialized");
        let (started, mut pause) = (Instant::now(), FIRST_PAUSE);
        loop {
            let outcome = self.exchange(method, &body);
            let time_left = self.timeout.saturating_sub(started.elapsed());
            match outcome {
                Ok(result) => return Ok(result),
                Err(Failure::Permanent(error)) => return Err(error),
                Err(Failure::Lost(cause)) if repetitions == 0 || time_left.is_zero() => {
                    return Err(Error::Unreachable(cause));
                }
                Err(Failure::Lost(_)) => repetitions -= 1,
                Err(Failure::Throttled(asked)) if asked >= time_left => {
                    return Err(Error::Other(format!(
                        "{} refuses further requests (HTTP 429 or a rate limit): try again later, or pass another --rpc-url",
                        self.url
                    )));
                }
                Err(Failure::Throttled(asked)) => {
                    pause = pause.max(asked);
                    if pause.as_secs() >= 3 {
                        notice(format_args!(
                            "{} limits requests: waiting {} s",
                            self.url,
                            pause.as_secs()
                        ));
                    }
                }
            }
            // The random part keeps simultaneous commands from coming back together.
            sleep(pause.min(time_left).mul_f64(1.0 + fastrand::f64() / 4.0));
            pause = MAX_PAUSE.min(pause * 2);
        }
    }

    fn exchange(
        &self,
        method: &'static str,
        body: &[u8],
    ) -> std::result::Result<Box<RawValue>, Failure> {
        let reply = self.client.post(&self.url, body)?;
        if reply.status == 429 {
            return Err(Failure::Throttled(reply.retry_after.unwrap_or_default()));
        }
        let Ok(response) = serde_json::from_slice::<Response>(&reply.body) else {
            let cause = format!(
                "{} answered with HTTP status {}, and without JSON-RPC",
                self.url, reply.status
            );
            return Err(match reply.status {
                200 | 408 | 500.. => Failure::Lost(cause),
                _ => Failure::Permanent(Error::Unreachable(cause)),
            });
        };
        match response.payload {
            ResponsePayload::Success(result) => Ok(result),
            ResponsePayload::Failure(error) if is_rate_limit(method, &error) => {
                Err(Failure::Throttled(Duration::ZERO))
            }
            ResponsePayload::Failure(error) if error.message.contains("revert") => {
                let data = error.as_revert_data().unwrap_or_default();
                Err(Failure::Permanent(Error::Reverted { data, mined: None }))
            }
            ResponsePayload::Failure(error) => {
                let message = printable(&self.url.redact(&error.message));
                Err(Failure::Permanent(Error::Refused { method, message }))
            }
        }
    }

    pub(super) fn number(&self, method: &'static str, params: Value) -> Result<u64> {
        Ok(self.read::<U64>(method, params)?.to())
    }

    /// Returns the number of an account's transactions up to a block, given by its number or tag.
    pub(super) fn nonce(&self, account: Address, block: impl Serialize) -> Result<u64> {
        self.number("eth_getTransactionCount", json!([account, block]))
    }

    pub(super) fn header(&self, number: u64) -> Result<Option<Header>> {
        self.read("eth_getBlockByNumber", json!([U64::from(number), false]))
    }

    /// Returns the hash of block 0. Block 1 is asked first, because `anvil --state` shows another
    /// block 0 after a restart.
    pub(super) fn genesis(&self) -> Result<B256> {
        match self.header(1)? {
            Some(first) => Ok(first.parent_hash),
            None => Ok(self.header(0)?.map_or(B256::ZERO, |block| block.hash)),
        }
    }

    pub(super) fn head(&self, finality: Finality) -> Result<Header> {
        let tagged = |tag| self.read::<Option<Header>>("eth_getBlockByNumber", json!([tag, false]));
        let header = match finality {
            Finality::Latest => tagged("latest")?,
            Finality::Finalized => match tagged("finalized") {
                // A young chain has no final block yet.
                Ok(None) | Err(Error::Refused { .. }) => self.header(0)?,
                other => other?,
            },
        };
        header.ok_or(Error::Reorganised)
    }

    /// Returns whether a block is still part of the chain.
    pub(super) fn is_canonical(&self, block: BlockId) -> Result<bool> {
        Ok(self
            .header(block.number)?
            .is_some_and(|found| found.hash == block.hash))
    }

    pub(super) fn require_canonical(&self, block: BlockId) -> Result<()> {
        self.is_canonical(block)?
            .then_some(())
            .ok_or(Error::Reorganised)
    }

    pub(super) fn receipt(&self, hash: B256) -> Result<Option<MinedReceipt>> {
        self.read("eth_getTransactionReceipt", json!([hash]))
    }

    /// Fails if `to` is an address without code. A call of it would succeed, and lose its ether.
    pub(super) fn require_contract(&self, to: Option<Address>) -> Result<()> {
        match to {
            Some(to)
                if self
                    .read::<Bytes>("eth_getCode", json!([to, "latest"]))?
                    .is_empty() =>
            {
                Err(Error::NoContract(to))
            }
            _ => Ok(()),
        }
    }
}

impl From<http::Error> for Failure {
    fn from(error: http::Error) -> Self {
        if error.may_have_arrived() {
            Self::Lost(error.to_string())
        } else {
            Self::Permanent(Error::Unreachable(error.to_string()))
        }
    }
}

fn is_rate_limit(method: &str, error: &ErrorPayload) -> bool {
    // Providers use the code of "limit exceeded" also for a range with too many blocks or logs.
    let is_about_range =
        method == "eth_getLogs" && error.code == -32005 && !error.message.contains("rate");
    // alloy also counts this message, which stays for a block that was reorganised away.
    error.is_retry_err() && !is_about_range && error.message != "header not found"
}
