//! Single invalid requests, each with the words that the error must contain.

use anyhow::{Result, ensure};

use super::asked::Asked;

/// An invalid request: method, path, body, expected status, and words that the response must contain.
type Case = (&'static str, &'static str, &'static str, u16, &'static [&'static str]);

const CASES_BY_NAME: &[Case] = &[
    // Malformed IDs, and IDs that do not exist.
    ("GET", "store/one", "", 400, &["one"]),
    ("GET", "store/-1", "", 400, &["-1"]),
    ("GET", "store/900001", "", 404, &["900001"]),
    ("DELETE", "store/900001", "", 404, &["900001"]),
    ("POST", "store/1/state?state=Gone", "", 400, &["state", "Gone"]),
    ("POST", "store/900001/weight", "{\"leader\": 1, \"region\": 1}", 404, &["900001"]),
    ("GET", "region/id/x", "", 400, &["x"]),
    ("GET", "regions/sibling/900001", "", 404, &["900001"]),
    ("GET", "regions/store/x", "", 400, &["x"]),
    ("GET", "checker/nope", "", 404, &["nope", "joint-state", "rule"]),
    // Parameters of a wrong type.
    ("GET", "regions/key?limit=ten", "", 400, &["ten"]),
    ("GET", "regions/size?limit=ten", "", 400, &["ten"]),
    ("GET", "regions/key?key=zz&format=hex", "", 400, &["zz"]),
    ("GET", "region/key/zz?format=hex", "", 400, &["zz"]),
    ("GET", "regions/check/hist-size?bound=x", "", 400, &["x"]),
    ("GET", "stores/check?state=nope", "", 400, &["nope"]),
    ("GET", "operators/records?from=x", "", 400, &["x"]),
    // If the end key is before the start key, the range is empty, as in tikv/pd.
    ("GET", "regions/key?key=t00050&end_key=t00010", "", 200, &["\"count\":0"]),
    ("GET", "regions/replicated?startKey=zz&endKey=00", "", 400, &["zz"]),
    // Fields that are missing or have a wrong type.
    ("POST", "operators", "{}", 400, &["name"]),
    ("POST", "operators", "{\"name\": 7}", 400, &["name"]),
    ("POST", "operators", "{\"name\": \"nope\"}", 400, &["operator"]),
    ("POST", "operators", "{\"name\": \"add-peer\"}", 400, &["region id"]),
    ("POST", "operators", "{\"name\": \"add-peer\", \"region_id\": 105}", 400, &["store id"]),
    ("POST", "operators", "{\"name\": \"split-region\", \"region_id\": 105}", 400, &["policy"]),
    (
        "POST",
        "operators",
        "{\"name\": \"split-region\", \"region_id\": 105, \"policy\": \"usekey\", \"keys\": 7}",
        400,
        &["keys"],
    ),
    (
        "POST",
        "operators",
        "{\"name\": \"transfer-region\", \"region_id\": 105, \"to_store_ids\": [1, \"x\"]}",
        400,
        &["store ids"],
    ),
    ("POST", "schedulers", "{}", 400, &["name"]),
    ("POST", "schedulers", "{\"name\": \"nope\"}", 400, &["nope"]),
    ("POST", "schedulers/balance-leader-scheduler", "{\"delay\": \"x\"}", 400, &["pause time"]),
    ("POST", "checker/rule", "{\"delay\": -1}", 400, &["delay"]),
    ("POST", "store/1/label", "{\"zone\": 7}", 400, &["zone"]),
    ("POST", "store/1/label", "[]", 400, &["list", "object"]),
    ("POST", "store/1/weight", "{\"leader\": 1}", 400, &["region"]),
    ("POST", "store/1/weight", "{\"leader\": -1, \"region\": 1}", 400, &["leader"]),
    ("POST", "store/1/limit", "{\"rate\": \"x\", \"type\": \"add-peer\"}", 400, &["rate"]),
    ("POST", "store/1/limit", "{\"rate\": 7, \"type\": \"x\"}", 400, &["type"]),
    ("POST", "stores/limit", "{\"rate\": -7}", 400, &["rate"]),
    ("POST", "config", "{\"max-replicas\": \"x\"}", 400, &["max-replicas"]),
    ("POST", "config", "{\"max-replicas\": 0}", 400, &["max-replicas"]),
    ("POST", "config", "{\"no-such-item\": 1}", 400, &["no-such-item"]),
    ("POST", "config", "{\"schedule.low-space-ratio\": 1.5}", 400, &["low-space-ratio"]),
    ("POST", "config?ttlSecond=x", "{\"schedule.leader-schedule-limit\": 5}", 400, &["x"]),
    ("POST", "config/schedule", "{\"leader-schedule-limit\": \"x\"}", 400, &["leader-schedule-limit"]),
    ("POST", "config/replicate", "{\"max-replicas\": [3]}", 400, &["max-replicas"]),
    ("POST", "config/label-property", "{\"action\": \"set\"}", 400, &["type"]),
    ("POST", "config/cluster-version", "{}", 400, &["cluster-version"]),
    ("POST", "config/replication-mode", "{\"replication-mode\": \"nope\"}", 400, &["replication-mode"]),
    ("POST", "scheduler-config/balance-leader-scheduler/config", "{\"batch\": 0}", 400, &["batch"]),
    ("POST", "config/region-label/rule", "{\"id\": \"x\"}", 400, &["no region labels"]),
    (
        "PATCH",
        "config/region-label/rules",
        "{\"sets\": [{\"id\": \"x\", \"labels\": [{\"key\": \"k\", \"value\": \"v\"}]}]}",
        400,
        &["rule type", "rule_type", "x"],
    ),
    ("DELETE", "config/region-label/rule/nope", "", 404, &["nope"]),
    ("POST", "members/name/pd1", "{\"leader-priority\": \"high\"}", 400, &["leader priority"]),
    ("POST", "members/name/pd9", "{\"leader-priority\": 1}", 404, &["pd9"]),
    ("DELETE", "members/name/pd9", "", 404, &["pd9"]),
    ("DELETE", "members/id/x", "", 400, &["x"]),
    ("POST", "admin/log", "\"loud\"", 400, &["loud"]),
    ("POST", "admin/log", "7", 400, &["string"]),
    // Unknown parameters are ignored, as in tikv/pd.
    ("GET", "stores?nope=1", "", 200, &["\"count\": 6"]),
    ("GET", "version?nope=%FF", "", 200, &["version"]),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_names_what_was_wrong() -> Result<()> {
    let asked = Asked::start().await?;
    let before = asked.dump().await?;
    let mut wrong = Vec::new();
    for (method, path, body, wanted, words) in CASES_BY_NAME {
        let (status, text) =
            asked.send(method, &format!("/pd/api/v1/{path}"), body.as_bytes().to_vec()).await?;
        if status != *wanted || !words.iter().all(|word| text.contains(word)) {
            wrong.push(format!("{method} {path} {body}: {status} {text}"));
        }
    }
    ensure!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), CASES_BY_NAME.len(), wrong.join("\n"));
    ensure!(asked.dump().await? == before, "refused requests changed something");
    asked.passed()
}
