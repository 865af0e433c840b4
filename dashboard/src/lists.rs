//! Lists of stores and operators. They are filtered and split into pages, and come from the newest snapshot.

use api::{ApiError, Liveness, OperatorList, OperatorRow, OperatorState, StoreList, StoreRow, StoreState};
use axum::body::Body;
use http::{HeaderMap, Response, StatusCode};
use serde::Serialize;

use crate::query::{BadParameter, Query};
use crate::response;
use crate::snapshot::{Cluster, Snapshot};

/// Default number of rows per page.
const LIMIT_DEFAULT: usize = 100;
/// The maximum number of rows per page.
pub const LIMIT_MAX: usize = 1_000;

/// The sort key of a row: group, position, ID. A page continues after such a key.
pub(crate) type RowPosition = (u64, u64, u64);

pub fn stores(snapshot: &Snapshot, query: Option<&str>, headers: &HeaderMap) -> Response<Body> {
    let respond = || {
        let query = Query::read(query, &["limit", "cursor", "state", "liveness"])?;
        let state = query.word("state", StoreState::ALL, StoreState::word)?;
        let liveness = query.word("liveness", Liveness::ALL, Liveness::word)?;
        let page = Page::read(&query)?;
        Ok(with_cluster(snapshot, headers, |cluster| {
            let fits = |row: &&StoreRow| {
                state.is_none_or(|state| row.state == state)
                    && liveness.is_none_or(|liveness| row.liveness == liveness)
            };
            let (total, rows, next) = page.cut(cluster.stores.iter().filter(fits), |row| (0, 0, row.id));
            StoreList { as_of_ms: cluster.as_of_ms, from: cluster.from.clone(), total, rows, next }
        }))
    };
    respond().unwrap_or_else(|bad: BadParameter| bad.response())
}

pub fn operators(snapshot: &Snapshot, query: Option<&str>, headers: &HeaderMap) -> Response<Body> {
    let respond = || {
        let query = Query::read(query, &["limit", "cursor", "state", "kind", "store", "region"])?;
        let state = query.word("state", OperatorState::ALL, OperatorState::word)?;
        let kind = query.word("kind", &KINDS, |kind| kind)?;
        let (store, region) = (query.number::<u64>("store")?, query.number::<u64>("region")?);
        let page = Page::read(&query)?;
        Ok(with_cluster(snapshot, headers, |cluster| {
            let fits = |row: &&OperatorRow| {
                state.is_none_or(|state| row.state == state)
                    && kind.is_none_or(|kind| row.kind == kind)
                    && store.is_none_or(|store| row.stores.contains(&store))
                    && region.is_none_or(|region| row.region == region)
            };
            let mut rows: Vec<_> = cluster.operators.iter().filter(fits).collect();
            rows.sort_by_key(|row| place(row));
            let (total, rows, next) = page.cut(rows.into_iter(), place);
            let (from, rates) = (cluster.from.clone(), cluster.operator_rates.clone());
            OperatorList { as_of_ms: cluster.as_of_ms, from, total, rows, rates, next }
        }))
    };
    respond().unwrap_or_else(|bad: BadParameter| bad.response())
}

/// The kinds of operators.
const KINDS: [&str; 9] =
    ["admin", "replica", "region", "leader", "merge", "hot-region", "affinity", "witness", "split"];

/// Running operators come first, then waiting ones, then finished ones with the newest first.
fn place(row: &OperatorRow) -> RowPosition {
    match row.state {
        OperatorState::Running => (0, 0, row.id),
        OperatorState::Waiting => (1, 0, row.id),
        OperatorState::Finished
        | OperatorState::Failed
        | OperatorState::Cancelled
        | OperatorState::Timeout
        | OperatorState::Replaced => (2, u64::MAX - row.finished_ms.unwrap_or(0), row.id),
    }
}

/// Creates the response, or an error if this member has never received data from a leader.
fn with_cluster<T: Serialize>(
    snapshot: &Snapshot,
    headers: &HeaderMap,
    list: impl FnOnce(&Cluster) -> T,
) -> Response<Body> {
    let Some(cluster) = &snapshot.cluster else {
        let text = "this member has not received data from a leader yet";
        let error = ApiError::new("NO_VIEW", text).retry_after_ms(1_000);
        return response::error(StatusCode::SERVICE_UNAVAILABLE, &error);
    };
    response::packed_json(&list(cluster), headers)
}

/// The requested part of a list.
struct Page {
    limit: usize,
    after: Option<RowPosition>,
}

impl Page {
    fn read(query: &Query) -> Result<Self, BadParameter> {
        let limit = query.number("limit")?.unwrap_or(LIMIT_DEFAULT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            let text = format!("limit is {limit}, it must be 1 to {LIMIT_MAX}");
            return Err(BadParameter::new("limit", text));
        }
        let after = query.text("cursor").map(|text| {
            let wrong =
                || BadParameter::new("cursor", "cursor must be the value of next from an earlier page");
            decode(text).ok_or_else(wrong)
        });
        Ok(Self { limit, after: after.transpose()? })
    }

    /// Returns the total number of rows, those of this page, and the cursor of the next page.
    fn cut<'a, R: Clone + 'a>(
        &self,
        rows: impl Iterator<Item = &'a R>,
        place: impl Fn(&R) -> RowPosition,
    ) -> (usize, Vec<R>, Option<String>) {
        let (mut total, mut page, mut more) = (0, Vec::new(), false);
        for row in rows {
            total += 1;
            if self.after.is_some_and(|after| place(row) <= after) {
                continue;
            }
            more = page.len() == self.limit;
            if !more {
                page.push(row.clone());
            }
        }
        let next = page.last().filter(|_| more).map(|last| encode(place(last)));
        (total, page, next)
    }
}

pub(crate) fn encode((group, order, id): RowPosition) -> String {
    format!("{group:x}.{order:x}.{id:x}")
}

pub(crate) fn decode(text: &str) -> Option<RowPosition> {
    let mut parts = text.split('.').map(|part| u64::from_str_radix(part, 16).ok());
    let place = (parts.next()??, parts.next()??, parts.next()??);
    parts.next().is_none().then_some(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_each_other_and_end() {
        let rows: Vec<u64> = (1..=5).collect();
        let mut page = Page { limit: 2, after: None };
        let mut seen = Vec::new();
        loop {
            let (total, part, next) = page.cut(rows.iter(), |row| (0, 0, *row));
            assert_eq!(total, 5);
            seen.extend(part);
            let Some(next) = next else { break };
            page.after = Some(decode(&next).unwrap());
        }
        assert_eq!(seen, rows);
        let (_, part, next) = Page { limit: 5, after: None }.cut(rows.iter(), |row| (0, 0, *row));
        assert_eq!((part.len(), next), (5, None), "a full page that is the last one");
        assert_eq!(decode("1.2"), None);
        assert_eq!(decode("1.2.3.4"), None);
        assert_eq!(decode("x.2.3"), None);
    }
}
