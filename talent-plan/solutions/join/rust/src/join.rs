//! A parallel hash join.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use crate::Table;

/// Returns the sum of the left table's first column over all matching pairs of rows.
pub fn join(left: &Table, right: &Table) -> u64 {
    let matches = build(right);

    let threads = thread::available_parallelism().map_or(1, usize::from);
    let total = AtomicU64::new(0);
    thread::scope(|scope| {
        for part in split(&left.text, threads) {
            scope.spawn(|| {
                let sum = probe(part, &left.columns, &matches);
                total.fetch_add(sum, Ordering::Relaxed);
            });
        }
    });
    total.into_inner()
}

/// Returns the number of rows for each key. The sum needs nothing else from the right table.
fn build(right: &Table) -> HashMap<String, u64> {
    let mut matches = HashMap::new();
    for_each_row(&right.text, &right.columns, &mut |key, _| {
        *matches.entry(key.to_owned()).or_default() += 1;
    });
    matches
}

/// Returns the sum for a part of the left table. It only reads the hash table, so it needs no lock.
fn probe(text: &str, columns: &[usize], matches: &HashMap<String, u64>) -> u64 {
    let mut sum = 0;
    for_each_row(text, columns, &mut |key, first| {
        let first: u64 = first.parse().expect("each field is a number");
        sum += first * matches.get(key).unwrap_or(&0);
    });
    sum
}

/// Calls `visit` with the key and the first field of each row.
fn for_each_row(text: &str, columns: &[usize], visit: &mut dyn FnMut(&str, &str)) {
    let mut fields = Vec::new();
    let mut key = String::new();
    for line in text.lines() {
        fields.clear();
        fields.extend(line.split(','));

        key.clear();
        for &column in columns {
            key.push_str(fields[column]);
            // Without the comma, the fields 1 and 23 would give the same key as 12 and 3.
            key.push(',');
        }

        visit(&key, fields[0]);
    }
}

/// Cuts the text between lines, into `count` parts of similar size.
fn split(mut text: &str, count: usize) -> Vec<&str> {
    let mut parts = Vec::new();
    for remaining in (1..=count).rev() {
        let size = text.len() / remaining;
        let end = text[size..]
            .find('\n')
            .map_or(text.len(), |at| size + at + 1);
        parts.push(&text[..end]);
        text = &text[end..];
    }
    parts
}
