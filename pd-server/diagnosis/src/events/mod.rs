//! The replicated list of events. Each record holds the events of one moment as JSON, and its key holds that
//! time.

mod checks;
mod pauses;
mod recorder;
mod records;

use std::collections::VecDeque;
use std::ops::ControlFlow;

use api::Event;
use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Kv, KvError};

pub use self::recorder::record;

const KEPT_MS: u64 = 30 * 86_400_000;

fn key(keys: &Keys, at_ms: u64) -> Bytes {
    keys.health(&format!("events/{at_ms:020}"))
}

#[derive(Clone, Debug)]
pub struct EventQuery {
    pub since_ms: u64,
    /// Events at this time are left out.
    pub until_ms: u64,
    /// Only the events of these stores, unless it is empty.
    pub stores: Vec<u64>,
    pub with_operators: bool,
    pub limit: usize,
}

/// The newest matching events that this member has, oldest first, and whether there are more. Sums of
/// operators are left out first.
pub async fn list(kv: &Kv, keys: &Keys, query: EventQuery) -> Result<(Vec<Event>, bool), KvError> {
    let range = KeyRange::between(key(keys, query.since_ms), key(keys, query.until_ms.max(query.since_ms)));
    let matches = move |event: &Event| {
        (query.with_operators || event.kind != api::EventKind::Operators)
            && (query.stores.is_empty() || event.stores.iter().any(|store| query.stores.contains(store)))
    };
    kv.off_thread(move |kv| {
        let (mut others, mut operators, mut found) = (VecDeque::new(), VecDeque::new(), 0);
        kv.visit(&range, kv.revision(), |record| {
            for event in
                serde_json::from_slice::<Vec<Event>>(&record.value).into_iter().flatten().filter(&matches)
            {
                found += 1;
                if event.kind == api::EventKind::Operators {
                    operators.push_back(event);
                } else {
                    others.push_back(event);
                }
                if found > query.limit {
                    operators.pop_front().or_else(|| others.pop_front());
                }
            }
            ControlFlow::Continue(())
        })?;
        let mut events: Vec<Event> = others.into_iter().chain(operators).collect();
        events.sort_by_key(|event| event.at_ms);
        Ok((events, found > query.limit))
    })
    .await
}
