//! The requests of a two-phase commit and their replies, as JSON. Each request has one key.

use std::any::Any;

use bytes::Bytes;
use percolator::client::{AskError, Store};
use percolator::{
    CheckStatus, Commit, Error, Get, Intent, Lock, LockInfo, LockKind, Mode, Mutation, Prewrite,
    Prewritten, ReadAt, Refusal, Request, Resolve, Rollback, RollbackCause, Timestamp, TxnStatus,
};
use serde_json::{Value, json};
use storage::KeyRange;

pub(crate) fn text(bytes: &Bytes) -> &str {
    str::from_utf8(bytes).unwrap()
}

pub(crate) fn bytes(text: &Value) -> Bytes {
    text.as_str().unwrap().to_owned().into()
}

pub(crate) fn timestamp(number: &Value) -> Timestamp {
    Timestamp(number.as_u64().unwrap())
}

/// Returns the message for a request of the client.
pub(crate) fn encode<R: Request>(request: &R) -> Value {
    let request: &dyn Any = request;
    let (key, ts, mut message) = if let Some(Get { key, at }) = request.downcast_ref() {
        let bypass: Vec<_> = at.bypass.iter().map(|ts| ts.0).collect();
        (key, at.ts, json!({"bypass": bypass}))
    } else if let Some(it) = request.downcast_ref::<Prewrite>() {
        let Mutation {
            key,
            intent: Intent::Put(value),
            ..
        } = &it.mutations[0]
        else {
            panic!("the lab only sets keys");
        };
        let value = text(value);
        let primary = text(&it.primary);
        (
            key,
            it.start_ts,
            json!({"value": value, "primary": primary, "ttl": it.ttl_ms}),
        )
    } else if let Some(it) = request.downcast_ref::<Commit>() {
        (
            &it.keys[0],
            it.start_ts,
            json!({"commit_ts": it.commit_ts.0}),
        )
    } else if let Some(it) = request.downcast_ref::<Resolve>() {
        (
            &it.keys[0],
            it.start_ts,
            json!({"commit_ts": it.commit_ts.map(|ts| ts.0)}),
        )
    } else if let Some(it) = request.downcast_ref::<Rollback>() {
        (&it.keys[0], it.start_ts, json!({}))
    } else {
        let it: &CheckStatus = request.downcast_ref().unwrap();
        let fields = json!({"caller": it.caller_start_ts.0, "now": it.now.0, "rollback": it.rollback_if_unknown});
        (&it.primary, it.start_ts, fields)
    };
    (message["type"], message["key"], message["ts"]) =
        (R::NAME.into(), text(key).into(), ts.0.into());
    message
}

/// Executes a request, and returns the message for its reply.
pub(crate) fn execute(store: &impl Store, message: &Value) -> Value {
    if message["type"] == "timestamp" {
        return json!({"ts": store.timestamp().unwrap().0});
    }
    match ask(store, message) {
        Ok(reply) => reply,
        Err(AskError::Decision(Error::Refused(refusal))) => match refusal {
            Refusal::Locked(locks) => json!({"refusal": "locked", "lock": encode_lock(&locks[0])}),
            Refusal::CommitTsExpired { .. } => json!({"refusal": "commit_ts expired"}),
            Refusal::TxnNotFound { .. } => json!({"refusal": "not found"}),
            other => json!({"refusal": other.to_string()}),
        },
        Err(error) => panic!("{error}"),
    }
}

fn ask(store: &impl Store, message: &Value) -> Result<Value, AskError> {
    let key = bytes(&message["key"]);
    let keys = vec![key.clone()];
    let start_ts = timestamp(&message["ts"]);
    let commit_ts = message["commit_ts"].as_u64().map(Timestamp);

    Ok(match message["type"].as_str().unwrap() {
        Get::NAME => {
            let mut at = ReadAt::new(start_ts);
            at.bypass
                .extend(message["bypass"].as_array().unwrap().iter().map(timestamp));
            json!({"value": store.ask(&Get { key, at })?.as_ref().map(text)})
        }
        Prewrite::NAME => {
            let reply = store.ask(&Prewrite {
                mutations: vec![Mutation::new(key, Intent::Put(bytes(&message["value"])))],
                primary: bytes(&message["primary"]),
                start_ts,
                ttl_ms: message["ttl"].as_u64().unwrap(),
                txn_size: 0,
                min_commit_ts: start_ts.next(),
                for_update_ts: Timestamp::ZERO,
                mode: Mode::TwoPhases,
            })?;
            json!({"min_commit_ts": reply.min_commit_ts.0, "commit_ts": reply.committed.map(|ts| ts.0)})
        }
        Commit::NAME => {
            let commit_ts = commit_ts.unwrap();
            let held = KeyRange::all();
            json!({"commit_ts": store.ask(&Commit { keys, start_ts, commit_ts, held })?.0})
        }
        Resolve::NAME => store
            .ask(&Resolve {
                keys,
                start_ts,
                commit_ts,
            })
            .map(|()| json!({}))?,
        Rollback::NAME => store
            .ask(&Rollback { keys, start_ts })
            .map(|()| json!({}))?,
        _ => match store.ask(&CheckStatus {
            primary: key,
            start_ts,
            caller_start_ts: timestamp(&message["caller"]),
            now: timestamp(&message["now"]),
            rollback_if_unknown: message["rollback"] == true,
            about_pessimistic_lock: false,
            force_two_phases: false,
        })? {
            TxnStatus::Alive { lock, pushed } => {
                json!({"lock": encode_lock(&lock), "pushed": pushed})
            }
            TxnStatus::Committed(commit_ts) => json!({"commit_ts": commit_ts.0}),
            TxnStatus::RolledBack(_) => json!({}),
            other => panic!("the lab has no pessimistic locks: {other:?}"),
        },
    })
}

/// Returns the reply in a message.
pub(crate) fn decode_reply<R: Request>(message: &Value) -> Result<R::Reply, AskError> {
    if let Some(refusal) = message["refusal"].as_str() {
        return Err(Error::from(decode_refusal(refusal, &message["lock"])).into());
    }
    let commit_ts = message["commit_ts"].as_u64().map(Timestamp);
    let reply: Box<dyn Any> = match R::NAME {
        Get::NAME => Box::new(
            message["value"]
                .is_string()
                .then(|| bytes(&message["value"])),
        ),
        Prewrite::NAME => Box::new(Prewritten {
            min_commit_ts: timestamp(&message["min_commit_ts"]),
            committed: commit_ts,
        }),
        Commit::NAME => Box::new(commit_ts.unwrap()),
        CheckStatus::NAME => Box::new(match (message["pushed"].as_bool(), commit_ts) {
            (Some(pushed), _) => TxnStatus::Alive {
                lock: decode_lock(&message["lock"]),
                pushed,
            },
            (None, Some(commit_ts)) => TxnStatus::Committed(commit_ts),
            (None, None) => TxnStatus::RolledBack(RollbackCause::Before),
        }),
        _ => Box::new(()),
    };
    Ok(*reply.downcast().unwrap())
}

/// Returns a refusal of the right kind. The client reads only the locks in a refusal, and treats
/// all other kinds alike.
fn decode_refusal(kind: &str, lock: &Value) -> Refusal {
    let start_ts = Timestamp::ZERO;
    let key = Bytes::new();
    match kind {
        "locked" => Refusal::Locked(vec![decode_lock(lock)]),
        "commit_ts expired" => Refusal::CommitTsExpired {
            start_ts,
            attempted_commit_ts: start_ts,
            key,
            min_commit_ts: start_ts,
        },
        "not found" => Refusal::TxnNotFound {
            start_ts,
            primary: key,
        },
        _ => Refusal::LockNotFound { start_ts, key },
    }
}

fn encode_lock(lock: &LockInfo) -> Value {
    json!([
        text(&lock.key),
        lock.start_ts.0,
        text(&lock.primary),
        lock.ttl_ms
    ])
}

fn decode_lock(lock: &Value) -> LockInfo {
    let start_ts = timestamp(&lock[1]);
    let primary = bytes(&lock[2]);
    let ttl_ms = lock[3].as_u64().unwrap();
    Lock::new(LockKind::Put, start_ts, primary, ttl_ms).info(&bytes(&lock[0]))
}
