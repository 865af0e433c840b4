//! `adopt --abandon`: ends a switch at any step, so that tikv/pd has its cluster again. `adopt --accept-loss`
//! lets one go on.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::{ClusterKeys, HandBack};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{join_all, select_ok};
use http::{Method, StatusCode};
use pd_client::old_group::{Holder, OldGroup, members_at};
use proto::pdpb::Member;
use tokio::time::timeout;

use super::hand_back::{
    self, FILE, LEFTOVER, MemberState, SEE_ITS_LOG, has_leader, skip_ids, state_at, wait_for_timestamps,
};
use crate::client::{self, Http};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::session::Session;
use crate::units::plain;

/// Longest wait for the old etcd. It does not respond once it has lost its quorum.
const OLD_MAX: Duration = Duration::from_secs(5);
/// A new group starts at the old timestamp bound, so its timestamps can be this much above that while the
/// clocks are still below.
const TIMESTAMPS_AHEAD_NS: u64 = 5_000_000_000;
const PUT_BACK: &str = "Start tikv/pd on the members that were replaced. If it exits with `start-the-new-pd-server-here`, remove the \
    empty directory that its error names, and start it again.\n";

/// `urls` are those of members of either group.
pub async fn abandon(session: &Session, urls: &str, accepts_loss: bool) -> Result<CommandOutput, Failure> {
    let http = &at(&session.http, client::endpoints(urls)?)?;
    let mut ours = find_new_group(http).await?;
    let old = find_old_group(http, ours.as_ref().map(|found| &found.state)).await;

    let holder = match &old {
        Some(old) if old.withdraw_permit().await.map_err(hand_back::local)? => {
            return Ok(no_switch_allowed(old));
        }
        Some(old) => Some(fence_holder(old).await?),
        None => None,
    };
    if let Some(holder) = holder.as_ref().filter(|_| ours.is_none()) {
        ours = state_at(http, at(http, holder.client_urls.clone())?.endpoints()).await;
    }

    // A group that has found its fence gone has nothing to hand back.
    ours.take_if(|found| found.state.handed_back.as_ref().is_some_and(|stopped| stopped.abandoned));
    // Without a leader, the group cannot hand anything back. A later one finds the fence gone, and does not
    // serve.
    if let Some(found) = &ours
        && holder.is_some()
        && found.state.handed_back.is_none()
        && !has_leader(http, std::slice::from_ref(&found.endpoint)).await
    {
        ours = None;
    }

    match (ours, old.zip(holder)) {
        (Some(found), old) => hand_back(session, found.endpoint, found.state, old.map(|(old, _)| old)).await,
        (None, Some((old, holder))) if accepts_loss => remove_fence(http, &old, &holder).await,
        (None, Some((_, holder))) => Err(Failure::local(format!(
            "member {} has begun the switch and may have served clients, but its group does not respond\n",
            plain(&holder.name)
        ))
        .advise(
            "start the new pd-server on it and run this again, or name another member of its group. If the group is lost for good, or has never served, add --accept-loss: \
             tikv/pd then goes on without the stores, rules and settings that have changed since the switch. After --adopt, it \
             also lacks the newer keys of other programs, so restart TiDB and TiCDC",
        )),
        (None, None) => Err(Failure::local("neither the new group nor a majority of tikv/pd responds\n")
            .advise("start the members, each with the program that it ran last, and run this again. If tikv/pd exits with `corrupt cluster` and the \
             new group is lost, start pd-server with an empty --data-dir and `--take-over OLD_DIR`")),
    }
}

/// Asks the endpoints for the state of the new group, and then the members that they list.
async fn find_new_group(http: &Http) -> Result<Option<MemberState>, Failure> {
    if let Some(found) = state_at(http, http.endpoints()).await {
        return Ok(Some(found));
    }

    let listed = join_all(http.endpoints().iter().map(|url| members_at(url, http.tls()))).await;
    let urls: Vec<String> = listed.into_iter().flatten().flat_map(|member| member.client_urls).collect();
    if urls.is_empty() {
        return Ok(None);
    }
    Ok(state_at(http, at(http, urls)?.endpoints()).await)
}

/// Finds the tikv/pd of the same cluster as the new group, or any at the endpoints if `ours` is unknown.
async fn find_old_group(http: &Http, ours: Option<&HandBack>) -> Option<OldGroup> {
    // The new group knows whether the old etcd can still respond.
    if ours.is_some_and(|state| state.has_old_group) {
        return None;
    }

    let known = ours.iter().flat_map(|state| &state.old_urls).chain(http.endpoints());
    let old = old_group(http, known).await?;
    ours.is_none_or(|state| state.cluster_id == old.cluster_id().to_string()).then_some(old)
}

/// The output if tikv/pd still has its cluster, so that withdrawing the permit was enough.
fn no_switch_allowed(old: &OldGroup) -> CommandOutput {
    let left = match Path::new(FILE).exists() {
        true => format!("Delete {FILE}, unless it is from another cluster.\n"),
        false => String::new(),
    };
    CommandOutput::words(format!(
        "tikv/pd has cluster {}, and no switch is allowed.\n{left}",
        old.cluster_id()
    ))
}

/// The member of the new group that has fenced tikv/pd.
async fn fence_holder(old: &OldGroup) -> Result<Member, Failure> {
    match old.holder().await.map_err(hand_back::local)? {
        Holder::NewGroup(holder) => Ok(holder),
        Holder::Elected => Err(Failure::local("tikv/pd is electing a leader\n").advise("try again")),
    }
}

async fn hand_back(
    session: &Session,
    endpoint: String,
    state: HandBack,
    old: Option<OldGroup>,
) -> Result<CommandOutput, Failure> {
    let target = match (&state.handed_back, old) {
        (Some(stopped), _) => Some(stopped.urls.clone()).filter(|urls| !urls.is_empty()),
        (None, _) if state.has_old_group => None,
        (None, Some(old)) => {
            Some(old.members().iter().filter_map(|it| it.client_urls.first().cloned()).collect())
        }
        (None, None) if state.keeps_etcd && state.is_sealed => {
            let text =
                "the old etcd is sealed, so its keys must move to the new group before the switch back\n";
            return Err(Failure::local(text).advise(format!(
                "`pd-ctl -u {} status` says what the switch is waiting for",
                plain(&endpoint)
            )));
        }
        (None, None) if state.keeps_etcd => {
            return Err(Failure::local("the old group has no quorum\n").advise(
                "most of its members must run tikv/pd. If they cannot start, follow `pd-ctl status` until the keys \
                 have moved, and run this again",
            ));
        }
        (None, None) => {
            return Err(Failure::local(
                "no old group can take the cluster, because it is frozen or too few members have its files\n",
            )
            .advise("start a new, empty tikv/pd, and run `pd-ctl hand-back URL`"));
        }
    };
    let others = state.others.into_iter().filter_map(|member| member.client_urls.into_iter().next());
    let http = Arc::new(at(&session.http, [endpoint].into_iter().chain(others).collect())?);
    hand_back::execute(&Session { http, ..session.clone() }, target, Path::new(FILE)).await
}

/// Lets tikv/pd lead again without the records of the new group.
async fn remove_fence(http: &Http, old: &OldGroup, holder: &Member) -> Result<CommandOutput, Failure> {
    for url in at(http, holder.client_urls.clone())?.endpoints() {
        let reply = http.ask(url, &Method::GET, "/pd/api/v2/hand-back", None, true).await;
        if reply.is_ok_and(|reply| {
            reply.body.contains("server not started: ") || reply.status == StatusCode::FORBIDDEN
        }) {
            let text = format!("member {} still runs the new pd-server\n", plain(&holder.name));
            return Err(Failure::local(text).advise("stop it, and run this again"));
        }
    }
    let records = old
        .records_that_fit()
        .await
        .map_err(hand_back::local)?
        .0
        .into_iter()
        .filter(|record| record.lease == 0);
    let mut records: BTreeMap<Bytes, Bytes> = records.map(|record| (record.key, record.value)).collect();
    let bound_ns = skip_ids(old.cluster_id(), &mut records).saturating_add(TIMESTAMPS_AHEAD_NS);
    records.insert(
        ClusterKeys::new(old.cluster_id()).timestamp().into(),
        bound_ns.to_be_bytes().to_vec().into(),
    );
    let restart = match old.permit().await.map_err(hand_back::local)? {
        Some(_) => format!("{PUT_BACK}{LEFTOVER}"),
        None => {
            "Never start the new members again. Restart TiDB and TiCDC, because their newer keys are lost.\n"
                .to_owned()
        }
    };
    old.receive(records, 0, true).await.map_err(hand_back::local)?;
    wait_for_timestamps(old, SEE_ITS_LOG).await?;
    Ok(CommandOutput::words(format!(
        "tikv/pd serves cluster {} as it was before the switch.\n{restart}",
        old.cluster_id()
    )))
}

/// The first member of tikv/pd at these URLs whose etcd has a quorum.
async fn old_group(http: &Http, urls: impl Iterator<Item = &String>) -> Option<OldGroup> {
    let ask = async |url: &String| {
        let old = OldGroup::connect_with_tls(url, http.tls().clone()).await?;
        old.fence_revision().await.map(|_| old)
    };
    let first = timeout(OLD_MAX, select_ok(urls.map(|url| ask(url).boxed()))).await;
    first.ok()?.ok().map(|(old, _)| old)
}

fn at(http: &Http, urls: Vec<String>) -> Result<Http, Failure> {
    Http::new(urls).with_credentials(http.credentials().clone()).over(http.tls().clone())
}

/// Tells the member that waits for the old etcd to go on without it.
pub async fn accept_loss(http: &Http) -> Result<CommandOutput, Failure> {
    let mut reasons = String::new();
    for endpoint in http.endpoints() {
        match http.ask(endpoint, &Method::POST, "/pd/api/v2/switch/accept-loss", None, true).await {
            Ok(reply) if reply.status.is_success() => {
                let text = "The switch goes on without the old members that do not respond. If the keys had not moved yet, what was \
                    written only to those members is lost, so restart TiDB and TiCDC.\n";
                return Ok(CommandOutput::words(text));
            }
            Ok(reply) => {
                reasons += &format!("{endpoint}: [{}] {}\n", reply.status.as_u16(), plain(reply.body.trim()));
            }
            Err(_) => reasons += &format!("{endpoint} does not respond\n"),
        }
    }
    Err(Failure::local(reasons).advise("follow `pd-ctl status`, and name in -u the leader that it shows"))
}
