//! At most one member answers as leader: after every step of any thread, at most one lease holds by its owner's clock.

use raft_core::BootTime;

use crate::node::Kind;
use crate::report::check;
use crate::world::World;

pub fn check(world: &'static World) {
    sim_os::after_each_step(move || {
        let mut holder = None;
        for node in world.nodes(Kind::Member).into_iter().filter(|node| node.host.is_running()) {
            let (state, now) = (node.state.lock(), BootTime(node.host.uptime().as_nanos() as u64));
            if let Some(term) = state.running_raft().and_then(|raft| raft.lease.check(now)) {
                let other = holder.replace((&node.name, term));
                check!(other.is_none(), "{} has a lease in term {term}, and so has {other:?}", node.name);
            }
        }
    });
}
