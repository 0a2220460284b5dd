//! Tests with clients that write a whole pipeline before they read the first reply.

use std::future::{pending, ready};
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use command_line::secrets;
use commands::messages::{Message, MessageKind};
use resp::{Limits, Protocol, Reply, encode_request};

use super::support::{Store, TestBackend};
use crate::{ClientOptions, Clients, Server, StartError};

const VALUE_BYTES: usize = 8 << 20;

/// Starts a server on a thread that runs until the test's process ends.
fn start(max_connections: u32) -> (SocketAddr, Arc<Clients>) {
    start_with(max_connections, false)
}

fn start_with(max_connections: u32, requires_password: bool) -> (SocketAddr, Arc<Clients>) {
    start_on(Store::new(), max_connections, requires_password)
}

fn start_on(
    store: Arc<Mutex<Store>>,
    max_connections: u32,
    requires_password: bool,
) -> (SocketAddr, Arc<Clients>) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    secrets::write_new(&path, b"secret").unwrap();
    let options = ClientOptions {
        port: Some(0),
        max_connections: Some(max_connections),
        password_file: requires_password.then_some(path),
        ..ClientOptions::default()
    };
    serve(store, &options, Limits::default())
}

/// Starts a server whose clients share 16 MiB, and whose requests may have 9 MiB.
fn start_small() -> (SocketAddr, Arc<Clients>) {
    let options = ClientOptions {
        port: Some(0),
        max_client_memory_mib: Some(16),
        ..ClientOptions::default()
    };
    let limits = Limits {
        max_request_bytes: 9 << 20,
        ..Limits::default()
    };
    serve(Store::new(), &options, limits)
}

fn serve(
    store: Arc<Mutex<Store>>,
    options: &ClientOptions,
    limits: Limits,
) -> (SocketAddr, Arc<Clients>) {
    let server = Server::bind(options, limits, Arc::default(), 0).unwrap();
    let clients = Arc::clone(server.clients());
    let addr = server.tcp_addr().unwrap();

    store.lock().unwrap().clients = Arc::clone(server.clients());
    let make_backend = move |_| TestBackend::new(&store);

    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime
            .unwrap()
            .block_on(server.serve(ready(make_backend), pending()));
    });
    (addr, clients)
}

fn connect(addr: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(addr).unwrap();
    let timeout = Some(test_support::DEADLINE);
    stream.set_read_timeout(timeout).unwrap();
    stream.set_write_timeout(timeout).unwrap();
    stream
}

#[test]
fn client_can_send_large_requests_before_it_reads_any_reply() {
    const REQUESTS: usize = 6;
    let (addr, _) = start(10);
    let mut client = connect(addr);
    let value = vec![b'x'; VALUE_BYTES];
    let mut request = Vec::new();
    encode_request(&[&b"ECHO"[..], &value], &mut request);
    for _ in 0..REQUESTS {
        client.write_all(&request).unwrap();
    }
    let mut expected = Vec::new();
    Reply::bulk(value).encode(Protocol::Resp2, &mut expected);
    let mut reply = vec![0; expected.len()];
    for _ in 0..REQUESTS {
        client.read_exact(&mut reply).unwrap();
        assert!(reply == expected, "another reply");
    }
}

fn set_request(value_bytes: usize) -> Vec<u8> {
    let mut request = Vec::new();
    encode_request(&[&b"SET"[..], b"k", &vec![b'x'; value_bytes]], &mut request);
    request
}

/// Writes all `requests`, and then returns the lines of their replies.
fn replies_to(mut client: TcpStream, requests: &[&[u8]]) -> Vec<String> {
    client.write_all(&requests.concat()).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    BufReader::new(client).lines().map(Result::unwrap).collect()
}

#[test]
fn oversized_request_gets_an_error_and_aborts_its_transaction() {
    let requests: [&[u8]; 3] = [
        b"MULTI\nSET a 1\n",
        &set_request(40 << 20),
        b"SET b 1\nEXEC\nDBSIZE\n",
    ];
    let replies = replies_to(connect(start_small().0), &requests);

    assert!(
        replies[2].contains("--max-client-memory-mib"),
        "{replies:?}"
    );
    assert!(replies[4].starts_with("-EXECABORT"), "{replies:?}");
    assert_eq!(replies[5..], [":0"]);
}

#[test]
fn transaction_above_the_memory_budget_gets_an_error() {
    let jobs = set_request(100_000).repeat(400);
    let requests: [&[u8]; 3] = [b"MULTI\n", &jobs, b"EXEC\nDBSIZE\n"];
    let mut replies = replies_to(connect(start_small().0), &requests);

    replies.retain(|reply| reply != "+QUEUED");
    assert!(
        replies[1].contains("--max-client-memory-mib"),
        "{replies:?}"
    );
    assert!(replies[2].starts_with("-EXECABORT"), "{replies:?}");
    assert_eq!(replies[3..], [":0"]);
}

#[test]
fn unread_pipeline_above_the_memory_budget_ends_with_an_error() {
    let echo = format!("ECHO {}\n", "x".repeat(50_000));
    let replies = replies_to(connect(start_small().0), &[echo.repeat(2000).as_bytes()]);
    assert!(replies.last().unwrap().contains("--max-client-memory-mib"));
}

#[test]
fn stopped_senders_give_their_memory_to_other_clients() {
    let (addr, clients) = start_small();
    let request = set_request(6 << 20);
    let (start, end) = request.split_at(5 << 20);
    let stopped = [(); 3].map(|()| connect(addr));
    for mut client in &stopped {
        client.write_all(start).unwrap();
    }
    test_support::wait_until("the three requests are slow", || {
        let slow = |client: &Arc<crate::Client>| client.memory_for(crate::Memory::SlowRequests);
        clients.open().iter().map(slow).sum::<usize>() >= 3 * start.len()
    });

    assert_eq!(replies_to(connect(addr), &[&set_request(2 << 20)]), ["+OK"]);

    let replies = stopped.map(|client| replies_to(client, &[end, b"PING\n"]));
    assert!(replies.iter().all(|it| it[1..] == ["+PONG"]), "{replies:?}");
    assert!(
        replies
            .concat()
            .concat()
            .contains("--max-client-memory-mib")
    );
}

#[test]
fn message_counts_once_for_all_its_subscribers() {
    let (addr, clients) = start_small();
    let mut subscribers = [(); 20].map(|()| test_support::connect(addr.port()));
    for subscriber in &mut subscribers {
        test_support::call(subscriber, &["SUBSCRIBE", "news"]);
    }

    // The sockets cannot hold the large message.
    let payloads = [
        "small".into(),
        Bytes::from(vec![b'x'; VALUE_BYTES]),
        "last".into(),
    ];
    for payload in payloads.clone() {
        let message = Message {
            kind: MessageKind::Plain,
            channel: "news".into(),
            payload,
        };
        clients.post(message.encode().into());
    }

    let message = |payload| ["message".into(), "news".into(), payload].map(Reply::Bulk);
    for subscriber in &mut subscribers {
        for payload in payloads.clone() {
            assert!(subscriber.receive().unwrap() == Reply::Array(message(payload).into()));
        }
    }
}

fn begin_draining(clients: &Clients) {
    // A time in the future keeps the timeouts of the stop out of reach.
    let began = Instant::now() + 10 * test_support::DEADLINE;
    clients.stopping.set(began).unwrap();
}

#[test]
fn draining_server_closes_only_after_a_whole_exchange() {
    let (addr, clients) = start(10);
    let mut client = test_support::connect(addr.port());
    begin_draining(&clients);

    for request in [
        "SELECT 1",
        "SCRIPT EXISTS 0",
        "WATCH k",
        "GET k",
        "MULTI",
        "INCR k",
        "EXEC",
    ] {
        test_support::call(&mut client, &Vec::from_iter(request.split(' ')));
    }
    assert!(matches!(client.receive(), Err(resp::ClientError::Closed)));
}

/// Sends `first`, and a second command while `first` commits. Then lets the server begin to drain
/// with `stop`, and returns all replies.
fn replies_to_split_pipeline(first: &str, stop: impl FnOnce(&Clients)) -> String {
    let store = Store::new();
    let commit = Arc::clone(&store.lock().unwrap().commit);
    let (addr, clients) = start_on(store, 10, false);
    let mut client = connect(addr);
    client.set_nodelay(true).unwrap();

    let slow_commit = commit.blocking_lock();
    client.write_all(first.as_bytes()).unwrap();
    test_support::wait_until("the server has read the first command", || {
        clients.stats.bytes_in.load(Ordering::Relaxed) == first.len() as u64
    });
    client.write_all(b"LPUSH queue job\r\n").unwrap();
    stop(&clients);
    drop(slow_commit);

    let mut replies = String::new();
    client.read_to_string(&mut replies).unwrap();
    replies
}

#[test]
fn draining_server_answers_a_pipeline_that_arrives_in_parts() {
    // The first reply is too large for the buffer that an idle connection keeps.
    let first = "EVAL \"return string.rep('x', 5000)\" 0\r\n";
    let replies = replies_to_split_pipeline(first, begin_draining);
    assert_eq!(replies, format!("$5000\r\n{}\r\n:1\r\n", "x".repeat(5000)));
}

#[test]
fn overdue_stop_does_not_reset_a_connection_with_unread_input() {
    let stop_long_ago = |clients: &Clients| {
        let began = Instant::now().checked_sub(Duration::from_secs(5));
        clients.stopping.set(began.unwrap()).unwrap();
    };

    // A reset would discard the replies that are still on their way.
    let replies = replies_to_split_pipeline("SET a 1\r\n", stop_long_ago);
    assert_eq!(replies, "+OK\r\n");
}

#[test]
fn request_after_many_blank_lines_is_answered() {
    let mut client = connect(start(10).0);
    let input = "\n".repeat(200_000) + "ECHO last\n";
    client.write_all(input.as_bytes()).unwrap();
    let mut reply = [0; 10];
    client.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"$4\r\nlast\r\n");
}

#[test]
fn client_without_the_password_gets_few_replies() {
    let mut client = connect(start_with(10, true).0);
    client.write_all(&b"PING\n".repeat(10_000)).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    assert!(text.len() < 32 << 10);
}

#[test]
fn endless_empty_lines_without_the_password_are_refused() {
    let mut client = connect(start_with(10, true).0);
    client.write_all(&b"\n".repeat(70_000)).unwrap();
    client.write_all(b"PING\n").unwrap();
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
}

#[test]
fn client_beyond_the_connection_limit_gets_an_error() {
    let (addr, _) = start(1);
    let mut first = connect(addr);
    first.write_all(b"PING\r\n").unwrap();
    let mut reply = [0; b"+PONG\r\n".len()];
    first.read_exact(&mut reply).unwrap();
    let mut text = String::new();
    connect(addr).read_to_string(&mut text).unwrap();
    assert_eq!(text, "-ERR max number of clients reached\r\n");
    first.write_all(b"PING\r\n").unwrap();
    first.read_exact(&mut reply).unwrap();
}

#[test]
fn clients_without_the_password_do_not_use_up_the_connections() {
    let (addr, _) = start_with(2, true);
    let unauthenticated = connect(addr);
    let authenticate = || {
        let mut client = connect(addr);
        client.write_all(b"AUTH secret\r\n").unwrap();
        let mut reply = [0; 5];
        client.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"+OK\r\n");
        client
    };
    let clients = [authenticate(), authenticate()];
    for mut refused in [unauthenticated, connect(addr)] {
        let mut text = String::new();
        refused.read_to_string(&mut text).unwrap();
        assert_eq!(text, "-ERR max number of clients reached\r\n");
    }
    drop(clients);
}

#[test]
fn malformed_input_is_answered_after_earlier_requests() {
    let (addr, clients) = start(10);
    let mut client = connect(addr);
    client.write_all(b"PING\r\n*1\r\n+wrong\r\n").unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    assert_eq!(
        text,
        "+PONG\r\n-ERR Protocol error: expected '$', got '+'\r\n"
    );
    let errors = clients.stats.protocol_errors.load(Ordering::Relaxed);
    assert_eq!(errors, 1);
}

#[test]
fn long_pipeline_without_the_password_is_closed() {
    let (addr, _) = start_with(10, true);
    let mut client = connect(addr);
    let request = format!("ECHO {}\n", "x".repeat(10_000));
    let sent = (0..10_000).try_for_each(|_| client.write_all(request.as_bytes()));
    let error = sent.unwrap_err().kind();
    assert!(
        matches!(error, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset),
        "{error}"
    );
}

#[test]
fn every_address_that_other_machines_can_reach_needs_credentials() {
    for public in ["0.0.0.0:0", "[::]:0", "10.0.0.1:0", "[::ffff:10.0.0.1]:0"] {
        let addr = ["127.0.0.1:0", public]
            .map(|text| text.parse().unwrap())
            .into();
        let options = ClientOptions {
            addr,
            ..ClientOptions::default()
        };
        let refused = Server::bind(&options, Limits::default(), Arc::default(), 0);
        assert!(matches!(refused, Err(StartError::Unprotected(_))));
    }
}
