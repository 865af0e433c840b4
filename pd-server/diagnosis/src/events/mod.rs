//! The replicated list of events. Each record holds the events of one moment as JSON, and its key holds that
//! time.

mod checks;
mod dr_state;
mod pauses;
mod recorder;
mod records;
mod recovery;
mod rules;

use std::collections::VecDeque;
use std::ops::ControlFlow;

use api::{Event, EventKind};
use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Kv, KvError};
use pd_limits::{Pass, Passes};

pub use self::recorder::record;

const KEPT_MS: u64 = 30 * 86_400_000;
/// Stores that fail or return together are noticed within this time of each other.
const WAVE_MS: u64 = 90_000;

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
pub async fn list(
    kv: &Kv,
    keys: &Keys,
    passes: Passes,
    query: EventQuery,
) -> Result<(Vec<Event>, bool), KvError> {
    let range = KeyRange::between(key(keys, query.since_ms), key(keys, query.until_ms.max(query.since_ms)));
    let matches = move |event: &Event| {
        (query.with_operators || event.kind != EventKind::Operators)
            && (query.stores.is_empty() || event.stores.iter().any(|store| query.stores.contains(store)))
    };
    let kv = kv.clone();
    let read = move |pass: &mut Pass| {
        let (mut others, mut operators, mut has_more) = (VecDeque::new(), VecDeque::new(), false);
        kv.visit(&range, kv.revision(), |record| {
            for event in
                serde_json::from_slice::<Vec<Event>>(&record.value).into_iter().flatten().filter(&matches)
            {
                if event.kind == EventKind::Operators {
                    operators.push_back(event);
                } else {
                    push_joined(&mut others, event);
                }
                if others.len() + operators.len() > query.limit {
                    has_more = true;
                    operators.pop_front().or_else(|| others.pop_front());
                }
            }
            if pass.is_wanted() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let mut events: Vec<Event> = others.into_iter().chain(operators).collect();
        events.sort_by_key(|event| event.at_ms);
        Ok((events, has_more))
    };
    passes
        .run(read)
        .await
        .unwrap_or_else(|| Err(KvError::Storage("the read of events ended early".to_owned())))
}

/// Appends an event in place of the earlier waves of the same start or end of an outage. The waves are
/// recorded as they happen, because the first one must not wait for the others.
fn push_joined(events: &mut VecDeque<Event>, mut event: Event) {
    let recent = events.iter().rev().take_while(|earlier| earlier.at_ms + WAVE_MS >= event.at_ms);
    let candidates = if event.code.is_some() && !event.partial { recent.count() } else { 0 };
    for index in (events.len() - candidates..events.len()).rev() {
        let earlier = &events[index];
        if earlier.code != event.code || earlier.stores.is_empty() {
            continue;
        }
        let is_covered = earlier.stores.iter().all(|store| event.stores.contains(store));
        let is_wave = match (earlier.kind, event.kind) {
            (EventKind::Began, EventKind::Began) => is_covered,
            (EventKind::Ended, EventKind::Ended) => {
                earlier.partial && (&earlier.headline, earlier.since_ms) == (&event.headline, event.since_ms)
            }
            // Whatever came before belongs to another outage.
            _ => break,
        };
        if is_wave && let Some(wave) = events.remove(index) {
            event.stores.extend(wave.stores);
            event.stores.sort_unstable();
            event.stores.dedup();
        }
    }
    events.push_back(event);
}
