//! Runs each collection command at two sizes, and compares the growth of its work with the order in
//! `tests/costs.txt`. The work is counted in records and bytes, so the result needs no clock.

use std::collections::BTreeSet;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Engine, MemoryEngine};

use super::{Command, SYNTAX, execute};
use crate::types::visits;
use crate::{Context, LocalState, keyspace};

const CASES: &str = include_str!("../../tests/costs.txt");
const GROUPS: [&str; 6] = ["hash", "list", "set", "sorted-set", "stream", "geo"];
const SMALL: usize = 1000;
const FACTOR: usize = 8;

/// The work of one command.
#[derive(Debug)]
struct Work {
    visited_records: usize,
    written_bytes: usize,
}

/// One collection of each type, as `costs.txt` describes them.
struct Sample {
    data: MemoryEngine,
    len: usize,
}

impl Sample {
    fn new(len: usize) -> Self {
        let data = MemoryEngine::new();
        let sample = Self { data, len };
        let write = |line: &str| sample.data.write(&sample.effects(line)).unwrap();

        let all = |text: &str| String::from_iter((1..=len).map(|number| numbered(text, number)));
        write(&format!("HSET h{}", all(" # #")));
        write(&format!("RPUSH l{}", all(" #")));
        write(&format!("SADD s{}", all(" #")));
        write(&format!("ZADD z{}", all(" # #")));
        write(&format!("ZADD e{}", all(" 0 #")));
        write(&format!("ZADD w{}", all(" 0 {long}#")));
        write(&format!("GEOADD g{}", all(" #e-2 0 #")));
        write("SADD t 1 2 3");

        for id in 1..=len {
            write(&numbered("XADD x # job #", id));
        }
        write("XGROUP CREATE x g 0");
        write("XREADGROUP GROUP g c COUNT {half} STREAMS x >");
        sample
    }

    fn measure(&self, line: &str) -> Work {
        visits::take();
        let batch = self.effects(line);
        Work {
            visited_records: visits::take(),
            written_bytes: batch.ops().iter().map(keyspace::op_bytes).sum(),
        }
    }

    /// Returns the changes of a line of `costs.txt`, which must not fail.
    fn effects(&self, line: &str) -> Batch {
        let mut text = line.replace("{half}", &(self.len / 2).to_string());
        text = text.replace("{last}", &self.len.to_string());
        text = text.replace("{long}", &"x".repeat(300));
        if let Some((start, repeated)) = text.split_once("{many:") {
            let elements = (1..=self.len).step_by(2);
            let many = elements.map(|number| numbered(repeated.trim_end_matches('}'), number));
            text = start.to_owned() + &String::from_iter(many);
        }
        let args = Vec::from_iter(text.split(' ').map(|word| Bytes::from(word.to_owned())));

        let local = LocalState::default();
        let context = Context::unlimited(&self.data, &local);
        let mut batch = Batch::new();
        let reply = execute(&Command::parse(&args).unwrap(), &context, &mut batch).unwrap();
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        batch
    }
}

fn numbered(text: &str, number: usize) -> String {
    text.replace('#', &number.to_string())
}

/// Returns the order of the time, the order of the changes, and the command of each case.
fn cases() -> impl Iterator<Item = [&'static str; 3]> {
    let lines = CASES
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| Vec::from_iter(line.splitn(3, ' ')).try_into().unwrap())
}

/// Returns true if work that grows from `small` to `large` has this `order`. A factor of 2 allows
/// for a logarithm, and `constant` for pages that are not equally full.
fn has_order(order: &str, small: usize, large: usize, constant: usize) -> bool {
    let growth = if order == "N" { FACTOR } else { 1 };
    large <= 2 * growth * small + constant
}

#[test]
fn each_collection_command_has_a_case() {
    let tested = BTreeSet::from_iter(cases().filter_map(|[_, _, line]| line.split(' ').next()));
    for command in SYNTAX
        .iter()
        .filter(|command| GROUPS.contains(&command.group))
    {
        assert!(
            tested.contains(command.name),
            "add {} to costs.txt",
            command.name
        );
    }
}

#[test]
fn work_has_the_documented_order() {
    let small_sample = Sample::new(SMALL);
    let large_sample = Sample::new(FACTOR * SMALL);

    let mut failures = Vec::new();
    for [time, changes, line] in cases() {
        let small = small_sample.measure(line);
        let large = large_sample.measure(line);

        if !has_order(time, small.visited_records, large.visited_records, 10)
            || !has_order(changes, small.written_bytes, large.written_bytes, 4096)
        {
            failures.push(format!("{line}: from {small:?} to {large:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
