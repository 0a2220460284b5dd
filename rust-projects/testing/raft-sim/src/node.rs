//! One simulated server: its replica while it is running, and its state that survives a crash.

use raft::{Configuration, Index, Time, WriteNumber};
use redis_replica::RedisReplica;
use replica::{Event, Evidence, Now, Settings};
use simulation::Clock;

use crate::disk::LogDisk;
use crate::engine::CurrentEngine;
use crate::invariants::NodeSummary;

/// The durations of syncs on a server's disk.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpeed {
    /// Minimum duration of a sync in microseconds.
    pub sync_low_us: u64,
    /// Maximum duration of a sync in microseconds.
    pub sync_high_us: u64,
    /// Number of syncs per thousand that are reported to the server late, together with a later
    /// sync.
    pub late: u64,
}

impl Default for DiskSpeed {
    fn default() -> Self {
        Self {
            sync_low_us: 100,
            sync_high_us: 800,
            late: 0,
        }
    }
}

/// The point at which a server crashes during a step or a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// Before the server carries out any action of the step.
    BeforeWrite,
    /// After the server has started its write, but before the write is durable.
    AfterWrite,
    /// After the server has sent some of its messages.
    AmongMessages,
    /// After the server has sent all messages, but before it answers clients.
    BeforeAnswers,
    /// While the server receives a snapshot. `false`: before all data has arrived. `true`: after
    /// all data has arrived, but before the snapshot is installed.
    Staging(bool),
}

impl CrashPoint {
    pub(crate) const DURING_TRANSFER: Self = Self::Staging(false);
    pub(crate) const BEFORE_INSTALL: Self = Self::Staging(true);
}

/// The way in which a server stops without warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The process is killed. All its writes are kept, even those that were not synced.
    Kill,
    /// The power fails. Writes that were not synced can be lost.
    PowerLoss,
}

#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) replica: RedisReplica,
    pub(crate) summary: NodeSummary,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) settings: Settings,
    pub(crate) running: Option<Running>,
    pub(crate) states: CurrentEngine,
    pub(crate) disk: Box<dyn LogDisk>,
    pub(crate) clock: Clock,
    pub(crate) disk_speed: DiskSpeed,
    /// Number of the server's latest start, counted from 1.
    pub(crate) boot: u64,
    /// The number of starts that the server has stored. Unlike `boot`, it goes back in a rollback.
    pub(crate) stored_boot: u64,
    /// The evidence on which the server has stopped. It then never starts again.
    pub(crate) evidence: Option<Evidence>,
    /// The Raft state with which it has stopped.
    pub(crate) stopped_core: Option<raft::Core>,
    /// Time of the next planned tick; `None` if no tick is planned.
    pub(crate) tick_at: Option<Time>,
    /// Time of the last tick that was due.
    pub(crate) last_due_tick: Time,
    /// Number of ticks that were due at `last_due_tick`.
    pub(crate) due_ticks: u32,
    /// Time at which the server's pause ends. It is in the past if the server is not paused.
    pub(crate) paused_until: Time,
    pub(crate) syncing: bool,
    pub(crate) appended: WriteNumber,
    pub(crate) synced: WriteNumber,
    /// Index of the last entry in the snapshot that was installed last. `None` if no snapshot was
    /// installed, or if the log has continued after the snapshot.
    pub(crate) installed: Option<Index>,
    /// The point and kind of the planned crash; `None` if no crash is planned.
    pub(crate) crash_point: Option<(CrashPoint, Stop)>,
}

impl Node {
    pub(crate) fn new(settings: Settings, disk: Box<dyn LogDisk>) -> Self {
        Self {
            settings,
            running: None,
            states: CurrentEngine::default(),
            disk,
            clock: Clock::new(),
            disk_speed: DiskSpeed::default(),
            boot: 0,
            stored_boot: 0,
            evidence: None,
            stopped_core: None,
            tick_at: None,
            last_due_tick: Time::ZERO,
            due_ticks: 0,
            paused_until: Time::ZERO,
            syncing: false,
            appended: 0,
            synced: 0,
            installed: None,
            crash_point: None,
        }
    }

    pub(crate) fn now(&self, at: Time) -> Now {
        Now {
            time: self.clock.time(at),
            wall_ms: self.clock.wall_ms(at),
        }
    }

    /// Returns the server's current configuration, or `None` if the server is not running.
    pub(crate) fn configuration(&self) -> Option<&Configuration> {
        let running = self.running.as_ref()?;
        Some(running.replica.core().configuration().membership)
    }
}

/// Returns a number that identifies the kind of event, for the hash of the trace. The lowest byte
/// is an arbitrary tag, and the higher bits contain details of the event.
pub(crate) fn kind(event: &Event) -> u64 {
    match event {
        Event::Tick => 1,
        Event::Peer(from, _) => 2 | from << 8,
        Event::Snapshot(envelope, staged) => 3 | envelope.from << 8 | staged.last().index << 16,
        Event::Write(requests) => 4 | (requests.len() as u64) << 8,
        Event::WriteAfter(requests) => 21 | (requests.len() as u64) << 8,
        Event::Read(requests) => 5 | requests.first().map_or(0, |client| client << 8),
        Event::Persisted(number) => 6 | number << 8,
        Event::Flushed(index) => 7 | index << 8,
        Event::SnapshotSent { to, delivered } => 8 | to << 8 | u64::from(*delivered) << 16,
        Event::Change { client, .. } => 9 | client << 8,
        Event::Transfer { client, to } => 10 | to << 8 | client << 16,
        Event::AdminCommand(client, _) => 11 | client << 8,
        Event::Executed(_) => 17,
        Event::Loaded { to, entries } => 16 | to << 8 | (entries.len() as u64) << 16,
        Event::Stalled => 22,
        Event::Stop => 12,
        Event::Removed => 13,
        Event::Changes(changes) => 14 | (changes.len() as u64) << 8,
        Event::ConfirmLeadership(client) => 15 | client << 8,
        Event::Space(space) => 20 | space.available << 8,
    }
}
