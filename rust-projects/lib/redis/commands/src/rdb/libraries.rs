//! The payload of FUNCTION DUMP and FUNCTION RESTORE: `(0xf5, code) ..., version: u16, CRC-64`.

use std::io::{self, Write};

use bytes::Bytes;

use super::input::{Input, Numbers, payload_body};
use super::output::{Output, payload};
use super::{Error, Result};

/// The byte before the code of a library, in a payload and in a file.
pub(super) const LIBRARY: u8 = 0xf5;

/// Encodes the code of libraries of stored functions for FUNCTION RESTORE.
pub fn libraries_to_payload(libraries: &[Bytes]) -> Vec<u8> {
    payload(|out| write_libraries(libraries, out))
}

pub(super) fn write_libraries(libraries: &[Bytes], out: &mut impl Write) -> io::Result<()> {
    libraries.iter().try_for_each(|code| {
        out.byte(LIBRARY)?;
        out.string(code)
    })
}

/// Decodes a reply of FUNCTION DUMP, using about `max_bytes` of memory at most. Returns the code of
/// each library.
///
/// # Errors
/// The payload is damaged, too large, or contains something else.
pub fn libraries_from_payload(payload: &[u8], max_bytes: usize) -> Result<Vec<Bytes>> {
    let (mut body, _version) = payload_body(payload)?;
    let mut input = Input::new(&mut body, max_bytes);

    let mut libraries = Vec::new();
    while let Ok(kind) = input.bytes.byte() {
        if kind != LIBRARY {
            return Err(Error::Damaged("it does not contain stored functions"));
        }
        libraries.push(input.string()?);
    }
    Ok(libraries)
}
