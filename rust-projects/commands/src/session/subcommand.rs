//! Subcommands of commands such as CLIENT. An unknown subcommand or a wrong number of arguments is refused at once, even after MULTI.

use wire::Reply;

use super::connection::capitals;
use crate::Command;
use crate::command::{one_line, quoted, wrong_arity};

/// Name of a subcommand, and number of arguments including the names of command and subcommand. A negative number is a minimum.
type Subcommand = (&'static str, i8);

const CLIENT: &[Subcommand] = &[
    ("GETNAME", 2),
    ("HELP", 2),
    ("ID", 2),
    ("INFO", 2),
    ("KILL", -3),
    ("LIST", -2),
    ("NO-EVICT", 3),
    ("NO-TOUCH", 3),
    ("REPLY", 3),
    ("SETINFO", 4),
    ("SETNAME", 3),
];
const SLOWLOG: &[Subcommand] = &[("GET", -2), ("HELP", 2), ("LEN", 2), ("RESET", 2)];
const COMMAND: &[Subcommand] = &[
    ("COUNT", 2),
    ("DOCS", -2),
    ("HELP", 2),
    ("INFO", -2),
    ("LIST", -2),
];
const CONFIG: &[Subcommand] = &[("GET", -3), ("HELP", 2)];
const MEMORY: &[Subcommand] = &[("HELP", 2), ("USAGE", -3)];
const OBJECT: &[Subcommand] = &[
    ("ENCODING", 3),
    ("FREQ", 3),
    ("HELP", 2),
    ("IDLETIME", 3),
    ("REFCOUNT", 3),
];
const SCRIPT: &[Subcommand] = &[
    ("EXISTS", -3),
    ("FLUSH", -2),
    ("HELP", 2),
    ("KILL", 2),
    ("LOAD", 3),
];

fn subcommands(command: &str) -> &'static [Subcommand] {
    match command {
        "CLIENT" => CLIENT,
        "COMMAND" => COMMAND,
        "CONFIG" => CONFIG,
        "MEMORY" => MEMORY,
        "OBJECT" => OBJECT,
        "SCRIPT" => SCRIPT,
        "SLOWLOG" => SLOWLOG,
        _ => &[],
    }
}

/// Refuses an unknown subcommand or a wrong number of arguments.
pub(crate) fn check(command: &Command<'_>) -> Result<(), Reply> {
    let subcommands = subcommands(command.name());
    let (false, Some(given)) = (subcommands.is_empty(), command.args.get(1)) else {
        return Ok(());
    };
    let wanted = capitals(given);
    let Some((name, arity)) = subcommands.iter().find(|(name, _)| *name == wanted) else {
        return Err(unknown(given, command.name()));
    };
    let len = usize::from(arity.unsigned_abs());
    let fits = if *arity < 0 {
        command.args.len() >= len
    } else {
        command.args.len() == len
    };
    if !fits {
        let full_name = format!("{}|{name}", command.name()).to_ascii_lowercase();
        return Err(wrong_arity(&full_name));
    }
    Ok(())
}

/// Returns a help text with the subcommands of `command`.
pub(crate) fn help(command: &str) -> Reply {
    let names = subcommands(command).iter().map(|(name, _)| *name);
    let title = format!("{command} <subcommand> [<arg> ...]. Subcommands are:");
    let lines = std::iter::once(title.into()).chain(names.map(Into::into));
    Reply::Array(lines.map(Reply::Simple).collect())
}

/// Maximum number of bytes of an unknown subcommand that the error message repeats.
const MAX_QUOTED_BYTES: usize = 128;

pub(super) fn unknown(subcommand: &[u8], command: &str) -> Reply {
    let subcommand = one_line(quoted(subcommand, MAX_QUOTED_BYTES));
    Reply::error(format!(
        "ERR unknown subcommand '{subcommand}'. Try {command} HELP."
    ))
}
