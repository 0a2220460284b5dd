//! Reads the keys of a `dump.rdb`.

use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Take};

use bytes::Bytes;

use super::input::{Input, Numbers};
use super::libraries::LIBRARY;
use super::{CRC, Error, Result, Value, ensure};

const SLOT_SIZES: u8 = 0xf4;
const MODULE_DATA: u8 = 0xf7;
const IDLE_TIME: u8 = 0xf8;
const FREQUENCY: u8 = 0xf9;
const PROPERTY: u8 = 0xfa;
const DATABASE_SIZES: u8 = 0xfb;
const EXPIRY: u8 = 0xfc;
const DATABASE: u8 = 0xfe;
const END: u8 = 0xff;

/// A key of a file.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// The number of the database.
    pub database: u64,
    /// The name of the key.
    pub key: Bytes,
    /// The value, which is never [void](Value::is_void).
    pub value: Value,
    /// Expiry time in milliseconds since 1970, which may have passed.
    pub expires_at_ms: Option<u64>,
}

/// The keys of an RDB file, in the file's order. Do not continue after an error.
pub struct File<R> {
    /// The unread bytes before the checksum.
    rest: BufReader<Take<R>>,
    database: u64,
    libraries: Vec<Bytes>,
}

impl<R: Read + Seek> File<R> {
    /// Reads all of `file` to verify its checksum.
    ///
    /// # Errors
    /// The file cannot be read, is not an RDB file, or has a wrong checksum.
    pub fn open(mut file: R) -> Result<Self> {
        const HEADER_BYTES: usize = "REDIS0010".len();
        const CHECKSUM_BYTES: u64 = 8;

        let mut header = Vec::new();
        (&mut file)
            .take(HEADER_BYTES as u64)
            .read_to_end(&mut header)?;
        if !header.starts_with(b"REDIS0") && !header.starts_with(b"VALKEY") {
            return Err(Error::NotRdb);
        }

        let len = file.seek(SeekFrom::End(0))?.saturating_sub(CHECKSUM_BYTES);
        file.rewind()?;
        let mut checked = BufReader::new((&mut file).take(len));
        let mut digest = CRC.digest();
        while let bytes @ [_, ..] = checked.fill_buf()? {
            digest.update(bytes);
            let len = bytes.len();
            checked.consume(len);
        }

        // With `rdbchecksum no`, Redis writes 0.
        let checksum = u64::from_le_bytes(file.array()?);
        if checksum != 0 && checksum != digest.finalize() {
            return Err(Error::Checksum);
        }

        file.rewind()?;
        let mut rest = BufReader::new(file.take(len));
        rest.array::<HEADER_BYTES>()?;
        Ok(Self {
            rest,
            database: 0,
            libraries: Vec::new(),
        })
    }

    /// Returns the code of each library of stored functions. Redis writes them before the first
    /// key.
    ///
    /// # Errors
    /// As [`File::read`].
    pub fn into_libraries(mut self) -> Result<Vec<Bytes>> {
        self.read()?;
        Ok(self.libraries)
    }

    /// Returns the next key; `None` at the end.
    ///
    /// # Errors
    /// The file is damaged, or contains something that is not supported.
    pub fn read(&mut self) -> Result<Option<Record>> {
        let mut input = Input {
            bytes: &mut self.rest,
            free_bytes: usize::MAX,
        };
        let mut expires_at_ms = None;

        loop {
            match input.bytes.byte()? {
                END => break,
                DATABASE => self.database = input.length()?,
                EXPIRY => expires_at_ms = Some(input.bytes.signed(8)?.max(0).cast_unsigned()),
                SLOT_SIZES => _ = (input.length()?, input.length()?, input.length()?),
                DATABASE_SIZES => _ = (input.length()?, input.length()?),
                PROPERTY => _ = (input.string()?, input.string()?),
                LIBRARY => self.libraries.push(input.string()?),
                IDLE_TIME => _ = input.length()?,
                FREQUENCY => _ = input.bytes.byte()?,
                MODULE_DATA => return Err(Error::Unsupported("files with data of modules")),
                kind => {
                    let key = input.string()?;
                    let in_key = |error| Error::InKey(key.clone(), Box::new(error));
                    let value = input.value(kind).map_err(in_key)?;
                    let expires_at_ms = expires_at_ms.take();
                    // Old versions of Redis could save empty collections.
                    if !value.is_void() {
                        return Ok(Some(Record {
                            database: self.database,
                            key,
                            value,
                            expires_at_ms,
                        }));
                    }
                }
            }
        }

        ensure(self.rest.fill_buf()?.is_empty(), "bytes follow the end")?;
        Ok(None)
    }
}
