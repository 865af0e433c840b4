//! Unsafe recovery: start it, show its stages and what was lost, and abort it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use pd_cluster::{RecoveryOrder, RecoveryRefusal, TimedRecovery};
use pd_front::Need::{Admin, Read};
use pd_front::Responder::Leader;
use pd_kv::redaction;
use pd_records::author::Author;
use scheduler::{PeerRole, Recovery, RecoveryStage, RegionMeta, StageRecord, StorePlan};
use serde::Serialize;
use serde_json::{Map, Value};

use super::stores::rejected;
use crate::HttpResult;
use crate::codec::{json, json_body, query, units};
use crate::routing::{Route, Session};

/// The longest time that can be set, in seconds: one day.
const TIMEOUT_MAX_S: u64 = 24 * 60 * 60;
const TIMEOUT_S: u64 = 600;
const PLAN_TIMEOUT_S: u64 = 60;
/// Most lines, and most IDs in one line, that are shown of a long list.
const SHOWN_MAX: usize = 1_000;

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::post("/pd/api/v1/admin/unsafe/remove-failed-stores", Admin, Leader, start).label("RemoveFailedStores"),
        Route::post("/pd/api/v1/admin/unsafe/remove-failed-stores/abort", Admin, Leader, abort).label("AbortFailedStoresRemoval"),
        Route::get("/pd/api/v1/admin/unsafe/remove-failed-stores/show", Read, Leader, show).label("GetFailedStoresRemovalStatus"),
    ]
}

/// Starts a recovery, which goes on after the response.
async fn start(session: Session, author: Author, body: Bytes) -> HttpResult {
    let input: Map<String, Value> = json_body::parse(&body).map_err(json::bad_body)?;
    let order = read(&input).map_err(json::bad_request)?;
    session.bootstrapped()?;
    match session.remove_failed_stores(order, author).await {
        Ok(()) => Ok(json::ok(&"Request has been accepted.")),
        Err(RecoveryRefusal::Call(error)) => Err(rejected(&error)),
        Err(refusal) => Err(json::failed(refusal)),
    }
}

async fn abort(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    match cluster.abort_recovery().await {
        Ok(true) => Ok(json::ok(&"Request has been accepted.")),
        Ok(false) => Err(json::bad_request("no unsafe recovery is running")),
        Err(error) => Err(rejected(&error)),
    }
}

async fn show(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let views = cluster.with_recovery(|last| match last {
        Some(timed) => views(timed),
        None => vec![StageView { info: "No on-going recovery.".to_owned(), ..StageView::default() }],
    });
    views.await.map(|views| json::ok(&views)).map_err(|error| rejected(&error))
}

fn read(input: &Map<String, Value>) -> Result<RecoveryOrder, String> {
    let wrong = |field: &str, value: &Value, what: &str| format!("{field}: {value} is not {what}");
    let flag = |field: &str| match option(input, field)? {
        // tikv/pd accepts `null` for this flag, but not for the other one.
        Some(Value::Null) if field == "auto-detect" => Ok(false),
        Some(value) => value.as_bool().ok_or_else(|| wrong(field, value, "true or false")),
        None => Ok(false),
    };
    let time = |field: &str, default: u64| {
        let Some(value) = option(input, field)? else { return Ok(Duration::from_secs(default)) };
        let seconds = query::whole_number(value).filter(|seconds| (1..=TIMEOUT_MAX_S).contains(seconds));
        let what = format!("a number of seconds from 1 to {TIMEOUT_MAX_S}");
        seconds.map(Duration::from_secs).ok_or_else(|| wrong(field, value, &what))
    };
    let lost = match option(input, "stores")? {
        None | Some(Value::Null) => Vec::new(),
        Some(value) => {
            query::whole_numbers(value).ok_or_else(|| wrong("stores", value, "a list of store IDs"))?
        }
    };
    Ok(RecoveryOrder {
        lost: lost.into_iter().collect(),
        auto_detect: flag("auto-detect")?,
        timeout: time("timeout", TIMEOUT_S)?,
        plan_timeout: time("plan-execution-timeout", PLAN_TIMEOUT_S)?,
        keeps_old_replicas: !flag("disable-paranoid-check")?,
    })
}

/// Finds an option, whose name may be written with `-` or `_`, but only once.
fn option<'a>(input: &'a Map<String, Value>, field: &str) -> Result<Option<&'a Value>, String> {
    let mut found = input.iter().filter(|(name, _)| input::same(name, field));
    match (found.next(), found.next()) {
        (first, None) => Ok(first.map(|(_, value)| value)),
        _ => Err(format!("{field} is specified multiple times")),
    }
}

/// A stage as tools for tikv/pd know it.
#[derive(Debug, Default, Serialize)]
struct StageView {
    info: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    time: String,
    /// The planned actions of each store.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    actions: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    details: Vec<String>,
}

fn views(timed: &TimedRecovery) -> Vec<StageView> {
    let recovery = &timed.recovery;
    let began = Duration::from_nanos(u64::try_from(timed.began_ns).unwrap_or_default());
    let mut views: Vec<StageView> = Vec::new();
    for record in recovery.records() {
        let actions = record.plans.iter().map(|(store, plan)| (format!("store {store}"), actions(plan)));
        views.push(StageView {
            info: info(record),
            time: units::time(began + Duration::from_millis(record.at.0)),
            actions: actions.collect(),
            details: match record.stage {
                RecoveryStage::CollectReport if timed.lost.is_empty() => vec!["no failed stores".to_owned()],
                RecoveryStage::CollectReport => vec![format!("failed stores {}", list(&timed.lost))],
                RecoveryStage::Finished | RecoveryStage::Failed => losses(recovery),
                RecoveryStage::TombstoneTiFlashLearner
                | RecoveryStage::ForceLeaderForCommitMerge
                | RecoveryStage::ForceLeader
                | RecoveryStage::DemoteFailedVoter
                | RecoveryStage::CreateEmptyRegion
                | RecoveryStage::ExitForceLeader => Vec::new(),
            },
        });
    }
    if recovery.is_running()
        && let Some(current) = views.last_mut()
    {
        let (missing, all) = recovery.missing_reports();
        current.details.push(format!("{} of {all} stores have reported", all - missing.len()));
        if !missing.is_empty() {
            current.details.push(format!("no report yet from stores {}", list(&missing)));
        }
    }
    views
}

fn info(record: &StageRecord) -> String {
    let stage = match record.stage {
        RecoveryStage::CollectReport => "collect report",
        RecoveryStage::TombstoneTiFlashLearner => "tombstone TiFlash learner",
        RecoveryStage::ForceLeaderForCommitMerge => "force leader for commit merge",
        RecoveryStage::ForceLeader => "force leader",
        RecoveryStage::DemoteFailedVoter => "demote failed voter",
        RecoveryStage::CreateEmptyRegion => "create empty region",
        RecoveryStage::ExitForceLeader => "exit force leader",
        RecoveryStage::Finished => return "Unsafe recovery finished".to_owned(),
        RecoveryStage::Failed => {
            let why = record.error.as_ref().map(ToString::to_string).unwrap_or_default();
            return format!("Unsafe recovery failed: {why}");
        }
    };
    format!("Unsafe recovery enters {stage} stage")
}

fn actions(plan: &StorePlan) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(force) = &plan.force {
        lines.push(format!("force leader on regions: {}", list(&force.regions)));
    }
    if !plan.tombstones.is_empty() {
        lines.push(format!("tombstone the peers of regions: {}", list(&plan.tombstones)));
    }
    lines.extend(plan.creates.iter().map(|region| format!("create {}", text(region))));
    for demotion in &plan.demotes {
        let stores = |are_learners: bool| -> Vec<_> {
            let peers = demotion.lost.iter().filter(|peer| (peer.role == PeerRole::Learner) == are_learners);
            peers.map(|peer| peer.store).collect()
        };
        let (region, voters, learners) = (demotion.region.id, stores(false), stores(true));
        lines.push(format!("region {region}: demote the voters on stores {}", list(&voters)));
        if !learners.is_empty() {
            lines.push(format!("region {region}: remove the learners on stores {}", list(&learners)));
        }
    }
    shortened(lines)
}

/// Describes the possible data loss of each recovered Region.
fn losses(recovery: &Recovery) -> Vec<String> {
    let plans = || recovery.records().iter().flat_map(|record| record.plans.values());
    let created: BTreeMap<_, _> =
        plans().flat_map(|plan| &plan.creates).map(|region| (region.id, region)).collect();
    let demoted: BTreeMap<_, _> = plans()
        .flat_map(|plan| &plan.demotes)
        .map(|demotion| (demotion.region.id, &demotion.region))
        .collect();
    let mut lines: Vec<String> = Vec::new();
    for region in created.values() {
        let before: Vec<_> = recovery.lost_in(region).map(|lost| lost.id).collect();
        let of = if before.is_empty() { String::new() } else { format!(", of regions {}", list(&before)) };
        lines.push(format!("all data is lost{of}: new and empty is {}", text(region)));
    }
    for region in demoted.values() {
        lines.push(format!("the newest writes may be lost in {}", text(region)));
    }
    // A Region with one replica has nothing to demote.
    let forced = plans().flat_map(|plan| &plan.force).flat_map(|force| &force.regions);
    let forced: BTreeSet<_> = forced.filter(|region| !demoted.contains_key(*region)).collect();
    lines.extend(forced.iter().map(|region| format!("the newest writes may be lost in region {region}")));
    if lines.is_empty() {
        lines.push("no region has lost data".to_owned());
    }
    shortened(lines)
}

fn text(region: &RegionMeta) -> String {
    let (start, end) = (redaction::key(&region.start_key), redaction::key(&region.end_key));
    format!("region {} with the keys {start}..{end}", region.id)
}

fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > SHOWN_MAX {
        let more = lines.len() - SHOWN_MAX;
        lines.truncate(SHOWN_MAX);
        lines.push(format!("and {more} more"));
    }
    lines
}

fn list<T: ToString>(ids: &[T]) -> String {
    let mut shown: Vec<String> = ids.iter().take(SHOWN_MAX).map(T::to_string).collect();
    if ids.len() > SHOWN_MAX {
        shown.push(format!("and {} more", ids.len() - SHOWN_MAX));
    }
    shown.join(", ")
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use pd_kv::redaction::in_test;
    use scheduler::{
        Peer, PeerId, Recovery, RecoveryRequest, RegionId, RegionMeta, ReplicaReport, StoreId, Time,
    };
    use serde_json::{Value, json};

    use super::{losses, read, text};

    fn order(body: Value) -> Result<pd_cluster::RecoveryOrder, String> {
        read(body.as_object().unwrap())
    }

    #[test]
    fn the_keys_of_a_region_can_be_hidden() {
        let region = RegionMeta {
            id: RegionId(7),
            start_key: "a".into(),
            end_key: "b".into(),
            ..RegionMeta::default()
        };
        assert_eq!(text(&region), "region 7 with the keys 61..62");
        assert_eq!(in_test::hidden(|| text(&region)), "region 7 with the keys ?..?");
    }

    #[test]
    fn a_request_has_defaults_and_names_what_is_wrong() {
        let given = order(json!({"stores": [4, 5], "auto-detect": null})).unwrap();
        assert_eq!(given.lost, BTreeSet::from([4, 5]));
        assert_eq!((given.timeout.as_secs(), given.plan_timeout.as_secs()), (600, 60));
        assert!(!given.auto_detect && given.keeps_old_replicas);
        let aliased = json!({"Stores": [4.0], "plan_execution_timeout": 9, "disable_paranoid_check": true});
        let given = order(aliased).unwrap();
        assert_eq!((given.lost.len(), given.plan_timeout.as_secs(), given.keeps_old_replicas), (1, 9, false));
        let twice = order(json!({"plan_execution_timeout": 9, "plan-execution-timeout": 9})).unwrap_err();
        assert_eq!(twice, "plan-execution-timeout is specified multiple times");
        for (field, value) in [
            ("stores", json!(["4"])),
            ("stores", json!(4)),
            ("timeout", json!(0)),
            ("timeout", json!(null)),
            ("timeout", json!("1m")),
            ("plan-execution-timeout", json!(1e9)),
            ("auto-detect", json!("yes")),
            ("disable-paranoid-check", json!(1)),
        ] {
            let error = order(json!({ field: value })).unwrap_err();
            assert!(error.starts_with(&format!("{field}: ")), "{error}");
        }
    }

    #[test]
    fn a_region_that_goes_on_with_a_damaged_log_may_have_lost_writes() {
        let peers = vec![Peer::voter(PeerId(3), StoreId(1))];
        let region = RegionMeta { id: RegionId(2), peers, ..RegionMeta::default() };
        let replica = ReplicaReport { region, lost_entries: true, ..ReplicaReport::default() };
        let stores = BTreeMap::from([(StoreId(1), true)]);
        let request = RecoveryRequest {
            stores,
            timeout_ms: 1_000,
            recovers_damaged: true,
            ..RecoveryRequest::default()
        };
        let mut recovery = Recovery::start(Time(0), request);
        assert_eq!(losses(&recovery), ["no region has lost data"]);
        let (step, _) = recovery.plan_for(Time(0), StoreId(1)).unwrap();
        recovery.handle_report(Time(0), StoreId(1), step, vec![replica]);
        assert_eq!(losses(&recovery), ["the newest writes may be lost in region 2"]);
    }
}
