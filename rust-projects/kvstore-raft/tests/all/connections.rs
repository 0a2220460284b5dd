//! Limits on the number of open files and on the memory that connections use.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use proto::tikv::pdpb::{UpdateServiceGcSafePointRequest, pd_client::PdClient};
use resp::Reply;
use test_support::{
    Process, RawConnection, check_client_memory_budget, connect, http_get, memory_bytes, until,
};

use crate::support::{prepare_cluster, start_cluster};

#[test]
fn idle_connections_do_not_stop_a_node() {
    const OPEN_FILES: usize = 640;
    let cluster = prepare_cluster(1, 1);
    let client_addr = cluster.addr(1);
    let node = cluster.command(1, "");
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("ulimit -n {OPEN_FILES}; exec \"$@\""), "sh"])
        .arg(node.get_program())
        .args(node.get_args())
        .stderr(Stdio::null());
    let mut node = Process::start(command).unwrap();
    cluster.ask(1, &["SET", "key", "value"]);
    for addr in [cluster.peer_addr(1), client_addr] {
        let idle: Vec<_> = (0..OPEN_FILES)
            .map(|index| {
                let mut stream = TcpStream::connect(&addr).unwrap();
                let sent = ["", "GET", "GET /livez HTTP/1.1\r\n\r\n"][index % 3];
                // The node may have closed the connection already.
                let _ = stream.write_all(sent.as_bytes());
                stream
            })
            .collect();
        if addr == cluster.peer_addr(1) {
            cluster.ask(1, &["SET", "key", "value"]);
        }
        drop(idle);
        assert_eq!(cluster.ask(1, &["GET", "key"]), Reply::bulk("value"));
    }
    until("the peer port answers again", || {
        http_get(cluster.peer_addr(1), "/pd/api/v1/regions").ok()
    });
    assert_eq!(node.ended(), None);
}

#[tokio::test]
#[ignore = "slow"]
async fn follower_forwards_requests_on_one_connection() {
    let cluster = start_cluster(2, "");
    cluster.ask(1, &["SET", "key", "value"]);
    let follower = 3 - cluster.leader();
    let files = format!("/proc/{}/fd", cluster.pid(follower));
    let count_files = || std::fs::read_dir(&files).unwrap().count();
    let before = count_files();
    let url = format!("http://{}", cluster.peer_addr(follower));
    let client = PdClient::connect(url).await.unwrap();
    let mut requests = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let mut client = client.clone();
        let request = UpdateServiceGcSafePointRequest::default();
        requests.spawn(async move { client.update_service_gc_safe_point(request).await.is_ok() });
    }
    let mut answered = 0;
    while let Some(is_ok) = requests.join_next().await {
        answered += usize::from(is_ok.unwrap());
        assert!(count_files() < before + 50);
    }
    assert!(answered > 0);
}

#[test]
#[ignore = "slow"]
fn replies_to_a_pipeline_take_bounded_memory() {
    const VALUE_BYTES: usize = 4 << 20;
    const REQUESTS: usize = 150;
    let cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "key", &"x".repeat(VALUE_BYTES)]);
    let mut client = RawConnection::open(cluster.port(1)).stream;
    client.write_all(&b"GET key\r\n".repeat(REQUESTS)).unwrap();
    let reply_bytes = format!("${VALUE_BYTES}\r\n").len() + VALUE_BYTES + 2;
    let mut replies = client.take((reply_bytes * REQUESTS) as u64);
    let read = std::io::copy(&mut replies, &mut std::io::sink()).unwrap();
    assert_eq!(read, (reply_bytes * REQUESTS) as u64);
    let peak = memory_bytes(cluster.pid(1), "VmHWM") >> 20;
    assert!(
        peak < 400,
        "the node used {peak} MB of memory for 600 MB of replies"
    );
}

#[test]
#[ignore = "slow"]
fn all_clients_share_one_memory_budget() {
    let cluster = start_cluster(1, "--max-client-memory-mib=16");
    check_client_memory_budget(cluster.port(1), cluster.pid(1));
}

#[test]
fn memory_budget_limits_the_reply_to_a_read() {
    let cluster = start_cluster(1, "--max-client-memory-mib=32");
    cluster.ask(1, &["SET", "k", &"x".repeat(1 << 20)]);
    let mut client = connect(cluster.port(1));
    let reply = test_support::call(&mut client, &[&["MGET"][..], &["k"; 20]].concat());
    assert!(matches!(reply, resp::Reply::Error(text) if text.contains("reply")));
}

#[test]
fn requests_before_an_invalid_request_are_executed() {
    let cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "large", &"x".repeat(2 << 20)]);
    let mut raw = RawConnection::open(cluster.port(1));
    raw.send(b"GET large\r\nSET a 1\r\n*1\r\n$invalid\r\n");
    let end = raw.until_closed().split_off(2 << 20);
    assert!(end.contains("x\r\n+OK\r\n-ERR Protocol error"), "{end}");
    assert_eq!(cluster.ask(1, &["GET", "a"]), Reply::bulk("1"));
}

#[test]
#[ignore = "slow"]
fn idle_connections_keep_no_memory_of_earlier_pipelines() {
    let mut cluster = prepare_cluster(1, 1);
    let mut command = cluster.command(1, "");
    // Otherwise, the allocator keeps freed memory for each thread.
    command.env("MALLOC_ARENA_MAX", "1");
    cluster.run(1, command);
    cluster.ask(1, &["PING"]);
    let after_pipeline = |_| {
        let mut client = RawConnection::open(cluster.port(1)).stream;
        client.write_all(&b"a\n".repeat(65_000)).unwrap();
        assert_eq!(BufReader::new(&client).lines().take(65_000).count(), 65_000);
        (client, memory_bytes(cluster.pid(1), "VmRSS"))
    };
    let idle: Vec<_> = (0..12).map(after_pipeline).collect();
    let mut grown: Vec<_> = idle
        .windows(2)
        .map(|pair| pair[1].1.saturating_sub(pair[0].1))
        .collect();
    grown.sort_unstable();
    assert!(grown[grown.len() / 2] < 500_000, "{grown:?}");
}

#[test]
fn value_that_is_too_long_for_a_reply_is_not_built() {
    let cluster = start_cluster(1, "--max-client-memory-mib=32");
    cluster.ask(1, &["SETRANGE", "long", "100000000", "x"]);
    cluster.ask(1, &["SETRANGE", "longest", "500000000", "x"]);
    let mut client = connect(cluster.port(1));
    let mut call = |text: &str| test_support::call(&mut client, &Vec::from_iter(text.split(' ')));
    let is_refused = |reply: &Reply| matches!(reply, Reply::Error(it) if it.contains("the reply"));
    for read in [
        "GET long",
        "GETRANGE long 1 -1",
        "MGET long",
        "GETDEL longest",
    ] {
        assert!(is_refused(&call(read)), "{read}");
        for write in ["SET a b", "EVAL return 0"] {
            for command in ["MULTI", write, read] {
                call(command);
            }
            assert!(is_refused(&call("EXEC")), "{write}, {read}");
        }
    }
    assert_eq!(call("GET a"), Reply::Null);
    assert_eq!(call("GETRANGE longest -1 -1"), Reply::bulk("x"));
}

#[test]
fn pipeline_of_reads_may_exceed_the_memory_budget() {
    let cluster = start_cluster(1, "--max-client-memory-mib=16");
    cluster.ask(1, &["SETRANGE", "key", "999999", "x"]);
    let mut client = RawConnection::open(cluster.port(1)).stream;
    client.write_all(&b"GET key\r\n".repeat(30)).unwrap();
    let read = std::io::copy(&mut client.take(30_000_000), &mut std::io::sink());
    assert_eq!(read.unwrap(), 30_000_000);
}
