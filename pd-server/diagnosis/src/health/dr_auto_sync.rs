//! The checks for two data centres: writes that wait, and writes that only one of them has.

use api::{Check, Code, Step};
use input::number_text::{count, duration};
use pd_cluster::{DrStatus, store_names};
use scheduler::{DrState, NamedRegions};

use super::constructors::single;
use super::steps;

/// A summary names at most this many Regions of each kind.
const NAMED_MAX: usize = 5;

pub fn checks(status: &DrStatus, now_ms: u64) -> impl Iterator<Item = Check> {
    blocked(status, now_ms).into_iter().chain(out_of_sync(status))
}

fn blocked(status: &DrStatus, now_ms: u64) -> Option<Check> {
    let census = &status.census;
    let awaited = || store_names(&Vec::from_iter(census.awaited.iter().map(|store| store.0)));
    let regions = count(census.waiting, "region");
    let timeout_ms = u64::try_from(status.wait_store_timeout.as_millis()).unwrap_or(u64::MAX);
    let left = duration(timeout_ms.saturating_sub(census.waited_ms).max(1_000));
    let (summary, outlook) = match status.state {
        _ if census.frozen_out > 0 => (
            format!(
                "without {}, the quorum of {} needs DR, which PD has excluded from replication",
                awaited(),
                count(census.frozen_out, "region")
            ),
            format!("PD lets DR take part again in {left}"),
        ),
        DrState::AsyncWait => (
            "all writes wait until the primary's stores have learned that DR is lost".to_owned(),
            "that takes up to three heartbeats of each store, usually 30 s".to_owned(),
        ),
        _ if census.waiting == 0 => return None,
        DrState::Async if status.uninformed.is_empty() => return None,
        DrState::Async => (
            format!("writes to {regions} may still wait on {}", store_names(&status.uninformed)),
            "each store learns the state async with its next heartbeat".to_owned(),
        ),
        DrState::Sync | DrState::SyncRecover => (
            format!("writes to {regions} need both data centres, and wait for {}", awaited()),
            format!("PD starts the change to async in {left}, and writes usually resume within 30 s of that"),
        ),
    };
    Some(Check {
        count: if census.frozen_out > 0 { census.frozen_out } else { census.waiting.max(1) },
        since_ms: Some(now_ms.saturating_sub(census.waited_ms)),
        oldest_ms: Some(census.waited_ms),
        outlook: Some(outlook),
        ..single(Code::DrWritesBlocked, summary, steps::show_stores())
    })
}

fn out_of_sync(status: &DrStatus) -> Option<Check> {
    let one_sided = [
        one_sided(&status.census.outside_dr, "has no voter in DR", "have no voter in DR"),
        one_sided(&status.census.only_in_dr, "has voters only in DR", "have voters only in DR"),
    ];
    let one_sided = one_sided.into_iter().flatten().map(|it| (it, steps::show_rules()));
    let lack =
        status.last_sync.as_ref().map_or(String::new(), |time| format!("; DR may lack writes since {time}"));
    let lag = lag(status).map(|(reason, step)| (reason + &lack, step));
    let (reasons, next): (Vec<_>, Vec<_>) = lag.into_iter().chain(one_sided).unzip();
    Some(single(Code::DrOutOfSync, reasons.join("; "), next.into_iter().next()?))
}

fn one_sided(regions: &NamedRegions, singular: &str, plural: &str) -> Option<String> {
    let ids = Vec::from_iter(regions.first.iter().take(NAMED_MAX).map(|id| id.0.to_string())).join(", ");
    let more = if regions.count > NAMED_MAX as u64 { ", ..." } else { "" };
    match regions.count {
        0 => None,
        1 => Some(format!("region {ids} {singular}")),
        number => Some(format!("{} {plural} ({ids}{more})", count(number, "region"))),
    }
}

/// Why the Regions with voters in both data centres are not protected, and the command that shows more.
fn lag(status: &DrStatus) -> Option<(String, Step)> {
    let census = &status.census;
    Some(match status.state {
        DrState::Sync if status.has_one_name => (
            "primary and dr name the same data centre; to finish a swap, set the other one too".to_owned(),
            Step::command("pd-ctl -o table config show replication-mode", "show these settings"),
        ),
        DrState::Sync if status.is_partial => (
            "writes need both data centres again, but not all regions have confirmed that yet".to_owned(),
            steps::show_stores(),
        ),
        DrState::Sync => return None,
        DrState::AsyncWait if status.is_partial => {
            ("DR is lost, and may not have caught up before".to_owned(), steps::show_stores())
        }
        DrState::AsyncWait => {
            ("DR is lost, but has all acknowledged writes so far".to_owned(), steps::show_stores())
        }
        DrState::Async => {
            let until = match census.unproven {
                0 => "wait-recover-timeout has passed".to_owned(),
                _ if census.held > 0 => "the hold ends".to_owned(),
                regions => format!("there is a working voter in both for {}", count(regions, "region")),
            };
            let frozen =
                if status.available_stores.is_empty() { "" } else { "; no DR store receives data meanwhile" };
            (format!("new writes may be in only one data centre until {until}{frozen}"), steps::show_stores())
        }
        DrState::SyncRecover => {
            let (done, all) = (status.recovered_regions, count(status.all_regions as u64, "region"));
            (format!("the data centres are synchronizing: {done} of {all} done"), steps::show_stores())
        }
    })
}
