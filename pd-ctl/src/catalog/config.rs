//! The configuration that all members share: show and change it.

use api::{ConfigItem, ConfigView};
use http::StatusCode;
use serde_json::{Map, Number, Value, json};

use super::{affinity, placement, region_label};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::{Failure, FailureKind};
use crate::request::{ApiRequest, Show};
use crate::session::Session;
use crate::{units, why};

/// Items that `config show` leaves out. They are old names of other items, or lists for which there are
/// better commands.
const NOISY: [&str; 14] = [
    "schedulers-v2",
    "schedulers-payload",
    "schedulers",
    "store-limit",
    "enable-remove-down-replica",
    "enable-replace-offline-replica",
    "enable-make-up-replica",
    "enable-remove-extra-replica",
    "enable-location-replacement",
    "enable-one-way-merge",
    "enable-debug-metrics",
    "store-limit-mode",
    "scheduler-max-waiting-operator",
    "disable-remove-down-replica",
];

const ITEMS: &str = "/pd/api/v2/config?origin=1";
/// Route of the limits of calls, and of the switch of the audit log.
const SERVICE_MIDDLEWARE: &str = "/pd/api/v1/service-middleware/config";

/// Scripts for tikv/pd pass this flag, so it is accepted. It has no effect, because every response comes from
/// PD.
pub const FROM_PD: Flag = Flag {
    former_name: Some("from_api_server"),
    ..Flag::switch("from_pd", None, "read data from PD rather than microservice")
};

pub fn command() -> Command {
    // PingCAP's manual abbreviates the name.
    let abbreviated =
        Command { name: "placement", ..placement::command() }.instead("use placement-rules instead");
    Command::group(
        "config",
        "show or change settings and placement rules",
        vec![
            show(),
            set(),
            delete(),
            affinity::command(),
            placement::command(),
            abbreviated,
            region_label::command(),
        ],
    )
}

fn show() -> Command {
    let part = |name, about, work| Command::new(name, "", about, Work::Ask(work)).flag(FROM_PD);
    let work = Work::Flow(|session, args| Box::pin(main_items(session, args)));
    Command::new(
        "show",
        "[<option>|replication|label-property|all]",
        "show one setting, or those of replication and scheduling",
        work,
    )
    .flag(FROM_PD)
    .with(vec![
        part("all", "show all config of PD", |args| section(args, "")),
        part("schedule", "show schedule config of PD", |args| section(args, "/schedule")),
        part("replication", "show replication config of PD", |args| section(args, "/replicate")),
        part("label-property", "show label property config", |args| section(args, "/label-property")),
        part("cluster-version", "show the cluster version", |args| section(args, "/cluster-version")),
        part("replication-mode", "show replication mode config", |args| section(args, "/replication-mode")),
        part("server", "show PD server config", |args| section(args, "/pd-server")),
        part("service-middleware", "show service middleware config", |args| {
            args.exactly::<0>()?;
            Ok(ApiRequest::get(SERVICE_MIDDLEWARE).with_error_prefix("Failed to get config: "))
        }),
    ])
}

fn set() -> Command {
    let usage = "<option> <value>, set label-property <type> <key> <value>, set cluster-version <version>";
    let work = Work::Flow(|session, args| Box::pin(set_item(session, args)));
    Command::new("set", usage, "change a setting", work).with(vec![
        Command::new(
            "label-property",
            "<type> <key> <value>",
            "set a label property config item",
            Work::Ask(|args| label_property(args, "set")),
        ),
        Command::new("cluster-version", "<version>", "set cluster version", Work::Ask(cluster_version)),
        Command::new(
            "replication-mode",
            "<mode> [<key>, <value>]",
            "set replication mode config",
            Work::Ask(replication_mode),
        ),
        Command::new(
            "service-middleware",
            "<type> [<key> <value> | <label> <qps|concurrency> <value>]",
            "set service middleware config",
            Work::Ask(service_middleware),
        ),
    ])
}

fn delete() -> Command {
    Command::group(
        "delete",
        "delete a label property",
        vec![Command::new(
            "label-property",
            "<type> <key> <value>",
            "delete a label property config item",
            Work::Ask(|args| label_property(args, "delete")),
        )],
    )
}

fn section(args: &Args, section: &str) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get(format!("/pd/api/v1/config{section}")).with_error_prefix("Failed to get config: "))
}

async fn one_item(session: &Session, name: &str) -> Result<CommandOutput, Failure> {
    let (_, config): (_, ConfigView) = why::read(session, ITEMS.to_owned()).await?;
    let item = named(&config.items, name).ok_or_else(|| {
        Failure::typed(format!(
            "{name:?} is not the name of exactly one setting; `pd-ctl config show all` lists them\n"
        ))
    })?;
    Ok(CommandOutput::json(item.value.to_string(), None))
}

/// The sections that people change, sorted by name, unless the user names one item.
async fn main_items(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    if let [name] = args.words.as_slice() {
        return one_item(&session, name).await;
    }
    let whole = section(&args, "")?.send(&session).await?;
    let mut config: Value = serde_json::from_str(&whole.text)
        .map_err(|error| Failure::local(format!("Failed to unmarshal config: {error}\n")))?;
    let mut shown = Map::new();
    for name in ["replication", "schedule"] {
        shown.insert(name.to_owned(), without_noise(config[name].take()));
    }
    let text = serde_json::to_string_pretty(&shown)
        .map_err(|error| Failure::local(format!("Failed to marshal config: {error}\n")))?;
    Ok(CommandOutput::json_trimmed(text, None))
}

/// The items that people set, by their short names.
pub async fn items(session: Session) -> Result<Vec<String>, Failure> {
    let whole = ApiRequest::get("/pd/api/v1/config").send(&session).await?;
    let mut config: Value = serde_json::from_str(&whole.text).unwrap_or_default();
    let sections = ["pd-server", "replication", "schedule"].map(|name| without_noise(config[name].take()));
    let mut names: Vec<String> =
        sections.iter().filter_map(Value::as_object).flat_map(Map::keys).cloned().collect();
    names.sort();
    Ok(names)
}

fn without_noise(section: Value) -> Value {
    let Value::Object(fields) = section else { return section };
    let mut fields: Vec<(String, Value)> =
        fields.into_iter().filter(|(name, _)| !NOISY.contains(&name.as_str())).collect();
    fields.sort_by(|(a, _), (b, _)| a.cmp(b));
    Value::Object(fields.into_iter().map(|(name, value)| (name, without_noise(value))).collect())
}

/// Sets an item. If PD refuses the value, the error says which values the item accepts.
async fn set_item(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [name, value] = args.exactly()?;
    let done = change(name, value).send(&session).await;
    let Err(failure) = done else { return done };
    if failure.kind != FailureKind::Refused(StatusCode::BAD_REQUEST) {
        return Err(failure);
    }
    let items = ApiRequest::get(ITEMS).send(&session).await.ok();
    let config = items.and_then(|items| serde_json::from_str::<ConfigView>(&items.text).ok());
    match config.and_then(|config| takes(&config.items, name)) {
        Some(advice) => Err(failure.advise(advice)),
        None => Err(failure),
    }
}

/// The name may lack its section. `None` if no item or several items match.
fn named<'a>(items: &'a [ConfigItem], name: &str) -> Option<&'a ConfigItem> {
    let exact = items.iter().find(|item| item.item == name);
    let is_last = |item: &&ConfigItem| item.item.rsplit_once('.').is_some_and(|(_, last)| last == name);
    let mut alike = items.iter().filter(is_last);
    exact.or_else(|| alike.next().filter(|_| alike.next().is_none()))
}

/// The values that an item accepts.
fn takes(items: &[ConfigItem], name: &str) -> Option<String> {
    let ConfigItem { item, value, origin } = named(items, name)?;
    let origin = origin.as_ref()?;
    if !origin.replicated {
        let text = format!(
            "{item} can only be set in each member's configuration file, which is read at startup. Its \
             current value is {value}"
        );
        return Some(units::plain(&text));
    }
    if item == "replication.isolation-level" {
        return Some("use one of replication.location-labels, or an empty value".to_owned());
    }
    let text = format!("{item} ({}) accepts: {}. Its current value is {value}", origin.r#type, origin.range);
    Some(units::plain(&text))
}

/// Sets one item. As in tikv/pd's tool, a value that looks like a number is sent as a number, and any other
/// as a string. A list such as `["zone","host"]` becomes `zone,host`.
pub fn change(name: &str, value: &str) -> ApiRequest {
    let value = match (value.parse::<i64>(), value.parse::<f64>()) {
        (Ok(whole), _) => json!(whole),
        (Err(_), Ok(number)) if number.is_finite() => json!(number),
        _ => match serde_json::from_str::<Vec<String>>(value) {
            Ok(list) => json!(list.join(",")),
            Err(_) => json!(value),
        },
    };
    let ask = ApiRequest::post("/pd/api/v1/config", json!({ name: value }));
    ask.with_error_prefix("Failed to set config: ").show(Show::Done)
}

fn label_property(args: &Args, action: &str) -> Result<ApiRequest, Failure> {
    let [kind, key, value] = args.exactly()?;
    let body = json!({"type": kind, "action": action, "label-key": key, "label-value": value});
    Ok(ApiRequest::post("/pd/api/v1/config/label-property", body))
}

fn cluster_version(args: &Args) -> Result<ApiRequest, Failure> {
    let [version] = args.exactly()?;
    Ok(ApiRequest::post("/pd/api/v1/config/cluster-version", json!({ "cluster-version": version })))
}

/// Sets a switch, or a limit of a gRPC call or an HTTP route. The label of a route is its method and path.
fn service_middleware(args: &Args) -> Result<ApiRequest, Failure> {
    let words: Vec<&str> = args.words.iter().map(String::as_str).collect();
    let asked = match words[..] {
        [section, key, value] => {
            let name = format!("{section}.{key}");
            ApiRequest::post(SERVICE_MIDDLEWARE, json!({ name: value }))
        }
        [kind, label, key, value] => {
            let (kind, key) = (input::plain(kind), input::plain(key));
            if !matches!((&*kind, &*key), ("rate-limit" | "grpc-rate-limit", "qps" | "concurrency")) {
                return Err(Failure::usage());
            }
            let Ok(number) = serde_json::from_str::<Number>(value) else {
                return Err(Failure::typed(format!("{key}: {value:?} is not a number\n")));
            };
            let body = json!({ "type": "label", "label": label, &*key: number });
            ApiRequest::post(format!("{SERVICE_MIDDLEWARE}/{kind}"), body)
        }
        _ => return Err(Failure::usage()),
    };
    Ok(asked.with_error_prefix("Failed to set service-middleware config: ").show(Show::ServerText))
}

fn replication_mode(args: &Args) -> Result<ApiRequest, Failure> {
    let words: Vec<&str> = args.words.iter().map(String::as_str).collect();
    let body = match words.as_slice() {
        [mode] => json!({ "replication-mode": mode }),
        // The numbers of replicas are numbers. A data centre can have a number as its name.
        [mode, key, value] => match value.parse::<i64>() {
            Ok(count) if key.ends_with("-replicas") => json!({ *mode: { *key: count } }),
            Ok(_) | Err(_) => json!({ *mode: { *key: value } }),
        },
        _ => return Err(Failure::usage()),
    };
    Ok(ApiRequest::post("/pd/api/v1/config/replication-mode", body))
}

#[cfg(test)]
mod tests {
    use api::{ConfigItem, ConfigOrigin};

    use super::{Args, change, replication_mode, service_middleware, takes, without_noise};
    use serde_json::json;

    #[test]
    fn the_allowed_values_of_an_item_are_shown() {
        let item = |path: &str, range: &str| {
            let origin = ConfigOrigin {
                r#type: "int".into(),
                range: range.into(),
                replicated: true,
                ..ConfigOrigin::default()
            };
            ConfigItem { item: path.into(), value: json!(3), origin: Some(origin) }
        };
        let config = [
            item("replication.max-replicas", "1 to 9"),
            item("a.level", "any"),
            item("b.level", "none"),
            item("level", "whole"),
        ];
        let expected = "replication.max-replicas (int) accepts: 1 to 9. Its current value is 3";
        assert_eq!(takes(&config, "max-replicas").as_deref(), Some(expected));
        assert_eq!(takes(&config, "replication.max-replicas").as_deref(), Some(expected));
        assert!(takes(&config, "level").unwrap().contains("whole"));
        assert!(takes(&config, "b.level").unwrap().contains("none"));
        let two = &config[1..3];
        assert_eq!((takes(two, "level"), takes(two, "other")), (None, None));
        let origin = Some(ConfigOrigin::default());
        let own = [ConfigItem { item: "lease".into(), value: json!(5), origin }];
        assert!(takes(&own, "lease").unwrap().contains("in each member's configuration file"));
    }

    #[test]
    fn numbers_go_as_numbers_and_words_as_texts() {
        let body = |value| change("k", value).body.unwrap()["k"].clone();
        assert_eq!(body("8"), json!(8));
        assert_eq!(body("-1"), json!(-1));
        assert_eq!(body("0.9"), json!(0.9));
        assert_eq!(body("true"), json!("true"));
        assert_eq!(body("10ms"), json!("10ms"));
        assert_eq!(body("NaN"), json!("NaN"));
        assert_eq!(body(r#"["zone", "host"]"#), json!("zone,host"));
        assert_eq!(body("[zone]"), json!("[zone]"));
    }

    #[test]
    fn only_numbers_of_replicas_go_as_numbers_to_the_replication_mode() {
        let body = |words: &[&str]| {
            let words = words.iter().map(|word| (*word).to_owned()).collect();
            replication_mode(&Args { words, ..Args::default() }).unwrap().body.unwrap()
        };
        assert_eq!(body(&["majority"]), json!({"replication-mode": "majority"}));
        assert_eq!(body(&["dr-auto-sync", "dr-replicas", "1"]), json!({"dr-auto-sync": {"dr-replicas": 1}}));
        assert_eq!(body(&["dr-auto-sync", "primary", "1"]), json!({"dr-auto-sync": {"primary": "1"}}));
    }

    #[test]
    fn limits_are_typed_in_any_letter_case() {
        let words = ["Rate-Limit", "GET /pd/api/v1/Regions", "QPS", "5"].map(str::to_owned).into();
        let asked = service_middleware(&Args { words, ..Args::default() }).unwrap();
        assert!(asked.path.ends_with("/config/rate-limit"), "{}", asked.path);
        let body = json!({"type": "label", "label": "GET /pd/api/v1/Regions", "qps": 5});
        assert_eq!(asked.body, Some(body));
    }

    #[test]
    fn the_short_form_is_sorted_and_quiet() {
        let section = json!({"b": 1, "store-limit": {}, "a": {"d": 1, "c": 2}});
        assert_eq!(without_noise(section).to_string(), r#"{"a":{"c":2,"d":1},"b":1}"#);
    }
}
