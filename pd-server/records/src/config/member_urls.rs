//! Reads the URLs of this member and of its group, and checks that they fit together.

use tls::Tls;

use super::host::Host;
use super::{
    ConfigError, Flags, Identity, InitialMember, MemberConfig, ServerUrl, advertised, initial_cluster,
    join_urls, security, wrong,
};

/// Without a scheme, which depends on TLS.
const DEFAULT_CLIENT_URLS: &str = "127.0.0.1:2379";
const DEFAULT_PEER_URLS: &str = "127.0.0.1:2380";

const IS_FOR_CLIENTS: &str = "a client URL of this member; members find each other at peer URLs";

pub(super) struct MemberUrls {
    /// URLs to listen on for clients.
    pub client: Vec<ServerUrl>,
    /// URLs to listen on for other members.
    pub peer: Vec<ServerUrl>,
    pub advertised_client: Advertised,
    pub advertised_peer: Advertised,
    pub initial_cluster: Vec<InitialMember>,
    pub join: Vec<ServerUrl>,
}

/// URLs at which others reach this member.
pub(super) struct Advertised {
    /// The setting that they follow from, so that errors name a setting that the user has given.
    key: &'static str,
    pub urls: Vec<ServerUrl>,
}

impl Advertised {
    /// Reads the URLs that the setting `key` gives.
    fn given(key: &'static str, text: &str, other_members: &[&ServerUrl]) -> Result<Self, ConfigError> {
        let urls = ServerUrl::parse_list(text).map_err(|reason| wrong(key, reason))?;
        advertised::check_reachable(&urls, other_members).map_err(|reason| wrong(key, reason))?;
        Ok(Self { key, urls: advertised::all_dialled(&urls) })
    }
}

impl MemberUrls {
    pub fn read(
        own: &MemberConfig,
        has_join_flag: bool,
        identity: &Identity,
        tls: &Tls,
        host: &Host,
    ) -> Result<Self, ConfigError> {
        let client = listening("client-urls", own.client_urls.as_deref(), DEFAULT_CLIENT_URLS, tls)?;
        let peer = listening("peer-urls", own.peer_urls.as_deref(), DEFAULT_PEER_URLS, tls)?;
        let join = match own.join.as_str() {
            "" if !has_join_flag => Vec::new(),
            text => ServerUrl::parse_list(text).map_err(|reason| wrong("join", reason))?,
        };

        let listed = own.initial_cluster.as_deref().map(initial_cluster::parse).transpose();
        let listed = listed.map_err(|reason| wrong("initial-cluster", reason))?;
        let members = listed.as_deref().unwrap_or_default();
        let other_members = advertised::other_members(members, &identity.name, &join);
        advertised::check_reachable(members.iter().flat_map(|member| &member.peer_urls), &other_members)
            .map_err(|reason| wrong("initial-cluster", reason))?;

        let advertised_client = match &own.advertise_client_urls {
            Some(text) => Advertised::given("advertise-client-urls", text, &other_members)?,
            None => Advertised { key: "client-urls", urls: advertised::by_default(&client, host) },
        };
        let own_entry = members.iter().find(|member| member.name == identity.name);
        let dialled = advertised::all_dialled(&peer);
        let advertised_peer = match &own.advertise_peer_urls {
            Some(text) => Advertised::given("advertise-peer-urls", text, &other_members)?,
            // `initial-cluster` may repeat the wildcard of `peer-urls`.
            None if own_entry.is_some_and(|entry| advertised::all_dialled(&entry.peer_urls) == dialled) => {
                Advertised { key: "peer-urls", urls: dialled }
            }
            None => Advertised { key: "peer-urls", urls: advertised::by_default(&peer, host) },
        };

        let is_shared = "also a client URL; clients and members need separate ports";
        check_apart("peer-urls", &client, &peer, is_shared)?;
        let is_for_members = "a peer URL of this member; use a client URL";
        check_apart(advertised_client.key, &advertised_client.urls, &peer, is_for_members)?;
        check_apart(advertised_peer.key, &advertised_peer.urls, &client, IS_FOR_CLIENTS)?;

        let initial_cluster = first_members(listed, identity, &advertised_peer.urls, &join)?;
        let mut urls = Self { client, peer, advertised_client, advertised_peer, initial_cluster, join };
        urls.check_initial_cluster(&identity.name, own.advertise_peer_urls.is_some())?;
        urls.remove_own_from_join()?;
        Ok(urls)
    }

    fn check_initial_cluster(&self, name: &str, is_advertised: bool) -> Result<(), ConfigError> {
        initial_cluster::check_own_place(
            &self.initial_cluster,
            name,
            &self.advertised_peer.urls,
            is_advertised,
        )
        .map_err(|reason| wrong("initial-cluster", reason))?;

        let for_clients = self.for_clients();
        for member in &self.initial_cluster {
            check_apart("initial-cluster", &member.peer_urls, &for_clients, IS_FOR_CLIENTS)?;
        }
        Ok(())
    }

    /// All members can share the same `join` line, which then also names this member.
    fn remove_own_from_join(&mut self) -> Result<(), ConfigError> {
        let own = self.all_own();
        let first_own = self.join.iter().find(|url| url.is_in(&own)).cloned();
        self.join.retain(|url| !url.is_in(&own));
        match first_own {
            Some(url) if self.join.is_empty() => {
                Err(wrong("join", format!("{url} is this member's own URL; use the URL of a running member")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks the flags that name a tikv/pd to take over or to watch.
    pub fn check_sources(
        &self,
        flags: &Flags,
        adopt: Option<&ServerUrl>,
        shadow: Option<&ServerUrl>,
    ) -> Result<(), ConfigError> {
        let is_own = "this member's own URL; use a client URL of the running tikv/pd";
        check_apart("--adopt", adopt, &self.all_own(), is_own)?;
        let is_taken = "also the shadow's own URL; give it another one with --client-urls";
        check_apart("--shadow", shadow, &self.for_clients(), is_taken)?;

        if adopt.is_some() && flags.take_over.is_some() {
            return Err(wrong("--adopt", "--take-over names another source; use only one of the two flags"));
        }
        let source = flags.take_over.as_ref().map(|_| "--take-over").or(adopt.map(|_| "--adopt"));
        if let Some(flag) = source.filter(|_| self.initial_cluster.len() > 1 || !self.join.is_empty()) {
            let reason = "one member begins the switch; start it without join and without other members in initial-cluster, and let the others join afterwards";
            return Err(wrong(flag, reason));
        }
        Ok(())
    }

    /// Checks that `http` and `https` agree with the TLS settings.
    pub fn check_schemes(&self, tls: &Tls) -> Result<(), ConfigError> {
        let own = [
            ("client-urls", &self.client),
            ("peer-urls", &self.peer),
            (self.advertised_client.key, &self.advertised_client.urls),
            (self.advertised_peer.key, &self.advertised_peer.urls),
        ];
        for (key, urls) in own {
            security::check_https(tls, key, urls)?;
            security::check_own(tls, key, urls)?;
        }

        let first_members = self.initial_cluster.iter().flat_map(|member| &member.peer_urls);
        security::check_https(tls, "initial-cluster", first_members)?;
        security::check_https(tls, "join", &self.join)
    }

    /// Compares the advertised hosts with the certificate, and returns the warnings.
    pub fn check_hosts(&self, tls: &Tls) -> Result<Vec<String>, ConfigError> {
        // Nobody connects to the peer URLs of a group of one.
        let is_alone = self.initial_cluster.len() == 1 && self.join.is_empty();
        let used_peer_urls: &[ServerUrl] = if is_alone { &[] } else { &self.advertised_peer.urls };
        security::check_hosts(tls, &self.advertised_client.urls, used_peer_urls)
    }

    /// Writes the URLs into the settings that the member shows.
    pub fn show_in(&self, own: &mut MemberConfig) {
        own.client_urls = Some(join_urls(&self.client));
        own.peer_urls = Some(join_urls(&self.peer));
        own.advertise_client_urls = Some(join_urls(&self.advertised_client.urls));
        own.advertise_peer_urls = Some(join_urls(&self.advertised_peer.urls));
        own.initial_cluster = Some(initial_cluster::join(&self.initial_cluster));
        own.join = join_urls(&self.join);
    }

    fn for_clients(&self) -> Vec<ServerUrl> {
        [self.client.as_slice(), &self.advertised_client.urls].concat()
    }

    fn all_own(&self) -> Vec<ServerUrl> {
        [self.for_clients().as_slice(), &self.peer, &self.advertised_peer.urls].concat()
    }
}

/// The URLs to listen on, which are at `default_address` unless the setting `key` is given.
fn listening(
    key: &str,
    given: Option<&str>,
    default_address: &str,
    tls: &Tls,
) -> Result<Vec<ServerUrl>, ConfigError> {
    let default = format!("{}://{default_address}", tls.scheme());
    ServerUrl::parse_list(given.unwrap_or(&default)).map_err(|reason| wrong(key, reason))
}

/// The first members of the group: those that `initial-cluster` lists, or only this one.
fn first_members(
    listed: Option<Vec<InitialMember>>,
    identity: &Identity,
    own_peer_urls: &[ServerUrl],
    join: &[ServerUrl],
) -> Result<Vec<InitialMember>, ConfigError> {
    let alone = || vec![InitialMember { name: identity.name.clone(), peer_urls: own_peer_urls.to_vec() }];
    let Some(mut listed) = listed else { return Ok(alone()) };
    for member in &mut listed {
        member.peer_urls = advertised::all_dialled(&member.peer_urls);
    }

    let is_listed = listed.iter().any(|member| member.name == identity.name);
    if is_listed && listed.len() == 1 && !join.is_empty() {
        // While the existing group cannot be reached, no other member would prevent this one from starting a
        // second group.
        let reason = "initial-cluster lists only this member; list the other members, or remove join to start a single-member group";
        return Err(wrong("join", reason));
    }

    // A member that is not in the list can only join a group, or already belongs to one.
    Ok(if is_listed || join.is_empty() && !identity.has_history { listed } else { alone() })
}

/// Rejects a URL that is among `others`, too.
fn check_apart<'a>(
    key: &str,
    urls: impl IntoIterator<Item = &'a ServerUrl>,
    others: &[ServerUrl],
    reason: &str,
) -> Result<(), ConfigError> {
    let both = urls.into_iter().find(|url| url.is_in(others));
    both.map_or(Ok(()), |url| Err(wrong(key, format!("{url} is {reason}"))))
}
