//! A program written for the first release. It must compile and run unchanged: do not adapt it to a change of
//! the crate. It uses all public items, and matches all cases of the errors.

use std::ops::RangeInclusive;
use std::time::Duration;

use pd_client::{
    Client, Error, HeartbeatEvent, HeartbeatEvents, HeartbeatSender, Leader, NotSent, Options, Result, Route,
    Timestamp, TimestampRange,
};
use proto::{metapb, pdpb};

use crate::fake::{CLUSTER, Fake};

const SECOND: Duration = Duration::from_secs(1);

/// Whether the same call can have success later.
fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Deadline { call, waited, last } => !call.is_empty() && *waited > SECOND && !last.is_empty(),
        Error::BadEndpoint { endpoint: _, reason: _ }
        | Error::EndpointCount { given: _, max: _ }
        | Error::BadArgument { call: _, what: _ }
        | Error::MixedClusters { first: _, first_id: _, other: _, other_id: _ }
        | Error::WrongCluster { call: _, got: _, ours: _ }
        | Error::Header { call: _, kind: _, message: _ }
        | Error::Refused { call: _, member: _, code: _, message: _ }
        | Error::Malformed { call: _, what: _ }
        | Error::TimestampFell { previous: _, got: _ }
        | Error::Closed => false,
    }
}

/// The calls that [`Fake`] does not respond.
async fn other_calls(client: Client, store: metapb::Store, region: metapb::Region) -> Result<()> {
    if !client.is_bootstrapped().await? {
        client.bootstrap(store.clone(), region.clone()).await?;
    }
    client.put_store(store).await?;
    let stores: Vec<metapb::Store> = client.get_all_stores(false).await?;
    let stats = pdpb::StoreStats { store_id: stores[0].id, ..Default::default() };
    let _: pdpb::StoreHeartbeatResponse = client.store_heartbeat(stats).await?;
    let found: Option<Route> = client.get_region("a").await?;
    if let Some(Route { region, leader: Some(leader), down_peers, pending_peers }) = found {
        assert!(
            region.peers.contains(&leader) && down_peers.len() + pending_peers.len() < region.peers.len()
        );
    }
    let _: (Option<Route>, Option<Route>) =
        (client.get_prev_region("b").await?, client.get_region_by_id(1).await?);
    let _: Vec<Route> = client.scan_regions("", "", 10).await?;
    let ids: Vec<pdpb::SplitId> = client.ask_batch_split(region.clone(), 1, pdpb::SplitReason::Admin).await?;
    assert_eq!(ids.len(), 1);
    client.report_batch_split(vec![region]).await
}

#[tokio::test]
async fn a_program_of_the_first_release_runs() {
    let fake = Fake::start(1).await;
    let options = Options {
        call_timeout: 60 * SECOND,
        attempt_timeout: 30 * SECOND,
        connect_timeout: 30 * SECOND,
        silence: 30 * SECOND,
    };
    let client = Client::connect_with(fake.endpoints(), options).await.unwrap();
    assert_eq!(client.cluster_id(), CLUSTER);
    let Leader { name, member_id, address } = client.leader().unwrap();
    assert_eq!((name.as_str(), address.as_str()), ("pd-1", fake.endpoints()[0].as_str()));
    assert!(client.get_members().await.unwrap().members.iter().any(|member| member.member_id == member_id));

    let first: Timestamp = client.get_timestamp().await.unwrap();
    assert!(first > Timestamp { physical_ms: 0, logical: 0 } && Timestamp::LOGICAL_BITS == 18);
    let more: TimestampRange = client.get_timestamps(3).await.unwrap();
    assert!(first < more.first() && more.first().version() < more.last.version());
    assert_eq!((more.iter().count(), more.count), (3, 3));
    assert!(more.last.logical < Timestamp::LOGICAL_END && more.last.to_string().contains('.'));
    let (store, stats): (metapb::Store, Option<pdpb::StoreStats>) = client.get_store(1).await.unwrap();
    assert_eq!((store.id, stats), (1, None));
    let ids: RangeInclusive<u64> = client.alloc_ids(2).await.unwrap();
    assert!(client.alloc_id().await.unwrap() > *ids.end());

    let (sender, mut events): (HeartbeatSender, HeartbeatEvents) = client.region_heartbeats();
    match events.next().await.unwrap() {
        HeartbeatEvent::Opened(leader) => assert_eq!(leader.name, "pd-1"),
        HeartbeatEvent::Answer(response) => panic!("{response:?}"),
        HeartbeatEvent::Lost(reason) => panic!("{reason}"),
    }
    let sent: std::result::Result<(), NotSent> = sender.send(pdpb::RegionHeartbeatRequest::default()).await;
    sent.unwrap();

    let nobody = Client::connect([""; 0]).await.unwrap_err();
    assert!(matches!(nobody, Error::EndpointCount { given: 0, max: _ }) && !is_temporary(&nobody));
    let missing = client.get_store(2).await.unwrap_err();
    assert_eq!(missing.header_kind(), Some(pdpb::ErrorType::Unknown));
    // These calls only have to compile.
    drop(other_calls(client.with_deadline(SECOND), metapb::Store::default(), metapb::Region::default()));
}
