//! How a member starts, and when its group gives way to another one of the same cluster.
//!
//! ```text
//!   Empty --> Joining --> Admitted --> Member --> Superseded
//!     |                                ^    |
//!     +-----------> Agreed ------------+    | --force-new-cluster
//!                     ^                     v
//!                     +----------------- Forcing
//! ```
//! The stage is on disk, so a start that was interrupted is continued by the next one. A restore is the first
//! start of a group of one whose directory has a snapshot. A forced recovery writes such a snapshot of the
//! member's own state, and only then deletes anything.
//!
//! Either way, the new group is *provisional* until a store has reported to it. It stops nobody meanwhile, and
//! gives way if the lost group turns out to have more. Afterwards, it stops the members of the lost group.

use serde::{Deserialize, Serialize};

/// A member looks for others this many times, because all of them may just have been started with the flag.
const LOOKS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    Empty,
    /// It has agreed with the other founders on a new group.
    Agreed,
    /// It must never found a group, because a running one may have added it already.
    Joining,
    /// A running group has added it.
    Admitted,
    /// It has a Raft log, and may have voted.
    Member {
        has_joined: bool,
    },
    /// It may have changed its log to continue alone, so it cannot return to its group.
    Forcing,
    /// Another group serves the cluster. Only an operator can undo this.
    Superseded,
}

impl Stage {
    pub fn may_become(self, next: Self) -> bool {
        let is_legal = match self {
            Self::Empty => matches!(next, Self::Agreed | Self::Joining),
            Self::Agreed => next == Self::Member { has_joined: false },
            Self::Joining => next == Self::Admitted,
            Self::Admitted => next == Self::Member { has_joined: true },
            Self::Member { .. } => matches!(next, Self::Forcing | Self::Superseded),
            Self::Forcing => next == Self::Agreed,
            Self::Superseded => false,
        };
        is_legal || next == self
    }
}

/// What the data directory says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Directory {
    pub stage: Stage,
    /// A forced recovery has saved the state, and the new group has not loaded it yet.
    pub has_own_snapshot: bool,
    /// An earlier start had `--force-new-cluster`, and none has been without it since.
    pub flag_is_used: bool,
    /// The directory knows its member under another name than the command line does.
    pub has_other_name: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flags {
    pub force: bool,
    pub join: bool,
    /// `initial-cluster` lists this member.
    pub may_found: bool,
}

/// The steps before the member opens its peer URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Refuse(Refusal),
    /// Find out whether the new name is free, for [`Start::handle_name`].
    CheckName,
    Rename,
    /// Read the log without a network, for [`Start::handle_replay`].
    Replay,
    /// Ask the other members, for [`Start::handle_look`].
    Look {
        is_first: bool,
    },
    /// Use the flag up and exit. Otherwise it would succeed when this member boots first after a power cut.
    RejectFlag(Objection),
    /// The member is the only voter, so use the flag up and go on.
    IgnoreFlag,
    NoteFlag(bool),
    /// Check all else that could keep the new group from starting, and only then enter [`Stage::Forcing`].
    BeginToForce,
    SaveState,
    /// Delete the log and the state, and become the founder of a group of one.
    StartOver,
    /// Open the state and the peer URLs, and go on with [`Start::next_entry`].
    Open,
}

/// The steps into the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    Refuse(Refusal),
    /// Wait until all founders have saved the same members. This never creates a second group, because a
    /// running one rejects a directory with which it has not agreed.
    Agree {
        unless_a_group_runs: bool,
    },
    BeginToJoin,
    /// Ask the group in `--join` to add this member.
    Join,
    /// Ask the group that has added this member once more. With an empty log, the member has either received
    /// nothing yet or lost its votes, and only the leader knows which (rule 3).
    Rejoin,
    Run(Begin),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    AsFounder,
    AsLearner,
    FromLog,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    Missing,
    Empty,
    Written,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    Superseded,
    /// Nobody asks any more for the recovery that an earlier start has begun.
    Interrupted,
    /// Other members have saved the old name, and cannot learn the new one before the group runs.
    RenamedEarly,
    /// The name belongs to another member, so the directories are probably mixed up.
    NameTaken,
    /// The member still runs under its old name, so this is a copy that would vote in its place.
    Copy,
    HalfJoined,
    LogLost,
}

/// Why a recovery must not go on. The numbers are indexes of sightings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Objection {
    SwitchUnderWay,
    NoCluster,
    Continued(usize),
    Starting(usize),
    FlagToo(usize),
    Leader(usize),
    Majority,
    Newer(usize),
    /// It does not report its log, which may be newer.
    EarlierVersion(usize),
}

/// The last entry of a log. The later one has all acknowledged writes of the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

/// What a member that is to continue alone has found in its own directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Replay {
    pub log_end: LogEnd,
    pub voters: usize,
    pub votes: bool,
    pub is_switching: bool,
    /// A store has registered.
    pub has_cluster: bool,
}

/// Who responds at the URLs of a member of the lost group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Sighting {
    Nobody,
    /// It has the flag too.
    Preparing,
    /// A new member that has not restored its cluster yet.
    Starting,
    /// A member of the lost group. Earlier versions do not report their log.
    Fellow {
        votes: bool,
        knows_leader: bool,
        log_end: Option<LogEnd>,
    },
    /// A member of another group of this cluster.
    Stranger(Standing),
}

/// A group's claim to its cluster. The default is that of the first group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Standing {
    /// When it took the place of a lost group, in ms since 1970.
    pub recovered_ms: u64,
    /// Set while it is provisional: the survivor's log. A backup counts as older than any log.
    pub provisional: Option<LogEnd>,
    /// The lost group still had a leader then. Such a copy neither gives way nor makes others give way.
    pub is_rehearsal: bool,
}

/// What one start has observed so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Start {
    flags: Flags,
    name: Option<Result<(), Refusal>>,
    replay: Option<Replay>,
    looks: u32,
    objection: Option<Objection>,
    a_group_runs: bool,
    is_accepted: bool,
}

impl Start {
    pub fn new(flags: Flags) -> Self {
        Self { flags, ..Self::default() }
    }

    pub fn next(&self, directory: &Directory) -> Step {
        let Directory { stage, has_own_snapshot, flag_is_used, has_other_name } = *directory;
        let is_recovering = stage == Stage::Forcing || has_own_snapshot;
        match stage {
            Stage::Superseded => Step::Refuse(Refusal::Superseded),
            _ if is_recovering && !self.flags.force => Step::Refuse(Refusal::Interrupted),
            Stage::Empty if has_other_name => Step::Rename,
            Stage::Member { .. } if has_other_name => match self.name {
                None => Step::CheckName,
                Some(Ok(())) => Step::Rename,
                Some(Err(refusal)) => Step::Refuse(refusal),
            },
            _ if has_other_name => Step::Refuse(Refusal::RenamedEarly),
            Stage::Forcing if has_own_snapshot => Step::StartOver,
            Stage::Forcing => Step::SaveState,
            Stage::Member { .. } if self.flags.force && !flag_is_used && !is_recovering => self.force(),
            _ if flag_is_used != self.flags.force => Step::NoteFlag(self.flags.force),
            Stage::Empty | Stage::Agreed | Stage::Joining | Stage::Admitted | Stage::Member { .. } => {
                Step::Open
            }
        }
    }

    fn force(&self) -> Step {
        let Some(replay) = self.replay else { return Step::Replay };
        match self.objection {
            _ if replay.votes && replay.voters == 1 => Step::IgnoreFlag,
            _ if replay.is_switching => Step::RejectFlag(Objection::SwitchUnderWay),
            _ if !replay.has_cluster => Step::RejectFlag(Objection::NoCluster),
            Some(objection) => Step::RejectFlag(objection),
            None if self.looks < LOOKS => Step::Look { is_first: self.looks == 0 },
            None => Step::BeginToForce,
        }
    }

    pub fn next_entry(&self, stage: Stage, log: Log) -> Entry {
        let Flags { join, may_found, .. } = self.flags;
        match (stage, log) {
            (Stage::Superseded, _) => Entry::Refuse(Refusal::Superseded),
            (Stage::Forcing, _) => Entry::Refuse(Refusal::Interrupted),
            (Stage::Empty, _) if join && (self.a_group_runs || !may_found) => Entry::BeginToJoin,
            (Stage::Empty, _) => Entry::Agree { unless_a_group_runs: join },
            (Stage::Agreed, _) if !self.is_accepted => Entry::Agree { unless_a_group_runs: false },
            (Stage::Agreed, Log::Missing) => Entry::Run(Begin::AsFounder),
            (Stage::Joining, _) if join => Entry::Join,
            (Stage::Joining, _) => Entry::Refuse(Refusal::HalfJoined),
            (Stage::Member { .. }, Log::Missing) => Entry::Refuse(Refusal::LogLost),
            (Stage::Admitted | Stage::Member { has_joined: true }, Log::Missing | Log::Empty)
                if !self.is_accepted =>
            {
                Entry::Rejoin
            }
            (Stage::Admitted, Log::Missing) => Entry::Run(Begin::AsLearner),
            (Stage::Agreed | Stage::Admitted | Stage::Member { .. }, Log::Empty | Log::Written) => {
                Entry::Run(Begin::FromLog)
            }
        }
    }

    pub fn handle_name(&mut self, is_taken: bool, still_runs: bool) {
        let refusal = is_taken.then_some(Refusal::NameTaken).or(still_runs.then_some(Refusal::Copy));
        self.name = Some(refusal.map_or(Ok(()), Err));
    }

    pub fn handle_replay(&mut self, replay: Replay) {
        self.replay = Some(replay);
    }

    pub fn handle_look(&mut self, sightings: &[Sighting]) {
        let Some(Replay { log_end, voters, votes, .. }) = self.replay else { return };
        let rivals = sightings.iter().enumerate().filter_map(|(index, sighting)| match sighting {
            Sighting::Stranger(_) => Some(Objection::Continued(index)),
            Sighting::Starting => Some(Objection::Starting(index)),
            Sighting::Preparing => Some(Objection::FlagToo(index)),
            Sighting::Fellow { log_end: None, .. } => Some(Objection::EarlierVersion(index)),
            Sighting::Nobody | Sighting::Fellow { .. } => None,
        });
        self.objection = rivals.chain(lost_group_has_more(log_end, votes.into(), voters, sightings)).min();
        self.looks += 1;
    }

    /// The founders have agreed, or the group has added this member.
    pub fn handle_acceptance(&mut self) {
        self.is_accepted = true;
    }

    pub fn handle_running_group(&mut self) {
        self.a_group_runs = true;
    }
}

impl Standing {
    /// Whether its leader must look for the lost group before it serves, and often afterwards.
    pub fn is_in_doubt(&self) -> bool {
        self.provisional.is_some() && !self.is_rehearsal
    }

    /// Whether the operator has given up a forced recovery. Otherwise a reboot could revive it days later, while
    /// the old group happens to be down.
    pub fn is_abandoned(&self, is_alone: bool, has_flag: bool) -> bool {
        is_alone && !has_flag && self.provisional > Some(LogEnd::default())
    }

    /// Whether it tells the members of the lost group to stop when they greet it.
    pub fn stops_lost_members(&self) -> bool {
        self.provisional.is_none() && !self.is_rehearsal
    }

    /// A group to which a store has reported outranks a provisional one. Among provisional ones, the newer state
    /// wins. Otherwise the later recovery does, because it is the operator's last word.
    pub fn gives_way_to(&self, other: &Self) -> bool {
        let claim = |it: &Self| (it.provisional.is_none(), it.provisional, it.recovered_ms);
        !other.is_rehearsal && claim(other) > claim(self)
    }

    /// Why this group must stop, after its leader has looked at the URLs of others. The lost group had
    /// `lost_members`.
    ///
    /// No store's report may be accepted between this call and the stop. Otherwise two groups could each give way
    /// to the other.
    pub fn objection(&self, lost_members: usize, sightings: &[Sighting]) -> Option<Objection> {
        let outranks = |it: &Sighting| matches!(it, Sighting::Stranger(other) if self.gives_way_to(other));
        let stranger = sightings.iter().position(outranks).map(Objection::Continued);
        let lost_group = || lost_group_has_more(self.provisional?, 0, lost_members, sightings);
        stranger.or_else(lost_group).filter(|_| !self.is_rehearsal)
    }
}

/// Objects if the lost group has a leader, is about to elect one, or has a newer log than `own`.
fn lost_group_has_more(
    own: LogEnd,
    own_votes: usize,
    voters: usize,
    sightings: &[Sighting],
) -> Option<Objection> {
    let (mut running, mut newest) = (own_votes, (own, None));
    for (index, sighting) in sightings.iter().enumerate() {
        let Sighting::Fellow { votes, knows_leader, log_end } = *sighting else { continue };
        if knows_leader {
            return Some(Objection::Leader(index));
        }
        running += usize::from(votes);
        if let Some(log_end) = log_end.filter(|it| *it > newest.0) {
            newest = (log_end, Some(Objection::Newer(index)));
        }
    }
    if running * 2 > voters { Some(Objection::Majority) } else { newest.1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_member_that_cannot_report_its_log_keeps_the_flag_from_counting() {
        let mut start = Start::new(Flags { force: true, ..Flags::default() });
        let log_end = LogEnd { term: 2, index: 9 };
        start.handle_replay(Replay {
            log_end,
            voters: 5,
            votes: true,
            is_switching: false,
            has_cluster: true,
        });
        start.handle_look(&[
            Sighting::Nobody,
            Sighting::Fellow { votes: true, knows_leader: false, log_end: None },
        ]);
        assert_eq!(start.force(), Step::RejectFlag(Objection::EarlierVersion(1)));
    }

    #[test]
    fn a_member_takes_a_free_name_unless_it_is_a_copy_or_half_way_into_a_group() {
        let member = Stage::Member { has_joined: false };
        let step = |stage, found: Option<(bool, bool)>| {
            let mut start = Start::default();
            found.inspect(|(is_taken, still_runs)| start.handle_name(*is_taken, *still_runs));
            start.next(&Directory {
                stage,
                has_own_snapshot: false,
                flag_is_used: false,
                has_other_name: true,
            })
        };
        assert_eq!(step(Stage::Empty, None), Step::Rename);
        assert_eq!(step(Stage::Agreed, None), Step::Refuse(Refusal::RenamedEarly));
        assert_eq!(step(member, None), Step::CheckName);
        assert_eq!(step(member, Some((false, false))), Step::Rename);
        assert_eq!(step(member, Some((true, false))), Step::Refuse(Refusal::NameTaken));
        assert_eq!(step(member, Some((false, true))), Step::Refuse(Refusal::Copy));
    }
}
