//! Requests to tikv/pd's HTTP API. Over gRPC, it does not return the sizes of Regions, which the planner
//! needs.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use pd_kv::redaction;
use proto::pdpb::Member;
use scheduler::{DownPeer, Peer, PeerId, PeerRole, RegionEpoch, RegionId, RegionMeta, RegionReport, StoreId};
use serde::Deserialize;
use tls::{Protocol, Tls};
use tokio::time::{Instant, sleep, timeout};

use crate::region_sync::Regions;

/// Longest wait for a response. A member that does not lead forwards the request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest pause between two pages, so that one stalled response does not stop a pass for minutes.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const REGIONS: &str = "/pd/api/v1/regions/key";
/// Regions in one response. tikv/pd allows 10,240.
const PAGE: usize = 4_096;
/// Most bytes of a response. A Region takes about 700, and its keys may have several KiB each.
const OLD_RESPONSE_BYTES_MAX: usize = 256 << 20;

#[derive(Default, Deserialize)]
#[serde(default)]
struct PageOfRegions {
    regions: Option<Vec<OldRegion>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OldRegion {
    id: u64,
    /// In hexadecimal, like the end key.
    start_key: String,
    end_key: String,
    epoch: OldEpoch,
    peers: Vec<OldPeer>,
    leader: OldPeer,
    down_peers: Vec<OldDownPeer>,
    pending_peers: Vec<OldPeer>,
    /// In MiB.
    approximate_size: u64,
    approximate_keys: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OldDownPeer {
    peer: OldPeer,
    down_seconds: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OldEpoch {
    conf_ver: u64,
    version: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OldPeer {
    id: u64,
    store_id: u64,
    role_name: String,
    is_witness: bool,
}

/// Asks the leader of the old group, which has the client URL `leader`, to resign.
pub(super) async fn resign(tls: &Tls, leader: &str, members: &[Member], own: &Member) -> Result<(), String> {
    ask(tls, leader, Method::POST, &resign_route(leader, members, own)).await.map(drop)
}

/// Left to itself, the leader could pass etcd's leadership to the member that this one has replaced. etcd
/// would then drop writes until it gives up.
fn resign_route(leader: &str, members: &[Member], own: &Member) -> String {
    let may_lead = |member: &&Member| {
        !member.client_urls.iter().any(|url| url == leader || own.client_urls.contains(url))
    };
    let Some(next) = members.iter().find(may_lead) else { return "/pd/api/v1/leader/resign".to_owned() };
    let name: String = url::form_urlencoded::byte_serialize(next.name.as_bytes()).collect();
    format!("/pd/api/v1/leader/transfer/{}", name.replace('+', "%20"))
}

/// The configuration of the member at `url`. A follower of v8.5.7 shows its own, possibly outdated
/// copy of most sections.
pub(super) async fn settings(tls: &Tls, url: &str) -> Result<serde_json::Value, String> {
    let body = ask(tls, url, Method::GET, "/pd/api/v1/config").await?;
    serde_json::from_slice(&body).map_err(|error| format!("its configuration: {error}"))
}

/// Reads all Regions that the old leader knows, and adds them to `regions` after `adjust`. Returns their
/// number.
pub(crate) async fn regions(
    mut pages: RegionPages,
    regions: &Arc<Regions>,
    adjust: fn(&mut RegionReport),
) -> Result<usize, String> {
    let mut count = 0;
    while let Some(mut reports) = pages.next().await? {
        count += reports.len();
        for report in &mut reports {
            adjust(report);
            // Only a running planner can keep these up to date.
            (report.down, report.pending) = Default::default();
        }
        let regions = Arc::clone(regions);
        // This may wait until the file of an earlier start has been read.
        let added = tokio::task::spawn_blocking(move || regions.add(&reports));
        added.await.map_err(|error| error.to_string())?;
    }
    Ok(count)
}

/// One pass over the Regions of the old group, in the order of their keys. A single list of all could exhaust
/// its memory.
pub struct RegionPages {
    tls: Tls,
    url: String,
    /// The start of the next page. `None` after the last one.
    key: Option<Vec<u8>>,
    /// After each response, the next request waits this many times as long as the response took.
    rest: u32,
    pause: Duration,
}

impl RegionPages {
    pub(crate) fn new(tls: &Tls, url: impl Display, rest: u32) -> Self {
        Self { tls: tls.clone(), url: url.to_string(), key: Some(Vec::new()), rest, pause: Duration::ZERO }
    }

    pub async fn next(&mut self) -> Result<Option<Vec<RegionReport>>, String> {
        sleep(std::mem::take(&mut self.pause)).await;
        let Some(key) = self.key.take() else { return Ok(None) };
        let start: String = url::form_urlencoded::byte_serialize(&key).collect();
        let failed = |reason: &dyn Display| {
            format!("GET {REGIONS} from the key {:?} on: {reason}", redaction::key(&key))
        };
        let began = Instant::now();
        let body =
            ask(&self.tls, &self.url, Method::GET, &format!("{REGIONS}?key={start}&limit={PAGE}")).await?;
        self.pause = (began.elapsed() * self.rest).min(PAUSE_MAX);
        let page: PageOfRegions = serde_json::from_slice(&body).map_err(|error| failed(&error))?;
        let reports: Result<Vec<_>, _> = page.regions.unwrap_or_default().into_iter().map(report).collect();
        let reports = reports.map_err(|error| failed(&error))?;
        self.key = reports.last().map(|last| last.meta.end_key.to_vec()).filter(|next| !next.is_empty());
        if self.key.as_ref().is_some_and(|next| *next <= key) {
            return Err(failed(&"the Regions are not in the order of their keys"));
        }
        Ok(Some(reports))
    }
}

fn report(region: OldRegion) -> Result<RegionReport, hex::FromHexError> {
    let key = |text: &str| hex::decode(text).map(Bytes::from);
    let down = |down: &OldDownPeer| DownPeer { peer: PeerId(down.peer.id), seconds: down.down_seconds };
    Ok(RegionReport {
        meta: RegionMeta {
            id: RegionId(region.id),
            start_key: key(&region.start_key)?,
            end_key: key(&region.end_key)?,
            epoch: RegionEpoch { conf_ver: region.epoch.conf_ver, version: region.epoch.version },
            peers: region.peers.iter().map(peer).collect(),
        },
        leader: peer(&region.leader),
        down: region.down_peers.iter().map(down).collect(),
        pending: region.pending_peers.iter().map(|peer| PeerId(peer.id)).collect(),
        size_bytes: region.approximate_size.saturating_mul(1 << 20),
        keys: region.approximate_keys,
        ..RegionReport::default()
    })
}

fn peer(peer: &OldPeer) -> Peer {
    let role = match peer.role_name.as_str() {
        "Learner" => PeerRole::Learner,
        "IncomingVoter" => PeerRole::IncomingVoter,
        "DemotingVoter" => PeerRole::DemotingVoter,
        _ => PeerRole::Voter,
    };
    Peer { id: PeerId(peer.id), store: StoreId(peer.store_id), role, is_witness: peer.is_witness }
}

async fn ask(tls: &Tls, url: impl Display, method: Method, path: &str) -> Result<Bytes, String> {
    let connector = tls.connector(Protocol::Http1, RESPONSE_TIMEOUT);
    let client = Client::builder(TokioExecutor::new()).build::<_, Empty<Bytes>>(connector);
    let exchange = async {
        let request = Request::builder().method(&method).uri(format!("{url}{path}")).body(Empty::new());
        let response = client.request(request.map_err(|error| error.to_string())?).await;
        let response = response.map_err(|error| error.to_string())?;
        let status = response.status();
        let body = Limited::new(response.into_body(), OLD_RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| error.to_string())?.to_bytes();
        match status.is_success() {
            true => Ok(body),
            false => Err(format!("{status} {}", String::from_utf8_lossy(&body).trim())),
        }
    };
    let response = timeout(RESPONSE_TIMEOUT, exchange).await;
    let response = response.unwrap_or_else(|_| Err(format!("no response within {RESPONSE_TIMEOUT:?}")));
    // The query can have a key.
    let path = path.split('?').next().unwrap_or_default();
    response.map_err(|reason| format!("{method} {path}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_leadership_does_not_go_to_the_replaced_member() {
        let members =
            [("pd-1", "http://a"), ("pd-2", "http://b"), ("pd 3", "http://c")].map(|(name, url)| Member {
                name: name.into(),
                client_urls: vec![url.into()],
                ..Member::default()
            });
        assert_eq!(resign_route("http://b", &members, &members[0]), "/pd/api/v1/leader/transfer/pd%203");
        assert_eq!(resign_route("http://a", &members[..1], &members[2]), "/pd/api/v1/leader/resign");
    }

    #[test]
    fn a_recorded_region_is_read() {
        // From the recorded responses of tikv/pd to `GET /pd/api/v1/regions/key`.
        let recorded = r#"{"count":1,"regions":[{"id":100,"start_key":"","end_key":"7430303030310000FD","epoch":{"conf_ver":5,
            "version":60},"peers":[{"role_name":"Voter","id":1000,"store_id":1},{"role_name":"Learner","id":1001,"store_id":2}],
            "leader":{"role_name":"Voter","id":1000,"store_id":1},"cpu_usage":0,"approximate_size":3,"approximate_keys":7}]}"#;
        let page: PageOfRegions = serde_json::from_str(recorded).unwrap();
        let region = report(page.regions.unwrap().remove(0)).unwrap();
        assert_eq!(region.meta.end_key, b"t00001\0\0\xfd".as_slice());
        assert_eq!(region.meta.epoch, RegionEpoch { conf_ver: 5, version: 60 });
        assert_eq!(
            region.meta.peers,
            [Peer::voter(PeerId(1000), StoreId(1)), Peer::learner(PeerId(1001), StoreId(2))]
        );
        assert_eq!((region.leader.id, region.size_bytes, region.keys), (PeerId(1000), 3 << 20, 7));
    }
}
