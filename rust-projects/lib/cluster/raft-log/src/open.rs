//! Opens a directory: decides which data is valid, and where the log continues.
//!
//! 1. Every segment before the last one with frames must be intact and end with a footer. Anything
//!    else is damage.
//! 2. The last segment with frames is first copied to a new file, because its bytes may be in the
//!    page cache only. It may end in bytes that were never reported as durable; these are cut off.
//! 3. If the last segment is damaged, it is sealed as it is, and the log continues in the next one.
//! 4. If the last file ends with a batch and a footer, the log had continued in another file, which
//!    is missing. This is damage too. A clean close writes a list of all groups before the footer.

use std::path::Path;

use storage::log::{HEADER_LEN, SegmentHeader, save_segment, tail_candidates};

use crate::record::Place;
use crate::replay::{Outcome, Replay};
use crate::segments::{Closed, Content, Directory, Found, Part, Segment, scan};
use crate::{CutTail, Result};

/// The groups and the segments that were read from the directory of a log.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) outcome: Outcome,
    pub(crate) closed: Vec<Closed>,
    /// The segment for the next frame.
    pub(crate) active: Segment,
    /// Empty segments that were created in advance.
    pub(crate) spares: Vec<Segment>,
    pub(crate) next_id: u32,
}

/// Reads all segments. The caller holds the directory's lock.
pub(crate) fn open(directory: &Directory) -> Result<Opened> {
    let found = directory.list()?;
    let mut next_id = found.last().map_or(1, |last| last.id + 1);
    let tails = tail_candidates(found.iter().map(|segment| (segment.id, segment.len)));
    let mut reader = Reader {
        directory,
        last_id: next_id - 1,
        replay: Replay::default(),
        tail: None,
        closed: Vec::new(),
        writable: Vec::new(),
        damaged_tail: None,
        lacks_next: false,
    };
    for mut segment in found {
        let is_tail = tails.contains(&segment.id);
        if is_tail && segment.header.is_ok() && segment.len > HEADER_LEN as u64 {
            segment.file = save_segment(&*directory.files, &segment.path)?;
        }
        reader.read(&segment, is_tail)?;
    }
    let Reader {
        replay,
        tail,
        mut closed,
        mut writable,
        mut damaged_tail,
        lacks_next,
        ..
    } = reader;
    let mut outcome = replay.finish(&directory.path);
    outcome.recovered.tail = tail;
    // If the next segment is missing, record the lost entries in a second footer first. A new
    // segment would hide the loss.
    if let Some((segment, _)) = damaged_tail.as_mut().filter(|_| lacks_next) {
        segment.seal(outcome.seq)?;
    }
    // The next segment must exist before the damaged one gets its footer. Otherwise it would be
    // missing after a crash.
    let active = if writable.is_empty() {
        let created = directory.create(next_id, 0);
        next_id += 1;
        created.map_err(|error| match error {
            storage::Error::DiskFull { .. } => disk_full(&directory.path),
            error => error.into(),
        })?
    } else {
        writable.remove(0)
    };
    if let Some((mut segment, has_state)) = damaged_tail {
        segment.seal(outcome.seq)?;
        closed.push(Closed {
            has_state,
            ..segment.close()
        });
        closed.sort_by_key(|segment| segment.id);
    }
    Ok(Opened {
        outcome,
        closed,
        active,
        spares: writable,
        next_id,
    })
}

struct Reader<'a> {
    directory: &'a Directory,
    /// The highest id of a segment file, including the empty ones.
    last_id: u32,
    replay: Replay,
    tail: Option<CutTail>,
    closed: Vec<Closed>,
    /// Segments at the end of the log that can take frames. All except the first are empty.
    writable: Vec<Segment>,
    /// The last segment with frames if it is damaged, and whether it begins with a list of all
    /// groups.
    damaged_tail: Option<(Segment, bool)>,
    /// True if the log continued in a segment after the last one that exists.
    lacks_next: bool,
}

impl Reader<'_> {
    fn read(&mut self, found: &Found, is_tail: bool) -> Result<()> {
        let is_empty = found.len <= HEADER_LEN as u64;
        match &found.header {
            Ok(header) if is_empty && is_tail => {
                let segment = self.reopen(found, *header, found.len)?;
                self.writable.push(segment);
            }
            Ok(_) if is_empty => self.close(found.id, found.len, false),
            Ok(header) => self.read_frames(found, *header, is_tail)?,
            Err(what) => {
                let place = Place {
                    segment: found.id,
                    offset: 0,
                    what: what.clone(),
                };
                if !is_empty {
                    self.replay.bad(place);
                    self.close(found.id, found.len, false);
                } else {
                    self.replay.note(place);
                    // Keep the last file until another one follows it. Otherwise the next open
                    // would miss a segment.
                    if found.id != self.last_id {
                        self.directory.remove(found.id)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn close(&mut self, id: u32, len: u64, has_state: bool) {
        self.closed.push(Closed { id, len, has_state });
    }

    fn read_frames(&mut self, found: &Found, header: SegmentHeader, is_tail: bool) -> Result<()> {
        let mut bytes = vec![0; found.len as usize];
        found.file.read_exact_at(&mut bytes, 0)?;
        let (parts, durable) = scan(&bytes, header.salt);
        let has_state = matches!(
            parts.first(),
            Some(Part::Frame {
                content: Content::State(_),
                ..
            })
        );
        let lacks_next = found.id == self.last_id && was_continued(&parts);
        let mut end = found.len;
        if is_tail && let Some((offset, what)) = torn(&parts, durable) {
            end = offset;
            self.tail = Some(CutTail {
                path: found.path.clone(),
                offset,
                bytes: found.len - offset,
                what,
            });
            found.file.set_len(offset)?;
            found.file.sync_data()?;
        }
        let (is_damaged, has_footer) = self.follow(found.id, parts, end);
        if !is_tail {
            if !has_footer {
                self.replay.bad(Place {
                    segment: found.id,
                    offset: end,
                    what: "the segment ends without its footer".into(),
                });
            }
            self.close(found.id, end, has_state);
            return Ok(());
        }
        if lacks_next {
            self.lacks_next = true;
            self.replay.bad(Place {
                segment: found.id,
                offset: end,
                what: "the next segment is missing".into(),
            });
        }
        let segment = self.reopen(found, header, end)?;
        let segment = segment.with_footer(has_footer && !lacks_next);
        if is_damaged || lacks_next {
            self.damaged_tail = Some((segment, has_state));
        } else {
            self.writable.push(segment);
        }
        Ok(())
    }

    /// Processes the frames and the damaged bytes of a segment before offset `end`. Returns whether
    /// there are damaged bytes, and whether the last frame is a footer.
    fn follow(&mut self, segment: u32, parts: Vec<Part<'_>>, end: u64) -> (bool, bool) {
        let mut is_damaged = false;
        let mut has_footer = false;
        for part in parts {
            has_footer = false;
            match part {
                Part::Frame { raw, .. } if raw.offset >= end => break,
                Part::Bad { offset, .. } if offset >= end => break,
                Part::Frame { raw, content } => {
                    has_footer = matches!(content, Content::Footer);
                    self.replay
                        .frame(segment, raw.offset, raw.head.seq, content);
                }
                Part::Bad { offset, what, .. } => {
                    is_damaged = true;
                    self.replay.bad(Place {
                        segment,
                        offset,
                        what,
                    });
                }
            }
        }
        (is_damaged, has_footer)
    }

    /// Prepares a segment for more frames. On a full disk it gets no additional room.
    fn reopen(&self, found: &Found, header: SegmentHeader, len: u64) -> Result<Segment> {
        let mut segment = Segment::new(header, found.file.clone(), len, len);
        match segment.reserve(self.directory.initial_bytes()) {
            Ok(()) | Err(storage::Error::DiskFull { .. }) => Ok(segment),
            Err(error) => Err(error.into()),
        }
    }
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

/// Finds the first invalid bytes that start at or after the offset `durable`. Returns their offset
/// and the reason why they are invalid.
fn torn(parts: &[Part<'_>], durable: u64) -> Option<(u64, String)> {
    parts.iter().find_map(|part| match part {
        Part::Bad { offset, what, .. } if *offset >= durable => Some((*offset, what.clone())),
        _ => None,
    })
}

/// Returns the error for a full disk on which `path` needs another segment.
pub(crate) fn disk_full(path: &Path) -> crate::Error {
    crate::Error::DiskFull {
        path: path.to_owned(),
    }
}
