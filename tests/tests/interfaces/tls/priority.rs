//! A connection that reads much moves to the threads of low priority, and goes on working.

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{AllocIdRequest, GetMembersRequest, RequestHeader};
use tests::certificates::{Authority, VALID};
use tests::cluster::{TIMEOUT, eventually};
use tls::Tls;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::{channel, connect, prepare};

const VALUE_BYTES: usize = 1 << 20;
/// Their answers are more than any connection gets at normal priority at once.
const READS_AT_ONCE: usize = 8;
/// Fewer ticks can come from rounding, and from closing a connection.
const TICKS_OF_WORK: u64 = 4;

/// The CPU time that the threads with the nice value 5 have used, in ticks of 10 ms.
fn ticks_at_low_priority(pid: u32) -> Result<u64> {
    let mut ticks = 0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread can end meanwhile.
        let Ok(stat) = std::fs::read_to_string(thread?.path().join("stat")) else { continue };
        let Some((_, fields)) = stat.split_once("(low-priority) ") else { continue };
        let fields: Vec<&str> = fields.split(' ').collect();
        if fields[16] == "5" {
            ticks += fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
        }
    }
    Ok(ticks)
}

/// Reads the value several times at once.
async fn read_much(reader: &KvClient<Channel>, put: &PutRequest) -> Result<()> {
    let mut reads = JoinSet::new();
    for _ in 0..READS_AT_ONCE {
        let (mut reader, key) = (reader.clone(), put.key.clone());
        reads.spawn(async move { reader.range(RangeRequest { key, ..Default::default() }).await });
    }
    for found in reads.join_all().await {
        let found = found?.into_inner().kvs;
        ensure!(found.len() == 1 && found[0].value == put.value, "the value has changed");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_reads_much_is_served_at_low_priority() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let files = Authority::new(folder.path(), "authority")?.issue("all", "all", VALID)?;
    let tls = Tls::client(files.clone())?;
    let mut cluster = prepare(1, 0, &files, "")?;
    cluster.start_members()?;
    connect(&cluster, &tls).await?.get_timestamp().await?;
    let (url, pid) = (&cluster.endpoints()[0], cluster.members()[0].process().pid().context("a process")?);
    let put =
        PutRequest { key: "/test/large".into(), value: vec![7; VALUE_BYTES].into(), ..Default::default() };
    KvClient::new(channel(&tls, url).await?).put(put.clone()).await?;

    // The second connection carries a change, too.
    for is_mixed in [false, true] {
        let mut reader = KvClient::new(channel(&tls, url).await?);
        if is_mixed {
            reader.put(put.clone()).await?;
        }
        let before = ticks_at_low_priority(pid)?;
        eventually("threads of low priority serve the reader", TIMEOUT, async || {
            read_much(&reader, &put).await?;
            ensure!(ticks_at_low_priority(pid)? >= before + TICKS_OF_WORK, "they have hardly worked");
            Ok(())
        })
        .await?;
        // A change works while the connection has the low priority.
        reader.put(put.clone()).await?;
    }

    let store = channel(&tls, url).await?;
    let mut pd = PdClient::new(store.clone());
    let cluster_id = pd.get_members(GetMembersRequest::default()).await?.into_inner().header;
    let cluster_id = cluster_id.context("a header")?.cluster_id;
    let header = Some(RequestHeader { cluster_id, ..Default::default() });
    pd.alloc_id(AllocIdRequest { header, ..Default::default() }).await?;
    let before = ticks_at_low_priority(pid)?;
    for _ in 0..10 {
        read_much(&KvClient::new(store.clone()), &put).await?;
    }
    ensure!(ticks_at_low_priority(pid)? < before + TICKS_OF_WORK, "a store has got the low priority");
    cluster.passed()
}
