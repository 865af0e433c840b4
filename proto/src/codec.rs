//! How messages are read from a gRPC connection.

use std::marker::PhantomData;

use bytes::{Buf as _, Bytes};
use prost::{DecodeError, Message};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

/// First size of the two buffers of a call. They grow when they need to. Most messages are smaller, and
/// tonic's 8 KiB make the allocator take pages from the system and return them all the time.
const BUFFER_BYTES: usize = 1 << 10;
/// Messages of a stream that are ready are sent together, up to this size. This is tonic's default.
const SENT_TOGETHER_BYTES: usize = 32 << 10;

fn buffers() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, SENT_TOGETHER_BYTES)
}

/// What the receiver of a message gets.
pub trait Received: Sized {
    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError>;
}

impl<M: Message + Default> Received for M {
    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        M::decode(bytes)
    }
}

/// A message that its receiver decodes. A stream copies each item several times, which is expensive for a
/// large struct.
pub struct Undecoded<M>(Bytes, PhantomData<M>);

impl<M: Message> Undecoded<M> {
    pub fn merge_into(self, message: &mut M) -> Result<(), DecodeError> {
        message.merge(self.0)
    }
}

impl<M> Received for Undecoded<M> {
    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(Undecoded(bytes, PhantomData))
    }
}

/// Decodes each message from one piece of memory. tonic's own codec decodes through a wrapper that checks its
/// bounds for every field, and takes a third longer for a Region heartbeat.
#[derive(Clone, Debug)]
pub struct WholeMessageCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for WholeMessageCodec<T, U> {
    fn default() -> Self {
        WholeMessageCodec(PhantomData)
    }
}

impl<T, U> Codec for WholeMessageCodec<T, U>
where
    T: Message + Send + 'static,
    U: Received + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = WholeMessageDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(buffers())
    }

    fn decoder(&mut self) -> Self::Decoder {
        WholeMessageDecoder(PhantomData)
    }
}

#[derive(Clone, Debug)]
pub struct WholeMessageDecoder<U>(PhantomData<U>);

impl<U: Received> Decoder for WholeMessageDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buf: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // This takes the memory over and copies nothing.
        let message = buf.copy_to_bytes(buf.remaining());
        U::from_bytes(message).map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}
