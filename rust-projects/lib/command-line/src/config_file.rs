//! The configuration file of a server. As in `redis.conf`, each line has the name of an option and
//! its value. The command line and the environment take precedence.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::OnceLock;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, value_parser};

const ID: &str = "configuration-file";

/// The file from which this process has read its options.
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

pub(crate) fn is_supported(command: &Command) -> bool {
    command.get_arguments().any(|option| option.get_id() == ID)
}

/// Returns the arguments that the configuration file adds to `given`.
pub(crate) fn arguments(command: &Command, given: &[OsString]) -> Result<Vec<OsString>, String> {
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
    let Ok(Some(path)) = matches.try_get_one::<PathBuf>(ID) else {
        return Ok(Vec::new());
    };

    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("--config: cannot read {}: {error}", path.display()))?;
    PATH.get_or_init(|| std::path::absolute(path).unwrap_or_else(|_| path.clone()));

    let mut added = Vec::new();
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let argument = argument(line, command, matches)
            .map_err(|why| format!("{}, line {number}: {why}", path.display()))?;
        added.extend(argument);
    }
    Ok(added)
}

/// Converts a line to an argument; `None` if the line has no effect.
fn argument(line: &str, command: &Command, given: &ArgMatches) -> Result<Option<OsString>, String> {
    let (name, value) = split(line)?;
    let has_name = |option: &&Arg| {
        option.get_long() == Some(name)
            || option
                .get_all_aliases()
                .is_some_and(|all| all.contains(&name))
    };
    let is_setting = !matches!(name, "config" | "help" | "version");
    let Some(option) = command
        .get_arguments()
        .find(has_name)
        .filter(|_| is_setting)
    else {
        // Do not print the line: it may be a password.
        return Err(
            "unknown option: use the names that --help shows, without the leading dashes"
                .to_owned(),
        );
    };

    // The command line and the environment take precedence.
    if given.value_source(option.get_id().as_str()) > Some(ValueSource::DefaultValue) {
        return Ok(None);
    }
    match value {
        _ if option.get_action().takes_values() => Ok(Some(format!("--{name}={value}").into())),
        "" | "yes" | "true" => Ok(Some(format!("--{name}").into())),
        "no" | "false" => Ok(None),
        _ => Err(format!("expected `{name} yes` or `{name} no`")),
    }
}

/// Splits `name value` or `name = "value"`.
fn split(line: &str) -> Result<(&str, &str), &'static str> {
    let (name, rest) = line.split_once([' ', '\t', '=']).unwrap_or((line, ""));
    let value = rest.trim_start_matches([' ', '\t', '=']);
    let unquoted = ['"', '\'']
        .into_iter()
        .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    if unquoted.is_none() && value.contains(char::is_whitespace) {
        return Err(
            "expected one value: quote a value with spaces, and give comments their own lines",
        );
    }
    Ok((name, unquoted.unwrap_or(value)))
}
