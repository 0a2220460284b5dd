//! Tests that a repository from the first edition of the course continues where it was.

use std::fs;
use std::process::Command;

use lesson::lessons;
use lesson::project::Project;
use serde_json::Value;
use tempfile::TempDir;

/// The stages that the first edition recorded from milestone 4 on, without those of milestone 5.
const RECORDED: [(&str, &str); 4] = [
    (
        "4",
        "two-clients many-writers atomic-del silent-clients slow-reader vanishing-clients panics",
    ),
    ("library", "engines torn-batch commands listen client pool"),
    ("bitcask", "merge bit-rot sled benchmark"),
    (
        "metrics",
        "arguments log counters connections histogram disk-error",
    ),
];

/// Returns a store with a `lesson.toml` of the first edition. Its program fails each stage.
fn first_edition(lesson: &str, stage: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let settings = format!(
        "program = ['false']

# The starter, and the lessons that you have skipped. These never count as passed.
language = \"rust\"
supplied = []

# Your progress. `lesson` updates these two lines.
lesson = {lesson:?}
stage = {stage:?}
"
    );
    fs::write(directory.path().join("lesson.toml"), settings).unwrap();
    directory
}

/// Runs `lesson` with `--json`, and returns the objects that it prints.
fn run(directory: &TempDir, arguments: &[&str]) -> Vec<Value> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lesson"));
    command.args(arguments).arg("--json").current_dir(directory);
    let output = command.output().unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(!printed.is_empty(), "{output:?}");
    let parse = |line| serde_json::from_str(line).unwrap();
    printed.lines().map(parse).collect()
}

fn stage_names(project: &Project, lesson: &str) -> Vec<&'static str> {
    let stages = project.stages(lessons::find(lesson).unwrap());
    stages.iter().map(|stage| stage.name).collect()
}

#[test]
fn store_past_milestone_3_keeps_its_stages_and_its_place() {
    for (lesson, stages) in RECORDED {
        let stages = Vec::from_iter(stages.split(' '));

        for (passed, stage) in stages.iter().enumerate() {
            let directory = first_edition(lesson, stage);
            let mut project = Project::open(directory.path()).unwrap();
            let current = project.current_lesson().unwrap();
            assert_eq!(project.passed_stages(current).unwrap(), passed, "{stage}");

            project.save_progress("metrics", "log").unwrap();
            assert_eq!(stage_names(&project, lesson), stages);
            assert!(!stage_names(&project, "3").contains(&"sled"));
        }
    }
}

#[test]
fn moved_stage_runs_next_and_passed_lessons_stay_passed() {
    let directory = first_edition("library", "pool");

    let results = run(&directory, &[]);
    let plan = run(&directory, &["plan"]);

    assert_eq!(results[0]["stage"], "pool");
    let item = |name| plan.iter().find(|item| item["name"] == name).unwrap();
    assert_eq!(item("library")["progress"]["passed"], 5);
    assert_eq!([&item("3")["done"], &item("4")["done"]], [true, true]);
}

#[test]
fn stage_that_left_its_lesson_counts_as_its_beginning() {
    let directory = first_edition("bitcask", "keydir");

    let plan = run(&directory, &["plan"]);

    let bitcask = plan.iter().find(|item| item["name"] == "bitcask").unwrap();
    assert_eq!(bitcask["progress"]["passed"], 0);
    assert_eq!(run(&directory, &[])[0]["stage"], "merge");
}

#[test]
fn store_within_milestone_3_gets_the_current_order() {
    let directory = first_edition("3", "compaction");
    let mut project = Project::open(directory.path()).unwrap();
    assert!(stage_names(&project, "3").contains(&"sled"));

    project.save_progress("4", "two-clients").unwrap();

    let project = Project::open(directory.path()).unwrap();
    assert!(stage_names(&project, "4").contains(&"pool"));
    assert!(!stage_names(&project, "library").contains(&"pool"));
}

#[test]
fn only_a_store_in_rust_gets_the_stages_that_call_a_crate() {
    for (language, last) in [("rust", "benchmark"), ("python", "compaction")] {
        let directory = tempfile::tempdir().unwrap();
        let lesson = lessons::find("4").unwrap();
        let project = Project::create(directory.path(), lesson, &[], language).unwrap();

        assert_eq!(stage_names(&project, "3").last(), Some(&last));
    }
}
