//! Tests the stages with our solutions, and with the bugs in the directory `bugs`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use lesson::repository::Repository;
use lesson::{Hint, Lesson, Process, Program, Stop, course, lessons, run};
use serde::Deserialize;
use tempfile::TempDir;

/// If this variable is set, the tests run a solution and the bugs of every lesson. Otherwise they
/// do this only for the first lesson.
const FULL: &str = "KEYPROOF_FULL_TESTS";

/// Like [`FULL`], but the tests also check the solutions in all languages, and that each bug
/// passes all earlier stages.
const THOROUGH: &str = "KEYPROOF_LESSON_THOROUGH";

/// The variable that selects one lesson by its name, such as `2a`.
const LESSON: &str = "KEYPROOF_LESSON";

/// The compiler that `npm ci` installs in `zk-projects`.
const CIRCOM: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../zk-projects/node_modules/.bin/circom2"
);

/// The file `bugs/LESSON.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Bugs {
    /// The language of the solution into which the bugs are planted.
    language: String,
    bug: Vec<Bug>,
}

/// A realistic mistake: the text `old` in a file of the solution is replaced by `new`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Bug {
    /// The first stage that fails.
    stage: String,
    file: String,
    old: String,
    new: String,
    /// A text that the commands of the failure print when they are pasted into a shell. `[..]`
    /// stands for any text.
    shows: String,
}

fn is_thorough() -> bool {
    std::env::var_os(THOROUGH).is_some()
}

fn is_full() -> bool {
    is_thorough() || std::env::var_os(FULL).is_some()
}

fn bugs(lesson: &Lesson) -> Bugs {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/bugs/{}.toml", lesson.name));
    toml::from_str(&fs::read_to_string(path).expect("each lesson has bugs")).expect("valid bugs")
}

/// Puts circom where `npm install` would put it. Node.js does not optimise the compiler, which
/// halves the time for a small circuit.
fn install_circom(repository: &Path) {
    let directory = repository.join("node_modules/.bin");
    fs::create_dir_all(&directory).expect("a writable directory");
    let script = format!(
        "#!/bin/sh\nexec node --liftoff-only {} \"$@\"",
        lesson::quote(CIRCOM)
    );
    let path = directory.join("circom2");
    fs::write(&path, script).expect("a writable file");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("an own file");
}

/// Builds our solution of `lesson`, with a bug if there is one. Returns `None` if the compiler or
/// interpreter is missing.
fn solution(
    lesson: &'static Lesson,
    language: &str,
    bug: Option<&Bug>,
) -> Option<(TempDir, Program)> {
    let tool = match language {
        "circom" if Path::new(CIRCOM).exists() => "node",
        "circom" => CIRCOM,
        "python" => "python3",
        "rust" => "cargo",
        other => other,
    };
    if Command::new(tool).arg("--help").output().is_err() {
        run::skip(&format!(
            "the solution of lesson {} needs {tool}",
            lesson.name
        ));
        return None;
    }
    let directory = tempfile::tempdir().expect("a temporary directory");
    let solved = [lesson.earlier(), vec![lesson]].concat();
    Repository::create(directory.path(), lesson, &solved, language).expect("a repository");
    if language == "circom" {
        install_circom(directory.path());
    }
    if let Some(bug) = bug {
        let path = directory.path().join(&bug.file);
        let source = fs::read_to_string(&path).expect("the file of the bug");
        assert_eq!(
            source.matches(&bug.old).count(),
            1,
            "{}: {}",
            bug.file,
            bug.old
        );
        fs::write(path, source.replace(&bug.old, &bug.new)).expect("a writable file");
        // A bug fails early, so optimising its program would take longer than running it.
        let settings = directory.path().join(".cargo");
        fs::create_dir(&settings).expect("a new directory");
        fs::write(
            settings.join("config.toml"),
            "profile.release.opt-level = 0",
        )
        .expect("a new file");
    }
    // With -S, Python starts faster, and finds only its standard library.
    let settings = directory.path().join("lesson.toml");
    let text = fs::read_to_string(&settings).expect("the settings");
    fs::write(
        settings,
        text.replace(r#"["python3","#, r#"["python3", "-S","#),
    )
    .expect("a writable file");
    let repository = Repository::open(directory.path()).expect("a repository");
    let program = repository.build().expect("the solution builds");
    Some((directory, program))
}

fn solutions_pass(lesson: &'static Lesson) {
    let mut languages = vec![bugs(lesson).language];
    if is_thorough() {
        let directory = course::path("solutions").expect("the course");
        languages = course::languages(&directory.join(lesson.name)).expect("solutions");
    } else if lesson.name == "1" {
        // This solution needs no outside program.
        languages.push("rust".into());
    }
    for (_directory, program) in languages
        .iter()
        .filter_map(|language| solution(lesson, language, None))
    {
        for stage in lesson.stages {
            run::assert_passes_stage(lesson, stage, &program);
        }
    }
}

fn bugs_fail_at_their_stages(lesson: &'static Lesson) {
    let bugs = bugs(lesson);
    for bug in &bugs.bug {
        let Some((directory, program)) = solution(lesson, &bugs.language, Some(bug)) else {
            return;
        };
        if is_thorough() {
            for earlier in lesson
                .stages
                .iter()
                .take_while(|stage| stage.name != bug.stage)
            {
                run::assert_passes_stage(lesson, earlier, &program);
            }
        }
        let stage = lesson.stage(&bug.stage).expect("the stage of the bug");
        let report = run::stage(lesson, stage, &program, &directory.path().join(".lesson"));
        if let Err(Stop::NotInstalled(reason)) = &report.outcome {
            run::skip(reason);
            continue;
        }
        assert!(
            report.failure().is_some(),
            "lesson {}, stage {}: `{}` gives: {report}",
            lesson.name,
            bug.stage,
            bug.new
        );
        let mut shell = Command::new("bash");
        shell.args(["-c", &report.commands().join("\n")]);
        let output = Process::run(&mut shell, Duration::from_secs(600)).expect("bash");
        let printed = output.stdout + &output.stderr;
        let mut parts = bug.shows.split("[..]");
        let rest = parts.try_fold(&*printed, |rest, part| Some(rest.split_once(part)?.1));
        assert!(
            rest.is_some(),
            "{}: {report}\nprints: {printed:.2000}",
            bug.stage
        );
    }
}

/// Runs `test` for each lesson that the variables select, with one thread for each core.
fn for_each_lesson(test: fn(&'static Lesson)) {
    let waiting = Mutex::new(match std::env::var(LESSON) {
        Ok(name) => vec![lessons::find(&name).unwrap()],
        Err(_) if is_full() => lessons::all().collect(),
        Err(_) => vec![lessons::find("1").unwrap()],
    });
    let next = || waiting.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| std::iter::from_fn(next).for_each(test));
        }
    });
}

#[test]
fn solutions_pass_and_bugs_fail_at_their_stages() {
    for_each_lesson(|lesson| {
        solutions_pass(lesson);
        bugs_fail_at_their_stages(lesson);
    });
}

#[test]
fn each_stage_has_a_bug() {
    for lesson in lessons::all() {
        let bugs = bugs(lesson).bug;
        for stage in lesson.stages {
            let has_bug = bugs.iter().any(|bug| bug.stage == stage.name);
            assert!(has_bug, "lesson {}, stage {}", lesson.name, stage.name);
        }
    }
}

#[test]
fn compare_counts_the_syncs_of_both_programs() {
    let lesson = lessons::find("5").unwrap();
    let bugs = bugs(lesson).bug;
    let never_syncs = bugs.iter().find(|bug| bug.stage == "sync-before-reply");
    let (Some((yours, _)), Some((other, program)), Ok(_)) = (
        solution(lesson, "python", None),
        solution(lesson, "python", never_syncs),
        Command::new("strace").arg("-V").output(),
    ) else {
        return run::skip("this test needs python3 and strace");
    };
    let script = other.path().join("other");
    fs::write(&script, format!("#!/bin/sh\nexec {program} \"$@\"\n")).unwrap();
    fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_lesson"));
    command.args(["compare", "--lesson", "5", "--json", "--with"]);
    let output = command.arg(script).current_dir(&yours).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let results: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let syncs = |name: &str| results[name]["syncs_per_1000_writes"].as_f64().unwrap();
    // One sync covers at most one write of each of the 64 clients.
    assert!(syncs("yours") >= 1000.0 / 64.0, "{results}");
    assert!(syncs("other") < 1000.0 / 64.0, "{results}");
}

#[test]
fn pages_list_their_stages() {
    for lesson in lessons::all() {
        let page = fs::read_to_string(course::path(lesson.page).unwrap()).unwrap();
        assert!(
            page.contains(&format!("# {}\n", lesson.title)),
            "{}: {}",
            lesson.page,
            lesson.title
        );
        for stage in lesson.stages {
            let row = format!("| `{}` | {} |", stage.name, stage.title);
            assert!(page.contains(&row), "{} lacks the row {row}", lesson.page);
        }
    }
}

#[test]
fn hints_point_to_code_that_exists() {
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src/lessons")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
            continue;
        }
        for rest in fs::read_to_string(path)
            .unwrap()
            .split("solution: (")
            .skip(1)
        {
            let texts: Vec<_> = rest.splitn(5, '"').collect();
            let solution = (texts[1], texts[3]);
            Hint {
                question: "",
                idea: "",
                solution,
            }
            .code()
            .unwrap();
        }
    }
}
