//! Moves the keys of other programs from the old etcd to this group, once that etcd can commit nothing more.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{OldGroup, for_tikv_pd};
use pd_kv::etcd::Etcd;
use pd_kv::keys;
use pd_kv::redaction::user_data;
use pd_kv::state::{KeyRange, Op, Writer};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::memberpb::{OldFilesRequest, OldFilesResponse};
use proto::pdpb::Member;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::{info, warn};

use super::{Migration, Switch, key_changes, old_files, retirement};

/// Pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Most bytes of a key with its value. A log entry may have twice as many.
const KEY_BYTES_MAX: usize = 8 << 20;
/// Longest wait for the revision of a member that still runs tikv/pd.
const REVISION_MAX: Duration = Duration::from_millis(500);

/// The old files of a member of this group or of the permit.
pub(super) struct Offer {
    pub name: String,
    peer_urls: Vec<String>,
    pub files: OldFilesResponse,
}

/// An old member that still runs tikv/pd, and has applied writes that no offer has.
pub(super) struct Survivor {
    pub name: String,
    /// Has only the revision and the fence.
    pub applied: OldFilesResponse,
}

impl Migration {
    pub(super) async fn try_to_move(&self, writer: &Writer, etcd: &Etcd) {
        if let Err(error) = self.move_if_safe(writer, etcd).await {
            warn!(%error, "the keys of other programs have not moved from tikv/pd yet");
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn move_if_safe(&self, writer: &Writer, etcd: &Etcd) -> Result<(), String> {
        let switch = self.switch().await.map_err(|error| error.to_string())?;
        let Some(fence) = switch.owns_keys.then_some(switch.fence) else { return Ok(()) };
        let last = match switch.permit {
            Some(_) => self.seal_old_etcd(&switch, fence).await?,
            None => self.freeze_old_etcd(&switch, fence).await?,
        };
        let Some(mut last) = last else { return Ok(()) };
        if refutes(&last, fence) {
            return retirement::abandon(writer, &self.members, &switch)
                .await
                .map_err(|error| error.to_string());
        }
        for record in last.keys.extract_if(.., |record| record.key.len() + record.value.len() > KEY_BYTES_MAX)
        {
            if !self.accepts_loss.load(Relaxed) {
                let key = String::from_utf8_lossy(&record.key);
                return Err(format!(
                    "{} exceeds {KEY_BYTES_MAX} bytes; `pd-ctl adopt --accept-loss` goes on without it",
                    user_data(&key)
                ));
            }
        }
        let (records, leases, keys) = (last.keys.len(), last.leases.len(), switch.keys.clone());
        let plan = move |kv: &pd_kv::state::Kv| {
            Ok(key_changes::changes(&keys, &kv.range(&KeyRange::prefix(""), 0, None)?.kvs, fence, &last))
        };
        let open =
            vec![Op::delete(switch.keys.old_etcd()), switch.keep_old_members(switch.old_members.clone())];
        etcd.import(plan, open).await.map_err(|error| error.to_string())?;
        self.report(None);
        info!(
            records,
            leases, "the keys of other programs have moved from tikv/pd, so this group now serves etcd's API"
        );
        Ok(())
    }

    /// Returns the last state of the old etcd, once the replaced members have made sure that it has no quorum
    /// any more.
    async fn seal_old_etcd(&self, switch: &Switch, fence: i64) -> Result<Option<OldFilesResponse>, String> {
        let (unreplaced, accepts_loss) =
            (self.unreplaced(&switch.old_members), self.accepts_loss.load(Relaxed));
        if is_quorum(unreplaced.len(), &switch.old_members) && !accepts_loss {
            return Ok(None);
        }
        self.check_versions()?;
        // Nothing is sealed unless it will be enough, because tikv/pd may have returned to a member.
        let offers = self.offers(switch, false).await;
        if newest(&offers, &switch.old_members, fence).is_none() && !accepts_loss {
            return Ok(None);
        }
        // An old member may have started since the operator gave it up.
        if accepts_loss && !self.survivors(switch, &offers).await.is_empty() {
            self.accepts_loss.store(false, Relaxed);
            return Ok(None);
        }
        let responding = offers.len();
        let (offers, seen) = tokio::join!(self.offers(switch, true), self.revision_at(switch, &unreplaced));
        // A survivor that was just replaced can seal its files only once it has joined.
        if accepts_loss && offers.len() < responding {
            return Ok(None);
        }
        let source = match accepts_loss {
            true => offers.iter().max_by_key(|offer| (offer.files.term, offer.files.index)),
            // A member that is ahead of these logs shows that one of them is an old copy.
            false => newest(&offers, &switch.old_members, fence.max(seen)),
        };
        let Some(source) = source else { return Ok(accepts_loss.then(OldFilesResponse::default)) };
        let request = OldFilesRequest { cluster_id: switch.cluster_id, seal: true, with_keys: true };
        let last = self.ask_for_files(&source.name, &source.peer_urls, request).await;
        last.map(Some).map_err(|status| format!("member {}: {}", source.name, status.message()))
    }

    /// Returns the last state of an old etcd whose members are not replaced in place.
    async fn freeze_old_etcd(&self, switch: &Switch, fence: i64) -> Result<Option<OldFilesResponse>, String> {
        let sighting = self.reach(switch.cluster_id, &switch.old_members).await;
        let Some(old) =
            sighting.filter(|sighting| sighting.fence == Some(fence)).map(|sighting| sighting.old)
        else {
            return Ok(self.accepts_loss.load(Relaxed).then(OldFilesResponse::default));
        };
        self.check_versions()?;
        let (revision, mut keys) = old.freeze().await.map_err(|error| error.to_string())?;
        keys.retain(|record| !keys::is_own_key(&record.key));
        let leases = old.leases().await.map_err(|error| error.to_string())?.into_iter().collect();
        Ok(Some(OldFilesResponse { revision, fence, keys, leases, ..OldFilesResponse::default() }))
    }

    fn check_versions(&self) -> Result<(), String> {
        let mut handshakes = self.members.directory().handshakes().into_iter();
        match handshakes.find(|(_, record)| !record.identity.knows_import) {
            Some((name, _)) => Err(format!("member {name} is too old to import them; upgrade it")),
            None => Ok(()),
        }
    }

    /// Asks all old members for their files, of which only the replaced ones respond.
    pub(super) async fn offers(&self, switch: &Switch, seal: bool) -> Vec<Offer> {
        let request = OldFilesRequest { cluster_id: switch.cluster_id, seal, with_keys: false };
        let ask = async |Member { name, peer_urls, .. }: &Member| {
            let files = self.ask_for_files(name, peer_urls, request).await.ok()?;
            Some(Offer { name: name.clone(), peer_urls: peer_urls.clone(), files })
        };
        let asked = switch.permit.iter().flat_map(|permit| &permit.members).map(ask);
        join_all(asked).await.into_iter().flatten().collect()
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

    /// The newest revision that one of these old members has applied, or 0.
    async fn revision_at(&self, switch: &Switch, members: &[Member]) -> i64 {
        let applied = join_all(members.iter().map(|member| self.applied_at(switch, member))).await;
        applied.into_iter().flatten().map(|applied| applied.revision).max().unwrap_or(0)
    }

    pub(super) async fn survivors(&self, switch: &Switch, offers: &[Offer]) -> Vec<Survivor> {
        let offered = offers.iter().map(|offer| offer.files.revision).max().unwrap_or(0);
        let others =
            switch.old_members.iter().filter(|old| offers.iter().all(|offer| offer.name != old.name));
        let ask = async |member: &Member| {
            let applied = self.applied_at(switch, member).await?;
            (applied.revision > offered).then(|| Survivor { name: member.name.clone(), applied })
        };
        join_all(others.map(ask)).await.into_iter().flatten().collect()
    }

    /// The revision and the fence at a member that runs tikv/pd, with or without a quorum.
    async fn applied_at(&self, switch: &Switch, member: &Member) -> Option<OldFilesResponse> {
        let old = OldGroup::at(member, switch.cluster_id, self.members.directory().tls())?;
        let request = RangeRequest { key: switch.keys.leader(), serializable: true, ..Default::default() };
        let found = timeout(REVISION_MAX, KvClient::new(old.channel()).range(for_tikv_pd(request))).await;
        let found = found.ok()?.ok()?.into_inner();
        // The etcd of tikv/pd has an ID of its own.
        let header = found.header.filter(|header| header.cluster_id != switch.cluster_id)?;
        let leader = found.kvs.first()?;
        let fence = if leader.lease == 0 { leader.mod_revision } else { 0 };
        Some(OldFilesResponse { revision: header.revision, fence, ..OldFilesResponse::default() })
    }
}

/// Whether these files show that the fence with this revision was removed.
pub(super) fn refutes(files: &OldFilesResponse, fence: i64) -> bool {
    files.revision >= fence && files.fence != fence
}

fn is_quorum(count: usize, members: &[Member]) -> bool {
    count > members.len() / 2
}

/// The newest of these logs, if every quorum of the old members includes one of them. Raft's rule for
/// elections then says that it has every committed entry. `None` also if it lacks `revision`, which is known
/// to be committed.
pub(super) fn newest<'a>(offers: &'a [Offer], members: &[Member], revision: i64) -> Option<&'a Offer> {
    let has_offered =
        |member: &&Member| offers.iter().any(|offer| offer.files.etcd_member_id == member.member_id);
    let others = members.len() - members.iter().filter(has_offered).count();
    let newest = offers.iter().max_by_key(|offer| (offer.files.term, offer.files.index))?;
    (!is_quorum(others, members) && newest.files.revision >= revision).then_some(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The member of the newest log, among logs of a member, a term and an index. The revision is the index.
    fn source(members: u64, logs: &[(u64, u64, u64)], revision: i64) -> Option<u64> {
        let members: Vec<_> =
            (1..=members).map(|member_id| Member { member_id, ..Member::default() }).collect();
        let offer = |&(etcd_member_id, term, index): &(u64, u64, u64)| {
            let files = OldFilesResponse {
                etcd_member_id,
                term,
                index,
                revision: index.cast_signed(),
                ..Default::default()
            };
            Offer { name: String::new(), peer_urls: Vec::new(), files }
        };
        let offers: Vec<_> = logs.iter().map(offer).collect();
        newest(&offers, &members, revision).map(|offer| offer.files.etcd_member_id)
    }

    #[test]
    fn keys_come_from_the_newest_log_once_the_other_members_are_no_quorum() {
        assert_eq!(source(3, &[(1, 2, 9)], 5), None);
        assert_eq!(source(3, &[(1, 2, 9), (2, 3, 8)], 5), Some(2), "the term counts first");
        assert_eq!(source(4, &[(1, 2, 9), (2, 2, 8)], 5), Some(1));
        assert_eq!(source(5, &[(1, 2, 9), (2, 2, 8)], 5), None);
        assert_eq!(source(3, &[(1, 2, 9), (1, 2, 9)], 5), None, "a cloned volume is one member");
        assert_eq!(source(3, &[(1, 2, 3), (2, 2, 4)], 5), None, "old copies");
    }
}
