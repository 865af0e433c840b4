//! Checks after a power cut that every process starts and keeps running, and that no acknowledged data is
//! lost.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use testkit::cluster::{HeldRegion, Process, TIMEOUT, eventually, http};
use tokio::time::{sleep, timeout};

use super::clients::{connect, held_regions, read_meta};
use super::ledger::{Expected, KeyWrites, WriteSpace};
use super::machine::{Machine, ProcessRole};
use crate::writes::{again, stock_raw_client};

/// Timeout of all checks after one cut, which usually take some seconds. A Region that cannot start never
/// responds.
const CHECK_MAX: Duration = Duration::from_secs(90);
/// Interval at which the processes are checked for an unexpected end.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// Raw keys per request.
const KEYS_AT_ONCE: usize = 16;

/// Starts the processes on the data that the cut left, checks all data, and stops the processes.
pub async fn check(machines: &[Machine], expected: &Expected) -> Result<()> {
    let processes: Vec<Process> = machines.iter().map(Machine::start).collect::<Result<_>>()?;
    let checked = tokio::select! {
        ended = first_end(&processes, expected) => bail!("{ended}"),
        checked = timeout(CHECK_MAX, check_data(machines, expected)) => {
            checked.with_context(|| {
                let logs: Vec<String> = processes.iter().map(Process::log_tail).collect();
                format!("no response within {} s; the logs end with\n{}", CHECK_MAX.as_secs(), logs.join("\n"))
            })?
        },
    };
    checked?;
    for process in &processes {
        if let Some(end) = unexpected_end(process, expected) {
            bail!("{end}");
        }
        process.ensure_no_panic()?;
    }
    // Dropping a process kills it.
    Ok(())
}

/// Waits until a process ends unexpectedly.
async fn first_end(processes: &[Process], expected: &Expected) -> String {
    loop {
        if let Some(end) = processes.iter().find_map(|process| unexpected_end(process, expected)) {
            return end;
        }
        sleep(WATCH_INTERVAL).await;
    }
}

fn unexpected_end(process: &Process, expected: &Expected) -> Option<String> {
    if expected.removed.contains(process.name()) { None } else { process.premature_end() }
}

async fn check_data(machines: &[Machine], expected: &Expected) -> Result<()> {
    let (mut members, mut stores) = (Vec::new(), Vec::new());
    for machine in machines {
        match &machine.role {
            ProcessRole::Member(url) if !expected.removed.contains(&machine.name) => {
                members.push(url.clone());
            }
            ProcessRole::Member(_) => {}
            ProcessRole::Store(url) => stores.push(url.clone()),
        }
    }
    check_pd(&members, expected).await.context("PD")?;
    if !stores.is_empty() {
        check_stores(&members, &stores, expected).await.context("stores")?;
    }
    if expected.is_format_1 {
        crate::format_1::check(&members).await.context("data of format 1")?;
    }
    Ok(())
}

async fn check_pd(members: &[String], expected: &Expected) -> Result<()> {
    let client = connect(members).await?;
    let timestamp = client.get_timestamp().await?.version();
    ensure!(timestamp > expected.timestamp, "timestamp {timestamp} after {}", expected.timestamp);
    let id = client.alloc_id().await?;
    ensure!(id > expected.id, "id {id} after {}", expected.id);
    let cluster = client.cluster_id();
    ensure!(
        expected.cluster.is_none_or(|known| known == cluster),
        "cluster {cluster}, was {:?}",
        expected.cluster
    );
    ensure!(!expected.is_bootstrapped || client.is_bootstrapped().await?, "the cluster is not bootstrapped");
    if !expected.groups.is_empty() {
        eventually("the members of the group", TIMEOUT, async || {
            let leader = client.leader().context("no leader")?;
            let found = crate::membership::roles_at(&leader.address).await?;
            ensure!(expected.groups.contains(&found), "{found:?}, was {:?}", expected.groups.first());
            Ok(())
        })
        .await?;
    }
    let found = eventually("the keys of MetaStorage", TIMEOUT, async || {
        read_meta(&client.leader().context("no leader")?.address).await
    });
    let found: BTreeMap<_, _> = found.await?.into_iter().collect();
    for (key, writes) in expected.keys(WriteSpace::Meta) {
        writes.check(key, found.get(key).map(AsRef::as_ref))?;
    }
    Ok(())
}

async fn check_stores(members: &[String], stores: &[String], expected: &Expected) -> Result<()> {
    let client = stock_raw_client(members).await?;
    // A successful write shows that the Regions serve, even if the cluster had no data yet.
    again(|| client.put("after the cut".to_string(), "served".to_string())).await?;
    let keys: Vec<&str> = expected.keys(WriteSpace::Raw).map(|(key, _)| key).collect();
    let mut found = BTreeMap::new();
    for some in keys.chunks(KEYS_AT_ONCE) {
        let some: Vec<String> = some.iter().map(|key| (*key).to_string()).collect();
        let pairs = again(|| client.batch_get(some.clone())).await?;
        found.extend(pairs.into_iter().map(|pair| (Vec::from(pair.0), pair.1)));
    }
    for (key, writes) in expected.keys(WriteSpace::Raw) {
        writes.check(key, found.get(key.as_bytes()).map(Vec::as_slice))?;
    }
    eventually("Regions that cover all keys", TIMEOUT, async || {
        let mut newest: BTreeMap<u64, HeldRegion> = BTreeMap::new();
        for store in stores {
            for region in held_regions(store).await? {
                let known = newest.entry(region.id).or_insert_with(|| region.clone());
                if (region.version, region.conf_ver) > (known.version, known.conf_ver) {
                    *known = region;
                }
            }
        }
        check_regions(&newest, expected)
    })
    .await?;
    // A single store has already responded for all keys.
    for store in stores.iter().filter(|_| stores.len() > 1) {
        for (key, writes) in expected.keys(WriteSpace::Raw) {
            eventually("a replica", TIMEOUT, async || check_replica(store, key, writes).await).await?;
        }
    }
    Ok(())
}

/// Checks that the Regions cover the key space without gaps, and that none has an older epoch than before the
/// cut.
fn check_regions(regions: &BTreeMap<u64, HeldRegion>, expected: &Expected) -> Result<()> {
    for (id, (version, conf_ver)) in &expected.regions {
        let found = regions.get(id).with_context(|| format!("Region {id} is gone"))?;
        let is_new = found.version >= *version && found.conf_ver >= *conf_ver;
        ensure!(is_new, "Region {id} was at {version}, {conf_ver}, and is {found:?}");
    }
    let mut sorted: Vec<&HeldRegion> = regions.values().collect();
    sorted.sort_by(|a, b| a.start_key.cmp(&b.start_key));
    let mut end = Some("");
    for region in sorted {
        ensure!(end == Some(&region.start_key), "a gap or an overlap before Region {}", region.id);
        end = Some(region.end_key.as_str()).filter(|end| !end.is_empty());
    }
    ensure!(end.is_none(), "the last Region ends at {end:?}");
    Ok(())
}

/// Checks that a store with a replica of a key has its value. The store may become leader later and would
/// respond with this value.
async fn check_replica(store: &str, key: &str, writes: &KeyWrites) -> Result<()> {
    let page = http::get_json(&format!("{store}/kv?key={}", hex::encode_upper(key))).await?;
    if page["region"].is_null() {
        return Ok(());
    }
    let value = page["value"].as_str().map(super::hex::decode);
    writes.check(key, value.as_deref()).with_context(|| store.to_string())
}
