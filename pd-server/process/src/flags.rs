//! The command line.

#![allow(rustdoc::invalid_html_tags, reason = "the comments are the text of --help")]

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{CommandFactory, Parser};
use input::Generate;

/// pd-rs, a placement driver for TiKV: allocates timestamps and IDs, tracks where every Region is, and
/// schedules replicas.
///
/// Without flags, it starts a single-member group on 127.0.0.1:2379 and keeps its data in ./default.<name>.
/// Flags override the configuration file.
///
/// Exit codes: 0 after a stop signal or after the member is removed from the group; 78 if it can never start
/// with this data directory; 2 for an unknown flag or a missing value; 1 for any other failure.
#[derive(Clone, Debug, Default, Parser)]
#[command(name = "pd-server", disable_version_flag = true)]
pub struct Flags {
    /// Print the version and exit
    #[arg(long, short = 'V')]
    pub version: bool,

    /// Print the man page or shell completions, and exit
    #[arg(long, value_name = "KIND", ignore_case = true)]
    pub generate: Option<Generate>,

    /// Configuration file in TOML, with the same keys as tikv/pd
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Validate the flags and the configuration file, and exit
    #[arg(
        long,
        value_name = "true|false",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        default_value = "false",
        hide_default_value = true,
        hide_possible_values = true,
        action = clap::ArgAction::Set
    )]
    pub config_check: bool,

    /// Name of this member, which must be unique in the group [default: pd-<hostname>]
    #[arg(long)]
    pub name: Option<String>,

    /// Directory for the member's data [default: default.<name>]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,

    /// Comma-separated URLs to listen on for clients [default: http://127.0.0.1:2379]
    #[arg(long, value_name = "URLS")]
    pub client_urls: Option<String>,

    /// Comma-separated URLs to listen on for other members [default: http://127.0.0.1:2380]
    #[arg(long, value_name = "URLS")]
    pub peer_urls: Option<String>,

    /// URLs that clients use to reach this member [default: --client-urls, with 0.0.0.0 replaced by
    /// this machine's address]
    #[arg(long, value_name = "URLS")]
    pub advertise_client_urls: Option<String>,

    /// URLs that other members use to reach this one [default: --peer-urls, with 0.0.0.0 replaced by
    /// this machine's address]
    #[arg(long, value_name = "URLS")]
    pub advertise_peer_urls: Option<String>,

    /// The initial members, as comma-separated name=peer-URL pairs. After the first start, the URLs are only
    /// used to look for the leader [default: only this member]
    #[arg(long, value_name = "MEMBERS")]
    pub initial_cluster: Option<String>,

    /// Join a running group at the first start, given comma-separated client or peer URLs of its members.
    /// Together with --initial-cluster, join the group if it is running, and otherwise create it
    #[arg(long, value_name = "URLS")]
    pub join: Option<String>,

    /// At the first start, switch from the tikv/pd that has this data directory. Stop tikv/pd first
    #[arg(long, value_name = "DIR")]
    pub take_over: Option<PathBuf>,

    /// At the first start, switch from the tikv/pd running at this client URL, and stop that
    /// tikv/pd. Run `pd-ctl adopt --check` first to see what is migrated
    #[arg(long, value_name = "URL")]
    pub adopt: Option<String>,

    /// Only watch the cluster of the tikv/pd running at this client URL, and show how pd-rs would see it. A
    /// shadow changes nothing there, serves no stores or timestamps, and keeps no data
    #[arg(long, value_name = "URL")]
    pub shadow: Option<String>,

    /// Continue as the only member, with all its state, after a majority was lost for good. Use it on one
    /// member only. It counts once, so later starts may keep it
    #[arg(long)]
    pub force_new_cluster: bool,

    /// Minimum log level: debug, info, warn or error [default: info]
    #[arg(long, short = 'L', value_name = "LEVEL")]
    pub log_level: Option<String>,

    /// File to append the log to [default: standard error]
    #[arg(long, value_name = "FILE")]
    pub log_file: Option<PathBuf>,

    /// Address of a Prometheus Pushgateway. Accepted but ignored, because Prometheus scrapes /metrics
    #[arg(long, value_name = "ADDRESS")]
    pub metrics_addr: Option<String>,

    /// PEM file with the trusted CA certificates. TLS also requires --cert and --key
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<PathBuf>,

    /// PEM file with this member's certificate
    #[arg(long, value_name = "FILE")]
    pub cert: Option<PathBuf>,

    /// PEM file with this member's private key
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,

    /// Serve the web page: on or off [default: on]
    #[arg(long, value_name = "ON|OFF")]
    pub dashboard: Option<String>,

    /// Start even if the wall clock looks wrong, because a file in the data directory is dated in the future
    /// or the system reports that its clock is not synchronised
    #[arg(long)]
    pub accept_clock: bool,
}

impl Flags {
    /// Reads the command line of this process. Exits after `--help` or an invalid flag.
    pub fn of_process() -> Self {
        Self::parse_from(without_empty(std::env::args_os().map(with_two_dashes)))
    }

    /// A given flag that is known but has no effect.
    pub fn without_effect(&self) -> Option<String> {
        let address = self.metrics_addr.as_deref().filter(|address| !address.is_empty())?;
        Some(format!("--metrics-addr = {address:?}"))
    }

    /// The values of the given flags, each with its key in the configuration file.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, String)> {
        let text = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let given = [
            ("name", self.name.clone()),
            ("data-dir", text(&self.data_dir)),
            ("client-urls", self.client_urls.clone()),
            ("peer-urls", self.peer_urls.clone()),
            ("advertise-client-urls", self.advertise_client_urls.clone()),
            ("advertise-peer-urls", self.advertise_peer_urls.clone()),
            ("initial-cluster", self.initial_cluster.clone()),
            ("join", self.join.clone()),
            ("log.level", self.log_level.clone()),
            ("log.file.filename", text(&self.log_file)),
            ("security.cacert-path", text(&self.cacert)),
            ("security.cert-path", text(&self.cert)),
            ("security.key-path", text(&self.key)),
        ];
        given.into_iter().filter_map(|(name, text)| Some((name, text?)))
    }
}

/// Go programs accept long flags with one dash, and chat programs replace two dashes with one long dash. Many
/// guides contain such lines, so both are accepted.
fn with_two_dashes(argument: OsString) -> OsString {
    let rest = argument.to_str().and_then(|text| text.strip_prefix(['-', '–', '—']));
    let name = rest.map(|rest| rest.split('=').next().unwrap_or(rest));
    let is_known = |name: &&str| Flags::command().get_arguments().any(|flag| flag.get_long() == Some(*name));
    match (rest, name.filter(is_known)) {
        (Some(rest), Some(_)) => format!("--{rest}").into(),
        _ => argument,
    }
}

/// Leaves out flags with an empty value. In scripts they come from a variable that is not set, and the tools
/// of Go use the default then.
fn without_empty(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let command = Flags::command();
    let takes_value = |flag: &OsString| {
        let name = flag.to_str().and_then(|flag| flag.strip_prefix("--"));
        let found = command.get_arguments().find(|known| name.is_some() && known.get_long() == name);
        found.is_some_and(|known| known.get_action().takes_values())
    };
    let mut arguments = arguments.peekable();
    let mut kept = Vec::new();
    while let Some(argument) = arguments.next() {
        let flag = argument.to_str().and_then(|text| text.strip_suffix('=')).map(OsString::from);
        if flag.is_some_and(|flag| takes_value(&flag)) {
            continue;
        }
        if takes_value(&argument) && arguments.next_if(|next| next.is_empty()).is_some() {
            continue;
        }
        kept.push(argument);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_value_counts_as_none() {
        let read = |line: &[&str]| without_empty(line.iter().map(OsString::from));
        assert_eq!(
            read(&["pd-server", "--join=", "--cacert", "", "--name", "pd"]),
            ["pd-server", "--name", "pd"]
        );
        for line in [["--name", "pd="], ["--version", ""], ["--nothing=", ""], ["--name=a=", "-V"]] {
            assert_eq!(read(&line), line);
        }
    }

    #[test]
    fn the_check_of_the_configuration_can_have_a_value() {
        let check = |line: &[&str]| Flags::try_parse_from(line).map(|flags| flags.config_check).unwrap();
        assert!(!check(&["pd-server"]) && !check(&["pd-server", "--config-check=false"]));
        assert!(check(&["pd-server", "--config-check"]) && check(&["pd-server", "--config-check=true"]));
    }

    #[test]
    fn long_flags_have_one_dash_or_two() {
        let read = |argument: &str| with_two_dashes(argument.into()).into_string().unwrap();
        for dash in ["-", "--", "–", "—"] {
            assert_eq!(read(&format!("{dash}config")), "--config");
            assert_eq!(read(&format!("{dash}data-dir=/a=b")), "--data-dir=/a=b");
        }
        for other in ["-L", "-V", "-", "--", "config", "-nothing", "http://[::1]:2379"] {
            assert_eq!(read(other), other);
        }
    }
}
