//! Cuts the power during and after each command of a job queue.

use commands::integrity;
use storage::file::fault::CrashMode;

use super::*;

/// Returns the requests of a queue. Its keys grow beyond the size that the metadata can hold.
fn requests() -> Vec<String> {
    let payload = "x".repeat(400);
    let all: Vec<_> = (0..300).map(|job| format!("{job} job{job}")).collect();
    let mut requests = vec![format!("ZADD delayed {}", all.join(" "))];
    for job in 0..4 {
        requests.push(format!("HSET jobs job{job} {payload}"));
        requests.push(format!("LPUSH waiting job{job}{payload}"));
    }
    for _ in 0..4 {
        requests.push("LMOVE waiting active RIGHT LEFT".into());
        requests.push("ZPOPMIN delayed 40".into());
    }
    let end = [
        "RPOP active 2",
        "HDEL jobs job0",
        "RENAME active failed",
        "DEL delayed",
    ];
    requests.extend(end.map(String::from));
    requests
}

/// Starts a server whose data fits into one segment. A new segment would need a sync.
fn start_on(disk: FaultFs, sync: SyncPolicy) -> TestServer {
    let options = Options {
        background: false,
        files: Arc::new(disk.clone()),
        ..Options::small().with_sync(sync)
    };
    let engine = LogEngine::open(Path::new("/data"), options).unwrap();
    TestServer::start_on(disk, engine, &[])
}

fn read_all(server: &TestServer) -> Vec<Reply> {
    let lists = ["waiting", "active", "failed"].map(|key| format!("LRANGE {key} 0 -1"));
    let others = ["HGETALL jobs", "ZRANGE delayed 0 -1 WITHSCORES"].map(String::from);
    let requests = lists.iter().chain(&others);
    let mut client = server.client();
    requests.map(|request| call(&mut client, request)).collect()
}

/// Returns the data that a new server finds if the power fails now.
fn after_power_cut(server: &TestServer, mode: CrashMode) -> Vec<Reply> {
    let restarted = start_on(server.disk.fork().crash(mode), SyncPolicy::Always);
    assert_eq!(integrity::check(&restarted.engine).unwrap(), []);
    read_all(&restarted)
}

#[test]
fn power_cut_keeps_collections_whole_and_loses_no_job() {
    let server = start_on(FaultFs::new(), SyncPolicy::Always);
    let mut client = server.client();
    let mut before = read_all(&server);
    for (seed, request) in (0..).zip(requests()) {
        // Cut the power between the write and its sync: the command survives whole or not at all.
        let writes = server.disk.count(is_write);
        server.disk.hold_syncs();
        let args: Vec<_> = request.split(' ').map(str::as_bytes).collect();
        client.send(&args).and_then(|()| client.flush()).unwrap();
        test_support::until("the server writes", || {
            (server.disk.count(is_write) > writes).then_some(())
        });
        let unacknowledged = after_power_cut(&server, CrashMode::Random(seed));

        // Cut it after the reply: the command must survive.
        server.disk.release_syncs();
        client.receive().unwrap();
        let acknowledged = after_power_cut(&server, CrashMode::LoseAll);

        assert!(
            acknowledged == read_all(&server) && acknowledged != before,
            "{request}"
        );
        assert!(
            unacknowledged == before || unacknowledged == acknowledged,
            "{request}"
        );
        before = acknowledged;
    }
}

#[test]
fn waitaof_makes_earlier_writes_survive_a_power_cut() {
    let server = start_on(FaultFs::new(), SyncPolicy::Never);
    let mut client = server.client();
    call(&mut client, "LPUSH waiting job");
    assert_ne!(
        after_power_cut(&server, CrashMode::LoseAll),
        read_all(&server)
    );

    let synced = Reply::Array(vec![Reply::Integer(1), Reply::Integer(0)]);
    assert_eq!(call(&mut client, "WAITAOF 1 0 0"), synced);
    assert_eq!(
        after_power_cut(&server, CrashMode::LoseAll),
        read_all(&server)
    );
}
