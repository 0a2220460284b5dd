//! Gives statements to the learner's program, serves its calls, and compares with the model.

use std::collections::HashSet;
use std::mem::discriminant;

use serde_json::{Value, json};
use simulation::Random;

use super::model::{Row, Statement, Tables, index_prefix};
use super::store::{Call, Store, differences, show};
use super::{NARROW_SCAN, NUMBERS, ONE_TRANSACTION, TABLES, Workload, pick};
use crate::{Failure, JsonLines, Rule, StageResult, Stop, Trial};

/// The maximum number of calls for one statement.
const MAX_CALLS: usize = 5000;
/// The maximum number of random statements that another client runs during one statement.
const MAX_RIVALS: usize = 6;
/// With another client, one statement of each kind meets this many conflicts in a row. The number
/// exceeds the usual limits on attempts.
const CONFLICTS_IN_SERIES: usize = 130;

pub(super) struct Session<'a> {
    workload: &'a Workload,
    program: JsonLines,
    replay: String,
    random: Random,
    tables: Tables,
    store: Store,
    /// The events of the current statement.
    timeline: Vec<String>,
}

impl<'a> Session<'a> {
    /// Runs all statements of the workload.
    pub(super) fn run(trial: &Trial, workload: &'a Workload) -> StageResult {
        for seed in trial.seeds(if workload.has_rival { 2 } else { 1 }) {
            Self::run_with_seed(trial, workload, seed)?;
        }
        Ok(None)
    }

    fn run_with_seed(trial: &Trial, workload: &'a Workload, seed: u64) -> StageResult<()> {
        let mut session = Self {
            workload,
            program: JsonLines::start(trial, "table")?,
            replay: format!("{} < table.jsonl | tail", trial.program),
            random: Random::new(seed),
            tables: Tables::default(),
            store: Store::default(),
            timeline: Vec::new(),
        };

        let mut contended = HashSet::new();
        for number in 0..workload.length {
            let statement = (workload.statement)(&mut session.random, number);
            let mut after = session.tables.clone();
            after.execute(&statement);

            // A long series is hard to read, so it comes late.
            let is_contended = workload.has_rival
                && number > workload.length / 2
                && after != session.tables
                && contended.insert(discriminant(&statement));
            let conflicts = if is_contended { CONFLICTS_IN_SERIES } else { 0 };
            session.statement(&statement, conflicts)?;
        }
        Ok(())
    }

    /// Checks that the statement takes effect at one moment: at its commit if it changes the store,
    /// and otherwise at any moment between its start and its return. Its first `conflicts` commits
    /// fail.
    fn statement(&mut self, statement: &Statement, mut conflicts: usize) -> StageResult<()> {
        let mut event = json!(statement);
        self.timeline = vec![statement.to_line()];
        let mut allowed = Vec::new();
        let mut has_written = false;
        // A random statement could end a series of conflicts early.
        let mut rivals = if conflicts > 0 { MAX_RIVALS } else { 0 };
        let mut scan_limit = 1;

        for _ in 0..MAX_CALLS {
            // If the statement would change nothing at this moment, the program may return the
            // result of this moment, whatever other clients do later.
            if !has_written {
                let mut after = self.tables.clone();
                let result = after.execute(statement);
                scan_limit = scan_limit.max(result.as_array().map_or(0, Vec::len) + 1);
                if after == self.tables {
                    allowed.push(result);
                }
            }

            let call = self.program.ask(&event)?;
            if let Call::Return { result } = call {
                self.store.roll_back();
                // If no such moment explains the result, run the statement in the model, so that
                // the checks report the wrong result or the missing write.
                if !has_written && !allowed.contains(&result) {
                    allowed = vec![self.tables.execute(statement)];
                }
                self.check_result(statement, &result, &allowed)?;
                return self.check_store();
            }

            let is_commit = matches!(call, Call::Commit);
            if is_commit && conflicts > 0 && self.store.contend() {
                conflicts -= 1;
                let line = "ANOTHER CLIENT changes the same keys, and changes them back";
                self.timeline.push(line.into());
            } else if is_commit && self.workload.has_rival && self.random.chance(400) {
                self.interfere(statement);
            }

            let before = is_commit.then(|| self.store.committed.clone());
            event = self.serve(call, scan_limit)?;
            if before.is_some_and(|before| before != self.store.committed) {
                if !has_written {
                    has_written = true;
                    allowed = vec![self.tables.execute(statement)];
                }
                self.check_store()?;
            } else if self.workload.has_rival && rivals < MAX_RIVALS && self.random.chance(200) {
                rivals += 1;
                let other = (self.workload.statement)(&mut self.random, self.workload.length);
                self.rival(&other);
            }
        }

        let got = format!("{MAX_CALLS} calls without `return`");
        Err(self.failure("the result of the statement", &got, &ONE_TRANSACTION))
    }

    fn serve(&mut self, call: Call, scan_limit: usize) -> StageResult<Value> {
        let Some((reply, line)) = self.store.serve(call) else {
            let got = "another call, but no transaction is open";
            return Err(self.failure("the call `begin`", got, &ONE_TRANSACTION));
        };
        self.timeline.push(format!("  {line}"));

        let found = reply["pairs"].as_array().map_or(0, Vec::len);
        if found > scan_limit {
            let expected = format!("a scan whose range has no more keys than {scan_limit}");
            return Err(self.failure(&expected, &format!("{found} keys"), &NARROW_SCAN));
        }
        Ok(reply)
    }

    /// Lets another client change or delete the row of `statement`, or take its email.
    fn interfere(&mut self, statement: &Statement) {
        let (table, mut row) = match *statement {
            Statement::Insert { table, ref row } | Statement::Update { table, ref row } => {
                (table, row.clone())
            }
            Statement::Delete { table, id } => (
                table,
                Row {
                    id,
                    email: None,
                    age: 0,
                },
            ),
            Statement::Select { .. } => return,
        };

        match self.random.below(4) {
            0 => return self.rival(&Statement::Delete { table, id: row.id }),
            1 => row.age = pick(&mut self.random, NUMBERS),
            // Take the first id, or the second if the statement itself uses the first.
            _ => row.id = NUMBERS[usize::from(row.id == NUMBERS[0])],
        }
        self.rival(&Statement::Update { table, row });
    }

    /// Lets another client run a statement. The timeline shows it only if it changes a table.
    fn rival(&mut self, statement: &Statement) {
        if self.tables.execute(statement) == "done" {
            self.store.replace(self.tables.pairs());
            let line = format!("ANOTHER CLIENT commits {}", statement.to_line());
            self.timeline.push(line);
        }
    }

    fn check_result(
        &self,
        statement: &Statement,
        got: &Value,
        allowed: &[Value],
    ) -> StageResult<()> {
        if allowed.contains(got) {
            return Ok(());
        }

        let rule = match statement {
            Statement::Select { .. } => self.workload.select,
            _ => self.workload.outcome,
        };
        let expected = format!("the result {}", allowed[0]);
        Err(self.failure(&expected, &format!("the result {got}"), rule))
    }

    fn check_store(&self) -> StageResult<()> {
        let expected = self.tables.pairs();
        let got = &self.store.committed;
        let mut keys = differences(&expected, got);
        for table in TABLES {
            for index in self.workload.later_indexes {
                keys.retain(|key| !key.starts_with(&index_prefix(table, *index)));
            }
        }
        if keys.is_empty() {
            return Ok(());
        }

        let [expected, got] = [&expected, got].map(|pairs| {
            let lines = keys.iter().take(4).map(|key| show(key, pairs.get(*key)));
            format!("in the store:\n{}", Vec::from_iter(lines).join("\n"))
        });
        Err(self.failure(&expected, &got, self.workload.content))
    }

    fn failure(&self, expected: &str, got: &str, rule: &Rule) -> Stop {
        let mut timeline = self.timeline.clone();
        if timeline.len() > 30 {
            timeline.splice(1..timeline.len() - 28, ["  ...".to_owned()]);
        }

        Stop::from(Failure {
            timeline,
            commands: vec![self.replay.clone()],
            expected: expected.into(),
            got: got.into(),
            why: rule.why.into(),
            hint: rule.hint,
        })
    }
}
