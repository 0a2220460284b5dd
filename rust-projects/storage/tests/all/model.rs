//! The model test: after any sequence of operations, an engine gives the same answers as an ordered
//! map. Covers reads of every kind, batches with range deletions, snapshots that are held during
//! later writes, submits ahead of the disk, and reopens.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use storage::{
    Batch, Direction, Durability, Engine, EngineKind, KeyRange, Op, Reader, Seq, Snapshots,
    SyncPolicy,
};

use crate::contract::Subject;
use crate::contract::engines::*;
use crate::support::{Map, apply};

type Snapshot = Box<dyn Reader + Send + Sync>;

/// One step of a test run.
#[derive(Debug, Clone)]
enum Step {
    Write(Vec<Op>),
    /// Applies a batch without waiting for the disk.
    Submit(Vec<Op>),
    Commit,
    Sync,
    Get(Bytes),
    MultiGet(Vec<Bytes>),
    Scan(KeyRange, Direction),
    /// Takes a snapshot, if the engine supports them.
    Snapshot,
    /// Reads the oldest snapshot and drops it.
    CheckSnapshot(KeyRange, Direction),
    Reopen,
}

/// Generates short keys with few different bytes, so that keys often collide. Includes the smallest
/// and the largest byte.
fn key() -> impl Strategy<Value = Bytes> {
    vec(prop::sample::select(vec![0, b'a', b'b', 0xff]), 0..4).prop_map(Bytes::from)
}

fn range() -> impl Strategy<Value = KeyRange> {
    let bound = || {
        prop_oneof![
            3 => key().prop_map(Bound::Included),
            3 => key().prop_map(Bound::Excluded),
            1 => Just(Bound::Unbounded),
        ]
    };
    prop_oneof![
        3 => (bound(), bound()).prop_map(|(start, end)| KeyRange { start, end }),
        1 => key().prop_map(|prefix| KeyRange::prefix(&prefix)),
    ]
}

fn direction() -> impl Strategy<Value = Direction> {
    prop::sample::select(vec![Direction::Forward, Direction::Reverse])
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    // Some values are long, so that the number of batches in a segment varies.
    let value = prop_oneof![
        4 => vec(any::<u8>(), 0..8),
        1 => (any::<u8>(), 0..5000_usize).prop_map(|(byte, len)| vec![byte; len]),
    ];
    let op = prop_oneof![
        8 => (key(), value).prop_map(|(key, value)| Op::Put { key, value: value.into() }),
        2 => key().prop_map(|key| Op::Delete { key }),
        1 => range().prop_map(|range| Op::DeleteRange { range }),
    ];
    vec(op, 0..8)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => ops().prop_map(Step::Write),
        3 => ops().prop_map(Step::Submit),
        1 => Just(Step::Commit),
        1 => Just(Step::Sync),
        2 => key().prop_map(Step::Get),
        2 => vec(key(), 0..5).prop_map(Step::MultiGet),
        6 => (range(), direction()).prop_map(|(range, way)| Step::Scan(range, way)),
        2 => Just(Step::Snapshot),
        2 => (range(), direction()).prop_map(|(range, way)| Step::CheckSnapshot(range, way)),
        1 => Just(Step::Reopen),
    ]
}

fn policy() -> impl Strategy<Value = SyncPolicy> {
    let interval = SyncPolicy::Interval(Duration::from_millis(5));
    prop::sample::select(vec![SyncPolicy::Always, interval, SyncPolicy::Never])
}

/// Compares the pairs that `reader` has in `range` with the model.
fn check(reader: &dyn Reader, model: &Map, range: &KeyRange, direction: Direction) {
    let held = |(key, _): &(&Bytes, &Bytes)| range.contains(key);
    let mut expected: Vec<_> = model.iter().filter(held).collect();
    let lens = expected
        .iter()
        .map(|&(key, value)| (key.clone(), value.len()));
    assert_eq!(reader.value_lens(range).unwrap(), Vec::from_iter(lens));

    if direction == Direction::Reverse {
        expected.reverse();
    }
    let found: Vec<_> = reader.scan(range, direction).map(Result::unwrap).collect();
    assert!(
        found
            .iter()
            .map(|(k, v)| (k, v))
            .eq(expected.iter().copied()),
        "{range:?} {direction:?}: {found:?} instead of {expected:?}"
    );

    let keys = reader.scan_keys(range, direction).map(Result::unwrap);
    assert!(keys.eq(expected.iter().map(|(key, _)| (*key).clone())));
    let third = reader.nth_key(range, direction, 2).unwrap();
    assert_eq!(third.as_ref(), expected.get(2).map(|&(key, _)| key));

    // The first byte of a key is its column.
    for column in [0, b'a', 0xff] {
        let pairs = model.iter().filter(|(key, _)| key.first() == Some(&column));
        let sizes: Vec<_> = pairs
            .map(|(key, value)| (key.len() + value.len()) as u64)
            .collect();
        let usage = reader.usage(column).unwrap();
        assert_eq!(
            (usage.keys, usage.bytes),
            (sizes.len() as u64, sizes.iter().sum())
        );
    }
}

/// An engine, its model, and snapshots of both.
struct Run<S: Subject> {
    engine: Option<S::Engine>,
    model: Map,
    snapshots: Vec<(Snapshot, Map)>,
    snapshot: fn(&S::Engine) -> Option<Snapshot>,
    policy: SyncPolicy,
    dir: tempfile::TempDir,
}

impl<S: Subject<Engine: Durability>> Run<S> {
    fn engine(&self) -> &S::Engine {
        self.engine.as_ref().unwrap()
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Write(ops) => {
                apply(&mut self.model, &ops);
                let batch: Batch = ops.into_iter().collect();
                self.engine().write(&batch).unwrap();
            }
            Step::Submit(ops) => {
                apply(&mut self.model, &ops);
                let batch: Batch = ops.into_iter().collect();
                self.engine().submit(&batch).unwrap();
                let all = KeyRange::all();
                check(
                    self.engine().latest(),
                    &self.model,
                    &all,
                    Direction::Forward,
                );
            }
            Step::Commit => self.check_acknowledged(self.engine().commit().unwrap()),
            Step::Sync => self.check_acknowledged(self.engine().sync().unwrap()),
            Step::Reopen if S::KIND != EngineKind::Memory => self.reopen(),
            Step::Reopen => {}
            Step::CheckSnapshot(range, direction) if !self.snapshots.is_empty() => {
                let (snapshot, model) = self.snapshots.remove(0);
                check(&*snapshot, &model, &range, direction);
            }
            Step::CheckSnapshot(..) => {}
            reading => {
                // The engine shows only committed data, so commit before the read.
                self.engine().commit().unwrap();
                self.read(reading);
            }
        }
    }

    /// Checks that all applied batches are acknowledged, after a commit or sync that returned
    /// `reached`.
    fn check_acknowledged(&self, reached: Seq) {
        assert_eq!(reached, self.engine().applied());
        assert_eq!(reached, self.engine().acknowledged());
    }

    fn read(&mut self, step: Step) {
        let engine = self.engine.as_ref().unwrap();
        let model = &self.model;
        match step {
            Step::Get(key) => assert_eq!(engine.get(&key).unwrap().as_ref(), model.get(&key)),
            Step::MultiGet(keys) => {
                let expected: Vec<_> = keys.iter().map(|key| model.get(key).cloned()).collect();
                let keys: Vec<_> = keys.iter().map(|key| &key[..]).collect();
                assert_eq!(engine.multi_get(&keys).unwrap(), expected);
            }
            Step::Scan(range, direction) => {
                check(engine, model, &range, direction);
                check(engine.latest(), model, &range, direction);
            }
            Step::Snapshot => {
                let snapshot = (self.snapshot)(engine);
                self.snapshots.extend(snapshot.map(|s| (s, model.clone())));
            }
            other => unreachable!("{other:?} is no reading step"),
        }
    }

    fn reopen(&mut self) {
        // Drop the snapshots first, because an open snapshot can keep the directory locked.
        self.check_snapshots();
        drop(self.engine.take());
        self.engine = Some(S::open(self.dir.path(), self.policy).unwrap());
        assert_eq!(self.engine().kind(), S::KIND);
        self.check_all();
    }

    fn check_snapshots(&mut self) {
        for (snapshot, model) in self.snapshots.drain(..) {
            check(&*snapshot, &model, &KeyRange::all(), Direction::Reverse);
        }
    }

    fn check_all(&self) {
        let all = KeyRange::all();
        check(self.engine(), &self.model, &all, Direction::Forward);
        check(
            self.engine().latest(),
            &self.model,
            &all,
            Direction::Reverse,
        );
    }
}

fn run<S: Subject<Engine: Durability>>(
    policy: SyncPolicy,
    steps: Vec<Step>,
    snapshot: fn(&S::Engine) -> Option<Snapshot>,
) {
    let dir = tempfile::tempdir().unwrap();
    let mut run = Run::<S> {
        engine: Some(S::open(dir.path(), policy).unwrap()),
        model: Map::new(),
        snapshots: Vec::new(),
        snapshot,
        policy,
        dir,
    };

    for step in steps {
        run.step(step);
    }

    run.engine().commit().unwrap();
    run.check_all();
    run.check_snapshots();
    if S::KIND != EngineKind::Memory {
        run.reopen();
    }
}

fn with_snapshots<E: Snapshots>(engine: &E) -> Option<Snapshot> {
    Some(engine.snapshot().unwrap())
}

#[cfg(feature = "sled")]
fn without_snapshots<E>(_engine: &E) -> Option<Snapshot> {
    None
}

macro_rules! model {
    ($engine:ident: $subject:ty, cases = $cases:literal, $snapshot:ident) => {
        mod $engine {
            use super::*;

            proptest! {
                #![proptest_config(ProptestConfig {
                    cases: test_support::size($cases / 4, $cases),
                    failure_persistence: None,
                    ..ProptestConfig::default()
                })]

                #[test]
                fn engine_behaves_like_an_ordered_map(
                    policy in policy(),
                    steps in vec(step(), 1..60),
                ) {
                    run::<$subject>(policy, steps, $snapshot);
                }
            }
        }
    };
}

model!(memory: Memory, cases = 128, with_snapshots);
#[cfg(feature = "sled")]
model!(sled: Sled, cases = 16, without_snapshots);
model!(fjall: Fjall, cases = 16, with_snapshots);
model!(kvs: Kvs, cases = 12, with_snapshots);
model!(kvs_small: KvsSmall, cases = 32, with_snapshots);
