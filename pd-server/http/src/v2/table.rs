//! Finds the keys of a table of TiDB.

use std::time::Duration;

use api::{ApiError, TableRange};
use axum::extract::{RawQuery, State};
use dashboard::response;
use input::key_text::Table;
use pd_diagnosis::tables::{Found, TableNames};
use pd_front::Need::Read;
use pd_front::Responder::Local;
use tokio::time::timeout;

use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::Route;

/// Keyspace IDs have three bytes.
const KEYSPACE_MAX: usize = (1 << 24) - 1;
/// Most tables that the error for an ambiguous name lists.
const CANDIDATES_MAX: usize = 5;
/// A bare name costs one request to TiDB for each database. This is enough to try three servers.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(7);

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/table", Read, Local, table).documented(annotation!(table))]
}

/// The key range of a table. Only a name needs a running TiDB.
#[utoipa::path(
    get,
    path = "/pd/api/v2/table",
    tag = "map",
    params(
        ("name" = String, Query, description = "`shop.orders`, `orders` if only one database has it, or the ID as `118`, `t_118` or `table 118`"),
        ("keyspace" = Option<u32>, Query, maximum = 16_777_215, description = "The ID of the keyspace, if TiDB uses one"),
    ),
    responses(
        (status = 200, description = "The table", body = TableRange),
        (status = 404, description = "No such table, or no TiDB that could know it", body = ApiError),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
    )
)]
async fn table(State(tables): State<TableNames>, RawQuery(query): RawQuery) -> V2Result {
    let given = Parameters::parse(query.as_deref(), &["name", "keyspace"])?;
    let keyspace = given.integer("keyspace", 0, KEYSPACE_MAX)?.map(|id| id as u32);
    let name = given.get("name").unwrap_or_default().trim();
    let number =
        name.trim_start_matches("table ").trim_start_matches("t_").parse().ok().filter(|id| *id >= 0);
    let (name, [first, last]) = match number {
        Some(id) => (None, [Table { keyspace, id }; 2]),
        None => by_name(&tables, keyspace, name).await.map(|found| (Some(found.name), found.ends))?,
    };
    let names = tables.of_keys([first.start_key()]).await;
    Ok(response::json(&TableRange {
        name: name.unwrap_or_else(|| names.text(|style| style.table(first))),
        start_hex: hex::encode_upper(first.start_key()),
        end_hex: hex::encode_upper(last.end_key()),
        indexes: names.indexes(first),
    }))
}

async fn by_name(tables: &TableNames, keyspace: Option<u32>, name: &str) -> Result<Found, ErrorResponse> {
    let (database, table) =
        name.split_once('.').map_or((None, name), |(database, table)| (Some(database), table));
    let (database, table) = (database.map(|it| it.trim_matches('`')), table.trim_matches('`'));
    if table.is_empty() || database == Some("") {
        let text = format!("name is {name:?}, it must be like orders, shop.orders or t_118");
        return Err(ErrorResponse::parameter("name", text));
    }
    let found = timeout(SEARCH_TIMEOUT, tables.find(keyspace, database, table)).await.map_err(|_| {
        ErrorResponse::missing(
            "name",
            format!("TiDB has not found {name:?} in time; name its database, as in shop.orders"),
        )
    })?;
    let mut found = found.map_err(|error| ErrorResponse::missing("name", error.to_string()))?;
    if found.len() > 1 {
        let names: Vec<&str> = found.iter().take(CANDIDATES_MAX).map(|it| it.name.as_str()).collect();
        let text = format!(
            "{} databases have a table {table:?}, so name one, such as {}",
            found.len(),
            names.join(" or ")
        );
        return Err(ErrorResponse::parameter("name", text));
    }
    found.pop().ok_or_else(|| ErrorResponse::missing("name", format!("TiDB has no table {name:?}")))
}
