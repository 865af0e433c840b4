//! Operators that people request, and the results of all operators.

use bytes::Bytes;
use http::StatusCode;
use pd_cluster::operators::kind_bits;
use pd_cluster::{CallError, OperatorRecord};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_kv::redaction::user_data;
use scheduler::{OperatorRequest, Refusal, RegionId, SplitPolicy, StoreId, TargetRole};
use serde::Serialize;
use serde_json::{Map, Value};

use super::operator_text;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query};
use crate::region::scatter;
use crate::routing::{Route, Session, not_leader};

/// The maximum number of bytes in all keys of one split. An operator is sent to its store, stored and shown
/// as a whole.
const SPLIT_BYTES_MAX: usize = 64 << 10;
/// Tools search for this text.
const NOT_FOUND: &str = "[PD:operator:ErrOperatorNotFound]operator not found";

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/operators", Read, Leader, list).bulk().label("GetOperators"),
        Route::post("/pd/api/v1/operators", Operate, Leader, create).label("CreateOperator"),
        Route::delete("/pd/api/v1/operators", Operate, Leader, cancel_all).label("DeleteOperators"),
        Route::get("/pd/api/v1/operators/records", Read, Leader, records).bulk().label("GetOperatorRecords"),
        Route::get("/pd/api/v1/operators/{region_id}", Read, Leader, of_region).label("GetOperatorsByRegion"),
        Route::delete("/pd/api/v1/operators/{region_id}", Operate, Leader, cancel).label("DeleteOperatorByRegion"),
    ]
}

/// An operator as a JSON object, which `object` selects.
#[derive(Serialize)]
struct Object {
    desc: String,
    brief: String,
    region_id: u64,
    region_epoch: EpochView,
    kind: u32,
    timeout: String,
    status: u32,
}

#[derive(Serialize)]
struct EpochView {
    conf_ver: u64,
    version: u64,
}

/// The running operators. `kind` (can be repeated) selects some, and `object` returns objects.
async fn list(session: Session, query: Query) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let Ok(running) = cluster.operators().await else { return Err(not_leader()) };
    let picks = query.has("kind");
    let wanted: u32 = query
        .all("kind")
        .flat_map(|names| names.split(|byte| *byte == b','))
        .filter_map(|name| operator_text::kind_bit(&String::from_utf8_lossy(name)))
        .fold(0, |all, bit| all | bit);
    let picked: Vec<OperatorRecord> =
        running.into_iter().filter(|record| !picks || kind_bits(&record.view) & wanted != 0).collect();
    if picks && picked.is_empty() {
        return Ok(json::ok(&Value::Null));
    }
    if query.has("object") {
        return Ok(json::ok(&picked.iter().map(object).collect::<Vec<_>>()));
    }
    Ok(json::ok(&picked.iter().map(operator_text::line).collect::<Vec<_>>()))
}

fn object(record: &OperatorRecord) -> Object {
    let view = &record.view;
    Object {
        desc: view.cause.to_string(),
        brief: operator_text::brief(view),
        region_id: view.region.0,
        region_epoch: EpochView { conf_ver: view.epoch.conf_ver, version: view.epoch.version },
        kind: kind_bits(view),
        timeout: operator_text::limit(view),
        // 1 means started, which is true of all operators here.
        status: 1,
    }
}

/// The running operator of a Region, or the result of the last one.
async fn of_region(session: Session, Path(region): Path<String>) -> HttpResult {
    let region = query::id(&region).map(RegionId).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    Ok(match cluster.operator_of(region).await {
        Ok(Some(record)) => {
            let status = operator_text::status(&record.status);
            json::ok(&format!("status: {status}, operator: {}", operator_text::line(&record)))
        }
        Ok(None) => json::error(StatusCode::INTERNAL_SERVER_ERROR, NOT_FOUND),
        Err(_) => not_leader(),
    })
}

/// Operators that ended since `from` (seconds since 1970), newest first.
async fn records(session: Session, query: Query) -> HttpResult {
    let from = match query.text("from") {
        text if text.is_empty() => 0,
        text => match text.parse::<i64>() {
            Ok(from) => from,
            Err(_) => {
                return Err(json::bad_request(format!("strconv.ParseInt: parsing {text:?}: invalid syntax")));
            }
        },
    };
    let cluster = session.bootstrapped()?;
    let Ok(records) = cluster.operator_records().await else { return Err(not_leader()) };
    let from_ns = from.saturating_mul(1_000_000_000);
    let lines: Vec<String> = records
        .iter()
        .filter(|record| record.finished_ns().is_some_and(|at| at >= from_ns))
        .map(operator_text::finished_line)
        .collect();
    if lines.is_empty() {
        return Err(json::error(StatusCode::INTERNAL_SERVER_ERROR, NOT_FOUND));
    }
    Ok(json::ok(&lines))
}

async fn cancel(session: Session, Path(region): Path<String>) -> HttpResult {
    let region = query::id(&region).map(RegionId).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    Ok(match cluster.plan(move |planner, now| planner.cancel_operator(now, region)).await {
        Ok(Ok(())) => json::ok(&"The pending operator is canceled."),
        Ok(Err(_)) => json::error(StatusCode::INTERNAL_SERVER_ERROR, NOT_FOUND),
        Err(_) => not_leader(),
    })
}

async fn cancel_all(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    cluster.plan(scheduler::Planner::cancel_all_operators).await.map_err(|_| not_leader())?;
    Ok(json::ok(&"All pending operators are canceled."))
}

/// Starts an operator that a person requested.
async fn create(session: Session, body: Bytes) -> HttpResult {
    let input: Map<String, Value> =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let name = json_body::field(&input, "name").and_then(Value::as_str);
    if name.is_some_and(|name| input::same(name, "scatter-regions")) {
        return scatter::create_operators(&session, &body).await;
    }
    let cluster = session.bootstrapped()?;
    let has_rules = session.replicated_config().now().replication.enable_placement_rules.0;
    let request = match read(&input, has_rules) {
        Ok(request) => request,
        Err(Unreadable(status, text)) => return Err(json::error(status, &text)),
    };
    Ok(match cluster.add_operator(request.clone()).await {
        Ok(_) => json::ok(&"The operator is created."),
        // As in tikv/pd, no operator is needed if the Region is in the right place already.
        Err(CallError::Planner(Refusal::NothingToDo(_)))
            if matches!(request, OperatorRequest::Scatter { .. }) =>
        {
            json::ok(&"The operator is created.")
        }
        Err(CallError::Planner(refusal)) => {
            let status = match refusal {
                Refusal::TooManySplits { .. } => StatusCode::BAD_REQUEST,
                _ => StatusCode::INTERNAL_SERVER_ERROR,
            };
            json::error(status, &refusal_text(&request, &refusal))
        }
        Err(CallError::Over) => not_leader(),
        Err(error) => json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    })
}

/// Why a request is invalid, before the planner sees it, with its HTTP status.
#[derive(Debug)]
pub struct Unreadable(StatusCode, String);

fn missing(text: &str) -> Unreadable {
    Unreadable(StatusCode::BAD_REQUEST, text.to_owned())
}

fn rejected(text: String) -> Unreadable {
    Unreadable(StatusCode::INTERNAL_SERVER_ERROR, text)
}

/// Reads a request for one operator. `has_rules` says whether placement rules are enabled.
pub fn read(input: &Map<String, Value>, has_rules: bool) -> Result<OperatorRequest, Unreadable> {
    let name = json_body::field(input, "name")
        .and_then(Value::as_str)
        .ok_or_else(|| missing("missing operator name"))?;
    let id = |field: &str, text: &str| {
        json_body::field(input, field).and_then(query::whole_number).ok_or_else(|| missing(text))
    };
    let region = || id("region_id", "missing region id").map(RegionId);
    let store = |field, text| id(field, text).map(StoreId);
    const FROM: &str = "invalid store id to transfer peer from";
    const TO: &str = "invalid store id to transfer peer to";
    match input::plain(name).as_str() {
        "transfer-leader" => Ok(OperatorRequest::TransferLeader {
            region: region()?,
            to: store("to_store_id", "missing store id to transfer leader to")?,
        }),
        "transfer-peer" => Ok(OperatorRequest::TransferPeer {
            region: region()?,
            from: store("from_store_id", FROM)?,
            to: store("to_store_id", TO)?,
        }),
        "transfer-region" => Ok(OperatorRequest::TransferRegion {
            region: region()?,
            targets: read_targets(input, has_rules)?,
        }),
        "add-peer" => Ok(OperatorRequest::AddPeer { region: region()?, store: store("store_id", TO)? }),
        "add-learner" => Ok(OperatorRequest::AddLearner { region: region()?, store: store("store_id", TO)? }),
        "remove-peer" => {
            let (region, store) = (region()?, store("store_id", FROM)?);
            match json_body::field(input, "force") {
                None | Some(Value::Null | Value::Bool(false)) => {
                    Ok(OperatorRequest::RemovePeer { region, store })
                }
                Some(Value::Bool(true)) => Ok(OperatorRequest::ForceRemovePeer { region, store }),
                Some(_) => Err(missing("force must be true or false")),
            }
        }
        "split-region" => {
            let region = region()?;
            let policy = json_body::field(input, "policy").and_then(Value::as_str);
            let (policy, keys) = read_split(policy.ok_or_else(|| missing("missing split policy"))?, input)?;
            Ok(OperatorRequest::Split { region, policy, keys })
        }
        "merge-region" => Ok(OperatorRequest::Merge {
            region: id("source_region_id", "missing region id").map(RegionId)?,
            target: id("target_region_id", "invalid target region id to merge to").map(RegionId)?,
        }),
        "scatter-region" => {
            let group = json_body::field(input, "group").and_then(Value::as_str).unwrap_or_default();
            Ok(OperatorRequest::Scatter { region: region()?, group: group.to_owned(), skips_limits: true })
        }
        _ => Err(missing("unknown operator")),
    }
}

fn read_targets(
    input: &Map<String, Value>,
    has_rules: bool,
) -> Result<Vec<(StoreId, TargetRole)>, Unreadable> {
    const STORES: &str = "invalid store ids to transfer region to";
    let stores = json_body::field(input, "to_store_ids").and_then(query::whole_numbers);
    let stores = stores.filter(|stores| !stores.is_empty()).ok_or_else(|| missing(STORES))?;
    let roles =
        json_body::field(input, "peer_roles").and_then(Value::as_array).filter(|roles| !roles.is_empty());
    let Some(roles) = roles else {
        if !has_rules {
            return Ok(stores.into_iter().map(|store| (StoreId(store), TargetRole::Voter)).collect());
        }
        return Err(rejected(
            "transfer region without peer role is not supported when placement rules enabled".to_owned(),
        ));
    };
    if roles.len() != stores.len() {
        return Err(missing(&format!("{STORES}: {} stores and {} peer_roles", stores.len(), roles.len())));
    }
    let role = |value: &Value| {
        let name = value.as_str().unwrap_or_default();
        TargetRole::of_name(name).ok_or_else(|| {
            missing(&format!("invalid peer_roles: {value} is none of voter, leader, follower, learner"))
        })
    };
    let roles = roles.iter().map(role).collect::<Result<Vec<TargetRole>, Unreadable>>()?;
    Ok(stores.into_iter().map(StoreId).zip(roles).collect())
}

fn read_split(policy: &str, input: &Map<String, Value>) -> Result<(SplitPolicy, Vec<Bytes>), Unreadable> {
    let policy = match input::plain(policy).as_str() {
        "scan" => SplitPolicy::Scan,
        "approximate" => SplitPolicy::Approximate,
        "usekey" => SplitPolicy::UseKey,
        _ => return Err(rejected(format!("check policy {policy} is not supported"))),
    };
    let keys: Option<Vec<&str>> = match json_body::field(input, "keys") {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(keys) => keys.as_array().and_then(|keys| keys.iter().map(Value::as_str).collect()),
    };
    let keys = keys.ok_or_else(|| missing("bad format keys"))?;
    if policy != SplitPolicy::UseKey {
        return Ok((policy, Vec::new()));
    }
    let key = |text: &str| {
        let bytes = hex::decode(text)
            .map_err(|_| rejected(format!("split key {} is not in hex format", user_data(text))))?;
        Ok(Bytes::from(bytes))
    };
    let keys = keys.into_iter().map(key).collect::<Result<Vec<Bytes>, Unreadable>>()?;
    let bytes: usize = keys.iter().map(Bytes::len).sum();
    if bytes > SPLIT_BYTES_MAX {
        return Err(missing(&format!("split keys of {bytes} bytes, at most {SPLIT_BYTES_MAX} together")));
    }
    Ok((policy, keys))
}

/// The text of a rejection. Where tools know one, it has their words.
fn refusal_text(request: &OperatorRequest, refusal: &Refusal) -> String {
    match (refusal, request) {
        (Refusal::UnknownRegion(region), _) => {
            format!("[PD:region:ErrRegionNotFound]region {region} not found")
        }
        (Refusal::UnknownStore(store), OperatorRequest::TransferLeader { .. }) => {
            format!("region has no voter in store {store}")
        }
        (Refusal::UnknownStore(store), _) => format!("[PD:core:ErrStoreNotFound]store {store} not found"),
        (Refusal::HoldsNoReplica(_) | Refusal::NotVoter(_), OperatorRequest::TransferLeader { to, .. }) => {
            format!("region has no voter in store {to}")
        }
        (Refusal::HoldsNoReplica(store), _) => format!("region has no peer in store {store}"),
        (Refusal::HoldsReplica(store), _) => format!("region already has peer in store {store}"),
        (Refusal::OperatorRuns(region), _) => {
            format!(
                "failed to add operator, maybe already have one: region {region} has one that a user requested"
            )
        }
        (Refusal::TooManySplits { count, limit }, _) => {
            format!("{count} split keys, at most {limit} at a time")
        }
        (Refusal::TooFewHealthy { region, .. }, OperatorRequest::Merge { .. }) => {
            format!("[PD:region:ErrRegionAbnormalPeer]region {region} has abnormal peer: {refusal}")
        }
        (Refusal::NothingToDo(_), _) => format!("no operator step is built: {refusal}"),
        (refusal, _) => refusal.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn asked(input: Value) -> Result<OperatorRequest, (u16, String)> {
        let Value::Object(input) = input else { panic!("an object") };
        read(&input, true).map_err(|Unreadable(status, text)| (status.as_u16(), text))
    }

    #[test]
    fn names_policies_and_roles_are_read_in_any_letter_case() {
        let input = |name: &str| {
            json!({"name": name, "region_id": 1, "store_id": 2, "from_store_id": 2, "to_store_id": 3,
                "to_store_ids": [2, 3, 4], "peer_roles": ["Leader", "VOTER", "follower"], "policy": "SCAN"})
        };
        for name in [
            "transfer-leader",
            "transfer-peer",
            "transfer-region",
            "add-peer",
            "add-learner",
            "remove-peer",
            "split-region",
        ] {
            let read = asked(input(name));
            assert!(read.is_ok(), "{name}: {read:?}");
            assert_eq!(
                [asked(input(&name.to_uppercase())), asked(input(&name.replace('-', "_")))],
                [read.clone(), read]
            );
        }
        for policy in ["Approximate", "USEKEY"] {
            let split = json!({"name": "split-region", "region_id": 1, "policy": policy});
            assert!(asked(split).is_ok(), "{policy}");
        }
    }

    #[test]
    fn requests_are_read_or_named_wrong() {
        let leader = OperatorRequest::TransferLeader { region: RegionId(105), to: StoreId(1) };
        assert_eq!(
            asked(json!({"name": "transfer-leader", "region_id": 105, "to_store_id": 1.0})),
            Ok(leader)
        );
        let bad = |input| asked(input).unwrap_err();
        let text = |text: &str| (400, text.to_owned());
        assert_eq!(bad(json!({"region_id": 105})), text("missing operator name"));
        assert_eq!(bad(json!({"name": 5})), text("missing operator name"));
        assert_eq!(bad(json!({"name": "bogus", "region_id": 105})), text("unknown operator"));
        assert_eq!(bad(json!({"name": "add-peer", "region_id": -1})), text("missing region id"));
        assert_eq!(bad(json!({"name": "add-peer", "region_id": 1.5})), text("missing region id"));
        assert_eq!(
            bad(json!({"name": "add-peer", "region_id": 1, "store_id": "2"})),
            text("invalid store id to transfer peer to")
        );
        let scatter =
            OperatorRequest::Scatter { region: RegionId(1), group: "t".to_owned(), skips_limits: true };
        assert_eq!(asked(json!({"Name": "scatter-region", "Region_ID": 1, "group": "t"})), Ok(scatter));
        let merge = |source, target| json!({"name": "merge-region", "source_region_id": source, "target_region_id": target});
        assert_eq!(bad(merge(json!(null), json!(2))), text("missing region id"));
        assert_eq!(bad(merge(json!(1), json!("2"))), text("invalid target region id to merge to"));
        let read = OperatorRequest::Merge { region: RegionId(1), target: RegionId(2) };
        assert_eq!(asked(merge(json!(1), json!(2))), Ok(read));
        assert_eq!(bad(json!({"name": "split-region", "region_id": 1})), text("missing split policy"));
        let usekey = |keys| json!({"name": "split-region", "region_id": 1, "policy": "USEKEY", "keys": keys});
        assert_eq!(bad(usekey(json!("aa"))), text("bad format keys"));
        assert_eq!(bad(usekey(json!(["zz"]))), (500, "split key zz is not in hex format".to_owned()));
        let keys = vec![Bytes::from_static(b"\xaa")];
        let split = OperatorRequest::Split { region: RegionId(1), policy: SplitPolicy::UseKey, keys };
        assert_eq!(asked(usekey(json!(["aa"]))), Ok(split));
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "[a-z-]{0,16}".prop_map(Value::from),
            Just(json!("voter")),
        ];
        leaf.prop_recursive(2, 8, 4, |inner| prop::collection::vec(inner, 0..4).prop_map(Value::from))
    }

    proptest! {
        /// Every request is accepted or rejected with a matching status.
        #[test]
        fn any_request_is_read_or_named_wrong(
            name in prop::sample::select(vec![
                "transfer-leader", "transfer-peer", "transfer-region", "add-peer", "add-learner", "remove-peer",
                "split-region", "merge-region", "bogus",
            ]),
            values in prop::collection::vec(any_json(), 8),
        ) {
            let fields = [
                "region_id", "store_id", "to_store_id", "from_store_id", "to_store_ids", "peer_roles", "policy", "keys",
            ];
            let mut input: Map<String, Value> =
                fields.iter().map(|field| (*field).to_owned()).zip(values).collect();
            input.insert("name".to_owned(), json!(name));
            match read(&input, true) {
                Ok(request) => prop_assert!(request.cause().to_string().starts_with("admin-")),
                Err(Unreadable(status, text)) => {
                    prop_assert!(matches!(status.as_u16(), 400 | 500) && !text.is_empty());
                }
            }
        }
    }

    #[test]
    fn without_placement_rules_the_targets_are_voters_by_default() {
        let input = json!({"name": "transfer-region", "region_id": 1, "to_store_ids": [2, 3]});
        let targets = vec![(StoreId(2), TargetRole::Voter), (StoreId(3), TargetRole::Voter)];
        let request = read(input.as_object().unwrap(), false).unwrap();
        assert_eq!(request, OperatorRequest::TransferRegion { region: RegionId(1), targets });
    }

    #[test]
    fn a_placement_needs_a_role_for_each_store() {
        let region = |stores, roles| {
            asked(
                json!({"name": "transfer-region", "region_id": 1, "to_store_ids": stores, "peer_roles": roles}),
            )
        };
        assert_eq!(region(json!([]), json!(null)).unwrap_err().1, "invalid store ids to transfer region to");
        assert_eq!(region(json!([2, 3]), json!(null)).unwrap_err().0, 500);
        assert_eq!(region(json!([2, 3]), json!(["voter"])).unwrap_err().0, 400);
        assert!(region(json!([2]), json!(["boss"])).unwrap_err().1.contains("boss"));
        let asked = region(json!([2, 3, 4]), json!(["voter", "leader", "follower"])).unwrap();
        let OperatorRequest::TransferRegion { targets, .. } = asked else { panic!("{asked:?}") };
        assert_eq!(targets[1], (StoreId(3), TargetRole::Leader));
    }
}
