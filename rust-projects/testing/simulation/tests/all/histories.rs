//! Tests of the search with short histories: some that a linearizable store can produce, and some
//! that it cannot.
//!
//! `set(7, 1, 2)` writes 7, is called at time 1 and returns at time 2. For `get`, `delete` and
//! `increment`, the first number is the reply.

use simulation::history::{Call, Operation, Response, Verdict, search};

const MAX_STATES: usize = 100_000;

fn call(operation: Operation, called: u64, returned: Option<(u64, Response)>) -> Call {
    Call {
        operation,
        called,
        returned,
    }
}

fn set(value: i64, called: u64, returned: u64) -> Call {
    call(
        Operation::Set(value),
        called,
        Some((returned, Response::Done)),
    )
}

fn get(value: impl Into<Option<i64>>, called: u64, returned: u64) -> Call {
    let told = Response::Value(value.into());
    call(Operation::Get, called, Some((returned, told)))
}

fn delete(number: i64, called: u64, returned: u64) -> Call {
    call(
        Operation::Delete,
        called,
        Some((returned, Response::Number(number))),
    )
}

fn increment(number: i64, called: u64, returned: u64) -> Call {
    call(
        Operation::Increment,
        called,
        Some((returned, Response::Number(number))),
    )
}

fn unknown(operation: Operation, called: u64) -> Call {
    call(operation, called, None)
}

#[track_caller]
fn assert_linearizable(calls: &[Call]) {
    assert_eq!(search(calls, MAX_STATES), Verdict::Linearizable);
}

#[track_caller]
fn assert_impossible(calls: &[Call]) {
    assert_eq!(search(calls, MAX_STATES), Verdict::Impossible);
}

#[test]
fn empty_history_is_linearizable() {
    assert_linearizable(&[]);
    assert_linearizable(&[unknown(Operation::Get, 1)]);
    assert_linearizable(&[unknown(Operation::Set(1), 1)]);
}

#[test]
fn a_read_after_an_acknowledged_write_must_see_it() {
    assert_linearizable(&[set(7, 1, 2), get(7, 3, 4)]);
    assert_impossible(&[set(7, 1, 2), get(None, 3, 4)]);
}

#[test]
fn reads_during_a_write_never_go_back_to_the_old_value() {
    let reads = |first: Option<i64>, second: Option<i64>| {
        [set(7, 1, 9), get(first, 2, 3), get(second, 4, 5)]
    };
    assert_linearizable(&reads(None, None));
    assert_linearizable(&reads(None, Some(7)));
    assert_linearizable(&reads(Some(7), Some(7)));
    assert_impossible(&reads(Some(7), None));
}

#[test]
fn stale_read_is_detected() {
    let writes = [set(1, 1, 2), set(2, 3, 4)];
    assert_linearizable(&[writes[0], writes[1], get(2, 5, 6)]);
    assert_impossible(&[writes[0], writes[1], get(1, 5, 6)]);
}

#[test]
fn lost_write_is_detected_among_concurrent_writes() {
    // One of the two writes was the last one, and no operation removes the key.
    let writes = [set(1, 1, 5), set(2, 2, 6)];
    assert_linearizable(&[writes[0], writes[1], get(1, 7, 8)]);
    assert_linearizable(&[writes[0], writes[1], get(2, 7, 8)]);
    assert_impossible(&[writes[0], writes[1], get(None, 7, 8)]);
}

#[test]
fn concurrent_writes_have_one_order_for_all_readers() {
    let writes = [set(1, 1, 5), set(2, 2, 6)];
    assert_impossible(&[writes[0], writes[1], get(1, 7, 8), get(2, 9, 10)]);
}

#[test]
fn read_of_an_unwritten_value_is_detected() {
    assert_impossible(&[set(1, 1, 2), get(3, 3, 4)]);
    assert_impossible(&[get(3, 3, 4)]);
}

#[test]
fn read_of_a_value_before_its_write_began_is_detected() {
    assert_impossible(&[get(1, 1, 2), set(1, 3, 4)]);
    assert_impossible(&[get(1, 1, 2), unknown(Operation::Set(1), 3)]);
}

#[test]
fn operations_with_equal_times_are_concurrent() {
    assert_linearizable(&[set(1, 1, 2), get(None, 2, 3)]);
}

#[test]
fn unanswered_write_may_take_effect_late_or_never() {
    let lost = unknown(Operation::Set(7), 1);
    assert_linearizable(&[lost, get(None, 3, 4), get(7, 5, 6)]);
    assert_linearizable(&[lost, get(None, 3, 4)]);
    assert_impossible(&[lost, get(7, 3, 4), get(None, 5, 6)]);
}

#[test]
fn unanswered_write_takes_effect_at_most_once() {
    let lost = unknown(Operation::Set(7), 1);
    assert_linearizable(&[lost, set(8, 2, 3), get(8, 4, 5), get(7, 6, 7)]);
    assert_impossible(&[lost, set(8, 2, 3), get(7, 4, 5), set(9, 6, 7), get(7, 8, 9)]);
}

#[test]
fn delete_reports_whether_the_key_existed() {
    assert_linearizable(&[set(1, 1, 2), delete(1, 3, 4), get(None, 5, 6)]);
    assert_linearizable(&[delete(0, 1, 2), set(1, 3, 4)]);
    assert_impossible(&[set(1, 1, 2), delete(0, 3, 4)]);
    assert_impossible(&[delete(1, 1, 2)]);
    assert_impossible(&[set(1, 1, 2), delete(1, 3, 4), get(1, 5, 6)]);
}

#[test]
fn unanswered_delete_takes_effect_only_after_its_call() {
    let lost = |at| unknown(Operation::Delete, at);
    assert_linearizable(&[set(1, 1, 2), lost(3), get(1, 4, 5), get(None, 6, 7)]);
    assert_impossible(&[set(1, 1, 2), get(None, 4, 5), lost(6)]);
    assert_impossible(&[set(1, 1, 2), lost(3), get(None, 4, 5), get(1, 6, 7)]);
}

#[test]
fn delete_may_find_the_value_of_an_unanswered_write() {
    let lost = unknown(Operation::Set(7), 1);
    assert_linearizable(&[lost, delete(1, 2, 3)]);
    assert_impossible(&[lost, delete(1, 2, 3), delete(1, 4, 5)]);
    assert_linearizable(&[lost, lost_set(8), delete(1, 2, 3), delete(1, 4, 5)]);
}

fn lost_set(value: i64) -> Call {
    unknown(Operation::Set(value), 1)
}

#[test]
fn lost_or_repeated_increment_is_detected() {
    assert_linearizable(&[increment(1, 1, 2), increment(2, 3, 4)]);
    assert_impossible(&[increment(1, 1, 2), increment(3, 3, 4)]);
    assert_impossible(&[increment(1, 1, 2), increment(1, 3, 4)]);
}

#[test]
fn unanswered_increment_takes_effect_at_most_once() {
    let lost = unknown(Operation::Increment, 1);
    assert_linearizable(&[lost, lost, get(None, 3, 4), get(1, 5, 6), get(2, 7, 8)]);
    assert_impossible(&[lost, lost, get(1, 3, 4), get(3, 5, 6)]);
    assert_impossible(&[get(1, 1, 2), unknown(Operation::Increment, 3)]);
}

#[test]
fn history_may_mix_writes_and_increments_of_one_key() {
    assert_linearizable(&[set(1, 1, 2), increment(2, 3, 4), set(1, 5, 6), get(1, 7, 8)]);
    assert_impossible(&[set(1, 1, 2), increment(2, 3, 4), get(1, 5, 6)]);
}

#[test]
fn verdict_does_not_depend_on_the_order_of_the_call_list() {
    assert_linearizable(&[get(7, 3, 4), set(7, 1, 2)]);
    assert_impossible(&[get(None, 3, 4), set(7, 1, 2)]);
}

#[test]
fn check_that_needs_too_many_search_states_is_inconclusive() {
    // The last two reads contradict each other, but only a search of all orders of the writes can
    // prove it.
    let mut calls: Vec<_> = (0..30).map(|value| set(value, 1, 100)).collect();
    calls.extend((0..30).map(|value| get(value, 1, 100)));
    calls.extend([get(0, 101, 102), get(1, 103, 104)]);
    assert_eq!(search(&calls, 1000), Verdict::Inconclusive);
}

/// A history of a thousand operations on one key, of which about seven run at the same time. A
/// tenth of the operations have an unknown outcome.
#[test]
fn long_history_is_checked_with_few_search_states() {
    let mut calls = Vec::new();
    let mut state = None;
    for number in 0..1000_i64 {
        let at = number.unsigned_abs() * 10;
        let from = at.saturating_sub(35);
        let to = at + 35;
        let is_lost = number % 10 == 3;
        match number % 2 {
            0 => calls.push(get(state, from, to)),
            _ if is_lost => calls.push(unknown(Operation::Set(number), from)),
            _ => calls.push(set(number, from, to)),
        }
        // Half of the operations without an answer take effect.
        if number % 2 == 1 && (!is_lost || number % 20 == 3) {
            state = Some(number);
        }
    }
    assert_eq!(search(&calls, 5000), Verdict::Linearizable);
    calls.push(get(1, 20_000, 20_001));
    assert_eq!(search(&calls, 5000), Verdict::Impossible);
}
