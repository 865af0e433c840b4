//! What a switch does not carry over from one tikv/pd, and what the operator should do about it. Both
//! `adopt --check` and `shadow report` show this list.

use proto::etcdserverpb::AuthUserListRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use serde_json::Value;
use tonic::Code;

use super::{OldGroup, ask, for_tikv_pd};
use crate::Error;

/// Each of these returns a task if the cluster uses its feature.
const TASKS: [fn(&Facts<'_>) -> Option<String>; 11] = [
    tidb_dashboard,
    published_page,
    encryption,
    temporary_settings,
    users,
    rate_limits,
    priorities,
    balance_range,
    balancer_ranges,
    metric_proxy,
    history_and_routes,
];

/// Settings that pd-rs accepts but ignores, each with its defaults in the releases of tikv/pd.
const WITHOUT_EFFECT: [(&str, &[&str]); 19] = [
    ("schedule.leader-schedule-policy", &["count"]),
    ("schedule.split-scatter-schedule-limit", &["0", "4"]),
    ("schedule.tolerant-size-ratio", &["0", "0.0"]),
    ("schedule.high-space-ratio", &["0.7"]),
    ("schedule.region-score-formula-version", &["v2"]),
    ("schedule.enable-joint-consensus", &["true"]),
    ("pd-server.block-safe-point-v1", &["false"]),
    ("keyspace.meta-service-groups", &[]),
    ("lease", &["3", "5"]),
    ("tso-save-interval", &["3s", "5s"]),
    ("tso-update-physical-interval", &["50ms"]),
    ("enable-local-tso", &["false"]),
    ("labels", &[]),
    ("auto-compaction-mode", &["periodic"]),
    ("auto-compaction-retention-v2", &["1h"]),
    ("tick-interval", &["500ms"]),
    ("enable-prevote", &["true"]),
    ("max-request-bytes", &["157286400"]),
    ("metric.address", &[]),
];

/// The settings about timestamps that only tune tikv/pd, and leave the form of its timestamps alone.
const HARMLESS_TSO_SETTINGS: [&str; 3] =
    ["tso-save-interval", "tso-update-physical-interval", "tso-proxy-recv-from-client-timeout"];

/// What an operator should know before a switch. Nothing in it prevents one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checklist {
    /// Each says what is not carried over, and what to do.
    pub tasks: Vec<String>,
    /// Each as `name = value`.
    pub settings_without_effect: Vec<String>,
}

struct Facts<'a> {
    /// The prefix of the cluster's records.
    root: String,
    members: Vec<Member>,
    records: &'a [KeyValue],
    settings: &'a Value,
    has_users: bool,
}

impl OldGroup {
    /// `settings` is the response to `GET /pd/api/v1/config`, which also has those that are not stored.
    pub async fn checklist(&self, records: &[KeyValue], settings: &Value) -> Checklist {
        let (root, members) = (self.under(""), self.members_with_priorities(records));
        let facts = Facts { root, members, records, settings, has_users: self.has_users().await };
        Checklist { tasks: facts.tasks(), settings_without_effect: settings_without_effect(settings) }
    }

    async fn has_users(&self) -> bool {
        let mut auth = AuthClient::new(self.channel());
        match ask(&self.address, "UserList", auth.user_list(for_tikv_pd(AuthUserListRequest::default())))
            .await
        {
            Ok(listed) => !listed.users.is_empty(),
            Err(error) => matches!(error, Error::Refused { code: Code::PermissionDenied, .. }),
        }
    }
}

/// Why a tikv/pd with this response to `GET /pd/api/v1/config` cannot be taken over. With `tso-unique-index`
/// and `tso-max-index`, clusters that replicate to each other never give out the same timestamp.
pub fn settings_obstacle(settings: &Value) -> Option<String> {
    let (name, value) = settings.as_object()?.iter().find(|(name, value)| {
        name.starts_with("tso-")
            && !HARMLESS_TSO_SETTINGS.contains(&name.as_str())
            && value.as_u64() != Some(0)
    })?;
    Some(format!(
        "it has {} = {value}, which pd-rs does not support, so its timestamps could collide with those of another \
         cluster. Keep tikv/pd while you need that setting",
        name.escape_debug()
    ))
}

/// The settings in a response to `GET /pd/api/v1/config` that someone has chosen and pd-rs would ignore.
pub fn settings_without_effect(settings: &Value) -> Vec<String> {
    let chosen = |(name, defaults): (&str, &[&str])| {
        let value = name.split('.').fold(settings, |section, part| &section[part]);
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let is_default = ["", "null", "{}"].contains(&text.as_str()) || defaults.contains(&text.as_str());
        (!is_default).then(|| format!("{name} = {text}"))
    };
    WITHOUT_EFFECT.into_iter().filter_map(chosen).collect()
}

impl Facts<'_> {
    fn tasks(&self) -> Vec<String> {
        TASKS.iter().filter_map(|task| task(self)).collect()
    }

    /// The JSON record with this path below the root. Null if it is missing or damaged.
    fn json(&self, path: &str) -> Value {
        let key = format!("{}{path}", self.root);
        let record = self.records.iter().find(|record| record.key == key);
        record.and_then(|record| serde_json::from_slice(&record.value).ok()).unwrap_or_default()
    }
}

fn tidb_dashboard(facts: &Facts<'_>) -> Option<String> {
    (facts.settings["pd-server"]["dashboard-address"] != "none").then(|| {
        "The embedded TiDB Dashboard goes away, with its pages for slow queries and Top SQL, and its saved profiles \
         and heat map. Deploy the standalone one first (docs/dashboards.md). After the switch, run \
         `pd-ctl config set tidb-dashboard-url URL`, so that old bookmarks lead to it."
            .to_owned()
    })
}

/// Applies to every cluster, because nobody can tell from PD whether a proxy publishes it.
fn published_page(_: &Facts<'_>) -> Option<String> {
    let task = "A proxy that publishes /dashboard will show only a notice, because its login is gone. To publish the \
                web page of pd-rs there, add a login to the proxy, and run `pd-ctl config set publish-web-page on`.";
    Some(task.to_owned())
}

fn encryption(facts: &Facts<'_>) -> Option<String> {
    let method = facts.settings["security"]["encryption"]["data-encryption-method"].as_str()?;
    (!method.is_empty() && !method.eq_ignore_ascii_case("plaintext")).then(|| {
        "Regions are encrypted. Give each new member a master key in a file (docs/encryption.md), and keep the old \
         key for the switch back."
            .to_owned()
    })
}

fn temporary_settings(facts: &Facts<'_>) -> Option<String> {
    let names = facts.records.iter().filter_map(|record| record.key.strip_prefix(b"/config/ttl/"));
    let names = listed(names.map(|name| name.escape_ascii().to_string()))?;
    Some(format!(
        "Temporary settings end with the switch ({names}). If BR or Lightning has set them, let it finish first."
    ))
}

fn users(facts: &Facts<'_>) -> Option<String> {
    facts.has_users.then(|| {
        "etcd's users and roles are not migrated, so its API is open until you create them again (docs/security.md)."
            .to_owned()
    })
}

fn rate_limits(facts: &Facts<'_>) -> Option<String> {
    let middleware = facts.json("service_middleware");
    let labels = listed(middleware["rate-limit"]["limiter-config"].as_object()?.keys().cloned())?;
    Some(format!(
        "The rate limits of HTTP routes ({labels}) end. Set them again afterwards (docs/limits.md)."
    ))
}

fn priorities(facts: &Facts<'_>) -> Option<String> {
    let preferred = facts.members.iter().filter(|member| member.leader_priority != 0);
    let chosen = listed(preferred.map(|member| format!("{} = {}", member.name, member.leader_priority)))?;
    Some(format!(
        "The leader priorities ({chosen}) apply again once all members are replaced in place. After --adopt or \
         --take-over, set them with `pd-ctl member leader_priority`."
    ))
}

fn balance_range(facts: &Facts<'_>) -> Option<String> {
    let schedulers = facts.settings["schedule"]["schedulers-v2"].as_array()?;
    schedulers.iter().any(|entry| entry["type"] == "balance-range").then(|| {
        "Unfinished jobs of balance-range-scheduler end. Let them finish, or add them again afterwards."
            .to_owned()
    })
}

fn balancer_ranges(facts: &Facts<'_>) -> Option<String> {
    let has_ranges = |scheduler: &&str| {
        let settings = facts.json(&format!("scheduler_config/{scheduler}"));
        let ranges = settings["ranges"].as_array().into_iter().flatten();
        let mut keys = ranges.flat_map(|range| [&range["start-key"], &range["end-key"]]);
        keys.any(|key| key.as_str().is_some_and(|key| !key.is_empty()))
    };
    let schedulers = ["balance-leader-scheduler", "balance-witness-scheduler"].into_iter();
    let names = listed(schedulers.filter(has_ranges).map(str::to_owned))?;
    Some(format!("pd-rs ignores the key ranges of {names}. Use placement rules to keep leaders in place."))
}

fn metric_proxy(facts: &Facts<'_>) -> Option<String> {
    let address = facts.settings["pd-server"]["metric-storage"].as_str()?;
    (!address.is_empty())
        .then(|| "/pd/api/v1/metric/query goes away, so point its users at Prometheus itself.".to_owned())
}

/// tikv/pd keeps that history outside etcd, and does not record who uses a route.
fn history_and_routes(_: &Facts<'_>) -> Option<String> {
    let task = "The history of hot Regions starts empty, and a few routes, such as Go's profiles, go away. Save what \
                you need, and look up the calls of your scripts in docs/coverage.md.";
    Some(task.to_owned())
}

/// `None` if there are no names.
fn listed(names: impl Iterator<Item = String>) -> Option<String> {
    Some(names.collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tasks(settings: &Value, records: &[(&'static str, Value)], members: Vec<Member>) -> Vec<String> {
        let record = |(key, value): &(&'static str, Value)| KeyValue {
            key: (*key).into(),
            value: value.to_string().into(),
            ..KeyValue::default()
        };
        let records: Vec<KeyValue> = records.iter().map(record).collect();
        let has_users = !members.is_empty();
        Facts { root: "/pd/7/".to_owned(), members, records: &records, settings, has_users }.tasks()
    }

    #[test]
    fn only_the_features_that_a_cluster_uses_are_listed() {
        let balancer = "/pd/7/scheduler_config/balance-leader-scheduler";
        let ranges = |end: &str| json!({"ranges": [{"start-key": "", "end-key": end}]});
        let plain = json!({"pd-server": {"dashboard-address": "none", "metric-storage": ""}});
        let few = tasks(&plain, &[(balancer, ranges(""))], Vec::new());
        assert!(few.len() == 2 && few[0].contains("publish-web-page on"), "{few:#?}");

        let settings = json!({
            "pd-server": {"dashboard-address": "http://a:2379", "metric-storage": "http://a:9090"},
            "security": {"encryption": {"data-encryption-method": "aes256-ctr"}},
            "schedule": {"schedulers-v2": [{"type": "balance-range"}]},
        });
        let records = [
            (balancer, ranges("7A")),
            ("/config/ttl/schedule.max-merge-region-size", json!(0)),
            (
                "/pd/7/service_middleware",
                json!({"rate-limit": {"limiter-config": {"GetRegions": {"QPS": 1}}}}),
            ),
        ];
        let member = Member { name: "pd1".to_owned(), leader_priority: 4, ..Member::default() };
        let all = tasks(&settings, &records, vec![member]);
        assert_eq!(all.len(), TASKS.len(), "{all:#?}");
        for named in ["tidb-dashboard-url", "(schedule.max-merge-region-size)", "(GetRegions)", "(pd1 = 4)"] {
            assert!(all.concat().contains(named), "{named} is not in {all:#?}");
        }
    }

    #[test]
    fn a_setting_that_shapes_timestamps_is_an_obstacle() {
        let unused = json!({"tso-save-interval": "9s", "tso-unique-index": 0, "tso-max-index": 0});
        assert_eq!(settings_obstacle(&unused), None);
        let obstacle = settings_obstacle(&json!({"tso-unique-index": 0, "tso-max-index": 2})).unwrap();
        assert!(obstacle.starts_with("it has tso-max-index = 2,"), "{obstacle}");
    }

    #[test]
    fn only_chosen_settings_are_reported() {
        let settings = json!({"lease": 3, "labels": {}, "schedule": {"high-space-ratio": 0.6}});
        assert_eq!(settings_without_effect(&settings), ["schedule.high-space-ratio = 0.6"]);
    }
}
