//! Fills the cluster one dimension after another, and takes the growth of the settled members as the cost of
//! each. Regions report only until PD knows them all, which leaves the machine to the later steps.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use testkit::cluster::{eventually, http};
use tokio::time::sleep;

use super::layout::Layout;
use super::load::{Caller, Load};
use super::members::{self, GB, Roles};
use super::stores::Stores;
use super::tables::Rule;
use super::{Run, tenants};
use crate::bench::api_client::ApiClient;
use crate::bench::known_regions;

const FILL: Caller = Caller::new("requests that fill the cluster", 120);
/// New Regions per second that three members and the load generator handle on two cores.
const NEW_REGIONS_PER_S: f64 = 20_000.0;
/// Above this rate, the heartbeats of a store would no longer travel alone.
const NEW_REGIONS_PER_STORE_AND_S: f64 = 500.0;
const REPORTED_WITHIN: Duration = Duration::from_secs(900);
const COUNT_INTERVAL: Duration = Duration::from_millis(500);
/// Keyspaces that are created concurrently.
const CREATORS: usize = 128;
const GROUPS_PER_REQUEST: u32 = 1_000;
const GROUP_REQUESTS: usize = 4;
const TABLES_PER_REQUEST: u64 = 10_000;
/// The long steps print their progress this often.
const KEYSPACES_PER_LINE: u32 = 20_000;
const TABLES_PER_LINE: u64 = 20 * TABLES_PER_REQUEST;

#[derive(Clone, Copy)]
enum Step {
    Regions,
    Keyspaces,
    Groups,
    Rules(Rule),
}

/// Each step with its figures for the leader and for a follower. The Regions come first, because PD would
/// otherwise ask for splits, and the rules last, because their garbage would hide the smaller costs.
const STEPS: [(Step, &str, [&str; 2]); 5] = [
    (Step::Regions, "Regions", ["large_region_bytes", "large_region_follower_bytes"]),
    (Step::Keyspaces, "keyspaces", ["large_keyspace_bytes", "large_keyspace_follower_bytes"]),
    (Step::Groups, "resource groups", ["large_group_bytes", "large_group_follower_bytes"]),
    (Step::Rules(Rule::Bundle), "bundles", ["large_bundle_bytes", "large_bundle_follower_bytes"]),
    (Step::Rules(Rule::Label), "label rules", ["large_label_bytes", "large_label_follower_bytes"]),
];

pub async fn all(run: &mut Run<'_>, stores: &Stores) -> Result<()> {
    let layout = run.layout;
    let mut before = settled(run).await?;
    run.progress.cost("large_empty_gb", before.leader / GB, "GB of a leader that knows only the stores");
    for (step, what, [of_leader, of_follower]) in STEPS {
        let count = match step {
            Step::Regions => layout.size.regions,
            Step::Keyspaces | Step::Groups => layout.keyspaces.into(),
            Step::Rules(_) => layout.with_rules,
        };
        if count == 0 {
            continue;
        }
        let began = Instant::now();
        match step {
            Step::Regions => regions(run, stores).await?,
            Step::Keyspaces => keyspaces(run).await?,
            Step::Groups => groups(&run.load, layout.keyspaces).await?,
            Step::Rules(rule) => rules(run, rule).await?,
        }
        run.progress.say(format_args!("{count} {what} were added in {:.1?}", began.elapsed()));
        let after = settled(run).await?;
        run.progress.cost(
            of_leader,
            (after.leader - before.leader) / count as f64,
            "bytes each, on the leader",
        );
        let bytes = (after.follower - before.follower) / count as f64;
        run.progress.cost(of_follower, bytes, "bytes each, on a follower");
        before = after;
    }
    Ok(())
}

async fn settled(run: &mut Run<'_>) -> Result<Roles> {
    let leader = run.cluster.wait_for_pd_leader().await?;
    let (bytes, is_settled) = members::settled_bytes(&run.cluster, leader).await?;
    let Roles { leader, follower } = Roles::mean(&bytes, leader);
    let note = if is_settled { "" } else { ", but they have not settled" };
    run.progress.say(format_args!(
        "the leader has {:.0} MB, and a follower {:.0} MB{note}",
        leader / 1e6,
        follower / 1e6
    ));
    Ok(Roles { leader, follower })
}

async fn regions(run: &mut Run<'_>, stores: &Stores) -> Result<()> {
    let layout @ Layout { size, .. } = run.layout;
    let per_s = NEW_REGIONS_PER_S.min(NEW_REGIONS_PER_STORE_AND_S * size.stores as f64);
    stores.report(per_s.max(layout.heartbeats_per_s() / 3.0));
    let url = format!("{}/pd/api/v1/stats/region?count=true", run.cluster.endpoints()[0]);
    eventually("the stores to report all Regions", REPORTED_WITHIN, async || {
        sleep(COUNT_INTERVAL).await;
        let stats = http::get_json(&url).await?;
        ensure!(stats["count"] == size.regions, "PD knows {}", stats["count"]);
        Ok(())
    })
    .await?;
    stores.report(0.0);
    let leader = run.cluster.wait_for_pd_leader().await?;
    known_regions::all_followed(&run.cluster, leader, run.load.cluster_id(), &layout.region(size.regions / 2))
        .await
}

async fn keyspaces(run: &Run<'_>) -> Result<()> {
    let (client, count) = (ApiClient::new(""), run.layout.keyspaces);
    let create = async |id: u32| {
        if id < count && id.is_multiple_of(KEYSPACES_PER_LINE) {
            run.progress.say(format_args!("{id} of {count} keyspaces"));
        }
        run.load
            .repeat(FILL, async |leader| tenants::create_keyspace(&client.at(&leader.address), id).await)
            .await
    };
    stream::iter(1..=count).map(Ok).try_for_each_concurrent(CREATORS, &create).await
}

/// A keyspace gets its group with its first request for tokens.
async fn groups(load: &Load, count: u32) -> Result<()> {
    let request = async |first: u32| {
        let last = count.min(first + GROUPS_PER_REQUEST - 1);
        load.repeat(FILL, async |leader| tenants::request_tokens(leader, first..=last).await).await
    };
    let firsts = stream::iter((1..=count).step_by(GROUPS_PER_REQUEST as usize));
    firsts.map(Ok).try_for_each_concurrent(GROUP_REQUESTS, &request).await
}

async fn rules(run: &Run<'_>, rule: Rule) -> Result<()> {
    let tables = run.layout.with_rules;
    for first in (0..tables).step_by(TABLES_PER_REQUEST as usize) {
        let end = tables.min(first + TABLES_PER_REQUEST);
        run.load
            .repeat(FILL, async |leader| rule.set_all(&ApiClient::new(&leader.address), first..end).await)
            .await?;
        if end < tables && end.is_multiple_of(TABLES_PER_LINE) {
            run.progress.say(format_args!("{end} of {tables} tables"));
        }
    }
    Ok(())
}
