//! The scenarios: their initial states, their bounds, and the events that each must contain.

use std::collections::BTreeSet;

use raft::{Configuration, Input, Message, NodeId, Role};
use stateright::Model as _;

use crate::model::disk::Server;
use crate::model::rules::Event::{
    self, ChangeCommitted, CleanCrash, CommandCommitted, Duplicated, ElectedInTerm1,
    ElectedInTerm2, ElectedLater, Forgotten, Installed, JointCommitted, Lost, OlderTermCommitted,
    ReadAnswered, ReadFailed, Restored, SteppedDown, Truncated, WriteLost,
};
use crate::model::rules::EventCounts;
use crate::model::state::{Budget, Hashed, Sent, State};
use crate::model::transitions::{Action, RaftModel};

/// A scenario that the model checker can run.
pub struct Scenario {
    /// Name of the scenario on the command line.
    pub name: &'static str,
    /// Description of the scenario in the output.
    pub about: &'static str,
    /// Creates the model with the initial state and the limits.
    pub model: fn() -> RaftModel,
    /// Events that must happen if the checker visits all states.
    pub meets: &'static [Event],
}

/// All scenarios, the shortest runs first.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "small",
        about: "two terms, one command, one message on the network, one crash",
        model: small,
        meets: &[ElectedInTerm2, CommandCommitted, Truncated, WriteLost, Lost],
    },
    Scenario {
        name: "two",
        about: "two terms, one command, two messages on the network, one crash",
        model: two,
        meets: &[
            ElectedInTerm2,
            CommandCommitted,
            OlderTermCommitted,
            Truncated,
            WriteLost,
        ],
    },
    Scenario {
        name: "full",
        about: "two terms, one command, one crash, four messages on the network, of which one arrives twice",
        model: full,
        meets: &[
            ElectedInTerm1,
            ElectedInTerm2,
            CommandCommitted,
            OlderTermCommitted,
            Truncated,
            WriteLost,
            CleanCrash,
            Duplicated,
            Lost,
        ],
    },
    Scenario {
        name: "pre-vote",
        about: "pre-vote messages can be lost, delayed and duplicated",
        model: pre_vote,
        meets: &[ElectedInTerm2, Lost],
    },
    Scenario {
        name: "late",
        about: "a server learns that a write is durable only some time later",
        model: late,
        meets: &[ElectedInTerm2, CommandCommitted, WriteLost],
    },
    Scenario {
        name: "lagging",
        about: "server 1 has committed an entry that server 3 does not have",
        model: lagging,
        meets: &[ElectedInTerm2, CommandCommitted, WriteLost, Truncated],
    },
    Scenario {
        name: "figure-8",
        about: "figure 8 (c) of the Raft paper: a leader replicates an old entry, which a later leader may overwrite",
        model: figure_8,
        meets: &[ElectedLater, Truncated, OlderTermCommitted],
    },
    Scenario {
        name: "joint",
        about: "members change from {1 2 3} to {1 4}; the joint configuration is not committed yet",
        model: joint,
        meets: &[ElectedInTerm2, JointCommitted, ChangeCommitted],
    },
    Scenario {
        name: "self-removal",
        about: "members change from {1 2 3} to {2 3}; the final configuration, without leader 1, is not committed yet",
        model: self_removal,
        meets: &[
            ElectedInTerm2,
            ChangeCommitted,
            SteppedDown,
            CommandCommitted,
        ],
    },
    Scenario {
        name: "snapshot",
        about: "a server receives a snapshot that conflicts with its longer log",
        model: snapshot,
        meets: &[Installed, WriteLost, ElectedLater, CommandCommitted],
    },
    Scenario {
        name: "old-snapshot",
        about: "a snapshot arrives again after its receiver has compacted its log further",
        model: old_snapshot,
        meets: &[ElectedLater, WriteLost],
    },
    Scenario {
        name: "read",
        about: "reads during a change of leader, while an old reply to a heartbeat is still on the network",
        model: read,
        meets: &[ReadAnswered, ReadFailed],
    },
    Scenario {
        name: "resign",
        about: "a leader may resign while a command and a joint configuration are not committed",
        model: resign,
        meets: &[Forgotten, Restored, ElectedInTerm2, JointCommitted],
    },
    Scenario {
        name: "resign-early",
        about: "a new leader may resign before it knows that an entry of an earlier term is committed",
        model: resign_early,
        meets: &[Forgotten, Restored, ElectedLater],
    },
];

/// Returns the scenario with this name, or `None` if there is none.
#[must_use]
pub fn find(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

/// Allows no commands, crashes or other additional events. Only elections, messages and writes
/// happen.
const NONE: Budget = Budget {
    commands: 0,
    crashes: 0,
    duplicates: 0,
    heartbeats: 0,
    reads: 0,
    resignations: 0,
    snapshots: 0,
};

/// Allows one command and one crash, besides elections, messages and writes.
const ONE_EACH: Budget = Budget {
    commands: 1,
    crashes: 1,
    ..NONE
};

/// Allows one resignation and one crash, besides elections, messages and writes.
const RESIGN: Budget = Budget {
    resignations: 1,
    crashes: 1,
    ..NONE
};

fn small() -> RaftModel {
    let mut model = begin(3, ONE_EACH);
    model.max_in_flight = 1;
    model
}

fn two() -> RaftModel {
    let mut model = begin(3, ONE_EACH);
    model.max_in_flight = 2;
    model
}

fn full() -> RaftModel {
    let mut model = begin(3, ONE_EACH);
    model.start.left.duplicates = 1;
    model
}

fn pre_vote() -> RaftModel {
    let mut model = begin(3, NONE);
    model.start.left.duplicates = 1;
    model.pre_vote_messages = true;
    model.max_in_flight = 3;
    model
}

fn late() -> RaftModel {
    let mut model = begin(3, ONE_EACH);
    model.late_completions = true;
    model.max_in_flight = 3;
    model
}

fn lagging() -> RaftModel {
    let mut script = Script::new(begin(3, NONE));
    script.elect(1, &[1, 2]);
    script.settle(&[1, 2]);
    script.done(ONE_EACH)
}

fn figure_8() -> RaftModel {
    let mut model = begin(3, NONE);
    model.start.left.commands = 1;
    model.start.left.heartbeats = 3;
    model.max_term = 4;
    model.one_entry_per_message();

    let mut script = Script::new(model);
    script.elect(1, &[1, 2, 3]);
    script.settle(&[1, 2, 3]);
    script.act(Action::Propose(1));
    script.settle(&[1]);
    script.elect(3, &[2, 3]);
    script.settle(&[3]);

    // Server 1 learns of term 2, and then wins the election of term 3. Server 3 learns of term 3
    // from server 2.
    script.act(Action::Heartbeat(1));
    script.settle(&[1, 2]);
    script.elect(1, &[1, 2]);
    script.act(Action::Heartbeat(3));
    script.settle(&[2, 3]);
    script.act(Action::Heartbeat(1));
    script.settle_until(&[1, 2], |state| {
        let is_old = |sent: &Sent| match &sent.value.message {
            Message::Append { entries, .. } => {
                entries.first().is_some_and(|first| first.id.term == 1)
            }
            _ => false,
        };
        state.wire.iter().any(is_old)
    });
    script.done(Budget { crashes: 1, ..NONE })
}

fn joint() -> RaftModel {
    let mut script = Script::new(begin(4, NONE));
    script.elect(1, &[1, 2, 3]);
    script.settle(&[1, 2, 3]);
    script.change(1, &[1, 4]);
    script.done(Budget { crashes: 1, ..NONE })
}

fn self_removal() -> RaftModel {
    let mut script = Script::new(begin(3, NONE));
    script.elect(1, &[1, 2, 3]);
    script.settle(&[1, 2, 3]);
    script.change(1, &[2, 3]);
    script.settle_until(&[1, 2, 3], |state| {
        !state.server(1).core.configuration().membership.is_joint()
    });
    script.done(ONE_EACH)
}

fn snapshot() -> RaftModel {
    snapshot_on_its_way().done(Budget {
        duplicates: 1,
        ..ONE_EACH
    })
}

fn snapshot_on_its_way() -> Script {
    let mut model = begin(3, NONE);
    model.start.left.commands = 3;
    model.start.left.heartbeats = 3;
    model.start.left.snapshots = 2;
    model.max_term = 3;

    let mut script = Script::new(model);
    // Server 3 becomes the leader of term 1, in which server 1 was also a candidate. It appends
    // entries that no other server receives.
    script.act(Action::Campaign(1));
    script.settle(&[1]);
    script.elect(3, &[2, 3]);
    script.act(Action::Propose(3));
    script.act(Action::Propose(3));
    script.settle(&[3]);

    script.elect(1, &[1, 2]);
    script.settle(&[1, 2]);
    script.act(Action::Heartbeat(1));
    script.settle(&[1, 2]);

    script.act(Action::Snapshot(1));
    script.act(Action::Heartbeat(1));
    script.settle_until(&[1, 3], |state| state.wire.iter().any(is_snapshot));
    script
}

fn is_snapshot(sent: &Sent) -> bool {
    matches!(sent.value.message, Message::InstallSnapshot { .. })
}

fn old_snapshot() -> RaftModel {
    let mut script = snapshot_on_its_way();
    let old = script.hold(is_snapshot);
    script.state.left.duplicates = 1;
    script.act(Action::Duplicate(old));
    let sent = Input::SnapshotSent {
        to: 3,
        delivered: true,
    };
    script.model.input(&mut script.state, 1, sent);

    script.act(Action::Propose(1));
    script.settle(&[1, 2, 3]);
    script.act(Action::Heartbeat(1));
    script.settle(&[1, 2, 3]);
    script.act(Action::Snapshot(3));
    script.done(Budget { crashes: 1, ..NONE })
}

fn read() -> RaftModel {
    let mut model = begin(3, NONE);
    model.start.left.commands = 1;
    model.start.left.heartbeats = 1;

    let mut script = Script::new(model);
    script.elect(1, &[1, 2, 3]);
    script.settle(&[1, 2, 3]);

    script.act(Action::Heartbeat(1));
    let answered = |state: &State| state.wire.iter().any(|sent| sent.value.from == 2);
    script.settle_until(&[1, 2], answered);
    script.hold(|sent| sent.value.from == 2);

    // Server 2 has received the command before it wins term 2. It does not know that the command is
    // committed.
    script.act(Action::Propose(1));
    script.settle_until(&[1, 2], |state| state.server(1).core.committed() == 2);
    script.settle(&[1]);
    script.elect(2, &[2, 3]);
    script.settle(&[2]);
    script.done(Budget {
        heartbeats: 1,
        reads: 2,
        ..NONE
    })
}

fn resign() -> RaftModel {
    let mut model = begin(3, ONE_EACH);
    model.max_in_flight = 2;
    let mut script = Script::new(model);
    script.elect(1, &[1, 2]);
    script.settle(&[1, 2]);
    script.act(Action::Propose(1));
    script.change(1, &[1, 2]);
    script.done(RESIGN)
}

fn resign_early() -> RaftModel {
    let mut model = begin(3, NONE);
    model.max_term = 3;
    model.max_in_flight = 2;

    let mut script = Script::new(model);
    // Only servers 1 and 2 have the first entry, and only server 1 knows that it is committed.
    script.elect(1, &[1, 2]);
    script.settle_until(&[1, 2], |state| state.server(1).core.committed() == 1);
    script.settle(&[1]);
    script.elect(2, &[2, 3]);
    script.done(RESIGN)
}

/// Returns a model with this number of servers, in which nothing has happened yet. Servers 1 to 3
/// are the members of the cluster, and the others can be added later.
fn begin(servers: NodeId, left: Budget) -> RaftModel {
    let max_message_bytes = 1 << 20;
    let configuration = |id| match id {
        1..=3 => Configuration::from_voters(1..=3),
        _ => Configuration::default(),
    };
    let servers =
        (1..=servers).map(|id| Hashed::new(Server::new(id, configuration(id), max_message_bytes)));

    RaftModel {
        start: State {
            servers: servers.collect(),
            wire: Vec::new(),
            committed: Vec::new(),
            leaders: Vec::new(),
            reads: Vec::new(),
            left,
            broken: None,
        },
        max_term: 2,
        max_in_flight: 4,
        max_message_bytes,
        pre_vote_messages: false,
        late_completions: false,
        seen: EventCounts::default(),
    }
}

impl RaftModel {
    fn one_entry_per_message(&mut self) {
        self.max_message_bytes = 0;
        for id in self.start.ids() {
            let configuration = self.start.server(id).disk.configuration.clone();
            self.start.put(Server::new(id, configuration, 0));
        }
    }
}

/// Brings a cluster into the initial state of a scenario, step by step.
struct Script {
    model: RaftModel,
    state: State,
    /// Messages that the script does not deliver, so that they are still on the network when the
    /// scenario begins.
    held: Vec<Sent>,
}

impl Script {
    fn new(model: RaftModel) -> Self {
        let state = model.start.clone();
        Self {
            model,
            state,
            held: Vec::new(),
        }
    }

    fn act(&mut self, action: Action) {
        let next = self.model.next_state(&self.state, action);
        self.state = next.expect("each step of a scenario is possible");
        assert_eq!(
            self.state.broken, None,
            "no step of a scenario violates a rule"
        );
    }

    fn change(&mut self, leader: NodeId, voters: &[NodeId]) {
        let voters: BTreeSet<_> = voters.iter().copied().collect();
        let input = Input::Change {
            voters,
            learners: BTreeSet::new(),
        };
        self.model.input(&mut self.state, leader, input);
    }

    /// Returns the message on the network for which `predicate` returns true. The script will not
    /// deliver this message.
    fn hold(&mut self, predicate: impl Fn(&Sent) -> bool) -> Sent {
        let found = self.state.wire.iter().find(|sent| predicate(sent)).cloned();
        let sent = found.expect("the message is on the network");
        self.held.push(Sent::clone(&sent));
        sent
    }

    /// Lets server `id` start and win an election. Only the servers in `among` receive messages.
    /// The first messages of the new leader stay on the network.
    fn elect(&mut self, id: NodeId, among: &[NodeId]) {
        self.act(Action::Campaign(id));
        self.settle_until(among, |state| state.server(id).core.role() == Role::Leader);
    }

    fn settle(&mut self, among: &[NodeId]) {
        self.settle_until(among, |_| false);
    }

    /// Carries out writes and delivers messages until there are none left, or until `is_reached`
    /// returns true. Messages from and to servers outside of `among` are lost.
    fn settle_until(&mut self, among: &[NodeId], is_reached: impl Fn(&State) -> bool) {
        while !is_reached(&self.state) {
            let state = &self.state;
            let mut ids = among.iter().copied();
            if let Some(id) = ids.find(|&id| !state.server(id).unsynced.is_empty()) {
                self.act(Action::Sync(id, 1));
                continue;
            }

            let mut wire = state.wire.iter();
            let Some(sent) = wire.find(|sent| !self.held.contains(sent)).cloned() else {
                return;
            };
            if among.contains(&sent.value.from) && among.contains(&sent.value.to) {
                self.act(Action::Deliver(sent));
            } else {
                self.act(Action::Lose(sent));
            }
        }
    }

    /// Returns a model that begins in the current state. `left` limits the events that can still
    /// happen.
    fn done(self, left: Budget) -> RaftModel {
        let start = State { left, ..self.state };
        RaftModel {
            start,
            seen: EventCounts::default(),
            ..self.model
        }
    }
}
