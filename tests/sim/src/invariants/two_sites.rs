//! With DR Auto-Sync, DR has what the status claims, a Region with a quorum accepts writes again in bounded
//! time, and a stop under a hold blocks none. In the end, no leader commits by majority any more, even if a
//! table is placed in one site.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use proto::metapb::{self, Peer, RegionEpoch, StoreLabel};
use proto::pdpb::PutStoreRequest;
use proto::pdpb::pd_client::PdClient;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::chance::{millis, one_of, percent};
use crate::node::Kind;
use crate::report::{self, check};
use crate::site_stores::{self, HEARTBEAT, Model, Region, SITES, Store};
use crate::world::{FIRST_STORE, Phase, World};

const STORES_PER_SITE: u64 = 4;
const REGIONS: u64 = 4;
const WAIT_STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout, an election of PD's leader, and a few heartbeats for each of two states.
const BLOCKED_MAX: Duration = Duration::from_secs(18);

struct Scene {
    world: &'static World,
    model: RefCell<Model>,
    /// The primary has one voter more.
    dr_voters: u64,
    /// The primary, and then DR.
    roles: Cell<[&'static str; 2]>,
    /// When a store last stopped or started.
    changed: Cell<Duration>,
    has_lost_store: Cell<bool>,
}

pub async fn check(world: &'static World) {
    let scene = &Scene::new(world);
    Box::pin(scene.deploy()).await;
    let stores =
        join_all(scene.stores(|_| true).into_iter().map(|id| site_stores::run(world, &scene.model, id)));
    let story = async {
        scene.until_sync().await;
        if percent(50) {
            scene.place_table().await;
        }
        loop {
            Box::pin(scene.strike()).await;
            sleep(millis(200, 10_000)).await;
            if world.phase() > Phase::Faults {
                break Box::pin(scene.check_protection()).await;
            }
        }
    };
    tokio::select! {
        () = Box::pin(story) => {}
        _ = stores => {}
        () = scene.check_writes() => {}
        () = Box::pin(scene.check_claims()) => {}
    }
}

/// A key in TiKV's encoding, which rules require. The first and the last table have open ends.
fn key(table: u64, row: u8) -> Vec<u8> {
    let is_end = row == 0 && table.is_multiple_of(REGIONS);
    if is_end { Vec::new() } else { vec![b'k', table as u8, row, 0, 0, 0, 0, 0, 0xFA] }
}

impl Scene {
    fn new(world: &'static World) -> Self {
        let dr_voters = rand::random_range(1..=2);
        let store = |n: u64| {
            (
                FIRST_STORE + 10 * n,
                Store {
                    site: SITES[usize::from(n >= STORES_PER_SITE)],
                    is_up: true,
                    is_isolated: false,
                    told: None,
                },
            )
        };
        let region = |n: u64| {
            let id = FIRST_STORE + 100 * (n + 1);
            let peer = |at: u64| {
                let number = (n + at) % STORES_PER_SITE + if at > dr_voters { STORES_PER_SITE } else { 0 };
                Peer { id: id + 1 + at, store_id: store(number).0, ..Peer::default() }
            };
            let meta = metapb::Region {
                id,
                start_key: key(n, 0).into(),
                end_key: key(n + 1, 0).into(),
                region_epoch: Some(RegionEpoch { conf_ver: 9, version: 9 }),
                peers: (0..=2 * dr_voters).map(peer).collect(),
                ..Default::default()
            };
            Region::new(meta, Some(key(n, 1)))
        };
        let model = Model {
            stores: (0..2 * STORES_PER_SITE).map(store).collect(),
            regions: (0..REGIONS).map(region).collect(),
        };
        Self {
            world,
            model: model.into(),
            dr_voters,
            roles: SITES.into(),
            changed: Cell::default(),
            has_lost_store: Cell::default(),
        }
    }

    async fn deploy(&self) {
        for id in self.stores(|_| true) {
            let store = metapb::Store {
                id,
                address: format!("127.0.0.1:{}", 20_160 + id - FIRST_STORE),
                version: store::STORE_VERSION.into(),
                labels: vec![StoreLabel {
                    key: "dc".into(),
                    value: self.model.borrow().stores[&id].site.into(),
                }],
                ..Default::default()
            };
            let request = PutStoreRequest { header: self.world.header().await, store: Some(store) };
            let put = self.world.repeat(async |node| {
                let response =
                    self.world.call(PdClient::new(node.channel.clone()).put_store(request.clone())).await;
                response.ok()?.header?.error.is_none().then_some(())
            });
            put.await;
        }
        self.assign_roles().await;
        let settings = json!({"label-key": "dc", "wait-store-timeout": format!("{WAIT_STORE_TIMEOUT:?}")});
        self.order(
            "POST /config/replication-mode",
            json!({"replication-mode": "dr-auto-sync", "dr-auto-sync": settings}),
        )
        .await;
    }

    async fn assign_roles(&self) {
        let [primary, dr] = self.roles.get();
        let rule = |site: &str, count: u64| {
            let constraint = json!({"key": "dc", "op": "in", "values": [site]});
            json!({"group_id": "pd", "id": site, "role": "voter", "count": count, "label_constraints": [constraint]})
        };
        let rules = [rule(primary, self.dr_voters + 1), rule(dr, self.dr_voters)];
        self.order("POST /config/placement-rule/pd", json!({"group_id": "pd", "rules": rules})).await;
        for setting in [json!({"primary": primary}), json!({"dr": dr})] {
            self.order("POST /config/replication-mode", json!({"dr-auto-sync": setting})).await;
        }
    }

    /// Keeps a table in one site, or returns it to the general rules.
    async fn place_table(&self) {
        let (table, [primary, dr]) = (rand::random_range(0..REGIONS), self.roles.get());
        let site = one_of([Some(primary), Some(primary), Some(dr), None]).flatten();
        report::fault("placement of a table", format_args!("{table} in {site:?}"));
        let rules = Vec::from_iter(site.map(|site| {
            json!({
                "group_id": "table", "id": "table", "role": "voter", "count": 3,
                "start_key": hex::encode(key(table, 0)), "end_key": hex::encode(key(table + 1, 0)),
                "label_constraints": [{"key": "dc", "op": "in", "values": [site]}],
            })
        }));
        let bundle = json!({"group_id": "table", "group_index": 1, "group_override": true, "rules": rules});
        self.order("POST /config/placement-rule/table", bundle).await;
    }

    async fn order(&self, request: &str, body: Value) {
        let is_done = |status: &u16| matches!(status, 200 | 410);
        self.world
            .repeat(async |node| self.world.http(node, request, &body.to_string()).await.filter(is_done))
            .await;
    }

    /// The running stores of this kind.
    fn stores(&self, is_wanted: impl Fn(&Store) -> bool) -> Vec<u64> {
        self.model
            .borrow()
            .stores
            .iter()
            .filter(|(_, it)| it.is_up && is_wanted(it))
            .map(|(id, _)| *id)
            .collect()
    }

    fn switch(&self, stores: &[u64], is_up: bool) {
        self.changed.set(sim_os::now());
        for store in stores {
            self.model.borrow_mut().switch(*store, is_up);
        }
    }

    async fn strike(&self) {
        let site = self.roles.get()[usize::from(percent(70))];
        let share = one_of([25, 50, 100]).unwrap_or(100);
        let stores = self.stores(|store| percent(if store.site == site { share } else { 5 }));
        let log = |what| report::fault(what, format_args!("{stores:?}"));
        match rand::random_range(0..12) {
            10.. => self.place_table().await,
            _ if stores.is_empty() => {}
            0 => {
                log("swap of the sites");
                self.roles.set([self.roles.get()[1], self.roles.get()[0]]);
                self.assign_roles().await;
            }
            1 | 2 if !self.has_lost_store.replace(true) => {
                log("store lost for good");
                self.switch(&stores[..1], false);
                sleep(millis(1_000, 20_000)).await;
                self.order(&format!("DELETE /store/{}", stores[0]), Value::Null).await;
            }
            3..=5 => self.hold(&stores).await,
            _ => {
                log("failure in a site");
                self.switch(&stores, false);
                sleep(millis(4_000, 30_000)).await;
                self.switch(&stores, true);
            }
        }
    }

    async fn hold(&self, stores: &[u64]) {
        // PD cannot connect to these stores, so it knows of a dead one only once that counts as disconnected.
        if self.has_lost_store.get() {
            sleep((self.changed.get() + Duration::from_secs(21)).saturating_sub(sim_os::now())).await;
        }
        let selector = stores.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
        let body = json!({"stores": selector, "for_s": 60, "by": "ann"}).to_string();
        let is_held = self.ask("POST /pd/api/v2/holds", &body).await.is_some();
        sleep(millis(500, 10_000)).await;
        let verdict = self.ask(&format!("GET /pd/api/v2/ok-to-stop?stores={selector}"), "").await;
        if is_held && verdict.is_some_and(|it| it["ok"] == true) {
            report::fault("stop of a held store", format_args!("{stores:?}"));
            self.switch(stores, false);
            sleep(3 * HEARTBEAT).await;
            let is_blocked = |it: &&Region| it.log.last() < Some(&self.changed.get());
            let blocked = self.model.borrow().regions.iter().find(is_blocked).map(|it| it.meta.clone());
            check!(blocked.is_none(), "the stop of the held stores {stores:?} blocks {blocked:?}");
            self.switch(stores, true);
        }
        self.ask(&format!("DELETE /pd/api/v2/holds?stores={selector}"), "").await;
    }

    async fn ask(&self, request: &str, body: &str) -> Option<Value> {
        let (status, text) = self.world.exchange(self.world.likely_leader(), request, body).await?;
        serde_json::from_str(&text).ok().filter(|_| status == 200)
    }

    async fn status(&self) -> Value {
        let status = self.ask("GET /pd/api/v1/replication_mode/status", "").await;
        status.unwrap_or_default()["dr-auto-sync"].clone()
    }

    /// Waits until the status claims all that it can, given the Regions that are outside DR.
    async fn until_sync(&self) {
        loop {
            let (status, outside) = (self.status().await, self.regions_outside_dr());
            if status["state"] == "sync"
                && status["partial"] != true
                && status["regions_outside_dr"].as_u64().unwrap_or(0) == outside as u64
            {
                check!(status["acid_consistent"] == (outside == 0), "{outside} are outside DR: {status}");
                return report::checked("Regions outside DR", outside);
            }
            sleep(HEARTBEAT).await;
        }
    }

    fn regions_outside_dr(&self) -> usize {
        let model = self.model.borrow();
        model.regions.iter().filter(|it| !model.has_voter_in(it, self.roles.get()[1])).count()
    }

    /// Leaders keep changing and Regions keep splitting meanwhile.
    async fn check_protection(&self) {
        // The last faults may still cause a change of the state.
        sleep(2 * WAIT_STORE_TIMEOUT).await;
        self.until_sync().await;
        let since = sim_os::now();
        sleep(10 * HEARTBEAT).await;
        for region in &self.model.borrow().regions {
            let at = region.last_by_majority;
            check!(at <= since, "{:?} has committed without DR at {at:?}", region.meta);
        }
    }

    async fn check_writes(&self) {
        self.changed.set(sim_os::now());
        loop {
            sleep(HEARTBEAT / 4).await;
            let mut model = self.model.borrow_mut();
            model.step();
            let members = self.world.nodes(Kind::Member).into_iter().map(|node| node.host);
            let calm = self.world.healthy_since(&Vec::from_iter(members.chain([self.world.clients])));
            for region in model.regions.iter().filter(|it| it.has_quorum(|id| model.stores[&id].is_up)) {
                let since = region.log.last().copied().unwrap_or_default().max(calm).max(self.changed.get());
                check!(
                    sim_os::now() - since <= BLOCKED_MAX,
                    "{:?} has accepted no write since {since:?}",
                    region.meta
                );
            }
        }
    }

    /// What the two sites had in common of the Regions in both: the newest write, and the oldest that one
    /// site lacks.
    fn common_writes(&self) -> (Option<Duration>, Option<Duration>) {
        let model = self.model.borrow();
        let logs =
            || model.regions.iter().filter(|it| it.is_covered).map(|it| it.log.split_at(model.in_both(it)));
        (
            logs().filter_map(|it| it.0.last()).max().copied(),
            logs().filter_map(|it| it.1.first()).min().copied(),
        )
    }

    async fn check_claims(&self) {
        loop {
            sleep(HEARTBEAT).await;
            let (newest, lacking) = self.common_writes();
            let (sent, status) = (sim_os::now(), self.status().await);
            check!(status["state"] != "sync_recover" || status["partial"] == true, "{status}");
            if status["partial"] == true {
                check!(status["acid_consistent"] == false, "{status}");
            } else if status["state"] == "async" {
                // A transaction can span any Regions, so only the data of one moment is consistent.
                let is_one_moment = lacking.is_none() || newest < lacking;
                check!(is_one_moment, "DR has a write at {newest:?}, but not that at {lacking:?}: {status}");
                report::checked("claims about a frozen DR", 1);
            } else if status["state"] == "sync" || status["state"] == "async_wait" {
                let exposed = self.common_writes().1.filter(|acknowledged| *acknowledged < sent);
                check!(exposed.is_none(), "one site lacks the write at {exposed:?}: {status}");
                report::checked("claims of DR Auto-Sync", 1);
            }
        }
    }
}
