//! Finds the keys of a table of TiDB.

use api::{ApiError, TableRange};
use axum::extract::{RawQuery, State};
use dashboard::response;
use input::key_text::Table;
use pd_cluster::tables::TableNames;
use pd_front::Need::Read;
use pd_front::Responder::Local;

use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::Route;

/// Keyspace IDs have three bytes.
const KEYSPACE_MAX: usize = (1 << 24) - 1;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/table", Read, Local, table).documented(annotation!(table))]
}

/// The key range of a table. Only a name needs a running TiDB.
#[utoipa::path(
    get,
    path = "/pd/api/v2/table",
    tag = "map",
    params(
        ("name" = String, Query, description = "`shop.orders`, or the ID as `118`, `t_118` or `table 118`"),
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
    let (name, [first, last]) = match (number, name.split_once('.')) {
        (Some(id), _) => {
            let table = Table { keyspace, id };
            (tables.of_keys([table.start_key()]).await.text(|style| style.table(table)), [table; 2])
        }
        (None, Some((database, table))) if !database.is_empty() && !table.is_empty() => {
            let found = tables.find(keyspace, database.trim_matches('`'), table.trim_matches('`')).await;
            let found = found.map_err(|error| ErrorResponse::missing("name", error.to_string()))?;
            (
                name.to_owned(),
                found.ok_or_else(|| ErrorResponse::missing("name", format!("TiDB has no table {name:?}")))?,
            )
        }
        _ => {
            return Err(ErrorResponse::parameter(
                "name",
                format!("name is {name:?}, it must be like shop.orders or t_118"),
            ));
        }
    };
    let (start_hex, end_hex) = (hex::encode_upper(first.start_key()), hex::encode_upper(last.end_key()));
    Ok(response::json(&TableRange { name, start_hex, end_hex }))
}
