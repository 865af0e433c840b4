//! The connections, streams and open requests of the recorded stores.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use prost_reflect::DynamicMessage;
use serde_json::Value;
use tokio::task::JoinHandle;
use tonic::Status;

use super::line::RecordedMessage;
use crate::replay::dynamic::{Connection, DynamicStream, Rpc, StreamEvent, Wire, to_json};

/// Longest wait for a response on a stream.
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);

/// Sends the messages of all stores and receives the responses.
#[derive(Debug)]
pub struct Voices {
    address: String,
    wire: Wire,
    connections: HashMap<String, Connection>,
    streams: HashMap<u64, Opened>,
    questions: HashMap<u64, JoinHandle<Result<DynamicMessage, Status>>>,
}

/// A stream of one store.
#[derive(Debug)]
struct Opened {
    who: String,
    rpc: Rpc,
    stream: DynamicStream,
}

impl Voices {
    /// Prepares connections to the server at `address` (`host:port`).
    pub fn new(address: &str) -> Result<Voices> {
        Ok(Voices {
            address: address.to_string(),
            wire: Wire::compiled()?,
            connections: HashMap::new(),
            streams: HashMap::new(),
            questions: HashMap::new(),
        })
    }

    /// The protobuf descriptors.
    #[must_use]
    pub fn wire(&self) -> &Wire {
        &self.wire
    }

    /// Opens the stream of a recorded call.
    pub async fn open(&mut self, line: &RecordedMessage) -> Result<()> {
        let rpc = self.wire.rpc(&line.rpc)?;
        let stream = self.connection(&line.who).await?.stream(&rpc);
        self.streams.insert(line.call, Opened { who: line.who.clone(), rpc, stream });
        Ok(())
    }

    /// Sends a message of a recorded call. Uses the stream of the call if it has one. Otherwise it sends a
    /// unary request as the store `who`.
    pub async fn say(&mut self, who: &str, line: &RecordedMessage, message: DynamicMessage) -> Result<()> {
        if let Some(opened) = self.streams.get_mut(&line.call) {
            opened.stream.send(message).await?;
            if !opened.rpc.client_streams {
                opened.stream.close();
            }
            return Ok(());
        }
        let rpc = self.wire.rpc(&line.rpc)?;
        let connection = self.connection(who).await?.clone();
        let question = tokio::spawn(async move { connection.ask(&rpc, message).await });
        self.questions.insert(line.call, question);
        Ok(())
    }

    /// Whether a recorded call has a unary request without a response yet.
    #[must_use]
    pub fn asked(&self, call: u64) -> bool {
        self.questions.contains_key(&call)
    }

    /// Waits for the next response of a recorded call.
    ///
    /// # Errors
    ///
    /// If the call has an error status, the stream has ended, or the response takes too long.
    pub async fn hear(&mut self, call: u64) -> Result<Value> {
        if let Some(opened) = self.streams.get_mut(&call) {
            return match tokio::time::timeout(RESPONSE_WITHIN, opened.stream.next()).await {
                Ok(Some(StreamEvent::Response(response))) => to_json(&response),
                Ok(ended) => bail!("the stream ended: {ended:?}"),
                Err(_) => bail!("no response within {RESPONSE_WITHIN:?}"),
            };
        }
        let question = self.questions.remove(&call).context("a response without a question")?;
        to_json(&question.await?.map_err(|status| anyhow!("{status:?}"))?)
    }

    /// Sends a unary request as the store `who` that is not in the recording.
    pub async fn ask(&mut self, who: &str, name: &str, request: DynamicMessage) -> Result<Value> {
        let rpc = self.wire.rpc(name)?;
        let response = self.connection(who).await?.ask(&rpc, request).await;
        to_json(&response.map_err(|status| anyhow!("{name} of {who}: {status:?}"))?)
    }

    /// Sends a message on the heartbeat stream of the store `who`.
    pub async fn heartbeat(&self, who: &str, message: DynamicMessage) -> Result<()> {
        let mut opened = self.streams.values().filter(|opened| opened.is_heartbeats());
        let own = opened.find(|opened| opened.who == who);
        own.with_context(|| format!("{who} has no heartbeat stream"))?.stream.send(message).await
    }

    /// Returns the next message that has arrived on a heartbeat stream, with the name of its store.
    ///
    /// # Errors
    ///
    /// If a heartbeat stream has ended.
    pub fn next_command(&mut self) -> Result<Option<(String, Value)>> {
        for opened in self.streams.values_mut().filter(|opened| opened.is_heartbeats()) {
            match opened.stream.try_next() {
                Some(StreamEvent::Response(response)) => {
                    return Ok(Some((opened.who.clone(), to_json(&response)?)));
                }
                Some(StreamEvent::End(status)) => {
                    bail!("the heartbeat stream of {} ended: {status:?}", opened.who)
                }
                None => {}
            }
        }
        Ok(None)
    }

    /// Reads the remaining messages of all streams and checks that no stream has ended.
    pub fn all_streams_live(&mut self) -> Result<()> {
        for opened in self.streams.values_mut() {
            while let Some(event) = opened.stream.try_next() {
                if let StreamEvent::End(status) = event {
                    bail!("{} of {} ended: {status:?}", opened.rpc.request.full_name(), opened.who);
                }
            }
        }
        Ok(())
    }

    async fn connection(&mut self, who: &str) -> Result<&Connection> {
        if !self.connections.contains_key(who) {
            let opened = Connection::open(&self.wire, &self.address).await?;
            self.connections.insert(who.to_string(), opened);
        }
        self.connections.get(who).context("it was just opened")
    }
}

impl Opened {
    fn is_heartbeats(&self) -> bool {
        self.rpc.response.full_name() == "pdpb.RegionHeartbeatResponse"
    }
}
