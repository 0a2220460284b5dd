//! Raft with batches of 1 and 64 commands: replication among three cores without network or disk,
//! and a synced append to the log on disk.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use criterion::{Bencher, BenchmarkId, Criterion, Throughput};
use raft::{Config, Configuration, Core, Entry, Input, LogId, NodeId, Payload, Start, Time, Write};
use raft_log::{Options, RaftLog};
use storage::file::RealFs;

const COMMAND: &[u8] = &[b'x'; 100];
const LEADER: NodeId = 1;

fn main() {
    let criterion = &mut Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .configure_from_args();

    for batch in [1, 64] {
        criterion
            .benchmark_group("raft")
            .throughput(Throughput::Elements(batch as u64))
            .bench_with_input(BenchmarkId::new("replicate", batch), &batch, replicate)
            .bench_with_input(BenchmarkId::new("append", batch), &batch, append);
    }
    criterion.final_summary();
}

fn replicate(bencher: &mut Bencher<'_>, &batch: &usize) {
    let ids = [LEADER, 2, 3];
    let start = Start {
        configuration: Configuration::from_voters(ids),
        ..Start::default()
    };
    let mut cores = ids.map(|id| Core::new(Config::new(id), start.clone(), Time::ZERO, id));
    deliver(&mut cores, LEADER, Input::Campaign);

    bencher.iter(|| {
        let last = cores[0].committed() + batch as u64;
        let commands = vec![Bytes::from_static(COMMAND); batch];
        deliver(&mut cores, LEADER, Input::Propose(commands));
        assert_eq!(cores[0].committed(), last);
        assert!(cores.iter().all(|core| core.durable() == last));

        // Without compaction, the logs would fill the memory.
        for id in ids {
            deliver(&mut cores, id, Input::Compact(last));
        }
    });
}

/// Passes `input` to a core, and then delivers all resulting messages. Writes are durable at once.
fn deliver(cores: &mut [Core], id: NodeId, input: Input) {
    let mut inputs = VecDeque::from([(id, input)]);
    while let Some((id, input)) = inputs.pop_front() {
        let outputs = cores[id as usize - 1].step(Time::ZERO, input);
        if let Some(write) = outputs.write {
            inputs.push_back((id, Input::Persisted(write.number)));
        }
        for message in outputs.messages {
            inputs.push_back((message.envelope.to, Input::Message(message.envelope)));
        }
    }
}

fn append(bencher: &mut Bencher<'_>, &batch: &usize) {
    // `/tmp` may be in memory, where a sync takes no time.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let open = || RaftLog::open(Arc::new(RealFs), directory.path(), Options::default()).unwrap();
    let (mut log, _) = open();
    let entry = |index| Entry {
        id: LogId { term: 1, index },
        payload: Payload::Command(Bytes::from_static(COMMAND)),
    };

    let mut count = 0;
    bencher.iter(|| {
        let write = Write {
            entries: (count as u64 + 1..).take(batch).map(entry).collect(),
            ..Write::default()
        };
        log.append(&[write]).unwrap();
        log.sync().unwrap();
        count += batch;
    });

    drop(log);
    let (_, recovered) = open();
    assert_eq!(recovered.entries.len(), count);
}
