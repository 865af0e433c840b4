//! The resources that the clients of a resource group have consumed.

use proto::resource_manager::Consumption;

/// The kind of work for which a client spends resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Transactions,
    Analytics,
    Background,
}

/// The consumption of a group by kind of work. It never falls.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Consumed([Consumption; 3]);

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
    pub fn of(&self, work: Work) -> &Consumption {
        &self.0[work as usize]
    }

    pub fn total(&self) -> Consumption {
        let mut total = Consumption::default();
        self.0.iter().for_each(|one| add(&mut total, one));
        total
    }

    pub fn add(&mut self, work: Work, spent: &Consumption) {
        add(&mut self.0[work as usize], spent);
    }
}

fn add(total: &mut Consumption, spent: &Consumption) {
    let numbers = [
        (&mut total.r_r_u, spent.r_r_u),
        (&mut total.w_r_u, spent.w_r_u),
        (&mut total.read_bytes, spent.read_bytes),
        (&mut total.write_bytes, spent.write_bytes),
        (&mut total.total_cpu_time_ms, spent.total_cpu_time_ms),
        (&mut total.sql_layer_cpu_time_ms, spent.sql_layer_cpu_time_ms),
        (&mut total.kv_read_rpc_count, spent.kv_read_rpc_count),
        (&mut total.kv_write_rpc_count, spent.kv_write_rpc_count),
        (&mut total.tikv_r_u_v2, spent.tikv_r_u_v2),
        (&mut total.tidb_r_u_v2, spent.tidb_r_u_v2),
        (&mut total.tiflash_r_u_v2, spent.tiflash_r_u_v2),
    ];
    for (total, spent) in numbers {
        // One wrong report must not spoil the sum for ever.
        if spent.is_finite() && spent > 0.0 {
            *total = (*total + spent).min(f64::MAX);
        }
    }
    for (total, spent) in [
        (&mut total.read_cross_az_traffic_bytes, spent.read_cross_az_traffic_bytes),
        (&mut total.write_cross_az_traffic_bytes, spent.write_cross_az_traffic_bytes),
    ] {
        *total = total.saturating_add(spent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
