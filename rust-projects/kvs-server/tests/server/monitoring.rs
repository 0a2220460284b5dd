//! Tests of the commands, metrics and log lines for operators.

use std::collections::BTreeMap;

use resp::Reply;
use serde_json::{Value, json};
use test_support::client_commands::{self, exchange};
use test_support::{
    Process, RawConnection, Server, ask, call, connect, http_get, monitoring, number,
};

use crate::harness::{SERVER, command, on_disk, start_with_password, without_sync};

const ALERTS: &str = include_str!("../../../../packaging/prometheus-alerts.yml");
const DASHBOARD: &str = include_str!("../../../../packaging/grafana-dashboard.json");

pub(crate) fn metrics_port(server: &Server) -> u16 {
    let log = server.log();
    let (url, _) = log.split_once("/metrics").unwrap();
    url.rsplit_once(':').unwrap().1.parse().unwrap()
}

#[test]
fn client_reply_suppresses_only_the_chosen_replies() {
    let (server, _dir) = without_sync(&[]);
    client_commands::check_reply_modes(server.addr.port());
}

#[test]
#[ignore = "slow"]
fn slow_scripts_of_a_closed_connection_are_dropped() {
    let (server, _dir) = without_sync(&[]);
    client_commands::check_scripts_of_closed_connection(server.addr.port());
}

#[test]
fn listed_connection_can_be_killed() {
    let (server, _dir) = without_sync(&[]);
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
    let (server, _dir) = without_sync(&["--slowlog-log-slower-than=0", "--slowlog-max-len=100"]);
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
    assert_eq!(call(&mut client, &["SLOWLOG", "LEN"]), Reply::Integer(100));
    assert!(!exchange(port, "SLOWLOG RESET\nSLOWLOG GET\nQUIT\n").contains("other"));
}

#[test]
fn monitor_shows_commands_without_passwords() {
    let (server, _dir) = without_sync(&[]);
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
    let (mut server, _dir) = without_sync(&[]);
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
fn metrics_show_the_time_of_the_last_backup() {
    let (server, _dir) = on_disk(&["--metrics-addr=127.0.0.1:0"]);
    server.call(&["BGSAVE"]);
    test_support::wait_until("the metric equals LASTSAVE", || {
        let (_, page) = http_get(("127.0.0.1", metrics_port(&server)), "/metrics").unwrap();
        let time = monitoring::Metrics::parse(&page).get("kvs_last_backup_timestamp_seconds");
        time > 0.0 && server.call(&["LASTSAVE"]) == Reply::Integer(time as i64)
    });
}

#[test]
#[ignore = "needs promtool"]
fn alerts_fire_before_writes_are_rejected() {
    let scenarios = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/server/alerts.yml");
    monitoring::promtool(&["test", "rules", scenarios], "");
}

#[test]
fn metrics_port_refuses_web_pages_and_invalid_requests() {
    let (server, _dir) = without_sync(&["--metrics-addr=127.0.0.1:0"]);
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
    let (server, _dir) = without_sync(&["--metrics-addr=127.0.0.1:0"]);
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

/// Returns the names and values of the fields of INFO.
fn info_fields(port: u16) -> BTreeMap<String, String> {
    let Reply::Bulk(text) = ask(port, &["INFO"]) else {
        panic!("INFO has failed");
    };
    let fields = str::from_utf8(&text).unwrap().lines();
    fields
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[test]
#[ignore = "needs redis-server"]
fn info_has_each_field_of_redis_unless_it_is_listed_as_absent() {
    const ABSENT: &str = include_str!("../../../lib/redis/resp-server/src/info/absent.txt");
    test_support::require("redis-server");
    let (server, dir) = on_disk(&[]);
    let port = test_support::free_ports(1).start;
    let options = format!("--bind 127.0.0.1 --port {port} --logfile redis.log");
    let _redis = Process::start(command("redis-server", dir.path(), &options)).unwrap();

    let ours = info_fields(server.addr.port());
    let lines = ABSENT.lines().filter(|line| !line.starts_with('#'));
    let absent = Vec::from_iter(lines.flat_map(str::split_whitespace));
    for name in info_fields(port).keys() {
        assert_ne!(ours.contains_key(name), absent.contains(&&**name), "{name}");
    }
}

#[test]
fn info_counts_errors_subscribers_and_watchers() {
    let (server, _dir) = without_sync(&[]);
    let port = server.addr.port();
    let [mut app, mut subscriber] = [(); 2].map(|()| connect(port));
    call(&mut subscriber, &["PSUBSCRIBE", "news.*"]);
    for request in [
        "CONFIG RESETSTAT",
        "ACL SETUSER app on nopass ~own +get +watch +publish",
        "AUTH app any",
        "WATCH own",
        "GET other",
        "GET another",
        "DEL own",
        "PUBLISH news 1",
        "GET",
    ] {
        call(&mut app, &Vec::from_iter(request.split(' ')));
    }

    let expected = "total_error_replies:5 errorstat_NOPERM:count=4 errorstat_ERR:count=1 \
        acl_access_denied_key:2 acl_access_denied_cmd:1 acl_access_denied_channel:1 \
        pubsub_clients:1 pubsub_patterns:1 pubsub_channels:0 watching_clients:1";
    let fields = info_fields(port);
    for (name, value) in expected.split(' ').filter_map(|it| it.split_once(':')) {
        assert_eq!(fields[name], value, "{name} in {fields:?}");
    }
}

#[test]
fn public_address_without_a_password_is_served_with_a_warning() {
    let port = test_support::free_ports(1).start;
    let dir = tempfile::tempdir().unwrap();
    let log = tempfile::NamedTempFile::new().unwrap();
    let options = format!("--data-dir . --addr 0.0.0.0:{port} --without-password");
    let mut command = command(SERVER, dir.path(), &options);
    command.stderr(log.reopen().unwrap());
    let mut server = Process::start(command).unwrap();

    assert_eq!(ask(port, &["SET", "key", "value"]), Reply::OK);
    assert!(server.terminate().unwrap().success());
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.contains("clients need no password"), "{log}");
}

#[test]
fn server_is_a_redis_cluster_in_all_replies_or_in_none() {
    for flags in [&[][..], &["--emulate-cluster"]] {
        let (server, _dir) = without_sync(flags);
        let replies = exchange(
            server.addr.port(),
            "HELLO\nINFO\nCONFIG GET cluster-enabled\nCLUSTER INFO\nQUIT\n",
        );

        for sign in [
            "mode\r\n$7\r\ncluster",
            "redis_mode:cluster",
            "cluster_enabled:1",
            "cluster-enabled\r\n$3\r\nyes",
            "cluster_state:ok",
        ] {
            assert_eq!(replies.contains(sign), !flags.is_empty(), "{sign}");
        }
    }
}

#[test]
#[ignore = "needs root"]
fn full_disk_is_logged_once() {
    let dir = tempfile::tempdir().unwrap();
    let Ok(_disk) = test_support::SmallDisk::mount(dir.path(), 16) else {
        return test_support::skip("no disk can be mounted");
    };
    let command = crate::harness::command(crate::harness::SERVER, dir.path(), "");
    let mut server = test_support::Server::start(command);

    let value = "x".repeat(100_000);
    let replies = (0..200).map(|key| server.call(&["SET", &key.to_string(), &value]));
    assert!(replies.filter(|reply| *reply != Reply::OK).count() > 1);

    server.terminate();
    server.wait_for_log("has stopped");
    assert_eq!(server.log().matches("the disk is full").count(), 1);
}
