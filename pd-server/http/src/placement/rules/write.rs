//! Changes of placement rules. A rejected request changes nothing. With `?dry-run=1`, none changes anything,
//! and the response is a forecast of the moves.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::FromRequestParts;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{Response, StatusCode};
use pd_app::AppState;
use pd_cluster::{CallError, Cluster, ForecastError, RuleChangeError};
use pd_diagnosis::health::forecast::to_api;
use pd_records::author::Author;
use pd_records::config::Draft;
use pd_records::placement_rules::{BadRule, Bundle, GroupRecord, RuleRecord, RuleSet};
use regex::Regex;
use scheduler::{ClusterChange, RuleName};
use serde::Deserialize;
use serde_json::Value;
use tracing::warn;

use super::check_enabled;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body};
use crate::routing::{Session, not_leader, not_written};

/// The maximum number of rules that a response names because too few stores match them.
const SHORT_RULES_MAX: usize = 8;

/// What one step of a batch does with its rule. The fields of the rule are in the same object.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct RuleOperation {
    /// `add` or `del`.
    action: String,
    /// For `del`: delete all rules of the group whose ID begins with `id`.
    delete_by_id_prefix: bool,
}

/// Extracts everything that a handler needs to change rules.
pub struct RuleChange {
    session: Session,
    cluster: Arc<Cluster>,
    author: Author,
    /// The request has more than one rule, so an error must name the wrong one.
    has_several: bool,
    /// The change is only tried out.
    is_dry_run: bool,
    /// The number of replicas of a default rule that the request sets.
    default_count: Option<i64>,
}

impl FromRequestParts<AppState> for RuleChange {
    type Rejection = Response<Body>;

    async fn from_request_parts(parts: &mut Parts, app: &AppState) -> Result<Self, Self::Rejection> {
        let session = Session::from_request_parts(parts, app).await?;
        let Ok(author) = Author::from_request_parts(parts, app).await;
        let cluster = session.bootstrapped()?;
        check_enabled(&session)?;
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        Ok(RuleChange {
            session,
            cluster,
            author,
            has_several: true,
            is_dry_run: query.flag("dry-run").map_err(json::bad_request)?,
            default_count: None,
        })
    }
}

impl RuleChange {
    /// Makes the change and responds with `done`, and with the rules that too few stores match now. A change
    /// that is only tried out returns its forecast.
    async fn make(
        &self,
        done: &str,
        edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync + 'static,
    ) -> HttpResult {
        if self.is_dry_run {
            return self.forecast(edit).await;
        }
        let changed =
            self.cluster.change_placement_rules(self.author.clone(), edit, self.follow_default_rule()).await;
        let newly_short = changed.map_err(|error| rejected(&error, self.has_several))?;
        let warnings: String =
            newly_short.iter().take(SHORT_RULES_MAX).map(|rule| format!(" Warning: {rule}.")).collect();
        Ok(json::ok(&format!("{done}{warnings}")))
    }

    async fn forecast(&self, edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync) -> HttpResult {
        let rules = self.cluster.try_placement_rules(edit).await;
        let rules = rules.map_err(|error| rejected(&error, self.has_several))?;
        let change = ClusterChange { rules: rules.map(Arc::new), ..ClusterChange::default() };
        match self
            .cluster
            .forecast(change, &self.session.limits().forecasts, self.session.limits().passes())
            .await
        {
            Ok(forecast) => Ok(json::ok(&to_api(&forecast, &self.cluster.stores().table))),
            Err(ForecastError::Call(_)) => Err(not_leader()),
            Err(busy @ ForecastError::Busy) => {
                Err(json::error(StatusCode::SERVICE_UNAVAILABLE, &busy.to_string()))
            }
            Err(error) => Err(json::failed(error)),
        }
    }

    /// As in tikv/pd, `max-replicas` follows the number of replicas of a default rule that a user sets.
    fn follow_default_rule(&self) -> BoxFuture<'static, ()> {
        let (session, count, caller) =
            (Arc::clone(&self.session), self.default_count, self.author.caller.clone());
        Box::pin(async move {
            let Some(count) = count else { return };
            let edit = |draft: &mut Draft| draft.set("replication.max-replicas", &Value::from(count));
            let by: &str = if caller.is_empty() { "http" } else { &caller };
            if let Err(error) = session.configure(by, edit).await {
                warn!(%error, count, "max-replicas does not follow the default placement rule");
            }
        })
    }
}

/// The response to a change of placement rules or label rules that was rejected. If the request had several
/// rules, it names the wrong one.
pub fn rejected(error: &RuleChangeError, has_several: bool) -> Response<Body> {
    let text = error.to_string();
    match error {
        RuleChangeError::Rule(bad) if has_several => {
            json::bad_request(format!("{text} (field {} of rule {})", bad.field, bad.rule))
        }
        RuleChangeError::Rule(_) | RuleChangeError::TooLarge(_) | RuleChangeError::Labels(_) => {
            json::bad_request(text)
        }
        RuleChangeError::NoLabelRule(_) => json::error(StatusCode::NOT_FOUND, &text),
        // Only the routes of affinity groups cause these, and report them in their own form.
        RuleChangeError::Affinity(_) => json::bad_request(text),
        // Status 500, as in tikv/pd.
        RuleChangeError::Build(_) | RuleChangeError::NoRule => json::failed(text),
        RuleChangeError::Write(failed) if failed.is_callers_mistake() => json::bad_request(text),
        RuleChangeError::Write(failed) => not_written(failed, &text),
        RuleChangeError::Contended => json::error(StatusCode::SERVICE_UNAVAILABLE, &text),
        RuleChangeError::Call(CallError::Over) => not_leader(),
        RuleChangeError::Call(_) => json::failed(text),
    }
}

pub async fn set_rule(change: RuleChange, body: Bytes) -> HttpResult {
    let change = RuleChange { has_several: false, ..change };
    let rule: RuleRecord = json_body::parse(&body).map_err(json::bad_body)?;
    set(change, vec![rule], "Update rule successfully.").await
}

pub async fn set_rules(change: RuleChange, body: Bytes) -> HttpResult {
    let rules: Vec<RuleRecord> = json_body::parse(&body).map_err(json::bad_body)?;
    set(change, rules, "Update rules successfully.").await
}

async fn set(change: RuleChange, rules: Vec<RuleRecord>, done: &'static str) -> HttpResult {
    // Of two rules with the same name, the last one wins, as in tikv/pd.
    let default_count = rules.iter().rfind(|rule| rule.is_default_rule()).map(|rule| rule.count);
    let edit = move |set: &mut RuleSet| rules.iter().try_for_each(|rule| set.set_rule(rule));
    RuleChange { default_count, ..change }.make(done, edit).await
}

pub async fn batch(change: RuleChange, body: Bytes) -> HttpResult {
    // The body is read twice, because the decoder cannot see the fields of a flattened struct.
    let rules: Vec<RuleRecord> = json_body::parse(&body).map_err(json::bad_body)?;
    let operations: Vec<RuleOperation> = json_body::parse(&body).map_err(json::bad_body)?;
    for (rule, RuleOperation { action, .. }) in rules.iter().zip(&operations) {
        if !matches!(&*input::plain(action), "add" | "del") {
            return Err(json::bad_request(format!("action {action:?} of rule {}: add or del", rule.name())));
        }
    }
    let edit = move |set: &mut RuleSet| {
        for (rule, RuleOperation { action, delete_by_id_prefix }) in rules.iter().zip(&operations) {
            match (&*input::plain(action), delete_by_id_prefix) {
                ("add", _) => set.set_rule(rule)?,
                (_, true) => set.delete_rules(&rule.group_id, &rule.id),
                (_, false) => set.delete_rule(&rule.name()),
            }
        }
        Ok(())
    };
    change.make("Batch operations successfully.", edit).await
}

/// Deleting a rule that does not exist is not an error.
pub async fn delete_rule(change: RuleChange, Path((group_id, id)): Path<(String, String)>) -> HttpResult {
    let name = RuleName { group_id, id };
    let edit = move |set: &mut RuleSet| {
        set.delete_rule(&name);
        Ok(())
    };
    change.make("Delete rule successfully.", edit).await
}

pub async fn set_group(change: RuleChange, body: Bytes) -> HttpResult {
    let change = RuleChange { has_several: false, ..change };
    let group: GroupRecord = json_body::parse(&body).map_err(json::bad_body)?;
    change.make("Update rule group successfully.", move |set| set.set_group(group.clone())).await
}

pub async fn reset_group(change: RuleChange, Path(id): Path<String>) -> HttpResult {
    let edit = move |set: &mut RuleSet| {
        set.reset_group(&id);
        Ok(())
    };
    change.make("Delete rule group successfully.", edit).await
}

/// Replaces the groups in the body. Without `partial`, all other groups are deleted.
pub async fn set_bundles(change: RuleChange, query: Query, body: Bytes) -> HttpResult {
    // The Go client can send `partial=false`, with which tikv/pd keeps the other groups too. A program that
    // does so must not start to delete TiDB's rules after a switch.
    let is_partial = query.has("partial");
    let bundles: Vec<Bundle> = json_body::parse(&body).map_err(json::bad_body)?;
    let edit = move |set: &mut RuleSet| set.set_bundles(&bundles, is_partial);
    change.make("Update rules and groups successfully.", edit).await
}

pub async fn set_bundle(change: RuleChange, Path(group_id): Path<String>, body: Bytes) -> HttpResult {
    let mut bundle: Bundle = json_body::parse(&body).map_err(json::bad_body)?;
    if bundle.group_id.is_empty() {
        bundle.group_id.clone_from(&group_id);
    }
    if bundle.group_id != group_id {
        let text = format!("group id {} does not match request URI {group_id}", bundle.group_id);
        return Err(json::bad_request(text));
    }
    change.make("Update group and rules successfully.", move |set| set.set_bundle(&bundle)).await
}

/// Deletes a group with its rules, or with `regexp` all groups whose name has a match.
pub async fn delete_bundles(change: RuleChange, Path(group_id): Path<String>, query: Query) -> HttpResult {
    let pattern = if query.flag("regexp").map_err(json::bad_request)? {
        Some(Regex::new(&group_id).map_err(|error| json::bad_request(error.to_string()))?)
    } else {
        None
    };
    let edit = move |set: &mut RuleSet| {
        match &pattern {
            Some(pattern) => set.delete_groups(|id| pattern.is_match(id)),
            None => set.delete_group(&group_id),
        }
        Ok(())
    };
    change.make("Delete group and rules successfully.", edit).await
}
