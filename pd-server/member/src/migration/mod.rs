//! Moves a cluster from tikv/pd to this group, and back.
//!
//! [`pd_decisions::switch`] explains the stages and takes the decisions, and `duties` carries them out. Until
//! the keys of other programs have moved, all members pass calls for them on to the old etcd (`old_etcd`). A
//! member's [`Progress`] says what it waits for.

mod duties;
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

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use pd_client::old_group::{OldGroup, Permit};
pub use pd_decisions::switch::Trouble;
use pd_decisions::switch::{Records, Stage};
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

/// The replicated records of a switch.
pub(crate) struct Switch {
    pub keys: Keys,
    pub cluster_id: u64,
    /// Set for a switch in place.
    pub permit: Option<Permit>,
    pub stage: Stage,
    pub old: OldMembers,
    /// The stored form of `old`.
    listed: Option<bytes::Bytes>,
}

/// The record of the members of tikv/pd that may still run. Its fields may be added to but never changed.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OldMembers {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Member>,
    /// The revision of the fence.
    #[prost(int64, tag = "2")]
    fence: i64,
    /// See [`Stage::Stopped`].
    #[prost(bool, tag = "3")]
    have_stopped: bool,
    /// The IDs of the members that a leader has seen stop.
    #[prost(uint64, repeated, tag = "4")]
    stopped: Vec<u64>,
}

impl Switch {
    /// Reads the disk.
    pub(crate) fn read(kv: &StateView) -> Result<Self, KvError> {
        let cluster_id = kv.cluster_id().unwrap_or(0);
        let keys = Keys::new(cluster_id);
        let get = |key: bytes::Bytes| kv.get(&key).map(|record| record.map(|record| record.value));
        let owning =
            get(keys.old_etcd())?.map(|it| keys::decode_decimal(&it)).transpose().map_err(damaged)?;
        let permit = get(keys.switch_permit())?.map(Permit::decode).transpose().map_err(damaged)?;
        let listed = get(keys.old_members())?;
        let decoded = listed.clone().map(OldMembers::decode).transpose().map_err(damaged)?;
        let old = match (&permit, owning) {
            // Until the keys have moved, tikv/pd can return to any member.
            (Some(permit), Some(fence)) => OldMembers {
                members: permit.members.clone(),
                fence: fence.cast_signed(),
                ..OldMembers::default()
            },
            _ => decoded.unwrap_or_default(),
        };
        let stage = Stage::of(Records {
            has_permit: permit.is_some(),
            old_etcd_has_keys: owning.is_some(),
            has_old_members: !old.members.is_empty(),
            have_stopped: old.have_stopped,
            is_handed_back: matches!(kv.phase(), Phase::HandedBack(_)),
        });
        Ok(Self { keys, cluster_id, permit, stage, old, listed })
    }

    /// The permit, while the members are being replaced.
    fn open_permit(&self) -> Option<&Permit> {
        self.permit.as_ref().filter(|_| matches!(self.stage, Stage::Replacing | Stage::Sealed))
    }
}

impl OldMembers {
    fn write(&self, keys: &Keys) -> Op {
        match self.members.is_empty() {
            true => Op::delete(keys.old_members()),
            false => Op::put(keys.old_members(), self.encode_to_vec()),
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
        let what = "waiting for the records of the cluster; after a switch back, start tikv/pd here instead";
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
            self.is_over.store(switch.cluster_id != 0 && switch.stage == Stage::Finished, Relaxed);
            *self.in_place.lock() =
                switch.permit.map(|permit| (permit, switch.old.members)).unwrap_or_default();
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
            Some(trouble) if trouble.allows_loss() => {
                warn!("an operator has given up the members of tikv/pd that do not respond");
                self.accepts_loss.store(true, Relaxed);
                Ok(())
            }
            Some(Trouble::Survivors(names)) => Err(format!(
                "tikv/pd still runs on {}, with writes that would be lost; replace it there instead, or stop it first \
                 to give them up",
                names.join(", ")
            )),
            Some(_) | None => Err("this member does not wait for the etcd of tikv/pd".to_owned()),
        }
    }

    /// Stops waiting for an old member to be replaced. Returns false and changes nothing while the old etcd
    /// owns the keys, because the member counts for its quorum.
    pub async fn forget(&self, writer: &Writer, name: &str) -> Result<bool, KvError> {
        loop {
            let switch = self.switch().await?;
            if switch.stage.old_etcd_has_keys() {
                return Ok(false);
            }
            let mut others = switch.old.clone();
            others.members.retain(|member| member.name != name);
            if self.relist(writer, &switch, others).await? {
                return Ok(true);
            }
        }
    }

    /// The writes that rename members in the permit, by which the way back finds their places. Each pair has
    /// the old name and the new one.
    pub(crate) async fn renames(&self, renamed: &[(String, String)]) -> Result<Txn, KvError> {
        let read = |kv: &Kv| kv.get(&Keys::new(kv.cluster_id().unwrap_or(0)).switch_permit());
        let Some(record) = self.kv.off_thread(read).await? else { return Ok(Txn::default()) };
        let mut permit = Permit::decode(record.value.clone()).map_err(damaged)?;
        for member in &mut permit.members {
            if let Some((_, new)) = renamed.iter().find(|(old, _)| *old == member.name) {
                member.name.clone_from(new);
            }
        }
        let put = Op::put(record.key.clone(), permit.encode_to_vec());
        Ok(Txn::of(vec![put]).when(Compare::value(record.key, record.value)))
    }

    /// Records the old members, unless their record has changed since it was read. Without any, a switch in
    /// place is finished.
    async fn relist(&self, writer: &Writer, switch: &Switch, old: OldMembers) -> Result<bool, KvError> {
        let txn = if old.members.is_empty() { self.apply_priorities(switch) } else { Txn::default() };
        let unchanged = Compare::unchanged(switch.keys.old_members(), switch.listed.clone());
        Ok(writer.txn(txn.then(old.write(&switch.keys)).when(unchanged)).await?.succeeded)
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

fn damaged(error: impl std::fmt::Display) -> KvError {
    KvError::Storage(format!("a record of the switch: {error}"))
}
