//! Tests etcd's JSON gateway. The expected statuses and bodies are those of tikv/pd 8.5.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest};
use serde_json::{Value, json};

use crate::etcd::put;
use crate::server::{Deadline, Server, send};

/// Posts a body with the content type of `curl -d`. Returns the status and the JSON, or the text if it is no
/// JSON.
async fn post_with(server: &Server, path: &str, headers: &[(&str, &str)], body: &str) -> (u16, Value) {
    let headers = [&[("content-type", "application/x-www-form-urlencoded")][..], headers].concat();
    let response = send(&server.client, "POST", path, &headers, body.to_owned().into()).await;
    let json = serde_json::from_str(response.body()).unwrap_or_else(|_| json!(response.body()));
    (response.status().as_u16(), json)
}

/// Posts a request that must succeed.
async fn post(server: &Server, path: &str, body: Value) -> Value {
    let (status, json) = post_with(server, path, &[], &body.to_string()).await;
    assert_eq!(status, 200, "{path} at {}: {json}", server.name);
    json
}

#[tokio::test]
async fn every_member_serves_keys_as_json() {
    let servers = Server::group(3);
    let cluster_id = servers[0].connect().await.cluster_id;
    let mut kv = KvClient::new(servers[0].channel().await);
    // Together, the values are too long for one page, so the response is streamed.
    let long = "v".repeat(600 << 10);
    for n in 0..4 {
        kv.put(put(&format!("/long/{n}"), long.clone())).await.unwrap();
    }
    let key = STANDARD.encode("/topology/grafana");
    for server in &servers {
        server.connect().await;
        let grafana = r#"{"key": "L3RvcG9sb2d5L2dyYWZhbmE=", "value": "e30="}"#;
        let (status, written) = post_with(server, "/v3/kv/put", &[], grafana).await;
        assert_eq!(status, 200, "{written}");
        assert_eq!(written["header"]["cluster_id"].as_str().map(str::is_empty), Some(false), "{written}");
        let revision = &written["header"]["revision"];
        let stored = json!([
            {"key": key, "create_revision": revision, "mod_revision": revision, "version": "1", "value": "e30="}
        ]);
        let read = post(server, "/v3beta/kv/range", json!({"key": key})).await;
        assert_eq!((&read["kvs"], &read["count"], read.get("more")), (&stored, &json!("1"), None));

        let txn = json!({
            "compare": [{"key": key, "target": "CREATE", "createRevision": "0"}],
            "success": [{"requestPut": {"key": key}}],
            "failure": [{"request_range": {"key": key}}],
        });
        let failed = post(server, "/v3/kv/txn", txn).await;
        assert_eq!(failed.get("succeeded"), None, "{failed}");
        assert_eq!(failed["responses"][0]["response_range"]["kvs"], stored);
        let deleted = post(server, "/v3/kv/deleterange", json!({"key": key, "prevKv": true})).await;
        assert_eq!((&deleted["deleted"], &deleted["prev_kvs"]), (&json!("1"), &stored));

        let all = json!({"key": STANDARD.encode("/long/"), "range_end": STANDARD.encode("/long0")});
        let all = post(server, "/v3/kv/range", all).await;
        assert_eq!((all["kvs"].as_array().map(Vec::len), &all["count"]), (Some(4), &json!("4")));
        assert!(all["kvs"][3]["value"] == STANDARD.encode(&long), "the last value differs");

        let range = json!({"key": STANDARD.encode("/long/"), "range_end": STANDARD.encode("/long0")});
        let txn = post(server, "/v3/kv/txn", json!({"success": [{"request_range": range}]})).await;
        assert!(
            txn["responses"][0]["response_range"]["kvs"] == all["kvs"],
            "the transaction's range differs"
        );

        let own = json!({"key": STANDARD.encode(format!("/pd/{cluster_id}/config"))}).to_string();
        for (path, body, status, code, reason) in [
            ("/v3/kv/put", "", 400, 3, "etcdserver: key is not provided"),
            ("/v3/kv/put", r#"{"key": "YQ==", "lease": "77"}"#, 404, 5, "requested lease not found"),
            ("/v3/kv/put", r#"{"key": "!"}"#, 400, 3, "base64"),
            ("/v3/kv/range", r#"{"key": "YQ==", "revision": 1000000000}"#, 400, 11, "future revision"),
            ("/v3/auth/authenticate", r#"{"name": "a", "password": "b"}"#, 400, 9, "not enabled"),
            // tikv/pd serves these three.
            ("/v3/kv/put", own.as_str(), 403, 7, "etcdserver"),
            ("/v3/kv/deleterange", own.as_str(), 403, 7, "etcdserver"),
            ("/v3/lease/grant", "{}", 404, 5, "serves only /v3/kv/range"),
        ] {
            let (found, error) = post_with(server, path, &[], body).await;
            assert_eq!((found, &error["code"]), (status, &json!(code)), "{path} {body}: {error}");
            assert!(error["message"].as_str().unwrap().contains(reason), "{path} {body}: {error}");
            assert_eq!(error["error"], error["message"]);
        }
    }

    let server = &servers[0];
    let written = post(server, "/v3/kv/put", json!({"key": key})).await;
    post(server, "/v3/kv/compaction", json!({"revision": written["header"]["revision"]})).await;
    assert_eq!(server.http("GET", "/v3/kv/range").await.0, 405);
    assert_eq!(post_with(server, "/v3/kv/put", &[], &" ".repeat((1 << 20) + 1)).await.0, 413);
    assert_eq!(post_with(server, "/v3/auth/authenticate", &[], &" ".repeat((16 << 10) + 1)).await.0, 413);
    for header in [("origin", "http://other.example"), ("sec-fetch-site", "cross-site")] {
        let (status, text) = post_with(server, "/v3/kv/put", &[header], r#"{"key": "YQ=="}"#).await;
        assert_eq!(status, 403, "{text}");
    }
    assert_eq!(post(server, "/v3/kv/range", json!({"key": "YQ=="})).await.get("kvs"), None);
}

#[tokio::test]
async fn the_gateway_checks_users_and_audits_their_writes() {
    let server = Server::start();
    let mut auth = AuthClient::new(server.channel().await);
    for (name, role) in [("root", "root"), ("alice", "operate"), ("bob", "read")] {
        let add = AuthUserAddRequest { name: name.into(), password: "secret".into(), ..Default::default() };
        auth.user_add(add).await.unwrap();
        auth.user_grant_role(AuthUserGrantRoleRequest { user: name.into(), role: role.into() })
            .await
            .unwrap();
    }
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    let log_in = async |name: &str| {
        let login = post(&server, "/v3/auth/authenticate", json!({"name": name, "password": "secret"})).await;
        login["token"].as_str().unwrap().to_owned()
    };
    let (alice, bob) = (log_in("alice").await, log_in("bob").await);
    let body = r#"{"key": "L2FwcA==", "value": "MQ=="}"#;
    let basic = format!("Basic {}", STANDARD.encode("alice:secret"));
    for (path, credentials, status) in [
        ("/v3/kv/range", None, 403),
        ("/v3/kv/put", None, 403),
        ("/v3/kv/put", Some("no-token"), 401),
        ("/v3/kv/put", Some(bob.as_str()), 403),
        ("/v3/kv/range", Some(bob.as_str()), 200),
        ("/v3/kv/put", Some(alice.as_str()), 200),
        ("/v3/kv/put", Some(basic.as_str()), 200),
        ("/v3/kv/compaction", Some(alice.as_str()), 403),
    ] {
        let header = credentials.map(|credentials| ("authorization", credentials));
        let (found, json) = post_with(&server, path, header.as_slice(), body).await;
        assert_eq!(found, status, "{path} with {credentials:?}: {json}");
    }

    let deadline = Deadline::start();
    let is_put =
        |line: &str| ["alice", "/etcdserverpb.KV/Put", "127.0.0.1:"].iter().all(|part| line.contains(part));
    while !std::fs::read_to_string(server.data_dir().join("audit_keys.log")).unwrap().lines().any(is_put) {
        deadline.pause("the audit log lacks the write").await;
    }
}
