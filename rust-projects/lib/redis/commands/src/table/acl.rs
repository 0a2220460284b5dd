//! Users and their permissions: the access control lists of Redis.
//!
//! Each user is a record in the data, so users are as durable and as consistent as keys. A
//! connection keeps a copy of its [`User`]. Before a request is executed, [`User::current`]
//! compares this copy with the data that the request will see. So no server can serve new data with
//! old permissions.
//!
//! The user `default` has no record. It may do everything, and the server's options set its
//! password. `None` stands for this user wherever a user is optional.

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction, KeyRange};

use super::permissions;
use crate::context::messages::{Message, MessageKind};
use crate::context::user;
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

/// Returns the effect of a subcommand of ACL on the data.
pub(crate) fn kind(args: &[Bytes]) -> CommandKind {
    match &capitals(&args[1])[..] {
        "DELUSER" | "SETUSER" => CommandKind::Write,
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
    if name == DEFAULT_USER.as_bytes() {
        return Ok(Some(User::built_in()));
    }
    User::read(context.reader, name)
}

/// `ACL SETUSER name [rule ...]`: creates or changes a user. One invalid rule refuses all.
fn set(name: &[u8], rules: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    if name == DEFAULT_USER.as_bytes() {
        return refuse(
            "ERR The 'default' user cannot be changed: protect it with --password-file, and create other users for applications",
        );
    }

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
    let mut lines = vec![line(&User::built_in())];
    for entry in context
        .reader
        .scan(&KeyRange::prefix(&[USER_COLUMN]), Direction::Forward)
    {
        let (key, record) = entry?;
        if key != GENERATION_KEY {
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
