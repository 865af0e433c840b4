//! Tests the health status and the limit for questions, with one member and a real socket.

use std::sync::Arc;

use pd_app::AppState;
use pd_cluster::{BootstrapError, LeaderSession};
use pd_front::Front;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::boot::first_store;
use crate::server::{TIMEOUT, send_json};
use crate::skewed_group::SkewedGroup;

/// Starts a group of one, and serves its HTTP API. Unlike with `server::run`, the test has access to the
/// leader's session.
async fn member() -> (SkewedGroup, AppState, String) {
    let group = SkewedGroup::start(&[0]).await;
    let (pd, stop) = (group.members[0].pd(), CancellationToken::new());
    let app = AppState::start(Arc::clone(pd), &stop);
    let grpc = pd_grpc::api(&app);
    let http = pd_http::api(&app, Arc::clone(&grpc), &stop).unwrap();
    let front = Front { grpc, http, limits: Arc::clone(&pd.limits), gate: None };
    let address = group.members[0].address.clone();
    let socket = Arc::new(TcpListener::bind(&address).await.unwrap());
    tokio::spawn(front.serve(vec![socket], pd.config.tls.clone(), stop));
    group.elect(0).await;
    (group, app, address)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planner_that_hangs_is_reported_and_delays_neither_health_status_nor_metrics() {
    let (group, app, address) = member().await;
    let session = app.sessions.serve().await.unwrap();
    assert!(bootstrap(&session).await.is_ok());
    let knows = async |code: &str| {
        let (status, health) = get(&address, "/pd/api/v2/health").await;
        assert_eq!(status, 200);
        health["checks"].as_array().unwrap().iter().find(|check| check["code"] == code).cloned()
    };
    let reported = async |code: &str, is: bool| {
        let look = async { while knows(code).await.is_some() != is {} };
        tokio::time::timeout(TIMEOUT, look).await.expect(code);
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
    let scraped = request(&address, "/metrics").await.1;
    let line = "pd_health_check{code=\"PLANNER_STUCK\",severity=\"degraded\"} 1";
    assert!(scraped.contains(line), "{scraped}");

    drop(let_go);
    assert!(hangs.await.unwrap().unwrap());
    reported("PLANNER_STUCK", false).await;
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planner_that_dies_is_counted_and_a_new_one_takes_its_place() {
    let (group, app, address) = member().await;
    let session = app.sessions.serve().await.unwrap();
    assert!(bootstrap(&session).await.is_ok());
    let deaths = async || {
        let scraped = request(&address, "/metrics").await.1;
        let line = scraped.lines().find_map(|line| line.strip_prefix("pd_planner_deaths_total "));
        line.map(str::to_owned).expect(&scraped)
    };
    assert_eq!(deaths().await, "0");

    let cluster = session.cluster().unwrap();
    assert!(cluster.plan(|_, _| panic!("a defect, for a test")).await.is_err());
    tokio::time::timeout(TIMEOUT, session.ended()).await.unwrap();
    let anew = async {
        loop {
            let next = app.sessions.serve().await;
            if let Some(next) = next.ok().filter(|next| !Arc::ptr_eq(next, &session)) {
                break next;
            }
        }
    };
    let next = tokio::time::timeout(TIMEOUT, anew).await.unwrap();
    assert_eq!(next.term, session.term, "leadership was not lost");
    assert!(next.cluster().unwrap().plan(|planner, _| planner.is_prepared()).await.is_ok());
    assert_eq!(deaths().await, "1");
    group.stop().await;
}

/// Threads for blocking work in the test that uses all of them.
const BLOCKING_THREADS: usize = 4;

#[test]
fn a_disk_that_hangs_delays_neither_health_status_nor_metrics() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).max_blocking_threads(BLOCKING_THREADS).enable_all().build();
    runtime.unwrap().block_on(async {
        let (group, app, address) = member().await;
        let session = app.sessions.serve().await.unwrap();
        // The route runs on the dashboard's runtime, whose threads this test cannot occupy, so it asks the
        // monitor directly.
        let bootstrapped = async || app.health_monitor.health().await.bootstrapped;
        let on_disk = async || {
            let scraped = request(&address, "/metrics").await.1;
            assert!(scraped.contains("pd_tso_events"), "it still reports what is in memory: {scraped}");
            ["pd_cluster_id", "etcd_mvcc_db_total_size_in_bytes"].map(|name| scraped.contains(name))
        };
        assert_eq!((bootstrapped().await, on_disk().await), (Some(false), [true; 2]));

        let hung = hang_reads();
        assert_eq!((bootstrapped().await, on_disk().await), (None, [false; 2]));
        drop(hung);
        let begun = async { while bootstrap(&session).await.is_err() {} };
        tokio::time::timeout(TIMEOUT, begun).await.unwrap();
        let reported = async { while bootstrapped().await != Some(true) {} };
        tokio::time::timeout(TIMEOUT, reported).await.unwrap();

        let hung = hang_reads();
        assert_eq!(bootstrapped().await, Some(true), "once it was, it stays so");
        assert_eq!(on_disk().await, [false; 2]);
        drop(hung);
        group.stop().await;
    });
}

/// Occupies all threads for blocking work until the senders are dropped, like a disk that does not respond.
fn hang_reads() -> Vec<std::sync::mpsc::Sender<()>> {
    let hang = |_| {
        let (responses, hangs) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || hangs.recv().is_err());
        responses
    };
    (0..BLOCKING_THREADS).map(hang).collect()
}

async fn bootstrap(session: &LeaderSession) -> Result<(), BootstrapError> {
    let (store, region) = first_store();
    session.bootstrap(Some(store), Some(region)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_beyond_the_bound_are_rejected_and_the_health_status_is_not() {
    let (group, app, address) = member().await;
    let (status, health) = get(&address, "/pd/api/v2/health").await;
    assert_eq!((status, health["verdict"].as_str()), (200, Some("attention")), "{health}");
    assert_eq!(health["checks"][0]["code"], "NOT_BOOTSTRAPPED");
    assert_eq!((&health["bootstrapped"], &health["leader"]), (&Value::Bool(false), &Value::from("pd1")));

    let permits = app.pd.limits.questions.take(app.pd.limits.questions.max()).await;
    for path in ["/pd/api/v2/why/region/1", "/pd/api/v2/why/store/1", "/pd/api/v2/map"] {
        let (status, refused) = get(&address, path).await;
        assert_eq!((status, &refused["code"]), (503, &Value::from("BUSY")), "{path}: {refused}");
        assert!(refused["retry_after_ms"].as_u64().is_some_and(|ms| ms > 0), "{refused}");
    }
    assert_eq!(get(&address, "/pd/api/v2/health").await.0, 200, "the health status is reported in any case");
    drop(permits);
    let (status, refused) = get(&address, "/pd/api/v2/why/region/1").await;
    assert_eq!((status, &refused["code"]), (503, &Value::from("NOT_BOOTSTRAPPED")));
    group.stop().await;
}

async fn get(address: &str, path: &str) -> (u16, Value) {
    let (status, body) = request(address, path).await;
    (status, serde_json::from_str(&body).expect(&body))
}

async fn request(address: &str, path: &str) -> (u16, String) {
    tokio::time::timeout(TIMEOUT, send_json(address, "GET", path, &Value::Null)).await.unwrap()
}
