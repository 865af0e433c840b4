//! Tries each role with each gRPC call and HTTP route, also below the web page's path. The requests are
//! empty, so those that are allowed change nothing.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Full};
use hyper::header::CONTENT_TYPE;
use hyper::{Method, Request};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use testkit::certificates::{Authority, VALID};
use tls::{Protocol, Tls};
use tokio::time::timeout;
use tonic::Code;

use super::{REQUEST_MAX, ROLES, ask, channel, connect, is_denied, prepare};

/// The policies of all calls and routes. Unit tests of the two crates keep these files current.
const CALLS: &str = include_str!("../../../../pd-server/grpc/policies.tsv");
const ROUTES: &str = include_str!("../../../../pd-server/http/policies.tsv");

/// Each certificate, with the needs that it meets. This follows `docs/security.md`.
const CALLERS: [(&str, &[&str]); 6] = [
    ("stranger", &["Nothing"]),
    ("read", &["Nothing", "Keys", "Read"]),
    ("operate", &["Nothing", "Keys", "Read", "Writes", "Operate"]),
    ("store", &["Nothing", "Keys", "Read", "Writes", "Operate", "Store"]),
    ("admin", &["Nothing", "Keys", "Read", "Writes", "Operate", "Admin"]),
    ("member", &["Nothing", "Keys", "Read", "Writes", "Operate", "Store", "Admin", "Member"]),
];

fn rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    table.lines().filter(|line| !line.starts_with('#')).map(|line| line.split('\t').collect())
}

async fn try_calls(tls: &Tls, url: &str, meets: &[&str]) -> Result<()> {
    let connector = tls.connector(Protocol::Grpc, REQUEST_MAX);
    let client =
        HttpClient::builder(TokioExecutor::new()).http2_only(true).build::<_, Empty<Bytes>>(connector);
    for row in rows(CALLS) {
        let (call, need) = (row[0], row[1]);
        let request = Request::post(format!("{url}{call}")).header(CONTENT_TYPE, "application/grpc");
        let response =
            timeout(REQUEST_MAX, client.request(request.body(Empty::new())?)).await.context(call)??;
        let code = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
        ensure!(code != Some(Code::Unimplemented), "{call} is not served");
        ensure!(
            (code != Some(Code::PermissionDenied)) == meets.contains(&need),
            "{call} needs {need}: {code:?}"
        );
    }
    Ok(())
}

async fn try_routes(tls: &Tls, url: &str, meets: &[&str]) -> Result<()> {
    let connector = tls.connector(Protocol::Http1, REQUEST_MAX);
    let client = HttpClient::builder(TokioExecutor::new()).build::<_, Empty<Bytes>>(connector);
    let status = async |method: &Method, path: &str| {
        let request = Request::builder().method(method).uri(format!("{url}{path}")).body(Empty::new())?;
        let response =
            timeout(REQUEST_MAX, client.request(request)).await.with_context(|| path.to_owned())??;
        let status = response.status().as_u16();
        // The connection is used again once the body is read. That of the event stream never ends.
        if !path.ends_with("/stream") {
            timeout(REQUEST_MAX, response.into_body().collect()).await??;
        }
        anyhow::Ok(status)
    };
    let mut routes = BTreeMap::<_, BTreeMap<_, _>>::new();
    for row in rows(ROUTES) {
        routes.entry(row[1]).or_default().insert(row[0], row[2]);
    }
    for (route, needs) in routes {
        let (path, query) = route.split_at(route.find('?').unwrap_or(route.len()));
        let words = path.split('/').map(|word| if word.starts_with('{') { "900001" } else { word });
        // A valid request for a profile would take 30 s.
        let query = if route.ends_with("/profile") { "?seconds=0" } else { query };
        let path = words.collect::<Vec<_>>().join("/") + query;
        for method in [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE] {
            let is_get = method == Method::GET;
            let need = match needs.get(method.as_str()) {
                Some(need) => need,
                None if !query.is_empty() => continue,
                None if is_get => "Read",
                None => needs.iter().find(|(method, _)| **method != "GET").map_or("Read", |(_, need)| need),
            };
            let mut tries = vec![(path.clone(), need)];
            if route.starts_with("/pd/api/") {
                tries.push((format!("/dashboard{path}"), if is_get { need } else { "Read" }));
            }
            for (path, need) in tries {
                let found = status(&method, &path).await?;
                ensure!((found != 403) == meets.contains(&need), "{method} {path} needs {need}: {found}");
            }
        }
    }
    Ok(())
}

/// Tries the calls of etcd whose need depends on their keys.
async fn try_keys(tls: &Tls, url: &str, cluster_id: u64, meets: &[&str]) -> Result<()> {
    let mut kv = KvClient::new(channel(tls, url).await?);
    for (key, to_write) in
        [("/test/key".to_owned(), "Operate"), (format!("/pd/{cluster_id}/config"), "nobody")]
    {
        let range = RangeRequest { key: key.clone().into(), ..Default::default() };
        ensure!(is_denied(kv.range(range).await)? != meets.contains(&"Read"), "a read of {key}");
        let put = PutRequest { key: key.clone().into(), ..Default::default() };
        let delete = DeleteRangeRequest { key: key.clone().into(), ..Default::default() };
        // A branch counts even if it is not executed.
        let failure = vec![RequestOp { request: Some(Operation::RequestPut(put.clone())) }];
        let rejections = [
            kv.put(put).await.err(),
            kv.delete_range(delete).await.err(),
            kv.txn(TxnRequest { failure, ..Default::default() }).await.err(),
        ];
        let expected = (!meets.contains(&to_write)).then_some(Code::PermissionDenied);
        let is_right =
            rejections.iter().all(|rejection| rejection.as_ref().map(tonic::Status::code) == expected);
        ensure!(is_right, "writes of {key}: {rejections:?}");
    }
    // All keys include the hashes of passwords.
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    ensure!(is_denied(kv.range(all).await)? != meets.contains(&"Admin"), "a read of all keys");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_gets_exactly_its_calls_and_routes() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(directory.path(), "authority")?;
    let files = authority.issue("pd", "member", VALID)?;
    let mut cluster = prepare(1, 0, &files, ROLES)?;
    cluster.start_members()?;
    let client = connect(&cluster, &Tls::client(files)?).await?;
    client.get_timestamp().await?;
    let url = &cluster.endpoints()[0];
    for (name, meets) in CALLERS {
        let tls = Tls::client(authority.issue(name, name, VALID)?)?;
        let keys = try_keys(&tls, url, client.cluster_id(), meets);
        tokio::try_join!(try_calls(&tls, url, meets), try_routes(&tls, url, meets), keys)
            .with_context(|| format!("with the certificate {name:?}"))?;
    }
    try_closed_page(&authority, url).await?;
    cluster.passed()
}

/// No role opens a prefix that is not published, because a proxy lends its certificate to every visitor.
async fn try_closed_page(authority: &Authority, url: &str) -> Result<()> {
    let tls = |name| anyhow::Ok(Tls::client(authority.issue(name, name, VALID)?)?);
    let (admin, stranger) = (tls("admin")?, tls("stranger")?);
    let client =
        HttpClient::builder(TokioExecutor::new()).build(admin.connector(Protocol::Http1, REQUEST_MAX));
    let body = Full::<Bytes>::from(r#"{"publish-web-page": "off"}"#);
    let changed = client.request(Request::post(format!("{url}/pd/api/v1/config")).body(body)?).await?;
    ensure!(changed.status() == 200, "{changed:?}");
    for (tls, path, status, text) in [
        (&admin, "/dashboard/pd/api/v1/config", 403, "NOT_PUBLISHED"),
        (&admin, "/pd/ui/pd/api/v1/config", 200, "data-dir"),
        (&stranger, "/dashboard/", 200, "not published"),
        (&stranger, "/pd/ui/", 403, "this needs"),
        (&stranger, "/pd/ui/pd/api/v1/config", 403, "this needs"),
    ] {
        let found = ask(tls, Method::GET, &format!("{url}{path}"), "").await?;
        ensure!(found.0 == status && found.1.contains(text), "{path}: {found:?}");
    }
    Ok(())
}
