//! The command line and the configuration file of `redis-server`.
//!
//! Each directive in [`table`] is translated into options, logged as needless, or refused, and any
//! other name must be one of our options. As in Redis, the last occurrence of a directive counts.
//! If two settings conflict, the one with the higher [`Source`] wins. Directives such as
//! `port` and `dir` are merely other names for our options.

mod access;
mod arguments;
mod directive;
mod network;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::CommandFactory;
use command_line::{Source, Sources, list_errors};

use super::config::Args;
use arguments::CommandLine;
pub use arguments::first_secret;
use directive::{Directive, Directives};
use table::{TRANSLATED, Treatment, treatment};

/// The default port with a configuration file of Redis.
const REDIS_PORT: u16 = 6379;
const DATABASES: u64 = 16;

/// Parses the arguments of `kvs-server`, which may be those of `redis-server`. The first one is the
/// program's name. Exits like [`command_line::parse`] if only our own options are invalid.
///
/// # Errors
/// A message for the user that lists all unknown names, and all directives of Redis that are
/// invalid or cannot be honoured.
pub fn parse_args(arguments: Vec<OsString>) -> Result<Args, String> {
    let line = CommandLine::split(arguments);
    let mut sources = Sources::read(Args::command(), line.options, &line.files)?;
    let from_files = sources.take_lines(|line| treatment(&line.name).is_some());

    let translated = Vec::from_iter(TRANSLATED.split(' '));
    let mut errors = Errors(sources.errors(&translated));
    for name in &line.unknown {
        errors
            .0
            .push(sources.unknown("--", Some(name), &translated));
    }

    let from_files = from_files.iter().map(Directive::from_line);
    let from_files = from_files.filter_map(|directive| errors.take(directive));
    let directives = Directives::new(from_files.chain(line.directives).collect());

    // These steps need no options, so their errors are reported together with the unknown names.
    let notes = check(&directives, &mut errors);
    let access = access::Access::read(&directives, &mut errors);
    let tls_suites = network::tls_suites(&directives, &mut errors);
    let log_level = errors.take(log_level(&directives)).flatten();
    errors.take(check_databases(&directives));
    if !errors.0.is_empty() {
        errors.0.extend(sources.invalid_argument());
        return Err(list_errors(&errors.0));
    }

    let mut args: Args = sources.parse();
    args.notes = notes;
    args.clients.tls_suites = tls_suites;
    if let Some(level) = log_level
        && directives.source("loglevel") > sources.source("log-level")
    {
        level.clone_into(&mut args.log_level);
    }

    let default_port = (!line.files.is_empty()).then_some(REDIS_PORT);
    errors.take(network::apply(
        &directives,
        &sources,
        default_port,
        &mut args,
    ));
    errors.take(access.apply(&directives, &sources, &mut args));
    errors.take(set_max_value(
        &directives,
        sources.source("max-value-bytes"),
        &mut args,
    ));
    if errors.0.is_empty() {
        Ok(args)
    } else {
        Err(list_errors(&errors.0))
    }
}

/// The messages for all errors so far.
struct Errors(Vec<String>);

impl Errors {
    /// Returns the value of `result`, or records its error.
    fn take<T>(&mut self, result: Result<T, String>) -> Option<T> {
        result.map_err(|message| self.0.push(message)).ok()
    }
}

/// Refuses the directives that cannot be honoured. Returns a line of the log for each kind of
/// needless ones.
fn check(directives: &Directives, errors: &mut Errors) -> Vec<String> {
    let mut needless = BTreeMap::<_, Vec<_>>::new();
    for directive in directives.all() {
        let is_last = directives.is_last(directive);
        match treatment(&directive.name) {
            Some(Treatment::Needless(reason)) => {
                errors.take(directive.check_count());
                if is_last {
                    needless
                        .entry(reason)
                        .or_default()
                        .push(&directive.name[..]);
                }
            }
            Some(Treatment::Only(values, advice))
                if is_last && !values.contains(&&directive.text().to_ascii_lowercase()[..]) =>
            {
                let message = directive.error(format!("this is not supported: {advice}"));
                errors.0.push(message);
            }
            _ => {}
        }
    }

    let notes = needless.into_iter().map(|(reason, mut names)| {
        names.sort_unstable();
        let names = names.join(", ");
        format!("these directives of Redis are needless, because {reason}: {names}")
    });
    notes.collect()
}

fn log_level(directives: &Directives) -> Result<Option<&'static str>, String> {
    let choices = [
        ("debug", "debug"),
        ("verbose", "info"),
        ("notice", "info"),
        ("warning", "warn"),
        ("nothing", "off"),
    ];
    let level = directives.get("loglevel");
    level.map(|level| level.choose(&choices)).transpose()
}

fn check_databases(directives: &Directives) -> Result<(), String> {
    match directives.get("databases") {
        Some(count) if count.number()? > DATABASES => Err(count.error(format!(
            "the server has {DATABASES} databases: use prefixes for keys, or a second server"
        ))),
        _ => Ok(()),
    }
}

/// Applies `proto-max-bulk-len`. `option` is the source of `--max-value-bytes`.
fn set_max_value(directives: &Directives, option: Source, args: &mut Args) -> Result<(), String> {
    let limit = directives.get("proto-max-bulk-len");
    let Some(limit) = limit.filter(|limit| limit.source >= option) else {
        return Ok(());
    };

    let highest = if limit.source == option {
        args.max_value_bytes
    } else {
        super::config::MAX_VALUE_BYTES
    };
    args.max_value_bytes = limit.number()?;
    if !(1..=highest).contains(&args.max_value_bytes) {
        return Err(limit.error("expected a size up to --max-value-bytes, which is at most 512mb"));
    }
    Ok(())
}
