//! Tests of the memory of a session, and of its behaviour when reading fails.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use commands::{Admitted, Context, LocalState, Result, Session, SessionContext, WatchTable};
use resp::Reply;
use storage::{Batch, Direction, Engine, Entries, KeyRange, Limits, MemoryEngine, Reader};

use crate::support::script::TestHost;
use crate::support::words;

/// A reader that always fails.
struct Broken;

impl Reader for Broken {
    fn get(&self, _: &[u8]) -> storage::Result<Option<Bytes>> {
        Err(error())
    }

    fn multi_get(&self, _: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        Err(error())
    }

    fn scan(&self, _: &KeyRange, _: Direction) -> Entries<'_> {
        Box::new(std::iter::once(Err(error())))
    }

    fn approximate_size(&self, _: &KeyRange) -> storage::Result<u64> {
        Err(error())
    }
}

fn error() -> storage::Error {
    storage::Error::KeyTooLarge { len: 2, max: 1 }
}

/// A clock that advances by one millisecond each time it is read.
fn fast_clock() -> Duration {
    thread_local!(static READS: Cell<u64> = const { Cell::new(0) });
    Duration::from_millis(READS.replace(READS.get() + 1))
}

fn handle(
    session: &mut Session,
    reader: &dyn Reader,
    batch: &mut Batch,
    args: &[Bytes],
) -> Result<Reply> {
    let mut env = SessionContext {
        clock: fast_clock,
        context: Context {
            reader,
            now: Default::default(),
            limits: Limits::default(),
            scripts: None,
            max_reply_bytes: usize::MAX,
            database: commands::Database::default(),
            is_full: false,
            local: &LocalState::default(),
        },
        batch,
        watches: &mut WatchTable::new(),
        host: &TestHost::default(),
    };
    Ok(session.handle(args, &mut env)?.into_reply())
}

#[test]
fn a_session_does_not_keep_the_read_buffer_alive() {
    let mut session = Session::new(1);
    let data = MemoryEngine::new();
    for line in ["CLIENT SETNAME me", "WATCH key", "MULTI", "SET key value"] {
        let buffer = Bytes::from(vec![b'x'; 64 << 10]);
        let buffer = Bytes::from([line.as_bytes(), &buffer].concat());
        let mut at = 0;
        let args: Vec<Bytes> = line
            .split(' ')
            .map(|word| {
                at += word.len() + 1;
                buffer.slice(at - word.len() - 1..at - 1)
            })
            .collect();
        handle(&mut session, &data, &mut Batch::new(), &args).unwrap();
        drop(args);
        assert!(buffer.is_unique(), "after {line}");
    }
}

#[test]
fn the_memory_for_watched_keys_is_limited() {
    let data = MemoryEngine::new();
    let watch = |session: &mut Session, keys: &[Bytes]| {
        let args = [&[Bytes::from_static(b"WATCH")], keys].concat();
        handle(session, &data, &mut Batch::new(), &args).unwrap()
    };
    let is_refused = |reply: &Reply| matches!(reply, Reply::Error(message) if message.starts_with("ERR the watched keys take"));
    let mut session = Session::new(1);
    // One key that is longer than the limit on the memory of all watched keys.
    let endless = Bytes::from(vec![b'x'; 9 << 20]);
    assert!(is_refused(&watch(&mut session, &[endless])));
    for expected in [Reply::NullArray, Reply::Array(Vec::new())] {
        let mut send = |line| handle(&mut session, &data, &mut Batch::new(), &words(line)).unwrap();
        send("MULTI");
        assert_eq!(
            send("EXEC"),
            expected,
            "a failed WATCH aborts one transaction"
        );
    }
    // Many keys that together exceed the limit.
    let key = |n: usize| Bytes::from(format!("{n:060000}"));
    let accepted = (0..1000).take_while(|&n| watch(&mut session, &[key(n)]) == Reply::OK);
    assert_eq!(accepted.count(), (8 << 20) / 60_128);
    let short: Vec<Bytes> = (0..70_000).map(|n| Bytes::from(n.to_string())).collect();
    let mut session = Session::new(2);
    assert!(is_refused(&watch(&mut session, &short)));
    // Keys that are no longer watched free their memory.
    assert_eq!(watch(&mut session, &short[..50_000]), Reply::OK);
    assert!(is_refused(&watch(&mut session, &short[50_000..])));
    handle(&mut session, &data, &mut Batch::new(), &words("UNWATCH")).unwrap();
    assert_eq!(watch(&mut session, &short[50_000..]), Reply::OK);
}

#[test]
fn command_fails_if_the_engine_cannot_be_read() {
    let mut session = Session::new(1);
    let mut batch = Batch::new();
    for line in [
        "GET a",
        "INCR a",
        "DEL a",
        "SET a 1 NX",
        "MSETNX a 1",
        "DBSIZE",
        "KEYS *",
        "SCAN 0",
        "WATCH a",
    ] {
        let result = handle(&mut session, &Broken, &mut batch, &words(line));
        let reply = result.expect_err(line).to_reply();
        assert!(
            matches!(&reply, Reply::Error(text) if text.starts_with("ERR ")),
            "{reply:?}"
        );
    }
    for line in ["UNWATCH", "MULTI", "SET a 1", "INCR b"] {
        handle(&mut session, &Broken, &mut batch, &words(line)).unwrap();
    }
    handle(&mut session, &Broken, &mut batch, &words("EXEC")).unwrap_err();
    assert!(
        batch.is_empty(),
        "the SET before the failing INCR is not there"
    );
    let reply = handle(&mut session, &Broken, &mut batch, &words("EXEC")).unwrap();
    assert_eq!(reply, Reply::error("ERR EXEC without MULTI"));
}

#[test]
fn undecodable_value_is_reported_with_its_key() {
    let data = MemoryEngine::new();
    let mut malformed = Batch::new();
    malformed.put("rnew", &b"\x80v"[..]);
    malformed.put("rcut", "\x01abc");
    malformed.put("rnil", "");
    data.write(&malformed).unwrap();
    let mut session = Session::new(1);
    let mut text = |line| {
        let result = handle(&mut session, &data, &mut Batch::new(), &words(line));
        result.unwrap_err().to_string()
    };
    assert!(text("GET new").contains("\"new\" has unknown flags 0x80"));
    assert!(text("GET cut").contains("\"cut\" is 4 bytes long"));
    assert!(text("MGET a nil").contains("\"nil\" is 0 bytes long"));
}

#[test]
fn readonly_command_enables_stale_reads_for_the_session() {
    let mut session = Session::new(1);
    let host = TestHost {
        is_replicated: true,
        ..TestHost::default()
    };
    let mut admit = |line: &str| {
        let request = words(line);
        let admitted = session.admit(&request, &host, usize::MAX);
        let (Admitted::Reply(reply) | Admitted::Unwatch(reply)) = admitted else {
            panic!("{line} is not decided")
        };
        (reply, session.reads_stale())
    };
    assert_eq!(admit("READONLY"), (Reply::OK, true));
    assert_eq!(admit("SELECT 0"), (Reply::OK, true));
    assert_eq!(admit("READWRITE"), (Reply::OK, false));
    assert_eq!(admit("READONLY"), (Reply::OK, true));
    assert_eq!(admit("RESET"), (Reply::Simple("RESET".into()), false));
    // A transaction fails if it contains one of these commands.
    for (line, refusal) in [
        (
            "READONLY",
            "ERR READONLY is not allowed in a transaction of a replicated store",
        ),
        (
            "CLIENT SETNAME me",
            "ERR CLIENT is not allowed in a transaction of a replicated store",
        ),
    ] {
        assert_eq!(admit("MULTI"), (Reply::OK, false));
        assert_eq!(admit(line), (Reply::error(refusal), false));
        let (spoiled, _) = admit("EXEC");
        assert!(
            matches!(&spoiled, Reply::Error(text) if text.starts_with("EXECABORT")),
            "{spoiled:?}"
        );
    }
}

#[test]
fn transaction_that_takes_too_long_changes_nothing() {
    let (mut session, data) = (Session::new(1), MemoryEngine::new());
    for (scans, is_refused) in [(6000, true), (4000, false)] {
        let mut batch = Batch::new();
        let mut send = |line| handle(&mut session, &data, &mut batch, &words(line)).unwrap();
        send("MULTI");
        send("SET a 1");
        for _ in 0..scans {
            send("SCAN 0");
        }
        let is_late =
            matches!(send("EXEC"), Reply::Error(text) if text.contains("took more than 5s"));
        assert_eq!([is_late, batch.is_empty()], [is_refused; 2], "{scans}");
    }
}

#[test]
fn config_get_refuses_long_patterns() {
    let args = words(&format!("CONFIG GET{}", " ????".repeat(1000)));
    let reply = handle(&mut Session::new(1), &Broken, &mut Batch::new(), &args);
    assert!(matches!(reply, Ok(Reply::Error(text)) if text.contains("patterns")));
}
