//! `shadow report`: asks a shadow what a switch from its tikv/pd would do.

use api::{ForecastCause, ShadowReport};
use input::number_text::count;

use super::adopt::checklist_text;
use super::plan;
use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::{FAILED, Failure};
use crate::request::ApiRequest;
use crate::session::Session;
use crate::{table, units, why};

pub fn command() -> Command {
    let report = Command::new(
        "report",
        "",
        "show what a switch from tikv/pd would do, and what would prevent it",
        Work::Flow(|session, args| Box::pin(report(session, args))),
    );
    Command::group("shadow", "ask a server that was started with pd-server --shadow", vec![report])
}

async fn report(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let request = ApiRequest { timeout: Some(plan::TIMEOUT), ..ApiRequest::get("/pd/api/v2/shadow") };
    let (json, report) = why::read_response::<ShadowReport>(&session, &request).await?;
    let code = if obstacles(&report).is_empty() { 0 } else { FAILED };
    Ok(CommandOutput { code, ..CommandOutput::with_json(text(&report), json) })
}

/// A switch reads tikv/pd in the same way as the shadow, so it would fail for the same reason.
fn obstacles(report: &ShadowReport) -> Vec<String> {
    let unreadable = report.shadow.error.iter().map(|error| format!("it cannot be read: {error}"));
    unreadable.chain(report.obstacles.iter().cloned()).collect()
}

fn text(report: &ShadowReport) -> String {
    let list =
        |lines: &[String]| lines.iter().map(|line| format!("  {}\n", units::plain(line))).collect::<String>();
    let (of, obstacles) = (units::plain(&report.shadow.of), obstacles(report));
    let mut text = match obstacles.is_empty() {
        true => format!("Nothing prevents a switch from {of}.\n"),
        false => format!("A switch from {of} is not possible now:\n{}", list(&obstacles)),
    };
    if report.settings_without_effect.is_empty() {
        text += "\nAll settings of the cluster would keep their effect.\n";
    }
    text += &checklist_text(&report.checklist, &report.settings_without_effect);
    if report.without_quorum > 0 {
        let regions = count(report.without_quorum, "region");
        text += &format!("\nThe cluster has {regions} without a quorum, which a switch does not change.\n");
    }
    text += &format!("\nAfter the switch, {}", plan::text(&report.forecast, &[]));
    if !report.forecast.causes.is_empty() {
        let header = ["CAUSE", "OPERATORS", "COPIED", "SIZE", "REMOVED", "LEADERS"].map(str::to_owned);
        text +=
            &format!("\n{}", table::lines(header.into(), report.forecast.causes.iter().map(row).collect()));
    }
    text + "\nMerges and moves of hot regions are not predicted.\n"
}

fn row(cause: &ForecastCause) -> Vec<String> {
    let ForecastCause { cause, operators, moves, bytes, removed, leader_transfers } = cause;
    let [operators, moves, removed, leaders] =
        [operators, moves, removed, leader_transfers].map(|it| units::grouped(*it));
    vec![units::plain(cause), operators, moves, units::bytes(*bytes), removed, leaders]
}
