//! Checks with the tools of Prometheus, which both servers must pass. Each function panics if its
//! check fails.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};

use resp::Reply;

use crate::administration::play;
use crate::{Process, ask, free_addrs, http_get, root, stderr, until};

/// The name of redis_exporter in Debian.
const EXPORTER: &str = "prometheus-redis-exporter";

/// The values on a page of metrics.
#[derive(Debug)]
pub struct Metrics {
    /// The value of each series. The key is its name with its labels.
    pub series: BTreeMap<String, f64>,
}

impl Metrics {
    /// Returns the value of a series, which must exist.
    pub fn get(&self, series: &str) -> f64 {
        *self.series.get(series).expect(series)
    }

    /// Returns the number of requests of TiKV clients with this kind and outcome.
    pub fn tikv_requests(&self, kind: &str, outcome: &str) -> f64 {
        let labels = format!(r#"protocol="tikv",kind="{kind}",outcome="{outcome}""#);
        self.get(&format!("kvs_requests_total{{{labels}}}"))
    }

    /// Parses a page in the text format of Prometheus.
    pub fn parse(page: &str) -> Self {
        let mut series = BTreeMap::new();
        for line in page.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').expect(line);
            let earlier = series.insert(name.to_owned(), value.parse().expect(line));
            assert_eq!(earlier, None, "{name} comes twice");
        }
        Self { series }
    }
}

/// Checks the values that redis_exporter reads from a new server on this port.
pub fn check_redis_exporter(port: u16) {
    crate::require(EXPORTER);
    ask(port, &["MSET", "a", "1", "b", "2"]);
    ask(port, &["EXPIRE", "a", "1000"]);
    ask(port, &["MGET", "a", "b", "missing"]);
    let [addr, _] = free_addrs(1)[0];
    let mut command = Command::new(EXPORTER);
    command
        .arg(format!("--redis.addr=127.0.0.1:{port}"))
        .arg(format!("--web.listen-address={addr}"))
        .arg("--export-client-list")
        .stderr(Stdio::null());
    let _exporter = Process::start(command).expect("the exporter is installed");
    let (_, page) = until("the exporter answers", || http_get(addr, "/metrics").ok());
    for start in [
        "redis_up 1\n",
        "redis_exporter_last_scrape_error{err=\"\"} 0\n",
        "redis_db_keys{db=\"db0\"} 2\n",
        "redis_db_keys_expiring{db=\"db0\"} 1\n",
        "redis_db_keys{db=\"db15\"} 0\n",
        "redis_keyspace_hits_total 2\n",
        "redis_keyspace_misses_total 1\n",
        "redis_evicted_keys_total 0\n",
        "redis_commands_total{cmd=\"mget\"} ",
        "redis_config_maxclients ",
        "redis_connected_client",
        "redis_cpu_user_seconds_total ",
        "redis_memory_used_peak_bytes ",
        "redis_slowlog_length ",
    ] {
        assert!(
            page.contains(&format!("\n{start}")),
            "{start} is not in {page}"
        );
    }
    assert!(
        page.contains("name=\"redis_exporter\""),
        "the list of clients is not in {page}"
    );
}

/// Fills a new server that has `--max-data-size 1mb`, and checks that its metrics show the
/// approaching limit and the rejections, and that a consumer makes room again.
pub fn check_full_memory(port: u16, metrics_port: u16) {
    let scrape = || {
        let (_, page) = http_get(("127.0.0.1", metrics_port), "/metrics").expect("it answers");
        Metrics::parse(&page)
    };
    let rejected = || scrape().get(r#"kvs_writes_rejected_total{reason="memory"}"#);
    let job = "x".repeat(100_000);
    let push = || ask(port, &["RPUSH", "jobs", &job]);

    (1..=9).for_each(|length| assert_eq!(push(), Reply::Integer(length)));
    until("the data is charged", || {
        let series = scrape().series;
        let share = series.get("kvs_data_size_bytes")? / series.get("kvs_data_size_limit_bytes")?;
        (0.8..1.0).contains(&share).then_some(())
    });
    assert_eq!(rejected(), 0.0);

    (10..=11).for_each(|length| assert_eq!(push(), Reply::Integer(length)));
    play(
        [port; 2],
        "
        0 RPUSH jobs job => OOM
        0 EVAL redis.call('RPUSH','jobs','job') 0 => OOM
        0 MULTI
        0 RPUSH jobs job => QUEUED
        0 EXEC => OOM
        ",
    );
    assert_eq!(rejected(), 3.0);

    ask(port, &["LPOP", "jobs"]);
    assert_eq!(push(), Reply::Integer(11));
}

/// Checks that the `page` of `program` has every metric that the dashboard and the alert rules use
/// for it, and that promtool accepts the page.
pub fn check_metrics_page(program: &str, page: &str) {
    for file in ["grafana-dashboard.json", "prometheus-alerts.yml"] {
        let text = fs::read_to_string(root().join("packaging").join(file)).expect(file);
        // Each file has a part for both servers, and then parts such as "Only kvs-node".
        let parts: Vec<_> = text.split("Only ").collect();
        let own = parts
            .iter()
            .find(|part| part.starts_with(program))
            .expect(file);
        let used = [parts[0], own].concat();
        let words = used.split(|character: char| !character.is_alphanumeric() && character != '_');
        for name in words.filter(|word| word.starts_with("kvs_")) {
            let declaration = match name.strip_suffix("_bucket") {
                Some(name) => format!("# TYPE {name} histogram"),
                None => format!("# TYPE {name} "),
            };
            assert!(
                page.contains(&declaration),
                "{file} uses {name}, but {program} does not have it"
            );
        }
    }
    promtool(&["check", "metrics"], page);
}

/// Runs promtool with `input` as its standard input, and checks that it succeeds.
pub fn promtool(args: &[&str], input: &str) {
    crate::require("promtool");
    let output = tempfile::NamedTempFile::new().and_then(|file| {
        fs::write(&file, input)?;
        Command::new("promtool")
            .args(args)
            .stdin(file.reopen()?)
            .output()
    });
    let output = output.expect("promtool is installed");
    assert!(output.status.success(), "{}", stderr(&output));
}
