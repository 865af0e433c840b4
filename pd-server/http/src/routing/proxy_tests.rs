//! Tests the proxy with a real member, and handlers that the test controls.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use axum::response::IntoResponse;
use http::Method;
use http_body_util::BodyExt;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use pd_member::pd::Pd;
use pd_records::config::{Config, Flags};
use testkit::cluster::ports;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::routing::nothing_done;

const DEADLINE: Duration = Duration::from_secs(120);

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
    let app = AppState::start(pd, &CancellationToken::new());
    let leads = async {
        while app.pd.leadership.check().is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(DEADLINE, leads).await.unwrap();
    app
}

async fn send(app: AppState, route: Route) -> (u16, String) {
    let request = Request::builder().method(&route.method).body(Bytes::new()).unwrap();
    let context = RequestContext::for_test(&app.pd.limits);
    let response = timeout(DEADLINE, respond(&app, &route, &request, &context)).await.unwrap();
    let status = response.status().as_u16();
    let text = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(text.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_leader_sends_only_what_is_true_without_leadership() {
    let dir = tempfile::tempdir().unwrap();
    let app = lone_leader(&dir).await;
    let (entered, resume) = (Arc::new(Notify::new()), Arc::new(Semaphore::new(0)));
    let route = |method, status: u16| {
        let (entered, resume) = (Arc::clone(&entered), Arc::clone(&resume));
        Route::new(method, "/", Read, Leader, move || async move {
            entered.notify_one();
            resume.acquire().await.unwrap().forget();
            (StatusCode::from_u16(status).unwrap(), "made from state")
        })
    };
    let unknown = "whether the request was carried out is not known";
    let mut requests = Vec::new();
    for (route, status, text) in [
        (route(Method::GET, 200), 503, "leader"),
        (route(Method::GET, 404), 503, "leader"),
        (route(Method::GET, 503), 503, "leader"),
        (route(Method::DELETE, 200), 503, unknown),
        (route(Method::DELETE, 404), 503, unknown),
        (route(Method::DELETE, 503), 503, "made from state"),
        (route(Method::POST, 200).moves_leadership(), 200, "made from state"),
        (route(Method::POST, 500).moves_leadership(), 503, unknown),
    ] {
        requests.push((tokio::spawn(send(app.clone(), route)), status, text));
        entered.notified().await;
    }
    // All requests are in their handlers when leadership is lost.
    app.pd.stop().await;
    assert!(app.pd.leadership.check().is_err());
    resume.add_permits(requests.len());
    for (response, status, text) in requests {
        let response = response.await.unwrap();
        assert!(response.0 == status && response.1.contains(text), "{response:?} instead of {status} {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_effect_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let app = lone_leader(&dir).await;
    let was_called = Arc::new(AtomicBool::new(false));
    let handler = move || async move {
        if was_called.swap(true, Relaxed) { "done".into_response() } else { nothing_done() }
    };
    assert_eq!(send(app.clone(), Route::post("/", Read, Leader, handler)).await, (200, "done".to_owned()));
    app.pd.stop().await;
}
