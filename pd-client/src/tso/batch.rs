//! Merges the requests of several callers into one, and distributes its response among them.

use tokio::sync::{mpsc, oneshot};

use super::{COUNT_MAX, TimestampRange};
use crate::{Error, Result};

#[derive(Debug)]
pub(super) struct TimestampRequest {
    count: u32,
    reply: oneshot::Sender<Result<TimestampRange>>,
}

impl TimestampRequest {
    pub fn new(count: u32) -> (TimestampRequest, oneshot::Receiver<Result<TimestampRange>>) {
        let (reply, response) = oneshot::channel();
        (TimestampRequest { count, reply }, response)
    }
}

/// The callers whose timestamps are in one request to PD. They stay here until they are served. After a
/// broken stream, PD is asked for them again. This is safe, because they still wait, and any later timestamp
/// is valid for them.
#[derive(Debug, Default)]
pub(super) struct Batch {
    asks: Vec<TimestampRequest>,
    count: u32,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.asks.is_empty()
    }

    /// Number of timestamps in the request. It is below twice [`COUNT_MAX`], so one millisecond has enough of
    /// them.
    pub fn count(&self) -> u32 {
        self.count
    }

    pub fn push(&mut self, ask: TimestampRequest) {
        // A caller whose deadline has passed needs no timestamp.
        if !ask.reply.is_closed() {
            self.count += ask.count;
            self.asks.push(ask);
        }
    }

    /// Adds waiting callers until the request is large enough.
    pub fn fill(&mut self, waiting: &mut mpsc::Receiver<TimestampRequest>) {
        while self.count < COUNT_MAX
            && let Ok(ask) = waiting.try_recv()
        {
            self.push(ask);
        }
    }

    /// Removes the callers that no longer wait.
    pub fn drop_abandoned(&mut self) {
        self.asks.retain(|ask| !ask.reply.is_closed());
        self.count = self.asks.iter().map(|ask| ask.count).sum();
    }

    /// Gives each caller its part of `range`, which has [`Batch::count`] timestamps. The first caller gets
    /// the lowest ones.
    pub fn respond(&mut self, mut range: TimestampRange) {
        self.count = 0;
        for ask in self.asks.drain(..) {
            // If a caller no longer waits, its part stays unused.
            let _ = ask.reply.send(Ok(range.split_off_first(ask.count)));
        }
    }

    /// Gives all callers the same error.
    pub fn fail(&mut self, error: &Error) {
        self.count = 0;
        for ask in self.asks.drain(..) {
            let _ = ask.reply.send(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;

    #[test]
    fn each_request_gets_its_own_timestamps_and_abandoned_ones_get_none() {
        let mut batch = Batch::default();
        let (a, mut of_a) = TimestampRequest::new(2);
        let (b, of_b) = TimestampRequest::new(3);
        let (c, mut of_c) = TimestampRequest::new(1);
        [a, b, c].into_iter().for_each(|ask| batch.push(ask));
        drop(of_b);
        batch.drop_abandoned();
        assert_eq!(batch.count(), 3);
        batch.respond(TimestampRange { last: Timestamp { physical_ms: 9, logical: 12 }, count: 3 });
        let got = |range: TimestampRange| range.iter().map(|ts| ts.logical).collect::<Vec<_>>();
        assert_eq!(got(of_a.try_recv().unwrap().unwrap()), [10, 11]);
        assert_eq!(got(of_c.try_recv().unwrap().unwrap()), [12]);
        assert!(batch.is_empty() && batch.count() == 0);
    }

    #[test]
    fn a_request_stops_growing_at_its_bound() {
        let (asks, mut waiting) = mpsc::channel(8);
        let mut responses = Vec::new();
        for _ in 0..4 {
            let (ask, response) = TimestampRequest::new(COUNT_MAX / 2 + 1);
            asks.try_send(ask).unwrap();
            responses.push(response);
        }
        let mut batch = Batch::default();
        batch.fill(&mut waiting);
        assert_eq!(batch.count(), COUNT_MAX + 2);
        assert_eq!(waiting.len(), 2);
    }
}
