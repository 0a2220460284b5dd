//! Tests `lesson plan`, `lesson repair`, and the lists of pages.

use std::fs;
use std::path::Path;
use std::process::Command;

use lesson::project::{DONE, Project};
use lesson::{course, lessons};
use serde_json::{Value, json};

/// Runs `lesson` in `directory` with the course in `root`. Returns its exit code and everything
/// that it printed.
fn run(root: &Path, directory: &Path, arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lesson"));
    command.args(arguments).current_dir(directory);
    command.env("XDG_STATE_HOME", directory.join(".state"));
    let output = command.env("KEYPROOF_DIR", root).output().expect("lesson");
    let printed = String::from_utf8([output.stdout, output.stderr].concat());
    (
        output.status.code().expect("a code"),
        printed.expect("text"),
    )
}

/// Returns the items that `lesson plan --json` prints in `directory`.
fn plan(directory: &Path, arguments: &[&str]) -> Vec<Value> {
    let root = course::root().expect("the course");
    let (code, printed) = run(&root, directory, &[&["plan", "--json"], arguments].concat());
    assert_eq!(code, 0, "{printed}");
    let parse = |line| serde_json::from_str(line).expect("JSON");
    printed.lines().map(parse).collect()
}

/// Returns the items of the plan, read in the repository of keyproof, whose starters are not
/// progress.
pub(crate) fn plan_items(arguments: &[&str]) -> Vec<Value> {
    plan(&course::path("").expect("the course"), arguments)
}

pub(crate) fn read_page(name: &str) -> String {
    fs::read_to_string(course::path(name).expect("the course")).expect(name)
}

#[test]
fn pages_and_headings_of_the_plan_exist() {
    for item in plan_items(&[]) {
        let link = item["page"].as_str().unwrap();
        if let Some((page, anchor)) = link.split_once('#') {
            let text = read_page(page)
                .to_lowercase()
                .replace(' ', "-")
                .replace('?', "");
            assert!(text.contains(&format!("#-{anchor}\n")), "{link}");
        } else if !link.starts_with("https://") {
            // If the page states its hours, the plan must not have other ones.
            let hours = course::hours(&read_page(link));
            assert!(hours.is_none_or(|hours| item["hours"] == hours), "{link}");
        }
    }
}

#[test]
fn prerequisites_come_first_and_names_are_unique() {
    let items = plan_items(&[]);
    assert!(items.is_sorted_by_key(|item| item["month"].as_u64()));
    let mut earlier = Vec::new();
    for item in &items {
        for name in item["after"].as_array().unwrap() {
            assert!(earlier.contains(&name), "{name} in {item}");
        }
        assert!(!earlier.contains(&&item["name"]), "{item}");
        earlier.push(&item["name"]);
    }
}

#[test]
fn each_lesson_is_in_the_plan() {
    let items = plan_items(&[]);
    for lesson in lessons::all() {
        let is_it = |item: &Value| item["name"] == lesson.name && item["page"] == lesson.page;
        assert!(items.iter().any(is_it), "add {} to plan.toml", lesson.name);
    }
}

#[test]
fn each_page_is_in_the_book() {
    let summary = read_page("SUMMARY.md");
    for entry in fs::read_dir(course::path("").unwrap()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if name.ends_with(".md") && name != "SUMMARY.md" {
            assert!(
                summary.contains(&format!("]({name})")),
                "add {name} to SUMMARY.md"
            );
        }
    }
}

#[test]
fn pace_and_tracks_change_the_calendar() {
    // With 3 hours per week, a month has 13 hours.
    let items = plan_items(&["--track", "go", "--hours", "3"]);
    assert!(items.len() > 3);
    let mut hours = 0;
    for item in items {
        assert_eq!(item["track"], "go");
        assert_eq!(item["month"], 1 + hours / 13, "{item}");
        hours += item["hours"].as_u64().unwrap();
    }
}

#[test]
fn progress_comes_from_the_projects() {
    let home = tempfile::tempdir().unwrap();
    let [first, second] = ["1", "2"].map(|name| lessons::find(name).unwrap());
    let database = home.path().join("course/database");
    let mut project = Project::create(&database, second, &[], "empty").unwrap();
    project.save_progress("2", second.stages[2].name).unwrap();
    Project::create(&home.path().join("again"), first, &[], "empty").unwrap();

    // `counts` holds the passed stages of lessons 1 and 2.
    let assert_passed = |directory: &Path, arguments: &[&str], counts: [usize; 2]| {
        let items = plan(directory, arguments);
        for (lesson, passed) in [first, second].into_iter().zip(counts) {
            let item = items.iter().find(|item| item["name"] == lesson.name);
            let expected = json!({"passed": passed, "stages": lesson.stages.len()});
            assert_eq!(item.unwrap()["progress"], expected);
        }
    };

    // Of several repositories, the most advanced one counts.
    let all = first.stages.len();
    assert_passed(home.path(), &[], [all, 2]);
    assert_passed(home.path(), &["again"], [0, 0]);
    assert_passed(home.path(), &["course", "again"], [all, 2]);

    // A subdirectory belongs to the repository around it.
    project.save_progress("2", DONE).unwrap();
    fs::create_dir(database.join("src")).unwrap();
    assert_passed(&database.join("src"), &[], [all, second.stages.len()]);

    let (code, printed) = run(&course::root().unwrap(), home.path(), &["plan", "typo"]);
    assert!(code == 2 && printed.contains("typo is not a directory"));
}

#[test]
fn list_shows_ticks_and_the_current_lesson() {
    let root = course::root().unwrap();
    let home = tempfile::tempdir().unwrap();
    let lesson = |line: &str| run(&root, home.path(), &Vec::from_iter(line.split(' ')));
    let third = lessons::find("3").unwrap();
    Project::create(&home.path().join("store"), third, &[], "empty").unwrap();

    for line in ["done raft-paper", "done txn-paper", "done txn-paper --undo"] {
        assert_eq!(lesson(line).0, 0, "{line}");
    }
    assert_eq!([lesson("done 3").0, lesson("done typo").0], [2, 2]);

    let (_, list) = lesson("list");
    for part in [
        "[x] raft-paper",
        "[ ] txn-paper",
        "[x] 2 ",
        "next lesson is 3:",
    ] {
        assert!(list.contains(part), "{part}: {list}");
    }
    assert!(list.lines().count() <= 24, "{list}");
}

#[test]
fn bugs_to_repair_have_a_patch_and_a_lesson() {
    let root = course::root().unwrap();
    let items = plan_items(&[]);
    let (_, list) = run(&root, &root, &["repair"]);
    let rows = list.lines().skip(1).take_while(|line| !line.is_empty());
    assert!(rows.clone().count() > 0, "{list}");
    for row in rows {
        let words: Vec<_> = row.split_whitespace().collect();
        assert!(items.iter().any(|item| item["name"] == words[1]), "{row}");
        let (_, solution) = run(&root, &root, &["repair", words[0], "--solution"]);
        assert!(solution.contains("diff --git"), "{row}: {solution}");
    }
}

const SOURCE: &str = "const SUM: u8 = 1 + 1;\n#[test]\nfn adds() { assert_eq!(SUM, 2) }\n";

/// A course with one small crate, and one bug for it.
const SMALL_COURSE: &[(&str, &str)] = &[
    (".cargo/config.toml", ""),
    (
        "Cargo.toml",
        "[package]\nname = 'sum'\nedition = '2024'\n[workspace]\n",
    ),
    ("src/lib.rs", SOURCE),
    (
        "docs/bugs.md",
        "`cargo xtask planted` plants the bug secret.",
    ),
    ("talent-plan/starters/empty.toml", ""),
    (
        "talent-plan/repair.toml",
        "[[exercise]]\nname = 'sum-1'\nafter = '1'\nsymptom = 'It is wrong.'\npatch = 'secret'\n",
    ),
    (
        "xtask/planted/secret.patch",
        "Row: A\nPackage: sum\nTest: src/lib.rs::adds\n\nThe secret is a minus.\n\n\
         diff --git a/src/lib.rs b/src/lib.rs\n--- a/src/lib.rs\n+++ b/src/lib.rs\n@@ -1,2 +1,2 @@\n\
         -const SUM: u8 = 1 + 1;\n+const SUM: u8 = 1 - 1;\n #[test]\n",
    ),
];

#[test]
#[ignore = "needs git"]
fn planted_bug_is_hidden_and_fails_until_it_is_fixed() {
    let home = tempfile::tempdir().unwrap();
    let root = home.path().join("course");
    let copy = home.path().join("repair-sum-1");
    for (file, text) in SMALL_COURSE {
        fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
        fs::write(root.join(file), text).unwrap();
    }

    let shell = |directory: &Path, script: &str| {
        let mut command = Command::new("sh");
        let output = command.args(["-c", script]).current_dir(directory).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let expect = |directory: &Path, arguments: &[&str], code: i32, text: &str| {
        let (status, printed) = run(&root, directory, arguments);
        assert!(
            status == code && printed.contains(text),
            "{status}: {printed}"
        );
    };

    shell(&root, "git init && git add --all");
    expect(home.path(), &["repair", "sum-2"], 2, "no bug `sum-2`");
    expect(home.path(), &["repair", "sum-1"], 0, "It is wrong.");
    expect(home.path(), &["repair", "sum-1"], 2, "is not empty");

    // Neither the files nor the history of the copy may give the bug away.
    let traces = "grep -r secret . --exclude-dir=hooks; git diff; git log -p --all";
    assert_eq!(shell(&copy, traces), "");
    expect(&copy, &[], 1, "NOT FIXED");
    expect(&copy, &["hint"], 0, "src/lib.rs");

    // Deleting the test or breaking the build is no repair.
    for (source, code, text) in [
        ("", 2, "no longer exists"),
        ("fn", 2, "was not built"),
        (SOURCE, 0, "\nFIXED"),
    ] {
        fs::write(copy.join("src/lib.rs"), source).unwrap();
        expect(&copy.join("src"), &[], code, text);
    }
}

#[test]
#[ignore = "needs Python"]
fn story_of_percolator_depends_on_the_moment_of_the_crash() {
    let root = course::root().unwrap();
    for (seed, value) in [("1", "new"), ("2", "old")] {
        let (code, printed) = run(&root, &root, &["story", "percolator", "--seed", seed]);
        let last = printed.lines().last().unwrap();
        assert!(code == 0 && last.contains(value), "{printed}");
    }
}

#[test]
fn lessons_work_without_the_clone() {
    let home = tempfile::tempdir().unwrap();
    let missing = home.path().join("deleted");
    let store = home.path().join("store");
    let expect = |directory: &Path, line: &str, code: i32, text: &str| {
        let (status, printed) = run(&missing, directory, &Vec::from_iter(line.split(' ')));
        assert!(
            status == code && printed.contains(text),
            "{line}: {status}: {printed}"
        );
        printed
    };

    let created = expect(home.path(), "new store --rust", 0, ".state/keyproof/");
    let page = created.split_whitespace().find(|it| it.ends_with(".md"));
    let page = fs::read_to_string(page.unwrap()).unwrap();
    assert_eq!(page, read_page("project-1.md"));

    expect(&store, "--lesson 1", 1, "FAILED");
    expect(&store, "hint 3", 0, "CARGO_PKG_VERSION");
    expect(&store, "list", 0, "next lesson is 1:");
    expect(home.path(), "repair raft-1", 2, "needs a clone");
}

#[test]
fn each_lesson_has_a_page_that_teaches() {
    let readme = read_page("README.md");
    let mut missing = Vec::new();
    for lesson in lessons::all() {
        let page = read_page(lesson.page);
        let has = |parts: &[&str]| parts.iter().any(|part| page.contains(part));
        let parts = [
            ("a figure", has(&["```mermaid", "```text", "!["])),
            ("an example that CI computes", has(&["\n```rust\n"])),
            ("common mistakes", has(&["## Common mistakes"])),
            ("hidden answers", has(&["<summary>Answer"])),
            ("a link in README.md", readme.contains(lesson.page)),
        ];
        let lacking = parts.iter().filter(|(_, is_there)| !is_there);
        missing.extend(lacking.map(|(part, _)| format!("{} needs {part}", lesson.page)));
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn pages_check_the_program_of_the_learner() {
    for item in plan_items(&[]) {
        let name = item["page"].as_str().unwrap();
        // The page of the zkVM puts the learner's guest under our tests.
        if name.contains(['#', '/']) || name == "zk-zkvm.md" {
            continue;
        }
        if let Some((_, rest)) = read_page(name).split_once("## Check your solution") {
            let section = rest.split("\n## ").next().unwrap();
            let has_stages = lessons::all().any(|lesson| lesson.page == name);
            assert!(has_stages && section.contains("lesson"), "{name}");
        }
    }
}
