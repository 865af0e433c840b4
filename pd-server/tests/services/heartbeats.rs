//! Tests heartbeats of Regions, lookups, splits, and the removal of stores.

use proto::replication_modepb::RegionReplicationStatus;
use proto::{metapb, pdpb};
use testkit::cluster::ports;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::boot::{empty_store, first_store, store};
use crate::server::{Deadline, PdConnection, Server, TIMEOUT};

pub struct Heartbeats {
    sender: mpsc::Sender<pdpb::RegionHeartbeatRequest>,
    pub responses: Streaming<pdpb::RegionHeartbeatResponse>,
    header: Option<pdpb::RequestHeader>,
}

impl Heartbeats {
    pub async fn open(pd: &mut PdConnection) -> Self {
        let (sender, requests) = mpsc::channel(1_024);
        let responses = pd.client.region_heartbeat(ReceiverStream::new(requests)).await.unwrap().into_inner();
        Self { sender, responses, header: pd.header() }
    }

    pub async fn send(&self, region: &metapb::Region) {
        self.send_with(region, None).await;
    }

    pub async fn send_with(
        &self,
        region: &metapb::Region,
        replication_status: Option<RegionReplicationStatus>,
    ) {
        let message = pdpb::RegionHeartbeatRequest {
            header: self.header.clone(),
            region: Some(region.clone()),
            leader: region.peers.first().copied(),
            term: 6,
            approximate_size: 5 << 20,
            replication_status,
            ..Default::default()
        };
        self.sender.send(message).await.unwrap();
    }

    async fn refusal(&mut self) -> pdpb::Error {
        loop {
            let response =
                tokio::time::timeout(TIMEOUT, self.responses.message()).await.unwrap().unwrap().unwrap();
            if let Some(error) = response.header.unwrap().error {
                return error;
            }
        }
    }
}

pub fn region(id: u64, start: &'static str, end: &'static str, version: u64) -> metapb::Region {
    metapb::Region {
        id,
        start_key: start.into(),
        end_key: end.into(),
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version }),
        peers: vec![metapb::Peer { id: id * 10, store_id: 1, ..Default::default() }],
        ..Default::default()
    }
}

async fn region_by_id(pd: &mut PdConnection, region_id: u64) -> Option<metapb::Region> {
    let request = pdpb::GetRegionByIdRequest { header: pd.header(), region_id, need_buckets: false };
    pd.client.get_region_by_id(request).await.unwrap().into_inner().region
}

pub async fn wait_for_region(pd: &mut PdConnection, id: u64, version: u64) -> metapb::Region {
    let deadline = Deadline::start();
    loop {
        if let Some(region) = region_by_id(pd, id).await
            && region.region_epoch.unwrap().version == version
        {
            return region;
        }
        deadline.pause(&format!("region {id} of version {version} does not appear")).await;
    }
}

#[tokio::test]
async fn heartbeats_feed_the_lookups() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    let three = [region(7, "", "b", 3), region(8, "b", "d", 3), region(9, "d", "", 3)];
    for region in &three {
        heartbeats.send(region).await;
    }
    wait_for_region(&mut pd, 9, 3).await;

    let by_key = |key: &'static str| pdpb::GetRegionRequest {
        header: pd.header(),
        region_key: key.into(),
        ..Default::default()
    };
    let (at_b, before_b) = (by_key("b"), by_key("a"));
    let found = pd.client.get_region(at_b.clone()).await.unwrap().into_inner();
    assert_eq!((found.region.as_ref(), found.leader), (Some(&three[1]), Some(three[1].peers[0])));
    assert_eq!(pd.client.get_prev_region(at_b).await.unwrap().into_inner().region.as_ref(), Some(&three[0]));
    assert_eq!(pd.client.get_prev_region(before_b).await.unwrap().into_inner().region, None);
    assert_eq!(region_by_id(&mut pd, 10).await, None);

    let scan = |start: &'static str, end: &'static str, limit| pdpb::ScanRegionsRequest {
        header: pd.header(),
        start_key: start.into(),
        end_key: end.into(),
        limit,
    };
    for (request, ids) in [
        (scan("", "", 0), vec![7, 8, 9]),
        (scan("c", "", 1), vec![8]),
        (scan("", "c", -1), vec![7, 8]),
        (scan("d", "b", 0), vec![]),
    ] {
        let response = pd.client.scan_regions(request).await.unwrap().into_inner();
        assert_eq!(response.regions.iter().map(|r| r.region.as_ref().unwrap().id).collect::<Vec<_>>(), ids);
        assert_eq!((response.region_metas.len(), response.leaders.len()), (ids.len(), ids.len()));
    }
    // The first Region reaches into both ranges, but counts once.
    let range = |start: &'static str, end: &'static str| pdpb::KeyRange {
        start_key: start.into(),
        end_key: end.into(),
    };
    let ranges = vec![range("", "a"), range("aa", "c")];
    let batch = pdpb::BatchScanRegionsRequest { header: pd.header(), ranges, limit: 2, ..Default::default() };
    let response = pd.client.batch_scan_regions(batch).await.unwrap().into_inner();
    assert_eq!(response.regions.iter().map(|r| r.region.as_ref().unwrap().id).collect::<Vec<_>>(), [7, 8]);
    let (_, body) = server.http("GET", "/pd/api/v1/regions").await;
    let listed: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!((listed["count"].as_u64(), listed["regions"][1]["start_key"].as_str()), (Some(3), Some("62")));
    assert_eq!(listed["regions"][2]["approximate_size"], 5);

    // A report with an older epoch is rejected. The error has both epochs, and nothing changes.
    heartbeats.send(&region(8, "b", "d", 2)).await;
    let error = heartbeats.refusal().await;
    assert_eq!(error.r#type(), pdpb::ErrorType::Unknown);
    assert!(error.message.contains("version:2") && error.message.contains("version:3"), "{}", error.message);
    assert_eq!(region_by_id(&mut pd, 8).await.as_ref(), Some(&three[1]));

    // An invalid heartbeat is rejected, and the stream continues.
    heartbeats.send(&metapb::Region { id: 0, ..region(8, "b", "d", 4) }).await;
    assert!(heartbeats.refusal().await.message.starts_with("invalid request region, header:<cluster_id:"));
    heartbeats.send(&region(8, "b", "d", 4)).await;
    wait_for_region(&mut pd, 8, 4).await;

    // The store closes its side.
    drop(heartbeats.sender);
    let status = loop {
        match heartbeats.responses.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the stream ended without a status"),
            Err(status) => break status,
        }
    };
    assert_eq!((status.code(), status.message()), (Code::Unknown, "EOF"));
}

#[tokio::test]
async fn an_impossible_epoch_does_not_make_true_reports_stale() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let (store, first) = (Some(store(1, &[])), Some(region(2, "", "", u64::MAX)));
    let request = pdpb::BootstrapRequest { header: pd.header(), store, region: first };
    let error = pd.client.bootstrap(request).await.unwrap().into_inner().header.unwrap().error;
    assert_eq!(error.unwrap().message, "invalid first region epoch");

    let mut pd = server.bootstrap().await;
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    for (conf_ver, version) in [(1, u64::MAX), (u64::MAX, 1)] {
        let region_epoch = Some(metapb::RegionEpoch { conf_ver, version });
        heartbeats.send(&metapb::Region { region_epoch, ..region(7, "", "", 0) }).await;
        assert!(heartbeats.refusal().await.message.starts_with("invalid request region epoch"));
    }
    heartbeats.send(&region(7, "", "", 3)).await;
    wait_for_region(&mut pd, 7, 3).await;
}

/// One message can ask for keys in both halves of the split. It uses the same state of the Regions for all of
/// them.
#[tokio::test]
async fn while_half_of_a_split_is_known_no_key_gets_a_region_that_lacks_it() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(7, "", "", 3)).await;
    wait_for_region(&mut pd, 7, 3).await;
    heartbeats.send(&region(7, "m", "", 4)).await;
    wait_for_region(&mut pd, 7, 4).await;
    let mut found = Vec::new();
    for keys in [&["x", "b"][..], &["b", "x"], &["b"]] {
        let keys = keys.iter().map(|key| (*key).into()).collect();
        let question = pdpb::QueryRegionRequest { header: pd.header(), keys, ..Default::default() };
        let responses = pd.client.query_region(tokio_stream::once(question)).await.unwrap();
        let response = responses.into_inner().message().await.unwrap().unwrap();
        let version = response.regions_by_id[&7].region.as_ref().unwrap().region_epoch.unwrap().version;
        found.push((response.key_id_map, version));
    }
    assert_eq!(found, [(vec![7, 0], 4), (vec![7, 7], 3), (vec![7], 3)]);
}

#[tokio::test]
async fn an_unknown_store_ends_its_stream() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    let mut foreign = region(7, "", "", 1);
    foreign.peers[0].store_id = 77;
    heartbeats.send(&foreign).await;
    let status = heartbeats.responses.message().await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unknown, "invalid store ID 77, not found"));
    assert_eq!(region_by_id(&mut pd, 7).await, None);
}

#[tokio::test]
async fn a_store_that_is_about_to_stop_loses_its_leaders() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    pd.put_store(store(2, &[])).await;
    let mut led = region(2, "", "", 5);
    led.peers.push(metapb::Peer { id: 21, store_id: 2, ..Default::default() });
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&led).await;
    wait_for_region(&mut pd, 2, 5).await;
    for store_id in [2, 1] {
        pd.store_heartbeat(pdpb::StoreStats { is_stopping: store_id == 1, ..empty_store(store_id) }).await;
    }
    let to = tokio::time::timeout(TIMEOUT, async {
        loop {
            let response = heartbeats.responses.message().await.unwrap().unwrap();
            if let Some(transfer) = response.transfer_leader {
                return transfer.peer.unwrap().store_id;
            }
        }
    });
    assert_eq!(to.await.unwrap(), 2);
}

#[tokio::test]
async fn splits_get_fresh_ids_unless_the_picture_is_old() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(7, "", "", 5)).await;
    wait_for_region(&mut pd, 7, 5).await;
    let ask = |region: Option<metapb::Region>, split_count| pdpb::AskBatchSplitRequest {
        header: pd.header(),
        region,
        split_count,
        ..Default::default()
    };
    let requests = [ask(Some(region(7, "", "", 5)), 2), ask(Some(region(7, "", "", 4)), 1), ask(None, 1)];
    let [good, old, none] = requests;
    // A leader may know of more or fewer peers than PD. It gets as many IDs as its Region has peers.
    let ahead = [0, 1, 3].map(|count| {
        let peer = |n| metapb::Peer { id: 70 + n, store_id: n, ..Default::default() };
        let region = metapb::Region { peers: (0..count).map(peer).collect(), ..region(7, "", "", 5) };
        (usize::try_from(count).unwrap().max(1), ask(Some(region), 2))
    });
    for (count, request) in ahead {
        let granted = pd.client.ask_batch_split(request).await.unwrap().into_inner();
        assert_eq!(granted.ids.iter().map(|id| id.new_peer_ids.len()).collect::<Vec<_>>(), [count; 2]);
    }
    let granted = pd.client.ask_batch_split(good).await.unwrap().into_inner();
    assert_eq!(granted.header.unwrap().error, None);
    let mut ids: Vec<u64> =
        granted.ids.iter().flat_map(|id| id.new_peer_ids.iter().copied().chain([id.new_region_id])).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 4, "two Regions with one peer each: {ids:?}");
    let error = pd.client.ask_batch_split(old).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert_eq!(
        error.message,
        "invalid region epoch, request: conf_ver:1 version:4, current: conf_ver:1 version:5"
    );
    let error = pd.client.ask_batch_split(none).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert_eq!(
        (error.r#type(), error.message.as_str()),
        (pdpb::ErrorType::RegionNotFound, "missing region for split")
    );

    let report = |regions| pdpb::ReportBatchSplitRequest { header: pd.header(), regions };
    let (good, bad) = (report(vec![region(20, "", "m", 6), region(7, "m", "", 6)]), report(Vec::new()));
    assert_eq!(pd.client.report_batch_split(good).await.unwrap().into_inner().header.unwrap().error, None);
    let error = pd.client.report_batch_split(bad).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert_eq!(error.message, "invalid split region");
}

#[tokio::test]
async fn a_taken_address_is_free_after_the_store_is_a_tombstone() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let (store, _) = first_store();
    // A second store, which holds all the data.
    let second = metapb::Store {
        id: 2,
        address: ports::store_address(2).unwrap(),
        peer_address: String::new(),
        ..store.clone()
    };
    pd.put_store(second).await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    let mut elsewhere = region(2, "", "", 1);
    elsewhere.peers[0].store_id = 2;
    heartbeats.send(&elsewhere).await;
    wait_for_region(&mut pd, 2, 1).await;
    let put = |store| pdpb::PutStoreRequest { header: pd.header(), store: Some(store) };
    let twin = put(metapb::Store { id: 50, ..store.clone() });
    let error = pd.client.put_store(twin.clone()).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert!(
        error.message.starts_with(&format!("duplicated store address: id:50 address:{:?}", store.address)),
        "{}",
        error.message
    );
    assert!(error.message.contains("already registered by id:1 "), "{}", error.message);
    assert!(error.message.contains("`pd-ctl store delete 1 --lost`"), "{}", error.message);

    let (status, body) = server.http("DELETE", "/pd/api/v1/store/1").await;
    assert_eq!(status, 400, "it would leave fewer stores than replicas: {body}");
    let (status, body) = server.http("DELETE", "/pd/api/v1/store/1?force").await;
    assert_eq!((status, body.as_str()), (200, "\"The store is set as Offline.\"\n"));
    let deadline = Deadline::start();
    loop {
        let request = pdpb::GetStoreRequest { header: pd.header(), store_id: 1 };
        let found = pd.client.get_store(request).await.unwrap().into_inner().store.unwrap();
        if found.state() == metapb::StoreState::Tombstone {
            assert_eq!(found.node_state(), metapb::NodeState::Removed);
            break;
        }
        deadline.pause("the empty store is no tombstone yet").await;
    }
    let response = pd.client.put_store(twin).await.unwrap().into_inner();
    assert_eq!(response.header.unwrap().error, None);
    let heartbeat = pdpb::StoreHeartbeatRequest {
        header: pd.header(),
        stats: Some(pdpb::StoreStats { store_id: 1, ..Default::default() }),
        ..Default::default()
    };
    let error =
        pd.client.store_heartbeat(heartbeat).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert_eq!(
        (error.r#type(), error.message.as_str()),
        (pdpb::ErrorType::StoreTombstone, "store is tombstone")
    );
    let (status, body) = server.http("DELETE", "/pd/api/v1/store/1").await;
    assert_eq!((status, body.as_str()), (410, "\"[PD:core:ErrStoreRemoved]store 1 has been removed\"\n"));
}

#[tokio::test]
async fn streams_end_with_not_leader_when_the_server_stops() {
    let mut server = Server::start();
    let mut pd = server.bootstrap().await;
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(7, "", "", 1)).await;
    wait_for_region(&mut pd, 7, 1).await;
    let (_asks, requests) = mpsc::channel::<pdpb::TsoRequest>(1);
    let mut timestamps = pd.client.tso(ReceiverStream::new(requests)).await.unwrap().into_inner();
    server.terminate();
    let status = tokio::time::timeout(TIMEOUT, heartbeats.responses.message()).await.unwrap().unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    let status = tokio::time::timeout(TIMEOUT, timestamps.message()).await.unwrap().unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    assert_eq!(server.wait_for_end(), Some(0));
}

#[tokio::test]
async fn a_heartbeat_that_cannot_be_decoded_ends_its_stream_and_names_the_field() {
    let server = Server::start();
    server.bootstrap().await;
    let channel = tonic::transport::Endpoint::from_shared(server.url()).unwrap().connect().await.unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    // Its first field is a number, whereas that of a heartbeat is the header.
    let wrong = tonic::Request::new(tokio_stream::once(metapb::Peer { id: 1, ..Default::default() }));
    let codec = proto::codec::WholeMessageCodec::<_, pdpb::RegionHeartbeatResponse>::default();
    let path = proto::methods::pd::RegionHeartbeat.path.parse().unwrap();
    let mut responses = client.streaming(wrong, path, codec).await.unwrap().into_inner();
    let status = responses.message().await.unwrap_err();
    assert!(status.message().contains("RegionHeartbeatRequest.header"), "{status}");
}

#[tokio::test]
async fn an_operator_can_undo_a_heartbeat_with_a_wrong_epoch_or_term() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    let undo = async |id| {
        assert_eq!(server.http("DELETE", &format!("/pd/api/v1/admin/cache/region/{id}")).await.0, 200);
    };
    let halves = [region(7, "", "b", 3), region(8, "b", "d", 3)];
    // Heartbeats are handled in order, so this one shows that those before it were.
    let mut version = 3;
    let mut handled = async |pd: &mut PdConnection| {
        version += 1;
        heartbeats.send(&region(9, "d", "", version)).await;
        wait_for_region(pd, 9, version).await;
    };
    heartbeats.send(&region(90, "", "d", 1_000)).await;
    heartbeats.send(&halves[0]).await;
    handled(&mut pd).await;
    assert_eq!(region_by_id(&mut pd, 7).await, None);
    undo(90).await;
    assert!(region_by_id(&mut pd, 90).await.is_some(), "clients keep their route");
    for half in &halves {
        heartbeats.send(half).await;
        wait_for_region(&mut pd, half.id, 3).await;
    }

    // The corrected Region reports twice before its neighbour does.
    heartbeats.send(&region(7, "", "d", 1_000)).await;
    wait_for_region(&mut pd, 7, 1_000).await;
    undo(7).await;
    for half in [0, 0, 1] {
        heartbeats.send(&halves[half]).await;
        handled(&mut pd).await;
    }
    wait_for_region(&mut pd, 8, 3).await;

    let in_term = |term| pdpb::RegionHeartbeatRequest {
        header: heartbeats.header.clone(),
        region: Some(halves[0].clone()),
        leader: halves[0].peers.first().copied(),
        term,
        ..Default::default()
    };
    heartbeats.sender.send(in_term(1 << 40)).await.unwrap();
    handled(&mut pd).await;
    for (is_undone, known_version) in [(false, 3), (true, 4)] {
        if is_undone {
            undo(7).await;
        }
        heartbeats.send(&region(7, "", "b", 4)).await;
        handled(&mut pd).await;
        wait_for_region(&mut pd, 7, known_version).await;
    }
    heartbeats.send(&halves[0]).await;
    handled(&mut pd).await;
    wait_for_region(&mut pd, 7, 4).await;
}

#[tokio::test]
async fn ids_continue_above_those_that_stores_report() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let continues_above = async |pd: &mut PdConnection, used: u64| {
        let deadline = Deadline::start();
        let request = pdpb::AllocIdRequest { header: pd.header(), ..Default::default() };
        while pd.client.alloc_id(request.clone()).await.unwrap().into_inner().id <= used {
            deadline.pause(&format!("ID {used} would be allocated again")).await;
        }
    };
    let heartbeats = Heartbeats::open(&mut pd).await;
    let (absurd, high) = (region(1 << 58, "", "b", 3), region(1 << 32, "b", "", 3));
    heartbeats.send(&absurd).await;
    heartbeats.send(&high).await;
    continues_above(&mut pd, high.peers[0].id).await;
    pd.put_store(store(1 << 40, &[])).await;
    continues_above(&mut pd, 1 << 40).await;
    let request = pdpb::AllocIdRequest { header: pd.header(), ..Default::default() };
    assert!(pd.client.alloc_id(request).await.unwrap().into_inner().id < 1 << 41);
}
