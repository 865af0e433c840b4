//! Takes a tikv/pd in microservice mode over, by the steps that `pd-ctl adopt --check` names.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use pd_client::old_group::OldGroup;
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::json;
use testkit::cluster::{binaries, http, ports};
use testkit::real::{DEADLINE, Program, Scenario};

use crate::round_trip::{allow, replace};

const API_SERVICE: [&str; 2] = ["services", "api"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_cluster_leaves_microservice_mode_and_continues_above_the_timestamps_of_its_services() -> Result<()>
{
    let mut options = Scenario::options(3, 1)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    restart_members(&mut scenario, |arguments| drop(arguments.splice(..0, API_SERVICE.map(str::to_owned))))
        .await?;
    let tso = start_service(&mut scenario, "tso")?;
    start_service(&mut scenario, "scheduling")?;
    scenario.progress().await?;

    // The service continues from this bound, as if the group had run on a machine whose clock is ahead.
    let url = scenario.member_url(0);
    let cluster_id = OldGroup::connect(&url).await?.cluster_id();
    let key = format!("/ms/{cluster_id}/tso/00001/gta/timestamp");
    let ahead = SystemTime::now().duration_since(UNIX_EPOCH)? + Duration::from_secs(3_600);
    let ahead_ns = u64::try_from(ahead.as_nanos())?;
    let value = ahead_ns.to_be_bytes().to_vec().into();
    let put = PutRequest { key: key.clone().into(), value, ..PutRequest::default() };
    KvClient::connect(url.clone()).await?.put(put).await?;
    let groups = format!("{url}/pd/api/v2/tso/keyspace-groups");
    let group = json!({"keyspace-groups": [{"id": 1, "members": [{"address": tso}]}]});
    http::expect("POST", &groups, &group.to_string(), 200, "").await?;
    let bound_ns = scenario
        .until("a bound that the tso service has saved", async || {
            let records = OldGroup::connect(&url).await?.records().await?;
            let record = records.iter().find(|record| record.key == key).context("no bound")?;
            let bound_ns = u64::from_be_bytes(record.value.as_ref().try_into()?);
            ensure!(bound_ns > ahead_ns, "it has not changed");
            Ok(bound_ns)
        })
        .await?;
    check_says(&scenario, &["keyspace group 1 cannot be merged safely"]).await?;

    let merge = json!({"merge-list": [1]});
    http::expect("POST", &format!("{groups}/0/merge"), &merge.to_string(), 200, "").await?;
    check_says(&scenario, &["(1) stop the separate services (scheduling, tso)", "(2) restart pd-"]).await?;
    scenario.progress().await?;
    scenario.take_longest_pause()?;
    scenario.tools.iter_mut().try_for_each(|service| service.stop(DEADLINE).map(drop))?;
    check_says(&scenario, &["(1) restart pd-"]).await?;
    restart_members(&mut scenario, |arguments| drop(arguments.drain(..API_SERVICE.len()))).await?;
    scenario.progress().await?;
    eprintln!("SQL paused for {:?} while the cluster left the mode", scenario.take_longest_pause()?);

    for index in allow(&mut scenario).await? {
        replace(&mut scenario, index).await?;
    }
    scenario.reports("TIMESTAMPS_AHEAD").await?;
    let now_ms = scenario.sql().timestamp().await? >> 18;
    ensure!(now_ms >= bound_ns / 1_000_000, "timestamps are at {now_ms} ms, below the bound {bound_ns} ns");
    scenario.finish().await
}

/// Restarts all members together, with changed arguments.
async fn restart_members(scenario: &mut Scenario, change: impl Fn(&mut Vec<String>)) -> Result<()> {
    let members = 0..scenario.options.setup.members;
    members.clone().try_for_each(|index| scenario.stop_member(index))?;
    for index in members {
        change(&mut scenario.group.member(index).process_mut().start_mut().arguments);
        scenario.start_member(index)?;
    }
    scenario.pd_leader().await.map(drop)
}

/// Returns the URL of the service.
fn start_service(scenario: &mut Scenario, name: &str) -> Result<String> {
    // With several members here, the tso service cannot finish a merge by itself.
    let (url, member) = (format!("http://127.0.0.1:{}", ports::free()?), scenario.member_url(0));
    let line = format!("services {name} --name {name} --listen-addr {url} --backend-endpoints {member}");
    let mut service = scenario.tool(Program::TikvPd, name, &line)?;
    service.start()?;
    scenario.tools.push(service);
    Ok(url)
}

/// Waits until the check rejects the takeover with these texts.
async fn check_says(scenario: &Scenario, texts: &[&str]) -> Result<()> {
    let check = format!("adopt --check {}", scenario.member_url(0));
    let says = async || {
        let output = scenario.pd.output(&check).await?;
        let said = binaries::printed(&output);
        ensure!(!output.status.success() && texts.iter().all(|text| said.contains(text)), "{said}");
        Ok(said)
    };
    let said = scenario.until(texts[0], says).await?;
    eprintln!("{}", said.lines().next().unwrap_or_default());
    Ok(())
}
