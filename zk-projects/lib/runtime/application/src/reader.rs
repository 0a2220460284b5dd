//! Reading a profile while other commands change it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chain::{Finality, Network, Snapshot};
use proof::circuit::R1csCircuit;
use proof::digest::Digest;
use proof::statement::Statement;
use proof::verify::Verifier;
use zk_program::{KeyDirectory, Manifest};

use crate::connection::Connection;
use crate::keys::KEYS;
use crate::{Error, Frontend, ProfileArgs, Result, files};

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
    pub(crate) connection: Connection,
}

impl ProfileReader {
    /// Connects to the chain, and settles the transactions of earlier commands.
    pub(crate) fn new(arguments: &ProfileArgs) -> Result<Self> {
        let directory = &arguments.dir;
        crate::format::check(directory)?;

        let reader = Self {
            directory: directory.clone(),
            opened: Arc::new(File::open(directory).map_err(Error::file(directory))?),
            connection: Connection::open(arguments)?,
        };
        if reader.is_built_in() {
            arguments.node.warn_if_ignored(directory);
        }
        if !arguments.is_anonymous {
            reader.connection.chain().settle()?;
        }
        Ok(reader)
    }

    pub(crate) fn open(arguments: &ProfileArgs) -> Result<Self> {
        let directory = &arguments.dir;
        if !Connection::exists(directory)? {
            return Err(Error::file(directory)(
                "the directory has no chain: run `deploy` or `attach` first, or pass the --dir of your earlier commands",
            ));
        }

        files::create_private_directory(directory)?;
        files::entry(directory, KEYS)?;
        Self::new(arguments)
    }

    /// Returns the profile's directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns false if the profile uses a node.
    #[must_use]
    pub fn is_built_in(&self) -> bool {
        matches!(self.connection, Connection::BuiltIn(_))
    }

    /// Returns the id of the chain, without a request to the node.
    #[must_use]
    pub fn network(&self) -> Network {
        self.connection.network()
    }

    pub(crate) fn chain_name(&self) -> String {
        match self.connection {
            Connection::BuiltIn(_) => "the built-in chain".to_owned(),
            Connection::Node { .. } => self.network().to_string(),
        }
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

    /// Returns the chain at its latest block.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    pub fn latest(&self) -> Result<Snapshot> {
        self.snapshot(Finality::Latest)
    }

    /// Like [`Self::latest`], but first asks several of a provider's nodes. A server needs this if
    /// its client may know a newer block.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    pub fn newest(&self) -> Result<Snapshot> {
        self.connection.chain().catch_up();
        self.latest()
    }

    /// Returns the chain at its last final block.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    pub fn finalized(&self) -> Result<Snapshot> {
        self.snapshot(Finality::Finalized)
    }

    fn snapshot(&self, finality: Finality) -> Result<Snapshot> {
        let snapshot = self.connection.chain().snapshot(finality);
        // Check after reading, because the directory could be replaced between a check and the
        // read.
        self.check_directory()?;
        Ok(snapshot?)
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
        self.verifier_with(&Frontend::<S>::arkworks())
    }

    /// Like [`Self::verifier`], for the circuit of `frontend`.
    ///
    /// # Errors
    ///
    /// As [`Self::verifier`].
    pub fn verifier_with<S: Statement>(&self, frontend: &Frontend<S>) -> Result<Verifier> {
        let circuit = (frontend.circuit)()?;
        let keys = self.key_directory(&circuit.name)?;
        let (verifier, _) = keys.load_verifier(Some(&circuit))?;
        Ok(verifier)
    }

    /// Returns the content of the `.zkey` file of a circuit, and its SHA-256 digest.
    ///
    /// # Errors
    ///
    /// If the key is missing, damaged, or for another circuit.
    pub fn zkey<S: Statement>(&self, frontend: &Frontend<S>) -> Result<(Vec<u8>, String)> {
        let circuit = (frontend.circuit)()?;
        let keys = self.key_directory(&circuit.name)?;
        let manifest = keys.load_manifest(Some(&circuit))?;
        Ok((self.read_zkey(&manifest)?, manifest.zkey.to_string()))
    }

    /// Reads a `.zkey` file, and compares it with the digest in its manifest.
    pub(crate) fn read_zkey(&self, manifest: &Manifest) -> Result<Vec<u8>> {
        let path =
            KeyDirectory::new(self.keys_path(&manifest.statement)).zkey_path(&manifest.statement);
        let bytes = fs::read(&path).map_err(Error::file(&path))?;

        if Digest::of(&bytes) == manifest.zkey {
            Ok(bytes)
        } else {
            Err(Error::file(&path)(
                "the file is damaged: restore it from a backup",
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use zk_program::CheckedKeyCache;

    use super::*;
    use crate::Profile;

    #[test]
    fn directory_that_was_created_again_is_refused() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("profile");
        let create = || {
            let profile = Profile::open(&path, CheckedKeyCache::disabled()).unwrap();
            profile.write_file("folder", "file", b"content").unwrap();
            profile.reader()
        };
        let read = |reader: &ProfileReader| {
            [
                reader.latest().map(drop),
                reader.file("folder", "file").map(drop),
            ]
        };
        let readers = [
            create(),
            ProfileReader::open(&ProfileArgs::in_directory(&path)).unwrap(),
        ];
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
