//! Stores: show and delete them, and set their labels and weights.

mod delete;
mod drain;

use http::Method;
use serde_json::{Map, Value, json};

use super::selection::{Selection, ask_each};
use super::{number_or, store_limit};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::table::STORES;

const STATE: Flag = Flag::list("state", "state filter, such as Up,Offline,Tombstone");
const NO_NUMBER: &str = "store_id should be a number";
const NOT_LISTED: &str = "Failed to get store: ";
const STORES_USAGE: &str = "<store_id|selector>";

const SHOW: Work = Work::Flow(|session, args| Box::pin(stores(session, args)));

pub fn command() -> Command {
    let subcommands = vec![
        delete::command(),
        delete::cancel_command(),
        label_command(),
        Command::new(
            "weight",
            "<store_id|selector> <leader_weight> <region_weight>",
            "set a store's leader and region balance weight",
            Work::Flow(|session, args| Box::pin(ask_each(session, args, weight))),
        ),
        store_limit::command(),
        Command::new(
            "check",
            "[up|offline|tombstone|disconnected|down]",
            "show all the stores with specific status",
            Work::Ask(check),
        ),
        Command::new(
            "remove-tombstone",
            "",
            "remove tombstone record if only safe",
            Work::Ask(remove_tombstone),
        ),
    ];

    Command::new(
        "store",
        "[store_id|selector]",
        "show or remove stores, and set their labels, weights and limits",
        SHOW,
    )
    .flag(STATE)
    .with(subcommands)
}

fn label_command() -> Command {
    Command::new(
        "label",
        "<store_id|selector> <key>=<value> [<key>=<value>]...",
        "set a store's label value",
        Work::Flow(|session, args| Box::pin(ask_each(session, args, label))),
    )
    .flag(Flag::switch("force", Some('f'), "overwrite the label forcibly"))
    .flag(Flag::switch("rewrite", Some('r'), "overwrite the label forcibly"))
    .flag(Flag::switch("delete", Some('d'), "delete the label"))
}

pub fn deprecated() -> Command {
    let (show_limit, set_limit) = store_limit::deprecated();
    let beneath = vec![
        Command::new("show", "", "show the stores", SHOW)
            .instead("use store [limit] instead")
            .with(vec![show_limit]),
        Command::group("set", "set stores", vec![set_limit]),
        Command::new(
            "remove-tombstone",
            "",
            "remove tombstone record if only safe",
            Work::Ask(remove_tombstone),
        )
        .instead("use store remove-tombstone instead"),
    ];
    Command::new("stores", "", "store status", SHOW)
        .flag(STATE)
        .instead("use store command instead")
        .with(beneath)
}

async fn stores(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(1)?;
    let request =
        |path| ApiRequest::get(path).with_error_prefix(NOT_LISTED).show(Show::Stores).layout(&STORES);
    let selection = match args.word(0) {
        Some(selector) => Some(Selection::of(&session, selector).await?),
        None => None,
    };
    let path = match (&selection, args.flag("state").filter(|states| !states.is_empty())) {
        (Some(Selection { stores, is_id: true }), _) => format!("/pd/api/v1/store/{}", stores[0]),
        (_, None) => "/pd/api/v1/stores".to_owned(),
        (_, Some(states)) => {
            let states = states.split(',').map(state).collect::<Result<Vec<_>, _>>()?;
            format!("/pd/api/v1/stores?{}", states.join("&"))
        }
    };
    let response = request(path).send(&session).await?;
    let Some(selection) = selection.filter(|selection| !selection.is_id) else { return Ok(response) };
    let all = parsed(&response)?;
    let is_selected = |store: &&Value| selection.stores.iter().any(|id| store["store"]["id"] == *id);
    let stores: Vec<&Value> = all["stores"].as_array().into_iter().flatten().filter(is_selected).collect();
    let list = json!({ "count": stores.len(), "stores": stores });
    Ok(CommandOutput::json(format!("{list:#}"), Some(&STORES)))
}

/// The values of `--state`, and the query parameter for each.
const STATES: [(&str, &str); 3] = [("Up", "state=0"), ("Offline", "state=1"), ("Tombstone", "state=2")];

fn state(name: &str) -> Result<&'static str, Failure> {
    input::choose(name, &STATES).ok_or_else(|| {
        Failure::typed(format!("unknown state: {name}\n"))
            .advise("valid states are Up, Offline and Tombstone; separate several with commas")
    })
}

/// The record of a store. `failed` is the text before an error.
async fn record(session: &Session, id: u64, failed: &str) -> Result<Value, Failure> {
    let request = ApiRequest::get(format!("/pd/api/v1/store/{id}")).with_error_prefix(failed);
    Ok(parsed(&request.send(session).await?)?["store"].clone())
}

/// The records of all stores except tombstones.
async fn listed(session: &Session) -> Result<Vec<Value>, Failure> {
    let list =
        parsed(&ApiRequest::get("/pd/api/v1/stores").with_error_prefix(NOT_LISTED).send(session).await?)?;
    Ok(list["stores"].as_array().into_iter().flatten().map(|store| store["store"].clone()).collect())
}

pub(super) fn parsed(response: &CommandOutput) -> Result<Value, Failure> {
    serde_json::from_str(&response.text)
        .map_err(|error| Failure::local(format!("the store list has an unexpected format: {error}\n")))
}

fn label(args: &Args) -> Result<ApiRequest, Failure> {
    let [id, words @ ..] = args.words.as_slice() else { return Err(Failure::usage()) };
    let id = number_or(id, NO_NUMBER)?;
    let path = format!("/pd/api/v1/store/{id}/label");
    if args.is_set("delete") {
        let [key] = words else { return Err(Failure::usage()) };
        let ask = ApiRequest::post(path, json!(key));
        return Ok(ApiRequest { method: Method::DELETE, ..ask.show(Show::RawServerText) });
    }
    // PingCAP's manual removes all labels with `--force` alone.
    let labels = if words.is_empty() && args.is_set("force") { Map::new() } else { pairs(words)? };
    let force = if args.is_set("force") || args.is_set("rewrite") { "?force=true" } else { "" };
    Ok(ApiRequest::post(format!("{path}{force}"), Value::Object(labels)))
}

/// Parses `key=value ..`, or `key value ..` as in older scripts.
fn pairs(words: &[String]) -> Result<Map<String, Value>, Failure> {
    let equations = || words.iter().map(|word| word.split_once('=')).collect::<Option<Vec<_>>>();
    let labels = match equations() {
        Some(labels) if !words.is_empty() => Some(labels),
        _ if words.is_empty() || words.len() % 2 == 1 => None,
        _ => Some(words.as_chunks().0.iter().map(|[key, value]| (key.as_str(), value.as_str())).collect()),
    };
    match labels {
        Some(labels) => Ok(labels
            .into_iter()
            .map(|(key, value)| (key.trim().to_owned(), Value::from(value.trim())))
            .collect()),
        None => Err(Failure {
            on_stderr: true,
            ..Failure::typed("Failed: invalid arguments, expect <key> <value> [key value]...\n")
        }
        .advise("write labels as key=value, separated by spaces")),
    }
}

fn weight(args: &Args) -> Result<ApiRequest, Failure> {
    let [id, leader, region] = args.exactly()?;
    let id = number_or(id, NO_NUMBER)?;
    let weight = |text: &str, name| match text.parse::<f64>() {
        Ok(weight) if weight >= 0.0 && weight.is_finite() => Ok(weight),
        _ => Err(Failure::typed(format!("{name} should be a number that >= 0.\n"))),
    };
    let body =
        json!({ "leader": weight(leader, "leader_weight")?, "region": weight(region, "region_weight")? });
    Ok(ApiRequest::post(format!("/pd/api/v1/store/{id}/weight"), body))
}

fn check(args: &Args) -> Result<ApiRequest, Failure> {
    let [state] = args.exactly()?;
    let lower = state.to_lowercase();
    let mut letters = lower.chars();
    let title: String = letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect();
    let path = format!("/pd/api/v1/stores/check?state={}", escaped(&title));
    Ok(ApiRequest::get(path).with_error_prefix(NOT_LISTED).layout(&STORES))
}

fn remove_tombstone(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::delete("/pd/api/v1/stores/remove-tombstone")
        .with_error_prefix("Failed to remove tombstone store "))
}

#[cfg(test)]
mod tests {
    use super::{STATES, pairs, state};

    fn words(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn labels_in_both_spellings() {
        assert_eq!(
            pairs(&words(&["a = 1", "b=x=y"])).unwrap(),
            pairs(&words(&["a", "1", "b", "x=y"])).unwrap()
        );
        for wrong in [&[][..], &["zone"], &["a", "1", "b"]] {
            assert!(pairs(&words(wrong)).unwrap_err().on_stderr, "{wrong:?}");
        }
    }

    #[test]
    fn states_by_name() {
        for (name, asked) in STATES {
            for typed in [name.to_owned(), name.to_lowercase(), name.to_uppercase()] {
                assert_eq!(state(&typed).unwrap(), asked, "{typed}");
            }
        }
        assert!(state("down").unwrap_err().words.contains("down"));
    }
}
