//! Tests of the commands, metrics and log lines for operators.

use resp::Reply;
use serde_json::{Value, json};
use test_support::client_commands::{self, exchange};
use test_support::{RawConnection, Server, ask, call, connect, http_get, monitoring, number};

use crate::harness::{in_memory, on_disk, start_with_password};

const ALERTS: &str = include_str!("../../../../packaging/prometheus-alerts.yml");
const DASHBOARD: &str = include_str!("../../../../packaging/grafana-dashboard.json");

fn metrics_port(server: &Server) -> u16 {
    let log = server.log();
    let (url, _) = log.split_once("/metrics").unwrap();
    url.rsplit_once(':').unwrap().1.parse().unwrap()
}

#[test]
fn client_reply_suppresses_only_the_chosen_replies() {
    let (server, _dir) = in_memory(&[]);
    client_commands::check_reply_modes(server.addr.port());
}

#[test]
#[ignore = "slow"]
fn slow_scripts_of_a_closed_connection_are_dropped() {
    let (server, _dir) = in_memory(&[]);
    client_commands::check_scripts_of_closed_connection(server.addr.port());
}

#[test]
fn listed_connection_can_be_killed() {
    let (server, _dir) = in_memory(&[]);
    let port = server.addr.port();
    let mut operator = connect(port);
    let mut worker = connect(port);
    let id = number(&call(&mut worker, &["CLIENT", "ID"]));
    for request in [
        "CLIENT SETNAME worker",
        "CLIENT SETINFO lib-ver 1.2",
        "SELECT 3",
        "MULTI",
        "GET a",
    ] {
        call(&mut worker, &request.split(' ').collect::<Vec<_>>());
    }
    let list = exchange(port, &format!("CLIENT LIST ID {id}\nQUIT\n"));
    let fields: Vec<_> = list.split_whitespace().collect();
    let expected = format!(
        "id={id} laddr=127.0.0.1:{port} name=worker flags=x db=3 multi=1 cmd=get lib-ver=1.2"
    );
    assert!(
        expected.split(' ').all(|field| fields.contains(&field)),
        "{list}"
    );
    assert_eq!(list.matches(" addr=").count(), 1, "{list}");
    for killed in [1, 0] {
        let reply = call(&mut operator, &["CLIENT", "KILL", "ID", &id.to_string()]);
        assert_eq!(reply, Reply::Integer(killed));
    }
    assert!(worker.receive().is_err());
    call(&mut operator, &["CLIENT", "KILL", "TYPE", "normal"]);
    // Only the operator and the new connection are left.
    assert_eq!(
        exchange(port, "CLIENT KILL USER default SKIPME no\n"),
        ":2\r\n"
    );
}

#[test]
fn slowlog_keeps_the_latest_slow_commands() {
    let (server, _dir) = in_memory(&["--slowlog-ms=0"]);
    let port = server.addr.port();
    ask(port, &["SET", "long", &"x".repeat(200)]);
    exchange(port, "AUTH s3cret\nAUHT s3cret\nQUIT\n");
    let log = exchange(port, "SLOWLOG GET -1\nQUIT\n");
    assert!(
        log.contains("xxx... (72 more bytes)") && !log.contains("s3cret"),
        "{log}"
    );
    let mut client = connect(port);
    for _ in 0..130 {
        call(&mut client, &["GET", "other"]);
    }
    assert_eq!(call(&mut client, &["SLOWLOG", "LEN"]), Reply::Integer(128));
    assert!(!exchange(port, "SLOWLOG RESET\nSLOWLOG GET\nQUIT\n").contains("other"));
}

#[test]
fn monitor_shows_commands_without_passwords() {
    let (server, _dir) = in_memory(&[]);
    let port = server.addr.port();
    let mut monitor = connect(port);
    assert_eq!(call(&mut monitor, &["MONITOR"]), Reply::OK);
    exchange(
        port,
        "SET k \"a\\r\\n\\x1b\"\nauth s3cret\nAUHT s3cret\nHELLO 2 AUTH default s3cret\nQUIT\n",
    );
    for expected in [
        r#"] "SET" "k" "a\r\n\x1b""#,
        r#"] "auth" "(redacted)""#,
        r#"] "HELLO" "2" "(redacted)" "(redacted)" "(redacted)""#,
    ] {
        let line = monitor.receive();
        assert!(
            matches!(&line, Ok(Reply::Simple(line)) if line.ends_with(expected)),
            "{line:?}"
        );
    }
}

#[test]
#[ignore = "needs redis_exporter"]
fn redis_exporter_reads_the_statistics() {
    let (server, _dir) = on_disk(&[]);
    monitoring::check_redis_exporter(server.addr.port());
}

#[test]
fn wrong_passwords_are_counted_and_logged() {
    let (server, _dir) = start_with_password();
    client_commands::check_wrong_passwords(server.addr.port(), || server.log());
}

#[test]
fn sighup_is_ignored_and_sigterm_is_logged() {
    let (mut server, _dir) = in_memory(&[]);
    assert!(server.process.signal(test_support::Signal::HUP));
    assert_eq!(server.keys(), 0);
    assert!(server.terminate().success());
    assert!(server.log().contains("received SIGTERM"));
}

#[test]
#[ignore = "needs promtool"]
fn metrics_of_the_dashboard_and_the_alerts_exist() {
    let (server, _dir) = on_disk(&["--metrics-addr=127.0.0.1:0"]);
    server.raw().ask(b"SET a 1\r\n", b"+OK\r\n");
    let (_, page) = http_get(("127.0.0.1", metrics_port(&server)), "/metrics").unwrap();
    assert!(
        page.contains("\nkvs_commands_total{command=\"set\"} 1\n"),
        "{page}"
    );
    monitoring::check_metrics_page("kvs-server", &page);
}

#[test]
fn metrics_show_the_memory_limit_and_rejected_writes() {
    let (server, _dir) = on_disk(&["--metrics-addr=127.0.0.1:0", "--max-data-size=1mb"]);
    monitoring::check_full_memory(server.addr.port(), metrics_port(&server));
}

#[test]
#[ignore = "needs promtool"]
fn alerts_fire_before_writes_are_rejected() {
    let scenarios = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/server/alerts.yml");
    monitoring::promtool(&["test", "rules", scenarios], "");
}

#[test]
fn metrics_port_refuses_web_pages_and_invalid_requests() {
    let (server, _dir) = in_memory(&["--metrics-addr=127.0.0.1:0"]);
    for (request, status) in [
        ("GET /healthz?x HTTP/1.1\r\nHost: localhost", "200"),
        ("GET /metrics HTTP/1.1\r\nHost: example.com", "403"),
        ("GET /metrics HTTP/1.1\r\nORIGIN: null", "403"),
        ("POST /metrics HTTP/1.1", "405"),
        ("GET / HTTP/1.1", "200"),
        ("GET /status.json HTTP/1.1", "200"),
        ("GET /other HTTP/1.1", "404"),
        ("PING", "400"),
    ] {
        let response = exchange(metrics_port(&server), &format!("{request}\r\n\r\n"));
        assert_eq!(response.split(' ').nth(1), Some(status), "{request}");
    }
}

#[test]
fn idle_connections_do_not_block_the_metrics_port() {
    let (server, _dir) = in_memory(&["--metrics-addr=127.0.0.1:0"]);
    let addr = ("127.0.0.1", metrics_port(&server));
    let connect = |_| RawConnection::open(metrics_port(&server));
    let _before: Vec<_> = (0..300).map(connect).collect();
    let mut probe = connect(0);
    let _after: Vec<_> = (0..30).map(connect).collect();
    assert_eq!(http_get(addr, "/livez").unwrap(), (200, "ok\n".to_owned()));
    probe.send(b"GET /livez HTTP/1.1\r\n\r\n");
    let response = probe.until_closed();
    assert!(response.ends_with("ok\n"), "{response}");
}

#[test]
#[ignore = "needs promtool"]
fn promtool_accepts_the_alerts_and_the_dashboard_queries() {
    let dashboard: Value =
        serde_json::from_str(&DASHBOARD.replace("$__rate_interval", "1m")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let queries = panels
        .filter_map(|panel| panel["targets"].as_array())
        .flatten();
    let rules: Vec<_> = queries
        .enumerate()
        .map(|(n, query)| json!({"record": format!("query_{n}"), "expr": query["expr"]}))
        .collect();
    assert!(!rules.is_empty());
    let queries = json!({"groups": [{"name": "dashboard", "rules": rules}]}).to_string();
    for rules in [ALERTS, &queries] {
        monitoring::promtool(&["check", "rules", "/dev/stdin"], rules);
    }
}
