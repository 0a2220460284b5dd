//! Reads the keys of a `dump.rdb`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Take};

use bytes::Bytes;

use super::content::KEY_METADATA;
use super::input::{Input, Numbers};
use super::libraries::LIBRARY;
use super::value::templated;
use super::{CRC, Content, Error, Result, ensure};

const HEADER_BYTES: usize = "REDIS0010".len();
const BUFFER_BYTES: usize = 64 << 10;

// Hashes that refer to a `TEMPLATE` by its id.
const HASH_AS_ID_IN_LISTPACK: u8 = 30;
const HASH_AS_ID_AND_STRINGS: u8 = 32;
/// The opcodes count down from 255, and the types of values up from 0.
const FIRST_OPCODE: u8 = 0x80;
const NO_EVICTION: u8 = 0xf1;
const TEMPLATE: u8 = 0xf2;
const VALKEY_SLOT_IMPORT: u8 = 0xf3;
const SLOT_SIZES: u8 = 0xf4;
const MODULE_DATA: u8 = 0xf7;
const IDLE_TIME: u8 = 0xf8;
const FREQUENCY: u8 = 0xf9;
pub(super) const PROPERTY: u8 = 0xfa;
const DATABASE_SIZES: u8 = 0xfb;
pub(super) const EXPIRY: u8 = 0xfc;
pub(super) const DATABASE: u8 = 0xfe;
pub(super) const END: u8 = 0xff;

pub(super) const TIME_PROPERTY: &[u8] = b"ctime";
pub(super) const KEYPROOF_PROPERTY: &[u8] = b"keyproof-ver";

/// A key of a file.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// The number of the database.
    pub database: u64,
    /// The name of the key.
    pub key: Bytes,
    /// The content, which is never [void](Content::is_void).
    pub content: Content,
    /// Expiry time in milliseconds since 1970, which may have passed.
    pub expires_at_ms: Option<u64>,
}

/// The facts at the beginning of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Header {
    /// The time of the snapshot in seconds since 1970, if the file records it.
    pub taken_at_s: Option<u64>,
    /// True if a [`Writer`](super::Writer) has written the file.
    pub is_from_keyproof: bool,
    /// True if the file has neither keys nor functions.
    pub is_empty: bool,
}

impl Header {
    /// Reads the beginning of `file`. Does not verify its checksum.
    ///
    /// # Errors
    /// The file cannot be read, is not an RDB file, or is damaged.
    pub fn read(file: impl Read) -> Result<Self> {
        let mut file = BufReader::new(file.take(BUFFER_BYTES as u64));
        read_magic(&mut file)?;
        let mut input = Input::new(&mut file, BUFFER_BYTES);
        let mut header = Self::default();

        let mut opcode = input.bytes.byte()?;
        while opcode == PROPERTY {
            let (name, value) = (input.string()?, input.string()?);
            if name == TIME_PROPERTY {
                header.taken_at_s = str::from_utf8(&value).ok().and_then(|it| it.parse().ok());
            }
            header.is_from_keyproof |= name == KEYPROOF_PROPERTY;
            opcode = input.bytes.byte()?;
        }

        // Commands follow the checksum if this is the preamble of an append-only file.
        header.is_empty = opcode == END && file.array::<8>().is_ok() && file.fill_buf()?.is_empty();
        Ok(header)
    }
}

/// Reads the name and the version of the format. Returns true if it is that of Valkey.
fn read_magic(file: &mut impl Read) -> Result<bool> {
    let mut magic = Vec::new();
    file.take(HEADER_BYTES as u64).read_to_end(&mut magic)?;
    let version = magic
        .strip_prefix(b"REDIS")
        .or(magic.strip_prefix(b"VALKEY"));
    match version {
        Some(version @ [_, ..]) if version.iter().all(u8::is_ascii_digit) => Ok(magic[0] == b'V'),
        _ => Err(Error::NotRdb),
    }
}

/// The keys of an RDB file, in the file's order. Do not continue after an error.
pub struct File<R> {
    /// The unread bytes before the checksum.
    rest: BufReader<Take<R>>,
    database: u64,
    libraries: Vec<Bytes>,
    is_valkey: bool,
    /// The names of the fields of each template, by its id.
    templates: BTreeMap<u64, Vec<Bytes>>,
    modules: Vec<String>,
}

impl<R: Read + Seek> File<R> {
    /// Reads all of `file` to verify its checksum.
    ///
    /// # Errors
    /// The file cannot be read, is not an RDB file, or has a wrong checksum.
    pub fn open(mut file: R) -> Result<Self> {
        const CHECKSUM_BYTES: u64 = 8;

        let is_valkey = read_magic(&mut file)?;
        let len = file.seek(SeekFrom::End(0))?.saturating_sub(CHECKSUM_BYTES);
        file.rewind()?;
        let mut checked = BufReader::with_capacity(BUFFER_BYTES, (&mut file).take(len));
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
        let mut rest = BufReader::with_capacity(BUFFER_BYTES, file.take(len));
        rest.array::<HEADER_BYTES>()?;
        Ok(Self {
            rest,
            database: 0,
            libraries: Vec::new(),
            is_valkey,
            templates: BTreeMap::new(),
            modules: Vec::new(),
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

    /// Returns the name of each module type with data outside of keys, such as a search index,
    /// which [`File::read`] has skipped.
    pub fn into_modules(self) -> Vec<String> {
        self.modules
    }

    /// Returns the next key; `None` at the end.
    ///
    /// # Errors
    /// The file is damaged, or contains something that is not supported.
    pub fn read(&mut self) -> Result<Option<Record>> {
        let mut input = Input::new(&mut self.rest, usize::MAX);
        let mut expires_at_ms = None;

        loop {
            match (input.bytes.byte()?, self.is_valkey) {
                (END, _) => break,
                (DATABASE, _) => self.database = input.length()?,
                (EXPIRY, _) => expires_at_ms = Some(input.bytes.signed(8)?.max(0).cast_unsigned()),
                (SLOT_SIZES, _) => _ = (input.length()?, input.length()?, input.length()?),
                (DATABASE_SIZES, _) => _ = (input.length()?, input.length()?),
                (PROPERTY, _) => _ = (input.string()?, input.string()?),
                (LIBRARY, _) => self.libraries.push(input.string()?),
                (IDLE_TIME, _) => _ = input.length()?,
                (FREQUENCY, _) => _ = input.bytes.byte()?,
                (MODULE_DATA, _) => {
                    self.modules.push(module_type_name(input.length()?));
                    input.skip_module_items()?;
                }
                (NO_EVICTION, false) => input.attributes.is_protected = true,
                (KEY_METADATA, false) => input.skip_key_metadata()?,
                (TEMPLATE, false) => {
                    let id = input.length()?;
                    self.templates.insert(id, input.counted(Input::string)?);
                }
                (VALKEY_SLOT_IMPORT, true) => {
                    let _job = input.string()?;
                    input.skip_counted(|input| Ok((input.length()?, input.length()?)))?;
                }
                (opcode @ FIRST_OPCODE.., _) => return Err(Error::UnknownType(opcode)),
                (kind, is_valkey) => {
                    let key = input.string()?;
                    let content = match kind {
                        HASH_AS_ID_IN_LISTPACK | HASH_AS_ID_AND_STRINGS if !is_valkey => {
                            input.templated_hash(kind, &self.templates)
                        }
                        _ => input.content(kind, is_valkey),
                    };
                    let content =
                        content.map_err(|error| Error::InKey(key.clone(), error.into()))?;

                    let expires_at_ms = expires_at_ms.take();
                    // Old versions of Redis could save empty collections.
                    if !content.is_void() {
                        return Ok(Some(Record {
                            database: self.database,
                            key,
                            content,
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

impl Input<'_> {
    /// Reads a hash that has the id of one of `templates`, and the values.
    fn templated_hash(
        &mut self,
        kind: u8,
        templates: &BTreeMap<u64, Vec<Bytes>>,
    ) -> Result<Content> {
        let names = |id: Option<u64>| {
            let names = id.and_then(|id| templates.get(&id));
            names.ok_or(Error::Damaged("a template is missing"))
        };

        let value = if kind == HASH_AS_ID_AND_STRINGS {
            let names = names(Some(self.length()?))?;
            self.values_of(names)?
        } else {
            let items = self.listpack()?;
            let id = items
                .first()
                .and_then(|id| str::from_utf8(id).ok()?.parse().ok());
            templated(names(id)?, &items[1..])?
        };
        Ok(self.with_attributes(Some(value)))
    }
}

/// Decodes the id of a module type: nine characters of 6 bits each, and a version of 10 bits.
fn module_type_name(id: u64) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

    let character = |index: u32| char::from(ALPHABET[(id >> (58 - 6 * index)) as usize & 0x3f]);
    (0..9).map(character).collect()
}
