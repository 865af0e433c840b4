//! Limits of keyspaces: the total rate of all resource groups of a keyspace, in request units per second.

use bytes::Bytes;
use http::StatusCode;
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::resource_groups::{keyspace_named, rejected, text, wrong};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body};
use crate::routing::{Route, Session};

/// The name that stands for clients without a keyspace.
const NO_KEYSPACE: &str = "";

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/resource-manager/api/v1/config/keyspace/service-limit", Read, Leader, show),
        Route::post("/resource-manager/api/v1/config/keyspace/service-limit", Operate, Leader, set),
        Route::get("/resource-manager/api/v1/config/keyspace/service-limit/{keyspace_name}", Read, Leader, show_named),
        Route::post("/resource-manager/api/v1/config/keyspace/service-limit/{keyspace_name}", Operate, Leader, set_named),
    ]
}

#[derive(Deserialize, Serialize)]
struct ServiceLimitJson {
    /// 0 is no limit.
    service_limit: Number,
}

async fn show(session: Session) -> HttpResult {
    limit_of(&session, NO_KEYSPACE).await
}

async fn show_named(session: Session, Path(name): Path<String>) -> HttpResult {
    limit_of(&session, &name).await
}

async fn set(session: Session, body: Bytes) -> HttpResult {
    change(&session, NO_KEYSPACE, &body).await
}

async fn set_named(session: Session, Path(name): Path<String>, body: Bytes) -> HttpResult {
    change(&session, &name, &body).await
}

async fn limit_of(session: &Session, keyspace: &str) -> HttpResult {
    let keyspace_id = keyspace_named(session, keyspace).await?;
    let service_limit = session.resource_groups.service_limit(keyspace_id).await.map_err(rejected)?;
    Ok(json::v2_style(StatusCode::OK, &ServiceLimitJson { service_limit }))
}

async fn change(session: &Session, keyspace: &str, body: &[u8]) -> HttpResult {
    let asked: ServiceLimitJson = json_body::parse(body).map_err(|malformed| wrong(malformed.text))?;
    let keyspace_id = keyspace_named(session, keyspace).await?;
    let done = session.resource_groups.set_service_limit(keyspace_id, asked.service_limit).await;
    done.map_err(rejected)?;
    Ok(text(StatusCode::OK, "Success!"))
}
