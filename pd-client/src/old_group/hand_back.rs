//! Gives a cluster back to a tikv/pd. The group stays fenced while its records are written, and each write requires that. So an
//! interrupted hand-back can simply be repeated.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, RequestOp};
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use tonic::Code;

use super::{CLUSTER_ID, Holder, Kind, OldGroup, put, refused, unchanged};
use crate::Result;

/// Most operations and bytes of one transaction. etcd's defaults allow 128 and 1.5 MiB.
const PART_MAX: (usize, usize) = (100, 1 << 20);
/// Paths of the records that only this PD has, below the root of the cluster.
const NOT_FOR_TIKV_PD: [&str; 4] = ["config/record", "health/", "staged/", "users"];
/// The path of the record that ends a hand-back. It has the last revision of the group that had the cluster, in decimal.
const RETURNED: &str = "switch/returned";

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

    /// Gives a [`Recipient::Empty`] the ID of a cluster, together with a fence that names `owner`. Its members read both at their
    /// next start.
    pub async fn reserve_for(&self, cluster_id: u64, owner: &Member) -> Result<()> {
        let has_no_stores = unchanged(format!("/pd/{}/raft", self.cluster_id), 0);
        let fence = put(format!("/pd/{cluster_id}/leader"), owner.encode_to_vec());
        self.txn(has_no_stores, vec![fence, put(CLUSTER_ID, cluster_id.to_be_bytes().to_vec())])
            .await
            .map(drop)
    }

    /// Replaces the records of a [`Recipient::Fenced`] with the last ones of a group that has stopped for good at `revision`, and
    /// removes the fence. With `keeps_etcd`, the keys of other programs stay as they are. Returns the number of records
    /// that have changed.
    pub async fn receive(
        &self,
        mut records: BTreeMap<Bytes, Bytes>,
        revision: u64,
        keeps_etcd: bool,
    ) -> Result<usize> {
        let is_handed_back = |key: &Bytes, lease| {
            let record = KeyValue { key: key.clone(), lease, ..KeyValue::default() };
            let is_of_pd = key.starts_with(b"/pd/") || key.starts_with(b"resource_group/");
            key != CLUSTER_ID
                && Kind::of(self.cluster_id, &record).left_out.is_none()
                && (is_of_pd || !keeps_etcd)
        };
        let failed = |text: &str| refused(&self.address, "Txn", Code::FailedPrecondition, text);
        let is_unfenced = "it is not fenced, so it may be serving";
        let present = self.records().await?;
        let is_fence = |record: &&KeyValue| record.key == self.leader_key() && record.lease == 0;
        let fence = present.iter().find(is_fence).ok_or_else(|| failed(is_unfenced))?.mod_revision;
        for bound in ["alloc_id", "timestamp"].map(|path| Bytes::from(self.under(path))) {
            let known =
                present.iter().find(|record| record.key == bound).and_then(|record| number(&record.value));
            if known > records.get(&bound).and_then(|value| number(value)) {
                return Err(failed(
                    "it has given out later IDs or timestamps than these records allow, so they are outdated",
                ));
            }
        }
        let own = NOT_FOR_TIKV_PD.map(|path| self.under(path));
        records.retain(|key, _| {
            is_handed_back(key, 0) && !own.iter().any(|own| key.starts_with(own.as_bytes()))
        });
        let mut changes = Vec::new();
        for known in present.into_iter().filter(|record| is_handed_back(&record.key, record.lease)) {
            match records.get(&known.key) {
                Some(value) if *value == known.value => drop(records.remove(&known.key)),
                Some(_) => {}
                None => changes.push(delete(known.key)),
            }
        }
        changes.extend(records.into_iter().map(|(key, value)| put(key, value)));
        let changed = changes.len();
        let last = vec![
            put(self.under(RETURNED), revision.to_string()),
            delete(self.permit_key()),
            delete(self.leader_key()),
        ];
        for part in in_parts(changes).into_iter().chain([last]) {
            if !self.txn(unchanged(self.leader_key(), fence), part).await? {
                return Err(failed(is_unfenced));
            }
        }
        Ok(changed)
    }
}

fn number(value: &[u8]) -> Option<u64> {
    value.try_into().ok().map(u64::from_be_bytes)
}

fn delete(key: impl Into<Bytes>) -> RequestOp {
    let delete = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
    RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
}

fn in_parts(operations: Vec<RequestOp>) -> Vec<Vec<RequestOp>> {
    let (mut parts, mut bytes) = (Vec::<Vec<RequestOp>>::new(), 0);
    for operation in operations {
        bytes += operation.encoded_len();
        match parts.last_mut() {
            Some(part) if part.len() < PART_MAX.0 && bytes <= PART_MAX.1 => part.push(operation),
            Some(_) | None => {
                bytes = operation.encoded_len();
                parts.push(vec![operation]);
            }
        }
    }
    parts
}
