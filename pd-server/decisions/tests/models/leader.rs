//! Three members with every mix of priorities, wrong URLs, slow links and links to the clients. The network does
//! not change. One transfer may fail, and one leader may crash and return immediately.

use std::time::Duration;

use pd_decisions::leader::{Candidate, Choice, Group, Motive, Now, Predecessor, Probations, Step};
use stateright::{Model, Property};

const TICK: Duration = Duration::from_secs(4);
const TICKS: u32 = 25;
/// Faults end early enough for the group to come to rest.
const LAST_FAULT: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Machine {
    is_preferred: bool,
    is_cut_off: bool,
    has_wrong_url: bool,
    is_far: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    machines: [Machine; 3],
    choices: [Choice; 3],
    saved: Probations,
    leader: usize,
    tick: u32,
    has_had_fault: bool,
    transfers: u8,
    last_transfer: u32,
    left_clients: [bool; 3],
    has_returned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Event {
    Tick,
    TickWithFailedTransfer,
    Elect(usize),
}

pub struct Leaders;

impl Model for Leaders {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let world = |bits: u32| {
            let machines = [0, 4, 8].map(|shift| {
                let [is_preferred, is_cut_off, has_wrong_url, is_far] =
                    [0, 1, 2, 3].map(|bit| bits >> (shift + bit) & 1 == 1);
                Machine { is_preferred, is_cut_off, has_wrong_url, is_far }
            });
            let mut world = World {
                machines,
                choices: Default::default(),
                saved: Probations::default(),
                leader: 0,
                tick: 0,
                has_had_fault: false,
                transfers: 0,
                last_transfer: 0,
                left_clients: [false; 3],
                has_returned: false,
            };
            world.elect(0, true);
            world
        };
        (0..1 << 12).map(world).collect()
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.extend((world.tick < TICKS).then_some(Event::Tick));
        if !world.has_had_fault && world.tick <= LAST_FAULT {
            events.extend([Event::TickWithFailedTransfer, Event::Elect((world.leader + 1) % 3)]);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        world.has_had_fault |= event != Event::Tick;
        match event {
            Event::Tick => drop(world.tick(None)),
            Event::TickWithFailedTransfer => world.tick(Some("no response".into()))?,
            Event::Elect(member) => world.elect(member, false),
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "nothing but clients brings back a member that they could not reach",
                |_, it: &World| !it.has_returned,
            ),
            Property::always("leadership comes to rest", |_, it: &World| {
                it.transfers <= 6 && it.last_transfer < TICKS - 5
            }),
            Property::always(
                "in the end, clients reach the leader if they can reach anybody",
                |_, it: &World| {
                    let serves = |machine: &Machine| !machine.is_cut_off && !machine.has_wrong_url;
                    it.tick < TICKS || serves(&it.machines[it.leader]) || !it.machines.iter().any(serves)
                },
            ),
            Property::sometimes("two preferred members are cut off", |_, it: &World| {
                (0..3).filter(|member| it.left_clients[*member] && it.machines[*member].is_preferred).count()
                    == 2
            }),
        ]
    }
}

impl World {
    fn now(&self) -> Now {
        Now { steady: TICK * self.tick, wall_ms: TICK.as_secs() * 1_000 * u64::from(self.tick) }
    }

    fn elect(&mut self, member: usize, has_transferred: bool) {
        let (former, now) = (Predecessor { id: self.leader as u64, has_transferred }, self.now());
        self.choices[member].handle_election(member as u64, Some(former), self.saved.clone(), now);
        self.leader = member;
    }

    /// Returns `None` if the leader has begun no transfer.
    fn tick(&mut self, failure: Option<String>) -> Option<()> {
        self.tick += 1;
        let (now, mut has_measured) = (self.now(), false);
        let transfer = loop {
            let group = self.observe(has_measured);
            match self.choices[self.leader].next(&group, now) {
                Step::Wait => return None,
                Step::Measure => has_measured = true,
                Step::Save(probations) => {
                    self.saved = probations.clone();
                    self.choices[self.leader].handle_saved(probations);
                }
                Step::Transfer(transfer) => break transfer,
            }
        };

        let is_taken = failure.is_none();
        self.choices[self.leader].handle_transfer(transfer.motive, failure, now.steady);
        if is_taken {
            let to = usize::try_from(transfer.to).ok()?;
            self.has_returned |= self.left_clients[to] && transfer.motive <= Motive::SlowLink;
            self.left_clients[self.leader] |= transfer.motive == Motive::CutOff;
            (self.transfers, self.last_transfer) = (self.transfers + 1, self.tick);
            self.elect(to, true);
        }
        Some(())
    }

    /// One host always reaches the leader, and three reach only the members that are not cut off.
    fn observe(&self, has_measured: bool) -> Group {
        let is_cut_off = self.machines[self.leader].is_cut_off;
        let candidate = |member: usize| {
            let machine = self.machines[member];
            let round_trip = Duration::from_millis(if machine.is_far { 800 } else { 10 });
            Candidate {
                id: member as u64,
                priority: machine.is_preferred.into(),
                votes: true,
                is_heard: true,
                is_unfit: false,
                is_ready: true,
                has_wrong_url: machine.has_wrong_url,
                gained_hosts: if is_cut_off && !machine.is_cut_off { 3 } else { 0 },
                round_trip: (has_measured || member == self.leader).then_some(round_trip),
            }
        };
        Group {
            leader: candidate(self.leader),
            others: (0..3).filter(|member| *member != self.leader).map(candidate).collect(),
            served_hosts: if is_cut_off { 1 } else { 4 },
        }
    }
}

#[test]
fn leadership_comes_to_rest_where_clients_reach_it() {
    crate::check(Leaders);
}
