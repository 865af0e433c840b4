//! `keyspace`: show, create and change keyspaces, and their key ranges.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::keyspace_range::{bounds, checked};
use super::number;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;

const PATH: &str = "/pd/api/v2/keyspaces";
const RULES: &str = "/pd/api/v1/config/placement-rule";
/// Before the response, stores split their Regions. PD waits up to 30 s for that by default.
const CREATION_TIMEOUT: Duration = Duration::from_secs(60);

pub fn command() -> Command {
    Command::group(
        "keyspace",
        "show, create and change keyspaces",
        vec![show(), create(), configure(), state(), list(), range(), place(), place_as_others()],
    )
}

fn show() -> Command {
    Command::group(
        "show",
        "show keyspace metadata",
        vec![
            Command::new("id", "<id>", "show keyspace metadata specified by keyspace id", Work::Ask(show_id)),
            Command::new(
                "name",
                "<name>",
                "show keyspace metadata specified by keyspace name",
                Work::Ask(show_name),
            )
            .flag(Flag::switch(
                "force_refresh_group_id",
                None,
                "has no effect, because there are no keyspace groups",
            )),
        ],
    )
}

fn create() -> Command {
    Command::new("create", "<keyspace-name>", "create a keyspace", Work::Ask(ask_create))
        .flag(Flag::list("config", "settings of the keyspace: k1=v1,k2=v2, or a JSON object"))
}

fn configure() -> Command {
    Command::new("update-config", "<keyspace-name>", "update keyspace config", Work::Ask(ask_configure))
        .flag(Flag::list("remove", "settings to remove: k1,k2"))
        .flag(Flag::list("update", "settings to set: k1=v1,k2=v2"))
        .flag(Flag::list("expect", "change nothing unless these settings have these values: k1=v1,k2=v2"))
        .flag(Flag::list("expect-absent", "change nothing unless these settings are absent: k1,k2"))
}

fn state() -> Command {
    let about = "update keyspace state: ENABLED, DISABLED, ARCHIVED or TOMBSTONE";
    Command::new("update-state", "<keyspace-name> <state>", about, Work::Ask(ask_state))
}

fn list() -> Command {
    Command::new("list", "", "list keyspaces", Work::Ask(ask_list))
        .flag(Flag::text("limit", None, "how many keyspaces to show"))
        .flag(Flag::text("page_token", None, "the first keyspace ID to show"))
}

fn range() -> Command {
    let of_name = Work::Flow(|session, args| Box::pin(range_of_name(session, args)));
    let raw = || Flag::switch("raw", None, "show the range of raw keys");
    Command::group(
        "range",
        "show keyspace range",
        vec![
            Command::new("id", "<keyspace-id>", "show keyspace range by id", Work::Local(range_of_id))
                .flag(raw()),
            Command::new("name", "<keyspace-name>", "show keyspace range by name", of_name).flag(raw()),
        ],
    )
}

fn place() -> Command {
    let usage = "<keyspace-id> <label>=<value>...";
    let about = "place the three replicas of each region of a keyspace on stores with these labels";
    Command::new("set-placement", usage, about, Work::Ask(ask_place)).flag(Flag::switch(
        "raw",
        None,
        "place the raw keys",
    ))
}

fn place_as_others() -> Command {
    let about = "return a keyspace to the cluster-wide placement rules";
    Command::new("revert-placement", "<keyspace-id>", about, Work::Ask(ask_place_as_others))
}

fn show_id(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    let get = ApiRequest::get(format!("{PATH}/id/{}", escaped(id))).show(Show::Trimmed);
    Ok(get.with_error_prefix("Failed to get the keyspace information:  ").on_stderr())
}

fn show_name(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    Ok(named(name).with_error_prefix("Failed to get the keyspace information:  ").on_stderr())
}

fn named(name: &str) -> ApiRequest {
    ApiRequest::get(format!("{PATH}/{}", escaped(name))).show(Show::Trimmed)
}

fn ask_create(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    let config = match args.flag("config") {
        Some(text) if text.trim_start().starts_with('{') => api::json::read(text.as_bytes())
            .map_err(|error| Failure::typed(format!("--config: {error}\n")))?,
        text => pairs("config", text)?,
    };
    let body = json!({ "name": name, "config": config });
    let post = ApiRequest::post(PATH, body).show(Show::Trimmed);
    let post = post.with_error_prefix("Failed to create the keyspace:  ").on_stderr();
    Ok(ApiRequest { timeout: Some(CREATION_TIMEOUT), ..post })
}

fn ask_configure(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    let body = json!({
        "config": merged(args, "update", "remove")?,
        "preconditions": merged(args, "expect", "expect-absent")?,
    });
    let patch = ApiRequest::post(format!("{PATH}/{}/config", escaped(name)), body).show(Show::Trimmed);
    let patch = ApiRequest { method: http::Method::PATCH, ..patch };
    Ok(patch.with_error_prefix("Failed to update the keyspace config:  ").on_stderr())
}

fn ask_state(args: &Args) -> Result<ApiRequest, Failure> {
    let [name, state] = args.exactly()?;
    let put = ApiRequest::post(format!("{PATH}/{}/state", escaped(name)), json!({ "state": state }));
    let put = ApiRequest { method: http::Method::PUT, ..put.show(Show::Trimmed) };
    Ok(put.with_error_prefix("Failed to update the keyspace state:  ").on_stderr())
}

fn ask_list(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let given = ["limit", "page_token"].into_iter().filter_map(|name| Some((name, args.flag(name)?)));
    let query: Vec<String> = given.map(|(name, value)| format!("{name}={}", escaped(value))).collect();
    let path = if query.is_empty() { PATH.to_owned() } else { format!("{PATH}?{}", query.join("&")) };
    Ok(ApiRequest::get(path).show(Show::Trimmed).with_error_prefix("Failed to list keyspace:  ").on_stderr())
}

fn range_of_id(args: &Args) -> Result<CommandOutput, Failure> {
    let [id] = args.exactly()?;
    Ok(shown(args, checked(number(id)?)?))
}

async fn range_of_name(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [name] = args.exactly()?;
    let found =
        named(name).with_error_prefix("Failed to get the keyspace:  ").on_stderr().send(&session).await?;
    let keyspace: Value =
        serde_json::from_str(&found.text).map_err(|error| Failure::local(format!("{PATH}: {error}\n")))?;
    let id =
        keyspace["id"].as_u64().ok_or_else(|| Failure::local(format!("{PATH}: the response has no ID\n")))?;
    Ok(shown(&args, checked(id)?))
}

fn shown(args: &Args, id: u64) -> CommandOutput {
    let (start, end) = bounds(if args.is_set("raw") { b'r' } else { b'x' }, id);
    let shown = json!({ "end_key": hex::encode(end), "start_key": hex::encode(start) });
    CommandOutput::json_trimmed(format!("{shown:#}"), None)
}

/// Sets a group with one placement rule, which overrides all others for the keys of the keyspace.
fn ask_place(args: &Args) -> Result<ApiRequest, Failure> {
    let [id, labels @ ..] = args.words.as_slice() else { return Err(Failure::usage()) };
    if labels.is_empty() {
        return Err(Failure::usage());
    }
    let id = checked(number(id)?)?;
    let mut values: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for label in labels {
        let (key, value) =
            label.split_once('=').filter(|(key, value)| !key.is_empty() && !value.is_empty()).ok_or_else(
                || Failure::typed(format!("{label:?} is not a label; expected key=value, such as zone=z1\n")),
            )?;
        values.entry(key).or_default().push(value);
    }
    let constraint = |(key, values): (&str, Vec<&str>)| json!({ "key": key, "op": "in", "values": values });
    let (start, end) = bounds(if args.is_set("raw") { b'r' } else { b'x' }, id);
    let rule = json!({
        "id": "voters",
        "start_key": hex::encode(start),
        "end_key": hex::encode(end),
        "role": "voter",
        "count": 3,
        "label_constraints": values.into_iter().map(constraint).collect::<Vec<Value>>(),
    });
    let group =
        json!({ "group_id": group_of(id), "group_index": 100, "group_override": true, "rules": [rule] });
    Ok(ApiRequest::post(format!("{RULES}?partial=true"), json!([group])))
}

fn ask_place_as_others(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    Ok(ApiRequest::delete(format!("{RULES}/{}", group_of(checked(number(id)?)?))))
}

/// The group of placement rules for a keyspace, with the name of tikv/pd.
fn group_of(id: u64) -> String {
    format!("keyspace-{id}")
}

/// The settings of two flags: one with pairs, and one with names, which become `null`.
fn merged(args: &Args, pairs_flag: &str, names_flag: &str) -> Result<Map<String, Value>, Failure> {
    let mut all = pairs(pairs_flag, args.flag(pairs_flag))?;
    for name in args.flag(names_flag).into_iter().flat_map(|names| names.split(',')) {
        if all.insert(name.to_owned(), Value::Null).is_some() {
            return Err(twice(name));
        }
    }
    Ok(all)
}

/// Reads `k1=v1,k2=v2`.
fn pairs(flag: &str, text: Option<&str>) -> Result<Map<String, Value>, Failure> {
    let mut all = Map::new();
    for pair in text.into_iter().filter(|text| !text.is_empty()).flat_map(|text| text.split(',')) {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(Failure::typed(format!("--{flag}: {pair:?} is not of the form name=value\n")));
        };
        if all.insert(name.to_owned(), value.into()).is_some() {
            return Err(twice(name));
        }
    }
    Ok(all)
}

fn twice(name: &str) -> Failure {
    Failure::typed(format!("key {name} is specified multiple times\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(flags: &[(&str, &str)]) -> Args {
        let flags = flags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Args { words: vec!["ks".into()], flags }
    }

    #[test]
    fn a_keyspace_is_placed_by_one_rule_for_its_keys() {
        let typed = |words: &[&str]| {
            let words = words.iter().map(|word| (*word).to_owned()).collect();
            ask_place(&Args { words, ..args(&[]) })
        };
        let placed = typed(&["7", "zone=z1", "zone=z2", "disk=ssd"]).unwrap().body.unwrap();
        let (group, rule) = (&placed[0], &placed[0]["rules"][0]);
        assert_eq!((&group["group_id"], &group["group_index"]), (&json!("keyspace-7"), &json!(100)));
        assert_eq!((&rule["start_key"], &rule["count"]), (&json!("7800000700000000fb"), &json!(3)));
        let constraints = json!([{"key": "disk", "op": "in", "values": ["ssd"]},
            {"key": "zone", "op": "in", "values": ["z1", "z2"]}]);
        assert_eq!(rule["label_constraints"], constraints);
        for wrong in [&[][..], &["7"], &["x", "a=b"], &["7", "zone"], &["7", "=z1"], &["16777216", "a=b"]] {
            assert!(typed(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn settings_are_read_from_flags() {
        let body = |flags: &[_]| ask_configure(&args(flags)).map(|ask| ask.body);
        assert_eq!(
            body(&[("update", "a=1,b=x=y"), ("remove", "c"), ("expect-absent", "a")]).unwrap(),
            Some(json!({"config": {"a": "1", "b": "x=y", "c": null}, "preconditions": {"a": null}}))
        );
        for wrong in [&[("update", "a")][..], &[("update", "a=1,a=2")], &[("update", "a=1"), ("remove", "a")]]
        {
            assert!(body(wrong).is_err(), "{wrong:?}");
        }
        let created = |config| ask_create(&args(&[("config", config)])).unwrap().body;
        assert_eq!(created("a=1"), created(r#"{"a": "1"}"#));
    }
}
