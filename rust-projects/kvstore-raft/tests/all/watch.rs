//! Metrics and health of running nodes, and the commands for operators.

use resp::Reply;
use test_support::{
    Metrics, Signal, ask, call, client_commands, connect, leader, monitoring, until, wait_until,
};

use crate::support::{prepare_cluster, start_cluster, start_with_password};

const WRITES: &str = r#"kvs_requests_total{kind="write",outcome="answered"}"#;

fn sum(scrapes: &[Metrics], series: &str) -> f64 {
    scrapes.iter().map(|scrape| scrape.get(series)).sum()
}

#[test]
fn client_requests_are_counted_by_the_node_that_receives_them() {
    let cluster = start_cluster(3, "");
    let port = cluster.port(1);
    assert_eq!(ask(port, &["SET", "key", "value"]), Reply::OK);
    let leads = leader(port);
    let before = cluster.metrics(1);
    let mut client = connect(port);
    for count in 1..=10 {
        assert_eq!(call(&mut client, &["INCR", "count"]), Reply::Integer(count));
    }
    call(&mut client, &["GET", "count"]);
    call(&mut client, &["READONLY"]);
    call(&mut client, &["GET", "count"]);
    let after = cluster.metrics(1);
    let grew = |series: &str| after.get(series) - before.get(series);
    for (series, by) in [
        (WRITES, 10.0),
        (r#"kvs_requests_total{kind="read",outcome="answered"}"#, 1.0),
        (
            r#"kvs_requests_total{kind="stale_read",outcome="answered"}"#,
            1.0,
        ),
        (r#"kvs_request_duration_seconds_count{kind="write"}"#, 10.0),
        ("kvs_commit_duration_seconds_count", 10.0),
    ] {
        assert_eq!(grew(series), by, "{series}");
    }
    for series in [
        "kvs_raft_commit_index",
        "kvs_raft_applied_index",
        "kvs_raft_log_last_index",
        "kvs_raft_log_appends_total",
        "kvs_raft_log_entries_total",
        "kvs_raft_log_sync_duration_seconds_count",
    ] {
        assert!(grew(series) >= 10.0, "{series} grew by {}", grew(series));
    }
    assert!(grew("kvs_commit_duration_seconds_sum") > 0.0);
    assert!(after.get("kvs_connected_clients") >= 1.0);
    assert_eq!(after.get(r#"kvs_queue_requests{from="clients"}"#), 0.0);

    for id in 1..=3 {
        let scrape = cluster.metrics(id);
        let names = scrape.series.keys();
        let lags = names.filter(|name| name.starts_with("kvs_raft_peer_lag_entries"));
        let is_leader = scrape.get(r#"kvs_raft_role{role="leader"}"#) > 0.0;
        assert_eq!(scrape.get("kvs_up"), 1.0);
        assert_eq!(scrape.get("kvs_raft_leader_id"), leads as f64);
        assert_eq!(is_leader, id == leads);
        assert_eq!(lags.count(), if id == leads { 2 } else { 0 });
        assert!(scrape.get("kvs_raft_leader_last_contact_seconds") < 10.0);
        assert!(scrape.get("kvs_raft_log_size_bytes") > 0.0);
        assert_eq!(scrape.get("kvs_raft_log_first_index"), 1.0);
    }
}

#[test]
fn monitoring_shows_elections_and_the_loss_of_the_majority() {
    let mut cluster = start_cluster(3, "");
    let port = cluster.port(1);
    assert_eq!(ask(port, &["SET", "key", "value"]), Reply::OK);
    for id in 1..=3 {
        wait_until("the node is healthy", || {
            cluster.page(id, "/healthz") == (200, "ok\n".to_owned())
        });
    }
    let dead = leader(port);
    let alive = [dead % 3 + 1, (dead + 1) % 3 + 1];
    let before = alive.map(|id| cluster.metrics(id));

    cluster.kill(dead);
    let elected = until("both nodes know the new leader", || {
        let [leader, other] = alive.map(|id| cluster.metrics(id).get("kvs_raft_leader_id"));
        (leader == other && leader != 0.0 && leader != dead as f64).then_some(leader as usize)
    });
    let after = alive.map(|id| cluster.metrics(id));
    for (before, after) in before.iter().zip(&after) {
        assert!(after.get("kvs_raft_term") > before.get("kvs_raft_term"));
        let changes = "kvs_leader_changes_total";
        assert!(after.get(changes) > before.get(changes));
    }
    for series in ["kvs_elections_started_total", "kvs_elections_won_total"] {
        let grew = sum(&after, series) - sum(&before, series);
        assert!(grew >= 1.0, "{series} grew by {grew}");
    }
    for id in alive {
        assert_eq!(cluster.page(id, "/healthz"), (200, "ok\n".to_owned()));
    }
    cluster.kill(elected);
    let last = alive.into_iter().find(|&id| id != elected).unwrap();
    // Until the node gives up on the dead leader, it is unhealthy for another reason: its reads get
    // no answer.
    wait_until("the last node reports that it has no leader", || {
        cluster.page(last, "/healthz") == (503, "no leader is known\n".to_owned())
    });
    let alone = cluster.metrics(last);
    assert_eq!(alone.get("kvs_raft_leader_id"), 0.0);
    assert_eq!(alone.get("kvs_up"), 1.0, "the node's thread responds");
    assert_eq!(cluster.page(last, "/livez"), (200, "ok\n".to_owned()));
}

#[test]
fn initial_member_is_unhealthy_until_the_cluster_exists() {
    let mut cluster = prepare_cluster(3, 3);
    cluster.start(1, "");
    let (status, why) = cluster.page(1, "/healthz");
    assert_eq!(status, 503);
    assert!(why.contains("waits for the other initial members"), "{why}");
    assert_eq!(cluster.page(1, "/livez"), (200, "ok\n".to_owned()));
    assert_eq!(cluster.metrics(1).get("kvs_up"), 0.0);
    assert_eq!(cluster.page(1, "/elsewhere").0, 404);
}

#[test]
fn client_reply_suppresses_only_the_chosen_replies() {
    let cluster = start_cluster(1, "");
    client_commands::check_reply_modes(cluster.port(1));
}

#[test]
#[ignore = "slow"]
fn slow_scripts_of_a_closed_connection_are_dropped() {
    let cluster = start_cluster(1, "");
    client_commands::check_scripts_of_closed_connection(cluster.port(1));
}

/// Both programs share the code of these commands. The tests of `kvs-server` check the details.
#[test]
fn operators_can_watch_and_kill_connections() {
    let cluster = start_cluster(1, "--slowlog-log-slower-than=0");
    cluster.ask(1, &["SET", "slow-key", "1"]);
    let slowlog = format!("{:?}", cluster.ask(1, &["SLOWLOG", "GET"]));
    assert!(slowlog.contains("slow-key"), "{slowlog}");

    cluster.play(
        1,
        "
        a1 MONITOR
        a2 SET key 1
        a1 => +...
        a2 CLIENT KILL ID #a1 => :1
        a1 => is closed
        ",
    );
}

#[test]
#[ignore = "needs redis_exporter"]
fn redis_exporter_reads_the_statistics() {
    let cluster = start_cluster(1, "");
    monitoring::check_redis_exporter(cluster.port(1));
}

#[test]
fn wrong_passwords_are_counted_and_logged() {
    let cluster = start_with_password(1);
    client_commands::check_wrong_passwords(cluster.port(1), || cluster.log(1));
}

#[test]
fn sighup_is_ignored_and_sigterm_is_logged() {
    let mut cluster = start_cluster(1, "");
    cluster.ask(1, &["PING"]);
    assert!(cluster.node(1).signal(Signal::HUP));
    cluster.ask(1, &["SET", "key", "value"]);
    cluster.stop(1);
    cluster.wait_for_log(1, "received SIGTERM");
}

#[test]
#[ignore = "needs promtool"]
fn metrics_of_the_dashboard_and_the_alerts_exist() {
    let cluster = start_cluster(1, "");
    let page = until("the node works", || {
        let (_, page) = cluster.page(1, "/metrics");
        page.contains("\nkvs_up 1\n").then_some(page)
    });
    monitoring::check_metrics_page("kvs-node", &page);
}

#[test]
fn metrics_show_the_memory_limit_and_rejected_writes() {
    let cluster = start_cluster(1, "--max-data-size=1mb");
    cluster.ask(1, &["PING"]);
    let metrics: std::net::SocketAddr = cluster.metrics_addr(1).parse().unwrap();
    monitoring::check_full_memory(cluster.port(1), metrics.port());
}
