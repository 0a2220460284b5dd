//! Opens a directory: decides which data is valid, and where the log continues.
//!
//! 1. Every segment before the last one with frames must be intact and end with a footer. Anything
//!    else is damage.
//! 2. The last segment with frames is first copied to a new file, because its bytes may be in the
//!    page cache only. It may end in bytes that were never reported as durable; these are cut off.
//! 3. If the last file ends with a batch and a footer, the log had continued in another file, which
//!    is missing. This is damage too. A clean close writes the state before the footer.
//! 4. The empty segments at the end have consecutive ids. A missing one may have contained frames.
//! 5. Nothing is cut off until the log is known to be complete. So a log that has lost data is
//!    refused at every later attempt too.

use std::path::Path;

use storage::log::{HEADER_LEN, SegmentHeader, save_segment, tail_candidates};

use crate::record::Content;
use crate::replay::Replay;
use crate::segments::{Closed, Directory, Part, Segment, SegmentFile, scan};
use crate::{CutTail, Damage, Result};

/// The content and the segments that were read from the directory of a log.
#[derive(Debug, Default)]
pub(crate) struct Opened {
    pub(crate) replay: Replay,
    pub(crate) tail: Option<CutTail>,
    pub(crate) closed: Vec<Closed>,
    /// At least one segment that can take frames. All except the first are empty.
    pub(crate) writable: Vec<Segment>,
    /// The highest id of a segment file, including the empty ones.
    pub(crate) last_id: u32,
}

/// Reads all segments, and prepares the last ones for more frames. The caller holds the directory's
/// lock.
pub(crate) fn open(directory: &Directory) -> Result<Opened> {
    let mut found = directory.list()?;
    let tails = tail_candidates(found.iter().map(|segment| (segment.id, segment.len)));
    let mut opened = Opened {
        last_id: found.last().map_or(0, |last| last.id),
        ..Opened::default()
    };

    for segment in &mut found {
        let is_tail = tails.contains(&segment.id);
        if is_tail && segment.header.is_ok() && segment.len > HEADER_LEN as u64 {
            segment.file = save_segment(&*directory.files, &segment.path)?;
        }
        opened.read(segment, is_tail)?;
    }
    if let Some(id) = missing_at_end(&found) {
        let damage = Damage::new(&directory.segment_path(id), 0, "the segment is missing");
        opened.replay.skip(damage);
    }
    if let Some(oldest) = found.first() {
        opened.replay.check_complete(&oldest.path)?;
    }

    opened.prepare_for_writes(directory)?;
    Ok(opened)
}

impl Opened {
    /// Replays one segment. `is_tail` is true if the log may end in it, so that a crash may have
    /// torn its last frames.
    fn read(&mut self, found: &SegmentFile, is_tail: bool) -> Result<()> {
        match &found.header {
            Ok(header) => self.read_frames(found, *header, is_tail)?,
            // The file is too short to contain a frame, so its bad header hides no batch. It stays
            // until it is the oldest, because removing it would leave a gap in the ids.
            Err(what) if found.len <= HEADER_LEN as u64 => {
                self.replay.damage.push(Damage::new(&found.path, 0, what));
            }
            Err(what) => self.replay.skip(Damage::new(&found.path, 0, what)),
        }

        if !is_tail {
            self.closed.push(Closed {
                id: found.id,
                len: found.len,
            });
        }
        Ok(())
    }

    fn read_frames(
        &mut self,
        found: &SegmentFile,
        header: SegmentHeader,
        is_tail: bool,
    ) -> Result<()> {
        let mut bytes = vec![0; found.len as usize];
        found.file.read_exact_at(&mut bytes, 0)?;
        let (parts, durable) = scan(&bytes, header.salt);
        let lacks_next = found.id == self.last_id && was_continued(&parts);

        let mut end = found.len;
        let mut has_footer = false;
        for part in parts {
            has_footer = false;
            match part {
                Part::Frame { raw, content } => {
                    has_footer = matches!(content, Content::Footer);
                    self.replay.read_frame(found, &raw, content)?;
                }
                // No frame records these bytes as durable, so a crash has torn them.
                Part::Bad { offset, what, .. } if is_tail && offset >= durable => {
                    self.tail = Some(CutTail {
                        path: found.path.clone(),
                        offset,
                        bytes: found.len - offset,
                        what,
                    });
                    end = offset;
                    break;
                }
                Part::Bad { offset, what, .. } => {
                    self.replay.skip(Damage::new(&found.path, offset, what));
                }
            }
        }

        let at_end = |what| Damage::new(&found.path, end, what);
        if lacks_next {
            self.replay.skip(at_end("the next segment is missing"));
        } else if is_tail {
            let segment = Segment::new(header, found.file.clone(), end, end);
            self.writable.push(segment.with_footer(has_footer));
        } else if !has_footer && end > HEADER_LEN as u64 {
            self.replay
                .skip(at_end("the segment ends without its footer"));
        }
        Ok(())
    }

    /// Cuts off the torn tail, and reserves room for frames.
    fn prepare_for_writes(&mut self, directory: &Directory) -> Result<()> {
        if let Some(tail) = &self.tail {
            let file = directory.files.open(&tail.path)?;
            file.set_len(tail.offset)?;
            file.sync_data()?;
        }

        // On a full disk, the segments get no additional room.
        for segment in &mut self.writable {
            match segment.reserve(directory.initial_bytes()) {
                Err(storage::Error::DiskFull { .. }) => {}
                reserved => reserved?,
            }
        }

        if self.writable.is_empty() {
            self.last_id += 1;
            match directory.create(self.last_id, 0) {
                Err(storage::Error::DiskFull { .. }) => return Err(disk_full(&directory.path)),
                created => self.writable.push(created?),
            }
        }
        Ok(())
    }
}

/// Returns the id of a file that is missing before one of the empty segments at the end. An earlier
/// gap needs no such check, because the frames after it show whether batches are lost.
fn missing_at_end(segments: &[SegmentFile]) -> Option<u32> {
    let exists = |id| segments.iter().any(|segment| segment.id == id);

    segments
        .iter()
        .rev()
        .take_while(|segment| segment.len <= HEADER_LEN as u64 && segment.id > 1)
        .map(|empty| empty.id - 1)
        .find(|&previous| !exists(previous))
}

/// Returns whether a segment ends with a batch and a footer, as it does after the log has changed
/// to the next segment.
fn was_continued(parts: &[Part<'_>]) -> bool {
    let [
        ..,
        Part::Frame {
            content: before, ..
        },
        Part::Frame { content: last, .. },
    ] = parts
    else {
        return false;
    };
    matches!((before, last), (Content::Batch(_), Content::Footer))
}

/// Returns the error for a full disk on which `path` needs another segment.
pub(crate) fn disk_full(path: &Path) -> crate::Error {
    crate::Error::DiskFull {
        path: path.to_owned(),
    }
}
