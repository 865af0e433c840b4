//! Probes for load balancers and orchestrators. Each member responds for itself.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use http::{HeaderValue, Request, Response, StatusCode};
use pd_cluster::LeaderSessions;
use pd_front::Need::Nothing;
use pd_front::Responder::Local;
use pd_front::{Api, Endpoint};
use pd_member::leadership::Leadership;
use pd_member::pd::Pd;
use pd_member::{Members, PING_EMPTY, PING_HEADER, Waiting};
use serde::Serialize;
use tokio::time::timeout;

use crate::HttpResult;
use crate::codec::json;
use crate::codec::query::Query;
use crate::routing::{Lane, Route, mark_nothing_done};
use crate::v2::annotation;

/// The names under which `exclude` skips the check for a leader: ours, tikv/pd's and etcd's.
const LEADER_CHECK: [&str; 3] = ["leader", "etcd-linearizable-read", "linearizable_read"];
/// Kubernetes waits 1 s for a probe by default.
const CATCH_UP_WAIT: Duration = Duration::from_millis(500);
const INSTALLING: &str = "this member is installing a snapshot; wait until it has caught up";
const ALIVE: &str = "[+]process ok\n";

/// The API of a member that has not joined its group yet. It is alive, but not ready, and says what it waits
/// for.
pub struct BeforeStart(pub Waiting);

impl Api for BeforeStart {
    fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>> {
        let reason = self.0.text();
        Err(Box::new(match (request.method().is_safe(), request.uri().path()) {
            (true, "/pd/api/v2/livez" | "/livez") => {
                passed(&Query::parse(request.uri().query().unwrap_or_default()), ALIVE)
            }
            (true, "/pd/api/v1/ping") if !self.0.replaces_tikv_pd => {
                if self.0.is_empty() {
                    pong(HeaderValue::from_static(PING_EMPTY))
                } else {
                    json::empty()
                }
            }
            // `pd-ctl status` prints this, and whoever reads it may look for the member with the data.
            (true, "/pd/api/v2/health") if self.0.is_empty() => mark_nothing_done(json::error(
                StatusCode::SERVICE_UNAVAILABLE,
                &format!(
                    "server not started: this member is empty, so ask one that has the group's state; {reason}"
                ),
            )),
            (true, "/pd/api/v2/ready" | "/pd/api/v2/readyz" | "/readyz") => not_ready(&reason),
            (true, "/health") => unhealthy(&reason),
            // tikv/pd sends this text while it starts.
            _ => mark_nothing_done(json::error(
                StatusCode::SERVICE_UNAVAILABLE,
                &format!("server not started: {reason}"),
            )),
        }))
    }
}

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/ready", Nothing, Local, ready).documented(annotation!(ready)).lane(Lane::V1),
        Route::get("/pd/api/v2/livez", Nothing, Local, alive).documented(annotation!(alive)).lane(Lane::V1),
        Route::get("/pd/api/v2/readyz", Nothing, Local, has_leader).documented(annotation!(has_leader)).lane(Lane::V1),
        Route::get("/livez", Nothing, Local, alive),
        Route::get("/readyz", Nothing, Local, has_leader),
        Route::get("/health", Nothing, Local, health),
        Route::get("/version", Nothing, Local, version),
        Route::get("/pd/api/v1/ping", Nothing, Local, ping).label("Ping"),
        Route::get("/pd/ping", Nothing, Local, started),
    ]
}

async fn ping(State(members): State<Members>) -> Response<Body> {
    pong(if members.is_own_empty() {
        HeaderValue::from_static(PING_EMPTY)
    } else {
        members.own().id.0.into()
    })
}

fn pong(member: HeaderValue) -> Response<Body> {
    let mut response = json::empty();
    response.headers_mut().insert(PING_HEADER, member);
    response
}

/// tiup restarts the next member once this succeeds, because tikv/pd serves no HTTP before it has found its
/// quorum.
async fn started(State(pd): State<Arc<Pd>>, State(sessions): State<LeaderSessions>) -> HttpResult {
    check_started(&pd, &sessions).await?;
    Ok(json::empty())
}

async fn check_started(pd: &Pd, sessions: &LeaderSessions) -> Result<(), Response<Body>> {
    if let Some(membership_end) = pd.members.ended_membership() {
        return Err(not_ready(&membership_end.text));
    }
    timeout(CATCH_UP_WAIT, sessions.rules_loaded()).await.map_err(|_| {
        not_ready(if pd.leadership.installs_snapshot() {
            INSTALLING
        } else if pd.caught_up.initialized() {
            "this member is still loading its placement rules and label rules"
        } else {
            "this member has not caught up with a leader since it started; check that the members reach each other's peer URLs"
        })
    })
}

#[derive(Serialize)]
struct Ready {
    region_loaded: bool,
    is_bootstrapped: bool,
}

/// Whether this member has caught up with a leader since it started, and has loaded its rules and Regions.
#[utoipa::path(
    get,
    path = "/pd/api/v2/ready",
    tag = "probes",
    params(("verbose" = Option<String>, Query, description = "Returns the details as JSON: `region_loaded` and `is_bootstrapped`")),
    responses(
        (status = 200, description = "A rolling restart can go on"),
        (status = 500, description = "This member is still reading its Regions"),
        (status = 503, description = "This member has left its group, has not caught up with it yet, or is still loading its rules"),
    )
)]
async fn ready(
    State(pd): State<Arc<Pd>>,
    State(sessions): State<LeaderSessions>,
    query: Query,
) -> HttpResult {
    check_started(&pd, &sessions).await?;
    let region_loaded = !pd.regions.is_reading();
    let status = if region_loaded { StatusCode::OK } else { StatusCode::INTERNAL_SERVER_ERROR };
    if query.has("verbose") {
        let is_bootstrapped = sessions.current().is_some_and(|session| session.cluster().is_ok());
        return Ok(json::with_status(status, &Ready { region_loaded, is_bootstrapped }));
    }
    let mut response = json::empty();
    *response.status_mut() = status;
    Ok(response)
}

/// Whether this process is alive.
#[utoipa::path(
    get,
    path = "/pd/api/v2/livez",
    tag = "probes",
    params(("verbose" = Option<String>, Query, description = "Lists the checks that passed")),
    responses((status = 200, description = "The process is alive", body = String, content_type = "text/plain"))
)]
async fn alive(query: Query) -> Response<Body> {
    passed(&query, ALIVE)
}

/// This member knows a leader that can serve, keeps up with applying its log, and has loaded its rules.
#[utoipa::path(
    get,
    path = "/pd/api/v2/readyz",
    tag = "probes",
    params(
        ("verbose" = Option<String>, Query, description = "Lists the checks that passed"),
        ("exclude" = Option<String>, Query, description = "With `leader`, a member is also ready without a leader"),
    ),
    responses(
        (status = 200, description = "The member is ready", body = String, content_type = "text/plain"),
        (status = 503, description = "There is no leader, or this member is stalled, is loading its rules or is not in its group", body = String, content_type = "text/plain"),
    )
)]
async fn has_leader(
    State(pd): State<Arc<Pd>>,
    State(sessions): State<LeaderSessions>,
    query: Query,
) -> Response<Body> {
    let needs_leader =
        !query.all("exclude").any(|name| LEADER_CHECK.iter().any(|check| check.as_bytes() == name));
    match unfit(&pd.members, &pd.leadership, needs_leader).await {
        None if needs_leader => match check_started(&pd, &sessions).await {
            Ok(()) => passed(&query, "[+]leader ok\n[+]member ok\n"),
            Err(reason) => reason,
        },
        None => passed(&query, "[+]member ok\n"),
        Some(Unfit::Member(text)) => not_ready(&text),
        Some(Unfit::NoLeader) => {
            words(StatusCode::SERVICE_UNAVAILABLE, "[-]leader failed: no leader that can serve is known\n")
        }
    }
}

#[derive(Serialize)]
struct ReadinessView<'a> {
    health: &'static str,
    reason: &'a str,
}

/// The same in the form of etcd, which tikv/pd embeds. With `serializable=true`, a member is healthy without
/// a leader.
async fn health(
    State(members): State<Members>,
    State(leadership): State<Leadership>,
    query: Query,
) -> Response<Body> {
    let needs_leader = query.text("serializable") != "true";
    match unfit(&members, &leadership, needs_leader).await {
        None => health_response(StatusCode::OK, &ReadinessView { health: "true", reason: "" }),
        Some(Unfit::Member(text)) => unhealthy(&text),
        Some(Unfit::NoLeader) => unhealthy("RAFT NO LEADER"),
    }
}

/// The version of etcd that tikv/pd embeds. etcd clients ask for it first.
async fn version() -> Response<Body> {
    let words = r#"{"etcdserver":"3.5.15","etcdcluster":"3.5.0"}"#;
    json::with_type(StatusCode::OK, HeaderValue::from_static("application/json"), Body::from(words))
}

/// Why clients should not use this member.
enum Unfit {
    /// The member itself cannot serve, for this reason.
    Member(String),
    NoLeader,
}

async fn unfit(members: &Members, leadership: &Leadership, needs_leader: bool) -> Option<Unfit> {
    // This comes first, because a member that left its group may still know the leader.
    if let Some(membership_end) = members.ended_membership() {
        return Some(Unfit::Member(membership_end.text));
    }
    if leadership.installs_snapshot() {
        return Some(Unfit::Member(INSTALLING.to_owned()));
    }
    if leadership.backlog() >= raft_core::STALL_LIMIT {
        return Some(Unfit::Member("this member is stalled; check its disk".to_owned()));
    }
    (needs_leader && leadership.wait_for_leader().await.is_none()).then_some(Unfit::NoLeader)
}

/// The response of a probe that has passed. With `verbose`, it starts with the lines in `checks`.
fn passed(query: &Query, checks: &str) -> Response<Body> {
    words(StatusCode::OK, if query.has("verbose") { format!("{checks}ok\n") } else { "ok\n".to_owned() })
}

fn not_ready(reason: &str) -> Response<Body> {
    words(StatusCode::SERVICE_UNAVAILABLE, format!("[-]member failed: {reason}\n"))
}

fn unhealthy(reason: &str) -> Response<Body> {
    health_response(StatusCode::SERVICE_UNAVAILABLE, &ReadinessView { health: "false", reason })
}

fn health_response(status: StatusCode, health: &ReadinessView<'_>) -> Response<Body> {
    words(status, serde_json::to_string(health).unwrap_or_default())
}

fn words(status: StatusCode, words: impl Into<Body>) -> Response<Body> {
    json::with_type(status, HeaderValue::from_static("text/plain; charset=utf-8"), words.into())
}
