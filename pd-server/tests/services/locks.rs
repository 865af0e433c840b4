//! Tests calls of `Lock` and `Campaign` that are cancelled or repeated. A lock keeps its holder through all
//! of them.

use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use proto::mvccpb::event::EventType;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, ResignRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::etcd::{attach, grant, next, watch};
use crate::server::{Server, TIMEOUT};

/// Number of calls that are cancelled, each a little later than the one before.
const CANCELLED_CALLS: u32 = 40;

/// The revision that created a key, if the key exists.
async fn created(channel: &Channel, key: &Bytes) -> Option<i64> {
    let asked = RangeRequest { key: key.clone(), ..Default::default() };
    let found = KvClient::new(channel.clone()).range(asked).await.unwrap().into_inner();
    found.kvs.first().map(|kv| kv.create_revision)
}

#[tokio::test]
async fn a_cancelled_lock_call_of_the_holder_does_not_release_the_lock() {
    let server = Server::start();
    let channel = server.channel().await;
    let (holder, others) = (grant(&channel, 600).await, grant(&channel, 600).await);
    let (mut locks, mut election) = (LockClient::new(channel.clone()), ElectionClient::new(channel.clone()));
    let lock = LockRequest { name: "/lock".into(), lease: holder };
    let campaign = CampaignRequest { name: lock.name.clone(), lease: holder, value: Bytes::new() };
    let key = locks.lock(lock.clone()).await.unwrap().into_inner().key;
    let held_since = created(&channel, &key).await;
    // A long queue takes a while to read, so many calls are cancelled after they have found their key.
    attach(&channel, others, (0..1_000).map(|number| format!("/lock/waiter-{number}"))).await.unwrap();
    let begun = Instant::now();
    locks.lock(lock.clone()).await.unwrap();
    let whole_call = begun.elapsed();
    for number in 0..CANCELLED_CALLS {
        let limit = whole_call * number / CANCELLED_CALLS;
        if number % 2 == 0 {
            let _ = timeout(limit, locks.lock(lock.clone())).await;
        } else {
            let _ = timeout(limit, election.campaign(campaign.clone())).await;
        }
        assert_eq!(created(&channel, &key).await, held_since, "call {number} has released the lock");
    }
}

#[tokio::test]
async fn a_lease_keeps_its_place_while_one_of_its_calls_waits() {
    let server = Server::start();
    let channel = server.channel().await;
    let (holder, waiter) = (grant(&channel, 600).await, grant(&channel, 600).await);
    let campaign = |lease, value: &'static str| {
        let mut election = ElectionClient::new(channel.clone());
        let asked = CampaignRequest { name: "/election".into(), lease, value: value.into() };
        tokio::spawn(async move { election.campaign(asked).await.map(|won| won.into_inner().leader) })
    };
    let elected = campaign(holder, "holder").await.unwrap().unwrap();
    let key = format!("/election/{waiter:x}").into();
    let mut changes = watch(channel.clone(), WatchCreateRequest { key, ..Default::default() }).await;
    // Each call writes its value, which shows that it has arrived.
    let first = campaign(waiter, "first");
    let place = next(&mut changes).await.events.remove(0).kv.unwrap().create_revision;
    let second = campaign(waiter, "second");
    next(&mut changes).await;
    first.abort();
    // No event shows that the member has noticed the cancellation.
    sleep(Duration::from_millis(300)).await;
    ElectionClient::new(channel.clone()).resign(ResignRequest { leader: elected }).await.unwrap();
    let won = timeout(TIMEOUT, second).await.unwrap().unwrap().expect("the second call has lost its place");
    assert_eq!(won.unwrap().rev, place);
}

#[tokio::test]
async fn a_lease_leaves_the_queue_when_its_last_call_is_cancelled() {
    let server = Server::start();
    let channel = server.channel().await;
    let (holder, waiter) = (grant(&channel, 600).await, grant(&channel, 600).await);
    let mut locks = LockClient::new(channel.clone());
    let held = locks.lock(LockRequest { name: "/lock".into(), lease: holder }).await.unwrap().into_inner();
    let key = format!("/lock/{waiter:x}").into();
    let mut changes = watch(channel.clone(), WatchCreateRequest { key, ..Default::default() }).await;
    let campaign = |value: &'static str| {
        let mut election = ElectionClient::new(channel.clone());
        let asked = CampaignRequest { name: "/lock".into(), lease: waiter, value: value.into() };
        tokio::spawn(async move { election.campaign(asked).await })
    };
    let mut calls = Vec::new();
    for value in ["first", "second"] {
        calls.push(campaign(value));
        assert_eq!(next(&mut changes).await.events[0].r#type(), EventType::Put);
    }
    calls.iter().for_each(tokio::task::JoinHandle::abort);
    assert_eq!(next(&mut changes).await.events[0].r#type(), EventType::Delete);
    locks.unlock(UnlockRequest { key: held.key }).await.unwrap();
    timeout(TIMEOUT, campaign("third")).await.unwrap().unwrap().unwrap();
}
