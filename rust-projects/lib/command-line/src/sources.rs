//! Combines a program's command line, its environment and its configuration files, in this order of
//! precedence.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::exit;
use std::sync::OnceLock;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command, FromArgMatches, value_parser};
use clap_complete::Shell;

use crate::config_file::{ConfigLine, read_with_includes};
use crate::{COMPLETIONS, variable_name, with_common_options};

const ID: &str = "configuration-file";
/// Minimum Sørensen-Dice similarity of a name that is suggested for an unknown one.
const MIN_SIMILARITY: f64 = 0.6;
/// The same for a variable that counts as a slip.
const MIN_VARIABLE_SIMILARITY: f64 = 0.8;

/// Pairs of the servers' options in which the first one changes the effect of the second one. It
/// may do so only if its source has at least the same precedence.
const MODIFIERS: [(&str, &str); 3] = [
    ("port", "addr"),
    ("without-password", "password-file"),
    ("without-password", "client-tls-ca"),
];

/// The last file from which this process has read its options, apart from included ones.
static PATH: OnceLock<PathBuf> = OnceLock::new();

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

/// Returns true if `command` has a configuration file.
pub(crate) fn is_server(command: &Command) -> bool {
    command.get_arguments().any(|option| option.get_id() == ID)
}

/// The place where an option was set. A greater source takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The option was not set.
    Default,
    /// A configuration file.
    File,
    /// An environment variable.
    Environment,
    /// The command line.
    CommandLine,
}

/// The arguments of a program and the lines of its configuration files, before they are parsed.
pub struct Sources {
    command: Command,
    arguments: Vec<OsString>,
    /// The options of the server that the arguments start, with their sources apart from files.
    options: Vec<(Arg, Source)>,
    lines: Vec<ConfigLine>,
}

impl Sources {
    /// Reads the configuration `files`, and then that of `--config`. The first of the `arguments`
    /// is the program's name.
    ///
    /// # Errors
    /// A message for the user if a file cannot be read.
    pub fn read(
        command: Command,
        arguments: Vec<OsString>,
        files: &[PathBuf],
    ) -> Result<Self, String> {
        let mut sources = Self {
            command: with_common_options(command),
            arguments,
            options: Vec::new(),
            lines: Vec::new(),
        };
        if !is_server(&sources.command) && !sources.command.get_subcommands().any(is_server) {
            return Ok(sources);
        }

        // Required options may be in a file. `parse` reports all other errors.
        let mut lenient = sources.command.clone().ignore_errors(true);
        let Ok(matches) = lenient.try_get_matches_from_mut(&sources.arguments) else {
            return Ok(sources);
        };
        let inner = matches
            .subcommand()
            .and_then(|(name, matches)| Some((lenient.find_subcommand(name)?, matches)));
        let (command, matches) = inner.unwrap_or((&lenient, &matches));
        if !is_server(command) {
            return Ok(sources);
        }

        for option in command.get_arguments() {
            let source = match matches.value_source(option.get_id().as_str()) {
                Some(ValueSource::CommandLine) => Source::CommandLine,
                Some(ValueSource::EnvVariable) => Source::Environment,
                _ => Source::Default,
            };
            sources.options.push((option.clone(), source));
        }

        let config = matches.get_one::<PathBuf>(ID);
        for path in files.iter().chain(config) {
            sources.lines.extend(read_with_includes(path, 0)?);
        }
        if let Some(path) = config.or(files.last()) {
            PATH.get_or_init(|| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
        }
        Ok(sources)
    }

    /// Removes and returns the lines that the caller handles itself.
    pub fn take_lines(&mut self, is_wanted: impl Fn(&ConfigLine) -> bool) -> Vec<ConfigLine> {
        self.lines.extract_if(.., |line| is_wanted(line)).collect()
    }

    /// Returns the source with the highest precedence that sets the option `name`.
    #[must_use]
    pub fn source(&self, name: &str) -> Source {
        let Some((option, source)) = self.find(name) else {
            return Source::Default;
        };
        let is_in_file = self.lines.iter().any(|line| has_name(option, &line.name));
        (*source).max(if is_in_file {
            Source::File
        } else {
            Source::Default
        })
    }

    /// Returns a message for each line that has an unknown name or an invalid value, and for each
    /// misspelt variable about security.
    /// `other_names` may be suggested besides the options.
    #[must_use]
    pub fn errors(&self, other_names: &[&str]) -> Vec<String> {
        let check = |(position, line): (usize, &ConfigLine)| {
            let Some((option, _)) = self.find(&line.name) else {
                // A word without a value may be a password that has slipped to its own line.
                let name = (!line.value.is_empty()).then_some(&line.name[..]);
                return Some(format!(
                    "{}: {}",
                    line.place,
                    self.unknown("", name, other_names)
                ));
            };
            let argument = match argument(line, option) {
                Ok(argument) => argument.filter(|_| self.takes_effect(position))?,
                Err(message) => return Some(message),
            };
            let why = invalid_value(alone(option), [argument])?;
            Some(format!("{}: {why}", line.place))
        };
        let of_lines = self.lines.iter().enumerate().filter_map(check);
        let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        of_lines
            .chain(variables.filter_map(|name| self.variable_error(&name, other_names)))
            .collect()
    }

    /// Returns a message for an unknown variable that was probably meant to protect the server.
    /// Others pass, because Kubernetes and the user's scripts use the same prefix.
    fn variable_error(&self, variable: &str, other_names: &[&str]) -> Option<String> {
        let name = variable.strip_prefix(&variable_name(self.command.get_name()))?;
        let name = name.strip_prefix('_')?.replace('_', "-").to_lowercase();
        let protects = ["acl", "pass", "tls"]
            .iter()
            .any(|word| name.contains(word));
        let is_meant = |known: &str| strsim::sorensen_dice(&name, known) >= MIN_VARIABLE_SIMILARITY;
        let known = self.options.iter().flat_map(|(option, _)| names(option));

        let is_used = self
            .options
            .iter()
            .any(|(it, _)| it.get_env() == Some(variable.as_ref()));
        let is_slip = !is_used
            && protects
            && !name.contains("port")
            && known.chain(other_names.iter().copied()).any(is_meant);
        is_slip.then(|| format!("unknown variable {variable}; use the names that --help shows"))
    }

    /// Returns the message for the first invalid value on the command line, if there is one.
    #[must_use]
    pub fn invalid_argument(&self) -> Option<String> {
        invalid_value(self.command.clone(), self.arguments.clone())
    }

    /// Returns the message for an unknown option, with `dashes` before each name. It omits a `name`
    /// that may contain a password.
    #[must_use]
    pub fn unknown(&self, dashes: &str, name: Option<&str>, other_names: &[&str]) -> String {
        const ADVICE: &str = "use the names that --help shows";
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let Some(name) = name.filter(|name| name.bytes().all(is_plain)) else {
            return format!("unknown option; {ADVICE}");
        };

        // This measure ignores the order of words, which is a common slip.
        let similarity = |known: &str| strsim::sorensen_dice(name, known);
        let known = self.options.iter().flat_map(|(option, _)| names(option));
        let closest = known
            .chain(other_names.iter().copied())
            .filter(|known| similarity(known) >= MIN_SIMILARITY)
            .max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
        match closest {
            Some(known) => {
                format!("unknown option `{dashes}{name}`; did you mean `{dashes}{known}`?")
            }
            None => format!("unknown option `{dashes}{name}`; {ADVICE}"),
        }
    }

    /// Parses the options. If they are invalid, or ask for help, the version or completions, prints
    /// the text and exits. The caller must have checked [`Sources::errors`].
    #[must_use]
    pub fn parse<A: FromArgMatches>(&self) -> A {
        let lines = self.lines.iter().enumerate();
        let from_files = lines
            .filter(|&(position, _)| self.takes_effect(position))
            .filter_map(|(_, line)| argument(line, &self.find(&line.name)?.0).ok()?);
        let arguments = self.arguments.iter().cloned().chain(from_files);

        let mut command = self.without_overridden_variables(self.command.clone());
        let matches = command
            .try_get_matches_from_mut(arguments)
            .unwrap_or_else(|error| error.exit());
        if let Some((COMPLETIONS, arguments)) = matches.subcommand()
            && let Some(shell) = arguments.get_one::<Shell>("shell")
        {
            let name = command.get_name().to_owned();
            clap_complete::generate(*shell, &mut command, name, &mut std::io::stdout());
            exit(0);
        }

        A::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
    }

    fn find(&self, name: &str) -> Option<&(Arg, Source)> {
        let is_setting = !matches!(name, "config" | "help" | "version");
        let mut options = self.options.iter().filter(|_| is_setting);
        options.find(|(option, _)| has_name(option, name))
    }

    /// Returns false if another source or a later line overrides the line at `position`.
    fn takes_effect(&self, position: usize) -> bool {
        let Some((option, Source::Default)) = self.find(&self.lines[position].name) else {
            return false;
        };
        let mut later = self.lines[position + 1..].iter();
        let can_repeat = matches!(option.get_action(), ArgAction::Append);
        !self.is_overridden_modifier(option)
            && (can_repeat || !later.any(|line| has_name(option, &line.name)))
    }

    fn is_overridden_modifier(&self, option: &Arg) -> bool {
        MODIFIERS.iter().any(|(modifier, modified)| {
            has_name(option, modifier)
                && self.source(modifier) != Source::Default
                && self.source(modifier) < self.source(modified)
        })
    }

    fn without_overridden_variables(&self, command: Command) -> Command {
        command
            .mut_args(|option| match self.is_overridden_modifier(&option) {
                true => option.env(None),
                false => option,
            })
            .mut_subcommands(|command| self.without_overridden_variables(command))
    }
}

fn names(option: &Arg) -> impl Iterator<Item = &str> {
    let aliases = option.get_all_aliases().unwrap_or_default();
    option.get_long().into_iter().chain(aliases)
}

/// Returns true if `name` is the long name of `option`, or one of its aliases.
#[must_use]
pub fn has_name(option: &Arg, name: &str) -> bool {
    names(option).any(|known| known == name)
}

/// Converts a line to an argument; `None` for a flag that is off.
fn argument(line: &ConfigLine, option: &Arg) -> Result<Option<OsString>, String> {
    let mut argument = OsString::from(format!("--{}", option.get_long().unwrap_or_default()));
    let value = line.single_value()?;
    if option.get_action().takes_values() {
        argument.extend(["=".as_ref(), value]);
        return Ok(Some(argument));
    }

    match value.to_ascii_lowercase().as_encoded_bytes() {
        b"" | b"yes" | b"true" => Ok(Some(argument)),
        b"no" | b"false" => Ok(None),
        _ => Err(line.error("expected `yes` or `no`")),
    }
}

/// Returns a command that has only `option`, without its relations to other options.
fn alone(option: &Arg) -> Command {
    let copy = Arg::new(option.get_id().clone())
        .long(option.get_long().unwrap_or_default().to_owned())
        .action(option.get_action().clone())
        .value_parser(option.get_value_parser().clone())
        .value_delimiter(option.get_value_delimiter())
        .value_names(option.get_value_names().unwrap_or_default())
        .ignore_case(option.is_ignore_case_set());
    Command::new("option").no_binary_name(true).arg(copy)
}

/// Returns the message, as one line, if `command` rejects a value among the `arguments`.
fn invalid_value(
    command: Command,
    arguments: impl IntoIterator<Item = OsString>,
) -> Option<String> {
    let error = command.try_get_matches_from(arguments).err()?;
    let text = error.to_string();
    let paragraph = text.strip_prefix("error: ")?.split("\n\n").next()?;
    matches!(
        error.kind(),
        ErrorKind::InvalidValue | ErrorKind::ValueValidation
    )
    .then(|| Vec::from_iter(paragraph.lines().map(str::trim)).join(" "))
}
