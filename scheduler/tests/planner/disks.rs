//! Disks of different sizes. No disk is filled beyond `low-space-ratio`, and a store with a disk that is too
//! full gives replicas away.

use crate::simulated::SimCluster;
use scheduler::{Config, Rate, StoreId, StoreLimit};

fn unlimited() -> Config {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { default_store_limit, ..Config::default() }
}

fn spread(stores: u64, regions: u64, size_mib: u64) -> Vec<(Vec<u64>, u64)> {
    let placement = |n: u64| (0..3).map(|nth| (n + nth) % stores + 1).collect();
    (0..regions).map(|n| (placement(n), size_mib)).collect()
}

fn set_capacity(cluster: &mut SimCluster, store: u64, mib: u64) {
    cluster.stores.get_mut(&StoreId(store)).unwrap().capacity_bytes = mib << 20;
}

fn used_percent(cluster: &SimCluster, store: u64) -> u64 {
    let capacity_mib = cluster.stores[&StoreId(store)].capacity_bytes >> 20;
    cluster.sizes_mib()[&StoreId(store)] * 100 / capacity_mib
}

fn comes_to_rest(cluster: &mut SimCluster) {
    cluster.run_until(900_000, "no operator runs", |c| {
        c.planner.operators().next().is_none() && c.leaders_best()
    });
    let before = cluster.operators_created();
    cluster.run(90_000);
    assert_eq!(cluster.operators_created(), before, "a quiet cluster stays quiet");
}

#[test]
fn a_disk_that_is_too_full_is_relieved_down_to_the_limit() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    cluster.add_regions(&spread(6, 300, 96));
    set_capacity(&mut cluster, 1, 150 * 96 * 100 / 94);
    cluster.run(120_000);
    comes_to_rest(&mut cluster);
    let used = used_percent(&cluster, 1);
    assert!((75..=80).contains(&used), "{used} % of disk 1 are used");
    assert!(cluster.moved_bytes <= 30 * (96 << 20), "{} bytes moved", cluster.moved_bytes);
}

#[test]
fn small_disks_that_join_are_not_overfilled() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    (1..=3).for_each(|store| set_capacity(&mut cluster, store, 400 << 10));
    cluster.add_regions(&spread(3, 300, 1024));
    cluster.run(15_000);
    for store in 4..=6 {
        cluster.add_store(store);
        set_capacity(&mut cluster, store, 100 << 10);
    }
    cluster.run(60_000);
    comes_to_rest(&mut cluster);
    for store in 4..=6 {
        let used = used_percent(&cluster, store);
        assert!((70..=80).contains(&used), "{used} % of disk {store} are used");
    }
}

/// Data on disk is compressed, so the size estimates of Regions are larger than the space that they take.
#[test]
fn disk_space_is_counted_after_compression() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.compression = 4;
    (1..=4).for_each(|store| {
        if store == 4 {
            cluster.add_store(store);
        }
        set_capacity(&mut cluster, store, 40 << 10);
    });
    // Each store has 100 GiB of data, which takes 25 GiB on disk.
    cluster.add_regions(&spread(3, 100, 1024));
    cluster.run(60_000);
    comes_to_rest(&mut cluster);
    assert!(cluster.sizes_even(), "{:?}", cluster.sizes_mib());
}

/// The disk is 75 % full, and a compaction takes 8 % more for a minute, once during a failover. Later,
/// other files do so for good.
#[test]
fn a_disk_gives_replicas_away_only_for_lasting_use() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    cluster.add_regions(&spread(6, 300, 512));
    set_capacity(&mut cluster, 1, 100 << 10);
    for nth in 0..3 {
        cluster.run(20_000);
        cluster.store(1).other_bytes = 8 << 30;
        if nth == 1 {
            cluster.fail_over_to_follower(8);
        }
        cluster.run(60_000);
        cluster.store(1).other_bytes = 0;
    }
    cluster.run(20_000);
    assert_eq!(cluster.copies, 0);
    cluster.store(1).other_bytes = 8 << 30;
    cluster.run_until(120_000, "the disk is relieved", |c| used_percent(c, 1) + 8 <= 80);
}
