//! Tests the stages with our solutions, and with the bugs in the directory `bugs`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use lesson::project::Project;
use lesson::{Hint, Lesson, Process, Program, Series, course, lessons, run};
use tempfile::TempDir;

use crate::bugs::{Bug, Bugs, bugs};
use crate::choices::End;

/// If this variable is set, the tests check everything: the starters and solutions in all
/// languages, all bugs, that each bug passes the stages before its own, and both ends of each
/// choice.
const THOROUGH: &str = "KEYPROOF_LESSON_THOROUGH";

/// The variable that selects one lesson by its name, such as `2a`, with all its bugs.
const LESSON: &str = "KEYPROOF_LESSON";

/// The variable that names the directory in which the Rust solutions are built. Several clones can
/// share it.
const BUILD_DIRECTORY: &str = "KEYPROOF_SOLUTIONS_DIR";

/// The compiler that `npm ci` installs in `zk-projects`.
const CIRCOM: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../zk-projects/node_modules/.bin/circom2"
);

/// The Noir compiler that `npm ci` installs in `zk-projects`.
const NOIR: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../zk-projects/node_modules/@noir-lang"
);

/// The Solidity compiler and Foundry, which `npm ci` installs in `smart-contracts`.
const SOLIDITY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../smart-contracts/node_modules"
);

pub(crate) fn is_thorough() -> bool {
    std::env::var_os(THOROUGH).is_some()
}

/// Puts circom where `npm install` would put it. Node.js does not optimise the compiler, which
/// halves the time for a small circuit.
fn install_circom(project: &Path) {
    let directory = project.join("node_modules/.bin");
    fs::create_dir_all(&directory).expect("a writable directory");
    let script = format!(
        "#!/bin/sh\nexec node --liftoff-only {} \"$@\"",
        lesson::quote(CIRCOM)
    );
    let path = directory.join("circom2");
    fs::write(&path, script).expect("a writable file");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("an own file");
}

/// The version of a program that a test builds.
#[derive(Clone, Copy)]
pub(crate) enum Version<'a> {
    /// The starter, with the solutions of the earlier lessons.
    Starter,
    Solution,
    WithBug(&'a Bug),
    /// The solution with this end of each choice, and perhaps with a bug.
    AtEnd(End, Option<&'a Bug>),
}

/// Creates a repository with this version of the program. Returns the directory of the project.
pub(crate) fn create(
    repository: &Path,
    lesson: &'static Lesson,
    language: &str,
    version: Version<'_>,
) -> PathBuf {
    let solved = match version {
        Version::Starter => lesson.earlier(),
        _ => lesson.with_earlier(),
    };
    // A contract needs a circuit next to it. Circom compiles faster than Rust.
    let language = if language == "solidity" {
        "circom"
    } else {
        language
    };
    let directory = Project::create(repository, lesson, &solved, language)
        .unwrap()
        .directory;

    if let Version::WithBug(bug) | Version::AtEnd(_, Some(bug)) = version {
        let Bug { file, old, new, .. } = bug;
        let path = directory.join(file);
        let source = fs::read_to_string(&path).expect("the file of the bug");
        let name = lesson.name;
        assert_eq!(source.matches(old).count(), 1, "{name}, {file}: {old}");
        fs::write(path, source.replace(old, new)).expect("a writable file");
    }
    if let Version::AtEnd(end, _) = version {
        end.apply(lesson, language, &directory);
    }
    directory
}

/// Builds a version of the program of `lesson`.
pub(crate) fn build(
    lesson: &'static Lesson,
    language: &str,
    version: Version<'_>,
) -> (TempDir, Program) {
    let tool = match language {
        "solidity" if !Path::new(SOLIDITY).exists() => SOLIDITY,
        "circom" | "solidity" if Path::new(CIRCOM).exists() => "node",
        "circom" | "solidity" => CIRCOM,
        "noir" if Path::new(NOIR).exists() => "node",
        "noir" => NOIR,
        "python" => "python3",
        "rust" if lesson.name == "capstone" && !Path::new(SOLIDITY).exists() => SOLIDITY,
        "rust" => return build_rust(lesson, version),
        other => other,
    };
    let is_installed = Command::new(tool).arg("--help").output().is_ok();
    assert!(
        is_installed,
        "lesson {} needs {tool}: run `.ci/install`",
        lesson.name
    );

    let directory = tempfile::tempdir().expect("a temporary directory");
    let project = create(directory.path(), lesson, language, version);
    if language == "circom" {
        install_circom(&project);
    } else if language == "solidity" {
        install_circom(&directory.path().join("mixer"));
        let modules = directory.path().join("node_modules");
        std::os::unix::fs::symlink(SOLIDITY, modules).expect("a new link");
    } else if language == "noir" {
        let modules = directory.path().join("node_modules");
        fs::create_dir(&modules).expect("a new directory");
        std::os::unix::fs::symlink(NOIR, modules.join("@noir-lang")).expect("a new link");
    }
    // With -S, Python starts faster, and finds only its standard library.
    let settings = project.join("lesson.toml");
    let text = fs::read_to_string(&settings).expect("the settings");
    fs::write(
        settings,
        text.replace(r#"["python3","#, r#"["python3", "-S","#),
    )
    .expect("a writable file");
    let project = Project::open(&project).expect("a project");
    let program = project.build().expect("the program builds");
    (directory, program)
}

/// Builds a Rust program.
fn build_rust(lesson: &'static Lesson, version: Version<'_>) -> (TempDir, Program) {
    let place = BuildPlace::lock();
    let project = create(&place.repository, lesson, "rust", version);
    place.share_builds();
    // The build of the capstone also compiles a contract.
    std::os::unix::fs::symlink(SOLIDITY, place.repository.join("node_modules")).unwrap();
    let built = Project::open(&project).unwrap().build();
    built.expect("the program builds");

    // Move the repository away, so that the next build can begin.
    let directory = tempfile::tempdir_in(place.repository.parent().unwrap()).unwrap();
    fs::rename(&place.repository, &directory).unwrap();
    let project = directory
        .path()
        .join(project.strip_prefix(&place.repository).unwrap());
    (
        directory,
        Project::open(&project).unwrap().program().unwrap(),
    )
}

/// The place in which all Rust solutions are built, so that each dependency is compiled only once.
pub(crate) struct BuildPlace {
    /// The path for the repository. The compiler reuses its work on an earlier version only if the
    /// path is the same.
    pub repository: PathBuf,
    /// Cargo tells two versions of a program apart only by the times of their files. So no other
    /// build may run between the copying and the building.
    _lock: fs::File,
}

impl BuildPlace {
    /// Waits until the place is free, and removes the last repository.
    pub(crate) fn lock() -> Self {
        let default = || Path::new(env!("CARGO_TARGET_TMPDIR")).join("solutions");
        let shared = std::env::var_os(BUILD_DIRECTORY).map_or_else(default, PathBuf::from);
        fs::create_dir_all(&shared).unwrap();
        let lock = fs::File::create(shared.join("lock")).unwrap();
        lock.lock().unwrap();

        let repository = shared.canonicalize().unwrap().join("repository");
        let _ = fs::remove_dir_all(&repository);
        Self {
            repository,
            _lock: lock,
        }
    }

    /// Lets the new repository use the shared build directory, and our versions of dependencies.
    pub(crate) fn share_builds(&self) {
        // A new release of a dependency must not change the result of the test.
        let versions = course::root().unwrap().join("Cargo.lock");
        fs::copy(versions, self.repository.join("Cargo.lock")).unwrap();

        let settings = self.repository.join(".cargo");
        fs::create_dir(&settings).unwrap();
        fs::write(settings.join("config.toml"), "build.build-dir = '../build'").unwrap();
    }
}

/// Returns the languages in which the solution and the starter of `lesson` are tested.
fn languages(lesson: &Lesson) -> Vec<String> {
    let Bugs { language, bug, .. } = bugs(lesson);
    let mut languages = vec![language];
    languages.extend(bug.into_iter().filter_map(|bug| bug.language));
    languages.dedup();
    if is_thorough() {
        let directory = course::path("solutions").expect("the course");
        languages = course::languages(&directory.join(lesson.name)).expect("solutions");
    }
    languages
}

fn solution_passes(lesson: &'static Lesson, language: &str) {
    let (_directory, program) = build(lesson, language, Version::Solution);
    for stage in lesson.stages_in(language) {
        run::assert_passes_stage(lesson, stage, &program);
    }
}

fn starter_fails_with_advice(lesson: &'static Lesson, language: &str) {
    let (directory, program) = build(lesson, language, Version::Starter);
    let failures = directory.path().join(".lesson");
    let report = run::stage(lesson, &lesson.stages[0], &program, &failures);
    let has_advice = report.failure().is_some_and(|failure| {
        let texts = [&failure.expected, &failure.got, &failure.why];
        texts.iter().all(|text| !text.is_empty()) && failure.hint.code().is_ok()
    });
    let name = lesson.name;
    assert!(has_advice, "{language} starter of {name}: {report}");
}

fn bugs_fail_at_their_stages(lesson: &'static Lesson) {
    let bugs = bugs(lesson);
    let runs_all = is_thorough() || std::env::var_os(LESSON).is_some();
    let count = if runs_all { bugs.bug.len() } else { 1 };

    for bug in &bugs.bug[..count] {
        let language = bug.language.as_ref().unwrap_or(&bugs.language);
        let (directory, program) = build(lesson, language, Version::WithBug(bug));
        if is_thorough() && !bug.may_fail_earlier {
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
        assert!(
            report.failure().is_some(),
            "lesson {}, stage {}: `{}` gives: {report}",
            lesson.name,
            bug.stage,
            bug.new
        );
        let mut shell = Command::new("bash");
        shell.env("PATH", lesson::tools::search_path());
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
pub(crate) fn for_each_lesson(test: fn(&'static Lesson)) {
    let waiting = Mutex::new(match std::env::var(LESSON) {
        Ok(name) => vec![lessons::find(&name).unwrap()],
        Err(_) if is_thorough() => lessons::all().collect(),
        Err(_) => lessons::all().filter(|lesson| !bugs(lesson).slow).collect(),
    });
    let next = || waiting.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| std::iter::from_fn(next).for_each(test));
        }
    });
}

#[test]
fn first_rust_solution_passes_but_its_starter_fails() {
    let lesson = lessons::find("1").unwrap();
    solution_passes(lesson, "rust");
    starter_fails_with_advice(lesson, "rust");
}

#[test]
#[ignore = "needs the compilers of all lessons"]
fn solutions_pass_but_starters_and_bugs_fail() {
    for_each_lesson(|lesson| {
        for language in languages(lesson) {
            solution_passes(lesson, &language);
            starter_fails_with_advice(lesson, &language);
        }
        bugs_fail_at_their_stages(lesson);
    });
}

#[test]
#[ignore = "needs Go"]
fn go_solutions_pass() {
    for lesson in lessons::all() {
        let solution = course::path(&format!("solutions/{}/go", lesson.name)).unwrap();
        if solution.exists() {
            solution_passes(lesson, "go");
        }
    }
}

#[test]
fn each_stage_has_a_bug_that_fits_the_solution() {
    for lesson in lessons::all() {
        let Bugs {
            language,
            bug: bugs,
            ..
        } = bugs(lesson);
        assert!(bugs.len() >= 3, "lesson {} needs three bugs", lesson.name);
        for bug in &bugs {
            lesson.stage(&bug.stage).unwrap();
            let directory = tempfile::tempdir().unwrap();
            let language = bug.language.as_ref().unwrap_or(&language);
            create(directory.path(), lesson, language, Version::WithBug(bug));
        }
        for stage in lesson.stages {
            let has_bug = bugs.iter().any(|bug| bug.stage == stage.name);
            assert!(has_bug, "lesson {}, stage {}", lesson.name, stage.name);
        }
    }
}

#[test]
#[ignore = "slow"]
fn cargo_test_in_a_starter_runs_the_stages() {
    let directory = tempfile::tempdir().unwrap();
    let lesson = lessons::find("1").unwrap();
    create(directory.path(), lesson, "rust", Version::Starter);
    let installed = Path::new(env!("CARGO_BIN_EXE_lesson")).parent().unwrap();
    let path = format!("{}:{}", installed.display(), std::env::var("PATH").unwrap());
    let mut cargo = Command::new("cargo");
    cargo.args(["test", "--test", "stages", "--target-dir", "target"]);
    let output = cargo.env("PATH", path).current_dir(&directory).output();
    let output = output.unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success(), "{output:?}");
    assert!(printed.contains(lesson.stages[0].title), "{output:?}");
}

#[test]
#[ignore = "needs Python and strace"]
fn compare_counts_the_syncs_of_both_programs() {
    let lesson = lessons::find("5").unwrap();
    let bugs = bugs(lesson).bug;
    let never_syncs = bugs.iter().find(|bug| bug.stage == "sync-before-reply");
    let (yours, _) = build(lesson, "python", Version::Solution);
    let (other, program) = build(lesson, "python", Version::WithBug(never_syncs.unwrap()));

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

    let mut command = Command::new(env!("CARGO_BIN_EXE_lesson"));
    command.args(["compare", "--lesson", "5", "--json"]);
    let output = command.current_dir(&yours).output().unwrap();
    let results: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let syncs = results["other"]["syncs_per_1000_writes"].as_f64().unwrap();
    assert!(syncs >= 1000.0 / 64.0, "our solution: {results}");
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
    let mut paths = vec![
        course::path("lesson/src/lessons").unwrap(),
        course::path("stages/src/lessons").unwrap(),
    ];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
            continue;
        }
        // An escaped quote must not end a text.
        let source = fs::read_to_string(path).unwrap().replace("\\\"", "\0");
        for rest in source.split("solution: (").skip(1) {
            let texts: Vec<_> = rest.splitn(5, '"').collect();
            let first_line = texts[3].replace('\0', "\"");
            let hint = Hint {
                question: "",
                idea: "",
                solution: (texts[1], first_line.as_str()),
            };
            let code = hint.code().unwrap();
            // Two lines name the file.
            assert!(code.lines().count() <= 2 + 45, "too long a hint: {code}");
        }
    }
}
