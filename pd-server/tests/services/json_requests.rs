//! Tests that the routes for rules, keyspaces and the configuration read their bodies and parameters as
//! tikv/pd does.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::server::{Server, send};

const LABEL_RULE: &str = "/pd/api/v1/config/region-label/rule";
const AFFINITY_GROUPS: &str = "/pd/api/v2/affinity-groups";

async fn post(server: &Server, path: &str, body: &str) -> (u16, String) {
    let response = send(&server.client, "POST", path, &[], Bytes::copy_from_slice(body.as_bytes())).await;
    (response.status().as_u16(), response.into_body())
}

async fn get(server: &Server, path: &str) -> Value {
    let (status, body) = server.http("GET", path).await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

#[tokio::test]
async fn fields_match_in_any_letter_case() {
    let server = Server::start();
    server.bootstrap().await;
    for (path, body, shown_at, pointer, expected) in [
        (
            "/pd/api/v1/config/rule",
            r#"{"Group_ID": "t", "ID": "a", "Role": "voter", "count": 1, "Count": 2, "index": null}"#,
            "/pd/api/v1/config/rule/t/a",
            "/count",
            json!(2),
        ),
        (
            "/pd/api/v1/config/rules/batch",
            r#"[{"ACTION": "add", "group_id": "t", "id": "b", "role": "voter", "Count": 1, "Index": 4}]"#,
            "/pd/api/v1/config/rule/t/b",
            "/index",
            json!(4),
        ),
        (
            "/pd/api/v1/config/placement-rule/u",
            r#"{"Rules": [{"id": "a", "role": "voter", "count": 1,
                "Label_Constraints": [{"Key": "Disk", "OP": "notIn", "Values": ["HDD"]}]}]}"#,
            "/pd/api/v1/config/rule/u/a",
            "/label_constraints/0",
            json!({"key": "Disk", "op": "notIn", "values": ["HDD"]}),
        ),
        (
            LABEL_RULE,
            r#"{"ID": "l", "Labels": [{"Key": "k", "Value": "v"}], "Rule_Type": "key-range",
                "Data": [{"start_key": "", "end_key": ""}]}"#,
            "/pd/api/v1/config/region-label/rule/l",
            "/labels/0/value",
            json!("v"),
        ),
        (
            "/pd/api/v1/config/label-property",
            r#"{"Type": "reject-leader", "Action": "set", "Label-Key": "zone", "Label-Value": "z9"}"#,
            "/pd/api/v1/config/label-property",
            "/reject-leader/0/value",
            json!("z9"),
        ),
        (
            "/pd/api/v1/config/schedule",
            r#"{"Store-Limit": {"1": {"Add-Peer": 7, "Remove-Peer": 8}}}"#,
            "/pd/api/v1/config/schedule",
            "/store-limit/1/add-peer",
            json!(7),
        ),
        (
            "/pd/api/v1/config",
            r#"{"Controller.ltb-max-wait-duration": "9s", "ltb-token-rpc-max-delay": "2s"}"#,
            "/resource-manager/api/v1/config/controller",
            "/ltb-max-wait-duration",
            json!("9s"),
        ),
        (
            "/resource-manager/api/v1/config/group",
            r#"{"Name": "g", "Mode": 1, "Priority": 3, "R_U_Settings": {"R_U": {"Settings": {"Fill_Rate": 5}}}}"#,
            "/resource-manager/api/v1/config/group/g?with_stats=false",
            "/r_u_settings/r_u/settings/fill_rate",
            json!(5),
        ),
    ] {
        let (status, response) = post(&server, path, body).await;
        assert_eq!(status, 200, "{path}: {response}");
        let shown = get(&server, shown_at).await;
        assert_eq!(shown.pointer(pointer), Some(&expected), "{path}: {shown}");
    }
}

#[tokio::test]
async fn a_resource_group_keeps_its_limits_if_a_change_has_none() {
    let server = Server::start();
    server.bootstrap().await;
    let path = "/resource-manager/api/v1/config/group";
    let limits = json!({"r_u": {"settings": {"fill_rate": 5}}});
    for (method, priority, limits) in
        [("POST", 1, limits), ("PUT", 2, json!({})), ("PUT", 3, json!({"r_u": {}}))]
    {
        let group = json!({"name": "g", "mode": 1, "priority": priority, "r_u_settings": limits});
        assert_eq!(server.http_json(method, path, &group).await.0, 200);
        let shown = get(&server, &format!("{path}/g")).await;
        assert_eq!(shown["priority"], priority);
        assert_eq!(shown["r_u_settings"]["r_u"]["settings"]["fill_rate"], 5, "{group}");
    }
}

#[tokio::test]
async fn missing_fields_and_wrong_parameters_are_rejected() {
    let server = Server::start();
    server.bootstrap().await;
    let label_rule = |label: Value, range: Value| {
        json!({"id": "l", "labels": [label], "rule_type": "key-range", "data": [range]}).to_string()
    };
    let label = json!({"key": "k", "value": "v"});
    let expired = json!({"key": "k", "value": "v", "ttl": "1s", "start_at": "Mon Jan  2 15:04:05 UTC 2006"});
    let group = |range: Value| json!({"affinity_groups": {"t": {"ranges": [range]}}}).to_string();
    let without_value = format!("{AFFINITY_GROUPS}?skip_exist_check");
    for (path, body, expected) in [
        ("/pd/api/v1/config/rules", "[\n{\"count\": \"2\"}]".to_owned(), "field [0].count in line 2"),
        (LABEL_RULE, label_rule(label.clone(), json!({"StartKey": "", "end_key": ""})), "start_key"),
        (LABEL_RULE, label_rule(label, json!({"start_key": "", "end_key": null})), "end_key"),
        (LABEL_RULE, label_rule(expired, json!({"start_key": "", "end_key": ""})), "expired ttl"),
        (AFFINITY_GROUPS, group(json!({"start_key": "dDAAAAAAAAD5"})), "both start_key and end_key"),
        (without_value.as_str(), group(json!({})), "skip_exist_check"),
        ("/pd/api/v1/config", r#"{"ltb-max-wait-duration": "soon"}"#.to_owned(), "ltb-max-wait-duration"),
    ] {
        let (status, response) = post(&server, path, &body).await;
        assert!(status == 400 && response.contains(expected), "{path} {body}: {status} {response}");
    }

    let range = json!({"start_key": "dDAAAAAAAAD5", "end_key": "dDEAAAAAAAD5"});
    assert_eq!(post(&server, AFFINITY_GROUPS, &group(range)).await.0, 200);
    for (query, count) in [("", 1), ("?ids=", 0), ("?ids=%20t", 1)] {
        let found = get(&server, &format!("{AFFINITY_GROUPS}{query}")).await;
        assert_eq!(found["affinity_groups"].as_object().unwrap().len(), count, "{query}");
    }

    assert_eq!(get(&server, "/pd/api/v2/keyspaces?limit=-1").await["keyspaces"][0]["name"], "DEFAULT");
    assert_eq!(
        get(&server, "/pd/api/v2/keyspaces/DEFAULT?force_refresh_group_id=true").await["name"],
        "DEFAULT"
    );
}
