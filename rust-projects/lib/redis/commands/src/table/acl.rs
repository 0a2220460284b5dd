//! Users and their permissions: the access control lists of Redis.
//!
//! Each user is a record in the data, so users are as durable and as consistent as keys. A
//! connection keeps a copy of its [`User`]. Before a request is executed, [`User::current`]
//! compares this copy with the data that the request will see. So no server can serve new data with
//! old permissions.
//!
//! The user `default` has no record, and the server's options set its password. It may do
//! everything, and `None` stands for it wherever a user is optional. A server's configuration can
//! limit it, and define further users without a record: see [`restrictions`].

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction, KeyRange};

use super::permissions;
use crate::context::messages::{Message, MessageKind};
use crate::context::{restrictions, user};
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::keyspace::USER_COLUMN;
use crate::parse::arguments::{capitals, one_line};
use crate::{Command, CommandKind, Context, Error, Result};

pub use super::permissions::list_category;
pub(crate) use super::permissions::{all_commands, categories, is_in, key_flags};
pub use crate::context::user::{DEFAULT_USER, User};

/// The engine key of the last [`User::generation`] that was handed out.
const GENERATION_KEY: &[u8] = &[USER_COLUMN];

/// Returns the reply to a client whose user was deleted or disabled after the login.
pub fn revoked() -> Reply {
    Reply::error("NOAUTH the user of this connection was deleted or disabled")
}

/// Returns the internal command whose reply is the [`User::record`] of `name`, or null. It is
/// missing from `syntax.txt`, so clients cannot send it.
pub fn load_command(name: &[u8]) -> Vec<Bytes> {
    vec!["ACL".into(), "RECORD".into(), Bytes::copy_from_slice(name)]
}

/// Returns the internal command that deletes the stored users whose names the configuration
/// defines, and replies with these names. Otherwise such a user would return, with its old
/// password, when the operator removes the name from the configuration.
pub fn forget_command() -> Vec<Bytes> {
    vec!["ACL".into(), "FORGET".into()]
}

/// Creates a user of the configuration from the rules of ACL SETUSER.
///
/// # Errors
/// A message for the operator. It does not quote a rule, which may be part of a password.
pub fn define_user(name: &[u8], rules: &[Vec<u8>]) -> std::result::Result<User, String> {
    let message = |reply: &str| reply.trim_prefix("ERR ").to_owned();
    let mut user = User::new(name).map_err(message)?;
    for (rule, number) in rules.iter().zip(1..) {
        let applied = permissions::check_rule(rule).and_then(|()| user.apply(rule));
        applied.map_err(|reason| format!("rule {number} after the name is rejected. {reason}"))?;
    }
    let record = user.encode().map_err(message)?;
    User::from_record(record.into()).map_err(|error| error.to_string())
}

/// Returns the name in capitals with which a configuration disables the command `name`; `None` if
/// only Redis has that command.
///
/// # Errors
/// A message for the operator if there is no such command.
pub fn command_to_disable(name: &[u8]) -> std::result::Result<Option<&'static str>, &'static str> {
    match super::find(name) {
        Some(spec) => Ok(Some(spec.name)),
        None if super::unsupported::refusal(name).is_some() => Ok(None),
        None => Err("there is no such command: check its spelling, or remove the directive"),
    }
}

/// Returns the effect of a subcommand of ACL on the data.
pub(crate) fn kind(args: &[Bytes]) -> CommandKind {
    match &capitals(&args[1])[..] {
        "DELUSER" | "FORGET" | "SETUSER" => CommandKind::Write,
        "DRYRUN" | "GETUSER" | "LIST" | "RECORD" | "USERS" => CommandKind::Read,
        _ => CommandKind::Connection,
    }
}

/// Executes the subcommands of ACL that need the data.
pub(crate) fn run(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let or_null =
        |user: Option<User>, show: fn(&User) -> Reply| user.as_ref().map_or(Reply::Null, show);
    match (&capitals(&args[1])[..], &args[2..]) {
        ("DELUSER", names) => delete(names, context, batch),
        ("DRYRUN", [name, request @ ..]) => dry_run(name, request, context),
        ("FORGET", []) => forget(context, batch),
        ("GETUSER", [name]) => Ok(or_null(find(name, context)?, User::describe)),
        ("LIST", []) => list(context, |user| format!("user {user}")),
        ("RECORD", [name]) => Ok(or_null(User::read(context.reader, name)?, |user| {
            Reply::Bulk(user.record().clone())
        })),
        ("SETUSER", [name, rules @ ..]) => set(name, rules, context, batch),
        ("USERS", []) => list(context, |user| user.name().to_owned()),
        _ => refuse(SYNTAX),
    }
}

fn find(name: &[u8], context: &Context<'_>) -> Result<Option<User>> {
    if name == DEFAULT_USER.as_bytes() && restrictions::user(name).is_none() {
        return Ok(Some(User::built_in()));
    }
    User::read(context.reader, name)
}

/// Refuses to change a user of the configuration, because the next start would undo the change.
fn require_stored(name: &[u8]) -> std::result::Result<(), Stop> {
    match restrictions::user(name) {
        Some(_) => refuse(
            "ERR The server's configuration defines this user: change its `user` line or the aclfile, and restart the server",
        ),
        None => Ok(()),
    }
}

fn forget(context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut names = Vec::new();
    for configured in restrictions::users() {
        let key = user::engine_key(configured.name().as_bytes());
        if context.reader.contains(&key)? {
            batch.delete(key);
            names.push(Reply::bulk(configured.name().to_owned()));
        }
    }
    Ok(Reply::Array(names))
}

/// `ACL SETUSER name [rule ...]`: creates or changes a user. One invalid rule refuses all.
fn set(name: &[u8], rules: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    if name == DEFAULT_USER.as_bytes() {
        return refuse(
            "ERR The 'default' user cannot be changed: protect it with --password-file, and create other users for applications",
        );
    }

    require_stored(name)?;
    let old = User::read(context.reader, name)?;
    let was_enabled = old.as_ref().is_some_and(|user| user.is_enabled);
    let mut user = old.map_or_else(|| User::new(name), Ok).or_else(refuse)?;

    for rule in rules {
        let applied = permissions::check_rule(rule).and_then(|()| user.apply(rule));
        applied.map_err(|reason| {
            // Do not repeat a password in the error.
            let rule = one_line(if rule.starts_with(b"<") {
                b"<..."
            } else {
                rule
            });
            Stop::Refuse(Reply::error(format!(
                "ERR Error in ACL SETUSER modifier '{rule}': {reason}"
            )))
        })?;
    }

    if user.is_enabled != was_enabled {
        user.generation = next_generation(context, batch)?;
    }

    let record = Bytes::from(user.encode().or_else(refuse)?);
    batch.put(user::engine_key(name), record.clone());
    announce(name, record, batch);
    Ok(Reply::OK)
}

/// Tells all servers the new `record` of a user, which is empty after a deletion.
fn announce(name: &[u8], record: Bytes, batch: &mut Batch) {
    let message = Message {
        kind: MessageKind::User,
        channel: Bytes::copy_from_slice(name),
        payload: record,
    };
    message.add_to(batch);
}

fn next_generation(context: &Context<'_>, batch: &mut Batch) -> Result<u64> {
    let last = match context.reader.get(GENERATION_KEY)? {
        Some(bytes) => u64::from_be_bytes(bytes[..].try_into().map_err(|_| Error::InvalidUser)?),
        None => 0,
    };
    batch.put(GENERATION_KEY, (last + 1).to_be_bytes().to_vec());
    Ok(last + 1)
}

/// `ACL DELUSER name ...`: deletes users, and returns how many existed.
fn delete(names: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut deleted = 0;
    for name in std::collections::BTreeSet::from_iter(names) {
        if name == DEFAULT_USER {
            return refuse("ERR The 'default' user cannot be removed");
        }
        require_stored(name)?;
        if User::new(name).is_ok() && context.reader.contains(&user::engine_key(name))? {
            batch.delete(user::engine_key(name));
            announce(name, Bytes::new(), batch);
            deleted += 1;
        }
    }
    Ok(Reply::Integer(deleted))
}

/// Returns one line for each user, sorted by name.
fn list(context: &Context<'_>, line: fn(&User) -> String) -> CommandResult {
    let mut lines = Vec::from_iter(restrictions::users().map(|user| line(user)));
    if restrictions::user(DEFAULT_USER.as_bytes()).is_none() {
        lines.push(line(&User::built_in()));
    }
    for entry in context
        .reader
        .scan(&KeyRange::prefix(&[USER_COLUMN]), Direction::Forward)
    {
        let (key, record) = entry?;
        if key != GENERATION_KEY && restrictions::user(&key[1..]).is_none() {
            lines.push(line(&User::from_record(record)?));
        }
    }

    lines.sort();
    Ok(Reply::Array(lines.into_iter().map(Reply::bulk).collect()))
}

/// `ACL DRYRUN name command [arg ...]`: says whether a user may send a request.
fn dry_run(name: &[u8], request: &[Bytes], context: &Context<'_>) -> CommandResult {
    let Some(user) = find(name, context)? else {
        return Ok(Reply::error(format!(
            "ERR User '{}' not found",
            one_line(name)
        )));
    };

    let command = Command::parse(request).map_err(Stop::Refuse)?;
    command.subcommand().map_err(Stop::Refuse)?;
    Ok(user.denied(&command).map_or(Reply::OK, |action| {
        let name = user.name();
        Reply::bulk(format!("User {name} has no permissions to {action}"))
    }))
}
