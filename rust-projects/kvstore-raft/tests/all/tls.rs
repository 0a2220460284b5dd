//! TLS between nodes: both sides show certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use kvstore_raft::{AdminError, Credentials, Operator, TlsFiles, Token};
use resp::Reply;
use test_support::{Place, Process, leader, private_file, skip, until};
use tokio::runtime::Runtime;

use crate::support::certificates::{Authority, Files};
use crate::support::place;

const MISUSE: Option<i32> = Some(2);

pub(crate) fn credentials(files: &Files) -> Credentials {
    let files = TlsFiles {
        tls_cert: Some(files.cert.clone()),
        tls_key: Some(files.key.clone()),
        tls_ca: Some(files.ca.clone()),
    };
    files.read().unwrap()
}

/// Starts a cluster of three nodes with certificates of the same CA.
fn cluster(place: &Place, authority: &Authority) -> Vec<Option<Process>> {
    let nodes = (1..=3).map(|id| {
        let files = authority.issue(place.path(), &format!("node-{id}"));
        Some(place.found_with(id, &files.options()))
    });
    nodes.collect()
}

fn token(place: &Place) -> Token {
    until("node 1 has stored the token", || {
        Token::read(&place.token_file(1)).ok()
    })
}

fn status(place: &Place, credentials: Credentials) -> Result<u64, AdminError> {
    let operator = Operator::new(place.peer_addr(1), Some(token(place)), credentials);
    let status = Runtime::new().unwrap().block_on(operator.status());
    status.map(|status| status.node)
}

#[test]
fn cluster_with_tls_works_and_accepts_a_new_node() {
    let place = place(4, 3);
    let authority = Authority::new("this cluster");
    let mut nodes = cluster(&place, &authority);
    assert_eq!(place.ask(1, &["SET", "greeting", "hello"]), Reply::OK);
    for id in 1..=3 {
        assert_eq!(place.ask(id, &["GET", "greeting"]), Reply::bulk("hello"));
    }
    token(&place);
    let files = authority.issue(place.path(), "node-4");
    let joining = place.join(4, 1, &place.token_file(1), &files.options());
    nodes.push(Some(joining));
    assert_eq!(place.ask(4, &["GET", "greeting"]), Reply::bulk("hello"));
    let dead = leader(place.port(1));
    nodes[dead - 1].take().unwrap().kill();
    let alive = dead % 3 + 1;
    assert_eq!(place.ask(alive, &["SET", "after", "it"]), Reply::OK);
    assert_eq!(place.ask(4, &["GET", "after"]), Reply::bulk("it"));
}

#[test]
fn new_cluster_with_certificates_needs_a_token_file() {
    let place = place(2, 2);
    let files = Authority::new("this cluster").issue(place.path(), "node-1");
    for peers in [vec![], vec![format!("--peer=2={}", place.peer_addr(2))]] {
        let (code, said) = place.refusal(&[files.options(), peers].concat());
        assert_eq!(code, MISUSE, "{said}");
        assert!(said.contains("--token-file token"), "{said}");
        assert!(!place.data_dir(1).exists());
    }
}

#[test]
fn peer_without_a_valid_certificate_is_refused_and_logged() {
    let place = place(6, 3);
    let authority = Authority::new("this cluster");
    let other = Authority::new("another");
    let _nodes = cluster(&place, &authority);
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
    let token_file = place.token_file(1);

    // This node does not trust the members' certificates.
    let unauthenticated = other.issue(place.path(), "stranger");
    let _unauthenticated = place.join(4, 1, &token_file, &unauthenticated.options());
    place.logs(4, "UnknownIssuer");
    place.logs(1, "refused the TLS handshake");
    // This node trusts the members, but they do not trust its certificate.
    let pretender = other.issue(place.path(), "pretender");
    pretender.trust(&[&authority, &other]);
    let _pretender = place.join(5, 1, &token_file, &pretender.options());
    place.logs(5, "rejected this certificate");
    place.logs(1, "invalid peer certificate");
    // This node does not use TLS.
    let _plain = place.join(6, 1, &token_file, &[]);
    place.logs(1, "the node or client has no certificate");

    let trusted = credentials(&authority.issue(place.path(), "operator"));
    assert_eq!(status(&place, trusted.clone()).unwrap(), 1);
    let untrusted = status(&place, credentials(&pretender)).unwrap_err();
    assert!(
        matches!(untrusted, AdminError::Untrusted { .. }),
        "{untrusted}"
    );
    let plain = status(&place, Credentials::default()).unwrap_err();
    assert!(matches!(plain, AdminError::Untrusted { .. }), "{plain}");
    assert!(plain.to_string().contains("--tls-cert"), "{plain}");
    // None of the three refused nodes has become a member, and the cluster still works.
    let operator = Operator::new(place.peer_addr(1), Some(token(&place)), trusted);
    let members = Runtime::new().unwrap().block_on(operator.status()).unwrap();
    assert_eq!(members.members.len(), 3);
    assert_eq!(place.ask(2, &["GET", "a"]), Reply::bulk("1"));
}

#[test]
fn certificate_for_another_host_is_refused() {
    let place = place(2, 2);
    let authority = Authority::new("this cluster");
    let right = authority.issue(place.path(), "right");
    let wrong = authority.issue_with(place.path(), "wrong", &["elsewhere.example"], 4096);
    let _nodes = [
        place.found_with(1, &right.options()),
        place.found_with(2, &wrong.options()),
    ];
    place.logs(2, "does not contain its advertised host");
    place.logs(1, "not valid for name");
}

#[test]
fn replaced_certificates_need_no_restart() {
    let place = place(2, 2);
    let [old, new] = ["old", "new"].map(|name| Authority::new(name).issue(place.path(), name));
    let first = place.found_with(1, &old.options());
    let _second = place.found_with(2, &new.options());
    place.logs(1, "UnknownIssuer");
    for (from, to) in [(new.cert, old.cert), (new.key, old.key), (new.ca, old.ca)] {
        fs::copy(from, to).unwrap();
    }
    assert!(first.signal(test_support::Signal::HUP));
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
}

/// Starts a node with options that it must refuse, and returns its error message.
fn refusal(place: &Place, options: &[String]) -> String {
    let (code, said) = place.refusal(options);
    assert_eq!(code, MISUSE, "{said}");
    assert!(
        !place.data_dir(1).exists(),
        "a refused start must not create the data directory"
    );
    assert!(!said.contains("PRIVATE KEY"), "{said}");
    said
}

#[test]
fn error_at_start_says_which_tls_file_is_unusable() {
    let place = place(1, 1);
    let dir = place.path();
    let authority = Authority::new("this cluster");
    let good = authority.issue(dir, "good");
    let said = refusal(&place, &good.options()[..2]);
    assert!(said.contains("must be used together"), "{said}");

    let expired = authority.issue_with(dir, "expired", &["127.0.0.1"], 2020);
    let said = refusal(&place, &expired.options());
    assert!(said.contains("expired.crt"), "{said}");
    assert!(said.contains("expired"), "{said}");

    let foreign = Authority::new("another").issue(dir, "foreign");
    foreign.trust(&[&authority]);
    let said = refusal(&place, &foreign.options());
    assert!(said.contains("foreign.ca"), "{said}");

    let mixed = authority.issue(dir, "mixed");
    fs::copy(&good.cert, &mixed.cert).unwrap();
    let said = refusal(&place, &mixed.options());
    assert!(
        said.contains("does not belong to the certificate"),
        "{said}"
    );

    for (file, option) in [(&good.cert, "--tls-cert"), (&good.ca, "--tls-ca")] {
        let kept = fs::read(file).unwrap();
        for broken in ["", "not PEM", "-----BEGIN CERTIFICATE-----\nAAAA\n"] {
            fs::write(file, broken).unwrap();
            let said = refusal(&place, &good.options());
            assert!(said.contains(option), "{said}");
        }
        fs::remove_file(file).unwrap();
        let said = refusal(&place, &good.options());
        assert!(said.contains("cannot read"), "{said}");
        fs::write(file, kept).unwrap();
    }
    let key = fs::read_to_string(&good.key).unwrap();
    private_file(&good.key, "not PEM");
    assert!(refusal(&place, &good.options()).contains("--tls-key"));
    private_file(&good.key, &key);
    fs::set_permissions(&good.key, fs::Permissions::from_mode(0o640)).unwrap();
    assert!(refusal(&place, &good.options()).contains("chmod 600"));
}

#[test]
fn node_without_certificates_accepts_only_loopback_addresses() {
    let place = place(1, 1);
    let run = |peer_addr: &str, options: &[String]| {
        let (code, said) = place.refusal_on(["127.0.0.1:0", peer_addr], options);
        assert_eq!(code, MISUSE, "{said}");
        said
    };
    assert!(run("10.0.0.1:0", &[]).contains("--tls-cert"));
    let elsewhere = ["--peer=2=10.0.0.2:2379".to_owned()];
    assert!(run("127.0.0.1:0", &elsewhere).contains("is not a loopback address"));
    let files = Authority::new("this cluster").issue(place.path(), "node");
    assert!(run("0.0.0.0:0", &files.options()).contains("--advertise-peer-addr"));
    assert!(!place.data_dir(1).exists());
}

#[test]
fn documented_openssl_commands_create_valid_certificates() {
    let version = Command::new("openssl").arg("version").output();
    let is_new = version.is_ok_and(|output| output.stdout.starts_with(b"OpenSSL 3"));
    if !is_new {
        skip("openssl 3 is not installed");
        return;
    }
    let page = include_str!("../../../../docs/operator.md");
    let (_, after) = page.split_once("```sh certificates\n").unwrap();
    let (commands, _) = after.split_once("```").unwrap();
    let commands = (1..=3).fold(commands.to_owned(), |text, node| {
        text.replace(&format!("IP:10.0.0.{node}"), "IP:127.0.0.1")
    });
    let place = place(3, 3);
    let made = Command::new("sh")
        .args(["-ec", &commands])
        .current_dir(place.path())
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    let files = |name: &str| Files {
        cert: place.path().join(format!("{name}.crt")),
        key: place.path().join(format!("{name}.key")),
        ca: place.path().join("ca.crt"),
    };
    let _nodes = [1, 2, 3].map(|id| {
        let options = files(&format!("node-{id}")).options();
        place.found_with(id, &options)
    });
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
    let operator = credentials(&files("operator"));
    assert_eq!(status(&place, operator).unwrap(), 1);
}

#[test]
fn metrics_show_when_certificates_expire() {
    let place = place(2, 1);
    let authority = Authority::new("this cluster");
    let [node, client] = [("node", 2100), ("client", 2200)]
        .map(|(name, year)| authority.issue_with(place.path(), name, &["127.0.0.1"], year));
    let mut options = node.options();
    options.extend([
        format!("--client-tls-cert={}", client.cert.display()),
        format!("--client-tls-key={}", client.key.display()),
        format!("--metrics-addr={}", place.peer_addr(2)),
    ]);
    let _node = place.found_with(1, &options);
    for series in [
        r#"{option="--tls-cert"} 4102444800"#,
        r#"{option="--client-tls-cert"} 7258118400"#,
    ] {
        let line = format!("\nkvs_certificate_expiry_timestamp_seconds{series}\n");
        until(&line, || {
            let (_, page) = test_support::http_get(place.peer_addr(2), "/metrics").ok()?;
            page.find(&line)
        });
    }
}

#[test]
fn node_warns_about_an_expired_certificate_for_clients() {
    let place = place(1, 1);
    let files = Authority::new("clients").issue_with(place.path(), "old", &["127.0.0.1"], 2020);
    let options = [
        format!("--client-tls-cert={}", files.cert.display()),
        format!("--client-tls-key={}", files.key.display()),
    ];
    let _node = place.found_with(1, &options);
    place.logs(1, r#"option="--client-tls-cert" days_left=0"#);
}
