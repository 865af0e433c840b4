//! Placement rules. Until a user sets one, there is only the default rule. It follows from `max-replicas`,
//! `location-labels` and `isolation-level`.

mod write;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use http::{Response, StatusCode};
use pd_cluster::{Cluster, LeaderSessions};
use pd_records::config::ReplicatedConfig;
use pd_records::placement_rules::{RuleRecord, RuleSet};
use scheduler::{
    Cause, Peer, PeerFit, PeerId, PeerRole, Place, PlacementRules, RegionFit, RuleName, StoreId,
};
use serde::Serialize;

use crate::codec::path::Path;
use crate::codec::{json, query};
use crate::region::region_view::role_of;
use crate::region::regions::find;
use crate::{AppRoutes, HttpResult, bootstrapped, not_leader};

pub use self::write::refused;

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/pd/api/v1/config/rules", get(rules).post(write::set_rules))
        .route("/pd/api/v1/config/rules/batch", post(write::batch))
        .route("/pd/api/v1/config/rules/group/{group}", get(of_group))
        .route("/pd/api/v1/config/rules/region/{region}", get(of_region))
        .route("/pd/api/v1/config/rules/region/{region}/detail", get(fit))
        .route("/pd/api/v1/config/rules/key/{key}", get(of_key))
        .route("/pd/api/v1/config/rule", post(write::set_rule))
        .route("/pd/api/v1/config/rule/{group}/{id}", get(rule).delete(write::delete_rule))
        .route("/pd/api/v1/config/rule_group", post(write::set_group))
        .route("/pd/api/v1/config/rule_group/{id}", get(group).delete(write::reset_group))
        .route("/pd/api/v1/config/rule_groups", get(groups))
        .route("/pd/api/v1/config/placement-rule", get(bundles).post(write::set_bundles))
        .route(
            "/pd/api/v1/config/placement-rule/{group}",
            get(bundle).post(write::set_bundle).delete(write::delete_bundles),
        )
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

/// Placement rules are switched off in the configuration.
struct Disabled;

impl From<Disabled> for Response<Body> {
    fn from(_: Disabled) -> Self {
        let text = "[PD:placement:ErrPlacementDisabled]placement rules feature is disabled";
        json::error(StatusCode::PRECONDITION_FAILED, text)
    }
}

fn check_enabled(replicated_config: &ReplicatedConfig) -> Result<(), Disabled> {
    if replicated_config.now().replication.enable_placement_rules.0 { Ok(()) } else { Err(Disabled) }
}

/// The present rules. Before the cluster is bootstrapped, there is only the default rule.
async fn present(
    sessions: &LeaderSessions,
    replicated_config: &ReplicatedConfig,
) -> Result<Arc<RuleSet>, Response<Body>> {
    check_enabled(replicated_config)?;
    let session = sessions.serve().await.map_err(|_| not_leader(sessions))?;
    Ok(match session.cluster() {
        Ok(cluster) => cluster.placement_rules(),
        Err(_) => Arc::new(RuleSet::default().with_default(&replicated_config.now())),
    })
}

async fn rules(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
) -> HttpResult {
    Ok(json::ok(&present(&sessions, &replicated_config).await?.rules()))
}

/// The rules of a group, or `null` if it has none.
async fn of_group(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path(name): Path<String>,
) -> HttpResult {
    let present = present(&sessions, &replicated_config).await?;
    let rules = present.rules_of(&name);
    Ok(json::ok(&(!rules.is_empty()).then_some(rules)))
}

/// The rules that apply to a Region, or `null` if it must be split first.
async fn of_region(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path(id): Path<String>,
) -> HttpResult {
    check_enabled(&replicated_config)?;
    let view = find(&sessions, &id).await?;
    let (_, cluster) = bootstrapped(&sessions).await?;
    let (set, planned) = (cluster.placement_rules(), planned(&sessions, &cluster).await?);
    Ok(json::ok(&applied(&set, &planned, &view.meta.start_key, &view.meta.end_key)))
}

async fn of_key(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path(key): Path<String>,
) -> HttpResult {
    let key = query::hex_key(key.as_bytes()).map_err(json::bad_request)?;
    let set = present(&sessions, &replicated_config).await?;
    let session = sessions.serve().await.map_err(|_| not_leader(&sessions))?;
    let Ok(cluster) = session.cluster() else { return Ok(json::ok(&set.rules())) };
    let planned = planned(&sessions, &cluster).await?;
    // A range with only this key.
    let next = [key.as_slice(), b"\0"].concat();
    Ok(json::ok(&applied(&set, &planned, &key, &next)))
}

/// The rules that the planner follows.
async fn planned(
    sessions: &LeaderSessions,
    cluster: &Cluster,
) -> Result<Arc<PlacementRules>, Response<Body>> {
    let planned = cluster.plan(|planner, _| Arc::clone(planner.rules())).await;
    planned.map_err(|_| not_leader(sessions))
}

/// The rules that apply to a key range. `None` if there are several lists of rules.
fn applied<'a>(
    set: &'a RuleSet,
    planned: &PlacementRules,
    start_key: &[u8],
    end_key: &[u8],
) -> Option<Vec<&'a RuleRecord>> {
    if planned.rules().is_empty() {
        // The planner uses the rule that follows from the configuration.
        return Some(set.rules());
    }
    let rules = planned.applied_to(start_key, end_key)?;
    Some(rules.iter().filter_map(|rule| set.rule(&rule.name())).collect())
}

async fn rule(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path((group_id, id)): Path<(String, String)>,
) -> HttpResult {
    match present(&sessions, &replicated_config).await?.rule(&RuleName { group_id, id }) {
        Some(rule) => Ok(json::ok(rule)),
        None => Err(json::error(StatusCode::NOT_FOUND, "[PD:placement:ErrRuleNotFound]rule not found")),
    }
}

async fn group(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path(id): Path<String>,
) -> HttpResult {
    match present(&sessions, &replicated_config).await?.group(&id) {
        Some(group) => Ok(json::ok(&group)),
        None => Err(json::answer(StatusCode::NOT_FOUND, &())),
    }
}

async fn groups(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
) -> HttpResult {
    Ok(json::ok(&present(&sessions, &replicated_config).await?.groups()))
}

async fn bundles(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
) -> HttpResult {
    Ok(json::ok(&present(&sessions, &replicated_config).await?.bundles()))
}

/// A group with its rules. The rules of an unknown group are `null`.
async fn bundle(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path(name): Path<String>,
) -> HttpResult {
    Ok(json::ok(&present(&sessions, &replicated_config).await?.bundle(&name)))
}

/// Shows which replicas of a Region fill which rule, and which are surplus.
async fn fit(
    State(sessions): State<LeaderSessions>,
    State(replicated_config): State<ReplicatedConfig>,
    Path(id): Path<String>,
) -> HttpResult {
    check_enabled(&replicated_config)?;
    let view = find(&sessions, &id).await?;
    let (_, cluster) = bootstrapped(&sessions).await?;
    let set = cluster.placement_rules();
    let planned = cluster.plan(move |planner, now| {
        let rules = applied(&set, planner.rules(), &view.meta.start_key, &view.meta.end_key);
        let rules: Vec<RuleRecord> = rules.into_iter().flatten().cloned().collect();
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
    let (rules, fit, scores, leader) = planned.await.map_err(|_| not_leader(&sessions))?;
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

/// True if the peer fills a place of the rule or will soon. `at` is the index of the rule in the Region's list. During a
/// joint state, the voters count for the first rule.
fn fills(of: &PeerFit, at: usize) -> bool {
    let is_placed = match of.place {
        Place::Kept | Place::ToReplace(_) | Place::Joining | Place::CatchingUp => true,
        Place::Demoting | Place::Undecided | Place::KeptApart | Place::Surplus(_) => false,
    };
    is_placed && of.rule.unwrap_or(0) == at
}
