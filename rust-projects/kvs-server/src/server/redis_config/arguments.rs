//! Divides a command line into files, our own options, and directives of Redis.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;

use clap::CommandFactory;

use super::directive::Directive;
use super::table::{PASSWORDS, treatment};
use crate::server::Args;

/// Returns the position of the first argument after which a password may follow.
pub fn first_secret(arguments: &[OsString]) -> Option<usize> {
    // One argument may hold several directives.
    arguments.iter().position(|argument| {
        let text = argument.to_string_lossy().to_ascii_lowercase();
        let mut names = PASSWORDS.iter().chain(&["user"]);
        text.starts_with("--") && names.any(|name| text.contains(name))
    })
}

/// A command line, divided into its kinds of arguments.
#[derive(Default)]
pub(super) struct CommandLine {
    /// The configuration files before the first option, and those of `--include`.
    pub(super) files: Vec<PathBuf>,
    /// The program's name, and the arguments for [`Args`].
    pub(super) options: Vec<OsString>,
    pub(super) directives: Vec<Directive>,
    /// The names that are neither options nor directives, without their dashes.
    pub(super) unknown: Vec<String>,
}

impl CommandLine {
    pub(super) fn split(arguments: Vec<OsString>) -> Self {
        let mut line = Self::default();
        let mut arguments = VecDeque::from(arguments);
        line.options.extend(arguments.pop_front());

        let is_file = |word: &OsString| !is_option(word) && word != "completions" && word != "help";
        while let Some(file) = arguments.pop_front_if(|word| is_file(word)) {
            line.files.push(file.into());
        }

        let mut command = Args::command();
        command.build();
        let is_ours = |name: &str| {
            let mut options = command.get_arguments();
            options.any(|option| command_line::has_name(option, name))
        };

        while let Some(argument) = arguments.pop_front() {
            if let Some(words) = joined_words(&argument) {
                words
                    .into_iter()
                    .rev()
                    .for_each(|word| arguments.push_front(word));
                continue;
            }

            match long_option(&argument) {
                None => line.options.push(argument),
                Some((name, value)) if is_ours(&name) => {
                    let mut option = OsString::from(format!("--{name}"));
                    option.extend(value.into_iter().flat_map(|value| ["=".as_ref(), value]));
                    line.options.push(option);
                }
                Some((name, value)) => {
                    let values = take_values(&name, value, &mut arguments);
                    if name == "include" && values.len() == 1 {
                        line.files.extend(values.into_iter().map(PathBuf::from));
                    } else if treatment(&name).is_some() {
                        line.directives.push(Directive::from_argument(name, values));
                    } else {
                        line.unknown.push(name);
                    }
                }
            }
        }
        line
    }
}

/// Returns the name in lower case and the value of `--name` or `--name=value`; `None` for any other
/// argument.
fn long_option(argument: &OsStr) -> Option<(String, Option<&OsStr>)> {
    let option = argument.as_bytes().strip_prefix(b"--")?;
    let mut parts = option.splitn(2, |&byte| byte == b'=');
    let name = String::from_utf8_lossy(parts.next()?).to_ascii_lowercase();
    Some((name, parts.next().map(OsStr::from_bytes)))
}

/// Returns the values of the directive `name`: the one after `=`, and the following arguments.
fn take_values(name: &str, first: Option<&OsStr>, rest: &mut VecDeque<OsString>) -> Vec<OsString> {
    let mut values = Vec::from_iter(first.map(OsStr::to_owned));
    // A password may look like an option.
    if PASSWORDS.contains(&name) && values.is_empty() {
        values.extend(rest.pop_front());
    }

    // So does a rule such as `-flushall`.
    let is_value = |word: &mut OsString| match name {
        "user" => !word.as_bytes().starts_with(b"--"),
        _ => !is_option(word),
    };
    while let Some(value) = rest.pop_front_if(is_value) {
        values.push(value);
    }
    values
}

/// Returns true for `--name` and `-p`, but not for values such as `-1` and `-::1`.
fn is_option(word: &OsString) -> bool {
    matches!(
        word.as_encoded_bytes(),
        [b'-', b'-' | b'a'..=b'z' | b'A'..=b'Z', ..]
    )
}

/// Splits an argument such as `--save 60 1`, which Redis reads like a line of its file. Returns
/// `None` for any other argument.
fn joined_words(argument: &OsString) -> Option<Vec<OsString>> {
    let bytes = argument.as_encoded_bytes();
    let separator = bytes.iter().find(|byte| b" =".contains(byte));
    if !bytes.starts_with(b"--") || separator != Some(&b' ') {
        return None;
    }

    let words = resp::split_words(bytes)?;
    let words = words.iter().map(|word| OsString::from_vec(word.to_vec()));
    Some(words.collect())
}
