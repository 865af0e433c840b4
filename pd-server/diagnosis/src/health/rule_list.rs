//! The placement rules for people: what each requires, which tables it covers, and whether it is met.

use std::sync::Arc;

use api::{RuleList, RuleRow};
use input::number_text::count;
use pd_cluster::LeaderSession;
use pd_kv::state::compute_in_place;
use scheduler::{PlacementRule, RuleState, Survey, TargetRole};

use super::HealthMonitor;

impl HealthMonitor {
    /// At most `limit` of the rules whose names contain `name`. `None` if there is no survey in this leader
    /// term.
    pub async fn rules(
        self: &Arc<Self>,
        session: &Arc<LeaderSession>,
        name: &str,
        limit: usize,
    ) -> Option<RuleList> {
        let is_named =
            |rule: &PlacementRule| name.is_empty() || format!("{}/{}", rule.group_id, rule.id).contains(name);
        self.rules_where(session, &is_named, limit).await
    }

    /// Like [`Self::rules`], for any choice of rules.
    pub async fn rules_where(
        self: &Arc<Self>,
        session: &Arc<LeaderSession>,
        is_named: &(dyn Fn(&PlacementRule) -> bool + Sync),
        limit: usize,
    ) -> Option<RuleList> {
        let (unmet, part) = self.read_survey(session, Survey::unmet_rules).await?;
        let planned = session.cluster().ok()?;
        let (written, config) =
            planned.plan(|planner, _| (Arc::clone(planner.rules()), planner.config().clone())).await.ok()?;
        // Without written rules, the configuration makes one.
        let configured = written.is_empty().then(|| PlacementRule {
            isolation_level: config
                .location_labels
                .iter()
                .take(config.isolation_levels)
                .next_back()
                .cloned()
                .unwrap_or_default(),
            location_labels: config.location_labels,
            ..PlacementRule::new("pd", "default", TargetRole::Voter, config.max_replicas as i64)
        });
        let state = |rule: &PlacementRule| unmet.get(&(rule.group_id.clone(), rule.id.clone()));
        let all = written.rules();
        let shown: Vec<&PlacementRule> = compute_in_place(|| {
            let mut named: Vec<_> = all.iter().filter(|rule| is_named(rule)).collect();
            named.extend(configured.as_ref().filter(|rule| is_named(rule)));
            let first = named.iter().filter(|rule| !unmet.is_empty() && state(rule).is_some());
            first.chain(named.iter().filter(|rule| state(rule).is_none())).take(limit).copied().collect()
        });
        let keys: Vec<_> =
            shown.iter().flat_map(|rule| [rule.start_key.clone(), rule.end_key.clone()]).collect();
        let names = self.tables.of_keys(keys).await;
        let row = |rule: &PlacementRule| RuleRow {
            name: format!("{}/{}", rule.group_id, rule.id),
            requires: requires(rule),
            covers: names.text(|style| style.range(&rule.start_key, &rule.end_key)),
            start_hex: hex::encode_upper(&rule.start_key),
            end_hex: hex::encode_upper(&rule.end_key),
            problem: state(rule).map(problem),
            region: state(rule).and_then(|state| state.example).map(|region| region.0),
        };
        Some(RuleList {
            as_of_ms: part.wall_ms_at,
            total: written.len() + usize::from(configured.is_some()),
            unmet: unmet.len(),
            learning: part.health.learning,
            rows: shown.into_iter().map(row).collect(),
        })
    }
}

fn requires(rule: &PlacementRule) -> String {
    let role =
        if rule.is_witness { format!("witness {}", rule.role.name()) } else { rule.role.name().to_owned() };
    let mut text = count(rule.count.unsigned_abs(), &role);
    let constraints: Vec<String> = rule.label_constraints.iter().map(ToString::to_string).collect();
    text.extend((!constraints.is_empty()).then(|| format!(" with {}", constraints.join(" and "))));
    if !rule.isolation_level.is_empty() {
        text += &format!(", each in its own {}", rule.isolation_level);
    } else if !rule.location_labels.is_empty() {
        text += &format!(", spread by {}", rule.location_labels.join(", "));
    }
    text
}

fn problem(state: &RuleState) -> String {
    let regions = format!("{} not placed as required", count(state.regions, "region"));
    match &state.shortage {
        Some(shortage) if state.regions == 0 => shortage.to_string(),
        Some(shortage) => format!("{regions}, because {shortage}"),
        None if state.regions == 0 => {
            format!("{} with too few healthy replicas", count(state.short, "region"))
        }
        None => regions,
    }
}
