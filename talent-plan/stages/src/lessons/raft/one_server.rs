//! The stages that check one rule after another on a single server.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::answer::{Outgoing, Role, log_size, long_command};
use super::rules;
use super::script::Vote::{Granted, Refused};
use super::script::{HEARTBEAT_MS, Script, acknowledgement, append, last_index, vote};
use super::{LARGEST_LOG, SNAPSHOT_THRESHOLD};
use crate::{Rule, StageResult, Trial};

/// The index and the term of the last entry of an empty log.
const EMPTY: (u64, u64) = (0, 0);

pub(super) fn follower(trial: &Trial) -> StageResult {
    Script::start(trial, 3)?.expect_state(Role::Follower, 0, &rules::START)?;
    Ok(None)
}

pub(super) fn candidate(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    for term in [1, 2] {
        server.time_out()?;
        for peer in [2, 3] {
            server.expect_sent(
                peer,
                &json!({"type": "RequestVote", "term": term}),
                &rules::ELECTION,
            )?;
        }
    }
    Ok(None)
}

pub(super) fn votes(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    server.expect_vote(2, 1, EMPTY, Granted, &rules::GRANT)?;
    server.expect_vote(3, 1, EMPTY, Refused, &rules::ONE_VOTE)?;
    server.expect_vote(2, 1, EMPTY, Granted, &rules::GRANT)?;
    server.expect_vote(3, 5, EMPTY, Granted, &rules::GRANT)?;
    server.expect_vote(3, 4, EMPTY, Refused, &rules::OLDER_TERM)?;
    server.time_out()?;
    server.expect_vote(3, 6, EMPTY, Refused, &rules::ONE_VOTE)?;
    Ok(None)
}

pub(super) fn leader(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 5)?;
    server.time_out()?;
    server.time_out()?;
    // The server is in term 2. Only the first reply counts: the others are a duplicate, a refusal,
    // and a vote of the earlier term.
    for (from, term, decision) in [
        (2, 2, Granted),
        (2, 2, Granted),
        (3, 2, Refused),
        (4, 1, Granted),
    ] {
        server.receive(from, &vote(term, decision))?;
        server.expect_state(Role::Candidate, 2, &rules::MAJORITY)?;
    }

    let is_reply = |sent: &&Outgoing| sent.message["type"] != "RequestVote";
    let replies = json!(Vec::from_iter(server.sent.iter().filter(is_reply)));
    server.expect_field("send", &json!([]), &replies, &rules::OLD_REPLY)?;

    server.receive(5, &vote(2, Granted))?;
    server.expect_state(Role::Leader, 2, &rules::MAJORITY)?;
    for _ in 0..3 {
        for peer in 2..=5 {
            server.expect_sent(
                peer,
                &json!({"type": "AppendEntries", "term": 2}),
                &rules::HEARTBEAT,
            )?;
        }

        let wake = server.answer.wake;
        let now = server.now;
        let expected = format!("`wake` at most {HEARTBEAT_MS} ms after {now}");
        let got = format!("`wake` is {wake}");
        server.expect(
            wake <= now + HEARTBEAT_MS,
            &expected,
            &got,
            &rules::HEARTBEAT,
        )?;
        server.wait(HEARTBEAT_MS, |_| false)?;
    }
    drop(server);

    // Half of the servers are not a majority.
    let mut server = Script::start(trial, 4)?;
    server.time_out()?;
    for (from, role) in [(2, Role::Candidate), (3, Role::Leader)] {
        server.receive(from, &vote(1, Granted))?;
        server.expect_state(role, 1, &rules::MAJORITY)?;
    }
    Ok(None)
}

pub(super) fn step_down(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    let reply = |term: u64, success| json!({"type": "AppendEntriesReply", "term": term, "success": success});
    server.time_out()?;
    // The heartbeats go on for longer than the longest election timeout.
    for _ in 0..12 {
        server.receive(2, &append(1, EMPTY, &[], 0))?;
        server.expect_state(Role::Follower, 1, &rules::FOLLOW)?;
        server.expect_sent(2, &reply(1, true), &rules::FOLLOW)?;
        server.wait(100, |_| false)?;
        server.expect_state(Role::Follower, 1, &rules::FOLLOW)?;
    }
    server.expect_vote(3, 1, EMPTY, Refused, &rules::ONE_VOTE)?;

    server.elect()?;
    server.receive(2, &append(1, EMPTY, &[], 0))?;
    server.expect_state(Role::Leader, 2, &rules::OLDER_TERM)?;
    server.expect_sent(2, &reply(2, false), &rules::OLDER_TERM)?;

    let mut refusal = reply(3, false);
    refusal["matchIndex"] = 0.into();
    server.receive(3, &refusal)?;
    server.expect_state(Role::Follower, 3, &rules::NEWER_TERM)?;

    server.elect()?;
    server.receive(3, &vote(5, Refused))?;
    server.expect_state(Role::Follower, 5, &rules::NEWER_TERM)?;
    Ok(None)
}

pub(super) fn timer(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    let mut timeouts = BTreeSet::new();
    for _ in 0..10 {
        let start = server.now;
        server.time_out()?;
        timeouts.insert(server.now - start);
    }
    let got = format!("ten timeouts, always {timeouts:?} ms");
    server.expect(
        timeouts.len() > 1,
        "different timeouts",
        &got,
        &rules::TIMER,
    )?;

    // The server has voted for itself, so it refuses both requests.
    let term = server.answer.term;
    for _ in 0..11 {
        server.receive(2, &append(1, EMPTY, &[], 0))?;
        server.expect_vote(3, server.answer.term, EMPTY, Refused, &rules::ONE_VOTE)?;
        server.wait(100, |_| false)?;
    }
    let has_timed_out = server.answer.term > term;
    server.expect(
        has_timed_out,
        "a new election within 1100 ms",
        "none",
        &rules::TIMER,
    )?;

    server.elect()?;
    // After this wait, the next heartbeat is due within 100 ms, whatever its interval.
    server.wait(100, |_| false)?;
    let term = server.answer.term + 1;
    server.receive(2, &vote(term, Refused))?;
    let now = server.now;
    let wake = server.answer.wake;
    server.wait(100, |_| false)?;
    let expected = format!(
        "a new election timeout of more than 100 ms when it stops being the leader at {now}"
    );
    let got = format!("`wake` was {wake}, and it started an election");
    server.expect(server.answer.term == term, &expected, &got, &rules::TIMER)?;

    // Each vote postpones the server's own election. Its log may have an entry by now.
    for term in term + 1..=term + 11 {
        server.expect_vote(3, term, (1, term - 1), Granted, &rules::GRANT)?;
        server.wait(100, |_| false)?;
        server.expect_state(Role::Follower, term, &rules::TIMER)?;
    }
    Ok(None)
}

pub(super) fn entries(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    server.expect_accepted(
        &append(1, EMPTY, &[(1, "a"), (1, "b")], 0),
        2,
        &rules::APPEND,
    )?;
    server.expect_applied(1, &[], &rules::APPLY)?;
    server.expect_accepted(&append(1, (2, 1), &[(1, "c")], 1), 3, &rules::APPEND)?;
    server.expect_applied(1, &["a"], &rules::APPLY)?;
    for applied in [&["b", "c"][..], &[]] {
        server.expect_accepted(&append(1, (3, 1), &[], 3), 3, &rules::APPEND)?;
        server.expect_applied(2, applied, &rules::APPLY)?;
    }

    // The messages are still heartbeats.
    for _ in 0..12 {
        server.wait(100, |_| false)?;
        server.receive(2, &append(1, (3, 1), &[], 3))?;
        server.expect_state(Role::Follower, 1, &rules::FOLLOW)?;
    }
    Ok(None)
}

/// Starts a follower whose log has three entries of term 1 that are not committed.
fn with_three_entries(trial: &Trial) -> StageResult<Script<'_>> {
    let mut server = Script::start(trial, 3)?;
    server.expect_accepted(
        &append(1, EMPTY, &[(1, "a"), (1, "b"), (1, "c")], 0),
        3,
        &rules::APPEND,
    )?;
    Ok(server)
}

pub(super) fn conflicts(trial: &Trial) -> StageResult {
    let mut server = with_three_entries(trial)?;
    server.expect_refused(&append(1, (4, 1), &[(1, "e")], 0), &rules::PREVIOUS)?;

    // An earlier, shorter message arrives late.
    server.expect_accepted(&append(1, EMPTY, &[(1, "a")], 0), 1, &rules::APPEND)?;
    server.expect_accepted(&append(1, (3, 1), &[], 0), 3, &rules::CONFLICT)?;

    server.expect_refused(&append(2, (3, 2), &[], 0), &rules::PREVIOUS)?;
    // A follower may remove the conflicting entry 3 when it refuses. Entry 2 is still there.
    server.expect_accepted(&append(2, (1, 1), &[], 2), 1, &rules::APPEND)?;
    server.expect_applied(1, &["a"], &rules::LEADER_COMMIT)?;

    server.expect_accepted(&append(2, (1, 1), &[(2, "x")], 2), 2, &rules::CONFLICT)?;
    server.expect_applied(2, &["x"], &rules::CONFLICT)?;
    server.expect_refused(&append(2, (3, 1), &[], 2), &rules::CONFLICT)?;
    Ok(None)
}

pub(super) fn up_to_date(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    server.expect_accepted(
        &append(2, EMPTY, &[(1, "a"), (2, "b"), (2, "c")], 0),
        3,
        &rules::APPEND,
    )?;

    // The index and the term of each candidate's last entry. The server's own are (3, 2).
    let candidates = [
        ((2, 2), Refused),
        ((9, 1), Refused),
        ((3, 2), Granted),
        ((2, 3), Granted),
    ];
    for (term, (last, decision)) in (3..).zip(candidates) {
        server.expect_vote(3, term, last, decision, &rules::UP_TO_DATE)?;
    }

    // A good log does not earn a second vote in the same term.
    server.expect_vote(2, 6, (9, 5), Refused, &rules::ONE_VOTE)?;

    server.time_out()?;
    let request = json!({"type": "RequestVote", "lastLogIndex": 3, "lastLogTerm": 2});
    server.expect_sent(2, &request, &rules::UP_TO_DATE)?;
    Ok(None)
}

pub(super) fn commit(trial: &Trial) -> StageResult {
    let mut server = with_three_entries(trial)?;
    server.elect()?;
    server.event(json!({"event": "propose", "command": "d"}))?;
    server.expect_applied(1, &[], &rules::COMMIT)?;

    let has_command = |sent: &Outgoing| {
        let last = sent.message["entries"]
            .as_array()
            .and_then(|entries| entries.last());
        sent.to == 2 && last.is_some_and(|entry| entry["command"] == "d" && entry["term"] == 2)
    };
    let message = server.next_message(has_command)?.unwrap_or_default();
    // The leader may have added an entry without a command before.
    let index = last_index(&message);
    let expected =
        r#"AppendEntries to server 2 that ends with {"term":2,"command":"d"}, as entry 4 or 5"#;
    server.expect(
        matches!(index, 4 | 5),
        expected,
        &json!(server.sent).to_string(),
        &rules::REPLICATE,
    )?;

    // A majority has the entries up to 3, but none of them is of the leader's term.
    server.receive(3, &acknowledgement(&json!(2), 3))?;
    server.expect_applied(1, &[], &rules::FIGURE_8)?;

    server.receive(2, &acknowledgement(&json!(2), index))?;
    let mut commands = vec![json!("a"), json!("b"), json!("c"), json!("d")];
    if index == 5 {
        commands.insert(3, Value::Null);
    }
    let entry = |(index, command): (u64, Value)| json!({"index": index, "command": command});
    let wanted = (1..).zip(commands).map(entry).collect();
    server.expect_field(
        "apply",
        &wanted,
        &json!(server.answer.apply),
        &rules::COMMIT,
    )?;

    // An earlier reply arrives late.
    server.receive(2, &acknowledgement(&json!(2), 3))?;
    server.next_message(|sent| sent.to == 2)?;
    let heartbeat = json!({"type": "AppendEntries", "prevLogIndex": index});
    server.expect_sent(2, &heartbeat, &rules::CONFIRMED)?;
    drop(server);

    fills_empty_log(trial)?;
    leads_twice(trial)
}

/// Checks that a leader goes back to the first entry for a follower that has none.
fn fills_empty_log(trial: &Trial) -> StageResult<()> {
    let mut server = with_three_entries(trial)?;
    server.elect()?;
    let refusal =
        json!({"type": "AppendEntriesReply", "term": 2, "success": false, "matchIndex": 0});

    // A leader may go back by only one entry for each refusal.
    for _ in 0..6 {
        let message = server.next_message(|sent| sent.to == 3)?;
        if message.is_some_and(|message| message["prevLogIndex"] == 0) {
            break;
        }
        server.receive(3, &refusal)?;
    }

    server.next_message(|sent| sent.to == 3)?;
    let from_the_start = json!({"type": "AppendEntries", "prevLogIndex": 0});
    server.expect_sent(3, &from_the_start, &rules::GO_BACK)
}

/// Checks that a leader of five servers does not count the copies that it has heard of in an
/// earlier term.
fn leads_twice(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 5)?;
    server.elect()?;
    for command in ["a", "b"] {
        server.event(json!({"event": "propose", "command": command}))?;
    }
    server.receive(2, &acknowledgement(&json!(1), 2))?;
    server.expect_applied(1, &[], &rules::COMMIT)?;

    server.expect_accepted(&append(2, EMPTY, &[(2, "x")], 0), 1, &rules::CONFLICT)?;
    server.elect()?;
    server.event(json!({"event": "propose", "command": "c"}))?;
    // Only the leader and server 3 have the new entry 2. Servers 2 and 4 confirm that of term 1.
    for (from, term) in [(3, 3), (4, 1)] {
        server.receive(from, &acknowledgement(&json!(term), 2))?;
        server.expect_applied(1, &[], &rules::OLD_COPIES)?;
    }
    Ok(None)
}

pub(super) fn saved_vote(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    // The term rises first, so that the vote is the only change of its answer.
    server.receive(3, &append(4, EMPTY, &[], 0))?;
    server.restart()?;
    server.expect_state(Role::Follower, 4, &rules::SAVE_VOTE)?;

    server.expect_vote(3, 4, EMPTY, Granted, &rules::GRANT)?;
    server.restart()?;
    server.expect_state(Role::Follower, 4, &rules::SAVE_VOTE)?;
    server.expect_vote(2, 4, EMPTY, Refused, &rules::SAVE_VOTE)?;

    server.time_out()?;
    server.restart()?;
    server.expect_state(Role::Follower, 5, &rules::SAVE_VOTE)?;
    server.expect_vote(2, 5, EMPTY, Refused, &rules::SAVE_VOTE)?;
    Ok(None)
}

pub(super) fn saved_log(trial: &Trial) -> StageResult {
    let mut server = with_three_entries(trial)?;
    server.restart()?;
    server.expect_accepted(&append(1, (3, 1), &[], 1), 3, &rules::SAVE_LOG)?;
    server.expect_applied(1, &["a"], &rules::SAVE_LOG)?;

    server.expect_accepted(&append(2, (1, 1), &[(2, "x")], 1), 2, &rules::CONFLICT)?;
    server.restart()?;
    let applied_at_start = server.answer.apply.len();
    server.expect_refused(&append(3, (3, 1), &[], 0), &rules::SAVE_LOG)?;
    server.expect_accepted(&append(3, (2, 2), &[], 2), 2, &rules::SAVE_LOG)?;
    // A server that stores its commit index may apply the first entry at once.
    let skipped = applied_at_start.min(1);
    server.expect_applied(1 + skipped as u64, &["a", "x"][skipped..], &rules::SAVE_LOG)?;

    // The server leads and crashes. Then the replies to its messages arrive.
    server.elect()?;
    server.event(json!({"event": "propose", "command": "y"}))?;
    server.restart()?;
    server.receive(3, &acknowledgement(&json!(4), 3))?;
    server.expect_state(Role::Follower, 4, &rules::SAVE_VOTE)?;
    Ok(None)
}

pub(super) fn compact(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    let command = long_command("a");
    server.expect_accepted(
        &append(1, EMPTY, &[(1, command.as_str()); 10], 10),
        10,
        &rules::APPEND,
    )?;
    server.expect_accepted(&append(1, (10, 1), &[(1, "b")], 10), 11, &rules::APPEND)?;

    server.event(json!({"event": "snapshot", "index": 10, "state": "ten"}))?;
    let size = log_size(&server.disk);
    let got = format!(
        "{size} bytes, in the keys {:?}",
        Vec::from_iter(server.disk.keys())
    );
    server.expect(
        size < 500,
        "less than 500 bytes on the disk besides the key `snapshot`",
        &got,
        &rules::COMPACT,
    )?;

    server.expect_accepted(&append(1, (10, 1), &[], 10), 10, &rules::AFTER_SNAPSHOT)?;
    // A late message begins inside the snapshot. The server may accept or refuse it.
    server.receive(2, &append(1, (8, 1), &[(1, &command)], 9))?;
    server.expect_applied(1, &[], &rules::APPLY)?;

    server.restart()?;
    server.expect_installed(&json!({"index": 10, "state": "ten"}), &rules::RESTORE)?;
    server.expect_accepted(&append(1, (11, 1), &[], 11), 11, &rules::AFTER_SNAPSHOT)?;
    server.expect_applied(11, &["b"], &rules::RESTORE)?;
    Ok(None)
}

/// Returns an `InstallSnapshot`. `last` is the index and the term of its last entry.
fn snapshot(term: u64, last: (u64, u64), data: &str) -> Value {
    let (last_index, last_term) = last;
    json!({"type": "InstallSnapshot", "term": term, "lastIncludedIndex": last_index, "lastIncludedTerm": last_term, "data": data})
}

pub(super) fn install(trial: &Trial) -> StageResult {
    snapshot_beyond_the_log(trial)?;
    snapshot_inside_the_log(trial)
}

fn snapshot_inside_the_log(trial: &Trial) -> StageResult {
    let mut server = with_three_entries(trial)?;
    server.expect_accepted(&snapshot(1, (1, 1), "one"), 1, &rules::INSTALL)?;
    server.expect_accepted(&append(1, (3, 1), &[], 0), 3, &rules::LATER_ENTRIES)?;

    // This snapshot conflicts with entry 2. A server that wrongly keeps entry 3 of term 1 would
    // grant the vote.
    server.expect_accepted(&snapshot(2, (2, 2), "two"), 2, &rules::INSTALL)?;
    server.expect_vote(3, 3, (3, 1), Refused, &rules::LATER_ENTRIES)?;

    server.receive(2, &snapshot(2, (9, 2), "nine"))?;
    server.expect_installed(&Value::Null, &rules::OLDER_TERM)?;

    server.time_out()?;
    server.expect_accepted(&snapshot(4, (9, 2), "nine"), 9, &rules::INSTALL)?;
    server.expect_state(Role::Follower, 4, &rules::SNAPSHOT_AS_HEARTBEAT)?;
    Ok(None)
}

fn snapshot_beyond_the_log(trial: &Trial) -> StageResult {
    let mut server = with_three_entries(trial)?;
    server.expect_accepted(&append(1, (3, 1), &[], 1), 3, &rules::APPEND)?;
    let snapshot = snapshot(2, (20, 2), "twenty");
    server.expect_accepted(&snapshot, 20, &rules::INSTALL)?;
    server.expect_installed(&json!({"index": 20, "state": "twenty"}), &rules::INSTALL)?;

    // The state machine has taken this snapshot before it got the leader's.
    server.event(json!({"event": "snapshot", "index": 1, "state": "one"}))?;
    server.expect_accepted(
        &append(2, (20, 2), &[(2, "x")], 21),
        21,
        &rules::AFTER_SNAPSHOT,
    )?;
    server.expect_applied(21, &["x"], &rules::APPLY)?;

    server.receive(2, &snapshot)?;
    server.expect_installed(&Value::Null, &rules::INSTALL)?;
    server.expect_accepted(&append(2, (21, 2), &[], 21), 21, &rules::INSTALL)?;
    Ok(None)
}

/// Sends a request to the leader, lets the followers acknowledge all entries, and checks the reply.
fn expect_result(
    server: &mut Script<'_>,
    (client, number): (u64, u64),
    command: &Value,
    result: &Value,
    rule: &Rule,
) -> StageResult<()> {
    server.event(
        json!({"event": "request", "client": client, "number": number, "command": command}),
    )?;

    let wanted = json!({"client": client, "number": number, "result": result});
    // After a restart, the leader may also reply to earlier requests.
    let reply = |server: &Script<'_>| {
        let mut replies = server.answer.reply.iter();
        json!(replies.rfind(|reply| (reply.client, reply.number) == (client, number)))
    };

    for _ in 0..10 {
        if !reply(server).is_null() {
            break;
        }
        if let Some(message) = server.next_message(|sent| sent.to == 2)? {
            let accepted = acknowledgement(&message["term"], last_index(&message));
            server.receive(2, &accepted)?;
            if reply(server).is_null() {
                continue;
            }
            server.expect_field("reply", &wanted, &reply(server), rule)?;
            return server.receive(3, &accepted);
        }
    }
    server.expect_field("reply", &wanted, &reply(server), rule)
}

pub(super) fn requests(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    server.elect()?;
    expect_result(
        &mut server,
        (1, 1),
        &json!(["put", "x", 10]),
        &json!("OK"),
        &rules::REPLY,
    )?;
    expect_result(
        &mut server,
        (1, 2),
        &json!(["increment", "x"]),
        &json!(11),
        &rules::REPLY,
    )?;
    expect_result(
        &mut server,
        (2, 1),
        &json!(["increment", "y"]),
        &json!(1),
        &rules::REPLY,
    )?;

    server.event(
        json!({"event": "request", "client": 2, "number": 2, "command": ["put", "y", 20]}),
    )?;
    server.expect_field(
        "reply",
        &json!([]),
        &json!(server.answer.reply),
        &rules::REPLY,
    )?;
    Ok(None)
}

pub(super) fn repeated(trial: &Trial) -> StageResult {
    let mut server = Script::start(trial, 3)?;
    server.elect()?;
    for (request, result) in [((1, 1), 1), ((2, 1), 2), ((1, 1), 1), ((1, 2), 3)] {
        expect_result(
            &mut server,
            request,
            &json!(["increment", "x"]),
            &json!(result),
            &rules::ONCE,
        )?;
    }

    // A copy of an earlier request arrives late.
    server.event(
        json!({"event": "request", "client": 1, "number": 1, "command": ["increment", "x"]}),
    )?;
    expect_result(
        &mut server,
        (2, 2),
        &json!(["increment", "x"]),
        &json!(4),
        &rules::ONCE,
    )?;

    // A second execution of the first `put` would undo the other client's.
    for (request, command, result) in [
        ((1, 3), json!(["put", "y", 10]), json!("OK")),
        ((2, 3), json!(["put", "y", 20]), json!("OK")),
        ((1, 3), json!(["put", "y", 10]), json!("OK")),
        ((2, 4), json!(["increment", "y"]), json!(21)),
    ] {
        expect_result(&mut server, request, &command, &result, &rules::ONCE)?;
    }
    Ok(None)
}

/// Starts a leader with a limit for its log. Client 2 increments `x` once, and then client 1 does
/// so 250 times.
fn after_many_requests(trial: &Trial) -> StageResult<Script<'_>> {
    let mut server = Script::start_with(
        trial,
        json!({"servers": [1, 2, 3], "limit": SNAPSHOT_THRESHOLD}),
    )?;
    server.elect()?;
    let increment = json!(["increment", "x"]);
    expect_result(&mut server, (2, 1), &increment, &json!(1), &rules::REPLY)?;
    for number in 1..=250 {
        expect_result(
            &mut server,
            (1, number),
            &increment,
            &json!(number + 1),
            &rules::REPLY,
        )?;

        let size = log_size(&server.disk);
        let expected =
            format!("at most {LARGEST_LOG} bytes on the disk besides the key `snapshot`");
        server.expect(
            size <= LARGEST_LOG,
            &expected,
            &format!("{size} bytes"),
            &rules::LIMIT,
        )?;
    }
    Ok(server)
}

pub(super) fn limit(trial: &Trial) -> StageResult {
    after_many_requests(trial).map(|_| None)
}

pub(super) fn restored_store(trial: &Trial) -> StageResult {
    let mut server = after_many_requests(trial)?;
    server.restart()?;
    server.elect()?;
    for (request, result) in [((1, 251), 252), ((2, 1), 1)] {
        expect_result(
            &mut server,
            request,
            &json!(["increment", "x"]),
            &json!(result),
            &rules::STORE_SNAPSHOT,
        )?;
    }
    Ok(None)
}
