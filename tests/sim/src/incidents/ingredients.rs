//! The faults and the ordinary mistakes of which incidents consist.

use std::ops::Range;

use clap::ValueEnum;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{SetGlobalGcBarrierRequest, UpdateServiceGcSafePointRequest};
use serde_json::json;

use super::machines::{Defect, Machine, Power, timestamp_hours_ago};
use super::scene::{Layout, Mistake, Scene, ZONES, key};
use crate::chance::{one_of, percent};
use crate::site_stores::SITES;
use crate::{faults, report};

/// The numbers of the Regions whose rule allows only one store, in `RuleWithTooFewStores`.
const ON_SSD: Range<u64> = 2..5;
const SSD_RULE: &str = "orders/fast";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Ingredient {
    // Stores fail.
    StoreStops,
    TwoStoresStop,
    ZoneStops,
    DrStops,
    StoreIsLost,
    StoreLosesDisk,
    DiskIsNotMounted,
    StoresSwapAddresses,
    StoreHasDefect,
    DisksFill,
    RegionsElectNoLeader,
    // Members fail.
    LeaderRestarts,
    MemberStops,
    TwoMembersStop,
    MemberIsLost,
    TwoMembersAreLost,
    MemberLosesDisk,
    TwoMembersLoseDisks,
    GroupIsLost,
    MemberDiskFills,
    ClockJumps,
    // People work.
    Drain,
    DrainOfDeadStore,
    ScaleOut,
    HeldStop,
    // People err.
    DrainedStoreStopsEarly,
    WrongLocationLabel,
    StoreWithWrongLabels,
    StoreOfOldVersion,
    StoreOfNewVersion,
    NewerClient,
    SettingWithoutEffect,
    TooManyReplicas,
    TooFewReplicas,
    StoreAtTakenAddress,
    WrongClusterVersion,
    LongDownTime,
    RuleWithTooFewStores,
    TinyStoreLimit,
    RepairsOff,
    WrongSpaceRatio,
    AllLeadersEvicted,
    ForgottenLabelRule,
    ForgottenBarrier,
}

impl Ingredient {
    /// Up to three that can be combined.
    pub fn draw() -> Vec<Self> {
        let mut drawn: Vec<Self> = Vec::new();
        for _ in 0..rand::random_range(1..=3) {
            let fits =
                |next: &&Self| drawn.iter().all(|other| next.goes_with(*other) && other.goes_with(**next));
            drawn.extend(one_of(Self::value_variants().iter().filter(fits)).copied());
        }
        // Nothing else can be ordered afterwards.
        drawn.sort_by_key(|it| {
            matches!(
                it,
                Self::TwoMembersStop
                    | Self::TwoMembersAreLost
                    | Self::TwoMembersLoseDisks
                    | Self::GroupIsLost
            )
        });
        drawn
    }

    fn goes_with(self, other: Self) -> bool {
        let has_other_layout = self.layout().zip(other.layout()).is_some_and(|(one, other)| one != other);
        let is_about_members = |it: Self| it.members().is_some();
        let needs_plain_rules = matches!(
            other,
            Self::SettingWithoutEffect
                | Self::TooManyReplicas
                | Self::TooFewReplicas
                | Self::RuleWithTooFewStores
                | Self::GroupIsLost
        );
        !(self == other
            || has_other_layout
            || is_about_members(self) && is_about_members(other)
            || self.loses_data() && other.loses_data()
            || (self, other) == (Self::TooFewReplicas, Self::TooManyReplicas)
            || (self, other) == (Self::StoreAtTakenAddress, Self::StoresSwapAddresses)
            // PD would know nothing about those Regions, so it could not name a store to restart.
            || (self, other) == (Self::RegionsElectNoLeader, Self::GroupIsLost)
            // A store tells its version only when it starts.
            || (self, other) == (Self::StoreOfNewVersion, Self::GroupIsLost)
            || self == Self::DrStops && needs_plain_rules)
    }

    /// The model of TiKV has no unsafe recovery, so no Region may lose two replicas for good.
    const fn loses_data(self) -> bool {
        matches!(
            self,
            Self::StoreIsLost
                | Self::StoreLosesDisk
                | Self::RegionsElectNoLeader
                | Self::DrainOfDeadStore
                | Self::LongDownTime
                | Self::TooFewReplicas
        )
    }

    pub fn layout(self) -> Option<Layout> {
        match self {
            Self::DrStops => Some(Layout::TwoSites),
            Self::ZoneStops | Self::WrongLocationLabel | Self::StoreWithWrongLabels => {
                Some(Layout::ThreeZones)
            }
            _ => None,
        }
    }

    /// The size of the group that it needs.
    pub fn members(self) -> Option<usize> {
        match self {
            Self::GroupIsLost => Some(1),
            Self::MemberStops
            | Self::TwoMembersStop
            | Self::MemberIsLost
            | Self::TwoMembersAreLost
            | Self::MemberLosesDisk
            | Self::TwoMembersLoseDisks
            | Self::MemberDiskFills
            | Self::ClockJumps => Some(3),
            _ => None,
        }
    }

    /// Does less if the scene has no room for it, or if PD rejects the mistake.
    pub async fn strike(self, scene: &'static Scene) -> Option<()> {
        report::fault(&faults::name(&self), "");
        let is_sound = |it: &Machine| it.is_registered && it.power == Power::On && it.defect.is_none();
        let mut sound = scene.machines_where(is_sound);
        rand::seq::SliceRandom::shuffle(&mut sound[..], &mut rand::rng());
        let mut members = scene.group.all();
        rand::seq::SliceRandom::shuffle(&mut members[..], &mut rand::rng());
        let set_power = |machine: &Machine, power| scene.change(machine.at, |it| it.power = power);
        let first = || sound.first();

        match self {
            Self::StoreStops => set_power(first()?, Power::Off),
            Self::TwoStoresStop => sound.iter().take(2).for_each(|it| set_power(it, Power::Off)),
            Self::ZoneStops | Self::DrStops => {
                let zone = if self == Self::DrStops { SITES[1] } else { first()?.zone };
                sound.iter().filter(|it| it.zone == zone).for_each(|it| set_power(it, Power::Off));
            }
            Self::StoreIsLost => set_power(first()?, Power::Gone),
            Self::StoreLosesDisk | Self::DiskIsNotMounted => scene.change(first()?.at, |it| {
                it.unmounted = (self == Self::DiskIsNotMounted).then_some(it.id);
                it.id = 0;
                it.restart();
            }),
            Self::StoresSwapAddresses => {
                let (one, other) = (first()?, sound.get(1)?);
                for (machine, port) in [(one, other.port), (other, one.port)] {
                    scene.change(machine.at, |it| it.port = port);
                    scene.change(machine.at, Machine::restart);
                }
            }
            Self::StoreHasDefect => {
                use Defect::{CutFromPd, CutFromStores, Damaged, Disk, Flaps, Slow, WrongAddress};
                let all = [Disk(85), Disk(97), CutFromPd, CutFromStores, Flaps, Slow, Damaged, WrongAddress];
                let loses_data = scene.world.plan.ingredients.iter().any(|it| it.loses_data());
                let defect = one_of(all.into_iter().filter(|it| !(loses_data && *it == Damaged)));
                scene.change(first()?.at, |it| {
                    it.defect = defect;
                    it.starts += u32::from(matches!(defect, Some(WrongAddress)));
                });
            }
            Self::DisksFill => {
                let defect = Some(Defect::Disk(rand::random_range(82..93)));
                sound.iter().skip(1).for_each(|machine| scene.change(machine.at, |it| it.defect = defect));
            }
            Self::RegionsElectNoLeader => {
                let store = first()?;
                let mut model = scene.model.borrow_mut();
                model
                    .regions
                    .iter_mut()
                    .filter(|it| it.leader == store.id && it.has_reported_leader())
                    .take(3)
                    .for_each(|it| it.is_hung = true);
                set_power(store, Power::Gone);
            }

            Self::LeaderRestarts => scene.world.leader()?.0.kill_and_restart(),
            Self::MemberStops => scene.group.stop(members[0]),
            Self::TwoMembersStop => members[..2].iter().for_each(|it| scene.group.stop(it)),
            Self::MemberIsLost => scene.group.lose_machine(members[0]),
            Self::TwoMembersAreLost => members[..2].iter().for_each(|it| scene.group.lose_machine(it)),
            Self::MemberLosesDisk => scene.group.lose_disk(members[0]),
            Self::TwoMembersLoseDisks => members[..2].iter().for_each(|it| scene.group.lose_disk(it)),
            Self::GroupIsLost => {
                // The snapshot has none of these.
                scene.mistakes.borrow_mut().clear();
                scene.drained.borrow_mut().clear();
                scene.group.lose_all();
            }
            Self::MemberDiskFills => {
                members[0].host.fill_disk(Some(one_of([0, 20 << 20, 100 << 20])?));
                scene.group.neglected.borrow_mut().insert(members[0].name.clone());
            }
            Self::ClockJumps => {
                members[0].host.set_wall_clock_error(rand::random_range(10_000..600_000));
                scene.group.neglected.borrow_mut().insert(members[0].name.clone());
            }

            Self::Drain | Self::DrainOfDeadStore | Self::DrainedStoreStopsEarly => {
                let store = first()?;
                if self == Self::DrainOfDeadStore {
                    set_power(store, Power::Gone);
                    tokio::time::sleep(crate::chance::millis(20_000, 100_000)).await;
                }
                scene.run(&format!("store delete {}", store.id)).await.ok()?;
                if self == Self::DrainedStoreStopsEarly {
                    set_power(store, Power::Off);
                }
            }
            Self::ScaleOut => drop(scene.add_machine(first()?.zone)),
            Self::HeldStop => {
                let hold =
                    json!({"stores": first()?.id.to_string(), "for_s": 240, "by": "owner"}).to_string();
                let leader = scene.world.leader()?.0;
                scene
                    .world
                    .exchange(leader, "POST /pd/api/v2/holds", &hold)
                    .await
                    .filter(|(status, _)| *status == 200)?;
                set_power(first()?, Power::Off);
            }

            Self::WrongLocationLabel => {
                let wrong = one_of([
                    "az,host",
                    "host",
                    "zones,host",
                    "zone,hots",
                    "host,zone",
                    "zone,rack,host",
                    "''",
                ])?;
                let set = |value: &str| format!("config set location-labels {value}");
                err(scene, &set(wrong), &set("zone,host"), &["location-labels"], false).await?;
                // This moves replicas, which can then share a zone.
                if percent(70) {
                    scene.add_machine(one_of(ZONES)?);
                }
            }
            Self::StoreWithWrongLabels => {
                if percent(30) {
                    scene.run("config set strictly-match-label true").await.ok()?;
                }
                let at = scene.add_machine(one_of(ZONES)?);
                let is_mistyped = percent(50);
                scene.change(at, |it| {
                    if is_mistyped { it.labels[0].0 = "zoen".into() } else { it.labels.clear() }
                });
            }
            Self::StoreOfOldVersion => {
                let at = scene.add_machine(first()?.zone);
                scene.change(at, |it| it.version = "6.5.0");
            }
            Self::StoreOfNewVersion => scene.change(first()?.at, |it| {
                it.version = "9.1.0";
                it.restart();
            }),
            Self::NewerClient => {
                for _ in 0..20 {
                    scene.world.exchange(scene.world.leader()?.0, "GET /pd/api/v1/next-year", "").await;
                }
            }
            Self::SettingWithoutEffect => {
                let set = |value: &str| format!("config set replication-mode {value}");
                err(scene, &set("dr-auto-sync"), &set("majority"), &[], true).await?;
            }
            Self::TooManyReplicas => {
                let set = |count: usize| format!("config set max-replicas {count}");
                err(scene, &set(11), &set(scene.replicas), &["max-replicas"], true).await?;
            }
            Self::TooFewReplicas => {
                let set = |count: usize| format!("config set max-replicas {count}");
                scene.fewest_replicas.set(2);
                err(scene, &set(2), &set(scene.replicas), &["max-replicas"], true).await?;
            }
            Self::StoreAtTakenAddress => {
                let (at, port) = (scene.add_machine(first()?.zone), first()?.port);
                scene.change(at, |it| it.port = port);
            }
            Self::WrongClusterVersion => {
                let set = |version: &str| format!("config set cluster-version {version}");
                err(scene, &set("8.7.5"), &set(store::STORE_VERSION), &[], true).await?;
                scene.change(first()?.at, Machine::restart);
            }
            Self::LongDownTime => {
                let set = |time: &str| format!("config set max-store-down-time {time}");
                err(scene, &set("720h"), &set("2m"), &["(max-store-down-time)"], false).await?;
                set_power(first()?, Power::Gone);
            }
            Self::RuleWithTooFewStores => {
                scene.run(&format!("store label {} disk=ssd", first()?.id)).await.ok()?;
                let rule = json!({
                    "group_id": "orders", "id": "fast", "role": "voter", "count": scene.replicas,
                    "start_key": hex::encode(key(ON_SSD.start)), "end_key": hex::encode(key(ON_SSD.end)),
                    "label_constraints": [{"key": "disk", "op": "in", "values": ["ssd"]}],
                });
                let bundle =
                    json!({"group_id": "orders", "group_index": 1, "group_override": true, "rules": [rule]});
                scene.post("/config/placement-rule/orders", &bundle).await.then_some(())?;
                remember(scene, "config placement-rules rule-bundle delete orders", &[SSD_RULE], true);
            }
            Self::TinyStoreLimit => {
                let wrong = format!("store limit all {}", one_of(["0.01", "0.5", "2"])?);
                err(scene, &wrong, "store limit all 15", &["store limit"], false).await?;
                if percent(70) {
                    scene.run(&format!("store delete {}", first()?.id)).await.ok()?;
                }
            }
            Self::RepairsOff => {
                let (wrong, right) = one_of([
                    ("config set halt-scheduling true", "config set halt-scheduling false"),
                    ("config set replica-schedule-limit 0", "config set replica-schedule-limit 64"),
                    ("config set enable-make-up-replica false", "config set enable-make-up-replica true"),
                    (
                        "config set enable-remove-down-replica false",
                        "config set enable-remove-down-replica true",
                    ),
                    ("checker pause rule 86400", "checker resume rule"),
                ])?;
                // The advice must have the very command.
                err(scene, wrong, right, &[], true).await?;
            }
            Self::WrongSpaceRatio => {
                scene.run("config set high-space-ratio 0.07").await.ok()?;
                let set = |ratio: &str| format!("config set low-space-ratio {ratio}");
                err(scene, &set("0.08"), &set("0.8"), &["low-space-ratio"], false).await?;
                sound.iter().for_each(|machine| scene.change(machine.at, |it| it.used_percent = 30));
            }
            Self::AllLeadersEvicted => {
                for store in &sound {
                    scene.run(&format!("scheduler add evict-leader-scheduler {}", store.id)).await.ok()?;
                }
            }
            Self::ForgottenLabelRule => {
                let range = json!({"start_key": hex::encode(key(2)), "end_key": hex::encode(key(9))});
                let labels = [json!({"key": "schedule", "value": "deny"})];
                let rule =
                    json!({"id": "import", "labels": labels, "rule_type": "key-range", "data": [range]});
                scene.post("/config/region-label/rule", &rule).await.then_some(())?;
                remember(scene, "config region-label delete import", &["label rule import"], true);
            }
            Self::ForgottenBarrier => {
                let (header, ts) = (scene.world.header().await, timestamp_hours_ago(30));
                let mut pd = PdClient::new(scene.world.leader()?.0.channel.clone());
                let header = if percent(50) {
                    let request = SetGlobalGcBarrierRequest {
                        header,
                        barrier_id: "feed".into(),
                        barrier_ts: ts,
                        ttl_seconds: 86_400,
                    };
                    pd.set_global_gc_barrier(request).await.ok()?.into_inner().header
                } else {
                    let request = UpdateServiceGcSafePointRequest {
                        header,
                        service_id: "feed".into(),
                        safe_point: ts,
                        ttl: 86_400,
                    };
                    pd.update_service_gc_safe_point(request).await.ok()?.into_inner().header
                };
                header?.error.is_none().then_some(())?;
                remember(scene, "service-gc-safepoint delete feed", &["service feed"], true);
            }
        }
        Some(())
    }
}

async fn err(scene: &Scene, wrong: &str, correction: &str, names: &[&str], is_harmful: bool) -> Option<()> {
    scene.run(wrong).await.ok()?;
    remember(scene, correction, names, is_harmful);
    Some(())
}

/// Whether a mistaken rule allows only one store for the Region with this start key.
pub fn is_confined(scene: &Scene, start_key: &[u8]) -> bool {
    scene.mistakes.borrow().iter().any(|it| it.names == [SSD_RULE])
        && ON_SSD.into_iter().any(|number| key(number) == start_key)
}

fn remember(scene: &Scene, correction: &str, names: &[&str], is_harmful: bool) {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let term = scene.world.leader().map(|(_, term)| term).filter(|_| correction.contains(" resume "));
    scene.mistakes.borrow_mut().push(Mistake { names, correction: correction.to_owned(), is_harmful, term });
}
