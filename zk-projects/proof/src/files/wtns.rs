//! Witness files, `.wtns`: the values of all wires. The first wire is the constant 1.
//!
//! The layout is in `docs/zk/file-formats.md`. Reading refuses a file that cannot be a witness of
//! any circuit over its curve: a file for another field, with a number that is not reduced, or
//! whose first wire is not 1. Reading does not check that the values satisfy a circuit.

use std::io::{self, Write};

use ark_ff::One;
use curves::ScalarField;
use zeroize::Zeroizing;

use curves::encoding::{SCALAR_BYTES, read_plain, write_plain};
use ptau::binary::{FormatError, Sections, Writer};
use ptau::elements::{read_modulus, write_modulus};

const MAGIC: &str = "wtns";
const VERSION: u32 = 2;
const HEADER: u32 = 1;
const VALUES: u32 = 2;
const SECTIONS: [u32; 2] = [HEADER, VALUES];

/// Like [`read_for`], for BN254.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read(bytes: &[u8]) -> Result<Vec<ark_bn254::Fr>, FormatError> {
    read_for(bytes)
}

/// Reads a witness file: one value for each wire.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
#[inline(never)]
pub fn read_for<F: ScalarField>(bytes: &[u8]) -> Result<Vec<F>, FormatError> {
    let sections = Sections::parse(MAGIC, VERSION, bytes)?;
    sections.expect_only(&SECTIONS)?;

    let mut header = sections.section(HEADER)?;
    read_modulus::<F>(&mut header, F::CURVE)?;
    let count = header.u32()? as usize;
    header.end()?;

    let mut values = sections.section(VALUES)?;
    values.expect_left(count, SCALAR_BYTES, "values")?;
    let mut wires = Vec::with_capacity(count);
    for _ in 0..count {
        let at = values.offset();
        let value = read_plain(values.take(SCALAR_BYTES)?);
        wires.push(value.map_err(|error| values.error_at(at, error.to_string()))?);
    }

    if !wires.first().is_some_and(One::is_one) {
        let section = sections.section(VALUES)?;
        return Err(section.error("the first wire must have the value 1"));
    }

    Ok(wires)
}

/// Writes a witness file. It contains the prover's secrets: make sure that only the prover can read
/// it.
///
/// # Errors
///
/// If writing fails.
///
/// # Panics
///
/// If there are more than 2^32 wires.
pub fn write<F: ScalarField>(wires: &[F], out: impl Write) -> io::Result<()> {
    let mut writer = Writer::new(out, MAGIC, VERSION, SECTIONS.len() as u32)?;
    let mut header = Vec::new();
    write_modulus::<F>(&mut header);
    let count = u32::try_from(wires.len()).expect("fewer than 2^32 wires");
    header.extend(count.to_le_bytes());
    writer.section(HEADER, &header)?;

    let mut values = Zeroizing::new(Vec::with_capacity(wires.len() * SCALAR_BYTES));
    for wire in wires {
        write_plain(*wire, &mut values);
    }
    writer.section(VALUES, &values)
}
