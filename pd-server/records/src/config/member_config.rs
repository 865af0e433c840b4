//! The items that each member has for itself. Each is defined only here. [`sections!`] describes the format.

use serde_json::{Map, Value, json};

use super::item::{Item, ItemEffect, sections};
use super::value::{Flag, ReadableDuration, ReadableSize, hours, millis, seconds};
use super::{ConfigError, document, wrong};

sections! {
    /// The configuration of one member. The member reads it from its flags and its file at its start.
    MemberConfig {
        client_urls: Option<String> = None, AtStart, "URLs at which the member listens for clients";
        peer_urls: Option<String> = None, AtStart, "URLs at which the member listens for other members";
        advertise_client_urls: Option<String> = None, AtStart, "URLs that clients use for the member";
        advertise_peer_urls: Option<String> = None, AtStart, "URLs that other members use for the member";
        name: Option<String> = None, AtStart, "the member's name, unique in its group";
        data_dir: Option<String> = None, AtStart, "folder for all data of the member";
        force_new_cluster: bool = false, NotYet, "start as a new group with one member";
        enable_grpc_gateway: bool = true, AtStart, "serve etcd's JSON gateway";
        initial_cluster: Option<String> = None, AtStart, "the members at the first start; later, their URLs are tried while no leader is known";
        initial_cluster_state: String = "new".into(), NotYet,
            "whether the group is new at the first start", range: "new|existing";
        initial_cluster_token: String = "pd-cluster".into(), NotYet, "distinguishes groups at the first start";
        join: String = String::new(), AtStart, "client URLs of the group to join";
        lease: u64 = 5, NotYet, "duration of the leader's lease in seconds";
        log: Log = Log::default(), Section, "logs";
        max_concurrent_tso_proxy_streamings: i64 = 5000, NotYet, "most timestamp streams that are forwarded at the same time";
        tso_proxy_recv_from_client_timeout: ReadableDuration = hours(1), NotYet, "time without a request after which a forwarded stream ends";
        tso_save_interval: ReadableDuration = seconds(5), NotYet, "time for which timestamps are reserved in advance";
        tso_update_physical_interval: ReadableDuration = millis(50), NotYet, "interval at which the physical part of timestamps is updated";
        enable_local_tso: bool = false, NotYet, "timestamps per data centre; tikv/pd no longer has them";
        metric: Metric = Metric::default(), Section, "metrics that are pushed";
        labels: Value = json!({}), NotYet, "labels of the member";
        quota_backend_bytes: ReadableSize = ReadableSize(8 << 30), NotYet, "size limit of etcd's database";
        auto_compaction_mode: String = "periodic".into(), NotYet, "how etcd's old revisions are removed", range: "periodic|revision";
        auto_compaction_retention_v2: String = "1h".into(), NotYet,
            "amount of etcd's old revisions that is kept", path: "auto-compaction-retention".into();
        tick_interval: ReadableDuration = millis(500), NotYet, "length of a Raft tick";
        election_interval: ReadableDuration = seconds(3), NotYet, "time without a leader after which an election starts";
        enable_prevote: bool = true, NotYet, "ask the other members before an election";
        max_request_bytes: u64 = 157286400, NotYet, "largest request in bytes";
        security: Security = Security::default(), Section, "TLS and encryption";
        dashboard: Dashboard = Dashboard::default(), Section, "the web page";
        controller: Controller = Controller::default(), Section, "resource control of clients";
        metering: Value = json!({}), OnlyShown, "what usage is measured, and where the results are sent";
    }

    /// Logs of a member.
    Log {
        level: String = "info".into(), AtOnce, "lowest level that is logged";
        format: String = "text".into(), AtStart, "format of the log";
        disable_timestamp: bool = false, NotYet, "omit the time in log lines";
        file: LogFile = LogFile::default(), Section, "where the log is written";
        development: bool = false, NotYet, "log for developers";
        disable_caller: bool = false, NotYet, "omit the position in the source code in log lines";
        disable_stacktrace: bool = false, NotYet, "omit stack traces in the log";
        disable_error_verbose: bool = true, NotYet, "omit details of errors in the log";
        sampling: Value = Value::Null, NotYet, "drop repeated log lines";
        error_output_path: String = String::new(), NotYet, "file for errors of the log itself";
    }

    /// Files of a member's log.
    LogFile {
        filename: String = String::new(), AtStart, "log file; empty: standard error";
        max_size: i64 = 0, AtStart, "size in MiB at which a new log file starts; 0: 300";
        max_days: i64 = 0, AtStart, "days for which old log files are kept; 0: for ever";
        max_backups: i64 = 0, AtStart, "number of old log files that are kept; 0: all";
    }

    /// Metrics that are pushed.
    Metric {
        job: Option<String> = None, NotYet, "job name of pushed metrics";
        address: String = String::new(), NotYet, "address to which metrics are pushed; empty: none";
        interval: ReadableDuration = seconds(15), NotYet, "interval at which metrics are pushed";
    }

    /// TLS and encryption.
    #[expect(non_snake_case, reason = "three names are tikv/pd's")]
    Security {
        cacert_path: String = String::new(), AtStart, "file of the trusted certificate authorities; read again when it changes";
        cert_path: String = String::new(), AtStart, "file of the member's certificate; read again when it changes";
        key_path: String = String::new(), AtStart, "file of the key of the member's certificate; read again when it changes";
        cert_allowed_cn: Option<Vec<String>> = None, AtStart, "common names of clients and members that may connect; none: all with a certificate";
        allow_plain_text: bool = false, AtStart, "also accept and use plain text, while a group moves to TLS or back";
        roles: Roles = Roles::default(), Section, "who may do what; without any item, access is open";
        SSLCABytes: Value = Value::Null, OnlyShown, "never set";
        SSLCertBytes: Value = Value::Null, OnlyShown, "never set";
        SSLKEYBytes: Value = Value::Null, OnlyShown, "never set";
        redact_info_log: Value = json!(false), AtStart, "keep keys and values of users out of logs, errors and other texts; \"MARKER\": put them into marks";
        encryption: Encryption = Encryption::default(), Section, "encryption on disk";
    }

    /// Roles of certificates and tokens.
    Roles {
        read: Option<Vec<String>> = None, AtStart, "common names of certificates that may read";
        operate: Option<Vec<String>> = None, AtStart, "common names of certificates that may do what databases and daily operation need";
        admin: Option<Vec<String>> = None, AtStart, "common names of certificates that may also remove stores and members, and manage users";
        store: Option<Vec<String>> = None, AtStart, "common names of the stores' certificates";
        member: Option<Vec<String>> = None, AtStart, "common names of the members' certificates";
        token_path: String = String::new(), AtStart, "file of tokens; each line has a role, a name and a token";
    }

    /// Encryption on disk.
    Encryption {
        data_encryption_method: String = "plaintext".into(), Refused,
            "how routes are encrypted on disk", range: "plaintext|aes128-ctr|aes192-ctr|aes256-ctr";
        data_key_rotation_period: ReadableDuration = hours(168), NotYet, "how long a data key is used";
        master_key: MasterKey = MasterKey::default(), Section, "the key that encrypts the data keys";
    }

    /// The key that encrypts the data keys.
    MasterKey {
        r#type: String = "plaintext".into(), NotYet, "kind of the master key", range: "plaintext|kms|file";
        key_id: String = String::new(), NotYet, "the master key's id";
        region: String = String::new(), NotYet, "region of the key service";
        endpoint: String = String::new(), NotYet, "address of the key service";
        path: String = String::new(), NotYet, "file of the master key";
    }

    /// The web page.
    Dashboard {
        tidb_cacert_path: String = String::new(), NotYet, "certificate authority of TiDB";
        tidb_cert_path: String = String::new(), NotYet, "certificate for connections to TiDB";
        tidb_key_path: String = String::new(), NotYet, "key of that certificate";
        public_path_prefix: String = String::new(), AtStart, "path prefix of the dashboard";
        temp_dir: String = String::new(), NotYet, "folder for temporary files";
        internal_proxy: bool = false, NotYet, "forward requests of the dashboard instead of redirecting them";
        enable_telemetry: bool = false, NotYet, "report how the dashboard is used";
        enable_experimental: bool = false, NotYet, "show experimental features";
        disable_custom_prom_addr: bool = false, NotYet, "allow only the configured Prometheus";
    }

    /// Resource control of clients.
    Controller {
        degraded_mode_wait_duration: ReadableDuration = seconds(0), NotYet, "time after which clients continue without tokens";
        ltb_max_wait_duration: ReadableDuration = seconds(30), NotYet, "longest wait for tokens";
        ltb_token_rpc_max_delay: ReadableDuration = seconds(1), NotYet, "longest delay of a call for tokens";
        request_unit: RequestUnit = RequestUnit::default(), Section, "what requests cost";
        enable_controller_trace_log: Flag = Flag(false), NotYet, "trace in the clients' logs";
        push_metrics_address: String = String::new(), NotYet, "where clients push their metrics";
        push_metrics_interval: ReadableDuration = seconds(0), NotYet, "interval at which clients push metrics";
    }

    /// What requests cost.
    RequestUnit {
        read_base_cost: f64 = 0.125, NotYet, "request units of a read";
        read_per_batch_base_cost: f64 = 0.5, NotYet, "request units of a batch of reads";
        read_cost_per_byte: f64 = 0.0000152587890625, NotYet, "request units of a byte read";
        write_base_cost: f64 = 1.0, NotYet, "request units of a write";
        write_per_batch_base_cost: f64 = 1.0, NotYet, "request units of a batch of writes";
        write_cost_per_byte: f64 = 0.0009765625, NotYet, "request units of a byte written";
        read_cpu_ms_cost: f64 = 0.3333333333333333, NotYet, "request units of a millisecond of CPU";
    }
}

impl MemberConfig {
    /// Reads the member's own items. If an item has several values, the last one applies.
    pub(super) fn read<'a>(
        given: impl Iterator<Item = (&'a &'static str, &'a Value)>,
    ) -> Result<Self, ConfigError> {
        let mut document = Map::new();
        given.for_each(|(name, value)| document::put(&mut document, name, value.clone()));
        serde_json::from_value(Value::Object(document))
            .map_err(|error| wrong("configuration", error.to_string()))
    }
}
