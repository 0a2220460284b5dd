//! Simplifies a history before the search: drops calls that cannot influence the result, limits the
//! time of unanswered writes, and finds values that no order can explain.

use std::collections::BTreeMap;

use crate::history::{Call, Operation, Response};

/// A simplified history.
#[derive(Debug)]
pub(super) struct Reduced {
    /// The calls that can influence the result of the search.
    pub(super) calls: Vec<Call>,
    /// True if each value is written by one [`Operation::Set`] and by nothing else.
    pub(super) values_are_unique: bool,
}

/// Simplifies a history. Returns `None` if an answer contains a value that was never written.
pub(super) fn reduce(calls: &[Call]) -> Option<Reduced> {
    let has_increments = calls
        .iter()
        .any(|call| call.operation == Operation::Increment);
    let mut writers: BTreeMap<i64, usize> = BTreeMap::new();
    for call in calls {
        if let Operation::Set(value) = call.operation {
            *writers.entry(value).or_default() += 1;
        }
    }
    let values_are_unique = !has_increments && writers.values().all(|&count| count == 1);

    let mut first_seen = BTreeMap::new();
    for (value, at) in calls.iter().filter_map(value_read) {
        if !has_increments && !writers.contains_key(&value) {
            return None;
        }
        let first = first_seen.entry(value).or_insert(at);
        *first = at.min(*first);
    }

    let relevant = calls.iter().filter(|call| {
        // A read without an answer says nothing about the state.
        call.returned.is_some() || call.operation != Operation::Get
    });
    let mut calls: Vec<_> = relevant.copied().collect();
    if values_are_unique {
        for call in &mut calls {
            end_at_first_read(call, &first_seen);
        }
    }
    Some(Reduced {
        calls,
        values_are_unique,
    })
}

/// Returns the value that a read found, and the time of the answer. `None` if the call is not a
/// read, has no answer, or found no value.
fn value_read(call: &Call) -> Option<(i64, u64)> {
    match (call.operation, call.returned) {
        (Operation::Get, Some((at, Response::Value(Some(value))))) => Some((value, at)),
        _ => None,
    }
}

/// Gives an unanswered write an end time: the time at which a read first returned its value. The
/// value must have no other writer.
fn end_at_first_read(call: &mut Call, first_seen: &BTreeMap<i64, u64>) {
    if let (Operation::Set(value), None) = (call.operation, call.returned)
        && let Some(&at) = first_seen.get(&value)
    {
        call.returned = Some((at, Response::Done));
    }
}
