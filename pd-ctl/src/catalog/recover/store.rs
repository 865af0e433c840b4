//! Reads the IDs, Regions and highest timestamp of one store, over the service `debugpb.Debug`. TiKV serves
//! it on its address for clients, also while there is no PD.

use std::error::Error;
use std::time::Duration;

use futures::{StreamExt, stream};
use proto::debugpb::debug_client::DebugClient;
use proto::debugpb::{
    GetAllRegionsInStoreRequest, GetClusterInfoRequest, GetMetricsRequest, GetRegionPropertiesRequest,
    GetRegionPropertiesResponse, GetStoreInfoRequest, Property, RegionInfoRequest,
};
use proto::metapb::Region;
use proto::raft_serverpb::PeerState;
use tls::Tls;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Longest wait for a response. TiKV handles these calls one after another, each within milliseconds.
const RESPONSE_MAX: Duration = Duration::from_secs(30);
/// Most bytes of a response. The metrics of a TiKV have some MiB.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Most Regions that one store is asked about at the same time.
const REGIONS_AT_ONCE: usize = 32;
/// The property with the highest timestamp in the data of a Region. It ignores data that is only in memory
/// and in the log.
const NEWEST_STORED: &str = "mvcc.max_ts";
/// The metric with the highest timestamp that clients have sent. Older versions of TiKV do not have it.
const NEWEST_SEEN: &str = "tikv_concurrency_manager_max_ts ";
/// Part of the error with which TiKV rejects `GetRegionProperties` for a Region without data.
const EMPTY_REGION: &str = "all CFs are empty";

#[derive(Debug)]
pub struct StoreFacts {
    pub address: String,
    pub cluster_id: u64,
    pub id: u64,
    /// The highest timestamp that the store has stored or seen. 0 if there is none.
    pub newest_timestamp: u64,
    pub regions: Vec<HeldRegion>,
}

#[derive(Debug)]
pub struct HeldRegion {
    pub region: Region,
    /// True if the peer was removed.
    pub is_removed: bool,
}

/// Asks the store at this address. The error names the address.
pub async fn ask(tls: &Tls, address: String) -> Result<StoreFacts, String> {
    let channel = connect(tls, &address).await.map_err(|why| format!("{address}: {why}"))?;
    let client = DebugClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
    match read(client, &address).await {
        Ok(facts) if facts.cluster_id == 0 || facts.id == 0 => {
            Err(format!("{address}: the store does not know its own ID"))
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
    let cluster = respond(client.get_cluster_info(GetClusterInfoRequest::default())).await?;
    let store = respond(client.get_store_info(GetStoreInfoRequest::default())).await?;
    let metrics = respond(client.get_metrics(GetMetricsRequest::default())).await?;
    let ids = respond(client.get_all_regions_in_store(GetAllRegionsInStoreRequest::default())).await?.regions;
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

/// Asks about one Region. Returns it with the highest timestamp in its data, or `None` if it is gone
/// meanwhile.
async fn region(
    mut client: DebugClient<Channel>,
    region_id: u64,
) -> Result<Option<(HeldRegion, u64)>, Status> {
    let info = unless_gone(respond(client.region_info(RegionInfoRequest { region_id })).await)?;
    let Some(local) = info.and_then(|info| info.region_local_state) else { return Ok(None) };
    let is_removed = local.state() == PeerState::Tombstone;
    let Some(region) = local.region else { return Ok(None) };
    let mut newest = 0;
    // TiKV panics if it is asked for the properties of a Region without peers, which is not initialized yet.
    if !is_removed && !region.peers.is_empty() {
        let asked = client.get_region_properties(GetRegionPropertiesRequest { region_id });
        newest = newest_in(respond(asked).await)?;
    }
    Ok(Some((HeldRegion { region, is_removed }, newest)))
}

async fn respond<T>(asked: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    let late = || Status::deadline_exceeded(format!("no response for {} s", RESPONSE_MAX.as_secs()));
    timeout(RESPONSE_MAX, asked).await.map_err(|_| late())?.map(Response::into_inner)
}

fn unless_gone<T>(response: Result<T, Status>) -> Result<Option<T>, Status> {
    match response {
        Ok(found) => Ok(Some(found)),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(status),
    }
}

/// The highest timestamp in the properties of a Region, or 0 if the Region is empty or gone.
fn newest_in(response: Result<GetRegionPropertiesResponse, Status>) -> Result<u64, Status> {
    match unless_gone(response) {
        Ok(found) => Ok(found.map_or(0, |found| newest_stored(&found.props))),
        Err(status) if status.message().contains(EMPTY_REGION) => Ok(0),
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
    use proto::debugpb::debug_server::{Debug, DebugServer};
    use proto::debugpb::{
        GetAllRegionsInStoreResponse, GetClusterInfoResponse, GetMetricsResponse, GetStoreInfoResponse,
        RegionInfoResponse,
    };
    use proto::metapb::Peer;
    use proto::raft_serverpb::RegionLocalState;
    use tonic::Request;
    use tonic::transport::server::{Server, TcpIncoming};

    use super::*;

    /// Responds as TiKV does. Region 1 has data, 2 is empty, 3 has no peers yet, and 4 is damaged.
    struct Tikv {
        regions: Vec<u64>,
    }

    type Reply<T> = Result<Response<T>, Status>;

    #[tonic::async_trait]
    impl Debug for Tikv {
        async fn get_cluster_info(&self, _: Request<GetClusterInfoRequest>) -> Reply<GetClusterInfoResponse> {
            Ok(Response::new(GetClusterInfoResponse { cluster_id: 7 }))
        }

        async fn get_store_info(&self, _: Request<GetStoreInfoRequest>) -> Reply<GetStoreInfoResponse> {
            Ok(Response::new(GetStoreInfoResponse { store_id: 5 }))
        }

        async fn get_metrics(&self, _: Request<GetMetricsRequest>) -> Reply<GetMetricsResponse> {
            Ok(Response::new(GetMetricsResponse::default()))
        }

        async fn get_all_regions_in_store(
            &self,
            _: Request<GetAllRegionsInStoreRequest>,
        ) -> Reply<GetAllRegionsInStoreResponse> {
            Ok(Response::new(GetAllRegionsInStoreResponse { regions: self.regions.clone() }))
        }

        async fn region_info(&self, request: Request<RegionInfoRequest>) -> Reply<RegionInfoResponse> {
            let id = request.into_inner().region_id;
            let peers = if id == 3 { Vec::new() } else { vec![Peer::default()] };
            let region = Some(Region { id, peers, ..Region::default() });
            let region_local_state = Some(RegionLocalState { region, ..RegionLocalState::default() });
            Ok(Response::new(RegionInfoResponse { region_local_state }))
        }

        async fn get_region_properties(
            &self,
            request: Request<GetRegionPropertiesRequest>,
        ) -> Reply<GetRegionPropertiesResponse> {
            let props = vec![Property { name: "mvcc.max_ts".into(), value: "99".into() }];
            match request.into_inner().region_id {
                1 => Ok(Response::new(GetRegionPropertiesResponse { props })),
                2 => Err(Status::unknown(r#"Other("[src/range_properties.rs:158]: all CFs are empty")"#)),
                3 => Err(Status::unavailable("TiKV has panicked")),
                _ => Err(Status::unknown("Corruption: block checksum mismatch")),
            }
        }
    }

    async fn ask_tikv(regions: Vec<u64>) -> Result<StoreFacts, String> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = Server::builder().add_service(DebugServer::new(Tikv { regions }));
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        ask(&Tls::default(), address).await
    }

    #[tokio::test]
    async fn regions_without_data_or_peers_are_no_failure() {
        let facts = ask_tikv(vec![1, 2, 3]).await.unwrap();
        assert_eq!((facts.regions.len(), facts.newest_timestamp), (3, 99));
        let failure = ask_tikv(vec![1, 4]).await.unwrap_err();
        assert!(failure.contains("Corruption"), "{failure}");
    }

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
