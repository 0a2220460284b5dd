//! The encoding of the records in frames. `docs/format-raft-log.md` describes the bytes.
//!
//! Decoding never panics, and allocates memory only in proportion to the length of its input.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft::{Configuration, Entry, HardState, LogId, NodeId, Payload};
use storage::log::{Cursor, FOOTER, Layout, put_varint};

use crate::group::GroupState;
use crate::{Base, GroupId};

/// Version of the format, in the identity file and in every segment.
pub const FORMAT: u32 = 1;

/// The purpose of a segment, as stored in its header. All segments of a Raft log have this value.
pub(crate) const SEGMENT: u8 = b'R';
/// Kind of a frame with one or more records of groups: a batch.
pub(crate) const BATCH: u8 = b'B';
/// Kind of a frame that lists the state of all groups.
pub(crate) const STATE: u8 = b'S';

pub(crate) const LAYOUT: Layout = Layout {
    magic: *b"KPRAFTL",
    format: FORMAT,
    owner: "the Raft log",
    segment_kinds: &[SEGMENT],
    frame_kinds: &[BATCH, STATE, FOOTER],
};

/// The change that a record makes to its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    /// Writes the content of [`raft::Write`].
    Write {
        hard_state: Option<HardState>,
        base: Option<Base>,
        entries: Cow<'a, [Entry]>,
    },
    /// Removes the entries up to and including the one that the new [`Base`] names.
    Purge(Base),
    /// Entries that were copied unchanged from an old segment.
    Moved(Vec<Entry>),
}

/// A decoded record of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) group: GroupId,
    /// Number of the batch with the group's previous record; 0 if there is none.
    pub(crate) previous: u64,
    pub(crate) change: Change<'static>,
}

/// The location and description of damage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) segment: u32,
    pub(crate) offset: u64,
    pub(crate) what: String,
}

/// The records of a frame of kind [`STATE`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct State {
    /// Damage that may have destroyed all records of groups that are not in `groups`.
    pub(crate) unlisted: Option<Place>,
    /// The groups, without the segments of their entries.
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
}

const WRITE: u8 = 1;
const PURGE: u8 = 2;
const MOVED: u8 = 3;

const HARD_STATE: u8 = 2;
const SNAPSHOT: u8 = 4;
const ENTRIES: u8 = 8;

const BASE: u8 = 1;
const DAMAGED: u8 = 2;

const NOOP: u8 = 0;
const COMMAND: u8 = 1;
const CONFIGURATION: u8 = 2;

/// Appends a record of `group` to a batch that will have number `seq`. `previous` is the number of
/// the batch with the group's previous record, or 0.
pub(crate) fn put_record(
    out: &mut Vec<u8>,
    seq: u64,
    group: GroupId,
    previous: u64,
    change: &Change<'_>,
) {
    put_varint(out, group);
    put_varint(out, seq - previous);
    match change {
        Change::Write {
            hard_state,
            base,
            entries,
        } => {
            let flag = |is_set, flag| if is_set { flag } else { 0 };
            out.push(WRITE);
            out.push(
                flag(hard_state.is_some(), HARD_STATE)
                    | flag(base.is_some(), SNAPSHOT)
                    | flag(!entries.is_empty(), ENTRIES),
            );
            if let Some(hard_state) = hard_state {
                put_hard_state(out, hard_state);
            }
            if let Some(base) = base {
                put_base(out, base);
            }
            put_entries(out, entries);
        }
        Change::Purge(base) => {
            out.push(PURGE);
            put_base(out, base);
        }
        Change::Moved(entries) => {
            out.push(MOVED);
            put_entries(out, entries);
        }
    }
}

/// Decodes the records of batch `seq`; `None` if the payload is not exactly `count` records.
pub(crate) fn take_batch(payload: &[u8], seq: u64, count: u32) -> Option<Vec<Record>> {
    let mut cursor = Cursor {
        bytes: payload,
        position: 0,
    };
    let mut records = Vec::new();
    for _ in 0..count {
        let group = cursor.varint()?;
        let previous = seq.checked_sub(cursor.varint()?)?;
        let change = take_change(&mut cursor)?;
        records.push(Record {
            group,
            previous,
            change,
        });
    }
    (cursor.position == payload.len()).then_some(records)
}

fn take_change(cursor: &mut Cursor<'_>) -> Option<Change<'static>> {
    let change = match cursor.byte()? {
        WRITE => {
            let flags = cursor.byte()?;
            if flags & !(HARD_STATE | SNAPSHOT | ENTRIES) != 0 {
                return None;
            }
            let is_set = |flag| flags & flag != 0;
            let hard_state = if is_set(HARD_STATE) {
                Some(take_hard_state(cursor)?)
            } else {
                None
            };
            let base = if is_set(SNAPSHOT) {
                Some(take_base(cursor)?)
            } else {
                None
            };
            let entries = if is_set(ENTRIES) {
                take_entries(cursor)?
            } else {
                Vec::new()
            };
            Change::Write {
                hard_state,
                base,
                entries: entries.into(),
            }
        }
        PURGE => Change::Purge(take_base(cursor)?),
        MOVED => Change::Moved(take_entries(cursor)?),
        _ => return None,
    };
    Some(change)
}

/// Appends the records of a frame of kind [`STATE`] that follows batch `seq`, and returns their
/// number.
pub(crate) fn put_state(
    out: &mut Vec<u8>,
    seq: u64,
    unlisted: Option<&Place>,
    groups: &BTreeMap<GroupId, GroupState>,
) -> u32 {
    put_place(out, unlisted);
    for (group, state) in groups {
        put_varint(out, *group);
        put_varint(out, seq - state.latest);
        let base_flag = if state.base.is_some() { BASE } else { 0 };
        let damage_flag = if state.damage.is_some() { DAMAGED } else { 0 };
        out.push(base_flag | damage_flag);
        put_hard_state(out, &state.hard_state);
        if let Some(base) = &state.base {
            put_base(out, base);
        }
        put_log_id(out, state.last);
        if state.damage.is_some() {
            put_place(out, state.damage.as_ref());
        }
    }
    groups.len() as u32
}

/// Decodes the result of [`put_state`]; `None` for any other bytes.
pub(crate) fn take_state(payload: &[u8], seq: u64, count: u32) -> Option<State> {
    let mut cursor = Cursor {
        bytes: payload,
        position: 0,
    };
    let mut state = State {
        unlisted: take_place(&mut cursor)?,
        groups: BTreeMap::new(),
    };
    for _ in 0..count {
        let (group, listed) = take_group(&mut cursor, seq)?;
        state.groups.insert(group, listed);
    }
    (cursor.position == payload.len()).then_some(state)
}

fn take_group(cursor: &mut Cursor<'_>, seq: u64) -> Option<(GroupId, GroupState)> {
    let group = cursor.varint()?;
    let latest = seq.checked_sub(cursor.varint()?)?;
    let flags = cursor.byte()?;
    if flags >= DAMAGED << 1 {
        return None;
    }
    let hard_state = take_hard_state(cursor)?;
    let base = match flags & BASE {
        0 => None,
        _ => Some(take_base(cursor)?),
    };
    let last = take_log_id(cursor)?;
    let damage = match flags & DAMAGED {
        0 => None,
        _ => take_place(cursor)?,
    };
    let state = GroupState {
        hard_state,
        base,
        last,
        latest,
        runs: Vec::new(),
        damage,
    };
    Some((group, state))
}

fn put_place(out: &mut Vec<u8>, place: Option<&Place>) {
    let Some(place) = place else {
        // 0 means that there is no damage, because segments are numbered from 1.
        return out.push(0);
    };
    put_varint(out, u64::from(place.segment));
    put_varint(out, place.offset);
    put_varint(out, place.what.len() as u64);
    out.extend_from_slice(place.what.as_bytes());
}

fn take_place(cursor: &mut Cursor<'_>) -> Option<Option<Place>> {
    let segment = u32::try_from(cursor.varint()?).ok()?;
    if segment == 0 {
        return Some(None);
    }
    let offset = cursor.varint()?;
    let len = cursor.varint()?;
    let what = String::from_utf8(cursor.take(len)?.to_vec()).ok()?;
    Some(Some(Place {
        segment,
        offset,
        what,
    }))
}

fn put_hard_state(out: &mut Vec<u8>, hard_state: &HardState) {
    put_varint(out, hard_state.term);
    put_optional(out, hard_state.voted_for);
}

fn take_hard_state(cursor: &mut Cursor<'_>) -> Option<HardState> {
    Some(HardState {
        term: cursor.varint()?,
        voted_for: take_optional(cursor)?,
    })
}

fn put_optional(out: &mut Vec<u8>, value: Option<u64>) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put_varint(out, value);
    }
}

fn take_optional(cursor: &mut Cursor<'_>) -> Option<Option<u64>> {
    match cursor.byte()? {
        0 => Some(None),
        1 => Some(Some(cursor.varint()?)),
        _ => None,
    }
}

fn put_log_id(out: &mut Vec<u8>, id: LogId) {
    put_varint(out, id.term);
    put_varint(out, id.index);
}

fn take_log_id(cursor: &mut Cursor<'_>) -> Option<LogId> {
    let (term, index) = (cursor.varint()?, cursor.varint()?);
    // The next index must also be representable.
    (index < u64::MAX).then_some(LogId { term, index })
}

fn put_base(out: &mut Vec<u8>, base: &Base) {
    put_log_id(out, base.last);
    put_optional(out, base.snapshot);
    put_configuration(out, &base.configuration);
}

fn take_base(cursor: &mut Cursor<'_>) -> Option<Base> {
    Some(Base {
        last: take_log_id(cursor)?,
        snapshot: take_optional(cursor)?,
        configuration: take_configuration(cursor)?,
    })
}

fn put_configuration(out: &mut Vec<u8>, configuration: &Configuration) {
    let Configuration {
        voters,
        outgoing,
        learners,
        incoming_learners,
    } = configuration;
    for nodes in [voters, outgoing, learners, incoming_learners] {
        put_varint(out, nodes.len() as u64);
        for &node in nodes {
            put_varint(out, node);
        }
    }
}

fn take_configuration(cursor: &mut Cursor<'_>) -> Option<Configuration> {
    Some(Configuration {
        voters: take_nodes(cursor)?,
        outgoing: take_nodes(cursor)?,
        learners: take_nodes(cursor)?,
        incoming_learners: take_nodes(cursor)?,
    })
}

fn take_nodes(cursor: &mut Cursor<'_>) -> Option<BTreeSet<NodeId>> {
    (0..cursor.varint()?).map(|_| cursor.varint()).collect()
}

/// Appends entries with consecutive indexes. The list may be empty.
fn put_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    let Some(first) = entries.first() else {
        return;
    };
    put_varint(out, first.id.index);
    put_varint(out, entries.len() as u64);
    for entry in entries {
        put_varint(out, entry.id.term);
        match &entry.payload {
            Payload::Noop => out.push(NOOP),
            Payload::Command(command) => {
                out.push(COMMAND);
                put_varint(out, command.len() as u64);
                out.extend_from_slice(command);
            }
            Payload::Configuration(configuration) => {
                out.push(CONFIGURATION);
                put_configuration(out, configuration);
            }
        }
    }
}

fn take_entries(cursor: &mut Cursor<'_>) -> Option<Vec<Entry>> {
    let first = cursor.varint()?;
    let count = cursor.varint()?;
    // All indexes and the one after them must be representable. An empty list has no first index.
    first
        .checked_add(count)
        .filter(|_| count > 0 && first > 0)?;
    let entry = |number| {
        let id = LogId {
            term: cursor.varint()?,
            index: first + number,
        };
        let payload = match cursor.byte()? {
            NOOP => Payload::Noop,
            COMMAND => {
                let len = cursor.varint()?;
                Payload::Command(Bytes::copy_from_slice(cursor.take(len)?))
            }
            CONFIGURATION => Payload::Configuration(take_configuration(cursor)?),
            _ => return None,
        };
        Some(Entry { id, payload })
    };
    (0..count).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    fn log_id() -> impl Strategy<Value = LogId> {
        (any::<u64>(), 0..u64::MAX).prop_map(|(term, index)| LogId { term, index })
    }

    fn hard_state() -> impl Strategy<Value = HardState> {
        (any::<u64>(), any::<Option<u64>>())
            .prop_map(|(term, voted_for)| HardState { term, voted_for })
    }

    fn configuration() -> impl Strategy<Value = Configuration> {
        let nodes = || btree_set(any::<u64>(), 0..4);
        (nodes(), nodes(), nodes(), nodes()).prop_map(
            |(voters, outgoing, learners, incoming_learners)| Configuration {
                voters,
                outgoing,
                learners,
                incoming_learners,
            },
        )
    }

    fn base() -> impl Strategy<Value = Base> {
        (log_id(), configuration(), any::<Option<u64>>()).prop_map(
            |(last, configuration, snapshot)| Base {
                last,
                configuration,
                snapshot,
            },
        )
    }

    fn entries(most: usize) -> impl Strategy<Value = Vec<Entry>> {
        let payload = prop_oneof![
            Just(Payload::Noop),
            vec(any::<u8>(), 0..200).prop_map(|bytes| Payload::Command(bytes.into())),
            configuration().prop_map(Payload::Configuration),
        ];
        let entry = (any::<u64>(), payload);
        (1..u64::MAX / 2, vec(entry, most.min(1)..=most)).prop_map(|(first, entries)| {
            let entries = entries.into_iter().zip(first..);
            entries
                .map(|((term, payload), index)| Entry {
                    id: LogId { term, index },
                    payload,
                })
                .collect()
        })
    }

    fn change() -> impl Strategy<Value = Change<'static>> {
        let some_entries = prop_oneof![entries(0), entries(5)];
        let write = (
            prop::option::of(hard_state()),
            prop::option::of(base()),
            some_entries,
        );
        prop_oneof![
            write.prop_map(|(hard_state, base, entries)| Change::Write {
                hard_state,
                base,
                entries: entries.into(),
            }),
            base().prop_map(Change::Purge),
            entries(5).prop_map(Change::Moved),
        ]
    }

    fn place() -> impl Strategy<Value = Place> {
        (1..u32::MAX, any::<u64>(), "[ -~]{0,40}").prop_map(|(segment, offset, what)| Place {
            segment,
            offset,
            what,
        })
    }

    fn listed() -> impl Strategy<Value = GroupState> {
        let marks = (prop::option::of(base()), prop::option::of(place()));
        (0..1000_u64, hard_state(), log_id(), marks).prop_map(
            |(latest, hard_state, last, (base, damage))| GroupState {
                hard_state,
                base,
                last,
                latest,
                runs: Vec::new(),
                damage,
            },
        )
    }

    proptest! {
        #[test]
        fn records_decode_to_the_encoded_changes(
            records in vec((any::<u64>(), 0..1000_u64, change()), 0..6),
        ) {
            let mut bytes = Vec::new();
            for (group, previous, change) in &records {
                put_record(&mut bytes, 1000, *group, *previous, change);
            }
            let found = take_batch(&bytes, 1000, records.len() as u32);
            let records = records.into_iter();
            let records = records.map(|(group, previous, change)| Record { group, previous, change });
            prop_assert_eq!(found, Some(records.collect()));
        }

        #[test]
        fn encoded_states_of_raft_groups_are_decoded_unchanged(
            unlisted in prop::option::of(place()),
            groups in btree_map(any::<u64>(), listed(), 0..6),
        ) {
            let mut bytes = Vec::new();
            let count = put_state(&mut bytes, 1000, unlisted.as_ref(), &groups);
            prop_assert_eq!(take_state(&bytes, 1000, count), Some(State { unlisted, groups }));
        }

        #[test]
        fn arbitrary_bytes_do_not_make_record_decoding_panic(
            bytes in vec(prop_oneof![0..16_u8, any::<u8>()], 0..200),
            seq in any::<u64>(),
            count in prop_oneof![0..4_u32, any::<u32>()],
        ) {
            // A wrong number of records must neither reserve too much memory nor cause an overflow.
            let _ = take_batch(&bytes, seq, count);
            let _ = take_state(&bytes, seq, count);
        }
    }
}
