//! The stages with crashes.
//!
//! They record the system calls of the program, compute which files a crash at each call may leave,
//! and start the program on these files.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher;

use super::calls::{self, Kernel};
use super::disk::{Change, Disk, NameSync, Version};
use super::hints;
use super::store::{Files, OVERWRITES, Reply, Store, for_shell, large, size};
use crate::{Hint, StageResult, Status, Stop, Trial, strace};

/// For each key, the values that it may have after a crash.
type Allowed<'a> = BTreeMap<&'a str, Vec<Option<&'a str>>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Crash {
    /// Everything that the program has written survives.
    Kill,
    /// Only synced contents survive.
    Power,
    /// Only the first part of a write survives.
    TornWrite,
    /// Only synced contents survive, and only names whose directory was synced.
    FileNames,
}

/// The store before the commands of a test.
#[derive(Default)]
struct Start<'a> {
    /// The commands that have created the files.
    history: Option<&'a str>,
    files: Files,
    allowed: Allowed<'a>,
}

/// If a command makes more writes than this, crashes are tested only at some of them.
const MOST_WRITES: usize = 50;

const SMALL_COMMANDS: &[&[&str]] = &[&["set", "a", "1"], &["set", "b", "2"], &["rm", "a"]];

pub(super) fn killed(trial: &Trial) -> StageResult {
    crash_during_all(trial, Crash::Kill)
}

pub(super) fn power(trial: &Trial) -> StageResult {
    crash_during_all(trial, Crash::Power)
}

pub(super) fn torn_write(trial: &Trial) -> StageResult {
    let remark = crash_during_all(trial, Crash::TornWrite)?;
    killed_after_torn_write(trial)?;
    Ok(remark)
}

/// Tests crashes while the program recovers from a torn write.
fn killed_after_torn_write(trial: &Trial) -> StageResult<()> {
    let mut store = Store::empty(trial, "`set` must work.", hints::LOG)?;
    store.set("a", "1")?;

    let mut disk = Disk::new(&store.files()?, NameSync::AnySync);
    for change in record(trial, &mut store, &["set", "b", "2"], disk.clone())? {
        if let Change::Write {
            file, offset, data, ..
        } = &change
        {
            disk.write(*file, *offset, &data[..data.len() / 2]);
            break;
        }
        disk.apply(&change);
    }
    drop(store);

    let start = Start {
        history: Some("set a 1, and set b 2, during which the power failed"),
        files: disk.files(Version::Written, Version::Written),
        allowed: Allowed::from([("a", vec![Some("1")]), ("b", vec![None, Some("2")])]),
    };
    crash_during(trial, Crash::Kill, start, &[&["set", "b", "3"]]).map(drop)
}

pub(super) fn file_names(trial: &Trial) -> StageResult {
    crash_during_all(trial, Crash::FileNames)
}

/// Tests crashes during the first commands on a new store, and during a compaction.
fn crash_during_all(trial: &Trial, crash: Crash) -> StageResult {
    strace::check(calls::OPTIONS)?;
    let mut count = crash_during(trial, crash, Start::default(), SMALL_COMMANDS)?;

    let (files, number) = before_compaction(trial)?;
    let old = large(number - 1);
    let new = large(number);
    let start = Start {
        history: Some("set old 1, set removed 1, rm removed, and many times set a"),
        files,
        allowed: Allowed::from([
            ("old", vec![Some("1")]),
            ("removed", vec![None]),
            ("a", vec![Some(old.as_str())]),
        ]),
    };
    count += crash_during(
        trial,
        crash,
        start,
        &[&["set", "a", &new], &["set", "b", "2"]],
    )?;
    Ok(Some(format!("{count} crashes")))
}

/// Overwrites a key until the directory shrinks. Returns the files before the last overwrite, and
/// its number.
fn before_compaction(trial: &Trial) -> StageResult<(Files, usize)> {
    let mut store = Store::empty(trial, "`set` must work.", hints::LOG)?;
    store.set("old", "1")?;
    store.set("removed", "1")?;
    store.set("a", &large(1))?;
    store.expect(&["rm", "removed"], &[Reply::silent(0)])?;
    store.overwrite(1)?;

    let mut before = store.files()?;
    let mut number = 2;
    loop {
        store.overwrite(number)?;
        let after = store.files()?;
        if size(&after) < size(&before) || number == OVERWRITES {
            return Ok((before, number));
        }
        before = after;
        number += 1;
    }
}

/// Runs `commands`, and tests all crashes. Returns their number.
fn crash_during<'a>(
    trial: &'a Trial,
    crash: Crash,
    start: Start<'a>,
    commands: &[&[&'a str]],
) -> StageResult<usize> {
    let Start {
        history,
        files,
        allowed,
    } = start;
    let name_sync = match crash {
        Crash::FileNames => NameSync::DirectorySync,
        Crash::Kill | Crash::Power | Crash::TornWrite => NameSync::AnySync,
    };
    let mut test = Test {
        trial,
        crash,
        disk: Disk::new(&files, name_sync),
        timeline: Vec::from_iter(history.map(|commands| format!("Earlier commands: {commands}"))),
        tested: HashSet::new(),
        allowed,
    };

    let mut store = Store::new(trial, files, "this command must work.", hints::LOG)?;
    for command in commands {
        let key = command[1];
        let value = command.get(2).copied();
        let changes = record(trial, &mut store, command, test.disk.clone())?;
        test.timeline.push(for_shell(command));
        // While the command runs, the key may have its old or its new value.
        test.allowed.entry(key).or_insert(vec![None]).push(value);

        for (index, change) in changes.iter().enumerate() {
            let is_tested = index % (changes.len() / MOST_WRITES + 1) == 0
                || !matches!(change, Change::Write { .. });
            test.timeline
                .push(format!("    {}", test.disk.describe(change)));
            if is_tested {
                test.crash_within(change)?;
            }
            test.disk.apply(change);
            if is_tested {
                test.crash_now()?;
            }
        }

        // The command has reported success, so only the new value is allowed from now on.
        test.timeline.push("    exit code 0".into());
        test.allowed.insert(key, vec![value]);
        test.crash_now()?;
    }
    Ok(test.tested.len())
}

/// Runs `command` under `strace`, and returns its changes to `disk`.
fn record(
    trial: &Trial,
    store: &mut Store<'_>,
    command: &[&str],
    mut disk: Disk,
) -> StageResult<Vec<Change>> {
    let log = tempfile::NamedTempFile::new()?;
    let option = format!("-o{}", log.path().display());
    let output = store.run_as(
        trial
            .program
            .under_strace(&[calls::OPTIONS, &[&option]].concat()),
        command,
    )?;
    let log = std::fs::read_to_string(log.path())?;
    store.check(&output, &[Reply::silent(0)])?;

    let mut kernel = Kernel::new(store.path());
    let mut changes = Vec::new();
    for call in calls::parse(&log) {
        if let Some(change) = kernel.change(&call, &disk) {
            disk.apply(&change);
            changes.push(change);
        }
    }

    // If the model differs from the real files, it has missed a change, and its crashes would be
    // wrong.
    if disk.files(Version::Written, Version::Written) != store.files()? {
        return Err(Stop::CannotTest(
            "your program changes files in a way that this stage cannot follow: for example with mmap, io_uring, links or a file copy.\n\
             This is not a mistake. To be tested, use only write, truncate, rename and delete, and only files in the current directory.\n\
             The stage copies this directory, so do not store its absolute path."
                .into(),
        ));
    }
    Ok(changes)
}

/// The crashes during one sequence of commands.
struct Test<'a> {
    trial: &'a Trial,
    crash: Crash,
    disk: Disk,
    allowed: Allowed<'a>,
    timeline: Vec<String>,
    /// Many crashes leave the same files, and each case is tested only once. These are their
    /// hashes.
    tested: HashSet<u64>,
}

impl Test<'_> {
    /// Tests the files that a crash between two system calls may leave.
    fn crash_now(&mut self) -> StageResult<()> {
        use Version::{Synced, Written};
        if self.crash == Crash::Kill {
            return self.recover(
                self.disk.files(Written, Written),
                "The process was killed.",
                hints::KILLED,
            );
        }

        if matches!(self.crash, Crash::Power | Crash::FileNames) {
            let event = "The power failed. The disk lost the bytes that were not synced.";
            self.recover(self.disk.files(Written, Synced), event, hints::SYNC)?;

            let event = format!(
                "The power failed. The directory {} was not synced, so the disk lost its changes",
                self.disk.unsynced_directories()
            );
            self.recover(
                self.disk.files(Synced, Synced),
                &format!("{event}."),
                hints::DIRECTORY_SYNC,
            )?;

            if self.crash == Crash::FileNames {
                let files = self.disk.with_deletions().files(Synced, Synced);
                self.recover(
                    files,
                    &format!("{event}, except for the deletions."),
                    hints::DIRECTORY_SYNC,
                )?;
            }
        }
        Ok(())
    }

    /// Tests a power failure in the middle of `change`, if the stage is about torn writes.
    fn crash_within(&mut self, change: &Change) -> StageResult<()> {
        let (
            Crash::TornWrite,
            Change::Write {
                file, offset, data, ..
            },
        ) = (self.crash, change)
        else {
            return Ok(());
        };

        for length in [data.len() / 2, 1, data.len().saturating_sub(1)] {
            let mut disk = self.disk.clone();
            disk.write(*file, *offset, &data[..length.min(data.len())]);
            let event = format!(
                "The power failed. Only the first {length} bytes of this write reached the disk."
            );
            self.recover(
                disk.files(Version::Written, Version::Written),
                &event,
                hints::TORN_WRITE,
            )?;
        }
        Ok(())
    }

    /// Starts the program on the `files` that a crash has left.
    fn recover(&mut self, files: Files, event: &str, hint: Hint) -> StageResult<()> {
        let hash = self.tested.hasher().hash_one((&files, &self.allowed));
        if !self.tested.insert(hash) {
            return Ok(());
        }

        let sizes = files.iter().filter_map(|(name, bytes)| {
            Some(format!(
                "{} ({} bytes)",
                name.display(),
                bytes.as_ref()?.len()
            ))
        });
        let left = sizes.reduce(|list, file| format!("{list}, {file}"));
        let why = "a command that has exited must not be lost. An interrupted command must take effect completely or not at all.";
        let mut store = Store::new(self.trial, files, why, hint)?;
        store.timeline = self.timeline[self.timeline.len().saturating_sub(15)..].to_vec();
        store.timeline.push(event.to_owned());
        store.timeline.push(format!(
            "These files were left, and are in the directory below: {}",
            left.as_deref().unwrap_or("none")
        ));

        for (key, values) in &self.allowed {
            let output = store.run(&["get", key])?;
            if output.status != Status::Code(0) {
                store.why =
                    "after a crash, the program must open the files that are left, without help."
                        .into();
            }
            store.check(
                &output,
                &Vec::from_iter(values.iter().copied().map(Reply::value)),
            )?;
        }

        store.why = "after a crash, the store must accept new values, and find them again.".into();
        store.set("new", "1")?;
        store.get("new", &[Some("1")])?;

        // Only the store from `before_compaction` has this key.
        let is_compacting = self.allowed.contains_key("old");
        if is_compacting && matches!(self.crash, Crash::Kill | Crash::TornWrite) {
            store.why = "after a crash during a compaction, the next compaction must work, whatever files are left.".into();
            let value = large(OVERWRITES + 1);
            store.set("a", &value)?;
            store.get("a", &[Some(&value)])?;
            store.get("old", &[Some("1")])?;
        }
        Ok(())
    }
}
