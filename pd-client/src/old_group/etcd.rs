//! The old group as an etcd, which holds the keys of other programs until they move to the new group.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseLeasesRequest, LeaseTimeToLiveRequest, MemberListRequest, RangeRequest,
};
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use tls::Tls;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::{CLUSTER_ID, Holder, OldGroup, READS_AT_ONCE, ask, dial, refused, too_large};
use crate::Result;
use crate::endpoint::Address;

/// Metadata of calls that are meant for tikv/pd itself. A member of the new group never passes them on.
pub const FOR_TIKV_PD: &str = "pd-for-tikv-pd";

/// The member in whose name the alarm of a freeze is raised. No member has this ID, so real alarms are left
/// alone.
const FREEZER: u64 = 1;
/// Longest wait for the list of members, which a member has in memory.
const LIST_MAX: Duration = Duration::from_secs(2);

/// A call that only tikv/pd may serve.
pub fn for_tikv_pd<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FOR_TIKV_PD, 1.into());
    request
}

/// The members of the etcd at this URL, even if it has no quorum. Empty if it does not respond.
pub async fn members_at(url: &str, tls: &Tls) -> Vec<Member> {
    let Ok(address) = Address::given(url, tls) else { return Vec::new() };
    members(dial(&address, tls)).await.unwrap_or_default()
}

pub(super) async fn members(channel: Channel) -> Option<Vec<Member>> {
    let listed =
        timeout(LIST_MAX, ClusterClient::new(channel).member_list(MemberListRequest::default())).await;
    let members = listed.ok()?.ok()?.into_inner().members.into_iter().map(|member| Member {
        name: member.name,
        member_id: member.id,
        peer_urls: member.peer_ur_ls,
        client_urls: member.client_ur_ls,
        ..Member::default()
    });
    Some(members.collect::<Vec<_>>()).filter(|members| !members.is_empty())
}

impl OldGroup {
    /// The client URL of the member that is asked.
    pub fn url(&self) -> &str {
        self.address.as_str()
    }

    /// The connection to that member, for further calls of etcd's API. Send them [`for_tikv_pd`].
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// The revision at which the fence was written, or `None` if there is no fence. Succeeds only if the
    /// member is a tikv/pd of this cluster, and its etcd has a quorum.
    pub async fn fence_revision(&self) -> Result<Option<i64>> {
        let wrong = |what| Err(refused(&self.address, "Range", Code::FailedPrecondition, what));
        let found = self.range(RangeRequest { key: self.leader_key().into(), ..Default::default() }).await?;
        // The etcd of tikv/pd has an ID of its own.
        if found.header.is_some_and(|header| header.cluster_id == self.cluster_id) {
            return wrong("it is not a tikv/pd");
        }
        if let Some(leader) = found.kvs.first() {
            return Ok((leader.lease == 0).then_some(leader.mod_revision));
        }
        // An empty tikv/pd gets the ID together with a fence, which may have happened since the first read.
        let revision = found.header.map_or(0, |header| header.revision);
        let id = self.range(RangeRequest { key: CLUSTER_ID.into(), revision, ..Default::default() }).await?;
        match id.kvs.first() {
            Some(record) if record.value == self.cluster_id.to_be_bytes().as_slice() => Ok(None),
            Some(_) | None => wrong("it has another cluster"),
        }
    }

    /// Makes etcd reject all writes until the switch back, and returns its last revision and records. A member
    /// of a frozen group cannot start again. Fails if the group is not fenced, and leaves it serving then.
    pub async fn freeze(&self) -> Result<(i64, Vec<KeyValue>)> {
        self.alarm(AlarmAction::Activate).await?;
        if self.thaw_unless_fenced().await? {
            return Err(refused(&self.address, "Alarm", Code::FailedPrecondition, "it is not fenced"));
        }
        let (revision, records, oversized) = self.read_all(false).await?;
        oversized.map_or(Ok((revision, records)), |what| Err(too_large(what)))
    }

    /// An alarm has no conditions, so a freeze can arrive after the switch back, and then stops tikv/pd's
    /// timestamps. Call this only for a frozen group, which nobody can fence meanwhile. Returns whether it has
    /// thawed.
    pub(super) async fn thaw_unless_fenced(&self) -> Result<bool> {
        if self.holder().await? != Holder::Elected {
            return Ok(false);
        }
        self.alarm(AlarmAction::Deactivate).await.map(|()| true)
    }

    /// Of etcd's alarms, only this one also prevents deletions.
    pub(super) async fn alarm(&self, action: AlarmAction) -> Result<()> {
        let request =
            AlarmRequest { action: action.into(), member_id: FREEZER, alarm: AlarmType::Corrupt.into() };
        ask(&self.address, "Alarm", MaintenanceClient::new(self.channel()).alarm(request)).await.map(drop)
    }

    /// The leases that have time left, each with its granted time to live in seconds.
    pub async fn leases(&self) -> Result<BTreeMap<i64, i64>> {
        let all = for_tikv_pd(LeaseLeasesRequest {});
        let all = ask(&self.address, "LeaseLeases", self.lease().lease_leases(all)).await?.leases;
        let read = stream::iter(all).map(|lease| async move {
            let request = for_tikv_pd(LeaseTimeToLiveRequest { id: lease.id, keys: false });
            let found =
                ask(&self.address, "LeaseTimeToLive", self.lease().lease_time_to_live(request)).await?;
            Ok((found.ttl >= 0).then_some((lease.id, found.granted_ttl)))
        });
        let read: Result<Vec<_>> = read.buffer_unordered(READS_AT_ONCE).try_collect().await;
        Ok(read?.into_iter().flatten().collect())
    }
}
