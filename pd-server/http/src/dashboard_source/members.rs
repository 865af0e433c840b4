//! Members as rows of the page. Each member reports its own row. For a member that does not respond, the last
//! row is shown with its age.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{Health, MemberList, MemberRole, MemberRow, SafePoint, TidbServer, View};
use dashboard::Depth;
use futures::future::join_all;
use parking_lot::Mutex;
use pd_app::AppState;
use pd_cluster::leader_changes::Leaders;
use pd_kv::PD_GROUP;
use pd_member::{Member, MemberId};
use raft_core::Role;

use super::directory::Directory;
use super::fetch::Fetch;
use super::meter::Meter;
use super::now_ms;

pub fn own(app: &AppState, meter: &Meter, directory: &Arc<Directory>) -> MemberRow {
    let own = app.pd.members.own();
    let status = app.pd.raft.status(PD_GROUP).map(|status| status.borrow().clone());
    let role = match status.as_ref().map(|status| (status.role, &status.conf_state)) {
        Some((Role::Leader, _)) => MemberRole::Leader,
        Some((Role::Follower | Role::PreCandidate | Role::Candidate, members)) => {
            if members.voters.contains(&own.id.0) { MemberRole::Follower } else { MemberRole::Learner }
        }
        None => MemberRole::Unknown,
    };
    let (now_ms, rates) = (now_ms(), meter.rates(app));
    MemberRow {
        role,
        healthy: Some(!app.pd.members.is_own_empty()),
        term: status.as_ref().map(|status| status.term),
        applied: status.as_ref().map(|status| status.applied),
        fsync_mean_ms: rates.sync_mean_ms,
        fsync_p99_ms: rates.sync_p99_ms,
        clock_ms: Some(now_ms),
        version: own.program_version.clone(),
        data_bytes: directory.bytes(),
        free_bytes: Some(app.pd.members.directory().space().free().bytes),
        last_heard_ms: Some(now_ms),
        ..unknown(own)
    }
}

/// The sources of the data in a row.
#[derive(Clone, Copy)]
pub struct RowSources<'a> {
    pub meter: &'a Meter,
    /// Measures this member's data directory.
    pub directory: &'a Arc<Directory>,
    pub fetch: &'a Fetch,
}

/// The last row that each other member reported.
#[derive(Default)]
pub struct Others(Mutex<BTreeMap<MemberId, MemberRow>>);

impl Others {
    /// All members by ID. Other members are asked only if `depth` asks for rows.
    pub async fn rows(&self, app: &AppState, sources: RowSources<'_>, depth: Depth) -> Vec<MemberRow> {
        let members = app.pd.members.list();
        let own_id = app.pd.members.own().id;
        let asked = members.iter().map(async |member| {
            if member.id == own_id {
                return own(app, sources.meter, sources.directory);
            }
            match depth {
                Depth::Figures => self.kept(member, None),
                Depth::Rows => self.ask(member, sources.fetch).await,
            }
        });
        let mut rows = join_all(asked).await;
        self.0.lock().retain(|id, _| members.iter().any(|member| member.id == *id));
        let furthest = rows.iter().filter_map(|row| row.applied).max();
        for row in &mut rows {
            row.lag = furthest.zip(row.applied).map(|(furthest, applied)| furthest - applied);
        }
        rows
    }

    async fn ask(&self, member: &Member, fetch: &Fetch) -> MemberRow {
        let before_ms = now_ms();
        let Some(row) = fetch.member(member).await else { return self.kept(member, Some(false)) };
        let after_ms = now_ms();
        // The other clock was read between these two times, so their middle is the best estimate.
        let middle_ms = before_ms.midpoint(after_ms);
        let offset = row.clock_ms.map(|theirs| signed(theirs).saturating_sub(signed(middle_ms)));
        // The ID, name and URLs come from our own list of members, not from the program that responds at the
        // address.
        let known = unknown(member);
        let row = MemberRow {
            id: known.id,
            name: known.name,
            client_urls: known.client_urls,
            clock_offset_ms: offset,
            last_heard_ms: Some(after_ms),
            ..row
        };
        self.0.lock().insert(member.id, row.clone());
        row
    }

    /// The last known row. Its role is unknown, because it may have changed.
    fn kept(&self, member: &Member, healthy: Option<bool>) -> MemberRow {
        let kept = self.0.lock().get(&member.id).cloned().unwrap_or_else(|| unknown(member));
        MemberRow { healthy, role: MemberRole::Unknown, ..kept }
    }
}

/// What this member knows without asking others.
pub struct OnRecord<'a> {
    pub leaders: &'a Leaders,
    pub safe_points: Vec<SafePoint>,
    pub tidb_servers: Vec<TidbServer>,
}

pub fn list(
    app: &AppState,
    rows: Vec<MemberRow>,
    kept: OnRecord<'_>,
    health: &Health,
    view: Option<&View>,
    as_of_ms: u64,
) -> MemberList {
    let state = app.pd.leadership.state();
    // The leader knows best when it started to lead. Without its response, the time that this member saw is
    // used.
    let reported = view.filter(|view| state.leader.as_ref().is_some_and(|leader| leader.name == view.from));
    let leads_since_ms = reported.and_then(|view| view.leads_since_ms).or_else(|| kept.leaders.since_ms());
    let tidb_dashboard_url = app.pd.replicated_config.now().tidb_dashboard_url.clone();
    MemberList {
        as_of_ms,
        from: app.pd.members.own().name.clone(),
        leader: state.leader.map(|leader| leader.name),
        term: state.term.0,
        leads_since_ms,
        no_leader_since_ms: health.no_leader_since_ms,
        rows,
        changes: kept.leaders.changes(),
        timestamps: view.and_then(|view| view.timestamps.clone()),
        safe_points: kept.safe_points,
        tidb_dashboard_url: Some(tidb_dashboard_url).filter(|url| !url.is_empty()),
        tidb_servers: kept.tidb_servers,
    }
}

fn unknown(member: &Member) -> MemberRow {
    MemberRow {
        id: member.id.0.to_string(),
        name: member.name.clone(),
        role: MemberRole::Unknown,
        client_urls: member.client_urls.clone(),
        healthy: None,
        term: None,
        applied: None,
        lag: None,
        fsync_mean_ms: None,
        fsync_p99_ms: None,
        clock_offset_ms: None,
        clock_ms: None,
        version: member.program_version.clone(),
        data_bytes: None,
        free_bytes: None,
        last_heard_ms: None,
    }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}
