//! Limits the events about changes of rules. TiDB changes rules with its tables, so steady DDL would push all
//! other events out of the list.

use api::{Event, EventKind};
use input::number_text::count;
use pd_limits::cut;
use serde::{Deserialize, Serialize};

/// All changes of one round share an event, which names this many.
const NAMED_MAX: usize = 3;
/// At most this many events name rules in one period. A last one counts the remaining changes.
const EVENTS_MAX: u64 = 10;
const PERIOD_MS: u64 = 10 * 60_000;

/// The present period, which begins with a change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RuleEvents {
    since_ms: u64,
    events: u64,
    /// Changes that no event covers yet.
    omitted: u64,
}

impl RuleEvents {
    /// The events of one round, in which these changes were found.
    pub fn of_round(&mut self, mut changes: Vec<String>, now_ms: u64) -> Vec<Event> {
        let event = |text: &str| Event { kind: EventKind::Config, text: cut(text), ..Event::default() };
        let further = |changes: u64| count(changes, "further change") + " of rules";
        let mut events = Vec::new();
        if now_ms.abs_diff(self.since_ms) >= PERIOD_MS {
            let RuleEvents { since_ms, omitted, .. } = std::mem::take(self);
            events.extend(
                (omitted > 0).then(|| Event { since_ms: Some(since_ms), ..event(&further(omitted)) }),
            );
        }

        if self.events >= EVENTS_MAX {
            self.omitted += changes.len() as u64;
        } else if !changes.is_empty() {
            if self.events == 0 {
                self.since_ms = now_ms;
            }
            self.events += 1;
            let others = changes.drain(NAMED_MAX.min(changes.len())..).count() as u64;
            changes.extend((others > 0).then(|| further(others)));
            events.push(event(&changes.join("; ")));
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_ddl_makes_few_events_that_count_every_change() {
        let mut state = RuleEvents::default();
        let mut round = |second: u64, changes: usize| -> Vec<String> {
            let events = state.of_round(vec!["r was set".to_owned(); changes], PERIOD_MS + second * 1_000);
            events.into_iter().map(|event| event.text).collect()
        };
        let texts: Vec<String> = (0..600).flat_map(|second| round(second, 5)).collect();
        assert_eq!(texts, ["r was set; r was set; r was set; 2 further changes of rules"; 10]);
        assert_eq!(round(600, 0), ["2,950 further changes of rules"]);
        assert_eq!(round(601, 1), ["r was set"]);
        assert!(round(2_000, 0).is_empty());
    }
}
