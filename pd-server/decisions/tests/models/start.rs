//! Three machines found a group, and then suffer a limited number of disturbances in any order: crashes,
//! power cuts, lost disks, partitions, and an operator who forces, restores or replaces any member at any time.
//! Machines start again for free, with the flag if it was left in place. Between any two steps of one member,
//! all else can happen, so its observations are out of date when it acts on them.
//!
//! The model assumes that
//! - Raft is right: a connected majority elects a leader that has all acknowledged writes,
//! - each step is atomic on disk, and clocks order the recoveries,
//! - a machine keeps its URLs, and the stores can report to any leader,
//! - the operator does not recover from a group that is still provisional, and rehearses nothing at these URLs.

use pd_decisions::start::{
    Directory, Entry, Flags, Log, LogEnd, Objection, Replay, Sighting, Stage, Standing, Start, Step,
};
use stateright::{Checker, Model, Property};

const MACHINES: [usize; 3] = [0, 1, 2];

#[derive(Clone, Copy)]
struct Recoveries {
    disturbances: u8,
    has_backups: bool,
    /// Voters of the first group that are lost for good once it has served. With two, it had five.
    lost_voters: usize,
    /// Without these two, the machines know only what version 1.1 knew.
    reports_logs: bool,
    begins_provisional: bool,
}

const TODAY: Recoveries = Recoveries {
    disturbances: 3,
    has_backups: true,
    lost_voters: 0,
    reports_logs: true,
    begins_provisional: true,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    machines: [Machine; 3],
    groups: Vec<Group>,
    isolated: Option<usize>,
    disturbances: u8,
    harm: Option<Harm>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Harm {
    ServedGroupGivenUp,
    NewerStateDiscarded,
    IllegalTransition,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Machine {
    stage: Stage,
    /// The stage that returns if the operator deletes the file.
    superseded: Option<Stage>,
    group: Option<usize>,
    log: u8,
    /// The group and the log that it was taken from. A backup has the log 0.
    snapshot: Option<(usize, u8)>,
    flag_is_used: bool,
    has_flag: bool,
    process: Process,
    /// The members with a newer state that this process has been able to reach ever since it started.
    newer: [bool; 3],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Process {
    Off,
    /// It has refused to start, and its supervisor leaves it alone.
    Failed,
    Preparing(Start),
    Entering(Start),
    Running,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Group {
    /// The group and the log that it has continued.
    origin: Option<(usize, u8)>,
    is_provisional: bool,
    voters: [bool; 3],
    lost_voters: usize,
    leader: Option<Leader>,
    last_write: u8,
    has_served: bool,
    /// It has served a store after a recovery from it had begun.
    has_outlived: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Leader {
    machine: usize,
    serves: bool,
    /// It has looked around, and has yet to act.
    seen: Option<[Sighting; 3]>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    // These happen by themselves.
    Step(usize),
    Greet(usize),
    Look(usize),
    Act(usize),
    Replicate(usize),
    StoreReports(usize),
    // These need not happen.
    Boot(usize),
    Heal,
    // These are disturbances.
    Crash(usize),
    PowerCut,
    Isolate(usize),
    StartWithFlag(usize),
    RemoveFlag(usize),
    Wipe(usize),
    Restore(usize),
}

/// In the order of their usual speed.
const AUTOMATIC: [fn(usize) -> Event; 6] =
    [Event::Step, Event::Greet, Event::Act, Event::Look, Event::Replicate, Event::StoreReports];
const DISTURBANCES: [fn(usize) -> Event; 6] =
    [Event::Crash, Event::Isolate, Event::StartWithFlag, Event::RemoveFlag, Event::Wipe, Event::Restore];

const ONE_GROUP: &str = "at most one group serves wherever the members reach each other";
const SERVED_GROUP: &str = "a group that has served is never given up for one that has not";
const NEWER_STATE: &str = "no newer reachable state is discarded";

impl Model for Recoveries {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.extend(AUTOMATIC.iter().flat_map(|event| MACHINES.map(event)));
        events.extend(MACHINES.map(Event::Boot).into_iter().chain([Event::Heal]));
        if world.disturbances < self.disturbances {
            events.extend(DISTURBANCES.iter().flat_map(|event| MACHINES.map(event)).chain([Event::PowerCut]));
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut next = world.clone();
        self.apply(&mut next, event)?;
        next.disturbances += u8::from(event.is_disturbance());
        let is_same =
            next.machines == world.machines && next.groups == world.groups && next.isolated == world.isolated;
        (!is_same).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_GROUP, |model: &Self, world: &World| {
                let serving =
                    || MACHINES.into_iter().filter(|it| world.serves(*it) && world.isolated != Some(*it));
                serving().count() <= 1 || model.advance(world).is_some()
            }),
            Property::always(SERVED_GROUP, |_, world: &World| world.harm != Some(Harm::ServedGroupGivenUp)),
            Property::always(NEWER_STATE, |_, world: &World| world.harm != Some(Harm::NewerStateDiscarded)),
            Property::always("stages change only as listed", |_, world: &World| {
                world.harm != Some(Harm::IllegalTransition)
            }),
            Property::always(
                "the documented steps lead to a group of three that serves",
                |model: &Self, world| model.advance(world).is_some() || model.follow_manual(world.clone()),
            ),
            Property::sometimes("a provisional group gives way", |_, world: &World| {
                world.machines.iter().any(|it| it.superseded.is_some() && it.group > Some(0))
            }),
            Property::sometimes("a recovered group stops an old member", |_, world: &World| {
                world.machines.iter().any(|it| it.superseded.is_some() && it.group == Some(0))
            }),
        ]
    }
}

impl Event {
    fn is_disturbance(self) -> bool {
        self == Self::PowerCut || DISTURBANCES.iter().any(|event| MACHINES.map(event).contains(&self))
    }
}

impl Recoveries {
    /// The world after the next event that happens by itself. `None` if it is at rest.
    fn advance(&self, world: &World) -> Option<World> {
        AUTOMATIC.iter().flat_map(|event| MACHINES.map(event)).find_map(|event| self.next_state(world, event))
    }

    /// Applies the events, and waits until the world is at rest.
    fn settle(&self, world: &mut World, events: impl IntoIterator<Item = Event>) {
        for event in events {
            self.apply(world, event);
        }
        for _ in 0..1_000 {
            let Some(next) = self.advance(world) else { return };
            *world = next;
        }
        unreachable!("it does not come to rest: {world:?}");
    }

    /// The steps of `docs/recovery.md` and `docs/members.md`.
    fn follow_manual(&self, mut world: World) -> bool {
        let leader = |world: &World| MACHINES.into_iter().find(|it| world.serves(*it));
        self.settle(&mut world, [Event::Heal].into_iter().chain(MACHINES.map(Event::Boot)));

        if leader(&world).is_none() {
            // Continue from the newest state that is left, or else from a backup.
            let state = |it: &usize| {
                let Machine { snapshot, group, log, .. } = world.machines[*it];
                (snapshot.is_some() || log > 0, group, log)
            };
            let Some(best) = MACHINES.into_iter().max_by_key(state) else { return false };
            let (has_state, has_cluster) = (state(&best).0, world.groups.iter().any(|it| it.has_served));
            if !has_cluster {
                // A first start that has failed is repeated with empty directories.
                world = World::default();
                self.settle(&mut world, MACHINES.map(Event::Boot));
            } else {
                let machine = &mut world.machines[best];
                machine.stage = machine.superseded.take().unwrap_or(machine.stage);
                let step = if has_state { Event::StartWithFlag(best) } else { Event::Restore(best) };
                self.settle(&mut world, [Event::PowerCut, step, Event::Boot(best)]);
            }
        }

        // Replace the members that do not run in the group.
        let Some(group) = leader(&world).and_then(|it| world.machines[it].group) else { return false };
        let missing = Vec::from_iter(MACHINES.into_iter().filter(|it| !world.runs_in(*it, group)));
        self.settle(&mut world, missing.into_iter().flat_map(|it| [Event::Wipe(it), Event::Boot(it)]));
        leader(&world).is_some() && world.groups[group].voters == [true; 3]
    }

    /// Returns `None` if the event cannot happen.
    fn apply(&self, world: &mut World, event: Event) -> Option<()> {
        let before = world.machines.each_ref().map(|it| it.stage);
        match event {
            Event::Step(machine) => self.step(world, machine)?,
            Event::Greet(machine) => world.greet(machine)?,
            Event::Look(machine) => self.look_as_leader(world, machine)?,
            Event::Act(machine) => world.act(machine)?,
            Event::Replicate(machine) => world.replicate(machine)?,
            Event::StoreReports(machine) => world.store_reports(machine, self.lost_voters)?,
            Event::Boot(machine) => {
                (world.machines[machine].process == Process::Off).then(|| world.boot(machine))?;
            }
            Event::Heal => world.isolated = None,
            Event::Crash(machine) => world.machines[machine].process = Process::Off,
            Event::PowerCut => world.machines.iter_mut().for_each(|it| it.process = Process::Off),
            Event::Isolate(machine) => world.isolated = Some(machine),
            Event::StartWithFlag(machine) => {
                let is_provisional =
                    world.group_of(machine).is_some_and(|it| it.is_provisional && it.voters == [true; 3]);
                let it = Some(&mut world.machines[machine])
                    .filter(|it| it.stage != Stage::Empty && !is_provisional)?;
                // The operator deletes the mark of an earlier flag, as the log advises.
                (it.has_flag, it.flag_is_used) = (true, false);
                world.boot(machine);
            }
            Event::RemoveFlag(machine) => {
                let it = Some(&mut world.machines[machine]).filter(|it| it.has_flag)?;
                (it.has_flag, it.process) = (false, Process::Off);
            }
            Event::Wipe(machine) => world.wipe(machine),
            Event::Restore(machine) => {
                let group = world.groups.iter().rposition(|it| it.has_served && self.has_backups)?;
                world.wipe(machine);
                world.machines[machine].snapshot = Some((group, 0));
            }
        }

        let is_legal = |it: usize| before[it].may_become(world.machines[it].stage);
        if !event.is_disturbance() && !MACHINES.into_iter().all(is_legal) {
            world.harm = Some(Harm::IllegalTransition);
        }
        world.notice_losses();
        Some(())
    }

    fn step(&self, world: &mut World, machine: usize) -> Option<()> {
        match world.machines[machine].process.clone() {
            Process::Preparing(start) => self.prepare(world, machine, start),
            Process::Entering(start) => self.enter(world, machine, start)?,
            Process::Off | Process::Failed | Process::Running => return None,
        }
        Some(())
    }

    fn prepare(&self, world: &mut World, machine: usize, mut start: Start) {
        let (sightings, replay) =
            (self.sightings(world, machine, world.machines[machine].group), world.replay(machine));
        let it = &mut world.machines[machine];
        let has_own_snapshot = it.snapshot.is_some_and(|(_, log)| log > 0);
        let directory = Directory {
            stage: it.stage,
            has_own_snapshot,
            flag_is_used: it.flag_is_used,
            has_other_name: false,
        };

        let mut process: fn(Start) -> Process = Process::Preparing;
        match start.next(&directory) {
            Step::CheckName | Step::Rename => unreachable!("no member is renamed"),
            Step::Refuse(_) => process = |_| Process::Failed,
            Step::RejectFlag(_) => (it.flag_is_used, process) = (true, |_| Process::Failed),
            Step::Replay => start.handle_replay(replay),
            Step::Look { .. } => start.handle_look(&sightings),
            Step::IgnoreFlag => it.flag_is_used = true,
            Step::NoteFlag(is_set) => it.flag_is_used = is_set,
            Step::BeginToForce => {
                // It has no further use for its observations, and the world gets smaller without them.
                (it.stage, start) = (Stage::Forcing, Start::new(it.flags()));
                world.harm = world.harm.or(it.newer.contains(&true).then_some(Harm::NewerStateDiscarded));
            }
            Step::SaveState => it.snapshot = it.group.map(|group| (group, it.log)),
            Step::StartOver => (it.stage, it.group, it.log, it.flag_is_used) = (Stage::Agreed, None, 0, true),
            Step::Open => process = Process::Entering,
        }
        it.process = process(start);
    }

    fn enter(&self, world: &mut World, machine: usize, mut start: Start) -> Option<()> {
        let Machine { stage, log, snapshot, group, .. } = world.machines[machine];
        let reached =
            || MACHINES.into_iter().filter(|other| *other != machine && world.reaches(machine, *other));
        let a_group_runs = reached().any(|other| world.machines[other].process == Process::Running);
        let serving =
            reached().find(|other| world.serves(*other)).and_then(|other| world.machines[other].group);
        let founders = |is_ready: fn(&Machine) -> bool| {
            let founders = reached().map(|other| &world.machines[other]).filter(|it| it.snapshot.is_none());
            founders
                .filter(|it| matches!(it.process, Process::Entering(_) | Process::Running) && is_ready(it))
                .count()
                == 2
        };
        let have_met =
            founders(|it| it.stage == Stage::Empty || it.stage == Stage::Agreed && it.group == Some(0));
        let have_agreed = founders(|it| it.group == Some(0));
        let log = match stage {
            Stage::Member { .. } if log > 0 => Log::Written,
            Stage::Member { .. } => Log::Empty,
            _ => Log::Missing,
        };

        let it = &mut world.machines[machine];
        match start.next_entry(stage, log) {
            Entry::Refuse(_) => unreachable!("no log and no flag gets lost"),
            Entry::Agree { .. } if snapshot.is_some() => {
                it.stage = Stage::Agreed;
                start.handle_acceptance();
            }
            Entry::Agree { unless_a_group_runs: true } if a_group_runs => start.handle_running_group(),
            Entry::Agree { .. } if stage == Stage::Agreed => {
                have_agreed.then(|| start.handle_acceptance())?;
            }
            // Founders that have all lost their directories would begin another cluster.
            Entry::Agree { .. } if world.groups.iter().any(|it| it.last_write > 0) => return None,
            Entry::Agree { .. } => {
                (it.stage, it.group) = have_met.then_some((Stage::Agreed, Some(0)))?;
                world.groups = vec![Group { voters: [true; 3], ..Group::default() }];
            }
            Entry::BeginToJoin => it.stage = Stage::Joining,
            Entry::Join => {
                // The operator has removed the member whose place it takes.
                (it.stage, it.group) = (Stage::Admitted, Some(serving?));
                world.groups[serving?].voters[machine] = false;
                start.handle_acceptance();
            }
            Entry::Rejoin => (serving == group).then(|| start.handle_acceptance())?,
            Entry::Run(_) => {
                if stage != (Stage::Member { has_joined: true }) {
                    it.stage = Stage::Member { has_joined: stage == Stage::Admitted };
                }
                if let Some(origin) = it.snapshot.take() {
                    let (origin, is_provisional) = (Some(origin), self.begins_provisional);
                    let voters = MACHINES.map(|other| other == machine);
                    (it.group, it.log) = (Some(world.groups.len()), 1);
                    world.groups.push(Group {
                        origin,
                        is_provisional,
                        voters,
                        last_write: 1,
                        ..Group::default()
                    });
                }
                it.process = Process::Running;
                return Some(());
            }
        }
        it.process = Process::Entering(start);
        Some(())
    }

    /// What a machine sees when it looks for the members of the group `lost`.
    fn sightings(&self, world: &World, machine: usize, lost: Option<usize>) -> [Sighting; 3] {
        MACHINES.map(|other| {
            let it = &world.machines[other];
            match (&it.process, it.group) {
                _ if other == machine || !world.reaches(machine, other) => Sighting::Nobody,
                (Process::Preparing(_), _) if it.has_flag && (!it.flag_is_used || it.snapshot.is_some()) => {
                    Sighting::Preparing
                }
                (Process::Running, Some(group)) if it.group == lost => Sighting::Fellow {
                    votes: world.groups[group].voters[other],
                    knows_leader: world.groups[group]
                        .leader
                        .is_some_and(|it| it.serves && world.reaches(other, it.machine)),
                    log_end: Some(log_end(if self.reports_logs { it.log } else { 0 })),
                },
                (Process::Running, Some(_)) if it.log == 0 => Sighting::Starting,
                (Process::Running, Some(group)) if it.group != world.machines[machine].group => {
                    Sighting::Stranger(world.standing(group))
                }
                _ => Sighting::Nobody,
            }
        })
    }

    fn look_as_leader(&self, world: &mut World, machine: usize) -> Option<()> {
        let (group, leader) = world.led_by(machine).filter(|(_, leader)| leader.seen.is_none())?;
        let seen = self.sightings(world, machine, world.groups[group].origin.map(|(lost, _)| lost));
        if !leader.serves || world.winner(group, &seen).is_some() {
            world.groups[group].leader = Some(Leader { seen: Some(seen), ..leader });
        }
        Some(())
    }
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            stage: Stage::Empty,
            superseded: None,
            group: None,
            log: 0,
            snapshot: None,
            flag_is_used: false,
            has_flag: false,
            process: Process::Off,
            newer: [false; 3],
        }
    }
}

impl Machine {
    /// One command line serves for the whole life of a member, except for a restore.
    fn flags(&self) -> Flags {
        Flags { force: self.has_flag, join: self.snapshot.is_none(), may_found: true }
    }
}

impl World {
    fn boot(&mut self, machine: usize) {
        let Machine { snapshot, group, log, .. } = self.machines[machine];
        let provisional = self.group_of(machine).and_then(|it| it.origin.filter(|_| it.is_provisional));
        let own = snapshot.or(provisional).or(group.map(|group| (group, log)));
        let is_newer = |other: usize| {
            own.is_some_and(|(group, log)| self.runs_in(other, group) && self.machines[other].log > log)
        };

        let may_recover = self.machines[machine].has_flag || snapshot.or(provisional).is_some();
        let newer = MACHINES.map(|other| may_recover && is_newer(other));
        let it = &mut self.machines[machine];
        (it.process, it.newer) = (Process::Preparing(Start::new(it.flags())), newer);
    }

    fn wipe(&mut self, machine: usize) {
        self.machines[machine] = Machine::default();
        // Its vote still counts towards the majority, but the new directory cannot cast it.
        self.notice_losses();
    }

    fn replay(&self, machine: usize) -> Replay {
        let group = self.group_of(machine).cloned().unwrap_or_default();
        let log = self.machines[machine].log;
        Replay {
            log_end: log_end(log),
            voters: group.size(),
            votes: group.voters[machine],
            is_switching: false,
            has_cluster: log > 0 && (group.has_served || group.origin.is_some()),
        }
    }

    /// Elects this machine if its group has no leader, and lets it write to all members that it reaches.
    fn replicate(&mut self, machine: usize) -> Option<()> {
        let group = self.machines[machine].group.filter(|group| self.has_majority(machine, *group))?;
        let reached = MACHINES.map(|other| self.runs_in(other, group) && self.reaches(machine, other));
        let it = &mut self.groups[group];
        // All members behave alike, so it does not matter which one wins.
        let first = MACHINES.into_iter().find(|other| reached[*other] && it.voters[*other])?;
        let serves = it.origin.is_none() || !it.is_provisional;
        let leader = *it.leader.get_or_insert(Leader { machine: first, serves, seen: None });
        (leader.machine == machine).then_some(())?;

        // A further write matters only if it leaves somebody behind.
        let last = it.last_write;
        let is_left_behind = |(other, copy): (usize, &Machine)| {
            !reached[other]
                && (copy.group == Some(group) && copy.log == last || copy.snapshot == Some((group, last)))
        };
        let is_continued = self.groups.iter().any(|it| it.origin == Some((group, last)));
        let writes = last == 0 || is_continued || self.machines.iter().enumerate().any(is_left_behind);

        let it = &mut self.groups[group];
        it.last_write += u8::from(writes);
        for other in MACHINES.into_iter().filter(|other| reached[*other]) {
            self.machines[other].log = it.last_write;
        }
        if MACHINES.into_iter().all(|other| reached[other] || it.voters[other]) {
            it.voters = [true; 3];
        }
        Some(())
    }

    fn store_reports(&mut self, machine: usize, lost_voters: usize) -> Option<()> {
        let (group, _) = self.led_by(machine).filter(|(_, leader)| leader.serves)?;
        let has_begun =
            |it: &Machine| it.stage == Stage::Forcing && it.group == Some(group) || it.snapshot.is_some();
        let is_recovered = self.machines.iter().any(has_begun) || group + 1 < self.groups.len();

        let it = &mut self.groups[group];
        if !it.has_served && group == 0 {
            it.lost_voters = lost_voters;
        }
        (it.has_served, it.is_provisional, it.has_outlived) = (true, false, it.has_outlived || is_recovered);
        Some(())
    }

    /// A member greets the URLs of its fellows, at which another group may respond.
    fn greet(&mut self, machine: usize) -> Option<()> {
        let group = self.machines[machine].group.filter(|group| self.runs_in(machine, *group))?;
        let fellows = MACHINES
            .into_iter()
            .filter(|other| self.groups[group].voters[*other] && self.reaches(machine, *other));
        let mut others = fellows.filter_map(|other| {
            let it = &self.machines[other];
            it.group.filter(|_| it.process == Process::Running && it.log > 0)
        });
        let winner = others.find(|other| {
            let is_successor = self.groups[*other].origin.is_some_and(|(lost, _)| lost == group);
            let theirs = self.standing(*other);
            is_successor && theirs.stops_lost_members() && self.standing(group).gives_way_to(&theirs)
        })?;
        self.give_way(machine, group, winner);
        Some(())
    }

    fn act(&mut self, machine: usize) -> Option<()> {
        let (group, leader) = self.led_by(machine)?;
        if let Some(winner) = self.winner(group, &leader.seen?) {
            self.give_way(machine, group, winner);
            return Some(());
        }

        let is_alone = MACHINES.into_iter().filter(|it| self.machines[*it].group == Some(group)).count() == 1;
        if self.standing(group).is_abandoned(is_alone, self.machines[machine].has_flag) {
            self.machines[machine].process = Process::Failed;
            return Some(());
        }

        self.groups[group].leader = Some(Leader { machine, serves: true, seen: None });
        if self.groups[group].is_provisional && self.machines[machine].newer.contains(&true) {
            self.harm = Some(Harm::NewerStateDiscarded);
        }
        Some(())
    }

    /// The group to which this one must give way.
    fn winner(&self, group: usize, seen: &[Sighting]) -> Option<usize> {
        let lost = self.groups[group].origin.map(|(lost, _)| lost);
        let lost_members = lost.map_or(0, |lost| MACHINES.len() + self.groups[lost].lost_voters);
        let Objection::Continued(index) = self.standing(group).objection(lost_members, seen)? else {
            return lost;
        };
        let Sighting::Stranger(Standing { recovered_ms, .. }) = seen[index] else { return None };
        recovered_ms.try_into().ok()
    }

    fn give_way(&mut self, machine: usize, group: usize, winner: usize) {
        let (own, winner) = (&self.groups[group], &self.groups[winner]);
        if (own.has_outlived || own.has_served && own.origin.is_some()) && !winner.has_served {
            self.harm = Some(Harm::ServedGroupGivenUp);
        }
        let it = &mut self.machines[machine];
        (it.superseded, it.stage, it.process) = (Some(it.stage), Stage::Superseded, Process::Failed);
    }

    /// Ends the terms of leaders without a majority, and forgets members that are out of reach.
    fn notice_losses(&mut self) {
        for group in 0..self.groups.len() {
            let leader = self.groups[group].leader.filter(|it| self.has_majority(it.machine, group));
            self.groups[group].leader = leader;
        }
        for (machine, other) in
            MACHINES.into_iter().flat_map(|machine| MACHINES.map(|other| (machine, other)))
        {
            let is_on = !matches!(self.machines[machine].process, Process::Off | Process::Failed);
            let runs = self.machines[other].process == Process::Running;
            self.machines[machine].newer[other] &= is_on && runs && self.reaches(machine, other);
        }
    }

    fn has_majority(&self, machine: usize, group: usize) -> bool {
        let it = &self.groups[group];
        let votes =
            |other: &usize| it.voters[*other] && self.runs_in(*other, group) && self.reaches(machine, *other);
        votes(&machine) && MACHINES.iter().filter(|other| votes(other)).count() * 2 > it.size()
    }

    fn standing(&self, group: usize) -> Standing {
        let it = &self.groups[group];
        let provisional = it.origin.filter(|_| it.is_provisional).map(|(_, log)| log_end(log));
        Standing { recovered_ms: group as u64, provisional, is_rehearsal: false }
    }

    fn led_by(&self, machine: usize) -> Option<(usize, Leader)> {
        let group = self.machines[machine].group?;
        Some((group, self.groups[group].leader.filter(|it| it.machine == machine)?))
    }

    fn serves(&self, machine: usize) -> bool {
        self.led_by(machine).is_some_and(|(_, leader)| leader.serves)
    }

    fn group_of(&self, machine: usize) -> Option<&Group> {
        self.groups.get(self.machines[machine].group?)
    }

    fn runs_in(&self, machine: usize, group: usize) -> bool {
        self.machines[machine].process == Process::Running && self.machines[machine].group == Some(group)
    }

    fn reaches(&self, one: usize, other: usize) -> bool {
        one == other || self.isolated.is_none_or(|it| it != one && it != other)
    }
}

impl Group {
    fn size(&self) -> usize {
        self.voters.iter().filter(|votes| **votes).count() + self.lost_voters
    }
}

fn log_end(log: u8) -> LogEnd {
    LogEnd { term: 0, index: log.into() }
}

#[test]
fn no_order_of_starts_and_recoveries_does_harm_in_a_group_of_three() {
    crate::check(TODAY);
}

#[test]
fn no_order_of_starts_and_recoveries_does_harm_among_three_survivors_of_five() {
    crate::check(Recoveries { lost_voters: 2, ..TODAY });
}

#[test]
fn the_check_finds_what_members_of_version_1_1_get_wrong() {
    let finds = |model: Recoveries, property: &'static str| {
        let found = stateright::HasDiscoveries::AnyOf([property].into());
        let path = model.checker().finish_when(found).spawn_bfs().join().discovery(property);
        path.map(|path| println!("{property}: broken by {:?}", path.into_actions())).is_some()
    };
    let only_forced = Recoveries { has_backups: false, ..TODAY };
    assert!(finds(Recoveries { begins_provisional: false, ..only_forced }, SERVED_GROUP));
    assert!(finds(Recoveries { reports_logs: false, lost_voters: 2, ..only_forced }, NEWER_STATE));
}
