//! Reads `initial-cluster`, the list of the first members of a group.

use super::advertised::dialled;
use super::value::items;
use super::{MEMBERS_MAX, ServerUrl, check_name, join_urls};

/// A member of `initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    pub name: String,
    /// The peer URLs of the member. Its name can appear several times in the list.
    pub peer_urls: Vec<ServerUrl>,
}

pub(super) fn parse(text: &str) -> Result<Vec<InitialMember>, String> {
    let mut members: Vec<InitialMember> = Vec::new();
    let mut seen: Vec<ServerUrl> = Vec::new();
    for item in items(text) {
        let (name, url) = item
            .split_once('=')
            .ok_or_else(|| format!("{item:?} is not of the form name=http://host:port"))?;
        check_name(name)?;
        let url = ServerUrl::parse(url)?;
        if dialled(&url).is_in(&seen) {
            return Err(format!("{url} is listed twice"));
        }
        seen.push(dialled(&url));
        match members.iter_mut().find(|member| member.name == name) {
            Some(member) => member.peer_urls.push(url),
            None => members.push(InitialMember { name: name.to_owned(), peer_urls: vec![url] }),
        }
    }
    if members.len() > MEMBERS_MAX {
        return Err(format!("{} members exceed the limit of {MEMBERS_MAX}", members.len()));
    }
    Ok(members)
}

/// Checks that this member is in the list, with the peer URLs that it advertises. `is_given` says whether
/// these come from `advertise-peer-urls`.
pub(super) fn check_own_place(
    members: &[InitialMember],
    name: &str,
    advertised: &[ServerUrl],
    is_given: bool,
) -> Result<(), String> {
    let own = members.iter().find(|member| member.name == name).ok_or_else(|| {
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        let hidden = names.iter().find_map(|name| Some((name, input::invisible(name)?)));
        match hidden {
            Some((other, found)) => format!("the name {other:?} has {found}; type it again"),
            None => format!("this member, {name}, is not in the list, which has only {}", names.join(", ")),
        }
    })?;
    let listed = &own.peer_urls;
    let are_among = |urls: &[ServerUrl], all: &[ServerUrl]| urls.iter().all(|url| url.is_in(all));
    if are_among(listed, advertised) && are_among(advertised, listed) {
        return Ok(());
    }
    let (listed, advertised) = (join_urls(listed), join_urls(advertised));
    Err(if is_given {
        format!("it has {name} at {listed}, but advertise-peer-urls are {advertised}; they must be the same")
    } else {
        format!(
            "it has {name} at {listed}, but this member announces {advertised}; correct the list, or add --advertise-peer-urls {listed}"
        )
    })
}

pub(super) fn join(members: &[InitialMember]) -> String {
    let urls = |member: &InitialMember| {
        let urls = member.peer_urls.iter().map(|url| format!("{}={url}", member.name));
        urls.collect::<Vec<_>>().join(",")
    };
    members.iter().map(urls).collect::<Vec<_>>().join(",")
}
