//! Subcommands of commands such as CLIENT. An unknown subcommand or a wrong number of arguments is
//! refused at once, even after MULTI.

use bytes::Bytes;
use resp::Reply;

use crate::parse::arguments::{MAX_QUOTED_BYTES, one_line, quoted, wrong_arity};
use crate::parse::syntax::Syntax;

/// Returns the subcommands of `command`.
pub(crate) fn all(command: &str) -> &'static [Syntax] {
    Syntax::find(command).map_or(&[], |syntax| &syntax.subcommands)
}

/// Returns the subcommand of `command` that `args[1]` names. Refuses an unknown subcommand or a
/// wrong number of arguments.
pub(crate) fn check(command: &str, args: &[Bytes]) -> Result<&'static Syntax, Reply> {
    let given = &args[1];
    let is_given = |known: &&Syntax| given.eq_ignore_ascii_case(known.name.as_bytes());
    let Some(subcommand) = all(command).iter().find(is_given) else {
        return Err(unknown(given, command));
    };

    let arity = subcommand.arity(2);
    let len = usize::from(arity.unsigned_abs());
    if args.len() < len || (arity > 0 && args.len() > len) {
        let full_name = format!("{command}|{}", subcommand.name);
        return Err(wrong_arity(&full_name.to_ascii_lowercase()));
    }
    Ok(subcommand)
}

/// Returns a help text with the subcommands of `command`.
pub(crate) fn help(command: &str) -> Reply {
    let title = format!("{command} <subcommand> [<arg> ...]. Subcommands are:");
    let line = |subcommand: &Syntax| format!("{}: {}", subcommand.usage, subcommand.summary);
    let lines = std::iter::once(title).chain(all(command).iter().map(line));
    Reply::Array(lines.map(|line| Reply::Simple(line.into())).collect())
}

fn unknown(subcommand: &[u8], command: &str) -> Reply {
    let subcommand = one_line(quoted(subcommand, MAX_QUOTED_BYTES));
    Reply::error(format!(
        "ERR unknown subcommand '{subcommand}'. Try {command} HELP."
    ))
}
