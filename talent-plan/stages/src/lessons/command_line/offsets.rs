//! The stage that gives one process many commands.
//!
//! A new process computes all offsets by replay. Only a process that reads after its own writes
//! uses the offsets that a write or a compaction has put into the keydir.

use super::store::{OVERWRITES, Reply, Store, large};
use super::{expect_small_directory, hints};
use crate::lessons::{self, server::Server};
use crate::{Output, Rule, StageResult, Status, Stop, Trial, quote};

const BATCH: Rule = Rule {
    why: "`batch` opens the store once, executes each line of standard input as a command, and exits with code 0.",
    hint: hints::BATCH,
};

const APPENDED: Rule = Rule {
    why: "this process wrote the record, so its offset comes from the write and not from replay. Each write, also that of a tombstone, must advance the append position by the bytes of its record.",
    hint: hints::APPEND_POSITION,
};

const TRUNCATED: Rule = Rule {
    why: "`ulimit` may have left a torn record. After recovery, the offset of the next record is the end of the truncated log.",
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

/// One line of the input of `batch`.
struct Line {
    command: String,
    /// The correct reply to a `get`, and the rule that another reply breaks.
    check: Option<(Reply, &'static Rule)>,
}

impl Line {
    fn write(command: impl Into<String>) -> Self {
        Self {
            command: command.into(),
            check: None,
        }
    }

    fn get(key: &str, value: Option<&str>, rule: &'static Rule) -> Self {
        Self {
            command: format!("get {key}"),
            check: Some((Reply::value(value), rule)),
        }
    }
}

pub(super) fn run(trial: &Trial) -> StageResult {
    let mut store = new_store(trial)?;
    let output = store.run(&["batch"])?;
    if output.status == Status::Code(2) && has_server(trial)? {
        return through_server(trial);
    }
    store.check(&output, &[Reply::silent(0)])?;

    after_writes(trial)?;
    after_torn_write(trial)?;
    after_compactions(trial)?;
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

/// Tests a program in which the server of milestone 3 has replaced `batch`.
fn through_server(trial: &Trial) -> StageResult {
    let lesson = lessons::find("3").expect("milestone 3 exists");
    let stage = lesson.stage("compaction").map_err(Stop::CannotTest)?;
    (stage.run)(trial)?;
    Ok(Some("through your server".into()))
}

fn after_writes(trial: &Trial) -> StageResult<()> {
    let lines = [
        Line::write("set a 1"),
        Line::get("a", Some("1"), &APPENDED),
        // This value has more bytes than characters.
        Line::write("set b é漢🦀"),
        Line::get("b", Some("é漢🦀"), &APPENDED),
        Line::write("set c 333"),
        Line::get("c", Some("333"), &APPENDED),
        Line::write("rm b"),
        Line::get("b", None, &APPENDED),
        Line::write("set a 4444"),
        Line::get("a", Some("4444"), &APPENDED),
    ];
    expect_replies(&mut new_store(trial)?, &lines)
}

fn after_torn_write(trial: &Trial) -> StageResult<()> {
    let mut store = new_store(trial)?;
    store.set("a", "1")?;
    store.run_with_small_disk(&["set", "torn", &large(1)])?;

    let lines = [
        Line::write("set b 22"),
        Line::get("b", Some("22"), &TRUNCATED),
    ];
    expect_replies(&mut store, &lines)
}

/// Reads an old and a new record after each overwrite, because any of them may start a compaction.
fn after_compactions(trial: &Trial) -> StageResult<()> {
    // The record of `moved` follows garbage, so a compaction changes its offset.
    let mut lines = Vec::from(["set a 0", "set moved here"].map(Line::write));
    for number in 1..=OVERWRITES {
        let value = large(number);
        let key = format!("new-{number}");
        lines.extend([
            Line::write(format!("set a {value}")),
            Line::get("moved", Some("here"), &MOVED),
            Line::get("a", Some(&value), &MOVED),
            Line::write(format!("set {key} {number}")),
            Line::get(&key, Some(&number.to_string()), &APPENDED_AFTER_COMPACTION),
        ]);
    }

    let mut store = new_store(trial)?;
    expect_replies(&mut store, &lines)?;
    let why = "one process set a key 100 times to a value of 100 kB. It must compact after a write, not only at startup.";
    expect_small_directory(&mut store, why)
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

/// Runs `batch` on the `lines`, and fails at the first wrong reply.
fn expect_replies(store: &mut Store<'_>, lines: &[Line]) -> StageResult<()> {
    /// The number of commands that a failure shows.
    const SHOWN: usize = 6;

    let input =
        |lines: &[Line]| String::from_iter(lines.iter().map(|it| it.command.clone() + "\n"));
    let output = store.run_with_input(&store.batch(), &input(lines))?;

    let mut replies = output.stdout.split_inclusive('\n');
    let with_stdout = |stdout: &str| Output {
        status: output.status,
        stdout: stdout.to_owned(),
        stderr: output.stderr.clone(),
    };
    for (index, line) in lines.iter().enumerate() {
        let Some((reply, rule)) = &line.check else {
            continue;
        };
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

fn describe(number: usize, line: &Line) -> String {
    let words = Vec::from_iter(line.command.split(' '));
    format!("line {number}: {}", super::store::for_shell(&words))
}
