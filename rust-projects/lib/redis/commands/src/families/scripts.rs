//! Passes the commands about scripts to the interpreter, which is in the crate `scripting`.

use bytes::Bytes;
use storage::Batch;

use crate::Context;
use crate::error::{Outcome, refuse};
use crate::parse::subcommand;

pub(crate) fn run(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Outcome {
    if args[0].eq_ignore_ascii_case(b"SCRIPT") && args[1].eq_ignore_ascii_case(b"HELP") {
        return Ok(subcommand::help("SCRIPT"));
    }
    match context.scripts {
        Some(scripts) => Ok(scripts.execute(args, context, batch)?),
        None => refuse("ERR scripts are not available; nothing was done"),
    }
}
