//! Tests with clients that write a whole pipeline before they read the first reply.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

use std::future::{pending, ready};
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use resp::{Protocol, Reply, encode_request};
use resp_server::{Clients, Config, Handler, Next, Requests, Stats, bind, serve};
use tokio::io::BufWriter;

const VALUE_BYTES: usize = 8 << 20;

/// A handler that replies with the last argument of each request. Clients authenticate with the
/// argument `secret`.
struct Echo;

impl Handler for Echo {
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        while let Some(mut request) = requests.take() {
            let last = request.args.pop().expect("a request is never empty");
            if last == "secret" {
                requests.lift_restrictions();
            }
            Reply::Bulk(last).encode(Protocol::Resp2, replies);
        }
        Next::Read
    }
}

/// A handler that takes 10 ms for each request, and replies only to the request `LAST`.
struct Slow;

impl Handler for Slow {
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        let Some(request) = requests.take() else {
            return Next::Read;
        };
        tokio::time::sleep(Duration::from_millis(10)).await;
        if request.args[0] == "LAST" {
            Reply::OK.encode(Protocol::Resp2, replies);
        }
        Next::Again
    }
}

/// A handler that appends one line for each call that gets requests: the number of these requests.
struct Count;

impl Handler for Count {
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        let count = std::iter::from_fn(|| requests.take()).count();
        if count > 0 {
            writeln!(replies, "{count}").unwrap();
        }
        Next::Read
    }
}

/// A handler that counts the requests of all connections. For `ROUND` it lets the other tasks run,
/// and replies with the number of their requests.
struct Round;

impl Handler for Round {
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        static TOTAL: AtomicUsize = AtomicUsize::new(0);
        while let Some(request) = requests.take() {
            let before = TOTAL.fetch_add(1, Ordering::Relaxed) + 1;
            if request.args[0] == "ROUND" {
                tokio::task::yield_now().await;
                writeln!(replies, "{}", TOTAL.load(Ordering::Relaxed) - before).unwrap();
                return Next::Close;
            }
        }
        Next::Read
    }
}

/// Starts a server on a thread that runs until the test's process ends.
fn start(max_connections: usize) -> (SocketAddr, Arc<Stats>) {
    start_with(max_connections, false)
}

fn start_with(max_connections: usize, requires_password: bool) -> (SocketAddr, Arc<Stats>) {
    let config = Config {
        max_connections,
        password: secrets::Secret::new(b"secret").filter(|_| requires_password),
        ..Config::default()
    };
    start_handler(config, || Echo)
}

/// Returns the settings for one client with the smallest memory budget, 16 MiB.
fn small_config() -> Config {
    let mut config = Config {
        max_connections: 1,
        ..Config::default()
    };
    config.options.max_client_memory_mib = 16;
    config
}

fn start_handler<H: Handler>(config: Config, handler: fn() -> H) -> (SocketAddr, Arc<Stats>) {
    let stats = Arc::<Stats>::default();
    let (sender, receiver) = std::sync::mpsc::channel();
    let counted = Arc::clone(&stats);
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let socket = bind("127.0.0.1:0".parse().unwrap()).unwrap();
            let listener = socket.listen(128).unwrap();
            sender.send(listener.local_addr().unwrap()).unwrap();
            // Like TLS, this stream keeps bytes until it is flushed.
            let buffered =
                |socket, _: &_| ready(Ok(BufWriter::with_capacity(2 * VALUE_BYTES, socket)));
            let clients = Arc::new(Clients::new(config, counted));
            serve(listener, clients, buffered, |_| handler(), pending()).await;
        });
    });
    (receiver.recv().unwrap(), stats)
}

fn connect(addr: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(addr).unwrap();
    let timeout = Some(Duration::from_secs(60));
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

#[test]
fn request_after_many_blank_lines_is_answered() {
    let mut client = connect(start(10).0);
    let input = "\n".repeat(200_000) + "last\n";
    client.write_all(input.as_bytes()).unwrap();
    let mut reply = [0; 10];
    client.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"$4\r\nlast\r\n");
}

#[test]
fn fast_sender_without_replies_stays_within_the_memory_budget() {
    let (addr, _) = start_handler(small_config(), || Slow);
    let mut client = connect(addr);
    let mut request = Vec::new();
    encode_request(&[&b"SET"[..], &vec![b'x'; 256 << 10]], &mut request);
    client.write_all(&request.repeat(200)).unwrap();
    client.write_all(b"LAST\n").unwrap();
    let mut reply = [0; 5];
    client.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n");
}

#[test]
fn closed_connection_is_noticed_behind_a_long_pipeline() {
    let (addr, stats) = start_handler(small_config(), || Slow);
    // These requests have 5 MiB, and would take three hours.
    connect(addr).write_all(&b"SLOW\n".repeat(1 << 20)).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while stats.bytes_in.load(Ordering::Relaxed) == 0 || stats.connected.load(Ordering::Relaxed) > 0
    {
        assert!(Instant::now() < deadline, "the connection is still served");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn client_without_the_password_gets_short_turns() {
    let config = Config {
        password: secrets::Secret::new(b"secret"),
        ..small_config()
    };
    let mut client = connect(start_handler(config, || Count).0);
    client.write_all(&b"a\n".repeat(2000)).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    let counts: Vec<usize> = text.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(counts.iter().sum::<usize>(), 2000);
    assert!(counts.iter().all(|&count| count <= 32), "{counts:?}");
}

#[test]
fn few_clients_without_the_password_run_in_one_round() {
    const CLIENTS: usize = 100;
    let config = Config {
        password: secrets::Secret::new(b"secret"),
        max_connections: 2 * CLIENTS,
        ..Config::default()
    };
    let (addr, stats) = start_handler(config, || Round);
    // Each request fills one turn.
    let requests = format!("{}\n", "a".repeat(63)).repeat(1000);
    let mut others: Vec<_> = (0..CLIENTS).map(|_| connect(addr)).collect();
    let mut send = |bytes: &[u8]| {
        others
            .iter_mut()
            .for_each(|it| it.write_all(bytes).unwrap());
    };
    send(&requests.as_bytes()[..2048]);
    let deadline = Instant::now() + Duration::from_secs(60);
    while stats.bytes_in.load(Ordering::Relaxed) < 2048 * CLIENTS as u64 {
        assert!(Instant::now() < deadline, "the requests are not read");
        std::thread::yield_now();
    }
    let mut client = connect(addr);
    send(requests.as_bytes());
    client.write_all(b"ROUND\n").unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    assert!(text.trim().parse::<usize>().unwrap() <= 16, "{text}");
}

#[test]
fn client_without_the_password_gets_few_replies() {
    let mut client = connect(start_with(10, true).0);
    client.write_all(&b"a\n".repeat(10_000)).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    assert_eq!(text.len() >> 10, 16);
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
    let mut reply = [0; 10];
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
    let mut unauthenticated = connect(addr);
    let authenticate = || {
        let mut client = connect(addr);
        client.write_all(b"AUTH secret\r\n").unwrap();
        let mut reply = [0; 12];
        client.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"$6\r\nsecret\r\n");
        client
    };
    let clients = [authenticate(), authenticate()];
    assert_eq!(
        unauthenticated.read(&mut [0]).unwrap(),
        0,
        "it is disconnected"
    );
    let mut text = String::new();
    connect(addr).read_to_string(&mut text).unwrap();
    assert_eq!(text, "-ERR max number of clients reached\r\n");
    drop(clients);
}

#[test]
fn malformed_input_is_answered_after_earlier_requests() {
    let (addr, stats) = start(10);
    let mut client = connect(addr);
    client.write_all(b"PING\r\n*1\r\n+wrong\r\n").unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    assert_eq!(
        text,
        "$4\r\nPING\r\n-ERR Protocol error: expected '$', got '+'\r\n"
    );
    let errors = stats.protocol_errors.load(Ordering::Relaxed);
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
