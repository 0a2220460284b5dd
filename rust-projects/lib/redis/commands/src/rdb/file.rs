//! Reads the keys of a `dump.rdb`.

use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Take};

use bytes::Bytes;

use super::expiring_hash::FieldExpiries;
use super::input::{Input, Numbers};
use super::libraries::LIBRARY;
use super::value::MODULE;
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
    /// The expiry times of those fields of a hash that have their own, in the same form.
    pub field_expiries: FieldExpiries,
}

/// The data of modules in a file, which [`File::read`] skips.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ModuleData {
    /// The database and the name of each key whose value belongs to a module.
    pub keys: Vec<(u64, Bytes)>,
    /// The name of each module type with data outside of keys, such as a search index.
    pub auxiliary: Vec<String>,
}

/// The keys of an RDB file, in the file's order. Do not continue after an error.
pub struct File<R> {
    /// The unread bytes before the checksum.
    rest: BufReader<Take<R>>,
    database: u64,
    libraries: Vec<Bytes>,
    is_valkey: bool,
    module_data: ModuleData,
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
            is_valkey: header.starts_with(b"VALKEY"),
            module_data: ModuleData::default(),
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

    /// Returns the data of modules that [`File::read`] has skipped.
    pub fn into_module_data(self) -> ModuleData {
        self.module_data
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
                MODULE_DATA => self.module_data.auxiliary.push(input.skip_module_data()?),
                MODULE => {
                    self.module_data.keys.push((self.database, input.string()?));
                    input.skip_module_data()?;
                    expires_at_ms = None;
                }
                kind => {
                    let key = input.string()?;
                    let in_key = |error| Error::InKey(key.clone(), Box::new(error));
                    let (value, field_expiries) = input
                        .value_with_expiries(kind, self.is_valkey)
                        .map_err(in_key)?;
                    let expires_at_ms = expires_at_ms.take();
                    // Old versions of Redis could save empty collections.
                    if !value.is_void() {
                        return Ok(Some(Record {
                            database: self.database,
                            key,
                            value,
                            expires_at_ms,
                            field_expiries,
                        }));
                    }
                }
            }
        }

        ensure(self.rest.fill_buf()?.is_empty(), "bytes follow the end")?;
        Ok(None)
    }
}

impl Input<'_> {
    /// Skips a module's data: the id of its type, and items that each begin with their kind.
    /// Returns the name of the type.
    fn skip_module_data(&mut self) -> Result<String> {
        const END_OF_ITEMS: u64 = 0;
        const SIGNED: u64 = 1;
        const UNSIGNED: u64 = 2;
        const FLOAT: u64 = 3;
        const DOUBLE: u64 = 4;
        const STRING: u64 = 5;

        let id = self.length()?;
        loop {
            match self.length()? {
                END_OF_ITEMS => return Ok(module_type_name(id)),
                SIGNED | UNSIGNED => _ = self.length()?,
                FLOAT => _ = self.bytes.array::<4>()?,
                DOUBLE => _ = self.bytes.array::<8>()?,
                STRING => _ = self.string()?,
                _ => return Err(Error::Damaged("a module's item has an unknown form")),
            }
        }
    }
}

/// Decodes the id of a module type: nine characters of 6 bits each, and a version of 10 bits.
fn module_type_name(id: u64) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

    let character = |index: u32| char::from(ALPHABET[(id >> (58 - 6 * index)) as usize & 0x3f]);
    (0..9).map(character).collect()
}
