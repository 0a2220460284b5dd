//! Your server of labs 2A to 2D. Run `lesson` to see what it does not do yet.

use crate::protocol::{Answer, Event};

/// One Raft server. Keep `Default` and the signature of `handle`: your cluster will use them.
#[derive(Default)]
pub struct Raft {}

impl Raft {
    /// Returns the answer to one event. `now` is the time in milliseconds.
    ///
    /// `fastrand::seed(seed)` and `fastrand::u64(300..600)` give repeatable random numbers.
    pub fn handle(&mut self, _now: u64, _event: Event) -> Answer {
        Answer::default()
    }
}
