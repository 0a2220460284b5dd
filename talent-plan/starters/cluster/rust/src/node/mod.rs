//! Your node. Run `lesson` to see what it does not do yet.

use std::io;

use crate::{Options, StateMachine};

/// Runs a node with its files in the current directory. `machine` is the state before the first
/// entry. Keep this signature: your transactions will use it.
pub fn run(_id: u64, _options: &Options, _machine: impl StateMachine) -> io::Result<()> {
    todo!("listen, start Raft, and give it events in a loop")
}
