//! The stages that disturb one commit. Each stage tries its fault at the first message of the
//! commit, then at the second, and so on.

use serde_json::{Value, json};

use super::cluster::{Action, CALL_LIMIT, Cluster, LONGEST_TTL};
use super::hints;
use super::isolation::{ONE as READER, TWO};
use crate::lessons::Story;
use crate::viewer::Run;
use crate::{StageResult, Stop, Trial};

/// The highest number of messages after which a fault begins. A commit of two keys needs about ten.
const MOST_MESSAGES: usize = 40;

const ATOMIC: &str =
    "The writer changes both keys in one transaction, so a reader sees both changes or none.";

pub(super) const LOST_COMMIT: &str = "A client may return `committed` only if the store has accepted the commit of the primary key.\n\
    The store must reject it after a rollback. Once it is accepted, no key may be rolled back.";

const VISIBLE_ABORT: &str =
    "A client may return `aborted` only if the primary key is not committed, and never will be.";

/// A commit that changes two keys on different stores from "old" to "new". Its fault has just
/// begun.
struct Case<'a, 'b> {
    cluster: &'a mut Cluster<'b>,
    writer: &'a str,
    /// The keys, in the order in which the reader reads them.
    keys: [&'a str; 2],
}

/// Runs `test` for each message of a commit, and for both orders of the keys.
fn at_each_message(
    cluster: &mut Cluster<'_>,
    action: Action,
    scenario: &str,
    test: fn(&mut Case<'_, '_>) -> StageResult<()>,
) -> StageResult<()> {
    for after in 0..MOST_MESSAGES {
        for is_reversed in [false, true] {
            // Each case has new keys, so that the locks of earlier cases do not disturb it.
            let number = cluster.now();
            let bob = format!("bob-{number}");
            let sue = format!("sue-{number}");
            let writer = format!("client-{}", 2 + cluster.killed());
            cluster.begin_scenario("");
            cluster.write(&writer, &[&bob, &sue], "old")?;

            cluster.begin_scenario(scenario);
            cluster.note(&format!("{bob} and {sue} are \"old\""));
            cluster.begin(&writer)?;
            cluster.set(&writer, &[&bob, &sue], "new")?;

            cluster.plan_fault(&writer, action, after);
            cluster.begin_call(&writer, json!({"event": "commit"}))?;
            cluster.run_until(CALL_LIMIT, Cluster::fault_has_begun)?;
            // If the commit has no message left to disturb, all positions have been tried.
            if !cluster.fault_has_begun() {
                cluster.repair();
                return cluster.finish_call(&writer).map(drop);
            }

            let keys = if is_reversed {
                [&*sue, &*bob]
            } else {
                [&*bob, &*sue]
            };
            test(&mut Case {
                cluster,
                writer: &writer,
                keys,
            })?;
        }
    }
    Ok(())
}

impl Case<'_, '_> {
    /// Begins a transaction that reads both keys, and returns their common value.
    fn read(&mut self) -> StageResult<Value> {
        self.cluster.begin(READER)?;
        let first = self.cluster.get(READER, self.keys[0])?;
        self.read_second(first)
    }

    /// Checks that the reader's second key has the value of its first key, and returns this value.
    fn read_second(&mut self, first: Value) -> StageResult<Value> {
        if first != "old" && first != "new" {
            let why = "The key has had only these two values.";
            return Err(self.cluster.failure(
                READER,
                "\"old\" or \"new\"",
                &first.to_string(),
                why,
            ));
        }
        self.cluster
            .reads(READER, &self.keys[1..], first.clone(), ATOMIC)?;
        Ok(first)
    }

    /// Checks that the reader still reads `seen`, and ends its transaction.
    fn read_again(&mut self, seen: &Value) -> StageResult<()> {
        let why = "A transaction that reads a key twice gets the same value.";
        self.cluster.reads(READER, &self.keys, seen.clone(), why)?;
        self.cluster.commit(READER).map(drop)
    }

    /// Waits for the writer's commit, and returns its outcome.
    fn outcome(&mut self) -> StageResult<Value> {
        Ok(self.cluster.finish_call(self.writer)?["outcome"].clone())
    }

    fn must_commit(&mut self, why: &str) -> StageResult<Value> {
        match self.outcome()? {
            outcome if outcome == "committed" => Ok(outcome),
            other => {
                Err(self
                    .cluster
                    .failure(self.writer, "\"committed\"", &other.to_string(), why))
            }
        }
    }

    /// Checks that a new transaction agrees with the writer's outcome, and with the value that an
    /// earlier reader has `seen`.
    fn check_end(&mut self, outcome: &Value, seen: &Value) -> StageResult<()> {
        self.cluster.begin(READER)?;
        let first = self.cluster.get(READER, self.keys[0])?;
        self.check_outcome(outcome, self.keys[0], &first)?;
        if outcome == "committed" || outcome == "aborted" {
            let second = self.cluster.get(READER, self.keys[1])?;
            self.check_outcome(outcome, self.keys[1], &second)?;
        }
        let value = self.read_second(first)?;

        if seen == "new" && value != "new" {
            let why = "An earlier transaction has already read the new value.";
            return Err(self
                .cluster
                .failure(READER, "\"new\"", &value.to_string(), why));
        }
        self.cluster.commit(READER).map(drop)
    }

    /// Checks the writer's outcome against the `value` of a key that a later transaction has read.
    fn check_outcome(&self, outcome: &Value, key: &str, value: &Value) -> StageResult<()> {
        let (expected, why) = match outcome.as_str() {
            Some("committed") if value == "old" => ("new", LOST_COMMIT),
            Some("aborted") if value == "new" => ("old", VISIBLE_ABORT),
            _ => return Ok(()),
        };

        let writer = self.writer;
        let expected = format!("{key} = {expected:?}, or another outcome of the commit");
        let got = format!(
            "a wrong commit: {writer} returned {outcome}, but a later transaction reads {key} = {value}"
        );
        let mut stop = self.cluster.failure(writer, &expected, &got, why);
        if let Stop::Failed(failure) = &mut stop {
            failure.commands = vec![self.cluster.replay_outcome(writer)];
            failure.commands.extend(self.cluster.replay(READER));
        }
        Err(stop)
    }

    /// Checks that a transaction that only writes the keys commits if the application repeats it.
    fn overwrite(&mut self) -> StageResult<()> {
        let deadline = self.cluster.now() + LONGEST_TTL;
        // The first attempt after the deadline may only remove the lock, so there is a second one.
        let mut late_attempts = 0;
        loop {
            late_attempts += u32::from(self.cluster.now() > deadline);
            self.cluster.begin(READER)?;
            self.cluster.set(READER, &self.keys[..1], "newer")?;
            let outcome = self.cluster.commit(READER)?;

            if outcome == "committed" {
                return Ok(());
            }
            if late_attempts == 2 {
                let why = "A writer must also remove expired locks. This one has tried for 10 s.";
                return Err(self.cluster.failure(
                    READER,
                    "\"committed\"",
                    &outcome.to_string(),
                    why,
                ));
            }
            self.cluster.run_for(2500)?;
        }
    }
}

pub(super) fn slow_writer(trial: &Trial) -> StageResult {
    let scenario = "The network delays the writer's messages for 60 ms.";
    // The delay is shorter than the timeout of the starters, because repeated requests belong to
    // the next stage.
    let mut cluster = Cluster::start(trial, hints::WAIT)?;
    at_each_message(&mut cluster, Action::Hold, scenario, |case| {
        read_during_delay(case, 60)
    })?;
    Ok(None)
}

/// Reads the keys while the writer's messages are held for `delay_ms`. The writer must still
/// commit.
fn read_during_delay(case: &mut Case<'_, '_>, delay_ms: u64) -> StageResult<()> {
    let has_returned = !case.cluster.is_busy(case.writer);
    let end = case.cluster.now() + delay_ms;
    case.cluster.begin(READER)?;
    case.cluster
        .begin_call(READER, json!({"event": "get", "key": case.keys[0]}))?;
    case.cluster
        .run_for(end.saturating_sub(case.cluster.now()))?;
    case.cluster.repair();

    let first = case.cluster.finish_call(READER)?["value"].clone();
    let outcome =
        case.must_commit("The writer is alive, and its locks live for at least 500 ms.")?;
    if has_returned && first != "new" {
        let why = "The commit returned `committed` before this transaction began.";
        return Err(case
            .cluster
            .failure(READER, "\"new\"", &first.to_string(), why));
    }

    let seen = case.read_second(first)?;
    case.read_again(&seen)?;
    case.check_end(&outcome, &seen)
}

pub(super) fn lost_message(trial: &Trial) -> StageResult {
    let scenario = "The network loses one message.";
    let mut cluster = Cluster::start(trial, hints::RETRY)?;
    cluster.begin_scenario(scenario);

    // These are the requests and replies of `begin` and `get`.
    for after in 0..4 {
        cluster.plan_fault(READER, Action::LoseOne, after);
        cluster.begin(READER)?;
        cluster.reads(READER, &["bob"], Value::Null, "The key was never written.")?;
        cluster.repair();
        cluster.commit(READER)?;
    }

    at_each_message(&mut cluster, Action::LoseOne, scenario, |case| {
        let outcome = case.must_commit(
            "The client repeats the request, and the store accepts a repeated request.",
        )?;
        case.check_end(&outcome, &Value::Null)
    })?;

    cluster.hint = hints::WAIT;
    let scenario = "The network delays the writer's messages for 300 ms.";
    at_each_message(&mut cluster, Action::Hold, scenario, |case| {
        read_during_delay(case, 300)
    })?;

    // The reader above may have paused for the whole delay. This one finds the locks when they are
    // already old.
    at_each_message(&mut cluster, Action::Hold, scenario, |case| {
        case.cluster.run_for(240)?;
        read_during_delay(case, 60)
    })?;
    Ok(None)
}

pub(super) fn dead_client(trial: &Trial) -> StageResult {
    let scenario = "The writer dies during its commit.";
    let mut cluster = Cluster::start(trial, hints::RESOLVE)?;
    at_each_message(&mut cluster, Action::Hold, scenario, |case| {
        let result = case.cluster.take_result(case.writer).unwrap_or_default();
        case.cluster.kill(case.writer);
        case.check_end(&result["outcome"], &Value::Null)
    })?;

    at_each_message(&mut cluster, Action::Hold, scenario, |case| {
        case.cluster.kill(case.writer);
        case.overwrite()
    })?;
    Ok(None)
}

pub(super) fn outage(trial: &Trial) -> StageResult {
    let mut cluster = Cluster::start(trial, hints::UNKNOWN)?;
    let scenario = "The writer's network fails for 3 s.";
    at_each_message(&mut cluster, Action::LoseAll, scenario, |case| {
        case.cluster.run_for(3000)?;
        case.cluster.repair();
        let outcome = case.outcome()?;
        case.check_end(&outcome, &Value::Null)
    })?;

    cluster.begin_scenario(
        "The oracle is not reachable for 3 s. `begin` cannot fail, so it must keep trying.",
    );
    cluster.plan_fault("oracle", Action::LoseAll, 0);
    cluster.begin_call(TWO, json!({"event": "begin"}))?;
    cluster.run_for(3000)?;
    cluster.repair();
    cluster.finish_call(TWO)?;
    cluster.reads(TWO, &["bob"], Value::Null, "The key was never written.")?;

    cluster.begin_scenario("A store is not reachable for 3 s.");
    cluster.write(READER, &["bob"], "old")?;
    cluster.begin(READER)?;
    cluster.plan_fault("store-1", Action::LoseAll, 0);
    cluster.begin_call(READER, json!({"event": "get", "key": "bob"}))?;
    cluster.run_for(3000)?;
    cluster.repair();

    let value = cluster.finish_call(READER)?["value"].clone();
    if value != "old" {
        let why = "`get` cannot fail, so it must keep trying.";
        return Err(cluster.failure(READER, "\"old\"", &value.to_string(), why));
    }
    Ok(None)
}

pub(super) fn late_messages(trial: &Trial) -> StageResult {
    let scenario = "The writer seems dead to the reader, but its messages arrive later.";
    let mut cluster = Cluster::start(trial, hints::LATE)?;
    at_each_message(&mut cluster, Action::Hold, scenario, |case| {
        let seen = case.read()?;
        case.cluster.repeat_earlier_messages();
        finish_late(case, &seen)
    })?;

    // The writer above may give up before its locks expire, and then never sees a rejection.
    cluster.hint = hints::REJECTED;
    let scenario = "The writer is paused during its commit, until a reader has read its keys.";
    at_each_message(&mut cluster, Action::Pause, scenario, |case| {
        let seen = case.read()?;
        finish_late(case, &seen)
    })?;
    Ok(None)
}

/// Lets the writer finish its commit after the reader has `seen` a value of the keys.
fn finish_late(case: &mut Case<'_, '_>, seen: &Value) -> StageResult<()> {
    case.cluster.repair();
    let outcome = case.outcome()?;
    case.cluster.run_for(100)?;
    case.read_again(seen)?;
    case.check_end(&outcome, seen)
}

/// Lets a writer die during its commit, and a reader clean up. The `seed` counts the last messages
/// of the commit that are never sent.
pub(in crate::lessons) fn story(trial: &Trial, seed: u64) -> Story {
    // Two prewrites, a timestamp and two commits.
    const MESSAGES: u64 = 5;
    let mut cluster = match Cluster::start(trial, hints::RESOLVE) {
        Ok(cluster) => cluster,
        Err(stop) => return Story::new(Vec::new(), Run::default(), Err(stop)),
    };

    let writer = TWO;
    let keys = ["sue", "bob"];
    let mut run = || {
        cluster.write(writer, &keys, "old")?;
        cluster.begin_scenario("The writer dies during its commit.");
        cluster.note("bob and sue are \"old\"");
        cluster.begin(writer)?;
        cluster.set(writer, &keys, "new")?;

        let delivered = MESSAGES - 1 - seed.saturating_sub(1) % MESSAGES;
        cluster.plan_fault(writer, Action::Hold, delivered as usize);
        cluster.begin_call(writer, json!({"event": "commit"}))?;
        cluster.run_until(CALL_LIMIT, Cluster::fault_has_begun)?;
        cluster.kill(writer);

        let cluster = &mut cluster;
        Case {
            cluster,
            writer,
            keys,
        }
        .read()
        .map(drop)
    };

    let outcome = run();
    Story::new(cluster.story(), cluster.view(), outcome)
}
