//! Detection of lost entries (rule 3). Either a member finds that its log lacks entries that it has
//! acknowledged, or its leader finds it.

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, INVALID_INDEX, Raft, Storage};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Acknowledgements {
    /// Latest time of this leader's clock that came back with an acknowledgement.
    echo: u64,
    lost: Option<u64>,
}

impl Acknowledgements {
    /// The member has acknowledged entries. It responded to a message that this leader sent at `echo`.
    pub fn accepted(&mut self, echo: u64) {
        self.echo = self.echo.max(echo);
    }

    /// The member rejects entries up to `matched`, which it had acknowledged. Returns whether this is the
    /// first proof that it has lost them.
    ///
    /// A rejection that was only delayed proves nothing. So it must respond to a later message than the last
    /// acknowledgement did.
    pub fn rejected(&mut self, matched: u64, echo: u64) -> bool {
        let shows_loss = echo > self.echo && self.lost.is_none();
        if shows_loss {
            self.lost = Some(matched);
        }
        shows_loss
    }

    /// Last entry that the member had acknowledged before it lost entries.
    pub fn lost(&self) -> Option<u64> {
        self.lost
    }
}

/// Whether a response rejects entries that the member has already acknowledged.
pub(super) fn rejects_matched(m: &Message, matched: u64) -> bool {
    m.reject && m.request_snapshot == INVALID_INDEX && m.reject_hint < matched
}

/// Checks whether a message shows that this member has lost entries: its leader counts on more entries than
/// the log holds. If so, returns the last entry that the leader counts on.
///
/// `counts_on` comes with the message. The leader also counts on all entries up to the commit index of a
/// heartbeat. raft-rs would panic if the log ended before that index.
pub(super) fn shows_loss<T: Storage>(raft: &Raft<T>, m: &Message, counts_on: u64) -> Option<u64> {
    let counts_on = match m.get_msg_type() {
        MessageType::MsgHeartbeat => counts_on.max(m.commit),
        MessageType::MsgAppend | MessageType::MsgSnapshot => counts_on,
        _ => return None,
    };
    let is_leaders = m.from != INVALID_ID && m.from != raft.id && m.term > 0 && m.term >= raft.term;
    (is_leaders && counts_on > raft.raft_log.last_index()).then_some(counts_on)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::storage::MemStorage;

    #[test]
    fn a_rejection_shows_a_loss_only_if_it_responds_to_a_later_message_than_the_last_acknowledgement() {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.accepted(20);
        acknowledgements.accepted(10);
        assert!(!acknowledgements.rejected(5, 20), "it may have been delayed");
        assert_eq!(acknowledgements.lost(), None);
        assert!(acknowledgements.rejected(5, 21));
        assert!(!acknowledgements.rejected(4, 30), "it is known already");
        assert_eq!(acknowledgements.lost(), Some(5));
    }

    #[test]
    fn only_a_leader_of_this_term_or_a_later_one_can_show_a_loss() {
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let config = raft::Config { id: 1, election_tick: 10, heartbeat_tick: 2, ..raft::Config::default() };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut raft = Raft::new(&config, storage, &logger).unwrap();
        raft.become_follower(5, 2);
        let last = raft.raft_log.last_index();
        let message = |kind, from, term, commit| {
            let mut m = Message { from, term, commit, ..Message::default() };
            m.set_msg_type(kind);
            m
        };
        let shown = |kind, from, term| shows_loss(&raft, &message(kind, from, term, 0), last + 1);
        for kind in [MessageType::MsgHeartbeat, MessageType::MsgAppend, MessageType::MsgSnapshot] {
            assert_eq!(shown(kind, 2, 5), Some(last + 1));
            assert_eq!([shown(kind, 2, 4), shown(kind, 1, 5), shown(kind, 0, 5)], [None; 3]);
            assert_eq!(shows_loss(&raft, &message(kind, 2, 5, 0), last), None);
        }
        assert_eq!(shown(MessageType::MsgRequestVote, 2, 5), None);
        let heartbeat = message(MessageType::MsgHeartbeat, 2, 5, last + 2);
        assert_eq!(shows_loss(&raft, &heartbeat, 0), Some(last + 2), "its commit counts, too");
    }
}
