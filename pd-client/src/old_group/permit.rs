//! The operator's permission to replace the members of a tikv/pd in place. It is a record in the old etcd, so
//! each member's data directory has it.

use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message;
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use tonic::Code;

use super::{FENCE_TRIES, Holder, OldGroup, delete, holder, put, refused, unchanged};
use crate::{Error, Result};

/// With fewer members, the old group would lose its quorum with the first replaced one, and could not be
/// fenced.
const MEMBERS_MIN: usize = 3;

/// Allows the members of a tikv/pd to be replaced in place. It is stored, so fields may be added but never
/// changed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Permit {
    /// When it was given, in ms since 1970. This tells two switches of one cluster apart.
    #[prost(uint64, tag = "1")]
    pub given_ms: u64,
    /// The ID of the cluster.
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
    /// The members of the old group.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<Member>,
}

impl Permit {
    /// The path of its record, below the root of the cluster.
    pub const PATH: &str = proto::PERMIT_PATH;
}

impl OldGroup {
    /// The permit that this group has, if any.
    pub async fn permit(&self) -> Result<Option<Permit>> {
        let malformed =
            |error| Error::Malformed { call: "Range", what: format!("{}: {error}", self.permit_key()) };
        let record = self.get(self.permit_key()).await?;
        record.map(|record| Permit::decode(record.value).map_err(malformed)).transpose()
    }

    /// Why the members cannot be replaced one at a time, although the cluster can be taken over.
    pub async fn obstacle_in_place(&self) -> Option<String> {
        if self.members.len() < MEMBERS_MIN {
            return Some(format!(
                "it needs at least {MEMBERS_MIN} members, so add more or use `pd-server --adopt`"
            ));
        }
        for (index, member) in self.members.iter().enumerate() {
            if let Err(error) = self.at_member(index).permit().await {
                return Some(format!("member {} is not healthy: {error}", member.name));
            }
        }
        None
    }

    /// Gives a new permit, and waits until every member has applied it. Members that were replaced under an
    /// earlier one do not continue from their data, which is outdated if tikv/pd has served since.
    pub async fn allow_replacement(&self) -> Result<()> {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let given_ms = u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX);
        let permit = Permit { given_ms, cluster_id: self.cluster_id, members: self.members.clone() };
        let elected =
            self.leader().await?.filter(|leader| leader.lease != 0).map(|leader| leader.mod_revision);
        let write = vec![put(self.permit_key(), permit.encode_to_vec())];
        // No record has a negative revision.
        if !self.txn([unchanged(self.leader_key(), elected.unwrap_or(-1))], write).await? {
            return Err(refused(&self.address, "Txn", Code::Aborted, "its leader has changed; try again"));
        }
        for index in 0..self.members.len() {
            self.at_member(index).permit().await?;
        }
        Ok(())
    }

    /// Like [`OldGroup::fence`], but returns `None` if this permit was withdrawn or replaced first.
    pub async fn fence_with_permit(&self, owner: &Member, permit: &Permit) -> Result<Option<Member>> {
        let is_same = |record: &KeyValue| {
            Permit::decode(record.value.clone()).is_ok_and(|found| found.given_ms == permit.given_ms)
        };
        for _ in 0..FENCE_TRIES {
            let leader = self.leader().await?;
            if let Holder::NewGroup(member) = holder(leader.as_ref()) {
                return Ok(Some(member));
            }
            let Some(record) = self.get(self.permit_key()).await?.filter(is_same) else { return Ok(None) };
            self.replace_leader(leader, owner, Some(unchanged(record.key, record.mod_revision))).await?;
        }
        Err(self.keeps_electing())
    }

    /// Removes the permit, so that no member can be replaced. Returns false if the group is fenced. If a
    /// freeze has arrived after the fence was removed, this also ends it.
    pub async fn withdraw_permit(&self) -> Result<bool> {
        match self.delete_permit().await {
            Err(Error::Refused { code: Code::DataLoss, .. }) => {
                Ok(self.thaw_unless_fenced().await? && self.delete_permit().await?)
            }
            result => result,
        }
    }

    async fn delete_permit(&self) -> Result<bool> {
        let leader = self.leader().await?;
        if leader.as_ref().is_some_and(|leader| leader.lease == 0) {
            return Ok(false);
        }
        let elected = unchanged(self.leader_key(), leader.map_or(0, |leader| leader.mod_revision));
        self.txn([elected], vec![delete(self.permit_key())]).await
    }

    pub(super) fn permit_key(&self) -> String {
        format!("/pd/{}/{}", self.cluster_id, Permit::PATH)
    }
}
