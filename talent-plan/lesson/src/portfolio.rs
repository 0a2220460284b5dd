//! The three repositories that a learner can show: a database, applications and a prover.
//!
//! A portfolio has one directory for each series of lessons, and each of these is a [`Project`].
//! The files at its top, such as the README and the demo, come from the directory `portfolios` of
//! the course. A portfolio grows only by new directories, so no file of the learner is replaced.
//! Only the marked sections of the [`readme`] change.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::project::{self, NO_LANGUAGE, Project, replace_file};
use crate::{Error, Lesson, Series, course, lessons, readme};

/// The file that marks the top directory of a portfolio.
pub const FILE: &str = "portfolio.toml";

/// The lessons that build one portfolio.
pub struct Outline {
    /// The name of its directory in `portfolios`.
    pub name: &'static str,
    /// The lessons, in the order of the calendar.
    steps: &'static [Step],
}

/// A lesson in an [`Outline`].
struct Step {
    lesson: &'static str,
    /// The lessons of other series whose programs this one uses. Of each series, only the last
    /// one.
    needs: &'static [&'static str],
    /// The language of this lesson, if it is the same in each portfolio.
    language: Option<&'static str>,
}

/// Returns a step that needs no other series.
const fn step(lesson: &'static str) -> Step {
    Step {
        lesson,
        needs: &[],
        language: None,
    }
}

/// The outlines of all portfolios.
pub const OUTLINES: [&Outline; 3] = [&DATABASE, &APPLICATIONS, &PROVER];

const DATABASE: Outline = Outline {
    name: "database",
    steps: &[
        step("1"),
        step("2"),
        step("3"),
        step("4"),
        step("5"),
        step("library"),
        step("bitcask"),
        step("2a"),
        step("2b"),
        step("2c"),
        step("2d"),
        step("3a"),
        step("3b"),
        step("percolator"),
        Step {
            needs: &["library", "2d"],
            ..step("cluster")
        },
        Step {
            needs: &["cluster", "percolator"],
            ..step("transactions")
        },
        step("metrics"),
    ],
};

const APPLICATIONS: Outline = Outline {
    name: "applications",
    steps: &[
        step("password"),
        step("membership"),
        Step {
            needs: &["membership"],
            ..step("mixer")
        },
        Step {
            lesson: "mixer-contract",
            needs: &["mixer"],
            language: Some("solidity"),
        },
        Step {
            needs: &["membership"],
            ..step("vote")
        },
        Step {
            needs: &["vote"],
            ..step("budget")
        },
        Step {
            needs: &["membership", "vote"],
            ..step("token")
        },
        Step {
            needs: &["membership", "vote"],
            ..step("rollup")
        },
        Step {
            needs: &["membership", "vote"],
            ..step("login")
        },
        Step {
            lesson: "capstone",
            needs: &["rollup"],
            language: Some("rust"),
        },
    ],
};

const PROVER: Outline = Outline {
    name: "prover",
    steps: &[
        step("proofs"),
        step("kzg"),
        step("halo2"),
        step("accumulator"),
        step("fiat-shamir"),
        step("groth16"),
        step("plonk"),
        step("fri"),
    ],
};

impl Outline {
    /// Returns the outline that contains `lesson`, or `None` if the lesson stands alone.
    pub fn of(lesson: &Lesson) -> Option<&'static Self> {
        let mut outlines = OUTLINES.into_iter();
        outlines.find(|outline| outline.step(lesson).is_some())
    }

    /// Returns the lessons, in the order of the calendar.
    pub fn lessons(&self) -> impl DoubleEndedIterator<Item = &'static Lesson> {
        self.steps.iter().map(|step| known(step.lesson))
    }

    /// Returns the lesson after `lesson` for a learner who writes in `language`. It may belong to
    /// another series.
    pub fn next(&self, lesson: &Lesson, language: &str) -> Option<&'static Lesson> {
        let rest = self.lessons().skip_while(|other| other.name != lesson.name);
        rest.skip(1).find(|next| next.allows(language))
    }

    fn step(&self, lesson: &Lesson) -> Option<&Step> {
        self.steps.iter().find(|step| step.lesson == lesson.name)
    }
}

fn needs_other_repository(lesson: &Lesson, problem: &str) -> Error {
    let name = lesson.name;
    format!("lesson {name} {problem}; create one for it with `lesson new DIR --from {name}`").into()
}

fn known(name: &str) -> &'static Lesson {
    lessons::find(name).expect("outlines name only lessons that exist")
}

/// A learner's repository with the file [`FILE`].
pub struct Portfolio {
    /// The absolute path of the top directory.
    pub directory: PathBuf,
    /// The lessons that belong here.
    pub outline: &'static Outline,
    settings: Settings,
}

/// The content of [`FILE`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    /// The name of the outline.
    portfolio: String,
    /// The language of new projects.
    language: String,
    /// The directory of the project that `lesson` tests when it runs at the top.
    current: String,
}

impl Settings {
    fn to_toml(&self) -> String {
        format!(
            "# `lesson` writes this file.\nportfolio = {:?}\nlanguage = {:?}\ncurrent = {:?}\n",
            self.portfolio, self.language, self.current
        )
    }
}

impl Portfolio {
    /// Fills the empty `directory` with a portfolio that begins at `lesson`, and returns the
    /// project of that lesson.
    pub(crate) fn create(
        directory: &Path,
        outline: &'static Outline,
        lesson: &'static Lesson,
        solved: &[&Lesson],
        language: &str,
    ) -> Result<Project, Error> {
        let mut portfolio = Self {
            directory: directory.canonicalize()?,
            outline,
            settings: Settings {
                portfolio: outline.name.into(),
                language: language.into(),
                current: String::new(),
            },
        };

        portfolio.check_addition(lesson, solved)?;
        portfolio.add(lesson, solved)?;
        course::write_files(&portfolio.files()?, directory)?;
        portfolio.start(lesson)
    }

    /// Opens the portfolio whose top is `directory`.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let settings: Settings = project::read_toml(&path)?;

        let mut outlines = OUTLINES.into_iter();
        let Some(outline) = outlines.find(|outline| outline.name == settings.portfolio) else {
            let names = OUTLINES.map(|outline| outline.name).join(", ");
            return Err(format!("{}: set `portfolio` to one of {names}", path.display()).into());
        };

        Ok(Self {
            directory: directory.canonicalize()?,
            outline,
            settings,
        })
    }

    /// Opens the portfolio that contains the current directory, if there is one.
    pub fn current() -> Result<Option<Self>, Error> {
        let file = project::nearest_of(&[FILE])?;
        let directory = file.as_deref().and_then(Path::parent);
        directory.map(Self::open).transpose()
    }

    /// Returns the language that the learner chose for the portfolio.
    pub fn language(&self) -> &str {
        &self.settings.language
    }

    /// Returns the files that the course supplies for the top directory.
    pub fn files(&self) -> Result<course::Files, Error> {
        let source = course::path("portfolios")?.join(self.outline.name);
        let parts = [source.join("any"), source.join(self.language())];
        let mut files = course::read_files(parts.into_iter().filter(|part| part.is_dir()))?;

        let page = files.entry(readme::FILE.into()).or_default();
        if let Some(filled) = readme::with_section(page, "finished", &readme::finished(self)?) {
            *page = filled;
        }
        Ok(files)
    }

    /// Updates the README's list of finished lessons.
    pub fn describe_finished(&self) -> Result<(), Error> {
        self.write_section("finished", &readme::finished(self)?)?;
        Ok(())
    }

    /// Replaces the section `name` of the README. Returns false if the learner has removed it.
    pub fn write_section(&self, name: &str, text: &str) -> Result<bool, Error> {
        let Ok(path) = self.directory.join(readme::FILE).canonicalize() else {
            return Ok(false);
        };
        let Ok(old) = String::from_utf8(fs::read(&path)?) else {
            let name = path.display();
            command_line::print_to_stderr(format_args!("{name} is not updated: save it as UTF-8"));
            return Ok(false);
        };
        let Some(new) = readme::with_section(&old, name, text) else {
            return Ok(false);
        };

        if new != old {
            replace_file(&path, new.as_bytes())?;
        }
        Ok(true)
    }

    /// Opens the project that the learner has started last.
    pub fn current_project(&self) -> Result<Project, Error> {
        let name = &self.settings.current;
        let directory = self.directory.join(name);
        if !directory.exists() {
            let advice = "restore it, or choose a lesson with `lesson start NAME`";
            return Err(format!("the directory {name} is missing; {advice}").into());
        }
        Project::open(&directory)
    }

    /// Opens the project of `lesson`. Returns `None` if the learner has not started it.
    pub fn project(&self, lesson: &Lesson) -> Result<Option<Project>, Error> {
        let directory = self.directory.join(lesson.series);
        let exists = directory.join(project::FILE).exists();
        exists.then(|| Project::open(&directory)).transpose()
    }

    /// Opens all projects that the learner has started, in the order of the calendar.
    pub fn projects(&self) -> Result<Vec<Project>, Error> {
        let lessons = self.outline.lessons();
        let first_lessons = lessons.filter(|lesson| lesson.earlier().is_empty());
        let projects = first_lessons.filter_map(|lesson| self.project(lesson).transpose());
        projects.collect()
    }

    /// Makes the project of `lesson` the current one, and returns it.
    ///
    /// Creates that project if it is missing, and fills the missing projects that it needs with our
    /// solutions. Existing projects stay as they are.
    ///
    /// # Errors
    ///
    /// Fails if a new project needs a lesson that the learner has begun, but not finished.
    pub fn start(&mut self, lesson: &'static Lesson) -> Result<Project, Error> {
        let project = match self.project(lesson)? {
            Some(project) => project,
            None => {
                self.check_addition(lesson, &lesson.earlier())?;
                self.add(lesson, &lesson.earlier())?
            }
        };
        self.join_workspace()?;
        self.describe_finished()?;

        self.settings.current = lesson.series.into();
        replace_file(
            &self.directory.join(FILE),
            self.settings.to_toml().as_bytes(),
        )?;
        Ok(project)
    }

    /// Fills all missing projects with our solutions.
    pub fn supply_all(&self) -> Result<(), Error> {
        for lesson in self.outline.lessons().rev() {
            self.add_alone(lesson, &lesson.with_earlier())?;
        }
        self.join_workspace()?;
        self.describe_finished()
    }

    /// Checks that `lesson` belongs to this portfolio.
    pub(crate) fn check_member(&self, lesson: &Lesson) -> Result<(), Error> {
        if self.outline.step(lesson).is_some() {
            return Ok(());
        }
        let problem = format!("needs another repository than your {}", self.outline.name);
        Err(needs_other_repository(lesson, &problem))
    }

    /// Checks that [`Self::add`] can create the missing project of `lesson`, before it writes
    /// anything.
    fn check_addition(&self, lesson: &'static Lesson, solved: &[&Lesson]) -> Result<(), Error> {
        self.check_member(lesson)?;
        let language = self.language_of(lesson);
        if !lesson.allows(language) {
            return Err(needs_other_repository(lesson, "needs a repository in Rust"));
        }
        if language != NO_LANGUAGE {
            course::files(lesson, solved, language)?;
        }

        let directory = self.directory.join(lesson.series);
        if fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(format!("{} is not empty; move it away", directory.display()).into());
        }

        for needed in self.needs(lesson) {
            let Some(project) = self.project(needed)? else {
                self.check_addition(needed, &needed.with_earlier())?;
                continue;
            };
            if !project.has_finished(needed.name)? {
                return Err(format!(
                    "this builds on your lesson {}; finish it first, or get our solution in another repository with `lesson new DIR --from NAME`",
                    needed.name
                )
                .into());
            }
        }
        Ok(())
    }

    /// Returns the project of `lesson`. Creates it, and the projects that it needs, if they are
    /// missing.
    fn add(&self, lesson: &'static Lesson, solved: &[&Lesson]) -> Result<Project, Error> {
        for needed in self.needs(lesson) {
            self.add(needed, &needed.with_earlier())?;
        }
        self.add_alone(lesson, solved)
    }

    /// Like [`Self::add`], but without the projects that `lesson` needs.
    fn add_alone(&self, lesson: &Lesson, solved: &[&Lesson]) -> Result<Project, Error> {
        if let Some(project) = self.project(lesson)? {
            return Ok(project);
        }
        let directory = self.directory.join(lesson.series);
        Project::fill(&directory, lesson, solved, self.language_of(lesson))
    }

    /// Returns the lessons of other series that `lesson` needs. Without a language, the course has
    /// nothing to supply.
    fn needs(&self, lesson: &Lesson) -> Vec<&'static Lesson> {
        match self.outline.step(lesson) {
            Some(step) if self.language() != NO_LANGUAGE => {
                step.needs.iter().map(|name| known(name)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn language_of(&self, lesson: &Lesson) -> &str {
        let fixed = self.outline.step(lesson).and_then(|step| step.language);
        fixed.unwrap_or(self.language())
    }

    /// Adds each project in Rust to the members of the workspace, as `cargo new` does.
    fn join_workspace(&self) -> Result<(), Error> {
        const LIST: &str = "\nmembers = [";

        let path = self.directory.join("Cargo.toml");
        let Ok(old) = fs::read_to_string(&path) else {
            return Ok(());
        };
        // If the learner has written the list in another way, Cargo explains what to add.
        let Some((before, after)) = old.split_once(LIST) else {
            return Ok(());
        };
        let (members, _) = after.split_once(']').unwrap_or_default();

        let mut added = String::new();
        for project in self.projects()? {
            let member = format!("\"{}\"", project.current_lesson()?.series);
            if project.directory.join("Cargo.toml").exists() && !members.contains(&member) {
                added += &format!("\n    {member},");
            }
        }

        if added.is_empty() {
            return Ok(());
        }
        replace_file(&path, [before, LIST, &added, after].concat().as_bytes())
    }
}
