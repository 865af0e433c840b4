//! `pdpb.PD`, the service that stores and clients use most.

mod backlog;
mod bootstrap;
mod buckets;
mod conversions;
pub(crate) mod encoded;
mod gc_states;
mod global_config;
mod members;
mod recovery;
mod region_heartbeat;
mod region_queries;
mod regions;
mod replication_mode;
mod safe_points;
mod scatter;
mod splits;
mod stores;
mod text;
mod timestamps;
pub mod tso;

pub(crate) use self::regions::pause;

use crate::dispatch::rpcs::Rpcs;

pub fn register(rpcs: &mut Rpcs) {
    bootstrap::register(rpcs);
    buckets::register(rpcs);
    gc_states::register(rpcs);
    global_config::register(rpcs);
    members::register(rpcs);
    region_heartbeat::register(rpcs);
    region_queries::register(rpcs);
    regions::register(rpcs);
    safe_points::register(rpcs);
    scatter::register(rpcs);
    splits::register(rpcs);
    stores::register(rpcs);
    timestamps::register(rpcs);
}
