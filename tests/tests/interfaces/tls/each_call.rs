//! Tries each role with each gRPC call and HTTP route of the server's table, and with the page. Requests have no content, so
//! that those that are allowed change nothing.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::header::CONTENT_TYPE;
use hyper::{Method, Request};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use tests::certificates::{Authority, VALID};
use tls::{Protocol, Tls};
use tokio::time::timeout;
use tonic::Code;

use super::{REQUEST_MAX, ROLES, channel, connect, is_denied, prepare};

/// The source code with the table. The unit tests there check that it has all calls and routes.
const NEEDS: &str = include_str!("../../../../pd-server/records/src/access/needs.rs");

/// Each certificate, with the needs of the table that it meets. This follows `docs/security.md`.
const CALLERS: [(&str, &[&str]); 6] = [
    ("stranger", &["NOTHING"]),
    ("read", &["NOTHING", "KEYS", "READ"]),
    ("operate", &["NOTHING", "KEYS", "READ", "WRITES", "OPERATE"]),
    ("store", &["NOTHING", "KEYS", "READ", "WRITES", "OPERATE", "STORE"]),
    ("admin", &["NOTHING", "KEYS", "READ", "WRITES", "OPERATE", "ADMIN"]),
    ("member", &["NOTHING", "KEYS", "READ", "WRITES", "OPERATE", "STORE", "ADMIN", "MEMBER"]),
];

/// Routes that answer each method like `GET`, as in tikv/pd.
const ANY_METHOD: [&str; 2] = ["/pd/api/v1/cluster/status", "/pd/api/v1/replication_mode/status"];

/// The rows of a table in [`NEEDS`], each with a path and its needs.
fn rows(table: &str) -> Result<Vec<Vec<&'static str>>> {
    let (_, rest) = NEEDS.split_once(&format!("pub const {table}:")).context("the table")?;
    let lines = rest.lines().skip(1).take_while(|line| *line != "];");
    let cells =
        |line: &'static str| line.split(',').map(|cell| cell.trim_matches([' ', '(', '"', ')'])).collect();
    let rows: Vec<Vec<&str>> = lines.map(cells).collect();
    ensure!(rows.len() > 100, "only {} rows of {table} were read", rows.len());
    Ok(rows)
}

async fn try_calls(tls: &Tls, url: &str, meets: &[&str]) -> Result<()> {
    let connector = tls.connector(Protocol::Grpc, REQUEST_MAX);
    let client =
        HttpClient::builder(TokioExecutor::new()).http2_only(true).build::<_, Empty<Bytes>>(connector);
    for row in rows("CALLS")? {
        let (call, need) = (row[0], row[1]);
        let request = Request::post(format!("{url}{call}")).header(CONTENT_TYPE, "application/grpc");
        let answer =
            timeout(REQUEST_MAX, client.request(request.body(Empty::new())?)).await.context(call)??;
        let code = answer.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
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
        let answer =
            timeout(REQUEST_MAX, client.request(request)).await.with_context(|| path.to_owned())??;
        let status = answer.status().as_u16();
        // The connection is used again once the body is read. That of the event stream never ends.
        if !path.ends_with("/stream") {
            timeout(REQUEST_MAX, answer.into_body().collect()).await??;
        }
        anyhow::Ok(status)
    };
    for row in rows("ROUTES")? {
        let (route, to_read, to_change) = (row[0], row[1], row[2]);
        let words = route.split('/').map(|word| if word.starts_with('{') { "900001" } else { word });
        let path = words.collect::<Vec<_>>().join("/");
        for method in [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE] {
            let need = if method == Method::GET { to_read } else { to_change };
            let is_allowed = meets.contains(&need);
            let found = status(&method, &path).await?;
            ensure!((found != 403) == is_allowed, "{method} {route} needs {need}: {found}");
            let only_reads = method == Method::GET || ANY_METHOD.contains(&route);
            if !only_reads && need == "READ" && !matches!(found, 403..=405) {
                bail!("{method} {route} has a handler, but needs only the role read: {found}");
            }
            // The page has the same routes below its own path.
            if route.starts_with("/pd/api/") && (method == Method::GET || !is_allowed) {
                let found = status(&method, &format!("/dashboard{path}")).await?;
                ensure!((found != 403) == is_allowed, "{method} /dashboard{route} needs {need}: {found}");
            }
        }
    }
    Ok(())
}

/// Tries the calls of etcd whose need depends on their keys.
async fn try_keys(tls: &Tls, url: &str, cluster_id: u64, meets: &[&str]) -> Result<()> {
    let mut kv = KvClient::new(channel(tls, url).await?);
    for (key, to_write) in
        [("/test/key".to_owned(), "OPERATE"), (format!("/pd/{cluster_id}/config"), "nobody")]
    {
        let range = RangeRequest { key: key.clone().into(), ..Default::default() };
        ensure!(is_denied(kv.range(range).await)? != meets.contains(&"READ"), "a read of {key}");
        let put = PutRequest { key: key.clone().into(), ..Default::default() };
        let delete = DeleteRangeRequest { key: key.clone().into(), ..Default::default() };
        // A branch counts even if it is not executed.
        let failure = vec![RequestOp { request: Some(Operation::RequestPut(put.clone())) }];
        let refusals = [
            kv.put(put).await.err(),
            kv.delete_range(delete).await.err(),
            kv.txn(TxnRequest { failure, ..Default::default() }).await.err(),
        ];
        let expected = (!meets.contains(&to_write)).then_some(Code::PermissionDenied);
        let is_right = refusals.iter().all(|refusal| refusal.as_ref().map(tonic::Status::code) == expected);
        ensure!(is_right, "writes of {key}: {refusals:?}");
    }
    // All keys include the hashes of passwords.
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    ensure!(is_denied(kv.range(all).await)? != meets.contains(&"ADMIN"), "a read of all keys");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_gets_exactly_its_calls_and_routes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path(), "authority")?;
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
    cluster.passed()
}
