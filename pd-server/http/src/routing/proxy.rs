//! Lets any member respond. Requests that only the leader can handle are forwarded to it, over one hop and
//! without a redirect.
//!
//! The proxy also ensures that a response is sent only if this member still led after it read the state. If
//! it did not, a request that is safe to repeat (a read, or one that had no effect) goes to the next leader
//! within the same wait.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use pd_app::AppState;
use pd_front::{RequestContext, Responder};
use pd_kv::term::Term;
use pd_member::leadership::NotLeader;
use tokio::time::{Instant, sleep, timeout_at};

use super::Route;
use super::leader_connection::{self, Failure, LeaderConnection, mark_nothing_done};
use super::rejection::{is_v2, rejection};
use super::session::LeadershipLost;
use crate::codec::json;

/// The longest wait for a leader. An election takes less than a second.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// The longest wait for a leader if this member can also respond itself. Deployment tools wait only a few
/// seconds for the list of members, and start the next member once they have it.
const LEADER_WAIT_FOR_OWN_VIEW: Duration = Duration::from_millis(500);
/// The pause before the next attempt to find the leader.
const RETRY: Duration = Duration::from_millis(50);
/// How long a former leader may still respond to a write. By then it has carried it out or rejected it.
const LATE_RESPONSE_WITHIN: Duration = Duration::from_millis(500);
/// The same for a request that moves leadership, to which the former leader responds once the new one has
/// taken over.
const TRANSFER_RESPONSE_WITHIN: Duration = Duration::from_secs(8);

/// Runs the handler of `route` on the member that its policy names.
pub async fn respond(
    app: &AppState,
    route: &Route,
    request: &Request<Bytes>,
    context: &RequestContext,
) -> Response<Body> {
    let proxy = Proxy { app, route, request, context };
    if route.policy.responder == Responder::Local {
        return proxy.run(None).await;
    }
    let (path, is_read) = (request.uri().path(), request.method().is_safe());
    let has_own_view = route.policy.responder == Responder::LeaderOrLocal;
    let wait = match (is_v2(path), has_own_view) {
        // The v2 API responds immediately, and says when to try again.
        (true, false) => Duration::ZERO,
        (true, true) => app.health_monitor.leader_wait(),
        (false, true) => LEADER_WAIT_FOR_OWN_VIEW,
        (false, false) => LEADER_WAIT,
    };
    let deadline = Instant::now() + wait;
    let failure = loop {
        let failure = match proxy.attempt(deadline).await {
            Ok(response) => return proxy.draw_away_from_tikv_pd(response).await,
            Err(failure) => failure,
        };
        if !(is_read || matches!(failure, Failure::NothingDone(_))) || Instant::now() >= deadline {
            break failure;
        }
        sleep(RETRY).await;
    };
    if has_own_view {
        return proxy.run(None).await;
    }
    let unavailable = |text: &str| rejection(path, StatusCode::SERVICE_UNAVAILABLE, text);
    match failure {
        Failure::NothingDone(text) => mark_nothing_done(unavailable(&text)),
        Failure::Unknown(text) if is_read => unavailable(&text),
        Failure::Unknown(text) => unavailable(&format!(
            "{text}; whether the request was carried out is not known: check before you repeat it"
        )),
    }
}

struct Proxy<'a> {
    app: &'a AppState,
    route: &'a Route,
    request: &'a Request<Bytes>,
    context: &'a RequestContext,
}

impl Proxy<'_> {
    /// Searches for the leader until `deadline`, but at least once, and gives it the request.
    async fn attempt(&self, deadline: Instant) -> Result<Response<Body>, Failure> {
        let pd = &self.app.pd;
        loop {
            if let Ok(term) = pd.leadership.serve().await {
                return self.lead(term).await;
            }
            // There is no second hop, so the member that forwarded the request tries again.
            if self.request.headers().contains_key(leader_connection::REDIRECTOR) {
                let text = "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader";
                return Ok(mark_nothing_done(rejection(
                    self.request.uri().path(),
                    StatusCode::INTERNAL_SERVER_ERROR,
                    text,
                )));
            }
            if let Ok(Some(leader)) = timeout_at(deadline, pd.leadership.wait_for_leader()).await
                && leader.id != pd.members.own().id
                && let Some(connection) = LeaderConnection::open(&pd.config.tls, &leader).await
            {
                return self.forward(connection).await;
            }
            if Instant::now() >= deadline {
                let text = "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader; ask again, or see who votes: \
                            GET /pd/api/v1/health";
                return Err(Failure::NothingDone(text.to_owned()));
            }
            sleep(RETRY).await;
        }
    }

    /// Makes a tikv/pd that forwarded the request during a switch close its client's connection.
    /// tidb-operator 2 would otherwise keep asking the last old member, which loses its quorum, and would
    /// never go on to replace it.
    async fn draw_away_from_tikv_pd(&self, mut response: Response<Body>) -> Response<Body> {
        if let Some(name) = self.request.headers().get(leader_connection::REDIRECTOR)
            && self.request.version() == Version::HTTP_11
            && self.app.pd.migration.progress().await.unreplaced.iter().any(|old| old.name == *name)
        {
            // tikv/pd passes our headers on, but Go shows it this one only in HTTP/1.0.
            *response.version_mut() = Version::HTTP_10;
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn forward(&self, connection: LeaderConnection) -> Result<Response<Body>, Failure> {
        let late_response_within = match (self.route.moves_leadership, self.request.method().is_safe()) {
            (true, _) => TRANSFER_RESPONSE_WITHIN,
            (false, true) => Duration::ZERO,
            (false, false) => LATE_RESPONSE_WITHIN,
        };
        connection.send(&self.app.pd, self.request, self.context, late_response_within).await
    }

    /// Responds as the leader of `term`, and checks the lease again after the handler has read the state.
    /// This includes errors, because a client takes "not found" to mean "removed". For a streamed list, it
    /// covers only the start.
    async fn lead(&self, term: Term) -> Result<Response<Body>, Failure> {
        let mut response = self.run(Some(term)).await;
        match response.extensions().get() {
            Some(LeadershipLost::BeforeAnyChange) => {
                let text = "not leader: leadership was lost before the request was handled";
                return Err(Failure::NothingDone(text.to_owned()));
            }
            Some(LeadershipLost::Midway) => response = self.not_leader(),
            None => {}
        }
        // A transfer that succeeded is true without leadership, and so is a write that the handler knows to
        // have failed.
        let is_transferred = self.route.moves_leadership && response.status().is_success();
        let is_failed_write =
            !self.request.method().is_safe() && response.status() == StatusCode::SERVICE_UNAVAILABLE;
        if is_transferred || is_failed_write {
            return Ok(response);
        }
        match self.app.pd.leadership.confirm(term, response).await {
            Ok(confirmed) => Ok(confirmed.into_inner()),
            Err(NotLeader) => {
                Err(Failure::Unknown("not leader: leadership was lost before the response".to_owned()))
            }
        }
    }

    /// Runs the handler on this member. With a `term`, it can extract the leader's session.
    async fn run(&self, term: Option<Term>) -> Response<Body> {
        let mut request = self.request.clone().map(Body::from);
        if let Some(term) = term {
            request.extensions_mut().insert(term);
        }
        let response = (self.route.handler)(request, self.app.clone()).await;
        self.context.end_audit(response.status().is_success());
        response
    }

    fn not_leader(&self) -> Response<Body> {
        let text = match self.app.sessions.other_leader() {
            Some(leader) => {
                format!("not leader: ask the leader {} at {}", leader.name, leader.client_urls.join(","))
            }
            None => "not leader: there is no leader at the moment, try again".to_owned(),
        };
        json::error(StatusCode::SERVICE_UNAVAILABLE, &text)
    }
}

#[cfg(test)]
#[path = "proxy_tests.rs"]
mod tests;
