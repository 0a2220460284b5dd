//! A linearizability checker for the history of one key. [`snapshot`] checks transactions for
//! snapshot isolation.
//!
//! # What it is
//!
//! A linearizability checker (Herlihy and Wing, "Linearizability", 1990). It uses the search of
//! Wing and Gong ("Testing and verifying concurrent objects", 1993) with Lowe's cache of visited
//! states ("Testing for linearizability", 2017). Linearizability is local: a history is
//! linearizable if the history of each key is, so keys are checked one by one (Horn and Kroening
//! call this P-compositionality, 2015).
//!
//! # What it guarantees
//!
//! [`Verdict::Linearizable`] and [`Verdict::Impossible`] are proofs: an order exists, or none
//! exists. If the search is given up, the result is [`Verdict::Inconclusive`], never a pass. An
//! operation with an unknown outcome may take effect at any time after its call, or never.
//!
//! # Limits
//!
//! All times must come from one monotonic clock; operations whose times are equal count as
//! concurrent. It supports only single operations on single keys, no transactions. In the worst
//! case, the time grows exponentially with the number of concurrent operations.
//!
//! # How it works
//!
//! ```text
//!   Set(1) |------------|             one order:   Set(1)  Get=1  Set(2)  Get=2
//!   Set(2)      |---------------|
//!   Get=1         |--|                Get=2 before Get=1 would need Set(1) after Set(2),
//!   Get=2                  |--|       and then no read could return 2 afterwards
//! ```
//!
//! The search removes one operation after another from the history. The next one is always an
//! operation that was called before the first remaining answer. If none of them fits, the search
//! puts back the last removed operation and tries another one.

mod events;
mod reduce;
mod search;
pub mod snapshot;

pub use search::search;

/// An operation on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Sets the key to this value.
    Set(i64),
    /// Removes the key.
    Delete,
    /// Adds one to the value. A missing value counts as 0.
    Increment,
    /// Reads the value.
    Get,
}

/// The answer to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The answer to [`Operation::Set`].
    Done,
    /// The answer to [`Operation::Get`]: the value, or `None` if there was none.
    Value(Option<i64>),
    /// The new value after [`Operation::Increment`], or the number of keys (0 or 1) that
    /// [`Operation::Delete`] removed.
    Number(i64),
}

/// One operation of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// The operation requested.
    pub operation: Operation,
    /// The time of the call, on a monotonic clock.
    pub called: u64,
    /// The time of the answer on the same clock, and the answer. `None` means that the outcome is
    /// unknown: the operation may take effect at any time after its call, or never. An
    /// operation that certainly had no effect must not be in the history.
    pub returned: Option<(u64, Response)>,
}

/// Result of a search for a linearization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An order exists that explains all answers.
    Linearizable,
    /// No order of the operations explains all answers.
    Impossible,
    /// The search was given up, so the answer is unknown.
    Inconclusive,
}

/// The value of a key.
type State = Option<i64>;

impl Operation {
    /// Returns the state after the operation, and its answer. A sum that does not fit in 64 bits
    /// wraps around.
    fn apply(self, state: State) -> (State, Response) {
        match self {
            Self::Set(value) => (Some(value), Response::Done),
            Self::Delete => (None, Response::Number(i64::from(state.is_some()))),
            Self::Increment => {
                let sum = state.unwrap_or(0).wrapping_add(1);
                (Some(sum), Response::Number(sum))
            }
            Self::Get => (state, Response::Value(state)),
        }
    }
}
