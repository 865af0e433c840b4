//! The events that a watch must return.

use anyhow::{Result, ensure};
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::mvccpb::{Event, event::EventType};

use super::execution::is_within;

/// A watch that was opened, with etcd's revisions.
#[derive(Clone, Debug)]
pub struct Watched {
    pub id: i64,
    pub asked: WatchCreateRequest,
    /// The first revision whose events it returns.
    pub start: i64,
}

impl Watched {
    /// The events that this watch must return, out of all events of the state.
    fn expected(&self, all: &[Event]) -> Vec<Event> {
        let is_filtered = |event: &Event| {
            self.asked.filters().any(|filter| match filter {
                FilterType::Noput => event.r#type() == EventType::Put,
                FilterType::Nodelete => event.r#type() == EventType::Delete,
            })
        };
        let is_watched = |event: &&Event| {
            let kv = event.kv.clone().unwrap_or_default();
            let is_asked_for = is_within(&self.asked.key, &self.asked.range_end, &kv.key);
            kv.mod_revision >= self.start && is_asked_for && !is_filtered(event)
        };
        let shown = |event: &Event| Event {
            prev_kv: event.prev_kv.clone().filter(|_| self.asked.prev_kv),
            ..event.clone()
        };
        all.iter().filter(is_watched).map(shown).collect()
    }

    /// Compares the events that the watch has returned with those that it must return, out of all events of
    /// the state.
    pub fn check(&self, all: &[Event], returned: &[Event]) -> Result<()> {
        let expected = self.expected(all);
        let differs = expected.iter().zip(returned).find(|(expected, event)| expected != event);
        ensure!(
            differs.is_none() && expected.len() == returned.len(),
            "{self:?}: {} events instead of {}, the first other one {differs:?}",
            returned.len(),
            expected.len()
        );
        Ok(())
    }
}
