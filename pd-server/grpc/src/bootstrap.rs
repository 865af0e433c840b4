//! Bootstrapping a cluster, its record, and unique IDs.

use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_kv::state::{Op, Txn};
use prost::Message;
use proto::{metapb, pdpb as wire};

use super::header::CallRefusal;
use super::replication_mode::replication_status;
use super::text::ClusterText;

pub async fn bootstrap(
    session: Arc<LeaderSession>,
    request: wire::BootstrapRequest,
) -> Result<wire::BootstrapResponse, CallRefusal> {
    session.bootstrap_with_keyspaces(request.store, request.region).await?;
    let replication_status = replication_status(&*session.cluster()?);
    Ok(wire::BootstrapResponse { header: None, replication_status })
}

pub async fn is_bootstrapped(
    session: Arc<LeaderSession>,
    _: wire::IsBootstrappedRequest,
) -> Result<wire::IsBootstrappedResponse, CallRefusal> {
    Ok(wire::IsBootstrappedResponse { bootstrapped: session.cluster().is_ok(), ..Default::default() })
}

/// The record of the cluster. As in tikv/pd, its number of replicas is that of the bootstrap, not the configured one.
pub async fn get_cluster_config(
    session: Arc<LeaderSession>,
    _: wire::GetClusterConfigRequest,
) -> Result<wire::GetClusterConfigResponse, CallRefusal> {
    session.cluster()?;
    let key = session.keys.cluster();
    let record = session.kv().off_thread(move |kv| kv.get(&key)).await?;
    let record = record.ok_or_else(CallRefusal::not_bootstrapped)?;
    let cluster = metapb::Cluster::decode(record.value);
    let cluster = cluster.map_err(|error| CallRefusal::unknown(format!("record of the cluster: {error}")))?;
    Ok(wire::GetClusterConfigResponse { header: None, cluster: Some(cluster) })
}

/// Replaces the record of the cluster. The planner does not read it.
pub async fn put_cluster_config(
    session: Arc<LeaderSession>,
    request: wire::PutClusterConfigRequest,
) -> Result<wire::PutClusterConfigResponse, CallRefusal> {
    session.cluster()?;
    let (cluster, own) = (request.cluster.unwrap_or_default(), session.cluster_id);
    if cluster.id != own {
        let text = format!("invalid cluster {}, mismatch cluster id {own}", ClusterText(&cluster));
        return Err(CallRefusal::unknown(text));
    }
    let record = Op::put(session.keys.cluster(), Bytes::from(cluster.encode_to_vec()));
    session.kv().txn(session.term, Txn::of(vec![record])).await?;
    Ok(wire::PutClusterConfigResponse::default())
}

/// Allocates consecutive IDs. The answer has the last one, and the count only if it is more than 1.
pub async fn alloc_id(
    session: Arc<LeaderSession>,
    request: wire::AllocIdRequest,
) -> Result<wire::AllocIdResponse, CallRefusal> {
    let id = session.ids().alloc(session.term, request.count).await?;
    let count = if request.count > 1 { request.count } else { 0 };
    Ok(wire::AllocIdResponse { id, count, ..Default::default() })
}
