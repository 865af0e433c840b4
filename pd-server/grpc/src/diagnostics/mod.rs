//! `diagnosticspb.Diagnostics`: the log and the machine of the member that is asked. TiDB shows them in
//! tables such as `information_schema.cluster_log`.

use futures::stream;
use pd_front::{Policy, ResponseGuards};
use pd_limits::{Permit, SMALL_RESPONSE_BYTES};
use pd_process::logging::{LogLine, LogQuery, LogSearch, SearchError};
use pd_records::config::LogLevel;
use prost::Message;
use proto::diagnosticspb as wire;
use proto::diagnosticspb::ServerInfoType;
use proto::methods::diagnostics as method;
use tokio::task::spawn_blocking;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use self::system_info::Device;
use crate::dispatch::call::Call;
use crate::dispatch::response_memory::{guarded_stream, holding};
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Bulk, Local, Never, Read};
mod system_info;

pub fn register(rpcs: &mut Rpcs) {
    rpcs.server_stream(method::search_log, Policy::new(Read, Local, Never, Bulk), search_log);
    rpcs.unary(method::server_info, Policy::new(Read, Local, Never, Bulk), server_info);
}

async fn search_log(
    call: Call,
    request: Request<wire::SearchLogRequest>,
) -> RpcResult<BoxStream<wire::SearchLogResponse>> {
    let (permit, log, query) =
        (permit(&call)?, call.pd().config.log.file.clone(), query(request.into_inner()));
    let search = blocking(move || LogSearch::new(log.as_deref(), query)).await?;
    let search = search.map_err(|error| match error {
        SearchError::NoFile => Status::failed_precondition(error.to_string()),
        SearchError::Patterns(_) => Status::invalid_argument(error.to_string()),
    })?;
    let memory = ResponseGuards::default();
    let found = FoundLines { search, call, memory: memory.clone(), _permit: permit };
    Ok(guarded_stream(stream::try_unfold(found, FoundLines::next), memory))
}

async fn server_info(
    call: Call,
    request: Request<wire::ServerInfoRequest>,
) -> RpcResult<wire::ServerInfoResponse> {
    let (permit, wanted) = (permit(&call)?, request.into_inner().tp());
    let look = move || {
        // The thread goes on if the client gives up, and keeps its permit.
        let _permit = permit;
        devices(wanted)
    };
    let items = blocking(look).await?.into_iter().map(item).collect();
    let response = wire::ServerInfoResponse { items };
    let memory = call.memory().reserve(response.encoded_len()).await?;
    Ok(holding(Response::new(response), memory))
}

/// A search whose lines go to a client.
struct FoundLines {
    search: LogSearch,
    call: Call,
    memory: ResponseGuards,
    _permit: Permit,
}

impl FoundLines {
    /// Finds the next lines. `None` at the end of the log. TiDB ignores the rest of a response after an empty
    /// message, so there is none.
    async fn next(mut self) -> Result<Option<(wire::SearchLogResponse, Self)>, Status> {
        let memory = self.call.memory().reserve(SMALL_RESPONSE_BYTES).await?;
        loop {
            // The thread goes on if the client gives up, and keeps its permit.
            let (found, searching) = blocking(move || (self.search.next(), self)).await?;
            self = searching;
            let Some(lines) = found else { return Ok(None) };
            if !lines.is_empty() {
                let messages = lines.into_iter().map(message).collect();
                let response = wire::SearchLogResponse { messages };
                self.memory.keep(memory.shrink_to(response.encoded_len()));
                return Ok(Some((response, self)));
            }
        }
    }
}

fn permit(call: &Call) -> Result<Permit, Status> {
    call.limits().diagnostics.try_take(1).map_err(|over| {
        let (max, whose) = (over.max, over.whose());
        Status::resource_exhausted(format!(
            "{max} calls{whose} are already reading logs or system information: try again later"
        ))
    })
}

/// Runs work that can wait for a disk.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))
}

/// An end of 0 means no end, and no levels mean all. There is only one log, so `target` does not matter.
fn query(asked: wire::SearchLogRequest) -> LogQuery {
    let end_ms = if asked.end_time == 0 { i64::MAX } else { asked.end_time };
    let is_wanted =
        |level: &LogLevel| asked.levels.is_empty() || asked.levels.contains(&i32::from(wire_level(*level)));
    let levels = [LogLevel::Debug, LogLevel::Info, LogLevel::Warn, LogLevel::Error];
    LogQuery {
        times_ms: asked.start_time..=end_ms,
        levels: levels.into_iter().filter(is_wanted).collect(),
        patterns: asked.patterns,
    }
}

fn message(line: LogLine) -> wire::LogMessage {
    wire::LogMessage { time: line.time_ms, level: wire_level(line.level).into(), message: line.text }
}

fn wire_level(level: LogLevel) -> wire::LogLevel {
    match level {
        LogLevel::Debug => wire::LogLevel::Debug,
        LogLevel::Info => wire::LogLevel::Info,
        LogLevel::Warn => wire::LogLevel::Warn,
        LogLevel::Error => wire::LogLevel::Error,
    }
}

/// Sorted, because TiDB shows them in this order.
fn devices(wanted: ServerInfoType) -> Vec<Device> {
    let is_wanted = |part: ServerInfoType| wanted == ServerInfoType::All || wanted == part;
    let mut devices = Vec::new();
    if is_wanted(ServerInfoType::HardwareInfo) {
        devices.extend(system_info::hardware());
    }
    if is_wanted(ServerInfoType::LoadInfo) {
        devices.extend(system_info::load());
    }
    if is_wanted(ServerInfoType::SystemInfo) {
        devices.extend(system_info::settings());
    }
    devices.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));
    devices
}

fn item(device: Device) -> wire::ServerInfoItem {
    let pairs = device.values.into_iter().map(|(key, value)| wire::ServerInfoPair { key, value });
    wire::ServerInfoItem { tp: device.kind.to_owned(), name: device.name, pairs: pairs.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_levels_or_end_wants_all() {
        let all = query(wire::SearchLogRequest { start_time: 7, ..Default::default() });
        assert_eq!((all.times_ms, all.levels.len()), (7..=i64::MAX, 4));
        let levels = |levels: &[wire::LogLevel]| {
            let levels = levels.iter().map(|level| i32::from(*level)).collect();
            query(wire::SearchLogRequest { end_time: 9, levels, ..Default::default() }).levels
        };
        assert_eq!(levels(&[wire::LogLevel::Error, wire::LogLevel::Warn]), [LogLevel::Warn, LogLevel::Error]);
        // This server writes no lines of these levels.
        assert!(levels(&[wire::LogLevel::Critical, wire::LogLevel::Trace]).is_empty());
    }
}
