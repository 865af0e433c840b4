//! Tests that a follower keeps the same rules in memory as its leader.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::server::{Deadline, Server, until};

const KEYS: u32 = 12;

/// An encoded key in hexadecimal.
fn key(n: u32) -> String {
    format!("74{n:014x}ff0000000000000000f7")
}

/// Sets or deletes the bundle or the label rule of one of a few tables.
async fn change(server: &Server, random: &mut StdRng) {
    let (id, n) = (format!("t{}", random.random_range(0..8)), random.random_range(0..KEYS));
    let (start, end) = (key(n), key(n + 3));
    let rule =
        json!({"id": format!("r{n}"), "role": "voter", "count": 1, "start_key": start, "end_key": end});
    let label_rule = json!({"id": id, "labels": [{"key": "k", "value": "v"}], "rule_type": "key-range",
        "data": [{"start_key": start, "end_key": end}]});
    let bundle = format!("placement-rule/{id}");
    let (method, path, body) = match random.random_range(0..6) {
        0 => ("DELETE", bundle.as_str(), Value::Null),
        1 => ("PATCH", "region-label/rules", json!({"deletes": [id]})),
        2 | 3 => ("PATCH", "region-label/rules", json!({"sets": [label_rule]})),
        _ => {
            ("POST", bundle.as_str(), json!({"group_index": n % 3, "group_override": n < 4, "rules": [rule]}))
        }
    };
    // A busy machine can cost the leader its lease, and each change can be repeated.
    let deadline = Deadline::start();
    loop {
        let (status, text) = server.http_json(method, &format!("/pd/api/v1/config/{path}"), &body).await;
        if status == 200 {
            return;
        }
        deadline.pause(&text).await;
    }
}

/// The stored rules, and those that the planner applies to each key.
async fn lists(server: &Server) -> Vec<Value> {
    let applied = (0..KEYS).map(|n| format!("rules/key/{}", key(n)));
    let mut lists = Vec::new();
    for path in ["placement-rule".to_owned(), "region-label/rules".to_owned()].into_iter().chain(applied) {
        lists.push(server.wait_for(&format!("/pd/api/v1/config/{path}"), Value::is_array).await);
    }
    lists
}

async fn leader(servers: &[Server]) -> usize {
    let leader = servers[0].wait_for("/pd/api/v1/leader", |leader| leader["name"].is_string()).await;
    servers.iter().position(|server| leader["name"] == server.name).unwrap()
}

#[tokio::test]
async fn each_new_leader_has_the_rules_of_the_last_one() {
    let mut servers = Server::group(3);
    servers[0].connect().await;
    servers[leader(&servers).await].bootstrap().await;
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..3 {
        for step in 0..30 {
            change(&servers[0], &mut random).await;
            if step == 15 {
                // Followers compile once a second, so the next leader has to add only the later changes.
                tokio::time::sleep(Duration::from_millis(1_500)).await;
            }
        }
        let before = lists(&servers[0]).await;
        assert!(before[..2].iter().all(|list| list.as_array().unwrap().len() > 1), "{before:?}");
        let killed = leader(&servers).await;
        servers[killed].restart();
        servers[killed].connect().await;
        assert_eq!(lists(&servers[0]).await, before, "round {round}");
    }
}

/// Sets so many label rules that a restarted member needs a while for them.
async fn set_many_rules(server: &Server) {
    let rule = |n: u32| {
        json!({"id": format!("t{n}"), "labels": [{"key": "k", "value": "v"}], "rule_type": "key-range",
            "data": [{"start_key": key(n), "end_key": key(n + 1)}]})
    };
    let (change, deadline) = (json!({"sets": (0..5_000).map(rule).collect::<Value>()}), Deadline::start());
    while let (201.., text) = server.http_json("PATCH", "/pd/api/v1/config/region-label/rules", &change).await
    {
        deadline.pause(&text).await;
    }
}

/// After a kill, the rules come from the log instead of the state.
#[tokio::test]
async fn a_restarted_member_counts_as_loaded_only_with_the_rules_in_its_log() {
    let mut server = Server::with_log_file();
    server.bootstrap().await;
    set_many_rules(&server).await;
    server.restart();

    let loads = || {
        let log = std::fs::read_to_string(server.log_file()).unwrap();
        log.lines().filter(|line| line.contains("rules loaded")).map(str::to_owned).collect::<Vec<_>>()
    };
    until("the rules are loaded again", || loads().len() > 1).await;
    // The default keyspace has a rule too.
    assert!(loads()[1].contains("label_rules=5001"), "{:?}", loads());
}

#[tokio::test]
async fn a_restarted_member_passes_no_probe_and_gets_no_leadership_before_it_has_its_rules() {
    let mut servers = Server::group(3);
    servers[0].connect().await;
    servers[leader(&servers).await].bootstrap().await;
    set_many_rules(&servers[0]).await;

    let restarted = (leader(&servers).await + 1) % 3;
    let transfer = format!("/pd/api/v1/leader/transfer/{}", servers[restarted].name);
    for (method, path) in [("GET", "/readyz"), ("GET", "/pd/ping"), ("POST", transfer.as_str())] {
        servers[restarted].restart();
        let (member, deadline) = (&servers[restarted], Deadline::start());
        member.connect().await;
        while let (201.., text) = member.http(method, path).await {
            deadline.pause(&text).await;
        }
        let (_, text) = member.http("GET", "/pd/api/v2/ready").await;
        assert!(!text.contains("still loading"), "after {path}: {text}");
    }
}
