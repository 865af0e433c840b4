//! Reads the IDs, Regions and highest timestamp of one store, over the service `debugpb.Debug`. TiKV serves it on its
//! address for clients, also while there is no PD.

use std::error::Error;
use std::time::Duration;

use futures::{StreamExt, stream};
use proto::debugpb::debug_client::DebugClient;
use proto::debugpb::{
    GetAllRegionsInStoreRequest, GetClusterInfoRequest, GetMetricsRequest, GetRegionPropertiesRequest,
    GetStoreInfoRequest, Property, RegionInfoRequest,
};
use proto::metapb::Region;
use proto::raft_serverpb::PeerState;
use tls::Tls;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// Longest wait for a connection.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Longest wait for an answer. TiKV handles these calls one after another, each within milliseconds.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// Most bytes of an answer. The metrics of a TiKV have some MiB.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Most Regions that one store is asked about at the same time.
const REGIONS_AT_ONCE: usize = 32;
/// The property with the highest timestamp in the data of a Region. It ignores data that is only in memory and in the
/// log.
const NEWEST_STORED: &str = "mvcc.max_ts";
/// The metric with the highest timestamp that clients have sent. Older versions of TiKV do not have it.
const NEWEST_SEEN: &str = "tikv_concurrency_manager_max_ts ";

/// The data that one store has reported.
#[derive(Debug)]
pub struct StoreFacts {
    pub address: String,
    pub cluster_id: u64,
    pub id: u64,
    /// The highest timestamp that the store has stored or seen. 0 if there is none.
    pub newest_timestamp: u64,
    pub regions: Vec<HeldRegion>,
}

/// A Region that has or had a peer on the store.
#[derive(Debug)]
pub struct HeldRegion {
    pub region: Region,
    /// True if the peer was removed.
    pub is_removed: bool,
}

/// Asks the store at this address. The error names the address.
pub async fn ask(tls: &Tls, address: String) -> Result<StoreFacts, String> {
    let channel = connect(tls, &address).await.map_err(|why| format!("{address}: {why}"))?;
    let client = DebugClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
    match read(client, &address).await {
        Ok(facts) if facts.cluster_id == 0 || facts.id == 0 => {
            Err(format!("{address}: it does not know its own ID"))
        }
        Ok(facts) => Ok(facts),
        Err(status) => Err(format!("{address}: {:?}: {}", status.code(), status.message())),
    }
}

async fn connect(tls: &Tls, address: &str) -> Result<Channel, String> {
    let endpoint = tls.endpoint(address).map_err(|error| cause(&error))?;
    tls.channel(&endpoint.connect_timeout(CONNECT_MAX)).await.map_err(|error| cause(&error))
}

/// The innermost cause. The error itself only says that the transport failed.
fn cause(error: &tonic::transport::Error) -> String {
    let mut cause: &dyn Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

async fn read(mut client: DebugClient<Channel>, address: &str) -> Result<StoreFacts, Status> {
    let cluster = answer(client.get_cluster_info(GetClusterInfoRequest::default())).await?;
    let store = answer(client.get_store_info(GetStoreInfoRequest::default())).await?;
    let metrics = answer(client.get_metrics(GetMetricsRequest::default())).await?;
    let ids = answer(client.get_all_regions_in_store(GetAllRegionsInStoreRequest::default())).await?.regions;
    let mut newest_timestamp = newest_seen(&metrics.prometheus);
    let mut regions = Vec::with_capacity(ids.len());
    let mut asked = stream::iter(ids).map(|id| region(client.clone(), id)).buffer_unordered(REGIONS_AT_ONCE);
    while let Some(found) = asked.next().await {
        if let Some((held, newest)) = found? {
            newest_timestamp = newest_timestamp.max(newest);
            regions.push(held);
        }
    }
    let (cluster_id, id) = (cluster.cluster_id, store.store_id);
    Ok(StoreFacts { address: address.to_owned(), cluster_id, id, newest_timestamp, regions })
}

/// Asks about one Region. Returns it with the highest timestamp in its data, or `None` if it is gone meanwhile.
async fn region(
    mut client: DebugClient<Channel>,
    region_id: u64,
) -> Result<Option<(HeldRegion, u64)>, Status> {
    let info = unless_gone(answer(client.region_info(RegionInfoRequest { region_id })).await)?;
    let Some(local) = info.and_then(|info| info.region_local_state) else { return Ok(None) };
    let is_removed = local.state() == PeerState::Tombstone;
    let Some(region) = local.region else { return Ok(None) };
    let mut newest = 0;
    if !is_removed {
        let asked = client.get_region_properties(GetRegionPropertiesRequest { region_id });
        let found = unless_gone(answer(asked).await)?;
        newest = found.map_or(0, |found| newest_stored(&found.props));
    }
    Ok(Some((HeldRegion { region, is_removed }, newest)))
}

/// Waits for an answer for at most [`ANSWER_MAX`].
async fn answer<T>(asked: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    let late = || Status::deadline_exceeded(format!("no answer for {} s", ANSWER_MAX.as_secs()));
    timeout(ANSWER_MAX, asked).await.map_err(|_| late())?.map(Response::into_inner)
}

fn unless_gone<T>(answer: Result<T, Status>) -> Result<Option<T>, Status> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(status),
    }
}

fn newest_stored(properties: &[Property]) -> u64 {
    let found = properties.iter().filter(|property| property.name == NEWEST_STORED);
    found.filter_map(|property| property.value.parse().ok()).max().unwrap_or(0)
}

fn newest_seen(metrics: &str) -> u64 {
    let value = metrics.lines().find_map(|line| line.strip_prefix(NEWEST_SEEN));
    value.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_found_as_tikv_writes_them() {
        let property = |name: &str, value: &str| Property { name: name.into(), value: value.into() };
        let properties = [
            property("mvcc.min_ts", "9"),
            property("mvcc.max_ts", "461168601842738792"),
            property("mvcc.max_ts", "7"),
            property("defaultcf.num_files", "99"),
        ];
        assert_eq!((newest_stored(&properties), newest_stored(&[])), (461_168_601_842_738_792, 0));
        let metrics = "# HELP tikv_concurrency_manager_max_ts Current value of max_ts\n\
            # TYPE tikv_concurrency_manager_max_ts gauge\n\
            tikv_concurrency_manager_max_ts_limit 9\n\
            tikv_concurrency_manager_max_ts 461168601842738800\n";
        assert_eq!((newest_seen(metrics), newest_seen("")), (461_168_601_842_738_800, 0));
    }
}
