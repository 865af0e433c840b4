//! Safe stops of stores: the check, and holds.

use std::sync::Arc;

use api::{ApiError, Hold, HoldList, HoldRequest, StopCheck};
use axum::extract::RawQuery;
use bytes::Bytes;
use dashboard::response;
use pd_cluster::{CallError, Cluster, HoldError, Holder};
use pd_diagnosis::health::mutes::{Unmutable, check_time_and_author};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;

use super::admission::admitted_pass;
use super::error_response::{ErrorResponse, V2Result};
use super::forecast::FORECAST_TIMEOUT;
use super::parameters::Parameters;
use super::{annotation, parameters};
use crate::codec::json_body;
use crate::routing::{Route, Session};

/// Most bytes of a selector, which is enough for the IDs of 500 stores.
const SELECTOR_BYTES_MAX: usize = 4_096;
const BATCH_MAX: usize = 65_535;

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/ok-to-stop", Read, Leader, ok_to_stop)
            .slow()
            .documented(annotation!(ok_to_stop)),
        Route::get("/pd/api/v2/holds", Read, Leader, holds).documented(annotation!(holds)),
        Route::post("/pd/api/v2/holds", Operate, Leader, hold).documented(annotation!(hold)),
        Route::delete("/pd/api/v2/holds", Operate, Leader, unhold).documented(annotation!(unhold)),
    ]
}

/// Checks whether every Region and PD itself would keep their quorums if these stores stopped now. Lagging
/// replicas, unfit stores and stores on hold count as missing.
#[utoipa::path(
    get,
    path = "/pd/api/v2/ok-to-stop",
    tag = "stops",
    params(
        ("stores" = String, Query, description = "IDs, addresses, hosts or labels: `4,7` or `zone=z1`"),
        ("max" = Option<usize>, Query, minimum = 1, maximum = 65535, description = "Also propose up to this many of them that may stop together"),
    ),
    responses(
        (status = 200, description = "The result, whether it is yes or no", body = StopCheck),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn ok_to_stop(session: Session, RawQuery(query): RawQuery) -> V2Result {
    let given = Parameters::parse(query.as_deref(), &["stores", "max"])?;
    let batch_max = given.integer("max", 1, BATCH_MAX)?;
    let check = admitted_pass(&session, FORECAST_TIMEOUT, async |cluster, passes| {
        let selector = given.get("stores").unwrap_or_default();
        let stores = parameters::stores("stores", selector, &cluster)?;
        cluster.check_stop(selector, &stores, batch_max, passes).await.map_err(|_| ErrorResponse::NotLeader)
    });
    Ok(response::json(&check.await?))
}

/// The holds in force.
#[utoipa::path(
    get,
    path = "/pd/api/v2/holds",
    tag = "stops",
    responses(
        (status = 200, description = "The holds in force", body = HoldList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader", body = ApiError),
    )
)]
async fn holds(session: Session, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    list(&*cluster(&session)?).await
}

/// Reserves stores for a stop, if they may stop. Their leaders move away, and their replicas are not replaced
/// while they are silent. A second hold of the same stores by the same person replaces the first. If that
/// person holds all the stores already, the hold is granted without a check, so ask `ok-to-stop` before you
/// stop them. With DR Auto-Sync, always wait for that check, because the stores must first learn a new state.
#[utoipa::path(
    post,
    path = "/pd/api/v2/holds",
    tag = "stops",
    request_body = HoldRequest,
    responses(
        (status = 200, description = "All holds in force; the last is the new one", body = HoldList),
        (status = 403, description = "The request comes from a web page, which may only read", body = ApiError),
        (status = 409, description = "The stores must not stop, or there are too many holds", body = ApiError),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader", body = ApiError),
    )
)]
async fn hold(session: Session, RawQuery(query): RawQuery, body: Bytes) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let HoldRequest { stores: selector, for_s, by, user } =
        json_body::parse(&body).map_err(|malformed| ErrorResponse::parameter("body", malformed.text))?;
    if let Err(Unmutable::Field(name, text)) = check_time_and_author(for_s, &by) {
        return Err(ErrorResponse::parameter(name, text));
    }
    if user.as_ref().is_some_and(|user| check_time_and_author(for_s, user).is_err()) {
        return Err(ErrorResponse::parameter(
            "user",
            "user must have 1 to 64 printable characters".to_owned(),
        ));
    }
    if selector.len() > SELECTOR_BYTES_MAX {
        return Err(ErrorResponse::parameter(
            "stores",
            format!("stores exceeds the limit of {SELECTOR_BYTES_MAX} bytes"),
        ));
    }
    let (cluster, since_ms) = (cluster(&session)?, session.ttl_start_ms());
    let stores = parameters::stores("stores", &selector, &cluster)?;
    let selector = selector.split_whitespace().collect();
    let hold =
        Hold { selector, stores, failed: Vec::new(), since_ms, until_ms: since_ms + for_s * 1_000, by, user };
    Arc::clone(&cluster).hold(Arc::clone(&session), hold).await.map_err(rejection)?;
    list(&cluster).await
}

/// Ends one holder's hold of these stores. Without `by` and `user`, they must have only one holder.
#[utoipa::path(
    delete,
    path = "/pd/api/v2/holds",
    tag = "stops",
    params(
        ("stores" = String, Query, description = "IDs, addresses, hosts or labels: `4,7` or `zone=z1`"),
        ("by" = Option<String>, Query, description = "The holder"),
        ("user" = Option<String>, Query, description = "Without `by`: the holder, or the user who requested the hold"),
    ),
    responses(
        (status = 200, description = "The remaining holds", body = HoldList),
        (status = 403, description = "The request comes from a web page, which may only read", body = ApiError),
        (status = 409, description = "The stores are held by somebody else, or only a wider hold is left", body = ApiError),
        (status = 404, description = "None of the stores is on hold", body = ApiError),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader", body = ApiError),
    )
)]
async fn unhold(session: Session, RawQuery(query): RawQuery) -> V2Result {
    let (given, cluster) =
        (Parameters::parse(query.as_deref(), &["stores", "by", "user"])?, cluster(&session)?);
    let stores = parameters::stores("stores", given.get("stores").unwrap_or_default(), &cluster)?;
    let holder = match (given.get("by"), given.get("user")) {
        (Some(by), _) => Holder::Named(by.to_owned()),
        (None, Some(user)) => Holder::User(user.to_owned()),
        (None, None) => Holder::Unnamed,
    };
    Arc::clone(&cluster).unhold(Arc::clone(&session), stores, holder).await.map_err(rejection)?;
    list(&cluster).await
}

fn cluster(session: &Session) -> Result<Arc<Cluster>, ErrorResponse> {
    session.cluster().map_err(|_| ErrorResponse::not_bootstrapped())
}

async fn list(cluster: &Cluster) -> V2Result {
    Ok(response::json(&cluster.hold_list().await.map_err(|error| rejection(error.into()))?))
}

fn rejection(error: HoldError) -> ErrorResponse {
    match error {
        HoldError::Unsafe(check) => ErrorResponse::not_possible(
            [check.summary]
                .into_iter()
                .chain(check.reasons.into_iter().take(1))
                .collect::<Vec<_>>()
                .join("; "),
        ),
        HoldError::Full => ErrorResponse::full(error.to_string()),
        HoldError::HeldByOthers(_) | HoldError::Repeated { .. } => {
            ErrorResponse::not_possible(error.to_string())
        }
        HoldError::NotHeld => ErrorResponse::missing("stores", error.to_string()),
        // The change may have been written.
        HoldError::Call(error) => {
            let cause = if matches!(error, CallError::Over) {
                "the leader has changed".to_owned()
            } else {
                error.to_string()
            };
            ErrorResponse::busy(format!("{cause}; check the holds in `pd-ctl status` before you try again"))
        }
    }
}
