//! The configuration file of a server. As in `redis.conf`, each line has the name of an option and
//! its value, and `include FILE` inserts another file. The command line and the environment take
//! precedence.

use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};

const ID: &str = "configuration-file";
const MAX_INCLUDE_DEPTH: usize = 16;

/// The last file from which this process has read its options, apart from included ones.
static PATH: OnceLock<PathBuf> = OnceLock::new();

/// A line of a configuration file. It has no `Debug`, because it may contain a password.
pub struct ConfigLine {
    /// The first word, in lower case.
    pub name: String,
    /// The rest of the line, with its quotes.
    pub value: String,
    /// The file and the number of the line, for error messages.
    pub place: String,
}

impl ConfigLine {
    fn error(&self, why: impl Display) -> String {
        format!("{}: {why}", self.place)
    }

    /// Returns the value of `name value` or `name = "value"`.
    fn single_value(&self) -> Result<&str, String> {
        let value = self.value.trim_start_matches([' ', '\t', '=']);
        let unquoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        if unquoted.is_none() && value.contains(char::is_whitespace) {
            return Err(self.error(
                "expected one value: quote a value with spaces, and give comments their own lines",
            ));
        }
        Ok(unquoted.unwrap_or(value))
    }
}

/// Returns the absolute path of this process's configuration file; empty if it has none.
#[must_use]
pub fn config_path() -> PathBuf {
    PATH.get().cloned().unwrap_or_default()
}

/// Returns the option `--config FILE`. [`parse`](crate::parse) reads the file if a command has it.
#[must_use]
pub fn config_option() -> Arg {
    Arg::new(ID)
        .long("config")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("File with further options, one per line, as in `max-memory 1gb`")
}

pub(crate) fn is_supported(command: &Command) -> bool {
    command.get_arguments().any(|option| option.get_id() == ID)
}

/// Returns the arguments that `files` and the file of `--config` add to `given`. Skips the lines
/// for which `keeps` returns false.
pub(crate) fn arguments(
    command: &Command,
    given: &[OsString],
    files: &[PathBuf],
    keeps: impl FnMut(&ConfigLine) -> bool,
) -> Result<Vec<OsString>, String> {
    if !is_supported(command) && !command.get_subcommands().any(is_supported) {
        return Ok(Vec::new());
    }

    // Required options may be in the file. The caller reports all other errors.
    let mut lenient = command.clone().ignore_errors(true);
    let Ok(matches) = lenient.try_get_matches_from_mut(given) else {
        return Ok(Vec::new());
    };
    let inner = matches
        .subcommand()
        .and_then(|(name, matches)| Some((lenient.find_subcommand(name)?, matches)));
    let (command, matches) = inner.unwrap_or((&lenient, &matches));

    let config = matches.try_get_one::<PathBuf>(ID).ok().flatten();
    let mut lines = Vec::new();
    for path in files.iter().chain(config) {
        read(path, MAX_INCLUDE_DEPTH, &mut lines)?;
    }
    if let Some(path) = config.or(files.last()) {
        PATH.get_or_init(|| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
    }

    lines.retain(keeps);
    to_arguments(&lines, command, matches)
}

/// Appends the lines of a file to `lines`, and follows `include` for `depth` levels.
fn read(path: &Path, depth: usize, lines: &mut Vec<ConfigLine>) -> Result<(), String> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        let path = path.display();
        format!("cannot read the configuration file {path}: {error}")
    })?;

    for (line, number) in text.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        let (name, rest) = line.split_once([' ', '\t', '=']).unwrap_or((line, ""));
        let line = ConfigLine {
            name: name.to_ascii_lowercase(),
            value: rest.trim_start().to_owned(),
            place: format!("{}, line {number}", path.display()),
        };

        match (&line.name[..], depth) {
            ("include", 0) => return Err(line.error("the files include each other")),
            ("include", _) => read(line.single_value()?.as_ref(), depth - 1, lines)?,
            _ => lines.push(line),
        }
    }
    Ok(())
}

/// Converts lines to arguments. Unless an option can be repeated, its last line counts.
fn to_arguments(
    lines: &[ConfigLine],
    command: &Command,
    given: &ArgMatches,
) -> Result<Vec<OsString>, String> {
    let mut added: Vec<(&Arg, Option<String>)> = Vec::new();
    for line in lines {
        // Do not print the line: it may be a password.
        let option = find_option(command, &line.name).ok_or_else(|| {
            line.error(
                "unknown option: use the names that --help shows, without the leading dashes",
            )
        })?;
        let argument = argument(line, option)?;

        // The command line and the environment take precedence.
        if given.value_source(option.get_id().as_str()) > Some(ValueSource::DefaultValue) {
            continue;
        }
        if !matches!(option.get_action(), ArgAction::Append) {
            added.retain(|(earlier, _)| earlier.get_id() != option.get_id());
        }
        added.push((option, argument));
    }

    let arguments = added.into_iter().filter_map(|(_, argument)| argument);
    Ok(arguments.map(OsString::from).collect())
}

fn find_option<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let has_name = |option: &&Arg| {
        let aliases = option.get_all_aliases().unwrap_or_default();
        option.get_long() == Some(name) || aliases.contains(&name)
    };
    let is_setting = !matches!(name, "config" | "help" | "version");
    command
        .get_arguments()
        .find(has_name)
        .filter(|_| is_setting)
}

/// Converts a line to an argument; `None` for a flag that is off.
fn argument(line: &ConfigLine, option: &Arg) -> Result<Option<String>, String> {
    let name = &line.name;
    match line.single_value()? {
        value if option.get_action().takes_values() => Ok(Some(format!("--{name}={value}"))),
        "" | "yes" | "true" => Ok(Some(format!("--{name}"))),
        "no" | "false" => Ok(None),
        _ => Err(line.error(format!("expected `{name} yes` or `{name} no`"))),
    }
}
