//! COMMAND: describes the commands of this server, in the format of Redis 7. redis-cli takes its
//! help and hints from there, and clients of Redis Cluster the positions of the keys.

use bytes::Bytes;
use resp::Reply;

use crate::glob::{Case, Pattern};
use crate::parse::arguments::capitals;
use crate::parse::subcommand;
use crate::parse::syntax::{Argument, Kind, Syntax};
use crate::table::{
    COMMANDS, KeyAccess, KeyPositions, NO_KEYS, SUBCOMMAND_KEY, SYNTAX, Spec, acl, find,
};
use crate::{Command, CommandKind};

/// Maximum number of names for COMMAND INFO and COMMAND DOCS. A description takes much more memory
/// than its name.
const MAX_NAMES: usize = 1024;

/// Executes COMMAND. [`Command::parse_for_client`] must have accepted `args`. Only a server that
/// `is_sentinel` has the command SENTINEL.
pub fn describe(args: &[Bytes], is_sentinel: bool) -> Reply {
    let exists =
        |name: &str| (is_sentinel || name != "SENTINEL") && !crate::restrictions::is_disabled(name);
    let commands = || COMMANDS.iter().filter(|spec| exists(spec.name));
    let subcommand = args.get(1).map(|name| capitals(name));
    let rest = args.get(2..).unwrap_or_default();

    match subcommand.as_deref() {
        Some("COUNT") => Reply::Integer(commands().count().try_into().unwrap_or(i64::MAX)),
        Some("LIST") => list(rest, exists),
        Some("GETKEYS") => get_keys(rest, |_, _, key| key),
        Some("GETKEYSANDFLAGS") => get_keys(rest, |command, position, key| {
            let flags = acl::key_flags(command, position).iter();
            let flags = flags.map(|&flag| Reply::Simple(flag.into()));
            Reply::Array(vec![key, Reply::Set(flags.collect())])
        }),
        _ if rest.len() > MAX_NAMES => Reply::error(format!(
            "ERR too many names: ask for at most {MAX_NAMES} commands at a time"
        )),
        Some("DOCS") => named_docs(rest, exists),
        _ if rest.is_empty() => Reply::Array(commands().map(info).collect()),
        _ => Reply::Array(
            rest.iter()
                .map(|name| find(name).filter(|spec| exists(spec.name)))
                .map(|spec| spec.map_or(Reply::Null, info))
                .collect(),
        ),
    }
}

/// `COMMAND DOCS [name ...]`: returns the documentation of these commands, or of all.
fn named_docs(names: &[Bytes], exists: impl Fn(&str) -> bool) -> Reply {
    let mut entries = Vec::new();
    for command in SYNTAX.iter().filter(|command| exists(command.name)) {
        let is_command = |name: &Bytes| name.eq_ignore_ascii_case(command.name.as_bytes());
        if names.is_empty() || names.iter().any(is_command) {
            entries.push((lowercase(command.name), docs(command)));
        }
    }
    Reply::Map(entries)
}

/// `COMMAND LIST [FILTERBY kind value]`: returns names of commands and subcommands.
fn list(args: &[Bytes], exists: impl Fn(&str) -> bool) -> Reply {
    let (kind, value) = match args {
        [] => ("PATTERN".to_owned(), "*".to_owned()),
        [option, kind, value] if option.eq_ignore_ascii_case(b"FILTERBY") => {
            (capitals(kind), capitals(value).to_ascii_lowercase())
        }
        _ => return Reply::error(crate::error::SYNTAX),
    };

    let pattern = Pattern::new(value.as_bytes(), Case::Sensitive);
    let mut all = Vec::from_iter(acl::all_commands());
    all.retain(|(_, spec, _)| exists(spec.name));
    match &kind[..] {
        "ACLCAT" => all.retain(|(_, spec, syntax)| acl::is_in(&value, spec, syntax)),
        "MODULE" => all.clear(),
        "PATTERN" => all.retain(|(name, ..)| pattern.matches(name.as_bytes())),
        _ => return Reply::error(crate::error::SYNTAX),
    }
    Reply::Array(
        all.into_iter()
            .map(|(name, ..)| Reply::bulk(name))
            .collect(),
    )
}

fn lowercase(name: &str) -> Reply {
    Reply::bulk(name.to_ascii_lowercase())
}

fn subcommand_name(command: &str, subcommand: &Syntax) -> Reply {
    lowercase(&format!("{command}|{}", subcommand.name))
}

/// Returns the names whose condition is true.
fn flags(all: &[(&'static str, bool)]) -> Reply {
    let set = all.iter().filter(|(_, is_set)| *is_set);
    Reply::Set(set.map(|&(name, _)| Reply::Simple(name.into())).collect())
}

/// Returns one item for each key of `request`, given its position among the keys.
fn get_keys(request: &[Bytes], item: fn(&Command<'_>, usize, Reply) -> Reply) -> Reply {
    // Client libraries compare these errors with the texts of Redis.
    if find(&request[0]).is_none() {
        return Reply::error("ERR Invalid command specified");
    }
    match keys(request) {
        None => Reply::error("ERR Invalid arguments specified for command"),
        Some((_, keys)) if keys.is_empty() => Reply::error("ERR The command has no key arguments"),
        Some((command, keys)) => {
            let keys = keys.into_iter().map(Reply::Bulk).enumerate();
            Reply::Array(keys.map(|(at, key)| item(&command, at, key)).collect())
        }
    }
}

/// Parses a request and returns its keys, or `None` if its arguments are invalid.
fn keys(request: &[Bytes]) -> Option<(Command<'_>, Vec<Bytes>)> {
    let command = Command::parse(request).ok()?;
    if let Some(find) = command.spec.movable_keys {
        find(request)?;
    }
    command.subcommand().ok()?;
    Some((command, command.keys().cloned().collect()))
}

/// Returns the entry of a command in COMMAND INFO.
fn info(spec: &Spec) -> Reply {
    let is_read_only_script =
        spec.kind == CommandKind::Script && matches!(spec.access, KeyAccess::Read);

    let entry = |name, syntax: &Syntax, arity: i8, keys: KeyPositions, subcommands| {
        let is_in = |category| acl::is_in(category, spec, syntax);
        let flags = flags(&[
            ("readonly", is_in("read") || is_read_only_script),
            ("write", is_in("write")),
            ("denyoom", spec.may_add_data()),
            ("admin", is_in("admin")),
            ("pubsub", is_in("pubsub")),
            ("noscript", !spec.is_allowed_in_scripts()),
            ("blocking", spec.wait.is_some()),
            ("fast", is_in("fast")),
            ("movablekeys", spec.movable_keys.is_some()),
        ]);

        let mut entry = vec![name, Reply::Integer(arity.into()), flags];
        for number in [keys.first, keys.last, keys.step] {
            entry.push(Reply::Integer(number.into()));
        }
        entry.push(acl::categories(spec, syntax));
        // The two empty lists: hints and key specifications.
        entry.extend((0..2).map(|_| Reply::Set(Vec::new())));
        entry.push(Reply::Array(subcommands));
        Reply::Array(entry)
    };

    let subcommands = subcommand::all(spec.name).iter().map(|subcommand| {
        let keys = if subcommand.begins_with_key() {
            SUBCOMMAND_KEY
        } else {
            NO_KEYS
        };
        entry(
            subcommand_name(spec.name, subcommand),
            subcommand,
            subcommand.arity(2),
            keys,
            Vec::new(),
        )
    });

    entry(
        lowercase(spec.name),
        Syntax::find(spec.name).expect("every command has a line in syntax.txt"),
        spec.arity,
        spec.keys,
        subcommands.collect(),
    )
}

/// Returns the entry of a command or subcommand in COMMAND DOCS.
fn docs(command: &Syntax) -> Reply {
    let mut fields = vec![
        ("summary", Reply::bulk(command.summary)),
        ("group", Reply::bulk(command.group)),
    ];
    if !command.arguments.is_empty() {
        fields.push(arguments_field(&command.arguments));
    }
    if !command.subcommands.is_empty() {
        let entry = |subcommand| (subcommand_name(command.name, subcommand), docs(subcommand));
        let entries = command.subcommands.iter().map(entry);
        fields.push(("subcommands", Reply::Map(entries.collect())));
    }
    Reply::map(fields)
}

fn arguments_field(arguments: &[Argument]) -> (&'static str, Reply) {
    let entries = arguments.iter().map(|argument| {
        let (name, kind, detail) = match &argument.kind {
            Kind::Keyword(word) => (*word, "pure-token", Some(("token", Reply::bulk(*word)))),
            Kind::Key(name) => (*name, "key", None),
            Kind::Value(name) => (*name, "string", None),
            Kind::Sequence(parts) => ("sequence", "block", Some(arguments_field(parts))),
            Kind::OneOf(parts) => ("choice", "oneof", Some(arguments_field(parts))),
        };

        let flags = flags(&[
            ("optional", argument.is_optional),
            ("multiple", argument.is_repeated),
        ]);
        let fields = [
            ("name", lowercase(name)),
            ("type", Reply::bulk(kind)),
            ("flags", flags),
        ];
        Reply::map(fields.into_iter().chain(detail))
    });
    ("arguments", Reply::Array(entries.collect()))
}
