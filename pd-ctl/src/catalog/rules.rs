//! `rules`: the placement rules for people. `config placement-rules` has them in the form for editing.

use api::{RuleList, RuleRow};

use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::escaped;
use crate::session::Session;
use crate::{table, units, why};

pub fn command() -> Command {
    let about = "show the placement rules, the tables that they cover, and whether they are met";
    Command::new(
        "rules",
        "[part of a name]",
        about,
        Work::Flow(|session, args| Box::pin(show(session, args))),
    )
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(1)?;
    let path = format!("/pd/api/v2/rules?name={}", escaped(args.word(0).unwrap_or_default()));
    let (json, list): (_, RuleList) = why::read_list(&session, path).await?;
    let met = if list.learning { "unknown, because the new leader is waiting for reports" } else { "met" };
    let row = |rule: &RuleRow| {
        [&rule.name, &rule.covers, &rule.requires, rule.problem.as_deref().unwrap_or(met)]
            .map(units::plain)
            .to_vec()
    };
    let header = ["RULE", "COVERS", "REQUIRES", "STATE"].map(str::to_owned);
    let mut text = table::lines(header.into(), list.rows.iter().map(row).collect());
    if list.rows.len() < list.total {
        let [shown, total, unmet] =
            [list.rows.len(), list.total, list.unmet].map(|number| units::grouped(number as u64));
        text += &format!("these are {shown} of {total} rules, of which {unmet} are not met\n");
    }
    text.extend(
        list.rows
            .iter()
            .find_map(|rule| rule.region)
            .map(|region| format!("{}\n", api::Step::why_region(region))),
    );
    Ok(CommandOutput::with_json(text, json))
}
