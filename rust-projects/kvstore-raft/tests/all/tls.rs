//! TLS between nodes: both sides show certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use kvstore_raft::messages::StatusReply;
use kvstore_raft::{AdminError, Credentials, Operator, TlsFiles};
use resp::Reply;
use test_support::certificates::{Authority, CertificateFiles};
use test_support::{Cluster, Signal, until};

use crate::support::{EXIT_MISUSE, block_on, prepare_cluster, token};

pub(crate) fn credentials(files: &CertificateFiles) -> Credentials {
    let files = TlsFiles {
        tls_cert: Some(files.cert.clone()),
        tls_key: Some(files.key.clone()),
        tls_ca: Some(files.ca.clone()),
    };
    files.read().unwrap()
}

/// Starts three nodes with certificates of the same CA, and reserves addresses for three more.
fn start(authority: &Authority) -> Cluster {
    let mut cluster = prepare_cluster(6, 3);
    for id in 1..=3 {
        let files = authority.issue(cluster.path(), &format!("node-{id}"));
        cluster.start(id, &files.options());
    }
    cluster
}

fn status(cluster: &Cluster, credentials: Credentials) -> Result<StatusReply, AdminError> {
    let operator = Operator::new(cluster.peer_addr(1), Some(token(cluster)), credentials);
    block_on(operator.status())
}

#[test]
fn cluster_with_tls_works_and_accepts_a_new_node() {
    let authority = Authority::new("this cluster");
    let mut cluster = start(&authority);
    assert_eq!(cluster.ask(1, &["SET", "greeting", "hello"]), Reply::OK);
    for id in 1..=3 {
        assert_eq!(cluster.ask(id, &["GET", "greeting"]), Reply::bulk("hello"));
    }
    let files = authority.issue(cluster.path(), "node-4");
    cluster.join(4, "1/TOKEN", &files.options());
    assert_eq!(cluster.ask(4, &["GET", "greeting"]), Reply::bulk("hello"));
    let dead = cluster.leader();
    cluster.kill(dead);
    let alive = dead % 3 + 1;
    assert_eq!(cluster.ask(alive, &["SET", "after", "it"]), Reply::OK);
    assert_eq!(cluster.ask(4, &["GET", "after"]), Reply::bulk("it"));
}

#[test]
fn peer_without_a_valid_certificate_is_refused_and_logged() {
    let authority = Authority::new("this cluster");
    let other = Authority::new("another");
    let mut cluster = start(&authority);
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);

    // This node does not trust the members' certificates.
    let unauthenticated = other.issue(cluster.path(), "stranger");
    cluster.join(4, "1/TOKEN", &unauthenticated.options());
    cluster.wait_for_log(4, "UnknownIssuer");
    cluster.wait_for_log(1, "refused the TLS handshake");
    // This node trusts the members, but they do not trust its certificate.
    let pretender = other.issue(cluster.path(), "pretender");
    pretender.trust(&[&authority, &other]);
    cluster.join(5, "1/TOKEN", &pretender.options());
    cluster.wait_for_log(5, "rejected this certificate");
    cluster.wait_for_log(1, "invalid peer certificate");
    // This node does not use TLS.
    cluster.join(6, "1/TOKEN", "");
    cluster.wait_for_log(1, "the node or client has no certificate");

    let trusted = credentials(&authority.issue(cluster.path(), "operator"));
    let untrusted = status(&cluster, credentials(&pretender)).unwrap_err();
    assert!(
        matches!(untrusted, AdminError::Untrusted { .. }),
        "{untrusted}"
    );
    let plain = status(&cluster, Credentials::default()).unwrap_err();
    assert!(matches!(plain, AdminError::Untrusted { .. }), "{plain}");
    assert!(plain.to_string().contains("--tls-cert"), "{plain}");
    // None of the three refused nodes has become a member, and the cluster still works.
    assert_eq!(status(&cluster, trusted).unwrap().members.len(), 3);
    assert_eq!(cluster.ask(2, &["GET", "a"]), Reply::bulk("1"));
}

#[test]
fn certificate_for_another_host_is_refused() {
    let mut cluster = prepare_cluster(2, 2);
    let authority = Authority::new("this cluster");
    let right = authority.issue(cluster.path(), "right");
    let wrong = authority.issue_with(cluster.path(), "wrong", &["elsewhere.example"], 4096);
    cluster.start(1, &right.options());
    cluster.start(2, &wrong.options());
    cluster.wait_for_log(2, "does not contain its advertised host");
    cluster.wait_for_log(1, "not valid for name");
}

#[test]
fn replaced_certificates_need_no_restart() {
    let mut cluster = prepare_cluster(2, 2);
    let [old, new] = ["old", "new"].map(|name| Authority::new(name).issue(cluster.path(), name));
    cluster.start(1, &old.options());
    cluster.start(2, &new.options());
    cluster.wait_for_log(1, "UnknownIssuer");
    for (from, to) in [(new.cert, old.cert), (new.key, old.key), (new.ca, old.ca)] {
        fs::copy(from, to).unwrap();
    }
    assert!(cluster.node(1).signal(Signal::HUP));
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);
}

/// Checks that a node refuses `options` with `message`, writes no data and prints no key.
#[track_caller]
fn assert_unusable(cluster: &mut Cluster, options: &str, message: &str) {
    cluster.assert_refuses(options, EXIT_MISUSE, message);
    assert!(!cluster.data_dir(1).exists());
    assert!(!cluster.log(1).contains("PRIVATE KEY"));
}

#[test]
fn error_at_start_says_which_tls_file_is_unusable() {
    let mut cluster = prepare_cluster(1, 1);
    let authority = Authority::new("this cluster");
    let good = authority.issue(cluster.path(), "good");
    authority.issue_with(cluster.path(), "expired", &["127.0.0.1"], 2020);
    Authority::new("another").issue(cluster.path(), "foreign");

    // Each row replaces a part of the good options.
    for (part, replacement, message) in [
        ("--tls-ca=good.ca", "", "must be used together"),
        ("good", "expired", "expired.crt"),
        ("good.ca", "foreign.ca", "foreign.ca"),
        (
            "good.key",
            "foreign.key",
            "does not belong to the certificate",
        ),
        ("good.crt", "missing", "cannot read"),
        ("good.ca", "missing", "cannot read"),
    ] {
        let options = good.options().replace(part, replacement);
        assert_unusable(&mut cluster, &options, message);
    }

    for content in ["", "not PEM", "-----BEGIN CERTIFICATE-----\nAAAA\n"] {
        cluster.write_file("broken", content);
        for (file, option) in [("good.crt", "cert"), ("good.key", "key"), ("good.ca", "ca")] {
            let options = good.options().replace(file, "broken");
            assert_unusable(&mut cluster, &options, &format!("--tls-{option}"));
        }
    }

    fs::set_permissions(&good.key, fs::Permissions::from_mode(0o640)).unwrap();
    assert_unusable(&mut cluster, &good.options(), "chmod 600");
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn documented_openssl_commands_create_valid_certificates() {
    let version = Command::new("openssl").arg("version").output();
    let is_new = version.is_ok_and(|output| output.stdout.starts_with(b"OpenSSL 3"));
    assert!(is_new, "OpenSSL 3 is missing: run `.ci/install`");

    let page = include_str!("../../../../docs/store/operator.md");
    let (_, after) = page.split_once("```sh certificates\n").unwrap();
    let (commands, _) = after.split_once("```").unwrap();
    let commands = (1..=3).fold(commands.to_owned(), |text, node| {
        text.replace(&format!("IP:10.0.0.{node}"), "IP:127.0.0.1")
    });
    let mut cluster = prepare_cluster(3, 3);
    let made = Command::new("sh")
        .args(["-ec", &commands])
        .current_dir(cluster.path())
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");

    for id in 1..=3 {
        let options = format!("--tls-cert=node-{id}.crt --tls-key=node-{id}.key --tls-ca=ca.crt");
        cluster.start(id, &options);
    }
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);
    let mut files = CertificateFiles::named(cluster.path(), "operator");
    files.ca = cluster.path().join("ca.crt");
    assert_eq!(status(&cluster, credentials(&files)).unwrap().node, 1);
}

#[test]
fn log_and_metrics_show_when_certificates_expire() {
    let mut cluster = prepare_cluster(2, 1);
    let authority = Authority::new("this cluster");
    let node = authority.issue_with(cluster.path(), "node", &["127.0.0.1"], 2100);
    authority.issue_with(cluster.path(), "old", &["127.0.0.1"], 2020);
    let options = node.options() + " --client-tls-cert=old.crt --client-tls-key=old.key";
    cluster.start(1, &options);

    cluster.wait_for_log(1, r#"option="--client-tls-cert" days_left=0"#);
    for series in [
        r#"{option="--tls-cert"} 4102444800"#,
        r#"{option="--client-tls-cert"} 1577836800"#,
    ] {
        let line = format!("\nkvs_certificate_expiry_timestamp_seconds{series}\n");
        until(&line, || {
            let (_, page) = cluster.page(1, "/metrics");
            page.find(&line)
        });
    }
}
