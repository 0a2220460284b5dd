//! Short keys in the right order for the long members of a sorted set.
//!
//! A member can be a whole job, and the engine keeps its keys in memory. So the score index has
//! only the first 256 bytes of a member, and then its digest. If a second member has the same score
//! and the same start, the first one becomes the *reference* for this start. The key of each other
//! member goes on with a *step*: where it first differs from the reference, and its next bytes.
//! Such steps sort like the members (offset-value coding: Conner, IBM Technical Disclosure
//! Bulletin 20(7), 1977). Members with equal steps get a further reference.
//!
//! ```text
//!   member           key
//!   xxx...x41        score xxx...x  BELOW at 900 "41"  END digest
//!   xxx...x57        score xxx...x                     END digest     the reference
//!   xxx...x58        score xxx...x  ABOVE at 901 "8"   END digest
//!   xxx...x63        score xxx...x  ABOVE at 900 "63"  END digest
//! ```
//!
//! A key without its digest names a *group*. A group has one member, except after [`MAX_STEPS`]
//! steps, or after the loss of a reference. Its members are then sorted when they are read.

use std::cmp::Ordering;

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::Collection;
use super::ranks::INDEX;
use super::table::DIGEST_BYTES;
use crate::Result;

/// Length from which a member counts as long, in bytes.
pub(super) const LONG_MEMBER_BYTES: usize = 256;
/// Length of the start of a key in the index: the tag, the score, and the start of the member.
const START_BYTES: usize = INDEX.len() + size_of::<f64>() + LONG_MEMBER_BYTES;
/// Number of bytes of a member that a step has.
const WINDOW_BYTES: usize = 16;
/// Length of a step: the side, the offset, the window, and the number of its used bytes.
const STEP_BYTES: usize = 1 + size_of::<u32>() + WINDOW_BYTES + 1;
const MAX_STEPS: usize = 32;
/// Number of possible references from which a scan is cheaper than a lookup of each.
const MIN_SCANNED_PATHS: usize = 16;

// In this order, a reference's own key sorts between those of the smaller and the greater members.
const BELOW: u8 = 0;
const END: u8 = 1;
const ABOVE: u8 = 2;
/// The first byte of the key of a reference. The common start of the keys that use it follows.
const REFERENCE: u8 = b'q';

/// Returns the group of `key`, a key in the index; `None` if its member is short.
pub(super) fn group_in(key: &[u8]) -> Option<&[u8]> {
    (key.len() >= START_BYTES).then(|| &key[..key.len() - DIGEST_BYTES])
}

/// Returns the group to which `member` belongs, whether it is in the set or not. `start` is the
/// start of its key.
pub(super) fn group_of(set: &Collection<'_>, start: &[u8], member: &[u8]) -> Result<Bytes> {
    let mut path = start.to_vec();
    while let Some(reference) = set.get(&reference_key(&path))?
        && reference != member
    {
        push_step(member, &reference, &mut path);
    }

    path.push(END);
    Ok(path.into())
}

/// Works like [`group_of`] for a new member. If another member has this group, it becomes a
/// reference, and the new member gets a group of its own.
pub(super) fn new_group(set: &mut Collection<'_>, start: &[u8], member: &[u8]) -> Result<Bytes> {
    let group = group_of(set, start, member)?;
    let others = set.scan_keys(&KeyRange::prefix(&group), Direction::Forward);
    let others: Vec<_> = others.take(2).collect::<Result<_>>()?;

    let mut path = group[..group.len() - 1].to_vec();
    match &others[..] {
        [other] if path.len() < START_BYTES + MAX_STEPS * STEP_BYTES => {
            let reference = set.get(other)?.ok_or_else(|| set.damaged())?;
            set.put(reference_key(&path), reference.clone())?;
            push_step(member, &reference, &mut path);
            group_of(set, &path, member)
        }
        _ => Ok(group),
    }
}

/// Deletes the references that only `keys` have used. These are in order, and were just removed
/// from the index.
pub(super) fn release_references(set: &mut Collection<'_>, keys: &[Bytes]) -> Result<()> {
    // Neighbouring keys share their shorter paths. In this order, each path is listed once.
    let mut paths = Vec::new();
    let mut previous: &[u8] = &[];
    for group in keys.iter().filter_map(|key| group_in(key)) {
        let lengths = (START_BYTES..group.len()).step_by(STEP_BYTES);
        paths.extend(
            lengths
                .map(|len| &group[..len])
                .filter(|path| !previous.starts_with(path)),
        );
        previous = group;
    }

    // Few paths have a reference. If the keys are close to each other, one scan finds these.
    if let [first, .., last] = paths[..]
        && paths.len() >= MIN_SCANNED_PATHS
    {
        let range = KeyRange::half_open(
            reference_key(first),
            storage::successor(&reference_key(last)),
        );
        let references = set.scan_keys(&range, Direction::Forward).take(paths.len());
        let references: Vec<_> = references.collect::<Result<_>>()?;
        if references.len() < paths.len() {
            paths.retain(|path| {
                references
                    .binary_search_by(|key| key[1..].cmp(path))
                    .is_ok()
            });
        }
    }

    set.prefetch(paths.iter().map(|path| reference_key(path)));
    let mut used: &[u8] = &[];
    for path in paths.into_iter().rev() {
        // A key that uses a reference also uses those before it on its path.
        if used.starts_with(path) {
            continue;
        }

        let key = reference_key(path);
        match set.value_len(&key)? {
            Some(_) if set.has_record_in(&KeyRange::prefix(path))? => used = path,
            Some(value_len) => set.delete(key, value_len),
            None => {}
        }
    }
    Ok(())
}

/// Appends the step from `reference` to `member`, which must differ.
fn push_step(member: &[u8], reference: &[u8], path: &mut Vec<u8>) {
    // Both have the same start.
    let pairs = member.iter().zip(reference).skip(LONG_MEMBER_BYTES);
    let common = LONG_MEMBER_BYTES + pairs.take_while(|(own, other)| own == other).count();

    // The more bytes a member shares with the reference, the closer to it is its key. Above the
    // reference, closer means smaller, so the offset is inverted.
    let (side, offset) = match member.cmp(reference) {
        Ordering::Less => (BELOW, common as u32),
        _ => (ABOVE, !(common as u32)),
    };
    path.push(side);
    path.extend(offset.to_be_bytes());

    let window = &member[common..member.len().min(common + WINDOW_BYTES)];
    path.extend(window);
    path.extend(std::iter::repeat_n(0, WINDOW_BYTES - window.len()));
    // The length tells the padding from real zero bytes, and sorts the shorter member first.
    path.push(window.len() as u8);
}

fn reference_key(path: &[u8]) -> Bytes {
    [&[REFERENCE], path].concat().into()
}
