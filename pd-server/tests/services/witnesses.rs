//! Tests the commands for witnesses, with mock stores that carry them out.

use std::time::Duration;

use proto::eraftpb::ConfChangeType;
use proto::metapb;
use serde_json::json;
use tokio::time::timeout;

use crate::boot::{empty_store, store};
use crate::heartbeats::{Heartbeats, region, wait_for_region};
use crate::server::{PdConnection, Server, TIMEOUT};

const STORES: [u64; 3] = [1, 2, 3];
/// Time after which the mock stores report again.
const HEARTBEAT: Duration = Duration::from_millis(200);

/// Three stores with one Region, which store 1 leads.
struct MockStores {
    pd: PdConnection,
    heartbeats: Heartbeats,
    region: metapb::Region,
}

impl MockStores {
    async fn start(server: &Server) -> MockStores {
        let mut pd = server.bootstrap().await;
        for id in &STORES[1..] {
            pd.put_store(store(*id, &[])).await;
        }
        let mut region = region(2, "", "", 5);
        // PD does not give out these IDs during the test.
        region.peers[0].id = 900_001;
        region.peers.push(metapb::Peer { id: 900_002, store_id: 2, ..Default::default() });
        let heartbeats = Heartbeats::open(&mut pd).await;
        heartbeats.send(&region).await;
        // No repair starts before the first heartbeats of the stores.
        wait_for_region(&mut pd, 2, 5).await;
        MockStores { pd, heartbeats, region }
    }

    async fn report(&mut self) {
        for store_id in STORES {
            self.pd.store_heartbeat(empty_store(store_id)).await;
        }
        self.heartbeats.send(&self.region).await;
    }

    /// Waits for the next command with the present epoch, carries it out, and describes it.
    async fn carry_out(&mut self) -> String {
        let command = timeout(TIMEOUT, async {
            loop {
                self.report().await;
                let Ok(response) = timeout(HEARTBEAT, self.heartbeats.responses.message()).await else {
                    continue;
                };
                let response = response.unwrap().unwrap();
                if response.region_epoch == self.region.region_epoch {
                    return response;
                }
            }
        });
        let command = command.await.unwrap();
        self.region.region_epoch.as_mut().unwrap().conf_ver += 1;
        let peers = &mut self.region.peers;
        if let Some(batch) = &command.switch_witnesses {
            let [switch] = &batch.switch_witnesses[..] else { panic!("{command:?}") };
            let peer = peers.iter_mut().find(|peer| peer.id == switch.peer_id).unwrap();
            peer.is_witness = switch.is_witness;
            return format!("switch: witness {}", peer.is_witness);
        }
        let changes = command.change_peer_v2.as_ref().map_or(&[][..], |batch| &batch.changes);
        let [change] = changes else { panic!("{command:?}") };
        let (kind, peer) = (ConfChangeType::try_from(change.change_type).unwrap(), change.peer.unwrap());
        peers.retain(|known| known.id != peer.id);
        peers.push(peer);
        format!("{kind:?} on store {}: witness {}", peer.store_id, peer.is_witness)
    }
}

/// Asks for three voters, of which the third one may be a witness.
async fn set_rules(server: &Server, is_witness: bool) {
    let rules = json!([
        {"group_id": "pd", "id": "default", "role": "voter", "count": 2},
        {"group_id": "pd", "id": "third", "role": "voter", "count": 1, "is_witness": is_witness},
    ]);
    server.post("config/rules", rules).await;
}

#[tokio::test]
async fn a_witness_is_added_and_switched_as_the_rules_ask() {
    let server = Server::start();
    let mut stores = MockStores::start(&server).await;
    server.post("config", json!({"enable-witness": "true", "leader-schedule-limit": 0})).await;
    set_rules(&server, true).await;
    assert_eq!(stores.carry_out().await, "AddLearnerNode on store 3: witness true");
    assert_eq!(stores.carry_out().await, "AddNode on store 3: witness true");

    set_rules(&server, false).await;
    assert_eq!(stores.carry_out().await, "switch: witness false");

    set_rules(&server, true).await;
    let waits = timeout(TIMEOUT, async {
        while !server.http("GET", "/pd/api/v2/why/region/2").await.1.contains("(switch-witness-interval)") {
            stores.report().await;
            tokio::time::sleep(HEARTBEAT).await;
        }
    });
    waits.await.unwrap();
    server.post("config", json!({"switch-witness-interval": "0s"})).await;
    assert_eq!(stores.carry_out().await, "switch: witness true");
}
