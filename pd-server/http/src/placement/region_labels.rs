//! Label rules, and the labels that they give to a Region. Each keyspace has a rule, which marks its keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{LeaderSessions, PresentLabels, RuleChangeError};
use pd_records::author::Author;
use pd_records::region_labels::{LabelRuleRecord, LabelSet};
use serde::{Deserialize, Serialize};

use super::rules::refused;
use crate::codec::path::Path;
use crate::codec::{json, json_body};
use crate::region::regions::find;
use crate::{AppRoutes, HttpResult, bootstrapped};

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/pd/api/v1/config/region-label/rules", get(rules).patch(change_rules))
        .route("/pd/api/v1/config/region-label/rules/ids", get(by_ids))
        .route("/pd/api/v1/config/region-label/rule", post(set_rule))
        .route("/pd/api/v1/config/region-label/rule/{id}", get(rule).delete(delete_rule))
        .route("/pd/api/v1/region/id/{id}/labels", get(labels))
        .route("/pd/api/v1/region/id/{id}/label/{key}", get(label))
}

/// A change of several rules.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RulesChange {
    sets: Vec<LabelRuleRecord>,
    /// The IDs of rules. It is no error if there is no such rule.
    deletes: Vec<String>,
}

#[derive(Serialize)]
struct RegionLabelView<'a> {
    key: &'a str,
    value: &'a str,
}

async fn present(sessions: &LeaderSessions) -> Result<Arc<PresentLabels>, Response<Body>> {
    let (_, cluster) = bootstrapped(sessions).await?;
    Ok(cluster.region_labels())
}

async fn rules(State(sessions): State<LeaderSessions>) -> HttpResult {
    Ok(json::ok(&present(&sessions).await?.set.rules().collect::<Vec<_>>()))
}

/// The rules with the IDs in the body.
async fn by_ids(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let wanted: BTreeSet<String> = json_body::parse(&body).map_err(json::bad_body)?;
    let present = present(&sessions).await?;
    Ok(json::ok(&wanted.iter().filter_map(|id| present.set.rule(id)).collect::<Vec<_>>()))
}

async fn rule(State(sessions): State<LeaderSessions>, Path(id): Path<String>) -> HttpResult {
    match present(&sessions).await?.set.rule(&id) {
        Some(rule) => Ok(json::ok(rule)),
        None => Err(json::answer(StatusCode::NOT_FOUND, &())),
    }
}

/// Makes a change and answers with `done`. The error names the wrong rule if the request has several.
async fn change(
    sessions: &LeaderSessions,
    author: Author,
    has_several: bool,
    done: Response<Body>,
    edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync + 'static,
) -> HttpResult {
    let (_, cluster) = bootstrapped(sessions).await?;
    match cluster.change_region_labels(author, edit).await {
        Ok(()) => Ok(done),
        Err(error) => Err(refused(sessions, &error, has_several)),
    }
}

async fn set_rule(State(sessions): State<LeaderSessions>, author: Author, body: Bytes) -> HttpResult {
    let rule: LabelRuleRecord = json_body::parse(&body).map_err(json::bad_body)?;
    let done = json::ok(&"Update region label rule successfully.");
    let edit = move |set: &mut LabelSet, now_ms| -> Result<(), RuleChangeError> {
        rule.check_expiry(now_ms)?;
        set.set(rule.clone().begun(now_ms));
        Ok(())
    };
    change(&sessions, author, false, done, edit).await
}

async fn change_rules(State(sessions): State<LeaderSessions>, author: Author, body: Bytes) -> HttpResult {
    let RulesChange { sets, deletes } = json_body::parse(&body).map_err(json::bad_body)?;
    let done = json::ok(&"Update region label rules successfully.");
    let edit = move |set: &mut LabelSet, now_ms| -> Result<(), RuleChangeError> {
        for id in &deletes {
            set.delete(id);
        }
        for rule in &sets {
            rule.check_expiry(now_ms)?;
            set.set(rule.clone().begun(now_ms));
        }
        Ok(())
    };
    change(&sessions, author, true, done, edit).await
}

/// Deletes a stored rule. The automatic rule of a keyspace is not stored, so it cannot be deleted unless a user has
/// changed it.
async fn delete_rule(
    State(sessions): State<LeaderSessions>,
    Path(id): Path<String>,
    author: Author,
) -> HttpResult {
    let edit = move |set: &mut LabelSet, _| {
        if set.delete(&id) { Ok(()) } else { Err(RuleChangeError::NoLabelRule(id.clone())) }
    };
    change(&sessions, author, false, json::text("Delete rule successfully."), edit).await
}

async fn labels(State(sessions): State<LeaderSessions>, Path(id): Path<String>) -> HttpResult {
    let region = find(&sessions, &id).await?.meta;
    let present = present(&sessions).await?;
    let labels = present.compiled.of_region(&region.start_key, &region.end_key);
    Ok(json::ok(&labels.into_iter().map(|(key, value)| RegionLabelView { key, value }).collect::<Vec<_>>()))
}

/// The value of one label. Empty if the Region does not have it.
async fn label(
    State(sessions): State<LeaderSessions>,
    Path((id, key)): Path<(String, String)>,
) -> HttpResult {
    let region = find(&sessions, &id).await?.meta;
    let present = present(&sessions).await?;
    let labels = present.compiled.of_region(&region.start_key, &region.end_key);
    Ok(json::ok(labels.get(key.as_str()).unwrap_or(&"")))
}
