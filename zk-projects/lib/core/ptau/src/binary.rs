//! The container that `.r1cs`, `.wtns`, `.zkey` and `.ptau` share: a magic word, a version, and
//! numbered sections.
//!
//! ```text
//! magic  4 bytes          "r1cs", "wtns", "zkey", "ptau"
//! version   u32
//! sections  u32           how many follow
//! each:     number u32, bytes u64, content
//! ```
//!
//! All numbers are little-endian. Sections may come in any order. [`Sections::parse`] checks every
//! header before any content is read, so that a truncated file, one with extra bytes or one of
//! another kind is refused at once, with the offset of the error.

use std::collections::BTreeMap;
use std::ops::Range;

use rayon::prelude::*;

const MAGIC_BYTES: usize = 4;
const VERSION_OFFSET: u64 = 4;
const SECTION_COUNT_OFFSET: u64 = 8;

/// The error for a malformed file. Offsets are in bytes from its beginning.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {problem} (at byte {offset})")]
pub struct FormatError {
    /// Kind of file: `r1cs`, `wtns`, `zkey`, `ptau`.
    pub file: &'static str,
    /// Offset in the file, in bytes.
    pub offset: u64,
    /// Description of the problem.
    pub problem: String,
}

/// The sections of one file. The file's bytes are in memory or memory-mapped.
#[derive(Debug, Clone)]
pub struct Sections<'a> {
    file: &'static str,
    bytes: &'a [u8],
    ranges: BTreeMap<u32, Range<usize>>,
}

impl<'a> Sections<'a> {
    /// Reads the headers of a file that begins with `magic` and has the given `version`.
    ///
    /// # Errors
    ///
    /// The file has another magic word or version, a section that occurs twice or reaches beyond
    /// the end, or bytes after the last section.
    pub fn parse(magic: &'static str, version: u32, bytes: &'a [u8]) -> Result<Self, FormatError> {
        Self::parse_fewer(magic, version, bytes, 0)
    }

    /// Like [`Self::parse`], for a file that has `missing` fewer sections than it declares.
    ///
    /// # Errors
    ///
    /// As [`Self::parse`].
    pub fn parse_fewer(
        magic: &'static str,
        version: u32,
        bytes: &'a [u8],
        missing: usize,
    ) -> Result<Self, FormatError> {
        let mut cursor = Cursor::new(magic, bytes, 0);
        let found = cursor.take(MAGIC_BYTES)?;
        if found != magic.as_bytes() {
            return Err(cursor.error_at(0, format!("begins with {found:?} instead of \"{magic}\"")));
        }

        let found = cursor.u32()?;
        if found != version {
            return Err(cursor.error_at(
                VERSION_OFFSET,
                format!(
                    "the file has format version {found}, but only version {version} is supported"
                ),
            ));
        }

        let mut ranges = BTreeMap::new();
        for _ in missing..cursor.u32()? as usize {
            let at = cursor.offset();
            let number = cursor.u32()?;
            let length = cursor.u64()?;
            let left = cursor.left();
            if length > left as u64 {
                let problem =
                    format!("section {number} declares {length} bytes, but only {left} are left");
                return Err(cursor.error_at(at, problem));
            }

            let start = cursor.position;
            cursor.position += length as usize;
            if ranges.insert(number, start..cursor.position).is_some() {
                return Err(cursor.error_at(at, format!("section {number} occurs twice")));
            }
        }

        if cursor.position < bytes.len() {
            let rest = bytes.len() - cursor.position;
            return Err(cursor.error(format!(
                "the file has {rest} unexpected bytes after the last section"
            )));
        }

        Ok(Self {
            file: magic,
            bytes,
            ranges,
        })
    }

    /// Returns the content of a section.
    ///
    /// # Errors
    ///
    /// There is no section with this number.
    pub fn section(&self, number: u32) -> Result<Cursor<'a>, FormatError> {
        let range = self.ranges.get(&number).ok_or_else(|| FormatError {
            file: self.file,
            offset: SECTION_COUNT_OFFSET,
            problem: format!("section {number} is missing"),
        })?;
        Ok(Cursor {
            file: self.file,
            bytes: &self.bytes[..range.end],
            position: range.start,
        })
    }

    /// Checks that there are no sections except those in `known`. An unknown section could change
    /// the meaning of the others.
    ///
    /// # Errors
    ///
    /// There is a section whose number is not in `known`.
    pub fn expect_only(&self, known: &[u32]) -> Result<(), FormatError> {
        let unknown = self
            .ranges
            .iter()
            .find(|(number, _)| !known.contains(number));
        match unknown {
            None => Ok(()),
            Some((number, range)) => Err(FormatError {
                file: self.file,
                offset: range.start as u64,
                problem: format!("section {number} is unknown"),
            }),
        }
    }

    /// Returns the numbers of the sections, ascending, with their lengths in bytes.
    pub fn lengths(&self) -> impl Iterator<Item = (u32, usize)> + '_ {
        self.ranges
            .iter()
            .map(|(number, range)| (*number, range.len()))
    }
}

/// A reader of one section. Its errors contain the offset in the file.
#[derive(Debug, Clone)]
pub struct Cursor<'a> {
    file: &'static str,
    /// The file from its start to the end of the section, so `position` is an offset in the file.
    bytes: &'a [u8],
    position: usize,
}

impl<'a> Cursor<'a> {
    /// Creates a reader of `bytes` from `position` on. Errors name the kind of file, `file`.
    #[must_use]
    pub fn new(file: &'static str, bytes: &'a [u8], position: usize) -> Self {
        Self {
            file,
            bytes,
            position,
        }
    }

    /// Returns the next `count` bytes.
    ///
    /// # Errors
    ///
    /// Fewer bytes are left.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], FormatError> {
        let rest = &self.bytes[self.position..];
        let Some(taken) = rest.get(..count) else {
            return Err(self.error(format!(
                "the data ends too early: {count} bytes expected, {} left",
                rest.len()
            )));
        };
        self.position += count;
        Ok(taken)
    }

    /// Returns a cursor over the next `count` bytes, and skips them.
    ///
    /// # Errors
    ///
    /// Fewer bytes are left.
    pub fn part(&mut self, count: usize) -> Result<Self, FormatError> {
        let position = self.position;
        self.take(count)?;
        Ok(Self {
            file: self.file,
            bytes: &self.bytes[..self.position],
            position,
        })
    }

    /// Reads the next byte as a number.
    ///
    /// # Errors
    ///
    /// No byte is left.
    pub fn u8(&mut self) -> Result<u8, FormatError> {
        Ok(self.take(1)?[0])
    }

    /// Reads the next four bytes as a number.
    ///
    /// # Errors
    ///
    /// Fewer bytes are left.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, FormatError> {
        let bytes = self.take(4)?;
        Ok(u32::from_le_bytes(bytes.try_into().expect("four bytes")))
    }

    /// Reads the next eight bytes as a number.
    ///
    /// # Errors
    ///
    /// Fewer bytes are left.
    pub fn u64(&mut self) -> Result<u64, FormatError> {
        let bytes = self.take(8)?;
        Ok(u64::from_le_bytes(bytes.try_into().expect("eight bytes")))
    }

    /// Returns the number of bytes left.
    #[must_use]
    pub fn left(&self) -> usize {
        self.bytes.len() - self.position
    }

    /// Returns the offset of the next byte in the file.
    #[must_use]
    #[inline]
    pub fn offset(&self) -> u64 {
        self.position as u64
    }

    /// Creates an error with the offset of the next byte.
    #[must_use]
    pub fn error(&self, problem: impl Into<String>) -> FormatError {
        self.error_at(self.offset(), problem)
    }

    /// Creates an error with the given offset.
    #[must_use]
    pub fn error_at(&self, offset: u64, problem: impl Into<String>) -> FormatError {
        FormatError {
            file: self.file,
            offset,
            problem: problem.into(),
        }
    }

    /// Checks that exactly `count` items of `bytes` bytes each are left. Call it before allocating
    /// memory for the items.
    ///
    /// # Errors
    ///
    /// More or fewer bytes are left. `noun` names the items.
    pub fn expect_left(&self, count: usize, bytes: usize, noun: &str) -> Result<(), FormatError> {
        if count.checked_mul(bytes) == Some(self.left()) {
            return Ok(());
        }
        Err(self.error(format!(
            "{count} {noun} of {bytes} bytes each do not match the section's length of {} bytes",
            self.left()
        )))
    }

    /// Checks that enough bytes are left for `count` items of at least `bytes` bytes each. Call it
    /// before allocating memory for the items.
    ///
    /// # Errors
    ///
    /// Fewer bytes are left. `noun` names the items.
    pub fn expect_at_least(
        &self,
        count: usize,
        bytes: usize,
        noun: &str,
    ) -> Result<(), FormatError> {
        if count
            .checked_mul(bytes)
            .is_some_and(|bytes| bytes <= self.left())
        {
            return Ok(());
        }
        Err(self.error(format!(
            "{count} {noun} of at least {bytes} bytes each are declared, but only {} bytes are left",
            self.left()
        )))
    }

    /// Checks that no bytes are left.
    ///
    /// # Errors
    ///
    /// Bytes are left.
    pub fn end(&self) -> Result<(), FormatError> {
        match self.left() {
            0 => Ok(()),
            left => Err(self.error(format!(
                "the section has {left} unexpected bytes at its end"
            ))),
        }
    }
}

/// Items of equal size in a file, which are not read yet.
#[derive(Debug, Clone)]
pub struct List<'a> {
    cursor: Cursor<'a>,
    item_bytes: usize,
}

impl<'a> List<'a> {
    /// Number of items that one thread reads at a time.
    const ITEMS_PER_TASK: usize = 1 << 10;

    /// Takes the rest of a section as `count` items of `item_bytes` bytes each.
    ///
    /// # Errors
    ///
    /// More or fewer bytes are left. `noun` names the items.
    pub fn new(
        cursor: Cursor<'a>,
        count: usize,
        item_bytes: usize,
        noun: &str,
    ) -> Result<Self, FormatError> {
        cursor.expect_left(count, item_bytes, noun)?;
        Ok(Self { cursor, item_bytes })
    }

    /// Returns the number of items.
    #[must_use]
    pub fn count(&self) -> usize {
        self.cursor.left() / self.item_bytes
    }

    /// Returns the position of the items in the file, in bytes.
    #[must_use]
    pub fn range(&self) -> Range<usize> {
        self.cursor.position..self.cursor.bytes.len()
    }

    /// Returns the bytes of all items.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        &self.cursor.bytes[self.range()]
    }

    /// Splits off the first `count` items, or all if there are fewer.
    pub fn take(&mut self, count: usize) -> Self {
        let part = self.cursor.part(count.min(self.count()) * self.item_bytes);
        Self {
            cursor: part.expect("at most the items that are left"),
            item_bytes: self.item_bytes,
        }
    }

    /// Splits the list into lists of `count` items. The last one can be shorter.
    pub fn chunks(&self, count: usize) -> impl Iterator<Item = Self> + use<'a> {
        let mut rest = self.clone();
        std::iter::from_fn(move || (rest.count() > 0).then(|| rest.take(count)))
    }

    /// Reads each item with the function `read`, on all cores.
    ///
    /// # Errors
    ///
    /// The error of the first invalid item.
    pub fn read<T: Clone + Default + Send>(
        &self,
        read: impl Fn(&mut Cursor<'_>) -> Result<T, FormatError> + Sync,
    ) -> Result<Vec<T>, FormatError> {
        let fill = |items: &mut [T], mut cursor| {
            for item in items {
                *item = read(&mut cursor)?;
            }
            Ok(())
        };

        let mut items = vec![T::default(); self.count()];
        let parts: Vec<_> = self.chunks(Self::ITEMS_PER_TASK).collect();
        let parts = items.par_chunks_mut(Self::ITEMS_PER_TASK).zip(parts);
        let error = parts.find_map_first(|(items, part)| fill(items, part.cursor).err());
        error.map_or(Ok(items), Err)
    }
}

/// A writer of a file's header and sections.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
}

impl<W: std::io::Write> Writer<W> {
    /// Begins a file with a given number of sections.
    ///
    /// # Errors
    ///
    /// If writing fails.
    pub fn new(mut out: W, magic: &str, version: u32, sections: u32) -> std::io::Result<Self> {
        out.write_all(magic.as_bytes())?;
        out.write_all(&version.to_le_bytes())?;
        out.write_all(&sections.to_le_bytes())?;
        Ok(Self { out })
    }

    /// Begins a section of exactly `bytes` bytes. The caller writes them to the returned writer.
    ///
    /// # Errors
    ///
    /// If writing fails.
    pub fn begin(&mut self, number: u32, bytes: u64) -> std::io::Result<&mut W> {
        self.out.write_all(&number.to_le_bytes())?;
        self.out.write_all(&bytes.to_le_bytes())?;
        Ok(&mut self.out)
    }

    /// Writes a whole section.
    ///
    /// # Errors
    ///
    /// If writing fails.
    pub fn section(&mut self, number: u32, content: &[u8]) -> std::io::Result<()> {
        self.begin(number, content.len() as u64)?.write_all(content)
    }

    /// Returns the inner writer, without flushing it.
    pub fn into_inner(self) -> W {
        self.out
    }
}
