//! `released.json` has responses of the first release, with every field of its types: once with values, and
//! once without. `pd-ctl` must read the responses of such a server, and such a `pd-ctl` must find its fields
//! in ours.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test ends where something is not as it set it up")]

use api::{
    ApiError, Code, ConfigView, Health, KeyMap, MemberList, MuteList, OperatorList, Stats, StoreList,
    StoreLoss, View, Why,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Reads the responses of a type, and checks that they have the same fields when they are written again.
fn check<T: DeserializeOwned + Serialize>(responses: &Value, name: &str) {
    let responses = responses[name].as_array().unwrap();
    assert_eq!(responses.len(), 2, "{name}");
    for response in responses {
        let read: T =
            serde_json::from_value(response.clone()).unwrap_or_else(|error| panic!("{name}: {error}"));
        keeps(response, &serde_json::to_value(read).unwrap(), name);
    }
}

fn keeps(released: &Value, now: &Value, path: &str) {
    match (released, now) {
        (Value::Object(released), Value::Object(now)) => {
            for (field, value) in released {
                let path = format!("{path}.{field}");
                keeps(value, now.get(field).unwrap_or_else(|| panic!("{path} is missing")), &path);
            }
        }
        (Value::Array(released), Value::Array(now)) => {
            assert_eq!(released.len(), now.len(), "{path}");
            released.iter().zip(now).for_each(|(released, now)| keeps(released, now, path));
        }
        _ => assert_eq!(released, now, "{path}"),
    }
}

#[test]
fn responses_of_the_first_release_are_read_and_their_fields_stay() {
    let responses: Value = serde_json::from_str(include_str!("released.json")).unwrap();
    check::<Health>(&responses, "Health");
    check::<KeyMap>(&responses, "KeyMap");
    check::<StoreLoss>(&responses, "StoreLoss");
    check::<Why>(&responses, "Why");
    check::<MuteList>(&responses, "MuteList");
    check::<MemberList>(&responses, "MemberList");
    check::<StoreList>(&responses, "StoreList");
    check::<OperatorList>(&responses, "OperatorList");
    check::<Stats>(&responses, "Stats");
    check::<View>(&responses, "View");
    check::<ApiError>(&responses, "ApiError");
    check::<ConfigView>(&responses, "ConfigView");
    for code in responses["codes"].as_array().unwrap() {
        let known = Code::ALL.iter().any(|known| known.word() == code);
        assert!(known, "{code}");
    }
}
