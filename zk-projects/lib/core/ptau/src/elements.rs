//! Parts of sections that several formats share: the modulus, which identifies the curve, and lists
//! of points.

use std::io::{self, Write};

use ark_ff::{BigInteger, PrimeField};

use crate::binary::{Cursor, FormatError, List, Writer};
use curves::CurveName;
use curves::encoding::Point;

/// Reads the size of a field's elements in bytes and the field's modulus. Returns the curve that
/// has this field.
///
/// # Errors
///
/// No supported curve has it.
pub fn read_curve(cursor: &mut Cursor<'_>) -> Result<CurveName, FormatError> {
    let at = cursor.offset();
    let width = cursor.u32()? as usize;
    let curve = CurveName::with_modulus(cursor.take(width.min(cursor.left()))?);
    let problem = "the file is for another curve than BN254 or BLS12-381";
    curve.ok_or_else(|| cursor.error_at(at, problem))
}

/// Like [`read_curve`], but checks that the modulus is that of `F`, a field of `curve`.
///
/// # Errors
///
/// The file is for another curve.
pub fn read_modulus<F: PrimeField>(
    cursor: &mut Cursor<'_>,
    curve: CurveName,
) -> Result<(), FormatError> {
    let at = cursor.offset();
    let found = read_curve(&mut cursor.clone())?;
    if found != curve {
        let problem = format!("the file is for {found}, but must be for {curve}");
        return Err(cursor.error_at(at, problem));
    }

    let width = cursor.u32()? as usize;
    if cursor.take(width)? != F::MODULUS.to_bytes_le() {
        return Err(cursor.error_at(at, format!("the modulus is the wrong one of {curve}")));
    }
    Ok(())
}

/// Appends the size of the elements of `F` in bytes, and the modulus of `F`.
pub fn write_modulus<F: PrimeField>(out: &mut Vec<u8>) {
    let modulus = F::MODULUS.to_bytes_le();
    out.extend((modulus.len() as u32).to_le_bytes());
    out.extend(modulus);
}

/// Reads one point whose coordinates are in Montgomery form. Accepts the identity.
///
/// # Errors
///
/// Fewer bytes are left, a number is not reduced, or the point is not on the curve. The subgroup is
/// not checked.
#[inline(never)]
pub fn read_point<P: Point>(cursor: &mut Cursor<'_>) -> Result<P, FormatError> {
    let at = cursor.offset();
    let bytes = cursor.take(P::BYTES)?;
    P::read_montgomery(bytes).map_err(|error| cursor.error_at(at, error.to_string()))
}

/// Reads `count` points in the Montgomery form, on all cores.
///
/// # Errors
///
/// The errors of [`read_point`], for the first invalid point.
pub fn read_points<P: Point>(cursor: &mut Cursor<'_>, count: usize) -> Result<Vec<P>, FormatError> {
    let Some(bytes) = count.checked_mul(P::BYTES) else {
        return Err(cursor.error(format!("{count} points do not fit into memory")));
    };
    read_point_list(&List::new(cursor.part(bytes)?, count, P::BYTES, "points")?)
}

/// Reads a list of points in the Montgomery form, on all cores.
///
/// # Errors
///
/// The errors of [`read_point`], for the first invalid point.
#[inline(never)]
pub fn read_point_list<P: Point>(list: &List<'_>) -> Result<Vec<P>, FormatError> {
    // Only reading them one by one tells which point is invalid, and why.
    P::read_all(list.bytes()).map_or_else(|| list.read(read_point), Ok)
}

/// Number of points that are encoded at a time.
const CHUNK: usize = 1 << 14;

/// Writes points in the Montgomery form.
///
/// # Errors
///
/// If writing fails.
pub fn write_points<P: Point>(points: &[P], out: &mut impl Write) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(points.len().min(CHUNK) * P::BYTES);
    for chunk in points.chunks(CHUNK) {
        bytes.clear();
        for point in chunk {
            point.write_montgomery(&mut bytes);
        }
        out.write_all(&bytes)?;
    }
    Ok(())
}

/// Writes a section that consists of points in the Montgomery form.
///
/// # Errors
///
/// If writing fails.
pub fn write_point_section<P: Point>(
    writer: &mut Writer<impl Write>,
    number: u32,
    points: &[P],
) -> io::Result<()> {
    let section = writer.begin(number, (points.len() * P::BYTES) as u64)?;
    write_points(points, section)
}
