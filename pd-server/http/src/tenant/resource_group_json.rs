//! A resource group as JSON, in the form of tikv/pd. Numbers that are 0 are left out.
//!
//! A request may also use the JSON mapping of protobuf, which has camel case, names for enums and strings for
//! integers.

use std::str::FromStr;

use pd_records::resource_control::GroupView;
use proto::resource_manager as wire;
use proto::resource_manager::keyspace_id_value::Keyspace;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::codec::json_body;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupJson {
    name: String,
    #[serde(deserialize_with = "group_mode")]
    mode: i32,
    #[serde(alias = "rUSettings", skip_serializing_if = "Option::is_none")]
    r_u_settings: Option<RequestUnits>,
    #[serde(deserialize_with = "integer")]
    priority: u32,
    #[serde(alias = "runawaySettings", skip_serializing_if = "Option::is_none")]
    runaway_settings: Option<Runaway>,
    #[serde(alias = "backgroundSettings", skip_serializing_if = "Option::is_none")]
    background_settings: Option<Background>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    ru_consumption: Option<Consumption>,
    #[serde(alias = "keyspaceId", deserialize_with = "keyspace_id", skip_serializing)]
    keyspace_id: Option<u32>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct RequestUnits {
    #[serde(alias = "rU", skip_serializing_if = "Option::is_none")]
    r_u: Option<Bucket>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Bucket {
    #[serde(skip_serializing_if = "Option::is_none")]
    settings: Option<Limits>,
    #[serde(skip_deserializing)]
    state: BucketState,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Limits {
    #[serde(alias = "fillRate", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    fill_rate: u64,
    #[serde(alias = "burstLimit", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    burst_limit: i64,
    #[serde(alias = "maxTokens", skip_serializing_if = "is_zero")]
    max_tokens: f64,
}

#[derive(Debug, Default, Serialize)]
struct BucketState {
    #[serde(skip_serializing_if = "is_zero")]
    tokens: f64,
    /// True once a client has asked for tokens.
    initialized: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Runaway {
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<RunawayRule>,
    #[serde(deserialize_with = "runaway_action", skip_serializing_if = "is_zero")]
    action: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    watch: Option<RunawayWatch>,
    #[serde(alias = "switchGroupName", skip_serializing_if = "String::is_empty")]
    switch_group_name: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct RunawayRule {
    #[serde(alias = "execElapsedTimeMs", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    exec_elapsed_time_ms: u64,
    #[serde(alias = "processedKeys", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    processed_keys: i64,
    #[serde(alias = "requestUnit", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    request_unit: i64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct RunawayWatch {
    #[serde(alias = "lastingDurationMs", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    lasting_duration_ms: i64,
    #[serde(deserialize_with = "watch_type", skip_serializing_if = "is_zero")]
    r#type: i32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Background {
    #[serde(alias = "jobTypes", skip_serializing_if = "Vec::is_empty")]
    job_types: Vec<String>,
    #[serde(alias = "utilizationLimit", deserialize_with = "integer", skip_serializing_if = "is_zero")]
    utilization_limit: u64,
}

#[derive(Debug, Default, Serialize)]
struct Consumption {
    #[serde(skip_serializing_if = "is_zero")]
    r_r_u: f64,
    #[serde(skip_serializing_if = "is_zero")]
    w_r_u: f64,
    #[serde(skip_serializing_if = "is_zero")]
    read_bytes: f64,
    #[serde(skip_serializing_if = "is_zero")]
    write_bytes: f64,
    #[serde(skip_serializing_if = "is_zero")]
    total_cpu_time_ms: f64,
    #[serde(skip_serializing_if = "is_zero")]
    sql_layer_cpu_time_ms: f64,
    #[serde(skip_serializing_if = "is_zero")]
    kv_read_rpc_count: f64,
    #[serde(skip_serializing_if = "is_zero")]
    kv_write_rpc_count: f64,
}

impl GroupJson {
    pub fn of(group: GroupView, with_stats: bool) -> Self {
        let GroupView { settings, tokens, consumed, .. } = group;
        let state = BucketState { tokens: tokens.unwrap_or_default(), initialized: tokens.is_some() };
        let limits =
            settings.r_u_settings.and_then(|settings| settings.r_u).and_then(|bucket| bucket.settings);
        let settings_of_bucket = limits.map(|limits| Limits {
            fill_rate: limits.fill_rate,
            burst_limit: limits.burst_limit,
            max_tokens: limits.max_tokens,
        });
        let total = consumed.total();
        Self {
            name: settings.name,
            mode: settings.mode,
            r_u_settings: Some(RequestUnits { r_u: Some(Bucket { settings: settings_of_bucket, state }) }),
            priority: settings.priority,
            runaway_settings: settings.runaway_settings.map(Runaway::from),
            background_settings: settings.background_settings.map(|background| Background {
                job_types: background.job_types,
                utilization_limit: background.utilization_limit,
            }),
            ru_consumption: with_stats.then_some(Consumption {
                r_r_u: total.r_r_u,
                w_r_u: total.w_r_u,
                read_bytes: total.read_bytes,
                write_bytes: total.write_bytes,
                total_cpu_time_ms: total.total_cpu_time_ms,
                sql_layer_cpu_time_ms: total.sql_layer_cpu_time_ms,
                kv_read_rpc_count: total.kv_read_rpc_count,
                kv_write_rpc_count: total.kv_write_rpc_count,
            }),
            keyspace_id: None,
        }
    }
}

impl From<GroupJson> for wire::ResourceGroup {
    fn from(group: GroupJson) -> Self {
        let bucket = |bucket: Bucket| wire::TokenBucket {
            settings: bucket.settings.map(|limits| wire::TokenLimitSettings {
                fill_rate: limits.fill_rate,
                burst_limit: limits.burst_limit,
                max_tokens: limits.max_tokens,
            }),
            tokens: 0.0,
        };
        Self {
            name: group.name,
            mode: group.mode,
            r_u_settings: group
                .r_u_settings
                .map(|settings| wire::GroupRequestUnitSettings { r_u: settings.r_u.map(bucket) }),
            priority: group.priority,
            runaway_settings: group.runaway_settings.map(wire::RunawaySettings::from),
            background_settings: group.background_settings.map(|background| wire::BackgroundSettings {
                job_types: background.job_types,
                utilization_limit: background.utilization_limit,
            }),
            keyspace_id: group
                .keyspace_id
                .map(|id| wire::KeyspaceIdValue { keyspace: Some(Keyspace::Value(id)) }),
            ..Self::default()
        }
    }
}

impl From<wire::RunawaySettings> for Runaway {
    fn from(settings: wire::RunawaySettings) -> Self {
        Self {
            rule: settings.rule.map(|rule| RunawayRule {
                exec_elapsed_time_ms: rule.exec_elapsed_time_ms,
                processed_keys: rule.processed_keys,
                request_unit: rule.request_unit,
            }),
            action: settings.action,
            watch: settings.watch.map(|watch| RunawayWatch {
                lasting_duration_ms: watch.lasting_duration_ms,
                r#type: watch.r#type,
            }),
            switch_group_name: settings.switch_group_name,
        }
    }
}

impl From<Runaway> for wire::RunawaySettings {
    fn from(settings: Runaway) -> Self {
        Self {
            rule: settings.rule.map(|rule| wire::RunawayRule {
                exec_elapsed_time_ms: rule.exec_elapsed_time_ms,
                processed_keys: rule.processed_keys,
                request_unit: rule.request_unit,
            }),
            action: settings.action,
            watch: settings.watch.map(|watch| wire::RunawayWatch {
                lasting_duration_ms: watch.lasting_duration_ms,
                r#type: watch.r#type,
            }),
            switch_group_name: settings.switch_group_name,
        }
    }
}

/// Reads an integer that is written as a number or as a string.
fn integer<'de, D: Deserializer<'de>, T: FromStr>(reader: D) -> Result<T, D::Error> {
    let parsed = match Value::deserialize(reader)? {
        Value::String(text) => text.parse(),
        other => other.to_string().parse(),
    };
    parsed.map_err(|_| D::Error::custom("expected an integer within the range of this field"))
}

/// Reads an enum that is written as a number or as a name.
fn enum_number<'de, D: Deserializer<'de>, T: Into<i32>>(
    reader: D,
    of_name: fn(&str) -> Option<T>,
) -> Result<i32, D::Error> {
    let value = Value::deserialize(reader)?;
    let number = match value.as_str() {
        Some(name) => of_name(name).map(Into::into),
        None => value.as_i64().and_then(|number| i32::try_from(number).ok()),
    };
    number.ok_or_else(|| D::Error::custom("expected the number or the protobuf name of a value"))
}

fn group_mode<'de, D: Deserializer<'de>>(reader: D) -> Result<i32, D::Error> {
    enum_number(reader, wire::GroupMode::from_str_name)
}

fn runaway_action<'de, D: Deserializer<'de>>(reader: D) -> Result<i32, D::Error> {
    enum_number(reader, wire::RunawayAction::from_str_name)
}

fn watch_type<'de, D: Deserializer<'de>>(reader: D) -> Result<i32, D::Error> {
    enum_number(reader, wire::RunawayWatchType::from_str_name)
}

/// Reads `{"value": 7}`. Go writes `{}` for the keyspace 0, but an object with only other fields must not
/// select it.
fn keyspace_id<'de, D: Deserializer<'de>>(reader: D) -> Result<Option<u32>, D::Error> {
    let fields = Map::<String, Value>::deserialize(reader)?;
    match json_body::field(&fields, "value") {
        Some(value) => integer(value).map(Some).map_err(D::Error::custom),
        None if fields.is_empty() => Ok(Some(0)),
        None => Err(D::Error::missing_field("value")),
    }
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

#[cfg(test)]
mod tests {
    use pd_records::resource_control::Consumed;

    use super::*;

    #[test]
    fn a_group_is_shown_as_it_was_sent() {
        let sent = r#"{"name":"rg1","mode":1,"r_u_settings":{"r_u":{"settings":{"fill_rate":1000,"burst_limit":-1}}},
            "priority":8,"runaway_settings":{"rule":{"exec_elapsed_time_ms":100},"action":3,"watch":{"type":1}},
            "background_settings":{"job_types":["br"]},"keyspace_id":{"value":7}}"#;
        let settings = wire::ResourceGroup::from(serde_json::from_str::<GroupJson>(sent).unwrap());
        assert_eq!(settings.keyspace_id.unwrap().keyspace, Some(Keyspace::Value(7)));
        let view = GroupView {
            settings,
            tokens: None,
            consumed: Consumed::default(),
            peak: Default::default(),
            is_active: false,
        };
        let mut shown = serde_json::to_value(GroupJson::of(view, false)).unwrap();
        assert_eq!(shown["r_u_settings"]["r_u"]["state"], serde_json::json!({"initialized": false}));
        shown["r_u_settings"]["r_u"].as_object_mut().unwrap().remove("state");
        let mut sent: serde_json::Value = serde_json::from_str(sent).unwrap();
        sent.as_object_mut().unwrap().remove("keyspace_id");
        assert_eq!(shown, sent);
    }

    #[test]
    fn the_json_mapping_of_protobuf_means_the_same() {
        let read = |text: &str| json_body::parse::<GroupJson>(text.as_bytes()).map(wire::ResourceGroup::from);
        let usual = r#"{"mode":1,"r_u_settings":{"r_u":{"settings":{"fill_rate":1000,"burst_limit":-1}}},
            "runaway_settings":{"action":3,"watch":{"type":1}},"keyspace_id":{"value":7}}"#;
        let protobuf = r#"{"mode":"RUMode","rUSettings":{"rU":{"settings":{"fillRate":"1000","burstLimit":"-1"}}},
            "runawaySettings":{"action":"Kill","watch":{"type":"Exact"}},"keyspaceId":{"Value":"7"}}"#;
        assert_eq!(read(protobuf).unwrap(), read(usual).unwrap());
        for wrong in [r#"{"mode":"x"}"#, r#"{"priority":1.5}"#, r#"{"keyspace_id":{"keyspace_identity":{}}}"#]
        {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
