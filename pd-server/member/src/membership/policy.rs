//! Decides which learners to promote, which members may be removed and which could lead. All functions
//! work on the leader's view of the group and have no side effects.

use raft_core::{BootTime, GroupStatus, Progress};

use crate::MemberId;
use crate::directory::members::HEALTHY_MS;

/// A member has caught up if it lacks at most this many entries. A busy group appends some during each round
/// trip.
const LAG_MAX_ENTRIES: u64 = 100;

/// Leadership is transferred only to a voter that has responded to the leader within this time. This is twice
/// the heartbeat interval. The Raft core has its own conditions in addition.
const SILENCE_MAX_MS: u64 = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotRemovable {
    LastVoter,
    /// The remaining voters would have no majority that responds.
    NoQuorum {
        /// Number of voters that would remain.
        left: usize,
        /// How many of them must respond.
        needed: usize,
        /// The remaining voters that do not respond.
        silent: Vec<MemberId>,
    },
}

/// The learners to promote together now. All have caught up, and the number of voters is odd afterwards. A
/// group with one voter gets two more in one step. A single second voter could stop the group (rule 13) and
/// would not make it safer. A member `in_snapshot` may have the whole log, but could neither serve nor lead.
pub(crate) fn promotions(status: &GroupStatus, in_snapshot: &[u64]) -> Vec<MemberId> {
    let conf = &status.conf_state;
    if !conf.voters_outgoing.is_empty() {
        return Vec::new();
    }
    let wanted = if conf.voters.len().is_multiple_of(2) { 1 } else { 2 };
    let ready = status.progress.iter().filter(|p| conf.learners.contains(&p.id) && is_caught_up(p, status));
    let ready = ready.filter(|p| !in_snapshot.contains(&p.id));
    let ready: Vec<MemberId> = ready.map(|p| MemberId(p.id)).take(wanted).collect();
    if ready.len() == wanted { ready } else { Vec::new() }
}

/// Whether these learners may become voters now. Each of them, and a majority of all voters including them,
/// must have responded to a message that the leader sent after `since`. A member that has just died still
/// looks as if it had caught up, and as a voter it would then be missing.
pub(crate) fn may_promote(status: &GroupStatus, promoted: &[MemberId], since: BootTime) -> bool {
    let voters = status.conf_state.voters.iter().copied();
    let all: Vec<u64> = voters.chain(promoted.iter().map(|id| id.0)).collect();
    let responding = all.iter().filter(|id| has_responded(status, **id, since)).count();
    promoted.iter().all(|id| has_responded(status, id.0, since)) && responding > all.len() / 2
}

/// Whether a member took part in past decisions: it is a voter, or has acknowledged entries.
pub(crate) fn has_part(status: &GroupStatus, id: MemberId) -> bool {
    let conf = &status.conf_state;
    conf.voters.contains(&id.0)
        || conf.voters_outgoing.contains(&id.0)
        || status.progress.iter().any(|p| p.id == id.0 && p.matched > 0)
}

/// Whether the group can do without a member. A majority of the remaining voters must have responded to a
/// message that the leader sent after `since`.
pub(crate) fn may_remove(status: &GroupStatus, id: MemberId, since: BootTime) -> Result<(), NotRemovable> {
    let voters = &status.conf_state.voters;
    if !voters.contains(&id.0) {
        return Ok(());
    }
    let left: Vec<u64> = voters.iter().copied().filter(|voter| *voter != id.0).collect();
    if left.is_empty() {
        return Err(NotRemovable::LastVoter);
    }
    let silent = left.iter().copied().filter(|voter| !has_responded(status, *voter, since));
    let silent: Vec<MemberId> = silent.map(MemberId).collect();
    let needed = left.len() / 2 + 1;
    if left.len() - silent.len() < needed {
        return Err(NotRemovable::NoQuorum { left: left.len(), needed, silent });
    }
    Ok(())
}

/// The learners that could swap places with the leader for a transfer of leadership: `to`, if that is a
/// learner. Without `to`, a learner is needed only if no other member votes.
pub(crate) fn learners_for_transfer(
    status: &GroupStatus,
    to: Option<MemberId>,
) -> impl Iterator<Item = &Progress> {
    let conf = &status.conf_state;
    let is_wanted = move |id: u64| to.map_or(conf.voters == [status.id], |to| to.0 == id);
    status.progress.iter().filter(move |p| conf.learners.contains(&p.id) && is_wanted(p.id))
}

/// The voter that becomes a learner at the end of a swap, so that the number of voters is odd again. A leader
/// never demotes itself: if the transfer has failed, the promoted member goes back. `None` if another change
/// has made the swap obsolete.
pub fn demotion(status: &GroupStatus, promoted: MemberId, replaced: MemberId) -> Option<MemberId> {
    let voters = &status.conf_state.voters;
    let is_needed =
        voters.len().is_multiple_of(2) && voters.contains(&promoted.0) && voters.contains(&replaced.0);
    is_needed.then_some(if replaced.0 == status.id { promoted } else { replaced })
}

/// Whether a member could take over leadership immediately, provided that it votes.
pub(crate) fn is_fit_to_lead(progress: &Progress, status: &GroupStatus, unfit: &[u64]) -> bool {
    progress.heard_ms <= SILENCE_MAX_MS
        && is_caught_up(progress, status)
        && !unfit.contains(&progress.id)
        && !progress.lost_entries
}

/// Whether a member has responded to a message that this leader sent after `since`.
fn has_responded(status: &GroupStatus, id: u64, since: BootTime) -> bool {
    id == status.id || status.progress.iter().any(|p| p.id == id && p.answered >= since)
}

fn is_caught_up(progress: &Progress, status: &GroupStatus) -> bool {
    !progress.snapshot
        && progress.matched > 0
        && progress.heard_ms <= HEALTHY_MS
        && progress.matched + LAG_MAX_ENTRIES >= status.last
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::ConfState;
    use raft_core::Role;

    use super::*;

    /// Member 1 leads and has 1,000 entries. `others` has ID, matched index and milliseconds of silence of
    /// each other member.
    fn status(voters: &[u64], learners: &[u64], others: &[(u64, u64, u64)]) -> GroupStatus {
        let progress = |(id, matched, heard_ms): &(u64, u64, u64)| Progress {
            id: *id,
            matched: *matched,
            heard_ms: *heard_ms,
            answered: BootTime(100_000 - heard_ms),
            ..Progress::default()
        };
        GroupStatus {
            id: 1,
            role: Role::Leader,
            leader: 1,
            last: 1_000,
            conf_state: ConfState {
                voters: voters.to_vec(),
                learners: learners.to_vec(),
                ..ConfState::default()
            },
            progress: others.iter().map(progress).collect(),
            ..GroupStatus::default()
        }
    }

    fn ids(ids: &[u64]) -> Vec<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    #[test]
    fn voters_stay_odd() {
        let ready = |id| (id, 1_000, 10);
        assert_eq!(
            promotions(&status(&[1], &[2], &[ready(2)]), &[]),
            [],
            "a second voter alone helps nobody"
        );
        assert_eq!(promotions(&status(&[1], &[2, 3], &[ready(2), ready(3)]), &[]), ids(&[2, 3]));
        assert_eq!(promotions(&status(&[1, 2], &[3], &[ready(2), ready(3)]), &[]), ids(&[3]));
        assert_eq!(promotions(&status(&[1, 2, 3], &[4], &[ready(2), ready(3), ready(4)]), &[]), []);
        let five = status(&[1, 2, 3], &[4, 5, 6], &[ready(2), ready(3), ready(4), ready(5), ready(6)]);
        assert_eq!(promotions(&five, &[]), ids(&[4, 5]));
        let mut joint = status(&[1, 2], &[3], &[ready(2), ready(3)]);
        joint.conf_state.voters_outgoing = vec![1];
        assert_eq!(promotions(&joint, &[]), [], "one change at a time");
    }

    #[test]
    fn only_learners_that_have_caught_up_and_respond_are_promoted() {
        let with = |third| promotions(&status(&[1], &[2, 3], &[(2, 1_000, 0), third]), &[]);
        assert_eq!(with((3, 900, 1_000)), ids(&[2, 3]));
        assert_eq!(with((3, 899, 0)), [], "lags");
        assert_eq!(with((3, 1_000, 1_001)), [], "is silent");
        assert_eq!(with((3, 0, 0)), [], "has nothing");
        let mut on_its_way = status(&[1], &[2, 3], &[(2, 1_000, 0), (3, 1_000, 0)]);
        assert_eq!(promotions(&on_its_way, &[3]), [], "is installing its snapshot");
        on_its_way.progress[1].snapshot = true;
        assert_eq!(promotions(&on_its_way, &[]), []);
    }

    #[test]
    fn only_who_responds_from_now_on_is_promoted() {
        let one = status(&[1], &[2, 3], &[(2, 1_000, 10), (3, 1_000, 500)]);
        assert!(may_promote(&one, &ids(&[2, 3]), BootTime(99_500)));
        assert!(!may_promote(&one, &ids(&[2, 3]), BootTime(99_501)), "3 may have died since");
        // The existing voters must be able to carry the change too. Of five voters, one is dead and one is
        // silent, but three respond.
        let five = status(&[1, 6, 7], &[2, 3], &[(2, 1_000, 0), (3, 1_000, 0), (6, 0, 9_999), (7, 0, 9_999)]);
        assert!(may_promote(&five, &ids(&[2, 3]), BootTime(99_900)));
        let even = status(&[1, 6], &[2], &[(2, 1_000, 0), (6, 0, 9_999)]);
        assert!(may_promote(&even, &ids(&[2]), BootTime(99_900)));
        let four = status(&[1, 5, 6, 7], &[2], &[(2, 1_000, 0), (5, 0, 9_999), (6, 0, 9_999), (7, 0, 9_999)]);
        assert!(!may_promote(&four, &ids(&[2]), BootTime(99_900)), "two of five");
    }

    #[test]
    fn voters_and_members_with_entries_have_a_part() {
        let status = status(&[1, 2], &[3, 4], &[(2, 0, 0), (3, 1, 0), (4, 0, 0)]);
        let parts: Vec<bool> = (1..=4).map(|id| has_part(&status, MemberId(id))).collect();
        assert_eq!(parts, [true, true, true, false], "the last one was only taken in");
    }

    #[test]
    fn a_member_that_the_quorum_needs_cannot_be_removed() {
        assert_eq!(
            may_remove(&status(&[1], &[], &[]), MemberId(1), BootTime(99_900)),
            Err(NotRemovable::LastVoter)
        );
        let one_dead = status(&[1, 2, 3], &[4], &[(2, 1_000, 10), (3, 5, 60_000), (4, 0, 60_000)]);
        assert_eq!(may_remove(&one_dead, MemberId(3), BootTime(99_900)), Ok(()), "the dead one");
        assert_eq!(may_remove(&one_dead, MemberId(4), BootTime(99_900)), Ok(()), "a learner");
        let refused = may_remove(&one_dead, MemberId(2), BootTime(99_900));
        assert_eq!(refused, Err(NotRemovable::NoQuorum { left: 2, needed: 2, silent: ids(&[3]) }));
        assert!(may_remove(&one_dead, MemberId(3), BootTime(99_991)).is_err(), "2 has not responded since");
        assert_eq!(
            may_remove(&status(&[1, 2], &[], &[(2, 0, 60_000)]), MemberId(2), BootTime(99_900)),
            Ok(())
        );
    }

    #[test]
    fn a_learner_is_promoted_for_a_transfer_only_if_it_is_needed_and_fit() {
        let learner_for_transfer = |status: &GroupStatus, unfit: &[u64], to| {
            learners_for_transfer(status, to)
                .find(|p| is_fit_to_lead(p, status, unfit))
                .map(|p| MemberId(p.id))
        };
        let two = status(&[1], &[2], &[(2, 1_000, 10)]);
        assert_eq!(learner_for_transfer(&two, &[], None), Some(MemberId(2)));
        assert_eq!(learner_for_transfer(&two, &[2], None), None, "its disk is full");
        assert_eq!(learner_for_transfer(&status(&[1], &[2], &[(2, 899, 10)]), &[], None), None, "it lags");
        assert_eq!(
            learner_for_transfer(&status(&[1], &[2], &[(2, 1_000, 201)]), &[], None),
            None,
            "it is silent"
        );
        let four = status(&[1, 2, 3], &[4], &[(2, 1_000, 10), (3, 1_000, 10), (4, 1_000, 10)]);
        assert_eq!(learner_for_transfer(&four, &[], Some(MemberId(4))), Some(MemberId(4)));
        assert_eq!(learner_for_transfer(&four, &[], Some(MemberId(2))), None);
        assert_eq!(learner_for_transfer(&four, &[], None), None, "a voter can take over");
    }

    #[test]
    fn a_swap_ends_with_an_odd_number_of_voters_that_includes_the_leader() {
        let demoted = |voters: &[u64], promoted, replaced| {
            demotion(&status(voters, &[], &[]), MemberId(promoted), MemberId(replaced)).map(|id| id.0)
        };
        assert_eq!(demoted(&[1, 2], 1, 2), Some(2), "the transfer has succeeded");
        assert_eq!(demoted(&[1, 2], 2, 1), Some(2), "the transfer has failed");
        assert_eq!(demoted(&[1, 2, 3, 4], 4, 2), Some(2), "a third member leads");
        assert_eq!(demoted(&[1, 2, 3], 1, 2), None, "another member has joined");
        assert_eq!(demoted(&[1, 3], 1, 2), None, "the replaced member was removed");
    }
}
