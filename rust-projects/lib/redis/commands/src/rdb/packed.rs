//! Sequences that are packed into one string. Each item is a string, or an integer that stands for
//! its digits. The headers are little-endian.
//!
//! ```text
//!   intset     width: u32, count: u32, integer ...
//!   ziplist    size: u32, offset: u32, count: u16, (size of previous item, item) ..., 0xff
//!   listpack   size: u32, count: u16, (item, size of item) ..., 0xff
//! ```

use std::io::{self, Write};

use bytes::Bytes;

use super::input::{self, Input, Numbers, split};
use super::output::Output;
use super::{Error, Result, ensure};

const END: u8 = 0xff;
/// Length of a listpack without its items: the size, the count and [`END`].
const LISTPACK_OVERHEAD_BYTES: usize = size_of::<u32>() + size_of::<u16>() + 1;
const UNKNOWN_FORM: Error = Error::Damaged("an element has an unknown form");
const WRONG_SIZE: &str = "a sequence has a wrong size";

impl Input<'_> {
    pub(super) fn intset(&mut self) -> Result<Vec<Bytes>> {
        let packed = self.string()?;
        let mut rest = &packed[..];
        let width = rest.signed(4)?;
        let count = rest.signed(4)?;
        let is_valid = matches!(width, 2 | 4 | 8) && width * count == rest.len() as i64;
        ensure(is_valid, WRONG_SIZE)?;
        self.items(rest, |rest| rest.signed(width as usize).map(digits))
    }

    pub(super) fn ziplist(&mut self) -> Result<Vec<Bytes>> {
        self.sequence(4, ziplist_item)
    }

    pub(super) fn listpack(&mut self) -> Result<Vec<Bytes>> {
        self.sequence(0, listpack_item)
    }

    /// Reads a ziplist or a listpack. `skipped` bytes lie between its size and its count.
    fn sequence(
        &mut self,
        skipped: usize,
        item: fn(&mut &[u8]) -> Result<Bytes>,
    ) -> Result<Vec<Bytes>> {
        let packed = self.string()?;
        let mut rest = &packed[..];
        let size = u32::from_le_bytes(rest.array()?);
        split(&mut rest, skipped)?;
        let count = u16::from_le_bytes(rest.array()?);
        let has_end = rest.split_off_last() == Some(&END);
        ensure(has_end && size as usize == packed.len(), WRONG_SIZE)?;

        let items = self.items(rest, item)?;
        // The highest count stands for any number of items.
        ensure(
            count == u16::MAX || items.len() == usize::from(count),
            WRONG_SIZE,
        )?;
        Ok(items)
    }

    fn items(
        &mut self,
        mut rest: &[u8],
        item: impl Fn(&mut &[u8]) -> Result<Bytes>,
    ) -> Result<Vec<Bytes>> {
        let mut items = Vec::new();
        while !rest.is_empty() {
            let item = item(&mut rest)?;
            self.charge(item.len())?;
            items.push(item);
        }
        Ok(items)
    }
}

fn digits(integer: i64) -> Bytes {
    input::digits(integer).into()
}

fn string(rest: &mut &[u8], len: impl Into<u32>) -> Result<Bytes> {
    split(rest, len.into() as usize).map(Bytes::copy_from_slice)
}

fn ziplist_item(rest: &mut &[u8]) -> Result<Bytes> {
    // The size of the previous item is one byte, or 0xfe and four bytes.
    if rest.byte()? == 0xfe {
        split(rest, 4)?;
    }

    let len: u32 = match rest.byte()? {
        // Strings with a length of 6, 14 or 32 bits.
        first @ 0x00..0x40 => first.into(),
        first @ 0x40..0x80 => u16::from_be_bytes([first & 0x3f, rest.byte()?]).into(),
        0x80 => u32::from_be_bytes(rest.array()?),
        // Integers in the following bytes.
        0xc0 => return rest.signed(2).map(digits),
        0xd0 => return rest.signed(4).map(digits),
        0xe0 => return rest.signed(8).map(digits),
        0xf0 => return rest.signed(3).map(digits),
        0xfe => return rest.signed(1).map(digits),
        // The integers 0 to 12, in the first byte itself.
        first @ 0xf1..=0xfd => return Ok(digits((first - 0xf1).into())),
        _ => return Err(UNKNOWN_FORM),
    };
    string(rest, len)
}

/// Reads one item and the size after it. The first byte selects the form:
///
/// ```text
///   0xxxxxxx       an integer of 7 bits
///   10xxxxxx       a string with a length of 6 bits
///   110xxxxx       a signed integer of 13 bits
///   1110xxxx       a string with a length of 12 bits
///   0xf0           a string with a length of 32 bits
///   0xf1 to 0xf4   a signed integer of 2, 3, 4 or 8 bytes
/// ```
fn listpack_item(rest: &mut &[u8]) -> Result<Bytes> {
    let before = rest.len();
    let item = match rest.byte()? {
        first @ 0x00..0x80 => digits(first.into()),
        first @ 0x80..0xc0 => string(rest, first & 0x3f)?,
        // The shifts extend the sign of 13 bits.
        first @ 0xc0..0xe0 => digits((i16::from_be_bytes([first, rest.byte()?]) << 3 >> 3).into()),
        first @ 0xe0..0xf0 => {
            let len = u16::from_be_bytes([first & 0x0f, rest.byte()?]);
            string(rest, len)?
        }
        0xf0 => {
            let len = u32::from_le_bytes(rest.array()?);
            string(rest, len)?
        }
        first @ 0xf1..=0xf3 => digits(rest.signed(usize::from(first - 0xf1) + 2)?),
        0xf4 => digits(rest.signed(8)?),
        _ => return Err(UNKNOWN_FORM),
    };

    // The size of the item has 7 bits in each byte. Some sizes have a leading zero byte.
    let size_bytes = (before - rest.len()).ilog2() as usize / 7 + 1;
    let padding = usize::from(rest.first() == Some(&0));
    split(rest, padding + size_bytes)?;
    Ok(item)
}

/// An item of a listpack that is being written. [`listpack_item`] lists its forms.
#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    Integer(u64),
    String(&'a [u8]),
}

impl Item<'_> {
    /// Passes the encoded item to `take`, in three parts.
    fn encode<T>(self, take: impl FnOnce([&[u8]; 3]) -> T) -> T {
        let (head, body): (&[u8], &[u8]) = match self {
            Self::Integer(integer @ 0..0x80) => (&[integer as u8], &[]),
            Self::Integer(integer) => (&[0xf4], &integer.to_le_bytes()),
            Self::String(string) if string.len() < 0x40 => (&[0x80 | string.len() as u8], string),
            Self::String(string) => {
                let [a, b, c, d] = (string.len() as u32).to_le_bytes();
                (&[0xf0, a, b, c, d], string)
            }
        };

        let size = head.len() + body.len();
        // Redis expects a leading zero byte if all of 14, 21 or 28 bits are set.
        let last = (size + usize::from(size > 0x7f)).ilog2() as usize / 7;
        let mut tail = [0; 5];
        for (byte, group) in tail.iter_mut().zip((0..=last).rev()) {
            let follows_another = if group < last { 0x80 } else { 0 };
            *byte = (size >> (7 * group)) as u8 & 0x7f | follows_another;
        }
        take([head, body, &tail[..=last]])
    }
}

/// Writes a string that is the listpack of `items`.
pub(super) fn write_listpack(items: &[Item<'_>], out: &mut impl Write) -> io::Result<()> {
    let len = |item: &Item<'_>| item.encode(|parts| parts.map(<[u8]>::len).iter().sum::<usize>());
    let size = LISTPACK_OVERHEAD_BYTES + items.iter().map(len).sum::<usize>();
    let count = u16::try_from(items.len()).unwrap_or(u16::MAX);

    out.length(size as u64)?;
    out.write_all(&(size as u32).to_le_bytes())?;
    out.write_all(&count.to_le_bytes())?;
    for item in items {
        item.encode(|parts| parts.iter().try_for_each(|part| out.write_all(part)))?;
    }
    out.byte(END)
}
