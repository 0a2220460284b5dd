//! A directive of Redis with its values, and the list of all that a server was given.

use std::ffi::OsString;
use std::fmt::Display;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use command_line::{ConfigLine, Source};

use super::table::LISTS;

/// A directive of Redis. Messages never quote its values, which may be secret.
pub(super) struct Directive {
    /// The name, in lower case.
    pub(super) name: String,
    pub(super) values: Vec<Vec<u8>>,
    pub(super) source: Source,
    /// The beginning of an error message about it.
    label: String,
}

impl Directive {
    pub(super) fn from_line(line: &ConfigLine) -> Result<Self, String> {
        let label = format!("{}: {}", line.place, line.name);
        let words = resp::split_words(&line.value)
            .ok_or_else(|| format!("{label}: a quote is not closed"))?;
        Ok(Self {
            name: line.name.clone(),
            values: words.iter().map(|word| word.to_vec()).collect(),
            source: Source::File,
            label,
        })
    }

    /// Reads a line of an ACL file. As in Redis, quotes have no meaning there, and so may be part
    /// of a password.
    pub(super) fn from_acl_line(line: &ConfigLine) -> Self {
        let words = line.value.split(u8::is_ascii_whitespace);
        Self {
            name: line.name.clone(),
            values: words.filter(|it| !it.is_empty()).map(Vec::from).collect(),
            source: Source::File,
            label: format!("{}: {}", line.place, line.name),
        }
    }

    pub(super) fn from_argument(name: String, values: Vec<OsString>) -> Self {
        Self {
            label: format!("--{name}"),
            name,
            values: values.into_iter().map(OsString::into_vec).collect(),
            source: Source::CommandLine,
        }
    }

    /// Returns the only value as a path.
    pub(super) fn path(&self) -> Result<PathBuf, String> {
        match &self.values[..] {
            [path] => Ok(OsString::from_vec(path.clone()).into()),
            _ => Err(self.error("expected one path; quote it if it has spaces")),
        }
    }

    /// Fails if a needless directive has swallowed other words, such as a password or a file.
    pub(super) fn check_count(&self) -> Result<(), String> {
        let is_valid = match &self.name[..] {
            "save" => self
                .text()
                .split_whitespace()
                .all(|it| it.parse::<u64>().is_ok()),
            name => self.values.len() == 1 || LISTS.contains(&name),
        };
        let advice = "wrong number of values; a configuration file must come before all options";
        is_valid.then_some(()).ok_or_else(|| self.error(advice))
    }

    pub(super) fn error(&self, why: impl Display) -> String {
        format!("{}: {why}", self.label)
    }

    /// Returns all values, separated by spaces.
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.values.join(&b' ')).into_owned()
    }

    /// Returns what `choices` pair with the value, ignoring case.
    pub(super) fn choose<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, String> {
        let text = self.text();
        let chosen = choices
            .iter()
            .find(|(name, _)| text.eq_ignore_ascii_case(name));
        chosen.map(|&(_, choice)| choice).ok_or_else(|| {
            let names = Vec::from_iter(choices.iter().map(|&(name, _)| name));
            self.error(format!("expected one of {}", names.join(", ")))
        })
    }

    pub(super) fn number(&self) -> Result<u64, String> {
        resp_server::parse_size(&self.text()).map_err(|_| self.error("expected a number"))
    }
}

/// The directives of the files in their order, and then those of the command line.
pub(super) struct Directives(Vec<Directive>);

impl Directives {
    pub(super) fn new(all: Vec<Directive>) -> Self {
        Self(all)
    }

    pub(super) fn all(&self) -> &[Directive] {
        &self.0
    }

    /// Returns all occurrences of the directive `name`.
    pub(super) fn each(&self, name: &str) -> impl Iterator<Item = &Directive> {
        self.0.iter().filter(move |it| it.name == name)
    }

    /// Returns the last directive `name`.
    pub(super) fn last(&self, name: &str) -> Option<&Directive> {
        self.0.iter().rfind(|it| it.name == name)
    }

    /// Returns true unless a later directive has the same name.
    pub(super) fn is_last(&self, directive: &Directive) -> bool {
        let last = self.last(&directive.name);
        last.is_some_and(|last| std::ptr::eq(last, directive))
    }

    /// Returns the last directive `name`, unless it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&Directive> {
        self.last(name).filter(|it| !it.text().is_empty())
    }

    /// Returns the source of the directive that [`Directives::get`] returns.
    pub(super) fn source(&self, name: &str) -> Source {
        self.get(name).map_or(Source::Default, |it| it.source)
    }
}
