//! Asks the members what has held them up, after an election or a pause.

use std::io::ErrorKind;
use std::time::Duration;

use futures::future::join_all;
use pd_kv::PD_GROUP;
use pd_kv::term::Term;
use pd_kv::wall_clock::now_ms;
use proto::memberpb::availability_client::AvailabilityClient;
use proto::memberpb::{DelaysRequest, DelaysResponse};
use raft_core::{BootTime, Delay, DelayKind};
use tokio::time::timeout;
use tonic::Code;

use super::Availability;
use super::cause::{Cause, Finding, Witness, millis};
use crate::directory::calls::distant_channel;
use crate::{Member, MemberId};

/// How long a member gets to respond on a fast network.
const ASK_MAX: Duration = Duration::from_millis(400);
/// A delay that ended this long before a leader was missed may still be the cause.
const LEAD_TIME: Duration = Duration::from_millis(500);

impl Availability {
    /// Why this member was elected in `term`. Resolves a moment after it has begun to serve.
    pub async fn cause_of_election(&self, term: Term) -> Option<Cause> {
        let mut election = self.election.subscribe();
        let known =
            election.wait_for(|known| known.as_ref().is_some_and(|(of, _)| *of >= term)).await.ok()?;
        known.clone().filter(|(of, _)| *of == term).map(|(_, cause)| cause)
    }

    /// Why this leader gave no timestamps during `pause`.
    pub async fn cause_of_pause(&self, pause: Delay) -> Cause {
        let (own, voters) = (self.members.own().id, self.membership.status().conf_state.voters);
        let others = voters.into_iter().map(MemberId).filter(|id| *id != own);
        let mut witnesses = self.ask_all([own].into_iter().chain(others), pause.began).await;
        // The lease is back without the members that do not respond, so they have not ended it.
        witnesses.retain(|(_, finding)| matches!(finding, Finding::Report(_)));
        let timing = self.leadership.timing();
        Cause::of_outage(&witnesses, pause.length, timing.round_trip)
    }

    /// The first duty of a new leader.
    pub(crate) async fn explain_election(&self, term: Term) {
        let own = self.members.own();
        let cause = match self.leadership.predecessor() {
            None => Cause::planned(format!("the process of {} had exited and started again", own.name)),
            Some((former, heard)) => self.cause_of_loss(former, heard, term).await,
        };
        self.election.send_replace(Some((term, cause)));
    }

    async fn cause_of_loss(&self, former: MemberId, heard: BootTime, term: Term) -> Cause {
        let (own, silence) = (self.members.own().id, BootTime::now().since(heard));
        if self.members.get(former).is_none() {
            return Cause::planned("the leader was removed from the group".into());
        }
        let asked = [former].into_iter().chain((own != former).then_some(own));
        let mut witnesses = self.ask_all(asked, heard).await;
        let deposed_ms = match witnesses.first() {
            Some((_, Finding::Report(report))) => report.deposed_ms,
            _ => 0,
        };
        let deposed_at_ms = now_ms().checked_sub(deposed_ms).filter(|_| deposed_ms > 0);
        // A leader that wins again, or that stepped down before it was missed, may itself have missed the
        // others.
        if former == own || deposed_ms > millis(BootTime::now().since(heard)) {
            let voters = self.membership.status().conf_state.voters.into_iter().map(MemberId);
            witnesses.extend(self.ask_all(voters.filter(|id| ![former, own].contains(id)), heard).await);
        }
        match witnesses.first() {
            Some(former) if self.leadership.raft().was_transferred(PD_GROUP, term.0) => {
                Cause::of_transfer(former)
            }
            _ => Cause {
                deposed_at_ms,
                ..Cause::of_outage(&witnesses, silence, self.leadership.timing().round_trip)
            },
        }
    }

    async fn ask_all(&self, members: impl Iterator<Item = MemberId>, since: BootTime) -> Vec<Witness> {
        let window = BootTime::now().since(since) + LEAD_TIME + self.leadership.timing().slack();
        let ask = async |member: Member| (member.name.clone(), self.ask_member(&member, window).await);
        join_all(members.filter_map(|id| self.members.get(id)).map(ask)).await
    }

    pub(super) async fn ask_member(&self, member: &Member, window: Duration) -> Finding {
        if member.id == self.members.own().id {
            return Finding::Report(self.own_delays(window));
        }
        let (tls, limit) = (self.members.directory().tls(), ASK_MAX + self.leadership.timing().slack());
        let address = member.peer_urls.first().map_or("", |url| tls::without_scheme(url));
        let request =
            DelaysRequest { cluster_id: self.kv().cluster_id().unwrap_or(0), window_ms: millis(window) };
        let ask = async {
            Some(
                AvailabilityClient::new(distant_channel(tls, address, limit).await.ok()?)
                    .get_delays(request)
                    .await,
            )
        };
        let has_timed_out = match timeout(limit, ask).await {
            Ok(Some(Ok(report))) => return Finding::Report(report.into_inner()),
            Ok(Some(Err(status))) if status.code() == Code::Unimplemented => return Finding::OlderVersion,
            result => result.is_err(),
        };
        // The kernel accepts connections even for a frozen process.
        match timeout(limit, tls.dial(address)).await {
            Ok(Ok(_)) if has_timed_out => Finding::Silent,
            Ok(Ok(_)) => Finding::Exited,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Finding::Exited,
            Ok(Err(_)) | Err(_) => Finding::Unreachable { dns_ms: tls.dns_outage(address).map_or(0, millis) },
        }
    }

    pub(super) fn own_delays(&self, window: Duration) -> DelaysResponse {
        let delays = self.leadership.raft().delays(window);
        let longest =
            |kind| delays.iter().filter(|delay| delay.kind == kind).map(|delay| millis(delay.length)).max();
        let is_deposed =
            |(former, _): &(MemberId, _)| *former == self.members.own().id && !self.leadership.is_leading();
        let deposed = self.leadership.predecessor().filter(is_deposed);
        let round_trip = self.leadership.timing().majority_round_trip;
        DelaysResponse {
            majority_round_trip_ms: (!round_trip.is_zero()).then(|| millis(round_trip)),
            deposed_ms: deposed.map_or(0, |(_, at)| millis(BootTime::now().since(at))),
            disk_ms: longest(DelayKind::Disk).unwrap_or(0),
            frozen_ms: longest(DelayKind::Process).unwrap_or(0),
            dns_ms: self.members.dns_outage().map_or(0, millis),
            disk_full: self.members.directory().space().is_full(),
            has_restarted: self.started.elapsed() < window,
            motive: self.leadership.motive_within(window).into(),
        }
    }
}
