//! Tests of `verify` and `repair` on a simulated disk: damage is found, and intact data survives a
//! repair.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation};
use storage::file::{FileSystem, ScratchFs};
use storage::kvs::format::{Change, Frame, FrameWriter, HEADER_LEN, Header, Record, SegmentKind};
use storage::kvs::{
    self, Action, FindingKind, LogEngine, Options, RepairReport, Report, SegmentReport, segment,
};
use storage::{Batch, Checkpoint, Engine, Error, KeyRange, Reader};

use crate::support::{self, DIR, Map, content, fault_points, has_extension, open_with, segments};

fn options(fs: &FaultFs) -> Options {
    Options {
        entropy: 7,
        segment_bytes: 600,
        reserve_bytes: 0,
        garbage_percent: 33,
        ..support::options(fs)
    }
}

fn open(fs: &FaultFs) -> storage::Result<LogEngine> {
    open_with(options(fs))
}

/// Opens the engine with segments so large that one of them contains everything that a test writes.
fn open_roomy(fs: &FaultFs) -> LogEngine {
    let roomy = Options {
        segment_bytes: 1 << 16,
        ..options(fs)
    };
    open_with(roomy).unwrap()
}

/// Opens a copy of the disk, and returns all pairs of the engine.
fn pairs(fs: &FaultFs) -> Map {
    content(&open(&fs.fork()).unwrap())
}

fn verify(fs: &FaultFs) -> storage::Result<Report> {
    kvs::verify(Path::new(DIR), fs, &mut |_| ())
}

fn repair(fs: &FaultFs) -> storage::Result<RepairReport> {
    let files: Arc<dyn FileSystem> = Arc::new(fs.clone());
    kvs::repair(Path::new(DIR), &files, &mut |_| ())
}

/// Damages a sound directory, repairs it, and checks that no pair is lost.
fn repair_without_loss(damage: impl FnOnce(&FaultFs)) -> RepairReport {
    let fs = closed_sample();
    let expected = pairs(&fs);
    damage(&fs);
    let report = repair(&fs).unwrap();
    assert_eq!(pairs(&fs), expected);
    report
}

fn value(number: usize) -> String {
    format!("value {number} {}", "x".repeat(number % 40))
}

/// Creates a directory with several sealed segments, one of them compacted. It contains batches of
/// three changes, and deletions of single keys and of ranges. If `closed` is false, the log ends
/// without a footer.
fn sample(closed: bool) -> FaultFs {
    let fs = FaultFs::new();
    let engine = open(&fs).unwrap();
    for number in 0..12 {
        let mut batch = Batch::new();
        for part in ["a", "b", "c"] {
            batch.put(format!("old{number:02}{part}"), value(number));
        }
        engine.write(&batch).unwrap();
    }
    engine
        .write(Batch::new().delete_range(KeyRange::half_open("old01", "old06")))
        .unwrap();
    engine.maintain().unwrap();
    assert!(engine.stats().compacted_segments > 0, "the sample compacts");

    for number in 0..10 {
        let mut batch = Batch::new();
        batch.put(format!("new{number:02}"), value(number));
        batch.delete(format!("old{:02}a", number + 1));
        engine.write(&batch).unwrap();
    }
    engine.maintain().unwrap();
    engine
        .write(Batch::new().delete_range(KeyRange::prefix(b"old11")))
        .unwrap();

    // A copy of the disk from before the close is what a killed process leaves.
    let fork = (!closed).then(|| fs.fork());
    engine.close().unwrap();
    fork.unwrap_or(fs)
}

fn closed_sample() -> FaultFs {
    sample(true)
}

fn unclosed_sample() -> FaultFs {
    sample(false)
}

fn files(fs: &FaultFs) -> Vec<PathBuf> {
    let all = fs.list(Path::new(DIR)).unwrap();
    all.into_iter()
        .filter(|path| !path.ends_with("LOCK"))
        .collect()
}

/// Returns the last segment of the log. Compacted segments can have higher numbers.
fn last_log_segment(fs: &FaultFs) -> PathBuf {
    let is_log = |path: &PathBuf| header(&fs.read(path).unwrap()).kind == SegmentKind::Log;
    segments(fs).into_iter().rfind(is_log).unwrap()
}

fn header(bytes: &[u8]) -> Header {
    Header::decode(bytes).unwrap()
}

/// Returns the offsets at which each frame of a segment begins and ends.
fn frame_bounds(bytes: &[u8]) -> Vec<(u64, u64)> {
    let mut frames = Vec::new();
    segment::scan(bytes, &header(bytes), segment::AtDamage::Stop, |frame| {
        frames.push((frame.offset, frame.offset + frame.frame_len() as u64));
    });
    frames
}

fn touches(frame: &Frame<'_>, key: &[u8]) -> bool {
    frame
        .records()
        .any(|placed| match placed.unwrap().record.change {
            Change::Put { key: at, .. } | Change::Delete { key: at } => at == key,
            Change::DeleteRange { range } => range.contains(key),
        })
}

/// Returns the keys that the selected frames of a segment set or delete. `hit` receives the offsets
/// at which a frame begins and ends, and returns true to select the frame.
fn keys_touched(bytes: &[u8], hit: impl Fn(u64, u64) -> bool) -> BTreeSet<Bytes> {
    let old =
        (0..12).flat_map(|number| ["a", "b", "c"].map(|part| format!("old{number:02}{part}")));
    let new = (0..10).map(|number| format!("new{number:02}"));
    let keys: Vec<Bytes> = old.chain(new).map(Bytes::from).collect();
    let mut touched = BTreeSet::new();
    segment::scan(bytes, &header(bytes), segment::AtDamage::Stop, |frame| {
        if hit(frame.offset, frame.offset + frame.frame_len() as u64) {
            touched.extend(keys.iter().filter(|key| touches(&frame, key)).cloned());
        }
    });
    touched
}

/// Returns whether a crash can explain damage to the byte at `offset` of the log's last segment. It
/// can if no other frame records the damaged frame as durable.
fn may_be_torn(bytes: &[u8], offset: u64) -> bool {
    let mut hit = None;
    let mut durable = 0;
    segment::scan(bytes, &header(bytes), segment::AtDamage::Stop, |frame| {
        let end = frame.offset + frame.frame_len() as u64;
        if (frame.offset..end).contains(&offset) {
            hit = Some(frame.offset);
        } else {
            durable = durable.max(frame.durable);
        }
    });
    hit.is_some_and(|start| durable <= start)
}

/// Checks that the directory opens with the expected pairs. Ignores the pairs whose keys are in
/// `exempt`.
fn check_pairs(fs: &FaultFs, expected: &Map, exempt: &BTreeSet<Bytes>, context: &str) {
    let [found, expected] = [pairs(fs), expected.clone()].map(|mut pairs| {
        pairs.retain(|key, _| !exempt.contains(key));
        pairs
    });
    assert_eq!(found, expected, "{context}");
}

#[test]
fn repair_after_any_flipped_bit_keeps_all_other_records() {
    for closed in [true, false] {
        let sample = sample(closed);
        let expected = pairs(&sample);
        let mut torn = 0;
        for path in files(&sample) {
            let bytes = sample.read(&path).unwrap();
            for offset in fault_points(0..bytes.len() as u64) {
                let fs = sample.fork();
                fs.flip_bit(&path, offset, (offset % 8) as u8);
                let context = format!("{} at {offset}, closed: {closed}", path.display());
                let is_torn = check_flip(&fs, &path, offset, &bytes, &expected, &context);
                // After a clean close, all data is recorded as durable.
                let may_be =
                    !closed && path == last_log_segment(&sample) && may_be_torn(&bytes, offset);
                assert_eq!(is_torn, may_be, "{context}: is it reported as a torn tail?");
                torn += usize::from(is_torn);
            }
        }
        assert!(torn > 0 || closed, "no flip hit the unconfirmed tail");
    }
}

/// Checks the result of a flipped bit. Returns whether the damage was reported as a torn tail.
fn check_flip(
    fs: &FaultFs,
    path: &Path,
    offset: u64,
    original: &[u8],
    expected: &Map,
    context: &str,
) -> bool {
    let report = match verify(fs) {
        Ok(report) => report,
        Err(found @ Error::UnknownFormat { .. }) => {
            // The flipped digit is the format version: another version may have written the file.
            let errors = [repair(fs).err(), open(fs).err()];
            for error in errors.map(Option::unwrap) {
                assert_eq!(error.to_string(), found.to_string(), "{context}");
            }
            return false;
        }
        Err(error) => panic!("{context}: {error}"),
    };

    let findings: Vec<_> = report.findings.iter().filter(|f| f.path == path).collect();
    assert!(!findings.is_empty(), "{context}: not found by verify");
    let covers = findings
        .iter()
        .any(|f| (f.offset..f.offset + f.bytes).contains(&offset));
    assert!(covers, "{context}: {findings:?}");

    // The repair may lose the damaged frame, and in a torn tail also all later frames.
    let torn = findings.iter().any(|f| f.kind == FindingKind::TornTail);
    let mut exempt = match path.extension().and_then(|e| e.to_str()) {
        Some("segment") => keys_touched(original, |start, end| {
            (start..end).contains(&offset) || (torn && start > offset)
        }),
        _ => BTreeSet::new(),
    };

    // It must not change a key that the engine can still read correctly.
    if let Ok(engine) = open(&fs.fork()) {
        exempt.retain(|key| {
            !engine
                .get(key)
                .is_ok_and(|value| value.as_ref() == expected.get(key))
        });
    }

    let repaired = repair(fs).unwrap();
    assert_eq!(repaired.before, report, "{context}");
    assert!(!repaired.actions.is_empty(), "{context}");
    assert_eq!(verify(fs).unwrap().findings, [], "{context}");
    check_pairs(fs, expected, &exempt, context);
    torn
}

#[test]
fn repair_does_not_change_a_sound_directory() {
    let fs = closed_sample();
    let report = verify(&fs).unwrap();
    assert_eq!(report.findings, []);
    assert!(report.is_sound());
    let is_compacted = |segment: &SegmentReport| segment.kind == Some(SegmentKind::Compacted);
    assert!(report.segments.iter().any(is_compacted));
    assert!(report.segments.iter().all(|segment| segment.footer));
    let records: u64 = report.segments.iter().map(|segment| segment.records).sum();
    assert!(records >= pairs(&fs).len() as u64);
    let before = disk_change_count(&fs);
    assert_eq!(repair(&fs).unwrap().actions, []);
    assert_eq!(disk_change_count(&fs), before);
}

/// Returns the number of operations that changed the disk, except those on the lock file.
fn disk_change_count(fs: &FaultFs) -> usize {
    fs.count(|operation| !matches!(operation, Operation::Lock { .. }))
}

#[test]
fn damaged_value_is_dropped_without_the_rest_of_its_batch() {
    let fs = FaultFs::new();
    let engine = open_roomy(&fs);
    for number in 0..5 {
        let mut batch = Batch::new();
        for part in ["a", "b", "c"] {
            batch.put(format!("{number}{part}"), value(number));
        }
        engine.write(&batch).unwrap();
    }
    engine.close().unwrap();

    let path = segments(&fs).pop().unwrap();
    let (start, end) = frame_bounds(&fs.read(&path).unwrap())[2];
    // The frame ends with its last value and a checksum of 4 bytes.
    fs.flip_bit(&path, end - 5, 0);
    let engine = open(&fs.fork()).unwrap();
    assert!(matches!(engine.get(b"2c"), Err(Error::Corrupt { .. })));
    let neighbour = engine.get(b"2b").unwrap();
    assert_eq!(
        neighbour.unwrap(),
        value(2),
        "the neighbouring batch is still readable"
    );

    let without_hint = fs.fork();
    without_hint.remove(&path.with_extension("hint")).unwrap();
    for fs in [fs, without_hint] {
        let report = repair(&fs).unwrap();
        let dropped: Vec<_> = report.dropped().collect();
        assert_eq!(dropped.len(), 1);
        assert_eq!((dropped[0].offset, dropped[0].bytes), (start, end - start));
        assert_eq!(dropped[0].batches, Some(1));

        let lost = Vec::from_iter(report.lost_changes.iter().map(|change| &change.key));
        assert_eq!(lost, ["2c"]);
        assert_eq!(pairs(&fs).len(), 14);
    }
}

#[test]
fn flipped_bit_in_a_compacted_segment_loses_at_most_one_value() {
    let sample = closed_sample();
    let expected = pairs(&sample);
    let mut compacted = verify(&sample).unwrap().segments;
    compacted.retain(|segment| segment.kind == Some(SegmentKind::Compacted));
    let path = &compacted.iter().max_by_key(|it| it.records).unwrap().path;
    for offset in 0..sample.read(path).unwrap().len() as u64 {
        let fs = sample.fork();
        fs.flip_bit(path, offset, 0);
        if repair(&fs).is_ok() {
            let found = pairs(&fs);
            let kept = expected
                .iter()
                .filter(|(key, value)| found.get(*key) == Some(value));
            assert!(kept.count() + 1 >= expected.len(), "at {offset}");
            assert!(
                found.keys().all(|key| expected.contains_key(key)),
                "at {offset}"
            );
        }
    }
}

#[test]
fn dry_run_predicts_the_repair_and_changes_nothing() {
    let fs = unclosed_sample();
    let path = segments(&fs).remove(0);
    fs.flip_bit(&path, 70, 3);
    let before = disk_change_count(&fs);
    let shared: Arc<dyn FileSystem> = Arc::new(ScratchFs::new(Arc::new(fs.clone())));
    let plan = kvs::repair(Path::new(DIR), &shared, &mut |_| ()).unwrap();
    assert_eq!(disk_change_count(&fs), before);
    assert_eq!(repair(&fs).unwrap(), plan);
}

#[test]
fn damaged_segment_header_is_restored_from_the_hint_file() {
    for path in segments(&closed_sample()) {
        let report = repair_without_loss(|fs| {
            fs.tamper(&path, |bytes| bytes[..HEADER_LEN].fill(0));
            assert!(matches!(open(&fs.fork()), Err(Error::Corrupt { .. })));
        });
        assert_eq!(report.before.findings[0].kind, FindingKind::HeaderRestored);
        assert_eq!(report.dropped().count(), 0);
    }
}

#[test]
fn repair_renames_a_segment_without_header_and_hint_file() {
    let fs = closed_sample();
    let expected = pairs(&fs);
    for path in segments(&fs) {
        let fs = fs.fork();
        let exempt = keys_touched(&fs.read(&path).unwrap(), |_, _| true);
        fs.tamper(&path, |bytes| bytes[..HEADER_LEN].fill(0));
        fs.remove(&path.with_extension("hint")).unwrap();
        let report = repair(&fs).unwrap();
        let kept = path.with_extension("segment.damaged");
        let set_aside = Action::SetAside {
            path: path.clone(),
            kept: kept.clone(),
        };
        assert!(report.actions.contains(&set_aside), "{:?}", report.actions);
        let dropped: Vec<_> = report.dropped().collect();
        assert_eq!(dropped.len(), 1);
        assert_eq!(dropped[0].kind, FindingKind::HeaderLost);
        assert_eq!(dropped[0].bytes, fs.read(&kept).unwrap().len() as u64);
        check_pairs(&fs, &expected, &exempt, "after the repair");
    }
}

#[test]
fn segment_with_a_wrong_number_is_renamed_by_a_repair() {
    let report = repair_without_loss(|fs| {
        let copy = Path::new(DIR).join("0000009999.segment");
        fs.hard_link(&segments(fs)[0], &copy).unwrap();
        assert!(open(&fs.fork()).is_err());
    });
    assert!(report.before.findings[0].what.contains("renamed or copied"));
}

#[test]
fn repair_keeps_all_data_of_a_segment_without_a_footer() {
    let sound = closed_sample();
    let last = last_log_segment(&sound);
    for path in segments(&sound).into_iter().filter(|path| *path != last) {
        let (footer, _) = frame_bounds(&sound.read(&path).unwrap()).pop().unwrap();
        let report = repair_without_loss(|fs| fs.truncate(&path, footer));
        let mut findings = report.before.findings.iter();
        assert!(findings.any(|f| f.kind == FindingKind::FooterMissing));
    }
}

#[test]
fn missing_identity_file_is_restored() {
    let identity = Path::new(DIR).join("KEYPROOF");
    let report = repair_without_loss(|fs| fs.remove(&identity).unwrap());
    assert_eq!(report.before.findings[0].kind, FindingKind::Identity);
}

#[test]
fn value_with_a_wrong_checksum_in_a_valid_frame_is_dropped() {
    let fs = unclosed_sample();

    let path = Path::new(DIR).join("0000000099.segment");
    let header = Header {
        kind: SegmentKind::Log,
        id: 99,
        salt: 5,
    };
    let mut bytes = header.encode().to_vec();
    let record = Record {
        seq: 1_000,
        change: Change::Put {
            key: b"bad",
            value: b"value",
        },
    };
    let mut frame = FrameWriter::new(Vec::new(), kvs::format::FrameKind::Batch);
    frame.push(&record);
    let offset = HEADER_LEN as u64;
    bytes.extend(frame.finish(header.salt, offset, record.seq, offset));
    corrupt_value_check(&mut bytes);
    let expected = pairs(&fs);
    let file = fs.create(&path).unwrap();
    file.write_all_at(&bytes, 0).unwrap();

    let report = verify(&fs).unwrap();
    let mut findings = report.findings.iter();
    let finding = findings.find(|f| f.kind == FindingKind::Value).unwrap();
    assert!(finding.what.contains("\"bad\""), "{finding:?}");

    repair(&fs).unwrap();
    let mut left = pairs(&fs);
    left.remove(&b"bad"[..]);
    assert_eq!(left, expected);
}

/// Flips a bit in the checksum of the last value, and corrects the checksum of the frame. A CRC is
/// linear: flipping a bit changes it by a value that depends only on the length of the data and the
/// position of the bit.
fn corrupt_value_check(segment: &mut [u8]) {
    let last = segment.len() - 1;
    segment[last] ^= 1;
    // The frame's checksum also covers salt and offset, 16 bytes in all.
    let covered = 16 + segment.len() - HEADER_LEN - 4;
    let mut difference = vec![0; covered];
    difference[covered - 1] = 1;
    let change = crc32fast::hash(&difference) ^ crc32fast::hash(&vec![0; covered]);
    let check =
        u32::from_le_bytes(segment[HEADER_LEN..HEADER_LEN + 4].try_into().unwrap()) ^ change;
    segment[HEADER_LEN..HEADER_LEN + 4].copy_from_slice(&check.to_le_bytes());
}

#[test]
fn wrong_hint_file_with_a_valid_checksum_is_removed() {
    let path = segments(&closed_sample()).remove(0).with_extension("hint");
    let report = repair_without_loss(|fs| {
        fs.tamper(&path, |bytes| {
            // The last byte before the hint file's checksum belongs to a key.
            let end = bytes.len() - 4;
            bytes[end - 1] ^= 1;
            let check = crc32fast::hash(&bytes[..end]);
            bytes[end..].copy_from_slice(&check.to_le_bytes());
        });
    });
    assert_eq!(report.before.findings[0].kind, FindingKind::HintWrong);
    assert_eq!(report.actions, [Action::HintRemoved { path }]);
}

#[test]
fn repair_removes_the_same_torn_tail_as_open() {
    let fs = unclosed_sample();
    let path = last_log_segment(&fs);
    let len = fs.read(&path).unwrap().len() as u64;
    fs.truncate(&path, len - 3);

    let report = verify(&fs).unwrap();
    assert!(report.is_sound(), "{:?}", report.findings);
    assert_eq!(report.findings.len(), 1);
    let torn = &report.findings[0];

    let opened = fs.fork();
    let cut = open(&opened).unwrap().recovery().cut.clone().unwrap();
    assert_eq!(
        (torn.offset, torn.bytes, &torn.what),
        (cut.offset, cut.bytes, &cut.what)
    );
    let len = cut.offset;
    assert_eq!(repair(&fs).unwrap().actions, [Action::Cut { path, len }]);
    assert_eq!(pairs(&fs), pairs(&opened));
}

#[test]
fn verify_refuses_directories_in_use_or_without_data() {
    let fs = closed_sample();
    let engine = open(&fs).unwrap();
    assert!(matches!(verify(&fs), Err(Error::Locked { .. })));
    assert!(matches!(repair(&fs), Err(Error::Locked { .. })));
    drop(engine);
    fs.create_dir_all(Path::new("/empty")).unwrap();
    let error = kvs::verify(Path::new("/empty"), &fs, &mut |_| ()).unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("neither a KEYPROOF file nor a segment"),
        "{error}"
    );
    assert_eq!(fs.list(Path::new("/empty")).unwrap(), [] as [PathBuf; 0]);
}

#[test]
fn repair_of_the_last_segment_does_not_change_checkpoints() {
    let fs = closed_sample();
    let engine = open(&fs).unwrap();
    // Fill a segment, so that the checkpoint contains a hard link to a segment of the log.
    for number in 0..10 {
        engine.put(&[number], &[b'y'; 50]).unwrap();
    }
    let backup = Path::new("/backup");
    engine.checkpoint(backup).unwrap();
    engine.close().unwrap();
    let shared = fs.list(backup).unwrap();
    let read_all = || shared.iter().map(|path| fs.read(path).unwrap());
    let before: Vec<_> = read_all().collect();

    fs.tamper(&last_log_segment(&fs), |bytes| bytes[..40].fill(0));
    let report = repair(&fs).unwrap();
    let engine = open_roomy(&fs);
    engine.put(b"after", b"repair").unwrap();
    engine.close().unwrap();

    assert!(read_all().eq(before), "a file of the checkpoint changed");
    let is_new = |action: &Action| matches!(action, Action::NewSegment { .. });
    assert!(report.actions.iter().any(is_new));
    assert_eq!(open(&fs).unwrap().get(b"after").unwrap().unwrap(), "repair");
}

/// Checks that `verify` calls the directory damaged after any change or cut of the segment with its
/// newest data.
fn check_end_is_protected(fs: &FaultFs, dir: &Path) {
    let verify = |fs: &FaultFs| kvs::verify(dir, fs, &mut |_| ()).unwrap();
    let report = verify(fs);
    assert_eq!(report.findings, []);
    let has_batches =
        |found: &&SegmentReport| found.kind == Some(SegmentKind::Log) && found.records > 0;
    let last = report.segments.iter().rfind(has_batches).unwrap();
    for at in 0..last.bytes {
        let [flipped, cut] = [fs.fork(), fs.fork()];
        flipped.flip_bit(&last.path, at, 0);
        assert!(!verify(&flipped).is_sound(), "changed bit at {at}");
        cut.tamper(&last.path, |bytes| bytes.truncate(at as usize));
        assert!(!verify(&cut).is_sound(), "cut at {at}");
    }
}

#[test]
fn cut_after_a_clean_close_is_not_a_torn_tail() {
    let sound = closed_sample();
    check_end_is_protected(&sound, Path::new(DIR));
    let path = last_log_segment(&sound);
    for len in HEADER_LEN as u64..sound.read(&path).unwrap().len() as u64 {
        let fs = sound.fork();
        fs.truncate(&path, len);
        assert!(matches!(open(&fs), Err(Error::Corrupt { .. })), "{len}");
        assert_eq!(repair(&fs).unwrap().dropped().count(), 1, "{len}");
        assert_eq!(verify(&fs).unwrap().findings, [], "{len}");
        open(&fs).unwrap();
    }
}

#[test]
fn zeros_before_an_earlier_clean_close_are_not_a_torn_tail() {
    let fs = FaultFs::new();
    open_roomy(&fs).put(b"old", b"durable").unwrap();
    let engine = open_roomy(&fs);
    engine.put(b"new", b"value").unwrap();

    // The zeros also cover `old`, which was durable when the first engine closed.
    let crashed = fs.fork();
    crashed.tamper(&last_log_segment(&crashed), |bytes| bytes[40..].fill(0));
    assert!(!verify(&crashed).unwrap().is_sound());
    assert!(matches!(open(&crashed), Err(Error::Corrupt { .. })));
    repair(&crashed).unwrap();
    open(&crashed).unwrap();
}

#[test]
fn damage_at_the_end_of_a_checkpoint_is_not_a_torn_tail() {
    let fs = unclosed_sample();
    let backup = Path::new("/backup");
    open(&fs).unwrap().checkpoint(backup).unwrap();
    check_end_is_protected(&fs, backup);
}

#[test]
fn damage_at_the_end_of_a_sealed_copy_is_not_a_torn_tail() {
    for (is_closed, torn_bytes) in [(true, 0), (false, 0), (false, 50)] {
        let fs = sample(is_closed);
        fs.tamper(&last_log_segment(&fs), |bytes| {
            bytes.extend(vec![7; torn_bytes]);
        });
        let expected = pairs(&fs);
        let seal = || {
            kvs::seal_copy(&verify(&fs).unwrap(), &fs).unwrap();
            segments(&fs)
        };
        assert_eq!(seal(), seal(), "a copy of a copy needs no further segment");
        check_end_is_protected(&fs, Path::new(DIR));
        assert_eq!(pairs(&fs), expected);
    }
}

#[test]
fn checkpoint_contains_an_open_segment_that_was_deleted() {
    let fs = closed_sample();
    let engine = open(&fs).unwrap();
    fs.remove(&segments(&fs)[0]).unwrap();
    let backup = Path::new("/backup");
    engine.checkpoint(backup).unwrap();
    let copy = LogEngine::open(backup, options(&fs)).unwrap();
    assert_eq!(content(&copy), content(&engine));
}

#[test]
fn engine_reports_the_damage_that_a_read_finds() {
    let fs = FaultFs::new();
    let engine = open(&fs).unwrap();
    engine.put(b"key", &[b'y'; 200]).unwrap();
    engine.close().unwrap();
    fs.flip_bit(&last_log_segment(&fs), 150, 0);
    for is_scan in [false, true] {
        let engine = open(&fs).unwrap();
        assert!(engine.damage().is_none());
        let mut scan = engine.scan(&KeyRange::all(), storage::Direction::Forward);
        if is_scan {
            assert!(scan.next().unwrap().is_err());
        } else {
            assert!(engine.get(b"key").is_err());
        }
        assert!(matches!(engine.damage(), Some(Error::Corrupt { .. })));
    }
}

#[test]
fn repair_interrupted_at_any_operation_can_be_repeated() {
    let sample = closed_sample();
    let expected = pairs(&sample);

    // Damage a frame, a segment header and the identity file, so that the repair has several steps.
    let path = segments(&sample).remove(0);
    let bytes = sample.read(&path).unwrap();
    let (start, end) = frame_bounds(&bytes)[0];
    sample.flip_bit(&path, start + 40, 1);
    let last = last_log_segment(&sample);
    sample.tamper(&last, |bytes| bytes[3] ^= 1);
    sample.tamper(&Path::new(DIR).join("KEYPROOF"), |bytes| bytes[0] ^= 1);
    let exempt = keys_touched(&bytes, |at, _| (start..end).contains(&at));

    let counted = sample.fork();
    repair(&counted).unwrap();
    for number in 1..=counted.operations() {
        for mode in [
            CrashMode::LoseAll,
            CrashMode::KeepAll,
            CrashMode::Random(number),
        ] {
            let fs = sample.fork();
            fs.crash_at(number);
            let _ = repair(&fs);
            let fs = fs.crash(mode);
            repair(&fs).unwrap();
            check_pairs(&fs, &expected, &exempt, &format!("{number} {mode:?}"));
        }
    }
}

#[test]
fn repair_changes_nothing_if_it_cannot_copy_a_damaged_file() {
    let fs = closed_sample();
    let path = segments(&fs).remove(0);
    fs.flip_bit(&path, 70, 3);
    let damaged = fs.read(&path).unwrap();
    // The damaged file can be neither linked nor copied.
    fs.fail_from(1, Fault::Io, |operation| match operation {
        Operation::HardLink { .. } => true,
        Operation::Create { path } => has_extension(path, "tmp"),
        _ => false,
    });
    assert!(repair(&fs).is_err());
    fs.clear_faults();
    let files = files(&fs);
    let is_new = |path: &PathBuf| has_extension(path, "segment-new");
    assert!(!files.iter().any(is_new), "{files:?}");
    assert!(fs.read(&path).unwrap() == damaged);
    repair(&fs).unwrap();
    assert!(verify(&fs).unwrap().is_sound());
}

#[test]
fn second_repair_keeps_the_file_copies_of_the_first_repair() {
    let fs = closed_sample();
    let path = segments(&fs).remove(0);
    for suffix in ["segment.damaged", "segment.damaged-2"] {
        fs.flip_bit(&path, 40, 2);
        let damaged = fs.read(&path).unwrap();
        repair(&fs).unwrap();
        assert_eq!(fs.read(&path.with_extension(suffix)).unwrap(), damaged);
        open(&fs).unwrap().close().unwrap();
    }
}

#[test]
fn outdated_hint_file_is_rewritten_when_its_segment_is_sealed() {
    let fs = FaultFs::new();
    let engine = open(&fs).unwrap();
    engine.put(b"a", b"1").unwrap();
    engine.close().unwrap();
    let engine = open(&fs).unwrap();
    for number in 0..8 {
        engine.put(&[number], &[b'y'; 100]).unwrap();
    }
    engine.maintain().unwrap();
    let recovered = open(&fs.fork()).unwrap();
    let recovery = recovered.recovery();
    assert_eq!(recovery.scanned, 1, "only the last segment has no hint");
    assert!(recovery.hinted > 0);
}

#[test]
fn segments_with_long_keys_get_no_hint_file() {
    for (key_len, hinted) in [(1024, true), (1025, false)] {
        let fs = FaultFs::new();
        let engine = open(&fs).unwrap();
        for last in 0..5 {
            let key = [&vec![b'k'; key_len - 1][..], &[last]].concat();
            engine.put(&key, b"v").unwrap();
        }
        let before = content(&engine);
        engine.close().unwrap();
        let engine = open(&fs).unwrap();
        assert_eq!(engine.recovery().hinted > 0, hinted, "{key_len}");
        assert_eq!(content(&engine), before);
    }
}

#[test]
fn unreadable_disk_block_loses_only_the_batches_in_the_block() {
    let fs = FaultFs::new();
    let engine = open_roomy(&fs);
    for number in 0..20 {
        engine.put(&[number], &[b'y'; 1000]).unwrap();
    }
    engine.close().unwrap();

    let path = segments(&fs).pop().unwrap();
    let bytes = fs.read(&path).unwrap();
    let bad = 8192..8192 + 4096;
    let lost = frame_bounds(&bytes)
        .into_iter()
        .filter(|(start, end)| *start < bad.end && *end > bad.start)
        .count();
    let damaged = bad.clone();
    let segment = path.clone();
    fs.fail_from(1, Fault::Io, move |operation| {
        matches!(operation, Operation::Read { path, offset, len }
            if *path == segment && *offset < damaged.end && offset + *len as u64 > damaged.start)
    });

    let report = repair(&fs).unwrap();
    let unreadable = &report.before.findings[0];
    assert_eq!(unreadable.kind, FindingKind::Unreadable);
    assert_eq!((unreadable.offset, unreadable.bytes), (bad.start, 4096));
    assert_eq!(report.dropped().count(), 1);
    assert_eq!(report.dropped().next().unwrap().batches, Some(lost as u64));
    // The repaired file uses other disk blocks, which are readable.
    fs.clear_faults();
    assert_eq!(pairs(&fs).len(), 20 - lost);
}

/// Fills segments with garbage after `damage` has made the first one unreadable.
fn check_compaction_continues(is_hinted: bool, damage: impl FnOnce(&FaultFs, PathBuf)) {
    let fs = FaultFs::new();
    let engine = open(&fs).unwrap();
    for number in 0..5 {
        engine.put(&[number], &[b'x'; 100]).unwrap();
    }
    if is_hinted {
        engine.maintain().unwrap();
    }
    damage(&fs, segments(&fs).remove(0));
    for round in 0..10 {
        for number in 0..20 {
            engine.put(&[number % 5], &[round; 100]).unwrap();
        }
        let _ = engine.maintain();
    }
    assert!(engine.stats().segments < 10, "{:?}", engine.stats());
    assert!(matches!(engine.damage(), Some(Error::Corrupt { .. })));
    assert_eq!(content(&engine).len(), 5);
}

#[test]
fn damaged_segment_does_not_stop_compaction_of_others() {
    for is_hinted in [true, false] {
        check_compaction_continues(is_hinted, |fs, path| fs.flip_bit(&path, 100, 0));
        check_compaction_continues(is_hinted, |fs, path| make_unreadable(fs, path, 100));
        check_compaction_continues(is_hinted, |fs, path| fs.truncate(&path, 100));
    }
}

/// Makes all reads of the file fail that include the byte at offset `at`.
fn make_unreadable(fs: &FaultFs, file: PathBuf, at: u64) {
    fs.fail_from(1, Fault::Io, move |operation| {
        matches!(operation, Operation::Read { path, offset, len }
            if *path == file && (*offset..offset + *len as u64).contains(&at))
    });
}

#[test]
fn engine_reports_an_unreadable_value_as_damage() {
    let fs = FaultFs::new();
    let engine = open(&fs).unwrap();
    engine.put(b"key", &[b'y'; 200]).unwrap();
    engine.close().unwrap();
    let engine = open(&fs).unwrap();
    make_unreadable(&fs, last_log_segment(&fs), 150);
    assert!(engine.get(b"key").is_err());
    assert!(matches!(engine.damage(), Some(Error::Corrupt { .. })));
}

#[test]
fn engine_opens_although_a_hint_file_is_unreadable() {
    let fs = closed_sample();
    let expected = pairs(&fs);
    make_unreadable(&fs, segments(&fs)[0].with_extension("hint"), 0);
    assert_eq!(content(&open(&fs).unwrap()), expected);
}

#[test]
fn repair_replaces_an_unreadable_block_of_zeros() {
    let fs = FaultFs::new();
    let engine = open_roomy(&fs);
    engine.put(b"zeros", &[0; 20_000]).unwrap();
    engine.close().unwrap();
    make_unreadable(&fs, segments(&fs).remove(0), 10_000);
    let actions = repair(&fs).unwrap().actions;
    let is_rebuilt = |action: &Action| matches!(action, Action::Rebuilt { records: 1, .. });
    assert!(actions.iter().any(is_rebuilt), "{actions:?}");
}
