//! The loop that carries out the leader's duties in a switch, as [`pd_decisions::switch`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{self, Holder, OldGroup, Permit};
use pd_decisions::switch::{self, Action, Duty, OldMember, Question, Seen, Timestamps};
use pd_kv::etcd::Etcd;
use pd_kv::restore::skip_ids;
use pd_kv::state::{Compare, KvError, Op, Phase, Txn, Writer};
use pd_limits::Limits;
use prost::Message;
use proto::memberpb::OldFilesResponse;
use proto::pdpb::Member;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, warn};

use super::key_move::{Failure, log_of};
use super::old_files::CONNECT_MAX;
use super::{Migration, OldMembers, Switch, retirement};

/// Pause after a failed attempt to move the keys.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// One duty of one term.
struct Worker<'a> {
    migration: &'a Migration,
    writer: &'a Writer,
    etcd: &'a Etcd,
    duty: Duty,
    waits_since: Instant,
    /// The leases that a frozen etcd had.
    leases: Vec<i64>,
}

/// What one round knows, with the parts of the responses that the decisions do not need.
struct Round {
    switch: Switch,
    seen: Seen,
    old: Option<OldGroup>,
    last: OldFilesResponse,
}

/// Ends the report of a trouble when the leader that has seen it no longer leads.
struct Reporting<'a>(&'a Migration);

impl Drop for Reporting<'_> {
    fn drop(&mut self) {
        self.0.report(None);
    }
}

impl Migration {
    /// Waits until it is certain that tikv/pd has not taken the cluster back.
    pub(crate) async fn confirm_fence(&self, writer: &Writer) -> Result<(), KvError> {
        let (_reporting, switch) = (Reporting(self), self.switch().await?);
        if switch.stage.lets_leader_serve() {
            return Ok(());
        }
        // The records may be from before the last entries of the log.
        writer.catch_up().await?;
        let etcd = Etcd::begin(writer.clone(), switch.keys, Limits::new().transactions.clone())?;
        if self.worker(Duty::ConfirmFence, writer, &etcd).run().await == Action::EndAndMoveKeys {
            // The first attempt does not count towards the time limit.
            self.worker(Duty::MoveKeys, writer, &etcd).round().await;
            self.worker(Duty::MoveKeysFirst, writer, &etcd).run().await;
        }
        Ok(())
    }

    /// The task of a leader that serves. It ends when no member of tikv/pd is left.
    pub async fn lead(self: Arc<Self>, writer: Writer, etcd: Etcd) {
        let _reporting = Reporting(&self);
        let duties = [Duty::MoveKeys, Duty::Watch, Duty::NoteStops];
        join_all(duties.map(|duty| self.worker(duty, &writer, &etcd).run())).await;
    }

    fn worker<'a>(&'a self, duty: Duty, writer: &'a Writer, etcd: &'a Etcd) -> Worker<'a> {
        Worker { migration: self, writer, etcd, duty, waits_since: Instant::now(), leases: Vec::new() }
    }
}

impl Worker<'_> {
    /// Returns the action that has ended the duty.
    async fn run(mut self) -> Action {
        loop {
            let next_round = Instant::now() + self.duty.interval();
            if let Some(end) = self.round().await {
                return end;
            }
            sleep_until(next_round).await;
        }
    }

    async fn round(&mut self) -> Option<Action> {
        match Box::pin(self.try_round()).await {
            Ok(end) => return end,
            Err(error) if matches!(self.duty, Duty::MoveKeys | Duty::MoveKeysFirst) => {
                warn!(%error, "the keys of other programs have not moved from tikv/pd yet");
                sleep(RETRY_PAUSE).await;
            }
            Err(error) => debug!(%error, "the old group is not checked"),
        }
        None
    }

    async fn try_round(&mut self) -> Result<Option<Action>, Failure> {
        let switch = self.migration.switch().await?;
        let unreplaced = self.migration.unreplaced(&switch.old.members);
        let OldMembers { members, stopped, fence, .. } = switch.old.clone();
        let old = members.iter().map(|member| OldMember {
            id: member.member_id,
            name: &member.name,
            is_replaced: !unreplaced.contains(member),
            was_seen_to_stop: stopped.contains(&member.member_id),
        });
        let machine = switch::Switch { stage: switch.stage, fence, old: old.collect() };

        let seen = Seen { renews_leases: !self.leases.is_empty(), ..Seen::default() };
        let mut round = Round { switch, seen, old: None, last: OldFilesResponse::default() };
        let actions = loop {
            round.seen.accepts_loss = self.migration.accepts_loss.load(Relaxed);
            let url = round.old.as_ref().map_or("", OldGroup::url);
            match machine.next(self.duty, &round.seen, url, self.waits_since.elapsed()) {
                Ok(actions) => break actions,
                Err(question) => self.migration.ask(question, &mut round).await?,
            }
        };

        for action in actions {
            if let Some(end) = self.act(action, &mut round).await? {
                return Ok(Some(end));
            }
        }
        for lease in &self.leases {
            self.etcd.keep_alive(*lease);
        }
        Ok(None)
    }

    /// Returns the action if it ends the duty.
    async fn act(&mut self, action: Action, round: &mut Round) -> Result<Option<Action>, Failure> {
        let Round { switch, old, last, .. } = round;
        let (migration, writer, members) = (self.migration, self.writer, &switch.old.members);
        match action {
            Action::End | Action::EndAndMoveKeys => return Ok(Some(action)),
            Action::Abandon => retirement::abandon(writer, &migration.members, switch).await?,
            Action::SkipIds => skip_old_ids(writer, switch).await?,
            Action::Import { drops_large_keys } => {
                switch.import(self.etcd, std::mem::take(last), drops_large_keys).await?;
            }
            Action::Keep(kept) => {
                let members = kept.into_iter().map(|at| members[at].clone()).collect();
                migration.relist(writer, switch, OldMembers { members, ..switch.old.clone() }).await?;
            }
            Action::RecordStops(stopped) => {
                let have_stopped = stopped.len() == members.len();
                let stopped = stopped.into_iter().map(|at| members[at].member_id).collect();
                let listed = OldMembers { have_stopped, stopped, ..switch.old.clone() };
                migration.relist(writer, switch, listed).await?;
            }
            Action::FollowOldMembers => migration.follow_old_members(writer, switch, old.as_ref()).await?,
            Action::RenewLeases => {
                if let Some(old) = old
                    && let Ok(leases) = old.leases().await
                {
                    self.leases = leases.into_keys().collect();
                }
            }
            Action::ForgetLeases => self.leases.clear(),
            Action::ResetSilence => self.waits_since = Instant::now(),
            Action::WithdrawConsent => migration.accepts_loss.store(false, Relaxed),
            Action::LiftGuard => migration.lift_guard().await,
            Action::Report(trouble) => {
                // Another duty may have moved the keys during this round.
                let is_outdated = switch.stage.old_etcd_has_keys() && writer.phase() != Phase::OldEtcdServes;
                migration.report(trouble.filter(|_| !is_outdated));
            }
        }
        Ok(None)
    }
}

impl Migration {
    async fn ask(&self, question: Question, round: &mut Round) -> Result<(), Failure> {
        let Round { switch, seen, old, last } = round;
        let switch = &*switch;
        let members = &switch.old.members;
        match question {
            Question::OldEtcd => {
                let (fence, member) = self.reach(switch.cluster_id, members).await;
                (seen.old_etcd, *old) = (Some(fence), member);
            }
            Question::IsOwnFence => seen.is_own_fence = Some(self.is_own_fence(old.as_ref()).await),
            Question::Timestamps => seen.timestamps = Some(self.timestamps(switch).await),
            Question::Stops => {
                let ask = async |it: &Member| {
                    switch.old.stopped.contains(&it.member_id) || self.has_stopped(it).await
                };
                seen.stops = Some(join_all(members.iter().map(ask)).await);
            }
            Question::Offers => seen.offers = Some(self.offers(switch, false).await),
            Question::Applied => {
                let offers = seen.offers.iter().flatten();
                let ask = members.iter().zip(offers).filter(|(_, offer)| offer.is_none());
                let asked: Vec<Member> = ask.map(|(member, _)| member.clone()).collect();
                seen.applied = Some(self.applied(switch, &asked).await);
            }
            Question::Sealed => seen.sealed = Some(self.seal(switch).await?),
            Question::Last(source) => {
                *last = self.last_keys(switch, source, old.as_ref()).await?;
                seen.last = Some(log_of(last));
            }
        }
        Ok(())
    }

    async fn is_own_fence(&self, old: Option<&OldGroup>) -> Option<bool> {
        let Holder::NewGroup(holder) = old?.holder().await.ok()? else { return None };
        Some(self.members.list().iter().any(|member| member.id.0 == holder.member_id))
    }

    async fn timestamps(&self, switch: &Switch) -> Timestamps {
        let tls = self.members.directory().tls();
        let old = switch.old.members.iter().filter_map(|it| OldGroup::at(it, switch.cluster_id, tls));
        let responses = join_all(old.map(async |old| old.timestamps().await)).await;
        let other_than_refused = |response| match response {
            old_group::Timestamps::Refused => None,
            old_group::Timestamps::Unknown(_) => Some(Timestamps::Unknown),
            old_group::Timestamps::Given(_) => Some(Timestamps::Given),
        };
        responses.into_iter().find_map(other_than_refused).unwrap_or(Timestamps::Refused)
    }

    /// Whether each of its addresses refuses connections or belongs to this group.
    async fn has_stopped(&self, old: &Member) -> bool {
        let (tls, own) = (self.members.directory().tls(), self.members.list());
        let urls = old.client_urls.iter();
        let foreign = urls.filter(|url| !own.iter().any(|member| member.client_urls.contains(url)));
        let attempts =
            join_all(foreign.map(|url| timeout(CONNECT_MAX, tls.dial(tls::without_scheme(url))))).await;
        attempts.iter().all(|it| matches!(it, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused))
    }

    async fn follow_old_members(
        &self,
        writer: &Writer,
        switch: &Switch,
        old: Option<&OldGroup>,
    ) -> Result<(), KvError> {
        let (Some(permit), Some(old)) = (&switch.permit, old) else { return Ok(()) };
        let Ok(now) = OldGroup::connect_with_tls(old.url(), self.members.directory().tls().clone()).await
        else {
            return Ok(());
        };
        let ids = |members: &[Member]| {
            members.iter().map(|it| (it.member_id, it.name.clone())).collect::<BTreeSet<_>>()
        };
        // The URL may have become that of a replaced member meanwhile, which lists this group.
        let is_old = now.members().iter().all(|it| it.member_id != self.members.own().id.0);
        if is_old && ids(now.members()) != ids(&permit.members) {
            // The list of members has no priorities.
            let with_priority = |member: &Member| {
                let before = permit.members.iter().find(|old| old.name == member.name);
                Member { leader_priority: before.map_or(0, |old| old.leader_priority), ..member.clone() }
            };
            let permit =
                Permit { members: now.members().iter().map(with_priority).collect(), ..permit.clone() };
            let put = Op::put(switch.keys.switch_permit(), permit.encode_to_vec());
            writer.txn(Txn::of(vec![put]).when(Compare::present(switch.keys.old_etcd()))).await?;
        }
        Ok(())
    }
}

async fn skip_old_ids(writer: &Writer, switch: &Switch) -> Result<(), KvError> {
    let keys = switch.keys.clone();
    let skipped = writer.off_thread(move |kv| {
        let mut records = BTreeMap::new();
        for key in [keys.alloc_id(), keys.keyspace_alloc_id(), keys.timestamp()] {
            records.extend(kv.get(&key)?.map(|record| (key, record.value)));
        }
        skip_ids(&keys, &records).map_err(|error| KvError::Storage(error.to_string()))
    });
    writer.run(skipped.await?.map(|(key, id)| Op::put(key, id)).into()).await.map(drop)
}
