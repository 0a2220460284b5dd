//! Tests that the format does not change by accident: with a stored directory, and with the bytes
//! that `docs/internals/format-raft-log.md` shows. With `BLESS=1`, the test writes the directory
//! for a new format.

use std::path::Path;
use std::sync::Arc;

use raft::{Configuration, SnapshotMeta, Write};
use raft_log::{FORMAT, Options, RaftLog};
use storage::file::fault::FaultFs;
use storage::file::{FileSystem, RealFs};

use crate::support::{Model, Op, command, content, dir, entries, id, members, vote};

fn options() -> Options {
    Options {
        segment_bytes: 4096,
        entropy: 0x6b65_7970_726f_6f66,
    }
}

/// Returns the operations that wrote the stored directory.
fn operations() -> [Op; 2] {
    let snapshot = |last| Write {
        snapshot: Some(SnapshotMeta {
            id: 77,
            last,
            configuration: Configuration {
                outgoing: [1, 2, 3].into(),
                learners: [5].into(),
                incoming_learners: [3].into(),
                ..members([1, 2, 4])
            },
        }),
        ..Write::default()
    };
    let writes = Op::Append(vec![
        vote(2, 300),
        entries(2, 1..=7),
        snapshot(id(2, 9)),
        entries(2, 10..=57),
        entries(4, 57..=58),
    ]);
    [writes, Op::Purge(id(2, 49), members([1, 2, 4]))]
}

#[test]
fn stored_log_can_be_read() {
    // Open a copy, because opening changes the directory.
    let copy = tempfile::tempdir().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let from = fixtures.join(format!("format-{FORMAT}"));
    if std::env::var_os("BLESS").is_some() && !from.exists() {
        let (mut log, _) = RaftLog::open(Arc::new(RealFs), &from, options()).unwrap();
        for operation in operations() {
            operation.run(&mut log).unwrap();
        }
        log.close().unwrap();
    }

    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        std::fs::copy(&path, copy.path().join(path.file_name().unwrap())).unwrap();
    }

    let opened = RaftLog::open(Arc::new(RealFs), copy.path(), options());
    let mut expected = Model::default();
    for operation in operations() {
        operation.apply(&mut expected);
    }
    assert_eq!(content(&opened.unwrap().1), expected);
}

/// Formats sixteen bytes per line: offset, hex, text.
fn hex_dump(bytes: &[u8]) -> String {
    let line = |(at, chunk): (usize, &[u8])| {
        let hex: Vec<_> = chunk.iter().map(|byte| format!("{byte:02x}")).collect();
        let text = chunk.iter().map(|&byte| {
            if byte.is_ascii_graphic() {
                char::from(byte)
            } else {
                '.'
            }
        });
        let text: String = text.collect();
        format!("{:04x}  {:47}  {text}", at * 16, hex.join(" "))
    };
    let lines: Vec<_> = bytes.chunks(16).enumerate().map(line).collect();
    lines.join("\n")
}

#[test]
fn raft_log_format_document_shows_the_actual_bytes() {
    let disk = FaultFs::new();
    let files = Arc::new(disk.clone());
    let mut log = RaftLog::open(files, &dir(), options()).unwrap().0;
    let mut first = vote(2, 3);
    first.entries = vec![command(2, 1, "plum")];
    log.append(&[first]).unwrap();
    log.sync().unwrap();
    log.purge(id(2, 1), &members([1, 2, 3])).unwrap();
    log.close().unwrap();

    let page = include_str!("../../../../../../docs/internals/format-raft-log.md");
    let dump = hex_dump(&disk.read(&dir().join("0000000001.segment")).unwrap());
    assert!(
        page.contains(&dump),
        "docs/internals/format-raft-log.md should show the segment as\n{dump}"
    );
    let identity = disk.read(&dir().join("KEYPROOF")).unwrap();
    assert!(page.contains(String::from_utf8(identity).unwrap().trim_end()));
}
