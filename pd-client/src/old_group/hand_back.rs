//! Gives a cluster back to a tikv/pd. The group stays fenced while its records are written, and each write
//! requires that. So an interrupted hand-back can simply be repeated.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{Compare, RequestOp};
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use tonic::Code;

use super::{CLUSTER_ID, ENCRYPTION_KEYS, Holder, Kind, OldGroup, delete, put, refused, unchanged};
use crate::Result;

/// Most operations of one transaction. etcd's default allows 128.
const PART_CHANGES_MAX: usize = 100;
/// Most bytes of one transaction. etcd's default allows 1.5 MiB.
const PART_BYTES_MAX: usize = 1 << 20;
/// Paths of the records that only pd-rs has, below the root of the cluster.
const NOT_FOR_TIKV_PD: [&str; 7] =
    ["config/record", "health/", "lease/", "member_name/", "removed_member/", "staged/", "users"];
/// The path of the record that ends a hand-back. It has the last revision of the group that had the cluster,
/// in decimal.
pub const RETURNED: &str = "switch/returned";

/// What a tikv/pd is to a cluster that it should receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// It has the cluster's ID and is fenced, so it can receive the records.
    Fenced,
    /// It has another ID, and no store has ever used it.
    Empty,
    /// It is fenced for the cluster, but still runs with its former ID.
    NeedsRestart,
    /// It has the cluster's ID, and its members elect their leader.
    Serving {
        /// The last revision of the group that has handed the cluster back to it, if one has.
        returned: Option<u64>,
    },
    /// It has another cluster with stores.
    Taken,
}

impl OldGroup {
    /// Finds out whether this group can receive the cluster with this ID.
    pub async fn as_recipient(&self, cluster_id: u64) -> Result<Recipient> {
        if self.cluster_id != cluster_id {
            let has_stores = self.get(format!("/pd/{}/raft", self.cluster_id)).await?.is_some();
            let stored = self.get(CLUSTER_ID).await?.and_then(|record| number(&record.value));
            return Ok(match (has_stores, stored == Some(cluster_id)) {
                (true, _) => Recipient::Taken,
                (false, true) => Recipient::NeedsRestart,
                (false, false) => Recipient::Empty,
            });
        }
        if self.holder().await? == Holder::Elected {
            let record = self.get(self.under(RETURNED)).await?;
            let returned = record.and_then(|record| std::str::from_utf8(&record.value).ok()?.parse().ok());
            return Ok(Recipient::Serving { returned });
        }
        for member in &self.members {
            // A member that is down reads the right ID when it starts.
            let Some(url) = member.client_urls.first() else { continue };
            let connected = OldGroup::connect_with_tls(url, self.tls.clone()).await;
            if connected.is_ok_and(|group| group.cluster_id != cluster_id) {
                return Ok(Recipient::NeedsRestart);
            }
        }
        Ok(Recipient::Fenced)
    }

    /// Gives a [`Recipient::Empty`] the ID of a cluster, together with a fence that names `owner`. Its
    /// members read both at their next start.
    pub async fn reserve_for(&self, cluster_id: u64, owner: &Member) -> Result<()> {
        let has_no_stores = unchanged(format!("/pd/{}/raft", self.cluster_id), 0);
        let fence = put(format!("/pd/{cluster_id}/leader"), owner.encode_to_vec());
        self.txn([has_no_stores], vec![fence, put(CLUSTER_ID, cluster_id.to_be_bytes().to_vec())])
            .await
            .map(drop)
    }

    /// Replaces the records of a [`Recipient::Fenced`] with the last ones of a group that has stopped for
    /// good at `revision`, and removes the fence. With `keeps_etcd`, the keys of other programs stay as they
    /// are. Returns the number of records that have changed.
    pub async fn receive(
        &self,
        mut records: BTreeMap<Bytes, Bytes>,
        revision: u64,
        keeps_etcd: bool,
    ) -> Result<usize> {
        let failed = |text: &str| refused(&self.address, "Txn", Code::FailedPrecondition, text);
        let is_unfenced = "it is not fenced, so it may be serving";

        // A record that is too large for the new group was never there, so it stays.
        let (mut present, _) = self.records_that_fit().await?;
        let is_fence = |record: &&KeyValue| record.key == self.leader_key() && record.lease == 0;
        let fence = present.iter().find(is_fence).ok_or_else(|| failed(is_unfenced))?.mod_revision;
        if self.has_later_bounds(&present, &records) {
            return Err(failed(
                "it has given out later IDs or timestamps than these records allow, so they are outdated",
            ));
        }

        present.retain(|record| self.is_handed_back(&record.key, record.lease, keeps_etcd));
        records
            .retain(|key, _| self.is_handed_back(key, 0, keeps_etcd) && is_for_tikv_pd(self.cluster_id, key));
        let changes = changes_between(present, records);
        let changed = changes.len();

        let is_fenced = unchanged(self.leader_key(), fence);
        self.alarm(AlarmAction::Deactivate).await?;
        self.write_changes(changes, &is_fenced).await?;

        let last = vec![
            put(self.under(RETURNED), revision.to_string()),
            delete(self.permit_key()),
            delete(self.leader_key()),
        ];
        if !self.txn([is_fenced], last).await? {
            return Err(failed(is_unfenced));
        }
        Ok(changed)
    }

    /// Whether the `present` records have a higher bound for IDs or timestamps than the `wanted` ones.
    fn has_later_bounds(&self, present: &[KeyValue], wanted: &BTreeMap<Bytes, Bytes>) -> bool {
        ["alloc_id", "timestamp"].into_iter().any(|path| {
            let key = Bytes::from(self.under(path));
            let known =
                present.iter().find(|record| record.key == key).and_then(|record| number(&record.value));
            known > wanted.get(&key).and_then(|value| number(value))
        })
    }

    /// Whether a hand-back replaces the record with this key and lease.
    fn is_handed_back(&self, key: &Bytes, lease: i64, keeps_etcd: bool) -> bool {
        let record = KeyValue { key: key.clone(), lease, ..KeyValue::default() };
        let is_of_pd = key.starts_with(b"/pd/") || key.starts_with(b"resource_group/");
        // A tikv/pd needs its own data keys for its files, and may lack the master key for any others.
        key != CLUSTER_ID
            && key != ENCRYPTION_KEYS
            && Kind::of(self.cluster_id, &record).left_out.is_none()
            && (is_of_pd || !keeps_etcd)
    }

    /// Writes each change whose condition holds, as long as `is_fenced` holds too.
    async fn write_changes(&self, changes: Vec<Change>, is_fenced: &Compare) -> Result<()> {
        for part in in_parts(changes) {
            let mut conditions: Vec<Compare> = part.iter().map(|change| change.condition.clone()).collect();
            conditions.push(is_fenced.clone());
            let writes = part.iter().map(|change| change.write.clone()).collect();
            if self.txn(conditions, writes).await? {
                continue;
            }

            // A client has written one of these keys meanwhile, and its write is the newer one.
            for Change { condition, write } in part {
                self.txn([condition, is_fenced.clone()], vec![write]).await?;
            }
        }
        Ok(())
    }
}

/// Whether a tikv/pd that gets the cluster with this ID should have this key.
pub fn is_for_tikv_pd(cluster_id: u64, key: &Bytes) -> bool {
    let record = KeyValue { key: key.clone(), ..KeyValue::default() };
    let path = key.strip_prefix(format!("/pd/{cluster_id}/").as_bytes()).unwrap_or_default();
    Kind::of(cluster_id, &record).left_out.is_none()
        && !NOT_FOR_TIKV_PD.iter().any(|own| path.starts_with(own.as_bytes()))
}

pub(super) fn number(value: &[u8]) -> Option<u64> {
    value.try_into().ok().map(u64::from_be_bytes)
}

/// A write, with the condition that its key is still as it was read.
struct Change {
    condition: Compare,
    write: RequestOp,
}

/// The changes that turn the `present` records into the `wanted` ones.
fn changes_between(present: Vec<KeyValue>, mut wanted: BTreeMap<Bytes, Bytes>) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut revisions = BTreeMap::new();
    for known in present {
        match wanted.get(&known.key) {
            Some(value) if *value == known.value => drop(wanted.remove(&known.key)),
            Some(_) => drop(revisions.insert(known.key, known.mod_revision)),
            None => {
                let condition = unchanged(known.key.clone(), known.mod_revision);
                changes.push(Change { condition, write: delete(known.key) });
            }
        }
    }

    for (key, value) in wanted {
        let read_at = revisions.get(&key).copied().unwrap_or(0);
        changes.push(Change { condition: unchanged(key.clone(), read_at), write: put(key, value) });
    }
    changes
}

fn in_parts(changes: Vec<Change>) -> Vec<Vec<Change>> {
    let mut parts: Vec<Vec<Change>> = Vec::new();
    let mut bytes = 0;
    for change in changes {
        let size = change.condition.encoded_len() + change.write.encoded_len();
        bytes += size;
        match parts.last_mut() {
            Some(part) if part.len() < PART_CHANGES_MAX && bytes <= PART_BYTES_MAX => part.push(change),
            Some(_) | None => {
                bytes = size;
                parts.push(vec![change]);
            }
        }
    }
    parts
}
