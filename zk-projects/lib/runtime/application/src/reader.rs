//! Reading a profile while other commands change it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use alloy_primitives::Address;
use program::{Circuit, KeyDirectory, Manifest};
use proof::circuit::R1csCircuit;
use proof::digest::Digest;
use proof::verify::Verifier;
use smart_contracts::evm::{Block, Evm};

use crate::profile::KEYS;
use crate::{Error, Result, created_from, files, now, verifier_name};

/// The inode, the length, and the time of the last change of a file.
type FileVersion = (u64, u64, i64, i64);

/// Access to the files of a profile without its lock, for servers. Commands replace each file
/// atomically, so a reader sees whole files.
///
/// A reader refuses a directory that was replaced after its start, because another user may have
/// created the new one.
#[derive(Debug, Clone)]
pub struct ProfileReader {
    directory: PathBuf,
    /// The directory whose owner was checked. While it is open, no new directory gets its inode.
    opened: Arc<File>,
    /// The last chain of [`Self::with_chain`], and the version of its file.
    cached: Arc<Mutex<Option<(FileVersion, Evm)>>>,
}

impl ProfileReader {
    pub(crate) fn new(directory: &Path) -> Result<Self> {
        Ok(Self {
            directory: directory.to_owned(),
            opened: Arc::new(File::open(directory).map_err(Error::file(directory))?),
            cached: Arc::default(),
        })
    }

    pub(crate) fn open(directory: &Path) -> Result<Self> {
        if !Evm::exists(directory) {
            return Err(Error::file(directory)(
                "the directory has no chain: pass the --dir of your earlier commands",
            ));
        }
        files::create_private_directory(directory)?;
        files::entry(directory, "chain.json")?;
        files::entry(directory, KEYS)?;
        Self::new(directory)
    }

    /// Checks that the path still leads to the directory with which this reader has started.
    ///
    /// # Errors
    ///
    /// If the directory was removed or replaced.
    pub fn check_directory(&self) -> Result<()> {
        let id = |found: fs::Metadata| (found.dev(), found.ino());
        let opened = self
            .opened
            .metadata()
            .map_err(Error::file(&self.directory))?;
        if self.directory.metadata().map(id).ok() == Some(id(opened)) {
            Ok(())
        } else {
            Err(Error::file(&self.directory)(
                "the directory was removed or replaced while this command was running: start the command again",
            ))
        }
    }

    /// Reads the current chain. Its next block has the current time.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    pub fn chain(&self) -> Result<Evm> {
        let loaded = Evm::load(&self.directory);
        // Check after reading, because the directory could be replaced between a check and the
        // read.
        self.check_directory()?;
        let mut chain = loaded?;
        chain.set_block(Block {
            number: chain.block().number + 1,
            timestamp: now().max(chain.block().timestamp),
        });
        Ok(chain)
    }

    /// Runs `work` on the current chain, as [`Self::chain`] returns it. Reads the chain again only
    /// if its file has changed.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read, or `work` fails.
    pub fn with_chain<T>(&self, work: impl FnOnce(&Evm) -> Result<T>) -> Result<T> {
        self.check_directory()?;
        let path = self.directory.join("chain.json");
        let file = path.metadata().map_err(Error::file(&path))?;
        let version = (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let current = cached.take().filter(|(known, _)| *known == version);
        let (_, chain) =
            cached.insert(current.map_or_else(|| self.chain().map(|chain| (version, chain)), Ok)?);
        chain.skip_time(now().saturating_sub(chain.block().timestamp));
        work(chain)
    }

    /// Reads a file that [`crate::Profile::write_file`] wrote.
    ///
    /// # Errors
    ///
    /// If the file cannot be read.
    pub fn file(&self, folder: &str, name: &str) -> Result<Vec<u8>> {
        let path = files::entry(&self.directory.join(folder), name)?;
        let read = fs::read(&path);
        self.check_directory()?;
        read.map_err(Error::file(&path))
    }

    /// Returns the path of the key directory `name`, which may not exist.
    #[must_use]
    pub fn keys_path(&self, name: &str) -> PathBuf {
        self.directory.join(KEYS).join(name)
    }

    /// Loads the verification key of the statement `S`.
    ///
    /// # Errors
    ///
    /// If the key is missing, damaged, or for another circuit.
    pub fn verifier<S: R1csCircuit>(&self) -> Result<Verifier> {
        let circuit = Circuit::from_statement::<S>()?;
        Ok(self.keys::<S>().load_verifier(Some(&circuit))?.0)
    }

    /// Returns the address of the verifier contract of the statement `S`, if that contract was
    /// created from this profile's key.
    ///
    /// # Errors
    ///
    /// As [`Self::verifier`].
    pub fn genuine_verifier<S: R1csCircuit>(&self, chain: &Evm) -> Result<Option<Address>> {
        let (verifier, manifest) = self.keys::<S>().load_verifier(None)?;
        let code = smart_contracts::verifier::creation_code(verifier.key(), manifest.origin)?;
        Ok(created_from(chain, &verifier_name::<S>(), &code, &[]))
    }

    /// Returns the content of the `.zkey` file of the statement `S`, and its SHA-256 digest.
    ///
    /// # Errors
    ///
    /// If the key is missing, damaged, or for another circuit.
    pub fn zkey<S: R1csCircuit>(&self) -> Result<(Vec<u8>, String)> {
        let manifest = self
            .keys::<S>()
            .load_manifest(Some(&Circuit::from_statement::<S>()?))?;
        Ok((self.read_zkey::<S>(&manifest)?, manifest.zkey.to_string()))
    }

    /// Reads the `.zkey` file of the statement `S`, and compares it with the digest in its
    /// manifest.
    pub(crate) fn read_zkey<S: R1csCircuit>(&self, manifest: &Manifest) -> Result<Vec<u8>> {
        let path = self.keys::<S>().zkey_path(S::NAME);
        let bytes = fs::read(&path).map_err(Error::file(&path))?;
        if Digest::of(&bytes) == manifest.zkey {
            Ok(bytes)
        } else {
            Err(Error::file(&path)(
                "the file is damaged: restore it from a backup",
            ))
        }
    }

    fn keys<S: R1csCircuit>(&self) -> KeyDirectory {
        KeyDirectory::new(self.keys_path(S::NAME))
    }
}

#[cfg(test)]
mod tests {
    use program::CheckedKeyCache;

    use super::*;
    use crate::Profile;

    #[test]
    fn directory_that_was_created_again_is_refused() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("profile");
        let create = || {
            let profile = Profile::open(&path, CheckedKeyCache::disabled(), None).unwrap();
            profile.write_file("folder", "file", b"content").unwrap();
            profile.reader()
        };
        let read = |reader: &ProfileReader| {
            [
                reader.chain().map(drop),
                reader.with_chain(|_| Ok(())),
                reader.file("folder", "file").map(drop),
            ]
        };
        let readers = [create(), ProfileReader::open(&path).unwrap()];
        create();
        assert!(readers.iter().flat_map(read).all(|outcome| outcome.is_ok()));
        fs::remove_dir_all(&path).unwrap();
        create();
        for outcome in readers.iter().flat_map(read) {
            let error = outcome.unwrap_err().to_string();
            assert!(error.contains("start the command again"), "{error}");
        }
    }
}
