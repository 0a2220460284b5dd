//! The stage that gives one process many commands.
//!
//! A new process computes all offsets by replay. Only a process that reads after its own writes
//! uses the offsets that a write or a compaction has put into the keydir.

use super::store::{OVERWRITES, Reply, Store, large};
use super::{expect_small_directory, hints};
use crate::lessons::server::{self, Server};
use crate::{Output, Rule, StageResult, Status, Trial, quote};

const BATCH: Rule = Rule {
    why: "`batch` opens the store once, executes each line of standard input as a command, and exits with code 0.",
    hint: hints::BATCH,
};

pub(in crate::lessons) const APPENDED: Rule = Rule {
    why: "this process wrote the record, so its offset comes from the write and not from replay. Each write, also that of a tombstone, must advance the append position by the bytes of its record.",
    hint: hints::APPEND_POSITION,
};

const REOPENED: Rule = Rule {
    why: "after replay, the offset of the next record is the end of the log, even if the log ends with a tombstone.",
    hint: hints::APPEND_POSITION,
};

const TRUNCATED: Rule = Rule {
    why: "the limit on the file size may have left a torn record. After recovery, the offset of the next record is the end of the truncated log.",
    hint: hints::APPEND_POSITION,
};

const MOVED: Rule = Rule {
    why: "a compaction moves the live records, so the keydir needs the new offset of each one.",
    hint: hints::NEW_OFFSETS,
};

const APPENDED_AFTER_COMPACTION: Rule = Rule {
    why: "after a compaction, the offset of the next record is the end of the new log, not of the old one.",
    hint: hints::NEW_OFFSETS,
};

/// Something that happens to the store.
pub(in crate::lessons) enum Step {
    Set(String, String),
    Remove(String),
    /// A key, its correct value, and the rule that another reply breaks.
    Get(String, Option<String>, &'static Rule),
    /// A new process opens the store.
    Restart,
    /// The disk fills up during a write of this value. Then a new process opens the store.
    TornWrite(String),
}

impl Step {
    fn set(key: &str, value: &str) -> Self {
        Self::Set(key.into(), value.into())
    }

    fn get(key: &str, value: &str, rule: &'static Rule) -> Self {
        Self::Get(key.into(), Some(value.into()), rule)
    }

    /// Returns the line for `batch`, or `None` if the step ends the process.
    fn line(&self) -> Option<String> {
        match self {
            Self::Set(key, value) => Some(format!("set {key} {value}")),
            Self::Remove(key) => Some(format!("rm {key}")),
            Self::Get(key, ..) => Some(format!("get {key}")),
            Self::Restart | Self::TornWrite(_) => None,
        }
    }
}

pub(super) fn run(trial: &Trial) -> StageResult {
    let mut store = new_store(trial)?;
    let output = store.run(&["batch"])?;
    if output.status == Status::Code(2) && has_server(trial)? {
        let steps = Vec::from_iter(appends().into_iter().chain(compactions()));
        server::offsets::play(trial, &steps)?;
        return Ok(Some("through your server".into()));
    }
    store.check(&output, &[Reply::silent(0)])?;

    play(&mut new_store(trial)?, &appends())?;

    let mut store = new_store(trial)?;
    play(&mut store, &compactions())?;
    let why = "one process set a key 100 times to a value of 100 kB. It must compact after a write, not only at startup.";
    expect_small_directory(&mut store, why)?;

    without_replay(trial)?;
    Ok(None)
}

fn new_store(trial: &Trial) -> StageResult<Store<'_>> {
    Ok(Store::empty(trial, BATCH.why, BATCH.hint)?)
}

fn has_server(trial: &Trial) -> StageResult<bool> {
    let directory = tempfile::tempdir_in(&trial.directory)?;
    let mut server = Server::start(trial.program.command(), directory.path())?;
    Ok(server.connect().is_ok())
}

/// Returns reads after each kind of write, and after each way to open a log.
fn appends() -> Vec<Step> {
    vec![
        Step::set("a", "1"),
        Step::get("a", "1", &APPENDED),
        // This value has more bytes than characters.
        Step::set("b", "é漢🦀"),
        Step::get("b", "é漢🦀", &APPENDED),
        Step::set("c", "333"),
        Step::get("c", "333", &APPENDED),
        Step::Remove("b".into()),
        Step::Get("b".into(), None, &APPENDED),
        Step::set("a", "4444"),
        Step::get("a", "4444", &APPENDED),
        Step::Remove("a".into()),
        Step::Restart,
        Step::set("d", "55555"),
        Step::get("d", "55555", &REOPENED),
        Step::TornWrite(large(1)),
        Step::set("e", "666666"),
        Step::get("e", "666666", &TRUNCATED),
    ]
}

/// Returns reads of an old and a new record after each overwrite, because any of them may start a
/// compaction.
fn compactions() -> Vec<Step> {
    // The record of `moved` follows garbage, so a compaction changes its offset.
    let mut steps = vec![Step::set("a", "0"), Step::set("moved", "here")];
    for number in 1..=OVERWRITES {
        let value = large(number);
        let key = format!("new-{number}");
        steps.extend([
            Step::set("a", &value),
            Step::get("moved", "here", &MOVED),
            Step::get("a", &value, &MOVED),
            Step::set(&key, &number.to_string()),
            Step::get(&key, &number.to_string(), &APPENDED_AFTER_COMPACTION),
        ]);
    }
    steps
}

/// Runs `batch` once for each process that the steps describe.
fn play(store: &mut Store<'_>, steps: &[Step]) -> StageResult<()> {
    for process in steps.split_inclusive(|step| step.line().is_none()) {
        expect_replies(store, process)?;
        if let Some(Step::TornWrite(value)) = process.last() {
            store.run_with_small_disk(&["set", "torn", value])?;
        }
    }
    Ok(())
}

/// Checks that `get` uses the keydir. A program that replays the log for each command never uses
/// the offsets of its writes, and would pass the other checks.
fn without_replay(trial: &Trial) -> StageResult<()> {
    const GETS: usize = 10;
    /// Half of the log for each `get`, which leaves room for a large read buffer.
    const LIMIT: u64 = GETS as u64 * 1_000_000;

    let mut store = new_store(trial)?;
    store.fill(1..=20)?;
    store.set("a", "1")?;
    let first = bytes_read(&mut store, 1)?;
    store.commands.pop();
    let further = bytes_read(&mut store, 1 + GETS)?.saturating_sub(first);
    if further <= LIMIT {
        return Ok(());
    }

    store.why = "`batch` opens the store only once, and `get` reads only the record at the offset in the keydir.".into();
    let expected = format!("{GETS} reads of one small record each");
    let got = format!("{} MB read from a log of 2 MB", further / 1_000_000);
    Err(store.failure(&expected, &got))
}

/// Returns the bytes that a process reads for this number of `get` commands, or 0 if the kernel
/// does not count them. A shell inherits the counters of its children: see proc_pid_io(5).
fn bytes_read(store: &mut Store<'_>, gets: usize) -> StageResult<u64> {
    let script = format!("{} > /dev/null; grep rchar /proc/$$/io", store.batch());
    let shell = format!("sh -c {}", quote(&script));
    let output = store.run_with_input(&shell, &"get a\n".repeat(gets))?;

    let count = output.stdout.trim_start_matches("rchar:").trim();
    Ok(count.parse().unwrap_or(0))
}

/// Runs `batch` on the steps of one process, and fails at the first wrong reply.
fn expect_replies(store: &mut Store<'_>, steps: &[Step]) -> StageResult<()> {
    /// The number of commands that a failure shows.
    const SHOWN: usize = 6;

    let lines = Vec::from_iter(steps.iter().filter_map(Step::line));
    let input = |lines: &[String]| lines.join("\n") + "\n";
    let output = store.run_with_input(&store.batch(), &input(&lines))?;

    let mut replies = output.stdout.split_inclusive('\n');
    let with_stdout = |stdout: &str| Output {
        status: output.status,
        stdout: stdout.to_owned(),
        stderr: output.stderr.clone(),
    };
    for (index, step) in steps.iter().enumerate() {
        let Step::Get(_, value, rule) = step else {
            continue;
        };
        let reply = Reply::value(value.as_deref());
        let printed = replies.next().unwrap_or_default();
        if reply.is_printed_as(printed) {
            continue;
        }

        // The failure's command ends with the wrong reply.
        store.write_input(&input(&lines[..=index]))?;
        store.show_only_end();
        let numbered = lines[..=index].iter().zip(1..);
        let shown = numbered.skip((index + 1).saturating_sub(SHOWN));
        store.timeline = Vec::from_iter(shown.map(|(line, number)| describe(number, line)));
        store.why = rule.why.into();
        store.hint = rule.hint;
        return Err(store.wrong_output(&reply.to_string(), &with_stdout(printed)));
    }

    store.check(
        &with_stdout(&String::from_iter(replies)),
        &[Reply::silent(0)],
    )
}

fn describe(number: usize, line: &str) -> String {
    let words = Vec::from_iter(line.split(' '));
    format!("line {number}: {}", super::store::for_shell(&words))
}
