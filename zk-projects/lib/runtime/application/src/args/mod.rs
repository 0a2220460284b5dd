//! The command-line arguments that all applications share.

mod account;
mod node;
mod setting;

use std::ffi::OsStr;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Once;

use alloy_primitives::Address;
use clap::Args;
use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use rustix::fs::Mode;
use zk_program::CheckedKeyCache;

pub use account::AccountArgs;
pub(crate) use account::DEFAULT_SENDER;
pub use node::NodeArgs;
use node::TransactionArgs;

use crate::{Profile, ProfileReader, Report, Result};

const DEFAULT_DIRECTORY: &str = "zk-profile";

/// The user's directory, node and account.
#[derive(Debug, Clone, Args)]
pub struct ProfileArgs {
    /// Your private directory with deployments, keys and data. It remembers its node; without
    /// one, it has a built-in chain
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    #[command(flatten)]
    pub(crate) transaction: TransactionArgs,
    #[command(flatten)]
    pub(crate) account: AccountArgs,
    #[arg(skip)]
    pub(crate) is_anonymous: bool,
}

impl ProfileArgs {
    /// If a node is given, replaces the default directory by one in `parent` for the node's chain.
    /// The same command then works with one chain after another.
    ///
    /// # Errors
    ///
    /// If the node cannot be reached, or is on the wrong chain.
    pub fn with_default_per_node(&self, parent: &str) -> Result<Self> {
        let mut arguments = self.clone();
        if self.dir == Path::new(DEFAULT_DIRECTORY) && self.node.url()?.is_some() {
            let node = self.node.connect()?;
            let mut name = node.network().0.to_string();
            // Local chains share their id.
            if node.network().is_local() {
                name += &format!("-{}", alloy_primitives::hex::encode(&node.genesis()[..4]));
            }

            arguments.dir = Path::new(parent).join(name);
        }
        Ok(arguments)
    }

    /// Returns the same options for a command that the node must not link to earlier ones. It does
    /// not ask about the directory's transactions, or show how far it has read the events.
    #[must_use]
    pub fn anonymous(&self) -> Self {
        Self {
            is_anonymous: true,
            ..self.clone()
        }
    }

    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self {
            dir: directory.to_owned(),
            node: NodeArgs::default(),
            transaction: TransactionArgs::default(),
            account: AccountArgs::default(),
            is_anonymous: false,
        }
    }

    /// Opens the profile for one step of a program that keeps running. Other commands wait until
    /// the profile is dropped. The keystore is decrypted only once for all steps. From now on, the
    /// process creates only files that other users cannot access.
    ///
    /// # Errors
    ///
    /// If the profile cannot be opened.
    pub fn open(&self) -> Result<Profile> {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        let profile = Profile::with_arguments(self, checked_keys())?;
        if profile.is_built_in() && crate::is_ahead(&profile.latest()?, crate::now()) {
            static WARNING: Once = Once::new();
            let text = "WARNING: the chain's time is ahead of this machine's clock. It stands still until the clock catches up, so deadlines on the chain do not pass.";
            WARNING.call_once(|| command_line::print_to_stderr(text));
        }

        Ok(profile)
    }

    /// Opens the profile, and runs `command` on it. An error after [`Profile::submit`] has the kind
    /// [`crate::ErrorKind::TookEffect`].
    ///
    /// # Errors
    ///
    /// If the profile cannot be opened, or `command` fails.
    pub fn run(&self, command: impl FnOnce(&mut Profile) -> Result<Report>) -> Result<Report> {
        self.open()?.run(command)
    }

    /// Returns a reader of the profile, which does not lock the directory.
    ///
    /// # Errors
    ///
    /// If the directory has no chain, or another user could change it.
    pub fn reader(&self) -> Result<ProfileReader> {
        ProfileReader::open(self)
    }
}

/// Returns the cache of checked keys in the user's cache directory. Returns a disabled cache if
/// there is no such directory, or if another user could change it.
#[must_use]
pub fn checked_keys() -> CheckedKeyCache {
    let in_home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.filter(|path| path.is_absolute()).or_else(in_home);

    let folder = cache.map(|cache| cache.join("zk-prove/checked-keys"));
    match folder.filter(|folder| crate::create_private_directory(folder).is_ok()) {
        Some(folder) => CheckedKeyCache::in_directory(folder),
        None => CheckedKeyCache::disabled(),
    }
}

/// A `value_parser` for clap whose errors do not repeat the value. Use it for values that the user
/// hides in environment variables.
#[derive(Debug, Clone, Copy)]
pub struct Unechoed<F>(pub F);

impl<F, T, E> TypedValueParser for Unechoed<F>
where
    F: Fn(&str) -> std::result::Result<T, E> + Clone + Send + Sync + 'static,
    T: Clone + Send + Sync,
    E: Display,
{
    type Value = T;

    fn parse_ref(
        &self,
        command: &clap::Command,
        argument: Option<&clap::Arg>,
        value: &OsStr,
    ) -> std::result::Result<T, clap::Error> {
        self.0(&value.to_string_lossy()).map_err(|error| {
            let name = argument.map_or_default(ToString::to_string);
            let message = format!("invalid value for '{name}': {error}\n");
            clap::Error::raw(ErrorKind::ValueValidation, message).with_cmd(command)
        })
    }
}

/// Parses the address of an account, for clap's `value_parser`. Capital letters are a checksum
/// ([EIP-55](https://eips.ethereum.org/EIPS/eip-55)), unless all letters have the same case.
///
/// # Errors
///
/// If the text is not `0x` and 40 hexadecimal digits, its checksum is wrong, or it is the address
/// of a precompile.
pub fn parse_address(text: &str) -> std::result::Result<Address, &'static str> {
    const FORM: &str = "expected 0x and 40 hexadecimal digits";
    let digits = text.strip_prefix("0x").ok_or(FORM)?;
    let address: Address = text.parse().map_err(|_| FORM)?;

    if let Ok(1..=0x11 | 0x100) = u64::from_str_radix(digits, 16) {
        return Err("this is the address of a precompile, where a payment would be lost");
    }

    let has_checksum = digits != digits.to_lowercase() && digits != digits.to_uppercase();
    if has_checksum && address.to_checksum(None) != text {
        Err(
            "the capital letters are not the address's checksum (EIP-55), so a digit is probably wrong: copy the address again",
        )
    } else {
        Ok(address)
    }
}

/// Parses a duration such as `90s`, `20m`, `12h` or `3d`, and returns it in seconds. For clap's
/// `value_parser`.
///
/// # Errors
///
/// If the text has another form, or the duration is 0 or longer than 2^32 seconds.
pub fn parse_duration(text: &str) -> std::result::Result<u32, &'static str> {
    let units = [("s", 1), ("m", 60), ("h", 3_600), ("d", 86_400)];
    let seconds = units.into_iter().find_map(|(unit, seconds)| {
        let count: u32 = text.strip_suffix(unit)?.parse().ok()?;
        count.checked_mul(seconds)
    });
    seconds
        .filter(|seconds| *seconds > 0)
        .ok_or("expected a positive number and a unit, such as 90s, 20m, 12h or 3d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_needs_a_positive_number_and_a_unit() {
        assert_eq!(parse_duration("20m"), Ok(1_200));
        assert_eq!(parse_duration("3d"), Ok(259_200));
        for text in ["20", "m", "0s", "-1s", "1.5h", "99999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn address_with_a_wrong_checksum_or_without_prefix_is_refused() {
        for (text, is_valid) in [
            ("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", true),
            ("0x5aaeb6053f3e94c9b9a09f33669435e7ef1beaed", true),
            ("0x5AAEB6053F3E94C9B9A09F33669435E7EF1BEAED", true),
            ("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAee", false),
            ("5aaeb6053f3e94c9b9a09f33669435e7ef1beaed", false),
            ("0x5aaeb6", false),
            ("0x0000000000000000000000000000000000000004", false),
        ] {
            assert_eq!(parse_address(text).is_ok(), is_valid, "{text}");
        }
    }
}
