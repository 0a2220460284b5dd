//! Reads the files of circom and snarkjs. If a file is of another kind than the command needs, the
//! error says what to do.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use circom::{Calculator, Inputs, Limits, read_inputs_for};
use command_line::files::{Access, replace};
use command_line::{quote, text};
use curves::{Curve, CurveName, ScalarField, with_curve};
use proof::digest::Digest;
use proof::files::zkey::KeyFile;
use proof::files::{json, r1cs, wtns, zkey};
use proof::key::{ProvingKey, VerifyingKey};
use proof::r1cs::R1cs;
use proof::setup::verify::InvalidKey;
use proof::verify::Proof;
use ptau::Ptau;
use zeroize::Zeroizing;
use zk_program::KeyDirectory;

use crate::error::CliError;
use crate::paths;
use crate::progress::print_log;

/// Length of the beginning of a file from which its kind is guessed.
const DETECTION_BYTES: usize = 4096;
/// Number of hexadecimal digits of the digest in the name of a backup.
const BACKUP_DIGITS: usize = 16;

const SLOW_GENERATOR: &str = "this witness generator runs many times slower than usual, because its field library was not recognised. Use the file as circom 2.0.0 to 2.3.0 writes it, without wasm-opt or wasm-strip";

/// The kinds of files that users can confuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Source,
    Constraints,
    ConstraintsJson,
    WitnessProgram,
    Witness,
    Powers,
    ProvingKey,
    VerifyingKey,
    Proof,
    Public,
    Noir,
    Input,
    Contract,
    Secret,
}

impl Kind {
    /// Guesses the kind of a file from its beginning.
    pub(crate) fn detect(bytes: &[u8]) -> Option<Self> {
        let text = text::decode_lossy(&bytes[..bytes.len().min(DETECTION_BYTES)]);
        let text = text.unwrap_or_default();
        let text = text.trim_start();

        Some(match bytes.get(..4)? {
            b"r1cs" => Self::Constraints,
            b"\0asm" => Self::WitnessProgram,
            b"wtns" => Self::Witness,
            b"ptau" => Self::Powers,
            b"zkey" => Self::ProvingKey,
            _ if text.starts_with("keyproof-") => Self::Secret,
            _ if text.contains("pragma solidity") => Self::Contract,
            _ if text.starts_with('[') => Self::Public,
            _ if text.contains("\"noir_version\"") || text.contains("\"abi\"") => Self::Noir,
            _ if text.contains("\"pi_a\"") => Self::Proof,
            _ if text.contains("\"vk_") || text.contains("\"IC\"") => Self::VerifyingKey,
            _ if text.contains("\"nConstraints\"") => Self::ConstraintsJson,
            _ if text.starts_with('{') => Self::Input,
            _ if text.contains("pragma circom") || text.contains("template ") => Self::Source,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Source => "Circom source code",
            Self::Constraints => "constraints (.r1cs)",
            Self::ConstraintsJson => "constraints in JSON",
            Self::WitnessProgram => "a witness generator (.wasm)",
            Self::Witness => "a witness (.wtns)",
            Self::Powers => "powers of tau (.ptau)",
            Self::ProvingKey => "a proving key (.zkey)",
            Self::VerifyingKey => "a verification key",
            Self::Proof => "a proof",
            Self::Public => "public inputs",
            Self::Noir => "a Noir program",
            Self::Input => "another JSON object",
            Self::Contract => "Solidity source code",
            Self::Secret => "a note, wallet or key of an application",
        }
    }

    /// Returns advice for a user who passed a file of this kind instead of `expected`.
    fn advice(self, expected: Self, path: &Path) -> String {
        let path = quote(path);
        match (self, expected) {
            (Self::Source, _) => {
                format!(
                    "compile it with `circom {path} --prime bn128 --r1cs --wasm`, or for `bls12381` unless it uses circomlib's Poseidon or Baby Jubjub"
                )
            }
            (Self::Proof, Self::Public) | (Self::Public, Self::Proof) => {
                "are the proof and the public inputs swapped?".to_owned()
            }
            (Self::Constraints, Self::ProvingKey | Self::VerifyingKey) => {
                format!("create keys with `zk-prove setup {path}`")
            }
            (Self::Input, Self::Witness) => {
                format!(
                    "compute the witness with `zk-prove wtns calculate FILE.wasm {path} FILE.wtns`, or use `groth16 fullprove`"
                )
            }
            (Self::Noir, _) => format!("begin with `zk-prove setup {path}`"),
            _ => "see --help for the order of the arguments".to_owned(),
        }
    }
}

/// A file that a command will write. It replaces an earlier result, but no file of another kind, so
/// swapped arguments cannot destroy a key or an input. A ceremony file with contributions is kept
/// as a backup, because they cannot be reproduced.
pub(crate) struct Target {
    path: PathBuf,
    kind: Kind,
}

impl Target {
    pub(crate) fn new(path: &Path, kind: Kind) -> Result<Self, CliError> {
        if path.is_file()
            && let Some(found) = Kind::detect(&paths::map(path)?)
            && found != kind
        {
            return Err(CliError::WrongTarget {
                path: path.to_owned(),
                found: found.name(),
                new: kind.name(),
            });
        }

        // Replace the file behind a link, and not the link.
        let path = path.canonicalize().or_else(|_| {
            let directory = path.with_file_name(".").canonicalize();
            let directory = directory.map_err(CliError::io("write", path));
            directory.map(|directory| directory.join(path.file_name().unwrap_or_default()))
        })?;
        Ok(Self { path, kind })
    }

    /// Returns whether writing this target would destroy what was written to `other`.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        self.path == other.path && !self.is_device_or_pipe()
    }

    fn is_device_or_pipe(&self) -> bool {
        self.path.exists() && !self.path.is_file()
    }

    pub(crate) fn write(&self, bytes: &[u8]) -> Result<(), CliError> {
        self.write_with(|out| out.write_all(bytes))
    }

    /// Like [`Self::write`], with the content that `fill` writes.
    pub(crate) fn write_with(
        &self,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), CliError> {
        let path = &self.path;
        let access = match self.kind {
            Kind::Witness => Access::Owner,
            _ => Access::Umask,
        };

        let written = if self.is_device_or_pipe() {
            File::create(path).and_then(|mut out| fill(&mut out))
        } else {
            self.back_up_contributions()?;
            replace(path, access, fill)
        };
        written.map_err(CliError::io("write", path))
    }

    /// Renames an existing ceremony file to `NAME.DIGEST.bak`, unless it is known to have no
    /// contributions. With the digest in its name, a backup replaces only an identical one.
    fn back_up_contributions(&self) -> Result<(), CliError> {
        let path = &self.path;
        if !matches!(self.kind, Kind::Powers | Kind::ProvingKey) || !path.is_file() {
            return Ok(());
        }

        let old = paths::map(path)?;
        let is_reproducible = with_curve!(curve_in(&old), E => {
            Ptau::<E>::parse(&old).is_ok_and(|powers| powers.contributions().is_empty())
                || KeyFile::<E>::parse_for(&old).is_ok_and(|key| key.contributions() == 0)
        });
        if is_reproducible || old.is_empty() {
            return Ok(());
        }

        let digest = Digest::of(&old).to_string();
        let backup = path.with_added_extension(format!("{digest:.BACKUP_DIGITS$}.bak"));
        fs::rename(path, &backup).map_err(CliError::io("back up", path))?;
        application::notice(format_args!(
            "the previous file is kept as {}",
            backup.display()
        ));
        Ok(())
    }
}

/// Returns the curve of a file's content. If it names none, any reader says what is wrong.
pub(crate) fn curve_in(bytes: &[u8]) -> CurveName {
    proof::files::curve_of(bytes).unwrap_or(CurveName::Bn254)
}

/// Like [`curve_in`], for the first of these binary files and key directories that names a curve.
pub(crate) fn curve_of(files: &[&Path]) -> CurveName {
    let curve = |path: &&Path| match path.is_file() {
        true => proof::files::curve_of(&paths::map(path).ok()?),
        false => KeyDirectory::new(path).curve(),
    };
    files.iter().find_map(curve).unwrap_or(CurveName::Bn254)
}

/// Parses the content of a file that should be of the kind `expected`.
fn parse<'a, T, E: Error + Send + Sync + 'static>(
    path: &Path,
    bytes: &'a [u8],
    expected: Kind,
    read: impl FnOnce(&'a [u8]) -> Result<T, E>,
) -> Result<T, CliError> {
    read(bytes).map_err(|error| match Kind::detect(bytes) {
        // A damaged proof or verification key can look like any other JSON object. Then the
        // parser's error is more exact.
        Some(Kind::Input) if matches!(expected, Kind::Proof | Kind::VerifyingKey) => {
            CliError::file(path)(error)
        }
        Some(found) if found != expected => CliError::WrongKind {
            path: path.to_owned(),
            found: found.name(),
            expected: expected.name(),
            advice: found.advice(expected, path),
        },
        _ => CliError::file(path)(error),
    })
}

/// Like [`parse`], for a JSON file.
fn parse_json<T>(
    path: &Path,
    bytes: &[u8],
    expected: Kind,
    read: fn(&[u8]) -> Result<T, json::JsonError>,
) -> Result<T, CliError> {
    let text = parse(path, bytes, expected, text::decode)?;
    parse(path, &text, expected, read)
}

pub(crate) fn read_r1cs<E: Curve>(path: &Path) -> Result<R1cs<E>, CliError> {
    let (r1cs, _) = read_labelled_r1cs(path)?;
    Ok(r1cs)
}

/// Reads constraints, and the number of the signal behind each wire.
pub(crate) fn read_labelled_r1cs<E: Curve>(
    path: &Path,
) -> Result<(R1cs<E>, r1cs::Labels), CliError> {
    parse(path, &paths::map(path)?, Kind::Constraints, r1cs::read_for)
}

/// Reads the witness generator `NAME_js/NAME.wasm`, and the names of its inputs from `NAME.sym` if
/// this file exists. The program prints the output of circom's `log()`.
pub(crate) fn read_calculator(path: &Path, limits: Limits) -> Result<Calculator, CliError> {
    let read = |bytes| Calculator::new(bytes, limits);
    let bytes = paths::read(path)?;
    let calculator = parse(path, &bytes, Kind::WitnessProgram, read)?.with_log(print_log);
    if !calculator.is_patched() {
        print_log(&format!("{}: {SLOW_GENERATOR}", path.display()));
    }

    let name = path.file_name().unwrap_or_default();
    let sym = path.with_file_name("..").join(name).with_extension("sym");
    Ok(match paths::map(&sym) {
        Ok(sym) => calculator.with_names(&sym),
        Err(_) => calculator,
    })
}

/// Reads the JSON file with the inputs of a witness generator.
pub(crate) fn read_input_signals<F: ScalarField>(path: &Path) -> Result<Inputs<F>, CliError> {
    read_inputs_for(&paths::read_text(path)?).map_err(CliError::file(path))
}

/// Reads the name of each wire from a `.sym` file.
pub(crate) fn read_names(
    sym: &Path,
    labels: &r1cs::Labels,
) -> Result<BTreeMap<u32, String>, CliError> {
    circuit_audit::read_names(&String::from_utf8_lossy(&paths::map(sym)?), labels)
        .map_err(CliError::file(sym))
}

pub(crate) fn read_witness<F: ScalarField>(path: &Path) -> Result<Zeroizing<Vec<F>>, CliError> {
    let bytes = Zeroizing::new(paths::read(path)?);
    parse(path, &bytes, Kind::Witness, wtns::read_for).map(Zeroizing::new)
}

/// Parses the content of the `.ptau` file at `path`.
pub(crate) fn parse_powers<'a, E: Curve>(
    path: &Path,
    bytes: &'a [u8],
) -> Result<Ptau<'a, E>, CliError> {
    parse(path, bytes, Kind::Powers, Ptau::parse)
}

/// Parses the content of the `.zkey` file at `path`.
pub(crate) fn parse_key<E: Curve>(path: &Path, bytes: &[u8]) -> Result<ProvingKey<E>, CliError> {
    parse(path, bytes, Kind::ProvingKey, zkey::read_for)
}

/// Like [`parse_key`], but leaves the long lists in the file.
pub(crate) fn parse_key_file<'a, E: Curve>(
    path: &Path,
    bytes: &'a [u8],
) -> Result<KeyFile<'a, E>, CliError> {
    parse(path, bytes, Kind::ProvingKey, KeyFile::parse_for)
}

pub(crate) fn read_key<E: Curve>(path: &Path) -> Result<ProvingKey<E>, CliError> {
    parse_key(path, &paths::map(path)?)
}

pub(crate) fn read_public<F: ScalarField>(path: &Path) -> Result<Vec<F>, CliError> {
    parse_json(
        path,
        &paths::read(path)?,
        Kind::Public,
        json::read_public_for,
    )
}

/// A proof or a verification key whose curve is not known yet. It may come from a pipe, which can
/// be read only once.
pub(crate) struct Document {
    pub(crate) path: PathBuf,
    bytes: Vec<u8>,
}

impl Document {
    pub(crate) fn read(path: &Path) -> Result<Self, CliError> {
        Ok(Self {
            path: path.to_owned(),
            bytes: paths::read(path)?,
        })
    }

    /// Reads a JSON file, a `.zkey` file, or the verification key in a key directory. Refuses a
    /// directory whose key differs from its manifest.
    pub(crate) fn read_key(path: &Path) -> Result<Self, CliError> {
        if !path.is_dir() {
            return Self::read(path);
        }

        let keys = KeyDirectory::new(path);
        with_curve!(curve_of(&[path]), E => drop(keys.load_verifier_for::<E>(None)?));
        Self::read(&keys.verification_key_path())
    }

    fn is_proving_key(&self) -> bool {
        Kind::detect(&self.bytes) == Some(Kind::ProvingKey)
    }

    pub(crate) fn curve(&self) -> CurveName {
        match self.is_proving_key() {
            true => curve_in(&self.bytes),
            false => curve_in(&text::decode(&self.bytes).unwrap_or_default()),
        }
    }

    pub(crate) fn proof<E: Curve>(&self) -> Result<Proof<E>, CliError> {
        parse_json(&self.path, &self.bytes, Kind::Proof, json::read_proof_for)
    }

    /// Also returns the proving key if the file contains it.
    pub(crate) fn verifying_key<E: Curve>(
        &self,
    ) -> Result<(VerifyingKey<E>, Option<ProvingKey<E>>), CliError> {
        let Self { path, bytes } = self;
        if !self.is_proving_key() {
            let key = parse_json(
                path,
                bytes,
                Kind::VerifyingKey,
                json::read_verifying_key_for,
            )?;
            return Ok((key, None));
        }

        let key = parse_key(path, bytes)?;
        key.check()?;

        // Such a key may still prove, because a proof puts nothing at risk.
        let mut contributions = key.ceremony.contributions.iter();
        if contributions.all(|record| record.source.is_beacon()) {
            return Err(CliError::file(path)(InvalidKey::OnlyBeacons));
        }
        Ok((key.verifying.clone(), Some(key)))
    }
}
