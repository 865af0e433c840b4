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
mod member_urls;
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
use self::member_urls::MemberUrls;
use self::unapplied::SCHEDULERS;
use crate::access::Rules;
use crate::address;

/// Maximum number of members of a group. More members make every write slower and do not make the group
/// safer.
pub const MEMBERS_MAX: usize = 9;

/// Maximum number of bytes of a value in the log. `GET /pd/api/v1/config` shows the complete value.
const LOGGED_BYTES_MAX: usize = 200;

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

        let identity = Identity::read(flags, &own, host)?;
        let urls = MemberUrls::read(&own, flagged.contains_key("join"), &identity, &tls, host)?;
        let Identity { name, data_dir, shadow, .. } = identity;
        let adopt = flags.adopt.as_deref().map(ServerUrl::parse).transpose();
        let adopt = adopt.map_err(|reason| wrong("--adopt", reason))?;
        urls.check_sources(flags, adopt.as_ref(), shadow.as_ref())?;
        urls.check_schemes(&tls)?;
        security::check_https(&tls, "--adopt", &adopt)?;
        security::check_https(&tls, "--shadow", &shadow)?;
        let missing_hosts = urls.check_hosts(&tls)?;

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

        urls.show_in(&mut own);
        own.name = Some(name.clone());
        own.data_dir = Some(absolute(&data_dir));
        own.log.level = log.level.name().to_owned();
        own.log.file.filename = log.file.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
        own.metric.job.get_or_insert_with(|| name.clone());

        // This may become the first configuration of the group, so it must be valid. Later, the group has its
        // own. A rule that an older version did not have must not keep a member from starting then.
        if data_dir::DataDir::is_new(&data_dir) {
            check_first_settings(&stated, &file_mistakes)?;
            // Any other switch asks the running tikv/pd for this setting.
            if let (Some(key), Some(_)) = (&file.tso_index, &flags.take_over) {
                return Err(wrong(key, file::TSO_INDEX_UNSUPPORTED));
            }
        }

        Ok(Self {
            name,
            named_data_dir: data_dir.clone(),
            force_new_cluster: flags.force_new_cluster,
            data_dir,
            client_urls: advertised::to_bind(&urls.client),
            peer_urls: if shadow.is_some() { Vec::new() } else { advertised::to_bind(&urls.peer) },
            advertise_client_urls: urls.advertised_client.urls,
            advertise_peer_urls: urls.advertised_peer.urls,
            initial_cluster: urls.initial_cluster,
            join: urls.join,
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

/// Who this member is, and where it keeps its data.
struct Identity {
    name: String,
    /// The member has been started before, so `initial-cluster` need not list its present name.
    has_history: bool,
    data_dir: PathBuf,
    shadow: Option<ServerUrl>,
}

impl Identity {
    fn read(flags: &Flags, own: &MemberConfig, host: &Host) -> Result<Self, ConfigError> {
        let directory = flags.data_dir.clone().or_else(|| own.data_dir.as_ref().map(PathBuf::from));
        let directory = directory.filter(|directory| *directory != Path::new(""));
        let shadow = shadow::source(flags, own, directory.is_some())?;
        let directory = directory.or_else(|| shadow.as_ref().map(|_| shadow::temporary_directory()));

        let given_name = own.name.clone().or_else(|| shadow.as_ref().map(|_| shadow::NAME.to_owned()));
        // The host name can change, but the member in the directory keeps its name.
        let kept_name = directory.as_deref().filter(|_| given_name.is_none()).and_then(data_dir::name_in);
        let has_history = kept_name.is_some() || directory.as_deref().is_some_and(data_dir::has_member);
        let name = given_name.or(kept_name).unwrap_or_else(|| format!("pd-{}", host.name));
        check_name(&name).map_err(|reason| wrong("name", reason))?;
        let is_new = || directory.as_deref().and_then(data_dir::name_in).as_deref() != Some(name.as_str());
        if let Some(found) = input::invisible(&name).filter(|_| is_new()) {
            return Err(wrong("name", format!("{name:?} has {found}; type it again")));
        }

        let data_dir = directory.unwrap_or_else(|| format!("default.{name}").into());
        check_new_path(&data_dir).map_err(|reason| wrong("data-dir", reason))?;
        Ok(Self { name, has_history, data_dir, shadow })
    }
}

fn check_first_settings(stated: &Stated, file_mistakes: &[String]) -> Result<(), ConfigError> {
    let first = Settings::first(stated);
    // The conflict may be with a default that has replaced an ignored value.
    let ignored: String = file_mistakes.iter().flat_map(|mistake| ["; ignored: ", mistake]).collect();
    first
        .validate(&ClusterConfig::default())
        .map_err(|error| wrong("configuration", format!("{error}{ignored}")))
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
