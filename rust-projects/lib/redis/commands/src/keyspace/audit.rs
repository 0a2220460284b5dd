//! Finds the records that contradict each other, as far as this does not depend on a type.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::{Buf, Bytes};
use storage::{Batch, Direction, Engine, KeyRange, Reader, Usage};

use super::{
    Column, Content, Database, InlineRecords, Large, Metadata, NEXT_ID_KEY, RECORD_PREFIX_BYTES,
    Records, chunks, garbage,
};
use crate::{Error, Result};

/// Number of changes after which a batch is written.
const BATCH_CHANGES: usize = 1000;
/// The start of the names that a repair gives to keys, groups and consumers.
pub(crate) const RECOVERED_PREFIX: &str = "kvs-admin-recovered:";

/// A contradiction in the stored data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The database of the key or of the records; 0 for [`Fault::NextId`].
    pub database: Database,
    /// The affected key; `None` if the records belong to no key.
    pub key: Option<Bytes>,
    /// The kind of contradiction.
    pub fault: Fault,
}

/// A kind of contradiction. Each comment says how a repair removes it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The engine has dropped a damaged record of this key. A repair cannot undo that.
    #[error("a change of it was damaged, so a part of its value is missing or outdated")]
    LostChange,
    /// The same for a record that belongs to no key, such as a user or a script.
    #[error("a change of the internal record \"{}\" was damaged", .0.escape_ascii())]
    LostRecord(Bytes),
    /// The key is created from the chunks or records that have lost their metadata. It gets its old
    /// name if that is known and free.
    #[error("its main record is lost; a repair creates it from the parts of its value")]
    LostMetadata,
    /// The entry in the column `expiry` or `large` is written again.
    #[error("it is missing in the list of expiring or of large keys")]
    Unlisted,
    /// The entry in the column `large` is deleted.
    #[error("it is in the list of large keys, but is not large")]
    WronglyListed,
    /// The next id for chunks is raised.
    #[error("the next id for large strings is already in use")]
    NextId,
    /// The records do not show which key owns them. So all these keys are removed, and the value
    /// gets this new key.
    #[error("it shares its value with another key; a repair moves the value to \"{}\"", .0.escape_ascii())]
    SharedValue(Bytes),
    /// The mark is deleted, and the key keeps the records that are left.
    #[error("it exists, but its records are marked as deleted")]
    MarkedAsGarbage,
    /// These many records are marked as garbage again, so that the server deletes them.
    #[error("{0} records of a deleted collection have reappeared")]
    Orphans(u64),
    /// The records are counted again.
    #[error("the stored number or size of its records is wrong")]
    Size,
    /// The elements are counted again. A key without elements is removed, unless it is a stream.
    #[error("its stored length does not match its elements")]
    Length,
    /// The versions are merged, so that each of their elements is kept.
    #[error("one of its pages exists in two versions")]
    Pages,
    /// Each of the two gets the entries that only the other one has.
    #[error("its index of scores does not match its members")]
    ScoreIndex,
    /// The tree of ranks is rebuilt, or removed if the engine does not need it.
    #[error("its counts for ranks are wrong")]
    Ranks,
    /// The counts and the owners are made to agree with the pending entries.
    #[error("its consumer groups do not match their pending entries")]
    Groups,
    /// The consumers and the pending entries move to a group with this new name.
    #[error("the record of a consumer group is lost; a repair names the group \"{}\"", .0.escape_ascii())]
    LostGroup(Bytes),
    /// The tally is dropped, so that commands count the registers.
    #[error("its cached count does not match its HyperLogLog registers")]
    Tally,
    /// The value itself is wrong, for this reason. A repair leaves it as it is, because a guess
    /// would turn an error into wrong data.
    #[error("{0}, which a repair cannot fix")]
    Damaged(&'static str),
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(key) = &self.key {
            write!(f, "key \"{}\" of ", key.escape_ascii())?;
        }
        write!(f, "database {}: {}", self.database, self.fault)
    }
}

/// A key and its metadata.
type Owner = (Bytes, Metadata);

/// The keys of one database that have chunks or records, by the ids of these.
#[derive(Default)]
struct LargeKeys {
    strings: BTreeMap<u64, Vec<Owner>>,
    collections: BTreeMap<u64, Vec<Owner>>,
    /// The keys that the column `large` lists, but that have no metadata.
    lost: BTreeMap<u64, Bytes>,
}

impl LargeKeys {
    /// Remembers `key` if it has chunks or records.
    fn add(&mut self, key: Bytes, metadata: Metadata) {
        let owners = match &metadata.content {
            Content::Inline(_) => None,
            Content::Chunks(chunks) => Some(self.strings.entry(chunks.id)),
            Content::Collection(descriptor) => descriptor
                .large()
                .map(|large| self.collections.entry(large.id)),
        };
        if let Some(owners) = owners {
            // Almost every id has one owner, and `push` alone would allocate room for four.
            owners
                .or_insert_with(|| Vec::with_capacity(1))
                .push((key, metadata));
        }
    }
}

/// A pass over the stored data. It computes the fix for each finding, but only a repair writes it.
pub(crate) struct Audit<'a> {
    pub(crate) reader: &'a dyn Reader,
    /// The engine behind `reader`, if this is a repair.
    engine: Option<&'a dyn Engine>,
    pub(crate) findings: Vec<Finding>,
    /// The fixes that are not written yet.
    pub(crate) fixes: Batch,
}

impl<'a> Audit<'a> {
    pub(crate) fn new(reader: &'a dyn Reader, engine: Option<&'a dyn Engine>) -> Self {
        Self {
            reader,
            engine,
            findings: Vec::new(),
            fixes: Batch::new(),
        }
    }

    /// Records a finding, unless it repeats the last one.
    pub(crate) fn report(&mut self, database: Database, key: Option<&Bytes>, fault: Fault) {
        let key = key.cloned();
        let finding = Finding {
            database,
            key,
            fault,
        };
        if self.findings.last() != Some(&finding) {
            self.findings.push(finding);
        }
    }

    /// Writes the fixes in a repair, and discards them otherwise. Returns true in a repair.
    pub(crate) fn flush(&mut self) -> Result<bool> {
        let fixes = std::mem::take(&mut self.fixes);
        if let Some(engine) = self.engine.filter(|_| !fixes.is_empty()) {
            engine.write(&fixes)?;
        }
        Ok(self.engine.is_some())
    }

    /// Reads all metadata, and all records of collections. Ignores metadata of an unknown format.
    /// Also reports the keys to which the `damaged` engine keys belong.
    pub(crate) fn examine_keys(&mut self, damaged: &[Bytes]) -> Result<()> {
        super::check_format(self.reader)?;
        for engine_key in damaged.iter().filter(|key| Database::split(key).is_none()) {
            self.report(
                Database::default(),
                None,
                Fault::LostRecord(engine_key.clone()),
            );
        }

        let mut next_id = 0;
        for database in Database::all() {
            let mut keys = self.examine_metadata(database)?;
            self.examine_listings(database, &mut keys)?;
            self.recover_metadata(database, &mut keys)?;
            if let Some((id, _)) = keys.strings.last_key_value() {
                next_id = next_id.max(id.saturating_add(1));
            }

            let strings = self.choose_owners(database, keys.strings)?;
            let collections = self.choose_owners(database, keys.collections)?;
            self.report_damaged(database, damaged, &strings, &collections);
            self.examine_records(database, collections)?;
        }

        if chunks::next_id(self.reader)? < next_id {
            self.report(Database::default(), None, Fault::NextId);
            self.fixes.put(NEXT_ID_KEY, next_id.to_be_bytes().to_vec());
        }
        self.flush().map(drop)
    }

    /// Checks that the columns `expiry` and `large` list each key that they should.
    fn examine_metadata(&mut self, database: Database) -> Result<LargeKeys> {
        let reader = self.reader;
        let mut keys = LargeKeys::default();

        for record in reader.scan(&database.range(Column::Metadata), Direction::Forward) {
            let (engine_key, envelope) = record?;
            let key = engine_key.slice(1..);
            let metadata = match Metadata::decode(database, &key, envelope) {
                Ok(metadata) => metadata,
                // A repair must not delete the records of a key that another version can read.
                Err(error @ (Error::UnknownFormat | Error::UnknownFlags { .. })) => {
                    return Err(error);
                }
                Err(_) => continue,
            };

            for (entry, value) in entries_of(database, &key, &metadata) {
                if reader.get(&entry)?.as_ref() != Some(&value) {
                    self.report(database, Some(&key), Fault::Unlisted);
                    self.fixes.put(entry, value);
                }
            }
            if self.fixes.len() >= BATCH_CHANGES {
                self.flush()?;
            }
            keys.add(key, metadata);
        }
        Ok(keys)
    }

    /// Checks that the column `large` lists only large keys. Notes those without metadata as lost.
    fn examine_listings(&mut self, database: Database, keys: &mut LargeKeys) -> Result<()> {
        let reader = self.reader;
        for entry in reader.scan(&database.range(Column::Large), Direction::Forward) {
            let (engine_key, mut id) = entry?;
            let key = engine_key.slice(1..);

            let is_large = match reader.get(&database.value_key(&key))? {
                Some(envelope) => {
                    let metadata = Metadata::decode(database, &key, envelope);
                    // Metadata that cannot be decoded keeps its entry.
                    !metadata.is_ok_and(|metadata| !metadata.is_large())
                }
                None => match id.try_get_u64() {
                    Ok(id)
                        if !keys.lost.contains_key(&id)
                            && self.is_orphan(database, id, keys)? =>
                    {
                        keys.lost.insert(id, key.clone());
                        true
                    }
                    _ => false,
                },
            };
            if !is_large {
                self.report(database, Some(&key), Fault::WronglyListed);
                self.fixes.delete(engine_key);
            }
        }
        Ok(())
    }

    /// Gives a key to the chunks and the records that have none.
    fn recover_metadata(&mut self, database: Database, keys: &mut LargeKeys) -> Result<()> {
        let mut ids = stored_ids(self.reader, database, Column::Chunks)?;
        ids.extend(stored_ids(self.reader, database, Column::Records)?);
        let expiries = expiries_of(self.reader, database, &keys.lost.values().collect())?;

        for id in ids {
            if !self.is_orphan(database, id, keys)? {
                continue;
            }
            let Some(content) = Content::from_parts(self.reader, database, id)? else {
                continue;
            };

            let key = match keys.lost.remove(&id) {
                Some(key) => key,
                None => self.unused_key(database, id)?,
            };
            let metadata = Metadata {
                expires_at_ms: expiries.get(&key).copied(),
                content,
            };
            self.report(database, Some(&key), Fault::LostMetadata);
            self.put_key(database, &key, &metadata);
            keys.add(key, metadata);
        }
        self.flush().map(drop)
    }

    /// Returns true if chunks or records have this `id`, and belong neither to a key nor to a
    /// deleted collection.
    fn is_orphan(&self, database: Database, id: u64, keys: &LargeKeys) -> Result<bool> {
        if keys.strings.contains_key(&id) || keys.collections.contains_key(&id) {
            return Ok(false);
        }

        let has_any = |column| {
            let range = KeyRange::prefix(&database.engine_key(column, &id.to_be_bytes(), b""));
            let first = self.reader.scan_keys(&range, Direction::Forward).next();
            first.transpose().map(|first| first.is_some())
        };
        Ok(!has_any(Column::Garbage)? && (has_any(Column::Chunks)? || has_any(Column::Records)?))
    }

    fn put_key(&mut self, database: Database, key: &[u8], metadata: &Metadata) {
        self.fixes.put(database.value_key(key), metadata.encode());
        for (entry, value) in entries_of(database, key, metadata) {
            self.fixes.put(entry, value);
        }
    }

    /// Returns a new key for the value with this `id`.
    fn unused_key(&self, database: Database, id: u64) -> Result<Bytes> {
        let mut key = format!("{RECOVERED_PREFIX}{id}").into_bytes();
        while self.reader.contains(&database.value_key(&key))? {
            key.push(b'+');
        }
        Ok(key.into())
    }

    /// Reports the keys of `database` to which any of the `damaged` engine keys belong.
    fn report_damaged(
        &mut self,
        database: Database,
        damaged: &[Bytes],
        strings: &BTreeMap<u64, Owner>,
        collections: &BTreeMap<u64, Owner>,
    ) {
        let key_of = |engine_key: &Bytes| {
            let (key_database, column, mut rest) = Database::split(engine_key)?;
            if key_database != database {
                return None;
            }

            let owners = match column {
                Column::Metadata => return Some(engine_key.slice_ref(rest)),
                Column::Chunks => strings,
                Column::Records => collections,
                Column::Expiry | Column::Large | Column::Garbage => return None,
            };
            let (key, _) = owners.get(&rest.try_get_u64().ok()?)?;
            Some(key.clone())
        };

        for key in BTreeSet::from_iter(damaged.iter().filter_map(key_of)) {
            self.report(database, Some(&key), Fault::LostChange);
        }
    }

    /// Returns one key for each id. Replaces several keys by a new one without an expiry.
    fn choose_owners(
        &mut self,
        database: Database,
        all: BTreeMap<u64, Vec<Owner>>,
    ) -> Result<BTreeMap<u64, Owner>> {
        let mut chosen = BTreeMap::new();
        for (id, mut owners) in all {
            if owners.len() == 1 {
                chosen.extend(owners.pop().map(|owner| (id, owner)));
                continue;
            }

            let new_key = self.unused_key(database, id)?;
            for (key, metadata) in &owners {
                self.report(database, Some(key), Fault::SharedValue(new_key.clone()));
                self.fixes.delete(database.value_key(key));
                metadata.unlist(database, key, &mut self.fixes);
            }

            // The longest string includes the chunks of the others.
            let candidates = owners.into_iter().map(|(_, metadata)| metadata);
            let latest = candidates.max_by_key(|metadata| {
                let large = metadata
                    .collection()
                    .and_then(|descriptor| descriptor.large());
                (metadata.len(), large.map(|large| large.revision))
            });
            if let Some(mut metadata) = latest {
                metadata.expires_at_ms = None;
                self.put_key(database, &new_key, &metadata);
                chosen.insert(id, (new_key, metadata));
            }
            self.flush()?;
        }
        Ok(chosen)
    }

    /// Checks that the records of each id belong either to a key that knows their size, or to a
    /// deleted collection.
    fn examine_records(&mut self, database: Database, owners: BTreeMap<u64, Owner>) -> Result<()> {
        let reader = self.reader;
        let mut stored = measure_records(self.reader, database)?;

        // Each step removes from `stored` the ids that it can explain: first, deleted collections.
        for record in reader.scan(&database.range(Column::Garbage), Direction::Forward) {
            let (engine_key, value) = record?;
            let Some((Large { id, .. }, from)) = garbage::decode(&engine_key, value) else {
                continue;
            };
            if let Some((key, _)) = owners.get(&id) {
                self.report(database, Some(key), Fault::MarkedAsGarbage);
                self.fixes.delete(engine_key);
            } else if stored.get(&id).is_some_and(|(_, first)| from <= *first) {
                // The background deletion continues at `from`, so it will reach all these records.
                stored.remove(&id);
            }
        }

        // Then the collections of existing keys.
        for (id, (key, mut metadata)) in owners {
            let (usage, _) = stored.remove(&id).unwrap_or_default();
            if let Content::Collection(descriptor) = &mut metadata.content
                && let Records::Large(large) = &mut descriptor.records
                && (large.usage.keys != usage.keys || large.usage.bytes != usage.bytes)
            {
                self.report(database, Some(&key), Fault::Size);
                large.usage = usage;
                if usage.keys == 0 {
                    descriptor.records = Records::Inline(InlineRecords::default());
                    self.fixes.delete(database.large_key(&key));
                }
                self.fixes.put(database.value_key(&key), metadata.encode());
            }
        }

        // The remaining records have no owner.
        for (id, (usage, _)) in stored {
            self.report(database, None, Fault::Orphans(usage.keys));
            let orphans = Large {
                database,
                id,
                usage,
                revision: 0,
            };
            orphans.put_garbage(b"", &mut self.fixes);
        }
        Ok(())
    }
}

/// Returns the entries that `key` must have in the columns `expiry` and `large`.
fn entries_of(
    database: Database,
    key: &[u8],
    metadata: &Metadata,
) -> impl Iterator<Item = (Bytes, Bytes)> + use<> {
    let expiry = |at| (database.expiry_key(at, key), Bytes::new());
    let listing = |id: [u8; 8]| (database.large_key(key), Bytes::copy_from_slice(&id));
    metadata
        .expires_at_ms
        .map(expiry)
        .into_iter()
        .chain(metadata.listing().map(listing))
}

/// Returns the stored expiry times of those `keys` that the column `expiry` lists.
fn expiries_of(
    reader: &dyn Reader,
    database: Database,
    keys: &BTreeSet<&Bytes>,
) -> Result<BTreeMap<Bytes, u64>> {
    let mut expiries = BTreeMap::new();
    for entry in reader.scan_keys(&database.range(Column::Expiry), Direction::Forward) {
        let mut key = entry?.slice(1..);
        if let Ok(at) = key.try_get_u64()
            && keys.contains(&key)
        {
            expiries.insert(key, at);
        }
    }
    Ok(expiries)
}

/// Returns the ids in the column `chunks` or `records`.
fn stored_ids(reader: &dyn Reader, database: Database, column: Column) -> Result<BTreeSet<u64>> {
    let mut ids = BTreeSet::new();
    for engine_key in reader.scan_keys(&database.range(column), Direction::Forward) {
        ids.extend(engine_key?.slice(1..).try_get_u64());
    }
    Ok(ids)
}

/// Returns for each id the size of its records, and the key of the first one.
fn measure_records(
    reader: &dyn Reader,
    database: Database,
) -> Result<BTreeMap<u64, (Usage, Bytes)>> {
    let mut stored = BTreeMap::new();
    for record in reader.scan(&database.range(Column::Records), Direction::Forward) {
        let (engine_key, value) = record?;
        if let Ok(id) = (&engine_key[1..]).try_get_u64() {
            let first = || (Usage::default(), engine_key.slice(RECORD_PREFIX_BYTES..));
            let (usage, _) = stored.entry(id).or_insert_with(first);
            usage.change(&engine_key, None, Some(value.len()));
        }
    }
    Ok(stored)
}
