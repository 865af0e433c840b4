//! The requests that move the keys of other programs from the old etcd to this group.

use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{OldGroup, for_tikv_pd};
use pd_decisions::switch::Log;
use pd_kv::etcd::Etcd;
use pd_kv::keys;
use pd_kv::redaction::user_data;
use pd_kv::state::{KeyRange, Kv, Op};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::memberpb::{OldFilesRequest, OldFilesResponse};
use proto::pdpb::Member;
use tokio::time::timeout;
use tonic::Status;
use tracing::info;

use super::{Migration, Switch, key_changes, old_files};

/// Most bytes of a key with its value. A log entry may have twice as many.
const KEY_BYTES_MAX: usize = 8 << 20;
/// Longest wait for the revision of a member that still runs tikv/pd.
const REVISION_MAX: Duration = Duration::from_millis(500);

/// Why a round has ended early. It is only logged, because the next round tries again.
pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Switch {
    /// Takes the keys over, with this last state of the old etcd.
    pub(super) async fn import(
        &self,
        etcd: &Etcd,
        mut last: OldFilesResponse,
        drops_large_keys: bool,
    ) -> Result<(), Failure> {
        for record in last.keys.extract_if(.., |record| record.key.len() + record.value.len() > KEY_BYTES_MAX)
        {
            if !drops_large_keys {
                let key = String::from_utf8_lossy(&record.key);
                let remedy = "`pd-ctl adopt --accept-loss` goes on without it";
                return Err(format!("{} exceeds {KEY_BYTES_MAX} bytes; {remedy}", user_data(&key)).into());
            }
        }

        let (records, leases) = (last.keys.len(), last.leases.len());
        let (keys, fence) = (self.keys.clone(), self.old.fence);
        let plan = move |kv: &Kv| {
            Ok(key_changes::changes(&keys, &kv.range(&KeyRange::prefix(""), 0, None)?.kvs, fence, &last))
        };
        etcd.import(plan, vec![Op::delete(self.keys.old_etcd()), self.old.write(&self.keys)]).await?;
        info!(
            records,
            leases, "the keys of other programs have moved from tikv/pd, so this group now serves etcd's API"
        );
        Ok(())
    }
}

impl Migration {
    pub(super) async fn seal(&self, switch: &Switch) -> Result<(Vec<Option<Log>>, i64), Failure> {
        self.check_versions()?;
        let unreplaced = self.unreplaced(&switch.old.members);
        let (offers, applied) = tokio::join!(self.offers(switch, true), self.applied(switch, &unreplaced));
        Ok((offers, applied.into_iter().flatten().map(|log| log.revision).max().unwrap_or(0)))
    }

    /// Reads the sealed files of the old member at `source`, or else freezes `old` and reads it.
    pub(super) async fn last_keys(
        &self,
        switch: &Switch,
        source: Option<usize>,
        old: Option<&OldGroup>,
    ) -> Result<OldFilesResponse, Failure> {
        if let Some(Member { name, peer_urls, .. }) = source.map(|at| &switch.old.members[at]) {
            let request = OldFilesRequest { cluster_id: switch.cluster_id, seal: true, with_keys: true };
            let last = self.ask_for_files(name, peer_urls, request).await;
            return last.map_err(|status| format!("member {name}: {}", status.message()).into());
        }
        let old = old.ok_or("the old etcd has not responded")?;
        self.check_versions()?;
        let (revision, mut keys) = old.freeze().await?;
        keys.retain(|record| !keys::is_own_key(&record.key));
        let (fence, leases) = (switch.old.fence, old.leases().await?.into_iter().collect());
        Ok(OldFilesResponse { revision, fence, keys, leases, ..OldFilesResponse::default() })
    }

    fn check_versions(&self) -> Result<(), Failure> {
        let mut handshakes = self.members.directory().handshakes().into_iter();
        match handshakes.find(|(_, record)| !record.identity.knows_import) {
            Some((name, _)) => Err(format!("member {name} is too old to import them; upgrade it").into()),
            None => Ok(()),
        }
    }

    pub(super) async fn offers(&self, switch: &Switch, seal: bool) -> Vec<Option<Log>> {
        let request = OldFilesRequest { cluster_id: switch.cluster_id, seal, with_keys: false };
        let ask = async |Member { name, peer_urls, .. }: &Member| {
            self.ask_for_files(name, peer_urls, request).await.ok().map(|files| log_of(&files))
        };
        join_all(switch.old.members.iter().map(ask)).await
    }

    /// Asks the member with this name. `peer_urls` count if it has not joined this group yet.
    pub(crate) async fn ask_for_files(
        &self,
        name: &str,
        peer_urls: &[String],
        request: OldFilesRequest,
    ) -> Result<OldFilesResponse, Status> {
        if let Some(files) = self.files.as_ref().filter(|_| name == self.members.own().name) {
            return files
                .respond(request, &self.kv)
                .await
                .map_err(|error| Status::unknown(error.to_string()));
        }
        let joined = self.members.list().into_iter().find(|member| member.name == name);
        let peer_urls = joined.as_ref().map_or(peer_urls, |member| &member.peer_urls);
        old_files::ask(self.members.directory().tls(), peer_urls, request).await
    }

    /// One response for each old member, of which only the `asked` ones get a request.
    pub(super) async fn applied(&self, switch: &Switch, asked: &[Member]) -> Vec<Option<Log>> {
        let ask = async |member| self.applied_at(switch, asked.iter().find(|it| *it == member)?).await;
        join_all(switch.old.members.iter().map(ask)).await
    }

    /// The revision and the fence at a member that runs tikv/pd, with or without a quorum.
    async fn applied_at(&self, switch: &Switch, member: &Member) -> Option<Log> {
        let old = OldGroup::at(member, switch.cluster_id, self.members.directory().tls())?;
        let request = RangeRequest { key: switch.keys.leader(), serializable: true, ..Default::default() };
        let found = timeout(REVISION_MAX, KvClient::new(old.channel()).range(for_tikv_pd(request))).await;
        let found = found.ok()?.ok()?.into_inner();
        // The etcd of tikv/pd has an ID of its own.
        let header = found.header.filter(|header| header.cluster_id != switch.cluster_id)?;
        let leader = found.kvs.first()?;
        let fence = if leader.lease == 0 { leader.mod_revision } else { 0 };
        Some(Log { revision: header.revision, fence, ..Log::default() })
    }
}

pub(super) fn log_of(files: &OldFilesResponse) -> Log {
    let OldFilesResponse { etcd_member_id: member_id, term, index, revision, fence, .. } = *files;
    Log { member_id, term, index, revision, fence }
}
