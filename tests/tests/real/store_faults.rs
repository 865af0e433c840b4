//! Stores that restart, run out of space, find a corrupt file or lose their second data centre.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::codec::WholeMessageCodec;
use testkit::cluster::http;
use testkit::real::{STORE_AWAY, Scenario, Server};
use tonic::transport::Endpoint;

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_store_with_a_corrupt_sst_file_survives_and_is_repaired_in_a_cluster_of_three() -> Result<()> {
    let mut options = Scenario::options(1, 3)?;
    options.setup.store_toml = "storage.background-error-recovery-window = '5m'\n\
                                [rocksdb.defaultcf]\nenable-compaction-guard = false\ntarget-file-size-base = '16KiB'".into();
    let scenario = Scenario::start_with(options).await?;
    // TiKV can delete a damaged file that spans several Regions only in the default column family, which has
    // the long values.
    let long_values = "CREATE TABLE texts (id BIGINT PRIMARY KEY, body BLOB); \
                       INSERT INTO texts SELECT id, RANDOM_BYTES(1000) FROM accounts";
    scenario.sql().run(long_values).await?;
    scenario.sql().split_table("texts", 2).await?;
    scenario.settled(3).await?;
    let (victim, before) = (&scenario.tikv[2], scenario.pd.peer_ids().await?);
    compact(victim).await?;
    let file = inner_sst_file(victim)?;
    scenario.expect(&["STORE_DAMAGED", "REGION_SHORT", "REPAIR_BLOCKED"]);
    // The middle of the file has data blocks. Damage to the index at its end would not be noticed while it is
    // cached.
    let length = file.metadata()?.len();
    let garbage = vec![0xAA; usize::try_from(length / 3)?];
    std::fs::File::options().write(true).open(&file)?.write_all_at(&garbage, length / 10)?;
    compact(victim).await?;

    scenario
        .until("TiKV to delete the damaged file", async || {
            ensure!(
                victim.process.log_text()?.contains("damaged file has been deleted"),
                "it still has the file"
            );
            Ok(())
        })
        .await?;
    scenario.settled(3).await?;
    scenario.healthy().await?;
    let replaced = before.difference(&scenario.pd.peer_ids().await?).count();
    eprintln!("{replaced} of {} replicas were replaced", before.len());
    ensure!((1..before.len() / 3).contains(&replaced), "only the damaged replicas are to be replaced");
    ensure!(
        scenario.sql().one::<u64>("SELECT SUM(LENGTH(body)) FROM texts").await? == 64_000,
        "values are missing"
    );
    scenario.finish().await
}

/// Rewrites all files of the default column family, as `tikv-ctl compact --bottommost force` does.
async fn compact(tikv: &Server) -> Result<()> {
    #[derive(Clone, PartialEq, prost::Message)]
    struct CompactRequest {
        #[prost(int32, tag = "1")]
        db: i32,
        #[prost(string, tag = "2")]
        cf: String,
        #[prost(uint32, tag = "5")]
        threads: u32,
        #[prost(int32, tag = "6")]
        bottommost_level_compaction: i32,
    }
    let request = CompactRequest { db: 1, cf: "default".into(), threads: 1, bottommost_level_compaction: 1 };
    let channel = Endpoint::from_shared(format!("http://{}", tikv.address()))?.connect().await?;
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await?;
    let codec = WholeMessageCodec::<CompactRequest, ()>::default();
    client.unary(tonic::Request::new(request), "/debugpb.Debug/Compact".parse()?, codec).await?;
    Ok(())
}

/// Returns the last but one of the files that a compaction has written. TiKV cannot do without the first one,
/// which has the store's own records, and the last one can be tiny.
fn inner_sst_file(tikv: &Server) -> Result<PathBuf> {
    let files = std::fs::read_dir(tikv.directory().join("data/db"))?.flatten().map(|entry| entry.path());
    let files: BTreeSet<_> =
        files.filter(|file| file.extension().is_some_and(|extension| extension == "sst")).collect();
    files.into_iter().nth_back(1).context("too few SST files")
}

/// A follower remembers when a peer was added. Once it leads, it reports that peer as down since then.
#[tokio::test]
#[ignore = "needs real programs"]
async fn a_leader_transfer_and_a_rolling_restart_copy_no_replica() -> Result<()> {
    let mut options = Scenario::options(1, 4)?;
    options.setup.store_toml =
        "raftstore.max-peer-down-duration = '40s'\nraftstore.peer-stale-state-check-interval = '20s'".into();
    // Without the balance, every copy is a repair.
    options.setup.pd_toml =
        "[schedule]\nmax-store-down-time = '1m'\nregion-schedule-limit = 0\nhot-region-schedule-limit = 0"
            .into();
    let mut scenario = Scenario::start_with(options).await?;
    let sql = scenario.sql();
    sql.create_table("idle", 4).await?;
    sql.split_table("idle", 4).await?;
    scenario.settled(3).await?;
    let stores = scenario.store_ids().await?;
    let idle = scenario.pd.region(sql.regions_of("idle").await?[2]).await?;
    let spare = *stores.iter().find(|store| !idle.is_on(**store)).context("no spare store")?;
    let followers: Vec<u64> =
        idle.peers.iter().filter(|peer| peer.id != idle.leader.id).map(|peer| peer.store_id).collect();
    scenario.transfer_peer(idle.id, followers[0], spare).await?;
    scenario.settled(3).await?;
    let before = scenario.pd.peer_ids().await?;
    tokio::time::sleep(Duration::from_secs(62)).await;
    scenario.transfer_leader(idle.id, followers[1]).await?;

    for (index, store) in stores.into_iter().enumerate() {
        evict(&scenario, store).await?;
        scenario.expect(STORE_AWAY);
        scenario.restart_tikv(index).await?;
        scenario.pd.run(&format!("scheduler remove evict-leader-scheduler-{store}")).await?;
        scenario.settled(3).await?;
        scenario.healthy().await?;
    }
    let after = scenario.pd.peer_ids().await?;
    ensure!(after == before, "the peers {:?} are copies", after.difference(&before).collect::<Vec<_>>());
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn an_eviction_finishes_beside_a_nearly_full_store() -> Result<()> {
    let mut scenario = Scenario::start(1, 3).await?;
    // With less free space than its reserve, TiKV rejects leaders. PD cannot see that, because most of the
    // capacity is free.
    scenario.tikv[2].configure("raftstore.capacity = '1000MiB'\nstorage.reserve-space = '900MiB'")?;
    scenario.expect(STORE_AWAY);
    scenario.restart_tikv(2).await?;
    scenario
        .until("TiKV to notice its full disk", async || {
            ensure!(scenario.tikv[2].process.log_text()?.contains("AlmostFull"), "its log does not say so");
            Ok(())
        })
        .await?;
    scenario.settled(3).await?;
    scenario.healthy().await?;
    let evicted = scenario.store_id(0).await?;
    for region in scenario.sql().regions_of("accounts").await? {
        scenario.transfer_leader(region, evicted).await?;
    }
    evict(&scenario, evicted).await?;
    scenario.finish().await
}

async fn evict(scenario: &Scenario, store: u64) -> Result<()> {
    scenario.pd.run(&format!("scheduler add evict-leader-scheduler {store}")).await?;
    scenario
        .until(&format!("the eviction of store {store}"), async || {
            let leaders = scenario.pd.leaders_on(store).await?;
            ensure!(leaders == 0, "it leads {leaders} Regions");
            Ok(())
        })
        .await
}

/// During the outage, TiKV sends Raft messages only to the stores that PD lists as available.
#[tokio::test]
#[ignore = "needs real programs"]
async fn a_new_store_gets_replicas_while_the_second_data_centre_is_down() -> Result<()> {
    const EAST: &str = "server.labels.dc = 'east'";
    let mut options = Scenario::options(1, 3)?;
    options.tikv_tomls = vec![EAST, EAST, "server.labels.dc = 'west'"];
    // The balance schedulers could give the new store a replica of the Region before the test does.
    options.setup.pd_toml = "[schedule]\nregion-schedule-limit = 0\nhot-region-schedule-limit = 0".into();
    let mut scenario = Scenario::start_with(options).await?;
    scenario.expect(&["DR_OUT_OF_SYNC"]);
    let settings = [
        "label-key dc",
        "primary east",
        "dr west",
        "primary-replicas 2",
        "dr-replicas 1",
        "wait-store-timeout 30s",
        "",
    ];
    for setting in settings {
        scenario.pd.run(&format!("config set replication-mode dr-auto-sync {setting}")).await?;
    }
    replication_state(&scenario, "sync").await?;
    let (west, region) = (scenario.store_id(2).await?, scenario.sql().regions_of("accounts").await?[1]);
    scenario.expect(STORE_AWAY);
    // Writes wait for the dead store until the state is async.
    scenario.expect(&["DR_WRITES_BLOCKED"]);
    scenario.tikv[2].process.kill()?;
    replication_state(&scenario, "async").await?;
    let new = scenario.add_tikv(&[EAST]).await?[0];
    scenario.transfer_peer(region, west, new).await?;
    scenario.finish().await
}

async fn replication_state(scenario: &Scenario, state: &str) -> Result<()> {
    let url = format!("{}/pd/api/v1/replication_mode/status", scenario.group.endpoints()[0]);
    scenario
        .until(&format!("the state {state}"), async || {
            let status = http::get_json(&url).await?;
            ensure!(status["dr-auto-sync"]["state"] == state, "{status}");
            Ok(())
        })
        .await
}
