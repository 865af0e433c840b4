//! Collects the state of this member, and its view of the other members.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use futures::future::join_all;
use pd_kv::PD_GROUP;
use pd_kv::keys::Keys;
use pd_kv::state::Phase;
use pd_kv::wall_clock::now_ms;
use pd_member::pd::Pd;
use pd_member::{MemberId, MemberState, Presence, presence};
use pd_records::gc::{self, GcBarrier};
use pd_records::tso::ClockReading;
use raft_core::BootTime;
use tls::Tls;

use super::maintenance::HoldsInForce;
use super::parts::{Installation, MemberPart};
use super::security::MemberSecurity;
use super::{HealthMonitor, WAIT_MAX, callers};

/// An older reading of a clock may be from before its correction.
const CLOCK_READING_AGE_MAX: std::time::Duration = std::time::Duration::from_secs(30);

/// The first client URL without its scheme.
fn address(client_urls: &[String]) -> String {
    client_urls.first().map_or("", |url| tls::without_scheme(url)).to_owned()
}

/// Collects the current state.
pub async fn collect(monitor: &HealthMonitor) -> MemberPart {
    let pd = &monitor.pd;
    let state = pd.leadership.state();
    let has_leader = pd.leadership.has_leader();
    let serves = pd.leadership.check().is_ok();
    let cluster_id = Some(pd.cluster_id()).filter(|id| *id != 0);

    let own = pd.members.own();
    let mut others = pd.members.states();
    let is_learner = others.iter().any(|it| it.member.id == own.id && !it.votes());
    others.retain(|other| other.member.id != own.id);
    let in_snapshot =
        names(pd, pd.raft.members_in_snapshot(PD_GROUP), pd.raft.installs_snapshot().then_some(own.id));
    let stalled = names(pd, pd.raft.stalled_members(PD_GROUP), pd.raft.is_stalled().then_some(own.id));

    let asked = async {
        if !has_leader {
            ask_whether_they_run(&pd.config.tls, &mut others).await;
        }
    };
    // Only a leader that serves looks at the state of GC.
    let served_id = cluster_id.filter(|_| serves);
    let gc_need = async { monitor.gc_needs.oldest(pd, served_id?, now_ms()).await };
    let (bootstrapped, (), gc_need, standing_safe_point, unconfirmed_barrier, switch) = tokio::join!(
        bootstrapped(monitor, cluster_id),
        asked,
        gc_need,
        standing_safe_point(pd, served_id),
        unconfirmed_barrier(pd, served_id),
        pd.migration.progress()
    );

    let ahead_ms = pd.clock.unguarded_ms().saturating_sub(pd.clock.now_ms());
    let counters = pd.tso.counters();
    let newest_ms = counters.physical_ms.load(Relaxed).max(counters.first_ms.load(Relaxed));

    let directory = pd.members.directory();
    let identities =
        directory.handshakes().into_values().map(|met| met.identity).chain([directory.identity()]);
    let mut security = BTreeMap::new();
    let mut installations = BTreeMap::new();
    for it in identities {
        let protection =
            MemberSecurity::new(it.allows_plain_text, &it.tls_problem).with_open_access(it.open_access);
        security.insert(it.name.clone(), protection);
        let installation = Installation {
            file_mistakes: it.file_mistakes,
            stray_tikv_pd: it.stray_tikv_pd,
            backup_problem: it.backup_problem,
            encrypts: it.encrypts,
            low_space: it.low_space,
        };
        installations.insert(it.name, installation);
    }

    let mut failed_calls = monitor.failed_calls.repeated(Instant::now());
    if let Some(cluster) = monitor.sessions.current().and_then(|session| session.cluster().ok()) {
        callers::recognize_stores(&mut failed_calls, &cluster, now_ms());
    }

    // Reads the clock only once, so that the reported time at which the clock catches up with the timestamps
    // is exact.
    let as_of_ms = now_ms();
    MemberPart {
        as_of_ms,
        name: own.name.clone(),
        address: address(&own.client_urls),
        version: own.program_version.clone(),
        leader: state.leader.filter(|_| has_leader || state.leading).map(|leader| leader.name),
        leading: state.leading,
        serves,
        is_learner,
        term: state.term.0,
        no_leader_since_ms: monitor.no_leader_since_ms(),
        cluster_id,
        bootstrapped,
        expected_cluster_id: monitor.sessions.expected_cluster_id(),
        others,
        security,
        installations,
        uses_tls: pd.config.tls.is_on(),
        planner_stuck_ms: None,
        disk: pd.members.directory().space().full(),
        stalled,
        in_snapshot,
        wrong_url: pd.members.wrong_url(own.id),
        cut_off: serves.then(|| pd.availability.cut_off()).flatten(),
        failed_transfers: pd.availability.failed_transfers(),
        unanswered_elections: pd.raft.timing(PD_GROUP).unanswered_elections,
        dns_outage_ms: pd.members.dns_outage().and_then(|outage| outage.as_millis().try_into().ok()),
        quota: pd.kv.quota(),
        largest_prefix: pd.kv.largest_prefix(),
        pauses: monitor.pauses.lock().clone(),
        clock_offsets: clock_offsets(pd),
        clock_ahead_ms: u64::try_from(ahead_ms).unwrap_or(0),
        timestamps_ahead_ms: newest_ms.saturating_sub(as_of_ms),
        unapplied: pd.replicated_config.now().unapplied(),
        gc_need,
        standing_safe_point,
        unconfirmed_barrier,
        second_group: pd.other_groups.second_group(),
        holds: HoldsInForce::default(),
        mutes: Vec::new(),
        shadow: pd.shadow.as_ref().map(|shadow| shadow.state()),
        handed_back: match pd.kv.phase() {
            Phase::HandedBack(record) => Some(record),
            Phase::Serving | Phase::OldEtcdServes => None,
        },
        switch,
        rejected_store_hosts: callers::rejected_store_hosts(&failed_calls),
        failed_calls,
    }
}

fn clock_offsets(pd: &Pd) -> Vec<(String, i64)> {
    let (now, own_ms) = (BootTime::now(), pd.clock.unguarded_ms());
    let offset = |reading: ClockReading| {
        let age = Some(now.since(reading.at)).filter(|age| *age <= CLOCK_READING_AGE_MAX)?;
        Some(reading.wall_ms.saturating_add(age.as_millis() as i64).saturating_sub(own_ms))
    };
    let met = pd.members.directory().handshakes().into_values();
    met.filter_map(|met| Some((met.identity.name, offset(met.reading?)?))).collect()
}

fn names(pd: &Pd, others: Vec<u64>, own: Option<MemberId>) -> Vec<String> {
    others
        .into_iter()
        .map(MemberId)
        .chain(own)
        .filter_map(|id| pd.members.get(id))
        .map(|it| it.name)
        .collect()
}

async fn standing_safe_point(pd: &Pd, cluster_id: Option<u64>) -> Option<u64> {
    let keys = Keys::new(cluster_id?);
    pd.kv.read_for_display(WAIT_MAX, move |kv| gc::standing_safe_point(kv, &keys)).await.ok()?
}

async fn unconfirmed_barrier(pd: &Pd, cluster_id: Option<u64>) -> Option<GcBarrier> {
    let keys = Keys::new(cluster_id?);
    let now_s = (now_ms() / 1_000).cast_signed();
    pd.kv.read_for_display(WAIT_MAX, move |kv| Ok(gc::unconfirmed_barrier(kv, &keys, now_s))).await.ok()?
}

/// Asks the other members whether they run, because there is no leader that knows. This shows which members
/// need attention, and which ones only wait for them.
async fn ask_whether_they_run(tls: &Tls, others: &mut [MemberState]) {
    let ask = async |other: &mut MemberState| {
        let found = presence(tls, &other.member, WAIT_MAX).await;
        other.healthy = Some(found == Presence::Runs);
        other.is_empty = found == Presence::Empty;
    };
    join_all(others.iter_mut().map(ask)).await;
}

/// True if the cluster is bootstrapped. `None` if the disk does not respond in time.
async fn bootstrapped(monitor: &HealthMonitor, cluster_id: Option<u64>) -> Option<bool> {
    // Without a cluster ID there is no cluster.
    let Some(id) = cluster_id else { return Some(false) };
    // A cluster stays bootstrapped.
    if monitor.bootstrapped.load(Relaxed) {
        return Some(true);
    }
    let found = monitor.pd.kv.read_for_display(WAIT_MAX, move |kv| kv.get(&Keys::new(id).cluster())).await;
    let found = found.ok()?.is_some();
    monitor.bootstrapped.fetch_or(found, Relaxed);
    Some(found)
}
