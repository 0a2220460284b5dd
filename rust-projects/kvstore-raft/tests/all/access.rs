//! Protection of a node's ports: passwords, the token, web pages, and addresses that other machines
//! can reach.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use kvstore_raft::{Credentials, Operator, Token};
use proto::admin::admin_client::AdminClient;
use proto::peer::peer_client::PeerClient;
use proto::tikv::pdpb::{GetMembersRequest, pd_client::PdClient};
use resp::Reply;
use test_support::{
    Place, Process, call, connect, http_get, is_installed, private_file, skip, until,
};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::support::place;

const MISUSE: Option<i32> = Some(2);
const PASSWORD: &str = "s3cret";

/// Starts a cluster of `count` nodes that require a password.
fn guarded(count: usize) -> (Place, Vec<Process>) {
    let place = place(count, count);
    let file = place.path().join("password");
    private_file(&file, &format!("{PASSWORD}\n"));
    let option = [format!("--password-file={}", file.display())];
    let nodes = (1..=count).map(|id| place.found_with(id, &option));
    let nodes = nodes.collect();
    (place, nodes)
}

fn is_error(reply: &Reply, code: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with(code))
}

#[test]
fn every_node_requires_the_password() {
    let (place, _nodes) = guarded(3);
    for id in 1..=3 {
        let mut client = connect(place.port(id));
        for request in [
            &["GET", "a"][..],
            &["SET", "a", "no"],
            &["INFO"],
            &["MULTI"],
        ] {
            let refused = call(&mut client, request);
            assert!(is_error(&refused, "NOAUTH"), "{request:?}: {refused:?}");
        }
        for attempt in [
            &["AUTH", "wrong"][..],
            &["AUTH", "somebody", PASSWORD],
            &["AUTH", ""],
        ] {
            let refused = call(&mut client, attempt);
            assert!(is_error(&refused, "WRONGPASS"), "{attempt:?}: {refused:?}");
        }
        assert!(is_error(&call(&mut client, &["GET", "a"]), "NOAUTH"));
        assert_eq!(call(&mut client, &["AUTH", PASSWORD]), Reply::OK);
        // Two of the nodes forward the request to the leader, which does not ask them for a
        // password.
        until("a leader executes the write", || {
            let reply = call(&mut client, &["SET", "a", &id.to_string()]);
            (reply == Reply::OK).then_some(())
        });
        let read = call(&mut client, &["GET", "a"]);
        assert_eq!(read, Reply::bulk(id.to_string()));
    }
}

#[test]
fn unauthenticated_requests_must_be_small() {
    let (place, _nodes) = guarded(1);
    let large = "x".repeat(100_000);
    let mut unauthenticated = connect(place.port(1));
    let refused = unauthenticated.call(&[b"SET", b"a", large.as_bytes()]);
    assert!(
        !matches!(&refused, Ok(reply) if !is_error(reply, "ERR Protocol error")),
        "{refused:?}"
    );
    let mut client = connect(place.port(1));
    assert_eq!(call(&mut client, &["AUTH", PASSWORD]), Reply::OK);
    until("the node leads", || {
        let reply = call(&mut client, &["SET", "a", &large]);
        (reply == Reply::OK).then_some(())
    });
    assert_eq!(call(&mut client, &["STRLEN", "a"]), Reply::Integer(100_000));
}

#[test]
fn redis_cli_authenticates_with_the_password() {
    if !is_installed("redis-cli") {
        skip("redis-cli is not installed");
        return;
    }
    let (place, _nodes) = guarded(1);
    let redis = |password: Option<&str>, request: &[&str]| {
        let mut command = Command::new("redis-cli");
        command.args(["-p", &place.port(1).to_string()]);
        command.env_remove("REDISCLI_AUTH");
        if let Some(password) = password {
            command.env("REDISCLI_AUTH", password);
        }
        let output = command.args(request).output().unwrap();
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    until("redis-cli can write", || {
        (redis(Some(PASSWORD), &["SET", "a", "b"]) == "OK").then_some(())
    });
    assert_eq!(redis(Some(PASSWORD), &["GET", "a"]), "b");
    let refused = redis(None, &["GET", "a"]);
    assert!(refused.starts_with("NOAUTH"), "{refused}");
    let refused = redis(Some("wrong"), &["GET", "a"]);
    assert!(refused.contains("NOAUTH"), "{refused}");
}

#[test]
fn missing_or_publicly_readable_password_file_is_refused() {
    let place = place(1, 1);
    let file = place.path().join("password");
    private_file(&file, "s3cret\n");
    let option = [format!("--password-file={}", file.display())];
    for mode in [0o640, 0o604] {
        fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
        let (code, said) = place.refusal(&option);
        assert_eq!(code, MISUSE, "{said}");
        assert!(said.contains("--password-file"), "{said}");
        assert!(said.contains("chmod 600"), "{said}");
        assert!(!said.contains("s3cret"), "{said}");
    }
    fs::remove_file(&file).unwrap();
    let (code, said) = place.refusal(&option);
    assert_eq!(code, MISUSE, "{said}");
    assert!(said.contains("cannot read"), "{said}");
    assert!(
        !place.data_dir(1).exists(),
        "a refused start must not create the data directory"
    );
}

#[test]
fn public_address_without_password_or_tls_is_refused() {
    let place = place(1, 1);
    let file = place.path().join("password");
    private_file(&file, "s3cret\n");
    let password = [format!("--password-file={}", file.display())];
    let (local, beyond) = ("127.0.0.1:0", "0.0.0.0:0");
    let (code, said) = place.refusal_on([beyond, local], &[]);
    assert_eq!(code, MISUSE, "{said}");
    assert!(said.contains("--password-file"), "{said}");
    let (code, said) = place.refusal_on([local, beyond], &password);
    assert_eq!(code, MISUSE, "{said}");
    assert!(said.contains("--peer-addr"), "{said}");
}

/// Returns a connection to the peer port of node 1 that has no proof of the token.
fn unauthenticated(place: &Place) -> Channel {
    until("the node listens", || {
        TcpStream::connect(place.peer_addr(1)).ok()
    });
    Endpoint::from_shared(format!("http://{}", place.peer_addr(1)))
        .unwrap()
        .connect_lazy()
}

#[tokio::test]
async fn peer_messages_need_a_proof_of_the_token() {
    let place = place(2, 1);
    let _node = place.found_with(1, &[format!("--metrics-addr={}", place.peer_addr(2))]);
    let mut peer = PeerClient::new(unauthenticated(&place));
    let refused = peer.messages(tokio_stream::empty()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let refused = peer.snapshot(tokio_stream::empty()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let founder = proto::peer::Founder::default();
    let refused = peer.found(founder).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let mut admin = AdminClient::new(unauthenticated(&place));
    let refused = admin
        .backup(proto::admin::BackupRequest {})
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let (_, page) = http_get(place.peer_addr(2), "/metrics").unwrap();
    assert!(page.contains("\nkvs_token_failures_total 4\n"), "{page}");
}

#[tokio::test]
async fn token_is_not_sent_to_a_program_that_is_not_a_node() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let program = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream
            .write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            .unwrap();
        stream
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "token").unwrap();
    let operator = Operator::new(addr, Token::read(file.path()).ok(), Credentials::default());
    let said = operator.status().await.unwrap_err().to_string();
    assert!(said.contains("cannot prove"), "{said}");
    program.join().unwrap();
}

#[test]
fn token_can_be_changed_node_by_node() {
    let place = place(2, 2);
    let [old, new] = ["old", "new"].map(|token| {
        let file = place.path().join(token);
        private_file(&file, &token.repeat(11));
        format!("--token-file={}", file.display())
    });
    let mut nodes = [1, 2].map(|id| place.found_with(id, std::slice::from_ref(&old)));
    place.ask(1, &["SET", "a", "1"]);
    nodes[1].kill();
    nodes[1] = place.found_with(2, &[new, old.replace("--token", "--previous-token")]);
    place.ask(2, &["SET", "a", "2"]);
}

#[test]
fn program_with_another_token_does_not_stop_an_initial_member() {
    let place = place(2, 2);
    let file = place.path().join("other");
    private_file(&file, &"x".repeat(32));
    let mut unauthenticated = place.found_with(2, &[format!("--token-file={}", file.display())]);
    let _first = place.start(1);
    place.logs(1, "has another token");
    unauthenticated.kill();
    let _second = place.start(2);
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
}

#[test]
fn new_cluster_needs_a_long_token() {
    let place = place(2, 2);
    let file = place.path().join("short");
    private_file(&file, &"x".repeat(31));
    let (code, said) = place.refusal(&[format!("--token-file={}", file.display())]);
    assert_eq!(code, MISUSE, "{said}");
    assert!(said.contains("openssl rand"), "{said}");
    assert!(!place.data_dir(1).exists());
}

#[test]
fn initial_members_use_the_token_in_the_home_directory() {
    let place = place(2, 2);
    let _nodes = [(1, 2), (2, 1)].map(|(id, other)| {
        let addr = format!("127.0.0.1:{}", place.port(id));
        let mut command = place.command(id, [addr, place.peer_addr(id)]);
        command.arg(format!("--peer={other}={}", place.peer_addr(other)));
        command.env("HOME", place.path());
        Process::start(command).unwrap()
    });
    assert_eq!(place.ask(2, &["SET", "a", "1"]), Reply::OK);
    let [of_user, of_node] = [place.path().join(".keyproof-token"), place.token_file(2)];
    assert_eq!(fs::read(&of_user).unwrap(), fs::read(of_node).unwrap());
    assert_eq!(
        fs::metadata(of_user).unwrap().permissions().mode() & 0o77,
        0
    );
}

#[test]
fn short_token_is_refused() {
    let place = place(1, 1);
    let file = place.path().join("short");
    private_file(&file, "short");
    let option = [format!("--token-file={}", file.display())];
    assert_eq!(place.refusal(&option).0, MISUSE);
}

#[test]
fn nodes_log_settings_that_differ() {
    let place = place(2, 2);
    let _nodes = [1, 2].map(|id| place.found_with(id, &[format!("--election-timeout-ms={id}00")]));
    place.logs(
        1,
        r#"peer=2 option="--election-timeout-ms" here="100" there="200""#,
    );
}

#[tokio::test]
async fn tikv_clients_do_not_get_around_the_password() {
    let (place, nodes) = guarded(1);
    let ask = async || {
        PdClient::new(unauthenticated(&place))
            .get_members(GetMembersRequest::default())
            .await
    };
    let refused = ask().await.unwrap_err();
    assert!(
        refused.message().contains("--tikv-without-password"),
        "{refused}"
    );
    drop(nodes);
    let password = format!("--password-file={}/password", place.path().display());
    let _node = place.start_with(1, &[password, "--tikv-without-password".to_owned()]);
    ask().await.unwrap();
}

#[test]
fn unauthenticated_peer_has_low_http2_stream_and_header_limits() {
    let (place, _nodes) = guarded(1);
    let mut stream = until("the node listens", || {
        TcpStream::connect(place.peer_addr(1)).ok()
    });
    stream
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .unwrap();
    // The first frame has the settings. Each has an id of two bytes and a value of four bytes.
    let mut header = [0; 9];
    stream.read_exact(&mut header).unwrap();
    let mut settings = vec![0; header[2].into()];
    stream.read_exact(&mut settings).unwrap();
    let (max_streams, max_header_bytes) = ([0, 3, 0, 0, 0, 4], [0, 6, 0, 0, 32, 0]);
    for expected in [max_streams, max_header_bytes] {
        assert!(
            settings.chunks(6).any(|setting| setting == expected),
            "{settings:?}"
        );
    }
}

#[tokio::test]
async fn http2_refusal_has_an_empty_body() {
    let place = place(1, 1);
    let _node = place.start(1);
    place.ask(1, &["PING"]);
    let request = hyper::Request::get("/livez").header("origin", "null");
    let request = request.body(tonic::body::Body::empty()).unwrap();
    let response = tower::ServiceExt::oneshot(unauthenticated(&place), request)
        .await
        .unwrap();
    assert_eq!(response.status(), 403);
    assert!(hyper::body::Body::is_end_stream(response.body()));
}

#[test]
fn web_pages_are_refused_on_the_peer_and_metrics_ports() {
    let place = place(2, 1);
    let _node = place.start_with(1, &[format!("--metrics-addr={}", place.peer_addr(2))]);
    place.ask(1, &["PING"]);
    let check = |port, request, header, status: &str| {
        let mut stream = TcpStream::connect(place.peer_addr(port)).unwrap();
        write!(stream, "{request} HTTP/1.1\r\n{header}\r\n\r\n").unwrap();
        let mut reply = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut reply).unwrap();
        assert!(reply.ends_with(status.as_bytes()), "{request}, {header}");
    };
    for (header, status) in [
        ("Sec-Fetch-Site: none", "200"),
        ("Sec-Fetch-Site: same-origin", "200"),
        ("Host: [::1]:80", "200"),
        ("Sec-Fetch-Site: same-site", "403"),
        ("Origin: null", "403"),
        ("Referer: http://example.com/", "403"),
        ("Host: localhost.example:80", "403"),
    ] {
        check(1, "GET /pd/api/v1/regions", header, status);
        check(2, "GET /status.json", header, status);
    }
    check(
        1,
        "POST /tikvpb.Tikv/RawPut",
        "Content-Type: application/grpc",
        "404",
    );
}

#[test]
fn users_and_the_memory_limit_apply_to_all_nodes_and_survive_a_crash() {
    use test_support::administration::{check_memory_limit, check_users, play};
    let place = place(3, 3);
    let config = place.path().join("config");
    std::fs::write(&config, "cache-mib 1").unwrap();
    let start =
        || [1, 2, 3].map(|id| place.found_with(id, &[format!("--config={}", config.display())]));
    let (nodes, ports) = (start(), [place.port(1), place.port(2)]);
    check_users(ports);
    check_memory_limit(ports);
    drop(nodes);
    let _nodes = start();
    place.ask(3, &["GET", "a"]);
    play(
        [place.port(3); 2],
        "0 AUTH gone password => WRONGPASS\n0 AUTH app new\n0 SET app:1 1 => OOM",
    );
}
