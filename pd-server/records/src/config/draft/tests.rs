//! Tests which changes are accepted, and their results.

use pd_kv::state::Revision;
use proptest::prelude::*;
use serde_json::json;

use super::super::record::ConfigRecord;
use super::super::setting::SettingEffect;
use super::super::settings::Stated;
use super::*;

fn set_store_limit(draft: &mut Draft, store: u64, limit: StoreLimit) -> Result<(), SettingError> {
    draft.edit(|config| {
        config.schedule.store_limit.insert(store, limit);
    })
}

fn space_ratios() -> SettingError {
    SettingError::Refused("low-space-ratio should be larger than high-space-ratio".into())
}

fn draft() -> Draft {
    Draft::new(Settings::first(&Stated::new()), "tester", 1_000)
}

/// Reads the configuration as another member would.
fn read_back(settings: &Settings, now_ms: u64) -> Settings {
    let text = serde_json::to_string(&settings.kept).unwrap();
    let record: ConfigRecord =
        serde_json::from_str(&serde_json::to_string(&settings.record).unwrap()).unwrap();
    Settings::read(&serde_json::from_str(&text).unwrap(), record, Revision(7), &Stated::new(), now_ms)
}

#[test]
fn dr_auto_sync_is_reported_as_unapplied_until_the_data_centres_are_described() {
    let mut draft = draft();
    draft.set("replication-mode.replication-mode", &json!("dr-auto-sync")).unwrap();
    draft.check().unwrap();
    let read = read_back(&draft.into_settings(), 1_000);
    assert!(!read.replication_mode.is_dr_auto_sync());
    let unapplied = read.unapplied();
    assert!(unapplied.iter().any(|setting| setting.value.contains("label-key")), "{unapplied:?}");
}

#[test]
fn settings_are_set_by_their_whole_name_or_its_last_part() {
    let mut draft = draft();
    for (name, value) in [
        ("leader-schedule-limit", json!(8)),
        ("schedule.region-schedule-limit", json!(16)),
        ("replication.location-labels", json!("zone,host")),
        ("isolation-level", json!("zone")),
        ("replication-mode.dr-auto-sync.label-key", json!("zone")),
        ("cluster-version", json!("v8.5.0")),
        ("pd-server.flow-round-by-digit", json!(4)),
    ] {
        draft.set(name, &value).unwrap();
    }
    draft.check().unwrap();
    assert_eq!(draft.touched().count(), 7);
    let read = read_back(&draft.into_settings(), 1_000);
    assert_eq!(read.planner_config().leader_schedule_limit, 8);
    assert_eq!(read.schedule.region_schedule_limit, 16);
    assert_eq!(
        (read.replication.location_labels.0.join(","), read.replication.isolation_level.as_str()),
        ("zone,host".to_owned(), "zone")
    );
    assert_eq!(read.cluster_version.0, Version::new(8, 5, 0));
    let change = &read.record.changed["schedule.leader-schedule-limit"];
    assert_eq!((change.at_ms, change.by.as_str(), change.from_file), (1_000, "tester", false));
    assert!(!read.record.changed.contains_key("schedule.merge-schedule-limit"));
}

#[test]
fn no_store_is_down_before_it_counts_as_disconnected() {
    for (said, seconds) in [("1s", 20), ("1m", 60)] {
        let mut draft = draft();
        draft.set("max-store-down-time", &json!(said)).unwrap();
        assert_eq!(draft.into_settings().max_store_down_time().as_secs(), seconds, "{said}");
    }
}

#[test]
fn an_equal_value_does_not_count_as_a_change() {
    let mut draft = draft();
    draft.set("leader-schedule-limit", &json!(4.0)).unwrap();
    draft.set("halt-scheduling", &json!(false)).unwrap();
    draft.set("max-store-down-time", &json!("30m")).unwrap();
    draft.set("merge-schedule-limit", &Value::Null).unwrap();
    assert_eq!(draft.touched().count(), 0);
}

#[test]
fn refusals_name_what_is_wrong() {
    for (name, value, words) in [
        ("no-such-key", json!(1), "config item no-such-key not found"),
        ("schedule.no-such-key", json!(1), "config item no-such-key not found"),
        (
            "leader_schedule_limit",
            json!(1),
            "config item leader_schedule_limit not found; did you mean leader-schedule-limit?",
        ),
        ("schedule.max-store-downtime", json!(1), "did you mean max-store-down-time?"),
        ("nowhere.key", json!(1), "config prefix nowhere not found"),
        ("name", json!("x"), "config prefix name not found"),
        ("lease", json!(3), "config prefix lease not found"),
        ("low-space-ratio", json!(2), "low-space-ratio should between 0 and 1"),
        ("schedulers-v2", json!([]), "schedule.schedulers-v2 is not changed here"),
        ("label-property", json!({}), "label-property is not changed here"),
        ("cluster-version", json!("bogus"), "bogus is not in dotted-tri format"),
        ("max-replicas", json!(65), "max-replicas should between 1 and 64"),
        ("schedule.default-store-limit.add-peer", json!(0), "add-peer should be at least 0.001"),
        ("location-labels", json!(["a", "a", "b"]), "location-labels: a appears twice"),
        ("location-labels", json!("zone,,host; drop"), "host; drop does not match format"),
        ("metric-storage", json!("x".repeat(2_000)), "metric-storage: at most 1024 bytes are kept, not 2002"),
    ] {
        let mut draft = draft();
        let refused = draft.set(name, &value).unwrap_err().to_string();
        assert!(refused.contains(words), "{name}: {refused}");
        assert_eq!(draft.touched().count(), 0, "{name}");
    }
    let mut isolated = draft();
    isolated.set("isolation-level", &json!("rack")).unwrap();
    assert_eq!(isolated.check(), Err(SettingError::Isolation));
    let mut upside_down = draft();
    upside_down.set("high-space-ratio", &json!(0.9)).unwrap();
    assert_eq!(upside_down.check(), Err(space_ratios()));
}

#[test]
fn a_temporary_value_is_in_force_until_its_time_and_guards_the_setting() {
    let mut first = draft();
    first.set_until("schedule.leader-schedule-limit", &json!(1), 5_000).unwrap();
    let refused = first.set_until("schedule.halt-scheduling", &json!("true"), 5_000).unwrap_err().to_string();
    assert_eq!(refused, "unsupported ttl config schedule.halt-scheduling");
    let settings = read_back(&first.into_settings(), 4_999);
    assert_eq!(settings.schedule.leader_schedule_limit, 1);
    assert_eq!(settings.kept("schedule.leader-schedule-limit"), Some(&json!(4)), "what is shown");
    assert_eq!(settings.next_expiry_ms(), Some(5_000));
    assert_eq!(settings.as_of(5_000).planner_config().leader_schedule_limit, 4);
    assert_eq!(settings.as_of(5_000).next_expiry_ms(), None);

    let mut second = Draft::new(settings.clone(), "tester", 4_000);
    let refused = second.set("leader-schedule-limit", &json!(9)).unwrap_err().to_string();
    assert_eq!(refused, "need to clean up TTL first for schedule.leader-schedule-limit");
    second.end_temporary("leader-schedule-limit").unwrap();
    let ended = read_back(&second.into_settings(), 4_000);
    assert_eq!(ended.schedule.leader_schedule_limit, 4);
    let late = Draft::new(settings, "tester", 9_000).into_settings();
    assert!(late.record.temporary.is_empty(), "what is over is not written again");
}

#[test]
fn a_section_that_was_read_can_be_sent_back() {
    let mut draft = draft();
    let shown = super::super::shown::schedule_section(&draft, &[1, 2]);
    draft.set_section("schedule", &shown).unwrap();
    assert_eq!(draft.touched().count(), 0);

    // If one setting is changed before it is sent back, only that setting changes, although others are
    // computed from it.
    let mut edited = shown.clone();
    edited["max-merge-region-size"] = json!(20);
    edited["default-store-limit"] = json!({"add-peer": 30, "remove-peer": 30});
    let mut changed = self::draft();
    changed.set_section("schedule", &edited).unwrap();
    assert_eq!(changed.touched().count(), 3, "{:?}", changed.touched().collect::<Vec<_>>());
    assert_eq!((changed.max_merge_region_keys(), changed.schedule.store_limit.len()), (200_000, 0));
    edited["max-merge-region-keys"] = json!(7);
    changed.set_section("schedule", &edited).unwrap();
    assert_eq!(changed.max_merge_region_keys(), 7);

    let mut limits = shown;
    limits["store-limit"]["2"]["add-peer"] = json!(20.5);
    draft.set_section("schedule", &limits).unwrap();
    assert_eq!(draft.schedule.store_limit, [(2, StoreLimit { add_peer: 20.5, remove_peer: 15.0 })].into());
    let mut send =
        |limits: Value| draft.set_section("schedule", &Map::from_iter([("store-limit".into(), limits)]));
    for wrong in
        [json!({"2": {"add-peer": -1, "remove-peer": 1}}), json!({"2": {"add-peer": 1}}), json!({"2": [1]})]
    {
        assert!(send(wrong.clone()).is_err(), "{wrong}");
    }
    send(json!({"2": [5, 6]})).unwrap();
    assert_eq!(draft.kept("schedule.store-limit"), Some(&json!({"2": {"add-peer": 5, "remove-peer": 6}})));
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "[a-z0-9.,]{0,8}".prop_map(Value::from),
        (0u32..200, "(ms|s|m|h)").prop_map(|(number, unit)| Value::from(format!("{number}{unit}"))),
        prop_oneof!["true", "false", "v1", "v2", "size"].prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 16, 4, |inner| {
        let list = prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from);
        let object = prop::collection::hash_map("[a-z-]{1,6}", inner, 0..4);
        prop_oneof![list, object.prop_map(|fields| fields.into_iter().collect())]
    })
}

proptest! {
    /// Any value is either rejected, or stored in one form that is read back unchanged.
    #[test]
    fn an_accepted_value_is_kept_and_a_refused_one_changes_nothing(place in any::<prop::sample::Index>(), value in any_json()) {
        let names: Vec<_> = catalog::replicated().map(|setting| setting.name.as_str()).collect();
        let name = *place.get(&names);
        let mut draft = draft();
        let before = draft.kept.clone();
        if draft.set(name, &value).is_err() {
            prop_assert_eq!(&draft.kept, &before);
            return Ok(());
        }
        let kept = draft.kept(name).cloned();
        let setting = catalog::named(name).unwrap();
        if draft.touched().count() == 1 {
            prop_assert_eq!(setting.accept(kept.as_ref().unwrap()).ok(), kept.clone());
        }
        let read = read_back(&draft.into_settings(), 1_000);
        prop_assert_eq!(read.kept(name).cloned(), kept.clone());
        let Value::Object(typed) = to_kept(&*read) else { unreachable!() };
        prop_assert_eq!(document::get(&typed, name).cloned(), kept, "its type says something else");
    }
}

/// Regression test: the number was stored as 9007199254740993, but read back as 9007199254740992.
#[test]
fn a_number_that_no_float_holds_is_rounded_before_it_is_stored() {
    let mut draft = draft();
    draft.set("schedule.tolerant-size-ratio", &json!(9_007_199_254_740_993_u64)).unwrap();
    assert_eq!(draft.kept("schedule.tolerant-size-ratio"), Some(&json!(9_007_199_254_740_992_u64)));
}

#[test]
fn a_comma_within_a_part_parts_it() {
    let mut draft = draft();
    draft.set("location-labels", &json!(["zone, rack", ",", "host"])).unwrap();
    assert_eq!(draft.kept("replication.location-labels"), Some(&json!("zone,rack,host")));
}

#[test]
fn lists_keep_their_form() {
    let mut draft = draft();
    let mut entries = draft.schedule.schedulers_v2.clone();
    entries.retain(|entry| entry.kind == "balance-leader");
    entries[0].disable = true;
    draft.set_schedulers(&entries).unwrap();
    draft
        .set_label_property("reject-leader", LabelProperty { key: "zone".into(), value: "z9".into() })
        .unwrap();
    set_store_limit(&mut draft, 10, StoreLimit { add_peer: 30.0, remove_peer: 15.0 }).unwrap();
    let read = read_back(&draft.into_settings(), 0);
    let text = serde_json::to_string(&read.kept).unwrap();
    for part in [
        r#""schedulers-v2":[{"type":"balance-leader","args":null,"disable":true,"args-payload":""}]"#,
        r#""label-property":{"reject-leader":[{"key":"zone","value":"z9"}]}"#,
        r#""store-limit":{"10":{"add-peer":30,"remove-peer":15}}"#,
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
    let mut again = Draft::new(read, "tester", 0);
    let label = LabelProperty { key: "zone".into(), value: "z9".into() };
    again.set_label_property("Reject-Leader", label.clone()).unwrap();
    assert_eq!(again.label_property, Some([("reject-leader".to_owned(), vec![label.clone()])].into()));
    again.forget_label_property("REJECT_LEADER", &label).unwrap();
    again.edit(|config| config.schedule.store_limit.clear()).unwrap();
    assert_eq!(again.label_property, Some([].into()));
    assert!(again.schedule.store_limit.is_empty());
}

#[test]
fn unknown_settings_are_kept_and_impossible_values_replaced() {
    let found = json!({
        "schedule": {"leader-schedule-limit": 9, "low-space-ratio": 7, "from-the-future": [1]},
        "store": {"engine": "x"},
    });
    let stated = Stated::from([("schedule.region-schedule-limit", json!(5))]);
    let Value::Object(found) = found else { unreachable!() };
    let read = Settings::read(&found, ConfigRecord::default(), Revision(3), &stated, 0);
    assert_eq!(read.schedule.leader_schedule_limit, 9);
    assert_eq!(read.schedule.region_schedule_limit, 5, "the file stands in for what lacks");
    assert_eq!(read.kept("schedule.low-space-ratio"), Some(&json!(0.8)));
    assert_eq!(read.kept("schedule.from-the-future"), Some(&json!([1])));
    assert_eq!(read.kept("store.engine"), Some(&json!("x")));
}

#[test]
fn a_members_own_setting_that_tikv_pd_has_stored_is_no_difference() {
    let found = json!({"schedule": {"leader-schedule-limit": 9}, "security": {"cert-path": ""}});
    let stated =
        Stated::from([("schedule.leader-schedule-limit", json!(5)), ("security.cert-path", json!("pd.pem"))]);
    let read = Settings::read(found.as_object().unwrap(), ConfigRecord::default(), Revision(3), &stated, 0);
    assert_eq!(read.differences(&stated), [("schedule.leader-schedule-limit", json!(5), json!(9))]);
}

#[test]
fn the_planner_knows_where_stores_of_the_cluster_version_split_a_region() {
    for (version, mib) in [("7.5.7", 144), ("8.3.0", 144), ("8.4.0", 384), ("9.0.0-beta.2", 384)] {
        let mut draft = draft();
        draft.set_cluster_version(&Version::parse(version).unwrap()).unwrap();
        assert_eq!(draft.planner_config().region_max_mib, mib, "{version}");
    }
}

#[test]
fn exactly_the_settings_that_act_at_once_reach_the_planner() {
    let plain = draft().planner_config();
    assert_eq!(plain, scheduler::Config::default(), "the table and the planner have the same defaults");
    // These settings act outside the planner: in `StoreRecords`, in HTTP responses, on timestamps and on new
    // keyspaces. So do the settings of DR Auto-Sync.
    let elsewhere = [
        "cluster-version",
        "reported-version",
        "publish-web-page",
        "tidb-dashboard-url",
        "schedule.max-store-preparing-time",
        "schedule.hot-region-cache-hits-threshold",
        "schedule.hot-regions-write-interval",
        "schedule.hot-regions-reserved-days",
        "replication.location-labels",
        // This setting has an effect only together with location labels.
        "replication.isolation-level",
        "replication.strictly-match-label",
        "replication.enable-placement-rules",
        "pd-server.max-gap-reset-ts",
        "pd-server.key-type",
        "pd-server.dashboard-address",
        "keyspace.pre-alloc",
        "keyspace.wait-region-split",
        "keyspace.wait-region-split-timeout",
        "keyspace.check-region-split-interval",
    ];
    let is_elsewhere = |name: &str| elsewhere.contains(&name) || name.starts_with("replication-mode.");
    for setting in catalog::replicated().filter(|setting| !is_elsewhere(setting.name.as_str())) {
        let name = setting.name.as_str();
        let mut draft = draft();
        for other in [
            json!(5),
            json!(0.9),
            json!(0.75),
            json!("true"),
            json!("false"),
            json!("61m"),
            json!("size"),
            json!("v2"),
        ] {
            let taken = draft.kept(name) != Some(&other) && draft.set(name, &other).is_ok();
            if taken && draft.touched().count() == 1 {
                break;
            }
        }
        let reaches = draft.planner_config() != plain;
        let acts = setting.effect == SettingEffect::AtOnce && setting.changed_by.is_none();
        assert_eq!(reaches, acts, "{name} = {:?}", draft.kept(name));
    }
    let mut own = draft();
    set_store_limit(&mut own, 1, StoreLimit { add_peer: 1.0, remove_peer: 2.0 }).unwrap();
    let limited = own.planner_config();
    assert_eq!(limited.store_limit(scheduler::StoreId(1)).add_peer, scheduler::Rate::per_minute(1.0));
    own.set_schedulers(&[]).unwrap();
    assert!(own.planner_config().schedulers.is_empty());
}

#[test]
fn a_value_that_this_version_cannot_use_stays_until_the_setting_is_set() {
    let found = json!({"schedule": {"region-score-formula-version": "v9", "low-space-ratio": 7}});
    let Value::Object(found) = found else { unreachable!() };
    let read = Settings::read(&found, ConfigRecord::default(), Revision(3), &Stated::new(), 0);
    assert_eq!(read.schedule.region_score_formula_version, "v2", "the default stands in");
    let mut draft = Draft::new(read, "tester", 0);
    draft.set("leader-schedule-limit", &json!(9)).unwrap();
    let written = draft.settings.document.clone();
    assert_eq!(written["schedule"]["region-score-formula-version"], "v9");
    assert_eq!(written["schedule"]["leader-schedule-limit"], 9);
    // A person can also set the default that replaces the unusable value.
    draft.set("region-score-formula-version", &json!("v2")).unwrap();
    let written = draft.into_settings().document;
    assert_eq!(written["schedule"]["region-score-formula-version"], "v2");
    assert_eq!(written["schedule"]["low-space-ratio"], 7);
}

#[test]
fn temporary_store_limits_override_the_permanent_ones_until_they_expire() {
    let mut draft = draft();
    set_store_limit(&mut draft, 2, StoreLimit { add_peer: 5.0, remove_peer: 6.0 }).unwrap();
    draft.limit_stores_until(&[Some(1)], &[LimitKind::AddPeer], 90.0, 5_000).unwrap();
    draft.limit_stores_until(&[None], &LimitKind::ALL, 40.0, 3_000).unwrap();
    assert!(draft.limit_stores_until(&[None], &LimitKind::ALL, 0.0001, 3_000).is_err());
    assert!(draft.judge_by_stores(|store| store == 2, None, false).is_ok(), "store 1 may be removed");
    let settings = draft.into_settings();
    let limits_at = |now_ms| {
        let read = read_back(&settings, now_ms);
        [1, 2, 3].map(|store| read.store_limit(store)).map(|limit| (limit.add_peer, limit.remove_peer))
    };
    assert_eq!(limits_at(2_999), [(90.0, 40.0), (40.0, 40.0), (40.0, 40.0)]);
    assert_eq!(limits_at(3_000), [(90.0, 15.0), (5.0, 6.0), (15.0, 15.0)]);
    assert_eq!(limits_at(5_000), [(15.0, 15.0), (5.0, 6.0), (15.0, 15.0)]);
}

#[test]
fn an_unusable_store_limit_leaves_everything_else_in_force() {
    let limits = json!({
        "4": {"add-peer": "fast"},
        "5": {"add-peer": 2, "remove-peer": 3},
        // Rust can read these, but the setting rejects them: 0 would mean that there is no limit.
        "6": {"add-peer": 0, "remove-peer": 3},
        "7": {"add-peer": 2},
    });
    let found = json!({
        "schedule": {"store-limit": limits},
        "replication": {"max-replicas": 5},
    });
    let Value::Object(found) = found else { unreachable!() };
    let read = Settings::read(&found, ConfigRecord::default(), Revision(3), &Stated::new(), 0);
    assert_eq!(read.replication.max_replicas, 5);
    let limit = StoreLimit { add_peer: 2.0, remove_peer: 3.0 };
    assert_eq!(read.schedule.store_limit, BTreeMap::from([(5, limit)]));
    assert_eq!(read.kept("schedule.store-limit"), Some(&json!({"5": {"add-peer": 2, "remove-peer": 3}})));
    assert_eq!(read.document["schedule"]["store-limit"], limits);
}

#[test]
fn a_field_that_only_another_version_knows_stays_in_the_document() {
    let limits = json!({"5": {"add-peer": 2, "remove-peer": 3, "burst": 9}});
    let found = Map::from_iter([("schedule".to_owned(), json!({"store-limit": limits}))]);
    let read = Settings::read(&found, ConfigRecord::default(), Revision(3), &Stated::new(), 0);
    assert_eq!(read.kept("schedule.store-limit"), Some(&json!({"5": {"add-peer": 2, "remove-peer": 3}})));
    assert_eq!(read.document["schedule"]["store-limit"], limits);
}

#[test]
fn a_change_is_not_refused_for_what_it_has_nothing_to_do_with() {
    let found = json!({
        "schedule": {"low-space-ratio": 0.5, "high-space-ratio": 0.6},
        "replication": {"isolation-level": "rack"},
    });
    let Value::Object(found) = found else { unreachable!() };
    let read = || Settings::read(&found, ConfigRecord::default(), Revision(3), &Stated::new(), 0);
    assert!(read().validate(&ClusterConfig::default()).is_err());
    for (name, value, verdict) in [
        ("halt-scheduling", json!(true), Ok(())),
        ("location-labels", json!("zone"), Err(SettingError::Isolation)),
        ("location-labels", json!("zone,rack"), Ok(())),
        ("high-space-ratio", json!(0.55), Err(space_ratios())),
        ("low-space-ratio", json!(0.8), Ok(())),
    ] {
        let mut draft = Draft::new(read(), "tester", 0);
        draft.set(name, &value).unwrap();
        assert_eq!(draft.check(), verdict, "{name} {value}");
    }
}

#[test]
fn placement_rules_cannot_be_disabled_while_there_are_tiflash_stores() {
    let mut draft = draft();
    draft.set("enable-placement-rules", &json!("false")).unwrap();
    assert_eq!(draft.judge_by_stores(|_| true, None, false), Ok(()));
    let refused = draft.judge_by_stores(|_| true, None, true).unwrap_err().to_string();
    assert_eq!(refused, "cannot disable placement rules with TiFlash nodes");
}

#[test]
fn limits_are_for_stores_that_are_there_and_no_version_locks_all_out() {
    let judge = |draft: &Draft| draft.judge_by_stores(|id| id == 1, Some(Version::new(9, 1, 0)), false);
    let limit = StoreLimit { add_peer: 5.0, remove_peer: 5.0 };
    let mut draft = draft();
    set_store_limit(&mut draft, 1, limit).unwrap();
    assert_eq!(judge(&draft), Ok(()));
    set_store_limit(&mut draft, 999, limit).unwrap();
    assert_eq!(judge(&draft), Err(SettingError::Refused("store-limit: store 999 not found".into())));
    // A limit that existed before does not prevent other changes.
    let mut later = Draft::new(draft.into_settings(), "tester", 0);
    later.set("cluster-version", &json!("9.1.0")).unwrap();
    assert_eq!(judge(&later), Ok(()));
    let older = later.judge_by_stores(|_| true, None, false).unwrap_err().to_string();
    assert_eq!(
        older,
        "cluster-version 9.1.0 is above 9.0.0-beta.2, the greatest that stores or this program have"
    );
    later.set("cluster-version", &json!("9.2.0")).unwrap();
    assert!(judge(&later).unwrap_err().to_string().starts_with("cluster-version 9.2.0 is above 9.1.0"));
    let zero = StoreLimit { add_peer: 0.0, remove_peer: 5.0 };
    let refused = set_store_limit(&mut later, 1, zero).unwrap_err().to_string();
    assert!(refused.contains("numbers of at least 0.001"), "{refused}");
}

#[test]
fn meanings_of_labels_are_few_and_short() {
    let label = |key: &str, value: &str| LabelProperty { key: key.into(), value: value.into() };
    let mut draft = draft();
    for (kind, label, words) in [
        ("reject-leader", label("zone", &"v".repeat(900_000)), "has at most 512 bytes, not 900000"),
        ("reject-leader", label("zo ne", "z"), "does not match format"),
        ("reject leader", label("zone", "z"), "does not match format"),
    ] {
        let refused = draft.set_label_property(kind, label).unwrap_err().to_string();
        assert!(refused.contains(words) && refused.len() < 200, "{refused}");
    }
    for n in 0..64 {
        draft.set_label_property("reject-leader", label(&format!("k{n}"), "v")).unwrap();
    }
    let refused = draft.set_label_property("reject-leader", label("k64", "v")).unwrap_err().to_string();
    assert_eq!(refused, "label-property: at most 64 are kept");
    let many =
        (0..100).map(|kind| draft.set_label_property(&format!("kind{kind}"), label("k", &"v".repeat(500))));
    assert!(many.filter_map(Result::err).any(|error| error.to_string().contains("bytes are kept, not")));
}
