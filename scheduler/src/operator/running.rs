//! A running operator: it completes steps, sends commands, and ends when a step becomes impossible.

use super::{Cause, EndReason, Gain, OperatorKind, OperatorView, Step, guard, outcome};
use crate::cluster::{Cluster, Influence, equal_leaders};
use crate::effect::{Action, Command, OperatorChange, SplitPolicy};
use crate::heat::{Places, places};
use crate::model::{OperatorId, Peer, PeerId, RegionEpoch, RegionId, RegionView, StoreId, Time};
use crate::refusal::Refusal;

/// A command without an effect is repeated after this time in ms. The time doubles with each repetition, up
/// to the second limit.
const RESEND_MS_MIN: u64 = 2_000;
const RESEND_MS_MAX: u64 = 8_000;
/// A step that waits for a peer is checked this often in ms, and also at each heartbeat of the Region.
const CHECK_AGAIN_MS: u64 = 2_000;
/// A new leader of a Region reports the other peers as pending until they have responded to it. After this
/// time in ms, its reports are reliable.
const LEADER_LEARNS_MS: u64 = 5_000;
/// A store ignores a leader transfer without telling PD. After this time in ms, in which it has received
/// three commands, the planner gives up and tries another target. If a user or client waits for the
/// operator, the limit of the step applies instead, because a busy store may carry the transfer out late.
const TRANSFER_MS: u64 = 8_000;

#[derive(Clone, Debug)]
pub(crate) struct Operator {
    pub id: OperatorId,
    pub region: RegionId,
    pub cause: Cause,
    pub steps: Vec<Step>,
    pub current: usize,
    pub created: Time,
    pub step_started: Time,
    /// Epoch of the Region when the operator was created. All later changes of `conf_ver` must come from the
    /// operator's own steps.
    pub origin: RegionEpoch,
    /// Weight of the Region when the operator was created. Each move counts with this weight.
    pub weight_kib: u64,
    /// What the balance expects from the operator.
    pub gain: Option<Gain>,
    /// The places of the Region when the operator was created.
    pub before: Places,
    size_mib: u64,
    sent: Option<Sent>,
    waits: Option<Wait>,
    leadership: Leadership,
    /// Number of keys at which the current step still had to split at the last check.
    keys_left: usize,
}

/// The leader and term of the Region.
#[derive(Clone, Copy, Debug)]
struct Leadership {
    leader: PeerId,
    term: u64,
    /// When the planner first saw them.
    since: Time,
}

impl Leadership {
    fn of(region: &RegionView, now: Time) -> Leadership {
        Leadership { leader: region.leader.id, term: region.term, since: now }
    }
}

/// The last command, and its receiver. A store drops a command when the epoch or the leader has changed.
#[derive(Clone, Copy, Debug)]
struct Sent {
    at: Time,
    wait_ms: u64,
    epoch: RegionEpoch,
    leader: StoreId,
}

/// What the current step waited for at the last check.
#[derive(Clone, Debug)]
struct Wait {
    checked: Time,
    why: Refusal,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(crate) struct OperatorProgress {
    /// Entries for the operator log, in order.
    pub changes: Vec<OperatorChange>,
    /// Command to send.
    pub command: Option<Command>,
    /// True when the operator has ended.
    pub over: bool,
}

impl Operator {
    pub fn new(
        id: OperatorId,
        cause: Cause,
        steps: Vec<Step>,
        gain: Option<Gain>,
        region: &RegionView,
        weight_kib: u64,
        now: Time,
    ) -> Self {
        Operator {
            id,
            region: region.meta.id,
            cause,
            steps,
            current: 0,
            created: now,
            step_started: now,
            origin: region.meta.epoch,
            weight_kib,
            gain,
            before: places(&region.meta.peers, region.leader.id),
            size_mib: region.size_mib(),
            sent: None,
            waits: None,
            leadership: Leadership::of(region, now),
            keys_left: usize::MAX,
        }
    }

    /// The other Region of a merge. Its operator ends together with this one.
    pub fn partner(&self) -> Option<RegionId> {
        let Some(Step::MergeRegion { source, target, .. }) = self.steps.last() else { return None };
        Some(if *source == self.region { *target } else { *source })
    }

    /// The limit that the operator counts for.
    pub fn kind(&self) -> OperatorKind {
        self.cause.kind()
    }

    pub fn view(&self) -> OperatorView {
        OperatorView {
            id: self.id,
            region: self.region,
            kind: self.kind(),
            cause: self.cause,
            epoch: self.origin,
            size_mib: self.size_mib,
            gain: self.gain,
            limit_ms: self.steps.iter().map(|s| self.limit_ms(s)).fold(0, u64::saturating_add),
            steps: self.steps.clone(),
            current: self.current,
            created: self.created,
            step_deadline: self.step_deadline(),
            waits_for: self.waits_for().cloned(),
        }
    }

    /// Why the planner holds back the command of the current step, if it does.
    pub fn waits_for(&self) -> Option<&Refusal> {
        self.waits.as_ref().map(|wait| &wait.why)
    }

    /// Checks the operator against the newest state of the Region. It completes steps, sends or repeats the
    /// command, and ends the operator if necessary. While a peer or store that the step needs does not work,
    /// the step waits.
    pub fn advance(&mut self, region: &RegionView, cluster: &Cluster, now: Time) -> OperatorProgress {
        let mut progress = OperatorProgress::default();
        if self.leadership.leader != region.leader.id || self.leadership.term != region.term {
            self.leadership = Leadership::of(region, now);
        }

        // An eviction has succeeded whichever peer took over.
        if self.cause.evicts()
            && let Some(Step::TransferLeader { from, to }) = self.steps.get_mut(self.current)
            && region.leader.store != *from
        {
            *to = region.leader;
        }
        while let Some(step) = self.steps.get(self.current) {
            if !step.is_done(region) {
                break;
            }
            progress.changes.push(OperatorChange::StepDone { index: self.current, step: step.clone() });
            self.current += 1;
            self.step_started = now;
            self.sent = None;
            self.waits = None;
            self.keys_left = usize::MAX;
        }
        let Some(step) = self.steps.get(self.current) else {
            progress.changes.push(OperatorChange::Finished);
            progress.over = true;
            return progress;
        };

        // A store may split at only some of the keys. The time limit of the step starts again after each
        // split.
        let left = step.keys_left(&region.meta);
        if left < self.keys_left {
            self.keys_left = left;
            self.step_started = now;
        }

        let leader_knows = now.ms_since(self.leadership.since) >= LEADER_LEARNS_MS;
        let may_go = guard::check_pending(step, region, leader_knows).and_then(|()| {
            guard::may_go(self.cause, step, &self.steps[..self.current], region, cluster, now)
        });
        let waits_for = may_go.err();
        if let Some(reason) = self.end_reason(step, region, cluster, waits_for.as_ref(), now) {
            progress.changes.push(OperatorChange::Ended(reason));
            progress.over = true;
            return progress;
        }

        self.waits = waits_for.map(|why| Wait { checked: now, why });
        if self.waits.is_none() {
            progress.command = self.command(region, cluster, now);
        }
        progress
    }

    /// When the planner must check the operator even without a heartbeat: at the next repetition or the
    /// deadline of the step.
    pub fn next_check(&self) -> Time {
        let again = match (&self.waits, self.sent) {
            (Some(wait), _) => wait.checked.after_ms(CHECK_AGAIN_MS),
            (None, Some(sent)) => sent.at.after_ms(sent.wait_ms),
            (None, None) => self.step_started,
        };
        again.min(self.step_deadline())
    }

    /// When the current step times out.
    pub fn step_deadline(&self) -> Time {
        let limit = self.steps.get(self.current).map_or(0, |s| self.limit_ms(s));
        self.step_started.after_ms(limit)
    }

    fn limit_ms(&self, step: &Step) -> u64 {
        match step {
            Step::TransferLeader { .. } if self.kind() != OperatorKind::Admin => TRANSFER_MS,
            step => step.limit_ms(self.size_mib),
        }
    }

    /// How the remaining steps will change each store, based on the newest state of the Region.
    pub fn influence(&self, region: &RegionView, cluster: &Cluster) -> Vec<(StoreId, Influence)> {
        let left = self.steps.get(self.current..).unwrap_or_default();
        let mut all = self.influence_of_steps(left, region, cluster);

        // The Region's load follows its replicas and its leader to where the last step leaves them.
        let index = &cluster.index;
        if let Some(footprint) = index.find(self.region).and_then(|slot| cluster.heat.footprint(slot, index))
        {
            let (peers, leader) = outcome(region, left);
            let shift = footprint.shift(&footprint.placed(&places(&peers, leader)));
            all.extend(
                shift.into_iter().map(|(store, load)| (store, Influence { load, ..Influence::default() })),
            );
        }
        all
    }

    /// How each of the steps changes the replicas, leaders, snapshots and merges of stores.
    fn influence_of_steps(
        &self,
        steps: &[Step],
        region: &RegionView,
        cluster: &Cluster,
    ) -> Vec<(StoreId, Influence)> {
        let kib = |peer: &Peer| cluster.peer_kib(peer, self.weight_kib);
        let weight = |peer: &Peer| i64::try_from(kib(peer)).unwrap_or(i64::MAX);
        let is_there = |peer: &Peer| region.meta.peer(peer.id).is_some();

        let mut leader = region.leader.store;
        let mut all = Vec::new();
        for step in steps {
            match step {
                Step::AddLearner(peer) | Step::SwitchWitness(peer) => {
                    let present = region.meta.peer(peer.id);
                    let snapshots = u64::from(step.receiver().is_some());
                    all.push((
                        peer.store,
                        Influence {
                            weight_kib: weight(peer) - present.map_or(0, weight),
                            count: i64::from(present.is_none()),
                            incoming: snapshots,
                            incoming_kib: snapshots * kib(peer),
                            ..Influence::default()
                        },
                    ));
                    let outgoing_kib = snapshots * kib(peer);
                    all.push((
                        leader,
                        Influence { outgoing: snapshots, outgoing_kib, ..Influence::default() },
                    ));
                }
                Step::RemovePeer(peer) if is_there(peer) => {
                    all.push((
                        peer.store,
                        Influence { weight_kib: -weight(peer), count: -1, ..Influence::default() },
                    ));
                }
                Step::TransferLeader { to, .. } if to.store != leader => {
                    all.push((leader, Influence { leaders: -1, ..Influence::default() }));
                    all.push((to.store, Influence { leaders: 1, ..Influence::default() }));
                    leader = to.store;
                }
                Step::RemovePeer(_)
                | Step::TransferLeader { .. }
                | Step::PromoteLearner(_)
                | Step::EnterJoint { .. }
                | Step::LeaveJoint { .. }
                | Step::SplitRegion { .. } => {}
                // Both Regions are on the same stores, and only one of them counts.
                Step::MergeRegion { target, .. } => {
                    let stores = region.meta.peers.iter().filter(|_| *target == self.region);
                    let merges = Influence { merges: 1, ..Influence::default() };
                    all.extend(stores.map(|peer| (peer.store, merges)));
                }
            }
        }
        all
    }

    fn end_reason(
        &self,
        step: &Step,
        region: &RegionView,
        cluster: &Cluster,
        waits_for: Option<&Refusal>,
        now: Time,
    ) -> Option<EndReason> {
        let index = self.current;
        let seen = region.meta.epoch.conf_ver.saturating_sub(self.origin.conf_ver);
        let explained =
            self.steps[..=index].iter().map(|s| s.explained_conf_changes(&region.meta)).sum::<u64>();
        if seen > explained {
            return Some(EndReason::ForeignChange { seen, explained });
        }
        let before = &self.steps[..index];
        if let Err(why) = step.check(region).and_then(|()| guard::check_stores(step, before, cluster, now)) {
            return Some(EndReason::StepImpossible { index, why });
        }
        let limit_ms = self.limit_ms(step);
        if now.ms_since(self.step_started) < limit_ms {
            return None;
        }
        Some(match step {
            Step::SplitRegion { policy: SplitPolicy::Scan | SplitPolicy::Approximate, .. } => {
                EndReason::NotSplit { limit_ms, keys: region.keys }
            }
            _ => EndReason::StepTimedOut { index, limit_ms, waits_for: waits_for.cloned() },
        })
    }

    fn command(&mut self, region: &RegionView, cluster: &Cluster, now: Time) -> Option<Command> {
        let epoch = region.meta.epoch;
        let leader = region.leader.store;
        let wait_ms = match self.sent {
            None => RESEND_MS_MIN,
            Some(s) if s.epoch != epoch || s.leader != leader => RESEND_MS_MIN,
            Some(s) if now.ms_since(s.at) >= s.wait_ms => (s.wait_ms * 2).min(RESEND_MS_MAX),
            Some(_) => return None,
        };
        self.sent = Some(Sent { at: now, wait_ms, epoch, leader });
        let action = match self.steps.get(self.current)? {
            Step::MergeRegion { source, target, .. } if *source == self.region => {
                Action::Merge(cluster.index.view(cluster.index.find(*target)?).meta)
            }
            Step::TransferLeader { to, .. } if self.cause.evicts() => {
                Action::TransferLeader { to: *to, any_of: equal_leaders(cluster, region, *to, now) }
            }
            step => step.action(region)?,
        };
        Some(Command { store: leader, region: self.region, epoch, target: region.leader, action })
    }
}
