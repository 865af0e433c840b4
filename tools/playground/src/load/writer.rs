//! One writer. It chooses operations at random, repeats each write until it succeeds, and checks what it
//! reads.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::timeout;

use super::ledger::{KeyContent, KeyLedger};
use super::raw_client::{Pairs, RawClient};
use super::{KEYS_EACH, LoadState, WRITERS, shape};

/// Timeout of one attempt of an operation.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
const BATCH: usize = 8;
const FILL_BATCH: usize = 128;
/// Failures of one such batch before the fill is given up.
const FILL_FAILURES_MAX: u32 = 20;
/// Keys in the range of a scan, including those of other writers. The range covers several Regions.
const SCAN_SPAN: u64 = 100;
/// Larger than `SCAN_SPAN`, so that no scan is cut short.
const SCAN_LIMIT: u32 = 1_000;

pub(super) struct LoadWriter {
    number: u64,
    client: RawClient,
    /// Shared with the code that ends the load, so that the ledger survives if this writer is aborted.
    ledger: Arc<Mutex<KeyLedger>>,
    random: StdRng,
    next: u64,
    shared: Arc<LoadState>,
}

enum LoadOperation {
    Write(Vec<(u64, KeyContent)>),
    Read(Vec<u64>),
    Scan(u64),
}

impl LoadWriter {
    pub fn new(
        number: u64,
        client: RawClient,
        ledger: Arc<Mutex<KeyLedger>>,
        shared: Arc<LoadState>,
    ) -> LoadWriter {
        // The initial fill uses the numbers from 1 on.
        let next = KEYS_EACH + 1;
        LoadWriter { number, client, ledger, random: StdRng::seed_from_u64(number), next, shared }
    }

    pub async fn run(mut self) {
        while !self.shared.stopping() {
            match self.draw() {
                LoadOperation::Write(contents) => self.write(contents).await,
                LoadOperation::Read(keys) => self.read(&keys).await,
                LoadOperation::Scan(from) => self.scan(from).await,
            }
        }
    }

    fn ledger(&self) -> MutexGuard<'_, KeyLedger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn draw(&mut self) -> LoadOperation {
        let now = Instant::now();
        match self.random.random_range(0..100) {
            0..35 => self.write_of(1, false, now),
            35..45 => self.write_of(BATCH, false, now),
            45..50 => self.write_of(1, true, now),
            50..53 => self.write_of(BATCH / 2, true, now),
            53..85 => LoadOperation::Read(self.some_keys(1)),
            85..93 => LoadOperation::Read(self.some_keys(BATCH)),
            _ => LoadOperation::Scan(self.some_keys(1)[0]),
        }
    }

    fn write_of(&mut self, count: usize, delete: bool, now: Instant) -> LoadOperation {
        let mut keys = self.some_keys(count);
        keys.retain(|key| self.ledger().may_write(*key, now));
        if keys.is_empty() {
            return LoadOperation::Read(self.some_keys(1));
        }
        let contents = keys.into_iter().map(|key| {
            self.next += 1;
            (key, if delete { KeyContent::Absent } else { KeyContent::Value(self.next) })
        });
        LoadOperation::Write(contents.collect())
    }

    fn some_keys(&mut self, count: usize) -> Vec<u64> {
        let numbers = (0..KEYS_EACH).sample(&mut self.random, count);
        numbers.into_iter().map(|n| shape::key_of(self.number, n)).collect()
    }

    /// Writes `contents`, which are all values or all deletions. Repeats the write until it is acknowledged.
    async fn write(&mut self, contents: Vec<(u64, KeyContent)>) {
        for (key, content) in &contents {
            self.ledger().attempt(*key, *content);
        }
        let started = Instant::now();
        loop {
            match attempt(put_all(&self.client, &contents)).await {
                Ok(()) => break,
                Err(error) => {
                    let now = Instant::now();
                    contents.iter().for_each(|(key, _)| self.ledger().unknown(*key, now));
                    self.shared.failed(&format!("{error:#}"));
                }
            }
            if self.shared.stopping() {
                // The result of the write stays unknown.
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
        self.shared.writes.waited(started, Instant::now());
        for (key, content) in &contents {
            self.ledger().acknowledge(*key, *content);
        }
        self.shared.operations.fetch_add(1, Ordering::Relaxed);
    }

    async fn read(&mut self, keys: &[u64]) {
        let found = match attempt(get_all(&self.client, keys)).await {
            Ok(found) => found,
            Err(error) => return self.read_failed(&error).await,
        };
        for (key, value) in keys.iter().zip(found) {
            self.compare(*key, value.as_deref(), "a read");
        }
        self.shared.operations.fetch_add(1, Ordering::Relaxed);
    }

    /// Scans from one of this writer's keys on. Ignores the keys of other writers in the range.
    async fn scan(&mut self, from: u64) {
        let to = (from + SCAN_SPAN).min(KEYS_EACH * WRITERS);
        let range = shape::key(from)..shape::key(to);
        let found = match attempt(self.client.scan(range, SCAN_LIMIT)).await {
            Ok(found) => found,
            Err(error) => return self.read_failed(&error).await,
        };
        let mine: Vec<u64> = self.ledger().certain(from..=to - 1).map(|(key, _)| key).collect();
        for key in mine {
            self.compare(key, found.get(&shape::key(key)).map(Bytes::as_ref), "a scan");
        }
        self.shared.operations.fetch_add(1, Ordering::Relaxed);
    }

    async fn read_failed(&self, error: &anyhow::Error) {
        self.shared.failed(&format!("{error:#}"));
        tokio::time::sleep(PAUSE).await;
    }

    fn compare(&self, key: u64, found: Option<&[u8]>, by: &str) {
        let verdict = match shape::content(key, found) {
            Ok(content) if self.ledger().allows(key, content) => return,
            Ok(content) => format!("{content:?}"),
            Err(text) => text,
        };
        let expected = self.ledger().expected(key);
        self.shared.lost(key, format!("key {key}: {by} found {verdict}, expected {expected}"));
    }
}

/// Writes every key of every writer once, in batches. Calls `progress` with the number of written keys after
/// each batch.
pub async fn fill(client: &RawClient, progress: impl Fn(u64)) -> Result<Vec<KeyLedger>> {
    let mut ledgers: Vec<KeyLedger> = (0..WRITERS).map(|_| KeyLedger::default()).collect();
    let mut done = 0;
    let all: Vec<u64> = (0..KEYS_EACH * WRITERS).collect();
    for keys in all.chunks(FILL_BATCH) {
        let contents: Vec<(u64, KeyContent)> =
            keys.iter().map(|key| (*key, KeyContent::Value(key / WRITERS + 1))).collect();
        for (key, content) in &contents {
            ledgers[(key % WRITERS) as usize].attempt(*key, *content);
        }
        until_ok(async || put_all(client, &contents).await).await?;
        for (key, content) in contents {
            ledgers[(key % WRITERS) as usize].acknowledge(key, content);
        }
        done += keys.len() as u64;
        progress(done);
    }
    Ok(ledgers)
}

/// Repeats a write of the initial fill. Some failures are normal while Regions split, but not
/// `FILL_FAILURES_MAX` in a row.
async fn until_ok(write: impl AsyncFn() -> Result<()>) -> Result<()> {
    let mut failures = 0;
    while let Err(error) = attempt(write()).await {
        failures += 1;
        if failures == FILL_FAILURES_MAX {
            return Err(error.context("writing the first keys"));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

pub(super) async fn attempt<T>(operation: impl Future<Output = Result<T>>) -> Result<T> {
    match timeout(ATTEMPT_LIMIT, operation).await {
        Ok(outcome) => outcome,
        Err(_) => bail!("no response within {ATTEMPT_LIMIT:?}"),
    }
}

/// Writes `contents`, which are all values or all deletions.
async fn put_all(client: &RawClient, contents: &[(u64, KeyContent)]) -> Result<()> {
    let (mut pairs, mut deletions) = (Pairs::new(), Vec::new());
    for (key, content) in contents {
        match content {
            KeyContent::Value(number) => {
                pairs.insert(shape::key(*key), shape::value(*key, *number).into());
            }
            KeyContent::Absent => deletions.push(shape::key(*key)),
        }
    }
    client.put(&pairs).await?;
    client.delete(deletions).await
}

/// Returns the values of `keys` in the same order.
pub(super) async fn get_all(client: &RawClient, keys: &[u64]) -> Result<Vec<Option<Bytes>>> {
    let keys: Vec<Bytes> = keys.iter().copied().map(shape::key).collect();
    let mut found = client.get(keys.clone()).await?;
    Ok(keys.iter().map(|key| found.remove(key)).collect())
}
