//! `plan`: shows what PD moves after a change, before anybody makes it.

use std::time::Duration;

use api::{Forecast, ForecastStore};

use super::SELECTOR;
use super::placement::rule_file;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::{table, units, why};

/// PD may plan for 10 s, after it has copied all Regions.
pub(super) const TIMEOUT: Duration = Duration::from_secs(40);
const LIMIT: Flag = Flag::text("limit", None, "assume this store limit, in replicas per minute");

pub fn command() -> Command {
    Command::group(
        "plan",
        "predict what a change would move, and how long it would take",
        vec![
            Command::new(
                "drain",
                SELECTOR,
                "predict what would move if stores were removed",
                Work::Flow(|session, args| Box::pin(with_stores(session, args, "drain"))),
            )
            .flag(LIMIT),
            Command::new(
                "join",
                "[count]",
                "predict what would move to new stores",
                Work::Flow(|session, args| Box::pin(join(session, args))),
            )
            .flag(Flag::list(
                "labels",
                "the labels of the new stores; repeat a key to spread them, such as zone=z1,zone=z2",
            ))
            .flag(LIMIT),
            Command::new(
                "limit",
                "<rate>",
                "predict how long the pending work would take with another store limit",
                Work::Flow(|session, args| Box::pin(limit(session, args))),
            ),
            Command::new(
                "lose",
                SELECTOR,
                "predict what would move if stores were lost",
                Work::Flow(|session, args| Box::pin(with_stores(session, args, "lose"))),
            )
            .flag(LIMIT),
            Command::new(
                "rule",
                "<file>",
                "predict what the placement rules in a file would move",
                Work::Flow(|session, args| Box::pin(rule(session, args))),
            ),
            Command::new(
                "set",
                "<option> <value>",
                "predict what a configuration change would move",
                Work::Flow(|session, args| Box::pin(set(session, args))),
            )
            .flag(LIMIT),
        ],
    )
}

async fn with_stores(session: Session, args: Args, change: &'static str) -> Result<CommandOutput, Failure> {
    let stores = super::selector(&args)?;
    let named: Vec<u64> = stores.split(',').filter_map(|store| store.trim().parse().ok()).collect();
    ask(&session, &args, format!("{change}={}", escaped(&stores)), &named).await
}

async fn join(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(1)?;
    let count = escaped(args.word(0).unwrap_or("1"));
    let labels = args.flag("labels").map(|labels| format!("&labels={}", escaped(labels)));
    let (json, forecast) =
        read(&session, request(&args, &format!("join={count}{}", labels.unwrap_or_default()))).await?;
    let why = match (forecast.moves, args.is_set("labels")) {
        _ if !forecast.complete => "",
        (0, false) => {
            "a store without labels may get no replicas, or the stores hold too little data to balance\n\
                       next: to see what the new store would get, repeat this with its labels, such as --labels zone=z1\n"
        }
        (0, true) => {
            "the placement rules allow no replicas with these labels, or the stores hold too little data to balance\n"
        }
        _ => "",
    };
    Ok(CommandOutput::with_json(text(&forecast, &[]) + why, json))
}

async fn limit(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [rate] = args.exactly()?;
    ask(&session, &args, format!("limit={}", escaped(rate)), &[]).await
}

async fn set(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [name, value] = args.exactly()?;
    ask(&session, &args, format!("set={}", escaped(&format!("{name}={value}"))), &[]).await
}

/// The file has the form of `config placement-rules save`.
async fn rule(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [file] = args.exactly()?;
    let steps = rule_file::batch(file)?;
    let request = ApiRequest::post("/pd/api/v1/config/rules/batch?dry-run=1", steps);
    show(&session, request.show(Show::Body), &[]).await
}

/// `named` are the stores that the user has named.
async fn ask(session: &Session, args: &Args, query: String, named: &[u64]) -> Result<CommandOutput, Failure> {
    show(session, request(args, &query), named).await
}

fn request(args: &Args, query: &str) -> ApiRequest {
    let limit = args.flag(LIMIT.name).map(|limit| format!("&limit={}", escaped(limit)));
    ApiRequest::get(format!("/pd/api/v2/forecast?{query}{}", limit.unwrap_or_default()))
}

async fn read(session: &Session, request: ApiRequest) -> Result<(String, Forecast), Failure> {
    why::read_response(session, &ApiRequest { timeout: Some(TIMEOUT), ..request }).await
}

async fn show(session: &Session, request: ApiRequest, named: &[u64]) -> Result<CommandOutput, Failure> {
    let (json, forecast) = read(session, request).await?;
    Ok(CommandOutput::with_json(text(&forecast, named), json))
}

/// The table has the stores that change, and those that the user has named.
pub(super) fn text(forecast: &Forecast, named: &[u64]) -> String {
    let mut text = units::plain(&forecast.summary) + "\n";
    let is_shown = |it: &&ForecastStore| it.before != it.after || named.contains(&it.store);
    let rows: Vec<Vec<String>> = forecast.stores.iter().filter(is_shown).map(row).collect();
    if !rows.is_empty() {
        let header = ["STORE", "REPLICAS", "LEADERS", "SIZE", "DISK"].map(str::to_owned);
        text += &table::lines(header.into(), rows);
    }
    for unplaced in &forecast.named {
        text += &format!("region {}: {}\n", unplaced.region, units::plain(&unplaced.why));
    }
    let others = forecast.unplaced.saturating_sub(forecast.named.len() as u64);
    if others > 0 {
        text += &format!("and {} more\n", units::grouped(others));
    }
    text
}

fn row(store: &ForecastStore) -> Vec<String> {
    let ForecastStore { store, before, after } = store;
    let change = |before: String, after: String| format!("{before} -> {after}");
    vec![
        store.to_string(),
        change(units::grouped(before.replicas), units::grouped(after.replicas)),
        change(units::grouped(before.leaders), units::grouped(after.leaders)),
        change(units::bytes(before.bytes), units::bytes(after.bytes)),
        before
            .disk_percent
            .zip(after.disk_percent)
            .map(|(from, to)| change(format!("{from} %"), format!("{to} %")))
            .unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use api::{ForecastLoad, ForecastRegion};

    use super::*;

    #[test]
    fn a_forecast_shows_the_stores_that_change_and_what_finds_no_place() {
        let load =
            |replicas, leaders, bytes| ForecastLoad { replicas, leaders, bytes, disk_percent: Some(leaders) };
        let store = |store, before, after| ForecastStore { store, before, after };
        let forecast = Forecast {
            summary: "45 replicas move".to_owned(),
            stores: vec![
                store(1, load(45, 15, 1 << 20), load(1_060, 20, 2 << 20)),
                store(2, load(7, 7, 7), load(7, 7, 7)),
            ],
            unplaced: 3,
            named: vec![ForecastRegion { region: 7, why: "no store is left".to_owned() }],
            ..Forecast::default()
        };
        let lines = [
            "45 replicas move",
            "STORE  REPLICAS     LEADERS   SIZE            DISK",
            "1      45 -> 1,060  15 -> 20  1 MiB -> 2 MiB  15 % -> 20 %",
            "region 7: no store is left",
            "and 2 more",
        ];
        assert_eq!(text(&forecast, &[]).lines().collect::<Vec<_>>(), lines);
        assert!(text(&forecast, &[2]).contains("\n2 "), "a named store is always shown");
    }
}
