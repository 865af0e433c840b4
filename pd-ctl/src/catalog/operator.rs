//! Operators: show, add and cancel them.

use serde_json::{Value, json};

use super::number;
use crate::command::{Args, Command, Flag, Work};
use crate::failure::Failure;
use crate::request::{ApiRequest, escaped};
use crate::table::OPERATORS;

/// Roles that can follow a store in `transfer-region`.
const ROLES: [&str; 4] = ["leader", "voter", "follower", "learner"];

pub fn command() -> Command {
    Command::group(
        "operator",
        "show, add or cancel operators, which move, split and merge regions",
        vec![
            Command::new("show", "[kind]", "show operators", Work::Ask(show)),
            Command::new("check", "[region_id]", "show the status of a region's operator", Work::Ask(check)),
            Command::new(
                "history",
                "<start>",
                "list all finished operators since start (a unix timestamp)",
                Work::Ask(history),
            ),
            add_command(),
            Command::new("remove", "<region_id>", "remove the region operator", Work::Ask(remove)),
        ],
    )
}

fn add_command() -> Command {
    let mut operators = transfer_operators();
    operators.extend(peer_operators());
    operators.extend(region_operators());
    Command::group("add", "add an operator", operators)
}

/// Operators that move a Region's leader or peers to other stores.
fn transfer_operators() -> Vec<Command> {
    vec![
        Command::new(
            "transfer-leader",
            "<region_id> <to_store_id>",
            "transfer a region's leader to the specified store",
            Work::Ask(|args| {
                let [region, to] = args.exactly()?;
                add("transfer-leader", region, &[("to_store_id", to)])
            }),
        ),
        Command::new(
            "transfer-region",
            "<region_id> <to_store_id>...",
            "transfer a region's peers to the specified stores",
            Work::Ask(transfer_region),
        ),
        Command::new(
            "transfer-peer",
            "<region_id> <from_store_id> <to_store_id>",
            "transfer a region's peer from the specified store to another store",
            Work::Ask(|args| {
                let [region, from, to] = args.exactly()?;
                add("transfer-peer", region, &[("from_store_id", from), ("to_store_id", to)])
            }),
        ),
    ]
}

/// Operators that add or remove one peer.
fn peer_operators() -> Vec<Command> {
    vec![
        Command::new(
            "add-peer",
            "<region_id> <to_store_id>",
            "add a region peer on specified store",
            Work::Ask(|args| on_store(args, "add-peer")),
        ),
        Command::new(
            "add-learner",
            "<region_id> <to_store_id>",
            "add a region learner on specified store",
            Work::Ask(|args| on_store(args, "add-learner")),
        ),
        Command::new(
            "remove-peer",
            "<region_id> <from_store_id>",
            "remove a region peer on specified store",
            Work::Ask(remove_peer),
        )
        .flag(Flag::switch(
            "force",
            None,
            "remove it even if fewer replicas remain than the rules require",
        )),
    ]
}

/// Operators that merge, split or scatter whole Regions.
fn region_operators() -> Vec<Command> {
    vec![
        Command::new(
            "merge-region",
            "<source_region_id> <target_region_id>",
            "merge source region into target region",
            Work::Ask(merge),
        ),
        Command::new(
            "split-region",
            "<region_id> [--policy=scan|approximate|usekey] [--keys]",
            "split a region",
            Work::Ask(split),
        )
        .flag(Flag::text("policy", Some("scan"), "the policy to get region split key"))
        .flag(Flag::text("keys", None, "the split keys, hex encoded")),
        Command::new(
            "scatter-region",
            "<region_id>",
            "usually used for a batch of adjacent regions",
            Work::Ask(|args| {
                let [region] = args.exactly()?;
                add("scatter-region", region, &[])
            }),
        ),
    ]
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    Ok(ApiRequest::get(match args.word(0) {
        Some(kind) => format!("/pd/api/v1/operators?kind={}", escaped(kind)),
        None => "/pd/api/v1/operators".to_owned(),
    })
    .layout(&OPERATORS))
}

fn check(args: &Args) -> Result<ApiRequest, Failure> {
    if args.words.is_empty() {
        return show(args);
    }
    let [region] = args.exactly()?;
    Ok(ApiRequest::get(format!("/pd/api/v1/operators/{}", escaped(region))).layout(&OPERATORS))
}

fn history(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    Ok(ApiRequest::get(match args.word(0) {
        Some(start) => format!("/pd/api/v1/operators/records?from={}", number(start)?),
        None => "/pd/api/v1/operators/records".to_owned(),
    })
    .layout(&OPERATORS))
}

fn remove(args: &Args) -> Result<ApiRequest, Failure> {
    let [region] = args.exactly()?;
    Ok(ApiRequest::delete(format!("/pd/api/v1/operators/{}", escaped(region))).with_error_prefix(""))
}

fn on_store(args: &Args, name: &str) -> Result<ApiRequest, Failure> {
    let [region, store] = args.exactly()?;
    add(name, region, &[("store_id", store)])
}

fn remove_peer(args: &Args) -> Result<ApiRequest, Failure> {
    let mut request = on_store(args, "remove-peer")?;
    if let Some(body) = request.body.as_mut().filter(|_| args.is_set("force")) {
        body["force"] = json!(true);
    }
    Ok(request)
}

fn add(name: &str, region: &str, ids: &[(&str, &str)]) -> Result<ApiRequest, Failure> {
    let mut body = json!({ "name": name, "region_id": number(region)? });
    for (field, id) in ids {
        body[*field] = json!(number(id)?);
    }
    Ok(ApiRequest::post("/pd/api/v1/operators", body))
}

/// The arguments are stores, either all with the role of their peer or all without.
fn transfer_region(args: &Args) -> Result<ApiRequest, Failure> {
    let [region, targets @ ..] = args.words.as_slice() else { return Err(Failure::usage()) };
    if targets.is_empty() {
        return Err(Failure::usage());
    }
    let (mut stores, mut roles): (Vec<u64>, Vec<&str>) = (Vec::new(), Vec::new());
    for word in targets {
        match input::find(word, &ROLES, |role| role) {
            Some(role) if roles.len() < stores.len() => {
                roles.push(role);
            }
            Some(role) => return Err(Failure::typed(format!("{role} must follow a store ID\n"))),
            None => stores.push(number(word)?),
        }
    }
    if !roles.is_empty() && roles.len() != stores.len() {
        return Err(Failure::typed("give a role after every store ID, or after none\n"));
    }
    let mut body = json!({ "name": "transfer-region", "region_id": number(region)?, "to_store_ids": stores });
    if !roles.is_empty() {
        body["peer_roles"] = json!(roles);
    }
    Ok(ApiRequest::post("/pd/api/v1/operators", body))
}

fn merge(args: &Args) -> Result<ApiRequest, Failure> {
    let [source, target] = args.exactly()?;
    let (source, target) = (number(source)?, number(target)?);
    let body = json!({ "name": "merge-region", "source_region_id": source, "target_region_id": target });
    Ok(ApiRequest::post("/pd/api/v1/operators", body))
}

fn split(args: &Args) -> Result<ApiRequest, Failure> {
    let [region] = args.exactly()?;
    let mut body = json!({ "name": "split-region", "region_id": number(region)? });
    let policy = input::plain(args.flag("policy").unwrap_or_default());
    body["policy"] = match policy.as_str() {
        "scan" | "approximate" if args.flag("keys").is_some_and(|keys| !keys.is_empty()) => {
            return Err(Failure::typed(format!("--keys has no effect with the policy {policy}\n"))
                .advise("add --policy=usekey to split at these keys"));
        }
        "scan" | "approximate" => json!(policy),
        "usekey" => {
            let keys: Vec<Value> =
                args.flag("keys").unwrap_or_default().split(',').map(Value::from).collect();
            body["keys"] = keys.into();
            json!("usekey")
        }
        _ => {
            return Err(Failure::typed("Error: unknown policy\n")
                .advise("valid policies are scan, approximate, and usekey with --keys=HEX,HEX"));
        }
    };
    Ok(ApiRequest::post("/pd/api/v1/operators", body))
}

#[cfg(test)]
mod tests {
    use super::{split, transfer_region};
    use crate::command::Args;
    use serde_json::json;

    fn typed(words: &[&str]) -> Args {
        Args { words: words.iter().map(|word| (*word).to_owned()).collect(), ..Args::default() }
    }

    #[test]
    fn stores_with_roles_or_without() {
        let body = transfer_region(&typed(&["105", "2", "3"])).unwrap().body.unwrap();
        assert_eq!(body, json!({"name": "transfer-region", "region_id": 105, "to_store_ids": [2, 3]}));
        let body = transfer_region(&typed(&["105", "2", "leader", "3", "Follower"])).unwrap().body.unwrap();
        assert_eq!(body["peer_roles"], json!(["leader", "follower"]));
    }

    #[test]
    fn split_keys_are_never_ignored() {
        let with_keys = |policy: &str| {
            let flags =
                [("policy", policy), ("keys", "74")].map(|(name, value)| (name.to_owned(), value.to_owned()));
            split(&Args { flags: flags.into(), ..typed(&["105"]) })
        };
        assert_eq!(with_keys("usekey").unwrap().body.unwrap()["keys"], json!(["74"]));
        assert!(with_keys("scan").unwrap_err().words.contains("--keys"));
    }

    #[test]
    fn half_given_roles_are_refused() {
        for wrong in [&["105"][..], &["105", "leader", "2"], &["105", "2", "leader", "3"], &["105", "x"]] {
            assert!(transfer_region(&typed(wrong)).is_err(), "{wrong:?}");
        }
    }
}
