//! `store limit`: shows and sets how many peers may be added to or removed from a store per minute.

use serde_json::{Map, Value, json};

use super::selection::{Selection, ask_each};
use super::store::parsed;
use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, escaped};
use crate::session::Session;
use crate::table::STORE_LIMITS;

const USAGE: &str = "[<store_id>|<all> [<key> <value>]... <limit> <type>]";

pub fn command() -> Command {
    Command::new(
        "limit",
        USAGE,
        "show or set the rate limit of a store, or of those that a selector names",
        Work::Flow(|session, args| Box::pin(run(session, args))),
    )
}

/// The old forms of the command: `stores show limit` and `stores set limit`.
pub fn deprecated() -> (Command, Command) {
    (
        Command::new("limit", "<type>", "show the stores' limit", Work::Ask(show))
            .instead("use store limit instead"),
        Command::new("limit", "<rate> [<type>]", "set all store's rate limit", Work::Ask(set_all))
            .instead("use store limit all <rate> instead"),
    )
}

async fn run(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let is_type = |word: &str| matches!(input::plain(word).as_str(), "add-peer" | "remove-peer");
    let Some(selector) = args.word(0).filter(|word| !is_type(word) && input::plain(word) != "all") else {
        return limit(&args)?.send(&session).await;
    };
    if args.word(1).is_none_or(is_type) {
        let rest = Args { words: args.words[1..].to_vec(), ..args.clone() };
        return show_selected(&session, selector, show(&rest)?).await;
    }
    ask_each(session, args, limit).await
}

/// Shows a part of the response to `request`, which has the limits of all stores.
async fn show_selected(
    session: &Session,
    selector: &str,
    request: ApiRequest,
) -> Result<CommandOutput, Failure> {
    let selection = Selection::of(session, selector).await?;
    let all = parsed(&request.send(session).await?)?;
    let ids = selection.stores.iter().map(u64::to_string);
    let limits: Map<_, _> = ids.filter_map(|id| all.get(&id).map(|limit| (id, limit.clone()))).collect();
    if limits.is_empty() {
        // The number may have been meant as a rate.
        return Err(Failure::typed(format!("store {selector} does not exist\n"))
            .advise("to set the limit of all stores, run `pd-ctl store limit all RATE`"));
    }
    Ok(CommandOutput::json(format!("{:#}", Value::Object(limits)), Some(&STORE_LIMITS)))
}

fn limit(args: &Args) -> Result<ApiRequest, Failure> {
    let Some(first) = args.word(0) else { return show(args) };
    match input::plain(first).as_str() {
        "add-peer" | "remove-peer" => show(args),
        "all" => all(&args.words[1..]),
        _ => one(first, &args.words[1..]),
    }
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    let kind = args.word(0).map(|kind| format!("?type={}", escaped(kind))).unwrap_or_default();
    Ok(ApiRequest::get(format!("/pd/api/v1/stores/limit{kind}"))
        .with_error_prefix("Failed to get store limit: ")
        .layout(&STORE_LIMITS))
}

fn set_all(args: &Args) -> Result<ApiRequest, Failure> {
    all(&args.words)
}

fn one(id: &str, words: &[String]) -> Result<ApiRequest, Failure> {
    let (limit, kind) = match words {
        [limit] => (limit, None),
        [limit, kind] => (limit, Some(kind)),
        _ => return Err(Failure::usage()),
    };
    let id: u64 = super::number_or(id, "store_id should be a number")?;
    let mut body = json!({ "rate": rate(limit)? });
    if let Some(kind) = kind {
        body["type"] = json!(kind);
    }
    Ok(ApiRequest::post(format!("/pd/api/v1/store/{id}/limit"), body))
}

/// Parses `[<key> <value>]... <limit> [<type>]`. If the number of words is odd, the last one is the limit,
/// otherwise the type.
fn all(words: &[String]) -> Result<ApiRequest, Failure> {
    let (labels, limit, kind) = match words {
        [labels @ .., limit] if labels.len() % 2 == 0 => (labels, limit, None),
        [labels @ .., limit, kind] => (labels, limit, Some(kind)),
        _ => return Err(Failure::usage()),
    };
    let mut body = json!({ "rate": rate(limit)? });
    if let Some(kind) = kind {
        body["type"] = json!(kind);
    }
    if !labels.is_empty() {
        let pairs =
            labels.as_chunks().0.iter().map(|[key, value]| (key.clone(), Value::from(value.as_str())));
        body["labels"] = Value::Object(pairs.collect::<Map<_, _>>());
    }
    Ok(ApiRequest::post("/pd/api/v1/stores/limit", body))
}

fn rate(text: &str) -> Result<f64, Failure> {
    match text.parse::<f64>() {
        Ok(rate) if rate > 0.0 && rate.is_finite() => Ok(rate),
        _ => Err(Failure::typed("rate should be a number that > 0.\n")),
    }
}

#[cfg(test)]
mod tests {
    use super::limit;
    use crate::command::Args;
    use serde_json::json;

    fn asked(words: &[&str]) -> (String, serde_json::Value) {
        let args = Args { words: words.iter().map(|word| (*word).to_owned()).collect(), ..Args::default() };
        let ask = limit(&args).unwrap();
        (ask.path, ask.body.unwrap_or_default())
    }

    #[test]
    fn all_spellings() {
        let stores = "/pd/api/v1/stores/limit".to_owned();
        assert_eq!(asked(&[]), (stores.clone(), json!(null)));
        assert_eq!(asked(&["add-peer"]).0, "/pd/api/v1/stores/limit?type=add-peer");
        assert_eq!(asked(&["1", "10"]), ("/pd/api/v1/store/1/limit".to_owned(), json!({"rate": 10.0})));
        let typed = json!({"rate": 10.0, "type": "add-peer"});
        assert_eq!(asked(&["1", "10", "add-peer"]), ("/pd/api/v1/store/1/limit".to_owned(), typed.clone()));
        assert_eq!(asked(&["ALL", "10", "add-peer"]), (stores.clone(), typed));
        let labelled = json!({"rate": 40.0, "type": "remove-peer", "labels": {"zone": "z1"}});
        assert_eq!(asked(&["all", "zone", "z1", "40", "remove-peer"]), (stores.clone(), labelled));
        assert_eq!(
            asked(&["all", "zone", "z1", "40"]),
            (stores, json!({"rate": 40.0, "labels": {"zone": "z1"}}))
        );
    }
}
