//! At most one member responds as leader. After every step of any thread, at most one lease holds by its
//! owner's clock. And no member serves a leader's call that was sent after a later leader had got its lease.

use std::time::Duration;

use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    AllocIdRequest, GetAllStoresRequest, GetClusterConfigRequest, GetGcSafePointRequest, GetRegionRequest,
    IsBootstrappedRequest, ScanRegionsRequest,
};
use raft_core::{BootTime, Role};

use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::world::World;

/// The number of calls that `served_call` knows.
const CALLS: usize = 7;

pub fn check_leases(world: &'static World) {
    sim_os::after_each_step(move || {
        let mut holder = None;
        for node in world.nodes(Kind::Member).into_iter().filter(|node| node.host.is_running()) {
            let (state, now) = (node.state.lock(), BootTime(node.host.uptime().as_nanos() as u64));
            if let Some(term) = state.running_raft().and_then(|raft| raft.lease.check(now)) {
                let other = holder.replace((&node.name, term));
                check!(other.is_none(), "{} has a lease in term {term}, and so has {other:?}", node.name);
                world.leased_terms.lock().insert(node.host, term);
            }
        }
    });
}

/// Keeps calling each member that believes that it leads, most of all one that is wrong.
pub async fn check_responses(world: &'static World) {
    let client = |node: &'static Node| async move {
        while world.think(Duration::from_millis(30)).await && !node.is_gone() {
            let newest = world.leased_terms.lock().values().copied().max().unwrap_or(0);
            let Some(status) = node.status().filter(|status| status.role == Role::Leader) else { continue };
            let is_deposed = status.term < newest;
            if (is_deposed || rand::random_ratio(1, 20))
                && let Some(call) =
                    Box::pin(world.attempt(served_call(world, node, rand::random_range(0..CALLS))))
                        .await
                        .flatten()
            {
                let own = world.leased_terms.lock().get(&node.host).copied().unwrap_or(0);
                check!(
                    own >= newest,
                    "{} of term {own} served {call} after a lease of term {newest}",
                    node.name
                );
            }
            report::checked("calls to deposed leaders", usize::from(is_deposed));
        }
    };
    world.at_each_member(client).await;
    for number in 0..CALLS {
        world.repeat(async |node| world.attempt(served_call(world, node, number)).await?).await;
    }
}

/// Makes one of the calls that only the leader serves. Returns its name if it succeeds.
async fn served_call(world: &World, node: &Node, number: usize) -> Option<&'static str> {
    let (header, mut pd) = (Some(world.header_from(node).await?), PdClient::new(node.channel.clone()));
    macro_rules! call {
        ($method:ident, $request:ident $(, $rest:expr)?) => {
            (stringify!($method), pd.$method($request { header, $(..$rest)? }).await.ok()?.into_inner().header)
        };
    }
    let (name, header) = match number {
        0 => call!(alloc_id, AllocIdRequest, Default::default()),
        1 => call!(get_all_stores, GetAllStoresRequest, Default::default()),
        2 => call!(get_cluster_config, GetClusterConfigRequest),
        3 => call!(get_gc_safe_point, GetGcSafePointRequest),
        4 => call!(get_region, GetRegionRequest, Default::default()),
        5 => call!(is_bootstrapped, IsBootstrappedRequest),
        _ => call!(scan_regions, ScanRegionsRequest, Default::default()),
    };
    header?.error.is_none().then_some(name)
}
