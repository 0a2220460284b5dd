//! The leader's pending state: the state that the state machine will have after the whole log.
//!
//! ```text
//!   log      1  2  3  4  5  6  7 | 8
//!            '-applied-' '-not-'   '- the next effects are computed from engine + changes
//!              engine    changes
//! ```
//!
//! A leader never removes entries from its log, and an entry is committed only together with all
//! entries before it (Raft paper, section 5.3). So every server applies new effects to exactly the
//! state from which they were computed, even if the entries before them are of earlier terms.
//!
//! The pending state is only a cache of the log. The leader drops it whenever effects do not get
//! into the log, and then reads the entries again.

use std::collections::VecDeque;

use raft::{Core, Index};
use storage::{Batch, Overlay, PendingChanges};

use crate::client::Client;
use crate::format::record::{Body, Record, Source};
use crate::state::apply_state::ApplyState;
use crate::state::error::{StateMachineError, malformed};
use crate::state::machine::StateMachine;

/// The difference between the applied state and the state after the whole log.
#[derive(Debug)]
pub(crate) struct PendingState {
    /// The changes of all entries that are not applied. Those of the latest applied entries may
    /// be included too: repeating them gives the same state.
    pub(crate) changes: PendingChanges,
    /// The time and the sessions after the whole log.
    pub(crate) state: ApplyState,
    /// The last entry that was read from the log. Once it is applied, the leader reads the log
    /// again, to free the applied changes. So it reads each entry at most once.
    pub(crate) read_up_to: Index,
    /// The latest requests of this server's clients that it has logged completely, in this term.
    pub(crate) completed: VecDeque<Client>,
}

impl PendingState {
    pub(crate) fn read(core: &Core, machine: &StateMachine) -> Result<Self, StateMachineError> {
        let Replayed { state, batch } = replay(core, machine)?;

        let mut overlay = Overlay::new(machine.engine().latest());
        overlay.apply(batch.ops());
        Ok(Self {
            changes: overlay.into_changes(),
            state,
            read_up_to: core.last().index,
            completed: VecDeque::new(),
        })
    }
}

/// The effect of the log entries that are not applied yet.
pub(crate) struct Replayed {
    /// The time and the sessions after the whole log.
    pub(crate) state: ApplyState,
    /// The application's changes in these entries.
    pub(crate) batch: Batch,
}

/// Reads the log entries that the state machine has not applied yet.
pub(crate) fn replay(core: &Core, machine: &StateMachine) -> Result<Replayed, StateMachineError> {
    let mut state = machine.apply_state.clone();
    let mut batch = Batch::new();

    let entries = core.entries().rev();
    let unapplied: Vec<_> = entries
        .take_while(|entry| entry.id.index > state.applied.index)
        .collect();

    for record in unapplied.into_iter().rev().filter_map(Record::from_entry) {
        let record = record.map_err(malformed("log entry"))?;
        state.advance(&record);
        if let Body::Write(Source::Request(_) | Source::Maintenance, effects) = record.body {
            batch.extend(effects.batch);
        }
    }
    Ok(Replayed { state, batch })
}
