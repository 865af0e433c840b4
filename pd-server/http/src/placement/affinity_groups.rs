//! Affinity groups: Regions whose voters belong on the same stores. TiDB creates them for tables with the
//! attribute `AFFINITY`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Body;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{Cluster, GroupPhase, GroupState, RuleChangeError};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::author::Author;
use pd_records::region_labels::{AffinityError, AffinityGroupRecord, GroupRanges, KeyRangeRecord, LabelSet};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::rules;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body};
use crate::routing::{Route, Session, not_leader};

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/affinity-groups", Read, Leader, list).large_body(),
        Route::post("/pd/api/v2/affinity-groups", Operate, Leader, create).large_body(),
        Route::patch("/pd/api/v2/affinity-groups", Operate, Leader, change_ranges).large_body(),
        Route::get("/pd/api/v2/affinity-groups/{id}", Read, Leader, one).large_body(),
        Route::put("/pd/api/v2/affinity-groups/{id}", Operate, Leader, place).large_body(),
        Route::delete("/pd/api/v2/affinity-groups/{id}", Operate, Leader, delete).large_body(),
    ]
}

#[derive(Serialize)]
struct AffinityGroupView {
    #[serde(flatten)]
    group: AffinityGroupRecord,
    phase: &'static str,
    range_count: usize,
    region_count: u64,
    affinity_region_count: u64,
}

impl From<GroupState> for AffinityGroupView {
    fn from(state: GroupState) -> Self {
        Self {
            group: state.group,
            phase: match state.phase {
                GroupPhase::Pending => "pending",
                GroupPhase::Preparing => "preparing",
                GroupPhase::Stable => "stable",
            },
            range_count: state.ranges,
            region_count: state.regions,
            affinity_region_count: state.gathered,
        }
    }
}

#[derive(Serialize)]
struct AffinityGroupsView {
    affinity_groups: BTreeMap<String, AffinityGroupView>,
}

#[derive(Serialize)]
struct DeletedView<'a> {
    deleted: &'a [String],
}

/// Keys in base64. A missing key is empty.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RangeBody {
    start_key: Option<String>,
    end_key: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RangesBody {
    ranges: Vec<RangeBody>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NewGroupsBody {
    affinity_groups: BTreeMap<String, RangesBody>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DeleteBody {
    ids: Vec<String>,
    force: bool,
}

/// Key ranges that are added to a group, or removed from it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RangesOfGroup {
    id: String,
    ranges: Vec<RangeBody>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RangesChange {
    add: Vec<RangesOfGroup>,
    remove: Vec<RangesOfGroup>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoresBody {
    leader_store_id: u64,
    voter_store_ids: Vec<u64>,
}

/// All groups, or those with the IDs in the query. Unknown ones are left out.
async fn list(session: Session, query: Query) -> HttpResult {
    let given = query.all("ids").map(|id| String::from_utf8_lossy(id).trim().to_owned());
    let ids: BTreeSet<String> = given.filter(|id| !id.is_empty()).collect();
    ids.iter().try_for_each(|id| AffinityGroupRecord::check_id(id)).map_err(|error| wrong(&error))?;
    let cluster = session.bootstrapped()?;
    several(&session, &cluster, query.has("ids").then_some(&ids)).await
}

async fn one(session: Session, Path(id): Path<String>) -> HttpResult {
    AffinityGroupRecord::check_id(&id).map_err(|error| wrong(&error))?;
    let cluster = session.bootstrapped()?;
    single(&session, &cluster, &id).await
}

/// Creates groups. With `?delete`, it deletes groups.
async fn create(session: Session, query: Query, author: Author, body: Bytes) -> HttpResult {
    if query.has("delete") {
        let DeleteBody { ids, force } = read(&body).map_err(malformed)?;
        let deleted = json::v2_style(StatusCode::OK, &DeletedView { deleted: &ids });
        change(&session, author, move |set, _| set.delete_groups(&ids, force)).await?;
        return Ok(deleted);
    }
    let NewGroupsBody { affinity_groups } = read(&body).map_err(malformed)?;
    if query.get("skip_exist_check").is_some_and(<[u8]>::is_empty) {
        return Err(malformed("skip_exist_check needs the value true or false".to_owned()));
    }
    let skips_existing = boolean(&query, "skip_exist_check").map_err(malformed)?;
    let mut groups = GroupRanges::new();
    for (id, body) in affinity_groups {
        groups.insert(id, ranges(body.ranges).map_err(malformed)?);
    }
    let ids: BTreeSet<String> = groups.keys().cloned().collect();
    let cluster =
        change(&session, author, move |set, now_ms| set.create_groups(&groups, skips_existing, now_ms))
            .await?;
    several(&session, &cluster, Some(&ids)).await
}

/// Removes key ranges from groups, and then adds others.
async fn change_ranges(session: Session, author: Author, body: Bytes) -> HttpResult {
    let RangesChange { add, remove } = read(&body).map_err(malformed)?;
    let (add, remove) = (by_group(add).map_err(malformed)?, by_group(remove).map_err(malformed)?);
    let ids: BTreeSet<String> = add.keys().chain(remove.keys()).cloned().collect();
    let cluster = change(&session, author, move |set, _| set.change_group_ranges(&add, &remove)).await?;
    several(&session, &cluster, Some(&ids)).await
}

/// Chooses the stores of a group.
async fn place(session: Session, Path(id): Path<String>, author: Author, body: Bytes) -> HttpResult {
    let StoresBody { leader_store_id: leader, voter_store_ids: voters } = read(&body).map_err(malformed)?;
    let cluster = session.bootstrapped()?;
    let stores = cluster.stores();
    if let Some(unknown) = voters.iter().find(|store| !stores.has(**store)) {
        return Err(wrong(&AffinityError::Content(format!("store {unknown} does not exist"))));
    }
    let group = id.clone();
    let cluster = change(&session, author, move |set, _| set.place_group(&group, leader, &voters)).await?;
    single(&session, &cluster, &id).await
}

async fn delete(session: Session, Path(id): Path<String>, query: Query, author: Author) -> HttpResult {
    let force = boolean(&query, "force").map_err(malformed)?;
    change(&session, author, move |set, _| set.delete_groups(std::slice::from_ref(&id), force)).await?;
    Ok(json::v2_style(StatusCode::OK, &"Affinity group deleted successfully."))
}

async fn several(session: &Session, cluster: &Cluster, ids: Option<&BTreeSet<String>>) -> HttpResult {
    let states =
        cluster.affinity_groups(ids, &session.limits().region_passes).await.map_err(|_| not_leader())?;
    let affinity_groups = states.into_iter().map(|state| (state.group.id.clone(), state.into())).collect();
    Ok(json::v2_style(StatusCode::OK, &AffinityGroupsView { affinity_groups }))
}

async fn single(session: &Session, cluster: &Cluster, id: &str) -> HttpResult {
    let ids = BTreeSet::from([id.to_owned()]);
    let states = cluster
        .affinity_groups(Some(&ids), &session.limits().region_passes)
        .await
        .map_err(|_| not_leader())?;
    match states.into_iter().next() {
        Some(state) => Ok(json::v2_style(StatusCode::OK, &AffinityGroupView::from(state))),
        None => Err(wrong(&AffinityError::NotFound(id.to_owned()))),
    }
}

/// Makes a change of all groups that the request names, or of none.
async fn change(
    session: &Session,
    author: Author,
    edit: impl Fn(&mut LabelSet, u64) -> Result<(), AffinityError> + Send + Sync + 'static,
) -> Result<Arc<Cluster>, Response<Body>> {
    let cluster = session.bootstrapped()?;
    let edit = move |set: &mut LabelSet, now_ms| edit(set, now_ms).map_err(RuleChangeError::from);
    match cluster.change_region_labels(author, edit).await {
        Ok(()) => Ok(cluster),
        Err(RuleChangeError::Affinity(error)) => Err(wrong(&error)),
        Err(error) => Err(rules::rejected(&error, true)),
    }
}

fn wrong(error: &AffinityError) -> Response<Body> {
    let status = match error {
        AffinityError::BadId(_)
        | AffinityError::Content(_)
        | AffinityError::Empty(_)
        | AffinityError::Rule(_)
        | AffinityError::InBoth(_) => StatusCode::BAD_REQUEST,
        AffinityError::Exists(_) => StatusCode::CONFLICT,
        AffinityError::NotFound(_) | AffinityError::NoRange(_) => StatusCode::NOT_FOUND,
    };
    json::v2_style(status, &error.to_string())
}

fn malformed(text: String) -> Response<Body> {
    json::v2_style(StatusCode::BAD_REQUEST, &text)
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    json_body::parse(body).map_err(|error| error.text)
}

/// A parameter that is true or false. False if it is missing.
fn boolean(query: &Query, name: &str) -> Result<bool, String> {
    let given = query.text(name);
    if given.is_empty() {
        return Ok(false);
    }
    input::boolean(&given).ok_or_else(|| format!("{name}={given} is neither true nor false"))
}

fn by_group(changes: Vec<RangesOfGroup>) -> Result<GroupRanges, String> {
    let mut groups = GroupRanges::new();
    for RangesOfGroup { id, ranges: given } in changes {
        groups.entry(id).or_default().extend(ranges(given)?);
    }
    Ok(groups)
}

fn ranges(given: Vec<RangeBody>) -> Result<Vec<KeyRangeRecord>, String> {
    let key = |given: Option<String>| {
        let decoded = STANDARD.decode(given.unwrap_or_default());
        decoded.map(hex::encode).map_err(|error| format!("a key is not valid base64: {error}"))
    };
    let range = |range: RangeBody| -> Result<KeyRangeRecord, String> {
        // An empty key leaves that side open. If only one of the fields is missing, it is probably
        // misspelled.
        let lacks_key = range.start_key.is_none() || range.end_key.is_none();
        let (start_key, end_key) = (key(range.start_key)?, key(range.end_key)?);
        if lacks_key && start_key.is_empty() != end_key.is_empty() {
            return Err(
                "a key range needs both start_key and end_key, or neither to cover all keys".to_owned()
            );
        }
        Ok(KeyRangeRecord { start_key, end_key })
    };
    given.into_iter().map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_base64_and_the_ranges_of_a_group_belong_together() {
        let body = br#"{"add": [{"id": "t", "ranges": [{"start_key": "YQ==", "End_Key": "Yg=="}]},
            {"id": "t", "ranges": [{"end_key": null}]}, {"id": "u"}]}"#;
        let RangesChange { add, remove } = read(body).unwrap();
        let groups = by_group(add).unwrap();
        let keys = |range: &KeyRangeRecord| (range.start_key.clone(), range.end_key.clone());
        let keys: Vec<_> = groups["t"].iter().map(keys).collect();
        assert_eq!(keys, [("61".to_owned(), "62".to_owned()), (String::new(), String::new())]);
        assert!(groups["u"].is_empty() && remove.is_empty());
        for (start_key, expected) in [("?", "not valid base64"), ("YQ==", "both start_key and end_key")] {
            let wrong = RangeBody { start_key: Some(start_key.to_owned()), end_key: None };
            assert!(ranges(vec![wrong]).unwrap_err().contains(expected));
        }
        let open = RangeBody { start_key: Some("YQ==".to_owned()), end_key: Some(String::new()) };
        let open = ranges(vec![open]).unwrap();
        assert_eq!((open[0].start_key.as_str(), open[0].end_key.as_str()), ("61", ""));
    }

    #[test]
    fn a_parameter_is_true_or_false() {
        let query = Query::parse("force=true&skip_exist_check=0&other=x");
        assert_eq!(
            ["force", "skip_exist_check", "missing"].map(|name| boolean(&query, name)),
            [Ok(true), Ok(false), Ok(false)]
        );
        assert!(boolean(&query, "other").is_err());
    }
}
