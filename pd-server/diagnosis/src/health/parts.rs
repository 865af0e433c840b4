//! The input of the health status: what the leader knows about the cluster, and what this member knows about
//! the members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use api::{HandedBack, ShadowState};
use pd_cluster::{DrStatus, RejectedStore, UnreachedStore};
use pd_member::availability::{CutOff, FailedTransfers};
use pd_member::migration::Progress;
use pd_member::{MemberState, WrongUrl};
use pd_records::config::Unapplied;
use pd_records::failed_calls::RepeatedCall;
use pd_records::gc::GcBarrier;
use scheduler::{ClusterHealth, StoreProblem, Time};

use super::failed_tombstones::FailedTombstone;
use super::garbage::GcNeed;
use super::maintenance::HoldsInForce;
use super::pauses::Pauses;
use super::security::MemberSecurity;

/// The leader's data about the cluster, with the wall time for the planner's times.
#[derive(Clone, Debug, Default)]
pub struct ClusterPart {
    /// The findings of the survey.
    pub health: ClusterHealth,
    /// The planner's time at the survey.
    pub at: Time,
    /// The wall time at the survey, in ms since 1970.
    pub wall_ms_at: u64,
    /// Empty stores whose tombstone cannot be written.
    pub without_tombstone: Vec<FailedTombstone>,
    /// Stores that cannot be reached at their addresses.
    pub unreached: Vec<UnreachedStore>,
    /// Stores that PD does not let register.
    pub rejected: Vec<RejectedStore>,
    /// Stores that send no heartbeats, by ID.
    pub silent: Vec<(u64, StoreProblem)>,
    /// From when PD replaces the replicas of each silent store that is not on hold.
    pub replaced_from: BTreeMap<u64, Time>,
    /// Stores that are being removed.
    pub leaving: Vec<u64>,
    /// The number of stores that stay, and that no label reserves.
    pub ordinary_stores: usize,
    /// The version of a store that could not register again, and `cluster-version`.
    pub version_behind: Option<(String, String)>,
    pub partition: scheduler::Partition,
    pub schedule_denied: Option<super::schedule_denied::Denials>,
    /// The state of DR Auto-Sync, if it is on.
    pub dr_status: Option<Arc<DrStatus>>,
    /// Whether an unsafe recovery runs. It halts scheduling.
    pub is_recovering: bool,
    /// Stores whose disks will soon be full, with the seconds left.
    pub filling: Vec<(u64, u64)>,
    /// Stores that are newer than any tested release, with their versions.
    pub untested: Vec<(u64, String)>,
    /// The resolved timestamps of the connected stores.
    pub resolved: Vec<(u64, u64)>,
    pub work: Vec<api::Work>,
    /// See [`scheduler::Serving::has_hidden_absence`].
    pub has_hidden_absence: bool,
}

impl ClusterPart {
    pub fn is_silent(&self, store: u64) -> bool {
        self.silent.binary_search_by_key(&store, |(id, _)| *id).is_ok()
    }

    /// Whether the store is silent only because PD rejects it.
    pub fn is_rejected(&self, store: u64) -> bool {
        self.rejected.iter().any(|it| it.is_known && it.id == store)
    }

    /// Converts a time of the planner to ms since 1970.
    pub fn wall_ms(&self, time: Time) -> u64 {
        let (ahead, behind) = (time.ms_since(self.at), self.at.ms_since(time));
        self.wall_ms_at.saturating_add(ahead).saturating_sub(behind)
    }
}

/// The state of this member, and its view of the other members.
#[derive(Clone, Debug, Default)]
pub struct MemberPart {
    pub as_of_ms: u64,
    pub name: String,
    /// Address for clients and stores, `host:port`.
    pub address: String,
    /// Version and build of the program.
    pub version: String,
    /// True if the members need certificates.
    pub uses_tls: bool,
    pub leader: Option<String>,
    /// True if this member is the Raft leader.
    pub leading: bool,
    /// True if this member leads and may respond, because it has a lease and a bound of timestamps.
    pub serves: bool,
    pub is_learner: bool,
    pub term: u64,
    /// When the group lost its leader, in ms since 1970.
    pub no_leader_since_ms: Option<u64>,
    /// `None` before the group has chosen its cluster ID.
    pub cluster_id: Option<u64>,
    /// `None` if the disk does not respond in time.
    pub bootstrapped: Option<bool>,
    /// The ID of another cluster whose stores or clients have called this member while it was empty.
    pub expected_cluster_id: Option<u64>,
    pub others: Vec<MemberState>,
    /// How the members protect their connections, by name.
    pub security: BTreeMap<String, MemberSecurity>,
    pub installations: BTreeMap<String, Installation>,
    /// For how long the planner of this leader has not responded, if that is too long.
    pub planner_stuck_ms: Option<u64>,
    /// Set if the disk is full.
    pub disk: Option<disk::Full>,
    /// Names of the members whose log or state machine is stalled. A follower knows this only of itself.
    pub stalled: Vec<String>,
    /// The same for those that wait for a snapshot or install it.
    pub in_snapshot: Vec<String>,
    /// How far this member's clock is held back, in ms.
    pub clock_ahead_ms: u64,
    /// The other members' clocks by name, in ms ahead of this one.
    pub clock_offsets: Vec<(String, i64)>,
    /// How far the next timestamp is ahead of the clock, in ms.
    pub timestamps_ahead_ms: u64,
    /// Settings of the group that have no effect.
    pub unapplied: Vec<Unapplied>,
    /// The barrier or transaction that needs the oldest snapshots. Only the leader looks for it.
    pub gc_need: Option<GcNeed>,
    /// The GC safe point, unless it has advanced lately. Only the leader reads it.
    pub standing_safe_point: Option<u64>,
    pub unconfirmed_barrier: Option<GcBarrier>,
    /// Where another group with this cluster's ID responds.
    pub second_group: Option<String>,
    pub holds: HoldsInForce,
    pub mutes: Vec<api::Mute>,
    /// Set if this member leads and announces a URL that does not work.
    pub wrong_url: Option<WrongUrl>,
    /// Set if this member leads and most clients reach only a follower.
    pub cut_off: Option<CutOff>,
    pub failed_transfers: Option<FailedTransfers>,
    pub unanswered_elections: u32,
    pub dns_outage_ms: Option<u64>,
    pub quota: pd_kv::state::Quota,
    pub largest_prefix: Option<(Vec<u8>, u64)>,
    pub pauses: Pauses,
    pub shadow: Option<ShadowState>,
    /// Set once this group has stopped for good.
    pub handed_back: Option<Arc<HandedBack>>,
    pub switch: Progress,
    /// The calls that keep failing at this member.
    pub failed_calls: Vec<RepeatedCall>,
    /// The hosts of the stores that this member has rejected within the last minute, because their certificates
    /// lack the role. Such stores run, although they send no heartbeats.
    pub rejected_store_hosts: BTreeSet<IpAddr>,
}

/// What a member says about its host. An empty text means that there is no such problem.
#[derive(Clone, Debug, Default)]
pub struct Installation {
    pub file_mistakes: String,
    pub stray_tikv_pd: String,
    pub backup_problem: String,
    pub encrypts: bool,
    /// The free bytes on its disk, if they are few.
    pub low_space: Option<u64>,
}
