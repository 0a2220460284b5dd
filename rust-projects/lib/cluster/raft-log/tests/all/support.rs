//! A model of the log, and workloads that use both.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use raft::{Configuration, Entry, HardState, LogId, Payload, SnapshotMeta, Write};
use raft_log::{Base, Options, RaftLog, Recovered, Result};
use storage::file::FileSystem;
use storage::file::fault::{FaultFs, SplitMix64};

pub(crate) const SEGMENT_BYTES: u64 = 1500;
/// Length of a segment without frames.
pub(crate) const HEADER_BYTES: usize = 32;

pub(crate) fn dir() -> PathBuf {
    PathBuf::from("/raft")
}

pub(crate) fn options() -> Options {
    Options {
        segment_bytes: SEGMENT_BYTES,
        entropy: 42,
    }
}

pub(crate) fn open(disk: &FaultFs) -> Result<(RaftLog, Recovered)> {
    RaftLog::open(Arc::new(disk.clone()), &dir(), options())
}

/// Returns the paths of the log's segments, ordered by number.
pub(crate) fn segments(disk: &FaultFs) -> Vec<PathBuf> {
    let files = disk.list(&dir()).unwrap();
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|e| e == "segment");
    files.into_iter().filter(is_segment).collect()
}

/// Returns the last segment with a frame.
pub(crate) fn last_segment(disk: &FaultFs) -> PathBuf {
    let mut segments = segments(disk).into_iter();
    segments
        .rfind(|path| disk.read(path).unwrap().len() > HEADER_BYTES)
        .expect("the log has a segment with frames")
}

pub(crate) fn id(term: u64, index: u64) -> LogId {
    LogId { term, index }
}

pub(crate) fn members(nodes: impl IntoIterator<Item = u64>) -> Configuration {
    Configuration {
        voters: nodes.into_iter().collect(),
        ..Configuration::default()
    }
}

pub(crate) fn command(term: u64, index: u64, text: &str) -> Entry {
    Entry {
        id: id(term, index),
        payload: Payload::Command(Bytes::from(text.to_owned())),
    }
}

/// Returns a write of entries with the text `e<index>`.
pub(crate) fn entries(term: u64, indexes: impl IntoIterator<Item = u64>) -> Write {
    let entries = indexes.into_iter();
    Write {
        entries: entries
            .map(|index| command(term, index, &format!("e{index}")))
            .collect(),
        ..Write::default()
    }
}

pub(crate) fn vote(term: u64, voted_for: u64) -> Write {
    Write {
        hard_state: Some(HardState {
            term,
            voted_for: Some(voted_for),
        }),
        ..Write::default()
    }
}

pub(crate) fn last(model: &Model) -> LogId {
    let base = model.base.as_ref().map(|base| base.last);
    let last = model.entries.last().map(|entry| entry.id);
    last.or(base).unwrap_or_default()
}

fn write_to(model: &mut Model, write: &Write) {
    if let Some(hard_state) = write.hard_state {
        model.hard_state = hard_state;
    }
    if let Some(snapshot) = &write.snapshot {
        model.entries.clear();
        model.base = Some(Base {
            last: snapshot.last,
            configuration: snapshot.configuration.clone(),
            snapshot: Some(snapshot.id),
        });
    }
    if let Some(first) = write.entries.first() {
        model
            .entries
            .retain(|entry| entry.id.index < first.id.index);
        model.entries.extend_from_slice(&write.entries);
    }
}

/// The expected content of a log.
pub(crate) type Model = Recovered;

/// Returns the content of an opened log, which must be intact.
pub(crate) fn content(recovered: &Recovered) -> Model {
    assert_eq!(recovered.damage, []);
    Model {
        tail: None,
        ..recovered.clone()
    }
}

/// A batch of a workload: either writes or a purge.
#[derive(Debug, Clone)]
pub(crate) enum Op {
    Append(Vec<Write>),
    Purge(LogId, Configuration),
}

impl Op {
    pub(crate) fn run(&self, log: &mut RaftLog) -> Result<u64> {
        match self {
            Self::Append(batch) => log.append(batch),
            Self::Purge(last, configuration) => log.purge(*last, configuration),
        }
    }

    pub(crate) fn apply(&self, model: &mut Model) {
        match self {
            Self::Append(batch) => {
                for write in batch {
                    write_to(model, write);
                }
            }
            Self::Purge(last, configuration) => {
                model.entries.retain(|entry| entry.id.index > last.index);
                model.base = Some(Base {
                    last: *last,
                    configuration: configuration.clone(),
                    snapshot: None,
                });
            }
        }
    }
}

/// Random numbers from which a test computes a write or purge that is valid for the model.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pick {
    /// 0 to 2: a new term; 3: a snapshot; 4 to 6: an overwrite; 7 to 19: an append; 20 and 21: a
    /// purge.
    pub(crate) kind: u8,
    /// Chooses the details, such as the vote and the number of entries.
    pub(crate) variation: u64,
    /// Bytes of padding in each command.
    pub(crate) len: usize,
}

impl Pick {
    pub(crate) const KINDS: u8 = 22;

    pub(crate) fn random(random: &mut SplitMix64) -> Self {
        Self {
            kind: random.below(u64::from(Self::KINDS)) as u8,
            variation: random.below(1000),
            len: random.below(120) as usize,
        }
    }

    /// Computes a batch from the random numbers in `picks`; `None` if the batch would change
    /// nothing.
    pub(crate) fn resolve(picks: &[Self], model: &Model, step: u64) -> Option<Op> {
        let first = picks.first()?;
        match first.kind {
            20 | 21 => first.purge(model),
            _ => {
                let mut after = model.clone();
                let mut batch = Vec::new();
                for pick in picks {
                    let write = pick.write(&after, step);
                    write_to(&mut after, &write);
                    batch.push(write);
                }
                Some(Op::Append(batch))
            }
        }
    }

    fn purge(&self, found: &Model) -> Option<Op> {
        let count = found.entries.len() as u64;
        // Purge all entries, or all except the last one or two: with smaller purges the log would
        // only grow.
        let at = count.checked_sub(1 + self.variation % 3)?;
        let last = found.entries[at as usize].id;
        Some(Op::Purge(last, members([1, self.variation])))
    }

    fn write(&self, found: &Model, step: u64) -> Write {
        let mut write = Write {
            number: step,
            ..Write::default()
        };
        let term = found.hard_state.term.max(1);
        match self.kind % 20 {
            0..3 => write.hard_state = Some(self.next_term(found)),
            3 => return self.snapshot(found, step),
            4..7 => {
                // Overwrites the last entries in a new term.
                let hard_state = self.next_term(found);
                let back = self.variation % (found.entries.len() as u64 + 1);
                let first = last(found).index + 1 - back;
                write.hard_state = Some(hard_state);
                write.entries = self.entries(hard_state.term, first, step);
            }
            _ => write.entries = self.entries(term, last(found).index + 1, step),
        }
        write
    }

    fn next_term(&self, found: &Model) -> HardState {
        HardState {
            term: found.hard_state.term + 1 + self.variation % 2,
            voted_for: (!self.variation.is_multiple_of(3)).then_some(self.variation),
        }
    }

    fn snapshot(&self, found: &Model, step: u64) -> Write {
        let term = found.hard_state.term.max(1);
        let last = id(term, last(found).index + self.variation % 7);
        let entries = match self.variation % 2 {
            0 => Vec::new(),
            _ => self.entries(term, last.index + 1, step),
        };
        Write {
            number: step,
            hard_state: self
                .variation
                .is_multiple_of(3)
                .then(|| self.next_term(found)),
            snapshot: Some(SnapshotMeta {
                id: step,
                last,
                configuration: Configuration {
                    outgoing: [4, 5].into(),
                    learners: [6].into(),
                    incoming_learners: [5].into(),
                    ..members([1, 2, self.variation])
                },
            }),
            entries,
        }
    }

    fn entries(&self, term: u64, first: u64, step: u64) -> Vec<Entry> {
        let payload = |index| match (self.variation + index) % 9 {
            0 => Payload::Noop,
            1 => Payload::Configuration(members([1, index])),
            _ => {
                let mut text = format!("step {step}, entry {index}:").into_bytes();
                text.resize(text.len() + self.len, b'.');
                Payload::Command(text.into())
            }
        };
        let indexes = first..=first + self.variation % 3;
        indexes
            .map(|index| Entry {
                id: id(term, index),
                payload: payload(index),
            })
            .collect()
    }
}

/// The progress of a workload until the disk failed.
pub(crate) struct WorkloadProgress {
    /// The model after each attempted batch, beginning with the empty one.
    pub(crate) states: Vec<Model>,
    /// Index of the last state that was synced.
    pub(crate) synced: usize,
    pub(crate) finished: bool,
    /// Number of the step that was reached.
    pub(crate) steps: u64,
}

/// Appends, truncates, resets, purges, syncs from time to time, reclaims, closes and reopens. Stops
/// at the first error.
pub(crate) fn workload(disk: &FaultFs, seed: u64, steps: u64) -> WorkloadProgress {
    let mut progress = WorkloadProgress {
        states: vec![Model::default()],
        synced: 0,
        finished: false,
        steps: 0,
    };
    let ended = run(disk, seed, steps, &mut progress);
    if let Err(error) = ended {
        assert!(disk.is_crashed(), "step {}: {error}", progress.steps);
    } else {
        progress.finished = true;
    }
    progress
}

fn run(disk: &FaultFs, seed: u64, steps: u64, progress: &mut WorkloadProgress) -> Result<()> {
    let mut random = SplitMix64::new(seed);
    let mut log = open(disk)?.0;
    for step in 1..=steps {
        progress.steps = step;
        let picks: Vec<_> = (0..1 + random.below(3))
            .map(|_| Pick::random(&mut random))
            .collect();
        let model = progress.states.last().unwrap();
        if let Some(op) = Pick::resolve(&picks, model, step) {
            let mut model = model.clone();
            op.apply(&mut model);
            progress.states.push(model);
            op.run(&mut log)?;
        }
        match random.below(12) {
            0..5 => {
                log.sync()?;
                progress.synced = progress.states.len() - 1;
                assert!(disk.is_durable(&last_segment(disk)), "step {step}");
            }
            5 => {
                log.reclaim()?;
            }
            6 if random.below(3) == 0 => {
                log.close()?;
                progress.synced = progress.states.len() - 1;
                let (opened, recovered) = open(disk)?;
                assert_eq!(&content(&recovered), progress.states.last().unwrap());
                assert_eq!(recovered.tail, None);
                log = opened;
            }
            _ => {}
        }
    }
    log.close()?;
    progress.synced = progress.states.len() - 1;
    Ok(())
}

/// Returns the name of a file, for messages.
pub(crate) fn name(path: &std::path::Path) -> String {
    path.file_name().unwrap().to_string_lossy().into_owned()
}
