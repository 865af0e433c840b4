//! Tests that Region labels and temporary settings last for their TTL, although one member's clock is wrong.

use pd_kv::keys::Keys;
use proto::pdpb;
use serde_json::{Value, json};

use crate::boot::bootstrap;
use crate::heartbeats::{Heartbeats, region};
use crate::server::{Deadline, send_json};
use crate::skewed_group::{SkewedGroup, SkewedMember};

/// Longer than the TTLs in these tests.
const SKEW_MS: i64 = 3_600_000;

async fn request(member: &SkewedMember, method: &str, path: &str, body: &Value) -> (u16, String) {
    send_json(&member.address, method, &format!("/pd/api/v1/{path}"), body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_label_from_a_leader_with_a_slow_clock_outlasts_a_failover() {
    let group = SkewedGroup::start(&[-SKEW_MS, 0, 0]).await;
    bootstrap(&mut group.lead(0).await).await;
    let rule = json!({
        "id": "import", "labels": [{"key": "schedule", "value": "deny", "ttl": "20m"}],
        "rule_type": "key-range", "data": [{"start_key": "", "end_key": ""}],
    });
    let (status, body) = request(&group.members[0], "POST", "config/region-label/rule", &rule).await;
    assert_eq!(status, 200, "{body}");
    group.lead(1).await;
    let (status, body) =
        request(&group.members[1], "GET", "config/region-label/rule/import", &Value::Null).await;
    assert_eq!(status, 200, "the label has expired: {body}");
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_store_limits_outlast_a_failover_and_leave_the_permanent_ones() {
    let group = SkewedGroup::start(&[0, 0, 0]).await;
    bootstrap(&mut group.lead(0).await).await;
    for (path, limit) in [
        ("store/1/limit?ttlSecond=1200", json!({"rate": 90, "type": "add-peer"})),
        ("stores/limit?ttlSecond=1200", json!({"rate": 40})),
    ] {
        let (status, body) = request(&group.members[0], "POST", path, &limit).await;
        assert_eq!(status, 200, "{path}: {body}");
    }
    group.lead(1).await;
    let in_force = group.members[1].pd().replicated_config.now().store_limit(1);
    assert_eq!((in_force.add_peer, in_force.remove_peer), (90.0, 40.0));
    for (path, pointer) in [("stores/limit", "/1"), ("config/schedule", "/store-limit/1")] {
        let (_, body) = request(&group.members[1], "GET", path, &Value::Null).await;
        let shown: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(shown.pointer(pointer), Some(&json!({"add-peer": 15, "remove-peer": 15})), "{body}");
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_times_of_a_range_job_follow_the_clocks_of_the_majority() {
    let group = SkewedGroup::start(&[0, SKEW_MS, SKEW_MS]).await;
    let mut pd = group.lead(0).await;
    bootstrap(&mut pd).await;
    let job = json!({
        "name": "balance-range-scheduler", "engine": "tikv", "rule": "leader-scatter", "alias": "t",
        "start-key": "", "end-key": "",
    });
    let (status, body) = request(&group.members[0], "POST", "schedulers", &job).await;
    assert_eq!(status, 200, "{body}");
    let heartbeats = Heartbeats::open(&mut pd).await;
    let deadline = Deadline::start();
    let recorded_ms = loop {
        heartbeats.send(&region(2, "", "", 5)).await;
        pd.store_heartbeat(pdpb::StoreStats { store_id: 1, ..Default::default() }).await;
        let config = group.members[0].pd().replicated_config.now();
        let entry = config.schedule.schedulers_v2.iter().find(|entry| entry.kind == "balance-range");
        let jobs: Value = serde_json::from_str(&entry.unwrap().args_payload).unwrap();
        if let Some(time) = jobs[0]["start"].as_i64().or_else(|| jobs[0]["finish"].as_i64()) {
            break time;
        }
        deadline.pause(&format!("the job does not begin: {jobs}")).await;
    };
    let age_ms = group.members[2].pd().clock.now_ms() - recorded_ms;
    assert!(age_ms < SKEW_MS / 2, "by the clocks of the majority, the job began {age_ms} ms ago");
    group.stop().await;
}

/// The first member has the system's clock, which is first behind the clocks of the majority and then ahead
/// of them.
#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_setting_follows_the_clocks_of_the_majority() {
    for (skew_ms, granting, next) in [(SKEW_MS, 0, 1), (-SKEW_MS, 1, 0)] {
        let group = SkewedGroup::start(&[0, skew_ms, skew_ms]).await;
        bootstrap(&mut group.lead(granting).await).await;
        let setting = json!({"schedule.leader-schedule-limit": 17});
        let (status, body) =
            request(&group.members[granting], "POST", "config?ttlSecond=1200", &setting).await;
        assert_eq!(status, 200, "{body}");
        let pd = group.members[granting].pd();
        let record = pd.kv.get(&Keys::new(pd.cluster_id()).config_record()).unwrap().unwrap();
        let record: Value = serde_json::from_slice(&record.value).unwrap();
        let until_ms = record["temporary"]["schedule.leader-schedule-limit"]["until-ms"].as_i64().unwrap();
        let left_ms = until_ms - group.members[2].pd().clock.now_ms();
        assert!(left_ms > 0, "by the clocks of the majority, the setting expired {} ms ago", -left_ms);

        group.lead(next).await;
        let in_force = group.members[next].pd().replicated_config.now();
        assert_eq!(in_force.schedule.leader_schedule_limit, 17, "skew of {skew_ms} ms");
        group.stop().await;
    }
}
