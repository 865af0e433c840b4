//! The leader: show it, make it resign, transfer leadership.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use http::{Response, StatusCode};
use pd_cluster::LeaderSessions;
use pd_cluster::app_state::AppState;
use pd_member::leadership::{Leadership, TransferError};
use pd_member::{MemberId, Members, Membership};
use serde::Serialize;

use crate::codec::json;
use crate::codec::path::Path;
use crate::not_leader;
use crate::routing::leader_connection::nothing_done;

pub fn routes() -> Router<AppState> {
    Router::new()
        .route("/pd/api/v1/leader", get(leader))
        .route("/pd/api/v1/leader/resign", post(resign))
        .route("/pd/api/v1/leader/transfer/{name}", post(transfer))
}

/// The leader, with exactly the fields that tikv/pd returns.
#[derive(Serialize)]
struct LeaderView {
    name: String,
    member_id: u64,
    peer_urls: Vec<String>,
    client_urls: Vec<String>,
}

/// The leader, if it can serve.
async fn leader(
    State(leadership): State<Leadership>,
    State(sessions): State<LeaderSessions>,
) -> Response<Body> {
    match leadership.wait_for_leader().await {
        Some(leader) => json::ok(&LeaderView {
            name: leader.name,
            member_id: leader.id.0,
            peer_urls: leader.peer_urls,
            client_urls: leader.client_urls,
        }),
        None => not_leader(&sessions),
    }
}

/// Answers once leadership is transferred. A leader without other members keeps it, which is no error, as in tikv/pd.
async fn resign(
    State(membership): State<Membership>,
    State(sessions): State<LeaderSessions>,
) -> Response<Body> {
    let done = match membership.transfer(None).await {
        Err(TransferError::NoTransferee) => Ok(membership.members().own().id),
        done => done,
    };
    match done {
        // Without `nothing_done`, because that mark lets the caller repeat the request at the next leader. That leader
        // would then resign, although the request meant the former one.
        Err(TransferError::NotLeader(_)) => not_leader(&sessions),
        done => answer(&sessions, done, "The resign command is submitted."),
    }
}

/// Answers once leadership is transferred.
async fn transfer(
    State(membership): State<Membership>,
    State(members): State<Members>,
    State(sessions): State<LeaderSessions>,
    Path(name): Path<String>,
) -> Response<Body> {
    let Some(to) = members.list().into_iter().find(|member| member.name == name) else {
        let names: Vec<String> = members.list().into_iter().map(|member| member.name).collect();
        let text = format!("no valid pd to transfer etcd leader: {name} is none of {}", names.join(", "));
        return json::error(StatusCode::INTERNAL_SERVER_ERROR, &text);
    };
    let done = membership.transfer(Some(to.id)).await;
    answer(&sessions, done, "The transfer command is submitted.")
}

fn answer(sessions: &LeaderSessions, done: Result<MemberId, TransferError>, words: &str) -> Response<Body> {
    match done {
        Ok(_) => json::ok(&words),
        Err(TransferError::NotLeader(_)) => nothing_done(not_leader(sessions)),
        Err(error @ (TransferError::NoTransferee | TransferError::NotTaken(_))) => {
            let text = format!("leadership was not transferred: {error}");
            json::error(StatusCode::INTERNAL_SERVER_ERROR, &text)
        }
    }
}
