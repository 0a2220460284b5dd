//! Tests that `lesson` leaves the learner's files and machine as it found them.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use lesson::project::Project;
use lesson::{Series, lessons};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tempfile::TempDir;

fn lesson(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lesson"));
    command.current_dir(directory);
    command
}

fn run_for_stderr(command: &mut Command) -> String {
    String::from_utf8(command.output().expect("lesson").stderr).expect("text")
}

/// Returns a repository at the first stage, whose program is a shell script.
fn project(build: &str, script: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let settings = format!(
        "build = '''{build}'''\nprogram = ['sh', 'script']\nlesson = '1'\nstage = 'version'\n"
    );
    fs::write(directory.path().join("lesson.toml"), settings).expect("a new file");
    fs::write(directory.path().join("script"), script).expect("a new file");
    directory
}

#[test]
fn new_refuses_a_used_directory_under_any_name() {
    let used = project("", "");
    let error = run_for_stderr(lesson(used.path()).args(["new", "missing/..", "--python"]));
    assert!(error.contains("is not empty"), "{error}");
}

#[test]
fn nothing_is_created_or_deleted_from_the_directory_of_a_failure() {
    let directory = project("", "");
    let failure = directory.path().join(".lesson/1-version");
    fs::create_dir_all(&failure).unwrap();
    fs::write(failure.join("store.py"), "text").unwrap();

    for arguments in [&[][..], &["new", "my-raft", "--python"]] {
        let error = run_for_stderr(lesson(&failure).args(arguments));
        assert!(error.contains("go back with `cd "), "{error}");
    }
    assert_eq!(fs::read_dir(&failure).unwrap().count(), 1);
    assert!(failure.join("store.py").exists());
}

#[test]
fn file_in_the_current_directory_does_not_replace_a_command() {
    let directory = project("", "");
    fs::write(directory.path().join("sh"), "").unwrap();
    let program = lesson::Program::new(&["sh", "script"], directory.path()).unwrap();
    assert!(program.to_string().starts_with("sh /"), "{program}");
}

#[test]
fn symbolic_links_among_the_files_of_failures_are_not_followed() {
    let directory = project("", "");
    let other = tempfile::tempdir().unwrap();
    let failures = directory.path().join(".lesson");
    let thesis = other.path().join("thesis");
    fs::write(&thesis, "text").unwrap();
    fs::create_dir(&failures).unwrap();
    symlink(other.path(), failures.join("1-version")).unwrap();
    symlink(&thesis, failures.join("hint.json")).unwrap();
    let output = lesson(directory.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(fs::read_to_string(thesis).unwrap(), "text");
}

#[test]
fn progress_does_not_change_the_build_command() {
    let directory = project("\nstage=release\n", "");
    let mut project = Project::open(directory.path()).unwrap();
    project.save_progress("2", "restart").unwrap();
    let text = fs::read_to_string(directory.path().join("lesson.toml")).unwrap();
    assert!(text.contains("\nstage=release\n"), "{text}");
    assert_eq!(Project::open(directory.path()).unwrap().stage, "restart");
}

#[test]
fn second_run_waits_for_the_first_but_not_for_a_store() {
    let directory = project("", "");
    // A learner's store may lock the directory itself. That must not block `lesson`.
    let store = fs::File::open(directory.path()).unwrap();
    store.lock().unwrap();
    let first = Project::open(directory.path()).unwrap().lock().unwrap();
    let mut command = lesson(directory.path());
    let piped = command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut second = piped.spawn().unwrap();
    let mut errors = BufReader::new(second.stderr.take().unwrap()).lines();
    assert!(errors.next().unwrap().unwrap().starts_with("Waiting"));

    drop(first);
    assert_eq!(second.wait().unwrap().code(), Some(1));
}

#[test]
fn program_ends_when_the_tool_is_killed() {
    // The program reports its process id through a named pipe, and then hangs.
    let script = "echo $$ > \"$(dirname \"$0\")/id\"; exec sleep 600";
    let directory = project("", script);
    let pipe = directory.path().join("id");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let mut command = lesson(directory.path());
    let mut tool = command.stdout(Stdio::null()).spawn().unwrap();
    let id = fs::read_to_string(pipe).unwrap().trim().parse().unwrap();
    let program = pidfd_open(Pid::from_raw(id).unwrap(), PidfdFlags::empty()).unwrap();

    tool.kill().unwrap();
    tool.wait().unwrap();

    // A pidfd becomes readable when its process ends.
    let limit = Timespec {
        tv_sec: 60,
        tv_nsec: 0,
    };
    let ended = poll(&mut [PollFd::new(&program, PollFlags::IN)], Some(&limit));
    assert_eq!(ended, Ok(1));
}

#[test]
fn missing_compiler_or_interpreter_names_its_package() {
    let empty = tempfile::tempdir().unwrap();
    symlink("/bin/sh", empty.path().join("sh")).unwrap();
    for (language, advice) in [
        ("rust", "sh.rustup.rs"),
        ("go", "apt install golang-go"),
        ("python", "apt install python3"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let first = lesson::lessons::find("1").unwrap();
        Project::create(directory.path(), first, &[], language).unwrap();
        let mut command = lesson(directory.path());
        let output = command.env("PATH", empty.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(format!("{output:?}").contains(advice), "{output:?}");
    }
}

#[test]
fn current_stage_runs_first_and_earlier_ones_still_count() {
    // The program passes only the last stage.
    let directory = project("", "echo usage >&2; exit 2");
    let open = || Project::open(directory.path()).unwrap();
    open().save_progress("1", "arguments").unwrap();
    let output = lesson(directory.path()).output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let (current, earlier) = printed.split_once("earlier stages").unwrap();
    assert!(current.contains("5/5") && earlier.contains("FAILED"));
    assert_eq!((&*open().lesson, &*open().stage), ("1", "version"));
}

#[test]
#[ignore = "needs Python"]
fn lesson_does_not_count_if_it_breaks_an_earlier_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let replication = lessons::find("2b").unwrap();
    let solved = replication.with_earlier();
    let mut project = Project::create(directory.path(), replication, &solved, "python").unwrap();
    project.save_progress("2b", "entries").unwrap();

    // Only lab 2A checks that the same seed gives the same run.
    let path = project.directory.join("election.py");
    let source = fs::read_to_string(&path).unwrap();
    let seeded = r#"random.Random(event["seed"])"#;
    let changed = source.replace(seeded, "random.Random()");
    fs::write(path, changed).unwrap();

    let output = lesson(&project.directory).output().unwrap();

    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("--lesson 2a --stage repeatable"),
        "{printed}"
    );
    assert_eq!(Project::open(&project.directory).unwrap().lesson, "2b");

    // A project without a starter has no code for the lessons that it has skipped.
    let path = project.directory.join("lesson.toml");
    let settings = fs::read_to_string(&path).unwrap();
    fs::write(path, settings.replace(r#"= "python""#, r#"= "empty""#)).unwrap();
    assert!(
        lesson(&project.directory)
            .output()
            .unwrap()
            .status
            .success()
    );
}

#[test]
fn crash_and_flood_get_a_short_message() {
    for (script, message) in [
        ("kill -SEGV $$", "crashed with a segmentation fault"),
        ("exec yes", "standard output is only for answers"),
    ] {
        let directory = project("", script);
        let output = lesson(directory.path()).args(["--lesson", "2a"]).output();
        let printed = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(printed.contains(message), "{printed}");
        assert!(printed.lines().count() < 20, "{printed}");
    }
}
