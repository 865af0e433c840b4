//! The key space in a fixed number of columns, no matter how many Regions there are.

use std::sync::Arc;

use api::{ApiError, Heat, HeatLane, KeyMap, Trouble};
use axum::extract::{RawQuery, State};
use dashboard::response;
use http::HeaderMap;
use pd_diagnosis::health::{HealthMonitor, KeyMapResponse};
use pd_diagnosis::tables::{Names, TableNames};
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::{By, CellTrouble, MapRequest};

use super::admission::{QUERY_TIMEOUT, admitted_pass};
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

/// Default number of columns, for a wide screen.
const CELLS: usize = 1_500;
/// The maximum number of columns. With keys of usual length, a response stays below 1 MB.
const CELLS_MAX: usize = 4_096;
/// The maximum number of bytes of keys in a response. In hex they are twice as long. With very long keys
/// there are fewer columns, so that the response stays well below the limit for responses.
const KEY_BYTES_MAX: usize = 1 << 20;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/map", Read, Leader, map).documented(annotation!(map))]
}

/// The key space, or a part of it, in columns with leader, heat, rule, trouble and operators.
#[utoipa::path(
    get,
    path = "/pd/api/v2/map",
    tag = "map",
    params(
        ("start" = Option<String>, Query, description = "First key in hex; the start of the key space by default"),
        ("end" = Option<String>, Query, description = "End key in hex, exclusive; the end of the key space by default"),
        ("cells" = Option<usize>, Query, minimum = 1, maximum = 4096, description = "Maximum number of columns, 1,500 by default"),
        ("by" = Option<String>, Query, description = "What is divided evenly among the columns: `regions`, `bytes` or `keys`"),
    ),
    responses(
        (status = 200, description = "The columns", body = KeyMap),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn map(
    session: Session,
    State(monitor): State<Arc<HealthMonitor>>,
    State(tables): State<TableNames>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> V2Result {
    let request = request(query.as_deref())?;
    let made = admitted_pass(&session, QUERY_TIMEOUT, async |_, passes| {
        let made = monitor.key_map(&session, &passes, request.clone()).await;
        let mapped = made.ok_or(ErrorResponse::NotLeader)?;
        let keys = mapped.map.cells.iter().map(|cell| cell.start.len());
        match fewer(keys.len(), keys.sum()) {
            None => Ok(mapped),
            Some(cells) => {
                let made = monitor.key_map(&session, &passes, MapRequest { cells, ..request }).await;
                made.ok_or(ErrorResponse::NotLeader)
            }
        }
    });
    let made = made.await?;
    let names =
        tables.of_keys(made.map.cells.iter().map(|cell| cell.start.clone()).collect::<Vec<_>>()).await;
    Ok(response::packed_json(&shape(&made, &names), &headers))
}

/// The new number of columns if the keys of `cells` columns are too long. It is half of what their mean
/// length allows, because the remaining keys may be the longer ones.
fn fewer(cells: usize, key_bytes: usize) -> Option<usize> {
    (key_bytes > KEY_BYTES_MAX).then(|| (cells * (KEY_BYTES_MAX / 2) / key_bytes).max(1))
}

fn request(query: Option<&str>) -> Result<MapRequest, ErrorResponse> {
    let given = Parameters::parse(query, &["start", "end", "cells", "by"])?;
    let (start, end) = given.key_range()?;
    const MEASURES: [(&str, By); 3] = [("regions", By::Regions), ("bytes", By::Bytes), ("keys", By::Keys)];
    let by = given.get("by").unwrap_or("regions");
    let Some(by) = input::choose(by, &MEASURES) else {
        return Err(ErrorResponse::parameter(
            "by",
            format!("by is {by:?}, it must be regions, bytes or keys"),
        ));
    };
    let cells = given.integer("cells", 1, CELLS_MAX)?.unwrap_or(CELLS);
    Ok(MapRequest { start, end, cells, by })
}

fn shape(mapped: &KeyMapResponse, names: &Names) -> KeyMap {
    let cells = &mapped.map.cells;
    let mut keys: Vec<String> = cells.iter().map(|cell| hex::encode_upper(&cell.start)).collect();
    keys.push(hex::encode_upper(&mapped.map.end));
    let numbered = || (0_u64..).zip(cells);
    KeyMap {
        as_of_ms: mapped.as_of_ms,
        heard_permille: mapped.heard_permille,
        keys,
        key_texts: names.text(|style| {
            cells.iter().map(|cell| style.key(&cell.start)).chain([style.end_key(&mapped.map.end)]).collect()
        }),
        regions: cells.iter().map(|cell| cell.regions).collect(),
        bytes: cells.iter().map(|cell| cell.bytes).collect(),
        leader: cells
            .iter()
            .map(|cell| if cell.leader_permille == 1_000 { cell.leader.0 } else { 0 })
            .collect(),
        leader_permille: cells.iter().map(|cell| cell.leader_permille).collect(),
        heat: Heat {
            write: HeatLane::of("bytes/s", cells.iter().map(|cell| cell.written)),
            read: HeatLane::of("bytes/s", cells.iter().map(|cell| cell.read)),
        },
        rule: mapped.map.rule.clone(),
        rules: mapped.map.rules.clone(),
        trouble: numbered().filter_map(|(n, cell)| Some((n, trouble(cell.trouble.as_ref()?)))).collect(),
        ops: numbered().filter(|(_, cell)| cell.operators > 0).map(|(n, cell)| (n, cell.operators)).collect(),
    }
}

fn trouble(trouble: &CellTrouble) -> Trouble {
    Trouble {
        unavailable: trouble.unavailable,
        missing: trouble.missing,
        down: trouble.down,
        pending: trouble.pending,
        offline: trouble.offline,
        unplaced: trouble.unplaced,
        holes: trouble.holes,
        regions: trouble.regions,
        example: trouble.example.map(|region| region.0),
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    #[test]
    fn long_keys_make_fewer_columns() {
        assert_eq!(fewer(4_096, 4_096 * 200), None);
        let cells = fewer(1_500, 1_500 * 8_192).unwrap();
        assert_eq!(cells, 64);
        assert!(cells * 2 * 8_192 <= 2 * KEY_BYTES_MAX);
        assert_eq!(fewer(1, 2 * KEY_BYTES_MAX), Some(1));
    }

    #[test]
    fn wrong_parameters_are_rejected() {
        for query in [
            "start=0g",
            "start=02&end=01",
            "cells=0",
            "cells=4097",
            "by=size",
            "nonsense=1",
            "by=keys&by=keys",
        ] {
            assert_eq!(request(Some(query)).unwrap_err().into_response().status(), 400, "{query}");
        }
        let made = request(Some("start=0A&end=0b&cells=7&by=bytes")).unwrap();
        assert_eq!((made.start.as_ref(), made.end.as_ref(), made.cells), (&[10][..], &[11][..], 7));
    }
}
