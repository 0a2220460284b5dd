//! The stages that run transactions step by step on a working network.

use serde_json::{Value, json};

use super::cluster::{Action, Cluster};
use super::hints;
use crate::{StageResult, Trial};

pub(super) const ONE: &str = "client-1";
pub(super) const TWO: &str = "client-2";

const NO_CONFLICT: &str = "No other transaction has committed one of its keys since it began, so this transaction must commit.";

/// The calls of a client. Each function waits for the result.
impl Cluster<'_> {
    pub(super) fn begin(&mut self, client: &str) -> StageResult<()> {
        self.call(client, json!({"event": "begin"})).map(drop)
    }

    pub(super) fn get(&mut self, client: &str, key: &str) -> StageResult<Value> {
        Ok(self.call(client, json!({"event": "get", "key": key}))?["value"].clone())
    }

    pub(super) fn set(&mut self, client: &str, keys: &[&str], value: &str) -> StageResult<()> {
        for key in keys {
            self.call(client, json!({"event": "set", "key": key, "value": value}))?;
        }
        Ok(())
    }

    pub(super) fn commit(&mut self, client: &str) -> StageResult<Value> {
        Ok(self.call(client, json!({"event": "commit"}))?["outcome"].clone())
    }

    /// Checks that the client reads `expected` from each key.
    pub(super) fn reads(
        &mut self,
        client: &str,
        keys: &[&str],
        expected: impl Into<Value>,
        why: &str,
    ) -> StageResult<()> {
        let expected = expected.into();
        for key in keys {
            let got = self.get(client, key)?;
            if got != expected {
                return Err(self.failure(
                    client,
                    &format!("{key} = {expected}"),
                    &format!("{key} = {got}"),
                    why,
                ));
            }
        }
        Ok(())
    }

    /// Checks the outcome of a commit. Then it leaves time for messages that the client does not
    /// wait for.
    fn expect_outcome(&mut self, client: &str, expected: &str, why: &str) -> StageResult<()> {
        let got = self.commit(client)?;
        if got != expected {
            return Err(self.failure(client, &format!("{expected:?}"), &got.to_string(), why));
        }
        self.run_for(100)
    }

    /// Runs a transaction that sets the keys to `value`, and must commit.
    pub(super) fn write(&mut self, client: &str, keys: &[&str], value: &str) -> StageResult<()> {
        self.begin(client)?;
        self.set(client, keys, value)?;
        self.expect_outcome(client, "committed", NO_CONFLICT)
    }

    /// Begins a scenario in which `bob` and `sue` are "old", and both clients have begun a
    /// transaction.
    fn two_transactions(&mut self, scenario: &str) -> StageResult<()> {
        self.begin_scenario("");
        self.write(ONE, &["bob", "sue"], "old")?;
        self.begin_scenario(scenario);
        self.note("bob and sue are \"old\"");
        self.begin(ONE)?;
        self.begin(TWO)
    }
}

pub(super) fn client(trial: &Trial) -> StageResult {
    let mut cluster = Cluster::start(trial, hints::CLIENT)?;
    cluster.begin(ONE)?;
    cluster.reads(
        ONE,
        &["bob"],
        Value::Null,
        "A key that was never written has the value null.",
    )?;

    cluster.set(ONE, &["bob"], "first")?;
    cluster.set(ONE, &["bob", "sue", "joe"], "second")?;
    cluster.reads(
        ONE,
        &["bob"],
        "second",
        "A transaction reads its own last write.",
    )?;
    cluster.expect_outcome(ONE, "committed", NO_CONFLICT)?;

    let why = "A transaction sees all transactions that were committed before it began.";
    cluster.begin(TWO)?;
    cluster.reads(TWO, &["bob", "sue", "joe"], "second", why)?;
    cluster.expect_outcome(
        TWO,
        "committed",
        "A transaction without writes always commits.",
    )?;

    for (key, other_store) in [("bob", "store-2"), ("sue", "store-1")] {
        cluster.begin_scenario(&format!(
            "The key {key} does not belong to {other_store}, which is not reachable."
        ));
        cluster.plan_fault(other_store, Action::LoseAll, 0);
        cluster.write(TWO, &[key], "third")?;
        cluster.begin(ONE)?;
        cluster.reads(ONE, &[key], "third", why)?;
        cluster.expect_outcome(ONE, "committed", NO_CONFLICT)?;
        cluster.repair();
    }
    Ok(None)
}

pub(super) fn snapshot(trial: &Trial) -> StageResult {
    let mut cluster = Cluster::start(trial, hints::SNAPSHOT)?;
    let why = "A transaction reads the data as it was when the transaction began.";
    cluster.two_transactions("This scenario tests for a dirty read, and for read skew.")?;
    cluster.set(TWO, &["bob", "sue"], "new")?;
    cluster.reads(ONE, &["bob"], "old", why)?;
    cluster.expect_outcome(TWO, "committed", NO_CONFLICT)?;
    cluster.reads(ONE, &["sue", "bob"], "old", why)?;
    cluster.expect_outcome(
        ONE,
        "committed",
        "A transaction without writes always commits.",
    )?;

    cluster.two_transactions(
        "This scenario tests for a phantom: a key that appears during a transaction.",
    )?;
    cluster.set(TWO, &["joe"], "new")?;
    cluster.expect_outcome(TWO, "committed", NO_CONFLICT)?;
    cluster.reads(ONE, &["joe"], Value::Null, why)?;
    cluster.expect_outcome(
        ONE,
        "committed",
        "A transaction without writes always commits.",
    )?;

    cluster.two_transactions("This scenario is write skew, which snapshot isolation allows.")?;
    cluster.set(ONE, &["bob"], "one")?;
    cluster.set(TWO, &["sue"], "two")?;
    cluster.reads(ONE, &["sue"], "old", why)?;
    cluster.reads(TWO, &["bob"], "old", why)?;
    cluster.expect_outcome(ONE, "committed", NO_CONFLICT)?;
    cluster.expect_outcome(TWO, "committed", NO_CONFLICT)?;
    Ok(None)
}

pub(super) fn conflicts(trial: &Trial) -> StageResult {
    let mut cluster = Cluster::start(trial, hints::CONFLICT)?;
    for (shared, other) in [("bob", "sue"), ("sue", "bob")] {
        cluster.two_transactions(&format!(
            "This scenario tests for a lost update of {shared}."
        ))?;
        cluster.set(ONE, &[shared], "one")?;
        cluster.set(TWO, &["bob", "sue"], "two")?;
        cluster.expect_outcome(ONE, "committed", NO_CONFLICT)?;
        cluster.expect_outcome(
            TWO,
            "aborted",
            "If two concurrent transactions write the same key, only the first one commits.",
        )?;

        let why = "An aborted transaction changes no key, and removes its locks.";
        cluster.scenario = why.into();
        // The client may remove its locks after the call has returned.
        cluster.run_for(50)?;
        let began = cluster.now();
        cluster.begin(ONE)?;
        cluster.reads(ONE, &[shared], "one", "")?;
        cluster.reads(ONE, &[other], "old", "")?;
        let waited = cluster.now() - began;
        if waited >= 300 {
            let got = format!("{waited} ms");
            let why = "The reader has probably waited for such a lock.";
            return Err(cluster.failure(ONE, "two reads within 300 ms", &got, why));
        }

        cluster.set(ONE, &["bob", "sue"], "three")?;
        cluster.expect_outcome(ONE, "committed", NO_CONFLICT)?;
    }
    Ok(None)
}
