//! Tests the calls with which TiDB reads logs and machines of members.

use proto::diagnosticspb::diagnostics_client::DiagnosticsClient;
use proto::diagnosticspb::{
    LogLevel, LogMessage, SearchLogRequest, ServerInfoItem, ServerInfoRequest, ServerInfoType,
};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::server::Server;

async fn connect(server: &Server) -> DiagnosticsClient<Channel> {
    server.connect().await;
    DiagnosticsClient::connect(server.url()).await.unwrap()
}

async fn search(
    client: &mut DiagnosticsClient<Channel>,
    request: SearchLogRequest,
) -> Result<Vec<LogMessage>, Status> {
    let mut responses = client.search_log(request).await?.into_inner();
    let mut found = Vec::new();
    while let Some(response) = responses.message().await? {
        assert!(!response.messages.is_empty(), "TiDB reads nothing after an empty message");
        found.extend(response.messages);
    }
    Ok(found)
}

#[tokio::test]
async fn the_log_of_a_member_is_searched() {
    let server = Server::with_log_file();
    let mut client = connect(&server).await;
    let starts = SearchLogRequest {
        levels: vec![LogLevel::Info.into(), LogLevel::Error.into()],
        patterns: vec!["pd-server starts".into(), "^pd_server: .*version=".into()],
        ..Default::default()
    };
    let found = search(&mut client, starts.clone()).await.unwrap();
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(found[0].level(), LogLevel::Info);
    let time = found[0].time;
    assert!(time > 1_700_000_000_000, "ms since 1970: {time}");
    for (start_time, end_time, count) in [(time, time, 1), (1, time - 1, 0), (time + 1, 0, 0)] {
        let request = SearchLogRequest { start_time, end_time, ..starts.clone() };
        assert_eq!(search(&mut client, request).await.unwrap().len(), count, "{start_time} to {end_time}");
    }
    let warnings = SearchLogRequest { levels: vec![LogLevel::Warn.into()], ..starts };
    assert!(search(&mut client, warnings).await.unwrap().is_empty());
    let wrong = SearchLogRequest { patterns: vec!["(".into()], ..Default::default() };
    let refused = search(&mut client, wrong).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn the_machine_of_a_member_is_described() {
    let server = Server::start();
    let mut client = connect(&server).await;
    let refused = search(&mut client, SearchLogRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "its log goes to standard error: {refused}");
    for (part, values) in [
        (
            ServerInfoType::HardwareInfo,
            [("cpu", "cpu", "cpu-logical-cores"), ("memory", "memory", "capacity")],
        ),
        (ServerInfoType::LoadInfo, [("cpu", "cpu", "load1"), ("memory", "virtual", "used-percent")]),
        (
            ServerInfoType::SystemInfo,
            [("system", "sysctl", "kernel.pid_max"), ("system", "sysctl", "vm.swappiness")],
        ),
    ] {
        for wanted in [part, ServerInfoType::All] {
            let request = ServerInfoRequest { tp: wanted.into() };
            let items = client.server_info(request).await.unwrap().into_inner().items;
            let place = |item: &ServerInfoItem| (item.tp.clone(), item.name.clone());
            assert!(items.is_sorted_by_key(place), "{items:?}");
            for (kind, name, key) in values {
                // Hardware and load have an item of the same name for the CPUs.
                let named = items.iter().filter(|item| item.tp == kind && item.name == name);
                let pair = named.flat_map(|item| &item.pairs).find(|pair| pair.key == key).unwrap();
                assert!(pair.value.parse::<f64>().is_ok(), "{pair:?}");
            }
        }
    }
}
