//! Tests settings that TiDB shares with stores and tools, on any member.

use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{self, ErrorType, EventType, GlobalConfigItem};
use tonic::Code;
use tonic::transport::Channel;

use crate::server::{Server, TIMEOUT};

const PATH: &str = "/global/config/";

fn change(kind: EventType, name: &str, payload: &str) -> GlobalConfigItem {
    let payload = payload.as_bytes().to_vec().into();
    GlobalConfigItem { kind: kind.into(), name: name.into(), payload, ..Default::default() }
}

/// Repeats a call that can be repeated, because a busy machine can delay heartbeats until another member is
/// elected.
async fn while_a_leader_is_elected<T>(
    mut call: impl AsyncFnMut() -> Result<tonic::Response<T>, tonic::Status>,
) -> Result<T, tonic::Status> {
    let began = Instant::now();
    loop {
        match call().await {
            Err(status) if status.message().contains("not leader") && began.elapsed() < TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            result => return result.map(tonic::Response::into_inner),
        }
    }
}

async fn store(pd: &mut PdClient<Channel>, changes: Vec<GlobalConfigItem>) -> Result<(), tonic::Status> {
    let request = pdpb::StoreGlobalConfigRequest { changes, config_path: PATH.into() };
    let response = while_a_leader_is_elected(async || pd.store_global_config(request.clone()).await).await?;
    assert_eq!(response.error, None);
    Ok(())
}

async fn load(
    pd: &mut PdClient<Channel>,
    path: &str,
    names: &[&str],
) -> Result<pdpb::LoadGlobalConfigResponse, tonic::Status> {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let request = pdpb::LoadGlobalConfigRequest { names, config_path: path.into() };
    while_a_leader_is_elected(async || pd.load_global_config(request.clone()).await).await
}

#[tokio::test]
async fn any_member_stores_loads_and_watches_settings() {
    let servers = Server::group(3);
    let mut members = Vec::new();
    for server in &servers {
        members.push(server.connect().await.client);
    }
    let text = GlobalConfigItem { name: "by_value".into(), value: "text".into(), ..Default::default() };
    store(&mut members[0], vec![change(EventType::Put, "a", "1"), text]).await.unwrap();
    for pd in &mut members {
        let all = load(pd, "", &[]).await.unwrap();
        let items: Vec<_> =
            all.items.iter().map(|item| (item.name.as_str(), item.payload.as_ref())).collect();
        assert_eq!(items, [("/global/config/a", &b"1"[..]), ("/global/config/by_value", &b"text"[..])]);
        let of_old_client = load(pd, "", &["by_value"]).await.unwrap().items;
        assert_eq!(of_old_client[0].value, "text", "TiCDC v6.5 sends no path and reads no payload");
        let named = load(pd, PATH, &["a", "nope"]).await.unwrap().items;
        assert_eq!((named[0].name.as_str(), named[0].payload.as_ref()), ("a", &b"1"[..]));
        let error = named[1].error.clone().unwrap();
        assert_eq!(
            (error.r#type(), error.message.as_str()),
            (ErrorType::GlobalConfigNotFound, "key nope not found")
        );

        let watch = pdpb::WatchGlobalConfigRequest { config_path: PATH.into(), revision: all.revision + 1 };
        let mut changes = pd.watch_global_config(watch).await.unwrap().into_inner();
        store(pd, vec![change(EventType::Put, "b", "2")]).await.unwrap();
        store(pd, vec![change(EventType::Delete, "b", ""), change(EventType::Delete, "never", "")])
            .await
            .unwrap();
        let mut seen = Vec::new();
        while seen.len() < 2 {
            let next = tokio::time::timeout(TIMEOUT, changes.message()).await.unwrap().unwrap().unwrap();
            assert!(next.header.is_none() && next.revision > all.revision);
            seen.extend(next.changes.into_iter().map(|item| (item.kind(), item.name, item.payload)));
        }
        let of_b = |kind| (kind, "/global/config/b".to_owned(), Bytes::from("2"));
        let expected = vec![of_b(EventType::Put), of_b(EventType::Delete)];
        assert_eq!(seen, expected, "what was removed comes with its last value");
    }
}

/// TiKV 7.1 to 7.5 sends this request every second.
#[tokio::test]
async fn stores_of_version_7_read_resource_groups() {
    let server = Server::start();
    let mut pd = server.connect().await.client;
    let groups = load(&mut pd, "resource_group/settings", &[]).await.unwrap();
    assert_eq!(groups.items[0].name, "resource_group/settings/default");
    assert!(groups.revision > 0 && !groups.items[0].payload.is_empty());
    let controller = load(&mut pd, "resource_group/controller", &[]).await.unwrap();
    assert!(controller.items[0].payload.starts_with(b"{"));
    let watch = pdpb::WatchGlobalConfigRequest {
        config_path: "resource_group/settings".into(),
        revision: groups.revision,
    };
    let mut changes = pd.watch_global_config(watch).await.unwrap().into_inner();
    let silent = tokio::time::timeout(Duration::from_millis(200), changes.message()).await;
    assert!(silent.is_err(), "the watch stays open: {silent:?}");
}

#[tokio::test]
async fn wrong_settings_are_rejected_by_name_and_nothing_is_stored() {
    let server = Server::start();
    let mut pd = server.connect().await.client;
    let good = || change(EventType::Put, "good", "1");
    let twice = store(&mut pd, vec![good(), good()]).await.unwrap_err();
    let unnamed = store(&mut pd, vec![good(), change(EventType::Put, "", "1")]).await.unwrap_err();
    let elsewhere = load(&mut pd, "/pd", &[]).await.unwrap_err();
    let request = pdpb::StoreGlobalConfigRequest {
        changes: vec![good()],
        config_path: "resource_group/settings".into(),
    };
    let groups = pd.store_global_config(request).await.unwrap_err();
    for (refused, word) in [
        (twice, "/global/config/good"),
        (unnamed, "name"),
        (elsewhere, "config_path /pd"),
        (groups, "config_path resource_group"),
    ] {
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        assert!(refused.message().contains(word), "{refused}");
    }
    assert!(load(&mut pd, "", &[]).await.unwrap().items.is_empty());
}
