//! TLS between clients and nodes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use resp::{Client, Reply};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned};
use test_support::{DEADLINE, Place, Process, private_file, skip, until};

use crate::support::certificates::{Authority, Files};
use crate::support::place;

type Tls = Client<StreamOwned<ClientConnection, TcpStream>>;

/// Starts a node that requires TLS from clients. If `asks` is true, the clients must also show a
/// certificate. `others` are additional options of the node.
fn node(place: &Place, authority: &Authority, asks: bool, others: &[String]) -> Process {
    let files = authority.issue(place.path(), "node");
    let mut options = others.to_vec();
    options.push(format!("--client-tls-cert={}", files.cert.display()));
    options.push(format!("--client-tls-key={}", files.key.display()));
    if asks {
        options.push(format!("--client-tls-ca={}", files.ca.display()));
    }
    place.found_with(1, &options)
}

/// Connects as a client that trusts the CA in `files`. If `shows` is true, the client shows the
/// certificate in `files`.
fn connect(port: u16, files: &Files, shows: bool) -> Tls {
    Client::new(open(port, &client_config(files, shows)))
}

fn client_config(files: &Files, shows: bool) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(&files.ca).unwrap())
        .unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(if shows {
        let chain = CertificateDer::pem_file_iter(&files.cert)
            .unwrap()
            .flatten()
            .collect();
        let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();
        builder.with_client_auth_cert(chain, key).unwrap()
    } else {
        builder.with_no_client_auth()
    })
}

fn open(port: u16, config: &Arc<ClientConfig>) -> StreamOwned<ClientConnection, TcpStream> {
    let name = ServerName::try_from("localhost").unwrap();
    let session = ClientConnection::new(Arc::clone(config), name).unwrap();
    let stream = until("the node listens", || {
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    StreamOwned::new(session, stream)
}

/// Sends a request. Repeats it until the node knows a leader.
fn call(client: &mut Tls, request: &[&[u8]]) -> Reply {
    until("the node answers", || {
        let reply = client.call(request).unwrap();
        let waits = matches!(&reply, Reply::Error(text) if text.starts_with("CLUSTERDOWN") || text.starts_with("LOADING"));
        (!waits).then_some(reply)
    })
}

#[test]
fn node_with_client_tls_refuses_plain_connections() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let _node = node(&place, &authority, false, &[]);
    let files = authority.issue(place.path(), "client");
    let mut client = connect(place.port(1), &files, false);
    let large = vec![b'x'; 4 << 20];
    assert_eq!(call(&mut client, &[b"SET", b"a", &large]), Reply::OK);
    assert_eq!(call(&mut client, &[b"GET", b"a"]), Reply::bulk(large));

    let plain = Client::connect(("127.0.0.1", place.port(1)), Duration::from_secs(10));
    let answered = plain.unwrap().call(&[b"GET", b"a"]);
    assert!(answered.is_err(), "{answered:?}");
    let others = Authority::new("another").issue(place.path(), "other");
    let mut distrustful = connect(place.port(1), &others, false);
    let answered = distrustful.call(&[b"GET", b"a"]);
    assert!(answered.is_err(), "{answered:?}");
}

#[test]
fn client_without_a_certificate_of_the_client_ca_is_refused() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let _node = node(&place, &authority, true, &[]);
    let files = authority.issue(place.path(), "client");
    let mut known = connect(place.port(1), &files, true);
    assert_eq!(call(&mut known, &[b"SET", b"a", b"1"]), Reply::OK);
    let answered = connect(place.port(1), &files, false).call(&[b"GET", b"a"]);
    assert!(answered.is_err(), "{answered:?}");
    let others = Authority::new("another").issue(place.path(), "other");
    others.trust(&[&authority]);
    let answered = connect(place.port(1), &others, true).call(&[b"GET", b"a"]);
    assert!(answered.is_err(), "{answered:?}");
}

#[test]
fn long_certificate_chain_is_refused() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let _node = node(&place, &authority, true, &[]);
    let files = authority.issue(place.path(), "client");
    let [leaf, ca] = [&files.cert, &files.ca].map(|path| std::fs::read_to_string(path).unwrap());
    for (issuers, is_accepted) in [(3, true), (4, false)] {
        std::fs::write(&files.cert, leaf.clone() + &ca.repeat(issuers)).unwrap();
        let reply = connect(place.port(1), &files, true).call(&[b"PING"]);
        assert_eq!(reply.is_ok(), is_accepted, "{reply:?}");
    }
}

#[test]
fn invalid_handshakes_do_not_fill_the_log() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let _node = node(&place, &authority, false, &[]);
    let config = client_config(&authority.issue(place.path(), "client"), false);
    for _ in 0..200 {
        let (mut stream, mut hello) = (open(place.port(1), &config), Vec::new());
        stream.conn.write_tls(&mut hello).unwrap();
        let name = hello.windows(9).position(|bytes| bytes == b"localhost");
        hello[name.unwrap()] = 0x7f;
        stream.sock.write_all(&hello).unwrap();
        stream.sock.read_exact(&mut [0]).unwrap();
    }
    let log = std::fs::read_to_string(place.log(1)).unwrap();
    assert!(log.lines().count() < 100, "{log}");
}

/// A resumed session would skip the check of the client's certificate, which may have expired since
/// the first connection.
#[test]
fn tls_sessions_are_not_resumed() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let _node = node(&place, &authority, true, &[]);
    let config = client_config(&authority.issue(place.path(), "client"), true);
    for _ in 0..2 {
        let mut stream = open(place.port(1), &config);
        stream.write_all(b"PING\r\n").unwrap();
        stream.read_exact(&mut [0; b"+PONG\r\n".len()]).unwrap();
        assert_eq!(stream.conn.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[test]
fn silent_tls_connection_is_dropped_and_blocks_no_client() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let _node = node(&place, &authority, false, &[]);
    let files = authority.issue(place.path(), "client");
    let mut client = connect(place.port(1), &files, false);
    assert_eq!(call(&mut client, &[b"SET", b"a", b"1"]), Reply::OK);
    let began = Instant::now();
    let silent: Vec<_> = (0..20)
        .map(|_| TcpStream::connect(("127.0.0.1", place.port(1))).unwrap())
        .collect();
    let mut client = connect(place.port(1), &files, false);
    assert_eq!(call(&mut client, &[b"GET", b"a"]), Reply::bulk("1"));
    for mut stream in silent {
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).unwrap();
    }
    assert!(began.elapsed() < DEADLINE);
}

#[test]
fn redis_cli_works_with_tls_and_password() {
    let help = Command::new("redis-cli").arg("--help").output();
    let has_tls = help.is_ok_and(|output| {
        let text = [output.stdout, output.stderr].concat();
        String::from_utf8_lossy(&text).contains("--tls")
    });
    if !has_tls {
        skip("redis-cli is not installed, or without TLS");
        return;
    }
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let password = place.path().join("password");
    private_file(&password, "s3cret\n");
    let others = [format!("--password-file={}", password.display())];
    let _node = node(&place, &authority, true, &others);
    let files = authority.issue(place.path(), "client");
    let redis = |shows: bool, request: &[&str]| {
        let mut command = Command::new("redis-cli");
        command.args(["--tls", "-p", &place.port(1).to_string(), "--cacert"]);
        command.arg(&files.ca).env("REDISCLI_AUTH", "s3cret");
        if shows {
            command.arg("--cert").arg(&files.cert);
            command.arg("--key").arg(&files.key);
        }
        let output = command.args(request).output().unwrap();
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    until("redis-cli can write", || {
        (redis(true, &["SET", "a", "b"]) == "OK").then_some(())
    });
    assert_eq!(redis(true, &["GET", "a"]), "b");
    assert_ne!(redis(false, &["GET", "a"]), "b");
}

#[test]
fn unusable_client_tls_files_are_refused() {
    let place = place(1, 1);
    let authority = Authority::new("for clients");
    let files = authority.issue(place.path(), "node");
    let other = authority.issue(place.path(), "other");
    let option =
        |name: &str, path: &std::path::Path| format!("--client-tls-{name}={}", path.display());
    let (cert, key) = (option("cert", &files.cert), option("key", &files.key));
    for (options, expected) in [
        (vec![cert.clone()], "must be used together"),
        (vec![option("ca", &files.ca)], "must be used together"),
        (
            vec![cert.clone(), option("key", &other.key)],
            "does not belong to the certificate",
        ),
        (
            vec![option("cert", &files.key), key.clone()],
            "--client-tls-cert",
        ),
        (
            vec![cert.clone(), option("key", &files.cert)],
            "--client-tls-key",
        ),
    ] {
        let (code, said) = place.refusal(&options);
        assert_eq!(code, Some(2), "{said}");
        assert!(said.contains(expected), "{said}");
    }
    let (code, said) = place.refusal_on(["0.0.0.0:0", "127.0.0.1:0"], &[cert, key]);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("--client-tls-ca"), "{said}");
}
