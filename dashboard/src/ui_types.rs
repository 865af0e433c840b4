//! Generates `ui/types.d.ts`, the types of the responses that the page reads. They come from the schemas of
//! the model, so the page's type checker finds every field that was added, removed or changed.
//! `make generate` writes the file again.

use std::path::Path;

use api::{
    BalanceAccount, BalanceCost, BalanceEffect, BalancePeriod, Check, CheckCause, Code, Event, EventKind,
    EventList, Figure, Health, Heat, HeatLane, HeatMap, Hold, HotRegion, KeyMap, LeaderChange, LimitRow,
    Liveness, MemberList, MemberRole, MemberRow, Mute, NodeState, OperatorGain, OperatorRate, OperatorRow,
    OperatorState, Reason, ReportProgress, RuleList, RuleRow, SafePoint, Severity, Stats, StoreLoss,
    StoreRow, StoreState, Subject, TableList, TablePart, TableRange, TableRow, TableStore, TableTotals,
    TidbServer, TimestampState, Trouble, Why, WhyLimit, WhyLoad, WhyOperator, WhyPeer, WhyRegion, WhyStore,
    WhyTable, Work,
};
use serde_json::{Map, Value};
use utoipa::OpenApi;

const HEAD: &str = "// The responses of the v2 API as the page reads them, made from the server's types: `make generate`.\n// `null` is \"not known\", which is never the same as 0.\n";

/// Fields that are missing if they have no value. All other fields are always there, and may be `null`.
const LEFT_OUT: [(&str, &str); 16] = [
    ("CheckCause", "subject"),
    ("Check", "since_latest_ms"),
    ("Check", "stores"),
    ("Check", "location"),
    ("Check", "tables"),
    ("Check", "outlook"),
    ("Check", "all_regions"),
    ("Event", "headline"),
    ("Health", "survives"),
    ("Health", "work"),
    ("Health", "holds"),
    ("Event", "code"),
    ("Event", "partial"),
    ("Event", "severity"),
    ("Event", "since_ms"),
    ("Event", "stores"),
];

/// All types that the page reads.
#[derive(OpenApi)]
#[openapi(components(schemas(
    BalanceAccount,
    BalanceCost,
    BalanceEffect,
    BalancePeriod,
    Check,
    CheckCause,
    Code,
    Event,
    EventKind,
    EventList,
    Figure,
    Health,
    Heat,
    HeatLane,
    HeatMap,
    Hold,
    HotRegion,
    KeyMap,
    LeaderChange,
    LimitRow,
    Liveness,
    MemberList,
    MemberRole,
    MemberRow,
    Mute,
    NodeState,
    OperatorGain,
    OperatorRate,
    OperatorRow,
    OperatorState,
    Reason,
    ReportProgress,
    RuleList,
    RuleRow,
    SafePoint,
    Severity,
    Stats,
    StoreLoss,
    StoreRow,
    StoreState,
    Subject,
    TableList,
    TablePart,
    TableRange,
    TableRow,
    TableStore,
    TableTotals,
    TidbServer,
    TimestampState,
    Trouble,
    Why,
    WhyLimit,
    WhyLoad,
    WhyOperator,
    WhyPeer,
    WhyRegion,
    WhyStore,
    WhyTable,
    Work,
)))]
struct PageTypes;

fn file() -> String {
    let document = serde_json::to_value(PageTypes::openapi()).unwrap();
    let schemas = document["components"]["schemas"].as_object().unwrap().clone();
    schemas.iter().fold(HEAD.to_owned(), |file, (name, schema)| file + "\n" + &declaration(name, schema))
}

fn declaration(name: &str, schema: &Value) -> String {
    if let Some(words) = schema["enum"].as_array() {
        let words: Vec<String> = words.iter().map(Value::to_string).collect();
        return format!("{}export type {name} = {};\n", comment("", schema), words.join(" | "));
    }
    // A variant of such a type is identified by the name of its only field.
    let (fields, is_choice) = match schema["oneOf"].as_array() {
        Some(variants) => {
            let all = variants.iter().flat_map(|variant| variant["properties"].as_object().unwrap().clone());
            (all.collect::<Map<_, _>>(), true)
        }
        None => (schema["properties"].as_object().expect(name).clone(), false),
    };
    let mut text = format!("{}export interface {name} {{\n", comment("", schema));
    for (field, schema) in &fields {
        let mark = if is_choice || LEFT_OUT.contains(&(name, field)) { "?" } else { "" };
        text += &format!("{}  {field}{mark}: {};\n", comment("  ", schema), type_of(schema));
    }
    text + "}\n"
}

fn comment(indent: &str, schema: &Value) -> String {
    let lines =
        schema["description"].as_str().map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.map_or(String::new(), |text| format!("{indent}/** {text} */\n"))
}

fn type_of(schema: &Value) -> String {
    if let Some(path) = schema["$ref"].as_str() {
        return path.rsplit('/').next().unwrap().to_owned();
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        let mut choices: Vec<String> = choices.iter().map(type_of).collect();
        // `null` comes last, as people write it.
        choices.sort_by_key(|choice| choice == "null");
        return choices.join(" | ");
    }
    match &schema["type"] {
        Value::String(kind) => type_named(kind, schema),
        Value::Array(kinds) => {
            let kinds: Vec<String> =
                kinds.iter().map(|kind| type_named(kind.as_str().unwrap(), schema)).collect();
            kinds.join(" | ")
        }
        other => panic!("no type: {other} in {schema}"),
    }
}

fn type_named(kind: &str, schema: &Value) -> String {
    match kind {
        "integer" | "number" => "number".to_owned(),
        "string" | "boolean" | "null" => kind.to_owned(),
        "array" => {
            let item = type_of(&schema["items"]);
            if item.contains(' ') { format!("({item})[]") } else { format!("{item}[]") }
        }
        "object" => format!("Record<string, {}>", type_of(&schema["additionalProperties"])),
        other => panic!("a type that the page has no word for: {other} in {schema}"),
    }
}

#[test]
fn generated_types_of_the_page_are_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/types.d.ts");
    let made = file();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &made).unwrap();
    }
    let kept = std::fs::read_to_string(&path).unwrap();
    let differs = made.lines().zip(kept.lines()).find(|(made, kept)| made != kept);
    assert!(
        made == kept,
        "ui/types.d.ts is not of these types (`make generate` writes it anew): {differs:?}"
    );
}
