//! A switch from three members of tikv/pd, in place and with `--adopt`, and the switch back.
//!
//! At any step, a process may stop or start, with either program. Any response may be lost, or grow stale
//! while the world goes on, and the leader may run into its timeouts. The operator may run each documented
//! command at any time and repeatedly, and may interrupt the switch back between stopping the group and
//! delivering its records.
//!
//! The model assumes:
//!
//! - Raft works in both groups. The old logs are therefore prefixes of one history, and the new group is one
//!   record with one leader, on the machine that began the switch. A failover is a restart of that leader.
//! - Disks keep what was written, and nobody copies a directory or removes a seal. The guard is left out,
//!   because the operator may remove it.
//! - tikv/pd gives out timestamps exactly while its etcd has a quorum and no fence. It cannot start on sealed
//!   or frozen files, and its members do not change.
//! - There is one switch. Its first steps (fence, copy, join) and `pd-ctl` are described here, not run.
//! - One round at a time is interrupted by other events, which include whole rounds of the other duties. A
//!   request takes effect before its round ends, or never. Only one request to freeze may arrive at any time.
//! - Of the responses to one question, none, one or all are lost. Clients write one key to each group.
//!
//! Only `--adopt` freezes the old etcd, with an alarm. An alarm has no conditions and prevents every write, so
//! it cannot change together with the fence. That leaves three gaps, which the model covers:
//!
//! - The switch back lifts the alarm before it can remove the fence. If it is interrupted in between, the old
//!   etcd accepts writes, which the new group never gets and the repeated command overwrites. No other write is
//!   lost, and no timestamp is repeated unless the operator has declared the new group lost. Such writes build
//!   on outdated values, and the command tells the operator to restart the programs that make them.
//! - A request to freeze can arrive after the switch back, and stops tikv/pd's timestamps. Its sender undoes
//!   it. If the sender is gone or has timed out by then, `adopt --abandon` does, and nothing is lost.
//! - Frozen members cannot start again. So if most of them stop before the keys have been imported or the alarm
//!   has been lifted, and the new group has stopped for good, only `--take-over` is left. It keeps all keys, but
//!   before the import it loses what the new group has changed in PD's own records. That takes two faults, and
//!   the alternative, to reject the switch back during the import, would trap a cluster whose import fails.
//!
//! [`World::may_split`] and [`World::may_lose_keys`] say when the operator has waived a promise.

use std::time::Duration;

use pd_decisions::switch::{
    Action, Duty, FROZEN_SILENCE_MAX, FileAction, Log, OldEtcd, OldMember, Owner, Question, Records,
    SILENCE_MAX, Seen, Stage, Switch, Timestamps,
};
use stateright::{Model, Property};

use crate::check;

const MEMBERS: [usize; 3] = [0, 1, 2];
const FENCE: i64 = 2;
const SERVING_DUTIES: [Duty; 3] = [Duty::MoveKeys, Duty::Watch, Duty::NoteStops];

/// A set of old members, with one bit for each.
type Set = u8;
const ALL: Set = 0b111;
/// Which responses to one question may be lost. The first member is the leader itself, or like the others.
const LOSSES: [Set; 4] = [0, 0b010, 0b100, ALL];

fn has(set: Set, member: usize) -> bool {
    set & (1 << member) != 0
}

fn set_of(members: impl Iterator<Item = usize>) -> Set {
    members.map(|member| 1 << member).sum()
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    is_in_place: bool,
    machines: [Machine; 3],
    /// The replicated state of the new group, once it has copied PD's records.
    group: Option<Group>,
    /// Set while the process that began the switch runs.
    leader: Option<Leader>,
    acknowledged: Keys,
    waivers: Waivers,
    has_frozen_late: bool,
    has_illegal_transition: bool,
    /// The last report lets the operator accept a loss. The search ignores this and always allows it.
    allows_loss: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Machine {
    runs: Option<Program>,
    files: Files,
    is_sealed: bool,
    /// What its member of the new group has applied, once that has joined.
    knows: Option<Owner>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Program {
    TikvPd,
    PdRs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Files {
    revision: u8,
    state: EtcdState,
    keys: Keys,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum EtcdState {
    Allowed,
    Fenced,
    Frozen,
    /// A hand-back in place has written the files, and tikv/pd has not served on them yet.
    Rewritten,
    /// The fence and the permit are gone.
    Returned,
    /// The same, but a request to freeze has arrived afterwards.
    FrozenLate,
}

impl Files {
    fn is_frozen(self) -> bool {
        matches!(self.state, EtcdState::Frozen | EtcdState::FrozenLate)
    }
}

/// Whether a copy has the key that was written to the old etcd during the switch, and the one that was
/// written to the new group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Keys {
    old: bool,
    new: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Group {
    records: Records,
    listed: Set,
    stopped: Set,
    keys: Keys,
    /// The hand-back is one that makes each member write its files.
    rewrites_files: bool,
    found_fence_gone: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Leader {
    serves: bool,
    accepts_loss: bool,
    round: Option<Round>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Round {
    duty: Duty,
    stage: Stage,
    listed: Set,
    stopped: Set,
    replaced: Set,
    seen: Seen,
    /// The keys that [`Question::Last`] has read.
    keys: Option<Keys>,
    /// What the leader has decided, but not done yet.
    actions: Option<Vec<Action>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Waivers {
    /// `adopt --accept-loss` has declared old members lost.
    old_members_lost: bool,
    /// `adopt --abandon --accept-loss` has declared the new group lost.
    new_group_lost: bool,
    /// It did so while that group ran, or after the group had given up a frozen etcd that was only silent.
    new_group_unaware: bool,
    /// A switch back to a frozen etcd was interrupted after it had lifted the alarm. That etcd then accepts
    /// writes, and its members can start again.
    has_thawed: bool,
    /// A client has written to it since.
    has_written_after_thaw: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Start(usize, Program),
    Stop(usize),
    /// Starts or stops the member with `--adopt`.
    ToggleAdopter,
    Fence,
    Copy,
    Join(usize),
    /// A replaced member applies its group's log, and looks after its old files.
    Tend(usize),
    LookForHandBack(usize),
    WriteOld,
    WriteNew,
    /// Begins a round, which the next event continues. The set has the members whose responses are lost.
    Begin(Duty, Set),
    Continue(Set),
    WholeRound(Duty, Set),
    AcceptLoss,
    Forget(usize),
    /// One step of `adopt --abandon`.
    Abandon,
    AbandonAcceptingLoss,
    /// Either form of `adopt --abandon` is interrupted after it has lifted the alarm, so the fence still
    /// stands.
    Thaw,
    /// A request to freeze arrives during or after the switch back, and its sender never learns of that.
    LateFreeze,
    /// One step of a hand-back to a new tikv/pd, on the old machines.
    HandBackToNew,
}

impl World {
    fn new(is_in_place: bool) -> Self {
        let files = Files { revision: 1, state: EtcdState::Allowed, keys: Keys::default() };
        Self {
            is_in_place,
            machines: [Machine { runs: Some(Program::TikvPd), files, is_sealed: false, knows: None }; 3],
            group: None,
            leader: None,
            acknowledged: Keys::default(),
            waivers: Waivers::default(),
            has_frozen_late: false,
            has_illegal_transition: false,
            allows_loss: false,
        }
    }

    /// Whether both groups may give out timestamps. The operator must have declared the new group lost, and
    /// that group must have been unable to notice, or must have been told in turn that the old one is lost.
    fn may_split(&self) -> bool {
        let Waivers { old_members_lost, new_group_lost, new_group_unaware, has_thawed, .. } = self.waivers;
        new_group_lost && (new_group_unaware || has_thawed || old_members_lost)
    }

    /// Whether the old etcd may have writes that the new group never gets. In place, the seals prevent that even
    /// if the groups split.
    fn may_lose_keys(&self) -> bool {
        self.waivers.old_members_lost
            || self.waivers.has_written_after_thaw
            || !self.is_in_place && self.may_split()
    }

    /// Machines that play the same part are interchangeable, unless a round refers to them.
    fn sort_machines(&mut self) {
        if self.leader.as_ref().is_some_and(|leader| leader.round.is_some()) {
            return;
        }
        let (listed, stopped) = self.group.map_or((0, 0), |group| (group.listed, group.stopped));
        let mut order = MEMBERS;
        order[usize::from(self.is_in_place)..].sort_by_key(|at| {
            let Machine { runs, files, is_sealed, knows } = self.machines[*at];
            (runs, files, is_sealed, knows.map(|it| it as u8), has(listed, *at), has(stopped, *at))
        });
        self.machines = order.map(|at| self.machines[at]);
        if let Some(group) = &mut self.group {
            let sorted = |set| set_of(MEMBERS.into_iter().filter(|at| has(set, order[*at])));
            (group.listed, group.stopped) = (sorted(listed), sorted(stopped));
        }
    }

    fn stage(&self) -> Option<Stage> {
        self.group.map(|group| Stage::of(group.records))
    }

    fn owner(&self) -> Option<Owner> {
        self.stage().map(|stage| match stage {
            Stage::Replacing | Stage::Adopted => Owner::OldEtcd,
            Stage::Sealed | Stage::Frozen | Stage::Stopped | Stage::Finished => Owner::ThisGroup,
            Stage::HandedBack { .. } => Owner::HandedBack,
        })
    }

    fn those(&self, is_wanted: impl Fn(&Machine) -> bool) -> Set {
        set_of(MEMBERS.into_iter().filter(|member| is_wanted(&self.machines[*member])))
    }

    /// The state of the old etcd, if it has a quorum.
    fn etcd(&self) -> Option<Files> {
        let running = || self.machines.iter().filter(|machine| machine.runs == Some(Program::TikvPd));
        running().map(|it| it.files).max_by_key(|files| files.revision).filter(|_| running().count() >= 2)
    }

    fn etcd_is(&self, states: &[EtcdState]) -> bool {
        self.etcd().is_some_and(|etcd| states.contains(&etcd.state))
    }

    fn old_gives_timestamps(&self) -> bool {
        self.etcd_is(&[EtcdState::Allowed, EtcdState::Returned])
    }

    fn old_accepts_writes(&self) -> bool {
        self.etcd().is_some_and(|etcd| !etcd.is_frozen())
    }

    fn new_gives_timestamps(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.serves) && self.owner() != Some(Owner::HandedBack)
    }

    fn new_accepts_writes(&self) -> bool {
        self.new_gives_timestamps() && self.owner() == Some(Owner::ThisGroup)
    }

    fn commit(&mut self, change: impl FnOnce(&mut Files)) -> Option<()> {
        let mut files = self.etcd()?;
        change(&mut files);
        files.revision += 1;
        for machine in self.machines.iter_mut().filter(|it| it.runs == Some(Program::TikvPd)) {
            machine.files = files;
        }
        Some(())
    }

    /// A write of the new group, which fails after a hand-back.
    fn record(&mut self, change: impl FnOnce(&mut Group)) -> Option<()> {
        let group = self.group.as_mut().filter(|group| !group.records.is_handed_back)?;
        let before = Stage::of(group.records);
        change(group);
        group.records.has_old_members = group.listed != 0;
        let after = Stage::of(group.records);
        self.has_illegal_transition |= after != before && !before.can_become(after);
        if self.is_in_place {
            self.machines[0].knows = self.owner();
        }
        Some(())
    }

    /// Returns `None` if the event is not possible now. It may then have had a part of its effect.
    fn apply(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Start(member, program) => self.start(member, program)?,
            Event::Stop(member) => {
                if self.machines[member].runs.take()? == Program::PdRs && member == 0 {
                    self.leader = None;
                }
            }
            Event::ToggleAdopter => {
                require(!self.is_in_place)?;
                self.leader = self.leader.is_none().then(Leader::default);
            }
            Event::Fence => {
                require(self.leader.is_some() && self.etcd_is(&[EtcdState::Allowed]))?;
                self.commit(|etcd| etcd.state = EtcdState::Fenced)?;
            }
            Event::Copy => self.copy()?,
            Event::Join(member) => {
                let machine = self.machines[member];
                require(machine.runs == Some(Program::PdRs) && machine.knows.is_none())?;
                require(self.new_gives_timestamps())?;
                self.machines[member].knows = self.owner();
            }
            Event::Tend(member) => self.tend(member)?,
            Event::LookForHandBack(member) => {
                let machine = self.machines[member];
                require(machine.runs == Some(Program::PdRs))?;
                let old_etcd = Some(self.read_fence(0));
                require(machine.knows?.has_missed_hand_back(self.new_gives_timestamps(), old_etcd).ok()?)?;
                self.machines[member].is_sealed = false;
            }
            Event::WriteOld => {
                require(!self.acknowledged.old && self.etcd_is(&[EtcdState::Fenced]))?;
                self.commit(|etcd| etcd.keys.old = true)?;
                self.acknowledged.old = true;
                self.waivers.has_written_after_thaw = self.waivers.has_thawed;
            }
            Event::WriteNew => {
                require(self.new_accepts_writes())?;
                self.record(|group| group.keys.new = true)?;
                self.acknowledged.new = true;
            }
            Event::Begin(duty, lost) => {
                require(self.leader.as_ref()?.round.is_none())?;
                let round = self.step(self.begin(duty)?, lost, self.longest_wait());
                self.leader.as_mut()?.round = round;
            }
            Event::Continue(lost) => {
                let round = self.leader.as_mut()?.round.take()?;
                let round = self.step(round, lost, self.longest_wait());
                self.leader.as_mut()?.round = round;
            }
            Event::WholeRound(duty, lost) => {
                let mut round = self.begin(duty);
                while let Some(unfinished) = round {
                    round = self.step(unfinished, lost, SILENCE_MAX);
                }
            }
            Event::AcceptLoss => {
                self.leader.as_mut()?.accepts_loss = true;
                self.waivers.old_members_lost = true;
            }
            Event::Forget(member) => {
                require(self.new_gives_timestamps() && self.stage() == Some(Stage::Sealed))?;
                require(self.machines[member].knows.is_none())?;
                self.record(|group| group.listed &= !(1 << member))?;
            }
            Event::Abandon => self.abandon()?,
            Event::AbandonAcceptingLoss => {
                require(self.etcd_is(&[EtcdState::Fenced, EtcdState::Frozen]))?;
                self.commit(|etcd| etcd.state = EtcdState::Returned)?;
                self.waivers.new_group_lost = true;
                self.waivers.new_group_unaware =
                    self.leader.is_some() || self.stage() == Some(Stage::Finished);
            }
            Event::Thaw => {
                require(self.etcd_is(&[EtcdState::Frozen]) && !self.waivers.has_thawed)?;
                self.commit(|etcd| etcd.state = EtcdState::Fenced)?;
                self.waivers.has_thawed = true;
            }
            Event::LateFreeze => self.freeze_late()?,
            Event::HandBackToNew => self.hand_back_to_new()?,
        }

        if self.etcd_is(&[EtcdState::Rewritten]) {
            self.commit(|etcd| etcd.state = EtcdState::Returned);
        }
        if self.owner() == Some(Owner::HandedBack)
            && let Some(leader) = &mut self.leader
        {
            *leader = Leader::default();
        }
        Some(())
    }

    fn start(&mut self, member: usize, program: Program) -> Option<()> {
        let Machine { runs, files, is_sealed, .. } = self.machines[member];
        let can_start = match program {
            Program::TikvPd => !is_sealed && !files.is_frozen(),
            Program::PdRs => self.is_in_place && (is_sealed || files.state != EtcdState::Returned),
        };
        require(runs.is_none() && can_start)?;
        self.machines[member].runs = Some(program);
        if program == Program::PdRs && member == 0 {
            self.leader = Some(Leader::default());
        }
        Some(())
    }

    fn copy(&mut self) -> Option<()> {
        require(self.leader.is_some() && self.group.is_none() && self.etcd_is(&[EtcdState::Fenced]))?;
        let records = Records {
            has_permit: self.is_in_place,
            old_etcd_has_keys: true,
            has_old_members: true,
            have_stopped: false,
            is_handed_back: false,
        };
        let keys = self.etcd()?.keys;
        self.group = Some(Group {
            records,
            listed: ALL,
            stopped: 0,
            keys,
            rewrites_files: false,
            found_fence_gone: false,
        });
        self.machines[0].knows = self.owner().filter(|_| self.is_in_place);
        Some(())
    }

    fn tend(&mut self, member: usize) -> Option<()> {
        let (group, current) = (self.group?, self.owner().filter(|_| self.leader.is_some()));
        let machine = &mut self.machines[member];
        require(machine.runs == Some(Program::PdRs))?;
        let knows = current.unwrap_or(machine.knows?);
        *machine.knows.as_mut()? = knows;
        match knows.file_action(member == 0) {
            None | Some(FileAction::Guard) => {}
            Some(FileAction::Seal) => machine.is_sealed = true,
            Some(FileAction::GiveBack) => {
                if group.rewrites_files {
                    machine.files = Files { revision: 100, state: EtcdState::Rewritten, keys: group.keys };
                }
                machine.is_sealed = false;
            }
        }
        Some(())
    }

    fn freeze_late(&mut self) -> Option<()> {
        require(!self.is_in_place && self.group.is_some() && !self.has_frozen_late)?;
        self.has_frozen_late = true;
        if self.etcd_is(&[EtcdState::Returned]) {
            return self.commit(|etcd| etcd.state = EtcdState::FrozenLate);
        }
        // Any earlier, it is like a request whose response was lost.
        require(self.etcd_is(&[EtcdState::Fenced]) && self.owner() == Some(Owner::HandedBack))?;
        self.commit(|etcd| etcd.state = EtcdState::Frozen)
    }

    fn abandon(&mut self) -> Option<()> {
        if self.etcd_is(&[EtcdState::Allowed, EtcdState::FrozenLate]) {
            return self.commit(|etcd| etcd.state = EtcdState::Returned);
        }
        let (group, is_fenced) = (self.group?, self.etcd_is(&[EtcdState::Fenced, EtcdState::Frozen]));
        if group.records.is_handed_back {
            require(is_fenced && !group.rewrites_files)?;
            return self.commit(|etcd| {
                etcd.state = EtcdState::Returned;
                etcd.keys = if group.records.old_etcd_has_keys { etcd.keys } else { group.keys };
            });
        }

        let rewrites_files = self.is_in_place && !group.records.old_etcd_has_keys;
        let replaced = self.those(|machine| machine.knows.is_some());
        let responding = self.those(|machine| machine.runs == Some(Program::PdRs));
        let has_files = replaced.count_ones() >= 2 && replaced & !responding == 0;
        require(self.new_gives_timestamps() && if rewrites_files { has_files } else { is_fenced })?;
        self.record(|group| (group.records.is_handed_back, group.rewrites_files) = (true, rewrites_files))
    }

    fn hand_back_to_new(&mut self) -> Option<()> {
        require(!self.is_in_place && self.etcd().is_none() && !self.waivers.new_group_lost)?;
        if self.new_accepts_writes() {
            return self.record(|group| group.records.is_handed_back = true);
        }
        require(self.stage() == Some(Stage::HandedBack { keeps_etcd: false }))?;
        self.reinstall(self.group?.keys);
        Some(())
    }

    fn reinstall(&mut self, keys: Keys) {
        let files = Files { revision: 100, state: EtcdState::Returned, keys };
        self.machines = [Machine { runs: Some(Program::TikvPd), files, is_sealed: false, knows: None }; 3];
    }
}

/// The leader's rounds, as pd-member carries them out.
impl World {
    fn begin(&self, duty: Duty) -> Option<Round> {
        let (group, stage) = (self.group?, self.stage()?);
        require(
            !group.records.is_handed_back && self.leader.as_ref()?.serves != (duty == Duty::ConfirmFence),
        )?;
        let (Group { listed, stopped, .. }, replaced) = (group, self.those(|it| it.knows.is_some()));
        Some(Round {
            duty,
            stage,
            listed,
            stopped,
            replaced,
            seen: Seen::default(),
            keys: None,
            actions: None,
        })
    }

    /// A shorter wait only makes the leader do less. In the other stages, a wait only leads to a report.
    fn longest_wait(&self) -> Duration {
        let is_frozen = matches!(self.stage(), Some(Stage::Frozen | Stage::Stopped));
        if is_frozen { FROZEN_SILENCE_MAX } else { Duration::ZERO }
    }

    /// Asks one question, or acts. Returns the round, unless it has ended.
    fn step(&mut self, mut round: Round, lost: Set, waited: Duration) -> Option<Round> {
        let listed: Vec<usize> = MEMBERS.into_iter().filter(|member| has(round.listed, *member)).collect();
        if let Some(actions) = round.actions.take() {
            actions.into_iter().try_for_each(|action| self.act(action, &round, &listed));
            return None;
        }

        let old = listed.iter().map(|member| OldMember {
            id: *member as u64,
            name: "",
            is_replaced: has(round.replaced, *member),
            was_seen_to_stop: has(round.stopped, *member),
        });
        let switch = Switch { stage: round.stage, fence: FENCE, old: old.collect() };
        let (duty, accepts_loss) = (round.duty, self.leader.as_ref()?.accepts_loss);
        let next = |seen: &Seen| switch.next(duty, &Seen { accepts_loss, ..seen.clone() }, "", waited);
        if let Err(question) = next(&round.seen) {
            self.ask(question, &mut round, lost)?;
        }
        let Ok(actions) = next(&round.seen) else { return Some(round) };

        // Only a write or the start of service can be harmful if it comes late.
        let can_be_late = actions.iter().any(|action| match action {
            Action::Abandon | Action::Import { .. } | Action::Keep(_) | Action::RecordStops(_) => true,
            other => duty == Duty::ConfirmFence && matches!(other, Action::End | Action::EndAndMoveKeys),
        });
        let round = Round { actions: Some(actions), seen: Seen::default(), replaced: 0, ..round };
        if can_be_late { Some(round) } else { self.step(round, lost, waited) }
    }

    /// Questions about single members are only asked while all members are listed.
    fn ask(&mut self, question: Question, round: &mut Round, lost: Set) -> Option<()> {
        let seen = &mut round.seen;
        match question {
            Question::OldEtcd => seen.old_etcd = Some(self.read_fence(lost)),
            Question::IsOwnFence => unreachable!("there is only one fence"),
            Question::Timestamps => {
                seen.timestamps = Some(match (lost, self.old_gives_timestamps()) {
                    (0, true) => Timestamps::Given,
                    (0, false) => Timestamps::Refused,
                    (1.., _) => Timestamps::Unknown,
                });
            }
            Question::Stops => {
                let stopped = self.those(|machine| machine.runs.is_none()) & !lost;
                seen.stops = Some(MEMBERS.map(|member| has(stopped, member)).into());
            }
            Question::Offers => seen.offers = Some(self.logs(Program::PdRs, !lost | 1)),
            Question::Applied => seen.applied = Some(self.logs(Program::TikvPd, !lost)),
            Question::Sealed => {
                let joined = self.those(|it| it.runs == Some(Program::PdRs) && it.knows.is_some());
                let asked = joined & (!lost | 1);
                for member in MEMBERS.into_iter().filter(|member| has(asked, *member)) {
                    self.machines[member].is_sealed = true;
                }
                let applied = self.logs(Program::TikvPd, !lost & !round.replaced).into_iter().flatten();
                let applied = applied.map(|log| log.revision).max().unwrap_or(0);
                seen.sealed = Some((self.logs(Program::PdRs, asked), applied));
            }
            Question::Last(Some(member)) => {
                seen.last = Some(self.logs(Program::PdRs, !lost | 1)[member]?);
                round.keys = Some(self.machines[member].files.keys);
            }
            Question::Last(None) => {
                if self.etcd()?.state == EtcdState::Fenced {
                    self.commit(|etcd| etcd.state = EtcdState::Frozen)?;
                }
                // Without the fence, the leader undoes the freeze and ends the round.
                let etcd = self.etcd().filter(|etcd| lost == 0 && etcd.state == EtcdState::Frozen)?;
                seen.last = Some(log_of(0, etcd));
                round.keys = Some(etcd.keys);
            }
        }
        Some(())
    }

    fn read_fence(&self, lost: Set) -> OldEtcd {
        match self.etcd().filter(|_| lost == 0).map(|etcd| log_of(0, etcd).fence) {
            None => OldEtcd::Silent,
            Some(0) => OldEtcd::Unfenced,
            Some(fence) => OldEtcd::Fenced(fence),
        }
    }

    fn logs(&self, program: Program, asked: Set) -> Vec<Option<Log>> {
        let responding = self.those(|machine| machine.runs == Some(program)) & asked;
        MEMBERS.map(|at| has(responding, at).then(|| log_of(at, self.machines[at].files))).into()
    }

    fn act(&mut self, action: Action, round: &Round, listed: &[usize]) -> Option<()> {
        let is_unchanged = (self.group?.listed, self.group?.stopped) == (round.listed, round.stopped);
        let members = |positions: Vec<usize>| set_of(positions.into_iter().map(|at| listed[at]));
        let leader = self.leader.as_mut()?;
        match action {
            // Moving the keys first only makes timestamps wait, so it adds no order of events.
            Action::End | Action::EndAndMoveKeys if round.duty == Duty::ConfirmFence => {
                leader.serves = true;
            }
            Action::Abandon => {
                self.record(|group| (group.records.is_handed_back, group.found_fence_gone) = (true, true))?;
            }
            Action::Import { .. } => self.record(|group| {
                group.keys = round.keys.unwrap_or(group.keys);
                group.records.old_etcd_has_keys = false;
            })?,
            Action::Keep(kept) if is_unchanged => self.record(|group| group.listed = members(kept))?,
            Action::RecordStops(stopped) if is_unchanged => self.record(|group| {
                group.stopped = members(stopped);
                group.records.have_stopped = group.stopped == group.listed;
            })?,
            Action::WithdrawConsent => leader.accepts_loss = false,
            Action::Report(trouble) => self.allows_loss = trouble.is_some_and(|it| it.allows_loss()),
            Action::End
            | Action::EndAndMoveKeys
            | Action::Keep(_)
            | Action::RecordStops(_)
            | Action::SkipIds
            | Action::FollowOldMembers
            | Action::RenewLeases
            | Action::ForgetLeases
            | Action::ResetSilence
            | Action::LiftGuard => {}
        }
        Some(())
    }
}

/// What the manual says, once no more faults occur.
impl World {
    /// Whether the cluster ends up with one group that gives out timestamps and accepts writes.
    fn can_be_healed(&self) -> bool {
        let mut world = self.clone();
        (0..6).any(|_| {
            world.follow_the_manual();
            let old = (world.old_gives_timestamps(), world.old_accepts_writes());
            let new = (world.new_gives_timestamps(), world.new_accepts_writes());
            matches!((old, new), ((true, true), (false, false)) | ((false, false), (true, true)))
        })
    }

    fn follow_the_manual(&mut self) {
        let is_returned =
            self.those(|it| matches!(it.files.state, EtcdState::Returned | EtcdState::FrozenLate)) != 0;
        if is_returned || self.owner() == Some(Owner::HandedBack) {
            self.go_back();
        } else {
            self.go_on();
        }
    }

    fn go_on(&mut self) {
        if !self.is_in_place {
            self.leader.get_or_insert_default();
        }
        for member in MEMBERS {
            let is_replaced = self.is_in_place && (member == 0 || self.group.is_some());
            self.run(member, if is_replaced { Program::PdRs } else { Program::TikvPd });
        }
        self.try_all([Event::Fence, Event::Copy, Event::WholeRound(Duty::ConfirmFence, 0)]);
        self.try_all(MEMBERS.map(Event::Join));
        self.try_all(SERVING_DUTIES.map(|duty| Event::WholeRound(duty, 0)));

        // Only members that cannot start again are given up.
        if !self.is_in_place && self.etcd().is_none() && self.allows_loss {
            self.apply(Event::AcceptLoss);
        }
        if !self.is_in_place && self.new_accepts_writes() {
            self.try_all(MEMBERS.map(Event::Stop));
        }
    }

    fn go_back(&mut self) {
        if !self.is_in_place {
            self.leader = None;
        }
        // A tikv/pd that exits on a seal tells the operator to start pd-rs there again.
        if !self.old_gives_timestamps() {
            MEMBERS.into_iter().for_each(|member| self.run(member, Program::PdRs));
            self.try_all(MEMBERS.map(Event::Tend));
        }
        MEMBERS.into_iter().for_each(|member| self.run(member, Program::TikvPd));
        self.try_all([Event::Abandon, Event::HandBackToNew]);
        // Without a quorum, only `--take-over` gets at frozen keys that the new group does not have. Its group is
        // the only one, so tikv/pd stands in for it.
        let frozen = self.machines.iter().map(|it| it.files).filter(|files| files.is_frozen()).max();
        if let Some(files) = frozen
            && self.etcd().is_none()
            && (files.state == EtcdState::FrozenLate
                || self.stage() == Some(Stage::HandedBack { keeps_etcd: true }))
        {
            self.reinstall(files.keys);
        }
        if self.is_in_place {
            self.leader = None;
            for member in MEMBERS {
                if self.machines[member].is_sealed {
                    self.run(member, Program::PdRs);
                    self.try_all([Event::LookForHandBack(member), Event::Stop(member)]);
                }
            }
        }
    }

    fn run(&mut self, member: usize, program: Program) {
        if self.machines[member].runs != Some(program) && (self.is_in_place || program == Program::TikvPd) {
            self.try_all([Event::Stop(member), Event::Start(member, program)]);
        }
    }

    fn try_all<const N: usize>(&mut self, events: [Event; N]) {
        for event in events {
            self.apply(event);
        }
    }
}

fn log_of(member: usize, files: Files) -> Log {
    let fence = if matches!(files.state, EtcdState::Fenced | EtcdState::Frozen) { FENCE } else { 0 };
    Log {
        member_id: member as u64,
        term: 1,
        index: files.revision.into(),
        revision: files.revision.into(),
        fence,
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

struct SwitchModel {
    is_in_place: bool,
}

impl Model for SwitchModel {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self.is_in_place)]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        for member in MEMBERS {
            events.extend([Event::Stop(member), Event::Start(member, Program::TikvPd)]);
            if self.is_in_place {
                events.extend([
                    Event::Start(member, Program::PdRs),
                    Event::Join(member),
                    Event::Tend(member),
                ]);
                events.extend([Event::LookForHandBack(member), Event::Forget(member)]);
            }
        }
        events.extend([Event::ToggleAdopter, Event::Fence, Event::Copy, Event::WriteOld, Event::WriteNew]);
        events.extend([Event::AcceptLoss, Event::Abandon, Event::AbandonAcceptingLoss, Event::HandBackToNew]);
        events.extend([Event::Thaw, Event::LateFreeze]);

        let Some(leader) = &world.leader else { return };
        let Some(round) = &leader.round else {
            let duties = if leader.serves { &SERVING_DUTIES[..] } else { &[Duty::ConfirmFence] };
            // A thaw waives nearly all that a stale response could break, and would enlarge the search.
            let begin = if world.waivers.has_thawed { Event::WholeRound } else { Event::Begin };
            return events.extend(duties.iter().flat_map(|duty| LOSSES.map(|lost| begin(*duty, lost))));
        };
        events.extend(LOSSES.map(Event::Continue));
        for duty in SERVING_DUTIES.into_iter().filter(|duty| leader.serves && *duty != round.duty) {
            events.extend([Event::WholeRound(duty, 0), Event::WholeRound(duty, ALL)]);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut next = world.clone();
        next.apply(event)?;
        next.allows_loss = false;
        next.sort_machines();
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always("one group gives out timestamps", |_, world| {
                !(world.old_gives_timestamps() && world.new_gives_timestamps()) || world.may_split()
            }),
            Property::<Self>::always("one group accepts writes", |_, world| {
                !(world.old_accepts_writes() && world.new_accepts_writes())
                    || world.may_lose_keys()
                    || world.waivers.has_thawed
            }),
            Property::<Self>::always("the new group has every key", |_, world| {
                let has_all = world.group.is_some_and(|group| group.keys == world.acknowledged);
                !world.new_accepts_writes() || has_all || world.may_lose_keys()
            }),
            Property::<Self>::always("tikv/pd gets every key back", |_, world| {
                let Some(Files { keys, .. }) = world.etcd().filter(|_| world.old_gives_timestamps()) else {
                    return true;
                };
                (keys.old == world.acknowledged.old || world.may_lose_keys())
                    && (keys.new == world.acknowledged.new || world.waivers.new_group_lost)
            }),
            Property::<Self>::always("all transitions are legal", |_, world| !world.has_illegal_transition),
            Property::<Self>::always("the manual leads to one serving group", |_, world| {
                // The end of a round leads to a state that is checked itself.
                world.leader.as_ref().is_some_and(|leader| leader.round.is_some()) || world.can_be_healed()
            }),
            Property::<Self>::sometimes("the switch finishes with both keys", |_, world| {
                world.stage() == Some(Stage::Finished)
                    && world.group.is_some_and(|group| group.keys == Keys { old: true, new: true })
                    && world.waivers == Waivers::default()
            }),
            Property::<Self>::sometimes("tikv/pd gets both keys back", |_, world| {
                world.old_gives_timestamps() && world.etcd().is_some_and(|it| it.keys.old && it.keys.new)
            }),
            Property::<Self>::sometimes("a key is lost with consent", |_, world| {
                world.new_accepts_writes() && world.group.is_some_and(|it| it.keys != world.acknowledged)
            }),
            Property::<Self>::sometimes("the groups split with consent", |_, world| {
                world.old_gives_timestamps() && world.new_gives_timestamps()
            }),
            Property::<Self>::sometimes("the group finds its fence gone", |_, world| {
                world.group.is_some_and(|group| group.found_fence_gone)
            }),
        ];
        if !self.is_in_place {
            properties.push(Property::<Self>::sometimes("all old members are seen to stop", |_, world| {
                world.stage() == Some(Stage::Stopped) && world.waivers == Waivers::default()
            }));
            properties
                .push(Property::<Self>::sometimes("tikv/pd is frozen after the switch back", |_, world| {
                    world.etcd_is(&[EtcdState::FrozenLate]) && world.waivers == Waivers::default()
                }));
        }
        properties
    }
}

#[test]
fn a_switch_in_place_keeps_its_promises_in_every_order_of_events() {
    check(SwitchModel { is_in_place: true });
}

#[test]
fn an_adoption_keeps_its_promises_in_every_order_of_events() {
    check(SwitchModel { is_in_place: false });
}
