//! Tests of the server over a disk that fails, fills up or blocks.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use clap::Parser;
use resp::{Client, Reply};
use storage::file::fault::{Fault, FaultFs, Operation};
use storage::kvs::{LogEngine, Options};
use storage::sync_threads::MAX_SYNCS;
use storage::{Durability, MemoryEngine, SyncPolicy, WriteStall};
use test_support::DEADLINE;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::server::{Args, runtime};

mod damage;
mod full_disk;
mod pending_writes;
mod pipelines;
mod power_cuts;
mod snapshot_reads;
mod wakeups;

/// Number of keys in one step of expiry.
const EXPIRE_SLICE: usize = 128;
/// Time after which a test assumes that no reply will arrive.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(100);

struct TestServer {
    addr: SocketAddr,
    store: Arc<Store>,
    engine: LogEngine,
    disk: FaultFs,
    stop: Option<oneshot::Sender<()>>,
    /// Functions that block the runtime's thread while they run.
    blocking: mpsc::UnboundedSender<Box<dyn FnOnce() + Send>>,
    thread: Option<JoinHandle<()>>,
}

fn open_engine(disk: &FaultFs, sync: SyncPolicy) -> LogEngine {
    let options = Options {
        sync,
        segment_bytes: 16 << 10,
        reserve_bytes: 64 << 10,
        // Tests hold or damage the disk, and expect that reads notice it.
        cache_bytes: 0,
        background: false,
        files: Arc::new(disk.clone()),
        ..Options::default()
    };
    LogEngine::open(Path::new("/data"), options).unwrap()
}

impl TestServer {
    fn start(sync: SyncPolicy) -> Self {
        let disk = FaultFs::new();
        let engine = open_engine(&disk, sync);
        Self::start_on(disk, engine, &[])
    }

    fn start_on(disk: FaultFs, engine: LogEngine, options: &'static [&'static str]) -> Self {
        Self::serve(Arc::new(engine.clone()), disk, engine, options)
    }

    /// Starts a server on `served`, which may be another engine than `engine`.
    fn serve(
        served: Arc<dyn Durability>,
        disk: FaultFs,
        engine: LogEngine,
        options: &'static [&'static str],
    ) -> Self {
        let measured = engine.clone();
        let opened = open::OpenEngine {
            engine: served,
            stats: Box::new(move || Some(measured.stats())),
            checkpoint: None,
            memory: None,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let (blocking, mut blocks) = mpsc::unbounded_channel::<Box<dyn FnOnce() + Send>>();

        let args = Args::parse_from(
            ["kvs-server", "--addr=127.0.0.1:0", "--threads=1"]
                .iter()
                .chain(options),
        );
        let config = Config::new(&args).unwrap();
        let limits = resp::Limits::default();
        let stats = Arc::default();
        let other_connections = 0;
        let server =
            resp_server::Server::bind(&config.clients, limits, stats, other_connections).unwrap();
        let store = Store::new(opened, &config, server.clients()).unwrap();
        let addr = server.tcp_addr().unwrap();
        let served = Arc::clone(&store);

        let thread = thread::spawn(move || {
            runtime(&config).unwrap().block_on(async {
                tokio::spawn(Arc::clone(&served.host.committer).relay());
                tokio::spawn(async move {
                    while let Some(block) = blocks.recv().await {
                        block();
                    }
                });
                let backend = move |client| served.backend(client);
                server
                    .serve(std::future::ready(backend), async { drop(stopped.await) })
                    .await;
            });
        });

        Self {
            addr,
            store,
            engine,
            disk,
            stop: Some(stop),
            blocking,
            thread: Some(thread),
        }
    }

    fn client(&self) -> Client<TcpStream> {
        Client::connect(self.addr, DEADLINE).unwrap()
    }

    fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.addr).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    fn wait_until_applied(&self, position: u64) {
        let began = Instant::now();
        while self.engine.applied() < position {
            assert!(began.elapsed() < DEADLINE, "{position} was never applied");
            thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.disk.release_syncs();
        self.disk.hold_reads(false);
        drop(self.stop.take());
        let ended = self.thread.take().map(JoinHandle::join);
        self.store.host.committer.stop();
        assert!(thread::panicking() || matches!(ended, Some(Ok(()))));
    }
}

fn call(client: &mut Client<TcpStream>, request: &str) -> Reply {
    let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
    client.call(&args).unwrap()
}

fn error_of(reply: Reply) -> String {
    match reply {
        Reply::Error(message) => message.into_owned(),
        other => panic!("no error but {other:?}"),
    }
}

fn assert_silent(stream: &mut TcpStream) {
    stream.set_read_timeout(Some(SILENCE_TIMEOUT)).unwrap();
    let error = stream.read(&mut [0]).unwrap_err();
    assert!(
        matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        "{error}"
    );
}

fn assert_receives(stream: &mut TcpStream, expected: &str) {
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut found = vec![0; expected.len()];
    stream.read_exact(&mut found).unwrap();
    assert_eq!(String::from_utf8_lossy(&found), expected);
}

fn is_sync(operation: &Operation) -> bool {
    matches!(operation, Operation::SyncData { .. })
}

fn is_write(operation: &Operation) -> bool {
    matches!(operation, Operation::Write { .. })
}

#[test]
fn read_from_the_disk_does_not_delay_other_clients() {
    for (request, reply) in [
        ("GET cold", "$1\r\n5"),
        ("INCR cold", ":6"),
        (
            "EVAL \"redis.call('INCR', 'n') return redis.call('INCR', 'cold') + redis.call('GET', 'n')\" 0",
            ":7",
        ),
    ] {
        let server = TestServer::start(SyncPolicy::Always);
        let mut other = server.client();
        call(&mut other, "SET cold 1");

        // With a stopped clock, the script never counts as long, which would make it keep the lock.
        let local = Arc::clone(&server.store.local);
        server.store.lock_state().executor = Executor::new(local, 0, || Duration::ZERO);

        // While the request waits for the disk, the key changes. The reply must use the new value.
        server.disk.hold_reads(true);
        let mut reader = server.send(&format!("{request}\r\n"));
        test_support::until("the read waits", || {
            (server.disk.waiting_reads() > 0).then_some(())
        });
        assert_eq!(call(&mut other, "SET cold 5"), Reply::OK);
        server.disk.hold_reads(false);
        assert_receives(&mut reader, reply);
    }
}

#[test]
fn stop_answers_exactly_the_requests_that_it_has_executed() {
    let mut server = TestServer::start(SyncPolicy::Always);
    server.disk.hold_syncs();
    let mut stream = server.send("SET a 1\r\n");
    server.wait_until_applied(1);
    stream.write_all(b"SET b 2\r\n").unwrap();

    drop(server.stop.take());
    test_support::until("the server stops listening", || {
        TcpStream::connect_timeout(&server.addr, DEADLINE).err()
    });
    server.disk.release_syncs();

    // The second request is executed unless the sync has taken too long.
    let mut replies = String::new();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, "+OK\r\n".repeat(server.engine.applied() as usize));
}

#[test]
fn commands_executed_during_a_sync_share_the_next_sync() {
    const CLIENTS: u64 = 20;
    let server = TestServer::start(SyncPolicy::Always);
    server.disk.hold_syncs();
    let before = server.engine.stats().syncs;
    let mut streams: Vec<_> = (1..=CLIENTS)
        .map(|n| {
            let stream = server.send("INCR n\r\n");
            server.wait_until_applied(n);
            stream
        })
        .collect();

    server.disk.release_syncs();
    for (n, stream) in (1..=CLIENTS).zip(&mut streams) {
        assert_receives(stream, &format!(":{n}\r\n"));
    }

    // Only the first writes have their own syncs. The others share the next one.
    let syncs = server.engine.stats().syncs - before;
    assert!(syncs <= MAX_SYNCS as u64 + 1, "{syncs} syncs");
}

#[test]
fn write_stall_delays_only_writes() {
    let stalling = Arc::new(MemoryEngine::new());
    let disk = FaultFs::new();
    let unused = open_engine(&disk, SyncPolicy::Never);
    let server = TestServer::serve(stalling.clone(), disk, unused, &[]);
    let mut reader = server.client();
    call(&mut reader, "SET key old");

    stalling.set_write_stall(Some(WriteStall {
        delay: Duration::from_millis(1),
        is_urgent: false,
    }));
    let mut writer = server.send("SET key new\r\n");
    assert_silent(&mut writer);
    for read in ["GET key", "EVAL_RO return(redis.call('get','key')) 0"] {
        assert_eq!(call(&mut reader, read), Reply::bulk("old"));
    }

    stalling.set_write_stall(None);
    assert_receives(&mut writer, "+OK\r\n");
}

#[test]
fn write_to_an_engine_that_has_failed_is_not_unknown() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut client = server.client();
    call(&mut client, "SET key safe");
    server.disk.fail_from(1, Fault::IoLosingData, is_sync);
    server.engine.sync().unwrap_err();

    // The server learns of the failure from this write.
    error_of(call(&mut client, "SET key first"));
    let message = error_of(call(&mut client, "SET key second"));
    assert!(message.starts_with("ERR the engine stopped"), "{message}");
}

#[test]
fn after_a_failed_sync_writes_are_refused_and_reads_work() {
    for (policy, fails) in [
        (SyncPolicy::Always, is_sync as fn(&Operation) -> bool),
        (SyncPolicy::Never, is_write),
        (SyncPolicy::Interval(DEADLINE), is_write),
    ] {
        let server = TestServer::start(policy);
        let mut client = server.client();
        let mut transaction = server.client();
        assert_eq!(call(&mut client, "SET key safe"), Reply::OK);
        assert_eq!(call(&mut transaction, "MULTI"), Reply::OK);
        call(&mut transaction, "DEL absent");
        server.disk.fail_from(1, Fault::IoLosingData, fails);

        let message = error_of(call(&mut client, "SET key lost"));
        assert!(message.starts_with("UNKNOWN outcome: "), "{message}");
        // A write that was never acknowledged is not visible.
        assert_eq!(call(&mut client, "GET key"), Reply::bulk("safe"));

        for write in [
            "SET key again",
            "INCR n",
            "DEL key",
            "DEL absent",
            "SETNX key other",
            "EVAL return 0",
        ] {
            let message = error_of(call(&mut client, write));
            assert!(
                message.starts_with("ERR the engine stopped writing"),
                "{message}"
            );
        }
        let message = error_of(call(&mut transaction, "EXEC"));
        assert!(message.contains("the engine stopped writing"), "{message}");
        assert_eq!(call(&mut client, "GET key"), Reply::bulk("safe"));

        let Reply::Bulk(info) = call(&mut client, "INFO persistence") else {
            panic!("INFO gives text");
        };
        assert!(String::from_utf8_lossy(&info).contains("writable:0\r\n"));
    }
}

/// Sets `key:0`, `key:1` and so on to `value` until the disk is full. Returns the number of stored
/// keys, and the reply to the next SET.
fn fill_disk(server: &TestServer, client: &mut Client<TcpStream>, value: &str) -> (i64, String) {
    server
        .disk
        .set_capacity(Some(server.disk.used_bytes() + (40 << 10)));
    for stored in 0..1000 {
        match call(client, &format!("SET key:{stored} {value}")) {
            Reply::Error(message) => return (stored, message.to_string()),
            reply => assert_eq!(reply, Reply::OK),
        }
    }
    panic!("the disk never fills up");
}

#[test]
fn long_keys_expire_on_a_full_disk() {
    let disk = FaultFs::new();
    let options = Options {
        background: false,
        files: Arc::new(disk.clone()),
        ..Options::default()
    };
    let engine = LogEngine::open(Path::new("/data"), options).unwrap();
    let server = TestServer::start_on(disk.clone(), engine.clone(), &[]);

    let mut batch = storage::Batch::new();
    for number in 0..EXPIRE_SLICE {
        let key = format!("{number:060000}");
        commands::keyspace::set(&mut batch, key.as_bytes(), b"v", Some(0));
    }
    engine.submit(&batch).unwrap();
    engine.commit().unwrap();

    disk.set_capacity(Some(disk.used_bytes()));
    assert_eq!(
        LockedStore::new(&server.store).expire(Reads::MayWait),
        Some(true)
    );
    assert!(server.store.host.expired_keys.get() > 0);
}

#[test]
fn on_a_full_disk_writes_fail_and_deletes_still_work() {
    for policy in [SyncPolicy::Always, SyncPolicy::Never] {
        let server = TestServer::start(policy);
        let mut client = server.client();
        let value = "x".repeat(1000);
        let (stored, message) = fill_disk(&server, &mut client, &value);
        assert!(
            message.starts_with("ERR disk full: no space left"),
            "{message}"
        );
        assert!(stored > 10);

        // The connection and the server still work after the disk was full.
        let last = stored - 1;
        assert_eq!(
            call(&mut client, &format!("GET key:{last}")),
            Reply::bulk(value.clone())
        );
        assert_eq!(call(&mut client, &format!("GET key:{stored}")), Reply::Null);

        for n in 0..stored {
            assert_eq!(
                call(&mut client, &format!("DEL key:{n}")),
                Reply::Integer(1)
            );
        }
        assert_eq!(call(&mut client, "DBSIZE"), Reply::Integer(0));
        server.engine.maintain().unwrap();
        assert_eq!(call(&mut client, &format!("SET again {value}")), Reply::OK);
    }
}

#[test]
#[ignore = "slow"]
fn queue_can_be_drained_on_a_full_disk() {
    for (push, pop) in [("RPUSH q", "LPOP q"), ("ZADD q 0", "ZPOPMIN q")] {
        let server = TestServer::start(SyncPolicy::Never);
        let client = &mut server.client();
        server.disk.set_capacity(Some(1 << 20));
        let is_error = |reply: &Reply| matches!(reply, Reply::Error(_));
        let pushes = (0..).map(|job| call(client, &format!("{push} {job:0100}")));
        let stored = pushes.take_while(|reply| !is_error(reply)).count();
        assert!(stored > 1000, "{stored}");

        for left in (1..=stored).rev() {
            let reply = call(client, pop);
            assert!(
                !is_error(&reply),
                "{pop}, {left} of {stored} left: {reply:?}"
            );
            server.engine.maintain().unwrap();
        }
        assert_eq!(call(client, "DBSIZE"), Reply::Integer(0));

        while LockedStore::new(&server.store).expire(Reads::MayWait) == Some(true) {}
        assert_eq!(call(client, &format!("{push} again")), Reply::Integer(1));
    }
}

#[test]
fn full_disk_evicts_nothing() {
    let disk = FaultFs::new();
    disk.set_capacity(Some(1 << 20));
    let engine = open_engine(&disk, SyncPolicy::Never);
    let server = TestServer::start_on(disk, engine, &["--max-memory-policy=volatile-lru"]);
    let mut client = server.client();

    let mut accepted = 0;
    for key in 0..300 {
        let reply = call(&mut client, &format!("SET {key} {key:05000} EX 9999"));
        accepted += i64::from(reply == Reply::OK);
        // Compaction may lack space too.
        let _ = server.engine.maintain();
    }
    assert!(accepted < 300);
    assert_eq!(call(&mut client, "DBSIZE"), Reply::Integer(accepted));
}

#[test]
fn large_requests_do_not_outrun_eviction() {
    let disk = FaultFs::new();
    let engine = open_engine(&disk, SyncPolicy::Never);
    let options = &["--max-data-size=1mb", "--max-memory-policy=allkeys-lru"];
    let server = TestServer::start_on(disk, engine, options);
    let mut client = server.client();
    for round in 0..2 {
        let pairs: String = (0..150).map(|n| format!(" {round}{n:060000} 1")).collect();
        assert_eq!(call(&mut client, &format!("MSET{pairs}")), Reply::OK);
    }
    assert!(matches!(call(&mut client, "DBSIZE"), Reply::Integer(..20)));
}
