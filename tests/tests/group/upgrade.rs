//! Groups in which members of a released version run together with members of this build.
//!
//! The tests need the released `pd-server` and `store` in the directory that the environment variable
//! `OLD_PROGRAMS` names, so they are ignored unless you ask for them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Method;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{HashKvRequest, RangeRequest};
use serde_json::json;
use testkit::cluster::{Cluster, Process, Setup, TIMEOUT, binaries, eventually, http};
use testkit::etcd::EtcdClient;
use tests::membership::{group_is, leader, leader_url};
use tests::replay::tidb::members::Members;
use tests::replay::tikv::command::number;
use tests::timestamp_clients::TimestampClients;
use tests::writes::{WritePlan, Writers};
use tokio::task::JoinHandle;

/// Prefix of the keys that are written to PD.
const PREFIX: &str = "/upgrade/";
/// Responses that each kind of client must receive between two steps.
const RESPONSES_PER_STEP: u64 = 50;

/// Returns the path of a released program.
fn released(program: &str) -> Result<PathBuf> {
    let directory = std::env::var_os("OLD_PROGRAMS").context(
        "OLD_PROGRAMS is not set: set it to a directory with pd-server and store of the last release",
    )?;
    let path = Path::new(&directory).join(program);
    path.canonicalize().with_context(|| format!("OLD_PROGRAMS must contain {program}: {}", path.display()))
}

/// Starts three members and `stores` stores, all of the released version.
async fn start_released(stores: usize) -> Result<Cluster> {
    let (pd_server, store) = (released("pd-server")?, released("store")?);
    // Versions that ignore this setting then have shorter timeouts than this build, and find its stored
    // promise after a rollback.
    let pd_toml = "election-interval = \"1s\"\n".into();
    let mut cluster = Cluster::prepare(Setup { pd_toml, ..Setup::of_a_test(3, stores) })?;
    for member in 0..3 {
        cluster.member(member).process_mut().start_mut().program.clone_from(&pd_server);
    }
    for index in 0..stores {
        cluster.store(index).process_mut().start_mut().program.clone_from(&store);
    }
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    cluster.start_stores()?;
    Ok(cluster)
}

/// Lets a member of the released version join, and returns its index.
fn join_released(cluster: &mut Cluster, name: &str) -> Result<usize> {
    let member = cluster.prepare_joining_member(name, &cluster.endpoints())?;
    cluster.member(member).process_mut().start_mut().program = released("pd-server")?;
    cluster.member(member).start()?;
    Ok(member)
}

/// Stops a process with SIGTERM, as a service manager does, and starts it again with another program.
fn restart_with(process: &mut Process, program: PathBuf) -> Result<()> {
    let status = process.stop(TIMEOUT)?;
    ensure!(status.success(), "{} exited with {status}: {}", process.name(), process.log_tail());
    process.start_mut().program = program;
    process.start()
}

async fn wait_until_ready(cluster: &Cluster, member: usize) -> Result<()> {
    let url = format!("{}/readyz", cluster.members()[member].client_url());
    eventually("the member to be ready", TIMEOUT, async || http::get(&url).await.map(drop)).await
}

async fn transfer_leadership(cluster: &Cluster, member: usize) -> Result<()> {
    let name = cluster.members()[member].name();
    eventually(&format!("{name} to lead"), TIMEOUT, async || {
        let url = format!("{}/pd/api/v1/leader/transfer/{name}", leader_url(cluster).await?);
        let (status, body) = http::request(Method::POST, &url).await?;
        ensure!(leader(cluster).await? == member, "{status} {body:?}");
        Ok(())
    })
    .await
}

/// A client that writes one new key after another to PD, through each member in turn.
///
/// A member that stops closes its connections, and a leader that steps down responds with `UNAVAILABLE` to
/// the writes that it has not committed. So single attempts do fail during an upgrade. The client then
/// repeats the write at the next member, as TiDB does, and the test only prints how often that happened. The
/// same holds for an attempt without a response in 10 s. **A write has failed** if it gets any other error,
/// if no attempt succeeds within [`TIMEOUT`], or if a member later lacks it although it was acknowledged.
struct KeyWriter {
    task: JoinHandle<Result<()>>,
    state: Arc<WriterState>,
}

#[derive(Default)]
struct WriterState {
    stop: AtomicBool,
    /// The keys with the numbers below this one are acknowledged.
    acknowledged: AtomicUsize,
}

impl KeyWriter {
    fn start(endpoints: &[String]) -> Result<Self> {
        let state = Arc::new(WriterState::default());
        Ok(Self { task: tokio::spawn(Self::write(Members::new(endpoints)?, Arc::clone(&state))), state })
    }

    fn key(index: usize) -> String {
        format!("{PREFIX}{index:08}")
    }

    async fn write(members: Arc<Members>, state: Arc<WriterState>) -> Result<()> {
        let mut put = members.call("etcdserverpb.KV/Put")?;
        let (mut index, mut repeated, mut slowest, mut last_revision) = (0, 0, Duration::ZERO, 0);
        while !state.stop.load(Ordering::Relaxed) {
            let (key, begun) = (Self::key(index), Instant::now());
            let reply = put.ask(&json!({"key": BASE64.encode(&key), "value": BASE64.encode(&key)})).await?;
            let response = reply.result.with_context(|| format!("the write of {key} has failed"))?;
            let revision = number(&response["header"]["revision"])?;
            ensure!(revision > last_revision, "{key} got revision {revision} after {last_revision}");
            repeated += usize::from(!reply.interruptions.is_empty());
            (index, slowest, last_revision) = (index + 1, slowest.max(begun.elapsed()), revision);
            state.acknowledged.store(index, Ordering::Relaxed);
        }
        println!("{index} writes to PD, of which {repeated} were repeated; the slowest took {slowest:.1?}");
        Ok(())
    }

    fn acknowledged(&self) -> usize {
        self.state.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `count` more writes are acknowledged. Fails if a write has failed.
    async fn further(&mut self, count: u64) -> Result<()> {
        let goal = self.acknowledged() + usize::try_from(count)?;
        while self.acknowledged() < goal {
            if self.task.is_finished() {
                return (&mut self.task).await?;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Returns the number of acknowledged writes.
    async fn stop(self) -> Result<usize> {
        self.state.stop.store(true, Ordering::Relaxed);
        self.task.await??;
        Ok(self.state.acknowledged.load(Ordering::Relaxed))
    }
}

/// Checks that the own state of each member has the first `acknowledged` keys of the [`KeyWriter`], and that
/// all members have applied the log alike up to a recent revision.
async fn check_members(endpoints: &[String], acknowledged: usize) -> Result<()> {
    let revision = eventually("the newest revision", TIMEOUT, async || {
        EtcdClient::connect(&endpoints[0]).await?.revision().await
    });
    let revision = revision.await?;
    let (key, range_end) = (PREFIX.into(), KeyWriter::key(acknowledged).into());
    let range = RangeRequest { key, range_end, revision, serializable: true, ..RangeRequest::default() };
    let mut hashes = Vec::new();
    for url in endpoints {
        let what = format!("revision {revision} at {url}");
        let read = eventually(&what, TIMEOUT, async || {
            let client = EtcdClient::connect(url).await?;
            let found = client.kv().range(range.clone()).await?.into_inner().kvs;
            let hash = MaintenanceClient::new(client.channel).hash_kv(HashKvRequest { revision }).await?;
            Ok((found, hash.into_inner().hash))
        });
        let (found, hash) = read.await?;
        let intact = found.iter().filter(|kv| kv.key == kv.value).count();
        ensure!(intact == acknowledged, "{url} has {intact} of {acknowledged} acknowledged writes");
        hashes.push(hash);
    }
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "states differ at revision {revision}: {hashes:?}");
    Ok(())
}

/// The clients that run during the whole upgrade.
struct Load {
    endpoints: Vec<String>,
    keys: KeyWriter,
    /// These fail if a timestamp falls, if a timestamp or an ID repeats, or if `pd-client` returns an error.
    timestamps: TimestampClients,
    /// These write to the stores and repeat after any error, so they only show that no acknowledged value is
    /// lost.
    values: Writers,
}

impl Load {
    async fn start(endpoints: Vec<String>) -> Result<Self> {
        let values =
            Writers::start(&endpoints, WritePlan { writers: 2, keys_each: 200, value_size: 500 }).await?;
        values.slow_down(Duration::from_millis(10));
        let timestamps = TimestampClients::start_at(&endpoints, 2).await?;
        Ok(Self { keys: KeyWriter::start(&endpoints)?, timestamps, values, endpoints })
    }

    /// Waits until all clients have made progress, and then checks the members.
    async fn check(&mut self) -> Result<()> {
        self.keys.further(RESPONSES_PER_STEP).await?;
        self.timestamps.further(RESPONSES_PER_STEP).await?;
        self.values.go_on(RESPONSES_PER_STEP).await?;
        check_members(&self.endpoints, self.keys.acknowledged()).await
    }

    async fn finish(self, cluster: &Cluster) -> Result<()> {
        check_members(&self.endpoints, self.keys.stop().await?).await?;
        self.timestamps.judge().await?;
        let values = self.values.stop().await?;
        values.check_through_client(&self.endpoints).await?;
        values.check_on_stores(cluster.stores(), TIMEOUT).await
    }
}

/// See [`KeyWriter`] for what counts as a failed write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released programs in OLD_PROGRAMS"]
async fn a_released_group_is_upgraded_one_member_at_a_time_under_load() -> Result<()> {
    let mut cluster = start_released(3).await?;
    cluster.wait_for_stores_up(3).await?;
    cluster.wait_for_voters(3).await?;
    let endpoints = cluster.endpoints();

    // After a removal, the handshake of an upgraded member has a field that old versions do not know.
    let (voters, leaver) = (["pd-1", "pd-2", "pd-3"], join_released(&mut cluster, "pd-4")?);
    group_is(&cluster, &voters, &["pd-4"]).await?;
    cluster.member(leaver).kill()?;
    eventually("the removal of pd-4", TIMEOUT, async || {
        http::delete(&format!("{}/pd/api/v1/members/name/pd-4", leader_url(&cluster).await?)).await
    })
    .await?;

    let mut load = Load::start(endpoints).await?;
    load.check().await?;
    // The group is upgraded, rolled back and upgraded again. The last member is restarted while it leads.
    let (old, new) = (released("pd-server")?, binaries::pd_server()?);
    for (member, program) in
        [&new, &old, &new].into_iter().flat_map(|program| [0, 1, 2].map(|member| (member, program)))
    {
        restart_with(cluster.member(member).process_mut(), program.clone())?;
        wait_until_ready(&cluster, member).await?;
        load.check().await?;
        // pd-3 is upgraded last, so both versions lead each mixed group.
        for leading in [member, 2] {
            transfer_leadership(&cluster, leading).await?;
            load.check().await?;
        }
    }
    for store in 0..3 {
        restart_with(cluster.store(store).process_mut(), binaries::store()?)?;
        cluster.wait_for_voters(3).await?;
        load.check().await?;
    }
    group_is(&cluster, &voters, &[]).await?;
    load.finish(&cluster).await?;
    cluster.passed()
}

/// Only the member that was away needs this build. The members that joined meanwhile still run the released
/// version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released programs in OLD_PROGRAMS"]
async fn an_upgraded_member_accepts_released_members_that_joined_while_it_was_away() -> Result<()> {
    let mut cluster = start_released(0).await?;
    wait_until_ready(&cluster, 2).await?;
    cluster.member(2).kill()?;
    let joined = [join_released(&mut cluster, "pd-4")?, join_released(&mut cluster, "pd-5")?];
    group_is(&cluster, &["pd-1", "pd-2", "pd-3", "pd-4", "pd-5"], &[]).await?;
    // The two are promoted through a joint membership, which still needs a majority of the first three
    // members.
    eventually("the end of the joint membership", TIMEOUT, async || {
        let logs = cluster.members().iter().map(|member| member.process().log_text());
        let logs = logs.collect::<Result<String>>()?;
        ensure!(logs.contains("joint membership"), "no leader has logged that it leaves it");
        Ok(())
    })
    .await?;
    transfer_leadership(&cluster, joined[0]).await?;
    cluster.member(0).kill()?;
    cluster.member(1).kill()?;

    cluster.member(2).process_mut().start_mut().program = binaries::pd_server()?;
    cluster.member(2).start()?;
    let running = [2, joined[0], joined[1]].map(|member| cluster.members()[member].client_url());
    let mut writer = KeyWriter::start(&running)?;
    writer.further(RESPONSES_PER_STEP).await?;
    check_members(&running, writer.stop().await?).await?;
    cluster.passed()
}
