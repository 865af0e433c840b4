//! TLS for all programs: the files, and both sides of a connection.
//!
//! A process has one [`Tls`]. It reads the trusted authorities, the certificate and its key, and follows
//! changes of these files. [`Tls::accept`] starts to serve a connection. [`Tls::connect`] opens one, and so
//! do [`Tls::connector`] for HTTP clients and [`Tls::channel`] for gRPC. The default is plain text, so
//! connections need the same code with and without TLS.
//!
//! The files decide, not the scheme of a URL: a process with certificates uses TLS for all connections. This
//! crate does not know what a client may do. [`Tls::distrust`] says when an open connection should end.
//!
//! `rustls` speaks the protocol, and the system's OpenSSL verifies the certificates and signatures that
//! `rustls` does not accept. [`listen()`] and [`Tls::dial`] give addresses the meaning that they have in Go,
//! and connections survive an outage of DNS.

mod accept;
mod authorities;
#[cfg(test)]
mod authorities_tests;
mod certificate;
mod common_name;
mod configs;
mod connect;
mod der;
mod dial;
mod distrust;
mod explanation;
mod follow_files;
mod issuer;
mod listen;
mod log_throttle;
mod resolver;
mod settings;
mod signatures;
mod socket;
mod stream;
mod verifier;

use std::fmt;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

pub use configs::Protocol;
pub use connect::{Connector, without_scheme};
pub use follow_files::FileStamp;
pub use listen::{is_wildcard, listen, listen_beside, peer_address};
pub use log_throttle::LogThrottle;
pub use settings::{Settings, SettingsError, TlsFile};
pub use socket::Socket;
pub use stream::Stream;

use configs::Configs;
use follow_files::FileStamps;

/// How a process protects its connections. Cheap to clone. The default is plain text.
#[derive(Clone, Default)]
pub struct Tls(Arc<State>);

#[derive(Default)]
struct State {
    settings: Settings,
    is_server: bool,
    /// `None` without TLS.
    configs: Option<ArcSwap<Configs>>,
    /// The setting with the common names that the own certificate may have, and these names.
    own_names: OnceLock<(&'static str, Vec<String>)>,
    /// Why the newest files are not used.
    problem: Mutex<Option<String>>,
    throttle: LogThrottle,
    resolver: resolver::Resolver,
}

impl Tls {
    /// For a program that others connect to. It needs all three files, or none for plain text.
    ///
    /// # Errors
    /// A file is missing or cannot be used, or this program would refuse its own certificate.
    pub fn server(settings: Settings) -> Result<Self, SettingsError> {
        Self::load(settings, true)
    }

    /// For a program that only connects. It needs the file of the authorities, or none for plain text.
    ///
    /// # Errors
    /// A file is missing or cannot be used.
    pub fn client(settings: Settings) -> Result<Self, SettingsError> {
        Self::load(settings, false)
    }

    fn load(settings: Settings, is_server: bool) -> Result<Self, SettingsError> {
        if settings.is_off() {
            return Ok(Self::default());
        }
        // This comes before the files are read, so that no change is missed.
        let stamps = FileStamps::of(&settings);
        let configs = Configs::read(&settings, is_server)?;
        let state = Arc::new(State {
            configs: Some(ArcSwap::from_pointee(configs)),
            settings,
            is_server,
            ..State::default()
        });
        follow_files::start(&state, stamps).map_err(|error| {
            state.settings.unusable(
                TlsFile::Ca,
                format!("cannot start the thread that watches it for changes: {error}"),
            )
        })?;
        Ok(Self(state))
    }

    /// The paths of the files, which are empty without TLS, and the other settings.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    pub fn is_on(&self) -> bool {
        self.0.configs.is_some()
    }

    pub fn allows_plain_text(&self) -> bool {
        self.is_on() && self.0.settings.allow_plain_text
    }

    /// Why changed files are not used, or that the certificate expires soon. The text names the file.
    pub fn problem(&self) -> Option<String> {
        let problem = self.0.problem.lock().clone();
        problem.or_else(|| self.configs().filter(|_| self.0.is_server)?.expiry(&self.0.settings))
    }

    /// Says which certificates a member with the same CA file would reject: this program's own, or all of one
    /// CA. Each text names the file.
    pub fn warnings(&self) -> Vec<String> {
        self.configs().map(|configs| configs.warnings(&self.0.settings)).unwrap_or_default()
    }

    /// Checks that a client which connects to `host:port` accepts this program's certificate.
    ///
    /// # Errors
    /// The certificate is not valid for the host.
    pub fn check_own_address(&self, address: &str) -> Result<(), SettingsError> {
        let Some(configs) = self.configs() else { return Ok(()) };
        let settings = &self.0.settings;
        let host = connect::server_name(address)
            .map_err(|error| settings.unusable(TlsFile::Cert, error.to_string()))?;
        configs.check_own_host(settings, &host)
    }

    /// From now on, a new certificate is used only if it has one of these common names, which the user has
    /// listed in `setting`. Other servers would refuse this program otherwise. Only the first call counts.
    pub fn keep_own_name_within(&self, setting: &'static str, names: &[String]) {
        self.0.own_names.get_or_init(|| (setting, names.to_vec()));
    }

    pub fn own_name(&self) -> Option<String> {
        self.configs()?.own_name()
    }

    pub fn scheme(&self) -> &'static str {
        if self.is_on() { "https" } else { "http" }
    }

    fn configs(&self) -> Option<Arc<Configs>> {
        self.0.configs.as_ref().map(ArcSwap::load_full)
    }
}

/// Two are equal if they have the same settings.
impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        self.0.settings == other.0.settings
    }
}

impl Eq for Tls {}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The settings have paths and no secrets.
        f.debug_tuple("Tls").field(&self.0.settings).finish()
    }
}
