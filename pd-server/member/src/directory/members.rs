//! The members and their states, for the rest of the program.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupStatus, Role};

use super::calls;
use super::member_directory::MemberDirectory;
use super::membership_end::MembershipEnd;
use crate::{Member, MemberId, MemberRole, MemberState, WrongUrl};

/// The leader considers a member healthy if it received a message from it within this time, which is that of
/// several heartbeats.
pub(crate) const HEALTHY_MS: u64 = 1_000;

/// Read access to all members. Cheap to clone.
#[derive(Clone)]
pub struct Members {
    directory: Arc<MemberDirectory>,
}

impl Members {
    pub fn new(directory: Arc<MemberDirectory>) -> Self {
        Self { directory }
    }

    pub fn own(&self) -> &Member {
        self.directory.own()
    }

    /// Whether this member has joined, but has not received the state of the group yet.
    pub fn is_own_empty(&self) -> bool {
        self.directory.joins() && self.directory.cluster_id().is_none()
    }

    /// All members, including learners, sorted by ID. The fixed order keeps responses equal byte by byte.
    pub fn list(&self) -> Vec<Member> {
        self.directory.listed_members()
    }

    /// A member with the URLs that it last announced. Its record can be older, for example while this member
    /// catches up.
    pub fn get(&self, id: MemberId) -> Option<Member> {
        self.directory.members().remove(&id).map(|member| self.directory.as_announced(member))
    }

    /// The ID of a former member with this name that was removed permanently.
    pub fn removed_id(&self, name: &str) -> Option<MemberId> {
        let removed = self.directory.member_records().removed;
        removed.into_iter().find(|(_, former)| former == name).map(|(id, _)| id)
    }

    /// The name of a member whose last handshake came from a version without staged writes.
    pub fn without_staged_writes(&self) -> Option<String> {
        let mut handshakes = self.directory.handshakes().into_iter();
        handshakes.find(|(_, record)| !record.identity.has_staged_writes).map(|(name, _)| name)
    }

    /// The states of all members, sorted by ID.
    pub fn states(&self) -> Vec<MemberState> {
        let member_records = self.directory.member_records();
        let status = self.directory.status().map(|status| status.borrow().clone()).unwrap_or_default();
        let state = |member: Member| MemberState {
            leader_priority: member_records.members.get(&member.id).map_or(0, |known| known.leader_priority),
            ..self.state(member, &status)
        };
        self.list().into_iter().map(state).collect()
    }

    /// Whether the leader has recently received a message from this member. `None` if this member is not the
    /// leader and cannot know. A member considers itself healthy until it has left the group.
    pub fn healthy(&self, id: MemberId) -> Option<bool> {
        if id == self.directory.own().id {
            return Some(self.ended_membership().is_none());
        }
        let status = self.directory.status()?.borrow();
        match status.role {
            Role::Leader => Some(status.progress.iter().any(|p| p.id == id.0 && p.heard_ms <= HEALTHY_MS)),
            Role::Follower | Role::PreCandidate | Role::Candidate => None,
        }
    }

    /// A URL that this member announces although it does not lead there. `None` if the queried member is not
    /// the leader.
    pub fn wrong_url(&self, id: MemberId) -> Option<WrongUrl> {
        let leads = self.directory.status()?.borrow().role == Role::Leader;
        self.directory.wrong_urls().get(&id).filter(|_| leads).cloned()
    }

    /// For how long DNS has not responded to this member's lookups of the others.
    pub fn dns_outage(&self) -> Option<Duration> {
        let urls =
            self.directory.others().into_values().filter_map(|other| other.peer_urls.into_iter().next());
        urls.filter_map(|url| self.directory.tls().dns_outage(&url)).max()
    }

    /// Removes the members that clients cannot reach from a group status.
    pub fn reached(&self, mut status: GroupStatus) -> GroupStatus {
        let wrong = self.directory.wrong_urls();
        status.progress.retain(|other| !wrong.contains_key(&MemberId(other.id)));
        status
    }

    /// Resolves when this member has left its group, with the reason.
    pub fn membership_end(&self) -> impl Future<Output = MembershipEnd> + Send + 'static {
        let mut membership_end = self.directory.membership_end();
        async move {
            loop {
                if let Some(membership_end) = membership_end.borrow_and_update().clone() {
                    return membership_end;
                }
                if membership_end.changed().await.is_err() {
                    // The process is stopping for another reason.
                    std::future::pending::<()>().await;
                }
            }
        }
    }

    /// Why this member has left its group. `None` while it takes part.
    pub fn ended_membership(&self) -> Option<MembershipEnd> {
        self.directory.membership_end().borrow().clone()
    }

    /// A removed member hears from no leader, but clients ignore a list of members without one. So it asks.
    pub async fn leader_after_removal(&self) -> Option<Member> {
        self.ended_membership()?;
        let others: Vec<Member> = self.directory.others().into_values().collect();
        let name = calls::leader(self.directory.tls(), &others, self.directory.identity().cluster_id).await?;
        others.into_iter().find(|other| other.name == name)
    }

    /// Replaces the member IDs in a text of the Raft core with the members' names.
    pub fn named(&self, text: &str) -> String {
        let members = self.directory.members();
        members
            .values()
            .fold(text.to_owned(), |text, member| text.replace(&member.id.0.to_string(), &member.name))
    }

    pub fn directory(&self) -> &Arc<MemberDirectory> {
        &self.directory
    }

    fn state(&self, member: Member, status: &GroupStatus) -> MemberState {
        let id = member.id.0;
        let role = if status.leader == id {
            MemberRole::Leader
        } else if status.conf_state.voters.contains(&id) || status.conf_state.voters_outgoing.contains(&id) {
            MemberRole::Follower
        } else {
            MemberRole::Learner
        };
        let seen = status.progress.iter().find(|seen| seen.id == id);
        let is_own = member.id == self.directory.own().id;
        // A new leader does not know the log of a member that has not responded yet. That does not mean that
        // the log is empty.
        let matched = seen.map(|seen| seen.matched).filter(|matched| *matched > 0);
        let index = matched.or(is_own.then_some(status.applied));
        let healthy = self.healthy(member.id);
        MemberState {
            role,
            leader_priority: 0,
            healthy,
            is_empty: healthy == Some(false) && self.directory.is_emptied(member.id),
            silent_ms: seen
                .map(|seen| seen.heard_ms)
                .or((is_own && status.role == Role::Leader).then_some(0)),
            index,
            lag_entries: index.map(|index| status.last.saturating_sub(index)),
            stuck_ms: seen.map(|seen| seen.stuck_ms),
            lost_entries: seen.is_some_and(|seen| seen.lost_entries),
            disk_full: self.directory.full_disks().contains(&id),
            wrong_url: self.wrong_url(member.id),
            member,
        }
    }
}
