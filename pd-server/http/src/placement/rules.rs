//! Placement rules. Until a user sets one, there is only the default rule. It follows from `max-replicas`,
//! `location-labels` and `isolation-level`.

mod write;

use std::sync::Arc;

use axum::body::Body;
use http::{Response, StatusCode};
use pd_cluster::Cluster;
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::placement_rules::{RuleRecord, RuleSet};
use scheduler::{
    Cause, Peer, PeerFit, PeerId, PeerRole, Place, PlacementRules, RegionFit, RuleName, StoreId,
};
use serde::Serialize;

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, query};
use crate::region::region_view::role_of;
use crate::region::regions::find;
use crate::routing::{Route, Session, not_leader};

pub use self::write::rejected;

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/config/rules", Read, Leader, rules).bulk().large_body().label("GetAllRules"),
        Route::post("/pd/api/v1/config/rules", Operate, Leader, write::set_rules).dry_run().large_body().label("SetAllRules"),
        Route::post("/pd/api/v1/config/rules/batch", Operate, Leader, write::batch).dry_run().large_body().label("BatchRules"),
        Route::get("/pd/api/v1/config/rules/group/{group}", Read, Leader, of_group).bulk().large_body().label("GetRuleByGroup"),
        Route::get("/pd/api/v1/config/rules/region/{region}", Read, Leader, of_region).large_body().label("GetRulesByRegion"),
        Route::get("/pd/api/v1/config/rules/region/{region}/detail", Read, Leader, fit).large_body().label("CheckRegionPlacementRule"),
        Route::get("/pd/api/v1/config/rules/key/{key}", Read, Leader, of_key).large_body().label("GetRulesByKey"),
        Route::post("/pd/api/v1/config/rule", Operate, Leader, write::set_rule).dry_run().label("SetRule"),
        Route::get("/pd/api/v1/config/rule/{group}/{id}", Read, Leader, rule).label("GetRuleByGroupAndID"),
        Route::delete("/pd/api/v1/config/rule/{group}/{id}", Operate, Leader, write::delete_rule).dry_run().label("DeleteRuleByGroup"),
        Route::post("/pd/api/v1/config/rule_group", Operate, Leader, write::set_group).dry_run().label("SetGroupConfig"),
        Route::get("/pd/api/v1/config/rule_group/{id}", Read, Leader, group).label("GetGroupConfig"),
        Route::delete("/pd/api/v1/config/rule_group/{id}", Operate, Leader, write::reset_group).dry_run().label("DeleteGroupConfig"),
        Route::get("/pd/api/v1/config/rule_groups", Read, Leader, groups).bulk().label("GetAllGroupConfigs"),
        Route::get("/pd/api/v1/config/placement-rule", Read, Leader, bundles).bulk().large_body().label("GetPlacementRules"),
        Route::post("/pd/api/v1/config/placement-rule", Operate, Leader, write::set_bundles).dry_run().large_body().label("SetPlacementRules"),
        Route::get("/pd/api/v1/config/placement-rule/{group}", Read, Leader, bundle).large_body().label("GetPlacementRuleByGroup"),
        Route::post("/pd/api/v1/config/placement-rule/{group}", Operate, Leader, write::set_bundle).dry_run().large_body().label("SetPlacementRuleByGroup"),
        Route::delete("/pd/api/v1/config/placement-rule/{group}", Operate, Leader, write::delete_bundles).dry_run().large_body().label("DeletePlacementRuleByGroup"),
    ]
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Fits {
    rule_fits: Vec<Fit>,
    orphan_peers: Option<Vec<PeerMeta>>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Fit {
    rule: RuleRecord,
    peers: Option<Vec<PeerMeta>>,
    peers_different_role: Option<Vec<PeerMeta>>,
    isolation_score: u64,
    witness_score: u64,
}

#[derive(Serialize)]
struct PeerMeta {
    id: u64,
    store_id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<u8>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_witness: bool,
}

impl From<&Peer> for PeerMeta {
    fn from(peer: &Peer) -> Self {
        Self { id: peer.id.0, store_id: peer.store.0, role: role_of(peer).1, is_witness: peer.is_witness }
    }
}

fn check_enabled(session: &Session) -> Result<(), Response<Body>> {
    if session.replicated_config().now().replication.enable_placement_rules.0 {
        return Ok(());
    }
    let text = "[PD:placement:ErrPlacementDisabled]placement rules feature is disabled";
    Err(json::error(StatusCode::PRECONDITION_FAILED, text))
}

/// The present rules. Before the cluster is bootstrapped, there is only the default rule.
fn present(session: &Session) -> Result<Arc<RuleSet>, Response<Body>> {
    check_enabled(session)?;
    Ok(match session.cluster() {
        Ok(cluster) => cluster.placement_rules(),
        Err(_) => Arc::new(RuleSet::default().with_default(&session.replicated_config().now())),
    })
}

async fn rules(session: Session) -> HttpResult {
    Ok(json::list(present(&session)?.rules()))
}

/// The rules of a group, or `null` if it has none.
async fn of_group(session: Session, Path(name): Path<String>) -> HttpResult {
    let rules = present(&session)?.rules_of(&name);
    Ok(if rules.len() == 0 { json::ok(&()) } else { json::list(rules) })
}

/// The rules that apply to a Region, or `null` if it must be split first.
async fn of_region(session: Session, Path(id): Path<String>) -> HttpResult {
    check_enabled(&session)?;
    let view = find(&session, &id)?;
    let cluster = session.bootstrapped()?;
    let (set, planned) = (cluster.placement_rules(), planned(&cluster).await?);
    Ok(json::ok(&applied(&set, &planned, &view.meta.start_key, &view.meta.end_key)))
}

async fn of_key(session: Session, Path(key): Path<String>) -> HttpResult {
    let key = query::hex_key(key.as_bytes()).map_err(json::bad_request)?;
    let set = present(&session)?;
    let Ok(cluster) = session.cluster() else { return Ok(json::list(set.rules())) };
    let planned = planned(&cluster).await?;
    // A range with only this key.
    let next = [key.as_slice(), b"\0"].concat();
    Ok(json::ok(&applied(&set, &planned, &key, &next)))
}

async fn planned(cluster: &Cluster) -> Result<Arc<PlacementRules>, Response<Body>> {
    let planned = cluster.plan(|planner, _| Arc::clone(planner.rules())).await;
    planned.map_err(|_| not_leader())
}

/// The rules that apply to a key range. `None` if there are several lists of rules.
fn applied(
    set: &RuleSet,
    planned: &PlacementRules,
    start_key: &[u8],
    end_key: &[u8],
) -> Option<Vec<RuleRecord>> {
    if planned.is_empty() {
        // The planner uses the rule that follows from the configuration.
        return Some(set.rules().collect());
    }
    let rules = planned.applied_to(start_key, end_key)?;
    Some(rules.iter().filter_map(|rule| set.rule(&rule.name())).collect())
}

async fn rule(session: Session, Path((group_id, id)): Path<(String, String)>) -> HttpResult {
    match present(&session)?.rule(&RuleName { group_id, id }) {
        Some(rule) => Ok(json::ok(&rule)),
        None => Err(json::error(StatusCode::NOT_FOUND, "[PD:placement:ErrRuleNotFound]rule not found")),
    }
}

async fn group(session: Session, Path(id): Path<String>) -> HttpResult {
    match present(&session)?.group(&id) {
        Some(group) => Ok(json::ok(&group)),
        None => Err(json::with_status(StatusCode::NOT_FOUND, &())),
    }
}

async fn groups(session: Session) -> HttpResult {
    Ok(json::list(present(&session)?.groups().into_iter()))
}

async fn bundles(session: Session) -> HttpResult {
    Ok(json::list(present(&session)?.bundles()))
}

/// A group with its rules. The rules of an unknown group are `null`.
async fn bundle(session: Session, Path(name): Path<String>) -> HttpResult {
    Ok(json::ok(&present(&session)?.bundle(&name)))
}

/// Shows which replicas of a Region fill which rule, and which are surplus.
async fn fit(session: Session, Path(id): Path<String>) -> HttpResult {
    check_enabled(&session)?;
    let view = find(&session, &id)?;
    let cluster = session.bootstrapped()?;
    let set = cluster.placement_rules();
    let planned = cluster.plan(move |planner, now| {
        let rules = applied(&set, planner.rules(), &view.meta.start_key, &view.meta.end_key);
        let rules = rules.unwrap_or_default();
        let fit = planner.region_fit(now, &view);
        let scores: Vec<u64> = rules
            .iter()
            .enumerate()
            .map(|(at, rule)| {
                let peers = fit.peers().iter().filter(|of| fills(of, at));
                let stores: Vec<StoreId> = peers.map(|of| of.peer.store).collect();
                planner.isolation_score_by(&rule.location_labels, &stores)
            })
            .collect();
        (rules, fit, scores, view.leader.id)
    });
    let (rules, fit, scores, leader) = planned.await.map_err(|_| not_leader())?;
    Ok(json::ok(&fits_of(rules, &fit, &scores, leader)))
}

fn fits_of(rules: Vec<RuleRecord>, fit: &RegionFit, scores: &[u64], leader: PeerId) -> Fits {
    let mut sorted: Vec<&PeerFit> = fit.peers().iter().collect();
    sorted.sort_by_key(|of| of.peer.id);
    let picked = |is_wanted: &dyn Fn(&PeerFit) -> bool| -> Option<Vec<PeerMeta>> {
        let peers: Vec<PeerMeta> =
            sorted.iter().filter(|of| is_wanted(of)).map(|of| PeerMeta::from(&of.peer)).collect();
        (!peers.is_empty()).then_some(peers)
    };
    let count = rules.len();
    let fit_of = |(at, (rule, score)): (usize, (RuleRecord, &u64))| {
        let is_other = |of: &PeerFit| {
            matches!(of.switch, Some(Cause::FixWitness | Cause::FixNonWitness))
                || !has_role(&of.peer, &rule.role, leader)
        };
        Fit {
            peers: picked(&|of| fills(of, at)),
            peers_different_role: picked(&|of| fills(of, at) && is_other(of)),
            isolation_score: *score,
            witness_score: 0,
            rule,
        }
    };
    Fits {
        orphan_peers: picked(&|of| !(0..count).any(|at| fills(of, at))),
        rule_fits: rules.into_iter().zip(scores).enumerate().map(fit_of).collect(),
    }
}

/// True if the peer has the role that a rule asks for.
fn has_role(peer: &Peer, role: &str, leader: PeerId) -> bool {
    let is_learner = peer.role == PeerRole::Learner;
    match role {
        "learner" => is_learner,
        "leader" => peer.id == leader,
        "follower" => !is_learner && peer.id != leader,
        _ => !is_learner,
    }
}

/// True if the peer fills a place of the rule or will soon. `at` is the index of the rule in the Region's
/// list. During a joint state, the voters count for the first rule.
fn fills(of: &PeerFit, at: usize) -> bool {
    let is_placed = match of.place {
        Place::Kept | Place::ToReplace(_) | Place::Joining | Place::CatchingUp => true,
        Place::Demoting | Place::Undecided | Place::KeptApart | Place::Surplus(_) => false,
    };
    is_placed && of.rule.unwrap_or(0) == at
}
