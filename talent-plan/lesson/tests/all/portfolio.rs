//! Tests how a portfolio grows, and what counts as the learner's own work.

use std::fs;
use std::path::Path;
use std::process::Command;

use lesson::portfolio::{OUTLINES, Portfolio};
use lesson::project::{DONE, Project};
use lesson::{Series, course, lessons};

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

fn readme(top: &Path) -> String {
    fs::read_to_string(top.join("README.md")).unwrap()
}

#[test]
#[ignore = "slow"]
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

            let mut project = Project::open(&top.join(next.series)).unwrap();
            project.save_progress(next.name, DONE).unwrap();
        }
        for path in &own {
            assert_eq!(fs::read_to_string(path).unwrap(), "mine");
        }
    }
}

#[test]
fn readme_describes_each_lesson_only_once_it_is_finished() {
    for outline in OUTLINES {
        let top = tempfile::tempdir().unwrap();
        let top = top.path();
        let first = outline.lessons().next().unwrap();
        Project::create(top, first, &[], "rust").unwrap();
        let mut portfolio = Portfolio::open(top).unwrap();

        for next in outline.lessons() {
            let row = format!("\n| {} | `{}` |", next.name, next.series);
            let mut project = portfolio.start(next).unwrap();
            assert!(!readme(top).contains(&row), "{}", readme(top));

            project.save_progress(next.name, DONE).unwrap();
            portfolio.describe_finished().unwrap();
            assert!(readme(top).contains(&row), "{}", readme(top));
        }
    }
}

#[test]
fn readme_keeps_its_link_and_its_line_ends() {
    let top = tempfile::tempdir().unwrap();
    let top = top.path();
    let mut store = Project::create(top, lessons::find("1").unwrap(), &[], "rust").unwrap();
    fs::write(top.join("page.md"), readme(top).replace('\n', "\r\n")).unwrap();
    fs::remove_file(top.join("README.md")).unwrap();
    std::os::unix::fs::symlink("page.md", top.join("README.md")).unwrap();

    store.save_progress("1", DONE).unwrap();
    Portfolio::open(top).unwrap().describe_finished().unwrap();

    let page = fs::read_to_string(top.join("page.md")).unwrap();
    assert!(page.contains("| 1 |"), "{page}");
    assert_eq!(page.matches('\n').count(), page.matches("\r\n").count());
}

#[test]
fn readme_marks_supplied_lessons_and_claims_no_skipped_stage() {
    for (language, has_sled) in [("rust", true), ("python", false)] {
        let top = tempfile::tempdir().unwrap();
        lesson(top.path(), &format!("new . --from 4 --{language}"), 0);

        let page = readme(top.path());

        assert_eq!(page.matches("Supplied by the course").count(), 3, "{page}");
        assert_eq!(page.contains("sled"), has_sled, "{page}");
    }
}

#[test]
#[ignore = "needs Python and strace"]
fn readme_gets_results_but_keeps_the_learners_words() {
    let top = tempfile::tempdir().unwrap();
    let top = top.path();
    let second = lessons::find("2").unwrap();
    let mut store = Project::create(top, second, &second.with_earlier(), "python").unwrap();
    store.save_progress("1", "version").unwrap();
    let own = format!("My first words.\n{}My last words.\n", readme(top));
    fs::write(top.join("README.md"), own).unwrap();

    lesson(top, "", 0);
    lesson(top, "compare --lesson 2", 0);

    let page = readme(top);
    assert!(page.contains("| 1 |") && !page.contains("| 2 |"), "{page}");
    assert!(page.contains("| Writes per second"), "{page}");
    assert!(page.starts_with("My first words.") && page.ends_with("My last words.\n"));
}

#[test]
fn refused_command_says_why_and_creates_nothing() {
    let top = tempfile::tempdir().unwrap();
    let top = top.path();
    lesson(top, "new . --python --from mixer-contract", 2);
    lesson(top, "new .", 0);
    assert!(lesson(top, "start transactions", 2).contains("your lesson library"));
    assert!(!top.join("cluster").exists());

    fs::create_dir(top.join("raft")).unwrap();
    fs::write(top.join("raft/Cargo.toml"), "mine").unwrap();

    assert!(lesson(top, "start 2a", 2).contains("is not empty"));
    assert!(lesson(top, "start mixer", 2).contains("--from mixer"));
    assert!(lesson(top, "--lesson percolator", 2).contains("lesson start percolator"));
    assert_eq!(fs::read_dir(top.join("raft")).unwrap().count(), 1);
}

#[test]
#[ignore = "needs Python"]
fn report_tests_the_current_code_and_names_copied_files() {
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
        "or changed\n\n- `store/kvs.py`\n",
    ] {
        assert!(report.contains(part), "{part}: {report}");
    }

    // A complete copy of our solution is supplied work.
    fs::copy(solution.join("kvs.py"), top.join("store/kvs.py")).unwrap();
    assert!(lesson(top, "report", 0).contains("0 of 0 passed"));

    // A failure of the last finished lesson must not remove it from the report.
    let mut project = Project::open(&top.join("store")).unwrap();
    project.save_progress("1", DONE).unwrap();
    fs::write(top.join("store/kvs.py"), "").unwrap();
    lesson(top, "", 1);
    let report = lesson(top, "report", 1);
    assert!(report.contains("the version: **failed**"), "{report}");

    // Nor must a failed build.
    let settings = top.join("store/lesson.toml");
    let text = fs::read_to_string(&settings).unwrap();
    fs::write(settings, format!("build = 'false'\n{text}")).unwrap();
    let report = lesson(top, "report", 2);
    assert!(report.contains("0 of 5 passed"), "{report}");
    assert!(
        report.contains("does not build\n\n- Milestone 1"),
        "{report}"
    );
}

#[test]
fn other_languages_skip_the_lessons_that_need_rust() {
    let top = tempfile::tempdir().unwrap();
    let top = top.path();
    let last_milestone = lessons::find("5").unwrap();
    let solved = last_milestone.with_earlier();
    let store = Project::create(top, last_milestone, &solved, "python").unwrap();

    assert_eq!(store.lesson, "metrics");
    assert!(lesson(top, "list", 0).contains("You have passed 0 of"));
    assert!(lesson(top, "start cluster", 2).contains("in Rust"));
}
