//! Tests of the commands, metrics and log lines for operators.

use std::io::Write;
use std::net::TcpStream;

use serde_json::{Value, json};
use test_support::client_commands::{self, exchange};
use test_support::{http_get, monitoring};

use crate::harness::{Server, secret_file};

const ALERTS: &str = include_str!("../../../../packaging/prometheus-alerts.yml");
const DASHBOARD: &str = include_str!("../../../../packaging/grafana-dashboard.json");

fn metrics_port(server: &Server) -> u16 {
    let log = server.log();
    let (url, _) = log.split_once("/metrics").unwrap();
    url.rsplit_once(':').unwrap().1.parse().unwrap()
}

#[test]
fn client_reply_suppresses_only_the_chosen_replies() {
    let (server, _dir) = Server::in_memory(&[]);
    client_commands::check_reply_modes(server.addr.port());
}

#[test]
fn slow_scripts_of_a_closed_connection_are_dropped() {
    let (server, _dir) = Server::in_memory(&[]);
    client_commands::check_scripts_of_closed_connection(server.addr.port());
}

#[test]
fn listed_connection_can_be_killed() {
    let (server, _dir) = Server::in_memory(&[]);
    client_commands::check_list_and_kill(server.addr.port());
}

#[test]
fn slowlog_keeps_the_latest_slow_commands() {
    let (server, _dir) = Server::in_memory(&["--slowlog-ms=0"]);
    client_commands::check_slowlog(server.addr.port());
}

#[test]
fn monitor_shows_commands_without_passwords() {
    let (server, _dir) = Server::in_memory(&[]);
    client_commands::check_monitor(server.addr.port());
}

#[test]
fn redis_exporter_reads_the_statistics() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    monitoring::check_redis_exporter(server.addr.port());
}

#[test]
fn wrong_passwords_are_counted_and_logged() {
    let dir = tempfile::tempdir().unwrap();
    let path = secret_file(dir.path(), "s3cret");
    let (server, _dir) = Server::in_memory(&["--password-file", path.to_str().unwrap()]);
    client_commands::check_wrong_passwords(server.addr.port(), || server.log());
}

#[test]
fn sighup_is_ignored() {
    let (server, _dir) = Server::in_memory(&[]);
    assert!(server.process.signal(test_support::Signal::HUP));
    assert_eq!(server.keys(), 0);
    assert!(server.terminate().success());
}

#[test]
fn sigterm_is_logged() {
    let (mut server, _dir) = Server::in_memory(&[]);
    server.process.terminate().unwrap();
    assert!(server.log().contains("received SIGTERM"));
}

#[test]
fn metrics_of_the_dashboard_and_the_alerts_exist() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &["--metrics-addr=127.0.0.1:0"]);
    server.raw().ask(b"SET a 1\r\n", b"+OK\r\n");
    let (_, page) = http_get(("127.0.0.1", metrics_port(&server)), "/metrics").unwrap();
    assert!(
        page.contains("\nkvs_commands_total{command=\"set\"} 1\n"),
        "{page}"
    );
    monitoring::check_metrics_page("kvs-server", &page);
}

#[test]
fn metrics_port_refuses_web_pages_and_invalid_requests() {
    let (server, _dir) = Server::in_memory(&["--metrics-addr=127.0.0.1:0"]);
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
    let (server, _dir) = Server::in_memory(&["--metrics-addr=127.0.0.1:0"]);
    let addr = ("127.0.0.1", metrics_port(&server));
    let connect = |_| TcpStream::connect(addr).unwrap();
    let _before: Vec<_> = (0..300).map(connect).collect();
    let mut probe = connect(0);
    let _after: Vec<_> = (0..30).map(connect).collect();
    assert_eq!(http_get(addr, "/livez").unwrap(), (200, "ok\n".to_owned()));
    probe
        .set_read_timeout(Some(test_support::DEADLINE))
        .unwrap();
    probe.write_all(b"GET /livez HTTP/1.1\r\n\r\n").unwrap();
    let response = std::io::read_to_string(probe).unwrap();
    assert!(response.ends_with("ok\n"), "{response}");
}

#[test]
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
