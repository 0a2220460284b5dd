//! The bytes of a version in a leaf.
//!
//! A version is five little-endian numbers, each in as few bytes as it needs (*group varint*; Dean,
//! WSDM 2009). Most versions take 11 bytes. One that outgrows a field takes up to three bytes more,
//! so the index has no point at which an old store suddenly needs much more memory.

use super::version::{TOMBSTONE, Version};

/// The possible widths of the fields in bytes: position, segment, offset, length and stale count.
/// The smallest ones are generous, so that an overwrite rarely has to move the following entries.
const WIDTHS: [&[u8]; FIELDS] = [&[4, 5, 8], &[2, 3, 4], &[3, 4], &[0, 1, 4], &[1, 4]];
const FIELDS: usize = 5;
/// Maximum length of a version in bytes.
pub(super) const MAX_LEN: usize = 24;
/// Length of a usual version in bytes, in a store that has written terabytes.
pub(super) const USUAL_LEN: usize = 14;
/// Each field is accessed as eight bytes, which may reach beyond the version.
const WINDOW_LEN: usize = MAX_LEN + 8;

/// The positions of the fields in one [`Layout`].
#[derive(Clone, Copy)]
struct Fields {
    /// The offset of each field, followed by the total length.
    offsets: [u8; FIELDS + 1],
    /// The largest value of each field.
    masks: [u64; FIELDS],
}

static LAYOUTS: [Fields; 1 << Layout::BITS] = {
    let mut table = [Fields {
        offsets: [0; FIELDS + 1],
        masks: [0; FIELDS],
    }; 1 << Layout::BITS];

    let mut layout = 0;
    while layout < table.len() {
        let Fields { offsets, masks } = &mut table[layout];
        let mut digits = layout;
        let mut field = 0;
        while field < FIELDS {
            let width = WIDTHS[field][digits % WIDTHS[field].len()];
            offsets[field + 1] = offsets[field] + width;
            masks[field] = mask(width);
            digits /= WIDTHS[field].len();
            field += 1;
        }
        layout += 1;
    }
    table
};

/// The newest version of a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Newest {
    pub(super) version: Version,
    /// Number of superseded put records of the key on disk. A tombstone can be dropped only when
    /// it is 0.
    pub(super) stale: u32,
}

impl Newest {
    /// The marks of deletions are the largest lengths. Inverting them makes them the smallest.
    #[inline(always)]
    fn fields(self) -> [u64; FIELDS] {
        let Self { version, stale } = self;
        let len = if version.is_put() {
            version.len
        } else {
            TOMBSTONE - version.len
        };
        [
            version.seq,
            version.segment.into(),
            version.offset.into(),
            len.into(),
            stale.into(),
        ]
    }
}

/// The widths of the fields of a version: a number with one digit for each element of [`WIDTHS`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Layout(pub(super) u8);

impl Layout {
    /// Number of bits that suffice for all layouts.
    pub(super) const BITS: u32 = 7;

    /// Returns the shortest layout for `newest`.
    #[inline(always)]
    pub(super) fn of(newest: Newest) -> Self {
        let numbers = newest.fields();
        let with_digit = |field: usize, higher_digits: u8| {
            let is_too_narrow = |&&width: &&u8| numbers[field] > mask(width);
            let digit = WIDTHS[field].iter().filter(is_too_narrow).count();
            higher_digits * WIDTHS[field].len() as u8 + digit as u8
        };
        Self((0..FIELDS).rfold(0, |digits, field| with_digit(field, digits)))
    }

    /// Returns true if each field of `newest` fits into this layout.
    #[inline(always)]
    pub(super) fn holds(self, newest: Newest) -> bool {
        let numbers = newest.fields();
        (0..FIELDS).all(|field| numbers[field] <= self.field(field).1)
    }

    /// Returns the length of a version in bytes.
    #[inline(always)]
    pub(super) fn len(self) -> usize {
        LAYOUTS[usize::from(self.0)].offsets[FIELDS].into()
    }

    /// Writes `newest` to `target`, which must have [`Layout::len`] bytes.
    #[inline(always)]
    pub(super) fn write(self, newest: Newest, target: &mut [u8]) {
        let mut window = [0; WINDOW_LEN];
        for (field, number) in newest.fields().into_iter().enumerate() {
            let (offset, _) = self.field(field);
            window[offset..offset + 8].copy_from_slice(&number.to_le_bytes());
        }
        target.copy_from_slice(&window[..target.len()]);
    }

    /// Reads the version at the start of `bytes`. It does not say whether it is a deletion.
    #[inline(always)]
    pub(super) fn read(self, bytes: &[u8], is_put: bool) -> Newest {
        let mut padded;
        let window: &[u8; WINDOW_LEN] = if let Some(window) = bytes.first_chunk() {
            window
        } else {
            padded = [0; WINDOW_LEN];
            padded[..bytes.len()].copy_from_slice(bytes);
            &padded
        };

        let number = |field| {
            let (offset, mask) = self.field(field);
            let word = window[offset..]
                .first_chunk()
                .expect("the window is padded");
            u64::from_le_bytes(*word) & mask
        };
        let len = number(3) as u32;
        let version = Version {
            seq: number(0),
            segment: number(1) as u32,
            offset: number(2) as u32,
            len: if is_put { len } else { TOMBSTONE - len },
        };
        let stale = number(4) as u32;
        Newest { version, stale }
    }

    /// Returns the offset of a field, and its largest value.
    #[inline(always)]
    fn field(self, field: usize) -> (usize, u64) {
        let Fields { offsets, masks } = &LAYOUTS[usize::from(self.0)];
        (usize::from(offsets[field]).min(MAX_LEN), masks[field])
    }
}

/// Returns the largest number that fits into `width` bytes.
#[inline]
const fn mask(width: u8) -> u64 {
    !u64::MAX.unbounded_shl(8 * width as u32)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns numbers next to the powers of 256, and the largest one.
    fn boundary() -> impl Strategy<Value = u64> {
        (0..=8_u8, 0..2_u64).prop_map(|(width, more)| mask(width).saturating_add(more))
    }

    proptest! {
        #[test]
        fn version_of_any_size_is_read_as_it_was_written(
            [seq, segment, offset, len, stale] in prop::array::uniform5(boundary()),
        ) {
            let [segment, offset, len, stale] = [segment, offset, len, stale].map(|n| n as u32);
            for version in [
                Version::put(seq, segment, offset, len.min(u32::MAX - 2)),
                Version::tombstone(seq, segment, offset),
                Version::range_tombstone(seq, segment),
            ] {
                let newest = Newest { version, stale };
                let layout = Layout::of(newest);
                prop_assert!(layout.holds(newest) && layout.len() <= MAX_LEN);

                let mut bytes = [0xff; 2 * MAX_LEN];
                layout.write(newest, &mut bytes[..layout.len()]);
                for end in [layout.len(), bytes.len()] {
                    let read = layout.read(&bytes[..end], version.is_put());
                    prop_assert_eq!((read.version, read.stale), (version, stale));
                }
            }
        }
    }
}
