//! Finds the keys for which a blocking command waits, and tries the command again.
//!
//! A blocking command such as BLPOP never waits here: it replies with a null if there is nothing
//! to take. The crate `resp-server` then lets the client wait, and calls [`retry`].

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Op};

use crate::error::Stop;
use crate::keyspace::{Kind, Metadata};
use crate::table::KeyAccess;
use crate::types::{Collection, Id, Stream};
use crate::{Command, Context, Database, Overlay, Result, execute};

/// The clients of a key that compete for the same elements.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// The clients that pop from a list.
    List,
    /// The clients that pop from a sorted set.
    SortedSet,
    /// The consumers in the group with this name.
    Group(Bytes),
    /// The clients of XREAD. They do not compete: each of them gets every entry.
    Stream,
}

impl Queue {
    /// Returns the queue in which the blocking `command` waits.
    pub fn of(command: &Command<'_>) -> Self {
        match command.spec.wait.map(|wait| wait.kind) {
            Some(Kind::Stream) => {
                let read = crate::families::streams::Read::parse(command.args).ok();
                match read.and_then(|read| read.member) {
                    Some((group, _)) => Self::Group(group.clone()),
                    None => Self::Stream,
                }
            }
            Some(Kind::SortedSet) => Self::SortedSet,
            _ => Self::List,
        }
    }

    /// Returns the number of elements that this queue's clients can take after `change` to their
    /// key. Returns `None` if the change does not show it, as for a stream, which keeps the
    /// entries that it has delivered.
    pub fn available_after(&self, change: &Op) -> Option<u64> {
        let (engine_key, record) = match change {
            Op::Put { .. } if self.kind() == Kind::Stream => return None,
            Op::Put { key, value } => (key, value),
            Op::Delete { .. } | Op::DeleteRange { .. } => return Some(0),
        };

        let (database, key) = Database::of_value_key(engine_key)?;
        let metadata = Metadata::decode(database, key, record.clone()).ok()?;
        let collection = metadata.collection().filter(|it| it.kind == self.kind());
        Some(collection.map_or(0, |collection| collection.len))
    }

    fn kind(&self) -> Kind {
        match self {
            Self::List => Kind::List,
            Self::SortedSet => Kind::SortedSet,
            Self::Group(_) | Self::Stream => Kind::Stream,
        }
    }
}

/// Returns the keys for which the blocking `command` waits.
pub fn awaited_keys<'a>(command: &Command<'a>) -> impl Iterator<Item = &'a Bytes> + use<'a> {
    let has_target = matches!(command.spec.access, KeyAccess::Move);
    command.keys().take(if has_target { 1 } else { usize::MAX })
}

/// Returns true if `reply` to a blocking command means that there is nothing to take yet.
pub fn is_nothing(reply: &Reply) -> bool {
    matches!(reply, Reply::Null | Reply::NullArray)
}

/// Works like [`execute`], for a client that already waits. As in Redis, an awaited key that has
/// got another type counts as missing.
///
/// # Errors
/// As [`execute`].
pub fn retry(command: &Command<'_>, context: &Context<'_>, batch: &mut Batch) -> Result<Reply> {
    let wanted = Queue::of(command).kind().name();
    let mut reader = Overlay::new(context.reader);
    for key in awaited_keys(command) {
        let metadata = context.get(key)?;
        if metadata.is_some_and(|metadata| metadata.type_name() != wanted) {
            let key = context.database.value_key(key);
            reader.apply(&[Op::Delete { key }]);
        }
    }

    let context = Context {
        reader: &reader,
        ..*context
    };

    let before = batch.len();
    let reply = execute(command, &context, batch)?;
    // Even a write that only marks a consumer as seen would wake this client again.
    if is_nothing(&reply) {
        batch.truncate(before);
    }
    Ok(reply)
}

/// Returns the positions of the ids `$` among the arguments of XREAD, each with its key.
pub fn last_id_markers<'a>(command: &Command<'a>) -> Vec<(usize, &'a Bytes)> {
    if command.name() != "XREAD" {
        return Vec::new();
    }

    let first_id = command.args.len() - command.keys().count();
    let ids = (first_id..).zip(command.keys());
    ids.filter(|&(at, _)| command.args[at] == "$").collect()
}

/// Returns an array with the id that each of the [`last_id_markers`] stands for now.
///
/// # Errors
/// As [`execute`].
pub fn last_ids(command: &Command<'_>, context: &Context<'_>) -> Result<Reply> {
    if let Some(Err(refusal)) = context.user.map(|user| user.check(command)) {
        return Ok(refusal);
    }

    let last_id = |(_, key): (usize, &Bytes)| {
        let id = match Collection::open(context, key, Kind::Stream) {
            Ok(stream) => Stream::new(stream).last_id(),
            // XREAD itself reports a wrong type.
            Err(Stop::Refuse(_)) => Id::MIN,
            Err(Stop::Fail(error)) => return Err(error),
        };
        Ok(Reply::bulk(id.to_string()))
    };
    let ids = last_id_markers(command).into_iter().map(last_id);
    ids.collect::<Result<_>>().map(Reply::Array)
}
