//! A follower asks the leader for the Regions that have changed. The leader responds once there are changes,
//! or after 200 ms.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use pd_limits::REGION_CHANGES_BYTES_MAX;
use proto::memberpb::members_client::MembersClient;
use proto::memberpb::{RegionsRequest, RegionsResponse};
use scheduler::{Refusal, RegionIndex, StoreId, Time};
use tls::Tls;
use tonic::transport::Channel;
use tracing::debug;

use super::Regions;
use super::codec::{Damaged, decode};
use crate::MemberDirectory;
use crate::leadership::Leadership;

/// Pause between two requests when the follower has all changes. It is short, because a store can take one
/// minute to report a change again after the leader has failed.
const INTERVAL: Duration = Duration::from_millis(20);
/// Pause after a request that got no response.
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Longest wait for a connection to the leader.
const CONNECT_MAX: Duration = Duration::from_secs(1);
const RESPONSE_MAX: Duration = Duration::from_secs(5);

/// How far a follower has received the leader's Regions.
#[derive(Debug, Default)]
pub(super) struct Follower {
    /// The index of this member that has these Regions. An index that was read from the file again may lack
    /// some of them.
    own_index_id: u64,
    index_id: u64,
    mark: u64,
    next_key: Option<Bytes>,
}

impl Follower {
    pub fn request(&self, cluster_id: u64, member_id: u64) -> RegionsRequest {
        RegionsRequest {
            cluster_id,
            member_id,
            index_id: self.index_id,
            mark: self.mark,
            next_key: self.next_key.clone(),
        }
    }

    /// Records that a response was received. Returns whether the follower has everything now.
    pub fn note(&mut self, response: &RegionsResponse) -> bool {
        (self.index_id, self.mark) = (response.index_id, response.mark);
        self.next_key.clone_from(&response.next_key);
        response.is_complete
    }
}

/// Puts the Regions of a response into the index. The index rejects Regions that are older than its own,
/// except after an unsafe recovery or an undo.
pub(super) fn put(index: &mut RegionIndex, now: Time, response: &RegionsResponse) -> Result<(), Damaged> {
    index.note_removed_stores(response.removed_stores.iter().copied().map(StoreId));
    let mut refused = Vec::new();
    let decoded = decode(&response.regions, |region| {
        if index.put(now, region).is_err() {
            refused.push(region.clone());
        }
    });
    // A Region may have been rejected because it overlaps one that a later Region of the response has
    // replaced.
    for region in refused {
        if let Err(Refusal::StaleEpoch { known_region: newer, .. } | Refusal::StaleTerm { region: newer, .. }) =
            index.put(now, &region)
            && response.undone_regions.contains(&newer.0)
        {
            let _ = index.replace(now, &region);
        }
    }
    decoded
}

/// Follows the current leader, for as long as the member runs.
pub async fn follow(
    regions: Arc<Regions>,
    leadership: Leadership,
    directory: Arc<MemberDirectory>,
    cluster_id: impl Fn() -> u64,
) {
    let mut follower = Follower::default();
    let mut connected: Option<(String, MembersClient<Channel>)> = None;
    loop {
        let leader = leadership.state().leader.filter(|leader| leader.id != directory.own().id);
        let Some(address) = leader.and_then(|leader| directory.address(leader.id.0)) else {
            connected = None;
            tokio::time::sleep(INTERVAL).await;
            continue;
        };
        let mut client = match connected.take() {
            Some((to, client)) if to == address => client,
            Some(_) | None => match connect(directory.tls(), &address) {
                Ok(client) => client,
                Err(error) => {
                    debug!(address, %error, "the leader's address for Regions is invalid");
                    tokio::time::sleep(AGAIN_AFTER).await;
                    continue;
                }
            },
        };
        let own_index_id = regions.known().id;
        if follower.own_index_id != own_index_id {
            follower = Follower { own_index_id, ..Follower::default() };
        }
        let asked_at_ms = regions.elapsed_ms().max(1);
        let request = follower.request(cluster_id(), directory.own().id.0);
        let pause = match client.get_regions(request).await {
            Ok(response) => {
                connected = Some((address, client));
                take(&regions, &mut follower, response.into_inner(), asked_at_ms).await
            }
            // A leader of an older version does not know this call.
            Err(status) => {
                debug!(address, %status, "the leader sent no Regions");
                connected = Some((address, client));
                AGAIN_AFTER
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Handles a response. Returns the pause before the next request.
async fn take(
    regions: &Arc<Regions>,
    follower: &mut Follower,
    response: RegionsResponse,
    asked_at_ms: u64,
) -> Duration {
    if !response.regions.is_empty() {
        let (regions, response) = (Arc::clone(regions), response.clone());
        let work = move || regions.change(|index| put(index, regions.now(), &response));
        match tokio::task::spawn_blocking(work).await {
            Ok(Some(Ok(()))) => {}
            Ok(Some(Err(Damaged))) => {
                debug!("received damaged Regions from the leader");
                *follower = Follower::default();
                return AGAIN_AFTER;
            }
            // This member leads now, or the file is still being read.
            Ok(None) | Err(_) => return AGAIN_AFTER,
        }
    }
    if follower.note(&response) {
        regions.complete_at_ms.store(asked_at_ms, Relaxed);
        INTERVAL
    } else {
        Duration::ZERO
    }
}

fn connect(tls: &Tls, address: &str) -> Result<MembersClient<Channel>, tonic::transport::Error> {
    let endpoint = tls.endpoint(address)?;
    let endpoint = endpoint.connect_timeout(CONNECT_MAX).timeout(RESPONSE_MAX).tcp_nodelay(true);
    Ok(MembersClient::new(tls.lazy_channel(&endpoint)).max_decoding_message_size(REGION_CHANGES_BYTES_MAX))
}
