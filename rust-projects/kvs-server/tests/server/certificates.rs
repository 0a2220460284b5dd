//! Tests with certificates as the `openssl` program makes them.

use std::path::Path;
use std::process::Output;

use test_support::{Server, assert_failure, stderr, wait_until};

use crate::harness::{CLIENT, SERVER, command, run};

const FOR_LOOPBACK: &str = "-addext subjectAltName=IP:127.0.0.1";

fn openssl(dir: &Path, arguments: &str) {
    let output = run("openssl", dir, arguments);
    assert!(output.status.success(), "{arguments}: {}", stderr(&output));
}

/// Creates `NAME.crt` and `NAME.key` in the usual way, which marks the certificate as a CA.
fn self_signed(dir: &Path, name: &str, options: &str) {
    let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout {name}.key");
    let subject = format!("-subj /CN=127.0.0.1 -out {name}.crt");
    openssl(dir, &format!("req -x509 {key} {subject} {options}"));
}

/// Runs the command that an error `message` recommends, with `more` options.
fn follow_advice(dir: &Path, message: &str, more: &str) {
    let (_, advice) = message.split_once("`openssl ").expect(message);
    let (arguments, _) = advice.split_once('`').unwrap();
    openssl(dir, &format!("{arguments} {more}"));
}

fn serve(dir: &Path, name: &str, options: &str) -> Server {
    let files = format!("--client-tls-cert={name}.crt --client-tls-key={name}.key");
    Server::start(command(SERVER, dir, &format!("{files} {options}")))
}

fn get(dir: &Path, server: &Server, options: &str) -> Output {
    run(
        CLIENT,
        dir,
        &format!("get key --addr={} {options}", server.addr),
    )
}

#[test]
#[ignore = "needs openssl"]
fn both_sides_trust_exactly_the_certificate_in_their_file() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for name in ["server", "client", "other"] {
        self_signed(dir, name, FOR_LOOPBACK);
    }
    let server = serve(dir, "server", "--client-tls-ca=client.crt");
    let get = |ca, own| {
        let options = format!("--tls-ca={ca}.crt --tls-cert={own}.crt --tls-key={own}.key");
        get(dir, &server, &options)
    };

    assert!(get("server", "client").status.success());
    assert_failure(&get("other", "client"), 1, "itself in --tls-ca other.crt");
    assert!(!get("server", "other").status.success());
    wait_until("the server logs the reason", || {
        server
            .log()
            .contains("itself in --client-tls-ca client.crt")
    });
}

#[test]
#[ignore = "needs openssl"]
fn trusted_certificate_still_needs_name_dates_and_purpose() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    self_signed(dir, "name", "-addext subjectAltName=DNS:elsewhere.example");
    self_signed(
        dir,
        "purpose",
        &format!("{FOR_LOOPBACK} -addext extendedKeyUsage=clientAuth"),
    );
    self_signed(dir, "old", FOR_LOOPBACK);
    // `openssl ca` is the only way to choose the dates in OpenSSL 3.0.
    let conf = "[ca]\ndefault_ca=c\n[c]\ndatabase=db\nserial=serial\nnew_certs_dir=.\ndefault_md=sha256\n\
        policy=p\ncopy_extensions=copy\n[p]\ncommonName=supplied";
    std::fs::write(dir.join("ca.conf"), conf).unwrap();
    std::fs::write(dir.join("db"), "").unwrap();
    openssl(
        dir,
        &format!("req -new -key old.key -subj /CN=old {FOR_LOOPBACK} -out old.csr"),
    );
    openssl(
        dir,
        "ca -batch -config ca.conf -rand_serial -selfsign -keyfile old.key -in old.csr -out old.crt \
         -startdate 20200101000000Z -enddate 20210101000000Z",
    );

    for (name, reason) in [
        ("name", "not valid for name"),
        ("purpose", "InvalidPurpose"),
        ("old", "expired"),
    ] {
        let server = serve(dir, name, "");
        assert_failure(
            &get(dir, &server, &format!("--tls-ca={name}.crt")),
            1,
            reason,
        );
    }

    let server = serve(dir, "purpose", "--client-tls-ca=old.crt");
    let client = format!(
        "s_client -connect {} -cert old.crt -key old.key -tls1_2",
        server.addr
    );
    assert!(!run("openssl", dir, &client).status.success());
    wait_until("the server logs the reason", || {
        server.log().contains("certificate expired")
    });
}

#[test]
#[ignore = "needs openssl"]
fn advice_for_a_name_only_in_the_subject_works() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    self_signed(dir, "plain", "");
    let refusal = get(dir, &serve(dir, "plain", ""), "--tls-ca=plain.crt");
    assert_failure(&refusal, 1, "no subject alternative name");

    follow_advice(dir, &stderr(&refusal), "");
    assert!(
        get(dir, &serve(dir, "new", ""), "--tls-ca=new.crt")
            .status
            .success()
    );
}

#[test]
#[ignore = "needs openssl"]
fn advice_for_a_certificate_of_version_1_works() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    self_signed(dir, "ca", "");
    std::fs::write(dir.join("empty.conf"), "[req]\ndistinguished_name=a\n[a]").unwrap();
    // Since OpenSSL 3.2, version 1 needs an option.
    let is_new = stderr(&run("openssl", dir, "req -help")).contains("-x509v1");
    let version = if is_new { "-x509v1" } else { "" };
    self_signed(
        dir,
        "old",
        &format!("-config empty.conf -CA ca.crt -CAkey ca.key {version}"),
    );

    let refusal = run(
        SERVER,
        dir,
        "-p0 --tls-cert-file old.crt --tls-key-file old.key",
    );
    assert_failure(&refusal, 2, "old.crt has X.509 version 1");

    follow_advice(dir, &stderr(&refusal), "-CA ca.crt -CAkey ca.key");
    let server = serve(dir, "new", "--client-tls-ca=ca.crt");
    let get = |own| {
        get(
            dir,
            &server,
            &format!("--tls-ca=ca.crt --tls-cert={own}.crt --tls-key={own}.key"),
        )
    };
    assert!(get("new").status.success());
    assert!(stderr(&get("old")).contains("old.crt has X.509 version 1"));
}

#[test]
#[ignore = "needs openssl"]
fn tls_protocols_turns_off_the_other_version() {
    let dir = tempfile::tempdir().unwrap();
    self_signed(dir.path(), "server", FOR_LOOPBACK);
    for (allowed, other) in [(2, 3), (3, 2)] {
        let server = serve(
            dir.path(),
            "server",
            &format!("--tls-protocols TLSv1.{allowed}"),
        );
        let connects = |minor| {
            let client = format!("s_client -connect {} -tls1_{minor}", server.addr);
            run("openssl", dir.path(), &client).status.success()
        };
        assert!(connects(allowed) && !connects(other), "{allowed}");
    }
}
