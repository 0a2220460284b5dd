//! Finds the requests that are to blame for a history of one key that is not linearizable.

use simulation::history::{self, Call, Operation, Verdict};

/// The search for an order ends without a result after this many states.
pub(super) const SEARCH_STATES: usize = 100_000;
/// The number of the latest replies among which [`conflicts`] looks.
const RECENT_REPLIES: usize = 10;

/// A request, with what the servers have done with its copies.
#[derive(Clone, Copy)]
pub(super) struct Handled<'a> {
    pub call: Call,
    /// The times at which a leader got a copy.
    pub copies: &'a [u64],
    /// The number of different results that servers have replied.
    pub results: usize,
}

/// Returns the positions of the writes whose repeated execution explains the history, which was
/// linearizable until the request at `newest` got its reply. Returns none if that is in doubt.
///
/// Different results for one write are the best evidence. Without them, a write is blamed only if
/// no other one explains the history too.
pub(super) fn executed_twice(requests: &[Handled<'_>], newest: usize) -> Vec<usize> {
    let is_write = |request: &Handled<'_>| request.call.operation != Operation::Get;
    let mut repeated = Vec::from_iter(0..requests.len());
    repeated
        .retain(|&position| is_write(&requests[position]) && requests[position].copies.len() > 1);

    let explain = |positions: &[usize]| {
        let mut calls = Vec::from_iter(requests.iter().map(|request| request.call));
        for request in positions.iter().map(|&position| requests[position]) {
            let again = Call {
                returned: None,
                ..request.call
            };
            calls.extend(std::iter::repeat_n(again, request.results.max(2) - 1));
        }
        history::search(&calls, SEARCH_STATES) == Verdict::Linearizable
    };

    let mut proven = repeated.clone();
    proven.retain(|&position| requests[position].results > 1);
    if !proven.is_empty() && explain(&proven) {
        return proven;
    }

    // A write that began after the last copy follows it in the log. If its result was right, the
    // copy had no effect.
    let is_cleared = |position: usize| {
        let last_copy = requests[position].copies.last();
        let others = requests.iter().enumerate().filter(|(it, _)| *it != newest);
        let mut writes = others.map(|(_, other)| other).filter(|it| is_write(it));
        writes.any(|write| write.call.returned.is_some() && Some(&write.call.called) > last_copy)
    };
    repeated.retain(|&position| !is_cleared(position) && explain(&[position]));
    if repeated.len() > 1 {
        repeated.clear();
    }
    repeated
}

/// Returns the positions of the calls that conflict, in a history that was linearizable until the
/// call at `newest` got its reply.
///
/// These are that call, and each recent one without whose reply an order would exist. If several
/// later results each contradict the new one, no single reply is to blame. The last one that
/// arrived before the call began then stands for all of them.
pub(super) fn conflicts(calls: &[Call], newest: usize) -> Vec<usize> {
    let replied_at = |position: usize| calls[position].returned.map(|(at, _)| at);
    let mut others = Vec::from_iter((0..calls.len()).filter(|&position| position != newest));
    others.retain(|&position| replied_at(position).is_some());
    others.sort_by_key(|&position| replied_at(position));

    let is_to_blame = |position: &usize| {
        let mut without_reply = calls.to_vec();
        without_reply[*position].returned = None;
        history::search(&without_reply, SEARCH_STATES) == Verdict::Linearizable
    };
    let recent = others.iter().copied().rev().take(RECENT_REPLIES);
    let mut conflicts = Vec::from_iter(recent.filter(is_to_blame));

    let is_before = |position: &usize| replied_at(*position) < Some(calls[newest].called);
    let last_before = others.into_iter().rfind(is_before);
    let last_blamed = conflicts.first().and_then(|&position| replied_at(position));
    conflicts.extend(last_before.filter(|&position| replied_at(position) > last_blamed));

    conflicts.push(newest);
    conflicts.sort_unstable();
    conflicts
}

#[cfg(test)]
mod tests {
    use simulation::history::Response;

    use super::*;

    /// Returns calls that follow each other without overlapping, one every 10 ms.
    fn calls(history: &[(Operation, Response)]) -> Vec<Call> {
        let call = |(&(operation, response), start): (_, u64)| Call {
            operation,
            called: start,
            returned: Some((start + 5, response)),
        };
        history.iter().zip((0..).step_by(10)).map(call).collect()
    }

    /// Returns requests with one copy and one result each.
    fn handled(history: &[(Operation, Response)]) -> Vec<Handled<'static>> {
        let handled = |call| Handled {
            call,
            copies: &[0],
            results: 1,
        };
        calls(history).into_iter().map(handled).collect()
    }

    fn put(value: i64) -> (Operation, Response) {
        (Operation::Set(value), Response::Done)
    }

    fn get(value: i64) -> (Operation, Response) {
        (Operation::Get, Response::Value(Some(value)))
    }

    fn increment(result: i64) -> (Operation, Response) {
        (Operation::Increment, Response::Number(result))
    }

    #[test]
    fn stale_read_conflicts_with_its_source_and_the_last_write() {
        let calls = calls(&[put(1), put(2), put(3), put(4), get(2)]);

        assert_eq!(conflicts(&calls, 4), [1, 3, 4]);
    }

    #[test]
    fn gap_in_a_counter_conflicts_with_the_increment_before() {
        assert_eq!(conflicts(&calls(&[1, 2, 4].map(increment)), 2), [1, 2]);
    }

    #[test]
    fn increment_with_two_results_was_executed_twice() {
        let mut requests = handled(&[1, 2, 3, 5].map(increment));
        requests[0].copies = &[1, 27];
        requests[2].copies = &[21, 22];
        assert!(executed_twice(&requests, 3).is_empty());

        requests[0].results = 2;
        assert_eq!(executed_twice(&requests, 3), [0]);
    }

    #[test]
    fn put_is_blamed_only_if_its_copy_came_late() {
        let mut requests = handled(&[put(1), put(2), get(1)]);
        requests[0].copies = &[1, 2];
        assert!(executed_twice(&requests, 2).is_empty());

        requests[0].copies = &[1, 17];
        assert_eq!(executed_twice(&requests, 2), [0]);
    }
}
