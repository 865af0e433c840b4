//! Stores join and leave, and the number of replicas changes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::real::{STORE_AWAY, Scenario};

const ZONES: [&str; 3] =
    ["server.labels.zone = 'z1'", "server.labels.zone = 'z2'", "server.labels.zone = 'z3'"];
/// For this long, the balance leaves Regions alone that were scattered, unless a store joins.
const SCATTER_HOLD: Duration = Duration::from_secs(180);

#[tokio::test]
#[ignore = "needs real programs"]
async fn three_stores_join_three_and_every_region_stays_in_three_zones() -> Result<()> {
    let mut options = Scenario::options(1, 3)?;
    options.tikv_tomls = ZONES.to_vec();
    options.setup.pd_toml = "[replication]\nlocation-labels = ['zone']".into();
    if options.tikv_pd {
        // With its defaults, tikv/pd does not balance such small Regions on such small disks.
        options.setup.pd_toml +=
            "\n[schedule]\nregion-score-formula-version = 'v1'\ntolerant-size-ratio = 1.0";
    }
    let mut scenario = Scenario::start_with(options).await?;
    let scattered = Instant::now();
    scenario.sql().split_table("accounts", 16).await?;
    // TiDB writes the rule of this policy without location labels.
    scenario.sql().create_table("orders", 64).await?;
    let policy = "CREATE PLACEMENT POLICY three FOLLOWERS = 2; ALTER TABLE orders PLACEMENT POLICY = three";
    scenario.sql().run(if scenario.is_ours() { policy } else { "SELECT 1" }).await?;
    scenario.sql().split_table("orders", 32).await?;
    scenario.settled(3).await?;
    let mut stores = scenario.store_ids().await?;
    stores.extend(scenario.add_tikv(&ZONES).await?);
    let zone = |store| stores.iter().position(|id| *id == store).map(|index| index % 3);

    let (mut peers, mut moving) = (scenario.pd.peer_ids().await?, None);
    let replicas = peers.len();
    scenario
        .until("a third of the Regions on each new store", async || {
            let regions = scenario.pd.regions().await?;
            peers.extend(regions.iter().flat_map(|region| &region.peers).map(|peer| peer.id));
            for region in &regions {
                let zones: BTreeSet<_> = region.peers.iter().map(|peer| zone(peer.store_id)).collect();
                assert_eq!(zones.len(), 3, "{region:?} has left a zone");
            }
            // The few Regions that were not scattered do not account for this many copies.
            if peers.len() > replicas + 12 {
                moving.get_or_insert(scattered.elapsed());
            }
            let counts =
                stores[3..].iter().map(|store| regions.iter().filter(|region| region.is_on(*store)).count());
            let counts: Vec<usize> = counts.collect();
            ensure!(counts.iter().all(|count| count * 3 >= regions.len()), "they have {counts:?}");
            Ok(())
        })
        .await?;
    scenario.settled(3).await?;
    eprintln!("{} copies for {replicas} replicas", peers.len() - replicas);
    ensure!(!scenario.is_ours() || moving < Some(SCATTER_HOLD), "the scattered Regions were held back");
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_drained_store_becomes_a_tombstone() -> Result<()> {
    let mut scenario = Scenario::start(1, 4).await?;
    scenario.sql().split_table("accounts", 16).await?;
    scenario.settled(3).await?;
    let store = scenario.store_id(0).await?;

    // The store misses the removal of a replica, and keeps counting it for a while.
    let regions = scenario.pd.regions().await?;
    let missed = regions.iter().find(|region| region.is_on(store) && region.leader.store_id != store);
    let missed = missed.context("the store follows in no Region")?;
    let spare = scenario.store_ids().await?.into_iter().find(|store| !missed.is_on(*store));
    scenario.expect(STORE_AWAY);
    scenario.tikv[0].process.kill()?;
    scenario.transfer_peer(missed.id, store, spare.context("no spare store")?).await?;
    scenario.start_tikv(0).await?;
    scenario.healthy().await?;

    if scenario.is_ours() {
        eprintln!("{}", scenario.pd.run(&format!("plan drain {store}")).await?);
    }
    scenario.pd.run(&format!("store delete {store}")).await?;
    scenario
        .until("the tombstone", async || {
            let state = scenario.pd.store_state(store).await?;
            ensure!(state == "Tombstone", "the store is {state}");
            Ok(())
        })
        .await?;
    scenario.tikv[0].process.kill()?;
    scenario.settled(3).await?;
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_store_that_dies_during_a_drain_is_repaired_first() -> Result<()> {
    let mut scenario = Scenario::start(1, 5).await?;
    scenario.sql().split_table("accounts", 48).await?;
    scenario.settled(3).await?;
    let (drained, dead) = (scenario.store_id(0).await?, scenario.store_id(1).await?);
    scenario.expect(STORE_AWAY);
    scenario.expect(&["STORE_DOWN", "DRAIN_BLOCKED", "REPAIR_BLOCKED", "SCHEDULING_HALTED"]);

    // These Regions are so small that the drain would end before the other store counts as down.
    for command in ["config set replica-schedule-limit 0", "config set max-store-down-time 30s"] {
        scenario.pd.run(command).await?;
    }
    scenario.pd.run(&format!("store delete {drained}")).await?;
    scenario.tikv[1].process.kill()?;
    scenario.reports("STORE_DOWN").await?;
    let held_by = async |store| {
        anyhow::Ok(scenario.pd.regions().await?.iter().filter(|region| region.is_on(store)).count())
    };
    let (before, lost) = (held_by(drained).await?, held_by(dead).await?);
    scenario.pd.run("config set replica-schedule-limit 1").await?;

    let empty = async |store| {
        let what = format!("store {store} to be empty");
        scenario
            .until(&what, async || (held_by(store).await? == 0).then_some(()).context("it has replicas"))
            .await
    };
    empty(dead).await?;
    let left = held_by(drained).await?;
    eprintln!("when {lost} lost replicas were replaced, {left} of {before} were left to drain");
    ensure!(left * 2 > before, "the drain has gone first");
    empty(drained).await?;
    scenario.pd.run(&format!("store delete {dead}")).await?;
    scenario.healthy().await?;
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn the_replicas_go_from_three_to_five_and_back() -> Result<()> {
    let scenario = Scenario::start(1, 5).await?;
    scenario.expect(&["REGION_SHORT"]);
    for replicas in [5, 3] {
        scenario.pd.run(&format!("config set max-replicas {replicas}")).await?;
        scenario.settled(replicas).await?;
        scenario.healthy().await?;
    }
    scenario.finish().await
}
