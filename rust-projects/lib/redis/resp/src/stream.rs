//! Buffered reads and writes on a blocking stream. The read buffer grows only with the received
//! bytes.

use std::io::{ErrorKind, Read, Result, Write};

use bytes::BytesMut;

/// Memory reserved for one read, in bytes.
pub(crate) const READ_CHUNK_BYTES: usize = 16 * 1024;

/// Maximum number of bytes per read. The memory for a read is zeroed first, and for larger reads
/// this would cost more than it saves.
const MAX_READ_BYTES: usize = 64 * 1024;

/// Reserves memory in `buf` for the next read: 16 KiB. If more bytes are `missing`, reserves more,
/// but at most as much as `buf` already holds.
pub(crate) fn reserve(buf: &mut BytesMut, missing: usize) {
    // Allocate a new chunk only if little room is left. Otherwise each small read would allocate.
    let wanted = missing.min(buf.len()).max(READ_CHUNK_BYTES / 4);
    if buf.capacity() - buf.len() < wanted {
        buf.reserve(wanted.max(READ_CHUNK_BYTES));
    }
}

/// Appends one read to `buf`, within its capacity. Returns 0 at the end of the stream. After an
/// error, `buf` is unchanged.
pub(crate) fn read_some<S: Read>(stream: &mut S, buf: &mut BytesMut) -> Result<usize> {
    let filled = buf.len();
    let room = (buf.capacity() - filled).clamp(1, MAX_READ_BYTES);
    buf.resize(filled + room, 0);

    let read = loop {
        match stream.read(&mut buf[filled..]) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            other => break other,
        }
    };

    buf.truncate(filled + read.as_ref().map_or(0, |read| *read));
    read
}

/// Writes and clears `output`, unless it is empty. Clears `output` after an error too.
pub(crate) fn write_out<S: Write>(stream: &mut S, output: &mut Vec<u8>) -> Result<()> {
    if output.is_empty() {
        return Ok(());
    }
    let written = stream.write_all(output).and_then(|()| stream.flush());
    output.clear();
    written
}
