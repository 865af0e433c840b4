//! Conditions for an election that raft-rs does not check: leases, the cost of a campaign, a stalled state
//! machine, and rivals.

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, Raft, StateRole, Storage};

/// A member with more committed entries to apply than this applies them before it campaigns (rule 13).
/// raft-rs reads all of them when it campaigns.
const MAX_UNAPPLIED_TO_CAMPAIGN: u64 = 4_096;

pub(super) fn is_campaign_cheap<T: Storage>(raft: &Raft<T>) -> bool {
    raft.raft_log.committed.saturating_sub(raft.raft_log.applied) <= MAX_UNAPPLIED_TO_CAMPAIGN
}

/// Number of election timeouts by which a stalled member delays its campaign (rule 2). It must campaign in
/// the end, because it may have an entry that the other running voters lack, and then only it can win. As
/// leader, it sends them that entry and transfers leadership.
const STALLED_DELAY: usize = 3;

/// Whether a stalled member has left the election to the others for long enough.
pub(super) fn is_last_resort<T: Storage>(raft: &Raft<T>) -> bool {
    raft.election_elapsed >= STALLED_DELAY * raft.election_timeout() + raft.randomized_election_timeout()
}

/// Replaces the tick of raft-rs on a member that must not campaign. The time since the leader's last message
/// must go on counting, because raft-rs ignores all vote requests while it believes in a leader. Returns
/// whether the member has just given up on its leader.
pub(super) fn tick_without_campaign<T: Storage>(raft: &mut Raft<T>) -> bool {
    raft.election_elapsed += 1;
    raft.pass_election_timeout() && std::mem::replace(&mut raft.leader_id, INVALID_ID) != INVALID_ID
}

/// Whether this member holds a pre-vote, and the message is that of a rival with a newer log, or with an
/// equal log and a higher ID.
pub(super) fn is_outranked<T: Storage>(raft: &Raft<T>, m: &Message) -> bool {
    raft.state == StateRole::PreCandidate
        && m.get_msg_type() == MessageType::MsgRequestPreVote
        && m.term > raft.term
        && (m.log_term, m.index, m.from) > (raft.raft_log.last_term(), raft.raft_log.last_index(), raft.id)
}

/// Ticks a leader without bringing its next check of the quorum closer.
pub(super) fn tick_heartbeats_only<T: Storage>(raft: &mut Raft<T>) -> bool {
    let elapsed = std::mem::take(&mut raft.election_elapsed);
    let has_changed = raft.tick();
    raft.election_elapsed = elapsed;
    has_changed
}

/// Whether the leader may still trust the lease that this follower has granted: less than an election timeout
/// has passed since its last message. raft-rs refuses vote requests for the same time.
pub(super) fn has_granted_lease<T: Storage>(raft: &Raft<T>) -> bool {
    raft.state == StateRole::Follower
        && raft.leader_id != INVALID_ID
        && raft.election_elapsed < raft.election_timeout()
}

/// Like [`has_granted_lease`], also for leases from before a restart. Whether there are any is unknown while
/// the member `listens`. But if it was the last leader, it has voted for itself, and does not have to wait.
pub(super) fn may_have_granted_lease<T: Storage>(raft: &Raft<T>, listens: bool) -> bool {
    has_granted_lease(raft) || listens && raft.vote != raft.id
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::storage::MemStorage;

    /// Member 1 of three follows member 2. The election timeout is 10 ticks.
    fn follower() -> Raft<MemStorage> {
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let config = raft::Config { id: 1, election_tick: 10, heartbeat_tick: 2, ..raft::Config::default() };
        let mut raft = Raft::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap();
        raft.become_follower(5, 2);
        raft
    }

    #[test]
    fn rule_1_a_lease_is_granted_for_one_election_timeout_after_the_leaders_last_message() {
        let mut raft = follower();
        raft.election_elapsed = 9;
        assert!(has_granted_lease(&raft));
        raft.election_elapsed = 10;
        assert!(!has_granted_lease(&raft));
        raft.become_follower(6, INVALID_ID);
        assert!(!has_granted_lease(&raft), "it knows no leader");
    }

    #[test]
    fn rule_1_a_member_may_have_granted_a_lease_before_its_restart_unless_it_led() {
        let mut raft = follower();
        raft.become_follower(5, INVALID_ID);
        assert!(!may_have_granted_lease(&raft, false));
        assert!(may_have_granted_lease(&raft, true));
        raft.vote = 1;
        assert!(!may_have_granted_lease(&raft, true));
    }

    #[test]
    fn rule_17_a_member_does_not_yield_to_an_equal_log_with_a_lower_id() {
        let mut raft = follower();
        raft.id = 3;
        raft.become_pre_candidate();
        let mut rival = Message { from: 2, term: 6, ..Message::default() };
        rival.set_msg_type(MessageType::MsgRequestPreVote);
        assert!(!is_outranked(&raft, &rival));
        assert!(is_outranked(&raft, &Message { from: 4, ..rival }));
    }

    #[test]
    fn rule_13_a_campaign_is_cheap_while_few_entries_wait_to_be_applied() {
        let mut raft = follower();
        raft.raft_log.committed = raft.raft_log.applied + MAX_UNAPPLIED_TO_CAMPAIGN;
        assert!(is_campaign_cheap(&raft));
        raft.raft_log.committed += 1;
        assert!(!is_campaign_cheap(&raft));
    }
}
