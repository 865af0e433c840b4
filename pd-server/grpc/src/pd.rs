//! The service `pdpb.PD`. It says for each RPC which module answers it.

use std::sync::Arc;

use pd_cluster::metrics::Metrics;
use pd_cluster::{LeaderSession, Routes, WrongCluster};
use pd_limits::AnswerMemory;
use pd_member::pd::Pd;
use pd_member::rpcs;
use pd_records::author::Author;
use prost::Message;
use proto::pdpb::{self as wire, pd_server};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::call::Call;
use super::confirmed_sessions::ConfirmedSessions;
use super::ranges::Ranges;
use super::regions::RegionSource;
use super::unread::UNREAD;
use super::{
    bootstrap, buckets, gc_states, global_config, header, members, region_heartbeat, region_queries, regions,
    safe_points, scatter, splits, stores, timestamps, tso,
};

/// Metadata of a look-up that a follower may answer.
const FOLLOWER_ALLOWED: &str = "pd-allow-follower-handle";

pub struct PdService {
    pub pd: Arc<Pd>,
    pub sessions: ConfirmedSessions,
    pub metrics: Arc<Metrics>,
    pub ranges: Ranges,
}

type PdResult<T> = Result<Response<T>, Status>;

impl PdService {
    /// Runs a call that only the leader answers and whose answer has about `bytes` bytes. Reads nothing before there is
    /// memory for the answer.
    async fn large<Q, A, F>(
        &self,
        bytes: usize,
        request: Request<Q>,
        work: impl FnOnce(Arc<LeaderSession>, Q) -> F + Send,
    ) -> PdResult<A>
    where
        Q: header::RequestWithHeader,
        A: header::ResponseWithHeader + Message,
        F: Future<Output = Result<A, header::CallRefusal>> + Send,
    {
        let memory = self.sessions.during(UNREAD.reserve(&Call::current(), bytes)).await??;
        let mut response = self.sessions.lead(request, work).await?;
        let memory = memory.shrink_to(response.get_ref().encoded_len());
        response.extensions_mut().insert(AnswerMemory::from(memory));
        Ok(response)
    }

    /// Runs a look-up of Regions whose answer has about `bytes` bytes. If the client allows it, a follower answers too,
    /// as long as its Regions are up to date.
    async fn look_up<Q, A, F>(
        &self,
        bytes: usize,
        request: Request<Q>,
        work: impl FnOnce(RegionSource, Q) -> F + Send,
    ) -> PdResult<A>
    where
        Q: header::RequestWithHeader,
        A: header::ResponseWithHeader + Message,
        F: Future<Output = Result<A, header::CallRefusal>> + Send,
    {
        let is_allowed = request.metadata().contains_key(FOLLOWER_ALLOWED);
        if !is_allowed || self.pd.leadership.state().leading {
            let work = async |session, request| work(RegionSource::of(session)?, request).await;
            return if bytes <= pd_limits::UNCOUNTED_ANSWER_BYTES {
                self.sessions.lead(request, work).await
            } else {
                self.large(bytes, request, work).await
            };
        }
        let memory = UNREAD.reserve(&Call::current(), bytes).await?;
        let regions = &self.pd.regions;
        if !regions.is_current() {
            return Err(header::not_leader());
        }
        let (cluster_id, request) = (self.pd.started()?, request.into_inner());
        WrongCluster::check(cluster_id, request.cluster_id())?;
        let known = RegionSource::Follower(Box::new(Routes::of_follower(regions.known().reader.clone())));
        let mut response = header::answer_of_any(cluster_id, work(known, request).await)?;
        let memory = memory.shrink_to(response.get_ref().encoded_len());
        response.extensions_mut().insert(AnswerMemory::from(memory));
        Ok(response)
    }
}

rpcs! { impl pd_server::Pd for PdService;
    async fn get_members(
        &self,
        request: Request<wire::GetMembersRequest>,
    ) -> PdResult<wire::GetMembersResponse> {
        members::get_members(&self.pd, request).await
    }

    async fn get_cluster_info(
        &self,
        _: Request<wire::GetClusterInfoRequest>,
    ) -> PdResult<wire::GetClusterInfoResponse> {
        members::get_cluster_info(&self.pd)
    }

    async fn tso(
        &self,
        request: Request<Streaming<wire::TsoRequest>>,
    ) -> PdResult<BoxStream<wire::TsoResponse>> {
        tso::serve::<tso::PdMessages>(&self.sessions, request).await
    }

    async fn bootstrap(&self, request: Request<wire::BootstrapRequest>) -> PdResult<wire::BootstrapResponse> {
        self.sessions.lead(request, bootstrap::bootstrap).await
    }

    async fn is_bootstrapped(
        &self,
        request: Request<wire::IsBootstrappedRequest>,
    ) -> PdResult<wire::IsBootstrappedResponse> {
        self.sessions.lead(request, bootstrap::is_bootstrapped).await
    }

    async fn alloc_id(&self, request: Request<wire::AllocIdRequest>) -> PdResult<wire::AllocIdResponse> {
        self.sessions.lead(request, bootstrap::alloc_id).await
    }

    async fn get_cluster_config(
        &self,
        request: Request<wire::GetClusterConfigRequest>,
    ) -> PdResult<wire::GetClusterConfigResponse> {
        self.sessions.lead(request, bootstrap::get_cluster_config).await
    }

    async fn put_cluster_config(
        &self,
        request: Request<wire::PutClusterConfigRequest>,
    ) -> PdResult<wire::PutClusterConfigResponse> {
        self.sessions.lead(request, bootstrap::put_cluster_config).await
    }

    async fn is_snapshot_recovering(
        &self,
        _: Request<wire::IsSnapshotRecoveringRequest>,
    ) -> PdResult<wire::IsSnapshotRecoveringResponse> {
        safe_points::is_snapshot_recovering(&self.pd).await
    }

    async fn get_store(&self, request: Request<wire::GetStoreRequest>) -> PdResult<wire::GetStoreResponse> {
        self.sessions.lead(request, stores::get_store).await
    }

    async fn put_store(&self, request: Request<wire::PutStoreRequest>) -> PdResult<wire::PutStoreResponse> {
        let author = Author::new(request.metadata().as_ref(), Call::current().remote());
        self.sessions.lead(request, |session, request| stores::put_store(session, request, author)).await
    }

    async fn get_all_stores(
        &self,
        request: Request<wire::GetAllStoresRequest>,
    ) -> PdResult<wire::GetAllStoresResponse> {
        let bytes = self.sessions.store_count() * stores::STORE_BYTES;
        self.large(bytes, request, stores::get_all_stores).await
    }

    async fn store_heartbeat(
        &self,
        request: Request<wire::StoreHeartbeatRequest>,
    ) -> PdResult<wire::StoreHeartbeatResponse> {
        let store = request.get_ref().stats.as_ref().map_or(0, |stats| stats.store_id);
        let answer = self.sessions.lead(request, stores::store_heartbeat).await;
        if answer.is_ok() {
            Call::current().set_store(store);
            self.pd.members.reached_by_store();
        }
        answer
    }

    async fn region_heartbeat(
        &self,
        request: Request<Streaming<wire::RegionHeartbeatRequest>>,
    ) -> PdResult<BoxStream<wire::RegionHeartbeatResponse>> {
        region_heartbeat::serve(&self.sessions, request).await
    }

    async fn get_region(
        &self,
        request: Request<wire::GetRegionRequest>,
    ) -> PdResult<wire::GetRegionResponse> {
        if self.pd.regions.is_reading()
            && let Some(answer) = regions::get_from_file(&self.pd.regions, &self.sessions, request.get_ref()).await?
        {
            return Ok(answer);
        }
        self.look_up(regions::REGION_BYTES, request, regions::get_region).await
    }

    async fn get_prev_region(
        &self,
        request: Request<wire::GetRegionRequest>,
    ) -> PdResult<wire::GetRegionResponse> {
        self.look_up(regions::REGION_BYTES, request, regions::get_prev_region).await
    }

    async fn get_region_by_id(
        &self,
        request: Request<wire::GetRegionByIdRequest>,
    ) -> PdResult<wire::GetRegionResponse> {
        self.look_up(regions::REGION_BYTES, request, regions::get_region_by_id).await
    }

    async fn scan_regions(
        &self,
        request: Request<wire::ScanRegionsRequest>,
    ) -> PdResult<wire::ScanRegionsResponse> {
        let bytes = regions::answer_bytes(request.get_ref().limit);
        self.look_up(bytes, request, regions::scan_regions).await
    }

    async fn batch_scan_regions(
        &self,
        request: Request<wire::BatchScanRegionsRequest>,
    ) -> PdResult<wire::BatchScanRegionsResponse> {
        let bytes = regions::answer_bytes(request.get_ref().limit);
        self.look_up(bytes, request, region_queries::batch_scan_regions).await
    }

    async fn query_region(
        &self,
        request: Request<Streaming<wire::QueryRegionRequest>>,
    ) -> PdResult<BoxStream<wire::QueryRegionResponse>> {
        region_queries::query_region(&self.sessions, &self.metrics, request).await
    }

    async fn ask_split(&self, request: Request<wire::AskSplitRequest>) -> PdResult<wire::AskSplitResponse> {
        self.sessions.lead(request, splits::ask_split).await
    }

    async fn ask_batch_split(
        &self,
        request: Request<wire::AskBatchSplitRequest>,
    ) -> PdResult<wire::AskBatchSplitResponse> {
        self.sessions.lead(request, splits::ask_batch_split).await
    }

    async fn report_batch_split(
        &self,
        request: Request<wire::ReportBatchSplitRequest>,
    ) -> PdResult<wire::ReportBatchSplitResponse> {
        self.sessions.lead(request, splits::report_batch_split).await
    }

    async fn scatter_region(
        &self,
        request: Request<wire::ScatterRegionRequest>,
    ) -> PdResult<wire::ScatterRegionResponse> {
        self.sessions.lead(request, scatter::scatter_region).await
    }

    async fn get_operator(
        &self,
        request: Request<wire::GetOperatorRequest>,
    ) -> PdResult<wire::GetOperatorResponse> {
        self.sessions.lead(request, scatter::get_operator).await
    }

    async fn split_regions(
        &self,
        request: Request<wire::SplitRegionsRequest>,
    ) -> PdResult<wire::SplitRegionsResponse> {
        self.sessions.lead(request, scatter::split_regions).await
    }

    async fn split_and_scatter_regions(
        &self,
        request: Request<wire::SplitAndScatterRegionsRequest>,
    ) -> PdResult<wire::SplitAndScatterRegionsResponse> {
        self.sessions.lead(request, scatter::split_and_scatter_regions).await
    }

    async fn get_gc_safe_point(
        &self,
        request: Request<wire::GetGcSafePointRequest>,
    ) -> PdResult<wire::GetGcSafePointResponse> {
        self.sessions.lead(request, safe_points::get_gc_safe_point).await
    }

    async fn update_gc_safe_point(
        &self,
        request: Request<wire::UpdateGcSafePointRequest>,
    ) -> PdResult<wire::UpdateGcSafePointResponse> {
        self.sessions.lead(request, safe_points::update_gc_safe_point).await
    }

    async fn update_service_gc_safe_point(
        &self,
        request: Request<wire::UpdateServiceGcSafePointRequest>,
    ) -> PdResult<wire::UpdateServiceGcSafePointResponse> {
        self.sessions.lead(request, safe_points::update_service_gc_safe_point).await
    }

    async fn get_min_ts(&self, request: Request<wire::GetMinTsRequest>) -> PdResult<wire::GetMinTsResponse> {
        self.sessions.lead(request, timestamps::get_min_ts).await
    }

    async fn get_external_timestamp(
        &self,
        request: Request<wire::GetExternalTimestampRequest>,
    ) -> PdResult<wire::GetExternalTimestampResponse> {
        self.sessions.lead(request, timestamps::get_external_timestamp).await
    }

    async fn set_external_timestamp(
        &self,
        request: Request<wire::SetExternalTimestampRequest>,
    ) -> PdResult<wire::SetExternalTimestampResponse> {
        self.sessions.lead(request, timestamps::set_external_timestamp).await
    }

    async fn get_gc_state(
        &self,
        request: Request<wire::GetGcStateRequest>,
    ) -> PdResult<wire::GetGcStateResponse> {
        self.sessions.lead(request, gc_states::get_gc_state).await
    }

    async fn get_all_keyspaces_gc_states(
        &self,
        request: Request<wire::GetAllKeyspacesGcStatesRequest>,
    ) -> PdResult<wire::GetAllKeyspacesGcStatesResponse> {
        self.sessions.lead(request, gc_states::get_all_keyspaces_gc_states).await
    }

    async fn advance_txn_safe_point(
        &self,
        request: Request<wire::AdvanceTxnSafePointRequest>,
    ) -> PdResult<wire::AdvanceTxnSafePointResponse> {
        self.sessions.lead(request, gc_states::advance_txn_safe_point).await
    }

    async fn advance_gc_safe_point(
        &self,
        request: Request<wire::AdvanceGcSafePointRequest>,
    ) -> PdResult<wire::AdvanceGcSafePointResponse> {
        self.sessions.lead(request, gc_states::advance_gc_safe_point).await
    }

    async fn set_gc_barrier(
        &self,
        request: Request<wire::SetGcBarrierRequest>,
    ) -> PdResult<wire::SetGcBarrierResponse> {
        self.sessions.lead(request, gc_states::set_gc_barrier).await
    }

    async fn delete_gc_barrier(
        &self,
        request: Request<wire::DeleteGcBarrierRequest>,
    ) -> PdResult<wire::DeleteGcBarrierResponse> {
        self.sessions.lead(request, gc_states::delete_gc_barrier).await
    }

    async fn set_global_gc_barrier(
        &self,
        request: Request<wire::SetGlobalGcBarrierRequest>,
    ) -> PdResult<wire::SetGlobalGcBarrierResponse> {
        self.sessions.lead(request, gc_states::set_global_gc_barrier).await
    }

    async fn delete_global_gc_barrier(
        &self,
        request: Request<wire::DeleteGlobalGcBarrierRequest>,
    ) -> PdResult<wire::DeleteGlobalGcBarrierResponse> {
        self.sessions.lead(request, gc_states::delete_global_gc_barrier).await
    }

    async fn get_gc_safe_point_v2(
        &self,
        request: Request<wire::GetGcSafePointV2Request>,
    ) -> PdResult<wire::GetGcSafePointV2Response> {
        self.sessions.lead(request, gc_states::get_gc_safe_point_v2).await
    }

    async fn update_gc_safe_point_v2(
        &self,
        request: Request<wire::UpdateGcSafePointV2Request>,
    ) -> PdResult<wire::UpdateGcSafePointV2Response> {
        self.sessions.lead(request, gc_states::update_gc_safe_point_v2).await
    }

    async fn update_service_safe_point_v2(
        &self,
        request: Request<wire::UpdateServiceSafePointV2Request>,
    ) -> PdResult<wire::UpdateServiceSafePointV2Response> {
        self.sessions.lead(request, gc_states::update_service_safe_point_v2).await
    }

    async fn get_all_gc_safe_point_v2(
        &self,
        request: Request<wire::GetAllGcSafePointV2Request>,
    ) -> PdResult<wire::GetAllGcSafePointV2Response> {
        self.sessions.lead(request, gc_states::get_all_gc_safe_point_v2).await
    }

    async fn store_global_config(
        &self,
        request: Request<wire::StoreGlobalConfigRequest>,
    ) -> PdResult<wire::StoreGlobalConfigResponse> {
        global_config::store(&self.sessions, request.into_inner()).await
    }

    async fn load_global_config(
        &self,
        request: Request<wire::LoadGlobalConfigRequest>,
    ) -> PdResult<wire::LoadGlobalConfigResponse> {
        global_config::load(&self.sessions, &self.ranges, request.into_inner()).await
    }

    async fn watch_global_config(
        &self,
        request: Request<wire::WatchGlobalConfigRequest>,
    ) -> PdResult<BoxStream<wire::WatchGlobalConfigResponse>> {
        global_config::watch(&self.sessions, &request.into_inner()).await
    }

    async fn report_min_resolved_ts(
        &self,
        request: Request<wire::ReportMinResolvedTsRequest>,
    ) -> PdResult<wire::ReportMinResolvedTsResponse> {
        self.sessions.lead(request, safe_points::report_min_resolved_ts).await
    }

    async fn report_buckets(
        &self,
        request: Request<Streaming<wire::ReportBucketsRequest>>,
    ) -> PdResult<wire::ReportBucketsResponse> {
        buckets::serve(&self.sessions, &self.metrics, request).await
    }
}
