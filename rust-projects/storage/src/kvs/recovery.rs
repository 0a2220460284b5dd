//! Recovery when a directory is opened: decides which records are valid, and builds the index from
//! them.
//!
//! 1. Every segment except the last one of the log must be intact. Anything else is corruption,
//!    reported with file and offset.
//! 2. The last segment, unless it was closed cleanly, is first copied to a new file, because its
//!    bytes may be in the page cache only. It may end in frames that were never acknowledged as
//!    durable; these are cut off and reported. Zeros at its end are cut off silently.
//! 3. The sorted records of all segments are merged key by key: the highest sequence number wins,
//!    and the other puts are counted as stale. The index is built in key order. Only a
//!    [window](super::hint_stream) of each segment's records is in memory meanwhile.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::format::{HEADER_LEN, Header, SegmentKind, tombstone_len, version_len};
use super::hint::{Hint, HintBuilder, HintRange, durable_len, hint_path};
use super::hint_stream::HintStream;
use super::index::{Builder, Census, Index, Version};
use super::options::{CutTail, Options, Recovery};
use super::segment::{self, AtDamage, Damage, MAX_OPEN_FILES, Segment, read_readable, segment_id};
use super::segment_list;
use super::shared::{Columns, RangeDeletion};
use super::sweep::RangeSweep;
use crate::file::FileSystem;
use crate::log;
use crate::pool::MemoryPool;
use crate::{Error, Result, Seq};

/// Memory for the windows of all hint files together, in segments.
const WINDOW_SEGMENTS: u64 = 4;
/// The limit on that memory, in bytes.
const MAX_WINDOWS_BYTES: u64 = 32 << 20;
const MIN_WINDOW_BYTES: usize = 512;
/// Free disk space, in segments, that recovery does not take for hint files.
const SPARED_SEGMENTS: u64 = 4;

/// The segments and the index that recovery has read from a data directory.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) segments: Vec<Arc<Segment>>,
    /// The last segment of the log, if more frames can be appended to it.
    pub(super) tail: Option<Arc<Segment>>,
    /// The ids in the list of segments.
    pub(super) listed: Vec<u32>,
    pub(super) index: Index,
    pub(super) keys: u64,
    pub(super) columns: Columns,
    pub(super) census: Census,
    pub(super) ranges: BTreeMap<u32, RangeDeletion>,
    /// Largest sequence number in the data directory.
    pub(super) seq: Seq,
    pub(super) next_segment: u32,
    pub(super) recovery: Recovery,
}

/// Reads the segments of `dir`. The caller holds the directory's lock.
pub(super) fn recover(options: &Options, dir: &Path) -> Result<Recovered> {
    let files = &*options.files;
    let paths = clean_up(files, dir)?;
    let headers = paths
        .iter()
        .map(|(id, path)| read_header(files, path, *id))
        .collect::<Result<Vec<_>>>()?;

    let mut log_segments = Vec::new();
    for ((id, path), header) in paths.iter().zip(&headers) {
        let len = files.open(path)?.len()?;
        if header.kind == SegmentKind::Log {
            log_segments.push((*id, len));
        }
    }
    let tails = log::tail_candidates(log_segments.into_iter());

    let mut recovery = Recovery::default();
    let mut segments = Vec::new();
    let mut merge = Merge::new(options, paths.len());
    for ((id, path), header) in paths.iter().zip(&headers) {
        let is_tail = tails.contains(id);
        let (segment, hint) = open_segment(files, path, *header, is_tail, &mut recovery)?;
        merge.add(&segment, hint, is_tail)?;
        // Only the files of the newest segments stay open.
        if !is_tail && paths.len() - segments.len() > MAX_OPEN_FILES {
            segment.close_file(&options.files);
        }
        segments.push(Arc::new(segment));
    }

    let tail = tails
        .last()
        .and_then(|id| segments.iter().find(|segment| segment.id() == *id));
    let tail = tail.cloned();
    seal_all_but(&segments, tail.as_deref())?;

    let seq = merge.seq;
    let merged = merge.run(&options.memory)?;
    for (segment, total) in segments.iter().zip(&merged.totals) {
        if segment.header.kind == SegmentKind::Compacted {
            segment.set_record_bytes(*total);
        }
        let live = merged.live.get(&segment.id()).copied().unwrap_or(0);
        segment.live.store(live, Ordering::Relaxed);
    }

    Ok(Recovered {
        next_segment: paths.last().map_or(1, |(id, _)| id + 1),
        segments,
        tail,
        listed: segment_list::read(files, dir)?.unwrap_or_default(),
        index: merged.index,
        keys: merged.keys,
        columns: merged.columns,
        census: merged.census,
        ranges: merged.ranges,
        seq,
        recovery,
    })
}

/// Removes the files that an interrupted compaction or rotation left, and lists the segments by id.
/// Fails if a segment is missing.
fn clean_up(files: &dyn FileSystem, dir: &Path) -> Result<Vec<(u32, PathBuf)>> {
    if let Some(path) = segment_list::missing(files, dir)?.first() {
        return Err(Error::corrupt(
            path,
            0,
            segment_list::describe_missing(path),
        ));
    }

    let mut segments = Vec::new();
    let mut hints = Vec::new();
    for path in files.list(dir)? {
        let extension = path.extension().and_then(|extension| extension.to_str());
        if log::is_temporary(&path) {
            files.remove(&path)?;
        } else if extension == Some("hint") && segment_id(&path.with_extension("segment")).is_some()
        {
            hints.push(path);
        } else if let Some(id) = segment_id(&path) {
            segments.push((id, path));
        }
    }

    // A crash during compaction can leave a hint file without its segment.
    for hint in hints {
        let segment = hint.with_extension("segment");
        let found = segments.binary_search_by_key(&&segment, |(_, path)| path);
        if found.is_err() {
            files.remove(&hint)?;
        }
    }

    // An earlier process may have ended before it synced the names found here.
    files.sync_dir(dir)?;
    segments.sort();
    Ok(segments)
}

fn read_header(files: &dyn FileSystem, path: &Path, id: u32) -> Result<Header> {
    let file = files.open(path)?;
    let mut bytes = [0; HEADER_LEN];
    let len = file.len()?.min(HEADER_LEN as u64) as usize;
    file.read_exact_at(&mut bytes[..len], 0)?;

    let header = Header::decode(&bytes[..len]).map_err(|what| Error::corrupt(path, 0, what))?;
    if header.id != id {
        let what = format!(
            "the header has segment number {}, but the file name has {id}",
            header.id
        );
        return Err(Error::corrupt(path, log::SegmentHeader::ID_AT as u64, what));
    }
    Ok(header)
}

/// Opens a segment, and lists its records: from its hint file, or else by reading all frames. If it
/// is the tail of the log, cuts off an unfinished write.
fn open_segment(
    files: &dyn FileSystem,
    path: &Path,
    header: Header,
    is_tail: bool,
    recovery: &mut Recovery,
) -> Result<(Segment, Hint)> {
    let mut file = files.open(path)?;
    let len = file.len()?;
    // A hint file is written only after the segment's footer was synced, so a segment with a valid
    // hint file is complete.
    let (hint, durable) = read_hint(files, path, &header, len)?;
    if is_tail && hint.is_none() && len > HEADER_LEN as u64 {
        file = log::save_segment(files, path)?;
    }

    let segment = Segment::new(header, path.to_owned(), file, len, len);
    if let Some(hint) = hint {
        recovery.hinted += 1;
        segment.sealed.store(true, Ordering::Relaxed);
        segment.hinted.store(true, Ordering::Relaxed);
        return Ok((segment, hint));
    }

    recovery.scanned += 1;
    let bytes = segment.read_all()?;
    let mut builder = HintBuilder::new(header);
    let mut scan = segment::scan(&bytes, &header, AtDamage::Stop, |frame| {
        builder.add_frame(&frame);
    });
    if let Some(damage) = &mut scan.damage {
        damage.durable = damage.durable.max(durable);
        check_torn(path, damage, is_tail)?;
        recovery.cut = (damage.what != log::ONLY_ZEROS).then(|| CutTail {
            path: path.to_owned(),
            offset: scan.end,
            bytes: len - scan.end,
            what: damage.what.clone(),
        });
        segment.cut(scan.end)?;
    }

    if !scan.footer && !is_tail {
        return Err(Error::corrupt(
            path,
            scan.end,
            "the segment ends without its footer",
        ));
    }

    segment.sealed.store(scan.footer, Ordering::Relaxed);
    let hint = Hint::decode(builder.finish(scan.end), &header, scan.end);
    Ok((segment, hint.expect("an encoded hint can be decoded")))
}

/// Returns [`Error::Corrupt`] unless a crash explains `damage`.
fn check_torn(path: &Path, damage: &Damage, is_tail: bool) -> Result<()> {
    if is_tail && damage.is_torn_tail() {
        return Ok(());
    }
    let what = if is_tail {
        format!(
            "{}, although the log was durable up to offset {}",
            damage.what, damage.durable
        )
    } else {
        damage.what.clone()
    };
    Err(Error::corrupt(path, damage.offset, what))
}

/// Returns the segment's hint file if it is up to date, and the number of bytes that it shows to be
/// durable.
fn read_hint(
    files: &dyn FileSystem,
    path: &Path,
    header: &Header,
    len: u64,
) -> Result<(Option<Hint>, u64)> {
    let hint = hint_path(path);
    if !files.exists(&hint)? {
        return Ok((None, 0));
    }

    // If the disk cannot read a block, the checksum is wrong, and the hint file is not used.
    let (bytes, _) = read_readable(files, &hint)?;
    let durable = durable_len(&bytes, header);
    if durable > len {
        let what = "the segment is shorter than its hint file records";
        return Err(Error::corrupt(path, len, what));
    }
    Ok((Hint::decode(bytes, header, len), durable))
}

/// Seals all log segments except `tail`: after a crash, the segment before the newest one may lack
/// its footer.
fn seal_all_but(segments: &[Arc<Segment>], tail: Option<&Segment>) -> Result<()> {
    for segment in segments {
        if Some(segment.id()) != tail.map(Segment::id) && !segment.is_sealed() {
            segment.seal(0)?;
        }
    }
    Ok(())
}

/// A merge of the records of all segments into one index.
struct Merge<'a> {
    files: &'a dyn FileSystem,
    window_bytes: usize,
    /// Free disk space in bytes below which no hint file is written.
    spared_disk_bytes: u64,
    /// The segments that have further records. The one with the smallest key is on top.
    heap: BinaryHeap<Reverse<Box<HintStream>>>,
    /// Total length of all records of each segment in bytes, in the order of the segments.
    totals: Vec<u64>,
    ranges: Vec<HintRange>,
    /// Largest sequence number in the segments.
    seq: Seq,
}

struct Merged {
    index: Index,
    keys: u64,
    columns: Columns,
    census: Census,
    ranges: BTreeMap<u32, RangeDeletion>,
    /// For each segment id, the total length in bytes of the records that are not superseded.
    live: HashMap<u32, i64>,
    /// Total length of all records of each segment in bytes, in the order of the segments.
    totals: Vec<u64>,
}

impl<'a> Merge<'a> {
    /// Prepares for this number of `segments`.
    fn new(options: &'a Options, segments: usize) -> Self {
        let all_windows = MAX_WINDOWS_BYTES.min(WINDOW_SEGMENTS * options.segment_bytes) as usize;
        Self {
            files: &*options.files,
            window_bytes: MIN_WINDOW_BYTES.max(all_windows / segments.max(1)),
            spared_disk_bytes: SPARED_SEGMENTS * options.segment_bytes,
            heap: BinaryHeap::new(),
            totals: Vec::new(),
            ranges: Vec::new(),
            seq: 0,
        }
    }

    /// Adds the records of the next segment. `is_tail` is true if it may not be durable yet.
    fn add(&mut self, segment: &Segment, mut hint: Hint, is_tail: bool) -> Result<()> {
        // Records that exceed their window need a file. Without one, they all stay in memory.
        // On a nearly full disk, deletions need the space more.
        let (_, records) = hint.record_bytes();
        let has_file = segment.hinted.load(Ordering::Relaxed)
            || (records.len() > self.window_bytes
                && !is_tail
                && self.files.space(&segment.path).available > self.spared_disk_bytes
                && hint.store(self.files, segment).is_ok());
        segment.hinted.store(has_file, Ordering::Relaxed);

        let path = has_file.then(|| hint_path(&segment.path));
        let mut stream = HintStream::new(self.totals.len(), &hint, path, self.window_bytes);
        if stream.advance(self.files)? {
            self.heap.push(Reverse(Box::new(stream)));
        }

        let range_bytes = hint.ranges.iter().map(|range| range.record_len).sum();
        self.totals.push(range_bytes);
        self.ranges.append(&mut hint.ranges);
        self.seq = self.seq.max(hint.seq);
        Ok(())
    }

    fn run(mut self, memory: &Arc<MemoryPool>) -> Result<Merged> {
        let ranges = std::mem::take(&mut self.ranges);
        let mut ranges = RangeSweep::new(&ranges);

        let mut builder = Builder::new(memory);
        let mut live: HashMap<u32, i64> = HashMap::new();
        let mut keys = 0;
        let mut columns = Columns::new();
        let mut current_key = Vec::new();
        while let Some(Reverse(first)) = self.heap.peek() {
            first.key().clone_into(&mut current_key);
            let key = &current_key[..];
            let (newest, puts) = self.take_key(key)?;
            let range = ranges.newest_over(key);
            match range.filter(|(_, range)| range.seq > newest.seq) {
                Some((id, _)) if puts > 0 => {
                    let seq = ranges.take_key(id);
                    builder.push(key, Version::range_tombstone(seq, id as u32), puts);
                }
                // The range deletion hides no value of this key.
                Some(_) => {}
                None if newest.is_put() => {
                    keys += 1;
                    columns.change(key, None, newest.value_len());
                    let len = version_len(key.len(), newest.value_len());
                    *live.entry(newest.segment).or_default() += len as i64;
                    builder.push(key, newest, puts - 1);
                }
                None if puts > 0 => {
                    *live.entry(newest.segment).or_default() += tombstone_len(key.len()) as i64;
                    builder.push(key, newest, puts);
                }
                // A tombstone that hides no record is dropped.
                None => {}
            }
        }

        let ranges = ranges.finish(&mut live);
        let (index, census) = builder.finish();
        Ok(Merged {
            index,
            keys,
            columns,
            census,
            ranges,
            live,
            totals: self.totals,
        })
    }

    /// Takes all records of `key` from the sorted lists of the segments' records. Returns the
    /// newest version of the key and the number of its put records.
    fn take_key(&mut self, key: &[u8]) -> Result<(Version, u32)> {
        let mut newest: Option<Version> = None;
        let mut puts = 0;
        while let Some(mut first) = self.heap.peek_mut()
            && first.0.key() == key
        {
            let Reverse(stream) = &mut *first;
            let version = stream.version();
            puts += u32::from(version.is_put());
            self.totals[stream.source] += version_len(key.len(), version.value_len());

            // If two records in one segment have the same sequence number, the second is a later
            // change of the same batch. If they are in different segments, one is a copy of the
            // other, and it does not matter which one is used.
            if newest.is_none_or(|newest| version.seq >= newest.seq) {
                newest = Some(version);
            }

            if !stream.advance(self.files)? {
                PeekMut::pop(first);
            }
        }
        Ok((newest.expect("a segment has a record of the key"), puts))
    }
}
