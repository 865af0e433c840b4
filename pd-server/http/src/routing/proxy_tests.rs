//! Tests the middleware with a real member and a handler that waits for a signal of the test.

use std::sync::Arc;

use axum::routing::any;
use axum::{Router, middleware};
use http_body_util::BodyExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use pd_cluster::LeaderSessions;
use pd_cluster::app_state::AppState;
use pd_cluster::metrics::Metrics;
use pd_member::pd::Pd;
use pd_records::config::{Config, Flags};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::*;

#[allow(dead_code, reason = "the crate `tests` uses the rest")]
#[path = "../../../../tests/src/cluster/ports.rs"]
mod ports;

const DEADLINE: Duration = Duration::from_secs(120);

#[test]
fn only_listed_paths_are_answered_without_the_leader() {
    assert!(ANSWERED_HERE.is_sorted());
    for (path, here) in [
        ("/pd/api/v1/config", false),
        ("/pd/api/v1/config/schedule", false),
        ("/pd/api/v2/config", true),
        ("/pd/api/v1/admin/log", true),
        ("/pd/api/v1/members", false),
        ("/pd/api/v2/docs/index.html", true),
        ("/pd/api/v2/why/region/7", false),
    ] {
        assert_eq!(is_answered_here(path), here, "{path}");
    }
}

#[test]
fn only_what_is_true_without_leadership_is_reported_without_it() {
    for (method, path, status, stands) in [
        (Method::GET, "/pd/api/v1/stores", 200, false),
        (Method::GET, "/pd/api/v1/region/id/1", 404, false),
        (Method::GET, "/pd/api/v1/region/id/1", 503, false),
        (Method::DELETE, "/pd/api/v1/store/1", 200, false),
        (Method::DELETE, "/pd/api/v1/store/1", 404, false),
        (Method::DELETE, "/pd/api/v1/store/1", 503, true),
        (Method::POST, "/pd/api/v1/leader/resign", 200, true),
        (Method::POST, "/pd/api/v1/leader/transfer/x", 500, false),
        (Method::DELETE, "/pd/api/v1/members/name/x", 200, true),
        (Method::DELETE, "/pd/api/v1/members/name/x", 404, false),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        assert_eq!(stands_without_leadership(&method, path, status), stands, "{method} {path} {status}");
    }
}

/// A group of one member, which leads.
async fn lone_leader(dir: &tempfile::TempDir) -> AppState {
    let free = || format!("http://127.0.0.1:{}", ports::free().unwrap());
    let (peer, client) = (free(), free());
    let flags = Flags {
        name: Some("pd1".into()),
        data_dir: Some(dir.path().join("pd1")),
        initial_cluster: Some(format!("pd1={peer}")),
        peer_urls: Some(peer),
        client_urls: Some(client),
        ..Flags::default()
    };
    let pd = Arc::new(Pd::start(Config::load(&flags).unwrap()).await.unwrap());
    let metrics = Arc::new(Metrics::default());
    let sessions = LeaderSessions::start(Arc::clone(&pd), Arc::clone(&metrics), CancellationToken::new());
    let leads = async {
        while pd.leadership.check().is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, leads).await.unwrap();
    AppState::new(Arc::clone(&pd), sessions, metrics)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_of_a_former_leader_is_not_sent() {
    let dir = tempfile::tempdir().unwrap();
    let app = lone_leader(&dir).await;
    let (entered, go_on) = (Arc::new(Notify::new()), Arc::new(tokio::sync::Semaphore::new(0)));
    let handler = {
        let (entered, go_on) = (Arc::clone(&entered), Arc::clone(&go_on));
        move || async move {
            entered.notify_one();
            go_on.acquire().await.unwrap().forget();
            "made from state"
        }
    };
    let router =
        Router::new().fallback(any(handler)).layer(middleware::from_fn_with_state(app.clone(), forward));
    let service = TowerToHyperService::new(router);
    let ask = |method: Method, path: &str| {
        let request = http::Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
        let answer = service.call(request);
        tokio::spawn(async move {
            let answer = answer.await.unwrap();
            let status = answer.status().as_u16();
            let text = answer.into_body().collect().await.unwrap().to_bytes();
            (status, String::from_utf8(text.to_vec()).unwrap())
        })
    };

    let kept = ask(Method::GET, "/pd/api/v1/stores");
    entered.notified().await;
    go_on.add_permits(1);
    assert_eq!(kept.await.unwrap(), (200, "made from state".to_owned()), "while it leads");

    // Three requests are in the handler when leadership is lost.
    let mut asked = Vec::new();
    for (method, path) in [
        (Method::GET, "/pd/api/v1/stores"),
        (Method::POST, "/pd/api/v1/operators"),
        (Method::POST, "/pd/api/v1/leader/resign"),
    ] {
        asked.push(ask(method, path));
        entered.notified().await;
    }
    app.pd.stop().await;
    assert!(app.pd.leadership.check().is_err());
    go_on.add_permits(asked.len());
    let mut answers = Vec::new();
    for answer in asked {
        answers.push(tokio::time::timeout(DEADLINE, answer).await.unwrap().unwrap());
    }
    let (status, text) = &answers[0];
    assert!(*status == 503 && !text.contains("made from state"), "{status} {text}");
    let (status, text) = &answers[1];
    assert!(
        *status == 503 && text.contains("whether the request was carried out is not known"),
        "{status} {text}"
    );
    assert_eq!(answers[2], (200, "made from state".to_owned()), "the leadership transfer succeeded");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_effect_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let app = lone_leader(&dir).await;
    let asked = Arc::new(std::sync::atomic::AtomicU32::new(0));
    let handler = {
        let asked = Arc::clone(&asked);
        move || async move {
            let first = asked.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 0;
            let mut answer = Response::new(Body::from(if first { "not leader" } else { "done" }));
            if first {
                *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                answer = leader_connection::nothing_done(answer);
            }
            answer
        }
    };
    let router =
        Router::new().fallback(any(handler)).layer(middleware::from_fn_with_state(app.clone(), forward));
    let request = http::Request::post("/pd/api/v1/members/name/pd1").body(Body::from("{}")).unwrap();
    let answer = TowerToHyperService::new(router).call(request).await.unwrap();
    let status = answer.status().as_u16();
    let text = answer.into_body().collect().await.unwrap().to_bytes();
    assert_eq!((status, &text[..]), (200, &b"done"[..]));
    assert_eq!(asked.load(std::sync::atomic::Ordering::Relaxed), 2);
    app.pd.stop().await;
}
