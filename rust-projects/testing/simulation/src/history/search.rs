//! The search for an order that explains a history.

use std::collections::{HashMap, HashSet};

use crate::history::events::{END, Event, Events};
use crate::history::reduce::{Reduced, reduce};
use crate::history::{Call, Operation, Response, State, Verdict};

/// Searches for an order that explains these calls on a key that is missing at first. Gives up
/// after `max_states` states. The calls may be in any order.
///
/// A state is the set of operations that have taken effect, and the value after them. It takes one
/// bit for each call and about fifty bytes.
#[must_use]
pub fn search(calls: &[Call], max_states: usize) -> Verdict {
    let Some(reduced) = reduce(calls) else {
        return Verdict::Impossible;
    };
    Search::new(reduced).run(max_states)
}

/// Kinds of unanswered operations that are interchangeable. The search only needs to try the
/// earliest one of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interchangeable {
    Increment,
    Delete,
    /// A write of a value that no operation reads.
    Set,
}

/// An operation that the search has already ordered.
#[derive(Debug)]
struct Taken {
    number: usize,
    before: State,
    /// True if backtracking need not try alternatives to this operation.
    only_choice: bool,
}

struct Search {
    calls: Vec<Call>,
    interchangeable: Vec<Option<Interchangeable>>,
    /// For each value, the number of reads that returned it and are not in the order yet. Empty if
    /// a value may have several writers.
    reads_left: HashMap<i64, usize>,
    events: Events,
    /// One bit for each call, set while the call is in the order.
    done: Vec<u64>,
    state: State,
    /// The visited pairs of `done` and `state`.
    visited: HashSet<(Box<[u64]>, State)>,
    stack: Vec<Taken>,
}

/// The next step of the search.
enum Next {
    Take(Taken),
    GoBack,
}

impl Search {
    fn new(reduced: Reduced) -> Self {
        let Reduced {
            calls,
            values_are_unique,
        } = reduced;
        let mut reads_left = HashMap::new();
        for call in &calls {
            if let Some((_, Response::Value(Some(value)))) = call.returned {
                *reads_left.entry(value).or_default() += 1;
            }
        }

        let interchangeable = calls.iter().map(|call| match call.operation {
            _ if call.returned.is_some() => None,
            Operation::Increment => Some(Interchangeable::Increment),
            Operation::Delete => Some(Interchangeable::Delete),
            // If values are unique, no read returned this value: `reduce` has added an answer to
            // each unanswered write whose value was read.
            Operation::Set(_) if values_are_unique => Some(Interchangeable::Set),
            Operation::Set(_) | Operation::Get => None,
        });
        let interchangeable = interchangeable.collect();
        if !values_are_unique {
            reads_left.clear();
        }

        Self {
            events: Events::new(&calls),
            done: vec![0; calls.len().div_ceil(64)],
            state: None,
            visited: HashSet::new(),
            stack: Vec::new(),
            interchangeable,
            reads_left,
            calls,
        }
    }

    /// Searches depth first: extends the order by one operation, and backtracks if none fits.
    fn run(mut self, max_states: usize) -> Verdict {
        let mut next = self
            .matching_read()
            .unwrap_or_else(|| self.next_unvisited(END));
        loop {
            match next {
                Next::Take(taken) => {
                    self.take(taken);
                    if self.events.all_answered_are_taken() {
                        return Verdict::Linearizable;
                    }
                    if self.visited.len() > max_states {
                        return Verdict::Inconclusive;
                    }
                    next = self
                        .matching_read()
                        .unwrap_or_else(|| self.next_unvisited(END));
                }
                Next::GoBack => {
                    let Some(taken) = self.put_back() else {
                        return if self.events.all_answered_are_taken() {
                            Verdict::Linearizable
                        } else {
                            Verdict::Impossible
                        };
                    };
                    next = if taken.only_choice {
                        Next::GoBack
                    } else {
                        self.next_unvisited(self.events.call_of(taken.number))
                    };
                }
            }
        }
    }

    /// Returns a read that can come next and that returned the current value. Choosing it is always
    /// safe, because it changes nothing.
    fn matching_read(&self) -> Option<Next> {
        self.candidates(END)
            .find(|&number| {
                let call = &self.calls[number];
                call.operation == Operation::Get
                    && call.returned.map(|(_, response)| response)
                        == Some(Response::Value(self.state))
            })
            .map(|number| {
                Next::Take(Taken {
                    number,
                    before: self.state,
                    only_choice: true,
                })
            })
    }

    /// Returns the first candidate after node `start` that leads to an unvisited state, or
    /// [`Next::GoBack`].
    fn next_unvisited(&mut self, start: usize) -> Next {
        let candidates: Vec<_> = self.candidates(start).collect();
        for number in candidates {
            if let Some(state) = self.state_after(number) {
                let mut done = self.done.clone();
                done[number / 64] |= 1 << (number % 64);
                // Two orders of the same operations that end in the same value have the same
                // continuations, so only the first one is searched.
                if self.visited.insert((done.into(), state)) {
                    return Next::Take(Taken {
                        number,
                        before: self.state,
                        only_choice: false,
                    });
                }
            }
        }
        Next::GoBack
    }

    /// Returns the operations that can come next: those that start before any remaining operation
    /// returns. Skips the list of events up to and including position `start`.
    fn candidates(&self, start: usize) -> impl Iterator<Item = usize> {
        let mut node = start;
        std::iter::from_fn(move || {
            node = self.events.after(node);
            if node == END {
                return None;
            }
            match self.events.at(node) {
                Event::Called(number) => Some(number),
                Event::Returned(_) => None,
            }
        })
    }

    /// Returns the state after an operation, or `None` if the operation cannot come next or cannot
    /// lead to a solution.
    fn state_after(&self, number: usize) -> Option<State> {
        let call = &self.calls[number];
        let (state, response) = call.operation.apply(self.state);
        if call.returned.is_some_and(|(_, answer)| answer != response) {
            return None;
        }
        if state != self.state && self.is_still_read() {
            return None;
        }

        match self.interchangeable[number] {
            Some(kind) if !self.is_worth_trying(kind, number) => None,
            _ => Some(state),
        }
    }

    /// Returns true if a remaining read needs the current value, so the search must not overwrite
    /// it yet. Applies only if all written values are unique.
    fn is_still_read(&self) -> bool {
        let left = self.state.and_then(|value| self.reads_left.get(&value));
        left.is_some_and(|&left| left > 0)
    }

    /// Returns true if this unanswered operation is worth trying next: it has a visible effect, and
    /// it is the earliest candidate of its kind.
    fn is_worth_trying(&self, kind: Interchangeable, number: usize) -> bool {
        let changes_something = match kind {
            Interchangeable::Increment => true,
            Interchangeable::Delete => self.state.is_some(),
            // No operation reads the written value. The write only matters because a later delete
            // can report that the key existed.
            Interchangeable::Set => self.state.is_none(),
        };
        let mut earlier = self.candidates(END).take_while(|&other| other != number);
        changes_something && !earlier.any(|other| self.interchangeable[other] == Some(kind))
    }

    fn take(&mut self, taken: Taken) {
        let number = taken.number;
        let (state, _) = self.calls[number].operation.apply(self.state);
        self.state = state;
        self.done[number / 64] |= 1 << (number % 64);
        self.count_read(number, |left| *left -= 1);
        self.events.take(number);
        self.stack.push(taken);
    }

    fn put_back(&mut self) -> Option<Taken> {
        let taken = self.stack.pop()?;
        let number = taken.number;
        self.state = taken.before;
        self.done[number / 64] &= !(1 << (number % 64));
        self.count_read(number, |left| *left += 1);
        self.events.put_back(number);
        Some(taken)
    }

    fn count_read(&mut self, number: usize, change: impl FnOnce(&mut usize)) {
        if let Some((_, Response::Value(Some(value)))) = self.calls[number].returned
            && let Some(left) = self.reads_left.get_mut(&value)
        {
            change(left);
        }
    }
}
