//! The resources that the clients of a resource group have consumed.

use proto::resource_manager::Consumption;
use serde_json::{Map, Value, json};

/// The field with the consumption in tikv/pd's record of a group's state.
const CONSUMPTION_FIELD: &str = "ru_consumption";

/// The kind of work for which a client spends resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Transactions,
    Analytics,
    Background,
}

/// The consumption of a group. It never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Consumed {
    /// The total that earlier leaders have saved.
    earlier: Consumption,
    /// The consumption in this leader term, by kind of work.
    by_work: [Consumption; 3],
}

impl Work {
    pub const ALL: [Work; 3] = [Work::Transactions, Work::Analytics, Work::Background];

    /// The name in metrics, as in tikv/pd.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Transactions => "tp",
            Self::Analytics => "ap",
            Self::Background => "background",
        }
    }
}

impl Consumed {
    /// Continues from the record of a group's state. Fields that are missing or unreadable count as 0.
    pub(super) fn from_record(record: &[u8]) -> Self {
        let record: Value = serde_json::from_slice(record).unwrap_or_default();
        let (saved, mut earlier) = (&record[CONSUMPTION_FIELD], Consumption::default());
        let (amounts, counts) = fields(&mut earlier);
        for (name, amount) in amounts {
            *amount = saved[name].as_f64().unwrap_or(0.0);
        }
        for (name, count) in counts {
            *count = saved[name].as_u64().unwrap_or(0);
        }
        Self { earlier, ..Self::default() }
    }

    /// The consumption for one kind of work in this leader term.
    pub fn of(&self, work: Work) -> &Consumption {
        &self.by_work[work as usize]
    }

    /// The consumption in this leader term. Metrics use it, because their counters start at 0 on each member.
    pub fn in_this_term(&self) -> Consumption {
        let mut total = Consumption::default();
        self.by_work.iter().for_each(|one| add(&mut total, *one));
        total
    }

    /// The consumption since the group was created.
    pub fn total(&self) -> Consumption {
        let mut total = self.in_this_term();
        add(&mut total, self.earlier);
        total
    }

    pub fn add(&mut self, work: Work, spent: &Consumption) {
        add(&mut self.by_work[work as usize], *spent);
    }
}

/// The record of a group's state, in the format of tikv/pd, which also leaves out zeros. It has no tokens,
/// because a new leader starts with full buckets.
pub(super) fn record(mut total: Consumption) -> String {
    let (amounts, counts) = fields(&mut total);
    let amounts = amounts.map(|(name, amount)| (name.to_owned(), json!(*amount)));
    let counts = counts.map(|(name, count)| (name.to_owned(), json!(*count)));
    let spent = amounts.into_iter().chain(counts).filter(|(_, number)| number.as_f64() != Some(0.0));
    json!({ CONSUMPTION_FIELD: spent.collect::<Map<_, _>>() }).to_string()
}

type Fields<'a, T, const N: usize> = [(&'static str, &'a mut T); N];

fn fields(of: &mut Consumption) -> (Fields<'_, f64, 11>, Fields<'_, u64, 2>) {
    let amounts = [
        ("r_r_u", &mut of.r_r_u),
        ("w_r_u", &mut of.w_r_u),
        ("read_bytes", &mut of.read_bytes),
        ("write_bytes", &mut of.write_bytes),
        ("total_cpu_time_ms", &mut of.total_cpu_time_ms),
        ("sql_layer_cpu_time_ms", &mut of.sql_layer_cpu_time_ms),
        ("kv_read_rpc_count", &mut of.kv_read_rpc_count),
        ("kv_write_rpc_count", &mut of.kv_write_rpc_count),
        ("tikv_r_u_v2", &mut of.tikv_r_u_v2),
        ("tidb_r_u_v2", &mut of.tidb_r_u_v2),
        ("tiflash_r_u_v2", &mut of.tiflash_r_u_v2),
    ];
    let counts = [
        ("read_cross_az_traffic_bytes", &mut of.read_cross_az_traffic_bytes),
        ("write_cross_az_traffic_bytes", &mut of.write_cross_az_traffic_bytes),
    ];
    (amounts, counts)
}

fn add(total: &mut Consumption, mut spent: Consumption) {
    let ((amounts, counts), (spent_amounts, spent_counts)) = (fields(total), fields(&mut spent));
    for ((_, total), (_, spent)) in amounts.into_iter().zip(spent_amounts) {
        // One wrong report must not spoil the sum for ever.
        if spent.is_finite() && *spent > 0.0 {
            *total = (*total + *spent).min(f64::MAX);
        }
    }
    for ((_, total), (_, spent)) in counts.into_iter().zip(spent_counts) {
        *total = total.saturating_add(*spent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_continues_from_a_record_of_tikv_pd() {
        let record = br#"{"r_u":{"tokens":5,"initialized":true},"ru_consumption":{"r_r_u":1.5,"w_r_u":4}}"#;
        let mut consumed = Consumed::from_record(record);
        let spent = Consumption { r_r_u: 2.0, read_cross_az_traffic_bytes: 9, ..Default::default() };
        consumed.add(Work::Background, &spent);
        let total = Consumption { r_r_u: 3.5, w_r_u: 4.0, ..spent };
        assert_eq!((consumed.in_this_term(), consumed.total()), (spent, total));
        let saved = super::record(total);
        assert_eq!(Consumed::from_record(saved.as_bytes()).total(), total);
        assert!(!saved.contains("read_bytes"), "{saved}");
        assert_eq!(Consumed::from_record(b"[broken"), Consumed::default());
    }

    #[test]
    fn wrong_reports_do_not_spoil_the_sum() {
        let spent = |r_r_u| Consumption { r_r_u, ..Default::default() };
        let mut consumed = Consumed::default();
        for r_r_u in [1.5, f64::NAN, f64::INFINITY, -7.0] {
            consumed.add(Work::Analytics, &spent(r_r_u));
        }
        consumed.add(Work::Background, &spent(2.0));
        assert_eq!(consumed.of(Work::Analytics).r_r_u, 1.5);
        assert_eq!((consumed.of(Work::Transactions).r_r_u, consumed.total().r_r_u), (0.0, 3.5));
        for _ in 0..2 {
            consumed.add(Work::Transactions, &spent(1e308));
        }
        assert!(consumed.total().r_r_u.is_finite());
    }
}
