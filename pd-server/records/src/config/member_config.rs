//! The settings that each member has for itself, in the format that [`sections!`] describes.

use serde_json::{Map, Value, json};

use super::setting::{Setting, SettingEffect, sections};
use super::value::{Flag, ReadableDuration, ReadableSize, hours, millis, seconds};
use super::{ConfigError, document, wrong};

sections! {
    /// The configuration of one member. The member reads it from its flags and its file at its start.
    MemberConfig {
        client_urls: Option<String> = None, AtStart, "URLs to listen on for clients";
        peer_urls: Option<String> = None, AtStart, "URLs to listen on for other members";
        advertise_client_urls: Option<String> = None, AtStart, "URLs that clients use to reach this member";
        advertise_peer_urls: Option<String> = None, AtStart, "URLs that other members use to reach this member";
        name: Option<String> = None, AtStart, "name of this member, which must be unique in the group";
        data_dir: Option<String> = None, AtStart, "directory for the member's data";
        force_new_cluster: bool = false, NotYet, "continue as the only member; use the flag `--force-new-cluster` instead";
        enable_grpc_gateway: bool = true, AtStart, "serve etcd's JSON gateway";
        initial_cluster: Option<String> = None, AtStart,
            "the initial members; after the first start, their URLs are only used to look for the leader";
        initial_cluster_state: String = "new".into(), NotYet,
            "whether the first start creates a group or joins an existing one", range: "new|existing";
        initial_cluster_token: String = "pd-cluster".into(), NotYet, "token that tells groups apart at their first start";
        join: String = String::new(), AtStart, "client URLs of the group to join";
        lease: u64 = 5, NotYet, "duration of the leader lease in seconds";
        log: Log = Log::default(), Section, "logs";
        max_concurrent_tso_proxy_streamings: i64 = 5000, NotYet, "maximum number of forwarded timestamp streams";
        tso_proxy_recv_from_client_timeout: ReadableDuration = hours(1), NotYet, "idle timeout of a forwarded timestamp stream";
        tso_save_interval: ReadableDuration = seconds(5), NotYet, "how far ahead timestamps are reserved";
        tso_update_physical_interval: ReadableDuration = millis(50), NotYet, "interval at which the physical part of timestamps is updated";
        enable_local_tso: bool = false, NotYet, "allocate timestamps per data centre (removed from tikv/pd)";
        metric: Metric = Metric::default(), Section, "metrics that are pushed";
        labels: Value = json!({}), NotYet, "labels of the member";
        quota_backend_bytes: ReadableSize = ReadableSize(8 << 30), AtStart,
            "size of all keys and their history above which other programs cannot write; a small disk lowers it";
        auto_compaction_mode: String = "periodic".into(), NotYet, "how etcd compacts old revisions", range: "periodic|revision";
        auto_compaction_retention_v2: String = "1h".into(), NotYet,
            "how much history etcd keeps when it compacts", path: "auto-compaction-retention".into();
        tick_interval: ReadableDuration = millis(500), NotYet, "length of a Raft tick";
        election_interval: ReadableDuration = seconds(3), AtStart,
            "shortest Raft election timeout, at most 50 s; if unset, it is reported as 3 s but follows the network, from 300 ms to 3 s";
        enable_prevote: bool = true, NotYet, "use Raft's pre-vote";
        max_request_bytes: u64 = 157286400, NotYet, "maximum request size in bytes";
        security: Security = Security::default(), Section, "TLS and encryption";
        dashboard: Dashboard = Dashboard::default(), Section, "the web page";
        controller: Controller = Controller::default(), Section, "resource control of clients";
        metering: Value = json!({}), OnlyShown, "what usage is measured, and where the results are sent";
        backup: Backup = Backup::default(), Section, "scheduled snapshots";
    }

    /// Scheduled snapshots.
    Backup {
        dir: String = String::new(), AtStart, "directory for scheduled snapshots of PD's state; if empty, none are written";
        interval: ReadableDuration = hours(1), AtStart, "time between two scheduled snapshots, at least 1 s";
        keep: u64 = 6, AtStart, "number of scheduled snapshots that the member keeps, at least 1";
    }

    /// Logs of a member.
    Log {
        level: String = "info".into(), AtOnce, "minimum log level";
        format: String = "text".into(), AtStart, "log format: text or json";
        disable_timestamp: bool = false, NotYet, "omit timestamps from log lines";
        file: LogFile = LogFile::default(), Section, "where the log is written";
        development: bool = false, NotYet, "log in development mode";
        disable_caller: bool = false, NotYet, "omit the source location from log lines";
        disable_stacktrace: bool = false, NotYet, "omit stack traces from the log";
        disable_error_verbose: bool = true, NotYet, "omit error details from the log";
        sampling: Value = Value::Null, NotYet, "drop repeated log lines";
        error_output_path: String = String::new(), NotYet, "file for the logger's own errors";
    }

    /// Files of a member's log.
    LogFile {
        filename: String = String::new(), AtStart, "log file; if empty, standard error";
        max_size: i64 = 0, AtStart, "size in MiB at which the log file is rotated; 0 means 300";
        max_days: i64 = 0, AtStart, "number of days to keep rotated log files; 0 keeps them forever";
        max_backups: i64 = 0, AtStart, "number of rotated log files to keep; 0 keeps all";
    }

    /// Metrics that are pushed.
    Metric {
        job: Option<String> = None, NotYet, "job name of pushed metrics";
        address: String = String::new(), NotYet, "address of a Prometheus Pushgateway";
        interval: ReadableDuration = seconds(15), NotYet, "interval at which metrics are pushed";
    }

    /// TLS and encryption.
    #[expect(non_snake_case, reason = "three names are tikv/pd's")]
    Security {
        cacert_path: String = String::new(), AtStart, "file with the trusted CA certificates; reloaded when it changes";
        cert_path: String = String::new(), AtStart, "file with the member's certificate; reloaded when it changes";
        key_path: String = String::new(), AtStart, "file with the member's private key; reloaded when it changes";
        cert_allowed_cn: Option<Vec<String>> = None, AtStart,
            "common names of the clients and members that may connect; if unset, any trusted certificate is accepted";
        allow_plain_text: bool = false, AtStart, "allow plain text alongside TLS, while a group migrates to or from TLS";
        roles: Roles = Roles::default(), Section, "who may do what; if none of these is set, everyone has full access";
        SSLCABytes: Value = Value::Null, OnlyShown, "never set";
        SSLCertBytes: Value = Value::Null, OnlyShown, "never set";
        SSLKEYBytes: Value = Value::Null, OnlyShown, "never set";
        redact_info_log: Value = json!(false), AtStart,
            "hide user keys and values in logs, errors and other messages; \"MARKER\" wraps them in markers instead";
        encryption: Encryption = Encryption::default(), Section, "encryption on disk";
    }

    /// Roles of certificates and tokens.
    Roles {
        read: Option<Vec<String>> = None, AtStart, "certificate common names with read-only access";
        operate: Option<Vec<String>> = None, AtStart, "certificate common names with the access that databases and daily operations need";
        admin: Option<Vec<String>> = None, AtStart, "certificate common names that may also remove stores and members, and manage users";
        store: Option<Vec<String>> = None, AtStart, "certificate common names of the stores";
        member: Option<Vec<String>> = None, AtStart, "certificate common names of the members";
        token_path: String = String::new(), AtStart, "token file, with a role, a name and a token on each line";
    }

    /// Encryption on disk.
    Encryption {
        data_encryption_method: String = "plaintext".into(), AtStart,
            "any value but plaintext encrypts the member's data, always with AES-256-GCM", range: "plaintext|aes128-ctr|aes192-ctr|aes256-ctr";
        data_key_rotation_period: ReadableDuration = hours(168), AtStart, "how long a data key is used for new data";
        master_key: MasterKey = MasterKey::default(), Section, "the key that encrypts the data keys";
    }

    /// The key that encrypts the data keys.
    MasterKey {
        r#type: String = "plaintext".into(), AtStart, "kind of the master key; kms is rejected", range: "plaintext|kms|file";
        key_id: String = String::new(), NotYet, "ID of the master key";
        region: String = String::new(), NotYet, "cloud region of the key management service";
        endpoint: String = String::new(), NotYet, "address of the key management service";
        path: String = String::new(), AtStart, "file with the master key, in 64 hexadecimal digits";
    }

    /// The web page.
    Dashboard {
        tidb_cacert_path: String = String::new(), NotYet, "CA certificate for connections to TiDB";
        tidb_cert_path: String = String::new(), NotYet, "certificate for connections to TiDB";
        tidb_key_path: String = String::new(), NotYet, "private key for connections to TiDB";
        public_path_prefix: String = String::new(), AtStart, "URL path prefix of the web page";
        temp_dir: String = String::new(), NotYet, "directory for temporary files";
        internal_proxy: bool = false, NotYet, "proxy dashboard requests instead of redirecting them";
        enable_telemetry: bool = false, NotYet, "report dashboard usage";
        enable_experimental: bool = false, NotYet, "show experimental features";
        disable_custom_prom_addr: bool = false, NotYet, "allow only the configured Prometheus address";
    }

    /// Resource control of clients.
    Controller {
        degraded_mode_wait_duration: ReadableDuration = seconds(0), AtStart,
            "how long clients wait for tokens before they continue in degraded mode";
        ltb_max_wait_duration: ReadableDuration = seconds(30), AtStart, "maximum time that a request waits for tokens";
        ltb_token_rpc_max_delay: ReadableDuration = seconds(1), AtStart, "maximum delay of a token request";
        request_unit: RequestUnit = RequestUnit::default(), Section, "what requests cost";
        enable_controller_trace_log: Flag = Flag(false), AtStart, "enable trace logging in clients";
        push_metrics_address: String = String::new(), AtStart, "address to which clients push their metrics";
        push_metrics_interval: ReadableDuration = seconds(0), AtStart, "interval at which clients push metrics";
    }

    /// What requests cost.
    RequestUnit {
        read_base_cost: f64 = 0.125, AtStart, "request units per read";
        read_per_batch_base_cost: f64 = 0.5, AtStart, "request units per batch of reads";
        read_cost_per_byte: f64 = 0.0000152587890625, AtStart, "request units per byte read";
        write_base_cost: f64 = 1.0, AtStart, "request units per write";
        write_per_batch_base_cost: f64 = 1.0, AtStart, "request units per batch of writes";
        write_cost_per_byte: f64 = 0.0009765625, AtStart, "request units per byte written";
        read_cpu_ms_cost: f64 = 0.3333333333333333, AtStart, "request units per millisecond of CPU time";
    }
}

impl MemberConfig {
    /// Reads the member's own settings. If a setting has several values, the last one applies.
    pub(super) fn read<'a>(
        given: impl Iterator<Item = (&'a &'static str, &'a Value)>,
    ) -> Result<Self, ConfigError> {
        let mut document = Map::new();
        given.for_each(|(name, value)| document::put(&mut document, name, value.clone()));
        serde_json::from_value(Value::Object(document))
            .map_err(|error| wrong("configuration", error.to_string()))
    }
}
