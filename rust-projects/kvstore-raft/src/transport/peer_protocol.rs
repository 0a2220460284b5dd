//! Converts the messages that nodes exchange to protobuf and back.

use std::time::Duration;

use bytes::Bytes;
use proto::peer as pb;
use raft::{
    Appended, Configuration, Entry, Envelope, LogId, Message, NodeId, Payload, Refused,
    SnapshotMeta,
};
use replica::{ClockMessage, ClockRequest, Headroom, Member, PeerMessage, RequestId};

/// An error: a field of a message is missing or invalid. Contains the name of the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message between nodes has no valid {0}")]
pub(crate) struct Incomplete(&'static str);

type Result<T> = std::result::Result<T, Incomplete>;

/// Encodes a message from node `from` to node `to`.
pub(crate) fn encode(cluster: &str, from: NodeId, to: NodeId, message: PeerMessage) -> pb::Message {
    let body = match message {
        PeerMessage::Raft(envelope) => pb::message::Body::Raft(pb::Raft {
            term: envelope.term,
            message: Some(encode_raft(envelope.message)),
        }),
        PeerMessage::Forward {
            term,
            origin,
            attempt,
            request,
        } => pb::message::Body::Forward(pb::Forward {
            origin: Some(pb::Origin {
                node: origin.node,
                boot: origin.boot,
                sequence: origin.sequence,
                oldest: origin.oldest,
            }),
            attempt,
            term,
            request: request.encode(),
        }),
        PeerMessage::NotProposed {
            boot,
            sequence,
            attempt,
            why,
        } => {
            let (why, node) = encode_refusal(why);
            pb::message::Body::NotProposed(pb::NotProposed {
                boot,
                sequence,
                attempt,
                why: why.into(),
                node,
            })
        }
        PeerMessage::Delay(delay) => pb::message::Body::DelayMs(delay.as_millis() as u64),
        PeerMessage::Headroom(room) => pb::message::Body::Headroom(pb::Headroom {
            for_all: room.for_all,
            for_consumers: room.for_consumers,
        }),
        PeerMessage::Clock(message) => encode_clock(message),
        PeerMessage::UsedKeys(keys) => pb::message::Body::UsedKeys(pb::UsedKeys { keys }),
        PeerMessage::Announce(member) => pb::message::Body::Announce(pb::Announce {
            peer_addr: member.peer_addr,
            client_addr: member.client_addr,
            tikv_addr: member.tikv_addr,
            version: member.version,
            format: member.format.into(),
            incarnation: number(member.incarnation),
        }),
        PeerMessage::Removed => pb::message::Body::Removed(pb::Removed {}),
    };
    pb::Message {
        cluster: cluster.to_owned(),
        from,
        to,
        body: Some(body),
    }
}

/// Decodes the content of a message.
///
/// # Errors
/// [`Incomplete`].
pub(crate) fn decode(message: pb::Message) -> Result<PeerMessage> {
    let (from, to) = (message.from, message.to);
    Ok(match message.body.ok_or(Incomplete("body"))? {
        pb::message::Body::Raft(raft) => PeerMessage::Raft(Envelope {
            from,
            to,
            term: raft.term,
            message: decode_raft(raft.message.ok_or(Incomplete("message"))?)?,
        }),
        pb::message::Body::Forward(forward) => {
            let origin = forward.origin.ok_or(Incomplete("origin"))?;
            PeerMessage::Forward {
                term: forward.term,
                origin: RequestId {
                    node: origin.node,
                    boot: origin.boot,
                    sequence: origin.sequence,
                    oldest: origin.oldest,
                },
                attempt: forward.attempt,
                request: replica::Request::decode(forward.request)
                    .map_err(|_| Incomplete("request"))?,
            }
        }
        pb::message::Body::NotProposed(refused) => PeerMessage::NotProposed {
            boot: refused.boot,
            sequence: refused.sequence,
            attempt: refused.attempt,
            why: match refused.why() {
                pb::Refusal::Busy => Refused::Busy,
                pb::Refusal::DiskFull => Refused::DiskFull,
                pb::Refusal::Transferring => Refused::Transferring(refused.node),
                pb::Refusal::NotLeader | pb::Refusal::Unspecified => {
                    Refused::NotLeader((refused.node != 0).then_some(refused.node))
                }
            },
        },
        pb::message::Body::DelayMs(ms) => PeerMessage::Delay(Duration::from_millis(ms)),
        pb::message::Body::Headroom(room) => PeerMessage::Headroom(Headroom {
            for_all: room.for_all,
            for_consumers: room.for_consumers,
        }),
        pb::message::Body::ClockRequest(request) => {
            PeerMessage::Clock(ClockMessage::Request(decode_clock_request(request)))
        }
        pb::message::Body::ClockReply(reply) => PeerMessage::Clock(ClockMessage::Reply {
            request: decode_clock_request(reply.request.ok_or(Incomplete("request"))?),
            wall_ms: reply.wall_ms,
            steady_ms: reply.steady_ms,
        }),
        pb::message::Body::UsedKeys(used) => PeerMessage::UsedKeys(used.keys),
        pb::message::Body::Announce(member) => PeerMessage::Announce(checked_member(Member {
            peer_addr: member.peer_addr,
            client_addr: member.client_addr,
            tikv_addr: member.tikv_addr,
            version: member.version,
            format: format(member.format)?,
            incarnation: read_number(&member.incarnation)?,
        })?),
        pb::message::Body::Removed(_) => PeerMessage::Removed,
    })
}

/// Checks the text fields of a member before they are stored in the replicated state, because they
/// later appear in logs, files and replies to clients.
///
/// # Errors
/// [`Incomplete`]: an address or the version is invalid.
pub(crate) fn checked_member(member: Member) -> Result<Member> {
    let is_word =
        |text: &str| text.len() <= 260 && text.bytes().all(|byte| byte.is_ascii_graphic());
    // Only a node itself announces its client address and version. They are empty if an operator
    // adds the node.
    if !is_word(&member.peer_addr) || crate::auth::tls::split_address(&member.peer_addr).is_err() {
        Err(Incomplete("peer address"))
    } else if !is_word(&member.client_addr) || !is_word(&member.tikv_addr) {
        Err(Incomplete("client address"))
    } else if !is_word(&member.version) {
        Err(Incomplete("version"))
    } else {
        Ok(member)
    }
}

/// Encodes a 128-bit random number, such as the id of a data directory, as 16 bytes.
pub(crate) fn number(number: u128) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Decodes a 128-bit random number, such as the id of a data directory. Returns 0 if `bytes` is
/// empty.
///
/// # Errors
/// [`Incomplete`]: the length is wrong.
pub(crate) fn read_number(bytes: &Bytes) -> Result<u128> {
    match bytes.len() {
        0 => Ok(0),
        _ => Ok(u128::from_be_bytes(
            bytes[..].try_into().map_err(|_| Incomplete("number"))?,
        )),
    }
}

/// Decodes the version of the format in which a node stores and sends its data.
///
/// # Errors
/// [`Incomplete`]: the number is out of range.
pub(crate) fn format(format: u32) -> Result<u8> {
    u8::try_from(format).map_err(|_| Incomplete("format"))
}

fn encode_refusal(why: Refused) -> (pb::Refusal, NodeId) {
    match why {
        Refused::Busy => (pb::Refusal::Busy, 0),
        Refused::DiskFull => (pb::Refusal::DiskFull, 0),
        Refused::Transferring(to) => (pb::Refusal::Transferring, to),
        Refused::NotLeader(leader) => (pb::Refusal::NotLeader, leader.unwrap_or(0)),
        // A forwarded request never fails with these errors. Only operators' commands do.
        Refused::Change(_) | Refused::NotAVoter(_) => (pb::Refusal::Unspecified, 0),
    }
}

fn encode_clock(message: ClockMessage) -> pb::message::Body {
    let encode_request = |request: ClockRequest| pb::ClockRequest {
        boot: request.boot,
        sent_us: u64::try_from(request.sent.as_micros()).unwrap_or(u64::MAX),
    };
    match message {
        ClockMessage::Request(request) => pb::message::Body::ClockRequest(encode_request(request)),
        ClockMessage::Reply {
            request,
            wall_ms,
            steady_ms,
        } => pb::message::Body::ClockReply(pb::ClockReply {
            request: Some(encode_request(request)),
            wall_ms,
            steady_ms,
        }),
    }
}

fn decode_clock_request(request: pb::ClockRequest) -> ClockRequest {
    ClockRequest {
        boot: request.boot,
        sent: Duration::from_micros(request.sent_us),
    }
}

fn encode_raft(message: Message) -> pb::raft::Message {
    use pb::raft::Message as Pb;
    match message {
        Message::PreVote { last } => Pb::PreVote(pb::PreVote {
            last: Some(log_id(last)),
        }),
        Message::PreVoteReply { granted } => Pb::PreVoteReply(pb::PreVoteReply { granted }),
        Message::Vote { last, forced } => Pb::Vote(pb::Vote {
            last: Some(log_id(last)),
            forced,
        }),
        Message::VoteReply { granted } => Pb::VoteReply(pb::VoteReply { granted }),
        Message::Append {
            session,
            previous,
            entries,
            committed,
        } => Pb::Append(pb::Append {
            session,
            previous: Some(log_id(previous)),
            entries: entries.into_iter().map(encode_entry).collect(),
            committed,
        }),
        Message::AppendReply { session, outcome } => Pb::AppendReply(pb::AppendReply {
            session,
            outcome: Some(match outcome {
                Appended::Matched(index) => pb::append_reply::Outcome::Matched(index),
                Appended::Conflict { previous, hint } => {
                    pb::append_reply::Outcome::Conflict(pb::Conflict {
                        previous,
                        hint: Some(log_id(hint)),
                    })
                }
            }),
        }),
        Message::Heartbeat {
            session,
            committed,
            round,
        } => Pb::Heartbeat(pb::Heartbeat {
            session,
            committed,
            round,
        }),
        Message::HeartbeatReply { session, round } => {
            Pb::HeartbeatReply(pb::HeartbeatReply { session, round })
        }
        Message::InstallSnapshot { session, snapshot } => {
            Pb::InstallSnapshot(pb::InstallSnapshot {
                session,
                snapshot: Some(pb::SnapshotMeta {
                    id: snapshot.id,
                    last: Some(log_id(snapshot.last)),
                    configuration: Some(encode_configuration(&snapshot.configuration)),
                }),
            })
        }
        Message::StaleTerm => Pb::StaleTerm(pb::StaleTerm {}),
        Message::TimeoutNow => Pb::TimeoutNow(pb::TimeoutNow {}),
        Message::ReadIndex { id } => Pb::ReadIndex(pb::ReadIndex { id }),
        Message::ReadIndexReply { id, index } => {
            Pb::ReadIndexReply(pb::ReadIndexReply { id, index })
        }
    }
}

fn decode_raft(message: pb::raft::Message) -> Result<Message> {
    use pb::raft::Message as Pb;
    Ok(match message {
        Pb::PreVote(vote) => Message::PreVote {
            last: required(vote.last)?,
        },
        Pb::PreVoteReply(reply) => Message::PreVoteReply {
            granted: reply.granted,
        },
        Pb::Vote(vote) => Message::Vote {
            last: required(vote.last)?,
            forced: vote.forced,
        },
        Pb::VoteReply(reply) => Message::VoteReply {
            granted: reply.granted,
        },
        Pb::Append(append) => Message::Append {
            session: append.session,
            previous: required(append.previous)?,
            entries: append
                .entries
                .into_iter()
                .map(decode_entry)
                .collect::<Result<_>>()?,
            committed: append.committed,
        },
        Pb::AppendReply(reply) => Message::AppendReply {
            session: reply.session,
            outcome: match reply.outcome.ok_or(Incomplete("outcome"))? {
                pb::append_reply::Outcome::Matched(index) => Appended::Matched(index),
                pb::append_reply::Outcome::Conflict(conflict) => Appended::Conflict {
                    previous: conflict.previous,
                    hint: required(conflict.hint)?,
                },
            },
        },
        Pb::Heartbeat(heartbeat) => Message::Heartbeat {
            session: heartbeat.session,
            committed: heartbeat.committed,
            round: heartbeat.round,
        },
        Pb::HeartbeatReply(reply) => Message::HeartbeatReply {
            session: reply.session,
            round: reply.round,
        },
        Pb::InstallSnapshot(install) => {
            let snapshot = install.snapshot.ok_or(Incomplete("snapshot"))?;
            Message::InstallSnapshot {
                session: install.session,
                snapshot: SnapshotMeta {
                    id: snapshot.id,
                    last: required(snapshot.last)?,
                    configuration: decode_configuration(
                        snapshot.configuration.ok_or(Incomplete("configuration"))?,
                    ),
                },
            }
        }
        Pb::StaleTerm(_) => Message::StaleTerm,
        Pb::TimeoutNow(_) => Message::TimeoutNow,
        Pb::ReadIndex(question) => Message::ReadIndex { id: question.id },
        Pb::ReadIndexReply(reply) => Message::ReadIndexReply {
            id: reply.id,
            index: reply.index,
        },
    })
}

fn log_id(id: LogId) -> pb::LogId {
    pb::LogId {
        term: id.term,
        index: id.index,
    }
}

fn required(id: Option<pb::LogId>) -> Result<LogId> {
    let id = id.ok_or(Incomplete("log id"))?;
    Ok(LogId::new(id.term, id.index))
}

fn encode_entry(entry: Entry) -> pb::Entry {
    pb::Entry {
        id: Some(log_id(entry.id)),
        payload: Some(match entry.payload {
            Payload::Noop => pb::entry::Payload::Noop(pb::Noop {}),
            Payload::Command(command) => pb::entry::Payload::Command(command),
            Payload::Configuration(configuration) => {
                pb::entry::Payload::Configuration(encode_configuration(&configuration))
            }
        }),
    }
}

fn decode_entry(entry: pb::Entry) -> Result<Entry> {
    Ok(Entry {
        id: required(entry.id)?,
        payload: match entry.payload.ok_or(Incomplete("payload"))? {
            pb::entry::Payload::Noop(_) => Payload::Noop,
            // A slice would keep the whole receive buffer in memory for as long as the entry is in
            // the log.
            pb::entry::Payload::Command(command) if command.len() < 64 << 10 => {
                Payload::Command(Bytes::copy_from_slice(&command))
            }
            pb::entry::Payload::Command(command) => Payload::Command(command),
            pb::entry::Payload::Configuration(configuration) => {
                Payload::Configuration(decode_configuration(configuration))
            }
        },
    })
}

fn encode_configuration(configuration: &Configuration) -> pb::Configuration {
    pb::Configuration {
        voters: configuration.voters.iter().copied().collect(),
        outgoing: configuration.outgoing.iter().copied().collect(),
        learners: configuration.learners.iter().copied().collect(),
        incoming_learners: configuration.incoming_learners.iter().copied().collect(),
    }
}

fn decode_configuration(configuration: pb::Configuration) -> Configuration {
    Configuration {
        voters: configuration.voters.into_iter().collect(),
        outgoing: configuration.outgoing.into_iter().collect(),
        learners: configuration.learners.into_iter().collect(),
        incoming_learners: configuration.incoming_learners.into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn envelope(message: Message) -> PeerMessage {
        PeerMessage::Raft(Envelope {
            from: 1,
            to: 2,
            term: 7,
            message,
        })
    }

    #[test]
    fn raft_messages_survive_encoding() {
        let id = LogId::new(3, 4);
        let configuration = Configuration {
            voters: [1, 2].into(),
            outgoing: [2, 3].into(),
            learners: [4].into(),
            incoming_learners: [3].into(),
        };
        let payloads = [
            Payload::Noop,
            Payload::Command(Bytes::from_static(b"x")),
            Payload::Command(Bytes::new()),
            Payload::Configuration(configuration.clone()),
        ];
        let entries = payloads.map(|payload| Entry { id, payload }).to_vec();
        let snapshot = SnapshotMeta {
            id: 9,
            last: id,
            configuration,
        };
        let conflict = Appended::Conflict {
            previous: 5,
            hint: id,
        };
        for message in [
            Message::PreVote { last: id },
            Message::PreVoteReply { granted: true },
            Message::Vote {
                last: id,
                forced: true,
            },
            Message::VoteReply { granted: false },
            Message::Append {
                session: 1,
                previous: id,
                entries,
                committed: 2,
            },
            Message::AppendReply {
                session: 1,
                outcome: Appended::Matched(8),
            },
            Message::AppendReply {
                session: 1,
                outcome: conflict,
            },
            Message::Heartbeat {
                session: 1,
                committed: 2,
                round: 3,
            },
            Message::HeartbeatReply {
                session: 1,
                round: 3,
            },
            Message::InstallSnapshot {
                session: 1,
                snapshot,
            },
            Message::StaleTerm,
            Message::TimeoutNow,
            Message::ReadIndex { id: 5 },
            Message::ReadIndexReply { id: 5, index: 6 },
        ] {
            let sent = envelope(message);
            assert_eq!(decode(encode("c", 1, 2, sent.clone())), Ok(sent));
        }
    }

    #[test]
    fn forwarded_requests_and_refusals_survive_encoding() {
        let origin = RequestId {
            node: 1,
            boot: 2,
            sequence: 3,
            oldest: 2,
        };
        let request = replica::Request::Execute("request".into());
        let refusals = [
            Refused::Busy,
            Refused::DiskFull,
            Refused::NotLeader(None),
            Refused::NotLeader(Some(2)),
            Refused::Transferring(2),
        ];
        let refusals = refusals.map(|why| PeerMessage::NotProposed {
            boot: 2,
            sequence: 3,
            attempt: 4,
            why,
        });
        let others = [
            PeerMessage::UsedKeys(vec!["rkey".into()]),
            PeerMessage::Delay(Duration::from_secs(7)),
            PeerMessage::Forward {
                term: 5,
                origin,
                attempt: 4,
                request,
            },
            PeerMessage::Announce(Member {
                peer_addr: "127.0.0.1:1".to_owned(),
                client_addr: "127.0.0.1:2".to_owned(),
                tikv_addr: "127.0.0.1:3".to_owned(),
                version: "3".to_owned(),
                format: 4,
                incarnation: 1 << 100,
            }),
            PeerMessage::Headroom(Headroom {
                for_all: 7,
                for_consumers: 8,
            }),
            PeerMessage::Removed,
        ];
        for sent in others.into_iter().chain(refusals) {
            assert_eq!(decode(encode("c", 1, 2, sent.clone())), Ok(sent));
        }
    }

    #[test]
    fn message_with_a_missing_field_is_refused() {
        let empty = pb::Message::default();
        assert_eq!(decode(empty), Err(Incomplete("body")));
    }

    #[test]
    fn announcement_with_an_invalid_text_is_refused() {
        let is_accepted = |[peer_addr, client_addr, version]: [&str; 3]| {
            let member = Member {
                peer_addr: peer_addr.into(),
                client_addr: client_addr.into(),
                version: version.into(),
                ..Member::default()
            };
            decode(encode("", 1, 2, PeerMessage::Announce(member))).is_ok()
        };
        assert!(is_accepted(["[::1]:1", "0.0.0.0:2", "0.2.0"]));
        for address in ["", "host", "host:0", "host:1/path", "user@host:1"] {
            assert!(!is_accepted([address, "", ""]), "{address}");
        }
        assert!(!is_accepted(["host:1", "a\r\nb", ""]));
        assert!(!is_accepted(["host:1", "", &"9".repeat(1000)]));
    }
}
