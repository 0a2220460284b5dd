//! Tests of what an operator sees of the cluster: health, metrics and garbage collection.

use test_support::monitoring::Metrics;
use test_support::{ask, http_get};

use super::imitation::start_with_regions;
use super::*;

const ALERTS: &str = include_str!("../../../../../../packaging/prometheus-alerts.yml");
const SAFE_POINT_AGE: &str = "kvs_store_safe_point_age_seconds";

/// A server with its HTTP endpoints.
struct Monitored {
    _process: Process,
    port: u16,
    metrics_port: u16,
}

impl Monitored {
    fn start(cluster: &TikvCluster, options: &[&str]) -> Self {
        let metrics_port = free_ports(1).start;
        let metrics = format!("--metrics-addr=127.0.0.1:{metrics_port}");
        let (_process, port) = server_with(cluster, &[options, &[&metrics]].concat());
        Self {
            _process,
            port,
            metrics_port,
        }
    }

    /// Waits until the page at `path` has this status, and returns it.
    fn page(&self, path: &str, status: u16) -> String {
        until(&format!("{path} has the status {status}"), || {
            let (found, page) = http_get(("127.0.0.1", self.metrics_port), path).ok()?;
            (found == status).then_some(page)
        })
    }

    /// Waits until the series exists, and its value satisfies `is_expected`.
    fn await_metric(&self, series: &str, is_expected: impl Fn(f64) -> bool) {
        until(series, || {
            let metrics = Metrics::parse(&self.page("/metrics", 200));
            metrics
                .series
                .get(series)
                .copied()
                .filter(|it| is_expected(*it))
        });
    }
}

#[test]
fn server_notices_an_unfinished_copy() {
    let (cluster, _) = start_with_regions(&[]);
    let server = Monitored::start(&cluster, &[]);
    let (_other, other_port) = server_with(&cluster, &[]);
    let read = || call(&mut test_support::connect(server.port), &["GET", "key"]);

    let marker = r#"{"from": "dump.rdb", "is_whole": true}"#;
    ask(other_port, &["SET", "keyproof:copy", marker]);
    until("the copy is noticed", || {
        server.page("/healthz", 503).find("unfinished")
    });
    assert!(matches!(read(), Reply::Error(text) if text.starts_with("LOADING")));

    ask(other_port, &["DEL", "keyproof:copy"]);
    assert_eq!(read(), Reply::Null);
    server.page("/healthz", 200);
}

#[test]
fn server_is_unhealthy_while_the_cluster_is_silent() {
    let (mut cluster, _) = start_with_regions(&[]);
    let server = Monitored::start(&cluster, &["--store-timeout=1"]);
    server.page("/healthz", 200);

    cluster.nodes.kill(1);
    assert!(server.page("/healthz", 503).contains("no answer from"));
    server.page("/livez", 200);
    server.await_metric("kvs_store_up", |up| up == 0.0);

    let reply = call(&mut connect(server.port), &["SET", "k", "v"]);
    assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    server.await_metric("kvs_store_failed_transactions_total", |count| count >= 1.0);

    cluster.run(1);
    server.page("/healthz", 200);
}

#[test]
fn every_server_can_collect_garbage_and_shows_the_safe_point() {
    let (cluster, _) = start_with_regions(&[]);
    let watcher = Monitored::start(&cluster, &[]);
    watcher.await_metric(SAFE_POINT_AGE, |seconds| seconds > 3600.0);

    let collectors = [(); 2].map(|()| Monitored::start(&cluster, &["--store-gc"]));
    for server in collectors.iter().chain([&watcher]) {
        server.await_metric(SAFE_POINT_AGE, |seconds| (600.0..3600.0).contains(&seconds));
    }

    let page = watcher.page("/metrics", 200);
    let words = ALERTS.split(|character: char| !character.is_alphanumeric() && character != '_');
    for name in words.filter(|word| word.starts_with("kvs_store_")) {
        assert!(page.contains(&format!("# TYPE {name} ")), "{name}");
    }
}

#[test]
fn limits_on_the_data_are_rejected() {
    let (cluster, _) = start_with_regions(&[]);
    let (_server, port) = server(&cluster);
    for name in ["maxmemory", "max-data-size"] {
        let reply = call(&mut connect(port), &["CONFIG", "SET", name, "1mb"]);
        assert!(matches!(reply, Reply::Error(_)), "{name}: {reply:?}");
    }
}
