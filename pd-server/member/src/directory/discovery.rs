//! Discovery of the members. At the first start they exchange handshakes until all have agreed on the group.
//! Later they repeat them from time to time, to learn new addresses and to compare clocks. A member without a
//! leader also tries the addresses in `initial-cluster` and in the member lists of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pd_kv::data_dir::AgreedMember;
use pd_records::address;
use pd_records::config::MEMBERS_MAX;
use pd_records::tso::ClockReading;
use raft_core::BootTime;
use raft_core::net::{GreetError, greet_over};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

use super::calls::ask_for_members;
use super::identity::{Agreed, MemberIdentity};
use super::member_directory::{HandshakeRecord, MemberDirectory};
use super::membership_end::RemovalSource;
use crate::Waiting;
use crate::{Member, MemberId};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two rounds of handshakes before the group exists.
const STARTUP_PAUSE: Duration = Duration::from_millis(200);

/// Pause between two handshakes with a member of a running group.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(10);

/// Pause between two handshakes while no leader is known.
const LEADERLESS_PAUSE: Duration = Duration::from_secs(1);

/// How often the log repeats which members the first start waits for.
const REPORT_PAUSE: Duration = Duration::from_secs(10);
/// Delay before this member believes a refusal that says it was removed. A removal that is learned in this
/// way ends the process as a failure, so more direct news gets time to arrive first.
const BETTER_NOTICE_WITHIN: Duration = Duration::from_secs(2);

/// Another member refuses to have this one in the group. Waiting would not change that.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("refused by member {member} at {address}: {reason}")]
pub struct MemberRefused {
    pub member: String,
    pub address: String,
    /// The text from the other member. It says what to do.
    pub reason: String,
    /// The removal notice that came with the refusal, if there was one.
    removal_notice: Option<Box<MemberIdentity>>,
}

impl MemberRefused {
    pub fn new(member: String, address: String, reason: String) -> Self {
        Self { member, address, reason, removal_notice: None }
    }
}

/// Why the members of a new group cannot agree.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AgreementError {
    #[error(transparent)]
    Refused(#[from] MemberRefused),
    #[error(transparent)]
    NotSaved(#[from] std::io::Error),
}

/// Why a handshake with another member failed.
enum HandshakeFailure {
    Refused(MemberRefused),
    /// The member cannot be reached, or has not agreed with this one yet.
    NotYet(String),
}

/// Waits at the first start until all members of `initial-cluster` have exchanged handshakes and each has
/// saved the same set of members to disk. Only then may the group begin. Otherwise it could begin with a
/// member that was replaced in the meantime. Returns the set. After an interrupted start it continues where
/// that one stopped.
///
/// # Errors
/// Another member rejects this one, or the agreement cannot be saved.
pub(crate) async fn agree(
    directory: &MemberDirectory,
    waiting: &Waiting,
) -> Result<Vec<AgreedMember>, AgreementError> {
    let mut reported: BTreeMap<String, String> = BTreeMap::new();
    let mut report_at = Instant::now();
    loop {
        let mut missing = BTreeMap::new();
        for (member, why) in handshake_with_others(directory).await {
            match why {
                HandshakeFailure::Refused(refused) => return Err(refused.into()),
                HandshakeFailure::NotYet(reason) => missing.insert(member, reason),
            };
        }
        if directory.agreement().is_none()
            && let Some(members) = all_met(directory)
        {
            directory.agree(members, false)?;
        }
        if let Some(agreement) = directory.agreement() {
            let waiting = not_agreed(directory, &agreement.members);
            if waiting.is_empty() {
                return Ok(agreement.members);
            }
            for name in waiting {
                missing.entry(name).or_insert_with(|| "it has not agreed on the members yet".into());
            }
        }
        let reasons = missing.iter().map(|(member, reason)| format!("{member}: {reason}"));
        waiting.set("the first start waits for its members", reasons);
        if missing != reported || report_at.elapsed() > REPORT_PAUSE {
            for (member, reason) in &missing {
                info!(member, reason, "first start: waiting for a member");
            }
            report_at = Instant::now();
            reported = missing;
        }
        sleep(STARTUP_PAUSE).await;
    }
}

/// Repeats the handshakes with all other members while the group runs. Each member has a task of its own, so
/// one that does not respond delays no other. Follows changes of the membership.
pub async fn keep_up(directory: Arc<MemberDirectory>) {
    let mut changed = directory.changed();
    let mut membership_end = directory.membership_end();
    let mut contacted: BTreeSet<MemberId> = BTreeSet::new();
    let mut handshakes = JoinSet::new();
    // Dropping the set ends the task.
    let mut search = JoinSet::from_iter([look_elsewhere(Arc::clone(&directory))]);
    loop {
        changed.borrow_and_update();
        for id in directory.others().into_keys() {
            if contacted.insert(id) {
                handshakes.spawn(keep_up_with(Arc::clone(&directory), id));
            }
        }
        tokio::select! {
            news = changed.changed() => if news.is_err() { return },
            // A removed member must not contact the others any longer.
            _ = membership_end.wait_for(Option::is_some) => return,
            Some(ended) = handshakes.join_next() => if let Ok(id) = ended { contacted.remove(&id); },
            // This task ends only when the process stops.
            Some(_) = search.join_next() => {}
        }
    }
}

/// While no leader is known, also looks for members at addresses that this member has not saved. Normally a
/// member that moves announces its new address to the others, but that fails for two members that both lack
/// the other's address. A wrong address does no harm, because the handshake decides who is accepted.
async fn look_elsewhere(directory: Arc<MemberDirectory>) {
    let Some(mut status) = directory.status().cloned() else { return };
    // An error means that the process is stopping.
    while status.wait_for(|status| status.leader == 0).await.is_ok() {
        sleep(LEADERLESS_PAUSE).await;
        if status.borrow().leader != 0 {
            continue;
        }
        // If all members have moved at the same time, only the command lines have the right addresses.
        let configured: Vec<_> = directory
            .others_configured()
            .filter_map(|other| Some((other.name.clone(), other.peer_urls.first()?.to_string())))
            .collect();
        let met = directory.handshakes().into_values();
        let met: Vec<_> = met.filter_map(|met| met.identity.peer_urls.into_iter().next()).collect();
        tokio::join!(
            try_new_addresses(&directory, configured),
            join_all(met.into_iter().map(|url| try_members_of(&directory, url)))
        );
    }
}

/// Asks the member at a peer URL for its list of members, which has those that joined or moved while this one
/// was away.
async fn try_members_of(directory: &MemberDirectory, url: String) {
    let Ok(Ok((_, listed))) = timeout(HANDSHAKE_TIMEOUT, ask_for_members(directory.tls(), &url)).await else {
        return;
    };
    let others = listed.into_iter().filter(|other| other.id != directory.own().id.0).take(MEMBERS_MAX);
    let addresses = others.filter_map(|other| Some((other.name, other.peer_ur_ls.into_iter().next()?)));
    try_new_addresses(directory, addresses.collect()).await;
}

/// Sends a handshake to each of these names and peer URLs, except for those that [`keep_up_with`] already
/// uses.
async fn try_new_addresses(directory: &MemberDirectory, mut addresses: Vec<(String, String)>) {
    let known = others(directory);
    let is_known =
        |name: &str, url: &str| known.iter().any(|known| known.0 == name && address::is_same(&known.1, url));
    addresses.retain(|(name, url)| !is_known(name, url));
    join_all(addresses.into_iter().map(|(name, url)| async move {
        let met = directory.handshakes().remove(&name);
        let has_met = met.is_some_and(|met| met.identity.peer_urls.contains(&url));
        let other = Member { name, peer_urls: vec![url], ..Member::default() };
        if handshake_with(directory, &other).await && !has_met {
            info!(member = other.name, at = ?other.peer_urls, "member found at a new URL");
        }
    }))
    .await;
}

/// Repeats the handshake with one member until it is no longer a member.
async fn keep_up_with(directory: Arc<MemberDirectory>, id: MemberId) -> MemberId {
    // Uses the address that the member last announced.
    while let Some(other) = directory.others().remove(&id) {
        let is_contacted = handshake_with(&directory, &other).await;
        // A leader gives out no timestamp before it knows the clocks of a majority, so do not wait long until
        // then.
        let is_urgent = !is_contacted && !directory.is_clock_compared();
        pause(&directory, if is_urgent { STARTUP_PAUSE } else { DISCOVERY_PAUSE }).await;
    }
    id
}

/// Sends a handshake to a member. Returns whether it succeeded. This member believes that it was removed only
/// if the other one says so explicitly. A plain refusal proves nothing: if two members have not applied the
/// same removal yet, each may reject the other.
async fn handshake_with(directory: &MemberDirectory, other: &Member) -> bool {
    let url = other.peer_urls.first().map_or("", String::as_str);
    // Only debug lines, because the Raft core already logs problems with its connections to that member.
    match handshake_at(directory, &other.name, url).await {
        Ok(()) => return true,
        Err(HandshakeFailure::NotYet(reason)) => debug!(member = other.name, reason, "handshake failed"),
        Err(HandshakeFailure::Refused(refused)) => {
            debug!(member = other.name, reason = refused.reason, "handshake failed");
            if let Some(removal_notice) = refused.removal_notice {
                // A URL that only `initial-cluster` still names may be in use for a rehearsal.
                if other.id != MemberId::default() {
                    directory.handle_succession_notice(&removal_notice, url);
                }
                // If this member runs while it is removed, it learns of the removal within this time, from
                // its own state or from the leader's notice.
                sleep(BETTER_NOTICE_WITHIN).await;
                directory.handle_removal_notice(&removal_notice, RemovalSource::ByRefusal);
            }
        }
    }
    false
}

/// Sleeps, but only briefly while there is no leader, because a removed member no longer gets messages from
/// one.
async fn pause(directory: &MemberDirectory, usual: Duration) {
    let Some(mut status) = directory.status().cloned() else { return sleep(usual).await };
    let leaderless = async {
        // An error means that the process is stopping.
        let _ = status.wait_for(|status| status.leader == 0).await;
        sleep(LEADERLESS_PAUSE).await;
    };
    tokio::select! {
        () = sleep(usual) => {}
        () = leaderless => {}
    }
}

/// Sends a removal notice to a member that was just removed. The member cannot learn of it through Raft,
/// because the others no longer send it anything. If the notice is lost, the member learns of its removal
/// from its next handshake.
pub(crate) async fn notify_removed(directory: &MemberDirectory, member: &Member) {
    let farewell = directory.identity().removal_notice(member.id);
    for url in &member.peer_urls {
        let address = tls::without_scheme(url);
        match greet_over(directory.tls(), address, farewell.to_bytes(), HANDSHAKE_TIMEOUT).await {
            Ok(_) => return,
            Err(error) => debug!(member = member.name, %error, "the removal notice was not delivered"),
        }
    }
}

/// Runs one round of handshakes. Returns the members that failed, with the reasons.
async fn handshake_with_others(directory: &MemberDirectory) -> BTreeMap<String, HandshakeFailure> {
    let handshakes = others(directory).into_iter().map(|(name, url)| async move {
        handshake_at(directory, &name, &url).await.err().map(|reason| (name, reason))
    });
    join_all(handshakes).await.into_iter().flatten().collect()
}

/// Names and peer URLs of the other members.
fn others(directory: &MemberDirectory) -> Vec<(String, String)> {
    if directory.agreement().is_some() {
        let others = directory.others().into_values();
        return others
            .map(|other| (other.name, other.peer_urls.into_iter().next().unwrap_or_default()))
            .collect();
    }
    let configured = directory.others_configured();
    configured
        .map(|other| {
            (other.name.clone(), other.peer_urls.first().map(ToString::to_string).unwrap_or_default())
        })
        .collect()
}

async fn handshake_at(directory: &MemberDirectory, name: &str, url: &str) -> Result<(), HandshakeFailure> {
    let address = tls::without_scheme(url);
    let (sent, began) = (BootTime::now(), Instant::now());
    let greeted = greet_over(directory.tls(), address, directory.identity().to_bytes(), HANDSHAKE_TIMEOUT);
    let response = match greeted.await {
        Ok(response) => response,
        Err(GreetError::Refused { address, reason, notice }) => {
            let removal_notice = MemberIdentity::parse(&notice).ok().map(Box::new);
            return Err(HandshakeFailure::Refused(MemberRefused {
                member: name.to_owned(),
                address,
                reason,
                removal_notice,
            }));
        }
        Err(unreachable) => return Err(HandshakeFailure::NotYet(unreachable.to_string())),
    };
    let received = BootTime::now();
    let theirs =
        MemberIdentity::parse(&response).map_err(|refusal| HandshakeFailure::NotYet(refusal.to_string()))?;
    if theirs.name != name {
        return Err(HandshakeFailure::NotYet(format!("{address} is member {}", theirs.name)));
    }
    directory.note_round_trip(name, began.elapsed());
    let at = BootTime(sent.0.midpoint(received.0));
    directory
        .handle_handshake(&response, Some(ClockReading { wall_ms: theirs.wall_ms, at }))
        .map_err(HandshakeFailure::NotYet)
}

/// The members sorted by name, or `None` while a handshake with a member of `initial-cluster` is missing.
fn all_met(directory: &MemberDirectory) -> Option<Vec<AgreedMember>> {
    let met = directory.handshakes();
    let mut members = vec![directory.identity().agreed_member()];
    for other in directory.others_configured() {
        members.push(met.get(&other.name)?.identity.agreed_member());
    }
    members.sort_unstable();
    Some(members)
}

/// The members that have not confirmed yet that they saved the same set. If one of them has already begun
/// with that set, the result is empty, because that member knows that all have agreed. The same holds if a
/// member has joined since.
fn not_agreed(directory: &MemberDirectory, members: &[AgreedMember]) -> Vec<String> {
    let ours: Vec<Agreed> = members.iter().map(Agreed::from).collect();
    let met = directory.handshakes();
    let same = |name: &String| met.get(name).is_some_and(|met| met.identity.agreed == ours);
    let begun = |name: &String| same(name) && met.get(name).is_some_and(|met| met.identity.started);
    let others: Vec<String> = members
        .iter()
        .filter(|member| member.member_id != directory.own().id)
        .map(|member| member.name.clone())
        .collect();
    let has_joined = |met: &HandshakeRecord| {
        let MemberIdentity { member_id, agreed, started, .. } = &met.identity;
        let names = |members: &[Agreed], id: u64| members.iter().any(|member| member.member_id == id);
        *started && !names(&ours, *member_id) && names(agreed, directory.own().id.0)
    };
    if others.iter().any(begun) || met.values().any(has_joined) {
        return Vec::new();
    }
    others.into_iter().filter(|name| !same(name)).collect()
}

#[cfg(test)]
mod tests;
