//! Reads the JSON form of a request as etcd's gateway does.
//!
//! `prost-reflect` converts the values, one field at a time. For a whole message, it would either reject
//! unknown fields, which etcd ignores, or ignore a misspelled enum value, which would change the meaning of a
//! comparison.

use bytes::{BufMut, Bytes};
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use serde_json::{Deserializer, Value as Json};

/// Most messages in a request. The largest valid transaction has about 2,000. Encoding takes time for each
/// message at each level of nesting above it.
const MESSAGES_MAX: usize = 8_192;

/// Returns the body of the gRPC call, or the reason why the JSON is invalid. A reason quotes no value,
/// because it is logged, and the value may be a password.
pub fn encode(kind: &MessageDescriptor, body: &[u8]) -> Result<Bytes, String> {
    // As in etcd, an empty body is an empty message, and anything after the first value is ignored.
    let json = Deserializer::from_slice(body).into_iter::<Json>().next().unwrap_or(Ok(Json::Null));
    let json = json.map_err(|error| format!("the request body is not valid JSON: {error}"))?;
    let message = read_message(kind, json, &mut 0)?.encode_to_vec();
    let length = u32::try_from(message.len()).map_err(|_| "the request body is too large")?;
    // The first byte says that the message is not compressed.
    let mut framed = vec![0_u8];
    framed.put_u32(length);
    framed.extend(message);
    Ok(framed.into())
}

/// `count` is the number of messages that have been read from the request so far.
fn read_message(kind: &MessageDescriptor, json: Json, count: &mut usize) -> Result<DynamicMessage, String> {
    *count += 1;
    if *count > MESSAGES_MAX {
        return Err(format!("the request exceeds the limit of {MESSAGES_MAX} JSON objects"));
    }
    let mut message = DynamicMessage::new(kind.clone());
    let fields = match json {
        Json::Object(fields) => fields,
        Json::Null => return Ok(message),
        _ => return Err(format!("{} must be a JSON object", kind.name())),
    };
    for (name, json) in fields.into_iter().filter(|(_, json)| !json.is_null()) {
        let Some(field) = kind.get_field_by_name(&name).or_else(|| kind.get_field_by_json_name(&name)) else {
            continue;
        };
        if let Some(oneof) = field.containing_oneof()
            && let Some(other) = oneof.fields().find(|other| *other != field && message.has_field(other))
        {
            return Err(format!("{} cannot have both {} and {}", kind.name(), other.name(), field.name()));
        }
        let invalid = || format!("the field {name} of {} must be {}", kind.name(), expected(&field));
        let value = match (field.kind(), json) {
            (Kind::Message(inner), Json::Array(list)) if field.is_list() => {
                let list = list.into_iter().map(|json| read_message(&inner, json, count).map(Value::Message));
                Value::List(list.collect::<Result<_, _>>()?)
            }
            (Kind::Message(_), _) if field.is_list() => return Err(invalid()),
            (Kind::Message(inner), json) => Value::Message(read_message(&inner, json, count)?),
            (_, json) => read_scalar(&field, json).ok_or_else(invalid)?,
        };
        message.try_set_field(&field, value).map_err(|_| invalid())?;
    }
    Ok(message)
}

fn read_scalar(field: &FieldDescriptor, json: Json) -> Option<Value> {
    let json = match (field.kind(), json) {
        // Go skips the line breaks that the `base64` command inserts, and also accepts a list of bytes.
        (Kind::Bytes, Json::String(text)) => Json::String(text.replace(['\r', '\n'], "")),
        (Kind::Bytes, list @ Json::Array(_)) => {
            return serde_json::from_value::<Vec<u8>>(list).ok().map(|bytes| Value::Bytes(bytes.into()));
        }
        (_, json) => json,
    };
    let alone = Json::Object([(field.name().to_owned(), json)].into_iter().collect());
    let message = DynamicMessage::deserialize(field.parent_message().clone(), alone).ok()?;
    Some(message.get_field(field).into_owned())
}

fn expected(field: &FieldDescriptor) -> String {
    match field.kind() {
        _ if field.is_list() => "a list".to_owned(),
        Kind::Bytes => "a string in base64".to_owned(),
        Kind::String => "a string".to_owned(),
        Kind::Bool => "true or false".to_owned(),
        Kind::Enum(values) => {
            let names: Vec<String> = values.values().map(|value| value.name().to_owned()).collect();
            format!("one of {}", names.join(", "))
        }
        _ => "a 64-bit integer".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::compare::TargetUnion;
    use proto::etcdserverpb::request_op::Request as Operation;
    use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};

    use super::super::method_of;
    use super::*;

    fn read<M: Message + Default>(method: &str, json: &str) -> Result<M, String> {
        let kind = method_of(&format!("/etcdserverpb.KV/{method}")).unwrap().input();
        encode(&kind, json.as_bytes()).map(|body| M::decode(&body[5..]).unwrap())
    }

    #[test]
    fn all_spellings_of_a_request_mean_the_same() {
        let range = RangeRequest {
            key: "a".into(),
            range_end: "abcabc".into(),
            limit: 7,
            sort_order: 2,
            ..Default::default()
        };
        for json in [
            r#"{"key": "YQ==", "range_end": "YWJjYWJj", "limit": 7, "sort_order": "DESCEND"}"#,
            r#"{"key": "YQ", "rangeEnd": "YWJj\r\nYWJj\n", "limit": "7", "sortOrder": 2, "revision": null}"#,
            r#"{"key": [97], "range_end": "YWJjYWJj", "limit": 7, "sort_order": 2, "other": {"a": 1}} rest"#,
        ] {
            assert_eq!(read::<RangeRequest>("Range", json).unwrap(), range, "{json}");
        }
        for json in ["", " \n", "null", "{}", r#"{"Key": "YQ=="}"#] {
            assert_eq!(read::<RangeRequest>("Range", json).unwrap(), RangeRequest::default(), "{json}");
        }
    }

    #[test]
    fn a_comparison_with_zero_keeps_its_target() {
        let json = r#"{"compare": [{"key": "YQ==", "target": "CREATE", "createRevision": "0"}],
                       "success": [{"requestPut": {"key": "YQ==", "other": 1}}]}"#;
        let target_union = Some(TargetUnion::CreateRevision(0));
        let put = Operation::RequestPut(PutRequest { key: "a".into(), ..Default::default() });
        let txn = TxnRequest {
            compare: vec![Compare { key: "a".into(), target: 1, target_union, ..Default::default() }],
            success: vec![RequestOp { request: Some(put) }],
            failure: Vec::new(),
        };
        assert_eq!(read::<TxnRequest>("Txn", json).unwrap(), txn);
    }

    #[test]
    fn the_messages_of_all_levels_are_limited_together() {
        let nested = |entries: usize| {
            let list = vec!["{}"; entries].join(",");
            format!(r#"{{"compare": [{list}], "success": [{{"request_txn": {{"compare": [{list}]}}}}]}}"#)
        };
        let most = MESSAGES_MAX / 2 - 2;
        assert_eq!(read::<TxnRequest>("Txn", &nested(most)).unwrap().compare.len(), most);
        let found = read::<TxnRequest>("Txn", &nested(most + 1)).unwrap_err();
        assert!(found.contains("limit of 8192 JSON objects"), "{found}");
    }

    #[test]
    fn an_error_names_the_field_and_what_it_accepts() {
        for (json, reason) in [
            ("{", "not valid JSON"),
            ("[]", "TxnRequest must be a JSON object"),
            (r#"{"compare": {}}"#, "compare of TxnRequest must be a list"),
            (r#"{"compare": [{"result": "greater"}]}"#, "result of Compare must be one of EQUAL, GREATER"),
            (r#"{"compare": [{"key": "/plain/text!"}]}"#, "key of Compare must be a string in base64"),
            (r#"{"compare": [{"version": 1.5}]}"#, "version of Compare must be a 64-bit integer"),
            (r#"{"compare": [{"version": 1, "value": ""}]}"#, "cannot have both version and value"),
            (r#"{"failure": [{"request_put": {"prevKv": "true"}}]}"#, "prevKv of PutRequest must be true or"),
        ] {
            let found = read::<TxnRequest>("Txn", json).unwrap_err();
            assert!(found.contains(reason), "{json}: {found}");
        }
    }
}
