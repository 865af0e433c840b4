//! The account of the balance agrees with what the stores have done.

use crate::simulated::{SimCluster, SimLoad};
use scheduler::{BalanceCause, BalanceCost, BalancePeriod, Config, LoadKind, RegionId, StoreId};

fn hour(cluster: &SimCluster) -> BalancePeriod {
    let [hour, _] = cluster.planner.balance_account(cluster.now);
    hour
}

fn cost(cluster: &SimCluster, cause: BalanceCause) -> BalanceCost {
    hour(cluster).costs[cause as usize].1
}

#[test]
fn the_copies_for_a_new_store_count_until_the_leader_changes() {
    let mut cluster = SimCluster::new(Config::default(), 3, 4);
    cluster.add_regions(&vec![(vec![1, 2, 3], 20); 40]);
    cluster.run(300_000);
    let account = hour(&cluster);
    assert_eq!((account.counted_ms, account.load), (300_000, None));
    let sizes = cost(&cluster, BalanceCause::Sizes);
    assert!(sizes.replicas >= 25, "{account:?}");
    assert_eq!((sizes.bytes, sizes.replicas * (20 << 20)), (cluster.moved_bytes, cluster.moved_bytes));
    assert_eq!(account.costs.iter().map(|(_, cost)| cost.transfers).sum::<u64>(), cluster.transfers);
    assert_eq!(cost(&cluster, BalanceCause::Tables), BalanceCost::default());
    let (_, percent) = cluster.planner.furthest_from_target_size(cluster.now).unwrap();
    assert!((90..=110).contains(&percent), "{percent}");

    cluster.fail_over(5);
    assert_eq!((hour(&cluster).counted_ms, cost(&cluster, BalanceCause::Sizes)), (0, BalanceCost::default()));
}

#[test]
fn changes_for_load_get_credit_only_while_the_load_lasts() {
    let mut cluster = SimCluster::new(Config::default(), 3, 3);
    let placement = |n: u64| (vec![n % 3 + 1, (n + 1) % 3 + 1, (n + 2) % 3 + 1], 20);
    cluster.add_regions(&(0..90).map(placement).collect::<Vec<_>>());
    for id in 1..=90 {
        let mib = if cluster.region(id).leader.store == StoreId(1) { 16 } else { 4 };
        cluster.loads.insert(RegionId(id), SimLoad::reads(mib << 20));
    }
    let highest = |cluster: &SimCluster| {
        let loads = cluster.store_loads(LoadKind::Read);
        loads.iter().max().unwrap() * 300 / loads.iter().sum::<u64>()
    };
    let before = highest(&cluster);
    cluster.run(600_000);
    let effect = hour(&cluster).load.unwrap();
    assert!(cost(&cluster, BalanceCause::Load).transfers > 0);
    assert!(effect.percent.abs_diff(highest(&cluster)) <= 5 && effect.percent <= 115, "{effect:?}");
    assert!(effect.percent_without.abs_diff(before) <= 20, "{effect:?}, {before} at first");

    cluster.loads.values_mut().for_each(|load| *load = SimLoad::reads(4 << 20));
    cluster.run(300_000);
    let effect = hour(&cluster).load.unwrap();
    assert!(effect.percent_without < before - 40, "{effect:?}, {before} at first");
}
