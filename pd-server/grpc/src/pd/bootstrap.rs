//! Bootstrapping a cluster, its record, and unique IDs.

use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_kv::state::{Op, Txn};
use prost::Message;
use proto::methods::pd as method;
use proto::{metapb, pdpb as wire};

use super::region_heartbeat::has_impossible_epoch;
use super::replication_mode::replication_status;
use super::text::ClusterText;
use crate::dispatch::header::{PdError, PdResult};
use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{Changes, NamedLeader, Never, Normal, Operate, Read, Store};

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::Bootstrap, Policy::new(Store, NamedLeader, Changes, Normal), bootstrap);
    rpcs.on_leader(method::IsBootstrapped, Policy::new(Read, NamedLeader, Never, Normal), is_bootstrapped);
    rpcs.on_leader(method::GetClusterConfig, Policy::new(Read, NamedLeader, Never, Normal), get_cluster_config);
    rpcs.on_leader(method::PutClusterConfig, Policy::new(Operate, NamedLeader, Changes, Normal), put_cluster_config);
    rpcs.on_leader(method::AllocID, Policy::new(Store, NamedLeader, Never, Normal), alloc_id);
}

async fn bootstrap(
    session: Arc<LeaderSession>,
    request: wire::BootstrapRequest,
) -> PdResult<wire::BootstrapResponse> {
    if request.region.as_ref().is_some_and(has_impossible_epoch) {
        return Err(PdError::unknown("invalid first region epoch"));
    }
    session.bootstrap_with_keyspaces(request.store, request.region).await?;
    let replication_status = replication_status(&*session.cluster()?);
    Ok(wire::BootstrapResponse { header: None, replication_status })
}

async fn is_bootstrapped(
    session: Arc<LeaderSession>,
    _: wire::IsBootstrappedRequest,
) -> PdResult<wire::IsBootstrappedResponse> {
    Ok(wire::IsBootstrappedResponse { bootstrapped: session.cluster().is_ok(), ..Default::default() })
}

/// The record of the cluster. As in tikv/pd, its number of replicas is that of the bootstrap, not the
/// configured one.
async fn get_cluster_config(
    session: Arc<LeaderSession>,
    _: wire::GetClusterConfigRequest,
) -> PdResult<wire::GetClusterConfigResponse> {
    session.cluster()?;
    let key = session.keys.cluster();
    let record = session.kv().off_thread(move |kv| kv.get(&key)).await?;
    let record = record.ok_or_else(PdError::not_bootstrapped)?;
    let cluster = metapb::Cluster::decode(record.value);
    let cluster = cluster.map_err(|error| PdError::unknown(format!("record of the cluster: {error}")))?;
    Ok(wire::GetClusterConfigResponse { header: None, cluster: Some(cluster) })
}

/// Replaces the record of the cluster. The planner does not read it.
async fn put_cluster_config(
    session: Arc<LeaderSession>,
    request: wire::PutClusterConfigRequest,
) -> PdResult<wire::PutClusterConfigResponse> {
    session.cluster()?;
    let (cluster, own) = (request.cluster.unwrap_or_default(), session.cluster_id);
    if cluster.id != own {
        let text = format!("invalid cluster {}, mismatch cluster id {own}", ClusterText(&cluster));
        return Err(PdError::unknown(text));
    }
    let record = Op::put(session.keys.cluster(), Bytes::from(cluster.encode_to_vec()));
    session.writer.txn(Txn::of(vec![record])).await?;
    Ok(wire::PutClusterConfigResponse::default())
}

/// Allocates consecutive IDs. The response has the last one, and the count only if it is more than 1.
async fn alloc_id(
    session: Arc<LeaderSession>,
    request: wire::AllocIdRequest,
) -> PdResult<wire::AllocIdResponse> {
    let id = session.ids().alloc(session.term, request.count).await?;
    let count = if request.count > 1 { request.count } else { 0 };
    Ok(wire::AllocIdResponse { id, count, ..Default::default() })
}
