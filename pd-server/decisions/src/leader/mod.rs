//! Who should lead. The leader ranks all members, and transfers leadership if another one ranks above itself.
//!
//! ```text
//!      elected
//!         v
//!   +-> Watching --- another member ranks first ---> Recording
//!   |                                                   |  its own probation is saved
//!   +--- failed: the back-off doubles ------------- Transferring ---> another member leads
//! ```
//! A leader that leaves for a fault of its own records that beforehand, so its successor need not find out why
//! it was elected. An unfit leader does not wait for any of this, because raft-core makes it resign.

mod probation;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

pub use self::probation::Probations;
use self::probation::{LONGEST, Probation};

/// How long a leader serves before it considers priorities and distances. A member that is stopping transfers
/// its leadership first, and must not get it back while it shuts down.
const SETTLING: Duration = Duration::from_secs(3);
/// For this long, a leader with any client does not return leadership to a member that was cut off itself, in
/// case the evidence misleads.
const REST: Duration = Duration::from_secs(300);

/// Healthy links between continents are faster, so a leader that the operator has placed far away stays.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// How long the leader's link must be slow before each comparison with the others.
const SLOW_FOR: Duration = Duration::from_secs(3);
/// The successor must be this many times closer to a majority.
const CLOSER: u32 = 4;

/// Each attempt holds back writes, so this pause after a failed one doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(320);
/// The longest pause while the present leader serves its clients badly.
const URGENT_PAUSE_MAX: Duration = Duration::from_secs(40);
/// A transfer that the ranking has not asked for within this time is no longer reported as failing.
const WANTED_WITHIN: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Watching,
    /// Has the leader's earlier probation, which returns if the transfer fails.
    Recording(Transfer, Option<Probation>),
    Transferring(Option<Probation>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// Ask the others for their round trips, and show them in the next observation.
    Measure,
    /// Replicate these, and call [`Choice::handle_saved`] if that succeeds.
    Save(Probations),
    /// Call [`Choice::handle_transfer`] with the result.
    Transfer(Transfer),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Transfer {
    pub to: u64,
    pub motive: Motive,
}

/// From the least to the most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Motive {
    Priority,
    SlowLink,
    CutOff,
    WrongUrl,
}

/// What the leader observes.
#[derive(Clone, Debug, Default)]
pub struct Group {
    pub leader: Candidate,
    pub others: Vec<Candidate>,
    /// The number of hosts that reach the leader.
    pub served_hosts: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Candidate {
    pub id: u64,
    pub priority: i32,
    pub votes: bool,
    /// The leader has heard from it without a break.
    pub is_heard: bool,
    /// Its disk is full or stalled.
    pub is_unfit: bool,
    /// It could take over immediately.
    pub is_ready: bool,
    pub has_wrong_url: bool,
    /// The hosts that look for the leader at this member, if they outnumber those that the leader serves.
    pub gained_hosts: usize,
    /// How long it would wait for a majority as leader.
    pub round_trip: Option<Duration>,
}

/// The member that led before this term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Predecessor {
    pub id: u64,
    pub has_transferred: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The time since any fixed moment. It never goes back.
    pub steady: Duration,
    /// In ms since 1970, for what other members read.
    pub wall_ms: u64,
}

/// The highest leads. The fields stand in the order of their weight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    has_right_url: bool,
    gained_hosts: usize,
    priority: i32,
    /// Set only if the member is much closer to a majority than a slow leader.
    closeness: Option<Reverse<Duration>>,
    leads: bool,
    id: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FailedTransfers {
    pub count: u32,
    pub reason: String,
    pub pause: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct BackOff {
    motive: Motive,
    failed: FailedTransfers,
    failed_at: Duration,
    wanted_at: Duration,
}

/// One member's part in the choice of the leader. Only the back-off outlasts a term, because a leader can lose
/// its office in a failed transfer and be elected again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Choice {
    stage: Stage,
    own: u64,
    settles_at: Duration,
    /// It has transferred leadership, and has failed if it turns out to be unfit.
    suspect: Option<u64>,
    probations: Probations,
    saved: Probations,
    /// Each leader counts only the contact that it has seen itself.
    sound_since: BTreeMap<u64, Duration>,
    slow_since: Option<Duration>,
    back_off: Option<BackOff>,
}

impl Choice {
    pub fn handle_election(&mut self, own: u64, former: Option<Predecessor>, saved: Probations, now: Now) {
        let (settles_at, back_off) = (now.steady + SETTLING, self.back_off.take());
        *self = Self { own, settles_at, probations: saved.clone(), saved, back_off, ..Self::default() };

        match former.filter(|former| former.id != own) {
            Some(Predecessor { id, has_transferred: true }) => self.suspect = Some(id),
            Some(Predecessor { id, has_transferred: false }) => self.probations.begin(id, false, now.wall_ms),
            None => {}
        }
    }

    pub fn next(&mut self, group: &Group, now: Now) -> Step {
        match self.stage {
            Stage::Watching => self.watch(group, now),
            // A failed write must not keep leadership where it does harm.
            Stage::Recording(transfer, earlier) => {
                self.stage = Stage::Transferring(earlier);
                Step::Transfer(transfer)
            }
            Stage::Transferring(_) => Step::Wait,
        }
    }

    pub fn handle_saved(&mut self, saved: Probations) {
        self.saved = saved;
    }

    /// `failure` is the reason why no member took over. It may arrive in a later term.
    pub fn handle_transfer(&mut self, motive: Motive, failure: Option<String>, now: Duration) {
        if let Stage::Transferring(earlier) = std::mem::take(&mut self.stage)
            && failure.is_some()
        {
            self.probations.0.remove(&self.own);
            self.probations.0.extend(earlier.map(|it| (self.own, it)));
        }

        let earlier = self.back_off.take().filter(|it| it.applies_to(motive, now));
        let Some(reason) = failure else { return };
        let count = earlier.map_or(0, |it| it.failed.count);
        let longest = if motive == Motive::Priority { PAUSE_MAX } else { URGENT_PAUSE_MAX };
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(count)).min(longest);
        let failed = FailedTransfers { count: count.saturating_add(1), reason, pause };
        self.back_off = Some(BackOff { motive, failed, failed_at: now, wanted_at: now });
    }

    /// The failures in a row of a transfer that this leader still wants.
    pub fn failed_transfers(&self, now: Duration) -> Option<&FailedTransfers> {
        let back_off = self.back_off.as_ref()?;
        (now < back_off.wanted_at + WANTED_WITHIN).then_some(&back_off.failed)
    }

    fn watch(&mut self, group: &Group, now: Now) -> Step {
        self.follow_probations(group, now);

        let wanted = self.wanted(group, now).filter(|it| self.may_try(it.motive, now.steady));
        if let Some(transfer) = wanted {
            self.stage = Stage::Recording(transfer, self.probations.0.get(&self.own).copied());
            if transfer.motive != Motive::Priority {
                self.probations.begin(self.own, transfer.motive == Motive::CutOff, now.wall_ms);
            }
        }

        // A probation matters only for a priority, or as the memory that clients were cut off.
        let members = || group.others.iter().chain([&group.leader]);
        let lowest = members().map(|it| it.priority).min();
        let is_preferred = |id: u64| members().any(|it| it.id == id && Some(it.priority) > lowest);
        self.probations.0.retain(|id, it| is_preferred(*id) || it.was_cut_off_within(LONGEST, now.wall_ms));

        if self.probations != self.saved {
            Step::Save(self.probations.clone())
        } else if wanted.is_some() {
            self.next(group, now)
        } else if self.has_been_slow(group, now.steady) {
            Step::Measure
        } else {
            Step::Wait
        }
    }

    fn follow_probations(&mut self, group: &Group, now: Now) {
        let is_unfit = |id: &mut u64| group.others.iter().any(|it| it.id == *id && it.is_unfit);
        if let Some(failed) = self.suspect.take_if(is_unfit).filter(|_| now.steady < self.settles_at) {
            self.probations.begin(failed, false, now.wall_ms);
        }

        for member in group.others.iter().chain([&group.leader]) {
            let Some(probation) = self.probations.0.get_mut(&member.id) else { continue };
            let since = self.sound_since.entry(member.id).or_insert(now.steady);
            if !member.is_heard || member.is_unfit {
                *since = now.steady;
            }
            probation.has_passed |= now.steady.saturating_sub(*since).as_secs() >= probation.length_s;
        }
    }

    fn wanted(&self, group: &Group, now: Now) -> Option<Transfer> {
        let own = self.rank(&group.leader, group, now);
        let ready = group.others.iter().filter(|it| it.is_ready && !it.has_wrong_url);
        // A learner has to swap places with the leader, which only the need of clients justifies.
        let ranks = ready.map(|it| (self.rank(it, group, now), it.votes));
        let best = ranks.filter(|(rank, votes)| *votes || rank.gained_hosts > 0).max()?.0;

        let motive = if !own.has_right_url {
            Motive::WrongUrl
        } else if best.gained_hosts > 0 {
            Motive::CutOff
        } else if best.priority > own.priority {
            Motive::Priority
        } else {
            Motive::SlowLink
        };
        (best > own).then_some(Transfer { to: best.id, motive })
    }

    fn rank(&self, member: &Candidate, group: &Group, now: Now) -> Rank {
        let (leader, probations) = (&group.leader, &self.probations.0);
        let has_left = probations.get(&member.id).is_some_and(|it| it.was_cut_off_within(REST, now.wall_ms));
        let rests = has_left && group.served_hosts > 0;

        // A low priority always counts, because such a member would give leadership back.
        let has_to_wait = now.steady < self.settles_at || self.probations.is_running(member.id);
        let priority = if has_to_wait { member.priority.min(leader.priority) } else { member.priority };

        // The central members may be those that clients have just been unable to reach.
        let is_in_doubt = probations.values().any(|it| it.was_cut_off_within(LONGEST, now.wall_ms));
        let own_trip = leader.round_trip.filter(|own| *own > ROUND_TRIP_MAX && !is_in_doubt);
        let close = member.round_trip.filter(|trip| Some(trip.saturating_mul(CLOSER)) <= own_trip);

        Rank {
            has_right_url: !member.has_wrong_url,
            gained_hosts: if rests { 0 } else { member.gained_hosts },
            priority,
            closeness: close.map(Reverse),
            leads: member.id == leader.id,
            id: member.id,
        }
    }

    fn may_try(&mut self, motive: Motive, now: Duration) -> bool {
        let Some(back_off) = self.back_off.as_mut().filter(|it| it.applies_to(motive, now)) else {
            return true;
        };
        back_off.wanted_at = now;
        now >= back_off.failed_at + back_off.failed.pause
    }

    fn has_been_slow(&mut self, group: &Group, now: Duration) -> bool {
        let is_slow = now >= self.settles_at && group.leader.round_trip > Some(ROUND_TRIP_MAX);
        self.slow_since = self.slow_since.or(Some(now)).filter(|_| is_slow);
        self.slow_since.take_if(|since| now >= *since + SLOW_FOR).is_some()
    }
}

impl BackOff {
    /// A more urgent transfer does not wait for the failures of another, and old failures are forgotten.
    fn applies_to(&self, motive: Motive, now: Duration) -> bool {
        motive <= self.motive && now < self.wanted_at + PAUSE_MAX
    }
}

#[cfg(test)]
mod tests;
