//! `maintenance`: named locks, with which programs such as operators of Kubernetes exclude each other.

use api::{Health, Severity};
use http::Method;
use serde_json::Value;

use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::{health, units, why};

const PATH: &str = "/pd/api/v2/maintenance";

pub fn command() -> Command {
    let set = Command::new(
        "set",
        "<type> <id>",
        "start a maintenance task",
        Work::Flow(|session, args| Box::pin(set(session, args))),
    );
    Command::group(
        "maintenance",
        "manage maintenance tasks; only one can run at a time",
        vec![
            set.flag(Flag::text("desc", None, "description of the task")),
            Command::new("show", "[type]", "show the running maintenance task", Work::Ask(show)),
            Command::new("delete", "<type> <id>", "end a maintenance task", Work::Ask(delete)),
        ],
    )
}

/// The task is only a lock, so it is granted whatever the state of the cluster. The warning goes to standard
/// error.
async fn set(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let post = ApiRequest::post(task(&args)?, Value::from(args.flag("desc").unwrap_or_default()));
    let request =
        ApiRequest { method: Method::PUT, ..post }.with_error_prefix("Failed to set maintenance task: ");
    let response = request.send(&session).await?;
    let health = why::read::<Health>(&session, health::PATH.to_owned()).await;
    for check in health
        .iter()
        .flat_map(|(_, health)| &health.checks)
        .filter(|check| check.severity <= Severity::Degraded)
    {
        eprintln!(
            "warning: {}; run `pd-ctl ok-to-stop` before you stop a store",
            units::plain(&check.summary)
        );
    }
    Ok(response)
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    let path = args.word(0).map_or_else(|| PATH.to_owned(), |kind| format!("{PATH}/{}", escaped(kind)));
    Ok(ApiRequest::get(path).show(Show::Trimmed).with_error_prefix("Failed to get maintenance task: "))
}

fn delete(args: &Args) -> Result<ApiRequest, Failure> {
    let delete = ApiRequest::delete(task(args)?).show(Show::ServerText);
    Ok(delete.with_error_prefix("Failed to delete maintenance task: "))
}

/// The path of the task that the arguments name.
fn task(args: &Args) -> Result<String, Failure> {
    let [kind, id] = args.exactly()?;
    Ok(format!("{PATH}/{}/{}", escaped(kind), escaped(id)))
}
