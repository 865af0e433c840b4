//! The tasks of a leader in its term. The leader first becomes ready to serve, and then runs its periodic
//! tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::restore::{RestoredSnapshot, first_revision};
use pd_kv::state::{BOUND_AHEAD_NS, BOUND_ROOM_NS, Compare, KeyRange, KvError, Op, Revision, Txn, Writer};
use pd_kv::term::Term;
use pd_records::config::ignored_controller_settings;
use pd_records::keyspaces::{DEFAULT_KEYSPACE, DEFAULT_KEYSPACE_ID, Keyspace, KeyspaceState, NO_KEYSPACE_ID};
use pd_records::resource_control::{DEFAULT_GROUP, default_group};
use pd_records::tso::{TimestampWindow, TsoState};
use prost::Message;
use proto::resource_manager::{Consumption, ResourceGroup};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::LeaderTerms;
use super::retention::keep_compacting;
use crate::directory::member_records;
use crate::migration::inheritance::Origin;

/// Interval at which the timestamp bound is raised. The bound is three times as far ahead of the clock, so
/// that one or two slow writes do no harm.
const BOUND_PAUSE: Duration = Duration::from_secs(1);

/// The system clock counts as set back if it loses more than this between two bounds, in ms. NTP slews it by
/// far less.
const SETBACK_MS_MIN: i128 = 150;

/// Pause before a failed write is tried again. If leadership is lost, the whole task is dropped.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Interval of the warning that the cluster to take over cannot be read.
const UNREADABLE_PAUSE: Duration = Duration::from_secs(10);

/// Interval of the warning that the clocks of too few members are known.
const CLOCKS_TIMEOUT: Duration = Duration::from_secs(1);

/// Configuration of the clients' resource control, as tikv/pd writes it at its start. Clients wait until it
/// exists.
const CONTROLLER: &str = concat!(
    r#"{"degraded-mode-wait-duration":"0s","ltb-max-wait-duration":"30s","ltb-token-rpc-max-delay":"1s","#,
    r#""request-unit":{"read-base-cost":0.125,"read-per-batch-base-cost":0.5,"#,
    r#""read-cost-per-byte":0.0000152587890625,"write-base-cost":1,"write-per-batch-base-cost":1,"#,
    r#""write-cost-per-byte":0.0009765625,"read-cpu-ms-cost":0.3333333333333333},"#,
    r#""enable-controller-trace-log":"false","push-metrics-address":"","push-metrics-interval":"0s"}"#,
);

pub(super) struct LeaderTerm {
    pub(super) term: Term,
    pub(super) writer: Writer,
    pub(super) member: Arc<LeaderTerms>,
}

impl LeaderTerm {
    /// Runs until it is dropped, when leadership is lost.
    pub(super) async fn run(self) {
        self.member.tso.set_state(self.term.0, TsoState::Preparing);
        self.compare_clocks().await;
        loop {
            let (keys, window) = self.prepare_until_done().await;
            self.member.tso.set_state(self.term.0, TsoState::Serving(window));
            self.member.leadership.set_ready(self.term);
            self.log_election();
            tokio::select! {
                // Checks the cluster ID first, so that no timestamp bound of the old ID takes effect after
                // the change.
                biased;
                () = self.cluster_id_changed(&keys) => {}
                () = self.keep_all(&keys, window) => return,
            }
            self.member.tso.set_state(self.term.0, TsoState::Preparing);
            self.member.leadership.set_preparing(self.term);
            info!(term = self.term.0, "the cluster ID has changed, so the leader prepares again");
        }
    }

    async fn prepare_until_done(&self) -> (Keys, TimestampWindow) {
        loop {
            match self.prepare().await {
                Ok(prepared) => return prepared,
                Err(error) => {
                    debug!(term = self.term.0, %error, "leader not ready yet");
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    fn log_election(&self) {
        let own = self.member.members.own();
        info!(
            name = own.name,
            pid = std::process::id(),
            term = self.term.0,
            member_id = own.id.0,
            "leader elected"
        );
    }

    /// Runs the periodic tasks of the leader.
    async fn keep_all(&self, keys: &Keys, window: TimestampWindow) {
        tokio::join!(
            self.keep_bound(keys, window),
            self.keep_records(keys),
            self.look_after_group(),
            self.keep_history(),
        );
    }

    async fn look_after_group(&self) {
        let LeaderTerms { members, membership, availability, other_groups, .. } = &*self.member;
        if !members.directory().is_shadow {
            tokio::join!(
                availability.lead(self.term),
                membership.check_urls(),
                other_groups.watch(),
                membership.keep_promoting(self.term)
            );
        }
    }

    /// Resolves when the group has another cluster ID than that of `keys`. This happens when a new group gets
    /// the ID of a lost one.
    async fn cluster_id_changed(&self, keys: &Keys) {
        let mut changed = self.writer.config_changed();
        while self.writer.cluster_id().map(Keys::new).as_ref() == Some(keys) {
            if changed.changed().await.is_err() {
                // The process stops.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until the clocks of a majority are known. Otherwise, a wrong clock of this member could get into
    /// the timestamp bound, which never goes back (rule 6). A member that has run for a while knows the
    /// clocks. A member that has just started learns them in its handshakes, and a leader has reached a
    /// majority of the others.
    async fn compare_clocks(&self) {
        let voters = self.member.leadership.status().borrow().conf_state.voters.len();
        while timeout(CLOCKS_TIMEOUT, self.member.clock.compared(voters)).await.is_err() {
            warn!(term = self.term.0, "no timestamps yet: the clocks of too few members are known");
        }
    }

    /// Prepares this member to serve. The order matters. The cluster ID comes first, because it is part of
    /// the keys. Then comes the bound, from which this member may allocate timestamps. The records that
    /// clients wait for must exist before clients learn of this leader.
    async fn prepare(&self) -> Result<(Keys, TimestampWindow), KvError> {
        let cluster_id = match self.writer.cluster_id() {
            Some(id) => id,
            None => self.draw_cluster_id().await?,
        };
        if let Origin::Snapshot(restored) = &self.member.origin
            && let Some(data_dir) = restored.path().parent()
        {
            RestoredSnapshot::remove_from(data_dir);
        }
        self.member.migration.confirm_fence(&self.writer).await?;
        self.member.other_groups.check_before_serving().await;
        let keys = Keys::new(cluster_id);
        let bound = self.writer.raise_bound(keys.timestamp(), self.member.clock.now_ns()).await?;
        self.seed(keys::resource_group_settings(None, DEFAULT_GROUP), default_resource_group()).await?;
        let controller = self.member.first_controller.clone().unwrap_or_else(|| CONTROLLER.into());
        let stored =
            self.seed(Bytes::from_static(keys::RESOURCE_GROUP_CONTROLLER), controller.clone()).await?;
        for setting in ignored_controller_settings(&controller, &stored) {
            warn!(
                "{setting} in the configuration file is ignored, because the group has stored another value. \
                 To change that, run: pd-ctl resource-manager config controller set"
            );
        }
        let created_at = self.member.clock.now_ns() / 1_000_000_000;
        self.seed(keys.keyspace_meta(DEFAULT_KEYSPACE_ID), default_keyspace(created_at)).await?;
        self.seed(keys.keyspace_id(DEFAULT_KEYSPACE), keys::encode_decimal(DEFAULT_KEYSPACE_ID.into()))
            .await?;
        Ok((keys, TimestampWindow::new(self.term.0, bound)))
    }

    /// Draws a cluster ID, or takes over a cluster of tikv/pd. If the log already has an ID that this member
    /// has not applied yet, that ID stays.
    async fn draw_cluster_id(&self) -> Result<u64, KvError> {
        let no_id = || KvError::Storage("the cluster ID cannot be read".into());
        let drawn = match &self.member.origin {
            Origin::Own => {
                let seconds = self.member.clock.now_ns() / 1_000_000_000;
                (seconds << 32) | u64::from(rand::random::<u32>()).max(1)
            }
            Origin::Snapshot(restored) => self.write_restored(restored).await?,
            Origin::Unreadable(reason) => {
                // Once this empty transaction is applied, this member knows whether an earlier start has
                // written the cluster ID.
                let nothing = Txn::default().when(Compare::absent(keys::CLUSTER_ID));
                if self.writer.txn(nothing).await?.succeeded {
                    warn!(reason, "no cluster yet: start this member again once the old one can be read");
                    sleep(UNREADABLE_PAUSE).await;
                }
                return self.writer.cluster_id().ok_or_else(no_id);
            }
            Origin::TakenOver(inheritance) => {
                if !self.begin_copy(first_revision(inheritance.revision, inheritance.bound_ns)).await? {
                    return self.writer.cluster_id().ok_or_else(no_id);
                }
                // The cluster ID is written last. Without it, the next start writes all these records again.
                for part in inheritance.parts() {
                    let part = Txn::of(part).when(Compare::absent(keys::CLUSTER_ID));
                    self.writer.txn(part).await?;
                }
                let (cluster_id, records) = (inheritance.cluster_id, inheritance.records.len());
                info!(cluster_id, records, "the records of tikv/pd are copied");
                cluster_id
            }
        };
        let put = Op::put(keys::CLUSTER_ID, keys::encode_be(drawn));
        let written = self.writer.txn(Txn::of(vec![put]).when(Compare::absent(keys::CLUSTER_ID))).await?;
        if written.succeeded {
            info!(cluster_id = drawn, "cluster ID chosen");
        }
        self.writer.cluster_id().ok_or_else(no_id)
    }

    /// Prepares the state for the records of an old group, and returns false if this group already has a
    /// cluster. Revisions continue at `first`, because clients that watch from a revision of the old group
    /// would otherwise miss changes.
    async fn begin_copy(&self, first: Revision) -> Result<bool, KvError> {
        // An interrupted copy may have left records that the source has deleted since.
        let clear = Op::Delete { range: KeyRange::prefix(""), prev_kv: false };
        // Once this is applied, only this leader can write.
        let is_new = Txn::of(vec![clear]).when(Compare::absent(keys::CLUSTER_ID));
        let is_new = self.writer.txn(is_new).await?.succeeded;
        if is_new {
            self.writer.raise_revision(first).await?;
        }
        Ok(is_new)
    }

    /// Writes the records of a snapshot, and returns its cluster ID. That is written last, so an interrupted
    /// start writes all records again.
    async fn write_restored(&self, restored: &RestoredSnapshot) -> Result<u64, KvError> {
        let failed = |error: std::io::Error| {
            warn!(path = %restored.path().display(), %error, "no cluster yet: the snapshot cannot be read");
            KvError::Storage(format!("the snapshot: {error}"))
        };
        let (cluster_id, records) = (restored.cluster_id, restored.records);
        if !self.begin_copy(first_revision(restored.revision, restored.bound_ns)).await? {
            return Ok(cluster_id);
        }
        info!(
            cluster_id,
            records,
            halts_scheduling = restored.halts_scheduling,
            "restoring the state from a snapshot"
        );
        let mut parts = restored.parts().map_err(failed)?;
        loop {
            let read = tokio::task::spawn_blocking(move || parts.next_part().map(|part| (part, parts)));
            let (part, rest) = read.await.map_err(std::io::Error::other).flatten().map_err(failed)?;
            let Some(part) = part else { return Ok(cluster_id) };
            self.writer.run(part).await?;
            parts = rest;
        }
    }

    /// Writes a record unless it exists, and returns its value.
    async fn seed(&self, key: Bytes, value: Bytes) -> Result<Bytes, KvError> {
        let asked = key.clone();
        if let Some(stored) = self.writer.off_thread(move |kv| kv.get(&asked)).await? {
            return Ok(stored.value);
        }
        let put = Txn::of(vec![Op::put(key.clone(), value.clone())]);
        self.writer.txn(put.when(Compare::absent(key))).await?;
        Ok(value)
    }

    /// Raises the bound ahead of the allocated timestamps, every second and whenever the window is used up.
    async fn keep_bound(&self, keys: &Keys, first: TimestampWindow) {
        let (mut pause, counters) = (BOUND_PAUSE, self.member.tso.counters());
        let mut last = (Instant::now(), self.member.clock.unguarded_ms());
        let (mut raised, mut bound_ms) = (last.0, first.bound_ms);
        loop {
            let now = (Instant::now(), self.member.clock.unguarded_ms());
            if (now.0 - last.0).as_millis().cast_signed() - i128::from(now.1 - last.1) > SETBACK_MS_MIN {
                counters.clock_setbacks.fetch_add(1, Relaxed);
            }
            last = now;

            let is_wanted =
                timeout(pause, self.member.tso.bound_wanted()).await.is_ok() || pause == RETRY_PAUSE;
            // While timestamps are ahead of the clock, needless raises would move the next leader's start.
            let used_ms = counters.physical_ms.load(Relaxed).cast_signed().max(first.start_ms);
            let room_ms = bound_ms.saturating_sub(used_ms.max(self.member.clock.now_ms()));
            if !is_wanted && room_ms > (BOUND_AHEAD_NS / 1_000_000).cast_signed() {
                continue;
            }

            // Each raise grants this much time, so more of them would let a flood of requests run ahead of
            // the clock.
            sleep(Duration::from_nanos(BOUND_ROOM_NS).saturating_sub(raised.elapsed())).await;
            let asked = Instant::now();
            pause = match self.writer.raise_bound(keys.timestamp(), self.member.clock.now_ns()).await {
                Ok(bound) => {
                    raised = asked;
                    counters.bounds_saved.fetch_add(1, Relaxed);
                    bound_ms = TimestampWindow::new(self.term.0, bound).bound_ms;
                    self.member
                        .tso
                        .set_state(self.term.0, TsoState::Serving(TimestampWindow { bound_ms, ..first }));
                    BOUND_PAUSE
                }
                Err(error) => {
                    warn!(term = self.term.0, %error, "cannot raise the timestamp bound");
                    RETRY_PAUSE
                }
            };
        }
    }

    /// Writes what members report about themselves. For this member it does so immediately, for the others
    /// after their handshake.
    async fn keep_records(&self, keys: &Keys) {
        let mut changed = self.member.members.directory().changed();
        let mut leader_written = false;
        loop {
            changed.borrow_and_update();
            let Ok(mut txn) = self.new_records(keys).await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            if !leader_written {
                txn.then.push(member_records::put_leader(keys, self.member.members.own()));
            }
            if !txn.then.is_empty() {
                match self.writer.txn(txn).await {
                    Ok(done) if done.succeeded => leader_written = true,
                    // One of the members was removed in the meantime. The next attempt leaves it out.
                    Ok(_) => {
                        sleep(RETRY_PAUSE).await;
                        continue;
                    }
                    Err(error) => {
                        warn!(term = self.term.0, %error, "cannot write the member records");
                        sleep(RETRY_PAUSE).await;
                        continue;
                    }
                }
            }
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    async fn new_records(&self, keys: &Keys) -> Result<Txn, KvError> {
        let directory = self.member.members.directory();
        let (recorded, announced) = (directory.members(), directory.unrecorded());
        let mut txn = member_records::put(keys, &announced);

        let mut renamed = Vec::new();
        for (member, _) in announced {
            if let Some(former) = recorded.get(&member.id).filter(|former| former.name != member.name) {
                txn.then.extend(member_records::rename(keys, &member, &former.name));
                renamed.push((former.name.clone(), member.name));
            }
        }
        if !renamed.is_empty() {
            let in_permit = self.member.migration.renames(&renamed).await?;
            txn.compares.extend(in_permit.compares);
            txn.then.extend(in_permit.then);
        }
        Ok(txn)
    }

    /// Removes history of the state that is older than one hour.
    async fn keep_history(&self) {
        let compact = |revision| async move {
            match self.writer.compact(revision).await {
                Ok(start) => debug!(start = start.0, "history compacted"),
                Err(error) => warn!(term = self.term.0, %error, "history not compacted"),
            }
        };
        keep_compacting(&self.member.retention, || self.writer.revision(), compact).await;
    }
}

/// The record of the default keyspace, as tikv/pd writes it.
fn default_keyspace(created_at_s: u64) -> Bytes {
    let created_at_s = i64::try_from(created_at_s).unwrap_or(i64::MAX);
    let keyspace = Keyspace {
        id: DEFAULT_KEYSPACE_ID,
        name: DEFAULT_KEYSPACE.to_owned(),
        state: KeyspaceState::Enabled,
        created_at_s,
        state_changed_at_s: created_at_s,
        config: [("region_bound_type".to_owned(), "txn".to_owned())].into(),
    };
    keyspace.encode()
}

/// The record of the default resource group, as tikv/pd writes it.
fn default_resource_group() -> Bytes {
    let group = ResourceGroup { ru_stats: Some(Consumption::default()), ..default_group(NO_KEYSPACE_ID) };
    group.encode_to_vec().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_what_tikv_pd_writes() {
        let recorded = "0a0764656661756c7410011a150a130a1108ffffffff0710ffffffffffffffffff01\
                        280842004a0608ffffffff0f";
        assert_eq!(hex::encode(default_resource_group()), recorded);
        let controller: serde_json::Value = serde_json::from_str(CONTROLLER).unwrap();
        assert_eq!(controller["request-unit"]["read-cpu-ms-cost"], 0.333_333_333_333_333_3);
        assert_eq!(
            (CONTROLLER.len(), crc32fast::hash(CONTROLLER.as_bytes())),
            (424, 4_166_245_779),
            "byte by byte"
        );
    }
}
