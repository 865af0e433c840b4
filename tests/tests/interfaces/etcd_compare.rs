//! Random operations of etcd's API go to a real etcd and to PD. All responses and events must be the same,
//! except for the differences in [`DIFFERENCES`]. `SEED=8` tries others, and
//! `make one T=thousands_of_operations ARGS=--ignored` tries more.
//!
//! etcd's program comes from the Debian package etcd-server. Without it, the test is skipped with a message.
//! With `CI=true`, it fails instead.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{HashKvRequest, PutRequest, ResponseHeader, WatchCreateRequest, WatchResponse};
use proto::mvccpb::Event;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually};
use testkit::etcd::{self, EtcdClient, Operation, Random, RealEtcd, Reply, Revisions, Watched, WatchedKeys};
use testkit::external;
use tonic::Code;

/// The same operations in each run.
const SEED: u64 = 1;
/// Number of operations. Two cores need about a minute for them. The regular test ends after [`TIME`], but
/// not before [`OPERATIONS_MIN`].
const OPERATIONS: usize = 4_400;
const OPERATIONS_MIN: usize = 1_000;
const TIME: Duration = Duration::from_secs(20);
/// How often the comparison starts again because PD was without a leader for a moment.
const RESTARTS_MAX: usize = 3;
/// Three times the interval at which etcd's watches read old revisions.
const BACKGROUND_PAUSE: Duration = Duration::from_millis(300);
/// Most watches that are open at the same time.
const WATCHES_MAX: usize = 8;
/// Written at the end, so that the watch on all keys shows that it has returned everything.
const END: &str = "t/end";

/// Decides whether an operation is served differently on purpose.
type DifferenceCheck = fn(&Operation, &Reply, &Reply) -> bool;

/// Responses that differ on purpose, with the reason.
const DIFFERENCES: &[(&str, DifferenceCheck)] = &[
    (
        "A put can keep the value of a key that does not exist, and name a lease that does not exist. PD refuses it because \
         of the key, etcd because of the lease.",
        |operation, etcd, pd| {
            matches!(operation, Operation::Put(_))
                && *etcd == refused(Code::NotFound, "requested lease not found")
                && *pd == refused(Code::InvalidArgument, "key not found")
        },
    ),
    (
        "With a sort target and a limit, but without an order, etcd sorts only the first keys. PD sorts all keys and then \
         applies the limit.",
        |operation, etcd, pd| {
            let (Operation::Range(range), Reply::Range(etcd), Reply::Range(pd)) = (operation, etcd, pd)
            else {
                return false;
            };
            range.limit > 0
                && range.sort_order() == SortOrder::None
                && range.sort_target() != SortTarget::Key
                && (etcd.count, etcd.more, etcd.kvs.len()) == (pd.count, pd.more, pd.kvs.len())
        },
    ),
];

fn refused(code: Code, text: &str) -> Reply {
    Reply::Refused(code, format!("etcdserver: {text}"))
}

/// Both servers, with the same content.
struct Pair {
    etcd: EtcdClient,
    pd: EtcdClient,
    revisions: Revisions,
    random: Random,
    watched_etcd: WatchedKeys,
    watched_pd: WatchedKeys,
    /// The first one watches all keys.
    open: Vec<Watched>,
    /// When a watch was opened that starts at an old revision.
    opened_late: Option<Instant>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_operations_are_served_as_by_a_real_etcd() -> Result<()> {
    compare_for(TIME).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute or more"]
async fn thousands_of_operations_are_served_as_by_a_real_etcd() -> Result<()> {
    compare_for(Duration::MAX).await
}

async fn compare_for(time: Duration) -> Result<()> {
    if !external::has(&["etcd", "--version"], "etcd-server")? {
        return Ok(());
    }
    let seed = etcd::seed(SEED)?;
    // A member that stalls on a busy machine costs the leader its majority. Nobody knows the outcome of the
    // operation then.
    for _ in 0..RESTARTS_MAX {
        match compare(seed, time).await {
            Err(error) if format!("{error:#}").contains("PD: Refused(Unavailable") => println!("{error:#}"),
            compared => return compared,
        }
    }
    compare(seed, time).await
}

/// Starts both servers, and sends them the operations of a seed.
async fn compare(seed: u64, time: Duration) -> Result<()> {
    // In memory, both servers respond several times as fast.
    let memory = Path::new("/dev/shm");
    let directory = tempfile::Builder::new().prefix("cluster-").tempdir_in(if memory.is_dir() {
        memory
    } else {
        Path::new("/tmp")
    })?;
    let setup = Setup { directory: Some(directory.keep()), ..Setup::of_a_test(2, 0) };
    let mut cluster = Cluster::start(setup).await?;
    // A follower responds to reads and watches itself, and the leader responds to the rest. So both are
    // compared.
    let follower = 1 - cluster.wait_for_pd_leader().await?;
    let real = RealEtcd::start(cluster.directory()).await?;
    let mut pair = Pair::connect(&real.url, &cluster.endpoints()[follower], seed).await?;
    let begun = Instant::now();
    let mut done = 0;
    while done < OPERATIONS && (begun.elapsed() < time || done < OPERATIONS_MIN) {
        let step = pair.step().await;
        step.with_context(|| format!("SEED={seed}, operation {done}; etcd: {}", real.log_tail()))?;
        done += 1;
    }
    pair.finish().await.with_context(|| format!("SEED={seed}, after {done} operations"))?;
    println!("{done} operations, {} revisions", pair.revisions.newest());
    cluster.passed()
}

impl Pair {
    async fn connect(etcd: &str, pd: &str, seed: u64) -> Result<Self> {
        let (etcd, pd) = (EtcdClient::connect(etcd).await?, EtcdClient::connect(pd).await?);
        let revisions = Revisions::start(etcd.revision().await?, pd.revision().await?);
        let (watched_etcd, watched_pd) = (WatchedKeys::open(&etcd).await?, WatchedKeys::open(&pd).await?);
        let random = Random::of(seed);
        let open = Vec::new();
        let mut pair =
            Self { etcd, pd, revisions, random, watched_etcd, watched_pd, open, opened_late: None };
        let all = WatchCreateRequest {
            key: "t/".into(),
            range_end: "t0".into(),
            prev_kv: true,
            ..Default::default()
        };
        pair.watch(all).await?;
        Ok(pair)
    }

    async fn step(&mut self) -> Result<()> {
        match self.random.chance(3) {
            true if self.open.len() < WATCHES_MAX => {
                let asked = self.random.watch();
                self.watch(asked).await
            }
            true => self.cancel().await,
            false => {
                let operation = self.random.operation();
                self.execute(operation).await
            }
        }
    }

    async fn execute(&mut self, operation: Operation) -> Result<()> {
        if matches!(operation, Operation::Compact(_)) {
            // Events that were not returned yet may lack the values that the compaction removes.
            self.settle().await?;
            // etcd cancels a watch that has not read old revisions yet. It does that in the background.
            if let Some(opened) = self.opened_late.take() {
                tokio::time::sleep_until((opened + BACKGROUND_PAUSE).into()).await;
            }
        }
        let translated = self.revisions.operation(operation.clone());
        let (mut etcd, mut pd) =
            tokio::join!(self.etcd.execute(operation.clone()), self.pd.execute(translated));
        if let (Some(etcd), Some(pd)) = (etcd.header_mut(), pd.header_mut()) {
            self.revisions.note(etcd.revision, pd.revision);
        }
        self.random.newest = self.revisions.newest();
        if let (Operation::Compact(compact), Reply::Compact(_)) = (&operation, &etcd) {
            self.random.compacted = compact.revision;
        }
        let (etcd, pd) = (comparable(etcd), comparable(self.revisions.respond(pd)));
        let is_known = DIFFERENCES.iter().any(|(_, is_known)| is_known(&operation, &etcd, &pd));
        ensure!(
            etcd == pd || is_known,
            "{operation:?}\netcd: {etcd:?}\nPD: {pd:?}\n{}",
            differing(&etcd, &pd)
        );
        Ok(())
    }

    async fn watch(&mut self, mut asked: WatchCreateRequest) -> Result<()> {
        let (newest, compacted) = (self.revisions.newest(), self.random.compacted);
        if asked.start_revision > newest || asked.start_revision == compacted {
            // PD's own writes take revisions, too, so a future one cannot be translated. And etcd has removed
            // some of the events of the compacted revision.
            asked.start_revision = 0;
        }
        self.wait_until_applied().await?;
        let start = asked.start_revision;
        let translated = WatchCreateRequest { start_revision: self.revisions.to_pd(start), ..asked.clone() };
        let etcd = self.watched_etcd.create(asked.clone()).await?;
        let pd = self.watched_pd.create(translated).await?;
        self.same_response(&etcd, &pd)?;
        if etcd.canceled {
            return Ok(());
        }
        let id = etcd.watch_id;
        if start != 0 && start < compacted {
            let (etcd, pd) = (self.watched_etcd.respond().await?, self.watched_pd.respond().await?);
            ensure!(etcd.canceled, "{etcd:?}");
            return self.same_response(&etcd, &pd);
        }
        if start != 0 {
            self.opened_late = Some(Instant::now());
        }
        self.open.push(Watched { id, asked, start: if start == 0 { newest + 1 } else { start } });
        Ok(())
    }

    /// Waits until the follower has applied all writes and compactions. As in etcd, a watch starts from what
    /// its member has.
    async fn wait_until_applied(&self) -> Result<()> {
        let newest = self.revisions.to_pd(self.revisions.newest());
        let compacted = self.revisions.to_pd(self.random.compacted);
        eventually("the follower has applied everything", TIMEOUT, async || {
            let mut member = MaintenanceClient::new(self.pd.channel.clone());
            let has = member.hash_kv(HashKvRequest { revision: 0 }).await?.into_inner();
            ensure!(has.hash_revision >= newest && has.compact_revision >= compacted, "{has:?}");
            Ok(())
        })
        .await
    }

    async fn cancel(&mut self) -> Result<()> {
        self.settle().await?;
        let Watched { id, .. } = self.open.remove(1);
        let (etcd, pd) = (self.watched_etcd.cancel(id).await?, self.watched_pd.cancel(id).await?);
        self.same_response(&etcd, &pd)
    }

    /// Compares responses without events.
    fn same_response(&self, etcd: &WatchResponse, pd: &WatchResponse) -> Result<()> {
        let shown = |response: &WatchResponse, compact_revision| {
            let reason =
                if response.compact_revision == 0 { response.cancel_reason.clone() } else { String::new() };
            (response.watch_id, response.created, response.canceled, compact_revision, reason)
        };
        let translated = match pd.compact_revision {
            0 => 0,
            revision if revision == self.revisions.to_pd(etcd.compact_revision) => etcd.compact_revision,
            _ => -1,
        };
        ensure!(shown(etcd, etcd.compact_revision) == shown(pd, translated), "etcd: {etcd:?}\nPD: {pd:?}");
        Ok(())
    }

    /// Waits until all watches have returned their events, and compares them.
    async fn settle(&mut self) -> Result<()> {
        let mark = Operation::Put(PutRequest { key: END.into(), ..Default::default() });
        Box::pin(self.execute(mark)).await?;
        let newest = self.revisions.newest();
        let has_all = |events: &[Event]| {
            events.last().and_then(|event| event.kv.as_ref()).is_some_and(|kv| kv.mod_revision == newest)
        };
        let all = eventually("etcd's events", TIMEOUT, async || {
            let events = self.watched_etcd.events(self.open[0].id);
            if has_all(&events) { Ok(events) } else { bail!("{} events", events.len()) }
        })
        .await?;
        for watched in &self.open {
            eventually("the same events", Duration::from_secs(20), async || {
                let mut events = self.watched_pd.events(watched.id);
                // A watch of all keys sees PD's own records, too.
                events.retain(|event| event.kv.as_ref().is_some_and(|kv| kv.key.starts_with(b"t/")));
                for event in &mut events {
                    event.kv.iter_mut().for_each(|kv| self.revisions.key_value(kv));
                    event.prev_kv.iter_mut().for_each(|kv| self.revisions.key_value(kv));
                }
                watched.check(&all, &events)
            })
            .await?;
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        self.settle().await?;
        let progress = self.watched_pd.progress().await?;
        let revision = progress.header.context("a header")?.revision;
        ensure!(progress.watch_id == -1 && revision >= self.revisions.to_pd(self.revisions.newest()));
        Ok(())
    }
}

/// Removes what must differ: IDs and terms in headers, the remaining time of a lease, and the order of lists
/// without one.
fn comparable(mut response: Reply) -> Reply {
    if let Some(header) = response.header_mut() {
        *header = ResponseHeader { revision: header.revision, ..ResponseHeader::default() };
    }
    match &mut response {
        Reply::TimeToLive(time) => {
            time.ttl = time.ttl.min(1);
            time.keys.sort_unstable();
        }
        Reply::Leases(leases) => leases.leases.sort_unstable_by_key(|lease| lease.id),
        _ => {}
    }
    response
}

/// The first lines that differ.
fn differing(etcd: &Reply, pd: &Reply) -> String {
    let (etcd, pd) = (format!("{etcd:#?}"), format!("{pd:#?}"));
    let lines = etcd.lines().zip(pd.lines()).filter(|(etcd, pd)| etcd != pd);
    lines.take(5).map(|(etcd, pd)| format!("etcd: {}  PD: {}\n", etcd.trim(), pd.trim())).collect()
}
