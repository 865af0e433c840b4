//! Timestamps. Many callers share one stream.
//!
//! Only one request is in flight at a time. Callers that arrive in the meantime share the next request. A
//! single caller waits for one round trip. A thousand callers wait for two, and the server receives one
//! request instead of a thousand.

mod batch;
mod stream;
mod timestamp;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

pub use timestamp::{Timestamp, TimestampRange};

use crate::discovery::Discovery;
use crate::{Error, Options, Result};
use batch::TimestampRequest;

const TSO: &str = "Tso";

/// Most callers that wait for a place in a request. When full, others wait for room until their deadline.
const WAITING_MAX: usize = 8_192;
/// Most timestamps for one caller. This is a quarter of the timestamps in one millisecond.
const COUNT_MAX: u32 = 1 << 16;

/// The callers' side. Clones share the stream, which closes when the last one is dropped.
#[derive(Debug, Clone)]
pub(crate) struct Tso {
    asks: mpsc::Sender<TimestampRequest>,
    /// Why the stream last failed. A caller whose deadline passes finds this in its error.
    last_failure: watch::Receiver<String>,
}

impl Tso {
    pub fn start(discovery: Arc<Discovery>, options: &Options) -> Tso {
        let (asks, waiting) = mpsc::channel(WAITING_MAX);
        let (report, last_failure) = watch::channel("the stream has no response yet".to_string());
        tokio::spawn(stream::serve(discovery, waiting, report, options.silence));
        Tso { asks, last_failure }
    }

    /// Gets `count` timestamps. `limit` is the longest wait.
    pub async fn get(&self, count: u32, limit: Duration) -> Result<TimestampRange> {
        if count == 0 || count > COUNT_MAX {
            let what = format!("{count} timestamps were asked for; expected 1 to {COUNT_MAX}");
            return Err(Error::BadArgument { call: TSO, what });
        }
        let started = Instant::now();
        let (ask, response) = TimestampRequest::new(count);
        let wait = async {
            self.asks.send(ask).await.map_err(|_| Error::Closed)?;
            response.await.map_err(|_| Error::Closed)?
        };
        match timeout_at(started + limit, wait).await {
            Ok(outcome) => outcome,
            Err(_) => {
                let last = self.last_failure.borrow().clone();
                Err(Error::Deadline { call: TSO, waited: started.elapsed(), last })
            }
        }
    }
}
