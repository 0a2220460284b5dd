//! After a copy was killed or has filled its disk, a server has all keys or refuses to start, and
//! the same command succeeds.

use std::fs;
use std::path::Path;
use std::process::Command;

use resp::Reply;
use test_support::{SmallDisk, skip, stderr};

use crate::support::{ADMIN, admin, assert_code, redis_file, serve};

/// The copy writes these keys in three batches.
const KEYS: u32 = 2500;
const EARLIER_KEYS: u32 = 10;
const VALUE: &str = "imported";

/// The system calls with which the copy changes a directory.
const CHANGES: [&str; 6] = [
    "pwrite64",
    "write",
    "fdatasync",
    "fsync",
    "?rename,?renameat,renameat2",
    "?unlink,unlinkat",
];

const FROM_BESIDE: &str = "copy --from data/dump.rdb --to data";
const FROM_ELSEWHERE: &str = "copy --from source.rdb --to data";
const MERGE: &str = "copy --from source.rdb --to data --replace";
const RESTORE: &str = "restore source.rdb data";

/// Creates the source of the command `arguments` in `dir`, and the store that it merges or
/// replaces.
fn prepare(dir: &Path, arguments: &str) {
    fs::create_dir_all(dir.join("data")).unwrap();
    if [MERGE, RESTORE].contains(&arguments) {
        fs::write(
            dir.join("source.rdb"),
            redis_file(1, EARLIER_KEYS, "earlier"),
        )
        .unwrap();
        assert_code(&admin(dir, FROM_ELSEWHERE).output().unwrap(), 0);
    }

    let name = if arguments == FROM_BESIDE {
        "data/dump.rdb"
    } else {
        "source.rdb"
    };
    fs::write(dir.join(name), redis_file(2, KEYS, VALUE)).unwrap();
}

/// Returns true if a server starts with all keys. Fails if it starts with a part of them.
fn is_complete(dir: &Path, context: &str) -> bool {
    let Ok(server) = serve(&dir.join("data")) else {
        return false;
    };

    let first = server.call(&["GET", "key:0"]);
    let expected = if first == Reply::bulk("earlier") {
        EARLIER_KEYS
    } else {
        KEYS
    };
    assert_eq!(server.keys(), i64::from(expected), "{context}");
    expected == KEYS
}

fn check_and_repeat(dir: &Path, arguments: &str, context: &str) {
    if !is_complete(dir, context) {
        let repeated = admin(dir, arguments).output().unwrap();
        assert!(
            repeated.status.success(),
            "{context}: {}",
            stderr(&repeated)
        );
        assert!(is_complete(dir, context), "{context}");
    }
}

/// Runs the command with `fault` at each call of each kind in [`CHANGES`].
fn inject_everywhere(arguments: &str, fault: &str, repetition: &str) {
    test_support::require("strace");
    let mut faults = 0;

    for calls in CHANGES {
        for nth in 1.. {
            let dir = tempfile::tempdir().unwrap();
            prepare(dir.path(), arguments);

            let injection = format!("--inject={calls}:{fault}:when={nth}{repetition}");
            let mut traced = Command::new("strace");
            traced
                .current_dir(&dir)
                .args(["--output=trace", &injection, ADMIN]);
            traced.args(arguments.split(' ')).output().unwrap();

            let trace = fs::read_to_string(dir.path().join("trace")).unwrap();
            if !trace.contains("(INJECTED)") && !trace.contains("killed by SIGKILL") {
                break;
            }
            check_and_repeat(dir.path(), arguments, &format!("{arguments} {injection}"));
            faults += 1;
        }
    }
    assert!(faults >= 20, "only {faults} faults");
}

#[test]
#[ignore = "needs strace"]
fn killed_copy_is_never_served_and_can_be_repeated() {
    for arguments in [FROM_BESIDE, FROM_ELSEWHERE, MERGE, RESTORE] {
        inject_everywhere(arguments, "signal=KILL", "");
    }
}

#[test]
#[ignore = "needs strace"]
fn copy_without_space_is_never_served_and_can_be_repeated() {
    for arguments in [FROM_ELSEWHERE, RESTORE] {
        inject_everywhere(arguments, "error=ENOSPC", "+");
    }
}

#[test]
#[ignore = "slow"]
fn copy_to_a_full_disk_is_never_served_and_can_be_repeated() {
    const DISK_MIB: u32 = 64;
    let mut failures = 0;

    for free_kib in [0, 4, 8, 16, 32, 64, 96, 128, 256, 1024, 4096] {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let Ok(disk) = SmallDisk::mount(&data, DISK_MIB) else {
            return skip("no disk can be mounted");
        };
        prepare(dir.path(), FROM_ELSEWHERE);
        fs::write(data.join("room"), vec![1; free_kib << 10]).unwrap();
        disk.fill().unwrap();
        fs::File::create(data.join("room")).unwrap();

        failures += u32::from(
            !admin(dir.path(), FROM_ELSEWHERE)
                .output()
                .unwrap()
                .status
                .success(),
        );
        disk.free().unwrap();
        check_and_repeat(dir.path(), FROM_ELSEWHERE, &format!("{free_kib} KiB"));
    }
    assert!(failures >= 5, "only {failures} copies have failed");
}
