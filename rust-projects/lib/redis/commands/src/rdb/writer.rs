//! Writes a `dump.rdb`.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;

use super::file::{DATABASE, END, EXPIRY, KEYPROOF_PROPERTY, PROPERTY, TIME_PROPERTY};
use super::libraries::write_libraries;
use super::output::{Output, VERSION};
use super::{CRC, Value};
use crate::Database;

const BUFFER_BYTES: usize = 256 << 10;

/// An RDB file that is being written. It is valid only after [`Writer::finish`].
pub struct Writer<W: Write> {
    out: BufWriter<Checksummed<W>>,
    database: Option<Database>,
}

impl<W: Write> Writer<W> {
    /// Begins the snapshot of the time `taken_at_s`, in seconds since 1970, with the code of its
    /// `libraries` of functions.
    ///
    /// # Errors
    /// Writing failed.
    pub fn new(file: W, taken_at_s: u64, libraries: &[Bytes]) -> io::Result<Self> {
        let digest = CRC.digest();
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, Checksummed { file, digest });

        write!(out, "REDIS{VERSION:04}")?;
        for (name, value) in [
            (&b"redis-ver"[..], crate::REDIS_VERSION),
            (KEYPROOF_PROPERTY, env!("CARGO_PKG_VERSION")),
            (TIME_PROPERTY, &taken_at_s.to_string()),
        ] {
            out.byte(PROPERTY)?;
            out.field(name, value.as_bytes())?;
        }
        write_libraries(libraries, &mut out)?;

        Ok(Self {
            out,
            database: None,
        })
    }

    /// Adds a key, which the file must not have yet.
    ///
    /// # Errors
    /// Writing failed.
    pub fn add(
        &mut self,
        database: Database,
        key: &[u8],
        value: &Value,
        expires_at_ms: Option<u64>,
    ) -> io::Result<()> {
        value.write(self.begin_key(database, key, value.kind(), expires_at_ms)?)
    }

    /// Writes the end and the checksum, and returns the file.
    ///
    /// # Errors
    /// Writing failed.
    pub fn finish(mut self) -> io::Result<W> {
        self.out.byte(END)?;
        let Checksummed { mut file, digest } = self.out.into_inner()?;
        file.write_all(&digest.finalize().to_le_bytes())?;
        Ok(file)
    }

    /// Writes all that precedes a value of the type `kind`. Returns the output for that value.
    pub(crate) fn begin_key(
        &mut self,
        database: Database,
        key: &[u8],
        kind: u8,
        expires_at_ms: Option<u64>,
    ) -> io::Result<&mut impl Write> {
        let out = &mut self.out;
        if self.database.replace(database) != Some(database) {
            out.byte(DATABASE)?;
            out.length(database.number().into())?;
        }
        if let Some(at) = expires_at_ms {
            out.byte(EXPIRY)?;
            // Redis reads a signed time.
            out.write_all(&i64::try_from(at).unwrap_or(i64::MAX).to_le_bytes())?;
        }

        out.byte(kind)?;
        out.string(key)?;
        Ok(out)
    }
}

/// A file, and the checksum of the bytes that were written to it.
struct Checksummed<W> {
    file: W,
    digest: crc::Digest<'static, u64, crc::Table<16>>,
}

impl<W: Write> Write for Checksummed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.file.write(bytes)?;
        self.digest.update(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
