//! Proposals from their arrival until they are handed to the apply thread, and the callers that wait for
//! them.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::ConfChangeV2;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Raft, StateRole, Storage};

use super::active_membership::ActiveMembership;
use crate::apply::Waiter;
use crate::inbox::{ChangeOutcome, Payload, Proposal, Reply};
use crate::{Applied, Busy, ProposeError, membership};

/// Largest size of an entry, in bytes. A larger one would delay the heartbeats behind it, and the transport
/// refuses messages with several of them.
const MAX_ENTRY_BYTES: usize = 16 << 20;
/// Limit for entries that are appended and not applied yet. Beyond it, the state machine cannot keep up, and
/// further proposals are refused as busy.
const MAX_UNAPPLIED: u64 = 65_536;

#[derive(Default)]
pub(super) struct PendingProposals {
    incoming: Vec<Proposal>,
    /// Callers that wait for appended data, ordered by index. The apply thread responds to them.
    entries: VecDeque<Waiter>,
    /// Callers that wait for appended membership changes. The Raft thread responds to them once the new
    /// membership is in force.
    changes: Vec<Waiter>,
}

impl PendingProposals {
    pub fn push(&mut self, proposal: Proposal) {
        self.incoming.push(proposal);
    }

    /// Number of proposals that are not appended yet.
    pub fn waiting(&self) -> usize {
        self.incoming.len()
    }

    /// Appends the proposals that wait, in as few messages as their sizes allow, or refuses them. The state
    /// machine has applied the entries up to `applied`. Returns whether there are new entries.
    pub fn append<T: Storage>(
        &mut self,
        raft: &mut Raft<T>,
        members: &mut ActiveMembership,
        applied: u64,
        is_transferring: bool,
    ) -> bool {
        let before = raft.raft_log.last_index();
        let mut batch = ProposalBatch::default();
        for proposal in std::mem::take(&mut self.incoming) {
            if let Err(refusal) = check(&proposal, raft, members, applied, is_transferring) {
                refuse(proposal.reply, refusal);
                continue;
            }
            match proposal.payload {
                Payload::Data(data) => {
                    if batch.bytes + data.len() as u64 > raft.max_msg_size {
                        self.append_batch(std::mem::take(&mut batch), raft);
                    }
                    batch.push(data, proposal.reply);
                }
                Payload::Change(change) => {
                    self.append_batch(std::mem::take(&mut batch), raft);
                    if append_change(change, raft, members) {
                        let (index, term) = (raft.raft_log.last_index(), raft.term);
                        self.changes.push(Waiter { index, term, reply: proposal.reply });
                    } else {
                        refuse(proposal.reply, ProposeError::Busy(Busy::Uncommitted));
                    }
                }
            }
        }
        self.append_batch(batch, raft);
        raft.raft_log.last_index() > before
    }

    fn append_batch<T: Storage>(&mut self, batch: ProposalBatch, raft: &mut Raft<T>) {
        if batch.entries.is_empty() {
            return;
        }
        let first_index = raft.raft_log.last_index() + 1;
        if append(batch.entries, raft) {
            let waiters = batch.replies.into_iter().zip(first_index..);
            self.entries.extend(waiters.map(|(reply, index)| Waiter { index, term: raft.term, reply }));
        } else {
            for reply in batch.replies {
                refuse(reply, ProposeError::Busy(Busy::Uncommitted));
            }
        }
    }

    /// Removes the callers that wait for entries up to `last`. They go to the apply thread with the entries.
    pub fn take_waiters(&mut self, last: u64) -> Vec<Waiter> {
        let count = self.entries.partition_point(|waiter| waiter.index <= last);
        self.entries.drain(..count).collect()
    }

    /// The state machine has accepted or refused a membership change. If it accepted the change, the new
    /// membership is in force. Responds to the caller that waits for it, or for an earlier change that was
    /// overwritten.
    pub fn respond_to_change(&mut self, outcome: ChangeOutcome) {
        let ChangeOutcome { index, term, accepted, output } = outcome;
        let Some(at) = self.changes.iter().position(|waiter| waiter.index <= index) else { return };
        let waiter = self.changes.swap_remove(at);
        let result = if (waiter.index, waiter.term) != (index, term) {
            Err(ProposeError::Unknown)
        } else if accepted.is_some() {
            Ok(Applied { index, term, output })
        } else {
            let reason = std::str::from_utf8(&output).ok().filter(|reason| !reason.is_empty());
            Err(ProposeError::Refused(reason.unwrap_or("the state machine refused the change").into()))
        };
        let _ = waiter.reply.send(result);
    }

    /// This member lost leadership. Nobody knows whether the appended entries will be committed.
    pub fn leadership_lost(&mut self) {
        self.respond_to_appended(&ProposeError::Unknown);
    }

    /// Responds to all callers, because the group ends.
    pub fn end(&mut self) {
        self.respond_to_appended(&ProposeError::NoGroup);
        for proposal in self.incoming.drain(..) {
            refuse(proposal.reply, ProposeError::NoGroup);
        }
    }

    fn respond_to_appended(&mut self, error: &ProposeError) {
        for waiter in self.entries.drain(..).chain(self.changes.drain(..)) {
            refuse(waiter.reply, error.clone());
        }
    }
}

/// Proposals that go into one message.
#[derive(Default)]
struct ProposalBatch {
    entries: Vec<Entry>,
    replies: Vec<Reply>,
    bytes: u64,
}

impl ProposalBatch {
    fn push(&mut self, data: Bytes, reply: Reply) {
        self.bytes += data.len() as u64;
        self.entries.push(Entry { data, ..Entry::default() });
        self.replies.push(reply);
    }
}

/// Whether this member may append a proposal.
fn check<T: Storage>(
    proposal: &Proposal,
    raft: &Raft<T>,
    members: &ActiveMembership,
    applied: u64,
    is_transferring: bool,
) -> Result<(), ProposeError> {
    if raft.state != StateRole::Leader {
        return Err(ProposeError::NotLeader { leader: raft.leader_id });
    }
    if let Some(asked) = proposal.term
        && asked != raft.term
    {
        return Err(ProposeError::StaleTerm { asked, term: raft.term });
    }
    if is_transferring || raft.lead_transferee.is_some() {
        return Err(ProposeError::Busy(Busy::Transferring));
    }
    if raft.raft_log.last_index().saturating_sub(applied) > MAX_UNAPPLIED {
        return Err(ProposeError::Busy(Busy::Unapplied));
    }
    match &proposal.payload {
        Payload::Data(data) if data.len() > MAX_ENTRY_BYTES => Err(ProposeError::Refused(format!(
            "an entry of {} bytes is larger than {MAX_ENTRY_BYTES}",
            data.len()
        ))),
        Payload::Data(_) => Ok(()),
        Payload::Change(_) if raft.has_pending_conf() => Err(ProposeError::Busy(Busy::ChangingMembership)),
        Payload::Change(change) => members.check(change),
    }
}

/// Appends a membership change. A change without content leaves a joint membership. Returns whether it was
/// appended.
pub(super) fn append_change<T: Storage>(
    change: ConfChangeV2,
    raft: &mut Raft<T>,
    members: &mut ActiveMembership,
) -> bool {
    let mut entry = Entry::default();
    entry.set_entry_type(EntryType::EntryConfChangeV2);
    entry.data = membership::explicit(change).encode_to_vec().into();
    // raft-rs decides by its own view whether the membership is joint, so all voters count for a moment.
    let lost = members.count_all(raft);
    let appended = append(vec![entry], raft);
    members.ignore(lost, raft);
    appended
}

/// Gives entries to raft-rs. This happens only on a leader, so that nothing is forwarded (rule 4). Returns
/// whether the entries were appended.
pub(super) fn append<T: Storage>(entries: Vec<Entry>, raft: &mut Raft<T>) -> bool {
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgPropose);
    message.from = raft.id;
    message.set_entries(entries.into());
    raft.state == StateRole::Leader && raft.step(message).is_ok()
}

fn refuse(reply: Reply, error: ProposeError) {
    // The caller may have given up.
    let _ = reply.send(Err(error));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::eraftpb::{ConfChangeSingle, ConfChangeType, ConfState};
    use raft::storage::MemStorage;
    use tokio::sync::oneshot::{self, Receiver};

    type Outcome = Receiver<Result<Applied, ProposeError>>;

    /// The only member of a group leads in term 1. Its log has the first entry of this term.
    fn leader() -> (Raft<MemStorage>, ActiveMembership) {
        let conf = ConfState { voters: vec![1], ..ConfState::default() };
        let storage = MemStorage::new_with_conf_state((vec![1], vec![]));
        let config = raft::Config { id: 1, election_tick: 10, heartbeat_tick: 2, ..raft::Config::default() };
        let mut raft = Raft::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap();
        raft.become_candidate();
        raft.become_leader();
        (raft, ActiveMembership::new(1, conf, 0))
    }

    fn data(bytes: usize) -> Payload {
        Payload::Data(vec![0; bytes].into())
    }

    fn new_learner() -> Payload {
        let change = ConfChangeSingle { change_type: ConfChangeType::AddLearnerNode as i32, node_id: 2 };
        Payload::Change(ConfChangeV2 { changes: vec![change], ..ConfChangeV2::default() })
    }

    fn push(pending: &mut PendingProposals, term: Option<u64>, payload: Payload) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        pending.push(Proposal { term, payload, reply });
        outcome
    }

    /// Entries 2 and 3 and a membership change at 4 are appended. One more proposal has just come in.
    fn pending() -> (PendingProposals, Vec<Outcome>) {
        let ((mut raft, mut members), mut pending) = (leader(), PendingProposals::default());
        let payloads = [data(1), data(1), new_learner()];
        let mut outcomes: Vec<Outcome> = payloads.map(|payload| push(&mut pending, None, payload)).into();
        assert!(pending.append(&mut raft, &mut members, 1, false));
        outcomes.push(push(&mut pending, None, data(1)));
        (pending, outcomes)
    }

    fn errors(outcomes: Vec<Outcome>) -> Vec<Option<ProposeError>> {
        outcomes.into_iter().map(|mut outcome| outcome.try_recv().ok().and_then(Result::err)).collect()
    }

    #[test]
    fn each_caller_goes_along_with_its_entry() {
        let (mut pending, _outcomes) = pending();
        let positions = |waiters: Vec<Waiter>| waiters.iter().map(|w| (w.index, w.term)).collect::<Vec<_>>();
        assert_eq!(positions(pending.take_waiters(1)), []);
        assert_eq!(positions(pending.take_waiters(2)), [(2, 1)]);
        assert_eq!(positions(pending.take_waiters(9)), [(3, 1)], "the change is served by the Raft thread");
    }

    #[test]
    fn the_caller_of_a_change_learns_what_became_of_it() {
        let result = |index, is_accepted: bool, output: &'static str| {
            let (mut pending, mut outcomes) = pending();
            let accepted = is_accepted.then(ConfChangeV2::default);
            pending.respond_to_change(ChangeOutcome { index, term: 1, accepted, output: output.into() });
            outcomes[2].try_recv().ok()
        };
        let refused = |reason: &str| Some(Err(ProposeError::Refused(reason.into())));
        assert_eq!(result(3, true, ""), None, "this is another change");
        assert_eq!(result(4, true, "a"), Some(Ok(Applied { index: 4, term: 1, output: "a".into() })));
        assert_eq!(result(4, false, "a"), refused("a"));
        assert_eq!(result(4, false, ""), refused("the state machine refused the change"));
        assert_eq!(result(5, true, ""), Some(Err(ProposeError::Unknown)), "another change replaced it");
    }

    #[test]
    fn only_the_leader_of_the_term_that_the_caller_names_appends() {
        let ((mut raft, mut members), mut pending) = (leader(), PendingProposals::default());
        let mut refusal = |raft: &mut Raft<MemStorage>, term| {
            let outcome = push(&mut pending, term, data(1));
            assert!(!pending.append(raft, &mut members, 1, false));
            errors(vec![outcome]).remove(0)
        };
        assert_eq!(refusal(&mut raft, Some(7)), Some(ProposeError::StaleTerm { asked: 7, term: 1 }));
        raft.become_follower(2, 3);
        assert_eq!(refusal(&mut raft, None), Some(ProposeError::NotLeader { leader: 3 }));
    }

    #[test]
    fn a_leader_refuses_what_it_cannot_append_now_or_ever() {
        let refusal = |payload, is_transferring| {
            let ((mut raft, mut members), mut pending) = (leader(), PendingProposals::default());
            let outcome = push(&mut pending, None, payload);
            assert!(!pending.append(&mut raft, &mut members, 1, is_transferring));
            errors(vec![outcome]).remove(0)
        };
        assert_eq!(refusal(data(1), true), Some(ProposeError::Busy(Busy::Transferring)));
        let too_large = refusal(data(MAX_ENTRY_BYTES + 1), false);
        assert!(matches!(too_large, Some(ProposeError::Refused(_))));
        let nothing_to_leave = refusal(Payload::Change(ConfChangeV2::default()), false);
        assert!(matches!(nothing_to_leave, Some(ProposeError::Refused(_))));
    }

    #[test]
    fn one_change_is_appended_at_a_time() {
        let ((mut raft, mut members), mut pending) = (leader(), PendingProposals::default());
        let outcomes = [new_learner(), new_learner()].map(|payload| push(&mut pending, None, payload));
        assert!(pending.append(&mut raft, &mut members, 1, false));
        assert_eq!(errors(outcomes.into()), [None, Some(ProposeError::Busy(Busy::ChangingMembership))]);
    }

    #[test]
    fn a_leader_appends_nothing_while_its_state_machine_is_far_behind() {
        let ((mut raft, mut members), mut pending) = (leader(), PendingProposals::default());
        assert!(append(vec![Entry::default(); MAX_UNAPPLIED as usize], &mut raft));
        let outcome = push(&mut pending, None, data(1));
        assert!(!pending.append(&mut raft, &mut members, 0, false));
        assert_eq!(errors(vec![outcome]), [Some(ProposeError::Busy(Busy::Unapplied))]);
        let _outcome = push(&mut pending, None, data(1));
        assert!(pending.append(&mut raft, &mut members, 1, false));
    }

    #[test]
    fn the_outcome_of_appended_entries_is_unknown_when_leadership_is_lost() {
        let (mut pending, outcomes) = pending();
        pending.leadership_lost();
        let unknown = || Some(ProposeError::Unknown);
        assert_eq!(errors(outcomes), [unknown(), unknown(), unknown(), None]);
        assert_eq!(pending.incoming.len(), 1, "the next round refuses it");
    }

    #[test]
    fn all_callers_are_served_when_the_group_ends() {
        let (mut pending, outcomes) = pending();
        pending.end();
        assert_eq!(errors(outcomes), vec![Some(ProposeError::NoGroup); 4]);
    }
}
