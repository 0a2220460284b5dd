//! `lesson report`: a page about the stages that a repository passes, and its supplied files.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lesson::project::{self, DONE, NO_LANGUAGE, Project};
use lesson::{Error, Lesson, Series, Stage, Stop, course, run};

/// The results of a lesson that the learner has solved.
struct Tested {
    lesson: &'static Lesson,
    stages: Vec<(&'static Stage, run::Report)>,
}

/// The content of the report.
#[derive(Default)]
struct Findings {
    tested: Vec<Tested>,
    supplied: Vec<&'static Lesson>,
    unfinished: Vec<&'static Lesson>,
    /// The finished lessons whose program does not build.
    unbuilt: Vec<&'static Lesson>,
    /// The number of stages of those lessons.
    unbuilt_stages: usize,
    /// The origin of each file that came from the course, by its absolute path.
    files: BTreeMap<PathBuf, Origin>,
}

/// The way in which a file came from the course.
#[derive(Clone, Copy, PartialEq)]
enum Origin {
    Unchanged,
    Changed,
    /// The file is equal to our solution of a lesson that was not supplied.
    Copied,
}

pub(crate) fn run() -> Result<ExitCode, Error> {
    let mut findings = Findings::default();
    let current = Project::current()?;
    let top = current.repository().to_owned();

    let projects = match current.portfolio()? {
        Some(portfolio) => {
            findings.add_files(&top, &portfolio.files()?);
            portfolio.projects()?
        }
        None => vec![current],
    };
    for project in projects {
        let project = project.lock()?;
        findings.add_origins(&project)?;
        findings.test(&project)?;
    }

    let mut stdout = command_line::stdout();
    findings.write_stages(&mut stdout)?;
    findings.write_lists(&mut stdout, &top)?;
    Ok(findings.exit_code())
}

impl Findings {
    /// Runs the stages of each lesson that the learner has finished in `project`.
    fn test(&mut self, project: &Project) -> Result<(), Error> {
        if project.stage != DONE {
            self.unfinished.push(project.current_lesson()?);
        }

        let finished = project.finished_lessons()?.into_iter();
        let (supplied, own): (Vec<_>, Vec<_>) =
            finished.partition(|it| project.is_supplied(it) || is_copied(project, it));
        self.supplied.extend(supplied);
        if own.is_empty() {
            return Ok(());
        }

        // The other projects of the repository may still build.
        let program = match project.build() {
            Ok(program) => program,
            Err(error) => {
                command_line::print_to_stderr(format_args!("error: {error}"));
                self.unbuilt_stages += own.iter().flat_map(|it| project.stages(it)).count();
                self.unbuilt.extend(own);
                return Ok(());
            }
        };

        for lesson in own {
            command_line::print_to_stderr(format_args!("Testing {}", lesson.title));
            let mut stages = Vec::new();
            for stage in project.stages(lesson) {
                let report = run::stage(lesson, stage, &program, &project.failures());
                if report.outcome.is_err() {
                    command_line::print_to_stderr(format_args!("  {}: {report}", stage.title));
                }
                stages.push((stage, report));
            }
            self.tested.push(Tested { lesson, stages });
        }
        Ok(())
    }

    /// Compares the files of `project` with its starter and with our solutions.
    fn add_origins(&mut self, project: &Project) -> Result<(), Error> {
        let language = project.language.as_str();
        if matches!(language, "" | NO_LANGUAGE) {
            return Ok(());
        }

        let current = project.current_lesson()?;
        let mut supplied = current.with_earlier();
        supplied.retain(|lesson| project.is_supplied(lesson));
        let mut given = course::files(current, &supplied, language)?;
        given.remove(Path::new(project::FILE));
        self.add_files(&project.directory, &given);

        for lesson in current.with_earlier() {
            for (name, text) in solution(project, lesson) {
                let path = project.directory.join(&name);
                if has_text(&path, &text) && given.get(&name) != Some(&text) {
                    self.files.insert(path, Origin::Copied);
                }
            }
        }
        Ok(())
    }

    /// Records which of the files that the course put into `directory` have changed.
    fn add_files(&mut self, directory: &Path, given: &course::Files) {
        for (name, text) in given {
            let path = directory.join(name);
            if has_text(&path, text) {
                self.files.insert(path, Origin::Unchanged);
            } else if path.exists() {
                self.files.insert(path, Origin::Changed);
            }
        }
    }

    fn reports(&self) -> impl Iterator<Item = &run::Report> {
        let stages = self.tested.iter().flat_map(|tested| &tested.stages);
        stages.map(|(_, report)| report)
    }

    fn write_stages(&self, out: &mut impl Write) -> Result<(), Error> {
        let passed = self.reports().filter(|it| it.outcome.is_ok()).count();
        writeln!(
            out,
            "# The faults and attacks that this work survived\n\n\
             `lesson report` of the keyproof course wrote this page. It ran the stages of each lesson\n\
             that the author has finished: **{passed} of {} passed**.",
            self.reports().count() + self.unbuilt_stages
        )?;

        for Tested { lesson, stages } in &self.tested {
            writeln!(out, "\n## {}\n", lesson.title)?;
            for (stage, report) in stages {
                let title = stage.title;
                match &report.outcome {
                    Ok(None) => writeln!(out, "- [x] {title}")?,
                    Ok(Some(remark)) => writeln!(out, "- [x] {title}: {remark}")?,
                    Err(Stop::Failed(_)) => writeln!(out, "- [ ] {title}: **failed**")?,
                    Err(_) => writeln!(out, "- [ ] {title}: **not tested**")?,
                }
            }
        }
        Ok(())
    }

    fn write_lists(&self, out: &mut impl Write, top: &Path) -> Result<(), Error> {
        for (lessons, heading) in [
            (&self.unbuilt, "Lessons whose program does not build"),
            (&self.unfinished, "Lessons in progress"),
            (&self.supplied, "Supplied lessons, which do not count"),
        ] {
            write_list(out, heading, lessons.iter().map(|it| it.title.to_owned()))?;
        }

        for (wanted, heading) in [
            (Origin::Copied, "Files that equal the course's solutions"),
            (
                Origin::Changed,
                "Starter files that were completed or changed",
            ),
            (Origin::Unchanged, "Supplied files that were not changed"),
        ] {
            let files = self.files.iter().filter(|(_, origin)| **origin == wanted);
            let paths = files.filter_map(|(path, _)| path.strip_prefix(top).ok());
            write_list(out, heading, paths.map(|it| format!("`{}`", it.display())))?;
        }
        writeln!(out, "\nThe course has supplied no other code.")?;
        Ok(())
    }

    fn exit_code(&self) -> ExitCode {
        if self.reports().any(|report| report.failure().is_some()) {
            ExitCode::from(1)
        } else if !self.unbuilt.is_empty() || self.reports().any(|report| report.outcome.is_err()) {
            ExitCode::from(2)
        } else {
            ExitCode::SUCCESS
        }
    }
}

/// Returns true if `project` has all files of our solution of `lesson`.
fn is_copied(project: &Project, lesson: &Lesson) -> bool {
    let solution = solution(project, lesson);
    let is_there =
        |(name, text): (&PathBuf, &String)| has_text(&project.directory.join(name), text);
    !solution.is_empty() && solution.iter().all(is_there)
}

/// Returns the files of our solution, or none if we have no solution in the project's language.
fn solution(project: &Project, lesson: &Lesson) -> course::Files {
    let directory = course::path(&format!("solutions/{}/{}", lesson.name, project.language));
    let files = directory.and_then(|directory| course::read_files([directory]));
    files.unwrap_or_default()
}

/// Compares a file with `text`. Spaces and line breaks do not count.
fn has_text(path: &Path, text: &str) -> bool {
    let own = fs::read_to_string(path);
    own.is_ok_and(|own| own.split_whitespace().eq(text.split_whitespace()))
}

/// Writes a section with a list, unless the list is empty.
fn write_list(
    out: &mut impl Write,
    heading: &str,
    items: impl Iterator<Item = String>,
) -> Result<(), Error> {
    let lines = String::from_iter(items.map(|item| format!("- {item}\n")));
    if !lines.is_empty() {
        write!(out, "\n## {heading}\n\n{lines}")?;
    }
    Ok(())
}
