//! `hot`: the load of stores, hot Regions and their history, and the hot parts of Regions.

use std::cmp::Reverse;
use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster::ask_members;
use super::number_or;
use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::{FAILED, Failure};
use crate::request::ApiRequest;
use crate::session::Session;
use crate::table::{HOT_REGIONS, ROWS_BY_NAME, STORE_LOADS};
use crate::units::plain;

/// The text before an error of `hot history`, as in tikv/pd.
const NO_HISTORY: &str = "Failed to get history hotspot: ";

pub fn command() -> Command {
    Command::group(
        "hot",
        "show the regions and stores that are hot now",
        vec![
            Command::new("write", "[<store_id>]...", "show the hot write regions", Work::Ask(write)),
            Command::new("read", "[<store_id>]...", "show the hot read regions", Work::Ask(read)),
            Command::new("store", "", "show the load of each store", Work::Ask(stores)),
            Command::new(
                "history",
                "<start_time> <end_time> [<key> <value>]",
                "show the hot history regions",
                Work::Flow(|session, args| Box::pin(history(session, args))),
            ),
            Command::new("buckets", "[<region_id>]...", "show the hot buckets", Work::Ask(buckets)),
        ],
    )
}

fn write(args: &Args) -> Result<ApiRequest, Failure> {
    Ok(ApiRequest::get(path(args, "regions/write", "store_id")?)
        .layout(&HOT_REGIONS)
        .with_error_prefix("Failed to get write hotspot: "))
}

fn read(args: &Args) -> Result<ApiRequest, Failure> {
    Ok(ApiRequest::get(path(args, "regions/read", "store_id")?)
        .layout(&HOT_REGIONS)
        .with_error_prefix("Failed to get read hotspot: "))
}

fn stores(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get("/pd/api/v1/hotspot/stores")
        .with_error_prefix("Failed to get store hotspot: ")
        .layout(&STORE_LOADS))
}

fn buckets(args: &Args) -> Result<ApiRequest, Failure> {
    Ok(ApiRequest::get(path(args, "buckets", "region_id")?)
        .with_error_prefix("Failed to get buckets: ")
        .layout(&ROWS_BY_NAME))
}

#[derive(Deserialize)]
struct History {
    history_hot_region: Option<Vec<Value>>,
}

/// A member records the history only while it leads, so this asks all members.
async fn history(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let filter = history_filter(&args)?;
    let path = "/pd/api/v1/hotspot/regions/history";
    let (found, missing) = ask_members::<History>(&session, path, Some(&filter)).await?;
    if found.is_empty() {
        return Err(Failure::local(format!("{NO_HISTORY}{}\n", missing.join("; "))));
    }
    let mut records: Vec<Value> =
        found.into_iter().filter_map(|history| history.history_hot_region).flatten().collect();
    records.sort_by_key(|record| (Reverse(record["update_time"].as_i64()), record["region_id"].as_u64()));
    let records = Some(records).filter(|records| !records.is_empty());
    let json = json!({ "history_hot_region": records }).to_string();
    let mut text = CommandOutput::json(json.clone(), Some(&ROWS_BY_NAME)).shown(session.form);
    for reason in &missing {
        let _ = writeln!(text, "the history of one member is missing: {}", plain(reason));
    }
    Ok(CommandOutput {
        code: if missing.is_empty() { 0 } else { FAILED },
        ..CommandOutput::with_json(text, json)
    })
}

/// The body of the request: a time in ms since 1970, and conditions as pairs of a key and a value.
fn history_filter(args: &Args) -> Result<Value, Failure> {
    let [start, end, conditions @ ..] = &args.words[..] else { return Err(Failure::usage()) };
    let (pairs, []) = conditions.as_chunks::<2>() else { return Err(Failure::usage()) };
    let wrong = |name: &str, expected: &str, word: &str| {
        Failure::typed(format!("{NO_HISTORY}{name} should be a {expected},but got {word}\n"))
    };
    let time = |name: &str, word: &String| word.parse::<i64>().map_err(|_| wrong(name, "number", word));
    let mut filter = json!({"start_time": time("start_time", start)?, "end_time": time("end_time", end)?});
    for [key, value] in pairs {
        match key.as_str() {
            "hot_region_type" => filter["hot_region_type"] = json!([input::plain(value)]),
            "region_id" | "store_id" | "peer_id" => {
                let ids: Result<Vec<u64>, _> = value.split(',').map(str::parse).collect();
                filter[format!("{key}s")] = json!(ids.map_err(|_| wrong(key, "number slice", value))?);
            }
            "is_leader" | "is_learner" => {
                let flag = input::boolean(value).ok_or_else(|| wrong(key, "bool", value))?;
                filter[format!("{key}s")] = json!([flag]);
            }
            _ => {
                let keys = "hot_region_type,region_id,store_id,peer_id,is_leader,is_learner";
                return Err(Failure::typed(format!("{NO_HISTORY}key should be one of {keys}\n")));
            }
        }
    }
    Ok(filter)
}

/// The route with all arguments as IDs.
fn path(args: &Args, route: &str, parameter: &str) -> Result<String, Failure> {
    let id = |word: &String| {
        let id = number_or(word, &format!("{parameter} should be a number"))?;
        Ok(format!("{parameter}={id}"))
    };
    let ids = args.words.iter().map(id).collect::<Result<Vec<String>, Failure>>()?;
    let query = if ids.is_empty() { String::new() } else { format!("?{}", ids.join("&")) };
    Ok(format!("/pd/api/v1/hotspot/{route}{query}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{buckets, history_filter, write};
    use crate::command::Args;

    fn typed(words: &[&str]) -> Args {
        Args { words: words.iter().map(|word| (*word).to_owned()).collect(), ..Args::default() }
    }

    #[test]
    fn ids_select_stores_and_regions() {
        assert_eq!(write(&typed(&[])).unwrap().path, "/pd/api/v1/hotspot/regions/write");
        let path = "/pd/api/v1/hotspot/regions/write?store_id=1&store_id=4";
        assert_eq!(write(&typed(&["1", "4"])).unwrap().path, path);
        assert_eq!(buckets(&typed(&["7"])).unwrap().path, "/pd/api/v1/hotspot/buckets?region_id=7");
        assert_eq!(buckets(&typed(&["x"])).unwrap_err().words, "region_id should be a number\n");
    }

    #[test]
    fn conditions_select_records_of_the_history() {
        let words = ["1", "2", "region_id", "7,8", "is_leader", "true", "hot_region_type", "READ"];
        let filter = json!({
            "start_time": 1, "end_time": 2, "region_ids": [7, 8], "is_leaders": [true], "hot_region_type": ["read"],
        });
        assert_eq!(history_filter(&typed(&words)).unwrap(), filter);
        for (words, refused) in [
            (&["1"][..], ""),
            (&["1", "2", "region_id"], ""),
            (&["1", "x"], "end_time should be a number,but got x\n"),
            (&["1", "2", "store_id", "a"], "store_id should be a number slice,but got a\n"),
            (&["1", "2", "region", "7"], "key should be one of hot_region_type,region_id"),
        ] {
            let words = history_filter(&typed(words)).unwrap_err().words;
            assert!(words.contains(refused) && words.is_empty() == refused.is_empty(), "{words}");
        }
    }
}
