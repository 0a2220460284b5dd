//! The content of log entries, as the state machine reads them.

use std::ops::Bound;

use bytes::Bytes;
use raft::{Configuration, Entry, Index, NodeId, Payload};
use serde::{Deserialize, Serialize};
use storage::{Batch, KeyRange, Op};

use super::attest::AttestRequest;
use super::codec::{self, Malformed};
use super::member::Member;
use super::region::Epoch;
use super::request::RequestId;

/// Approximate number of bytes that the log or the engine adds to each change, and to each entry.
const OVERHEAD_BYTES: usize = 32;

/// The result of an execution on the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effects {
    /// The changes to the engine's keys.
    // `Record::encode` appends the changes itself, so that decoding need not copy them.
    #[serde(skip)]
    pub batch: Batch,
    /// True if the batch may use reserved disk space although it stores values, because it frees
    /// space now or later. A batch of only deletions needs no such mark.
    pub frees_space: bool,
    /// The encoded replies for the client.
    #[serde(with = "serde_bytes")]
    pub replies: Vec<u8>,
    /// Bytes that every server gets in [`crate::Actions::broadcasts`]. They are not part of the
    /// state.
    #[serde(with = "serde_bytes")]
    pub broadcast: Vec<u8>,
}

impl Effects {
    /// Returns an upper bound of the bytes that the effects take in the log or in the engine.
    #[must_use]
    pub fn size(&self) -> usize {
        let len = |bound: &Bound<Bytes>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.len(),
            Bound::Unbounded => 0,
        };
        let sizes = self.batch.ops().iter().map(|op| match op {
            Op::Put { key, value } => key.len() + value.len(),
            Op::Delete { key } => key.len(),
            Op::DeleteRange { range } => len(&range.start) + len(&range.end),
        });
        sizes.sum::<usize>()
            + self.replies.len()
            + self.broadcast.len()
            + OVERHEAD_BYTES * (self.batch.len() + 2)
    }
}

/// The producer of [`Effects`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Source {
    Request(RequestId),
    /// The leader's own work, such as the removal of expired keys.
    Maintenance,
    /// A caller with [`crate::Changes`]. They are applied only if the region has this epoch.
    Changes(Epoch),
}

/// The command in a log entry, with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The leader's steady time when it proposed this entry, in milliseconds; 0 if it did not know
    /// the time.
    pub(crate) stamp_ms: u64,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Body {
    /// Applies changes that were computed on the leader.
    Write(Source, Effects),
    /// Carries out a request about attestation.
    AttestRequest(RequestId, AttestRequest),
    /// Checks that all replicas have the same state. Compares the state's hash at an earlier check
    /// with the leader's hash at that check, and records the current hash for the next one.
    Check {
        /// Index of the last check that the leader had applied; 0 if there was none.
        at: Index,
        /// The leader's hash of the state at entry `at`.
        noted: u64,
    },
    /// Stores the address and version that a server has announced.
    Announce(NodeId, Member),
    /// Sets the difference between the Unix time and the steady time of the cluster, in
    /// milliseconds.
    ClockOffset(i64),
    /// Turns attestation on for the keys with this prefix, or off. The entry
    /// also contains the cluster's id and the members: the committee depends on both, and a
    /// server that joins later finds neither in the log.
    Attest(Option<Bytes>, u128, Configuration),
}

impl Body {
    /// Returns the id of the request that this entry completes.
    pub(crate) fn origin(&self) -> Option<RequestId> {
        match *self {
            Self::Write(Source::Request(origin), _) | Self::AttestRequest(origin, _) => {
                Some(origin)
            }
            _ => None,
        }
    }
}

impl Record {
    /// Decodes a log entry. Returns `None` for Raft's own entries.
    pub(crate) fn from_entry(entry: &Entry) -> Option<Result<Self, Malformed>> {
        match &entry.payload {
            Payload::Command(command) => Some(Self::decode(command)),
            Payload::Noop | Payload::Configuration(_) => None,
        }
    }

    /// Encodes the record, followed by the changes of its batch if it has one.
    pub(crate) fn encode(&self) -> Bytes {
        let Body::Write(_, effects) = &self.body else {
            return codec::encode(self).into();
        };

        let mut out = Vec::with_capacity(effects.size());
        codec::put(&mut out, self);
        codec::put(&mut out, &effects.batch.len());
        for op in effects.batch.ops() {
            put_op(&mut out, op);
        }
        out.into()
    }

    /// Decodes a record. Its keys and values share their memory with `bytes`.
    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let mut input = &bytes[..];
        let mut record: Self = codec::take(&mut input)?;

        if let Body::Write(_, effects) = &mut record.body {
            let count: usize = codec::take(&mut input)?;
            for _ in 0..count {
                effects.batch.push(take_op(&mut input, bytes)?);
            }
        }

        if !input.is_empty() {
            return Err(Malformed);
        }
        Ok(record)
    }
}

/// Returns the id of the client's request in an encoded log entry, or `None` if the entry has no
/// request. For tests and tools that read a log.
#[must_use]
pub fn origin_of(command: &Bytes) -> Option<RequestId> {
    Record::decode(command).ok()?.body.origin()
}

/// Returns the changes to the engine's keys in a log entry, if it has any.
#[must_use]
pub fn changes_of(entry: &Entry) -> Option<Batch> {
    match Record::from_entry(entry)?.ok()?.body {
        Body::Write(_, effects) => Some(effects.batch),
        _ => None,
    }
}

/// Returns the request that a log entry answers, and its replies.
pub(crate) fn replies_of(entry: &Entry) -> Option<(RequestId, Vec<u8>)> {
    match Record::from_entry(entry)?.ok()?.body {
        Body::Write(Source::Request(origin), effects) => Some((origin, effects.replies)),
        _ => None,
    }
}

/// An [`Op`] with references of type `B` to its keys and its value.
#[derive(Serialize, Deserialize)]
enum BorrowedOp<B> {
    Put(B, B),
    Delete(B),
    DeleteRange(Bound<B>, Bound<B>),
}

fn put_op(out: &mut Vec<u8>, op: &Op) {
    let borrowed = match op {
        Op::Put { key, value } => BorrowedOp::Put(key, value),
        Op::Delete { key } => BorrowedOp::Delete(key),
        Op::DeleteRange { range } => {
            BorrowedOp::DeleteRange(range.start.as_ref(), range.end.as_ref())
        }
    };
    codec::put(out, &borrowed);
}

/// Takes a change from the start of `input`, which must be a part of `entry`.
fn take_op(input: &mut &[u8], entry: &Bytes) -> Result<Op, Malformed> {
    let share = |part: &[u8]| entry.slice_ref(part);
    Ok(match codec::take(input)? {
        BorrowedOp::Put(key, value) => Op::Put {
            key: share(key),
            value: share(value),
        },
        BorrowedOp::Delete(key) => Op::Delete { key: share(key) },
        BorrowedOp::DeleteRange(start, end) => Op::DeleteRange {
            range: KeyRange {
                start: start.map(share),
                end: end.map(share),
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn op() -> impl Strategy<Value = Op> {
        let key = || prop::collection::vec(any::<u8>(), 0..9).prop_map(Bytes::from);
        let bound = || {
            prop_oneof![
                Just(Bound::Unbounded),
                key().prop_map(Bound::Included),
                key().prop_map(Bound::Excluded),
            ]
        };
        prop_oneof![
            (key(), key()).prop_map(|(key, value)| Op::Put { key, value }),
            key().prop_map(|key| Op::Delete { key }),
            (bound(), bound()).prop_map(|(start, end)| Op::DeleteRange {
                range: KeyRange { start, end }
            }),
        ]
    }

    fn body() -> impl Strategy<Value = Body> {
        let argument = prop::collection::vec(any::<u8>(), 0..9).prop_map(Bytes::from);
        let origin = RequestId {
            node: 1,
            boot: 2,
            sequence: 4,
            oldest: 3,
        };
        let source = prop::sample::select(vec![
            Source::Request(origin),
            Source::Maintenance,
            Source::Changes(Epoch {
                version: 5,
                configuration: 6,
            }),
        ]);
        prop_oneof![
            prop::option::of(argument).prop_map(|prefix| Body::Attest(
                prefix,
                7,
                Configuration::from_voters([1, 2])
            )),
            Just(Body::AttestRequest(
                origin,
                AttestRequest::Claim("key".into())
            )),
            any::<i64>().prop_map(Body::ClockOffset),
            any::<[u64; 2]>().prop_map(|[at, noted]| Body::Check { at, noted }),
            (any::<u64>(), any::<u128>(), any::<u8>(), "[a-z]{0,9}").prop_map(
                |(node, incarnation, format, text)| {
                    let member = Member {
                        peer_addr: text.clone(),
                        client_addr: text.clone(),
                        tikv_addr: text.clone(),
                        version: text,
                        format,
                        incarnation,
                    };
                    Body::Announce(node, member)
                }
            ),
            (
                source,
                prop::collection::vec(op(), 0..4),
                any::<(bool, Vec<u8>, Vec<u8>)>()
            )
                .prop_map(|(source, ops, (frees_space, replies, broadcast))| {
                    let batch = ops.into_iter().collect();
                    Body::Write(
                        source,
                        Effects {
                            batch,
                            frees_space,
                            replies,
                            broadcast,
                        },
                    )
                }),
        ]
    }

    /// If these bytes change, raise [`codec::FORMAT`].
    #[test]
    fn write_has_a_fixed_encoding_and_is_decoded_without_copies() {
        let mut effects = Effects::default();
        effects.batch.put("key", "value");
        let body = Body::Write(Source::Maintenance, effects);
        let bytes = Record { stamp_ms: 7, body }.encode();
        assert_eq!(bytes, "\x07\0\x01\0\0\0\x01\0\x03key\x05value");

        let _decoded = Record::decode(&bytes).unwrap();
        assert!(!bytes.is_unique());
    }

    proptest! {
        #[test]
        fn command_in_a_log_entry_is_read_back_unless_truncated(stamp_ms: u64, body in body(), cut: prop::sample::Index) {
            let record = Record { stamp_ms, body };
            let bytes = record.encode();
            prop_assert_eq!(Record::decode(&bytes), Ok(record));
            let part = bytes.slice(..cut.index(bytes.len()));
            prop_assert_eq!(Record::decode(&part), Err(Malformed));
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = Record::decode(&bytes.into());
        }
    }
}
