//! The changes of the commands of one script or transaction.

use storage::{Batch, Op, Overlay, Reader};

use super::messages::is_message;
use crate::keyspace::op_bytes;

/// Collects the changes of several commands, so that each one can see those of the earlier ones.
/// It keeps all messages in order, but only the last change of each record.
pub struct StagedChanges<'a> {
    overlay: Overlay<'a>,
    messages: Vec<Op>,
    message_bytes: usize,
    /// True if a command has set [`Batch::frees_space`].
    frees_space: bool,
}

impl<'a> StagedChanges<'a> {
    /// Begins without changes on the data of `reader`.
    pub fn new(reader: &'a dyn Reader) -> Self {
        Self {
            overlay: Overlay::new(reader),
            messages: Vec::new(),
            message_bytes: 0,
            frees_space: false,
        }
    }

    /// Returns the data with all changes so far.
    pub fn reader(&self) -> &dyn Reader {
        &self.overlay
    }

    /// Takes the changes of one command, and leaves `batch` empty.
    pub fn take(&mut self, batch: &mut Batch) {
        for op in batch.ops() {
            if is_message(op) {
                self.message_bytes += op_bytes(op);
                self.messages.push(op.clone());
            } else {
                self.overlay.apply(std::slice::from_ref(op));
            }
        }

        self.frees_space |= batch.frees_space();
        batch.clear();
    }

    /// Returns the number of changes and messages.
    pub fn count(&self) -> usize {
        self.overlay.changes().count() + self.messages.len()
    }

    /// Returns the size of the changed keys, their values and the messages, in bytes.
    pub fn bytes(&self) -> usize {
        self.overlay.changes().bytes() + self.message_bytes
    }

    /// Appends the changes and the messages to `batch`.
    pub fn append_to(self, batch: &mut Batch) {
        batch.set_frees_space(batch.frees_space() || self.frees_space);
        batch.extend(self.overlay.into_changes().into_ops());
        batch.extend(self.messages);
    }
}
