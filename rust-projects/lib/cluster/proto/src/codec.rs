//! The codecs of TiKV's services.

use std::marker::PhantomData;

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::ProstEncoder;

/// A codec that copies each field out of a received message. With tonic's own codec, all fields
/// share the buffer of the message, so a short key keeps up to 16 MiB in memory.
#[derive(Debug)]
pub struct CopyingCodec<T, U>(PhantomData<(T, U)>);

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
        decode(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}

/// Decodes a message, and copies its fields out of `bytes`.
///
/// # Errors
/// The bytes are not a message of this type.
pub fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Status> {
    // prost copies the fields if it reads from a slice.
    T::decode(&bytes[..]).map_err(|error| Status::internal(error.to_string()))
}

/// A message of any type. [`Message`] itself cannot be encoded through `dyn`.
pub trait AnyMessage: Send {
    /// Appends the encoded message to `buffer`.
    fn write(&self, buffer: &mut EncodeBuf<'_>);
}

impl<T: Message> AnyMessage for T {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode(buffer).expect("the buffer grows as needed");
    }
}

/// A codec that many methods of a server can share. It leaves the requests encoded.
#[derive(Debug)]
pub struct AnyCodec;

impl Codec for AnyCodec {
    type Encode = Box<dyn AnyMessage>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for AnyCodec {
    type Item = Box<dyn AnyMessage>;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer);
        Ok(())
    }
}

impl Decoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
