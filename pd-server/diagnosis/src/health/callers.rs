//! The checks for clients whose calls keep failing, because they lack a role or PD does not serve the call.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use api::{Check, Code, Step};
use pd_cluster::Cluster;
use pd_member::availability::millis;
use pd_records::access::CallerRole;
use pd_records::failed_calls::{CallFailure, RepeatedCall};

use super::constructors::bare;
use super::parts::MemberPart;
use super::steps;

/// The headline while stores are silent and PD rejects their calls.
pub(super) const REJECTS_STORES: &str = "PD rejects stores whose certificate lacks a role";
/// Most calls, hosts or certificates that one list names.
const NAMED_MAX: usize = 3;
/// A store that runs repeats its calls within this time.
const STORE_CALLS_WITHIN: Duration = Duration::from_secs(60);
/// Two intervals of TiKV's heartbeats.
const SILENT_MS_MIN: u64 = 20_000;
/// A store that starts or reconnects gets no further than this call, which any role allows.
const FIRST_CALL: &str = "GetMembers";

/// Marks the first calls from the hosts of silent stores as theirs. Host names are not resolved.
pub fn recognize_stores(calls: &mut [RepeatedCall], cluster: &Cluster, now_ms: u64) {
    let stores = cluster.stores();
    let has_silent_store = |host: IpAddr| {
        stores.table.values().map(|record| &record.meta).any(|meta| {
            let heard_ms = meta.last_heartbeat.cast_unsigned() / 1_000_000;
            stores.has(meta.id)
                && now_ms.saturating_sub(heard_ms) >= SILENT_MS_MIN
                && meta.address.parse::<SocketAddr>().is_ok_and(|address| address.ip() == host)
        })
    };
    for RepeatedCall { call, .. } in calls {
        if let CallFailure::LacksRole { role, .. } = &mut call.failure
            && call.name == FIRST_CALL
            && has_silent_store(call.host)
        {
            *role = CallerRole::Store;
        }
    }
}

pub fn rejected_store_hosts(calls: &[RepeatedCall]) -> BTreeSet<IpAddr> {
    let is_of_store = |it: &&RepeatedCall| {
        matches!(it.call.failure, CallFailure::LacksRole { role: CallerRole::Store, .. })
            && it.last_ago <= STORE_CALLS_WITHIN
    };
    calls.iter().filter(is_of_store).map(|it| it.call.host).collect()
}

/// `found` has the checks of stores and Regions.
pub fn checks(member: &MemberPart, found: &[Check]) -> Vec<Check> {
    rejected(member, found).into_iter().chain(unserved(member)).collect()
}

/// Whether a check names the cause of the silence of stores, so that it must come before their checks.
pub fn explains_outage(check: &Check) -> bool {
    check.code == Code::ClientsRejected && check.severity != check.code.severity()
}

fn rejected(member: &MemberPart, found: &[Check]) -> Option<Check> {
    let mut by_certificate = BTreeMap::<&str, (CallerRole, Vec<&RepeatedCall>)>::new();
    for it in &member.failed_calls {
        let CallFailure::LacksRole { certificate, role } = &it.call.failure else { continue };
        let (needed, calls) = by_certificate.entry(certificate).or_insert((*role, Vec::new()));
        if *needed != CallerRole::Store && !needed.includes(*role) {
            *needed = *role;
        }
        calls.push(it);
    }
    let mut callers = Vec::from_iter(by_certificate);
    callers.sort_by_key(|(_, (role, _))| *role != CallerRole::Store);

    let texts = callers.iter().map(|(certificate, (role, calls))| {
        let (names, hosts) = (named(calls.iter().map(|it| &it.call.name)), hosts(calls));
        format!("certificate {certificate:?} lacks the role {role}, so PD rejects {names} from {hosts}")
    });
    let steps = callers.iter().take(NAMED_MAX).map(|(certificate, (role, _))| {
        let action = format!(
            "add {certificate:?} to the role {role} in security.roles, and restart one member at a time"
        );
        Step::words(action).only_if("that client should have this role")
    });
    let all = Vec::from_iter(callers.iter().flat_map(|(_, (_, calls))| calls.iter().copied()));
    let check =
        of_calls(Code::ClientsRejected, listed(texts.collect(), "; "), steps.collect(), &all, member)?;

    let outage = found.iter().filter(|it| is_of_silent_stores(it)).map(|it| it.severity).min();
    Some(match outage.filter(|_| !member.rejected_store_hosts.is_empty()) {
        Some(severity) => Check { severity, headline: REJECTS_STORES.to_owned(), ..check },
        None => check,
    })
}

/// While PD rejects the calls of stores, nobody should give silent ones up.
pub fn explain_silence(member: &MemberPart, found: &mut [Check]) {
    for check in
        found.iter_mut().filter(|it| !member.rejected_store_hosts.is_empty() && is_of_silent_stores(it))
    {
        check.steps.retain(|step| step.only_if.is_none());
        // Only a check about all stores names none.
        if check.stores.is_empty() {
            REJECTS_STORES.clone_into(&mut check.headline);
            check.steps.retain(|step| step.purpose.is_some());
        }
    }
}

fn is_of_silent_stores(check: &Check) -> bool {
    let code = check.cause.as_ref().map_or(check.code, |cause| cause.code);
    matches!(code, Code::StoreDown | Code::StoreDisconnected)
}

fn unserved(member: &MemberPart) -> Option<Check> {
    let all =
        Vec::from_iter(member.failed_calls.iter().filter(|it| it.call.failure == CallFailure::Unserved));
    let mut by_name = BTreeMap::<&str, Vec<&RepeatedCall>>::new();
    for it in &all {
        by_name.entry(&it.call.name).or_default().push(it);
    }
    let texts = by_name.iter().map(|(name, calls)| format!("{name:?}, called from {}", hosts(calls)));
    let summary = format!("this version does not serve {}", listed(texts.collect(), "; "));
    let steps = vec![
        Step::words("upgrade pd-rs, or go back to the earlier version of that client"),
        steps::mute(Code::CallsUnserved, "7d", "you accept this problem"),
    ];
    of_calls(Code::CallsUnserved, summary, steps, &all, member)
}

/// `None` if there are no calls.
fn of_calls(
    code: Code,
    summary: String,
    steps: Vec<Step>,
    calls: &[&RepeatedCall],
    member: &MemberPart,
) -> Option<Check> {
    let age_ms = millis(calls.iter().map(|it| it.first_ago).max()?);
    Some(Check {
        count: calls.len() as u64,
        since_ms: Some(member.as_of_ms.saturating_sub(age_ms)),
        oldest_ms: Some(age_ms),
        steps,
        ..bare(code, summary)
    })
}

fn hosts(calls: &[&RepeatedCall]) -> String {
    named(calls.iter().map(|it| it.call.host))
}

fn named<T: Ord + ToString>(all: impl Iterator<Item = T>) -> String {
    listed(BTreeSet::from_iter(all).iter().map(T::to_string).collect(), ", ")
}

fn listed(mut texts: Vec<String>, separator: &str) -> String {
    let more = texts.split_off(NAMED_MAX.min(texts.len())).len();
    texts.extend((more > 0).then(|| format!("and {more} more")));
    texts.join(separator)
}
