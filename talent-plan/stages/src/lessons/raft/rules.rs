//! The rules that a Raft server can break, each with its hint.

use crate::{Hint, Rule};

pub(super) const START: Rule = Rule {
    why: "a new server is a follower in term 0",
    hint: Hint {
        question: "Which role and which term does a server have before its first election?",
        idea: "Set role, term and vote when the event `start` arrives, and report role and term in every answer.",
        solution: ("2a/rust/src/raft/election.rs", "fn start("),
    },
};

pub(super) const WAKE: Rule = Rule {
    why: "`wake` is the time of the next timeout, not a duration; it must be later than `now`",
    hint: Hint {
        question: "When does your server need its next event, if no message arrives?",
        idea: "Keep one deadline, and return it as `wake` in every answer. A follower or candidate sets it to `now` plus a random time from 300 to 600 ms. A leader sets it to `now` plus 100 ms.",
        solution: ("2a/rust/src/raft/election.rs", "fn reset_election_timer("),
    },
};

pub(super) const ELECTION: Rule = Rule {
    why: "after its election timeout, a follower or candidate starts a new term and asks all other servers for their votes",
    hint: Hint {
        question: "What does figure 2 say under \"Candidates\"?",
        idea: "On `wake`, a server that is not the leader adds 1 to its term, votes for itself, chooses a new timeout, and sends RequestVote to each other server.",
        solution: ("2a/rust/src/raft/election.rs", "fn start_election("),
    },
};

pub(super) const TIMER: Rule = Rule {
    why: "a server chooses a new random timeout when it starts an election, grants a vote, hears from the current leader, or stops being the leader; not when it refuses a vote or an outdated request",
    hint: Hint {
        question: "In which places does your server choose its election timeout, and is it a new random time in each place?",
        idea: "Write one function that sets `wake` to `now` plus a new random time. Call it in exactly the four cases of the rule. A former leader still has the short timer of its heartbeats.",
        solution: ("2a/rust/src/raft/election.rs", "fn check_term("),
    },
};

pub(super) const GRANT: Rule = Rule {
    why: "a server votes for the first candidate of a term that asks, also if this candidate asks again",
    hint: Hint {
        question: "For which candidate has your server voted in the term of the request?",
        idea: "Store the id of the candidate. Grant the vote if no id is stored, or the same id. Forget the id whenever the term rises.",
        solution: ("2a/rust/src/raft/election.rs", "fn on_request_vote("),
    },
};

pub(super) const ONE_VOTE: Rule = Rule {
    why: "a server has one vote in each term, and a candidate has given it to itself",
    hint: Hint {
        question: "Where does your server remember that it has voted, and when does it forget it?",
        idea: "Store the id of the candidate when you vote, also your own id. Forget it only when the term rises.",
        solution: ("2a/rust/src/raft/election.rs", "fn on_request_vote("),
    },
};

pub(super) const NEWER_TERM: Rule = Rule {
    why: "a message with a higher term makes every server a follower in this term",
    hint: Hint {
        question: "What does figure 2 say under \"All Servers\"?",
        idea: "Compare the terms before you look at the type of a message, also for replies. If the term of the message is higher, take it, forget your vote, and become a follower.",
        solution: ("2a/rust/src/raft/election.rs", "fn check_term("),
    },
};

pub(super) const OLDER_TERM: Rule = Rule {
    why: "a request from an earlier term is refused, and the reply tells the sender the current term",
    hint: Hint {
        question: "What should the sender of an outdated request learn from your reply?",
        idea: "If the term of a request is lower than yours, change nothing, and send a refusal with your own term.",
        solution: ("2a/rust/src/raft/election.rs", "fn check_term("),
    },
};

pub(super) const OLD_REPLY: Rule = Rule {
    why: "a reply from an earlier term is ignored; only requests are refused",
    hint: Hint {
        question: "The outdated message is itself a reply. Does its sender wait for anything?",
        idea: "Look at the type of an outdated message. Refuse a request, and drop a reply.",
        solution: ("2a/rust/src/raft/election.rs", "fn check_term("),
    },
};

pub(super) const MAJORITY: Rule = Rule {
    why: "a candidate becomes leader exactly when more than half of all servers have voted for it in this term; a reply that arrives twice is still one vote",
    hint: Hint {
        question: "Which replies does your candidate count? Can a reply be a refusal, be from an earlier election, or arrive twice?",
        idea: "Keep a set of the voters. Start each election with a set that contains only your own id. Add the sender of a reply only if the reply grants the vote and has your current term.",
        solution: ("2a/rust/src/raft/election.rs", "fn count_vote("),
    },
};

pub(super) const HEARTBEAT: Rule = Rule {
    why: "a leader sends AppendEntries to all other servers at once, and again every 50 to 150 ms",
    hint: Hint {
        question: "How do the other servers learn that there is a leader, and that it still works?",
        idea: "When you become leader, and on each `wake` as leader, send AppendEntries to each other server, and set `wake` to `now` plus 100.",
        solution: ("2a/rust/src/raft/mod.rs", "fn send_heartbeats("),
    },
};

pub(super) const FOLLOW: Rule = Rule {
    why: "a server that gets AppendEntries from the leader of its term is a follower, replies, and restarts its election timeout",
    hint: Hint {
        question: "What does AppendEntries with your own term tell you about the election?",
        idea: "Become a follower, set a new election timeout, and reply. Keep your vote, because the term is the same.",
        solution: ("2a/rust/src/raft/election.rs", "fn follow("),
    },
};

pub(super) const ELECTS: Rule = Rule {
    why: "a majority of servers that can reach each other must elect a leader within 5 s",
    hint: Hint {
        question: "Look at the times of the elections in the timeline. Do the servers start them at the same moment, or not at all?",
        idea: "Choose a new random timeout for each election, with a generator that starts from the `seed` of the event `start`. Restart the timeout only when you start an election, grant a vote, hear from the leader, or stop being the leader.",
        solution: ("2a/rust/src/raft/election.rs", "fn reset_election_timer("),
    },
};

pub(super) const STABLE: Rule = Rule {
    why: "the leader must not change while nothing fails",
    hint: Hint {
        question: "Why did a follower start an election, although the leader was working?",
        idea: "The shortest election timeout must be several times as long as the time between two heartbeats, and each heartbeat must restart it.",
        solution: ("2a/rust/src/raft/mod.rs", "fn send_heartbeats("),
    },
};

pub(super) const REPEATABLE: Rule = Rule {
    why: "the same events must give the same answers, so that you can repeat a failure",
    hint: Hint {
        question: "What does your program use besides its events?",
        idea: "Start your random number generator from `seed`. Use `now`, not the clock of the computer. Do not loop over a hash map in Rust or Go: its order changes with each run.",
        solution: ("2a/rust/src/raft/election.rs", "fn start("),
    },
};

pub(super) const ONE_LEADER: Rule = Rule {
    why: "a term has at most one leader (Election Safety, figure 3)",
    hint: Hint {
        question: "Which server has voted for both leaders?",
        idea: "A server has one vote in each term. It forgets the vote only when its term rises: not when it becomes a follower in the same term, and not in a crash.",
        solution: ("2a/rust/src/raft/election.rs", "fn check_term("),
    },
};

pub(super) const TERM_RISES: Rule = Rule {
    why: "the term of a server never decreases",
    hint: Hint {
        question: "Where does your server copy the term of a message?",
        idea: "Take the term of a message only if it is higher than yours.",
        solution: ("2a/rust/src/raft/election.rs", "fn check_term("),
    },
};

pub(super) const RECEIVER: Rule = Rule {
    why: "`to` must be the id of another server",
    hint: Hint {
        question: "To which ids does your server send?",
        idea: "The list `servers` of the event `start` contains your own id too. Leave it out.",
        solution: ("2a/rust/src/raft/election.rs", "fn start("),
    },
};

pub(super) const FEW_MESSAGES: Rule = Rule {
    why: "servers that have nothing new to tell each other send only heartbeats and their replies",
    hint: Hint {
        question: "Which of your messages are sent because another message arrived? Does this chain end?",
        idea: "Send heartbeats every 100 ms. After a reply, send again only if this reply has changed nextIndex and the follower still lacks entries. Never reply to a reply from an earlier term.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_reply("),
    },
};

pub(super) const APPEND: Rule = Rule {
    why: "a follower stores entries that continue its log, and reports the index of the last entry of the message as `matchIndex`",
    hint: Hint {
        question: "At which index does the first entry of the message belong?",
        idea: "Indexes start at 1. The first entry of the message has the index prevLogIndex + 1. Reply with matchIndex = prevLogIndex + the number of entries.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_entries("),
    },
};

pub(super) const APPLY: Rule = Rule {
    why: "a server applies each entry once, in the order of the log, when it learns that the entry is committed",
    hint: Hint {
        question: "Up to which index has your server applied its log, and up to which index is the log committed?",
        idea: "Remember the index of the last applied entry. When the commit index rises, add each entry up to it to `apply`, also an entry whose command is null. Never lower either index.",
        solution: ("2b/rust/src/raft/replication.rs", "fn commit("),
    },
};

pub(super) const PREVIOUS: Rule = Rule {
    why: "a follower refuses entries unless its log has an entry at prevLogIndex with the term prevLogTerm",
    hint: Hint {
        question: "What does your log contain at prevLogIndex?",
        idea: "Check that the entry exists, and that its term is prevLogTerm. Do this for messages without entries too. Index 0 with term 0 always matches.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_entries("),
    },
};

pub(super) const CONFLICT: Rule = Rule {
    why: "a follower removes entries exactly if one of them has another term than the new entry at its index; then it removes all later ones too",
    hint: Hint {
        question: "Which entries does your follower remove? What happens if an old, shorter message arrives late?",
        idea: "Compare each new entry with your entry at the same index. Skip it if the terms are equal. Otherwise remove your entry and all later ones, and append the new entry.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_entries("),
    },
};

pub(super) const LEADER_COMMIT: Rule = Rule {
    why: "`leaderCommit` holds only for entries that the message has shown to be equal to those of the leader",
    hint: Hint {
        question: "Can your log have entries after the end of the message that the leader does not have?",
        idea: "Commit up to the minimum of leaderCommit and prevLogIndex + the number of entries. Do not use the length of your log.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_entries("),
    },
};

pub(super) const UP_TO_DATE: Rule = Rule {
    why: "a server votes only for a candidate whose log is at least as up-to-date as its own (section 5.4.1)",
    hint: Hint {
        question: "Which log is more up-to-date: a longer one, or one whose last entry has a higher term?",
        idea: "Compare the terms of the last entries first. Compare the indexes only if these terms are equal. A candidate sends both numbers in RequestVote.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_request_vote("),
    },
};

pub(super) const REPLICATE: Rule = Rule {
    why: "a leader appends a proposed command to its log, and sends it to the followers with AppendEntries",
    hint: Hint {
        question: "Which entries does each follower still need?",
        idea: "Keep nextIndex for each follower; it starts after your last entry. Send all entries from nextIndex on, with the index and the term of the entry before them.",
        solution: ("2b/rust/src/raft/replication.rs", "fn send_entries("),
    },
};

pub(super) const CONFIRMED: Rule = Rule {
    why: "a leader does not send entries again that a follower has confirmed; otherwise its heartbeats grow with the log",
    hint: Hint {
        question: "What does a successful reply tell the leader about the next entry to send?",
        idea: "After a success, raise matchIndex to the index in the reply, and set nextIndex to the index after it.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_reply("),
    },
};

pub(super) const GO_BACK: Rule = Rule {
    why: "after a refusal, a leader tries again with earlier entries, down to the first one",
    hint: Hint {
        question: "Server 3 has an empty log. Which `prevLogIndex` can it accept?",
        idea: "Only 0. After a refusal, set nextIndex to the reply's `matchIndex` plus 1, and send the entries from there on.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_reply("),
    },
};

pub(super) const COMMIT: Rule = Rule {
    why: "the leader commits an entry of its term exactly when a majority has it",
    hint: Hint {
        question: "How many servers have this entry? Does your leader count itself, and does it count a follower twice?",
        idea: "Keep for each follower the highest matchIndex of its successful replies. Sort these numbers together with your own last index, and take the highest index that a majority has reached.",
        solution: ("2b/rust/src/raft/replication.rs", "fn count_copies("),
    },
};

pub(super) const FIGURE_8: Rule = Rule {
    why: "a leader must not commit an entry of an earlier term by counting its copies (figure 8)",
    hint: Hint {
        question: "Could another server still be elected and replace this entry?",
        idea: "Count copies only for entries of your current term. When you commit such an entry, all earlier entries are committed too.",
        solution: ("2b/rust/src/raft/replication.rs", "fn count_copies("),
    },
};

pub(super) const OLD_COPIES: Rule = Rule {
    why: "a leader counts only the copies that followers have confirmed in its current term",
    hint: Hint {
        question: "A follower has confirmed entry 2 in term 1. Is this the same entry 2 that the leader has in term 3?",
        idea: "Set `matchIndex` of all followers to 0 after each election, and ignore each reply from an earlier term.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_vote_reply("),
    },
};

pub(super) const AGREES: Rule = Rule {
    why: "all servers of a connected majority must apply a new command",
    hint: Hint {
        question: "Which server is behind, and what does the leader send to it after a refusal?",
        idea: "After a refusal, lower nextIndex of this follower and send again. Repeat with each heartbeat all that is not acknowledged, because messages can be lost. Send leaderCommit in every AppendEntries.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_append_reply("),
    },
};

pub(super) const SAME_COMMAND: Rule = Rule {
    why: "all servers apply the same command at an index, and each proposed command at most once (State Machine Safety, figure 3)",
    hint: Hint {
        question: "Which leader committed this index first, and which servers really had the entry then?",
        idea: "Reset nextIndex and matchIndex each time you become leader. Ignore replies from earlier terms, and take matchIndex from the reply. From lab 2C on, write every change of the log, also on the leader.",
        solution: ("2b/rust/src/raft/replication.rs", "fn on_vote_reply("),
    },
};

pub(super) const SAVE_VOTE: Rule = Rule {
    why: "term and vote must survive a crash (figure 2, \"persistent state\")",
    hint: Hint {
        question: "In which places do term and vote change, and does each of these answers have a `write`?",
        idea: "At the end of each event, compare term and vote with what you wrote last, and write them if they differ. Read them from `disk` in the event `start`.",
        solution: ("2c/rust/src/raft/persistence.rs", "fn save("),
    },
};

pub(super) const SAVE_LOG: Rule = Rule {
    why: "after a crash, a server must have the same log as before",
    hint: Hint {
        question: "Which keys does your server write when it appends an entry, and when it removes one?",
        idea: "Give each entry its own key. Write the entry when you append it, and write null when you remove it. Read all entries from `disk` in the event `start`.",
        solution: ("2c/rust/src/raft/log.rs", "fn remove("),
    },
};

pub(super) const COMPACT: Rule = Rule {
    why: "a server removes the entries that its snapshot includes from the disk",
    hint: Hint {
        question: "Which keys are still on the disk after a snapshot?",
        idea: "Write the snapshot to the key `snapshot`, and null to the keys of all entries up to its index, in the same answer.",
        solution: ("2d/rust/src/raft/snapshots.rs", "fn compact("),
    },
};

pub(super) const AFTER_SNAPSHOT: Rule = Rule {
    why: "the log continues after the snapshot with the same indexes as before",
    hint: Hint {
        question: "What does your server compare prevLogIndex and prevLogTerm with, if this entry is the last one of the snapshot?",
        idea: "Keep the index and the term of the last entry of the snapshot. Use them wherever the entry before your first entry is needed.",
        solution: ("2d/rust/src/raft/snapshots.rs", "fn compact("),
    },
};

pub(super) const RESTORE: Rule = Rule {
    why: "after a crash, a server installs its latest snapshot, and applies only the entries after it",
    hint: Hint {
        question: "What does the state machine contain after a restart? Is each snapshot on the disk, also one that came from the leader?",
        idea: "Write each snapshot with its index and term. In the event `start`, install it, and set the commit index and the last applied index to its index.",
        solution: ("2d/rust/src/raft/snapshots.rs", "fn load_snapshot("),
    },
};

pub(super) const INSTALL: Rule = Rule {
    why: "a server installs a snapshot exactly if it is newer than its state machine, with the state that belongs to its index",
    hint: Hint {
        question: "Is the snapshot newer than what your server has applied? Do its index and its state belong together?",
        idea: "Install a snapshot only if its index is higher than your commit index, and reply with success in both cases. Ignore an event `snapshot` that is older than your latest snapshot.",
        solution: ("2d/rust/src/raft/snapshots.rs", "fn on_install_snapshot("),
    },
};

pub(super) const LATER_ENTRIES: Rule = Rule {
    why: "a follower keeps the entries after a snapshot exactly if it has the snapshot's last entry, with the same term (figure 13, steps 6 and 7)",
    hint: Hint {
        question: "The snapshot ends in the middle of your log. Which later entries may the leader have counted, and which cannot be right?",
        idea: "Compare `lastIncludedTerm` with the term of your entry at `lastIncludedIndex`, as you do with `prevLogTerm`.",
        solution: ("2d/rust/src/raft/snapshots.rs", "fn on_install_snapshot("),
    },
};

pub(super) const SNAPSHOT_AS_HEARTBEAT: Rule = Rule {
    why: "a server that gets InstallSnapshot from the leader of its term is a follower, and restarts its election timeout",
    hint: Hint {
        question: "While the leader sends you snapshots, it sends no AppendEntries. How do you know that it is alive?",
        idea: "Begin the handling of InstallSnapshot with the same steps as that of AppendEntries.",
        solution: ("2d/rust/src/raft/snapshots.rs", "fn on_install_snapshot("),
    },
};

pub(super) const CATCH_UP: Rule = Rule {
    why: "all servers must apply a new command, also a server that needs entries which the leader has removed",
    hint: Hint {
        question: "What does your leader send to a follower whose nextIndex is inside the snapshot?",
        idea: "Send InstallSnapshot instead of AppendEntries, again with each heartbeat. The reply is an AppendEntriesReply, which moves nextIndex to the entry after the snapshot.",
        solution: ("2d/rust/src/raft/mod.rs", "fn replicate("),
    },
};

pub(super) const REPLY: Rule = Rule {
    why: "the leader replies to a request when it has applied the entry, with the result of the command",
    hint: Hint {
        question: "When does the leader know the result, and how does it know which client waits for it?",
        idea: "Put client, number and command into the log entry. When you apply the entry, execute the command. If you are the leader, add the result to `reply`.",
        solution: ("3a/rust/src/service/store.rs", "fn apply("),
    },
};

pub(super) const ONCE: Rule = Rule {
    why: "a write that arrives again is not executed again, and gets the same result",
    hint: Hint {
        question: "The log can contain a request twice. How does each server notice this when it applies the second entry?",
        idea: "For each client, store the number and the result of its latest request when you apply it, on all servers. Execute a request only if its number is higher. From lab 3B on, this table is a part of the snapshot.",
        solution: ("3a/rust/src/service/store.rs", "fn apply("),
    },
};

pub(super) const LINEARIZABLE: Rule = Rule {
    why: "each request must take effect exactly once, at a moment between its first sending and its reply",
    hint: Hint {
        question: "Is the result too old, or was a request executed twice? Did the server that replied still have a majority?",
        idea: "Send `get` through the log like the other commands. Let all servers detect repeated requests when they apply them, also those that arrive after a later request. After a restart or a snapshot, values and requests must belong to the same index.",
        solution: ("3a/rust/src/service/store.rs", "fn apply("),
    },
};

pub(super) const SERVES: Rule = Rule {
    why: "each client must get a reply when the network works and all servers run",
    hint: Hint {
        question: "What does your leader do with a request that it has executed before, if the first reply was lost?",
        idea: "Reply to a repeated request with the stored result. Do not drop it.",
        solution: ("3a/rust/src/service/store.rs", "fn apply("),
    },
};

pub(super) const LIMIT: Rule = Rule {
    why: "the store must take a snapshot when its log reaches `limit` bytes",
    hint: Hint {
        question: "No event `snapshot` arrives in this lab. When does your server compact its log?",
        idea: "After you have applied entries, compare the size of the log with `limit`. If it is too large, take a snapshot of the store at the last applied index.",
        solution: ("3b/rust/src/service/mod.rs", "fn take_snapshot("),
    },
};

pub(super) const STORE_SNAPSHOT: Rule = Rule {
    why: "after a restart, the store must have all values, and the latest request of each client",
    hint: Hint {
        question: "What does your store change when it applies an entry? Is all of it in the snapshot?",
        idea: "Put the values and the table of requests into the snapshot, and restore both. JSON turns the keys of a map into strings.",
        solution: ("3b/rust/src/service/mod.rs", "fn handle("),
    },
};

pub(super) const SAME_ROLE: Rule = Rule {
    why: "only a timeout, a majority of votes, a message of the leader or a higher term changes the role or the term",
    hint: OLDER_TERM.hint,
};

pub(super) const KEEP: Rule = Rule {
    why: "a follower accepts entries that continue its log; this log has each entry that it has confirmed, until a leader replaces the entry",
    hint: Hint {
        question: "Does your log have the entry at prevLogIndex? If not, which earlier answer has confirmed it?",
        idea: "Reply with a `matchIndex` only if you have stored all entries up to it. A late message, a restart or a snapshot must not lose an entry, or change its term.",
        ..APPEND.hint
    },
};

pub(super) const LAST_ENTRY: Rule = Rule {
    why: "a candidate sends the index and the term of its last entry, also after a restart or a snapshot",
    hint: Hint {
        question: "Compare your log with the correct one in the report. At which event did they begin to differ?",
        idea: "An entry keeps the term in which a leader created it. From lab 2C on, write each change of the log. From lab 2D on, a snapshot keeps the term of its last entry, not the current term.",
        ..UP_TO_DATE.hint
    },
};

pub(super) const OWN_LOG: Rule = Rule {
    why: "only a leader sends entries and snapshots, and each message agrees with its log, its snapshot and its commit index",
    hint: Hint {
        question: "Where does your server take this field from? Is it still the leader?",
        idea: "`prevLogTerm`, `lastIncludedTerm` and the terms of the entries come from the log. They can be lower than the current term. A leader appends at most one entry without a command, when it is elected.",
        ..REPLICATE.hint
    },
};

pub(super) const LIKE_A_MAP: Rule = Rule {
    why: "the leader replies like one map that executes each request once, in the order of arrival, also after a restart",
    hint: Hint {
        question: "Search the files of the events for this key and this client. Was a request repeated, or did the server restart?",
        idea: "Look for a repeated request when you apply it. Values and results can be 0, negative, or larger than 32 bits. A snapshot has all values and all clients, as they were at its index.",
        ..ONCE.hint
    },
};
