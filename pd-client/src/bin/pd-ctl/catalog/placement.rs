//! `config placement-rules`: shows and changes placement rules.

use std::path::Path;

use serde_json::{Value, json};

use super::config::FROM_PD;
use crate::answer::Answer;
use crate::command::{Args, Command, Flag, Work};
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;

const GROUP: Flag = Flag::text("group", None, "group id");
const ID: Flag = Flag::text("id", None, "rule id");
const REGION: Flag = Flag::text("region", None, "region id");
const OUT: Flag = Flag::text("out", Some("rules.json"), "the filename contains rules");

const REGEXP: Flag = Flag::switch("regexp", None, "match group id by regular expression");

pub fn command() -> Command {
    Command::group(
        "placement-rules",
        "placement rules configuration",
        vec![
            Command::new("enable", "", "enable placement rules", Work::Ask(|args| switch(args, true))),
            Command::new("disable", "", "disable placement rules", Work::Ask(|args| switch(args, false))),
            Command::new("show", "", "show placement rules", Work::Ask(show))
                .flag(GROUP)
                .flag(ID)
                .flag(REGION)
                .flag(Flag::switch("detail", None, "detailed match info for region"))
                .flag(FROM_PD),
            Command::new(
                "load",
                "",
                "load placement rules to a file",
                Work::Flow(|session, args| Box::pin(load(session, args))),
            )
            .flag(GROUP)
            .flag(ID)
            .flag(REGION)
            .flag(OUT)
            .flag(FROM_PD),
            Command::new("save", "", "save rules from file", Work::Ask(save_rules)).flag(Flag::text(
                "in",
                Some("rules.json"),
                "the filename contains rules",
            )),
            Command::group(
                "rule-group",
                "rule group configurations",
                vec![
                    Command::new("show", "[id]", "show rule group configuration(s)", Work::Ask(groups))
                        .flag(FROM_PD),
                    Command::new(
                        "set",
                        "<id> <index> <override>",
                        "update rule group configuration",
                        Work::Ask(set_group),
                    ),
                    Command::new(
                        "delete",
                        "<id>",
                        "delete a rule group with its rules",
                        Work::Ask(delete_bundle),
                    )
                    .flag(REGEXP),
                ],
            ),
            Command::group(
                "rule-bundle",
                "process rules in group(s), set/save perform in a replace fashion",
                vec![
                    Command::new(
                        "get",
                        "<id>",
                        "get rule group config and its rules by group id",
                        Work::Ask(bundle),
                    )
                    .flag(FROM_PD),
                    Command::new(
                        "set",
                        "",
                        "set rule group config and its rules from file",
                        Work::Ask(set_bundle),
                    )
                    .flag(Flag::text(
                        "in",
                        Some("group.json"),
                        "the file contains one group config and its rules",
                    )),
                    Command::new(
                        "delete",
                        "<id>",
                        "delete rule group config and its rules by group id",
                        Work::Ask(delete_bundle),
                    )
                    .flag(REGEXP),
                    Command::new(
                        "save",
                        "",
                        "save all group configs and rules from file",
                        Work::Ask(save_bundles),
                    )
                    .flag(Flag::text(
                        "in",
                        Some("rules.json"),
                        "the file contains all group configs and all rules",
                    ))
                    .flag(Flag::switch(
                        "partial",
                        None,
                        "do not drop all old configurations, partial update",
                    )),
                    Command::new(
                        "load",
                        "",
                        "load all group configs and rules to a file",
                        Work::Flow(|session, args| Box::pin(load_bundles(session, args))),
                    )
                    .flag(OUT)
                    .flag(FROM_PD),
                ],
            ),
        ],
    )
}

fn switch(args: &Args, on: bool) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let body = json!({ "enable-placement-rules": if on { "true" } else { "false" } });
    Ok(ApiRequest::post("/pd/api/v1/config", body)
        .with_error_prefix("Failed to set config: ")
        .show(Show::Done))
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let path = match (args.flag("group"), args.flag("id"), args.flag("region")) {
        (None, None, None) => "rules".to_owned(),
        (Some(group), None, None) => format!("rules/group/{}", escaped(group)),
        (Some(group), Some(id), None) => format!("rule/{}/{}", escaped(group), escaped(id)),
        (None, None, Some(region)) => {
            let detail = if args.is_set("detail") { "/detail" } else { "" };
            format!("rules/region/{}{detail}", escaped(region))
        }
        (None, Some(_), _) => {
            return Err(Failure::typed("\"id\" should be specified along with \"group\"\n"));
        }
        (Some(_), _, Some(_)) => {
            return Err(Failure::typed(
                "\"region\" should not be specified with \"group\" or \"id\" at the same time\n",
            ));
        }
    };
    Ok(ApiRequest::get(format!("/pd/api/v1/config/{path}")))
}

async fn load(session: Session, args: Args) -> Result<Answer, Failure> {
    save(show(&args)?.send(&session).await?, &args)
}

async fn load_bundles(session: Session, args: Args) -> Result<Answer, Failure> {
    args.exactly::<0>()?;
    save(ApiRequest::get("/pd/api/v1/config/placement-rule").send(&session).await?, &args)
}

fn groups(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    Ok(ApiRequest::get(match args.word(0) {
        Some(id) => format!("/pd/api/v1/config/rule_group/{}", escaped(id)),
        None => "/pd/api/v1/config/rule_groups".to_owned(),
    }))
}

fn bundle(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    Ok(ApiRequest::get(format!("/pd/api/v1/config/placement-rule/{}", escaped(id))))
}

/// Sets the rules in a file.
fn save_rules(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let (file, rules) = read(args, "rules.json")?;
    Ok(ApiRequest::post("/pd/api/v1/config/rules/batch", steps(&file, rules)?))
}

/// The steps that set the rules of a file. A rule with count 0 is deleted, as in tikv/pd.
pub fn steps(file: &str, rules: Value) -> Result<Value, Failure> {
    let Value::Array(mut rules) = rules else {
        return Err(Failure::local(format!("{file} has no list of rules\n")));
    };
    for rule in &mut rules {
        let Some(fields) = rule.as_object_mut() else {
            return Err(Failure::local(format!("{file}: {rule} is no rule\n")));
        };
        let is_deleted = fields.get("count").is_none_or(|count| *count == 0);
        fields.insert("action".to_owned(), json!(if is_deleted { "del" } else { "add" }));
    }
    Ok(Value::Array(rules))
}

fn set_group(args: &Args) -> Result<ApiRequest, Failure> {
    let [id, index, overrides] = args.exactly()?;
    let index: i64 = index
        .parse()
        .map_err(|_| Failure::typed(format!("index {index:?} should be a whole number, such as 1\n")))?;
    let is_override = input::boolean(overrides)
        .ok_or_else(|| Failure::typed(format!("override {overrides:?} should be true or false\n")))?;
    let body = json!({ "id": id, "index": index, "override": is_override });
    Ok(ApiRequest::post("/pd/api/v1/config/rule_group", body))
}

fn set_bundle(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let (file, bundle) = read(args, "group.json")?;
    let Some(id) = bundle["group_id"].as_str().filter(|id| !id.is_empty()) else {
        return Err(Failure::local(format!("{file} has no group_id\n")));
    };
    let path = format!("/pd/api/v1/config/placement-rule/{}", escaped(id));
    Ok(ApiRequest::post(path, bundle))
}

fn save_bundles(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let (_, bundles) = read(args, "rules.json")?;
    let partial = if args.is_set("partial") { "?partial=true" } else { "" };
    Ok(ApiRequest::post(format!("/pd/api/v1/config/placement-rule{partial}"), bundles))
}

fn delete_bundle(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    let regexp = if args.is_set("regexp") { "?regexp" } else { "" };
    let path = format!("/pd/api/v1/config/placement-rule/{}{regexp}", escaped(id));
    Ok(ApiRequest::delete(path).show(Show::Body))
}

/// Reads JSON from the file that `--in` names. Also returns the name of the file.
fn read(args: &Args, default: &str) -> Result<(String, Value), Failure> {
    let file = args.flag("in").unwrap_or(default);
    let value = parsed(file).map_err(|failure| failure.advise("name a file by --in FILE"))?;
    Ok((file.to_owned(), value))
}

/// Reads JSON from a file.
pub fn parsed(file: &str) -> Result<Value, Failure> {
    let wrong = |why: String| Failure::local(format!("{file}: {why}\n"));
    let bytes = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
    let text = input::decode(&bytes).map_err(|error| wrong(error.to_string()))?;
    serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))
}

fn save(answer: Answer, args: &Args) -> Result<Answer, Failure> {
    let file = Path::new(args.flag("out").unwrap_or("rules.json"));
    let text = answer.text.trim_end();
    std::fs::write(file, text).map_err(|error| {
        Failure::local(format!("{}: {error}\n", file.display())).advise("choose another file by --out FILE")
    })?;
    Ok(Answer::words(format!("rules saved to file {}\n", file.display())))
}
