//! Reads all keys at the end of a run.

use std::time::{Duration, Instant};

use super::ledger::KeyLedger;
use super::writer::{attempt, get_all};
use super::{LoadState, RawClient, WRITERS, shape};

const CHUNK: usize = 128;
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FinalRead {
    pub read: u64,
    pub all: u64,
}

/// Reads every key in `ledgers` until `deadline`. Reports wrong values to `shared`.
pub async fn read_back(
    client: &RawClient,
    ledgers: &[KeyLedger],
    shared: &LoadState,
    deadline: Instant,
    progress: impl Fn(FinalRead),
) -> FinalRead {
    let mut keys: Vec<u64> = ledgers.iter().flat_map(KeyLedger::keys).collect();
    keys.sort_unstable();
    let mut done = FinalRead { read: 0, all: keys.len() as u64 };
    for chunk in keys.chunks(CHUNK) {
        let found = loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match tokio::time::timeout(left, attempt(get_all(client, chunk))).await {
                Ok(Ok(found)) => break found,
                Ok(Err(error)) => {
                    shared.failed(&format!("{error:#}"));
                    tokio::time::sleep(PAUSE).await;
                }
                Err(_) => return done,
            }
        };
        for (key, value) in chunk.iter().zip(found) {
            let Some(ledger) = ledgers.get((key % WRITERS) as usize) else { continue };
            let verdict = match shape::content(*key, value.as_deref()) {
                Ok(content) if ledger.allows(*key, content) => continue,
                Ok(content) => format!("{content:?}"),
                Err(text) => text,
            };
            let expected = ledger.expected(*key);
            shared.lost(*key, format!("key {key}: read back {verdict}, expected {expected}"));
        }
        done.read += chunk.len() as u64;
        progress(done);
    }
    done
}
