//! A Region's leader is paused, another one takes over and receives a write. After the old leader resumes, it
//! must not return the old value.

use anyhow::{Context, Result, ensure};
use proto::kvrpcpb;
use proto::metapb::PeerRole;
use proto::tikvpb::tikv_client::TikvClient;
use testkit::cluster::socket::WatchedConnection;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually};
use tests::writes::{again, stock_raw_client};

const KEY: &str = "key";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_responds_to_the_new_value_or_not_leader() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let pd = cluster.client().await?;
    let client = stock_raw_client(&cluster.endpoints()).await?;
    let route = eventually("three voters and a leader", TIMEOUT, async || {
        let route = pd.get_region(KEY).await?.context("a Region")?;
        let voters = route.region.peers.iter().filter(|peer| peer.role() == PeerRole::Voter).count();
        ensure!(voters == 3 && route.pending_peers.is_empty(), "{:?}", route.region);
        ensure!(route.leader.is_some(), "no leader");
        Ok(route)
    })
    .await?;
    again(|| client.put(KEY.to_string(), "old".to_string())).await?;
    let (region, mut led_by) = (route.region.id, None);
    // The leader may have changed since PD received the last heartbeat.
    let (stopped, connection, request) =
        eventually("the leader responds while it leads", TIMEOUT, async || {
            let route = pd.get_region_by_id(region).await?.context("the Region")?;
            let leader = route.leader.context("a leader")?;
            let (store, _) = pd.get_store(leader.store_id).await?;
            let process =
                cluster.stores().iter().find(|it| it.address() == store.address).context("its process")?;
            led_by = Some(leader);
            let connection = WatchedConnection::connect(&store.address).await?;
            let request = kvrpcpb::RawGetRequest {
                context: Some(kvrpcpb::Context {
                    region_id: region,
                    region_epoch: route.region.region_epoch,
                    peer: Some(leader),
                    ..Default::default()
                }),
                key: KEY.into(),
                ..Default::default()
            };
            let mut direct = TikvClient::new(connection.channel.clone());
            let response = direct.raw_get(request.clone()).await?.into_inner();
            ensure!(response.value == "old" && response.region_error.is_none(), "{response:?}");
            Ok((process, connection, request))
        })
        .await?;
    let leader = led_by.context("a leader")?;
    let mut direct = TikvClient::new(connection.channel.clone());

    stopped.process().pause()?;
    again(|| client.put(KEY.to_string(), "new".to_string())).await?;
    // The request waits in the socket of the paused store. So after it resumes, it may read the request
    // before it learns of the new leader.
    let before = connection.unread()?;
    let question = tokio::spawn(async move { direct.raw_get(request).await });
    connection.arrived(before).await?;
    stopped.process().resume()?;
    let response = tokio::time::timeout(TIMEOUT, question).await???.into_inner();
    match response.region_error.clone() {
        Some(error) => {
            let not_leader =
                error.not_leader.with_context(|| format!("the old leader responds with {response:?}"))?;
            ensure!(not_leader.leader.as_ref() != Some(&leader), "it names itself: {response:?}");
            ensure!(response.value.is_empty(), "a refusal with a value: {response:?}");
        }
        None => ensure!(response.value == "new", "the old leader responds with {response:?}"),
    }

    // The old leader serves again as a follower, and every read returns the new value.
    let value = again(|| client.get(KEY.to_string())).await?;
    ensure!(value.as_deref() == Some(&b"new"[..]), "{value:?}");
    cluster.passed()
}
