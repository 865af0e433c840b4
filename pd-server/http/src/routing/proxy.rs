//! Lets any member answer. Requests that only the leader can handle are forwarded to it, over one hop and without a
//! redirect. This is one middleware in front of all routes, and handlers do not know about it.
//!
//! It also ensures that an answer is sent only if this member still led after it read the state. A request that can be
//! repeated safely (a read, or one without an effect) is sent to the next leader within the same wait.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use bytes::Bytes;
use http::{Method, Response, StatusCode};
use pd_kv::term::Term;
use pd_member::Members;
use pd_member::leadership::{Leadership, NotLeader};
use pd_records::config::Config;
use pd_records::logging::AuditLog;
use tokio::time::{Instant, sleep, timeout_at};

use super::leader_connection::{ForwardError, LeaderConnection};
use super::refusal::{is_v2, refusal};
use super::{audit, body_limit, leader_connection, other_sites};

/// Longest wait for a leader that answers. An election takes less than a second.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// Longest wait for a leader if this member can also answer the request itself. Deployment tools wait only a few
/// seconds for the list of members, and start the next member once they have it.
const LEADER_WAIT_FOR_OWN_VIEW: Duration = Duration::from_millis(500);
/// Pause before the next attempt to find the leader.
const RETRY: Duration = Duration::from_millis(50);
/// How long a write may still be answered after another member became leader. By then it was carried out or refused.
const LATE_ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// How long a request that changes the leader may still be answered after that change. The old leader answers once the
/// new one has taken over.
const TRANSFER_ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// Paths that each member answers for itself.
const ANSWERED_HERE: &[&str] = &[
    "/health",
    "/livez",
    "/metrics",
    "/pd/api/v1/admin/log",
    "/pd/api/v1/health",
    "/pd/api/v1/hotspot/regions/history",
    "/pd/api/v1/ping",
    "/pd/api/v1/status",
    "/pd/api/v1/version",
    "/pd/api/v2/audit",
    "/pd/api/v2/config",
    "/pd/api/v2/livez",
    "/pd/api/v2/openapi.json",
    "/pd/api/v2/ready",
    "/pd/api/v2/readyz",
    "/pd/health",
    "/pd/ping",
    "/readyz",
    "/version",
];
/// Prefixes of such paths.
const ANSWERED_HERE_BELOW: &[&str] = &["/dashboard", "/pd/api/v2/docs"];
/// Paths that the leader answers. Without a leader, each member answers them from its own state.
const ANSWERED_WITHOUT_LEADER: &[&str] = &["/pd/api/v1/config", "/pd/api/v1/members", "/pd/api/v2/health"];

/// Why there is no answer.
struct Failure {
    text: String,
    /// True if the request had no effect.
    is_undone: bool,
}

/// What a member needs to find the leader, and to connect to it.
struct LeaderSearch {
    leadership: Leadership,
    members: Members,
    config: Arc<Config>,
}

/// Passes a request to this member's handlers, or forwards it to the leader.
pub async fn forward(
    State(leadership): State<Leadership>,
    State(members): State<Members>,
    State(config): State<Arc<Config>>,
    State(log): State<AuditLog>,
    request: Request,
    next: Next,
) -> Response<Body> {
    if let Some(refused) = other_sites::refuse_writes(&request) {
        return refused;
    }
    let request = match body_limit::read_body(request).await {
        Ok(request) => request,
        Err(refused) => return refused,
    };
    if is_answered_here(request.uri().path()) {
        return run(&log, &request, next).await;
    }
    let is_read = request.method().is_safe();
    // The v2 API does not wait for a leader. It answers at once, and says when to ask again.
    let has_own_view = is_read && ANSWERED_WITHOUT_LEADER.contains(&request.uri().path());
    let wait = match (is_v2(request.uri()), has_own_view) {
        (true, _) => Duration::ZERO,
        (false, true) => LEADER_WAIT_FOR_OWN_VIEW,
        (false, false) => LEADER_WAIT,
    };
    let deadline = Instant::now() + wait;
    let search = LeaderSearch { leadership, members, config };
    let failure = loop {
        let failure = match ask(&search, &log, &request, &next, deadline).await {
            Ok(answer) => return answer,
            Err(failure) => failure,
        };
        if !(is_read || failure.is_undone) || Instant::now() >= deadline {
            break failure;
        }
        sleep(RETRY).await;
    };
    if has_own_view {
        return run(&log, &request, next).await;
    }
    let Failure { mut text, is_undone } = failure;
    if !is_read && !is_undone {
        text.push_str("; whether the request was carried out is not known: look before you repeat it");
    }
    let refused = refusal(request.uri(), StatusCode::SERVICE_UNAVAILABLE, &text);
    if is_undone { leader_connection::nothing_done(refused) } else { refused }
}

/// One attempt, on this member or on the leader.
async fn ask(
    search: &LeaderSearch,
    log: &AuditLog,
    request: &http::Request<Bytes>,
    next: &Next,
    deadline: Instant,
) -> Result<Response<Body>, Failure> {
    let is_forwarded = request.headers().contains_key(leader_connection::REDIRECTOR);
    match find_leader(search, is_forwarded, deadline).await {
        LeaderLocation::Here(term) => lead(&search.leadership, log, term, request, next.clone()).await,
        LeaderLocation::There(leader) => {
            let late_answer_within = late_answer_within(request.method(), request.uri().path());
            leader_connection::send(
                &search.leadership,
                &search.members.own().name,
                leader,
                request,
                late_answer_within,
            )
            .await
            .map_err(|lost| {
                let (reason, is_undone) = match lost {
                    ForwardError::Nothing(reason) => (reason, true),
                    ForwardError::Unknown(reason) => (reason, false),
                };
                Failure { text: format!("[PD:apiutil:ErrRedirect]redirect failed: {reason}"), is_undone }
            })
        }
        LeaderLocation::NotHere => {
            let text = "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader";
            Ok(leader_connection::nothing_done(refusal(
                request.uri(),
                StatusCode::INTERNAL_SERVER_ERROR,
                text,
            )))
        }
        LeaderLocation::Nobody => {
            let text = "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader; ask again, or see who votes: \
                        GET /pd/api/v1/health";
            Err(Failure { text: text.to_owned(), is_undone: true })
        }
    }
}

/// Answers as the leader of `term`. The lease is checked again after the handler (rule 1, item 10). An answer from this
/// member's state is sent only if the member led in the same term after it read the state. This includes refusals,
/// because a client takes "not found" as "removed". For a streamed list, it holds only for the start.
async fn lead(
    leadership: &Leadership,
    log: &AuditLog,
    term: Term,
    request: &http::Request<Bytes>,
    next: Next,
) -> Result<Response<Body>, Failure> {
    let answer = run(log, request, next).await;
    if answer.headers().contains_key(leader_connection::NOT_LEADER) {
        let text = "not leader: leadership was lost before the request was handled".to_owned();
        return Err(Failure { text, is_undone: true });
    }
    if stands_without_leadership(request.method(), request.uri().path(), answer.status()) {
        return Ok(answer);
    }
    let confirmed = leadership.confirm(term, answer).await.map_err(|NotLeader| Failure {
        text: "not leader: leadership was lost before the answer".to_owned(),
        is_undone: false,
    })?;
    Ok(confirmed.into_inner())
}

async fn run(log: &AuditLog, request: &http::Request<Bytes>, next: Next) -> Response<Body> {
    audit::follow(log, request, next.run(request.clone().map(Body::from))).await
}

/// True if the answer is valid although this member no longer leads. This holds for a successful change of the leader.
/// It also holds for a refused write, because the handler knows better than the proxy what happened.
fn stands_without_leadership(method: &Method, path: &str, status: StatusCode) -> bool {
    let is_done = status.is_success() && moves_leadership(method, path);
    is_done || !method.is_safe() && status == StatusCode::SERVICE_UNAVAILABLE
}

/// True for requests that can end this member's leadership.
fn moves_leadership(method: &Method, path: &str) -> bool {
    match *method {
        Method::POST => path.starts_with("/pd/api/v1/leader/"),
        Method::DELETE => path.starts_with("/pd/api/v1/members/"),
        _ => false,
    }
}

/// How long to wait for an answer from a member that no longer leads.
fn late_answer_within(method: &Method, path: &str) -> Duration {
    if moves_leadership(method, path) {
        TRANSFER_ANSWER_WITHIN
    } else if method.is_safe() {
        Duration::ZERO
    } else {
        LATE_ANSWER_WITHIN
    }
}

fn is_answered_here(path: &str) -> bool {
    ANSWERED_HERE.binary_search(&path).is_ok()
        || ANSWERED_HERE_BELOW.iter().any(|start| path.starts_with(start))
}

/// Where the leader is.
enum LeaderLocation {
    /// This member is the leader.
    Here(Term),
    /// Another member, with a connection to it.
    There(LeaderConnection),
    /// The member that forwarded the request thought that this one leads. There is no second hop, so that member tries
    /// again.
    NotHere,
    Nobody,
}

/// Searches for the leader until it can be reached or `deadline` is over. Makes at least one attempt.
async fn find_leader(search: &LeaderSearch, is_forwarded: bool, deadline: Instant) -> LeaderLocation {
    loop {
        if let Ok(term) = search.leadership.serve().await {
            return LeaderLocation::Here(term);
        }
        if is_forwarded {
            return LeaderLocation::NotHere;
        }
        if let Ok(Some(leader)) = timeout_at(deadline, search.leadership.wait_for_leader()).await
            && leader.id != search.members.own().id
            && let Some(reached) = leader_connection::reach(&search.config.tls, &leader).await
        {
            return LeaderLocation::There(reached);
        }
        if Instant::now() >= deadline {
            return LeaderLocation::Nobody;
        }
        sleep(RETRY).await;
    }
}

#[cfg(test)]
#[path = "proxy_tests.rs"]
mod tests;
