//! Regions: one, many, those in a bad state, and the largest.

use serde_json::{Value, json};

use super::region_key::{FORMAT, key};
use super::{keyspace_range, number_or, tiflash_key};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::{CommandOutput, Form};
use crate::failure::Failure;
use crate::jq;
use crate::request::{ApiRequest, escaped};
use crate::run::print;
use crate::session::Session;
use crate::table::{RANGE_HOLES, REGIONS};

const NO_FORWARD: Flag =
    Flag::switch("no-forward", None, "ask the member itself, even if it is not the leader");

const PAGE: usize = 1024;

/// Number of Regions that the `top..` commands list if no limit is given.
const TOP: u64 = 16;

const STATES: &str = "[miss-peer|extra-peer|down-peer|learner-peer|pending-peer|offline-peer|empty-region|oversized-region|undersized-region|hist-size|hist-keys]";

pub fn command() -> Command {
    let mut subcommands = lookups();
    subcommands.push(keyspace_command());
    subcommands.push(tiflash_key::command());
    subcommands.extend(tops());

    Command::new(
        "region",
        "<region_id> [--jq=\"<query string>\"]",
        "show all regions, or find some by ID, key, store or problem",
        Work::Ask(regions),
    )
    .with(subcommands)
    .persistent_flag(NO_FORWARD)
}

fn lookups() -> Vec<Command> {
    let keys = Command::new(
        "keys",
        "[--format=raw|encode|hex] <start_key> <end_key> <limit>",
        "show regions from the start key",
        Work::Ask(by_keys),
    );

    vec![
        Command::new("key", "[--format=raw|encode|hex] <key>", "show the region with key", Work::Ask(by_key))
            .flag(FORMAT),
        Command { accepts_negative: true, ..keys }.flag(FORMAT),
        Command::new("check", STATES, "show the region with check specific status", Work::Ask(check)),
        // PingCAP's manual for TiFlash has this spelling.
        Command::new("check-down-peer", "", "show the regions with down peers", Work::Ask(check_down_peer))
            .instead("use region check down-peer instead"),
        Command::new(
            "sibling",
            "<region_id>",
            "show the sibling regions of specific region",
            Work::Ask(sibling),
        ),
        Command::new("store", "<store_id>", "show the regions of a specific store", Work::Ask(of_store))
            .flag(Flag::text(
                "type",
                Some("all"),
                "the type of the regions, could be all, leader, learner or pending",
            )),
        Command::new(
            "scan",
            "[--jq=\"<query string>\"]",
            "scan all regions",
            Work::Flow(|session, args| Box::pin(scan(session, args))),
        ),
        Command::new("range-holes", "", "show all empty ranges without any region info", Work::Ask(holes)),
    ]
}

fn keyspace_command() -> Command {
    let by_id = Command::new(
        "id",
        "<keyspace_id> [table-id <table_id>] [<limit>]",
        "show region information for the given keyspace id",
        Work::Ask(of_keyspace),
    );
    Command::group("keyspace", "show region information of the given keyspace", vec![by_id])
}

fn tops() -> Vec<Command> {
    const FLOW: &str = "[byte|query] <limit> [--jq=\"<query string>\"]";
    const PLAIN: &str = "<limit> [--jq=\"<query string>\"]";
    let top = |name, usage, about, work| Command::new(name, usage, about, Work::Ask(work));
    vec![
        top("topread", FLOW, "show regions with top read flow or query", |args| by_flow(args, "read")),
        top("topwrite", FLOW, "show regions with top write flow or query", |args| by_flow(args, "write")),
        top("topconfver", PLAIN, "show regions with top conf version", |args| by(args, "confver", 0)),
        top("topversion", PLAIN, "show regions with top version", |args| by(args, "version", 0)),
        top("topsize", PLAIN, "show regions with top size", |args| by(args, "size", 0)),
        top("topkeys", PLAIN, "show regions with top keys", |args| by(args, "keys", 0)),
        top("topcpu", PLAIN, "show regions with top cpu usage", |args| by(args, "cpu", 0)),
    ]
}

fn regions(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    let path = match args.word(0) {
        None => "/pd/api/v1/regions".to_owned(),
        Some(id) => format!("/pd/api/v1/region/id/{}", number_or(id, "region_id should be a number")?),
    };
    Ok(list(args, path, "Failed to get region: "))
}

fn by_key(args: &Args) -> Result<ApiRequest, Failure> {
    let [text] = args.exactly()?;
    let key = hex::encode_upper(key(args, text)?);
    Ok(list(args, format!("/pd/api/v1/region/key/{key}?format=hex"), "Failed to get region: "))
}

fn by_keys(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(3)?;
    let start = key(args, args.word(0).ok_or_else(Failure::usage)?)?;
    let mut path = format!("/pd/api/v1/regions/key?key={}&format=hex", hex::encode_upper(start));
    if let Some(end) = args.word(1) {
        path.push_str(&format!("&end_key={}", hex::encode_upper(key(args, end)?)));
    }
    if let Some(limit) = args.word(2) {
        // -1 means no limit.
        let limit: i64 = limit.parse().map_err(|_| Failure::typed("limit should be a number\n"))?;
        path.push_str(&format!("&limit={limit}"));
    }
    Ok(list(args, path, "Failed to get region: "))
}

fn check(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(2)?;
    let state = args.word(0).ok_or_else(Failure::usage)?;
    let usual = match input::plain(state).as_str() {
        "hist-size" => Some("10"),
        "hist-keys" => Some("10000"),
        _ => None,
    };
    let bound = match args.word(1).or(usual) {
        Some(bound) => format!("?bound={}", number_or(bound, "the bound should be a number")?),
        None => String::new(),
    };
    let path = format!("/pd/api/v1/regions/check/{}{bound}", escaped(&input::plain(state)));
    // A histogram is not a list of Regions.
    let request = if usual.is_some() { get } else { list };
    Ok(request(args, path, "Failed to get region: "))
}

fn check_down_peer(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    check(&Args { words: vec!["down-peer".to_owned()], flags: args.flags.clone() })
}

fn sibling(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    let id = number_or(id, "region_id should be a number")?;
    Ok(list(args, format!("/pd/api/v1/regions/sibling/{id}"), "Failed to get region sibling: "))
}

fn of_store(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    let id = number_or(id, "store_id should be a number")?;
    const KINDS: [&str; 4] = ["all", "leader", "learner", "pending"];
    let typed = args.flag("type").unwrap_or("all");
    let kind = input::find(typed, &KINDS, |kind| kind).ok_or_else(|| {
        Failure::typed(format!("unknown type {typed}\n"))
            .advise("valid types are all, leader, learner and pending")
    })?;
    Ok(list(
        args,
        format!("/pd/api/v1/regions/store/{id}?type={kind}"),
        "Failed to get regions with the given storeID: ",
    ))
}

fn holes(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(get(args, "/pd/api/v1/regions/range-holes".to_owned(), "Failed to get range holes: ")
        .layout(&RANGE_HOLES))
}

fn of_keyspace(args: &Args) -> Result<ApiRequest, Failure> {
    let words: Vec<&str> = args.words.iter().map(String::as_str).collect();
    let failed = "Failed to get regions with the given keyspace: ";
    let (id, table, limit) = match words.as_slice() {
        [id] => (id, None, None),
        [id, word, table] if input::same(word, "table-id") => (id, Some(table), None),
        [id, word, table, limit] if input::same(word, "table-id") => (id, Some(table), Some(limit)),
        [id, limit] => (id, None, Some(limit)),
        _ => return Err(Failure::usage()),
    };
    let id = keyspace_range::checked(number_or(id, "keyspace_id should be a number")?)?;
    let limit = limit.map(|limit| number_or(limit, "limit should be a number")).transpose()?;
    let Some(table) = table else {
        let limit = limit.map(|limit| format!("?limit={limit}")).unwrap_or_default();
        return Ok(list(args, format!("/pd/api/v1/regions/keyspace/id/{id}{limit}"), failed));
    };
    let table = table.parse().map_err(|_| Failure::typed("table-id should be a number\n"))?;
    let (start, end) = keyspace_range::table_bounds(id, table);
    let (start, end) = (hex::encode_upper(start), hex::encode_upper(end));
    let limit = limit.map(|limit| format!("&limit={limit}")).unwrap_or_default();
    Ok(list(args, format!("/pd/api/v1/regions/key?key={start}&end_key={end}&format=hex{limit}"), failed))
}

fn by_flow(args: &Args, direction: &str) -> Result<ApiRequest, Failure> {
    let request = match args.word(0) {
        Some("query") => by(args, &format!("{direction}query"), 1),
        Some("byte") => by(args, &format!("{direction}flow"), 1),
        _ => by(args, &format!("{direction}flow"), 0),
    };
    Ok(request?.layout(&crate::table::REGION_LOADS))
}

/// Lists Regions by `order`. The limit is the argument at index `at`.
fn by(args: &Args, order: &str, at: usize) -> Result<ApiRequest, Failure> {
    args.at_most(at + 1)?;
    let limit = args.word(at).map_or(Ok(TOP), |limit| number_or(limit, "limit should be a number"))?;
    let path = format!("/pd/api/v1/regions/{order}?limit={limit}");
    Ok(list(args, path, "Failed to get regions: "))
}

/// Requests and prints one page after another. So neither PD nor `pd-ctl` holds all Regions at once, unless
/// `-o` is given.
async fn scan(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let mut start = String::new();
    let filter = args.jq();
    // As in tikv/pd's tool, the pages are printed one after another. With `-o`, the response is one list.
    let is_listed = session.form != Form::Usual && filter.is_none();
    let (mut listed, mut shown) = (Vec::new(), String::new());
    loop {
        let path = format!("/pd/api/v1/regions/key?key={start}&format=hex&limit={PAGE}");
        let page = get(&args, path, "Failed to scan regions: ").send(&session).await?;
        let filtered = filter.map(|filter| jq::filter(filter, &page.text)).transpose()?;
        let mut is_read = true;
        if session.form == Form::Usual {
            is_read = print(filtered.as_ref().unwrap_or(&page.text))?;
        } else if let Some(filtered) = filtered {
            shown.push_str(&filtered);
        }
        let mut regions: Value = serde_json::from_str(&page.text)
            .map_err(|error| Failure::local(format!("Failed to scan regions: {error}\n")))?;
        let last = regions["regions"].as_array().and_then(|regions| regions.last());
        let end = last.and_then(|region| region["end_key"].as_str()).unwrap_or_default();
        // If the end key does not rise, the loop would never stop.
        let is_over = end.is_empty() || end <= start.as_str() || !is_read;
        start = end.to_owned();
        if is_listed && let Some(page) = regions["regions"].as_array_mut() {
            listed.append(page);
        }
        if is_over {
            break;
        }
    }
    if !is_listed {
        return Ok(CommandOutput::words(shown));
    }
    let list = json!({ "count": listed.len(), "regions": listed });
    Ok(CommandOutput::json(list.to_string(), Some(&REGIONS)))
}

fn list(args: &Args, path: String, failed: &str) -> ApiRequest {
    get(args, path, failed).layout(&REGIONS)
}

/// A request of a `region` command, which the member does not forward if `--no-forward` is given.
pub(super) fn get(args: &Args, path: String, failed: &str) -> ApiRequest {
    ApiRequest { own: args.is_set(NO_FORWARD.name), ..ApiRequest::get(path).with_error_prefix(failed) }
}

#[cfg(test)]
mod tests {
    use super::{by_flow, by_keys, check, holes, of_store};
    use crate::command::Args;

    fn typed(words: &[&str]) -> Args {
        Args { words: words.iter().map(|word| (*word).to_owned()).collect(), ..Args::default() }
    }

    #[test]
    fn flows_by_bytes_or_queries() {
        let path = |words: &[&str]| by_flow(&typed(words), "read").unwrap().path;
        assert_eq!(path(&["2"]), "/pd/api/v1/regions/readflow?limit=2");
        assert_eq!(path(&["byte", "2"]), "/pd/api/v1/regions/readflow?limit=2");
        assert_eq!(path(&["query", "2"]), "/pd/api/v1/regions/readquery?limit=2");
        assert_eq!(by_flow(&typed(&["abc"]), "read").unwrap_err().words, "limit should be a number\n");
    }

    #[test]
    fn subcommands_ask_the_member_itself_on_request() {
        let direct = |words: &[&str]| Args {
            flags: [("no-forward".to_owned(), String::new())].into(),
            ..typed(words)
        };
        assert!(of_store(&direct(&["1"])).unwrap().own && holes(&direct(&[])).unwrap().own);
        assert!(!of_store(&typed(&["1"])).unwrap().own);
    }

    #[test]
    fn a_range_can_be_listed_without_a_limit() {
        assert!(by_keys(&typed(&["61", "7A", "-1"])).unwrap().path.ends_with("&limit=-1"));
    }

    #[test]
    fn histograms_have_bounds() {
        let path = |words: &[&str]| check(&typed(words)).unwrap().path;
        assert_eq!(path(&["hist-size"]), "/pd/api/v1/regions/check/hist-size?bound=10");
        assert_eq!(path(&["hist-keys", "7"]), "/pd/api/v1/regions/check/hist-keys?bound=7");
        assert_eq!(path(&["down-peer"]), "/pd/api/v1/regions/check/down-peer");
    }
}
