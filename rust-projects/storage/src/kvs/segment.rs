//! Segments, which are files of frames, and the set of all segments.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;

use super::block::Blocks;
use super::format::{
    self, CHECK_LEN, FRAME_LEN, Frame, FrameKind, HEADER_LEN, Header, LAYOUT, SegmentKind,
};
use super::index::Version;
use super::invariant::invariant;
use crate::file::{self, File, FileSystem};
use crate::log::{self, Piece, Pieces, salt};
use crate::{Error, Result, Seq};

pub use crate::log::Damage;
pub(super) use crate::log::{segment_id, segment_path, temporary_path};

/// Maximum number of complete segments whose files stay open. The file of any further segment is
/// opened for each read, so that a large store does not reach the limit on open files.
pub(super) const MAX_OPEN_FILES: usize = 128;
/// Time for which background work skips a damaged segment. The next read may succeed, for example
/// if a cable was loose.
const DAMAGE_PAUSE: Duration = Duration::from_secs(600);

/// The access to the file of a segment.
#[derive(Debug)]
enum Handle {
    Open(Arc<dyn File>),
    /// Each read opens the file in this file system.
    Closed(Arc<dyn FileSystem>),
}

/// The superseded records that compaction had to keep in a segment for snapshots.
#[derive(Debug)]
pub(super) struct PinnedRecords {
    /// Position of the oldest snapshot at the time of the compaction.
    pub(super) snapshot: Seq,
    pub(super) bytes: u64,
}

/// A segment of an open engine.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) header: Header,
    /// The parts of this segment in the cache; set when the cache first uses the segment.
    pub(super) blocks: OnceLock<Arc<Blocks>>,
    /// Readers find `blocks` without a lock. To free them, the segment is replaced by one that
    /// shares this state.
    state: Arc<SegmentState>,
}

impl std::ops::Deref for Segment {
    type Target = SegmentState;

    fn deref(&self) -> &SegmentState {
        &self.state
    }
}

/// The file of a [`Segment`], and its statistics.
#[derive(Debug)]
pub(super) struct SegmentState {
    pub(super) path: PathBuf,
    handle: ArcSwap<Handle>,
    /// Size in bytes at which the segment is full.
    pub(super) capacity: u64,
    /// Number of bytes for which disk space is allocated.
    pub(super) allocated: AtomicU64,
    /// Offset at which the last written frame ends.
    pub(super) len: AtomicU64,
    /// Offset up to which the file is known to be durable.
    pub(super) synced: AtomicU64,
    /// Number of bytes that do not belong to records, such as headers. Compaction cannot free
    /// them.
    pub(super) overhead: AtomicU64,
    /// Total length of the records that are not superseded, in bytes.
    pub(super) live: AtomicI64,
    /// True if the segment ends with a durable footer.
    pub(super) sealed: AtomicBool,
    /// True if the segment's hint file was written, or is not needed.
    pub(super) hinted: AtomicBool,
    pub(super) pinned: OnceLock<PinnedRecords>,
    /// Time at which background work last found this segment damaged.
    pub(super) damaged_at: Mutex<Option<Instant>>,
}

impl Segment {
    /// Creates segment `id` of the log under its final name. The header and space for `needed`
    /// bytes are durable before the name exists.
    pub(super) fn create_log(
        files: &dyn FileSystem,
        dir: &Path,
        id: u32,
        entropy: u64,
        needed: u64,
        capacity: u64,
    ) -> Result<Self> {
        let header = Header {
            kind: SegmentKind::Log,
            id,
            salt: salt(entropy, id),
        };
        let file = log::create_segment(files, dir, &LAYOUT, header.plain(), needed)?;

        let path = segment_path(dir, id);
        let segment = Self::new(header, path, file, capacity.max(needed), HEADER_LEN as u64);
        segment.allocated.store(needed, Ordering::Relaxed);
        Ok(segment)
    }

    pub(super) fn new(
        header: Header,
        path: PathBuf,
        file: Arc<dyn File>,
        capacity: u64,
        len: u64,
    ) -> Self {
        let state = SegmentState {
            path,
            handle: ArcSwap::from_pointee(Handle::Open(file)),
            capacity,
            allocated: AtomicU64::new(len),
            len: AtomicU64::new(len),
            synced: AtomicU64::new(len),
            // The segment's header, one frame header and the footer.
            overhead: AtomicU64::new((HEADER_LEN + 2 * FRAME_LEN) as u64),
            live: AtomicI64::new(0),
            sealed: AtomicBool::new(false),
            hinted: AtomicBool::new(false),
            pinned: OnceLock::new(),
            damaged_at: Mutex::new(None),
        };
        Self {
            header,
            blocks: OnceLock::new(),
            state: Arc::new(state),
        }
    }

    pub(super) fn id(&self) -> u32 {
        self.header.id
    }

    pub(super) fn with_file<T>(&self, work: impl FnOnce(&dyn File) -> Result<T>) -> Result<T> {
        match &**self.handle.load() {
            Handle::Open(file) => work(&**file),
            Handle::Closed(files) => work(&*files.open(&self.path)?),
        }
    }

    pub(super) fn file(&self) -> Result<Arc<dyn File>> {
        match &**self.handle.load() {
            Handle::Open(file) => Ok(Arc::clone(file)),
            Handle::Closed(files) => files.open(&self.path),
        }
    }

    /// Opens the file again after it was renamed, so that error messages contain its final name.
    pub(super) fn reopen_file(&self, files: &dyn FileSystem) {
        if let Ok(file) = files.open(&self.path) {
            self.handle.store(Arc::new(Handle::Open(file)));
        }
    }

    /// Closes the file of a segment that gets no more frames. Reads still work until the file is
    /// removed.
    pub(super) fn close_file(&self, files: &Arc<dyn FileSystem>) {
        self.handle
            .store(Arc::new(Handle::Closed(Arc::clone(files))));
    }

    /// Ensures that disk space is allocated for the first `needed` bytes.
    pub(super) fn allocate(&self, needed: u64) -> Result<()> {
        if needed > self.allocated.load(Ordering::Relaxed) {
            let bytes = self.with_file(|file| log::allocate_ahead(file, needed, self.capacity))?;
            self.allocated.store(bytes, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Frees the disk space that is allocated after the end of a complete segment.
    pub(super) fn free_unused_space(&self) {
        const BLOCK_BYTES: u64 = 4096;
        if self.allocated.load(Ordering::Relaxed) > self.size() + BLOCK_BYTES {
            // After an error, the space stays allocated until compaction removes the segment.
            let _ = self.with_file(|file| file.set_len(self.size()));
        }
    }

    /// Returns the total length of the records that are not superseded, in bytes.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live.load(Ordering::Relaxed).max(0) as u64
    }

    /// Returns the share of the segment that compaction would free, in percent.
    pub(super) fn garbage_percent(&self) -> u64 {
        self.garbage() * 100 / self.size().max(1)
    }

    /// Returns true if the segment has garbage, and its share is at least `percent`.
    pub(super) fn has_garbage(&self, percent: u64) -> bool {
        self.garbage() > 0 && self.garbage_percent() >= percent
    }

    /// Returns the length of the file's content in bytes.
    pub(super) fn size(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    /// Returns the number of bytes at the end of the file that are not known to be durable.
    pub(super) fn unsynced(&self) -> u64 {
        self.size()
            .saturating_sub(self.synced.load(Ordering::Acquire))
    }

    /// Returns the number of bytes that compaction would free.
    pub(super) fn garbage(&self) -> u64 {
        let live = self.live_bytes();
        let overhead = self.overhead.load(Ordering::Relaxed);
        self.size().saturating_sub(live + overhead)
    }

    /// Returns whether the `oldest` open snapshot still needs at least half of the garbage.
    pub(super) fn is_mostly_pinned(&self, oldest: Option<Seq>) -> bool {
        self.pinned.get().is_some_and(|pinned| {
            Some(pinned.snapshot) == oldest && self.garbage() <= 2 * pinned.bytes
        })
    }

    /// Sets the total length of the records in this compacted segment. The other bytes are
    /// overhead, which another compaction would not free.
    pub(super) fn set_record_bytes(&self, bytes: u64) {
        self.overhead
            .store(self.size().saturating_sub(bytes), Ordering::Relaxed);
    }

    /// Returns whether background work has recently found this segment damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.damaged_at
            .lock()
            .is_some_and(|at| at.elapsed() < DAMAGE_PAUSE)
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.sealed.load(Ordering::Acquire)
    }

    /// Appends frames at `offset`, the current end of the segment. Frames are never
    /// overwritten, so they can be cached.
    pub(super) fn write(&self, bytes: &[u8], offset: u64) -> Result<()> {
        invariant!(offset == self.size(), "a segment only grows");
        // A segment that was closed cleanly accepts more frames after its footer.
        self.sealed.store(false, Ordering::Release);
        self.with_file(|file| file.write_all_at(bytes, offset))?;
        self.len
            .store(offset + bytes.len() as u64, Ordering::Release);
        Ok(())
    }

    /// Ends the segment with a durable footer, which contains the sequence number `seq`.
    pub(super) fn seal(&self, seq: u64) -> Result<()> {
        if self.is_sealed() {
            return Ok(());
        }

        // The footer states that everything before it is durable, so sync that first.
        self.with_file(|file| file.sync_data())?;
        self.add_footer(seq)
    }

    /// Works like [`Segment::seal`] for a segment whose frames are durable.
    pub(super) fn add_footer(&self, seq: u64) -> Result<()> {
        let offset = self.size();
        self.write(&log::footer(self.header.salt, offset, seq), offset)?;
        self.with_file(|file| file.sync_data())?;
        self.synced.store(self.size(), Ordering::Release);
        self.sealed.store(true, Ordering::Release);
        Ok(())
    }

    /// Returns the value of `version`, after verifying its checksum.
    pub(super) fn read_value(&self, key: &[u8], version: &Version) -> Result<Bytes> {
        const SMALL: usize = 1024;
        let value_len = version.value_len().unwrap_or(0);
        let len = value_len + CHECK_LEN;
        let offset = u64::from(version.offset);

        // A buffer on the stack saves an allocation.
        if len <= SMALL {
            let mut buffer = [0; SMALL];
            self.read_at(&mut buffer[..len], offset)?;
            self.check_value(key, &buffer[..len], offset)?;
            return Ok(Bytes::copy_from_slice(&buffer[..value_len]));
        }

        let mut buffer = vec![0; len];
        self.read_at(&mut buffer, offset)?;
        self.check_value(key, &buffer, offset)?;
        buffer.truncate(value_len);
        Ok(Bytes::from(buffer))
    }

    fn check_value(&self, key: &[u8], bytes: &[u8], offset: u64) -> Result<()> {
        if value_matches(key, bytes) {
            return Ok(());
        }

        let what = format!(
            "the checksum of the value of key {:?} does not match",
            key.escape_ascii().to_string()
        );
        let value = &bytes[..bytes.len() - CHECK_LEN];
        Err(Error::corrupt(&self.path, offset, what).with_damaged_value(Some(value)))
    }

    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        self.with_file(|file| file.read_exact_at(buffer, offset))
    }

    /// Copies the first `len` bytes to another file.
    pub(super) fn copy_to(&self, target: &dyn File, len: u64) -> Result<()> {
        self.with_file(|file| file::copy(file, target, len))
    }

    /// Reads the whole segment, up to the end of its frames.
    pub(super) fn read_all(&self) -> Result<Vec<u8>> {
        let mut bytes = vec![0; self.size() as usize];
        self.read_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Cuts the file to `len` bytes, durably. Only called before readers have access.
    pub(super) fn cut(&self, len: u64) -> Result<()> {
        debug_assert!(self.blocks.get().is_none(), "no block is cached yet");
        self.with_file(|file| file.set_len(len))?;
        self.with_file(|file| file.sync_data())?;
        self.len.store(len, Ordering::Release);
        self.synced.store(len, Ordering::Release);
        Ok(())
    }
}

/// Returns whether the checksum at the end of `bytes` matches `key` and the value, which is the
/// rest of `bytes`.
pub(super) fn value_matches(key: &[u8], bytes: &[u8]) -> bool {
    let (value, check) = bytes.split_at(bytes.len() - CHECK_LEN);
    format::value_check(key, value).to_le_bytes() == *check
}

/// Returns the value in `bytes`, which should contain `key`, the value and the checksum of both;
/// `None` if the key differs or the checksum does not match.
pub(super) fn record_value<'a>(key: &[u8], bytes: &'a [u8]) -> Option<&'a [u8]> {
    let (pair, check) = bytes.split_last_chunk::<CHECK_LEN>()?;
    let value = pair.strip_prefix(key)?;
    (crc32fast::hash(pair).to_le_bytes() == *check).then_some(value)
}

/// All segments by id. Readers take no lock.
#[derive(Debug, Default)]
pub(super) struct SegmentSet {
    sorted: ArcSwap<Vec<Arc<Segment>>>,
}

impl SegmentSet {
    pub(super) fn new(mut segments: Vec<Arc<Segment>>) -> Self {
        segments.sort_by_key(|segment| segment.id());
        Self {
            sorted: ArcSwap::from_pointee(segments),
        }
    }

    pub(super) fn all(&self) -> Arc<Vec<Arc<Segment>>> {
        self.sorted.load_full()
    }

    /// Returns the sum of `bytes` over all segments.
    pub(super) fn sum(&self, bytes: fn(&Segment) -> u64) -> u64 {
        self.all().iter().map(|segment| bytes(segment)).sum()
    }

    /// Calls `read` with segment `id` and returns its result; `None` if there is no such segment.
    /// Does not change the segment's reference count.
    pub(super) fn with<T>(&self, id: u32, read: impl FnOnce(&Segment) -> T) -> Option<T> {
        let sorted = self.sorted.load();
        let at = sorted
            .binary_search_by_key(&id, |segment| segment.id())
            .ok()?;
        Some(read(&sorted[at]))
    }

    /// Reads from segment `id`. Returns `None` if compaction has removed the segment before or
    /// during the read.
    pub(super) fn read<T>(
        &self,
        id: u32,
        read: impl FnOnce(&Segment) -> Result<T>,
    ) -> Result<Option<T>> {
        match self.with(id, read) {
            Some(Err(_)) if self.with(id, |_| ()).is_none() => Ok(None),
            result => result.transpose(),
        }
    }

    /// Closes the file of the segment `complete` if more than [`MAX_OPEN_FILES`] are open.
    pub(super) fn limit_open_files(&self, complete: &Segment, files: &Arc<dyn FileSystem>) {
        let is_open = |segment: &&Arc<Segment>| matches!(**segment.handle.load(), Handle::Open(_));
        if self.all().iter().filter(is_open).count() > MAX_OPEN_FILES {
            complete.close_file(files);
        }
    }

    pub(super) fn insert(&self, segment: &Arc<Segment>) {
        self.sorted.rcu(|sorted| {
            let mut new = sorted.to_vec();
            let at = new.partition_point(|other| other.id() < segment.id());
            new.insert(at, Arc::clone(segment));
            new
        });
    }

    /// Frees the cache's tables of the sealed segments, once their current readers have finished.
    pub(super) fn drop_cache_tables(&self) {
        let without_tables = |segment: &Arc<Segment>| {
            if !segment.is_sealed() || segment.blocks.get().is_none() {
                return Arc::clone(segment);
            }
            Arc::new(Segment {
                header: segment.header,
                blocks: OnceLock::new(),
                state: Arc::clone(&segment.state),
            })
        };
        self.sorted
            .rcu(|sorted| Vec::from_iter(sorted.iter().map(without_tables)));
    }

    pub(super) fn remove(&self, id: u32) {
        self.sorted.rcu(|sorted| {
            let others = sorted.iter().filter(|segment| segment.id() != id);
            others.cloned().collect::<Vec<_>>()
        });
    }
}

/// The result of scanning the frames of a segment from its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanEnd {
    /// Offset at which the last frame before the first damage ends.
    pub end: u64,
    /// True if the last frame before the damage is a footer.
    pub footer: bool,
    /// Largest sequence number before the damage.
    pub seq: u64,
    /// The damage at which the scan ended; `None` at the end of the file.
    pub damage: Option<Damage>,
}

/// The treatment of the intact frames that follow damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtDamage {
    /// The scan does not visit them.
    Stop,
    /// The scan visits them too.
    Continue,
}

/// Scans the frames of a segment whose header is already decoded, and calls `visit` for the intact
/// ones.
pub fn scan<'a>(
    bytes: &'a [u8],
    header: &Header,
    at_damage: AtDamage,
    mut visit: impl FnMut(Frame<'a>),
) -> ScanEnd {
    let mut result = ScanEnd {
        end: HEADER_LEN as u64,
        footer: false,
        seq: 0,
        damage: None,
    };

    let mut durable = HEADER_LEN as u64;
    for piece in Pieces::new(bytes, &LAYOUT, header.salt, intact_frame) {
        match piece {
            Piece::Frame {
                raw,
                content: frame,
            } => {
                durable = durable.max(frame.durable);
                if result.damage.is_none() {
                    result.end = raw.end();
                    result.footer = frame.kind == FrameKind::Footer;
                    result.seq = result.seq.max(frame.seq);
                }
                if result.damage.is_none() || at_damage == AtDamage::Continue {
                    visit(frame);
                }
            }
            Piece::Bad { offset, what, .. } => {
                result.damage.get_or_insert(Damage {
                    offset,
                    what,
                    durable: 0,
                });
            }
        }
    }

    // A frame after the damage can show that the damaged bytes were durable.
    if let Some(damage) = &mut result.damage {
        damage.durable = durable;
    }
    result
}

/// Returns the frame if all its records can be decoded, and otherwise the reason.
pub(super) fn intact_frame(raw: log::RawFrame<'_>) -> std::result::Result<Frame<'_>, String> {
    let frame = Frame::from(raw);
    for record in frame.records() {
        record?;
    }
    Ok(frame)
}

/// Returns true if the segment belongs to the log, and false if compaction wrote it.
pub(super) fn is_log(segment: &Segment) -> bool {
    segment.header.kind == SegmentKind::Log
}

/// Offset and length of a part of a file, in bytes.
pub(super) struct Extent {
    pub(super) offset: u64,
    pub(super) len: u64,
}

/// Reads a file, with zeros for the blocks that the disk fails to read. Also returns the location
/// of those blocks.
pub(super) fn read_readable(files: &dyn FileSystem, path: &Path) -> Result<(Vec<u8>, Vec<Extent>)> {
    const BLOCK: usize = 4096;
    let file = files.open_to_read(path)?;
    let mut bytes = vec![0; file.len()? as usize];
    let mut unreadable = Vec::new();
    if read_block(&*file, &mut bytes, 0)? {
        return Ok((bytes, unreadable));
    }

    let mut offset = 0;
    for block in bytes.chunks_mut(BLOCK) {
        let len = block.len() as u64;
        if !read_block(&*file, block, offset)? {
            unreadable.push(Extent { offset, len });
        }
        offset += len;
    }
    Ok((bytes, unreadable))
}

/// Reads into `block`, or fills it with zeros if the disk fails to read it. Returns whether the
/// read succeeded.
pub(super) fn read_block(file: &dyn File, block: &mut [u8], offset: u64) -> Result<bool> {
    match file.read_exact_at(block, offset) {
        Ok(()) => Ok(true),
        Err(error) if error.is_damage() => {
            block.fill(0);
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Turns an error into [`Error::Corrupt`] if [`Error::is_damage`] is true.
pub(super) fn unreadable_as_damage(error: Error, offset: u32) -> Error {
    match &error {
        Error::Io { path, source, .. } if error.is_damage() => {
            Error::corrupt(path, offset.into(), format!("cannot read it: {source}"))
        }
        _ => error,
    }
}
