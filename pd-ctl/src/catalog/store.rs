//! Stores: show and delete them, and set their labels and weights.

use http::Method;
use serde_json::{Map, Value, json};

use super::region::JQ;
use super::{number_or, store_limit};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::table::STORES;

const STATE: Flag = Flag::list("state", "state filter, such as Up,Offline,Tombstone");
const LOST: Flag = Flag::switch(
    "lost",
    None,
    "the store's data is permanently lost, so another store may use its address immediately",
);
const NO_NUMBER: &str = "store_id should be a number";

pub fn command() -> Command {
    let subcommands = vec![
        delete_command(),
        cancel_delete_command(),
        label_command(),
        Command::new(
            "weight",
            "<store_id> <leader_weight> <region_weight>",
            "set a store's leader and region balance weight",
            Work::Ask(weight),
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
        "[store_id]",
        "show or remove stores, and set their labels, weights and limits",
        Work::Ask(stores),
    )
    .flag(JQ)
    .flag(STATE)
    .with(subcommands)
}

fn delete_command() -> Command {
    let by_id = Work::Flow(|session, args| Box::pin(delete(session, args)));
    let by_address = Work::Flow(|session, args| Box::pin(delete_address(session, args)));

    Command::new("delete", "<store_id>", "move all replicas off a store, and then remove it", by_id)
        .flag(LOST)
        .with(vec![Command::new("addr", "<address>", "delete store by its address", by_address).flag(LOST)])
}

fn cancel_delete_command() -> Command {
    let by_id = Work::Flow(|session, args| Box::pin(cancel(session, args)));
    let by_address = Work::Flow(|session, args| Box::pin(cancel_address(session, args)));

    Command::new("cancel-delete", "<store_id>", "cancel the deletion of the store", by_id)
        .with(vec![Command::new("addr", "<address>", "cancel delete store by its address", by_address)])
}

fn label_command() -> Command {
    Command::new(
        "label",
        "<store_id> <key>=<value> [<key>=<value>]...",
        "set a store's label value",
        Work::Ask(label),
    )
    .flag(Flag::switch("force", Some('f'), "overwrite the label forcibly"))
    .flag(Flag::switch("rewrite", Some('r'), "overwrite the label forcibly"))
    .flag(Flag::switch("delete", Some('d'), "delete the label"))
}

pub fn deprecated() -> Command {
    let (show_limit, set_limit) = store_limit::deprecated();
    let beneath = vec![
        Command::new("show", "", "show the stores", Work::Ask(stores))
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
    Command::new("stores", "", "store status", Work::Ask(stores))
        .flag(JQ)
        .flag(STATE)
        .instead("use store command instead")
        .with(beneath)
}

fn stores(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    let path = match (args.word(0), args.flag("state").filter(|states| !states.is_empty())) {
        (Some(id), _) => format!("/pd/api/v1/store/{}", number_or(id, NO_NUMBER)?),
        (None, None) => "/pd/api/v1/stores".to_owned(),
        (None, Some(states)) => {
            let states = states.split(',').map(state).collect::<Result<Vec<_>, _>>()?;
            format!("/pd/api/v1/stores?{}", states.join("&"))
        }
    };
    let ask =
        ApiRequest::get(path).with_error_prefix("Failed to get store: ").show(Show::Stores).columns(&STORES);
    Ok(ask.filtered(args.flag("jq")))
}

/// The values of `--state`, and the query parameter for each.
const STATES: [(&str, &str); 3] = [("Up", "state=0"), ("Offline", "state=1"), ("Tombstone", "state=2")];

fn state(name: &str) -> Result<&'static str, Failure> {
    input::choose(name, &STATES).ok_or_else(|| {
        Failure::typed(format!("unknown state: {name}\n"))
            .advise("valid states are Up, Offline and Tombstone; separate several with commas")
    })
}

async fn delete(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [id] = args.exactly()?;
    remove_store(&session, &number_or(id, NO_NUMBER)?.to_string(), &args).await
}

async fn delete_address(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [address] = args.exactly()?;
    let store = at_address(&session, address).await?;
    remove_store(&session, &store["id"].to_string(), &args).await
}

async fn remove_store(session: &Session, id: &str, args: &Args) -> Result<CommandOutput, Failure> {
    let (path, failed) = (format!("/pd/api/v1/store/{id}"), format!("Failed to delete store {id}: "));
    if !args.is_set("lost") {
        return ApiRequest::delete(path).with_error_prefix(failed).send(session).await;
    }
    // PD creates new replicas for everything that a lost store held, and never accepts the store again.
    let store: Value =
        parsed(&ApiRequest::get(path.clone()).with_error_prefix(failed.clone()).send(session).await?)?;
    // The leader checks this, too. Before version 0.2 it did not.
    if store["store"]["state_name"] == "Up" {
        return Err(Failure::typed(format!(
            "{failed}it is not lost: it sent a heartbeat within the last 20 s\n"
        ))
        .advise(format!(
            "if its process has just exited, repeat this command in 20 s. If the store still has its \
                 data, run `pd-ctl store delete {id}`"
        )));
    }
    ApiRequest::delete(format!("{path}?force=true&if-silent=true"))
        .with_error_prefix(failed)
        .send(session)
        .await
}

async fn cancel(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [id] = args.exactly()?;
    let id = number_or(id, NO_NUMBER)?;
    let failed = format!("Failed to cancel delete store {id}: ");
    let store =
        ApiRequest::get(format!("/pd/api/v1/store/{id}")).with_error_prefix(failed).send(&session).await?;
    let store: Value = parsed(&store)?;
    bring_back(&session, &store["store"]).await
}

async fn cancel_address(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [address] = args.exactly()?;
    let store = at_address(&session, address).await?;
    bring_back(&session, &store).await
}

/// Only a store that is being removed can be restored. For others, the error has the same text as in tikv/pd.
async fn bring_back(session: &Session, store: &Value) -> Result<CommandOutput, Failure> {
    let id = store["id"].as_u64().unwrap_or_default();
    if store["state_name"] != "Offline" {
        return Err(Failure::typed(format!("store {id} is not offline\n"))
            .advise("you can only cancel a deletion that is still in progress"));
    }
    let path = format!("/pd/api/v1/store/{id}/state?state=Up");
    let ask = ApiRequest::post(path, Value::Null)
        .with_error_prefix(format!("Failed to cancel delete store {id}: "));
    ApiRequest { body: None, ..ask.show(Show::Done) }.send(session).await
}

async fn at_address(session: &Session, address: &str) -> Result<Value, Failure> {
    let stores: Value = parsed(
        &ApiRequest::get("/pd/api/v1/stores")
            .with_error_prefix("Failed to get store: ")
            .send(session)
            .await?,
    )?;
    let mut listed = stores["stores"].as_array().into_iter().flatten().map(|store| &store["store"]);
    let found = listed.find(|store| store["address"] == address);
    found.cloned().ok_or_else(|| Failure::typed(format!("address not found: {address}\n")))
}

fn parsed(response: &CommandOutput) -> Result<Value, Failure> {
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
        _ => Some(words.chunks_exact(2).map(|pair| (pair[0].as_str(), pair[1].as_str())).collect()),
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
    Ok(ApiRequest::get(path).with_error_prefix("Failed to get store: ").columns(&STORES))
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
