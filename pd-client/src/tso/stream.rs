//! The task that gets the timestamps. It uses one stream to the current leader, as long as the leader answers.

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

/// How far the limit for an answer can grow while no leader answers, as a multiple of the first limit.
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
                let mut answered = false;
                let end = server.one_stream(&lead, &mut answered).await;
                failed_leader = Some(lead);
                if answered {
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
    /// Sends requests and reads answers on one stream. `pending` must not be empty. Returns `Ok` when all callers are
    /// gone.
    async fn one_stream(&mut self, lead: &KnownLeader, answered: &mut bool) -> Result<(), AttemptFailure> {
        // At most one request is in flight, so the channel never fills.
        let (requests, outgoing) = mpsc::channel(1);
        // The first request is sent before the stream is open, because some servers open it only after they have
        // received something.
        self.ask(&requests)?;
        let name = &lead.leader.name;
        let mut stub = self.discovery.stub(lead);
        let opening = timeout(self.max_wait, stub.tso(ReceiverStream::new(outgoing))).await;
        let mut answers = match opening {
            Ok(Ok(answers)) => answers.into_inner(),
            Ok(Err(status)) => return Err(AttemptFailure::of_status(TSO, name, &status)),
            Err(_) => return Err(self.time_out(name)),
        };
        loop {
            let Ok(answer) = timeout(self.max_wait, next_answer(&mut answers, name)).await else {
                return Err(self.time_out(name));
            };
            let range = self.judge(answer?, name)?;
            self.pending.answer(range);
            self.max_wait = self.silence;
            *answered = true;
            while self.pending.is_empty() {
                tokio::select! {
                    biased;
                    // No answer is due now. If one arrived, it would later be taken for the answer to another request.
                    extra = next_answer(&mut answers, name) => {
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

    /// Checks an answer to the pending request, and returns its timestamps.
    fn judge(&mut self, answer: TsoResponse, name: &str) -> Result<TimestampRange, AttemptFailure> {
        header::check(TSO, self.discovery.cluster_id(), answer.header.as_ref())?;
        let range = range_of(&answer, self.pending.count())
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

async fn next_answer(
    answers: &mut Streaming<TsoResponse>,
    name: &str,
) -> Result<TsoResponse, AttemptFailure> {
    match answers.message().await {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => Err(AttemptFailure::NotLeader(format!("{name} closed the stream"))),
        Err(status) => Err(AttemptFailure::of_status(TSO, name, &status)),
    }
}

/// Reads an answer to a request for `asked` timestamps. The error says what is wrong with it.
fn range_of(answer: &TsoResponse, asked: u32) -> Result<TimestampRange, String> {
    if answer.count != asked {
        return Err(format!("{} timestamps instead of {asked}", answer.count));
    }
    let Some(highest) = &answer.timestamp else { return Err("no timestamp".to_string()) };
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

    fn answer(count: u32, physical: i64, logical: i64) -> TsoResponse {
        let timestamp = pdpb::Timestamp { physical, logical, suffix_bits: 0 };
        TsoResponse { header: None, count, timestamp: Some(timestamp) }
    }

    #[test]
    fn answers_that_break_the_rule_are_refused() {
        assert_eq!(range_of(&answer(3, 5, 2), 3).unwrap().first().logical, 0);
        assert!(range_of(&answer(1, 5, Timestamp::LOGICAL_END - 1), 1).is_ok());
        for (bad, asked) in [
            (answer(2, 5, 9), 3),
            (answer(3, 5, 1), 3),
            (answer(1, 5, Timestamp::LOGICAL_END), 1),
            (answer(1, 0, 9), 1),
            (TsoResponse { header: None, count: 1, timestamp: None }, 1),
        ] {
            assert!(range_of(&bad, asked).is_err(), "{bad:?} was accepted");
        }
        let mut with_suffix = answer(1, 5, 9);
        with_suffix.timestamp.as_mut().unwrap().suffix_bits = 2;
        assert!(range_of(&with_suffix, 1).is_err());
    }
}
