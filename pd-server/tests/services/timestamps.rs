//! Tests timestamps that are asked for one by one, stored, or moved forward by hand.

use std::time::Duration;

use futures::stream;
use proto::{pdpb, tsopb};
use serde_json::json;

use crate::boot::bootstrap;
use crate::server::{PdConnection, Server};

/// A new timestamp, as one number.
pub async fn now(pd: &mut PdConnection) -> u64 {
    let request = pdpb::GetMinTsRequest { header: pd.header() };
    let timestamp = pd.client.get_min_ts(request).await.unwrap().into_inner().timestamp.unwrap();
    u64::try_from(timestamp.physical << 18 | timestamp.logical).unwrap()
}

#[tokio::test]
async fn timestamps_jump_forward_by_hand_and_never_back() {
    let mut server = Server::start();
    let mut pd = server.connect().await;
    let hour = 3_600_000_u64 << 18;
    let before = now(&mut pd).await;
    let reset = async |server: &Server, ts: u64, forced: bool| {
        let body = json!({"tso": ts.to_string(), "force-use-larger": forced});
        server.http_json("POST", "/pd/api/v1/admin/reset-ts", &body).await
    };
    for (ts, text) in [(before, "smaller than now"), (before + 25 * hour, "too larger than now")] {
        let (status, refused) = reset(&server, ts, false).await;
        assert!(status == 403 && refused.contains(text), "{status} {refused}");
    }
    assert_eq!(reset(&server, u64::MAX, true).await.0, 403, "timestamps would be used up");
    assert_eq!(reset(&server, 5, true).await.0, 200, "a smaller one changes nothing");
    let same = now(&mut pd).await;
    assert!(before < same && same < before + hour, "{before} {same}");

    let target = before + 2 * hour;
    assert_eq!(reset(&server, target, false).await, (200, "\"Reset ts successfully.\"\n".to_owned()));
    let after = now(&mut pd).await;
    assert!(target < after && after < target + hour, "{target} {after}");
    // The next leader starts above it, too.
    server.restart();
    let mut pd = server.connect().await;
    assert!(now(&mut pd).await > after);
}

#[tokio::test]
async fn the_bound_comes_to_rest_while_timestamps_are_ahead_of_the_clock() {
    let server = Server::start();
    let ahead = now(&mut server.connect().await).await + (3_600_000 << 18);
    server.post("admin/reset-ts", json!({"tso": ahead.to_string()})).await;
    let saves = async || {
        let (_, metrics) = server.http("GET", "/metrics").await;
        let is_it = |line: &&str| line.starts_with("pd_tso_events") && line.contains("\"save\"");
        metrics.lines().find(is_it).unwrap().to_owned()
    };

    // The leader looks at the bound every second, and needs 15 raises to gain its usual room.
    for _ in 0..20 {
        let before = saves().await;
        tokio::time::sleep(Duration::from_millis(2_500)).await;
        if saves().await == before {
            return;
        }
    }
    panic!("the bound keeps rising: {}", saves().await);
}

#[tokio::test]
async fn the_external_timestamp_follows_the_others() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let set = async |pd: &mut PdConnection, timestamp| {
        let request = pdpb::SetExternalTimestampRequest { header: pd.header(), timestamp };
        let response = pd.client.set_external_timestamp(request).await.unwrap().into_inner();
        response.header.unwrap().error.map(|error| (error.r#type(), error.message))
    };
    let refused = set(&mut pd, 5).await.unwrap();
    assert_eq!(refused, (pdpb::ErrorType::InvalidValue, "cluster is not bootstrapped".to_owned()));
    bootstrap(&mut pd).await;
    assert_eq!(set(&mut pd, 5).await, None);
    let newest = now(&mut pd).await;
    for (timestamp, text) in
        [(5, "should be larger than current"), (newest + (1 << 40), "should not be larger than global")]
    {
        let (_, message) = set(&mut pd, timestamp).await.unwrap();
        assert!(message.contains(text), "{message}");
    }
    assert_eq!(set(&mut pd, newest).await, None);
    let request = pdpb::GetExternalTimestampRequest { header: pd.header() };
    assert_eq!(pd.client.get_external_timestamp(request).await.unwrap().into_inner().timestamp, newest);
}

#[tokio::test]
async fn one_group_of_timestamps_serves_all_keyspaces() {
    let server = Server::start();
    let pd = server.connect().await;
    let url = server.url();
    let mut tso = tsopb::tso_client::TsoClient::connect(url.clone()).await.unwrap();
    let header = |keyspace_group_id| {
        Some(tsopb::RequestHeader { cluster_id: pd.cluster_id, keyspace_group_id, ..Default::default() })
    };
    let find = tsopb::FindGroupByKeyspaceIdRequest { header: header(0), ..Default::default() };
    let group = tso.find_group_by_keyspace_id(find).await.unwrap().into_inner().keyspace_group.unwrap();
    assert_eq!(group.members, [tsopb::KeyspaceGroupMember { address: url, is_primary: true }]);
    let ask =
        |group| stream::iter([tsopb::TsoRequest { header: header(group), count: 3, ..Default::default() }]);
    let first = tso.tso(ask(0)).await.unwrap().into_inner().message().await.unwrap().unwrap();
    assert_eq!(first.count, 3);
    let status = tso.tso(ask(1)).await.unwrap().into_inner().message().await.unwrap_err();
    assert!(status.message().contains("keyspace group 1 is not served"), "{status:?}");
    let request = tsopb::GetMinTsRequest { header: header(0), ..Default::default() };
    let second = tso.get_min_ts(request).await.unwrap().into_inner().timestamp.unwrap();
    let first = first.timestamp.unwrap();
    assert!((second.physical, second.logical) > (first.physical, first.logical));
}

#[tokio::test]
async fn a_flood_of_requests_does_not_move_timestamps_ahead_of_the_clock() {
    // The bound is 3 s ahead of the clock, and each of these requests uses up a millisecond.
    const LEAD_MAX_MS: u64 = 3_500;
    let server = Server::start();
    let mut pd = server.connect().await;
    let request = pdpb::TsoRequest { header: pd.header(), count: (1 << 18) - 1, ..Default::default() };
    let mut responses = pd.client.tso(stream::iter(vec![request; 7_000])).await.unwrap().into_inner();
    while let Some(response) = responses.message().await.unwrap() {
        let physical_ms = u64::try_from(response.timestamp.unwrap().physical).unwrap();
        let lead_ms = physical_ms.saturating_sub(pd_kv::wall_clock::now_ms());
        assert!(lead_ms <= LEAD_MAX_MS, "timestamps are {lead_ms} ms ahead");
    }
}
