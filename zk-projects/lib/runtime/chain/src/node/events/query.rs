//! Queries for logs, in parts that the provider accepts.
//!
//! Providers have different limits, and report them in different ways. So a failure counts as "too
//! many blocks", unless a query of this size has worked before.

use std::ops::RangeInclusive;

use alloy_primitives::{Address, U64};
use serde_json::json;

use crate::node::answer::Answer;
use crate::node::progress;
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
    /// Returns the events that the provider shows for these blocks, in order. Some may be missing.
    pub(super) fn read(
        &mut self,
        rpc: &Rpc,
        contract: Address,
        blocks: RangeInclusive<u64>,
    ) -> Result<Vec<Event>> {
        let (start, end) = blocks.into_inner();
        let bar = progress::bar("reading events", end.saturating_sub(start));
        let mut events = Vec::new();

        let mut first = start;
        while first <= end {
            let span = self.next_span.min(end - first + 1);
            // Show no bar if a single query is enough.
            if first + span <= end {
                bar.set_position(first - start);
            }

            let Answer::Known(mut logs) = ask(rpc, contract, first, span)? else {
                self.note_failure(span);
                continue;
            };
            self.note_reply(span, logs.len());

            logs.sort_by_key(|log| (log.block_number, log.log_index));
            events.extend(logs.into_iter().map(Event::from));
            first += span;
        }

        Ok(events)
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
