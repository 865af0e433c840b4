//! The stream of `Maintenance/Snapshot`: the newest version of each key, for a new group. `api::SnapshotEncoder` describes
//! the format.

use api::{ClusterKeys, SnapshotEncoder, SnapshotHead};
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, PageLimit, Phase, Revision};
use pd_limits::Permit;
use proto::etcdserverpb::SnapshotResponse;
use tonic::Status;

use super::{errors, header};
use crate::dispatch::access::check_read;
use crate::dispatch::call::Call;
use crate::ranges;

/// Limit for one part of the stream.
const PAGE: PageLimit = PageLimit { keys: 10_000, bytes: 1 << 20 };

/// A snapshot that is being sent.
pub(super) struct SnapshotStream {
    call: Call,
    keys: Keys,
    revision: Revision,
    /// The keys that are still to be sent.
    rest: KeyRange,
    /// `None` once the last part was sent.
    encoder: Option<SnapshotEncoder>,
    header: proto::etcdserverpb::ResponseHeader,
    _permit: Permit,
}

impl SnapshotStream {
    pub(super) fn begin(call: Call) -> Result<Self, Status> {
        let pd = call.pd();
        let all = KeyRange { start: bytes::Bytes::new(), end: None };
        check_read(&call, &all)?;
        let busy =
            |_| Status::resource_exhausted("etcdserver: another snapshot is being sent: try again later");
        let permit = call.limits().snapshots.try_take(1).map_err(busy)?;
        let cluster_id = pd.kv.cluster_id().ok_or_else(|| errors::no_leader(()))?;
        let (phase, revision) = (pd.kv.phase(), pd.kv.revision());
        let mut encoder = SnapshotEncoder::new(SnapshotHead { cluster_id, revision: revision.0 });
        if let Phase::HandedBack(record) = phase {
            let added = serde_json::to_vec(&*record)
                .map_err(std::io::Error::other)
                .and_then(|record| encoder.add(ClusterKeys::new(cluster_id).stopped().as_bytes(), &record));
            added.map_err(|error| Status::internal(error.to_string()))?;
        }
        Ok(Self {
            keys: Keys::new(cluster_id),
            revision,
            rest: all,
            encoder: Some(encoder),
            header: header(pd, revision),
            _permit: permit,
            call,
        })
    }

    /// Reads the next part. `None` after the last one.
    pub(super) async fn next(mut self) -> Result<Option<(SnapshotResponse, Self)>, Status> {
        let Some(mut encoder) = self.encoder.take() else { return Ok(None) };
        let (rest, revision) = (self.rest.clone(), self.revision);
        let read = ranges::bulk_read(&self.call, move |kv| kv.first(&rest, PAGE, revision)).await;
        let kvs = read.map_err(errors::of_state)?;
        // Leases end with their group, and the new group has its own members.
        for kv in kvs.iter().filter(|kv| kv.lease == 0 && !self.keys.is_of_this_group(&kv.key)) {
            encoder.add(&kv.key, &kv.value).map_err(|error| Status::internal(error.to_string()))?;
        }
        let blob = match kvs.last() {
            Some(last) => {
                self.rest.start = KeyRange::single(last.key.clone()).end.unwrap_or_default();
                let blob = encoder.take();
                self.encoder = Some(encoder);
                blob
            }
            None => encoder.finish(),
        };
        let response =
            SnapshotResponse { header: Some(self.header), blob: blob.into(), ..Default::default() };
        Ok(Some((response, self)))
    }
}
