//! Metrics and health of running nodes, and the commands for operators.

use std::collections::BTreeMap;

use resp::Reply;
use test_support::{
    Place, Process, ask, call, client_commands, connect, http_get, leader, monitoring,
    private_file, until,
};

use crate::support::place;

/// Three nodes, and the ports for their metrics.
struct Watched {
    place: Place,
    nodes: Vec<Option<Process>>,
}

impl Watched {
    fn new(started: usize) -> Self {
        let place = place(6, 3);
        let nodes = (1..=started).map(|id| {
            let addr = format!("--metrics-addr=127.0.0.1:{}", place.port(id + 3));
            Some(place.found_with(id, &[addr]))
        });
        Self {
            nodes: nodes.collect(),
            place,
        }
    }

    fn kill(&mut self, id: usize) {
        self.nodes[id - 1].take().unwrap().kill();
    }

    fn alive(&self) -> Vec<usize> {
        let alive = |&id: &usize| self.nodes[id - 1].is_some();
        (1..=3).filter(alive).collect()
    }

    /// Requests a page, and returns its status and body.
    fn get(&self, id: usize, path: &str) -> (u16, String) {
        until("the node returns the page", || {
            http_get(("127.0.0.1", self.place.port(id + 3)), path).ok()
        })
    }

    fn scrape(&self, id: usize) -> Scrape {
        let (status, page) = self.get(id, "/metrics");
        assert_eq!(status, 200);
        Scrape::parse(&page)
    }

    fn scrapes(&self) -> Vec<Scrape> {
        self.alive().into_iter().map(|id| self.scrape(id)).collect()
    }
}

/// The value of each series. The key is its name with its labels.
struct Scrape(BTreeMap<String, f64>);

impl Scrape {
    /// Parses a page of metrics. Fails if a series comes twice.
    fn parse(page: &str) -> Self {
        let mut series = BTreeMap::new();
        for line in page.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let before = series.insert(name.to_owned(), value.parse().expect(line));
            assert_eq!(before, None, "{name} comes once");
        }
        Self(series)
    }

    fn get(&self, series: &str) -> f64 {
        *self
            .0
            .get(series)
            .unwrap_or_else(|| panic!("the page has no series {series}"))
    }

    fn leads(&self) -> bool {
        self.get(r#"kvs_raft_role{role="leader"}"#) > 0.0
    }

    fn peers(&self) -> usize {
        let lags = self.0.keys();
        lags.filter(|name| name.starts_with("kvs_raft_peer_lag_entries"))
            .count()
    }
}

const WRITES: &str = r#"kvs_requests_total{kind="write",outcome="answered"}"#;

fn sum(scrapes: &[Scrape], series: &str) -> f64 {
    scrapes.iter().map(|scrape| scrape.get(series)).sum()
}

#[test]
fn client_requests_are_counted_by_the_node_that_receives_them() {
    let watched = Watched::new(3);
    let port = watched.place.port(1);
    assert_eq!(ask(port, &["SET", "key", "value"]), Reply::OK);
    let leads = leader(port);
    let before = watched.scrape(1);
    let mut client = connect(port);
    for count in 1..=10 {
        assert_eq!(call(&mut client, &["INCR", "count"]), Reply::Integer(count));
    }
    call(&mut client, &["GET", "count"]);
    call(&mut client, &["READONLY"]);
    call(&mut client, &["GET", "count"]);
    let after = watched.scrape(1);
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
    for (scrape, id) in watched.scrapes().iter().zip(1..) {
        assert_eq!(scrape.get("kvs_up"), 1.0);
        assert_eq!(scrape.get("kvs_raft_leader_id"), leads as f64);
        assert_eq!(scrape.leads(), id == leads);
        assert_eq!(scrape.peers(), if id == leads { 2 } else { 0 });
        assert!(scrape.get("kvs_raft_leader_last_contact_seconds") < 10.0);
        assert!(scrape.get("kvs_raft_log_size_bytes") > 0.0);
        assert_eq!(scrape.get("kvs_raft_log_first_index"), 1.0);
    }
}

#[test]
fn monitoring_shows_elections_and_the_loss_of_the_majority() {
    let mut watched = Watched::new(3);
    let port = watched.place.port(1);
    assert_eq!(ask(port, &["SET", "key", "value"]), Reply::OK);
    for id in 1..=3 {
        until("the node is healthy", || {
            (watched.get(id, "/healthz") == (200, "ok\n".to_owned())).then_some(())
        });
    }
    let dead = leader(port);
    let alive = || (1..=3).filter(move |&id| id != dead);
    let before: Vec<_> = alive().map(|id| watched.scrape(id)).collect();
    watched.kill(dead);
    let elected = until("both nodes know the new leader", || {
        let scrapes = watched.scrapes();
        let leader = scrapes[0].get("kvs_raft_leader_id");
        let agreed = scrapes
            .iter()
            .all(|s| s.get("kvs_raft_leader_id") == leader);
        (agreed && leader != 0.0 && leader != dead as f64).then_some(leader as usize)
    });
    let after = watched.scrapes();
    for (before, after) in before.iter().zip(&after) {
        assert!(after.get("kvs_raft_term") > before.get("kvs_raft_term"));
        let changes = "kvs_leader_changes_total";
        assert!(after.get(changes) > before.get(changes));
    }
    for series in ["kvs_elections_started_total", "kvs_elections_won_total"] {
        let grew = sum(&after, series) - sum(&before, series);
        assert!(grew >= 1.0, "{series} grew by {grew}");
    }
    for id in alive() {
        assert_eq!(watched.get(id, "/healthz"), (200, "ok\n".to_owned()));
    }
    watched.kill(elected);
    let last = watched.alive()[0];
    // Until the node gives up on the dead leader, it is unhealthy for another reason: its reads get
    // no answer.
    until("the last node reports that it has no leader", || {
        (watched.get(last, "/healthz") == (503, "no leader is known\n".to_owned())).then_some(())
    });
    let alone = watched.scrape(last);
    assert_eq!(alone.get("kvs_raft_leader_id"), 0.0);
    assert_eq!(alone.get("kvs_up"), 1.0, "the node's thread responds");
    assert_eq!(watched.get(last, "/livez"), (200, "ok\n".to_owned()));
}

#[test]
fn initial_member_is_unhealthy_until_the_cluster_exists() {
    let watched = Watched::new(1);
    let (status, why) = watched.get(1, "/healthz");
    assert_eq!(status, 503);
    assert!(why.contains("waits for the other initial members"), "{why}");
    assert_eq!(watched.get(1, "/livez"), (200, "ok\n".to_owned()));
    assert_eq!(watched.scrape(1).get("kvs_up"), 0.0);
    assert_eq!(watched.get(1, "/elsewhere").0, 404);
}

#[test]
fn public_metrics_address_must_be_allowed_explicitly() {
    let place = place(1, 1);
    let mut node = place.start_with(1, &["--metrics-addr=0.0.0.0:0".to_owned()]);
    assert_eq!(node.wait().unwrap().code(), Some(2));
    // `--metrics-public` is refused without `--metrics-addr`.
    let mut node = place.start_with(1, &["--metrics-public".to_owned()]);
    assert_eq!(node.wait().unwrap().code(), Some(2));
}

#[test]
fn client_reply_suppresses_only_the_chosen_replies() {
    let place = place(1, 1);
    let _node = place.start(1);
    client_commands::check_reply_modes(place.port(1));
}

#[test]
fn slow_scripts_of_a_closed_connection_are_dropped() {
    let place = place(1, 1);
    let _node = place.start(1);
    client_commands::check_scripts_of_closed_connection(place.port(1));
}

#[test]
fn listed_connection_can_be_killed() {
    let place = place(1, 1);
    let _node = place.start(1);
    client_commands::check_list_and_kill(place.port(1));
}

#[test]
fn slowlog_keeps_the_latest_slow_commands() {
    let place = place(1, 1);
    let _node = place.found_with(1, &["--slowlog-ms=0".into()]);
    client_commands::check_slowlog(place.port(1));
}

#[test]
fn monitor_shows_commands_without_passwords() {
    let place = place(1, 1);
    let _node = place.start(1);
    client_commands::check_monitor(place.port(1));
}

#[test]
fn redis_exporter_reads_the_statistics() {
    let place = place(1, 1);
    let _node = place.start(1);
    monitoring::check_redis_exporter(place.port(1));
}

#[test]
fn wrong_passwords_are_counted_and_logged() {
    let place = place(1, 1);
    let file = place.path().join("password");
    private_file(&file, "s3cret");
    let _node = place.found_with(1, &[format!("--password-file={}", file.display())]);
    let log = || std::fs::read_to_string(place.log(1)).unwrap();
    client_commands::check_wrong_passwords(place.port(1), log);
}

#[test]
fn sighup_is_ignored_and_sigterm_is_logged() {
    let place = place(1, 1);
    let mut node = place.start(1);
    place.ask(1, &["PING"]);
    assert!(node.signal(test_support::Signal::HUP));
    place.ask(1, &["SET", "key", "value"]);
    assert!(node.terminate().unwrap().success());
    place.logs(1, "received SIGTERM");
}

#[test]
fn metrics_of_the_dashboard_and_the_alerts_exist() {
    let place = place(2, 1);
    let addr = place.peer_addr(2);
    let _node = place.found_with(1, &[format!("--metrics-addr={addr}")]);
    let page = until("the node works", || {
        let (_, page) = http_get(&addr, "/metrics").ok()?;
        page.contains("\nkvs_up 1\n").then_some(page)
    });
    monitoring::check_metrics_page("kvs-node", &page);
}
