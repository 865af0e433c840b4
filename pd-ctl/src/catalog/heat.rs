//! `heat`: the hottest Regions of the last hours, with their tables.

use api::{HeatMap, HotRegion, TableRange};

use super::ago_ms;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::escaped;
use crate::session::Session;
use crate::{table, units, why};

pub fn command() -> Command {
    let about = "show the regions that had the highest load, with their tables";
    Command::new(
        "heat",
        "[write|read|queries]",
        about,
        Work::Flow(|session, args| Box::pin(show(session, args))),
    )
    .flag(Flag::text("since", Some("1h"), "how far to look back, at most 24h"))
    .flag(Flag::text("table", None, "only this table, such as orders, shop.orders or t_118"))
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(1)?;
    let since_ms = ago_ms("since", args.flag("since").unwrap_or_default())?;
    let mut path =
        format!("/pd/api/v2/heat?since_ms={since_ms}&measure={}", escaped(args.word(0).unwrap_or_default()));
    if let Some(name) = args.flag("table") {
        let (_, table): (_, TableRange) =
            why::read(&session, format!("/pd/api/v2/table?name={}", escaped(name))).await?;
        path += &format!("&start={}&end={}", escaped(&table.start_hex), escaped(&table.end_hex));
    }
    let (json, map): (_, HeatMap) = why::read(&session, path).await?;
    let Some(first) = map.hottest.first() else {
        return Ok(CommandOutput::with_json(
            "no region stood out in this time; the load is recorded once a minute\n".to_owned(),
            json,
        ));
    };
    let row = |hot: &HotRegion| {
        let rate = if map.measure == "queries" {
            units::grouped(hot.rate as u64)
        } else {
            units::bytes(hot.rate as u64)
        };
        vec![
            hot.region.to_string(),
            hot.store.to_string(),
            rate + "/s",
            units::moment(hot.at_ms),
            units::plain(&hot.keys_text),
        ]
    };
    let header = ["REGION", "STORE", "PEAK", "AT", "COVERS"].map(str::to_owned);
    let text = table::lines(header.into(), map.hottest.iter().map(row).collect());
    Ok(CommandOutput::with_json(format!("{text}{}\n", api::Step::why_region(first.region)), json))
}
