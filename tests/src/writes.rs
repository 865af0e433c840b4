//! Writers that continue through every fault, and a record of the values that must be readable afterwards.
//!
//! A write is acknowledged only when the client returns Ok. The stock client returns errors while leaders are
//! missing. The writer then repeats the same value, and until it is acknowledged, a read may return it or
//! not. An acknowledged value must be readable until a later write replaces it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use testkit::cluster::{HeldRegion, Store, eventually, http};
use tikv_client::RawClient;
use tokio::task::JoinSet;

/// Pause before a failed call is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Longest time until a value is acknowledged. It is longer than all elections and restarts of a test
/// together.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(180);
/// Time after which a writer whose calls all fail connects anew. It does so again until the next leader is
/// elected.
const NEW_CLIENT_AFTER: Duration = Duration::from_secs(3);
/// Replicas of each key, PD's default.
const REPLICAS: usize = 3;
/// Keys per request when all values are read back.
const READ_AT_ONCE: usize = 256;

/// Number of writers, and what they write.
#[derive(Debug, Clone, Copy)]
pub struct WritePlan {
    /// Concurrent writers. Each has its own keys.
    pub writers: u32,
    /// Keys per writer. They are overwritten in turn.
    pub keys_each: u32,
    /// Bytes per value.
    pub value_size: usize,
}

/// The running writers.
#[derive(Debug)]
pub struct Writers {
    tasks: JoinSet<Result<Book>>,
    shared: Arc<WriterState>,
}

/// State that is shared by all writers and their owner.
#[derive(Debug, Default)]
struct WriterState {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    /// Pause of each writer after a write, in milliseconds.
    pause_ms: AtomicU64,
}

/// The acknowledged values by key.
#[derive(Debug, Default, Clone)]
pub struct Book {
    entries: BTreeMap<Vec<u8>, WriteHistory>,
    /// Number of acknowledged writes.
    pub acknowledged: u64,
    /// Longest time between two acknowledgements to one writer.
    pub longest_gap: Duration,
}

#[derive(Debug, Default, Clone)]
struct WriteHistory {
    acknowledged: Option<Vec<u8>>,
    /// A later write whose result is unknown.
    attempted: Option<Vec<u8>>,
}

impl Writers {
    /// Starts writers that use the stock client.
    pub async fn start(endpoints: &[String], plan: WritePlan) -> Result<Writers> {
        let shared = Arc::new(WriterState::default());
        let mut tasks = JoinSet::new();
        for writer in 0..plan.writers {
            let client = stock_raw_client(endpoints).await?;
            tasks.spawn(write(client, endpoints.to_vec(), writer, plan, shared.clone()));
        }
        Ok(Writers { tasks, shared })
    }

    /// Makes every writer pause after each write from now on, which leaves more CPU time to other processes.
    pub fn slow_down(&self, pause: Duration) {
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        self.shared.pause_ms.store(pause_ms, Ordering::Relaxed);
    }

    /// Returns the number of acknowledged writes so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes are acknowledged.
    pub async fn go_on(&self, more: u64) -> Result<()> {
        let goal = self.acknowledged() + more;
        let deadline = Instant::now() + ACKNOWLEDGED_WITHIN;
        while self.acknowledged() < goal {
            ensure!(Instant::now() < deadline, "{} of {goal} writes acknowledged", self.acknowledged());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Waits until every writer has finished its current write. Returns all acknowledged values.
    pub async fn stop(mut self) -> Result<Book> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut book = Book::default();
        while let Some(written) = self.tasks.join_next().await {
            let written = written??;
            book.entries.extend(written.entries);
            book.acknowledged += written.acknowledged;
            book.longest_gap = book.longest_gap.max(written.longest_gap);
        }
        Ok(book)
    }
}

impl Book {
    /// Returns every key that was written.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.keys().map(Vec::as_slice)
    }

    /// Checks a value that was read after all writers had stopped.
    pub fn check(&self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let entry = self.entries.get(key).with_context(|| format!("{} was never written", show(key)))?;
        let promised = [entry.acknowledged.as_deref(), entry.attempted.as_deref()];
        let kept = match value {
            Some(_) => promised.contains(&value),
            None => entry.acknowledged.is_none(),
        };
        let (found, last) = (value.map(show), entry.acknowledged.as_deref().map(show));
        ensure!(kept, "{}: {found:?} is there, acknowledged was {last:?}", show(key));
        Ok(())
    }

    /// Reads all keys through a new stock client and checks their values.
    pub async fn check_through_client(&self, endpoints: &[String]) -> Result<()> {
        let mut client = stock_raw_client(endpoints).await?;
        let keys: Vec<Vec<u8>> = self.entries.keys().cloned().collect();
        for some in keys.chunks(READ_AT_ONCE) {
            let read = |client: RawClient| async move { client.batch_get(some.to_vec()).await };
            let pairs = with_new_clients(&mut client, endpoints, read).await.context("reading back")?;
            let found: BTreeMap<Vec<u8>, Vec<u8>> =
                pairs.into_iter().map(|pair| (Vec::from(pair.0), pair.1)).collect();
            for key in some {
                self.check(key, found.get(key).map(Vec::as_slice))?;
            }
        }
        Ok(())
    }

    /// Reads all keys from the local data of every store with a replica of them, whether it is the leader or
    /// not. Repeats this until every key has its `REPLICAS` replicas, and all of them have applied the
    /// acknowledged value.
    ///
    /// # Errors
    ///
    /// Names a replica that is still missing or wrong after `limit`.
    pub async fn check_on_stores(
        &self,
        stores: impl IntoIterator<Item = &Store>,
        limit: Duration,
    ) -> Result<()> {
        let stores: Vec<&Store> = stores.into_iter().collect();
        eventually("every store's own copy", limit, async || {
            let mut copies = 0_usize;
            for store in &stores {
                let held = store.held_regions().await?;
                let local = local_pairs(store).await?;
                for key in self.keys().filter(|key| held.iter().any(|region| holds(region, key))) {
                    let value = local.get(key).map(Vec::as_slice);
                    self.check(key, value).with_context(|| store.name().to_string())?;
                    copies += 1;
                }
            }
            ensure!(
                copies >= REPLICAS * self.entries.len(),
                "{copies} copies of {} keys",
                self.entries.len()
            );
            Ok(())
        })
        .await
    }
}

/// Reads all data in a store's storage engine, whether the store is the leader or not.
async fn local_pairs(store: &Store) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
    let page = http::get_json(&format!("{}/kv?start=&end=", store.status_url())).await?;
    ensure!(page["more"] == false, "{} holds more than one page tells", store.name());
    let bytes = |value: &Value| -> Result<Vec<u8>> { Ok(hex::decode(value.as_str().context("hex")?)?) };
    let pairs = page["pairs"].as_array().context("pairs")?;
    pairs.iter().map(|pair| Ok((bytes(&pair["key"])?, bytes(&pair["value"])?))).collect()
}

/// Whether a key is in the range of a Region.
fn holds(region: &HeldRegion, key: &[u8]) -> bool {
    let key = hex::encode(key);
    region.start_key.to_lowercase() <= key
        && (region.end_key.is_empty() || key < region.end_key.to_lowercase())
}

/// Connects the raw client of the published crate `tikv-client`. It needs addresses without a scheme.
pub async fn stock_raw_client(endpoints: &[String]) -> Result<RawClient> {
    let addresses: Vec<String> = endpoints.iter().map(|url| without_scheme(url).to_string()).collect();
    RawClient::new(addresses).await.context("the stock client connects")
}

/// Removes `http://` from a URL.
#[must_use]
pub fn without_scheme(url: &str) -> &str {
    url.strip_prefix("http://").unwrap_or(url)
}

/// Repeats a call of the stock client until it succeeds, because the client gives up after about 1.5 s, and
/// an election takes longer.
///
/// # Errors
///
/// Returns the last error if no call succeeds in time.
pub async fn again<T, F>(mut call: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = tikv_client::Result<T>>,
{
    let deadline = Instant::now() + ACKNOWLEDGED_WITHIN;
    loop {
        match call().await {
            Ok(found) => return Ok(found),
            Err(error) if Instant::now() > deadline => bail!("after {ACKNOWLEDGED_WITHIN:?}: {error}"),
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
}

/// Like [`again`], for a cluster in which a store may have just died.
///
/// `tikv-client` 0.4 forgets a Region's leader only after it has sent a request there. If it cannot connect
/// to a new leader, because that store has just died, all its further calls for the Region fail. A new client
/// asks PD again.
async fn with_new_clients<T, F>(
    client: &mut RawClient,
    endpoints: &[String],
    call: impl Fn(RawClient) -> F,
) -> Result<T>
where
    F: Future<Output = tikv_client::Result<T>>,
{
    let began = Instant::now();
    let mut connected = began;
    loop {
        match call(client.clone()).await {
            Ok(result) => return Ok(result),
            Err(error) => {
                ensure!(began.elapsed() < ACKNOWLEDGED_WITHIN, "after {ACKNOWLEDGED_WITHIN:?}: {error}");
            }
        }
        if connected.elapsed() > NEW_CLIENT_AFTER
            && let Ok(other) = stock_raw_client(endpoints).await
        {
            (*client, connected) = (other, Instant::now());
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

async fn write(
    mut client: RawClient,
    endpoints: Vec<String>,
    writer: u32,
    plan: WritePlan,
    shared: Arc<WriterState>,
) -> Result<Book> {
    let mut book = Book::default();
    let mut last = Instant::now();
    for turn in 0_u64.. {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("writer-{writer:02}/{:06}", turn % u64::from(plan.keys_each)).into_bytes();
        let value = value(writer, turn, plan.value_size);
        book.entries.entry(key.clone()).or_default().attempted = Some(value.clone());
        let put = |client: RawClient| {
            let (key, value) = (key.clone(), value.clone());
            async move { client.put(key, value).await }
        };
        with_new_clients(&mut client, &endpoints, put).await.with_context(|| show(&key))?;
        book.entries.insert(key, WriteHistory { acknowledged: Some(value), attempted: None });
        book.acknowledged += 1;
        book.longest_gap = book.longest_gap.max(last.elapsed());
        last = Instant::now();
        shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        let pause_ms = shared.pause_ms.load(Ordering::Relaxed);
        if pause_ms > 0 {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
    Ok(book)
}

/// Returns a value with the writer and the number of the write, padded to its size.
fn value(writer: u32, turn: u64, size: usize) -> Vec<u8> {
    let mut value = format!("{writer}:{turn}:").into_bytes();
    value.resize(size.max(value.len()), b'.');
    value
}

fn show(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    text.trim_end_matches('.').to_string()
}

#[cfg(test)]
mod tests {
    use super::{Book, WriteHistory};

    fn book(acknowledged: Option<&str>, attempted: Option<&str>) -> Book {
        let bytes = |text: Option<&str>| text.map(|text| text.as_bytes().to_vec());
        let entry = WriteHistory { acknowledged: bytes(acknowledged), attempted: bytes(attempted) };
        Book { entries: [(b"k".to_vec(), entry)].into(), ..Book::default() }
    }

    #[test]
    fn the_last_acknowledged_value_or_a_later_attempt_may_be_read() {
        let kept = |book: &Book, value: Option<&str>| book.check(b"k", value.map(str::as_bytes)).is_ok();
        let acknowledged = book(Some("2"), None);
        assert!(kept(&acknowledged, Some("2")));
        assert!(!kept(&acknowledged, Some("1")), "an older value");
        assert!(!kept(&acknowledged, None), "nothing");
        let attempted = book(Some("2"), Some("3"));
        assert!(kept(&attempted, Some("2")) && kept(&attempted, Some("3")));
        assert!(!kept(&attempted, None));
        let never = book(None, Some("1"));
        assert!(kept(&never, None) && kept(&never, Some("1")));
        assert!(acknowledged.check(b"other", None).is_err());
    }
}
