//! One immutable state of all data that the page shows. All requests read the newest snapshot, and none waits
//! for another.

use std::sync::Arc;

use api::{Figure, Health, MemberList, OperatorRate, OperatorRow, Stats, StoreRow};
use serde::Serialize;

use crate::series::{STEP_MS, Series};
use crate::source::SourceView;
use crate::table::Table;

/// The state after one read of the server's data.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Number of the read in this process, from 1. 0 before the first read.
    pub revision: u64,
    /// Time of the read, in ms since 1970.
    pub as_of_ms: u64,
    pub member: String,
    /// `None` while the cluster ID is unknown.
    pub cluster_id: Option<String>,
    /// The leader's health status, or this member's own if the leader's is not available.
    pub health: Option<Health>,
    pub members: Option<MemberList>,
    /// Stores and operators as the last leader reported them.
    pub cluster: Option<Cluster>,
    /// The figures with their time series.
    pub stats: Option<Stats>,
    /// The last revision in which the time series got new values, or the first figures arrived. A stream
    /// sends the time series only if its last event is older than this.
    pub series_revision: u64,
    pub(crate) store_table: Arc<Table>,
    pub(crate) operator_table: Arc<Table>,
}

/// Stores and operators as a leader reported them.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Time of the leader's data, in ms since 1970.
    pub as_of_ms: u64,
    /// The leader's name.
    pub from: String,
    /// Sorted by ID.
    pub stores: Arc<Vec<StoreRow>>,
    /// Running ones first, then finished ones with the newest first.
    pub operators: Arc<Vec<OperatorRow>>,
    /// Operators of the last hour, counted by kind.
    pub operator_rates: Vec<OperatorRate>,
}

/// The topics of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Health,
    Stats,
    Stores,
    Operators,
    Members,
}

impl Topic {
    /// All topics, in the order in which they are sent.
    pub const ALL: [Topic; 5] =
        [Topic::Health, Topic::Stats, Topic::Stores, Topic::Operators, Topic::Members];

    pub const fn name(self) -> &'static str {
        match self {
            Topic::Health => "health",
            Topic::Stats => "stats",
            Topic::Stores => "stores",
            Topic::Operators => "operators",
            Topic::Members => "members",
        }
    }
}

impl Snapshot {
    pub fn empty() -> Self {
        Self {
            revision: 0,
            as_of_ms: 0,
            member: String::new(),
            cluster_id: None,
            health: None,
            members: None,
            cluster: None,
            stats: None,
            series_revision: 0,
            store_table: Arc::default(),
            operator_table: Arc::default(),
        }
    }

    /// The snapshot after one more read. If the read lacks some data, the previous data stays, with its old
    /// time. `sampled` says whether the time series got new values.
    pub fn after(&self, read: SourceView, series: &Series, sampled: bool) -> Self {
        let revision = self.revision + 1;
        let is_first = self.stats.is_none() && read.view.is_some();
        let mut next = Self {
            revision,
            as_of_ms: read.as_of_ms,
            member: read.member,
            cluster_id: read.cluster_id.or_else(|| self.cluster_id.clone()),
            health: Some(read.own_health),
            members: Some(read.members),
            series_revision: if sampled || is_first { revision } else { self.series_revision },
            ..self.clone()
        };
        let Some(view) = read.view else {
            if sampled && let Some(stats) = &mut next.stats {
                stats.figures.iter_mut().for_each(|figure| with_series(figure, series));
            }
            return next;
        };
        next.health = Some(view.health);
        let mut figures = view.figures;
        figures.iter_mut().for_each(|figure| with_series(figure, series));
        next.stats = Some(Stats { as_of_ms: view.as_of_ms, from: view.from.clone(), figures });
        if let (Some(stores), Some(operators)) = (view.stores, view.operators) {
            Arc::make_mut(&mut next.store_table).update(revision, stores.iter().map(|row| (row.id, row)));
            let rows = operators.iter().map(|row| (row.id, row));
            Arc::make_mut(&mut next.operator_table).update(revision, rows);
            next.cluster = Some(Cluster {
                as_of_ms: view.as_of_ms,
                from: view.from,
                stores: Arc::new(stores),
                operators: Arc::new(operators),
                operator_rates: view.operator_rates,
            });
        }
        next
    }

    /// Whether a stream that has sent everything up to `revision` can continue from there.
    pub fn reaches_back_to(&self, revision: u64) -> bool {
        revision <= self.revision
            && self.store_table.reaches_back_to(revision)
            && self.operator_table.reaches_back_to(revision)
    }

    /// Writes the data of a topic as one line of JSON: the changes after `since`, or everything. Returns
    /// false if nothing is known.
    pub fn write(&self, topic: Topic, since: Option<u64>, out: &mut String) -> bool {
        match topic {
            Topic::Health => write_object(self.health.as_ref(), out),
            Topic::Members => write_object(self.members.as_ref(), out),
            Topic::Stats if since.is_none_or(|since| since < self.series_revision) => {
                write_object(self.stats.as_ref(), out)
            }
            Topic::Stats => write_object(self.stats.as_ref().map(without_series).as_ref(), out),
            Topic::Stores => self.write_rows(&self.store_table, since, |_| None, out),
            Topic::Operators => {
                let rates = |cluster: &Cluster| serde_json::to_string(&cluster.operator_rates).ok();
                self.write_rows(&self.operator_table, since, rates, out)
            }
        }
    }

    /// Writes the rows that changed after `since`, and what `rates` returns. Writes all rows if the client
    /// has none yet.
    fn write_rows(
        &self,
        table: &Table,
        since: Option<u64>,
        rates: impl FnOnce(&Cluster) -> Option<String>,
        out: &mut String,
    ) -> bool {
        let Some(cluster) = &self.cluster else { return false };
        let since = since.filter(|since| table.was_known_at(*since));
        out.push_str("{\"as_of_ms\":");
        out.push_str(&cluster.as_of_ms.to_string());
        out.push_str(",\"full\":");
        out.push_str(if since.is_none() { "true," } else { "false," });
        table.write_since(since, out);
        if let Some(rates) = rates(cluster) {
            out.push_str(",\"rates\":");
            out.push_str(&rates);
        }
        out.push('}');
        true
    }
}

fn write_object<T: Serialize>(value: Option<&T>, out: &mut String) -> bool {
    let Some(text) = value.and_then(|value| serde_json::to_string(value).ok()) else { return false };
    out.push_str(&text);
    true
}

fn with_series(figure: &mut Figure, series: &Series) {
    figure.series = Some(series.of(&figure.name));
    figure.step_ms = STEP_MS;
}

fn without_series(stats: &Stats) -> Stats {
    let figures = stats.figures.iter().map(|figure| Figure {
        name: figure.name.clone(),
        label: figure.label.clone(),
        unit: figure.unit.clone(),
        value: figure.value,
        note: figure.note.clone(),
        series: None,
        step_ms: figure.step_ms,
    });
    Stats { as_of_ms: stats.as_of_ms, from: stats.from.clone(), figures: figures.collect() }
}
