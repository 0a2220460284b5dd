//! Encoding of a snapshot that is sent to another server or kept as a backup: chunks with a
//! checksum each.
//!
//! # What it guarantees
//!
//! [`Decoder`] returns a key-value pair only if the chunks that contain it are undamaged.
//! [`Decoder::finish`] succeeds only if all pairs were received once and in order. Encoder and
//! decoder hold at most one chunk and one pair in memory.
//!
//! # Limits
//!
//! Checksums detect accidental changes, but not deliberate ones. The caller must not use any pair
//! before the end, because the snapshot may be incomplete.
//!
//! # How it works
//!
//! ```text
//!   head | chunk 0 | chunk 1 | ... | last chunk
//!
//!   head    "KPSNAP" version format                           8 bytes
//!   chunk   check u32 | length u32 | kind u8 | payload        check: CRC-32 over the chunk's number (u64), then all after the check
//!           kind 1: the next part of the encoded pairs        each pair: key length u32, key, value length u32, value
//!           kind 2: the last chunk                            number of pairs u64, their total size u64, CRC-32 of all pairs u32
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use storage::Entries;

use super::codec::FORMAT;

const MAGIC: &[u8; 6] = b"KPSNAP";
/// Version of this encoding. The state inside of a snapshot has the version [`FORMAT`].
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 8;
const CHECKSUM_BYTES: usize = 4;
/// Size of the length before a payload, a key or a value.
const LENGTH_BYTES: usize = 4;
/// Size of the checksum, the length and the kind of a chunk.
const CHUNK_HEAD_BYTES: usize = CHECKSUM_BYTES + LENGTH_BYTES + 1;
/// Maximum number of bytes of key-value pairs in a chunk.
pub const CHUNK_BYTES: usize = 256 << 10;
/// Maximum size of a chunk that the decoder accepts, in bytes.
const MAX_CHUNK_BYTES: usize = 4 << 20;
const DATA: u8 = 1;
const END: u8 = 2;

/// The bytes are not a snapshot that this version can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The bytes do not begin with the header of a snapshot.
    #[error("the data does not begin with the header of a snapshot")]
    NoSnapshot,
    /// The snapshot has a version that this program does not support.
    #[error(
        "the snapshot has version {version} and state format {format}, but this program supports only version {VERSION} and format {FORMAT}"
    )]
    UnsupportedVersion {
        /// Version of the snapshot's encoding.
        version: u8,
        /// Version of the state in the snapshot.
        format: u8,
    },
    /// The chunk with this number is damaged, or is not in its correct place.
    #[error("chunk {0} of the snapshot is damaged or out of order")]
    Damaged(u64),
    /// The snapshot ends before its last chunk. Contains the number of the missing chunk.
    #[error("the snapshot is incomplete: chunk {0} is missing")]
    Truncated(u64),
    /// The numbers in the last chunk do not match the received pairs, or there are more bytes after
    /// the last chunk.
    #[error("the last chunk of the snapshot does not match the chunks before it")]
    Miscounted,
    /// The snapshot does not end with the log entry that the sender has announced, or does not
    /// contain the id of its last log entry.
    #[error("the snapshot does not contain the state that its sender announced")]
    WrongState,
}

/// The number, size and checksum of all key-value pairs, which the last chunk of a snapshot
/// contains.
#[derive(Clone, Debug, Default)]
struct Totals {
    pairs: u64,
    bytes: u64,
    check: crc32fast::Hasher,
}

impl Totals {
    fn add(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.check.update(piece);
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64_le(self.pairs);
        out.put_u64_le(self.bytes);
        out.put_u32_le(self.check.clone().finalize());
        out
    }
}

/// Returns the checksum of a chunk. It covers the chunk's number, to detect a wrong order.
fn checksum(number: u64, rest_of_chunk: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&number.to_le_bytes());
    hasher.update(rest_of_chunk);
    hasher.finalize()
}

enum Stage {
    Header,
    Data,
    Ended,
}

/// Encodes a snapshot as a header and a sequence of chunks. Reads key-value pairs from the engine
/// only when a chunk needs them.
pub struct Encoder<'a> {
    pairs: Entries<'a>,
    chunk_bytes: usize,
    /// Encoded pairs that are not in a chunk yet.
    pair_bytes: BytesMut,
    next: u64,
    totals: Totals,
    stage: Stage,
}

impl std::fmt::Debug for Encoder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encoder")
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl<'a> Encoder<'a> {
    /// Creates an encoder whose chunks contain up to `chunk_bytes` bytes of pairs. A value outside
    /// of 1 to [`CHUNK_BYTES`] is replaced by the nearest allowed one.
    pub(crate) fn new(pairs: Entries<'a>, chunk_bytes: usize) -> Self {
        Self {
            pairs,
            chunk_bytes: chunk_bytes.clamp(1, CHUNK_BYTES),
            pair_bytes: BytesMut::new(),
            next: 0,
            totals: Totals::default(),
            stage: Stage::Header,
        }
    }

    fn header() -> Bytes {
        let mut out = MAGIC.to_vec();
        out.extend([VERSION, FORMAT]);
        out.into()
    }

    fn chunk(&mut self, kind: u8, payload: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(CHUNK_HEAD_BYTES + payload.len());
        // A placeholder for the checksum, which covers the bytes after it.
        out.put_u32_le(0);
        let len = u32::try_from(payload.len()).expect("chunks are bounded far below 4 GiB");
        out.put_u32_le(len);
        out.put_u8(kind);
        out.put_slice(payload);

        let check = checksum(self.next, &out[CHECKSUM_BYTES..]);
        out[..CHECKSUM_BYTES].copy_from_slice(&check.to_le_bytes());

        self.next += 1;
        out.into()
    }

    fn next_chunk(&mut self) -> storage::Result<Bytes> {
        while self.pair_bytes.len() < self.chunk_bytes
            && let Some(pair) = self.pairs.next()
        {
            let (key, value) = pair?;
            for part in [key, value] {
                let len = u32::try_from(part.len()).expect("the engine's limits are below 4 GiB");
                self.pair_bytes.put_u32_le(len);
                self.pair_bytes.put_slice(&part);
            }
            self.totals.pairs += 1;
        }

        if self.pair_bytes.is_empty() {
            self.stage = Stage::Ended;
            let totals = self.totals.encode();
            return Ok(self.chunk(END, &totals));
        }

        let len = self.pair_bytes.len().min(self.chunk_bytes);
        let piece = self.pair_bytes.split_to(len);
        self.totals.add(&piece);
        Ok(self.chunk(DATA, &piece))
    }
}

impl Iterator for Encoder<'_> {
    type Item = storage::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.stage {
            Stage::Header => {
                self.stage = Stage::Data;
                Some(Ok(Self::header()))
            }
            Stage::Data => {
                let chunk = self.next_chunk();
                if chunk.is_err() {
                    self.stage = Stage::Ended;
                }
                Some(chunk)
            }
            Stage::Ended => None,
        }
    }
}

/// Decodes a snapshot that [`Encoder`] has encoded. The caller can divide the snapshot into pieces
/// of any size.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    has_header: bool,
    /// Received bytes of a header or chunk that is not complete yet.
    partial_chunk: BytesMut,
    /// Received bytes of a key-value pair that is not complete yet.
    pair_bytes: BytesMut,
    next: u64,
    totals: Totals,
    has_ended: bool,
}

impl Decoder {
    /// Processes the next bytes of the snapshot, and calls `pair` for each complete key-value pair.
    ///
    /// # Errors
    /// A [`StreamError`] if the snapshot is damaged, and errors of `pair`. Do not call this
    /// function again after an error.
    pub(crate) fn feed<E: From<StreamError>>(
        &mut self,
        bytes: &[u8],
        mut pair: impl FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        self.partial_chunk.extend_from_slice(bytes);
        if !self.has_header {
            if self.partial_chunk.len() < HEADER_BYTES {
                return Ok(());
            }
            read_header(&self.partial_chunk.split_to(HEADER_BYTES))?;
            self.has_header = true;
        }

        while let Some((kind, payload)) = self.next_chunk()? {
            if kind == END {
                self.end(&payload)?;
                continue;
            }

            self.totals.add(&payload);
            self.pair_bytes.unsplit(payload);
            while let Some((key, value)) = self.next_pair() {
                self.totals.pairs += 1;
                pair(key, value)?;
            }
        }
        Ok(())
    }

    fn next_chunk(&mut self) -> Result<Option<(u8, BytesMut)>, StreamError> {
        let damaged = StreamError::Damaged(self.next);
        if self.has_ended && !self.partial_chunk.is_empty() {
            return Err(StreamError::Miscounted);
        }
        if self.partial_chunk.len() < CHUNK_HEAD_BYTES {
            return Ok(None);
        }

        let mut header = &self.partial_chunk[..CHUNK_HEAD_BYTES];
        let expected = header.get_u32_le();
        let len = usize::try_from(header.get_u32_le()).unwrap_or(usize::MAX);
        let kind = header.get_u8();
        if len > MAX_CHUNK_BYTES || !matches!(kind, DATA | END) {
            return Err(damaged);
        }
        if self.partial_chunk.len() < CHUNK_HEAD_BYTES + len {
            return Ok(None);
        }

        let mut chunk = self.partial_chunk.split_to(CHUNK_HEAD_BYTES + len);
        if checksum(self.next, &chunk[CHECKSUM_BYTES..]) != expected {
            return Err(damaged);
        }

        self.next += 1;
        chunk.advance(CHUNK_HEAD_BYTES);
        Ok(Some((kind, chunk)))
    }

    fn next_pair(&mut self) -> Option<(Bytes, Bytes)> {
        let len_at = |at: usize| -> Option<usize> {
            let bytes = self.pair_bytes.get(at..)?.first_chunk()?;
            usize::try_from(u32::from_le_bytes(*bytes)).ok()
        };
        let key_len = len_at(0)?;
        let value_len = len_at(LENGTH_BYTES.checked_add(key_len)?)?;
        let data_len = key_len.checked_add(value_len)?;
        if self.pair_bytes.len() < data_len.checked_add(2 * LENGTH_BYTES)? {
            return None;
        }

        let mut take = |len| {
            self.pair_bytes.advance(LENGTH_BYTES);
            self.pair_bytes.split_to(len).freeze()
        };
        Some((take(key_len), take(value_len)))
    }

    fn end(&mut self, payload: &[u8]) -> Result<(), StreamError> {
        if payload != self.totals.encode() || !self.pair_bytes.is_empty() {
            return Err(StreamError::Miscounted);
        }
        self.has_ended = true;
        Ok(())
    }

    /// Ends the snapshot after the last byte.
    ///
    /// # Errors
    /// Returns a [`StreamError`] if the snapshot is incomplete.
    pub(crate) fn finish(self) -> Result<(), StreamError> {
        if self.has_ended {
            Ok(())
        } else {
            Err(StreamError::Truncated(self.next))
        }
    }
}

/// Checks whether bytes are a complete, undamaged snapshot. Does not store the data.
#[derive(Debug, Default)]
pub struct SnapshotCheck(Decoder);

impl SnapshotCheck {
    /// Processes the next bytes of the snapshot.
    ///
    /// # Errors
    /// Returns a [`StreamError`] if the bytes are damaged, or are not a snapshot.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), StreamError> {
        self.0.feed(bytes, |_, _| Ok(()))
    }

    /// Ends the check after the last byte.
    ///
    /// # Errors
    /// Returns a [`StreamError`] if the snapshot is incomplete.
    pub fn finish(self) -> Result<(), StreamError> {
        self.0.finish()
    }
}

fn read_header(header: &[u8]) -> Result<(), StreamError> {
    match header {
        [magic @ .., VERSION, FORMAT] if magic == MAGIC => Ok(()),
        [magic @ .., version, format] if magic == MAGIC => Err(StreamError::UnsupportedVersion {
            version: *version,
            format: *format,
        }),
        _ => Err(StreamError::NoSnapshot),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // clippy exempts test functions only, not their helpers
mod tests {
    use super::*;

    type Pairs = Vec<(Bytes, Bytes)>;

    fn pairs(count: u8) -> Pairs {
        let pair = |number: u8| {
            let value = vec![number; usize::from(number) * 7 % 60];
            (Bytes::from(vec![number]), Bytes::from(value))
        };
        (0..count).map(pair).collect()
    }

    fn chunks(pairs: &Pairs, chunk_bytes: usize) -> Vec<Bytes> {
        let entries = pairs.clone().into_iter().map(Ok);
        let encoder = Encoder::new(Box::new(entries), chunk_bytes);
        encoder.map(Result::unwrap).collect()
    }

    fn decode(bytes: &[u8], piece: usize) -> Result<Pairs, StreamError> {
        let mut decoder = Decoder::default();
        let mut found = Vec::new();
        for piece in bytes.chunks(piece) {
            decoder.feed(piece, |key, value| {
                found.push((key, value));
                Ok::<_, StreamError>(())
            })?;
        }
        decoder.finish().map(|()| found)
    }

    #[test]
    fn snapshot_stream_roundtrips_with_any_chunk_size() {
        for count in [0, 1, 30] {
            let pairs = pairs(count);
            for chunk_bytes in [1, 7, 64, CHUNK_BYTES] {
                let bytes = chunks(&pairs, chunk_bytes).concat();
                for piece in [1, 5, 1000, usize::MAX] {
                    assert_eq!(decode(&bytes, piece).as_ref(), Ok(&pairs));
                }
            }
        }
    }

    #[test]
    fn snapshot_encoder_reads_pairs_only_when_a_chunk_needs_them() {
        let asked = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let count = std::sync::Arc::clone(&asked);
        let entries = (0..1000).map(move |_| {
            count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            Ok((Bytes::from_static(b"key"), Bytes::from(vec![0; 100])))
        });
        let mut encoder = Encoder::new(Box::new(entries), 1000);
        for chunk in 0..5 {
            let most = 10 * chunk;
            assert!(asked.load(std::sync::atomic::Ordering::Relaxed) <= most);
            encoder.next().unwrap().unwrap();
        }
    }

    #[test]
    fn truncated_or_extended_snapshot_is_refused() {
        let bytes = chunks(&pairs(12), 50).concat();
        for cut in 0..bytes.len() {
            assert!(decode(&bytes[..cut], usize::MAX).is_err(), "cut at {cut}");
        }
        let longer = [&bytes[..], b"x"].concat();
        assert_eq!(decode(&longer, 1), Err(StreamError::Miscounted));
    }

    #[test]
    fn any_flipped_bit_in_a_snapshot_is_detected() {
        let pairs = pairs(12);
        let bytes = chunks(&pairs, 50).concat();
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let mut decoder = Decoder::default();
            let mut expected = pairs.iter();
            let fed = decoder.feed(&flipped, |key, value| {
                assert_eq!(expected.next(), Some(&(key, value)));
                Ok::<_, StreamError>(())
            });
            let whole = fed.and_then(|()| decoder.finish());
            assert!(whole.is_err(), "bit {bit}");
        }
    }

    #[test]
    fn missing_repeated_or_swapped_snapshot_chunks_are_detected() {
        let chunks = chunks(&pairs(12), 50);
        assert!(chunks.len() > 5);
        for at in 1..chunks.len() - 1 {
            let mut left_out = chunks.clone();
            left_out.remove(at);
            let mut repeated = chunks.clone();
            repeated.insert(at, chunks[at].clone());
            let mut exchanged = chunks.clone();
            exchanged.swap(at, at + 1);
            for changed in [left_out, repeated, exchanged] {
                assert!(decode(&changed.concat(), usize::MAX).is_err(), "{at}");
            }
        }
    }

    #[test]
    fn unknown_snapshot_version_is_reported() {
        let bytes = chunks(&pairs(3), 50).concat();
        for (at, (version, format)) in [(6, (99, FORMAT)), (7, (VERSION, 99))] {
            let mut foreign = bytes.clone();
            foreign[at] = 99;
            let expected = StreamError::UnsupportedVersion { version, format };
            assert_eq!(decode(&foreign, 3), Err(expected));
        }
        assert_eq!(decode(b"something else", 3), Err(StreamError::NoSnapshot));
    }

    #[test]
    fn oversized_snapshot_chunk_is_refused_without_allocation() {
        let mut bytes = chunks(&pairs(1), 50)[0].to_vec();
        bytes.extend([0, 0, 0, 0, 255, 255, 255, 255, DATA]);
        assert_eq!(decode(&bytes, 3), Err(StreamError::Damaged(0)));
    }
}
