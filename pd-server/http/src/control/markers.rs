//! The markers that tools such as BR set on the cluster while they restore it.

use http::Method;
use pd_front::Need::{Admin, Read};
use pd_front::Responder::Leader;
use pd_records::markers::Marker;
use serde::Serialize;

use crate::HttpResult;
use crate::codec::json;
use crate::codec::path::Path;
use crate::routing::{Route, Session, not_found, not_written};

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/admin/cluster/markers/{mark}", Read, Leader, show),
        Route::post("/pd/api/v1/admin/cluster/markers/{mark}", Admin, Leader, change),
        Route::delete("/pd/api/v1/admin/cluster/markers/{mark}", Admin, Leader, change),
    ]
}

#[derive(Serialize)]
struct Marked {
    marked: bool,
}

async fn show(session: Session, Path(name): Path<String>) -> HttpResult {
    let marker = Marker::named(&name).ok_or_else(not_found)?;
    Ok(json::ok(&Marked { marked: marker.is_set(session.kv(), &session.keys).await.map_err(json::failed)? }))
}

async fn change(session: Session, method: Method, Path(name): Path<String>) -> HttpResult {
    let marker = Marker::named(&name).ok_or_else(not_found)?;
    let written = marker.set(&session.writer, &session.keys, method == Method::POST).await;
    written.map_err(|error| not_written(&error, &error.to_string()))?;
    Ok(json::text(""))
}
