//! The global configuration: settings that TiDB shares with stores and tools. Each has a key of its own below
//! `/global/config`. TiKV 7 also reads resource groups here.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_front::{Policy, ResponseGuards};
use pd_kv::keys::{GLOBAL_CONFIG, RESOURCE_GROUPS};
use pd_kv::redaction::user_data;
use pd_kv::state::{Event, EventKind, KeyRange, KeyValue, KvError, Op, Revision, Txn, WatchBatch};
use pd_member::leadership::NotLeader;
use proto::methods::pd as method;
use proto::pdpb as wire;
use proto::pdpb::{ErrorType, EventType};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::dispatch::call::Call;
use crate::dispatch::header::{self, PdError};
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{KeyChanges, Leader, Never, Normal, Operate, Read};
use crate::old_etcd::OldEtcd;
use crate::ranges::{self, CarriesKeys, RangeQuery, ReadError, signed};
use crate::watches::{self, WatchMessage};

/// Maximum number of settings that one call can request by name.
const NAMES_MAX: usize = 1_024;

/// Longest setting that is also returned as text. The memory budget of a response covers only the payloads.
const TEXT_BYTES_MAX: usize = 1_024;

pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::StoreGlobalConfig, Policy::new(Operate, Leader, KeyChanges, Normal), store);
    rpcs.unary(method::LoadGlobalConfig, Policy::new(Read, Leader, Never, Normal), load);
    rpcs.server_stream(method::WatchGlobalConfig, Policy::new(Read, Leader, Never, Normal), watch);
}

/// Writes and deletes settings, either all or none.
async fn store(
    call: Call,
    request: Request<wire::StoreGlobalConfigRequest>,
) -> RpcResult<wire::StoreGlobalConfigResponse> {
    call.leader().respond(|session| write(&call, session, request.into_inner())).await
}

async fn write(
    call: &Call,
    session: Arc<LeaderSession>,
    request: wire::StoreGlobalConfigRequest,
) -> RpcResult<wire::StoreGlobalConfigResponse> {
    let path = path(&request.config_path, &[GLOBAL_CONFIG])?;
    let change = |item: wire::GlobalConfigItem| {
        let kind = item.kind();
        if item.name.trim_matches('/').is_empty() {
            return Err(Status::invalid_argument("changes: an item has no name"));
        }
        let key = key(&path, &item.name);
        Ok(match kind {
            // TiCDC writes text into `value`. All others write bytes into `payload`.
            EventType::Put if item.value.is_empty() => Op::put(key, item.payload),
            EventType::Put => Op::put(key, item.value),
            EventType::Delete => Op::delete(key),
        })
    };
    let ops: Vec<Op> = request.changes.into_iter().map(change).collect::<Result<_, _>>()?;
    if let Some(old) = OldEtcd::owning(call, &KeyRange::prefix(path.clone())).await? {
        return old.write(ops).await.map(|_| Response::new(wire::StoreGlobalConfigResponse::default()));
    }
    if ops.iter().any(|op| matches!(op, Op::Put { .. })) {
        session.kv().check_quota().map_err(PdError::from)?;
    }
    match session.etcd.plain_txn(Txn::of(ops)).await {
        Ok(_) => Ok(Response::new(wire::StoreGlobalConfigResponse::default())),
        Err(error) if error.is_callers_mistake() => Err(Status::invalid_argument(error.to_string())),
        Err(error) => Err(PdError::from(error).into()),
    }
}

/// Reads the settings with these names, or all below the path if there are no names.
async fn load(
    call: Call,
    request: Request<wire::LoadGlobalConfigRequest>,
) -> RpcResult<wire::LoadGlobalConfigResponse> {
    let (call, request) = (&call, request.into_inner());
    let read = |session: Arc<LeaderSession>| async move {
        let path = path(&request.config_path, &[GLOBAL_CONFIG, RESOURCE_GROUPS])?;
        session.kv().catch_up().await.map_err(|_| NotLeader)?;
        let response = session.during(async {
            if request.names.is_empty() {
                load_all(call, path).await
            } else {
                // Clients of v6.5 know neither `config_path` nor `payload`, and read the text in `value`.
                load_named(call, &path, request.names, request.config_path.is_empty()).await
            }
        });
        response.await?
    };
    call.leader().respond(read).await
}

async fn load_all(call: &Call, path: String) -> RpcResult<wire::LoadGlobalConfigResponse> {
    let range = KeyRange::prefix(path);
    let wanted = RangeQuery { range, limit: usize::MAX, revision: None, keys_only: false };
    if let Some(old) = OldEtcd::owning(call, &wanted.range).await? {
        let found = old.read(wanted).await?;
        let mut response =
            wire::LoadGlobalConfigResponse { revision: signed(found.revision.0), items: Vec::new() };
        response.carry(found.kvs);
        return Ok(Response::new(response));
    }
    let found = ranges::read::<wire::LoadGlobalConfigResponse>(call, wanted).await.map_err(status)?;
    let revision = signed(found.revision.0);
    found.into_response(wire::LoadGlobalConfigResponse { revision, items: Vec::new() })
}

async fn load_named(
    call: &Call,
    path: &str,
    names: Vec<String>,
    with_text: bool,
) -> RpcResult<wire::LoadGlobalConfigResponse> {
    if names.len() > NAMES_MAX {
        let text = format!("names: {} settings in one call, at most {NAMES_MAX}", names.len());
        return Err(Status::invalid_argument(text));
    }
    let (keys, range) = (names.iter().map(|name| key(path, name).into()), KeyRange::prefix(path.to_owned()));
    let (found, memory) = match OldEtcd::owning(call, &range).await? {
        Some(old) => {
            let all = old
                .read(RangeQuery { range, limit: usize::MAX, revision: None, keys_only: false })
                .await?
                .kvs;
            let find = |key: bytes::Bytes| all.iter().find(|kv| kv.key == key).cloned();
            (keys.map(find).collect(), ResponseGuards::default())
        }
        None => {
            let (found, memory) = ranges::get_all(call, keys.collect()).await.map_err(status)?;
            (found, ResponseGuards::from(memory))
        }
    };
    let item = |(name, found): (String, Option<KeyValue>)| match found {
        Some(kv) => {
            let text = std::str::from_utf8(&kv.value).ok();
            let text = text.filter(|text| with_text && text.len() <= TEXT_BYTES_MAX);
            let value = text.unwrap_or_default().to_owned();
            wire::GlobalConfigItem { name, value, payload: kv.value, ..Default::default() }
        }
        None => {
            let error = wire::Error {
                r#type: ErrorType::GlobalConfigNotFound.into(),
                message: format!("key {} not found", user_data(&name)),
            };
            wire::GlobalConfigItem { name, error: Some(error), ..Default::default() }
        }
    };
    let items = names.into_iter().zip(found).map(item).collect();
    let mut response = Response::new(wire::LoadGlobalConfigResponse { items, revision: 0 });
    response.extensions_mut().insert(memory);
    Ok(response)
}

/// Watches all settings below the path, from a revision on or from now on.
async fn watch(
    call: Call,
    request: Request<wire::WatchGlobalConfigRequest>,
) -> RpcResult<BoxStream<wire::WatchGlobalConfigResponse>> {
    let request = request.into_inner();
    let path = path(&request.config_path, &[GLOBAL_CONFIG, RESOURCE_GROUPS])?;
    // With previous values, because the event of a deleted setting must contain its last value.
    let (range, from) = (KeyRange::prefix(path), ranges::revision(request.revision));
    let session = call.leader().open_stream().await?;
    if let Some(old) = OldEtcd::owning(&call, &range).await? {
        return old.watch(session, range, from, true).await;
    }
    watches::open(call, range, from, true)
}

impl CarriesKeys for wire::LoadGlobalConfigResponse {
    fn carry(&mut self, kvs: Vec<KeyValue>) {
        self.items.extend(kvs.into_iter().map(|kv| item(EventType::Put, &kv, kv.value.clone())));
    }
}

impl WatchMessage for wire::WatchGlobalConfigResponse {
    fn events(_: u64, batch: WatchBatch) -> Option<Self> {
        let change = |event: Event| match event.kind {
            EventKind::Put => Some(item(EventType::Put, &event.kv, event.kv.value.clone())),
            // Without a previous value there was nothing to delete.
            EventKind::Delete => event.prev_kv.map(|before| item(EventType::Delete, &event.kv, before.value)),
        };
        let changes: Vec<_> = batch.events.into_iter().filter_map(change).collect();
        let revision = signed(batch.revision.0);
        (!changes.is_empty()).then_some(Self { changes, revision, header: None })
    }

    fn compacted(cluster_id: u64, error: &KvError, _: Revision) -> Self {
        let header = header::with_error(cluster_id, ErrorType::DataCompacted, error.to_string());
        Self { header: Some(header), ..Self::default() }
    }
}

fn item(kind: EventType, kv: &KeyValue, payload: bytes::Bytes) -> wire::GlobalConfigItem {
    let name = String::from_utf8_lossy(&kv.key).into_owned();
    wire::GlobalConfigItem { kind: kind.into(), name, payload, ..Default::default() }
}

/// The path that a request reads or writes. It is `/global/config/` by default, and must otherwise be below
/// one of `roots`.
fn path(asked: &str, roots: &[&str]) -> Result<String, Status> {
    if asked.is_empty() {
        return Ok(format!("{GLOBAL_CONFIG}/"));
    }
    let is_below =
        |root: &&str| asked.strip_prefix(*root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    if roots.iter().any(is_below) {
        return Ok(asked.to_owned());
    }
    let text = format!("config_path {asked} is not below {}", roots.join(" or "));
    Err(Status::invalid_argument(text))
}

fn key(path: &str, name: &str) -> String {
    format!("{}/{}", path.trim_end_matches('/'), name.trim_start_matches('/'))
}

fn status(error: ReadError) -> Status {
    match error {
        ReadError::State(error) => Status::unknown(error.to_string()),
        ReadError::Rejected(status) => status,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_below_a_root_or_refused() {
        let roots = [GLOBAL_CONFIG, RESOURCE_GROUPS];
        for (asked, found) in [
            ("", "/global/config/"),
            ("/global/config", "/global/config"),
            ("/global/config/x/", "/global/config/x/"),
            ("resource_group/settings", "resource_group/settings"),
        ] {
            assert_eq!(path(asked, &roots).unwrap(), found);
        }
        for asked in ["/", "/global", "/global/configuration", "/pd/7/config", "resource_groups"] {
            assert_eq!(path(asked, &roots).unwrap_err().code(), tonic::Code::InvalidArgument, "{asked}");
        }
        assert!(path("resource_group/settings", &[GLOBAL_CONFIG]).is_err());
        assert_eq!(key("/global/config/", "/a/b"), "/global/config/a/b");
        assert_eq!(key("/global/config", "a"), "/global/config/a");
    }
}
