//! The stream of `Maintenance/Snapshot`.

use pd_kv::snapshot::Snapshot;
use pd_kv::state::KeyRange;
use pd_limits::Permit;
use proto::etcdserverpb::SnapshotResponse;
use tonic::Status;

use super::{errors, header};
use crate::dispatch::access::check_read;
use crate::dispatch::call::Call;
use crate::ranges;

/// A snapshot that is being sent.
pub(super) struct SnapshotStream {
    call: Call,
    /// `None` once the last part was sent.
    rest: Option<Snapshot>,
    header: proto::etcdserverpb::ResponseHeader,
    _permit: Permit,
}

impl SnapshotStream {
    pub(super) fn begin(call: Call) -> Result<Self, Status> {
        let pd = call.pd();
        check_read(&call, &KeyRange { start: bytes::Bytes::new(), end: None })?;
        let busy =
            |_| Status::resource_exhausted("etcdserver: another snapshot is being sent: try again later");
        let permit = call.limits().snapshots.try_take(1).map_err(busy)?;
        let cluster_id = pd.kv.cluster_id().ok_or_else(|| errors::no_leader(()))?;
        let snapshot = Snapshot::begin(&pd.kv, cluster_id, None).map_err(errors::of_state)?;
        Ok(Self { header: header(pd, snapshot.revision()), rest: Some(snapshot), _permit: permit, call })
    }

    /// Reads the next part. `None` after the last one.
    pub(super) async fn next(mut self) -> Result<Option<(SnapshotResponse, Self)>, Status> {
        let Some(snapshot) = self.rest.take() else { return Ok(None) };
        let read = ranges::bulk_read(&self.call, move |kv| snapshot.next_part(kv)).await;
        let (blob, rest) = read.map_err(errors::of_state)?;
        self.rest = rest;
        let response =
            SnapshotResponse { header: Some(self.header), blob: blob.into(), ..Default::default() };
        Ok(Some((response, self)))
    }
}
