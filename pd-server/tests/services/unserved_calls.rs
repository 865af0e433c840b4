//! The health status names clients and stores that are newer than this version.

use std::future::poll_fn;

use proto::metapb;
use tonic::body::Body;
use tonic::client::GrpcService;

use crate::boot::store;
use crate::server::Server;

#[tokio::test]
async fn repeated_unknown_calls_are_named_but_neither_probes_nor_a_typo() {
    let server = Server::start();
    server.bootstrap().await;
    let mut grpc = server.channel().await;
    server.http("GET", "/pd/api/v1/storse").await;
    for n in 0..3 {
        for path in [
            "/favicon.ico",
            "/debug/pprof/heap",
            "/pd/api/v2/ms/members/tso",
            "/pd/api/v1/metric/query",
            "/pd/api/v1/health/",
        ] {
            server.http("GET", path).await;
        }
        assert_eq!(server.http("GET", &format!("/pd/api/v1/next-year/{n}/secret")).await.0, 404);
        for method in ["/pdpb.PD/GetDCLocationInfo", "/pdpb.PD/WatchGCStates"] {
            let request = http::Request::post(method).header("content-type", "application/grpc");
            poll_fn(|context| grpc.poll_ready(context)).await.unwrap();
            let response = grpc.call(request.body(Body::empty()).unwrap()).await.unwrap();
            assert_eq!(response.headers()["grpc-status"], "12", "unimplemented");
        }
    }
    let summary = r#"this version does not serve "GET /pd/api/v1/next-year/{id}", called from 127.0.0.1; "pdpb.PD/WatchGCStates", called from 127.0.0.1"#;
    reports(&server, summary).await;
}

#[tokio::test]
async fn a_store_that_is_newer_than_any_tested_release_is_named() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    for (id, version) in [(2, "8.5.99"), (3, "v26.3.4")] {
        pd.put_store(metapb::Store { version: version.into(), ..store(id, &[]) }).await;
    }
    reports(&server, "this PD was tested with stores up to version 8.5, but store 3 runs 26.3").await;
}

async fn reports(server: &Server, summary: &str) {
    let has_it = |health: &serde_json::Value| {
        health["checks"].as_array().into_iter().flatten().any(|check| check["summary"] == summary)
    };
    server.wait_for("/pd/api/v2/health", has_it).await;
}
