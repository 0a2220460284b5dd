//! The origin of a contribution, as `.zkey` and `.ptau` record it.
//!
//! ```text
//! kind   u32        0 person, 1 beacon
//! bytes  u32        length of the parameters: each has a tag, ascending
//!   1  length u8, name in UTF-8
//!   2  log2 of the number of hashes, u8     of a beacon only
//!   3  length u8, value                     of a beacon only
//! ```

use std::io;

use crate::binary::{Cursor, FormatError};

/// The origin of a contribution's secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The secret comes from random numbers of a contributor.
    Person {
        /// The contributor's name, if one was given.
        name: Option<String>,
    },
    /// The secret comes from a public random value, hashed 2^`iterations_log2` times.
    Beacon {
        /// The beacon's name, if one was given.
        name: Option<String>,
        /// log2 of the number of times that the value is hashed.
        iterations_log2: u32,
        /// The public random value before it is hashed.
        value: Vec<u8>,
    },
}

impl Source {
    /// Returns whether the secret comes from a beacon, so that anyone can compute it.
    #[must_use]
    pub fn is_beacon(&self) -> bool {
        matches!(self, Self::Beacon { .. })
    }
}

/// Size of a Blake2b-512 hash in bytes.
pub const HASH_BYTES: usize = 64;

/// Reads a Blake2b-512 hash.
///
/// # Errors
///
/// Fewer bytes are left.
pub fn read_hash(cursor: &mut Cursor<'_>) -> Result<[u8; HASH_BYTES], FormatError> {
    let bytes = cursor.take(HASH_BYTES)?;
    Ok(bytes
        .try_into()
        .expect("the slice has the requested length"))
}

/// The kinds of contributions.
mod kind {
    pub(super) const PERSON: u32 = 0;
    pub(super) const BEACON: u32 = 1;
}

/// The tags of a contribution's parameters. A file contains them in ascending order.
mod parameter {
    pub(super) const NAME: u8 = 1;
    pub(super) const ITERATIONS: u8 = 2;
    pub(super) const BEACON: u8 = 3;
}

/// Reads the kind of a contribution and its parameters.
///
/// # Errors
///
/// The kind or a parameter is unknown, the parameters are not in order, or they do not fit the
/// kind.
pub fn read_source(cursor: &mut Cursor<'_>) -> Result<Source, FormatError> {
    let at = cursor.offset();
    let kind = cursor.u32()?;
    let length = cursor.u32()? as usize;
    let mut parameters = cursor.part(length)?;

    let mut name = None;
    let mut iterations_log2 = None;
    let mut value = None;
    let mut last = 0;
    while parameters.left() > 0 {
        let at = parameters.offset();
        let tag = parameters.u8()?;
        if tag <= last {
            return Err(parameters.error_at(
                at,
                format!(
                    "the parameters are out of order: parameter {tag} follows parameter {last}"
                ),
            ));
        }
        last = tag;

        match tag {
            parameter::NAME => {
                let text = read_text(&mut parameters)?.to_vec();
                name = Some(String::from_utf8(text).map_err(|_| {
                    parameters.error_at(at, "the contribution's name is not UTF-8")
                })?);
            }
            parameter::ITERATIONS => iterations_log2 = Some(u32::from(parameters.u8()?)),
            parameter::BEACON => value = Some(read_text(&mut parameters)?.to_vec()),
            _ => return Err(parameters.error_at(at, format!("parameter {tag} is unknown"))),
        }
    }

    match (kind, iterations_log2, value) {
        (kind::PERSON, None, None) => Ok(Source::Person { name }),
        (kind::BEACON, Some(iterations_log2), Some(value)) => Ok(Source::Beacon {
            name,
            iterations_log2,
            value,
        }),
        _ => Err(cursor.error_at(
            at,
            format!("the contribution has parameters that do not match its kind {kind}"),
        )),
    }
}

/// Reads a length of one byte, and the text of this length.
fn read_text<'a>(cursor: &mut Cursor<'a>) -> Result<&'a [u8], FormatError> {
    let length = cursor.u8()?;
    cursor.take(length.into())
}

/// Appends the kind of a contribution and its parameters.
///
/// # Errors
///
/// [`io::ErrorKind::InvalidInput`] for a value that does not fit into the format.
pub fn write_source(source: &Source, out: &mut Vec<u8>) -> io::Result<()> {
    let (kind, parameters) = parameters(source)?;
    out.extend(kind.to_le_bytes());
    out.extend((parameters.len() as u32).to_le_bytes());
    out.extend(parameters);
    Ok(())
}

/// Returns the kind of a contribution, and its encoded parameters.
fn parameters(source: &Source) -> io::Result<(u32, Vec<u8>)> {
    let mut out = Vec::new();
    let (Source::Person { name } | Source::Beacon { name, .. }) = source;
    if let Some(name) = name {
        out.push(parameter::NAME);
        write_text(name.as_bytes(), &mut out)?;
    }

    let Source::Beacon {
        iterations_log2,
        value,
        ..
    } = source
    else {
        return Ok((kind::PERSON, out));
    };
    let iterations_log2 = u8::try_from(*iterations_log2)
        .map_err(|_| invalid_input("the beacon has more than 2^255 iterations"))?;
    out.extend([parameter::ITERATIONS, iterations_log2, parameter::BEACON]);
    write_text(value, &mut out)?;
    Ok((kind::BEACON, out))
}

fn write_text(text: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let length = u8::try_from(text.len())
        .map_err(|_| invalid_input("a name or beacon value has more than 255 bytes"))?;
    out.push(length);
    out.extend(text);
    Ok(())
}

fn invalid_input(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
