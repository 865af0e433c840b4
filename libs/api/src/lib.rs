//! The types of our own HTTP API, under `/pd/api/v2`, with one module per resource. The server, the web page,
//! `pd-ctl` and the OpenAPI document use them. Those that the server's lower crates need too are defined in
//! [`formats`], and exported here.
//!
//! Times are in milliseconds since 1970 (`_ms`). Unknown values are `null`, never 0. IDs of members and of
//! the cluster are strings, because they are random 64-bit numbers, and numbers in a browser are exact only
//! up to 53 bits.
//!
//! Members and `pd-ctl` of different versions read each other's responses. So a new field is an `Option` or
//! has `#[serde(default)]`, and a reader accepts codes and severities that it does not know. It leaves out a
//! [`Subject`] of an unknown kind.

mod balance;
mod code;
mod error;
mod event;
mod forecast;
mod health;
mod heat;
mod loss;
mod map;
mod member;
mod mute;
mod operator;
mod rule;
mod shadow;
mod stats;
mod store;
mod table;
mod view;
mod why;

pub use balance::{BalanceAccount, BalanceCost, BalanceEffect, BalancePeriod};
pub use code::Code;
pub use error::ApiError;
pub use event::{Event, EventKind, EventList};
pub use forecast::{Forecast, ForecastCause, ForecastLoad, ForecastRegion, ForecastStore};
pub use formats::*;
pub use health::{Check, CheckCause, Health, ReportProgress, Severity, Subject, Work};
pub use heat::{HeatMap, HotRegion};
pub use loss::StoreLoss;
pub use map::{Heat, HeatLane, KeyMap, Trouble};
pub use member::{MemberList, MemberRole, MemberRow, SafePoint, TidbServer, TimestampState};
pub use mute::{Mute, MuteList, MuteRequest};
pub use operator::{OperatorGain, OperatorList, OperatorRate, OperatorRow, OperatorState};
pub use rule::{RuleList, RuleRow};
pub use shadow::{SHADOW_HEADER, ShadowReport};
pub use stats::{Figure, Stats};
pub use store::{LimitRow, Liveness, NodeState, StoreList, StoreRow, StoreState};
pub use table::{TableList, TablePart, TableRange, TableRow, TableStore, TableTotals, WhyTable};
pub use view::View;
pub use why::{Reason, Why, WhyLimit, WhyLoad, WhyOperator, WhyPeer, WhyRegion, WhyStore};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Reads a value. `None` if this version cannot read it, such as a [`Subject`] of an unknown kind.
fn if_known<'de, D: Deserializer<'de>, T: DeserializeOwned>(response: D) -> Result<Option<T>, D::Error> {
    let value = Option::<Value>::deserialize(response)?;
    Ok(value.and_then(|value| serde_json::from_value(value).ok()))
}

/// Reads a list, without the elements that this version cannot read.
fn known<'de, D: Deserializer<'de>, T: DeserializeOwned>(response: D) -> Result<Vec<T>, D::Error> {
    let values = Vec::<Value>::deserialize(response)?;
    Ok(values.into_iter().filter_map(|value| serde_json::from_value(value).ok()).collect())
}

/// Gives an enum the words that it has in JSON.
macro_rules! words {
    ($name:ident: $($variant:ident $word:literal),*) => {
        impl $name {
            /// All values, in their order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The word in responses, metric labels and texts.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self { $(Self::$variant => $word),* }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.word())
            }
        }
    };
}
use words;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_those_of_the_responses() {
        fn check<T: serde::Serialize + Copy>(all: &[T], word: impl Fn(T) -> &'static str) {
            for value in all {
                assert_eq!(serde_json::to_value(value).unwrap(), word(*value));
            }
        }
        check(Severity::ALL, Severity::word);
        check(EventKind::ALL, EventKind::word);
        check(StoreState::ALL, StoreState::word);
        check(NodeState::ALL, NodeState::word);
        check(Liveness::ALL, Liveness::word);
        check(MemberRole::ALL, MemberRole::word);
        check(OperatorState::ALL, OperatorState::word);
    }

    #[test]
    fn responses_of_a_newer_version_are_read() {
        let check = r#"{"code": "NEW_CODE", "severity": "new", "count": 1, "summary": "s", "more": 0, "next": [],
            "subjects": [{"new": 5}, {"store": 4}], "cause": {"code": "STORE_DOWN", "subject": {"new": "x"}}, "new": {}}"#;
        let check: Check = serde_json::from_str(check).unwrap();
        assert_eq!((check.code.word(), check.severity), ("NEW_CODE", Severity::Degraded));
        assert_eq!(check.subjects, [Subject::Store(4)]);
        assert_eq!(check.cause, Some(CheckCause { code: Code::StoreDown, subject: None }));
        let mutes =
            r#"{"mutes": [{"code": "A", "subject": {"new": 5}, "until_ms": 1, "since_ms": 0, "by": "me"}]}"#;
        let mutes: MuteList = serde_json::from_str(mutes).unwrap();
        assert_eq!(mutes, MuteList::default(), "it does not become a mute of the whole code");
    }
}
