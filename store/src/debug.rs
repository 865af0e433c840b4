//! The gRPC service `debugpb.Debug`, as far as `pd-ctl recover` needs it. TiKV also serves it on the address
//! for clients. The responses come from this store alone, so they need neither PD nor other stores.

use std::io;
use std::sync::Arc;

use proto::debugpb::debug_server::Debug;
use proto::debugpb::{
    GetAllRegionsInStoreRequest, GetAllRegionsInStoreResponse, GetClusterInfoRequest, GetClusterInfoResponse,
    GetMetricsRequest, GetMetricsResponse, GetRegionPropertiesRequest, GetRegionPropertiesResponse,
    GetStoreInfoRequest, GetStoreInfoResponse, Property, RegionInfoRequest, RegionInfoResponse,
};
use proto::raft_serverpb::{PeerState, RegionLocalState};
use tonic::{Request, Response, Status};

use crate::region::{RegionState, RegionStates, StateStage, region_id};
use crate::status::metrics;
use crate::{RegionId, StoreCore};

pub struct DebugService {
    core: Arc<StoreCore>,
}

impl DebugService {
    pub fn new(core: Arc<StoreCore>) -> Self {
        Self { core }
    }

    /// Reads records of Regions from disk.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&RegionStates) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let core = self.core.clone();
        let read = tokio::task::spawn_blocking(move || work(&core.states)).await;
        read.map_err(io::Error::other).flatten().map_err(|error| Status::unknown(error.to_string()))
    }

    async fn state(&self, region: u64) -> Result<RegionState, Status> {
        let found = self.read(move |states| states.get(RegionId(region))).await?;
        found.ok_or_else(|| Status::not_found(format!("region {region}")))
    }
}

#[tonic::async_trait]
impl Debug for DebugService {
    async fn get_cluster_info(
        &self,
        _: Request<GetClusterInfoRequest>,
    ) -> Result<Response<GetClusterInfoResponse>, Status> {
        Ok(Response::new(GetClusterInfoResponse { cluster_id: self.core.cluster_id }))
    }

    async fn get_store_info(
        &self,
        _: Request<GetStoreInfoRequest>,
    ) -> Result<Response<GetStoreInfoResponse>, Status> {
        Ok(Response::new(GetStoreInfoResponse { store_id: self.core.id.0 }))
    }

    /// As in TiKV, this includes Regions that were removed from this store.
    async fn get_all_regions_in_store(
        &self,
        _: Request<GetAllRegionsInStoreRequest>,
    ) -> Result<Response<GetAllRegionsInStoreResponse>, Status> {
        let states = self.read(RegionStates::all).await?;
        let regions = states.iter().map(|state| region_id(state).0).collect();
        Ok(Response::new(GetAllRegionsInStoreResponse { regions }))
    }

    async fn region_info(
        &self,
        request: Request<RegionInfoRequest>,
    ) -> Result<Response<RegionInfoResponse>, Status> {
        let found = self.state(request.into_inner().region_id).await?;
        let state = match found.stage() {
            StateStage::Normal => PeerState::Normal,
            StateStage::Empty | StateStage::Applying => PeerState::Applying,
            StateStage::Dying | StateStage::Tombstone => PeerState::Tombstone,
            StateStage::Merging => PeerState::Merging,
        };
        let local =
            RegionLocalState { state: state.into(), region: found.region, ..RegionLocalState::default() };
        Ok(Response::new(RegionInfoResponse { region_local_state: Some(local) }))
    }

    /// No value here has a timestamp, because this store serves only raw writes.
    async fn get_region_properties(
        &self,
        request: Request<GetRegionPropertiesRequest>,
    ) -> Result<Response<GetRegionPropertiesResponse>, Status> {
        self.state(request.into_inner().region_id).await?;
        let newest = Property { name: "mvcc.max_ts".to_owned(), value: "0".to_owned() };
        Ok(Response::new(GetRegionPropertiesResponse { props: vec![newest] }))
    }

    async fn get_metrics(
        &self,
        _: Request<GetMetricsRequest>,
    ) -> Result<Response<GetMetricsResponse>, Status> {
        let (store_id, prometheus) = (self.core.id.0, metrics::text(&self.core));
        Ok(Response::new(GetMetricsResponse { store_id, prometheus, ..GetMetricsResponse::default() }))
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, Region};
    use tonic::Code;

    use super::*;
    use crate::engine::MapEngine;
    use crate::{StoreId, Tuning};

    #[tokio::test]
    async fn a_store_reports_its_regions_and_the_newest_timestamp() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
        let core = StoreCore::new(7, StoreId(4), engine, Tuning::default());
        for (id, stage) in [(2, StateStage::Normal), (300, StateStage::Tombstone)] {
            let peers = vec![Peer { id: id + 1, store_id: 4, ..Peer::default() }];
            let region = Some(Region { id, peers, ..Region::default() });
            let (peer_id, stage) = (id + 1, stage.into());
            let state = RegionState { region, stage, peer_id, index: 9, term: 3, ..RegionState::default() };
            core.states.put_synced(&state).unwrap();
        }
        for timestamp in [5 << 18, u64::MAX, 3 << 18] {
            core.saw_timestamp(timestamp);
        }
        let service = DebugService::new(core);
        let regions = service
            .get_all_regions_in_store(Request::new(GetAllRegionsInStoreRequest::default()))
            .await
            .unwrap()
            .into_inner()
            .regions;
        assert_eq!(regions, [2, 300]);
        for (region_id, expected) in [(2, PeerState::Normal), (300, PeerState::Tombstone)] {
            let info = service.region_info(Request::new(RegionInfoRequest { region_id })).await.unwrap();
            let local = info.into_inner().region_local_state.unwrap();
            assert_eq!((local.state(), local.region.unwrap().peers[0].id), (expected, region_id + 1));
        }
        let missing = service.region_info(Request::new(RegionInfoRequest { region_id: 9 })).await;
        assert_eq!(missing.unwrap_err().code(), Code::NotFound);
        let metrics = service
            .get_metrics(Request::new(GetMetricsRequest::default()))
            .await
            .unwrap()
            .into_inner()
            .prometheus;
        assert!(metrics.contains("\ntikv_concurrency_manager_max_ts 1310720\n"), "{metrics}");
    }
}
