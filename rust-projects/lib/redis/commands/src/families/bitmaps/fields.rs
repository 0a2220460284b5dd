//! Commands for integers of 1 to 64 bits, at any position in a string.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use super::Bitmap;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::keyspace::PAGE_BYTES;
use crate::number::parse_i64;
use crate::parse::arguments::integer;
use crate::parse::options::upper;
use crate::{Context, Overlay, Result};

/// The position and the type of an integer.
struct Field {
    /// Position of the highest bit.
    offset: usize,
    bits: usize,
    is_signed: bool,
}

/// The treatment of a number that does not fit into its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

enum Action {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

type Step = (Field, Action);

impl Field {
    /// Parses a type such as `u8`, and an offset in bits or, after `#`, in fields of this type.
    fn parse(name: &[u8], offset: &[u8]) -> CommandResult<Self> {
        let (is_signed, bits) = match name.split_first().map(|(c, bits)| (*c, parse_i64(bits))) {
            Some((b'i', Some(bits @ 1..=64))) => (true, bits),
            Some((b'u', Some(bits @ 1..=63))) => (false, bits),
            _ => return refuse(INVALID_TYPE),
        };

        let offset = match offset {
            [b'#', index @ ..] => parse_i64(index).and_then(|index| index.checked_mul(bits)),
            _ => parse_i64(offset),
        };

        Ok(Self {
            bits: bits as usize,
            is_signed,
            ..Self::bit(offset)?
        })
    }

    /// Returns the field of one bit. `offset` is `None` if the argument is not an integer.
    fn bit(offset: Option<i64>) -> CommandResult<Self> {
        let Some(Ok(offset)) = offset.map(u32::try_from) else {
            return refuse("ERR bit offset is not an integer or out of range");
        };
        Ok(Self {
            offset: offset as usize,
            bits: 1,
            is_signed: false,
        })
    }

    /// Returns the indexes of the bytes that contain the field; at most nine.
    fn bytes(&self) -> Range<usize> {
        self.offset / 8..(self.offset + self.bits).div_ceil(8)
    }

    /// Returns the number of bits between the field and the end of its last byte.
    fn shift(&self) -> usize {
        self.bytes().end * 8 - self.offset - self.bits
    }

    fn values(&self) -> RangeInclusive<i128> {
        let min = if self.is_signed {
            -1 << (self.bits - 1)
        } else {
            0
        };
        min..=min + (1 << self.bits) - 1
    }

    /// Returns the value of this type that has the same lowest bits as `number`.
    fn wrap(&self, number: i128) -> i128 {
        let min = *self.values().start();
        (number - min).rem_euclid(1 << self.bits) + min
    }

    fn fit(&self, number: i128, overflow: Overflow) -> Option<i128> {
        let values = self.values();
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(number.clamp(*values.start(), *values.end())),
            Overflow::Fail => values.contains(&number).then_some(number),
        }
    }
}

const INVALID_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

fn parse(mut args: &[Bytes]) -> CommandResult<Vec<Step>> {
    let mut steps = Vec::new();
    let mut overflow = Overflow::Wrap;

    while let Some(name) = args.split_off_first() {
        args = match (&upper(name)[..], args) {
            (b"GET", [kind, offset, rest @ ..]) => {
                steps.push((Field::parse(kind, offset)?, Action::Get));
                rest
            }
            (name @ (b"SET" | b"INCRBY"), [kind, offset, number, rest @ ..]) => {
                let action = if name == b"SET" {
                    Action::Set
                } else {
                    Action::Add
                };
                steps.push((
                    Field::parse(kind, offset)?,
                    action(integer(number)?, overflow),
                ));
                rest
            }
            (b"OVERFLOW", [mode, rest @ ..]) => {
                overflow = match &upper(mode)[..] {
                    b"WRAP" => Overflow::Wrap,
                    b"SAT" => Overflow::Saturate,
                    b"FAIL" => Overflow::Fail,
                    _ => return refuse("ERR Invalid OVERFLOW type specified"),
                };
                rest
            }
            _ => return refuse(SYNTAX),
        };
    }
    Ok(steps)
}

/// A string, and the new values of the bytes that a command has changed, by their indexes.
struct Editor<'a> {
    bitmap: Bitmap<'a>,
    changes: BTreeMap<usize, u8>,
}

impl Editor<'_> {
    /// Returns the bytes in `range` with the changes applied. Reads nothing if all of them have
    /// changed.
    fn bytes(&self, range: Range<usize>) -> Result<Vec<u8>> {
        let changes = self.changes.range(range.clone());
        let mut bytes = if changes.clone().count() < range.len() {
            self.bitmap.bytes(range.clone())?
        } else {
            vec![0; range.len()]
        };
        for (index, &byte) in changes {
            bytes[index - range.start] = byte;
        }
        Ok(bytes)
    }

    fn apply(&mut self, field: &Field, action: &Action) -> Result<Reply> {
        let bytes = self.bytes(field.bytes())?;
        let word = (bytes.iter()).fold(0, |word, &byte| word << 8 | i128::from(byte));
        let old = field.wrap(word >> field.shift());

        let new = match *action {
            Action::Get => return Ok(Reply::Integer(old as i64)),
            Action::Set(number, overflow) if field.is_signed => field.fit(number.into(), overflow),
            Action::Set(number, overflow) => field.fit(number.cast_unsigned().into(), overflow),
            Action::Add(number, overflow) => field.fit(old + i128::from(number), overflow),
        };

        // `word` holds all bytes of the field. Flip only the bits that change.
        let flipped = (old ^ new.unwrap_or(old)) & ((1 << field.bits) - 1);
        let word = (word ^ flipped << field.shift()).to_le_bytes();
        // As in Redis, even a step that fails extends the value.
        if flipped != 0 || field.bytes().end > self.bitmap.len() {
            self.changes.extend(field.bytes().rev().zip(word));
        }

        Ok(match (new, action) {
            (None, _) => Reply::Null,
            (Some(_), Action::Set(..)) => Reply::Integer(old as i64),
            (Some(new), _) => Reply::Integer(new as i64),
        })
    }

    /// Writes the changes, with one write for each page of the value in `entry`.
    fn save(&self, entry: &KeyEntry<'_>, batch: &mut Batch) -> CommandResult<()> {
        let Bitmap { context, key, .. } = self.bitmap;
        let Some((last, _)) = self.changes.last_key_value() else {
            return Ok(());
        };

        context.check_key(key)?;
        context.check_len(*last as u64 + 1)?;

        let indexes = Vec::from_iter(self.changes.keys().copied());
        let pages = indexes.chunk_by(|a, b| a / PAGE_BYTES == b / PAGE_BYTES);
        context.check_written(pages.clone().skip(1).count() * PAGE_BYTES)?;

        // Each write must see the metadata and the chunks that the previous one has stored.
        let mut overlay = Overlay::new(context.reader);
        let mut shown = batch.len();
        for (number, page) in pages.enumerate() {
            let patch = self.bytes(page[0]..page[page.len() - 1] + 1)?;
            if number == 0 {
                entry.write_at(batch, page[0], &patch)?;
                continue;
            }

            overlay.apply(&batch.ops()[shown..]);
            shown = batch.len();
            let context = Context {
                reader: &overlay,
                ..*context
            };
            KeyEntry::read_string(&context, key)?.write_at(batch, page[0], &patch)?;
        }

        context.notify(batch, Class::String, "setbit", key);
        Ok(())
    }
}

/// `GETBIT key offset`: returns one bit; 0 after the end of the value.
pub(crate) fn getbit(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let step = (Field::bit(parse_i64(&args[2]))?, Action::Get);
    Ok(run(&args[1], &[step], context, batch)?.remove(0))
}

/// `SETBIT key offset bit`: sets one bit and returns the old one.
pub(crate) fn setbit(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let field = Field::bit(parse_i64(&args[2]))?;
    let Some(bit @ (0 | 1)) = parse_i64(&args[3]) else {
        return refuse("ERR bit is not an integer or out of range");
    };

    let step = (field, Action::Set(bit, Overflow::Wrap));
    Ok(run(&args[1], &[step], context, batch)?.remove(0))
}

/// `BITFIELD key step ...`: reads, sets or increments integers. Returns one item for each.
pub(crate) fn bitfield(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    run(&args[1], &parse(&args[2..])?, context, batch).map(Reply::Array)
}

/// `BITFIELD_RO key step ...`: works like BITFIELD, but accepts only GET.
pub(crate) fn bitfield_ro(
    args: &[Bytes],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult {
    let steps = parse(&args[2..])?;
    if !only_read(&steps) {
        return refuse("ERR BITFIELD_RO only supports the GET subcommand");
    }
    run(&args[1], &steps, context, batch).map(Reply::Array)
}

fn only_read(steps: &[Step]) -> bool {
    steps.iter().all(|step| matches!(step, (_, Action::Get)))
}

/// Returns one reply for each step.
fn run(
    key: &[u8],
    steps: &[Step],
    context: &Context<'_>,
    batch: &mut Batch,
) -> CommandResult<Vec<Reply>> {
    let entry = (!only_read(steps))
        .then(|| KeyEntry::read_string(context, key))
        .transpose()?;
    let metadata = match &entry {
        Some(entry) => entry.metadata().cloned(),
        None => context.use_string(key)?,
    };

    let mut editor = Editor {
        bitmap: Bitmap {
            context,
            key,
            metadata,
        },
        changes: BTreeMap::new(),
    };

    let replies = steps
        .iter()
        .map(|(field, action)| editor.apply(field, action));
    let replies = replies.collect::<Result<_>>()?;
    if let Some(entry) = &entry {
        editor.save(entry, batch)?;
    }
    Ok(replies)
}
