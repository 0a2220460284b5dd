//! Commands that work on keys of any type, and commands that use no data.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, SYNTAX, Stop, refuse};
use crate::keyspace::{self, Column, Metadata};
use crate::parse::arguments::{database, wrong_arity};
use crate::parse::options::upper;
use crate::{Context, Database};

/// The action for a new name that is in use: RENAME replaces that key, and RENAMENX keeps it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfExists {
    Replace,
    Keep,
}

/// `PING [message]`: returns the message, or PONG.
pub(crate) fn ping(args: &[Bytes], _: &Context<'_>, _: &mut Batch) -> CommandResult {
    match args {
        [_] => Ok(Reply::Simple("PONG".into())),
        [_, message] => Ok(Reply::Bulk(message.clone())),
        _ => Err(Stop::Refuse(wrong_arity("ping"))),
    }
}

/// `ECHO message`: returns the message.
pub(crate) fn echo(args: &[Bytes], _: &Context<'_>, _: &mut Batch) -> CommandResult {
    Ok(Reply::Bulk(args[1].clone()))
}

/// `DEL key ...`: removes the keys and returns the number of keys that existed.
pub(crate) fn del(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut removed = 0;
    for key in args[1..].iter().collect::<BTreeSet<_>>() {
        if KeyEntry::read(context, key)?.remove(batch)? {
            context.notify(batch, Class::Generic, "del", key);
            removed += 1;
        }
    }
    Ok(Reply::Integer(removed))
}

/// `EXISTS key ...`: returns the number of existing keys; a repeated key counts each time.
pub(crate) fn exists(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    count_keys(&args[1..], |key| context.look_up(key))
}

/// `TOUCH key ...`: marks the keys as recently used, and returns the number of existing keys.
pub(crate) fn touch(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let context = Context {
        touches_keys: true,
        ..*context
    };
    count_keys(&args[1..], |key| context.use_key(key))
}

/// Counts the keys that exist. Reads a repeated key only once, because a short request could
/// otherwise read gigabytes.
fn count_keys(
    keys: &[Bytes],
    read: impl Fn(&[u8]) -> crate::Result<Option<Metadata>>,
) -> CommandResult {
    let mut known = BTreeMap::new();
    let mut count = 0;
    for key in keys {
        let exists = match known.get(key) {
            Some(&exists) => exists,
            None => read(key)?.is_some(),
        };
        known.insert(key, exists);
        count += i64::from(exists);
    }
    Ok(Reply::Integer(count))
}

/// `TYPE key`: returns the name of the type, or `none` if there is no key.
pub(crate) fn type_of(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let metadata = context.look_up(&args[1])?;
    let name = metadata.as_ref().map_or("none", Metadata::type_name);
    Ok(Reply::Simple(name.into()))
}

/// `DBSIZE`: returns the number of keys.
pub(crate) fn dbsize(_: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let count = keyspace::count(context.reader, context.database, context.now)?.keys;
    Ok(Reply::Integer(i64::try_from(count).unwrap_or(i64::MAX)))
}

/// `FLUSHDB [ASYNC | SYNC]`: removes all keys of the selected database. Both variants work in the
/// same way.
pub(crate) fn flushdb(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    match &args[1..] {
        [] => {}
        [mode] if mode.eq_ignore_ascii_case(b"ASYNC") || mode.eq_ignore_ascii_case(b"SYNC") => {}
        _ => return refuse(SYNTAX),
    }

    for column in Column::ALL {
        batch.delete_range(context.database.range(column));
    }
    Ok(Reply::OK)
}

/// `FLUSHALL [ASYNC | SYNC]`: removes all keys of all databases.
pub(crate) fn flushall(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    keyspace::clear_numbered_columns(batch);
    flushdb(args, &context.in_database(Database::default()), batch)
}

/// `SELECT index`: checks the index. The caller switches to the database, see
/// [`crate::Command::database_after`].
pub(crate) fn select(args: &[Bytes], _: &Context<'_>, _: &mut Batch) -> CommandResult {
    database(&args[1]).map_err(Stop::Refuse)?;
    Ok(Reply::OK)
}

/// `RENAME key newkey`: gives a key a new name. Replaces an existing key with this name.
pub(crate) fn rename(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    rename_key(args, context, batch, IfExists::Replace)?;
    Ok(Reply::OK)
}

/// `RENAMENX key newkey`: gives a key a new name if this name is unused. Returns 1 if the key was
/// renamed, otherwise 0.
pub(crate) fn renamenx(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let is_renamed = rename_key(args, context, batch, IfExists::Keep)?;
    Ok(Reply::Integer(is_renamed.into()))
}

/// Returns true if the key was renamed.
fn rename_key(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
    if_exists: IfExists,
) -> CommandResult<bool> {
    let source = KeyEntry::read(context, &args[1])?;
    if source.metadata().is_none() {
        return refuse("ERR no such key");
    }

    context.check_key(&args[2])?;
    let target = KeyEntry::read(context, &args[2])?;
    if args[1] == args[2] || (if_exists == IfExists::Keep && target.metadata().is_some()) {
        return Ok(false);
    }

    target.take_from(batch, &source)?;
    context.notify(batch, Class::Generic, "rename_from", &args[1]);
    context.notify(batch, Class::Generic, "rename_to", &args[2]);
    Ok(true)
}

/// `MOVE key index`: moves a key to another database, unless it exists there. Returns 1 if it was
/// moved, otherwise 0.
pub(crate) fn move_key(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[1];
    let destination = context.in_database(database(&args[2]).map_err(Stop::Refuse)?);
    if destination.database == context.database {
        return refuse("ERR source and destination objects are the same");
    }

    let source = KeyEntry::read(context, key)?;
    let target = KeyEntry::read(&destination, key)?;
    let Some(metadata) = source.metadata() else {
        return Ok(Reply::Integer(0));
    };
    if target.metadata().is_some() {
        return Ok(Reply::Integer(0));
    }

    target.copy_from(batch, metadata)?;
    source.remove(batch)?;
    context.notify(batch, Class::Generic, "move_from", key);
    destination.notify(batch, Class::Generic, "move_to", key);
    Ok(Reply::Integer(1))
}

/// `COPY source destination [DB index] [REPLACE]`: copies the value and the expiry. Returns 1 if
/// they were copied, otherwise 0.
pub(crate) fn copy(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let mut destination = *context;
    let mut replaces = false;

    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        match &upper(option)[..] {
            b"REPLACE" => replaces = true,
            b"DB" => match options.next() {
                Some(index) => {
                    destination.database = database(index).map_err(Stop::Refuse)?;
                }
                None => return refuse(SYNTAX),
            },
            _ => return refuse(SYNTAX),
        }
    }

    if args[1] == args[2] && destination.database == context.database {
        return refuse("ERR source and destination objects are the same");
    }

    context.check_key(&args[2])?;
    let target = KeyEntry::read(&destination, &args[2])?;
    match context.get(&args[1])? {
        Some(source) if replaces || target.metadata().is_none() => {
            target.copy_from(batch, &source)?;
            destination.notify(batch, Class::Generic, "copy_to", &args[2]);
            Ok(Reply::Integer(1))
        }
        _ => Ok(Reply::Integer(0)),
    }
}
