//! The switch from tikv/pd, and back.
//!
//! Two things move, one after the other: PD's own work, above all timestamps and IDs, and then the keys of
//! other programs in etcd. Each is first taken from its owner, durably, and only then given to the other
//! side:
//!
//! - The *fence* is a record in the old etcd that keeps tikv/pd from leading. A new leader serves only once
//!   it has seen that the fence still stands, and the group stops for good if it finds the fence gone.
//! - The keys move when the old etcd can commit nothing more. In place, too many of its members have *sealed*
//!   their files for a quorum, and the newest of their logs has every acknowledged write. After `--adopt`,
//!   the leader *freezes* it.
//! - A hand-back is one record, after which the group rejects every write.
//!
//! The leader works at each [`Duty`] in rounds. A round reads the [`Switch`], and calls [`Switch::next`] with
//! more and more responses until it gets actions instead of a question. A member that gets no response
//! concludes nothing from it. It waits, and reports a [`Trouble`].

use std::time::Duration;

/// After this time without a response, the old etcd is reported. An election takes less.
pub const SILENCE_MAX: Duration = Duration::from_secs(5);
/// After this time without a response, a frozen etcd is no longer asked. Its members cannot start again.
pub const FROZEN_SILENCE_MAX: Duration = Duration::from_secs(600);

/// How far a switch has come. A group begins at `Replacing` or `Adopted`, with the copy of PD's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    /// The members are being replaced in place, and the old etcd still has the keys.
    Replacing,
    /// The keys have moved in place, but some members are not replaced yet.
    Sealed,
    /// The group runs on other machines, and the old etcd still has the keys.
    Adopted,
    /// The keys have moved from a frozen etcd, which `pd-ctl adopt --abandon` can thaw while it runs.
    Frozen,
    /// All members of the frozen etcd were seen to stop. They cannot start again, so the fence stands for
    /// good.
    Stopped,
    /// No member of tikv/pd is left, or there never was one.
    Finished,
    /// The group has stopped for good, before the keys had moved or afterwards.
    HandedBack { keeps_etcd: bool },
}

/// What the stored records say about the stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Records {
    pub has_permit: bool,
    pub old_etcd_has_keys: bool,
    pub has_old_members: bool,
    pub have_stopped: bool,
    pub is_handed_back: bool,
}

impl Stage {
    /// The legal transitions.
    pub fn can_become(self, next: Self) -> bool {
        let is_next = match self {
            Self::Replacing => next == Self::Sealed,
            Self::Sealed => next == Self::Finished,
            Self::Adopted => next == Self::Frozen,
            Self::Frozen => matches!(next, Self::Stopped | Self::Finished),
            Self::Stopped => matches!(next, Self::Frozen | Self::Finished),
            Self::Finished | Self::HandedBack { .. } => false,
        };
        is_next || next == Self::HandedBack { keeps_etcd: self.old_etcd_has_keys() }
    }

    pub fn of(records: Records) -> Self {
        match records {
            Records { is_handed_back: true, .. } => {
                Self::HandedBack { keeps_etcd: records.old_etcd_has_keys }
            }
            Records { old_etcd_has_keys: true, has_permit: true, .. } => Self::Replacing,
            Records { old_etcd_has_keys: true, .. } => Self::Adopted,
            Records { has_old_members: false, .. } => Self::Finished,
            Records { has_permit: true, .. } => Self::Sealed,
            Records { have_stopped: false, .. } => Self::Frozen,
            Records { have_stopped: true, .. } => Self::Stopped,
        }
    }

    pub fn old_etcd_has_keys(self) -> bool {
        matches!(self, Self::Replacing | Self::Adopted | Self::HandedBack { keeps_etcd: true })
    }

    /// Whether a new leader may serve without looking at the fence.
    pub fn lets_leader_serve(self) -> bool {
        matches!(self, Self::Sealed | Self::Finished)
    }
}

/// A switch, as it was at the start of a round. Responses and actions name old members by their position
/// here.
#[derive(Clone, Debug)]
pub struct Switch<'a> {
    pub stage: Stage,
    /// The revision of this group's fence.
    pub fence: i64,
    /// The members of tikv/pd that may still run.
    pub old: Vec<OldMember<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub struct OldMember<'a> {
    pub id: u64,
    pub name: &'a str,
    /// This group has a member of that name.
    pub is_replaced: bool,
    pub was_seen_to_stop: bool,
}

/// The leader's duties. The last three run concurrently, because each silent member delays a round by
/// seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Duty {
    /// Before it serves: the fence may have been removed while this group was down.
    ConfirmFence,
    /// Moves the keys before it serves, but only for a while, because timestamps wait meanwhile.
    MoveKeysFirst,
    MoveKeys,
    Watch,
    NoteStops,
}

impl Duty {
    /// The interval of its rounds. That of the watch is below the shortest lease.
    pub fn interval(self) -> Duration {
        match self {
            Self::ConfirmFence | Self::MoveKeysFirst | Self::MoveKeys => Duration::from_millis(100),
            Self::Watch | Self::NoteStops => Duration::from_millis(500),
        }
    }
}

/// A question, or the actions that end the round. The question is the error, so that `?` asks it.
pub type Step<T = Vec<Action>> = Result<T, Question>;

/// Each fills the field of [`Seen`] that has its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    OldEtcd,
    IsOwnFence,
    Timestamps,
    Stops,
    Offers,
    Applied,
    Sealed,
    /// Reads the last keys from this member's sealed files, or else freezes the old etcd and reads them
    /// there.
    Last(Option<usize>),
}

/// What a round knows. `None` means that the question was not asked yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    /// An operator has told this member not to wait for the old etcd any longer.
    pub accepts_loss: bool,
    /// This leader renews leases for the clients of a frozen etcd.
    pub renews_leases: bool,
    pub old_etcd: Option<OldEtcd>,
    /// Whether the fence names a member of this group, if it could be read.
    pub is_own_fence: Option<Option<bool>>,
    pub timestamps: Option<Timestamps>,
    /// For each member, whether its addresses refuse connections. A silent one may run behind a partition.
    pub stops: Option<Vec<bool>>,
    /// The logs in the old files, which only replaced members offer.
    pub offers: Option<Vec<Option<Log>>>,
    /// What the members without an offer have applied, if they run tikv/pd, with or without a quorum.
    pub applied: Option<Vec<Option<Log>>>,
    /// The offers after a request to seal, and the newest revision that an unreplaced member has applied.
    pub sealed: Option<(Vec<Option<Log>>, i64)>,
    pub last: Option<Log>,
}

/// The result of a linearizable read of the fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OldEtcd {
    Silent,
    Unfenced,
    Fenced(i64),
}

/// Whether any old member gives out a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Timestamps {
    Given,
    Refused,
    Unknown,
}

/// The end of an old member's log, with the revision that it leads to and that of the fence there, or 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    pub member_id: u64,
    pub term: u64,
    pub index: u64,
    pub revision: i64,
    pub fence: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Ends the duty.
    End,
    /// Ends the duty, and lets [`Duty::MoveKeysFirst`] follow.
    EndAndMoveKeys,
    /// Stops this group for good, because tikv/pd may lead again.
    Abandon,
    /// Leaves a gap for the IDs that tikv/pd may have allocated meanwhile.
    SkipIds,
    /// Takes the keys over with what [`Question::Last`] has read, if anything.
    Import {
        drops_large_keys: bool,
    },
    /// Records these as the only old members. Like the next action, it does nothing if the record has
    /// changed.
    Keep(Vec<usize>),
    /// Records these as the only old members that were seen to stop.
    RecordStops(Vec<usize>),
    /// Records members that were added to the old etcd or removed from it, because they change its quorum.
    FollowOldMembers,
    /// Renews the frozen etcd's leases here from now on, because some clients may know only its addresses.
    RenewLeases,
    ForgetLeases,
    ResetSilence,
    WithdrawConsent,
    /// Lets tikv/pd start on this member's old files again, unless they are sealed.
    LiftGuard,
    Report(Option<Trouble>),
}

/// Something about the old group for which an operator must act.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Trouble {
    /// The old etcd may own the keys but does not respond, and the leader lacks the files of these old
    /// members.
    Blocked { names: Vec<String>, is_in_place: bool },
    /// The old etcd has no quorum, but these members still run it, and have writes that the leader lacks.
    Survivors(Vec<String>),
    /// These members of a frozen etcd are silent, but were not seen to stop, so a new leader would wait.
    NotSeenToStop(Vec<String>),
    /// The frozen etcd still runs at this URL.
    Frozen(String),
    /// The old etcd has a quorum at this URL, although the keys have moved.
    TwoEtcds(String),
    /// tikv/pd has the cluster again, and this member has missed the hand-back.
    Returned,
}

impl Trouble {
    /// Whether the operator may give up the members that do not respond.
    pub fn allows_loss(&self) -> bool {
        matches!(self, Self::Blocked { .. } | Self::NotSeenToStop(_))
    }
}

impl Switch<'_> {
    /// The next step of a round. `waited` is the time since the duty began or its silence was reset, and
    /// `url` is where the old etcd has responded.
    pub fn next(&self, duty: Duty, seen: &Seen, url: &str, waited: Duration) -> Step {
        match duty {
            Duty::ConfirmFence => self.confirm_fence(seen, waited),
            Duty::MoveKeysFirst if waited >= SILENCE_MAX => Ok(vec![Action::End]),
            Duty::MoveKeysFirst | Duty::MoveKeys if self.stage == Stage::Replacing => self.seal(seen),
            Duty::MoveKeysFirst | Duty::MoveKeys if self.stage == Stage::Adopted => self.freeze(seen),
            Duty::MoveKeysFirst | Duty::MoveKeys => Ok(vec![Action::End]),
            Duty::Watch => self.watch(seen, url, waited),
            Duty::NoteStops => self.note_stops(seen),
        }
    }

    fn confirm_fence(&self, seen: &Seen, waited: Duration) -> Step {
        if self.stage.lets_leader_serve() {
            return Ok(vec![Action::End]);
        }
        if matches!(self.stage, Stage::HandedBack { .. }) {
            return Ok(Vec::new());
        }
        let stands = match seen.old_etcd.ok_or(Question::OldEtcd)? {
            // The machines of a frozen etcd may be gone for good.
            OldEtcd::Silent if self.stage == Stage::Stopped => {
                match seen.timestamps.ok_or(Question::Timestamps)? {
                    Timestamps::Refused => Some(true),
                    Timestamps::Unknown => (waited >= SILENCE_MAX).then_some(true),
                    Timestamps::Given => None,
                }
            }
            // Any other log may end with entries that were never committed.
            OldEtcd::Silent if self.stage == Stage::Replacing => {
                let offers = seen.offers.as_ref().ok_or(Question::Offers)?;
                self.complete_log(offers, self.fence).map(|(_, log)| !self.is_refuted_by(log))
            }
            // It ran when this group last looked, so it may have got the cluster back since.
            OldEtcd::Silent => None,
            OldEtcd::Unfenced => Some(false),
            OldEtcd::Fenced(fence) => self.is_own(fence, seen)?,
        };
        Ok(match stands {
            // The operator stops the old members as soon as this one serves.
            Some(true) if self.stage == Stage::Adopted => vec![Action::EndAndMoveKeys],
            Some(true) => vec![Action::End],
            Some(false) => vec![Action::Abandon],
            None if seen.accepts_loss => vec![Action::SkipIds, Action::End],
            None if waited >= SILENCE_MAX => self.blocked(seen)?,
            None => Vec::new(),
        })
    }

    fn seal(&self, seen: &Seen) -> Step {
        if !seen.accepts_loss && self.is_quorum(self.those(|_, old| !old.is_replaced).len()) {
            return Ok(Vec::new());
        }
        // Nothing is sealed unless it will be enough, because tikv/pd may have returned to a member.
        let offers = seen.offers.as_ref().ok_or(Question::Offers)?;
        if !seen.accepts_loss && self.complete_log(offers, self.fence).is_none() {
            return Ok(Vec::new());
        }
        // An old member may have started since the operator gave it up.
        if seen.accepts_loss && !survivors(seen)?.is_empty() {
            return Ok(vec![Action::WithdrawConsent]);
        }

        let (sealed, applied) = seen.sealed.as_ref().ok_or(Question::Sealed)?;
        let source = match seen.accepts_loss {
            // A survivor that was just replaced can seal its files only once it has joined.
            true if logs(sealed).count() < logs(offers).count() => return Ok(Vec::new()),
            true => newest(sealed),
            // A member that is ahead of these logs shows that one of them is an old copy.
            false => self.complete_log(sealed, self.fence.max(*applied)),
        };
        source.map_or(Ok(without_keys(seen)), |(member, _)| self.import(Some(member), seen))
    }

    fn freeze(&self, seen: &Seen) -> Step {
        match seen.old_etcd.ok_or(Question::OldEtcd)? == OldEtcd::Fenced(self.fence) {
            true => self.import(None, seen),
            false => Ok(without_keys(seen)),
        }
    }

    fn import(&self, source: Option<usize>, seen: &Seen) -> Step {
        Ok(match self.is_refuted_by(seen.last.ok_or(Question::Last(source))?) {
            true => vec![Action::Abandon],
            false => moved(seen),
        })
    }

    fn watch(&self, seen: &Seen, url: &str, waited: Duration) -> Step {
        if matches!(self.stage, Stage::Finished | Stage::HandedBack { .. }) {
            return Ok(vec![Action::End]);
        }
        let fence = match seen.old_etcd.ok_or(Question::OldEtcd)? {
            OldEtcd::Silent => return self.watch_silence(seen, waited),
            OldEtcd::Unfenced => None,
            OldEtcd::Fenced(fence) => Some(fence),
        };

        let mut actions = vec![Action::ResetSilence, Action::WithdrawConsent];
        let report = |trouble: fn(String) -> Trouble| Action::Report(Some(trouble(url.to_owned())));
        actions.extend(match self.stage {
            Stage::Stopped => vec![Action::RecordStops(Vec::new())],
            // Sealed members were a majority, so this etcd runs on copies or on empty directories.
            Stage::Sealed => vec![report(Trouble::TwoEtcds)],
            _ if fence != Some(self.fence) => {
                match fence.map_or(Ok(Some(false)), |it| self.is_own(it, seen))? {
                    Some(true) => vec![Action::Keep(Vec::new()), Action::Report(None)],
                    Some(false) => vec![Action::Abandon, Action::Report(None)],
                    None => vec![Action::Report(None)],
                }
            }
            Stage::Replacing => vec![Action::FollowOldMembers, Action::Report(None)],
            Stage::Frozen => vec![Action::RenewLeases, report(Trouble::Frozen)],
            Stage::Adopted | Stage::Finished | Stage::HandedBack { .. } => vec![Action::Report(None)],
        });
        Ok(actions)
    }

    fn watch_silence(&self, seen: &Seen, waited: Duration) -> Step {
        let action = match self.stage {
            Stage::Replacing | Stage::Adopted if waited >= SILENCE_MAX => return self.blocked(seen),
            Stage::Sealed => (self.old.iter().any(|old| old.is_replaced))
                .then(|| Action::Keep(self.those(|_, old| !old.is_replaced))),
            Stage::Frozen | Stage::Stopped if waited >= FROZEN_SILENCE_MAX => Some(Action::Keep(Vec::new())),
            // A silent member may be serving clients behind a partition.
            Stage::Frozen | Stage::Stopped => (seen.renews_leases
                && seen.timestamps.ok_or(Question::Timestamps)? != Timestamps::Unknown)
                .then_some(Action::ForgetLeases),
            Stage::Replacing | Stage::Adopted | Stage::Finished | Stage::HandedBack { .. } => None,
        };
        let unseen = || Trouble::NotSeenToStop(self.names(self.those(|_, old| !old.was_seen_to_stop)));
        Ok(action.into_iter().chain([Action::Report((self.stage == Stage::Frozen).then(unseen))]).collect())
    }

    /// Each stop counts on its own, because a machine that is switched off afterwards looks like one behind a
    /// partition.
    fn note_stops(&self, seen: &Seen) -> Step {
        Ok(match self.stage {
            Stage::Adopted => Vec::new(),
            Stage::Frozen => {
                let stops = seen.stops.as_ref().ok_or(Question::Stops)?;
                let stopped = self.those(|at, old| old.was_seen_to_stop || stops[at] || seen.accepts_loss);
                let is_news = stopped.iter().any(|at| !self.old[*at].was_seen_to_stop);
                is_news.then_some(Action::RecordStops(stopped)).into_iter().collect()
            }
            // The consent is used up. It must not let a later term serve beside a tikv/pd.
            Stage::Stopped => vec![Action::WithdrawConsent],
            Stage::Replacing | Stage::Sealed | Stage::Finished | Stage::HandedBack { .. } => {
                vec![Action::End]
            }
        })
    }

    /// What the operator must know if the old etcd has no quorum.
    fn blocked(&self, seen: &Seen) -> Step {
        let is_in_place = self.stage == Stage::Replacing;
        let survivors = if is_in_place { survivors(seen)? } else { Vec::new() };
        if survivors.iter().any(|(_, applied)| self.is_refuted_by(*applied)) {
            // tikv/pd may need this member for its quorum.
            return Ok(vec![Action::LiftGuard, Action::Report(Some(Trouble::Returned))]);
        }
        let missing = self.those(|at, _| seen.offers.as_ref().is_none_or(|offers| offers[at].is_none()));
        Ok(vec![Action::Report(Some(match survivors.is_empty() {
            true => Trouble::Blocked { names: self.names(missing), is_in_place },
            false => Trouble::Survivors(self.names(survivors.into_iter().map(|(at, _)| at))),
        }))])
    }

    /// Whether this fence keeps tikv/pd from leading, for this group. A new tikv/pd at the addresses of a
    /// frozen one has a fence of its own once a hand-back to it has begun.
    fn is_own(&self, fence: i64, seen: &Seen) -> Step<Option<bool>> {
        match fence == self.fence || self.stage.old_etcd_has_keys() {
            true => Ok(Some(fence == self.fence)),
            false => seen.is_own_fence.ok_or(Question::IsOwnFence),
        }
    }

    /// Whether this log shows that the fence was removed.
    fn is_refuted_by(&self, log: Log) -> bool {
        log.revision >= self.fence && log.fence != self.fence
    }

    /// The newest of these logs, if every quorum of the old members includes one of them. Raft's rule for
    /// elections then says that it has every committed entry. `None` also if it lacks `revision`, which is
    /// known to be committed.
    fn complete_log(&self, offers: &[Option<Log>], revision: i64) -> Option<(usize, Log)> {
        let others = self.those(|_, old| logs(offers).all(|(_, log)| log.member_id != old.id));
        newest(offers).filter(|(_, log)| !self.is_quorum(others.len()) && log.revision >= revision)
    }

    fn is_quorum(&self, count: usize) -> bool {
        count > self.old.len() / 2
    }

    fn those(&self, is_wanted: impl Fn(usize, &OldMember<'_>) -> bool) -> Vec<usize> {
        (0..self.old.len()).filter(|at| is_wanted(*at, &self.old[*at])).collect()
    }

    fn names(&self, members: impl IntoIterator<Item = usize>) -> Vec<String> {
        members.into_iter().map(|at| self.old[at].name.to_owned()).collect()
    }
}

fn without_keys(seen: &Seen) -> Vec<Action> {
    if seen.accepts_loss { moved(seen) } else { Vec::new() }
}

fn moved(seen: &Seen) -> Vec<Action> {
    vec![Action::Import { drops_large_keys: seen.accepts_loss }, Action::Report(None), Action::End]
}

/// The members that still run tikv/pd, and have applied writes that no offer has.
fn survivors(seen: &Seen) -> Step<Vec<(usize, Log)>> {
    let offered = logs(seen.offers.as_ref().ok_or(Question::Offers)?).map(|(_, log)| log.revision).max();
    let applied = logs(seen.applied.as_ref().ok_or(Question::Applied)?);
    Ok(applied.filter(|(_, log)| log.revision > offered.unwrap_or(0)).collect())
}

fn newest(offers: &[Option<Log>]) -> Option<(usize, Log)> {
    logs(offers).max_by_key(|(_, log)| (log.term, log.index))
}

fn logs(responses: &[Option<Log>]) -> impl Iterator<Item = (usize, Log)> {
    responses.iter().enumerate().filter_map(|(at, log)| Some((at, (*log)?)))
}

/// Who has the keys, as far as a replaced member knows. That decides about its old files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Owner {
    OldEtcd,
    ThisGroup,
    HandedBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAction {
    /// Makes a tikv/pd that is put back exit with the way out. It would look healthy, although none can lead.
    Guard,
    Seal,
    GiveBack,
}

impl Owner {
    /// `is_first` says that this member has begun the switch.
    pub fn file_action(self, is_first: bool) -> Option<FileAction> {
        match self {
            Self::OldEtcd => is_first.then_some(FileAction::Guard),
            Self::ThisGroup => Some(FileAction::Seal),
            Self::HandedBack => Some(FileAction::GiveBack),
        }
    }

    /// Whether this member must return its files although it knows of no hand-back. Its group may never have
    /// a leader again, so it asks the old one.
    pub fn has_missed_hand_back(self, has_leader: bool, old_etcd: Option<OldEtcd>) -> Step<bool> {
        Ok(!has_leader && self != Self::HandedBack && old_etcd.ok_or(Question::OldEtcd)? == OldEtcd::Unfenced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The member of the newest log, among logs of a member, a term and an index. The revision is the index.
    fn source(members: u64, logs: &[(u64, u64, u64)], revision: i64) -> Option<u64> {
        let old =
            (1..=members).map(|id| OldMember { id, name: "", is_replaced: true, was_seen_to_stop: false });
        let switch = Switch { stage: Stage::Replacing, fence: 1, old: old.collect() };
        let offer = |&(member_id, term, index): &(u64, u64, u64)| {
            Some(Log { member_id, term, index, revision: index.cast_signed(), fence: 1 })
        };
        let offers: Vec<_> = logs.iter().map(offer).collect();
        switch.complete_log(&offers, revision).map(|(_, log)| log.member_id)
    }

    #[test]
    fn keys_come_from_the_newest_log_once_the_other_members_are_no_quorum() {
        assert_eq!(source(3, &[(1, 2, 9)], 5), None);
        assert_eq!(source(3, &[(1, 2, 9), (2, 3, 8)], 5), Some(2), "the term counts first");
        assert_eq!(source(4, &[(1, 2, 9), (2, 2, 8)], 5), Some(1));
        assert_eq!(source(5, &[(1, 2, 9), (2, 2, 8)], 5), None);
        assert_eq!(source(3, &[(1, 2, 9), (1, 2, 9)], 5), None, "a cloned volume is one member");
        assert_eq!(source(3, &[(1, 2, 3), (2, 2, 4)], 5), None, "old copies");
    }

    #[test]
    fn a_hand_back_to_a_new_tikv_pd_at_the_frozen_addresses_is_not_taken_for_an_abandoned_switch() {
        let after = |stage, is_own_fence| {
            let seen = Seen { old_etcd: Some(OldEtcd::Fenced(9)), is_own_fence, ..Seen::default() };
            Switch { stage, fence: 5, old: Vec::new() }.next(Duty::ConfirmFence, &seen, "", Duration::ZERO)
        };
        assert_eq!(after(Stage::Frozen, None), Err(Question::IsOwnFence));
        assert_eq!(after(Stage::Frozen, Some(Some(true))), Ok(vec![Action::End]));
        assert_eq!(after(Stage::Frozen, Some(Some(false))), Ok(vec![Action::Abandon]));
        assert_eq!(after(Stage::Frozen, Some(None)), Ok(Vec::new()));
        assert_eq!(after(Stage::Adopted, None), Ok(vec![Action::Abandon]), "its keys may have changed");
    }
}
