//! `store delete --wait`: follows a drain until its stores are tombstones.

use std::io::Write;
use std::time::Duration;

use api::{Check, Code, Health, Step, StoreLoss, Subject};
use http::StatusCode;
use tokio::time::{Instant, sleep};

use super::record;
use crate::catalog::selection::ids;
use crate::command_output::CommandOutput;
use crate::failure::{Failure, FailureKind};
use crate::session::Session;
use crate::{health, units, why};

const POLL: Duration = Duration::from_secs(1);
/// Figures change all the time, so they are shown at most this often. A new obstacle is shown immediately.
const REPORT_EVERY: Duration = Duration::from_secs(10);

#[derive(Default, PartialEq)]
struct Report {
    lines: Vec<String>,
    obstacles: Vec<Code>,
}

/// The progress goes to standard error, so that standard output has only the result.
pub async fn wait(session: &Session, stores: &[u64]) -> Result<CommandOutput, Failure> {
    note("PD continues the drain if you interrupt this command");
    let mut left = stores.to_vec();
    let (mut shown, mut shown_at) = (Report::default(), None::<Instant>);
    loop {
        let report = match look(session, &mut left).await {
            Ok(None) => break,
            Ok(Some(report)) => report,
            Err(failure) if is_final(&failure) => return Err(failure),
            // A drain outlasts a failover of PD.
            Err(failure) => Report {
                lines: vec![format!("retrying, because {}", failure.words.trim_end())],
                ..Report::default()
            },
        };
        let is_due = shown_at.is_none_or(|at| at.elapsed() >= REPORT_EVERY);
        if report != shown && (is_due || report.obstacles != shown.obstacles) {
            report.lines.iter().for_each(|line| note(line));
            (shown, shown_at) = (report, Some(Instant::now()));
        }
        sleep(POLL).await;
    }
    Ok(CommandOutput::words(
        stores.iter().map(|id| format!("store {id} is a tombstone\n")).collect::<String>(),
    ))
}

/// Removes the tombstones from `left`, and reports on the other stores if there are any.
async fn look(session: &Session, left: &mut Vec<u64>) -> Result<Option<Report>, Failure> {
    for id in left.clone() {
        if is_removed(session, id).await? {
            left.retain(|other| *other != id);
        }
    }
    let Some(first) = left.first() else { return Ok(None) };
    let (_, health): (_, Health) = why::read(session, health::PATH.to_owned()).await?;
    let mut report = report(&health, left, lacks_quorum(session, &health, left).await?);
    // An empty store can still have to wait, such as for the reports to a new leader.
    if report.lines.is_empty() {
        report.lines.push(why::ask(session, "store", *first, None).await?.1.summary);
    }
    Ok(Some(report))
}

async fn is_removed(session: &Session, id: u64) -> Result<bool, Failure> {
    match record(session, id, "").await {
        Ok(store) if store["state_name"] == "Offline" => Ok(false),
        Ok(store) if store["state_name"] == "Tombstone" => Ok(true),
        Ok(_) => Err(Failure::typed(format!("the deletion of store {id} was cancelled\n"))
            .advise("`pd-ctl audit` shows who cancelled it")),
        // Somebody has already removed the tombstone.
        Err(failure) if failure.error_code.as_deref() == Some("ErrStoreNotFound") => Ok(true),
        Err(failure) => Err(failure),
    }
}

/// The check names only the stores that have failed, but a live store can have replicas of its Regions too.
async fn lacks_quorum(session: &Session, health: &Health, stores: &[u64]) -> Result<bool, Failure> {
    if !health.checks.iter().any(|check| check.code == Code::RegionNoQuorum) {
        return Ok(false);
    }
    let (_, loss): (_, StoreLoss) =
        why::read(session, format!("/pd/api/v2/loss/store/{}", ids(stores))).await?;
    Ok(loss.without_majority > 0 || loss.lost > 0)
}

fn report(health: &Health, stores: &[u64], lacks_quorum: bool) -> Report {
    let is_ours = |named: &[u64]| named.iter().any(|store| stores.contains(store));
    let is_obstacle = |check: &&Check| match check.code {
        Code::RegionNoQuorum => lacks_quorum,
        Code::DrainBlocked => {
            is_ours(&check.stores) || stores.iter().any(|id| check.subjects.contains(&Subject::Store(*id)))
        }
        _ => false,
    };
    let work = health.work.iter().filter(|work| work.kind == "drain" && is_ours(&work.stores));
    let mut report = Report { lines: work.map(|work| work.summary.clone()).collect(), obstacles: Vec::new() };
    for check in health.checks.iter().filter(is_obstacle) {
        report.obstacles.push(check.code);
        report.lines.push(match check.code {
            Code::RegionNoQuorum => format!("PD cannot move replicas without a quorum: {}", check.summary),
            _ => check.summary.clone(),
        });
        report
            .lines
            .extend(Step::of_response(&check.steps, &check.next).iter().map(|step| format!("  {step}")));
    }
    report
}

fn is_final(failure: &Failure) -> bool {
    match failure.kind {
        FailureKind::Refused(status) => status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS,
        FailureKind::NoEndpoint => false,
        FailureKind::Typed | FailureKind::Local => true,
    }
}

fn note(line: &str) {
    // If standard error is closed, the progress cannot be shown anywhere.
    let _ = writeln!(std::io::stderr(), "{}  {}", units::clock(units::now_ms()), units::plain(line));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_obstacles_of_these_stores_are_shown() {
        let check = |code, store: u64, summary: &str| Check {
            code,
            stores: vec![store],
            summary: summary.into(),
            steps: vec![Step::words("act")],
            ..Check::default()
        };
        let checks = vec![
            check(Code::RegionNoQuorum, 9, "no quorum"),
            check(Code::DrainBlocked, 4, "4 is stuck"),
            check(Code::DrainBlocked, 5, "5 is stuck"),
        ];
        let work = api::Work {
            kind: "drain".into(),
            summary: "half".into(),
            stores: vec![4],
            ..api::Work::default()
        };
        let health = Health { checks, work: vec![work], ..Health::default() };
        assert_eq!(report(&health, &[4], false).lines, ["half", "4 is stuck", "  next: act"]);
        let lines = report(&health, &[6], true).lines;
        assert_eq!(lines, ["PD cannot move replicas without a quorum: no quorum", "  next: act"]);
    }
}
