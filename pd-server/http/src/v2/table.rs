//! TiDB's tables: their keys, their ranking, and the explanation of one.

use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, TableList, TableRange, WhyTable};
use axum::extract::{RawQuery, State};
use dashboard::response;
use input::key_text::Table;
use pd_diagnosis::health::HealthMonitor;
use pd_diagnosis::tables::why::{RULES_MAX, TableFacts};
use pd_diagnosis::tables::{TableInfo, TableNames};
use pd_front::Need::Read;
use pd_front::Responder::{Leader, Local};
use pd_kv::wall_clock::now_ms;
use tokio::time::timeout;

use super::admission::{LIST_TIMEOUT, QUERY_TIMEOUT, admitted_pass};
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

/// Keyspace IDs have three bytes.
const KEYSPACE_MAX: usize = (1 << 24) - 1;
/// Most tables that the error for an ambiguous name lists.
const CANDIDATES_MAX: usize = 5;
/// A bare name costs one request to TiDB for each database. This is enough to try three servers.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(7);

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/table", Read, Local, table).documented(annotation!(table)),
        Route::get("/pd/api/v2/tables", Read, Leader, list_tables)
            .slow()
            .documented(annotation!(list_tables)),
        Route::get("/pd/api/v2/why/table", Read, Leader, why_table).documented(annotation!(why_table)),
    ]
}

/// A table as a request names it.
enum Asked {
    Id(Table),
    Found(TableInfo),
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
    let (name, [first, last]) = match asked(&tables, query.as_deref()).await? {
        Asked::Id(table) => (None, [table; 2]),
        Asked::Found(info) => (info.name.clone(), info.ends()),
    };
    let names = tables.of_keys([first.start_key()]).await;
    Ok(response::json(&TableRange {
        name: name.unwrap_or_else(|| names.text(|style| style.table(first))),
        start_hex: hex::encode_upper(first.start_key()),
        end_hex: hex::encode_upper(last.end_key()),
        indexes: names.info(first).indexes.clone(),
    }))
}

/// The largest and the busiest tables, with the sums over their Regions.
#[utoipa::path(
    get,
    path = "/pd/api/v2/tables",
    tag = "map",
    responses(
        (status = 200, description = "The tables", body = TableList),
        (status = 400, description = "A parameter is not known", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn list_tables(
    session: Session,
    State(tables): State<TableNames>,
    RawQuery(query): RawQuery,
) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let list = admitted_pass(&session, LIST_TIMEOUT, async |cluster, passes| {
        let planned = cluster.plan(|planner, now| (planner.reader(), now)).await;
        let (reader, now) = planned.map_err(|_| ErrorResponse::NotLeader)?;
        tables.list(&passes, session.term, reader, now).await.ok_or_else(ErrorResponse::pass_failed)
    });
    Ok(response::json(&list.await?))
}

/// The size and load of a table and its indexes, its spread over the stores, and its placement rules.
#[utoipa::path(
    get,
    path = "/pd/api/v2/why/table",
    tag = "why",
    params(
        ("name" = String, Query, description = "`shop.orders`, `orders` if only one database has it, or the ID of the table or one of its partitions"),
        ("keyspace" = Option<u32>, Query, maximum = 16_777_215, description = "The ID of the keyspace, if TiDB uses one"),
    ),
    responses(
        (status = 200, description = "The table with all its partitions", body = WhyTable),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 404, description = "No such table, or no TiDB that could know it", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn why_table(
    session: Session,
    State(monitor): State<Arc<HealthMonitor>>,
    State(tables): State<TableNames>,
    RawQuery(query): RawQuery,
) -> V2Result {
    let info = match asked(&tables, query.as_deref()).await? {
        Asked::Id(table) => tables.of_keys([table.start_key()]).await.info(table),
        Asked::Found(info) => Arc::new(info),
    };
    let why = admitted_pass(&session, QUERY_TIMEOUT, async |cluster, passes| {
        let planned = cluster.plan(|planner, now| (planner.reader(), now)).await;
        let (reader, now) = planned.map_err(|_| ErrorResponse::NotLeader)?;
        let rules = monitor.surveyed_rules(&session).await.ok_or_else(ErrorResponse::not_surveyed)?;
        let read = passes.run(move |pass| {
            let facts = TableFacts::read(info, &reader, &rules.written, now, || pass.should_continue());
            (rules.within(&facts.rules, &facts.ranges, RULES_MAX, pass), facts)
        });
        let (rules, facts) = read.await.ok_or_else(ErrorResponse::pass_failed)?;
        let (rules, names) = (rules.list(&tables).await, tables.of_keys(facts.keys_to_name()).await);
        Ok(facts.explain(&names, rules, now_ms()))
    });
    Ok(response::json(&why.await?))
}

async fn asked(tables: &TableNames, query: Option<&str>) -> Result<Asked, ErrorResponse> {
    let given = Parameters::parse(query, &["name", "keyspace"])?;
    let keyspace = given.integer("keyspace", 0, KEYSPACE_MAX)?.map(|id| id as u32);
    let name = given.get("name").unwrap_or_default().trim();
    let number = name.trim_start_matches("table ").trim_start_matches("t_").parse::<i64>();
    match number.ok().filter(|id| *id >= 0) {
        Some(id) => Ok(Asked::Id(Table { keyspace, id })),
        None => by_name(tables, keyspace, name).await.map(Asked::Found),
    }
}

async fn by_name(tables: &TableNames, keyspace: Option<u32>, name: &str) -> Result<TableInfo, ErrorResponse> {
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
        let names: Vec<&str> =
            found.iter().take(CANDIDATES_MAX).filter_map(|it| it.name.as_deref()).collect();
        let text = format!(
            "{} databases have a table {table:?}, so name one, such as {}",
            found.len(),
            names.join(" or ")
        );
        return Err(ErrorResponse::parameter("name", text));
    }
    found.pop().ok_or_else(|| ErrorResponse::missing("name", format!("TiDB has no table {name:?}")))
}
