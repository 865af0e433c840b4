//! Tests the health status and the limit for questions, with one member and a real socket.

use std::sync::Arc;
use std::time::Duration;

use pd_cluster::app_state::AppState;
use pd_cluster::metrics::Metrics;
use pd_cluster::{BootstrapError, LeaderSession, LeaderSessions};
use pd_limits::QUESTIONS;
use pd_member::pd::Pd;
use pd_records::config::{Config, Flags};
use proto::metapb;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::ports;

const DEADLINE: Duration = Duration::from_secs(120);

/// A member that leads, with its HTTP server.
struct ServedMember {
    pd: Arc<Pd>,
    app: AppState,
    address: String,
    served: JoinHandle<std::io::Result<()>>,
    _dir: tempfile::TempDir,
}

async fn member() -> ServedMember {
    let dir = tempfile::tempdir().unwrap();
    let peer = format!("http://127.0.0.1:{}", ports::free().unwrap());
    let client = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = client.local_addr().unwrap().to_string();
    let flags = Flags {
        name: Some("pd1".into()),
        data_dir: Some(dir.path().join("pd1")),
        initial_cluster: Some(format!("pd1={peer}")),
        peer_urls: Some(peer),
        client_urls: Some(format!("http://{address}")),
        ..Flags::default()
    };
    let pd = Arc::new(Pd::start(Config::load(&flags).unwrap()).await.unwrap());
    let metrics = Arc::new(Metrics::default());
    let sessions = LeaderSessions::start(Arc::clone(&pd), Arc::clone(&metrics), CancellationToken::new());
    let app = AppState::new(Arc::clone(&pd), sessions, metrics);
    let router = pd_http::routes(&app).merge(pd_http::v2_routes(&app));
    let served = tokio::spawn(async move { axum::serve(client, router).await });
    let ready = async {
        while pd.leadership.check().is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, ready).await.unwrap();
    ServedMember { pd, app, address, served, _dir: dir }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planner_that_hangs_is_reported_and_delays_neither_health_status_nor_metrics() {
    let ServedMember { pd, app, address, served, _dir } = member().await;
    let session = app.sessions.serve().await.unwrap();
    assert!(bootstrap(&session).await.is_ok());
    let knows = async |code: &str| {
        let (status, health) = get(&address, "/pd/api/v2/health").await;
        assert_eq!(status, 200);
        health["checks"].as_array().unwrap().iter().find(|check| check["code"] == code).cloned()
    };
    let reported = async |code: &str, is: bool| {
        let look = async { while knows(code).await.is_some() != is {} };
        tokio::time::timeout(DEADLINE, look).await.expect(code);
    };
    assert_eq!(knows("PLANNER_STUCK").await, None);

    // The owner's thread hangs, as with a lock or a bug.
    let (let_go, held) = std::sync::mpsc::channel::<()>();
    let cluster = session.cluster().unwrap();
    let hangs = tokio::spawn(async move { cluster.plan(move |_, _| held.recv().is_err()).await });
    reported("PLANNER_STUCK", true).await;
    let stuck = knows("PLANNER_STUCK").await.unwrap();
    assert_eq!((&stuck["severity"], &stuck["subjects"][0]["member"]), (&"degraded".into(), &"pd1".into()));
    assert!(stuck["since_ms"].as_u64().is_some(), "{stuck}");
    let scraped = text(&address, "/metrics").await;
    let line = "pd_health_check{code=\"PLANNER_STUCK\",severity=\"degraded\"} 1";
    assert!(scraped.contains(line), "{scraped}");

    drop(let_go);
    assert!(hangs.await.unwrap().unwrap());
    reported("PLANNER_STUCK", false).await;
    served.abort();
    pd.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planner_that_dies_is_counted_and_a_new_one_takes_its_place() {
    let ServedMember { pd, app, address, served, _dir } = member().await;
    let session = app.sessions.serve().await.unwrap();
    assert!(bootstrap(&session).await.is_ok());
    let deaths = async || {
        let scraped = text(&address, "/metrics").await;
        let line = scraped.lines().find_map(|line| line.strip_prefix("pd_planner_deaths_total "));
        line.map(str::to_owned).expect(&scraped)
    };
    assert_eq!(deaths().await, "0");

    let cluster = session.cluster().unwrap();
    assert!(cluster.plan(|_, _| panic!("a defect, for a test")).await.is_err());
    tokio::time::timeout(DEADLINE, session.ended()).await.unwrap();
    let anew = async {
        loop {
            let next = app.sessions.serve().await;
            if let Some(next) = next.ok().filter(|next| !Arc::ptr_eq(next, &session)) {
                break next;
            }
        }
    };
    let next = tokio::time::timeout(DEADLINE, anew).await.unwrap();
    assert_eq!(next.term, session.term, "leadership was not lost");
    assert!(next.cluster().unwrap().plan(|planner, _| planner.is_prepared()).await.is_ok());
    assert_eq!(deaths().await, "1");
    served.abort();
    pd.stop().await;
}

/// Threads for blocking work in the test that uses all of them.
const BLOCKING_THREADS: usize = 4;

#[test]
fn a_disk_that_hangs_delays_neither_health_status_nor_metrics() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).max_blocking_threads(BLOCKING_THREADS).enable_all().build();
    runtime.unwrap().block_on(async {
        let ServedMember { pd, app, address, served, _dir } = member().await;
        let session = app.sessions.serve().await.unwrap();
        let bootstrapped = async || get(&address, "/pd/api/v2/health").await.1["bootstrapped"].clone();
        let on_disk = async || {
            let scraped = text(&address, "/metrics").await;
            assert!(scraped.contains("pd_tso_events"), "it still reports what is in memory: {scraped}");
            ["pd_cluster_id", "etcd_mvcc_db_total_size_in_bytes"].map(|name| scraped.contains(name))
        };
        assert_eq!((bootstrapped().await, on_disk().await), (Value::Bool(false), [true; 2]));

        let hung = hang_reads();
        assert_eq!((bootstrapped().await, on_disk().await), (Value::Null, [false; 2]));
        drop(hung);
        let begun = async { while bootstrap(&session).await.is_err() {} };
        tokio::time::timeout(DEADLINE, begun).await.unwrap();
        let reported = async { while bootstrapped().await != Value::Bool(true) {} };
        tokio::time::timeout(DEADLINE, reported).await.unwrap();

        let hung = hang_reads();
        assert_eq!(bootstrapped().await, Value::Bool(true), "once it was, it stays so");
        assert_eq!(on_disk().await, [false; 2]);
        drop(hung);
        served.abort();
        pd.stop().await;
    });
}

/// Occupies all threads for blocking work until the senders are dropped, like a disk that does not answer.
fn hang_reads() -> Vec<std::sync::mpsc::Sender<()>> {
    let hang = |_| {
        let (answers, hangs) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || hangs.recv().is_err());
        answers
    };
    (0..BLOCKING_THREADS).map(hang).collect()
}

async fn bootstrap(session: &LeaderSession) -> Result<(), BootstrapError> {
    let store =
        metapb::Store { id: 1, address: ports::store_address(1).unwrap(), ..metapb::Store::default() };
    let region = metapb::Region {
        id: 2,
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
        peers: vec![metapb::Peer { id: 3, store_id: 1, ..metapb::Peer::default() }],
        ..metapb::Region::default()
    };
    session.bootstrap(Some(store), Some(region)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_beyond_the_bound_are_refused_and_the_health_status_is_not() {
    let ServedMember { pd, app: _app, address, served, _dir } = member().await;
    let (status, health) = get(&address, "/pd/api/v2/health").await;
    assert_eq!((status, health["verdict"].as_str()), (200, Some("attention")), "{health}");
    assert_eq!(health["checks"][0]["code"], "NOT_BOOTSTRAPPED");
    assert_eq!((&health["bootstrapped"], &health["leader"]), (&Value::Bool(false), &Value::from("pd1")));

    let places = QUESTIONS.take(QUESTIONS.max()).await;
    for path in ["/pd/api/v2/why/region/1", "/pd/api/v2/why/store/1", "/pd/api/v2/map"] {
        let (status, refused) = get(&address, path).await;
        assert_eq!((status, &refused["code"]), (503, &Value::from("BUSY")), "{path}: {refused}");
        assert!(refused["retry_after_ms"].as_u64().is_some_and(|ms| ms > 0), "{refused}");
    }
    assert_eq!(get(&address, "/pd/api/v2/health").await.0, 200, "the health status is reported in any case");
    drop(places);
    let (status, refused) = get(&address, "/pd/api/v2/why/region/1").await;
    assert_eq!((status, &refused["code"]), (503, &Value::from("NOT_BOOTSTRAPPED")));
    served.abort();
    pd.stop().await;
}

async fn get(address: &str, path: &str) -> (u16, Value) {
    let answer = text(address, path).await;
    let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
    let body = answer.split_once("\r\n\r\n").unwrap().1;
    (status, serde_json::from_str(body).expect(&answer))
}

/// Header and body of the answer.
async fn text(address: &str, path: &str) -> String {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    tokio::time::timeout(DEADLINE, exchange).await.unwrap()
}
