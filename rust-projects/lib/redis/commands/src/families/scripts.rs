//! Passes the commands about scripts to the interpreter, which is in the crate `executor`.

use bytes::Bytes;
use storage::Batch;

use crate::Context;
use crate::error::{CommandResult, refuse};
use crate::parse::subcommand;

/// Executes EVAL, FCALL, their variants, SCRIPT or FUNCTION, and returns the interpreter's reply.
pub(crate) fn run(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    for name in ["FUNCTION", "SCRIPT"] {
        if args[0].eq_ignore_ascii_case(name.as_bytes()) && args[1].eq_ignore_ascii_case(b"HELP") {
            return Ok(subcommand::help(name));
        }
    }

    match context.scripts {
        Some(scripts) => Ok(scripts.execute(args, context, batch)?),
        None => refuse("ERR scripts are not available; nothing was done"),
    }
}

/// Executes a command about the server, such as INFO, for a script.
pub(crate) fn ask_host(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    match context.local.host() {
        Some(host) => Ok(host.execute(args, context)?),
        None => refuse("ERR this command needs a running server"),
    }
}
