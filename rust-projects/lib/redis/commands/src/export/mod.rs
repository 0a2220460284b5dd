//! Reads all keys of a store, for a copy or an RDB file.

mod encode;
mod load;

use std::io::Write;

use bytes::Bytes;
use storage::{KeyRange, Op, Overlay, Reader};

use crate::clock::StoreTime;
use crate::error::Stop;
use crate::keyspace::{Column, Kind, Metadata};
use crate::rdb::{self, Value};
use crate::types::{Collection, Id};
use crate::{Context, Database, LocalState, Result};

pub(crate) use encode::{rdb_type, write_value};

/// A key, its value and its expiry.
#[derive(Debug, Clone, PartialEq)]
pub struct Pair {
    /// The database of the key.
    pub database: Database,
    /// The name of the key.
    pub key: Bytes,
    /// The whole value.
    pub value: Value,
    /// Expiry time in milliseconds since 1970; `None` if the key does not expire.
    pub expires_at_ms: Option<u64>,
}

/// Returns the keys of all databases that have not expired at `now`, in sorted order.
pub fn stored_pairs(reader: &dyn Reader, now: StoreTime) -> impl Iterator<Item = Result<Pair>> {
    visit_keys(reader, now, move |context, key, metadata| {
        Ok(Pair {
            database: context.database,
            expires_at_ms: metadata.expires_at_ms.map(|at| now.expiry_unix_ms(at)),
            value: load::load(context, &key, metadata)?,
            key,
        })
    })
}

/// Adds the keys of all databases that have not expired at `now` to `file`, and returns their
/// number. `snapshot` must not change meanwhile. This holds only one element of a value in memory.
///
/// # Errors
/// Reading or writing failed, or a value is damaged.
pub fn save_keys(
    snapshot: &dyn Reader,
    now: StoreTime,
    file: &mut rdb::Writer<impl Write>,
) -> Result<u64> {
    let save = |context: &Context<'_>, key: Bytes, metadata: Metadata| {
        let expires_at_ms = metadata.expires_at_ms.map(|at| now.expiry_unix_ms(at));
        let out = file.begin_key(context.database, &key, rdb_type(&metadata), expires_at_ms)?;
        write_value(context, &key, metadata, out).map(|()| 1)
    };
    visit_keys(snapshot, now, save).sum()
}

/// Returns the results of `visit` for the keys that have not expired at `now`, in sorted order.
fn visit_keys<T>(
    reader: &dyn Reader,
    now: StoreTime,
    mut visit: impl FnMut(&Context<'_>, Bytes, Metadata) -> Result<T>,
) -> impl Iterator<Item = Result<T>> {
    let local = LocalState::default();
    let mut read = move |database, engine_key: Bytes, value: Bytes| {
        let key = engine_key.slice(1..);
        let metadata = Metadata::decode(database, &key, value.clone())?;
        if metadata.is_expired(now) {
            return Ok(None);
        }

        // A collection reads its metadata again, and finds it in the overlay.
        let mut overlay = Overlay::new(reader);
        if metadata.collection().is_some() {
            overlay.apply(&[Op::Put {
                key: engine_key,
                value,
            }]);
        }

        let context = Context {
            now,
            database,
            ..Context::unlimited(&overlay, &local)
        };
        visit(&context, key, metadata).map(Some)
    };

    let records = Database::all().flat_map(move |database| {
        let range = KeyRange::prefix(&[database.column(Column::Metadata)]);
        std::iter::repeat(database).zip(reader.scan_all(&range))
    });
    let results = records.map(move |(database, record)| {
        let (engine_key, value) = record?;
        read(database, engine_key, value)
    });
    results.filter_map(Result::transpose)
}

/// Opens `key`, whose metadata has this `kind`.
fn open<'a>(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> Result<Collection<'a>> {
    Collection::open(context, key, kind).map_err(|stop| match stop {
        Stop::Fail(error) => error,
        Stop::Refuse(_) => unreachable!("the metadata has this kind"),
    })
}

fn stream_id(id: Id) -> rdb::StreamId {
    rdb::StreamId {
        ms: id.ms(),
        seq: id.seq(),
    }
}
