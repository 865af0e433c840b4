//! Decides what a wildcard (`0.0.0.0`, `[::]` or an empty host) means in the URLs of a member.
//!
//! In a URL that the member listens on, it means all addresses of the machine. In a URL that others connect
//! to, it means their own machine, as it does to a Go client. The member announces `127.0.0.1` in that case,
//! which all clients understand.

use std::net::Ipv4Addr;

use super::host::Host;
use super::{InitialMember, ServerUrl};
use crate::address;

/// The URLs to advertise if the user has given none.
pub(super) fn by_default(listening: &[ServerUrl], host: &Host) -> Vec<ServerUrl> {
    distinct(listening.iter().map(|url| host.found_at(url)))
}

/// The URL with the loopback address in place of a wildcard.
pub(super) fn dialled(url: &ServerUrl) -> ServerUrl {
    if url.is_wildcard() { url.at(Ipv4Addr::LOCALHOST.into()) } else { url.clone() }
}

pub(super) fn all_dialled(urls: &[ServerUrl]) -> Vec<ServerUrl> {
    distinct(urls.iter().map(dialled))
}

/// Rejects a wildcard in URLs that are announced to a group with members on other machines.
pub(super) fn check_reachable<'a>(
    urls: impl IntoIterator<Item = &'a ServerUrl>,
    other_members: &[&ServerUrl],
) -> Result<(), String> {
    let wildcard = urls.into_iter().find(|url| url.is_wildcard());
    let remote = other_members.iter().find(|url| !url.is_wildcard() && !address::is_local(&url.address()));
    match wildcard.zip(remote) {
        Some((url, remote)) => Err(format!(
            "other machines cannot connect to {url}, and the group has a member at {remote}; replace the wildcard with a host name or an IP address"
        )),
        None => Ok(()),
    }
}

/// The URLs under which `members` lists other members than `name`, and those of `join`.
pub(super) fn other_members<'a>(
    members: &'a [InitialMember],
    name: &str,
    join: &'a [ServerUrl],
) -> Vec<&'a ServerUrl> {
    let others = members.iter().filter(|member| member.name != name);
    others.flat_map(|member| &member.peer_urls).chain(join).collect()
}

/// The URLs that need a socket. A wildcard serves its port on all addresses of both families, so a second
/// socket on that port would fail.
pub(super) fn to_bind(listening: &[ServerUrl]) -> Vec<ServerUrl> {
    let serving = |url: &ServerUrl| {
        let wildcard = listening.iter().find(|other| other.is_wildcard() && other.port() == url.port());
        wildcard.unwrap_or(url).clone()
    };
    distinct(listening.iter().map(serving))
}

fn distinct(urls: impl Iterator<Item = ServerUrl>) -> Vec<ServerUrl> {
    let mut kept = Vec::new();
    for url in urls {
        if !kept.contains(&url) {
            kept.push(url);
        }
    }
    kept
}
