//! Puts, reads and transactions of single keys.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Result, ensure};
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op};
use tonic::transport::Channel;

use super::closed_loop::ClosedLoopClient;
use super::server_group::ServerGroup;

/// Number of concurrent clients. Each has a connection of its own.
const CLIENTS: usize = 48;
const KEYS: usize = 1_000;
/// Keys that one transaction writes before the measurement. etcd allows 128.
const KEYS_PER_TXN: usize = 100;
const VALUE_BYTES: usize = 256;

#[derive(Clone, Copy, Debug)]
pub enum Request {
    Put,
    /// A linearizable read of one key.
    Range,
    /// A put on the condition that the key exists.
    Txn,
}

pub struct KeyClient {
    kv: KvClient<Channel>,
    request: Request,
    keys: Vec<Bytes>,
    /// Index of the next key. Clients take the keys in turn, and start at different ones.
    next: usize,
}

/// Writes all keys once, and opens the connections.
pub async fn clients(group: &ServerGroup, request: Request) -> Result<Vec<KeyClient>> {
    let keys: Vec<Bytes> = (0..KEYS).map(|number| Bytes::from(format!("bench/keys/{number}"))).collect();
    let mut writer = group.connect(0).await?.kv();
    for part in keys.chunks(KEYS_PER_TXN) {
        let success: Vec<RequestOp> = part.iter().cloned().map(put_operation).collect();
        writer.txn(TxnRequest { success, ..Default::default() }).await?;
    }
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let kv = group.connect(number).await?.kv();
        clients.push(KeyClient { kv, request, keys: keys.clone(), next: number * (KEYS / CLIENTS) });
    }
    Ok(clients)
}

impl ClosedLoopClient for KeyClient {
    async fn request(&mut self) -> Result<u64> {
        let key = self.keys[self.next].clone();
        self.next = (self.next + 1) % self.keys.len();
        match self.request {
            Request::Put => {
                self.kv.put(put(key)).await?;
            }
            Request::Range => {
                let range = RangeRequest { key, ..Default::default() };
                let found = self.kv.range(range).await?.into_inner();
                ensure!(found.count == 1, "a key is missing");
            }
            Request::Txn => {
                let done = self.kv.txn(put_if_exists(key)).await?.into_inner();
                ensure!(done.succeeded, "a key is missing");
            }
        }
        Ok(1)
    }
}

/// Each put has a new value, because PD's audit log leaves out those that change nothing.
fn put(key: Bytes) -> PutRequest {
    static PUTS: AtomicU64 = AtomicU64::new(0);
    let mut value = PUTS.fetch_add(1, Relaxed).to_string().into_bytes();
    value.resize(VALUE_BYTES, b'v');
    PutRequest { key, value: value.into(), ..Default::default() }
}

fn put_operation(key: Bytes) -> RequestOp {
    RequestOp { request: Some(request_op::Request::RequestPut(put(key))) }
}

fn put_if_exists(key: Bytes) -> TxnRequest {
    let exists = Compare {
        result: CompareResult::Greater.into(),
        target: CompareTarget::Version.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Version(0)),
        ..Default::default()
    };
    TxnRequest { compare: vec![exists], success: vec![put_operation(key)], ..Default::default() }
}
