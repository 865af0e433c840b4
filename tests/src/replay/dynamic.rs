//! Calls any RPC of the compiled descriptors without generated code. Messages are converted from and to JSON.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use bytes::{Buf, BufMut};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions,
};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// Messages that may wait in each direction of a stream. If the buffer is full, sending waits.
const STREAM_BUFFER: usize = 4096;

/// Timeout of connecting and of unary calls.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The compiled protobuf descriptors.
#[derive(Debug, Clone)]
pub struct Wire {
    pool: DescriptorPool,
}

/// An RPC with its message types.
#[derive(Debug, Clone)]
pub struct Rpc {
    path: http::uri::PathAndQuery,
    pub request: MessageDescriptor,
    pub response: MessageDescriptor,
    pub client_streams: bool,
    pub server_streams: bool,
}

impl Wire {
    /// Reads the descriptors of the crate `proto`, and those of gRPC's health checks.
    pub fn compiled() -> Result<Wire> {
        let mut pool = DescriptorPool::decode(proto::DESCRIPTORS)?;
        pool.decode_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)?;
        Ok(Wire { pool })
    }

    /// Finds an RPC by a name such as `pdpb.PD/GetMembers`.
    pub fn rpc(&self, name: &str) -> Result<Rpc> {
        let (service, method) =
            name.split_once('/').with_context(|| format!("{name} is not service/method"))?;
        let service =
            self.pool.get_service_by_name(service).with_context(|| format!("no service {service}"))?;
        let method =
            service.methods().find(|m| m.name() == method).with_context(|| format!("no rpc {name}"))?;
        Ok(Rpc {
            path: format!("/{name}").parse()?,
            request: method.input(),
            response: method.output(),
            client_streams: method.is_client_streaming(),
            server_streams: method.is_server_streaming(),
        })
    }

    /// Finds a message type by its full name.
    pub fn message(&self, name: &str) -> Result<MessageDescriptor> {
        self.pool.get_message_by_name(name).with_context(|| format!("no message {name}"))
    }
}

/// Parses protobuf JSON. Unknown fields are errors, because otherwise a recorded field that is missing in the
/// descriptors would be dropped unnoticed.
pub fn from_json(kind: &MessageDescriptor, json: &Value) -> Result<DynamicMessage> {
    let options = DeserializeOptions::new().deny_unknown_fields(true);
    DynamicMessage::deserialize_with_options(kind.clone(), json, &options)
        .with_context(|| format!("{} from {json}", kind.full_name()))
}

/// Converts a message to protobuf JSON. Field names are those of the .proto files, 64-bit numbers are
/// strings, and default values are omitted.
pub fn to_json(message: &DynamicMessage) -> Result<Value> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(true)
        .stringify_64_bit_integers(true);
    Ok(message.serialize_with_options(serde_json::value::Serializer, &options)?)
}

/// One HTTP/2 connection to a server.
#[derive(Debug, Clone)]
pub struct Connection {
    channel: Channel,
    wire: Wire,
}

impl Connection {
    /// Connects to `address` (`host:port`).
    pub async fn open(wire: &Wire, address: &str) -> Result<Connection> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .connect_timeout(TIMEOUT)
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(TIMEOUT)
            .keep_alive_while_idle(true);
        let channel = endpoint.connect().await.with_context(|| format!("connecting to {address}"))?;
        Ok(Connection { channel, wire: wire.clone() })
    }

    /// Sends a unary request.
    ///
    /// # Errors
    ///
    /// Returns the status of the server, or `DeadlineExceeded` if there is no response within the timeout.
    pub async fn ask(&self, rpc: &Rpc, request: DynamicMessage) -> Result<DynamicMessage, Status> {
        let mut client = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        let call = async {
            client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let codec = DynamicCodec { response: rpc.response.clone() };
            client.unary(Request::new(request), rpc.path.clone(), codec).await
        };
        let response = tokio::time::timeout(TIMEOUT, call).await;
        response
            .map_err(|_| Status::deadline_exceeded("no response in time"))?
            .map(tonic::Response::into_inner)
    }

    /// Sends a unary request in JSON and returns the response in JSON. An error status becomes an error that
    /// names the RPC.
    pub async fn ask_json(&self, name: &str, request: &Value) -> Result<Value> {
        let rpc = self.wire.rpc(name)?;
        let response = self.ask(&rpc, from_json(&rpc.request, request)?).await;
        to_json(&response.map_err(|status| anyhow!("{name}: {:?} {}", status.code(), status.message()))?)
    }

    /// Opens a stream in one or both directions. It does not wait for the server, because stores send before
    /// they receive anything.
    #[must_use]
    pub fn stream(&self, rpc: &Rpc) -> DynamicStream {
        let (requests, outgoing) = mpsc::channel(STREAM_BUFFER);
        let (incoming, events) = mpsc::channel(STREAM_BUFFER);
        let channel = self.channel.clone();
        let rpc = rpc.clone();
        let task = tokio::spawn(async move {
            let end = listen(channel, &rpc, outgoing, &incoming).await;
            // Sending fails if the receiver was dropped. Then nobody needs the status.
            let _ = incoming.send(StreamEvent::End(end)).await;
        });
        DynamicStream { requests: Some(requests), events, task }
    }

    #[must_use]
    pub fn wire(&self) -> &Wire {
        &self.wire
    }
}

async fn listen(
    channel: Channel,
    rpc: &Rpc,
    outgoing: mpsc::Receiver<DynamicMessage>,
    incoming: &mpsc::Sender<StreamEvent>,
) -> Status {
    let mut client = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    if let Err(error) = client.ready().await {
        return Status::unavailable(error.to_string());
    }
    let codec = DynamicCodec { response: rpc.response.clone() };
    let opened = client.streaming(Request::new(ReceiverStream::new(outgoing)), rpc.path.clone(), codec).await;
    let mut responses = match opened {
        Ok(response) => response.into_inner(),
        Err(status) => return status,
    };
    while let Some(reply) = responses.next().await {
        match reply {
            Ok(message) => {
                if incoming.send(StreamEvent::Response(message)).await.is_err() {
                    return Status::cancelled("the listener is gone");
                }
            }
            Err(status) => return status,
        }
    }
    Status::ok("")
}

/// An event of a stream.
#[derive(Debug)]
pub enum StreamEvent {
    /// A message of the server.
    Response(DynamicMessage),
    /// The stream has ended. No event follows.
    End(Status),
}

/// An open stream. Dropping it cancels the call.
#[derive(Debug)]
pub struct DynamicStream {
    requests: Option<mpsc::Sender<DynamicMessage>>,
    events: mpsc::Receiver<StreamEvent>,
    task: tokio::task::JoinHandle<()>,
}

impl DynamicStream {
    /// Sends one message. Waits while the buffer is full.
    ///
    /// # Errors
    ///
    /// If the client has closed its side, or the call has ended.
    pub async fn send(&self, message: DynamicMessage) -> Result<()> {
        let requests = self.requests.as_ref().context("this side of the stream is closed")?;
        requests.send(message).await.map_err(|_| anyhow!("the stream is over"))
    }

    /// Closes the client's side. The server sees the end of the requests.
    pub fn close(&mut self) {
        self.requests = None;
    }

    /// Returns the next event. `None` after [`StreamEvent::End`].
    pub async fn next(&mut self) -> Option<StreamEvent> {
        self.events.recv().await
    }

    /// Returns the next event if it has already arrived.
    pub fn try_next(&mut self) -> Option<StreamEvent> {
        self.events.try_recv().ok()
    }
}

impl Drop for DynamicStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns a status code as it is named in the recording.
#[must_use]
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[derive(Debug, Clone)]
struct DynamicCodec {
    response: MessageDescriptor,
}

impl Codec for DynamicCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = DynamicEncoder;
    type Decoder = DynamicDecoder;

    fn encoder(&mut self) -> DynamicEncoder {
        DynamicEncoder
    }

    fn decoder(&mut self) -> DynamicDecoder {
        DynamicDecoder { response: self.response.clone() }
    }
}

#[derive(Debug)]
struct DynamicEncoder;

impl Encoder for DynamicEncoder {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let mut bytes = Vec::with_capacity(message.encoded_len());
        message.encode(&mut bytes).map_err(|error| Status::internal(error.to_string()))?;
        to.put_slice(&bytes);
        Ok(())
    }
}

#[derive(Debug)]
struct DynamicDecoder {
    response: MessageDescriptor,
}

impl Decoder for DynamicDecoder {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        let message = DynamicMessage::decode(self.response.clone(), bytes);
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
