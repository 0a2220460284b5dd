//! A cache of the slow checks that keys have passed.
//!
//! These checks take as long as a proof, and always have the same result for the same data. So the
//! BLAKE3 digest of the data that passed a check is stored in a directory of the user, as the name
//! of an empty file. A release that makes a check stricter must change the digest's context string.
//!
//! The result is not stored beside the key, because an attacker who distributes a bad key could
//! distribute the result with it. An attacker who can write into the user's directory could also
//! replace the program.

use std::fmt::Display;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use proof::Curve;
use proof::files::zkey::KeyFile;
use proof::key::ReadError;

/// The digests of the keys that were checked.
#[derive(Debug, Clone, Default)]
pub struct CheckedKeyCache {
    folder: Option<PathBuf>,
}

impl CheckedKeyCache {
    /// Creates a cache that stays empty: each load checks the key again.
    #[must_use]
    pub fn disabled() -> Self {
        Self::default()
    }

    /// Creates a cache in `folder`. The directory is created when it is first needed, and only its
    /// owner has access. The caller must make sure that no other user can change the directory.
    #[must_use]
    pub fn in_directory(folder: PathBuf) -> Self {
        Self {
            folder: Some(folder),
        }
    }

    /// Checks the short sections of a key, and that its points are in the subgroup, unless they
    /// were checked before.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the key must not be used.
    pub fn check<E: Curve>(&self, key: &KeyFile<'_, E>) -> Result<(), ReadError> {
        let check = || {
            key.check_secrets()?;
            key.check_subgroup()
        };
        self.once(|| key.checks_digest(), check)?;
        key.assume_secrets_checked();
        Ok(())
    }

    /// Calls `check`, unless it has passed before for the data with this digest.
    pub(crate) fn once<D: Display, E>(
        &self,
        digest: impl FnOnce() -> D,
        check: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(folder) = &self.folder else {
            return check();
        };

        let entry = folder.join(digest().to_string());
        if !entry.is_file() {
            check()?;
            // An error only means that the data is checked again.
            let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
            let _ = made.and_then(|()| File::create_new(entry));
        }
        Ok(())
    }
}
