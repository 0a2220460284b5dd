//! Runs each data command at two sizes, and compares the growth of its work with the order in
//! `tests/costs.txt`. The work is counted in records and bytes, so the result needs no clock.

use std::collections::BTreeSet;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Engine, Overlay, Reader};
use test_support::costs::{Order, Scenarios, expand};

use super::{COMMANDS, Command, execute};
use crate::types::visits::{self, Visited};
use crate::{CommandKind, Context, LocalState, keyspace};

/// The commands that use no keys, and DELEX, which Valkey lacks.
const WITHOUT_CASE: [&str; 8] = [
    "DELEX", "ECHO", "FUNCTION", "PING", "PUBLISH", "SCRIPT", "SPUBLISH", "TIME",
];
/// The last member decides whether ZLEXCOUNT must search, so neither size may begin with a 1.
const SMALL: usize = 900;
const FACTOR: usize = 8;

/// The work of one case.
#[derive(Debug)]
struct Work {
    visited_records: usize,
    written_bytes: usize,
}

/// The keys of `costs.txt`, each with `len` elements.
struct Sample {
    engine: Visited,
    len: usize,
}

impl Sample {
    fn new(scenarios: &Scenarios, len: usize, counts_fast: bool) -> Self {
        let engine = Visited::new(counts_fast);
        for key in &scenarios.keys {
            for command in expand(&key.creation, len, 0) {
                engine.data.write(&effects(&engine, command)).unwrap();
            }
        }
        Self { engine, len }
    }

    /// Executes the commands of `line` as a transaction or a script does, and discards the changes.
    fn measure(&self, line: &str) -> Work {
        let mut overlay = Overlay::new(&self.engine);
        let mut written_bytes = 0;

        visits::take();
        for command in expand(line, self.len, 0) {
            let batch = effects(&overlay, command);
            written_bytes += batch.ops().iter().map(keyspace::op_bytes).sum::<usize>();
            overlay.apply(batch.ops());
        }
        Work {
            visited_records: visits::take(),
            written_bytes,
        }
    }
}

/// Returns the changes of `command`, which must not fail.
fn effects(reader: &dyn Reader, command: Vec<String>) -> Batch {
    let args = Vec::from_iter(command.into_iter().map(Bytes::from));
    let local = LocalState::default();
    let context = Context::unlimited(reader, &local);
    let mut batch = Batch::new();
    let reply = execute(&Command::parse(&args).unwrap(), &context, &mut batch).unwrap();
    assert!(
        !matches!(reply, Reply::Error(_)),
        "{:?}: {reply:?}",
        args[0]
    );
    batch
}

/// Returns true if work that grows from `small` to `large` has this `order`. A factor of 2 allows
/// for a logarithm, and `constant` for pages that are not equally full.
fn has_order(order: Order, small: usize, large: usize, constant: usize) -> bool {
    match order {
        Order::Zero => large == 0,
        Order::Constant => large <= 2 * small + constant,
        Order::Linear => large <= 2 * FACTOR * small + constant,
    }
}

#[test]
fn each_data_command_has_a_case() {
    let cases = Scenarios::read().cases;
    let commands = cases.iter().flat_map(|case| expand(&case.command, 2, 0));
    let tested = BTreeSet::from_iter(commands.map(|mut args| args.remove(0)));

    for spec in COMMANDS {
        let name = spec.name;
        let needs_case = spec.kind != CommandKind::Connection && !WITHOUT_CASE.contains(&name);
        assert!(
            !needs_case || tested.contains(name),
            "add {name} to costs.txt"
        );
    }
}

#[test]
fn work_has_the_documented_order() {
    check_orders(false);
}

#[test]
fn work_has_the_documented_order_with_fast_counts() {
    check_orders(true);
}

fn check_orders(counts_fast: bool) {
    let scenarios = Scenarios::read();
    let small_sample = Sample::new(&scenarios, SMALL, counts_fast);
    let large_sample = Sample::new(&scenarios, FACTOR * SMALL, counts_fast);

    let mut failures = Vec::new();
    for case in scenarios
        .cases
        .iter()
        .filter(|case| !case.is_benchmark_only)
    {
        let line = &case.command;
        let small = small_sample.measure(line);
        let large = large_sample.measure(line);

        if !has_order(case.time, small.visited_records, large.visited_records, 10)
            || !has_order(case.changes, small.written_bytes, large.written_bytes, 4096)
        {
            failures.push(format!("{line}: from {small:?} to {large:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
