//! Bootstrap of the cluster, and information about stores.

use proto::{metapb, pdpb};
use tonic::Response;

use crate::{Client, Error, Result};

impl Client {
    /// Whether the cluster has its first store and Region.
    pub async fn is_bootstrapped(&self) -> Result<bool> {
        let request = pdpb::IsBootstrappedRequest { header: self.header() };
        let response = self
            .call("IsBootstrapped", request, |mut stub, request| async move {
                stub.is_bootstrapped(request).await
            })
            .await?;
        Ok(response.bootstrapped)
    }

    /// Creates the cluster with its first store and Region.
    ///
    /// The error's header kind is `AlreadyBootstrapped` if another store was first, or if an earlier attempt
    /// of this call succeeded but its response was lost. To find out which, compare `get_region("")` with
    /// `region`.
    pub async fn bootstrap(&self, store: metapb::Store, region: metapb::Region) -> Result<()> {
        let request =
            pdpb::BootstrapRequest { header: self.header(), store: Some(store), region: Some(region) };
        self.call("Bootstrap", request, |mut stub, request| async move { stub.bootstrap(request).await })
            .await?;
        Ok(())
    }

    /// Registers a store, or updates its description.
    pub async fn put_store(&self, store: metapb::Store) -> Result<()> {
        let request = pdpb::PutStoreRequest { header: self.header(), store: Some(store) };
        self.call("PutStore", request, |mut stub, request| async move { stub.put_store(request).await })
            .await?;
        Ok(())
    }

    /// Returns a store, even a tombstone, with the statistics of its last heartbeat. For an unknown ID, the
    /// result is a header error "... not found".
    pub async fn get_store(&self, store_id: u64) -> Result<(metapb::Store, Option<pdpb::StoreStats>)> {
        let call = "GetStore";
        let request = pdpb::GetStoreRequest { header: self.header(), store_id };
        let response = self
            .call(call, request, |mut stub, request| async move { stub.get_store(request).await })
            .await?;
        let store =
            response.store.ok_or_else(|| Error::Malformed { call, what: "it has no store".to_string() })?;
        Ok((store, response.stats))
    }

    /// Returns all stores. Tombstones are included only if `tombstones` is true.
    pub async fn get_all_stores(&self, tombstones: bool) -> Result<Vec<metapb::Store>> {
        let request =
            pdpb::GetAllStoresRequest { header: self.header(), exclude_tombstone_stores: !tombstones };
        let response =
            self.call("GetAllStores", request, |mut stub, request| async move {
                stub.get_all_stores(request).await
            })
            .await?;
        Ok(response.stores)
    }

    /// Sends a heartbeat of a store. PD responds with the cluster version and other information for the
    /// store.
    pub async fn store_heartbeat(&self, stats: pdpb::StoreStats) -> Result<pdpb::StoreHeartbeatResponse> {
        let request = pdpb::StoreHeartbeatRequest {
            header: self.header(),
            stats: Some(stats),
            ..pdpb::StoreHeartbeatRequest::default()
        };
        self.call("StoreHeartbeat", request, |mut stub, request| async move {
            stub.store_heartbeat(request).await
        })
        .await
    }

    /// Sends what the peers of a store have. PD asks for it while it recovers Regions that have lost their
    /// majority. The response may have the next plan.
    pub async fn report_peers(
        &self,
        store_id: u64,
        report: pdpb::StoreReport,
    ) -> Result<pdpb::StoreHeartbeatResponse> {
        let request = pdpb::StoreHeartbeatRequest {
            header: self.header(),
            stats: Some(pdpb::StoreStats { store_id, ..pdpb::StoreStats::default() }),
            store_report: Some(report),
            ..pdpb::StoreHeartbeatRequest::default()
        };
        self.call("StoreHeartbeat", request, |mut stub, request| async move {
            stub.store_heartbeat(request).await
        })
        .await
    }

    /// Reports the traffic of Region buckets, and fills in the headers. PD keeps the reports of Regions that
    /// it knows.
    pub async fn report_buckets(&self, mut reports: Vec<pdpb::ReportBucketsRequest>) -> Result<()> {
        reports.iter_mut().for_each(|report| report.header = self.header());
        let cluster_id = self.cluster_id();
        self.call("ReportBuckets", reports, |mut stub, reports| async move {
            match stub.report_buckets(futures::stream::iter(reports)).await {
                // PD ends the call with this status once it has read all reports.
                Err(status) if status.message() == "EOF" => {
                    let header = Some(pdpb::ResponseHeader { cluster_id, error: None });
                    Ok(Response::new(pdpb::ReportBucketsResponse { header }))
                }
                response => response,
            }
        })
        .await?;
        Ok(())
    }
}
