//! Milestones 1 and 2: a program with the commands `set`, `get` and `rm`.

mod calls;
mod crashes;
mod disk;
mod hints;
pub(super) mod offsets;
mod store;

use std::ops::RangeInclusive;

use self::store::{Reply, Store, size};
use crate::{Lesson, Stage, StageResult, Status, Trial};

pub(super) const LESSONS: &[Lesson] = &[
    Lesson {
        name: "1",
        title: "Milestone 1: an in-memory key-value store",
        page: "project-1.md",
        series: "store",
        stages: &[
            Stage {
                name: "version",
                title: "-V prints the version",
                run: version,
            },
            Stage {
                name: "get",
                title: "get of a missing key",
                run: get_missing,
            },
            Stage {
                name: "rm",
                title: "rm of a missing key",
                run: remove_missing,
            },
            Stage {
                name: "set",
                title: "set prints nothing",
                run: set,
            },
            Stage {
                name: "arguments",
                title: "wrong arguments",
                run: wrong_arguments,
            },
        ],
    },
    Lesson {
        name: "2",
        title: "Milestone 2: a log-structured store",
        page: "project-2.md",
        series: "store",
        stages: &[
            Stage {
                name: "restart",
                title: "a value survives the end of the process",
                run: restart,
            },
            Stage {
                name: "overwrite",
                title: "the newest value of each key counts",
                run: overwrite,
            },
            Stage {
                name: "remove",
                title: "a removed key stays removed",
                run: remove,
            },
            Stage {
                name: "any-text",
                title: "keys and values can be any text",
                run: any_text,
            },
            Stage {
                name: "compaction",
                title: "old values do not fill the disk",
                run: compaction,
            },
            Stage {
                name: "killed",
                title: "the process is killed",
                run: crashes::killed,
            },
            Stage {
                name: "power",
                title: "the power fails after a write",
                run: crashes::power,
            },
            Stage {
                name: "torn-write",
                title: "the power fails during a write",
                run: crashes::torn_write,
            },
            Stage {
                name: "file-names",
                title: "the power fails after a new file or a rename",
                run: crashes::file_names,
            },
            Stage {
                name: "full-disk",
                title: "the disk is full",
                run: full_disk,
            },
            Stage {
                name: "flipped-bit",
                title: "the disk changes one bit",
                run: flipped_bit,
            },
            Stage {
                name: "keydir",
                title: "values stay on disk, and memory holds their offsets",
                run: keydir,
            },
            Stage {
                name: "offsets",
                title: "one process reads after writes and compactions",
                run: offsets::run,
            },
        ],
    },
];

fn version(trial: &Trial) -> StageResult {
    let mut store = Store::empty(
        trial,
        "`-V` prints the name of the program and its version.",
        hints::ARGUMENTS,
    )?;
    let output = store.run(&["-V"])?;
    if output.status != Status::Code(0) || !output.stdout.contains(|c: char| c.is_ascii_digit()) {
        return Err(store.wrong_output("a version such as \"kvs 0.1.0\", exit code 0", &output));
    }
    Ok(None)
}

fn get_missing(trial: &Trial) -> StageResult {
    let why = "for `get`, a missing key is a normal result.";
    Store::empty(trial, why, hints::MISSING_KEY)?.get("a", &[None])?;
    Ok(None)
}

fn remove_missing(trial: &Trial) -> StageResult {
    let why = "for `rm`, a missing key is an error. The message still goes to standard output.";
    Store::empty(trial, why, hints::REMOVE_MISSING)?
        .expect(&["rm", "a"], &[Reply::not_found(1)])?;
    Ok(None)
}

fn set(trial: &Trial) -> StageResult {
    let why = "`set` prints nothing if it succeeds.";
    Store::empty(trial, why, hints::QUIET)?.set("a", "1")?;
    Ok(None)
}

fn wrong_arguments(trial: &Trial) -> StageResult {
    let why = "if the command or the number of arguments is wrong, the program prints an error to standard error, and exits with code 2. clap does this from version 3 on, but clap 2 exits with 1.";
    let lines = [
        "",
        "fly a",
        "get",
        "get a b",
        "set",
        "set a",
        "set a 1 2",
        "rm",
        "rm a b",
    ];

    for line in lines {
        let mut store = Store::empty(trial, why, hints::WRONG_ARGUMENTS)?;
        let output = store.run(&line.split_whitespace().collect::<Vec<_>>())?;
        if !Reply::silent(2).matches(&output) || output.stderr.is_empty() {
            return Err(store.wrong_output(
                "no output, exit code 2, a message on standard error",
                &output,
            ));
        }
    }
    Ok(None)
}

fn restart(trial: &Trial) -> StageResult {
    let why =
        "each command is a new process, so `set` must write to a file in the current directory.";
    let mut store = Store::empty(trial, why, hints::LOG)?;
    store.set("a", "1")?;
    store.get("a", &[Some("1")])?;

    let why = "this directory is empty, so it contains a new store without keys.";
    Store::empty(trial, why, hints::DIRECTORY)?.get("a", &[None])?;
    Ok(None)
}

fn overwrite(trial: &Trial) -> StageResult {
    let why = "`get` prints the last value that was set for exactly this key.";
    let mut store = Store::empty(trial, why, hints::NEWEST)?;
    for (key, value) in [("a", "1"), ("ab", "2"), ("a", "3")] {
        store.set(key, value)?;
    }
    store.get("a", &[Some("3")])?;
    store.get("ab", &[Some("2")])?;
    store.get("b", &[None])?;
    Ok(None)
}

fn remove(trial: &Trial) -> StageResult {
    let why = "after `rm`, the key is missing until it is set again.";
    let mut store = Store::empty(trial, why, hints::TOMBSTONE)?;
    store.set("a", "1")?;
    store.expect(&["rm", "a"], &[Reply::silent(0)])?;
    store.get("a", &[None])?;
    store.expect(&["rm", "a"], &[Reply::not_found(1)])?;
    store.set("a", "2")?;
    store.get("a", &[Some("2")])?;
    Ok(None)
}

fn any_text(trial: &Trial) -> StageResult {
    let why = "keys and values can contain any character, and a value can be empty.";
    let texts = [
        " two words ",
        "two\nlines\r",
        "a \"quote\" \\n",
        "a=b,c;d\te|%n",
        "../é 漢 🦀",
        "null",
    ];
    let pairs = texts
        .into_iter()
        .flat_map(|text| [("a", text), (text, "1")]);

    for (key, value) in pairs.chain([("a", "")]) {
        let mut store = Store::empty(trial, why, hints::ESCAPE)?;
        store.set(key, value)?;
        store.get(key, &[Some(value)])?;
        store.expect(&["rm", key], &[Reply::silent(0)])?;
        store.get(key, &[None])?;
    }
    Ok(None)
}

fn compaction(trial: &Trial) -> StageResult {
    let why =
        "compaction must keep the newest value of each key, and must not restore a removed key.";
    let mut store = Store::empty(trial, why, hints::COMPACTION_KEEPS)?;
    store.set("old", "1")?;
    store.set("empty", "")?;
    store.set("removed", "1")?;
    store.expect(&["rm", "removed"], &[Reply::silent(0)])?;

    for number in 1..=store::OVERWRITES {
        store.overwrite(number)?;
    }

    store.get("old", &[Some("1")])?;
    store.get("empty", &[Some("")])?;
    store.get("removed", &[None])?;
    store.get("a", &[Some(&store::large(store::OVERWRITES))])?;

    let why =
        "one key was set 100 times to a value of 100 kB. Only the last value is still needed.";
    expect_small_directory(&mut store, why)?;

    let why = "`set` and `rm` must keep working after a compaction.";
    let mut store = Store::empty(trial, why, hints::COMPACTION_KEEPS)?;
    for number in 1..=store::OVERWRITES {
        store.set_and_remove(number)?;
    }

    let why =
        "100 keys were each set to a value of 100 kB, and then removed. No value is still needed.";
    expect_small_directory(&mut store, why)?;
    Ok(None)
}

fn expect_small_directory(store: &mut Store<'_>, why: &str) -> StageResult<()> {
    const SIZE_LIMIT: usize = 5_000_000;

    let size = size(&store.files()?);
    if size <= SIZE_LIMIT {
        return Ok(());
    }

    store.why = why.into();
    store.hint = hints::COMPACTION;
    store.commands.push("du --bytes --summarize".into());
    let got = format!("{:.1} MB", size as f64 / 1e6);
    Err(store.failure("at most 5 MB in the directory", &got))
}

fn full_disk(trial: &Trial) -> StageResult {
    let why = "`ulimit` acts like a full disk. `set` may fail, but it must not exit with code 0 if it did not store the value.";
    let mut store = Store::empty(trial, why, hints::FULL_DISK)?;
    store.set("a", "1")?;

    let value = store::large(1);
    if store.run_with_small_disk(&["set", "b", &value])?.status == Status::Code(0) {
        store.get("b", &[Some(&value)])?;
    }

    store.why = "`ulimit` acts like a full disk, so a write may have stored only its first part. Afterwards, the store must work again.".into();
    store.hint = hints::TORN_WRITE;
    store.get("b", &[Some(&value), None])?;
    store.set("c", "3")?;
    store.get("a", &[Some("1")])?;
    store.get("c", &[Some("3")])?;
    Ok(None)
}

fn flipped_bit(trial: &Trial) -> StageResult {
    // The store may drop the last record, as after an interrupted write. An earlier command may
    // cut off the log although it reports an error, so `a` is read twice.
    let a = ("a", &[Some("new")][..]);
    let b = ("b", &[Some("last"), None][..]);
    let history: &[&[&str]] = &[&["set", "a", "old"], &["set", "a", "new"]];
    damage(trial, history, &[a, b, a], |bytes| {
        offsets_to_damage(bytes).collect()
    })?;

    let history: &[&[&str]] = &[&["set", "removed", "1"], &["rm", "removed"]];
    damage(trial, history, &[("removed", &[None])], |bytes| {
        let is_key = |at: &usize| bytes[*at..].starts_with(b"removed");
        (0..bytes.len()).filter(is_key).take(10).collect()
    })?;

    // Only the end of a large value is damaged.
    let large = store::large(77);
    damage(
        trial,
        &[&["set", "a", &large]],
        &[("a", &[Some(&large)])],
        |bytes| Vec::from_iter(bytes.windows(6).rposition(|part| part == b"000077")),
    )?;
    Ok(None)
}

/// Runs the commands of `history`, and `set b last`. Then flips one bit at each of the `offsets` of
/// each file in turn, and checks that `get` fails or prints one of the `allowed` values of a key.
fn damage(
    trial: &Trial,
    history: &[&[&str]],
    allowed: &[(&str, &[Option<&str>])],
    offsets: impl Fn(&[u8]) -> Vec<usize>,
) -> StageResult<()> {
    let history = [history, &[&["set", "b", "last"]]].concat();
    let mut store = Store::empty(trial, "this command must work.", hints::LOG)?;
    for command in &history {
        store.expect(command, &[Reply::silent(0)])?;
    }

    let history = Vec::from_iter(history.into_iter().map(store::for_shell)).join(", ");
    let files = store.files()?;
    for (name, bytes) in &files {
        let Some(bytes) = bytes else { continue };
        for offset in offsets(bytes) {
            let mut damaged = bytes.clone();
            // The highest bit never changes, so ASCII text stays valid UTF-8.
            damaged[offset] ^= 1 << (offset % 7);
            let change = format!("from {:#04x} to {:#04x}", bytes[offset], damaged[offset]);
            let mut files = files.clone();
            files.insert(name.clone(), Some(damaged));

            let why =
                "if a file is damaged, an error is correct. A wrong or an outdated value is not.";
            let mut store = Store::new(trial, files, why, hints::CHECKSUM)?;
            store.timeline = vec![
                format!("The commands were: {history}"),
                format!(
                    "Then the disk changed the byte at offset {offset} of {} {change}.",
                    name.display()
                ),
            ];

            for (key, values) in allowed {
                let output = store.run(&["get", key])?;
                let is_error = matches!(output.status, Status::Code(1..) | Status::Signal(_));
                let allowed = values.iter().copied().map(Reply::value);
                if !is_error && !allowed.clone().any(|reply| reply.matches(&output)) {
                    let allowed: String = allowed.map(|reply| format!("{reply}\nor ")).collect();
                    return Err(
                        store.wrong_output(&(allowed + "an exit code other than 0"), &output)
                    );
                }
            }
        }
    }
    Ok(())
}

/// Returns the offsets of the current values in a file, and a sample of all other offsets. Each one
/// costs three starts of the program.
fn offsets_to_damage(bytes: &[u8]) -> impl Iterator<Item = usize> {
    const MOST_BYTES: usize = 200;
    // Zeros at the end are space that the program has reserved.
    let used = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);

    let is_value =
        |at: &usize| bytes[*at..].starts_with(b"new") || bytes[*at..].starts_with(b"last");
    let values = (0..used).filter(is_value).take(MOST_BYTES);
    values.chain((0..used).step_by(used / MOST_BYTES + 1))
}

/// Compares the memory of `get` in a small and a large store. The difference leaves out the memory
/// that a runtime needs in any case, such as the first megabytes of a garbage-collected heap.
fn keydir(trial: &Trial) -> StageResult {
    const SMALL_KEYS: usize = 50;
    const LARGE_KEYS: usize = 150;
    /// Half of the additional values.
    const GROWTH_LIMIT: u64 = 5_000_000;

    let why = "`set` and `get` must work in a large store too.";
    let mut store = Store::empty(trial, why, hints::KEYDIR)?;
    let mut peak_with = |keys: RangeInclusive<usize>| -> StageResult<u64> {
        store.fill(keys.clone())?;
        store.get("1", &[Some(&store::large(1))])?;
        store.peak_memory_of_get(*keys.end())
    };
    let small = peak_with(1..=SMALL_KEYS)?;
    let large = peak_with(SMALL_KEYS + 1..=LARGE_KEYS)?;

    let [small_mb, large_mb] = [small, large].map(|bytes| bytes as f64 / 1e6);
    let got =
        format!("{small_mb:.1} MB of memory with 5 MB of values, {large_mb:.1} MB with 15 MB");
    if large <= small + GROWTH_LIMIT {
        return Ok(Some(got));
    }

    store.why = "values stay on disk. Memory holds only the keys and their offsets, also while the log is replayed. Uncollected garbage counts too, so reuse one buffer if your language collects it late.".into();
    Err(store.failure("at most 5 MB more memory for 10 MB more values", &got))
}
