//! The interface to the interpreter for scripts, which is in the crate `scripting`.

use std::time::Duration;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::error::{Outcome, refuse};
use crate::session::subcommand;
use crate::{Context, Result};

/// An interpreter for the commands of kind [`crate::CommandKind::Script`]. Unlike all other
/// commands, these may give different results on the same data.
pub trait Scripts {
    /// Executes one command like [`crate::execute`]. `args` begin with the command's name, and
    /// their number is already checked.
    ///
    /// # Errors
    /// Reading failed, or the stored data has an unknown format. The batch is then unchanged.
    fn execute(&self, args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Result<Reply>;

    /// Returns the time that scripts have taken since the last call. Call it after each request:
    /// all scripts between two calls share one time limit.
    fn end_request(&self) -> Duration;
}

pub(crate) fn run(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    if args[0].eq_ignore_ascii_case(b"SCRIPT") && args[1].eq_ignore_ascii_case(b"HELP") {
        return Ok(subcommand::help("SCRIPT"));
    }
    match context.scripts {
        Some(scripts) => Ok(scripts.execute(args, context, batch)?),
        None => refuse("ERR scripts are not available; nothing was done"),
    }
}
