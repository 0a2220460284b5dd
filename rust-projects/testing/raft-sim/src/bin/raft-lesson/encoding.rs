//! The entries and messages of `raft` as JSON. The labs need no membership changes, reads or
//! leadership transfers.

use raft::{Appended, Configuration, Entry, LogId, Message, Payload, SnapshotMeta};
use serde_json::{Value, json};

pub(crate) fn id_to_json(id: LogId) -> Value {
    json!([id.term, id.index])
}

pub(crate) fn id_from_json(id: &Value) -> Option<LogId> {
    Some(LogId::new(id[0].as_u64()?, id[1].as_u64()?))
}

/// Returns the command of an entry, or null.
pub(crate) fn command(entry: &Entry) -> Value {
    match &entry.payload {
        Payload::Command(bytes) => serde_json::from_slice(bytes).unwrap_or_default(),
        Payload::Noop | Payload::Configuration(_) => Value::Null,
    }
}

pub(crate) fn entry_to_json(entry: &Entry) -> Value {
    json!([entry.id.term, entry.id.index, command(entry)])
}

pub(crate) fn entry_from_json(entry: &Value) -> Option<Entry> {
    let payload = match &entry[2] {
        Value::Null => Payload::Noop,
        command => Payload::Command(command.to_string().into()),
    };
    Some(Entry {
        id: id_from_json(entry)?,
        payload,
    })
}

pub(crate) fn snapshot(last: LogId, members: &Configuration) -> SnapshotMeta {
    SnapshotMeta {
        id: last.index,
        last,
        configuration: members.clone(),
    }
}

/// Returns `None` for a message that the labs do not need.
pub(crate) fn message_to_json(message: &Message) -> Option<Value> {
    Some(match message {
        Message::PreVote { last } => json!({"type": "PreVote", "last": id_to_json(*last)}),
        Message::PreVoteReply { granted } => json!({"type": "PreVoteReply", "granted": granted}),
        Message::Vote { last, .. } => json!({"type": "Vote", "last": id_to_json(*last)}),
        Message::VoteReply { granted } => json!({"type": "VoteReply", "granted": granted}),
        Message::Append {
            session,
            previous,
            entries,
            committed,
        } => json!({
            "type": "Append", "session": session, "previous": id_to_json(*previous), "committed": committed,
            "entries": Value::from_iter(entries.iter().map(entry_to_json)),
        }),
        Message::AppendReply {
            session,
            outcome: Appended::Matched(index),
        } => json!({"type": "Matched", "session": session, "index": index}),
        Message::AppendReply {
            session,
            outcome: Appended::Conflict { previous, hint },
        } => {
            json!({"type": "Conflict", "session": session, "index": previous, "hint": id_to_json(*hint)})
        }
        Message::Heartbeat {
            session,
            committed,
            round,
        } => {
            json!({"type": "Heartbeat", "session": session, "committed": committed, "round": round})
        }
        Message::HeartbeatReply { session, round } => {
            json!({"type": "HeartbeatReply", "session": session, "round": round})
        }
        Message::InstallSnapshot { session, snapshot } => {
            json!({"type": "InstallSnapshot", "session": session, "last": id_to_json(snapshot.last)})
        }
        Message::StaleTerm => json!({"type": "StaleTerm"}),
        Message::TimeoutNow | Message::ReadIndex { .. } | Message::ReadIndexReply { .. } => {
            return None;
        }
    })
}

pub(crate) fn message_from_json(message: &Value, members: &Configuration) -> Option<Message> {
    let number = |name: &str| message[name].as_u64();
    let id = |name: &str| id_from_json(&message[name]);
    let session = number("session").unwrap_or(0);
    let granted = message["granted"] == true;

    Some(match message["type"].as_str()? {
        "PreVote" => Message::PreVote { last: id("last")? },
        "PreVoteReply" => Message::PreVoteReply { granted },
        "Vote" => Message::Vote {
            last: id("last")?,
            forced: false,
        },
        "VoteReply" => Message::VoteReply { granted },
        "Append" => {
            let entries = message["entries"].as_array()?.iter().map(entry_from_json);
            Message::Append {
                session,
                previous: id("previous")?,
                entries: entries.collect::<Option<_>>()?,
                committed: number("committed")?,
            }
        }
        "Matched" => Message::AppendReply {
            session,
            outcome: Appended::Matched(number("index")?),
        },
        "Conflict" => Message::AppendReply {
            session,
            outcome: Appended::Conflict {
                previous: number("index")?,
                hint: id("hint")?,
            },
        },
        "Heartbeat" => Message::Heartbeat {
            session,
            committed: number("committed")?,
            round: number("round")?,
        },
        "HeartbeatReply" => Message::HeartbeatReply {
            session,
            round: number("round")?,
        },
        "InstallSnapshot" => Message::InstallSnapshot {
            session,
            snapshot: snapshot(id("last")?, members),
        },
        "StaleTerm" => Message::StaleTerm,
        _ => return None,
    })
}
