//! Decides whether a user may send a command.

use bytes::Bytes;
use resp::Reply;

use crate::context::user::{Grant, READ, RuleResult, User, WRITE};
use crate::parse::arguments::one_line;
use crate::parse::syntax::Syntax;
use crate::table::{COMMANDS, Channels, KeyAccess, NO_DATA, ONLY_TIME, SYNTAX, Spec};
use crate::{Command, CommandKind};

/// An access that requires neither [`READ`] nor [`WRITE`], so any grant for the key suffices.
const ANY_ACCESS: u8 = 0;

/// The categories of Redis 7. Rules may name those that have no commands here.
const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// Returns true if `syntax`, which describes `spec` or one of its subcommands, is in `category`.
pub(crate) fn is_in(category: &str, spec: &Spec, syntax: &Syntax) -> bool {
    let has_tag = |tag| syntax.categories.contains(&tag);
    has_tag(category)
        || match category {
            "all" => true,
            "slow" => !has_tag("fast"),
            "dangerous" => has_tag("admin"),
            "write" => {
                spec.kind == CommandKind::Write && syntax.group != "pubsub" && syntax.name != "HELP"
            }
            "read" => {
                spec.kind == CommandKind::Read
                    && spec.flags & (NO_DATA | ONLY_TIME) == 0
                    && syntax.name != "HELP"
            }
            // WAIT, WAITAOF and SORT are in this group, but belong to other categories.
            "keyspace" => syntax.group == "generic" && !has_tag("connection") && !has_tag("list"),
            "blocking" => spec.wait.is_some(),
            "pubsub" => syntax.group == "pubsub" && syntax.name != "HELP",
            "sortedset" => syntax.group == "sorted-set",
            "transaction" => syntax.group == "transactions",
            _ => syntax.group == category,
        }
}

/// Returns the categories of a command or subcommand for COMMAND INFO.
pub(crate) fn categories(spec: &Spec, syntax: &Syntax) -> Reply {
    let own = CATEGORIES
        .iter()
        .filter(|category| is_in(category, spec, syntax));
    Reply::Set(
        own.map(|name| Reply::Simple(format!("@{name}").into()))
            .collect(),
    )
}

/// Returns all commands and subcommands, with names such as `get` and `client|kill`.
pub(crate) fn all_commands() -> impl Iterator<Item = (String, &'static Spec, &'static Syntax)> {
    COMMANDS
        .iter()
        .zip(SYNTAX.iter())
        .flat_map(|(spec, command)| {
            let subcommands = std::iter::once(None).chain(command.subcommands.iter().map(Some));
            subcommands.map(move |sub| (full_name(spec, sub), spec, sub.unwrap_or(command)))
        })
}

fn full_name(spec: &Spec, subcommand: Option<&Syntax>) -> String {
    let name = subcommand.map_or(spec.name.to_owned(), |sub| {
        format!("{}|{}", spec.name, sub.name)
    });
    name.to_ascii_lowercase()
}

/// `ACL CAT [category]`: returns the categories, or the commands in one.
pub fn list_category(category: Option<&Bytes>) -> Reply {
    let Some(category) = category.map(|name| one_line(name).to_ascii_lowercase()) else {
        return Reply::Array(CATEGORIES.map(Reply::bulk).into());
    };
    if !CATEGORIES.contains(&&category[..]) {
        return Reply::error(format!("ERR Unknown category '{category}'"));
    }

    // A command that needs a subcommand is never executed by itself.
    let members = all_commands().filter(|(_, spec, syntax)| {
        is_in(&category, spec, syntax) && (syntax.subcommands.is_empty() || spec.arity == -1)
    });
    Reply::Array(members.map(|(name, ..)| Reply::bulk(name)).collect())
}

/// Refuses a new rule that names an unknown command or category, which is probably a typing error.
/// Accepts all commands of Redis 7.2, because rules for Redis often forbid those that are missing.
pub(super) fn check_rule(rule: &[u8]) -> RuleResult {
    let is_known = match &rule.to_ascii_lowercase()[..] {
        [b'+' | b'-', b'@', name @ ..] => {
            name == b"all" || CATEGORIES.iter().any(|known| known.as_bytes() == name)
        }
        [b'+' | b'-', name @ ..] => {
            all_commands().any(|(known, ..)| known.as_bytes() == name)
                || str::from_utf8(name).is_ok_and(super::unsupported::is_missing)
        }
        _ => true,
    };
    if !is_known {
        return Err("Unknown command or category name in ACL");
    }
    Ok(())
}

impl User {
    /// Checks that this user may send `command` with its keys and channels.
    ///
    /// # Errors
    /// The reply `NOPERM`.
    pub fn check(&self, command: &Command<'_>) -> Result<(), Reply> {
        let Some(action) = self.denied(command) else {
            return Ok(());
        };
        let name = self.name();
        let message = format!("NOPERM User {name} has no permissions to {action}");
        Err(Reply::error(message))
    }

    /// Returns true if `args` are a command that this user may send.
    pub fn may_send(&self, args: &[Bytes]) -> bool {
        Command::parse(args).is_ok_and(|command| self.denied(&command).is_none())
    }

    /// Returns true if this user may read the value of `key`.
    pub fn may_read(&self, key: &[u8]) -> bool {
        let covers = |grant: &Grant| grant.access & READ != 0 && grant.pattern.matches(key);
        self.keys.iter().any(covers)
    }

    /// Returns true if both users have the same rules for keys and for commands.
    pub fn has_same_data_rights(&self, other: &Self) -> bool {
        fn rule(grant: &Grant) -> (&str, u8) {
            (&grant.text, grant.access)
        }
        self.commands == other.commands
            && self.keys.iter().map(rule).eq(other.keys.iter().map(rule))
    }

    pub(crate) fn may_read_all_keys(&self) -> bool {
        let covers_all = |grant: &Grant| grant.text == "*" && grant.access & READ != 0;
        self.keys.iter().any(covers_all)
    }

    /// Describes the first thing in `command` that this user may not do.
    pub(super) fn denied(&self, command: &Command<'_>) -> Option<String> {
        let subcommand = command.subcommand().ok().flatten();
        if command.needs_login() && !self.may_run(command, subcommand) {
            return Some(format!(
                "run the '{}' command",
                full_name(command.spec, subcommand)
            ));
        }

        for (position, key) in command.keys().enumerate() {
            let needed = needed_access(command, position);
            let covers =
                |grant: &Grant| grant.access & needed == needed && grant.pattern.matches(key);
            if !self.keys.iter().any(covers) {
                return Some(format!("access the '{}' key", one_line(key)));
            }
        }

        let kind = command.spec.channels;
        let channels = match kind {
            Channels::None => return None,
            Channels::First => &command.args[1..2],
            Channels::All | Channels::Patterns => &command.args[1..],
        };
        let channel = channels.iter().find(|name| !self.may_use(kind, name))?;
        Some(format!("access the '{}' channel", one_line(channel)))
    }

    /// Returns true if this user may use the channel or the pattern `name`.
    fn may_use(&self, kind: Channels, name: &[u8]) -> bool {
        self.channels.iter().any(|grant| match kind {
            // A pattern can match a grant and still cover more channels, as `a*` does with `a?`. So
            // the texts must be equal.
            Channels::Patterns => grant.text == "*" || grant.text.as_bytes() == name,
            _ => grant.pattern.matches(name),
        })
    }

    fn may_run(&self, command: &Command<'_>, subcommand: Option<&Syntax>) -> bool {
        let syntax = subcommand.unwrap_or(SYNTAX[command.id().index()]);
        let covers = |target: &str| match target.strip_prefix('@') {
            Some(category) => is_in(category, command.spec, syntax),
            None => {
                // A rule without `|` covers all subcommands.
                let (name, sub) = target.split_once('|').unwrap_or((target, syntax.name));
                name.eq_ignore_ascii_case(command.name()) && sub.eq_ignore_ascii_case(syntax.name)
            }
        };

        let last = self.commands.iter().rfind(|rule| covers(&rule[1..]));
        last.is_some_and(|rule| rule.starts_with('+'))
    }
}

/// Returns the flags of COMMAND GETKEYSANDFLAGS for the key number `position` of `command`.
pub(crate) fn key_flags(command: &Command<'_>, position: usize) -> &'static [&'static str] {
    match needed_access(command, position) {
        ANY_ACCESS => &["RO"],
        READ => &["RO", "access"],
        WRITE => &["RW", "update"],
        _ => &["RW", "access", "update"],
    }
}

/// Returns the access that `command` needs to its key number `position`.
fn needed_access(command: &Command<'_>, position: usize) -> u8 {
    let is_first = position == 0;
    match command.spec.access {
        KeyAccess::Metadata => ANY_ACCESS,
        KeyAccess::Read => READ,
        KeyAccess::Write => WRITE,
        KeyAccess::ReadWrite => READ | WRITE,

        KeyAccess::WriteAndReadIf(reads) if reads(command.args) => READ | WRITE,
        KeyAccess::WriteAndReadIf(_) => WRITE,

        KeyAccess::WriteFirstReadRest if is_first => WRITE,
        KeyAccess::ReadFirstWriteRest if is_first => READ,
        KeyAccess::Move | KeyAccess::MergeIntoFirst if is_first => READ | WRITE,

        KeyAccess::WriteFirstReadRest | KeyAccess::MergeIntoFirst => READ,
        KeyAccess::ReadFirstWriteRest | KeyAccess::Move => WRITE,
    }
}
