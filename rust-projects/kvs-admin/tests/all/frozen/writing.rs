//! Compares what this build writes with what the current format versions prescribe.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::acl::User;
use commands::clock::StoreTime;
use commands::keyspace::namespace;
use commands::messages::{Message, MessageKind};
use commands::{Database, LocalState, stored_settings};
use executor::{Body, Budget, Effects, Interpreter, Request, Stage, Version, View, Watch};
use kvstore_raft::{FORMAT, MESSAGE_FORMAT};
use resp::Reply;
use storage::{Direction, Engine, KeyRange, MemoryEngine, Reader};
use test_support::frozen::assert_frozen;

use super::{WORKLOAD, arguments, command_lines, server_format, show};

const NOW: StoreTime = StoreTime::at(1_700_000_000_000);
/// Length of the column, the collection's id and the tag, which records of one kind share.
const KIND_BYTES: usize = 10;

/// Executes the commands at a fixed time, and returns the last reply.
fn execute(engine: &MemoryEngine, commands: impl IntoIterator<Item = Vec<Bytes>>) -> Reply {
    let local = LocalState::default();
    let interpreter = Interpreter::new(|| Duration::ZERO);
    let view = View {
        scripts: Some(&interpreter),
        ..View::new(engine, NOW, &local)
    };

    let mut reply = Reply::Null;
    for command in commands {
        let request = Request::command(Database::default(), command).unwrap();
        let mut effects = Effects::default();
        reply = executor::execute(&request, &view, &Budget::default(), &mut effects).unwrap();
        assert!(!matches!(reply, Reply::Error(_)), "{request:?}: {reply:?}");
        engine.write(&effects.batch).unwrap();
    }
    reply
}

/// Lists the records of `engine`. A checksum stands for most of a long run of similar ones.
fn records(engine: &MemoryEngine) -> Vec<String> {
    let all = Vec::from_iter(
        engine
            .scan(&KeyRange::all(), Direction::Forward)
            .map(Result::unwrap),
    );
    let kind = |key: &Bytes| key.slice(..key.len().min(KIND_BYTES));

    let mut lines = Vec::new();
    for run in all.chunk_by(|(one, _), (other, _)| kind(one) == kind(other)) {
        let mut shown = run
            .iter()
            .map(|(key, value)| format!("{} = {}", show(key), show(value)));
        lines.extend(shown.by_ref().take(2));
        if let count @ 1.. = shown.len() {
            let checksum = crc32fast::hash(String::from_iter(shown).as_bytes());
            lines.push(format!("  and {count} more, CRC {checksum:08x}"));
        }
    }
    lines
}

#[test]
fn records_of_redis_clients_are_unchanged() {
    let engine = MemoryEngine::new();
    let setting = stored_settings::store_command([["maxmemory".into(), "1".into()]]);
    execute(
        &engine,
        command_lines(WORKLOAD).map(arguments).chain([setting]),
    );

    // All three formats contain these records, so a change needs three new versions.
    let records = records(&engine);
    for format in [
        format!("server-{}", server_format()),
        format!("node-{FORMAT}"),
        format!("namespace-{}", namespace::FORMAT),
    ] {
        assert_frozen(&format!("{format}/redis-records.txt"), &records);
    }
}

#[test]
fn namespace_keeps_its_version_after_flushall() {
    let engine = MemoryEngine::new();
    namespace::claim(&engine).unwrap();
    execute(
        &engine,
        ["SET old 1", "FLUSHALL", "SET new 1"].map(arguments),
    );
    namespace::check(&engine).unwrap();
}

fn requests() -> Vec<Request> {
    let database = Database::new(3).unwrap();
    let load_user = commands::acl::load_command(b"ann");
    let create_user = arguments("ACL SETUSER ann on");
    let Reply::Bulk(user) = execute(&MemoryEngine::new(), [create_user, load_user]) else {
        panic!("the user was not stored");
    };
    let mut command = Request::command(database, arguments("BLPOP k 0")).unwrap();
    command.set_sender(Some(Arc::new(User::from_record(user).unwrap())), Some(4));

    let call = &command.calls()[0];
    let watch = Watch {
        key: "k".into(),
        since: Version {
            epoch: 1,
            position: 2,
        },
        existed: true,
    };
    let bodies = [
        Body::Transaction(vec![call.clone()], vec![watch]),
        Body::Blocking(call.clone(), Stage::LastIds),
        Body::Blocking(call.clone(), Stage::Probe),
        Body::Blocking(call.clone(), Stage::RetryProbe),
        Body::Blocking(call.clone(), Stage::Retry),
        Body::Watch(vec!["k".into()]),
        Body::Expire,
        Body::ExpireEntries(vec!["k".into()]),
        Body::Evict,
        Body::Reclaim,
    ];
    let others = bodies.map(|body| Request::new(database, body));
    [command].into_iter().chain(others).collect()
}

fn replies() -> Vec<Reply> {
    let items = || vec![Reply::Null];
    let pairs = || vec![(Reply::OK, Reply::NullArray)];
    vec![
        Reply::Simple("PONG".into()),
        Reply::error("ERR"),
        Reply::Integer(-2),
        Reply::bulk("value"),
        Reply::Array(items()),
        Reply::Set(items()),
        Reply::Push(items()),
        Reply::Several(items()),
        Reply::Map(pairs()),
        Reply::Pairs(pairs()),
        Reply::NestedMap(pairs()),
        Reply::Double(1.5),
        Reply::Boolean(true),
        Reply::BigNumber("12".into()),
        Reply::Verbatim {
            format: *b"txt",
            text: "text".into(),
        },
    ]
}

#[test]
fn forwarded_requests_and_their_replies_are_unchanged() {
    let mut lines = Vec::new();
    for request in requests() {
        let mut encoded = Vec::new();
        request.encode(&mut encoded);
        lines.push(format!("request: {}", encoded.escape_ascii()));
    }
    for reply in replies() {
        let mut encoded = Vec::new();
        executor::encode_reply(&reply, &mut encoded);
        lines.push(format!("reply: {}", encoded.escape_ascii()));
    }
    assert_frozen(&format!("messages-{MESSAGE_FORMAT}/requests.txt"), &lines);
}

#[test]
fn broadcasts_are_unchanged() {
    let message = Message {
        kind: MessageKind::Plain,
        channel: "channel".into(),
        payload: "payload".into(),
    };

    // Try each first byte, so that a new kind shows up.
    let lines = Vec::from_iter((0..=u8::MAX).filter_map(|kind| {
        let mut encoded = message.encode();
        encoded[0] = kind;
        let decoded = Message::decode(&mut encoded.into())?;
        Some(format!("{:?}: {}", decoded.kind, show(&decoded.encode())))
    }));
    assert_frozen(&format!("messages-{MESSAGE_FORMAT}/broadcasts.txt"), &lines);
    assert_frozen(
        &format!("namespace-{}/broadcasts.txt", namespace::FORMAT),
        &lines,
    );
}

#[test]
fn grpc_service_between_nodes_is_unchanged() {
    let source = include_str!("../../../../lib/cluster/proto/proto/peer.proto");
    let is_code = |line: &&str| !line.is_empty() && !line.trim().starts_with("//");
    let lines = Vec::from_iter(source.lines().filter(is_code).map(str::to_owned));
    assert_frozen(&format!("messages-{MESSAGE_FORMAT}/grpc.txt"), &lines);
}
