//! The cluster's secret token, and a function that writes a file that only its owner can read.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use command_line::secrets::{Secret, SecretError};

/// Minimum length of a new token. A program on a node's port can test guesses without asking the
/// node, so only a long random token is safe.
pub(crate) const MIN_TOKEN_CHARS: usize = 32;
/// A shell command that creates a token.
pub(crate) const CREATE_TOKEN: &str = "(umask 077; openssl rand -hex 24 > token)";

/// An error in a token file.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read, or other users can read it.
    #[error("the token file cannot be used: {0}")]
    File(#[from] SecretError),
    /// The token contains spaces, control characters or non-ASCII characters.
    #[error(
        "the token in the first line of {} may contain only ASCII letters, digits and punctuation, without spaces",
        .0.display()
    )]
    Unusable(PathBuf),
}

/// The cluster's token. A client that knows it can change the cluster, so it is never printed.
#[derive(Clone, Debug)]
pub struct Token(Secret);

impl Token {
    /// Reads the first line of `path`, which must be accessible to its owner only.
    ///
    /// # Errors
    /// [`TokenError`].
    pub fn read(path: &Path) -> Result<Self, TokenError> {
        let secret = Secret::read(path)?;
        if secret.as_bytes().iter().all(u8::is_ascii_graphic) {
            Ok(Self(secret))
        } else {
            Err(TokenError::Unusable(path.to_owned()))
        }
    }

    /// Creates a token from a random number.
    pub(crate) fn of(number: u128) -> Self {
        let text = format!("{number:032x}");
        Self(Secret::new(text.as_bytes()).expect("a secret may have 32 digits"))
    }

    /// Returns whether the token is too short to be safe.
    pub(crate) fn is_short(&self) -> bool {
        self.0.as_bytes().len() < MIN_TOKEN_CHARS
    }

    /// Returns the token as text.
    pub(crate) fn as_str(&self) -> &str {
        std::str::from_utf8(self.0.as_bytes()).expect("a token contains only ASCII characters")
    }

    /// Compares a received token with this one, in constant time.
    pub(crate) fn matches(&self, given: impl AsRef<[u8]>) -> bool {
        self.0.matches(given.as_ref())
    }
}

/// Returns a number from the operating system's random source; never 0.
///
/// # Errors
/// The operating system gives no random numbers.
pub(crate) fn random() -> io::Result<u128> {
    let mut bytes = [0; 16];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u128::from_be_bytes(bytes).max(1))
}

/// Writes a file that only its owner can read. After a crash, the file has either the old or the
/// new content.
///
/// # Errors
/// I/O errors.
pub(crate) fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;

    fs::rename(&temporary, path)?;
    fs::File::open(path.parent().unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn read(text: &str, mode: u32) -> Result<Token, TokenError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), text).unwrap();
        fs::set_permissions(file.path(), fs::Permissions::from_mode(mode)).unwrap();
        Token::read(file.path())
    }

    #[test]
    fn invalid_or_publicly_readable_token_file_is_refused() {
        for text in ["two words", "trailing ", "\u{e9}"] {
            let refused = read(text, 0o600);
            assert!(matches!(refused, Err(TokenError::Unusable(_))), "{text:?}");
        }
        let endless = "x".repeat(command_line::secrets::MAX_BYTES + 1);
        for (text, mode) in [("s3cret", 0o644), ("", 0o600), (&endless[..], 0o600)] {
            let refused = read(text, mode);
            assert!(matches!(refused, Err(TokenError::File(_))), "{text:?}");
        }
    }

    #[test]
    fn token_file_can_be_replaced_and_only_its_owner_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("TOKEN");
        for text in ["one\n", "two\n"] {
            write_private(&path, text).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
            let mode = fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
