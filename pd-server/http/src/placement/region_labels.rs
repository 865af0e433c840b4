//! Label rules, and the labels that they give to a Region. Each keyspace has a rule, which marks its keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::RuleChangeError;
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::author::Author;
use pd_records::region_labels::{LabelRuleRecord, LabelSet, PresentLabels};
use serde::{Deserialize, Serialize};

use super::rules::rejected;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body};
use crate::region::regions::find;
use crate::routing::{Route, Session};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/config/region-label/rules", Read, Leader, rules).bulk().large_body().label("GetAllRegionLabelRules"),
        Route::patch("/pd/api/v1/config/region-label/rules", Operate, Leader, change_rules).large_body().label("PatchRegionLabelRules"),
        Route::get("/pd/api/v1/config/region-label/rules/ids", Read, Leader, by_ids).large_body().label("GetRegionLabelRulesByIDs"),
        Route::post("/pd/api/v1/config/region-label/rule", Operate, Leader, set_rule).large_body().label("SetRegionLabelRule"),
        Route::get("/pd/api/v1/config/region-label/rule/{id}", Read, Leader, rule).large_body().label("GetRegionLabelRuleByID"),
        Route::delete("/pd/api/v1/config/region-label/rule/{id}", Operate, Leader, delete_rule).large_body().label("DeleteRegionLabelRule"),
        Route::get("/pd/api/v1/region/id/{id}/labels", Read, Leader, labels).label("GetRegionLabels"),
        Route::get("/pd/api/v1/region/id/{id}/label/{key}", Read, Leader, label).label("GetRegionLabelByKey"),
    ]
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

fn present(session: &Session) -> Result<Arc<PresentLabels>, Response<Body>> {
    let cluster = session.bootstrapped()?;
    Ok(cluster.region_labels())
}

async fn rules(session: Session) -> HttpResult {
    Ok(json::list(present(&session)?.set.rules()))
}

/// The rules with the IDs in the body.
async fn by_ids(session: Session, body: Bytes) -> HttpResult {
    let wanted: BTreeSet<String> = json_body::parse(&body).map_err(json::bad_body)?;
    let present = present(&session)?;
    Ok(json::list(wanted.into_iter().filter_map(move |id| present.set.rule(&id))))
}

async fn rule(session: Session, Path(id): Path<String>) -> HttpResult {
    match present(&session)?.set.rule(&id) {
        Some(rule) => Ok(json::ok(&rule)),
        None => Err(json::with_status(StatusCode::NOT_FOUND, &())),
    }
}

/// Makes a change and responds with `done`. The error names the wrong rule if the request has several.
async fn change(
    session: &Session,
    author: Author,
    has_several: bool,
    done: Response<Body>,
    edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync + 'static,
) -> HttpResult {
    let cluster = session.bootstrapped()?;
    match cluster.change_region_labels(author, edit).await {
        Ok(()) => Ok(done),
        Err(error) => Err(rejected(&error, has_several)),
    }
}

async fn set_rule(session: Session, author: Author, body: Bytes) -> HttpResult {
    let rule: LabelRuleRecord = json_body::parse(&body).map_err(json::bad_body)?;
    let done = json::ok(&"Update region label rule successfully.");
    let edit = move |set: &mut LabelSet, now_ms| -> Result<(), RuleChangeError> {
        rule.check_expiry(now_ms)?;
        Ok(set.set(rule.clone().begun(now_ms))?)
    };
    change(&session, author, false, done, edit).await
}

async fn change_rules(session: Session, author: Author, body: Bytes) -> HttpResult {
    let RulesChange { sets, deletes } = json_body::parse(&body).map_err(json::bad_body)?;
    let done = json::ok(&"Update region label rules successfully.");
    let edit = move |set: &mut LabelSet, now_ms| -> Result<(), RuleChangeError> {
        for id in &deletes {
            set.delete(id);
        }
        for rule in &sets {
            rule.check_expiry(now_ms)?;
            set.set(rule.clone().begun(now_ms))?;
        }
        Ok(())
    };
    change(&session, author, true, done, edit).await
}

/// Deletes a stored rule. The automatic rule of a keyspace is not stored, so it cannot be deleted unless a
/// user has changed it.
async fn delete_rule(session: Session, Path(id): Path<String>, author: Author) -> HttpResult {
    let edit = move |set: &mut LabelSet, _| {
        if set.delete(&id) { Ok(()) } else { Err(RuleChangeError::NoLabelRule(id.clone())) }
    };
    change(&session, author, false, json::text("Delete rule successfully."), edit).await
}

async fn labels(session: Session, Path(id): Path<String>) -> HttpResult {
    let region = find(&session, &id)?.meta;
    let present = present(&session)?;
    let labels = present.compiled.of_region(&region.start_key, &region.end_key);
    Ok(json::ok(&labels.into_iter().map(|(key, value)| RegionLabelView { key, value }).collect::<Vec<_>>()))
}

/// The value of one label. Empty if the Region does not have it.
async fn label(session: Session, Path((id, key)): Path<(String, String)>) -> HttpResult {
    let region = find(&session, &id)?.meta;
    let present = present(&session)?;
    let labels = present.compiled.of_region(&region.start_key, &region.end_key);
    Ok(json::ok(labels.get(key.as_str()).unwrap_or(&"")))
}
