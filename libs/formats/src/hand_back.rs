//! Handing the cluster back to a tikv/pd.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A member of this group or of a tikv/pd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamedMember {
    pub name: String,
    pub id: String,
    pub client_urls: Vec<String>,
}

/// Stops this group for good.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HandBackRequest {
    /// The ID of the cluster, as a guard against a request that reaches the wrong group.
    pub cluster_id: String,
    /// The members of the tikv/pd, to which clients are sent from now on. Empty if it will run at this
    /// group's addresses.
    pub to: Vec<NamedMember>,
    /// The URLs of the tikv/pd as the operator gave them. A repetition must use the same ones.
    pub urls: Vec<String>,
}

/// The record of a group that has stopped for good.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HandedBack {
    /// The last member that served as leader.
    pub leader: NamedMember,
    /// As in the request.
    pub to: Vec<NamedMember>,
    /// As in the request.
    pub urls: Vec<String>,
    /// Clients have used the etcd of tikv/pd all the time, so their keys there are the current ones.
    pub keeps_etcd: bool,
    /// Set if each member writes the last state into the files of the tikv/pd that it has replaced.
    #[serde(default)]
    pub etcd_log: Option<EtcdLog>,
    /// The group has stopped by itself, because its fence was removed. tikv/pd has gone on without its
    /// records.
    #[serde(default)]
    pub abandoned: bool,
    /// The leader priorities by member name. `pd-ctl` sets them once tikv/pd serves.
    #[serde(default)]
    pub priorities: BTreeMap<String, i32>,
}

/// The position in the Raft log of an etcd at which its members continue after a hand-back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EtcdLog {
    /// The ID of that etcd, which is not the ID of the cluster.
    pub cluster_id: String,
    pub term: u64,
    pub index: u64,
}

impl HandedBack {
    /// The argument of `pd-ctl hand-back` that completes the hand-back.
    #[must_use]
    pub fn target(&self) -> String {
        if self.urls.is_empty() { "--in-place".to_owned() } else { self.urls.join(",") }
    }
}

/// Whether this group can hand its cluster back, or has done so, as far as one member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HandBack {
    pub cluster_id: String,
    /// The member that responds.
    pub member: NamedMember,
    /// The members besides the one that responds.
    pub others: Vec<NamedMember>,
    /// This group has replaced a tikv/pd in place, most of whose members it still has, and this member has
    /// not lost its old data.
    pub has_old_group: bool,
    /// The etcd of a tikv/pd still owns the keys of other programs, so only that tikv/pd can get the cluster.
    #[serde(default)]
    pub keeps_etcd: bool,
    /// This member has sealed the files of the tikv/pd that it has replaced, so tikv/pd cannot start there
    /// before a hand-back.
    #[serde(default)]
    pub is_sealed: bool,
    /// The client URLs of the members of the tikv/pd from which this group has taken the cluster, as far as
    /// it still knows them.
    #[serde(default)]
    pub old_urls: Vec<String>,
    /// Everything that prevents a hand-back now.
    pub obstacles: Vec<String>,
    /// What would be lost, because tikv/pd does not have it.
    pub warnings: Vec<String>,
    /// Set once this member serves no more, and its snapshot has the last records. In place, tikv/pd can then
    /// start on its directory.
    pub handed_back: Option<HandedBack>,
}
