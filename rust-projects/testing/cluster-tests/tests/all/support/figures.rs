//! Reads the metrics that a node publishes at `/metrics`.

use std::collections::BTreeMap;

use test_support::http_get;

use super::Cluster;

/// The value of each metric. The key contains the metric's name and labels.
pub(crate) struct Figures(BTreeMap<String, f64>);

impl Figures {
    /// Requests the current metrics of a node.
    pub(crate) fn of(cluster: &Cluster, id: usize) -> Self {
        let (status, page) = http_get(cluster.metrics_addr(id), "/metrics").unwrap();
        assert_eq!(status, 200, "{page}");
        let series = page.lines().filter(|line| !line.starts_with('#'));
        let series = series.map(|line| {
            let (name, value) = line.rsplit_once(' ').unwrap();
            (name.to_owned(), value.parse().unwrap())
        });
        Self(series.collect())
    }

    pub(crate) fn get(&self, series: &str) -> f64 {
        let value = self.0.get(series);
        *value.unwrap_or_else(|| panic!("{series} is there"))
    }

    /// Returns the number of requests of this kind that ended with this outcome.
    pub(crate) fn requests(&self, kind: &str, outcome: &str) -> f64 {
        self.get(&format!(
            "kvs_requests_total{{protocol=\"tikv\",kind=\"{kind}\",outcome=\"{outcome}\"}}"
        ))
    }
}
