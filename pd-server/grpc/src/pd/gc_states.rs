//! Garbage collection as clients from v9 on control it, and the older calls for single keyspaces. Errors are
//! in the header, except for the older calls.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_records::gc::{BarrierRequest, BarrierScope, GcBarrier, GcCaller, GcError, GcScope, GcState};
use pd_records::keyspaces::NO_KEYSPACE_ID;
use pd_records::tso::CapError;
use proto::methods::pd as method;
use proto::pdpb as wire;
use proto::pdpb::keyspace_scope::Keyspace;

use super::safe_points::service_id;
use crate::dispatch::header::{self, PdError, PdResult};
use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{Changes, KeyChanges, NamedLeader, Never, Normal, Operate, Read};

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::GetGCState, Policy::new(Read, NamedLeader, Never, Normal), get_gc_state);
    rpcs.on_leader(method::GetAllKeyspacesGCStates, Policy::new(Read, NamedLeader, Never, Normal), get_all_keyspaces_gc_states);
    rpcs.on_leader(method::AdvanceTxnSafePoint, Policy::new(Operate, NamedLeader, KeyChanges, Normal), advance_txn_safe_point);
    rpcs.on_leader(method::AdvanceGCSafePoint, Policy::new(Operate, NamedLeader, KeyChanges, Normal), advance_gc_safe_point);
    rpcs.on_leader(method::SetGCBarrier, Policy::new(Operate, NamedLeader, Changes, Normal), set_gc_barrier);
    rpcs.on_leader(method::DeleteGCBarrier, Policy::new(Operate, NamedLeader, Changes, Normal), delete_gc_barrier);
    rpcs.on_leader(method::SetGlobalGCBarrier, Policy::new(Operate, NamedLeader, Changes, Normal), set_global_gc_barrier);
    rpcs.on_leader(method::DeleteGlobalGCBarrier, Policy::new(Operate, NamedLeader, Changes, Normal), delete_global_gc_barrier);
    rpcs.on_leader(method::GetGCSafePointV2, Policy::new(Read, NamedLeader, Never, Normal), get_gc_safe_point_v2);
    rpcs.on_leader(method::UpdateGCSafePointV2, Policy::new(Operate, NamedLeader, KeyChanges, Normal), update_gc_safe_point_v2);
    rpcs.on_leader(method::UpdateServiceSafePointV2, Policy::new(Operate, NamedLeader, KeyChanges, Normal), update_service_safe_point_v2);
    rpcs.on_leader(method::GetAllGCSafePointV2, Policy::new(Read, NamedLeader, Never, Normal), get_all_gc_safe_point_v2);
}

/// The safe points and barriers of a keyspace.
async fn get_gc_state(
    session: Arc<LeaderSession>,
    request: wire::GetGcStateRequest,
) -> PdResult<wire::GetGcStateResponse> {
    let scope = resolve_scope(&session, request.keyspace_scope, GcCaller::Service).await?;
    let ttl_start_s = session.gc_leader().ttl_start_s;
    let state = session.safe_points().state(&session.keys, scope).await.map_err(in_header)?;
    let global_gc_barriers = request.include_global_gc_barriers.then(|| wire::GlobalGcBarriersInfo {
        barriers: state
            .global_barriers
            .iter()
            .map(|barrier| global_barrier_to_wire(barrier, ttl_start_s))
            .collect(),
    });
    let gc_state = Some(state_to_wire(scope, &state, !request.exclude_gc_barriers, ttl_start_s));
    Ok(wire::GetGcStateResponse { header: None, gc_state, global_gc_barriers })
}

/// The safe points and barriers of all enabled keyspaces. The unified state comes first. Keyspaces that use
/// it are listed by their ID only.
async fn get_all_keyspaces_gc_states(
    session: Arc<LeaderSession>,
    request: wire::GetAllKeyspacesGcStatesRequest,
) -> PdResult<wire::GetAllKeyspacesGcStatesResponse> {
    session.cluster()?;
    let ttl_start_s = session.gc_leader().ttl_start_s;
    let safe_points = session.safe_points();
    let unified = safe_points.state(&session.keys, GcScope::Unified).await.map_err(in_header)?;
    let keyspaces = safe_points.keyspace_states(&session.keys).await.map_err(in_header)?;
    let with_barriers = !request.exclude_gc_barriers;
    let mut gc_states = vec![state_to_wire(GcScope::Unified, &unified, with_barriers, ttl_start_s)];
    gc_states.extend(keyspaces.into_iter().map(|(id, state)| match state {
        Some(state) => state_to_wire(GcScope::Keyspace(id), &state, with_barriers, ttl_start_s),
        None => wire::GcState { keyspace_scope: Some(scope_to_wire(id)), ..Default::default() },
    }));
    let global_gc_barriers = match request.exclude_global_gc_barriers {
        true => Vec::new(),
        false => unified
            .global_barriers
            .iter()
            .map(|barrier| global_barrier_to_wire(barrier, ttl_start_s))
            .collect(),
    };
    Ok(wire::GetAllKeyspacesGcStatesResponse { header: None, gc_states, global_gc_barriers })
}

/// Moves the transaction safe point as far as barriers allow, and says what holds it back.
async fn advance_txn_safe_point(
    session: Arc<LeaderSession>,
    request: wire::AdvanceTxnSafePointRequest,
) -> PdResult<wire::AdvanceTxnSafePointResponse> {
    let scope = resolve_scope(&session, request.keyspace_scope, GcCaller::Collector).await?;
    let leader = session.gc_leader();
    let advance =
        session.safe_points().advance_txn(leader, scope, request.target).await.map_err(in_header)?;
    Ok(wire::AdvanceTxnSafePointResponse {
        header: None,
        old_txn_safe_point: advance.old,
        new_txn_safe_point: advance.new,
        blocker_description: advance.blocker.map_or(String::new(), |blocker| blocker.to_string()),
    })
}

/// Moves the GC safe point forward, at most to the transaction safe point.
async fn advance_gc_safe_point(
    session: Arc<LeaderSession>,
    request: wire::AdvanceGcSafePointRequest,
) -> PdResult<wire::AdvanceGcSafePointResponse> {
    let scope = resolve_scope(&session, request.keyspace_scope, GcCaller::Collector).await?;
    let leader = session.gc_leader();
    let (old_gc_safe_point, new_gc_safe_point) =
        session.safe_points().advance_gc(leader, scope, request.target).await.map_err(in_header)?;
    Ok(wire::AdvanceGcSafePointResponse { header: None, old_gc_safe_point, new_gc_safe_point })
}

async fn set_gc_barrier(
    session: Arc<LeaderSession>,
    request: wire::SetGcBarrierRequest,
) -> PdResult<wire::SetGcBarrierResponse> {
    let scope = BarrierScope::One(resolve_scope(&session, request.keyspace_scope, GcCaller::Service).await?);
    let asked = BarrierRequest { id: request.barrier_id, ts: request.barrier_ts, ttl_s: request.ttl_seconds };
    let (barrier, ttl_start_s) = set(&session, scope, &asked).await?;
    Ok(wire::SetGcBarrierResponse {
        header: None,
        new_barrier_info: Some(barrier_to_wire(&barrier, ttl_start_s)),
    })
}

async fn delete_gc_barrier(
    session: Arc<LeaderSession>,
    request: wire::DeleteGcBarrierRequest,
) -> PdResult<wire::DeleteGcBarrierResponse> {
    let scope = BarrierScope::One(resolve_scope(&session, request.keyspace_scope, GcCaller::Service).await?);
    let (deleted, ttl_start_s) = delete(&session, scope, &request.barrier_id).await?;
    let deleted_barrier_info = deleted.map(|barrier| barrier_to_wire(&barrier, ttl_start_s));
    Ok(wire::DeleteGcBarrierResponse { header: None, deleted_barrier_info })
}

async fn set_global_gc_barrier(
    session: Arc<LeaderSession>,
    request: wire::SetGlobalGcBarrierRequest,
) -> PdResult<wire::SetGlobalGcBarrierResponse> {
    let asked = BarrierRequest { id: request.barrier_id, ts: request.barrier_ts, ttl_s: request.ttl_seconds };
    let (barrier, ttl_start_s) = set(&session, BarrierScope::All, &asked).await?;
    Ok(wire::SetGlobalGcBarrierResponse {
        header: None,
        new_barrier_info: Some(global_barrier_to_wire(&barrier, ttl_start_s)),
    })
}

async fn delete_global_gc_barrier(
    session: Arc<LeaderSession>,
    request: wire::DeleteGlobalGcBarrierRequest,
) -> PdResult<wire::DeleteGlobalGcBarrierResponse> {
    let (deleted, ttl_start_s) = delete(&session, BarrierScope::All, &request.barrier_id).await?;
    let deleted_barrier_info = deleted.map(|barrier| global_barrier_to_wire(&barrier, ttl_start_s));
    Ok(wire::DeleteGlobalGcBarrierResponse { header: None, deleted_barrier_info })
}

/// The GC safe point of one keyspace.
async fn get_gc_safe_point_v2(
    session: Arc<LeaderSession>,
    request: wire::GetGcSafePointV2Request,
) -> PdResult<wire::GetGcSafePointV2Response> {
    use wire::get_gc_safe_point_v2_request::Keyspace::{KeyspaceId, KeyspaceIdentity};
    let id = match request.keyspace {
        Some(KeyspaceId(id)) => id,
        Some(KeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let scope = resolve_scope_v2(&session, id, GcCaller::Service).await?;
    let safe_point = session.safe_points().gc_safe_point(&session.keys, scope).await?;
    Ok(wire::GetGcSafePointV2Response { header: None, safe_point })
}

/// Moves the GC safe point of one keyspace forward.
async fn update_gc_safe_point_v2(
    session: Arc<LeaderSession>,
    request: wire::UpdateGcSafePointV2Request,
) -> PdResult<wire::UpdateGcSafePointV2Response> {
    use wire::update_gc_safe_point_v2_request::Keyspace::{KeyspaceId, KeyspaceIdentity};
    let id = match request.keyspace {
        Some(KeyspaceId(id)) => id,
        Some(KeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let scope = resolve_scope_v2(&session, id, GcCaller::Collector).await?;
    let leader = session.gc_leader();
    let new_safe_point = session.safe_points().collect(leader, scope, request.safe_point).await?;
    Ok(wire::UpdateGcSafePointV2Response { header: None, new_safe_point })
}

/// Sets or removes the safe point of a service in one keyspace.
async fn update_service_safe_point_v2(
    session: Arc<LeaderSession>,
    request: wire::UpdateServiceSafePointV2Request,
) -> PdResult<wire::UpdateServiceSafePointV2Response> {
    use wire::update_service_safe_point_v2_request::Keyspace::{KeyspaceId, KeyspaceIdentity};
    let id = match request.keyspace {
        Some(KeyspaceId(id)) => id,
        Some(KeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let scope = resolve_scope_v2(&session, id, GcCaller::Service).await?;
    let asked =
        BarrierRequest { id: service_id(request.service_id)?, ts: request.safe_point, ttl_s: request.ttl };
    let leader = session.gc_leader();
    let smallest = session.safe_points().update_service(leader, scope, &asked).await?;
    Ok(wire::UpdateServiceSafePointV2Response {
        header: None,
        ttl: smallest.ttl_s(leader.ttl_start_s),
        service_id: smallest.service_id.into(),
        min_safe_point: smallest.safe_point,
    })
}

/// The GC safe points of all keyspaces that collect their own garbage.
async fn get_all_gc_safe_point_v2(
    session: Arc<LeaderSession>,
    _: wire::GetAllGcSafePointV2Request,
) -> PdResult<wire::GetAllGcSafePointV2Response> {
    use wire::gc_safe_point_v2::Keyspace::KeyspaceId;
    session.cluster()?;
    // Read first, so that a watch from this revision misses no change.
    let revision = i64::try_from(session.kv().revision().0).unwrap_or(i64::MAX);
    let keyspaces = session.safe_points().keyspace_states(&session.keys).await?;
    let safe_point = |(id, state): (u32, Option<GcState>)| {
        let gc_safe_point = state?.gc_safe_point;
        Some(wire::GcSafePointV2 { gc_safe_point, keyspace: Some(KeyspaceId(id)) })
    };
    let gc_safe_points = keyspaces.into_iter().filter_map(safe_point).collect();
    Ok(wire::GetAllGcSafePointV2Response { header: None, gc_safe_points, revision })
}

async fn set(
    session: &LeaderSession,
    scope: BarrierScope,
    asked: &BarrierRequest,
) -> PdResult<(GcBarrier, i64)> {
    session.cluster()?;
    let leader = session.gc_leader();
    let barrier = session.safe_points().set_barrier(leader, scope, asked).await.map_err(in_header)?;
    Ok((barrier, leader.ttl_start_s))
}

async fn delete(
    session: &LeaderSession,
    scope: BarrierScope,
    barrier_id: &str,
) -> PdResult<(Option<GcBarrier>, i64)> {
    session.cluster()?;
    let leader = session.gc_leader();
    let deleted = session.safe_points().delete_barrier(leader, scope, barrier_id).await.map_err(in_header)?;
    Ok((deleted, leader.ttl_start_s))
}

/// The scope that a request names. Clients without a keyspace name none.
async fn resolve_scope(
    session: &LeaderSession,
    asked: Option<wire::KeyspaceScope>,
    caller: GcCaller,
) -> PdResult<GcScope> {
    session.cluster()?;
    let id = match asked.map(|scope| scope.keyspace) {
        None => NO_KEYSPACE_ID,
        Some(Some(Keyspace::KeyspaceId(id))) => id,
        Some(Some(Keyspace::KeyspaceIdentity(identity))) => return Err(header::unknown_identity(identity)),
        // Older clients omit a keyspace ID of 0.
        Some(None) => 0,
    };
    session.safe_points().scope(&session.keys, id, caller).await.map_err(in_header)
}

/// The scope of a keyspace, for the older calls.
async fn resolve_scope_v2(session: &LeaderSession, id: u32, caller: GcCaller) -> PdResult<GcScope> {
    session.cluster()?;
    Ok(session.safe_points().scope(&session.keys, id, caller).await?)
}

/// Puts an error of the request into the header.
fn in_header(error: GcError) -> PdError {
    match error {
        GcError::State(_) | GcError::Cap(CapError::Tso(_)) | GcError::Contended => error.into(),
        error => PdError::unknown(error.to_string()),
    }
}

fn state_to_wire(scope: GcScope, state: &GcState, with_barriers: bool, ttl_start_s: i64) -> wire::GcState {
    let barriers = if with_barriers { state.barriers.as_slice() } else { &[] };
    wire::GcState {
        keyspace_scope: Some(scope_to_wire(scope.keyspace_id())),
        is_keyspace_level_gc: scope != GcScope::Unified,
        txn_safe_point: state.txn_safe_point,
        gc_safe_point: state.gc_safe_point,
        gc_barriers: barriers.iter().map(|barrier| barrier_to_wire(barrier, ttl_start_s)).collect(),
    }
}

fn scope_to_wire(keyspace_id: u32) -> wire::KeyspaceScope {
    wire::KeyspaceScope { keyspace: Some(Keyspace::KeyspaceId(keyspace_id)) }
}

fn barrier_to_wire(barrier: &GcBarrier, ttl_start_s: i64) -> wire::GcBarrierInfo {
    let (barrier_id, barrier_ts) = (barrier.id.clone(), barrier.ts);
    wire::GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds: barrier.ttl_s(ttl_start_s) }
}

fn global_barrier_to_wire(barrier: &GcBarrier, ttl_start_s: i64) -> wire::GlobalGcBarrierInfo {
    let (barrier_id, barrier_ts) = (barrier.id.clone(), barrier.ts);
    wire::GlobalGcBarrierInfo { barrier_id, barrier_ts, ttl_seconds: barrier.ttl_s(ttl_start_s) }
}
