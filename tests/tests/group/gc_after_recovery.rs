//! After a recovery, a service can set a barrier just above the reported safe point, but none for data that the
//! lost group may have collected.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pd_client::Client;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    AdvanceGcSafePointRequest, AdvanceTxnSafePointRequest, GetGcStateRequest, RequestHeader,
    SetGcBarrierRequest, SetGlobalGcBarrierRequest,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use testkit::cluster::{Cluster, Setup, http};
use tonic::transport::Channel;

use crate::survivor::{FORCE, until};

const MINUTE: u64 = 60_000 << 18;
const DAY: Duration = Duration::from_secs(86_400);
const SERVICES: [&str; 3] = ["cdc", "br", "dumpling"];

/// Makes the calls of services and garbage collectors, through the API of v8.5 and that of later versions.
struct Gc {
    old: Client,
    new: PdClient<Channel>,
    header: Option<RequestHeader>,
    url: String,
}

impl Gc {
    async fn connect(cluster: &mut Cluster) -> Result<Self> {
        cluster.wait_for_pd_leader().await?;
        let (old, url) = (cluster.client().await?, cluster.member(0).client_url());
        let header = Some(RequestHeader { cluster_id: old.cluster_id(), ..Default::default() });
        Ok(Self { old, new: PdClient::connect(url.clone()).await?, header, url })
    }

    async fn now(&self) -> Result<u64> {
        Ok(self.old.get_timestamp().await?.physical_ms.cast_unsigned() << 18)
    }

    /// Removes a barrier, and returns the safe point. TiCDC also uses this call to read the safe point.
    async fn remove(&self, service: &str) -> Result<u64> {
        Ok(self.old.update_service_gc_safe_point(service, 0, Duration::ZERO).await?)
    }

    async fn grants(&self, service: &str, ts: u64) -> Result<bool> {
        Ok(self.old.update_service_gc_safe_point(service, ts, DAY).await? <= ts)
    }

    /// Asks through all three calls, which must agree, and leaves no barrier behind.
    async fn would_grant(&mut self, barrier_ts: u64) -> Result<bool> {
        let by_old = self.grants("probe", barrier_ts).await?;
        let (header, ttl_seconds) = (self.header.clone(), 60);
        let own = SetGcBarrierRequest {
            header: header.clone(),
            keyspace_scope: None,
            barrier_id: "probe".into(),
            barrier_ts,
            ttl_seconds,
        };
        let by_new = self.new.set_gc_barrier(own).await?.into_inner().new_barrier_info.is_some();
        let all =
            SetGlobalGcBarrierRequest { header, barrier_id: "native_br".into(), barrier_ts, ttl_seconds };
        let globally = self.new.set_global_gc_barrier(all).await?.into_inner().new_barrier_info.is_some();
        ensure!(by_old == by_new && by_new == globally, "{by_old}, {by_new} and {globally}");
        self.remove("probe").await?;
        self.remove("native_br").await?;
        Ok(by_old)
    }

    async fn txn_safe_point(&mut self) -> Result<u64> {
        let request = GetGcStateRequest { header: self.header.clone(), ..Default::default() };
        Ok(self.new.get_gc_state(request).await?.into_inner().gc_state.context("no state")?.txn_safe_point)
    }

    /// A round of TiDB up to v8.5, which keeps its `last` safe point in a table and never goes back.
    async fn collect_as_old(&self, target: u64, last: &mut u64) -> Result<()> {
        let target =
            target.min(self.old.update_service_gc_safe_point("gc_worker", target, Duration::MAX).await?);
        if target > *last {
            *last = target;
            self.old.update_gc_safe_point(target).await?;
        }
        Ok(())
    }

    /// A round of a collector that follows whatever transaction safe point PD returns.
    async fn collect_as_new(&mut self, target: u64, last: &mut u64) -> Result<()> {
        let request =
            AdvanceTxnSafePointRequest { header: self.header.clone(), keyspace_scope: None, target };
        let target = self.new.advance_txn_safe_point(request).await?.get_ref().new_txn_safe_point;
        let request = AdvanceGcSafePointRequest { header: self.header.clone(), keyspace_scope: None, target };
        *last = self.new.advance_gc_safe_point(request).await?.get_ref().new_gc_safe_point.max(*last);
        Ok(())
    }

    /// `gone` is the highest safe point that any collector has used.
    async fn check(&mut self, gone: u64) -> Result<()> {
        let (by_old, by_new) = (self.remove("reader").await?, self.txn_safe_point().await?);
        ensure!(by_old == by_new, "the APIs report {by_old} and {by_new}");
        ensure!(self.would_grant(by_old + 1).await?, "no barrier just above the safe point");
        ensure!(!self.would_grant(gone - 1).await?, "a barrier for data that is gone");
        let listed = http::get_json(&format!("{}/pd/api/v1/gc/safepoint", self.url)).await?;
        ensure!(listed["min_service_gc_safe_point"] == by_old, "{listed}");
        ensure!(self.old.update_gc_safe_point(0).await? >= gone, "BR would read data that is gone");
        ensure!(self.old.get_gc_safe_point().await? <= gone, "stores would get ahead of the collector");
        Ok(())
    }
}

async fn save(cluster: &mut Cluster, name: &str) -> Result<String> {
    let file = cluster.directory().join(name).display().to_string();
    until(cluster.member(0), &format!("snapshot save {file}"), &file).await?;
    Ok(file)
}

async fn restore(cluster: &mut Cluster, file: &str) -> Result<Gc> {
    let member = cluster.member(0);
    member.kill()?;
    std::fs::remove_dir_all(member.data())?;
    until(member, &format!("snapshot restore {file} --data-dir {}", member.data().display()), "pd-server")
        .await?;
    member.start()?;
    Gc::connect(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restore_barriers_are_granted_above_the_safe_point_and_never_for_collected_data() -> Result<()>
{
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    cluster.store(0).process_mut().kill()?;
    let gc = Gc::connect(&mut cluster).await?;
    let now = gc.now().await?;
    let ago = |minutes: u64| now - minutes * MINUTE;
    gc.old.update_gc_safe_point(ago(100)).await?;
    let mut files = vec![save(&mut cluster, "no-barriers").await?];
    for (service, minutes) in SERVICES.into_iter().zip([5, 40, 90]) {
        ensure!(gc.grants(service, ago(minutes)).await?);
        files.push(save(&mut cluster, service).await?);
    }

    for (seed, file) in (0..12).zip(files.iter().cycle()) {
        let (mut random, mut gc) = (StdRng::seed_from_u64(seed), restore(&mut cluster, file).await?);
        // The lost group went on after the snapshot, with a GC life time of at least 10 min.
        let mut gone = ago(random.random_range(10..100));
        for step in 0..12 {
            gc.check(gone).await.with_context(|| format!("seed {seed}, step {step}"))?;
            let (service, ts) = (SERVICES[random.random_range(0..3)], ago(random.random_range(0..100)));
            match random.random_range(0..4) {
                0 => {
                    ensure!(
                        !gc.grants(service, ts).await? || ts >= gone,
                        "seed {seed}: {service} lacks data"
                    );
                }
                1 => drop(gc.remove(service).await?),
                2 => gc.collect_as_old(ts, &mut gone).await?,
                _ => gc.collect_as_new(ts, &mut gone).await?,
            }
        }
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_names_a_barrier_that_it_cannot_renew_until_gc_shows_that_the_data_exists() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let gc = Gc::connect(&mut cluster).await?;
    let checkpoint = gc.now().await? - 30 * MINUTE;
    ensure!(gc.grants("cdc", checkpoint).await?);
    let file = save(&mut cluster, "saved").await?;

    let gc = restore(&mut cluster, &file).await?;
    until(cluster.member(0), "status --all", "service cdc needs the data from").await?;
    ensure!(!gc.grants("cdc", checkpoint).await?);
    // This TiDB has a GC life time of an hour.
    gc.collect_as_old(checkpoint - 30 * MINUTE, &mut 0).await?;
    ensure!(gc.grants("cdc", checkpoint).await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticdc_starts_at_a_survivor_although_its_changefeed_is_older_than_the_gc_life_time() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let gc = Gc::connect(&mut cluster).await?;
    let (now, mut last) = (gc.now().await?, 0);
    let checkpoint = now - 16 * MINUTE;
    gc.collect_as_old(now - 30 * MINUTE, &mut last).await?;
    ensure!(gc.grants("cdc", checkpoint).await?);
    cluster.member(0).kill()?;
    cluster.member(0).process_mut().start_mut().arguments.push(FORCE.into());
    cluster.member(0).start()?;

    let mut gc = Gc::connect(&mut cluster).await?;
    gc.check(now - 30 * MINUTE).await?;
    ensure!(gc.remove("reader").await? < checkpoint, "TiCDC would give up its changefeed");
    gc.collect_as_old(now - 10 * MINUTE, &mut last).await?;
    gc.check(checkpoint).await?;
    ensure!(gc.grants("cdc", checkpoint).await?);
    cluster.passed()
}
