//! Data directories and snapshot files that earlier versions wrote can be opened without loss.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use proto::etcdserverpb::RangeRequest;
use serde::Deserialize;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Member, PreferredPorts, Setup, TIMEOUT, binaries, eventually, http};
use testkit::etcd::EtcdClient;
use tests::format_1;
use tests::replay::tidb::members::Members;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_format_1_open_whole() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 1))?;
    format_1::unpack(cluster.directory())?;
    // The second start reads the directories that the first one has converted.
    for start in 0..2 {
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        cluster.start_stores()?;
        cluster.wait_for_stores_up(1).await?;
        format_1::check(&cluster.endpoints()).await.with_context(|| format!("start {start}"))?;
        cluster.stop(TIMEOUT).await?;
    }
    let is_left = |path: &Path| path.join("db").exists();
    ensure!(!is_left(&cluster.members()[0].data().join("state/1")), "the member's old files are still there");
    ensure!(!is_left(&cluster.stores()[0].data().join("data")), "the store's old files are still there");
    cluster.passed()
}

/// The programs of version 0.1 wrote the directories of three members and three stores, and were ended
/// with SIGKILL. For their last start, the clock of the members was 100 years ahead. So only the stored bound
/// keeps timestamps rising.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_group_of_format_1_opens_whole() -> Result<()> {
    let mut setup = Setup::of_a_test(3, 3);
    // The directories contain these addresses. No other test uses them.
    setup.preferred = Some(PreferredPorts { pd: 20_810, store: 20_820, status: 20_830 });
    let mut cluster = Cluster::prepare(setup)?;
    ensure!(cluster.replaced_ports().is_empty(), "{:?}", cluster.replaced_ports());
    format_1::unpack_archive("format-1-group.tar.gz", cluster.directory())?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[leader].client_url();

    let pd = cluster.client().await?;
    ensure!(pd.cluster_id() == 7_723_321_360_329_286_467, "cluster {}", pd.cluster_id());
    let (id, timestamp) = (pd.alloc_id().await?, pd.get_timestamp().await?);
    ensure!(id > 1_513 && timestamp.physical_ms > 4_951_825_901_819, "given out before: {id}, {timestamp:?}");

    cluster.start_stores()?;
    cluster.wait_for_stores_up(3).await?;
    cluster.wait_for_voters(3).await?;
    format_1::check_values(&cluster.endpoints()).await?;

    let read = async |path: &str| -> Result<Value> {
        eventually(path, TIMEOUT, async || http::get_json(&format!("{url}/pd/api/v1/{path}")).await).await
    };
    for (path, pointer, expected) in [
        ("config", "/schedule/max-store-down-time", json!("45m0s")),
        ("config", "/schedule/leader-schedule-limit", json!(7)),
        ("config", "/replication/location-labels", json!("zone")),
        ("store/1", "/store/labels", json!([{"key": "zone", "value": "north"}])),
        ("store/1", "/status/leader_weight", json!(2)),
        ("store/1", "/status/region_weight", json!(3)),
        ("stores/limit", "/1/add-peer", json!(44)),
    ] {
        let response = read(path).await?;
        ensure!(response.pointer(pointer) == Some(&expected), "{pointer} is not {expected}: {response}");
    }
    let schedulers = read("schedulers").await?.to_string();
    ensure!(schedulers.contains("balance-region") && !schedulers.contains("balance-leader"), "{schedulers}");
    let members = read("members").await?;
    let mut listed = members["members"].as_array().context("members")?.iter();
    ensure!(listed.any(|it| it["name"] == "pd-2" && it["leader_priority"] == -3), "{members}");

    // Each member has the key of another program, with its history.
    for member in cluster.members() {
        let mut kv = EtcdClient::connect(&member.client_url()).await?.kv();
        for (revision, value) in [(43, "first"), (44, "second")] {
            let range = RangeRequest {
                key: "/other/program".into(),
                revision,
                serializable: true,
                ..Default::default()
            };
            let found = kv.range(range).await?.into_inner().kvs;
            ensure!(found.len() == 1 && found[0].value == value, "{}: {found:?}", member.name());
        }
    }
    cluster.passed()
}

/// The programs of version 0.2 wrote the directories of three members and three stores, and were killed
/// with SIGKILL right after they had saved a snapshot. `format-2.jsonl` has their responses to requests that
/// read the whole state.
///
/// Both parts are in one test because the directories and the snapshot contain the same fixed addresses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_group_of_format_2_and_its_snapshot_open_whole() -> Result<()> {
    const ARCHIVE: &str = "format-2.tar.gz";
    let mut setup = Setup::of_a_test(3, 3);
    // No other test uses these addresses.
    setup.preferred = Some(PreferredPorts { pd: 20_840, store: 20_850, status: 20_860 });
    let mut cluster = Cluster::prepare(setup)?;
    ensure!(cluster.replaced_ports().is_empty(), "{:?}", cluster.replaced_ports());
    format_1::unpack_archive(ARCHIVE, cluster.directory())?;
    cluster.start_members()?;
    check_format_2(&mut cluster, Source::Directories).await.context("after a start on the directories")?;

    // All members are lost. The first one is restored, and the stores return as they are in the archive.
    for index in 0..3 {
        cluster.member(index).kill()?;
        cluster.store(index).kill()?;
        std::fs::remove_dir_all(cluster.stores()[index].data())?;
    }
    format_1::unpack_archive(ARCHIVE, cluster.directory())?;
    let snapshot = cluster.directory().join("snapshot");
    let member = cluster.member(0);
    std::fs::remove_dir_all(member.data())?;
    let mut restore = Command::new(binaries::pd_ctl()?);
    restore.args(["snapshot", "restore"]).arg(snapshot).arg("--data-dir").arg(member.data());
    let restored = restore.output()?;
    ensure!(restored.status.success(), "{restored:?}");
    let arguments = &mut member.process_mut().start_mut().arguments;
    let flag = arguments.iter().position(|it| it == "--initial-cluster").context("no --initial-cluster")?;
    arguments.splice(flag..flag + 2, ["--accept-clock".to_owned()]);
    member.start()?;
    check_format_2(&mut cluster, Source::Snapshot).await.context("after a restore")?;
    cluster.passed()
}

/// Where a group has its state from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Source {
    Directories,
    Snapshot,
}

/// A line of `format-2.jsonl`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordedRead {
    /// A gRPC method, or the path of an HTTP `GET` if there is no `request`.
    call: String,
    request: Option<Value>,
    /// Fields that depend on the time or on the leader are left out.
    response: Value,
    /// Set if the response holds for one source only. A snapshot has no members, leases, routes or history,
    /// and its restore raises the transaction safe point.
    only: Option<Source>,
}

/// Checks the state of the running members, and then starts the stores and checks their data.
async fn check_format_2(cluster: &mut Cluster, source: Source) -> Result<()> {
    cluster.wait_for_pd_leader().await?;
    let running = cluster.members().iter().filter(|member| member.process().is_running());
    let endpoints: Vec<String> = running.map(Member::client_url).collect();
    let members = Members::new(&endpoints)?;

    // The stores are still down, so they cannot tell PD anything that it has lost.
    let reads = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/data/format-2.jsonl"))?;
    for line in reads.lines() {
        let read: RecordedRead = serde_json::from_str(line)?;
        if read.only.is_some_and(|only| only != source) {
            continue;
        }
        // Each request goes to the next member.
        for _ in &endpoints {
            eventually(&read.call, TIMEOUT, async || {
                let found = match &read.request {
                    Some(request) => members.ask(&read.call, request).await?,
                    None => {
                        serde_json::from_str(&members.http(&Method::GET, &read.call, "").await?.result.1)?
                    }
                };
                ensure!(includes(&found, &read.response), "expected {}, found {found}", read.response);
                Ok(())
            })
            .await?;
        }
    }

    // The timestamps were moved 100 years ahead, so only the stored bound keeps them rising.
    let pd = cluster.client().await?;
    let (id, timestamp) = (pd.alloc_id().await?, pd.get_timestamp().await?);
    ensure!(id > 6_000 && timestamp.physical_ms > 4_950_000_000_000, "given out before: {id}, {timestamp:?}");

    cluster.start_stores()?;
    cluster.wait_for_stores_up(3).await?;
    cluster.wait_for_voters(3).await?;
    format_1::check_values(&endpoints).await?;

    // This comes last because the other checks have no credentials.
    members.ask("etcdserverpb.Auth/AuthEnable", &json!({})).await?;
    let login = json!({"name": "alice", "password": "password of alice"});
    let token = async || members.ask("etcdserverpb.Auth/Authenticate", &login).await;
    eventually("a login with the stored password", TIMEOUT, token).await.map(drop)
}

/// Whether `found` is like `expected`, except for additional fields, which later versions may add.
fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            expected.iter().all(|(name, value)| found.get(name).is_some_and(|found| includes(found, value)))
        }
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| includes(a, b))
        }
        _ => found == expected,
    }
}
