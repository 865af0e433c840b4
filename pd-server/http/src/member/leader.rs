//! The leader: show it, make it resign, transfer leadership.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use http::{Response, StatusCode};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_member::leadership::TransferError;
use pd_member::pd::Pd;
use pd_member::{MemberId, Members, Membership};
use serde::Serialize;

use crate::codec::json;
use crate::codec::path::Path;
use crate::routing::{Route, not_leader, nothing_done};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/leader", Read, Leader, leader).label("GetLeader"),
        Route::post("/pd/api/v1/leader/resign", Operate, Leader, resign).moves_leadership().label("ResignLeader"),
        Route::post("/pd/api/v1/leader/transfer/{name}", Operate, Leader, transfer).moves_leadership().label("TransferLeader"),
    ]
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
async fn leader(State(pd): State<Arc<Pd>>) -> Response<Body> {
    match pd.leadership.wait_for_leader().await {
        Some(leader) => json::ok(&LeaderView {
            member_id: pd.migration.progress().await.listed_id(&leader),
            name: leader.name,
            peer_urls: leader.peer_urls,
            client_urls: leader.client_urls,
        }),
        None => not_leader(),
    }
}

/// Responds once leadership is transferred. A leader without other members keeps it, which is no error, as in
/// tikv/pd.
async fn resign(State(membership): State<Membership>) -> Response<Body> {
    let done = match membership.transfer(None).await {
        Err(TransferError::NoTransferee) => Ok(membership.members().own().id),
        done => done,
    };
    match done {
        // Without `nothing_done`, because that mark lets the caller repeat the request at the next leader.
        // That leader would then resign, although the request meant the former one.
        Err(TransferError::NotLeader(_)) => not_leader(),
        done => respond(done, "The resign command is submitted."),
    }
}

/// Responds once leadership is transferred.
async fn transfer(
    State(membership): State<Membership>,
    State(members): State<Members>,
    Path(name): Path<String>,
) -> Response<Body> {
    let Some(to) = members.list().into_iter().find(|member| member.name == name) else {
        let names: Vec<String> = members.list().into_iter().map(|member| member.name).collect();
        let text = format!("no valid pd to transfer etcd leader: {name} is none of {}", names.join(", "));
        return json::error(StatusCode::INTERNAL_SERVER_ERROR, &text);
    };
    let done = membership.transfer(Some(to.id)).await;
    respond(done, "The transfer command is submitted.")
}

fn respond(done: Result<MemberId, TransferError>, words: &str) -> Response<Body> {
    match done {
        Ok(_) => json::ok(&words),
        Err(TransferError::NotLeader(_)) => nothing_done(),
        Err(error @ (TransferError::NoTransferee | TransferError::NotTaken(_))) => {
            let text = format!("leadership was not transferred: {error}");
            json::error(StatusCode::INTERNAL_SERVER_ERROR, &text)
        }
    }
}
