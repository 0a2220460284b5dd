//! The content of log entries, as the state machine reads them.

use std::ops::Bound;

use bytes::{BufMut, Bytes};
use commands::eviction::Eviction;
use raft::{Configuration, Index, NodeId};
use storage::{Batch, KeyRange, Op};

use crate::changes::Changes;
use crate::codec::{
    Decoder, Malformed, configuration, put_bytes, put_configuration, put_len, put_optional_bytes,
};
use crate::job::Executed;
use crate::region::Epoch;
use crate::registry::Member;
use crate::version::Version;

/// The identity of a client's request. The log may contain the request several times, but it is
/// applied only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId {
    /// The server that received the request from the client.
    pub node: NodeId,
    /// Number of times that the server had started when it received the request.
    pub boot: u64,
    /// Number of the request since the server's start, from 1.
    pub sequence: u64,
    /// Number of the server's oldest request that is not answered yet. All requests with lower
    /// numbers are complete and will not be sent again.
    pub oldest: u64,
}

/// One request of a client. Its commands are applied together, without other commands in between.
/// Each command is a list of arguments, of which the first is its name. A request starts in
/// database 0, and can contain SELECT.
pub type Request = Vec<Vec<Bytes>>;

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
    /// Advances the time that is stored in the replicated state, so that keys expire. Also resets
    /// the backlog: see the module `backlog`.
    Advance,
    /// A client's request.
    Request(RequestId, Request),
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
    /// Applies changes that a client computed from the leader's state.
    Changes(Changes),
    /// Removes the keys that the leader has chosen because of the memory limit.
    Evict(Eviction),
    /// Sets the difference between the Unix time and the steady time of the cluster, in
    /// milliseconds.
    ClockOffset(i64),
    /// Applies the result of a client's request that the leader has executed.
    Executed(RequestId, Executed),
    /// Raises the cluster version.
    Upgrade(Version),
    /// Turns attestation on for the keys with this prefix, or off. The entry
    /// also contains the cluster's id and the members: the committee depends on both, and a
    /// server that joins later finds neither in the log.
    Attest(Option<Bytes>, u128, Configuration),
}

const ADVANCE: u8 = 0;
const REQUEST: u8 = 1;
const CHECK: u8 = 2;
const ANNOUNCE: u8 = 3;
const CHANGES: u8 = 4;
const UPGRADE: u8 = 5;
const CLOCK_OFFSET: u8 = 6;
const EXECUTED: u8 = 8;
const EVICT: u8 = 11;
const ATTEST: u8 = 12;

const PUT: u8 = 0;
const DELETE: u8 = 1;
const DELETE_RANGE: u8 = 2;

impl Record {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_u64_le(self.stamp_ms);
        match &self.body {
            Body::Advance => out.put_u8(ADVANCE),
            Body::Request(origin, request) => {
                out.put_u8(REQUEST);
                put_origin(&mut out, origin);
                put_request(&mut out, request);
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
            Body::Executed(origin, executed) => {
                out.put_u8(EXECUTED);
                put_origin(&mut out, origin);
                put_executed(&mut out, executed);
            }
            Body::Changes(changes) => {
                out.put_u8(CHANGES);
                put_changes(&mut out, changes);
            }
            Body::ClockOffset(ms) => {
                out.put_u8(CLOCK_OFFSET);
                out.put_i64_le(*ms);
            }
            Body::Evict(eviction) => {
                out.extend([EVICT, eviction.is_full.into()]);
                put_len(&mut out, eviction.victims.len());
                for victim in &eviction.victims {
                    put_bytes(&mut out, victim);
                }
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
            ADVANCE => Body::Advance,
            REQUEST => Body::Request(origin(&mut decoder)?, request(&mut decoder)?),
            CHECK => Body::Check {
                at: decoder.u64()?,
                noted: decoder.u64()?,
            },
            ANNOUNCE => Body::Announce(decoder.u64()?, Member::decode(&mut decoder)?),
            EXECUTED => Body::Executed(origin(&mut decoder)?, executed(&mut decoder)?),
            CHANGES => Body::Changes(changes(&mut decoder)?),
            CLOCK_OFFSET => Body::ClockOffset(decoder.u64()?.cast_signed()),
            EVICT => Body::Evict(Eviction {
                is_full: decoder.u8()? != 0,
                victims: decoder.many(Decoder::bytes)?,
            }),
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
    match Record::decode(command).ok()?.body {
        Body::Request(origin, _) | Body::Executed(origin, _) => Some(origin),
        _ => None,
    }
}

fn put_request(out: &mut Vec<u8>, request: &Request) {
    put_len(out, request.len());
    for command in request {
        put_len(out, command.len());
        for argument in command {
            put_bytes(out, argument);
        }
    }
}

fn request(decoder: &mut Decoder) -> Result<Request, Malformed> {
    decoder.many(|decoder| decoder.many(Decoder::bytes))
}

fn put_executed(out: &mut Vec<u8>, executed: &Executed) {
    put_batch(out, &executed.batch);
    put_bytes(out, &executed.replies);
    put_len(out, executed.watches.len());
    for &id in &executed.watches {
        out.put_u64_le(id);
    }
}

fn executed(decoder: &mut Decoder) -> Result<Executed, Malformed> {
    Ok(Executed {
        batch: batch(decoder)?,
        replies: decoder.bytes()?,
        watches: decoder.many(Decoder::u64)?,
    })
}

fn put_changes(out: &mut Vec<u8>, changes: &Changes) {
    let Epoch {
        version,
        configuration,
    } = changes.epoch;
    for number in [changes.term, version, configuration] {
        out.put_u64_le(number);
    }
    put_batch(out, &changes.batch);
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

fn changes(decoder: &mut Decoder) -> Result<Changes, Malformed> {
    let term = decoder.u64()?;
    let epoch = Epoch {
        version: decoder.u64()?,
        configuration: decoder.u64()?,
    };
    let batch = batch(decoder)?;
    Ok(Changes { term, epoch, batch })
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
        let command = prop::collection::vec(argument.clone(), 0..4);
        prop_oneof![
            prop::option::of(argument).prop_map(|prefix| Body::Attest(
                prefix,
                7,
                Configuration::of_voters([1, 2])
            )),
            Just(Body::Advance),
            (command.clone(), any::<bool>())
                .prop_map(|(victims, is_full)| Body::Evict(Eviction { victims, is_full })),
            any::<i64>().prop_map(Body::ClockOffset),
            Just(Body::Upgrade(Version::default())),
            any::<[u64; 2]>().prop_map(|[at, noted]| Body::Check { at, noted }),
            (any::<u64>(), any::<u128>(), any::<u8>(), "[a-z]{0,9}").prop_map(
                |(node, incarnation, format, text)| {
                    let member = Member {
                        peer_addr: text.clone(),
                        client_addr: text.clone(),
                        version: text,
                        format,
                        incarnation,
                    };
                    Body::Announce(node, member)
                }
            ),
            (any::<[u64; 3]>(), prop::collection::vec(op(), 0..4)).prop_map(
                |([term, version, configuration], ops)| {
                    let mut batch = Batch::new();
                    for op in ops {
                        batch.push(op);
                    }
                    let epoch = Epoch {
                        version,
                        configuration,
                    };
                    Body::Changes(Changes { term, epoch, batch })
                }
            ),
            (any::<[u64; 4]>(), prop::collection::vec(command, 0..4)).prop_map(
                |(numbers, request)| {
                    let [node, boot, sequence, oldest] = numbers;
                    Body::Request(
                        RequestId {
                            node,
                            boot,
                            sequence,
                            oldest,
                        },
                        request,
                    )
                }
            ),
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
