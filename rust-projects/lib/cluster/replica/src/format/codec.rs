//! Encoding of log entries, of the state machine's own values and of snapshots. Numbers are
//! little-endian, and each part of variable length follows its length. Decoding never panics, and
//! never allocates more memory than the size of the input.

use bytes::{Buf, BufMut, Bytes};
use raft::Configuration;

/// Error: the bytes are not valid in the format of this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data is incomplete, or was written by a newer version")]
pub struct Malformed;

type Result<T> = std::result::Result<T, Malformed>;

/// Decodes numbers and byte strings from the front of a buffer.
pub(crate) struct Decoder(pub(crate) Bytes);

impl Decoder {
    pub(crate) fn u8(&mut self) -> Result<u8> {
        self.0.try_get_u8().map_err(|_| Malformed)
    }

    pub(crate) fn u32(&mut self) -> Result<u32> {
        self.0.try_get_u32_le().map_err(|_| Malformed)
    }

    pub(crate) fn u64(&mut self) -> Result<u64> {
        self.0.try_get_u64_le().map_err(|_| Malformed)
    }

    pub(crate) fn u128(&mut self) -> Result<u128> {
        self.0.try_get_u128_le().map_err(|_| Malformed)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut array = [0; N];
        self.0
            .try_copy_to_slice(&mut array)
            .map_err(|_| Malformed)?;
        Ok(array)
    }

    pub(crate) fn text(&mut self) -> Result<String> {
        String::from_utf8(self.bytes()?.to_vec()).map_err(|_| Malformed)
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes> {
        let len = usize::try_from(self.u32()?).map_err(|_| Malformed)?;
        if len > self.0.len() {
            return Err(Malformed);
        }
        Ok(self.0.split_to(len))
    }

    pub(crate) fn optional_bytes(&mut self) -> Result<Option<Bytes>> {
        (self.u8()? != 0).then(|| self.bytes()).transpose()
    }

    /// Decodes the number of items, and then each item with `item`.
    pub(crate) fn many<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = self.u32()?;
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns an error if the buffer is not empty.
    pub(crate) fn end(self) -> Result<()> {
        self.is_empty().then_some(()).ok_or(Malformed)
    }
}

pub(crate) fn put_bytes(out: &mut impl BufMut, bytes: &[u8]) {
    put_len(out, bytes.len());
    out.put_slice(bytes);
}

pub(crate) fn put_len(out: &mut impl BufMut, len: usize) {
    let len =
        u32::try_from(len).expect("requests are bounded far below 4 GiB before they get here");
    out.put_u32_le(len);
}

pub(crate) fn put_optional_bytes(out: &mut impl BufMut, bytes: Option<&[u8]>) {
    out.put_u8(bytes.is_some().into());
    bytes.into_iter().for_each(|bytes| put_bytes(out, bytes));
}

pub(crate) fn put_configuration(out: &mut Vec<u8>, configuration: &Configuration) {
    let Configuration {
        voters,
        outgoing,
        learners,
        incoming_learners,
    } = configuration;
    for part in [voters, outgoing, learners, incoming_learners] {
        put_len(out, part.len());
        for &node in part {
            out.put_u64_le(node);
        }
    }
}

pub(crate) fn configuration(decoder: &mut Decoder) -> Result<Configuration> {
    let mut part = || Ok(decoder.many(Decoder::u64)?.into_iter().collect());
    Ok(Configuration {
        voters: part()?,
        outgoing: part()?,
        learners: part()?,
        incoming_learners: part()?,
    })
}
