//! `lesson` without a command: runs stages.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use lesson::project::{DONE, NO_LANGUAGE, Project};
use lesson::run::{self, Report};
use lesson::{Error, Hint, Lesson, Program, Series, Stage, course, lessons, readme};

use crate::hint;

#[derive(Clone, clap::Args)]
pub(crate) struct Arguments {
    /// Test this lesson instead of the current one, for example 2 or 2a
    #[arg(long, value_name = "LESSON", value_parser = lessons::find)]
    lesson: Option<&'static Lesson>,
    /// Run only this stage
    #[arg(long, value_name = "NAME")]
    stage: Option<String>,
    /// Run all stages from the first one, also after a failure
    #[arg(long)]
    all: bool,
    /// Minimum number of seeds for each randomised stage, for a longer search
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// Run again whenever a file of the repository changes
    #[arg(long, conflicts_with = "program")]
    watch: bool,
    /// Print one JSON object for each stage
    #[arg(long)]
    json: bool,
    /// Test this program instead of the one in lesson.toml
    #[arg(last = true, value_name = "PROGRAM", requires = "lesson")]
    pub(crate) program: Vec<String>,
}

/// A stage that did not pass.
struct NotPassed {
    lesson: &'static Lesson,
    stage: &'static Stage,
    report: Report,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    if let (Some(lesson), Some(program)) = (
        arguments.lesson,
        Program::new(&arguments.program, Path::new(".")),
    ) {
        let mut failures = tempfile::Builder::new().prefix("lesson-").tempdir()?;
        // The program is only a binary, whose language is unknown.
        let stages = lesson.stages_in("");
        let first = run_stages(arguments, lesson, &stages, 0, &program, failures.path())?;
        failures.disable_cleanup(first.is_some());
        return Ok(exit_code(first.as_ref()));
    }

    let build = || -> Result<_, Error> {
        let project = arguments
            .lesson
            .map_or_else(Project::current, Project::of_lesson)?
            .lock()?;
        Ok((build_with_hint(&project)?, project))
    };
    let test = |(program, project)| test_project(arguments, project, &program);
    if !arguments.watch {
        return test(build()?);
    }

    let directory = Project::current()?.repository().to_owned();
    let mut changes = Changes::default();
    loop {
        let before = read_texts(&sources(&directory));
        if let Err(error) = build().and_then(test) {
            writeln!(io::stderr(), "error: {error}")?;
        }

        let after = sources(&directory);
        if changes.need_another_run(&before, &read_texts(&after)) {
            continue;
        }

        writeln!(
            io::stderr(),
            "\nWaiting for a change. Press Ctrl-C to stop.\n"
        )?;
        while sources(&directory) == after {
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

const CIRCOM_ERRORS: Hint = Hint {
    question: "Does the compiler report T3001 (non quadratic constraint) or T2005 (constraints depending on a condition)? A constraint has the form A * B + C = 0, and is fixed before any signal has a value. Which part of your line breaks this?",
    idea: "T3001: a constraint may contain only one product of signals. Give each further product a signal of its own: `signal square <== x * x; y <== square * x;`.\nT2005: `if` and `for` run at compile time, so their conditions cannot depend on a signal. Choose with arithmetic instead: for a bit `c`, `out <== c * (a - b) + b;` is `a` if `c` is 1, and otherwise `b`.",
    solution: ("password/circom/circuit.circom", "template "),
};

/// Builds the program. If a Circom circuit does not compile, saves a hint for the usual errors.
fn build_with_hint(project: &Project) -> Result<Program, Error> {
    match project.build() {
        Err(error) if project.language == "circom" => {
            hint::save(project, Some((CIRCOM_ERRORS, "the Circom compiler".into())))?;
            Err(format!("{error}\nFor the errors T3001 and T2005, run `lesson hint`.").into())
        }
        result => result,
    }
}

/// Extensions of source code. JavaScript is missing, because compilers write it.
const CODE_EXTENSIONS: &[&str] = &[
    "c", "circom", "cpp", "go", "java", "nr", "py", "rs", "sol", "ts",
];

/// Files with the times of their last changes.
type Sources = BTreeMap<PathBuf, Option<SystemTime>>;
/// Text files with their contents.
type Texts = BTreeMap<PathBuf, String>;

/// The files that have changed during the last run, each with the number of runs in a row during
/// which it has changed.
#[derive(Default)]
struct Changes {
    runs: BTreeMap<PathBuf, u32>,
}

impl Changes {
    /// Returns true if the learner has probably saved a file during a run.
    ///
    /// A file that changes during three runs in a row is an output, unless it is source code.
    fn need_another_run(&mut self, before: &Texts, after: &Texts) -> bool {
        let is_code = |path: &Path| {
            path.extension()
                .is_some_and(|extension| CODE_EXTENSIONS.iter().any(|code| extension == *code))
        };
        let has_changed = |path: &&PathBuf| match (before.get(*path), after.get(*path)) {
            // This tool writes both files.
            _ if path.ends_with("lesson.toml") || path.ends_with(readme::FILE) => false,
            (Some(old), Some(new)) => old != new,
            // A build may create or delete a log with another name in each run.
            _ => is_code(path),
        };

        let changed = before.keys().chain(after.keys()).filter(has_changed);
        let runs = |path| self.runs.get(path).map_or(1, |runs| runs + 1);
        self.runs = changed.map(|path| (path.clone(), runs(path))).collect();
        self.runs
            .iter()
            .any(|(path, &runs)| runs < 3 || is_code(path))
    }
}

/// Tests the program of a project, and saves the progress.
fn test_project(
    arguments: &Arguments,
    mut project: Project,
    program: &Program,
) -> Result<ExitCode, Error> {
    let current = project.current_lesson()?;
    let lesson = arguments.lesson.unwrap_or(current);
    let stages = project.stages(lesson);
    let passed = project.passed_stages(lesson)?;
    let is_resumed = passed < stages.len() && !arguments.all;
    let start = if is_resumed { passed } else { 0 };

    let failures = project.failures();
    let mut first = run_stages(arguments, lesson, &stages, start, program, &failures)?;
    if first.is_none() && arguments.stage.is_none() {
        first = run_earlier_lessons(arguments, lesson, &project, program)?;
    }

    let hint = first.as_ref().and_then(|first| {
        let place = format!("lesson {}, stage `{}`", first.lesson.name, first.stage.name);
        Some((first.report.failure()?.hint, place))
    });
    let mut advice = hint
        .as_ref()
        .map(|_| "Run `lesson hint` for a hint.".to_owned());
    hint::save(&project, hint)?;

    let regression = first.as_ref().filter(|it| it.lesson.name != lesson.name);
    if let Some(regression) = regression {
        let hint = advice.map_or(String::new(), |hint| hint + "\n");
        advice = Some(format!(
            "{hint}Lesson {} counts as passed only if the earlier lessons still pass. To repeat only this stage, run `lesson --lesson {} --stage {}`.",
            lesson.name, regression.lesson.name, regression.stage.name
        ));
    }

    if lesson.name == current.name && arguments.stage.is_none() {
        match (&first, lesson.next(&project.language)) {
            // A finished lesson stays finished, so that `lesson report` shows the new failure.
            (Some(_), _) if project.stage == DONE => {}
            (Some(_), _) if regression.is_some() => {
                let last = stages.last().expect("a lesson has stages");
                project.save_progress(lesson.name, last.name)?;
            }
            (Some(first), _) => project.save_progress(lesson.name, first.stage.name)?,
            (None, Some(next)) => project.save_progress(next.name, project.stages(next)[0].name)?,
            (None, None) => project.save_progress(lesson.name, DONE)?,
        }
        if first.is_none() {
            if let Some(portfolio) = project.portfolio()? {
                portfolio.describe_finished()?;
            }
            advice = Some(what_comes_next(lesson, &project)?);
        }
    }

    if let Some(advice) = advice.filter(|_| !arguments.json) {
        writeln!(command_line::stdout(), "\n{advice}")?;
    }
    Ok(exit_code(first.as_ref()))
}

/// Runs the earlier lessons of the same program, because `lesson` may have rewritten their code.
/// Returns the first stage that did not pass.
fn run_earlier_lessons(
    arguments: &Arguments,
    lesson: &Lesson,
    project: &Project,
    program: &Program,
) -> Result<Option<NotPassed>, Error> {
    let mut lessons = lesson.earlier();
    lessons.retain(|earlier| earlier.allows(&project.language));
    if project.language == NO_LANGUAGE {
        // Such a project has no code for the lessons that it has skipped.
        lessons.retain(|earlier| !project.supplied.iter().any(|name| name == earlier.name));
    }
    if !lessons.is_empty() && !arguments.json {
        writeln!(
            command_line::stdout(),
            "\nThe earlier lessons must still pass:"
        )?;
    }

    // A longer search is meant for the lesson that the learner has chosen.
    let arguments = Arguments {
        seeds: None,
        ..arguments.clone()
    };
    let failures = project.failures();
    for earlier in lessons {
        let stages = project.stages(earlier);
        let first = run_stages(&arguments, earlier, &stages, 0, program, &failures)?;
        if first.is_some() {
            return Ok(first);
        }
    }
    Ok(None)
}

/// Returns the advice for a learner who has passed all stages of `lesson`.
fn what_comes_next(lesson: &Lesson, project: &Project) -> Result<String, Error> {
    let next = match project.portfolio()? {
        Some(portfolio) => portfolio.outline.next(lesson, portfolio.language()),
        None => lesson.next(&project.language),
    };
    let Some(next) = next else {
        return Ok("All stages passed, and this was the last lesson here.\n\
            `lesson report` lists what your work has survived. `lesson plan` shows what comes next."
            .into());
    };

    let command = if Project::current()?.lesson == next.name {
        "`lesson` again".to_owned()
    } else {
        format!("`lesson start {}`", next.name)
    };
    let page = course::path(next.page)?;
    Ok(format!(
        "All stages passed. Next, read {}\nThen run {command}.",
        page.display()
    ))
}

/// Runs the stages and prints their results. Returns the first stage that did not pass.
///
/// It begins with the stage at the index `start`, so that the learner need not wait for the earlier
/// ones. They run last.
fn run_stages(
    arguments: &Arguments,
    lesson: &'static Lesson,
    stages: &[&'static Stage],
    start: usize,
    program: &Program,
    failures: &Path,
) -> Result<Option<NotPassed>, Error> {
    let only = arguments.stage.as_deref();
    if let Some(name) = only.filter(|name| stages.iter().all(|stage| stage.name != *name)) {
        // The learner may choose a stage that the project would leave out.
        let stages = [lesson.stage(name)?];
        return run_stages(arguments, lesson, &stages, 0, program, failures);
    }

    let mut stdout = command_line::stdout();
    if !arguments.json {
        writeln!(stdout, "{}", lesson.title)?;
    }

    let mut first = None;
    for index in (start..stages.len()).chain(0..start) {
        let stage = stages[index];
        if only.is_some_and(|only| only != stage.name) {
            continue;
        }

        if !arguments.json {
            if index == 0 && start > 0 && only.is_none() {
                writeln!(stdout, "The earlier stages must still pass:")?;
            }
            let number = format!("{}/{}", index + 1, stages.len());
            write!(stdout, "{number:>6} {:49} ", stage.title)?;
            stdout.flush()?;
        }

        let report = run::stage_with_seeds(lesson, stage, program, failures, arguments.seeds);
        if arguments.json {
            writeln!(stdout, "{}", report.to_json(lesson, stage))?;
        } else {
            print_report(&mut stdout, &report)?;
        }
        stdout.flush()?;

        if report.outcome.is_err() {
            first.get_or_insert(NotPassed {
                lesson,
                stage,
                report,
            });
            if !arguments.all {
                break;
            }
        }
    }
    Ok(first)
}

/// Prints the report. On a terminal, its first line is green or red.
fn print_report(stdout: &mut impl Write, report: &Report) -> io::Result<()> {
    // ANSI colour codes.
    const RED: u8 = 31;
    const GREEN: u8 = 32;

    let text = report.to_string();
    let (first, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
    if io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none() {
        // `stdout` would escape the colour, as it escapes the output of the learner's program.
        let colour = if report.outcome.is_ok() { GREEN } else { RED };
        write!(io::stdout(), "\x1b[{colour}m{first}\x1b[0m")?;
    } else {
        write!(stdout, "{first}")?;
    }
    writeln!(stdout, "{rest}")
}

fn exit_code(first: Option<&NotPassed>) -> ExitCode {
    ExitCode::from(match first {
        None => 0,
        Some(first) if first.report.failure().is_some() => 1,
        Some(_) => 2,
    })
}

/// Returns the source files below `directory`.
fn sources(directory: &Path) -> Sources {
    // The learner does not edit these directories.
    const GENERATED: &[&str] = &["target", "__pycache__", "node_modules", "venv"];
    let mut found = Sources::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let path = entry.path();
        let name = name.to_string_lossy();
        if name.starts_with('.') || GENERATED.contains(&&*name) {
            continue;
        }

        // Follow links to files, but not links to directories, which can form a cycle.
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.extend(sources(&path));
        } else if let Ok(metadata) = path.metadata() {
            found.insert(path, metadata.modified().ok());
        }
    }
    found
}

/// Reads the files that the learner may have written: text of less than 1 MiB.
fn read_texts(sources: &Sources) -> Texts {
    let is_small = |path: &&PathBuf| {
        path.metadata()
            .is_ok_and(|metadata| metadata.is_file() && metadata.len() < 1 << 20)
    };
    let read = |path: &PathBuf| Some((path.clone(), std::fs::read_to_string(path).ok()?));
    sources.keys().filter(is_small).filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn created_or_deleted_file_starts_another_run_only_if_it_is_code() {
        for (name, is_code) in [("store.py", true), ("build-1.log", false)] {
            let without = Texts::new();
            let with = Texts::from([(name.into(), String::new())]);
            assert_eq!(
                Changes::default().need_another_run(&without, &with),
                is_code
            );
            assert_eq!(
                Changes::default().need_another_run(&with, &without),
                is_code
            );
        }
    }

    #[test]
    fn saved_file_starts_another_run_but_an_output_does_not() {
        let files = |log: u32, code: u32| {
            let versions = [("log", log), ("code", code)];
            Texts::from(versions.map(|(name, version)| (name.into(), version.to_string())))
        };
        let states =
            [(0, 0), (1, 0), (2, 0), (3, 0), (4, 1), (5, 1)].map(|(log, code)| files(log, code));
        let mut changes = Changes::default();
        let runs = states
            .windows(2)
            .map(|pair| changes.need_another_run(&pair[0], &pair[1]));
        assert_eq!(Vec::from_iter(runs), [true, true, false, true, false]);
    }
}
