//! Commands that treat a string as a sequence of bits. Bit 0 is the highest bit of the first byte.

mod fields;

use std::ops::Range;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::count;
use crate::families::strings::range_within;
use crate::keyspace::{CHUNK_BYTES, Metadata};
use crate::parse::arguments::integer;
use crate::parse::options::upper;
use crate::{Context, Result};

pub(crate) use fields::{bitfield, bitfield_ro, getbit, setbit};

/// Number of bytes of a value that are read at a time.
const BLOCK_BYTES: usize = 4 * CHUNK_BYTES;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Bit {
    Zero,
    One,
}

/// A string. It is read in parts, because it can be far larger than a command needs.
struct Bitmap<'a> {
    context: &'a Context<'a>,
    key: &'a [u8],
    /// `None` if the key does not exist.
    metadata: Option<Metadata>,
}

impl<'a> Bitmap<'a> {
    fn read(context: &'a Context<'a>, key: &'a [u8]) -> CommandResult<Self> {
        let metadata = context.use_string(key)?;
        Ok(Self {
            context,
            key,
            metadata,
        })
    }

    fn len(&self) -> usize {
        self.metadata.as_ref().map_or(0, Metadata::len)
    }

    /// Returns the bytes in `range`. Those after the end of the value are 0.
    fn bytes(&self, range: Range<usize>) -> Result<Vec<u8>> {
        let stored = range.start..range.end.min(self.len());
        let mut bytes: Vec<u8> = match &self.metadata {
            Some(metadata) if !stored.is_empty() => {
                metadata.part(self.context.reader, self.key, stored)?.into()
            }
            _ => Vec::new(),
        };
        bytes.resize(range.len(), 0);
        Ok(bytes)
    }

    /// Returns the bytes that contain the positions `bits`, in blocks with the position of their
    /// first bit. A bit of a block is set if it lies in `bits` and the stored bit equals `wanted`.
    fn matches(
        &self,
        bits: Range<usize>,
        wanted: Bit,
    ) -> impl Iterator<Item = Result<(usize, Vec<u8>)>> {
        let first = bits.start / 8;
        let end = bits.end.div_ceil(8);
        (first..end).step_by(BLOCK_BYTES).map(move |start| {
            let mut block = self.bytes(start..end.min(start + BLOCK_BYTES))?;
            if wanted == Bit::Zero {
                invert(&mut block);
            }

            // Clear the bits before and after the range.
            if start == first {
                block[0] &= 0xff >> (bits.start % 8);
            }
            if let Some(last) = block.get_mut(end - 1 - start) {
                *last &= 0xff << (end * 8 - bits.end);
            }
            Ok((start * 8, block))
        })
    }

    /// Returns the positions of the bits from `first` to `last`, which count units of `unit` bits.
    fn bit_range(&self, first: i64, last: i64, unit: usize) -> Range<usize> {
        let len = self.len() * 8 / unit;
        let [first, last] = [first, last].map(|at| at.max(-(len as i64)));
        let units = range_within(len, first, last).unwrap_or_default();
        units.start * unit..units.end * unit
    }
}

fn invert(bytes: &mut [u8]) {
    for byte in bytes {
        *byte = !*byte;
    }
}

/// Returns the index of the first byte that is not 0.
fn first_nonzero(bytes: &[u8]) -> Option<usize> {
    const ZEROS: [u8; 32] = [0; 32];
    let (groups, _) = bytes.as_chunks();
    let skipped = groups.iter().take_while(|&&group| group == ZEROS).count() * ZEROS.len();
    Some(skipped + bytes[skipped..].iter().position(|&byte| byte != 0)?)
}

/// Parses `[BYTE | BIT]`, and returns the number of bits in this unit.
fn unit(name: Option<&Bytes>) -> CommandResult<usize> {
    match name.map(|name| upper(name)).as_deref() {
        None | Some(b"BYTE") => Ok(8),
        Some(b"BIT") => Ok(1),
        _ => refuse(SYNTAX),
    }
}

/// `BITCOUNT key [start end [BYTE | BIT]]`: returns the number of set bits.
pub(crate) fn bitcount(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let bitmap = Bitmap::read(context, &args[1])?;
    let (first, last) = match &args[2..] {
        _ if bitmap.metadata.is_none() => return Ok(count(0)),
        [] => (0, -1),
        [first, last] | [first, last, _] => (integer(first)?, integer(last)?),
        _ => return refuse(SYNTAX),
    };
    if last < first && first < 0 {
        return Ok(count(0));
    }

    let bits = bitmap.bit_range(first, last, unit(args.get(4))?);
    let mut total = 0_u64;
    for block in bitmap.matches(bits, Bit::One) {
        let (_, block) = block?;
        let (words, rest) = block.as_chunks();
        let in_words = words
            .iter()
            .map(|&word| u64::from_ne_bytes(word).count_ones());
        let ones: u32 = in_words
            .chain(rest.iter().map(|byte| byte.count_ones()))
            .sum();
        total += u64::from(ones);
    }
    Ok(count(total))
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`: returns the first position of the bit, or -1.
pub(crate) fn bitpos(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let wanted = match integer(&args[2])? {
        0 => Bit::Zero,
        1 => Bit::One,
        _ => return refuse("ERR The bit argument must be 1 or 0."),
    };

    let bitmap = Bitmap::read(context, &args[1])?;
    if bitmap.metadata.is_none() {
        return Ok(Reply::Integer(if wanted == Bit::One { -1 } else { 0 }));
    }
    if args.len() > 6 {
        return refuse(SYNTAX);
    }

    let first = args.get(3).map_or(Ok(0), |first| integer(first))?;
    let unit = unit(args.get(5))?;
    let last = args.get(4).map(|last| integer(last)).transpose()?;
    let bits = bitmap.bit_range(first, last.unwrap_or(-1), unit);

    for block in bitmap.matches(bits.clone(), wanted) {
        let (start, block) = block?;
        if let Some(index) = first_nonzero(&block) {
            let within_byte = block[index].leading_zeros() as usize;
            return Ok(count(start + index * 8 + within_byte));
        }
    }

    // A range without an end includes the zeros after the value.
    if wanted == Bit::Zero && last.is_none() && !bits.is_empty() {
        Ok(count(bits.end))
    } else {
        Ok(Reply::Integer(-1))
    }
}

/// `BITOP operation target key ...`: stores a bitwise combination and returns its length.
pub(crate) fn bitop(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let key = &args[2];
    let sources = &args[3..];
    let result = match &upper(&args[1])[..] {
        b"AND" => combine(context, sources, 0xff, |a, b| a & b),
        b"OR" => combine(context, sources, 0, |a, b| a | b),
        b"XOR" => combine(context, sources, 0, |a, b| a ^ b),
        b"NOT" if sources.len() == 1 => combine(context, sources, 0, |_, b| !b),
        b"NOT" => refuse("ERR BITOP NOT must be called with a single source key."),
        _ => refuse(SYNTAX),
    }?;

    context.check(key, &result)?;
    let target = KeyEntry::read(context, key)?;
    if !result.is_empty() {
        target.set(batch, &result, None)?;
        context.notify(batch, Class::String, "set", key);
    } else if target.remove(batch)? {
        context.notify(batch, Class::Generic, "del", key);
    }
    Ok(count(result.len()))
}

/// Folds the values of `keys` byte by byte, beginning with `initial`. Shorter values are filled up
/// with zeros.
fn combine(
    context: &Context<'_>,
    keys: &[Bytes],
    initial: u8,
    operation: impl Fn(u8, u8) -> u8,
) -> CommandResult<Bytes> {
    let mut len = 0;
    for key in keys {
        len = len.max(Bitmap::read(context, key)?.len());
    }
    context.check_written(len)?;

    let mut result = vec![initial; len];
    // Read the metadata again, because it can contain the value, and there can be many keys.
    for key in keys {
        let metadata = context.get(key)?;
        let source = Bitmap {
            context,
            key,
            metadata,
        };
        let starts = (0..).step_by(BLOCK_BYTES);
        for (start, block) in starts.zip(result.chunks_mut(BLOCK_BYTES)) {
            let bytes = source.bytes(start..start + block.len())?;
            for (byte, other) in block.iter_mut().zip(bytes) {
                *byte = operation(*byte, other);
            }
        }
    }
    Ok(result.into())
}
