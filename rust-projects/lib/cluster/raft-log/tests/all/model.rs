//! Random batches with reopens, killed processes, power cuts and failed syncs in between. After
//! each of these, the log contains exactly the changes up to one of the attempted batches,
//! including all synced batches.

use proptest::collection::vec;
use proptest::prelude::*;
use raft_log::{Error, RaftLog};
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation, Tearing};

use crate::support::{Model, Pick, content, open};

#[derive(Debug, Clone)]
enum Step {
    Batch(Vec<Pick>),
    Sync,
    Reclaim,
    Close,
    /// The process is killed; the page cache survives.
    Kill,
    PowerCut(CrashMode, Tearing),
    /// The next sync fails. Then the power is cut, or only the process ends.
    FailedSync(Fault, Option<CrashMode>),
}

fn pick() -> impl Strategy<Value = Pick> {
    (0..Pick::KINDS, 0..1000_u64, 0..200_usize).prop_map(|(kind, variation, len)| Pick {
        kind,
        variation,
        len,
    })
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
        16 => vec(pick(), 1..4).prop_map(Step::Batch),
        4 => Just(Step::Sync),
        2 => Just(Step::Reclaim),
        1 => Just(Step::Close),
        1 => Just(Step::Kill),
        2 => (crash_mode(), tearing).prop_map(|(mode, tearing)| Step::PowerCut(mode, tearing)),
        2 => (fault, prop::option::of(crash_mode()))
            .prop_map(|(fault, mode)| Step::FailedSync(fault, mode)),
    ]
}

struct Run {
    disk: FaultFs,
    log: Option<RaftLog>,
    /// The model after each attempted batch, without those that turned out to be lost.
    states: Vec<Model>,
    /// Index of the last state that must survive a power cut.
    durable: usize,
}

impl Run {
    fn log(&mut self) -> &mut RaftLog {
        self.log.as_mut().unwrap()
    }

    fn step(&mut self, number: u64, step: Step) {
        match step {
            Step::Batch(picks) => {
                let mut model = self.states.last().unwrap().clone();
                if let Some(op) = Pick::resolve(&picks, &model, number) {
                    op.apply(&mut model);
                    self.states.push(model);
                    op.run(self.log()).unwrap();
                }
            }
            Step::Sync => {
                let appended = self.log().appended();
                assert_eq!(self.log().sync().unwrap(), appended);
                self.durable = self.states.len() - 1;
            }
            Step::Reclaim => drop(self.log().reclaim().unwrap()),
            Step::Close => {
                self.log.take().unwrap().close().unwrap();
                self.durable = self.states.len() - 1;
                self.restart(self.disk.fork(), self.durable);
            }
            Step::Kill => self.restart(self.disk.fork(), self.states.len() - 1),
            Step::PowerCut(mode, tearing) => {
                self.restart(self.disk.crash_torn(mode, tearing), self.durable);
            }
            Step::FailedSync(fault, mode) => {
                let is_sync =
                    |operation: &Operation| matches!(operation, Operation::SyncData { .. });
                self.disk.fail_nth(1, fault, is_sync);
                match self.log().sync() {
                    // The sync succeeded, because there was no unsynced data.
                    Ok(_) => return self.disk.clear_faults(),
                    Err(error) => assert!(matches!(error, Error::Poisoned { .. }), "{error}"),
                }
                let disk = match mode {
                    Some(mode) => self.disk.crash(mode),
                    None => self.disk.fork(),
                };
                self.restart(disk, self.durable);
            }
        }
    }

    /// Continues with `disk`, which must hold the state with index `least` or a later one.
    fn restart(&mut self, disk: FaultFs, least: usize) {
        drop(self.log.take());
        self.disk = disk;
        let (log, recovered) = open(&self.disk).unwrap();
        let found = content(&recovered);
        // If several states are equal, take the last one. The rest of the test is the same for all
        // of them.
        let index = (least..self.states.len()).rfind(|&at| self.states[at] == found);
        let index = index.unwrap_or_else(|| {
            let any = self.states.iter().rposition(|state| *state == found);
            panic!(
                "the log must have state {least} or a later one, but has state {any:?}: {found:?}"
            )
        });
        self.states.truncate(index + 1);
        self.durable = index;
        self.log = Some(log);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        max_shrink_iters: 2000,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn synced_batches_survive_kills_power_cuts_and_failed_syncs(steps in vec(step(), 1..120)) {
        let disk = FaultFs::new();
        let mut run = Run {
            log: Some(open(&disk).unwrap().0),
            disk,
            states: vec![Model::default()],
            durable: 0,
        };
        for (number, step) in steps.into_iter().enumerate() {
            run.step(number as u64, step);
        }
        run.step(0, Step::PowerCut(CrashMode::LoseAll, Tearing::Page));
    }
}
