//! Garbage collection: its safe points and its state.

use std::time::Duration;

use bytes::Bytes;
use proto::pdpb::{self, keyspace_scope::Keyspace};

use crate::{Client, Error, Result};

impl Client {
    /// Returns the cluster's GC safe point, or 0 if it was never set. Stores may discard the versions that
    /// only a read before it would see.
    ///
    /// Safe points have the form of [`Timestamp::version`](crate::Timestamp::version). Those of the cluster
    /// do not apply to keyspaces that collect their own garbage.
    pub async fn get_gc_safe_point(&self) -> Result<u64> {
        let request = pdpb::GetGcSafePointRequest { header: self.header() };
        let response = self
            .call("GetGCSafePoint", request, |mut stub, request| async move {
                stub.get_gc_safe_point(request).await
            })
            .await?;
        Ok(response.safe_point)
    }

    /// Advances the cluster's GC safe point towards `safe_point`, and returns the resulting one. It never
    /// moves back, and pd-rs stops it at the oldest service safe point.
    ///
    /// Only the cluster's garbage collector should call this, after it has resolved all older locks. If the
    /// cluster has a TiDB, that is its GC worker.
    ///
    /// tikv/pd ignores service safe points here. So first call [`Client::update_service_gc_safe_point`] as
    /// `gc_worker` with [`Duration::MAX`], and pass at most the safe point that it returns.
    pub async fn update_gc_safe_point(&self, safe_point: u64) -> Result<u64> {
        let request = pdpb::UpdateGcSafePointRequest { header: self.header(), safe_point };
        let response = self
            .call("UpdateGCSafePoint", request, |mut stub, request| async move {
                stub.update_gc_safe_point(request).await
            })
            .await?;
        Ok(response.new_safe_point)
    }

    /// Keeps garbage collection from passing `safe_point` for `ttl`, which is rounded up to whole seconds.
    /// This replaces the service's previous safe point. A `ttl` of zero removes it, and [`Duration::MAX`]
    /// never expires.
    ///
    /// Returns the smallest safe point of all services, including the garbage collector. If that is above
    /// `safe_point`, the request came too late: PD has not stored it, and the data may be gone.
    pub async fn update_service_gc_safe_point(
        &self,
        service_id: &str,
        safe_point: u64,
        ttl: Duration,
    ) -> Result<u64> {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            header: self.header(),
            service_id: Bytes::copy_from_slice(service_id.as_bytes()),
            ttl: i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX),
            safe_point,
        };
        let response = self
            .call("UpdateServiceGCSafePoint", request, |mut stub, request| async move {
                stub.update_service_gc_safe_point(request).await
            })
            .await?;
        Ok(response.min_safe_point)
    }

    /// Returns safe points and barriers of a keyspace. A keyspace that does not collect its own garbage has
    /// the state of `u32::MAX`, which means no keyspace.
    pub async fn get_gc_state(&self, keyspace_id: u32) -> Result<pdpb::GcState> {
        let call = "GetGCState";
        let keyspace_scope = Some(pdpb::KeyspaceScope { keyspace: Some(Keyspace::KeyspaceId(keyspace_id)) });
        let request = pdpb::GetGcStateRequest { header: self.header(), keyspace_scope, ..Default::default() };
        let response = self
            .call(call, request, |mut stub, request| async move { stub.get_gc_state(request).await })
            .await?;
        response.gc_state.ok_or_else(|| Error::Malformed { call, what: "it has no state".to_string() })
    }

    /// Returns safe points and barriers of all enabled keyspaces, and the barriers that count for all of
    /// them.
    pub async fn get_all_gc_states(&self) -> Result<(Vec<pdpb::GcState>, Vec<pdpb::GlobalGcBarrierInfo>)> {
        let request = pdpb::GetAllKeyspacesGcStatesRequest { header: self.header(), ..Default::default() };
        let response = self
            .call("GetAllKeyspacesGCStates", request, |mut stub, request| async move {
                stub.get_all_keyspaces_gc_states(request).await
            })
            .await?;
        Ok((response.gc_states, response.global_gc_barriers))
    }
}
