//! A cluster with leader priorities and the standalone TiDB Dashboard is switched under load, and goes back.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::Request;
use openssl::rsa::{Padding, Rsa};
use serde_json::{Value, json};
use testkit::cluster::{http, ports};
use testkit::real::{Program, Scenario};

use crate::round_trip::{hand_back, switch};

const PRIORITIES: [i64; 3] = [1, 5, 2];
const PREFERRED: usize = 1;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn priorities_and_the_standalone_dashboard_survive_a_switch_and_the_way_back() -> Result<()> {
    let mut options = Scenario::options(3, 3)?;
    options.programs.path(Program::TidbDashboard)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    for (index, priority) in PRIORITIES.iter().enumerate() {
        let name = member(&scenario, index).await?["name"].as_str().context("no name")?.to_owned();
        scenario.pd.run(&format!("member leader_priority {name} {priority}")).await?;
    }
    let dashboard = Dashboard::start(&mut scenario).await?;
    check(&mut scenario, &dashboard, "tikv/pd").await?;

    switch(&mut scenario).await?;
    scenario.pd.run(&format!("config set tidb-dashboard-url {}", dashboard.url)).await?;
    let page = format!("{}/pd/ui/", scenario.member_url(0));
    scenario.until("the link", async || http::expect("GET", &page, "", 200, &dashboard.url).await).await?;
    check(&mut scenario, &dashboard, "the switch").await?;

    hand_back(&mut scenario).await?;
    check(&mut scenario, &dashboard, "the way back").await?;
    scenario.finish().await
}

async fn check(scenario: &mut Scenario, dashboard: &Dashboard, stage: &str) -> Result<()> {
    let has_priorities = async || {
        for (index, priority) in PRIORITIES.iter().enumerate() {
            let member = member(scenario, index).await?;
            ensure!(member["leader_priority"] == *priority, "{member}");
        }
        ensure!(scenario.pd_leader().await? == PREFERRED, "another member leads");
        Ok(())
    };
    scenario.until("the priorities", has_priorities).await?;
    scenario.until("the Dashboard", async || dashboard.shows_the_cluster().await).await?;

    // The Dashboard reads its settings from PD only when it starts.
    scenario.tools[0].kill()?;
    scenario.tools[0].start()?;
    scenario.until("the restarted Dashboard", async || dashboard.shows_the_cluster().await).await?;
    scenario.progress().await?;
    eprintln!("{stage}: longest SQL pause {:.1?}", scenario.take_longest_pause()?);
    Ok(())
}

async fn member(scenario: &Scenario, index: usize) -> Result<Value> {
    let (listed, url) = (scenario.pd.json("member").await?, scenario.member_url(index));
    let mut members = listed["members"].as_array().into_iter().flatten();
    members.find(|it| it["client_urls"][0] == url).cloned().with_context(|| format!("no {url} in {listed}"))
}

struct Dashboard {
    url: String,
}

impl Dashboard {
    /// A setting of the key visualiser, which the Dashboard stores in PD.
    const SEPARATOR: &str = "#";

    async fn start(scenario: &mut Scenario) -> Result<Dashboard> {
        let (port, pd) = (ports::free()?, scenario.member_url(0));
        let line = format!(
            "--host 127.0.0.1 --port {port} --pd {pd} --data-dir data --temp-dir . --telemetry=false"
        );
        let mut process = scenario.tool(Program::TidbDashboard, "tidb-dashboard", &line)?;
        process.start()?;
        scenario.tools.push(process);

        let dashboard = Dashboard { url: format!("http://127.0.0.1:{port}/dashboard/") };
        let setting = json!({"policy": "kv", "policy_kv_separator": Self::SEPARATOR});
        let save =
            async || dashboard.call("PUT", "keyvisual/config", &dashboard.log_in().await?, &setting).await;
        scenario.until("the Dashboard's setting", save).await?;
        scenario.sql().run("SELECT SLEEP(1), 'a slow query'").await?;
        Ok(dashboard)
    }

    /// The Dashboard finds TiDB through PD, and so does TiDB when it collects the slow queries.
    async fn shows_the_cluster(&self) -> Result<()> {
        let token = self.log_in().await?;
        let get = async |route: &str| self.call("GET", route, &token, &Value::Null).await;
        let count_up =
            |nodes: &Value| nodes.as_array().into_iter().flatten().filter(|it| it["status"] == 1).count();

        let (pd, stores, tidb) =
            (get("topology/pd").await?, get("topology/store").await?, get("topology/tidb").await?);
        ensure!([&pd, &stores["tikv"], &tidb].map(count_up) == [3, 3, 1], "{pd} {stores} {tidb}");
        let slow =
            get("slow_query/list?fields=query&limit=10&text=sleep&end_time=4000000000&begin_time=1").await?;
        ensure!(slow.to_string().contains("a slow query"), "{slow}");
        let setting = get("keyvisual/config").await?;
        ensure!(setting["policy_kv_separator"] == Self::SEPARATOR, "{setting}");
        Ok(())
    }

    /// Returns a token for TiDB's `root`, whose password is empty.
    async fn log_in(&self) -> Result<String> {
        let info = self.call("GET", "user/login_info", "", &Value::Null).await?;
        let key = BASE64_STANDARD.decode(info["sql_auth_public_key"].as_str().context("no key")?)?;
        let key = Rsa::public_key_from_der(&key)?;
        let mut password = vec![0; key.size() as usize];
        key.public_encrypt(b"", &mut password, Padding::PKCS1)?;

        let form = json!({"type": 0, "username": "root", "password": BASE64_STANDARD.encode(password)});
        let session = self.call("POST", "user/login", "", &form).await?;
        Ok(session["token"].as_str().context("no token")?.to_owned())
    }

    async fn call(&self, method: &str, route: &str, token: &str, body: &Value) -> Result<Value> {
        let request = Request::builder().method(method).uri(format!("{}api/{route}", self.url));
        let request = request.header("content-type", "application/json");
        let request = request.header("authorization", format!("Bearer {token}"));
        let response = http::exchange(request.body(body.to_string().into_bytes())?).await?;
        let text = String::from_utf8_lossy(response.body());
        ensure!(response.status().is_success(), "{route}: {} {text}", response.status());
        Ok(serde_json::from_str(&text)?)
    }
}
