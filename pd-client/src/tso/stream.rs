//! The task that gets the timestamps. It uses one stream to the current leader, as long as the leader
//! responds.

use std::sync::Arc;
use std::time::Duration;

use proto::pdpb::{TsoRequest, TsoResponse};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::batch::{Batch, TimestampRequest};
use super::{TSO, Timestamp, TimestampRange};
use crate::discovery::{Discovery, KnownLeader};
use crate::retry::{AttemptFailure, Backoff};
use crate::{Error, header};

/// How far the limit for a response can grow while no leader responds, as a multiple of the first limit.
const TIMEOUT_GROWTH: u32 = 4;

/// Serves callers until the last one is gone.
pub(super) async fn serve(
    discovery: Arc<Discovery>,
    waiting: mpsc::Receiver<TimestampRequest>,
    report: watch::Sender<String>,
    silence: Duration,
) {
    let mut server =
        Server { discovery, waiting, pending: Batch::default(), highest: None, silence, max_wait: silence };
    let mut backoff = Backoff::new();
    let mut failed_leader: Option<KnownLeader> = None;
    loop {
        server.pending.drop_abandoned();
        server.pending.fill(&mut server.waiting);
        if server.pending.is_empty() {
            match server.waiting.recv().await {
                Some(ask) => server.pending.push(ask),
                None => return,
            }
            continue;
        }
        let failure = match server.discovery.find(failed_leader.as_ref()).await {
            Ok(lead) => {
                let mut responded = false;
                let end = server.one_stream(&lead, &mut responded).await;
                failed_leader = Some(lead);
                if responded {
                    backoff.reset();
                }
                match end {
                    Ok(()) => return,
                    Err(failure) => failure,
                }
            }
            Err(failure) => failure,
        };
        match failure {
            AttemptFailure::NotLeader(why) | AttemptFailure::Busy(why) => {
                tracing::debug!(why, "timestamp stream lost");
                report.send_replace(why);
            }
            AttemptFailure::Final(error) => {
                tracing::warn!(%error, "timestamps refused");
                server.pending.fail(&error);
                report.send_replace(error.to_string());
            }
        }
        backoff.pause().await;
    }
}

struct Server {
    discovery: Arc<Discovery>,
    waiting: mpsc::Receiver<TimestampRequest>,
    pending: Batch,
    highest: Option<Timestamp>,
    silence: Duration,
    max_wait: Duration,
}

impl Server {
    /// Sends requests and reads responses on one stream. `pending` must not be empty. Returns `Ok` when all
    /// callers are gone.
    async fn one_stream(&mut self, lead: &KnownLeader, responded: &mut bool) -> Result<(), AttemptFailure> {
        // At most one request is in flight, so the channel never fills.
        let (requests, outgoing) = mpsc::channel(1);
        // The first request is sent before the stream is open, because some servers open it only after they
        // have received something.
        self.ask(&requests)?;
        let name = &lead.leader.name;
        let mut stub = self.discovery.stub(lead);
        let opening = timeout(self.max_wait, stub.tso(ReceiverStream::new(outgoing))).await;
        let mut responses = match opening {
            Ok(Ok(responses)) => responses.into_inner(),
            Ok(Err(status)) => return Err(AttemptFailure::of_status(TSO, name, &status)),
            Err(_) => return Err(self.time_out(name)),
        };
        loop {
            let Ok(response) = timeout(self.max_wait, next_response(&mut responses, name)).await else {
                return Err(self.time_out(name));
            };
            let range = self.judge(response?, name)?;
            self.pending.respond(range);
            self.max_wait = self.silence;
            *responded = true;
            while self.pending.is_empty() {
                tokio::select! {
                    biased;
                    // No response is due now. If one arrived, it would later be taken for the response to
                    // another request.
                    extra = next_response(&mut responses, name) => {
                        extra?;
                        return Err(AttemptFailure::NotLeader(format!("{name} responded without a request")));
                    }
                    ask = self.waiting.recv() => match ask {
                        Some(ask) => self.pending.push(ask),
                        None => return Ok(()),
                    },
                }
            }
            self.pending.fill(&mut self.waiting);
            self.ask(&requests)?;
        }
    }

    fn ask(&self, requests: &mpsc::Sender<TsoRequest>) -> Result<(), AttemptFailure> {
        let request = TsoRequest {
            header: header::request_header(self.discovery.cluster_id()),
            count: self.pending.count(),
            dc_location: String::new(),
        };
        requests
            .try_send(request)
            .map_err(|_| AttemptFailure::NotLeader("the stream takes no request".to_string()))
    }

    fn time_out(&mut self, name: &str) -> AttemptFailure {
        let waited = self.max_wait;
        self.max_wait = (waited * 2).min(self.silence * TIMEOUT_GROWTH);
        AttemptFailure::NotLeader(format!("{name} owed timestamps for {} ms", waited.as_millis()))
    }

    /// Checks a response to the pending request, and returns its timestamps.
    fn judge(&mut self, response: TsoResponse, name: &str) -> Result<TimestampRange, AttemptFailure> {
        header::check(TSO, self.discovery.cluster_id(), response.header.as_ref())?;
        let range = range_of(&response, self.pending.count())
            .map_err(|what| AttemptFailure::NotLeader(format!("{name}: malformed response: {what}")))?;
        if let Some(previous) = self.highest
            && range.first() <= previous
        {
            return Err(AttemptFailure::Final(Error::TimestampFell { previous, got: range.first() }));
        }
        self.highest = Some(range.last);
        Ok(range)
    }
}

async fn next_response(
    responses: &mut Streaming<TsoResponse>,
    name: &str,
) -> Result<TsoResponse, AttemptFailure> {
    match responses.message().await {
        Ok(Some(response)) => Ok(response),
        Ok(None) => Err(AttemptFailure::NotLeader(format!("{name} closed the stream"))),
        Err(status) => Err(AttemptFailure::of_status(TSO, name, &status)),
    }
}

/// Reads a response to a request for `asked` timestamps. The error says what is wrong with it.
fn range_of(response: &TsoResponse, asked: u32) -> Result<TimestampRange, String> {
    if response.count != asked {
        return Err(format!("{} timestamps instead of {asked}", response.count));
    }
    let Some(highest) = &response.timestamp else { return Err("no timestamp".to_string()) };
    if highest.suffix_bits != 0 {
        return Err(format!("{} suffix bits", highest.suffix_bits));
    }
    let last = Timestamp { physical_ms: highest.physical, logical: highest.logical };
    let range = TimestampRange { last, count: asked };
    if last.physical_ms <= 0 || range.first().logical < 0 || last.logical >= Timestamp::LOGICAL_END {
        return Err(format!("{asked} timestamps up to {last}"));
    }
    Ok(range)
}

#[cfg(test)]
mod tests {
    use proto::pdpb;

    use super::*;

    fn respond(count: u32, physical: i64, logical: i64) -> TsoResponse {
        let timestamp = pdpb::Timestamp { physical, logical, suffix_bits: 0 };
        TsoResponse { header: None, count, timestamp: Some(timestamp) }
    }

    #[test]
    fn responses_that_break_the_rule_are_refused() {
        assert_eq!(range_of(&respond(3, 5, 2), 3).unwrap().first().logical, 0);
        assert!(range_of(&respond(1, 5, Timestamp::LOGICAL_END - 1), 1).is_ok());
        for (bad, asked) in [
            (respond(2, 5, 9), 3),
            (respond(3, 5, 1), 3),
            (respond(1, 5, Timestamp::LOGICAL_END), 1),
            (respond(1, 0, 9), 1),
            (TsoResponse { header: None, count: 1, timestamp: None }, 1),
        ] {
            assert!(range_of(&bad, asked).is_err(), "{bad:?} was accepted");
        }
        let mut with_suffix = respond(1, 5, 9);
        with_suffix.timestamp.as_mut().unwrap().suffix_bits = 2;
        assert!(range_of(&with_suffix, 1).is_err());
    }
}
