//! A cache of keys whose points were checked to be in the subgroup.
//!
//! The check takes long for a large key, and always has the same result for the same file. So the
//! digest of each file that passed the check, or of its checked points, is stored in a directory of
//! the user, as the name of an empty file.
//!
//! The result is not stored beside the key, because an attacker who distributes a bad key could
//! distribute the result with it. An attacker who can write into the user's directory could also
//! replace the program.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use proof::digest::Digest;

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

    /// Returns whether the file with this digest was checked before.
    #[must_use]
    pub fn contains(&self, file: &Digest) -> bool {
        self.entry(file).is_some_and(|path| path.is_file())
    }

    /// Adds the digest of a file that was checked. Ignores errors: they only mean that the file is
    /// checked again.
    pub fn add(&self, file: &Digest) {
        let (Some(folder), Some(path)) = (&self.folder, self.entry(file)) else {
            return;
        };
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        let _remembered = made.and_then(|()| File::create_new(path));
    }

    fn entry(&self, file: &Digest) -> Option<PathBuf> {
        self.folder
            .as_ref()
            .map(|folder| folder.join(file.to_string()))
    }
}
