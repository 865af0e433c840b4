//! Tests a group of three members: what clients see when the leader changes.

use proto::pdpb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use crate::boot::bootstrap;
use crate::heartbeats::{Heartbeats, region, wait_for_region};
use crate::server::{Server, TIMEOUT};

async fn part(mut servers: Vec<Server>) -> (Server, Server, Vec<Server>) {
    let mut pd = servers[0].connect().await;
    let members = pd.client.get_members(pdpb::GetMembersRequest::default()).await.unwrap().into_inner();
    assert_eq!(members.members.len(), 3);
    let name = members.leader.unwrap().name;
    let place = servers.iter().position(|server| server.name == name).unwrap();
    let leader = servers.remove(place);
    let follower = servers.remove(0);
    (leader, follower, servers)
}

#[tokio::test]
async fn streams_end_with_leadership_and_the_next_leader_goes_on() {
    let (mut leader, follower, rest) = part(Server::group(3)).await;
    let mut pd = leader.connect().await;
    bootstrap(&mut pd).await;
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(7, "", "", 1)).await;
    wait_for_region(&mut pd, 7, 1).await;
    let (asks, requests) = mpsc::channel(1);
    let mut timestamps = pd.client.tso(ReceiverStream::new(requests)).await.unwrap().into_inner();
    let ask = pdpb::TsoRequest { header: pd.header(), count: 1, ..Default::default() };
    asks.send(ask.clone()).await.unwrap();
    let before = timestamps.message().await.unwrap().unwrap().timestamp.unwrap();

    leader.terminate();
    for status in [
        tokio::time::timeout(TIMEOUT, heartbeats.responses.message()).await.unwrap().unwrap_err(),
        tokio::time::timeout(TIMEOUT, timestamps.message()).await.unwrap().unwrap_err(),
    ] {
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    }
    assert_eq!(leader.wait_for_end(), Some(0));

    let mut after = follower.connect().await;
    let members = after.client.get_members(pdpb::GetMembersRequest::default()).await.unwrap().into_inner();
    let next = members.leader.unwrap();
    assert_ne!(next.name, leader.name);
    let next = [&follower, &rest[0]].into_iter().find(|server| server.name == next.name).unwrap();
    let mut after = next.connect().await;
    let (asks, requests) = mpsc::channel(1);
    let mut timestamps = after.client.tso(ReceiverStream::new(requests)).await.unwrap().into_inner();
    asks.send(ask).await.unwrap();
    let later = timestamps.message().await.unwrap().unwrap().timestamp.unwrap();
    assert!((later.physical, later.logical) > (before.physical, before.logical));
    let stores = pdpb::GetAllStoresRequest { header: after.header(), exclude_tombstone_stores: false };
    assert_eq!(after.client.get_all_stores(stores).await.unwrap().into_inner().stores.len(), 1);
    // Regions are not replicated, so the store reports them to the new leader.
    let heartbeats = Heartbeats::open(&mut after).await;
    heartbeats.send(&region(7, "", "", 1)).await;
    wait_for_region(&mut after, 7, 1).await;
}
