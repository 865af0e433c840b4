//! The leader sends its Regions to the other members, at its peer URLs. It keeps no state for them, because
//! each request says where to continue.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::memberpb::members_server::{Members as MembersApi, MembersServer};
use proto::memberpb::{RegionsRequest, RegionsResponse};
use scheduler::RegionCursor;
use tonic::{Request, Response, Status};

use super::codec::Encoder;
use super::{KnownRegions, Regions};
use crate::leadership::{Leadership, NotLeader};
use crate::{MemberId, Members};

/// Longest time until a request is served. A response without changes means that the follower is up to date.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// Interval at which a waiting request checks for changes.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);
/// Number of Regions in one response. They take about 300 KB, and a few milliseconds of work.
const REGIONS_MAX: usize = 8_192;

/// The gRPC service. It responds "not leader" until this member runs in its group.
#[derive(Clone, Default)]
pub struct RegionsService(Arc<OnceLock<ServedRegions>>);

struct ServedRegions {
    regions: Arc<Regions>,
    leadership: Leadership,
    members: Members,
    cluster_id: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl RegionsService {
    /// Serves requests from now on.
    pub fn open(
        &self,
        regions: Arc<Regions>,
        leadership: Leadership,
        members: Members,
        cluster_id: impl Fn() -> u64 + Send + Sync + 'static,
    ) {
        // This is called only once, when the member starts to run.
        let _ = self.0.set(ServedRegions { regions, leadership, members, cluster_id: Box::new(cluster_id) });
    }

    pub fn server(self) -> MembersServer<Self> {
        MembersServer::new(self)
    }
}

#[tonic::async_trait]
impl MembersApi for RegionsService {
    async fn get_regions(
        &self,
        request: Request<RegionsRequest>,
    ) -> Result<Response<RegionsResponse>, Status> {
        let source = self.0.get().ok_or(NotLeader)?;
        let request = request.into_inner();
        if request.cluster_id != (source.cluster_id)() {
            return Err(Status::failed_precondition("another cluster"));
        }
        if source.members.get(MemberId(request.member_id)).is_none() {
            return Err(Status::failed_precondition("not a member of this group"));
        }
        let term = source.leadership.term();
        let known = source.regions.known();
        if request.index_id == known.id && request.next_key.is_none() {
            let deadline = Instant::now() + WAIT_MAX;
            while known.reader.changes() == request.mark && Instant::now() < deadline {
                tokio::time::sleep(LOOK_INTERVAL).await;
            }
        }
        // This work must not block the threads of the async runtime, because they serve timestamps.
        let response = tokio::task::spawn_blocking(move || respond(&known, request));
        let response = response.await.map_err(|error| Status::internal(error.to_string()))?;
        let confirmed = source.leadership.confirm_now(term, response)?;
        Ok(Response::new(confirmed.into_inner()))
    }
}

/// The changes since the request's mark. If these are not known any longer, all Regions, in several parts.
fn respond(known: &KnownRegions, request: RegionsRequest) -> RegionsResponse {
    let reader = &known.reader;
    let mut encoder = Encoder::default();
    let response = |mark, next_key, is_complete, encoder: Encoder| RegionsResponse {
        index_id: known.id,
        mark,
        next_key,
        regions: encoder.into_records().into(),
        is_complete,
        removed_stores: reader.removed_stores().iter().map(|store| store.0).collect(),
        undone_regions: reader.undone_regions().iter().map(|region| region.0).collect(),
    };
    let is_same = request.index_id == known.id;
    let newest = reader.changes();
    if is_same
        && request.next_key.is_none()
        && let Some((ids, next)) = reader.changes_since(request.mark, REGIONS_MAX)
    {
        reader.region_refs_by_id(&ids, |region| encoder.push(region));
        return response(next, None, next >= newest, encoder);
    }
    let (mark, start) = match request.next_key.filter(|_| is_same) {
        Some(key) => (request.mark, key),
        None => (newest, Bytes::new()),
    };
    let (mut cursor, mut count) = (RegionCursor::new(start, Bytes::new()), 0);
    while count < REGIONS_MAX
        && let Some(batch) = cursor.next_batch(reader)
    {
        for region in batch.regions() {
            encoder.push(&region);
            count += 1;
        }
    }
    response(mark, cursor.position().map(Bytes::copy_from_slice), false, encoder)
}

#[cfg(test)]
mod tests {
    use scheduler::{RegionIndex, RegionReport, RegionView, StoreId, Time};

    use super::*;
    use crate::region_sync::codec::tests::region;
    use crate::region_sync::follow::{Follower, put};

    fn report(view: RegionView) -> RegionReport {
        RegionReport { meta: view.meta, leader: view.leader, ..RegionReport::default() }
    }

    #[test]
    fn a_follower_gets_all_regions_and_then_only_changes() {
        let (mut leads, mut follows) = (RegionIndex::default(), RegionIndex::default());
        for n in 0..20_000 {
            leads.put(Time(1), &report(region(n + 1, n, n + 1))).unwrap();
        }
        let known = KnownRegions::of(&leads);
        let mut follower = Follower::default();
        let mut ask = |follower: &mut Follower| {
            let response = respond(&known, follower.request(1, 2));
            let bytes = response.regions.len();
            let reports = follower.note(&response);
            (put(&mut follows, Time(2), &response), reports, bytes)
        };
        let parts = (1..).find(|_| ask(&mut follower).1).unwrap();
        assert_eq!(parts, 4, "three parts, and the changes since the first");
        assert_eq!(ask(&mut follower), (Ok(()), true, 0));
        leads.put(Time(3), &report(region(30_000, 5, 7))).unwrap();
        let (_, is_complete, bytes) = ask(&mut follower);
        assert!(is_complete && bytes > 0 && bytes < 100);
        let all = |index: &RegionIndex| {
            let all = index.reader().scan(b"", b"", usize::MAX);
            all.into_iter().map(|view| (view.meta, view.leader)).collect::<Vec<_>>()
        };
        assert_eq!(all(&follows), all(&leads));
        // The index of another leader has other marks.
        let other = KnownRegions::of(&leads);
        let response = respond(&other, follower.request(1, 2));
        assert!(!follower.note(&response) && response.next_key.is_some());
    }

    #[test]
    fn a_follower_takes_over_the_older_epoch_of_a_recovered_region() {
        let (mut leads, mut follows) = (RegionIndex::default(), RegionIndex::default());
        let lost = report(region(1, 0, 0));
        let mut recovered = lost.clone();
        recovered.meta.epoch.conf_ver -= 1;
        follows.put(Time(1), &lost).unwrap();
        leads.put(Time(1), &recovered).unwrap();
        let known = KnownRegions::of(&leads);
        let mut follow = || {
            let response = respond(&known, Follower::default().request(1, 2));
            put(&mut follows, Time(2), &response).unwrap();
            follows.reader().get(b"a").unwrap().meta.epoch
        };
        assert_eq!(follow(), lost.meta.epoch);
        leads.note_removed_stores([StoreId(2)]);
        assert_eq!(follow(), recovered.meta.epoch, "one of two voters is gone for good");
    }

    #[test]
    fn a_follower_drops_a_region_whose_heartbeat_was_undone() {
        let (mut leads, mut follows) = (RegionIndex::default(), RegionIndex::default());
        let (right, mut wrong) = (report(region(1, 0, 0)), report(region(2, 0, 0)));
        wrong.meta.epoch.version += 1_000;
        follows.put(Time(1), &wrong).unwrap();
        leads.put(Time(1), &right).unwrap();
        let known = KnownRegions::of(&leads);
        let mut follow = || {
            let response = respond(&known, Follower::default().request(1, 2));
            put(&mut follows, Time(2), &response).unwrap();
            follows.reader().get(b"a").unwrap().meta.id
        };
        assert_eq!(follow(), wrong.meta.id);
        let mut planner = scheduler::Planner::with_regions(scheduler::Config::default(), 0, Time(1), leads);
        planner.doubt_region(wrong.meta.id);
        assert_eq!(follow(), right.meta.id);
    }
}
