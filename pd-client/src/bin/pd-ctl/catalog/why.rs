//! `why`: shows the planner's reasons for a Region or a store.

use super::number_or;
use crate::answer::Answer;
use crate::command::{Args, Command, Flag, Work};
use crate::failure::Failure;
use crate::session::Session;
use crate::units;
use crate::why;

pub fn command() -> Command {
    Command::group(
        "why",
        "explain what the scheduler is doing with a region or store, and why",
        vec![
            Command::new(
                "region",
                "<region_id> [--store=<store_id>]",
                "explain the placement and scheduling of a region",
                Work::Flow(|session, args| Box::pin(explain(session, args, "region"))),
            )
            .flag(Flag::text(
                "store",
                None,
                "explain why this store gets no replica of the region",
            )),
            Command::new(
                "store",
                "<store_id>",
                "explain the state and scheduling of a store",
                Work::Flow(|session, args| Box::pin(explain(session, args, "store"))),
            ),
        ],
    )
}

async fn explain(session: Session, args: Args, kind: &'static str) -> Result<Answer, Failure> {
    let [id] = args.exactly()?;
    let id = number_or(id, &format!("{kind}_id should be a number"))?;
    let not = args.flag("store").map(|store| number_or(store, "store_id should be a number")).transpose()?;
    let (json, why) = why::ask(&session, kind, id, not).await?;
    let text = why::lines(&why, units::now_ms()).join("\n") + "\n";
    Ok(Answer::with_json(text, json))
}
