//! Protection of a node's ports: passwords, the token, web pages, and addresses that other machines
//! can reach.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

use kvstore_raft::{Credentials, Operator, Token};
use proto::admin::admin_client::AdminClient;
use proto::peer::peer_client::PeerClient;
use proto::tikv::pdpb::{GetMembersRequest, pd_client::PdClient};
use resp::Reply;
use test_support::administration::{check_memory_limit, check_users, play};
use test_support::certificates::Authority;
use test_support::client_commands::exchange;
use test_support::{Cluster, call, connect, until, wait_until};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::support::{EXIT_MISUSE, prepare_cluster, start_cluster, start_with_password};

#[test]
fn every_node_requires_the_password() {
    let cluster = start_with_password(3);
    for id in 1..=3 {
        cluster.play(
            id,
            "
            a1 GET a => -NOAUTH
            a1 SET a no => -NOAUTH
            a1 INFO => -NOAUTH
            a1 MULTI => -NOAUTH
            a1 AUTH wrong => -WRONGPASS
            a1 AUTH somebody s3cret => -WRONGPASS
            a1 GET a => -NOAUTH
            ",
        );
        let refused = exchange(
            cluster.port(id),
            "AUTH ''\r\n*2\r\n$3\r\nGET\r\n$100000\r\n",
        );
        assert!(refused.starts_with("-WRONGPASS"), "{refused}");
        assert!(refused.contains("-ERR Protocol error"), "{refused}");

        // Two of the nodes forward the request to the leader, which does not ask them for a
        // password.
        let large = id.to_string().repeat(100_000);
        let mut client = connect(cluster.port(id));
        assert_eq!(call(&mut client, &["AUTH", "s3cret"]), Reply::OK);
        wait_until("a leader executes the write", || {
            call(&mut client, &["SET", "a", &large]) == Reply::OK
        });
        assert_eq!(call(&mut client, &["GET", "a"]), Reply::bulk(large));
    }
}

#[test]
fn unsafe_options_are_refused_before_any_data_is_written() {
    let mut cluster = prepare_cluster(1, 1);
    cluster.write_file("short", &"x".repeat(31));
    for (name, mode) in [("group", 0o640), ("world", 0o604)] {
        let file = cluster.write_file(name, "s3cret\n");
        fs::set_permissions(file, fs::Permissions::from_mode(mode)).unwrap();
    }
    let tls = Authority::new("ca").issue(cluster.path(), "node").options();

    for (options, message) in [
        ("--password-file=group", "chmod 600"),
        ("--password-file=world", "chmod 600"),
        ("--password-file=world", "--password-file"),
        ("--password-file=missing", "cannot read"),
        ("--token-file=short", "openssl rand"),
        ("--metrics-addr=0.0.0.0:0", "--metrics-public"),
        ("--metrics-public", "--metrics-addr"),
        ("--peer=2=10.0.0.2:2379", "is not a loopback address"),
        (&tls, "--token-file token"),
        (&format!("{tls} --peer=2=127.0.0.1:1"), "--token-file token"),
    ] {
        cluster.assert_refuses(options, EXIT_MISUSE, message);
        assert!(!cluster.log(1).contains("s3cret"), "{options}");
        assert!(!cluster.data_dir(1).exists(), "{options}");
    }
}

#[test]
fn public_address_without_password_or_tls_is_refused() {
    const LOCAL: &str = "127.0.0.1:0";
    const PUBLIC: &str = "0.0.0.0:0";
    let mut cluster = prepare_cluster(1, 1);
    cluster.write_file("password", "s3cret\n");
    let tls = Authority::new("ca").issue(cluster.path(), "node").options();
    let client_tls = "--client-tls-cert=node.crt --client-tls-key=node.key";

    for (addr, peer_addr, options, message) in [
        (PUBLIC, LOCAL, "", "--password-file"),
        (
            PUBLIC,
            LOCAL,
            "--without-password --password-file=password",
            "cannot be used with",
        ),
        (LOCAL, PUBLIC, "--without-password", "--peer-addr"),
        (PUBLIC, LOCAL, client_tls, "--client-tls-ca"),
        (LOCAL, PUBLIC, "--password-file=password", "--peer-addr"),
        (LOCAL, "10.0.0.1:0", "", "--tls-cert"),
        (LOCAL, PUBLIC, &tls, "--advertise-peer-addr"),
    ] {
        let command = cluster.command_on(1, [addr, peer_addr], options);
        cluster.assert_fails(command, EXIT_MISUSE, message);
        assert!(!cluster.data_dir(1).exists(), "{message}");
    }
}

/// Returns a connection to the peer port of node 1 that has no proof of the token.
fn unauthenticated(cluster: &Cluster) -> Channel {
    until("the node listens", || {
        TcpStream::connect(cluster.peer_addr(1)).ok()
    });
    Endpoint::from_shared(format!("http://{}", cluster.peer_addr(1)))
        .unwrap()
        .connect_lazy()
}

#[tokio::test]
async fn peer_messages_need_a_proof_of_the_token() {
    let cluster = start_cluster(1, "");
    let mut peer = PeerClient::new(unauthenticated(&cluster));
    let refused = peer.messages(tokio_stream::empty()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let refused = peer.snapshot(tokio_stream::empty()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let founder = proto::peer::Founder::default();
    let refused = peer.found(founder).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let mut admin = AdminClient::new(unauthenticated(&cluster));
    let refused = admin
        .backup(proto::admin::BackupRequest::default())
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    assert_eq!(cluster.metrics(1).get("kvs_token_failures_total"), 4.0);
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
    let mut cluster = start_cluster(2, "");
    cluster.ask(1, &["SET", "a", "1"]);

    cluster.write_file("new", &"new".repeat(11));
    cluster.start(2, "--token-file=new --previous-token-file=initial-token");
    cluster.ask(2, &["SET", "a", "2"]);
}

#[test]
fn program_with_another_token_does_not_stop_an_initial_member() {
    let mut cluster = prepare_cluster(2, 2);
    cluster.write_file("other", &"x".repeat(32));
    cluster.start(2, "--token-file=other");
    cluster.start(1, "");
    cluster.wait_for_log(1, "has another token");

    cluster.start(2, "");
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);
}

#[test]
fn initial_members_use_the_token_in_the_home_directory() {
    let mut cluster = prepare_cluster(2, 2);
    for (id, other) in [(1, 2), (2, 1)] {
        let peer = format!("--peer={other}={}", cluster.peer_addr(other));
        cluster.run(id, cluster.command(id, &peer));
    }
    assert_eq!(cluster.ask(2, &["SET", "a", "1"]), Reply::OK);
    let [of_user, of_node] = [
        cluster.path().join(".keyproof-token"),
        cluster.token_file(2),
    ];
    assert_eq!(fs::read(&of_user).unwrap(), fs::read(of_node).unwrap());
    assert_eq!(
        fs::metadata(of_user).unwrap().permissions().mode() & 0o77,
        0
    );
}

#[test]
fn nodes_log_settings_that_differ() {
    let mut cluster = prepare_cluster(2, 2);
    cluster.start(1, "--election-timeout-ms=100");
    cluster.start(2, "--election-timeout-ms=200");
    cluster.wait_for_log(
        1,
        r#"peer=2 option="--election-timeout-ms" here="100" there="200""#,
    );
}

#[tokio::test]
async fn tikv_clients_do_not_get_around_the_password() {
    let mut cluster = start_with_password(1);
    let ask = async |cluster: &Cluster| {
        let mut client = PdClient::new(unauthenticated(cluster));
        client.get_members(GetMembersRequest::default()).await
    };
    let refused = ask(&cluster).await.unwrap_err().to_string();
    assert!(refused.contains("--tikv-without-password"), "{refused}");

    cluster.start(1, "--password-file=password --tikv-without-password");
    ask(&cluster).await.unwrap();
}

#[test]
fn unauthenticated_peer_has_low_http2_stream_and_header_limits() {
    let cluster = start_with_password(1);
    let mut stream = until("the node listens", || {
        TcpStream::connect(cluster.peer_addr(1)).ok()
    });
    stream
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .unwrap();
    // The first frame has the settings. Each has an id of two bytes and a value of four bytes.
    let mut header = [0; 9];
    stream.read_exact(&mut header).unwrap();
    let mut settings = vec![0; header[2].into()];
    stream.read_exact(&mut settings).unwrap();
    let max_streams = [0, 3, 0, 0, 0, 4];
    let max_header_bytes = [0, 6, 0, 0, 32, 0];
    for expected in [max_streams, max_header_bytes] {
        assert!(
            settings.chunks(6).any(|setting| setting == expected),
            "{settings:?}"
        );
    }
}

#[tokio::test]
async fn http2_refusal_has_an_empty_body() {
    let cluster = start_cluster(1, "");
    cluster.ask(1, &["PING"]);
    let request = hyper::Request::get("/livez").header("origin", "null");
    let request = request.body(tonic::body::Body::empty()).unwrap();
    let response = tower::ServiceExt::oneshot(unauthenticated(&cluster), request)
        .await
        .unwrap();
    assert_eq!(response.status(), 403);
    assert!(hyper::body::Body::is_end_stream(response.body()));
}

#[test]
fn web_pages_are_refused_on_the_peer_and_metrics_ports() {
    let cluster = start_cluster(1, "");
    cluster.ask(1, &["PING"]);
    let check = |addr, request, header, status: &str| {
        let mut stream = TcpStream::connect(addr).unwrap();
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
        check(
            cluster.peer_addr(1),
            "GET /pd/api/v1/regions",
            header,
            status,
        );
        check(cluster.metrics_addr(1), "GET /status.json", header, status);
    }
    let grpc = "Content-Type: application/grpc";
    check(
        cluster.peer_addr(1),
        "POST /tikvpb.Tikv/RawPut",
        grpc,
        "404",
    );
}

#[test]
#[ignore = "slow"]
fn users_and_the_memory_limit_apply_to_all_nodes_and_survive_a_crash() {
    let mut cluster = prepare_cluster(3, 3);
    cluster.write_file("config", "cache-mib 1");
    cluster.start_all("--config=config");
    let ports = [cluster.port(1), cluster.port(2)];
    check_users(ports);
    check_memory_limit(ports);

    (1..=3).for_each(|id| cluster.kill(id));
    cluster.start_all("--config=config");
    cluster.ask(3, &["GET", "a"]);
    play(
        [cluster.port(3); 2],
        "0 AUTH gone password => WRONGPASS\n0 AUTH app new\n0 SET app:1 1 => OOM",
    );
}
