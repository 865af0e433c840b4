//! `store delete` and `store cancel-delete`.

use serde_json::Value;

use super::{drain, listed, record};
use crate::catalog::selection::{Selection, ids};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show};
use crate::session::Session;

const LOST: Flag = Flag::switch(
    "lost",
    None,
    "the store's data is permanently lost, so another store may use its address immediately",
);
const WAIT: Flag =
    Flag::switch("wait", None, "show the progress of the drain until the store is a tombstone");

pub fn command() -> Command {
    let by_selector = Work::Flow(|session, args| Box::pin(delete(session, args)));
    let by_address = Work::Flow(|session, args| Box::pin(delete_address(session, args)));

    Command::new(
        "delete",
        super::STORES_USAGE,
        "move all replicas off a store, and then remove it",
        by_selector,
    )
    .with(vec![Command::new("addr", "<address>", "delete store by its address", by_address)])
    .persistent_flag(LOST)
    .persistent_flag(WAIT)
}

pub fn cancel_command() -> Command {
    let by_selector = Work::Flow(|session, args| Box::pin(cancel(session, args)));
    let by_address = Work::Flow(|session, args| Box::pin(cancel_address(session, args)));

    Command::new("cancel-delete", super::STORES_USAGE, "cancel the deletion of the store", by_selector)
        .with(vec![Command::new("addr", "<address>", "cancel delete store by its address", by_address)])
}

async fn delete(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [selector] = args.exactly()?;
    let selection = Selection::of(&session, selector).await?;
    let is_by_id = selector.split(',').all(|term| term.trim().parse::<u64>().is_ok());
    // A label or host can match more stores than the user has in mind, and nothing brings them back.
    if args.is_set(LOST.name) && selection.stores.len() > 1 && !is_by_id {
        let ids = ids(&selection.stores);
        return Err(Failure::typed(format!(
            "{selector} matches the stores {ids}, but --lost accepts several stores only by ID, because it cannot be undone\n"
        ))
        .advise(format!(
            "nothing was changed. Check `pd-ctl loss store {ids}`, and then list the stores whose data is lost for good"
        )));
    }
    remove(&session, &selection, &args).await
}

async fn delete_address(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [address] = args.exactly()?;
    remove(&session, &Selection::id(at_address(&session, address).await?), &args).await
}

async fn remove(session: &Session, selection: &Selection, args: &Args) -> Result<CommandOutput, Failure> {
    let failed = |id: u64| format!("Failed to delete store {id}: ");
    let mut query = "";
    if args.is_set(LOST.name) {
        // PD creates new replicas for everything that a lost store held, and never accepts the store again.
        query = "?force=true&if-silent=true";
        for id in &selection.stores {
            check_silent(session, *id, &failed(*id)).await?;
        }
    }
    let request =
        |id| ApiRequest::delete(format!("/pd/api/v1/store/{id}{query}")).with_error_prefix(failed(id));
    let deleted = selection.change(async |id| request(id).send(session).await).await?;
    if args.is_set(WAIT.name) { drain::wait(session, &selection.stores).await } else { Ok(deleted) }
}

/// The leader checks this too, but only for one store at a time, and not before version 0.2.
async fn check_silent(session: &Session, id: u64, failed: &str) -> Result<(), Failure> {
    if record(session, id, failed).await?["state_name"] != "Up" {
        return Ok(());
    }
    Err(Failure::typed(format!("{failed}it is not lost: it sent a heartbeat within the last 20 s\n")).advise(
        format!(
            "if its process has just exited, repeat this command in 20 s. If the store still has its data, run \
             `pd-ctl store delete {id}`"
        ),
    ))
}

async fn cancel(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [selector] = args.exactly()?;
    let mut selection = Selection::of(&session, selector).await?;
    if !selection.is_id {
        let stores = listed(&session).await?;
        selection
            .narrow(|id| stores.iter().any(|store| store["id"] == id && store["state_name"] == "Offline"));
    }
    selection.change(async |id| bring_back(&session, id).await).await
}

async fn cancel_address(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [address] = args.exactly()?;
    bring_back(&session, at_address(&session, address).await?).await
}

/// Only a store that is being removed can be restored. For others, the error has the same text as in tikv/pd.
async fn bring_back(session: &Session, id: u64) -> Result<CommandOutput, Failure> {
    let failed = format!("Failed to cancel delete store {id}: ");
    if record(session, id, &failed).await?["state_name"] != "Offline" {
        return Err(Failure::typed(format!("store {id} is not offline\n"))
            .advise("you can only cancel a deletion that is still in progress"));
    }
    let ask = ApiRequest::post(format!("/pd/api/v1/store/{id}/state?state=Up"), Value::Null);
    ApiRequest { body: None, ..ask.with_error_prefix(failed).show(Show::Done) }.send(session).await
}

async fn at_address(session: &Session, address: &str) -> Result<u64, Failure> {
    let stores = listed(session).await?;
    let found =
        stores.iter().find(|store| store["address"] == address).and_then(|store| store["id"].as_u64());
    found.ok_or_else(|| Failure::typed(format!("address not found: {address}\n")))
}
