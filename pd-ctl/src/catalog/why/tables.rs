//! `why table`: the size and load of TiDB's tables, and the spread and rules of one.

use api::{RuleRow, TableList, TablePart, TableRow, TableStore, TableTotals, WhyLoad, WhyTable};

use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::escaped;
use crate::session::Session;
use crate::{table, units, why};

/// The JSON has all stores.
const STORES_MAX: usize = 10;
const LOAD_HEADER: [&str; 3] = ["WRITES", "READS", "QUERIES"];

pub fn command() -> Command {
    Command::new(
        "table",
        "[<name>|<table_id>]",
        "show the size, load, stores and rules of a table, or list the largest and busiest ones",
        Work::Flow(|session, args| Box::pin(show(session, args))),
    )
    .flag(Flag::text("keyspace", None, "the ID of the table's keyspace, if TiDB uses one"))
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(1)?;
    let keyspace = args.flag("keyspace").map(|id| format!("&keyspace={}", escaped(id)));
    let (json, text) = match (args.word(0), keyspace) {
        (Some(name), keyspace) => {
            let path = format!("/pd/api/v2/why/table?name={}{}", escaped(name), keyspace.unwrap_or_default());
            let (json, found): (_, WhyTable) = why::read(&session, path).await?;
            (json, of_table(&found))
        }
        (None, Some(_)) => {
            return Err(Failure::typed("--keyspace needs the name or ID of a table\n".to_owned()));
        }
        (None, None) => {
            let (json, list): (_, TableList) =
                why::read_list(&session, "/pd/api/v2/tables".to_owned()).await?;
            (json, of_list(&list))
        }
    };
    Ok(CommandOutput::with_json(text, json))
}

fn of_list(list: &TableList) -> String {
    if list.rows.is_empty() {
        return "no region starts in a table of TiDB\n".to_owned();
    }
    let row = |row: &TableRow| {
        let later = if row.shared { " and later tables" } else { "" };
        with_totals(&format!("{}{later}", row.name), &row.totals)
    };
    let mut text = with_load(&["TABLE", "REGIONS", "SIZE"], list.rows.iter().map(row).collect());
    if list.omitted > 0 {
        text +=
            &format!("smaller and less busy tables or partitions: {} more\n", units::grouped(list.omitted));
    }
    text
}

fn of_table(why: &WhyTable) -> String {
    let mut text = units::plain(&why.summary) + "\n";
    text.extend(why.lines.iter().map(|line| format!("  {}\n", units::plain(line))));

    if !why.parts.is_empty() {
        let part = |part: &TablePart| with_totals(&part.name, &part.totals);
        let mut rows: Vec<_> = why.parts.iter().map(part).collect();
        rows.extend((why.parts.len() > 1).then(|| with_totals("total", &why.table.totals)));
        text += &format!("\n{}", with_load(&["PART", "REGIONS", "SIZE"], rows));

        let store = |it: &TableStore| {
            let (replicas, leaders) = (units::grouped(it.replicas), units::grouped(it.leaders));
            (vec![it.id.to_string(), replicas, leaders, units::bytes(it.bytes)], it.load)
        };
        let rows = why.stores.iter().take(STORES_MAX).map(store).collect();
        text += &format!("\n{}", with_load(&["STORE", "REPLICAS", "LEADERS", "SIZE"], rows));
        if why.stores.len() > STORES_MAX {
            text += &format!(
                "these are the {STORES_MAX} busiest stores; -o json lists all {}\n",
                why.stores.len()
            );
        }
    }

    let met = if why.rules.learning { "unknown" } else { "met" };
    let rule = |rule: &RuleRow| {
        [
            rule.name.as_str(),
            rule.covers.as_str(),
            rule.requires.as_str(),
            rule.problem.as_deref().unwrap_or(met),
        ]
        .map(units::plain)
        .to_vec()
    };
    let header = ["RULE", "COVERS", "REQUIRES", "STATE"].map(str::to_owned);
    text += &format!("\n{}", table::lines(header.into(), why.rules.rows.iter().map(rule).collect()));
    text.extend(
        api::Step::of_response(&why.steps, &why.next)
            .iter()
            .map(|step| units::plain(&step.to_string()) + "\n"),
    );
    text
}

/// The first cells of a row, and the load that follows them.
type Row = (Vec<String>, WhyLoad);

fn with_totals(name: &str, totals: &TableTotals) -> Row {
    (vec![units::plain(name), units::grouped(totals.regions), units::bytes(totals.bytes)], totals.load)
}

fn with_load(header: &[&str], rows: Vec<Row>) -> String {
    let row = |(mut cells, load): Row| {
        let rates =
            [units::bytes(load.written_bytes), units::bytes(load.read_bytes), units::grouped(load.queries)];
        cells.extend(rates.map(|rate| rate + "/s"));
        cells
    };
    let header = header.iter().copied().chain(LOAD_HEADER).map(str::to_owned).collect();
    table::lines(header, rows.into_iter().map(row).collect())
}
