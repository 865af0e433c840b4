//! Keeps two groups from serving one cluster after a recovery. [`pd_decisions::start`] decides which one gives
//! way.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use pd_decisions::start::{LogEnd, Objection, Sighting, Standing};
use pd_kv::PD_GROUP;
use pd_kv::state::{Op, Txn};
use proto::memberpb::recovery_client::RecoveryClient;
use proto::memberpb::recovery_server::Recovery;
use proto::memberpb::{StandingRequest, StandingResponse};
use tls::Tls;
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Response, Status};
use tracing::info;

use crate::directory::calls::{ProbeResult, WHO_MAX, channel, get_members, leader_in, who_responds};
use crate::directory::succession::Succession;
use crate::leadership::NotLeader;
use crate::{ClusterService, Member, MemberId, Membership, MembershipEnd, MembershipEndReason, StartError};

/// The client port says this during a forced recovery, by which members with the flag recognize each other.
pub(crate) const PREPARING: &str = "preparing to continue alone";

const SEARCH_PAUSE: Duration = Duration::from_secs(10);
/// The pause while the group is provisional. Returning members need longer to elect a leader.
const PROVISIONAL_PAUSE: Duration = Duration::from_millis(250);

/// The leader's watch for other groups of its cluster.
pub struct OtherGroups {
    membership: Membership,
    has_force_flag: bool,
    second_group: Mutex<Option<String>>,
    /// Keeps a store's report from confirming this group while it gives way.
    deciding: tokio::sync::Mutex<()>,
}

impl OtherGroups {
    pub(crate) fn new(membership: Membership, has_force_flag: bool) -> Self {
        let (second_group, deciding) = Default::default();
        Self { membership, has_force_flag, second_group, deciding }
    }

    /// A URL at which this leader has found another group with the same cluster ID.
    pub fn second_group(&self) -> Option<String> {
        self.second_group.lock().clone()
    }

    /// Call it before a store gets the response to its heartbeat. The first one ends a provisional recovery.
    pub async fn handle_store_report(&self) -> Result<(), NotLeader> {
        let directory = self.membership.members().directory();
        if directory.standing().provisional.is_some() {
            let _deciding = self.deciding.lock().await;
            let (term, keys) = self.membership.lead().await.map_err(|_| NotLeader)?;
            if self.membership.members().ended_membership().is_some() {
                return Err(NotLeader);
            }
            // Another store may have reported while this one waited.
            if directory.standing().provisional.is_some() {
                let confirm = Txn::of(vec![Op::delete(keys.provisional())]);
                self.membership.kv().writer(term).txn(confirm).await.map_err(|_| NotLeader)?;
                directory.reload_off_thread().await;
                info!("a store has reported to this group, so its recovery is final");
            }
        }
        directory.set_serves_stores();
        Ok(())
    }

    /// Returns if this leader may serve. Otherwise the process is ending.
    pub(crate) async fn check_before_serving(&self) {
        let directory = self.membership.members().directory();
        directory.reload_off_thread().await;
        if directory.standing().is_in_doubt() {
            self.look_around().await;
        }
        if directory.standing().is_abandoned(directory.others().is_empty(), self.has_force_flag) {
            let text = StartError::Interrupted(directory.data_dir.path().to_path_buf()).to_string();
            directory.end_membership(MembershipEnd { text, reason: MembershipEndReason::Superseded });
        }
        if self.membership.members().ended_membership().is_some() {
            std::future::pending::<()>().await;
        }
    }

    /// A duty of the leader. Runs until it is dropped.
    pub(crate) async fn watch(&self) {
        loop {
            self.look_around().await;
            let is_in_doubt = self.membership.members().directory().standing().is_in_doubt();
            sleep(if is_in_doubt { PROVISIONAL_PAUSE } else { SEARCH_PAUSE }).await;
        }
    }

    /// Looks at the URLs of lost and of silent members.
    async fn look_around(&self) {
        let (members, cluster_id) =
            (self.membership.members(), self.membership.kv().cluster_id().unwrap_or(0));
        let directory = members.directory();
        let Succession { lost_members, .. } = directory.member_records().succession;
        let silent = directory.others().into_values().filter(|it| members.healthy(it.id) != Some(true));
        let places: Vec<Member> = lost_members.iter().cloned().chain(silent).collect();

        // The records do not say which of the lost members had a vote.
        let votes = |id: MemberId| lost_members.iter().any(|it| it.id == id).then_some(true);
        let is_own = |id: MemberId| directory.member_records().has_ever_had(id);
        let sightings = look(directory.tls(), &places, cluster_id, is_own, votes).await;
        let is_other = |it: &Sighting| matches!(it, Sighting::Fellow { .. } | Sighting::Stranger(_));
        *self.second_group.lock() =
            sightings.iter().position(is_other).map(|at| url_of(&places[at]).to_owned());

        let _deciding = self.deciding.lock().await;
        let standing = directory.standing();
        if let Some(objection) = standing.objection(lost_members.len(), &sightings) {
            let prefix =
                standing.provisional.map_or("", |_| "no store has reported since the recovery, and ");
            directory.give_way(format!("{prefix}{}", describe(objection, &places)));
        }
    }
}

/// Finds out who responds at the URLs of these members. `votes` knows the members of the lost group.
pub(crate) async fn look(
    tls: &Tls,
    places: &[Member],
    cluster_id: u64,
    is_own: impl Fn(MemberId) -> bool,
    votes: impl Fn(MemberId) -> Option<bool>,
) -> Vec<Sighting> {
    let ask = async |place: &Member| {
        let client_url = place.client_urls.first().map_or("", String::as_str);
        let standing = async { timeout(WHO_MAX, standing_at(tls, url_of(place))).await.ok().flatten() };
        let members = async { timeout(WHO_MAX, get_members(tls, place)).await.ok() };
        let (standing, at_client_url, members) =
            tokio::join!(standing, who_responds(tls, client_url), members);
        (standing.or_else(|| only_ids(at_client_url)), members)
    };

    let mut seen = BTreeSet::new();
    let responses = join_all(Vec::from_iter(places.iter().map(ask))).await;
    let sighting = |(found, members): (Option<StandingResponse>, Option<Result<_, String>>)| {
        if matches!(&members, Some(Err(error)) if error.contains(PREPARING)) {
            return Sighting::Preparing;
        }
        let is_new = |it: &StandingResponse| !is_own(MemberId(it.member_id)) && seen.insert(it.member_id);
        let Some(found) = found.filter(is_new) else { return Sighting::Nobody };

        let log_end = LogEnd { term: found.last_term, index: found.last_index };
        let knows_leader = members.and_then(|it| leader_in(it.ok()?, cluster_id)).is_some();
        match votes(MemberId(found.member_id)) {
            // After a power cut, its state may lack the cluster ID that its log has.
            Some(votes) => {
                let is_reported = found.last_index > 0 || found.cluster_id == 0;
                Sighting::Fellow { votes, knows_leader, log_end: is_reported.then_some(log_end) }
            }
            None if found.cluster_id == 0 => Sighting::Starting,
            None if found.cluster_id != cluster_id => Sighting::Nobody,
            None => Sighting::Stranger(Standing {
                recovered_ms: found.recovered_ms,
                provisional: found.is_provisional.then_some(log_end),
                is_rehearsal: found.is_rehearsal,
            }),
        }
    };
    responses.into_iter().map(sighting).collect()
}

async fn standing_at(tls: &Tls, peer_url: &str) -> Option<StandingResponse> {
    match RecoveryClient::new(channel(tls, peer_url).await.ok()?).get_standing(StandingRequest {}).await {
        Ok(response) => Some(response.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => only_ids(who_responds(tls, peer_url).await),
        Err(_) => None,
    }
}

/// What versions up to 1.1 tell about themselves.
fn only_ids(probed: ProbeResult) -> Option<StandingResponse> {
    let ProbeResult::Member { id, cluster } = probed else { return None };
    Some(StandingResponse { cluster_id: cluster, member_id: id.0, ..StandingResponse::default() })
}

/// What speaks against a recovery, after a look at these places.
pub(crate) fn describe(objection: Objection, places: &[Member]) -> String {
    match objection {
        Objection::SwitchUnderWay => "a switch from or to tikv/pd is under way".to_owned(),
        Objection::NoCluster => "this member knows no store, so it has no cluster to continue".to_owned(),
        Objection::Continued(at) => {
            format!("the cluster has already been continued at {}", url_of(&places[at]))
        }
        Objection::Starting(at) => format!("a new member is starting at {}", url_of(&places[at])),
        Objection::FlagToo(at) => format!("{} has the flag too", places[at].name),
        Objection::Leader(at) => format!("the group of {} has a leader", places[at].name),
        Objection::Majority => "a majority of the old group is running".to_owned(),
        Objection::Newer(at) => format!("member {} is running with a newer state", places[at].name),
        Objection::EarlierVersion(at) => format!("member {} is too old to report its state", places[at].name),
    }
}

fn url_of(member: &Member) -> &str {
    member.peer_urls.first().map_or("", String::as_str)
}

#[tonic::async_trait]
impl Recovery for ClusterService {
    async fn get_standing(&self, _: Request<StandingRequest>) -> Result<Response<StandingResponse>, Status> {
        let membership = self.membership()?;
        let log = membership.leadership().raft().survivor_state(PD_GROUP).await.unwrap_or_default();
        let Standing { recovered_ms, provisional, is_rehearsal } =
            membership.members().directory().standing();
        let log_end = provisional.unwrap_or(LogEnd { term: log.last_term, index: log.last_index });
        Ok(Response::new(StandingResponse {
            cluster_id: membership.kv().cluster_id().unwrap_or(0),
            member_id: membership.members().own().id.0,
            last_term: log_end.term,
            last_index: log_end.index,
            recovered_ms,
            is_provisional: provisional.is_some(),
            is_rehearsal,
        }))
    }
}
