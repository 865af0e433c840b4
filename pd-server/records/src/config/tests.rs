//! Tests which flags and files are accepted, which are rejected, and the error messages.

use clap::Parser;

use super::kind::SettingKind;
use super::*;

fn flags(line: &str) -> Flags {
    Flags::try_parse_from(std::iter::once("pd-server").chain(line.split_whitespace())).unwrap()
}

/// Loads a file in which nothing may be ignored.
fn load(line: &str, file: &str) -> Result<Config, ConfigError> {
    load_leniently(line, file).inspect(|config| assert_eq!(config.file_mistakes, [""; 0], "{file}"))
}

fn load_leniently(line: &str, file: &str) -> Result<Config, ConfigError> {
    Config::resolve(&flags(line), &File::parse(file, "configuration")?, &here())
}

fn here() -> Host {
    Host { name: "here".into(), v4: Some([10, 0, 0, 7].into()), v6: None }
}

fn texts(urls: &[ServerUrl]) -> Vec<String> {
    urls.iter().map(ToString::to_string).collect()
}

/// Version 1.0 started with these keys.
#[test]
fn a_share_of_the_timestamps_prevents_only_a_switch() {
    for key in ["tso-unique-index", "tso-max-index"] {
        let is_warning = |text: &str| text.contains(key) && text.contains("could collide");
        let file = format!("{key} = 2");
        let mistakes = load_leniently("", &file).unwrap().file_mistakes;
        assert!(mistakes.len() == 1 && is_warning(&mistakes[0]), "{mistakes:?}");
        let error = load_leniently("--take-over old", &file).unwrap_err().to_string();
        assert!(is_warning(&error), "{error}");
        assert!(load_leniently("--take-over old", &format!("{key} = 0")).is_ok());
    }
}

#[test]
fn without_anything_it_is_a_group_of_one() {
    let config = load("", "").unwrap();
    assert_eq!((config.name.as_str(), config.data_dir.as_path()), ("pd-here", Path::new("default.pd-here")));
    assert_eq!(texts(&config.client_urls), ["http://127.0.0.1:2379"]);
    assert_eq!(texts(&config.advertise_peer_urls), ["http://127.0.0.1:2380"]);
    let alone = InitialMember { name: "pd-here".into(), peer_urls: config.peer_urls.clone() };
    assert_eq!(config.initial_cluster, [alone]);
    assert!(config.stated.is_empty() && config.flagged.is_empty());
    assert_eq!(
        (config.log.level, config.log.format, config.log.file),
        (LogLevel::Info, LogFormat::Text, None)
    );
    assert!(config.without_effect.is_empty());
}

#[test]
fn access_without_roles_counts_as_open_unless_only_this_machine_can_connect() {
    for (host, is_open) in [("127.0.0.1", false), ("[::1]", false), ("0.0.0.0", true), ("10.0.0.7", true)] {
        let urls = format!("--client-urls http://{host}:2379 --advertise-client-urls http://127.0.0.1:2379");
        assert_eq!(load(&urls, "").unwrap().is_open(), is_open, "{host}");
    }
}

#[test]
fn flags_win_over_the_file() {
    let file = r#"
        name = "pd2"
        data-dir = "/data/pd2"
        client-urls = "http://0.0.0.0:2379"
        advertise-client-urls = "http://10.0.0.2:2379"
        lease = 3
        labels = { zone = "z1" }

        [log]
        level = "warn"
        format = "json"

        [schedule]
        max-store-down-time = "1h"
        halt-scheduling = "true"
        leader-schedule-limit = 8
        split-scatter-schedule-limit = 2
        schedulers = [{ type = "balance-region" }]

        [replication]
        max-replicas = 5
        location-labels = ["zone", "host"]
    "#;
    let config = load("--name pd3 -L error --client-urls http://127.0.0.1:9379", file).unwrap();
    assert_eq!((config.name.as_str(), config.data_dir.as_path()), ("pd3", Path::new("/data/pd2")));
    assert_eq!(texts(&config.client_urls), ["http://127.0.0.1:9379"]);
    assert_eq!(texts(&config.advertise_client_urls), ["http://10.0.0.2:2379"]);
    assert_eq!((config.log.level, config.log.format), (LogLevel::Error, LogFormat::Json));
    let stated = |name: &str| config.stated.get(name).cloned();
    assert_eq!(
        stated("schedule.max-store-down-time"),
        Some("1h0m0s".into()),
        "in the form in which it is shown"
    );
    assert_eq!(stated("schedule.halt-scheduling"), Some("true".into()));
    assert_eq!(stated("schedule.leader-schedule-limit"), Some(8.into()));
    assert_eq!(stated("replication.location-labels"), Some("zone,host".into()));
    assert_eq!(stated("replication.max-replicas"), Some(5.into()));
    let schedulers = stated("schedule.schedulers-v2").unwrap();
    assert_eq!(
        schedulers.as_array().map(Vec::len),
        Some(5),
        "the file adds to the default ones: {schedulers}"
    );
    assert_eq!(config.flagged.into_iter().collect::<Vec<_>>(), ["client-urls", "log.level", "name"]);
    let idle = ["labels = {\"zone\":\"z1\"}", "lease = 3", "schedule.split-scatter-schedule-limit = 2"];
    assert_eq!(config.without_effect, idle);
}

#[test]
fn a_member_that_listens_on_all_addresses_advertises_that_of_the_machine() {
    let everywhere = "--client-urls http://0.0.0.0:2379 --peer-urls http://[::]:2380";
    for join in ["", "--join http://10.0.0.1:2379"] {
        let config = load(&format!("{everywhere} {join}"), "").unwrap();
        assert_eq!(texts(&config.client_urls), ["http://0.0.0.0:2379"]);
        assert_eq!(texts(&config.advertise_client_urls), ["http://10.0.0.7:2379"]);
        assert_eq!(texts(&config.advertise_peer_urls), ["http://10.0.0.7:2380"]);
    }
}

#[test]
fn a_wildcard_that_others_connect_to_means_the_loopback_address() {
    let listening = "--name pd --client-urls http://0.0.0.0:2379 --peer-urls http://0.0.0.0:2380";
    for more in [
        "--advertise-client-urls=http://0.0.0.0:2379 --advertise-peer-urls=http://0.0.0.0:2380",
        "--advertise-client-urls=http://127.0.0.1:2379 --initial-cluster=pd=http://0.0.0.0:2380",
        "--advertise-client-urls=http://:2379 --advertise-peer-urls=http://[::]:2380 --initial-cluster=pd=http://[::]:2380",
        "--advertise-client-urls=http://[::]:2379 --initial-cluster=pd=http://0.0.0.0:2380,b=http://0.0.0.0:2382",
    ] {
        let config = load(&format!("{listening} {more}"), "").unwrap();
        assert_eq!(texts(&config.advertise_client_urls), ["http://127.0.0.1:2379"], "{more}");
        assert_eq!(texts(&config.advertise_peer_urls), ["http://127.0.0.1:2380"], "{more}");
        assert_eq!(config.initial_cluster[0].peer_urls, config.advertise_peer_urls, "{more}");
    }
}

#[test]
fn a_wildcard_is_the_only_socket_on_its_port() {
    let urls = "http://[::1]:2379,http://0.0.0.0:2379,http://[::]:2379,http://[::1]:2381";
    let config = load(&format!("--client-urls {urls}"), "").unwrap();
    assert_eq!(texts(&config.client_urls), ["http://0.0.0.0:2379", "http://[::1]:2381"]);
    let advertised = ["http://[::1]:2379", "http://10.0.0.7:2379", "http://[::1]:2381"];
    assert_eq!(texts(&config.advertise_client_urls), advertised);
}

#[test]
fn protections_that_are_not_asked_for_are_not_missed() {
    let file = "[security]\ncacert-path = ''\ncert-path = ''\nkey-path = ''\ncert-allowed-cn = ['example.com']\n\
                [security.encryption]\ndata-encryption-method = 'plaintext'";
    assert!(load("", file).is_ok());
}

#[test]
fn three_members() {
    let line = "--name pd2 --peer-urls http://127.0.0.1:2382 \
                --initial-cluster pd1=http://127.0.0.1:2381,pd2=http://127.0.0.1:2382,pd3=http://127.0.0.1:2383";
    let config = load(line, "").unwrap();
    let names: Vec<_> = config.initial_cluster.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, ["pd1", "pd2", "pd3"]);
}

#[test]
fn a_member_finds_itself_in_the_list_however_its_url_is_written() {
    for url in ["http://localhost:2380", "http://LOCALHOST:2380/", "http://127.0.0.1:2380"] {
        let config = load(&format!("--name a --initial-cluster a={url},b=http://b:2380"), "");
        assert!(config.is_ok(), "{url}: {config:?}");
    }
}

#[test]
fn errors_name_the_setting_and_the_expected_value() {
    let table = [
        ("", "[security.role]\nread = ['a']", "unknown key security.role (did you mean security.roles?)"),
        ("", "[securty.roles]\nread = ['a']", "unknown key securty (did you mean security?)"),
        ("", "[security.roles]\nraed = ['a']", "unknown key security.roles.raed"),
        ("", "[security]\nadmin = ['a']", "did you mean security.roles.admin?"),
        (
            "",
            "[schedule]\nlow-space-ratio = 1.5\nhigh-space-ratio = 0.9",
            "ignored: schedule.low-space-ratio",
        ),
        ("", "name = ", "is not TOML"),
        ("", "name = 'a'\nname = 'b'", "duplicate key"),
        ("", "name = 3", "name: text is expected, not 3"),
        ("", "name = 'a b'", "\"a b\" is not a valid name"),
        ("--name a=b", "", "\"a=b\" is not a valid name"),
        ("", "[schedule]\nmax-store-down-time = 30", "a duration such as \"30m\" is expected, not 30"),
        (
            "",
            "[schedule]\nmax-store-down-time = '30'",
            "schedule.max-store-down-time: \"30\" is not a duration",
        ),
        ("", "[schedule]\nleader-schedule-limit = 'x'", "schedule.leader-schedule-limit: a whole number"),
        ("", "[schedule]\nhalt-scheduling = 'yes'", "neither true nor false"),
        (
            "",
            "[replication]\nlocation-labels = 'zone'\nisolation-level = 'zone\u{a0}'",
            "isolation-level \"zone\\u{a0}\" has the invisible character U+00A0",
        ),
        (
            "--advertise-client-urls http://127.0.0.1:2380",
            "",
            "advertise-client-urls: http://127.0.0.1:2380 is a peer URL",
        ),
        (
            "--advertise-peer-urls http://127.0.0.1:2379",
            "",
            "advertise-peer-urls: http://127.0.0.1:2379 is a client URL",
        ),
        ("", "[replication]\nisolation-level = 'rack'", "isolation-level must be one of location-labels"),
        ("", "[schedule]\nlow-space-ratio = 0.5", "low-space-ratio should be larger than high-space-ratio"),
        (
            "",
            "cluster-version = '8'",
            "cluster-version: [PD:semver:ErrSemverNewVersion]8 is not in dotted-tri",
        ),
        (
            "",
            "[[schedule.schedulers]]\nkind = 'x'",
            "schedule.schedulers: schedulers-v2: a list of objects with type",
        ),
        ("", "[log]\nlevel = 'loud'", "log.level: \"loud\" is none of debug"),
        ("-L loud", "", "log.level: \"loud\" is none of debug"),
        ("--client-urls 127.0.0.1:2379", "", "client-urls: \"127.0.0.1:2379\""),
        ("--client-urls http://127.0.0.1", "", "the port is missing"),
        (
            "--peer-urls https://127.0.0.1:2380",
            "",
            "peer-urls: https://127.0.0.1:2380 needs TLS: set --cacert",
        ),
        ("--join https://10.0.0.1:2379", "", "join: https://10.0.0.1:2379 needs TLS"),
        ("--adopt https://10.0.0.1:2379", "", "--adopt: https://10.0.0.1:2379 needs TLS"),
        ("--peer-urls http://127.0.0.1:2379", "", "is also a client URL"),
        (
            "--advertise-client-urls http://0.0.0.0:1 --join http://10.0.0.1:2379",
            "",
            "advertise-client-urls: other machines cannot connect to http://0.0",
        ),
        (
            "--advertise-peer-urls http://[::]:1 --join http://10.0.0.1:2379",
            "",
            "advertise-peer-urls: other machines cannot connect to http://[::]:1",
        ),
        (
            "--name a --peer-urls http://0.0.0.0:1 --initial-cluster a=http://0.0.0.0:1,b=http://b:1",
            "",
            "initial-cluster: other machines cannot connect to http://0.0.0.0:1",
        ),
        (
            "--name a --advertise-peer-urls http://a:1 --initial-cluster a=http://a:9",
            "",
            "it has a at http://a:9, but advertise-peer-urls are http://a:1",
        ),
        (
            "",
            "[security]\ncacert-path = 'ca.pem'",
            "security.cert-path: it is missing, although another file",
        ),
        ("--cacert ca.pem --cert a.pem", "", "security.key-path: it is missing, although another file"),
        ("", "[security]\ncert-path = 'a.pem'\nkey-path = 'a.key'", "security.cacert-path: it is missing"),
        ("--cacert no/ca.pem --cert a.pem --key a.key", "", "security.cacert-path: no/ca.pem: No such file"),
        ("", "Lease = 3\nlease = 4", "lease: lease appears twice, in different letter case"),
        (
            "",
            "[schedule]\ndisable-make-up-replica = true\nenable-make-up-replica = true",
            "schedule.enable-make-up-replica: schedule.disable-make-up-replica says the opposite",
        ),
        (
            "--data-dir d --log-file d/logs/pd.log",
            "",
            "log.file.filename: d/logs/pd.log is inside the data directory d",
        ),
        ("--take-over old --join http://127.0.0.1:9", "", "--take-over: one member begins the switch"),
        ("--adopt http://a:1 --join http://a:9", "", "--adopt: one member begins the switch"),
        ("--adopt http://a:1 --take-over old", "", "--adopt: --take-over names another source"),
        ("--adopt http://127.0.0.1:2379", "", "--adopt: http://127.0.0.1:2379 is this member's own"),
        ("--shadow 10.0.0.1:2379", "", "--shadow: \"10.0.0.1:2379\""),
        ("--shadow https://a:1", "", "--shadow: https://a:1 needs TLS"),
        ("--shadow http://localhost:2379", "", "give it another one with --client-urls"),
        ("--shadow http://a:1", "data-dir = 'd'", "data-dir: a shadow keeps no data"),
        ("--shadow http://a:1 --join http://a:9", "", "join: a shadow keeps no data"),
        ("--shadow http://a:1 --initial-cluster a=http://a:9", "", "initial-cluster: a shadow keeps no data"),
        ("--shadow http://a:1 --adopt http://a:1", "", "--adopt: a shadow keeps no data"),
        ("--adopt 10.0.0.1:2379", "", "--adopt: \"10.0.0.1:2379\""),
        ("", "[security.encryption]\ndata-encryption-method = 'aes'", "data-encryption-method"),
        (
            "",
            "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\nmaster-key.type = 'kms'",
            "kms is not supported",
        ),
        (
            "",
            "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\nmaster-key.type = 'fil'",
            "master-key.type",
        ),
        (
            "",
            "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\nmaster-key.type = 'file'",
            "master-key.path: is missing",
        ),
        (
            "",
            "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\nmasterkey.type = 'file'",
            "unknown key",
        ),
        (
            "",
            "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\nmaster-key.path = '/k'",
            "would not be used",
        ),
        (
            "",
            "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\nmaster-key = { type = 'file', path = '/no/key' }",
            "/no/key",
        ),
        (
            "",
            "[security.encryption]\nmethod = 'aes128-ctr'\nmaster-key = { type = 'file', path = '/k' }",
            "unknown key",
        ),
        (
            "",
            "[security]\nencryption.data-encryption-method = 'aes128-ctr'\nmaster-key.type = 'file'",
            "unknown key",
        ),
        ("--advertise-client-urls http://a:1/x", "", "advertise-client-urls"),
        ("--join http://127.0.0.1:2379", "", "join: http://127.0.0.1:2379 is this member's own"),
        ("--join http://127.0.0.1:2379,http://127.0.0.1:2380", "", "is this member's own"),
        ("--join http://localhost:2379/", "", "is this member's own"),
        ("--peer-urls http://localhost:2379", "", "is also a client URL"),
        ("", "join = '127.0.0.1:3379'", "join: \"127.0.0.1:3379\""),
        (
            "--name a --join http://127.0.0.1:9 --initial-cluster a=http://127.0.0.1:2380",
            "",
            "join: initial-cluster lists only this member",
        ),
        ("--initial-cluster pd1", "", "\"pd1\" is not of the form name=http://host:port"),
        (
            "--name a --initial-cluster b=http://127.0.0.1:2380",
            "",
            "this member, a, is not in the list, which has only b",
        ),
        (
            "--name a --initial-cluster a=http://127.0.0.1:9",
            "",
            "it has a at http://127.0.0.1:9, but this member announces http://127.0.0.1:2380",
        ),
        ("--name a --initial-cluster a=http://127.0.0.1:2380,b=http://127.0.0.1:2380", "", "is listed twice"),
        ("--name a --initial-cluster a=http://127.0.0.1:2380,b=http://localhost:2380", "", "is listed twice"),
        (
            "--name a --initial-cluster a=http://127.0.0.1:2380,b=http://127.0.0.1:2379",
            "",
            "http://127.0.0.1:2379 is a client URL of this member",
        ),
        ("", "data-dir = \"new\u{a0}\"", "data-dir: new\u{a0} has the invisible character U+00A0"),
        ("", "name = \"pd\u{200b}\"", "has the invisible character U+200B"),
        ("", "election-interval = \"1000h\"", "election-interval: must be at most 50s"),
    ];
    for (line, file, words) in table {
        let error = load(line, file).expect_err(&format!("{line} {file}")).to_string();
        assert!(error.contains(words), "{line} {file}: {error}");
    }
    let many = (0..10).map(|i| format!("m{i}=http://127.0.0.1:{}", 2380 + i)).collect::<Vec<_>>().join(",");
    let error = load(&format!("--name m0 --initial-cluster {many}"), "").unwrap_err().to_string();
    assert_eq!(error, "initial-cluster: 10 members exceed the limit of 9");
}

#[test]
fn each_setting_is_accepted_in_any_letter_case() {
    for setting in catalog::of_file() {
        let value = match (&setting.default, setting.kind) {
            (Value::Null, SettingKind::Text) => "'x'".to_owned(),
            (Value::Null, SettingKind::Bool) => "true".to_owned(),
            (Value::Null, SettingKind::Duration) => "'1s'".to_owned(),
            (Value::Null, SettingKind::Any) => "{}".to_owned(),
            (Value::Null, SettingKind::Array) | (Value::Array(_), _) => "[]".to_owned(),
            (Value::Null, _) => "1".to_owned(),
            (default, _) => default.to_string(),
        };
        for typed in [setting.path.clone(), setting.path.to_uppercase()] {
            let file = File::parse(&format!("{typed} = {value}"), "file");
            assert!(file.is_ok(), "{typed} = {value}: {}", file.unwrap_err());
        }
    }
}

#[test]
fn limits_of_a_store_may_be_a_list() {
    let config =
        load("", "schedule.store-limit = { 1 = [5, 6], 2 = { add-peer = 7, remove-peer = 8 } }").unwrap();
    let kept =
        serde_json::json!({"1": {"add-peer": 5, "remove-peer": 6}, "2": {"add-peer": 7, "remove-peer": 8}});
    assert_eq!(config.stated["schedule.store-limit"], kept);
}

#[test]
fn each_template_of_a_release_starts_a_member() {
    for release in ["3", "4", "5", "6", "7", "8", "9"] {
        let mut file = String::new();
        for line in include_str!("released.tsv").lines().filter(|line| !line.starts_with('#')) {
            let [key, releases, value] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
            if releases.split(',').any(|one| one == release) {
                file.push_str(&format!("{key} = {value}\n"));
            }
        }
        let config = load("", &file).unwrap_or_else(|error| panic!("{release}: {error}"));
        assert_eq!((config.name.as_str(), config.log.rotation.bytes_max), ("pd", 300 << 20), "{release}");
        let reported = config.without_effect.join("\n");
        assert!(reported.contains("schedule.tolerant-size-ratio = "), "{release}: {reported}");
    }
}

#[test]
fn mistakes_with_which_tikv_pd_starts_are_reported_and_ignored() {
    for (line, words) in [
        ("nmae = 'pd1'", "unknown key nmae (did you mean name?)"),
        ("max-replicas = 3", "did you mean replication.max-replicas?"),
        ("replication.max_replicas = 3", "did you mean replication.max-replicas?"),
        ("nonsense.a = 1", "unknown key nonsense"),
        (r#""a\nb" = 1"#, r"unknown key a\nb"),
        ("schedule.leader-schedule-limit = -1", "at least 0 is expected, not -1"),
        ("schedule.max-store-down-time = '0s'", "should be at least 1ms"),
        ("schedule.split-merge-interval = '-1s'", "is not a duration"),
        ("schedule.split-merge-interval = 0", "a duration such as"),
        ("schedule.store-limit = 15", "schedule.store-limit: store-limit: an object"),
        ("replication.max-replicas = 0", "replication.max-replicas: max-replicas should between 1 and 64"),
        ("replication-mode.replication-mode = 'x'", "should be one of majority"),
        ("namespace-classifier = 1", "text is expected"),
    ] {
        let config = load_leniently("", &format!("{line}\nlease = 7")).unwrap();
        assert!(
            matches!(&config.file_mistakes[..], [one] if one.contains(words)),
            "{:?}",
            config.file_mistakes
        );
        assert_eq!(config.stated, [("lease", 7.into())].into(), "{line}");
    }
}

#[test]
fn any_prefix_of_the_web_page_lets_the_member_start() {
    for (given, used, warnings) in [("/ops/", "/ops", 0), ("/", "/dashboard", 0), ("a b", "/dashboard", 1)] {
        let config = load_leniently("", &format!("dashboard.public-path-prefix = '{given}'")).unwrap();
        assert_eq!(
            (config.dashboard.public_path_prefix.as_str(), config.file_mistakes.len()),
            (used, warnings)
        );
    }
}

#[test]
fn old_names_say_what_they_said() {
    let file = "[schedule]\ndisable-make-up-replica = true\nstore-balance-rate = 7\n\
                disable-remove-down-replica = false\nenable-remove-down-replica = true";
    let config = load("", file).unwrap();
    let stated = |name: &str| config.stated.get(name).cloned();
    assert_eq!(stated("schedule.enable-make-up-replica"), Some("false".into()));
    assert_eq!(stated("schedule.enable-remove-down-replica"), Some("true".into()));
    assert_eq!(stated("schedule.default-store-limit.remove-peer"), Some(7.into()));
    assert!(config.without_effect.is_empty(), "{:?}", config.without_effect);
}

#[test]
fn settings_without_effect_are_listed_with_their_values() {
    let file = r"
        schedule.schedulers = [{ type = 'Adjacent-Region', args = ['1'] }]
        schedule.split-scatter-schedule-limit = 16
        schedule.leader-schedule-policy = 'size'
        schedule.flexible-score = 1
        replication.location-labels = ['zone', 'host']
        replication.isolation-level = 'zone'
        pd-server.enable-gogc-tuner = false
        label-property.Reject-Leader = [{ key = 'zone', value = 'z1' }]
        label-property.prefer-leader = [{ key = 'zone', value = 'z2' }]
    ";
    let config = load("", file).unwrap();
    let settings = Settings::first(&config.stated);
    let reported: Vec<_> = settings
        .unapplied()
        .into_iter()
        .map(|one| (one.name, one.value, formats::Step::actions(&one.undo)))
        .collect();
    let line = |name, value: &str, undo: &str| (name, value.to_owned(), vec![undo.to_owned()]);
    let expected = [
        line(
            "label-property",
            r#"{"prefer-leader":[{"key":"zone","value":"z2"}]}"#,
            "pd-ctl config delete label-property prefer-leader zone z2",
        ),
        line(
            "schedule.schedulers-v2",
            "[\"adjacent-region 1\"]",
            "pd-ctl scheduler remove adjacent-region-scheduler",
        ),
        line(
            "schedule.split-scatter-schedule-limit",
            "16",
            "pd-ctl config set schedule.split-scatter-schedule-limit 4",
        ),
        line(
            "schedule.leader-schedule-policy",
            "\"size\"",
            "pd-ctl config set schedule.leader-schedule-policy count",
        ),
    ];
    assert_eq!(reported, expected);
    assert!(Settings::first(&Stated::new()).unapplied().is_empty(), "what nobody set");
    let adopted =
        "schedule.split-scatter-schedule-limit = 0\npd-server.dashboard-address = 'http://10.0.0.1:2379'";
    assert_eq!(Settings::first(&load("", adopted).unwrap().stated).unapplied(), [], "what tikv/pd set");
}

#[test]
fn high_space_ratio_is_reported_only_while_it_can_be_reset() {
    let reported = |low: f64| {
        let file = format!("schedule.high-space-ratio = 0.5\nschedule.low-space-ratio = {low}");
        Settings::first(&load("", &file).unwrap().stated).unapplied().len()
    };
    assert_eq!([0.6, 0.7, 0.8].map(reported), [0, 0, 1]);
}

#[test]
fn without_a_name_a_member_keeps_that_of_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let line = format!("--data-dir {}", data.display());
    assert_eq!(load(&line, "").unwrap().name, "pd-here", "a new directory");
    drop(pd_kv::data_dir::DataDir::open(&data, "pd-old-host").unwrap());
    let config = load(&line, "").unwrap();
    assert_eq!(
        (config.name.as_str(), config.initial_cluster[0].name.as_str()),
        ("pd-old-host", "pd-old-host")
    );
    // The command line of a container can also contain the host name.
    let line = format!("{line} --initial-cluster pd-here=http://127.0.0.1:2380");
    assert_eq!(load(&line, "").unwrap().initial_cluster[0].name, "pd-old-host");
    assert_eq!(
        load(&format!("{line} --name pd-here"), "").unwrap().name,
        "pd-here",
        "the directory refuses it"
    );
}

#[test]
fn levels_and_forms_of_the_log_are_read_in_any_letter_case() {
    for (typed, level) in [
        ("DEBUG", LogLevel::Debug),
        ("Info", LogLevel::Info),
        ("WARN", LogLevel::Warn),
        ("warning", LogLevel::Warn),
        ("Error", LogLevel::Error),
        ("FATAL", LogLevel::Error),
    ] {
        assert_eq!(load(&format!("-L {typed}"), "").unwrap().log.level, level, "{typed}");
    }
    for (typed, format) in
        [("Text", LogFormat::Text), ("JSON", LogFormat::Json), ("console", LogFormat::Text)]
    {
        assert_eq!(load("", &format!("log.format = '{typed}'")).unwrap().log.format, format, "{typed}");
    }
    assert!(!load("--dashboard OFF", "").unwrap().dashboard.enabled);
    assert!(load("--dashboard On", "").unwrap().dashboard.enabled);
}

#[test]
fn only_members_of_the_initial_cluster_may_start_a_group() {
    let both = "--join http://127.0.0.1:9 --initial-cluster a=http://127.0.0.1:2380,b=http://127.0.0.1:3380";
    let listed = load(&format!("--name a {both}"), "").unwrap();
    assert!(listed.may_begin() && listed.initial_cluster.len() == 2 && listed.join.len() == 1);
    let unlisted = load(&format!("--name c {both}"), "").unwrap();
    assert!(!unlisted.may_begin() && unlisted.initial_cluster[0].name == "c");
    assert!(!load("--name c --join http://127.0.0.1:9", "").unwrap().may_begin());
    assert!(load("--name c", "").unwrap().may_begin());
}

#[test]
fn empty_texts_in_the_file_mean_the_default() {
    let config = load("", "name = ''\ndata-dir = ''\njoin = ''\nclient-urls = ''").unwrap();
    assert_eq!((config.name.as_str(), config.data_dir.as_path()), ("pd-here", Path::new("default.pd-here")));
    assert_eq!(texts(&config.client_urls), ["http://127.0.0.1:2379"]);
}

#[test]
fn files_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let absent = dir.path().join("absent.toml");
    let error =
        Config::load(&Flags { config: Some(absent.clone()), ..Flags::default() }).unwrap_err().to_string();
    assert!(error.contains(&absent.display().to_string()), "{error}");
    let broken = dir.path().join("broken.toml");
    std::fs::write(&broken, "name = 'a'\n= 3\n").unwrap();
    let error =
        Config::load(&Flags { config: Some(broken.clone()), ..Flags::default() }).unwrap_err().to_string();
    assert!(error.contains(&broken.display().to_string()) && error.contains("line 2"), "{error}");
}
