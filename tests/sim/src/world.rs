//! The cluster of one run, and the ways in which clients reach it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::keys::{Keys, decode_be};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{BootstrapRequest, ErrorType, GetMembersRequest, RequestHeader};
use raft_core::Role;
use sim_os::Host;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{sleep, timeout};
use tonic::{Response, Status};

use crate::chance::{millis, one_of, percent};
use crate::node::{Kind, Node};
use crate::plan::Plan;
use crate::report;

/// Clocks run fast or slow by up to 1 %, which is what leases tolerate.
pub const DRIFT_PPM_MAX: i64 = 10_000;
/// The store that bootstraps a cluster without real ones.
pub const FIRST_STORE: u64 = 1 << 40;
/// The pause before a client repeats a call that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Faults,
    /// All faults are healed, and the clients go on.
    Calm,
    /// The clients stop and make their final checks.
    Over,
}

pub struct World {
    pub plan: Plan,
    /// The host of all clients.
    pub clients: Host,
    /// PD has accepted the rule of [`Plan::has_zones`].
    pub has_zone_rule: AtomicBool,
    /// A lookup has found a Region.
    pub is_bootstrapped: AtomicBool,
    nodes: Mutex<Vec<&'static Node>>,
    phase: watch::Sender<Phase>,
    /// For each pair of hosts, the number of disturbances between them and the end of the last one.
    disturbances: Mutex<BTreeMap<(Host, Host), (u32, Duration)>>,
    cluster_id: OnceLock<u64>,
    /// The highest term in which each host has had a lease.
    pub leased_terms: Mutex<BTreeMap<Host, u64>>,
}

/// A host or a link counts as unhealthy until this is dropped.
pub struct Disturbance(&'static World, (Host, Host));

impl World {
    pub fn start(plan: Plan) -> &'static Self {
        let world: &'static Self = Box::leak(Box::new(Self {
            plan,
            clients: Host::current().expect("a simulated thread"),
            has_zone_rule: AtomicBool::new(false),
            is_bootstrapped: AtomicBool::new(false),
            nodes: Mutex::default(),
            phase: watch::Sender::new(Phase::Faults),
            disturbances: Mutex::default(),
            cluster_id: OnceLock::new(),
            leased_terms: Mutex::default(),
        }));
        let founders: Vec<_> = (0..world.plan.members).map(|_| world.add(Kind::Member)).collect();
        let urls: Vec<_> = founders
            .iter()
            .map(|node| format!("{}={}", node.name, node.advertised_peer_url(&world.plan)))
            .collect();
        for node in founders {
            let flags = ["--initial-cluster".into(), urls.join(",")];
            spawn_local(node.supervise(world, move || flags.clone()));
        }
        (0..world.plan.stores).for_each(|_| world.join(world.add(Kind::Store)));
        if world.plan.stores == 0 {
            spawn_local(world.bootstrap());
        }
        world
    }

    /// Most calls need a cluster, so this registers a store that does not exist.
    async fn bootstrap(&self) {
        let store = Store {
            id: FIRST_STORE,
            address: "127.0.0.1:20160".into(),
            version: store::STORE_VERSION.into(),
            ..Default::default()
        };
        let peers = vec![Peer { id: store.id + 1, store_id: store.id, ..Default::default() }];
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version: 1 });
        let region = Region { id: store.id + 2, peers, region_epoch, ..Default::default() };
        let request =
            BootstrapRequest { header: self.header().await, store: Some(store), region: Some(region) };
        self.repeat(async |node| {
            let response = self.call(PdClient::new(node.channel.clone()).bootstrap(request.clone())).await;
            let error = response.ok()?.header?.error;
            error.is_none_or(|error| error.r#type() == ErrorType::AlreadyBootstrapped).then_some(())
        })
        .await;
    }

    /// Adds a node on a new host, without starting it.
    pub fn add(&self, kind: Kind) -> &'static Node {
        let number = self.nodes.lock().iter().filter(|node| node.kind == kind).count() as u8 + 1;
        let (name, network) = if kind == Kind::Member { ("pd", 1) } else { ("store", 2) };
        let name = format!("{name}{number}");
        let drift =
            rand::random_range(-2 * DRIFT_PPM_MAX..=2 * DRIFT_PPM_MAX).clamp(-DRIFT_PPM_MAX, DRIFT_PPM_MAX);
        // An incident is so long that the clocks would need NTP.
        let drift = if self.plan.ingredients.is_empty() { drift } else { 0 };
        let host = Host::new(&name, Ipv4Addr::new(127, 0, network, number), drift);
        self.add_on(name, kind, host)
    }

    pub fn add_on(&self, name: String, kind: Kind, host: Host) -> &'static Node {
        let zone = (kind == Kind::Store && self.plan.has_zones).then(|| host.address().octets()[3] % 3);
        let node = Node::new(name, kind, host, zone);
        self.nodes.lock().push(node);
        node
    }

    /// Starts a new node. Each start gets the addresses of the current members, because all earlier ones may
    /// be gone.
    pub fn join(&'static self, node: &'static Node) {
        let mut known = String::new();
        spawn_local(node.supervise(self, move || {
            let others = self.nodes(Kind::Member).into_iter().filter(|other| other.host != node.host);
            let urls: Vec<_> = others.map(|other| format!("http://{}", other.address())).collect();
            // The only member that is left keeps its last flags.
            if !urls.is_empty() {
                known = urls.join(",");
            }
            [if node.kind == Kind::Member { "--join" } else { "--pd" }.into(), known.clone()]
        }));
    }

    /// The nodes that are not gone for good.
    pub fn nodes(&self, kind: Kind) -> Vec<&'static Node> {
        self.nodes.lock().iter().copied().filter(|node| node.kind == kind && !node.is_gone()).collect()
    }

    pub fn any_member(&self) -> &'static Node {
        one_of(self.nodes(Kind::Member)).expect("the operator keeps some members")
    }

    /// The member that leads in the highest term, with that term. It may be dead or cut off.
    pub fn leader(&self) -> Option<(&'static Node, u64)> {
        let statuses = self.nodes(Kind::Member).into_iter().filter_map(|node| Some((node, node.status()?)));
        let (node, newest) = statuses.max_by_key(|(_, status)| (status.term, status.role == Role::Leader))?;
        (newest.role == Role::Leader).then_some((node, newest.term))
    }

    /// The member that a client believes to be the leader.
    pub fn likely_leader(&self) -> &'static Node {
        self.leader().filter(|_| percent(75)).map_or_else(|| self.any_member(), |(node, _)| node)
    }

    /// By how much the longest election timeout of a running member exceeds that on a fast network.
    pub fn timeout_extension(&self) -> Duration {
        let timeouts = self.nodes(Kind::Member).into_iter().filter_map(Node::election_timeout);
        timeouts.max().unwrap_or_default().saturating_sub(Duration::from_millis(300))
    }

    pub fn enter(&self, phase: Phase) {
        report::note("PHASE", format_args!("{phase:?}"));
        self.phase.send_replace(phase);
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub async fn reached(&self, phase: Phase) {
        let _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Waits for the length of a fault, which ends early when the calm begins.
    pub async fn endure(&self, length: Duration) {
        let _ = timeout(length, self.reached(Phase::Calm)).await;
    }

    /// Makes a client pause for `pace` on average, and sometimes not at all. Returns whether the run goes on.
    pub async fn think(&self, pace: Duration) -> bool {
        sleep(if percent(30) { Duration::ZERO } else { pace.mul_f64(rand::random_range(0.0..3.0)) }).await;
        self.phase() < Phase::Over
    }

    /// Marks the link between two hosts as unhealthy, or one host if both are the same.
    pub fn disturb(&'static self, one: Host, other: Host) -> Disturbance {
        let pair = (one.min(other), one.max(other));
        self.disturbances.lock().entry(pair).or_default().0 += 1;
        Disturbance(self, pair)
    }

    /// The time since which nothing has been wrong with these hosts or between them.
    pub fn healthy_since(&self, hosts: &[Host]) -> Duration {
        let pairs = hosts.iter().flat_map(|one| hosts.iter().map(move |other| (*one, *other)));
        pairs.map(|(one, other)| self.link_healthy_since(one, other)).max().unwrap_or_default()
    }

    pub fn link_healthy_since(&self, one: Host, other: Host) -> Duration {
        match self.disturbances.lock().get(&(one.min(other), one.max(other))).copied().unwrap_or_default() {
            (0, ended) => ended,
            _ => sim_os::now(),
        }
    }

    /// Runs one client for each member, including those that join later, until the member is gone or the run
    /// is over.
    pub async fn at_each_member<F: Future<Output = ()> + 'static>(
        &self,
        client: impl Fn(&'static Node) -> F,
    ) {
        let (mut clients, mut started) = (JoinSet::new(), 0);
        while self.phase() < Phase::Over {
            let new = self.nodes.lock()[started..].to_vec();
            started += new.len();
            for node in new.into_iter().filter(|node| node.kind == Kind::Member) {
                clients.spawn_local(client(node));
            }
            sleep(5 * RETRY_PAUSE).await;
        }
        clients.join_all().await;
    }

    /// Waits for a response with limited patience, and sometimes cancels the call while it is under way.
    pub async fn attempt<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let is_cancelled = self.phase() == Phase::Faults && percent(self.plan.cancelled_percent);
        let response =
            timeout(if is_cancelled { millis(1, 20) } else { millis(500, 3_000) }, call).await.ok();
        if is_cancelled && response.is_none() {
            report::count_fault("cancelled call");
        }
        response
    }

    pub async fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Status> {
        let response =
            self.attempt(call).await.unwrap_or_else(|| Err(Status::deadline_exceeded("cancelled")));
        response.map(Response::into_inner)
    }

    /// Repeats a request at random members until it has a result.
    pub async fn repeat<T>(&self, mut request: impl AsyncFnMut(&'static Node) -> Option<T>) -> T {
        loop {
            if let Some(result) = Box::pin(request(self.any_member())).await {
                return result;
            }
            if self.phase() == Phase::Faults {
                report::count_fault("repeated call");
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The header of PD's calls. It waits until the cluster has an ID.
    pub async fn header(&self) -> Option<RequestHeader> {
        match self.cluster_id.get() {
            Some(id) => Some(header_with(*id)),
            None => Some(self.repeat(async |node| self.header_from(node).await).await),
        }
    }

    /// Like [`World::header`], but asks only this member for the ID, so that no other member can delay the
    /// call.
    pub async fn header_from(&self, node: &Node) -> Option<RequestHeader> {
        if let Some(id) = self.cluster_id.get() {
            return Some(header_with(*id));
        }
        let mut client = PdClient::new(node.channel.clone());
        let members = self.call(client.get_members(GetMembersRequest::default())).await.ok()?;
        let id = members.header.map(|header| header.cluster_id).filter(|id| *id != 0)?;
        Some(header_with(*self.cluster_id.get_or_init(|| id)))
    }

    /// Reads a number that PD keeps in one of its own keys. It is 0 if the key is missing.
    pub async fn stored(&self, node: &Node, key: fn(&Keys) -> Bytes) -> Option<u64> {
        let key = key(&Keys::new(self.header().await?.cluster_id));
        let mut client = KvClient::new(node.channel.clone());
        let found = self.call(client.range(RangeRequest { key, ..Default::default() })).await.ok()?;
        Some(found.kvs.first().and_then(|found| decode_be(&found.value).ok()).unwrap_or(0))
    }

    /// Sends a request such as `POST /leader/resign` to the first version of the HTTP API. Returns the status
    /// code.
    pub async fn http(&self, node: &Node, request: &str, body: &str) -> Option<u16> {
        let (status, text) = self.exchange(node, &request.replacen(" /", " /pd/api/v1/", 1), body).await?;
        report::note("operator", format_args!("{request} {body} at {}: {status} {text}", node.name));
        Some(status)
    }

    /// [`Node::exchange`] with limited patience.
    pub async fn exchange(&self, node: &Node, request: &str, body: &str) -> Option<(u16, String)> {
        self.attempt(node.exchange(request, body)).await?
    }
}

impl Drop for Disturbance {
    fn drop(&mut self) {
        if let Some((active, ended)) = self.0.disturbances.lock().get_mut(&self.1) {
            (*active, *ended) = (*active - 1, sim_os::now());
        }
    }
}

fn header_with(cluster_id: u64) -> RequestHeader {
    RequestHeader { cluster_id, ..RequestHeader::default() }
}
