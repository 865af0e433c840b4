//! The placement rules for people: what each requires, which tables it covers, and whether it is met.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{RuleList, RuleRow};
use input::number_text::count;
use pd_cluster::LeaderSession;
use pd_limits::{Pass, Passes};
use pd_records::placement_rules::RuleSet;
use scheduler::{
    Config, KeyRange, PlacementRule, PlacementRules, RuleName, RuleState, TargetRole, UnmetRules,
};

use super::{HealthMonitor, LastSurvey};
use crate::tables::TableNames;

/// The present rules, and the survey that tells whether they are met.
pub struct SurveyedRules {
    pub written: Arc<PlacementRules>,
    /// The same rules, by their names.
    records: Arc<RuleSet>,
    /// Without written rules, the configuration makes one.
    configured: Option<PlacementRule>,
    last: LastSurvey,
}

/// A list of rules that only lacks the names of its tables.
pub struct ChosenRules {
    rules: Vec<(PlacementRule, Option<RuleState>)>,
    /// Has no rows.
    list: RuleList,
}

impl HealthMonitor {
    /// At most `limit` of the rules whose names contain `name`. `None` if there is no survey in this leader
    /// term.
    pub async fn rules(
        self: &Arc<Self>,
        session: &Arc<LeaderSession>,
        passes: &Passes,
        name: &str,
        limit: usize,
    ) -> Option<RuleList> {
        let (rules, tables, name) =
            (self.surveyed_rules(session).await?, self.tables.clone(), name.to_owned());
        let key = (session.term, name.clone(), limit);
        let list = |passes: Passes| async move {
            let chosen = passes.run(move |pass| rules.named(&name, limit, pass)).await?;
            Some(chosen.list(&tables).await)
        };
        self.rule_lists.get(passes, key, list).await
    }

    /// `None` if there is no survey in this leader term.
    pub async fn surveyed_rules(self: &Arc<Self>, session: &Arc<LeaderSession>) -> Option<SurveyedRules> {
        let (last, cluster) = (self.last_survey(session).await?, session.cluster().ok()?);
        let planned = cluster.plan(|planner, _| {
            (Arc::clone(planner.rules()), planner.rules().is_empty().then(|| configured(planner.config())))
        });
        let (written, configured) = planned.await.ok()?;
        Some(SurveyedRules { written, records: cluster.placement_rules(), configured, last })
    }
}

impl SurveyedRules {
    /// Reads all Regions and all rules.
    fn named(&self, name: &str, limit: usize, pass: &mut Pass) -> ChosenRules {
        let is_named = |group: &str, id: &str| name.is_empty() || [group, id].join("/").contains(name);
        let unmet =
            self.last.survey.unmet_rules(&[KeyRange::default()], limit, is_named, || pass.should_continue());
        let listed: BTreeSet<_> = unmet.first.iter().map(|(it, _)| (&it.group_id[..], &it.id[..])).collect();
        let is_met = |group: &str, id: &str| is_named(group, id) && !listed.contains(&(group, id));
        let mut met = Vec::new();
        // A full list may lack further rules that are not met.
        if let room @ 1.. = limit.saturating_sub(listed.len()) {
            met = self.written.first_rules(room, |group, id| pass.should_continue() && is_met(group, id));
            met.extend(self.configured.clone().filter(|rule| is_met(&rule.group_id, &rule.id)));
        }
        self.chosen(unmet, met)
    }

    /// At most `limit` of these rules, judged only by the Regions with keys in `ranges`.
    pub fn within(
        &self,
        names: &[RuleName],
        ranges: &[KeyRange],
        limit: usize,
        pass: &mut Pass,
    ) -> ChosenRules {
        let wanted: BTreeSet<_> = names.iter().map(|it| (&it.group_id[..], &it.id[..])).collect();
        let is_wanted = |group: &str, id: &str| wanted.contains(&(group, id));
        let UnmetRules { first, .. } =
            self.last.survey.unmet_rules(ranges, limit, is_wanted, || pass.should_continue());
        let met = names.iter().filter(|name| first.iter().all(|(unmet, _)| unmet != *name));
        let met = met.take(limit.saturating_sub(first.len())).filter_map(|name| self.rule(name)).collect();
        self.chosen(UnmetRules { count: first.len(), first }, met)
    }

    /// `None` if the rule has been deleted since the survey.
    fn rule(&self, name: &RuleName) -> Option<PlacementRule> {
        match &self.configured {
            Some(configured) => (configured.name() == *name).then(|| configured.clone()),
            None => self.records.rule(name)?.to_rule().ok(),
        }
    }

    fn chosen(&self, unmet: UnmetRules, met: Vec<PlacementRule>) -> ChosenRules {
        let first =
            unmet.first.into_iter().filter_map(|(name, state)| Some((self.rule(&name)?, Some(state))));
        let list = RuleList {
            as_of_ms: self.last.as_of_ms,
            total: self.written.len() + usize::from(self.configured.is_some()),
            unmet: unmet.count,
            learning: self.last.is_learning,
            rows: Vec::new(),
        };
        ChosenRules { rules: first.chain(met.into_iter().map(|rule| (rule, None))).collect(), list }
    }
}

impl ChosenRules {
    pub async fn list(self, tables: &TableNames) -> RuleList {
        let keys = self.rules.iter().flat_map(|(rule, _)| [rule.start_key.clone(), rule.end_key.clone()]);
        let keys: Vec<_> = keys.collect();
        let names = tables.of_keys(keys).await;
        let row = |(rule, state): &(PlacementRule, Option<RuleState>)| RuleRow {
            name: rule.name().to_string(),
            requires: requires(rule),
            covers: names.text(|style| style.range(&rule.start_key, &rule.end_key)),
            start_hex: hex::encode_upper(&rule.start_key),
            end_hex: hex::encode_upper(&rule.end_key),
            problem: state.as_ref().map(problem),
            region: state.as_ref().and_then(|state| state.example).map(|region| region.0),
        };
        RuleList { rows: self.rules.iter().map(row).collect(), ..self.list }
    }
}

fn configured(config: &Config) -> PlacementRule {
    let mut levels = config.location_labels.iter().take(config.isolation_levels);
    PlacementRule {
        isolation_level: levels.next_back().cloned().unwrap_or_default(),
        location_labels: config.location_labels.clone(),
        ..PlacementRule::new("pd", "default", TargetRole::Voter, config.max_replicas as i64)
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
