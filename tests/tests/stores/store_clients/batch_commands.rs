//! Tests `BatchCommands`, the stream on which the Go client sends most of its requests, with a real store.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use proto::kvrpcpb::{
    Context, GetRequest, RawBatchGetRequest, RawDeleteRequest, RawGetRequest, RawPutRequest, RawScanRequest,
};
use proto::tikvpb::batch_commands_request::{Request, request::Cmd as Command};
use proto::tikvpb::batch_commands_response::response::Cmd as Reply;
use proto::tikvpb::tikv_client::TikvClient;
use proto::tikvpb::{BatchCommandsEmptyRequest, BatchCommandsRequest, BatchCommandsResponse};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// The Go client puts at most this many commands into one message.
const FULL_BATCH: u64 = 128;
/// Longer than this test can run.
const SLOW_MS: u64 = 3_600_000;

struct Batches {
    requests: mpsc::Sender<BatchCommandsRequest>,
    responses: Streaming<BatchCommandsResponse>,
    last_id: u64,
}

impl Batches {
    async fn open(address: &str) -> Result<Batches> {
        let (requests, messages) = mpsc::channel(1);
        let mut client = TikvClient::connect(format!("http://{address}")).await?;
        let responses = client.batch_commands(ReceiverStream::new(messages)).await?.into_inner();
        Ok(Batches { requests, responses, last_id: 0 })
    }

    /// Sends commands in one message. Returns their IDs.
    async fn send(&mut self, commands: Vec<Command>) -> Result<Vec<u64>> {
        let ids: Vec<u64> = (self.last_id + 1..).take(commands.len()).collect();
        self.last_id += ids.len() as u64;
        let requests = commands.into_iter().map(|command| Request { cmd: Some(command) }).collect();
        let message = BatchCommandsRequest { requests, request_ids: ids.clone(), client_send_time_ns: 0 };
        self.requests.send(message).await?;
        Ok(ids)
    }

    /// Sends commands and waits for their responses. Returns these in the order of the commands.
    async fn ask(&mut self, commands: Vec<Command>) -> Result<Vec<Reply>> {
        let ids = self.send(commands).await?;
        let mut responses = BTreeMap::new();
        while responses.len() < ids.len() {
            let message = self.responses.message().await?.context("the store has ended the stream")?;
            ensure!(message.request_ids.len() == message.responses.len(), "{message:?}");
            for (id, response) in message.request_ids.into_iter().zip(message.responses) {
                ensure!(ids.contains(&id), "a response to {id}, which nobody waits for");
                ensure!(
                    responses.insert(id, response.cmd.context("no response")?).is_none(),
                    "two responses to {id}"
                );
            }
        }
        Ok(responses.into_values().collect())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_on_one_stream_are_served_each_by_itself() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let pd = cluster.client().await?;
    let route = eventually("a leader of the first Region", TIMEOUT, async || {
        pd.get_region("").await?.filter(|route| route.leader.is_some()).context("none yet")
    })
    .await?;
    let context = Some(Context {
        region_id: route.region.id,
        region_epoch: route.region.region_epoch,
        peer: route.leader,
        ..Context::default()
    });
    let mut batches = Batches::open(&cluster.stores()[0].address()).await?;
    // This command is never served during the test and must not delay the others.
    let slow = BatchCommandsEmptyRequest { test_id: 1, delay_time: SLOW_MS };
    batches.send(vec![Command::Empty(slow)]).await?;

    let key = |n: u64| bytes::Bytes::from(format!("key {n:04}"));
    let put =
        |n| RawPutRequest { context: context.clone(), key: key(n), value: key(n), ..Default::default() };
    for response in batches.ask((0..FULL_BATCH).map(|n| Command::RawPut(put(n))).collect()).await? {
        let Reply::RawPut(put) = response else { anyhow::bail!("{response:?}") };
        ensure!(put.region_error.is_none() && put.error.is_empty(), "{put:?}");
    }

    let get = |n| RawGetRequest { context: context.clone(), key: key(n), ..Default::default() };
    let responses = batches.ask((0..FULL_BATCH).map(|n| Command::RawGet(get(n))).collect()).await?;
    for (n, response) in (0..).zip(responses) {
        ensure!(matches!(&response, Reply::RawGet(get) if get.value == key(n)), "{n}: {response:?}");
    }

    let elsewhere = Some(Context { region_id: u64::MAX, ..Context::default() });
    let responses = batches
        .ask(vec![
            Command::RawBatchGet(RawBatchGetRequest {
                context: context.clone(),
                keys: vec![key(4), key(9_999)],
                ..Default::default()
            }),
            Command::RawScan(RawScanRequest { context: context.clone(), limit: 5, ..Default::default() }),
            Command::RawDelete(RawDeleteRequest {
                context: context.clone(),
                key: key(3),
                ..Default::default()
            }),
            Command::RawGet(RawGetRequest { context: elsewhere, ..Default::default() }),
            Command::Get(GetRequest {}),
            Command::Empty(BatchCommandsEmptyRequest { test_id: 7, delay_time: 0 }),
        ])
        .await?;
    let [batch, scan, delete, lost, refused, empty] = responses.as_slice() else {
        anyhow::bail!("{responses:?}")
    };
    ensure!(matches!(batch, Reply::RawBatchGet(get) if get.pairs.len() == 1), "{batch:?}");
    ensure!(matches!(scan, Reply::RawScan(scan) if scan.kvs.len() == 5), "{scan:?}");
    ensure!(matches!(delete, Reply::RawDelete(delete) if delete.region_error.is_none()), "{delete:?}");
    ensure!(
        matches!(lost, Reply::RawGet(get) if get.region_error.as_ref().is_some_and(|e| e.region_not_found.is_some())),
        "{lost:?}"
    );
    ensure!(matches!(refused, Reply::Get(get) if get.error.is_some()), "{refused:?}");
    ensure!(matches!(empty, Reply::Empty(empty) if empty.test_id == 7), "{empty:?}");

    let responses = batches.ask(vec![Command::RawGet(get(3))]).await?;
    ensure!(matches!(&responses[0], Reply::RawGet(get) if get.not_found), "deleted: {responses:?}");
    cluster.passed()
}
