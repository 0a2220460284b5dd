//! The codec of TiKV's services.

use std::marker::PhantomData;

use bytes::Buf;
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

/// A codec that copies each field out of a received message. With tonic's own codec, all fields
/// share the buffer of the message, so a short key keeps up to 16 MiB in memory.
pub(crate) struct CopyingCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for CopyingCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> Codec for CopyingCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(Default::default())
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<T, U: Message + Default> Decoder for CopyingCodec<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let message = buffer.copy_to_bytes(buffer.remaining());
        // prost copies the fields if it reads from a slice.
        let decoded = U::decode(&message[..]).map(Some);
        decoded.map_err(|error| Status::internal(error.to_string()))
    }
}
