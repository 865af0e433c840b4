//! What a seed switches on. Each run has only some faults and some loads, because a bug that needs several of
//! one kind would drown in all the others.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use disk::Threshold;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::chance::{millis, one_of, percent, scale};
use crate::drills::Drill;
use crate::faults::Fault;
use crate::incidents::Ingredient;
use crate::invariants::store_keys::KEYS_PER_WRITER;
use crate::operator::Command;
use crate::report;
use crate::store_failures::StoreFailure;

#[derive(Debug)]
pub struct Plan {
    pub members: usize,
    pub stores: usize,
    /// The stores are in three zones, and each replica of a Region must be in another one.
    pub has_zones: bool,
    /// How long faults strike.
    pub length: Duration,
    pub faults: Vec<Fault>,
    /// If there are any, they take the place of faults and commands.
    pub drills: Vec<Drill>,
    /// Only the clients take part that judge availability.
    pub is_bare: bool,
    /// People put stores on hold and stop them. `faults` then strike only members, and stores have
    /// `store_failures`.
    pub has_holds: bool,
    /// The stores are those of `site_stores`.
    pub has_sites: bool,
    /// The steps of `recovery` take the place of faults.
    pub has_recovery: bool,
    pub store_failures: Vec<StoreFailure>,
    /// What happens in an incident, in this order.
    pub ingredients: Vec<Ingredient>,
    /// Members advertise the names of their hosts.
    pub has_names: bool,
    /// Each start of a member may set another `election-interval`.
    pub has_mixed_timeouts: bool,
    /// The mean time between two faults.
    pub fault_interval: Duration,
    /// Faults strike only a minority, so that the other members have to keep serving.
    pub spares_majority: bool,
    /// Whether several wall clocks may be wrong, and not just that of one member.
    pub has_many_wrong_clocks: bool,
    pub commands: Vec<Command>,
    /// How many of a hundred calls the clients cancel within milliseconds.
    pub cancelled_percent: u32,
    /// How many of its keys a client of the stores uses at a time, and for how long.
    pub hot_keys: usize,
    pub hot_range_stay: Duration,
    /// Larger values make the stores purge their logs more often.
    pub value_bytes_max: usize,
}

impl Plan {
    pub fn draw(has_stores: bool, drill: Option<Drill>) -> Self {
        let plan = Self::with_faults(has_stores);
        let mut drills: Vec<Drill> = match drill {
            Some(drill) => vec![drill],
            None if percent(15) => (0..2).filter_map(|_| one_of(Drill::value_variants()).copied()).collect(),
            None => return plan,
        };
        // Afterwards, no priority returns leadership to that member for minutes, which other drills expect.
        drills.sort_by_key(|drill| *drill == Drill::CutFromClients);
        Self {
            members: plan.members.max(3),
            faults: Vec::new(),
            commands: Vec::new(),
            has_names: true,
            has_mixed_timeouts: false,
            cancelled_percent: 0,
            // Without other clients, the bounds are tighter.
            is_bare: drill.is_some() || percent(50),
            drills,
            ..plan
        }
    }

    pub fn with_holds() -> Self {
        let mut plan = Self::with_faults(true);
        plan.faults.retain(|fault| *fault != Fault::Blackout);
        plan.faults.extend(percent(40).then_some(Fault::ClockJump));
        plan.commands.retain(|command| command.keeps_nodes());
        Self {
            stores: rand::random_range(3..=6),
            length: millis(30_000, 45_000),
            is_bare: true,
            has_holds: true,
            store_failures: StoreFailure::value_variants().iter().copied().filter(|_| percent(30)).collect(),
            // PD must be up often enough to grant holds, and can outvote only one wrong clock.
            fault_interval: millis(2_000, 10_000),
            has_many_wrong_clocks: false,
            ..plan
        }
    }

    /// PD's leader changes now and then, but mostly has the time to decide.
    pub fn with_sites() -> Self {
        Self {
            members: 3,
            length: millis(30_000, 50_000),
            faults: vec![Fault::Stop, Fault::Kill, Fault::PowerCut, Fault::Pause, Fault::Partition],
            fault_interval: millis(8_000, 80_000),
            commands: Vec::new(),
            is_bare: true,
            has_sites: true,
            has_mixed_timeouts: false,
            ..Self::with_faults(false)
        }
    }

    pub fn with_recovery() -> Self {
        Self {
            members: if percent(75) { 3 } else { 5 },
            faults: Vec::new(),
            commands: vec![Command::SplitRegion, Command::MoveReplica, Command::MoveRegionLeader],
            has_recovery: true,
            ..Self::with_faults(true)
        }
    }

    /// Draws the ingredients unless some are given. One member is enough for most, and costs a fifth.
    pub fn with_incident(given: Vec<Ingredient>) -> Self {
        let ingredients = if given.is_empty() { Ingredient::draw() } else { given };
        Self {
            members: ingredients.iter().find_map(|it| it.members()).unwrap_or(if percent(5) { 3 } else { 1 }),
            ingredients,
            has_mixed_timeouts: false,
            cancelled_percent: 0,
            ..Self::with_faults(false)
        }
    }

    fn with_faults(has_stores: bool) -> Self {
        let share = rand::random_range(15..80);
        let mut faults: Vec<_> = Fault::value_variants().iter().copied().filter(|_| percent(share)).collect();
        if percent(25) {
            // Otherwise, a restart or an election would soon end whatever is stuck.
            faults = one_of(faults).into_iter().collect();
        }
        let commands =
            Command::value_variants().iter().filter(|command| has_stores || !command.needs_stores());
        Self {
            members: if has_stores || percent(50) { 3 } else { one_of([1, 2, 4, 4, 5, 5]).unwrap_or(3) },
            stores: if has_stores { rand::random_range(3..=5) } else { 0 },
            has_zones: has_stores && percent(40),
            length: match has_stores {
                // Some things happen only once a minute, or after a leader's first 90 s.
                _ if percent(2) => millis(100_000, 200_000),
                true => millis(20_000, 40_000),
                false => millis(10_000, 30_000),
            },
            faults,
            drills: Vec::new(),
            is_bare: false,
            has_holds: false,
            has_sites: false,
            has_recovery: false,
            store_failures: Vec::new(),
            ingredients: Vec::new(),
            has_names: false,
            has_mixed_timeouts: percent(25),
            fault_interval: millis(200, 3_000),
            spares_majority: percent(35),
            has_many_wrong_clocks: percent(30),
            commands: commands
                .copied()
                .filter(|command| percent(if command.needs_stores() { 75 } else { 45 }))
                .collect(),
            cancelled_percent: if percent(60) { rand::random_range(1..30) } else { 0 },
            hot_keys: if percent(60) { rand::random_range(1..6) } else { KEYS_PER_WRITER },
            hot_range_stay: millis(500, 5_000),
            value_bytes_max: 250 << rand::random_range(0..4),
        }
    }

    /// Draws each threshold when it is first used. Most are close to the smallest value, and some keep the
    /// usual one.
    pub fn draw_thresholds(&self, seed: u64) {
        // A new log file takes three more syncs. With tiny files, that would be most of what the drill measures.
        let keeps_log_sizes = self.drills.iter().any(|drill| drill.slows_a_majority());
        let drawn = Mutex::new(BTreeMap::new());
        Threshold::choose_with(move |Threshold { name, usual, smallest }| {
            *drawn.lock().entry(name).or_insert_with(|| {
                let mut random =
                    StdRng::seed_from_u64(seed ^ u64::from(crc32fast::hash(name.as_bytes())) << 32);
                let lowered = scale(smallest as f64, usual as f64, random.random::<f64>().powi(4)) as u64;
                let is_usual = random.random_ratio(1, 8) || (keeps_log_sizes && name.starts_with("log "));
                let value = if is_usual { usual } else { lowered };
                report::note("PLAN", format_args!("{name}: {value}"));
                value
            })
        });
    }
}
