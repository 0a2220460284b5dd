//! Tests how a portfolio grows, and what counts as the learner's own work.

use std::fs;
use std::path::Path;
use std::process::Command;

use lesson::portfolio::OUTLINES;
use lesson::{course, lessons};

/// Runs `lesson` with the arguments in `line`, checks its exit code, and returns what it printed.
fn lesson(directory: &Path, line: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lesson"));
    command.args(line.split_whitespace()).current_dir(directory);
    command.env("XDG_STATE_HOME", directory.join(".state"));
    let output = command.output().unwrap();

    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {printed}");
    printed
}

#[test]
fn supplied_lessons_never_count_as_passed() {
    for first in lessons::all() {
        let home = tempfile::tempdir().unwrap();
        lesson(home.path(), &format!("new x --from {}", first.name), 0);

        let list = lesson(home.path(), "list", 0);
        assert!(list.contains("You have passed 0 of"), "{list}");
        assert!(
            list.contains(&format!("next lesson is {}:", first.name)),
            "{list}"
        );
        for earlier in first.earlier() {
            assert!(list.contains(&format!("[s] {}", earlier.name)), "{list}");
        }

        let report = lesson(&home.path().join("x"), "report", 0);
        assert!(report.contains("0 of 0 passed"), "{report}");
    }
}

#[test]
fn start_keeps_all_files_of_the_learner() {
    for outline in OUTLINES {
        let top = tempfile::tempdir().unwrap();
        let top = top.path();
        let first = outline.lessons().next().unwrap();
        lesson(top, &format!("new . --from {}", first.name), 0);

        let own = [
            top.join("README.md"),
            top.join(first.series).join("src/main.rs"),
        ];
        for path in &own {
            assert!(path.exists(), "{path:?}");
            fs::write(path, "mine").unwrap();
        }

        for next in outline.lessons() {
            lesson(top, &format!("start {}", next.name), 0);

            let members = fs::read_to_string(top.join("Cargo.toml")).unwrap();
            let is_crate = top.join(next.series).join("Cargo.toml").exists();
            let entries = members.matches(&format!("\"{}\",", next.series)).count();
            assert_eq!(entries, usize::from(is_crate), "{members}");
        }
        for path in &own {
            assert_eq!(fs::read_to_string(path).unwrap(), "mine");
        }
    }
}

#[test]
fn start_refuses_a_used_directory_and_a_lesson_of_another_portfolio() {
    let top = tempfile::tempdir().unwrap();
    let top = top.path();
    lesson(top, "new .", 0);
    fs::create_dir(top.join("raft")).unwrap();
    fs::write(top.join("raft/Cargo.toml"), "mine").unwrap();

    assert!(lesson(top, "start 2a", 2).contains("is not empty"));
    assert!(lesson(top, "start mixer", 2).contains("--from mixer"));
    assert!(lesson(top, "--lesson percolator", 2).contains("lesson start percolator"));
    assert_eq!(fs::read_dir(top.join("raft")).unwrap().count(), 1);
}

#[test]
fn report_tests_the_current_code_and_names_copied_files() {
    if lesson::tools::find("python3").is_none() {
        return lesson::run::skip("this test needs python3");
    }
    let top = tempfile::tempdir().unwrap();
    let top = top.path();
    lesson(top, "new . --python", 0);

    let solution = course::path("solutions/1/python").unwrap();
    fs::copy(solution.join("store.py"), top.join("store/store.py")).unwrap();
    let program = fs::read_to_string(solution.join("kvs.py")).unwrap();
    fs::write(top.join("store/kvs.py"), program + "# mine\n").unwrap();
    lesson(top, "", 0);

    let report = lesson(top, "report", 0);
    for part in [
        "5 of 5 passed",
        "the course's solutions\n\n- `store/store.py`\n\n",
        "were changed\n\n- `store/kvs.py`\n",
    ] {
        assert!(report.contains(part), "{part}: {report}");
    }

    fs::write(top.join("store/kvs.py"), "").unwrap();
    let report = lesson(top, "report", 1);
    assert!(report.contains("the version: **failed**"), "{report}");
}
