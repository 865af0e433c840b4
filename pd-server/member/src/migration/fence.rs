//! Fences a running tikv/pd and reads its records, before this member begins its group.
//!
//! Until the old group is fenced, nothing in it is changed. The fence is one transaction, see
//! [`pd_client::old_group`]. Each step can be repeated, so a start that was interrupted is continued by the
//! next one. The fence names this member, so no other new group can take over the same cluster.

use std::sync::Arc;
use std::time::Duration;

use pd_client::old_group::{Holder, OldGroup, Permit, Timestamps, settings_obstacle};
use pd_kv::keys::{self, Keys};
use pd_records::config::{Config, ServerUrl};
use pd_records::tso::WallClock;
use prost::Message;
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use tls::{Settings, Tls};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::inheritance::Inheritance;
use super::{OldMembers, encryption, old_http};
use crate::directory::member_records::to_record;
use crate::region_sync::Regions;
use crate::{MemberDirectory, StartError, Waiting};

/// Pause between two checks whether the old group still gives out timestamps.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// A member of the old group that neither rejects timestamps nor gives them out counts as stopped after this
/// time. tikv/pd reserves timestamps for 5 s, and its leader has a lease of 5 s.
const SILENT_MAX: Duration = Duration::from_secs(30);

/// Attempts to fence the old group and to read its records, at one member after the other. The cluster has no
/// PD meanwhile, so one failed call must not end the start.
const TRIES: usize = 8;
/// Pause between two of them. The old etcd elects a leader within 3 s.
const TRY_PAUSE: Duration = Duration::from_millis(500);
/// Longest wait until the old leader has resigned. Its lease ends soon afterwards anyway.
const RESIGN_MAX: Duration = Duration::from_secs(2);

/// How far this member's clock may be ahead of the old group's timestamps, which could never return from a
/// jump.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(60);

/// The member that takes the cluster over.
#[derive(Clone, Copy)]
pub(crate) struct Taker<'a> {
    pub config: &'a Config,
    pub directory: &'a MemberDirectory,
    /// Receives the Regions of the old group.
    pub regions: &'a Arc<Regions>,
    pub clock: &'a WallClock,
    pub waiting: &'a Waiting,
}

/// Checks that the cluster can be taken over by a member with a new data directory. Changes nothing.
pub async fn check(url: &ServerUrl, tls: &Tls) -> Result<(), StartError> {
    let failed = |reason: String| StartError::Adopt { url: url.to_string(), reason };
    let old = OldGroup::connect_with_tls(&url.to_string(), tls.clone()).await;
    let old = old.map_err(|error| failed(error.to_string()))?;
    check_group(&old, tls).await.map_err(failed)
}

/// Stops the old group and reads its records. A switch in place has a `permit`.
pub(crate) async fn adopt(
    url: &ServerUrl,
    permit: Option<&Permit>,
    taker: Taker<'_>,
) -> Result<Inheritance, StartError> {
    let Taker { directory, regions, waiting, .. } = taker;
    let failed = |reason: String| StartError::Adopt { url: url.to_string(), reason };
    let tls = directory.tls();
    let old = OldGroup::connect_with_tls(&url.to_string(), tls.clone()).await;
    let old = old.map_err(|error| failed(error.to_string()))?;
    let own = to_record(directory.own());
    let holder = old.holder().await.map_err(|error| failed(error.to_string()))?;
    if !matches!(&holder, Holder::NewGroup(holder) if holder.member_id == own.member_id) {
        // The log of a group that has begun may have the cluster, and even its hand-back, before the state
        // has.
        if directory.agreement().is_some_and(|agreement| agreement.started) {
            let again =
                permit.map_or("take it over with an empty --data-dir", |_| super::in_place::ALLOW_AGAIN);
            return Err(failed(format!("it is no longer fenced for this member; {again}")));
        }
        check_group(&old, tls).await.map_err(failed)?;
        check_clock(&old, taker).await.map_err(failed)?;
        encryption::check(&old, taker.config).await.map_err(failed)?;
        waiting.set("reading the Regions of the old group", std::iter::empty());
        // Only a leader of the old group knows the Regions, and there is no leader after the fence.
        let known = old_http::regions(old_http::RegionPages::new(tls, url, 0), regions, |_| {})
            .await
            .map_err(failed)?;
        regions.written().await;
        info!(regions = known, "Regions of the old group read");
    }
    let (mut asked, mut tries, mut fenced_at) = (old.clone(), 1, None);
    loop {
        let reason = match stop_and_read(&asked, permit, taker, &mut fenced_at).await {
            Ok(inheritance) => return Ok(inheritance),
            Err(Interruption::NotAllowed(reason)) => return Err(failed(reason)),
            Err(Interruption::Failed(reason)) if tries < TRIES => reason,
            Err(Interruption::Failed(reason) | Interruption::Unusable(reason)) => {
                return Err(failed(format!("{reason}. {}", after_fence(&url.to_string(), tls))));
            }
        };
        warn!(reason, "retrying the switch with the next member of the old group");
        sleep(TRY_PAUSE).await;
        (asked, tries) = (old.at_member(tries), tries + 1);
    }
}

/// Why an attempt to stop the old group has ended early.
enum Interruption {
    /// The permit is gone, or a member of another new group has fenced it.
    NotAllowed(String),
    /// Another attempt may succeed.
    Failed(String),
    /// The records cannot be used.
    Unusable(String),
}

impl From<pd_client::Error> for Interruption {
    fn from(error: pd_client::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

pub(super) async fn check_group(old: &OldGroup, tls: &Tls) -> Result<(), String> {
    if let Holder::NewGroup(holder) = old.holder().await.map_err(|error| error.to_string())? {
        return Err(has_moved(old, &holder.name, &holder.client_urls));
    }
    let records = old.records().await.map_err(|error| error.to_string())?;
    old.obstacle(&records).await.map_or(Ok(()), Err)?;
    old.unreachable_leader().await.map_or(Ok(()), Err)?;
    settings_obstacle(&old_http::settings(tls, old.url()).await?).map_or(Ok(()), Err)
}

/// A clock that is behind does no harm, because timestamps continue above the old ones.
async fn check_clock(old: &OldGroup, Taker { config, clock, .. }: Taker<'_>) -> Result<(), String> {
    let old_ms = old.time_ms().await.ok_or("it gives out no timestamp with which to compare the clock")?;
    let ahead =
        Duration::from_secs(clock.unguarded_ms().saturating_sub(old_ms).max(0).unsigned_abs() / 1_000);
    if ahead <= CLOCK_AHEAD_MAX || config.accept_clock {
        return Ok(());
    }
    Err(format!(
        "this machine's clock is {} ahead of its timestamps, which could never go back. Nothing was changed. Correct the clock, \
         or start once with --accept-clock if it is right",
        humantime::format_duration(ahead)
    ))
}

/// What an operator can do if the start has failed after the fence. `url` leads to the old group.
pub(crate) fn after_fence(url: &str, tls: &Tls) -> String {
    let Settings { ca, cert, key, .. } = tls.settings();
    let files = match tls.is_on() {
        true => format!(" --cacert {} --cert {} --key {}", ca.display(), cert.display(), key.display()),
        false => String::new(),
    };
    format!(
        "The old group may be without a leader now. Start this member again to continue, or switch back with \
         `pd-ctl{files} adopt --abandon {url} --accept-loss`"
    )
}

/// Fences the old group for this member, waits until it has stopped, and reads its last records. `fenced_at`
/// keeps the time of the fence for the next attempt.
async fn stop_and_read(
    old: &OldGroup,
    permit: Option<&Permit>,
    Taker { directory, waiting, .. }: Taker<'_>,
    fenced_at: &mut Option<Instant>,
) -> Result<Inheritance, Interruption> {
    let (own, tls) = (to_record(directory.own()), directory.tls());
    if old.holder().await? == Holder::Elected {
        *fenced_at = None;
    }
    let holder = match permit {
        None => old.fence(&own).await?,
        Some(permit) => old.fence_with_permit(&own, permit).await?.ok_or_else(|| {
            let again = super::in_place::ALLOW_AGAIN;
            Interruption::NotAllowed(format!("the permission for the switch was withdrawn; {again}"))
        })?,
    };
    if holder.member_id != own.member_id {
        return Err(Interruption::NotAllowed(has_moved(old, &holder.name, &holder.client_urls)));
    }
    info!("the old group is fenced: it reserves no more IDs and timestamps, and elects no leader");
    // Other members would forward the request to the owner of the fence.
    if let Some(leader) = old.leader_url()
        && let Ok(Err(reason)) = timeout(RESIGN_MAX, old_http::resign(tls, leader, old.members(), &own)).await
    {
        // The old leader stops anyway once it has used up its reserved timestamps.
        info!(reason, "the old leader was not asked to resign");
    }
    let silent_until = *fenced_at.get_or_insert_with(Instant::now) + SILENT_MAX;
    loop {
        let reason = match old.timestamps().await {
            Timestamps::Refused => break,
            Timestamps::Unknown(reason) if Instant::now() >= silent_until => {
                warn!(reason, "a member of the old group gave no clear response, so it counts as stopped");
                break;
            }
            Timestamps::Unknown(reason) => reason,
            Timestamps::Given(name) => format!("{name} still allocates timestamps"),
        };
        waiting.set("waiting for the old group to stop", std::iter::once(reason));
        sleep(LOOK_PAUSE).await;
    }
    // The old group has stopped, so its PD records no longer change.
    let records = old.records().await?;
    // In older versions, a member that has just lost leadership can remove the record of its successor.
    let is_fence = |record: &KeyValue| record.key == old.leader_key() && record.lease == 0;
    if !records.iter().any(is_fence) {
        return Err(Interruption::Failed("the old group has elected a leader again".to_owned()));
    }
    let members = old.members_with_priorities(&records);
    let mut inheritance = Inheritance::of(records.into_iter()).map_err(Interruption::Unusable)?;
    inheritance.leave_gap().map_err(|error| Interruption::Unusable(error.to_string()))?;
    inheritance.start_at(pd_kv::wall_clock::now_ms());
    add_switch(&mut inheritance, permit, members);
    info!(records = inheritance.records.len(), "the old group has stopped, and its records are read");
    Ok(inheritance)
}

/// Adds the records of the switch itself. `members` are the old ones, which may have changed since the permit
/// was given.
fn add_switch(inheritance: &mut Inheritance, permit: Option<&Permit>, members: Vec<Member>) {
    let (keys, fence) = (Keys::new(inheritance.cluster_id), inheritance.fenced.0);
    let (key, listed) = match permit.cloned() {
        Some(permit) => (keys.switch_permit(), Permit { members, ..permit }.encode_to_vec()),
        None => {
            let listed = OldMembers { members, fence: fence.cast_signed(), ..OldMembers::default() };
            (keys.old_members(), listed.encode_to_vec())
        }
    };
    inheritance.records.extend([(key, listed.into()), (keys.old_etcd(), keys::encode_decimal(fence))]);
}

fn has_moved(old: &OldGroup, holder: &str, client_urls: &[String]) -> String {
    format!(
        "cluster {} belongs to the group of {holder} already; start this member with --join {} instead of --adopt. If that \
         group is lost, run `pd-ctl adopt --abandon {}` first",
        old.cluster_id(),
        client_urls.join(","),
        old.url()
    )
}
