//! The requests for a blocking command such as BLPOP. None of them waits: the connection does.

use commands::{Context, Result, waiting};
use resp::Reply;
use storage::Batch;

use crate::request::Call;

/// A request for a blocking command, other than its first attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Reads the ids for which the `$` of XREAD stand.
    LastIds,
    /// Makes the first attempt as a read. If it would write, the reply is `OK`.
    Probe,
    /// The same for a retry.
    RetryProbe,
    /// Makes another attempt, after an awaited key has changed.
    Retry,
}

impl Stage {
    pub(crate) const ALL: [Self; 4] = [Self::LastIds, Self::Probe, Self::RetryProbe, Self::Retry];

    pub(crate) fn run(
        self,
        call: &Call,
        context: &Context<'_>,
        batch: &mut Batch,
    ) -> Result<Reply> {
        let command = call.command();
        let mut discarded = Batch::new();
        let reply = match self {
            Self::LastIds => waiting::last_ids(&command, context),
            Self::Probe => commands::execute(&command, context, &mut discarded),
            Self::RetryProbe => waiting::retry(&command, context, &mut discarded),
            Self::Retry => waiting::retry(&command, context, batch),
        }?;

        // A probe that has produced changes only reports that the command would succeed.
        Ok(if discarded.is_empty() {
            reply
        } else {
            Reply::OK
        })
    }
}
