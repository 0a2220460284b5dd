//! A cache of keys whose points were checked to be in the subgroup.
//!
//! The check takes long for a large key, and always has the same result for the same points. So
//! the digest of the points that passed the check is stored in a directory of the user, as the name
//! of an empty file.
//!
//! The result is not stored beside the key, because an attacker who distributes a bad key could
//! distribute the result with it. An attacker who can write into the user's directory could also
//! replace the program.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use proof::files::zkey::KeyFile;
use proof::key::ReadError;

/// The digests of the keys whose points were checked.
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

    /// Checks that the points of a key are in the subgroup, unless they were checked before.
    ///
    /// # Errors
    ///
    /// [`ReadError`] for the first invalid point.
    pub fn check_subgroup(&self, key: &KeyFile<'_>) -> Result<(), ReadError> {
        let Some(folder) = &self.folder else {
            return key.check_subgroup();
        };

        let entry = folder.join(key.subgroup_digest().to_string());
        if !entry.is_file() {
            key.check_subgroup()?;
            // An error only means that the points are checked again.
            let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
            let _ = made.and_then(|()| File::create_new(entry));
        }
        Ok(())
    }
}
