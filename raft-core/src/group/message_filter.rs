//! Drops messages that raft-rs must not see, each for its own reason.

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, Raft, Storage};

use super::loss::rejects_matched;

/// Decides whether raft-rs may see a message.
pub(super) struct MessageFilter<'a, T: Storage> {
    pub raft: &'a Raft<T>,
    /// This member has restarted and does not vote yet.
    pub listens: bool,
    /// The leader may still trust a lease that this member has granted.
    pub has_granted_lease: bool,
    /// At most a few committed entries wait to be applied.
    pub is_campaign_cheap: bool,
    pub is_stalled: bool,
    pub has_file: bool,
    pub sender_lost_entries: bool,
}

impl<T: Storage> MessageFilter<'_, T> {
    /// Returns the reason if a message must not reach raft-rs.
    pub fn check(&self, m: &Message) -> Result<(), &'static str> {
        let raft = self.raft;
        // raft-rs treats a message without a term as one of its own.
        if m.from == INVALID_ID || m.from == raft.id || m.term == 0 {
            return Err("it names no sender or no term");
        }

        match m.get_msg_type() {
            // Rule 4: proposals are never forwarded. Reads and transfers are requested by the leader's own
            // process.
            MessageType::MsgPropose
            | MessageType::MsgReadIndex
            | MessageType::MsgReadIndexResp
            | MessageType::MsgTransferLeader
            | MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum => Err("it is not for the network"),

            // Rule 1, item 8: a leader may still trust a lease that this member granted before its restart.
            // On MsgTimeoutNow, this member would vote for itself.
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote | MessageType::MsgTimeoutNow
                if self.listens =>
            {
                Err("a member does not vote right after a start")
            }

            // Rule 1, item 3: raft-rs would forget the leader and vote for the next candidate, while the
            // leader still trusts its lease. A follower does not need the response. It learns the term from
            // its next leader, or from a response after this time.
            MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
                if m.term > raft.term && self.has_granted_lease =>
            {
                Err("this member has granted a lease to its leader")
            }

            // On this message, raft-rs would read all entries that are not applied (rule 13).
            MessageType::MsgTimeoutNow if !self.is_campaign_cheap => {
                Err("too many entries are not applied yet")
            }
            // Rule 2: the leader has not learned of the stall yet, or is of a version that ignores the
            // report.
            MessageType::MsgTimeoutNow if self.is_stalled => Err("the state machine is stalled"),

            MessageType::MsgSnapshot if !self.has_file => Err("a snapshot comes with a file"),
            MessageType::MsgAppend if !has_consecutive_entries(m) => Err("its entries are not consecutive"),

            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
                if self.sender_lost_entries =>
            {
                Err("its sender has lost entries")
            }
            // raft-rs 0.7 would lower next_idx to the matched index and probe for ever (rule 13).
            MessageType::MsgAppendResponse
                if raft.prs().get(m.from).is_some_and(|p| rejects_matched(m, p.matched)) =>
            {
                Err("it rejects entries that are known to be there")
            }

            MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgTimeoutNow
            | MessageType::MsgSnapshot
            | MessageType::MsgHeartbeat
            | MessageType::MsgAppend
            | MessageType::MsgAppendResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgHeartbeatResponse => Ok(()),
        }
    }
}

fn has_consecutive_entries(m: &Message) -> bool {
    let mut next = m.index;
    m.entries.iter().all(|e| {
        next += 1;
        e.index == next && e.term <= m.term
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::eraftpb::Entry;
    use raft::storage::MemStorage;

    /// The types of messages that one member sends to another.
    const SENT: [MessageType; 10] = [
        MessageType::MsgAppend,
        MessageType::MsgAppendResponse,
        MessageType::MsgHeartbeat,
        MessageType::MsgHeartbeatResponse,
        MessageType::MsgRequestVote,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgRequestPreVote,
        MessageType::MsgRequestPreVoteResponse,
        MessageType::MsgSnapshot,
        MessageType::MsgTimeoutNow,
    ];

    /// Member 1 of three follows member 2 in term 5.
    fn follower() -> Raft<MemStorage> {
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let config = raft::Config { id: 1, election_tick: 10, heartbeat_tick: 2, ..raft::Config::default() };
        let mut raft = Raft::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap();
        raft.become_follower(5, 2);
        raft
    }

    /// A filter that has no reason to drop a message between members.
    fn permissive(raft: &Raft<MemStorage>) -> MessageFilter<'_, MemStorage> {
        MessageFilter {
            raft,
            listens: false,
            has_granted_lease: false,
            is_campaign_cheap: true,
            is_stalled: false,
            has_file: true,
            sender_lost_entries: false,
        }
    }

    fn message(kind: MessageType, from: u64, term: u64) -> Message {
        let mut message = Message { from, term, ..Message::default() };
        message.set_msg_type(kind);
        message
    }

    /// The kinds of messages of member 3 in this term that the filter drops.
    fn dropped(filter: &MessageFilter<'_, MemStorage>, term: u64) -> Vec<MessageType> {
        SENT.into_iter().filter(|kind| filter.check(&message(*kind, 3, term)).is_err()).collect()
    }

    #[test]
    fn rule_4_only_what_members_send_to_each_other_reaches_raft() {
        let raft = follower();
        assert_eq!(dropped(&permissive(&raft), 6), []);
        for kind in [
            MessageType::MsgPropose,
            MessageType::MsgReadIndex,
            MessageType::MsgReadIndexResp,
            MessageType::MsgTransferLeader,
            MessageType::MsgHup,
            MessageType::MsgBeat,
            MessageType::MsgUnreachable,
            MessageType::MsgSnapStatus,
            MessageType::MsgCheckQuorum,
        ] {
            assert!(permissive(&raft).check(&message(kind, 3, 5)).is_err(), "{kind:?}");
        }
        for (from, term) in [(0, 5), (1, 5), (3, 0)] {
            assert!(permissive(&raft).check(&message(MessageType::MsgHeartbeat, from, term)).is_err());
        }
    }

    #[test]
    fn rule_1_a_member_that_listens_gets_no_requests_for_votes_and_no_timeout_now() {
        let raft = follower();
        let filter = MessageFilter { listens: true, ..permissive(&raft) };
        let votes = [MessageType::MsgRequestVote, MessageType::MsgRequestPreVote, MessageType::MsgTimeoutNow];
        assert_eq!(dropped(&filter, 6), votes);
    }

    #[test]
    fn rule_1_a_member_that_has_granted_a_lease_gets_no_responses_of_a_higher_term() {
        let raft = follower();
        let filter = MessageFilter { has_granted_lease: true, ..permissive(&raft) };
        assert_eq!(dropped(&filter, 5), []);
        let responses = [
            MessageType::MsgAppendResponse,
            MessageType::MsgHeartbeatResponse,
            MessageType::MsgRequestVoteResponse,
            MessageType::MsgRequestPreVoteResponse,
        ];
        assert_eq!(dropped(&filter, 6), responses);
    }

    #[test]
    fn rule_3_responses_of_a_member_that_has_lost_entries_do_not_count() {
        let raft = follower();
        let filter = MessageFilter { sender_lost_entries: true, ..permissive(&raft) };
        assert_eq!(dropped(&filter, 5), [MessageType::MsgAppendResponse, MessageType::MsgHeartbeatResponse]);
    }

    #[test]
    fn rule_13_raft_does_not_campaign_over_many_entries_that_are_not_applied() {
        let raft = follower();
        let filter = MessageFilter { is_campaign_cheap: false, ..permissive(&raft) };
        assert_eq!(dropped(&filter, 5), [MessageType::MsgTimeoutNow]);
    }

    #[test]
    fn rule_13_a_rejection_of_entries_that_are_known_to_be_there_is_dropped() {
        let mut raft = follower();
        raft.mut_prs().get_mut(3).unwrap().matched = 7;
        let rejection = |reject_hint| {
            let response = message(MessageType::MsgAppendResponse, 3, 5);
            permissive(&raft).check(&Message { reject: true, reject_hint, ..response })
        };
        assert!(rejection(6).is_err() && rejection(7).is_ok());
    }

    #[test]
    fn a_snapshot_without_a_file_and_an_append_with_a_gap_are_dropped() {
        let raft = follower();
        let filter = MessageFilter { has_file: false, ..permissive(&raft) };
        assert_eq!(dropped(&filter, 5), [MessageType::MsgSnapshot]);
        let append = |indexes: &[u64], term| {
            let entries = indexes.iter().map(|index| Entry { index: *index, term, ..Entry::default() });
            let mut append = Message { index: 7, ..message(MessageType::MsgAppend, 2, 5) };
            append.set_entries(entries.collect::<Vec<_>>().into());
            permissive(&raft).check(&append)
        };
        assert!(append(&[8, 9], 5).is_ok());
        assert!(append(&[8, 10], 5).is_err() && append(&[9], 5).is_err());
        assert!(append(&[8], 6).is_err(), "an entry cannot be of a later term than its leader");
    }
}
