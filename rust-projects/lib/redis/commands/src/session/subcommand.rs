//! Subcommands of commands such as CLIENT. An unknown subcommand or a wrong number of arguments is
//! refused at once, even after MULTI.

use resp::Reply;

use crate::Command;
use crate::command::{one_line, quoted, wrong_arity};
use crate::syntax::Syntax;

/// Returns the subcommands of `command`.
pub(super) fn all(command: &str) -> &'static [Syntax] {
    Syntax::of(command).map_or(&[], |syntax| &syntax.subcommands)
}

/// Returns the subcommand of a request, if it has one. Refuses an unknown subcommand or a wrong
/// number of arguments.
#[inline]
pub(crate) fn check(command: &Command<'_>) -> Result<Option<&'static Syntax>, Reply> {
    let (true, Some(given)) = (command.spec.has_subcommands, command.args.get(1)) else {
        return Ok(None);
    };
    let is_given = |known: &&Syntax| given.eq_ignore_ascii_case(known.name.as_bytes());
    let Some(subcommand) = all(command.name()).iter().find(is_given) else {
        return Err(unknown(given, command.name()));
    };
    let arity = subcommand.arity(2);
    let len = usize::from(arity.unsigned_abs());
    if command.args.len() < len || (arity > 0 && command.args.len() > len) {
        let full_name = format!("{}|{}", command.name(), subcommand.name);
        return Err(wrong_arity(&full_name.to_ascii_lowercase()));
    }
    Ok(Some(subcommand))
}

/// Returns a help text with the subcommands of `command`.
pub(crate) fn help(command: &str) -> Reply {
    let title = format!("{command} <subcommand> [<arg> ...]. Subcommands are:");
    let line = |subcommand: &Syntax| format!("{}: {}", subcommand.usage, subcommand.summary);
    let lines = std::iter::once(title).chain(all(command).iter().map(line));
    Reply::Array(lines.map(|line| Reply::Simple(line.into())).collect())
}

/// Maximum number of bytes of an unknown subcommand that the error message repeats.
const MAX_QUOTED_BYTES: usize = 128;

pub(super) fn unknown(subcommand: &[u8], command: &str) -> Reply {
    let subcommand = one_line(quoted(subcommand, MAX_QUOTED_BYTES));
    Reply::error(format!(
        "ERR unknown subcommand '{subcommand}'. Try {command} HELP."
    ))
}
