//! `lesson plan`, `lesson list` and `lesson done`: the items of `plan.toml`, and the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lesson::portfolio::{self, Outline, Portfolio};
use lesson::project::{self, DONE, Project, replace_file};
use lesson::{Error, Lesson, course, lessons};
use serde::{Deserialize, Serialize};

const WEEKS_PER_MONTH: f64 = 52.0 / 12.0;

/// The hours per week of a learner who studies full time.
const FULL_TIME: u32 = 30;

/// The number of directory levels that are searched for repositories.
const SEARCH_DEPTH: u32 = 3;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson plan                              all tracks in twelve months
  lesson plan --hours 10 --track rust,go   two tracks, with 10 hours per week
  lesson plan ~/course                     with the progress of the repositories in ~/course")]
pub(crate) struct Arguments {
    /// Directories that contain your repositories [default: the current repository or directory]
    #[arg(value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// Hours per week, from 1 to 100 [default: as many as each of the twelve months needs]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    hours: Option<u32>,
    /// Tracks to show, separated by commas [default: all]
    #[arg(long, value_delimiter = ',')]
    track: Vec<Track>,
    /// Print one JSON object for each item
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
#[command(
    after_help = "Example:\n  lesson list ~/course   with the progress of the repositories in ~/course"
)]
pub(crate) struct ListArguments {
    /// Directories that contain your repositories [default: the current repository or directory]
    #[arg(value_name = "DIR")]
    directories: Vec<PathBuf>,
}

#[derive(clap::Args)]
#[command(after_help = "Example:\n  lesson done raft-paper")]
pub(crate) struct DoneArguments {
    /// Name of the item, as `lesson list` shows it
    name: String,
    /// Remove the tick
    #[arg(long)]
    undo: bool,
}

#[derive(Clone, Copy, PartialEq, Deserialize, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Track {
    /// Storage, servers, Raft and transactions
    Rust,
    /// Zero-knowledge proofs
    Zk,
    /// Parallel programs in Go
    Go,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Plan {
    item: Vec<Item>,
}

/// One thing to read or to build. `plan.toml` describes the fields.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Item {
    name: String,
    month: u32,
    track: Track,
    title: String,
    page: String,
    #[serde(default)]
    hours: u32,
    #[serde(default)]
    after: Vec<String>,
    /// `None` if the item is not a lesson.
    #[serde(skip_deserializing)]
    progress: Option<Progress>,
    /// True if all stages have passed, or if the learner has ticked the item off.
    #[serde(skip_deserializing)]
    done: bool,
    /// True if the learner has our solution of the lesson, and has passed none of its stages.
    #[serde(skip_deserializing)]
    supplied: bool,
}

#[derive(Clone, Copy, Serialize)]
struct Progress {
    passed: usize,
    stages: usize,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let projects = projects(&arguments.directories)?;
    let mut items = load_with_progress(&projects)?;
    items.retain(|item| arguments.track.is_empty() || arguments.track.contains(&item.track));

    let mut hours_before = 0;
    for item in &mut items {
        if let Some(pace) = arguments.hours {
            item.month = 1 + hours_before * 12 / (pace * 52);
        }
        hours_before += item.hours;
    }

    let mut stdout = command_line::stdout();
    if arguments.json {
        for item in &items {
            writeln!(stdout, "{}", serde_json::to_string(item)?)?;
        }
    } else {
        write_calendar(&mut stdout, &items, arguments.hours)?;
        write_summary(&mut stdout, &items, arguments.hours)?;
        write_progress(&mut stdout, &items, &projects)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints one line for each month.
pub(crate) fn list(arguments: &ListArguments) -> Result<ExitCode, Error> {
    let projects = projects(&arguments.directories)?;
    let items = load_with_progress(&projects)?;

    let mut stdout = command_line::stdout();
    for month in items.chunk_by(|a, b| a.month == b.month) {
        let entries = month.iter().map(|item| match item.progress {
            _ if item.done => format!("[x] {}", item.name),
            _ if item.supplied => format!("[s] {}", item.name),
            Some(Progress { passed, stages }) => format!("[{passed}/{stages}] {}", item.name),
            None => format!("[ ] {}", item.name),
        });
        let entries = Vec::from_iter(entries).join("  ");
        writeln!(stdout, "Month {:2}  {entries}", month[0].month)?;
    }

    writeln!(
        stdout,
        "\n`lesson plan` shows titles and pages. `lesson done NAME` ticks off an item with [ ]."
    )?;
    write_progress(&mut stdout, &items, &projects)?;
    Ok(ExitCode::SUCCESS)
}

/// Ticks off an item without stages.
pub(crate) fn done(DoneArguments { name, undo }: &DoneArguments) -> Result<ExitCode, Error> {
    if lessons::find(name).is_ok() {
        return Err(format!("lesson {name} has stages; pass them with `lesson`").into());
    } else if !load()?.iter().any(|item| item.name == *name) {
        return Err(format!("the course has no item {name}; `lesson list` shows the names").into());
    }

    let path = ticks_file()?;
    let mut ticks = ticked_items()?;
    ticks.retain(|tick| tick != name);
    if !undo {
        ticks.insert(name.clone());
    }

    fs::create_dir_all(path.with_file_name(""))?;
    let lines: String = ticks.into_iter().map(|tick| tick + "\n").collect();
    replace_file(&path, lines.as_bytes())?;

    let mark = if *undo { ' ' } else { 'x' };
    writeln!(command_line::stdout(), "[{mark}] {name}")?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the file with the names of the ticked items. Readings belong to no repository.
fn ticks_file() -> Result<PathBuf, Error> {
    Ok(course::state_directory()?.join("lessons-done.txt"))
}

fn ticked_items() -> Result<BTreeSet<String>, Error> {
    let Some(path) = ticks_file().ok().filter(|path| path.exists()) else {
        return Ok(BTreeSet::new());
    };
    let text = fs::read_to_string(&path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn load_with_progress(projects: &[Project]) -> Result<Vec<Item>, Error> {
    let mut items = load()?;
    let progress = best_progress(projects)?;
    let ticks = ticked_items()?;

    for item in &mut items {
        item.progress = lessons::find(&item.name).ok().map(|lesson| {
            let stages = lesson.stages.len();
            let found = progress.get(lesson.name).copied();
            found.unwrap_or(Progress { passed: 0, stages })
        });
        item.done = match item.progress {
            Some(Progress { passed, stages }) => passed == stages,
            None => ticks.contains(&item.name),
        };
        item.supplied = item.progress.is_some_and(|progress| progress.passed == 0)
            && projects.iter().any(|it| it.supplied.contains(&item.name));
    }
    Ok(items)
}

/// Reads the items, with the hours that their pages state.
fn load() -> Result<Vec<Item>, Error> {
    let read = |name: &str| -> Result<String, Error> {
        let path = course::path(name)?;
        Ok(fs::read_to_string(&path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?)
    };

    let mut plan: Plan = toml::from_str(&read("plan.toml")?)?;
    for item in plan.item.iter_mut().filter(|item| item.hours == 0) {
        item.hours = course::hours(&read(&item.page)?).ok_or_else(|| {
            format!(
                "{} has no line with `**Time:** about N hours`; add it, or set `hours` in plan.toml",
                item.page
            )
        })?;
    }
    Ok(plan.item)
}

/// Returns the projects in and below `directories`. The default is the current repository, or
/// else the current directory.
fn projects(directories: &[PathBuf]) -> Result<Vec<Project>, Error> {
    let mut found = Vec::new();
    if directories.is_empty() {
        let current = std::env::current_dir()?;
        let with = |file| current.ancestors().find(|path| path.join(file).is_file());
        let repository = with(portfolio::FILE).or(with(project::FILE));
        search(repository.unwrap_or(&current), SEARCH_DEPTH, &mut found)?;
    }

    for directory in directories {
        search(directory, SEARCH_DEPTH, &mut found)?;
        if !directory.is_dir() {
            return Err(format!(
                "{} is not a directory; pass a directory that contains your repositories",
                directory.display()
            )
            .into());
        }
    }
    Ok(found)
}

fn search(directory: &Path, depth: u32, found: &mut Vec<Project>) -> Result<(), Error> {
    // A starter has a lesson.toml too, but without progress.
    const SKIPPED: &[&str] = &["starters", "solutions", "target", "node_modules"];
    if directory.join(portfolio::FILE).is_file() {
        // The current project comes first, because it has the next lesson.
        let portfolio = Portfolio::open(directory)?;
        found.extend(portfolio.current_project());
        found.extend(portfolio.projects()?);
    } else if directory.join(project::FILE).is_file() {
        found.push(Project::open(directory)?);
    } else if depth > 0 {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if !name.starts_with('.') && !SKIPPED.contains(&name.as_str()) {
                search(&entry.path(), depth - 1, found)?;
            }
        }
    }
    Ok(())
}

/// Returns the progress in each lesson of the `projects`. If several repositories have the same
/// lesson, the most advanced one counts.
fn best_progress(projects: &[Project]) -> Result<BTreeMap<&'static str, Progress>, Error> {
    let rank = |it: &Progress| (it.passed == it.stages, it.passed);

    let mut best = BTreeMap::new();
    for project in projects {
        let failed = |error| format!("{}/lesson.toml: {error}", project.directory.display());
        let current = lessons::find(&project.lesson).map_err(failed)?;

        for lesson in lessons::all().filter(|it| it.series == current.series) {
            let stages = project.stages(lesson).len();
            let mut passed = project.passed_stages(lesson)?;
            if project.is_supplied(lesson) {
                passed = 0;
            }

            let progress = Progress { passed, stages };
            let best = best.entry(lesson.name).or_insert(progress);
            *best = std::cmp::max_by_key(progress, *best, rank);
        }
    }
    Ok(best)
}

fn write_calendar(out: &mut impl Write, items: &[Item], pace: Option<u32>) -> Result<(), Error> {
    for month in items.chunk_by(|a, b| a.month == b.month) {
        write!(out, "Month {}", month[0].month)?;
        if pace.is_none() {
            let hours: u32 = month.iter().map(|item| item.hours).sum();
            let per_week = (f64::from(hours) / WEEKS_PER_MONTH).ceil();
            write!(out, ": {hours} hours, {per_week} per week")?;
        }
        writeln!(out)?;

        for item in month {
            let progress = match item.progress {
                _ if item.done => "done".to_owned(),
                _ if item.supplied => "[s]".to_owned(),
                Some(Progress { passed, stages }) => format!("{passed}/{stages}"),
                None => String::new(),
            };
            let track = match item.track {
                Track::Rust => "rust",
                Track::Zk => "zk",
                Track::Go => "go",
            };

            let name = &item.name;
            let hours = item.hours;
            let title = &item.title;
            writeln!(out, "{progress:>6}  {name:15}{track:4}{hours:3} h  {title}")?;
            write!(out, "{:34}{}", "", item.page)?;
            if !item.after.is_empty() {
                write!(out, "  (after {})", item.after.join(", "))?;
            }
            writeln!(out)?;
        }
        writeln!(out)?;
    }
    Ok(())
}

fn write_summary(out: &mut impl Write, items: &[Item], pace: Option<u32>) -> Result<(), Error> {
    let hours: u32 = items.iter().map(|item| item.hours).sum();
    let lessons = items.iter().filter(|item| item.progress.is_some());
    let tested: u32 = lessons.map(|item| item.hours).sum();
    writeln!(
        out,
        "{} items, {hours} hours; {tested} of them have stages. The hours are our estimates.",
        items.len()
    )?;

    let pace = pace.unwrap_or(FULL_TIME);
    let weeks = hours.div_ceil(pace);
    write!(out, "At {pace} hours per week, you finish in week {weeks}.")?;
    if weeks < 52 {
        let free = 52 * pace - hours;
        write!(
            out,
            " The year then has {free} hours for projects of your own."
        )?;
    }
    writeln!(out, "\nThe pages are in {}", course::path("")?.display())?;
    Ok(())
}

fn write_progress(out: &mut impl Write, items: &[Item], projects: &[Project]) -> Result<(), Error> {
    let lessons = || items.iter().filter_map(|item| Some((item, item.progress?)));
    let passed: usize = lessons().map(|(_, progress)| progress.passed).sum();
    let stages: usize = lessons().map(|(_, progress)| progress.stages).sum();
    writeln!(out, "You have passed {passed} of {stages} stages.")?;
    if items.iter().any(|item| item.supplied) {
        writeln!(out, "Lessons with [s] are supplied, and do not count.")?;
    }

    let open = || lessons().filter(|(item, _)| !item.done);
    let mut suggested = projects.iter().filter_map(next_lesson);
    let begun = suggested.find_map(|next| open().find(|(item, _)| item.name == next.name));
    if let Some((item, _)) = begun.or_else(|| open().find(|(item, _)| !item.supplied)) {
        writeln!(out, "Your next lesson is {}: {}", item.name, item.page)?;
    }
    Ok(())
}

/// Returns the current lesson of `project`, or the lesson after it if that is finished.
fn next_lesson(project: &Project) -> Option<&'static Lesson> {
    let current = project.current_lesson().ok()?;
    let Some(outline) = Outline::of(current) else {
        return (project.stage != DONE).then_some(current);
    };
    if project.stage == DONE {
        return outline.next(current, &project.language);
    }

    // After the Bitcask lesson, the store waits for its last lesson while Raft comes first.
    let is_begun = project.stage != project.stages(current)[0].name;
    match project.finished_lessons().ok()?.pop() {
        Some(last) if !is_begun && !project.is_supplied(last) => {
            outline.next(last, &project.language)
        }
        _ => Some(current),
    }
}
