//! Tests DR Auto-Sync. The test plays the stores.

use proto::replication_modepb::{
    DrAutoSyncState, RegionReplicationState, RegionReplicationStatus, ReplicationStatus,
    StoreDrAutoSyncStatus,
};
use proto::{metapb, pdpb};
use serde_json::{Value, json};

use crate::boot::{bootstrap, store};
use crate::heartbeats::{Heartbeats, region};
use crate::server::{Deadline, PdConnection, Server, until};

const CONFIG: &str = "/pd/api/v1/config/replication-mode";

struct TwoDataCentres {
    pd: PdConnection,
    heartbeats: Heartbeats,
    region: metapb::Region,
    /// The last state that the stores have received.
    state_id: u64,
    has_seen_sync: bool,
}

impl TwoDataCentres {
    /// Registers one Region with two voters in the primary and one on store 2 in DR, and an empty store 9.
    async fn start(mut pd: PdConnection) -> Self {
        bootstrap(&mut pd).await;
        for (id, dc) in [(1, "a"), (2, "b"), (3, "a"), (9, "a")] {
            pd.put_store(store(id, &[("dc", dc)])).await;
        }
        let peer = |id| metapb::Peer { id: id + 2, store_id: id, ..Default::default() };
        let region = metapb::Region { peers: vec![peer(1), peer(2), peer(3)], ..region(2, "", "", 2) };
        Self { heartbeats: Heartbeats::open(&mut pd).await, pd, region, state_id: 0, has_seen_sync: false }
    }

    async fn heartbeat(&mut self, store_id: u64) -> Option<ReplicationStatus> {
        let request = pdpb::StoreHeartbeatRequest {
            header: self.pd.header(),
            stats: Some(pdpb::StoreStats { store_id, capacity: 1 << 30, ..Default::default() }),
            dr_autosync_status: Some(StoreDrAutoSyncStatus { state_id: self.state_id, ..Default::default() }),
            ..Default::default()
        };
        self.pd.client.store_heartbeat(request).await.unwrap().into_inner().replication_status
    }

    /// Sends heartbeats of the living stores, which confirm each state, until PD has this state.
    async fn reach(&mut self, living: &[u64], state: DrAutoSyncState) {
        let deadline = Deadline::start();
        loop {
            for store in living {
                if let Some(status) = self.heartbeat(*store).await.and_then(|status| status.dr_auto_sync) {
                    self.state_id = status.state_id;
                    self.has_seen_sync |= status.state() == DrAutoSyncState::Sync;
                    if status.state() == state {
                        return;
                    }
                }
            }
            self.report(&self.region, RegionReplicationState::IntegrityOverLabel).await;
            deadline.pause(&format!("{state:?} is not reached")).await;
        }
    }

    async fn report(&self, region: &metapb::Region, state: RegionReplicationState) {
        let status = RegionReplicationStatus { state: state.into(), state_id: self.state_id };
        self.heartbeats.send_with(region, Some(status)).await;
    }

    /// The living stores confirm the last state until the status has this value.
    async fn confirm_until(&mut self, server: &Server, living: &[u64], field: &str, value: Value) {
        let deadline = Deadline::start();
        while shown(server).await[field] != value {
            for store in living {
                self.heartbeat(*store).await;
            }
            self.report(&self.region, RegionReplicationState::IntegrityOverLabel).await;
            deadline.pause(&format!("{field} is not {value}")).await;
        }
    }
}

async fn shown(server: &Server) -> Value {
    let (_, text) = server.http("GET", "/pd/api/v1/replication_mode/status").await;
    serde_json::from_str::<Value>(&text).unwrap()["dr-auto-sync"].take()
}

#[tokio::test]
async fn sync_waits_for_a_region_that_falls_behind_again_but_not_for_one_outside_dr() {
    use RegionReplicationState::{IntegrityOverLabel, SimpleMajority};

    let server = Server::start();
    let mut stores = TwoDataCentres::start(server.connect().await).await;
    let part = |id, start, end, on: [u64; 3]| {
        let peers = on.map(|store_id| metapb::Peer { id: id + store_id, store_id, ..Default::default() });
        metapb::Region { peers: peers.into(), ..region(id, start, end, 3) }
    };
    let (first, local) = (part(20, "", "g", [1, 2, 3]), part(40, "g", "p", [1, 3, 9]));
    let last = part(60, "p", "", [1, 2, 3]);
    stores.region = first.clone();
    let sites = json!({"label-key": "dc", "primary": "a", "dr": "b"});
    let config = json!({"replication-mode": "dr-auto-sync", "dr-auto-sync": sites});
    assert_eq!(server.http_json("POST", CONFIG, &config).await.0, 200);
    stores.reach(&[1], DrAutoSyncState::SyncRecover).await;

    stores.report(&local, SimpleMajority).await;
    for (reports, synced) in [([IntegrityOverLabel, SimpleMajority], 2), ([SimpleMajority; 2], 1)] {
        stores.report(&first, reports[0]).await;
        stores.report(&last, reports[1]).await;
        let deadline = Deadline::start();
        while shown(&server).await["synced_regions"] != synced {
            deadline.pause(&format!("{synced} Regions are not counted")).await;
        }
    }

    stores.report(&first, IntegrityOverLabel).await;
    stores.region = last;
    stores.confirm_until(&server, &[1, 2, 3, 9], "state", json!("sync")).await;
    assert_eq!(shown(&server).await["partial"], true, "a new leader may have committed alone until now");
    stores.reach(&[1], DrAutoSyncState::Sync).await;
    stores.report(&first, IntegrityOverLabel).await;
    stores.confirm_until(&server, &[1, 2, 3, 9], "partial", Value::Null).await;
    let status = shown(&server).await;
    assert_eq!((&status["acid_consistent"], &status["regions_outside_dr"]), (&json!(false), &json!(1)));
    let file = server.data_dir().join("DR_STATE");
    let has_region = || std::fs::read_to_string(&file).is_ok_and(|it| it.contains(r#""first_regions":[40]"#));
    until("the file names the Region", has_region).await;
}

#[tokio::test]
async fn no_region_counts_as_synchronized_if_the_second_data_centre_is_mistyped() {
    let server = Server::start();
    let mut stores = TwoDataCentres::start(server.connect().await).await;
    let sites = json!({"label-key": "dc", "primary": "a", "dr": "typo"});
    let config = json!({"replication-mode": "dr-auto-sync", "dr-auto-sync": sites});
    assert_eq!(server.http_json("POST", CONFIG, &config).await.0, 200);
    stores.reach(&[1], DrAutoSyncState::SyncRecover).await;
    stores.confirm_until(&server, &[1, 2, 3, 9], "regions_outside_dr", json!(1)).await;

    let status = shown(&server).await;
    assert_eq!((&status["state"], &status["synced_regions"]), (&json!("sync_recover"), &Value::Null));
}

#[tokio::test]
async fn a_lost_data_centre_is_left_behind_and_synchronized_again() {
    let server = Server::start();
    let mut stores = TwoDataCentres::start(server.connect().await).await;
    let (status, text) = server.http_json("POST", CONFIG, &json!({"replication-mode": "dr-auto-sync"})).await;
    assert_eq!(status, 200, "the mode may be selected first: {text}");
    // The numbers of replicas are outdated.
    let config = json!({
        "replication-mode": "dr-auto-sync",
        "dr-auto-sync": {
            "label-key": "dc", "primary": "a", "dr": "b", "primary-replicas": 3, "dr-replicas": 2,
            "wait-store-timeout": "2s", "pause-region-split": "true",
        },
    });
    let (status, text) = server.http_json("POST", CONFIG, &config).await;
    assert_eq!(status, 200, "{text}");
    let (status, text) = server.http_json("POST", CONFIG, &json!({"dr-auto-sync": {"label-key": ""}})).await;
    assert!(status == 400 && text.contains("needs label-key"), "{status} {text}");

    // DR dies after its confirmation. TiKV reports a Region as recovered even if DR lacks a few entries.
    stores.reach(&[1, 2, 3], DrAutoSyncState::SyncRecover).await;
    stores.heartbeat(2).await;
    stores.reach(&[1, 3], DrAutoSyncState::Async).await;
    assert!(!stores.has_seen_sync);
    assert_eq!(shown(&server).await["acid_consistent"], false, "DR is not frozen");
    stores.reach(&[1, 2, 3], DrAutoSyncState::Sync).await;
    stores.confirm_until(&server, &[1, 2, 3], "acid_consistent", json!(true)).await;

    stores.reach(&[1, 3], DrAutoSyncState::Async).await;
    assert_eq!(shown(&server).await["acid_consistent"], true, "DR is frozen");
    // TiKV sends Raft messages only to the available stores, so the empty store must be one of them.
    let deadline = Deadline::start();
    loop {
        stores.reach(&[1, 3], DrAutoSyncState::Async).await;
        if stores.heartbeat(9).await.unwrap().dr_auto_sync.unwrap().available_stores == [1, 3, 9] {
            break;
        }
        deadline.pause("the empty store does not become available").await;
    }
    let (_, text) = server.http("GET", "/pd/api/v1/replication_mode/status").await;
    let whole: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((&whole["mode"], &whole["dr-auto-sync"]["state"]), (&json!("dr-auto-sync"), &json!("async")));
    let ask = pdpb::AskSplitRequest { header: stores.pd.header(), region: Some(stores.region.clone()) };
    let refused = stores.pd.client.ask_split(ask).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert!(refused.message.contains("pause-region-split"), "{}", refused.message);
    let file = server.data_dir().join("DR_STATE");
    let is_async = || std::fs::read_to_string(&file).is_ok_and(|text| text.contains(r#""state":"async""#));
    until("the file has the state", is_async).await;
    let written: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    assert!(written["as_of"].is_string() && written["last_sync"].is_string(), "{written}");

    stores.reach(&[1, 2, 3], DrAutoSyncState::Sync).await;
    for swap in [json!({"primary": "b"}), json!({"dr": "a"})] {
        assert_eq!(server.http_json("POST", CONFIG, &json!({"dr-auto-sync": swap})).await.0, 200);
    }
    let (status, text) = server.http_json("POST", CONFIG, &json!({"replication-mode": "majority"})).await;
    assert_eq!(status, 200, "{text}");
    until("the file is removed", || !file.exists()).await;
    let deadline = Deadline::start();
    while stores.heartbeat(1).await != Some(ReplicationStatus::default()) {
        deadline.pause("the stores still get a state").await;
    }
}
