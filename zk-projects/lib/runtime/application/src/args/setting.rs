//! Options that Foundry's environment variables can set too.

use std::ffi::OsStr;
use std::fmt::{self, Display};

use clap::builder::{TypedValueParser, ValueParserFactory};
use clap::parser::ValueSource;
use clap::{Arg, Command};

use crate::{Error, Result};

/// The value of an option or of its variable. It is parsed only when it is needed, so that a
/// variable which was exported for Foundry cannot break a command on the built-in chain.
#[derive(Clone)]
pub(super) struct Setting {
    pub(super) text: String,
    /// The option or variable, such as `--rpc-url` or `ETH_RPC_URL`.
    pub(super) source: String,
}

impl Setting {
    /// Returns whether the value is from the command line.
    pub(super) fn is_explicit(&self) -> bool {
        self.source.starts_with("--")
    }

    /// Returns false for an empty variable, which counts as unset.
    pub(super) fn is_set(&self) -> bool {
        self.is_explicit() || !self.text.is_empty()
    }
}

/// Parses a setting. The error does not repeat the value, which may contain a secret.
pub(super) fn parse<T, E: Display>(
    setting: Option<&Setting>,
    parser: impl FnOnce(&str) -> std::result::Result<T, E>,
) -> Result<Option<T>> {
    let Some(Setting { text, source }) = setting.filter(|setting| setting.is_set()) else {
        return Ok(None);
    };

    let invalid = |error| Error::new(format_args!("invalid value for {source}: {error}"));
    parser(text).map(Some).map_err(invalid)
}

impl fmt::Debug for Setting {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.source)
    }
}

#[derive(Clone)]
pub(super) struct Parser;

impl ValueParserFactory for Setting {
    type Parser = Parser;

    fn value_parser() -> Parser {
        Parser
    }
}

impl TypedValueParser for Parser {
    type Value = Setting;

    fn parse_ref(
        &self,
        _: &Command,
        option: Option<&Arg>,
        value: &OsStr,
    ) -> clap::error::Result<Setting> {
        Ok(Setting {
            text: value.to_string_lossy().into(),
            source: format!("--{}", option.and_then(Arg::get_long).unwrap_or_default()),
        })
    }

    /// Like `parse_ref`, but clap also says whether the value is from a variable.
    fn parse_ref_(
        &self,
        command: &Command,
        option: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> clap::error::Result<Setting> {
        let mut setting = self.parse_ref(command, option, value)?;
        if let (ValueSource::EnvVariable, Some(name)) = (source, option.and_then(Arg::get_env)) {
            setting.source = name.to_string_lossy().into();
        }
        Ok(setting)
    }
}
