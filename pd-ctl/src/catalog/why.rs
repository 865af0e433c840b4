//! `why`: shows the planner's reasons for a Region or a store, the state of a table, and the account of
//! balancing.

mod tables;

use api::{BalanceAccount, BalanceCost};

use super::{number_or, store_path};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::session::Session;
use crate::{table, units, why};

pub fn command() -> Command {
    Command::group(
        "why",
        "explain what the scheduler is doing with a region, store or table, and why",
        vec![
            Command::new(
                "region",
                "<region_id> [--store=<store_id>]",
                "explain the placement and scheduling of a region",
                Work::Flow(|session, args| Box::pin(of_region(session, args))),
            )
            .flag(Flag::text(
                "store",
                None,
                "explain why this store gets no replica of the region",
            )),
            Command::new(
                "store",
                super::SELECTOR,
                "explain the state and scheduling of a store",
                Work::Flow(|session, args| Box::pin(of_stores(session, args))),
            ),
            tables::command(),
            Command::new(
                "balance",
                "",
                "show what balancing has copied in the last hour and day, and whether it helped",
                Work::Flow(|session, args| Box::pin(of_balance(session, args))),
            ),
        ],
    )
}

async fn of_region(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let args = super::with_store_id(&session, args).await?;
    let [id] = args.exactly()?;
    let id = number_or(id, "region_id should be a number")?;
    let not = args.flag("store").map(|store| number_or(store, "store_id should be a number")).transpose()?;
    Ok(shown(why::ask(&session, "region", id, not).await?))
}

async fn of_stores(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    Ok(shown(why::read(&session, format!("/pd/api/v2/why/store/{}", store_path(&args)?)).await?))
}

async fn of_balance(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(0)?;
    let (json, account): (_, BalanceAccount) =
        why::read(&session, "/pd/api/v2/why/balance".to_owned()).await?;
    let row = |cost: &BalanceCost| {
        let (replicas, transfers) = (units::grouped(cost.replicas), units::grouped(cost.transfers));
        vec![units::plain(&cost.cause), replicas, units::bytes(cost.bytes), transfers]
    };
    let mut lines = Vec::new();
    for period in &account.periods {
        lines.push(format!("balancing {}", period.title));
        let header = ["CAUSE", "REPLICAS COPIED", "BYTES COPIED", "LEADER TRANSFERS"].map(str::to_owned);
        let costs = table::lines(header.into(), period.causes.iter().map(row).collect());
        let effect = period.load.iter().map(|load| load.text.as_str());
        lines.extend(costs.lines().chain(effect).map(|line| format!("  {line}")));
    }
    lines.extend(account.sizes);
    Ok(CommandOutput::with_json(lines.iter().map(|line| units::plain(line) + "\n").collect::<String>(), json))
}

fn shown((json, why): (String, api::Why)) -> CommandOutput {
    CommandOutput::with_json(why::lines(&why, units::now_ms()).join("\n") + "\n", json)
}
