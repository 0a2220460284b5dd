//! Counts important events. If an event does not happen in any of many simulations, the simulations
//! have not tested this event.

use std::fmt;

macro_rules! sometimes {
    ($($name:ident $text:literal,)*) => {
        /// An event that a sufficiently long simulation must contain.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Sometimes {
            $(#[doc = $text] $name,)*
        }

        impl Sometimes {
            /// All events.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns a description of the event.
            #[must_use]
            pub fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

sometimes! {
    LeaderElected "leader elected",
    LeaderDeposed "leader stepped down",
    LogTruncated "log truncated",
    LogCompacted "log compacted",
    SnapshotInstalled "snapshot installed",
    SnapshotInstalledInJoint "snapshot of a joint configuration installed",
    SnapshotLost "snapshot lost on the network",
    SnapshotRefused "snapshot received but not installed, because the log was already longer",
    SnapshotBrokenOff "sender crashed or was disconnected while it sent a snapshot",
    CrashWhileStaging "receiver crashed while it received a snapshot",
    CrashBeforeSwitch "receiver crashed between the end of a snapshot and its installation",
    AppendedAfterSnapshot "entry written directly after an installed snapshot",
    EntriesLoaded "compacted entries read from the disk for a follower",
    CommittedAcrossTerms "entry committed by the leader of a later term",
    EnteredJoint "membership change started",
    LeftJoint "membership change completed",
    ChangeUndone "configuration deleted from the log",
    LearnerAdded "learner added",
    LeaderRemoved "leader stepped down because it was removed",
    TransferAsked "leadership transfer started",
    TransferInPartition "leadership transfer started during a partition",
    ExecutedOverPending "effects proposed behind entries that are not committed",
    ExecutedOverInherited "effects proposed behind unapplied entries of an earlier leader",
    JobOutlivedLeader "execution ended after the leadership",
    ReadOnLeader "read answered by a leader",
    ReadOnFollower "read answered by another server",
    WriteOnFollower "write answered by another server than the leader",
    WatchHeld "transaction executed after WATCH",
    WatchAborted "transaction aborted after WATCH",
    ChangesApplied "changes of a transaction applied",
    ChangesUnconfirmed "changes of a transaction computed without asking a majority first",
    ChangesStale "changes of a transaction not applied, because the region had changed",
    ChangesUnknown "outcome of a transaction unknown",
    AnsweredUnknown "client told that the outcome is unknown",
    AnsweredNoLeader "client told that there is no leader",
    AnsweredRefused "request of a client refused",
    AskedInPartition "request made during a partition",
    PowerLost "power lost",
    Killed "process killed",
    CrashInStep "crash between the actions of a step",
    PowerLostOnDisk "power lost during a disk operation",
    LogWriteLost "log write lost in a power failure",
    EngineRolledBack "state machine lost changes in a power failure",
    LogReplaced "log replaced after a crash during the installation of a snapshot",
    RestartedLeader "leader crashed",
    Paused "server paused",
    ClockRateChanged "clock made fast or slow",
    WallJumpedAhead "wall clock jumped ahead",
    WallJumpedBack "wall clock jumped back",
    LeaderWallJumped "wall clock of the leader jumped",
    AllWallsJumped "wall clocks of all servers jumped together",
    TtlCheckedAfterJump "duration of a TTL checked after the wall clock of a leader had jumped",
    MessageLost "message lost",
    MessageBlocked "message blocked by a partition",
    MessageDuplicated "message duplicated",
    OldMessage "message delivered seconds late",
    DiskSlow "disk slow",
    DiskFull "disk full",
    CompletionLate "completion of writes reported late",
    RolledBack "server restarted from an older copy of its disks",
    FoundLostEntry "server stopped: it lacks an entry that it has acknowledged",
    FoundContradiction "server stopped: the leader contradicts its committed entries",
    FoundForgottenStart "server stopped: the log has a request from a start that it has forgotten",
    FoundIncompleteSnapshot "server stopped: the leader's snapshot lacks requests that it has applied",
    FoundDivergence "server stopped: its hash differs from the leader's",
    EndedWithoutQuorum "run ended without a quorum",
    EndedWithNoticedLoss "run lost an acknowledged write, and a server stopped",
    EndedWithSilentLoss "run lost an acknowledged write, and no server noticed",
}

impl Sometimes {
    /// Returns whether this event can happen only after a rollback.
    fn needs_rollback(self) -> bool {
        self >= Self::RolledBack
    }
}

/// Number of times that each event of [`Sometimes`] has happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counters(Vec<u64>);

impl Default for Counters {
    fn default() -> Self {
        Self(vec![0; Sometimes::ALL.len()])
    }
}

impl Counters {
    /// Counts an event.
    pub fn add(&mut self, event: Sometimes) {
        self.add_many(event, 1);
    }

    /// Counts an event that has happened several times.
    pub fn add_many(&mut self, event: Sometimes, times: u64) {
        self.0[event as usize] += times;
    }

    /// Returns how often an event has happened.
    #[must_use]
    pub fn count(&self, event: Sometimes) -> u64 {
        self.0[event as usize]
    }

    /// Adds the counts of another simulation to these counts.
    pub fn join(&mut self, other: &Self) {
        for (total, count) in self.0.iter_mut().zip(&other.0) {
            *total += count;
        }
    }

    /// Returns the events that have never happened, of those that need no rollback.
    #[must_use]
    pub fn missing(&self) -> Vec<Sometimes> {
        let all = Sometimes::ALL.iter().copied();
        all.filter(|&event| self.count(event) == 0 && !event.needs_rollback())
            .collect()
    }
}

/// Prints a table with one line for each event.
impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Runs with rollbacks have simpler clients, so only their own events are of interest.
        let has_rollbacks = self.count(Sometimes::RolledBack) > 0;
        let all = Sometimes::ALL.iter().copied();
        for event in all.filter(|event| event.needs_rollback() == has_rollbacks) {
            writeln!(f, "{:>12}  {}", self.count(event), event.text())?;
        }
        Ok(())
    }
}
