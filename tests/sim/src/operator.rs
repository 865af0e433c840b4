//! An operator who changes the cluster through the HTTP API, one command at a time, whatever else is going
//! on.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use clap::ValueEnum;
use proto::metapb::Store;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetAllStoresRequest, ScanRegionsRequest};
use serde_json::json;
use sim_os::Crash;
use tokio::time::sleep;

use crate::chance::{millis, one_of, percent};
use crate::invariants::replicas::REPLICAS;
use crate::invariants::store_keys::any_key;
use crate::node::{Kind, Node};
use crate::world::{Phase, World};
use crate::{faults, report};

const MEMBERS_MIN: usize = 3;
/// Two more than a usual group, because the operator may add replacements first.
const MEMBERS_MAX: usize = 7;
const STORES_MAX: usize = 6;
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Command {
    AddMember,
    RemoveMember,
    ReplaceMember,
    TransferLeadership,
    Resign,
    AddStore,
    DrainStore,
    SplitRegion,
    MergeRegions,
    MoveReplica,
    MoveRegionLeader,
}

impl Command {
    pub fn needs_stores(self) -> bool {
        !matches!(
            self,
            Self::AddMember
                | Self::RemoveMember
                | Self::ReplaceMember
                | Self::TransferLeadership
                | Self::Resign
        )
    }

    /// Whether it neither adds nor removes a member or store.
    pub fn keeps_nodes(self) -> bool {
        !matches!(
            self,
            Self::AddMember | Self::RemoveMember | Self::ReplaceMember | Self::AddStore | Self::DrainStore
        )
    }
}

/// Gives commands until the calm begins, and completes the last one.
pub async fn work(world: &'static World) {
    // A group is founded only if all its first members are there.
    while !world.nodes(Kind::Member).iter().all(|node| node.status().is_some_and(|status| status.applied > 1))
    {
        sleep(LOOK_INTERVAL).await;
    }
    if world.plan.stores > 0 {
        let config = json!({
            "max-store-down-time": "10s", "split-merge-interval": "2s", "max-merge-region-keys": 6,
            "max-merge-region-size": if percent(50) { 20 } else { 0 },
        });
        insist(world, "POST /config", &config.to_string(), &[200]).await;
        insist(world, "POST /stores/limit", r#"{"rate": 6000}"#, &[200]).await;
        if world.plan.has_zones {
            let rule = r#"{"location-labels": "zone", "isolation-level": "zone"}"#;
            insist(world, "POST /config/replicate", rule, &[200]).await;
            world.has_zone_rule.store(true, Relaxed);
        }
    }
    let interval = millis(300, 3_000);
    while let Some(command) = one_of(&world.plan.commands).filter(|_| world.phase() == Phase::Faults) {
        command.give(world).await;
        world.endure(interval.mul_f64(rand::random_range(0.0..2.0))).await;
    }
}

impl Command {
    /// Does nothing if the cluster has no room for the command.
    async fn give(self, world: &'static World) -> Option<()> {
        let (members, stores) = (world.nodes(Kind::Member), world.nodes(Kind::Store));
        let member = if percent(40) { world.likely_leader() } else { world.any_member() };
        // A store that is cut off while all addresses change could never find PD again.
        let keeps_address = world.plan.stores > 0 && member.name == "pd1";
        let log = |detail: &str| report::fault(&faults::name(&self), detail);
        match self {
            Self::AddMember if members.len() < MEMBERS_MAX => add(world, world.add(Kind::Member), log).await,
            Self::RemoveMember if members.len() > MEMBERS_MIN.min(world.plan.members) && !keeps_address => {
                log(&member.name);
                remove(world, member).await?;
                // A member that misses its removal runs until somebody stops it.
                world.endure(millis(10, 5_000)).await;
                destroy(member);
            }
            Self::ReplaceMember if survives_a_loss(world) => {
                log(&member.name);
                destroy(member);
                remove(world, member).await?;
                member.host.replace_disk();
                let same = (keeps_address || percent(60))
                    .then(|| world.add_on(member.name.clone(), Kind::Member, member.host));
                add(world, same.unwrap_or_else(|| world.add(Kind::Member)), |_| {}).await;
            }
            Self::TransferLeadership | Self::Resign => {
                let path =
                    if self == Self::Resign { "resign".into() } else { format!("transfer/{}", member.name) };
                self.try_once(world, &format!("POST /leader/{path}"), "").await;
            }
            Self::AddStore if stores.len() < STORES_MAX => {
                let store = world.add(Kind::Store);
                log(&store.name);
                world.join(store);
            }
            Self::DrainStore => {
                let staying: Vec<_> =
                    stores.into_iter().filter(|store| !store.state.lock().is_leaving).collect();
                let mut known = self::stores(world).await?;
                known.retain(|known| staying.iter().any(|store| store.address() == known.address));
                let Store { id, address, .. } = one_of(&known).filter(|_| known.len() > REPLICAS)?;
                let store = staying.into_iter().find(|store| store.address() == *address)?;
                log(&store.name);
                store.state.lock().is_leaving = true;
                insist(world, &format!("DELETE /store/{id}"), "", &[200, 404, 410]).await;
            }
            Self::SplitRegion | Self::MergeRegions | Self::MoveReplica | Self::MoveRegionLeader => {
                let operator = self.operator(world).await?.to_string();
                self.try_once(world, "POST /operators", &operator).await;
            }
            Self::AddMember | Self::RemoveMember | Self::ReplaceMember | Self::AddStore => {}
        }
        Some(())
    }

    /// Sends a request, and counts the command if PD accepts it.
    async fn try_once(self, world: &World, request: &str, body: &str) {
        report::note("FAULT", format_args!("{}: {request} {body}", faults::name(&self)));
        if world.http(world.any_member(), request, body).await == Some(200) {
            report::count_fault(&faults::name(&self));
        }
    }

    /// A request for an operator on a random Region.
    async fn operator(self, world: &World) -> Option<serde_json::Value> {
        let key = any_key(world);
        let scan = ScanRegionsRequest {
            header: world.header().await,
            start_key: key.clone().into(),
            limit: 2,
            ..Default::default()
        };
        let regions =
            world.call(PdClient::new(world.likely_leader().channel.clone()).scan_regions(scan)).await.ok()?;
        let region = regions.region_metas.first()?;
        let (id, own) = (region.id, one_of(&region.peers)?.store_id);
        Some(match self {
            Self::SplitRegion => {
                json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": [hex::encode(key)]})
            }
            Self::MergeRegions => {
                let mut ids = [id, regions.region_metas.get(1)?.id];
                ids.rotate_left(rand::random_range(0..2));
                json!({"name": "merge-region", "source_region_id": ids[0], "target_region_id": ids[1]})
            }
            Self::MoveReplica => {
                let stores = stores(world).await?;
                let from = stores.iter().find(|store| store.id == own)?;
                let is_free = |store: &&Store| region.peers.iter().all(|peer| peer.store_id != store.id);
                let to =
                    one_of(stores.iter().filter(is_free).filter(|store| store.labels == from.labels))?.id;
                json!({"name": "transfer-peer", "region_id": id, "from_store_id": own, "to_store_id": to})
            }
            _ => json!({"name": "transfer-leader", "region_id": id, "to_store_id": own}),
        })
    }
}

/// Starts a member, and waits until it has joined.
async fn add(world: &'static World, member: &'static Node, log: impl Fn(&str)) {
    log(&member.name);
    world.join(member);
    while member.status().is_none_or(|status| status.applied == 0) {
        sleep(LOOK_INTERVAL).await;
    }
}

async fn remove(world: &World, member: &Node) -> Option<()> {
    let id = member.status()?.id;
    member.state.lock().is_leaving = true;
    insist(world, &format!("DELETE /members/id/{id}"), "", &[200, 404]).await;
    Some(())
}

fn destroy(member: &Node) {
    member.state.lock().is_gone = true;
    member.host.crash(Crash::PowerCut);
}

/// Whether all members agree that there are at least three voters, so that one of them may be lost for good.
fn survives_a_loss(world: &World) -> bool {
    let known: Vec<_> =
        world.nodes(Kind::Member).iter().map(|node| node.status().map(|own| own.conf_state)).collect();
    let voters = |at: usize| {
        known[at].as_ref().map(|known| known.voters.iter().collect::<std::collections::BTreeSet<_>>())
    };
    (0..known.len()).all(|at| voters(at) == voters(0))
        && voters(0).is_some_and(|voters| voters.len() >= MEMBERS_MIN)
}

/// Repeats a request until it has one of these status codes.
async fn insist(world: &World, request: &str, body: &str, done: &[u16]) {
    world
        .repeat(async |node| world.http(node, request, body).await.filter(|status| done.contains(status)))
        .await;
}

/// The stores that are not tombstones.
pub async fn stores(world: &World) -> Option<Vec<Store>> {
    let request = GetAllStoresRequest { header: world.header().await, exclude_tombstone_stores: true };
    let found = world
        .call(PdClient::new(world.likely_leader().channel.clone()).get_all_stores(request))
        .await
        .ok()?;
    found.header?.error.is_none().then_some(found.stores)
}
