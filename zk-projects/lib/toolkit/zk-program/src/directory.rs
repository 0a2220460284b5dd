//! The keys of a circuit on disk.
//!
//! A key directory holds three files, which are never overwritten:
//!
//! | file | used by |
//! |---|---|
//! | `NAME.zkey` | provers; snarkjs can read it too |
//! | `verification_key.json` | verifiers, also snarkjs |
//! | `manifest.json` | provers and verifiers; it describes the other two files |
//!
//! The manifest contains the circuit's name, its public inputs with their ranges, and digests of
//! both files and of the circuit's constraints ([`R1cs::digest`]). If the caller has the circuit,
//! loading compares all of it, so that a key of another statement, or from before a change of the
//! circuit, is refused. The matrices A and B in the key are also compared with those of the
//! circuit. A key does not contain the matrix C: for C, trust the manifest or verify the ceremony.
//!
//! The manifest also says whether the key is an insecure development key: then its creator can
//! forge proofs.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use proof::digest::Digest;
use proof::files::json::{self, JsonError};
use proof::files::zkey::{self, KeyFile};
use proof::key::{KeyError, Origin, ProvingKey, ReadError};
use proof::prove::Prover;
use proof::statement::Range;
use proof::verify::Verifier;
use proof::{Curve, CurveName};
use ptau::binary::FormatError;
use serde::{Deserialize, Serialize};

use crate::{CheckedKeyCache, Circuit};

/// The version of the manifest.
const FORMAT: u32 = 1;
const MANIFEST: &str = "manifest.json";
const VERIFICATION_KEY: &str = "verification_key.json";

/// The content of `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Version of the manifest.
    pub format: u32,
    /// Name of the statement or circuit.
    pub statement: String,
    /// The way in which the key was created.
    pub origin: Origin,
    /// Number of contributions to the key in phase 2 of its ceremony.
    pub contributions: usize,
    /// The public inputs in the order of the statement.
    pub public_inputs: Vec<ManifestInput>,
    /// Digest of the circuit's constraints.
    pub circuit: Digest,
    /// Digest of the file `NAME.zkey`.
    pub zkey: Digest,
    /// Digest of the file `verification_key.json`.
    pub verification_key: Digest,
}

/// A public input in a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManifestInput {
    /// Name of the input.
    pub name: String,
    /// The allowed values.
    pub range: Range,
}

/// An error from a key directory.
#[derive(Debug, thiserror::Error)]
pub enum KeyDirectoryError {
    /// An error from the operating system.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The directory has no complete key.
    #[error("there are no keys in {}: create them first (`setup`), or choose another directory", .0.display())]
    NoKeys(PathBuf),
    /// The path names a file.
    #[error("{} is a file: pass the directory that `setup` created", .0.display())]
    NotADirectory(PathBuf),
    /// A file exists already.
    #[error("{path} exists and is not overwritten, because proofs and contracts may depend on it: choose another directory, or remove the old keys", path = .0.display())]
    Exists(PathBuf),
    /// A file is malformed, or its key must not be used.
    #[error("{}: {source}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Why the file is invalid.
        source: InvalidFile,
    },
    /// The key belongs to another statement, or to an earlier version of the circuit.
    #[error("{}: the key is for another statement, or for an earlier version of it ({what}: found {found}, expected {expected}). Pass the keys of this circuit, or create new ones with `zk-prove setup`", path.display())]
    Differs {
        /// The file.
        path: PathBuf,
        /// Name of the value that differs.
        what: &'static str,
        /// The value in the file.
        found: String,
        /// The value that this program requires.
        expected: String,
    },
}

/// The reason why a file of a key directory is refused.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub enum InvalidFile {
    /// A JSON file is malformed.
    Json(#[from] JsonError),
    /// The `.zkey` is malformed.
    Format(#[from] FormatError),
    /// The key must not be used.
    Key(#[from] KeyError),
}

impl From<ReadError> for InvalidFile {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Format(error) => Self::Format(error),
            ReadError::Key(error) => Self::Key(error),
        }
    }
}

/// A directory that holds the keys of one circuit.
#[derive(Debug, Clone)]
pub struct KeyDirectory {
    directory: PathBuf,
}

impl KeyDirectory {
    /// Creates a handle for a directory, without reading it.
    #[must_use]
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self {
            directory: folder.into(),
        }
    }

    /// Returns the path of the proving key of the circuit `name`. The path is always inside the
    /// directory.
    #[must_use]
    pub fn zkey_path(&self, name: &str) -> PathBuf {
        self.directory
            .join(format!("{}.zkey", name.replace('/', "_")))
    }

    /// Returns the path of the verification key.
    #[must_use]
    pub fn verification_key_path(&self) -> PathBuf {
        self.directory.join(VERIFICATION_KEY)
    }

    /// Returns the path of the manifest.
    #[must_use]
    pub fn manifest_path(&self) -> PathBuf {
        self.directory.join(MANIFEST)
    }

    /// Checks that the directory has no keys yet. Call it before a long setup.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError::Exists`].
    pub fn refuse_existing(&self) -> Result<(), KeyDirectoryError> {
        let files = [self.manifest_path(), self.verification_key_path()];
        match files.into_iter().find(|path| path.exists()) {
            Some(path) => Err(KeyDirectoryError::Exists(path)),
            None => Ok(()),
        }
    }

    /// Writes the key of a circuit. The manifest is written last: a directory without one is
    /// incomplete.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`]; nothing is overwritten.
    pub fn write<E: Curve>(
        &self,
        circuit: &Circuit<E>,
        key: &ProvingKey<E>,
        origin: Origin,
    ) -> Result<Manifest, KeyDirectoryError> {
        self.refuse_existing()?;
        let path = self.zkey_path(&circuit.name);
        key.check().map_err(invalid(&path))?;

        let mut bytes = Vec::new();
        zkey::write(key, &mut bytes).map_err(io_error(&path))?;
        circuit.check_key(&KeyFile::parse_for(&bytes).map_err(invalid(&path))?, &path)?;

        fs::create_dir_all(&self.directory).map_err(io_error(&self.directory))?;
        let text = json::write_verifying_key(&key.verifying).map_err(invalid(&path))?;
        let manifest = Manifest {
            format: FORMAT,
            statement: circuit.name.clone(),
            origin,
            contributions: key.ceremony.contributions.len(),
            zkey: Digest::of(&bytes),
            verification_key: Digest::of(text.as_bytes()),
            public_inputs: circuit.public_inputs.clone(),
            circuit: circuit.r1cs.digest(),
        };

        write_new(&path, &bytes)?;
        write_new(&self.verification_key_path(), text.as_bytes())?;
        let mut text =
            serde_json::to_string_pretty(&manifest).expect("a manifest is texts and numbers");
        text.push('\n');
        write_new(&self.manifest_path(), text.as_bytes())?;
        Ok(manifest)
    }

    /// Returns the curve of the keys, or `None` if they are missing or damaged.
    #[must_use]
    pub fn curve(&self) -> Option<CurveName> {
        proof::files::curve_of(&fs::read(self.verification_key_path()).ok()?)
    }

    /// Like [`Self::load_prover_for`], for BN254.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`].
    pub fn load_prover(
        &self,
        circuit: Option<&Circuit>,
        cache: &CheckedKeyCache,
    ) -> Result<(Prover, Manifest), KeyDirectoryError> {
        self.load_prover_for(circuit, cache)
    }

    /// Like [`Self::load_verifier_for`], for BN254.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`].
    pub fn load_verifier(
        &self,
        circuit: Option<&Circuit>,
    ) -> Result<(Verifier, Manifest), KeyDirectoryError> {
        self.load_verifier_for(circuit)
    }

    /// Like [`Self::load_manifest_for`], for BN254.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`].
    pub fn load_manifest(&self, circuit: Option<&Circuit>) -> Result<Manifest, KeyDirectoryError> {
        self.load_manifest_for(circuit)
    }

    /// Loads a proving key, which must belong to `circuit` if that is given. Checks that its points
    /// are in the subgroup, unless `cache` contains them.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`].
    pub fn load_prover_for<E: Curve>(
        &self,
        circuit: Option<&Circuit<E>>,
        cache: &CheckedKeyCache,
    ) -> Result<(Prover<E>, Manifest), KeyDirectoryError> {
        let manifest = self.read_manifest(circuit)?;
        let path = self.zkey_path(&manifest.statement);
        let bytes = fs::read(&path).map_err(io_error(&path))?;
        let file = self.checked_key(&manifest, (&bytes, &|_| {}), circuit, cache)?;

        let key = file.load().map_err(invalid(&path))?;
        let prover = Prover::with_subgroup_checked(key).map_err(invalid(&path))?;
        Ok((prover, manifest))
    }

    /// Loads a verification key, which must belong to `circuit` if that is given. Does not need the
    /// `.zkey` file.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`].
    pub fn load_verifier_for<E: Curve>(
        &self,
        circuit: Option<&Circuit<E>>,
    ) -> Result<(Verifier<E>, Manifest), KeyDirectoryError> {
        let manifest = self.load_manifest_for(circuit)?;
        let path = self.verification_key_path();
        let bytes = read_file(&path, &manifest.verification_key)?;
        let key = json::read_verifying_key_for(&bytes).map_err(invalid(&path))?;
        let inputs = manifest.public_inputs.len();
        check_equal(&path, "public inputs", &key.num_public(), &inputs)?;

        let verifier = Verifier::new(key).map_err(invalid(&path))?;
        let inputs = manifest.public_inputs.iter();
        let ranges = inputs.map(|input| (input.name.clone(), input.range));
        Ok((verifier.with_ranges(ranges), manifest))
    }

    /// Loads the manifest, which must belong to `circuit` if that is given.
    ///
    /// # Errors
    ///
    /// [`KeyDirectoryError`].
    pub fn load_manifest_for<E: Curve>(
        &self,
        circuit: Option<&Circuit<E>>,
    ) -> Result<Manifest, KeyDirectoryError> {
        let manifest = self.read_manifest(circuit)?;
        self.check_constraints(&manifest, circuit)?;
        Ok(manifest)
    }

    /// Compares the manifest's digest of the constraints with that of `circuit`.
    pub(crate) fn check_constraints<E: Curve>(
        &self,
        manifest: &Manifest,
        circuit: Option<&Circuit<E>>,
    ) -> Result<(), KeyDirectoryError> {
        circuit.map_or(Ok(()), |circuit| {
            let digest = &circuit.r1cs.digest();
            check_equal(&self.manifest_path(), "circuit", &manifest.circuit, digest)
        })
    }

    /// Like [`Self::load_manifest`], but without [`Self::check_constraints`].
    pub(crate) fn read_manifest<E: Curve>(
        &self,
        circuit: Option<&Circuit<E>>,
    ) -> Result<Manifest, KeyDirectoryError> {
        let path = self.manifest_path();
        let bytes = fs::read(&path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => KeyDirectoryError::NoKeys(self.directory.clone()),
            io::ErrorKind::NotADirectory => {
                KeyDirectoryError::NotADirectory(self.directory.clone())
            }
            _ => io_error(&path)(source),
        })?;
        let manifest: Manifest = json::read_document("manifest", &bytes).map_err(invalid(&path))?;
        check_equal(&path, "format", &manifest.format, &FORMAT)?;
        check_equal(&path, "curve", &self.curve().unwrap_or(E::NAME), &E::NAME)?;

        if let Some(circuit) = circuit {
            check_equal(&path, "statement", &manifest.statement, &circuit.name)?;
            let found = list(&manifest.public_inputs);
            let expected = list(&circuit.public_inputs);
            check_equal(&path, "public inputs", &found, &expected)?;
        }
        Ok(manifest)
    }
}

fn list(inputs: &[ManifestInput]) -> String {
    let inputs: Vec<_> = inputs
        .iter()
        .map(|input| format!("{} ({})", input.name, input.range))
        .collect();
    inputs.join(", ")
}

pub(crate) fn check_equal<T: PartialEq + Display>(
    path: &Path,
    what: &'static str,
    found: &T,
    expected: &T,
) -> Result<(), KeyDirectoryError> {
    if found == expected {
        return Ok(());
    }
    Err(KeyDirectoryError::Differs {
        path: path.to_owned(),
        what,
        found: found.to_string(),
        expected: expected.to_string(),
    })
}

/// Returns a function that adds the path to an error of the operating system.
pub(crate) fn io_error(path: &Path) -> impl FnOnce(io::Error) -> KeyDirectoryError {
    let path = path.to_owned();
    |source| match source.kind() {
        io::ErrorKind::AlreadyExists => KeyDirectoryError::Exists(path),
        _ => KeyDirectoryError::Io { path, source },
    }
}

/// Returns a function that adds the path to the reason why a file is refused.
pub(crate) fn invalid<E: Into<InvalidFile>>(path: &Path) -> impl FnOnce(E) -> KeyDirectoryError {
    let path = path.to_owned();
    |error| {
        let source = error.into();
        KeyDirectoryError::Invalid { path, source }
    }
}

/// Reads a file, and checks that it has the given digest.
fn read_file(path: &Path, digest: &Digest) -> Result<Vec<u8>, KeyDirectoryError> {
    let bytes = fs::read(path).map_err(io_error(path))?;
    check_digest(path, &Digest::of(&bytes), digest)?;
    Ok(bytes)
}

pub(crate) fn check_digest(
    path: &Path,
    found: &Digest,
    expected: &Digest,
) -> Result<(), KeyDirectoryError> {
    check_equal(path, "digest of the file", found, expected)
}

fn write_new(path: &Path, bytes: &[u8]) -> Result<(), KeyDirectoryError> {
    let write = || {
        let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().map_err(io_error(path))
}
