//! `config placement-rules`: shows and changes placement rules.

pub(super) mod rule_file;

use std::time::Duration;

use serde_json::{Value, json};

use super::config::FROM_PD;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::table::RULE_BUNDLES;

const GROUP: Flag = Flag::text("group", None, "group id");
const ID: Flag = Flag::text("id", None, "rule id");
const REGION: Flag = Flag::text("region", None, "region id");
const OUT: Flag = Flag::text("out", Some("rules.json"), "the filename contains rules");

const REGEXP: Flag = Flag::switch("regexp", None, "match group id by regular expression");

/// The server compiles all rules before it responds to a change, which takes long if there are rules for many
/// tables.
const SAVE_TIMEOUT: Duration = Duration::from_secs(300);

pub fn command() -> Command {
    let show = Command::new("show", "", "show placement rules", Work::Ask(show))
        .flag(GROUP)
        .flag(ID)
        .flag(REGION)
        .flag(Flag::switch("detail", None, "detailed match info for region"))
        .flag(FROM_PD);

    let load = Command::new(
        "load",
        "",
        "load placement rules to a file",
        Work::Flow(|session, args| Box::pin(load(session, args))),
    )
    .flag(GROUP)
    .flag(ID)
    .flag(REGION)
    .flag(OUT)
    .flag(FROM_PD);

    let input = Flag::text("in", Some("rules.json"), "the filename contains rules");
    let save = Command::new("save", "", "save rules from file", Work::Ask(save_rules)).flag(input);

    Command::group(
        "placement-rules",
        "placement rules configuration",
        vec![
            Command::new("enable", "", "enable placement rules", Work::Ask(|args| switch(args, true))),
            Command::new("disable", "", "disable placement rules", Work::Ask(|args| switch(args, false))),
            show,
            load,
            save,
            rule_group_command(),
            rule_bundle_command(),
        ],
    )
}

fn rule_group_command() -> Command {
    let show =
        Command::new("show", "[id]", "show rule group configuration(s)", Work::Ask(groups)).flag(FROM_PD);
    let set = Command::new(
        "set",
        "<id> <index> <override>",
        "update rule group configuration",
        Work::Ask(set_group),
    );
    let delete =
        Command::new("delete", "<id>", "delete a rule group with its rules", Work::Ask(delete_bundle))
            .flag(REGEXP);

    Command::group("rule-group", "rule group configurations", vec![show, set, delete])
}

fn rule_bundle_command() -> Command {
    let get = Command::new(
        "get",
        "<id>",
        "get rule group config and its rules by group id",
        Work::Flow(|session, args| Box::pin(get_bundle(session, args))),
    )
    .flag(Flag::text("out", None, "the output file"))
    .flag(FROM_PD);

    let set =
        Command::new("set", "[id]", "set rule group config and its rules from file", Work::Ask(set_bundle))
            .flag(Flag::text("in", Some("group.json"), "the file contains one group config and its rules"));

    let delete = Command::new(
        "delete",
        "<id>",
        "delete rule group config and its rules by group id",
        Work::Ask(delete_bundle),
    )
    .flag(REGEXP);

    let save =
        Command::new("save", "", "save all group configs and rules from file", Work::Ask(save_bundles))
            .flag(Flag::text("in", Some("rules.json"), "the file contains all group configs and all rules"))
            .flag(Flag::switch("partial", None, "do not drop all old configurations, partial update"));

    let load = Command::new(
        "load",
        "",
        "load all group configs and rules to a file",
        Work::Flow(|session, args| Box::pin(load_bundles(session, args))),
    )
    .flag(OUT)
    .flag(FROM_PD);

    Command::group(
        "rule-bundle",
        "process rules in group(s), set/save perform in a replace fashion",
        vec![get, set, delete, save, load],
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
    let path = match (given(args, "group"), given(args, "id"), given(args, "region")) {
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

async fn load(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let mut response = show(&args)?.send(&session).await?;
    if given(&args, "id").is_some() && given(&args, "out").is_some() {
        // `save` reads a list.
        response.text = format!("[\n{}\n]", response.text.trim_end());
    }
    write_out(response, &args, "rules")
}

async fn load_bundles(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    write_out(
        ApiRequest::get("/pd/api/v1/config/placement-rule").layout(&RULE_BUNDLES).send(&session).await?,
        &args,
        "rules",
    )
}

fn groups(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    Ok(ApiRequest::get(match args.word(0) {
        Some(id) => format!("/pd/api/v1/config/rule_group/{}", escaped(id)),
        None => "/pd/api/v1/config/rule_groups".to_owned(),
    }))
}

async fn get_bundle(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [id] = args.exactly()?;
    let get = ApiRequest::get(format!("/pd/api/v1/config/placement-rule/{}", escaped(id)));
    write_out(get.send(&session).await?, &args, "rule group")
}

fn save_rules(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(save("rules/batch", rule_file::batch(args.flag("in").unwrap_or_default())?))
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

/// Replaces the group in a file. Its ID can also be an argument, as in PingCAP's manual.
fn set_bundle(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    let file = args.flag("in").unwrap_or_default();
    let bundle = rule_file::bundle(file)?;
    let id = match (args.word(0), bundle.group_id.as_str()) {
        (None, "") => {
            let failure = Failure::local(format!("{file} has no group_id\n"));
            return Err(failure.advise("add the field, or pass the group's ID: `rule-bundle set ID`"));
        }
        (Some(id), "") | (None, id) => id,
        (Some(id), in_file) if id == in_file => id,
        (Some(id), in_file) => {
            let failure = Failure::typed(format!("{file} contains the group {in_file}, not {id}\n"));
            return Err(
                failure.advise("nothing was changed; correct group_id in the file, or omit the argument")
            );
        }
    };
    Ok(save(&format!("placement-rule/{}", escaped(id)), json!(bundle)))
}

fn save_bundles(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let bundles = rule_file::bundles(args.flag("in").unwrap_or_default())?;
    let partial = if args.is_set("partial") { "?partial=true" } else { "" };
    Ok(save(&format!("placement-rule{partial}"), json!(bundles)))
}

fn save(route: &str, body: Value) -> ApiRequest {
    ApiRequest { timeout: Some(SAVE_TIMEOUT), ..ApiRequest::post(format!("/pd/api/v1/config/{route}"), body) }
}

fn delete_bundle(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    let regexp = if args.is_set("regexp") { "?regexp" } else { "" };
    let path = format!("/pd/api/v1/config/placement-rule/{}{regexp}", escaped(id));
    Ok(ApiRequest::delete(path).show(Show::Body))
}

/// The value of a flag. As in tikv/pd, an empty value counts as none.
fn given<'a>(args: &'a Args, flag: &str) -> Option<&'a str> {
    args.flag(flag).filter(|value| !value.is_empty())
}

/// Writes a response to the file that `--out` names, or returns it for printing if there is no such file.
fn write_out(response: CommandOutput, args: &Args, what: &str) -> Result<CommandOutput, Failure> {
    let Some(file) = given(args, "out") else { return Ok(response) };
    std::fs::write(file, response.text.trim_end()).map_err(|error| {
        Failure::local(format!("{file}: {error}\n")).advise("choose another file with --out FILE")
    })?;
    Ok(CommandOutput::words(format!("{what} saved to file {file}\n")))
}
