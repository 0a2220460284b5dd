//! The content of log entries, as the state machine reads them.

use std::ops::Bound;

use bytes::{BufMut, Bytes};
use raft::{Configuration, Entry, Index, NodeId, Payload};
use storage::{Batch, KeyRange, Op};

use super::attest::AttestRequest;
use super::codec::{
    Decoder, Malformed, configuration, put_bytes, put_configuration, put_len, put_optional_bytes,
};
use super::member::Member;
use super::region::Epoch;
use super::request::RequestId;
use super::version::Version;

/// Approximate number of bytes that the log or the engine adds to each change, and to each entry.
const OVERHEAD_BYTES: usize = 32;

/// The result of an execution on the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The changes to the engine's keys.
    pub batch: Batch,
    /// True if the batch may use reserved disk space although it stores values, because it frees
    /// space now or later. A batch of only deletions needs no such mark.
    pub frees_space: bool,
    /// The encoded replies for the client.
    pub replies: Vec<u8>,
    /// Bytes that every server gets in [`crate::Actions::broadcasts`]. They are not part of the
    /// state.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Request(RequestId),
    /// The leader's own work, such as the removal of expired keys.
    Maintenance,
    /// A caller with [`crate::Changes`]. They are applied only if the region has this epoch.
    Changes(Epoch),
}

/// The command in a log entry, with its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// The leader's steady time when it proposed this entry, in milliseconds; 0 if it did not know
    /// the time.
    pub(crate) stamp_ms: u64,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Raises the cluster version.
    Upgrade(Version),
    /// Turns attestation on for the keys with this prefix, or off. The entry
    /// also contains the cluster's id and the members: the committee depends on both, and a
    /// server that joins later finds neither in the log.
    Attest(Option<Bytes>, u128, Configuration),
}

const REQUEST: u8 = 16;
const MAINTENANCE: u8 = 17;
const CHANGES: u8 = 18;
const CHECK: u8 = 19;
const ANNOUNCE: u8 = 20;
const UPGRADE: u8 = 21;
const CLOCK_OFFSET: u8 = 22;
const ATTEST: u8 = 23;
const ATTEST_REQUEST: u8 = 24;

/// The flags of [`Effects`].
const FREES_SPACE: u8 = 1;
const HAS_BROADCAST: u8 = 2;

const PUT: u8 = 0;
const DELETE: u8 = 1;
const DELETE_RANGE: u8 = 2;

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
    pub(crate) fn of(entry: &Entry) -> Option<Result<Self, Malformed>> {
        match &entry.payload {
            Payload::Command(command) => Some(Self::decode(command)),
            Payload::Noop | Payload::Configuration(_) => None,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = match &self.body {
            Body::Write(_, effects) => Vec::with_capacity(effects.size()),
            _ => Vec::new(),
        };
        out.put_u64_le(self.stamp_ms);
        match &self.body {
            Body::Write(source, effects) => put_write(&mut out, source, effects),
            Body::AttestRequest(origin, request) => {
                out.put_u8(ATTEST_REQUEST);
                put_origin(&mut out, origin);
                request.encode(&mut out);
            }
            Body::Check { at, noted } => {
                out.put_u8(CHECK);
                out.put_u64_le(*at);
                out.put_u64_le(*noted);
            }
            Body::Announce(node, member) => {
                out.put_u8(ANNOUNCE);
                out.put_u64_le(*node);
                member.encode(&mut out);
            }
            Body::ClockOffset(ms) => {
                out.put_u8(CLOCK_OFFSET);
                out.put_i64_le(*ms);
            }
            Body::Upgrade(version) => {
                out.put_u8(UPGRADE);
                version.encode(&mut out);
            }
            Body::Attest(prefix, cluster, members) => {
                out.put_u8(ATTEST);
                put_optional_bytes(&mut out, prefix.as_deref());
                out.put_u128_le(*cluster);
                put_configuration(&mut out, members);
            }
        }
        out.into()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes.clone());
        let stamp_ms = decoder.u64()?;
        let body = match decoder.u8()? {
            REQUEST => write(Source::Request(origin(&mut decoder)?), &mut decoder)?,
            MAINTENANCE => write(Source::Maintenance, &mut decoder)?,
            CHANGES => {
                let epoch = Epoch {
                    version: decoder.u64()?,
                    configuration: decoder.u64()?,
                };
                write(Source::Changes(epoch), &mut decoder)?
            }
            ATTEST_REQUEST => Body::AttestRequest(
                origin(&mut decoder)?,
                AttestRequest::decode(&mut decoder).ok_or(Malformed)?,
            ),
            CHECK => Body::Check {
                at: decoder.u64()?,
                noted: decoder.u64()?,
            },
            ANNOUNCE => Body::Announce(decoder.u64()?, Member::decode(&mut decoder)?),
            CLOCK_OFFSET => Body::ClockOffset(decoder.u64()?.cast_signed()),
            UPGRADE => Body::Upgrade(Version::decode(&mut decoder)?),
            ATTEST => Body::Attest(
                decoder.optional_bytes()?,
                decoder.u128()?,
                configuration(&mut decoder)?,
            ),
            _ => return Err(Malformed),
        };
        decoder.end()?;
        Ok(Self { stamp_ms, body })
    }
}

fn put_origin(out: &mut Vec<u8>, origin: &RequestId) {
    for number in [origin.node, origin.boot, origin.sequence, origin.oldest] {
        out.put_u64_le(number);
    }
}

fn origin(decoder: &mut Decoder) -> Result<RequestId, Malformed> {
    Ok(RequestId {
        node: decoder.u64()?,
        boot: decoder.u64()?,
        sequence: decoder.u64()?,
        oldest: decoder.u64()?,
    })
}

/// Returns the id of the client's request in an encoded log entry, or `None` if the entry has no
/// request. For tests and tools that read a log.
#[must_use]
pub fn origin_of(command: &Bytes) -> Option<RequestId> {
    Record::decode(command).ok()?.body.origin()
}

fn put_write(out: &mut Vec<u8>, source: &Source, effects: &Effects) {
    match source {
        Source::Request(origin) => {
            out.put_u8(REQUEST);
            put_origin(out, origin);
        }
        Source::Maintenance => out.put_u8(MAINTENANCE),
        Source::Changes(epoch) => {
            out.put_u8(CHANGES);
            out.put_u64_le(epoch.version);
            out.put_u64_le(epoch.configuration);
        }
    }
    put_batch(out, &effects.batch);
    let has_broadcast = !effects.broadcast.is_empty();
    out.put_u8(
        u8::from(effects.frees_space) * FREES_SPACE + u8::from(has_broadcast) * HAS_BROADCAST,
    );
    put_bytes(out, &effects.replies);
    if has_broadcast {
        put_bytes(out, &effects.broadcast);
    }
}

fn write(source: Source, decoder: &mut Decoder) -> Result<Body, Malformed> {
    let (batch, flags) = (batch(decoder)?, decoder.u8()?);
    let mut effects = Effects {
        batch,
        frees_space: flags & FREES_SPACE != 0,
        replies: decoder.bytes()?.to_vec(),
        broadcast: Vec::new(),
    };
    if flags & HAS_BROADCAST != 0 {
        effects.broadcast = decoder.bytes()?.to_vec();
    }
    Ok(Body::Write(source, effects))
}

fn put_batch(out: &mut Vec<u8>, batch: &Batch) {
    put_len(out, batch.len());
    for op in batch.ops() {
        match op {
            Op::Put { key, value } => {
                out.put_u8(PUT);
                put_bytes(out, key);
                put_bytes(out, value);
            }
            Op::Delete { key } => {
                out.put_u8(DELETE);
                put_bytes(out, key);
            }
            Op::DeleteRange { range } => {
                out.put_u8(DELETE_RANGE);
                put_bound(out, &range.start);
                put_bound(out, &range.end);
            }
        }
    }
}

fn batch(decoder: &mut Decoder) -> Result<Batch, Malformed> {
    let ops = decoder.many(|decoder| {
        Ok(match decoder.u8()? {
            PUT => Op::Put {
                key: decoder.bytes()?,
                value: decoder.bytes()?,
            },
            DELETE => Op::Delete {
                key: decoder.bytes()?,
            },
            DELETE_RANGE => Op::DeleteRange {
                range: KeyRange {
                    start: bound(decoder)?,
                    end: bound(decoder)?,
                },
            },
            _ => return Err(Malformed),
        })
    })?;
    Ok(ops.into_iter().collect())
}

const UNBOUNDED: u8 = 0;
const INCLUDED: u8 = 1;
const EXCLUDED: u8 = 2;

fn put_bound(out: &mut Vec<u8>, bound: &Bound<Bytes>) {
    match bound {
        Bound::Unbounded => out.put_u8(UNBOUNDED),
        Bound::Included(key) => {
            out.put_u8(INCLUDED);
            put_bytes(out, key);
        }
        Bound::Excluded(key) => {
            out.put_u8(EXCLUDED);
            put_bytes(out, key);
        }
    }
}

fn bound(decoder: &mut Decoder) -> Result<Bound<Bytes>, Malformed> {
    Ok(match decoder.u8()? {
        UNBOUNDED => Bound::Unbounded,
        INCLUDED => Bound::Included(decoder.bytes()?),
        EXCLUDED => Bound::Excluded(decoder.bytes()?),
        _ => return Err(Malformed),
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
                Configuration::of_voters([1, 2])
            )),
            Just(Body::AttestRequest(
                origin,
                AttestRequest::Claim("key".into())
            )),
            any::<i64>().prop_map(Body::ClockOffset),
            Just(Body::Upgrade(Version::default())),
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
