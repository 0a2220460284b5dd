//! The operations that clients have sent, and the checks of their outcomes against the final data.
//!
//! Transfers and pushes store their unique IDs, so the data shows how often each took effect.

use std::collections::{HashMap, HashSet};

pub(crate) const ACCOUNTS: usize = 16;
pub(crate) const COUNTERS: usize = 4;
/// The counter that clients increment with WATCH instead of INCR.
pub(crate) const WATCHED_COUNTER: usize = COUNTERS - 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Moves one unit between accounts, and stores a receipt.
    Transfer {
        from: usize,
        to: usize,
    },
    /// Reads all accounts.
    Audit,
    Increment {
        counter: usize,
    },
    Push,
    /// Moves the oldest item of the queue to the list of finished items.
    Pop,
    /// Moves a member of the large sorted set, and stores a receipt.
    Rescore,
    /// Reads the large sorted set in both directions.
    Scan,
}

impl Operation {
    pub(crate) const KINDS: usize = 8;

    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Transfer { .. } => "transfer",
            Self::Audit => "audit",
            Self::Increment {
                counter: WATCHED_COUNTER,
            } => "watch",
            Self::Increment { .. } => "increment",
            Self::Push => "push",
            Self::Pop => "pop",
            Self::Rescore => "rescore",
            Self::Scan => "scan",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The operation must not have had an effect, for this reason.
    Rejected(&'static str),
    /// The operation may have taken effect once.
    Unknown,
    /// The reply is wrong in every history.
    Invalid(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) operation: Operation,
    /// The time on a logical clock, which is also the operation's ID.
    pub(crate) called: u64,
    pub(crate) returned: u64,
    /// The new value of a counter, the popped ID, or the sum of the accounts.
    pub(crate) outcome: Result<i64, Failure>,
}

/// A snapshot of the data after the last operation. Lists of IDs begin with the oldest.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) accounts: Vec<i64>,
    pub(crate) counters: Vec<i64>,
    pub(crate) finished: Vec<i64>,
    pub(crate) queue: Vec<i64>,
    pub(crate) receipts: Vec<i64>,
}

/// Describes the first violation that each check finds.
pub(crate) fn check(events: &[Event], data: &Data) -> Vec<String> {
    let checks = [
        check_replies,
        check_effects,
        check_counters,
        check_pops,
        check_order,
    ];
    checks
        .iter()
        .filter_map(|check| check(events, data).err())
        .collect()
}

/// Checks that a forward and a reverse scan have both returned each of `0..members` once.
pub(crate) fn check_scans(
    mut forward: Vec<i64>,
    reverse: &[i64],
    members: i64,
) -> Result<(), Failure> {
    let is_mirrored = forward.iter().eq(reverse.iter().rev());
    forward.sort_unstable();
    if is_mirrored && forward.iter().copied().eq(0..members) {
        return Ok(());
    }
    let lengths = [forward.len(), reverse.len()];
    Err(Failure::Invalid(format!(
        "the scans differ or miss a member; they have {lengths:?} of {members}"
    )))
}

fn check_replies(events: &[Event], _: &Data) -> Result<(), String> {
    let invalid = events.iter().find(|event| match &event.outcome {
        Ok(sum) => event.operation == Operation::Audit && *sum != 0,
        Err(failure) => matches!(failure, Failure::Invalid(_)),
    });
    invalid.map_or(Ok(()), |event| Err(format!("invalid reply: {event:?}")))
}

fn check_effects(events: &[Event], data: &Data) -> Result<(), String> {
    let mut effects = HashMap::<u64, i64>::new();
    for id in data
        .receipts
        .iter()
        .chain(&data.finished)
        .chain(&data.queue)
    {
        *effects.entry(id.cast_unsigned()).or_default() += 1;
    }

    let mut accounts = vec![0; data.accounts.len()];
    for event in events {
        let (Operation::Transfer { .. } | Operation::Push | Operation::Rescore) = event.operation
        else {
            continue;
        };
        let count = effects.remove(&event.called).unwrap_or(0);
        let allowed = match event.outcome {
            Ok(_) => 1..=1,
            Err(Failure::Rejected(_)) => 0..=0,
            Err(_) => 0..=1,
        };
        if !allowed.contains(&count) {
            return Err(format!("{event:?} took effect {count} times"));
        }
        if let Operation::Transfer { from, to } = event.operation {
            accounts[from] -= count;
            accounts[to] += count;
        }
    }

    if let Some(id) = effects.keys().next() {
        return Err(format!("the stored ID {id} was never sent"));
    }
    if accounts != data.accounts {
        return Err(format!(
            "the balances are {:?}, but the receipts add up to {accounts:?}",
            data.accounts
        ));
    }
    Ok(())
}

/// Checks each counter. Its values reveal the order of the increments, so this needs no search.
fn check_counters(events: &[Event], data: &Data) -> Result<(), String> {
    for (counter, &total) in data.counters.iter().enumerate() {
        let increments = events
            .iter()
            .filter(|event| event.operation == Operation::Increment { counter });
        let unknown = increments
            .clone()
            .filter(|event| event.outcome == Err(Failure::Unknown))
            .count();
        let mut acknowledged = Vec::from_iter(
            increments.filter_map(|event| Some((*event.outcome.as_ref().ok()?, event))),
        );
        let count = acknowledged.len();
        if !(count..=count + unknown).contains(&(total as usize)) {
            return Err(format!(
                "counter {counter} is {total} after {count} acknowledged and {unknown} unknown increments"
            ));
        }

        acknowledged.sort_by_key(|(value, _)| *value);
        let mut previous = 0;
        let mut latest_call = 0;
        for (value, event) in acknowledged {
            if value <= previous || value > total || event.returned < latest_call {
                return Err(format!(
                    "counter {counter} is not linearizable at {event:?}"
                ));
            }
            previous = value;
            latest_call = latest_call.max(event.called);
        }
    }
    Ok(())
}

fn check_pops(events: &[Event], data: &Data) -> Result<(), String> {
    let mut unclaimed: HashSet<_> = data.finished.iter().collect();
    let mut unknown = 0;
    for event in events
        .iter()
        .filter(|event| event.operation == Operation::Pop)
    {
        match &event.outcome {
            Ok(id) if !unclaimed.remove(id) => {
                return Err(format!("{event:?} was lost, or repeats another pop"));
            }
            Err(Failure::Unknown) => unknown += 1,
            _ => {}
        }
    }

    if unclaimed.len() > unknown {
        return Err(format!(
            "the items {unclaimed:?} were popped but not delivered"
        ));
    }
    Ok(())
}

/// Checks that the queue is FIFO: no item is behind one whose push began after its own had ended.
fn check_order(events: &[Event], data: &Data) -> Result<(), String> {
    let acknowledged = events.iter().filter(|event| event.outcome.is_ok());
    let returned: HashMap<_, _> = acknowledged
        .map(|event| (event.called, event.returned))
        .collect();
    let mut latest = 0;
    for id in data
        .finished
        .iter()
        .chain(&data.queue)
        .map(|id| id.cast_unsigned())
    {
        if returned.get(&id).is_some_and(|&at| at < latest) {
            return Err(format!(
                "item {latest} has overtaken item {id} in the queue"
            ));
        }
        latest = latest.max(id);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUSY: Result<i64, Failure> = Err(Failure::Rejected("BUSY"));

    /// Checks a correct history after `change`. The ID of an event is ten times its index.
    fn findings(change: impl FnOnce(&mut [Event], &mut Data)) -> String {
        let steps = [
            (Operation::Transfer { from: 0, to: 1 }, Ok(0)),
            (Operation::Increment { counter: 0 }, Ok(1)),
            (Operation::Increment { counter: 0 }, Ok(2)),
            (Operation::Push, Ok(0)),
            (Operation::Push, Ok(0)),
            (Operation::Push, Ok(0)),
            (Operation::Pop, Ok(30)),
            (Operation::Audit, Ok(0)),
            (Operation::Pop, BUSY),
            (Operation::Push, BUSY),
        ];
        let mut events =
            Vec::from_iter((0..).zip(steps).map(|(index, (operation, outcome))| Event {
                operation,
                called: index * 10,
                returned: index * 10 + 1,
                outcome,
            }));
        let mut data = Data {
            accounts: vec![-1, 1],
            counters: vec![2],
            finished: vec![30],
            queue: vec![40, 50],
            receipts: vec![0],
        };
        change(&mut events, &mut data);
        check(&events, &data).concat()
    }

    #[test]
    fn unknown_outcome_may_or_may_not_take_effect() {
        assert_eq!(findings(|_, _| ()), "");
        for index in 0..10 {
            assert_eq!(
                findings(|events, _| events[index].outcome = Err(Failure::Unknown)),
                ""
            );
        }
    }

    #[test]
    fn effect_of_a_rejected_write_is_found() {
        for index in 0..7 {
            assert_ne!(findings(|events, _| events[index].outcome = BUSY), "");
        }
    }

    #[test]
    fn lost_doubled_and_partial_writes_are_found() {
        assert!(findings(|_, data| data.receipts.clear()).contains("0 times"));
        assert!(findings(|_, data| data.queue.push(50)).contains("2 times"));
        assert!(findings(|_, data| data.queue.push(55)).contains("never sent"));
        assert!(findings(|_, data| data.queue.reverse()).contains("overtaken"));
        assert!(findings(|_, data| data.accounts.fill(0)).contains("balances"));
        assert!(findings(|_, data| data.counters[0] = 1).contains("counter 0"));
        assert!(findings(|_, data| data.counters[0] = 3).contains("counter 0"));
    }

    #[test]
    fn wrong_replies_are_found() {
        assert!(findings(|events, _| events[2].outcome = Ok(1)).contains("counter 0"));
        assert!(findings(|events, _| events[7].outcome = Ok(1)).contains("invalid"));
        assert!(findings(|events, _| events[8].outcome = Ok(30)).contains("repeats"));

        assert!(check_scans(vec![1, 0], &[0, 1], 2).is_ok());
        assert!(check_scans(vec![1, 0], &[1, 0], 2).is_err());
        assert!(check_scans(vec![1, 1], &[1, 1], 2).is_err());
    }
}
