//! The identity of a data directory: its owner, and the version of the owner's format.
//!
//! The file `KEYPROOF` holds one line, `keyproof <owner> <format>`. It is written before the owner
//! writes any data. An engine refuses a directory that belongs to another owner, and its error
//! names that owner.

use std::path::Path;

use crate::file::FileSystem;
use crate::{EngineKind, Error, Owner, Result};

const FILE_NAME: &str = "KEYPROOF";
/// The format of an engine's directory after [`Identity::upgrade`]. Its digit differs from that of
/// format 1 in two bits, so one flipped bit is noticed.
pub(crate) const UPGRADED_FORMAT: u32 = 8;

/// Returns whether `dir` is the data directory of a `kvs-node`, or the directory of its state
/// machine. No other program may change these, because the node would then serve other values than
/// the rest of its cluster.
pub fn belongs_to_node(dir: &Path) -> bool {
    let is_of_node = |dir: &Path| {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        dir.join("NODE").is_file()
            || (name.starts_with("state") && dir.with_file_name("NODE").is_file())
    };
    is_of_node(dir) || dir.canonicalize().is_ok_and(|dir| is_of_node(&dir))
}

/// The content of a directory's identity file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The storage engine or Raft log to which the directory belongs.
    pub owner: Owner,
    /// The version of the owner's format.
    pub format: u32,
}

impl Identity {
    /// Reads the identity of `dir`; `None` when it has no identity file, as in a new directory.
    ///
    /// # Errors
    /// I/O errors; [`Error::Corrupt`] when the file does not parse.
    pub fn read(files: &dyn FileSystem, dir: &Path) -> Result<Option<Self>> {
        let path = Self::path(dir);
        if !files.exists(&path)? {
            return Ok(None);
        }

        let bytes = files.read(&path)?;
        // A crash between creation and sync can leave the file empty. No engine has written data at
        // that point.
        if bytes.is_empty() {
            return Ok(None);
        }

        match Self::parse(&String::from_utf8_lossy(&bytes)) {
            Some(identity) => Ok(Some(identity)),
            None => Err(Error::corrupt(
                &path,
                0,
                "expected `keyproof <owner> <format>`",
            )),
        }
    }

    /// Returns the engine that owns `dir`; `None` when the directory has no identity.
    ///
    /// # Errors
    /// As [`Identity::read`]; [`Error::NoEngine`] when the owner is not an engine.
    pub fn read_engine(files: &dyn FileSystem, dir: &Path) -> Result<Option<EngineKind>> {
        match Self::read(files, dir)?.map(|found| found.owner) {
            None => Ok(None),
            Some(Owner::Engine(engine)) => Ok(Some(engine)),
            Some(found) => Err(Error::NoEngine {
                dir: dir.to_owned(),
                found,
            }),
        }
    }

    /// Returns the engine to open `dir` with: `wanted` if given, else the owner of the data in
    /// `dir`, else [`EngineKind::Kvs`].
    ///
    /// # Errors
    /// [`Error::WrongEngine`] when the data belongs to another engine than `wanted`;
    /// [`Error::NoDirectory`] for an engine without one; otherwise as [`Identity::read_engine`].
    pub fn choose(
        files: &dyn FileSystem,
        dir: &Path,
        wanted: Option<EngineKind>,
    ) -> Result<EngineKind> {
        let found = Self::read_engine(files, dir)?;
        match (wanted, found) {
            (Some(engine @ (EngineKind::Memory | EngineKind::Tikv)), _) => {
                Err(Error::NoDirectory { engine })
            }
            (Some(wanted), Some(found)) if wanted != found => Err(Error::WrongEngine {
                dir: dir.to_owned(),
                found,
                wanted,
            }),
            (wanted, found) => Ok(wanted.or(found).unwrap_or(EngineKind::Kvs)),
        }
    }

    /// Claims `dir` for this identity: writes the identity file durably in a new directory, or
    /// checks the existing one.
    ///
    /// # Errors
    /// [`Error::WrongEngine`], [`Error::NoEngine`], [`Error::NotRaftLog`] or
    /// [`Error::UnknownFormat`] when the directory belongs to another owner or version; I/O errors.
    pub fn claim(self, files: &dyn FileSystem, dir: &Path) -> Result<()> {
        let is_engine = matches!(self.owner, Owner::Engine(_));
        let is_known = |format| format == self.format || (is_engine && format == UPGRADED_FORMAT);

        match Self::read(files, dir)? {
            Some(found) if found.owner != self.owner => Err(self.refuse(dir, found.owner)),
            Some(found) if !is_known(found.format) => Err(Error::UnknownFormat {
                dir: dir.to_owned(),
                owner: self.owner,
                found: found.format,
            }),
            Some(_) => Ok(()),
            None => self.record(files, dir),
        }
    }

    /// Marks the directory of an open engine as format 8, in which a missing list of segments
    /// counts as damage. For the engine `kvs`, call [`crate::kvs::LogEngine::list_segments`] first.
    ///
    /// # Errors
    /// As [`Identity::read`].
    pub fn upgrade(files: &dyn FileSystem, dir: &Path) -> Result<()> {
        let Some(mut identity) = Self::read(files, dir)? else {
            return Ok(());
        };

        let file = files.open(&Self::path(dir))?;
        if identity.format < UPGRADED_FORMAT {
            identity.format = UPGRADED_FORMAT;
            // At most one byte changes, so this is atomic. It also works on a full disk.
            file.write_all_at(identity.line().as_bytes(), 0)?;
        }
        file.sync_data()
    }

    /// Parses the result of [`Identity::line`].
    fn parse(line: &str) -> Option<Self> {
        let words = line.strip_prefix("keyproof ")?.strip_suffix('\n')?;
        let (owner, format) = words.split_once(' ')?;
        Some(Self {
            owner: Owner::named(owner)?,
            // Formats are numbered from 1.
            format: format.parse().ok().filter(|&format| format > 0)?,
        })
    }

    fn line(self) -> String {
        format!("keyproof {} {}\n", self.owner.name(), self.format)
    }

    fn refuse(self, dir: &Path, found: Owner) -> Error {
        let dir = dir.to_owned();
        match (self.owner, found) {
            (Owner::Engine(wanted), Owner::Engine(found)) => {
                Error::WrongEngine { dir, found, wanted }
            }
            (Owner::Engine(_) | Owner::Bitcask, found) => Error::NoEngine { dir, found },
            (Owner::RaftLog, found) => Error::NotRaftLog { dir, found },
        }
    }

    /// Writes the identity file, and replaces an existing one.
    ///
    /// # Errors
    /// The file cannot be written or synced.
    pub fn record(self, files: &dyn FileSystem, dir: &Path) -> Result<()> {
        files.write_durably(&Self::path(dir), self.line().as_bytes())
    }

    /// Returns the path of the identity file.
    pub fn path(dir: &Path) -> std::path::PathBuf {
        dir.join(FILE_NAME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::fault::FaultFs;

    #[test]
    fn engine_is_chosen_by_option_or_else_by_existing_data() {
        let files = FaultFs::new();
        let dir = Path::new("/data");
        let choose = |wanted| Identity::choose(&files, dir, wanted);
        assert_eq!(choose(None).unwrap(), EngineKind::Kvs);
        assert_eq!(choose(Some(EngineKind::Sled)).unwrap(), EngineKind::Sled);
        files.create_dir_all(dir).unwrap();
        let sled = Identity {
            owner: Owner::Engine(EngineKind::Sled),
            format: 1,
        };
        sled.claim(&files, dir).unwrap();
        for fits in [None, Some(EngineKind::Sled)] {
            assert_eq!(choose(fits).unwrap(), EngineKind::Sled);
        }
        let error = choose(Some(EngineKind::Kvs)).unwrap_err();
        assert!(matches!(error, Error::WrongEngine { .. }), "{error}");
    }

    #[test]
    fn tikv_is_never_the_engine_of_a_directory() {
        let files = FaultFs::new();
        let dir = Path::new("/data");
        let chosen = Identity::choose(&files, dir, Some(EngineKind::Tikv));
        assert!(matches!(chosen, Err(Error::NoDirectory { .. })));
        files.create_dir_all(dir).unwrap();
        let path = Identity::path(dir);
        files.write_durably(&path, b"keyproof tikv 1\n").unwrap();
        let read = Identity::read(&files, dir);
        assert!(matches!(read, Err(Error::Corrupt { .. })), "{read:?}");
    }
}
