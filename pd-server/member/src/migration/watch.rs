//! The leader's watch over the old group: whether the fence stands, whether the keys can move, and which old
//! members are left.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{Holder, OldGroup, Permit, Timestamps};
use pd_kv::etcd::Etcd;
use pd_kv::restore::skip_ids;
use pd_kv::state::{Compare, KvError, Op, Phase, Txn, Writer};
use pd_limits::Limits;
use prost::Message;
use proto::pdpb::Member;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tracing::debug;

use super::key_move::{Offer, newest, refutes};
use super::old_etcd::Sighting;
use super::old_files::CONNECT_MAX;
use super::{Migration, Switch, Trouble, retirement};

/// Interval of the checks whether the keys can move. No etcd serves meanwhile.
const MOVE_PAUSE: Duration = Duration::from_millis(100);
/// Interval at which the old etcd is asked. It is below the shortest lease.
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// After this time without a response, the old etcd is reported. An election takes less.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// After this time without a response, a frozen etcd is no longer asked. Its members cannot start again.
const FROZEN_SILENCE_MAX: Duration = Duration::from_secs(600);

/// What the leader knows from the last response of the old etcd.
struct LastHeard {
    at: Instant,
    /// The leases that a frozen etcd had.
    leases: Vec<i64>,
}

/// Ends the report of a trouble when the leader that has seen it no longer leads.
struct Reporting<'a>(&'a Migration);

impl Drop for Reporting<'_> {
    fn drop(&mut self) {
        self.0.report(None);
    }
}

impl Migration {
    /// Waits until it is certain that tikv/pd has not taken the cluster back. A new leader must not serve
    /// before, because the fence may have been removed while this group was down.
    pub(crate) async fn confirm_fence(&self, writer: &Writer) -> Result<(), KvError> {
        let (began, _reporting) = (Instant::now(), Reporting(self));
        loop {
            let switch = self.switch().await?;
            if switch.old_members.is_empty() || switch.permit.is_some() && !switch.owns_keys {
                return Ok(());
            }
            // The records may be from before the last entries of the log.
            writer.catch_up().await?;
            let switch = self.switch().await?;
            let mut offers = Vec::new();
            let stands = match self.reach(switch.cluster_id, &switch.old_members).await {
                Some(sighting) => self.is_fenced(&switch, &sighting).await,
                // The machines of a frozen etcd may be gone for good.
                None if switch.have_stopped => match self.timestamps(&switch).await {
                    Timestamps::Refused => Some(true),
                    Timestamps::Unknown(_) => (began.elapsed() >= SILENCE_MAX).then_some(true),
                    Timestamps::Given(_) => None,
                },
                // It ran when this group last looked, so it may have got the cluster back since.
                None if !switch.owns_keys => None,
                None => {
                    offers = self.offers(&switch, false).await;
                    // Any other log may end with entries that were never committed.
                    newest(&offers, &switch.old_members, switch.fence)
                        .map(|it| !refutes(&it.files, switch.fence))
                }
            };
            match stands {
                // After `--adopt`, the operator stops the old members as soon as this one serves, so the keys
                // move first.
                Some(true) if switch.owns_keys && switch.permit.is_none() => {
                    let etcd = Etcd::begin(writer.clone(), switch.keys, Limits::new().transactions.clone())?;
                    self.try_to_move(writer, &etcd).await;
                    // Further attempts are limited, because timestamps must not wait for keys that cannot
                    // move.
                    let until = Instant::now() + SILENCE_MAX;
                    self.move_keys(writer, &etcd, || Instant::now() < until).await;
                    return Ok(());
                }
                Some(true) => return Ok(()),
                Some(false) => retirement::abandon(writer, &self.members, &switch).await?,
                None if self.accepts_loss.load(Relaxed) => return skip_old_ids(writer, switch).await,
                None if began.elapsed() >= SILENCE_MAX => {
                    self.report(Some(self.blocked(&switch, &offers).await));
                }
                None => {}
            }
            sleep(MOVE_PAUSE).await;
        }
    }

    /// The task of a leader that serves. It ends when no member of tikv/pd is left.
    pub async fn lead(self: Arc<Self>, writer: Writer, etcd: Etcd) {
        let _reporting = Reporting(&self);
        let watch = async {
            let mut heard = LastHeard { at: Instant::now(), leases: Vec::new() };
            loop {
                match self.look_at_old_group(&writer, &etcd, &mut heard).await {
                    Ok(true) => {}
                    Ok(false) => return,
                    Err(error) => debug!(%error, "the old group is not checked"),
                }
                sleep(WATCH_PAUSE).await;
            }
        };
        // This has its own pace, because each silent member delays the watch by seconds.
        let stops = async {
            while !matches!(self.note_stops(&writer).await, Ok(false)) {
                sleep(WATCH_PAUSE).await;
            }
        };
        tokio::join!(self.move_keys(&writer, &etcd, || true), watch, stops);
    }

    async fn move_keys(&self, writer: &Writer, etcd: &Etcd, should_continue: impl Fn() -> bool) {
        let mut attempts = interval(MOVE_PAUSE);
        attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while writer.phase() == Phase::OldEtcdServes && should_continue() {
            attempts.tick().await;
            self.try_to_move(writer, etcd).await;
        }
    }

    /// Returns false if none of its members is left.
    async fn look_at_old_group(
        &self,
        writer: &Writer,
        etcd: &Etcd,
        heard: &mut LastHeard,
    ) -> Result<bool, KvError> {
        let switch = self.switch().await?;
        if switch.old_members.is_empty() {
            return Ok(false);
        }

        let sighting = self.reach(switch.cluster_id, &switch.old_members).await;
        if sighting.is_some() {
            heard.at = Instant::now();
            self.accepts_loss.store(false, Relaxed);
        }
        if switch.have_stopped && sighting.is_some() {
            let switch = Switch { have_stopped: false, stopped: Vec::new(), ..switch };
            return self.relist(writer, &switch, switch.old_members.clone()).await.map(|_| true);
        }

        let trouble = match sighting {
            Some(sighting) => self.handle_sighting(writer, &switch, sighting, heard).await?,
            None => self.handle_silence(writer, &switch, heard).await?,
        };

        // Clients that know only the old addresses renew their leases at the frozen etcd, and must not lose
        // them here.
        for lease in &heard.leases {
            etcd.keep_alive(*lease);
        }
        self.report(trouble);
        Ok(true)
    }

    /// Acts on a response of the old etcd, and returns the trouble to report.
    async fn handle_sighting(
        &self,
        writer: &Writer,
        switch: &Switch,
        sighting: Sighting,
        heard: &mut LastHeard,
    ) -> Result<Option<Trouble>, KvError> {
        // Sealed members were a majority, so this etcd runs on copies or on empty directories.
        if !switch.owns_keys && switch.permit.is_some() {
            return Ok(Some(Trouble::TwoEtcds(sighting.old.url().to_owned())));
        }

        if sighting.fence != Some(switch.fence) {
            match self.is_fenced(switch, &sighting).await {
                Some(true) => drop(self.relist(writer, switch, Vec::new()).await?),
                Some(false) => retirement::abandon(writer, &self.members, switch).await?,
                None => {}
            }
            return Ok(None);
        }

        if switch.owns_keys {
            self.follow_old_members(writer, switch, &sighting.old).await?;
            return Ok(None);
        }

        if let Ok(leases) = sighting.old.leases().await {
            heard.leases = leases.into_keys().collect();
        }
        Ok(Some(Trouble::Frozen(sighting.old.url().to_owned())))
    }

    /// Acts on the silence of the old etcd, and returns the trouble to report.
    async fn handle_silence(
        &self,
        writer: &Writer,
        switch: &Switch,
        heard: &mut LastHeard,
    ) -> Result<Option<Trouble>, KvError> {
        if switch.owns_keys {
            if heard.at.elapsed() < SILENCE_MAX {
                return Ok(None);
            }
            let offers = self.offers(switch, false).await;
            let blocked = self.blocked(switch, &offers).await;
            return Ok((writer.phase() == Phase::OldEtcdServes).then_some(blocked));
        }

        if switch.permit.is_some() {
            let left = self.unreplaced(&switch.old_members);
            if left != switch.old_members {
                self.relist(writer, switch, left).await?;
            }
            return Ok(None);
        }

        // The old etcd is frozen.
        let trouble = (!switch.have_stopped)
            .then(|| Trouble::NotSeenToStop(not_seen_to_stop(switch).map(|it| it.name.clone()).collect()));
        if heard.at.elapsed() >= FROZEN_SILENCE_MAX {
            self.relist(writer, switch, Vec::new()).await?;
        } else if !heard.leases.is_empty() {
            // A silent member may be serving clients behind a partition.
            if !matches!(self.timestamps(switch).await, Timestamps::Unknown(_)) {
                heard.leases.clear();
            }
        }
        Ok(trouble)
    }

    /// Whether this etcd keeps tikv/pd from leading, for this group. A new tikv/pd at the addresses of a
    /// frozen one has a fence of its own once a hand-back to it has begun.
    async fn is_fenced(&self, switch: &Switch, sighting: &Sighting) -> Option<bool> {
        if switch.owns_keys || sighting.fence.is_none_or(|fence| fence == switch.fence) {
            return Some(sighting.fence == Some(switch.fence));
        }
        let Holder::NewGroup(holder) = sighting.old.holder().await.ok()? else { return None };
        Some(self.members.list().iter().any(|member| member.id.0 == holder.member_id))
    }

    /// Records the members of a frozen etcd that have stopped. Returns false if there is no such etcd.
    async fn note_stops(&self, writer: &Writer) -> Result<bool, KvError> {
        let mut switch = self.switch().await?;
        if switch.old_members.is_empty() || switch.permit.is_some() {
            return Ok(false);
        }
        if switch.have_stopped {
            // The operator's consent is used up. It must not let a later term serve beside a tikv/pd.
            self.accepts_loss.store(false, Relaxed);
        }
        if switch.owns_keys || switch.have_stopped {
            return Ok(true);
        }

        let accepts_loss = self.accepts_loss.load(Relaxed);
        let unseen: Vec<Member> = not_seen_to_stop(&switch).cloned().collect();
        let asked = join_all(unseen.iter().map(|member| self.has_stopped(member))).await;
        let stopped = unseen.iter().zip(asked).filter(|(_, has_stopped)| *has_stopped || accepts_loss);
        let stopped: Vec<u64> = stopped.map(|(member, _)| member.member_id).collect();
        if !stopped.is_empty() {
            switch.have_stopped = stopped.len() == unseen.len();
            switch.stopped.extend(stopped);
            self.relist(writer, &switch, switch.old_members.clone()).await?;
        }
        Ok(true)
    }

    /// Whether each of its addresses refuses connections or belongs to this group. A silent member may be
    /// running behind a partition.
    async fn has_stopped(&self, old: &Member) -> bool {
        let (tls, own) = (self.members.directory().tls(), self.members.list());
        let urls = old.client_urls.iter();
        let foreign = urls.filter(|url| !own.iter().any(|member| member.client_urls.contains(url)));
        let attempts =
            join_all(foreign.map(|url| timeout(CONNECT_MAX, tls.dial(tls::without_scheme(url))))).await;
        attempts.iter().all(|it| matches!(it, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused))
    }

    /// What the operator must know if the old etcd has no quorum.
    async fn blocked(&self, switch: &Switch, offers: &[Offer]) -> Trouble {
        let is_in_place = switch.permit.is_some();
        let survivors = if is_in_place { self.survivors(switch, offers).await } else { Vec::new() };
        if survivors.iter().any(|survivor| refutes(&survivor.applied, switch.fence)) {
            // tikv/pd may need this member for its quorum.
            self.lift_guard().await;
            return Trouble::Returned;
        }
        if !survivors.is_empty() {
            return Trouble::Survivors(survivors.into_iter().map(|survivor| survivor.name).collect());
        }
        let names = switch.old_members.iter().map(|member| member.name.clone());
        let names = names.filter(|name| offers.iter().all(|offer| offer.name != *name)).collect();
        Trouble::Blocked { names, is_in_place }
    }

    async fn timestamps(&self, switch: &Switch) -> Timestamps {
        let tls = self.members.directory().tls();
        let old = switch.old_members.iter().filter_map(|it| OldGroup::at(it, switch.cluster_id, tls));
        let responses = join_all(old.map(async |old| old.timestamps().await)).await;
        responses.into_iter().find(|it| *it != Timestamps::Refused).unwrap_or(Timestamps::Refused)
    }

    /// Records members that were added to the old etcd or removed from it, because they change its quorum.
    async fn follow_old_members(
        &self,
        writer: &Writer,
        switch: &Switch,
        old: &OldGroup,
    ) -> Result<(), KvError> {
        let Some(permit) = &switch.permit else { return Ok(()) };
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

/// Without a proof that the fence has stood all the time, tikv/pd may have allocated further IDs.
async fn skip_old_ids(writer: &Writer, Switch { keys, .. }: Switch) -> Result<(), KvError> {
    let skipped = writer.off_thread(move |kv| {
        let mut records = BTreeMap::new();
        for key in [keys.alloc_id(), keys.keyspace_alloc_id(), keys.timestamp()] {
            records.extend(kv.get(&key)?.map(|record| (key, record.value)));
        }
        skip_ids(&keys, &records).map_err(|error| KvError::Storage(error.to_string()))
    });
    writer.run(skipped.await?.map(|(key, id)| Op::put(key, id)).into()).await.map(drop)
}

fn not_seen_to_stop(switch: &Switch) -> impl Iterator<Item = &Member> {
    switch.old_members.iter().filter(|member| !switch.stopped.contains(&member.member_id))
}
