//! Schedulers: show, add, remove, pause and configure them.

use serde_json::{Value, json};

use super::region_key::{self, FORMAT};
use super::selection::{Selection, ask_each};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::why;

const BALANCE_HOT_REGION: &str = "balance-hot-region-scheduler";
const BALANCE_RANGE: &str = "balance-range-scheduler";
const EVICT_LEADER: &str = "evict-leader-scheduler";
const GRANT_HOT_REGION: &str = "grant-hot-region-scheduler";
const GRANT_LEADER: &str = "grant-leader-scheduler";
const SCATTER_RANGE: &str = "scatter-range-scheduler";
const SHUFFLE_HOT_REGION: &str = "shuffle-hot-region-scheduler";
const SHUFFLE_REGION: &str = "shuffle-region-scheduler";
const SHOW: &str = "show the config item";
const SET: &str = "set the config item";
const RANGE_USAGE: &str = "[--format=raw|encode|hex] <start_key> <end_key> <range_name>";

/// `add` for schedulers without arguments.
macro_rules! added {
    ($($name:literal: $about:literal;)*) => {
        vec![$(Command::new($name, "", $about, Work::Ask(|args| add(args, $name)))),*]
    };
}

/// `config` for schedulers whose settings are single values.
macro_rules! configured {
    ($($name:literal;)*) => {
        vec![$(
            Command::new($name, "", concat!($name, " config"), Work::Ask(|args| settings(args, $name))).with(vec![
                Command::new("show", "", SHOW, Work::Ask(|args| settings(args, $name))),
                Command::new("set", "<key> <value>", SET, Work::Ask(|args| set(args, $name))),
            ])
        ),*]
    };
}

pub fn command() -> Command {
    let show = Command::new("show", "", "show schedulers", Work::Ask(show))
        .flag(Flag::text("status", None, "the scheduler status value can be [paused | disabled]"))
        .flag(Flag::switch(
            "timestamp",
            Some('t'),
            "fetch the paused and resume timestamp for paused scheduler(s)",
        ));

    Command::group(
        "scheduler",
        "show, add, pause and configure schedulers",
        vec![
            show,
            add_command(),
            Command::new("remove", "<scheduler>", "remove a scheduler", Work::Ask(remove)),
            Command::new("pause", "<scheduler> <delay_seconds>", "pause a scheduler", Work::Ask(pause)),
            Command::new("resume", "<scheduler>", "resume a scheduler", Work::Ask(resume)),
            config(),
            describe(),
        ],
    )
}

fn add_command() -> Command {
    let mut schedulers = added! {
        "balance-hot-region-scheduler": "add a scheduler to balance hot regions between stores";
        "balance-leader-scheduler": "add a scheduler to balance leaders between stores";
        "balance-region-scheduler": "add a scheduler to balance regions between stores";
        "balance-witness-scheduler": "add a scheduler to balance witness";
        "evict-slow-store-scheduler": "add a scheduler to detect and evict slow stores";
        "evict-slow-trend-scheduler": "add a scheduler to detect and evict slow stores by trend";
        "evict-stopping-store-scheduler": "add a scheduler to detect and evict stopping stores";
        "label-scheduler": "add a scheduler to schedule regions according to the label";
        "random-merge-scheduler": "add a scheduler to merge regions randomly";
        "shuffle-leader-scheduler": "add a scheduler to shuffle leaders between stores";
        "shuffle-region-scheduler": "add a scheduler to shuffle regions between stores";
        "split-bucket-scheduler": "add a scheduler to split the hottest bucket off large hot regions";
        "transfer-witness-leader-scheduler": "add a scheduler to transfer witness leader";
    };

    schedulers.extend(schedulers_with_arguments());
    Command::group("add", "add a scheduler", schedulers)
}

fn schedulers_with_arguments() -> Vec<Command> {
    vec![
        Command::new(
            EVICT_LEADER,
            "<store_id|selector>",
            "add a scheduler to evict leader from a store",
            Work::Flow(|session, args| {
                Box::pin(ask_each(session, args, |args| add_store(args, EVICT_LEADER, false)))
            }),
        ),
        Command::new(
            GRANT_HOT_REGION,
            "<store_leader_id> <store_leader_id,store_peer_id_1,store_peer_id_2>",
            "add a scheduler to grant hot region to fixed stores",
            Work::Ask(|args| grant_hot_regions(args, "/pd/api/v1/schedulers")),
        ),
        Command::new(
            SHUFFLE_HOT_REGION,
            "[limit]",
            "add a scheduler to shuffle hot regions",
            Work::Ask(shuffle_hot_regions),
        ),
        Command::new(
            GRANT_LEADER,
            "<store_id>",
            "add a scheduler to grant leader to a store",
            Work::Ask(|args| add_store(args, GRANT_LEADER, false)),
        ),
        Command::new(SCATTER_RANGE, RANGE_USAGE, "add a scheduler to scatter range", Work::Ask(add_range))
            .flag(FORMAT),
        Command::new("scatter-range", RANGE_USAGE, "add a scheduler to scatter range", Work::Ask(add_range))
            .flag(FORMAT)
            .instead("use scatter-range-scheduler instead"),
        Command::new(
            BALANCE_RANGE,
            "[--format=raw|encode|hex] <engine> <rule> <alias> <start_key> <end_key>",
            "add a scheduler to balance region for given range",
            Work::Ask(add_job),
        )
        .flag(FORMAT),
    ]
}

fn config() -> Command {
    let mut schedulers = configured! {
        "balance-leader-scheduler";
        "balance-range-scheduler";
        "balance-witness-scheduler";
        "evict-slow-store-scheduler";
        "evict-slow-trend-scheduler";
        "evict-stopping-store-scheduler";
        "shuffle-hot-region-scheduler";
        "split-bucket-scheduler";
    };

    schedulers.extend([
        balance_hot_region_config(),
        evict_leader_config(),
        grant_hot_region_config(),
        grant_leader_config(),
        shuffle_region_config(),
    ]);
    Command::group("config", "config a scheduler", schedulers)
}

fn balance_hot_region_config() -> Command {
    let show = Work::Ask(|args| settings(args, BALANCE_HOT_REGION));
    Command::new(BALANCE_HOT_REGION, "", "balance-hot-region-scheduler config", show).with(vec![
        Command::new("show", "", SHOW, show),
        Command::new("list", "", SHOW, show),
        Command::new("set", "<key> <value>", SET, Work::Ask(|args| set(args, BALANCE_HOT_REGION))),
    ])
}

fn evict_leader_config() -> Command {
    let show = Work::Ask(|args| settings(args, EVICT_LEADER));
    let add = Work::Flow(|session, args| {
        Box::pin(ask_each(session, args, |args| add_store(args, EVICT_LEADER, true)))
    });
    let delete = Work::Flow(|session, args| Box::pin(end_eviction(session, args)));

    Command::new(EVICT_LEADER, "", "evict-leader-scheduler config", show).with(vec![
        Command::new("show", "", SHOW, show),
        Command::new("set", "<key> <value>", SET, Work::Ask(|args| set(args, EVICT_LEADER))),
        Command::new("add-store", "<store_id|selector>", "add a store to evict leader list", add),
        Command::new("delete-store", "<store_id|selector>", "delete a store from evict leader list", delete),
    ])
}

fn grant_hot_region_config() -> Command {
    let show = Work::Ask(|args| settings(args, GRANT_HOT_REGION));
    let set = Command::new(
        "set",
        "<store_leader_id> <store_leader_id,store_peer_id_1,store_peer_id_2>",
        "set store leader and peers",
        Work::Ask(|args| {
            grant_hot_regions(args, "/pd/api/v1/scheduler-config/grant-hot-region-scheduler/config")
        }),
    );

    Command::new(GRANT_HOT_REGION, "", "grant-hot-region-scheduler config", show).with(vec![set])
}

fn grant_leader_config() -> Command {
    let show = Work::Ask(|args| settings(args, GRANT_LEADER));
    let add = Work::Ask(|args| add_store(args, GRANT_LEADER, true));
    let delete = Work::Ask(|args| delete_store(args, GRANT_LEADER));

    Command::new(GRANT_LEADER, "", "grant-leader-scheduler config", show).with(vec![
        Command::new("add-store", "<store-id>", "add a store to grant leader list", add),
        Command::new("delete-store", "<store-id>", "delete a store from grant leader list", delete),
    ])
}

fn shuffle_region_config() -> Command {
    Command::new(SHUFFLE_REGION, "", "shuffle-region-scheduler config", Work::Ask(roles)).with(vec![
        Command::new("show-roles", "", "show affected roles (leader, follower, learner)", Work::Ask(roles)),
        Command::new(
            "set-roles",
            "[leader,][follower,][learner]",
            "set affected roles",
            Work::Ask(set_roles),
        ),
    ])
}

fn describe() -> Command {
    Command::group(
        "describe",
        "describe a scheduler",
        vec![
            Command::new(
                "balance-region-scheduler",
                "",
                "describe the balance-region-scheduler",
                Work::Ask(|args| diagnostic(args, "balance-region-scheduler")),
            ),
            Command::new(
                "balance-leader-scheduler",
                "",
                "describe the balance-leader-scheduler",
                Work::Ask(|args| diagnostic(args, "balance-leader-scheduler")),
            ),
        ],
    )
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let mut query = Vec::new();
    if let Some(status) = args.flag("status") {
        query.push(format!("status={}", escaped(status)));
    }
    if args.is_set("timestamp") {
        query.push("timestamp=true".to_owned());
    }
    let path = "/pd/api/v1/schedulers".to_owned();
    Ok(ApiRequest::get(if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) }))
}

fn add(args: &Args, name: &str) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::post("/pd/api/v1/schedulers", json!({ "name": name })))
}

fn remove(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    Ok(ApiRequest::delete(format!("/pd/api/v1/schedulers/{}", escaped(name))))
}

fn pause(args: &Args) -> Result<ApiRequest, Failure> {
    let [name, seconds] = args.exactly()?;
    let Ok(seconds) = seconds.parse::<u64>() else { return Err(Failure::usage()) };
    Ok(delay(name, seconds))
}

fn resume(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    Ok(delay(name, 0))
}

fn delay(name: &str, seconds: u64) -> ApiRequest {
    ApiRequest::post(format!("/pd/api/v1/schedulers/{}", escaped(name)), json!({ "delay": seconds }))
}

fn settings(args: &Args, name: &str) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get(format!("/pd/api/v1/scheduler-config/{name}/list")))
}

fn set(args: &Args, name: &str) -> Result<ApiRequest, Failure> {
    let [key, value] = args.exactly()?;
    let body = json!({ key: setting(value) });
    Ok(ApiRequest::post(format!("/pd/api/v1/scheduler-config/{name}/config"), body))
}

/// Names a store for a scheduler. `exists` is true when the scheduler must exist already.
fn add_store(args: &Args, name: &str, exists: bool) -> Result<ApiRequest, Failure> {
    let [store] = args.exactly()?;
    let Ok(store) = store.parse::<u64>() else { return Err(Failure::usage()) };
    let path = if exists {
        format!("/pd/api/v1/scheduler-config/{name}/config")
    } else {
        "/pd/api/v1/schedulers".to_owned()
    };
    Ok(ApiRequest::post(path, json!({ "name": name, "store_id": store })))
}

fn delete_store(args: &Args, name: &str) -> Result<ApiRequest, Failure> {
    let [store] = args.exactly()?;
    Ok(ApiRequest::delete(format!("/pd/api/v1/scheduler-config/{name}/delete/{}", escaped(store))))
}

async fn end_eviction(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [selector] = args.exactly()?;
    let mut selection = Selection::of(&session, selector).await?;
    if !selection.is_id {
        let (_, config): (_, Value) =
            why::read_response(&session, &settings(&Args::default(), EVICT_LEADER)?).await?;
        selection.narrow(|store| config["store-id-ranges"].get(store.to_string()).is_some());
    }
    selection.ask(&session, &args, |args| delete_store(args, EVICT_LEADER)).await
}

/// Names the store for the leaders of hot Regions, and those for all of their replicas.
fn grant_hot_regions(args: &Args, path: &str) -> Result<ApiRequest, Failure> {
    let [leader, stores] = args.exactly()?;
    let mut body = json!({ "store-leader-id": leader, "store-id": stores });
    if path == "/pd/api/v1/schedulers" {
        body["name"] = GRANT_HOT_REGION.into();
    }
    Ok(ApiRequest::post(path, body))
}

fn shuffle_hot_regions(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    let Ok(limit) = args.word(0).unwrap_or("1").parse::<u64>() else { return Err(Failure::usage()) };
    Ok(ApiRequest::post("/pd/api/v1/schedulers", json!({ "name": SHUFFLE_HOT_REGION, "limit": limit })))
}

/// A key in the format of `--format`, escaped as in a URL.
fn key(args: &Args, text: &str) -> Result<String, Failure> {
    Ok(region_key::key(args, text)?.iter().map(|byte| format!("%{byte:02X}")).collect())
}

fn add_range(args: &Args) -> Result<ApiRequest, Failure> {
    let [start, end, name] = args.exactly()?;
    let (start, end) = (key(args, start)?, key(args, end)?);
    let range = json!({ "name": SCATTER_RANGE, "start_key": start, "end_key": end, "range_name": name });
    Ok(ApiRequest::post("/pd/api/v1/schedulers", range))
}

fn add_job(args: &Args) -> Result<ApiRequest, Failure> {
    let [engine, rule, alias, start, end] = args.exactly()?;
    let (start, end) = (key(args, start)?, key(args, end)?);
    let job = json!({
        "name": BALANCE_RANGE, "engine": engine, "rule": rule, "alias": alias, "start-key": start, "end-key": end,
    });
    Ok(ApiRequest::post("/pd/api/v1/schedulers", job))
}

fn roles(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get(format!("/pd/api/v1/scheduler-config/{SHUFFLE_REGION}/roles")))
}

fn set_roles(args: &Args) -> Result<ApiRequest, Failure> {
    let [roles] = args.exactly()?;
    let roles: Vec<String> =
        roles.split(',').filter(|role| !role.is_empty()).map(str::to_lowercase).collect();
    let path = format!("/pd/api/v1/scheduler-config/{SHUFFLE_REGION}/roles");
    Ok(ApiRequest::post(path, json!(roles)).show(Show::Done))
}

/// A number, a boolean or a string. Booleans are written as in Go, except that 1 and 0 are numbers.
fn setting(value: &str) -> Value {
    match (value.parse::<i64>(), value.parse::<f64>(), input::boolean(value)) {
        (Ok(whole), ..) => json!(whole),
        (_, Ok(number), _) if number.is_finite() => json!(number),
        (.., Some(truth)) => json!(truth),
        _ => json!(value),
    }
}

fn diagnostic(args: &Args, name: &str) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get(format!("/pd/api/v1/schedulers/diagnostic/{name}")).show(Show::Body))
}
