//! Writes an arkworks circuit as the files that `zk-prove` and snarkjs read. See
//! `docs/zk/arkworks.md`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use ark_bn254::Fr;
use ark_relations::gr1cs::ConstraintSynthesizer;
use command_line::secrets;
use proof::arkworks::{CircuitError, Constraints, constraints, witness};
use proof::files::r1cs::{self, Labels};
use proof::files::wtns;
use zeroize::Zeroizing;

/// Reasons why the files of a circuit were not written.
#[derive(thiserror::Error)]
pub enum ExportError {
    /// The circuit failed, or Groth16 cannot prove it.
    #[error(transparent)]
    Circuit(#[from] CircuitError),
    /// This file cannot be written.
    #[error("cannot write {0}: {1}")]
    Write(PathBuf, #[source] io::Error),
    /// The file for the witness cannot be created.
    #[error(transparent)]
    Witness(#[from] secrets::SecretError),
}

/// Prints the message, because this is what users see if their `main` returns the error.
impl std::fmt::Debug for ExportError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{self}")
    }
}

/// Writes the constraints to the `.r1cs` file `path`, and the names of the wires to a `.sym` file
/// beside it. Replaces both files. The circuit needs no values.
///
/// # Errors
///
/// [`ExportError`].
pub fn write_r1cs(
    path: impl AsRef<Path>,
    circuit: impl ConstraintSynthesizer<Fr>,
) -> Result<(), ExportError> {
    let Constraints { r1cs, names } = constraints(circuit)?;
    let labels = Labels::identity(&r1cs);
    write_file(path.as_ref(), |out| r1cs::write(&r1cs, &labels, out))?;
    write_file(&path.as_ref().with_extension("sym"), |out| {
        // A line is `label,wire,template,name`. Wire 0, the constant, has none.
        for (wire, name) in names.iter().enumerate().skip(1) {
            writeln!(out, "{wire},{wire},0,main.{}", name.escape_debug())?;
        }
        Ok(())
    })
}

/// Writes the values of all wires to the `.wtns` file `path`, and replaces an earlier file. Only
/// the owner can read it, because it contains the circuit's secrets.
///
/// # Errors
///
/// [`ExportError`].
pub fn write_wtns(
    path: impl AsRef<Path>,
    circuit: impl ConstraintSynthesizer<Fr>,
) -> Result<(), ExportError> {
    let path = path.as_ref();
    let failed = |error| ExportError::Write(path.to_owned(), error);
    let mut bytes = Zeroizing::new(Vec::new());
    wtns::write(&witness(circuit)?, &mut *bytes).map_err(failed)?;

    if path.is_file() {
        fs::remove_file(path).map_err(failed)?;
    }
    Ok(secrets::write_new(path, &bytes)?)
}

fn write_file(
    path: &Path,
    fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> Result<(), ExportError> {
    let written = File::create(path).and_then(|file| {
        let mut out = BufWriter::new(file);
        fill(&mut out)?;
        out.flush()
    });
    written.map_err(|error| ExportError::Write(path.to_owned(), error))
}
