//! A small client of the stores' raw API. The crate `tikv-client` would add a second gRPC stack to a
//! newcomer's first build.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result, bail, ensure};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use pd_client::{Client, Route};
use proto::errorpb;
use proto::kvrpcpb::{
    Context, KvPair, RawBatchDeleteRequest, RawBatchGetRequest, RawBatchPutRequest, RawScanRequest,
};
use proto::tikvpb::tikv_client::TikvClient;
use tonic::Status;
use tonic::transport::Channel;

/// A rejected request is repeated after each of these pauses in ms, because PD learns of a split or a new
/// leader a moment after the store.
const PAUSES_MS: [u64; 9] = [0, 20, 50, 100, 200, 500, 500, 1_000, 1_000];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

pub type Pairs = BTreeMap<Bytes, Bytes>;

#[derive(Clone)]
pub struct RawClient {
    pd: Client,
    /// By the first key of the Region.
    leaders: Arc<Mutex<BTreeMap<Bytes, Leader>>>,
    stores: Arc<Mutex<BTreeMap<u64, Channel>>>,
}

/// Where the requests for a Region go.
#[derive(Clone)]
struct Leader {
    /// The last Region has an empty end.
    keys: Range<Bytes>,
    context: Option<Context>,
    store: TikvClient<Channel>,
}

impl Leader {
    fn has(&self, key: &Bytes) -> bool {
        self.keys.start <= *key && (self.keys.end.is_empty() || *key < self.keys.end)
    }
}

impl RawClient {
    pub fn new(pd: &Client) -> RawClient {
        RawClient { pd: pd.clone(), leaders: Arc::default(), stores: Arc::default() }
    }

    pub async fn get(&self, keys: Vec<Bytes>) -> Result<Pairs> {
        let get = |Leader { context, mut store, .. }, keys| async move {
            let request = RawBatchGetRequest { context, keys, ..Default::default() };
            let response = store.raw_batch_get(request).await?.into_inner();
            check(response.region_error, "").map(|()| response.pairs)
        };
        let pairs = self.in_regions(keys, get).await?.into_iter().flatten();
        Ok(pairs.map(|pair| (pair.key, pair.value)).collect())
    }

    pub async fn put(&self, pairs: &Pairs) -> Result<()> {
        let put = |Leader { context, mut store, .. }, keys: Vec<Bytes>| async move {
            let pair = |key: Bytes| KvPair { value: pairs[&key].clone(), key, ..Default::default() };
            let pairs = keys.into_iter().map(pair).collect();
            let request = RawBatchPutRequest { context, pairs, ..Default::default() };
            let response = store.raw_batch_put(request).await?.into_inner();
            check(response.region_error, &response.error)
        };
        self.in_regions(pairs.keys().cloned().collect(), put).await.map(drop)
    }

    pub async fn delete(&self, keys: Vec<Bytes>) -> Result<()> {
        let delete = |Leader { context, mut store, .. }, keys| async move {
            let request = RawBatchDeleteRequest { context, keys, ..Default::default() };
            let response = store.raw_batch_delete(request).await?.into_inner();
            check(response.region_error, &response.error)
        };
        self.in_regions(keys, delete).await.map(drop)
    }

    /// Reads at most `limit` pairs from each Region in the range.
    pub async fn scan(&self, mut range: Range<Bytes>, limit: u32) -> Result<Pairs> {
        let mut found = Pairs::new();
        while !range.is_empty() {
            let scan = |mut leader: Leader, _| {
                let start_key = range.start.clone();
                let end = if leader.has(&range.end) { range.end.clone() } else { leader.keys.end };
                let request = RawScanRequest {
                    context: leader.context,
                    start_key,
                    end_key: end.clone(),
                    limit,
                    ..Default::default()
                };
                async move {
                    let response = leader.store.raw_scan(request).await?.into_inner();
                    check(response.region_error, "").map(|()| (response.kvs, end))
                }
            };
            for (pairs, end) in self.in_regions(vec![range.start.clone()], scan).await? {
                found.extend(pairs.into_iter().map(|pair| (pair.key, pair.value)));
                range.start = end;
            }
        }
        Ok(found)
    }

    /// Calls the leaders concurrently, each with its keys, and routes the keys of rejected calls anew. A call
    /// without a response is not repeated, because the caller must know that it may still take effect.
    async fn in_regions<T, F: Future<Output = Result<T>>>(
        &self,
        mut keys: Vec<Bytes>,
        call: impl Fn(Leader, Vec<Bytes>) -> F,
    ) -> Result<Vec<T>> {
        let mut results = Vec::new();
        let mut pauses = PAUSES_MS.into_iter();
        loop {
            let (mut parts, mut calls) = (Vec::new(), Vec::new());
            while let Some(first) = keys.first() {
                let leader = Box::pin(self.leader_of(first)).await?;
                let own: Vec<Bytes> = keys.extract_if(.., |key| leader.has(key)).collect();
                parts.push((leader.keys.start.clone(), own.clone()));
                calls.push(call(leader, own));
            }

            let mut failure = None;
            for (outcome, (start, own)) in join_all(calls).await.into_iter().zip(parts) {
                match outcome {
                    Ok(result) => results.push(result),
                    Err(error) => {
                        self.leaders.lock().remove(&start);
                        keys.extend(own);
                        failure = failure.filter(Error::is::<Status>).or(Some(error));
                    }
                }
            }
            let Some(error) = failure else { return Ok(results) };
            let pause = pauses.next().filter(|_| !error.is::<Status>()).ok_or(error)?;
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    async fn leader_of(&self, key: &Bytes) -> Result<Leader> {
        if let Some((_, known)) = self.leaders.lock().range(..=key.clone()).rfind(|(_, it)| it.has(key)) {
            return Ok(known.clone());
        }
        for pause in PAUSES_MS {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            let Some(Route { region, leader: Some(peer), .. }) = self.pd.get_region(key.clone()).await?
            else {
                continue;
            };
            let store = TikvClient::new(self.channel(peer.store_id).await?);
            let context = Context {
                region_id: region.id,
                region_epoch: region.region_epoch,
                peer: Some(peer),
                ..Default::default()
            };
            let leader = Leader { keys: region.start_key..region.end_key, context: Some(context), store };
            self.leaders.lock().insert(leader.keys.start.clone(), leader.clone());
            return Ok(leader);
        }
        bail!("PD knows no leader for the key {key:?}")
    }

    async fn channel(&self, store: u64) -> Result<Channel> {
        if let Some(known) = self.stores.lock().get(&store) {
            return Ok(known.clone());
        }
        let address = self.pd.get_store(store).await?.0.address;
        let channel =
            Channel::from_shared(format!("http://{address}"))?.timeout(REQUEST_TIMEOUT).connect_lazy();
        Ok(self.stores.lock().entry(store).or_insert(channel).clone())
    }
}

fn check(of_region: Option<errorpb::Error>, other: &str) -> Result<()> {
    if let Some(error) = of_region {
        bail!("the Region rejects the request: {}", error.message);
    }
    ensure!(other.is_empty(), "the store rejects the request: {other}");
    Ok(())
}
