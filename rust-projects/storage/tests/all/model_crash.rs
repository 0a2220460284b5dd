//! The model test on a disk that fails: batches, submits and compaction, with clean reopens, killed
//! processes, power cuts and failed syncs in any order. After each of these, the log engine
//! contains exactly the changes up to one of the attempted batches, including all batches that it
//! had promised to keep. Snapshots do not change.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation, Tearing};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Durability, Engine, Error, KeyRange, Op, Reader, Snapshots, SyncPolicy};

use crate::support::{self, Map, apply, content, open_with};

/// Maximum number of open snapshots.
const SNAPSHOTS: usize = 3;

#[derive(Debug, Clone)]
enum Step {
    Write(Vec<Op>),
    Submit(Vec<Op>),
    Sync,
    /// Runs compaction and other background work.
    Maintain,
    /// Replaces or drops one of the open snapshots.
    Snapshot {
        slot: usize,
        opens: bool,
    },
    Reopen,
    /// The process is killed; the page cache survives.
    Kill,
    PowerCut(CrashMode, Tearing),
    /// A sync fails while these changes are written. Then the power is cut, or only the process
    /// ends.
    FailedSync(Vec<Op>, Fault, Option<CrashMode>),
}

fn key() -> impl Strategy<Value = Bytes> {
    (0..12_u8).prop_map(|number| Bytes::from(vec![b'k', number]))
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let value = (any::<u8>(), 0..700_usize).prop_map(|(byte, len)| Bytes::from(vec![byte; len]));
    let op = prop_oneof![
        6 => (key(), value).prop_map(|(key, value)| Op::Put { key, value }),
        2 => key().prop_map(|key| Op::Delete { key }),
        1 => (key(), key()).prop_map(|(start, end)| Op::DeleteRange {
            range: KeyRange::half_open(start, end),
        }),
    ];
    vec(op, 1..5)
}

fn crash_mode() -> impl Strategy<Value = CrashMode> {
    prop_oneof![
        1 => Just(CrashMode::LoseAll),
        1 => Just(CrashMode::KeepAll),
        6 => any::<u64>().prop_map(CrashMode::Random),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let tearing = prop::sample::select(vec![Tearing::Page, Tearing::Sector, Tearing::Byte]);
    let fault = prop::sample::select(vec![Fault::Io, Fault::IoLosingData]);
    prop_oneof![
        12 => ops().prop_map(Step::Write),
        6 => ops().prop_map(Step::Submit),
        2 => Just(Step::Sync),
        3 => Just(Step::Maintain),
        3 => (0..SNAPSHOTS, any::<bool>()).prop_map(|(slot, opens)| Step::Snapshot { slot, opens }),
        1 => Just(Step::Reopen),
        1 => Just(Step::Kill),
        2 => (crash_mode(), tearing).prop_map(|(mode, tearing)| Step::PowerCut(mode, tearing)),
        2 => (ops(), fault, prop::option::of(crash_mode()))
            .prop_map(|(ops, fault, mode)| Step::FailedSync(ops, fault, mode)),
    ]
}

fn open(disk: &FaultFs, sync: SyncPolicy) -> LogEngine {
    let options = Options {
        sync,
        segment_bytes: 4096,
        reserve_bytes: 4096,
        ..support::options(disk)
    };
    open_with(options).unwrap()
}

struct Run {
    disk: FaultFs,
    engine: Option<LogEngine>,
    policy: SyncPolicy,
    /// The state after each attempted batch, without those that turned out to be lost.
    states: Vec<Map>,
    /// The engine's position when it was last opened, and the index of its state at that time.
    opened_at: (u64, usize),
    /// Index of the last state that must survive a power cut.
    durable: usize,
    /// The open snapshots, each with the index of its state.
    snapshots: [Option<(Box<dyn Reader + Send + Sync>, usize)>; SNAPSHOTS],
}

impl Run {
    fn new(policy: SyncPolicy) -> Self {
        let disk = FaultFs::new();
        Self {
            engine: Some(open(&disk, policy)),
            disk,
            policy,
            states: vec![Map::new()],
            opened_at: (0, 0),
            durable: 0,
            snapshots: Default::default(),
        }
    }

    fn engine(&self) -> &LogEngine {
        self.engine.as_ref().unwrap()
    }

    /// Records the state that `ops` would lead to, and returns them as a batch.
    fn try_batch(&mut self, ops: Vec<Op>) -> Batch {
        let mut state = self.states.last().unwrap().clone();
        apply(&mut state, &ops);
        self.states.push(state);
        ops.into_iter().collect()
    }

    /// Removes the last states if their batches changed nothing, such as the deletion of a missing
    /// key. The engine gives such a batch no sequence number.
    fn forget_without_effect(&mut self) {
        let applied = self.index(self.engine().applied());
        if applied + 1 < self.states.len() {
            let state = self.states.pop();
            assert_eq!(state.as_ref(), self.states.last());
        }
        assert_eq!(applied + 1, self.states.len());
    }

    /// Converts a position of the engine to an index into `states`.
    fn index(&self, position: u64) -> usize {
        let (opened, index) = self.opened_at;
        index + (position - opened) as usize
    }

    fn acknowledged(&self) -> usize {
        self.index(self.engine().acknowledged())
    }

    /// Returns the index of the last state that must survive a power cut now.
    fn promised(&self) -> usize {
        match self.policy {
            SyncPolicy::Always => self.acknowledged().max(self.durable),
            _ => self.durable,
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Write(ops) => {
                let batch = self.try_batch(ops);
                self.engine().write(&batch).unwrap();
                self.forget_without_effect();
                assert_eq!(content(self.engine()), *self.states.last().unwrap());
            }
            Step::Submit(ops) => {
                let batch = self.try_batch(ops);
                self.engine().submit(&batch).unwrap();
                self.forget_without_effect();
                let latest = content(self.engine().latest());
                assert_eq!(latest, *self.states.last().unwrap());
                // The engine itself shows only acknowledged batches.
                let seen = content(self.engine());
                assert_eq!(seen, self.states[self.acknowledged()]);
            }
            Step::Sync => self.durable = self.index(self.engine().sync().unwrap()),
            Step::Maintain => {
                self.engine().maintain().unwrap();
                for (snapshot, state) in self.snapshots.iter().flatten() {
                    assert_eq!(content(&**snapshot), self.states[*state]);
                }
            }
            Step::Snapshot { slot, opens } => {
                let snapshot = || (self.engine().snapshot().unwrap(), self.acknowledged());
                self.snapshots[slot] = opens.then(snapshot);
            }
            Step::Reopen => {
                self.engine.take().unwrap().close().unwrap();
                self.durable = self.states.len() - 1;
                self.restart(self.disk.fork(), self.durable);
            }
            Step::Kill => self.kill(),
            Step::PowerCut(mode, tearing) => self.cut_power(mode, tearing),
            Step::FailedSync(ops, fault, mode) => self.fail_sync(ops, fault, mode),
        }
    }

    fn kill(&mut self) {
        let acknowledged = self.acknowledged();
        self.restart(self.disk.fork(), acknowledged);
    }

    fn cut_power(&mut self, mode: CrashMode, tearing: Tearing) {
        let promised = self.promised();
        self.restart(self.disk.crash_torn(mode, tearing), promised);
        // Everything that was recovered is on the disk.
        self.durable = self.states.len() - 1;
    }

    fn fail_sync(&mut self, ops: Vec<Op>, fault: Fault, mode: Option<CrashMode>) {
        let is_sync = |operation: &Operation| matches!(operation, Operation::SyncData { .. });
        self.disk.fail_nth(1, fault, is_sync);
        let before = self.engine().applied();
        let batch = self.try_batch(ops);
        let Err(error) = self.engine().write(&batch) else {
            // No sync took place, because the policy did not require one.
            self.forget_without_effect();
            return self.disk.clear_faults();
        };

        // If a sync fails during the creation of a segment, no part of the batch was applied.
        if self.engine().poisoned().is_none() {
            assert_eq!(self.engine().applied(), before, "{error} did not poison");
        } else {
            let syncs = self.disk.count(is_sync);
            let again = self.engine().write(&batch);
            assert!(matches!(again, Err(Error::Poisoned { .. })));
            assert!(self.engine().sync().is_err());
            let repeated = self.disk.count(is_sync) - syncs;
            assert_eq!(repeated, 0, "a failed sync is never repeated");
        }

        match mode {
            Some(mode) => self.cut_power(mode, Tearing::Page),
            None => self.kill(),
        }
    }

    /// Continues with `disk`, which must hold the state with index `least` or a later one.
    fn restart(&mut self, disk: FaultFs, least: usize) {
        self.snapshots = Default::default();
        drop(self.engine.take());
        self.disk = disk;
        let engine = open(&self.disk, self.policy);

        let found = content(&engine);
        // If several states are equal, take the last one. The rest of the test is the same for all
        // of them.
        let index = (least..self.states.len()).rfind(|&at| self.states[at] == found);
        let index = index.unwrap_or_else(|| {
            let any = self.states.iter().rposition(|state| *state == found);
            panic!("promised state {least}, found {any:?}: {found:?}")
        });

        self.states.truncate(index + 1);
        self.durable = self.durable.min(index);
        self.opened_at = (engine.applied(), index);
        assert_eq!(engine.acknowledged(), engine.applied());
        self.engine = Some(engine);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: test_support::size(20, 200),
        max_shrink_iters: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn synced_batches_survive_kills_power_cuts_and_failed_syncs(
        policy in prop::sample::select(vec![SyncPolicy::Always, SyncPolicy::Never]),
        steps in vec(step(), 1..80),
    ) {
        let mut run = Run::new(policy);
        for step in steps {
            run.step(step);
        }
        run.step(Step::PowerCut(CrashMode::LoseAll, Tearing::Page));
    }
}
