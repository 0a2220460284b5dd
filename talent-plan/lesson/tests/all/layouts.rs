//! Tests the stage `offsets` of milestone 2 with other programs than our solution.

use std::fs;
use std::path::Path;

use lesson::project::Project;
use lesson::run::{self, Report};
use lesson::{Program, Series, lessons};

use crate::solutions::is_thorough;

const SEGMENTS: &str = include_str!("../layouts/segments.py");

/// Returns our Python solution of the lesson `name`, with `store` as its `store.py` if there is
/// one.
fn program(repository: &Path, name: &str, store: Option<&str>) -> Program {
    let lesson = lessons::find(name).unwrap();
    let project = Project::create(repository, lesson, &lesson.with_earlier(), "python").unwrap();
    if let Some(store) = store {
        fs::write(project.directory.join("store.py"), store).unwrap();
    }
    project.program().unwrap()
}

fn offsets(name: &str, store: Option<&str>) -> Report {
    let directory = tempfile::tempdir().unwrap();
    let program = program(directory.path(), name, store);

    let lesson = lessons::find("2").unwrap();
    let stage = lesson.stage("offsets").unwrap();
    run::stage(lesson, stage, &program, &directory.path().join(".lesson"))
}

#[test]
#[ignore = "needs Python and strace"]
fn store_with_segments_passes() {
    let directory = tempfile::tempdir().unwrap();
    let program = program(directory.path(), "2", Some(SEGMENTS));

    let lesson = lessons::find("2").unwrap();
    for stage in lesson.stages {
        if stage.name == "offsets" || is_thorough() {
            run::assert_passes_stage(lesson, stage, &program);
        }
    }
}

#[test]
#[ignore = "needs Python"]
fn failure_says_which_offset_is_wrong() {
    let cases = [
        (
            "self.apply(record)\n        if",
            "self.apply(record); self.length -= len(record)\n        if",
            "its offset comes from the write",
        ),
        (
            "self.keydir = {}\n        self.garbage = 0\n        self.replay()",
            "old = dict(self.keydir); self.replay(); self.keydir = old; self.garbage = 0",
            "the keydir needs the new offset",
        ),
        (
            "self.garbage = 0\n        self.replay()",
            "self.garbage = 0; old = self.length; self.replay(); self.length = old % 1000",
            "the offset of the next record is the end of the new log",
        ),
    ];

    for (old, new, why) in cases {
        assert_eq!(SEGMENTS.matches(old).count(), 1, "{old}");

        let report = offsets("2", Some(&SEGMENTS.replace(old, new)));

        let names_offset = report.failure().is_some_and(|it| it.why.contains(why));
        assert!(names_offset, "{new}: {report}");
    }
}

#[test]
#[ignore = "needs Python"]
fn server_can_replace_batch() {
    let report = offsets("3", None);

    assert_eq!(report.to_string(), "ok  through your server");
}

#[test]
#[ignore = "needs Python"]
fn server_with_a_wrong_offset_after_a_tombstone_fails() {
    let old = "        self.length += len(record)\n";
    let new = "        self.length += len(record) * (value is not None)\n";
    assert_eq!(SEGMENTS.matches(old).count(), 1);

    let report = offsets("3", Some(&SEGMENTS.replace(old, new)));

    let names_offset = report.failure().is_some_and(|it| it.why.contains("offset"));
    assert!(names_offset, "{report}");
}

#[test]
#[ignore = "needs Python"]
fn program_without_batch_or_server_is_asked_for_batch() {
    let report = offsets("1", None);

    assert!(
        report
            .failure()
            .is_some_and(|it| it.why.contains("`batch`")),
        "{report}"
    );
}
