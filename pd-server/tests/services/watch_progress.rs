//! Tests the progress responses of watches. etcd's client resumes a watch after the last revision that it was
//! told, so a response that is too low makes it repeat events.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest};

use crate::etcd::{next, put, watch_stream};
use crate::server::Server;

const PROGRESS: RequestUnion = RequestUnion::ProgressRequest(WatchProgressRequest {});

#[tokio::test]
async fn progress_is_never_below_the_start_of_a_watch() {
    let server = Server::start();
    let channel = server.channel().await;
    let mut kv = KvClient::new(channel.clone());
    let start_revision = kv.put(put("/other", "")).await.unwrap().into_inner().header.unwrap().revision + 50;
    let asked = WatchCreateRequest { key: "/p".into(), start_revision, ..Default::default() };
    let (requests, mut responses) = watch_stream(channel, asked).await;
    requests.send(PROGRESS).unwrap();
    for _ in 0..50 {
        kv.put(put("/other", "")).await.unwrap();
    }
    let progress = next(&mut responses).await.header.unwrap().revision;
    assert!(progress >= start_revision - 1, "a watch from {start_revision} got the progress {progress}");
}

#[tokio::test]
async fn progress_is_never_below_a_delivered_event() {
    let server = Server::start();
    let (own, other) = (server.channel().await, server.channel().await);
    let asked = WatchCreateRequest { key: "/p".into(), ..Default::default() };
    let (requests, mut responses) = watch_stream(own, asked.clone()).await;
    // A member wakes all watches before it announces a revision, so many other watches prolong the time in
    // between.
    let filters = vec![FilterType::Noput.into()];
    let silent = WatchCreateRequest { range_end: "/q".into(), filters, ..asked };
    let (more, mut created) = watch_stream(other.clone(), silent.clone()).await;
    for _ in 0..20 {
        (0..100).for_each(|_| more.send(RequestUnion::CreateRequest(silent.clone())).unwrap());
        for _ in 0..100 {
            next(&mut created).await;
        }
    }
    tokio::spawn(async move { while KvClient::new(other.clone()).put(put("/p", "")).await.is_ok() {} });
    let (mut events, mut last_event) = (0, 0);
    requests.send(PROGRESS).unwrap();
    while events < 100 {
        let response = next(&mut responses).await;
        if let Some(event) = response.events.last() {
            last_event = event.kv.as_ref().unwrap().mod_revision;
            events += 1;
        } else {
            let progress = response.header.unwrap().revision;
            assert!(progress >= last_event, "the progress {progress} follows the event at {last_event}");
            requests.send(PROGRESS).unwrap();
        }
    }
}
