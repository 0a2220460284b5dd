//! A writer for [Prometheus' text format](https://prometheus.io/docs/instrumenting/exposition_formats/), version 0.0.4.
//!
//! ```text
//!   # HELP kvs_snapshots_sent_total Snapshots sent to peers, by outcome.
//!   # TYPE kvs_snapshots_sent_total counter
//!   kvs_snapshots_sent_total{outcome="delivered"} 3
//! ```

use std::fmt::{self, Display, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The HTTP content type of the page with the metrics.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Name and value of each label of a series.
pub type Labels<'a> = &'a [(&'static str, &'a str)];

/// Upper bounds of the histogram buckets, in seconds: from a fast disk's sync to a client's
/// timeout.
pub const BOUNDS: [f64; 14] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0,
];

/// A value that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Increases the value by `more`.
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A histogram of durations.
#[derive(Debug, Default)]
pub struct Durations {
    counts: [Counter; BOUNDS.len() + 1],
    sum_ns: Counter,
}

impl Durations {
    /// Counts one duration.
    pub fn observe(&self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        let bucket = BOUNDS.partition_point(|&bound| bound < seconds);
        self.counts[bucket].add(1);
        self.sum_ns
            .add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Returns the number of durations in each bucket. The last bucket counts the durations above
    /// all [`BOUNDS`].
    pub fn counts(&self) -> Vec<u64> {
        self.counts.iter().map(Counter::get).collect()
    }

    /// Returns the sum of all durations in seconds.
    pub fn sum_seconds(&self) -> f64 {
        Duration::from_nanos(self.sum_ns.get()).as_secs_f64()
    }
}

/// Adds metrics that have a single value. Each line has the kind, the name, the help text and the
/// value of a metric.
#[macro_export]
macro_rules! values {
    ($page:ident; $($kind:ident $name:literal $help:literal = $value:expr;)*) => {
        $($page.$kind($name, $help).series(&[], $value);)*
    };
}

/// A page of metrics that is being written.
#[derive(Default)]
pub struct Page(String);

/// A metric whose series are being written.
pub struct Family<'a> {
    page: &'a mut String,
    name: &'static str,
}

impl Page {
    /// Begins a counter: a value that only increases while the process runs. Its name must end with
    /// `_total`.
    pub fn counter(&mut self, name: &'static str, help: &str) -> Family<'_> {
        self.family(name, "counter", help)
    }

    /// Begins a gauge: a value that can increase and decrease.
    pub fn gauge(&mut self, name: &'static str, help: &str) -> Family<'_> {
        self.family(name, "gauge", help)
    }

    /// Begins a histogram.
    pub fn histogram(&mut self, name: &'static str, help: &str) -> Family<'_> {
        self.family(name, "histogram", help)
    }

    fn family(&mut self, name: &'static str, kind: &str, help: &str) -> Family<'_> {
        let page = &mut self.0;
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        append(
            page,
            format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"),
        );
        Family { page, name }
    }

    /// Returns the finished page.
    pub fn into_text(self) -> String {
        self.0
    }
}

impl Family<'_> {
    /// Adds the value for one combination of labels.
    pub fn series(self, labels: Labels<'_>, value: impl Display) -> Self {
        line(self.page, self.name, "", labels, None, &value);
        self
    }

    /// Adds a histogram: the count of each bucket, the sum of the durations in seconds, and the
    /// total count. The count of a bucket includes all lower buckets.
    pub fn durations(self, labels: Labels<'_>, of: &Durations) -> Self {
        let (page, name) = (&mut *self.page, self.name);
        let mut count = 0;
        let bounds = BOUNDS.iter().map(ToString::to_string);
        for (bound, within) in bounds.chain(["+Inf".to_owned()]).zip(of.counts()) {
            count += within;
            line(page, name, "_bucket", labels, Some(&bound), &count);
        }
        line(page, name, "_sum", labels, None, &of.sum_seconds());
        line(page, name, "_count", labels, None, &count);
        self
    }
}

fn line(
    page: &mut String,
    name: &str,
    suffix: &str,
    labels: Labels<'_>,
    bound: Option<&str>,
    value: &dyn Display,
) {
    append(page, format_args!("{name}{suffix}"));
    let bound = bound.map(|bound| ("le", bound));
    let mut separator = '{';
    for (label, value) in labels.iter().copied().chain(bound) {
        append(
            page,
            format_args!("{separator}{label}=\"{}\"", escaped(value)),
        );
        separator = ',';
    }
    let end = if separator == ',' { "}" } else { "" };
    append(page, format_args!("{end} {value}\n"));
}

fn escaped(value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"");
    value.replace('\n', "\\n")
}

fn append(page: &mut String, what: fmt::Arguments<'_>) {
    page.write_fmt(what)
        .expect("writing to a string never fails");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_has_help_and_type_before_its_series() {
        let mut page = Page::default();
        page.gauge("kvs_term", "Term.").series(&[], 7);
        page.counter("kvs_x_total", "Two\nlines, one \\.")
            .series(&[("kind", "read"), ("outcome", "a \"b\"\\\n")], 1)
            .series(&[("kind", "write")], 2.5);
        let expected = r#"# HELP kvs_term Term.
# TYPE kvs_term gauge
kvs_term 7
# HELP kvs_x_total Two\nlines, one \\.
# TYPE kvs_x_total counter
kvs_x_total{kind="read",outcome="a \"b\"\\\n"} 1
kvs_x_total{kind="write"} 2.5
"#;
        assert_eq!(page.into_text(), expected);
    }

    #[test]
    fn histogram_buckets_are_cumulative() {
        let durations = Durations::default();
        for millis in [1, 0, 2000, 1, 6000] {
            durations.observe(Duration::from_millis(millis));
        }
        let mut page = Page::default();
        page.histogram("kvs_s", "Seconds.")
            .durations(&[("kind", "read")], &durations);
        let page = page.into_text();
        for line in [
            r#"kvs_s_bucket{kind="read",le="0.0001"} 1"#,
            r#"kvs_s_bucket{kind="read",le="0.001"} 3"#,
            r#"kvs_s_bucket{kind="read",le="1"} 3"#,
            r#"kvs_s_bucket{kind="read",le="5"} 4"#,
            r#"kvs_s_bucket{kind="read",le="+Inf"} 5"#,
            r#"kvs_s_sum{kind="read"} 8.002"#,
            r#"kvs_s_count{kind="read"} 5"#,
        ] {
            assert!(page.contains(&format!("\n{line}\n")), "{line}: {page}");
        }
    }
}
