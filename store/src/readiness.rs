//! Whether a store has caught up after its start. Wait for this before you stop the next store. Otherwise a
//! Region could have one replica that is down and another that is behind.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use parking_lot::Mutex;
use proto::kvrpcpb::{Context, ReadIndexRequest};
use proto::metapb;
use proto::tikvpb::tikv_client::TikvClient;
use tls::Tls;
use tonic::transport::Channel;
use tracing::{info, warn};

use crate::address::Addresses;
use crate::region::Peer;
use crate::{PeerId, RegionId, StoreCore};

/// Longest time for which a store reports that it is behind. If a Region has no majority for other reasons,
/// the health status reports that. An update that repairs a cluster must not wait for it forever.
const TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Pause between two checks of the Regions that are behind.
const PAUSE: Duration = Duration::from_millis(500);
/// Most leaders that are asked at the same time.
const WIDTH: usize = 64;
/// Longest wait for a leader's response.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Readiness {
    behind: AtomicUsize,
}

impl Readiness {
    /// For a store whose Regions have just started. All of them count as behind until they are checked.
    pub fn of(core: &StoreCore) -> Arc<Self> {
        Arc::new(Self { behind: AtomicUsize::new(core.regions.len()) })
    }

    /// Number of Regions that were here at the start and have not caught up since. At 0 the store is ready,
    /// and it stays ready.
    pub fn behind(&self) -> usize {
        self.behind.load(Ordering::Acquire)
    }
}

/// A Region that was here at the start.
struct Behind {
    region: RegionId,
    /// Index that the peer here must apply: everything that was committed when its leader was asked.
    target: Option<u64>,
}

struct Leaders {
    addresses: Arc<Addresses>,
    channels: Mutex<HashMap<String, Channel>>,
    tls: Tls,
}

/// Checks the Regions that are here now until each has caught up once.
pub async fn follow(core: Arc<StoreCore>, addresses: Arc<Addresses>, readiness: Arc<Readiness>, tls: Tls) {
    let leaders = Leaders { addresses, channels: Mutex::default(), tls };
    let began = Instant::now();
    let here = core.regions.all();
    let mut behind: Vec<Behind> =
        here.iter().map(|peer| Behind { region: peer.region_id(), target: None }).collect();
    loop {
        behind = still_behind(&core, &leaders, behind).await;
        if let Some(first) = behind.first().filter(|_| began.elapsed() >= TIMEOUT) {
            let (regions, region) = (behind.len(), first.region);
            warn!(store = %core.id, regions, %region, "the store reports ready although this Region, and perhaps others, did not catch up");
            behind.clear();
        }
        readiness.behind.store(behind.len(), Ordering::Release);
        if behind.is_empty() {
            info!(store = %core.id, "store is ready");
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn still_behind(core: &StoreCore, leaders: &Leaders, regions: Vec<Behind>) -> Vec<Behind> {
    let looks = regions.into_iter().map(async |mut behind| {
        let caught_up = has_caught_up(core, leaders, &mut behind).await;
        (!caught_up).then_some(behind)
    });
    futures::stream::iter(looks).buffer_unordered(WIDTH).filter_map(async |behind| behind).collect().await
}

/// Whether the peer here has applied everything that was committed when its leader was first asked. If the
/// leader's log no longer has all entries that a peer lacks, the peer learns how far it is behind only with
/// the snapshot. A peer that was removed in the meantime counts as caught up.
async fn has_caught_up(core: &StoreCore, leaders: &Leaders, behind: &mut Behind) -> bool {
    let Some(peer) = core.regions.get(behind.region) else { return true };
    let Some(handle) = core.handle() else { return false };
    let Some((leader, committed)) =
        peer.with_status(handle, |status| (PeerId(status.leader), status.committed))
    else {
        return false;
    };
    if behind.target.is_none() {
        behind.target = match leader {
            PeerId(0) => None,
            own if own == peer.id() => Some(committed),
            other => leaders.read_index(&peer, other).await,
        };
    }
    let applied = peer.with_status(handle, |status| status.applied);
    peer.generation().is_some() && behind.target.is_some_and(|target| applied >= Some(target))
}

impl Leaders {
    /// Asks the leader up to which index the Region's log is committed. Returns `None` if the leader cannot
    /// be asked, or if the peer here has an old state of the Region.
    async fn read_index(&self, peer: &Peer, leader: PeerId) -> Option<u64> {
        let store = peer.store_of(leader)?;
        let channel = self.channel(self.addresses.get(store)?)?;
        let region = peer.region();
        let context = Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: Some(metapb::Peer { id: leader.0, store_id: store.0, ..metapb::Peer::default() }),
            ..Context::default()
        };
        let ask = ReadIndexRequest { context: Some(context), ..ReadIndexRequest::default() };
        let response = TikvClient::new(channel).read_index(ask).await.ok()?.into_inner();
        response.region_error.is_none().then_some(response.read_index)
    }

    fn channel(&self, address: String) -> Option<Channel> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(&address) {
            return Some(channel.clone());
        }
        let endpoint = self.tls.endpoint(&address).ok()?;
        let channel = self.tls.lazy_channel(&endpoint.connect_timeout(ASK_TIMEOUT).timeout(ASK_TIMEOUT));
        channels.insert(address, channel.clone());
        Some(channel)
    }
}
