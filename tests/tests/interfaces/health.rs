//! The health status of a real group while a store is killed, then the leader, and then another member. The
//! responses of `why` and the map must fit. In a second test, a store and then the leader are killed, and
//! every response of the new leader must still blame the dead store.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::Value;
use testkit::cluster::binaries::mute_reported_pauses;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::membership::leader;
use tests::writes::{WritePlan, Writers};

const PLAN: WritePlan = WritePlan { writers: 4, keys_each: 200, value_size: 1 << 10 };
const WRITES: u64 = 1_000;
/// Once the Regions exist, a light load is enough.
const WRITE_PAUSE: Duration = Duration::from_millis(40);
/// Enough for Regions to move and members to elect a leader on a busy machine.
const SETTLED: Duration = TIMEOUT.saturating_mul(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_health_status_follows_what_happens() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 4)).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    writers.slow_down(WRITE_PAUSE);
    let urls: Vec<String> = cluster.members().iter().map(testkit::cluster::Member::client_url).collect();
    for url in &urls {
        eventually("every member says ok, in the leader's words", SETTLED, async || {
            let health = health(url).await?;
            ensure!(health["verdict"] == "ok" && health["by_leader"] == true, "{url}: {health}");
            ensure!(health["heard"]["regions_permille"] == 1000, "{health}");
            Ok(())
        })
        .await?;
    }
    let follower = &urls[(leader(&cluster).await? + 1) % urls.len()];
    what_a_follower_returns(follower).await?;
    map_tiles_the_key_space(follower).await?;

    // After the death of a store, one check reports one cause, with the number of its Regions.
    let address = cluster.stores()[0].address();
    cluster.store(0).kill()?;
    let lost = eventually("a killed store is the one cause", SETTLED, async || {
        let health = health(follower).await?;
        ensure!(health["verdict"] == "degraded", "{health}");
        let short: Vec<&Value> = checks(&health).filter(|check| check["code"] == "REGION_SHORT").collect();
        let [short] = short[..] else { anyhow::bail!("one line for all: {health}") };
        ensure!(short["cause"]["code"] == "STORE_DISCONNECTED", "{health}");
        let lost = short["cause"]["subject"]["store"].as_u64().context("the cause is a store")?;
        let held = held_on(&cluster, lost).await?;
        ensure!(held > 0 && short["count"] == held, "{held} are on it: {short}");
        let map = json(follower, "/pd/api/v2/map").await?;
        let trouble = map["trouble"].as_object().context("trouble")?;
        ensure!(trouble.values().filter_map(|t| t["down"].as_u64()).sum::<u64>() == held, "{map}");
        Ok(lost)
    })
    .await?;
    let stores = json(follower, "/pd/api/v1/stores").await?;
    let named = stores["stores"].as_array().into_iter().flatten().find(|s| s["store"]["id"] == lost);
    ensure!(
        named.is_some_and(|s| s["store"]["address"] == address.as_str()),
        "store {lost} is not at {address}"
    );
    let why = json(follower, &format!("/pd/api/v2/why/store/{lost}")).await?;
    ensure!(why["healthy"] == false && text(&why["summary"]).contains("is disconnected"), "{why}");
    // A Region with a voter on the store. If the store had only a learner, PD would cancel that move at once.
    let first = voted_for_on(follower, lost).await?;
    let why = json(follower, &format!("/pd/api/v2/why/region/{first}")).await?;
    let heard_ms = why["region"]["heard_ms"].as_u64().context("heard")?;
    ensure!(now_ms()?.abs_diff(heard_ms) < 120_000, "a region that sends a heartbeat every 60 s: {why}");
    ensure!(why["next"][0] == format!("pd-ctl why store {lost}"), "{why}");
    a_loss_is_reported_before_it_happens(&cluster, follower, lost).await?;
    cluster.store(0).start()?;
    is_ok_again(follower).await?;
    drop(writers.stop().await?);
    a_transfer_raises_no_alarm(&urls).await?;

    // After the death of the leader there is no leader at first. Then a new leader collects heartbeats
    // (`LEARNING`), and at last it reports only the dead member.
    let leader = leader(&cluster).await?;
    let follower = &urls[(leader + 1) % urls.len()];
    let dead = cluster.members()[leader].name().to_owned();
    // One store is paused until `LEARNING` was seen, because this state can be over within a second.
    cluster.stores()[1].process().pause()?;
    cluster.member(leader).kill()?;
    eventually("a new leader learns", SETTLED, async || {
        let health = health(follower).await?;
        ensure!(checks(&health).any(|check| check["code"] == "LEARNING"), "{health}");
        Ok(())
    })
    .await?;
    cluster.stores()[1].process().resume()?;
    eventually("the new leader knows all and misses the old one", SETTLED, async || {
        let health = health(follower).await?;
        ensure!(health["verdict"] == "attention", "{health}");
        let missed = checks(&health).find(|check| check["code"] == "MEMBER_UNREACHABLE").context("missed")?;
        ensure!(missed["subjects"][0]["member"] == dead.as_str(), "{health}");
        Ok(())
    })
    .await?;

    // Another member dies. The last one has no leader, and says that it shows only its own view.
    let next = cluster.pd_leader().await?;
    let last = (0..urls.len()).find(|index| *index != leader && *index != next).context("a third member")?;
    cluster.member(next).kill()?;
    eventually("a member alone knows of no leader", SETTLED, async || {
        let health = health(&urls[last]).await?;
        ensure!(health["verdict"] == "down" && health["by_leader"] == false, "{health}");
        let check = checks(&health).next().context("a check")?;
        ensure!(check["code"] == "NO_LEADER" && check["since_ms"].as_u64().is_some(), "{health}");
        ensure!(health["leader"].is_null() && health["no_leader_since_ms"].as_u64().is_some(), "{health}");
        ensure!(health["member"] == cluster.members()[last].name(), "{health}");
        Ok(())
    })
    .await?;
    refused(&urls[last], "/pd/api/v2/map", 503, "NO_LEADER").await?;
    cluster.passed()
}

/// Longest time from the recorded last heartbeat to the death of the store. Heartbeats arrive every second,
/// or later on a busy machine. PD does not record one that arrives less than 5 s after the recorded one.
const RECORD_MS: u64 = 15_000;
/// Longest time from the death of the store to the reported loss of replicas, if the last heartbeat arrives
/// after the store's stream has ended. Other stores must first miss the replicas (5 s here), and then report
/// it in their next heartbeat (every 5 s).
const MISSED_MS: u64 = 15_000;
/// If two checks are further apart than `STOOD_STILL`, the machine stood still. Then the test ignores all
/// responses for `HEARD_AGAIN`, until heartbeats have arrived again.
const STOOD_STILL: Duration = Duration::from_secs(2);
const HEARD_AGAIN: Duration = Duration::from_secs(10);
/// The test checks at least this many responses of the new leader.
const RESPONSES_MIN: u32 = 40;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_says_the_same_of_a_dead_store() -> Result<()> {
    let mut setup = Setup::of_a_test(3, 4);
    setup.store_toml.push_str("max-peer-down-duration = \"5s\"\npd-heartbeat-tick-interval = \"5s\"\n");
    let mut cluster = Cluster::start(setup).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    drop(writers.stop().await?);
    let urls: Vec<String> = cluster.members().iter().map(testkit::cluster::Member::client_url).collect();
    is_ok_again(&urls[0]).await?;

    let killed_ms = now_ms()?;
    cluster.store(0).kill()?;
    let lost = eventually("a killed store is the one cause", SETTLED, async || {
        let health = health(&urls[0]).await?;
        let lost = the_one_cause(&health, killed_ms)?.context("no check")?;
        let held = held_on(&cluster, lost).await?;
        // The leaders of the Regions must have reported their down peers before PD's leader is killed.
        let down = json(&urls[0], "/pd/api/v1/regions/check/down-peer").await?;
        ensure!(held > 0 && down["count"] == held, "{held} are on it: {}", down["count"]);
        Ok(lost)
    })
    .await?;

    let leader = leader(&cluster).await?;
    let others: Vec<&String> =
        urls.iter().enumerate().filter(|(n, _)| *n != leader).map(|(_, url)| url).collect();
    cluster.member(leader).kill()?;
    // Every single response must be correct. The test does not wait until a wrong response becomes right.
    let (mut term, mut permille, mut checked, mut lies) = (Value::Null, 0, 0, Vec::new());
    let (mut looked, mut stood_still) = (Instant::now(), None::<Instant>);
    eventually("the new leader knows all Regions and living stores", SETTLED, async || {
        for url in &others {
            let now = Instant::now();
            if now - looked > STOOD_STILL {
                stood_still = Some(now);
            }
            looked = now;
            let health = health(url).await?;
            if health["by_leader"] != true {
                continue;
            }
            if stood_still.is_some_and(|at| at.elapsed() < HEARD_AGAIN) {
                continue;
            }
            checked += 1;
            if term != health["term"] {
                (term, permille) = (health["term"].clone(), 0);
            }
            let codes: Vec<&str> = checks(&health).map(|check| text(&check["code"])).collect();
            let known = ["REGION_SHORT", "LEARNING", "MEMBER_UNREACHABLE"];
            if codes.iter().any(|code| !known.contains(code)) {
                lies.push(format!("{codes:?}: {health}"));
            }
            match the_one_cause(&health, killed_ms) {
                Ok(None) => {}
                Ok(Some(store)) if store == lost => {}
                Ok(Some(store)) => lies.push(format!("store {store}, and {lost} is dead: {health}")),
                Err(error) => lies.push(format!("{error:#}")),
            }
            let heard = health["heard"]["regions_permille"].as_u64().unwrap_or(0);
            if heard < permille {
                lies.push(format!("{heard} heard after {permille}: {health}"));
            }
            permille = heard;
        }
        if !lies.is_empty() {
            return Ok(());
        }
        let health = health(others[0]).await?;
        let count = checks(&health).find(|check| check["code"] == "REGION_SHORT").map(|c| c["count"].clone());
        // `LEARNING` lasts for 90 s, because the dead store never reports. The survey's own tests cover its
        // end.
        ensure!(health["by_leader"] == true && health["heard"]["stores"] == 3, "{health}");
        ensure!(checked >= RESPONSES_MIN, "only {checked} responses were checked");
        // The number can differ from the one before, because the new leader removes learners that unfinished
        // moves had put on the store.
        let held = held_on(&cluster, lost).await?;
        ensure!(count == Some(held.into()), "{held} are on it: {health}");
        ensure!(health["heard"]["regions_permille"] == 1000, "whoever is silent: {health}");
        Ok(())
    })
    .await?;
    ensure!(lies.is_empty(), "{lies:#?}");

    // All APIs must report the same time of the store's last heartbeat. A busy machine can delay an update,
    // so the test retries.
    eventually("one time of the last heartbeat", TIMEOUT, async || {
        let why = json(others[0], &format!("/pd/api/v2/why/store/{lost}")).await?;
        ensure!(why["store"]["liveness"] == "Disconnected", "{why}");
        let heard_ms = why["store"]["last_heartbeat_ms"].as_u64().context("on record")?;
        let health = health(others[0]).await?;
        let short = checks(&health).find(|check| check["code"] == "REGION_SHORT").context("no check")?;
        let since_ms = short["since_ms"].as_u64().context("since")?;
        ensure!(heard_ms.abs_diff(since_ms) <= 100, "why: {heard_ms}, verdict: {since_ms}");
        let stores = json(others[0], "/pd/api/v1/stores").await?;
        let row = stores["stores"].as_array().into_iter().flatten().find(|s| s["store"]["id"] == lost);
        let shown_ns = row.and_then(|row| row["store"]["last_heartbeat"].as_u64()).context("shown")?;
        ensure!(heard_ms.abs_diff(shown_ns / 1_000_000) <= 100, "why: {heard_ms}, stores: {shown_ns}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// Returns the store that is reported as lost, or `None` if no loss is reported. Fails unless there is
/// exactly one check, whose cause is a disconnected store and whose time fits the kill.
fn the_one_cause(health: &Value, killed_ms: u64) -> Result<Option<u64>> {
    let short: Vec<&Value> = checks(health).filter(|check| check["code"] == "REGION_SHORT").collect();
    let short = match short[..] {
        [] => return Ok(None),
        [short] => short,
        _ => anyhow::bail!("one line for all: {health}"),
    };
    ensure!(short["cause"]["code"] == "STORE_DISCONNECTED", "{health}");
    let since_ms = short["since_ms"].as_u64().context("since")?;
    ensure!(
        (killed_ms.saturating_sub(RECORD_MS)..=killed_ms + MISSED_MS).contains(&since_ms),
        "killed at {killed_ms}, reported since {since_ms}: {health}"
    );
    Ok(Some(short["cause"]["subject"]["store"].as_u64().context("the cause is a store")?))
}

fn now_ms() -> Result<u64> {
    Ok(u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?)
}

/// Returns a Region with a voter on `store`.
async fn voted_for_on(url: &str, store: u64) -> Result<u64> {
    let regions = json(url, &format!("/pd/api/v1/regions/store/{store}")).await?;
    let votes = |peer: &Value| peer["store_id"] == store && peer["role_name"] == "Voter";
    let mut all = regions["regions"].as_array().into_iter().flatten();
    let found = all.find(|region| region["peers"].as_array().is_some_and(|peers| peers.iter().any(votes)));
    found.and_then(|region| region["id"].as_u64()).with_context(|| format!("a voter on {store}: {regions}"))
}

/// Counts the Regions with a peer on `store`, as the other stores report them.
async fn held_on(cluster: &Cluster, store: u64) -> Result<u64> {
    let mut found = BTreeSet::new();
    for other in cluster.stores().iter().filter(|s| s.process().is_running()) {
        let held = other.held_regions().await?;
        let here = held.iter().filter(|r| r.peers.iter().any(|peer| peer.store_id == store));
        found.extend(here.map(|region| region.id));
    }
    Ok(found.len() as u64)
}

/// Checks the predicted effects of losing another store while `lost` is disconnected. Each Region that both
/// stores hold would have one replica and no majority.
async fn a_loss_is_reported_before_it_happens(cluster: &Cluster, url: &str, lost: u64) -> Result<()> {
    let stores = json(url, "/pd/api/v2/stores").await?;
    let ids = stores["rows"].as_array().into_iter().flatten().filter_map(|row| row["id"].as_u64());
    for store in ids {
        eventually("the effect of losing a store is reported", SETTLED, async || {
            let mut both = BTreeSet::new();
            for other in cluster.stores().iter().filter(|s| s.process().is_running()) {
                let has = |r: &testkit::cluster::HeldRegion, on| r.peers.iter().any(|p| p.store_id == on);
                let held = other.held_regions().await?;
                both.extend(held.iter().filter(|r| has(r, store) && has(r, lost)).map(|r| r.id));
            }
            let expected = if store == lost { 0 } else { both.len() as u64 };
            let loss = json(url, &format!("/pd/api/v2/loss/store/{store}")).await?;
            ensure!(loss["regions"] == held_on(cluster, store).await?, "{loss}");
            ensure!(
                loss["lost"] == 0 && loss["on_one_replica"] == expected,
                "{expected} are on both: {loss}"
            );
            ensure!(loss["without_majority"] == expected, "{loss}");
            ensure!(
                loss["named"].as_array().is_some_and(|named| named.is_empty() == (expected == 0)),
                "{loss}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn what_a_follower_returns(url: &str) -> Result<()> {
    let region =
        json(url, "/pd/api/v1/regions?limit=1").await?["regions"][0]["id"].as_u64().context("an id")?;
    let why = json(url, &format!("/pd/api/v2/why/region/{region}")).await?;
    ensure!(why["subject"]["region"] == region && !text(&why["summary"]).is_empty(), "{why}");
    ensure!(
        why["region"]["peers"].as_array().is_some_and(|all| all.iter().all(|p| !text(&p["fit"]).is_empty())),
        "{why}"
    );
    let held = why["region"]["peers"][0]["store"].as_u64().context("a store")?;
    let not = json(url, &format!("/pd/api/v2/why/region/{region}?store={held}")).await?;
    ensure!(not["may_take"] == false && text(&not["summary"]).contains("holds a replica"), "{not}");
    refused(url, &format!("/pd/api/v2/why/region/{region}?store=987654321"), 404, "NOT_FOUND").await?;
    for (path, status, code) in [
        ("/pd/api/v2/why/region/1?store=x", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/why/region/1?store=0", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/why/region/x", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/why/region/0", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/why/region/%FF", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/why/region/987654321", 404, "NOT_FOUND"),
        ("/pd/api/v2/why/store/987654321", 404, "NOT_FOUND"),
        ("/pd/api/v2/why/store/1?x=1", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/loss/store/0", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/loss/store/987654321", 404, "NOT_FOUND"),
        ("/pd/api/v2/health?x=1", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/map?cells=0", 400, "BAD_PARAMETER"),
        ("/pd/api/v2/map?cells=", 400, "BAD_PARAMETER"),
    ] {
        refused(url, path, status, code).await?;
    }
    let document = json(url, "/pd/api/v2/openapi.json").await?;
    let paths = document["paths"].as_object().context("paths")?;
    // A stream never ends, and paths with an ID are tested above.
    for (path, item) in paths.iter().filter(|(path, _)| !path.contains('{') && !path.ends_with("/stream")) {
        let (status, _) = http::request(Method::GET, &format!("{url}{path}")).await?;
        let reported = match item.get("get") {
            Some(get) => get["responses"].get(status.as_str()).is_some(),
            None => status == 405,
        };
        ensure!(reported, "{path} responds with {status}, which is not in the document");
    }
    let page = http::get(&format!("{url}/pd/api/v2/docs/")).await?;
    let page = String::from_utf8_lossy(&page);
    ensure!(
        page.contains("swagger-ui") && !page.contains("https://"),
        "the page needs no other host: {page}"
    );
    Ok(())
}

async fn map_tiles_the_key_space(url: &str) -> Result<()> {
    let map = json(url, "/pd/api/v2/map").await?;
    let keys = map["keys"].as_array().context("keys")?;
    let regions: u64 = map["regions"].as_array().into_iter().flatten().filter_map(Value::as_u64).sum();
    ensure!(keys.len() == map["leader"].as_array().map_or(0, Vec::len) + 1, "{map}");
    ensure!(keys[0] == "" && keys[keys.len() - 1] == "" && regions > 0, "{map}");
    let counted = json(url, "/pd/api/v1/regions/count").await?["count"].as_u64();
    ensure!(counted.is_some_and(|counted| counted >= regions), "{counted:?} counted, {regions} on the map");
    Ok(())
}

async fn a_transfer_raises_no_alarm(urls: &[String]) -> Result<()> {
    let resign = format!("{}/pd/api/v1/leader/resign", urls[0]);
    let transfer = tokio::spawn(async move { http::expect("POST", &resign, "", 200, "").await });
    while !transfer.is_finished() {
        for url in urls {
            let health = json(url, "/pd/api/v2/health").await?;
            // On a busy machine, a transfer can take long enough to be a real pause.
            let is_early = |check: &Value| {
                check["code"] == "NO_LEADER" && check["oldest_ms"].as_u64().unwrap_or(0) < 500
            };
            ensure!(!checks(&health).any(is_early), "{health}");
        }
    }
    transfer.await??;
    is_ok_again(&urls[0]).await
}

async fn is_ok_again(url: &str) -> Result<()> {
    eventually("all is well again", SETTLED, async || {
        let health = health(url).await?;
        ensure!(health["verdict"] == "ok", "{health}");
        Ok(())
    })
    .await
}

async fn health(url: &str) -> Result<Value> {
    let health = json(url, "/pd/api/v2/health").await?;
    mute_reported_pauses(url, &health.to_string())?;
    Ok(health)
}

async fn json(url: &str, path: &str) -> Result<Value> {
    // A follower that has just lost contact with the leader returns an error, so the request is repeated.
    let (status, text) = http::by_leader(Method::GET, &format!("{url}{path}"), "").await?;
    ensure!(status.is_success(), "{path}: {status} {text}");
    Ok(serde_json::from_str(&text)?)
}

async fn refused(url: &str, path: &str, status: u16, code: &str) -> Result<()> {
    let url = format!("{url}{path}");
    let (got, body) = if status == 503 {
        let (got, body) = http::request(Method::GET, &url).await?;
        (got, String::from_utf8_lossy(&body).into_owned())
    } else {
        http::by_leader(Method::GET, &url, "").await?
    };
    let error: Value = serde_json::from_str(&body).with_context(|| format!("{path}: {body:?}"))?;
    ensure!(got.as_u16() == status && error["code"] == code, "{path}: {got} {error}");
    ensure!(!text(&error["message"]).is_empty(), "{path}: {error}");
    Ok(())
}

fn checks(health: &Value) -> impl Iterator<Item = &Value> {
    health["checks"].as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
