//! Clients that use every member directly, whichever program it runs, and note each broken promise. A client
//! that followed the leader would not notice a second one.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{AdvanceTxnSafePointRequest, AllocIdRequest, RequestHeader, TsoRequest};
use testkit::cluster::{TIMEOUT, eventually};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

const CALL_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);
/// No lease expires during a test, so a key that vanishes is a fault.
const TTL_S: i64 = 3_600;
const OWNER: &str = "/owner";
/// The start of a transaction that runs all the time.
const START_TS: u64 = 500;

pub struct Clients {
    seen: Arc<Mutex<Seen>>,
    tasks: JoinSet<()>,
}

#[derive(Default)]
struct Seen {
    /// Broken promises about timestamps and IDs, and about keys.
    faults: Vec<String>,
    key_faults: Vec<String>,
    last_timestamp: (i64, i64),
    ids: HashSet<u64>,
    written: BTreeSet<String>,
    deleted: BTreeSet<String>,
    owner: Option<i64>,
    elections: usize,
    advances: usize,
}

/// One member, as one client sees it.
#[derive(Clone)]
struct Target {
    url: String,
    cluster_id: u64,
    seen: Arc<Mutex<Seen>>,
}

impl Clients {
    /// `urls` are those of all members, of which the first must serve now.
    pub async fn start(urls: &[String], cluster_id: u64) -> Result<Clients> {
        let (seen, mut tasks) = (Arc::<Mutex<Seen>>::default(), JoinSet::new());
        let target = |url: &String| Target { url: url.clone(), cluster_id, seen: Arc::clone(&seen) };
        let targets: Vec<Target> = urls.iter().map(target).collect();
        let (key, value) = ("/tidb/server/minstartts/tidb-1".into(), START_TS.to_string().into());
        let put = PutRequest { key, value, lease: grant(&urls[0]).await?, ..Default::default() };
        KvClient::new(connect(&urls[0]).await?).put(put).await?;
        for target in &targets {
            tasks.spawn(target.clone().repeat(Target::take_numbers));
            tasks.spawn(target.clone().repeat(Target::write));
            tasks.spawn(target.clone().repeat(Target::write_meta_storage));
        }
        for _ in 0..2 {
            tasks.spawn(campaign(targets.clone(), grant(&urls[0]).await?));
        }
        Ok(Clients { seen, tasks })
    }

    /// The numbers of IDs, writes and won elections so far.
    pub fn counts(&self) -> [usize; 3] {
        let seen = self.seen.lock();
        [seen.ids.len(), seen.written.len() + seen.deleted.len(), seen.elections]
    }

    /// Waits until the clients have got further IDs, made further writes, and won another election.
    pub async fn go_on(&self) -> Result<()> {
        let before = self.counts();
        eventually("the clients", TIMEOUT, async || {
            let now = self.counts();
            let is_stuck = self.has_faults() || now.iter().zip(before).all(|(now, before)| *now > before);
            ensure!(is_stuck, "IDs, writes and elections have gone from {before:?} to {now:?}");
            Ok(())
        })
        .await
    }

    pub fn has_faults(&self) -> bool {
        let seen = self.seen.lock();
        !seen.faults.is_empty() || !seen.key_faults.is_empty()
    }

    /// Stops the clients and fails if a promise was broken. The keys are compared with those at `url`, if
    /// there is one. `lost_keys` means that an operator has accepted the loss of keys.
    pub async fn judge(mut self, url: Option<&str>, lost_keys: bool) -> Result<String> {
        self.tasks.shutdown().await;
        let seen = std::mem::take(&mut *self.seen.lock());
        ensure!(seen.faults.is_empty(), "{:?}", &seen.faults[..seen.faults.len().min(3)]);
        ensure!(
            seen.key_faults.is_empty() || lost_keys,
            "{:?}",
            &seen.key_faults[..seen.key_faults.len().min(3)]
        );
        if let Some(url) = url.filter(|_| !lost_keys) {
            let all =
                RangeRequest { key: "/written/".into(), range_end: "/written0".into(), ..Default::default() };
            let found = eventually("the keys", TIMEOUT, async || {
                Ok(KvClient::new(connect(url).await?).range(all.clone()).await?)
            });
            let found = found.await?.into_inner().kvs;
            let found: BTreeSet<_> =
                found.iter().map(|it| String::from_utf8_lossy(&it.key).into_owned()).collect();
            let (lost, back) = (&seen.written - &found, &seen.deleted & &found);
            ensure!(
                lost.is_empty(),
                "{} acknowledged writes are lost, such as {:?}",
                lost.len(),
                lost.first()
            );
            ensure!(back.is_empty(), "{} deleted keys are back, such as {:?}", back.len(), back.first());
        }
        let writes = seen.written.len() + seen.deleted.len();
        Ok(format!(
            "{} IDs, {writes} writes, {} elections, {} GC rounds",
            seen.ids.len(),
            seen.elections,
            seen.advances
        ))
    }
}

impl Target {
    /// Most calls fail, because the member is down or does not lead.
    async fn repeat(self, call: impl AsyncFn(&Target, Channel) -> Result<()>) {
        let mut channel = None;
        loop {
            let round = async {
                let connected = match channel.take() {
                    Some(connected) => connected,
                    None => connect(&self.url).await?,
                };
                call(&self, channel.insert(connected).clone()).await
            };
            let has_served = matches!(timeout(CALL_MAX, round).await, Ok(Ok(())));
            sleep(if has_served { PAUSE } else { 3 * PAUSE }).await;
        }
    }

    async fn take_numbers(&self, channel: Channel) -> Result<()> {
        let (mut pd, floor) = (PdClient::new(channel), self.seen.lock().last_timestamp);
        let header = Some(RequestHeader { cluster_id: self.cluster_id, ..Default::default() });
        let request = TsoRequest { header: header.clone(), count: 1, ..Default::default() };
        let response = pd.tso(tokio_stream::iter([request])).await?.into_inner().message().await?;
        let timestamp = response
            .and_then(|it| it.timestamp)
            .map(|it| (it.physical, it.logical))
            .context("no timestamp")?;
        self.note(|seen| {
            seen.last_timestamp = seen.last_timestamp.max(timestamp);
            (timestamp <= floor).then(|| format!("timestamp {timestamp:?} after {floor:?}"))
        });
        let id = pd.alloc_id(AllocIdRequest { header: header.clone(), count: 1 }).await?.into_inner().id;
        self.note(|seen| (id != 0 && !seen.ids.insert(id)).then(|| format!("ID {id} repeats")));
        // tikv/pd v8.5 does not have this call.
        let advance = AdvanceTxnSafePointRequest { header, target: 2 * START_TS, ..Default::default() };
        if let Ok(advanced) = pd.advance_txn_safe_point(advance).await {
            let (reached, mut seen) = (advanced.into_inner().new_txn_safe_point, self.seen.lock());
            seen.advances += 1;
            seen.key_faults
                .extend((reached > START_TS).then(|| format!("{}: GC has passed a transaction", self.url)));
        }
        Ok(())
    }

    fn note(&self, check: impl FnOnce(&mut Seen) -> Option<String>) {
        let mut seen = self.seen.lock();
        let fault = check(&mut seen);
        seen.faults.extend(fault.map(|fault| format!("{}: {fault}", self.url)));
    }

    /// Writes a new key, or deletes one.
    async fn write(&self, channel: Channel) -> Result<()> {
        let mut kv = KvClient::new(channel);
        let old = if rand::random_ratio(1, 4) { self.seen.lock().written.pop_first() } else { None };
        if let Some(key) = old {
            kv.delete_range(DeleteRangeRequest { key: key.clone().into(), ..Default::default() }).await?;
            self.seen.lock().deleted.insert(key);
        } else {
            let key = new_key();
            kv.put(PutRequest { key: key.clone().into(), ..Default::default() }).await?;
            self.seen.lock().written.insert(key);
        }
        Ok(())
    }

    async fn write_meta_storage(&self, channel: Channel) -> Result<()> {
        let key = new_key();
        let header =
            Some(proto::meta_storagepb::RequestHeader { cluster_id: self.cluster_id, ..Default::default() });
        let put = proto::meta_storagepb::PutRequest { header, key: key.clone().into(), ..Default::default() };
        let header = MetaStorageClient::new(channel).put(put).await?.into_inner().header;
        ensure!(header.is_some_and(|header| header.error.is_none()), "rejected");
        self.seen.lock().written.insert(key);
        Ok(())
    }
}

/// Wins the election again and again, and holds it for a while. As in etcd's clients, the revision that
/// created the key identifies a term of office.
async fn campaign(targets: Vec<Target>, lease: i64) {
    let seen = &targets[0].seen;
    let txn = async |created: i64, then: Request| {
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: OWNER.into(),
            target_union: Some(TargetUnion::CreateRevision(created)),
            ..Default::default()
        };
        let get = || RequestOp {
            request: Some(Request::RequestRange(RangeRequest { key: OWNER.into(), ..Default::default() })),
        };
        let txn = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(then) }, get()],
            failure: vec![get()],
        };
        loop {
            sleep(PAUSE).await;
            let url = &targets[rand::random_range(0..targets.len())].url;
            let sent =
                async { anyhow::Ok(KvClient::new(connect(url).await?).txn(txn.clone()).await?.into_inner()) };
            if let Ok(Ok(mut done)) = timeout(CALL_MAX, sent).await
                && let Some(Response::ResponseRange(found)) =
                    done.responses.pop().and_then(|last| last.response)
            {
                return found
                    .kvs
                    .into_iter()
                    .find(|owner| owner.lease == lease)
                    .map(|own| own.create_revision);
            }
        }
    };
    let put = || {
        Request::RequestPut(PutRequest {
            key: OWNER.into(),
            value: Bytes::new(),
            lease,
            ..Default::default()
        })
    };
    loop {
        let Some(created) = txn(0, put()).await else { continue };
        {
            let mut seen = seen.lock();
            seen.elections += 1;
            if seen.owner.replace(lease).is_some() {
                seen.key_faults.push("the election has a second winner".to_owned());
            }
        }
        sleep(PAUSE * rand::random_range(0..30)).await;
        if txn(created, put()).await != Some(created) {
            seen.lock()
                .key_faults
                .push("the key of the election's winner is lost, or has another revision".to_owned());
        }
        seen.lock().owner.take_if(|owner| *owner == lease);
        txn(
            created,
            Request::RequestDeleteRange(DeleteRangeRequest { key: OWNER.into(), ..Default::default() }),
        )
        .await;
    }
}

fn new_key() -> String {
    format!("/written/{:016x}", rand::random::<u64>())
}

async fn grant(url: &str) -> Result<i64> {
    let grant = LeaseGrantRequest { ttl: TTL_S, id: 0 };
    Ok(LeaseClient::new(connect(url).await?).lease_grant(grant).await?.into_inner().id)
}

async fn connect(url: &str) -> Result<Channel> {
    Ok(Endpoint::from_shared(url.to_owned())?.connect().await?)
}
