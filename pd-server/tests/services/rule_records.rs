//! Tests that the rules which a member keeps in memory are those in its records.

use bytes::Bytes;
use pd_kv::keys::Keys;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use crate::server::Server;

/// An encoded key in hexadecimal.
fn key(n: u32) -> String {
    format!("74{n:014x}ff0000000000000000f7")
}

fn placement_rule(id: &str, n: u32) -> Value {
    json!({"group_id": id, "id": "r", "role": "voter", "count": 1, "start_key": key(n), "end_key": key(n + 3)})
}

fn label_rule(id: &str, n: u32) -> Value {
    json!({"id": id, "labels": [{"key": "k", "value": "v"}], "rule_type": "key-range",
        "data": [{"start_key": key(n), "end_key": key(n + 3)}]})
}

/// One of a few records, with a random value that is sometimes corrupt.
fn record(keys: &Keys, random: &mut StdRng) -> (Bytes, Bytes) {
    let (id, n) = (format!("t{}", random.random_range(0..8)), random.random_range(1..20));
    let (key, value) = match random.random_range(0..3) {
        0 => (keys.placement_rule(&id, "r"), placement_rule(&id, n)),
        1 => (keys.rule_group(&id), json!({"id": id, "index": n})),
        _ => (keys.region_label(&id), label_rule(&id, n)),
    };
    (key, if n == 1 { "{".into() } else { value.to_string().into() })
}

async fn lists(server: &Server) -> [Value; 2] {
    let list =
        async |path: &str| server.wait_for(&format!("/pd/api/v1/config/{path}"), Value::is_array).await;
    [list("placement-rule").await, list("region-label/rules").await]
}

#[tokio::test]
async fn rules_that_follow_the_history_equal_those_read_after_a_restart() {
    let mut server = Server::start();
    let keys = Keys::new(server.bootstrap().await.cluster_id);
    server.post("config/rule", placement_rule("own", 1)).await;
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..6 {
        let mut kv = KvClient::new(server.channel().await);
        let mut revision = 0;
        for _ in 0..40 {
            let (key, value) = record(&keys, &mut random);
            if random.random_ratio(1, 4) {
                kv.delete_range(DeleteRangeRequest { key, ..Default::default() }).await.unwrap();
            } else {
                let done = kv.put(PutRequest { key, value, ..Default::default() }).await.unwrap();
                revision = done.into_inner().header.unwrap().revision;
            }
        }
        if round % 3 == 2 {
            kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
        }
        // The leader takes over what others have written when it makes a change of its own.
        server.post("config/rule", placement_rule("own", round + 2)).await;
        server.post("config/region-label/rule", label_rule("own", round + 2)).await;
        let followed = lists(&server).await;
        assert!(followed.iter().all(|list| list.as_array().unwrap().len() > 3), "{followed:?}");
        server.restart();
        server.connect().await;
        assert_eq!(lists(&server).await, followed, "round {round}");
    }
}
