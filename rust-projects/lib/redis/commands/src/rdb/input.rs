//! Reads lengths and strings.
//!
//! The two highest bits of the first byte select the form. The lengths are big-endian.
//!
//! ```text
//!   00, 01              a length of 6 or 14 bits
//!   0x80, 0x81          a length of 32 or 64 bits follows
//!   0xc0, 0xc1, 0xc2    a string of digits, as a little-endian integer of 1, 2 or 4 bytes
//!   0xc3                a compressed string: its length, its original length, its bytes
//! ```

use std::io::{self, Read};

use bytes::Bytes;

use super::{Attributes, CRC, Error, Result, ensure};

/// Memory that a string of a value takes in addition to its bytes.
const STRING_OVERHEAD_BYTES: usize = size_of::<Bytes>();
/// Memory that a string gets before its bytes have been read.
const FIRST_READ_BYTES: u64 = 16 << 10;

/// Reads numbers of a fixed size.
pub(super) trait Numbers: Read {
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn byte(&mut self) -> Result<u8> {
        self.array().map(u8::from_le_bytes)
    }

    /// Reads a signed little-endian integer of 1 to 8 bytes.
    fn signed(&mut self, len: usize) -> Result<i64> {
        // Read into the highest bytes, so that the shift extends the sign.
        let mut bytes = [0; 8];
        self.read_exact(&mut bytes[8 - len..])?;
        Ok(i64::from_le_bytes(bytes) >> (64 - 8 * len))
    }
}

impl<R: Read + ?Sized> Numbers for R {}

/// Removes the first `len` bytes from `input`, and returns them.
pub(super) fn split<'a>(input: &mut &'a [u8], len: usize) -> Result<&'a [u8]> {
    let start = input.split_off(..len);
    start.ok_or(Error::Damaged("a length is too large"))
}

pub(super) fn digits(integer: i64) -> Vec<u8> {
    itoa::Buffer::new().format(integer).into()
}

/// Verifies the checksum of `payload`, and returns the bytes before its version, and that version.
pub(super) fn payload_body(payload: &[u8]) -> Result<(&[u8], u16)> {
    let (checked, sum) = payload.split_last_chunk().ok_or(Error::Checksum)?;
    if CRC.checksum(checked) != u64::from_le_bytes(*sum) {
        return Err(Error::Checksum);
    }

    let (body, version) = checked.split_last_chunk().ok_or(Error::Checksum)?;
    Ok((body, u16::from_le_bytes(*version)))
}

/// The bytes of a payload or a file.
pub(super) struct Input<'a> {
    pub(super) bytes: &'a mut dyn Read,
    /// Memory that the value may still take, in bytes. A short input can hold a large value.
    free_bytes: usize,
    /// The attributes of the key that were skipped so far.
    pub(super) attributes: Attributes,
}

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a mut dyn Read, max_bytes: usize) -> Self {
        Self {
            bytes,
            free_bytes: max_bytes,
            attributes: Attributes::default(),
        }
    }

    /// Counts the memory for a string of `len` bytes.
    pub(super) fn charge(&mut self, len: usize) -> Result<()> {
        let cost = len.saturating_add(STRING_OVERHEAD_BYTES);
        self.free_bytes = self.free_bytes.checked_sub(cost).ok_or(Error::TooLarge)?;
        Ok(())
    }

    pub(super) fn length(&mut self) -> Result<u64> {
        let first = self.bytes.byte()?;
        self.length_after(first)
    }

    fn length_after(&mut self, first: u8) -> Result<u64> {
        Ok(match first {
            0x00..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.bytes.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.bytes.array()?).into(),
            0x81 => u64::from_be_bytes(self.bytes.array()?),
            _ => return Err(Error::Damaged("a length has an unknown form")),
        })
    }

    pub(super) fn string(&mut self) -> Result<Bytes> {
        let string = match self.bytes.byte()? {
            first @ 0xc0..=0xc2 => digits(self.bytes.signed(1 << (first & 3))?),
            0xc3 => {
                let len = self.length()?;
                let original_len = self.length()?;
                if original_len > self.free_bytes as u64 {
                    return Err(Error::TooLarge);
                }
                decompress(&self.read_bytes(len)?, original_len as usize)?
            }
            first => {
                let len = self.length_after(first)?;
                self.read_bytes(len)?
            }
        };

        self.charge(string.len())?;
        Ok(string.into())
    }

    fn read_bytes(&mut self, len: u64) -> Result<Vec<u8>> {
        // The buffer grows as the bytes arrive.
        let mut bytes = vec![0; len.min(FIRST_READ_BYTES) as usize];
        self.bytes.read_exact(&mut bytes)?;
        if let rest @ 1.. = len - bytes.len() as u64
            && (&mut *self.bytes).take(rest).read_to_end(&mut bytes)? as u64 != rest
        {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(bytes)
    }
}

/// Decompresses LZF. The three highest bits of a control byte are 0 if literal bytes follow.
/// Otherwise they are the length of a repetition, and the other bits begin its distance.
fn decompress(mut input: &[u8], len: usize) -> Result<Vec<u8>> {
    const DAMAGE: &str = "a compressed string is invalid";
    let mut output = Vec::with_capacity(len.min(FIRST_READ_BYTES as usize));
    while !input.is_empty() && output.len() <= len {
        let control = usize::from(input.byte()?);
        let repeated = match control >> 5 {
            0 => {
                output.extend(split(&mut input, control + 1)?);
                continue;
            }
            // The length is stored minus 2. If it fills the three bits, the next byte adds to it.
            7 => 2 + 7 + usize::from(input.byte()?),
            short => 2 + short,
        };

        let distance = ((control & 0x1f) << 8) + usize::from(input.byte()?) + 1;
        ensure(distance <= output.len(), DAMAGE)?;
        // A repetition can overlap its own result, which then has the period `distance`.
        let (start, end) = (output.len() - distance, output.len() + repeated);
        while output.len() < end {
            let available = output.len() - start;
            output.extend_from_within(start..start + available.min(end - output.len()));
        }
    }

    ensure(output.len() == len, DAMAGE)?;
    Ok(output)
}
