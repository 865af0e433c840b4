//! The leader's view for the page: figures, stores and operators. It uses published data and one question to
//! the planner.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use api::{Figure, OperatorRate, OperatorRow, OperatorState, StoreRow, StoreState, TimestampState, View};
use dashboard::Depth;
use input::number_text::grouped;
use pd_app::AppState;
use pd_cluster::{Cluster, KnownStore, OperatorCounts, PlannerQueries, Stores};
use pd_diagnosis::health::why::load::store_loads;
use pd_kv::keys;
use pd_kv::keys::Keys;
use pd_kv::state::Kv;
use pd_member::leadership::Confirmed;
use scheduler::{OperatorEvent, OperatorView, Planner, Time};
use tokio::time::timeout;

use super::meter::{Meter, Rates};
use super::{now_ms, operators, stores};

/// Longest wait for the planner's owner, and for the disk when it reads the bound of timestamps.
const TIMEOUT: Duration = Duration::from_millis(600);
/// An older timestamp does not show how timestamps relate to the clock.
const TIMESTAMP_FRESH_MS: i64 = 2_000;

#[derive(Default)]
pub struct Viewer {
    asking: PlannerQueries,
}

/// The planner's response.
pub struct PlannerView {
    /// The planner's time of the response.
    pub now: Time,
    pub stores: BTreeMap<u64, KnownStore>,
    pub loads: BTreeMap<u64, api::WhyLoad>,
    /// Running operators, at most [`operators::RUNNING_MAX`].
    pub running: Vec<OperatorView>,
    /// Number of all running operators.
    pub running_count: usize,
    /// The newest lines of the operator log, oldest first.
    pub log: Vec<OperatorEvent>,
    pub rates: Vec<OperatorCounts>,
}

/// The data of a view before it is formatted.
struct ClusterSnapshot {
    regions: Option<usize>,
    stores: Vec<StoreRow>,
    operators: Vec<OperatorRow>,
    operator_count: Option<usize>,
    operator_rates: Vec<OperatorRate>,
}

impl Viewer {
    /// The view of this member. `None` if it does not lead, or if the planner's owner does not respond in
    /// time.
    pub async fn view(&self, app: &AppState, meter: &Meter, depth: Depth) -> Option<View> {
        let session = app.sessions.current()?;
        session.confirm_now(()).ok()?;
        let snapshot = match session.cluster() {
            Ok(cluster) => {
                let planned = self.ask(&cluster, cluster.stores()).await?;
                Self::snapshot(&cluster, planned)
            }
            // The cluster is not bootstrapped, so the numbers are known to be 0.
            Err(_) => ClusterSnapshot {
                regions: Some(0),
                stores: Vec::new(),
                operators: Vec::new(),
                operator_count: Some(0),
                operator_rates: Vec::new(),
            },
        };
        let rates = meter.rates(app);
        let (health, timestamps) = tokio::join!(app.health_monitor.health(), timestamps(app, rates));
        let mut figures = figures(rates, &snapshot);
        // A shadow serves nothing, and does not know what tikv/pd does.
        figures.retain(|figure| app.pd.shadow.is_none() || OF_A_SHADOW.contains(&figure.name.as_str()));
        let is_deep = depth == Depth::Rows;
        let view = View {
            as_of_ms: now_ms(),
            from: app.pd.members.own().name.clone(),
            leads_since_ms: None,
            health,
            figures,
            timestamps: Some(timestamps),
            stores: is_deep.then_some(snapshot.stores),
            operators: is_deep.then_some(snapshot.operators),
            operator_rates: if is_deep { snapshot.operator_rates } else { Vec::new() },
        };
        session.confirm_now(view).ok().map(Confirmed::into_inner)
    }

    async fn ask(&self, cluster: &Cluster, stores: Arc<Stores>) -> Option<PlannerView> {
        let question = move |planner: &Planner, now: Time| {
            let known = KnownStore::all(planner, now, stores.table.keys().copied());
            let running: Vec<_> = planner.operators().take(operators::RUNNING_MAX).collect();
            let running_count = planner.operators().count();
            (now, known, store_loads(planner).collect(), running, running_count)
        };
        let asked = self.asking.ask(cluster, TIMEOUT, question);
        let (planned, log) = tokio::join!(asked, timeout(TIMEOUT, cluster.operator_log()));
        let (now, stores, loads, running, running_count) = planned?;
        let story = log.ok()?.ok()?;
        Some(PlannerView { now, stores, loads, running, running_count, log: story.lines, rates: story.rates })
    }

    fn snapshot(cluster: &Cluster, planned: PlannerView) -> ClusterSnapshot {
        let now_ms = now_ms();
        let table = Arc::clone(&cluster.stores().table);
        let row = |record: &Arc<pd_cluster::StoreRecord>| {
            Some(StoreRow { full_in_s: cluster.full_in_s(record), ..stores::row(record, &planned)? })
        };
        ClusterSnapshot {
            regions: Some(cluster.regions().len()),
            stores: table.values().filter_map(row).collect(),
            operators: operators::rows(&planned, now_ms),
            operator_count: Some(planned.running_count),
            operator_rates: operators::rates(&planned.rates),
        }
    }
}

async fn timestamps(app: &AppState, rates: Rates) -> TimestampState {
    let read = |kv: &Kv| kv.cluster_id().map(|id| kv.get(&Keys::new(id).timestamp())).transpose();
    let bound = app.pd.kv.read_for_display(TIMEOUT, read).await.ok().flatten().flatten();
    let bound_ms = bound.and_then(|kv| keys::decode_be(&kv.value).ok()).map(|ns| signed(ns / 1_000_000));
    let wall_ms = signed(now_ms());
    let last_ms = signed(app.pd.tso.counters().physical_ms.load(Relaxed));
    TimestampState {
        per_s: rates.timestamps,
        bound_ahead_ms: bound_ms.map(|bound| bound - last_ms.max(wall_ms)),
        offset_ms: Some(last_ms - wall_ms).filter(|offset| *offset > -TIMESTAMP_FRESH_MS),
    }
}

const OF_A_SHADOW: [&str; 3] = ["regions", "stores_up", "used"];

/// The figures of the Overview page.
fn figures(rates: Rates, snapshot: &ClusterSnapshot) -> Vec<Figure> {
    let stores = snapshot.stores.iter().filter(|row| row.state != StoreState::Tombstone);
    // A new leader does not know the number until each store has reported or is overdue.
    let is_known = stores.clone().all(|row| row.liveness != api::Liveness::Unknown);
    let up = is_known.then(|| stores.clone().filter(|row| stores::is_up(row)).count());
    let reporting: Vec<_> =
        stores.clone().filter_map(|row| stores::disk_used(row).zip(row.capacity_bytes)).collect();
    // As floating-point numbers, because a store can report any value, and the sum could overflow.
    let used: f64 = reporting.iter().map(|(used, _)| *used as f64).sum();
    let capacity: f64 = reporting.iter().map(|(_, capacity)| *capacity as f64).sum();
    let silent = stores.clone().count() - reporting.len();
    let of_capacity = match (capacity > 0.0, silent) {
        (false, _) => None,
        (true, 0) => Some(format!("{:.0} % of the disks", used / capacity * 100.0)),
        (true, 1) => Some("1 store has not reported yet".to_owned()),
        (true, silent) => Some(format!("{silent} stores have not reported yet")),
    };
    let waiting: Vec<_> =
        snapshot.operators.iter().filter(|row| row.state == OperatorState::Waiting).collect();
    let oldest = snapshot
        .operators
        .iter()
        .filter(|row| row.state.is_open())
        .min_by_key(|row| (row.created_ms, row.id));
    let of_operators = oldest.map(|oldest| {
        let minutes = now_ms().saturating_sub(oldest.created_ms) / 60_000;
        format!("{} waiting, oldest {minutes} min (region {})", waiting.len(), oldest.region)
    });
    let p99 = rates.timestamp_p99_ms.map(|ms| format!("p99 <= {ms} ms"));
    let count = |number: Option<usize>| number.map(|number| number as f64);
    let load = |read: fn(api::WhyLoad) -> u64| {
        stores.clone().filter_map(|row| row.load).map(|load| read(load) as f64).reduce(|sum, it| sum + it)
    };
    let mut of_stores = format!("of {}", grouped(stores.clone().count() as u64));
    let draining = stores.clone().filter(|row| row.state == StoreState::Offline).count() as u64;
    of_stores.extend((draining > 0).then(|| format!(", and {} draining", grouped(draining))));
    let of_all = || Some("sum of all stores".to_owned());
    vec![
        figure("timestamps", "Timestamps", "/s", rates.timestamps, p99),
        figure("region_heartbeats", "Region heartbeats", "/s", rates.region_heartbeats, None),
        figure("written", "Writes", "bytes/s", load(|load| load.written_bytes), of_all()),
        figure("read", "Reads", "bytes/s", load(|load| load.read_bytes), of_all()),
        figure("regions", "Regions", "", count(snapshot.regions), None),
        figure("stores_up", "Stores up", "", count(up), Some(of_stores)),
        figure("used", "Used", "bytes", (silent == 0).then_some(used), of_capacity),
        figure("operators", "Operators running", "", count(snapshot.operator_count), of_operators),
    ]
}

fn figure(name: &str, label: &str, unit: &str, value: Option<f64>, note: Option<String>) -> Figure {
    Figure {
        name: name.to_owned(),
        label: label.to_owned(),
        unit: unit.to_owned(),
        value,
        note,
        series: None,
        step_ms: 0,
    }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use api::Liveness;

    use super::*;

    fn store(id: u64, own: u64, available: u64) -> StoreRow {
        StoreRow {
            id,
            liveness: Liveness::Connected,
            used_bytes: Some(own),
            available_bytes: Some(available),
            capacity_bytes: Some(1_000),
            ..StoreRow::default()
        }
    }

    #[test]
    fn a_disk_is_as_full_as_it_is_whoever_fills_it() {
        let snapshot = ClusterSnapshot {
            regions: None,
            stores: vec![store(1, 10, 200), store(2, 10, 400)],
            operators: Vec::new(),
            operator_count: None,
            operator_rates: Vec::new(),
        };
        let figures = figures(Rates::default(), &snapshot);
        let used = figures.iter().find(|figure| figure.name == "used").unwrap();
        assert_eq!((used.value, used.note.as_deref()), (Some(1_400.0), Some("70 % of the disks")));
        assert_eq!(stores::disk_used(&store(1, 10, 2_000)), Some(0), "more room than disk");
    }
}
