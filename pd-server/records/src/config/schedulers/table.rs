//! The settings of each scheduler, one row per setting. A row has the name, the default, the accepted values
//! and the effect on the planner, which also supplies the defaults of the settings that it uses.

use scheduler::{LoadKind, LoadMeasure, SchedulerName, SchedulerSettings, StoreId};
use serde_json::{Map, Value, json};

use super::accept::{self, Accept, measures_in, roles_in, stores_in, whole};

/// The list with the store that gets no new leaders because its network is slow.
pub(super) const NETWORK_PAUSED: &str = "paused-network-slow-stores";
/// The list with the store that also loses its leaders for this reason.
pub(super) const NETWORK_EVICTED: &str = "evicted-network-slow-stores";
/// The longest `recovery-duration`: one week, in seconds.
const RECOVERY_S_MAX: u64 = 7 * 24 * 3_600;

/// One setting of a scheduler.
pub(in crate::config) struct Row {
    pub name: &'static str,
    /// Null hides the setting until it is set, as in tikv/pd.
    pub default: Value,
    pub accept: Accept,
    /// Passes a value other than the default to the planner.
    pub apply: fn(&mut SchedulerSettings, &Value),
    /// Why a setting of tikv/pd is only stored and shown here.
    pub no_effect: Option<&'static str>,
    /// Whether the setting shows the stores that the scheduler has found.
    pub lists_found: bool,
}

/// The settings of a scheduler, in the order in which they are shown.
pub(in crate::config) fn table(scheduler: SchedulerName) -> Vec<Row> {
    let defaults = SchedulerSettings::default();
    let ranges = || row("ranges", json!([{"end-key": "", "start-key": ""}]), accept::read_only);
    let found = |name| Row { lists_found: true, ..row(name, json!([]), accept::read_only) };
    let recovery = |ms: u64| row("recovery-duration", ms / 1_000, whole::<0, RECOVERY_S_MAX>);
    match scheduler {
        SchedulerName::BalanceHotRegion => balance_hot_region(&defaults),
        SchedulerName::BalanceLeader => vec![
            ranges(),
            row("batch", defaults.leader_batch, whole::<1, 100>).sets(|s, v| s.leader_batch = count(v)),
        ],
        SchedulerName::BalanceWitness => vec![
            ranges(),
            row("batch", 4, whole::<1, 10>)
                .ignored("witness-schedule-limit says how many witnesses move at the same time"),
        ],
        SchedulerName::BalanceRegion
        | SchedulerName::Label
        | SchedulerName::RandomMerge
        | SchedulerName::ShuffleLeader => vec![ranges()],
        SchedulerName::EvictSlowStore => vec![
            row("disabled", false, |name, value| match value {
                Value::Bool(false) => Ok(value.clone()),
                _ => Err(format!(
                    "{name} can only be false: DELETE /pd/api/v1/schedulers/evict-slow-store-scheduler disables it"
                )),
            }),
            recovery(defaults.slow_store_recovery_ms).sets(|s, v| s.slow_store_recovery_ms = thousandths(v)),
            found("evict-stores"),
            row("enable-network-slow-store", defaults.enable_network_slow_store, accept::boolean)
                .sets(|s, v| s.enable_network_slow_store = *v == true),
            row(NETWORK_PAUSED, json!([]), accept::read_only),
            row(NETWORK_EVICTED, json!([]), accept::read_only),
            row("batch", defaults.evict_slow_store_batch, whole::<1, 10>)
                .sets(|s, v| s.evict_slow_store_batch = count(v)),
        ],
        SchedulerName::EvictSlowTrend => vec![
            recovery(defaults.slow_trend_recovery_ms).sets(|s, v| s.slow_trend_recovery_ms = thousandths(v)),
            found("evict-by-trend-stores"),
        ],
        SchedulerName::EvictStoppingStore => vec![
            found("evicted-stores"),
            // Stored records can have a batch of up to 100.
            row("batch", defaults.evict_stopping_store_batch, whole::<1, 100>)
                .sets(|s, v| s.evict_stopping_store_batch = count(v)),
        ],
        SchedulerName::GrantHotRegion => vec![
            row("store-id", json!([]), accept::stores).sets(|s, v| {
                s.hot_region_stores = stores_in(v).into_iter().flatten().map(StoreId).collect();
            }),
            // The planner gives the leaders to the first store.
            row("store-leader-id", 0, accept::store).sets(|s, v| {
                let leader = StoreId(v.as_u64().unwrap_or_default());
                s.hot_region_stores.retain(|store| *store != leader);
                s.hot_region_stores.insert(0, leader);
            }),
        ],
        SchedulerName::ShuffleHotRegion => vec![
            row("limit", defaults.shuffled_hot_regions, whole::<0, 1_000>)
                .sets(|s, v| s.shuffled_hot_regions = count(v)),
        ],
        SchedulerName::ShuffleRegion => {
            let roles: Vec<&str> = defaults.shuffled_roles.iter().map(|role| role.name()).collect();
            vec![
                ranges(),
                row("roles", roles, accept::roles)
                    .sets(|s, v| s.shuffled_roles = roles_in(v).unwrap_or_default()),
            ]
        }
        SchedulerName::SplitBucket => vec![
            row("degree", defaults.split_bucket_degree, whole::<0, 20>)
                .sets(|s, v| s.split_bucket_degree = number(v) as u64),
            row("split-limit", defaults.split_bucket_limit, whole::<0, 1_000>)
                .sets(|s, v| s.split_bucket_limit = count(v)),
        ],
        SchedulerName::TransferWitnessLeader => Vec::new(),
        // The settings of these schedulers are stores, key ranges and jobs, which have their own types.
        SchedulerName::BalanceRange
        | SchedulerName::EvictLeader
        | SchedulerName::GrantLeader
        | SchedulerName::ScatterRange => Vec::new(),
    }
}

fn balance_hot_region(defaults: &SchedulerSettings) -> Vec<Row> {
    const EXACT: &str = "PD compares the exact loads";
    const FORMULA_V1: &str = "only the formula v1 of tikv/pd uses it";
    const HISTORY: &str = "PD judges a load by its last 5 min, and by how long it has lasted";
    let (rates, balance) = (&defaults.hot_rates_min, &defaults.hot_balance);
    let ratio = |per_mille: u64| per_mille as f64 / 1_000.0;
    let rate = |name, default: u64| row(name, default, accept::number);
    vec![
        rate("min-hot-byte-rate", rates.bytes).sets(|s, v| s.hot_rates_min.bytes = ceil(v)),
        rate("min-hot-key-rate", rates.keys).sets(|s, v| s.hot_rates_min.keys = ceil(v)),
        rate("min-hot-query-rate", rates.queries).sets(|s, v| s.hot_rates_min.queries = ceil(v)),
        rate("min-hot-cpu-rate", rates.cpu_percent).sets(|s, v| s.hot_rates_min.cpu_percent = ceil(v)),
        row("max-zombie-rounds", balance.reports_after_change, accept::number)
            .sets(|s, v| s.hot_balance.reports_after_change = number(v) as u64),
        row("pending-weight", 1, accept::number).ignored("PD counts the whole load of each running operator"),
        row("max-peer-number", balance.regions_max, accept::number)
            .sets(|s, v| s.hot_balance.regions_max = count(v)),
        row("byte-rate-rank-step-ratio", 0.05, accept::number).ignored(EXACT),
        row("key-rate-rank-step-ratio", 0.05, accept::number).ignored(EXACT),
        row("query-rate-rank-step-ratio", 0.05, accept::number).ignored(EXACT),
        row("cpu-rate-rank-step-ratio", 0.05, accept::number).ignored(EXACT),
        row("count-rank-step-ratio", 0.01, accept::number).ignored(EXACT),
        row("great-dec-ratio", 0.95, accept::number).ignored(FORMULA_V1),
        row("minor-dec-ratio", 0.99, accept::number).ignored(FORMULA_V1),
        row("src-tolerance-ratio", ratio(balance.source_tolerance_per_mille), accept::number)
            .sets(|s, v| s.hot_balance.source_tolerance_per_mille = thousandths(v)),
        row("dst-tolerance-ratio", ratio(balance.target_tolerance_per_mille), accept::number)
            .sets(|s, v| s.hot_balance.target_tolerance_per_mille = thousandths(v)),
        // These three defaults are tikv/pd's. The planner never gets them, so by default all measures count
        // alike.
        row("write-leader-priorities", ["key", "byte"], accept::measures)
            .sets(|s, v| s.hot_balance.write_leader_priorities = measures_in(v).unwrap_or_default()),
        row("write-peer-priorities", ["byte", "key"], accept::measures)
            .sets(|s, v| s.hot_balance.write_peer_priorities = measures_in(v).unwrap_or_default()),
        row("read-priorities", ["byte", "key"], accept::measures)
            .sets(|s, v| s.hot_balance.read_priorities = measures_in(v).unwrap_or_default()),
        row("strict-picking-store", "true", accept::boolean_text).ignored(FORMULA_V1),
        row("enable-for-tiflash", balance.includes_tiflash.to_string(), accept::boolean_text)
            .sets(|s, v| s.hot_balance.includes_tiflash = v == "true"),
        row("rank-formula-version", "v2", accept::formula_version)
            .ignored("PD ranks changes by their gain less their cost"),
        row("forbid-rw-type", Value::Null, accept::load_kind).sets(|s, v| {
            s.hot_balance.left_out = match v.as_str() {
                Some("read") => Some(LoadKind::Read),
                Some("write") => Some(LoadKind::Write),
                _ => None,
            };
        }),
        row("split-thresholds", ratio(defaults.split_hot_per_mille), accept::fraction)
            .sets(|s, v| s.split_hot_per_mille = thousandths(v)),
        row("history-sample-duration", "5m0s", accept::duration).ignored(HISTORY),
        row("history-sample-interval", "30s", accept::duration).ignored(HISTORY),
    ]
}

/// Rejects new values that tikv/pd rejects. Unlike [`Row::accept`], this leaves stored values in force.
pub(super) fn check_new(name: &str, value: &Value) -> Result<(), String> {
    let is_of_leader = |measure: &LoadMeasure| matches!(measure, LoadMeasure::Queries | LoadMeasure::Cpu);
    match name {
        "pending-weight" if value.as_f64().is_some_and(|weight| weight < 1.0) => {
            Err(format!("{name}: a number of at least 1 is expected, not {value}"))
        }
        "max-peer-number" | "max-zombie-rounds" if value.as_i64().is_none() => {
            Err(format!("{name}: a whole number is expected, not {value}"))
        }
        "write-peer-priorities" if measures_in(value).is_some_and(|all| all.iter().any(is_of_leader)) => {
            Err(format!("{name}: only byte and key are possible, because only the leader executes queries"))
        }
        _ => Ok(()),
    }
}

fn row(name: &'static str, default: impl Into<Value>, accept: Accept) -> Row {
    Row { name, default: default.into(), accept, apply: |_, _| {}, no_effect: None, lists_found: false }
}

impl Row {
    fn sets(self, apply: fn(&mut SchedulerSettings, &Value)) -> Row {
        Row { apply, ..self }
    }

    fn ignored(self, reason: &'static str) -> Row {
        Row { no_effect: Some(reason), ..self }
    }

    /// The stored value, or the default if that is missing or invalid.
    pub(super) fn value_in(&self, stored: &Map<String, Value>) -> Value {
        let value = stored.get(self.name).and_then(|value| (self.accept)(self.name, value).ok());
        value.unwrap_or_else(|| self.default.clone())
    }
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_default()
}

fn count(value: &Value) -> usize {
    number(value) as usize
}

fn ceil(value: &Value) -> u64 {
    number(value).ceil() as u64
}

/// Converts a ratio to per mille, or seconds to ms.
fn thousandths(value: &Value) -> u64 {
    (number(value) * 1_000.0).round() as u64
}
