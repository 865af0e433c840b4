//! Moves a cluster from tikv/pd to this group, and back.
//!
//! Two things move, one after the other: PD's own work, above all timestamps and IDs, and the keys of other
//! programs in etcd.
//!
//! ```text
//!                                             timestamps, IDs   keys
//!   +-> tikv/pd serves                        tikv/pd           tikv/pd
//!   |     | fence
//!   +-- fenced                                nobody            tikv/pd
//!   |     | copy of PD's records
//!   |   Phase::OldEtcdServes -------------+   this group        tikv/pd
//!   |     | seal or freeze, then import   |
//!   |   Phase::Serving                    |   this group        this group
//!   |     | hand-back                     |
//!   +-- Phase::HandedBack <---------------+   nobody            nobody, or still tikv/pd
//! ```
//! Each arrow first takes something away from its owner, durably, and only then gives it to the other side:
//!
//! - The `fence` is a record in the old etcd that keeps tikv/pd from leading. A new leader serves only once
//!   it has seen that the fence still stands, and the group stops for good if its `watch` finds it gone.
//! - The keys move (`key_move`) when the old etcd can commit nothing more. In place, too many of its members
//!   have sealed their files (`old_files`) for a quorum, and the newest of their logs has every acknowledged
//!   write. After `--adopt`, the leader freezes it. Until then, all members pass calls for those keys on to
//!   the old etcd (`old_etcd`).
//! - A [hand-back](crate::hand_back) is one record, after which the state machine rejects every write.
//!
//! A member that gets no response concludes nothing from it. It waits, and its [`Progress`] says what for.

pub(crate) mod encryption;
pub(crate) mod fence;
pub(crate) mod in_place;
pub(crate) mod inheritance;
pub(crate) mod keep_out;
mod key_changes;
mod key_move;
mod old_etcd;
pub(crate) mod old_files;
mod old_http;
mod priorities;
pub(crate) mod retirement;
pub mod shadow;
mod watch;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use pd_client::old_group::{OldGroup, Permit};
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Compare, Kv, KvError, Op, Phase, StateView, Txn, Writer};
use prost::Message;
use proto::pdpb::Member;
use tokio::time::{Instant, sleep};
use tracing::warn;

use self::inheritance::Origin;
use self::old_files::OldFiles;
use crate::{Members, StartError, Waiting};

/// Longest wait for the disk when the progress is shown.
const DISPLAY_MAX: Duration = Duration::from_millis(500);
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// After this time, a member that could not read the old group no longer expects the cluster from its own
/// log.
const START_MAX: Duration = Duration::from_secs(10);

/// This member's part in a switch. Without one, it does nothing.
pub struct Migration {
    kv: Kv,
    members: Members,
    /// Set if this member has replaced one of tikv/pd in place.
    pub(crate) files: Option<Arc<OldFiles>>,
    /// The member of the old etcd that responded last.
    reached: Mutex<Option<OldGroup>>,
    trouble: Mutex<Option<Trouble>>,
    /// An operator has told this member not to wait for the old etcd any longer.
    accepts_loss: AtomicBool,
    /// No member of tikv/pd is left, so the progress needs no disk.
    is_over: AtomicBool,
    /// A switch in place as it was last read, for the progress while the disk is slow: its permit, and the
    /// members of tikv/pd that may still run.
    in_place: Mutex<(Permit, Vec<Member>)>,
}

/// How far a switch has come, as this member sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// The members of tikv/pd that are still to be replaced in place.
    pub unreplaced: Vec<Member>,
    /// All members of tikv/pd, as long as one of them is still to be replaced.
    pub old_group: Vec<Member>,
    pub old_etcd_serves: bool,
    /// tikv/pd cannot start on this member's old files. The seal comes before the keys move.
    pub is_sealed: bool,
    pub trouble: Option<Trouble>,
}

impl Progress {
    /// The ID of a member in tikv/pd's HTTP routes, which stays that of its predecessor until all members are
    /// replaced.
    ///
    /// An old member takes `members` from our leader, but `health` from its own etcd. If their IDs differ,
    /// tidb-operator 2 takes all pods for failed and does not go on.
    pub fn listed_id(&self, member: &crate::Member) -> u64 {
        self.old_group.iter().find(|old| old.name == member.name).map_or(member.id.0, |old| old.member_id)
    }
}

/// Something about the old group for which an operator must act.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// The replicated records of a switch.
pub(crate) struct Switch {
    pub keys: Keys,
    pub cluster_id: u64,
    /// Set for a switch in place.
    pub permit: Option<Permit>,
    /// Whether the old etcd owns the keys of other programs.
    pub owns_keys: bool,
    /// The revision of the fence there, while it has members.
    fence: i64,
    /// The members of tikv/pd that may still run.
    pub old_members: Vec<Member>,
    /// See [`OldMembers::have_stopped`].
    have_stopped: bool,
    /// See [`OldMembers::stopped`].
    stopped: Vec<u64>,
    /// The record of those members.
    listed: Option<bytes::Bytes>,
}

/// The record of the members of tikv/pd that may still run. Its fields may be added to but never changed.
#[derive(Clone, PartialEq, Message)]
struct OldMembers {
    #[prost(message, repeated, tag = "1")]
    members: Vec<Member>,
    #[prost(int64, tag = "2")]
    fence: i64,
    /// A leader has watched the fence of a frozen etcd until its members stopped. They cannot start again, so
    /// it stands for good.
    #[prost(bool, tag = "3")]
    have_stopped: bool,
    /// The IDs of the members that a leader has seen stop. Each counts on its own, because a machine that is
    /// switched off afterwards looks like one behind a partition.
    #[prost(uint64, repeated, tag = "4")]
    stopped: Vec<u64>,
}

impl Switch {
    /// Reads the disk.
    pub(crate) fn read(kv: &StateView) -> Result<Self, KvError> {
        let cluster_id = kv.cluster_id().unwrap_or(0);
        let keys = Keys::new(cluster_id);
        let damaged =
            |error: &dyn std::fmt::Display| KvError::Storage(format!("a record of the switch: {error}"));
        let get = |key: bytes::Bytes| kv.get(&key).map(|record| record.map(|record| record.value));
        let owning = get(keys.old_etcd())?
            .map(|it| keys::decode_decimal(&it))
            .transpose()
            .map_err(|it| damaged(&it))?;
        let permit = get(keys.switch_permit())?.map(Permit::decode).transpose().map_err(|it| damaged(&it))?;
        let listed = get(keys.old_members())?;
        let decoded = listed.clone().map(OldMembers::decode).transpose().map_err(|it| damaged(&it))?;
        let OldMembers { members: old_members, fence, have_stopped, stopped } = match (&permit, owning) {
            // Until the keys have moved, tikv/pd can return to any member.
            (Some(permit), Some(fence)) => OldMembers {
                members: permit.members.clone(),
                fence: fence.cast_signed(),
                ..OldMembers::default()
            },
            _ => decoded.unwrap_or_default(),
        };
        Ok(Self {
            keys,
            cluster_id,
            permit,
            owns_keys: owning.is_some(),
            fence,
            old_members,
            have_stopped,
            stopped,
            listed,
        })
    }

    /// The write that leaves these as the old members.
    fn keep_old_members(&self, members: Vec<Member>) -> Op {
        match members.is_empty() {
            true => Op::delete(self.keys.old_members()),
            false => Op::put(
                self.keys.old_members(),
                OldMembers {
                    members,
                    fence: self.fence,
                    have_stopped: self.have_stopped,
                    stopped: self.stopped.clone(),
                }
                .encode_to_vec(),
            ),
        }
    }
}

impl Migration {
    pub(crate) fn new(kv: Kv, members: Members, files: Option<Arc<OldFiles>>) -> Arc<Self> {
        let (reached, trouble, accepts_loss, is_over, in_place) = Default::default();
        Arc::new(Self { kv, members, files, reached, trouble, accepts_loss, is_over, in_place })
    }

    /// Waits until a member that replaces one of tikv/pd has the cluster. Deployment tools stop the next old
    /// member afterwards.
    pub(crate) async fn wait_for_cluster(
        &self,
        origin: &Origin,
        waiting: &Waiting,
    ) -> Result<(), StartError> {
        let Some(files) = &self.files else { return Ok(()) };
        let what =
            "waiting for the records of the cluster; if the switch was abandoned, start tikv/pd here instead";
        waiting.set(what, std::iter::empty());
        let began = Instant::now();
        while self.kv.cluster_id().is_none() {
            if let Origin::Unreadable(reason) = origin
                && began.elapsed() >= START_MAX
            {
                return Err(io::Error::other(reason.clone()).into());
            }
            sleep(LOOK_PAUSE).await;
        }
        self.progress().await;
        // A failure is reported and retried while the member runs.
        let _ = self.adjust(files).await;
        Ok(())
    }

    pub async fn progress(&self) -> Progress {
        if !self.is_over.load(Relaxed)
            && let Ok(switch) = self.kv.read_for_display(DISPLAY_MAX, |kv| Switch::read(kv)).await
        {
            self.is_over.store(switch.cluster_id != 0 && switch.old_members.is_empty(), Relaxed);
            *self.in_place.lock() =
                switch.permit.map(|permit| (permit, switch.old_members)).unwrap_or_default();
        }
        let (permit, old_members) = self.in_place.lock().clone();
        let unreplaced = self.unreplaced(&old_members);
        Progress {
            old_group: if unreplaced.is_empty() { Vec::new() } else { permit.members },
            unreplaced,
            old_etcd_serves: self.old_etcd_serves(),
            is_sealed: self.is_sealed(),
            trouble: self.trouble.lock().clone(),
        }
    }

    /// Lets a leader go on without the old members that it waits for, with the keys that it can get.
    ///
    /// # Errors
    /// It does not wait, or could go on without a loss. The text is for the operator.
    pub fn accept_loss(&self) -> Result<(), String> {
        match &*self.trouble.lock() {
            Some(Trouble::Blocked { .. } | Trouble::NotSeenToStop(_)) => {
                warn!("an operator has given up the members of tikv/pd that do not respond");
                self.accepts_loss.store(true, Relaxed);
                Ok(())
            }
            Some(Trouble::Survivors(names)) => Err(format!(
                "tikv/pd still runs on {}, with writes that would be lost; replace it there instead, or stop it first \
                 to give them up",
                names.join(", ")
            )),
            Some(Trouble::Frozen(_) | Trouble::TwoEtcds(_) | Trouble::Returned) | None => {
                Err("this member does not wait for the etcd of tikv/pd".to_owned())
            }
        }
    }

    /// Stops waiting for an old member to be replaced. Returns false and changes nothing while the old etcd
    /// owns the keys, because the member counts for its quorum.
    pub async fn forget(&self, writer: &Writer, name: &str) -> Result<bool, KvError> {
        loop {
            let switch = self.switch().await?;
            let others = switch.old_members.iter().filter(|member| member.name != name).cloned().collect();
            if switch.owns_keys || self.relist(writer, &switch, others).await? {
                return Ok(!switch.owns_keys);
            }
        }
    }

    /// Leaves these as the old members, unless their record has changed since it was read. Without any, a
    /// switch in place is finished.
    async fn relist(&self, writer: &Writer, switch: &Switch, members: Vec<Member>) -> Result<bool, KvError> {
        let finishes = members.is_empty() && !switch.old_members.is_empty();
        let txn = if finishes { self.apply_priorities(switch) } else { Txn::default() };
        let unchanged = Compare::unchanged(switch.keys.old_members(), switch.listed.clone());
        Ok(writer.txn(txn.then(switch.keep_old_members(members)).when(unchanged)).await?.succeeded)
    }

    /// Whether the etcd of tikv/pd owns the keys of other programs.
    fn old_etcd_serves(&self) -> bool {
        match self.kv.phase() {
            Phase::Serving => false,
            Phase::OldEtcdServes => true,
            Phase::HandedBack(record) => record.keeps_etcd,
        }
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.is_sealed.load(Relaxed))
    }

    pub(crate) async fn switch(&self) -> Result<Switch, KvError> {
        self.kv.off_thread(|kv| Switch::read(kv)).await
    }

    fn unreplaced(&self, old_members: &[Member]) -> Vec<Member> {
        let members = self.members.list();
        let is_replaced = |old: &Member| members.iter().any(|member| member.name == old.name);
        old_members.iter().filter(|old| !is_replaced(old)).cloned().collect()
    }

    fn report(&self, trouble: Option<Trouble>) {
        let mut known = self.trouble.lock();
        if let Some(trouble) = trouble.as_ref().filter(|_| *known != trouble) {
            warn!(?trouble, "the switch from tikv/pd needs an operator; see `pd-ctl status`");
        }
        *known = trouble;
    }
}
