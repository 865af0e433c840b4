//! The configuration of this member and of the group. For the member's own settings, flags override the TOML
//! file, which overrides the defaults. The group's settings are replicated ([`ReplicatedConfig`]) and can be
//! changed at runtime, so the file only supplies their initial values.
//!
//! Keys and flags have the same names as in tikv/pd, and a key from any release of tikv/pd is accepted. If it
//! has no effect here, the log says so once at startup. Every setting is a field of `MemberConfig` or
//! [`ClusterConfig`].

mod advertised;
mod backup;
pub mod catalog;
mod cluster_config;
mod controller;
mod document;
mod draft;
mod encryption;
mod error;
mod file;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod host;
mod initial_cluster;
mod kind;
pub mod label;
mod log;
mod member_config;
mod old_names;
mod origin;
mod own;
#[cfg(test)]
mod page;
mod published_page;
mod range;
mod record;
mod replicated_config;
pub mod schedulers;
mod security;
mod setting;
mod settings;
mod shadow;
mod shown;
mod temporary_limits;
mod unapplied;
mod value;
pub mod version;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub use backup::BackupConfig;
pub use cluster_config::{ClusterConfig, StoreLimit};
pub use controller::{change_controller, controller_setting, ignored_controller_settings};
pub use draft::Draft;
pub use error::SettingError;
pub use initial_cluster::InitialMember;
pub use old_names::upgrade_schedule;
pub use origin::config_items;
pub use own::{LabelProperty, SchedulerEntry, default_schedulers};
use pd_kv::data_dir;
use pd_kv::redaction::{Redaction, user_data};
pub use pd_process::Flags;
pub use pd_process::logging::{LogConfig, LogFormat, LogLevel, Rotation};
pub use published_page::mark_as_inherited;
pub use record::caller;
pub use replicated_config::{ConfigChangeError, ReplicatedConfig};
use serde_json::Value;
pub use settings::{Settings, Stated};
pub use shown::{default_document, process_document, schedule_section};
use tls::Tls;
pub use unapplied::Unapplied;
pub use value::{Flag, ReadableDuration, ServerUrl, format_duration, parse_duration};

use self::file::File;
use self::host::Host;
use self::member_config::{Dashboard, MemberConfig};
use self::unapplied::SCHEDULERS;
use crate::access::Rules;
use crate::address;

/// Maximum number of members of a group. More members make every write slower and do not make the group
/// safer.
pub const MEMBERS_MAX: usize = 9;

/// Maximum number of bytes of a value in the log. `GET /pd/api/v1/config` shows the complete value.
const LOGGED_BYTES_MAX: usize = 200;

/// Without a scheme, which depends on TLS.
const DEFAULT_CLIENT_URLS: &str = "127.0.0.1:2379";
const DEFAULT_PEER_URLS: &str = "127.0.0.1:2380";
const DEFAULT_PAGE_PREFIX: &str = "/dashboard";

#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    pub name: String,
    /// Directory for all data of the member.
    pub data_dir: PathBuf,
    /// The directory that `--data-dir` names. After a switch in place, `data_dir` is a subdirectory of it.
    pub named_data_dir: PathBuf,
    pub force_new_cluster: bool,
    /// URLs to listen on for clients.
    pub client_urls: Vec<ServerUrl>,
    /// URLs to listen on for other members.
    pub peer_urls: Vec<ServerUrl>,
    /// URLs at which clients reach this member.
    pub advertise_client_urls: Vec<ServerUrl>,
    /// URLs at which other members reach this member.
    pub advertise_peer_urls: Vec<ServerUrl>,
    /// The first members of the group, including this one.
    pub initial_cluster: Vec<InitialMember>,
    /// Client or peer URLs of a group. At its first start, the member joins this group if it runs. Empty if
    /// the member can only start a new group.
    pub join: Vec<ServerUrl>,
    /// Data directory of the tikv/pd cluster that is taken over at the first start.
    pub take_over: Option<PathBuf>,
    /// Client URL of a running tikv/pd whose cluster is taken over at the first start.
    pub adopt: Option<ServerUrl>,
    /// Client URL of the tikv/pd that this server only watches. `data_dir` is then temporary, and `peer_urls`
    /// is empty.
    pub shadow: Option<ServerUrl>,
    pub log: LogConfig,
    pub backup: Option<BackupConfig>,
    pub dashboard: DashboardConfig,
    /// How this member protects its connections.
    pub tls: Tls,
    /// A warning for each advertised URL whose host the certificate lacks.
    pub missing_hosts: Vec<String>,
    /// The roles of callers. `None` if access is open.
    pub rules: Option<Arc<Rules>>,
    /// How logs show user data.
    pub redaction: Redaction,
    pub encryption: pd_kv::encryption::Encryption,
    /// The member's own settings as they are shown, including those without effect.
    own: MemberConfig,
    /// The values of the file. The replicated settings among them count at the first start of the group.
    pub stated: Stated,
    /// Settings that a flag sets, by their names in the file.
    pub flagged: BTreeSet<&'static str>,
    /// The `election-interval`, if the file sets it. Its default is only shown, as that of tikv/pd.
    pub election_interval: Option<Duration>,
    /// Start although the wall clock may be wrong.
    pub accept_clock: bool,
    /// Known flags and keys without effect, as `key = value`.
    pub without_effect: Vec<String>,
    /// A warning for each key of the file that is ignored, because it is unknown or its value is unusable.
    pub file_mistakes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DashboardConfig {
    /// True if the page is served.
    pub enabled: bool,
    /// Path prefix of the page.
    pub public_path_prefix: String,
}

/// Why flags or a configuration file are rejected. The text names the flag, key or file, and what would be
/// valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

impl Config {
    /// `quota-backend-bytes`. As in tikv/pd, 0 stands for the default.
    pub fn quota_bytes(&self) -> u64 {
        match self.own.quota_backend_bytes.0 {
            0 => MemberConfig::default().quota_backend_bytes.0,
            bytes => bytes,
        }
    }

    /// The first record of the clients' resource control, unless the file leaves it at its defaults.
    pub fn first_controller(&self) -> Option<String> {
        let record = |own: &MemberConfig| serde_json::to_string(&own.controller).ok();
        record(&self.own).filter(|own| Some(own) != record(&MemberConfig::default()).as_ref())
    }

    /// Combines the flags, the file that they name, and the defaults, and checks the result.
    pub fn load(flags: &Flags) -> Result<Self, ConfigError> {
        let file = flags.config.as_deref().map(File::read).transpose()?.unwrap_or_default();
        Self::resolve(flags, &file, &Host::here())
    }

    /// True if this member can start a new group. Otherwise it can only join one.
    pub fn may_begin(&self) -> bool {
        self.join.is_empty() || self.initial_cluster.len() > 1
    }

    /// True if everybody who reaches this member may do everything, and other machines can reach it.
    pub fn is_open(&self) -> bool {
        self.rules.is_none() && self.client_urls.iter().any(|url| !address::is_local(&url.to_string()))
    }

    /// Whether this member serves etcd's JSON gateway.
    pub fn has_etcd_gateway(&self) -> bool {
        self.own.enable_grpc_gateway
    }

    fn resolve(flags: &Flags, file: &File, host: &Host) -> Result<Self, ConfigError> {
        let stated = file.stated();
        let flagged: Stated = flags.given().map(|(key, text)| (key, text.into())).collect();
        let mut own = MemberConfig::read(stated.iter().chain(&flagged))?;
        let tls = security::tls(&own.security)?;
        let rules = security::rules(&own.security.roles, &tls)?;
        let redaction = security::redaction(&own.security.redact_info_log)?;
        let directory = flags.data_dir.clone().or_else(|| own.data_dir.as_ref().map(PathBuf::from));
        let directory = directory.filter(|directory| *directory != Path::new(""));
        let shadow = shadow::source(flags, &own, directory.is_some())?;
        let directory = directory.or_else(|| shadow.as_ref().map(|_| shadow::temporary_directory()));
        let given_name = own.name.clone().or_else(|| shadow.as_ref().map(|_| shadow::NAME.to_owned()));
        // The host name can change, but the member in the directory keeps its name.
        let kept_name = directory.as_deref().filter(|_| given_name.is_none()).and_then(data_dir::name_in);
        let is_kept_name = kept_name.is_some();
        let name = given_name.or(kept_name).unwrap_or_else(|| format!("pd-{}", host.name));
        check_name(&name).map_err(|reason| wrong("name", reason))?;
        let is_new = || directory.as_deref().and_then(data_dir::name_in).as_deref() != Some(name.as_str());
        if let Some(found) = input::invisible(&name).filter(|_| is_new()) {
            return Err(wrong("name", format!("{name:?} has {found}; type it again")));
        }
        let data_dir = directory.unwrap_or_else(|| format!("default.{name}").into());
        check_new_path(&data_dir).map_err(|reason| wrong("data-dir", reason))?;

        let urls = |key: &str, given: &Option<String>, default: &str| {
            ServerUrl::parse_list(given.as_deref().unwrap_or(default)).map_err(|reason| wrong(key, reason))
        };
        let at_default = |address: &str| format!("{}://{address}", tls.scheme());
        let client_urls = urls("client-urls", &own.client_urls, &at_default(DEFAULT_CLIENT_URLS))?;
        let peer_urls = urls("peer-urls", &own.peer_urls, &at_default(DEFAULT_PEER_URLS))?;
        let join = match own.join.as_str() {
            "" if !flagged.contains_key("join") => Vec::new(),
            text => ServerUrl::parse_list(text).map_err(|reason| wrong("join", reason))?,
        };
        let listed = own.initial_cluster.as_deref().map(initial_cluster::parse).transpose();
        let mut listed = listed.map_err(|reason| wrong("initial-cluster", reason))?;
        let members = listed.as_deref().unwrap_or_default();
        let other_members = advertised::other_members(members, &name, &join);
        advertised::check_reachable(members.iter().flat_map(|member| &member.peer_urls), &other_members)
            .map_err(|reason| wrong("initial-cluster", reason))?;
        let advertise = |key: &str, text: &str| {
            let urls = ServerUrl::parse_list(text).map_err(|reason| wrong(key, reason))?;
            advertised::check_reachable(&urls, &other_members).map_err(|reason| wrong(key, reason))?;
            Ok::<_, ConfigError>(advertised::all_dialled(&urls))
        };
        // Each list comes with the setting that it follows from, so that errors name a setting that the user
        // has given.
        let (client_key, advertise_client_urls) = match &own.advertise_client_urls {
            Some(text) => ("advertise-client-urls", advertise("advertise-client-urls", text)?),
            None => ("client-urls", advertised::by_default(&client_urls, host)),
        };
        let own_entry = members.iter().find(|member| member.name == name);
        let dialled = advertised::all_dialled(&peer_urls);
        let (peer_key, advertise_peer_urls) = match &own.advertise_peer_urls {
            Some(text) => ("advertise-peer-urls", advertise("advertise-peer-urls", text)?),
            // `initial-cluster` may repeat the wildcard of `peer-urls`.
            None if own_entry.is_some_and(|entry| advertised::all_dialled(&entry.peer_urls) == dialled) => {
                ("peer-urls", dialled)
            }
            None => ("peer-urls", advertised::by_default(&peer_urls, host)),
        };
        for member in listed.iter_mut().flatten() {
            member.peer_urls = advertised::all_dialled(&member.peer_urls);
        }
        // Rejects a URL that is in another list, too.
        let apart = |key: &str, urls: &[ServerUrl], others: &[ServerUrl], reason: &str| {
            let both = urls.iter().find(|url| url.is_in(others));
            both.map_or(Ok(()), |url| Err(wrong(key, format!("{url} is {reason}"))))
        };
        let is_for_clients = "a client URL of this member; members find each other at peer URLs";
        let is_for_members = "a peer URL of this member; use a client URL";
        apart(
            "peer-urls",
            &client_urls,
            &peer_urls,
            "also a client URL; clients and members need separate ports",
        )?;
        apart(client_key, &advertise_client_urls, &peer_urls, is_for_members)?;
        apart(peer_key, &advertise_peer_urls, &client_urls, is_for_clients)?;
        let alone = || vec![InitialMember { name: name.clone(), peer_urls: advertise_peer_urls.clone() }];
        let initial_cluster = match listed {
            Some(listed) => {
                let is_listed = listed.iter().any(|member| member.name == name);
                if is_listed && listed.len() == 1 && !join.is_empty() {
                    // While the existing group cannot be reached, no other member would prevent this one from
                    // starting a second group.
                    let reason = "initial-cluster lists only this member; list the other members, or remove join to start a single-member group";
                    return Err(wrong("join", reason));
                }
                // A member that is not in the list can only join a group, or already belongs to one.
                if is_listed || join.is_empty() && !is_kept_name { listed } else { alone() }
            }
            None => alone(),
        };
        let is_advertised = own.advertise_peer_urls.is_some();
        initial_cluster::check_own_place(&initial_cluster, &name, &advertise_peer_urls, is_advertised)
            .map_err(|reason| wrong("initial-cluster", reason))?;
        let for_clients = [client_urls.as_slice(), &advertise_client_urls].concat();
        for member in &initial_cluster {
            apart("initial-cluster", &member.peer_urls, &for_clients, is_for_clients)?;
        }
        let known = [for_clients.as_slice(), &peer_urls, &advertise_peer_urls].concat();
        // All members can share the same `join` line, which then also names this member.
        let (mine, join): (Vec<_>, Vec<_>) = join.into_iter().partition(|url| url.is_in(&known));
        if let (Some(url), true) = (mine.first(), join.is_empty()) {
            return Err(wrong(
                "join",
                format!("{url} is this member's own URL; use the URL of a running member"),
            ));
        }

        let adopt = flags.adopt.as_deref().map(ServerUrl::parse).transpose();
        let adopt = adopt.map_err(|reason| wrong("--adopt", reason))?;
        let is_own = "this member's own URL; use a client URL of the running tikv/pd";
        apart("--adopt", adopt.as_slice(), &known, is_own)?;
        let is_taken = "also the shadow's own URL; give it another one with --client-urls";
        apart("--shadow", shadow.as_slice(), &for_clients, is_taken)?;
        if adopt.is_some() && flags.take_over.is_some() {
            return Err(wrong("--adopt", "--take-over names another source; use only one of the two flags"));
        }
        let source = flags.take_over.as_ref().map(|_| "--take-over").or(adopt.as_ref().map(|_| "--adopt"));
        if let Some(flag) = source.filter(|_| initial_cluster.len() > 1 || !join.is_empty()) {
            let reason = "one member takes the cluster over; start it without join and without other members in initial-cluster, and let the others join afterwards";
            return Err(wrong(flag, reason));
        }
        let owned = [
            ("client-urls", &client_urls),
            ("peer-urls", &peer_urls),
            (client_key, &advertise_client_urls),
            (peer_key, &advertise_peer_urls),
        ];
        for (key, urls) in owned {
            security::check_https(&tls, key, urls)?;
            security::check_own(&tls, key, urls)?;
        }
        let first_members = initial_cluster.iter().flat_map(|member| &member.peer_urls);
        security::check_https(&tls, "initial-cluster", first_members)?;
        security::check_https(&tls, "join", &join)?;
        security::check_https(&tls, "--adopt", &adopt)?;
        security::check_https(&tls, "--shadow", &shadow)?;
        // Nobody connects to the peer URLs of a group of one.
        let is_alone = initial_cluster.len() == 1 && join.is_empty();
        let used_peer_urls: &[ServerUrl] = if is_alone { &[] } else { &advertise_peer_urls };
        let missing_hosts = security::check_hosts(&tls, &advertise_client_urls, used_peer_urls)?;
        // etcd has the same limit, so no file of a tikv/pd exceeds it.
        if own.election_interval.0 > Duration::from_secs(50) {
            return Err(wrong(
                "election-interval",
                "must be at most 50s, because every failover takes that long",
            ));
        }
        let log = log::read(flags, &own.log)?;
        log::check_place(&log, &data_dir).map_err(|reason| wrong("log.file.filename", reason))?;
        let backup = BackupConfig::read(&own.backup, &data_dir)?.filter(|_| shadow.is_none());
        let mut without_effect = file.without_effect();
        without_effect.extend(flags.without_effect());
        let mut file_mistakes = file.mistakes.clone();
        let encryption = encryption::read(&own.security.encryption, &stated, &mut file_mistakes)?;
        let dashboard = dashboard_config(flags, &own.dashboard, &mut file_mistakes)?;

        own.client_urls = Some(join_urls(&client_urls));
        own.peer_urls = Some(join_urls(&peer_urls));
        own.advertise_client_urls = Some(join_urls(&advertise_client_urls));
        own.advertise_peer_urls = Some(join_urls(&advertise_peer_urls));
        own.name = Some(name.clone());
        own.data_dir = Some(absolute(&data_dir));
        own.initial_cluster = Some(initial_cluster::join(&initial_cluster));
        own.join = join_urls(&join);
        own.log.level = log.level.name().to_owned();
        own.log.file.filename = log.file.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
        own.metric.job.get_or_insert_with(|| name.clone());
        // This may become the first configuration of the group, so it must be valid. Later, the group has its
        // own. A rule that an older version did not have must not keep a member from starting then.
        if data_dir::DataDir::is_new(&data_dir) {
            let first = Settings::first(&stated);
            // The conflict may be with a default that has replaced an ignored value.
            let ignored: String = file_mistakes.iter().flat_map(|mistake| ["; ignored: ", mistake]).collect();
            first
                .validate(&ClusterConfig::default())
                .map_err(|error| wrong("configuration", format!("{error}{ignored}")))?;
        }
        Ok(Self {
            name,
            named_data_dir: data_dir.clone(),
            force_new_cluster: flags.force_new_cluster,
            data_dir,
            client_urls: advertised::to_bind(&client_urls),
            peer_urls: if shadow.is_some() { Vec::new() } else { advertised::to_bind(&peer_urls) },
            advertise_client_urls,
            advertise_peer_urls,
            initial_cluster,
            join,
            take_over: flags.take_over.clone(),
            adopt,
            shadow,
            log,
            backup,
            dashboard,
            tls,
            missing_hosts,
            rules,
            redaction,
            encryption,
            election_interval: stated.contains_key("election-interval").then_some(own.election_interval.0),
            own,
            stated,
            flagged: flagged.into_keys().collect(),
            accept_clock: flags.accept_clock,
            without_effect,
            file_mistakes,
        })
    }
}

fn dashboard_config(
    flags: &Flags,
    given: &Dashboard,
    mistakes: &mut Vec<String>,
) -> Result<DashboardConfig, ConfigError> {
    let asked = flags.dashboard.as_deref().unwrap_or("on");
    let enabled = input::choose(asked, &[("on", true), ("off", false)])
        .ok_or_else(|| wrong("dashboard", format!("{asked:?} is neither on nor off")))?;
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '-' | '_' | '.');
    let prefix = match given.public_path_prefix.trim_end_matches('/') {
        "" => DEFAULT_PAGE_PREFIX,
        prefix if prefix.starts_with('/') && !prefix.contains("//") && prefix.chars().all(plain) => prefix,
        prefix => {
            mistakes.push(format!(
                "dashboard.public-path-prefix: {prefix:?} is not a path such as /dashboard, with only letters, digits and - _ ."
            ));
            DEFAULT_PAGE_PREFIX
        }
    };
    Ok(DashboardConfig { enabled, public_path_prefix: prefix.to_owned() })
}

/// Rejects a new path with an invisible character. Such characters come from pasted text, and would create
/// another directory than intended.
fn check_new_path(path: &Path) -> Result<(), String> {
    match input::invisible(&path.to_string_lossy()) {
        Some(found) if !path.exists() => Err(format!("{} has {found}; type it again", path.display())),
        Some(_) | None => Ok(()),
    }
}

pub fn check_name(name: &str) -> Result<(), String> {
    // The name appears in lists and paths.
    let bad = |c: char| c.is_whitespace() || c.is_control() || matches!(c, ',' | '=' | '/');
    if name.is_empty() || name.len() > 255 || name.contains(bad) {
        return Err(format!(
            "{name:?} is not a valid name: use 1 to 255 bytes without spaces, commas, slashes or equals signs"
        ));
    }
    Ok(())
}

fn join_urls<'a>(urls: impl IntoIterator<Item = &'a ServerUrl>) -> String {
    urls.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn absolute(directory: &Path) -> String {
    std::path::absolute(directory).as_deref().unwrap_or(directory).display().to_string()
}

/// The value of a replicated setting for logs. Settings of schedulers have key ranges of users.
fn logged_setting(name: &str, value: &Value) -> String {
    let text = logged(value);
    if name == SCHEDULERS { user_data(&text).into_owned() } else { text }
}

/// A value for logs and messages. A long value is truncated.
fn logged(value: &Value) -> String {
    let mut text = value.to_string();
    if text.len() > LOGGED_BYTES_MAX {
        let whole = text.len();
        text.truncate(text.floor_char_boundary(LOGGED_BYTES_MAX));
        text.push_str(&format!("... ({whole} bytes)"));
    }
    text
}

fn wrong(key: &str, reason: impl std::fmt::Display) -> ConfigError {
    ConfigError(format!("{key}: {reason}"))
}

#[cfg(test)]
mod tests;
