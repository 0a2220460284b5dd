//! Queries for logs, in parts that the provider accepts.
//!
//! Providers have different limits, and report them in different ways. So a failure counts as "too
//! many blocks", unless a query of this size has worked before.

use std::ops::RangeInclusive;
use std::thread::sleep;
use std::time::{Duration, Instant};

use alloy_primitives::{Address, U64};
use serde_json::json;

use crate::node::answer::Answer;
use crate::node::rpc::Rpc;
use crate::node::types::MinedLog;
use crate::{Error, Event, Result};

/// Number of blocks of the first query: enough for the blocks that are not final.
const FIRST_SPAN: u64 = 128;
/// Number of logs in one reply above which the next query asks for fewer blocks.
const MANY_LOGS: usize = 2000;
/// Number of replies after which a span that was refused is tried again.
const RETRY_SPAN_AFTER: u32 = 64;
/// Number of failures in a row after which a span that has worked counts as too large.
const MAX_FAILURES: u32 = 4;
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);

/// A reader of logs that learns the provider's limit. A *span* is the number of blocks in a query.
#[derive(Debug)]
pub(super) struct LogReader {
    next_span: u64,
    /// The largest span that has worked.
    accepted_span: u64,
    /// The last span that counted as too large; `u64::MAX` if there is none, or it has expired.
    refused_span: u64,
    replies_since_refusal: u32,
    failures_in_a_row: u32,
}

impl Default for LogReader {
    fn default() -> Self {
        Self {
            next_span: FIRST_SPAN,
            accepted_span: 0,
            refused_span: u64::MAX,
            replies_since_refusal: 0,
            failures_in_a_row: 0,
        }
    }
}

impl LogReader {
    /// Returns the logs that the provider shows for the last of these blocks, and for as many
    /// before it as one query allows. They are in order, but some may be missing.
    pub(super) fn read_newest(
        &mut self,
        rpc: &Rpc,
        contract: Address,
        blocks: RangeInclusive<u64>,
    ) -> Result<Vec<Event>> {
        let (oldest, last) = blocks.into_inner();
        let started = Instant::now();

        loop {
            let span = self.next_span.min(last - oldest + 1);
            match ask(rpc, contract, last + 1 - span, span) {
                Ok(Answer::Known(mut logs)) => {
                    self.note_reply(span, logs.len());
                    logs.sort_by_key(|log| (log.block_number, log.log_index));
                    return Ok(logs.into_iter().map(Event::from).collect());
                }
                Ok(Answer::NotYet(_)) => self.note_failure(span),
                // A short outage should not end a long read.
                Err(Error::Unreachable(_)) if started.elapsed() < rpc.patience() => {
                    sleep(OUTAGE_PAUSE);
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn note_failure(&mut self, span: u64) {
        self.failures_in_a_row += 1;
        if span > self.accepted_span || self.failures_in_a_row >= MAX_FAILURES {
            self.refused_span = span;
            self.replies_since_refusal = 0;
            self.next_span = span / 2;
        }
    }

    fn note_reply(&mut self, span: u64, logs: usize) {
        self.failures_in_a_row = 0;
        self.accepted_span = self.accepted_span.max(span);

        self.replies_since_refusal += 1;
        if self.replies_since_refusal >= RETRY_SPAN_AFTER {
            self.refused_span = u64::MAX;
        }

        if logs > MANY_LOGS {
            self.next_span = span.div_ceil(2);
        } else if span == self.next_span {
            // Double the span, but go at most halfway to the refused one: a binary search for the
            // provider's limit.
            self.next_span = (2 * span).min(span.midpoint(self.refused_span));
        }
    }
}

/// Asks for the logs of `span` blocks. For a single block, insists on an answer.
fn ask(rpc: &Rpc, contract: Address, first: u64, span: u64) -> Result<Answer<Vec<MinedLog>>> {
    let filter = json!([{
        "address": contract,
        "fromBlock": U64::from(first),
        "toBlock": U64::from(first + span - 1),
    }]);
    if span == 1 {
        return rpc.read("eth_getLogs", &filter).map(Answer::Known);
    }

    // A reply that is lost twice may be too slow or too long.
    let repetitions = 1;
    match rpc.call("eth_getLogs", filter, repetitions) {
        Err(error @ (Error::Refused { .. } | Error::Unreachable(_))) => Ok(Answer::not_yet(error)),
        answer => answer,
    }
}
