//! Moves the Regions of affinity groups to the stores of their group. A group without stores gets those of
//! its first healthy Region, and so does a group whose stores are lost or no longer satisfy the placement
//! rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::checker;
use crate::cluster::{Availability, Cluster, may_give_leader, may_lead, may_take};
use crate::effect::Effect;
use crate::explain::Subject;
use crate::index::{Slot, flag};
use crate::model::{Peer, PeerId, PeerRole, RegionView, StoreId, Time};
use crate::operator::build;
use crate::operator::{Cause, OperatorController, OperatorKind, OperatorPlan, Step, outcome};
use crate::placement::Reported;
use crate::refusal::Refusal;
use crate::rules::{AffinityGroup, RegionLabels};

/// Regions that one run looks at, of all groups together.
const REGIONS_PER_RUN: usize = 2_048;
/// Pause after a pass over all groups, in ms.
const IDLE_MS: u64 = 5_000;

/// The position in a pass over the Regions of all groups.
#[derive(Debug, Default)]
pub(super) struct GatherGroups {
    /// The ID of the last group that is done.
    last: Option<String>,
    group: GroupPass,
    /// How many groups have their leaders on each store. Counted when the pass chooses the first stores.
    leading: Option<BTreeMap<StoreId, usize>>,
    run_at: Time,
}

/// What the pass has found in the present group.
#[derive(Debug, Default)]
struct GroupPass {
    /// Index of the key range, and the key in it at which the pass continues. None: at its start.
    nth: usize,
    next_key: Option<Bytes>,
    /// Some Region is on the stores of the group, or can be there, or still changes.
    fits: bool,
    /// The first healthy Region whose stores can have the whole group.
    example: Option<RegionView>,
}

impl GatherGroups {
    /// Starts the next pass at once, because the cluster has changed.
    pub fn run_at_once(&mut self) {
        self.run_at = Time(0);
    }

    /// True in the middle of a pass over all groups.
    pub fn is_under_way(&self) -> bool {
        self.last.is_some() || self.group.nth > 0 || self.group.next_key.is_some()
    }

    /// Looks at the next Regions, and starts moves within the limits.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        if !control.cluster.uses_groups() {
            *self = GatherGroups::default();
            return;
        }
        if now < self.run_at {
            return;
        }
        let labels = Arc::clone(&control.cluster.labels);
        let mut looked_at = 0;
        while looked_at < REGIONS_PER_RUN {
            let rule = labels.next_group_rule(self.last.as_deref());
            let Some((rule, group)) = rule.and_then(|rule| Some((rule, rule.affinity.as_deref()?))) else {
                *self = GatherGroups { run_at: now.after_ms(IDLE_MS), ..GatherGroups::default() };
                return;
            };
            let Some(range) = rule.range(self.group.nth) else {
                self.choose_stores(control, &labels, group, now);
                self.last = Some(group.id.clone());
                self.group = GroupPass::default();
                looked_at += 1;
                continue;
            };
            let key = self.group.next_key.as_ref().unwrap_or(&range.start_key);
            let (slots, next) = control.cluster.index.page_from(key);
            let is_inside = |key: &Bytes| range.end_key.is_empty() || *key < range.end_key;
            looked_at += 1;
            for slot in slots {
                // Most groups are much smaller than a page.
                if !is_inside(&control.cluster.index.start_key(slot)) {
                    break;
                }
                looked_at += 1;
                if self.group.examine(control, group, slot, now).is_err() {
                    // The next run continues with this page.
                    return;
                }
            }
            self.group.next_key = next.filter(is_inside);
            self.group.nth += usize::from(self.group.next_key.is_none());
        }
    }

    /// Chooses the stores of a group if it needs others.
    fn choose_stores(
        &mut self,
        control: &mut OperatorController,
        labels: &RegionLabels,
        group: &AffinityGroup,
        now: Time,
    ) {
        let needs_others = match control.cluster.availability(&group.stores) {
            Availability::Available => !self.group.fits,
            Availability::Degraded => false,
            Availability::Expired => true,
        };
        let Some(example) = self.group.example.take().filter(|_| needs_others) else { return };
        let leading = self.leading.get_or_insert_with(|| count_leading(labels));
        let cluster = &control.cluster;
        let stores = voters_of(&example);
        let can_lead = |store: &&StoreId| {
            let peer = example.meta.peer_on(**store).filter(|peer| !peer.is_witness);
            cluster.availability(&[**store]) == Availability::Available
                && peer.is_some_and(|peer| cluster.leader_fits(&example, peer.id, now))
        };
        // The Regions of new tables are often on the same stores. Their leaders would all be on one of them.
        let load = |store: &&StoreId| {
            let groups = leading.get(*store).copied().unwrap_or_default();
            (groups, **store != example.leader.store, **store)
        };
        let Some(leader) = stores.iter().filter(can_lead).min_by_key(load).copied() else { return };
        *leading.entry(leader).or_default() += 1;
        let others = stores.iter().copied().filter(|store| *store != leader);
        let new: Vec<StoreId> = [leader].into_iter().chain(others).collect();
        if new != group.stores {
            control.send(Effect::AffinityStores { group: group.id.clone(), old: group.stores.clone(), new });
        }
    }
}

impl GroupPass {
    /// Moves a Region to the stores of its group if it is not there. The error says that no operator can
    /// start now: `Halted`, `OperatorLimit` or `IdsLacking`.
    fn examine(
        &mut self,
        control: &mut OperatorController,
        group: &AffinityGroup,
        slot: Slot,
        now: Time,
    ) -> Result<(), Refusal> {
        let cluster = &control.cluster;
        let (counters, range) = (cluster.index.counters(slot), cluster.index.range(slot));
        if cluster.affinity_group(&range).is_none_or(|own| own.id != group.id) {
            return Ok(());
        }
        let is_changing = counters.has(flag::OPERATOR);
        let is_unhealthy = counters.has(flag::UNHEALTHY_PEERS) || cluster.unhealthy.contains(counters.id());
        self.fits |= is_changing || !is_unhealthy && cluster.is_gathered(slot, &group.stores);
        if is_changing || is_unhealthy {
            return Ok(());
        }
        let availability = cluster.availability(&group.stores);
        // No Region may follow an example that would bring its voters closer together.
        let needs_example = self.example.as_ref().is_none_or(|known| shares_zone(cluster, known))
            && (!self.fits || availability == Availability::Expired);
        let moves = availability == Availability::Available && !cluster.is_gathered(slot, &group.stores);
        if !needs_example && !moves {
            return Ok(());
        }
        let view = cluster.index.view(slot);
        if checker::next_fix(&view, cluster, now).is_some() {
            // The repair comes first.
            return Ok(());
        }
        if needs_example
            && has_available_stores(cluster, &view)
            && (self.example.is_none() || !shares_zone(cluster, &view))
        {
            self.example = Some(view.clone());
        }
        if !moves {
            return Ok(());
        }
        match gather(control, now, slot, &view, &group.stores) {
            Ok(()) => self.fits = true,
            Err(refusal) => {
                self.fits |= !matches!(refusal, Refusal::BreaksRules { .. });
                if matches!(
                    refusal,
                    Refusal::Halted | Refusal::OperatorLimit { .. } | Refusal::IdsLacking { .. }
                ) {
                    return Err(refusal);
                }
                control.notes.refused(Subject::Region(view.meta.id), refusal, now);
            }
        }
        Ok(())
    }
}

fn shares_zone(cluster: &Cluster, region: &RegionView) -> bool {
    let voters = || region.meta.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
    voters().any(|one| voters().any(|other| one.id < other.id && cluster.share_zone(one.store, other.store)))
}

/// Starts an operator that moves the voters of a Region to exactly these stores, and its leader to the first
/// one. Learners stay where they are. The placement rules must be satisfied afterwards.
fn gather(
    control: &mut OperatorController,
    now: Time,
    slot: Slot,
    view: &RegionView,
    stores: &[StoreId],
) -> Result<(), Refusal> {
    control.may_start(OperatorKind::Affinity)?;
    let cluster = &control.cluster;
    let region = view.meta.id;
    cluster.labels.check_balance(region, &cluster.index.range(slot))?;
    let voter = |store: &StoreId| match view.meta.peer_on(*store) {
        Some(present) => build::as_voter(*present),
        None => Peer::voter(PeerId(0), *store),
    };
    let mut peers: Vec<Peer> = stores.iter().map(voter).collect();
    let leader = *peers.first().ok_or(Refusal::NoLeaderTarget(region))?;
    if leader.is_witness {
        return Err(Refusal::NotVoter(leader.id));
    }
    let is_apart = |peer: &&Peer| peer.role == PeerRole::Learner && !stores.contains(&peer.store);
    peers.extend(view.meta.peers.iter().filter(is_apart));
    let steps = build::rearrange(view, &peers, Some(leader));
    if steps.is_empty() {
        return Ok(());
    }
    let (placed, led_by) = outcome(view, &steps);
    let reported = Reported { leader: led_by, ..view.into() };
    if !cluster.fit_peers(&placed, &reported, &[], now).is_satisfied() {
        let what = "not satisfy its placement rules on the stores of its affinity group";
        return Err(Refusal::BreaksRules { region, what });
    }
    let weight = cluster.weight_kib(slot);
    let known = |store: StoreId| cluster.stores.get(store).ok_or(Refusal::UnknownStore(store));
    for step in &steps {
        match step {
            Step::AddLearner(new) => {
                may_take(cluster, known(new.store)?, weight, now)?;
            }
            Step::TransferLeader { from, to } => {
                may_give_leader(cluster, known(*from)?)?;
                may_lead(cluster, known(to.store)?, now)?;
            }
            _ => {}
        }
    }
    control.start(now, slot, view, OperatorPlan::new(Cause::AffinityMoveRegion, steps))?;
    Ok(())
}

/// The stores of the voters, with the store of the leader first.
fn voters_of(view: &RegionView) -> Vec<StoreId> {
    let voters = view.meta.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
    let mut stores: Vec<StoreId> = voters.map(|peer| peer.store).collect();
    stores.sort_unstable_by_key(|store| (*store != view.leader.store, *store));
    stores
}

/// True if the stores of the Region can have a whole group.
fn has_available_stores(cluster: &Cluster, view: &RegionView) -> bool {
    cluster.availability(&voters_of(view)) == Availability::Available
}

/// The number of groups that have their leaders on each store.
fn count_leading(labels: &RegionLabels) -> BTreeMap<StoreId, usize> {
    let leaders = labels.groups().filter_map(|group| group.stores.first());
    let mut leading: BTreeMap<StoreId, usize> = BTreeMap::new();
    for store in leaders {
        *leading.entry(*store).or_default() += 1;
    }
    leading
}
