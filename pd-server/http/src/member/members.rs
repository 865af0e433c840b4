//! The members: list them, check their health, set their leader priority, and remove them.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use futures::future;
use http::{Response, StatusCode};
use pd_front::Need::{Admin, Read};
use pd_front::RequestContext;
use pd_front::Responder::{Leader, LeaderOrLocal};
use pd_member::migration::Progress;
use pd_member::pd::Pd;
use pd_member::{Member, MemberChangeError, MemberId, MemberState, Members, Membership, Presence, presence};
use serde::Serialize;

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, not_written, nothing_done};

/// The longest time for a response to a ping. A member that takes longer counts as unhealthy.
const PING_LIMIT: Duration = Duration::from_secs(1);

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/health", Read, LeaderOrLocal, health).label("GetHealthStatus"),
        Route::get("/pd/health", Read, LeaderOrLocal, health),
        Route::get("/pd/api/v1/members", Read, LeaderOrLocal, members).label("GetMembers"),
        Route::delete("/pd/api/v1/members/name/{name}", Admin, Leader, delete_by_name).moves_leadership().label("DeleteMemberByName"),
        Route::post("/pd/api/v1/members/name/{name}", Admin, Leader, set_property).label("SetMemberPropertyByName"),
        Route::delete("/pd/api/v1/members/id/{id}", Admin, Leader, delete_by_id).moves_leadership().label("DeleteMemberByID"),
    ]
}

const EMPTY: &str = "it is empty: its data directory lacks the group's state";

/// The only property of a member that can be set.
const LEADER_PRIORITY: &str = "leader-priority";

#[derive(Serialize)]
struct MemberHealthView {
    name: String,
    member_id: u64,
    client_urls: Vec<String>,
    health: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
}

/// The health of each member, which the leader knows from Raft. A member that clients cannot reach is
/// unhealthy. Without a leader, this member is unhealthy, and asks the others whether they run with the
/// state of the group.
async fn health(State(pd): State<Arc<Pd>>) -> Response<Body> {
    let (members, config) = (&pd.members, &pd.config);
    let switch = &pd.migration.progress().await;
    let has_leader = pd.leadership.has_leader();
    let check = |MemberState { member, healthy, is_empty, index, wrong_url, .. }| async move {
        let is_own = member.id == members.own().id;
        let (health, reason) = match healthy {
            _ if is_empty || is_own && members.is_own_empty() => (false, Some(EMPTY)),
            _ if is_own && !has_leader => (false, Some("it runs and has the group's state, but no leader")),
            // A new leader counts silence from its election, so only a known index shows that a member has
            // responded.
            Some(healthy) => (healthy && index.is_some() && wrong_url.is_none(), None),
            None => match presence(&config.tls, &member, PING_LIMIT).await {
                Presence::Runs => (true, None),
                Presence::Empty => (false, Some(EMPTY)),
                Presence::Other => (false, Some("another member responds at its URL")),
                Presence::Silent => (false, None),
            },
        };
        MemberHealthView {
            member_id: switch.listed_id(&member),
            name: member.name,
            client_urls: member.client_urls,
            health,
            reason,
        }
    };
    json::ok(&future::join_all(listed(members, switch).into_iter().map(check)).await)
}

/// Includes the members of tikv/pd that a switch in place has not replaced yet. Kubernetes operators would
/// take them for failed if they were not listed.
fn listed(members: &Members, switch: &Progress) -> Vec<MemberState> {
    let unreplaced = switch.unreplaced.iter().cloned().map(|old| Member {
        name: old.name,
        id: MemberId(old.member_id),
        peer_urls: old.peer_urls,
        client_urls: old.client_urls,
        ..Member::default()
    });
    let mut states = members.states();
    for member in unreplaced {
        // Its replacement may have joined since the progress was read.
        if states.iter().all(|state| state.member.name != member.name) {
            states.push(MemberState { member, ..MemberState::default() });
        }
    }
    states
}

#[derive(Serialize)]
struct MembersView {
    header: HeaderView,
    members: Vec<MemberView>,
    leader: LeaderView,
    etcd_leader: LeaderView,
}

/// An empty object if there is no leader, because tidb-operator 2 crashes if the field is missing.
#[derive(Clone, Serialize)]
struct LeaderView {
    #[serde(flatten)]
    member: Option<MemberView>,
}

#[derive(Serialize)]
struct HeaderView {
    cluster_id: u64,
}

#[derive(Clone, Serialize)]
struct MemberView {
    name: String,
    member_id: u64,
    peer_urls: Vec<String>,
    client_urls: Vec<String>,
    #[serde(skip_serializing_if = "is_zero")]
    leader_priority: i32,
    #[serde(skip_serializing_if = "String::is_empty")]
    deploy_path: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    binary_version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    git_hash: String,
}

/// Protobuf's JSON omits zeros.
fn is_zero(number: &i32) -> bool {
    *number == 0
}

impl MemberView {
    fn new(state: &MemberState, switch: &Progress) -> Self {
        let member = &state.member;
        Self {
            name: member.name.clone(),
            member_id: switch.listed_id(member),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            leader_priority: state.leader_priority,
            deploy_path: member.deploy_path.clone(),
            binary_version: member.binary_version.clone(),
            git_hash: member.git_hash.clone(),
        }
    }
}

/// All members, and the leader if it can serve.
async fn members(State(pd): State<Arc<Pd>>) -> Response<Body> {
    let leader = pd.leadership.wait_for_leader().await;
    let switch = pd.migration.progress().await;
    let states = listed(&pd.members, &switch);
    let view = |state| MemberView::new(state, &switch);
    let leader = leader.and_then(|leader| states.iter().find(|state| state.member.id == leader.id));
    let leader = LeaderView { member: leader.map(view) };
    json::ok(&MembersView {
        header: HeaderView { cluster_id: pd.cluster_id() },
        members: states.iter().map(view).collect(),
        etcd_leader: leader.clone(),
        leader,
    })
}

/// Removes the member with this name. A member that is already removed gives the same response.
async fn delete_by_name(State(pd): State<Arc<Pd>>, Path(name): Path<String>) -> HttpResult {
    let (members, membership) = (&pd.members, &pd.membership);
    if pd.migration.progress().await.unreplaced.iter().any(|old| old.name == name) {
        return forget(&pd, &name, &name).await;
    }
    let found = members.list().into_iter().find(|member| member.name == name);
    let Some(id) = found.map(|member| member.id).or_else(|| members.removed_id(&name)) else {
        return Err(unknown(&name));
    };
    Ok(match membership.remove(id).await {
        Ok(_) => json::ok(&format!("removed, pd: {name}")),
        Err(MemberChangeError::NotFound) => unknown(&name),
        Err(error) => rejected(&error),
    })
}

async fn delete_by_id(State(pd): State<Arc<Pd>>, Path(text): Path<String>) -> HttpResult {
    let id = query::id(&text).map_err(json::bad_request)?;
    let switch = pd.migration.progress().await;
    if let Some(old) = switch.unreplaced.iter().find(|old| old.member_id == id) {
        return forget(&pd, &old.name, &id.to_string()).await;
    }
    let found = pd.members.list().into_iter().find(|member| switch.listed_id(member) == id);
    pd.membership
        .remove(found.map_or(MemberId(id), |member| member.id))
        .await
        .map_err(|error| rejected(&error))?;
    Ok(json::ok(&format!("removed, pd: {id}")))
}

/// Removes a member of tikv/pd that will not be replaced. `shown` is how the request has named it.
async fn forget(pd: &Pd, name: &str, shown: &str) -> HttpResult {
    let term = pd.leadership.serve().await.map_err(|_| nothing_done())?;
    match pd.migration.forget(&pd.kv.writer(term), name).await {
        Ok(true) => Ok(json::ok(&format!("removed, pd: {shown}"))),
        Ok(false) => Err(rejected(&MemberChangeError::Unwanted(format!(
            "{name} belongs to the etcd of tikv/pd, which still serves; replace most members first"
        )))),
        Err(error) => Err(not_written(&error, &error.to_string())),
    }
}

/// Sets the priority of a member as leader: `{"leader-priority": 3}`. Other properties are ignored, as in
/// tikv/pd.
async fn set_property(
    context: RequestContext,
    State(members): State<Members>,
    State(membership): State<Membership>,
    Path(name): Path<String>,
    body: Bytes,
) -> HttpResult {
    let Some(id) = members.list().into_iter().find(|member| member.name == name).map(|found| found.id) else {
        return Err(unknown(&name));
    };
    let properties: serde_json::Map<String, serde_json::Value> =
        json_body::parse(&body).map_err(json::bad_body)?;
    let Some(value) = json_body::field(&properties, LEADER_PRIORITY) else { return Ok(json::ok(&"success")) };
    let Some(priority) = integer(value) else { return Err(json::bad_request("bad format leader priority")) };
    Ok(match membership.set_priority(id, priority, context.audit()).await {
        Ok(()) => json::ok(&"success"),
        Err(MemberChangeError::NotFound) => unknown(&name),
        Err(error) => rejected(&error),
    })
}

/// Reads a whole number. Tools send `3` and `3.0`.
pub fn integer(value: &serde_json::Value) -> Option<i32> {
    let number = value.as_f64()?;
    let fits = number.fract() == 0.0 && f64::from(i32::MIN) <= number && number <= f64::from(i32::MAX);
    #[allow(clippy::cast_possible_truncation, reason = "it is whole and in the range")]
    fits.then_some(number as i32)
}

fn unknown(name: &str) -> Response<Body> {
    json::error(StatusCode::NOT_FOUND, &format!("not found, pd: {name}"))
}

/// The response of tikv/pd when its etcd rejects the change, with our reason.
fn rejected(error: &MemberChangeError) -> Response<Body> {
    let reason = match error {
        // This is checked first, so nothing was done.
        MemberChangeError::NotLeader(_) => return nothing_done(),
        // Tools know this text.
        MemberChangeError::NotFound => {
            "etcdserver: member not found: etcdserver: member not found".to_owned()
        }
        MemberChangeError::LastVoter { .. }
        | MemberChangeError::NoQuorum { .. }
        | MemberChangeError::Unwanted(_)
        | MemberChangeError::NotTransferred { .. } => error.to_string(),
        // Unlike the others, this change may still succeed later.
        MemberChangeError::Slow => return json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
        MemberChangeError::Kv(failed) => return not_written(failed, &error.to_string()),
    };
    json::error(StatusCode::INTERNAL_SERVER_ERROR, &format!("[PD:etcd:ErrEtcdMemberRemove]{reason}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::integer;

    #[test]
    fn priorities_are_whole_numbers() {
        for (value, priority) in [
            (json!(3), Some(3)),
            (json!(-2.0), Some(-2)),
            (json!(2.5), None),
            (json!(3_000_000_000_u64), None),
            (json!("x"), None),
            (json!(null), None),
        ] {
            assert_eq!(integer(&value), priority, "{value}");
        }
    }
}
