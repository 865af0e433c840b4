//! The configuration of the clients' resource control. Clients read it as one record of its own.

use serde_json::{Map, Value};

use super::setting::Setting;
use super::{MemberConfig, catalog, document};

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

/// The settings, as `name = value`, in which a file's record differs from both the default and the stored
/// record.
pub fn ignored_controller_settings(of_file: &[u8], stored: &[u8]) -> Vec<String> {
    let default = serde_json::to_vec(&MemberConfig::default().controller).unwrap_or_default();
    let [of_file, stored, default] =
        [of_file, stored, &default].map(|record| serde_json::from_slice::<Value>(record).unwrap_or_default());
    let ignored = |setting: &Setting| {
        let pointer = format!("/{}", setting.name.strip_prefix(SECTION)?.replace('.', "/"));
        let value = of_file.pointer(&pointer)?;
        // tikv/pd writes 1.0 as 1.
        let is_same = |other: &Value| other == value || other.is_number() && other.as_f64() == value.as_f64();
        let is_known = [&stored, &default].iter().any(|record| record.pointer(&pointer).is_some_and(is_same));
        (!is_known).then(|| format!("{} = {value}", setting.name))
    };
    catalog::shown().filter_map(ignored).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_values_that_the_file_sets_and_the_record_lacks_count_as_ignored() {
        let of_file =
            br#"{"ltb-max-wait-duration":"30s","request-unit":{"read-base-cost":2.0,"write-base-cost":3.0}}"#;
        let stored =
            br#"{"ltb-max-wait-duration":"9s","request-unit":{"read-base-cost":2,"write-base-cost":1}}"#;
        assert_eq!(
            ignored_controller_settings(of_file, stored),
            ["controller.request-unit.write-base-cost = 3.0"]
        );
    }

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
