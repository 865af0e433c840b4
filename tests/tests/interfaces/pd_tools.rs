//! Tools of tikv/pd write to PD's own records with etcd's API: its simulator and `pd-recover`. Numbers can
//! only rise.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pd_client::Client;
use prost::Message;
use proto::metapb;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::replay::tidb::members::Members;
use tonic::{Code, Status};

fn number(value: u64) -> String {
    BASE64.encode(value.to_be_bytes())
}

/// The transaction of `pd-recover -cluster-id ID -alloc-id ID`.
fn recover_lost_group(cluster_id: u64, alloc_id: u64) -> Value {
    let root = format!("/pd/{cluster_id}");
    let key = |path: &str| BASE64.encode(format!("{root}/{path}"));
    let cluster = metapb::Cluster { id: cluster_id, ..metapb::Cluster::default() };
    json!({
        "compare": [{"target": "CREATE", "key": key("raft"), "create_revision": "0"}],
        "success": [
            {"request_put": {"key": BASE64.encode("/pd/cluster_id"), "value": number(cluster_id)}},
            {"request_put": {"key": key("alloc_id"), "value": number(alloc_id)}},
            {"request_put": {"key": key("raft"), "value": BASE64.encode(cluster.encode_to_vec())}},
            {"request_put": {"key": key("raft/status/raft_bootstrap_time"), "value": number(1 << 60)}},
        ],
    })
}

/// Waits until the members have this cluster ID. One that was down needs a moment.
async fn client_of(cluster: &Cluster, cluster_id: u64) -> Result<Client> {
    eventually("the cluster ID of the lost group", TIMEOUT, async || {
        let client = cluster.client().await?;
        ensure!(client.cluster_id() == cluster_id, "another cluster: {}", client.cluster_id());
        Ok(client)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_of_tikv_pd_raise_ids_and_timestamps() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let client = cluster.client().await?;
    let root = format!("/pd/{}", client.cluster_id());
    let members = Members::new(&cluster.endpoints())?;
    let key = |path: &str| BASE64.encode(format!("{root}/{path}"));
    let write = async |call: &str, request: Value| -> Result<Result<Value, Status>> {
        Ok(members.call(call)?.ask(&request).await?.result)
    };
    let refused = |response: Result<Value, Status>, words: &str| -> Result<()> {
        let status = response.err().with_context(|| format!("accepted, although {words}"))?;
        ensure!(status.code() != Code::Internal && status.message().contains(words), "{status:?}");
        Ok(())
    };

    // The simulator has chosen IDs up to 5,000 itself, and puts a number that is 1,000 higher.
    let put = |path: &str, value: u64| json!({"key": key(path), "value": number(value)});
    write("etcdserverpb.KV/Put", put("alloc_id", 6_000)).await??;
    let id = client.alloc_id().await?;
    ensure!(id > 6_000, "ID {id} was given although a tool has used it");
    refused(write("etcdserverpb.KV/Put", put("alloc_id", 5_000)).await?, "can only rise")?;
    refused(write("etcdserverpb.KV/Put", put("alloc_id", u64::MAX)).await?, "too few IDs")?;
    let short = json!({"key": key("alloc_id"), "value": BASE64.encode("5")});
    refused(write("etcdserverpb.KV/Put", short).await?, "big-endian")?;

    // `pd-recover -from-old-member`
    let recover = json!({
        "compare": [{"target": "CREATE", "result": "NOT_EQUAL", "key": key("raft"), "create_revision": "0"}],
        "success": [
            {"request_put": {"key": key("alloc_id"), "value": number(100_000_000)}},
            {"request_delete_range": {"key": key("raft/s"), "range_end": key("raft/t")}},
        ],
    });
    let done = write("etcdserverpb.KV/Txn", recover).await??;
    ensure!(
        done["succeeded"] == true && done["responses"].as_array().is_some_and(|all| all.len() == 2),
        "{done}"
    );
    ensure!(client.alloc_id().await? > 100_000_000);
    ensure!(client.get_all_stores(false).await?.len() == 1, "a running store lost its record");

    // This group has a store, which knows it by its cluster ID.
    refused(write("etcdserverpb.KV/Txn", recover_lost_group(77, 100)).await?, "pd-ctl snapshot restore")?;

    let before = client.get_timestamp().await?;
    let hour_ms = 3_600_000;
    let bound = |ms: i64| u64::try_from((before.physical_ms + ms) * 1_000_000);
    write("etcdserverpb.KV/Put", put("timestamp", bound(hour_ms)?)).await??;
    let after = client.get_timestamp().await?;
    ensure!(after.physical_ms >= before.physical_ms + hour_ms, "{after:?} after {before:?}");
    refused(write("etcdserverpb.KV/Put", put("timestamp", bound(0)?)).await?, "smaller than now")?;
    refused(
        write("etcdserverpb.KV/Put", put("timestamp", bound(9_000 * hour_ms)?)).await?,
        "too larger than now",
    )?;

    // The next leader continues above all of them.
    let (id, timestamp) = (client.alloc_id().await?, client.get_timestamp().await?);
    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    cluster.wait_for_pd_leader().await?;
    let client = cluster.client().await?;
    ensure!(client.alloc_id().await? > id && client.get_timestamp().await? > timestamp);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_group_gets_the_cluster_id_of_a_lost_one() -> Result<()> {
    const MEMBERS: usize = 3;
    let mut cluster = Cluster::start(Setup::of_a_test(MEMBERS, 1)).await?;
    let client = cluster.client().await?;
    let (cluster_id, alloc_id) = (client.cluster_id(), client.alloc_id().await? + 10_000);
    drop(client);
    cluster.store(0).kill()?;
    for index in 0..MEMBERS {
        cluster.member(index).kill()?;
        std::fs::remove_dir_all(cluster.members()[index].data())?;
    }
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    ensure!(cluster.client().await?.cluster_id() != cluster_id, "the data directories were not removed");

    // One member is down meanwhile, and comes back with the former ID.
    cluster.member((leader + 1) % MEMBERS).kill()?;
    let members = Members::new(&cluster.endpoints())?;
    let recover = recover_lost_group(cluster_id, alloc_id);
    let reply = members.call("etcdserverpb.KV/Txn")?.ask(&recover).await?;
    let (done, interruptions) = (reply.result?, reply.interruptions);
    // An interrupted call may have changed the ID already, and then its repetition changes nothing.
    ensure!(
        done["succeeded"] == true && done["responses"].as_array().is_some_and(|all| all.len() == 4)
            || !interruptions.is_empty(),
        "{done}"
    );
    let again = members.ask("etcdserverpb.KV/Txn", &recover).await?;
    ensure!(again["succeeded"] != true, "the tool must say that the cluster is bootstrapped: {again}");

    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let client = client_of(&cluster, cluster_id).await?;
    let (id, timestamp) = (client.alloc_id().await?, client.get_timestamp().await?);
    ensure!(id > alloc_id, "ID {id} may be in use");
    drop(client);

    // The group needs the member that was down for a majority now, which proves that it has caught up.
    cluster.member(leader).kill()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let client = client_of(&cluster, cluster_id).await?;
    ensure!(client.alloc_id().await? > id && client.get_timestamp().await? > timestamp);
    let url = cluster.members()[leader].client_url();
    let config = http::get_json(&format!("{url}/pd/api/v1/config/schedule")).await?;
    ensure!(config["halt-scheduling"] == "true", "replicas of silent stores would be replaced: {config}");

    cluster.start_members()?;
    cluster.start_stores()?;
    cluster.wait_for_stores_up(1).await?;
    cluster.passed()
}
