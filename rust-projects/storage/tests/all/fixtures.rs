//! Tests with directories written by earlier versions, and of the bytes that
//! `docs/internals/format-kvs.md` shows.
//!
//! `BLESS=1 cargo test -p storage --test all fixtures` writes the fixtures of the current format
//! again. Fixtures of older formats are never changed.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use storage::file::fault::FaultFs;
use storage::file::{FileSystem, RealFs};
use storage::kvs::format::{FORMAT, Header, SegmentKind};
use storage::kvs::{self, FindingKind, LogEngine, Options};
use storage::{Batch, Engine, KeyRange};

use crate::support::{self, DIR, Map, content, has_extension, open_with, segments};

fn options(fs: &FaultFs, segment_bytes: u64) -> Options {
    Options {
        entropy: 0x6b65_7970_726f_6f66,
        segment_bytes,
        reserve_bytes: 0,
        garbage_percent: 33,
        ..support::options(fs)
    }
}

/// Writes the content of the fixtures: a compacted segment, superseded values, deletions of one key
/// and of a range, an empty value, and a batch of several records.
fn write_closed() -> FaultFs {
    let fs = FaultFs::new();
    let engine = open_with(options(&fs, 500)).unwrap();
    for round in 0..3 {
        for number in 0..6 {
            let value = format!("value {number} of round {round}");
            let mut batch = Batch::new();
            batch.put(format!("key{number}"), value);
            batch.put(format!("range{number}"), format!("{round}"));
            engine.write(&batch).unwrap();
        }
    }
    engine.maintain().unwrap();
    assert!(engine.stats().compacted_segments > 0);
    let mut batch = Batch::new();
    batch
        .delete("key0")
        .delete_range(KeyRange::half_open("range2", "range5"))
        .put("empty", "");
    engine.write(&batch).unwrap();
    engine.put(b"\x00\xff", b"\xff\x00").unwrap();
    engine.maintain().unwrap();
    engine.close().unwrap();
    fs
}

/// Writes the fixture with a torn tail: the content of [`write_closed`] and two more batches, the
/// last one incomplete.
fn write_torn() -> FaultFs {
    let fs = write_closed();
    let engine = open_with(options(&fs, 4096)).unwrap();
    engine.put(b"last", b"acknowledged").unwrap();
    engine.put(b"torn", b"never acknowledged").unwrap();
    let torn = fs.fork();
    drop(engine);
    let segments = segments(&torn);
    let is_log = |path: &&PathBuf| {
        let header = Header::decode(&torn.read(path).unwrap());
        header.is_ok_and(|header| header.kind == SegmentKind::Log)
    };
    let last = segments.iter().rfind(is_log).unwrap();
    let len = torn.read(last).unwrap().len() as u64;
    torn.truncate(last, len - 10);
    torn
}

fn expected_closed() -> Map {
    let mut pairs = Map::new();
    for number in 1..6 {
        let value = format!("value {number} of round 2");
        pairs.insert(format!("key{number}").into(), value.into());
    }
    for number in [0, 1, 5] {
        pairs.insert(format!("range{number}").into(), "2".into());
    }
    pairs.insert("empty".into(), Bytes::new());
    pairs.insert(
        Bytes::from_static(b"\x00\xff"),
        Bytes::from_static(b"\xff\x00"),
    );
    pairs
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")
}

fn bless(fs: &FaultFs, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    std::fs::create_dir_all(to).unwrap();
    for path in fs.list(Path::new(DIR)).unwrap() {
        if !path.ends_with("LOCK") {
            std::fs::write(to.join(path.file_name().unwrap()), fs.read(&path).unwrap()).unwrap();
        }
    }
}

/// Copies a fixture, because opening a directory changes it.
fn copy_fixture(format: u32, name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let from = fixtures().join(format!("format-{format}/{name}"));
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        std::fs::copy(&path, dir.path().join(path.file_name().unwrap())).unwrap();
    }
    dir
}

fn bless_if_asked() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        if std::env::var_os("BLESS").is_some() {
            let current = fixtures().join(format!("format-{FORMAT}"));
            bless(&write_closed(), &current.join("closed"));
            bless(&write_torn(), &current.join("torn"));
        }
    });
}

fn foreground_options() -> Options {
    Options {
        background: false,
        ..Options::small()
    }
}

#[test]
fn closed_directories_of_all_format_versions_can_be_read() {
    bless_if_asked();
    for format in 1..=FORMAT {
        let dir = copy_fixture(format, "closed");
        let report = kvs::verify(dir.path(), &RealFs, &mut |_| ()).unwrap();
        assert_eq!(report.findings, [], "format {format}");
        assert!(
            report
                .segments
                .iter()
                .any(|s| s.kind == Some(SegmentKind::Compacted))
        );
        let engine = LogEngine::open(dir.path(), foreground_options()).unwrap();
        assert_eq!(engine.recovery().scanned, 0, "every segment has its hint");
        assert_eq!(content(&engine), expected_closed());
        engine.close().unwrap();
    }
}

#[test]
fn missing_hint_files_do_not_change_the_stored_data() {
    bless_if_asked();
    for format in 1..=FORMAT {
        let dir = copy_fixture(format, "closed");
        for entry in std::fs::read_dir(dir.path()).unwrap() {
            let path = entry.unwrap().path();
            if has_extension(&path, "hint") {
                std::fs::remove_file(path).unwrap();
            }
        }
        let engine = LogEngine::open(dir.path(), foreground_options()).unwrap();
        assert_eq!(engine.recovery().hinted, 0);
        assert_eq!(content(&engine), expected_closed());
    }
}

#[test]
fn directory_with_a_torn_tail_keeps_all_whole_batches() {
    bless_if_asked();
    for format in 1..=FORMAT {
        let dir = copy_fixture(format, "torn");
        let report = kvs::verify(dir.path(), &RealFs, &mut |_| ()).unwrap();
        assert!(report.is_sound());
        assert!(
            report
                .findings
                .iter()
                .any(|f| f.kind == FindingKind::TornTail)
        );
        let engine = LogEngine::open(dir.path(), foreground_options()).unwrap();
        assert!(engine.recovery().cut.is_some());
        let mut expected = expected_closed();
        expected.insert("last".into(), "acknowledged".into());
        assert_eq!(content(&engine), expected);
        engine.put(b"after", b"reopen").unwrap();
    }
}

/// Formats sixteen bytes per line: offset, hex, text.
fn hex_dump(bytes: &[u8]) -> String {
    let line = |(at, chunk): (usize, &[u8])| {
        let hex: Vec<_> = chunk.iter().map(|byte| format!("{byte:02x}")).collect();
        let text: String = chunk
            .iter()
            .map(|&byte| {
                if byte.is_ascii_graphic() {
                    char::from(byte)
                } else {
                    '.'
                }
            })
            .collect();
        format!("{:04x}  {:47}  {text}", at * 16, hex.join(" "))
    };
    let lines: Vec<_> = bytes.chunks(16).enumerate().map(line).collect();
    lines.join("\n")
}

#[test]
fn kvs_format_document_shows_the_actual_bytes() {
    let fs = FaultFs::new();
    let engine = open_with(options(&fs, 1 << 20)).unwrap();
    let mut batch = Batch::new();
    batch.put("apple", "red").put("plum", "blue");
    engine.write(&batch).unwrap();
    engine.write(Batch::new().delete("apple")).unwrap();
    engine.close().unwrap();
    let page = include_str!("../../../../docs/internals/format-kvs.md");
    let segment = fs.read(&Path::new(DIR).join("0000000001.segment")).unwrap();
    let hint = fs.read(&Path::new(DIR).join("0000000001.hint")).unwrap();
    for (name, bytes) in [("segment", segment), ("hint", hint)] {
        let dump = hex_dump(&bytes);
        assert!(
            page.contains(&dump),
            "docs/internals/format-kvs.md should show the {name} as\n{dump}"
        );
    }
    let identity = fs.read(&Path::new(DIR).join("KEYPROOF")).unwrap();
    assert!(page.contains(String::from_utf8(identity).unwrap().trim_end()));
}
