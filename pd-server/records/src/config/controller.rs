//! The configuration of the clients' resource control. Clients read it as one record of its own.

use serde_json::{Map, Value};

use super::setting::Setting;
use super::{catalog, document};

/// The section that defines the settings.
const SECTION: &str = "controller.";

/// Finds the setting of the controller that a request for the whole configuration names, and returns its name
/// within the section. As in tikv/pd, the section may be omitted, and nested settings are not found.
pub fn controller_setting(name: &str) -> Option<&'static str> {
    let setting = catalog::named(name).or_else(|| catalog::named(&format!("{SECTION}{name}")))?;
    setting.name.strip_prefix(SECTION).filter(|setting| !setting.contains('.'))
}

/// Changes settings in the record, all or none. A setting may have its full name, nested or with dots, or
/// only its last part.
pub fn change_controller(
    record: &mut Map<String, Value>,
    changes: &Map<String, Value>,
) -> Result<(), String> {
    let mut changed = record.clone();
    for (name, value) in changes {
        if let Value::Object(inner) = value {
            let inner = inner.iter().map(|(last, value)| (format!("{name}.{last}"), value.clone())).collect();
            change_controller(&mut changed, &inner)?;
            continue;
        }
        let is_asked = |setting: &&Setting| {
            setting.name.strip_prefix(SECTION).is_some_and(|full| {
                full.eq_ignore_ascii_case(name) || setting.short().eq_ignore_ascii_case(name)
            })
        };
        let setting =
            catalog::shown().find(is_asked).ok_or_else(|| format!("config item {name} not found"))?;
        if value.is_null() {
            // As in tikv/pd, null changes nothing.
            continue;
        }
        let value = setting.accept(value).map_err(|error| error.to_string())?;
        document::put(&mut changed, setting.name.trim_start_matches(SECTION), value);
    }
    *record = changed;
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn change(changes: Value) -> Result<Value, String> {
        let record = json!({"ltb-max-wait-duration": "30s", "request-unit": {"read-base-cost": 0.125}});
        let Value::Object(mut record) = record else { unreachable!() };
        change_controller(&mut record, changes.as_object().unwrap())?;
        Ok(Value::Object(record))
    }

    #[test]
    fn settings_are_found_by_any_of_their_names_and_checked() {
        for name in ["read-base-cost", "request-unit.read-base-cost"] {
            assert_eq!(change(json!({name: 2})).unwrap()["request-unit"]["read-base-cost"], 2.0);
        }
        let nested = change(json!({"request-unit": {"read-base-cost": 3}})).unwrap();
        assert_eq!(nested["request-unit"]["read-base-cost"], 3.0);
        assert_eq!(change(json!({"ltb-max-wait-duration": "1m"})).unwrap()["ltb-max-wait-duration"], "1m0s");
        assert_eq!(change(json!({"nope": 1})).unwrap_err(), "config item nope not found");
        assert!(
            change(json!({"ltb-max-wait-duration": "soon"})).unwrap_err().contains("ltb-max-wait-duration")
        );
    }
}
