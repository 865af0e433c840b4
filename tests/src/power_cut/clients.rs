//! Clients that run while an operation is recorded. They record every acknowledged write and every response.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use pd_client::{Client, Options};
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{GetRequest, PutRequest};
use testkit::cluster::{HeldRegion, TIMEOUT, http};
use tikv_client::RawClient;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use super::ledger::{Fact, FactLedger, WriteSpace};
use super::value;
use crate::membership;
use crate::writes::{again, stock_raw_client};

/// Prefix of all keys in MetaStorage.
const META_PREFIX: &str = "/power-cut/";
/// End of the key range with this prefix.
const META_END: &str = "/power-cut0";
/// Pause before a write is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Pause between two observations.
const OBSERVE_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout of an observation, because the process may have ended.
const OBSERVE_MAX: Duration = Duration::from_secs(5);

/// Writes keys and records when each write was acknowledged.
#[derive(Clone)]
pub struct Writer {
    ledger: Arc<FactLedger>,
    target: WriteTarget,
}

#[derive(Clone)]
enum WriteTarget {
    /// One client for each member. Only the leader accepts a write.
    Meta(Vec<MetaStorageClient<Channel>>),
    Raw(RawClient),
}

impl Writer {
    /// Creates a writer to the MetaStorage of these members.
    pub async fn meta(ledger: &Arc<FactLedger>, urls: &[String]) -> Result<Writer> {
        let mut clients = Vec::new();
        for url in urls {
            clients.push(MetaStorageClient::connect(url.clone()).await?);
        }
        Ok(Writer { ledger: ledger.clone(), target: WriteTarget::Meta(clients) })
    }

    /// Creates a writer of raw keys that uses the stock client.
    pub async fn raw(ledger: &Arc<FactLedger>, endpoints: &[String]) -> Result<Writer> {
        Ok(Writer { ledger: ledger.clone(), target: WriteTarget::Raw(stock_raw_client(endpoints).await?) })
    }

    /// Repeats a write until it is acknowledged. The numbers of a key must increase.
    pub async fn write(&self, key: &str, number: u64, size: usize) -> Result<()> {
        let bytes = value::value(key, number, size);
        let space = match &self.target {
            WriteTarget::Meta(_) => WriteSpace::Meta,
            WriteTarget::Raw(_) => WriteSpace::Raw,
        };
        self.ledger.note(Fact::WriteBegun(space, key.to_string(), number));
        match &self.target {
            WriteTarget::Meta(clients) => {
                let value = Bytes::from(bytes);
                let key: Bytes = format!("{META_PREFIX}{key}").into();
                let deadline = Instant::now() + TIMEOUT;
                for mut client in clients.iter().cycle().cloned() {
                    let put = PutRequest { key: key.clone(), value: value.clone(), ..Default::default() };
                    match client.put(put).await {
                        Ok(_) => break,
                        Err(status) if Instant::now() > deadline => return Err(status.into()),
                        Err(_) => sleep(RETRY_AFTER).await,
                    }
                }
            }
            WriteTarget::Raw(client) => again(|| client.put(key.to_string(), bytes.clone())).await?,
        }
        self.ledger.note(Fact::Written(space, key.to_string(), number));
        Ok(())
    }
}

/// Reads all keys that [`Writer::meta`] wrote, with their values.
pub async fn read_meta(url: &str) -> Result<Vec<(String, Bytes)>> {
    let mut client = MetaStorageClient::connect(url.to_string()).await?;
    let (mut key, mut found) = (Bytes::from_static(META_PREFIX.as_bytes()), Vec::new());
    loop {
        let get = GetRequest { key, range_end: META_END.into(), ..Default::default() };
        let response = client.get(get).await?.into_inner();
        for pair in response.kvs {
            let name = pair.key.strip_prefix(META_PREFIX.as_bytes()).context("a key of others")?;
            found.push((String::from_utf8(name.to_vec())?, pair.value));
        }
        if !response.more {
            return Ok(found);
        }
        let (last, _) = found.last().context("more, but no key")?;
        key = format!("{META_PREFIX}{last}\0").into();
    }
}

pub async fn connect(endpoints: &[String]) -> Result<Client> {
    let options = Options { call_timeout: TIMEOUT, ..Options::default() };
    Client::connect_with(endpoints, options).await.context("connecting to PD")
}

/// Repeatedly requests timestamps and IDs, reads members and Regions, and records the responses. Runs until
/// it is dropped. Errors are normal here, because processes start and end.
pub async fn observe(ledger: Arc<FactLedger>, endpoints: Vec<String>, stores: Vec<String>) {
    let options = Options { call_timeout: OBSERVE_MAX, ..Options::default() };
    loop {
        if let Ok(client) = Client::connect_with(&endpoints, options.clone()).await {
            ledger.note(Fact::Cluster(client.cluster_id()));
            while let Ok(Ok(())) = timeout(OBSERVE_MAX, observe_once(&ledger, &client, &stores)).await {
                sleep(OBSERVE_INTERVAL).await;
            }
        }
        sleep(OBSERVE_INTERVAL).await;
    }
}

async fn observe_once(ledger: &FactLedger, client: &Client, stores: &[String]) -> Result<()> {
    ledger.note(Fact::Timestamp(client.get_timestamp().await?.version()));
    ledger.note(Fact::Id(client.alloc_id().await?));
    let leader = client.leader().context("no leader")?;
    ledger.note(Fact::Members(membership::roles_at(&leader.address).await?));
    if !stores.is_empty() && client.is_bootstrapped().await? {
        ledger.note(Fact::Bootstrapped);
    }
    for store in stores {
        // A store that was not started yet does not respond.
        for region in held_regions(store).await.unwrap_or_default() {
            ledger.note(Fact::Region(region.id, region.version, region.conf_ver));
        }
    }
    Ok(())
}

/// Returns the Regions of which a store has a peer.
pub async fn held_regions(status_url: &str) -> Result<Vec<HeldRegion>> {
    Ok(serde_json::from_slice(&http::get(&format!("{status_url}/regions")).await?)?)
}
