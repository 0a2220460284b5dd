//! Finds the records that contradict each other, as far as this does not depend on a type.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Buf, Bytes};
use storage::{Batch, Direction, Engine, Reader, Usage};

use super::{
    Column, Content, Database, Kind, Large, Metadata, NEXT_ID_KEY, RECORD_PREFIX_BYTES, Records,
    chunks, garbage,
};
use crate::Result;

/// Number of changes after which a batch is written.
const BATCH_CHANGES: usize = 1000;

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
    /// These many records are marked as garbage, so that the server deletes them.
    #[error("{0} records belong to no key")]
    Orphans(u64),
    /// The records are counted again.
    #[error("the stored number or size of its records is wrong")]
    Size,
    /// The elements are counted again. A key without elements is removed, unless it is a stream.
    #[error("its stored length does not match its elements")]
    Length,
    /// All elements that exist get consecutive positions, in their order.
    #[error("its elements are not at the expected positions")]
    Positions,
    /// The index is made to agree with the members.
    #[error("its index of scores does not match its members")]
    ScoreIndex,
    /// The buckets are built again.
    #[error("its counts for ranks are wrong")]
    Ranks,
    /// The counts and the owners are made to agree with the pending entries.
    #[error("its consumer groups do not match their pending entries")]
    Groups,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(key) = &self.key {
            write!(f, "key \"{}\" of ", key.escape_ascii())?;
        }
        write!(f, "database {}: {}", self.database, self.fault)
    }
}

/// The keys and metadata that point to the chunks or the records with each id.
type Owners = BTreeMap<u64, Vec<(Bytes, Metadata)>>;

/// A pass over the stored data. It computes the fix for each finding, but only a repair writes it.
pub(crate) struct Audit<'a> {
    pub(crate) reader: &'a dyn Reader,
    /// The engine behind `reader`, if this is a repair.
    engine: Option<&'a dyn Engine>,
    pub(crate) findings: Vec<Finding>,
    /// The fixes that are not written yet.
    pub(crate) fixes: Batch,
    /// The keys of the collections that [`Audit::examine_keys`] has seen.
    pub(crate) collections: Vec<(Database, Bytes, Kind)>,
}

impl<'a> Audit<'a> {
    pub(crate) fn new(reader: &'a dyn Reader, engine: Option<&'a dyn Engine>) -> Self {
        Self {
            reader,
            engine,
            findings: Vec::new(),
            fixes: Batch::new(),
            collections: Vec::new(),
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
    pub(crate) fn examine_keys(&mut self) -> Result<()> {
        let mut next_id = 0;
        for database in Database::all() {
            let (strings, collections) = self.examine_metadata(database)?;
            // Chunks whose metadata is lost would show up in the gaps of a new value with their id.
            let last_chunks = chunks::last_id(self.reader, database)?;
            for id in strings.keys().copied().chain(last_chunks) {
                next_id = next_id.max(id.saturating_add(1));
            }
            self.choose_owners(database, strings)?;
            let owners = self.choose_owners(database, collections)?;
            self.examine_records(database, owners)?;
        }
        if chunks::next_id(self.reader)? < next_id {
            self.report(Database::default(), None, Fault::NextId);
            self.fixes.put(NEXT_ID_KEY, next_id.to_be_bytes().to_vec());
        }
        self.flush().map(drop)
    }

    /// Compares the metadata with the columns `expiry` and `large`. Returns the owners of chunks,
    /// and the owners of records.
    fn examine_metadata(&mut self, database: Database) -> Result<(Owners, Owners)> {
        let (reader, mut strings, mut collections) = (self.reader, Owners::new(), Owners::new());
        for record in reader.scan(&database.range(Column::Metadata), Direction::Forward) {
            let (engine_key, envelope) = record?;
            let key = engine_key.slice(1..);
            let Ok(metadata) = Metadata::decode(database, &key, envelope) else {
                continue;
            };
            let at = metadata.expires_at_ms;
            let expiry = at.map(|at| database.expiry_key(at, &key));
            let large = metadata.is_large().then(|| database.large_key(&key));
            for entry in expiry.into_iter().chain(large) {
                if !reader.contains(&entry)? {
                    self.report(database, Some(&key), Fault::Unlisted);
                    self.fixes.put(entry, "");
                }
            }
            if self.fixes.len() >= BATCH_CHANGES {
                self.flush()?;
            }
            let owners = match &metadata.content {
                Content::Inline(_) => None,
                Content::Chunks(chunks) => Some(strings.entry(chunks.id)),
                Content::Collection(descriptor) => {
                    self.collections
                        .push((database, key.clone(), descriptor.kind));
                    descriptor.large().map(|large| collections.entry(large.id))
                }
            };
            if let Some(owners) = owners {
                owners.or_default().push((key, metadata));
            }
        }
        for entry in reader.scan_keys(&database.range(Column::Large), Direction::Forward) {
            let key = entry?.slice(1..);
            let envelope = reader.get(&database.value_key(&key))?;
            let metadata = envelope.map(|envelope| Metadata::decode(database, &key, envelope));
            if metadata.is_none_or(|metadata| metadata.is_ok_and(|it| !it.is_large())) {
                self.report(database, Some(&key), Fault::WronglyListed);
                self.fixes.delete(database.large_key(&key));
            }
        }
        Ok((strings, collections))
    }

    /// Returns one key for each id. Replaces several keys by a new one without an expiry.
    fn choose_owners(
        &mut self,
        database: Database,
        all: Owners,
    ) -> Result<BTreeMap<u64, (Bytes, Metadata)>> {
        let mut chosen = BTreeMap::new();
        for (id, mut owners) in all {
            if owners.len() == 1 {
                chosen.extend(owners.pop().map(|owner| (id, owner)));
                continue;
            }
            let mut new_key = format!("kvs-admin-recovered:{id}").into_bytes();
            while self.reader.contains(&database.value_key(&new_key))? {
                new_key.push(b'+');
            }
            let new_key = Bytes::from(new_key);
            for (key, metadata) in &owners {
                self.report(database, Some(key), Fault::SharedValue(new_key.clone()));
                self.fixes.delete(database.value_key(key));
                metadata.unlist(database, key, &mut self.fixes);
            }
            // The longest string includes the chunks of the others.
            let candidates = owners.into_iter().map(|(_, metadata)| metadata);
            let latest = candidates.max_by_key(|metadata| {
                let large = metadata.collection().and_then(|it| it.large());
                (metadata.len(), large.map(|large| large.revision))
            });
            if let Some(mut metadata) = latest {
                metadata.expires_at_ms = None;
                self.fixes
                    .put(database.value_key(&new_key), metadata.encode());
                self.fixes.put(database.large_key(&new_key), "");
                let kind = metadata.collection().map(|descriptor| descriptor.kind);
                self.collections
                    .extend(kind.map(|kind| (database, new_key.clone(), kind)));
                chosen.insert(id, (new_key, metadata));
            }
            self.flush()?;
        }
        Ok(chosen)
    }

    /// Checks that the records of each id belong either to a key that knows their size, or to a
    /// deleted collection.
    fn examine_records(
        &mut self,
        database: Database,
        owners: BTreeMap<u64, (Bytes, Metadata)>,
    ) -> Result<()> {
        let (reader, mut stored) = (self.reader, measure_records(self.reader, database)?);
        for record in reader.scan(&database.range(Column::Garbage), Direction::Forward) {
            let (engine_key, value) = record?;
            let Some((Large { id, .. }, from)) = garbage::decode(&engine_key, value) else {
                continue;
            };
            if let Some((key, _)) = owners.get(&id) {
                self.report(database, Some(key), Fault::MarkedAsGarbage);
                self.fixes.delete(engine_key);
            } else if stored.get(&id).is_some_and(|(_, first)| from <= *first) {
                stored.remove(&id);
            }
        }
        for (id, (key, mut metadata)) in owners {
            let (usage, _) = stored.remove(&id).unwrap_or_default();
            if let Content::Collection(descriptor) = &mut metadata.content
                && let Records::Large(large) = &mut descriptor.records
                && large.usage != usage
            {
                self.report(database, Some(&key), Fault::Size);
                large.usage = usage;
                if usage.keys == 0 {
                    descriptor.records = Records::Inline(Vec::new());
                    self.fixes.delete(database.large_key(&key));
                }
                self.fixes.put(database.value_key(&key), metadata.encode());
            }
        }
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
